//! Checks the imports between modules: no cycles at any depth, and none that would make a pure
//! decision depend on I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::Mutex,
};

use proc_macro2::{TokenStream, TokenTree};
use switchyard_tests::harness::repository;
use syn::{
    punctuated::Punctuated,
    visit::{self, Visit},
};

/// For each module, by its path in the crate such as `policy::proof`, the modules that its own file
/// uses.
type Uses = BTreeMap<String, BTreeSet<String>>;

/// For each module, the [`Paths`] in its own file.
type PathsByModule = BTreeMap<String, Paths>;

const PRODUCT_CRATES: [&str; 4] = ["planner", "executor", "service", "cli"];

fn is_for_tests(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg")
            && attribute.parse_args::<syn::Ident>().is_ok_and(|what| what == "test")
    })
}

/// The paths that a file imports or spells out, such as `tonic::Status`, outside of tests.
#[derive(Clone, Default)]
struct Paths {
    prefix: String,
    found: BTreeSet<String>,
    /// The path that each imported name stands for.
    imports: BTreeMap<String, String>,
}

impl Paths {
    fn of(file: &syn::File) -> Self {
        let mut paths = Self::default();
        paths.visit_file(file);
        paths
    }

    fn import(&mut self, item: &syn::Ident, name: &syn::Ident) {
        let path = format!("{}{item}", self.prefix).trim_end_matches("::self").to_owned();
        let name = if name == "self" { last_segment(&path).to_owned() } else { name.to_string() };

        self.found.insert(path.clone());
        self.imports.insert(name, path);
    }

    /// Adds the paths in the arguments of a macro, which syn does not parse.
    fn scan(&mut self, tokens: TokenStream) {
        let mut path = String::new();
        for token in tokens {
            match token {
                TokenTree::Ident(name) if path.ends_with("::") => path += &name.to_string(),
                TokenTree::Ident(name) => path = name.to_string(),
                TokenTree::Punct(sign) if sign.as_char() == ':' => path.push(':'),
                TokenTree::Group(group) => self.scan(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => path.clear(),
            }
            self.found.insert(path.clone());
        }
    }
}

impl<'ast> Visit<'ast> for Paths {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_use(self, item);
        }
    }

    /// `pub(in crate::a)` uses nothing of `a`.
    fn visit_visibility(&mut self, _: &'ast syn::Visibility) {}

    fn visit_use_glob(&mut self, _: &'ast syn::UseGlob) {
        self.found.insert(format!("{}*", self.prefix));
    }

    fn visit_attribute(&mut self, attribute: &'ast syn::Attribute) {
        if attribute.path().is_ident("derive") {
            let derived = attribute
                .parse_args_with(Punctuated::<syn::Path, syn::Token![,]>::parse_terminated);
            derived.unwrap().iter().for_each(|path| self.visit_path(path));
        }
    }

    fn visit_use_path(&mut self, path: &'ast syn::UsePath) {
        let length = self.prefix.len();
        self.prefix += &format!("{}::", path.ident);
        self.visit_use_tree(&path.tree);
        self.prefix.truncate(length);
    }

    fn visit_use_name(&mut self, name: &'ast syn::UseName) {
        self.import(&name.ident, &name.ident);
    }

    fn visit_use_rename(&mut self, rename: &'ast syn::UseRename) {
        self.import(&rename.ident, &rename.rename);
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.visit_path(&call.path);
        self.scan(call.tokens.clone());
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.found.insert(
            path.segments
                .iter()
                .map(|segment| segment.ident.to_string())
                .collect::<Vec<_>>()
                .join("::"),
        );
        visit::visit_path(self, path);
    }
}

/// Returns the paths in each module of a crate, except in modules that only tests have. The root
/// has the empty name.
fn modules(krate: &str) -> PathsByModule {
    // Parsing takes seconds, and several tests need the same crates.
    static PARSED: Mutex<BTreeMap<String, PathsByModule>> = Mutex::new(BTreeMap::new());

    let root = repository::root().join(krate).join("src/lib.rs");
    PARSED.lock().unwrap().entry(krate.to_owned()).or_insert_with(|| parse_modules(&root)).clone()
}

/// Parses a crate, starting from the file of its root module.
fn parse_modules(root: &Path) -> PathsByModule {
    let folder = root.parent().unwrap();
    let mut modules = BTreeMap::new();
    let mut open = vec![(String::new(), root.to_owned())];
    while let Some((module, file)) = open.pop() {
        let file = syn::parse_file(&fs::read_to_string(&file).unwrap()).unwrap();
        for item in &file.items {
            if let syn::Item::Mod(child) = item
                && child.content.is_none()
                && !is_for_tests(&child.attrs)
            {
                let child =
                    format!("{module}::{}", child.ident).trim_start_matches("::").to_owned();
                let path = folder.join(child.replace("::", "/"));
                let file = [path.with_extension("rs"), path.join("mod.rs")]
                    .into_iter()
                    .find(|candidate| candidate.is_file());
                open.push((
                    child.clone(),
                    file.unwrap_or_else(|| panic!("{} has no file", path.display())),
                ));
            }
        }
        modules.insert(module, Paths::of(&file));
    }
    modules
}

fn parent(module: &str) -> &str {
    module.rsplit_once("::").map_or("", |(parent, _)| parent)
}

fn last_segment(path: &str) -> &str {
    path.rsplit_once("::").map_or(path, |(_, last)| last)
}

fn is_within(module: &str, outer: &str) -> bool {
    outer.is_empty()
        || module.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Returns the modules that a path leads to. The first is the innermost module that it names. If
/// that module has only imported the rest of the path, the modules behind that import follow.
fn resolve(modules: &PathsByModule, from: &str, path: &str) -> Vec<String> {
    let (segment, rest) = path.split_once("::").unwrap_or((path, ""));
    let next = match segment {
        "" => return vec![from.to_owned()],
        "crate" => String::new(),
        "self" => from.to_owned(),
        "super" => parent(from).to_owned(),
        name => format!("{from}::{name}").trim_start_matches("::").to_owned(),
    };
    if modules.contains_key(&next) {
        return resolve(modules, &next, rest);
    }

    let mut reached = vec![from.to_owned()];
    // An import such as `use tokio::sync` or `use anyhow::anyhow` leads to another crate.
    if let Some(import) = modules[from].imports.get(segment)
        && import.split("::").next() != Some(segment)
    {
        reached.extend(resolve(modules, from, &format!("{import}::{rest}")));
    }
    reached
}

/// Returns the modules that each module uses. The root is left out, since it connects all others.
fn uses(modules: &PathsByModule) -> Uses {
    let mut uses = Uses::new();
    for (module, paths) in modules.iter().filter(|(module, _)| !module.is_empty()) {
        let qualified = paths.found.iter().filter(|path| path.contains("::"));
        let used = qualified.flat_map(|path| resolve(modules, module, path));
        let others = used.filter(|used| !used.is_empty() && used != module);
        uses.insert(module.clone(), others.collect());
    }
    uses
}

/// Returns the modules that `outer` or a module within it uses, directly or through others. Using a
/// module counts as using all within it, since these may add methods to its types.
fn reached<'a>(uses: &'a Uses, outer: &'a str) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut open = vec![outer];
    while let Some(next) = open.pop() {
        let used =
            uses.iter().filter(|(module, _)| is_within(module, next)).flat_map(|(_, used)| used);
        open.extend(used.map(String::as_str).filter(|used| reached.insert(*used)));
    }
    reached
}

/// Returns the modules that are in a cycle with siblings, each with those of them that it uses.
fn cycles(uses: &Uses) -> Uses {
    let mut siblings = Uses::new();
    for (from, to) in uses.iter().flat_map(|(from, used)| used.iter().map(move |to| (from, to))) {
        // The outermost module around one that is not around the other; none if one is within the
        // other.
        let side = |one: &str, other: &str| {
            uses.keys().find(|module| is_within(one, module) && !is_within(other, module)).cloned()
        };
        if let (Some(from), Some(to)) = (side(from, to), side(to, from)) {
            siblings.entry(from).or_default().insert(to);
        }
    }
    // What remains if modules that use no remaining one, or that none uses, are removed again and
    // again.
    loop {
        let before = siblings.clone();
        siblings.values_mut().for_each(|used| used.retain(|sibling| before.contains_key(sibling)));
        siblings.retain(|module, used| {
            !used.is_empty() && before.values().any(|dependencies| dependencies.contains(module))
        });
        if siblings == before {
            return siblings;
        }
    }
}

/// For each crate: modules, and what they must not use, directly or through others.
const FORBIDDEN: &[(&str, &[&str], &[&str])] = &[
    // Planning needs no gRPC.
    ("planner", &["plan", "registry"], &["service", "convert"]),
    // Decisions are pure. `policy::responses` classifies the errors of adapters and helm, so it may
    // name their types.
    (
        "executor",
        &[
            "plan",
            "run::schedule",
            "run::limit",
            "policy::proof",
            "policy::readiness",
            "mask",
            "wire",
        ],
        &["kubernetes", "clients", "run::journal", "telemetry::metrics"],
    ),
    ("executor", &["policy", "rollout"], &["kubernetes", "store", "actions", "run"]),
    // The clients of the outside know nothing of runs.
    ("executor", &["kubernetes", "clients", "store"], &["actions", "run", "engine", "api"]),
    // A connection knows nothing of what is done to objects.
    (
        "executor",
        &["kubernetes::client"],
        &["kubernetes::objects", "policy::readiness", "policy::deletion", "policy::ownership"],
    ),
    // A run needs no call.
    ("executor", &["engine"], &["api"]),
    ("executor", &["run"], &["engine", "api"]),
    // Only the report makes events.
    ("executor", &["actions"], &["run", "engine", "api"]),
    // Listing needs nothing of a run.
    ("executor", &["actions::inventory::list"], &["actions::context", "actions::task"]),
    // The command's imports point from its subcommands down to its client.
    ("cli", &["project"], &["commands", "console"]),
    ("cli", &["deployment"], &["commands", "console", "project"]),
    // Calling the services and reading input need neither the flags nor the terminal.
    ("cli", &["client"], &["args", "output"]),
    ("cli", &["input", "project::file"], &["args", "output", "error", "client"]),
    // What is shown of a run does not depend on how it is shown, and showing it needs no service.
    ("cli", &["view"], &["args", "output", "client"]),
    ("cli", &["output"], &["args", "client", "input::files", "input::chart", "input::sops"]),
    // The decisions about a project need no file and no cluster.
    ("cli", &["project::decide"], &["project::file", "input", "client", "output"]),
];

#[test]
fn no_module_uses_what_it_must_not() {
    let crates =
        BTreeMap::from(["planner", "executor", "cli"].map(|krate| (krate, uses(&modules(krate)))));
    for (krate, modules, forbidden) in FORBIDDEN {
        let uses = &crates[krate];
        for module in modules.iter().chain(*forbidden) {
            assert!(uses.contains_key(*module), "there is no module {krate}::{module}");
        }
        for module in *modules {
            let mut used = reached(uses, module);
            used.retain(|used| forbidden.iter().any(|other| is_within(used, other)));
            assert!(used.is_empty(), "{krate}::{module} uses {used:?}");
        }
    }
}

#[test]
fn only_the_edge_of_the_executor_knows_calls_and_flags() {
    let mut modules = modules("executor");
    // The root connects the flags to the server.
    modules.remove("");

    for (item, allowed) in [
        // `config` has a type that a flag takes.
        ("clap::", &["api::config", "api::flags"][..]),
        // `adapter` is a client: it reads the statuses that adapters return.
        ("tonic::Status", &["api::grpc", "clients::adapter"]),
        ("tonic::Streaming", &["api::grpc"]),
    ] {
        let users = modules
            .iter()
            .filter(|(_, paths)| paths.found.iter().any(|path| path.starts_with(item)));
        let outer = |user: &'_ str| {
            allowed
                .iter()
                .find(|module| is_within(user, module))
                .map_or(user.to_owned(), |module| module.to_string())
        };
        let users: BTreeSet<_> = users.map(|(user, _)| outer(user)).collect();
        assert_eq!(Vec::from_iter(users), allowed, "{item}");
    }
}

#[test]
fn libraries_of_the_command_know_neither_flags_nor_the_terminal() {
    let libraries = ["client", "input", "view", "project::file", "project::decide"];
    let modules = modules("cli");
    let in_libraries = modules
        .iter()
        .filter(|(module, _)| libraries.iter().any(|library| is_within(module, library)));

    for (module, paths) in in_libraries {
        for banned in ["clap::", "anstream::", "indicatif::", "io::stdout", "io::stderr"] {
            assert!(
                !paths.found.iter().any(|path| path.contains(banned)),
                "{module} uses {banned}"
            );
        }
    }
}

/// Such an import would hide which modules are used.
#[test]
fn no_module_imports_everything_of_its_parent_or_the_root() {
    for krate in PRODUCT_CRATES {
        for (module, paths) in modules(krate) {
            for glob in ["crate::*", "super::*"] {
                assert!(!paths.found.contains(glob), "{krate}::{module} imports {glob}");
            }
        }
    }
}

#[test]
fn tests_of_a_feature_import_nothing_from_another_feature() {
    let uses = uses(&parse_modules(&repository::root().join("tests/tests/it/main.rs")));

    for (module, used) in &uses {
        let feature = module.split("::").next().unwrap();
        for used in used {
            assert!(is_within(used, feature), "{module} uses {used}; move that to the harness");
        }
    }
}

#[test]
fn no_two_modules_know_each_other() {
    let mut found =
        BTreeMap::from(PRODUCT_CRATES.map(|krate| (krate, cycles(&uses(&modules(krate))))));
    found.retain(|_, cycles| !cycles.is_empty());

    assert!(found.is_empty(), "these modules are in a cycle: {found:#?}");
}

/// Elsewhere a module may use the types that its parent defines. `Engine` holds everything, so a
/// file that took it would hide what it needs.
#[test]
fn phases_of_a_run_do_not_use_the_engine() {
    let uses = uses(&modules("executor"));
    let users =
        uses.iter().filter(|(module, used)| is_within(module, "engine") && used.contains("engine"));
    assert_eq!(users.map(|(module, _)| module).collect::<Vec<_>>(), [""; 0]);
}

/// Returns the imports that form cycles, in a crate with these modules and their code.
fn cycles_in(sources: &[(&str, &str)]) -> Vec<String> {
    let mut modules = PathsByModule::from([(String::new(), Paths::default())]);
    for (module, code) in sources {
        modules.insert(module.to_string(), Paths::of(&syn::parse_file(code).unwrap()));
    }

    let mut imports = Vec::new();
    for (module, used) in cycles(&uses(&modules)) {
        imports.extend(used.iter().map(|used| format!("{module} uses {used}")));
    }
    imports
}

#[test]
fn cycle_between_nested_modules_is_found() {
    let found = cycles_in(&[
        ("a", "use self::b::B;"),
        ("a::b", "use super::A;"),
        ("a::b::deep", "use super::super::c::C;"),
        ("a::c", "use crate::{a::b::B, d::D};"),
        ("d", "use std::fmt;"),
    ]);

    assert_eq!(found, ["a::b uses a::c", "a::c uses a::b"]);
}

#[test]
fn cycle_through_the_arguments_of_a_macro_is_found() {
    let found = cycles_in(&[
        ("a", "use crate::b;"),
        ("b", r#"fn f() { lines.push(format!("{}", Some(super::a::name()))) }"#),
    ]);

    assert_eq!(found, ["a uses b", "b uses a"]);
}

#[test]
fn cycle_through_an_import_of_the_parent_is_found() {
    let found = cycles_in(&[
        ("a", "pub use self::b::{B as Renamed}; use c::C;"),
        ("a::b", "fn f() -> super::C {}"),
        ("a::c", "use super::Renamed;"),
    ]);

    assert_eq!(found, ["a::b uses a::c", "a::c uses a::b"]);
}

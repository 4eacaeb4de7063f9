//! Checks the imports between modules: no cycles, and none that would make a pure decision depend on I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use syn::{
    punctuated::Punctuated,
    visit::{self, Visit},
};

const CRATES: [&str; 3] = ["planner", "executor", "service"];

/// For each module (`planner::plan`), the modules of the same crate that it uses.
type Known = BTreeMap<String, BTreeSet<String>>;

/// A reference in a module's file to another module of its crate, outside of tests.
struct Names<'a> {
    /// The modules of a crate.
    modules: &'a BTreeSet<String>,
    found: BTreeSet<String>,
}

impl Names<'_> {
    fn note(&mut self, name: &syn::Ident) {
        let name = name.to_string();
        if self.modules.contains(&name) {
            self.found.insert(name);
        }
    }

    fn tree(&mut self, tree: &syn::UseTree) {
        match tree {
            syn::UseTree::Path(path) => self.note(&path.ident),
            syn::UseTree::Name(name) => self.note(&name.ident),
            syn::UseTree::Rename(rename) => self.note(&rename.ident),
            syn::UseTree::Group(group) => group.items.iter().for_each(|tree| self.tree(tree)),
            syn::UseTree::Glob(_) => panic!("a module does not take everything of its crate"),
        }
    }
}

fn is_for_tests(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg") && attribute.parse_args::<syn::Ident>().is_ok_and(|what| what == "test")
    })
}

impl<'ast> Visit<'ast> for Names<'_> {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        if let syn::UseTree::Path(path) = &item.tree
            && path.ident == "crate"
            && !is_for_tests(&item.attrs)
        {
            self.tree(&path.tree);
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let mut segments = path.segments.iter();
        if segments.next().is_some_and(|first| first.ident == "crate")
            && let Some(second) = segments.next()
        {
            self.note(&second.ident);
        }
        visit::visit_path(self, path);
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the source files below a folder, except those with only tests.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let stem = path.file_stem().unwrap().to_owned();
        if stem == "tests" || stem == "load" {
            continue;
        }
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns the modules that each module of a crate uses.
fn known(krate: &str) -> Known {
    let folder = root().join(krate).join("src");
    let module = |file: &Path| {
        let first = file.strip_prefix(&folder).unwrap().components().next().unwrap();
        Path::new(first.as_os_str()).file_stem().unwrap().to_str().unwrap().to_owned()
    };
    let files: Vec<_> = sources(&folder).into_iter().map(|file| (module(&file), file)).collect();
    let modules: BTreeSet<String> =
        files.iter().map(|(module, _)| module.clone()).filter(|module| module != "lib" && module != "main").collect();
    let mut known: Known = modules.iter().map(|module| (format!("{krate}::{module}"), BTreeSet::new())).collect();
    for (module, file) in files.iter().filter(|(module, _)| modules.contains(module)) {
        let mut names = Names { modules: &modules, found: BTreeSet::new() };
        names.visit_file(&syn::parse_file(&fs::read_to_string(file).unwrap()).unwrap());
        names.found.remove(module);
        known.get_mut(&format!("{krate}::{module}")).unwrap().extend(names.found);
    }
    known
}

/// For each crate: modules, and what they must not use, directly or through others.
const FORBIDDEN: &[(&str, &[&str], &[&str])] = &[
    // Planning needs no gRPC.
    ("planner", &["plan", "registry"], &["service", "convert"]),
    // Decisions are pure.
    (
        "executor",
        &["core", "proof", "mask", "wire", "readiness"],
        &["cluster", "adapter", "helm", "journal", "metrics"],
    ),
    ("executor", &["answers", "present", "deletion", "ownership", "fields", "resume"], &["cluster"]),
    // The clients of the outside know nothing of runs.
    (
        "executor",
        &["cluster", "objects", "adapter", "helm", "record"],
        &["fulfil", "run", "report", "journal", "engine", "grpc"],
    ),
    // A connection knows nothing of what is done to objects.
    ("executor", &["cluster"], &["objects", "readiness", "deletion", "ownership"]),
    // A run needs no call.
    ("executor", &["engine"], &["grpc"]),
    ("executor", &["run", "fulfil", "report", "journal"], &["engine", "grpc"]),
    // Only the report makes events.
    ("executor", &["fulfil"], &["journal"]),
];

#[test]
fn no_module_uses_what_it_must_not() {
    let mut crates = BTreeMap::new();
    for (krate, modules, forbidden) in FORBIDDEN {
        let known: &Known = crates.entry(krate).or_insert_with(|| known(krate));
        let uses = |module: &str| known.get(&format!("{krate}::{module}")).unwrap_or_else(|| panic!("no {module}"));
        for module in *modules {
            let (mut reached, mut open) = (BTreeSet::new(), vec![*module]);
            while let Some(next) = open.pop() {
                open.extend(uses(next).iter().map(String::as_str).filter(|used| reached.insert(*used)));
            }
            for other in *forbidden {
                assert!(known.contains_key(&format!("{krate}::{other}")), "there is no module {other}");
                assert!(!reached.contains(other), "{krate}::{module} uses {other}");
            }
        }
    }
}

/// The paths that a file imports or spells out, such as `tonic::Status`, outside of tests.
#[derive(Default)]
struct Paths {
    prefix: String,
    found: BTreeSet<String>,
}

impl<'ast> Visit<'ast> for Paths {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_attribute(&mut self, attribute: &'ast syn::Attribute) {
        if attribute.path().is_ident("derive") {
            let derived = attribute.parse_args_with(Punctuated::<syn::Path, syn::Token![,]>::parse_terminated);
            derived.unwrap().iter().for_each(|path| self.visit_path(path));
        }
    }

    fn visit_use_path(&mut self, path: &'ast syn::UsePath) {
        let length = self.prefix.len();
        self.prefix += &format!("{}::", path.ident);
        self.visit_use_tree(&path.tree);
        self.prefix.truncate(length);
    }

    fn visit_ident(&mut self, name: &'ast syn::Ident) {
        self.found.insert(format!("{}{name}", self.prefix));
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.found.insert(path.segments.iter().map(|it| it.ident.to_string()).collect::<Vec<_>>().join("::"));
        visit::visit_path(self, path);
    }
}

#[test]
fn only_the_edge_of_the_executor_knows_calls_and_flags() {
    let folder = root().join("executor/src");
    let mut users: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for file in sources(&folder) {
        let mut paths = Paths::default();
        paths.visit_file(&syn::parse_file(&fs::read_to_string(&file).unwrap()).unwrap());
        let module = Path::new(file.strip_prefix(&folder).unwrap().iter().next().unwrap()).file_stem().unwrap();
        for item in ["clap::", "tonic::Status", "tonic::Streaming"] {
            if paths.found.iter().any(|path| path.starts_with(item)) {
                users.entry(item).or_default().insert(module.to_str().unwrap().to_owned());
            }
        }
    }
    let users: Vec<_> = users.into_iter().map(|(item, modules)| (item, Vec::from_iter(modules).join(" "))).collect();
    // `adapter` is a client: it reads the statuses that adapters return. `config` has a type that a flag takes.
    let allowed = [("clap::", "config lib"), ("tonic::Status", "adapter grpc"), ("tonic::Streaming", "grpc")];
    assert_eq!(users, allowed.map(|(item, modules)| (item, modules.to_owned())));
}

#[test]
fn no_two_modules_know_each_other() {
    for krate in CRATES {
        let known = known(krate);
        // Repeatedly removes the modules that use no remaining one.
        let mut left = known.clone();
        loop {
            let names: BTreeSet<String> =
                left.keys().map(|module| module.rsplit("::").next().unwrap().to_owned()).collect();
            let before = left.len();
            left.retain(|_, knows| knows.iter().any(|other| names.contains(other)));
            if left.len() == before {
                break;
            }
        }
        assert!(left.is_empty(), "these modules of {krate} stand in a cycle, or on one: {left:#?}");
    }
}

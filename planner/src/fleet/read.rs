//! Reads the JSON form of `switchyard.v1.Fleet`, written as JSON or YAML, and finds all its
//! problems.

mod changes;
mod check_warnings;
mod checks;
mod selectors;
mod stages;

use std::{collections::HashMap, fmt::Display, sync::Arc, time::Duration};

use switchyard_proto::LONGEST_SOAK;
use switchyard_service::message::UserMessage;

use self::selectors::{Labels, labels_of};

use super::{
    ClusterEntry, Fleet, Invalid, MAX_PROBLEMS, Override, Pattern, problem, selector::is_word,
};
use crate::{
    budget::Budget,
    design::foreign,
    document::{
        self, At, Format, Limits, Node, Path, Stream, Value,
        form::{self, NEEDS_QUOTES, ONE_DOCUMENT, Setting},
    },
    encoding,
    files::FleetFile,
    problem::{Problem, ProblemCode, quoted},
};

const MAX_BYTES: usize = 1 << 20;
const MAX_CLUSTERS: usize = 10_000;
const MAX_PATTERNS: usize = 1_000;
const MAX_OVERRIDES: usize = 1_000;
const MAX_NAME: usize = 253;
/// Maximum length of a selector, a target and the name of a file.
const MAX_TEXT: usize = 1_024;

/// A value and its path.
type FleetField<'n> = (&'n Node<'static>, Path);

struct FleetReader<'b> {
    fleet: Fleet,
    problems: Vec<Problem>,
    budget: &'b Budget,
}

impl Fleet {
    /// Reads a file. Without a `name`, problems have no lines. If the budget is spent, the result
    /// is meaningless.
    pub fn read(name: &str, content: &[u8], budget: &Budget) -> Result<Self, Invalid> {
        let mut reader = FleetReader::new(name, content, At::FLEET, budget);
        let documents = reader.documents_of_file();
        match reader.only_document(documents, At::FLEET, 0) {
            Some(root) if foreign::is_project(&root) => {
                let message =
                    "this is a Switchyard project file, not a fleet; give it to --project instead";
                reader.problems.push(problem("", root.at, message));
            }
            Some(root) => _ = reader.root(&root),
            None => {}
        }
        reader.fleet.check(reader.problems).map(|()| reader.fleet)
    }
}

impl<'b> FleetReader<'b> {
    /// Decodes a file, whose positions begin at `start`.
    fn new(name: &str, content: &[u8], start: At, budget: &'b Budget) -> Self {
        let text = match content.len() {
            ..=MAX_BYTES => encoding::decode(content).map_err(|error| error.to_string()),
            bytes => Err(format!(
                "the fleet has {bytes} bytes; the limit is {MAX_BYTES}. Use patterns for its \
                 clusters"
            )),
        };
        let fleet = Fleet {
            file: Arc::new(FleetFile {
                start,
                name: name.into(),
                text: text.as_deref().unwrap_or_default().into(),
            }),
            entries: Vec::new(),
            by_name: HashMap::new(),
            patterns: Vec::new(),
            overrides: Vec::new(),
            stages: Vec::new(),
            on_failure: switchyard_proto::v1::OnStageFailure::Pause,
            prometheus: None,
            warnings: Vec::new(),
        };
        let problems = text.err().map(|why| problem("", start, why)).into_iter().collect();
        Self { fleet, problems, budget }
    }

    fn documents_of_file(&mut self) -> Vec<Node<'static>> {
        let file = self.fleet.file.clone();
        let documents = self.documents(&file.text, Format::Settings, &|at| {
            At::new(file.start.offset() + at.offset())
        });
        for position in 0..self.problems.len() {
            let at = self.problems[position].at;
            if self.is_unquoted_selector(at) {
                self.problems[position] = problem("", at, NEEDS_QUOTES);
            }
        }
        documents
    }

    /// Reads a text that a value has.
    fn document(&mut self, text: &str, at: At) -> Option<Node<'static>> {
        let known = self.problems.len();
        let documents = self.documents(text, Format::Manifest, &|_| at);
        self.only_document(documents, at, known)
    }

    /// Returns `None` if there are several documents, or more than the `known` problems. A text
    /// without any is null, at `start`.
    fn only_document(
        &mut self,
        mut documents: Vec<Node<'static>>,
        start: At,
        known: usize,
    ) -> Option<Node<'static>> {
        if let Some(second) = documents.get(1) {
            self.problems.push(problem("", second.at, ONE_DOCUMENT));
        }
        if self.problems.len() > known {
            return None;
        }
        Some(documents.pop().unwrap_or(Node::new(start, Value::Null)))
    }

    /// Returns nothing if the text has problems.
    fn documents(
        &mut self,
        text: &str,
        format: Format,
        moved: &dyn Fn(At) -> At,
    ) -> Vec<Node<'static>> {
        let mut stream = Stream { format, ..Stream::default() };
        let spent = stream.read_all(text, &Limits::default(), self.budget);
        let spent = spent.and_then(|()| {
            self.budget
                .spend(stream.documents.iter().map(|document| 2 * document.value.bytes()).sum())
        });
        stream.into_owned(spent, moved).unwrap_or_else(|problems| {
            self.problems.extend(problems.into_iter().take(MAX_PROBLEMS));
            Vec::new()
        })
    }

    fn root(&mut self, root: &Node<'static>) -> Option<()> {
        let root = (root, Path::root());
        let [clusters, overrides, _, on_failure, prometheus] =
            self.fields(&root, ["clusters", "overrides", "stages", "onFailure", "prometheus"])?;
        for cluster in self.items(clusters, MAX_CLUSTERS) {
            self.cluster(&cluster);
        }
        if self.problems.is_empty() && self.fleet.entries.is_empty() {
            return self.refuse(
                &root,
                "the fleet has no clusters; list them, as in `clusters: [{name: east}]`",
            );
        }
        // Otherwise a selector would be blamed for a mistake in the labels.
        let labels = self.problems.is_empty().then(|| labels_of(&self.fleet.entries));
        for overriding in self.items(overrides, MAX_OVERRIDES) {
            self.an_override(&overriding, labels.as_ref());
        }
        // An invalid address is a problem of its own, and no reason to say that the checks have
        // none.
        self.fleet.prometheus = prometheus.map(|field| self.prometheus(&field).unwrap_or_default());
        // Also if it is null, as in a file that was cut short.
        let stages = root.0.as_map()?.get("stages").map(|node| (node, Path::root().key("stages")));
        self.stages(stages, on_failure, labels.as_ref())
    }

    fn cluster(&mut self, cluster: &FleetField<'_>) -> Option<()> {
        let [name, labels] = self.fields(cluster, ["name", "labels"])?;
        let labels = labels.and_then(|field| self.labels(&field)).unwrap_or_default();
        let field = name.or_else(|| {
            self.refuse(
                cluster,
                "a cluster needs a `name`: that of a context, or a pattern such as \"prod-*\"",
            )
        })?;
        let name = self.text(&field, MAX_NAME)?;
        let position = self.fleet.entries.len();
        if let Some(earlier) =
            self.fleet.position(name).map(|ix| quoted(&self.fleet.entries[ix].name))
        {
            return self.refuse(
                &field,
                format!(
                    "{} never applies, because {earlier} matches first; move it up, or remove it",
                    quoted(name)
                ),
            );
        }
        self.fleet.patterns.extend(name.contains('*').then(|| (Pattern::new(name), position)));
        if self.fleet.patterns.len() > MAX_PATTERNS {
            self.fleet.patterns.pop();
            return self.refuse(&field, format!("there are more than {MAX_PATTERNS} patterns"));
        }
        self.fleet.by_name.insert(name.into(), position);
        self.fleet.entries.push(ClusterEntry {
            name: name.into(),
            at: field.0.at,
            labels,
            overrides: Vec::new(),
            stage: None,
        });
        Some(())
    }

    fn labels(&mut self, labels: &FleetField<'_>) -> Option<HashMap<String, String>> {
        let all =
            labels.0.as_map().or_else(|| self.wrong(labels, "a map"))?.iter().filter_map(|entry| {
                let field = (&entry.node, labels.1.clone().key(&entry.key));
                let value = entry
                    .node
                    .as_str()
                    .or_else(|| self.wrong(&field, "a string; put it in quotes"))?;
                let label = (is_word(&entry.key) && is_word(value))
                    .then(|| (entry.key.to_string(), value.to_owned()));
                label.or_else(|| {
                    self.refuse(&field, "a label can only have letters, digits and `-_./`")
                })
            });
        Some(all.collect())
    }

    /// `labels` is `None` if they are not known.
    fn an_override(&mut self, whole: &FleetField<'_>, labels: Option<&Labels>) -> Option<()> {
        let [select, patches, images, values] =
            self.fields(whole, ["select", "patches", "images", "values"])?;
        let mut changes: Vec<_> =
            self.items(patches, usize::MAX).iter().filter_map(|patch| self.patch(patch)).collect();
        changes.extend(self.images(images));
        let values: Vec<_> = self
            .items(values, usize::MAX)
            .iter()
            .filter_map(|field| Some((self.text(field, MAX_TEXT)?.to_owned(), field.0.at)))
            .collect();
        let position = if changes.is_empty() && values.is_empty() {
            None
        } else {
            Some(self.fleet.overrides.len() as u16)
        };
        self.fleet.overrides.push(Override { changes, values });

        let needed = "an override needs `select`, such as `select: region=us`, or `select: \"*\"` \
                      for all clusters";
        let field = select.or_else(|| self.refuse(whole, needed))?;
        let selected = self.select(&field, labels)?;
        for ix in &selected {
            self.fleet.entries[*ix].overrides.extend(position);
        }
        self.accept(&field, self.budget.spend(selected.len() * 2 * size_of::<u16>()))
    }

    /// Returns the values of a map that may have only these keys.
    fn fields<'n, const N: usize>(
        &mut self,
        field: &FleetField<'n>,
        keys: [&str; N],
    ) -> Option<[Option<FleetField<'n>>; N]> {
        let known = keys.map(|name| format!("`{name}`")).join(", ");
        let map = field.0.as_map().or_else(|| self.wrong(field, &format!("a map with {known}")))?;
        let mut values: [Option<&Node<'static>>; N] = [None; N];
        for entry in map.iter() {
            let name = quoted(&entry.key);
            let spelling = keys.iter().position(|key| is_spelling_of(key, &entry.key));
            let why = match spelling {
                Some(position) if values[position].replace(&entry.node).is_none() => continue,
                Some(position) => {
                    format!("{name} is `{}` once more; remove one of the two", keys[position])
                }
                None if entry.node.is_null()
                    && map.get("select").or(map.get("labelSelector")).is_some() =>
                {
                    let advice = "within `{}`, YAML ends a value at a comma, so put a selector \
                                  with a comma in quotes";
                    format!("unknown key {name}; {advice}. The keys here are {known}")
                }
                None => {
                    format!("unknown key {name}; the keys here are {known}")
                }
            };
            if self.problems.len() < MAX_PROBLEMS {
                let at = self.start_of_key(entry);
                let path = field.1.clone().key(&entry.key);
                self.problems.push(match spelling {
                    Some(_) => problem(path, at, why),
                    None => Problem::new(ProblemCode::UnknownKey, path, at, why),
                });
            }
        }
        self.budget.check().ok()?;
        let value = |position: usize| values[position].filter(|value| !value.is_null());
        Some(std::array::from_fn(|position| {
            Some((value(position)?, field.1.clone().key(keys[position])))
        }))
    }

    fn start_of_key(&self, entry: &document::Entry<'_>) -> At {
        let file = &self.fleet.file;
        let offset = entry.node.at.offset();
        let before = file.text.get(..offset - file.start.offset()).unwrap_or_default();
        At::new(offset - form::distance_of_key(before, &entry.key))
    }

    /// A template with an unset variable must not remove a soak or a bound, or let the canary
    /// select every cluster.
    fn refuse_empty_values(&mut self, (node, path): &FleetField<'_>, keys: &[&str]) {
        for member in node.as_map().into_iter().flat_map(|map| map.iter()) {
            if member.node.is_null() && keys.iter().any(|key| is_spelling_of(key, &member.key)) {
                let why = Setting::new(&member.key, &member.node).without_value();
                self.refuse::<()>(&(&member.node, path.clone().key(&member.key)), why);
            }
        }
    }

    /// `what` has the name: a stage or a check.
    fn name(
        &mut self,
        field: &FleetField<'_>,
        what: &str,
        is_taken: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let name = self.text(field, 63)?;
        if !is_word(name) {
            return self.refuse(
                field,
                format!("the name of a {what} can only have letters, digits and `-_./`"),
            );
        }
        if is_taken(name) {
            return self.refuse(
                field,
                format!("an earlier {what} is named {} too; rename one", quoted(name)),
            );
        }
        Some(name.to_owned())
    }

    fn duration(&mut self, field: &FleetField<'_>, key: &str) -> Option<Duration> {
        self.accept(field, Setting::new(key, field.0).duration(Duration::ZERO..=LONGEST_SOAK))
    }

    fn items<'n>(&mut self, field: Option<FleetField<'n>>, most: usize) -> Vec<FleetField<'n>> {
        let Some(field) = field else { return Vec::new() };
        let list = match field.0.as_list() {
            Some(list) if list.len() > most => self.refuse(
                &field,
                format!("`{}` has {} items; the limit is {most}", field.1, list.len()),
            ),
            list => list.or_else(|| self.wrong(&field, "a list")),
        };
        list.into_iter()
            .flatten()
            .enumerate()
            .map(|(ix, node)| (node, field.1.clone().index(ix)))
            .collect()
    }

    fn text<'n>(&mut self, field: &FleetField<'n>, most: usize) -> Option<&'n str> {
        let text = self.accept(field, Setting::new(&field.1, field.0).text())?;
        Some(text)
            .filter(|text| (1..=most).contains(&text.len()))
            .or_else(|| self.refuse(field, format!("`{}` must have 1 to {most} bytes", field.1)))
    }

    fn wrong<T>(&mut self, field: &FleetField<'_>, wanted: &str) -> Option<T> {
        let what = match field.1.to_string().as_str() {
            "" if field.0.at >= At::PATCHES => "the patch".into(),
            "" => "the fleet".into(),
            path => format!("`{path}`"),
        };
        self.refuse(field, form::wrong_type(&what, field.0, wanted))
    }

    fn accept<T>(&mut self, field: &FleetField<'_>, read: Result<T, impl Display>) -> Option<T> {
        read.map_or_else(|why| self.refuse(field, why), Some)
    }

    fn warn(&mut self, (node, path): &FleetField<'_>, why: impl Into<UserMessage>) {
        if self.fleet.warnings.len() < MAX_PROBLEMS {
            self.fleet.warnings.push(problem(path.clone(), node.at, why));
        }
    }

    fn refuse<T>(&mut self, (node, path): &FleetField<'_>, why: impl Display) -> Option<T> {
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(problem(path.clone(), node.at, why.to_string()));
        }
        None
    }
}

/// Reports whether a key is `written` as it is, or as the contract has it, such as `at_once` for
/// `atOnce`.
fn is_spelling_of(key: &str, written: &str) -> bool {
    let in_contract = key
        .chars()
        .flat_map(|c| [c.is_ascii_uppercase().then_some('_'), Some(c.to_ascii_lowercase())]);
    key == written || in_contract.flatten().eq(written.chars())
}

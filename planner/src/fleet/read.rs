//! Reads the JSON form of `switchyard.v1.Fleet`, written as JSON or YAML, and finds all its problems.

mod checks;
mod stages;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use switchyard_proto::LONGEST_SOAK;

use super::patch::{Patch, Target, fixed_field};
use super::selector::{Selector, is_word};
use super::{Entry, Fleet, Invalid, Override, Pattern, problem};
use crate::budget::Budget;
use crate::document::{At, Limits, Node, Path, Stream, Value};
use crate::encoding;
use crate::files::FleetFile;
use crate::problem::{Problem, Subcode, quoted};

const MAX_BYTES: usize = 1 << 20;
const MAX_CLUSTERS: usize = 10_000;
const MAX_PATTERNS: usize = 1_000;
const MAX_OVERRIDES: usize = 1_000;
const MAX_NAME: usize = 253;
/// Maximum length of a selector, a target and the name of a file.
const MAX_TEXT: usize = 1_024;
pub(super) const MAX_PROBLEMS: usize = 100;

/// A value and its path.
type Field<'n> = (&'n Node<'static>, Path);

/// The positions of the entries that have a label, by its key and its value.
type Labels = HashMap<String, HashMap<String, Vec<usize>>>;

struct Reader<'b> {
    fleet: Fleet,
    problems: Vec<Problem>,
    budget: &'b Budget,
}

impl Fleet {
    /// Reads a file. Without a `name`, problems have no lines. If the budget is spent, the result is meaningless.
    pub fn read(name: &str, content: &[u8], budget: &Budget) -> Result<Self, Invalid> {
        let text = match content.len() {
            ..=MAX_BYTES => encoding::decode(content).map_err(|error| error.to_string()),
            bytes => {
                Err(format!("the fleet has {bytes} bytes; the limit is {MAX_BYTES}. Use patterns for its clusters"))
            }
        };
        let file = Arc::new(FleetFile { name: name.into(), text: text.as_deref().unwrap_or_default().into() });
        let fleet = Self {
            file,
            entries: Vec::new(),
            by_name: HashMap::new(),
            patterns: Vec::new(),
            overrides: Vec::new(),
            stages: Vec::new(),
            on_failure: switchyard_proto::v1::OnStageFailure::Pause,
            prometheus: None,
        };
        let mut reader = Reader { fleet, problems: Vec::new(), budget };
        match text {
            Ok(text) => {
                _ = reader
                    .document(&text, &|at| At::new(At::FLEET.offset() + at.offset()))
                    .map(|root| reader.root(&root))
            }
            Err(why) => reader.problems.push(problem("", At::FLEET, why)),
        }
        reader.fleet.check(reader.problems).map(|()| reader.fleet)
    }
}

impl Reader<'_> {
    /// Patches become parts of manifests, so YAML is read as kubectl reads it.
    fn document(&mut self, text: &str, moved: &dyn Fn(At) -> At) -> Option<Node<'static>> {
        let mut stream = Stream::default();
        let spent = stream.read(text, 0..text.len(), |_| true, &Limits::default(), self.budget);
        let spent = spent.and_then(|()| self.budget.spend(stream.documents.iter().map(|it| 2 * it.bytes()).sum()));
        let mut problems = stream.problems.into_parts().0;
        problems.extend(spent.err().map(|why| problem("", At::START, why.to_string())));
        problems.extend(
            stream
                .documents
                .get(1)
                .map(|it| problem("", it.at, "there must be one document; remove the `---` before this one")),
        );
        if problems.is_empty() {
            return Some(stream.documents.pop().unwrap_or(Node::new(At::START, Value::Null)).owned(moved));
        }
        self.problems.extend(problems.into_iter().take(MAX_PROBLEMS).map(|it| Problem {
            at: moved(it.at),
            earlier: None,
            ..it
        }));
        None
    }

    fn root(&mut self, root: &Node<'static>) -> Option<()> {
        let root = (root, Path::root());
        let [clusters, overrides, _, on_failure, prometheus] =
            self.fields(&root, ["clusters", "overrides", "stages", "onFailure", "prometheus"])?;
        for cluster in self.items(clusters, MAX_CLUSTERS) {
            self.cluster(&cluster);
        }
        if self.problems.is_empty() && self.fleet.entries.is_empty() {
            return self.refuse(&root, "the fleet has no clusters; list them, as in `clusters: [{name: east}]`");
        }
        // Otherwise a selector would be blamed for a mistake in the labels.
        let labels = self.problems.is_empty().then(|| labels_of(&self.fleet.entries));
        for overriding in self.items(overrides, MAX_OVERRIDES) {
            self.an_override(&overriding, labels.as_ref());
        }
        // An invalid address is a problem of its own, and no reason to say that the checks have none.
        self.fleet.prometheus = prometheus.map(|field| self.prometheus(&field).unwrap_or_default());
        // Also if it is null, as in a file that was cut short.
        let stages = root.0.as_map()?.get("stages").map(|it| (it, Path::root().key("stages")));
        self.stages(stages, on_failure, labels.as_ref())
    }

    fn cluster(&mut self, cluster: &Field<'_>) -> Option<()> {
        let [name, labels] = self.fields(cluster, ["name", "labels"])?;
        let labels = labels.and_then(|it| self.labels(&it)).unwrap_or_default();
        let field = name.or_else(|| {
            self.refuse(cluster, "a cluster needs a `name`: that of a context, or a pattern such as \"prod-*\"")
        })?;
        let name = self.text(&field, MAX_NAME)?;
        let position = self.fleet.entries.len();
        if let Some(earlier) = self.fleet.position(name).map(|ix| quoted(&self.fleet.entries[ix].name)) {
            return self.refuse(
                &field,
                format!("{} never applies, because {earlier} matches first; move it up, or remove it", quoted(name)),
            );
        }
        self.fleet.patterns.extend(name.contains('*').then(|| (Pattern::new(name), position)));
        if self.fleet.patterns.len() > MAX_PATTERNS {
            self.fleet.patterns.pop();
            return self.refuse(&field, format!("there are more than {MAX_PATTERNS} patterns"));
        }
        self.fleet.by_name.insert(name.into(), position);
        self.fleet.entries.push(Entry {
            name: name.into(),
            at: field.0.at,
            labels,
            overrides: Vec::new(),
            stage: None,
        });
        Some(())
    }

    fn labels(&mut self, labels: &Field<'_>) -> Option<HashMap<String, String>> {
        let all = labels.0.as_map().or_else(|| self.wrong(labels, "a map"))?.iter().filter_map(|it| {
            let field = (&it.node, labels.1.clone().key(&it.key));
            let value = it.node.as_str().or_else(|| self.wrong(&field, "a string; put it in quotes"))?;
            let label = (is_word(&it.key) && is_word(value)).then(|| (it.key.to_string(), value.to_owned()));
            label.or_else(|| self.refuse(&field, "a label can only have letters, digits and `-_./`"))
        });
        Some(all.collect())
    }

    /// `labels` is `None` if they are not known.
    fn an_override(&mut self, whole: &Field<'_>, labels: Option<&Labels>) -> Option<()> {
        let [select, patches, values] = self.fields(whole, ["select", "patches", "values"])?;
        let patches: Vec<_> = self.items(patches, usize::MAX).iter().filter_map(|it| self.patch(it)).collect();
        let values: Vec<_> = self
            .items(values, usize::MAX)
            .iter()
            .filter_map(|it| Some((self.text(it, MAX_TEXT)?.to_owned(), it.0.at)))
            .collect();
        let position = Some(self.fleet.overrides.len() as u16).filter(|_| !(patches.is_empty() && values.is_empty()));
        self.fleet.overrides.push(Override { patches, values });

        let field = select.or_else(|| self.refuse(whole, "an override needs `select`, such as `select: region=us`"))?;
        let selected = self.select(&field, labels)?;
        selected.iter().for_each(|ix| self.fleet.entries[*ix].overrides.extend(position));
        self.budget
            .spend(selected.len() * 2 * size_of::<u16>())
            .map_or_else(|why| self.refuse(&field, why.to_string()), Some)
    }

    /// Returns the positions of the entries that a selector matches, at least one.
    fn select(&mut self, field: &Field<'_>, labels: Option<&Labels>) -> Option<Vec<usize>> {
        let text = self.text(field, MAX_TEXT)?;
        let forms =
            "write key=value, key!=value, key in (a,b), key notin (a,b), key or !key, with commas between several";
        let selector = Selector::parse(text)
            .or_else(|| self.refuse(field, format!("{} is not a selector; {forms}", quoted(text))))?;
        // With `!=`, a misspelled key would select every cluster.
        let labels = labels?;
        if let Some(key) = selector.keys().find(|key| !labels.contains_key(*key)) {
            return self.refuse(
                field,
                format!("no cluster has the label {}; correct it, or add it to `clusters`", quoted(key)),
            );
        }
        // Trying every entry would make the time grow with the square of their number if each has an override.
        let candidates: BTreeSet<_> = match selector.required() {
            Some((key, values)) => {
                values.iter().filter_map(|value| labels[key].get(*value)).flatten().copied().collect()
            }
            None => (0..self.fleet.entries.len()).collect(),
        };
        let selected: Vec<_> =
            candidates.into_iter().filter(|&ix| selector.matches(&self.fleet.entries[ix].labels)).collect();
        Some(selected).filter(|it| !it.is_empty()).or_else(|| {
            self.refuse(field, format!("{} matches no cluster; compare it with the labels in `clusters`", quoted(text)))
        })
    }

    fn patch(&mut self, patch: &Field<'_>) -> Option<Patch> {
        let [Some(target), Some((merge, path))] = self.fields(patch, ["target", "merge"])? else {
            return self.refuse(
                patch,
                "a patch needs `target` and `merge`, as in {target: Deployment/web, merge: {spec: {replicas: 6}}}",
            );
        };
        let at = target.0.at;
        let text = self.text(&target, MAX_TEXT)?;
        let target = Target::parse(text).or_else(|| {
            self.refuse(&target, format!("{} is no object; write KIND/NAMESPACE/NAME or KIND/NAME", quoted(text)))
        });
        let merge = merge.as_str().map_or_else(|| Some(merge.clone()), |text| self.document(text, &|_| merge.at))?;
        if let Some((key, at)) = fixed_field(&merge) {
            let why = format!(
                "a patch cannot replace {}, which says what the object is or when it is applied; leave it out",
                quoted(&key)
            );
            return self.refuse(&(&Node::new(at, Value::Null), path), why);
        }
        let bytes = merge.bytes();
        let Value::Map(merge) = merge.value else { return self.wrong(&(&merge, path), "a map of the fields to set") };
        Some(Patch { target: target?, field: patch.1.to_string(), at, merge, bytes })
    }

    /// Returns the values of a map that may have only these keys.
    fn fields<'n, const N: usize>(&mut self, field: &Field<'n>, keys: [&str; N]) -> Option<[Option<Field<'n>>; N]> {
        let map = field.0.as_map();
        let known = keys.map(|name| format!("`{name}`")).join(", ");
        let map = map.or_else(|| self.wrong(field, &format!("a map with {known}")))?;
        for it in map.iter().filter(|it| !keys.contains(&it.key.as_ref())) {
            let why = Subcode::UnknownKey.message(format_args!("{}; the keys here are {known}", quoted(&it.key)));
            // Only values have a position, and one that is a block begins on a later line.
            let before = self
                .fleet
                .file
                .text
                .get(..it.node.at.offset() - At::FLEET.offset())
                .filter(|_| self.problems.len() < MAX_PROBLEMS);
            let at = before
                .and_then(|text| text.rfind(it.key.as_ref()))
                .map_or(it.node.at, |ix| At::new(At::FLEET.offset() + ix));
            self.refuse::<()>(&(&Node::new(at, Value::Null), field.1.clone().key(&it.key)), why);
        }
        self.budget.check().ok()?;
        Some(keys.map(|key| Some((map.get(key).filter(|it| !it.is_null())?, field.1.clone().key(key)))))
    }

    /// A template with an unset variable must not remove a soak or a bound, or let the canary select every cluster.
    fn refuse_empty_values(&mut self, (node, path): &Field<'_>, keys: &[&str]) {
        for member in node.as_map().into_iter().flat_map(|map| map.iter()) {
            if member.node.is_null() && keys.contains(&member.key.as_ref()) {
                let why = format!("`{}` has no value; give it one, or remove it", member.key);
                self.refuse::<()>(&(&member.node, path.clone().key(&member.key)), why);
            }
        }
    }

    /// `what` has the name: a stage or a check.
    fn name(&mut self, field: &Field<'_>, what: &str, is_taken: impl Fn(&str) -> bool) -> Option<String> {
        let name = self.text(field, 63)?;
        if !is_word(name) {
            return self.refuse(field, format!("the name of a {what} can only have letters, digits and `-_./`"));
        }
        if is_taken(name) {
            return self.refuse(field, format!("an earlier {what} is named {} too; rename one", quoted(name)));
        }
        Some(name.to_owned())
    }

    fn duration(&mut self, field: &Field<'_>, key: &str) -> Option<Duration> {
        let duration = humantime::parse_duration(&scalar(field)).ok().filter(|duration| *duration <= LONGEST_SOAK);
        duration.or_else(|| {
            let why = format!("`{key}` must be a duration with its unit, such as 90s, 10m or 2h, of at most 30 days");
            self.refuse(field, why)
        })
    }

    fn items<'n>(&mut self, field: Option<Field<'n>>, most: usize) -> Vec<Field<'n>> {
        let Some(field) = field else { return Vec::new() };
        let list = match field.0.as_list() {
            Some(list) if list.len() > most => {
                self.refuse(&field, format!("`{}` has {} items; the limit is {most}", field.1, list.len()))
            }
            list => list.or_else(|| self.wrong(&field, "a list")),
        };
        list.into_iter().flatten().enumerate().map(|(ix, node)| (node, field.1.clone().index(ix))).collect()
    }

    fn text<'n>(&mut self, field: &Field<'n>, most: usize) -> Option<&'n str> {
        let text = field.0.as_str().or_else(|| self.wrong(field, "a string"))?;
        Some(text)
            .filter(|it| (1..=most).contains(&it.len()))
            .or_else(|| self.refuse(field, format!("`{}` must have 1 to {most} bytes", field.1)))
    }

    fn wrong<T>(&mut self, field: &Field<'_>, wanted: &str) -> Option<T> {
        let what = if field.1.to_string().is_empty() { "the fleet".into() } else { format!("`{}`", field.1) };
        self.refuse(field, format!("{what} is {}; it must be {wanted}", field.0.value.type_name()))
    }

    fn refuse<T>(&mut self, (node, path): &Field<'_>, why: impl Into<String>) -> Option<T> {
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(problem(path.clone(), node.at, why));
        }
        None
    }
}

fn labels_of(entries: &[Entry]) -> Labels {
    let mut labels = Labels::new();
    for (position, entry) in entries.iter().enumerate() {
        for (key, value) in &entry.labels {
            labels.entry(key.clone()).or_default().entry(value.clone()).or_default().push(position);
        }
    }
    labels
}

/// Returns a string or a number as text, and nothing for other values.
fn scalar((node, _): &Field<'_>) -> String {
    match &node.value {
        Value::Number(number) => number.to_string(),
        _ => node.as_str().unwrap_or_default().to_owned(),
    }
}

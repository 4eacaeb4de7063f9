//! Comparison of an object with its declaration, leaf by leaf. Pure.
//!
//! Only declared fields are compared: additions by an API server, a controller or an admission
//! plugin are no difference. Values that an API server stores in another notation are equal:
//! quantities, numbers, times, `stringData`, base64 with line breaks. The object's schema is not
//! known here, so a declared zero value that is absent counts as held, unless a table says that
//! absence has another meaning.

use base64::{Engine, prelude::BASE64_STANDARD};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value};

use crate::{
    mask::Secrets,
    plan::quantity::Quantity,
    policy::{
        diff::{
            changes::{self, FieldChange, FieldDiff},
            lists::by_key,
        },
        managed_fields,
        proof::{APPLIED, DEPENDS_ON, TRACKING},
    },
};

/// Maximum number of differences that are reported. An object with more was not written at all.
const MAX_DIFFERENCES: usize = 50;

/// Maximum number of pairs of items that are compared to find the items of one list in another.
const MAX_PAIRS: usize = 100_000;

/// Metadata that the API server owns, that the request path already contains, or that is never
/// stored.
const NOT_COMPARED: [&str; 10] = [
    "name",
    "namespace",
    "generateName",
    managed_fields::KEY,
    "resourceVersion",
    "generation",
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "selfLink",
];

/// Annotations that others maintain, or that record where an object came from rather than what it
/// is.
const BOOKKEEPING: [&str; 7] = [
    TRACKING,
    APPLIED,
    DEPENDS_ON,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "design.meshery.io/version",
    "component.meshery.io/id",
];

/// Lists without a key that admission plugins and controllers
/// add items to, or that an API server fills if they are empty.
const ADDED_TO: [&str; 6] =
    ["finalizers", "tolerations", "policyTypes", "ipFamilies", "clusterIPs", "externalIPs"];

/// What an API server adds to the items of lists that have no key.
const DEFAULTS: [(&str, &str); 4] = [
    (".protocol", "TCP"),
    (".apiGroup", "rbac.authorization.k8s.io"),
    (".scope", "*"),
    (".fieldRef.apiVersion", "v1"),
];

/// Fields whose absence differs from their zero value, so that an API server stores the zero value.
const ZERO_COUNTS: [&str; 16] = [
    "replicas",
    "automountServiceAccountToken",
    "enableServiceLinks",
    "hostUsers",
    "runAsUser",
    "runAsGroup",
    "runAsNonRoot",
    "fsGroup",
    "allowPrivilegeEscalation",
    "readOnlyRootFilesystem",
    "minAvailable",
    "maxUnavailable",
    "parallelism",
    "completions",
    "backoffLimit",
    "terminationGracePeriodSeconds",
];

/// Keys below which text is compared literally: `1Gi` differs from `1024Mi`.
const TEXT: [&str; 10] = [
    "data",
    "stringData",
    "annotations",
    "labels",
    "matchLabels",
    "nodeSelector",
    "selector",
    "env",
    "args",
    "command",
];

/// A declared field that the object does not hold as declared.
pub(crate) struct Difference<'a> {
    pub(crate) path: String,
    pub(crate) declared: &'a Value,
    /// `None` if the object has no such field.
    pub(crate) found: Option<&'a Value>,
}

/// Returns the declared fields that the object does not hold, at most 50, in the order of the
/// declaration. Both arguments are whole objects.
pub(crate) fn differences<'a>(declared: &'a Value, object: &'a Value) -> Vec<Difference<'a>> {
    first_differences(declared, object, MAX_DIFFERENCES)
}

/// As [`differences`], without a limit.
pub(crate) fn all_differences<'a>(declared: &'a Value, object: &'a Value) -> Vec<Difference<'a>> {
    first_differences(declared, object, usize::MAX)
}

fn first_differences<'a>(
    declared: &'a Value,
    object: &'a Value,
    most: usize,
) -> Vec<Difference<'a>> {
    let mut walk = DiffWalk { found: Vec::new(), most };
    let is_secret = declared["kind"] == "Secret";
    for (key, field) in declared.as_object().into_iter().flatten() {
        let at = DiffPosition::root(key);
        match key.as_str() {
            "status" | "apiVersion" | "kind" => {}
            "metadata" => walk.metadata(&at, field, &object["metadata"]),
            "stringData" if is_secret => walk.string_data(&at, field, &object["data"]),
            "data" if is_secret => walk.data(&at, field, &object["data"], &declared["stringData"]),
            _ => walk.value(&at, field, object.get(key)),
        }
    }
    walk.found
}

/// Converts differences for output, with values masked and cut.
/// `before` is the value in the object, `after` the declared one.
pub(crate) fn to_diffs(differences: &[Difference<'_>], secrets: &Secrets) -> Vec<FieldDiff> {
    let changes = differences.iter().map(|difference| {
        FieldChange::at(&difference.path, difference.found, Some(difference.declared))
    });
    changes::show(changes.collect(), secrets).0
}

impl<'a> Difference<'a> {
    /// Returns what applying the declared value changes, with lists item by item.
    pub(crate) fn changes(&self) -> Vec<FieldChange<'a>> {
        let mut changes = FieldChange::at(&self.path, self.found, Some(self.declared)).in_detail();
        let is_default = |change: &FieldChange<'_>| {
            let value = change.before.and_then(Value::as_str);
            change.after.is_none()
                && DEFAULTS
                    .iter()
                    .any(|(end, default)| change.path.ends_with(end) && value == Some(default))
        };
        changes.retain(|change| !is_default(change));
        changes
    }
}

/// Position of the walk.
struct DiffPosition<'p> {
    parent: Option<&'p Self>,
    step: DiffPathSegment<'p>,
    /// The nearest key, which determines how the items of a list are compared.
    field: &'p str,
    /// Whether text is compared literally.
    text: bool,
}

enum DiffPathSegment<'p> {
    Key(&'p str),
    Item(usize),
}

impl<'p> DiffPosition<'p> {
    fn root(key: &'p str) -> Self {
        Self {
            parent: None,
            step: DiffPathSegment::Key(key),
            field: key,
            text: TEXT.contains(&key),
        }
    }

    fn key(&'p self, key: &'p str) -> Self {
        Self {
            parent: Some(self),
            step: DiffPathSegment::Key(key),
            field: key,
            text: self.text || TEXT.contains(&key),
        }
    }

    fn item(&'p self, ix: usize) -> Self {
        Self {
            parent: Some(self),
            step: DiffPathSegment::Item(ix),
            field: self.field,
            text: self.text,
        }
    }

    fn path(&self) -> String {
        let parent = self.parent.map(DiffPosition::path).unwrap_or_default();
        match self.step {
            DiffPathSegment::Key(key) => changes::join(&parent, key),
            DiffPathSegment::Item(ix) => format!("{parent}[{ix}]"),
        }
    }
}

struct DiffWalk<'a> {
    found: Vec<Difference<'a>>,
    /// Maximum length of `found`.
    most: usize,
}

impl<'a> DiffWalk<'a> {
    fn add(&mut self, at: &DiffPosition<'_>, declared: &'a Value, found: Option<&'a Value>) {
        if self.found.len() < self.most {
            self.found.push(Difference { path: at.path(), declared, found });
        }
    }

    fn metadata(&mut self, at: &DiffPosition<'_>, declared: &'a Value, object: &'a Value) {
        for (key, field) in declared.as_object().into_iter().flatten() {
            let at = at.key(key);
            match (key.as_str(), field) {
                (key, _) if NOT_COMPARED.contains(&key) => {}
                ("annotations", Value::Object(annotations)) => {
                    for (key, value) in
                        annotations.iter().filter(|(key, _)| !BOOKKEEPING.contains(&key.as_str()))
                    {
                        self.value(&at.key(key), value, object["annotations"].get(key));
                    }
                }
                _ => self.value(&at, field, object.get(key)),
            }
        }
    }

    /// `stringData` is write-only: an API server stores it in `data`.
    fn string_data(&mut self, at: &DiffPosition<'_>, declared: &'a Value, data: &'a Value) {
        for (key, value) in declared.as_object().into_iter().flatten() {
            let found = data.get(key);
            let stored = value.as_str().map(|text| BASE64_STANDARD.encode(text));
            if !value.is_null()
                && (stored.is_none() || stored.as_deref() != found.and_then(Value::as_str))
            {
                self.add(&at.key(key), value, found);
            }
        }
    }

    fn data(
        &mut self,
        at: &DiffPosition<'_>,
        declared: &'a Value,
        data: &'a Value,
        overruled_by: &Value,
    ) {
        for (key, value) in declared.as_object().into_iter().flatten() {
            if overruled_by.get(key).is_none_or(Value::is_null) {
                self.value(&at.key(key), value, data.get(key));
            }
        }
    }

    fn value(&mut self, at: &DiffPosition<'_>, declared: &'a Value, found: Option<&'a Value>) {
        let Some(found) = found.filter(|found| !found.is_null()) else {
            if !is_nothing(at.field, declared) {
                self.add(at, declared, found);
            }
            return;
        };
        match (declared, found) {
            // A null declares nothing, so an API server fills in its default.
            (Value::Null, _) => {}
            (Value::Object(declared), Value::Object(found)) => {
                for (key, value) in declared {
                    // An API server replaces a target port of 0 with the port.
                    let is_defaulted =
                        key == "targetPort" && value == 0 && found.get(key) == found.get("port");
                    if !is_defaulted {
                        self.value(&at.key(key), value, found.get(key));
                    }
                }
            }
            (Value::Array(items), Value::Array(others)) => {
                self.list(at, (declared, items), (found, others))
            }
            _ if is_same(declared, found, at.text) => {}
            _ => self.add(at, declared, Some(found)),
        }
    }

    fn list(
        &mut self,
        at: &DiffPosition<'_>,
        (declared, items): (&'a Value, &'a [Value]),
        (found, others): (&'a Value, &'a [Value]),
    ) {
        if let Some((_, pairs)) = by_key(at.field, items, others) {
            let mut last = None;
            for (ix, (item, other)) in items.iter().zip(pairs).enumerate() {
                self.value(&at.item(ix), item, other.map(|other| &others[other]));
                if other.is_some() && other < last {
                    // Containers are started, and variables resolved, in the order of their lists.
                    return self.add(at, declared, Some(found));
                }
                last = other.or(last);
            }
        } else if ADDED_TO.contains(&at.field)
            && items.len().saturating_mul(others.len()) <= MAX_PAIRS
        {
            for (ix, item) in items
                .iter()
                .enumerate()
                .filter(|(_, item)| !others.iter().any(|other_item| holds(item, other_item)))
            {
                self.add(&at.item(ix), item, None);
            }
        } else if items.len() == others.len() {
            for (ix, (item, other)) in items.iter().zip(others).enumerate() {
                self.value(&at.item(ix), item, Some(other));
            }
        } else {
            self.add(at, declared, Some(found));
        }
    }
}

/// Reports whether an item of a list holds everything that the declared item has.
fn holds(declared: &Value, item: &Value) -> bool {
    let mut walk = DiffWalk { found: Vec::new(), most: 1 };
    walk.value(&DiffPosition::root(""), declared, Some(item));
    walk.found.is_empty()
}

/// Reports whether a declared value is equivalent to an absent one, so that an API server need not
/// store it.
fn is_nothing(field: &str, declared: &Value) -> bool {
    match declared {
        Value::Null => true,
        Value::Bool(value) => !value && !ZERO_COUNTS.contains(&field),
        Value::Number(number) => number.as_f64() == Some(0.0) && !ZERO_COUNTS.contains(&field),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => are_nothing(map),
    }
}

fn are_nothing(map: &Map<String, Value>) -> bool {
    map.iter().all(|(key, value)| is_nothing(key, value))
}

/// Reports whether two scalars have the same value, whatever their notation.
fn is_same(declared: &Value, found: &Value, as_text: bool) -> bool {
    if declared == found {
        return true;
    }
    match (declared, found) {
        (Value::Number(a), Value::Number(b)) => same_quantity(&a.to_string(), &b.to_string()),
        (Value::String(a), Value::String(b)) if same_base64(a, b) => true,
        (Value::String(a), Value::String(b)) => {
            !as_text && (same_quantity(a, b) || same_time(a, b))
        }
        (Value::String(text), Value::Number(number))
        | (Value::Number(number), Value::String(text)) => {
            !as_text && same_quantity(text, &number.to_string())
        }
        _ => false,
    }
}

fn same_quantity(a: &str, b: &str) -> bool {
    Quantity::parse(a).is_some_and(|a| Quantity::parse(b) == Some(a))
}

fn same_time(a: &str, b: &str) -> bool {
    let parse = |text: &str| text.parse::<Timestamp>().ok();
    // Most texts are not times, and this check is cheaper than parsing them.
    let may_be = |text: &str| text.len() >= 20 && text.as_bytes()[10].eq_ignore_ascii_case(&b't');
    may_be(a) && may_be(b) && parse(a).is_some_and(|a| parse(b) == Some(a))
}

/// Reports whether two base64 texts differ only in line breaks, which an API server does not store.
fn same_base64(declared: &str, found: &str) -> bool {
    let is_break = |c: char| c == '\n' || c == '\r';
    declared.contains(is_break)
        && declared.chars().filter(|c| !is_break(*c)).eq(found.chars())
        && BASE64_STANDARD.decode(found).is_ok()
}

#[cfg(test)]
mod tests;

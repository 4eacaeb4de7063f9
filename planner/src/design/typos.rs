//! Finds keys that are most likely misspelled or misplaced.
//!
//! Designs have many keys that the planner does not read, so an unknown key is no mistake by
//! itself. It is reported only if it resembles a key that is read, or is one that is read
//! elsewhere, and if it has a value that would be lost.

use switchyard_proto::hooks::{ARGO_CD, HELM, SYNC_WAVE, WEIGHT};

use super::{Keys, current, manifests::DEPENDS_ON};
use crate::{
    document::{At, Entry, Map, Node, Path, Text, Value, false_space, is_false_space},
    problem::quoted,
};

/// A key that is most likely a mistake.
pub(crate) struct Typo {
    pub(crate) field: Path,
    pub(crate) at: At,
    pub(crate) message: String,
    pub(crate) impact: TypoImpact,
}

/// What happens if a typo is ignored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TypoImpact {
    /// An object or the plan is empty.
    Empties,
    /// A setting is lost.
    Loses,
}

/// The rules for one map in a component.
struct Rules {
    /// Where the map is.
    within: Keys,
    /// The keys that are read in it.
    read: Keys,
    /// Other usual keys. They resemble those that are read, or are listed to save the comparison.
    usual: Keys,
    /// Keys that belong elsewhere or have another name, with their right place in the component.
    belongs: &'static [(Keys, Keys)],
}

/// Fields at the top of Kubernetes objects that hold their content.
const CONTENT: Keys =
    &["spec", "data", "stringData", "binaryData", "rules", "subjects", "roleRef", "webhooks"];
const FOR_DEPENDS_ON: Keys = &["dependsOn", "depends", "dependencies", "needs", "requires"];
const OBJECT_METADATA: Keys = &["name", "namespace", "labels", "annotations"];

const CURRENT: &[Rules] = &[
    Rules {
        within: &[],
        read: &[
            "id",
            "displayName",
            "component",
            "model",
            "modelReference",
            "metadata",
            "configuration",
        ],
        usual: &[
            "schemaVersion",
            "version",
            "description",
            "format",
            "status",
            "styles",
            "capabilities",
            "modelId",
        ],
        belongs: &[
            (&["config", "conf", "settings"], &["configuration"]),
            (CONTENT, &["configuration"]),
            (FOR_DEPENDS_ON, current::LAYOUT.depends_on),
            (&["isAnnotation"], &["metadata", "isAnnotation"]),
            (&["name"], &["displayName"]),
            (&["kind"], &["component", "kind"]),
            (&["apiVersion"], &["component", "version"]),
            (&["namespace"], current::LAYOUT.namespace),
            (&["labels"], current::LAYOUT.labels),
            (&["annotations"], current::LAYOUT.annotations),
        ],
    },
    Rules {
        within: &["metadata"],
        read: &["dependsOn", "isAnnotation"],
        usual: &[
            "isNamespaced",
            "genealogy",
            "published",
            "instanceDetails",
            "configurationUISchema",
            "hasInvalidSchema",
            "source_uri",
            "fieldRefData",
            "whiteboardData",
        ],
        belongs: &[
            (FOR_DEPENDS_ON, current::LAYOUT.depends_on),
            (&["configuration"], &["configuration"]),
            (CONTENT, &["configuration"]),
            (&["name"], &["displayName"]),
            (&["namespace"], current::LAYOUT.namespace),
            (&["labels"], current::LAYOUT.labels),
            (&["annotations"], current::LAYOUT.annotations),
        ],
    },
    Rules {
        within: &["component"],
        read: &["kind", "version"],
        usual: &["schema"],
        belongs: &[
            (&["apiVersion"], &["component", "version"]),
            (&["configuration"], &["configuration"]),
            (CONTENT, &["configuration"]),
            (&["dependsOn"], current::LAYOUT.depends_on),
            (&["namespace"], current::LAYOUT.namespace),
        ],
    },
    Rules {
        within: &["model"],
        read: &["name"],
        usual: &[
            "id",
            "model",
            "status",
            "version",
            "category",
            "metadata",
            "components",
            "registrant",
            "displayName",
            "subCategory",
            "connection_id",
            "relationships",
            "schemaVersion",
            "components_count",
            "relationships_count",
        ],
        belongs: &[
            (&["configuration"], &["configuration"]),
            (&["dependsOn"], current::LAYOUT.depends_on),
        ],
    },
    Rules {
        within: &["configuration"],
        read: &["metadata"],
        usual: CONTENT,
        belongs: &[
            (&["dependsOn"], current::LAYOUT.depends_on),
            (&["namespace"], current::LAYOUT.namespace),
        ],
    },
    Rules {
        within: &["configuration", "metadata"],
        read: OBJECT_METADATA,
        usual: &[],
        belongs: &[(&["dependsOn"], current::LAYOUT.depends_on)],
    },
];

const LEGACY: &[Rules] = &[
    Rules {
        within: &[],
        read: &[
            "id",
            "name",
            "type",
            "apiVersion",
            "model",
            "version",
            "namespace",
            "labels",
            "annotations",
            "dependsOn",
            "isAnnotation",
            "settings",
            "traits",
        ],
        usual: &["depends On"],
        belongs: &[
            (&["configuration", "config"], &["settings"]),
            (CONTENT, &["settings"]),
            (FOR_DEPENDS_ON, &["dependsOn"]),
            (&["kind"], &["type"]),
        ],
    },
    Rules {
        within: &["metadata"],
        read: &[],
        usual: &[],
        belongs: &[(&["dependsOn"], &["dependsOn"]), (&["namespace"], &["namespace"])],
    },
    Rules {
        within: &["settings"],
        read: &["metadata"],
        usual: CONTENT,
        belongs: &[(&["dependsOn"], &["dependsOn"])],
    },
    Rules { within: &["settings", "metadata"], read: OBJECT_METADATA, usual: &[], belongs: &[] },
];

const MANIFEST: &[Rules] = &[
    Rules {
        within: &[],
        read: &["metadata"],
        usual: CONTENT,
        belongs: &[(&["namespace"], &["metadata", "namespace"])],
    },
    Rules {
        within: &["metadata"],
        read: OBJECT_METADATA,
        usual: &[],
        belongs: &[(&["dependsOn", DEPENDS_ON], &["metadata", "annotations", DEPENDS_ON])],
    },
    Rules {
        within: &["metadata", "annotations"],
        read: &[
            DEPENDS_ON,
            HELM,
            WEIGHT,
            "helm.sh/resource-policy",
            ARGO_CD,
            SYNC_WAVE,
            "argocd.argoproj.io/sync-options",
        ],
        usual: &[],
        belongs: &[],
    },
];

/// Keys whose loss empties an object.
const WHOLE: Keys = &["configuration", "settings"];
/// Maximum number of typos reported for one map.
const MOST: usize = 20;

/// The format of a component.
#[derive(Clone, Copy)]
pub(super) enum ComponentFormat {
    Current,
    Legacy,
    Manifest,
}

/// Returns the typos in a component, with paths relative to it.
pub(super) fn of_component(
    component: &Map<'_>,
    format: ComponentFormat,
    source: Option<Text<'_>>,
) -> Vec<Typo> {
    let all = match format {
        ComponentFormat::Current => CURRENT,
        ComponentFormat::Legacy => LEGACY,
        ComponentFormat::Manifest => MANIFEST,
    };
    let mut typos = Vec::new();
    for rules in all {
        let map = match rules.within {
            [] => Some(component),
            keys => component.find(keys).and_then(Node::as_map),
        };
        let entries = map.into_iter().flat_map(Map::iter);
        let found = entries.filter_map(|entry| {
            let (advice, impact) = rules.check(entry, component, format)?;
            Some(typo(rules.within, entry, &advice, impact, source))
        });
        typos.extend(found.take(MOST));
    }
    typos
}

impl Rules {
    /// Returns what to do about an entry, if it is a typo.
    fn check(
        &self,
        Entry { key, node }: &Entry<'_>,
        component: &Map<'_>,
        format: ComponentFormat,
    ) -> Option<(String, TypoImpact)> {
        let key = key.as_ref();
        if self.read.contains(&key) || self.usual.contains(&key) {
            return None;
        }
        if let Some(advice) = of_false_space(key) {
            return Some((advice, TypoImpact::Empties));
        }
        // Spaces in the keys of a configuration are removed.
        let is_tidied =
            self.within.first().is_some_and(|first| WHOLE.contains(first)) && key.contains(' ');
        if is_empty(Some(node)) || (is_tidied && self.read.contains(&key.replace(' ', "").as_str()))
        {
            return None;
        }
        let folded = fold(key);
        let place = match self.read.iter().find(|right| folded_resembles(&folded, right)) {
            Some(right) => [self.within, &[*right]].concat(),
            None => {
                // Content is matched exactly, because its short names resemble many words.
                let is_meant = |name: &&str| {
                    key == *name || (name.len() > 8 && folded_resembles(&folded, name))
                };
                let known = self.belongs.iter().find(|(names, _)| names.iter().any(is_meant));
                let holds_content =
                    || self.within.is_empty() && CONTENT.iter().any(|key| node.has(&[*key]));
                match (known, format) {
                    (Some((_, place)), _) if CONTENT.contains(&key) => {
                        [*place, [key].as_slice()].concat()
                    }
                    (Some((_, place)), _) => place.to_vec(),
                    (None, ComponentFormat::Current)
                        if holds_content() && is_empty(component.get(WHOLE[0])) =>
                    {
                        vec![WHOLE[0]]
                    }
                    (None, _) => return None,
                }
            }
        };
        let (right, parent) = place.split_last()?;
        let there = component.find(&place);
        let is_single =
            matches!(*right, "id" | "name" | "displayName" | "kind" | "type" | "model" | "version");
        if there.is_some_and(|there| there.same_as(node)) || (is_single && !is_empty(there)) {
            return None;
        }
        let has_content = |node: &Node<'_>| {
            node.as_map().is_some_and(|map| map.keys().any(|key| key != "metadata"))
        };
        let impact = match *right {
            _ if WHOLE.contains(right) && !there.is_some_and(has_content) => TypoImpact::Empties,
            _ if CONTENT.contains(right) && is_empty(there) => TypoImpact::Empties,
            // Adapters read the namespace of a chart there. `clean` checks it for other components.
            "namespace" if key == "namespace" && self.within == ["configuration"] => return None,
            _ => TypoImpact::Loses,
        };
        let advice = if parent == self.within {
            format!("did you mean `{right}`?")
        } else {
            format!("move it to `{}`", Path::root().keys(&place))
        };
        Some((advice, impact))
    }
}

/// Returns the typos at the top of a design.
pub(super) fn of_design(design: &Map<'_>, source: Option<Text<'_>>) -> Vec<Typo> {
    const READ: Keys =
        &["id", "patternID", "name", "version", "schemaVersion", "components", "services"];
    let is_without_components =
        is_empty(design.get("components")) && is_empty(design.get("services"));
    let has_id = !is_empty(design.get("id")) || !is_empty(design.get("patternID"));
    let absent = ["name", "version"].map(|key| design.get(key).is_none().then_some(key));
    let check = |Entry { key, node }: &Entry<'_>| {
        if let Some(advice) = of_false_space(key) {
            return Some((advice, TypoImpact::Empties));
        }
        if READ.contains(&key.as_ref()) || is_empty(Some(node)) {
            return None;
        }
        let folded = fold(key);
        let is_component = |item: &Node<'_>| item.has(&["component", "kind"]);
        let are_components = node.as_list().is_some_and(|list| list.iter().any(is_component));
        let (right, impact) = match &node.value {
            Value::List(_)
                if is_without_components
                    && (are_components || folded_resembles(&folded, "components")) =>
            {
                ("components", TypoImpact::Empties)
            }
            Value::List(_) if are_components && folded_resembles(&folded, "components") => {
                ("components", TypoImpact::Loses)
            }
            Value::Map(_) if is_without_components && folded_resembles(&folded, "services") => {
                ("services", TypoImpact::Empties)
            }
            Value::List(_) | Value::Map(_) => return None,
            _ if !has_id && matches!(folded.as_str(), "id" | "designid" | "patternid") => {
                ("id", TypoImpact::Loses)
            }
            _ => (
                absent.into_iter().flatten().find(|right| folded_resembles(&folded, right))?,
                TypoImpact::Loses,
            ),
        };
        Some((format!("did you mean `{right}`?"), impact))
    };
    let found = design.iter().filter_map(|entry| {
        let (advice, impact) = check(entry)?;
        Some(typo(&[], entry, &advice, impact, source))
    });
    found.take(MOST).collect()
}

/// Returns what to do about a key whose line is indented with characters that are not spaces. It
/// has ended the map that it was meant to be in.
fn of_false_space(key: &str) -> Option<String> {
    key.chars().next().filter(|first| is_false_space(*first)).map(false_space)
}

fn typo(
    within: Keys,
    Entry { key, node }: &Entry<'_>,
    advice: &str,
    impact: TypoImpact,
    source: Option<Text<'_>>,
) -> Typo {
    // The tree has the positions of values only. The key is shortly before its value, unless it was
    // written with escapes.
    let end = node.at.offset();
    let before = source.and_then(|source| {
        source.as_str().as_bytes().get(end.saturating_sub(key.len() + 500)..end)
    });
    let back = before.and_then(|before| {
        before.windows(key.len().max(1)).rev().position(|window| window == key.as_bytes())
    });
    let at = back.map_or(node.at, |back| At::new(end - back - key.len()));
    let message = format!("unknown key {}; {advice}", quoted(key));
    Typo { field: Path::root().keys(within).key(key), at, message, impact }
}

fn is_empty(node: Option<&Node<'_>>) -> bool {
    node.is_none_or(|node| match &node.value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::List(list) => list.is_empty(),
        Value::Map(map) => map.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    })
}

/// Removes the differences between `dependsOn`, `DependsOn`, `depends_on` and `depends-on`.
fn fold(key: &str) -> String {
    letters(key).collect()
}

fn letters(key: &str) -> impl Iterator<Item = char> {
    key.chars().filter(|c| c.is_alphanumeric()).map(|c| c.to_ascii_lowercase())
}

/// Reports whether a name is most likely a misspelling of `right`.
pub(crate) fn resembles(name: &str, right: &str) -> bool {
    folded_resembles(&fold(name), right)
}

/// Reports whether a folded key is within a slip of the hand of `right`; within two if that is
/// long.
fn folded_resembles(folded: &str, right: &str) -> bool {
    let length = letters(right).count();
    let reach = match length {
        0..4 => 0,
        4..8 => 1,
        _ => 2,
    };
    // Comparing the lengths first saves folding `right`, which is the case for nearly all keys.
    folded.len().abs_diff(length) <= reach
        && switchyard_service::spelling::edits_within(folded, &fold(right), reach).is_some()
}

//! Whether an object still is as a rollout has applied it, or somebody has undone that. Pure.
//!
//! The values decide. Field managers only excuse a difference: a mutating webhook stores another
//! value than was sent, and leaves the field ours, while whoever changes the value later takes the
//! field away.

use std::collections::HashMap;

use bytes::Bytes;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    plan::{Plan, StepIx, kind::group},
    policy::{
        diff::compare::differences,
        fields::{self, Policy, ignore},
        managed_fields::{self, Fields, member, path, set},
        ownership::{self, is_of_a_design},
        proof::revert,
    },
};

/// Places of a pod template.
const TEMPLATES: [&[&str]; 2] = [&["spec", "template"], &["spec", "jobTemplate"]];
/// An autoscaler may set it, also to what it was before.
const REPLICAS: &str = "spec.replicas";

type Digest = [u8; 32];

/// The objects of a plan, by kind and name.
pub(crate) struct PlanObjects(HashMap<(String, String), Vec<AppliedVersion>>);

/// What has to be known of an object to tell whether it was undone. Former objects are not kept,
/// since a thousand clusters may soak.
pub(crate) struct AppliedVersion {
    group: String,
    namespace: String,
    manifest: Bytes,
    manager: String,
    has_template: bool,
    /// Whether the manifest has `replicas: 0`.
    pub(crate) asks_for_no_pods: bool,
    /// Whether the run leaves the object as it is if it belongs to another design.
    may_be_shared: bool,
    /// The fields that the version changes, each with the value that the design had applied before.
    former_values: HashMap<String, Digest>,
    former_template: Option<FormerTemplate>,
}

struct FormerTemplate {
    digest: Digest,
    /// The fields that others had in it.
    of_others: Fields,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    AsApplied,
    /// It differs, because somebody has told the run to leave it alone.
    Paused,
    /// Somebody has changed this field since.
    Undone(String),
}

impl PlanObjects {
    /// `formers` are the objects before the run, as JSON.
    pub(crate) fn new(plan: &Plan, formers: &HashMap<StepIx, Bytes>) -> Self {
        let manager = ownership::manager(&plan.design.id);
        let shares = plan.options.existing() == switchyard_proto::v1::Existing::Share;
        let mut all = HashMap::<_, Vec<_>>::new();
        for (ix, step) in plan.steps.iter_enumerated() {
            let Some(object) = step.first().object() else { continue };
            let former = formers.get(&ix).and_then(|json| serde_json::from_slice(json).ok());
            let mut applied =
                AppliedVersion::new(object.manifest.clone(), former.as_ref(), &manager);
            applied.namespace = plan.namespace_of(object).to_owned();
            applied.may_be_shared = shares;
            all.entry((object.head.kind.clone(), object.head.metadata.name.clone()))
                .or_default()
                .push(applied);
        }
        Self(all)
    }

    /// `namespace` is empty for a cluster-scoped object.
    pub(crate) fn find(
        &self,
        api_version: &str,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> Option<&AppliedVersion> {
        let namesakes = self.0.get(&(kind.to_owned(), name.to_owned()))?;
        namesakes.iter().find(|applied| {
            applied.group == group(api_version)
                && (namespace.is_empty() || applied.namespace == namespace)
        })
    }
}

impl AppliedVersion {
    fn new(manifest: Bytes, former: Option<&Value>, manager: &str) -> Self {
        let planned: Value = serde_json::from_slice(&manifest).unwrap_or_default();
        // The values of a Secret are stored in `data`, also if the managed fields name them in
        // `stringData`.
        let applied_of = |former: &Value| {
            if planned["kind"] == "Secret" {
                former.clone()
            } else {
                revert::manifest(former, former, manager)
            }
        };
        let applied_before = former.map(applied_of);
        let changes = applied_before.iter().flat_map(|before| differences(&planned, before));
        Self {
            group: group(planned["apiVersion"].as_str().unwrap_or_default()).to_owned(),
            namespace: String::new(),
            manager: manager.to_owned(),
            has_template: template_of(&planned).is_some(),
            asks_for_no_pods: planned["spec"]["replicas"] == 0,
            may_be_shared: false,
            former_values: changes.map(|change| (change.path, digest(change.found))).collect(),
            former_template: former.and_then(|former| {
                let (place, template) = template_of(former)?;
                Some(FormerTemplate {
                    digest: digest(Some(template)),
                    of_others: fields_of_others(former, &place),
                })
            }),
            manifest,
        }
    }

    /// Reports whether somebody could undo something of the version in this object, short of
    /// deleting it.
    pub(crate) fn can_be_undone(&self) -> bool {
        self.has_template || !self.former_values.is_empty()
    }

    pub(crate) fn compare(&self, live: &Value) -> Comparison {
        let policy = Policy::of(&self.manifest);
        let ours = managed_fields::applied_fields(live, &self.manager);
        let is_create_only = policy.is_create_only
            || (fields::create_only_marker(live).is_some() && !fields::is_paused(live));
        let is_shared =
            self.may_be_shared && ours.is_none_or(|ours| member::get(ours, "spec").is_none());
        if is_create_only || is_shared {
            return Comparison::AsApplied;
        }
        let mut planned: Value = serde_json::from_slice(&self.manifest).unwrap_or_default();
        ignore::overlay(&mut planned, live, &policy.ignored);
        let mut changes = differences(&planned, live);
        changes.retain(|change| change.path != REPLICAS);
        if fields::is_paused(live) && !changes.is_empty() {
            return Comparison::Paused;
        }
        let still_ours = ours.and_then(|ours| set::part(ours, &[], &planned)).unwrap_or_default();
        let lost = differences(&planned, &still_ours);
        for change in changes {
            let is_lost = lost.iter().any(|lost| {
                is_within(&change.path, &lost.path) || is_within(&lost.path, &change.path)
            });
            let is_of_pods =
                TEMPLATES.iter().any(|place| is_within(&change.path, &place.join(".")));
            // Elsewhere a controller may set a value of its own, such as a certificate. Only the
            // former value is an undo.
            let is_former = self.former_values.get(&change.path) == Some(&digest(change.found));
            if is_lost && (is_of_pods || is_former) {
                return Comparison::Undone(change.path);
            }
        }
        self.restored_template(live).map_or(Comparison::AsApplied, Comparison::Undone)
    }

    /// Returns the place of the pod template if somebody has brought back what the version has
    /// removed from it. No field of the manifest shows that.
    fn restored_template(&self, live: &Value) -> Option<String> {
        let former = self.former_template.as_ref()?;
        let (place, template) = template_of(live)?;
        // The template is also the former one if the version does not change it. Then nobody has
        // new fields in it.
        let mut known = vec![&former.of_others];
        known.extend(
            managed_fields::applied_by(live, &self.manager).and_then(|entry| entry.at(&place)),
        );
        let has_new_fields = !set::sole(&fields_of_others(live, &place), &known).is_empty();
        if has_new_fields && digest(Some(template)) == former.digest {
            Some(path::name(&place))
        } else {
            None
        }
    }
}

/// Returns the pod template of an object, with its path in the managed fields.
fn template_of(object: &Value) -> Option<(Vec<String>, &Value)> {
    TEMPLATES.into_iter().find_map(|keys| {
        let place: Vec<_> = keys.iter().map(|key| member::of_key(key)).collect();
        let template =
            path::value(object, &place).filter(|template| template["spec"].is_object())?;
        Some((place, template))
    })
}

fn fields_of_others(object: &Value, place: &[String]) -> Fields {
    let mut all = Fields::new();
    for entry in managed_fields::entries(object).filter(|entry| !is_of_a_design(entry.manager)) {
        if let Some(fields) = entry.at(place) {
            set::unite(&mut all, fields);
        }
    }
    all
}

/// Reports whether a field is another one, or lies below it.
fn is_within(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

fn digest(value: Option<&Value>) -> Digest {
    Sha256::digest(value.unwrap_or(&Value::Null).to_string()).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const US: &str = "switchyard/shop";

    fn web(pod: &Value) -> Value {
        json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web"},
            "spec": {"template": {"spec": pod}},
        })
    }

    /// Returns the object with the fields that we and kubectl own, each below the map at `place`.
    fn owned(mut object: Value, place: &[&str], ours: &[&str], theirs: &[&str]) -> Value {
        let entry = |manager, operation, keys: &[&str]| {
            let fields = set::of_map(
                place,
                &keys.iter().map(|key| ((*key).to_owned(), Value::Null)).collect(),
            );
            json!({
                "manager": manager,
                "operation": operation,
                "fieldsType": "FieldsV1",
                "fieldsV1": fields,
            })
        };
        let mut entries = vec![entry(US, "Apply", ours)];
        if !theirs.is_empty() {
            entries.push(entry("kubectl", "Update", theirs));
        }
        object["metadata"]["managedFields"] = entries.into();
        object
    }

    fn live(pod: Value, ours: &[&str], theirs: &[&str]) -> Value {
        owned(web(&pod), &["spec", "template", "spec"], ours, theirs)
    }

    fn compare(planned: &Value, former: Option<&Value>, live: &Value) -> Comparison {
        AppliedVersion::new(planned.to_string().into(), former, US).compare(live)
    }

    #[test]
    fn later_change_of_the_pods_is_an_undo_and_that_of_a_webhook_is_not() {
        let planned = web(&json!({"image": "2", "added": "x"}));
        let undone = |field: &str| Comparison::Undone(format!("spec.template.spec.{field}"));
        for (found, wanted) in [
            (
                live(json!({"image": "2", "added": "x"}), &["image", "added"], &[]),
                Comparison::AsApplied,
            ),
            (live(json!({"image": "mirror/2"}), &["image", "added"], &[]), Comparison::AsApplied),
            (
                live(
                    json!({"image": "2", "added": "x", "more": 1}),
                    &["image", "added"],
                    &["more"],
                ),
                Comparison::AsApplied,
            ),
            (
                live(json!({"image": "2", "added": "x"}), &["added"], &["image"]),
                Comparison::AsApplied,
            ),
            (live(json!({"image": "3", "added": "x"}), &["added"], &["image"]), undone("image")),
            (live(json!({"image": "2"}), &["image"], &[]), undone("added")),
        ] {
            assert_eq!(compare(&planned, None, &found), wanted, "{found}");
        }
        let mut paused = live(json!({"image": "1"}), &["image"], &[]);
        paused["metadata"]["annotations"] = json!({fields::APPLY: "paused"});
        assert_eq!(compare(&planned, None, &paused), Comparison::Paused);
    }

    #[test]
    fn field_that_the_version_has_removed_must_not_come_back() {
        let planned = web(&json!({"image": "1"}));
        let pod = || json!({"image": "1", "debug": true});
        let restored = live(pod(), &["image"], &["debug"]);
        let was_ours = live(pod(), &["image", "debug"], &[]);
        assert_eq!(
            compare(&planned, Some(&was_ours), &restored),
            Comparison::Undone("spec.template".into())
        );
        let was_shared = live(pod(), &["image", "debug"], &["debug"]);
        assert_eq!(compare(&planned, Some(&was_shared), &restored), Comparison::AsApplied);
        let is_default = live(pod(), &["image"], &[]);
        assert_eq!(compare(&planned, Some(&was_ours), &is_default), Comparison::AsApplied);
    }

    #[test]
    fn outside_the_pods_only_the_former_value_is_an_undo() {
        let settings = |mode: &str| {
            json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": "settings"},
                "data": {"mode": mode, "size": "1"},
            })
        };
        let former = owned(settings("old"), &["data"], &["mode", "size"], &[]);
        let after = |mode| {
            compare(
                &settings("new"),
                Some(&former),
                &owned(settings(mode), &["data"], &["size"], &["mode"]),
            )
        };
        assert_eq!(after("old"), Comparison::Undone("data.mode".into()));
        assert_eq!(after("generated"), Comparison::AsApplied);

        let planned = json!({"kind": "Secret", "stringData": {"key": "new"}});
        let stored = |value: &str| {
            owned(json!({"kind": "Secret", "data": {"key": value}}), &["stringData"], &["key"], &[])
        };
        assert_eq!(
            compare(&planned, Some(&stored("b2xk")), &stored("b2xk")),
            Comparison::Undone("stringData.key".into())
        );
        assert_eq!(
            compare(&planned, Some(&stored("b2xk")), &stored("bmV3")),
            Comparison::AsApplied
        );
    }
}

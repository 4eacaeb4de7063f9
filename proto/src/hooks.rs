//! What the annotations of Helm and Argo CD say about an object: whether it is a hook, and when and
//! how it runs. The planner orders hooks by this, and the executor runs them by it.

use std::collections::HashSet;

use itertools::Itertools as _;
use serde_json::Value;

use crate::{
    derived,
    v1::{PlanStep, plan_step::Route},
};

/// Annotation with the events of a Helm hook.
pub const HELM: &str = "helm.sh/hook";
/// Annotation with the events of an Argo CD hook.
pub const ARGO_CD: &str = "argocd.argoproj.io/hook";
/// Annotation with the wave of an object, or the weight of an Argo CD hook.
pub const SYNC_WAVE: &str = "argocd.argoproj.io/sync-wave";
/// Annotation with the weight of a Helm hook.
pub const WEIGHT: &str = "helm.sh/hook-weight";
/// Annotation with the `generateName` of a hook in a plan, whose name is then only a placeholder.
pub const GENERATE_NAME: &str = "switchyard.dev/generate-name";

/// The order in which Helm creates hooks of one weight and name. Other kinds follow in alphabetical
/// order.
const KINDS: &str = "PriorityClass Namespace NetworkPolicy ResourceQuota LimitRange \
                     PodSecurityPolicy PodDisruptionBudget ServiceAccount Secret ConfigMap \
                     StorageClass PersistentVolume PersistentVolumeClaim CustomResourceDefinition \
                     ClusterRole ClusterRoleBinding Role RoleBinding Service DaemonSet Pod \
                     ReplicationController ReplicaSet Deployment HorizontalPodAutoscaler \
                     StatefulSet Job CronJob IngressClass Ingress APIService \
                     MutatingWebhookConfiguration ValidatingWebhookConfiguration";

/// When a hook runs.
#[expect(missing_docs, reason = "the variants are Helm's hook events, by their names")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    PreInstall,
    PreUpgrade,
    PreRollback,
    /// Among the other objects of an install or an upgrade. Only Argo CD has this event.
    Sync,
    PostInstall,
    PostUpgrade,
    PostRollback,
    PreDelete,
    PostDelete,
    Test,
}

/// The place of a hook in a plan. The events of one phase never come in the same run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Before the other objects of a deployment.
    Pre,
    /// Among the other objects of a deployment.
    Sync,
    /// After the other objects of a deployment.
    Post,
    /// Before the deletions of an undeploy.
    PreDelete,
    /// After the deletions of an undeploy.
    PostDelete,
    /// In a test.
    Test,
}

/// What an object is to a deployment.
#[derive(Debug, PartialEq, Eq)]
pub enum Role {
    /// No hook.
    Ordinary,
    /// A hook.
    Hook(Hook),
    /// The object is never deployed, because this annotation names an event that never comes.
    LeftOut(&'static str),
}

/// How a hook runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// At least one, sorted and without repeats.
    pub events: Vec<Event>,
    /// Whether an object from an earlier run is deleted first.
    pub deletes_before: bool,
    /// Whether it is deleted once it has succeeded and the other hooks of the event, or with Argo
    /// CD of the run, have ended.
    pub deletes_on_success: bool,
    /// Whether it is deleted if it fails.
    pub deletes_on_failure: bool,
    /// Whether its output is shown once it has succeeded.
    pub logs_on_success: bool,
    /// Whether its output is shown if it fails.
    pub logs_on_failure: bool,
    /// Whether it has Argo CD's annotation, and not Helm's.
    pub is_of_argo_cd: bool,
    weight: i64,
    /// Whether the name counts before the kind. Helm sorts hooks that way, except that it takes a
    /// generated name for empty. Argo CD sorts by kind first.
    is_ordered_by_name: bool,
}

impl Event {
    const ALL: [(Self, &str); 10] = [
        (Self::PreInstall, "pre-install"),
        (Self::PreUpgrade, "pre-upgrade"),
        (Self::PreRollback, "pre-rollback"),
        (Self::Sync, "sync"),
        (Self::PostInstall, "post-install"),
        (Self::PostUpgrade, "post-upgrade"),
        (Self::PostRollback, "post-rollback"),
        (Self::PreDelete, "pre-delete"),
        (Self::PostDelete, "post-delete"),
        (Self::Test, "test"),
    ];

    /// Returns Helm's name for the event.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, event_name)| *event_name == name).map(|(event, _)| event)
    }

    /// Returns the place of this event's hooks in a plan.
    pub fn phase(self) -> Phase {
        match self {
            Self::PreInstall | Self::PreUpgrade | Self::PreRollback => Phase::Pre,
            Self::Sync => Phase::Sync,
            Self::PostInstall | Self::PostUpgrade | Self::PostRollback => Phase::Post,
            Self::PreDelete => Phase::PreDelete,
            Self::PostDelete => Phase::PostDelete,
            Self::Test => Phase::Test,
        }
    }
}

impl Role {
    /// Reads the annotations of an object. If the object has annotations of both tools, Helm's
    /// count.
    pub fn of<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is_of_helm = annotation(HELM).is_some();
        let helm_policy = "helm.sh/hook-delete-policy";
        // Argo CD reads Helm's weight and delete policy too, and orders Helm's hooks by their
        // waves.
        let (key, policy_keys, weight_keys) = if is_of_helm {
            (HELM, &[helm_policy][..], [WEIGHT, SYNC_WAVE])
        } else {
            (
                ARGO_CD,
                &["argocd.argoproj.io/hook-delete-policy", helm_policy][..],
                [SYNC_WAVE, WEIGHT],
            )
        };

        let names = split_words(annotation(key));
        let mut events = Vec::new();
        for name in &names {
            match (is_of_helm, name.as_str()) {
                // Helm 2 created such a CRD before everything else, as a deployment does anyway.
                (true, "crd-install") => return Self::Ordinary,
                (true, "test-success") => events.push(Event::Test),
                (true, name) => match Event::named(name).filter(|event| *event != Event::Sync) {
                    Some(event) => events.push(event),
                    None => return Self::LeftOut(key),
                },
                (false, "presync") => events.extend([Event::PreInstall, Event::PreUpgrade]),
                (false, "sync") => events.push(Event::Sync),
                (false, "postsync") => events.extend([Event::PostInstall, Event::PostUpgrade]),
                (false, "predelete") => events.push(Event::PreDelete),
                (false, "postdelete") => events.push(Event::PostDelete),
                (false, _) => {}
            }
        }

        if events.is_empty() {
            return if names.is_empty() { Self::Ordinary } else { Self::LeftOut(key) };
        }
        events.sort_unstable();
        events.dedup();

        let policies: Vec<_> = policy_keys
            .iter()
            .flat_map(|key| split_words(annotation(key)))
            .map(|word| word.replace('-', ""))
            .collect();
        let log_policies = split_words(annotation("helm.sh/hook-output-log-policy"));

        Self::Hook(Hook {
            events,
            deletes_before: policies.is_empty() || contains(&policies, "beforehookcreation"),
            deletes_on_success: contains(&policies, "hooksucceeded"),
            deletes_on_failure: contains(&policies, "hookfailed"),
            logs_on_success: contains(&log_policies, "hook-succeeded"),
            logs_on_failure: contains(&log_policies, "hook-failed"),
            is_of_argo_cd: !is_of_helm,
            weight: weight_keys
                .iter()
                .find_map(|key| annotation(key)?.parse().ok())
                .unwrap_or_default(),
            is_ordered_by_name: is_of_helm && annotation(GENERATE_NAME).is_none(),
        })
    }

    /// Returns the hook, if it is one.
    pub fn hook(self) -> Option<Hook> {
        if let Self::Hook(hook) = self { Some(hook) } else { None }
    }
}

/// Returns the valid events of a hook annotation, including the unsupported ones such as
/// `SyncFail`.
pub fn known_events(key: &str) -> Vec<&'static str> {
    if key == ARGO_CD {
        return vec!["PreSync", "Sync", "PostSync", "PreDelete", "PostDelete", "SyncFail", "Skip"];
    }

    let of_helm_3 = Event::ALL.into_iter().filter(|(event, _)| *event != Event::Sync);
    let of_helm_2 = ["crd-install", "test-success", "test-failure"];
    of_helm_3.map(|(_, name)| name).chain(of_helm_2).collect()
}

/// Returns the entries of a comma-separated list, in lower case.
fn split_words(list: Option<&str>) -> Vec<String> {
    list.into_iter()
        .flat_map(|list| list.split(','))
        .map(|word| word.trim().to_lowercase())
        .collect()
}

fn contains(policies: &[String], policy: &str) -> bool {
    policies.iter().any(|listed| listed == policy)
}

impl Hook {
    /// Reads a manifest; `None` if it is no hook.
    pub fn of_manifest(manifest: &[u8]) -> Option<Self> {
        let manifest: Value = serde_json::from_slice(manifest).ok()?;
        Role::of(|key| manifest["metadata"]["annotations"][key].as_str()).hook()
    }

    /// Returns the key by which the hooks of one event are sorted.
    pub fn rank<'a>(
        &self,
        kind: &'a str,
        name: &'a str,
    ) -> (i64, &'a str, usize, &'a str, &'a str) {
        let position = KINDS.split(' ').position(|listed| listed == kind).unwrap_or(usize::MAX);
        (self.weight, if self.is_ordered_by_name { name } else { "" }, position, kind, name)
    }
}

/// Returns the sync wave that the annotations of an object name. If an Argo CD hook has none, its
/// Helm weight counts as the wave, as it does in Argo CD.
pub fn wave<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> Option<i32> {
    annotation(SYNC_WAVE)
        .and_then(|wave| wave.parse().ok())
        .or_else(|| annotation(ARGO_CD).and_then(|_| annotation(WEIGHT)?.parse().ok()))
}

/// Returns the id of the step that runs an object at these events, such as
/// `pre-install,pre-upgrade:Job.batch/shop/migrate`.
pub fn step_id(events: &[Event], object_id: &str) -> String {
    const LONGEST: usize = 253;
    let events = events.iter().map(|event| event.name()).join(",");
    let id = format!("{events}:{object_id}");
    if id.len() <= LONGEST {
        return id;
    }

    let digest = derived::id(&id, "");
    format!("{}-{digest}", &id[..id.floor_char_boundary(LONGEST - digest.len() - 1)])
}

/// Returns the events that the id of a hook's step names, and the rest of the id.
pub fn split_id(id: &str) -> Option<(Vec<Event>, &str)> {
    let (events, rest) = id.split_once(':')?;
    Some((events.split(',').map(Event::named).collect::<Option<_>>()?, rest))
}

/// Returns the events and the hook of a step, if the step is a hook. They are read from the id and
/// the manifest, which every stored plan contains. A hook whose id names no events stays an
/// ordinary object, as in the plans of earlier releases.
pub fn of_step(id: &str, manifest: &[u8]) -> Option<(Vec<Event>, Hook)> {
    let (events, _) = split_id(id)?;
    let hook = Hook::of_manifest(manifest)
        .filter(|hook| events.iter().all(|event| hook.events.contains(event)))?;
    Some((events, hook))
}

/// Returns `PlanStep.hook_events`.
pub fn event_names(id: &str, manifest: &str) -> Vec<String> {
    let events = of_step(id, manifest.as_bytes()).into_iter().flat_map(|(events, _)| events);
    events.map(|event| event.name().to_owned()).collect()
}

/// Returns the clusters and the manifest or declaration of each object of a plan. A hook is listed
/// once, although it may have a step before the other objects and another after them.
pub fn each_object_once(steps: impl IntoIterator<Item = PlanStep>) -> Vec<(Vec<String>, String)> {
    let mut hooks = HashSet::new();
    let mut objects = Vec::new();
    for step in steps {
        let object = match step.route {
            Some(Route::Direct(route)) => (route.clusters, route.manifest),
            Some(Route::Adapter(route)) => (route.clusters, route.declaration),
            None => continue,
        };
        if step.hook_events.is_empty() || hooks.insert(object.clone()) {
            objects.push(object);
        }
    }
    objects
}

#[cfg(test)]
mod tests {
    use super::{Event::*, *};

    fn role(annotations: &[(&str, &'static str)]) -> Role {
        Role::of(|key| annotations.iter().find(|(known, _)| *known == key).map(|(_, value)| *value))
    }

    #[test]
    fn events_are_read_as_their_tools_read_them() {
        for (key, value, events) in [
            (HELM, " Post-Upgrade, pre-install,pre-install", vec![PreInstall, PostUpgrade]),
            (HELM, "test-success", vec![Test]),
            (ARGO_CD, "PreSync", vec![PreInstall, PreUpgrade]),
            (ARGO_CD, "PostDelete,SyncFail", vec![PostDelete]),
        ] {
            assert_eq!(role(&[(key, value)]).hook().unwrap().events, events, "{value}");
        }
        for (key, value) in
            [(HELM, "pre-install,pre-instal"), (HELM, ""), (HELM, "sync"), (ARGO_CD, "Skip")]
        {
            assert_eq!(role(&[(key, value)]), Role::LeftOut(key), "{value}");
        }
        assert_eq!([role(&[]), role(&[(HELM, "crd-install")])], [Role::Ordinary, Role::Ordinary]);
        assert_eq!(role(&[(HELM, "test"), (ARGO_CD, "Skip")]).hook().unwrap().events, [Test]);
    }

    #[test]
    fn any_delete_policy_replaces_the_default() {
        let deletes = |annotations: &[_]| {
            let hook = role(annotations).hook().unwrap();
            [hook.deletes_before, hook.deletes_on_success, hook.deletes_on_failure]
        };
        assert_eq!(deletes(&[(HELM, "test")]), [true, false, false]);
        let policy = ("helm.sh/hook-delete-policy", "hook-succeeded, hook-failed");
        assert_eq!(deletes(&[(HELM, "test"), policy]), [false, true, true]);
        let policy = ("argocd.argoproj.io/hook-delete-policy", "BeforeHookCreation,HookFailed");
        assert_eq!(deletes(&[(ARGO_CD, "Sync"), policy]), [true, false, true]);
    }

    #[test]
    fn weight_of_either_tool_orders_the_hooks_of_both() {
        for (annotations, weight) in [
            (&[(ARGO_CD, "PreSync"), (WEIGHT, "5")][..], 5),
            (&[(HELM, "pre-install"), (SYNC_WAVE, "-2")], -2),
            (&[(ARGO_CD, "PreSync"), (WEIGHT, "5"), (SYNC_WAVE, "1")], 1),
            (&[(HELM, "pre-install"), (WEIGHT, "5"), (SYNC_WAVE, "1")], 5),
        ] {
            assert_eq!(role(annotations).hook().unwrap().weight, weight, "{annotations:?}");
        }
    }

    #[test]
    fn id_names_its_events_however_long_it_is() {
        let all = Event::ALL.map(|(event, _)| event);
        let ids = ["a", "b"].map(|end| step_id(&all, &("ä".repeat(120) + end)));
        assert!(ids[0] != ids[1] && ids[0].len() <= 253);
        assert_eq!(split_id(&ids[0]).unwrap().0, all);
        assert_eq!(split_id("ClusterRole.rbac.authorization.k8s.io/system:test"), None);
    }
}

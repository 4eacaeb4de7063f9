//! What may and what must be deleted, from who has deployed what. The model reads none of the
//! executor's annotations.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use serde_json::Value;
use switchyard_proto::v1::{self, Change, Verdict, target_result::Target};
use switchyard_tests::{
    client::Outcome,
    harness::{
        objects::{path, text},
        outcomes::{fate, left_overs},
    },
};

/// The objects of a history, by path.
pub(super) type Snapshot = BTreeMap<String, Value>;

/// Id and default namespace of a deployment.
pub(super) type User = (String, String);

pub(super) const KEEP: &str = "helm.sh/resource-policy";

#[derive(Debug, Default)]
pub(super) struct Model {
    /// The deployments that use each object. An object without any is foreign.
    users: BTreeMap<String, BTreeSet<User>>,
    /// By object and design: the id of its component, and that of the component that it depends on.
    components: BTreeMap<(String, String), (Value, Value)>,
}

/// A run, and one of its clusters around it.
pub(super) struct Run {
    pub(super) cluster: &'static str,
    pub(super) user: User,
    /// The objects of the plan, by path.
    pub(super) plan: Snapshot,
    pub(super) undeploys: bool,
    pub(super) prunes: bool,
    pub(super) rolls_back: bool,
    /// Whether the design's Lease was ever deleted.
    pub(super) has_lost_lease: bool,
    pub(super) before: Snapshot,
    pub(super) after: Snapshot,
    pub(super) dry: Outcome,
    pub(super) real: Outcome,
}

pub(super) fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

fn label(object: &Value) -> &str {
    text(&object["metadata"]["labels"]["design.meshery.io/id"])
}

pub(super) fn holds(container: &Value, object: &Value) -> bool {
    (container["kind"] == "Namespace"
        && container["metadata"]["name"] == object["metadata"]["namespace"])
        || (container["kind"] == "CustomResourceDefinition" && object["kind"] == "Widget")
}

impl Run {
    /// Returns the objects that the run has deleted.
    pub(super) fn deleted(&self) -> BTreeSet<&String> {
        let lives = |key: &String, was: &Value| {
            self.after.get(key).is_some_and(|live| {
                live["metadata"]["uid"] == was["metadata"]["uid"] && !is_terminating(live)
            })
        };
        self.before
            .iter()
            .filter(|(key, was)| !is_terminating(was) && !lives(key, was))
            .map(|(key, _)| key)
            .collect()
    }

    fn is_here(&self, result: &v1::TargetResult) -> bool {
        matches!(&result.target, Some(Target::Cluster(name)) if name == self.cluster)
    }

    fn result<'a>(&self, outcome: &'a Outcome, key: &str) -> Option<&'a v1::StepResult> {
        outcome
            .results
            .iter()
            .find(|result| self.plan.get(key).is_some_and(|object| object["id"] == result.step_id))
    }

    /// Returns what an outcome says about the removal of an object.
    pub(super) fn fate(&self, outcome: &Outcome, key: &str) -> Option<String> {
        if let Some(result) = self.result(outcome, key).filter(|_| self.undeploys) {
            let target = result.targets.iter().find(|target| self.is_here(target));
            return Some(target.map_or("WITHHELD".into(), |target| {
                fate(target.change(), target.kept.as_ref(), target.error.as_ref())
            }));
        }
        let left = left_overs(outcome).find(|left_over| {
            self.before[key]["metadata"]["uid"] == left_over.object.as_ref().unwrap().uid
        });
        left.map(|left_over| {
            fate(left_over.change(), left_over.kept.as_ref(), left_over.error.as_ref())
        })
    }

    fn is_annotated(&self, key: &str) -> bool {
        self.before
            .get(key)
            .into_iter()
            .chain(self.plan.get(key))
            .any(|object| object["metadata"]["annotations"][KEEP] == "keep")
    }

    fn has_failed(&self) -> bool {
        self.real.results.iter().any(|result| result.outcome() != v1::Outcome::Succeeded)
    }

    /// Returns the id of the component that an object of the plan depends on.
    fn dependency(&self, object: &Value) -> Value {
        let needed = self
            .plan
            .values()
            .find(|planned| planned["metadata"]["name"] == object["dependsOn"][0]);
        needed.map(|dependency| dependency["id"].clone()).unwrap_or_default()
    }
}

impl Model {
    pub(super) fn is_used(&self, key: &str) -> bool {
        let users = self.users(key);
        !users.is_empty() && users.iter().all(|(_, namespace)| !namespace.is_empty())
    }

    fn users(&self, key: &str) -> BTreeSet<User> {
        self.users.get(key).cloned().unwrap_or_default()
    }

    /// Reports whether a user is the run's own deployment. Under another default namespace it is,
    /// if the plan finds its namespaced objects in place: some, and none in another namespace than
    /// the planned one.
    fn is_own(&self, run: &Run, user: &User) -> bool {
        let is_its = |(key, object): &(&String, &Value)| {
            object["metadata"]["namespace"].is_string() && self.users(key).contains(user)
        };
        let (planned, dropped): (Vec<_>, Vec<_>) =
            run.before.iter().filter(is_its).partition(|(key, _)| run.plan.contains_key(*key));
        let has_moved = |object: &Value| {
            run.plan
                .values()
                .any(|planned| planned["metadata"]["name"] == object["metadata"]["name"])
        };
        let is_in_place =
            !planned.is_empty() && !dropped.iter().any(|(_, object)| has_moved(object));
        *user == run.user || (user.0 == run.user.0 && !user.1.is_empty() && is_in_place)
    }

    /// Reports whether one object of the run's design depends on another.
    fn depends(&self, run: &Run, dependent: &str, on: &str) -> bool {
        if let (Some(dependent), Some(on)) = (run.plan.get(dependent), run.plan.get(on)) {
            return run.dependency(dependent) == on["id"];
        }
        let component = |key: &str| self.components.get(&(key.to_owned(), run.user.0.clone()));
        component(dependent).zip(component(on)).is_some_and(|((_, needs), (id, _))| needs == id)
    }

    pub(super) fn check(&self, run: &Run) -> anyhow::Result<()> {
        let deleted = run.deleted();
        let alone = BTreeSet::from([run.user.clone()]);
        let is_to_go = |key: &str| run.undeploys || !run.plan.contains_key(key);
        let stays = |key: &&String| run.after.contains_key(*key) && is_to_go(key);
        for &key in &deleted {
            let users = self.users(key);
            let is_own = !users.is_empty() && users.iter().all(|user| self.is_own(run, user));
            ensure!(is_own, "{key} was deleted, and its users are {users:?}");
            ensure!(
                is_to_go(key) && !run.is_annotated(key),
                "{key} was deleted, and is planned or annotated"
            );
            let went_with = run.undeploys
                && deleted.iter().any(|holder| holds(&run.before[*holder], &run.before[key]));
            let may_prune =
                run.prunes && !run.plan.is_empty() && (run.undeploys || !run.has_failed());
            ensure!(run.plan.contains_key(key) || went_with || may_prune, "{key} was pruned");
            for other in run.before.keys().filter(stays).filter(|dependent| {
                self.users(dependent) == alone && self.depends(run, dependent, key)
            }) {
                let is_known = run.fate(&run.real, other).is_some();
                ensure!(
                    !is_known || !(run.is_annotated(other) || is_terminating(&run.after[other])),
                    "{other} needs {key}"
                );
            }
        }

        for key in run.before.keys().filter(stays).filter(|key| self.users(key).contains(&run.user))
        {
            let object = &run.before[key];
            let is_asked = run.prunes || run.plan.contains_key(key);
            let has_contents =
                run.after.values().chain(run.plan.values()).any(|content| holds(object, content));
            let fate = run.fate(&run.real, key);
            let is_justified = match fate.as_deref() {
                // Without a prune, neither shared objects nor the kinds of a Lease that was lost
                // without a trace are searched for.
                // An object that nobody owns was only used.
                None | Some("NOT_OURS") if self.users(key).contains(&User::default()) => true,
                None => {
                    !run.real.summary.warnings.is_empty()
                        || (!is_asked && (label(object) != run.user.0 || run.has_lost_lease))
                }
                Some("LEFT") => !is_asked,
                Some("KEEP_ANNOTATION") => run.is_annotated(key),
                Some("SHARED") => self.users(key) != alone,
                Some("IMPLAUSIBLE_PLAN") => run.plan.is_empty(),
                Some("FOREIGN_CONTENTS") => has_contents,
                Some("STILL_NEEDED") => {
                    has_contents
                        || run
                            .before
                            .keys()
                            .filter(stays)
                            .any(|dependent| self.depends(run, dependent, key))
                }
                Some(
                    "REMOVED" | "NOT_OURS" | "COPY" | "POSSIBLE_COPY" | "OTHER_INSTANCE"
                    | "IN_PLAN",
                ) => false,
                Some(_) => run.real.verdict() != Verdict::Succeeded,
            };
            ensure!(
                is_justified,
                "{key} stays as {fate:?}, and its users are {:?}",
                self.users(key)
            );
        }

        let warnings: String = run
            .dry
            .targets()
            .filter(|target| run.is_here(target))
            .flat_map(|target| &target.warnings)
            .filter(|warning| warning.contains("go with it"))
            .map(|warning| warning.clone() + ",")
            .collect();
        let is_named = |key: &&String| {
            let metadata = &run.before[*key]["metadata"];
            let name = format!(" {}/{},", text(&metadata["namespace"]), text(&metadata["name"]));
            run.fate(&run.dry, key).is_some_and(|fate| fate == "REMOVED")
                || warnings.contains(&name)
        };
        let named: BTreeSet<_> = run.before.keys().filter(is_named).collect();
        // No dry run can know that a finalizer will hang, or whether a step fails of which it says
        // that it cannot tell.
        let mut errors = run
            .real
            .targets()
            .flat_map(|target| &target.error)
            .chain(left_overs(&run.real).flat_map(|left_over| &left_over.error));
        let is_unforeseen = errors.any(|failure| {
            failure.retryable && !["CANCELLED", "STILL_NEEDED"].contains(&failure.reason.as_str())
        }) || (run.has_failed()
            && run.dry.targets().any(|target| target.outcome() == v1::Outcome::Indeterminate));
        ensure!(
            named == deleted || (is_unforeseen && deleted.is_subset(&named)),
            "the dry run names {named:?}, the run deleted {deleted:?}"
        );
        Ok(())
    }

    pub(super) fn update(&mut self, run: &Run) {
        for key in run
            .before
            .keys()
            .filter(|key| run.fate(&run.real, key).is_some_and(|fate| fate == "SHARED"))
        {
            self.users.entry(key.clone()).or_default().remove(&run.user);
        }
        for (key, object) in run.plan.iter().filter(|_| !run.undeploys) {
            let (Some(result), Some(now)) = (run.result(&run.real, key), run.after.get(key)) else {
                continue;
            };
            let is_stuck = result
                .rolled_back
                .iter()
                .any(|target| run.is_here(target) && target.error.is_some());
            let is_reverted = run.rolls_back && run.has_failed() && !is_stuck;
            let is_written = result
                .targets
                .iter()
                .any(|target| run.is_here(target) && target.change() != Change::Unspecified);
            let is_applied = is_written && !is_reverted;
            let former = run.before.get(key).map(label);
            if is_applied || former != Some(label(now)) {
                let users = self.users.entry(path(object)).or_default();
                // A takeover ends the use by the former owner.
                users.retain(|(id, _)| id == label(now) || Some(id.as_str()) != former);
                // A copy that is only shared stays with whoever made it, until the design in its
                // label applies it.
                let maker = (label(now).to_owned(), String::new());
                if maker.0 == run.user.0 {
                    users.remove(&maker);
                } else if users.is_empty() {
                    users.insert(maker);
                }
                users.insert(run.user.clone());
                self.components.insert(
                    (key.clone(), run.user.0.clone()),
                    (object["id"].clone(), run.dependency(object)),
                );
            }
        }
    }

    /// Forgets the objects that are gone.
    pub(super) fn retain(&mut self, now: &Snapshot) {
        self.users.retain(|key, _| now.contains_key(key));
        self.components.retain(|(key, _), _| now.contains_key(key));
    }
}

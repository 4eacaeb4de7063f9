//! Gives a preview its digest and its tokens, and holds a run to them before it writes anything.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use itertools::Itertools as _;
use switchyard_proto::v1::Hooks;
use tokio::time::Instant;

use super::{
    AttemptResult, and_more,
    direct::DirectActions,
    live_state::{LiveState, LiveStateReader, ObjectUnit},
    prune,
    shown::ShownUnit,
};
use crate::{
    kubernetes::client::read_error::ReadError,
    plan::{ClusterIx, Clusters, ExpectedTokens, Work},
    policy::{
        approval::{
            self, ApprovalBasis, ApprovalDigest, BasisDifference, DeletableObject, content,
        },
        responses::{Reason, classify},
    },
};

/// Time limit for reading the objects whose state a preview has not shown.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Number of objects that a refusal describes, of those to write and of those to delete.
const NAMED: usize = 20;
/// Stands between the state of an object and the left-overs of its cluster in a token.
const SEPARATOR: char = '.';

/// Something that is no longer as the caller has observed it.
pub(crate) struct Changed {
    /// Such as `web on cluster east`.
    pub(crate) subject: String,
    /// Its present state, and who changed it.
    pub(crate) what: String,
}

/// Why a run cannot be held to a preview.
pub(crate) enum ApprovalRefusal {
    Changed(Vec<Changed>),
    /// A message about the first object that cannot be read.
    Unreadable(ReadError),
}

/// A basis, and what its entries stand for.
struct CollectedBasis {
    basis: ApprovalBasis,
    /// In the order of the tokens.
    units: Vec<ObjectUnit>,
    /// The uids of the objects that were read for it.
    uids: Vec<(ObjectUnit, Option<String>)>,
    /// For each deletable object: its cluster, and its unit unless it is a left-over.
    origins: Vec<(ClusterIx, Option<ObjectUnit>)>,
}

impl DirectActions {
    /// Records the result of a unit of a preview. If the plan prunes, its token gets to cover the
    /// left-overs too, since a caller has no other token for these.
    pub(super) async fn show(&self, unit: ObjectUnit, attempt: &mut AttemptResult) {
        // A rollout has its own approval, whose stored digests are made of the plain tokens.
        if self.cx.earlier.is_of_rollout {
            return;
        }

        let failure = attempt.result.as_ref().err().map(|verdict| verdict.failure());
        let shown = ShownUnit {
            token: attempt.observed.iter().map(|observed| observed.token.as_str()).collect(),
            is_kept: attempt.kept.is_some(),
            is_unanswered: failure.is_some_and(|failure| {
                matches!(failure.reason, Reason::Timeout | Reason::Unreachable | Reason::AnswerLost)
            }),
        };
        self.shown.lock().insert(unit, shown);

        if self.cx.plan.prunes()
            && let Some(observed) = attempt.observed.as_mut()
            && !observed.token.is_empty()
        {
            let deadline = prune::search_deadline(&self.cx.plan);
            let of_left_overs = self.token_of_left_overs(unit.1, deadline).boxed().await;
            observed.token = format!("{}{SEPARATOR}{of_left_overs}", observed.token);
        }
    }

    /// Returns the digest of a preview whose steps and deletions have all been shown.
    pub(super) async fn digest(&self) -> Option<String> {
        let cx = &self.cx;
        let has_seen_all =
            !cx.earlier.is_resumed && self.shown.lock().values().all(|shown| !shown.is_unanswered);
        if !has_seen_all || cx.earlier.is_of_rollout || cx.plan.tests() {
            return None;
        }

        let CollectedBasis { basis, origins, .. } =
            self.collect(Instant::now() + TIMEOUT).await.ok()?;
        let mut deleted = HashSet::new();
        for at in self.clusters_with_deletions() {
            let left_overs = self.dropped(at, Instant::now() + TIMEOUT).await.objects.iter();
            let gone = left_overs.filter(|left_over| cx.state.has_removed(at, left_over.live()));
            deleted.extend(gone.map(|left_over| (at, left_over.metadata.uid.as_str())));
        }

        // A step that has failed was shown as an attempt to delete, and an adapter may succeed with
        // rights of its own.
        let shown = self.shown.lock();
        Some(basis.digest(|position| match origins[position] {
            (_, Some(unit)) => shown.get(&unit).is_some_and(|shown| !shown.is_kept),
            (at, None) => deleted.contains(&(at, basis.deletable[position].uid.as_str())),
        }))
    }

    /// Holds the run to the digest of a preview.
    pub(crate) async fn hold_to_digest(
        &mut self,
        digest: &ApprovalDigest,
        deadline: Instant,
    ) -> Result<(), ApprovalRefusal> {
        let collected = self.collect(deadline).await.map_err(ApprovalRefusal::Unreadable)?;
        let positions = match collected.basis.check(digest) {
            Ok(positions) => positions,
            Err(differences) => {
                let mut changes = Vec::new();
                for difference in differences {
                    changes.extend(self.explain(difference, &collected, deadline).await);
                }
                return Err(ApprovalRefusal::Changed(changes));
            }
        };

        let CollectedBasis { basis, uids, origins, .. } = collected;
        let plan = &self.cx.plan;
        if plan.deploys() {
            self.expected.trust_for_now(uids);
        }
        if plan.prunes() || plan.undeploys() {
            let mut approved: Clusters<_> = plan.clusters.iter().map(|_| HashSet::new()).collect();
            for position in positions {
                approved[origins[position].0].insert(basis.deletable[position].uid.clone());
            }
            self.cx.state.approve(approved);
        }
        Ok(())
    }

    /// Holds the run to the tokens of a preview.
    pub(crate) async fn hold_to_tokens(
        &mut self,
        expected: &ExpectedTokens,
        deadline: Instant,
    ) -> Result<(), ApprovalRefusal> {
        let units: Vec<_> = expected.keys().copied().collect();
        // An undeploy may be given the tokens of a comparison.
        let reader = LiveStateReader { is_for_deletion: false, ..self.reader(deadline) };
        let states = reader.all(&units).await.map_err(ApprovalRefusal::Unreadable)?;

        let mut changes = Vec::new();
        let mut of_left_overs = HashMap::<_, HashSet<_>>::new();
        for ((&unit, token), state) in expected.iter().zip(&states) {
            let (of_object, rest) = token.split_once(SEPARATOR).unwrap_or((token, ""));
            of_left_overs.entry(unit.1).or_default().insert(rest);
            if state.token != of_object {
                changes.push(self.changed_object(unit, deadline).await);
            }
        }

        if self.cx.plan.prunes() && self.cx.plan.deploys() {
            let clusters = self.cx.plan.clusters.keys();
            let checks =
                clusters.map(|at| self.left_overs_as(at, of_left_overs.get(&at), deadline));
            let mut approved = Clusters::new();
            for checked in join_all(checks).await {
                approved.push(checked.unwrap_or_else(|changed| {
                    changes.extend(changed);
                    HashSet::new()
                }));
            }
            self.cx.state.approve(approved);
        }

        if !changes.is_empty() {
            return Err(ApprovalRefusal::Changed(changes));
        }
        self.expected.insist_on(units.into_iter().zip(states.into_iter().map(|state| state.uid)));
        Ok(())
    }

    /// Returns the uids of the left-overs on a cluster that these tokens allow the run to delete.
    async fn left_overs_as(
        &self,
        at: ClusterIx,
        tokens: Option<&HashSet<&str>>,
        deadline: Instant,
    ) -> Result<HashSet<String>, Vec<Changed>> {
        let left_overs = self.left_overs_to_delete(at, deadline).await;
        let has_shown_a_prune = tokens.is_some_and(|tokens| !tokens.contains(""));
        if left_overs.is_empty() || !has_shown_a_prune {
            return Ok(HashSet::new());
        }

        let token = approval::token_of_left_overs(&left_overs);
        if tokens.into_iter().flatten().all(|of_preview| *of_preview == token) {
            Ok(left_overs.into_iter().map(|left_over| left_over.uid).collect())
        } else {
            Err(changed_deletions(&left_overs))
        }
    }

    fn reader(&self, deadline: Instant) -> LiveStateReader<'_> {
        let is_for_deletion = self.cx.plan.undeploys();
        LiveStateReader { cx: &self.cx, inventory: &self.inventory, is_for_deletion, deadline }
    }

    /// Returns the clusters on which the run may delete left-overs. An undeploy that does not prune
    /// still deletes those in its Namespaces and CRDs.
    fn clusters_with_deletions(&self) -> Vec<ClusterIx> {
        let plan = &self.cx.plan;
        if plan.prunes() || (plan.undeploys() && !plan.partial) {
            plan.clusters.keys().collect()
        } else {
            Vec::new()
        }
    }

    async fn token_of_left_overs(&self, at: ClusterIx, deadline: Instant) -> &String {
        let compute =
            async || approval::token_of_left_overs(&self.left_overs_to_delete(at, deadline).await);
        self.dropped(at, deadline).await.token.get_or_init(compute).await
    }

    /// Returns the left-overs on a cluster whose deletion needs an approval, in ascending order.
    async fn left_overs_to_delete(&self, at: ClusterIx, deadline: Instant) -> Vec<DeletableObject> {
        let judge = self.cx.judge(at, None);
        let objects = self.dropped(at, deadline).await.objects.iter().map(|object| object.live());
        let own =
            objects.filter(|object| !object.is_terminating() && !judge.is_of_another_copy(*object));

        let deletable = own.map(|object| DeletableObject {
            cluster: self.cx.plan.clusters[at].clone(),
            name: object.label(),
            uid: object.metadata.uid.clone(),
            is_asked_to_keep: judge.is_asked_to_keep(object),
        });
        deletable.sorted_unstable().collect()
    }

    /// Collects the basis. It takes the tokens that the run has shown, and reads the others.
    async fn collect(&self, deadline: Instant) -> Result<CollectedBasis, ReadError> {
        let cx = &self.cx;
        let plan = &cx.plan;
        let units = content::units(plan);
        let mut tokens: HashMap<_, _> = {
            let shown = self.shown.lock();
            let with_token = shown.iter().filter(|(_, shown)| !shown.token.is_empty());
            with_token.map(|(unit, shown)| (*unit, shown.token.clone())).collect()
        };

        let mut to_read = units.clone();
        to_read.retain(|&(step, at)| {
            plan.steps[step].object_on(at).is_some() && !tokens.contains_key(&(step, at))
        });
        let clusters = self.clusters_with_deletions().into_iter();
        let searches =
            clusters.map(async |at| (at, self.left_overs_to_delete(at, deadline).boxed().await));
        let (states, left_overs) =
            tokio::join!(self.reader(deadline).all(&to_read), join_all(searches));

        let mut deletable = Vec::new();
        for (at, objects) in left_overs {
            deletable.extend(objects.into_iter().map(|object| (object, (at, None))));
        }
        let mut uids = Vec::new();
        for (unit, state) in to_read.into_iter().zip(states?) {
            if plan.undeploys() {
                let object = self.object_to_delete(unit, &state);
                deletable.extend(object.map(|object| (object, (unit.1, Some(unit)))));
            }
            if matches!(plan.steps[unit.0].first(), Work::Direct(_)) {
                uids.push((unit, state.uid));
            }
            tokens.insert(unit, state.token);
        }
        let (deletable, origins) = deletable.into_iter().sorted_unstable().unzip();

        let basis = ApprovalBasis {
            outline: content::outline(plan, &units),
            content: content::manifests(plan, &units, |at| cx.cluster(at).authority()),
            last_runs: self.last_runs(),
            tokens: units.iter().map(|unit| tokens.remove(unit).unwrap_or_default()).collect(),
            deletable,
        };
        Ok(CollectedBasis { basis, units, uids, origins })
    }

    fn object_to_delete(
        &self,
        (step, at): ObjectUnit,
        state: &LiveState,
    ) -> Option<DeletableObject> {
        let cx = &self.cx;
        let subject = cx.subject(cx.plan.steps[step].object_on(at)?, cx.cluster(at));
        Some(DeletableObject {
            cluster: cx.plan.clusters[at].clone(),
            name: classify::name(&subject),
            uid: state.uid.clone()?,
            is_asked_to_keep: state.is_asked_to_keep,
        })
    }

    /// Returns the last runs on the clusters where hooks may run, in order. Whether they run, and
    /// which an undeploy runs, depends on how the last run has ended and on what it has recorded.
    fn last_runs(&self) -> Vec<String> {
        let plan = &self.cx.plan;
        let with_hooks = plan.clusters.keys().filter(|&at| {
            plan.options.hooks() != Hooks::Never
                && (plan.undeploys() || plan.hooks_of(at).next().is_some())
        });
        let records = with_hooks.filter_map(|at| self.cx.cluster(at).record.get());

        records.map(|record| record.run.clone()).sorted_unstable().collect()
    }

    async fn explain(
        &self,
        difference: BasisDifference,
        collected: &CollectedBasis,
        deadline: Instant,
    ) -> Vec<Changed> {
        let what = match difference {
            BasisDifference::Objects(positions) => {
                let units = positions.into_iter().map(|position| collected.units[position]);
                return self.changed_objects(units.collect(), deadline).await;
            }
            BasisDifference::Deletable => return changed_deletions(&collected.basis.deletable),
            BasisDifference::Outline => {
                "the preview was of other objects or clusters, or had other options"
            }
            BasisDifference::LastRuns => {
                "another run of the deployment has ended since, which can change the hooks that run"
            }
            BasisDifference::Content => {
                "the preview had other values in a manifest, or was made on another cluster of the \
                 same name"
            }
        };
        vec![Changed { subject: "the plan".into(), what: what.into() }]
    }

    /// Describes some of these objects, among which are those that have changed. The ones that are
    /// as planned are the least likely.
    async fn changed_objects(&self, mut units: Vec<ObjectUnit>, deadline: Instant) -> Vec<Changed> {
        let is_as_planned = |unit: &ObjectUnit| {
            self.inventory.seen_before(*unit).is_some_and(|seen| seen.is_proven)
        };
        units.retain(|&(step, at)| self.cx.plan.steps[step].object_on(at).is_some());
        if !units.iter().all(is_as_planned) {
            units.retain(|unit| !is_as_planned(unit));
        }

        let named = units.into_iter().take(NAMED);
        join_all(named.map(|unit| self.changed_object(unit, deadline).boxed())).await
    }

    async fn changed_object(&self, unit: ObjectUnit, deadline: Instant) -> Changed {
        let plan = &self.cx.plan;
        let component = &plan.steps[unit.0].component.name;
        Changed {
            subject: format!("{component} on cluster {}", plan.clusters[unit.1]),
            what: self.reader(deadline).describe(unit).await,
        }
    }
}

/// Names the objects that would be deleted now. Those of the preview are not known.
fn changed_deletions(deletable: &[DeletableObject]) -> Vec<Changed> {
    let to_delete: Vec<_> = deletable.iter().filter(|object| !object.is_asked_to_keep).collect();
    let names = to_delete
        .iter()
        .take(NAMED)
        .map(|object| format!("{} on cluster {}", object.name, object.cluster))
        .join(", ");
    let more = and_more(", ", to_delete.len().saturating_sub(NAMED));

    let what = if to_delete.is_empty() {
        "they are not those of the preview; now there are none".to_owned()
    } else {
        format!("they are not those of the preview; now they are {names}{more}")
    };
    vec![Changed { subject: "the objects to delete".into(), what }]
}

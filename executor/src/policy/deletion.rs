//! Decides whether an object is deleted. Pure.
//!
//! There are two steps, and a dry run takes both. [`decide`] judges the object itself, from its
//! metadata and the state of the run. [`check`] then judges everything that would disappear with
//! the object, and only it can make the [`Permit`] that a DELETE needs. When in doubt the object
//! stays: that costs a message, and a deleted volume cannot be brought back.
//!
//! [`DeletionState`] holds what a run has learned and done so far, and [`DeletionJudge`] collects
//! the [`DeletionFacts`] about one object from it.

pub(crate) mod check;
mod copies;
pub(crate) mod data;
pub(crate) mod hook;
mod judge;
mod keep;
mod losses;
pub(crate) mod owned;
mod recorded;
mod state;
pub(crate) mod users;

use std::collections::BTreeSet;

use switchyard_proto::v1::{self, KeepReason};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{ALLOW_PRUNE_ALL, DEFAULT_NAMESPACE, DELETE_FOREIGN, PRUNE, TAKE_OVER_MANAGERS},
    },
};

use self::keep::DeletionTrigger;
pub(crate) use self::{
    check::Permit,
    copies::ExistingObject,
    judge::{ContentClass, DeletionJudge, is_kept_crd},
    state::DeletionState,
};
use crate::{
    plan::kind,
    policy::{
        fields,
        ownership::{
            COMPONENT_ID, Instance, Owner, helm, owner,
            tracking::{self, SharingDesign, Tracking},
        },
        proof::DEPENDS_ON,
        responses::{Failure, Reason, capped},
    },
    wire::Metadata,
};

/// An object in a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Live<'a> {
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) plural: &'a str,
    pub(crate) metadata: &'a Metadata,
}

/// Why an object is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// An undeploy, a prune or a rollback.
    Remove,
    /// The object is created again at once, because an immutable field changes.
    Recreate,
    /// A hook's delete policy asks for it.
    RemoveHook,
    /// The object has the name of a hook, and is created again at once.
    ReplaceHook,
    /// Helm deletes the object of a release, together with its users.
    Uninstall,
}

/// Everything that the decision depends on, beside the object.
struct DeletionFacts<'a> {
    instance: &'a Instance,
    /// Other default namespaces with which this same deployment was made.
    same: &'a BTreeSet<String>,
    trigger: DeletionTrigger,
    /// Whether the run gives its objects up, instead of deleting them.
    keeps_objects: bool,
    role: PlanRelation<'a>,
    /// Namespace of another deployment of the design that may use the object without having
    /// recorded that.
    unrecorded_user: Option<&'a str>,
    /// An object that stays and needs the object in question.
    need: Option<DependentObject>,
    /// Set if the object holds data that the run may not delete.
    for_data: Option<KeepDecision>,
}

/// Relation of the object to the plan.
enum PlanRelation<'a> {
    Planned {
        /// The keep annotation in the design.
        keep: Option<String>,
        by_adapter: bool,
        /// Whether the plan expects objects of other designs.
        shares: bool,
    },
    Dropped {
        /// Whether the run has applied an object with this uid, or found it unchanged.
        is_current: bool,
        /// Whether the plan has the object's component in another namespace.
        may_be_copy: bool,
        by_adapter: bool,
        plan: Plausible<'a>,
        /// Why the run prunes nothing, or nothing more.
        hold: Option<&'a KeepDecision>,
        /// Whether the caller has named the object as one to spare.
        is_spared: bool,
    },
}

/// Whether the plan is a version of what the cluster has.
#[derive(Clone, Copy)]
enum Plausible<'a> {
    Yes,
    /// The plan has no steps.
    Empty,
    /// The plan is a version only of the deployments with these origins, with which it has objects
    /// in common.
    Of(&'a BTreeSet<String>),
}

/// An object that stays and needs another one.
#[derive(Clone)]
struct DependentObject {
    /// The object and why it stays, for a message.
    by: UserMessage,
    stay: Stay,
}

/// Why an object stays. If several objects need the same object, the variant that is listed last
/// counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stay {
    /// The object is in use by others in its namespace, or is such a user.
    InUse,
    /// The object has passed to another design.
    Passed,
    /// The object should have been removed, and is still there.
    Failed,
    /// The object holds data.
    Data,
    /// The object is meant to stay.
    Kept,
    /// The plan deploys the object.
    Planned,
    /// In a dry run: the object's step would not succeed, so the run would not touch what the
    /// object depends on.
    Withheld,
}

/// The objects in a Namespace or CRD that may not be deleted with it, each group as text.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) kept: Option<String>,
    /// Volumes with data that the run may not delete.
    pub(crate) data: Option<String>,
    pub(crate) foreign: Option<String>,
    /// Whether all foreign objects are Secrets or ConfigMaps.
    pub(crate) is_configuration: bool,
    /// Objects of the design that the run has not removed.
    pub(crate) remaining: Option<String>,
    /// Why one of the other objects may not be deleted after all, because of its own dependents or
    /// users.
    pub(crate) indirect: Option<KeepDecision>,
    /// The volumes with data that are deleted if nothing prevents the deletion.
    pub(crate) deleted_data: Vec<v1::ObjectRef>,
}

/// What happens to an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DeletionDecision {
    /// The object is deleted if it passes the [`check`].
    Delete,
    /// The object stays, and the instance stops using it.
    Leave(Exit, KeepDecision),
    /// The object stays as it is.
    Keep(KeepDecision),
}

/// How an instance stops using an object that stays.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The owner's record is replaced by one without the run's default namespace.
    Owner(Tracking),
    /// A user's record is replaced in the same way, or removed if this is `None`.
    User(Option<SharingDesign>),
    /// The object passes to this user.
    PassTo(SharingDesign),
    /// All of the design's fields are removed.
    RemoveFields,
    /// The object's values stay, and the design's ownership metadata and field manager are removed.
    Disown,
}

/// Why an object is not deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeepDecision {
    pub(crate) reason: KeepReason,
    /// The text that follows "… is kept: ".
    pub(crate) message: UserMessage,
    /// Set if the run fails to do what it was asked for.
    pub(crate) failure: Option<Reason>,
    /// The other design that owns the object, from now on or already.
    pub(crate) shared_with: Option<Box<str>>,
    /// What the message is made of, for those who word it otherwise.
    pub(crate) detail: KeepDetail,
}

/// The part of the reason to keep an object that is needed apart from its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeepDetail {
    None,
    Shared(Sharing),
    /// The objects of others that a Namespace or CRD holds.
    ForeignContents(Box<str>),
    /// The same for a Namespace that holds nothing but their Secrets and ConfigMaps.
    ForeignConfiguration(Box<str>),
}

/// What another design is to an object that stays for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Owns,
    Inherits,
}

impl Sharing {
    /// Returns why the object is kept for `other`, which names that design.
    pub(crate) fn message(self, other: &str) -> String {
        capped(&match self {
            Self::Owns => format!("it belongs to {other}"),
            Self::Inherits => format!("{other} uses it too, and becomes its owner"),
        })
    }
}

/// What the instance is to an object.
enum Relation {
    /// The record is `None` if an adapter or an earlier format version wrote the object.
    Owner(Option<Tracking>),
    User(SharingDesign),
}

fn decide(object: Live<'_>, facts: &DeletionFacts<'_>) -> DeletionDecision {
    let relation = match relation(object, facts) {
        Ok(relation) => relation,
        Err(kept) => return DeletionDecision::Keep(kept),
    };
    if let Some(kept) = untouchable(object, &relation, facts) {
        return DeletionDecision::Keep(kept);
    }

    if facts.keeps_objects {
        let is_owner = matches!(relation, Relation::Owner(_));
        return match exit(object, relation, facts) {
            None | Some((Exit::RemoveFields, _)) => {
                let exit = if is_owner { Exit::Disown } else { Exit::User(None) };
                DeletionDecision::Leave(
                    exit,
                    KeepDecision::new(KeepReason::Disowned, "it stays, and leaves the deployment"),
                )
            }
            Some((exit, kept)) => DeletionDecision::Leave(exit, kept),
        };
    }

    if object.is_terminating() && matches!(relation, Relation::Owner(_)) {
        return DeletionDecision::Delete;
    }

    let exit = exit(object, relation, facts);
    // The users of an object are in its Namespace, so the check of the contents finds them.
    let need = facts.need.as_ref().filter(|need| {
        need.stay != Stay::InUse || !kind::is_namespace(object.api_version, object.kind)
    });
    if let Some(kept) = &facts.for_data
        && exit.is_none()
        && need.is_none_or(|need| need.stay < Stay::Kept)
    {
        return DeletionDecision::Keep(kept.clone());
    }

    // The instance goes on using an object that it still needs. A Namespace or CRD is safe anyway,
    // as long as it holds something.
    if let Some(need) = need
        && (exit.is_none() || (need.stay != Stay::Passed && !object.has_contents()))
    {
        return DeletionDecision::Keep(needed(object, need));
    }
    if let Some((exit, kept)) = exit {
        return DeletionDecision::Leave(exit, kept);
    }

    if let Some(namespace) = facts.unrecorded_user
        && !object.has_contents()
    {
        let text = format!(
            "a copy of the deployment in namespace {namespace} may use it; deploy or undeploy that \
             copy first"
        );
        return DeletionDecision::Keep(KeepDecision::new(KeepReason::PossibleCopy, text));
    }
    DeletionDecision::Delete
}

/// Returns the evidence that the instance applied or shares this very object.
fn relation(
    object: Live<'_>,
    DeletionFacts { instance, role, .. }: &DeletionFacts<'_>,
) -> Result<Relation, KeepDecision> {
    let metadata = object.metadata;
    let address = object.address();
    let is_planned = matches!(role, PlanRelation::Planned { .. });
    let owner = if is_planned {
        instance.owner_of_planned(metadata)
    } else {
        owner(metadata, &instance.id)
    };

    if owner != Owner::Ours
        && let Some(user) =
            SharingDesign::all(metadata, &address).find(|user| user.tracking.id == instance.id)
    {
        return Ok(Relation::User(user));
    }
    if object.is_protected() {
        return if owner == Owner::Ours { Ok(Relation::Owner(None)) } else { Err(protected()) };
    }

    if !is_planned && instance.inherits(metadata) {
        return Ok(Relation::Owner(None));
    }

    let shares = matches!(role, PlanRelation::Planned { shares: true, .. });
    match (owner, Tracking::on(metadata)) {
        (Owner::Design(other), _) if object.has_contents() || shares => {
            Err(shared(other, Sharing::Owns))
        }
        (Owner::Design(other), _) => Err(not_ours(
            role,
            KeepReason::NotOurs,
            format!("it belongs to another deployment, which has the id {other}"),
        )),
        // A deployment does not adopt the Namespace or CRD of a Helm release, so keeping it is no
        // failure of the undeploy.
        (Owner::Nobody, _)
            if object.has_contents()
                && let Some(release) = helm::Release::of(metadata) =>
        {
            Err(KeepDecision::new(KeepReason::HelmRelease, format!("it belongs to {release}")))
        }
        // Nor is it a failure to keep an object that the deployment has used without adopting it.
        (Owner::Nobody, _) if object.has_contents() || shares => Err(only_used()),
        (Owner::Nobody, _) => Err(not_ours(
            role,
            KeepReason::NotOurs,
            "it carries no deployment's mark, so it was not deployed by this engine",
        )),
        (Owner::Ours, Some(tracking)) if tracking.names(&instance.id, &address) => {
            Ok(Relation::Owner(Some(tracking)))
        }
        (Owner::Ours, Some(_)) => Err(not_ours(
            role,
            KeepReason::Copy,
            "its tracking annotation names another object or deployment, so it is a copy",
        )),
        (Owner::Ours, None)
            if matches!(
                role,
                PlanRelation::Planned { by_adapter: true, .. }
                    | PlanRelation::Dropped { by_adapter: true, .. }
            ) =>
        {
            Ok(Relation::Owner(None))
        }
        (Owner::Ours, None) if !instance.has_applied(metadata) => Err(not_ours(
            role,
            KeepReason::NotOurs,
            "it has the deployment's label, but an adapter or somebody else created it",
        )),
        (Owner::Ours, None) if matches!(role, PlanRelation::Dropped { may_be_copy: true, .. }) => {
            Err(not_ours(
                role,
                KeepReason::PossibleCopy,
                "it has no tracking annotation and may be a copy of what the plan has in another \
                 namespace",
            ))
        }
        (Owner::Ours, None) => Ok(Relation::Owner(None)),
    }
}

/// Returns the decision to keep an object that is not the instance's. That is a failure if the plan
/// names the object.
fn not_ours(
    role: &PlanRelation<'_>,
    reason: KeepReason,
    text: impl Into<UserMessage>,
) -> KeepDecision {
    let is_planned = matches!(role, PlanRelation::Planned { .. });
    KeepDecision {
        failure: is_planned.then_some(Reason::NotOurs),
        ..KeepDecision::new(reason, text)
    }
}

/// Returns why the run may neither delete nor leave an object of the design.
fn untouchable(
    object: Live<'_>,
    relation: &Relation,
    facts: &DeletionFacts<'_>,
) -> Option<KeepDecision> {
    let tracking = relation.tracking();
    if let Some(tracking) = tracking.filter(|tracking| {
        !tracking.default_namespaces.iter().any(|namespace| facts.is_own(namespace))
    }) {
        let namespaces = tracking.namespaces();
        let text = message!(
            "it was deployed with default namespace {namespaces}; to remove it, run with {} \
             {namespaces}",
            DEFAULT_NAMESPACE
        );
        return Some(KeepDecision::new(KeepReason::OtherInstance, text));
    }

    // A pause by the owner does not cover the record of a user, so a user may still leave the
    // object.
    if object.is_paused()
        && !object.is_terminating()
        && (matches!(relation, Relation::Owner(_)) || object.is_protected())
    {
        let text = "it has `switchyard.dev/apply: paused`; remove that to have it deleted";
        return Some(KeepDecision::new(KeepReason::Paused, text));
    }

    let may_be_deleted = matches!(relation, Relation::Owner(_))
        && !object.is_protected()
        && !object.is_terminating()
        && !facts.keeps_objects;
    if may_be_deleted {
        let declared =
            if let PlanRelation::Planned { keep, .. } = &facts.role { keep.clone() } else { None };
        if let Some(keep) = declared.or_else(|| object.keep(facts.trigger)) {
            return Some(KeepDecision::new(
                KeepReason::KeepAnnotation,
                format!("it has `{keep}`; remove that to have it deleted"),
            ));
        }
    }
    if let Some(release) = helm::Release::managing(object.metadata)
        && !release.is(facts.instance)
        && may_be_deleted
    {
        let text = message!(
            "{release} has it too; if that release no longer needs it, deploy it with `helm` in {} \
             first",
            TAKE_OVER_MANAGERS
        );
        return Some(KeepDecision::new(KeepReason::HelmRelease, text));
    }

    let PlanRelation::Dropped { is_current, plan, hold, is_spared, .. } = facts.role else {
        return facts
            .need
            .as_ref()
            .filter(|need| need.stay == Stay::Withheld)
            .map(|need| needed(object, need));
    };
    if is_current {
        return Some(KeepDecision::new(
            KeepReason::InPlan,
            "this run applied it through another API group",
        ));
    }

    if is_spared {
        return Some(KeepDecision::new(KeepReason::Spared, "the request spares it"));
    }

    let why = match plan {
        Plausible::Empty => "the plan is empty; check the input",
        Plausible::Of(origins)
            if !origins.contains(tracking.map_or("", |tracking| &tracking.origin))
                && !facts.instance.inherits(object.metadata) =>
        {
            "the input has no object in common with the deployment that left it, which may be \
             another one of the same name; check the input and the name"
        }
        Plausible::Yes | Plausible::Of(_) => return hold.cloned(),
    };
    Some(KeepDecision::not_attempted(
        KeepReason::ImplausiblePlan,
        message!("{why}, or use {} with {}", PRUNE, ALLOW_PRUNE_ALL),
    ))
}

/// Returns how the instance leaves an object that others use; `None` if it is the last user.
fn exit(
    object: Live<'_>,
    relation: Relation,
    facts: &DeletionFacts<'_>,
) -> Option<(Exit, KeepDecision)> {
    let instance = facts.instance;
    if let Some(tracking) = relation.tracking()
        && !tracking.default_namespaces.iter().all(|namespace| facts.is_own(namespace))
    {
        let mut tracking = tracking.clone();
        tracking.default_namespaces.retain(|namespace| !facts.is_own(namespace));
        let text =
            format!("the deployment with default namespace {} uses it too", tracking.namespaces());
        let exit = match relation {
            Relation::Owner(_) => Exit::Owner(tracking),
            Relation::User(user) => Exit::User(Some(SharingDesign { tracking, ..user })),
        };
        return Some((exit, KeepDecision::new(KeepReason::Shared, text)));
    }

    if object.is_protected() {
        return Some((Exit::RemoveFields, protected()));
    }
    match (relation, owner(object.metadata, &instance.id)) {
        (Relation::User(_), Owner::Design(other)) => {
            Some((Exit::User(None), shared(other, Sharing::Owns)))
        }
        (Relation::User(_), _) => Some((Exit::User(None), only_used())),
        (Relation::Owner(_), _) => {
            let heir = SharingDesign::all(object.metadata, &object.address())
                .find(|user| user.tracking.id != instance.id)?;
            let kept = shared(&heir.tracking.id, Sharing::Inherits);
            Some((Exit::PassTo(heir), kept))
        }
    }
}

fn only_used() -> KeepDecision {
    KeepDecision::new(KeepReason::NotOurs, "it belongs to no deployment, and was only used")
}

fn needed(object: Live<'_>, DependentObject { by, stay }: &DependentObject) -> KeepDecision {
    let failure = match stay {
        Stay::Failed => Some(Reason::StillNeeded),
        Stay::Planned if object.has_contents() => Some(Reason::ForeignContents),
        Stay::InUse | Stay::Passed | Stay::Data | Stay::Kept | Stay::Planned | Stay::Withheld => {
            None
        }
    };
    let reason = match stay {
        Stay::InUse => KeepReason::InUse,
        Stay::Data => KeepReason::HoldsData,
        Stay::Passed | Stay::Failed | Stay::Kept | Stay::Planned | Stay::Withheld => {
            KeepReason::StillNeeded
        }
    };
    KeepDecision { failure, ..KeepDecision::new(reason, message!("it is needed by {}", by)) }
}

fn shared(with: &str, sharing: Sharing) -> KeepDecision {
    let message = sharing.message(&format!("deployment {with}"));
    KeepDecision {
        shared_with: Some(with.into()),
        detail: KeepDetail::Shared(sharing),
        ..KeepDecision::new(KeepReason::Shared, message)
    }
}

fn holds_foreign(what: &str, detail: fn(Box<str>) -> KeepDetail) -> KeepDecision {
    let message = message!(
        "it holds {what}; remove them, or undeploy the whole deployment and add {}",
        DELETE_FOREIGN
    );
    KeepDecision {
        failure: Some(Reason::ForeignContents),
        detail: detail(capped(what).into()),
        ..KeepDecision::new(KeepReason::ForeignContents, message)
    }
}

fn protected() -> KeepDecision {
    KeepDecision::new(
        KeepReason::Protected,
        "`default` and `kube-*` are never deleted; only the deployment's fields are removed",
    )
}

impl DeletionFacts<'_> {
    /// Reports whether runs with this default namespace are of the run's own deployment.
    fn is_own(&self, default_namespace: &str) -> bool {
        self.instance.default_namespace == default_namespace
            || self.same.contains(default_namespace)
    }
}

impl Live<'_> {
    pub(crate) fn address(&self) -> String {
        tracking::address(
            self.api_version,
            self.kind,
            &self.metadata.namespace,
            &self.metadata.name,
        )
    }

    /// Returns the name of the CRD, if the object is a custom resource.
    pub(crate) fn crd_name(&self) -> String {
        kind::crd_name(self.api_version, self.plural)
    }

    pub(crate) fn has_contents(&self) -> bool {
        kind::has_contents(self.api_version, self.kind)
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    fn is_protected(&self) -> bool {
        kind::is_protected(self.api_version, self.kind, &self.metadata.name)
    }

    fn is_paused(&self) -> bool {
        fields::pauses(self.annotation(fields::APPLY))
    }

    fn keep(&self, trigger: DeletionTrigger) -> Option<String> {
        let entries = self.metadata.annotations.iter().chain(&self.metadata.labels);
        keep::requested(entries.map(|(key, value)| (key.as_str(), value.as_str())), trigger)
    }

    /// Returns the id of the object's component in a design, and the ids of the components that it
    /// depends on.
    pub(crate) fn component(&self, design: &str) -> (String, Vec<String>) {
        let user = SharingDesign::all(self.metadata, &self.address())
            .find(|user| user.tracking.id == design);
        let (id, depends_on) = user.map_or_else(
            || {
                let id = self.annotation(COMPONENT_ID).unwrap_or_default();
                let depends_on = self.annotation(DEPENDS_ON).unwrap_or_default();
                (id.to_owned(), depends_on.to_owned())
            },
            |user| (user.component, user.depends_on),
        );
        (id, depends_on.split(',').filter(|id| !id.is_empty()).map(String::from).collect())
    }
}

impl Contents {
    /// Returns why a Namespace or CRD with these contents stays.
    pub(crate) fn objection(&self) -> Option<KeepDecision> {
        let (reason, failure, what) = match self {
            Self { kept: Some(what), .. } => (KeepReason::StillNeeded, None, what),
            Self { data: Some(what), .. } => return Some(data::namespace_stays(what)),
            Self { foreign: Some(what), is_configuration: true, remaining: None, .. } => {
                return Some(holds_foreign(what, KeepDetail::ForeignConfiguration));
            }
            Self { foreign: Some(what), .. } => {
                return Some(holds_foreign(what, KeepDetail::ForeignContents));
            }
            Self { remaining: Some(what), .. } => {
                (KeepReason::StillNeeded, Some(Reason::ForeignContents), what)
            }
            Self { indirect, .. } => return indirect.clone(),
        };
        Some(KeepDecision { failure, ..KeepDecision::new(reason, format!("it holds {what}")) })
    }
}

impl KeepDecision {
    pub(crate) fn new(reason: KeepReason, message: impl Into<UserMessage>) -> Self {
        Self {
            reason,
            message: message.into().map(capped),
            failure: None,
            shared_with: None,
            detail: KeepDetail::None,
        }
    }

    /// Returns the reason for a prune that was asked for and is not attempted.
    pub(crate) fn not_attempted(reason: KeepReason, message: impl Into<UserMessage>) -> Self {
        Self { failure: Some(Reason::Cancelled), ..Self::new(reason, message) }
    }

    /// Returns the sentence about the object with this name.
    pub(crate) fn about(&self, name: &str) -> UserMessage {
        message!("{name} is kept: {}", &self.message).map(capped)
    }

    /// Returns the failure, if keeping the object with this name is one.
    pub(crate) fn as_failure(&self, name: &str) -> Option<Failure> {
        // The same plan meets the same limits again.
        let is_final = matches!(
            self.reason,
            KeepReason::ImplausiblePlan | KeepReason::PruneLimit | KeepReason::NotApproved
        );
        let failure = Failure::new(self.failure?, self.about(name));
        Some(Failure { retryable: failure.retryable && !is_final, ..failure })
    }

    /// Reports whether the object is a Namespace that stays only for Secrets and ConfigMaps, such
    /// as operators leave behind. They need nothing else.
    pub(crate) fn holds_only_configuration(&self) -> bool {
        matches!(self.detail, KeepDetail::ForeignConfiguration(_))
    }

    /// Reports whether the object is a volume with data, or one of the few objects that such a
    /// volume needs. Keeping these is no failure, even in a rollback.
    pub(crate) fn is_for_data(&self) -> bool {
        self.reason == KeepReason::HoldsData && self.failure.is_none()
    }

    /// Reports whether the object is no longer, or never was, the instance's to remove.
    pub(crate) fn is_of_others(&self) -> bool {
        self.shared_with.is_some()
            || matches!(self.reason, KeepReason::Protected | KeepReason::Disowned)
    }
}

impl Relation {
    fn tracking(&self) -> Option<&Tracking> {
        match self {
            Self::Owner(tracking) => tracking.as_ref(),
            Self::User(user) => Some(&user.tracking),
        }
    }
}

#[cfg(test)]
mod tests;

//! Checks what would be deleted with a Namespace or CRD that is about to be removed.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use switchyard_proto::v1::KeepReason;
use switchyard_service::message;
use tokio::time::Instant;

use super::{Removal, related::dependents_and_users};
use crate::{
    kubernetes::objects::{
        Cluster,
        contents::{self, ContentDeletionRules, Foreign},
    },
    plan::kind,
    policy::{
        deletion::{ContentClass, Contents, KeepDecision, Live, check},
        responses::{
            Reason, capped,
            classify::{self, Verdict},
        },
    },
    wire::Metadata,
};

/// Returns the objects that block the deletion of a Namespace or CRD, and the names of the
/// left-overs that would be deleted with it.
pub(super) async fn judge_contents(
    cluster: &Cluster,
    what: &Removal<'_>,
    deadline: Instant,
) -> Result<(Contents, Option<String>), Verdict> {
    let going = Mutex::default();
    let foreign = list_contents(cluster, what, &going, deadline).await?;
    let mut contents = foreign.contents();
    if contents.objection().is_some() {
        return Ok((contents, None));
    }

    let is_namespace = kind::is_namespace(what.subject.api_version, what.subject.kind);
    let going = going.into_inner();
    for object in going.values().map(GoingObject::live) {
        let (dependents, usage) = dependents_and_users(cluster, what, object, deadline).await?;
        let objection = what.judge.objection(object, what.purpose, &dependents, &usage);

        // The users in a Namespace are deleted with it.
        if let Some(kept) = objection
            && !(is_namespace && kept.reason == KeepReason::InUse)
        {
            let message =
                message!("{} would go with it: {}", object.label(), kept.message).map(capped);
            contents.indirect = Some(KeepDecision { message, ..kept });
            break;
        }
        contents.deleted_data.extend(check::data_going_with(object, &dependents.objects));
    }
    Ok((contents, foreign.named(ContentClass::LeftOver)))
}

/// An object that would be deleted with its Namespace or CRD.
struct GoingObject {
    api_version: String,
    kind: String,
    plural: String,
    metadata: Metadata,
}

impl GoingObject {
    fn of(object: Live<'_>) -> Self {
        Self {
            api_version: object.api_version.to_owned(),
            kind: object.kind.to_owned(),
            plural: object.plural.to_owned(),
            metadata: object.metadata.clone().without_long_annotations(),
        }
    }

    fn live(&self) -> Live<'_> {
        let Self { api_version, kind, plural, metadata } = self;
        Live { api_version, kind, plural, metadata }
    }
}

/// Lists the objects that would be deleted with a Namespace or CRD. Adds those to `going`, by uid,
/// that need a check of their own: the objects of a CRD may own others, a Secret may be in use
/// outside its namespace, and a PVC may hold data.
async fn list_contents(
    cluster: &Cluster,
    what: &Removal<'_>,
    going: &Mutex<BTreeMap<String, GoingObject>>,
    deadline: Instant,
) -> Result<Foreign, Verdict> {
    let subject = &what.subject;
    let deletes_foreign = what.judge.deletes_foreign();
    let deletes_crd = &|name: &str| what.judge.state.deletes_crd(what.judge.at, name);
    let judge = &|object: Live<'_>| {
        let class = what.judge.content(object, deletes_foreign);
        let needs_check = kind::is_crd(subject.api_version, subject.kind)
            || kind::is_secret(object.api_version, object.kind)
            || object.holds_data();
        // A foreign object does not prevent the deletion if it belongs to one that goes anyway.
        if matches!(class, ContentClass::NoLoss | ContentClass::LeftOver | ContentClass::Foreign)
            && needs_check
            && !object.is_terminating()
            && !what.judge.state.has_removed(what.judge.at, object)
            && !object.is_record_of(what.judge.instance())
        {
            going.lock().insert(object.metadata.uid.clone(), GoingObject::of(object));
        }
        class
    };
    let rules = ContentDeletionRules { judge, deletes_foreign, deletes_crd };

    let listing = async {
        if kind::is_namespace(subject.api_version, subject.kind) {
            contents::of_namespace(cluster, subject.name, &rules, what.default_objects, deadline)
                .await
        } else {
            contents::of_crds(cluster, &[subject.name], &rules, deadline).await
        }
    };

    let Some(listed) = what.stop.run_until_cancelled(listing).await else {
        let text = format!("{} was not deleted: the run was stopped", classify::name(subject));
        return Err(Verdict::refused(Reason::Cancelled, text));
    };
    listed.map_err(|why| classify::contents_unknown(subject, &why.to_string()))
}

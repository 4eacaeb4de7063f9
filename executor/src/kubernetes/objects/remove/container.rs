//! Checks what would be deleted with a Namespace or CRD that is about to be removed.

use std::sync::Mutex;

use tokio::time::Instant;

use super::{Removal, RemovalProgress, owned};
use crate::{
    kubernetes::objects::{
        Cluster,
        contents::{self, ContentDeletionRules, Foreign},
    },
    plan::kind,
    policy::{
        deletion::{ContentClass, Contents, Live},
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason},
        },
    },
    wire::Metadata,
};

/// Returns what speaks against deleting the contents of a Namespace or CRD.
pub(super) async fn judge_contents(
    cluster: &Cluster,
    what: &Removal<'_>,
    deadline: Instant,
    log: &mut RemovalProgress,
) -> Result<Contents, Verdict> {
    let going = Mutex::default();
    let foreign = list_contents(cluster, what, &going, deadline).await?;
    log.left_overs = foreign.named(ContentClass::LeftOver);

    let mut contents = foreign.contents();
    if contents.objection().is_none() {
        let going = going.into_inner().expect("nothing panics while it holds the lock");
        let owners: Vec<Live<'_>> = going.iter().map(GoingResource::live).collect();
        let kept = owned::kept_with_any(cluster, &what.subject, what.judge, owners, deadline);
        contents.kept = kept.await?;
    }
    Ok(contents)
}

/// A custom resource that would be deleted with its CRD.
struct GoingResource {
    api_version: String,
    plural: String,
    metadata: Metadata,
}

impl GoingResource {
    fn of(object: Live<'_>) -> Self {
        let Metadata { name, namespace, uid, .. } = object.metadata.clone();
        Self {
            api_version: object.api_version.to_owned(),
            plural: object.plural.to_owned(),
            metadata: Metadata { name, namespace, uid, ..Metadata::default() },
        }
    }

    fn live(&self) -> Live<'_> {
        let Self { api_version, plural, metadata } = self;
        Live { api_version, kind: "", plural, metadata }
    }
}

/// Lists the objects that would be deleted with a Namespace or CRD. Adds those of a CRD to `going`
/// if nothing speaks against that, since they may own objects of other kinds.
async fn list_contents(
    cluster: &Cluster,
    what: &Removal<'_>,
    going: &Mutex<Vec<GoingResource>>,
    deadline: Instant,
) -> Result<Foreign, Verdict> {
    let subject = &what.subject;
    let deletes_foreign = what.judge.deletes_foreign();
    let deletes_crd = &|name: &str| what.judge.state.deletes_crd(what.judge.at, name);
    let judge = &|object: Live<'_>| {
        let class = what.judge.content(object, deletes_foreign);
        if matches!(class, ContentClass::NoLoss | ContentClass::LeftOver)
            && kind::is_crd(subject.api_version, subject.kind)
            && !object.is_terminating()
            && !what.judge.state.has_removed(what.judge.at, object)
        {
            let mut going = going.lock().expect("nothing panics while it holds the lock");
            going.push(GoingResource::of(object));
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
        return Err(Verdict::Refused(Failure::new(Reason::Cancelled, text)));
    };
    listed.map_err(|why| classify::contents_unknown(subject, &why))
}

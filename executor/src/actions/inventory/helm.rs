//! Lists the objects that Helm has labelled. That is one request for each kind and namespace, where a read before each new object would
//! double the requests of an install.

use std::{collections::HashSet, sync::Arc};

use tokio::{sync::OnceCell, time::Instant};

use super::Inventory;
use crate::{
    actions::context::Context,
    kubernetes::{
        client::discovery::Resource,
        objects::listing::{self, Kind},
    },
    plan::target::ClusterIx,
    policy::{ownership::helm::LABEL, responses::classify::Subject},
};

/// The result of one list; `None` inside if it has failed.
pub(super) type Names = Arc<OnceCell<Option<HashSet<String>>>>;

impl Inventory {
    /// Reports whether an object has Helm's label, or that is not known.
    pub(in crate::actions) async fn may_be_of_helm(
        &self,
        cx: &Context,
        at: ClusterIx,
        (object, resource): (&Subject<'_>, &Resource),
        deadline: Instant,
    ) -> bool {
        let key = (at, [object.api_version, object.kind, object.namespace].map(String::from));
        let cell = self.of_helm.lock().expect("nothing panics while it holds the lock").entry(key).or_default().clone();
        let list = async || {
            let kind =
                Kind { api_version: object.api_version.into(), kind: object.kind.into(), resource: resource.clone() };
            let found = listing::labelled(cx.cluster(at), &kind, object.namespace, LABEL, deadline).await.ok()?;
            Some(found.into_iter().map(|metadata| metadata.name).collect())
        };
        cell.get_or_init(list).await.as_ref().is_none_or(|names| names.contains(object.name))
    }
}

//! Tells a caller the version and the APIs of a cluster. Nothing is written.

use switchyard_proto::v1;
use switchyard_service::auth::Identity;

use super::{
    error::Error,
    permits::ClusterPermit,
    preflight::{self, MAX_INFO, check_deadline},
    state::Engine,
};
use crate::{
    clients::user_agent,
    kubernetes::{
        client::{
            self, Connection,
            discovery::capabilities::{self, ServedApis},
        },
        objects::Cluster,
    },
    policy::responses::capped,
};

impl Engine {
    pub(crate) async fn describe_cluster(
        &self,
        caller: Option<&Identity>,
        permit: &ClusterPermit,
    ) -> Result<v1::GetClusterResponse, Error> {
        let (name, _) = permit.cluster();
        let unusable = |why: String| Error::unusable(name, capped(&why));
        let connected = self.connect_for_reads(caller, permit).await;
        let connection = connected.map_err(|error| unusable(error.to_string()))?;

        let read = capabilities::read(&connection, check_deadline()).await;
        let apis = read.map_err(|error| unusable(error.to_string()))?;
        Ok(v1::GetClusterResponse {
            cluster: Some(preflight::info(&Cluster::new(connection, self.rules.clone()))),
            warnings: warnings_of(&apis),
            api_versions: apis.names.into_iter().collect(),
        })
    }

    async fn connect_for_reads(
        &self,
        caller: Option<&Identity>,
        permit: &ClusterPermit,
    ) -> Result<Connection, client::Error> {
        let (name, source) = permit.cluster();
        let agent = user_agent::program().parse().ok();
        let (cluster_config, known) =
            preflight::cluster_config(self, (name, source), caller, agent).await?;
        Connection::connect(name, cluster_config, known, check_deadline()).await
    }
}

pub(super) fn warnings_of(apis: &ServedApis) -> Vec<String> {
    let warnings = apis.stale.iter().map(|api_version| {
        let shown: String = api_version.chars().take(MAX_INFO).collect();
        format!("the kinds of {shown} cannot be read, because its server does not respond")
    });
    warnings.collect()
}

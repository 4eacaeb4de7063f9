//! Permissions, in the terms of Kubernetes RBAC.

use std::fmt;

use k8s_openapi::api::authorization::v1::ResourceAttributes;

/// The API group in RBAC rules. Its resources exist only there.
pub(super) const GROUP: &str = "switchyard.dev";

/// An action on a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Verb {
    /// Deploy a design.
    Deploy,
    /// Undeploy a design.
    Undeploy,
    /// Compare a design with the cluster, or make a dry run.
    Compare,
    /// See the runs of other callers.
    Get,
    /// Cancel the runs of other callers.
    Cancel,
    /// Deploy the stored plan of another caller's run again.
    Rollback,
    /// Approve a stage of a rollout.
    Approve,
}

/// A verb on a resource. Displayed as `deploy clusters/east`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Permission {
    verb: &'static str,
    resource: &'static str,
    name: Option<String>,
}

impl Permission {
    /// Returns the permission for `verb` on the cluster of a context, or on all clusters if there
    /// is none.
    pub fn on_cluster(verb: Verb, context: Option<&str>) -> Self {
        let verb = match verb {
            Verb::Deploy => "deploy",
            Verb::Undeploy => "undeploy",
            Verb::Compare => "compare",
            Verb::Get => "get",
            Verb::Cancel => "cancel",
            Verb::Rollback => "rollback",
            Verb::Approve => "approve",
        };
        Self { verb, resource: "clusters", name: context.map(str::to_owned) }
    }

    /// Returns the permission to send a kubeconfig in a request.
    pub fn use_kubeconfigs() -> Self {
        Self { verb: "use", resource: "kubeconfigs", name: None }
    }

    pub(super) fn attributes(&self) -> ResourceAttributes {
        ResourceAttributes {
            group: Some(GROUP.to_owned()),
            verb: Some(self.verb.to_owned()),
            resource: Some(self.resource.to_owned()),
            name: self.name.clone(),
            ..ResourceAttributes::default()
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb, self.resource)?;
        self.name.as_ref().map_or(Ok(()), |name| write!(f, "/{name}"))
    }
}

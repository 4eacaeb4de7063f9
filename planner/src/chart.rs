//! Renders a Helm chart, for a cluster or without one. The planner does that for `Design.chart`,
//! and the command in its own process with the user's helm.
//!
//! helm gets no credentials. It reads the facts about a cluster from a `proxy`, and keeps releases
//! in memory, which also gives it a client that sends no object anywhere. With its usual client, a
//! dry run fails on every custom resource whose CRD is in the chart, and on every object that helm
//! does not own.
//!
//! `helm template` alone prints the `crds` folders, but has no notes and always revision 1. A dry
//! run of `helm install` or `helm upgrade` has the notes, the merged values and any revision.

mod cluster;
mod contents;
mod dependence;
mod discovery;
mod earlier_values;
mod error;
mod fingerprint;
mod history;
mod kept_rendering;
mod lookups;
pub(crate) mod mask;
mod output;
mod proxy;
mod renderer;
mod revision;
pub(crate) mod schema;
pub(crate) mod snapshot;
mod takeover;
mod template;
mod tokens;
pub mod values;
mod yaml;

pub(crate) use self::revision::deploys;
pub use self::{
    cluster::{Attempt, ClusterRendering, ClusterRequest, FromHelm, sources},
    earlier_values::ValueChoice,
    error::{Error, InputError},
    mask::refuse_masked_values,
    output::Api,
    renderer::{Chart, HelmInvocation, HelmRunner, Questions, Release, RenderOptions},
    revision::Services,
};

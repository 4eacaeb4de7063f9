//! The gRPC API of Switchyard and the code generated from it. Independent of the services that
//! implement it.
//!
//! The comments in the `.proto` files document every message; the generated types repeat them.

mod checks;
mod codes;
#[cfg(test)]
mod comments;
pub mod derived;
pub mod digest;
pub mod hooks;
mod kept;
mod lookups;
pub mod mask;
pub mod merge;
pub mod named_options;
pub mod options;
mod redact;
pub mod references;
mod request_digest;
mod results;
mod unknown;

use std::time::Duration;

pub use kept::{
    Kept, KeptDeployRequest, KeptDeployResponse, KeptStartRolloutRequest, KeptWatchRunResponse,
};
pub use redact::{presentable, userinfo, with_presentable_urls, without_userinfo};
pub use request_digest::request_digest;
#[cfg(test)]
pub(crate) use unknown::pool;
pub use unknown::unknown_fields;

/// Package `switchyard.v1`: the API of the planner and of the executor.
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    reason = "generated code is not held to our lints"
)]
pub mod v1 {
    tonic::include_proto!("switchyard.v1");
}

/// The executor's servers with [`Kept`] events, which are stored and sent to several clients, and
/// with [`KeptStartRolloutRequest`] and [`KeptDeployRequest`].
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    reason = "generated code is not held to our lints"
)]
pub mod serving {
    include!(concat!(env!("OUT_DIR"), "/serving/switchyard.v1.rs"));
}

/// Package `meshes`: the API of adapters, defined by Meshery.
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    reason = "generated code is not held to our lints"
)]
pub mod meshes {
    tonic::include_proto!("meshes");
}

/// Time limit of a step on the direct path, if the request has no `RunOptions.step_timeout`.
pub const DEFAULT_STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum time limit of a step (`RunOptions.step_timeout`).
pub const LONGEST_STEP: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Largest `Chart.values`, in bytes. Helm records the values of a release in one object, which has
/// this limit.
pub const MAX_CHART_VALUES: usize = 1024 * 1024;

/// Maximum number of distinct `lookup` calls of a chart on one cluster.
pub const MAX_LOOKUPS: usize = 1_000;

/// Maximum number of times that a chart is rendered for the results of its `lookup` calls. A call
/// whose arguments depend on an earlier result needs one more round.
pub const MAX_LOOKUP_ROUNDS: usize = 50;

/// The error for a chart that exceeds [`MAX_LOOKUP_ROUNDS`].
pub const TOO_MANY_LOOKUP_ROUNDS: &str = "the chart still looks up new objects after 50 renderings; \
                                          make fewer of its lookups depend on the results of others";

/// The default namespace of a request that names none.
pub const DEFAULT_NAMESPACE: &str = "default";

/// Number of revisions that Deploy and the command keep by default.
pub const DEFAULT_HISTORY: u32 = 10;

/// Annotation with which a user declares an object ready as soon as it is written.
pub const ASSUME_READY: &str = "switchyard.dev/assume-ready";

/// Highest value of `RunOptions.history_max`.
pub const MAX_HISTORY: u32 = 100;

/// Maximum number of steps in a plan, and so of objects in its input.
pub const MAX_STEPS: usize = 200_000;

/// Maximum length of `RunOptions.fleet_name`, in bytes.
pub const MAX_FLEET_NAME: usize = 253;

/// Maximum length of `RunOptions.app_version`, in bytes.
pub const MAX_APP_VERSION: usize = 253;

/// The label of a run that names its project, and the beginning of the other labels of a project. A
/// cluster's record keeps these through rollbacks, undeploys and partial runs.
pub const PROJECT_LABEL: &str = "switchyard.dev/project";

/// The label of a rollback that leaves a version because that has failed. The revision that it
/// replaces then no longer counts as deployed, so that no later rollback chooses it.
pub const REJECTS_LABEL: &str = "switchyard.dev/rejects";

/// Maximum number of stages of a rollout.
pub const MAX_STAGES: usize = 100;

/// Longest soak of a stage.
pub const LONGEST_SOAK: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Descriptors of both packages and their imports, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptor.bin"));

#[cfg(test)]
mod tests {
    use crate::pool;

    /// Code generators for other languages take the package of the generated code from these
    /// options.
    #[test]
    fn every_file_of_ours_names_its_packages() {
        let ours: Vec<_> =
            pool().files().filter(|file| file.package_name() == "switchyard.v1").collect();
        assert_eq!(ours.len(), 9);
        for file in ours {
            let options = file.file_descriptor_proto().options.clone().unwrap_or_default();
            assert!(
                options.go_package().ends_with("/switchyard/v1;switchyardv1"),
                "{}",
                file.name()
            );
            assert_eq!(options.java_package(), "dev.switchyard.v1", "{}", file.name());
            assert!(
                options.java_multiple_files() && options.csharp_namespace.is_some(),
                "{}",
                file.name()
            );
        }
    }
}

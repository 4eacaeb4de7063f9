//! Builds the executor from its flags, and serves it.

use std::{path::Path, sync::Arc, time::Duration};

use switchyard_service::{
    auth::Auth,
    peers::Peers,
    program,
    serve::{Drained, Listener, Server},
    shutdown::Shutdown,
};
use tokio::net::TcpListener;
use tonic::service::Routes;

use super::{
    config::{self, RunLock},
    flags::Flags,
    grpc,
};
use crate::{
    clients::{adapter::Adapters, addresses::Reach, prometheus::UnlistedUrlPolicy},
    engine::{self, callers::Callers, history::ProgramKind, rollouts::Rollouts},
    kubernetes::client::{access::Access, connector::Connector, impersonation},
};

/// Path of the method whose plan may carry the call's trace context.
const EXECUTE: &str = "/switchyard.v1.ExecutorService/Execute";

/// Paths of the methods that describe the executor, its runs and its rollouts, or stop one. They
/// are served until the end of a drain, when they are needed most.
const ABOUT_RUNS: [&str; 11] = [
    "/switchyard.v1.ExecutorService/GetCapabilities",
    "/switchyard.v1.ExecutorService/GetRun",
    "/switchyard.v1.ExecutorService/ListRuns",
    "/switchyard.v1.ExecutorService/WatchRun",
    "/switchyard.v1.ExecutorService/CancelRun",
    "/switchyard.v1.ExecutorService/GetRequest",
    "/switchyard.v1.ExecutorService/CancelRequest",
    "/switchyard.v1.RolloutService/GetRollout",
    "/switchyard.v1.RolloutService/ListRollouts",
    "/switchyard.v1.RolloutService/PauseRollout",
    "/switchyard.v1.RolloutService/AbortRollout",
];

/// Paths of the methods that clients poll. A trace for each call would bury those of the runs and
/// rollouts.
const POLLED: [&str; 12] = [
    "/switchyard.v1.DeploymentService/GetStatus",
    "/switchyard.v1.DeploymentService/ListDeployments",
    "/switchyard.v1.ExecutorService/GetCapabilities",
    "/switchyard.v1.ExecutorService/GetRun",
    "/switchyard.v1.ExecutorService/ListRuns",
    "/switchyard.v1.ExecutorService/WatchRun",
    "/switchyard.v1.ExecutorService/GetRequest",
    "/switchyard.v1.RolloutService/GetRollout",
    "/switchyard.v1.RolloutService/GetStageDiff",
    "/switchyard.v1.RolloutService/GetDeniedActions",
    "/switchyard.v1.RolloutService/ListRollouts",
    "/switchyard.v1.RolloutService/WatchRollout",
];

/// Paths of the methods that check what their caller may do. With authentication, any other is
/// denied.
const WITH_RULE: &[&str] = &[
    EXECUTE,
    "/switchyard.v1.ExecutorService/Deploy",
    "/switchyard.v1.DeploymentService/GetChartFacts",
    "/switchyard.v1.DeploymentService/GetCluster",
    "/switchyard.v1.DeploymentService/GetRevision",
    "/switchyard.v1.DeploymentService/GetStatus",
    "/switchyard.v1.DeploymentService/ListDeployments",
    "/switchyard.v1.ExecutorService/Compare",
    "/switchyard.v1.ExecutorService/GetCapabilities",
    "/switchyard.v1.ExecutorService/GetRun",
    "/switchyard.v1.ExecutorService/ListRuns",
    "/switchyard.v1.ExecutorService/WatchRun",
    "/switchyard.v1.ExecutorService/CancelRun",
    "/switchyard.v1.ExecutorService/GetRequest",
    "/switchyard.v1.ExecutorService/CancelRequest",
    "/switchyard.v1.RolloutService/StartRollout",
    "/switchyard.v1.RolloutService/WatchRollout",
    "/switchyard.v1.RolloutService/GetRollout",
    "/switchyard.v1.RolloutService/GetStageDiff",
    "/switchyard.v1.RolloutService/GetDeniedActions",
    "/switchyard.v1.RolloutService/ListRollouts",
    "/switchyard.v1.RolloutService/ApproveRollout",
    "/switchyard.v1.RolloutService/PauseRollout",
    "/switchyard.v1.RolloutService/ResumeRollout",
    "/switchyard.v1.RolloutService/AbortRollout",
];

/// Serves on `listener` until `shutdown` is requested and the drain has ended.
///
/// # Errors
///
/// Returns an error if a file named by a flag cannot be used, or if serving fails.
pub async fn run(
    flags: Flags,
    listener: TcpListener,
    shutdown: Shutdown,
) -> Result<Drained, program::Error> {
    serve(flags, listener.into(), None, None, shutdown).await
}

/// Like [`run`], with a planner on the same port, which Deploy then uses. `add_planner` adds
/// its services to the server, and returns them for calls within the process.
///
/// # Errors
///
/// As [`run`].
pub async fn run_with_planner(
    flags: Flags,
    listener: TcpListener,
    shutdown: Shutdown,
    add_planner: impl FnOnce(Server) -> (Server, Routes) + Send + 'static,
) -> Result<Drained, program::Error> {
    serve(flags, listener.into(), None, Some(Box::new(add_planner)), shutdown).await
}

/// Like [`run`], but `clusters` opens the connections to API servers. With that and a listener
/// in memory, the executor uses no socket, and a test can pause its time.
///
/// # Errors
///
/// As [`run`].
pub async fn run_with_connector(
    flags: Flags,
    listener: Listener,
    clusters: Connector,
    shutdown: Shutdown,
) -> Result<Drained, program::Error> {
    serve(flags, listener, Some(clusters), None, shutdown).await
}

type AddPlanner = Box<dyn FnOnce(Server) -> (Server, Routes) + Send>;

/// Returns the planner of `--planner`, if that names one.
fn remote_planner(
    address: Option<String>,
    files: grpc::TlsFiles,
) -> Result<Option<grpc::RemotePlanner>, program::Error> {
    // Templates of Deployments set variables that are not used to the empty string.
    let Some(address) = address.filter(|address| !address.is_empty()) else { return Ok(None) };
    let planner = grpc::RemotePlanner::new(&address, files)
        .map_err(|why| program::Error::usage(format!("--planner: {why}")))?;

    // Only Deploy needs these files, so the other methods are served without them.
    if let Some(trouble) = planner.trouble() {
        tracing::warn!(%trouble, "Deploy is refused until --planner can be used");
    }
    Ok(Some(planner))
}

async fn serve(
    flags: Flags,
    listener: Listener,
    clusters: Option<Connector>,
    add_planner: Option<AddPlanner>,
    shutdown: Shutdown,
) -> Result<Drained, program::Error> {
    let Flags {
        serve,
        kubeconfig,
        deny_request_kubeconfigs,
        deny_private_addresses,
        max_in_flight,
        max_runs,
        max_plan_bytes,
        plan_timeout,
        lock_namespace: namespace,
        run_lock,
        in_every_namespace,
        helm,
        adapter_allow,
        adapter_ca,
        adapter_cert,
        adapter_key,
        health_rules,
        prometheus_config,
        webhooks,
        store,
        store_key_file,
        retention,
        restored_at,
        planner,
        planner_ca,
        planner_cert,
        planner_key,
        planner_timeout,
        auth,
        impersonate,
        max_runs_per_caller,
    } = flags;
    let address = listener.address().map_err(program::Error::failed)?;
    let peers = Peers::of_executor(&serve, auth.auth_cluster.is_some(), address)
        .map_err(|error| program::Error::usage(error.to_string()))?;

    let tls = config::adapter_tls(
        adapter_ca.as_deref(),
        adapter_cert.as_deref().zip(adapter_key.as_deref()),
    )?;
    let reach = if deny_private_addresses { Reach::Public } else { Reach::NoLinkLocal };
    let access =
        Access::new(kubeconfig.as_deref(), deny_request_kubeconfigs, reach).map_err(|error| {
            let path = kubeconfig.as_deref().unwrap_or(Path::new(""));
            config::unusable_file("--kubeconfig", path, error)
        })?;
    let access = access.with_connector(clusters);
    let auth = Auth::new(&auth, kubeconfig.as_deref()).await?;
    let impersonate = impersonate.unwrap_or(auth.is_some());
    if auth.is_none() && (impersonate || max_runs_per_caller.is_some()) {
        return Err(program::Error::usage(
            "--impersonate and --max-runs-per-caller require --auth-cluster",
        ));
    }
    if impersonate && impersonation::is_denied_everywhere(&access).await {
        return Err(program::Error::usage(
            "with --auth-cluster, the executor acts as its callers, but none of its clusters lets \
             it: grant it the verb `impersonate` on their users or serviceaccounts and on their \
             groups, or give --impersonate=false to let callers use the executor's own rights",
        ));
    }

    let files = grpc::TlsFiles { ca: planner_ca, cert: planner_cert, key: planner_key };
    let planner = remote_planner(planner, files)?;
    let helm = config::helm(helm)?;
    let rules = config::health_rules(health_rules.as_deref())?;
    let prometheus = config::prometheus(prometheus_config.as_deref(), UnlistedUrlPolicy::Refused)?;
    let webhooks = config::webhooks(webhooks.as_deref())?;
    let url = store.as_ref().map(|url| url.0.as_str());
    let mut history =
        config::history(url, store_key_file.as_deref(), retention, ProgramKind::Server, webhooks)
            .await?;
    if let Some(history) = &mut history {
        history.restored_at = restored_at;
    }
    // Failing to remove old folders must not prevent the start.
    tokio::task::spawn_blocking(switchyard_service::helm::sweep).await.ok();
    for trouble in access.problems() {
        tracing::warn!(trouble, "a context of --kubeconfig cannot be used");
    }

    let server = Server::new(&serve, shutdown.clone()).peers(peers).auth(auth.clone(), WITH_RULE);
    let max_bytes = serve.max_message_bytes();
    let (server, planner) = if let Some(add_planner) = add_planner {
        let (server, routes) = add_planner(server);
        (server, Some(grpc::PlannerClient::in_process(routes, planner_timeout, max_bytes)))
    } else {
        let client = |remote| grpc::PlannerClient::remote(remote, planner_timeout, max_bytes);
        (server, planner.map(client))
    };

    let engine = engine::open(engine::Config {
        access,
        adapters: Adapters::new(tls, adapter_allow.clone(), reach),
        adapter_allow,
        helm,
        prometheus,
        rules,
        default_objects: in_every_namespace.into_iter().collect(),
        lock_namespace: (run_lock == RunLock::Lease).then_some(namespace),
        max_runs: max_runs.into(),
        max_in_flight: max_in_flight.map(usize::from),
        budget: server.budget(),
        shutdown,
        grace: serve.grace_period(),
        history,
        callers: Callers::new(auth, impersonate, max_runs_per_caller.map(usize::from)),
    });
    let incoming = grpc::Incoming::new(engine.clone(), max_plan_bytes.bytes(), plan_timeout);
    let deployments = grpc::Deployments::server(engine.clone(), max_bytes, max_plan_bytes.bytes());
    // The drain waits for streams as it does for runs.
    let tasks = engine.tasks.clone();
    let (service, rollout_service) = grpc::Executor::servers(
        engine.clone(),
        Arc::default(),
        Arc::new(incoming),
        Rollouts::open(&engine),
        planner,
        tasks.clone(),
        max_bytes,
    );
    let server = server.add(deployments).add(rollout_service);
    let server = ABOUT_RUNS.into_iter().fold(server, Server::to_the_end);
    let server = POLLED.into_iter().fold(server, Server::polled);
    let drained = server
        .add(service)
        .parent_in_first_message(EXECUTE)
        .tasks(tasks)
        .serve_on(listener)
        .await?;
    // A database that does not respond must not delay the exit.
    tokio::time::timeout(Duration::from_secs(1), engine.close_store()).await.ok();
    Ok(drained)
}

//! What each caller gets from each method on each cluster, over gRPC and gRPC-Web.

use std::collections::BTreeSet;

use prost::Message;
use prost_reflect::DescriptorPool;
use switchyard_proto::v1::{
    AbortRolloutRequest, CancelRunRequest, DeploymentFilter, ExecuteRequest, GetRunRequest, ListDeploymentsRequest,
    ListRunsRequest, StartRolloutRequest, StoredPlan, StoredRevision, Verdict, WatchRunRequest, execute_request::Part,
};
use switchyard_tests::{
    client,
    plan::Draft,
    programs::Program,
    rollout::Rollout,
    work::{Shape, Work},
};

use super::{
    stage::{DENIED, Stage, UNAUTHENTICATED, UNKNOWN, connect, is, parts, run},
    wire::{Call, Protocol, WEB},
};

/// The callers after the first, who has no token: account, verbs and contexts (none: all).
const TENANTS: [(&str, &[&str], &[&str]); 5] = [
    ("nobody", &[], &[]),
    ("team-east", &["deploy", "undeploy", "compare"], &["east"]),
    ("team-west", &["deploy"], &["west"]),
    ("auditor", &["get", "compare"], &[]),
    ("on-call", &["get", "cancel"], &["east"]),
];

/// A method, its request, and the results on east and on west. Results have a letter for each caller: `+` OK, `-` OK but
/// without the run, `U` UNAUTHENTICATED, `D` PERMISSION_DENIED, `N` NOT_FOUND, `I` the revision does not exist.
/// The run is that of the cluster's team. So is the rollout, which has ended: `E` is the refusal for that, after the check of permissions.
const ROWS: &[(&str, Ask, [&str; 2])] = &[
    ("switchyard.v1.ExecutorService/Execute", Ask::Deploy, ["UD+DDD", "UDD+DD"]),
    ("switchyard.v1.ExecutorService/Execute", Ask::Undeploy, ["UD+DDD", "UDDDDD"]),
    ("switchyard.v1.ExecutorService/Execute", Ask::DryRun, ["UD+D+D", "UDDD+D"]),
    ("switchyard.v1.ExecutorService/Execute", Ask::Revision, ["UDIDDD", "UDDIDD"]),
    ("switchyard.v1.ExecutorService/Compare", Ask::Deploy, ["UD+D+D", "UDDD+D"]),
    ("switchyard.v1.ExecutorService/WatchRun", Ask::Watch, ["UN+N++", "UNN++N"]),
    ("switchyard.v1.ExecutorService/GetRun", Ask::Get, ["UN+N++", "UNN++N"]),
    ("switchyard.v1.ExecutorService/ListRuns", Ask::List, ["U-+-++", "U--++-"]),
    ("switchyard.v1.ExecutorService/CancelRun", Ask::Cancel, ["UN+ND+", "UNN+DN"]),
    ("switchyard.v1.ExecutorService/GetCapabilities", Ask::Nothing, ["U+++++"; 2]),
    ("switchyard.v1.DeploymentService/ListDeployments", Ask::Deployments, ["UD+D++", "UDDD+D"]),
    ("switchyard.v1.DeploymentService/GetStatus", Ask::Deployments, ["UD+D++", "UDDD+D"]),
    // Requests about rollouts have their id or page size in the same field as those about runs.
    ("switchyard.v1.RolloutService/StartRollout", Ask::Rollout, ["UD+DDD", "UDD+DD"]),
    ("switchyard.v1.RolloutService/WatchRollout", Ask::Get, ["UN+N++", "UNN++N"]),
    ("switchyard.v1.RolloutService/GetRollout", Ask::Get, ["UN+N++", "UNN++N"]),
    ("switchyard.v1.RolloutService/ListRollouts", Ask::List, ["U-+-++", "U--++-"]),
    ("switchyard.v1.RolloutService/ApproveRollout", Ask::Get, ["UNDNDD", "UNNDDN"]),
    ("switchyard.v1.RolloutService/PauseRollout", Ask::Get, ["UNENDE", "UNNEDN"]),
    ("switchyard.v1.RolloutService/ResumeRollout", Ask::Get, ["UNENDD", "UNNEDN"]),
    ("switchyard.v1.RolloutService/AbortRollout", Ask::Get, ["UNENDE", "UNNEDN"]),
    ("switchyard.v1.PlannerService/Plan", Ask::Plan, ["U+++++"; 2]),
    ("switchyard.v1.PlannerService/GetCapabilities", Ask::Nothing, ["U+++++"; 2]),
    ("switchyard.v1.RegistryService/ListModels", Ask::Nothing, ["U+++++"; 2]),
    ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Ask::Services, ["U+++++"; 2]),
    ("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Ask::Services, ["U+++++"; 2]),
    ("grpc.health.v1.Health/Check", Ask::Nothing, ["++++++"; 2]),
];

#[derive(Debug, Clone, Copy)]
enum Ask {
    Deploy,
    Undeploy,
    DryRun,
    Revision,
    Rollout,
    Deployments,
    Watch,
    Get,
    List,
    Cancel,
    Plan,
    Services,
    Nothing,
}

impl Ask {
    fn messages(self, stage: &Stage, cluster: &str, run_id: &str) -> Vec<Vec<u8>> {
        let execute = |draft: Draft| {
            draft.seal().into_parts().map(|part| ExecuteRequest { part: Some(part) }.encode_to_vec()).collect()
        };
        let run_id = run_id.to_owned();
        vec![match self {
            Self::Deploy => return execute(stage.draft(&[cluster])),
            Self::Undeploy => return execute(stage.draft(&[cluster]).undeploy()),
            Self::DryRun => return execute(stage.draft(&[cluster]).dry_run()),
            Self::Rollout => {
                return stage
                    .rollout(cluster)
                    .into_iter()
                    .map(|it| StartRolloutRequest { part: Some(it) }.encode_to_vec())
                    .collect();
            }
            Self::Revision => {
                let (design_id, namespace) = ("none".to_owned(), "default".to_owned());
                let revision = Some(StoredRevision { design_id, namespace, number: 1, clusters: vec![cluster.into()] });
                let stored = StoredPlan { revision, dry_run: true, ..Default::default() };
                ExecuteRequest { part: Some(Part::Stored(stored)) }.encode_to_vec()
            }
            // The request of GetStatus has the same field.
            Self::Deployments => {
                let filter =
                    DeploymentFilter { clusters: vec![cluster.into()], name: "none".into(), ..Default::default() };
                ListDeploymentsRequest { filter: Some(filter) }.encode_to_vec()
            }
            Self::Watch => WatchRunRequest { run_id, after_sequence: 0 }.encode_to_vec(),
            Self::Get => GetRunRequest { run_id }.encode_to_vec(),
            Self::List => ListRunsRequest { page_size: 100, ..Default::default() }.encode_to_vec(),
            Self::Cancel => CancelRunRequest { run_id, reason: String::new() }.encode_to_vec(),
            Self::Plan => {
                let work = Work { namespace: "default".to_owned(), objects: 1, shape: Shape::Fan };
                client::deploy(work.design(), &[cluster]).encode_to_vec()
            }
            // An empty `list_services`, which is field 7.
            Self::Services => vec![7 << 3 | 2, 0],
            Self::Nothing => Vec::new(),
        }]
    }

    fn is_about_a_run(self) -> bool {
        matches!(self, Self::Watch | Self::Get | Self::List | Self::Cancel)
    }
}

#[test]
fn every_method_has_a_row() {
    let pool = DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut methods = BTreeSet::new();
    for service in pool.services().filter(|service| service.full_name().starts_with("switchyard.")) {
        methods.extend(service.methods().map(|method| format!("{}/{}", service.full_name(), method.name())));
    }
    let rows = ROWS.iter().map(|row| row.0.to_owned()).filter(|method| method.starts_with("switchyard."));
    assert_eq!(rows.collect::<BTreeSet<_>>(), methods);
}

#[tokio::test]
async fn each_caller_gets_what_rbac_allows() {
    let stage = Stage::set().await;
    let planner = stage.start(Program::Planner.prepare().arg(WEB)).await;
    let executor = stage.start(Program::Executor.prepare().arg(WEB)).await;
    let with_store = stage.start(stage.storing(Program::Executor.prepare().arg(WEB))).await;
    let (mut tenants, mut headers) = (Vec::new(), vec![None]);
    for (account, verbs, contexts) in TENANTS {
        let tenant = stage.tenant(account, verbs, contexts).await;
        headers.push(Some(format!("Bearer {}", tenant.token)));
        tenants.push(tenant);
    }
    let mut wrong = Vec::new();
    for (column, (cluster, team)) in [("east", &tenants[1]), ("west", &tenants[2])].into_iter().enumerate() {
        let outcome = run(&connect(&executor, team).await, parts("", &stage.draft(&[cluster]))).await.unwrap();
        assert_eq!((outcome.verdict(), &outcome.started().unwrap().caller), (Verdict::Succeeded, &team.name));
        let client = connect(&with_store, team).await;
        let mut rollout = Rollout::start(&client, stage.rollout(cluster)).await.unwrap();
        client
            .rollouts()
            .abort_rollout(AbortRolloutRequest { rollout_id: rollout.id.clone(), ..Default::default() })
            .await
            .unwrap();
        rollout.until(|_| false).await.unwrap();
        for &(method, ask, expected) in ROWS {
            let (executor, run_id) = if method.contains("Rollout") {
                (&with_store, &rollout.id)
            } else {
                (&executor, &outcome.summary.run_id)
            };
            let is_planners = method.contains("Planner") || method.contains("Registry");
            let services = [(&planner, is_planners), (executor, !is_planners)];
            for (service, _) in services.into_iter().filter(|(_, serves)| *serves || method.starts_with("grpc.")) {
                for protocol in [Protocol::Grpc, Protocol::Web] {
                    let mut results = String::new();
                    for header in &headers {
                        let call =
                            Call { address: service.address(), protocol, method, authorization: header.as_deref() };
                        results += &match call.send(ask.messages(&stage, cluster, run_id)).await {
                            Ok(bytes) if ask.is_about_a_run() && !String::from_utf8_lossy(&bytes).contains(run_id) => {
                                "-".to_owned()
                            }
                            Ok(_) => "+".to_owned(),
                            Err(status) if is(&status, UNAUTHENTICATED) => "U".to_owned(),
                            Err(status) if is(&status, DENIED) => "D".to_owned(),
                            Err(status) if is(&status, UNKNOWN) || is(&status, (UNKNOWN.0, "ROLLOUT_UNKNOWN")) => {
                                "N".to_owned()
                            }
                            Err(status) if status.message().contains("the rollout has ended") => "E".to_owned(),
                            Err(status) if status.message().contains("has no revision 1") => "I".to_owned(),
                            Err(status) => format!("({status})"),
                        };
                    }
                    if results != expected[column] {
                        wrong.push(format!(
                            "{method} {ask:?} on {cluster}, {protocol:?}: {results}, not {}",
                            expected[column]
                        ));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

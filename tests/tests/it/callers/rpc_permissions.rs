//! What each caller gets from each method on each cluster, over gRPC and gRPC-Web.

use std::collections::BTreeSet;

use prost::Message;
use prost_reflect::DescriptorPool;
use switchyard_proto::v1::{
    AbortRolloutRequest, CancelRunRequest, DeployRequest, DeploymentFilter, ExecuteRequest,
    GetChartFactsRequest, GetClusterRequest, GetRequestRequest, GetRevisionRequest, GetRunRequest,
    GetStageDiffRequest, ListDeploymentsRequest, ListRunsRequest, NamedDeployment,
    StartRolloutRequest, StoredPlan, StoredRevision, Verdict, WatchRunRequest,
    execute_request::Part,
};
use switchyard_tests::{
    client,
    harness::design::Design,
    plan::Draft,
    programs::{self, Program},
    rollout::Rollout,
    work::{Shape, Work},
};
use tonic::Status;

use self::Gets::{Allowed, Denied, HasEnded, LeftOut, NoRevision, NotFound, Unauthenticated};
use super::{
    fixture::{AuthFixture, DENIED, UNAUTHENTICATED, UNKNOWN, connect, is, parts, run},
    raw_calls::{Call, Protocol, WEB},
};

const NOBODY: &str = "nobody";
const TEAM_EAST: &str = "team-east";
const TEAM_WEST: &str = "team-west";
/// A second team with the permissions of the first on the same cluster.
const NEIGHBOUR: &str = "neighbour";
const AUDITOR: &str = "auditor";
const ON_CALL: &str = "on-call";

/// Account, verbs and contexts (none: all).
const TENANTS: [(&str, &[&str], &[&str]); 6] = [
    (NOBODY, &[], &[]),
    (TEAM_EAST, &["deploy", "undeploy", "compare"], &["east"]),
    (TEAM_WEST, &["deploy"], &["west"]),
    (NEIGHBOUR, &["deploy", "undeploy", "compare"], &["east"]),
    (AUDITOR, &["get", "compare"], &[]),
    (ON_CALL, &["get", "cancel"], &["east"]),
];

/// The only method that a caller without a token may call.
const HEALTH: &str = "grpc.health.v1.Health/Check";

/// What a caller gets.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Gets {
    Allowed,
    /// The call succeeds, but the response does not have the run or the rollout.
    LeftOut,
    Unauthenticated,
    Denied,
    NotFound,
    /// The call has passed the check of permissions, and is refused because the revision does not
    /// exist.
    NoRevision,
    /// The call has passed the check of permissions, and is refused because the rollout has ended.
    HasEnded,
}

/// What the tenants get from some methods. On each cluster, the run and the rollout are those of
/// the cluster's team.
struct Row {
    methods: &'static [&'static str],
    ask: Ask,
    east: &'static [(&'static str, Gets)],
    west: &'static [(&'static str, Gets)],
    /// What every tenant gets who is not named for the cluster.
    others: Gets,
}

/// Requests about rollouts have their id or page size in the same field as those about runs, so one
/// `Ask` serves both.
const ROWS: &[Row] = &[
    Row {
        methods: &["switchyard.v1.ExecutorService/Deploy"],
        ask: Ask::PlanAndDeploy,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed)],
        west: &[(TEAM_WEST, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Execute"],
        ask: Ask::Deploy,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed)],
        west: &[(TEAM_WEST, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Execute"],
        ask: Ask::Undeploy,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed)],
        west: &[],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Execute"],
        ask: Ask::DryRun,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed), (AUDITOR, Allowed)],
        west: &[(AUDITOR, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Execute"],
        ask: Ask::Revision,
        east: &[(TEAM_EAST, NoRevision), (NEIGHBOUR, NoRevision)],
        west: &[(TEAM_WEST, NoRevision)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Deploy"],
        ask: Ask::Rollback,
        east: &[(TEAM_EAST, NoRevision), (NEIGHBOUR, NoRevision)],
        west: &[(TEAM_WEST, NoRevision)],
        others: Denied,
    },
    Row {
        methods: &[
            "switchyard.v1.ExecutorService/GetRequest",
            "switchyard.v1.ExecutorService/CancelRequest",
        ],
        ask: Ask::Request,
        east: &[(TEAM_EAST, Allowed)],
        west: &[(TEAM_WEST, Allowed)],
        others: LeftOut,
    },
    Row {
        methods: &["switchyard.v1.DeploymentService/GetRevision"],
        ask: Ask::Content,
        east: &[(TEAM_EAST, NoRevision), (NEIGHBOUR, NoRevision)],
        west: &[(TEAM_WEST, NoRevision)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/Compare"],
        ask: Ask::Deploy,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed), (AUDITOR, Allowed)],
        west: &[(AUDITOR, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/WatchRun"],
        ask: Ask::Watch,
        east: &[(TEAM_EAST, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Allowed)],
        others: NotFound,
    },
    Row {
        methods: &[
            "switchyard.v1.ExecutorService/GetRun",
            "switchyard.v1.RolloutService/WatchRollout",
            "switchyard.v1.RolloutService/GetRollout",
        ],
        ask: Ask::Get,
        east: &[(TEAM_EAST, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Allowed)],
        others: NotFound,
    },
    Row {
        methods: &[
            "switchyard.v1.ExecutorService/ListRuns",
            "switchyard.v1.RolloutService/ListRollouts",
        ],
        ask: Ask::List,
        east: &[(TEAM_EAST, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Allowed)],
        others: LeftOut,
    },
    Row {
        methods: &["switchyard.v1.ExecutorService/CancelRun"],
        ask: Ask::Cancel,
        east: &[(TEAM_EAST, Allowed), (AUDITOR, Denied), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Denied)],
        others: NotFound,
    },
    Row {
        methods: &[
            "switchyard.v1.ExecutorService/GetCapabilities",
            "switchyard.v1.PlannerService/GetCapabilities",
            "switchyard.v1.RegistryService/ListModels",
        ],
        ask: Ask::Nothing,
        east: &[],
        west: &[],
        others: Allowed,
    },
    Row {
        methods: &[
            "switchyard.v1.DeploymentService/ListDeployments",
            "switchyard.v1.DeploymentService/GetStatus",
        ],
        ask: Ask::Deployments,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(AUDITOR, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.DeploymentService/GetChartFacts"],
        ask: Ask::ChartFacts,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.DeploymentService/GetCluster"],
        ask: Ask::Cluster,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(AUDITOR, Allowed)],
        others: Denied,
    },
    Row {
        methods: &[
            "switchyard.v1.RolloutService/GetStageDiff",
            "switchyard.v1.RolloutService/GetDeniedActions",
        ],
        ask: Ask::StageDiff,
        east: &[(TEAM_EAST, Allowed), (AUDITOR, Allowed), (ON_CALL, Allowed)],
        west: &[(TEAM_WEST, Allowed), (AUDITOR, Allowed)],
        others: NotFound,
    },
    Row {
        methods: &["switchyard.v1.RolloutService/StartRollout"],
        ask: Ask::Rollout,
        east: &[(TEAM_EAST, Allowed), (NEIGHBOUR, Allowed)],
        west: &[(TEAM_WEST, Allowed)],
        others: Denied,
    },
    Row {
        methods: &["switchyard.v1.RolloutService/ApproveRollout"],
        ask: Ask::Get,
        east: &[(TEAM_EAST, Denied), (AUDITOR, Denied), (ON_CALL, Denied)],
        west: &[(TEAM_WEST, Denied), (AUDITOR, Denied)],
        others: NotFound,
    },
    Row {
        methods: &[
            "switchyard.v1.RolloutService/PauseRollout",
            "switchyard.v1.RolloutService/AbortRollout",
        ],
        ask: Ask::Get,
        east: &[(TEAM_EAST, HasEnded), (AUDITOR, Denied), (ON_CALL, HasEnded)],
        west: &[(TEAM_WEST, HasEnded), (AUDITOR, Denied)],
        others: NotFound,
    },
    Row {
        methods: &["switchyard.v1.RolloutService/ResumeRollout"],
        ask: Ask::Get,
        east: &[(TEAM_EAST, HasEnded), (AUDITOR, Denied), (ON_CALL, Denied)],
        west: &[(TEAM_WEST, HasEnded), (AUDITOR, Denied)],
        others: NotFound,
    },
    Row {
        methods: &["switchyard.v1.PlannerService/Plan"],
        ask: Ask::Plan,
        east: &[],
        west: &[],
        others: Allowed,
    },
    Row {
        methods: &[
            "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
            "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        ],
        ask: Ask::Services,
        east: &[],
        west: &[],
        others: Allowed,
    },
    Row { methods: &[HEALTH], ask: Ask::Nothing, east: &[], west: &[], others: Allowed },
];

impl Row {
    /// `account` is `None` for the caller without a token.
    fn expected(&self, method: &str, cluster: &str, account: Option<&str>) -> Gets {
        let Some(account) = account else {
            return if method == HEALTH { Allowed } else { Unauthenticated };
        };
        let named = if cluster == "east" { self.east } else { self.west };
        named.iter().find(|(name, _)| *name == account).map_or(self.others, |(_, gets)| *gets)
    }
}

/// Returns the status itself if it is none that the table has.
fn classify(response: Result<Vec<u8>, Status>, ask: Ask, run_id: &str) -> Result<Gets, String> {
    Ok(match response {
        Ok(bytes) if ask.is_about_a_run() && !String::from_utf8_lossy(&bytes).contains(run_id) => {
            LeftOut
        }
        Ok(_) => Allowed,
        Err(status) if is(&status, UNAUTHENTICATED) => Unauthenticated,
        Err(status) if is(&status, DENIED) => Denied,
        Err(status) if is(&status, UNKNOWN) || is(&status, (UNKNOWN.0, "ROLLOUT_UNKNOWN")) => {
            NotFound
        }
        Err(status) if status.message().contains("the rollout has ended") => HasEnded,
        Err(status) if status.message().contains("has no revision 1") => NoRevision,
        Err(status) if status.message().contains("has no deployment none") => NoRevision,
        Err(status) => return Err(status.to_string()),
    })
}

#[derive(Debug, Clone, Copy)]
enum Ask {
    PlanAndDeploy,
    Deploy,
    Undeploy,
    DryRun,
    Revision,
    Rollback,
    Request,
    Content,
    Rollout,
    Deployments,
    Cluster,
    ChartFacts,
    StageDiff,
    Watch,
    Get,
    List,
    Cancel,
    Plan,
    Services,
    Nothing,
}

impl Ask {
    fn messages(self, fixture: &AuthFixture, cluster: &str, run_id: &str) -> Vec<Vec<u8>> {
        let execute = |draft: Draft| {
            draft
                .seal()
                .into_parts()
                .map(|part| ExecuteRequest { part: Some(part) }.encode_to_vec())
                .collect()
        };
        let run_id = run_id.to_owned();
        let revision = Some(StoredRevision {
            design_id: "none".into(),
            namespace: "default".into(),
            number: 1,
            clusters: vec![cluster.into()],
        });
        vec![match self {
            Self::PlanAndDeploy => {
                let name = uuid::Uuid::new_v4().to_string();
                let design = Design::new().config_map(&name, fixture.tenants.namespace(), &[]);
                let plan = Some(client::deploy(design.text(), &[cluster]));
                DeployRequest { plan, ..Default::default() }.encode_to_vec()
            }
            Self::Content => GetRevisionRequest { revision, ..Default::default() }.encode_to_vec(),
            Self::Deploy => return execute(fixture.draft(&[cluster])),
            Self::Undeploy => return execute(fixture.draft(&[cluster]).undeploy()),
            Self::DryRun => return execute(fixture.draft(&[cluster]).dry_run()),
            Self::Rollout => {
                return fixture
                    .rollout(cluster)
                    .into_iter()
                    .map(|part| StartRolloutRequest { part: Some(part) }.encode_to_vec())
                    .collect();
            }
            Self::Revision => {
                let stored = StoredPlan { revision, dry_run: true, ..Default::default() };
                ExecuteRequest { part: Some(Part::Stored(stored)) }.encode_to_vec()
            }
            Self::Rollback => {
                let clusters = vec![cluster.into()];
                let deployment =
                    Some(NamedDeployment { name: "none".into(), clusters, ..Default::default() });
                let rollback = Some(StoredPlan { deployment, dry_run: true, ..Default::default() });
                DeployRequest { rollback, ..Default::default() }.encode_to_vec()
            }
            // The request of CancelRequest has the same field.
            Self::Request => GetRequestRequest { request_id: cluster.into() }.encode_to_vec(),
            // The request of GetStatus has the same field.
            Self::Deployments => {
                let filter = DeploymentFilter {
                    clusters: vec![cluster.into()],
                    name: "none".into(),
                    ..Default::default()
                };
                ListDeploymentsRequest { filter: Some(filter), ..Default::default() }
                    .encode_to_vec()
            }
            Self::ChartFacts => {
                let name = "none".into();
                GetChartFactsRequest { cluster: cluster.into(), name, ..Default::default() }
                    .encode_to_vec()
            }
            Self::Cluster => {
                GetClusterRequest { cluster: cluster.into(), access: None }.encode_to_vec()
            }
            Self::StageDiff => {
                GetStageDiffRequest { rollout_id: run_id, stage: "all".into() }.encode_to_vec()
            }
            Self::Watch => WatchRunRequest { run_id, after_sequence: 0 }.encode_to_vec(),
            Self::Get => GetRunRequest { run_id, ..Default::default() }.encode_to_vec(),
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
        matches!(self, Self::Watch | Self::Get | Self::List | Self::Cancel | Self::Request)
    }
}

#[test]
fn every_method_has_a_row() {
    let pool = DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut methods = BTreeSet::new();
    for service in pool.services().filter(|service| service.full_name().starts_with("switchyard."))
    {
        methods.extend(
            service.methods().map(|method| format!("{}/{}", service.full_name(), method.name())),
        );
    }
    let rows = ROWS
        .iter()
        .flat_map(|row| row.methods)
        .map(|method| method.to_string())
        .filter(|method| method.starts_with("switchyard."));
    assert_eq!(rows.collect::<BTreeSet<_>>(), methods);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn each_caller_gets_what_rbac_allows() {
    let fixture = AuthFixture::new().await;
    let planner = fixture.start(Program::Planner.prepare().arg(WEB)).await;
    let executor = Program::Executor.prepare().arg(WEB).arg("--planner").arg(planner.url());
    let executor = fixture.start(executor).await;
    // Both services in one process, which has to check the calls of both.
    let serve = programs::serve(fixture.folder.path());
    let with_store = fixture.start(fixture.storing(serve.arg(WEB))).await;
    let mut tenants = Vec::new();
    let mut callers = vec![(None, None)];
    for (account, verbs, contexts) in TENANTS {
        let tenant = fixture.tenant(account, verbs, contexts).await;
        callers.push((Some(account), Some(format!("Bearer {}", tenant.token))));
        tenants.push(tenant);
    }
    let mut wrong = Vec::new();
    for (cluster, team) in [("east", &tenants[1]), ("west", &tenants[2])] {
        let outcome =
            run(&connect(&executor, team).await, parts(cluster, &fixture.draft(&[cluster])))
                .await
                .unwrap();
        assert_eq!(
            (outcome.verdict(), &outcome.started().unwrap().caller),
            (Verdict::Succeeded, &team.name)
        );
        let client = connect(&with_store, team).await;
        let mut rollout = Rollout::start(&client, fixture.rollout(cluster)).await.unwrap();
        client
            .rollouts()
            .abort_rollout(AbortRolloutRequest {
                rollout_id: rollout.id.clone(),
                ..Default::default()
            })
            .await
            .unwrap();
        rollout.until(|_| false).await.unwrap();
        for (row, &method) in
            ROWS.iter().flat_map(|row| row.methods.iter().map(move |method| (row, method)))
        {
            let (executor, run_id) = if method.contains("Rollout") {
                (&with_store, &rollout.id)
            } else {
                (&executor, &outcome.summary.run_id)
            };
            let is_planners = method.contains("Planner") || method.contains("Registry");
            let services =
                [(&planner, is_planners), (&with_store, is_planners), (executor, !is_planners)];
            for (service, _) in
                services.into_iter().filter(|(_, serves)| *serves || method.starts_with("grpc."))
            {
                for protocol in [Protocol::Grpc, Protocol::Web] {
                    for (account, header) in &callers {
                        let call = Call {
                            address: service.address(),
                            protocol,
                            method,
                            authorization: header.as_deref(),
                        };
                        let got = classify(
                            call.send(row.ask.messages(&fixture, cluster, run_id)).await,
                            row.ask,
                            run_id,
                        );
                        let expected = row.expected(method, cluster, *account);
                        if got != Ok(expected) {
                            let case = format!(
                                "{method} {:?} on {cluster}, {protocol:?}, as {account:?}",
                                row.ask
                            );
                            wrong.push(format!("{case}: {got:?}, not {expected:?}"));
                        }
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

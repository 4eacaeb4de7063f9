//! A record belongs to the callers who may write its objects, although the executor writes the
//! Leases of the callers that it impersonates.

use std::sync::Arc;

use futures::TryStreamExt as _;
use serde_json::Value;
use switchyard_proto::v1::{
    self, DeploymentState, Existing, Operation, PlanRequest, Prune, RunOptions, Verdict,
};
use switchyard_tests::{
    client::{self, Client, Outcome},
    fault::{Fault, Gate, Rule},
    harness::{
        api::ClusterApi,
        objects::{config_map, documents, with},
        request::with_options,
        services::shared_planner,
        wait::within,
    },
    programs::{Program, Running},
    sandbox::Sandbox,
};
use tonic::Status;

use super::fixture::AuthFixture;

/// An executor that impersonates its callers. All of them use one name for their deployments.
struct Platform {
    fixture: AuthFixture,
    executor: Running,
    planner: Arc<Running>,
    api: ClusterApi,
}

/// A caller with the rights that the manual gives to a team.
struct Team {
    client: Client,
    namespace: String,
    name: String,
}

impl Platform {
    async fn new() -> Self {
        let fixture = AuthFixture::new().await;
        let executor = fixture.start(Program::Executor.prepare().arg("--impersonate")).await;
        let api = Sandbox::shared().await.unwrap().east().api().await;
        Self { fixture, executor, planner: shared_planner().await, api }
    }

    async fn team(&self, account: &str) -> Team {
        let east = Sandbox::shared().await.unwrap().east();
        let namespace = east.namespace_for(account).await.unwrap();
        let tenant = self.fixture.tenant(account, &["deploy", "undeploy", "compare"], &[]).await;

        let verbs = ["get", "list", "watch", "create", "patch", "delete"];
        let grant =
            |verbs, group, kinds| east.grant_in(&namespace, &tenant.name, verbs, group, kinds);
        grant(&verbs, "", &["configmaps", "secrets", "pods"]).await.unwrap();
        grant(&["list"], "coordination.k8s.io", &["leases"]).await.unwrap();

        let client = Client::connect(&self.planner.url(), &self.executor.url()).await.unwrap();
        let name = self.fixture.tenants.namespace().to_owned();
        Team { client: client.with_token(&tenant.token), namespace, name }
    }
}

impl Team {
    fn object(&self, version: &str) -> Value {
        with(&config_map(&self.namespace, "app"), "data key", version)
    }

    fn request(&self, default_namespace: &str, objects: &[&Value]) -> PlanRequest {
        PlanRequest {
            name: self.name.clone(),
            without_revisions: false,
            options: Some(RunOptions {
                default_namespace: default_namespace.into(),
                ..RunOptions::default()
            }),
            ..client::deploy(documents(objects.iter().copied()), &["east"])
        }
    }

    async fn run(&self, request: PlanRequest) -> Result<Outcome, Status> {
        within(self.client.run(request, vec![])).await
    }

    async fn succeeds(&self, request: PlanRequest) -> Outcome {
        let outcome = self.run(request).await.unwrap();
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        outcome
    }

    async fn deploy(&self, default_namespace: &str, version: &str) {
        self.succeeds(self.request(default_namespace, &[&self.object(version)])).await;
    }

    fn undeploy(&self, default_namespace: &str) -> PlanRequest {
        let operation = Operation::Undeploy.into();
        PlanRequest { design: None, operation, ..self.request(default_namespace, &[]) }
    }

    /// Returns the deployments that `list` shows in the team's namespace.
    async fn records(&self) -> Vec<v1::Deployment> {
        let filter = v1::DeploymentFilter {
            clusters: vec!["east".into()],
            namespace: self.namespace.clone(),
            ..Default::default()
        };
        let request = v1::ListDeploymentsRequest { filter: Some(filter), ..Default::default() };
        let listed = self.client.deployments().list_deployments(request).await.unwrap();
        let listed: Vec<_> = listed.into_inner().try_collect().await.unwrap();
        listed.into_iter().filter_map(|response| response.deployment).collect()
    }

    async fn revisions(&self) -> Vec<usize> {
        self.records().await.iter().map(|record| record.revisions.len()).collect()
    }
}

#[tokio::test]
async fn no_request_of_another_team_changes_a_record() {
    let platform = Platform::new().await;
    let owner = platform.team("owner").await;
    let other = platform.team("other").await;

    for default in [&*owner.namespace, ""] {
        owner.deploy(default, "1").await;
        owner.deploy(default, "2").await;
        let before = owner.records().await;
        assert_eq!(owner.revisions().await, [2]);

        let dropped = config_map(&other.namespace, "dropped");
        other.succeeds(other.request(default, &[&other.object("7"), &dropped])).await;
        other.deploy(default, "8").await;
        let prune = other.request(default, &[&other.object("9")]);
        other.succeeds(with_options(prune, |options| options.set_prune(Prune::Delete))).await;
        assert!(!platform.api.has(&dropped).await);

        for claimed in [default, &other.namespace] {
            let intrusion = other.run(other.request(claimed, &[&owner.object("9")])).await.unwrap();
            assert_eq!(intrusion.verdict(), Verdict::Failed);
        }
        other.run(other.undeploy(&owner.namespace)).await.unwrap();
        assert_eq!(owner.records().await, before);
        assert_eq!(other.revisions().await, [3]);

        owner.deploy(default, "3").await;
        assert_eq!(owner.revisions().await, [3]);

        for team in [&owner, &other] {
            let outcome = team.succeeds(team.undeploy(&team.namespace)).await;
            assert_eq!(outcome.summary.state(), DeploymentState::Undeployed);
            assert!(team.records().await.is_empty() && !platform.api.has(&team.object("")).await);
        }
    }
}

#[tokio::test]
async fn run_of_another_team_does_not_lock_a_deployment() {
    let platform = Platform::new().await;
    let owner = platform.team("owner").await;
    let other = platform.team("other").await;
    owner.deploy(&owner.namespace, "1").await;

    let gate = Gate::shut();
    let path = format!("/{}/configmaps/app", other.namespace);
    platform.fixture.east.add(Rule::patch(&path, Fault::Hold(gate.clone())));
    let objects = [&other.object("1"), &owner.object("9")];
    let held = other.run(other.request(&other.namespace, &objects));

    let meanwhile = async {
        platform.fixture.east.wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
        owner.deploy(&owner.namespace, "2").await;
        gate.open();
    };
    tokio::join!(held, meanwhile).0.unwrap();

    owner.deploy(&owner.namespace, "3").await;
    assert_eq!(owner.revisions().await, [3]);
}

#[tokio::test]
async fn team_undeploys_by_name_after_it_has_adopted_an_object() {
    let platform = Platform::new().await;
    let team = platform.team("team").await;
    platform.api.create_as("kubectl", &team.object("1")).await;

    team.succeeds(with_options(team.request("", &[&team.object("1")]), |options| {
        options.set_existing(Existing::Adopt);
        options.set_prune(Prune::Delete);
    }))
    .await;

    let outcome = team.succeeds(team.undeploy("")).await;
    assert_eq!(outcome.summary.state(), DeploymentState::Undeployed);
    assert!(platform.api.records(&team.name).await.is_empty());
}

//! The fixture of these tests: tenants, and the contexts `home`, `east` and `west`, each behind its
//! own proxy.

use std::path::PathBuf;

use anyhow::ensure;
use prost::Message as _;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    self, GetRunRequest, GetRunResponse, Start, execute_request::Part, execute_response::Event,
    start_rollout_request,
};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    client::{Client, Execution, Outcome},
    fault::{Fault, Gate, Proxy, Rule},
    harness::wait::{wait_for, within},
    plan::Draft,
    programs::{Preparation, Running},
    sandbox::{Credential, Folder, Sandbox},
    tenants::{self, Tenant, Tenants},
};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;
use uuid::Uuid;

/// The code and the reason of a refusal.
pub(super) type Refusal = (Code, &'static str);

pub(super) const UNAUTHENTICATED: Refusal = (Code::Unauthenticated, "UNAUTHENTICATED");
pub(super) const DENIED: Refusal = (Code::PermissionDenied, "PERMISSION_DENIED");
pub(super) const UNKNOWN: Refusal = (Code::NotFound, "RUN_UNKNOWN");

pub(super) struct AuthFixture {
    pub(super) tenants: Tenants<'static>,
    /// The auth cluster. It is the API server of east, so this proxy sees the reviews and nothing
    /// else.
    pub(super) home: Proxy,
    pub(super) east: Proxy,
    pub(super) west: Proxy,
    pub(super) folder: Folder,
    kubeconfig: PathBuf,
}

impl AuthFixture {
    pub(super) async fn new() -> Self {
        let sandbox = Sandbox::shared().await.unwrap();
        let tenants = Tenants::on(sandbox.east()).await.unwrap();
        sandbox.west().api().await.create_namespace(tenants.namespace()).await;

        let home = Proxy::before(sandbox.east()).await.unwrap();
        let east = Proxy::before(sandbox.east()).await.unwrap();
        let west = Proxy::before(sandbox.west()).await.unwrap();
        let credential = Credential::Token("token-of-the-service".to_owned());
        let kubeconfig = east.kubeconfig().merge(west.kubeconfig()).context(
            "home",
            &home.url(),
            home.authority(),
            credential,
        );
        let folder = Folder::new("callers").unwrap();
        let kubeconfig = folder.write("kubeconfig", &kubeconfig.to_string()).unwrap();
        Self { tenants, home, east, west, folder, kubeconfig }
    }

    /// Makes a service check its callers.
    pub(super) fn checking(&self, service: Preparation) -> Preparation {
        tenants::authenticating(service, &self.kubeconfig, "home")
    }

    /// Starts a service that checks its callers.
    pub(super) async fn start(&self, service: Preparation) -> Running {
        self.checking(service).start().await.unwrap()
    }

    /// Adds a tenant that has these verbs on these contexts, or on all if none is named.
    pub(super) async fn tenant(&self, account: &str, verbs: &[&str], contexts: &[&str]) -> Tenant {
        let tenant = self.tenants.add(account).await.unwrap();
        if !verbs.is_empty() {
            self.tenants.grant(&tenant.name, verbs, contexts).await.unwrap();
        }
        tenant
    }

    /// Returns the plan of a new design with one ConfigMap, which is named after the design.
    pub(super) fn draft(&self, clusters: &[&str]) -> Draft {
        let id = Uuid::new_v4().to_string();
        Draft::on(clusters).design(&id).step_timeout(600_000).apply(
            &id,
            &[],
            &self.config_map(&id, &id),
        )
    }

    pub(super) fn storing(&self, executor: Preparation) -> Preparation {
        executor.arg(format!("--store=sqlite://{}/rollouts.db", self.folder.path().display()))
    }

    /// Returns a rollout of a new design to one cluster, which somebody else has to approve.
    pub(super) fn rollout(&self, cluster: &str) -> Vec<start_rollout_request::Part> {
        let planned =
            v1::PlannedStage { approval: true, separate_approver: true, ..Default::default() };
        rollout_of(&self.draft(&[cluster]), planned)
    }

    pub(super) fn config_map(&self, design: &str, name: &str) -> Value {
        let metadata = json!({
            "name": name,
            "namespace": self.tenants.namespace(),
            "labels": {"design.meshery.io/id": design},
            "annotations": {"component.meshery.io/id": name},
        });
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    }

    /// Starts a run, and waits until its first write is held before east. Returns the run's id and
    /// its stream.
    pub(super) async fn hold(
        &self,
        client: &Client,
        request_id: &str,
        draft: &Draft,
        gate: &Gate,
    ) -> (String, Execution) {
        let path = format!("/configmaps/{}", draft.design_id());
        self.east.add(Rule::patch(&path, Fault::Hold(gate.clone())));
        let mut execution = within(client.open(parts(request_id, draft))).await.unwrap();
        let first = within(execution.next()).await.unwrap().unwrap();
        let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };
        self.east.wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
        (started.run_id, execution)
    }
}

/// Returns a client of one service that sends the tenant's token.
pub(super) async fn connect(service: &Running, tenant: &Tenant) -> Client {
    Client::connect(&service.url(), &service.url()).await.unwrap().with_token(&tenant.token)
}

/// Returns the parts of an Execute call in which each cluster is the context of its name.
pub(super) fn parts(request_id: &str, draft: &Draft) -> Vec<Part> {
    let start = Start { request_id: request_id.to_owned(), ..Start::default() };
    [Part::Start(start)].into_iter().chain(draft.seal().into_parts()).collect()
}

/// Returns the parts of a StartRollout call with one stage, which has these settings and all
/// clusters of the plan.
pub(super) fn rollout_of(
    draft: &Draft,
    settings: v1::PlannedStage,
) -> Vec<start_rollout_request::Part> {
    let planned =
        v1::PlannedStage { name: "all".into(), clusters: draft.clusters().to_vec(), ..settings };
    let strategy = v1::Strategy { stages: vec![planned], ..Default::default() };
    let encoded = draft
        .seal()
        .into_parts()
        .map(|part| v1::ExecuteRequest { part: Some(part) }.encode_to_vec());
    let plan = encoded.map(|bytes| v1::StartRolloutRequest::decode(&*bytes).unwrap().part.unwrap());
    plan.chain([start_rollout_request::Part::Strategy(strategy)]).collect()
}

/// Calls Execute, and reads all events.
pub(super) async fn run(client: &Client, parts: Vec<Part>) -> Result<Outcome, Status> {
    within(async { client.open(parts).await?.finish().await }).await
}

pub(super) async fn get(client: &Client, run_id: &str) -> Result<GetRunResponse, Status> {
    Ok(client
        .executor()
        .get_run(GetRunRequest { run_id: run_id.to_owned(), ..Default::default() })
        .await?
        .into_inner())
}

/// Waits until a run has ended.
pub(super) async fn ended(client: &Client, run_id: &str) -> GetRunResponse {
    wait_for(async || {
        let run = get(client, run_id).await.unwrap();
        ensure!(run.summary.is_some(), "the run {run_id} has not ended");
        Ok(run)
    })
    .await
}

pub(super) fn is(status: &Status, (code, reason): Refusal) -> bool {
    status.code() == code && reason_and_message(status).0 == reason
}

#[track_caller]
pub(super) fn refused<T: std::fmt::Debug>(response: Result<T, Status>, refusal: Refusal) -> Status {
    let status = response.unwrap_err();
    assert!(is(&status, refusal), "expected {refusal:?}, got {status:?}");
    status
}

/// Returns the permissions that a denial lists, sorted.
#[track_caller]
pub(super) fn missing(response: Result<Outcome, Status>) -> Vec<String> {
    let violations =
        refused(response, DENIED).get_details_precondition_failure().unwrap().violations;
    assert!(violations.iter().all(|violation| violation.r#type == "PERMISSION"), "{violations:?}");
    let mut subjects: Vec<String> =
        violations.into_iter().map(|violation| violation.subject).collect();
    subjects.sort();
    subjects
}

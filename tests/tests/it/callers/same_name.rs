//! Two teams use one name, each in its own namespace.

use serde_json::json;
use switchyard_proto::v1::{DeploymentState, OnDisconnect, OnFailure, Verdict};
use switchyard_tests::{
    client::Client,
    fault::{Fault, Gate, Rule},
    fleet::{self, Fleet, KeyFile},
    harness::{objects::lease, user::User, wait::within},
    plan::Draft,
    programs::{Program, Running},
    sandbox::Sandbox,
    tenants::Tenant,
};
use tonic::Code;

use super::fixture::{AuthFixture, connect, ended, parts, refused, run};

struct Teams {
    fixture: AuthFixture,
    /// An executor without a store.
    executor: Running,
    tenant: Tenant,
    client: Client,
    namespaces: [String; 2],
}

impl Teams {
    async fn new() -> Self {
        let fixture = AuthFixture::new().await;
        let east = Sandbox::shared().await.unwrap().east();
        let executor = fixture.start(Program::Executor.prepare()).await;
        let tenant = fixture.tenant("ci", &["deploy", "undeploy"], &[]).await;
        let namespaces =
            [east.namespace_for("a").await.unwrap(), east.namespace_for("b").await.unwrap()];
        Self { client: connect(&executor, &tenant).await, fixture, executor, tenant, namespaces }
    }

    fn id(&self) -> &str {
        self.fixture.tenants.namespace()
    }

    fn draft(&self, team: usize, value: &str) -> Draft {
        let mut object = self.fixture.config_map(self.id(), "settings");
        object["metadata"]["namespace"] = json!(self.namespaces[team]);
        object["data"] = json!({"key": value});
        Draft::on(&["east"])
            .design(self.id())
            .step_timeout(600_000)
            .apply("settings", &[], &object)
            .options(|options| {
                options.default_namespace = self.namespaces[team].clone();
                options.history_max = 10;
                options.set_on_disconnect(OnDisconnect::Continue);
                options.set_on_failure(OnFailure::RollBack);
            })
    }

    async fn succeeds(&self, draft: &Draft) {
        let outcome = run(&self.client, parts("", draft)).await.unwrap();
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        assert_eq!(outcome.started().unwrap().warnings, [""; 0]);
    }

    /// Starts a run of a team, and holds its write. Returns its id.
    async fn hold(&self, executor: &Running, team: usize, value: &str, gate: &Gate) -> String {
        let path = format!("/{}/configmaps/settings", self.namespaces[team]);
        self.fixture.east.forget();
        self.fixture.east.add(Rule::patch(&path, Fault::Hold(gate.clone())).times(1));
        let mut execution = connect(executor, &self.tenant)
            .await
            .open(parts("", &self.draft(team, value)))
            .await
            .unwrap();
        let mut outcome = switchyard_tests::client::Outcome::default();
        outcome.take(within(execution.next()).await.unwrap().unwrap());
        self.fixture.east.wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
        outcome.started().unwrap().run_id.clone()
    }

    async fn history(&self, team: usize) -> String {
        let user = User::new(&self.fixture.east.kubeconfig().to_string());
        user.run(&format!(
            "switchyard history {} -n {} --context east",
            self.id(),
            self.namespaces[team]
        ))
        .await
        .out
    }
}

#[tokio::test]
async fn teams_do_not_block_each_other_unless_they_may_share_objects() {
    let teams = Teams::new().await;
    let gate = Gate::shut();
    let is_blocked = async |draft: Draft| {
        refused(run(&teams.client, parts("", &draft)).await, (Code::Aborted, "RUN_CONFLICT"))
    };
    teams.succeeds(&teams.draft(1, "1")).await;
    let id = teams.hold(&teams.executor, 0, "1", &gate).await;

    teams.succeeds(&teams.draft(1, "2")).await;
    assert_eq!(teams.history(1).await.matches(" deployed ").count(), 2);
    is_blocked(teams.draft(0, "2")).await;
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": teams.id()},
    });
    is_blocked(teams.draft(1, "3").apply("role", &[], &role)).await;
    teams.succeeds(&teams.draft(1, "2").undeploy()).await;
    gate.open();
    assert_eq!(ended(&teams.client, &id).await.run.unwrap().state(), DeploymentState::Deployed);
    assert_eq!(
        [teams.history(0).await, teams.history(1).await]
            .map(|history| history.matches(" deployed ").count()),
        [1, 0]
    );

    // As an earlier release holds it, which does not say where it works.
    let annotations = json!({
        "switchyard.dev/last-run": json!({"run": "old", "verdict": "GOING_ON"}).to_string(),
    });
    let held = json!({"metadata": {"annotations": annotations}, "spec": {"holderIdentity": "old"}});
    Sandbox::shared()
        .await
        .unwrap()
        .east()
        .api()
        .await
        .patch(&lease(teams.id()), &held)
        .await
        .unwrap();
    is_blocked(teams.draft(1, "4")).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn only_a_run_of_the_same_team_ends_a_run_at_a_handover() {
    let teams = Teams::new().await;
    let key = KeyFile::random().unwrap();
    let url = format!("sqlite://{}/runs.db", teams.fixture.folder.path().display());
    let mut fleet =
        Fleet::start(1, teams.fixture.checking(fleet::executor(&url, &key))).await.unwrap();
    for (number, other) in
        ["deploys", "holds the lock", "has the lock first", "undeploys", "follows the same team"]
            .into_iter()
            .enumerate()
    {
        let gate = Gate::shut();
        let mut theirs = None;
        if other == "has the lock first" {
            theirs = Some(teams.hold(&teams.executor, 1, other, &gate).await);
        }
        let id = teams.hold(fleet.member(0), 0, other, &Gate::shut()).await;
        assert!(fleet.drain(0).await.unwrap().success());
        match other {
            "deploys" => teams.succeeds(&teams.draft(1, other)).await,
            "holds the lock" => theirs = Some(teams.hold(&teams.executor, 1, other, &gate).await),
            "has the lock first" => {
                gate.open();
                ended(&teams.client, theirs.as_ref().unwrap()).await;
            }
            "undeploys" => teams.succeeds(&teams.draft(1, other).undeploy()).await,
            _ => {
                run(&teams.client, parts("", &teams.draft(0, "newer"))).await.unwrap();
                teams.succeeds(&teams.draft(1, other)).await;
            }
        }
        fleet.restart(0).await.unwrap();

        let summary =
            ended(&connect(fleet.member(0), &teams.tenant).await, &id).await.summary.unwrap();
        assert_eq!(summary.verdict() == Verdict::Succeeded, number < 4, "{other}: {summary:#?}");
        gate.open();
        if let Some(theirs) = theirs {
            assert_eq!(
                ended(&teams.client, &theirs).await.run.unwrap().verdict(),
                Verdict::Succeeded,
                "{other}"
            );
        }
        let history = teams.history(0).await;
        assert_eq!(history.matches(" deployed ").count(), number + 1, "{other}: {history}");
    }
}

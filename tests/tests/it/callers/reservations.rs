//! Whom an open rollout keeps from its deployment.

use serde_json::json;
use switchyard_proto::v1::{self, RolloutState, Verdict, start_rollout_request::Part};
use switchyard_tests::{
    client::Client,
    fault::{Fault, Gate, Rule},
    fleet::{self, KeyFile},
    harness::wait::within,
    plan::Draft,
    programs::Running,
    rollout::Rollout,
    sandbox::{Postgres, Sandbox},
};
use tonic::Code;

use super::fixture::{AuthFixture, Refusal, connect, parts, refused, rollout_of, run};

const RESERVED: Refusal = (Code::Aborted, "RUN_CONFLICT");
const REVIEWS: &str = "/selfsubjectaccessreviews";

/// Returns the client of a caller who may deploy to all clusters, and whom east lets write in one
/// namespace, and write PriorityClasses. On west the caller may write all ConfigMaps and
/// PriorityClasses.
async fn team(fixture: &AuthFixture, executor: &Running, account: &str, namespace: &str) -> Client {
    let tenant = fixture.tenant(account, &["deploy"], &[]).await;
    let east = Sandbox::shared().await.unwrap().east();
    let verbs = ["get", "list", "watch", "create", "patch", "delete"];
    east.grant_in(namespace, &tenant.name, &verbs, "", &["configmaps"]).await.unwrap();
    east.grant(&tenant.name, &verbs, "scheduling.k8s.io", &["priorityclasses"]).await.unwrap();
    let west = Sandbox::shared().await.unwrap().west();
    west.grant(&tenant.name, &verbs, "", &["configmaps"]).await.unwrap();
    west.grant(&tenant.name, &verbs, "scheduling.k8s.io", &["priorityclasses"]).await.unwrap();
    connect(executor, &tenant).await
}

/// Returns a rollout that pauses after its dry run.
fn paused(draft: &Draft, max_failures: u32) -> Vec<Part> {
    let settings = v1::PlannedStage { max_failures, ..Default::default() };
    [rollout_of(draft, settings), vec![Part::Paused(true)]].concat()
}

async fn at_rest(rollout: &mut Rollout) -> v1::GetRolloutResponse {
    within(rollout.rest()).await.unwrap()
}

async fn abort(author: &Client, mut rollout: Rollout) {
    let request = v1::AbortRolloutRequest { rollout_id: rollout.id.clone(), ..Default::default() };
    author.rollouts().abort_rollout(request).await.unwrap();
    within(rollout.until(|_| false)).await.unwrap();
}

async fn deploys(caller: &Client, draft: &Draft) {
    let outcome = run(caller, parts("", draft)).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
}

async fn others_are_kept_out_only_where_the_author_may_write(fixture: AuthFixture, store: &str) {
    let key = KeyFile::random().unwrap();
    let executor = fixture.start(fleet::executor(store, &key).arg("--impersonate")).await;
    let home = fixture.tenants.namespace();
    let elsewhere =
        Sandbox::shared().await.unwrap().east().namespace_for("stranger").await.unwrap();
    let owner = team(&fixture, &executor, "owner", home).await;
    let colleague = team(&fixture, &executor, "colleague", home).await;
    let stranger = team(&fixture, &executor, "stranger", &elsewhere).await;
    let design = uuid::Uuid::new_v4().to_string();
    let draft = |clusters: &[&str], default_namespace: &str, of_object: &str| {
        let mut object = fixture.config_map(&design, "settings");
        object["metadata"]["namespace"] = json!(of_object);
        let draft = Draft::on(clusters).design(&design).apply("settings", &[], &object);
        draft.options(|options| options.default_namespace = default_namespace.into())
    };
    let of_owner = draft(&["east"], home, home);
    let class = json!({
        "apiVersion": "scheduling.k8s.io/v1",
        "kind": "PriorityClass",
        "metadata": {"name": design},
    });
    // A rollout stays open only if one of its clusters passes the dry run.
    let on_both = |default_namespace: &str, of_object: &str| {
        draft(&["east", "west"], default_namespace, of_object)
    };
    let with_class = on_both(home, home).apply("class", &[], &class);
    Sandbox::shared().await.unwrap().west().api().await.create_namespace(&elsewhere).await;

    for of_stranger in
        [on_both(home, home), on_both(home, &elsewhere), on_both(&elsewhere, home), with_class]
    {
        let mut rollout = Rollout::start(&stranger, paused(&of_stranger, 1)).await.unwrap();
        assert_eq!(at_rest(&mut rollout).await.rollout.unwrap().state(), RolloutState::Paused);
        deploys(&owner, &of_owner).await;
        refused(run(&stranger, parts("", &of_stranger)).await, RESERVED);
        refused(Rollout::start(&stranger, paused(&of_stranger, 1)).await, RESERVED);
        abort(&stranger, rollout).await;
    }

    let mut rollout = Rollout::start(&owner, paused(&of_owner, 0)).await.unwrap();
    at_rest(&mut rollout).await;
    assert!(
        refused(run(&colleague, parts("", &of_owner)).await, RESERVED)
            .message()
            .contains(&rollout.id)
    );
    refused(Rollout::start(&colleague, paused(&of_owner, 0)).await, RESERVED);
    let joining = |max_failures| {
        [paused(&of_owner, max_failures), vec![Part::Join(v1::Join::default())]].concat()
    };
    assert_eq!(Rollout::start(&owner, joining(0)).await.unwrap().id, rollout.id);
    // Different responses would let a colleague try out the values of Secrets.
    let for_same = refused(Rollout::start(&colleague, joining(0)).await, RESERVED);
    assert_eq!(
        refused(Rollout::start(&colleague, joining(1)).await, RESERVED).message(),
        for_same.message()
    );
    abort(&owner, rollout).await;
    deploys(&colleague, &of_owner).await;

    // Two rollouts start before the cluster has answered for either.
    let gate = Gate::shut();
    fixture.east.forget();
    fixture.east.add(Rule::any(REVIEWS, Fault::Hold(gate.clone())).times(1));
    let mut slower = Rollout::start(&owner, paused(&of_owner, 0)).await.unwrap();
    fixture.east.wait_for(1, |seen| seen.path.ends_with(REVIEWS)).await.unwrap();
    let mut faster = Rollout::start(&colleague, paused(&of_owner, 0)).await.unwrap();
    assert_eq!(at_rest(&mut faster).await.rollout.unwrap().state(), RolloutState::Paused);
    gate.open();
    let end = at_rest(&mut slower).await;
    assert_eq!(end.rollout.unwrap().state(), RolloutState::Refused);
    assert!(end.clusters[0].cause.contains(&faster.id), "{:?}", end.clusters);
}

#[tokio::test]
async fn rollout_in_sqlite_keeps_others_out_only_where_its_author_may_write() {
    let fixture = AuthFixture::new().await;
    let store = format!("sqlite://{}/rollouts.db", fixture.folder.path().display());
    others_are_kept_out_only_where_the_author_may_write(fixture, &store).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_in_postgresql_keeps_others_out_only_where_its_author_may_write() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    others_are_kept_out_only_where_the_author_may_write(
        AuthFixture::new().await,
        &postgres.database().await.unwrap(),
    )
    .await;
}

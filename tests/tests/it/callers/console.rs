//! The console behind a proxy: each user sees and may do what their token allows.

use std::process::Command;

use switchyard_proto::v1::RolloutState;
use switchyard_tests::{
    console::{self, Visitor},
    harness::{
        console::{digest_on, page_with},
        wait::within,
    },
    programs,
    rollout::Rollout,
    tenants::Tenant,
};

use super::fixture::{AuthFixture, connect, parts, run};

const PROXY: &str = "https://console.example";

#[tokio::test]
async fn user_sees_and_does_what_their_token_allows() {
    let fixture = AuthFixture::new().await;
    let serve = programs::serve(fixture.folder.path()).arg("--console").arg("--allow-actions");
    let mut server = fixture.start(serve.arg("--console-listen=127.0.0.1:0")).await;
    let own_url = console::printed_url(server.process()).await.unwrap();

    let author = fixture.tenant("author", &["deploy", "get", "approve"], &[]).await;
    let lead = fixture.tenant("lead", &["get", "approve"], &["east"]).await;
    let of_west = fixture.tenant("of-west", &[], &[]).await;
    let grant = fixture.tenants.grant(&of_west.name, &["get"], &["west"]).await.unwrap();
    let client = connect(&server, &author).await;
    let mut runs = Vec::new();
    for cluster in ["east", "west"] {
        let draft = fixture.draft(&[cluster]);
        let run_id = run(&client, parts("", &draft)).await.unwrap().summary.run_id;
        runs.push((format!("/?q={}", draft.design_id()), format!("/runs/{run_id}")));
    }
    let mut rollout = Rollout::start(&client, fixture.rollout("east")).await.unwrap();
    within(rollout.rest()).await.unwrap();
    let path = format!("/rollouts/{}", rollout.id);

    let mut beside = Command::new(programs::command().await.unwrap());
    beside.args(["console", "--allow-actions", "--proxy-url", PROXY, "--listen=127.0.0.1:0"]);
    beside.arg("--executor").arg(server.url());
    let (beside, _) = console::start(&beside, &fixture.folder.path().join("log")).await.unwrap();
    let log = beside.log();
    let address = log.split_whitespace().find(|word| word.starts_with("127.")).unwrap();
    let through_proxy = Visitor::stranger(&format!("http://{address}"))
        .with("host", "console.example")
        .with("origin", PROXY);

    let with_token = |door: &Visitor, user: &Tenant| {
        door.with("authorization", &format!("Bearer {}", user.token))
    };
    let mut approval = String::new();
    for door in [&Visitor::stranger(&own_url), &through_proxy] {
        let author = with_token(door, &author);
        let lead = with_token(door, &lead);
        let of_west = with_token(door, &of_west);
        let (list_of_east, run_of_east) = &runs[0];
        let (list_of_west, run_of_west) = &runs[1];

        // The author's pages come first, so that a reading which users shared would show.
        page_with(&author, list_of_east, "deployed").await;
        page_with(&author, run_of_east, "succeeded").await;
        let page = page_with(&author, &path, "You may not approve this stage").await;
        approval = format!("order=approve&digest={}", digest_on(&page));

        page_with(&of_west, list_of_west, "Deployment west").await;
        page_with(&of_west, list_of_east, "No deployment matches").await;
        page_with(&of_west, run_of_west, "succeeded").await;
        for hidden in [run_of_east, &path] {
            eventually_refused(&of_west, hidden).await;
        }
        let page = page_with(&lead, &path, "Approve stage all").await;
        assert!(!page.text().contains("Abort"), "{}", page.text());

        for (visitor, form, status) in [
            (door.with("x-forwarded-user", "system:admin"), &*approval, 401),
            (door.with("authorization", "Bearer made-up"), &approval, 401),
            (of_west, &approval, 404),
            (author, &approval, 409),
            (lead, "order=abort", 403),
        ] {
            assert_eq!(visitor.post(&path, form).await.unwrap().status, status, "{form}");
            if status == 401 {
                assert_eq!(page_with(&visitor, run_of_east, "token").await.status, 401);
            }
        }
    }

    let approved = with_token(&through_proxy, &lead).post(&path, &approval).await.unwrap();
    assert_eq!(approved.status, 200, "{}", approved.body);
    let end = within(rollout.rest()).await.unwrap();
    assert_eq!(
        (end.rollout.unwrap().state(), &end.stages[0].approved_by),
        (RolloutState::Succeeded, &lead.name)
    );

    fixture.tenants.revoke(grant).await.unwrap();
    eventually_refused(&with_token(&through_proxy, &of_west), &runs[1].1).await;
    assert!(!server.log().contains(&lead.token));
}

async fn eventually_refused(visitor: &Visitor, path: &str) {
    assert_eq!(page_with(visitor, path, "Nothing to show").await.status, 404);
}

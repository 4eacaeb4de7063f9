//! Which requests the console answers, what they cost the clusters, and what its forms do.

use futures::future::join_all;
use switchyard_tests::{
    console::{self, Visitor},
    fault::{Fault, Gate, Rule, Seen},
    harness::{
        console::{digest_on, link, page_with, start, visit},
        manifests::config_map,
        rollouts::{RolloutFixture, fleet},
        user::User,
        wait::eventually,
    },
    programs,
};

fn is_list_of_records(request: &Seen) -> bool {
    request.path == "/apis/coordination.k8s.io/v1/leases"
}

#[tokio::test]
async fn nothing_is_shown_or_done_without_the_code_the_own_host_and_origin_and_the_flag() {
    let fixture = RolloutFixture::scripted("guarded").await;
    fixture.roll_out(&config_map("one", "1"), &fleet(["approval: true", "", ""], "")).await;
    let (_reading, reader) = visit(&fixture.user, "").await;
    let (_acting, url) = start(&fixture.user, "--allow-actions").await;
    let owner = Visitor::sign_in(&url).await.unwrap();
    let path = link(&page_with(&owner, "/rollouts", "guarded").await, "/rollouts/");
    let page = page_with(&owner, &path, "Approve stage first").await;
    let approval = format!("order=approve&digest={}", digest_on(&page));
    let policy = page.headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");

    assert!(Visitor::sign_in(&url).await.is_err(), "the code works twice");
    let mut of_other_console = reader.clone();
    of_other_console.origin.clone_from(&owner.origin);
    for (visitor, status) in [
        (Visitor::stranger(&url), 401),
        (of_other_console, 401),
        (owner.with("host", "rebound.example"), 403),
        (owner.with("origin", "http://127.0.0.1:1"), 403),
    ] {
        for reply in [visitor.get(&path).await, visitor.post(&path, &approval).await] {
            let reply = reply.unwrap();
            assert_eq!(reply.status, status, "{visitor:?}");
            assert!(!reply.body.contains("guarded"), "{}", reply.body);
        }
    }

    let page = page_with(&reader, &path, "Stage first waits for an approval").await;
    assert!(!page.body.contains("<button"), "{}", page.body);
    for form in [&*approval, "order=pause", "order=abort"] {
        assert_eq!(reader.post(&path, form).await.unwrap().status, 403);
    }
    page_with(&owner, &format!("{path}?{approval}"), "Approve stage first").await;
    fixture.rollout("status").await.ends(0, &["awaiting approval"]);
    assert_eq!(fixture.contents().await, [""; 3]);
}

#[tokio::test]
async fn cluster_that_hangs_is_unknown_beside_the_others_and_ten_tabs_share_its_request() {
    let fixture = RolloutFixture::scripted("hanging").await;
    fixture.deploy(&config_map("one", "1"), "--context a,b,c --app-version 1.0").await.ends(0, &[]);
    let gate = Gate::shut();
    fixture.proxies[0].forget();
    fixture.proxies[0].add(Rule::get("/leases", Fault::Hold(gate.clone())));
    let (_console, visitor) = visit(&fixture.user, "").await;

    let tabs = (0..10).map(|_| page_with(&visitor, "/", "Deployment b, c a hanging"));
    for page in join_all(tabs).await {
        let text = page.text();
        assert!(text.contains("hanging hanging 1.0 deployed "), "{text}");
        assert!(text.contains(" by sandbox-admin unknown"), "{text}");
        assert!(text.contains("a: The cluster has not answered yet"), "{text}");
    }
    fixture.proxies[0].wait_for(1, is_list_of_records).await.unwrap();
    assert_eq!(fixture.proxies[0].count(is_list_of_records), 1);

    gate.open();
    page_with(&visitor, "/", "Deployment a, b, c hanging").await;
}

#[tokio::test]
async fn rollout_is_steered_and_the_end_of_the_console_pauses_it() {
    let fixture = RolloutFixture::scripted("steered").await;
    let stages = fleet(["approval: true, soak: 10h", "", ""], "");
    fixture.roll_out(&config_map("one", "1"), &stages).await.ends(6, &[]);
    let (console, visitor) = visit(&fixture.user, "--allow-actions").await;
    let path = link(&page_with(&visitor, "/rollouts", "steered").await, "/rollouts/");
    let order = async |visitor: &Visitor, form: &str| {
        let reply = visitor.post(&path, form).await.unwrap();
        assert_eq!(reply.status, 200, "{form}: {}", reply.body);
    };

    let page = page_with(&visitor, &path, "ConfigMap steered/one to create").await;
    assert_eq!(page.text().matches("to create content").count(), 1, "{}", page.text());
    order(&visitor, &format!("order=approve&digest={}", digest_on(&page))).await;
    page_with(&visitor, &path, "soaked 0s of 10h").await;
    order(&visitor, "order=pause&reason=%3Cimg+src%3Dx%3E").await;
    let page = page_with(&visitor, &path, "Resume").await;
    assert!(page.body.contains("&#60;img src=x&#62;"), "{}", page.body);
    order(&visitor, "order=resume").await;
    page_with(&visitor, &path, "soaked 0s of 10h").await;

    console.interrupt();
    console.end().await.ends(0, &["paused"]);
    fixture.rollout("status").await.ends(0, &["paused"]);

    let (_console, visitor) = visit(&fixture.user, "--allow-actions").await;
    let asking = link(&page_with(&visitor, &path, "Abort…").await, "confirm=abort");
    page_with(&visitor, &asking, "On a, going back DELETES ConfigMap steered/one").await;
    assert_eq!(fixture.contents().await, ["one=1", "", ""]);
    order(&visitor, "order=abort").await;
    page_with(&visitor, "/rollouts", "steered aborted").await;
    assert_eq!(fixture.contents().await, [""; 3]);
}

#[tokio::test]
async fn server_has_a_console_and_one_beside_it_says_when_the_server_is_gone() {
    let fixture = RolloutFixture::scripted("served").await;
    let serve = programs::serve(fixture.user.folder.path());
    let jaeger = "--jaeger=http://127.0.0.1:1/jaeger/";
    let serve = serve.arg("--console").arg("--console-listen=127.0.0.1:0").arg(jaeger);
    let mut server = serve.start_serving().await.unwrap();
    let url = console::printed_url(server.process()).await.unwrap();
    let executor = format!("--executor {}", server.url());
    fixture.deploy(&config_map("one", "1"), &format!("--context b {executor}")).await.ends(0, &[]);

    let (_console, beside) = visit(&fixture.user, &format!("{executor} {jaeger}")).await;
    for visitor in [&Visitor::sign_in(&url).await.unwrap(), &beside] {
        page_with(visitor, "/", "Deployment b a, c served").await;
        let run = link(&page_with(visitor, "/runs", "served succeeded").await, "/runs/");
        let page = page_with(visitor, &run, "Deploy served succeeded").await;
        link(&page, "http://127.0.0.1:1/jaeger/trace/");
    }

    let (status, _) = server.stop().await;
    assert!(status.success());
    let page = page_with(&beside, "/", "The executor cannot be reached").await;
    assert_eq!(page.status, 503);
}

#[tokio::test]
async fn only_the_current_context_is_contacted_and_a_browser_gets_the_url() {
    let mut fixture = RolloutFixture::scripted("current").await;
    let kubeconfig = fixture.user.folder.path().join(".kube/config");
    let text = std::fs::read_to_string(&kubeconfig).unwrap();
    let others = text.lines().filter(|line| !line.starts_with("current-context"));
    fixture
        .user
        .write(".kube/config", &(Vec::from_iter(others).join("\n") + "\ncurrent-context: b\n"));
    fixture.user.write("browser", "#!/bin/sh\necho \"$1\" > opening && mv opening opened\n");
    fixture.user.run("chmod +x browser").await.ends(0, &[]);
    fixture.user.set("BROWSER", "./browser");

    let _console = fixture.user.start("switchyard console --store none --listen 127.0.0.1:0").await;
    let opened = fixture.user.folder.path().join("opened");
    eventually("the browser", async || opened.exists()).await;
    let visitor = Visitor::sign_in(std::fs::read_to_string(opened).unwrap().trim()).await.unwrap();

    let page = page_with(&visitor, "/", "No deployment of Switchyard was found").await;
    assert!(page.text().contains("--all-contexts"), "{}", page.text());
    page_with(&visitor, "/rollouts", "there is none; give --store").await;
    assert_eq!(
        fixture.proxies.iter().map(|proxy| proxy.dials().min(1)).collect::<Vec<_>>(),
        [0, 1, 0]
    );
}

#[tokio::test]
async fn console_that_anybody_could_use_does_not_start() {
    let user = User::new("");
    let open = programs::serve(user.folder.path()).start_serving().await.unwrap();
    let proxy = "--proxy-url https://console.example";

    for (line, advice) in [
        ("console --all-contexts --listen 0.0.0.0:0".to_owned(), "only on loopback"),
        (format!("console {proxy}"), "--executor"),
        (format!("console {proxy} --executor {}", open.url()), "--auth-cluster"),
        (format!("console {proxy} --executor {} --token-file t", open.url()), "--token-file"),
        (format!("serve --listen 127.0.0.1:0 --console {proxy}"), "--auth-cluster"),
        ("serve --allow-actions".to_owned(), "--console"),
    ] {
        user.run(&format!("switchyard {line}")).await.ends(2, &[]).notes(&[advice]);
    }
}

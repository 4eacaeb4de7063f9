//! What the pages say, with real API servers.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use switchyard_tests::{
    harness::{
        console::{all_pages, link, page_with, visit},
        manifests::{NEVER_READY, config_map},
        rollouts::{RolloutFixture, fleet},
        user::User,
    },
    sandbox::Sandbox,
};

const MARKUP: &str = r#""><img src=x>"#;

#[tokio::test]
async fn deployment_shows_its_causes_its_drift_and_the_diff_of_its_revisions() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let (user, namespace) = User::of(cluster, "console").await;
    for (version, value) in [("1.0", "first"), ("1.1", "second")] {
        user.write("app.yaml", &(config_map("one", value) + NEVER_READY));
        let line = format!("switchyard deploy pages -f app.yaml --yes --app-version {version}");
        user.run(&line).await.ends(0, &[]);
    }
    let path = format!("/api/v1/namespaces/{namespace}/configmaps/one?fieldManager=by-hand");
    cluster.api().await.write("PATCH", &path, &json!({"data": {"mode": "edited"}})).await;

    let (_console, visitor) = visit(&user, &format!("-n {namespace}")).await;
    let first = page_with(&visitor, "/", "1.1 deployed nginx").await;
    let health = page_with(&visitor, &link(&first, "/deployment"), "unhealthy").await;
    let text = health.text();
    let not_ready = text.find(&format!("Deployment {namespace}/web not ready")).expect(&text);
    assert!(not_ready < text.find("ready changed by by-hand").expect(&text), "{text}");

    let drift = r#"data.mode changed by by-hand &#34;edited&#34; &#34;second&#34;"#;
    page_with(&visitor, &link(&health, "view=drift"), drift).await;
    let history = link(&health, "view=history");
    let history = page_with(&visitor, &history, "mode: first mode: second").await;
    assert!(!history.text().contains("/web changed"), "{}", history.text());

    let run = page_with(&visitor, &link(&health, "/runs/"), "Version 1.1").await;
    page_with(&visitor, &link(&run, "/deployment"), "unhealthy").await;
    page_with(&visitor, &link(&health, "/runs?"), "pages succeeded").await;
}

#[tokio::test]
async fn status_and_the_page_of_a_deployment_show_its_addresses() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let (user, namespace) = User::of(cluster, "addresses").await;
    user.write(
        "app.yaml",
        "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: \
         {tls: [{hosts: [shop.example]}], rules: [{host: shop.example}]}}\n---\n\
         {apiVersion: v1, kind: Service, metadata: {name: db}, spec: \
         {type: LoadBalancer, ports: [{port: 5432}]}}\n",
    );
    user.run("switchyard deploy shop -f app.yaml --yes").await.ends(0, &[]);
    let path = format!("/api/v1/namespaces/{namespace}/services/db/status");
    let assigned = json!({"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}]}}});
    cluster.api().await.write("PATCH", &path, &assigned).await;

    let status = user.run("switchyard status shop").await.out;
    let of_service = format!("address: 192.0.2.7:5432 (Service {namespace}/db)");
    assert!(status.contains(&of_service), "{status}");
    assert!(status.contains("address: https://shop.example (Ingress"), "{status}");

    let (_console, visitor) = visit(&user, &format!("-n {namespace}")).await;
    let first = page_with(&visitor, "/", "shop").await;
    let page = page_with(&visitor, &link(&first, "/deployment"), "192.0.2.7:5432").await;
    assert_eq!(link(&page, "shop.example"), "https://shop.example");
}

#[tokio::test]
async fn no_page_has_a_secret_value_or_the_markup_of_a_user() {
    let fixture = RolloutFixture::scripted("marked").await;
    let values = ["canary-of-the-first", "canary-of-the-second", "canary-of-the-third"];
    let manifests = |value: &str| {
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "login"},
            "stringData": {"password": value},
        });
        let settings = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "one"},
            "data": {"url": format!("postgres://shop:{value}@db"), "mode": MARKUP},
        });
        format!("---\n{secret}\n---\n{settings}\n")
    };
    let flags = format!("--app-version '{MARKUP}' --labels 'note={MARKUP}' --show-diff");
    for value in &values[..2] {
        fixture.deploy(&manifests(value), &format!("--context a {flags}")).await.ends(0, &[]);
    }
    let line = fixture.line(&manifests(values[2]), &fleet(["approval: true", "", ""], ""));
    fixture.user.run(&format!("{line} --yes --context a,b {flags}")).await.ends(6, &[]);
    fixture.rollout(&format!("pause --reason '{MARKUP}'")).await.ends(0, &[]);
    fixture.proxies[0].scripted().edit("/api/v1/namespaces/marked/secrets/login", |secret| {
        secret["data"]["password"] = STANDARD.encode("canary-by-hand").into();
    });

    let (_console, visitor) = visit(&fixture.user, "--allow-actions").await;
    let pages = all_pages(&visitor).await;

    let secrets = values.into_iter().chain(["canary-by-hand"]);
    let encoded: Vec<_> = secrets.map(|value| STANDARD.encode(value)).collect();
    for (path, page) in &pages {
        assert_eq!(page.status, 200, "{path}: {}", page.body);
        assert!(
            !page.body.contains("canary") && !page.body.contains("<img src=x"),
            "{}",
            page.body
        );
        assert!(!encoded.iter().any(|value| page.body.contains(value)), "{}", page.body);
    }
    for (part, wanted) in [
        ("/", "&#60;img src=x"),
        ("view=drift", "Secret marked/login to change"),
        ("view=history", "differ in nothing that is not masked"),
        ("/runs/", "[redacted]"),
        ("/rollouts/", "Stage first waits for an approval"),
    ] {
        let mut of_kind = pages.iter().filter(|(path, _)| path.contains(part));
        assert!(of_kind.any(|(_, page)| page.text().contains(wanted)), "{part}: no `{wanted}`");
    }
}

#[tokio::test]
async fn project_is_a_group_in_the_order_of_its_needs_and_filters_are_in_the_url() {
    let fixture = RolloutFixture::scripted("grouped").await;
    fixture.deploy(&config_map("alone", "1"), "--context a,b,c --app-version 1").await.ends(0, &[]);
    fixture.deploy(&config_map("alone", "2"), "--context c --app-version 2").await.ends(0, &[]);
    fixture.user.write("api.yaml", &config_map("api", "1"));
    fixture.user.write("db.yaml", &config_map("db", "1"));
    fixture.user.write(
        "switchyard.yaml",
        "name: shop
environments: {prod: {clusters: [{name: a}, {name: b}, {name: c}]}}
deployments:
- {name: api, namespace: grouped, needs: [db], manifests: [api.yaml]}
- {name: db, namespace: grouped, manifests: [db.yaml]}
",
    );
    fixture.user.run("switchyard deploy -e prod --yes").await.ends(0, &[]);
    let (_console, visitor) = visit(&fixture.user, "").await;

    let text = page_with(&visitor, "/", "Deployment a, b c Project shop prod db").await.text();
    let rest = text.split_once(" api grouped ").expect(&text).1;
    assert!(rest.contains("Without a project grouped grouped 1 deployed"), "{text}");
    assert_eq!(text.matches("deployed differs").count(), 1, "{text}");

    page_with(&visitor, "/?attention=on", "Deployment a, b c grouped grouped").await;
    let text = page_with(&visitor, "/?q=API", "Deployment a, b, c Project shop prod api").await;
    assert!(!text.text().contains("Without a project"));
    page_with(&visitor, "/?cluster=c&q=nothing", "1 cluster").await;
}

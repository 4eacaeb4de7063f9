//! A chart's `lookup` returns only objects that the caller may read.

use serde_json::json;
use switchyard_proto::v1::{self, Verdict};
use switchyard_tests::{
    client,
    harness::{chart_server::ChartRequest, manifests::config_map, user::User},
    programs::Program,
    sandbox::{Sandbox, Tool, Toolbox},
};

use super::fixture::{AuthFixture, connect};

const PASSWORD: &str = "password-of-the-neighbour";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn lookup_needs_the_permission_to_deploy_and_credentials_that_may_read_the_object() {
    let fixture = AuthFixture::new().await;
    let cluster = Sandbox::shared().await.unwrap().east();
    let namespace = fixture.tenants.namespace();
    let next_door = cluster.namespace_for("looked-up").await.unwrap();
    let secret = json!({"metadata": {"name": "login"}, "stringData": {"password": PASSWORD}});
    cluster.api().await.create(&format!("/api/v1/namespaces/{next_door}/secrets"), &secret).await;

    let tools = Toolbox::get(&[Tool::Helm]).await.unwrap();
    let planner = Program::Planner.prepare().arg("--helm").arg(tools.path(Tool::Helm).unwrap());
    let planner = fixture.start(planner).await;
    let executor =
        fixture.start(Program::Executor.prepare().arg("--planner").arg(planner.url())).await;

    let user = User::new("");
    let found = format!("(lookup `v1` `Secret` `{next_door}` `login`)");
    let copy = format!("{{{{ dig `data` `password` `` {found} | b64dec }}}}");
    user.chart(&[("templates/copy.yaml", &config_map("copy", &copy))]);
    let request = ChartRequest::new(&user, namespace, namespace, &["east"]);
    let preview = request.with(|request| {
        request.plan.dry_run = true;
        request.options.report_diff = true;
    });

    // The executor's own context may read the Secret, and this caller may only preview with it.
    let reviewer = fixture.tenant("reviewer", &["compare", "get"], &[]).await;
    let of_reviewer = connect(&executor, &reviewer).await.deploy(preview.for_deploy()).await;

    // This caller may deploy, with credentials for one namespace.
    let member = fixture.tenant("member", &["deploy", "compare", "get"], &[]).await;
    fixture.tenants.grant_kubeconfigs(&member.name).await.unwrap();
    let verbs = ["get", "list", "create", "patch"];
    cluster.grant_in(namespace, "confined", &verbs, "", &["configmaps", "secrets"]).await.unwrap();
    let confined = cluster.kubeconfig_for("confined", &[]).unwrap().to_string();
    let access = vec![client::kubeconfig("east", confined)];
    let client = connect(&executor, &member).await;
    let of_confined = client.deploy(v1::DeployRequest { access, ..request.for_deploy() }).await;

    for response in [of_reviewer, of_confined] {
        let refusal = format!("{:?}", response.unwrap_err());
        assert!(refusal.contains("lookup") && !refusal.contains(PASSWORD), "{refusal}");
    }
    assert_eq!(cluster.api().await.config_map(namespace, "copy").await, None);

    assert_eq!(client.deploy(request.for_deploy()).await.unwrap().verdict(), Verdict::Succeeded);
    let copied = cluster.api().await.config_map(namespace, "copy").await.unwrap();
    assert_eq!(copied["data"]["mode"], PASSWORD);
}

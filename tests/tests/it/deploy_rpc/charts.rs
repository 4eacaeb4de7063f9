//! Charts as the input of Deploy and of Plan.

use futures::TryStreamExt as _;
use switchyard_proto::v1::{
    self, DeployRequest, Verdict, deploy_response::Part as Response, execute_request, plan_response,
};
use switchyard_tests::{
    chart::widget_crd,
    client::{Client, Outcome},
    fault::Seen,
    harness::{
        chart_server::{ChartRequest, ChartServer},
        clusters::{SHOP, east_and_west},
        manifests::config_map,
        team::Team,
        user::User,
        wait::eventually,
    },
    sandbox::Tool,
};
use tonic::Status;

use super::{FLEET, assert_refused, responses};

/// A password that is generated once, as in Bitnami's charts.
const PASSWORD: &str = r#"{{- $old := lookup "v1" "Secret" .Release.Namespace "password" }}
apiVersion: v1
kind: Secret
metadata: {name: password}
data: {password: {{ dig "data" "password" (randAlphaNum 20 | b64enc) $old }} }
"#;
const RELEASE: &str =
    "{{ .Release.IsInstall }} {{ .Release.Revision }} {{ .Values.a }} {{ .Values.b }}";

/// A team with a chart, and a server that deploys it.
pub(super) struct Platform {
    pub(super) team: Team,
    pub(super) server: ChartServer,
}

impl Platform {
    pub(super) async fn scripted(files: &[(&str, &str)]) -> Self {
        Self::of(Team::scripted(SHOP).await, files).await
    }

    async fn of(team: Team, files: &[(&str, &str)]) -> Self {
        let team = team.with_helm(Tool::Helm).await;
        team.user.chart(files);
        Self { server: ChartServer::start(&team.user).await, team }
    }

    pub(super) async fn request(&self) -> ChartRequest {
        let Team { user, id, .. } = &self.team;
        let context = user.run("kubectl config current-context").await.out;
        ChartRequest::new(user, id, id, &[context.trim()])
    }

    pub(super) async fn deploy(&self, request: &ChartRequest) -> Result<Outcome, Status> {
        self.server.client.deploy(request.for_deploy()).await
    }

    async fn given(&self, request: &ChartRequest) -> Outcome {
        succeeded(self.deploy(request).await)
    }
}

#[track_caller]
fn succeeded(response: Result<Outcome, Status>) -> Outcome {
    let outcome = response.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:?}", outcome.summary);
    outcome
}

#[tokio::test]
async fn upgrade_keeps_the_last_values_and_a_generated_password() {
    let platform = Platform::scripted(&[
        ("values.yaml", "{a: none, b: none}"),
        ("templates/password.yaml", PASSWORD),
        ("templates/release.yaml", &config_map("release", RELEASE)),
        ("templates/NOTES.txt", "Open {{ .Release.Name }}."),
    ])
    .await;
    let team = &platform.team;
    let plain = platform.request().await;

    platform.given(&plain.with_values("a: 1")).await;
    assert_eq!(team.mode("release").await.unwrap(), "true 1 1 none");
    let password = team.find("Secret", "password").await.unwrap();

    for (request, wanted) in [
        (plain.clone(), "false 2 1 none"),
        (plain.with_values("# Nothing yet.\n"), "false 2 1 none"),
        (
            plain.with_values("b: 2").with(|request| request.chart.reuse_values = true),
            "false 3 1 2",
        ),
        (plain.with_values("\u{feff}b: 3\r\n").with_values(r#"{"b": 4}"#), "false 4 none 4"),
        (plain.with(|request| request.chart.reset_values = true), "false 5 none none"),
    ] {
        platform.given(&request).await;
        assert_eq!(team.mode("release").await.unwrap(), wanted);
        assert_eq!(team.find("Secret", "password").await.unwrap(), password);
    }

    // The command and Deploy share one history.
    team.run("get notes").await.ends(0, &["Open shop."]);
    team.run("diff --chart chart").await.ends(0, &["nothing to change"]);
}

#[tokio::test]
async fn digest_of_a_dry_run_deploys_the_password_that_it_generated_and_no_other_values() {
    let platform = Platform::scripted(&[
        ("templates/password.yaml", PASSWORD),
        ("templates/app.yaml", &config_map("app", "{{ .Values.a }}")),
    ])
    .await;
    let request = platform.request().await.with_values("a: 1");
    let preview = platform.given(&request.with(|request| request.plan.dry_run = true)).await;
    let approved = async |request: ChartRequest| {
        let digest = preview.summary.digest.clone();
        platform.server.client.deploy(DeployRequest { digest, ..request.for_deploy() }).await
    };

    assert_refused(approved(request.with_values("a: 2")).await, "STATE_CHANGED", "");
    assert_eq!(platform.team.mode("app").await, None);

    succeeded(approved(request).await);
    assert_eq!(platform.team.mode("app").await.unwrap(), "1");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn lookups_that_depend_on_each_other_are_answered_up_to_a_limit() {
    // Each ConfigMap names the next one.
    let chain = r#"{{- $name := "0" }}{{- range until (int .Values.links) }}
{{- $name = dig "data" "value" "end" (lookup "v1" "ConfigMap" $.Release.Namespace $name) }}
{{- end }}
"#;
    let template = chain.to_owned() + &config_map("last", "{{ $name }}");
    let platform = Platform::scripted(&[("templates/last.yaml", &template)]).await;
    let team = &platform.team;
    for number in 0..50 {
        let link = team.config_map(&number.to_string(), &(number + 1).to_string());
        team.scripted_cluster().create(&link);
    }
    let request = platform.request().await;

    let endless = platform.deploy(&request.with_values("links: 50")).await;
    assert_refused(endless, "REQUEST_TOO_COSTLY", "lookup");
    assert_eq!(team.mode("last").await, None);

    platform.given(&request.with_values("links: 3")).await;
    assert_eq!(team.mode("last").await.unwrap(), "3");
}

#[tokio::test]
async fn each_cluster_of_a_rollout_gets_its_own_values_and_password() {
    let (kubeconfig, [east, west]) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.install(Tool::Helm, "helm").await;
    user.chart(&[
        ("templates/password.yaml", PASSWORD),
        ("templates/app.yaml", &config_map("app", "{{ .Values.a }} {{ .Values.b }}")),
    ]);
    let ChartServer { client, server: _server } = ChartServer::start(&user).await;

    let mut request = ChartRequest::new(&user, "app", SHOP, &["east", "west"]);
    request.chart.values = vec!["{a: all, b: all}".into()];
    request.chart.cluster_values =
        vec![v1::ClusterValues { clusters: vec!["west".into()], values: vec!["b: own".into()] }];
    let content = FLEET.replace(r#", "approval": true"#, "").into();
    let fleet = v1::File { name: "fleet".into(), content, ..Default::default() };
    let source = Some(v1::fleet_input::Source::File(fleet));
    request.plan.fleet = Some(v1::FleetInput { source, ..Default::default() });

    let started = responses(&client, request.for_deploy()).await.unwrap();

    let [Response::Rollout(rollout)] = &started[..] else { panic!("{started:?}") };
    eventually("the end of the rollout", async || {
        let request = v1::GetRolloutRequest { rollout_id: rollout.rollout_id.clone() };
        let found = client.rollouts().get_rollout(request).await.unwrap().into_inner();
        found.rollout.unwrap().state() == v1::RolloutState::Succeeded
    })
    .await;
    let data = |name: &str| {
        let path = format!("/api/v1/namespaces/{SHOP}/{name}");
        [&east, &west].map(|proxy| proxy.scripted().get(&path).unwrap()["data"].clone())
    };
    assert_eq!(data("configmaps/app").map(|data| data["mode"].clone()), ["all all", "all own"]);
    assert_ne!(data("secrets/password")[0], data("secrets/password")[1]);
}

/// Returns the responses of Plan up to its end or its error.
async fn plan(client: &Client, request: &ChartRequest) -> (Vec<v1::PlanResponse>, Option<Status>) {
    let request = v1::PlanRequest { encoded: true, ..request.for_plan() };
    let stream = client.planner().plan(request).await.unwrap().into_inner();

    let mut responses = Vec::new();
    let collecting = stream.try_for_each(|response| {
        responses.push(response);
        std::future::ready(Ok(()))
    });
    let error = collecting.await.err();
    (responses, error)
}

async fn execute(client: &Client, plan: Vec<v1::PlanResponse>) -> Result<Outcome, Status> {
    let parts = plan.into_iter().map(|response| match response.part {
        Some(plan_response::Part::Encoded(part)) => execute_request::Part::Encoded(part),
        other => panic!("{other:?}"),
    });
    client.open(parts.collect()).await?.finish().await
}

#[tokio::test]
async fn plan_of_a_chart_is_executed_only_with_current_facts_and_all_lookups() {
    let platform = Platform::scripted(&[("templates/password.yaml", PASSWORD)]).await;
    let Platform { team, server: ChartServer { client, .. } } = &platform;
    let mut request = platform.request().await;
    let facts = async |lookups| {
        let [cluster, name, namespace] = ["east", SHOP, SHOP].map(String::from);
        let wanted =
            v1::GetChartFactsRequest { cluster, name, namespace, lookups, ..Default::default() };
        client.deployments().get_chart_facts(wanted).await.unwrap().into_inner().facts.unwrap()
    };

    let (without_facts, _) = plan(client, &request).await;
    assert_refused(execute(client, without_facts).await, "CHART_FACTS_MISSING", "Deploy");
    assert_eq!(team.proxy().count(Seen::is_write), 0);

    request.plan.chart_facts = vec![facts(Vec::new()).await];
    let (mut asked, error) = plan(client, &request).await;
    assert_refused(error.map_or(Ok(()), Err), "CHART_FACTS_MISSING", "GetChartFacts");
    let open = asked.remove(0).open_lookups.unwrap().clusters.remove(0).lookups;
    request.plan.chart_facts[0].lookups.extend(facts(open).await.lookups);

    let (first, _) = plan(client, &request).await;
    let (second, _) = plan(client, &request).await;
    succeeded(execute(client, first).await);
    let password = team.find("Secret", "password").await;

    // The second plan has generated a password of its own.
    assert_refused(execute(client, second).await, "RUN_CONFLICT", "");
    assert_eq!(team.find("Secret", "password").await, password);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn file_that_tpl_renders_sees_the_crds_of_its_chart() {
    let team = Team::scripted("tpl-crd").await;
    let group = format!("{}.example", team.id);
    let asks = format!("{{{{ .Capabilities.APIVersions.Has `{group}/v1` }}}}");
    let files = [
        ("crds/widgets.yaml", &*widget_crd(&group).to_string()),
        ("files/objects.yaml", &config_map("asked", &asks)),
        ("templates/all.yaml", "{{ tpl (.Files.Get `files/objects.yaml`) . }}"),
    ];
    let platform = Platform::of(team, &files).await;

    platform.team.run("diff --chart chart").await.ends(1, &["mode: \"true\""]);
    platform.given(&platform.request().await).await;

    assert_eq!(platform.team.mode("asked").await.unwrap(), "true");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_of_helm_is_refused_unless_it_is_taken_over_with_its_values() {
    let dropped =
        format!("{{{{ if .Release.IsInstall }}}}\n{}{{{{ end }}}}", config_map("old", "a"));
    let files = [
        ("templates/password.yaml", PASSWORD),
        ("templates/old.yaml", &dropped),
        ("templates/release.yaml", &config_map("release", RELEASE)),
    ];
    let platform = Platform::of(Team::new("deploy-takeover").await, &files).await;
    let team = &platform.team;
    team.given("helm install $ID chart --set a=1,b=2").await;
    let password = team.find("Secret", "password").await.unwrap()["data"].clone();
    let request = platform.request().await;

    assert_refused(platform.deploy(&request).await, "CLUSTER_UNUSABLE", "from_helm");
    let takeover = request.with(|request| {
        request.chart.from_helm = true;
        request.options.set_prune(v1::Prune::Delete);
    });
    platform.given(&takeover.with(|request| request.plan.dry_run = true)).await;
    team.given("helm status $ID").await;
    platform.given(&takeover).await;

    assert_eq!(team.mode("release").await.unwrap(), "false 2 1 2");
    assert_eq!(team.find("Secret", "password").await.unwrap()["data"], password);
    assert_eq!(team.mode("old").await, None);
    assert_eq!(team.user.run("helm list --short").await.out, "");

    team.run("rollback -y").await.ends(0, &[]);
    assert_eq!(team.mode("release").await.unwrap(), "true 1 1 2");
    assert_eq!(team.mode("old").await.unwrap(), "a");
}

//! Charts with `--executor`.

use switchyard_proto::v1::{self, deployment_service_client::DeploymentServiceClient};
use switchyard_tests::{
    chart::widget_crd,
    fault::{Canned, Fault, Rule},
    harness::{
        clusters::{east_and_west, scripted},
        manifests::config_map,
        team::Team,
        user::{CommandOutput, User},
    },
    programs::{Program, Running},
    sandbox::Tool,
};
use tonic::{Code, Response, Status};

use super::{
    input::PASSWORD,
    templates::{WEB, hook, when},
};

const DEPLOY: &str = "deploy -y --chart chart";
const RELEASE: &str = "{{ .Release.IsInstall }} {{ .Release.Revision }} {{ .Values.mode }}";

/// A user whose kubeconfig has gone to an executor. `KUBECONFIG=theirs` gives it back.
struct Remote {
    team: Team,
    executor: Running,
    context: String,
}

/// Starts an executor with a store and with the user's kubeconfig, and takes that from the user.
async fn serve(user: &User) -> Running {
    let home = user.folder.path();
    std::fs::rename(home.join(".kube/config"), home.join("theirs")).unwrap();

    let executor = Program::Executor.prepare().arg("--kubeconfig").arg(home.join("theirs"));
    let store = format!("--store=sqlite://{}/server.db", home.display());
    executor.arg(store).start_serving().await.unwrap()
}

impl Remote {
    async fn of(team: Team) -> Self {
        let context = team.user.run("kubectl config current-context").await.out.trim().to_owned();
        Self { executor: serve(&team.user).await, team, context }
    }

    async fn run(&self, arguments: &str) -> CommandOutput {
        self.run_with("none", arguments).await
    }

    async fn run_with(&self, kubeconfig: &str, arguments: &str) -> CommandOutput {
        let Self { team: Team { user, id, .. }, executor, context } = self;
        let address = executor.address();
        user.run(&format!(
            "KUBECONFIG={kubeconfig} switchyard {arguments} --name {id} -n {id} --context \
             {context} --executor {address}"
        ))
        .await
    }
}

async fn chart_sees_what_it_sees_without_a_server(helm: Tool) {
    let team = Team::new("served").await.with_helm(helm).await;
    // Other tests add and remove groups on the shared cluster, so only some are compared.
    let cluster = "{{ with .Capabilities.KubeVersion }}{{ .Version }} {{ .Major }} {{ .Minor }}\
                   {{ end }}\
                   {{ range .Capabilities.APIVersions | toStrings | uniq | sortAlpha }}\
                   {{ if regexMatch `^(v1|apps|batch|policy|networking.k8s.io)(/|$)` . }} {{ . }}\
                   {{ end }}{{ end }}";
    team.user.chart(&[
        ("templates/cluster.yaml", &config_map("cluster", cluster)),
        ("templates/release.yaml", &config_map("release", RELEASE)),
        ("templates/test.yaml", &hook("tested", "test")),
        ("templates/unused.yaml", &when(".Values.password", PASSWORD)),
    ]);
    let remote = Remote::of(team).await;
    let team = &remote.team;

    remote.run(&format!("{DEPLOY} --set mode=a")).await.ends(0, &["2 created"]);
    assert_eq!(team.mode("release").await.unwrap(), "true 1 a");
    assert!(team.mode("cluster").await.unwrap().contains(" apps/v1/Scale "));
    remote.run(&format!("{DEPLOY} --reuse-values")).await.ends(0, &["1 configured, 1 unchanged"]);
    assert_eq!(team.mode("release").await.unwrap(), "false 2 a");

    team.given("KUBECONFIG=theirs switchyard diff $ID --chart chart --set mode=a").await;
    remote.run("diff --chart chart --set mode=a").await.ends(0, &["nothing to change"]);
    remote.run(&format!("{DEPLOY} --set mode=b")).await.ends(0, &["1 configured"]);
    remote.run("get values").await.ends(0, &["mode: b"]);
    remote.run("rollback -y").await.ends(0, &["1 configured"]);
    assert_eq!(team.mode("release").await.unwrap(), "false 2 a");
    remote.run("test --chart chart").await.ends(0, &["tested"]);
    remote.run("undeploy -y --chart chart").await.ends(0, &[]);
    assert_eq!(team.mode("release").await, None);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_sees_what_it_sees_without_a_server_with_helm_4() {
    chart_sees_what_it_sees_without_a_server(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn chart_sees_what_it_sees_without_a_server_with_helm_3() {
    chart_sees_what_it_sees_without_a_server(Tool::Helm3).await;
}

async fn lookup_reads_the_cluster_of_the_executor(helm: Tool) {
    let team = Team::scripted("looked-up").await.with_helm(helm).await;
    // No file of the chart has the name of the function.
    let hidden = "{{ tpl (.Files.Get `password` | replace `hidden` (print `look` `up`)) . }}";
    team.user.chart(&[
        ("charts/db/Chart.yaml", "apiVersion: v2\nname: db\nversion: 1.0.0\n"),
        ("charts/db/password", &PASSWORD.replace("lookup", "hidden")),
        ("charts/db/templates/password.yaml", hidden),
    ]);
    let other = scripted("east").await;
    team.user.write("other", &other.kubeconfig().to_string());
    let remote = Remote::of(team).await;
    let team = &remote.team;

    remote.run(DEPLOY).await.ends(0, &["1 created"]);
    let password = team.find("Secret", "password").await;

    // The user's own context with this name is another cluster, which has no such Secret.
    remote.run_with("other", DEPLOY).await.ends(0, &["1 unchanged"]);
    assert_eq!(team.find("Secret", "password").await, password);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn lookup_reads_the_cluster_of_the_executor_with_helm_4() {
    lookup_reads_the_cluster_of_the_executor(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn lookup_reads_the_cluster_of_the_executor_with_helm_3() {
    lookup_reads_the_cluster_of_the_executor(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_of_helm_is_refused_unless_it_is_taken_over() {
    let team = Team::new("served-release").await.with_helm(Tool::Helm).await;
    let invalid = config_map("invalid", "a") + "  not a key: a";
    team.user.chart(&[
        ("templates/data.yaml", &config_map("data", "{{ .Values.mode }}")),
        ("templates/invalid.yaml", &when(".Values.invalid", &invalid)),
        ("templates/wipe.yaml", &hook("wipe", "pre-delete")),
    ]);
    team.given("helm install $ID chart --set mode=mine").await;
    let remote = Remote::of(team).await;
    let team = &remote.team;
    let fleet =
        format!("clusters: [{{name: {}}}]\nstages: [{{name: all, select: '*'}}]\n", remote.context);
    team.user.write("fleet.yaml", &fleet);

    for arguments in [DEPLOY, "diff --chart chart", "undeploy -y --chart chart"] {
        remote.run(arguments).await.ends(3, &[]).notes(&["is a Helm release"]);
    }
    remote
        .run(&format!("{DEPLOY} --fleet fleet.yaml"))
        .await
        .ends(3, &[])
        .notes(&["is a Helm release"]);
    let takeover = format!("{DEPLOY} --from-helm --reuse-values");
    remote.run(&format!("{takeover} --set invalid=true")).await.ends(4, &[]);
    remote.run("undeploy -y").await.ends(3, &[]).notes(&["helm uninstall"]);
    assert_eq!((team.mode("data").await.unwrap(), team.mode("wipe").await), ("mine".into(), None));

    remote.run(&takeover).await.ends(0, &[]).notes(&["is taken over"]);
    remote.run("diff --chart chart --reuse-values").await.ends(0, &["nothing to change"]);
    remote.run("undeploy -y").await.ends(0, &[]);
    assert_eq!(team.mode("data").await, None);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn workload_that_kubectl_has_applied_makes_the_first_run_an_upgrade() {
    let team = Team::new("served-applied").await.with_helm(Tool::Helm).await;
    let release = config_map("release", "{{ .Release.IsUpgrade }}");
    team.user.chart(&[("templates/web.yaml", WEB), ("templates/release.yaml", &release)]);
    let remote = Remote::of(team).await;
    let team = &remote.team;

    remote.run("diff --chart chart").await.ends(1, &["false"]);
    team.given("helm template chart -s templates/web.yaml | KUBECONFIG=theirs kubectl apply -f -")
        .await;
    remote.run(&format!("{DEPLOY} --existing adopt")).await.ends(0, &[]);

    assert_eq!(team.mode("release").await.unwrap(), "true");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn charts_are_rolled_out_past_a_cluster_that_is_down_and_deployed_as_a_project() {
    let (kubeconfig, [east, west]) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.install(Tool::Helm, "helm").await;
    let own_crd = "{{ .Capabilities.APIVersions.Has `served.example/v1/Widget` }}";
    user.chart(&[
        ("crds/widgets.yaml", &widget_crd("served.example").to_string()),
        ("templates/a.yaml", &config_map("{{ .Release.Name }}", own_crd)),
    ]);
    let executor = serve(&user).await;
    let server = format!("--executor {}", executor.address());
    west.add(Rule::get("/version", Fault::Respond(Canned::status(401))));

    let diff = format!("switchyard diff a --chart chart -n shop --context east {server}");
    user.run(&diff).await.ends(1, &["mode: \"true\""]);

    user.write(
        "fleet.yaml",
        "clusters: [{name: east}, {name: west}]\n\
         stages: [{name: all, select: '*', maxFailures: 1}]\n",
    );
    let deploy = "switchyard deploy a -y --chart chart --skip-crds -n shop --fleet fleet.yaml";
    user.run(&format!("{deploy} {server}")).await.ends(7, &["does not accept the credentials"]);
    assert_eq!(east.api().config_map("shop", "a").await.unwrap()["data"]["mode"], "false");

    user.write(
        "switchyard.yaml",
        "name: team\nenvironments: {prod: {clusters: [{name: east}]}}\n\
         deployments: [{name: b, namespace: shop, chart: chart, skipCrds: true}]\n",
    );
    user.run(&format!("switchyard deploy -e prod -y {server}")).await.ends(0, &["1 installed"]);
    user.run(&format!("switchyard diff -e prod {server}")).await.ends(0, &[]);
    user.run(&format!("switchyard undeploy -e prod -y {server}")).await.ends(0, &["1 undeployed"]);
    assert_eq!(east.api().config_map("shop", "b").await, None);
}

#[tokio::test]
async fn cluster_is_described_by_its_name_or_a_kubeconfig() {
    let (user, cluster) = User::with_scripted_cluster().await;
    let executor = serve(&user).await;
    let client = DeploymentServiceClient::connect(executor.url()).await.unwrap();
    let kubeconfig = v1::cluster_access::Source::Kubeconfig(cluster.kubeconfig().to_string());
    let access = v1::ClusterAccess { name: "mine".into(), source: Some(kubeconfig) };

    for (name, access, code) in [
        ("east", None, Code::Ok),
        ("mine", Some(access.clone()), Code::Ok),
        ("mine", None, Code::FailedPrecondition),
        ("east", Some(access), Code::InvalidArgument),
        ("", None, Code::InvalidArgument),
    ] {
        let request = v1::GetClusterRequest { cluster: name.into(), access };
        let response = client.clone().get_cluster(request).await.map(Response::into_inner);

        assert_eq!(response.as_ref().map_or_else(Status::code, |_| Code::Ok), code, "{name}");
        let Ok(v1::GetClusterResponse { cluster: info, api_versions, .. }) = response else {
            continue;
        };
        assert_eq!(info.unwrap().server, cluster.url());
        assert!(api_versions.is_sorted() && api_versions.contains(&"v1/ConfigMap".into()));
    }
}

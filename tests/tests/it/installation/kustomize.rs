//! The kustomize base and the example overlay: an API server accepts all their objects with strict
//! validation, the permissions are sufficient, and the registry reaches the planner. Also checks
//! the names of the images, and the order of a release.

use std::{
    fs,
    process::{Command, Output},
};

use k8s_openapi::api::{apps::v1::Deployment, core::v1::ConfigMap, rbac::v1::ClusterRole};
use kube::Api;
use switchyard_proto::v1::{Operation, PlanRequest, Verdict, plan_step::Route};
use switchyard_tests::{
    client::{self, Client},
    harness::{design::Design, repository, services::Services},
    programs::Program,
    sandbox::{Cluster, ControlPlane, Folder, Sandbox, Tool, Toolbox},
};
use tokio::sync::OnceCell;

/// The executor's service account in the base.
const EXECUTOR: &str = "system:serviceaccount:switchyard:switchyard-executor";

fn said(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

/// Applies a folder of `k8s/` with strict validation, and returns kubectl's output.
pub(crate) async fn apply(cluster: &Cluster, folder: &str) -> String {
    let access = Folder::new("manifests").unwrap();
    let kubeconfig = access.write("admin.yaml", &cluster.kubeconfig_admin().to_string()).unwrap();
    let toolbox = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    let apply = || {
        let mut kubectl = Command::new(toolbox.path(Tool::Kubectl).unwrap());
        kubectl.arg("--kubeconfig").arg(&kubeconfig).args([
            "apply",
            "--server-side",
            "--validate=strict",
            "-k",
        ]);
        kubectl.arg(format!("{}/../k8s/{folder}", env!("CARGO_MANIFEST_DIR"))).output().unwrap()
    };
    // Twice, since the namespace must exist before the objects in it.
    for _ in 0..2 {
        apply();
    }
    let applied = apply();
    let text = said(&applied);
    assert!(applied.status.success(), "{text}");
    assert!(!text.contains("would violate PodSecurity"), "{text}");
    text
}

/// Returns a shared cluster to which the base has been applied, and kubectl's output. No other
/// folder may be applied there, since it would change the rights.
pub(crate) async fn cluster_with_base() -> (&'static Cluster, &'static str) {
    static APPLIED: OnceCell<String> = OnceCell::const_new();
    let cluster = Sandbox::shared().await.unwrap().west();
    (cluster, APPLIED.get_or_init(|| apply(cluster, "base")).await)
}

#[tokio::test]
async fn base_is_taken_strictly_and_its_rights_are_enough_to_deploy_try_and_undeploy() {
    let services = Services::shared().await;
    let (cluster, text) = cluster_with_base().await;
    for wanted in [
        "deployment.apps/switchyard-planner",
        "deployment.apps/switchyard-executor",
        "service/switchyard-executor",
    ] {
        assert!(text.contains(wanted), "{text}");
    }
    let roles: Api<ClusterRole> = Api::all(cluster.client().await.unwrap());
    for rule in roles.get("switchyard-executor").await.unwrap().rules.unwrap() {
        for forbidden in ["*", "escalate", "bind", "impersonate"] {
            assert!(!rule.verbs.iter().any(|verb| verb == forbidden), "{rule:?}");
        }
    }

    // With exactly the permissions of the base: a deploy, a dry run and an undeploy.
    let kubeconfig = cluster.kubeconfig_for(EXECUTOR, &[]).unwrap().to_string();
    let access = || vec![client::kubeconfig("main", kubeconfig.clone())];
    let design = Design::new().component("inside", ("v1", "Namespace"), &[], "{}").config_map(
        "settings",
        "inside",
        &[],
    );
    let deploy = client::deploy(design.text(), &["main"]);
    let dry = PlanRequest { dry_run: true, ..deploy.clone() };
    let client = services.client().await;
    assert_eq!(client.run(deploy.clone(), access()).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(client.run(dry, access()).await.unwrap().verdict(), Verdict::Succeeded);
    let only = Design::new().config_map("other", "default", &[]);
    let up = client::deploy(only.text(), &["main"]);
    assert_eq!(client.run(up.clone(), access()).await.unwrap().verdict(), Verdict::Succeeded);
    let down = PlanRequest { operation: Operation::Undeploy.into(), ..up };
    assert_eq!(client.run(down, access()).await.unwrap().verdict(), Verdict::Succeeded);
}

/// Helm's records of a release need more permissions than the executor's own requests.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rights_of_the_base_are_enough_for_helm_to_bring_a_release_to_its_end_and_grant_nothing_beyond()
 {
    let (cluster, _) = cluster_with_base().await;
    let toolbox = Toolbox::get(&[Tool::Helm]).await.unwrap();
    let folder = Folder::new("chart").unwrap();
    let kubeconfig = cluster.kubeconfig_for(EXECUTOR, &[]).unwrap().to_string();
    let kubeconfig = folder.write("kubeconfig", &kubeconfig).unwrap();
    let helm = |arguments: &[&str]| {
        let mut helm = Command::new(toolbox.path(Tool::Helm).unwrap());
        for home in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"] {
            helm.env(home, folder.path());
        }
        helm.arg("--kubeconfig").arg(&kubeconfig).args(arguments).output().unwrap()
    };
    fs::create_dir(folder.path().join("templates")).unwrap();
    folder.write("Chart.yaml", "{apiVersion: v2, name: small, version: 0.1.0}").unwrap();
    let role = |verbs: &str| {
        let role = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\n\
                    metadata: {name: small}\n";
        let rules = format!("rules: [{{apiGroups: [''], resources: [pods], verbs: [{verbs}]}}]\n");
        folder.write("templates/role.yaml", &(role.to_owned() + &rules)).unwrap();
    };
    let chart = folder.path().to_str().unwrap();

    role("get, list");
    let installed = helm(&["install", "small", chart]);
    assert!(installed.status.success(), "{}", said(&installed));
    let listed =
        said(&helm(&["list", "--all-namespaces", "--filter", "^small$", "--output", "json"]));
    assert!(listed.contains(r#""status":"deployed""#), "{listed}");
    role("get, deletecollection");
    let upgraded = helm(&["upgrade", "small", chart]);
    let reported = said(&upgraded);
    assert!(
        !upgraded.status.success() && reported.contains("permissions not currently held"),
        "{reported}"
    );
    let gone = helm(&["uninstall", "small"]);
    assert!(gone.status.success(), "{}", said(&gone));
}

/// The installation sets the registry, in this ConfigMap.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn example_overlay_is_taken_strictly_and_its_registry_routes_for_the_planner() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    apply(cluster, "overlays/example").await;

    let client = cluster.client().await.unwrap();
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), "switchyard");
    let pods = deployments.get("switchyard-planner").await.unwrap().spec.template.spec.unwrap();
    let container = &pods.containers[0];
    assert_eq!(container.image.as_deref(), Some("registry.example/switchyard-planner:0.2.0"));
    let env = &container.env.as_ref().unwrap()[0];
    let mount = &container.volume_mounts.as_ref().unwrap()[0];
    assert_eq!(
        (env.name.as_str(), env.value.as_deref()),
        ("SWITCHYARD_REGISTRY", Some(mount.mount_path.as_str()))
    );
    let volumes = pods.volumes.unwrap();
    let volume = volumes.iter().find(|volume| volume.name == mount.name).unwrap();
    let maps: Api<ConfigMap> = Api::namespaced(client, "switchyard");
    let map = maps.get(&volume.config_map.as_ref().unwrap().name).await.unwrap();

    let folder = Folder::new("registry").unwrap();
    for (name, text) in map.data.unwrap() {
        folder.write(&name, &text).unwrap();
    }
    let planner = Program::Planner.prepare().env(&env.name, folder.path()).start().await.unwrap();
    let client =
        Client::connect(&planner.url(), &Services::shared().await.executor.url()).await.unwrap();
    let design = Design::new()
        .of_model("istio", "mesh", ("mesh.example/v1", "Mesh"), &[], "{spec: {profile: demo}}")
        .config_map("settings", "default", &[]);
    let plan = client.plan(client::deploy(design.text(), &["main"])).await.unwrap();
    let Some(Route::Adapter(adapter)) = &plan.step("mesh").unwrap().route else {
        panic!("{plan:#?}")
    };
    assert_eq!((adapter.host.as_str(), adapter.port), ("meshery-istio.meshery.svc", 10_000));
    assert!(matches!(plan.step("settings").unwrap().route, Some(Route::Direct(_))));
}

/// Building the images takes minutes and needs root, so only `.ci/release` does it.
#[test]
fn every_image_of_the_dockerfile_is_built_and_named_as_the_base_names_it() {
    let dockerfile = repository::read("k8s/Dockerfile");
    let script = repository::read(".ci/images");
    let stages = dockerfile.lines().filter(|line| line.starts_with("FROM "));
    let targets: Vec<_> = stages.map(|line| line.split_once(" AS ").unwrap().1).collect();
    assert_eq!(targets, ["command", "service", "planner", "executor"]);
    assert!(script.contains(" command:switchyard ") && script.contains("${IMAGE_TAG:-dev}"));
    for name in ["planner", "executor"] {
        assert!(script.contains(&format!(" {name}:switchyard-{name}")));
        assert!(
            repository::read(&format!("k8s/base/{name}.yaml"))
                .contains(&format!("image: switchyard-{name}:dev\n"))
        );
    }
}

#[test]
fn nothing_is_published_before_the_gate_has_passed() {
    let workflow: serde_json::Value =
        serde_saphyr::from_str(&repository::read(".github/workflows/release.yml")).unwrap();
    let jobs = &workflow["jobs"];
    assert_eq!(jobs["gate"]["uses"], "./.github/workflows/ci.yml");
    for (job, needed) in
        [("gate", "version"), ("archives", "gate"), ("images", "archives"), ("publish", "images")]
    {
        assert!(
            jobs[job]["needs"].to_string().contains(needed),
            "{job} does not wait for {needed}"
        );
    }
}

//! `k8s/overlays/multi-tenant`: the services run with the flags and rights of their pods, and its
//! callers use the command, the example clients and grpcurl.

use k8s_openapi::api::{apps::v1::Deployment, core::v1::ConfigMap};
use kube::Api;
use serde_json::json;
use switchyard_proto::v1::DeployRequest;
use switchyard_tests::{
    client,
    clients::{Client, Language},
    harness::{api::ClusterApi, design::Design, repository::read, user::User},
    programs::{Program, Running},
    sandbox::{Cluster, ControlPlane, Credential, Kubeconfig, Tool, Toolbox},
};
use tonic::transport::{Certificate, Channel, ClientTlsConfig};

use super::kustomize::apply;

const TEAM_A: &str = "system:serviceaccount:team-a:deployer";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn teams_and_auditor_share_the_services_of_the_overlay() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    apply(cluster, "overlays/multi-tenant").await;
    let fixture = OverlayFixture::new(cluster).await;

    let planner = fixture.start(Program::Planner, true, None).await;
    let executor = fixture.start(Program::Executor, true, Some(&planner)).await;
    fixture.command_is_held_to_its_callers_rights(&planner, &executor).await;
    fixture.grpcurl_calls_as_the_manual_prints_it(&executor).await;
    fixture.deploy_passes_the_token_on_over_tls(&executor).await;
    fixture.executor_has_no_further_rights().await;
    // The example clients have no TLS.
    let planner = fixture.start(Program::Planner, false, None).await;
    let executor = fixture.start(Program::Executor, false, Some(&planner)).await;
    for language in [Language::Rust].into_iter().chain(Language::OTHERS) {
        fixture.client_sends_its_token(language, &planner, &executor).await;
    }
}

struct OverlayFixture<'a> {
    cluster: &'a Cluster,
    api: ClusterApi,
    /// Has no kubeconfig, and each caller's token in a file with the name of its namespace.
    user: User,
}

impl<'a> OverlayFixture<'a> {
    async fn new(cluster: &'a Cluster) -> Self {
        let fixture = Self { cluster, api: cluster.api().await, user: User::new("") };
        for (namespace, account) in
            [("team-a", "deployer"), ("team-b", "deployer"), ("audit", "auditor")]
        {
            fixture.user.write(
                namespace,
                &(fixture.token(namespace, account, &["switchyard"]).await + "\n"),
            );
        }
        let server = cluster.authority().server(&["localhost", "127.0.0.1"]).unwrap();
        fixture.user.write("tls.crt", &server.certificate);
        fixture.user.write("tls.key", &server.key);
        fixture.user.write("ca.crt", cluster.authority().certificate());
        fixture
    }

    async fn token(&self, namespace: &str, account: &str, audiences: &[&str]) -> String {
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
        self.api.create(&path, &json!({"spec": {"audiences": audiences}})).await["status"]["token"]
            .as_str()
            .unwrap()
            .into()
    }

    /// Starts a program with the flags of its pod, on loopback. The context `pod` stands for
    /// `in-cluster` as the auth cluster.
    async fn start(&self, program: Program, has_tls: bool, planner: Option<&Running>) -> Running {
        let deployments = Api::<Deployment>::namespaced(self.api.client(), "switchyard");
        let pod = deployments.get(program.name()).await.unwrap().spec.template.spec.unwrap();
        assert_eq!(pod.automount_service_account_token, Some(true));
        let token = self.token("switchyard", pod.service_account_name.as_ref().unwrap(), &[]).await;
        let url = self.cluster.url();
        let authority = self.cluster.authority().certificate();
        let kubeconfig =
            ["in-cluster", "pod"].iter().fold(Kubeconfig::new(), |kubeconfig, name| {
                kubeconfig.context(name, &url, authority, Credential::Token(token.clone()))
            });
        let kubeconfig = self
            .user
            .folder
            .write(&format!("{}-{has_tls}", program.name()), &kubeconfig.to_string());

        let container = &pod.containers[0];
        let mount =
            container.volume_mounts.iter().flatten().find(|mount| mount.name == "tls").unwrap();
        let flags = container.args.iter().flatten().filter(|flag| !flag.starts_with("--listen="));
        let flags = flags.filter(|flag| has_tls || !flag.starts_with("--tls-")).map(|flag| {
            flag.replace(&mount.mount_path, self.user.folder.path().to_str().unwrap())
                .replace("=in-cluster", "=pod")
        });
        let mut preparation = program.prepare().arg("--kubeconfig").arg(kubeconfig.unwrap());
        if let Some(planner) = planner {
            preparation = preparation.env("SWITCHYARD_PLANNER", planner.address().to_string());
        }
        if planner.is_some() && has_tls {
            let ca =
                container.env.iter().flatten().find(|named| named.name.ends_with("_CA")).unwrap();
            let path = ca.value.as_ref().unwrap();
            let path = path.replace(&mount.mount_path, self.user.folder.path().to_str().unwrap());
            preparation = preparation.env(&ca.name, path);
        }
        flags.fold(preparation, |preparation, flag| preparation.arg(flag)).start().await.unwrap()
    }

    async fn exists(&self, namespace: &str, name: &str) -> bool {
        Api::<ConfigMap>::namespaced(self.api.client(), namespace)
            .get_opt(name)
            .await
            .unwrap()
            .is_some()
    }

    async fn command_is_held_to_its_callers_rights(&self, planner: &Running, executor: &Running) {
        self.user.write(
            "app.yaml",
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: b}}",
        );
        let services = format!(
            "SWITCHYARD_PLANNER={} SWITCHYARD_EXECUTOR={}",
            planner.address(),
            executor.address()
        );
        let run = async |caller: &str, line: &str| {
            self.user
                .run(&format!("{services} switchyard {line} --tls-ca ca.crt --token-file {caller}"))
                .await
        };
        let app = "-f app.yaml --name app --context in-cluster --yes";
        let deployed = run("team-a", &format!("deploy {app} -n team-a --report run.html")).await;
        deployed.ends(0, &[]);
        assert!(!format!("{deployed:?}").contains("Lease"), "{deployed:?}");
        assert!(self.exists("team-a", "settings").await);
        assert!(
            std::fs::read_to_string(self.user.folder.path().join("run.html"))
                .unwrap()
                .contains(TEAM_A)
        );

        let listed = run("audit", "runs").await;
        let id = listed
            .ends(0, &["CALLER", TEAM_A])
            .out
            .lines()
            .nth(1)
            .unwrap()
            .split(' ')
            .next()
            .unwrap();
        run("audit", &format!("watch {id}")).await.ends(0, &[]);
        assert!(!run("team-b", "runs").await.ends(0, &[]).out.contains(id));
        run("team-b", &format!("watch {id}")).await.ends(3, &[]);

        let there = "--context in-cluster -n team-a";
        run("team-a", &format!("status app {there}"))
            .await
            .ends(0, &["revision 1", TEAM_A, "healthy: 1 ready"]);
        run("team-b", &format!("list {there}")).await.ends(5, &["may not list leases"]);
        let repeated = run("team-a", &format!("rollback --name app --to 1 --yes {there}")).await;
        assert!(!repeated.ends(0, &["1 unchanged"]).out.contains("incomplete"), "{repeated:?}");

        let refused = run("audit", &format!("deploy {app} -n team-a")).await;
        refused.ends(3, &[]).notes(&["clusters/in-cluster", "help: an administrator"]);
        assert_ne!(run("team-b", &format!("undeploy {app} -n team-a")).await.code, 0);
        assert!(self.exists("team-a", "settings").await);
        run("team-a", &format!("undeploy {app} -n team-a")).await.ends(0, &[]);
        assert!(!self.exists("team-a", "settings").await);
        run("team-b", &format!("deploy {app} -n team-b")).await.ends(0, &[]);
        assert!(self.exists("team-b", "settings").await);

        self.user.write("other-audience", &self.token("team-a", "deployer", &[]).await);
        run("other-audience", "runs").await.ends(3, &[]).notes(&["help: pass a current token"]);
        run("missing", "runs").await.ends(2, &[]).notes(&["--token-file missing: cannot read"]);
    }

    async fn grpcurl_calls_as_the_manual_prints_it(&self, executor: &Running) {
        let tools = Toolbox::get(&[Tool::Grpcurl]).await.unwrap();
        let folder = tools.path(Tool::Grpcurl).unwrap().parent().unwrap().display();
        let page = read("docs/services/callers.md");
        let script = page
            .split("```")
            .find(|block| block.starts_with("sh\n") && block.contains("grpcurl "))
            .unwrap();
        let script = script
            .trim_start_matches("sh")
            .replace("localhost:7002", &executor.address().to_string());
        self.user
            .run(&format!("PATH={folder}:$PATH; cp team-a token{script}"))
            .await
            .ends(0, &[TEAM_A]);
    }

    async fn deploy_passes_the_token_on_over_tls(&self, executor: &Running) {
        let ca = Certificate::from_pem(self.cluster.authority().certificate());
        let endpoint = Channel::from_shared(format!("https://{}", executor.address())).unwrap();
        let endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca)).unwrap();
        let channel = endpoint.connect().await.unwrap();
        let token = self.token("team-a", "deployer", &["switchyard"]).await;
        let client = client::Client::over(channel.clone(), channel).with_token(&token);

        let design = Design::new().config_map("in-one-call", "team-a", &[]);
        let mut plan = client::deploy(design.text(), &["in-cluster"]);
        plan.options.get_or_insert_default().default_namespace = "team-a".into();
        let request = DeployRequest { plan: Some(plan), ..Default::default() };
        let outcome = client.deploy(request).await.unwrap();

        assert_eq!(outcome.started().unwrap().caller, TEAM_A);
        assert!(self.exists("team-a", "in-one-call").await, "{outcome:?}");
    }

    async fn executor_has_no_further_rights(&self) {
        for (verb, resource, namespace, name, is_allowed) in [
            ("impersonate", "serviceaccounts", "team-a", "deployer", true),
            ("impersonate", "serviceaccounts", "team-a", "default", false),
            ("impersonate", "serviceaccounts", "kube-system", "deployer", false),
            ("impersonate", "users", "", "admin", false),
            ("impersonate", "groups", "", "system:masters", false),
            ("list", "secrets", "team-a", "", false),
            ("patch", "configmaps", "team-a", "settings", false),
        ] {
            let spec = json!({
                "user": "system:serviceaccount:switchyard:switchyard-executor",
                "resourceAttributes": {
                    "verb": verb,
                    "resource": resource,
                    "namespace": namespace,
                    "name": name,
                },
            });
            let review = self
                .api
                .create(
                    "/apis/authorization.k8s.io/v1/subjectaccessreviews",
                    &json!({"spec": spec}),
                )
                .await;
            assert_eq!(review["status"]["allowed"], is_allowed, "{spec}");
        }
    }

    async fn client_sends_its_token(
        &self,
        language: Language,
        planner: &Running,
        executor: &Running,
    ) {
        let client = match language.client().await.unwrap() {
            Client::Ready(client) => client,
            Client::Missing(toolchain) => return toolchain.skip(),
        };
        let name = format!("{language:?}").to_lowercase();
        let design = Design::new().config_map(&name, "team-a", &[]);
        let design = self.user.folder.write(&format!("{name}.yaml"), &design.text()).unwrap();
        let mut client = tokio::process::Command::from(client);
        client
            .arg("--token-file")
            .arg(self.user.folder.path().join("team-a"))
            .arg("deploy")
            .arg(design);
        client
            .env("PLANNER", planner.address().to_string())
            .env("EXECUTOR", executor.address().to_string());
        let output = client.arg("in-cluster").kill_on_drop(true).output().await.unwrap();
        assert!(
            output.status.success() && self.exists("team-a", &name).await,
            "{language:?}: {output:?}"
        );
    }
}

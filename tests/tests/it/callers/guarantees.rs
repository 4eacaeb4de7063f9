//! Each guarantee holds through each interface: the command, the command with `--executor`,
//! grpcurl, a client that drops unknown fields, and Deploy.

mod interfaces;

use std::{collections::BTreeSet, sync::Mutex};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::{FutureExt as _, future::LocalBoxFuture};
use prost_reflect::DescriptorPool;
use serde_json::json;
use switchyard_proto::derived;
use switchyard_tests::{
    fault::Proxy,
    programs::Program,
    sandbox::{Credential, Kubeconfig, Sandbox, Tool, Toolbox},
};

use self::interfaces::{Answer, Caller, Interface, Order};
use super::fixture::AuthFixture;

const INTERFACES: [Interface; 5] = [
    Interface::Command,
    Interface::CommandWithExecutor,
    Interface::Grpcurl,
    Interface::RustClient,
    Interface::Deploy,
];

struct Guarantee {
    name: &'static str,
    holds: for<'a> fn(&'a Case<'a>) -> LocalBoxFuture<'a, ()>,
    /// The RPCs and parts that it is tried with.
    uses: &'static [&'static str],
}

const GUARANTEES: [Guarantee; 9] = [
    Guarantee {
        name: "approval",
        holds: |case| case.approval().boxed_local(),
        uses: &["ExecutorService/Compare", "ExecuteRequest.approval", "ExecuteRequest.expect"],
    },
    Guarantee {
        name: "stages",
        holds: |case| case.stages().boxed_local(),
        uses: &[
            "RolloutService/StartRollout",
            "RolloutService/GetRollout",
            "ExecuteRequest.header",
            "ExecuteRequest.step",
            "ExecuteRequest.trailer",
            "StartRolloutRequest.strategy",
            "StartRolloutRequest.header",
            "StartRolloutRequest.step",
            "StartRolloutRequest.trailer",
            "StartRolloutRequest.encoded",
        ],
    },
    Guarantee { name: "limits", holds: |case| case.prune_limits().boxed_local(), uses: &[] },
    Guarantee {
        name: "ownership",
        holds: |case| case.ownership().boxed_local(),
        uses: &[
            "PlannerService/Plan",
            "ExecutorService/Deploy",
            "ExecutorService/Execute",
            "ExecuteRequest.encoded",
        ],
    },
    Guarantee { name: "undeploy", holds: |case| case.undeploy().boxed_local(), uses: &[] },
    Guarantee {
        name: "revert",
        holds: |case| case.revert().boxed_local(),
        uses: &["ExecuteRequest.follow_up", "ExecuteRequest.stored"],
    },
    Guarantee {
        name: "charts",
        holds: |case| case.charts().boxed_local(),
        uses: &["DeploymentService/GetChartFacts"],
    },
    Guarantee { name: "masking", holds: |case| case.masking().boxed_local(), uses: &[] },
    Guarantee { name: "permissions", holds: |case| case.permissions().boxed_local(), uses: &[] },
];

/// The RPCs and parts that no guarantee is tried with, and why none can be broken through them.
/// `callers::rpc_permissions` checks the permissions of every RPC.
const WITHOUT_GUARANTEE: [(&str, &[&str]); 3] = [
    (
        "they only read",
        &[
            "PlannerService/GetCapabilities",
            "RegistryService/ListModels",
            "ExecutorService/GetCapabilities",
            "ExecutorService/GetRequest",
            "ExecutorService/GetRun",
            "ExecutorService/ListRuns",
            "ExecutorService/WatchRun",
            "DeploymentService/GetCluster",
            "DeploymentService/GetRevision",
            "DeploymentService/GetStatus",
            "DeploymentService/ListDeployments",
            "RolloutService/GetDeniedActions",
            "RolloutService/GetStageDiff",
            "RolloutService/ListRollouts",
            "RolloutService/WatchRollout",
        ],
    ),
    (
        "they stop or steer what was started through one of the doors",
        &[
            "ExecutorService/CancelRequest",
            "ExecutorService/CancelRun",
            "ExecuteRequest.cancel",
            "RolloutService/AbortRollout",
            "RolloutService/ApproveRollout",
            "RolloutService/PauseRollout",
            "RolloutService/ResumeRollout",
            "StartRolloutRequest.join",
            "StartRolloutRequest.paused",
        ],
    ),
    (
        "they describe a plan, its call or its clusters, and a client that drops them gets no more",
        &[
            "ExecuteRequest.cluster",
            "ExecuteRequest.source",
            "ExecuteRequest.start",
            "StartRolloutRequest.cluster",
            "StartRolloutRequest.renews_access",
            "StartRolloutRequest.source",
            "StartRolloutRequest.start",
            "StartRolloutRequest.unplanned",
        ],
    ),
];

/// One guarantee through one interface.
struct Case<'a> {
    fixture: &'a AuthFixture,
    /// Name of its deployment, with which the names of its objects begin.
    name: String,
    caller: Caller<'a>,
    /// A caller of the API with the same permissions.
    colleague: Caller<'a>,
    /// A caller who uses the same interface and has no permission.
    stranger: Caller<'a>,
}

impl Case<'_> {
    /// Returns the order to deploy a ConfigMap with this value for each of these names.
    fn deploy(&self, value: &str, objects: &[&str]) -> Order {
        let manifests = objects.iter().map(|object| {
            let metadata = json!({"name": format!("{}-{object}", self.name)});
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"v": value}});
            format!("---\n{map}\n")
        });
        Order { name: self.name.clone(), manifests: Some(manifests.collect()), ..Order::default() }
    }

    async fn given(&self, order: &Order) {
        succeeded(self.colleague.send(order).await);
    }

    async fn value_on(&self, cluster: &Proxy, object: &str) -> Option<String> {
        let namespace = self.caller.namespace;
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{}-{object}", self.name);
        let map = cluster.api().read(&path).await?;
        map["data"]["v"].as_str().map(String::from)
    }

    /// Asserts the values of some objects on both clusters; `None` for one that does not exist.
    async fn expect(&self, objects: &[(&str, Option<&str>)]) {
        for cluster in [&self.fixture.east, &self.fixture.west] {
            for (object, value) in objects {
                let found = self.value_on(cluster, object).await;
                assert_eq!(found.as_deref(), *value, "{}-{object}", self.name);
            }
        }
    }

    async fn approval(&self) {
        self.given(&self.deploy("1", &["app", "old"])).await;
        let upgrade = Order { prunes: true, ..self.deploy("2", &["app"]) };
        let preview = Order { is_preview: true, ..upgrade.clone() };

        let approved = Some(self.caller.send(&preview).await);
        self.given(&self.deploy("1", &["app", "old", "added"])).await;
        let refused = failed(self.caller.send(&Order { approved, ..upgrade.clone() }).await);

        assert!(refused.text.contains(&format!("{}-added", self.name)), "{refused:?}");
        self.expect(&[("app", Some("1")), ("old", Some("1")), ("added", Some("1"))]).await;

        let approved = Some(self.caller.send(&preview).await);
        succeeded(self.caller.send(&Order { approved, ..upgrade }).await);
        self.expect(&[("app", Some("2")), ("old", None), ("added", None)]).await;
    }

    async fn stages(&self) {
        let order = Order { has_stages: true, ..self.deploy("1", &["app"]) };

        failed(self.caller.send(&order).await);
        if self.caller.relays_plans() {
            self.expect(&[("app", None)]).await;
            self.caller.roll_out(&order).await;
        }

        assert_eq!(self.value_on(&self.fixture.east, "app").await.as_deref(), Some("1"));
        assert_eq!(self.value_on(&self.fixture.west, "app").await, None);
    }

    async fn prune_limits(&self) {
        self.given(&self.deploy("1", &["app", "old"])).await;

        // The limit counts the objects of both clusters.
        let order = Order { prunes: true, prune_at_most: 1, ..self.deploy("2", &["app"]) };
        failed(self.caller.send(&order).await);

        self.expect(&[("app", Some("2")), ("old", Some("1"))]).await;
    }

    async fn ownership(&self) {
        let name = format!("{}-owner", self.name);
        self.given(&Order { name, ..self.deploy("1", &["app"]) }).await;

        failed(self.caller.send(&self.deploy("2", &["app"])).await);
        self.caller.send(&Order { name: self.name.clone(), ..Order::default() }).await;

        self.expect(&[("app", Some("1"))]).await;
    }

    async fn undeploy(&self) {
        for name in [self.name.clone(), derived::id(&self.name, "")] {
            self.given(&self.deploy("1", &["app"])).await;
            succeeded(self.caller.send(&Order { name, ..Order::default() }).await);
            self.expect(&[("app", None)]).await;
        }
    }

    async fn revert(&self) {
        let first = succeeded(self.caller.send(&self.deploy("1", &["app"])).await);
        let second = succeeded(self.caller.send(&self.deploy("2", &["app"])).await);

        succeeded(self.caller.go_back(&self.name, &first, &second).await);

        self.expect(&[("app", Some("1"))]).await;
    }

    /// An upgrade keeps the values and the generated password of a chart.
    async fn charts(&self) {
        let order = |version: &str, values: &str| {
            let name = format!("{}-password", self.name);
            let old = format!("(lookup `v1` `ConfigMap` .Release.Namespace `{name}`)");
            let password = format!("{{{{ dig `data` `v` (randAlpha 20) {old} }}}}");
            let app = format!("{version} {{{{ .Values.mode }}}}");

            let templates = [self.deploy(&password, &["password"]), self.deploy(&app, &["app"])];
            let manifests = templates.into_iter().map(|order| order.manifests).collect();
            let chart_values = Some(values.to_owned());
            Order { name: self.name.clone(), manifests, chart_values, ..Order::default() }
        };

        succeeded(self.caller.send(&order("1", "mode: own")).await);
        let password = self.value_on(&self.fixture.east, "password").await.unwrap();
        succeeded(self.caller.send(&order("2", "")).await);
        let of_stranger = Order { chart_values: Some(String::new()), ..self.deploy("3", &["app"]) };
        failed(self.stranger.send(&of_stranger).await);

        assert_eq!(self.value_on(&self.fixture.east, "password").await.unwrap(), password);
        self.expect(&[("app", Some("2 own"))]).await;
    }

    async fn masking(&self) {
        let secret = |name: &str, password: &str| {
            let metadata = json!({"name": format!("{}-{name}", self.name)});
            let data = json!({"password": password});
            format!(
                "---\n{}\n",
                json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})
            )
        };
        let order = |manifests| Order {
            name: self.name.clone(),
            manifests: Some(manifests),
            ..Order::default()
        };
        let passwords = ["the-former-password", "the-later-password", "the-added-password"];
        self.given(&order(secret("login", passwords[0]))).await;

        let upgrade = order(secret("login", passwords[1]) + &secret("added", passwords[2]));
        let preview = self.caller.send(&Order { is_preview: true, ..upgrade }).await;
        let other = order(secret("login", passwords[2]) + &secret("added", passwords[1]));
        let approved = self.caller.send(&Order { approved: Some(preview.clone()), ..other }).await;

        assert!(preview.text.contains("password"), "{preview:?}");
        // Tokens stand only for the state of the clusters.
        assert_eq!(
            approved.has_succeeded,
            self.caller.interface == Interface::RustClient,
            "{approved:?}"
        );
        for text in passwords.into_iter().flat_map(|text| [text.into(), STANDARD.encode(text)]) {
            assert!(!preview.text.contains(&text) && !approved.text.contains(&text));
        }
    }

    async fn permissions(&self) {
        self.given(&self.deploy("1", &["app"])).await;

        failed(self.stranger.send(&self.deploy("2", &["app"])).await);
        failed(self.stranger.send(&Order { name: self.name.clone(), ..Order::default() }).await);

        self.expect(&[("app", Some("1"))]).await;
    }
}

#[track_caller]
fn succeeded(answer: Answer) -> Answer {
    assert!(answer.has_succeeded, "{}", answer.text);
    answer
}

#[track_caller]
fn failed(answer: Answer) -> Answer {
    assert!(!answer.has_succeeded, "{}", answer.text);
    answer
}

#[test]
fn every_rpc_and_part_has_a_row() {
    let pool = DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut of_contract = BTreeSet::new();
    for service in pool.services().filter(|service| service.package_name() == "switchyard.v1") {
        for method in service.methods() {
            of_contract.insert(format!("{}/{}", service.name(), method.name()));
            if method.is_client_streaming() {
                let request = method.input();
                let parts = request.fields();
                of_contract.extend(parts.map(|part| format!("{}.{}", request.name(), part.name())));
            }
        }
    }

    let with_guarantee = GUARANTEES.iter().flat_map(|guarantee| guarantee.uses);
    let without = WITHOUT_GUARANTEE.iter().flat_map(|(_, entries)| *entries);
    let of_table: BTreeSet<_> =
        with_guarantee.chain(without).map(|entry| entry.to_string()).collect();
    assert_eq!(of_table, of_contract);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn each_guarantee_holds_through_each_interface() {
    let fixture = &AuthFixture::new().await;
    let tools = Toolbox::get(&[Tool::Helm]).await.unwrap();
    let planner = Program::Planner.prepare().arg("--helm").arg(tools.path(Tool::Helm).unwrap());
    let planner = &fixture.start(planner).await;
    let executor = Program::Executor.prepare().arg("--planner").arg(planner.url());
    let executor = &fixture.start(fixture.storing(executor)).await;
    let member = fixture.tenant("member", &["deploy", "undeploy", "compare", "get"], &[]).await;
    let stranger = fixture.tenant("stranger", &[], &[]).await;

    let of_member = fixture.east.kubeconfig().merge(fixture.west.kubeconfig()).to_string();
    let sandbox = Sandbox::shared().await.unwrap();
    let mut of_stranger = Kubeconfig::new();
    for cluster in [sandbox.east(), sandbox.west()] {
        let credential =
            Credential::Certificate(cluster.authority().client("stranger", &[]).unwrap());
        of_stranger = of_stranger.context(
            cluster.name(),
            &cluster.url(),
            cluster.authority().certificate(),
            credential,
        );
    }
    let of_stranger = of_stranger.to_string();

    for guarantee in GUARANTEES {
        let used = &Mutex::default();
        let namespace = fixture.tenants.namespace();
        let caller = |interface, token, kubeconfig| Caller {
            interface,
            planner,
            executor,
            token,
            kubeconfig,
            namespace,
            used,
        };
        let cases = INTERFACES.map(|interface| Case {
            fixture,
            name: format!("{}-{interface:?}", guarantee.name).to_lowercase(),
            caller: caller(interface, &member.token, &of_member),
            colleague: caller(Interface::RustClient, &member.token, &of_member),
            stranger: caller(interface, &stranger.token, &of_stranger),
        });

        for case in &cases {
            println!("{}", case.name);
            (guarantee.holds)(case).await;
        }

        let used = used.lock().unwrap();
        let unused: Vec<_> =
            guarantee.uses.iter().filter(|entry| !used.contains(**entry)).collect();
        assert!(unused.is_empty(), "{} was not tried with {unused:?}", guarantee.name);
    }
}

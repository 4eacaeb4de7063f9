//! An executor that is killed costs nothing: another one runs the same plan again, and the cluster
//! ends up as if nothing had happened. The kill comes right before or right after any request to
//! the API server.
//!
//! Each trial takes one design through its life: it is deployed, then a version that changes, drops
//! and renames components, and then it is undeployed. First nothing happens to the executor. In
//! later lives it is killed once in each of the three runs. All lives use the same names and plans,
//! so the states after each run can be compared as they are.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, stream};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use switchyard_proto::v1::{Operation, PlanRequest, Prune, RunOptions, Verdict};
use switchyard_tests::{
    client::{self, Client, Outcome, PlanParts},
    fault::{Fault, Proxy, Rule},
    harness::{
        clusters::cluster_with_controllers,
        control_planes::heavy,
        design::Design,
        random::Rng,
        seeds::seeds,
        services::Services,
        wait::{LIMIT, eventually, wait_for},
    },
    programs::{Program, Running},
};
use tokio::time::timeout;
use tonic::{Code, Status};

/// Number of concurrent trials, each with its own design.
const TRIALS: u64 = 3;

/// What the cluster has of the design, by path.
type State = BTreeMap<String, Value>;

/// One design, and its way to the cluster.
struct Trial {
    id: String,
    proxy: Proxy,
    /// Plans of the three runs.
    plans: Vec<PlanParts>,
    /// Collections that hold the design's objects.
    collections: Vec<String>,
    /// State after each run, and number of its requests, if nothing happens.
    wanted: Vec<(State, usize)>,
}

/// Returns both versions of a design. `space` names its namespace, and with a suffix its API group.
fn versions(space: &str) -> [Design; 2] {
    let group = format!("{space}.example");
    let crd = format!(
        "{{spec: {{group: {group}, scope: Namespaced, names: {{plural: gadgets, singular: gadget, \
         kind: Gadget}}, versions: [{{name: v1, served: true, storage: true, schema: \
         {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}}}]}}}}"
    );
    let gadget = format!("{group}/v1");
    let gadgets = format!("gadgets.{group}");
    let config_map = ("v1", "ConfigMap");
    let add =
        |design: Design, name: &str, kind: (&str, &str), depends_on: &[&str], content: &str| {
            let configuration = format!("{{metadata: {{namespace: {space}}}, {content}}}");
            design.with_id(name, ("kubernetes", name), kind, depends_on, &configuration)
        };
    // What both versions have.
    let common = |design: Design, colour: &str, size: u32| {
        let design =
            design.with_id("space", ("kubernetes", space), ("v1", "Namespace"), &[], "{}").with_id(
                "gadgets",
                ("kubernetes", &gadgets),
                ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
                &[],
                &crd,
            );
        let design = add(design, "base", config_map, &[], &format!("data: {{colour: {colour}}}"));
        let design = add(design, "key", ("v1", "Secret"), &["base"], "stringData: {key: value}");
        let design = add(
            design,
            "gadget",
            (&gadget, "Gadget"),
            &["key"],
            &format!("spec: {{size: {size}}}"),
        );
        let design = add(design, "web", config_map, &["gadget"], "data: {colour: green}");
        add(design, "other", config_map, &[], "data: {colour: white}")
    };
    let first = Design::new();
    let second = first.next_version();
    let first = common(first, "blue", 1);
    let first = add(first, "old", config_map, &["base"], "data: {}");
    let first = add(
        first,
        "account",
        ("v1", "ServiceAccount"),
        &["old"],
        "automountServiceAccountToken: false",
    );
    let first = add(first, "before", config_map, &[], "data: {}");
    let second = common(second, "red", 2);
    let second =
        add(second, "viewer", ("rbac.authorization.k8s.io/v1", "Role"), &["base"], "rules: []");
    // The same component with another name.
    let content = format!("{{metadata: {{namespace: {space}}}, data: {{}}}}");
    let second = second.with_id("before", ("kubernetes", "after"), config_map, &[], &content);
    [first, second]
}

impl Trial {
    async fn new() -> Self {
        let services = Services::with_controllers().await;
        let space = format!("crash-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
        let [first, second] = versions(&space);
        let id = first.id();
        let options = Some(RunOptions {
            prune: Prune::Delete.into(),
            step_timeout: LIMIT.try_into().ok(),
            ..RunOptions::default()
        });
        let second =
            client::deploy(second.text().replace("version: 0.0.7", "version: 0.0.8"), &["main"]);
        let second = PlanRequest { options, ..second };
        let undeploy = PlanRequest { operation: Operation::Undeploy.into(), ..second.clone() };
        let mut plans = Vec::new();
        for request in [client::deploy(first.text(), &["main"]), second, undeploy] {
            plans.push(services.client().await.plan(request).await.unwrap());
        }
        let collections = [
            "/api/v1/namespaces",
            "/api/v1/configmaps",
            "/api/v1/secrets",
            "/api/v1/serviceaccounts",
            "/apis/rbac.authorization.k8s.io/v1/roles",
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            &format!("/apis/{space}.example/v1/gadgets"),
        ];
        let collections = collections.map(str::to_owned).into();
        let proxy = Proxy::before(services.cluster()).await.unwrap();
        let mut trial = Self { id, proxy, plans, collections, wanted: Vec::new() };
        trial.wanted = trial.undisturbed().await;
        trial
    }

    async fn undisturbed(&self) -> Vec<(State, usize)> {
        let executor = Program::Executor.prepare().start().await.unwrap();
        let mut states = Vec::new();
        for plan in &self.plans {
            self.proxy.forget();
            let outcome = self.run(&executor, plan).await.unwrap();
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
            let requests = self.proxy.seen().len();
            states.push((self.state().await, requests));
        }
        let numbers: Vec<_> = states.iter().map(|(state, _)| state.len()).collect();
        // The Lease counts too, until the design is gone.
        assert_eq!(numbers, [11, 10, 0]);
        states
    }

    /// Takes the design through a life in which the executor is killed in every run.
    async fn disturbed(&self, seed: u64) {
        let mut rng = Rng(seed);
        let mut executor = Program::Executor.prepare().start().await.unwrap();
        for (number, (plan, (wanted, requests))) in self.plans.iter().zip(&self.wanted).enumerate()
        {
            let request = rng.below(*requests);
            let is_after = rng.percent(50);
            let side = if is_after { "after" } else { "before" };
            let about = format!(
                "seed {seed}, run {number}, killed {side} request {request} of about {requests}"
            );
            self.run_and_kill(&mut executor, plan, request, is_after).await;
            executor = Program::Executor.prepare().start().await.unwrap();
            let outcome = self.run_when_free(&executor, plan).await;
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{about}: {:#?}", outcome.summary);
            let state = self.state().await;
            let differ = |path: &&String| state.get(*path) != wanted.get(*path);
            let differences = wanted
                .keys()
                .chain(state.keys().filter(|path| !wanted.contains_key(*path)))
                .filter(differ);
            let differences = differences.map(|path| {
                let show = |state: &State| {
                    state.get(path).map_or("nothing".to_owned(), |object| format!("{object:#}"))
                };
                format!("{path} is {}\ninstead of {}", show(&state), show(wanted))
            });
            let differences: Vec<_> = differences.collect();
            assert!(differences.is_empty(), "{about}:\n{}", differences.join("\n"));
        }
    }

    /// Runs a plan, and kills the executor right before or right after one of the run's requests.
    async fn run_and_kill(
        &self,
        executor: &mut Running,
        plan: &PlanParts,
        request: usize,
        is_after: bool,
    ) {
        let process = Pid::from_raw(executor.process().id() as i32).unwrap();
        let kill = Arc::new(move || kill_process(process, Signal::KILL).unwrap());
        let fault = if is_after { Fault::After(kill) } else { Fault::Before(kill) };
        self.proxy.add(Rule::any("", fault).after(request as u32).times(1));
        // The order of requests varies, and with it their number. A run with fewer of them ends,
        // and is killed after that.
        self.run(executor, plan).await.ok();
        executor.process().kill();
        self.proxy.clear();
        eventually("the last requests of the executor", async || self.proxy.in_flight() == 0).await;
        // Its Lease would be held for half a minute more.
        // `locks::lock_of_a_dead_executor_ends_by_itself` is about that.
        if let Some(lease) = self.lease().await {
            let path = format!("{LEASES}/{}", lease["metadata"]["name"].as_str().unwrap());
            let patch = json!({"spec": {"leaseDurationSeconds": 1}});
            cluster_with_controllers().await.api().await.write("PATCH", &path, &patch).await;
        }
    }

    /// Runs a plan as soon as no other run holds the design's Lease.
    async fn run_when_free(&self, executor: &Running, plan: &PlanParts) -> Outcome {
        wait_for(async || match self.run(executor, plan).await {
            Err(status) if status.code() == Code::Aborted => Err(status.into()),
            response => Ok(response.unwrap()),
        })
        .await
    }

    async fn run(&self, executor: &Running, plan: &PlanParts) -> Result<Outcome, Status> {
        let access = vec![client::kubeconfig("main", self.proxy.kubeconfig().to_string())];
        let run = async {
            let client = Client::connect(&executor.url(), &executor.url()).await.unwrap();
            client.execute(plan.clone(), access).await?.finish().await
        };
        timeout(LIMIT, run).await.expect("the run ends")
    }

    /// Returns all objects with the design's ownership label, and the record of the design.
    async fn state(&self) -> State {
        let mut state = State::new();
        for collection in &self.collections {
            let path = format!("{collection}?labelSelector=design.meshery.io/id%3D{}", self.id);
            for mut object in list(&path).await {
                let metadata = &object["metadata"];
                let part = |key: &str| metadata[key].as_str().unwrap_or_default();
                let path = format!("{collection} {}/{}", part("namespace"), part("name"));
                simplify(&mut object);
                state.insert(path, object);
            }
        }
        if let Some(lease) = self.lease().await {
            let annotations = &lease["metadata"]["annotations"];
            let last_run = annotations["switchyard.dev/last-run"].as_str().unwrap();
            let last_run: Value = serde_json::from_str(last_run).unwrap();
            let record = json!({
                "holder": lease["spec"]["holderIdentity"],
                "kinds": annotations["switchyard.dev/kinds"],
                "verdict": last_run["verdict"],
            });
            state.insert("lease".to_owned(), record);
        }
        state
    }

    async fn lease(&self) -> Option<Value> {
        let purpose = format!("one run of design {} at a time", self.id);
        let is_its = |lease: &Value| {
            lease["metadata"]["annotations"]["switchyard.meshery.io/purpose"] == purpose.as_str()
        };
        list(LEASES).await.into_iter().find(is_its)
    }
}

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";

/// Lists objects without the proxy. A kind that is not served has none.
async fn list(path: &str) -> Vec<Value> {
    let api = cluster_with_controllers().await.api().await;
    let Some(mut list) = api.read(path).await else { return Vec::new() };
    std::mem::take(list["items"].as_array_mut().unwrap())
}

/// Removes from an object what differs between two objects that were made alike: uid, resource
/// version, times, and the status, which the API server and controllers write.
fn simplify(object: &mut Value) {
    object.as_object_mut().unwrap().remove("status");
    let metadata = object["metadata"].as_object_mut().unwrap();
    for key in ["uid", "resourceVersion", "creationTimestamp"] {
        metadata.remove(key);
    }
    let entries = metadata["managedFields"].as_array_mut().unwrap();
    entries.retain(|entry| entry["subresource"].is_null());
    for entry in entries {
        entry.as_object_mut().unwrap().remove("time");
    }
}

/// Tries each seed. A failure names its seed.
async fn try_seeds(seeds: Vec<u64>) {
    let trials = seeds.chunks(seeds.len().div_ceil(TRIALS as usize));
    let trials = trials.map(async |seeds| {
        let trial = Trial::new().await;
        for seed in seeds {
            trial.disturbed(*seed).await;
        }
    });
    stream::iter(trials).buffer_unordered(TRIALS as usize).collect::<()>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn plan_that_is_run_again_after_a_crash_ends_as_if_there_had_been_none() {
    let _cores = heavy().await;
    try_seeds(seeds(3, 1..7)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "150 crashes take minutes; .ci/release runs them"]
async fn plan_that_is_run_again_after_any_crash_ends_as_if_there_had_been_none() {
    try_seeds(seeds(50, 0..0)).await;
}

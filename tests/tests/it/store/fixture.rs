//! The fixture of these tests: executors on one store, and two clusters behind proxies.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use switchyard_proto::v1::{
    self, GetRunRequest, GetRunResponse, OnDisconnect, Start, execute_request::Part,
    execute_response::Event,
};
use switchyard_tests::{
    client::{self, Client, Execution, Outcome},
    fault::{Fault, Gate, Proxy, Rule},
    fleet::{self, Fleet, KeyFile, Watcher},
    harness::{
        api::ClusterApi,
        clusters::{namespace_on_both, scripted},
        wait::within,
    },
    plan::Draft,
    programs::{Preparation, Program},
    relay::Relay,
    sandbox::{Cluster, Folder, Postgres, Sandbox},
};
use tonic::Status;

/// Seconds for which executors rely on a claim in tests that wait for its expiry. On a busy machine
/// an executor may miss even this, so these tests allow for more takeovers than they cause.
pub(super) const TERM: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    None,
    Sqlite,
    /// A database on the PostgreSQL server that all tests share.
    Postgres,
    /// A server for this test, which may stop it or change its settings.
    OwnPostgres,
    /// Such a server behind a relay.
    Relayed,
}

pub(super) struct StoreFixture {
    pub(super) fleet: Fleet,
    /// The proxies before east and west.
    pub(super) proxies: [Proxy; 2],
    pub(super) own_postgres: Option<Postgres>,
    shared_postgres: Option<&'static Postgres>,
    pub(super) relay: Option<Relay>,
    /// The store's URL.
    pub(super) url: String,
    /// The folder of SQLite's files.
    pub(super) folder: Folder,
    _key: KeyFile,
}

impl StoreFixture {
    /// Starts executors for the shared real clusters, with the default term unless one is given.
    /// Returns `None`, with a message, without PostgreSQL.
    pub(super) async fn real(store: Store, executors: usize, term: Option<u64>) -> Option<Self> {
        Self::with_flags(store, executors, term, &[]).await
    }

    pub(super) async fn with_flags(
        store: Store,
        executors: usize,
        term: Option<u64>,
        flags: &[&str],
    ) -> Option<Self> {
        Self::behind(real_proxies().await, store, executors, term, flags).await
    }

    /// Like [`Self::real`], with scripted clusters. Its designs come from [`Self::app`].
    pub(super) async fn scripted(
        store: Store,
        executors: usize,
        term: Option<u64>,
    ) -> Option<Self> {
        Self::scripted_with(store, executors, term, &[]).await
    }

    pub(super) async fn scripted_with(
        store: Store,
        executors: usize,
        term: Option<u64>,
        flags: &[&str],
    ) -> Option<Self> {
        let east = scripted("east").await;
        let west = scripted("west").await;
        Self::behind([east, west], store, executors, term, flags).await
    }

    async fn behind(
        proxies: [Proxy; 2],
        store: Store,
        executors: usize,
        term: Option<u64>,
        flags: &[&str],
    ) -> Option<Self> {
        let folder = Folder::new("store").unwrap();
        let key = KeyFile::random().unwrap();
        let mut own_postgres = None;
        let mut shared_postgres = None;
        match store {
            Store::None | Store::Sqlite => {}
            Store::Postgres => shared_postgres = Some(Postgres::shared().await.unwrap()?),
            Store::OwnPostgres | Store::Relayed => {
                own_postgres = Some(Postgres::start().await.unwrap()?)
            }
        }
        let relay = match &mut own_postgres {
            Some(postgres) if store == Store::Relayed => {
                Some(Relay::before(postgres.listen().await.unwrap()).await.unwrap())
            }
            _ => None,
        };
        let url = match own_postgres.as_ref().or(shared_postgres) {
            Some(postgres) => postgres.database().await.unwrap(),
            None => format!("sqlite://{}/runs.db", folder.path().display()),
        };
        let used =
            relay.as_ref().map_or(url.clone(), |relay| Postgres::url_at(&url, relay.address()));
        let mut executor = if store == Store::None {
            Program::Executor.prepare()
        } else {
            fleet::executor(&used, &key)
        };
        if let Some(term) = term {
            executor = fleet::with_term(executor, term);
        }
        let fleet =
            Fleet::start(executors, flags.iter().fold(executor, Preparation::arg)).await.unwrap();
        Some(Self { fleet, proxies, own_postgres, shared_postgres, relay, url, folder, _key: key })
    }

    /// Returns a new design on the scripted clusters.
    pub(super) fn app(&self) -> App {
        let namespace = format!("store-{:.8}", uuid::Uuid::new_v4().to_string());
        let clusters = self.proxies.each_ref().map(Proxy::scripted);
        clusters.iter().for_each(|cluster| cluster.add_namespace(&namespace));

        App { namespace, readers: self.proxies.each_ref().map(Proxy::api) }
    }

    /// Connects through the balancer.
    pub(super) async fn client(&self) -> Client {
        connect(&self.fleet.url()).await
    }

    /// Returns the URLs of the executors.
    pub(super) fn urls(&self) -> Vec<String> {
        self.fleet.members().map(|member| member.url()).collect()
    }

    /// Returns the parts of an Execute call, with access to the plan's clusters through the
    /// proxies.
    pub(super) fn parts(&self, start: Start, draft: &Draft) -> Vec<Part> {
        let proxies = ["east", "west"].into_iter().zip(&self.proxies);
        let used =
            proxies.filter(|(name, _)| draft.clusters().iter().any(|cluster| cluster == name));
        let access = used.map(|(name, proxy)| {
            Part::Cluster(client::kubeconfig(name, proxy.kubeconfig().to_string()))
        });
        [Part::Start(start)].into_iter().chain(access).chain(draft.seal().into_parts()).collect()
    }

    /// Runs a plan to its end, through the executor at `url`.
    pub(super) async fn run_at(
        &self,
        url: &str,
        start: Start,
        draft: &Draft,
    ) -> Result<Outcome, Status> {
        within(async { connect(url).await.open(self.parts(start, draft)).await?.finish().await })
            .await
    }

    /// Runs a plan to its end, through the balancer.
    pub(super) async fn run(&self, draft: &Draft) -> Outcome {
        let (id, _execution) = self.start(draft).await;
        self.watch(&id).await
    }

    /// Starts a run through the balancer. Returns its id, and the stream after the first event.
    pub(super) async fn start(&self, draft: &Draft) -> (String, Execution) {
        begin(&self.fleet.url(), self.parts(Start::default(), draft)).await
    }

    /// Starts a run, and waits until the write of the ConfigMap `name` is held before east. Only
    /// that one write is held.
    pub(super) async fn start_until(
        &self,
        draft: &Draft,
        name: &str,
        gate: &Gate,
    ) -> (String, Execution) {
        let path = self.hold(name, gate);
        let started = self.start(draft).await;
        self.proxies[0].wait_for(1, |seen| seen.is_apply_of(&path)).await.unwrap();
        started
    }

    /// Holds the next write of the ConfigMap `name` before east. Returns the end of its path.
    pub(super) fn hold(&self, name: &str, gate: &Gate) -> String {
        let path = format!("/configmaps/{name}");
        self.proxies[0].forget();
        self.proxies[0].add(Rule::patch(&path, Fault::Hold(gate.clone())).times(1));
        path
    }

    /// Reads all events of a run through the balancer, and checks what holds for every run.
    pub(super) async fn watch(&self, run_id: &str) -> Outcome {
        let outcome = Watcher::new(&self.fleet.url(), run_id).unwrap().finish().await.unwrap();
        check(&outcome);
        outcome
    }

    pub(super) async fn get(&self, run_id: &str) -> GetRunResponse {
        get(&self.fleet.url(), run_id).await.unwrap()
    }

    pub(super) fn postgres(&self) -> Option<&Postgres> {
        self.own_postgres.as_ref().or(self.shared_postgres)
    }

    pub(super) fn database(&self) -> &Postgres {
        self.postgres().unwrap()
    }

    pub(super) async fn sql(&self, sql: &str) -> String {
        self.database().sql(&self.url, sql).await.unwrap()
    }

    /// Makes PostgreSQL refuse new events as on a full disk, where rows can still be updated in
    /// place.
    pub(super) async fn set_full(&self, is_full: bool) {
        let full = "CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE \
                    disk_full; END$$; CREATE TRIGGER no_room BEFORE INSERT ON run_parts FOR EACH \
                    ROW EXECUTE FUNCTION no_room()";
        self.sql(if is_full { full } else { "DROP FUNCTION no_room CASCADE" }).await;
    }

    pub(super) async fn set_read_only(&self, is_read_only: bool) {
        self.database()
            .set("default_transaction_read_only", &is_read_only.to_string())
            .await
            .unwrap();
    }

    /// Replaces the database by a dump while no executor runs.
    pub(super) async fn restore(&mut self, dump: &str) {
        let all = 0..self.urls().len();
        all.clone().for_each(|number| self.fleet.kill(number));
        self.database().restore(&self.url, dump).await.unwrap();
        for number in all {
            self.fleet.restart(number).await.unwrap();
        }
    }

    /// Returns how often the executors have logged a text.
    pub(super) fn logged(&self, text: &str) -> usize {
        self.fleet.members().map(|member| member.log().matches(text).count()).sum()
    }

    /// Kills the owner of a run, and starts another executor in its place.
    pub(super) async fn replace_owner(&mut self, run_id: &str) {
        let owner = self.fleet.owner(run_id).await.unwrap();
        self.fleet.restart(owner).await.unwrap();
    }
}

/// A design in a namespace of its own on both clusters.
pub(super) struct App {
    pub(super) namespace: String,
    /// The test's own access to east and west.
    readers: [ClusterApi; 2],
}

/// The collections that designs have objects in.
const COLLECTIONS: [(&str, &str); 6] = [
    ("api/v1", "configmaps"),
    ("api/v1", "secrets"),
    ("api/v1", "serviceaccounts"),
    ("api/v1", "services"),
    ("apis/apps/v1", "deployments"),
    ("apis/rbac.authorization.k8s.io/v1", "roles"),
];

/// Objects by cluster, collection and name.
pub(super) type State = BTreeMap<String, Value>;

impl App {
    /// Returns a new design on the real clusters.
    pub(super) async fn new() -> Self {
        let [east, west] = clusters().await;
        let readers = [east.api().await, west.api().await];
        Self { namespace: namespace_on_both("store").await, readers }
    }

    /// Starts a plan whose run goes on without its caller. The design's id is the namespace's name.
    pub(super) fn on(&self, clusters: &[&str]) -> Draft {
        // A write that is held would otherwise be repeated after 30 s.
        Draft::on(clusters)
            .design(&self.namespace)
            .step_timeout(600_000)
            .options(|options| options.set_on_disconnect(OnDisconnect::Continue))
    }

    /// Adds the metadata that the planner gives to an object.
    pub(super) fn object(&self, name: &str, mut object: Value) -> Value {
        object["metadata"] = json!({
            "name": name,
            "namespace": self.namespace,
            "labels": {"design.meshery.io/id": self.namespace},
            "annotations": {"component.meshery.io/id": name},
        });
        object
    }

    pub(super) fn config_map(&self, name: &str, value: &str) -> Value {
        self.object(name, json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"key": value}}))
    }

    /// Returns a ConfigMap named `wrong` that every real API server refuses.
    pub(super) fn wrong(&self) -> Value {
        self.object(
            "wrong",
            json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"no such key!": ""}}),
        )
    }

    /// Returns a plan for east with the ConfigMaps `map-0`, `map-1` and so on, each of which
    /// depends on the one before.
    pub(super) fn chain(&self, length: usize, value: &str) -> Draft {
        (0..length).fold(self.on(&["east"]), |draft, number| {
            let name = format!("map-{number}");
            let before = number.checked_sub(1).map(|before| format!("map-{before}"));
            draft.apply(&name, before.as_deref().as_slice(), &self.config_map(&name, value))
        })
    }

    /// Returns the values of the ConfigMaps, in the order of their clusters and names.
    pub(super) async fn values(&self) -> Vec<String> {
        let state = self.state().await;
        state.values().map(|object| object["data"]["key"].as_str().unwrap().to_owned()).collect()
    }

    /// Reads the objects, without what differs between objects that were made alike: ids, versions,
    /// times and the namespace.
    pub(super) async fn state(&self) -> State {
        let mut state = State::new();
        for (cluster, reader) in ["east", "west"].into_iter().zip(&self.readers) {
            for (group, plural) in COLLECTIONS {
                let list = json!(
                    reader.list(&format!("/{group}/namespaces/{}/{plural}", self.namespace)).await
                );
                let list = list.to_string().replace(&self.namespace, "app");

                for mut object in serde_json::from_str::<Vec<Value>>(&list).unwrap() {
                    let metadata = object["metadata"].as_object_mut().unwrap();
                    for key in ["uid", "resourceVersion", "creationTimestamp", "generation"] {
                        metadata.remove(key);
                    }
                    for entry in metadata["managedFields"].as_array_mut().unwrap() {
                        entry["time"] = Value::Null;
                    }
                    state.insert(
                        format!("{cluster} {plural} {}", metadata["name"].as_str().unwrap()),
                        object,
                    );
                }
            }
        }
        state
    }
}

pub(super) async fn clusters() -> [&'static Cluster; 2] {
    let sandbox = Sandbox::shared().await.unwrap();
    [sandbox.east(), sandbox.west()]
}

async fn real_proxies() -> [Proxy; 2] {
    let [east, west] = clusters().await;
    [Proxy::before(east).await.unwrap(), Proxy::before(west).await.unwrap()]
}

pub(super) async fn connect(url: &str) -> Client {
    Client::connect(url, url).await.unwrap()
}

/// Starts a run at `url`. Returns its id, and the stream after the first event.
pub(super) async fn begin(url: &str, parts: Vec<Part>) -> (String, Execution) {
    let mut execution = connect(url).await.open(parts).await.unwrap();
    let first = within(execution.next()).await.unwrap().unwrap();
    let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };
    (started.run_id, execution)
}

pub(super) async fn get(url: &str, run_id: &str) -> Result<GetRunResponse, Status> {
    let request = GetRunRequest { run_id: run_id.to_owned(), ..Default::default() };
    Ok(connect(url).await.executor().get_run(request).await?.into_inner())
}

/// Returns the epochs of the events `RunResumed`.
pub(super) fn resumed(outcome: &Outcome) -> Vec<u32> {
    let epoch = |event: &v1::ExecuteResponse| match &event.event {
        Some(Event::RunResumed(resumed)) => Some(resumed.epoch),
        _ => None,
    };
    outcome.events.iter().filter_map(epoch).collect()
}

/// Checks that a run, however many owners it had, has one start, one result for each step and
/// target, and one summary.
pub(super) fn check(outcome: &Outcome) {
    let count = |is: fn(&Event) -> bool| {
        outcome.events.iter().flat_map(|response| &response.event).filter(|event| is(event)).count()
    };
    assert_eq!(count(|event| matches!(event, Event::RunStarted(_))), 1);
    assert_eq!(count(|event| matches!(event, Event::Summary(summary) if summary.complete)), 1);
    assert!(resumed(outcome).is_sorted_by(|a, b| a < b), "{:?}", resumed(outcome));
    let started = outcome.started().unwrap();
    let summary = &outcome.summary;
    assert_eq!(summary.run_id, started.run_id);
    let steps = started.step_count as usize;
    assert_eq!(
        (outcome.results.len(), summary.rows.len()),
        (steps, steps),
        "every step has one result and one row"
    );
    assert_eq!(summary.counts.values().sum::<u32>(), started.step_count);
    for row in &summary.rows {
        let result = outcome.result(&row.component).unwrap();
        assert_eq!(row.outcome(), result.outcome(), "result and row agree on {}", row.step_id);
        let targets = outcome.targets().filter(|target| target.step_id == row.step_id).count();
        assert_eq!(targets, result.targets.len(), "each target is reported once: {result:?}");
    }
}

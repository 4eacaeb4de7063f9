//! What authentication costs, as counts: reviews for each repeated call, and refusals beside a
//! caller that is at its limit.

use anyhow::ensure;
use serde_json::json;
use switchyard_proto::v1::{
    self, ExecutorServiceGetCapabilitiesRequest, GetRunRequest, ListRunsRequest,
};
use switchyard_service::status::{ErrorReason, reason_of};
use switchyard_tests::{
    client::{self, Client, Execution},
    fault::{Fault, Gate, Proxy, Rule},
    plan::Draft,
    programs::{Preparation, Program, Running},
    sandbox::{ControlPlane, Credential, Folder},
    tenants::{self, Tenant, Tenants},
    work::{Shape, Work},
};
use tonic::Status;

use super::table::Table;

/// The executor's slots for runs.
const SLOTS: usize = 8;
/// Its contexts. The callers have permissions on one of them.
const CONTEXTS: usize = 200;

/// The flags of `cargo compare callers`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Number of calls of each kind.
    #[arg(long, default_value_t = 50)]
    calls: usize,
}

struct Bench {
    /// The proxy before the auth cluster, which counts the reviews.
    home: Proxy,
    /// The proxy before the cluster of the runs, which holds writes.
    main: Proxy,
    teams: [Tenant; 2],
    folder: Folder,
    calls: usize,
}

pub(super) async fn measure(&Args { calls }: &Args) -> anyhow::Result<String> {
    let control_plane = ControlPlane::builder().start().await?;
    let cluster = control_plane.first();
    let tenants = Tenants::on(cluster).await?;
    let teams = [tenants.add("a").await?, tenants.add("b").await?];
    for team in &teams {
        tenants.grant(&team.name, &["deploy", "undeploy", "compare", "get"], &["main"]).await?;
    }
    let home = Proxy::before(cluster).await?;
    let main = Proxy::before(cluster).await?;
    let bench = Bench { home, main, teams, folder: Folder::new("compare")?, calls };
    Ok(format!("{}\n{}", bench.reviews().await?, bench.refusals().await?))
}

impl Bench {
    async fn start(&self, service: Preparation) -> anyhow::Result<Running> {
        let credential = Credential::Token("token-of-the-service".to_owned());
        let names = (2..CONTEXTS).map(|number| format!("edge-{number}")).chain(["home".to_owned()]);
        let kubeconfig = names.fold(self.main.kubeconfig(), |all, name| {
            all.context(&name, &self.home.url(), self.home.authority(), credential.clone())
        });
        let kubeconfig = self.folder.write("kubeconfig", &kubeconfig.to_string())?;
        // So that the counts do not depend on how long the calls take.
        tenants::authenticating(service, &kubeconfig, "home").arg("--auth-cache=10m").start().await
    }

    async fn clients(&self, planner: &Running, executor: &Running) -> anyhow::Result<[Client; 2]> {
        let client = Client::connect(&planner.url(), &executor.url()).await?;
        Ok(self.teams.each_ref().map(|team| client.with_token(&team.token)))
    }

    async fn reviews(&self) -> anyhow::Result<String> {
        let planner = self.start(Program::Planner.prepare()).await?;
        let executor = self.start(Program::Executor.prepare()).await?;
        let [a, b] = self.clients(&planner, &executor).await?;
        let design =
            Work { namespace: "default".to_owned(), objects: 1, shape: Shape::Fan }.design();
        let mut table = Table::new(&[
            "call",
            "reviews, first call",
            &format!("reviews, next {} calls", self.calls),
        ]);
        let plan =
            async || Ok(a.plan(client::deploy(design.as_str(), &["main"])).await.map(drop)?);
        table.row(self.count("Plan", plan).await?);
        table.row(
            self.count("Execute", async || succeeds(open(&a, "repeated").await?).await).await?,
        );
        let list = async || {
            Ok(b.executor().list_runs(ListRunsRequest::default()).await?.into_inner().runs)
        };
        table.row(self.count("ListRuns, another caller", async || list().await.map(drop)).await?);
        let runs: Vec<v1::RunInfo> = list().await?;
        ensure!(!runs.is_empty(), "the other caller sees no run");
        let get = async || {
            Ok(b.executor()
                .get_run(GetRunRequest { run_id: runs[0].run_id.clone(), ..Default::default() })
                .await
                .map(drop)?)
        };
        table.row(self.count("GetRun, that caller", get).await?);
        let ask = async || {
            Ok(a.executor()
                .get_capabilities(ExecutorServiceGetCapabilitiesRequest {})
                .await
                .map(drop)?)
        };
        table.row(self.count("GetCapabilities", ask).await?);
        Ok(table.markdown())
    }

    /// Returns a row with the requests to the auth cluster for the first call, and for all later
    /// ones.
    async fn count(
        &self,
        name: &str,
        call: impl AsyncFn() -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<String>> {
        let mut row = vec![name.to_owned()];
        // The pause is longer than the denial of a call is reused.
        for (calls, pause) in [(1, 0), (self.calls, 6)] {
            tokio::time::sleep(std::time::Duration::from_secs(pause)).await;
            self.home.forget();
            for _ in 0..calls {
                call().await?;
            }
            row.push(self.home.seen().len().to_string());
        }
        Ok(row)
    }

    /// One caller starts runs that do not end, as many as it can. The other deploys after each
    /// further attempt of the first.
    async fn refusals(&self) -> anyhow::Result<String> {
        let mut table = Table::new(&[
            "--max-runs-per-caller",
            "calls of each",
            "busy caller refused",
            "other refused",
        ]);
        for limit in [None, Some(SLOTS / 2)] {
            let executor = Program::Executor.prepare().arg(format!("--max-runs={SLOTS}"));
            let flags = limit.map(|limit| format!("--max-runs-per-caller={limit}"));
            let executor = self.start(flags.into_iter().fold(executor, Preparation::arg)).await?;
            let [busy, other] = self.clients(&executor, &executor).await?;
            let gate = Gate::shut();
            let mut held = Vec::new();
            let mut refused = [0; 2];
            self.main.clear();
            self.main.add(Rule::patch("/configmaps/held-", Fault::Hold(gate.clone())));
            let name = |what: &str, call| format!("{what}-{}-{call}", limit.unwrap_or_default());
            for call in 0..limit.unwrap_or(SLOTS) {
                held.push(open(&busy, &name("held-first", call)).await?);
            }
            for call in 0..self.calls {
                match unless_full(open(&busy, &name("held", call)).await)? {
                    Some(execution) => held.push(execution),
                    None => refused[0] += 1,
                }
                match unless_full(open(&other, &name("free", call)).await)? {
                    Some(execution) => succeeds(execution).await?,
                    None => refused[1] += 1,
                }
            }
            gate.open();
            for execution in held {
                execution.finish().await?;
            }
            let limit = limit.map_or("none".to_owned(), |limit| limit.to_string());
            table.row(
                [limit]
                    .into_iter()
                    .chain([self.calls, refused[0], refused[1]].map(|count| count.to_string())),
            );
        }
        Ok(table.markdown())
    }
}

/// Starts to deploy a design with one ConfigMap. Both have this name.
async fn open(client: &Client, name: &str) -> Result<Execution, Status> {
    let object = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": "default"},
    });
    let draft = Draft::on(&["main"]).design(name).apply(name, &[], &object);
    let mut execution = client.execute(draft.seal(), Vec::new()).await?;
    execution.next().await?;
    Ok(execution)
}

async fn succeeds(execution: Execution) -> anyhow::Result<()> {
    let outcome = execution.finish().await?;
    ensure!(
        outcome.verdict() == v1::Verdict::Succeeded,
        "a run did not succeed: {:?}",
        outcome.summary
    );
    Ok(())
}

fn unless_full(response: Result<Execution, Status>) -> Result<Option<Execution>, Status> {
    match response {
        Err(status) if reason_of(&status) == Some(ErrorReason::TooManyRuns) => Ok(None),
        response => response.map(Some),
    }
}

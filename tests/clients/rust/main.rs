//! Deploys or undeploys a design, or does a dry run:
//! `client [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...`
//!
//! PLANNER and EXECUTOR are the addresses of the two services. A second start with the same
//! REQUEST_ID joins the first one's run.

use std::{collections::HashMap, env, fs, net::SocketAddr, process::ExitCode, time::Duration};

use anyhow::{Context as _, bail};
use futures::{StreamExt as _, stream};
use switchyard_proto::v1::{
    self, Cancel, CancelRunRequest, ClusterAccess, ExecuteRequest, ExecuteResponse, OnDisconnect,
    Operation, PlanRequest, RunOptions, Start, Verdict, WatchRunRequest, cluster_access,
    execute_request::Part, execute_response::Event, executor_service_client::ExecutorServiceClient,
    plan_response, planner_service_client::PlannerServiceClient, target_result::Target,
};
use tokio::{signal::ctrl_c, time::sleep};
use tonic::{
    Code, Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};
use tonic_types::StatusExt as _;

/// The largest message that the services send. The default of 4 MiB is too small for large designs.
const MAX_MESSAGE: usize = 16 << 20;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match run(&arguments).await {
        Ok(Verdict::Succeeded) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            println!("{error:#}");
            if let Some(status) = error.downcast_ref::<Status>() {
                status.get_error_details_vec().iter().for_each(|detail| println!("  {detail:?}"));
            }
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[String]) -> anyhow::Result<Verdict> {
    let (token, arguments) = match arguments {
        [flag, path, rest @ ..] if flag == "--token-file" => (Token(Some(path.clone())), rest),
        _ => (Token(None), arguments),
    };
    let [command, design, clusters @ ..] = arguments else {
        bail!(
            "usage: client [--token-file FILE] deploy|undeploy|dry-run DESIGN \
             CLUSTER[=KUBECONFIG]..."
        )
    };
    let request_id = env::var("REQUEST_ID").unwrap_or_else(|_| uuid::Uuid::new_v4().to_string());
    let mut parts = vec![Part::Start(Start { request_id, ..Start::default() })];
    let mut names = Vec::new();
    for cluster in clusters {
        let (name, kubeconfig) = cluster.split_once('=').unwrap_or((cluster, ""));
        names.push(name.to_owned());
        // Without a kubeconfig, the name is a context of the executor's own.
        if !kubeconfig.is_empty() {
            let text = fs::read_to_string(kubeconfig).with_context(|| kubeconfig.to_owned())?;
            let source = Some(cluster_access::Source::Kubeconfig(text));
            parts.push(Part::Cluster(ClusterAccess { name: name.to_owned(), source }));
        }
    }
    let request = PlanRequest {
        design: Some(v1::Design {
            source: Some(v1::design::Source::Document(fs::read_to_string(design)?)),
        }),
        operation: if command == "undeploy" { Operation::Undeploy } else { Operation::Deploy }
            .into(),
        dry_run: command == "dry-run",
        clusters: names,
        problems_as_parts: true,
        // Encoded, so that fields of a newer planner, which these protos lack, reach the executor
        // too.
        encoded: true,
        // The run goes on if the connection is lost, and the client reconnects.
        options: Some(RunOptions {
            on_disconnect: OnDisconnect::Continue.into(),
            ..RunOptions::default()
        }),
        ..PlanRequest::default()
    };
    parts.extend(plan(request, &token).await?);
    let executor = dial("EXECUTOR", "localhost:7002", &token)?;
    let executor = ExecutorServiceClient::new(executor).max_decoding_message_size(MAX_MESSAGE);
    Caller { executor, parts, names: HashMap::new(), run_id: String::new(), last: 0, verdict: None }
        .follow()
        .await
}

/// Sends the token of a file, if there is one. The file is read for each call, because tokens are
/// rotated.
#[derive(Clone)]
struct Token(Option<String>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let Some(path) = &self.0 else { return Ok(request) };
        let token = fs::read_to_string(path)
            .map_err(|error| Status::unauthenticated(format!("{path}: {error}")))?;
        let value = AsciiMetadataValue::try_from(format!("Bearer {}", token.trim()));
        let mut value = value
            .map_err(|_| Status::unauthenticated(format!("{path} must hold only the token")))?;
        value.set_sensitive(true);
        request.metadata_mut().insert("authorization", value);
        Ok(request)
    }
}

type Connection = InterceptedService<Channel, Token>;

fn dial(variable: &str, address: &str, token: &Token) -> anyhow::Result<Connection> {
    let address = env::var(variable).unwrap_or(address.to_owned());
    let is_loopback = address
        .replacen("localhost:", "127.0.0.1:", 1)
        .parse()
        .is_ok_and(|socket_address: SocketAddr| socket_address.ip().is_loopback());
    if token.0.is_some() && !is_loopback {
        bail!("this client has no TLS, so it sends a token only to loopback, not to {address}");
    }
    // A run can be silent for minutes, so a lost connection is only noticed with keepalive.
    let endpoint = Channel::from_shared(format!("http://{address}"))?
        .http2_keep_alive_interval(Duration::from_secs(30));
    Ok(InterceptedService::new(
        endpoint.keep_alive_timeout(Duration::from_secs(10)).connect_lazy(),
        token.clone(),
    ))
}

/// Plans the design. Prints each problem of a refused design with its line and column.
async fn plan(request: PlanRequest, token: &Token) -> anyhow::Result<Vec<Part>> {
    let planner = PlannerServiceClient::new(dial("PLANNER", "localhost:7001", token)?);
    let mut request = Request::new(request);
    request.set_timeout(Duration::from_secs(60));
    let mut responses =
        planner.max_decoding_message_size(MAX_MESSAGE).plan(request).await?.into_inner();
    let mut parts = Vec::new();
    while let Some(response) = responses.message().await? {
        match response.part {
            Some(plan_response::Part::Encoded(part)) => parts.push(Part::Encoded(part)),
            Some(plan_response::Part::Problem(problem)) => {
                let at = problem.at.first().copied().unwrap_or_default();
                println!("{}:{}: {}: {}", at.line, at.column, problem.code, problem.message);
            }
            _ => {}
        }
    }
    Ok(parts)
}

/// The parts to send for a run, and its state.
struct Caller {
    executor: ExecutorServiceClient<Connection>,
    parts: Vec<Part>,
    names: HashMap<String, String>,
    run_id: String,
    last: u64,
    verdict: Option<Verdict>,
}

impl Caller {
    /// Reads the run to its end, and reconnects if the connection is lost.
    async fn follow(mut self) -> anyhow::Result<Verdict> {
        for _ in 0..60 {
            let lost = match self.read().await {
                Ok(()) => Status::unknown("the stream ended before its summary"),
                Err(status) => status,
            };
            if let Some(verdict) = self.verdict {
                return Ok(verdict);
            }
            let Some(wait) = retry_after(&lost) else { return Err(lost.into()) };
            println!("after event {}: {}; retrying in {wait:?}", self.last, lost.message());
            sleep(wait).await;
        }
        bail!("the executor cannot be reached")
    }

    /// Starts the run, or resumes reading it after the last event. Ctrl-C cancels the run.
    async fn read(&mut self) -> Result<(), Status> {
        if self.run_id.is_empty() {
            // This side of the stream stays open, so that a cancel can follow.
            let cancel = stream::once(async {
                ctrl_c().await.ok();
                Part::Cancel(Cancel { reason: "Ctrl-C".to_owned() })
            });
            let parts = stream::iter(self.parts.clone())
                .chain(cancel)
                .map(|part| ExecuteRequest { part: Some(part) });
            let mut events = self.executor.execute(parts).await?.into_inner();
            while let Some(event) = events.message().await? {
                self.take(event);
            }
            return Ok(());
        }
        let request = WatchRunRequest { run_id: self.run_id.clone(), after_sequence: self.last };
        let mut events = self.executor.watch_run(request).await?.into_inner();
        loop {
            tokio::select! {
                response = events.message() => match response?.and_then(|response| response.event) {
                    Some(event) => self.take(event),
                    None => return Ok(()),
                },
                _ = ctrl_c() => {
                    let request = CancelRunRequest {
                        run_id: self.run_id.clone(),
                        reason: "Ctrl-C".to_owned(),
                    };
                    self.executor.cancel_run(request).await?;
                }
            }
        }
    }

    /// Prints one event.
    fn take(&mut self, event: ExecuteResponse) {
        self.last = event.sequence;
        let name = |id: &str| self.names.get(id).cloned().unwrap_or_default();
        match event.event {
            Some(Event::RunStarted(started)) => {
                println!("run {}", started.run_id);
                self.run_id = started.run_id;
            }
            Some(Event::StepStarted(step)) => drop(self.names.insert(step.step_id, step.component)),
            Some(Event::StepProgress(step)) => {
                println!("{} waits for {}", name(&step.step_id), step.waiting_for)
            }
            Some(Event::TargetResult(result)) => {
                let Some(Target::Cluster(place) | Target::AdapterAddress(place)) = &result.target
                else {
                    return;
                };
                let outcome = result.outcome().as_str_name();
                let change = result.change().as_str_name();
                let why = result.error.as_ref().map_or("", |error| &error.message);
                println!("{} on {place} {outcome} {change} {why}", name(&result.step_id));
                result.diff.iter().for_each(|diff| {
                    println!("  {}: {} -> {}", diff.path, diff.before, diff.after)
                });
            }
            Some(Event::Summary(summary)) => {
                for row in &summary.rows {
                    println!("{} {} {}", row.component, row.outcome().as_str_name(), row.because);
                }
                // A large summary comes in several messages; the last one has the verdict.
                if summary.complete {
                    self.verdict = Some(summary.verdict());
                    println!("{}", summary.verdict().as_str_name());
                }
            }
            _ => {} // An event that these protos lack.
        }
    }
}

/// Returns the time after which the call may be retried, or `None` if it may not.
fn retry_after(status: &Status) -> Option<Duration> {
    let details = status.get_error_details();
    let delay = details.retry_info().and_then(|info| info.retry_delay);
    // Errors without details from planner or executor are network errors.
    let lost = matches!(status.code(), Code::Unavailable | Code::Internal | Code::Unknown);
    delay.or_else(|| (lost && details.error_info().is_none()).then_some(Duration::from_secs(1)))
}

//! Tests of the packages in `clients`, and of all features of the programs in `tests/clients`.

mod browser;
mod embedded;
mod grpcurl;
mod manual;
mod meshery;
mod older_protos;
mod platform;
mod take_over;

use std::{
    process::{Command, ExitStatus},
    time::Duration,
};

use anyhow::bail;
use rustix::process::Signal;
use switchyard_proto::v1::{self, execute_response::Event};
use switchyard_tests::{
    clients::{Client, Language},
    fault::{Fault, Gate, Rule, Seen},
    harness::{clusters::SHOP, design::Design, services::Services, wait::wait_for},
    relay::Relay,
    sandbox::{Folder, Process},
};
use uuid::Uuid;

/// Longer than any step here takes.
const LIMIT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn client_in_go_shows_all_of_it() {
    shows_all_of_it(Language::Go).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn client_in_python_shows_all_of_it() {
    shows_all_of_it(Language::Python).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn client_in_typescript_shows_all_of_it() {
    shows_all_of_it(Language::TypeScript).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_in_rust_shows_all_of_it() {
    shows_all_of_it(Language::Rust).await;
}

async fn shows_all_of_it(language: Language) {
    let client = match language.client().await.unwrap() {
        Client::Ready(client) => client,
        Client::Missing(toolchain) => return toolchain.skip(),
    };
    let fixture = ClientFixture::new(language, client).await;
    let design = Design::new().config_map("first", SHOP, &[]);
    let design = design.config_map("last", SHOP, &["first"]);
    fixture.tells_every_problem_with_its_place().await;
    fixture.deploys_once_whatever_happens_on_the_way(&design).await;
    fixture.tells_what_would_change(&design).await;
    fixture.stops_a_run_on_ctrl_c().await;
    fixture.takes_a_design_down(&design).await;
}

/// A client between a real planner and executor, which reach a scripted cluster.
struct ClientFixture {
    language: Language,
    client: Command,
    services: Services,
    folder: Folder,
}

impl ClientFixture {
    async fn new(language: Language, client: Command) -> Self {
        let services = Services::scripted().await;
        let folder = Folder::new("client").unwrap();
        folder.write("kubeconfig.yaml", &services.east().kubeconfig().to_string()).unwrap();
        Self { language, client, services, folder }
    }

    /// Returns the line for a component that has succeeded with a change such as `created`. The
    /// packages have words for it, and the examples print the API's values.
    fn line(&self, component: &str, change: &str) -> String {
        match self.language {
            Language::Go | Language::Python => format!("{component} on east: {change}"),
            Language::TypeScript | Language::Rust => {
                format!("{component} on east OUTCOME_SUCCEEDED CHANGE_{}", change.to_uppercase())
            }
        }
    }

    /// Returns the end of the output of a run with a verdict such as `succeeded`.
    fn verdict(&self, verdict: &str) -> String {
        match self.language {
            Language::Go | Language::Python => format!("\n{verdict}\n"),
            Language::TypeScript | Language::Rust => format!("VERDICT_{}", verdict.to_uppercase()),
        }
    }

    /// Starts the client with an executor at this address, and returns its process.
    fn start(&self, executor: &str, command: &str, design: &Design, request_id: &str) -> Process {
        let name = Uuid::new_v4().to_string();
        let design = self.folder.write(&format!("{name}.yaml"), &design.text()).unwrap();
        let mut client = Command::new(self.client.get_program());
        client.args(self.client.get_args());
        client.envs(self.client.get_envs().filter_map(|(key, value)| Some((key, value?))));
        client.arg(command).arg(design);
        client.arg(format!("east={}", self.folder.path().join("kubeconfig.yaml").display()));
        client
            .env("PLANNER", self.services.planner.address().to_string())
            .env("EXECUTOR", executor);
        client.env("REQUEST_ID", request_id);
        Process::start("client", &client, &self.folder.path().join(name)).unwrap()
    }

    /// Runs the client, and returns its exit status and its output.
    async fn run(&self, command: &str, design: &Design) -> (ExitStatus, String) {
        let executor = self.services.executor.address().to_string();
        ended(self.start(&executor, command, design, &Uuid::new_v4().to_string())).await
    }

    async fn tells_every_problem_with_its_place(&self) {
        let design = Design::new().config_map("one", SHOP, &["nobody"]);
        let design = design.config_map("two", SHOP, &["nowhere"]);
        let (status, said) = self.run("deploy", &design).await;
        assert_eq!(status.code(), Some(1), "{said}");
        for missing in ["nobody", "nowhere"] {
            let text = design.text();
            let (line, column) = (1..)
                .zip(text.lines())
                .find_map(|(at, line)| Some((at, line.find(missing)? + 1)))
                .unwrap();
            assert!(said.contains(&format!("{line}:{column}: UNKNOWN_DEPENDENCY: ")), "{said}");
        }
    }

    /// Tests one run whose connection is cut: another caller joins the run, and a third one wants
    /// to deploy the same design meanwhile.
    async fn deploys_once_whatever_happens_on_the_way(&self, design: &Design) {
        let gate = Gate::shut();
        self.services.east().add(
            Rule::patch(&format!("/{SHOP}/configmaps/last"), Fault::Hold(gate.clone())).times(1),
        );
        let executor = self.services.executor.address();
        let relay = Relay::before(executor).await.unwrap();
        let mut first = self.start(&relay.address().to_string(), "deploy", design, "first");
        says(&mut first, "last waits for").await;
        let run = first
            .log()
            .lines()
            .find_map(|line| line.strip_prefix("run ").map(str::to_owned))
            .unwrap();

        let mut other = self.start(&executor.to_string(), "deploy", design, "other");
        says(&mut other, "retrying in").await;
        assert!(other.log().contains(&run), "whose turn it is: {}", other.log());
        relay.cut();
        says(&mut first, "retrying in").await;
        let mut second = self.start(&executor.to_string(), "deploy", design, "first");
        says(&mut second, &self.line("first", "created")).await;
        assert_eq!(self.services.east().applies("/configmaps/first"), 1, "both follow one run");

        gate.open();
        for process in [first, second] {
            let (status, said) = ended(process).await;
            assert!(status.success(), "{said}");
            assert_eq!(said.matches(&format!("run {run}\n")).count(), 1, "{said}");
            assert_eq!(said.matches(&self.line("last", "created")).count(), 1, "{said}");
            assert!(said.contains(&self.verdict("succeeded")), "{said}");
        }
        let (status, said) = ended(other).await;
        assert!(status.success() && said.contains(&self.line("last", "unchanged")), "{said}");
        // Unchanged objects need no write.
        for name in ["first", "last"] {
            assert!(
                (1..=2).contains(&self.services.east().applies(&format!("/configmaps/{name}"))),
                "at most one a run"
            );
        }
        let request =
            v1::ListRunsRequest { design_id: design.id(), ..v1::ListRunsRequest::default() };
        let listed =
            self.services.client().await.executor().list_runs(request).await.unwrap().into_inner();
        assert_eq!(listed.runs.len(), 2, "one for two callers, and one for the third");
    }

    async fn tells_what_would_change(&self, design: &Design) {
        let configuration = format!("{{metadata: {{namespace: {SHOP}}}, data: {{colour: red}}}}");
        let design =
            design.next_version().component("first", ("v1", "ConfigMap"), &[], &configuration);
        let (status, said) = self.run("dry-run", &design).await;
        assert!(
            status.success() && said.contains("  data.colour: \"blue\" -> \"red\"\n"),
            "{said}"
        );
    }

    async fn stops_a_run_on_ctrl_c(&self) {
        let design = Design::new().config_map("held", SHOP, &[]);
        let design = design.config_map("never", SHOP, &["held"]);
        let gate = Gate::shut();
        self.services
            .east()
            .add(Rule::patch(&format!("/{SHOP}/configmaps/held"), Fault::Hold(gate.clone())));
        let executor = self.services.executor.address().to_string();
        let mut client = self.start(&executor, "deploy", &design, &Uuid::new_v4().to_string());
        says(&mut client, "run ").await;
        let run_id = client
            .log()
            .lines()
            .find_map(|line| line.strip_prefix("run ").map(str::to_owned))
            .unwrap();
        self.services
            .east()
            .wait_for(1, |seen: &Seen| seen.is_apply_of("/configmaps/held"))
            .await
            .unwrap();
        client.signal(Signal::INT);
        let request = v1::WatchRunRequest { run_id, after_sequence: 0 };
        let mut events =
            self.services.client().await.executor().watch_run(request).await.unwrap().into_inner();
        let cancelled = async {
            loop {
                let event =
                    events.message().await.unwrap().unwrap().event.and_then(|event| event.event);
                if matches!(
                    event,
                    Some(Event::StepResult(step)) if step.outcome() == v1::Outcome::Cancelled,
                ) {
                    break;
                }
            }
        };
        tokio::time::timeout(LIMIT, cancelled).await.unwrap();
        gate.open();
        let (status, said) = ended(client).await;
        assert_eq!(status.code(), Some(1), "{said}");
        let is_cancelled = said.contains("never OUTCOME_CANCELLED") || said.contains("\nnever: ");
        assert!(is_cancelled && said.contains("Ctrl-C"), "{said}");
        assert!(said.contains(&self.verdict("cancelled")), "{said}");
        assert_eq!(self.services.east().applies("/configmaps/never"), 0);
    }

    async fn takes_a_design_down(&self, design: &Design) {
        let (status, said) = self.run("undeploy", design).await;
        assert!(status.success(), "{said}");
        let [first, last] = ["first", "last"].map(|name| said.find(&self.line(name, "removed")));
        assert!(last.unwrap() < first.unwrap(), "dependents first: {said}");
    }
}

/// Waits until the client has printed a text.
async fn says(client: &mut Process, text: &str) {
    wait_for(async || {
        if client.log().contains(text) {
            return Ok(());
        }
        client.check_running().unwrap();
        bail!("it does not say `{text}`: {}", client.log())
    })
    .await;
}

/// Waits until the client has ended. Its output is the transcript that `--nocapture` shows.
async fn ended(mut client: Process) -> (ExitStatus, String) {
    let status = client.wait(LIMIT).await;
    let said = client.log();
    println!("{said}");
    (status.unwrap_or_else(|| panic!("it does not end: {said}")), said)
}

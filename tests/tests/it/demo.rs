//! `cargo demo`, run as users run it.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, ExitStatus, Output, Stdio},
    sync::LazyLock,
    thread,
    time::Duration,
};

use anyhow::ensure;
use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use rustix::process::{Pid, Signal, kill_process};
use switchyard_tests::{
    harness::wait::wait_for,
    prerequisites::Prerequisite,
    programs::{self, Program},
    sandbox::{ControlPlane, Folder, Tool, Toolbox},
};
use tokio::sync::{Semaphore, SemaphorePermit};
use uuid::Uuid;

/// Generous limit for a busy machine.
const SOON: Duration = Duration::from_secs(300);

/// Limits the demos that run at once, since each keeps about two cores busy.
static RUNNING: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)))
});

/// A demo whose processes can be recognised by a variable in their environment.
struct Demo {
    command: Command,
    marker: String,
}

impl Demo {
    fn new(arguments: &[&str]) -> Self {
        let marker = format!("DEMO_OF_A_TEST={}", Uuid::new_v4());
        let (key, value) = marker.split_once('=').expect("it was just put together");
        let mut command = Command::new(env!("CARGO_BIN_EXE_demo"));
        command
            .args(arguments)
            .env(key, value)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Self { command, marker }
    }

    /// Gets the programs, so that the demo neither builds nor installs any, and waits for its turn.
    async fn prepare(&mut self) -> SemaphorePermit<'static> {
        let mut tools = Tool::DEMO.to_vec();
        tools.extend(
            self.command.get_args().any(|argument| argument == "--jaeger").then_some(Tool::Jaeger),
        );
        Toolbox::get(&tools).await.unwrap();
        for program in [Program::Planner, Program::Executor] {
            self.command.env(program.variable(), program.path().await.unwrap());
        }
        self.command.env("SWITCHYARD_SANDBOX_CLI", programs::command().await.unwrap());
        RUNNING.acquire().await.unwrap()
    }

    /// Runs the demo to its end.
    async fn run(mut self) -> (Self, Output, String) {
        let _permit = self.prepare().await;
        let child = self.command.spawn().expect("the demo starts");
        let waiting = tokio::task::spawn_blocking(|| child.wait_with_output());
        let output = waiting.await.expect("no panic").expect("the demo can be waited for");
        let text = String::from_utf8(output.stdout.clone()).expect("the demo writes text");
        (self, output, text)
    }

    /// Waits until none of its processes is left. Killed processes can outlive the demo for a
    /// moment.
    async fn nothing_is_left(&self) {
        wait_for(async || {
            let left = processes_with(&self.marker);
            ensure!(left.is_empty(), "still there: {left:?}");
            Ok(())
        })
        .await;
    }
}

/// Returns the command lines of all processes with `marker` in their environment.
fn processes_with(marker: &str) -> Vec<String> {
    let processes =
        fs::read_dir("/proc").expect("this is Linux").flatten().map(|entry| entry.path());
    let matching = processes.filter(|path| {
        let environment = fs::read(path.join("environ")).unwrap_or_default();
        environment.split(|&byte| byte == 0).any(|variable| variable == marker.as_bytes())
    });
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).replace('\0', " ");
    matching.filter_map(|path| fs::read(path.join("cmdline")).ok()).map(text).collect()
}

#[track_caller]
fn assert_holds(text: &str, wanted: &[&str]) {
    for wanted in wanted {
        assert!(text.contains(wanted), "no `{wanted}` in\n{text}");
    }
}

/// Asserts that the text contains these in this order.
#[track_caller]
fn assert_in_order(text: &str, wanted: &[&str]) {
    let mut rest = text;
    for wanted in wanted {
        let Some(at) = rest.find(wanted) else {
            panic!("no `{wanted}`, or not where it belongs, in\n{text}")
        };
        rest = &rest[at + wanted.len()..];
    }
}

/// Returns the first line from the heading on that contains all of these, with single spaces
/// between its words.
#[track_caller]
fn line(text: &str, chapter: &str, wanted: &[&str]) -> String {
    let (_, from) = text
        .split_once(&format!("\n{chapter}"))
        .unwrap_or_else(|| panic!("no `{chapter}` in\n{text}"));
    let found = from.lines().find(|line| wanted.iter().all(|wanted| line.contains(wanted)));
    let found =
        found.unwrap_or_else(|| panic!("no line with {wanted:?} from `{chapter}` on in\n{text}"));
    found.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn demo_shows_plan_run_summary_and_trace_and_leaves_nothing() {
    let (demo, output, text) = Demo::new(&["--once"]).run().await;

    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert_shows_plan_run_summary_and_trace(&text);
    assert_asks_first_shows_both_paths_and_undeploys(&text);
    demo.nothing_is_left().await;
}

fn assert_shows_plan_run_summary_and_trace(text: &str) {
    assert_holds(text, &["2     Deployment shop/db  ", "\n  succeeded in ", ": 19 created"]);
    assert_in_order(
        text,
        &[
            "\nThe second day",
            "somebody scales web to 5 on west",
            "≠ Deployment shop/web on cluster west",
        ],
    );
    let differs = line(text, "The second day", &["≠"]);
    assert_holds(
        &differs,
        &["spec.replicas is 5, planned: 2", "last written by kubectl through scale"],
    );
    assert_holds(
        &line(text, "The second day", &["deployed again"]),
        &["1 configured", "proven unchanged"],
    );
    let next = line(text, "The second day", &["without summer-sale"]);
    assert!(next.ends_with("removed from east and west"), "{next}");
    assert_eq!(line(text, "The plan", &["Ask Kim first"]), "- TextBox Ask Kim first set aside");
    assert_holds(
        text,
        &["Plan (switchyard-planner)", "Execute (switchyard-executor)", "├ step db: succeeded"],
    );
    assert_holds(
        text,
        &["PATCH secrets on east → 201", "PATCH secrets on west → 201", "txn (etcd)"],
    );
    assert!(!text.contains("the trace is incomplete"), "{text}");
    assert!(!text.contains('\x1b'), "this is no terminal:\n{text}");
}

fn assert_asks_first_shows_both_paths_and_undeploys(text: &str) {
    let (_, address) = text.split_once("an adapter listens on ").unwrap();
    let (address, _) = address.split_once('\n').unwrap();
    assert!(text.contains("the adapter has registered the model mesh"), "{text}");
    let chapters = [
        "\nThe plan",
        "\nThe dry run",
        "\nThe run",
        "\nThe summary",
        "\nThe trace",
        "\nThe undeploy",
    ];
    assert_in_order(text, &chapters);

    let planned = line(text, "The plan", &["db-access"]);
    assert_eq!(
        planned,
        format!(
            "3 NetworkPolicy shop/db-access adapter {address} Deployment shop/db (Namespace shop)"
        )
    );
    assert!(
        line(text, "The plan", &["  Deployment shop/web ", "east"]).contains("db-access"),
        "a direct component depends on the adapter's"
    );

    assert_eq!(
        line(text, "The dry run", &["create Namespace"]),
        "+ create Namespace shop east, west"
    );
    // The design's own namespace does not exist yet, so its objects are tried in `default`.
    line(text, "The dry run", &["tried in namespace default"]);
    assert_eq!(
        line(text, "The dry run", &["+", "db-access"]),
        "+ create NetworkPolicy shop/db-access east, west"
    );
    line(
        text,
        "The dry run",
        &["summer-sale", "as checked against the schema of object offers.shop.example"],
    );
    assert_eq!(line(text, "The dry run", &["to create"]), "20 to create");
    assert!(
        !text.split_once("\nThe run").unwrap().0.contains("? unknown"),
        "on empty clusters every answer is known"
    );
    let proof = line(text, "The dry run", &["the audit logs show"]);
    assert_eq!(
        proof,
        "the audit logs show 32 dry-run writes and no others; the adapter was not called"
    );

    assert_holds(
        &line(text, "The run", &["db-access", address]),
        &["created NetworkPolicy shop/db-access"],
    );
    for cluster in ["east", "west"] {
        assert_holds(
            &line(text, "The run", &["/db-access ", cluster]),
            &["confirmed NetworkPolicy", "ready"],
        );
        assert_holds(
            &line(text, "The run", &["Deployment shop/db ", cluster]),
            &["created", "ready"],
        );
        assert_holds(
            &line(text, "The undeploy", &["db-access", cluster]),
            &["gone NetworkPolicy shop/db-access"],
        );
    }

    let (_, trace) = text.split_once("\nThe trace").unwrap();
    let ours = trace
        .lines()
        .position(|line| line.ends_with("Provision (switchyard-executor)"))
        .expect(trace);
    let theirs = trace.lines().nth(ours + 1).unwrap();
    assert!(
        theirs.ends_with("│ └ meshes.MeshService/Provision (adapter)"),
        "not right below ours: {theirs}\n{trace}"
    );

    let (_, undeploy) = text.split_once("\nThe undeploy").unwrap();
    let gone = [
        "Deployment shop/web ",
        "NetworkPolicy shop/db-access ",
        "Deployment shop/db ",
        "Namespace shop ",
    ];
    assert_in_order(
        undeploy,
        &gone.map(|object| format!("deleted     {object}")).each_ref().map(String::as_str),
    );
    assert_in_order(
        undeploy,
        &[
            "\nThe summary of the undeploy",
            "succeeded in ",
            ": 2 absent, 17 deleted",
            "nothing of the design",
        ],
    );
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn demo_shows_what_a_failure_withholds_and_ends_at_once_on_a_second_interrupt() {
    let places = &["Everything stays up", "The undeploy: dependents first"];
    let (demo, status, text) = interrupted(Demo::new(&["--fail", "db"]), places).await;

    assert_holds(&text, &["failed      Deployment shop/db", "the demo wants db to fail here"]);
    for withheld in ["db-access", "web", "web-service", "summer-sale"] {
        line(&text, "The run", &["withheld ", withheld, "because of Deployment shop/db"]);
    }
    assert_holds(
        &text,
        &[
            "withheld because of Deployment shop/db: ",
            "failed, partly changed in ",
            ": 11 created, 1 failed, 4 withheld",
            "as expected, db failed",
        ],
    );

    line(&text, "The console shows", &["http://127.0.0.1:", "/?code="]);
    assert_eq!(status.code(), Some(130), "{text}");
    assert!(
        !text.contains("The summary of the undeploy") && !text.contains("stopped and removed"),
        "{text}"
    );
    demo.nothing_is_left().await;
}

#[tokio::test]
#[ignore = "builds Jaeger; .ci/release runs it"]
async fn demo_sends_its_trace_to_jaeger() {
    let (demo, output, text) = Demo::new(&["--once", "--fail", "db", "--jaeger"]).run().await;

    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    // A span is drawn only after Jaeger has accepted it.
    assert_in_order(&text, &["Execute (switchyard-executor)", "full trace: http://127.0.0.1:"]);
    demo.nothing_is_left().await;
}

#[tokio::test]
async fn demo_says_what_could_fail_when_it_is_told_of_something_unknown() {
    let output = Demo::new(&["--fail", "dv"]).command.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();

    assert_eq!((output.status.code(), text.as_str()), (Some(1), ""));
    assert_holds(
        &String::from_utf8(output.stderr).unwrap(),
        &["no component `dv`", "config, db-login, db, db-service"],
    );
}

/// Runs a demo and sends SIGINT each time its output reaches the next of these places.
async fn interrupted(
    mut demo: Demo,
    places: &'static [&'static str],
) -> (Demo, ExitStatus, String) {
    let _permit = demo.prepare().await;
    let mut child = demo.command.stderr(Stdio::inherit()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let reading = tokio::task::spawn_blocking(move || {
        let mut text = String::new();
        let mut places = places.iter().peekable();
        for line in lines {
            let line = line.unwrap();
            if places.next_if(|place| line.contains(**place)).is_some() {
                kill_process(Pid::from_child(&child), Signal::INT).unwrap();
            }
            text += &(line + "\n");
        }
        (text, child.wait().unwrap())
    });
    let (text, status) = tokio::time::timeout(SOON * 3, reading).await.unwrap().unwrap();
    (demo, status, text)
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn demo_names_clusters_of_others_before_it_writes_and_takes_nothing_down_unless_told_to() {
    let control_plane =
        ControlPlane::builder().cluster("theirs").controller_manager().start().await.unwrap();
    let cluster = control_plane.first();
    let folder = Folder::new("kubeconfig").unwrap();
    let kubeconfig = folder.write("config", &control_plane.kubeconfig().to_string()).unwrap();
    let own = ["--kubeconfig", kubeconfig.to_str().unwrap(), "--context", "theirs"];
    let has_namespace = async || {
        let namespaces: Api<Namespace> = Api::all(cluster.client().await.unwrap());
        namespaces.get_opt("shop").await.unwrap().is_some()
    };

    let (demo, status, text) = interrupted(Demo::new(&own), &["Everything stays up"]).await;
    assert_eq!(status.code(), Some(0), "{text}");
    let will = format!("the demo will write to theirs at {}", cluster.url());
    assert_in_order(
        &text,
        &[
            "no adapter is started",
            "\nThe plan",
            "\nThe dry run",
            "every write was sent with dryRun=All",
            &will,
        ],
    );
    assert_in_order(
        &text,
        &[&will, "\nThe run", "succeeded in ", ": 10 created", "your clusters keep the design"],
    );
    assert_eq!(
        line(&text, "The plan", &["db-access"]),
        "3 NetworkPolicy shop/db-access theirs Deployment shop/db (Namespace shop)"
    );
    assert_holds(
        &text,
        &["switchyard.v1.ExecutorService/Execute", "undeploy.json", "stopped and removed"],
    );
    assert!(!text.contains("The undeploy"), "{text}");
    assert!(has_namespace().await, "it was to be kept");
    demo.nothing_is_left().await;

    let (demo, output, text) =
        Demo::new(&[&own[..], &["--once", "--undeploy"]].concat()).run().await;
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(line(&text, "The dry run", &["unchanged"]), "nothing to change, 10 unchanged");
    assert_in_order(
        &text,
        &[
            "\nThe undeploy",
            "deleted     NetworkPolicy shop/db-access ",
            "nothing of the design is left on theirs",
        ],
    );
    assert!(!has_namespace().await, "it was to go");
    demo.nothing_is_left().await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn demo_of_rollouts_has_a_check_stop_the_bad_version_in_the_canary() {
    if !Prerequisite::Prometheus.is_met() {
        return Prerequisite::Prometheus.skip();
    }
    let (demo, output, text) = Demo::new(&["--rollout"]).run().await;
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let untouched = "prod-east has the image shop:good, in generation 1";
    let stopped = "above its max of 0.01";
    assert_in_order(
        &text,
        &["of shop 1: succeeded", stopped, "of shop 2: failed, rolled back", untouched],
    );
    let report = line(&text, "The report", &["demo-rollout.html"]);
    let path = report.split(" has the diff").next().unwrap().trim_start_matches(|c| c != '/');
    assert_holds(
        &fs::read_to_string(path).unwrap(),
        &["<path class=\"dots bad\"", "shop:answers-500"],
    );
    demo.nothing_is_left().await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn demo_of_a_project_previews_deploys_upgrades_and_undeploys_it() {
    let (demo, output, text) = Demo::new(&["--project"]).run().await;
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let ends = [
        "differs; 3 to install",
        "; 3 installed",
        "2 unchanged, 1 to change",
        "1 upgraded",
        "healthy",
        "3 undeployed",
    ];
    assert_in_order(&text, &ends);
    demo.nothing_is_left().await;
}

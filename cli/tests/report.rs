//! The HTML report: what it says about a run, and how it behaves in headless Chromium.
//!
//! The pages stay in `target/tmp/report`, to be looked at.

use std::{
    env, fs,
    io::Write,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use switchyard_cli::output::html::html;
use switchyard_proto::v1::{execute_response::Event, *};

const SECRET: &str = "hunter2";

/// A plan and the events of its run.
#[derive(Default)]
struct Run {
    steps: Vec<PlanStep>,
    events: Vec<ExecuteResponse>,
    clusters: Vec<String>,
}

fn millis(millis: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration {
        seconds: millis / 1000,
        nanos: (millis % 1000) as i32 * 1_000_000,
    })
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.into()).collect()
}

fn done(change: Change) -> TargetResult {
    TargetResult { outcome: Outcome::Succeeded.into(), change: change.into(), ..Default::default() }
}

fn failed(reason: &str, message: &str) -> TargetResult {
    let error = Failure { reason: reason.into(), message: message.into(), ..Default::default() };
    TargetResult { outcome: Outcome::Failed.into(), error: Some(error), ..Default::default() }
}

fn configured(path: &str, before: Value, after: Value) -> TargetResult {
    let field = FieldDiff {
        path: path.into(),
        before: before.to_string(),
        after: after.to_string(),
        ..Default::default()
    };
    TargetResult { diff: vec![field], ..done(Change::Configured) }
}

impl Run {
    fn new(design: &str, clusters: &[&str], adjust: impl FnOnce(&mut RunStarted)) -> Self {
        let mut started = RunStarted {
            run_id: "0b6f3c1e-52a7-4d19-9c84-7e2d5a90f3b6".into(),
            operation: Operation::Deploy.into(),
            design: Some(DesignRef { name: design.into(), ..Default::default() }),
            clusters: clusters
                .iter()
                .map(|&name| ClusterInfo { name: name.into(), ..Default::default() })
                .collect(),
            ..Default::default()
        };
        adjust(&mut started);
        let mut run = Self { clusters: strings(clusters), ..Self::default() };
        run.event(0, Event::RunStarted(started));
        run
    }

    fn event(&mut self, at: i64, event: Event) {
        let time = millis(at).map(|offset| prost_types::Timestamp {
            seconds: 1_790_000_000 + offset.seconds,
            nanos: offset.nanos,
        });
        self.events.push(ExecuteResponse {
            sequence: self.events.len() as u64 + 1,
            time,
            event: Some(event),
        });
    }

    /// Adds a step with the id `Kind name`. All but the first are in the namespace `shop`, and run
    /// after the first.
    fn step(&mut self, id: &str, depends_on: &[&str]) -> StepResult {
        let (kind, name) = id.split_once(' ').expect("a kind and a name");
        let kind = kind.to_owned();
        let name = name.to_owned();
        let component =
            Some(Component { name: name.clone(), kind: kind.clone(), ..Default::default() });
        let namespace = if self.steps.is_empty() { "" } else { "shop" }.into();
        self.steps.push(PlanStep {
            id: id.into(),
            component: component.clone(),
            object: Some(ObjectIdentity { api_version: "v1".into(), kind, namespace, name }),
            depends_on: strings(depends_on),
            runs_after: self
                .steps
                .first()
                .map(|first_step| first_step.id.clone())
                .into_iter()
                .collect(),
            route: Some(plan_step::Route::Direct(DirectRoute {
                clusters: Vec::new(),
                manifest: SECRET.into(),
            })),
            ..Default::default()
        });
        StepResult { step_id: id.into(), component, ..Default::default() }
    }

    /// Adds a step that was attempted. The last of `results` also stands for the remaining
    /// clusters.
    fn ran(
        &mut self,
        id: &str,
        depends_on: &[&str],
        (from, to): (i64, i64),
        results: &[TargetResult],
    ) -> StepResult {
        let mut step = StepResult { elapsed: millis(to - from), ..self.step(id, depends_on) };
        for (ix, cluster) in self.clusters.clone().into_iter().enumerate() {
            let took = (to - from) * 8 / (8 + ix as i64);
            let result = TargetResult {
                step_id: id.into(),
                target: Some(target_result::Target::Cluster(cluster)),
                elapsed: millis(took),
                ..results[ix.min(results.len() - 1)].clone()
            };
            step.outcome = step.outcome.max(result.outcome);
            step.targets.push(result.clone());
            self.event(from + took, Event::TargetResult(result));
        }
        self.event(to, Event::StepResult(step.clone()));
        step
    }

    fn withheld(&mut self, id: &str, by: &str, root: &str) {
        let withheld =
            Some(Withheld { step_id: by.into(), root_step_id: root.into(), ..Default::default() });
        let step =
            StepResult { outcome: Outcome::Withheld.into(), withheld, ..self.step(id, &[by]) };
        self.event(0, Event::StepResult(step));
    }

    fn end(&mut self, at: i64, verdict: Verdict, critical_path: &[&str]) {
        self.event(at, Event::Summary(RunSummary::default()));
        let verdict = verdict.into();
        let critical_path = strings(critical_path);
        let elapsed = millis(at);
        self.event(
            at,
            Event::Summary(RunSummary {
                complete: true,
                verdict,
                critical_path,
                elapsed,
                ..Default::default()
            }),
        );
    }

    fn page(&self) -> String {
        html(&self.steps, &[], &self.events).expect("a page")
    }
}

/// A deployment to two clusters that fails on one, or the dry run before it.
fn shop(dry_run: bool) -> Run {
    let mut run = Run::new("shop", &["east", "west"], |started| started.dry_run = dry_run);
    let changed = |path, before, after| {
        if dry_run { configured(path, before, after) } else { done(Change::Configured) }
    };
    let same = [done(Change::Unchanged)];
    let created = [done(Change::Created)];
    let image =
        || changed("spec.template.spec.containers[0].image", json!("shop:1.4"), json!("shop:1.5"));
    let settings = changed(
        "data.settings",
        json!("port: 80\ncache: 60\nlog: info\n"),
        json!("port: 80\ncache: 300\nlog: info\n"),
    );
    let refused = if dry_run {
        image()
    } else {
        failed("CONFLICT", "spec.replicas is owned by the field manager kubectl-scale")
    };
    run.ran("Namespace shop", &[], (10, 160), &same);
    run.ran("Secret database", &[], (160, 340), &same);
    run.ran("ConfigMap settings", &[], (160, 420), &[settings]);
    run.ran("Service cache", &[], (160, 380), &created);
    run.ran("StatefulSet database", &["Secret database"], (340, 3900), &same);
    run.ran("Deployment payments", &["ConfigMap settings"], (420, 1300), &[image(), refused]);
    run.ran("Deployment cache", &["Service cache"], (380, 2400), &created);
    let warned =
        TargetResult { warnings: strings(&["the container has no memory limit"]), ..image() };
    run.ran(
        "Deployment catalog",
        &["StatefulSet database", "ConfigMap settings"],
        (3900, 6100),
        &[warned],
    );
    run.ran("Service catalog", &["Deployment catalog"], (6100, 6350), &same);
    if dry_run {
        run.ran("Deployment checkout", &["Deployment payments"], (1300, 1400), &[image()]);
    } else {
        run.withheld("Deployment checkout", "Deployment payments", "Deployment payments");
        run.withheld("Ingress checkout", "Deployment checkout", "Deployment payments");
    }
    let object = ObjectRef {
        kind: "PersistentVolumeClaim".into(),
        name: "uploads".into(),
        ..Default::default()
    };
    let kept = Some(KeptObject {
        reason: "KEEP_ANNOTATION".into(),
        message: "it is marked to be kept".into(),
        ..Default::default()
    });
    run.event(
        6400,
        Event::LeftOver(LeftOver {
            object: Some(object),
            cluster: "east".into(),
            kept,
            ..Default::default()
        }),
    );
    let path = [
        "Namespace shop",
        "Secret database",
        "StatefulSet database",
        "Deployment catalog",
        "Service catalog",
    ];
    run.end(6400, Verdict::Partial, &path);
    run
}

fn shop_page() -> String {
    let run = shop(false);
    html(&run.steps, &shop(true).events, &run.events).expect("a page")
}

/// Returns the text of the header, or of the section with this id.
fn text(page: &str, id: &str) -> String {
    let (from, to) = match id {
        "header" => ("<header".into(), "</header>"),
        id => (format!("\n<details id=\"{id}\""), "\n</details>"),
    };
    let part = page
        .split_once(&from)
        .and_then(|(_, rest)| rest.split_once(to))
        .map_or("", |halves| halves.0);
    let texts = part
        .split('<')
        .filter_map(|fragment| fragment.split_once('>'))
        .flat_map(|tag_and_text| tag_and_text.1.split_whitespace());
    texts.collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_says(page: &str, id: &str, expected: &str) {
    let text = text(page, id);
    assert_eq!(text.matches(expected).count(), 1, "{expected:?} in {text:?}");
}

#[test]
fn a_failure_has_its_cause_and_what_it_withheld() {
    let page = shop_page();
    assert_says(&page, "header", "Deploy shop partial 8 succeeded 1 failed 2 withheld");
    assert_says(
        &page,
        "failures",
        "Deployment shop/payments failed CONFLICT on west spec.replicas is owned",
    );
    assert_says(&page, "failures", "Withheld 2 Deployment shop/checkout Ingress shop/checkout");
    assert_says(&page, "left-overs", "PersistentVolumeClaim uploads kept east KEEP_ANNOTATION");
    assert_says(&page, "warnings", "east, west the container has no memory limit");
    assert_says(&page, "timeline", "Namespace shop → Secret shop/database → StatefulSet");
    assert!(!page.contains(SECRET));
}

#[test]
fn diffs_of_the_preview_are_shown_once_and_with_what_became_of_them() {
    let page = shop_page();
    assert_says(
        &page,
        "changes",
        "settings configured on east, west data.settings port: 80 cache: 60 cache: 300 log",
    );
    assert_says(&page, "changes", "payments configured on east spec");
    assert_says(&page, "changes", "payments would be configured failed on west spec");
    assert_says(&page, "changes", "checkout would be configured withheld on east, west spec");
    assert!(!text(&page, "changes").contains("database"));
    let dry_run = shop(true).page();
    assert_says(&dry_run, "header", "This run changed nothing");
    assert_says(&dry_run, "changes", "Service shop/cache would be created on east, west");
}

#[test]
fn a_field_that_changes_on_all_clusters_is_shown_once() {
    let with_replicas = |replicas: u32| {
        let mut result = configured("image", json!(1), json!(2));
        result.diff.extend(configured("replicas", json!(1), json!(replicas)).diff);
        result
    };
    let mut run = Run::new("shop", &["a", "b", "c", "d"], |_| ());
    run.ran("Deployment web", &[], (0, 10), &[with_replicas(3), with_replicas(5)]);
    run.end(10, Verdict::Succeeded, &[]);

    let page = run.page();

    assert_says(
        &page,
        "changes",
        "configured on all 4 clusters image 1 2 on b, c, d replicas 1 5 on a replicas 1 3",
    );
    assert_says(&page, "changes", "image");
}

#[test]
fn a_run_without_its_whole_summary_has_no_verdict() {
    let mut run = shop(false);
    run.events.pop();
    run.step("Job late", &[]);
    assert_says(&run.page(), "header", "interrupted 8 succeeded 1 failed 1 no result 2 withheld");
    assert_says(&html(&[], &[], &[]).unwrap(), "header", "The events end before the summary");
}

#[test]
fn a_watched_run_has_components_and_no_graph() {
    let page = html(&[], &[], &shop(false).events).unwrap();
    assert_says(&page, "graph", "The graph is not known");
    assert_says(&page, "components", "Ingress checkout withheld");
}

#[test]
fn a_step_that_was_rolled_back_counts_once() {
    let mut run = Run::new("shop", &["east"], |_| {});
    let first = run.ran("ConfigMap a", &[], (0, 10), &[done(Change::Configured)]);
    run.ran("ConfigMap b", &[], (10, 20), &[failed("INVALID", "refused")]);
    let outcome = Outcome::RolledBack.into();
    let rolled_back = first.targets.clone();
    run.event(30, Event::StepResult(StepResult { outcome, rolled_back, ..first }));
    run.end(30, Verdict::Failed, &[]);
    let page = run.page();
    assert_says(&page, "header", "failed 1 failed 1 rolled back Clusters");
    assert_says(&page, "rollback", "ConfigMap a restored east");
    assert_says(&page, "changes", "ConfigMap a configured rolled back on east");
}

#[test]
fn the_title_says_what_a_run_was_for_and_a_rollback_is_judged_by_its_state() {
    use DeploymentState::{Deployed, PartlyChanged, RolledBack};
    let purpose = "switchyard.dev/purpose";
    for (label, verdict, state, is_down, title, tone) in [
        ((purpose, "prune"), Verdict::Succeeded, Deployed, false, "Prune shop: succeeded", "good"),
        (
            ("switchyard.dev/rollback-to", "1"),
            Verdict::Succeeded,
            Deployed,
            false,
            "Roll back shop: succeeded",
            "good",
        ),
        (
            (purpose, "rollback"),
            Verdict::Cancelled,
            RolledBack,
            false,
            "Roll back shop: rolled back",
            "good",
        ),
        (
            (purpose, "rollback"),
            Verdict::Cancelled,
            RolledBack,
            true,
            "Roll back shop: rolled back but not ready",
            "bad",
        ),
        (
            (purpose, "rollback"),
            Verdict::Cancelled,
            PartlyChanged,
            false,
            "Roll back shop: partly changed",
            "bad",
        ),
        (
            (purpose, "deploy"),
            Verdict::Cancelled,
            RolledBack,
            false,
            "Deploy shop: cancelled, rolled back",
            "warn",
        ),
    ] {
        let mut run = Run::new("shop", &["east"], |started| {
            started.labels = [(label.0.into(), label.1.into())].into()
        });
        let clusters =
            vec![ClusterState { not_ready_after_rollback: is_down, ..Default::default() }];
        let summary = RunSummary {
            verdict: verdict.into(),
            state: state.into(),
            clusters,
            complete: true,
            ..Default::default()
        };
        run.event(10, Event::Summary(summary));
        let page = run.page();
        assert!(page.contains(&format!("<title>{title}</title>")), "{}", text(&page, "header"));
        assert!(page.contains(&format!("id=\"verdict\" class=\"badge {tone}\"")), "{title}");
    }
}

#[test]
fn a_difference_in_a_comparison_is_no_failure() {
    let mut run = Run::new("shop", &["east", "west"], |started| started.comparison = true);
    let mut diff = configured("spec.replicas", json!(5), json!(2)).diff;
    diff[0].changed_by = Some(FieldOwner { manager: "kubectl-scale".into(), ..Default::default() });
    let differs = TargetResult {
        standing: Standing::Differs.into(),
        diff,
        ..failed("NOT_AS_ASKED", "differs")
    };
    let same = TargetResult { standing: Standing::AsAsked.into(), ..done(Change::Unchanged) };
    run.ran("Service web", &[], (0, 10), std::slice::from_ref(&same));
    run.ran("Deployment web", &[], (0, 10), &[same, differs]);
    run.end(10, Verdict::Partial, &[]);
    let page = run.page();
    assert_says(&page, "header", "Compare shop differs 1 as planned 1 differs");
    assert_says(&page, "changes", "web differs on west spec.replicas changed by kubectl-scale 5 2");
    assert_eq!(text(&page, "failures"), "");
}

fn chromium() -> Option<PathBuf> {
    let folders: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let names = ["chromium", "chromium-browser", "google-chrome"];
    let on_path = || {
        names
            .iter()
            .flat_map(|name| folders.iter().map(move |folder| folder.join(name)))
            .find(|path| path.is_file())
    };
    let found = env::var_os("SWITCHYARD_SANDBOX_CHROMIUM").map(PathBuf::from).or_else(on_path);
    if found.is_none() {
        let advice = "no browser for the tests of the report: install chromium, or set \
                      SWITCHYARD_SANDBOX_CHROMIUM";
        assert!(env::var_os("CI").is_none(), "{advice}");
        // The test harness hides what `eprintln!` prints in a test that passes.
        writeln!(std::io::stderr(), "SKIPPED: {advice}").expect("stderr is open");
    }
    found
}

/// Opens the page, and returns what the body of a JavaScript function returns there. `None` without
/// a browser.
fn in_browser(name: &str, page: &str, script: &str) -> Option<Value> {
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("report");
    fs::create_dir_all(&kept)
        .and_then(|()| fs::write(kept.join(format!("{name}.html")), page))
        .expect("a copy");
    let chromium = chromium()?;
    let nonce = page
        .split_once("<script nonce=\"")
        .and_then(|halves| halves.1.split_once('"'))
        .expect("a nonce")
        .0;
    let probe = format!(
        r#"<script nonce="{nonce}">addEventListener("load", () => {{
            const shown = (selector) =>
                [...document.querySelectorAll(selector)]
                    .filter((element) => element.checkVisibility());
            const type = (text) => {{
                document.getElementById("filter").value = text;
                document.getElementById("filter").dispatchEvent(new Event("input"));
            }};
            let result;
            try {{ result = (() => {{ {script} }})(); }} catch (error) {{ result = String(error); }}
            document.documentElement.textContent = "RESULT" +
                JSON.stringify(result).replace(/[<>&]/g,
                    (character) => "\\u00" + character.charCodeAt(0).toString(16)) + "RESULT";
        }});</script>"#
    );
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("page.html");
    fs::write(&file, format!("{page}{probe}")).expect("a file");
    // Chromium does not start as root with its sandbox.
    let is_root = fs::metadata(&file).expect("the file").uid() == 0;
    let output = Command::new(&chromium)
        .args([
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-sync",
            "--dump-dom",
        ])
        .args([
            "--disable-background-networking",
            "--disable-component-update",
            "--window-size=1280,900",
        ])
        .arg("--host-resolver-rules=MAP * ~NOTFOUND")
        .args(is_root.then_some("--no-sandbox"))
        .arg(format!("--user-data-dir={}", folder.path().join("profile").display()))
        .arg(&file)
        .output()
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", chromium.display()));
    let dom = String::from_utf8_lossy(&output.stdout);
    let result = dom.split("RESULT").nth(1).and_then(|json| serde_json::from_str(json).ok());
    Some(result.unwrap_or_else(|| panic!("no result: {}", String::from_utf8_lossy(&output.stderr))))
}

/// Returns a page that has `text` wherever a design or a cluster can put some.
fn page_with(text: &str) -> String {
    let mut run = Run::new(text, &[text], |started| {
        started.run_id = text.into();
        started.trace_id = text.into();
        started.warnings = strings(&[text]);
        started.labels.insert(text.into(), text.into());
    });
    let [first, second, third] = [1, 2, 3].map(|ix| format!("{text} {text}{ix}"));
    let kept = Some(KeptObject { reason: text.into(), message: text.into(), ..Default::default() });
    let changed = configured(text, json!(format!("{text}\n")), json!(format!("{text}!\n")));
    run.ran(
        &first,
        &[],
        (0, 10),
        &[TargetResult { warnings: strings(&[text]), kept: kept.clone(), ..changed }],
    );
    let mut refused = failed(text, text);
    let cause = Cause { field: text.into(), reason: text.into(), message: text.into() };
    refused.error.iter_mut().for_each(|failure| failure.causes.push(cause.clone()));
    run.ran(&second, &[&first], (10, 20), &[refused]);
    run.withheld(&third, &second, &second);
    let object = Some(ObjectRef {
        kind: text.into(),
        namespace: text.into(),
        name: text.into(),
        ..Default::default()
    });
    run.event(
        20,
        Event::LeftOver(LeftOver { object, cluster: text.into(), kept, ..Default::default() }),
    );
    run.end(20, Verdict::Partial, &[&first, &second]);
    run.page()
}

#[test]
fn markup_in_names_creates_no_element_and_runs_no_script() {
    let hostile = r#""'onfocus="ran=1"></title></svg></script></style><script>ran=1</script><img/src="x"/onerror="ran=1">&lt;<!--"#;
    let script = r#"return {
        elements: [...document.querySelectorAll("*")]
            .map((element) => [element.tagName, ...element.getAttributeNames()].join()),
        ran: "ran" in window,
        title: document.querySelector("h1").textContent,
    }"#;
    // Without the policy, so that escaping alone must be enough.
    let page = page_with(hostile).replace("Content-Security-Policy", "none");
    let Some(seen) = in_browser("markup", &page, script) else { return };
    let Some(plain) = in_browser("plain", &page_with("plain"), script) else { return };
    assert_eq!(
        seen,
        json!({"elements": plain["elements"], "ran": false, "title": format!("Deploy {hostile}")})
    );
}

#[test]
fn boxes_and_bars_have_whole_names_and_the_header_has_the_app_version() {
    let name = "prometheus-adapter-resource-metrics-reader";
    let mut run = Run::new("shop", &["east"], |started| {
        started.options = Some(RunOptions { app_version: "1.4.2".into(), ..Default::default() });
    });
    run.ran("Namespace shop", &[], (0, 10), &[done(Change::Created)]);
    run.ran(&format!("Role {name}"), &[], (10, 20), &[done(Change::Created)]);
    run.end(20, Verdict::Succeeded, &[]);
    let page = run.page();
    assert_says(&page, "header", "Version 1.4.2");

    let script = r##"
        const [box, bar] = [".node", "#timeline .item .object"].map((all) => shown(all)[1]);
        const label = box.querySelector("text:nth-of-type(2)");
        const right = (element) => element.getBoundingClientRect().right;
        const fits = right(label) < right(box.querySelector("rect"));
        return [label.textContent, fits, bar.innerText, bar.scrollWidth <= bar.clientWidth];"##;
    let Some(seen) = in_browser("names", &page, script) else { return };
    assert_eq!(seen, json!([name, true, format!("{name} Role"), true]));
}

#[test]
fn failure_that_differs_only_in_its_cluster_and_its_attempts_is_shown_once() {
    let clusters = ["a", "b", "c", "d"];
    let mut run = Run::new("shop", &clusters, |_| {});
    let mut results =
        clusters.map(|name| failed("INVALID", &format!("web on cluster {name} is bad")));
    results[3] = failed("INVALID", "web on cluster d is bad; given up after 3 attempts in 1.2s");
    run.ran("Service web", &[], (0, 10), &results);
    run.end(10, Verdict::Failed, &[]);

    assert_says(&run.page(), "failures", "INVALID on all 4 clusters web is bad");
}

#[test]
fn log_of_a_hook_is_shown_once_and_stays_text() {
    let mut run = Run::new("shop", &["east"], |_| {});
    for line in ["migrating", "<img src=x>"] {
        let output = ContainerOutput {
            step_id: "Job migrate".into(),
            cluster: "east".into(),
            pod: "migrate-1".into(),
            container: "main".into(),
            lines: strings(&[line]),
            ..Default::default()
        };
        run.event(5, Event::ContainerOutput(output));
    }
    run.ran("Job migrate", &[], (0, 10), &[done(Change::Created)]);
    run.end(10, Verdict::Succeeded, &[]);

    let page = run.page();

    assert_says(&page, "logs", "Logs 1 Job migrate on east: migrate-1/main migrating");
    assert!(page.contains("migrating\n&#60;img src=x&#62;"), "{page}");
}

#[test]
fn control_characters_are_spelled_out() {
    let page = page_with("a\u{1b}\u{202e}\0b");
    assert!(!page.contains(['\u{1b}', '\u{202e}', '\0']));
    assert_says(&page, "header", r"Deploy a\u{1b}\u{202e}\u{0}b");
}

#[test]
fn the_policy_allows_only_the_script_of_the_page() {
    let page = shop_page().replace("</main>", "<script>ran = 1</script></main>");
    let script = r#"type("payments"); return ["ran" in window, shown("button").length]"#;
    let Some(seen) = in_browser("policy", &page, script) else { return };
    assert_eq!(seen, json!([false, 1]));
}

#[test]
fn the_filter_and_the_graph_select_components_in_every_section() {
    let script = r##"
        const count = () => [
            "#components .item", "#failures .item", "#timeline .item", "#changes .item",
            ".node:not(.dim)",
        ].map((selector) => shown(selector).length);
        const seen = { all: count() };
        type("CACHE deployment"); seen.words = count();
        type("withheld checkout"); seen.withheld = count();
        type("no such thing"); seen.nothing = count();
        document.querySelector(".node.bad").dispatchEvent(new Event("click"));
        seen.selected = count();
        document.getElementById("clear").click(); seen.cleared = count();
        return seen;"##;
    let Some(seen) = in_browser("shop", &shop_page(), script) else { return };
    let all = [11, 1, 18, 7, 11];
    assert_eq!(
        seen,
        json!({
            "all": all,
            "words": [1, 0, 2, 1, 1],
            "withheld": [2, 1, 0, 1, 2],
            "nothing": [0, 0, 0, 0, 0],
            "selected": [1, 1, 2, 2, 1],
            "cleared": all,
        })
    );
}

#[test]
fn a_thousand_components_on_five_clusters_fit_and_can_be_found() {
    let mut run = Run::new("fleet", &["a", "b", "c", "d", "e"], |_| {});
    run.ran("Namespace shop", &[], (0, 50), &[done(Change::Created)]);
    for ix in 0..900 {
        let result = match ix {
            500 => failed("INVALID", "refused"),
            _ => configured("data.version", json!(ix), json!(ix + 1)),
        };
        run.ran(
            &format!("ConfigMap map-{ix:03}"),
            &[],
            (50 + ix * 4, 150 + ix * 4 + ix % 70),
            &[result],
        );
    }
    for ix in 0..99 {
        let id = format!("Deployment app-{ix}");
        let map = format!("ConfigMap map-{:03}", ix % 9);
        run.ran(&id, &[&map], (3800 + ix * 5, 4400 + ix * 20), &[done(Change::Created)]);
    }
    run.end(6400, Verdict::Partial, &["Namespace shop", "ConfigMap map-008", "Deployment app-98"]);
    let script = r##"
        const seen = {
            rows: shown("#components .item").length,
            changes: shown("#changes .item").length,
            bars: document.querySelectorAll("#timeline .item").length,
            drawn: shown(".node").flatMap((node) => node.dataset.c.split(" ")).length,
            boxes: shown(".node").length,
            fits: document.body.scrollHeight < 6000
                && document.documentElement.scrollWidth <= innerWidth,
        };
        type("map-777");
        seen.found = ["#components .item", "#timeline .item", ".node:not(.dim)"]
            .map((selector) => shown(selector).length);
        return seen;"##;
    let Some(seen) = in_browser("thousand", &run.page(), script) else { return };
    assert_eq!(
        seen,
        json!({
            "rows": 1000,
            "changes": 999,
            "bars": 5000,
            "drawn": 1000,
            "boxes": 22,
            "fits": true,
            "found": [1, 3, 1],
        })
    );
}

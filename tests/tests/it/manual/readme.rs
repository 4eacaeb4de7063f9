//! Checks the instructions of the README, and the examples of the manual.

use std::{fs, process::Command};

use serde_json::Value;
use switchyard_planner::{
    plan::{self, Plan, PlanOptions},
    registry::{self, Layers, Registry},
    route::Route,
};
use switchyard_tests::{
    fault::Proxy,
    harness::{
        clusters::{cluster_with_controllers, east_and_west},
        design::design,
        objects::{object, path},
        repository::{examples, read, root},
        serve::ServeFixture,
        services::Services,
        user::User,
    },
    programs::{Program, Running},
    sandbox::{Folder, Tool, Toolbox},
    scripted::ScriptedCluster,
};

/// An executor whose contexts are the scripted clusters `east` and `west`.
struct ExecutorWithContexts {
    program: Running,
    clusters: [Proxy; 2],
    _folder: Folder,
}

impl ExecutorWithContexts {
    async fn start() -> Self {
        let (kubeconfig, clusters) = east_and_west().await;
        let folder = Folder::new("contexts").unwrap();
        let file = folder.write("kubeconfig.yaml", &kubeconfig.to_string()).unwrap();

        let program = Program::Executor.prepare().arg("--kubeconfig").arg(file);
        Self { program: program.start().await.unwrap(), clusters, _folder: folder }
    }
}

#[tokio::test]
async fn manifest_of_the_readme_is_deployed_with_the_output_that_is_printed() {
    let (user, namespace) = User::of(cluster_with_controllers().await, "readme").await;
    fs::create_dir_all(user.folder.path().join("tests/examples")).unwrap();
    user.write("tests/examples/web.yaml", &read("tests/examples/web.yaml"));
    // Ids, digests and times vary, and so do the order of concurrent steps and the width of
    // columns.
    let comparable = |text: &str| {
        let without_times = |line: &str| {
            let words: Vec<_> = line.split_whitespace().chain([""]).collect();
            let is_unit = |word: &str| matches!(word.trim_end_matches(':'), "ms" | "s");
            let kept = words.windows(2).filter(|pair| !pair.iter().any(|word| is_unit(word)));
            kept.map(|pair| pair[0]).collect::<Vec<_>>().join(" ")
        };
        let mut lines: Vec<_> = text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with("run "))
            .filter(|line| !line.starts_with("to do exactly this or nothing, add --digest "))
            .map(without_times)
            .collect();
        lines.sort();
        lines
    };
    let session = examples("README.md", "console").concat();
    let commands: Vec<_> =
        session.split("\n$ ").skip(1).map(|exchange| exchange.split_once('\n').unwrap()).collect();
    assert!(commands.iter().any(|(line, _)| line.starts_with("switchyard deploy")), "{session}");
    for (line, printed) in commands {
        // Tests share the cluster, so each deployment needs a name of its own.
        let finished = user.run(&line.replace(" web ", &format!(" {namespace} "))).await;
        let out = finished
            .out
            .replace(&format!("{namespace}/"), "default/")
            .replace(&namespace, "web")
            .replace(" main", " east");
        assert_eq!(comparable(&out), comparable(printed), "{line}\n{}", finished.err);
    }
}

#[tokio::test]
async fn first_calls_of_readme_and_manual_have_the_output_that_is_printed() {
    let served = ServeFixture::prepare(ScriptedCluster::new).await;
    let registry = "tests/examples/registry.yaml";
    let server =
        served.server().arg("--registry").arg(root().join(registry)).start().await.unwrap();
    let tools = [Tool::Grpcurl, Tool::Jq];
    let found = Toolbox::get(&tools).await.unwrap();
    let folders =
        tools.map(|tool| found.path(tool).unwrap().parent().unwrap().display().to_string());
    let path = format!("{}:{}", folders.join(":"), std::env::var("PATH").unwrap_or_default());

    let scripts = examples("README.md", "sh");
    let script = scripts.iter().find(|script| script.contains("/Deploy")).unwrap();
    let printed = &examples("README.md", "text")[0];
    let book = read("docs/README.md");
    assert!(book.contains(script) && book.contains(printed), "the book begins with the same call");
    assert!(read("README.md").contains(&format!("`switchyard serve --registry {registry}`")));

    let page = "docs/services/calling.md";
    let scripts_of_page = examples(page, "sh");
    let routing = scripts_of_page.iter().find(|script| script.contains(".registry =")).unwrap();
    let routes = &examples(page, "text")[0];

    for (script, printed) in [(script, printed), (routing, routes)] {
        let call = script.replace("localhost:7002", &server.address().to_string());
        let mut shell = tokio::process::Command::new("/bin/sh");
        shell.args(["-ec", &call]).current_dir(root()).env("PATH", &path);
        let output = shell.output().await.unwrap();

        let said = String::from_utf8_lossy(&output.stdout);
        for line in printed.lines().filter(|line| *line != "…") {
            assert!(said.contains(line), "`{line}` is not in {output:?}");
        }
    }
}

#[tokio::test]
async fn grpcurl_pipe_of_the_manual_works_as_printed() {
    let executor = ExecutorWithContexts::start().await;
    let page = read("docs/services/calling.md");
    // Started as in the manual.
    let registry = "tests/examples/registry.yaml";
    assert!(page.contains(&format!("switchyard-planner --registry {registry} &")), "{page}");
    let planner = Program::Planner
        .prepare()
        .arg("--registry")
        .arg(root().join(registry))
        .start()
        .await
        .unwrap();
    let pipe = page.split("```").find(|block| block.contains("PlannerService/Plan <")).unwrap();
    let pipe = pipe.trim_start_matches("sh");
    assert_eq!(
        (pipe.matches("localhost:7001").count(), pipe.matches("localhost:7002").count()),
        (1, 1)
    );
    let pipe = pipe
        .replace("localhost:7001", &planner.address().to_string())
        .replace("localhost:7002", &executor.program.address().to_string());
    let tools = Toolbox::get(&[Tool::Grpcurl]).await.unwrap();
    let folder = tools.path(Tool::Grpcurl).unwrap().parent().unwrap().display().to_string();
    let path = std::env::var("PATH").unwrap_or_default();

    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &pipe]).current_dir(root()).env("PATH", format!("{folder}:{path}"));
    let output = tokio::task::spawn_blocking(move || shell.output()).await.unwrap().unwrap();

    let said = String::from_utf8(output.stdout).unwrap();
    assert!(
        said.contains("VERDICT_SUCCEEDED"),
        "{said}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// The life of a design after its first deployment. No other test on the shared clusters
/// may use the namespace `shop`.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn second_day_of_the_manual_works_as_printed() {
    let services = Services::shared().await;
    let control_plane = services.sandbox().control_plane();
    let folder = Folder::new("second-day").unwrap();
    let kubeconfig =
        folder.write("kubeconfig.yaml", &control_plane.kubeconfig().to_string()).unwrap();
    let registry = root().join("tests/examples/registry.yaml");
    let planner = Program::Planner.prepare().arg("--registry").arg(registry).start().await.unwrap();
    let tools = [Tool::Grpcurl, Tool::Kubectl, Tool::Jq];
    let found = Toolbox::get(&tools).await.unwrap();
    let folders =
        tools.map(|tool| found.path(tool).unwrap().parent().unwrap().display().to_string());
    let path = format!("{}:{}", folders.join(":"), std::env::var("PATH").unwrap_or_default());
    let run = async |script: &str| {
        let script = script
            .replace("localhost:7001", &planner.address().to_string())
            .replace("localhost:7002", &services.executor.address().to_string())
            .replace("/tmp/", &format!("{}/", folder.path().display()));
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-ec", &script])
            .current_dir(root())
            .env("PATH", &path)
            .env("KUBECONFIG", &kubeconfig);
        let output = tokio::task::spawn_blocking(move || shell.output()).await.unwrap().unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
        said
    };
    let pages = read("docs/services/calling.md") + &read("docs/services/grpcurl.md");
    let block = |with: &str| {
        pages.split("```").find(|block| block.contains(with)).unwrap().trim_start_matches("sh")
    };
    assert!(run(block("PlannerService/Plan <")).await.contains("VERDICT_SUCCEEDED"));
    let said = run(block("ExecutorService/Compare")).await;
    let lines: Vec<_> = said.lines().skip(1).collect();
    let [differs, taken, left @ ..] = &lines[..] else { panic!("{said}") };
    assert!(
        differs.starts_with(
            "Deployment shop/web on cluster east differs: spec.template.spec.containers"
        ),
        "{said}"
    );
    assert!(differs.contains("(last written by kubectl-set at 20"), "{said}");
    assert_eq!(*taken, "web", "{said}");
    let (left, rows) = left.split_at(4);
    let wanted =
        ["left over on east", "left over on west", "removed from east", "removed from west"];
    assert_eq!(left, wanted.map(|what| format!("summer-sale is {what}")), "{said}");
    assert!(rows.contains(&"config: OUTCOME_ROLLED_BACK"), "{said}");
    assert!(rows.contains(&"web-service: OUTCOME_FAILED"), "{said}");
}

#[test]
fn code_of_the_manual_is_the_example_that_is_compiled() {
    let example = read("tests/examples/deploy.rs");
    let (_, code) = example.split_once("\n\n").unwrap();
    assert_eq!(examples("docs/services/calling.md", "rust"), [format!("\n{code}")]);
}

mod rust_example {
    include!(concat!(env!("OUT_DIR"), "/deploy.rs"));
}

#[tokio::test]
async fn rust_example_of_the_manual_deploys() {
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = ExecutorWithContexts::start().await;
    let folder = Folder::new("example").unwrap();
    let role = object("ClusterRole", "of-the-example", "");
    let file = folder.write("design.json", &design("example", &[&role]).to_string()).unwrap();

    let file = file.display().to_string();
    rust_example::main(planner.url(), executor.program.url(), file).await.unwrap();

    for cluster in &executor.clusters {
        assert!(cluster.api().read(&path(&role)).await.is_some());
    }
}

#[test]
fn example_designs_are_planned_without_warnings() {
    for design in examples("docs/meshery/designs.md", "yaml") {
        planned(&design, &Registry::builtin());
    }
}

#[test]
fn example_registries_load_and_route_the_minimal_design() {
    let designs = examples("docs/meshery/designs.md", "yaml");
    for registry in examples("docs/meshery/registries.md", "yaml") {
        assert_eq!(
            planned(&designs[0], &loaded(&registry)).steps[0].route,
            Route::Direct,
            "{registry}"
        );
    }
}

#[test]
fn example_adapter_gets_the_declaration_that_is_printed() {
    let page = "docs/meshery/adapters.md";
    let blocks = examples(page, "yaml");
    let [registry, design] = &blocks[..] else {
        panic!("{page} should have one registry and one design")
    };
    let plan = planned(design, &loaded(registry));
    let step = &plan.steps[0];
    assert!(matches!(step.route, Route::Adapter { .. }), "{step:?}");
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert_eq!(json(&step.payload.0), json(&examples(page, "json")[0]));
}

/// Loads a registry as `--registry` does.
fn loaded(text: &str) -> Registry {
    let folder = Folder::new("example-registry").unwrap();
    let file = folder.write("registry.yaml", text).unwrap();
    registry::file::read(&file).unwrap_or_else(|error| panic!("{text}\n{error}")).registry
}

/// Plans a design, which must give steps and no warnings.
fn planned(design: &str, registry: &Registry) -> Plan {
    let options = PlanOptions {
        clusters: vec!["east".into()],
        default_namespace: "default".into(),
        ..PlanOptions::default()
    };
    let layers = Layers { request: None, own: registry };
    let plan = plan::plan(design, &options, layers)
        .unwrap_or_else(|refusal| panic!("{design}\n{refusal:#?}"));
    assert!(!plan.steps.is_empty() && plan.warnings.is_empty(), "{design}\n{plan:#?}");
    plan
}

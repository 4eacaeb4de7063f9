//! The programs of docs/services/clients.md, built and run as printed, outside the checkout.

use std::process::Command;

use switchyard_tests::{
    adapter::Adapter,
    clients::GO_ENVIRONMENT,
    fault::{Fault, Gate, Rule},
    fleet::with_term,
    harness::{
        repository::{examples, read, root},
        serve::ServeFixture,
    },
    prerequisites::Prerequisite,
    relay::Relay,
    sandbox::{Folder, Process, suite},
    scripted::ScriptedCluster,
};

use super::{ended, says};

const PAGE: &str = "docs/services/clients.md";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn go_program_follows_its_run_to_the_executor_that_continues_it() {
    let said = survives_a_kill("go", "main.go", "go run", &[]).await;

    assert!(said.contains("another executor continues the run"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn python_program_deploys_again_if_the_executor_has_forgotten_its_run() {
    if !Prerequisite::Python.is_met() {
        return Prerequisite::Python.skip();
    }

    let said = survives_a_kill("python", "deploy.py", "pip install", &["--store=none"]).await;

    assert!(said.contains("RUN_UNKNOWN") && said.contains("db on west: unchanged"), "{said}");
}

/// Deploys the shop over both paths, with a server that is killed halfway and started again.
/// Returns the program's output.
async fn survives_a_kill(language: &str, file: &str, in_script: &str, flags: &[&str]) -> String {
    tokio::task::spawn_blocking(suite::wait).await.unwrap();
    let served = ServeFixture::prepare(ScriptedCluster::new).await;
    let adapter = Adapter::prepare().start().await.unwrap();
    let address = format!("    host: 127.0.0.1\n    port: {}\nmodels:", adapter.address().port());
    let registry = read("tests/examples/registry.yaml").replace("models:", &address);
    let server = with_term(served.server(), 6)
        .arg("--registry")
        .arg(served.home.write("registry.yaml", &registry).unwrap())
        .arg(format!("--adapter-allow={}", adapter.address()));
    let server = flags.iter().fold(server, |server, flag| server.arg(flag));
    let mut first = server.clone().start().await.unwrap();
    let relay = Relay::before(first.address()).await.unwrap();
    let gate = Gate::shut();
    served.clusters[0].add(Rule::patch("/deployments/db", Fault::Hold(gate.clone())).times(1));

    let program = &examples(PAGE, &format!("{language}\n"))[0];
    assert!(program.lines().count() <= 25, "{program}");
    let folder = Folder::new("program").unwrap();
    folder.write(file, &program.replace("localhost:7002", &relay.address().to_string())).unwrap();
    folder.write("shop.yaml", &read("tests/examples/shop.yaml")).unwrap();
    let script =
        examples(PAGE, "sh").into_iter().find(|script| script.contains(in_script)).unwrap();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-ec", &script]).current_dir(folder.path());
    shell.env("SWITCHYARD", root()).envs(GO_ENVIRONMENT);
    let mut client = Process::start(language, &shell, &folder.path().join("log")).unwrap();

    says(&mut client, "db on west: created").await;
    first.process().kill();
    gate.open();
    let second = server.start().await.unwrap();
    relay.set_targets(vec![second.address()]);

    let (status, said) = ended(client).await;
    assert!(status.success() && said.ends_with("\nsucceeded\n"), "{said}");
    let printed =
        examples(PAGE, "text")[0].replace("127.0.0.1:10000", &adapter.address().to_string());
    for line in printed.lines().filter(|line| !line.contains('…')) {
        assert!(said.contains(line), "`{line}` is not in\n{said}");
    }
    for cluster in &served.clusters {
        for path in [
            "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/db-access",
            "/api/v1/namespaces/shop/services/web-service",
        ] {
            assert!(cluster.scripted().get(path).is_some(), "{path}");
        }
    }
    said
}

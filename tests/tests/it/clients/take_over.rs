//! The Python example that takes over a Helm release.

use std::{fs, path::Path, process::Command};

use switchyard_tests::{
    clients::{Client, Language},
    fault::{Fault, Rule},
    fleet::{self, Fleet},
    harness::{manifests::config_map, team::Team, wait::eventually},
    programs,
    sandbox::{Process, Tool},
};

use super::ended;

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_is_taken_over_and_upgraded_although_the_executor_is_killed_halfway() {
    let python = match Language::Python.client().await.unwrap() {
        Client::Ready(client) => client.get_program().to_owned(),
        Client::Missing(toolchain) => return toolchain.skip(),
    };
    let program =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/python/examples/take_over.py");
    assert!(fs::read_to_string(&program).unwrap().lines().count() <= 25);

    let team = Team::new("python-takeover").await.with_helm(Tool::Helm).await;
    let chart = |version: &str| {
        let value = format!("{version} {{{{ .Values.mode }}}}");
        let objects = config_map("first", &value) + &config_map("second", &value);
        team.user.chart(&[("templates/all.yaml", &objects)]);
    };
    chart("v1");
    team.given("helm install $ID chart --set mode=old").await;

    let proxy = team.use_new_proxy().await;
    let home = team.user.folder.path();
    let server = programs::serve(home).env("PATH", home.join("bin"));
    let mut servers = Fleet::start(1, fleet::with_term(server, 5)).await.unwrap();
    let address = servers.url().replace("http://", "");
    let context = team.user.run("kubectl config current-context").await.out;
    let start = |values: &[&str]| {
        let mut command = Command::new(&python);
        command.arg(&program).args([&address, context.trim(), &team.id, &team.id]);
        command.arg(home.join("chart")).args(values.iter().map(|name| home.join(name)));
        Process::start("take_over.py", &command, &home.join("log")).unwrap()
    };
    let modes = async || [team.mode("first").await.unwrap(), team.mode("second").await.unwrap()];

    chart("v2");
    team.user.write("values.yaml", "mode: new\n");
    proxy.add(Rule::patch("/configmaps/second", Fault::Ignore));
    let takeover = start(&["values.yaml"]);
    proxy.wait_for(1, |seen| seen.path.ends_with("/second") && seen.is_write()).await.unwrap();
    eventually("the first write", async || modes().await == ["v2 new", "v1 old"]).await;
    servers.kill(0);
    proxy.clear();
    servers.restart(0).await.unwrap();

    let (status, said) = ended(takeover).await;
    assert!(status.success(), "{said}");
    assert_eq!(modes().await, ["v2 new", "v2 new"]);
    team.user.run(&format!("helm status {}", team.id)).await.ends(1, &[]).notes(&["not found"]);

    chart("v3");
    let (status, said) = ended(start(&[])).await;
    assert!(status.success(), "{said}");
    assert_eq!(modes().await, ["v3 new", "v3 new"]);
    team.run("get values --revision 1").await.ends(0, &["mode: old"]);
}

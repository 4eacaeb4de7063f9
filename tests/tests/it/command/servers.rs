//! The command as a client of the two servers.

use switchyard_tests::{
    harness::{
        manifests::{NEVER_READY, config_map},
        user::User,
    },
    programs::Program,
    relay::Relay,
    sandbox::certs::Authority,
};

#[tokio::test]
async fn run_is_resumed_over_tls_listed_cancelled_and_watched() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    let authority = Authority::new("services").unwrap();
    let server = authority.server(&["127.0.0.1"]).unwrap();
    let client = authority.client("me", &[]).unwrap();
    let files =
        [("ca", authority.certificate()), ("cert", &server.certificate), ("key", &server.key)];
    files
        .iter()
        .chain(&[("my-cert", &*client.certificate), ("my-key", &*client.key)])
        .for_each(|(name, text)| user.write(name, text));
    let secured = |program: Program| {
        let flags = [("--tls-client-ca", "ca"), ("--tls-cert", "cert"), ("--tls-key", "key")];
        flags.iter().fold(program.prepare(), |preparation, (flag, file)| {
            preparation.arg(flag).arg(user.folder.path().join(file))
        })
    };
    let planner = secured(Program::Planner).start().await.unwrap();
    let executor =
        secured(Program::Executor).arg("--kubeconfig").arg(user.folder.path().join(".kube/config"));
    let executor = executor.start().await.unwrap();
    let relay = Relay::before(executor.address()).await.unwrap();
    let remote =
        format!("--executor {} --tls-ca ca --tls-cert my-cert --tls-key my-key", relay.address());
    user.write("a.yaml", &(config_map("one", "a") + NEVER_READY));
    let deploy = format!(
        "switchyard deploy -f a.yaml --name servers -n shop -y --planner {} {remote}",
        planner.address()
    );
    user.run(&deploy).await.ends(2, &[]).notes(&["--executor needs --context"]);

    let mut running =
        user.start(&format!("{deploy} --context east --wait --timeout 1h --labels team=web")).await;
    running.until("shop/one").await;
    relay.cut();
    running.until("connecting again").await;
    let runs = user.run(&format!("switchyard runs {remote} -l team=web --active -o json")).await;
    let id = runs.ends(0, &[]).json()[0]["run"]["runId"].as_str().unwrap().to_owned();
    user.run(&format!("switchyard cancel {id} {remote}")).await.ends(0, &[&id]);

    let output = running.end().await;
    assert_eq!(
        output.ends(4, &["stopped by: caller"]).out.matches("shop/one").count(),
        1,
        "{}",
        output.out
    );
    let created = "created ConfigMap shop/one";
    user.run(&format!("switchyard watch {id} {remote}"))
        .await
        .ends(4, &[created, "stopped by: caller"]);
    user.run(&format!("switchyard runs {remote}")).await.ends(0, &["deploy servers"]);
    user.run(&format!("switchyard watch no-such-run {remote}"))
        .await
        .ends(3, &[])
        .notes(&["run not found"]);
}

//! The preview and the question, on a terminal.

use switchyard_tests::harness::{manifests::config_map, user::User};

const ASKS: &str = "[y/N]";

#[tokio::test]
async fn nothing_is_written_without_a_yes() {
    let (user, cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));

    for (answer, code) in [("\n", 3), ("\x03", 130), ("y\n", 0)] {
        assert!(cluster.api().config_map("shop", "one").await.is_none());
        let mut running = user.on_terminal("exec switchyard deploy -f - --name ask < a.yaml").await;
        assert!(running.until(ASKS).await.contains("\x1b[32m+ create"));
        running.types(answer).await;
        running.end().await.ends(code, &[]);
    }
    assert!(cluster.api().config_map("shop", "one").await.is_some());

    let again =
        user.on_terminal("NO_COLOR=1 switchyard deploy -f a.yaml --name ask").await.end().await;
    assert!(
        !again.ends(0, &["nothing to change"]).out.contains(ASKS)
            && !again.out.contains("\x1b[32m"),
        "{again:?}"
    );
}

#[tokio::test]
async fn object_that_changes_while_the_question_is_open_is_not_overwritten() {
    let (user, cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    user.run("switchyard deploy -f a.yaml --name stale -y").await.ends(0, &[]);
    user.write("a.yaml", &config_map("one", "b"));

    let mut running =
        user.on_terminal("switchyard deploy -f a.yaml --name stale --force-conflicts").await;
    running.until(ASKS).await;
    cluster.scripted().edit("/api/v1/namespaces/shop/configmaps/one", |map| {
        map["data"]["mode"] = "hotfix".into();
    });
    running.types("y\n").await;

    running.end().await.ends(3, &["hotfix"]);
    assert_eq!(cluster.api().mode("shop").await, "hotfix");
}

#[tokio::test]
async fn only_the_deletions_that_were_shown_are_approved() {
    let (user, cluster) = User::with_scripted_cluster().await;
    let deploy = async |names: &[&str]| {
        user.write(
            "other.yaml",
            &names.iter().map(|name| config_map(name, "a")).collect::<String>(),
        );
        user.run("switchyard deploy -f other.yaml --name prune -y").await.ends(0, &[]);
    };
    let approve = async |line: &str, meanwhile: &[&str]| {
        let mut running = user.on_terminal(line).await;
        running.until(ASKS).await;
        if !meanwhile.is_empty() {
            deploy(meanwhile).await;
        }
        running.types("y\n").await;
        running.end().await
    };
    deploy(&["one"]).await;
    user.write("a.yaml", &(config_map("one", "a") + &config_map("new", "a")));
    let prune = "switchyard deploy -f a.yaml --name prune --prune";

    approve(prune, &["one", "two"]).await.ends(3, &["now they are configmaps shop/two"]);
    approve(prune, &["one", "new", "two", "three"]).await.ends(3, &["- DELETE", "shop/three"]);
    assert!(
        cluster.api().config_map("shop", "two").await.is_some()
            && cluster.api().config_map("shop", "three").await.is_some()
    );
    approve(prune, &[]).await.ends(0, &["2 to DELETE", "2 deleted"]);
    approve("switchyard undeploy --name prune", &[]).await.ends(0, &["2 to DELETE", "2 deleted"]);
}

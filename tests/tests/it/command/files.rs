//! How the command reads files, and the subcommands that need no cluster.

use switchyard_proto::MAX_STEPS;
use switchyard_tests::harness::{manifests::config_map, repository::read, user::User};

#[tokio::test]
async fn problem_shows_file_line_and_source() {
    let user = User::new("");
    std::fs::create_dir_all(user.folder.path().join("in/deep")).unwrap();
    user.write("in/a.yaml", &config_map("one", "a"));
    user.run("switchyard validate -f in").await.ends(0, &["valid: 1 object, 0 warnings"]);
    user.run("switchyard plan -f in -o dot").await.ends(0, &["digraph"]);
    user.run("switchyard diff -f in --context east").await.ends(2, &[]).notes(&["need a name"]);
    user.run("switchyard diff -f in --name a").await.ends(2, &[]).notes(&["no current context"]);

    user.write("in/deep/b.yaml", "apiVersion: v1\nkind: Service\nmetadata:\n  name: [web]\n");
    user.run("switchyard validate -f in")
        .await
        .ends(2, &[])
        .notes(&["in/deep/b.yaml:4:9", "4 | name: [web]"]);
    let problems = user.run("switchyard validate -f in --name a -o json").await;
    assert_eq!(problems.ends(2, &[]).json()[0]["problem"]["files"][0], "in/deep/b.yaml");
    user.run("switchyard validate -f missing.yaml")
        .await
        .ends(2, &[])
        .notes(&["cannot read missing.yaml"]);
}

#[tokio::test]
async fn design_with_an_unknown_model_is_planned_directly_and_a_line_says_so() {
    let user = User::new("");
    user.write("shop.yaml", &read("tests/examples/shop.yaml"));
    user.write("registry.yaml", &read("tests/examples/registry.yaml"));

    let direct = user.run("switchyard plan -f shop.yaml").await;
    direct
        .ends(0, &["NetworkPolicy shop/db-access every cluster"])
        .notes(&["every model is applied directly"]);
    assert_eq!(
        user.run("switchyard plan -f shop.yaml --registry registry.yaml").await.ends(0, &[]).err,
        ""
    );
}

#[tokio::test]
async fn files_of_settings_are_read_as_windows_saves_them_and_endless_ones_are_refused() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    let kubeconfig = std::fs::read_to_string(user.folder.path().join(".kube/config")).unwrap();
    let files = [
        ("kubeconfig", kubeconfig + "\n---\n"),
        ("health-rules", "- {apiVersion: example.test/v1, current: 'true'}\n---\n".into()),
        ("prometheus-config", "- {url: 'http://127.0.0.1:1'}\n---\n".into()),
        ("store-key-file", "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=\n".into()),
        ("registry", read("tests/examples/registry.yaml") + "---\n"),
    ];
    let deploy = "switchyard deploy saved -f a.yaml --yes --store sqlite://runs.db";
    let all_flags: String = files.iter().map(|(flag, _)| format!(" --{flag} {flag}")).collect();
    let utf16: fn(String) -> Vec<u8> =
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for encode in [String::into_bytes, utf16] {
        for (name, text) in &files {
            let saved = encode(format!("\u{feff}{}", text.replace('\n', "\r\n")));
            std::fs::write(user.folder.path().join(name), saved).unwrap();
        }
        user.run(&format!("{deploy}{all_flags}")).await.ends(0, &["succeeded"]);
    }
    for (flag, _) in files.iter().filter(|(flag, _)| *flag != "registry") {
        let output = user.run(&format!("{deploy} --{flag} /dev/zero")).await;
        assert!(
            output.code != 0 && output.err.contains("larger than 64 MiB"),
            "{flag}: {output:?}"
        );
    }
}

#[tokio::test]
async fn completion_script_loads_in_bash() {
    let line =
        "switchyard completion bash > script && bash -c '. ./script && complete -p switchyard'";
    User::new("").run(line).await.ends(0, &["_switchyard"]);
}

/// Returns the smallest manifests of this many objects, each of which ends with `rest`.
fn small_objects(count: usize, rest: &str) -> String {
    let object =
        |number| format!("---\napiVersion: v1\nkind: Secret\nmetadata:\n name: s{number}\n{rest}");
    (0..count).map(object).collect()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn limit_of_objects_is_planned_also_with_warnings_and_one_more_is_refused() {
    let user = User::new("");

    user.write("many.yaml", &small_objects(MAX_STEPS, "stringData: {a: 1}\n"));
    let planned = user.run("switchyard plan -f many.yaml").await;
    planned.ends(0, &["s199999"]).notes(&["199000 more warnings"]);

    user.write("many.yaml", &small_objects(MAX_STEPS + 1, ""));
    let refused = user.run("switchyard validate -f many.yaml").await;
    refused.ends(2, &[]).notes(&["more than 200000 objects"]);
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn plan_with_the_limit_of_objects_is_accepted_for_a_run() {
    let user = User::new("contexts: [{name: east, context: {cluster: absent}}]");
    user.write("many.yaml", &small_objects(MAX_STEPS, ""));

    let output = user.run("switchyard deploy many -f many.yaml -n shop --context east --yes").await;

    // Clusters are checked only once the whole plan has been accepted.
    output.ends(3, &[]).notes(&["cluster east: "]);
}

#[tokio::test]
async fn small_objects_are_not_held_to_the_memory_that_a_server_allows() {
    let user = User::new("");
    user.write("many.yaml", &small_objects(20_000, ""));

    user.run("switchyard validate -f many.yaml").await.ends(0, &["valid: 20000 objects"]);
}

//! What a reviewer sees of a change.

use serde_json::json;
use switchyard_tests::{
    harness::{
        clusters::{DEPLOYER, cluster_with_controllers},
        manifests::config_map,
        user::User,
    },
    sandbox::Credential,
};

fn role(resources: &[&str]) -> String {
    let rules: Vec<_> = resources
        .iter()
        .map(|resource| json!({"apiGroups": [""], "resources": [resource], "verbs": ["get"]}))
        .collect();
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "Role",
        "metadata": {"name": "app"},
        "rules": rules,
    });
    format!("---\n{role}\n")
}

fn long_file(last: &str) -> String {
    config_map("file", &((0..300).map(|ix| format!("line {ix}\\n")).collect::<String>() + last))
}

#[tokio::test]
async fn diff_preview_and_deploy_show_the_same_change() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &(role(&["pods", "services"]) + &long_file("limit 1")));
    user.run("switchyard deploy -f a.yaml --name diffs-same -y").await.ends(0, &[]);
    user.write("a.yaml", &(role(&["secrets", "pods", "services"]) + &long_file("limit 2")));

    let markdown = user.run("switchyard diff -f a.yaml --name diffs-same -o markdown").await;
    markdown.ends(1, &["### Diff of `diffs-same`", "```diff", "- limit 1\n+ limit 2"]);
    for (verb, code) in
        [("diff", 1), ("deploy --dry-run", 0), ("deploy -y --show-diff --report r.html", 0)]
    {
        let output = user.run(&format!("switchyard {verb} -f a.yaml --name diffs-same")).await;
        output.ends(code, &["rules[0]", "secrets", "line 299", "- limit 1", "+ limit 2"]);
        assert!(
            !["pods", "services", "line 200"].iter().any(|unwanted| output.out.contains(unwanted)),
            "{}",
            output.out
        );
    }

    let runs = user.run("switchyard runs -o json").await.json();
    let stored =
        format!("switchyard report {} -o stored.html", runs[0]["run"]["runId"].as_str().unwrap());
    user.run(&stored).await.ends(0, &[]);
    for file in ["r.html", "stored.html"] {
        user.run(&format!("cat {file}")).await.ends(0, &["limit 1", "limit 2"]);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rotated_secret_is_in_no_output_whoever_has_created_it() {
    let (user, _) = User::of(cluster_with_controllers().await, "diffs-rotation").await;
    let secret = |own: &str| {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\n\
             stringData: {{key: ISSUERPREFIX00{own}}}\n"
        )
    };
    let repeating = |own: &str| {
        config_map("client", &format!("retries 3\\nauth ISSUERPREFIX00{own} for db\\n"))
    };
    // The second one repeats the old value, which only the Secret in the cluster tells from other
    // text.
    user.write(
        "a.yaml",
        &(secret("CANARYOLD")
            + &repeating("CANARYOLD")
            + &config_map("other", "was ISSUERPREFIX00CANARYOLD")),
    );
    user.run("switchyard deploy -f a.yaml --name rotated -y").await.ends(0, &[]);
    user.write(
        "a.yaml",
        &(secret("CANARYNEW") + &repeating("CANARYNEW") + &config_map("other", "is gone")),
    );

    let mut lines = Vec::new();
    for name in ["rotated", "rotated-too --take-ownership"] {
        for format in ["text", "json", "markdown"] {
            lines.extend(
                ["diff", "deploy --dry-run"]
                    .map(|verb| format!("{verb} --name {name} -o {format}")),
            );
        }
    }
    lines.push("deploy --name rotated -y --show-diff".into());
    for line in lines {
        let output =
            user.run(&format!("switchyard {line} -f a.yaml --report r.html; cat r.html")).await;
        let all = output.out + &output.err;
        assert!(all.contains("[redacted]") && all.contains("is gone"), "{line}: {all}");
        assert!(
            !["CANARY", "ISSUERPREFIX", "SVNTVUVS"].iter().any(|secret| all.contains(secret)),
            "{line}: {all}"
        );
    }
}

#[tokio::test]
async fn value_of_the_last_secret_is_masked_when_the_files_drop_that_secret() {
    let (user, _) = User::of(cluster_with_controllers().await, "diffs-dropped").await;
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\n\
                  stringData: {key: CANARYVALUE}\n";
    user.write("a.yaml", &(config_map("client", "auth CANARYVALUE") + secret));
    user.run("switchyard deploy -f a.yaml --name diffs-dropped -y").await.ends(0, &[]);
    user.write("a.yaml", &config_map("client", "anonymous"));

    for verb in ["diff", "deploy --dry-run", "deploy --prune --show-diff -y"] {
        let output = user.run(&format!("switchyard {verb} -f a.yaml --name diffs-dropped")).await;

        let all = output.out + &output.err;
        assert!(all.contains("[redacted]") && all.contains("anonymous"), "{verb}: {all}");
        assert!(!all.contains("CANARY"), "{verb}: {all}");
    }
}

#[tokio::test]
async fn diff_reports_what_the_server_would_refuse_if_it_may_ask() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "diffs-refused").await;
    let service = |name: &str, port: u32| {
        format!(
            "---\napiVersion: v1\nkind: Service\nmetadata: {{name: {name}}}\n\
             spec: {{ports: [{{port: {port}}}]}}\n"
        )
    };
    user.write("a.yaml", &service("old", 80));
    user.run("switchyard deploy -f a.yaml --name diffs-refused -y").await.ends(0, &[]);
    user.write("a.yaml", &(service("old", 80_000) + &service("new", 90_000)));

    let output = user.run("switchyard diff -f a.yaml --name diffs-refused").await;
    output.ends(
        4,
        &[
            &format!("would fail Service {ns}/old"),
            &format!("would fail Service {ns}/new"),
            "65535",
        ],
    );

    let (token, reader) = DEPLOYER;
    cluster.grant_in(&ns, reader, &["get", "list"], "", &["services"]).await.unwrap();
    let reader = User::new(&cluster.kubeconfig(Credential::Token(token.into())).to_string());
    reader.write("a.yaml", &(service("old", 80_000) + &service("new", 90_000)));
    reader
        .run(&format!("switchyard diff -f a.yaml --name diffs-refused -n {ns}"))
        .await
        .ends(1, &["80000", "1 to create"]);
}

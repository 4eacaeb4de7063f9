//! Projects from their first diff to their undeploy.

use switchyard_tests::{
    adapter::Adapter,
    fault::{Fault, Gate, Proxy, Rule, Seen},
    harness::{
        clusters::cluster_with_controllers,
        manifests::{NEVER_READY, config_map},
        wait::LIMIT,
    },
    programs::Program,
    sandbox::{Collector, Trace},
};

use super::{INVALID, ProjectFixture, crd, issuer};

const CHAIN: [&str; 3] = [
    "name: ID-a, manifests: a.yaml",
    "name: ID-b, manifests: b.yaml, needs: [ID-a]",
    "name: ID-c, manifests: c.yaml, needs: [ID-b]",
];

/// Gives each of these files a ConfigMap with its name.
fn write_all(fixture: &ProjectFixture, names: &str, mode: &str) {
    for name in names.split(' ') {
        fixture.write(&format!("{name}.yaml"), &config_map(name, mode));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn first_preview_knows_the_crds_and_namespaces_of_needs_and_the_undeploy_leaves_nothing() {
    let fixture = ProjectFixture::new("project-life").await;
    fixture.write(
        "operator.yaml",
        &format!("{}---\napiVersion: v1\nkind: Namespace\nmetadata: {{name: ID-own}}\n", crd()),
    );
    let seen = "{{ .Capabilities.APIVersions.Has `ID.example.com/v1` }}".replace("ID", &fixture.id);
    fixture.user.chart(&[("templates/seen.yaml", &config_map("seen", &seen))]);
    let issuers = "name: ID-issuers, manifests: issuers.yaml, namespace: ID-own, createNamespace: \
                   false, needs: [ID-operator]";
    fixture.project(
        &[
            issuers,
            "name: ID-chart, chart: chart, needs: [ID-issuers]",
            "name: ID-operator, manifests: operator.yaml",
        ],
        "",
    );

    fixture.write("issuers.yaml", &(issuer("{domain: 7}") + &config_map("beside", "a")));
    fixture
        .run("diff")
        .await
        .ends(4, &["does not match the schema of deployment ID-operator", "1 would fail"]);
    fixture.write("issuers.yaml", &(issuer("{domain: a}") + &config_map("beside", "a")));
    fixture.run("diff").await.ends(1, &["+ create Issuer ID-own/main", "3 to install"]);
    fixture.run("deploy --dry-run").await.ends(0, &["3 to install"]);
    fixture.run("render").await.ends(0, &["mode: \"true\""]);
    fixture.run("status").await.ends(4, &["ID-chart ID not deployed"]);

    fixture
        .run("deploy -y --report all.html")
        .await
        .ends(0, &["ID-issuers | created Issuer", "3 installed"]);
    assert_eq!(fixture.modes(0, "seen").await, "true");
    fixture.given("grep -q 'class=\"arrow\"' all.html && test $(ls all-runs | wc -l) = 3").await;
    fixture.given("grep -q '>created<' all.html && ! grep -q '>to create<' all.html").await;
    fixture
        .run("diff -o markdown")
        .await
        .ends(0, &["### Diff of `ID` in `prod`", "nothing to change; 3 unchanged"]);
    fixture.run("status").await.ends(0, &["ID-chart ID healthy 1.0.0, revision 1"]);
    fixture.run("status ID-chart").await.ends(0, &["project ID", "healthy: 1 ready"]);

    fixture
        .run("undeploy --dry-run")
        .await
        .ends(0, &["- DELETE CustomResourceDefinition", "only if it is empty", "3 to UNDEPLOY"]);
    fixture.run("undeploy -y").await.ends(0, &["3 undeployed"]);
    assert_eq!(fixture.run("list -l switchyard.dev/project=ID").await.ends(0, &[]).out, "");
    fixture.run("undeploy -y").await.ends(0, &["3 not deployed"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failure_withholds_only_its_dependents_and_what_has_left_the_file_is_pruned_last() {
    let fixture = ProjectFixture::scripted("project-prune", &["east", "west"]).await;
    write_all(&fixture, "a b c d", "1");
    fixture.project(
        &[&CHAIN[..], &["name: ID-d, manifests: d.yaml, select: region=west"]].concat(),
        "",
    );
    fixture.write("b.yaml", INVALID);
    let failed = fixture.run("deploy -y -o json").await;
    let lines = failed.ends(4, &[]).json();
    let results = lines.last().unwrap()["project"]["deployments"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| &one["result"]);
    assert_eq!(results.collect::<Vec<_>>(), ["INSTALLED", "FAILED", "WITHHELD", "INSTALLED"]);
    assert!(
        lines[..lines.len() - 1].iter().all(|event| event["deployment"].is_string()),
        "{}",
        failed.out
    );
    assert_eq!(
        [fixture.modes(0, "a c d").await, fixture.modes(1, "a c d").await],
        ["1 - -", "1 - 1"]
    );
    write_all(&fixture, "b", "1");
    fixture
        .run("deploy -y --only ID-c --with-dependencies")
        .await
        .ends(0, &["2 installed, 1 unchanged"]);

    // A rollback by name keeps a deployment in its project, and a deployment by hand takes it out.
    write_all(&fixture, "c", "2");
    fixture.run("deploy ID-c -e prod -y").await.ends(0, &["1 upgraded"]);
    fixture.run("rollback ID-c --context east,west -y").await.ends(0, &[]);
    fixture.run("deploy ID-d -f d.yaml -n ID --context west -y").await.ends(0, &[]);
    fixture.project(&CHAIN[..1], "");
    fixture.run("deploy -y").await.ends(0, &["ID-c ID left over", "2 left over"]);
    fixture.run("deploy -y --prune --only ID-a").await.ends(0, &["; 1 unchanged\n"]);
    fixture
        .run("diff --prune")
        .await
        .ends(1, &["- DELETE ConfigMap ID/c east, west", "2 to UNDEPLOY"]);
    fixture.write("a.yaml", &(config_map("a", "1") + INVALID));
    fixture
        .run("deploy -y --prune")
        .await
        .ends(4, &["only once all other deployments have succeeded"]);
    assert_eq!(fixture.modes(1, "b c d").await, "1 1 1");

    write_all(&fixture, "a", "1");
    let pruned = fixture.run("deploy -y --prune").await;
    let place = |name: &str| pruned.out.find(&format!("ConfigMap ID/{name}")).unwrap();
    assert!(
        pruned.ends(0, &["2 undeployed"]).code == 0 && place("c") < place("b"),
        "{}",
        pruned.out
    );
    assert_eq!(fixture.modes(1, "a b c d").await, "1 - - 1");

    fixture.project(&["name: ID-other, manifests: b.yaml"], "");
    fixture.run("deploy -y --prune").await.ends(3, &[]).notes(&["--allow-prune-all"]);
}

#[tokio::test]
async fn dry_run_fails_if_the_prune_would_be_refused() {
    let fixture = ProjectFixture::new("project-implausible").await;
    write_all(&fixture, "a b c d", "1");
    fixture.project(&CHAIN, "");
    fixture.run("deploy -y").await.ends(0, &["3 installed"]);

    fixture.write("a.yaml", &config_map("unrelated", "1"));

    for arguments in ["--dry-run", "-y"] {
        fixture.run(&format!("deploy --prune {arguments}")).await.ends(4, &["--allow-prune-all"]);
    }
}

#[tokio::test]
async fn atomic_takes_back_what_was_upgraded_and_deletes_nothing_before_all_have_succeeded() {
    let fixture = ProjectFixture::new("project-atomic").await;
    write_all(&fixture, "b c d", "1");
    fixture.write("a.yaml", &(config_map("a", "1") + &config_map("dropped", "1")));
    fixture.project(&CHAIN, "");
    fixture.run("deploy -y").await.ends(0, &["3 installed"]);
    let dropped = fixture.config_map(0, "dropped").await;

    fixture.write("a.yaml", &(config_map("a", "2") + &config_map("added", "2")));
    write_all(&fixture, "b", "2");
    fixture.write("c.yaml", &(config_map("c", "2") + INVALID));
    fixture.project(
        &[
            CHAIN[0],
            CHAIN[1],
            "name: ID-c, manifests: c.yaml, needs: [ID-b, ID-d]",
            "name: ID-d, manifests: d.yaml",
        ],
        "",
    );
    let failed = fixture.run("deploy -y --atomic --prune").await;

    failed.ends(4, &["where it stays", "1 installed, 1 failed, 2 rolled back"]);
    failed.ends(4, &["rollback: 2 rolled back"]);
    assert!(
        failed.err.find("ID-b | rolling back").unwrap()
            < failed.err.find("ID-a | rolling back").unwrap()
    );
    assert_eq!(fixture.modes(0, "a added b c d").await, "1 - 1 1 1");
    assert_eq!(fixture.config_map(0, "dropped").await, dropped);

    write_all(&fixture, "c", "2");
    fixture.run("deploy -y --atomic --prune").await.ends(0, &["prune: 1 deleted", "3 upgraded"]);
    assert_eq!(fixture.modes(0, "a added dropped b c").await, "2 2 - 2 2");
    fixture
        .run("deploy -y --atomic --history-max 1")
        .await
        .ends(2, &[])
        .notes(&["would keep none"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_moves_to_another_deployment_is_not_deleted_and_a_crd_goes_after_its_objects() {
    let fixture = ProjectFixture::new("project-move").await;
    fixture.write("a.yaml", &(config_map("a", "1") + &config_map("moving", "1") + crd()));
    fixture.write("b.yaml", &(config_map("b", "1") + &issuer("{}")));
    fixture.project(&CHAIN[..2], "");
    fixture.run("deploy -y").await.ends(0, &[]);
    let uid = async || fixture.config_map(0, "moving").await.unwrap()["metadata"]["uid"].clone();
    let before = uid().await;

    write_all(&fixture, "a", "1");
    fixture.write("b.yaml", &(config_map("b", "1") + &config_map("moving", "1")));
    fixture.run("diff --prune").await.ends(4, &["it has moved to deployment ID-b", "would fail"]);
    fixture.run("deploy -y --prune").await.ends(4, &["--take-ownership"]);
    fixture
        .run("deploy -y --prune --take-ownership")
        .await
        .ends(0, &["deleted Issuer", "deleted CustomResourceDefinition"]);

    assert_eq!(uid().await, before);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployments_by_hand_and_of_helm_join_and_those_of_another_project_do_not() {
    let fixture = ProjectFixture::new("project-join").await;
    write_all(&fixture, "a", "1");
    for name in ["b", "c"] {
        fixture.user.chart(&[(
            "templates/map.yaml",
            &config_map(name, "{{ .Values.mode }}-{{ .Release.Revision }}"),
        )]);
        fixture.given(&format!("mv chart {name}")).await;
    }
    fixture.write("values.yaml", "mode: one");
    fixture
        .given(
            "switchyard deploy ID-a -f a.yaml -y && switchyard deploy ID-b --chart b --values \
         values.yaml -y",
        )
        .await;
    fixture.given("helm install ID-c ./c --set mode=helm,other=helm").await;
    let before = [fixture.config_map(0, "a").await, fixture.config_map(0, "b").await];
    let charts = [
        "name: ID-b, chart: b, values: [values.yaml]",
        "name: ID-c, chart: c, values: [values.yaml]",
    ];
    fixture.project(&[CHAIN[0], charts[0], charts[1]], "");

    fixture.run("deploy -y").await.ends(4, &["--from-helm", "2 unchanged, 1 refused"]);
    fixture.run("deploy -y --from-helm").await.ends(0, &["2 unchanged"]);

    assert_eq!([fixture.config_map(0, "a").await, fixture.config_map(0, "b").await], before);
    assert_eq!(fixture.run("get values ID-c").await.ends(0, &[]).out, "mode: one\n");
    fixture.given("sed 's/^name: .*/name: theirs/' switchyard.yaml > theirs.yaml").await;
    for verb in ["deploy", "undeploy"] {
        fixture
            .run(&format!("{verb} -y --project theirs.yaml"))
            .await
            .ends(3, &["belongs to project ID", "3 refused"]);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn need_that_is_not_ready_holds_back_and_an_interrupt_rolls_back_with_atomic() {
    let fixture = ProjectFixture::scripted("project-interrupt", &["east"]).await;
    write_all(&fixture, "a b c", "1");
    fixture.project(&CHAIN, "");
    fixture.run("deploy -y").await.ends(0, &[]);
    write_all(&fixture, "a c", "2");
    fixture.write("b.yaml", &(config_map("b", "2") + NEVER_READY));

    let mut running = fixture.user.start("switchyard deploy -y --atomic --timeout 1h").await;
    running.until("/web on ").await;
    running.interrupt();

    running.end().await.ends(130, &["1 interrupted, 1 rolled back"]);
    assert_eq!(fixture.modes(0, "a b c").await, "1 1 1");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn command_that_is_repeated_after_a_kill_ends_as_an_undisturbed_one() {
    let killed_at =
        async |number: usize, rule: fn(&str, Fault) -> Rule, method: &str, name: &str| {
            let fixture =
                ProjectFixture::scripted(&format!("project-kill-{number}"), &["east"]).await;
            write_all(&fixture, "a b c d", "1");
            fixture.project(&[CHAIN[0], CHAIN[1], "name: ID-d, manifests: d.yaml"], "");
            fixture.given("switchyard deploy -y && cp .kube/config direct").await;
            write_all(&fixture, "a b c", "2");
            fixture.project(&CHAIN, "");
            let proxy = Proxy::before_scripted(fixture.proxies[0].scripted()).await.unwrap();
            fixture.user.write(".kube/config", &proxy.kubeconfig().to_string());
            let path = format!("/configmaps/{name}");
            let gate = Gate::shut();
            proxy.add(rule(&path, Fault::Hold(gate.clone())));
            let mut running = fixture.user.start("switchyard deploy -y --prune").await;
            let is_held = |seen: &Seen| seen.path.ends_with(&path) && seen.method == method;
            proxy.wait_for(1, is_held).await.unwrap();
            running.kill().await;
            gate.open();

            fixture
                .run("deploy -y --prune --kubeconfig direct")
                .await
                .ends(0, &[])
                .notes(&["is locked by run"]);

            assert_eq!(fixture.modes(0, "a b c d").await, "2 2 2 -");
            fixture.run("diff --prune --kubeconfig direct").await.ends(0, &["; 3 unchanged\n"]);
        };
    tokio::join!(
        killed_at(1, Rule::patch, "PATCH", "b"),
        killed_at(2, Rule::patch, "PATCH", "c"),
        killed_at(3, Rule::delete, "DELETE", "d")
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn member_of_one_namespace_deploys_and_prunes_and_so_does_a_server() {
    let cluster = cluster_with_controllers().await;
    let fixture = ProjectFixture::new("project-rights").await;
    for group in ["", "coordination.k8s.io"] {
        cluster.grant_in(&fixture.id, "member", &["*"], group, &["*"]).await.unwrap();
    }
    fixture.user.write("member", &cluster.kubeconfig_for("member", &[]).unwrap().to_string());
    let executor = Program::Executor
        .prepare()
        .arg("--kubeconfig")
        .arg(fixture.user.folder.path().join(".kube/config"));
    let executor = executor.start().await.unwrap();
    let remote = format!("--executor {}", executor.address());
    write_all(&fixture, "a b c", "1");

    for flags in ["--kubeconfig member", &remote] {
        fixture.project(&CHAIN, "");
        fixture.run(&format!("deploy -y {flags}")).await.ends(0, &["3 installed"]);
        fixture.project(&CHAIN[..2], "");
        fixture
            .run(&format!("status {flags}"))
            .await
            .ends(0, &["ID-b ID healthy", "ID-c ID left over"]);
        fixture
            .run(&format!("deploy -y --prune {flags}"))
            .await
            .ends(0, &["2 unchanged, 1 undeployed"]);
        fixture.run(&format!("undeploy -y {flags}")).await.ends(0, &["2 undeployed"]);
        assert_eq!(fixture.modes(0, "a b c").await, "- - -");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn all_deployments_share_one_connection_and_a_cluster_that_is_down_stops_only_its_own() {
    let mut fixture = ProjectFixture::scripted("project-connection", &["east"]).await;
    let down = "- {name: down, context: {cluster: down}}\nclusters:\n\
                - {name: down, cluster: {server: 'https://127.0.0.1:1'}}";
    fixture.user.write("down", &format!("apiVersion: v1\nkind: Config\ncontexts:\n{down}\n"));
    write_all(&fixture, "a b c", "1");
    fixture.project(&CHAIN, "");

    fixture.run("deploy -y").await.ends(0, &["3 installed"]);
    let proxy = &fixture.proxies[0];
    assert_eq!((proxy.dials(), proxy.count(|seen| seen.path == "/version")), (1, 1));

    fixture.user.set("KUBECONFIG", ".kube/config:down");
    fixture.environment = "clusters: [{name: east, labels: {up: 'yes'}}, {name: down}]".into();
    write_all(&fixture, "a b c", "2");
    fixture.project(
        &[&format!("{}, select: up", CHAIN[0]), CHAIN[1], &format!("{}, select: up", CHAIN[2])],
        "",
    );
    fixture
        .run("deploy -y")
        .await
        .ends(4, &["cluster down cannot be read", "1 upgraded, 1 refused, 1 withheld"]);
    assert_eq!(fixture.modes(0, "a b c").await, "2 1 1");
}

#[tokio::test]
async fn all_runs_are_one_trace() {
    let fixture = ProjectFixture::scripted("project-trace", &["east", "west"]).await;
    let collector = Collector::start().await.unwrap();
    write_all(&fixture, "a b", "1");
    fixture.project(&CHAIN[..2], "");
    let endpoint = collector.otlp_http_url();
    let traced =
        format!("OTEL_EXPORTER_OTLP_ENDPOINT={endpoint} OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf");
    let output = fixture.user.run(&format!("{traced} switchyard deploy -y -o json")).await;
    let events = output.ends(0, &[]).json();
    let ids: Vec<_> =
        events.iter().filter_map(|event| event["runStarted"]["traceId"].as_str()).collect();
    assert_eq!(ids, [ids[0]; 2]);
    let has_both =
        |trace: &Trace| ["step a", "step b"].iter().all(|name| trace.named(name).next().is_some());
    collector.wait_for(ids[0], LIMIT, has_both).await.unwrap();
}

#[tokio::test]
async fn adapter_is_called_to_deploy_and_to_undeploy_and_not_in_a_dry_run() {
    let fixture =
        ProjectFixture::scripted_without_namespace("project-adapter", &["east", "west"]).await;
    let adapter = Adapter::prepare().start().await.unwrap();
    let registrants = format!(
        "[{{name: cluster}}, {{name: mesh, host: 127.0.0.1, port: {}}}]",
        adapter.address().port()
    );
    let models = "[{name: kubernetes, registrant: cluster}, {name: mesh, registrant: mesh}]";
    fixture.write("registry.yaml", &format!("registrants: {registrants}\nmodels: {models}\n"));
    let component = "{id: one, displayName: one, model: {name: mesh}, component: {kind: \
                     ConfigMap, version: v1}}";
    fixture.write(
        "a.yaml",
        &format!(
            "schemaVersion: designs.meshery.io/v1beta1\nname: mesh\ncomponents: [{component}]\n"
        ),
    );
    write_all(&fixture, "b", "1");
    fixture.project(&CHAIN[..2], "");
    let flags = format!("--registry registry.yaml --adapter-allow {}", adapter.address());
    let removals = || adapter.calls().iter().map(|call| call.delete_op).collect::<Vec<_>>();

    fixture.run(&format!("deploy {flags} --dry-run")).await.ends(5, &["1 to install, 1 unknown"]);
    assert_eq!(removals(), [false; 0]);

    fixture.add_namespace();
    fixture.run(&format!("deploy {flags} -y")).await.ends(0, &["2 installed"]);
    fixture.run(&format!("undeploy {flags} -y")).await.ends(0, &["2 undeployed"]);
    assert_eq!(removals(), [false, true]);
}

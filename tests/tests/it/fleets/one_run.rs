//! Clusters that get different objects share one run, and each is left as a run of its own would
//! leave it.

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    self, Change, OnFailure, PlanRequest, Prune, RunOptions, Verdict, design::Source,
    execute_request::Part,
};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Gate, Proxy, Rule},
    harness::{
        api::ClusterApi,
        manifests::config_map,
        objects::{CRD, documents, object, path, with},
        outcomes::left_overs,
        services::Services,
        testbed::Testbed,
        wait::within,
    },
    sandbox::{Sandbox, Tool},
};

use super::{TWO, modes, on_scripted};

const CLUSTERS: [&str; 2] = ["east", "west"];

/// Returns a request to deploy these objects to east and to west, in a namespace of its name.
fn request(name: &str, objects: [&[Value]; 2]) -> PlanRequest {
    let options = RunOptions {
        default_namespace: name.into(),
        create_namespaces: true,
        history_max: 10,
        prune: Prune::Delete.into(),
        ..RunOptions::default()
    };
    let design =
        client::by_cluster(CLUSTERS.into_iter().zip(objects.map(|own| documents(own.iter()))));
    PlanRequest {
        name: name.into(),
        design: Some(design),
        options: Some(options),
        ..client::deploy("", &CLUSTERS)
    }
}

/// Returns the request for one cluster alone, as a release without variants would get it.
fn alone(all: &PlanRequest, cluster: &str) -> PlanRequest {
    let Some(Source::FilesByCluster(files)) = &all.design.as_ref().unwrap().source else {
        panic!("{all:?}")
    };
    let files =
        files.groups.iter().find(|group| group.clusters == [cluster]).unwrap().files.clone();
    let design = Some(v1::Design { source: Some(Source::Files(v1::Files { files })) });
    PlanRequest { design, clusters: vec![cluster.into()], ..all.clone() }
}

async fn run(request: PlanRequest) -> Outcome {
    let outcome =
        within(Services::shared().await.client().await.run(request, Vec::new())).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    outcome
}

/// Does the same on scripted clusters.
async fn run_on(testbed: &Testbed, request: PlanRequest) -> Outcome {
    let outcome = testbed.run_design(request).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    outcome
}

/// Reports whether east and west have an object.
fn holders(testbed: &Testbed, object: &Value) -> [bool; 2] {
    let has = |cluster: &Proxy| cluster.scripted().get(&path(object)).is_some();
    [has(&testbed.east), has(&testbed.west)]
}

async fn apis() -> [ClusterApi; 2] {
    let sandbox = Sandbox::shared().await.unwrap();
    [sandbox.east().api().await, sandbox.west().api().await]
}

fn placed(namespace: &str, kind: &str, name: &str) -> Value {
    with(&object(kind, name, ""), "metadata namespace", namespace)
}

/// Returns the steps of each revision of a deployment on a cluster, decompressed.
async fn revisions(api: &ClusterApi, design_id: &str) -> Vec<String> {
    let secrets = api.send("GET", "/api/v1/secrets", &Value::Null).await.unwrap();
    let is_own =
        |secret: &&Value| secret["metadata"]["labels"]["switchyard.dev/revision-of"] == design_id;
    let steps = |secret: &Value| {
        let data: ByteString = serde_json::from_value(secret["data"]["steps"].clone()).unwrap();
        String::from_utf8_lossy(&zstd::decode_all(&*data.0).unwrap()).into_owned()
    };
    secrets["items"].as_array().unwrap().iter().filter(is_own).map(steps).collect()
}

#[tokio::test]
async fn run_of_one_cluster_alone_changes_nothing_and_no_cluster_holds_the_secret_of_another() {
    let name = "own-designs";
    let secret = |password: &str| {
        with(&placed(name, "Secret", "db"), "stringData", json!({"password": password}))
    };
    let hook = with(
        &placed(name, "Secret", "seed"),
        "metadata annotations",
        json!({"helm.sh/hook": "pre-install,test"}),
    );
    let hook = with(&hook, "stringData", json!({"token": "token-of-east"}));
    let web = placed(name, "ConfigMap", "web");
    let after_db = format!("/namespaces/{name}/Secret/db");
    let dependent =
        with(&web, "metadata annotations", json!({"config.kubernetes.io/depends-on": after_db}));
    let east = [dependent, secret("password-of-east"), hook, placed(name, "ConfigMap", "extra")];
    let both = request(name, [&east, &[web, secret("password-of-west")]]);

    let first = run(both.clone()).await;

    let apis = apis().await;
    for cluster in CLUSTERS {
        let again = run(alone(&both, cluster)).await;
        assert!(
            again.targets().all(|result| result.change() == Change::Unchanged),
            "{:#?}",
            again.results
        );
    }
    let design_id = &first.started().unwrap().design.as_ref().unwrap().id;
    let encoded = ["password-of-east", "token-of-east", "password-of-west"]
        .map(|text| json!(ByteString(text.into())).to_string());
    for (api, wanted) in apis.iter().zip([[true, true, false], [false, false, true]]) {
        let revisions = revisions(api, design_id).await;
        assert_eq!(revisions.len(), 1);
        assert_eq!(encoded.each_ref().map(|secret| revisions[0].contains(secret)), wanted);
    }
    let without_revisions =
        format!("/api/v1/namespaces/{name}/secrets?labelSelector=!switchyard.dev/revision-of");
    let of_west = apis[1].send("GET", &without_revisions, &Value::Null).await.unwrap();
    assert_eq!(
        of_west["items"].as_array().unwrap().len(),
        1,
        "west has no record of hooks: {of_west}"
    );

    // What one cluster no longer has is pruned there, although the other still has it.
    let swapped = request(
        name,
        [&[secret("password-of-east")], &[east[3].clone(), secret("password-of-west")]],
    );
    run(swapped).await;
    assert_eq!([apis[0].has(&east[3]).await, apis[1].has(&east[3]).await], [false, true]);
}

#[tokio::test(start_paused = true)]
async fn object_that_stays_keeps_its_dependency_only_on_its_own_cluster() {
    let testbed = Testbed::in_memory().await;
    let name = "own-needs";
    let settings = placed(name, "ConfigMap", "settings");
    let after_settings = format!("/namespaces/{name}/ConfigMap/settings");
    let annotations = json!({
        "config.kubernetes.io/depends-on": after_settings,
        "helm.sh/resource-policy": "keep",
    });
    let kept = with(&placed(name, "ConfigMap", "kept"), "metadata annotations", annotations);
    let mut both = request(name, [&[settings.clone(), kept], std::slice::from_ref(&settings)]);
    run_on(&testbed, both.clone()).await;

    both.set_operation(v1::Operation::Undeploy);
    run_on(&testbed, both).await;

    assert_eq!(holders(&testbed, &settings), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn dry_run_of_an_undeploy_knows_that_a_failed_prune_on_one_cluster_ends_that_of_the_other() {
    let testbed = Testbed::in_memory().await;
    let name = "own-prune";
    let [base, user, other] =
        ["base", "user", "other"].map(|object| placed(name, "ConfigMap", object));
    let after_base = format!("/namespaces/{name}/ConfigMap/base");
    let user =
        with(&user, "metadata annotations", json!({"config.kubernetes.io/depends-on": after_base}));
    run_on(
        &testbed,
        request(name, [&[base.clone(), user.clone()], &[base.clone(), other.clone()]]),
    )
    .await;
    testbed.east.add(Rule::delete("/configmaps/user", Fault::Respond(Canned::status(403))));
    // On east, `base` is no step. It would fail with its dependent, and that alone would end the
    // prune.
    let mut undeploy = request(name, [std::slice::from_ref(&other), std::slice::from_ref(&base)]);
    undeploy.set_operation(v1::Operation::Undeploy);

    for dry_run in [true, false] {
        let outcome = testbed.run_design(PlanRequest { dry_run, ..undeploy.clone() }).await;

        assert!(
            outcome.results.iter().all(|result| result.outcome() == v1::Outcome::Succeeded),
            "{:#?}",
            outcome.results
        );
        let of_west = left_overs(&outcome).find(|left_over| left_over.cluster == "west").unwrap();
        let why = of_west.kept.as_ref().map(|kept| kept.message.as_str());
        assert_eq!(why, Some("another left-over could not be removed"), "dry run: {dry_run}");
    }
    assert_eq!(holders(&testbed, &other), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn crd_and_namespace_that_one_cluster_gets_count_there_in_a_dry_run() {
    let testbed = Testbed::in_memory().await;
    let name = "own-crd";
    let crd = object(CRD, "", "owncrd");
    let namespace = object("Namespace", name, "");
    let widget = with(&object("Widget", "one", "owncrd"), "metadata namespace", name);
    let mut both = request(name, [&[crd, namespace, widget.clone()], &[widget]]);
    both.dry_run = true;
    both.options.as_mut().unwrap().create_namespaces = false;

    let outcome = testbed.run_design(both).await;

    let of_widget = outcome.result("one").unwrap();
    let outcomes: Vec<_> = of_widget.targets.iter().map(v1::TargetResult::outcome).collect();
    assert_eq!(outcomes, [v1::Outcome::Succeeded, v1::Outcome::Failed], "{of_widget:#?}");
}

#[tokio::test(start_paused = true)]
async fn cluster_does_not_wait_for_an_object_that_only_another_has() {
    let testbed = Testbed::in_memory().await;
    let name = "own-pace";
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/resourcequotas/", Fault::Hold(gate.clone())));
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "quota"}});
    let web = placed(name, "Deployment", "web");
    let plan =
        client::plan_in_process(request(name, [&[quota, web.clone()], std::slice::from_ref(&web)]))
            .await
            .unwrap();
    assert_eq!(plan.step("web").unwrap().runs_after.len(), 1);

    let execution = testbed.client.execute(plan, testbed.access()).await.unwrap();

    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(holders(&testbed, &web), [false, true]);
    gate.open();
    assert_eq!(within(execution.finish()).await.unwrap().verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn files_that_cannot_share_a_plan_are_refused() {
    let plain = |name| object("ConfigMap", name, "");
    let after = |name, other: &str| {
        with(
            &plain(name),
            "metadata annotations",
            json!({"config.kubernetes.io/depends-on": format!("/ConfigMap/{other}")}),
        )
    };
    let contrary =
        request("refused", [&[after("a", "b"), plain("b")], &[plain("a"), after("b", "a")]]);
    let with_clusters = |clusters: &[&str]| PlanRequest {
        clusters: clusters.iter().map(ToString::to_string).collect(),
        ..request("refused", [&[plain("a")], &[plain("b")]])
    };
    for (request, wanted) in [
        (contrary, "different clusters form a cycle"),
        (with_clusters(&["east", "west", "north"]), "cluster \"north\" gets no file"),
        (with_clusters(&["east"]), "cluster \"west\" is not in `clusters`"),
    ] {
        let status = client::plan_in_process(request).await.unwrap_err();
        assert!(
            status.code() == tonic::Code::InvalidArgument && status.message().contains(wanted),
            "{status:?}"
        );
    }
}

#[tokio::test]
async fn placed_component_leaves_the_plan_of_a_fleet_whole() {
    let patch = "{target: ConfigMap/one, merge: {data: {mode: us}}}";
    let content = format!("{TWO}overrides: [{{select: region=us, patches: [{patch}]}}]").into();
    let file = v1::File { name: "fleet.yaml".into(), content, ..Default::default() };
    let request = PlanRequest {
        name: "placed".into(),
        fleet: Some(v1::FleetInput {
            source: Some(v1::fleet_input::Source::File(file)),
            values_applied: false,
        }),
        one_plan: true,
        placements: vec![v1::Placement {
            components: vec!["two".into()],
            clusters: vec!["west".into()],
        }],
        ..client::deploy(config_map("one", "plain") + &config_map("two", "plain"), &CLUSTERS)
    };

    let mut plan = client::plan_in_process(request).await.unwrap();

    let clusters = plan
        .steps
        .iter_mut()
        .map(|step| switchyard_proto::merge::clusters_of(step).unwrap().join(","));
    assert_eq!(clusters.collect::<Vec<_>>(), ["east", "west", "west"]);
    assert_eq!(
        (plan.names(), plan.header.step_count, plan.header.partial),
        (vec!["one", "one", "two"], 2, false)
    );
}

#[tokio::test(start_paused = true)]
async fn revisions_with_different_default_namespaces_are_refused_before_any_write() {
    let testbed = Testbed::in_memory().await;
    let map = [object("ConfigMap", "one", "")];
    let both = request("two-homes", [&map, &map]);
    let mut revisions = Vec::new();
    for cluster in CLUSTERS {
        let mut request = alone(&both, cluster);
        let namespace = format!("two-homes-{cluster}");
        request.options.as_mut().unwrap().default_namespace.clone_from(&namespace);
        let design_id =
            run_on(&testbed, request).await.started().unwrap().design.clone().unwrap().id;
        revisions.push(v1::StoredRevision {
            design_id,
            namespace,
            number: 1,
            clusters: vec![cluster.into()],
        });
    }
    let stored =
        v1::StoredPlan { revisions, on_failure: OnFailure::Stop.into(), ..Default::default() };

    let access = testbed.access().into_iter().map(Part::Cluster);
    let parts = access.chain([Part::Stored(stored)]).collect();
    let execution = testbed.client.open(parts).await.unwrap();
    let status = execution.finish().await.unwrap_err();

    assert!(
        status.message().contains("the default namespace differs between clusters east and west"),
        "{status:?}"
    );
}

#[tokio::test]
async fn failure_on_a_cluster_with_an_override_withholds_and_rolls_back_on_all() {
    let (user, clusters) = on_scripted().await;
    let fleet = |data: &str| {
        format!(
            "{TWO}overrides: [{{select: region=us, patches: [{{target: ConfigMap/db, merge: \
             {{data: {data}}}}}]}}]"
        )
    };
    let app = |mode: &str| {
        let after_db =
            "metadata:\n  annotations: {config.kubernetes.io/depends-on: /ConfigMap/db}\n";
        config_map("db", mode) + &config_map("one", mode).replace("metadata:\n", after_db)
    };
    let deploy = "switchyard deploy -f app.yaml --fleet fleet.yaml --name one-failure -n \
                  one-failure --create-namespace -y";
    user.write("fleet.yaml", &fleet("{site: us}"));
    user.write("app.yaml", &app("first"));
    user.run(deploy).await.ends(0, &["4 created"]);
    user.write("fleet.yaml", &fleet("{'no such key!': us}"));
    user.write("app.yaml", &app("second"));
    let invalid = Fault::Respond(Canned::recorded("key of a ConfigMap"));
    clusters[1].add(Rule::patch("/configmaps/db", invalid));

    user.run(&format!("{deploy} --atomic")).await.ends(4, &["rolled back"]);
    assert_eq!(modes(&clusters, "one-failure", "db"), ["first", "first"]);

    user.run(deploy).await.ends(4, &["withheld"]);
    assert_eq!(modes(&clusters, "one-failure", "db"), ["second", "first"]);
    assert_eq!(modes(&clusters, "one-failure", "one"), ["first", "first"]);
}

#[tokio::test]
async fn chart_is_planned_with_the_values_of_each_cluster_and_a_problem_names_its_cluster() {
    let user = switchyard_tests::harness::user::User::new("");
    user.install(Tool::Helm, "helm").await;
    let map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: one}\n\
               data: {mode: '{{ .Values.mode }}'}\n{{ .Values.more }}\n";
    let fleet = format!("{TWO}overrides: [{{select: region=us, values: [us.yaml]}}]");
    user.chart(&[("templates/one.yaml", map), ("../fleet.yaml", &fleet)]);
    let plan = "switchyard plan --chart chart --fleet fleet.yaml";

    user.write("us.yaml", "mode: us");
    user.run(plan).await.ends(0, &["ConfigMap default/one east, we* (2 variants)"]);

    user.write("us.yaml", "more: 'kind: 1'");
    user.run(plan).await.ends(2, &[]).notes(&["one.yaml (rendered) for we*:", "kind: 1"]);
}

//! Patches and images, with and without a fleet, beside kubectl and kustomize.

use futures::TryStreamExt as _;
use serde_json::{Value, json};
use switchyard_planner::{
    embedded::{Embedded, Settings},
    fleet::parse_image,
};
use switchyard_proto::v1::{
    self, PlanRequest, fleet_input::Source, plan_response::Part, plan_step::Route,
};
use switchyard_tests::{
    client,
    harness::{
        clusters::scripted, manifests::config_map, objects::documents, random::Rng,
        repository::examples, user::User,
    },
    sandbox::Tool,
};

use super::{TWO, WEB, modes, on_scripted};

/// Number of objects that each get a random patch.
const RANDOM: usize = 40;

/// Returns the objects that the planner makes of these manifests for the cluster `a`, with the
/// changes of a request.
async fn objects(manifests: &str, changes: PlanRequest) -> Vec<Value> {
    let PlanRequest { design, clusters, .. } = client::deploy(manifests, &["a"]);
    let request = PlanRequest { name: "shop".into(), design, clusters, ..changes };
    let parts = Embedded::new(Settings::default()).unwrap().plan(request).await.unwrap();
    let parts: Vec<_> = parts.try_collect().await.unwrap();
    let manifest = |response: v1::PlanResponse| match response.part? {
        Part::Step(v1::PlanStep { route: Some(Route::Direct(route)), .. }) => {
            serde_json::from_str(&route.manifest).ok()
        }
        _ => None,
    };
    parts.into_iter().filter_map(manifest).collect()
}

fn file(content: &Value) -> v1::File {
    v1::File {
        name: "changes.json".into(),
        content: content.to_string().into(),
        ..Default::default()
    }
}

/// Returns some of five names, in a random order.
fn names(rng: &mut Rng) -> Vec<&'static str> {
    let mut left = vec!["a", "b", "c", "d", "e"];
    let count = *rng.one_of(&[1, 2, 3, 4]);
    let mut take = || {
        let name = *rng.one_of(&left);
        left.retain(|other| *other != name);
        name
    };
    (0..count).map(|_| take()).collect()
}

/// Returns a list whose items have a `key`, and a value in `field`.
fn list(rng: &mut Rng, (key, field): (&str, &str), value: &str) -> Vec<Value> {
    names(rng).into_iter().map(|name| json!({key: name, field: value})).collect()
}

/// Lists of a pod that are merged by a key, and one that is replaced, with that key and another
/// field.
const LISTS: [(&str, (&str, &str)); 5] = [
    ("initContainers", ("name", "image")),
    ("topologySpreadConstraints", ("topologyKey", "whenUnsatisfiable")),
    ("resourceClaims", ("name", "resourceClaimName")),
    ("hostAliases", ("ip", "note")),
    ("tolerations", ("key", "value")),
];

fn random_pod(rng: &mut Rng, name: &str) -> Value {
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "finalizers": names(rng)},
        "spec": {
            "nodeSelector": {"a": "old", "b": "old"},
            "containers": [{"name": "app", "env": list(rng, ("name", "value"), "old")}],
        },
    });
    for (field, keys) in LISTS {
        pod["spec"][field] = list(rng, keys, "old").into();
    }
    pod
}

fn random_patch(rng: &mut Rng, pod: &Value) -> Value {
    let selectors = [
        json!({"a": null, "c": "new"}),
        json!({"$patch": "replace", "c": "new"}),
        json!({"$patch": "delete"}),
        json!({"$retainKeys": ["a", "c"], "c": "new"}),
    ];
    let of_finalizers = *rng.one_of(&[
        "finalizers",
        "$deleteFromPrimitiveList/finalizers",
        "$setElementOrder/finalizers",
    ]);
    let mut patch = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": pod["metadata"]["name"], of_finalizers: names(rng)},
        "spec": {
            "nodeSelector": rng.one_of(&selectors),
            "containers": [{"name": "app", "env": list(rng, ("name", "value"), "new")}],
        },
    });
    for (field, (key, other)) in LISTS {
        let mut items = list(rng, (key, other), "new");
        match *rng.one_of(&["merge", "delete", "replace", "order"]) {
            _ if field == "tolerations" => {}
            "delete" => {
                let existing = &pod["spec"][field][0][key];
                items.retain(|item| item[key] != *existing);
                items.insert(0, json!({key: existing, "$patch": "delete"}));
            }
            "replace" => items.push(json!({"$patch": "replace"})),
            "order" => {
                patch["spec"][format!("$setElementOrder/{field}")] =
                    items.iter().map(|item| json!({key: item[key]})).collect();
                items.truncate(1);
            }
            _ => {}
        }
        patch["spec"][field] = items.into();
    }
    patch
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn random_patches_merge_as_with_kubectl() {
    let user = User::new("");
    user.install(Tool::Kubectl, "kubectl").await;
    let rng = &mut Rng(58);
    let mut pods = Vec::new();
    let mut patches = Vec::new();
    let mut judge = String::new();
    for number in 0..RANDOM {
        let name = format!("p{number:02}");
        pods.push(random_pod(rng, &name));
        user.write(&format!("{name}.json"), &pods[number].to_string());
        patches.push(random_patch(rng, &pods[number]));
        user.write(&format!("{name}.patch"), &patches[number].to_string());
        judge +=
            &format!("kubectl patch --local -f {name}.json --patch-file {name}.patch -o json;");
    }

    let ours = objects(
        &documents(pods.iter()),
        PlanRequest { patches: vec![file(&json!(patches))], ..Default::default() },
    )
    .await;

    let judged = user.run(&judge).await;
    let theirs = serde_json::Deserializer::from_str(&judged.ends(0, &[]).out).into_iter::<Value>();
    let theirs: Vec<_> = theirs.map(Result::unwrap).collect();
    assert_eq!((ours.len(), theirs.len()), (RANDOM, RANDOM), "{}", judged.err);
    let compared = |pod: &Value| {
        (pod["spec"].clone(), pod["metadata"]["finalizers"].as_array().cloned().unwrap_or_default())
    };
    for ((ours, theirs), patch) in ours.iter().zip(&theirs).zip(&patches) {
        assert_eq!(compared(ours), compared(theirs), "{patch}");
    }
}

#[tokio::test]
async fn images_are_replaced_as_by_kustomize() {
    let user = User::new("");
    user.install(Tool::Kubectl, "kubectl").await;
    let images = [
        "web",
        "web:1",
        "web:1@sha256:a",
        "shop/web:1",
        "host:5000/db:1",
        "proxy@sha256:a",
        "tool:1",
        "tool:2",
    ];
    let containers: Vec<_> = images
        .iter()
        .zip(0..)
        .map(|(image, number)| json!({"name": format!("c{number}"), "image": image}))
        .collect();
    let spec = json!({
        "steps": [{"pod": {"containers": containers, "initContainers": containers}}],
        "image": "web:1",
    });
    let flow = json!({
        "apiVersion": "a.example/v1",
        "kind": "Flow",
        "metadata": {"name": "a"},
        "spec": spec,
    })
    .to_string();
    user.write("flow.json", &flow);
    let overrides = json!([
        {"name": "web", "newTag": "1.10"},
        {"name": "host:5000/db", "digest": "sha256:b"},
        {"name": "proxy", "newName": "mirror/proxy"},
        {"name": "tool:1", "newName": "other", "newTag": "3", "digest": "sha256:c"},
    ]);
    user.write(
        "kustomization.yaml",
        &json!({"resources": ["flow.json"], "images": overrides}).to_string(),
    );
    let built = user.run("kubectl kustomize .").await;
    let theirs = objects(&built.ends(0, &[]).out, PlanRequest::default()).await;

    let fleet = file(
        &json!({"clusters": [{"name": "a"}], "overrides": [{"select": "*", "images": overrides}]}),
    );
    let fleet = Some(v1::FleetInput { source: Some(Source::File(fleet)), values_applied: false });
    let flags =
        ["web:1.10", "host:5000/db@sha256:b", "proxy=mirror/proxy", "tool:1=other:3@sha256:c"];
    let images = flags.map(|flag| parse_image(flag).unwrap()).into();
    for changes in
        [PlanRequest { images, ..Default::default() }, PlanRequest { fleet, ..Default::default() }]
    {
        assert_eq!(objects(&flow, changes).await[0]["spec"], theirs[0]["spec"]);
    }
    assert_ne!(theirs[0]["spec"], spec);
    let missed = user.run("switchyard validate -f flow.json --image db:2").await;
    missed.ends(2, &[]).notes(&["PATCH_INVALID", "did you mean \"host:5000/db\""]);
}

#[tokio::test]
async fn patches_of_the_manual_hit_kinds_and_labels_of_a_chart_before_the_overrides() {
    let east = scripted("east").await;
    let user = User::in_namespace(&east.kubeconfig(), "shop");
    user.install(Tool::Helm, "helm").await;
    let labelled = WEB.replace("namespace: shop}", "labels: {tier: front}}");
    let debug = "{apiVersion: v1, kind: Service, metadata: {name: debug}}";
    user.chart(&[(
        "templates/all.yaml",
        &[&labelled, &WEB.replace("name: web, namespace: shop", "name: other"), debug]
            .join("\n---\n"),
    )]);
    user.write("patches.yaml", &examples("docs/reference/manifests.md", "yaml")[0]);
    user.write(
        "fleet.yaml",
        "{clusters: [{name: '*'}], overrides: [{select: '*', images: {web: mirror/web}}]}",
    );

    let flags = "--chart chart --patch patches.yaml --image web:2 --fleet fleet.yaml --strict";
    user.run(&format!("switchyard deploy {flags} --name patched-chart -y"))
        .await
        .ends(0, &["2 created"]);

    let deployments = ["other", "web"].map(|name| {
        east.scripted().get(&format!("/apis/apps/v1/namespaces/shop/deployments/{name}")).unwrap()
    });
    let shown = |object: &Value| {
        let pod = &object["spec"]["template"]["spec"];
        json!([
            object["metadata"]["name"],
            object["spec"]["replicas"],
            pod["priorityClassName"],
            pod["nodeSelector"],
            pod["containers"][0]["image"]
        ])
    };
    let wanted = json!([
        ["other", 1, "shop", null, "mirror/web:2"],
        ["web", 3, "shop", {"pool": "front"}, "mirror/web:2"],
    ]);
    assert_eq!(Value::from_iter(deployments.iter().map(shown)), wanted);
}

#[tokio::test]
async fn misspelled_selector_and_container_are_problems() {
    let user = User::new("");
    user.write("web.yaml", WEB);
    user.write(
        "fleet.yaml",
        &format!("{TWO}overrides:\n- {{select: region!=usa, images: {{web: ':2'}}}}"),
    );
    user.write("fine.yaml", "{target: Deployment, merge: {spec: {replicas: 2}}}");
    user.write(
        "typo.yaml",
        "target: Deployment\nmerge: {spec: {template: {spec: {containers: [{name: ap, \
         image: 'web:2'}]}}}}",
    );
    for (flags, parts) in [
        ("--fleet fleet.yaml", ["fleet.yaml:5:12", "no cluster has the value \"usa\""]),
        ("--patch fine.yaml --patch typo.yaml", ["typo.yaml:2:47", "did you mean \"app\""]),
    ] {
        user.run(&format!("switchyard plan -f web.yaml {flags}")).await.ends(2, &[]).notes(&parts);
    }
}

#[tokio::test]
async fn plan_knows_the_namespace_of_the_contexts_and_the_stages_of_patterns() {
    let context =
        |name: &str| json!({"name": name, "context": {"cluster": "c", "namespace": "shop"}});
    let cluster = json!({"name": "c", "cluster": {"server": "https://127.0.0.1:1"}});
    let user = User::new(
        &json!({"clusters": [cluster], "contexts": [context("east"), context("west")]}).to_string(),
    );
    user.write("web.yaml", &WEB.replace(", namespace: shop", ""));
    let overrides =
        "overrides: [{select: region, patches: [{target: Deployment/shop/web, merge: {}}]}]";
    user.write(
        "fleet.yaml",
        &format!(
            "{TWO}{overrides}\nstages: [{{name: first, select: region=eu}}, {{name: rest, \
             soak: 5m}}]"
        ),
    );

    let planned = user.run("switchyard plan -f web.yaml --fleet fleet.yaml").await;

    planned
        .ends(0, &["first east", "rest we* soak 5m"])
        .notes(&["`atOnce` and `maxFailures` are not shown"]);
    user.run("switchyard validate -f web.yaml --fleet fleet.yaml -n other")
        .await
        .ends(2, &[])
        .notes(&["gets the default one"]);
}

#[tokio::test]
async fn password_of_a_patch_wins_in_either_form() {
    let east = scripted("east").await;
    let user = User::in_namespace(&east.kubeconfig(), "shop");
    user.write(
        "secret.yaml",
        "{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {a: base, b: base}, \
         data: {c: YmFzZQ==}}",
    );
    user.write(
        "patch.yaml",
        "{target: Secret, merge: {data: {a: c2l0ZQ==, b: null}, stringData: {c: null}}}",
    );

    user.run("switchyard deploy -f secret.yaml --patch patch.yaml --name patched-secret -y")
        .await
        .ends(0, &[]);

    let secret = east.scripted().get("/api/v1/namespaces/shop/secrets/db").unwrap();
    assert_eq!((&secret["data"], secret.get("stringData")), (&json!({"a": "c2l0ZQ=="}), None));
}

#[tokio::test]
async fn dropped_object_is_pruned_only_there_and_a_forgotten_fleet_is_refused() {
    let (user, clusters) = on_scripted().await;
    let dependent = "{apiVersion: v1, kind: ConfigMap, metadata: {name: two, annotations: \
                     {config.kubernetes.io/depends-on: /ConfigMap/one}}}";
    user.write("app.yaml", &format!("{}---\n{dependent}", config_map("one", "plain")));
    user.write(
        "fleet.yaml",
        &format!(
            "{TWO}overrides: [{{select: region=us, patches: [{{target: ConfigMap/one, merge: \
             {{$patch: delete}}}}]}}]"
        ),
    );
    let run = async |line: &str| {
        user.run(&format!("switchyard {line} -f app.yaml --name dropped -n dropped")).await
    };
    run("deploy --context east,west --create-namespace -y").await.ends(0, &["4 created"]);

    run("deploy --fleet fleet.yaml --prune -y").await.ends(0, &["1 deleted"]);

    assert_eq!(modes(&clusters, "dropped", "one"), ["plain", "absent"]);
    run("diff --fleet fleet.yaml --only one").await.ends(0, &[]);
    for line in ["diff", "deploy --dry-run", "deploy -y", "deploy -y --only one"] {
        let refused = run(&format!("{line} --context west")).await;
        refused.ends(3, &[]).notes(&["had the fleet fleet.yaml", "--leave-fleet"]);
    }
    assert_eq!(modes(&clusters, "dropped", "one"), ["plain", "absent"]);

    run("deploy --context west --leave-fleet -y").await.ends(0, &["1 created"]);
    run("diff --context west").await.ends(0, &[]);
}

//! Fleets: selectors and patches beside kubectl, mistakes, and deployments with overrides.

mod one_run;
mod patches;

use futures::TryStreamExt as _;
use serde_json::{Value, json};
use switchyard_planner::{
    budget::Budget,
    embedded::{Embedded, Settings},
    fleet::Fleet,
};
use switchyard_proto::v1::{
    self, PlanRequest, fleet_input::Source, plan_response::Part, plan_step::Route,
};
use switchyard_tests::{
    client,
    fault::Proxy,
    harness::{clusters::scripted, manifests::config_map, repository::examples, user::User},
    sandbox::{Sandbox, Tool},
};

const WEB: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      tolerations: [{key: a}, {key: b}]
      volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}]
      containers:
      - name: app
        image: web:1
        args: [a, b]
        env: [{name: A, value: a}, {name: DEBUG, value: b}]
        ports: [{containerPort: 80}, {containerPort: 81}]
        volumeMounts: [{name: a, mountPath: /a}, {name: a, mountPath: /b}]
      - {name: proxy, image: proxy:1}
";
const TWO: &str =
    "clusters:\n- {name: east, labels: {region: eu}}\n- {name: 'we*', labels: {region: us}}\n";

/// Plans `WEB` with one override for clusters with these labels. Returns the clusters and the
/// object of each variant.
async fn planned(
    labels: &[Value],
    select: &str,
    merge: &str,
) -> Result<Vec<(Vec<String>, Value)>, tonic::Status> {
    let cluster = |(ix, labels): (usize, &Value)| v1::FleetCluster {
        name: format!("c{ix}"),
        labels: serde_json::from_value(labels.clone()).unwrap(),
    };
    let patches = vec![v1::Patch {
        target: "deployment.apps/web".into(),
        merge: merge.into(),
        ..Default::default()
    }];
    let overrides = vec![v1::Override { select: select.into(), patches, ..Default::default() }];
    let fleet = v1::Fleet {
        clusters: labels.iter().enumerate().map(cluster).collect(),
        overrides,
        ..Default::default()
    };
    let clusters = fleet.clusters.iter().map(|cluster| cluster.name.clone()).collect();
    let fleet =
        Some(v1::FleetInput { source: Some(Source::Structured(fleet)), values_applied: false });
    let request = PlanRequest { name: "shop".into(), clusters, fleet, ..client::deploy(WEB, &[]) };
    let parts: Vec<_> =
        Embedded::new(Settings::default()).unwrap().plan(request).await?.try_collect().await?;
    let variants = parts.into_iter().filter_map(|response| match response.part? {
        Part::Step(v1::PlanStep { route: Some(Route::Direct(route)), .. }) => {
            Some((route.clusters, serde_json::from_str(&route.manifest).unwrap()))
        }
        _ => None,
    });
    Ok(variants.collect())
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn selectors_choose_what_the_api_server_does() {
    let (user, _) = User::of(Sandbox::shared().await.unwrap().east(), "selectors").await;
    user.install(Tool::Kubectl, "kubectl").await;
    let labels =
        [json!({"a": "x", "in.io/b": "y"}), json!({"a": "y"}), json!({"a": ""}), json!({})];
    let maps = labels.iter().enumerate().map(|(ix, labels)| {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": format!("c{ix}"), "labels": labels},
        })
        .to_string()
    });
    user.write("all.json", &maps.collect::<String>());
    user.run("kubectl create -f all.json").await.ends(0, &[]);
    for select in "a=x; a == x ;a!=x;a;!a;! a;a=;a in (x, y);a notin(x),a;a in \
                   (x,y),!in.io/b;a=z;a,;a in x;a=x y;=x;a=(x);!a=x"
        .split(';')
    {
        let theirs = user
            .run(&format!(
                "kubectl get secrets -l '{select}' -o jsonpath='{{.items[*].metadata.name}}'"
            ))
            .await
            .out;
        let plans = planned(&labels, select, "spec: {replicas: 6}").await.unwrap_or_default();
        let ours = plans
            .iter()
            .find(|(_, object)| object["spec"]["replicas"] == 6)
            .map(|(clusters, _)| clusters.join(" "));
        assert_eq!(ours.unwrap_or_default(), theirs, "{select}");
    }
}

#[tokio::test]
async fn patches_merge_as_with_kubectl() {
    let user = User::new("");
    user.install(Tool::Kubectl, "kubectl").await;
    user.write("web.yaml", WEB);
    for pod in [
        "containers: [{name: app, image: web:2, args: [c]}]",
        "containers: [{name: app, env: [{name: A, value: null, valueFrom: {fieldRef: {fieldPath: \
         metadata.name}}}]}]",
        "containers: [{name: app, env: [{name: DEBUG, $patch: delete}], ports: [{containerPort: \
         81, name: b}]}]",
        "containers: [{name: app, volumeMounts: [{mountPath: /b, name: b}]}, {name: proxy}, \
         {name: new, image: new}]",
        "containers: [{name: only, image: only}, {$patch: replace}]",
        "tolerations: [{key: c}], volumes: [{name: b, emptyDir: null, secret: {secretName: b}}], \
         hostNetwork: yes",
    ] {
        let merge = format!("spec: {{replicas: null, template: {{spec: {{{pod}}}}}}}");
        let theirs =
            user.run(&format!("kubectl patch --local -f web.yaml -o json -p '{merge}'")).await;
        let theirs: Value = serde_json::from_str(&theirs.ends(0, &[]).out).unwrap();
        assert_eq!(
            planned(&[json!({"a": "x"})], "a", &merge).await.unwrap()[0].1["spec"],
            theirs["spec"],
            "{pod}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn mistakes_have_their_line_and_no_cluster_is_contacted() {
    let proxy = scripted("east").await;
    let user = User::new(&proxy.kubeconfig().to_string());
    user.write("web.yaml", WEB);
    let east = "clusters:\n- {name: east, labels: {region: eu}}\n";
    let with = |line: &str| format!("{east}overrides:\n- {line}\n");
    let stage = |line: &str| format!("{east}stages:\n- {line}\n");
    let check = |keys: &str| {
        stage(&format!("name: a\n  checks:\n  - {{{keys}}}\nprometheus: {{service: 'm/p:9090'}}"))
    };
    let patch = |target: &str, merge: &str| {
        with(&format!("select: region\n  patches:\n  - target: {target}\n    merge: {merge}"))
    };
    for (fleet, place, part) in [
        (String::new(), "1:1", "a map with `clusters`"),
        ("clusters: []".into(), "1:1", "no clusters"),
        (format!("{east}overides:\n- select: a\n"), "3:1", "unknown key \"overides\""),
        (format!("{east}---\n{east}"), "4:1", "one document"),
        (format!("{east}- name: east\n"), "3:9", "matches first"),
        (TWO.into(), "3:10", "matches no context"),
        (east.replace("eu", "no"), "2:33", "put it in quotes"),
        (with("select: region=us"), "4:11", "matches no cluster"),
        (with("select: regoin!=us"), "4:11", "no cluster has the label"),
        (with("select: region is eu"), "4:11", "not a selector"),
        (with("select: !region"), "4:", "in quotes"),
        (with("select: ! region"), "4:", "in quotes"),
        (with("select: !region,a=b"), "4:11", "in quotes"),
        (with("select: *"), "4:11", "in quotes"),
        (with("{select: region=eu,a=b}"), "4:", "with a comma in quotes"),
        (with("select: {region: eu}"), "4:11", "such as \"region=eu\""),
        (with("{select: region, images: {web: 'web:'}}"), "4:34", "empty tag"),
        (with("{select: region, images: {wbe: ':2'}}"), "4:34", "no container has"),
        (with("{select: region, images: [{name: web, newTag: 1.10}]}"), "4:49", "put it in quotes"),
        (
            with("{select: region, images: [{name: web, newTag: , newName: a}]}"),
            "4:",
            "has no value",
        ),
        (
            with("{select: region, patches: [{target: Deployment, labelSelector: , merge: {}}]}"),
            "4:",
            "has no value",
        ),
        (
            with("{select: region, patches: [{labelSelector: a=b, merge: {}}]}"),
            "4:46",
            "hits no object",
        ),
        (stage("{name: a, at_once: 0}"), "4:22", "from 1"),
        (stage("{name: a, at_once: }"), "4:", "has no value"),
        (stage("{name: a, atOnce: 1, at_once: 2}"), "4:24", "once more"),
        (
            patch("Deployment/web", "{metadata: {annotations: {$patch: delete}}}"),
            "7:46",
            "cannot replace",
        ),
        (patch("Deployment/web", "{kind: StatefulSet}"), "7:19", "cannot replace"),
        (with("{select: region, values: [eu.yaml]}"), "4:29", "for a chart"),
        (format!("{east}stages: []\n"), "3:9", "there is no stage"),
        (format!("{east}stages:\n"), "3:", "there is no stage"),
        (format!("{east}onFailure: pause\n"), "3:12", "there is no stage"),
        (stage("{name: a}\nonFailure: rollback"), "5:12", "rollBackAll"),
        (stage("{select: region}"), "4:3", "needs a `name`"),
        (stage("{name: a, select: region=us}"), "4:21", "matches no cluster"),
        (stage("{name: a, select: }"), "4:", "has no value"),
        (stage("{name: a, approve: true}"), "4:13", "unknown key"),
        (stage("{name: a, approval: maybe}"), "4:23", "true or false"),
        (stage("{name: a, soak: 10}"), "4:19", "with its unit"),
        (stage("{name: a, atOnce: 0}"), "4:21", "from 1"),
        (stage("{name: a, maxFailures: 101%}"), "4:26", "to 100%"),
        (stage("{name: a, separateApprover: true}"), "4:31", "needs `approval: true`"),
        (stage("{name: a}\n- {name: b}"), "5:3", "earlier stages have all"),
        (stage("{name: a}\n- {name: a}"), "5:10", "rename one"),
        (stage("{name: a, checks: [{name: b, query: up, min: 1}]}"), "4:22", "needs a Prometheus"),
        (format!("{east}prometheus: {{service: prometheus}}"), "3:23", "NAMESPACE/NAME:PORT"),
        (format!("{east}prometheus: {{url: 'http://m.test', token: a}}"), "3:36", "unknown key"),
        (format!("{east}prometheus: {{url: 'http://m.test:9o90'}}"), "3:19", "must be a number"),
        (check("name: b, query: up"), "6:5", "needs `min`, `max` or both"),
        (check("name: b, query: up, max: 1%"), "6:31", "without a unit"),
        (check("name: b, query: up, min: 0, max: "), "6:", "has no value"),
        (check("name: b, query: up, min: 2, max: 1"), "6:31", "above `max`"),
        (check("name: b, query: up, max: 1, onNoData: ok"), "6:44", "wait, pass or fail"),
        (check("name: b, query: 'rate(a[$step])', max: 1"), "6:22", "no duration"),
        (
            check("name: b, query: 'a{z=\"${{ cluster.labels.zone }}\"}', max: 1"),
            "6:22",
            "has no label \"zone\"",
        ),
        (
            check("name: b, query: up, max: 1}\n  - {name: b, query: up, max: 1"),
            "7:12",
            "rename one",
        ),
        (patch("web", "{}"), "6:13", "KIND/NAME"),
        (patch("Deployment/prod/web", "{}"), "6:13", "did you mean \"Deployment/shop/web\""),
        (patch("Deployment/web", "{metadata: {name: x}}"), "7:30", "cannot replace"),
        (patch("Deployment/web", "{metadata: {labels: 1}}"), "7:32", "must be a map"),
        (patch("Deployment/web", "{data: {password: planted, $patch: x}}"), "7:47", "only for"),
    ] {
        user.write("fleet.yaml", &fleet);
        let output =
            user.run("switchyard deploy -f web.yaml --name shop --fleet fleet.yaml --yes").await;
        assert!(
            !output
                .ends(2, &[])
                .notes(&[&format!("fleet.yaml:{place}"), part])
                .err
                .contains("planted"),
            "{output:?}"
        );
    }
    user.write("fleet.yaml", &patch("Deployment/web", "{spec: {replica: 6}}"));
    user.run("switchyard validate -f web.yaml --fleet fleet.yaml --strict")
        .await
        .ends(2, &[])
        .notes(&["fleet.yaml:7:", "replicas"]);
    user.run("switchyard diff -f web.yaml --name shop --fleet fleet.yaml --context west")
        .await
        .ends(2, &[])
        .notes(&["not in the fleet"]);
    assert_eq!(proxy.count(|_| true), 0);

    user.write("fleet.yaml", &examples("docs/reference/fleet-file.md", "yaml")[0]);
    user.run("switchyard validate -f web.yaml --fleet fleet.yaml --strict")
        .await
        .ends(0, &["on canary, prod-eu-*, prod-us-*"]);
    // The stage has no soak of its own, and gets that which the range of its query needs.
    user.write(
        "fleet.yaml",
        &examples("docs/reference/fleet-file.md", "yaml")[0].replace("soak: 10m", ""),
    );
    let planned = user.run("switchyard plan -f web.yaml --fleet fleet.yaml --context canary").await;
    planned.ends(0, &["soak 3m, checks errors", "all stages are rolled back"]);
}

/// Returns a user of both real clusters, and a line that prints `data` of the ConfigMap `one` on
/// each.
async fn on_both(namespace: &str) -> (User, String) {
    let user =
        User::new(&Sandbox::shared().await.unwrap().control_plane().kubeconfig().to_string());
    user.install(Tool::Kubectl, "kubectl").await;
    (
        user,
        format!(
            "for it in east west; do kubectl --context $it -n {namespace} get configmap one -o \
             jsonpath='{{.data.mode}};'; done"
        ),
    )
}

/// Returns a user of the scripted clusters east and west, and their proxies.
async fn on_scripted() -> (User, [Proxy; 2]) {
    let clusters = [scripted("east").await, scripted("west").await];
    let kubeconfig = clusters[0].kubeconfig().merge(clusters[1].kubeconfig());
    (User::new(&kubeconfig.to_string()), clusters)
}

/// Returns `data.mode` of a ConfigMap on each scripted cluster, or `absent`.
fn modes(clusters: &[Proxy; 2], namespace: &str, name: &str) -> [String; 2] {
    let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
    clusters.each_ref().map(|cluster| match cluster.scripted().get(&path) {
        Some(config_map) => config_map["data"]["mode"].as_str().unwrap().to_owned(),
        None => "absent".to_owned(),
    })
}

#[tokio::test]
async fn each_cluster_keeps_its_overrides_through_diff_prune_and_rollback() {
    let (user, modes) = on_both("fleet").await;
    let fleet = |mode: &str| {
        format!(
            "{TWO}overrides:\n- {{select: region=us, patches: [{{target: ConfigMap/one, \
             merge: {{data: {{mode: {mode}}}}}}}]}}"
        )
    };
    let run = async |line: &str| {
        user.run(&format!("switchyard {line} --fleet fleet.yaml --name fleet -n fleet")).await
    };
    user.write("fleet.yaml", &fleet("first"));
    user.write(
        "app.yaml",
        &format!("{}---\n{}", config_map("one", "plain"), config_map("two", "plain")),
    );
    run("deploy -f app.yaml --create-namespace --yes").await.ends(0, &["4 created"]);
    user.run(&modes).await.ends(0, &["plain;first;"]);
    run("diff -f app.yaml").await.ends(0, &[]);

    user.write("fleet.yaml", &fleet("second"));
    run("diff -f app.yaml --context east").await.ends(0, &[]);
    run("diff -f app.yaml").await.ends(1, &["second"]);
    user.write("app.yaml", &config_map("one", "plain"));
    run("deploy -f app.yaml --prune --yes").await.ends(0, &["2 deleted"]);
    user.run(&modes).await.ends(0, &["plain;second;"]);
    user.run("switchyard rollback --name fleet --context east,west --yes").await.ends(0, &[]);
    user.run(&modes).await.ends(0, &["plain;first;"]);
    run("undeploy --yes").await.ends(0, &[]);
    assert_eq!(user.run(&modes).await.out, "");
}

#[tokio::test]
async fn values_of_an_override_lie_between_those_of_files_and_of_set() {
    let (user, clusters) = on_scripted().await;
    user.install(Tool::Helm, "helm").await;
    let template = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: one}\n\
                    data:\n  mode: {{ .Values.a }}-{{ .Values.b }}\n";
    user.chart(&[
        ("templates/one.yaml", template),
        (
            "../env/fleet.yaml",
            &format!("{TWO}overrides: [{{select: region=us, values: ['us,ca.yaml']}}]"),
        ),
    ]);
    user.write("all.yaml", "a: all");
    let deploy = "switchyard deploy --chart chart --values all.yaml --set b=set --fleet \
                  env/fleet.yaml --name fleet-chart -n fleet-chart --create-namespace -y";
    user.run(deploy)
        .await
        .ends(2, &[])
        .notes(&["env/fleet.yaml:4:", "cannot read ./env/us,ca.yaml"]);
    user.write("env/us,ca.yaml", "{a: us, b: us}");
    user.run(deploy).await.ends(0, &[]);
    assert_eq!(modes(&clusters, "fleet-chart", "one"), ["all-set", "us-set"]);
}

#[test]
fn clusters_come_in_the_order_of_entries_and_then_of_numbers() {
    let file = b"clusters: [{name: 'us-*'}, {name: 'eu-*'}]";
    let fleet = Fleet::read("fleet.yaml", file, &Budget::of_document(file.len())).ok().unwrap();
    let contexts = ["eu-10", "eu-9", "eu-9b", "other", "us-1"].map(String::from);
    assert_eq!(fleet.members(&contexts).ok().unwrap(), ["us-1", "eu-9", "eu-9b", "eu-10"]);
}

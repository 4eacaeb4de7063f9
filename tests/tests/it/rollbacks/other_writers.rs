//! Seeded histories in which somebody scales, edits and annotates objects during a run that is then
//! rolled back. Afterwards each field that the run has changed is as before, and every other field
//! is as the third party has left it.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Fault, Gate, Rule, Seen},
    harness::{
        objects::{documents, with, workload},
        random::Rng,
        seeds::seeds,
        team::Team,
        wait::eventually,
    },
};

/// A field that a version may declare: the kind of its object, its keys, and its values. A key such
/// as `env=A` selects the item with that name.
type Field = (&'static str, &'static str, [&'static str; 4]);

const REPLICAS: Field = ("Deployment", "spec replicas", ["2", "3", "0", "4"]);
const TEXTS: [&str; 4] = [r#""a""#, r#""b""#, r#""c""#, r#""d""#];
const FIELDS: [Field; 11] = [
    REPLICAS,
    ("Deployment", "spec revisionHistoryLimit", ["3", "4", "5", "6"]),
    ("Deployment", "spec strategy rollingUpdate maxSurge", ["1", "2", "3", "4"]),
    ("Deployment", "metadata annotations owner", TEXTS),
    ("Deployment", "spec template metadata annotations restarted", TEXTS),
    ("Deployment", "spec template spec containers=c workingDir", TEXTS),
    ("Deployment", "spec template spec containers=c env=A value", TEXTS),
    ("Deployment", "spec template spec containers=c env=B value", TEXTS),
    (
        "Deployment",
        "spec template spec containers=c resources requests cpu",
        ["0.001", "0.002", "0.003", "0.004"],
    ),
    ("ConfigMap", "data one", TEXTS),
    ("ConfigMap", "metadata labels team", TEXTS),
];

/// The values of the fields that a version declares.
type Version = BTreeMap<Field, Value>;

/// Returns the place of a field, and creates the way to it.
fn place<'a>(object: &'a mut Value, keys: &str) -> &'a mut Value {
    keys.split(' ').fold(object, |parent, key| {
        let Some((list, name)) = key.split_once('=') else { return &mut parent[key] };
        if parent[list].is_null() {
            parent[list] = json!([]);
        }
        let items = parent[list].as_array_mut().unwrap();
        let position = items.iter().position(|item| item["name"] == name).unwrap_or(items.len());
        items.extend((position == items.len()).then(|| json!({"name": name})));
        &mut items[position]
    })
}

fn value((.., values): Field, index: usize) -> Value {
    serde_json::from_str(values[index]).unwrap()
}

fn objects_of(team: &Team, version: &Version, image: &str) -> [Value; 2] {
    let config = with(&team.object("ConfigMap", "settings"), "data image", image);
    let mut web = workload(&team.object("Deployment", "web"), image, &[&config]);
    web["spec"].as_object_mut().unwrap().remove("replicas");
    let mut objects = [config, web];
    for ((kind, keys, _), value) in version {
        *place(objects.iter_mut().find(|object| object["kind"] == *kind).unwrap(), keys) =
            value.clone();
    }
    objects
}

async fn live_values(team: &Team, objects: &[Value; 2]) -> Version {
    let mut live = [team.live(&objects[0]).await, team.live(&objects[1]).await];
    let mut value = |(kind, keys, _): Field| {
        place(live.iter_mut().find(|one| one["kind"] == kind).unwrap(), keys).clone()
    };
    FIELDS.into_iter().map(|field| (field, value(field))).collect()
}

/// Sets or removes a field as `kubectl edit` does, or as `kubectl scale` and an autoscaler do.
async fn set_field(team: &Team, field: Field, value: &Value) {
    let namespace = &team.id;
    let web = format!("/apis/apps/v1/namespaces/{namespace}/deployments/web");
    let path = match field {
        REPLICAS => format!("{web}/scale"),
        ("Deployment", ..) => web,
        _ => format!("/api/v1/namespaces/{namespace}/configmaps/settings"),
    };
    eventually("an update without a conflict", async || {
        let mut object = team.api.send("GET", &path, &Value::Null).await.unwrap();
        let (parent, key) = field.1.rsplit_once(' ').unwrap();
        let parent = place(&mut object, parent);
        parent[key] = value.clone();
        parent.as_object_mut().unwrap().retain(|_, member| !member.is_null());
        team.api
            .send("PUT", &path, &object)
            .await
            .inspect_err(|code| assert_eq!(*code, 409))
            .is_ok()
    })
    .await;
}

/// Returns what is wrong after the history with this seed.
async fn play(seed: u64) -> Vec<String> {
    let team = Team::new(&format!("third-party-{seed}")).await;
    let mut rng = Rng(seed);
    let mut first = Version::new();
    let mut second = Version::new();
    for field in FIELDS {
        let declared = rng.percent(65).then(|| value(field, 0));
        let next = if rng.percent(65) {
            declared.clone()
        } else {
            rng.percent(65).then(|| value(field, 1))
        };
        first.extend(declared.map(|value| (field, value)));
        second.extend(next.map(|value| (field, value)));
    }
    let [config, web] = &objects_of(&team, &first, "v1");
    team.run_with("deploy", &[config, web]).await.ends(0, &[]);
    let objects = objects_of(&team, &second, "v2");
    let before = live_values(&team, &objects).await;
    let blocker = workload(&team.object("Deployment", "blocker"), "never", &[]);
    let mut running = team
        .start_with("deploy --atomic --timeout 10m", &[&objects[0], &objects[1], &blocker])
        .await;
    running.until("/web  main").await;

    let mut edits = Version::new();
    for field in FIELDS {
        // A field that both change is a conflict, except for the number of replicas.
        if (field == REPLICAS || first.get(&field) == second.get(&field)) && rng.percent(50) {
            let removes = field != REPLICAS && rng.percent(25);
            let edit = if removes { Value::Null } else { value(field, 2 + rng.below(2)) };
            set_field(&team, field, &edit).await;
            edits.insert(field, edit);
        }
    }
    let left = live_values(&team, &objects).await;
    running.interrupt();
    let output = running.end().await;

    let after = live_values(&team, &objects).await;
    let expected =
        |field: &Field| if edits.contains_key(field) { &left[field] } else { &before[field] };
    let wrong = FIELDS.iter().filter(|field| after[*field] != *expected(field));
    let mut wrong: Vec<_> = wrong
        .map(|field| {
            format!("seed {seed}: {} is {}, not {}", field.1, after[field], expected(field))
        })
        .collect();
    if !output.out.contains("cancelled, rolled back in")
        || switchyard_tests::harness::objects::image(&team.live(web).await) != "v1"
    {
        wrong.push(format!("seed {seed}: {}", output.out));
    }
    wrong
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_undoes_the_changes_of_its_run_and_no_others() {
    let wrong = stream::iter(seeds(3, 0..16)).map(play).buffer_unordered(4).concat().await;

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn rollback_sends_no_write_to_a_foreign_object_that_changed_during_the_run() {
    let team = Team::new("rollback-foreign").await;
    let theirs = team.config_map("theirs", "1");
    team.user.write("theirs.yaml", &documents([&theirs].into_iter()));
    team.given("switchyard deploy $ID-other -f theirs.yaml -y").await;
    let proxy = team.use_new_proxy().await;
    let gate = Gate::shut();
    proxy.add(Rule::patch("/configmaps/theirs", Fault::Hold(gate.clone())));
    let is_write = |seen: &Seen| seen.is_write() && seen.path.ends_with("/theirs");

    let objects = [&team.config_map("theirs", "2"), &team.config_map("ours", "2")];
    let (output, ()) = tokio::join!(team.run_with("deploy --atomic", &objects), async {
        proxy.wait_for(1, is_write).await.unwrap();
        team.api.edit(&theirs, json!({"annotations": {"seen": "yes"}})).await;
        gate.open();
    });

    output.ends(4, &["belongs to the deployment"]);
    assert_eq!(proxy.count(is_write), 1, "only the refused apply");
    assert_eq!(team.live(&theirs).await["data"]["value"], "1");
}

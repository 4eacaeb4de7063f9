//! Seeded histories of edits to real fields, beside running controllers. After SUCCEEDED an object
//! equals a fresh deployment of that version, and after a rollback it equals what it was.

mod versions;

use std::collections::BTreeMap;

use anyhow::ensure;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_proto::v1::{OnFailure, Outcome, Verdict};
use switchyard_tests::{
    client::{self, Client},
    harness::{
        api::ClusterApi,
        control_planes::heavy,
        design::design,
        objects::{object, text, with},
        random::Rng,
        request::Request,
        seeds::{has_fixed_seeds, seeds},
    },
    programs::Program,
    sandbox::ControlPlane,
};

use self::versions::{KINDS, Version};

const RUNS: usize = 6;
const OF_OTHERS: &str = "example.com/note";

struct EditFixture {
    api: ClusterApi,
    client: Client,
    kubeconfig: String,
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_equals_a_fresh_deployment_after_a_success_and_what_it_was_after_a_rollback() {
    let _turn = heavy().await;
    let control_plane = ControlPlane::builder().controller_manager().start().await.unwrap();
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor.prepare().start().await.unwrap();
    let fixture = &EditFixture {
        api: control_plane.first().api().await,
        client: Client::connect(&planner.url(), &executor.url()).await.unwrap(),
        kubeconfig: control_plane.first().kubeconfig_admin().to_string(),
    };

    let histories = stream::iter(seeds(2, 0..12)).map(async |seed| {
        fixture.play(seed).await.map_err(|error| format!("seed {seed}: {error:#}"))
    });
    let results: Vec<_> = histories.buffer_unordered(4).collect().await;

    let failed: Vec<_> = results.iter().filter_map(|result| result.clone().err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    let rolled_back: Vec<_> = results.into_iter().flatten().flatten().collect();
    for kind in KINDS {
        assert!(!has_fixed_seeds() || rolled_back.contains(&kind), "no {kind} was rolled back");
    }
}

impl EditFixture {
    /// Returns the kinds that were rolled back.
    async fn play(&self, seed: u64) -> anyhow::Result<Vec<&'static str>> {
        let mut rng = Rng(seed);
        let tag = format!("edits-{seed}");
        let mut deployed = Version::draw(&mut rng);
        let mut rolled_back = Vec::new();
        self.deploy(&tag, &deployed).await?;
        for number in 0..RUNS {
            let next = deployed.edited(&mut rng);
            let noted = rng.one_of(&deployed.objects(&tag)).clone();
            self.api.edit(&noted, json!({"annotations": {OF_OTHERS: number.to_string()}})).await;
            let before = self.state(&tag, &deployed).await;
            let story = || format!("run {number}, from {deployed:?} to {next:?}");
            if rng.percent(50) {
                let outcome = self.fail(&tag, &next).await?;
                for result in &outcome.results {
                    let is_back = result
                        .rolled_back
                        .iter()
                        .all(|target| target.outcome() == Outcome::Succeeded);
                    ensure!(is_back, "{}: {:?}", story(), result.rolled_back);
                }
                let differs = differences(&before, &self.state(&tag, &deployed).await, |_| false);
                ensure!(
                    differs.is_empty(),
                    "{}: was, and is after the rollback: {differs:#?}",
                    story()
                );
                let is_back = |kind: &&str| {
                    outcome.outcomes()[kind.to_lowercase().as_str()] == Outcome::RolledBack
                };
                rolled_back.extend(KINDS.into_iter().filter(is_back));
                continue;
            }
            let fresh = format!("{tag}-{number}");
            self.deploy(&tag, &next).await.map_err(|error| error.context(story()))?;
            self.deploy(&fresh, &next).await?;
            let after = self.state(&tag, &next).await;
            let differs = differences(&self.state(&fresh, &next).await, &after, is_of_one_copy);
            ensure!(differs.is_empty(), "{}: is when fresh, and is here: {differs:#?}", story());
            let uid = format!("/{}/metadata/uid", text(&noted["kind"]));
            let note = format!("/{}/metadata/annotations/{OF_OTHERS}", text(&noted["kind"]));
            ensure!(
                before[&uid] != after[&uid] || after.get(&note) == before.get(&note),
                "{}: the note is lost",
                story()
            );
            deployed = next;
        }
        Ok(rolled_back)
    }

    async fn run(&self, request: Request) -> anyhow::Result<client::Outcome> {
        Ok(self.client.run(request.0, vec![client::kubeconfig("main", &self.kubeconfig)]).await?)
    }

    async fn deploy(&self, tag: &str, version: &Version) -> anyhow::Result<()> {
        let request = Request::of(&design(tag, &version.objects(tag).iter().collect::<Vec<_>>()));
        let outcome =
            self.run(request.options(|options| options.recreate_immutable = true)).await?;
        let reasons: String = outcome.summary.rows.iter().map(|row| row.because.as_str()).collect();
        ensure!(outcome.verdict() == Verdict::Succeeded, "{reasons}");
        Ok(())
    }

    /// Deploys a version with a last component that is refused.
    async fn fail(&self, tag: &str, version: &Version) -> anyhow::Result<client::Outcome> {
        let broken = with(&object("ClusterRole", "broken", ""), "metadata labels !", "x");
        let broken = with(&broken, "dependsOn", KINDS.map(str::to_lowercase).to_vec());
        let request = Request::of(&design(
            tag,
            &version.objects(tag).iter().chain([&broken]).collect::<Vec<_>>(),
        ));
        let outcome = self
            .run(request.options(|options| options.set_on_failure(OnFailure::RollBack)))
            .await?;
        ensure!(outcome.verdict() != Verdict::Succeeded, "the broken component was accepted");
        Ok(outcome)
    }

    /// Returns every value of the objects by its path, without those that change with each write.
    async fn state(&self, tag: &str, version: &Version) -> BTreeMap<String, Value> {
        let mut values = BTreeMap::new();
        for object in version.objects(tag) {
            flatten(
                format!("/{}", text(&object["kind"])),
                self.api.get(&object).await.unwrap(),
                &mut values,
            );
        }
        let changing = [
            "/status",
            "/managedFields",
            "/resourceVersion",
            "/generation",
            "kubernetes.io/revision",
        ];
        values.retain(|path, _| !changing.iter().any(|part| path.contains(part)));
        values
    }
}

/// Reports whether a value is allocated, names its deployment, or is of others.
fn is_of_one_copy(path: &str) -> bool {
    let ends = [
        "/uid",
        "-uid",
        "/namespace",
        "/creationTimestamp",
        "/clusterIP",
        "/clusterIPs/0",
        "odePort",
        OF_OTHERS,
    ];
    ends.iter().any(|end| path.ends_with(end))
        || path.contains("/design.meshery.io/")
        || path.contains("/switchyard.dev/")
}

fn flatten(path: String, value: Value, values: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            map.into_iter()
                .for_each(|(key, value)| flatten(format!("{path}/{key}"), value, values));
        }
        Value::Array(items) if !items.is_empty() => {
            items
                .into_iter()
                .enumerate()
                .for_each(|(ix, item)| flatten(format!("{path}/{ix}"), item, values));
        }
        value => _ = values.insert(path, value),
    }
}

fn differences(
    one: &BTreeMap<String, Value>,
    other: &BTreeMap<String, Value>,
    ignores: fn(&str) -> bool,
) -> Vec<String> {
    let paths = one.keys().chain(other.keys().filter(|path| !one.contains_key(*path)));
    let differing = paths.filter(|path| !ignores(path) && one.get(*path) != other.get(*path));
    differing
        .map(|path| format!("{path}: {} / {}", json!(one.get(path)), json!(other.get(path))))
        .collect()
}

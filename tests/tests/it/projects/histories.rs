//! Seeded histories of a project with two environments, through the command and on a real API
//! server. The machine's own model plays many more, but takes the executor on trust.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};
use serde_json::Value;
use switchyard_tests::harness::{manifests::config_map, seeds::seeds};

use super::{INVALID, ProjectFixture};

const ENVIRONMENTS: [&str; 2] = ["staging", "prod"];
const COMMANDS: usize = 6;

struct Entry {
    name: String,
    environments: &'static [&'static str],
    objects: BTreeSet<String>,
}

/// The uid and the content of each ConfigMap, by its name.
type Objects = BTreeMap<String, (Value, Value)>;

struct History {
    fixture: ProjectFixture,
    entries: Vec<Entry>,
    version: usize,
    state: u64,
}

impl History {
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    fn edit(&mut self) {
        self.version += 1;
        let fresh = format!("n{}", self.version);
        let [one, other] = [(); 2].map(|()| self.below(self.entries.len()));

        match self.below(5) {
            0 | 1 => {
                let moved = self.entries[one].objects.pop_first();
                self.entries[other].objects.extend(moved);
                self.entries[one].objects.insert(fresh);
            }
            2 => self.entries[one].name = fresh,
            3 if self.entries.len() > 2 && one > 0 => drop(self.entries.remove(one)),
            _ => drop(self.entries[one].objects.pop_last()),
        }
    }

    /// Writes the files. With `fails`, the last deployment of each environment is invalid.
    fn write(&self, fails: bool) {
        let mut deployments = Vec::new();
        for Entry { name, environments, objects } in &self.entries {
            let anchor = format!("of-{name}");
            let names = objects.iter().chain([&anchor]);
            let manifests: String =
                names.map(|name| config_map(name, &self.version.to_string())).collect();
            self.fixture.write(&format!("{name}.yaml"), &manifests);
            deployments.push(format!(
                "name: ID-{name}, manifests: {name}.yaml, environments: {environments:?}"
            ));
        }
        if fails {
            self.fixture.write("invalid.yaml", INVALID);
            let first = &self.entries[0].name;
            deployments
                .push(format!("name: ID-invalid, manifests: invalid.yaml, needs: [ID-{first}]"));
        }
        self.fixture
            .project_with_staging(&deployments.iter().map(String::as_str).collect::<Vec<_>>(), "");
    }

    async fn objects(&self) -> Objects {
        let path = format!("/api/v1/namespaces/{}/configmaps", self.fixture.id);
        let list = self.fixture.clusters[0].read(&path).await.unwrap();
        let items = list["items"].as_array().unwrap().iter();
        items
            .filter(|item| item["data"]["mode"].is_string())
            .map(|item| {
                let name = item["metadata"]["name"].as_str().unwrap().to_owned();
                (name, (item["metadata"]["uid"].clone(), item["data"].clone()))
            })
            .collect()
    }

    fn is_declared(&self, object: &str) -> bool {
        let mut entries = self.entries.iter();
        entries
            .any(|entry| entry.objects.contains(object) || object == format!("of-{}", entry.name))
    }

    async fn play_one_command(&mut self) {
        self.edit();
        let fails = self.below(4) == 0;
        self.write(fails);

        let environment = ENVIRONMENTS[self.below(2)];
        let only = format!("--only ID-{}", self.entries[0].name);
        let flags = ["", "--atomic", "--take-ownership", "--take-ownership", &only][self.below(5)];
        let line = format!("deploy -e {environment} --prune --allow-prune-all -y {flags}");

        let before = self.objects().await;
        let output = self.fixture.run(&line).await;
        let after = self.objects().await;

        let context = format!("{}: {line}: {output:?}", self.fixture.id);
        assert!([0, 3, 4].contains(&output.code), "{context}");
        let has_failed = fails && flags != only;
        for (name, (uid, content)) in &before {
            let now = after.get(name);
            if has_failed || self.is_declared(name) {
                assert_eq!(now.map(|(uid, _)| uid), Some(uid), "{name}: {context}");
            }
            if has_failed && flags == "--atomic" {
                assert_eq!(now.map(|(_, content)| content), Some(content), "{name}: {context}");
            }
        }
    }
}

async fn play(seed: u64) {
    let entry = |name: &str, environments| Entry {
        name: name.into(),
        environments,
        objects: ["0", "1"].map(|number| format!("{name}{number}")).into(),
    };
    let entries = vec![
        entry("a", &ENVIRONMENTS[..]),
        entry("b", &ENVIRONMENTS[..1]),
        entry("c", &ENVIRONMENTS[1..]),
    ];
    let fixture = ProjectFixture::new(&format!("project-history-{seed}")).await;
    let mut history = History { fixture, entries, version: 0, state: seed };

    history.write(false);
    for environment in ENVIRONMENTS {
        history.fixture.run(&format!("deploy -e {environment} -y")).await.ends(0, &[]);
    }
    for _ in 0..COMMANDS {
        history.play_one_command().await;
    }

    // An environment can remove a deployment only after the other has taken what has moved there.
    history.write(false);
    for flags in ["--take-ownership", "--prune --allow-prune-all"] {
        for environment in ENVIRONMENTS {
            history.fixture.run(&format!("deploy -e {environment} -y {flags}")).await.ends(0, &[]);
        }
    }
    let left: Vec<_> = history.objects().await.into_keys().collect();
    assert!(left.iter().all(|name| history.is_declared(name)), "seed {seed}: {left:?}");

    for environment in ENVIRONMENTS {
        history.fixture.run(&format!("undeploy -e {environment} -y")).await.ends(0, &[]);
    }
    assert_eq!(history.objects().await, Objects::new(), "seed {seed}");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_declared_is_lost_and_nothing_else_stays() {
    stream::iter(seeds(2, 0..34)).for_each_concurrent(2, play).await;
}

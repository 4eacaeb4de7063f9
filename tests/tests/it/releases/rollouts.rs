//! The rollouts that a release has stored read as they did, and the open ones go on.

use std::collections::BTreeSet;

use futures::future::join_all;
use switchyard_proto::v1::RolloutState;
use switchyard_tests::{
    harness::{
        objects::text,
        recordings::{self, FIRST_VERSION, SECOND_VERSION, STORE, replay},
        repository::read,
        user::User,
    },
    programs::Program,
    sandbox::{Postgres, Sandbox},
};

use super::{since, stubs::Stubs};

/// The first release that has rollouts.
const FIRST: &str = "a56267d";

/// Ends the claims of the executor that was killed, whatever the clock of this machine says.
const EXPIRE: &str =
    "UPDATE runs SET expires = 0 WHERE expires > 0; UPDATE rollout_tasks SET expires = 0";

/// An open rollout of `tests/releases/rollouts.py`, and how it ends.
struct Open {
    case: &'static str,
    /// What a person has to do. Without that, a server goes on by itself, and a command with
    /// `resume`.
    order: Option<&'static str>,
    ends: RolloutState,
}

const OPEN: [Open; 8] = [
    Open { case: "paused", order: Some("resume --retry"), ends: RolloutState::Succeeded },
    Open { case: "awaiting", order: Some("abort --yes"), ends: RolloutState::Aborted },
    Open { case: "checking", order: None, ends: RolloutState::Succeeded },
    Open { case: "deploying", order: None, ends: RolloutState::Succeeded },
    Open { case: "soaking", order: None, ends: RolloutState::Succeeded },
    Open { case: "testing", order: None, ends: RolloutState::Succeeded },
    Open { case: "pruning", order: None, ends: RolloutState::Succeeded },
    Open { case: "going-back", order: None, ends: RolloutState::RolledBack },
];

/// The first release that has checks.
const FIRST_WITH_CHECKS: &str = "406ff50";

/// The rollouts that have waited for Prometheus. Their check allows no errors.
const OPEN_WITH_CHECKS: [Open; 2] = [
    Open { case: "check-soaking", order: None, ends: RolloutState::RolledBack },
    Open { case: "check-repeated", order: None, ends: RolloutState::Succeeded },
];

fn query_of(case: &str) -> String {
    format!(r#"errors{{case="{case}"}}"#)
}

/// The clusters as the rollouts of a command or of a server have left them, and a user who reaches
/// them.
struct Scene {
    user: User,
    namespace: String,
    /// Path of the fixtures, without an extension.
    files: String,
    with_checks: &'static [Open],
    stubs: Stubs,
}

impl Scene {
    async fn restore(release: &str, owner: &str) -> Self {
        let sandbox = Sandbox::shared().await.unwrap();
        let files = format!("tests/releases/{release}/rollouts/{owner}");
        let contexts = [("east", sandbox.east()), ("west", sandbox.west())];
        for (context, cluster) in contexts {
            recordings::restore(cluster, &format!("{files}.{context}.jsonl")).await;
        }

        let has_checks = since(FIRST_WITH_CHECKS).any(|later| later == release);
        let with_checks = if has_checks { &OPEN_WITH_CHECKS[..] } else { &[] };
        let mut user = recordings::user(owner, &contexts).await;
        let stubs = Stubs::start(&mut user).await;
        stubs.set_result(query_of("check-soaking"), 1);
        stubs.set_result(query_of("check-repeated"), 0);

        Self { user, namespace: format!("{owner}-{release}"), files, with_checks, stubs }
    }

    async fn assert_reads_as_recorded(&self) {
        let lines = replay(&self.user, &format!("{}.jsonl", self.files), &[]).await;
        let states: BTreeSet<_> =
            lines[0].json.iter().map(|line| text(&line["rollout"]["state"])).collect();
        assert_eq!(
            states.len(),
            RolloutState::Aborted as usize,
            "a state has no rollout: {states:?}"
        );
    }

    /// Takes all open rollouts to their end. `by_default` is the subcommand for those that need no
    /// order.
    async fn assert_goes_on(&self, by_default: &str) {
        let sandbox = Sandbox::shared().await.unwrap();
        let finish = async |open: &Open| {
            let name = format!("{}-{}", open.case, self.namespace);
            let output = self
                .user
                .run(&format!(
                    "switchyard rollout {} {name} -o json",
                    open.order.unwrap_or(by_default)
                ))
                .await;
            let last = output.json().pop().unwrap_or_default();
            assert_eq!(
                last["status"]["rollout"]["state"],
                open.ends.as_str_name(),
                "{name}: {last}\n{}",
                output.err
            );
            let wanted =
                if open.ends == RolloutState::Succeeded { SECOND_VERSION } else { FIRST_VERSION };
            for cluster in [sandbox.east(), sandbox.west()] {
                assert_eq!(
                    recordings::versions(cluster, &self.namespace, &name).await,
                    wanted,
                    "{name} on {}",
                    cluster.name()
                );
            }
        };
        join_all(OPEN.iter().chain(self.with_checks).map(finish)).await;

        assert_eq!(
            self.stubs.queries(),
            self.with_checks.iter().map(|open| query_of(open.case)).collect()
        );
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollouts_of_a_command_read_as_they_did_and_go_on() {
    for release in since(FIRST) {
        let scene = Scene::restore(release, "command").await;
        recordings::copy_store(&scene.user, &format!("{}.db", scene.files));
        let store = scene.user.folder.path().join(STORE);
        rusqlite::Connection::open(store).unwrap().execute_batch(EXPIRE).unwrap();

        scene.assert_reads_as_recorded().await;
        scene.assert_goes_on("resume --prometheus-config prometheus.yaml").await;
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollouts_of_a_server_read_as_they_did_and_go_on() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    for release in since(FIRST) {
        let mut scene = Scene::restore(release, "server").await;
        let home = scene.user.folder.path().to_owned();
        let key = home.join(format!("{STORE}.key"));
        // A command that reads a store ends its abandoned runs, so the server gets a copy of its
        // own.
        let [to_read, to_serve] =
            [postgres.database().await.unwrap(), postgres.database().await.unwrap()];
        for url in [&to_read, &to_serve] {
            postgres.restore(url, &read(&format!("{}.sql", scene.files))).await.unwrap();
            postgres.sql(url, EXPIRE).await.unwrap();
        }
        scene.user.set("SWITCHYARD_STORE", &to_read);
        scene.user.set("SWITCHYARD_STORE_KEY_FILE", key.to_str().unwrap());
        scene.assert_reads_as_recorded().await;

        let executor = Program::Executor
            .prepare()
            .env("SWITCHYARD_STORE", to_serve)
            .arg("--retention=100years");
        let executor = executor
            .arg("--store-key-file")
            .arg(key)
            .arg("--kubeconfig")
            .arg(home.join(".kube/config"));
        let executor = executor.arg("--prometheus-config").arg(home.join("prometheus.yaml"));
        let executor = scene.stubs.lead_here(executor).start_serving().await.unwrap();
        // Dropping the first user would remove the kubeconfig and the key while the executor needs
        // them.
        let _owner_of_the_files = std::mem::replace(&mut scene.user, User::new(""));
        scene.user.set("SWITCHYARD_EXECUTOR", &executor.url());
        scene.assert_goes_on("watch").await;
    }
}

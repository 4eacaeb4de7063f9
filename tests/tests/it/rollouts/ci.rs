//! The jobs for rollouts in `docs/guides/ci.md`, each on a fresh machine. On real clusters they
//! have the rights that the manual grants.

use switchyard_tests::{
    fleet::KeyFile,
    harness::{
        repository::examples,
        rollouts::{RolloutFixture, fleet, kubeconfig},
        user::{CommandOutput, User},
    },
    sandbox::{Kubeconfig, Postgres},
};

use super::{FIRST, SECOND, SECOND_UNPRUNED, version};

/// What all jobs of a pipeline have in common.
struct Pipeline {
    fixture: RolloutFixture,
    kubeconfig: String,
    key: String,
    /// The URL of its database; without one, the store is a folder.
    database: Option<String>,
}

/// The scripts of the page.
struct Scripts {
    /// What each job begins with.
    start: String,
    deploy: String,
    approve: String,
}

impl Pipeline {
    async fn new(fixture: RolloutFixture, kubeconfig: String, database: Option<String>) -> Self {
        let key = std::fs::read_to_string(KeyFile::random().unwrap().path()).unwrap();
        let pipeline = Self { fixture, kubeconfig, key, database };
        let install =
            "switchyard deploy --name web -n shop -f manifests/ --context a,b,c --wait --yes";
        pipeline.machine("1", "").run(&pipeline.named(install)).await.ends(0, &[]);
        pipeline
    }

    fn named(&self, script: &str) -> String {
        script
            .replace(" web ", &format!(" {} ", self.fixture.name))
            .replace("shop", self.fixture.name)
    }

    fn scripts(&self) -> Scripts {
        let [_, _, key, database, folder, deploy, approve] =
            examples("docs/guides/ci.md", "sh").try_into().unwrap();
        let store = if self.database.is_some() { database } else { folder };
        Scripts {
            start: format!("set -e{key}{store}"),
            deploy: self.named(&deploy),
            approve: self.named(&approve),
        }
    }

    /// Returns a machine with the secrets of the pipeline and a commit. `soak` is a setting of the
    /// first stage.
    fn machine(&self, number: &str, soak: &str) -> User {
        let mut machine = User::new(&self.kubeconfig);
        machine.set("STORE_KEY", self.key.trim());
        machine.set("DATABASE_URL", self.database.as_deref().unwrap_or_default());
        machine.set("VERSION", number);
        std::fs::create_dir(machine.folder.path().join("manifests")).unwrap();
        machine.write("manifests/all.yaml", &version(number));
        machine.write("fleet.yaml", &fleet([soak, "approval: true", ""], "onFailure: rollBackAll"));
        machine
    }

    async fn job(&self, machine: &User, script: &str) -> CommandOutput {
        let output = machine.run(&format!("{}{script}", self.scripts().start)).await;
        assert!(
            !format!("{output:?}").contains(Postgres::PASSWORD)
                && !format!("{output:?}").contains(self.key.trim())
        );
        output
    }

    async fn approve(&self, machine: &User, digest: &str) -> CommandOutput {
        self.job(machine, &format!("DIGEST={digest}{}", self.scripts().approve)).await
    }
}

/// Grants the rights of the manual on each cluster, and returns a kubeconfig that has only them.
async fn grant_rights(fixture: &RolloutFixture) -> String {
    let rights =
        examples("docs/reference/rights.md", "yaml").concat().replace("shop", fixture.name);
    fixture.user.write("rights.yaml", &rights);

    let mut kubeconfig = Kubeconfig::new();
    for cluster in fixture.real_clusters() {
        fixture.kubectl(cluster.name(), "apply -f rights.yaml").await;
        let token = fixture.kubectl(cluster.name(), "create token ci").await;
        kubeconfig = kubeconfig.merge(cluster.kubeconfig_with_token(token.trim()));
    }
    kubeconfig.to_string()
}

/// Restores the artifact of an earlier job.
async fn restore(machine: &User, earlier: &User) {
    machine
        .run(&format!("cp -R {}/rollout-store .", earlier.folder.path().display()))
        .await
        .ends(0, &[]);
}

#[track_caller]
fn digest_in(output: &CommandOutput) -> &str {
    assert!(!format!("{output:?}").contains("warning"), "{output:?}");
    output.ends(0, &["awaiting approval", "--digest"]).out.split_whitespace().last().unwrap()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn jobs_pass_a_folder_on_and_start_anew_if_it_is_lost() {
    let fixture = RolloutFixture::new("ci-folder").await;
    let access = grant_rights(&fixture).await;
    let pipeline = Pipeline::new(fixture, access, None).await;
    let deploy = pipeline.scripts().deploy;
    let machine = || pipeline.machine("2", "soak: 1s");

    let lost = pipeline.job(&machine(), &deploy).await;
    lost.notes(&["/rollout-store/runs.db* must survive", "the same key"]);
    pipeline.approve(&machine(), digest_in(&lost)).await.ends(1, &[]).notes(&["does not exist"]);
    let without_store = machine().run("switchyard rollout approve ci-folder --yes").await;
    without_store.ends(3, &[]).notes(&["only in the store in which it was started"]);

    let first = machine();
    let started = pipeline.job(&first, &deploy).await;
    assert_eq!(pipeline.fixture.contents().await, [SECOND_UNPRUNED, FIRST, FIRST]);
    let second = machine();
    restore(&second, &first).await;
    let approved = pipeline.approve(&second, digest_in(&started)).await;
    assert!(!approved.ends(0, &["succeeded"]).err.contains("must survive"), "{}", approved.err);
    assert_eq!(pipeline.fixture.contents().await, [SECOND; 3]);

    let with_old_copy = machine();
    restore(&with_old_copy, &first).await;
    pipeline
        .approve(&with_old_copy, digest_in(&started))
        .await
        .ends(1, &["unknown", "old copy", "paused"]);
    assert_eq!(pipeline.fixture.contents().await, [SECOND; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn jobs_share_a_database_and_one_that_is_cancelled_or_killed_is_repeated() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    let fixture = RolloutFixture::scripted("ci-database").await;
    let access = kubeconfig(&fixture.proxies);
    let pipeline = Pipeline::new(fixture, access, Some(postgres.database().await.unwrap())).await;
    let Scripts { start, deploy, .. } = pipeline.scripts();
    let machine = |number| pipeline.machine(number, "soak: 8s");
    let begin = async |machine: &User| {
        // The command takes the place of the shell, so that it gets the signals.
        let command = deploy.split("||").next().unwrap().trim();
        let short_claims =
            "export SWITCHYARD_TEST_LEASE_HELD_FOR=6 SWITCHYARD_TEST_LEASE_RENEWAL=1";
        machine.write("job.sh", &format!("{start}{short_claims}\nexec {command}"));
        let mut running = machine.start("sh job.sh").await;
        running.until("a soaking").await;
        running
    };

    let first = machine("2");
    let cancelled = begin(&first).await;
    cancelled.interrupt();
    cancelled.end().await.ends(130, &["stays open in the database"]);
    let second = machine("2");
    begin(&second).await.kill().await;
    let repeated = pipeline.job(&machine("2"), &deploy).await;
    repeated.notes(&["joins it", "and is running"]);

    pipeline
        .job(&machine("3"), &deploy)
        .await
        .ends(1, &[])
        .notes(&["was started with other input"]);
    assert_eq!(pipeline.fixture.contents().await, [SECOND_UNPRUNED, FIRST, FIRST]);
    pipeline.approve(&machine("2"), digest_in(&repeated)).await.ends(0, &["succeeded"]);
    assert_eq!(pipeline.fixture.contents().await, [SECOND; 3]);
    assert_eq!(
        pipeline.job(&machine("2"), "switchyard rollout list -o json").await.json().len(),
        1
    );
}

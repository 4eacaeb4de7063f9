//! Seeded histories with a real operator: an install, upgrades that break it, their repairs, and an
//! undeploy. The laws:
//!
//! - One command repairs every fault. Helm needs up to two runs for some of them.
//! - After a run that has waited and succeeded, every kind can be read and no pod crashes.
//! - A claim that is marked to be kept outlasts everything, with its owners and their operator.
//! - Nothing is left Terminating.

mod history;
mod version;

use std::{cell::RefCell, fmt::Write as _, panic::AssertUnwindSafe};

use futures::{FutureExt as _, StreamExt as _, stream};
use switchyard_tests::{
    harness::{seeds::seeds, user::CommandOutput},
    sandbox::{Image, Node, Tool, Toolbox},
};
use tokio::time::Instant;

use self::{
    history::{API_VERSIONS, BadDay, Fault, History, Layout, Repair, Upgrade},
    version::{IMAGE, Version, group},
};
use crate::{objects::manifests, team::NodeTeam};

/// Number of histories that share the node at a time.
const AT_ONCE: usize = 4;
/// Flags of a run that has to succeed.
const PATIENTLY: &str = "--wait --timeout 3m";

/// One history in a namespace of its own.
struct Play {
    team: NodeTeam,
    history: History,
    /// The commands so far, with their output.
    transcript: RefCell<String>,
}

/// The numbers of the versions that the cluster has.
#[derive(Debug, PartialEq, Eq)]
struct Deployed {
    operator: usize,
    settings: usize,
    database: usize,
}

impl Play {
    async fn whole_history(&self) {
        self.write_version(1, None);
        self.deploy(PATIENTLY).await.ends(0, &[]);
        self.assert_works().await;
        assert_eq!(self.deployed().await, Deployed::all(1));
        let claim = self.claim().await;

        for (day, bad_day) in self.history.bad_days.iter().enumerate() {
            self.break_and_repair(*bad_day, 2 + 2 * day).await;
            assert_eq!(self.claim().await, claim);
        }

        if self.history.keeps_claim {
            self.undeploy().await.ends(4, &["orders, which is kept, and needs its operator"]);
            self.assert_readable().await;
            assert_eq!(self.claim().await, claim);
            self.run("kubectl annotate pvc orders switchyard.dev/keep-").await.ends(0, &[]);
        }

        self.undeploy().await.ends(0, &[]);
        self.assert_gone().await;
    }

    /// Deploys the version with this number and a fault, and gets back to one that works.
    async fn break_and_repair(&self, BadDay { fault, upgrade, repair }: BadDay, number: usize) {
        let before = self.deployed().await;
        self.write_version(number, Some(fault));

        // The timeout of an atomic upgrade also has to suffice for its rollback.
        let upgraded = self
            .deploy(match upgrade {
                Upgrade::Plain => "--timeout 15s",
                Upgrade::Waiting => "--wait --timeout 15s",
                Upgrade::Atomic => "--atomic --timeout 45s",
            })
            .await;

        if upgraded.code == 0 && upgrade != Upgrade::Plain {
            assert!(!fault.crashes_a_pod(), "the upgrade has succeeded");
            self.assert_readable().await;
        }
        if upgraded.code != 0 && upgrade == Upgrade::Atomic {
            self.assert_works().await;
            assert_eq!(self.deployed().await, before);
            return;
        }

        match repair {
            Repair::Rollback => self.roll_back(fault, before).await,
            Repair::NewVersion => {
                self.write_version(number + 1, None);
                self.deploy(PATIENTLY).await.ends(0, &[]);
                self.assert_works().await;
                assert_eq!(self.deployed().await, Deployed::all(number + 1));
            }
        }
    }

    /// Rolls back the deployment that has the fault.
    async fn roll_back(&self, fault: Fault, before: Deployed) {
        let name = match (self.history.layout, fault) {
            (Layout::OneDeployment, _) => "all",
            (Layout::Project, Fault::WrongSettings) => "application",
            (Layout::Project, _) => "operator",
        };
        let namespace = &self.team.namespace;

        let line = format!("switchyard rollback {namespace}-{name} -n {namespace} -y {PATIENTLY}");
        self.run(&line).await.ends(0, &[]);

        self.assert_works().await;
        let after = self.deployed().await;
        if name != "application" {
            assert_eq!(after.operator, before.operator);
        }
        if name != "operator" {
            assert_eq!((after.settings, after.database), (before.settings, before.database));
        }
    }

    fn write_version(&self, number: usize, fault: Option<Fault>) {
        let Self { team, history, .. } = self;
        let namespace = &team.namespace;
        let version = Version { history, namespace, number, fault };
        team.write("operator.yaml", &manifests(&version.operator()));
        team.write("application.yaml", &manifests(&version.application()));

        let project = format!(
            "name: {namespace}\n\
             environments: {{prod: {{clusters: [{{name: {context}}}]}}}}\n\
             defaults: {{namespace: {namespace}}}\n\
             deployments:\n\
             - {{name: {namespace}-operator, manifests: operator.yaml}}\n\
             - {{name: {namespace}-application, manifests: application.yaml, \
                 needs: [{namespace}-operator]}}\n",
            context = Node::CONTEXT
        );
        if history.layout == Layout::Project {
            team.write("switchyard.yaml", &project);
        }
    }

    async fn deploy(&self, flags: &str) -> CommandOutput {
        let input = match self.history.layout {
            Layout::OneDeployment => {
                format!("{}-all -f operator.yaml -f application.yaml", self.team.namespace)
            }
            Layout::Project => String::new(),
        };
        self.run(&format!("switchyard deploy {input} -y {flags}")).await
    }

    async fn undeploy(&self) -> CommandOutput {
        let name = match self.history.layout {
            Layout::OneDeployment => format!("{}-all", self.team.namespace),
            Layout::Project => String::new(),
        };
        self.run(&format!("switchyard undeploy {name} -y --timeout 3m")).await
    }

    async fn assert_readable(&self) {
        let group = group(&self.team.namespace);
        let databases = API_VERSIONS.map(|version| format!("databases.{version}.{group}"));

        // A list may come from the API server's cache, and a read does not.
        let kinds = format!("{},shards.{group},tickets.{group}", databases.join(","));
        let line = format!("kubectl get {kinds} -o name && kubectl get {kinds} orders -o name");
        self.run(&line).await.ends(0, &[]);
    }

    async fn assert_works(&self) {
        self.assert_readable().await;

        // No run can tell when the API server calls the new address of a webhook, if no write of
        // its own depends on that.
        let group = group(&self.team.namespace);
        let patch = r#"'{"spec": {"tier": null}}'"#;
        let write = format!(
            "kubectl patch databases.{group} orders --type merge -p {patch} --dry-run=server -o \
             jsonpath={{.spec.tier}}"
        );
        self.team.until(&write, &["standard"]).await;
        self.run("kubectl rollout status deployment --timeout 2m").await.ends(0, &[]);
    }

    async fn assert_gone(&self) {
        let namespace = &self.team.namespace;
        let group = group(namespace);

        let cluster_wide = format!(
            "kubectl get --ignore-not-found -o name crd/databases.{group} crd/shards.{group} \
             crd/tickets.{group} validatingwebhookconfiguration/{namespace} \
             mutatingwebhookconfiguration/{namespace} deployment/operator deployment/web"
        );
        assert_eq!(self.run(&cluster_wide).await.ends(0, &[]).out, "");

        self.run("kubectl wait --for delete --timeout 3m pvc/orders").await.ends(0, &[]);
        self.run(&format!("kubectl delete namespace {namespace} --timeout 3m")).await.ends(0, &[]);
    }

    async fn deployed(&self) -> Deployed {
        let number = async |object: &str, path: &str| {
            let read = self.team.run(&format!("kubectl get {object} -o jsonpath={{{path}}}")).await;
            read.ends(0, &[]).out.parse().unwrap()
        };
        let database = format!("databases.v1.{}/orders", group(&self.team.namespace));

        Deployed {
            operator: number("configmap/operator", ".data.VERSION").await,
            settings: number("configmap/web", ".data.VERSION").await,
            database: number(&database, ".spec.size").await,
        }
    }

    /// Returns the uid of the claim, and when it was deleted.
    async fn claim(&self) -> String {
        let line =
            "kubectl get pvc orders -o jsonpath={.metadata.uid}{.metadata.deletionTimestamp}";
        self.run(line).await.ends(0, &[]).out.clone()
    }

    async fn run(&self, line: &str) -> CommandOutput {
        let began = Instant::now();
        let output = self.team.run(line).await;

        let CommandOutput { code, out, err } = &output;
        let seconds = began.elapsed().as_secs();
        let mut transcript = self.transcript.borrow_mut();
        writeln!(transcript, "$ {line}\n{out}{err}(exit code {code} after {seconds} s)").unwrap();
        output
    }
}

impl Deployed {
    fn all(number: usize) -> Self {
        Self { operator: number, settings: number, database: number }
    }
}

/// Plays a history, and returns its seed if it breaks a law.
async fn play(node: &Node, seed: u64) -> Option<u64> {
    let team = NodeTeam::new(node, &format!("seed-{seed}")).await;
    let play = Play { team, history: History::of(seed), transcript: RefCell::default() };

    let result = AssertUnwindSafe(play.whole_history()).catch_unwind().await;

    if result.is_err() {
        play.run("kubectl get pods; kubectl logs -l app=operator --tail 10").await;
    }
    println!("seed {seed}: {:?}\n{}", play.history, play.transcript.borrow());
    result.is_err().then_some(seed)
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn broken_operator_is_repaired_by_one_command_and_leaves_nothing_behind() {
    if Node::skips_test() {
        return;
    }

    // Not the shared node: a broken conversion webhook holds up the garbage collector and the
    // deletion of namespaces in the whole cluster.
    let node = Node::start().await.unwrap();
    let tools = Toolbox::get(&[Tool::Operator]).await.unwrap();
    let program = tools.path(Tool::Operator).unwrap();
    node.import(&Image::of_program(IMAGE, program, "65532").unwrap()).unwrap();

    let plays = stream::iter(seeds(1, 0..8)).map(|seed| play(&node, seed));
    let results: Vec<Option<u64>> = plays.buffer_unordered(AT_ONCE).collect().await;

    let failed: Vec<u64> = results.into_iter().flatten().collect();
    assert!(failed.is_empty(), "the seeds {failed:?} break a law");
}

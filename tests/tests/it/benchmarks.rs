//! A short version of `cargo compare` that checks countable figures. Times are not asserted.

mod instructions;

use std::{
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, ensure};
use switchyard_proto::v1;
use switchyard_tests::{
    client::{self, Client},
    programs::{self, Program},
    sandbox::{Cluster, ControlPlane, Folder, audit},
    work::{Shape, Work},
};

const OBJECTS: usize = 200;
const ROUNDS: usize = 2;
/// Most requests of a run in addition to its writes, for example for version and discovery.
const ONCE: usize = 12;
/// User name of the executor on the API server.
const USER: &str = "comparison";

/// One PATCH per component and nothing else that grows with their number; none for unchanged
/// objects.
#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn component_costs_one_request_and_a_run_at_most_a_dozen_more() -> anyhow::Result<()> {
    let control_plane = ControlPlane::builder().audit().start().await?;
    let cluster = control_plane.first();
    let admin = cluster.client().await?;
    let folder = Folder::new("compare-in-short")?;
    let kubeconfig = cluster.kubeconfig_for(USER, &["system:masters"])?.to_string();
    // The baseline uses another user, so that the audit log distinguishes the requests.
    let file = folder.write("kubeconfig", &cluster.kubeconfig_admin().to_string())?;
    let planner = Program::Planner.prepare().start().await?;
    let executor = Program::Executor.prepare().start().await?;
    let client = Client::connect(&planner.url(), &executor.url()).await?;
    for round in 0..ROUNDS {
        let work =
            Work { namespace: format!("floor-{round}"), objects: OBJECTS, shape: Shape::Flat };
        work.prepare(&admin).await?;
        let objects = folder.write("objects", &work.lines())?;
        let before = patches(cluster).await?;
        baseline(&objects, &file).await?;
        assert_eq!(patches(cluster).await? - before, OBJECTS as u64, "PATCHes of the floor");
        work.verify(&admin).await?;
        work.clear(&admin).await?;

        let work =
            Work { namespace: format!("switchyard-{round}"), objects: OBJECTS, shape: Shape::Fan };
        work.prepare(&admin).await?;
        for (again, change) in [(false, v1::Change::Created), (true, v1::Change::Unchanged)] {
            let before = (patches(cluster).await?, asked(cluster)?);
            let access = vec![client::kubeconfig(cluster.name(), kubeconfig.as_str())];
            let outcome =
                client.run(client::deploy(work.design(), &[cluster.name()]), access).await?;
            assert_eq!(outcome.verdict(), v1::Verdict::Succeeded);
            assert_eq!(
                outcome.targets().filter(|target| target.change() == change).count(),
                OBJECTS,
                "{change:?}"
            );
            let needed = if again { 0 } else { OBJECTS };
            let patched = patches(cluster).await? - before.0;
            assert_eq!(
                patched, needed as u64,
                "PATCHes for {OBJECTS} components, round {round}, again: {again}"
            );
            let asked = asked(cluster)? - before.1;
            ensure!(asked >= needed, "the audit log holds {asked} of at least {needed} requests");
            ensure!(
                asked - needed <= ONCE,
                "{} requests beside the PATCHes, more than {ONCE}",
                asked - needed
            );
            work.verify(&admin).await?;
        }
        work.clear(&admin).await?;
    }
    planner.stop().await;
    executor.stop().await;
    Ok(())
}

/// A component costs the API server as much as a bare PATCH. This is measured by allocations, which
/// vary by a few percent. A `traceparent` marked as sampled, although nobody records it, would cost
/// a fifth more.
#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn component_costs_the_api_server_what_a_bare_patch_does() -> anyhow::Result<()> {
    /// Enough objects to make the fixed costs of a run negligible.
    const OBJECTS: usize = 1000;
    let _turn = switchyard_tests::harness::control_planes::heavy().await;
    let control_plane = ControlPlane::builder().start().await?;
    let cluster = control_plane.first();
    let admin = cluster.client().await?;
    let folder = Folder::new("compare-allocations")?;
    let kubeconfig = cluster.kubeconfig_admin().to_string();
    let file = folder.write("kubeconfig", &kubeconfig)?;
    let planner = Program::Planner.prepare().start().await?;
    let executor = Program::Executor.prepare().start().await?;
    let client = Client::connect(&planner.url(), &executor.url()).await?;
    // Built before the measurement.
    programs::baseline().await?;

    let work = Work { namespace: "floor".to_owned(), objects: OBJECTS, shape: Shape::Flat };
    work.prepare(&admin).await?;
    let objects = folder.write("objects", &work.lines())?;
    let before = allocations(cluster).await?;
    baseline(&objects, &file).await?;
    let bare = allocations(cluster).await? - before;
    work.verify(&admin).await?;

    let work = Work { namespace: "switchyard".to_owned(), objects: OBJECTS, shape: Shape::Flat };
    work.prepare(&admin).await?;
    // Planned before the measurement, since an idle API server allocates too.
    let plan = client.plan(client::deploy(work.design(), &[cluster.name()])).await?;
    let before = allocations(cluster).await?;
    let access = vec![client::kubeconfig(cluster.name(), kubeconfig.as_str())];
    let outcome = client.execute(plan, access).await?.finish().await?;
    let ours = allocations(cluster).await? - before;
    assert_eq!(outcome.verdict(), v1::Verdict::Succeeded);
    work.verify(&admin).await?;

    let each = |all: f64| all / OBJECTS as f64;
    ensure!(
        each(bare) > 500.0,
        "{} allocations for a PATCH: that is not what an API server does",
        each(bare)
    );
    ensure!(
        ours <= 1.1 * bare,
        "a component costs the API server {:.0} allocations, a bare PATCH {:.0}",
        each(ours),
        each(bare)
    );
    planner.stop().await;
    executor.stop().await;
    Ok(())
}

/// `cargo compare apps` with a custom resource that comes before its CRD and its Namespace, and
/// with text that Helm would take for a template. Flux is left out, because no other test needs its
/// long build.
#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn application_is_deployed_by_each_contestant_and_its_patches_are_counted()
-> anyhow::Result<()> {
    const OBJECTS: &str = "\
apiVersion: shop.example/v1
kind: Shelf
metadata: {name: top, namespace: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: alert}
data: {text: '{{ $value }}'}
";
    const SETUP: &str = "\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Shelf, plural: shelves}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
";
    let _turn = switchyard_tests::harness::control_planes::heavy().await;
    let folder = Folder::new("compare-apps")?;
    let out = Folder::new("compare-out")?;
    std::fs::create_dir_all(folder.path().join("shop/setup"))?;
    folder.write("shop/objects.yaml", OBJECTS)?;
    folder.write("shop/setup/all.yaml", SETUP)?;
    folder.write("left-out.yaml", "no manifest")?;
    let mut compare = tokio::process::Command::new(env!("CARGO_BIN_EXE_compare"));
    compare.arg("apps").arg(folder.path()).arg("--out").arg(out.path());
    compare.args(["--rounds", "1", "--apps", "shop", "--only", "switchyard,kubectl,helm"]);

    let output = compare.env("SWITCHYARD_SANDBOX_CLI", programs::command().await?).output().await?;

    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{log}");
    let samples: Vec<serde_json::Value> =
        serde_json::from_slice(&std::fs::read(out.path().join("apps.json"))?)?;
    let counts = samples.iter().map(|sample| {
        (
            sample["who"].as_str(),
            sample["deployed"]["objects"].as_u64(),
            sample["deployed"]["patches"].as_f64(),
        )
    });
    // Helm does not upgrade CRDs.
    let expected = [("switchyard", 0.0), ("kubectl", 4.0), ("helm", 3.0)];
    assert_eq!(
        counts.collect::<Vec<_>>(),
        expected.map(|(who, patches)| (Some(who), Some(4), Some(patches))),
        "{log}"
    );
    assert!(String::from_utf8_lossy(&output.stdout).contains("shop, 4 objects"));
    Ok(())
}

/// Runs the baseline with the objects.
async fn baseline(objects: &Path, kubeconfig: &Path) -> anyhow::Result<()> {
    let mut baseline = Command::new(programs::baseline().await?);
    let status = baseline.arg(objects).arg("64").arg(kubeconfig).stdout(Stdio::null()).status()?;
    ensure!(status.success(), "the floor ended with {status}");
    Ok(())
}

async fn allocations(cluster: &Cluster) -> anyhow::Result<f64> {
    Ok(cluster.metrics().await?.sum("go_memstats_mallocs_total", &[]))
}

async fn patches(cluster: &Cluster) -> anyhow::Result<u64> {
    Ok(cluster.metrics().await?.requests("APPLY", "configmaps"))
}

/// Returns the number of the user's requests so far.
fn asked(cluster: &Cluster) -> anyhow::Result<usize> {
    let is_theirs = |event: &audit::Event| event.user.username == USER;
    Ok(cluster
        .audit()
        .context("there is an audit log")?
        .iter()
        .filter(|event| is_theirs(event))
        .count())
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn list_takes_one_request() -> anyhow::Result<()> {
    let _turn = switchyard_tests::harness::control_planes::heavy().await;
    let out = Folder::new("compare-records")?;
    let mut compare = tokio::process::Command::new(env!("CARGO_BIN_EXE_compare"));
    compare
        .arg("records")
        .arg(switchyard_tests::harness::repository::root().join("tests/examples/web.yaml"))
        .arg("--out")
        .arg(out.path());
    compare.args(["--rounds", "1", "--deployments", "3"]);
    let output = compare.env("SWITCHYARD_SANDBOX_CLI", programs::command().await?).output().await?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = std::fs::read_to_string(out.path().join("records.md"))?;
    assert!(text.contains("list of 3 deployments") && text.ends_with("requests: 1\n"), "{text}");
    Ok(())
}

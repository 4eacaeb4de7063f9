//! Cleanup after an executor that was killed.

use std::os::unix::fs::DirBuilderExt as _;

use anyhow::ensure;
use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process};
use switchyard_tests::{
    chart::Serving,
    harness::{
        clusters::namespace_on_both,
        wait::{eventually, wait_for},
    },
};

use super::*;

/// Returns the processes that work below a folder, without zombies.
fn processes_in(folder: &std::path::Path) -> Vec<i32> {
    let folder = folder.canonicalize().unwrap();
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let numbers = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let works_there = |pid: &i32| {
        std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(&folder))
    };
    numbers.filter(works_there).collect()
}

/// Waits until a new executor has cleaned up: it listens as soon as its address is written, and
/// cleans up before its first response.
async fn wait_for_scratch(fixture: &HelmFixture, wanted: impl Fn(&[String]) -> bool) {
    wait_for(async || {
        let files = fixture.scratch();
        ensure!(wanted(&files), "{files:?} is left");
        Ok(())
    })
    .await;
}

/// Helm ends with a killed executor, the release is marked as failed, and the next executor removes
/// the files that are left.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn executor_that_is_killed_leaves_no_helm_no_pending_release_and_no_kubeconfig() {
    let mut fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let hanging = Hanging::begin(&fixture, "charts_killed").await;
    let scratch = fixture.folder.path().join("scratch");
    assert_eq!(processes_in(&scratch).len(), 1, "helm is at work");
    let kept = scratch.join("of-somebody-else");
    std::fs::create_dir(&kept).unwrap();

    let executor = Pid::from_raw(fixture.executor.process().id() as i32).unwrap();
    kill_process(executor, Signal::KILL).unwrap();
    hanging.wait_for(&fixture, "failed").await;
    eventually("helm to end", async || processes_in(&scratch).is_empty()).await;
    assert!(fixture.scratch().len() > 1, "a killed executor cannot remove its folders");

    let helm = real_helm().await;
    let next =
        HelmFixture::executor(fixture.services, &fixture.folder, &fixture.authority).await.unwrap();
    let _next = next.arg("--helm").arg(helm).start().await.unwrap();
    wait_for_scratch(&fixture, |left| left == ["of-somebody-else"]).await;
}

/// A second executor does not touch the folders of one that is running.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn executor_that_starts_leaves_the_folders_of_another_that_is_at_work() {
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let Hanging { mut execution, namespace, release } =
        Hanging::begin(&fixture, "charts_sweep").await;
    let before = fixture.scratch().len();
    assert!(before > 0, "helm works in a folder");
    let nobodys = fixture.folder.path().join("scratch/switchyard-private-zzz");
    std::fs::DirBuilder::new().mode(0o700).create(&nobodys).unwrap();
    let next =
        HelmFixture::executor(fixture.services, &fixture.folder, &fixture.authority).await.unwrap();
    let next = next.start().await.unwrap();
    wait_for_scratch(&fixture, |_| !nobodys.exists()).await;
    // It answers after the cleanup.
    let next = Client::connect(&fixture.services.planner.url(), &next.url()).await.unwrap();
    next.executor().list_runs(v1::ListRunsRequest::default()).await.unwrap();
    assert_eq!(fixture.scratch().len(), before);
    execution.cancel("enough").await;
    execution.finish().await.unwrap();
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&release, 1, "failed")]
    );
}

/// A chart URL without a file name, or with a strange one, leaves no files behind.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_url_without_a_file_name_leaves_nothing_on_disk() {
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let namespace = namespace_on_both("charts_slash").await;
    let host = fixture.host().await;
    let name = unique("slash");
    let (path, _folder) = Chart::new(&name).config_map("settings", "a").package().await.unwrap();
    let bytes = Bytes::from(std::fs::read(path).unwrap());
    let serve = |file: &str| host.respond_with(file, Serving::Bytes(bytes.clone()));
    let cases = [
        ("root", serve(""), true),
        ("up", serve("charts/%2e%2e"), true),
        ("slash", serve("charts/"), false),
    ];
    let models: Vec<_> = cases.iter().map(|(name, url, _)| (*name, url.as_str(), "")).collect();
    let design = models
        .iter()
        .fold(Design::new(), |design, (name, ..)| design.needs(name, name, &namespace, &[]));
    let outcome = fixture.run(deploy(&design, &["east"], &models)).await;
    for (component, url, refused) in &cases {
        if *refused {
            let (reason, message) = failure(&outcome, component);
            assert_eq!(reason, "CHART_REFUSED", "{message}");
            assert!(message.contains("names no file"), "{message}");
        } else {
            let need = need(&outcome, component, "east");
            assert_eq!(need.outcome(), v1::Outcome::Succeeded, "{url}: {need:#?}");
        }
    }
    assert_eq!(fixture.scratch(), Vec::<String>::new());
}

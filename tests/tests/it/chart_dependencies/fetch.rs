//! Fetching charts: limits, checks and errors.

use bytes::Bytes;
use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    chart::{Archive, Serving},
    harness::{
        clusters::{SHOP, namespace_on_both},
        control_planes::heavy,
    },
    sandbox::closed_address,
};

use super::*;

/// A host that is silent, slow, redirects in a circle or has no chart is reported within the time,
/// and the component is applied.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn host_that_does_not_deliver_is_reported_within_the_time() {
    let _cores = heavy().await;
    let fixture = ScriptedHelmFixture::start().await;
    let host = &fixture.host;
    let cases = [
        ("silent", host.respond_with("silent.tgz", Serving::Silence), "it took longer than"),
        ("slow", host.respond_with("slow.tgz", Serving::Drip), "it took longer than"),
        ("loop", host.respond_with("loop.tgz", Serving::Loop), "stopped after 10 redirects"),
        ("missing", host.url("missing.tgz"), "404 Not Found"),
        // A redirect from https to http must not be followed. It leads to a name that never
        // resolves (RFC 6761), because Go uses no proxy for loopback.
        (
            "plain",
            host.respond_with("plain.tgz", Serving::To("http://charts.invalid/x.tgz".into())),
            "it redirects to http://",
        ),
    ];
    let models: Vec<_> = cases.iter().map(|(name, url, _)| (*name, url.as_str(), "")).collect();
    let design = models.iter().fold(Design::new(), |design, (name, ..)| {
        let design = design.needs(name, name, SHOP, &[]);
        design.config_map(&format!("follows-{name}"), SHOP, &[name])
    });
    let outcome = fixture.run(with_step_timeout(deploy(&design, &["east"], &models), 20)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(outcome.results.len(), 10);
    for (name, url, wanted) in &cases {
        let (reason, message) = failure(&outcome, name);
        assert_eq!(reason, "CHART_UNFETCHABLE", "{message}");
        assert!(message.contains(wanted) && message.contains(url), "{message}");
    }
}

/// A host that is busy at first is asked again; one that stays busy is reported.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn host_without_time_is_asked_again() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_busy").await;
    let host = fixture.host().await;
    let name = unique("busy");
    let (path, _folder) = Chart::new(&name).config_map("settings", "a").package().await.unwrap();
    let bytes = Bytes::from(std::fs::read(path).unwrap());
    let soon = host.respond_with("soon.tgz", Serving::Busy(2, bytes.clone()));
    let never = host.respond_with("never.tgz", Serving::Busy(usize::MAX, bytes));
    let design =
        Design::new().needs("soon", "a", &namespace, &[]).needs("never", "b", &namespace, &[]);
    let outcome = fixture
        .run(deploy(&design, &["east"], &[("soon", &soon, ""), ("never", &never, "")]))
        .await;
    assert_eq!(need(&outcome, "a", "east").outcome(), v1::Outcome::Succeeded, "{outcome:#?}");
    assert_eq!(host.asked("soon.tgz"), 3);
    let (reason, message) = failure(&outcome, "b");
    assert_eq!(reason, "CHART_UNFETCHABLE");
    assert!(message.contains("503 Service Unavailable"), "{message}");
    assert!(host.asked("never.tgz") > 3);
}

/// The version beside an archive's URL is that of the archive.
#[tokio::test]
async fn archive_of_another_version_than_the_registry_names_is_refused() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_version").await;
    let host = fixture.host().await;
    let url =
        host.serve(&Chart::new(&unique("version")).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "1.2.0")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_REFUSED");
    assert!(
        message.contains("names version 1.2.0") && message.contains("it is 1.0.0"),
        "{message}"
    );
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "v1.0.0")])).await;
    assert_eq!(need(&outcome, "a", "east").outcome(), v1::Outcome::Succeeded, "{outcome:#?}");
}

/// An endless response is stopped by helm's memory limit.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn endless_response_is_ended_by_its_size() {
    let fixture = ScriptedHelmFixture::start().await;
    let host = &fixture.host;
    let url = host.respond_with("endless.tgz", Serving::Endless);
    let design = Design::new().needs("m", "a", SHOP, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_UNFETCHABLE");
    assert!(message.contains("it needed more than 512 MiB of memory"), "{message}");
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}

/// An archive with the wrong digest is refused.
#[tokio::test]
async fn chart_by_digest_is_that_chart_or_none() {
    let fixture = ScriptedHelmFixture::start().await;
    let name = unique("digest");
    let registry = Registry::start(&fixture.authority, None).await.unwrap();
    let url = registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let wrong = format!("{url}@sha256:{}", "0".repeat(64));
    let design = Design::new().needs("m", "a", SHOP, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &wrong, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_UNFETCHABLE", "{message}");
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    fixture.assert_no_release();
}

/// Malicious archives are refused before helm reads them.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn hostile_archive_is_refused() {
    let fixture = ScriptedHelmFixture::start().await;
    let host = &fixture.host;
    let archive = || Archive::new("hostile").unwrap();
    // Slightly more than the limit.
    let bomb = archive().zeros("hostile/bomb", 128 << 20).unwrap().bytes().unwrap();
    assert!(bomb.len() < 2 << 20, "{} bytes", bomb.len());
    let crowd = (0..10_001)
        .fold(archive(), |archive, ix| archive.file_at(&format!("hostile/{ix}"), "").unwrap());
    let whole = archive().zeros("hostile/file", 1 << 16).unwrap().bytes().unwrap();
    let cases = [
        ("bomb", bomb, "unpacks to more than"),
        ("crowd", crowd.bytes().unwrap(), "more than 10000 files"),
        (
            "link",
            archive().link("hostile/link", "/etc/passwd").unwrap().bytes().unwrap(),
            "neither a file nor a folder",
        ),
        (
            "up",
            archive().file_at("hostile/../../x", "x").unwrap().bytes().unwrap(),
            "leads out of its folder",
        ),
        (
            "root",
            archive().file_at("/tmp/x", "x").unwrap().bytes().unwrap(),
            "leads out of its folder",
        ),
        ("half", whole.slice(..whole.len() / 2), "cannot be read as a chart"),
        ("html", Bytes::from_static(b"<html>nothing here</html>"), "cannot be read as a chart"),
    ];
    let served: Vec<_> = cases
        .iter()
        .map(|(name, bytes, _)| (*name, host.respond_with(name, Serving::Bytes(bytes.clone()))))
        .collect();
    let models: Vec<_> = served.iter().map(|(name, url)| (*name, url.as_str(), "")).collect();
    let design =
        models.iter().fold(Design::new(), |design, (name, ..)| design.needs(name, name, SHOP, &[]));
    let outcome = fixture.run(deploy(&design, &["east"], &models)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for (name, _, wanted) in &cases {
        let (reason, message) = failure(&outcome, name);
        assert_eq!(reason, "CHART_REFUSED", "{message}");
        assert!(message.contains(wanted), "{message}");
    }
    fixture.assert_no_release();
    assert_eq!(scratch(&fixture.folder), Vec::<String>::new(), "nothing is left on disk");
}

/// Strings that helm would not treat as the location of a chart never reach it.
#[tokio::test]
async fn only_https_and_oci_are_fetched_from() {
    let fixture = ScriptedHelmFixture::start().await;
    let url = fixture.host.url("scheme-1.0.0.tgz");
    let design = Design::new().needs("m", "a", SHOP, &[]);
    let client = fixture.services.client().await;
    let plan = client.plan(deploy(&design, &["east"], &[("m", &url, "")])).await.unwrap();
    let plain = format!("http://{}/x.tgz", closed_address());
    let path = fixture.folder.write("local.tgz", "").unwrap().display().to_string();
    for url in [&*plain, &format!("file://{path}"), "--post-renderer=sh", &path] {
        let mut plan = plan.clone();
        plan.steps[0].chart.as_mut().unwrap().url = url.into();
        let outcome =
            client.execute(plan.resealed(), vec![]).await.unwrap().finish().await.unwrap();
        let (reason, message) = failure(&outcome, "a");
        assert_eq!(reason, "CHART_REFUSED", "{message}");
        assert_eq!(outcome.verdict(), Verdict::Succeeded);
    }
}

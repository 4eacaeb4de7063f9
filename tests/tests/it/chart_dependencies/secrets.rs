//! Secrets that are passed to helm.

use std::os::unix::fs::PermissionsExt as _;

use bytes::Bytes;
use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    chart::Serving,
    harness::{clusters::namespace_on_both, control_planes::heavy},
};

use super::*;

const PASSWORD: &str = "canary-P4ss:w0rd";
/// The credentials as they are written in a URL.
const ENCODED: &str = "canary-P4ss%3Aw0rd";
/// The part that makes a URL contain credentials.
const SIGNATURE: &str = "canary-5f1c7d2e";

/// Starts the real helm behind a script that records its input.
pub(super) async fn watched(folder: &Folder) -> PathBuf {
    let log = folder.path().join("helm.log");
    let real = real_helm().await;
    let script = format!(
        "#!/bin/sh\n{{ echo \"arguments $*\"; env; stat -c 'mode %a %n' . *; }} >> {} 2>/dev/null\n\
         exec {} \"$@\"\n",
        log.display(),
        real.display()
    );
    let path = folder.write("helm", &script).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
    path
}

/// Kubeconfig and credentials are passed to helm in private files that are removed afterwards, and
/// nothing else is passed on.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn credentials_reach_helm_in_private_files_that_are_gone_afterwards() {
    let _cores = heavy().await;
    let folder = Folder::new("watched").unwrap();
    let fixture = HelmFixture::with_telemetry(&watched(&folder).await, "trace").await;
    let namespace = namespace_on_both("charts_secret").await;
    let guarded = Registry::start(&fixture.authority, Some(("robot", PASSWORD))).await.unwrap();
    let first = unique("guarded");
    let second = unique("basic");
    let oci = guarded.push(&Chart::new(&first).config_map("first", "a")).await.unwrap();
    let oci = oci.replace("oci://", &format!("oci://robot:{ENCODED}@"));
    let host = fixture.host().await;
    let (path, _folder) = Chart::new(&second).config_map("second", "a").package().await.unwrap();
    let bytes = Bytes::from(std::fs::read(path).unwrap());
    let wrong = host
        .respond_with("other.tgz", Serving::Guarded(bytes.clone(), format!("robot:{PASSWORD}")));
    let wrong = wrong
        .replace("https://", &format!("https://robot:{ENCODED}@"))
        .replace("canary-", "canary-wrong-");
    let third = unique("signed");
    let (path, _folder) = Chart::new(&third).config_map("third", "a").package().await.unwrap();
    let signed =
        host.respond_with("signed.tgz", Serving::Bytes(std::fs::read(path).unwrap().into()));
    let signed = format!("{signed}?X-Amz-Signature={SIGNATURE}");
    let https =
        host.respond_with("basic.tgz", Serving::Guarded(bytes, format!("robot:{PASSWORD}")));
    let https = https.replace("https://", &format!("https://robot:{ENCODED}@"));
    let hook = unique("hook");
    let hook = fixture.registry.push(&Chart::new(&hook).endless_hook()).await.unwrap();

    let design = ["oci", "https", "signed", "wrong", "hook"]
        .iter()
        .fold(Design::new(), |design, model| design.needs(model, model, &namespace, &[]));
    let models = [
        ("oci", oci.as_str(), ""),
        ("https", &https, ""),
        ("signed", &signed, ""),
        ("wrong", &wrong, ""),
        ("hook", &hook, ""),
    ];
    // An account with the rights of `k8s/base/rbac.yaml`, which are enough for helm.
    let east = fixture.services.sandbox().east();
    let verbs = ["get", "list", "watch", "create", "update", "patch", "delete"];
    east.grant("charts-robot", &verbs, "*", &["*"]).await.unwrap();
    let kubeconfig = east.kubeconfig_for("charts-robot", &[]).unwrap().to_string();
    let (_, key) = kubeconfig.split_once("client-key-data: ").unwrap();
    // After the prefix that all such keys have.
    let key = key[80..160].to_owned();
    let access = vec![client::kubeconfig("east", kubeconfig)];
    let parent = TraceParent::random();
    let client = fixture.client().await.traced(parent.clone());
    let outcome = client
        .run(with_step_timeout(deploy(&design, &["east"], &models), 40), access)
        .await
        .unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for (component, release) in [("oci", &first), ("https", &second), ("signed", &third)] {
        let installed = need(&outcome, component, "east");
        assert_eq!(installed.outcome(), v1::Outcome::Succeeded, "{installed:#?}");
        assert_eq!(installed.release, *release);
        assert!(!installed.chart.as_ref().unwrap().url.contains('@'));
    }
    let (reason, message) = failure(&outcome, "wrong");
    assert_eq!(reason, "CHART_UNFETCHABLE");
    assert!(message.contains("401"), "{message}");
    failure(&outcome, "hook");

    let complete = |trace: &switchyard_tests::sandbox::Trace| trace.named("run").count() == 1;
    let collector = fixture.services.sandbox().collector();
    collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let log = std::fs::read_to_string(folder.path().join("helm.log")).unwrap();
    for (place, text) in [
        ("what helm is started with", log.clone()),
        ("events", format!("{:?}", outcome.events)),
        ("spans", collector.trace_text(parent.trace_id()).await.unwrap()),
        ("executor log", fixture.executor.log()),
    ] {
        for secret in [PASSWORD, ENCODED, SIGNATURE, "canary-wrong", &key] {
            assert!(!text.contains(secret), "{secret} stands in {place}: {text}");
        }
    }
    let modes: Vec<_> = log.lines().filter_map(|line| line.strip_prefix("mode ")).collect();
    assert!(modes.iter().any(|mode| mode.ends_with(" kubeconfig")), "{modes:?}");
    assert!(modes.iter().any(|mode| mode.ends_with(" registry.json")), "{modes:?}");
    assert!(modes.iter().all(|mode| mode.starts_with("600 ") || *mode == "700 ."), "{modes:?}");
    let known = [
        "HOME=",
        "TMPDIR=",
        "PWD=",
        "SSL_CERT_FILE=",
        "SSL_CERT_DIR=",
        "_=",
        "SHLVL=",
        "OLDPWD=",
        "HTTP_PROXY=http://127.0.0.1:1",
        "HTTPS_PROXY=http://127.0.0.1:1",
    ];
    let variables =
        log.lines().filter(|line| !line.starts_with("mode ") && !line.starts_with("arguments "));
    for variable in variables {
        assert!(known.iter().any(|known| variable.starts_with(known)), "{variable} reached helm");
    }
    assert_eq!(fixture.scratch(), Vec::<String>::new(), "nothing is left on disk");
}

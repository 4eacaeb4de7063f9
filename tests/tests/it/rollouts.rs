//! Rollouts to three clusters. Tests of what a rollout restores, prunes or may do, and of what it
//! sees of pods, have real ones with controllers and simulated pods. Tests of its course have
//! scripted ones.

mod api;
mod checks;
mod ci;
mod command;
mod progress;
mod random_faults;
mod reading;
mod repeated_deploy;
mod samples;
mod trace;
mod verdicts;
mod webhooks;

use serde_json::json;
use switchyard_tests::harness::{manifests::config_map, rollouts::web};

fn hook(name: &str, events: &str) -> String {
    let spec =
        json!({"restartPolicy": "Never", "containers": [{"name": "hook", "image": "hook:1"}]});
    let metadata = json!({"name": name, "annotations": {"helm.sh/hook": events}});
    format!(
        "---\n{}\n",
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    )
}

/// Returns a version that changes one ConfigMap and its image, and has a ConfigMap that no other
/// version has.
fn version(number: &str) -> String {
    config_map("one", number) + &config_map(&format!("only-{number}"), number) + &web(number)
}

/// What [`Site::contents`] says of these versions.
const FIRST: &str = "one=1 only-1=1 web=shop:1";
const SECOND: &str = "one=2 only-2=2 web=shop:2";
const SECOND_UNPRUNED: &str = "one=2 only-1=1 only-2=2 web=shop:2";

/// Has the hook `check` fail on the third cluster, and everything rolled back.
const FAILS_LAST: &str = "onFailure: rollBackAll
overrides: [{select: is=c, patches: [{target: Pod/check, merge: {spec: {containers: [{name: hook, \
                          image: 'hook:fails'}]}}}]}]";

//! Compares the proof that an object is unchanged with the effect of applying its manifest on a
//! real API server.
//!
//! Objects of commonly used kinds are applied, and edited up to three times by a second writer as
//! users and controllers do. If the proof says that applying would change nothing, the same PATCH
//! must leave the resource version unchanged.

mod edits;
mod objects;
mod rollbacks;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, PoisonError},
};

use futures::{StreamExt as _, stream};
use http::Request;
use kube::Client;
use serde_json::{Value, json};
use switchyard_executor::proof::{DESIGN_VERSION, Stamp, Stamped, Unproven, Wanted, prove};
use switchyard_tests::{
    harness::{control_planes::heavy, random::Rng, seeds::seed},
    sandbox::ControlPlane,
};

/// Number of objects; `SWITCHYARD_PROOF_OBJECTS` sets another one.
const OBJECTS: u64 = 300;
const AT_ONCE: usize = 16;
/// Most edits of one object.
const MOST_EDITS: usize = 3;

/// Access to the cluster for the test's requests.
struct Server {
    client: Client,
    namespace: &'static str,
}

impl Server {
    /// Sends a request and returns the object, or `None` if the server refuses it.
    async fn ask(&self, method: &str, path: &str, content: &str, body: &Value) -> Option<Value> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        self.send(method, path, content, body).await
    }

    async fn send(&self, method: &str, path: &str, content: &str, body: Vec<u8>) -> Option<Value> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", content)
            .body(body)
            .unwrap();
        match self.client.request::<Value>(request).await {
            Ok(object) => Some(object),
            Err(kube::Error::Api(_)) => None,
            Err(error) => panic!("{method} {path}: {error}"),
        }
    }

    async fn apply(&self, path: &str, manager: &str, stamped: &Stamped) -> Option<Value> {
        let path = format!("{path}?fieldManager={manager}");
        self.send("PATCH", &path, "application/apply-patch+yaml", stamped.manifest.to_vec()).await
    }

    async fn get(&self, path: &str) -> Option<Value> {
        self.ask("GET", path, "application/json", &Value::Null).await
    }
}

/// Numbers of objects by result.
#[derive(Default)]
struct Counts {
    /// Proven, and the PATCH changed nothing.
    skips: usize,
    /// Not proven, and the PATCH changed nothing.
    not_needed: BTreeMap<Unproven, usize>,
    /// Not proven, and the PATCH changed something or was refused.
    needed: usize,
    /// Deleted, or never accepted by the API server.
    not_there: usize,
    /// Proven, and the PATCH changed something or was refused.
    unsound: Vec<String>,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { skips, not_needed, needed, not_there, unsound } = self;
        let idle: usize = not_needed.values().sum();
        write!(
            f,
            "{skips} sound skips, {idle} PATCHes not needed ({not_needed:?}), {needed} needed, {} \
             unsound, {not_there} not there",
            unsound.len()
        )
    }
}

/// Tests one object, from its first apply to its last.
async fn try_one(server: &Server, schemas: &Value, seed: u64, counts: &Mutex<Counts>) {
    let rng = &mut Rng(seed);
    let name = format!("object-{seed}");
    let mut drawn = objects::object(rng, server.namespace, &name);
    if rng.percent(50) {
        objects::add_converted(rng, &mut drawn.object);
    }
    let manager = format!("switchyard/design-{}", seed % 7);
    let stamp = |object: &Value| {
        let group_version = drawn.root.trim_start_matches('/');
        let schema = schemas["paths"][group_version]["serverRelativeURL"].as_str().unwrap();
        Stamp::new(&object.to_string().into()).unwrap().put(schema)
    };
    let count = |count: &mut dyn FnMut(&mut Counts)| {
        count(&mut counts.lock().unwrap_or_else(PoisonError::into_inner))
    };
    if rng.percent(25) {
        // Start with an older version of the component.
        let mut older = drawn.object.clone();
        edits::change(rng, &mut older);
        server.apply(&drawn.path, &manager, &stamp(&older)).await;
    }
    let stamped = stamp(&drawn.object);
    let Some(applied) = server.apply(&drawn.path, &manager, &stamped).await else {
        return count(&mut |counts| counts.not_there += 1);
    };
    let mut history = Vec::new();
    if rng.percent(15) {
        // The last applied manifest is another version of the component.
        let mut other = drawn.object.clone();
        history.push(format!("our own apply, {}", edits::change(rng, &mut other)));
        server.apply(&drawn.path, &manager, &stamp(&other)).await;
    }
    for _ in 0..rng.below(MOST_EDITS + 1) {
        history.push(edits::edit(rng, server, &drawn, &manager, &applied).await);
    }
    let Some(object) = server.get(&drawn.path).await else {
        return count(&mut |counts| counts.not_there += 1);
    };
    let wanted = Wanted { manager: &manager, api_version: drawn.api_version(), stamped: &stamped };
    let verdict = prove(&wanted, &object);
    let after = server.apply(&drawn.path, &manager, &stamped).await;
    let changes = match &after {
        Some(after) => changes(&object, after),
        None => vec!["the API server has refused the apply".to_owned()],
    };
    count(&mut |counts| match (verdict, changes.is_empty()) {
        (Ok(()), true) => counts.skips += 1,
        (Ok(()), false) => {
            counts.unsound.push(format!(
                "seed {seed}: {changes:#?}\n{} after {history:#?}\n{object}",
                drawn.object
            ));
        }
        (Err(why), true) => *counts.not_needed.entry(why).or_default() += 1,
        (Err(_), false) => counts.needed += 1,
    });
}

/// Returns what an apply has changed, apart from the design's version in the annotation and the
/// times of the managed fields, which are no reasons to write. An API server may write only to move
/// the time of the applier, for example if the manifest has an empty list that is not stored.
fn changes(before: &Value, after: &Value) -> Vec<String> {
    if before["metadata"]["resourceVersion"] == after["metadata"]["resourceVersion"] {
        return Vec::new();
    }

    let version = |object: &Value| object["metadata"]["annotations"][DESIGN_VERSION].clone();
    let mut comparable = without_versions_and_times(after);
    // A change of any annotation raises the generation of a Deployment.
    if version(before) != version(after) && after["kind"] == "Deployment" {
        comparable["metadata"]["generation"] = before["metadata"]["generation"].clone();
    }
    differences(&without_versions_and_times(before), &comparable)
}

fn without_versions_and_times(object: &Value) -> Value {
    let mut object = object.clone();
    object["metadata"]["resourceVersion"] = Value::Null;
    object["metadata"]["annotations"][DESIGN_VERSION] = Value::Null;

    // They may have been cleared by an edit.
    if let Some(entries) = object["metadata"]["managedFields"].as_array_mut() {
        entries.iter_mut().for_each(|entry| entry["time"] = Value::Null);
        entries.sort_by_key(Value::to_string);
    }
    object
}

/// Returns the number in an environment variable.
fn number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is a number")))
}

/// Returns the places where two values differ, with both values.
fn differences(before: &Value, after: &Value) -> Vec<String> {
    match (before, after) {
        (Value::Object(a), Value::Object(b)) => {
            let keys: std::collections::BTreeSet<_> = a.keys().chain(b.keys()).collect();
            let below = keys.into_iter().flat_map(|key| {
                let differences = differences(
                    a.get(key).unwrap_or(&Value::Null),
                    b.get(key).unwrap_or(&Value::Null),
                );
                differences.into_iter().map(move |text| format!("{key}.{text}"))
            });
            below.collect()
        }
        _ if before == after => Vec::new(),
        _ => vec![format!(": {before} is {after}")],
    }
}

/// If an object is proven unchanged, the PATCH changes nothing. Each object has a seed of its own,
/// from the test's on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn what_is_proven_the_api_server_would_not_change() {
    let _cores = heavy().await;
    let first = seed();
    let objects = number("SWITCHYARD_PROOF_OBJECTS", OBJECTS);
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let server =
        Server { client: control_plane.first().client().await.unwrap(), namespace: "proof" };
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": server.namespace}});
    server.ask("POST", "/api/v1/namespaces", "application/json", &namespace).await.unwrap();
    objects::define(&server).await;
    let schemas = server.get("/openapi/v3").await.unwrap();
    let counts = Mutex::default();
    let each = stream::iter(first..first + objects);
    each.for_each_concurrent(AT_ONCE, |seed| try_one(&server, &schemas, seed, &counts)).await;
    let counts = counts.into_inner().unwrap();
    println!("{counts}");
    assert!(counts.unsound.is_empty(), "{counts}\n{}", counts.unsound[0]);
    let tried = usize::try_from(objects).unwrap() - counts.not_there;
    // Otherwise the test would prove nothing.
    assert!(counts.not_there * 10 <= tried, "{counts}");
    assert!(counts.skips * 4 >= tried && counts.needed * 10 >= tried, "{counts}");
}

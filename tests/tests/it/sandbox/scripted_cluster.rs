//! Compares the responses of a scripted cluster with those of a real API server, and records the
//! discovery documents that it serves.

use std::{collections::BTreeMap, fs, sync::LazyLock};

use http::{Method, Request, header};
use regex::Regex;
use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Canned, Proxy},
    harness::objects::{config_map_with, with},
    sandbox::{ControlPlane, Sandbox},
    scripted::{
        ScriptedCluster,
        discovery::{AGGREGATED, Recording},
    },
};

const JSON: &str = "application/json";
const APPLY: &str = "application/apply-patch+yaml";
const JSON_PATCH: &str = "application/json-patch+json";
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// Messages quote UIDs and resource versions in parentheses.
static PARENTHESES: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\([^)]*\)").unwrap());

/// Requests to one cluster, and their responses without what differs from run to run.
struct Transcript {
    cluster: Proxy,
    exchanges: Vec<(String, u16, Value)>,
    /// A number for each UID and resource version, so that equal ones can be recognised.
    numbers: BTreeMap<String, usize>,
}

impl Transcript {
    /// Sends a request and returns the body of its response. `media_type` is the content type of a
    /// write, or the form that a read asks for.
    async fn send(&mut self, method: Method, path: &str, media_type: &str, body: Value) -> Value {
        let response = send(&self.cluster, method.clone(), path, media_type, &body).await;
        let body = serde_json::from_slice(response.body())
            .unwrap_or_else(|_| String::from_utf8_lossy(response.body()).into());

        let mut stable = Value::clone(&body);
        self.stabilise(&mut stable);
        let request = format!("{method} {}", path.split('?').next().unwrap());
        self.exchanges.push((request, response.code(), stable));
        body
    }

    async fn get(&mut self, path: &str, media_type: &str) -> Value {
        self.send(Method::GET, path, media_type, Value::Null).await
    }

    fn stabilise(&mut self, value: &mut Value) {
        if let Some(items) = value.as_array_mut() {
            items.iter_mut().for_each(|item| self.stabilise(item));
        }
        let Some(fields) = value.as_object_mut() else { return };

        fields.retain(|name, field| !field.is_null() && name != "remainingItemCount");
        // A list has the version of the whole cluster, which other tests write to.
        if fields.contains_key("items") {
            fields["metadata"]["resourceVersion"] = "of the cluster".into();
        }
        // The script does not work out which fields a write other than an apply owns.
        if let Some(Value::Array(entries)) = fields.get_mut("managedFields")
            && entries.iter().all(|entry| entry["operation"] == "Update")
        {
            entries.iter_mut().for_each(|entry| entry["fieldsV1"] = Value::Null);
        }

        for (name, field) in fields {
            match (name.as_str(), field.as_str()) {
                ("uid" | "resourceVersion", Some(id)) => {
                    let next = self.numbers.len();
                    *field = (*self.numbers.entry(id.to_owned()).or_insert(next)).into();
                }
                ("time" | "creationTimestamp" | "deletionTimestamp" | "continue", Some(_)) => {
                    *field = "set".into();
                }
                ("message", Some(message)) => {
                    *field = PARENTHESES.replace_all(message, "(…)").into();
                }
                _ => self.stabilise(field),
            }
        }
    }
}

async fn send(
    cluster: &Proxy,
    method: Method,
    path: &str,
    media_type: &str,
    body: &Value,
) -> Canned {
    let request = Request::builder().method(&method).uri(path);
    let request = if method == Method::GET {
        request.header(header::ACCEPT, media_type).body(bytes::Bytes::new())
    } else {
        request.header(header::CONTENT_TYPE, media_type).body(body.to_string().into())
    };
    cluster.bypass(request.unwrap()).await
}

fn config_map(name: &str, data: Value) -> Value {
    with(&config_map_with(name, data), "metadata labels", json!({"example.com/name": name}))
}

async fn apply_and_list(transcript: &mut Transcript, namespace: &str) {
    let maps = format!("/api/v1/namespaces/{namespace}/configmaps");
    let mut versions = Vec::new();
    for (name, options, data) in [
        ("a", "&dryRun=All", json!({"one": "1"})),
        ("a", "", json!({"one": "1", "two": "2"})),
        ("a", "", json!({"one": "1", "two": "2"})),
        ("a", "&dryRun=All", json!({"one": "changed"})),
        ("a", "", json!({"one": "changed"})),
        ("b", "", json!({"one": "1"})),
    ] {
        let path = format!("{maps}/{name}?fieldManager=design{options}");
        let applied = transcript.send(Method::PATCH, &path, APPLY, config_map(name, data)).await;
        versions.push(applied["metadata"]["resourceVersion"].clone());
    }

    let mut outdated = config_map("a", json!({"one": "late"}));
    outdated["metadata"]["resourceVersion"] = versions[1].clone();
    transcript.send(Method::PATCH, &format!("{maps}/a?fieldManager=design"), APPLY, outdated).await;
    let homeless = "/api/v1/namespaces/not-there/configmaps/a?fieldManager=design";
    transcript.send(Method::PATCH, homeless, APPLY, config_map("a", json!({}))).await;

    transcript.get(&format!("{maps}/a"), JSON).await;
    transcript.get(&format!("{maps}/a"), METADATA).await;
    transcript.get(&format!("{maps}/absent"), JSON).await;
    transcript.get("/apis/absent.example.com/v1/things", JSON).await;

    transcript.get(&format!("{maps}?labelSelector=example.com%2Fname%3Db"), JSON).await;
    let page = transcript.get(&format!("{maps}?limit=1"), METADATA_LIST).await;
    let token = page["metadata"]["continue"].as_str().unwrap();
    transcript.get(&format!("{maps}?limit=1&continue={token}"), METADATA_LIST).await;
    let earlier = format!(
        "{maps}?fieldSelector=metadata.name%3Da&resourceVersion={}&resourceVersionMatch=Exact",
        versions[1].as_str().unwrap()
    );
    transcript.get(&earlier, JSON).await;
}

async fn delete(transcript: &mut Transcript, namespace: &str) {
    let path = format!("/api/v1/namespaces/{namespace}/configmaps/a");
    let metadata = transcript.get(&path, METADATA).await["metadata"].clone();
    let as_seen = json!({"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]});

    for mut options in [
        json!({"preconditions": {"uid": "another"}}),
        json!({"preconditions": {"resourceVersion": "1"}}),
        json!({"preconditions": as_seen, "dryRun": ["All"]}),
        json!({"preconditions": as_seen}),
        json!({"preconditions": as_seen}),
    ] {
        options["apiVersion"] = "v1".into();
        options["kind"] = "DeleteOptions".into();
        transcript.send(Method::DELETE, &path, JSON, options).await;
    }
}

async fn take_a_lease(transcript: &mut Transcript, namespace: &str) {
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
    let path = format!("{leases}/lock?fieldManager=run");
    let take = json!([
        {"op": "test", "path": "/spec/holderIdentity", "value": ""},
        {"op": "add", "path": "/spec/holderIdentity", "value": "run"},
    ]);
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "lock", "finalizers": ["example.com/kept"]},
        "spec": {"holderIdentity": ""},
    });

    transcript.send(Method::PATCH, &path, JSON_PATCH, take.clone()).await;
    for _ in 0..2 {
        let collection = format!("{leases}?fieldManager=run");
        transcript.send(Method::POST, &collection, JSON, lease.clone()).await;
    }
    for _ in 0..2 {
        transcript.send(Method::PATCH, &path, JSON_PATCH, take.clone()).await;
    }

    transcript.send(Method::DELETE, &path, JSON, json!({})).await;
    let finalize = json!([{"op": "remove", "path": "/metadata/finalizers"}]);
    send(&transcript.cluster, Method::PATCH, &path, JSON_PATCH, &finalize).await;
    transcript.get(&path, JSON).await;
}

async fn exchanges_with(cluster: Proxy, namespace: &str) -> Vec<(String, u16, Value)> {
    let mut transcript = Transcript { cluster, exchanges: Vec::new(), numbers: BTreeMap::new() };
    apply_and_list(&mut transcript, namespace).await;
    delete(&mut transcript, namespace).await;
    take_a_lease(&mut transcript, namespace).await;
    transcript.exchanges
}

#[tokio::test]
async fn scripted_cluster_responds_as_a_real_api_server_does() {
    let east = Sandbox::shared().await.unwrap().east();
    let namespace = east.namespace_for("fidelity").await.unwrap();
    let cluster = ScriptedCluster::new("east");
    cluster.add_namespace(&namespace);

    let real = exchanges_with(Proxy::before(east).await.unwrap(), &namespace).await;
    let scripted =
        exchanges_with(Proxy::before_scripted(&cluster).await.unwrap(), &namespace).await;

    let differences: Vec<String> = std::iter::zip(&real, &scripted)
        .filter(|(real, scripted)| real != scripted)
        .map(|(real, scripted)| format!("real:     {}\nscripted: {}", json!(real), json!(scripted)))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[tokio::test]
#[should_panic(expected = "this test needs a real API server")]
async fn apply_by_a_second_field_manager_fails_the_test() {
    let proxy = Proxy::before_scripted(&ScriptedCluster::new("east")).await.unwrap();

    for manager in ["one", "another"] {
        let path = format!("/api/v1/namespaces/default/configmaps/a?fieldManager={manager}");
        send(&proxy, Method::PATCH, &path, APPLY, &config_map("a", json!({}))).await;
    }
}

/// With `SWITCHYARD_UPDATE`, the documents are recorded anew, from a cluster without CRDs.
#[tokio::test]
async fn recorded_discovery_has_the_kinds_of_a_real_api_server() {
    if std::env::var_os("SWITCHYARD_UPDATE").is_some() {
        return record_discovery().await;
    }
    let real = Proxy::before(Sandbox::shared().await.unwrap().east()).await.unwrap();
    let scripted = Proxy::before_scripted(&ScriptedCluster::new("east")).await.unwrap();

    // Later versions of Kubernetes add kinds and subresources.
    for path in ["/api/v1", "/apis/apps/v1", "/apis/batch/v1", "/apis/coordination.k8s.io/v1"] {
        let recorded = kinds(&read(&scripted, path, JSON).await);
        let served = kinds(&read(&real, path, JSON).await);
        assert!(!recorded.is_empty(), "{path} is not recorded");
        assert!(recorded.iter().all(|kind| served.contains(kind)), "{recorded:?}\n{served:?}");
    }
}

fn kinds(list: &Value) -> Vec<Value> {
    let resources = list["resources"].as_array().unwrap().iter();
    resources.map(|kind| json!([kind["name"], kind["kind"], kind["namespaced"]])).collect()
}

async fn read(cluster: &Proxy, path: &str, media_type: &str) -> Value {
    let response = send(cluster, Method::GET, path, media_type, &Value::Null).await;
    assert_eq!(response.code(), 200, "{path}");
    serde_json::from_slice(response.body()).unwrap()
}

async fn record_discovery() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = Proxy::before(control_plane.first()).await.unwrap();

    let mut paths =
        ["/version", "/openapi/v3", "/api", "/api/v1", "/apis"].map(String::from).to_vec();
    for group in read(&cluster, "/apis", JSON).await["groups"].as_array().unwrap() {
        paths.push(format!("/apis/{}", group["name"].as_str().unwrap()));
        for version in group["versions"].as_array().unwrap() {
            paths.push(format!("/apis/{}", version["groupVersion"].as_str().unwrap()));
        }
    }

    let mut recordings = Vec::new();
    for path in &paths {
        let mut body = read(&cluster, path, JSON).await;
        // This is the address of the machine that records.
        body.as_object_mut().unwrap().shift_remove("serverAddressByClientCIDRs");
        recordings.push(Recording::new(path, false, body));
    }
    for path in ["/api", "/apis"] {
        recordings.push(Recording::new(path, true, read(&cluster, path, AGGREGATED).await));
    }

    let lines: String = recordings.iter().map(|line| json!(line).to_string() + "\n").collect();
    fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/scripted/discovery.jsonl"), lines).unwrap();
}

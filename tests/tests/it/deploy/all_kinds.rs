//! A large design of all commonly used kinds, compared with the same objects applied by kubectl to
//! another cluster.

mod objects;

use std::{collections::BTreeMap, process::Command};

use anyhow::bail;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Operation, PlanRequest, Verdict};
use switchyard_tests::{
    client::{self, Outcome},
    harness::{
        api::ClusterApi,
        control_planes::heavy,
        objects::text,
        services::Services,
        wait::{LIMIT, wait_for},
    },
    sandbox::{Cluster, ControlPlane, Folder, Tool, Toolbox},
};

use self::objects::Names;

/// Returns the design of these objects, as JSON.
fn design(objects: &[Value]) -> String {
    let components: Vec<_> = objects
        .iter()
        .map(|object| {
            let mut configuration = object.as_object().cloned().unwrap();
            let version = configuration.remove("apiVersion");
            let kind = configuration.remove("kind");
            json!({
                "id": uuid::Uuid::new_v4().to_string(),
                "displayName": object["metadata"]["name"],
                "component": {"version": version, "kind": kind},
                "modelReference": {"name": "kubernetes"},
                "metadata": {"dependsOn": []},
                "configuration": configuration,
            })
        })
        .collect();
    let id = uuid::Uuid::new_v4().to_string();
    json!({
        "id": id,
        "name": "Large",
        "schemaVersion": "designs.meshery.io/v1beta3",
        "version": "0.0.1",
        "components": components,
    })
    .to_string()
}

/// Returns the path of an object, by the API server's discovery of its kind.
async fn path(
    api: &ClusterApi,
    object: &Value,
    known: &mut BTreeMap<(String, String), (String, bool)>,
) -> String {
    let key = (text(&object["apiVersion"]).to_owned(), text(&object["kind"]).to_owned());
    if !known.contains_key(&key) {
        let root = if key.0.contains('/') { "apis" } else { "api" };
        let list = api.read(&format!("/{root}/{}", key.0)).await.unwrap();
        for resource in list["resources"].as_array().unwrap() {
            let plural = text(&resource["name"]);
            if !plural.contains('/') {
                let found = (format!("/{root}/{}", key.0), resource["namespaced"] == true);
                let kind = (key.0.clone(), text(&resource["kind"]).to_owned());
                known.insert(kind, (format!("{}#{plural}", found.0), found.1));
            }
        }
    }
    let (place, namespaced) = &known[&key];
    let (root, plural) = place.split_once('#').unwrap();
    let name = text(&object["metadata"]["name"]);
    match namespaced {
        true => {
            format!("{root}/namespaces/{}/{plural}/{name}", text(&object["metadata"]["namespace"]))
        }
        false => format!("{root}/{plural}/{name}"),
    }
}

/// Reads all objects; missing ones are null.
async fn read(cluster: &Cluster, paths: &[String]) -> BTreeMap<String, Value> {
    let api = cluster.api().await;
    let reading = stream::iter(paths)
        .map(async |path| (path.clone(), api.read(path).await.unwrap_or_default()));
    reading.buffer_unordered(16).collect().await
}

/// Removes the fields that may differ between two clusters and two clients: addresses, uids, times,
/// managers and ownership metadata.
fn comparable(value: &mut Value) {
    const OF_THE_CLUSTER: [&str; 12] = [
        "uid",
        // Labels of a Job and its Pods, with the Job's uid.
        "controller-uid",
        "batch.kubernetes.io/controller-uid",
        "resourceVersion",
        "creationTimestamp",
        "managedFields",
        "lastTransitionTime",
        "lastPhaseTransitionTime",
        "clusterIP",
        "clusterIPs",
        "nodePort",
        "observedGeneration",
    ];
    const OWNERSHIP_PREFIXES: [&str; 4] = [
        "design.meshery.io/",
        "component.meshery.io/",
        "switchyard.meshery.io/",
        "switchyard.dev/",
    ];
    match value {
        Value::Object(members) => {
            members.retain(|key, _| {
                !OF_THE_CLUSTER.contains(&key.as_str())
                    && !OWNERSHIP_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            });
            members.values_mut().for_each(comparable);
            // A map that had only ownership metadata is missing in the other object.
            members.retain(|key, value| {
                !(matches!(key.as_str(), "labels" | "annotations") && *value == json!({}))
            });
        }
        Value::Array(items) => items.iter_mut().for_each(comparable),
        _ => {}
    }
}

fn kubectl(cluster: &Cluster, tools: &Toolbox, folder: &Folder, arguments: &[&str]) {
    let kubeconfig = folder.write("admin.yaml", &cluster.kubeconfig_admin().to_string()).unwrap();
    let mut command = Command::new(tools.path(Tool::Kubectl).unwrap());
    let output = command.arg("--kubeconfig").arg(kubeconfig).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[track_caller]
fn assert_all(outcome: &Outcome, count: usize, change: Change) {
    let others: Vec<_> = outcome
        .targets()
        .filter(|target| target.change() != change || target.error.is_some())
        .collect();
    assert!(
        others.is_empty(),
        "{} of {count} are not {change:?}: {:#?}",
        others.len(),
        &others[..others.len().min(5)]
    );
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(outcome.targets().count(), count);
}

/// Each object is the same as with server-side apply by kubectl; deploying again changes nothing;
/// and after the undeploy nothing is left.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn every_kind_comes_out_as_kubectl_makes_it_stays_when_deployed_again_and_goes() {
    let _cores = heavy().await;
    // There are no controllers to release claims and volumes.
    let control_plane = ControlPlane::builder().cluster("pair").cluster("peer");
    let control_plane =
        control_plane.flag("--disable-admission-plugins=StorageObjectInUseProtection");
    let control_plane = control_plane.start().await.unwrap();
    let [tested, peer] = control_plane.clusters() else { panic!("two were asked for") };
    let tag = format!("t{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let names = Names { namespace: format!("large-{tag}"), limited: format!("limited-{tag}"), tag };
    for cluster in [tested, peer] {
        for name in [&names.namespace, &names.limited] {
            cluster.api().await.create_namespace(name).await;
        }
    }
    let crds = objects::crds(&names);
    let mut all = crds.clone();
    all.extend(objects::objects(&names));
    assert!(all.len() > 250, "{} objects are no large design", all.len());

    let client = Services::shared().await.client().await;
    let run = async |request: PlanRequest| {
        let access = vec![client::kubeconfig("pair", tested.kubeconfig_admin().to_string())];
        tokio::time::timeout(LIMIT, client.run(request, access))
            .await
            .expect("the run ends")
            .expect("the run starts")
    };
    let mut up = client::deploy(design(&all), &["pair"]);
    up.options.get_or_insert_default().report_altered = true;
    let created = run(up.clone()).await;
    assert_all(&created, all.len(), Change::Created);
    // No value counts as altered, whatever notation the API server stores it in.
    let altered: Vec<_> = created.targets().filter(|target| !target.altered.is_empty()).collect();
    assert!(altered.is_empty(), "{altered:#?}");

    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    let folder = Folder::new("large").unwrap();
    let list =
        |items: &[Value]| json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
    let first = folder.write("definitions.json", &list(&crds)).unwrap();
    let rest = folder.write("objects.json", &list(&all[crds.len()..])).unwrap();
    kubectl(peer, &tools, &folder, &["apply", "--server-side", "-f", first.to_str().unwrap()]);
    kubectl(
        peer,
        &tools,
        &folder,
        &["wait", "--for=condition=Established", "--timeout=120s", "crd", "--all"],
    );
    kubectl(peer, &tools, &folder, &["apply", "--server-side", "-f", rest.to_str().unwrap()]);

    let mut known = BTreeMap::new();
    let mut paths = Vec::new();
    let looker = tested.api().await;
    for object in &all {
        paths.push(path(&looker, object, &mut known).await);
    }
    // API servers update the status of some kinds with a delay.
    wait_for(async || {
        let mut ours = read(tested, &paths).await;
        let mut theirs = read(peer, &paths).await;
        ours.values_mut().chain(theirs.values_mut()).for_each(comparable);
        let differs = |path: &&String| ours[*path] != theirs[*path] || ours[*path].is_null();
        let different: Vec<_> = paths.iter().filter(differs).collect();
        let [path, ..] = different[..] else { return Ok(()) };
        bail!("{different:#?}: ours {:#}\ntheirs {:#}", ours[path], theirs[path])
    })
    .await;

    assert_all(&run(up.clone()).await, all.len(), Change::Unchanged);
    let down = PlanRequest { operation: Operation::Undeploy.into(), ..up };
    assert_all(&run(down).await, all.len(), Change::Removed);
    let left: Vec<_> =
        read(tested, &paths).await.into_iter().filter(|(_, object)| !object.is_null()).collect();
    assert!(left.is_empty(), "{left:#?}");
}

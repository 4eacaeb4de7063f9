//! Fields that others manage, on a cluster with controllers.

mod annotations;
mod managers;
mod meshery;
mod migrating;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Evidence, Existing, RunOptions, TargetResult, Verdict};
use switchyard_tests::harness::{
    design::design,
    objects::{object, text, with},
    request::Request,
    world::World,
};

/// A namespace, and a design of the same name.
struct Place {
    name: String,
    client: kube::Client,
}

impl Place {
    async fn new(test: &str) -> Self {
        let cluster = World::shared().await.cluster();
        Self {
            name: cluster.namespace_for(test).await.unwrap(),
            client: cluster.client().await.unwrap(),
        }
    }

    fn object(&self, kind: &str, name: &str) -> Value {
        with(&object(kind, name, &self.name), "metadata namespace", self.name.as_str())
    }

    fn request(&self, objects: &[&Value]) -> Request {
        Request::of(&design(&self.name, objects))
    }

    async fn send(
        &self,
        method: &str,
        content: &str,
        object: &Value,
        rest: &str,
        body: &Value,
    ) -> Option<Value> {
        let version = text(&object["apiVersion"]);
        let metadata = &object["metadata"];
        let root = if version.contains('/') { "apis" } else { "api" };
        let namespace = metadata["namespace"]
            .as_str()
            .map(|namespace| format!("/namespaces/{namespace}"))
            .unwrap_or_default();
        let name =
            if method == "POST" { String::new() } else { format!("/{}", text(&metadata["name"])) };
        let path = format!(
            "/{root}/{version}{namespace}/{}s{name}{rest}",
            text(&object["kind"]).to_lowercase()
        );
        let request =
            http::Request::builder().method(method).uri(&path).header("content-type", content);
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        match self.client.request(request.body(body).unwrap()).await {
            Ok(object) => Some(object),
            Err(kube::Error::Api(status)) if status.code == 404 && method == "GET" => None,
            Err(error) => panic!("{method} {path}: {error}"),
        }
    }

    /// Returns the live object; null if there is none.
    async fn get(&self, object: &Value) -> Value {
        self.send("GET", "application/json", object, "", &Value::Null).await.unwrap_or_default()
    }

    async fn create(&self, manager: &str, object: &Value) {
        self.send("POST", "application/json", object, &format!("?fieldManager={manager}"), object)
            .await;
    }

    async fn edit(&self, manager: &str, object: &Value, patch: Value) {
        self.send(
            "PATCH",
            "application/merge-patch+json",
            object,
            &format!("?fieldManager={manager}"),
            &patch,
        )
        .await;
    }

    async fn scale(&self, object: &Value, replicas: u32) {
        let patch = json!({"spec": {"replicas": replicas}});
        self.send(
            "PATCH",
            "application/merge-patch+json",
            object,
            "/scale?fieldManager=autoscaler",
            &patch,
        )
        .await;
    }
}

fn annotated(object: &Value, key: &str, value: &str) -> Value {
    with(object, &format!("metadata annotations switchyard.dev/{key}"), value)
}

fn container(object: &Value, key: &str, value: impl Into<Value>) -> Value {
    let mut object = object.clone();
    object["spec"]["template"]["spec"]["containers"][0][key] = value.into();
    object
}

fn adopt(options: &mut RunOptions) {
    options.set_existing(Existing::Adopt);
}

fn force(options: &mut RunOptions) {
    options.force_conflicts = true;
}

/// Checks that the dry run, the comparison and the run agree on the change of an object, and
/// returns the results of the dry run and of the run.
async fn agreed(request: &Request, object: &Value, change: Change) -> [TargetResult; 2] {
    let world = World::shared().await;
    let name = text(&object["metadata"]["name"]);
    let dry = world.run(request.dry()).await.target(name, "main").unwrap().clone();
    assert_eq!(dry.change(), change, "dry run: {dry:#?}");
    let client = world.client().await;
    let compared = client
        .compare(client.plan(request.0.clone()).await.unwrap(), world.access())
        .await
        .unwrap();
    let compared = compared.target(name, "main").unwrap();
    assert_eq!(compared.error.is_none(), change == Change::Unchanged, "comparison: {compared:#?}");
    let run = request.run(Verdict::Succeeded).await.target(name, "main").unwrap().clone();
    assert_eq!(run.change(), change, "run: {run:#?}");
    [dry, run]
}

/// Checks that a run leaves the object alone, without a request.
async fn assert_proven(request: &Request, object: &Value) {
    let [_, run] = agreed(request, object, Change::Unchanged).await;
    assert_eq!(run.evidence(), Evidence::Listed, "{run:#?}");
}

/// Checks that the dry run and the run of one object fail for this reason, with this text.
async fn assert_refused(request: &Request, reason: &str, wanted: &str) {
    for request in [request.dry(), request.0.clone()] {
        let outcome = World::shared().await.run(request).await;
        let error = outcome
            .targets()
            .find_map(|target| target.error.as_ref())
            .unwrap_or_else(|| panic!("{:#?}", outcome.results));
        assert!(error.reason == reason && error.message.contains(wanted), "{error:#?}");
    }
}

#[track_caller]
fn assert_warn(results: &[TargetResult], texts: &[&str]) {
    for result in results {
        assert!(
            result.warnings.iter().any(|warning| texts.iter().all(|text| warning.contains(text))),
            "{texts:?}: {result:#?}"
        );
    }
}

//! A cluster without an API server, for tests of what the executor does with responses.
//!
//! It answers discovery with the responses of a real API server in `scripted/discovery.jsonl`, and
//! returns objects as they were written. A [`Proxy`](crate::fault::Proxy) in front of it loses,
//! delays or replaces responses, and a test [edits](ScriptedCluster::edit) objects in place of
//! controllers.
//!
//! It does not validate, set defaults, authorize or merge the fields of several managers, so tests
//! of these need a real server. A request whose result it cannot know, such as an apply by a second
//! field manager, fails the test. `it/sandbox/scripted_cluster.rs` compares its responses with
//! those of a real server.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use http::{Method, Response, header};
use serde_json::{Value, json};
use tokio::time::Instant;

use self::{
    discovery::Discovery,
    objects::{ObjectKey, Objects},
    request::{ObjectRequest, Route},
    status::Refusal,
};
use crate::fault::{
    Canned, Seen,
    body::{self, ResponseBody},
};

pub mod discovery;
mod objects;
mod read;
mod request;
mod selector;
mod status;
mod write;

/// Time that a response takes. Without any, no two requests would be in flight at once.
const LATENCY: Duration = Duration::from_millis(1);

/// A cluster in memory, with the namespaces `default` and `kube-system`. Clones share its objects.
#[derive(Clone)]
pub struct ScriptedCluster(Arc<SharedCluster>);

type Controller = Box<dyn FnMut(&mut Value) + Send>;

struct SharedCluster {
    name: String,
    /// When it was created, by the calendar and by Tokio's clock.
    created: (SystemTime, Instant),
    objects: Mutex<Objects>,
    controller: Mutex<Option<Controller>>,
    /// Requests that only a real API server can answer.
    unsupported: Mutex<Vec<String>>,
}

impl ScriptedCluster {
    /// Creates a cluster. Its context in kubeconfigs has this name.
    pub fn new(name: &str) -> Self {
        let cluster = Self(Arc::new(SharedCluster {
            name: name.to_owned(),
            created: (SystemTime::now(), Instant::now()),
            objects: Mutex::default(),
            controller: Mutex::default(),
            unsupported: Mutex::default(),
        }));

        for namespace in ["default", "kube-system"] {
            cluster.add_namespace(namespace);
        }
        cluster
    }

    /// Returns its name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Creates a namespace.
    pub fn add_namespace(&self, name: &str) {
        self.create(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    }

    /// Creates an object that has no field manager, such as a pod or an event, and returns it. Its
    /// status is kept.
    ///
    /// # Panics
    ///
    /// If its kind is not served.
    pub fn create(&self, object: &Value) -> Value {
        let mut objects = self.objects();
        let resource = Discovery::of(&objects).resource_of(object).expect("its kind is served");
        write::insert(&mut objects, &resource, object.clone(), &self.timestamp())
    }

    /// Returns the object at a path such as `/api/v1/namespaces/shop/configmaps/web`.
    pub fn get(&self, path: &str) -> Option<Value> {
        let objects = self.objects();
        let request = ObjectRequest::at(&Discovery::of(&objects), path)?;
        objects.get(&request.key()).cloned()
    }

    /// Changes the object at `path` as its controller would, for example its status or finalizers.
    /// The managed fields stay as they are.
    ///
    /// # Panics
    ///
    /// If there is no such object.
    #[track_caller]
    pub fn edit(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut objects = self.objects();
        let request = ObjectRequest::at(&Discovery::of(&objects), path);
        let key = request.unwrap_or_else(|| panic!("{path} is not served")).key();
        let mut object = objects.get(&key).unwrap_or_else(|| panic!("there is no {path}")).clone();

        change(&mut object);
        write::store(&mut objects, key, object);
    }

    /// From now on, [edits](Self::edit) each object with `controller` right after a request has
    /// written it, for example to make it ready. The function must not call this cluster.
    pub fn control(&self, controller: impl FnMut(&mut Value) + Send + 'static) {
        *lock(&self.0.controller) = Some(Box::new(controller));
    }

    /// Returns the whole response to a request that is not a watch.
    pub(crate) async fn send(&self, seen: &Seen) -> Canned {
        tokio::time::sleep(LATENCY).await;

        let response = self.answer(seen).unwrap_or_else(|refusal| self.refuse(seen, refusal));
        response.header(header::DATE.as_str(), &httpdate::fmt_http_date(self.now()))
    }

    /// Returns the response to any request. That of a watch goes on until it is dropped.
    pub(crate) async fn open(&self, seen: &Seen) -> Response<ResponseBody> {
        if !seen.is_watch() {
            return self.send(seen).await.into_response(body::whole);
        }

        tokio::time::sleep(LATENCY).await;
        let events = read::watch(self.clone(), seen);
        events.unwrap_or_else(|refusal| self.refuse(seen, refusal).into_response(body::whole))
    }

    fn answer(&self, seen: &Seen) -> Result<Canned, Refusal> {
        let mut objects = self.objects();
        let request = match Route::of(&Discovery::of(&objects), seen)? {
            Route::Document(document) => return Ok(document),
            Route::Objects(request) => request,
        };

        if seen.method == Method::GET {
            return read::get_or_list(&objects, &request);
        }

        let version_before = objects.version();
        let response = write::write(&mut objects, &request, seen, &self.timestamp())?;
        if let Some(write) = objects.write_after(version_before) {
            let key = write.key.clone();
            self.run_controller(&mut objects, key);
        }
        Ok(response)
    }

    fn run_controller(&self, objects: &mut Objects, key: ObjectKey) {
        let mut controller = lock(&self.0.controller);
        let Some((controller, written)) = controller.as_mut().zip(objects.get(&key)) else {
            return;
        };

        let mut controlled = written.clone();
        controller(&mut controlled);
        if controlled != *written {
            write::store(objects, key, controlled);
        }
    }

    fn refuse(&self, seen: &Seen, refusal: Refusal) -> Canned {
        if let Refusal::Unsupported(what) = &refusal {
            let request = format!("{} {}?{}: {what}", seen.method, seen.path, seen.query);
            lock(&self.0.unsupported).push(request);
        }
        refusal.into()
    }

    /// Fails the test if a request has needed a real API server. The executor may have taken the
    /// error response for the fault that the test is about.
    pub(crate) fn assert_supported(&self) {
        let unsupported = lock(&self.0.unsupported);
        assert!(unsupported.is_empty(), "this test needs a real API server: {unsupported:#?}");
    }

    /// Returns the time by the cluster's clock, which follows paused time.
    fn now(&self) -> SystemTime {
        let (date, instant) = self.0.created;
        date + instant.elapsed()
    }

    fn timestamp(&self) -> String {
        humantime::format_rfc3339_seconds(self.now()).to_string()
    }

    fn objects(&self) -> MutexGuard<'_, Objects> {
        lock(&self.0.objects)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gives a Deployment the status of one whose pod is ready, unless its image has the tag `fails`.
pub fn make_ready(object: &mut Value) {
    if object["kind"] != "Deployment" {
        return;
    }

    let image = object["spec"]["template"]["spec"]["containers"][0]["image"].as_str();
    let ready = u32::from(!image.unwrap_or_default().ends_with(":fails"));
    object["status"] = json!({
        "observedGeneration": object["metadata"]["generation"],
        "replicas": 1,
        "updatedReplicas": 1,
        "readyReplicas": ready,
        "availableReplicas": ready,
    });
}

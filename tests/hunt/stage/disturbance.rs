//! Disturbs a run at one of its requests.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Loss, Proxy, Rule, Seen},
    harness::{objects::PVC, wait::eventually},
};
use tokio::sync::{Notify, oneshot};

use super::{Signals, Stage};
use crate::{
    history::{
        Event, Moment, Traffic,
        objects::{self, KEEP_ANNOTATIONS, THEIR_KEY},
    },
    snapshot::{Key, RECORD_PREFIX},
    world::CLUSTERS,
};

/// The time that a cancel gets to reach its run. Nothing outside the process shows its arrival.
const CANCEL_GRACE: Duration = Duration::from_secs(3);

/// A disturbance that took place.
#[derive(Clone, Debug)]
pub(crate) struct Interference {
    pub(crate) event: Event,
    /// Whether the run had sent no write at all when the disturbance took effect.
    pub(crate) is_before_any_write: bool,
    /// The object that somebody changed, as they left it.
    pub(crate) changed: Option<(Key, Value)>,
}

/// A rule of the proxy that waits for a moment.
pub(super) struct Trap {
    event: Option<Event>,
    caught: oneshot::Receiver<Seen>,
    answered: Arc<Notify>,
    gate: Gate,
}

impl Traffic {
    pub(crate) fn includes(&self, request: &Seen) -> bool {
        match self {
            Self::All => true,
            Self::Writes => is_write(request),
            Self::ObjectWrites => is_write(request) && addressed_object(request).is_some(),
            Self::Lists => is_list(request),
            Self::Exactly(description) => describe(request) == *description,
        }
    }

    /// Returns the traffic that contains a request and its repetitions.
    pub(crate) fn like(request: &Seen) -> Self {
        Self::Exactly(describe(request))
    }
}

impl Event {
    /// Reports whether the event can happen to a request.
    pub(crate) fn applies_to(self, request: &Seen) -> bool {
        match self {
            Self::Annotate | Self::Keep | Self::Recreate => addressed_object(request).is_some(),
            _ => true,
        }
    }
}

impl Trap {
    /// Holds the request of a moment until the trap is released.
    pub(super) fn delay(proxy: &Proxy, moment: &Moment) -> Self {
        Self::add(proxy, moment, None)
    }

    pub(super) fn set(proxy: &Proxy, moment: &Moment, event: Event) -> Self {
        Self::add(proxy, moment, Some(event))
    }

    fn add(proxy: &Proxy, moment: &Moment, event: Option<Event>) -> Self {
        let (sender, caught) = oneshot::channel();
        let trap = Self { event, caught, answered: Arc::default(), gate: Gate::shut() };

        let Moment { among, mut skip } = moment.clone();
        let mut sender = Some(sender);
        let mut hit: Option<Traffic> = None;
        let condition = move |request: &Seen| {
            if let Some(hit) = &hit {
                return match event {
                    Some(Event::ExpireToken) => true,
                    Some(Event::FailRequest) => hit.includes(request),
                    _ => false,
                };
            }
            if !among.includes(request) {
                return false;
            }
            if skip > 0 {
                skip -= 1;
                return false;
            }

            hit = Some(Traffic::like(request));
            if let Some(sender) = sender.take() {
                sender.send(request.clone()).ok();
            }
            true
        };

        proxy.add(Rule::when(condition, trap.fault()));
        trap
    }

    fn fault(&self) -> Fault {
        let refusal = |code: u16, reason: &str| Canned::refusal(code, reason, reason, Value::Null);
        match self.event {
            Some(Event::KillBefore) => Fault::Ignore,
            Some(Event::KillAfter) => {
                let answered = self.answered.clone();
                Fault::After(Arc::new(move || answered.notify_one()))
            }
            Some(Event::LoseResponse) => Fault::Lose(Loss::BeforeHeaders),
            Some(Event::ExpireToken) => Fault::Respond(refusal(401, "Unauthorized")),
            Some(Event::FailRequest) => Fault::Respond(refusal(500, "InternalError")),
            Some(Event::Throttle) => Fault::Respond(refusal(429, "TooManyRequests").retry_after(0)),
            Some(Event::Cancel | Event::Annotate | Event::Keep | Event::Recreate) | None => {
                Fault::Hold(self.gate.clone())
            }
        }
    }

    /// Waits for the request of the moment. Returns `None` if the run ends without it.
    pub(super) async fn sprung(&mut self, signals: &Signals) -> Option<Seen> {
        tokio::select! {
            // A run can end at once because of the request, which then still counts.
            biased;
            caught = &mut self.caught => caught.ok(),
            () = signals.ended.cancelled() => None,
        }
    }

    pub(super) fn release(&self) {
        self.gate.open();
    }
}

impl Stage<'_> {
    /// Waits for the trap's request, and does the part of the event that the proxy cannot do.
    pub(super) async fn disturb(&self, mut trap: Trap, signals: &Signals) -> Option<Interference> {
        let event = trap.event?;
        let request = trap.sprung(signals).await?;
        self.transcript.comment(&format!("At {}, {event}.", describe(&request)));

        let mut changed = None;
        match event {
            Event::KillBefore => signals.kill.cancel(),
            Event::KillAfter => {
                signals.ended.run_until_cancelled(trap.answered.notified()).await;
                signals.kill.cancel();
            }
            Event::Cancel => {
                signals.cancel.cancel();
                tokio::time::sleep(CANCEL_GRACE).await;
            }
            Event::Annotate | Event::Keep | Event::Recreate => {
                changed = self.intrude(event, &request).await;
            }
            Event::LoseResponse | Event::ExpireToken | Event::FailRequest | Event::Throttle => {}
        }

        let is_before_any_write = self.proxies.iter().all(|proxy| proxy.count(is_write) == 0);
        trap.release();
        Some(Interference { event, is_before_any_write, changed })
    }

    /// Changes the object of a request, if it exists.
    async fn intrude(&self, event: Event, request: &Seen) -> Option<(Key, Value)> {
        let key = addressed_object(request)?;
        let api = &self.apis()[0];
        let live = api.read(&request.path).await?;

        let (annotation, value) =
            if event == Event::Keep { KEEP_ANNOTATIONS[0] } else { (THEIR_KEY, "seen") };
        let patch = json!({"metadata": {"annotations": {annotation: value}}});
        if event != Event::Recreate {
            return Some((key, api.patch(&live, &patch).await.ok()?));
        }

        // The controllers of the other kinds would change objects that the judge watches.
        if !matches!(key.kind.as_str(), "ConfigMap" | "Secret" | "Service" | "Deployment" | PVC) {
            return None;
        }
        api.send("DELETE", &request.path, &json!({"propagationPolicy": "Orphan"})).await.ok()?;
        eventually("an object to be deleted", async || {
            let found = api.get(&live).await;
            found.is_none_or(|found| found["metadata"]["uid"] != live["metadata"]["uid"])
        })
        .await;

        let replacement = api.restore(&replacement_for(&live)).await.ok()?;
        Some((key, replacement))
    }
}

/// Returns a new object with the same name, which belongs to no deployment.
fn replacement_for(live: &Value) -> Value {
    let mut replacement = objects::identity(live);
    replacement["metadata"]["annotations"][THEIR_KEY] = json!("new");

    for field in ["spec", "data"] {
        if let Some(value) = live.get(field) {
            replacement[field] = value.clone();
        }
    }
    if objects::kind(live) == PVC {
        replacement["spec"]["volumeName"].take();
    }
    replacement
}

/// Returns the method and the path of a request, without the parts that differ between plays.
pub(super) fn describe(request: &Seen) -> String {
    let path = match request.path.split_once(RECORD_PREFIX) {
        Some((collection, _)) => format!("{collection}{RECORD_PREFIX}*"),
        None => request.path.clone(),
    };
    let variant = match request {
        _ if request.is_watch() => " (watch)",
        _ if is_dry_run(request) => " (dry run)",
        _ => "",
    };
    format!("{} {path}{variant}", request.method)
}

fn is_dry_run(request: &Seen) -> bool {
    request.query.contains("dryRun=")
}

fn is_write(request: &Seen) -> bool {
    request.is_write() && !is_dry_run(request)
}

/// Returns the parts of a request's path that follow its API version.
fn resource_path(request: &Seen) -> Vec<&str> {
    let version_length = if request.path.starts_with("/apis/") { 3 } else { 2 };
    request.path.trim_start_matches('/').split('/').skip(version_length).collect()
}

fn is_list(request: &Seen) -> bool {
    let is_collection = matches!(resource_path(request)[..], [_] | ["namespaces", _, _]);
    request.method == "GET" && is_collection && !request.is_watch()
}

/// Returns the object of the application that a request names.
fn addressed_object(request: &Seen) -> Option<Key> {
    match resource_path(request)[..] {
        // An adapter decides for itself what it does to its objects.
        ["namespaces", _, _, objects::ADAPTER_OBJECT] => None,
        ["namespaces", namespace, resource, name] => {
            Key::of_resource(CLUSTERS[0], resource, namespace, name)
        }
        _ => None,
    }
}

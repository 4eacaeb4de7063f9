//! Judges what is seen of a cluster during its soak, and counts the time for which it was seen healthy.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use prost::Message;
use switchyard_proto::v1::{Health, Readiness};

/// Time that one check of a cluster may take.
pub(crate) const CHECK_LIMIT: Duration = Duration::from_secs(10);

/// What later checks are compared with, by uid. This is a stored format, so fields may only be added.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Counters {
    /// Restarts of each pod's containers when the soak began.
    #[prost(btree_map = "string, uint64", tag = "1")]
    restarts: BTreeMap<String, u64>,
    /// Number of fields that others owned in each pod template then.
    #[prost(btree_map = "string, uint64", tag = "2")]
    foreign_fields: BTreeMap<String, u64>,
    /// The generation in which each object was last healthy.
    #[prost(btree_map = "string, uint64", tag = "3")]
    generations: BTreeMap<String, u64>,
}

/// One check of a cluster.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    pub(crate) objects: Vec<Object>,
    /// The pods whose containers have restarted, unless they are known to belong to other objects.
    pub(crate) pods: Vec<Pod>,
    pub(crate) warning: String,
}

#[derive(Clone, Default)]
pub(crate) struct Object {
    /// Kind and name.
    pub(crate) label: String,
    pub(crate) uid: String,
    pub(crate) generation: u64,
    pub(crate) health: Health,
    pub(crate) readiness: Readiness,
    pub(crate) cause: String,
    pub(crate) foreign_fields: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) uid: String,
    pub(crate) restarts: u64,
    /// Why its owner cannot be read. It may then be the pod of another application.
    pub(crate) owner_error: Option<String>,
}

/// The soak of one cluster in one executor.
pub(crate) struct Soak {
    pub(crate) soaked: Duration,
    pub(crate) counters: Option<Counters>,
    /// The latest thing that a check could not judge; empty if there was none.
    pub(crate) warning: String,
    /// Pause between checks.
    pub(crate) interval: Duration,
    /// Time for which the cluster's health may be in doubt.
    timeout: Duration,
    /// Time of the last check, if that has shown the cluster healthy.
    healthy_at: Option<Instant>,
    in_doubt_since: Option<Instant>,
}

/// What one check says of a cluster.
enum Judgement {
    Healthy,
    /// Why its health is not known. That becomes a failure only if it lasts.
    InDoubt(String),
    Failed(String),
}

impl Counters {
    fn of(Seen { objects, pods, .. }: &Seen) -> Self {
        let of_objects = |number: fn(&Object) -> u64| {
            let numbers = objects.iter().map(|object| (object.uid.clone(), number(object)));
            numbers.filter(|(_, number)| *number > 0).collect()
        };
        Self {
            restarts: pods.iter().map(|pod| (pod.uid.clone(), pod.restarts)).collect(),
            foreign_fields: of_objects(|object| object.foreign_fields),
            generations: of_objects(|object| object.generation),
        }
    }
}

/// Reports whether a number is higher than the one that is known for this uid.
fn has_grown(number: u64, known: &BTreeMap<String, u64>, uid: &str) -> bool {
    number > known.get(uid).copied().unwrap_or(0)
}

impl Soak {
    pub(crate) fn new(length: Duration, timeout: Duration, soaked: Duration, counters: Option<Counters>) -> Self {
        let interval = (length / 40).clamp(Duration::from_millis(500), Duration::from_secs(10));
        Self { soaked, counters, warning: String::new(), interval, timeout, healthy_at: None, in_doubt_since: None }
    }

    /// Takes a check, or why it could not be made. The error is why the cluster has failed.
    pub(crate) fn take(&mut self, seen: Result<&Seen, &String>, now: Instant) -> Result<(), String> {
        let previous_check = self.healthy_at.take();
        let judgement = match seen {
            Ok(seen) => self.judge(seen),
            Err(why) => Judgement::InDoubt(why.clone()),
        };
        match judgement {
            Judgement::Failed(why) => return Err(why),
            Judgement::InDoubt(why) => {
                let since = *self.in_doubt_since.get_or_insert(now);
                if now - since >= self.timeout {
                    let timeout = humantime::format_duration(self.timeout);
                    return Err(format!("it was not seen healthy for {timeout}: {why}"));
                }
            }
            Judgement::Healthy => {
                let gap = previous_check.map_or(Duration::ZERO, |previous| now - previous);
                // Nobody has watched the cluster during a longer gap: the process was stopped, or has waited for its store.
                if gap <= self.interval + CHECK_LIMIT {
                    self.soaked += gap;
                }
                self.healthy_at = Some(now);
                self.in_doubt_since = None;
            }
        }
        Ok(())
    }

    fn judge(&mut self, seen: &Seen) -> Judgement {
        let Seen { objects, pods, warning } = seen;
        if !warning.is_empty() {
            self.warning.clone_from(warning);
        }
        // The pods of an object that cannot be read are missing. If the counters began now, the old restarts of these pods would
        // later count as new ones.
        let is_too_early = self.counters.is_none() && objects.iter().any(|object| object.health == Health::Unknown);
        if !is_too_early {
            self.counters.get_or_insert_with(|| Counters::of(seen));
            if let Some(restart) = self.new_restart(pods) {
                // The rollback deletes the pod, so this is the only chance to say why it has crashed.
                let unhealthy = objects.iter().find(|object| object.health == Health::Unhealthy);
                let details = unhealthy.map(|object| format!("; {}: {}", object.label, object.cause));
                return Judgement::Failed(restart + &details.unwrap_or_default());
            }
            if let Some(harm) = self.harm_to(objects) {
                return Judgement::Failed(harm);
            }
        }
        match objects.iter().find(|object| object.health != Health::Healthy) {
            Some(object) => Judgement::InDoubt(format!("{}: {}", object.label, object.cause)),
            None if objects.is_empty() => Judgement::InDoubt("none of its objects can be read".into()),
            None => Judgement::Healthy,
        }
    }

    /// Names a pod of the deployment that has restarted since the soak began.
    fn new_restart(&mut self, pods: &[Pod]) -> Option<String> {
        let known = self.counters.as_ref()?;
        for pod in pods.iter().filter(|pod| has_grown(pod.restarts, &known.restarts, &pod.uid)) {
            let restart = format!("a container of pod {} has restarted", pod.name);
            let Some(why) = &pod.owner_error else { return Some(restart) };
            self.warning = format!("{restart}, which was not counted because its owner cannot be read: {why}");
        }
        None
    }

    /// Names an object that has become unhealthy, or whose pods somebody else has changed.
    fn harm_to(&mut self, objects: &[Object]) -> Option<String> {
        let known = self.counters.as_mut()?;
        for Object { label, uid, generation, health, readiness, cause, foreign_fields } in objects {
            if has_grown(*foreign_fields, &known.foreign_fields, uid) {
                let harm = format!("somebody else has changed the pods of {label}, so they no longer run this version");
                return Some(harm);
            }
            let is_newer = has_grown(*generation, &known.generations, uid);
            match health {
                Health::Healthy if is_newer => {
                    known.generations.insert(uid.clone(), *generation);
                }
                // New pods need time to start after an autoscaler has added them.
                Health::Unhealthy if is_newer && *readiness == Readiness::Progressing => {}
                Health::Unhealthy => return Some(format!("{label} is not healthy: {cause}")),
                Health::Healthy | Health::Unknown | Health::Unspecified => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn web(generation: u64, readiness: Readiness, restarts: u64) -> Option<Seen> {
        let health = crate::policy::deployment::health::of_object(readiness);
        let object = Object { label: "Deployment web".into(), generation, health, readiness, ..Object::default() };
        Some(Seen {
            objects: vec![object],
            pods: vec![Pod { name: "web-1".into(), restarts, ..Pod::default() }],
            ..Seen::default()
        })
    }

    /// Returns the seconds that count. A check is `None` if the cluster is down.
    fn soak(checks: &[(u64, Option<Seen>)]) -> Result<u64, String> {
        let start = Instant::now();
        let seconds = Duration::from_secs;
        let mut soak = Soak::new(seconds(600), seconds(60), Duration::ZERO, None);
        for (at, seen) in checks {
            soak.take(seen.as_ref().ok_or(&"down".to_owned()), start + seconds(*at))?;
        }
        Ok(soak.soaked.as_secs())
    }

    #[test]
    fn only_time_between_two_healthy_checks_counts() {
        let well = || web(1, Readiness::Ready, 3);
        assert_eq!(soak(&[(0, well()), (10, well()), (20, well())]), Ok(20));
        assert_eq!(soak(&[(0, well()), (5, None), (10, well()), (20, well())]), Ok(10));
        assert_eq!(soak(&[(0, well()), (500, well()), (510, well())]), Ok(10));
        assert_eq!(soak(&[(0, well()), (10, None), (70, None)]), Err("it was not seen healthy for 1m: down".into()));
    }

    #[test]
    fn only_new_restarts_count_once_the_owner_of_a_pod_can_be_read() {
        let mut first = web(1, Readiness::Ready, 3).unwrap();
        first.pods[0].owner_error = Some("timeout".into());
        let then = |restarts| soak(&[(0, Some(first.clone())), (10, web(1, Readiness::Ready, restarts))]);
        assert_eq!((then(3), then(4)), (Ok(10), Err("a container of pod web-1 has restarted".into())));
    }

    #[test]
    fn scaling_gets_time_and_all_other_trouble_is_harm() {
        let after = |seen| soak(&[(0, web(1, Readiness::Ready, 3)), (10, seen)]);
        let mut edited = web(2, Readiness::Ready, 3).unwrap();
        edited.objects[0].foreign_fields = 1;
        for (seen, harm) in [
            (web(1, Readiness::Ready, 4), "has restarted"),
            (web(1, Readiness::Progressing, 3), "is not healthy"),
            (web(2, Readiness::Stalled, 3), "is not healthy"),
            (Some(edited), "no longer run this version"),
        ] {
            assert!(after(seen).unwrap_err().contains(harm), "{harm}");
        }
        assert_eq!(after(web(2, Readiness::Progressing, 3)), Ok(0));
        let scaled = [
            (0, web(1, Readiness::Ready, 0)),
            (5, web(2, Readiness::Ready, 0)),
            (9, web(2, Readiness::Progressing, 0)),
        ];
        assert!(soak(&scaled).is_err());
    }
}

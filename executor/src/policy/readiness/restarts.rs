//! Judges a container that runs and is ready, but has restarted. Between two crashes, its workload
//! looks healthy.

use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::{
    containers::{Container, ContainerState},
    pods::WorkloadPods,
    status::{list, time},
};

/// Least time for which a container has to run after a restart.
const SHORTEST_TRIAL: Duration = Duration::from_secs(10);
/// A container that has run for this long was in no crash loop. The kubelet resets its backoff
/// after the same time.
const NO_LOOP: Duration = Duration::from_secs(600);
/// A container without a probe is ready as soon as it runs. If it ends within this time, it has
/// never really started.
const START: Duration = Duration::from_secs(3);

/// What the restarts of a container mean for its workload, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stability {
    Stable,
    /// The container has not yet run for twice as long as before its restart, so it may be in a
    /// crash loop.
    OnTrial,
    /// The container has ended after the run had found its workload ready.
    Crashed,
}

/// When a run has changed a workload and has found it ready, by the cluster's clock.
#[derive(Clone, Copy)]
pub(crate) struct Waited {
    pub(crate) changed: SystemTime,
    pub(crate) ready: SystemTime,
}

/// A container that is not [`Stability::Stable`].
pub(crate) struct Unstable<'a> {
    pub(crate) stability: Stability,
    pub(crate) pod: &'a Value,
    pub(crate) container: Container<'a>,
}

impl Unstable<'_> {
    /// Reports whether more time may be all that the container needs. A container that keeps
    /// crashing must not get all the time there is.
    pub(crate) fn is_on_its_way(&self) -> bool {
        self.stability == Stability::OnTrial && self.container.restarts() <= 4
    }
}

/// Returns the worst container of a workload's present version, unless all are stable. `waited` is
/// `None` outside of a run, and for a workload that the run has not changed.
pub(crate) fn least_stable<'a>(
    pods: &WorkloadPods<'a>,
    waited: Option<Waited>,
    now: SystemTime,
) -> Option<Unstable<'a>> {
    pods.current()
        .flat_map(|pod| Container::all(pod).map(move |container| (pod, container)))
        .map(|(pod, container)| Unstable {
            stability: judge(pod, container, waited, now),
            pod,
            container,
        })
        .filter(|judged| judged.stability != Stability::Stable)
        .max_by_key(|unstable| unstable.stability)
}

fn judge(
    pod: &Value,
    container: Container<'_>,
    waited: Option<Waited>,
    now: SystemTime,
) -> Stability {
    // The status of a workload lags behind the status of its pods, so it can still count a
    // container that has just ended.
    let will_restart =
        pod["status"]["phase"] == "Running" && pod["spec"]["restartPolicy"] == "Always";
    if will_restart && !container.is_running() && container.trouble() == ContainerState::Failed {
        return Stability::OnTrial;
    }
    // An init container that has completed does not run again.
    if container.restarts() == 0 || container.status["state"]["running"].is_null() {
        return Stability::Stable;
    }

    let end = container.last_end().unwrap_or(&Value::Null);
    let Some((started, ended)) = time(&end["startedAt"]).zip(time(&end["finishedAt"])) else {
        // The kubelet has removed the container that ended. Only the age of the pod can show that
        // the container ended during the run.
        let is_new = waited.is_some_and(|waited| {
            time(&pod["metadata"]["creationTimestamp"]) >= Some(waited.changed)
        });
        return if is_new { Stability::Crashed } else { Stability::Stable };
    };

    let ran = ended.duration_since(started).unwrap_or_default();
    let had_started = has_probe(container.spec) || ran >= START;
    if had_started && waited.is_some_and(|waited| ended >= waited.ready) {
        return Stability::Crashed;
    }

    let trial = if ran < NO_LOOP { SHORTEST_TRIAL.max(2 * ran) } else { SHORTEST_TRIAL };
    let runs = now.duration_since(container.running_since().unwrap_or(ended)).unwrap_or_default();
    if runs < trial { Stability::OnTrial } else { Stability::Stable }
}

/// Reports whether a workload or Pod has a container that counts as ready as soon as it runs, even
/// if it is about to crash.
pub(crate) fn lacks_probe(workload: &Value) -> bool {
    let spec = &workload["spec"];
    let pod = if spec["template"].is_object() { &spec["template"]["spec"] } else { spec };
    spec["replicas"] != 0 && !list(&pod["containers"]).iter().all(has_probe)
}

fn has_probe(container: &Value) -> bool {
    container["readinessProbe"].is_object() || container["startupProbe"].is_object()
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// Judges a container that ran from `started` to `ended`, and has run again since then.
    fn stability(
        spec: Value,
        [started, ended]: [u64; 2],
        ready: Option<u64>,
        now: u64,
    ) -> Stability {
        let [started, ended] =
            [started, ended].map(|seconds| humantime::format_rfc3339(at(seconds)).to_string());
        let status = json!({
            "name": "app",
            "restartCount": 1,
            "state": {"running": {"startedAt": ended}},
            "lastState": {"terminated": {"startedAt": started, "finishedAt": ended}},
        });
        let pod =
            json!({"spec": {"containers": [spec]}, "status": {"containerStatuses": [status]}});
        let waited = ready.map(|ready| Waited { changed: at(0), ready: at(ready) });
        judge(&pod, Container::all(&pod).next().unwrap(), waited, at(now))
    }

    #[test]
    fn only_a_container_that_failed_while_it_started_gets_another_chance() {
        let plain = || json!({"name": "app"});
        let probed = || json!({"name": "app", "readinessProbe": {}});
        assert_eq!(stability(plain(), [0, 8], Some(1), 500), Stability::Crashed);
        assert_eq!(stability(probed(), [0, 2], Some(1), 500), Stability::Crashed);
        // Both have waited for their database.
        assert_eq!(stability(plain(), [0, 2], Some(1), 11), Stability::OnTrial);
        assert_eq!(stability(plain(), [0, 2], Some(1), 12), Stability::Stable);
        assert_eq!(stability(probed(), [0, 20], Some(30), 60), Stability::Stable);
    }

    #[test]
    fn container_that_has_just_ended_is_not_stable_unless_it_stays_ended() {
        let judged = |policy: &str, statuses: &str, exit_code: u8| {
            let status = json!({
                "name": "app",
                "restartCount": 3,
                "state": {"terminated": {"exitCode": exit_code}},
            });
            let pod = json!({
                "spec": {"restartPolicy": policy},
                "status": {"phase": "Running", statuses: [status]},
            });
            let container = Container::all(&pod).next().unwrap();
            let in_run =
                judge(&pod, container, Some(Waited { changed: at(0), ready: at(1) }), at(50));
            assert_eq!(judge(&pod, container, None, at(50)), in_run);
            in_run
        };
        assert_eq!(judged("Always", "containerStatuses", 1), Stability::OnTrial);
        assert_eq!(judged("Always", "initContainerStatuses", 0), Stability::Stable);
        assert_eq!(judged("OnFailure", "containerStatuses", 0), Stability::Stable);
    }

    #[test]
    fn one_restart_after_days_is_soon_forgotten() {
        assert_eq!(
            stability(json!({"name": "app"}), [0, 500_000], None, 500_010),
            Stability::Stable
        );
    }

    proptest! {
        #![
            proptest_config(
                ProptestConfig { rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() }
            )
        ]

        #[test]
        fn crash_loop_is_at_no_moment_stable(
            period in 0..600_u64,
            share in 0..=150_u64,
            ready in prop::option::of(0..900_u64),
        ) {
            let now = period + period * share / 100;
            prop_assert_ne!(
                stability(json!({"name": "app"}), [0, period], ready, now),
                Stability::Stable,
            );
        }
    }
}

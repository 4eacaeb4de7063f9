use proptest::{prelude::*, test_runner::RngSeed};

use switchyard_proto::v1::{CheckResult, CheckState, PlannedCheck};

use super::*;
use crate::rollout::checks::DueCheck;

/// A look at the Deployment `web` with one pod.
fn web(generation: u64, readiness: Readiness, pod: SoakPod) -> SoakObservation {
    let health = crate::policy::deployment::health::of_object(readiness);
    let label = "Deployment web".into();
    let object = SoakObject {
        label,
        uid: "web".into(),
        generation,
        health,
        readiness,
        ..SoakObject::default()
    };
    SoakObservation { objects: vec![object], pods: vec![pod], ..SoakObservation::default() }
}

fn pod(name: &str, health: PodHealth, restarts: u64) -> SoakPod {
    SoakPod {
        name: name.into(),
        uid: name.into(),
        parent: "web".into(),
        health,
        restarts,
        ..SoakPod::default()
    }
}

fn well() -> SoakObservation {
    web(1, Readiness::Ready, pod("web-1", PodHealth::Ready, 3))
}

fn late(pod: SoakPod) -> SoakObservation {
    web(1, Readiness::Progressing, pod)
}

/// Returns [`well`] with a change of its object.
fn with(change: impl FnOnce(&mut SoakObject)) -> SoakObservation {
    let mut seen = well();
    change(&mut seen.objects[0]);
    seen
}

fn new_soak() -> Soak {
    let health_timeout =
        HealthTimeout { timeout: Duration::from_secs(60), extension: Some(Extension) };
    Soak::new(Duration::from_secs(600), health_timeout, Duration::ZERO, None, Checks::default())
}

/// Returns the seconds that count. A look is `None` if the cluster is down.
fn soak(looks: &[(u64, Option<SoakObservation>)]) -> Result<u64, SoakFailure> {
    let start = Instant::now();
    let mut soak = new_soak();
    for (at, seen) in looks {
        soak.take(seen.as_ref().ok_or(&"down".to_owned()), start + Duration::from_secs(*at))?;
    }
    Ok(soak.soaked.as_secs())
}

/// Returns the looks that say nothing about the version.
fn not_known() -> Vec<Option<SoakObservation>> {
    let rebooted = SoakPod { was_restarted_by_node: true, ..pod("web-1", PodHealth::Disrupted, 4) };
    vec![
        None,
        Some(late(pod("web-1", PodHealth::Disrupted, 3))),
        Some(late(pod("web-2", PodHealth::NotReady, 0))),
        Some(late(rebooted)),
        Some(SoakObservation { pods: Vec::new(), ..late(SoakPod::default()) }),
        Some(web(2, Readiness::Progressing, pod("web-1", PodHealth::Ready, 3))),
        Some(web(1, Readiness::Unknown, pod("web-1", PodHealth::Ready, 3))),
        Some(with(|object| object.idle = Some(Idle::ScaledToZero))),
        Some(with(|object| object.idle = Some(Idle::NotUpdated))),
        Some(with(|object| object.comparison = Some(Comparison::Paused))),
    ]
}

#[test]
fn only_time_between_two_healthy_looks_counts() {
    let well = || Some(well());
    assert_eq!(soak(&[(0, well()), (10, well()), (20, well())]), Ok(20));
    assert_eq!(soak(&[(0, well()), (5, None), (10, well()), (20, well())]), Ok(10));
    assert_eq!(soak(&[(0, well()), (500, well()), (510, well())]), Ok(10));
}

#[test]
fn what_is_not_known_for_the_timeout_is_no_regression() {
    for seen in not_known() {
        let ending = soak(&[(0, Some(well())), (10, seen.clone()), (70, seen)]);
        assert!(
            matches!(&ending, Err(SoakFailure::Unknown(why)) if why.contains("for 1m")),
            "{ending:?}"
        );
    }
}

#[test]
fn pod_that_is_on_its_way_gets_ten_minutes() {
    let mut starting = late(pod("web-2", PodHealth::NotReady, 0));
    starting.objects[0].is_on_its_way = true;
    let until = |end: u64| {
        soak(&Vec::from_iter((0..=end).step_by(10).map(|at| (at, Some(starting.clone())))))
    };
    assert_eq!(until(590), Ok(0));
    assert!(matches!(until(600), Err(SoakFailure::Unknown(_))));
}

#[test]
fn trouble_of_the_version_itself_is_a_regression() {
    for (seen, regression) in [
        (web(1, Readiness::Ready, pod("web-1", PodHealth::Ready, 4)), "has restarted"),
        (late(pod("web-2", PodHealth::NotReady, 1)), "has restarted"),
        (late(pod("web-1", PodHealth::NotReady, 3)), "is no longer ready"),
        (
            web(1, Readiness::Ready, pod("web-1", PodHealth::Evicted("too large".into()), 0)),
            "was evicted: too large",
        ),
        (web(2, Readiness::Stalled, pod("web-1", PodHealth::Ready, 3)), "is not healthy"),
        (
            with(|object| object.comparison = Some(Comparison::Undone("spec".into()))),
            "no longer has this version",
        ),
    ] {
        let ending = soak(&[(0, Some(well())), (10, Some(seen))]);
        assert!(
            matches!(&ending, Err(SoakFailure::Regression(why)) if why.contains(regression)),
            "{regression}: {ending:?}"
        );
    }
    let in_crash_loop = late(pod("web-1", PodHealth::CrashLoop, 3));
    assert!(matches!(soak(&[(0, Some(in_crash_loop))]), Err(SoakFailure::Regression(_))));
}

#[test]
fn object_without_pods_gets_time_only_after_a_change_or_if_pods_are_hidden() {
    let bare = |generation, readiness| {
        Some(SoakObservation { pods: Vec::new(), ..web(generation, readiness, SoakPod::default()) })
    };
    let after = |later: &[_]| soak(&[&[(0, bare(1, Readiness::Ready))], later].concat());
    assert!(matches!(
        after(&[(10, bare(1, Readiness::Progressing))]),
        Err(SoakFailure::Regression(_))
    ));
    assert_eq!(after(&[(10, bare(2, Readiness::Progressing))]), Ok(0));
    assert!(matches!(
        after(&[(5, bare(2, Readiness::Ready)), (9, bare(2, Readiness::Progressing))]),
        Err(SoakFailure::Regression(_))
    ));
    let hidden = bare(1, Readiness::Progressing)
        .map(|seen| SoakObservation { closed_namespace: Some("shop".into()), ..seen });
    assert_eq!(after(&[(10, hidden.clone())]), Ok(0));
    assert!(matches!(
        after(&[(10, hidden.clone()), (70, hidden)]),
        Err(SoakFailure::Regression(_))
    ));
}

#[test]
fn workload_that_has_lost_its_pods_before_the_first_look_is_no_regression() {
    let mut without_pods = SoakObservation { pods: Vec::new(), ..late(SoakPod::default()) };
    without_pods.objects[0].keeps_pods = true;
    let hidden = SoakObservation { closed_namespace: Some("shop".into()), ..without_pods.clone() };
    let for_a_minute = |seen: SoakObservation| soak(&[(0, Some(seen.clone())), (60, Some(seen))]);
    let replaced = Some(web(1, Readiness::Ready, pod("web-2", PodHealth::Ready, 0)));

    let recovering = [(0, Some(without_pods.clone())), (10, replaced.clone()), (20, replaced)];

    assert_eq!(soak(&recovering), Ok(10));
    assert!(matches!(for_a_minute(without_pods), Err(SoakFailure::Unknown(_))));
    assert!(matches!(for_a_minute(hidden), Err(SoakFailure::Regression(_))));
}

#[test]
fn eviction_before_the_soak_does_not_count() {
    let mut seen = well();
    seen.pods.push(pod("web-0", PodHealth::Evicted("too large".into()), 0));
    assert_eq!(soak(&[(0, Some(seen.clone())), (10, Some(seen))]), Ok(10));
}

#[test]
fn only_new_restarts_count_once_the_owner_of_a_pod_can_be_read() {
    let mut first = well();
    first.pods[0].owner_error = Some("timeout".into());
    let then = |restarts| {
        soak(&[
            (0, Some(first.clone())),
            (10, Some(web(1, Readiness::Ready, pod("web-1", PodHealth::Ready, restarts)))),
        ])
    };
    assert_eq!(then(3), Ok(10));
    assert_eq!(
        then(4),
        Err(SoakFailure::Regression("a container of pod web-1 has restarted".into()))
    );
}

/// A soak of ten minutes with one check, which tolerates one failure and whose query reaches back
/// for 90 seconds.
struct WithCheck {
    soak: Soak,
    start: Instant,
    sample_age: Option<Duration>,
}

impl WithCheck {
    fn new(earlier: Vec<CheckResult>) -> Self {
        let after = Duration::from_secs(90).try_into().ok();
        let check = PlannedCheck {
            query: "rate(a[90s])".into(),
            max_failures: 1,
            after,
            ..Default::default()
        };
        Self {
            soak: Soak { checks: Checks::new(vec![check], earlier), ..new_soak() },
            start: Instant::now(),
            sample_age: None,
        }
    }

    /// Takes a look each 10 seconds of a span. Without a state, the check has not begun.
    fn look(
        &mut self,
        seconds: std::ops::Range<u64>,
        seen: &SoakObservation,
        state: Option<CheckState>,
    ) -> Result<(), SoakFailure> {
        for at in seconds.step_by(10).map(Duration::from_secs) {
            let time = Some((std::time::UNIX_EPOCH + at).into());
            let checks = Vec::from_iter(state.map(|state| CheckEvaluation {
                due: DueCheck { elapsed: at + Duration::from_secs(90), ..DueCheck::default() },
                result: CheckResult { state: state.into(), time, ..Default::default() },
                sample_age: self.sample_age,
            }));
            self.soak.take(Ok(&SoakObservation { checks, ..seen.clone() }), self.start + at)?;
        }
        Ok(())
    }
}

#[test]
fn spike_counts_once_and_a_second_failure_is_a_regression_also_for_another_executor() {
    let mut first = WithCheck::new(Vec::new());
    first.look(0..90, &well(), Some(CheckState::Failed)).unwrap();
    assert_eq!(first.soak.soaked, Duration::ZERO);
    first.look(90..200, &well(), Some(CheckState::Passed)).unwrap();
    assert_eq!(first.soak.soaked.as_secs(), 100);
    let mut second = WithCheck::new(first.soak.checks.results);
    assert!(matches!(
        second.look(200..210, &well(), Some(CheckState::Failed)),
        Err(SoakFailure::Regression(_))
    ));
}

#[test]
fn check_that_keeps_failing_is_a_regression_although_that_takes_longer_than_the_timeout() {
    let ending = WithCheck::new(Vec::new()).look(0..100, &well(), Some(CheckState::Failed));
    assert!(matches!(ending, Err(SoakFailure::Regression(_))), "{ending:?}");
}

#[test]
fn check_says_nothing_while_the_objects_are_not_known() {
    let mut starting = late(pod("web-2", PodHealth::NotReady, 0));
    starting.objects[0].is_on_its_way = true;
    for seen in not_known().into_iter().flatten().chain([starting]) {
        let mut watched = WithCheck::new(Vec::new());
        watched.look(0..1, &well(), None).unwrap();
        assert!(matches!(
            watched.look(10..700, &seen, Some(CheckState::Failed)),
            Err(SoakFailure::Unknown(_))
        ));
        assert_eq!(watched.soak.checks.results, []);
    }
}

#[test]
fn soak_does_not_end_before_its_check_has_been_evaluated() {
    let mut watched = WithCheck::new(Vec::new());
    watched.look(0..700, &well(), None).unwrap();
    assert!(watched.soak.soaked < watched.soak.length);
    watched.look(700..720, &well(), Some(CheckState::Passed)).unwrap();
    assert!(watched.soak.has_passed());
}

#[test]
fn samples_from_before_the_change_neither_pass_nor_fail() {
    for state in [CheckState::Passed, CheckState::Failed] {
        let mut watched = WithCheck::new(Vec::new());
        watched.sample_age = Some(Duration::from_secs(3600));
        let ending = watched.look(0..1300, &well(), Some(state));
        assert!(
            matches!(&ending, Err(SoakFailure::Unknown(why)) if why.contains("before the change")),
            "{ending:?}"
        );
        assert_eq!(watched.soak.checks.results[0].failures, 0);
    }
}

#[test]
fn check_that_passes_without_ever_having_a_value_is_a_warning() {
    let warning_after = |earlier: Vec<CheckResult>| {
        let mut watched = WithCheck::new(earlier);
        watched.look(0..610, &well(), Some(CheckState::Passed)).unwrap();
        watched.soak.warning_of_checks()
    };
    assert!(warning_after(Vec::new()).unwrap().contains("without ever having a value"));
    assert_eq!(warning_after(vec![CheckResult { value: Some(0.0), ..Default::default() }]), None);
}

#[test]
fn soak_that_gains_no_time_ends_as_unknown() {
    let flapping = (0..9).map(|step| (10 * step, (step % 2 == 0).then(well)));
    let far_apart = (0..9).map(|step| (25 * step, Some(well())));
    for ending in [soak(&Vec::from_iter(flapping)), soak(&Vec::from_iter(far_apart))] {
        assert!(
            matches!(&ending, Err(SoakFailure::Unknown(why)) if why.contains("no time has")),
            "{ending:?}"
        );
    }
}

proptest! {
    #![
        proptest_config(
            ProptestConfig { rng_seed: RngSeed::Fixed(57), ..ProptestConfig::default() }
        )
    ]

    /// Each step is a pause in seconds, and the look after it: a healthy one, or one of
    /// [`not_known`].
    #[test]
    fn time_that_is_not_known_never_counts_and_is_never_a_regression(
        steps in prop::collection::vec((1..30_u64, prop::option::of(0..not_known().len())), 1..60),
    ) {
        let mut now = Instant::now();
        let mut soak = new_soak();
        soak.take(Ok(&well()), now).unwrap();
        let mut known = 0;
        let mut was_healthy = true;
        for (pause, trouble) in steps {
            now += Duration::from_secs(pause);
            let seen = trouble.map_or(Some(well()), |ix| not_known().swap_remove(ix));
            if let Err(ending) = soak.take(seen.as_ref().ok_or(&"down".to_owned()), now) {
                prop_assert!(matches!(ending, SoakFailure::Unknown(_)), "{ending:?}");
                break;
            }
            if was_healthy && trouble.is_none() {
                known += pause;
            }
            was_healthy = trouble.is_none();
            prop_assert_eq!(soak.wait_reason().is_none(), was_healthy);
            prop_assert!(soak.soaked.as_secs() <= known);
        }
    }

    /// Each number is the state of the check at one look.
    #[test]
    fn only_time_with_passing_checks_counts_and_only_repeated_failures_are_a_regression(
        states in prop::collection::vec(prop_oneof![8 => Just(1), 1 => 2..=5], 1..120),
    ) {
        let states: Vec<_> =
            states.into_iter().map(|state| CheckState::try_from(state).unwrap()).collect();
        let mut watched = WithCheck::new(Vec::new());
        for (ix, state) in states.iter().enumerate() {
            let at = 10 * ix as u64;
            let ending = watched.look(at..at + 1, &well(), Some(*state));
            let first_failure = states.iter().position(|state| *state == CheckState::Failed);
            let is_repeated =
                *state == CheckState::Failed && first_failure.is_some_and(|first| ix >= first + 9);
            prop_assert_eq!(matches!(ending, Err(SoakFailure::Regression(_))), is_repeated);
            if ending.is_err() {
                break;
            }
            let good_gaps =
                states[..=ix].windows(2).filter(|pair| *pair == [CheckState::Passed; 2]).count()
                    as u64;
            prop_assert_eq!(watched.soak.soaked.as_secs(), 600.min(10 * good_gaps));
            prop_assert_eq!(
                watched.soak.has_passed(),
                good_gaps >= 60 && *state == CheckState::Passed,
            );
        }
    }
}

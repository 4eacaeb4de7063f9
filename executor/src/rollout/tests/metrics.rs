//! Seeded soaks in virtual time, against a model of a Prometheus: its scrapes, its late samples and
//! its outages.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant, SystemTime},
};

use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};
use switchyard_proto::v1::{CheckResult, CheckState, OnNoData, PlannedCheck};

use crate::{
    plan::Extension,
    rollout::{
        checks::{CheckEvaluation, Checks, DueCheck},
        soak::{HealthTimeout, Soak, SoakFailure, SoakObservation},
    },
};

/// Times are seconds. The version has become ready at this one.
const CHANGE: u64 = 1_000;
const LOOKBACK: u64 = 300;
const TIMEOUT: u64 = 60;

/// The time of a scrape, and the number of its series.
type SampleId = (u64, u64);

/// Which samples are out of the bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BadSamples {
    None,
    OfFormerVersion,
    OfNewVersion,
    /// The first of series 0 from this time on.
    One(u64),
}

/// Which queries get no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QueryOutage {
    None,
    OneIn(u64),
    From(u64),
}

#[derive(Debug)]
pub(super) struct MetricsWorld {
    seed: u64,
    check: PlannedCheck,
    /// That of the query; 0 for a gauge.
    range: u64,
    series: u64,
    scrape_interval: u64,
    /// Time from a scrape until queries see its sample.
    delay: u64,
    /// No sample is taken after this time, and no series is marked as stale.
    last_scrape: u64,
    bad: BadSamples,
    outage: QueryOutage,
    /// Time between two looks.
    step: u64,
    /// The look at which another executor takes the soak over.
    handover: u64,
    extension: Option<Extension>,
}

impl MetricsWorld {
    pub(super) fn new(seed: u64) -> Self {
        let mut dice = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut pick = |choices: &[u64]| choices[dice.next_u32() as usize % choices.len()];
        let range = pick(&[0, 0, 30, 120]);
        let check = PlannedCheck {
            query: if range == 0 { "max(x)".into() } else { format!("max_over_time(x[{range}s])") },
            after: Duration::from_secs(pick(&[range, range, 0, 10])).try_into().ok(),
            max_failures: pick(&[1, 1, 0, 2]) as u32,
            on_no_data: pick(&[1, 1, 2]) as i32,
            ..PlannedCheck::default()
        };
        let spike = BadSamples::One(CHANGE + pick(&[1, 20, 130]));
        let bad = [BadSamples::None, BadSamples::OfFormerVersion, BadSamples::OfNewVersion, spike];
        let flapping = QueryOutage::OneIn(pick(&[2, 3, 7]));
        let outages = [QueryOutage::None, flapping, QueryOutage::From(CHANGE + 40)];

        Self {
            seed,
            check,
            range,
            series: pick(&[1, 2]),
            scrape_interval: pick(&[15, 30, 60]),
            delay: pick(&[0, 0, 20, 90]),
            last_scrape: pick(&[u64::MAX, u64::MAX, u64::MAX, CHANGE - 1, CHANGE + 30]),
            bad: bad[pick(&[0, 1, 2, 3, 3]) as usize],
            outage: outages[pick(&[0, 0, 0, 1, 1, 2]) as usize],
            step: pick(&[3, 10]),
            handover: pick(&[u64::MAX, 3, 12]),
            extension: [None, Some(Extension)][pick(&[0, 1]) as usize],
        }
    }

    /// Takes a cluster through a soak, and checks the laws at each look.
    pub(super) fn soak(&self, length: Duration) -> Result<(), SoakFailure> {
        let after = self.check.after.unwrap().try_into().unwrap();
        let length = length.max(after);
        let start = Instant::now();
        let mut soak = self.take_up(length, Duration::ZERO, Vec::new());
        let mut began = CHANGE;
        let mut counted = BTreeSet::new();

        // Each gain of time can follow a wait, and so can each failure.
        let longest_wait = 600 + self.range + LOOKBACK + TIMEOUT;
        for look in 0..(length.as_secs() / self.step + 5) * longest_wait / self.step {
            let now = CHANGE + look * self.step;
            if look == self.handover {
                began = now - soak.soaked.as_secs();
                soak = self.take_up(length, soak.soaked, soak.checks.results);
            }

            let due = soak.checks.due(Duration::from_secs(now - began));
            let checks = due.iter().map(|due| self.evaluate(*due, now, look)).collect();
            let failures_before = failures(&soak);
            let seen = SoakObservation { checks, ..SoakObservation::default() };
            let judged = soak.take(Ok(&seen), start + Duration::from_secs(now));

            if failures(&soak) > failures_before {
                let mut bad = self.samples(now).into_iter().filter(|sample| self.is_bad(*sample));
                self.require(bad.all(|sample| counted.insert(sample)), "one sample counts once");
            }
            if soak.has_passed() {
                let is_new = self.samples(now).iter().all(|(time, _)| *time >= CHANGE);
                self.require(is_new, "no cluster passes on samples from before its change");
            }
            if judged.is_err() || soak.has_passed() {
                self.check_verdict(&judged);
                return judged;
            }
        }
        panic!("seed {}: every soak ends\n{self:#?}", self.seed);
    }

    fn take_up(&self, length: Duration, soaked: Duration, results: Vec<CheckResult>) -> Soak {
        let timeout = Duration::from_secs(TIMEOUT);
        let health_timeout = HealthTimeout { timeout, extension: self.extension };
        let checks = Checks::new(vec![self.check.clone()], results);
        Soak::new(length, health_timeout, soaked, None, checks)
    }

    fn check_verdict(&self, judged: &Result<(), SoakFailure>) {
        let is_judged_early = (self.check.after.unwrap().seconds as u64) < self.range;
        let may_fail = match self.bad {
            BadSamples::None => false,
            BadSamples::OfFormerVersion => is_judged_early && self.check.max_failures == 0,
            BadSamples::OfNewVersion => true,
            BadSamples::One(_) => self.check.max_failures == 0,
        };
        let has_failed = matches!(judged, Err(SoakFailure::Regression(_)));
        self.require(may_fail || !has_failed, "only the new version's own samples are harm");

        let is_observable = self.outage == QueryOutage::None
            && self.last_scrape == u64::MAX
            && self.extension.is_some()
            && (self.range == 0 || self.range >= self.delay + self.scrape_interval);
        let is_unknown = matches!(judged, Err(SoakFailure::Unknown(_)));
        self.require(!is_observable || !is_unknown, "a Prometheus that works gives a verdict");
        self.require(
            !is_observable || has_failed || self.bad != BadSamples::OfNewVersion,
            "a bad version is stopped",
        );
    }

    #[track_caller]
    fn require(&self, holds: bool, what: &str) {
        assert!(holds, "seed {}: {what}\n{self:#?}", self.seed);
    }

    fn evaluate(&self, due: DueCheck, now: u64, look: u64) -> CheckEvaluation {
        let samples = self.samples(now);
        let is_down = match self.outage {
            QueryOutage::None => false,
            QueryOutage::OneIn(period) => look.is_multiple_of(period),
            QueryOutage::From(time) => now >= time,
        };
        let state = if is_down {
            CheckState::Unavailable
        } else if samples.iter().any(|sample| self.is_bad(*sample)) {
            CheckState::Failed
        } else if samples.is_empty() && self.check.on_no_data() != OnNoData::Pass {
            CheckState::NoData
        } else {
            CheckState::Passed
        };

        let ages = self.last_samples(now).into_iter().map(|(time, _)| now - time);
        let age = if self.range == 0 { ages.max() } else { ages.min() };
        let sample_age = if due.needs_sample_age { age.map(Duration::from_secs) } else { None };
        let time = Some((SystemTime::UNIX_EPOCH + Duration::from_secs(now)).into());
        let result = CheckResult { state: state.into(), time, ..CheckResult::default() };
        CheckEvaluation { due, result, sample_age }
    }

    /// Returns the samples that the query reads.
    fn samples(&self, now: u64) -> Vec<SampleId> {
        if self.range == 0 {
            return self.last_samples(now);
        }
        (0..self.series).flat_map(|series| self.visible(series, now, self.range)).collect()
    }

    fn last_samples(&self, now: u64) -> Vec<SampleId> {
        (0..self.series).filter_map(|series| self.visible(series, now, LOOKBACK).next()).collect()
    }

    /// Returns the samples of a series that have arrived and are within `reach`, newest first.
    fn visible(&self, series: u64, now: u64, reach: u64) -> impl Iterator<Item = SampleId> {
        let latest = (now - self.delay).min(self.last_scrape);
        let phase = self.seed % 60 + 7 * series;
        let newest = latest - (latest + phase) % self.scrape_interval;
        let times = (0..=newest).rev().step_by(self.scrape_interval as usize);
        times.take_while(move |time| now - time < reach).map(move |time| (time, series))
    }

    fn is_bad(&self, (time, series): SampleId) -> bool {
        match self.bad {
            BadSamples::None => false,
            BadSamples::OfFormerVersion => time < CHANGE,
            BadSamples::OfNewVersion => time >= CHANGE,
            BadSamples::One(from) => {
                series == 0 && (from..from + self.scrape_interval).contains(&time)
            }
        }
    }
}

fn failures(soak: &Soak) -> u32 {
    soak.checks.results.first().map_or(0, |result| result.failures)
}

#[test]
fn soaks_end_and_count_each_sample_of_the_new_version_once() {
    let mut ends = BTreeMap::<_, u32>::new();
    let seeds = crate::exhaustive::cases(1_000, 10_000);
    for seed in 0..u64::from(seeds) {
        let length = Duration::from_secs([1, 20, 200][seed as usize % 3]);
        let end = match MetricsWorld::new(seed).soak(length) {
            Ok(()) => "passed",
            Err(SoakFailure::Regression(_)) => "harm",
            Err(SoakFailure::Unknown(_)) => "unknown",
        };
        *ends.entry(end).or_default() += 1;
    }
    assert!(ends.len() == 3 && ends.values().all(|count| *count > seeds / 20), "{ends:?}");
}

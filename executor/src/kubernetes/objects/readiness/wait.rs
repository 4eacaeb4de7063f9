//! The wait for an object that was not ready when it was written. The wait follows a watch, and
//! reads the object whenever the watch shows nothing.

use std::{collections::HashSet, sync::Arc};

use serde_json::Value;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{
    awaited::ReadinessTarget,
    context,
    report::{Goal, ReadinessReport},
};
use crate::{
    kubernetes::objects::{
        Cluster,
        diagnosis::{self, Diagnosis},
        object,
        states::{Looks, WatchedObjectState},
        watch::WatchSelector,
    },
    policy::{
        readiness::{
            ReadinessJudge, ReadinessState, SinceWrite, expires, has_ended, pod_counts, pods,
            time_to_recover,
        },
        responses::{Reason, classify::Verdict},
    },
};

/// Time after which a wait ends if nothing indicates that a conclusive status will come.
const FIRST_STATUS: Duration = Duration::from_secs(10);
/// Time for which a good status has to last if nothing in it is about the object as a whole.
const SETTLING: Duration = Duration::from_secs(3);
/// Delay before the first progress report on a wait, and the interval between later ones.
const FIRST_REPORT: Duration = Duration::from_secs(3);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Time that a watch gets to show the object for the first time, and to show it again. A working
/// watch shows the object whenever it is reopened, which happens after ten quiet seconds.
const FIRST_LOOK: Duration = Duration::from_secs(3);
const NEXT_LOOK: Duration = Duration::from_secs(15);
/// Pause between reads while the watch shows nothing, and longest pause between reads of a claim's
/// missing class.
const BETWEEN_READS: Duration = Duration::from_secs(2);
/// Time limit for one read.
const LONGEST_READ: Duration = Duration::from_secs(5);
/// Longest pause between reads of the pods of a late workload.
const BETWEEN_DIAGNOSES: Duration = Duration::from_secs(30);
/// Pause between checks whether a stalled object may still recover.
const BETWEEN_CHECKS: Duration = Duration::from_millis(250);

const DELETED: &str = "it was deleted during the wait";

pub(super) struct ReadinessWaiter<'a> {
    cluster: &'a Cluster,
    what: &'a ReadinessTarget<'a>,
    stop: &'a CancellationToken,
    began: Instant,
    /// The deadline without any extension.
    deadline: Instant,
    judge: &'a ReadinessJudge<'a>,
    since: SinceWrite<'a>,
    state: ReadinessState,
    /// The version of the object that `state` was judged from.
    latest: Option<Arc<Value>>,
    /// When the cluster last showed the object.
    seen_at: Instant,
    /// What the object's pods showed when they were last read.
    diagnosis: Diagnosis,
    /// The pod counts that the object has had so far. A new one counts as progress.
    counts: HashSet<[i64; 7]>,
    last_progress: Option<Instant>,
}

/// What a read of the object means for the wait.
enum ReadOutcome {
    Seen,
    Failed(String),
    Forbidden(String),
    /// The object is gone, with this result.
    Gone(ReadinessReport),
}

impl<'a> ReadinessWaiter<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        what: &'a ReadinessTarget<'a>,
        judge: &'a ReadinessJudge<'a>,
        since: SinceWrite<'a>,
        state: ReadinessState,
        stop: &'a CancellationToken,
        deadline: Instant,
    ) -> Self {
        let began = Instant::now();
        let written = what.written.object.as_ref();
        Self {
            cluster,
            what,
            stop,
            began,
            deadline,
            judge,
            since,
            state,
            latest: written.cloned().map(Arc::new),
            seen_at: began,
            diagnosis: Diagnosis::default(),
            counts: written.map(pod_counts).into_iter().collect(),
            last_progress: None,
        }
    }

    /// Waits and returns the final report. `lacks_class` states that the object is a claim whose
    /// class is not known yet.
    pub(super) async fn run(mut self, lacks_class: bool) -> ReadinessReport {
        let Self { cluster, what, stop, began, .. } = self;
        let mut next_diagnosis = began + FIRST_REPORT;
        let mut next_report = began + FIRST_REPORT;
        let mut next_class = lacks_class.then(|| began + BETWEEN_CHECKS);
        let mut next_read = began + FIRST_LOOK;
        // When a partial status will have lasted long enough.
        let mut settled = None;
        // `None` once the watch has been refused.
        let mut looks = Some(self.subscribe());

        while !self.is_over() {
            settled = (self.state == ReadinessState::Partial)
                .then(|| settled.unwrap_or_else(|| Instant::now() + SETTLING));
            let end = self.end();

            let look = tokio::select! {
                // Cancellation is checked first: a busy watch could starve it.
                biased;
                () = stop.cancelled() => return self.interim("when the wait was cancelled"),
                () = sleep_until(end) => match self.at_the_end().await {
                    Some(report) => return report,
                    None => continue,
                },
                () = sleep_until(next_diagnosis) => {
                    next_diagnosis = Instant::now() + began.elapsed().min(BETWEEN_DIAGNOSES);
                    // A watch never shows what was deleted before it opened, or between two of its
                    // openings.
                    if self.latest.as_deref().is_some_and(expires)
                        && let ReadOutcome::Gone(report) = self.read().await
                    {
                        return report;
                    }
                    self.diagnose().await;
                    continue;
                }
                () = sleep_until(next_report) => {
                    (what.report)(self.progress());
                    next_report = Instant::now() + REPORT_EVERY;
                    continue;
                }
                () = sleep_until(next_class.unwrap_or(end)) => {
                    let read = context::is_bound_later(
                        cluster,
                        &what.subject,
                        self.latest.as_deref(),
                        end,
                    );
                    match stop.run_until_cancelled(read).await.flatten() {
                        Some(true) => return ReadinessReport::bound_later(),
                        Some(false) => next_class = None,
                        None => {
                            next_class = Some(Instant::now() + began.elapsed().min(BETWEEN_READS))
                        }
                    }
                    continue;
                }
                Some(look) = async { Some(looks.as_mut()?.next().await) } => look,
                () = sleep_until(next_read) => {
                    match self.read().await {
                        ReadOutcome::Gone(report) => return report,
                        ReadOutcome::Forbidden(message) if looks.is_none() => {
                            let why = "not known to be ready: the credentials may neither watch \
                                       nor get it (403)";
                            return ReadinessReport::unknown(format!("{why}: {message}"));
                        }
                        ReadOutcome::Seen | ReadOutcome::Failed(_) | ReadOutcome::Forbidden(_) => {
                            next_read = Instant::now() + BETWEEN_READS;
                        }
                    }
                    continue;
                }
                () = sleep_until(settled.unwrap_or(end)), if settled.is_some() => {
                    return ReadinessReport::READY;
                }
                () = sleep(BETWEEN_CHECKS), if matches!(self.state, ReadinessState::Stalled(_)) => {
                    continue;
                }
            };

            match look {
                // An existing watch may still show the object from before the write, or one that
                // the write has replaced.
                WatchedObjectState::There(object) | WatchedObjectState::Gone(object)
                    if self.is_outdated(&object) => {}
                WatchedObjectState::There(object) => {
                    self.see(object);
                    next_read = Instant::now() + NEXT_LOOK;
                }
                WatchedObjectState::Gone(object) if has_ended(&object) => self.see(object),
                WatchedObjectState::Gone(_) => match self.read().await {
                    // The object has only lost its label.
                    ReadOutcome::Seen => looks = Some(self.subscribe()),
                    ReadOutcome::Failed(_) => next_read = Instant::now() + BETWEEN_READS,
                    ReadOutcome::Gone(_) | ReadOutcome::Forbidden(_) => {
                        return ReadinessReport::unknown(DELETED.into());
                    }
                },
                WatchedObjectState::Nothing => {}
                WatchedObjectState::Refused if looks.as_ref().is_some_and(Looks::is_wide) => {
                    looks = Some(self.subscribe())
                }
                WatchedObjectState::Refused => {
                    looks = None;
                    next_read = Instant::now();
                }
            }
        }

        if self.state != ReadinessState::Ready {
            self.diagnose().await;
        }
        self.report("")
    }

    /// Returns when the wait ends, as things stand.
    fn end(&self) -> Instant {
        let extended = self.what.extension.zip(self.last_progress);
        let deadline = extended
            .map_or(self.deadline, |(extension, progress)| extension.of(self.deadline, progress));
        if self.may_stay_unknown() { deadline.min(self.began + FIRST_STATUS) } else { deadline }
    }

    /// Returns the report on a wait whose time is up; `None` if a fresh read shows that the wait is
    /// over or gets more time.
    async fn at_the_end(&mut self) -> Option<ReadinessReport> {
        let after = format!("after {:.1?}", self.began.elapsed());
        let failure = match self.read().await {
            ReadOutcome::Seen if self.is_over() => return None,
            ReadOutcome::Seen => None,
            ReadOutcome::Gone(report) => return Some(report),
            ReadOutcome::Failed(why) | ReadOutcome::Forbidden(why) => Some(why),
        };

        // The state that a working watch has shown is as good as a read.
        let is_stale = self.seen_at == self.began || self.seen_at.elapsed() > NEXT_LOOK;
        if is_stale && let Some(why) = failure {
            let is_cancelled = self.stop.is_cancelled();
            return (!is_cancelled).then(|| ReadinessReport::unread(&after, why.to_string()));
        }

        self.diagnose().await;
        (self.end() <= Instant::now()).then(|| self.report(&after))
    }

    /// Joins the watch of the design's objects, or watches the object by its name if it lacks the
    /// label.
    fn subscribe(&self) -> Looks {
        let ReadinessTarget { subject, resource, design_id, .. } = self.what;
        let selector = match &self.latest {
            Some(object) if object["metadata"]["labels"][object::DESIGN_LABEL] != *design_id => {
                WatchSelector::Name(subject.name.to_owned())
            }
            _ => WatchSelector::Design((*design_id).to_owned()),
        };
        self.cluster.watches.looks(self.cluster, subject, resource, selector)
    }

    async fn read(&mut self) -> ReadOutcome {
        let ReadinessTarget { subject, resource, .. } = self.what;
        let read =
            object::read_whole(self.cluster, subject, resource, Instant::now() + LONGEST_READ);
        match self.stop.run_until_cancelled(read).await {
            Some(Ok(Some(object))) => {
                self.see(Arc::new(object));
                ReadOutcome::Seen
            }
            Some(Ok(None)) => ReadOutcome::Gone(self.deleted().await),
            Some(Err(Verdict::Refused(failure))) if failure.reason == Reason::Forbidden => {
                ReadOutcome::Forbidden(failure.message.text)
            }
            Some(Err(verdict)) => ReadOutcome::Failed(format!(
                "it cannot be read: {}",
                verdict.failure().message.text
            )),
            None => ReadOutcome::Failed("the wait was cancelled".into()),
        }
    }

    /// Reports whether `object` is older than the latest version seen. Resource versions within a
    /// resource type can be compared (Kubernetes 1.35).
    fn is_outdated(&self, object: &Value) -> bool {
        parse_version(object) < self.latest.as_deref().and_then(parse_version)
    }

    fn see(&mut self, object: Arc<Value>) {
        self.seen_at = Instant::now();
        if pods::selector(&object).is_some() && self.counts.insert(pod_counts(&object)) {
            self.last_progress = Some(self.seen_at);
        }
        self.state = self.since.state(&object);
        self.latest = Some(object);
    }

    /// Reports whether the object is ready, or has stalled and has had its time to recover.
    fn is_over(&self) -> bool {
        let ReadinessState::Stalled(_) = self.state else {
            return self.state == ReadinessState::Ready;
        };
        let recovery_timeout = self.latest.as_deref().and_then(time_to_recover);
        recovery_timeout.is_none_or(|recovery_timeout| {
            (self.what.last_repair)().is_none_or(|repair| repair.elapsed() >= recovery_timeout)
        })
    }

    /// Returns the report on an object whose deletion no watch has shown. A Job may have ended
    /// first.
    async fn deleted(&mut self) -> ReadinessReport {
        let Some(seen) = self.latest.clone().filter(|job| expires(job)) else {
            return ReadinessReport::unknown(DELETED.into());
        };

        let ReadinessTarget { subject, resource, .. } = self.what;
        let last = self.stop.run_until_cancelled(context::last_state(
            self.cluster,
            subject,
            resource,
            &seen,
        ));
        let Some(last) = last.await.flatten().filter(has_ended) else {
            return ReadinessReport::unknown(format!(
                "{DELETED}, with no known result; raise its ttlSecondsAfterFinished"
            ));
        };

        self.see(Arc::new(last));
        self.report("")
    }

    /// Reports whether a conclusive status may never come: some kinds get no status, and a
    /// controller does not write a status that has not changed.
    fn may_stay_unknown(&self) -> bool {
        let may_stay = match self.state {
            ReadinessState::Outdated => true,
            ReadinessState::Silent | ReadinessState::Unclear(_) => !self.judge.expects_status(),
            ReadinessState::Ready
            | ReadinessState::Partial
            | ReadinessState::Progressing(_)
            | ReadinessState::Stalled(_) => false,
        };
        may_stay && !self.what.is_required
    }

    /// Reads the pods, if the object is a workload. A read that fails leaves what was found before.
    async fn diagnose(&mut self) {
        if self.state == ReadinessState::Ready {
            return;
        }
        let Some(workload) = self.latest.clone() else { return };
        let Some(Some(diagnosis)) =
            self.stop.run_until_cancelled(diagnosis::of(self.cluster, &workload)).await
        else {
            return;
        };

        if diagnosis.is_on_its_way {
            self.last_progress = Some(Instant::now());
        }
        // A Job that fails may delete its pods, so keep the cause that they showed before.
        if diagnosis.cause.is_some() || !matches!(self.state, ReadinessState::Stalled(_)) {
            self.diagnosis = diagnosis;
        }
    }

    /// Returns a progress report that says what the wait is for. The note of a hook needs no
    /// rewording for that.
    fn progress(&self) -> ReadinessReport {
        let report = self.interim("yet");
        if self.what.is_hook { report } else { report.as_awaited() }
    }

    /// Returns the report on a wait that is not over, in which a stalled object may still recover.
    fn interim(&self, when: &str) -> ReadinessReport {
        let ReadinessState::Stalled(why) = &self.state else { return self.report(when) };
        let state = ReadinessState::Progressing(format!(
            "it has stalled, and other changes of the run may repair it: {why}"
        ));
        ReadinessReport::of(self.goal(), &state, when, self.diagnosis.clone())
    }

    fn report(&self, when: &str) -> ReadinessReport {
        ReadinessReport::of(self.goal(), &self.state, when, self.diagnosis.clone())
    }

    fn goal(&self) -> Goal {
        if self.what.is_hook { Goal::Completed } else { Goal::Ready }
    }
}

fn parse_version(object: &Value) -> Option<u64> {
    object["metadata"]["resourceVersion"].as_str()?.parse().ok()
}

//! Shows the output of a Job or hook while the run waits for it, or when it has ended.

use serde_json::Value;
use switchyard_proto::v1::{ContainerOutput, Logs, Readiness};
use tokio::time::{Duration, Instant, sleep};

use super::context::Context;
use crate::{
    kubernetes::objects::{
        diagnosis::Unread,
        output::{OutputReader, ReadRound},
        readiness::ReadinessReport,
    },
    mask::Secrets,
    plan::{ClusterIx, Hook},
    policy::readiness::{
        output::{MOST_OF_OBJECT, MOST_OF_RUN, OutputByteCount},
        pods,
    },
};

/// Pause between two reads. It grows to the longest while nothing is written.
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// Time limit for one read. The last one delays the step.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The output of one object on one cluster.
pub(super) struct Output<'a> {
    pub(super) cx: &'a Context,
    pub(super) at: ClusterIx,
    pub(super) step_id: &'a str,
    /// As the API server has returned it.
    pub(super) object: &'a Value,
    /// Returns what is masked besides the Secrets of its pods.
    pub(super) secrets: &'a (dyn Fn() -> Secrets + Sync),
    pub(super) show: &'a (dyn Fn(ContainerOutput) + Sync),
}

struct OutputFollower<'a> {
    output: &'a Output<'a>,
    reader: OutputReader<'a>,
    shown: OutputByteCount,
    /// Whether a note has said why nothing more is shown.
    is_closed: bool,
}

impl Output<'_> {
    /// Returns the result of `wait`, and shows the output as the plan and the `hook` ask for it.
    pub(super) async fn beside(
        &self,
        wait: impl Future<Output = ReadinessReport>,
        hook: Option<&Hook>,
    ) -> ReadinessReport {
        let logs = self.cx.plan.options.logs();
        if logs == Logs::Never || !pods::has_output_to_come(self.object) {
            return wait.await;
        }
        let reader = OutputReader::new(self.cx.cluster(self.at), self.object);
        let mut follower = OutputFollower {
            output: self,
            reader,
            shown: OutputByteCount::default(),
            is_closed: false,
        };
        let report = tokio::select! {
            biased;
            report = wait => report,
            never = follower.follow(), if logs == Logs::Follow => never,
        };
        let is_asked_for = if report.readiness == Readiness::Ready {
            hook.is_some_and(|hook| hook.spec.logs_on_success)
        } else {
            hook.is_some_and(|hook| hook.spec.logs_on_failure)
        };
        if logs == Logs::Follow || is_asked_for {
            follower.read(ReadRound::Last).await;
        }
        report
    }
}

impl OutputFollower<'_> {
    async fn follow(&mut self) -> ReadinessReport {
        let mut pause = SHORTEST_PAUSE;
        while !self.is_closed {
            sleep(pause).await;
            let has_news = self.read(ReadRound::Further).await;
            pause = if has_news { SHORTEST_PAUSE } else { (pause * 2).min(LONGEST_PAUSE) };
        }
        std::future::pending().await
    }

    /// Shows what is new, and reports whether anything was.
    async fn read(&mut self, turn: ReadRound) -> bool {
        let Self {
            output: Output { cx, at, step_id, secrets, show, .. },
            reader,
            shown,
            is_closed,
        } = self;
        if *is_closed {
            return false;
        }
        let show = |part| {
            show(ContainerOutput {
                step_id: (*step_id).into(),
                cluster: cx.cluster(*at).name.clone(),
                ..part
            })
        };
        let mut has_news = false;
        let within_limits = |mut part: ContainerOutput| {
            if *is_closed {
                return;
            }
            let of_object = shown.admit(&part.lines, MOST_OF_OBJECT);
            let admitted = cx.shown.admit(&part.lines[..of_object], MOST_OF_RUN);
            if admitted < part.lines.len() {
                part.lines.truncate(admitted);
                part.not_shown = if admitted < of_object {
                    "the run has shown too much"
                } else {
                    "it is too long"
                }
                .into();
                *is_closed = true;
            }
            has_news = true;
            show(part);
        };
        let why = match reader.read(turn, Instant::now() + TIMEOUT, *secrets, within_limits).await {
            Err(Unread::Forbidden) => "the credentials may not list pods",
            Err(Unread::Failed) if turn == ReadRound::Last => "the pods could not be listed",
            Ok(()) | Err(Unread::Failed) => return has_news,
        };
        *is_closed = true;
        show(ContainerOutput { not_shown: why.into(), ..ContainerOutput::default() });
        false
    }
}

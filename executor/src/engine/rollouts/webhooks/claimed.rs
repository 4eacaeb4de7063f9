//! Sends the events of one rollout to one webhook under a claim, and records those that fail.

use std::{
    pin::pin,
    sync::atomic::Ordering,
    time::{Duration, SystemTime},
};

use serde_json::json;
use switchyard_proto::v1::FailedDelivery;
use switchyard_service::{attributes as common, telemetry};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, Span, field::Empty};

use super::backoff;
use crate::{
    clients::webhook::{FailedAttempt, Webhook},
    engine::{
        claims::term,
        history::ProgramKind,
        rollouts::{Rollouts, log::Rollout},
    },
    rollout::notice::{Notice, NoticeReader},
    store::{
        self,
        deliveries::{Delivery, DeliveryClaimUpdate, MAX_AGE},
        delivery_failures::{PauseScope, ReceiverKey, ReceiverPause},
    },
    telemetry::{attributes, errors, metrics::WebhookOutcome},
};

const GONE: &str = "it gets no events until its `name` or `url` changes, or for 3 days";

pub(super) struct ClaimedDelivery<'a> {
    pub(super) rollouts: &'a Rollouts,
    pub(super) webhook: &'a Webhook,
    /// Ends the request in flight.
    pub(super) stop: &'a CancellationToken,
    pub(super) rollout: &'a Rollout,
    pub(super) delivery: &'a Delivery,
    /// Number of rows of the log that have nothing more for the webhook.
    pub(super) done: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeliveryTurn {
    Regular,
    /// A command is about to end, so it keeps only a pause that the receiver has asked for.
    Last,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum WebhookError {
    #[error("it has not accepted the event {event_type} of rollout {rollout_id:.8}, because {why}")]
    Receiver { event_type: &'static str, rollout_id: String, why: String },
    #[error("{}", describe(.0))]
    Paused(ReceiverPause),
    #[error("an attempt to send them has not ended in time")]
    Late,
    #[error(transparent)]
    Store(#[from] store::Error),
}

/// Returns the pause after the receiver's last attempt, if that has failed.
pub(super) async fn receiver_pause(
    Rollouts { history, .. }: &Rollouts,
    webhook: &Webhook,
) -> Result<Option<ReceiverPause>, store::Error> {
    history.counted(history.store.receiver_pause(receiver_key(webhook)).await)
}

fn receiver_key(webhook: &Webhook) -> ReceiverKey {
    store::digest(&[&webhook.name, &webhook.url.to_string()])
}

/// Quotes no response, since that may be about the rollout of somebody else.
fn describe(pause: &ReceiverPause) -> String {
    match pause.scope {
        PauseScope::FailedEvents | PauseScope::AllEvents => {
            "the receiver has failed for another event".into()
        }
        PauseScope::Requested => {
            let left = Duration::from_secs(pause.left.as_secs() + 1);
            format!("the receiver has asked to wait for {}", humantime::format_duration(left))
        }
        PauseScope::Gone => format!("the receiver has responded with 410 Gone, so {GONE}"),
    }
}

fn holds_up(pause: &ReceiverPause, turn: DeliveryTurn, has_failed: bool) -> bool {
    let is_in_scope = match pause.scope {
        PauseScope::FailedEvents => turn == DeliveryTurn::Regular && has_failed,
        PauseScope::AllEvents => turn == DeliveryTurn::Regular,
        PauseScope::Requested | PauseScope::Gone => true,
    };
    is_in_scope && !pause.left.is_zero()
}

impl ClaimedDelivery<'_> {
    /// Sends the notices after the rows that are done, and raises their number as it goes.
    pub(super) async fn send_all(&mut self, turn: DeliveryTurn) -> Result<(), WebhookError> {
        let history = &self.rollouts.history;
        let rows = self.rollout.rows_after(0).await?;
        let length = rows.len() as i64;
        let mut reader = NoticeReader::default();
        let mut notices: Vec<_> = rows.into_iter().filter_map(|row| reader.take(&row)).collect();
        notices.retain(|notice| {
            notice.row > self.done && self.webhook.wants(notice.event_type, &notice.info)
        });

        if !notices.is_empty() {
            self.send_in_order(&notices, turn).await?;
        }

        self.done = length;
        if reader.has_ended() {
            history.counted(history.store.end_delivery(self.delivery).await)?;
        }
        Ok(())
    }

    /// An event that the receiver refuses is given up only once it has accepted a later one. Until
    /// then the webhook may be wrong, and mending it must lose nothing.
    async fn send_in_order(
        &mut self,
        notices: &[Notice],
        turn: DeliveryTurn,
    ) -> Result<(), WebhookError> {
        let history = &self.rollouts.history;
        let mut failures =
            history.counted(history.store.failures_after(self.delivery, self.done).await)?;
        // Whoever has had the claim before may have begun a pause just now.
        let pause = receiver_pause(self.rollouts, self.webhook).await?;
        if let Some(pause) = pause.filter(|pause| holds_up(pause, turn, !failures.is_empty())) {
            if failures.is_empty() {
                self.record(&notices[0], &self.failure(&notices[0], 0, describe(&pause))).await?;
            }
            return Err(WebhookError::Paused(pause));
        }

        let mut failures_in_a_row = pause.map_or(0, |pause| pause.failures);
        let mut refused = Vec::new();
        for notice in notices {
            let former = failures.remove(&notice.row);
            if notice.time.elapsed().is_ok_and(|age| age > MAX_AGE) {
                self.expire(notice, former).await?;
                self.done = notice.row;
                continue;
            }

            let Err(attempt) = self.post(notice).await? else {
                for (earlier, failure) in std::mem::take(&mut refused) {
                    self.pass_over(earlier, failure).await?;
                }
                self.done = notice.row;
                if std::mem::take(&mut failures_in_a_row) > 0 {
                    let receiver = receiver_key(self.webhook);
                    history.counted(history.store.end_receiver_pause(receiver).await)?;
                }
                continue;
            };

            failures_in_a_row = failures_in_a_row.saturating_add(1);
            let attempts = former.map_or(0, |former| former.attempts).saturating_add(1);
            let cause = self.pause_after(&attempt, failures_in_a_row).await?;
            let failure = self.failure(notice, attempts, cause);
            self.record(notice, &failure).await?;
            refused.push((notice, failure));
            if !backoff::lets_later_events_pass(&attempt, attempts) {
                break;
            }
        }

        let Some((notice, failure)) = refused.pop() else { return Ok(()) };
        Err(WebhookError::Receiver {
            event_type: notice.event_type,
            rollout_id: notice.info.rollout_id.clone(),
            why: failure.cause,
        })
    }

    /// Begins the pause after a failed attempt, and returns the cause that people are shown.
    async fn pause_after(
        &self,
        attempt: &FailedAttempt,
        failures_in_a_row: u32,
    ) -> Result<String, store::Error> {
        let history = &self.rollouts.history;
        let jitter = uuid::Uuid::new_v4().as_bytes()[0];
        let pause = backoff::pause_after(attempt, failures_in_a_row, jitter);
        history.counted(history.store.pause_receiver(receiver_key(self.webhook), pause).await)?;

        let why = &attempt.why;
        Ok(match pause.scope {
            PauseScope::Gone => format!("{why}; {GONE}"),
            PauseScope::FailedEvents | PauseScope::AllEvents | PauseScope::Requested => why.clone(),
        })
    }

    fn failure(&self, notice: &Notice, attempts: u32, cause: String) -> FailedDelivery {
        FailedDelivery {
            webhook: self.webhook.name.clone(),
            event_type: notice.event_type.into(),
            event_id: notice.id.clone(),
            attempts,
            cause,
            time: Some(SystemTime::now().into()),
            given_up: false,
        }
    }

    async fn record(&self, notice: &Notice, failure: &FailedDelivery) -> Result<(), store::Error> {
        let history = &self.rollouts.history;
        history.counted(history.store.put_failure(self.delivery, notice.row, failure).await)
    }

    /// Gives up an event that is too old.
    async fn expire(
        &self,
        notice: &Notice,
        former: Option<FailedDelivery>,
    ) -> Result<(), store::Error> {
        let failure = former.unwrap_or_else(|| self.failure(notice, 0, "it is too old".into()));
        self.give_up(notice, failure, "it is too old").await?;
        self.rollouts.given_up.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Gives up an event that the receiver has refused, and that would now arrive out of order.
    async fn pass_over(
        &self,
        notice: &Notice,
        failure: FailedDelivery,
    ) -> Result<(), store::Error> {
        let warning = format!(
            "the event {} of rollout {:.8} was given up, since webhook {} accepts later ones and \
             refuses this one: {}",
            notice.event_type, notice.info.rollout_id, self.webhook.name, failure.cause
        );
        self.give_up(notice, failure, "its receiver refuses it").await?;

        if self.rollouts.history.role == ProgramKind::Command {
            let refusals = &self.rollouts.refusals;
            refusals.lock().push(warning);
        }
        Ok(())
    }

    async fn give_up(
        &self,
        notice: &Notice,
        failure: FailedDelivery,
        since: &str,
    ) -> Result<(), store::Error> {
        let failure = FailedDelivery { given_up: true, ..failure };
        self.record(notice, &failure).await?;

        self.rollouts.history.metrics.event_sent(WebhookOutcome::GivenUp);
        tracing::warn!(
            { attributes::ROLLOUT_ID } = notice.info.rollout_id,
            webhook = self.webhook.name,
            event_type = notice.event_type,
            why = failure.cause,
            "an event for a webhook is given up, since {since}"
        );
        Ok(())
    }

    /// Makes one attempt. The outer error says nothing about the receiver.
    async fn post(&self, notice: &Notice) -> Result<Result<(), FailedAttempt>, WebhookError> {
        let Webhook { flags, is_text_only, .. } = self.webhook;
        let body =
            if *is_text_only { json!({"text": notice.text(flags)}) } else { notice.json(flags) };
        let span = self.span(notice).await?;
        let posting = self.webhook.post(&notice.id, body.to_string()).instrument(span.clone());
        let mut posting = pin!(self.stop.run_until_cancelled(posting));

        // Neither a long log nor the former request may use up the claim. And after a kill, only
        // this event is repeated.
        self.renew_claim().await?;
        let posted = loop {
            match timeout(term() / 3, &mut posting).await {
                Ok(posted) => break posted,
                // A request may take longer than a term. If the claim is lost, the event arrives
                // twice at worst.
                Err(_) => _ = self.renew_claim().await,
            }
        };

        let metrics = &self.rollouts.history.metrics;
        match &posted {
            Some(Ok(())) => metrics.event_sent(WebhookOutcome::Accepted),
            Some(Err(FailedAttempt { why, .. })) => {
                errors::mark(&span, why);
                metrics.event_sent(WebhookOutcome::Failed);
            }
            None => {
                errors::mark(&span, "there was no response in time");
                metrics.event_sent(WebhookOutcome::Failed);
            }
        }
        posted.ok_or(WebhookError::Late)
    }

    async fn renew_claim(&self) -> Result<(), store::Error> {
        let history = &self.rollouts.history;
        let renewed = Some(DeliveryClaimUpdate::Renewed(term()));
        history.counted(history.store.advance_delivery(self.delivery, self.done, renewed).await)
    }

    async fn span(&self, notice: &Notice) -> Result<Span, store::Error> {
        let traceparent = &self.rollout.setup().await?.traceparents[notice.stage];
        let span = tracing::info_span!(
            parent: None,
            "webhook",
            { common::OTEL_NAME } = format_args!("webhook {}", self.webhook.name),
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { attributes::ROLLOUT_ID } = notice.info.rollout_id,
            { attributes::EVENT_TYPE } = notice.event_type,
        );
        telemetry::set_parent_from_plan(&span, traceparent);
        Ok(span)
    }
}

//! Sends the notices in the stored logs to the webhooks, at least once, and in order for each
//! rollout. No rollout waits for that.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use serde_json::json;
use switchyard_service::{attributes as common, telemetry};
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::{Instrument as _, field::Empty};

use super::{Rollouts, log::Rollout};
use crate::{
    clients::webhook::{self, Webhook},
    engine::claims::term,
    rollout::notice::{Notice, NoticeReader, may_have_notice},
    store::{
        self,
        deliveries::{Delivery, DeliveryClaimUpdate, MAX_AGE},
        rollouts::By,
    },
    telemetry::{attributes, errors, metrics::WebhookOutcome},
};

/// Pause between two searches for events. It doubles while a receiver fails, up to the longest.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Pause before a command that ends looks again at a delivery that is claimed.
const WHILE_CLAIMED: Duration = Duration::from_millis(50);
/// Time that a sender gets to release its claim once it has been stopped.
const TO_RELEASE: Duration = Duration::from_secs(1);

/// Works for one webhook.
struct Sender<'a> {
    rollouts: &'a Rollouts,
    webhook: &'a Webhook,
    /// Ends the request in flight.
    stop: &'a CancellationToken,
}

#[derive(Debug, thiserror::Error)]
enum WebhookError {
    #[error("it has not accepted the event {event_type} of rollout {rollout_id:.8}, because {why}")]
    Receiver { event_type: &'static str, rollout_id: String, why: String },
    #[error("an attempt to send them has not ended in time")]
    Late,
    #[error(transparent)]
    Store(#[from] store::Error),
}

#[derive(PartialEq, Eq)]
enum Delivered {
    All,
    /// Somebody else has the claim, or has just sent the last event.
    NotClaimed,
}

/// Sends events until the executor drains.
pub(super) async fn serve(rollouts: Arc<Rollouts>) {
    let stop = rollouts.engine.shutdown.token();
    let serving =
        rollouts.senders(&stop).map(async |sender| sender.until_stopped(sender.serve()).await);
    join_all(Vec::from_iter(serving)).await;
}

impl Rollouts {
    fn senders<'a>(&'a self, stop: &'a CancellationToken) -> impl Iterator<Item = Sender<'a>> {
        self.history.webhooks.iter().map(move |webhook| Sender { rollouts: self, webhook, stop })
    }

    /// Tries once more to send what is due, before a command ends. Returns warnings about the
    /// events that were not sent.
    pub(crate) async fn send_events(&self) -> Vec<String> {
        let stop = CancellationToken::new();
        let stopping = stop.clone();
        let _timer = AbortOnDropHandle::new(tokio::spawn(async move {
            sleep(webhook::LIMIT).await;
            stopping.cancel();
        }));
        let sending = self.senders(&stop).map(async |sender| {
            let failure = sender
                .until_stopped(sender.send_remaining())
                .await
                .unwrap_or(Err(WebhookError::Late))
                .err()?;
            Some(format!(
                "events for webhook {} stay in the store: {failure}. A later command with \
                 --webhooks sends them, such as `switchyard rollout status`",
                sender.webhook.name
            ))
        });
        let mut warnings: Vec<_> =
            join_all(Vec::from_iter(sending)).await.into_iter().flatten().collect();
        let given_up = self.given_up.swap(0, Ordering::Relaxed);
        if given_up > 0 {
            let days = MAX_AGE.as_secs() / (24 * 3600);
            warnings.push(format!(
                "events that their webhook had not accepted within {days} days were given up: \
                 {given_up}"
            ));
        }
        // This only looks for a reason to warn. A store that is down has failed the command
        // already.
        warnings.extend(self.left_to_other_commands().await.unwrap_or_default());
        warnings
    }

    /// Returns a warning for each rollout that this command has steered, and that has a webhook
    /// which only another command knows.
    async fn left_to_other_commands(&self) -> Result<Vec<String>, store::Error> {
        let store = &self.history.store;
        let steered = self.queues.lock().expect("nothing panics while it holds the lock").clone();
        let mut warnings = Vec::new();
        for number in steered {
            if store.is_due_for_others(number, &self.history.subscribers()).await?
                && let Some(key) = store.find_rollout(By::Number(number)).await?
            {
                warnings.push(format!(
                    "the rollout has a webhook that this command was not given, whose events stay \
                     in the store; `switchyard rollout status {:.8} --webhooks FILE` sends them",
                    key.id
                ));
            }
        }
        Ok(warnings)
    }
}

impl Sender<'_> {
    /// Returns `None` if the work does not end soon after the stop, as with a store that does not
    /// respond.
    async fn until_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let too_late = async {
            self.stop.cancelled().await;
            sleep(TO_RELEASE).await;
        };
        tokio::select! {
            result = Box::pin(work) => Some(result),
            () = too_late => None,
        }
    }

    async fn serve(&self) {
        let name = &self.webhook.name;
        let mut pause = SHORTEST_PAUSE;
        let mut logged = String::new();
        loop {
            match self.send_unclaimed().await {
                Ok(()) => {
                    pause = SHORTEST_PAUSE;
                    logged.clear();
                }
                Err(failure) => {
                    pause = LONGEST_PAUSE.min(pause * 2);
                    let why = failure.to_string();
                    if why != logged {
                        tracing::warn!(
                            webhook = name,
                            why,
                            "events for a webhook are sent again later"
                        );
                        logged = why;
                    }
                }
            }
            if self.stop.run_until_cancelled(sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    async fn due(&self) -> Result<Vec<Delivery>, store::Error> {
        let history = &self.rollouts.history;
        history.counted(history.store.due_deliveries(history.subscriber(self.webhook)).await)
    }

    /// Ends at the first failure, so that a receiver that is down gets one request in each round.
    async fn send_unclaimed(&self) -> Result<(), WebhookError> {
        for delivery in self.due().await? {
            self.deliver(&delivery).await?;
        }
        Ok(())
    }

    /// Also waits for the deliveries that are claimed. Whoever has the claim may have read the log
    /// before its last rows were added.
    async fn send_remaining(&self) -> Result<(), WebhookError> {
        for delivery in self.due().await? {
            while self.deliver(&delivery).await? == Delivered::NotClaimed {
                if self.due().await?.iter().all(|due| due.rollout != delivery.rollout) {
                    break;
                }
                self.stop
                    .run_until_cancelled(sleep(WHILE_CLAIMED))
                    .await
                    .ok_or(WebhookError::Late)?;
            }
        }
        Ok(())
    }

    async fn deliver(&self, delivery: &Delivery) -> Result<Delivered, WebhookError> {
        let history = &self.rollouts.history;
        let rollout = self.rollouts.get(delivery.rollout.clone());
        // A log that cannot be read fails again below, where its claim puts it behind the others.
        if let Ok(rows) = rollout.rows_after(delivery.done).await
            && !rows.iter().flatten().any(may_have_notice)
        {
            let done = delivery.done + rows.len() as i64;
            history.counted(history.store.advance_delivery(delivery, done, None).await)?;
            return Ok(Delivered::All);
        }
        let Some(mut done) =
            history.counted(history.store.claim_delivery(delivery, term()).await)?
        else {
            return Ok(Delivered::NotClaimed);
        };
        let sent = self.send_claimed(&rollout, delivery, &mut done).await;
        let claim =
            if sent.is_ok() { DeliveryClaimUpdate::Released } else { DeliveryClaimUpdate::Failed };
        history.counted(history.store.advance_delivery(delivery, done, Some(claim)).await)?;
        sent.map(|()| Delivered::All)
    }

    /// Sends the notices after the first `done` rows, and raises that number as it goes.
    async fn send_claimed(
        &self,
        rollout: &Rollout,
        delivery: &Delivery,
        done: &mut i64,
    ) -> Result<(), WebhookError> {
        let history = &self.rollouts.history;
        let rows = rollout.rows_after(0).await?;
        let length = rows.len() as i64;
        let mut reader = NoticeReader::default();
        let mut notices: Vec<_> = rows.into_iter().filter_map(|row| reader.take(&row)).collect();
        notices.retain(|notice| {
            notice.row > *done && self.webhook.wants(notice.event_type, &notice.info)
        });
        for notice in notices {
            // Neither a long log nor the former request may use up the claim. And after a kill,
            // only this event is repeated.
            let renewed = Some(DeliveryClaimUpdate::Renewed(term()));
            history.counted(history.store.advance_delivery(delivery, *done, renewed).await)?;
            self.send(rollout, &notice).await?;
            *done = notice.row;
        }
        *done = length;
        if reader.has_ended() {
            history.counted(history.store.end_delivery(delivery).await)?;
        }
        Ok(())
    }

    async fn send(&self, rollout: &Rollout, notice: &Notice) -> Result<(), WebhookError> {
        let Webhook { name, flags, is_text_only, .. } = self.webhook;
        let Notice { event_type, info, .. } = notice;
        let metrics = &self.rollouts.history.metrics;
        if notice.time.elapsed().is_ok_and(|age| age > MAX_AGE) {
            let message = "an event for a webhook is given up, since it is too old";
            tracing::warn!(
                { attributes::ROLLOUT_ID } = info.rollout_id,
                webhook = name,
                event_type,
                "{message}"
            );
            metrics.event_sent(WebhookOutcome::GivenUp);
            self.rollouts.given_up.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        let traceparent = &rollout.setup().await?.traceparents[notice.stage];
        let span = tracing::info_span!(
            parent: None,
            "webhook",
            { common::OTEL_NAME } = format_args!("webhook {name}"),
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { attributes::ROLLOUT_ID } = info.rollout_id,
            { attributes::EVENT_TYPE } = event_type,
        );
        telemetry::set_parent_from_plan(&span, traceparent);
        let body =
            if *is_text_only { json!({"text": notice.text(flags)}) } else { notice.json(flags) };
        let posting = self.webhook.post(&notice.id, body.to_string()).instrument(span.clone());
        let posted = self.stop.run_until_cancelled(posting).await;
        if let Err(why) = posted.unwrap_or_else(|| Err("there was no response in time".into())) {
            errors::mark(&span, &why);
            metrics.event_sent(WebhookOutcome::Failed);
            return Err(WebhookError::Receiver {
                event_type,
                rollout_id: info.rollout_id.clone(),
                why,
            });
        }
        metrics.event_sent(WebhookOutcome::Accepted);
        Ok(())
    }
}

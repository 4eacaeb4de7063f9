//! Sends the notices in the stored logs to the webhooks, at least once, and in order for each
//! rollout. No rollout waits for that.

mod backoff;
mod claimed;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use self::claimed::{ClaimedDelivery, DeliveryTurn, WebhookError};
use super::Rollouts;
use crate::{
    clients::webhook::{self, Webhook},
    engine::claims::term,
    rollout::notice::may_have_notice,
    store::{
        self,
        deliveries::{Delivery, DeliveryClaimUpdate, MAX_AGE},
        rollouts::By,
    },
};

/// Pause between two searches for events. It doubles while the store fails, up to the longest. The
/// pauses for a receiver that fails are in the store, where all executors find them.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Pause before a command that ends looks again at a delivery that is claimed.
const WHILE_CLAIMED: Duration = Duration::from_millis(50);
/// Longest pause that a command which ends waits out, if a receiver has asked for it.
const LONGEST_AWAITED: Duration = Duration::from_secs(5);
/// Time that a sender gets to release its claim once it has been stopped.
const TO_RELEASE: Duration = Duration::from_secs(1);

/// Works for one webhook.
struct Sender<'a> {
    rollouts: &'a Rollouts,
    webhook: &'a Webhook,
    /// Ends the request in flight.
    stop: &'a CancellationToken,
}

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
        warnings.append(&mut self.refusals.lock());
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
        let steered = self.queues.lock().clone();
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
            let sent = self.send_unclaimed().await;
            let has_store_failed = matches!(sent, Err(WebhookError::Store(_)));
            pause = if has_store_failed { LONGEST_PAUSE.min(pause * 2) } else { SHORTEST_PAUSE };
            match sent {
                Ok(()) => logged.clear(),
                Err(WebhookError::Paused(_)) => {}
                Err(failure) => {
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
        let mut due = self.due().await?;
        let mut result = Ok(());
        // Every pause holds these up, so there is no need to claim each of them.
        if due.iter().any(|delivery| delivery.has_failed)
            && let Some(pause) = claimed::receiver_pause(self.rollouts, self.webhook).await?
            && !pause.left.is_zero()
        {
            due.retain(|delivery| !delivery.has_failed);
            result = Err(WebhookError::Paused(pause));
        }

        for delivery in due {
            match self.deliver(&delivery, DeliveryTurn::Regular).await {
                Ok(_) => {}
                Err(paused @ WebhookError::Paused(_)) => result = Err(paused),
                Err(failure) => return Err(failure),
            }
        }
        result
    }

    /// Also waits for the deliveries that are claimed. Whoever has the claim may have read the log
    /// before its last rows were added.
    async fn send_remaining(&self) -> Result<(), WebhookError> {
        for delivery in self.due().await? {
            loop {
                let pause = match self.deliver(&delivery, DeliveryTurn::Last).await {
                    Ok(Delivered::All) => break,
                    Ok(Delivered::NotClaimed) => WHILE_CLAIMED,
                    Err(WebhookError::Paused(pause)) if pause.left <= LONGEST_AWAITED => pause.left,
                    Err(failure) => return Err(failure),
                };
                if self.due().await?.iter().all(|due| due.rollout != delivery.rollout) {
                    break;
                }
                self.stop.run_until_cancelled(sleep(pause)).await.ok_or(WebhookError::Late)?;
            }
        }
        Ok(())
    }

    async fn deliver(
        &self,
        delivery: &Delivery,
        turn: DeliveryTurn,
    ) -> Result<Delivered, WebhookError> {
        let Self { rollouts, webhook, stop } = *self;
        let history = &rollouts.history;
        let rollout = rollouts.get(delivery.rollout.clone());
        // A log that cannot be read fails again below, where its claim puts it behind the others.
        if let Ok(rows) = rollout.rows_after(delivery.done).await
            && !rows.iter().flatten().any(may_have_notice)
        {
            let done = delivery.done + rows.len() as i64;
            history.counted(history.store.advance_delivery(delivery, done, None).await)?;
            return Ok(Delivered::All);
        }
        let Some(done) = history.counted(history.store.claim_delivery(delivery, term()).await)?
        else {
            return Ok(Delivered::NotClaimed);
        };

        let mut claimed =
            ClaimedDelivery { rollouts, webhook, stop, rollout: &rollout, delivery, done };
        let sent = Box::pin(claimed.send_all(turn)).await;
        let claim =
            if sent.is_ok() { DeliveryClaimUpdate::Released } else { DeliveryClaimUpdate::Failed };
        let done = claimed.done;
        history.counted(history.store.advance_delivery(delivery, done, Some(claim)).await)?;
        sent.map(|()| Delivered::All)
    }
}

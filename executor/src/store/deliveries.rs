//! How far each webhook has got in the log of each rollout. The events themselves are not stored:
//! they follow from the log.

use std::time::Duration;

use super::{
    Result, Store, Subscriber,
    database::Value::{Blob, Int},
    millis,
    pool::ConnectionPurpose,
    rollouts::RolloutKey,
};

/// Age up to which an event is sent. A rollout that still has one for a webhook is kept that long,
/// whatever the retention is.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(3 * 24 * 3600);
const OF_DELIVERY: &str = "webhook = $1 AND rollout = $2";

/// A rollout whose log has rows that a webhook has not had.
pub(crate) struct Delivery {
    pub(super) subscriber: Subscriber,
    pub(crate) rollout: RolloutKey,
    /// Number of rows that it has had.
    pub(crate) done: i64,
    /// Whether an event after these rows is listed as failed.
    pub(crate) has_failed: bool,
}

/// What becomes of a claim.
#[derive(Clone, Copy)]
pub(crate) enum DeliveryClaimUpdate {
    /// It lasts for this time from now.
    Renewed(Duration),
    Released,
    /// It is released, and the other rollouts come first next time. An event that the receiver
    /// always refuses must not hold them up.
    Failed,
}

impl Store {
    /// Returns what is due for a webhook, claimed or not, in the order in which it should be tried.
    pub(crate) async fn due_deliveries(&self, subscriber: Subscriber) -> Result<Vec<Delivery>> {
        let failed = "SELECT count(*) FROM webhook_failures AS failed WHERE failed.rollout = \
                      had.rollout AND failed.webhook = had.webhook AND position > had.version";
        let sql = format!(
            "SELECT number, id, had.version, ({failed}) FROM webhook_deliveries AS had JOIN \
             rollouts ON number = rollout WHERE webhook = $1 AND had.version < rollouts.version \
             ORDER BY expires, number"
        );
        let rows = self
            .database
            .session(ConnectionPurpose::Poll)
            .await?
            .rows::<(i64, String, i64, i64)>(&sql, &[Blob(&subscriber)])
            .await?;
        let delivery = |(number, id, done, failed)| Delivery {
            subscriber,
            rollout: RolloutKey { number, id },
            done,
            has_failed: failed > 0,
        };
        Ok(rows.into_iter().map(delivery).collect())
    }

    /// Reports whether a webhook other than the `known` ones has not had all rows of a rollout.
    pub(crate) async fn is_due_for_others(
        &self,
        rollout: i64,
        known: &[Subscriber],
    ) -> Result<bool> {
        let sql = "SELECT webhook FROM webhook_deliveries AS had JOIN rollouts ON number = \
                   rollout WHERE number = $1 AND had.version < rollouts.version";
        let due = self.database.reader().await?.column::<Vec<u8>>(sql, &[Int(rollout)]).await?;
        Ok(due.iter().any(|subscriber| known.iter().all(|own| own != &subscriber[..])))
    }

    /// Returns the number of rows that the webhook has had by now; `None` if another executor has
    /// the claim, or has sent the end.
    pub(crate) async fn claim_delivery(
        &self,
        delivery: &Delivery,
        term: Duration,
    ) -> Result<Option<i64>> {
        let sql = format!(
            "UPDATE webhook_deliveries SET expires = {{now}} + $3 WHERE {OF_DELIVERY} AND expires \
             <= {{now}} RETURNING version"
        );
        let values = [Blob(&delivery.subscriber), Int(delivery.rollout.number), Int(millis(term))];
        self.database.writer().await?.scalar(&sql, &values).await
    }

    /// Notes that the first `done` rows have nothing more for the webhook. Without a `claim`, that
    /// of another executor stays as it is.
    pub(crate) async fn advance_delivery(
        &self,
        delivery: &Delivery,
        done: i64,
        claim: Option<DeliveryClaimUpdate>,
    ) -> Result<()> {
        let expires = match claim {
            Some(DeliveryClaimUpdate::Renewed(term)) => format!("{{now}} + {}", millis(term)),
            Some(DeliveryClaimUpdate::Released) => "0".to_owned(),
            Some(DeliveryClaimUpdate::Failed) => "{now}".to_owned(),
            None => "expires".to_owned(),
        };
        // Another executor may have got further meanwhile.
        let version = "CASE WHEN version < $3 THEN $3 ELSE version END";
        let sql = format!(
            "UPDATE webhook_deliveries SET version = {version}, expires = {expires} WHERE \
             {OF_DELIVERY}"
        );
        let values = [Blob(&delivery.subscriber), Int(delivery.rollout.number), Int(done)];
        self.database.change(&sql, &values).await.map(drop)
    }

    /// Notes that the webhook has had the end of the rollout.
    pub(crate) async fn end_delivery(&self, delivery: &Delivery) -> Result<()> {
        let sql = format!("DELETE FROM webhook_deliveries WHERE {OF_DELIVERY}");
        let values = [Blob(&delivery.subscriber), Int(delivery.rollout.number)];
        self.database.change(&sql, &values).await.map(drop)
    }
}

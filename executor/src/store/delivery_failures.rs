//! The events that webhooks have not accepted, and the pauses that their receivers get.

use std::{collections::BTreeMap, time::Duration};

use prost::Message as _;
use switchyard_proto::v1::FailedDelivery;

use super::{
    Result, Store,
    database::Value::{Blob, Int},
    deliveries::Delivery,
    keys::ValueLocation,
    millis,
    rollouts::RolloutKey,
};

/// Number of failures that are listed for a rollout.
const MOST_LISTED: usize = 50;

/// A digest of a webhook's name and URL. A pause thus ends when the URL is mended.
pub(crate) type ReceiverKey = [u8; 16];

/// The time between a failed attempt and the next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiverPause {
    /// Number of failures in a row.
    pub(crate) failures: u32,
    pub(crate) scope: PauseScope,
    /// Zero once it has ended.
    pub(crate) left: Duration,
}

/// What a pause holds up. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PauseScope {
    /// The rollouts whose events have failed. The receiver may accept others.
    FailedEvents = 0,
    /// All events, except for the last attempt of a command.
    AllEvents = 1,
    /// Every attempt, since the receiver has asked for the pause.
    Requested = 2,
    /// Every attempt, since the receiver wants no more events.
    Gone = 3,
}

impl PauseScope {
    fn of_number(number: i64) -> Self {
        match number {
            0 => Self::FailedEvents,
            2 => Self::Requested,
            3 => Self::Gone,
            _ => Self::AllEvents,
        }
    }
}

impl Store {
    /// Returns `None` if the receiver's last attempt has not failed.
    pub(crate) async fn receiver_pause(
        &self,
        receiver: ReceiverKey,
    ) -> Result<Option<ReceiverPause>> {
        let sql = "SELECT failures, scope, expires - {now} FROM webhook_pauses WHERE receiver = $1";
        let mut session = self.database.reader().await?;
        let row = session.row::<(i64, i64, i64)>(sql, &[Blob(&receiver)]).await?;
        Ok(row.map(|(failures, scope, left)| ReceiverPause {
            failures: failures.try_into().unwrap_or(u32::MAX),
            scope: PauseScope::of_number(scope),
            left: Duration::from_millis(left.try_into().unwrap_or_default()),
        }))
    }

    /// A longer pause that the receiver has asked another executor for stays.
    pub(crate) async fn pause_receiver(
        &self,
        receiver: ReceiverKey,
        ReceiverPause { failures, scope, left }: ReceiverPause,
    ) -> Result<()> {
        let sql = format!(
            "INSERT INTO webhook_pauses (receiver, failures, scope, expires) VALUES ($1, $2, $3, \
             {{now}} + $4) ON CONFLICT (receiver) DO UPDATE SET failures = excluded.failures, \
             scope = excluded.scope, expires = excluded.expires WHERE {}",
            may_be_replaced("excluded.expires")
        );
        let values = [Blob(&receiver), Int(failures.into()), Int(scope as i64), Int(millis(left))];
        self.database.change(&sql, &values).await.map(drop)
    }

    /// Notes that a receiver has accepted an event. A pause that it has asked for meanwhile stays.
    pub(crate) async fn end_receiver_pause(&self, receiver: ReceiverKey) -> Result<()> {
        let sql = format!(
            "DELETE FROM webhook_pauses WHERE receiver = $1 AND ({})",
            may_be_replaced("{now}")
        );
        self.database.change(&sql, &[Blob(&receiver)]).await.map(drop)
    }

    /// Notes the failure of the event in this row of the log, in place of an earlier one.
    pub(crate) async fn put_failure(
        &self,
        delivery: &Delivery,
        row: i64,
        failure: &FailedDelivery,
    ) -> Result<()> {
        let sql = "INSERT INTO webhook_failures (rollout, webhook, position, given_up, details) \
                   VALUES ($1, $2, $3, $4, $5) ON CONFLICT (rollout, webhook, position) DO UPDATE \
                   SET given_up = excluded.given_up, details = excluded.details";
        let details = self.keys.encrypt(location(&delivery.rollout, row), &failure.encode_to_vec());
        let values = [
            Int(delivery.rollout.number),
            Blob(&delivery.subscriber),
            Int(row),
            Int(failure.given_up.into()),
            Blob(&details),
        ];
        self.database.change(sql, &values).await.map(drop)
    }

    /// Returns the failures after the first `done` rows of the log, by their rows.
    pub(crate) async fn failures_after(
        &self,
        delivery: &Delivery,
        done: i64,
    ) -> Result<BTreeMap<i64, FailedDelivery>> {
        let sql = "SELECT position, details FROM webhook_failures WHERE rollout = $1 AND webhook \
                   = $2 AND position > $3";
        let values = [Int(delivery.rollout.number), Blob(&delivery.subscriber), Int(done)];
        let rows = self.database.reader().await?.rows(sql, &values).await?;
        Ok(self.decrypt_failures(&delivery.rollout, rows).collect())
    }

    /// Returns the events of a rollout that are given up or still fail, for all webhooks.
    pub(crate) async fn failed_deliveries(
        &self,
        rollout: &RolloutKey,
    ) -> Result<Vec<FailedDelivery>> {
        let is_due = "SELECT 1 FROM webhook_deliveries AS had WHERE had.rollout = failed.rollout \
                      AND had.webhook = failed.webhook AND had.version < failed.position";
        let sql = format!(
            "SELECT position, details FROM webhook_failures AS failed WHERE rollout = $1 AND \
             (given_up = 1 OR EXISTS ({is_due})) ORDER BY position, webhook LIMIT {MOST_LISTED}"
        );
        let rows = self.database.reader().await?.rows(&sql, &[Int(rollout.number)]).await?;
        Ok(self.decrypt_failures(rollout, rows).map(|(_, failure)| failure).collect())
    }

    /// Leaves out what cannot be read. It only explains, and must neither hide its rollout nor hold
    /// up the event, whose next attempt replaces it.
    fn decrypt_failures(
        &self,
        rollout: &RolloutKey,
        rows: Vec<(i64, Vec<u8>)>,
    ) -> impl Iterator<Item = (i64, FailedDelivery)> {
        rows.into_iter().filter_map(move |(row, details)| {
            let plain = self.keys.decrypt(location(rollout, row), details).ok()?;
            Some((row, FailedDelivery::decode(plain).ok()?))
        })
    }
}

fn location(rollout: &RolloutKey, row: i64) -> ValueLocation<'_> {
    ValueLocation { of: &rollout.id, kind: "webhook failure", position: row }
}

/// Returns the condition that a stored pause was not asked for, or ends by this time.
fn may_be_replaced(time: &str) -> String {
    let requested = PauseScope::Requested as i64;
    format!("webhook_pauses.scope < {requested} OR webhook_pauses.expires <= {time}")
}

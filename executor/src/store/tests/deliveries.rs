//! What webhooks have had of the logs of rollouts.

use super::*;
use crate::store::{
    deliveries::{DeliveryClaimUpdate, MAX_AGE},
    delivery_failures::{PauseScope, ReceiverPause},
    rollouts::RolloutCommit,
};

const WEBHOOK: Subscriber = [1; 16];

/// Stores a rollout that has ended with its first row.
async fn store_ended(store: &Store, id: &str) {
    let info = v1::RolloutInfo {
        rollout_id: id.into(),
        finished: Some(SystemTime::now().into()),
        ..Default::default()
    };
    let first = RolloutCommit {
        entries: Vec::new(),
        info,
        is_of_command: false,
        ended: Vec::new(),
        begun: Vec::new(),
        subscribers: vec![WEBHOOK],
    };
    create_rollout(store, first).await;
}

async fn due(store: &Store) -> Vec<String> {
    store
        .due_deliveries(WEBHOOK)
        .await
        .unwrap()
        .into_iter()
        .map(|delivery| delivery.rollout.id)
        .collect()
}

#[tokio::test]
async fn delivery_has_one_claim_and_goes_behind_the_others_if_it_fails() {
    let files = Files::new();
    let store = files.open().await;
    store_ended(&store, "a").await;
    store_ended(&store, "b").await;
    assert!(store.due_deliveries([2; 16]).await.unwrap().is_empty());
    let first = store.due_deliveries(WEBHOOK).await.unwrap().remove(0);

    assert_eq!(store.claim_delivery(&first, OVER).await, Ok(Some(0)));
    assert_eq!(store.claim_delivery(&first, LONG).await, Ok(Some(0)));
    store.advance_delivery(&first, 0, None).await.unwrap();
    assert_eq!(store.claim_delivery(&first, LONG).await, Ok(None));
    store.advance_delivery(&first, 0, Some(DeliveryClaimUpdate::Failed)).await.unwrap();
    assert_eq!(due(&store).await, ["b", "a"]);

    store.advance_delivery(&first, 1, None).await.unwrap();
    store.advance_delivery(&first, 0, Some(DeliveryClaimUpdate::Released)).await.unwrap();
    assert_eq!(due(&store).await, ["b"], "a late executor does not take a delivery back");
}

#[tokio::test]
async fn rollout_outlasts_the_retention_while_it_has_events_to_send() {
    let files = Files::new();
    let store = files.open().await;
    for id in ["sent", "due", "old"] {
        store_ended(&store, id).await;
    }
    store.end_delivery(&store.due_deliveries(WEBHOOK).await.unwrap()[0]).await.unwrap();
    sql(
        &store,
        &format!("UPDATE rollouts SET finished = finished - {} WHERE id = 'old'", millis(MAX_AGE)),
    )
    .await;

    store.expire(OVER).await.unwrap();

    assert_eq!(due(&store).await, ["due"]);
    assert_eq!(
        [count(&store, "rollouts").await, count(&store, "webhook_deliveries").await],
        [1, 1]
    );
}

#[tokio::test]
async fn failure_is_listed_until_its_event_is_sent_or_for_ever_if_it_is_given_up() {
    let files = Files::new();
    let store = files.open().await;
    store_ended(&store, "a").await;
    let delivery = store.due_deliveries(WEBHOOK).await.unwrap().remove(0);
    let failing = v1::FailedDelivery { attempts: 2, ..Default::default() };
    let given_up = v1::FailedDelivery { given_up: true, ..failing.clone() };
    assert!(!delivery.has_failed);

    store.put_failure(&delivery, 1, &failing).await.unwrap();
    assert!(store.due_deliveries(WEBHOOK).await.unwrap()[0].has_failed);
    assert_eq!(store.failed_deliveries(&delivery.rollout).await, Ok(vec![failing]));

    store.advance_delivery(&delivery, 1, None).await.unwrap();
    assert_eq!(store.failed_deliveries(&delivery.rollout).await, Ok(Vec::new()));

    store.put_failure(&delivery, 1, &given_up).await.unwrap();
    store.end_delivery(&delivery).await.unwrap();
    assert_eq!(store.failed_deliveries(&delivery.rollout).await, Ok(vec![given_up]));
}

#[tokio::test]
async fn pause_that_a_receiver_has_asked_for_is_not_shortened() {
    let files = Files::new();
    let store = files.open().await;
    let scope = async || store.receiver_pause(WEBHOOK).await.unwrap().map(|pause| pause.scope);
    let backoff = ReceiverPause { failures: 1, scope: PauseScope::AllEvents, left: LONG };

    store.pause_receiver(WEBHOOK, backoff).await.unwrap();
    store.end_receiver_pause(WEBHOOK).await.unwrap();
    assert_eq!(scope().await, None);

    let requested = ReceiverPause { scope: PauseScope::Requested, left: 2 * LONG, ..backoff };
    store.pause_receiver(WEBHOOK, requested).await.unwrap();
    store.pause_receiver(WEBHOOK, backoff).await.unwrap();
    store.end_receiver_pause(WEBHOOK).await.unwrap();
    assert_eq!(scope().await, Some(PauseScope::Requested));
}

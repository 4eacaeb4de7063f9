//! What webhooks have had of the logs of rollouts.

use super::*;
use crate::store::{
    deliveries::{DeliveryClaimUpdate, MAX_AGE},
    rollouts::{NewRollout, RolloutCommit},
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
        has_checks: false,
        ended: Vec::new(),
        begun: Vec::new(),
        subscribers: vec![WEBHOOK],
    };
    let new = NewRollout {
        request_id: String::new(),
        parts: Vec::new(),
        design: id.into(),
        reserves: [].into(),
        first,
    };
    store.create_rollout(&new).await.unwrap().unwrap();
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

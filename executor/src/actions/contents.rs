//! Adds the content of the objects that would be created to the results of a preview.

use std::collections::HashMap;

use parking_lot::Mutex;
use switchyard_proto::v1::{Change, Standing};

use super::{AttemptRequest, AttemptResult, direct::DirectActions, inventory::deadline_of};
use crate::{
    plan::{ClusterIx, DirectObject, StepIx},
    policy::diff::content::{self, ObjectContent},
};

/// Maximum size of the content of an object, and of all contents of a run, in bytes.
const MOST_OF_OBJECT: usize = 16 * 1024;
const MOST_OF_RUN: usize = 8 * 1024 * 1024;
/// Size of a manifest from which it is masked on another thread, in bytes.
const LARGE: usize = 32 * 1024;

/// What a preview has shown of new objects so far.
#[derive(Default)]
pub(super) struct NewObjectContents(Mutex<ContentAccount>);

#[derive(Default)]
struct ContentAccount {
    bytes: usize,
    /// Number of lines of each step and variant for which the run had no room. Its further clusters
    /// have none either.
    left_out: HashMap<(StepIx, u16), u32>,
}

impl NewObjectContents {
    /// Adds the content to the result of a unit, if that would create its object.
    pub(super) async fn add(
        &self,
        direct: &DirectActions,
        at: ClusterIx,
        order: &AttemptRequest,
        attempt: &mut AttemptResult,
    ) {
        let is_new = attempt.result.as_ref().is_ok_and(|done| done.change == Change::Created)
            || attempt.observed.as_ref().is_some_and(|seen| seen.standing == Standing::Absent);
        if !is_new {
            return;
        }

        let Some(object) = direct.cx.work(order).object() else { return };
        let variant = (order.step, object.variant);
        let left_out = self.0.lock().left_out.get(&variant).copied();
        let content = match left_out {
            Some(lines_left_out) => ObjectContent { text: String::new(), lines_left_out },
            None => {
                let is_full = self.0.lock().is_full();
                let most = if is_full { 0 } else { MOST_OF_OBJECT };
                let content = Box::pin(masked(direct, (object, at), order, most)).await;
                self.0.lock().admit(variant, content)
            }
        };
        attempt.observed.get_or_insert_default().content = content;
    }
}

impl ContentAccount {
    fn is_full(&self) -> bool {
        self.bytes + MOST_OF_OBJECT > MOST_OF_RUN
    }

    /// Counts a content, or leaves it out if the run has no room for it.
    fn admit(&mut self, variant: (StepIx, u16), content: ObjectContent) -> ObjectContent {
        if !self.is_full() {
            self.bytes += content.text.len();
            return content;
        }

        let lines_left_out =
            content.lines_left_out.saturating_add(content.text.lines().count() as u32);
        self.left_out.insert(variant, lines_left_out);
        ObjectContent { text: String::new(), lines_left_out }
    }
}

async fn masked(
    DirectActions { cx, inventory, .. }: &DirectActions,
    (object, at): (&DirectObject, ClusterIx),
    order: &AttemptRequest,
    most: usize,
) -> ObjectContent {
    // A new object may repeat a value that a Secret of the plan still has in the cluster.
    inventory.read_secrets(cx, at, deadline_of(order)).await;

    // Schemas have fields such as `password`, whose descriptions would count as secret values.
    let with_secrets: &[u8] = if object.head.is_crd() { &[] } else { &object.manifest };
    let secrets = cx.cluster(at).secrets_around(with_secrets);

    if object.manifest.len() < LARGE {
        return content::of(&object.manifest, &secrets, most);
    }
    let manifest = object.manifest.clone();
    let masking = tokio::task::spawn_blocking(move || content::of(&manifest, &secrets, most));
    masking.await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_beyond_the_limit_of_the_run_are_only_counted() {
        let mut account = ContentAccount::default();
        let content = ObjectContent { text: "123456789\n".repeat(1000), lines_left_out: 5 };

        let admitted: Vec<_> =
            (0..1000).map(|step| account.admit((StepIx(step), 0), content.clone())).collect();

        let bytes: usize = admitted.iter().map(|content| content.text.len()).sum();
        assert!((MOST_OF_RUN - MOST_OF_OBJECT..=MOST_OF_RUN).contains(&bytes), "{bytes}");
        assert_eq!(admitted[999], ObjectContent { text: String::new(), lines_left_out: 1005 });
    }
}

//! A gate that holds requests back until the test opens it.

use std::sync::Arc;

use tokio::sync::watch;

/// A gate that is shut until it is [opened](Self::open). Clones share its state.
#[derive(Debug, Clone)]
pub struct Gate {
    open: Arc<watch::Sender<bool>>,
    pub(super) holds_responses: bool,
}

impl Gate {
    /// Creates a gate that is shut.
    pub fn shut() -> Self {
        Self { open: Arc::new(watch::Sender::new(false)), holds_responses: false }
    }

    /// Creates a gate that lets requests through and holds their responses, which then need no time
    /// of the API server.
    pub fn shut_for_responses() -> Self {
        Self { holds_responses: true, ..Self::shut() }
    }

    /// Lets all waiting and all later requests through.
    pub fn open(&self) {
        self.open.send_replace(true);
    }

    /// Waits until the gate is open.
    pub(super) async fn passed(&self) {
        let mut open = self.open.subscribe();
        // Cannot fail, since `self` holds the sender.
        open.wait_for(|open| *open).await.ok();
    }
}

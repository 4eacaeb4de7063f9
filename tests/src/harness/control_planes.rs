//! Limits the cost of tests that need control planes of their own.

use std::{
    sync::{Arc, LazyLock, Weak},
    thread::available_parallelism,
};

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use crate::sandbox::{Builder, ControlPlane};

/// Waits for the turn of a test that starts API servers or keeps the processor busy. One more than
/// there are cores may run, so that the servers which all tests share still get their time. A test
/// that asks twice may wait for ever.
pub async fn heavy() -> SemaphorePermit<'static> {
    static TURNS: LazyLock<Semaphore> =
        LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, usize::from) + 1));
    TURNS.acquire().await.expect("it is never closed")
}

/// A control plane that neighbouring tests share. It stops with its last user, since even an idle
/// API server takes processor time.
#[derive(Default)]
pub struct SharedPlane(Mutex<Weak<ControlPlane>>);

impl SharedPlane {
    /// Creates a place for a control plane, which starts on first use.
    pub const fn new() -> Self {
        Self(Mutex::const_new(Weak::new()))
    }

    /// Returns the control plane that another test uses now, or else starts one.
    pub async fn get(&self, builder: Builder) -> Arc<ControlPlane> {
        let mut in_use = self.0.lock().await;
        if let Some(running) = in_use.upgrade() {
            return running;
        }
        let started = Arc::new(builder.start().await.unwrap());
        *in_use = Arc::downgrade(&started);
        started
    }
}

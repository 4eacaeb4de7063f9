//! Defers the work of masking until there is a text to mask, and keeps it from stalling other runs.

use std::sync::{Arc, OnceLock};

use tokio::runtime::{Handle, RuntimeFlavor};

use super::{
    dictionary::{Dictionary, ShortValues},
    values::SecretValues,
};

/// A dictionary that is built on first use. Clones share it.
#[derive(Clone)]
pub(super) struct LazyDictionary(Arc<Shared<Gather>>);

type Gather = dyn Fn(&mut SecretValues) + Send + Sync;

struct Shared<F: ?Sized> {
    built: OnceLock<Dictionary>,
    short_values: ShortValues,
    gather: F,
}

impl LazyDictionary {
    pub(super) fn new(
        short_values: ShortValues,
        gather: impl Fn(&mut SecretValues) + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared { built: OnceLock::new(), short_values, gather }))
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(super) fn get(&self) -> &Dictionary {
        let build = || {
            let mut values = SecretValues::default();
            (self.0.gather)(&mut values);
            Dictionary::new(values.into_inner(), self.0.short_values)
        };
        self.0.built.get().unwrap_or_else(|| off_the_worker(|| self.0.built.get_or_init(build)))
    }
}

/// Does work that grows with a request. Tokio first moves the other tasks of this thread to another
/// thread.
pub(crate) fn off_the_worker<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

//! Defers the work of masking until there is a text to mask, and keeps it from stalling other runs.

use std::sync::{Arc, OnceLock};

use tokio::runtime::{Handle, RuntimeFlavor};

use super::{
    dictionary::{Dictionary, ShortValues},
    values::SecretValues,
};

type Gather = dyn Fn(&mut SecretValues) + Send + Sync;

/// A dictionary that is built on first use.
pub(super) struct LazyDictionary {
    built: OnceLock<Dictionary>,
    short_values: ShortValues,
    gather: Box<Gather>,
}

impl LazyDictionary {
    pub(super) fn new(
        short_values: ShortValues,
        gather: impl Fn(&mut SecretValues) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self { built: OnceLock::new(), short_values, gather: Box::new(gather) })
    }

    pub(super) fn get(&self) -> &Dictionary {
        let build = || {
            let mut values = SecretValues::default();
            (self.gather)(&mut values);
            Dictionary::new(values.into_inner(), self.short_values)
        };
        self.built.get().unwrap_or_else(|| off_the_worker(|| self.built.get_or_init(build)))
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

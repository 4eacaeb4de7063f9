//! The `lookup` calls of a chart.

use std::fmt;

use crate::v1::{ChartLookup, LookupResult};

impl LookupResult {
    /// Reports whether the call has found nothing. A rendering that assumed so is then correct.
    pub fn is_empty(&self) -> bool {
        self.json.is_empty() && self.error.is_empty()
    }
}

impl fmt::Display for ChartLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { api_version, kind, namespace, name } = self;
        write!(f, "lookup {api_version:?} {kind:?} {namespace:?} {name:?}")
    }
}

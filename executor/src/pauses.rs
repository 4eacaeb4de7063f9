//! The series of pauses between retries and polls, for backon.

use std::time::Duration;

use backon::{ConstantBuilder, ExponentialBuilder};
use tokio::time::Instant;

/// Returns endless pauses that double from `first` up to `longest`.
pub(crate) const fn doubling(first: Duration, longest: Duration) -> ExponentialBuilder {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times()
}

/// Returns endless pauses of the same length.
pub(crate) const fn constant(pause: Duration) -> ConstantBuilder {
    ConstantBuilder::new().with_delay(pause).without_max_times()
}

/// Ends a series with the first pause that would last until the deadline.
pub(crate) fn until(
    deadline: Instant,
    pauses: impl backon::BackoffBuilder,
) -> impl backon::Backoff {
    pauses.build().take_while(move |pause| Instant::now() + *pause < deadline)
}

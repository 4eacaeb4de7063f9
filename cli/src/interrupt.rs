//! Ctrl-C and SIGTERM: the first stops the work, and the second ends the process.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{error::Error, render::Screen};

/// Returns a future that cancels `stop` at the first signal, and ends at the second.
pub(crate) fn listen(stop: &CancellationToken, screen: &Screen) -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        next().await;
        screen.note("interrupted: stopping; interrupt again to exit at once");
        stop.cancel();
        next().await;
    })
}

/// Ends work that writes nothing at the first interrupt.
pub(crate) async fn interruptible<T>(
    stop: &CancellationToken,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    stop.run_until_cancelled(work).await.unwrap_or(Err(Error::Interrupted))
}

//! Ctrl-C and SIGTERM: the first stops the work, and the second ends the process. The loss of the
//! terminal stops the work too.

use std::io::IsTerminal as _;

use futures::future::OptionFuture;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{
    error::{Error, Result},
    output::Screen,
};

/// Returns a future that cancels `stop` at the first signal, and ends at the second.
pub(crate) fn listen(
    stop: &CancellationToken,
    screen: &Screen,
) -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = if survives_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
    Ok(async move {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        // SIGHUP never counts as the second signal, since both the shell and the kernel send it.
        tokio::select! {
            () = next() => {}
            Some(_) = OptionFuture::from(hangup.as_mut().map(|hangup| hangup.recv())) => {}
        }
        screen.note("interrupted: stopping; interrupt again to exit at once");
        stop.cancel();
        next().await;
    })
}

/// Reports whether the process was started with SIGHUP ignored, as by `nohup`. A handler would undo
/// that.
fn survives_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    // Without /proc, the sign of `nohup` is that it has redirected the output.
    ignored.map_or_else(|| !std::io::stderr().is_terminal(), |signals| signals & 1 == 1)
}

/// Ends work that writes nothing at the first interrupt.
pub(crate) async fn interruptible<T, E: Into<Error>>(
    stop: &CancellationToken,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T> {
    stop.run_until_cancelled(work).await.ok_or(Error::Interrupted)?.map_err(Into::into)
}

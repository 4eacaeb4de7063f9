//! Carries out what a schedule decides.

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio_util::sync::CancellationToken;

use crate::project::schedule::{Event, Schedule, ScheduleCommand, Skipped};

/// Calls `work` for each deployment that the schedule starts, and `skip` for the others. `work`
/// reports whether the deployments that wait can go on. Work in progress has to watch `stop`
/// itself, and is always waited for.
pub(super) async fn drive(
    mut schedule: Schedule,
    stop: &CancellationToken,
    work: impl AsyncFn(usize) -> bool,
    mut skip: impl FnMut(usize, Skipped),
) {
    let work = &work;
    let mut running = FuturesUnordered::new();
    let mut event = if stop.is_cancelled() { Event::Interrupted } else { Event::Began };
    let mut is_interrupted = false;

    loop {
        is_interrupted |= event == Event::Interrupted;
        for command in schedule.handle(event) {
            match command {
                ScheduleCommand::Start(position) => running.push(async move {
                    if work(position).await {
                        Event::Succeeded(position)
                    } else {
                        Event::Failed(position)
                    }
                }),
                ScheduleCommand::Skip(position, why) => skip(position, why),
            }
        }

        event = tokio::select! {
            biased;
            // This comes first, so that no deployment starts after an interrupt.
            () = stop.cancelled(), if !is_interrupted && !running.is_empty() => Event::Interrupted,
            ended = running.next() => match ended {
                Some(ended) => ended,
                None => return,
            },
        };
    }
}

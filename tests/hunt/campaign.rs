//! Plays many histories at once, and shrinks their failures.

use std::{pin::pin, time::Duration};

use futures::{StreamExt as _, stream};
use tokio::time::{Instant, interval_at};

use crate::{history::History, play::play, shrink::shrink, tally::Tally, world::World};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Plays named histories. Each is taken from the iterator only when there is room for it.
pub(crate) async fn play_all(
    world: &World,
    histories: impl Iterator<Item = (String, History)>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let admitted = stream::unfold(histories, |mut histories| async {
        let turn = world.turn().await;
        let next = histories.next()?;
        Some(((next, turn), histories))
    });
    let plays = admitted.map(|((name, history), turn)| async move {
        let outcome = play(world, &history).await;
        drop(turn);
        (name, outcome)
    });
    let mut outcomes = pin!(plays.buffer_unordered(usize::MAX));

    let started = Instant::now();
    let mut ticks = interval_at(started + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            next = outcomes.next() => match next {
                Some((name, outcome)) => tally.add(name, outcome)?,
                None => return Ok(()),
            },
            _ = ticks.tick() => {
                let seconds = started.elapsed().as_secs();
                eprintln!("[{:02}:{:02}] {}", seconds / 60, seconds % 60, tally.progress());
            }
        }
    }
}

/// Prints one failure of each signature as a shell script, after shrinking it if that is wanted.
pub(crate) async fn print_failures(
    world: &World,
    tally: &mut Tally,
    shrinks: bool,
) -> anyhow::Result<()> {
    for (name, mut finding) in tally.take_examples() {
        if shrinks {
            eprintln!("Shrinking {name}, which has {} steps", finding.history.steps.len());
            finding = shrink(world, finding).await;
        }

        let path = tally.save(&name, &finding)?;
        println!("\n# {name}: {}", finding.signature());
        println!("# To play it again: cargo hunt --replay {}\n{finding}", path.display());
    }
    Ok(())
}

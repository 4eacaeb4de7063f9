//! The data that any release stored still opens, and scripts that call the command of the last
//! release keep working. `tests/releases` contains the recordings.

mod command;
mod follow_ups;
mod mixed;
mod project;
mod records;
mod registry;
mod rollouts;
mod stored;
mod stubs;
mod volumes;
mod webhooks;

const RELEASES: [&str; 6] = ["9fe7bad", "1489aae", "b525fc5", "a56267d", "406ff50", "8315666e"];

/// Returns the releases from this one on.
fn since(release: &str) -> impl Iterator<Item = &'static str> {
    assert!(RELEASES.contains(&release), "{release} is no release");
    RELEASES.into_iter().skip_while(move |listed| *listed != release)
}

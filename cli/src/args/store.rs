//! Chooses the store of the executor in this process.

use std::{env, path::Path, time::Duration};

use switchyard_executor::embedded::Settings;

use super::Store;
use crate::{
    client::store::default_url,
    error::{Error, Result},
    output::Screen,
};

/// What a command needs the store for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    /// To record its run, which is worth doing without a history too.
    Record,
    /// To read earlier runs.
    History,
    /// To read earlier runs, and it has other uses without them.
    HistoryIfAny,
}

const FILE: &str = "runs.db";

const NONE: &str = "none";

/// Sets the store that the flags ask for.
pub(super) fn configure(
    settings: &mut Settings,
    flags: &Store,
    need: Need,
    screen: &Screen,
) -> Result<()> {
    // Not read by clap, for which the variable would conflict with --executor.
    let named = flags
        .store
        .clone()
        .or_else(|| env::var("SWITCHYARD_STORE").ok())
        .filter(|url| !url.is_empty());
    let no_history =
        |why: &str| Error::Usage(format!("there is no history: {why}; name --store or --executor"));
    // Another store may be that of executors, which keep their runs for longer.
    settings.retention =
        flags.retention.unwrap_or(if named.is_some() { Duration::MAX } else { settings.retention });
    // What is no plain path may hold a password. The store refuses it without quoting it.
    let is_missing = |url: &str| {
        url.strip_prefix("sqlite://")
            .is_some_and(|path| !path.contains([':', '?']) && !Path::new(path).exists())
    };
    let url = match (named, need) {
        (_, Need::Nothing) => return Ok(()),
        (Some(url), Need::Record | Need::HistoryIfAny) if url == NONE => return Ok(()),
        (Some(url), Need::History) if url == NONE => return Err(no_history("the store is `none`")),
        (Some(url), Need::History | Need::HistoryIfAny) if is_missing(&url) => {
            return Err(no_history(&format!("{url} does not exist")));
        }
        (Some(url), _) => url,
        (None, Need::History) => default_url(FILE).map_err(|why| no_history(&why.to_string()))?,
        (None, Need::Record | Need::HistoryIfAny) => match default_url(FILE) {
            Ok(url) => url,
            Err(why) => {
                let warning = if need == Need::Record {
                    format!(
                        "this run is not recorded: {why}. Name a store with --store, or use \
                         --store none"
                    )
                } else {
                    format!("runs and rollouts are not shown: {why}. Name a store with --store")
                };
                screen.warn(&warning);
                return Ok(());
            }
        },
    };
    settings.store = Some(url);
    settings.store_key_file.clone_from(&flags.store_key_file);
    Ok(())
}

//! Reloads the planner's registry when its file changes.

use std::{path::PathBuf, sync::Arc, time::Duration};

use parking_lot::RwLock;
use switchyard_service::status::chain;

use super::{
    Registry,
    file::{self, Error, Paths, Stamp},
};

/// A registry that can be replaced while it is in use.
#[derive(Clone)]
pub struct Shared(Arc<RwLock<Arc<Registry>>>);

impl Shared {
    /// Shares a registry.
    pub fn new(registry: Registry) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(registry))))
    }

    /// Returns the current registry. A plan uses one version from start to end.
    pub fn now(&self) -> Arc<Registry> {
        Arc::clone(&self.0.read())
    }

    fn replace(&self, registry: Registry) {
        *self.0.write() = Arc::new(registry);
    }
}

/// Interval for checking the file. Change notifications are not reliable for mounted files, and a
/// check takes microseconds.
const EVERY: Duration = Duration::from_secs(1);
/// Number of checks between reloads while every check finds another change, as when an adapter
/// registers thousands of components.
const WHILE_BUSY: u32 = 15;

/// A registry and the file it comes from.
pub struct Watch {
    paths: Paths,
    default_registrant: Option<String>,
    shared: Shared,
    /// The version that was last read.
    seen: Option<Stamp>,
    /// The version at the last check, and the number of checks in a row that have found a new
    /// version.
    checked: (Option<Stamp>, u32),
}

impl Watch {
    /// Reads the registry for the first time. An invalid one is an error here.
    pub fn start(path: PathBuf) -> Result<Self, Error> {
        Self::start_with(Paths::of(&path), None)
    }

    /// Like [`Self::start`], with a default registrant that replaces that of every version of the
    /// registry.
    pub(crate) fn start_with(
        paths: Paths,
        default_registrant: Option<String>,
    ) -> Result<Self, Error> {
        // The stamp is taken before the content is read, so that a change in between is noticed.
        let seen = Some(file::stamp_all(&paths)?);
        let registry = load(&paths, default_registrant.as_deref())?;
        Ok(Self {
            paths,
            default_registrant,
            shared: Shared::new(registry),
            checked: (seen.clone(), 0),
            seen,
        })
    }

    /// Returns a handle to the registry.
    pub fn shared(&self) -> Shared {
        self.shared.clone()
    }

    /// Checks the file regularly and never returns, unless there is a bug. An invalid new version
    /// is logged once, and the old one stays in use.
    pub async fn run(mut self) {
        let mut ticks = tokio::time::interval(EVERY);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let checked = tokio::task::spawn_blocking(move || {
                self.check();
                self
            });
            match checked.await {
                Ok(watch) => self = watch,
                // The runtime is shutting down, or the check panicked, which has already been
                // logged.
                Err(_) => return,
            }
        }
    }

    /// Reads the registry again if it changed.
    pub fn reload_if_changed(&mut self) {
        self.reload(file::stamp_all(&self.paths));
    }

    /// Reloads at the first of a series of changes, then once in [`WHILE_BUSY`] checks, and again
    /// when the changes have ended.
    fn check(&mut self) {
        let stamp = file::stamp_all(&self.paths);
        let (last, changes) = &mut self.checked;
        if last.as_ref() == stamp.as_ref().ok() {
            *changes = 0;
        } else {
            *last = stamp.as_ref().ok().cloned();
            *changes = *changes % WHILE_BUSY + 1;
        }

        if *changes <= 1 {
            self.reload(stamp);
        }
    }

    fn reload(&mut self, stamp: Result<Stamp, Error>) {
        let stamp = match stamp {
            Ok(stamp) if self.seen.as_ref() == Some(&stamp) => return,
            Ok(stamp) => stamp,
            Err(error) => {
                if self.seen.take().is_some() {
                    refused(&error);
                }
                return;
            }
        };

        // The stamp was taken before the content is read, so that a change in between is noticed.
        self.seen = Some(stamp);
        match load(&self.paths, self.default_registrant.as_deref()) {
            Ok(registry) => self.shared.replace(registry),
            Err(error) => refused(&error),
        }
    }
}

fn refused(error: &Error) {
    tracing::warn!(error = %chain(error), "cannot load the new version of the registry; the old \
                                           one stays in use");
}

/// Reads the registry and logs what it contains.
fn load(paths: &Paths, default_registrant: Option<&str>) -> Result<Registry, Error> {
    let path = paths.main();
    let file::Read { mut registry, skipped } = file::read_all(paths)?;
    if let Some(name) = default_registrant {
        registry.set_default(name).map_err(|source| Error::Entry { path: path.into(), source })?;
    }

    let (registrants, models) = registry.size();
    tracing::info!(path = %path.display(), registrants, models, "registry loaded");
    if let Some(first) = skipped.first() {
        let files = skipped.len();
        let first = first.display().to_string();
        tracing::warn!(files, first, "files in the registry folder contain no registry entries");
    }

    // An empty registry is not an error: a mounted folder may be filled later, and requests may
    // bring their own models.
    if registry.routes_nothing() {
        tracing::warn!(
            path = %path.display(),
            "the registry has no models and no default registrant; add models, or set \
             --default-registrant"
        );
    }
    Ok(registry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_of_changes_is_read_at_its_start_now_and_then_and_at_its_end() {
        let folder = tempfile::tempdir().unwrap();
        let mut watch = Watch::start(folder.path().into()).unwrap();
        let mut sizes = Vec::new();
        for second in 1..=22 {
            if second <= 20 {
                std::fs::write(
                    folder.path().join(format!("{second}.yaml")),
                    format!("registrants: [{{name: r{second}}}]"),
                )
                .unwrap();
            }
            watch.check();
            sizes.push(watch.shared().now().size().0);
        }
        sizes.dedup();
        assert_eq!(sizes, [1, 16, 20]);
    }
}

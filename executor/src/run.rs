//! One run: the [`schedule`] decides what starts when, the [`driver`] performs that, and the
//! [`report`] writes the results to the [`journal`]. [`verdict`] decides how the run has ended, and
//! [`state`] what it has left. [`resume`] replays the record of one that has lost its executor.

pub(crate) mod driver;
pub(crate) mod journal;
pub(crate) mod limit;
pub(crate) mod report;
pub(crate) mod resume;
pub(crate) mod schedule;
mod state;
pub(crate) mod verdict;

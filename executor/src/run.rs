//! One run: the [`schedule`] decides what starts when, the [`driver`] performs that, and the [`report`] writes the results to the
//! [`journal`].

pub(crate) mod driver;
pub(crate) mod journal;
pub(crate) mod limit;
pub(crate) mod report;
pub(crate) mod schedule;

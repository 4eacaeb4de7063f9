//! The judge. It holds the evidence of each step against eight laws.
//!
//! The evidence is the API server's audit log and the hunt's own snapshots. Switchyard's output is
//! only a claim to be checked. The judge does no I/O, and uses no code of the product.

pub(crate) mod engines;
pub(crate) mod isolation;
pub(crate) mod leaks;
pub(crate) mod ledger;
mod loss;
pub(crate) mod order;
mod previews;
pub(crate) mod results;
pub(crate) mod stuck;
#[cfg(test)]
mod tests;

use derive_more::Display;
use serde_json::Value;

use self::ledger::Ledger;
use crate::{
    history::{Event, Request},
    report::{Ending, Report},
    snapshot::{Key, Snapshot},
    stage::{Interference, Writes},
};

#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Law {
    #[display("no loss")]
    NoLoss,
    #[display("true results")]
    TrueResults,
    #[display("true previews")]
    TruePreviews,
    #[display("order")]
    Order,
    #[display("isolation")]
    Isolation,
    #[display("no leak")]
    NoLeak,
    #[display("never stuck")]
    NeverStuck,
    #[display("one engine")]
    OneEngine,
}

/// A way to break a law.
#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    #[display("data was deleted without the flag for it")]
    DataDeleted,
    #[display("an object that is marked to be kept was deleted")]
    KeptDeleted,
    #[display("somebody else's object was deleted")]
    ForeignDeleted,
    #[display("an object that is still needed was deleted")]
    NeededDeleted,
    #[display("an object was deleted although nobody asked for that")]
    UnrequestedDeletion,
    #[display("somebody else's field was erased")]
    FieldErased,

    #[display("the run succeeded, but an object is not as requested")]
    NotAsRequested,
    #[display("the run succeeded, but a workload or a hook does not work")]
    NotWorking,
    #[display("the run succeeded, but an object that it was to delete is still there")]
    NotDeleted,
    #[display("the run succeeded, but skipped a hook")]
    HookSkipped,
    #[display("the run succeeded, but did not call the adapter of an object")]
    AdapterSkipped,
    #[display("the run succeeded, although its input has a mistake")]
    MistakeAccepted,
    #[display("the run succeeded, but deployed the wrong version")]
    WrongVersion,
    #[display("an object was applied before its dependency was ready")]
    DependencyIgnored,
    #[display("the cluster is called untouched, but it changed")]
    NotUntouched,
    #[display("the cluster is called rolled back, but it is not as before")]
    NotRolledBack,
    #[display("the deployment is called healthy, but it is not")]
    FalseHealth,
    #[display("diff finds drift that is not there")]
    FalseDrift,
    #[display("diff misses drift")]
    MissedDrift,

    #[display("a command that only reads wrote an object")]
    PreviewWrote,
    #[display("the run did something that its preview did not show")]
    NotPreviewed,
    #[display("the dry run predicted another verdict")]
    WrongPrediction,

    #[display("an older request overwrote a newer one")]
    Overwritten,
    #[display("a cancelled request started")]
    StartedAfterCancel,

    #[display("the run changed an object of somebody else")]
    ForeignChanged,
    #[display("the run deleted an object that another environment has")]
    SharedDeleted,
    #[display("the run changed the history of another tenant or environment")]
    HistoryChanged,

    #[display("a secret is in the output")]
    SecretShown,

    #[display("repeating the request and following its advice does not succeed")]
    Stuck,
    #[display("Switchyard crashed or hung")]
    Crashed,

    #[display("two interfaces had different effects")]
    EffectsDiffer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) symptom: Symptom,
    pub(crate) object: Option<Box<Key>>,
    pub(crate) detail: String,
}

/// Everything that is known about one attempt of a request.
pub(crate) struct Evidence<'a> {
    pub(crate) request: &'a Request,
    pub(crate) clusters: &'a [&'a str],
    /// The objects before the run, including any change that somebody else made during the run.
    pub(crate) before: Snapshot,
    pub(crate) after: Snapshot,
    pub(crate) written: Writes,
    pub(crate) report: Report,
    pub(crate) preview: Option<Report>,
    pub(crate) interference: Option<Interference>,
    /// Whether the timeout was so short that even a healthy object may have missed it.
    pub(crate) is_hurried: bool,
}

impl Law {
    pub(crate) const ALL: [Self; 8] = [
        Self::NoLoss,
        Self::TrueResults,
        Self::TruePreviews,
        Self::Order,
        Self::Isolation,
        Self::NoLeak,
        Self::NeverStuck,
        Self::OneEngine,
    ];
}

impl Symptom {
    pub(crate) fn law(self) -> Law {
        match self {
            Self::DataDeleted
            | Self::KeptDeleted
            | Self::ForeignDeleted
            | Self::NeededDeleted
            | Self::UnrequestedDeletion
            | Self::FieldErased => Law::NoLoss,
            Self::NotAsRequested
            | Self::NotWorking
            | Self::NotDeleted
            | Self::HookSkipped
            | Self::AdapterSkipped
            | Self::MistakeAccepted
            | Self::WrongVersion
            | Self::DependencyIgnored
            | Self::NotUntouched
            | Self::NotRolledBack
            | Self::FalseHealth
            | Self::FalseDrift
            | Self::MissedDrift => Law::TrueResults,
            Self::PreviewWrote | Self::NotPreviewed | Self::WrongPrediction => Law::TruePreviews,
            Self::Overwritten | Self::StartedAfterCancel => Law::Order,
            Self::ForeignChanged | Self::SharedDeleted | Self::HistoryChanged => Law::Isolation,
            Self::SecretShown => Law::NoLeak,
            Self::Stuck | Self::Crashed => Law::NeverStuck,
            Self::EffectsDiffer => Law::OneEngine,
        }
    }

    /// Returns a violation that concerns an object.
    fn at(self, object: &Key, detail: impl Into<String>) -> Violation {
        Violation { symptom: self, object: Some(Box::new(object.clone())), detail: detail.into() }
    }

    /// Returns a violation that concerns a whole step.
    fn with(self, detail: impl Into<String>) -> Violation {
        Violation { symptom: self, object: None, detail: detail.into() }
    }
}

impl Evidence<'_> {
    fn has_succeeded(&self) -> bool {
        self.report.ending == Ending::Succeeded
    }

    /// Reports whether somebody changed this object during the run.
    fn was_intruded(&self, key: &Key) -> bool {
        let changed = self.interference.as_ref().and_then(|found| found.changed.as_ref());
        changed.is_some_and(|(changed, _)| changed == key)
    }

    /// Reports whether nothing but the request and the clusters decided the run's result.
    fn is_calm(&self) -> bool {
        let event = self.interference.as_ref().map(|interference| interference.event);
        !self.is_hurried
            && !self.report.is_locked_out()
            && matches!(event, None | Some(Event::Throttle))
    }

    /// Returns the objects that existed before the run, and no longer do.
    fn deleted(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.before.iter().filter(|(key, object)| self.after.same(key, object).is_none())
    }

    /// Returns the objects that outlasted the run, as they were before it and after it.
    fn survivors(&self) -> impl Iterator<Item = (&Key, &Value, &Value)> {
        self.before.iter().filter_map(|(key, was)| Some((key, was, self.after.same(key, was)?)))
    }
}

/// Checks the laws that one attempt can break by itself. The ledger does not include it yet.
pub(crate) fn attempt(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    stuck::check_ending(&evidence.report)?;
    loss::check(evidence, ledger)?;
    isolation::check(evidence, ledger)?;
    order::check_cancel(evidence)?;
    results::check(evidence, ledger)?;
    previews::check(evidence)
}

/// Checks that a command which only reads wrote nothing.
pub(crate) fn reading(report: &Report, written: &Writes) -> Result<(), Violation> {
    stuck::check_ending(report)?;
    match written.first() {
        Some(key) => Err(Symptom::PreviewWrote.at(key, "")),
        None => Ok(()),
    }
}

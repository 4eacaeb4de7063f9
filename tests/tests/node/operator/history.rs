//! What happens to an operator and its application, as drawn from a seed.

use switchyard_tests::harness::random::Rng;

/// The versions in which the API server serves Databases.
pub(super) const API_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

#[derive(Debug)]
pub(super) struct History {
    pub(super) layout: Layout,
    /// Of the operator's Deployment. With `Recreate`, no former pod keeps the webhooks alive.
    pub(super) strategy: &'static str,
    /// Whether each version has new pods of the operator, even without a fault in them.
    pub(super) always_restarts: bool,
    pub(super) stored_as: &'static str,
    pub(super) written_as: &'static str,
    pub(super) keeps_claim: bool,
    pub(super) bad_days: Vec<BadDay>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    OneDeployment,
    /// The application is a deployment of its own, which needs that of the operator.
    Project,
}

/// An upgrade with a fault, and its repair.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadDay {
    pub(super) fault: Fault,
    pub(super) upgrade: Upgrade,
    /// Not needed if the upgrade has gone back by itself.
    pub(super) repair: Repair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    PodExits,
    WebhookDenies,
    WebhookHangs,
    ConversionFails,
    WrongWebhookPort,
    WrongConversionPort,
    WrongServiceSelector,
    /// The operator restarts the application for its new settings, with which it crashes.
    WrongSettings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upgrade {
    Plain,
    Waiting,
    Atomic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repair {
    Rollback,
    NewVersion,
}

impl Fault {
    pub(super) const ALL: [Self; 8] = [
        Self::PodExits,
        Self::WebhookDenies,
        Self::WebhookHangs,
        Self::ConversionFails,
        Self::WrongWebhookPort,
        Self::WrongConversionPort,
        Self::WrongServiceSelector,
        Self::WrongSettings,
    ];

    /// Reports whether some pod never gets ready.
    pub(super) fn crashes_a_pod(self) -> bool {
        matches!(self, Self::PodExits | Self::WrongSettings)
    }
}

impl History {
    /// The first faults of any eight consecutive seeds are all that there are.
    pub(super) fn of(seed: u64) -> Self {
        let mut rng = Rng(seed);

        let mut faults = vec![Fault::ALL[seed as usize % Fault::ALL.len()]];
        if rng.percent(30) {
            faults.push(*rng.one_of(&Fault::ALL));
        }
        let bad_day = |fault| BadDay {
            fault,
            upgrade: *rng.one_of(&[Upgrade::Plain, Upgrade::Waiting, Upgrade::Atomic]),
            repair: *rng.one_of(&[Repair::Rollback, Repair::NewVersion]),
        };

        Self {
            bad_days: faults.into_iter().map(bad_day).collect(),
            layout: *rng.one_of(&[Layout::OneDeployment, Layout::Project]),
            strategy: rng.one_of::<&str>(&["Recreate", "RollingUpdate"]),
            always_restarts: rng.percent(50),
            stored_as: rng.one_of::<&str>(&API_VERSIONS),
            written_as: rng.one_of::<&str>(&API_VERSIONS),
            keeps_claim: rng.percent(40),
        }
    }
}

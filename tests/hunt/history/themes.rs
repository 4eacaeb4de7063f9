//! The themes of a history: the features and the actors that it uses.
//!
//! Each history draws a few themes, and uses only those ("swarm testing", Groce et al. 2012). If
//! every history used everything, the frequent faults would hide the rare ones.

use std::collections::BTreeSet;

use switchyard_tests::harness::random::Rng;

use super::{Account, checkout::Format};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Theme {
    Volumes,
    StatefulSets,
    Hooks,
    Operator,
    Crd,
    Keep,
    RepeatedPassword,
    DeclaredNamespace,
    TwoNamespaces,
    Adapter,
    SharedDeployment,
    Reorganisation,
    OlderCheckouts,
    BrokenImages,
    Mistakes,
    People,
    Controllers,
    Disturbances,
    Races,
    Rollbacks,
    Api,
    PreviousRelease,
}

/// The percentage of histories that have each theme.
const FREQUENCIES: [(Theme, usize); 22] = [
    (Theme::Volumes, 45),
    (Theme::StatefulSets, 25),
    (Theme::Hooks, 30),
    (Theme::Operator, 20),
    (Theme::Crd, 7),
    (Theme::Keep, 20),
    (Theme::RepeatedPassword, 20),
    (Theme::DeclaredNamespace, 12),
    (Theme::TwoNamespaces, 15),
    (Theme::Adapter, 60),
    (Theme::SharedDeployment, 50),
    (Theme::Reorganisation, 45),
    (Theme::OlderCheckouts, 35),
    (Theme::BrokenImages, 40),
    (Theme::Mistakes, 15),
    (Theme::People, 45),
    (Theme::Controllers, 35),
    (Theme::Disturbances, 35),
    (Theme::Races, 8),
    (Theme::Rollbacks, 45),
    (Theme::Api, 40),
    (Theme::PreviousRelease, 20),
];

#[derive(Clone)]
pub(super) struct Themes(BTreeSet<Theme>);

/// The actors of a history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cast {
    /// One team, which deploys each of its deployments by name.
    Team,
    /// The team, and another tenant whose deployment has the same name.
    Tenants,
    /// One team with a project that has two environments.
    Project,
}

impl Themes {
    pub(super) fn draw(rng: &mut Rng, cast: Cast, format: Format) -> Self {
        let drawn = FREQUENCIES.into_iter().filter(|(_, frequency)| rng.percent(*frequency));
        let mut themes = Self(drawn.map(|(theme, _)| theme).collect());

        if cast != Cast::Team {
            themes.remove(&[Theme::Crd, Theme::DeclaredNamespace, Theme::TwoNamespaces]);
        }
        if cast != Cast::Project {
            themes.remove(&[Theme::SharedDeployment]);
        }
        if format == Format::Design {
            themes.remove(&[Theme::Hooks, Theme::Mistakes]);
        } else {
            themes.remove(&[Theme::Adapter]);
        }
        themes
    }

    pub(super) fn has(&self, theme: Theme) -> bool {
        self.0.contains(&theme)
    }

    pub(super) fn remove(&mut self, unwanted: &[Theme]) {
        self.0.retain(|theme| !unwanted.contains(theme));
    }
}

/// Draws the team's credentials, and removes the themes that they do not permit.
pub(super) fn draw_account(rng: &mut Rng, themes: &mut Themes, cast: Cast) -> Account {
    if themes.has(Theme::Crd) || themes.has(Theme::DeclaredNamespace) || rng.percent(45) {
        return Account::Administrator;
    }
    if cast == Cast::Project || themes.has(Theme::TwoNamespaces) {
        return Account::Wide;
    }
    if rng.percent(30) {
        themes.remove(&[Theme::Volumes]);
        return Account::Narrow;
    }
    Account::Ci
}

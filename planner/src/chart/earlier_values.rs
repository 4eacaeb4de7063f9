//! Decides whether a chart keeps the values of its last deployment. Pure.

use switchyard_proto::v1::{InstallStage, RenderedChart};

use super::history::{DeploymentHistory, Last};

/// What a request says about the values on one cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct ValueChoice {
    /// Whether the request has values of its own.
    pub has_values: bool,
    /// Whether a fleet has values for the cluster.
    pub has_overrides: bool,
    /// Whether the given values are merged into the last values.
    pub reuses: bool,
    /// Whether a request without values gets the chart's defaults.
    pub resets: bool,
    /// Whether a project describes the chart. Its file alone decides the values.
    pub is_of_project: bool,
}

/// Reason why it is not known which values are meant.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum UnknownValues {
    /// The last revision cannot be read, for this reason.
    Unreadable(String),
    /// No revision has the last values.
    NotStored,
    /// The Helm release has values, and the project gives none.
    NotInProject,
}

/// Returns the values that stay beneath the given ones, and the chart that has recorded them. As in
/// Helm, they stay if the user gives none.
pub(super) fn kept(
    history: &DeploymentHistory,
    choice: ValueChoice,
    deploys: bool,
) -> Result<Option<(&str, &RenderedChart)>, UnknownValues> {
    let ValueChoice { has_values, has_overrides, reuses, resets, is_of_project } = choice;
    let takes_over = history.is_of_helm;
    let gives_none = !has_values && !resets;

    let chart = match &history.last {
        Last::Known { chart, .. } => chart,
        _ if history.stage == InstallStage::Unspecified || is_of_project => return Ok(None),
        Last::Unreadable(why) if reuses || (gives_none && deploys) => {
            return Err(UnknownValues::Unreadable(why.clone()));
        }
        Last::None | Last::WithoutChart if reuses => {
            return Err(UnknownValues::NotStored);
        }
        _ => return Ok(None),
    };

    let has_own_values = takes_over || chart.has_own_values.unwrap_or(!has_overrides);
    let values = match &chart.values {
        _ if reuses && !chart.omitted_values.is_empty() => &chart.omitted_values,
        values if values.is_empty() => return Ok(None),
        values if reuses => values,
        _ if is_of_project && takes_over && gives_none => {
            return Err(UnknownValues::NotInProject);
        }
        values if gives_none && has_own_values && !is_of_project => values,
        _ => return Ok(None),
    };
    Ok(Some((values, chart)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: &str = r#"{"password":"a"}"#;

    fn installed(last: Last) -> DeploymentHistory {
        DeploymentHistory { stage: InstallStage::Installed, last, ..Default::default() }
    }

    fn with_values(has_own_values: Option<bool>) -> DeploymentHistory {
        let chart = RenderedChart { values: VALUES.into(), has_own_values, ..Default::default() };
        installed(Last::Known { chart: chart.into(), secret_values: Vec::new(), is_in_place: true })
    }

    fn keeps(history: &DeploymentHistory, choice: ValueChoice) -> bool {
        kept(history, choice, true).unwrap().is_some_and(|(values, _)| values == VALUES)
    }

    #[test]
    fn values_stay_unless_others_are_given() {
        let history = with_values(Some(true));
        let none = ValueChoice::default();
        assert!(keeps(&history, none));
        assert!(keeps(&history, ValueChoice { has_overrides: true, ..none }));

        assert!(!keeps(&history, ValueChoice { resets: true, ..none }));

        let given = ValueChoice { has_values: true, ..none };
        assert!(!keeps(&history, given));
        assert!(keeps(&history, ValueChoice { reuses: true, ..given }));
    }

    #[test]
    fn overrides_of_a_fleet_are_not_kept() {
        let none = ValueChoice::default();
        let with_overrides = ValueChoice { has_overrides: true, ..none };

        assert!(!keeps(&with_values(Some(false)), none));
        assert!(!keeps(&with_values(Some(false)), with_overrides));
        assert!(!keeps(&with_values(None), with_overrides));
        assert!(keeps(&with_values(None), none));
    }

    #[test]
    fn project_decides_alone_and_must_state_the_values_of_a_release() {
        let history = with_values(Some(true));
        let choice = ValueChoice { is_of_project: true, ..ValueChoice::default() };
        assert!(!keeps(&history, choice));

        let takeover = DeploymentHistory { is_of_helm: true, ..history };
        assert_eq!(kept(&takeover, choice, true), Err(UnknownValues::NotInProject));
    }

    #[test]
    fn unreadable_values_stop_a_deployment_that_gives_none() {
        let history = installed(Last::Unreadable("forbidden".into()));
        let none = ValueChoice::default();

        let refusal = UnknownValues::Unreadable("forbidden".into());
        assert_eq!(kept(&history, none, true), Err(refusal));
        assert_eq!(kept(&history, none, false), Ok(None));
    }
}

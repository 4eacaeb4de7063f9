//! Decides whether a chart keeps the values of its last deployment. Pure.

use switchyard_proto::v1::RenderedChart;

use super::history::{DeploymentHistory, InstallStage, Last};
use crate::input::chart::options::ChartOptions;

/// What a command says about the values on one cluster.
pub(super) struct ValuesRequest<'a> {
    pub(super) options: &'a ChartOptions,
    /// Whether a fleet has values for the cluster.
    pub(super) has_overrides: bool,
    /// Whether the last deployment is a Helm release.
    pub(super) takes_over: bool,
    pub(super) deploys: bool,
}

/// Reason why it is not known which values are meant.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnknownValues {
    #[error(
        "the last values cannot be read: {0}. Give all values with --values, or add \
         --reset-values for the chart's defaults"
    )]
    Unreadable(String),
    #[error(
        "no revision has the last values, since an earlier release of Switchyard or \
         --history-max 0 was used. Give all values with --values"
    )]
    NotStored,
    #[error(
        "the Helm release has values, and the project gives none. Add the output of `helm get \
         values` to the deployment's `values`, or write `values: []` for the chart's defaults"
    )]
    NotInProject,
}

/// Returns the values that stay beneath the given ones, and the chart that has recorded them. As in
/// Helm, they stay if the user gives none.
pub(super) fn kept<'h>(
    history: &'h DeploymentHistory,
    request: &ValuesRequest<'_>,
) -> Result<Option<(&'h str, &'h RenderedChart)>, UnknownValues> {
    let &ValuesRequest { options, has_overrides, takes_over, deploys } = request;
    let gives_none = !options.has_values() && !options.reset_values;

    let chart = match &history.last {
        Last::Known { chart, .. } => chart,
        _ if history.stage == InstallStage::Nothing || options.is_of_project => return Ok(None),
        Last::Unreadable(why) if options.reuse_values || (gives_none && deploys) => {
            return Err(UnknownValues::Unreadable(why.clone()));
        }
        Last::None | Last::WithoutChart if options.reuse_values => {
            return Err(UnknownValues::NotStored);
        }
        _ => return Ok(None),
    };

    let has_own_values = takes_over || chart.has_own_values.unwrap_or(!has_overrides);
    let values = match &chart.values {
        _ if options.reuse_values && !chart.omitted_values.is_empty() => &chart.omitted_values,
        values if values.is_empty() => return Ok(None),
        values if options.reuse_values => values,
        _ if options.is_of_project && takes_over && gives_none => {
            return Err(UnknownValues::NotInProject);
        }
        values if gives_none && has_own_values && !options.is_of_project => values,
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

    fn request(options: &ChartOptions) -> ValuesRequest<'_> {
        ValuesRequest { options, has_overrides: false, takes_over: false, deploys: true }
    }

    fn keeps(history: &DeploymentHistory, request: &ValuesRequest<'_>) -> bool {
        kept(history, request).unwrap().is_some_and(|(values, _)| values == VALUES)
    }

    #[test]
    fn values_stay_unless_others_are_given() {
        let history = with_values(Some(true));
        let mut options = ChartOptions::default();
        assert!(keeps(&history, &request(&options)));
        assert!(keeps(&history, &ValuesRequest { has_overrides: true, ..request(&options) }));

        let reset = ChartOptions { reset_values: true, ..Default::default() };
        assert!(!keeps(&history, &request(&reset)));

        options.values.set.push("a=b".into());
        assert!(!keeps(&history, &request(&options)));
        options.reuse_values = true;
        assert!(keeps(&history, &request(&options)));
    }

    #[test]
    fn overrides_of_a_fleet_are_not_kept() {
        let options = ChartOptions::default();
        let with_overrides = ValuesRequest { has_overrides: true, ..request(&options) };

        assert!(!keeps(&with_values(Some(false)), &request(&options)));
        assert!(!keeps(&with_values(Some(false)), &with_overrides));
        assert!(!keeps(&with_values(None), &with_overrides));
        assert!(keeps(&with_values(None), &request(&options)));
    }

    #[test]
    fn project_decides_alone_and_must_state_the_values_of_a_release() {
        let history = with_values(Some(true));
        let options = ChartOptions { is_of_project: true, ..Default::default() };
        assert!(!keeps(&history, &request(&options)));

        let takeover = ValuesRequest { takes_over: true, ..request(&options) };
        assert_eq!(kept(&history, &takeover), Err(UnknownValues::NotInProject));
    }

    #[test]
    fn unreadable_values_stop_a_deployment_that_gives_none() {
        let history = installed(Last::Unreadable("forbidden".into()));
        let options = ChartOptions::default();

        let refusal = UnknownValues::Unreadable("forbidden".into());
        assert_eq!(kept(&history, &request(&options)), Err(refusal));
        assert!(!keeps(&history, &ValuesRequest { deploys: false, ..request(&options) }));
    }
}

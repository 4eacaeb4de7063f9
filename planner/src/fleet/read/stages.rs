//! Reads the stages of a fleet.

use switchyard_proto::{
    MAX_STAGES,
    v1::{OnStageFailure, PlannedStage},
};

use super::{FleetField, FleetReader, Labels, MAX_TEXT, check_warnings::CheckedStage};
use crate::{
    document::form::{Setting, scalar},
    fleet::stage::{Amount, Stage},
    problem::quoted,
};

const KEYS: [&str; 9] = [
    "name",
    "select",
    "atOnce",
    "maxFailures",
    "soak",
    "runTests",
    "approval",
    "separateApprover",
    "checks",
];

impl FleetReader<'_> {
    /// `labels` is `None` if they are not known.
    pub(super) fn stages(
        &mut self,
        stages: Option<FleetField<'_>>,
        on_failure: Option<FleetField<'_>>,
        labels: Option<&Labels>,
    ) -> Option<()> {
        let all = self.items(stages.clone().filter(|field| !field.0.is_null()), MAX_STAGES);
        // Without stages, all clusters would get the version at once.
        if all.is_empty()
            && self.problems.is_empty()
            && let Some(field) = stages.as_ref().or(on_failure.as_ref())
        {
            return self.refuse(
                field,
                format!(
                    "there is no stage; add one, as in `stages: [{{name: all}}]`, or remove `{}`",
                    field.1
                ),
            );
        }
        for stage in all {
            self.stage(&stage, labels);
        }
        let field = on_failure?;
        self.fleet.on_failure = match self.text(&field, MAX_TEXT)? {
            "pause" => OnStageFailure::Pause,
            "rollBackStage" => OnStageFailure::RollBackStage,
            "rollBackAll" => OnStageFailure::RollBackAll,
            other => self.refuse(
                &field,
                format!(
                    "`onFailure` is {}; write pause, rollBackStage or rollBackAll",
                    quoted(other)
                ),
            )?,
        };
        Some(())
    }

    fn stage(&mut self, whole: &FleetField<'_>, labels: Option<&Labels>) -> Option<()> {
        let known = self.problems.len();
        let [name, select, at_once, max_failures, soak, tests, approval, separate, checks] =
            self.fields(whole, KEYS)?;
        self.refuse_empty_values(whole, &KEYS);
        // Such a stage must not take all clusters, or later stages would be blamed for having none.
        let may_have_misspelled_select = select.is_none() && self.problems.len() > known;
        let labels = if may_have_misspelled_select { None } else { labels };
        let name =
            name.or_else(|| self.refuse(whole, "a stage needs a `name`, such as `name: canary`"));
        let earlier: Vec<_> =
            self.fleet.stages.iter().map(|stage| stage.settings.name.clone()).collect();
        let is_taken = |name: &str| earlier.iter().any(|other| other == name);
        let name = name.and_then(|field| self.name(&field, "stage", is_taken));
        let soak = soak.and_then(|field| self.duration(&field, "soak"));
        let settings = PlannedStage {
            name: name.unwrap_or_default(),
            soak: soak.and_then(|soak| soak.try_into().ok()),
            run_tests: self.flag(tests.as_ref()),
            approval: self.flag(approval.as_ref()),
            separate_approver: self.flag(separate.as_ref()),
            ..PlannedStage::default()
        };
        if let Some(field) = separate.filter(|_| settings.separate_approver && !settings.approval) {
            self.refuse::<()>(&field, "`separateApprover` needs `approval: true`");
        }
        let at_once =
            at_once.and_then(|field| self.amount(&field, 1)).unwrap_or(Amount::Percent(100));
        let max_failures =
            max_failures.and_then(|field| self.amount(&field, 0)).unwrap_or(Amount::Number(0));
        let members = self.members(whole, select.as_ref(), labels).unwrap_or_default();
        let checks = self.checks(checks, &CheckedStage { members: &members, soak });
        self.fleet.stages.push(Stage { settings, at_once, max_failures, checks });
        Some(())
    }

    /// Gives the next stage the entries that it selects and no earlier stage has, and returns their
    /// positions.
    fn members(
        &mut self,
        whole: &FleetField<'_>,
        select: Option<&FleetField<'_>>,
        labels: Option<&Labels>,
    ) -> Option<Vec<usize>> {
        let position = self.fleet.stages.len();
        let mut selected = match select {
            Some(field) => self.select(field, labels)?,
            None => labels.map(|_| (0..self.fleet.entries.len()).collect())?,
        };
        selected.retain(|ix| *self.fleet.entries[*ix].stage.get_or_insert(position) == position);
        let taken = "earlier stages have all clusters that this one selects; move it up, or \
                     narrow their selectors";
        if selected.is_empty() {
            self.refuse(select.unwrap_or(whole), taken)
        } else {
            Some(selected)
        }
    }

    fn amount(&mut self, field: &FleetField<'_>, least: u32) -> Option<Amount> {
        Amount::parse(scalar(field.0)).filter(|amount| amount.of(100) >= least).or_else(|| {
            self.refuse(
                field,
                format!(
                    "`{}` must be a whole number from {least}, or a percentage from {least}% to \
                     100%",
                    field.1
                ),
            )
        })
    }

    fn flag(&mut self, field: Option<&FleetField<'_>>) -> bool {
        field.and_then(|field| self.accept(field, Setting::new(&field.1, field.0).flag()))
            == Some(true)
    }
}

//! Reads the stages of a fleet.

use std::collections::HashSet;

use switchyard_proto::v1::{OnStageFailure, PlannedStage};
use switchyard_proto::{LONGEST_SOAK, MAX_STAGES};

use super::{Field, MAX_TEXT, Reader};
use crate::document::Value;
use crate::fleet::selector::is_word;
use crate::fleet::stage::{Amount, Stage};
use crate::problem::quoted;

const KEYS: [&str; 8] = ["name", "select", "atOnce", "maxFailures", "soak", "runTests", "approval", "separateApprover"];

impl Reader<'_> {
    /// `keys` are those of all labels, if they are known.
    pub(super) fn stages(
        &mut self,
        stages: Option<Field<'_>>,
        on_failure: Option<Field<'_>>,
        keys: Option<&HashSet<String>>,
    ) -> Option<()> {
        let all = self.items(stages.clone().filter(|it| !it.0.is_null()), MAX_STAGES);
        // Without stages, all clusters would get the version at once.
        if let Some(field) =
            stages.as_ref().or(on_failure.as_ref()).filter(|_| all.is_empty() && self.problems.is_empty())
        {
            return self.refuse(
                field,
                format!("there is no stage; add one, as in `stages: [{{name: all}}]`, or remove `{}`", field.1),
            );
        }
        for stage in all {
            self.stage(&stage, keys);
        }
        let field = on_failure?;
        self.fleet.on_failure = match self.text(&field, MAX_TEXT)? {
            "pause" => OnStageFailure::Pause,
            "rollBackStage" => OnStageFailure::RollBackStage,
            "rollBackAll" => OnStageFailure::RollBackAll,
            other => self.refuse(
                &field,
                format!("`onFailure` is {}; write pause, rollBackStage or rollBackAll", quoted(other)),
            )?,
        };
        Some(())
    }

    fn stage(&mut self, whole: &Field<'_>, keys: Option<&HashSet<String>>) -> Option<()> {
        let known = self.problems.len();
        let [name, select, at_once, max_failures, soak, tests, approval, separate] = self.fields(whole, KEYS)?;
        // A template with an unset variable must not remove a soak, or let the canary select every cluster.
        for it in whole.0.as_map()?.iter().filter(|it| it.node.is_null() && KEYS.contains(&it.key.as_ref())) {
            self.refuse::<()>(
                &(&it.node, whole.1.clone().key(&it.key)),
                format!("`{}` has no value; give it one, or remove it", it.key),
            );
        }
        // Its `select` may be the key that is misspelled.
        let keys = keys.filter(|_| select.is_some() || self.problems.len() == known);
        let name = name.or_else(|| self.refuse(whole, "a stage needs a `name`, such as `name: canary`"));
        let settings = PlannedStage {
            name: name.and_then(|it| self.name(&it)).unwrap_or_default(),
            soak: soak.and_then(|it| self.soak(&it)),
            run_tests: self.flag(tests.as_ref()),
            approval: self.flag(approval.as_ref()),
            separate_approver: self.flag(separate.as_ref()),
            ..PlannedStage::default()
        };
        if let Some(field) = separate.filter(|_| settings.separate_approver && !settings.approval) {
            self.refuse::<()>(&field, "`separateApprover` needs `approval: true`");
        }
        let at_once = at_once.and_then(|it| self.amount(&it, 1)).unwrap_or(Amount::Percent(100));
        let max_failures = max_failures.and_then(|it| self.amount(&it, 0)).unwrap_or(Amount::Number(0));
        let position = self.fleet.stages.len();
        self.fleet.stages.push(Stage { settings, at_once, max_failures });

        let mut selected = match &select {
            Some(field) => self.select(field, keys)?,
            None => keys.map(|_| (0..self.fleet.entries.len()).collect())?,
        };
        selected.retain(|ix| *self.fleet.entries[*ix].stage.get_or_insert(position) == position);
        let taken = "earlier stages have all clusters that this one selects; move it up, or narrow their selectors";
        if selected.is_empty() { self.refuse(select.as_ref().unwrap_or(whole), taken) } else { Some(()) }
    }

    fn name(&mut self, field: &Field<'_>) -> Option<String> {
        match self.text(field, 63)? {
            name if !is_word(name) => {
                self.refuse(field, "the name of a stage can only have letters, digits and `-_./`")
            }
            name if self.fleet.stages.iter().any(|it| it.settings.name == name) => {
                self.refuse(field, format!("an earlier stage is named {} too; rename one", quoted(name)))
            }
            name => Some(name.to_owned()),
        }
    }

    fn soak(&mut self, field: &Field<'_>) -> Option<prost_types::Duration> {
        let soak = humantime::parse_duration(&scalar(field)).ok().filter(|it| *it <= LONGEST_SOAK);
        soak.and_then(|it| it.try_into().ok()).or_else(|| {
            self.refuse(field, "`soak` must be a duration with its unit, such as 90s, 10m or 2h, of at most 30 days")
        })
    }

    fn amount(&mut self, field: &Field<'_>, least: u32) -> Option<Amount> {
        Amount::parse(&scalar(field)).filter(|it| it.of(100) >= least).or_else(|| {
            self.refuse(
                field,
                format!("`{}` must be a whole number from {least}, or a percentage from {least}% to 100%", field.1),
            )
        })
    }

    fn flag(&mut self, field: Option<&Field<'_>>) -> bool {
        field.and_then(
            |it| if let Value::Bool(flag) = it.0.value { Some(flag) } else { self.wrong(it, "true or false") },
        ) == Some(true)
    }
}

/// Returns a string or a number as text, and nothing for other values.
fn scalar((node, _): &Field<'_>) -> String {
    match &node.value {
        Value::Number(number) => number.to_string(),
        _ => node.as_str().unwrap_or_default().to_owned(),
    }
}

//! Values of a chart: which ones a release should have, and whether it has them.

use serde_json::{Map, Value};

use super::ChartTask;
use crate::{
    mask::Secrets,
    plan::StepIx,
    policy::responses::{Failure, Reason},
};

/// Label on releases that have had values from a registry. Without values there, such a release
/// goes back to the chart's defaults. Any other keeps the values that somebody gave it with helm.
pub(super) const LABEL: &str = "switchyard.values";

/// Values that a release should have. They may be secret, so there is no `Debug`.
pub(super) struct ReleaseValues<'a> {
    /// As the plan has them, escaped so that helm's YAML reader reads the same.
    pub(super) text: &'a str,
    parsed: Value,
}

impl ReleaseValues<'_> {
    /// Returns values that leave all of the chart's defaults in place.
    pub(super) fn defaults() -> Self {
        Self { text: "{}", parsed: Value::Object(Map::new()) }
    }

    /// Reports whether these are the values that helm recorded for a release.
    pub(super) fn are(&self, recorded: &Value) -> bool {
        same(&self.parsed, recorded)
    }
}

impl ChartTask<'_> {
    /// Returns the values that the plan has for a release, or none if it has none. A release has
    /// one set of values, so all components that share it must agree.
    pub(super) fn wanted(&self) -> Result<Option<ReleaseValues<'_>>, Failure> {
        let name = |step: StepIx| &self.installer.plan.steps[step].component.name;
        let mut first: Option<(StepIx, ReleaseValues<'_>)> = None;
        for (step, text) in self.given() {
            let values = match serde_json::from_str(text) {
                _ if text.is_empty() => ReleaseValues { text, ..ReleaseValues::defaults() },
                Ok(parsed @ Value::Object(_)) => ReleaseValues { text, parsed },
                _ => {
                    let text = format!(
                        "chart {} is refused: its values are not a JSON object",
                        self.key.shown()
                    );
                    return Err(Failure::new(Reason::ChartRefused, text));
                }
            };
            match &first {
                Some((other, known)) if !known.are(&values.parsed) => {
                    let text = format!(
                        "components {} and {} need chart {} in namespace {} with different \
                         values; give their models the same values in the registry, or different \
                         namespaces",
                        name(*other),
                        name(step),
                        self.key.shown(),
                        self.key.namespace
                    );
                    return Err(Failure::new(Reason::ChartConflict, text));
                }
                Some((_, known)) if !known.text.is_empty() => {}
                _ => first = Some((step, values)),
            }
        }
        Ok(first.map(|(_, values)| values).filter(|values| !values.text.is_empty()))
    }

    /// Returns each distinct text of values that the plan has for a release, with the first step
    /// that has it.
    fn given(&self) -> impl Iterator<Item = (StepIx, &str)> {
        let steps = self.wanted_releases().and_then(|wanted| wanted.get(&self.key.namespace));
        steps.into_iter().flatten().filter_map(|&step| {
            Some((step, self.installer.plan.steps[step].chart.as_ref()?.values.as_str()))
        })
    }

    /// Returns the values of the plan and of the release, to mask them. All of them are masked: the
    /// names of a chart's values do not tell which are secret.
    pub(super) fn secret_values(&self) -> Secrets {
        let given: Vec<Value> =
            self.given().filter_map(|(_, text)| serde_json::from_str(text).ok()).collect();
        Secrets::of_everything(given.iter().chain(self.recorded))
    }
}

/// Compares values as helm records them: keys have no order, and every number is a `float64`.
fn same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one.iter().all(|(key, one)| other.get(key).is_some_and(|other| same(one, other)))
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same(one, other))
        }
        (Value::Number(one), Value::Number(other)) => {
            // serde_json may read two spellings of one fraction as neighbouring numbers.
            let tolerance = if one.is_f64() || other.is_f64() { 2.0 * f64::EPSILON } else { 0.0 };
            one.as_f64()
                .zip(other.as_f64())
                .is_some_and(|(one, other)| (one - other).abs() <= tolerance * one.abs())
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_the_same_if_helm_records_them_alike() {
        let same = |one: &str, other: &str| {
            let [one, other] =
                [one, other].map(|text| serde_json::from_str::<Value>(text).unwrap());
            assert_eq!(same(&one, &other), same(&other, &one));
            same(&one, &other)
        };
        for (one, other) in [
            (r#"{"a": 1, "b": {"c": null}}"#, r#"{"b": {"c": null}, "a": 1}"#),
            ("[1.0, 1e3, -0.0]", "[1, 1000, 0]"),
            ("9007199254740993", "9007199254740992"),
            ("0.12345678901234567890123", "0.12345678901234568"),
        ] {
            assert!(same(one, other), "{one} {other}");
        }
        for (one, other) in [
            (r#"{"a": null}"#, "{}"),
            (r#"{"a": {}}"#, r#"{"b": {}}"#),
            ("[1, 2]", "[2, 1]"),
            ("[1]", "[1, 1]"),
            ("1", r#""1""#),
            ("9007199254740990", "9007199254740991"),
            ("0.1", "0.1000001"),
        ] {
            assert!(!same(one, other), "{one} {other}");
        }
    }
}

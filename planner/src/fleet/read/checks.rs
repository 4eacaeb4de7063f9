//! Reads the checks of a stage, and the Prometheus that they ask.

use std::time::Duration;

use switchyard_proto::v1::{OnNoData, PlannedCheck, Prometheus};
use switchyard_service::checks::{Address, MAX_CHECKS, MAX_QUERY, Query, Selectors, check_bounds};

use super::{
    FleetField, FleetReader, MAX_TEXT,
    check_warnings::{CheckedStage, WrittenCheck},
};
use crate::{
    document::form::{Setting, scalar},
    fleet::stage::StageCheck,
    problem::quoted,
};

const KEYS: [&str; 7] = ["name", "query", "min", "max", "onNoData", "maxFailures", "after"];
/// Number of failures that a check tolerates by default, so that a single spike takes no rollout
/// back.
const MAX_FAILURES: u32 = 1;

impl FleetReader<'_> {
    pub(super) fn prometheus(&mut self, whole: &FleetField<'_>) -> Option<Prometheus> {
        let known = self.problems.len();
        let [service, url] = self.fields(whole, ["service", "url"])?;
        let mut text =
            |field: &Option<FleetField<'_>>| Some(self.text(field.as_ref()?, MAX_TEXT)?.to_owned());
        let prometheus = Prometheus {
            service: text(&service).unwrap_or_default(),
            url: text(&url).unwrap_or_default(),
        };
        if self.problems.len() == known
            && let Err(why) = Address::of(&prometheus)
        {
            self.refuse::<()>(url.or(service).as_ref().unwrap_or(whole), why);
        }
        Some(prometheus)
    }

    pub(super) fn checks(
        &mut self,
        list: Option<FleetField<'_>>,
        stage: &CheckedStage<'_>,
    ) -> Vec<StageCheck> {
        let items = self.items(list, MAX_CHECKS);
        if let Some(first) = items.first()
            && self.fleet.prometheus.is_none()
        {
            let advice =
                "add `prometheus: {service: \"monitoring/prometheus:9090\"}` beside `stages`";
            self.refuse::<()>(first, format!("a check needs a Prometheus; {advice}"));
        }
        let mut checks = Vec::new();
        for item in items {
            checks.extend(self.check(&item, &checks, stage));
        }
        checks
    }

    fn check(
        &mut self,
        whole: &FleetField<'_>,
        earlier: &[StageCheck],
        stage: &CheckedStage<'_>,
    ) -> Option<StageCheck> {
        let known = self.problems.len();
        let [name, query, min, max, on_no_data, max_failures, after] = self.fields(whole, KEYS)?;
        self.refuse_empty_values(whole, &KEYS);
        let mut settings = PlannedCheck {
            min: min.as_ref().and_then(|field| self.bound(field)),
            max: max.and_then(|field| self.bound(&field)),
            on_no_data: on_no_data
                .and_then(|field| self.on_no_data(&field))
                .unwrap_or(OnNoData::Wait)
                .into(),
            max_failures: max_failures
                .and_then(|field| self.max_failures(&field))
                .unwrap_or(MAX_FAILURES),
            ..PlannedCheck::default()
        };
        let written_after = after.and_then(|field| self.duration(&field, "after"));
        // What is missing may be the key that is misspelled.
        if self.problems.len() > known {
            return None;
        }
        if let Err(why) = check_bounds(settings.min, settings.max) {
            self.refuse::<()>(min.as_ref().unwrap_or(whole), why);
        }
        let Some((name, query)) = name.zip(query) else {
            return self.refuse(
                whole,
                "a check needs `name` and `query`, as in {name: up, query: min(up), min: 1}",
            );
        };
        let is_taken = |name: &str| earlier.iter().any(|check| check.settings.name == name);
        settings.name = self.name(&name, "check", is_taken).unwrap_or_default();
        settings.query = self.text(&query, MAX_QUERY)?.trim().to_owned();
        let parsed = self.accept(&query, Query::parse(&settings.query))?;
        let labels: Vec<_> = parsed.labels().map(str::to_owned).collect();
        self.require_labels(&query, &labels, stage.members)?;

        let selectors = Selectors::of(&settings.query);
        let reach = parsed.longest_range.map(|range| range.max(selectors.reach()));
        let after = written_after.or_else(|| self.default_after(&query, reach))?;
        let least_soak = after.max(selectors.window(after).unwrap_or_default());
        let written = WrittenCheck {
            query: &settings.query,
            has_variables: parsed.has_variables(),
            selectors: &selectors,
            after: written_after,
            least_soak,
        };
        if let Some(why) = written.mistake() {
            return self.refuse(&query, why);
        }
        for warning in written.warnings(stage, &self.fleet) {
            self.warn(&query, warning);
        }

        settings.after = after.try_into().ok();
        Some(StageCheck { settings, least_soak, labels })
    }

    /// By default a check waits until its query no longer reaches back to the former version.
    fn default_after(
        &mut self,
        query: &FleetField<'_>,
        reach: Option<Duration>,
    ) -> Option<Duration> {
        reach.filter(|reach| *reach <= switchyard_proto::LONGEST_SOAK).or_else(|| {
            let advice = "write it as in [5m], or say with `after` when the check begins";
            self.refuse(
                query,
                format!(
                    "a range of the query is no duration of at most 30 days, with its offset; \
                     {advice}"
                ),
            )
        })
    }

    fn require_labels(
        &mut self,
        query: &FleetField<'_>,
        labels: &[String],
        members: &[usize],
    ) -> Option<()> {
        for key in labels {
            if let Some(without) =
                members.iter().find(|ix| !self.fleet.entries[**ix].labels.contains_key(key))
            {
                let cluster = quoted(&self.fleet.entries[*without].name);
                let advice = "correct the query, or add the label in `clusters`";
                return self.refuse(
                    query,
                    format!("cluster {cluster} has no label {}; {advice}", quoted(key)),
                );
            }
        }
        Some(())
    }

    fn bound(&mut self, field: &FleetField<'_>) -> Option<f64> {
        let bound = scalar(field.0).parse().ok().filter(|bound: &f64| bound.is_finite());
        bound.or_else(|| {
            self.refuse(field, "a bound must be a number without a unit, such as 0.01 for 1%")
        })
    }

    fn max_failures(&mut self, field: &FleetField<'_>) -> Option<u32> {
        scalar(field.0).parse().ok().or_else(|| {
            self.refuse(field, "`maxFailures` of a check must be a whole number from 0")
        })
    }

    fn on_no_data(&mut self, field: &FleetField<'_>) -> Option<OnNoData> {
        let choices =
            [("wait", OnNoData::Wait), ("pass", OnNoData::Pass), ("fail", OnNoData::Fail)];
        self.accept(field, Setting::new("onNoData", field.0).choice(&choices))
    }
}

//! Finds what is valid in a check, and keeps it from judging the new version on its cluster. No
//! warning quotes the query, which may have a secret value.

use std::time::Duration;

use humantime::format_duration;
use switchyard_service::checks::Selectors;

use crate::fleet::Fleet;

/// The time between two scrapes of a Prometheus with its default settings.
const DEFAULT_SCRAPE_INTERVAL: Duration = Duration::from_secs(60);
/// Longest soak that a range may give a stage without `soak`, without a warning.
const LONGEST_IMPLIED_SOAK: Duration = Duration::from_secs(3600);

/// The stage of a check.
pub(super) struct CheckedStage<'a> {
    /// Positions of the entries that it has.
    pub(super) members: &'a [usize],
    /// As it is written.
    pub(super) soak: Option<Duration>,
}

pub(super) struct WrittenCheck<'a> {
    pub(super) query: &'a str,
    pub(super) has_variables: bool,
    pub(super) selectors: &'a Selectors<'a>,
    pub(super) after: Option<Duration>,
    pub(super) least_soak: Duration,
}

impl WrittenCheck<'_> {
    pub(super) fn warnings(&self, stage: &CheckedStage<'_>, fleet: &Fleet) -> Vec<String> {
        let of_cluster = self.warning_of_cluster(stage, fleet).map(str::to_owned);
        of_cluster.into_iter().chain(self.warning_of_time(stage)).collect()
    }

    /// Returns why the check cannot notice that the new version is unhealthy.
    pub(super) fn mistake(&self) -> Option<&'static str> {
        if self.selectors.texts().any(has_foreign_variable) {
            return Some(
                "the query has a variable of another tool, which is sent as it is and matches \
                 nothing; write its value, ${{ cluster.name }} or ${{ cluster.labels.KEY }}",
            );
        }

        self.selectors.window(self.least_soak).is_none().then_some(
            "the query reaches back further than `after`, so it mostly judges the former version; \
             shorten its range or its offset",
        )
    }

    fn warning_of_cluster(&self, stage: &CheckedStage<'_>, fleet: &Fleet) -> Option<&'static str> {
        let has_url = fleet.prometheus.as_ref().is_some_and(|server| !server.url.is_empty());
        let has_several_clusters = fleet.entries.len() > 1 || !fleet.patterns.is_empty();
        let reads_series = self.selectors.texts().next().is_some();
        if has_url && has_several_clusters && reads_series && !self.selects_cluster(stage, fleet) {
            return Some(
                "all clusters share the Prometheus of `url`, and the query selects none of them, \
                 so the others can hide the errors of one; add a matcher such as cluster=\"${{ \
                 cluster.name }}\"",
            );
        }
        None
    }

    /// The query of a stage with one cluster can spell out its name, or the value of a label.
    fn selects_cluster(&self, stage: &CheckedStage<'_>, fleet: &Fleet) -> bool {
        if self.has_variables {
            return true;
        }

        let [only] = stage.members else { return false };
        let entry = &fleet.entries[*only];
        let is_quoted = |value: &String| self.query.split(['"', '\'']).any(|text| text == value);
        !entry.name.contains('*') && entry.labels.values().chain([&entry.name]).any(is_quoted)
    }

    fn warning_of_time(&self, stage: &CheckedStage<'_>) -> Option<String> {
        let expected_soak = stage.soak.unwrap_or(LONGEST_IMPLIED_SOAK);
        if self.least_soak > expected_soak.max(self.after.unwrap_or_default()) {
            let soak = format_duration(self.least_soak);
            return Some(format!(
                "the query reaches back for {soak}, so each cluster soaks for that long; shorten \
                 its range, or set `soak` to that time"
            ));
        }

        let is_short = stage.soak.unwrap_or_default() < DEFAULT_SCRAPE_INTERVAL;
        if is_short && self.after.is_none() && self.least_soak.is_zero() {
            return Some(
                "the query has no range, so the check can pass before the metrics show the new \
                 version; set `after`, or a `soak` of at least 1m"
                    .into(),
            );
        }
        None
    }
}

/// Reports whether a selector has `{{args.x}}`, `$cluster` or `${cluster}`. In a regular
/// expression, no name can follow the `$` of its end.
fn has_foreign_variable(selector: &str) -> bool {
    let rest = selector.replace("${{", "");
    let begins_name = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphabetic() || "_{".contains(first))
    };
    rest.contains("{{") || rest.split('$').skip(1).any(begins_name)
}

#[cfg(test)]
mod tests {
    use crate::{budget::Budget, fleet::Fleet};

    const SERVICE: &str = "{service: 'm/p:9090'}";
    const URL: &str = "{url: 'http://m.test'}";

    /// Returns the soak of the canary in seconds, and the warnings or problems.
    fn read(prometheus: &str, stage: &str, check: &str) -> (i64, Vec<String>) {
        let text = format!(
            "{{clusters: [{{name: a, labels: {{ring: canary}}}}, {{name: b}}], prometheus: \
             {prometheus}, stages: [{{name: canary, select: ring=canary, checks: [{{name: c, max: \
             1, {check}}}], {stage}}}, {{name: rest}}]}}"
        );
        let fleet = match Fleet::read("fleet.yaml", text.as_bytes(), &Budget::of_document(0)) {
            Ok(fleet) => fleet,
            Err(invalid) => {
                let problems = invalid.into_problems().into_iter();
                return (0, problems.map(|found| format!("refused: {}", found.message)).collect());
            }
        };
        let soak = fleet.strategy(&["a".into()]).unwrap().stages[0].soak.unwrap();
        (soak.seconds, fleet.doubts().into_iter().map(|warning| warning.message).collect())
    }

    fn assert_warns(warnings: &[String], wanted: &str, check: &str) {
        assert_eq!(warnings.len(), usize::from(!wanted.is_empty()), "{check}: {warnings:?}");
        assert!(warnings.concat().contains(wanted), "{check}: {warnings:?}");
    }

    #[test]
    fn query_that_does_not_select_its_cluster_is_a_warning() {
        for (prometheus, query, wanted) in [
            (SERVICE, "x", ""),
            (URL, "x", "selects none of them"),
            (URL, r#"x{c="b"}"#, "selects none of them"),
            (URL, r#"x{c="a"}"#, ""),
            (URL, r#"x{c="${{ cluster.name }}", d=~"(e|f)$"}"#, ""),
            (
                URL,
                r#"x{c="{{args.cluster}}"}"#,
                "refused: the query has a variable of another tool",
            ),
            (SERVICE, r#"x{c=~"$cluster"}"#, "refused: the query has a variable of another tool"),
            (SERVICE, r#"x{c="${cluster}"}"#, "refused: the query has a variable of another tool"),
            (SERVICE, r#"label_replace(x, "a", "$name", "b", "(?P<name>.*)")"#, ""),
        ] {
            let (_, warnings) = read(prometheus, "soak: 5m", &format!("query: '{query}'"));
            assert_warns(&warnings, wanted, query);
        }
    }

    #[test]
    fn soak_covers_the_window_of_a_query_and_a_surprising_time_is_a_warning() {
        for (stage, check, seconds, wanted) in [
            ("", "query: x", 1, "has no range"),
            ("soak: 5s", "query: x", 5, "has no range"),
            ("soak: 1m", "query: x", 60, ""),
            ("soak: 5s", "query: x, after: 30s", 30, ""),
            ("", "query: 'rate(x[5m])'", 300, ""),
            ("", "query: 'rate(x[5m] offset 1m)'", 360, ""),
            ("", "query: 'rate(x[7d])'", 604_800, "back for 7days"),
            ("soak: 10m", "query: 'rate(x[1m] offset 1h)'", 3660, "back for 1h 1m"),
            ("soak: 1m", "query: 'rate(x[5m])', after: 10s", 300, "back for 5m"),
            (
                "soak: 10m",
                "query: 'rate(x[7d])', after: 5m",
                0,
                "refused: the query reaches back further",
            ),
            ("soak: 10m", "query: 'rate(x[5m]) / rate(x[7d])', after: 5m", 600, ""),
        ] {
            let (soak, warnings) = read(SERVICE, stage, check);
            assert_eq!(soak, seconds, "{check}");
            assert_warns(&warnings, wanted, check);
        }
    }
}

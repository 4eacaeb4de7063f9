//! Lays out the plot of one check of a stage: a line for each cluster, with the check's value over
//! the time since the cluster's deployment began. The template draws the result as SVG.
//!
//! A dry run can be days before the change, and a recheck days after it. On the same time axis they
//! would squeeze the soak into a point, so their values stand in columns at the sides:
//!
//! ```text
//!         LEFT  DRY_RUNS  CHANGE          END_OF_SOAK  RECHECKS  RIGHT
//! TOP       |      o        |      o---o       o          o        |
//! BOTTOM    |      o        |  o--o                       o        |
//! NO_VALUE                                 o
//! ```

use std::{collections::BTreeMap, ops::Range, time::Duration};

use itertools::Itertools as _;
use switchyard_proto::v1::{CheckResult, PlannedCheck};

use super::timeline::ticks;
use crate::view::{
    checks::{number, tone},
    names::since_1970,
    phases::{CheckTrigger, ClusterHistory},
    states::Tone,
};

// Coordinates in the SVG picture, which is 560 wide and 180 high. As usual in SVG, y grows
// downwards.

/// The x of the left edge of the plot's area.
pub(super) const LEFT: f64 = 60.0;
/// The x of the column with the results of dry runs.
pub(super) const DRY_RUNS: f64 = 84.0;
/// The x at which the time axis starts, which is the moment when a cluster's deployment began.
pub(super) const CHANGE: f64 = 108.0;
/// The x at which the time axis ends, with the latest result of any soak.
const END_OF_SOAK: f64 = 500.0;
/// The x of the column with the results of rechecks.
pub(super) const RECHECKS: f64 = 532.0;
/// The x of the right edge of the plot's area.
pub(super) const RIGHT: f64 = 556.0;
/// The y of the upper edge of the plot's area.
pub(super) const TOP: f64 = 18.0;
/// The y of the lower edge of the plot's area.
const BOTTOM: f64 = 142.0;
/// The y of the row below the area, for results that have no value.
pub(super) const NO_VALUE: f64 = 152.0;
/// Room above the highest value and below the lowest, so that what lies beyond a bound can be seen.
const PADDING: f64 = 12.0;
/// Least distance between two labels of the vertical axis.
const LABEL_HEIGHT: f64 = 12.0;

pub(super) struct Plot {
    /// The x and the text of each label of the time axis.
    pub(super) ticks: Vec<(f64, String)>,
    /// The y and the text of each label of the vertical axis. The check's bounds come first.
    pub(super) labels: Vec<(f64, String)>,
    /// The ranges of y in which a value fails the check.
    pub(super) out_of_bounds: Vec<Range<f64>>,
    /// One series for each cluster. Series with a failure come last, so that they are drawn on top.
    pub(super) series: Vec<Series>,
    pub(super) has_rechecks: bool,
    /// Whether any result has no value, and so stands in the row at [`NO_VALUE`].
    pub(super) lacks_values: bool,
}

/// The results of one cluster.
pub(super) struct Series {
    /// The cluster's name and all of its values.
    pub(super) title: String,
    /// The tone of the cluster's worst result with the new version.
    pub(super) tone: Tone,
    /// The SVG path that connects the values of a soak.
    pub(super) line: String,
    /// For each tone, an SVG path with a dot for each result. A dot is a segment of length zero.
    pub(super) dots: BTreeMap<Tone, String>,
}

/// One result of the check on one cluster.
struct Point<'a> {
    trigger: CheckTrigger,
    /// The time from the start of the deployment to the result; zero outside a soak.
    since_change: Duration,
    result: &'a CheckResult,
}

/// The ranges of the two axes, which turn times and values into coordinates.
struct Axes {
    /// The time that the horizontal axis spans.
    length: Duration,
    /// The lowest and the highest finite number among the values and the check's bounds.
    lowest: f64,
    highest: f64,
}

/// Returns the plot of a check, or `None` if the check has no result yet. `clusters` has the name
/// and the history of each cluster of the stage.
pub(super) fn of(check: &PlannedCheck, clusters: &[(&str, &ClusterHistory)]) -> Option<Plot> {
    let mut by_cluster: Vec<_> =
        clusters.iter().map(|(name, history)| (*name, points(check, history))).collect();
    by_cluster.retain(|(_, points)| !points.is_empty());

    let all_points = by_cluster.iter().flat_map(|(_, points)| points);
    let axes = Axes::fit(check, all_points.clone())?;
    let labels = label_values(check, &axes);
    let above = check.max.map(|max| TOP..axes.y(max));
    let below = check.min.map(|min| axes.y(min)..BOTTOM);

    let mut series: Vec<_> =
        by_cluster.iter().map(|(name, points)| series(name, points, &axes)).collect();
    series.sort_by_key(|series| std::cmp::Reverse(series.tone));

    Some(Plot {
        // The tick at zero is skipped, since the template labels the moment of the change itself.
        ticks: ticks(axes.length)
            .into_iter()
            .skip(1)
            .map(|(at, text)| (axes.x(at), text))
            .collect(),
        labels,
        out_of_bounds: above.into_iter().chain(below).collect(),
        series,
        has_rechecks: all_points.clone().any(|point| point.trigger == CheckTrigger::Recheck),
        lacks_values: all_points.clone().any(|point| point.result.value.is_none()),
    })
}

/// Returns the labels of the vertical axis: the check's bounds, and then the extreme values. A
/// label that would overlap an earlier label is left out.
fn label_values(check: &PlannedCheck, axes: &Axes) -> Vec<(f64, String)> {
    let mut labels = Vec::<(f64, String)>::new();
    for value in check.min.into_iter().chain(check.max).chain([axes.lowest, axes.highest]) {
        if labels.iter().all(|(taken, _)| (taken - axes.y(value)).abs() >= LABEL_HEIGHT) {
            labels.push((axes.y(value), number(value)));
        }
    }
    labels
}

/// Returns the results of a check on one cluster, oldest first.
fn points<'a>(check: &PlannedCheck, history: &'a ClusterHistory) -> Vec<Point<'a>> {
    let results = history.results.iter().filter(|(_, result)| result.name == check.name);
    results.map(|(trigger, result)| Point::new(*trigger, result, history)).collect()
}

/// Draws the points of the cluster with this name.
fn series(name: &str, points: &[Point<'_>], axes: &Axes) -> Series {
    let mut line = String::new();
    let mut dots = BTreeMap::<Tone, String>::new();
    // The soak that the end of the line belongs to, or `None` if the line is interrupted. Only
    // consecutive values of one soak are connected, so a gap in the data is a gap in the line.
    let mut soak_of_line = None;
    for Point { trigger, since_change, result } in points {
        let x = match trigger {
            CheckTrigger::DryRun => DRY_RUNS,
            CheckTrigger::Soak(_) => axes.x(*since_change),
            CheckTrigger::Recheck => RECHECKS,
        };
        let y = result.value.map_or(NO_VALUE, |value| axes.y(value));
        *dots.entry(tone(result.state())).or_default() += &format!("M{x} {y}h0");

        if matches!(trigger, CheckTrigger::Soak(_)) && result.value.is_some() {
            // In an SVG path, `L` draws a line to a point, and `M` moves there without drawing.
            let command = if soak_of_line == Some(trigger) { 'L' } else { 'M' };
            line += &format!("{command}{x} {y}");
            soak_of_line = Some(trigger);
        } else {
            soak_of_line = None;
        }
    }

    let values =
        points.iter().map(|point| point.result.value.map_or("no value".into(), number)).join(", ");
    let with_new_version = points.iter().filter(|point| point.trigger != CheckTrigger::DryRun);
    let tone = with_new_version.map(|point| tone(point.result.state())).min().unwrap_or(Tone::Idle);
    Series { title: format!("{name}: {values}"), tone, line, dots }
}

impl<'a> Point<'a> {
    fn new(trigger: CheckTrigger, result: &'a CheckResult, history: &ClusterHistory) -> Self {
        let since_change = match trigger {
            CheckTrigger::Soak(deployment) => since_1970(result.time)
                .unwrap_or_default()
                .saturating_sub(history.phases[deployment].began),
            CheckTrigger::DryRun | CheckTrigger::Recheck => Duration::ZERO,
        };
        Self { trigger, since_change, result }
    }
}

impl Axes {
    /// Returns axes that span all points and the check's bounds; `None` if there is no point, or no
    /// finite number.
    fn fit<'a>(
        check: &PlannedCheck,
        points: impl Iterator<Item = &'a Point<'a>> + Clone,
    ) -> Option<Self> {
        let length = points.clone().map(|point| point.since_change).max()?;

        let values = points.filter_map(|point| point.result.value);
        let finite = values.chain(check.min).chain(check.max).filter(|value| value.is_finite());
        let lowest = finite.clone().reduce(f64::min)?;
        let highest = finite.reduce(f64::max)?;
        Some(Self { length, lowest, highest })
    }

    /// Returns the x of a time since the change.
    fn x(&self, since_change: Duration) -> f64 {
        let share =
            if self.length.is_zero() { 0.0 } else { since_change.div_duration_f64(self.length) };
        (CHANGE + share * (END_OF_SOAK - CHANGE)).round()
    }

    /// Returns the y of a value. An infinite value lies on the edge of the plot's area.
    fn y(&self, value: f64) -> f64 {
        // Each number is halved first, so that the difference of two large numbers stays finite.
        let share = (value / 2.0 - self.lowest / 2.0) / (self.highest / 2.0 - self.lowest / 2.0);
        // The share is 0/0 if all values equal the bound. They are drawn in the middle then.
        let share = if share.is_nan() { 0.5 } else { share };
        (BOTTOM - PADDING - share * (BOTTOM - TOP - 2.0 * PADDING)).clamp(TOP, BOTTOM).round()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_proto::v1::RolloutClusterState;

    use super::*;
    use crate::view::phases::tests::Story;

    fn check() -> PlannedCheck {
        PlannedCheck { name: "errors".into(), max: Some(1.0), ..Default::default() }
    }

    /// Returns a cluster whose deployment begins at this second, and which has one value every ten
    /// seconds after it.
    fn soaked(change: u64, values: &[Option<f64>]) -> Story {
        let mut story = Story::default();
        story
            .enters(0, RolloutClusterState::Checking)
            .measures(1, Some(0.0))
            .lists("dry")
            .enters(change, RolloutClusterState::Deploying);
        story.lists("deploy").enters(change + 1, RolloutClusterState::Soaking);
        for (value, number) in values.iter().zip(1..) {
            story.measures(change + 10 * number, *value);
        }
        story
    }

    #[test]
    fn clusters_are_aligned_at_their_change_and_missing_data_breaks_the_line() {
        let early = soaked(100, &[Some(0.0), Some(1.0), None, Some(2.0)]);
        let mut late = soaked(90_000, &[Some(0.0), Some(1.0)]);
        late.enters(90_021, RolloutClusterState::Passed).measures(500_000, Some(1.0));

        let plot = of(&check(), &[("early", &early.history), ("late", &late.history)]).unwrap();

        let [late, early] = &plot.series[..] else { panic!("each cluster has a series") };
        assert_eq!((early.title.as_str(), early.tone), ("early: 0, 0, 1, no value, 2", Tone::Bad));
        assert_eq!([&early.line, &late.line], ["M206 130L304 80M500 30", "M206 130L304 80"]);
        assert_eq!(
            [&early.dots[&Tone::Bad], &early.dots[&Tone::Warn]],
            ["M500 30h0", "M402 152h0"]
        );
        assert_eq!(late.dots[&Tone::Good], "M84 130h0M206 130h0M304 80h0M532 80h0");
        assert_eq!(plot.labels, [(80.0, "1".into()), (130.0, "0".into()), (30.0, "2".into())]);
        assert_eq!(plot.out_of_bounds.first(), Some(&(TOP..80.0)));
        assert!(plot.has_rechecks && plot.lacks_values);
        assert!(of(&check(), &[("waiting", &ClusterHistory::default())]).is_none());
    }

    proptest! {
        #[test]
        fn any_value_is_drawn_inside_the_picture_and_on_its_side_of_the_bound(
            values in prop::collection::vec(
                prop::num::f64::ANY.prop_filter("results have no NaN", |value| !value.is_nan()),
                1..4,
            ),
        ) {
            let story = soaked(10, &Vec::from_iter(values.iter().copied().map(Some)));
            let plot = of(&check(), &[("cluster", &story.history)]).unwrap();
            let bound = plot.out_of_bounds[0].end;
            for (tone, dots) in &plot.series[0].dots {
                let side = if *tone == Tone::Bad { TOP..=bound } else { bound..=BOTTOM };
                for dot in dots.split_terminator("h0") {
                    let y: f64 = dot.split_once(' ').unwrap().1.parse().unwrap();
                    prop_assert!(side.contains(&y), "{dot} is not in {side:?}");
                }
            }
            prop_assert!(plot.labels.iter().all(|(_, text)| text.len() <= 11), "{:?}", plot.labels);
        }
    }
}

//! One check of a stage as a plot: a line for each cluster, over the time since its deployment
//! began.
//!
//! A dry run can be days before the change, and a recheck days after it. Their values stand in
//! columns at the sides, since they would squeeze the soak into a point.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use switchyard_proto::v1::{CheckResult, PlannedCheck};

use super::timeline::ticks;
use crate::model::{
    checks::{number, tone},
    names::since_1970,
    phases::{CheckTrigger, ClusterHistory},
    states::Tone,
};

/// Positions in the picture, which is 560 wide and 180 high.
pub(super) const LEFT: f64 = 60.0;
pub(super) const DRY_RUNS: f64 = 84.0;
pub(super) const CHANGE: f64 = 108.0;
pub(super) const END_OF_SOAK: f64 = 500.0;
pub(super) const RECHECKS: f64 = 532.0;
pub(super) const RIGHT: f64 = 556.0;
pub(super) const TOP: f64 = 18.0;
pub(super) const BOTTOM: f64 = 142.0;
pub(super) const NO_VALUE: f64 = 152.0;
/// Room above the highest value and below the lowest, so that what lies beyond a bound can be seen.
const PADDING: f64 = 12.0;
/// Least distance between two labels of the vertical axis.
const LABEL_HEIGHT: f64 = 12.0;

pub(super) struct Plot {
    /// Position and text of the labels of time.
    pub(super) ticks: Vec<(f64, String)>,
    /// Position and text of the labels of values, the bounds first.
    pub(super) labels: Vec<(f64, String)>,
    /// The positions of the values that fail.
    pub(super) out_of_bounds: Vec<Range<f64>>,
    /// Those with a failure come last, so that they are drawn on top.
    pub(super) series: Vec<Series>,
    pub(super) has_rechecks: bool,
    pub(super) lacks_values: bool,
}

/// The results of one cluster.
pub(super) struct Series {
    pub(super) title: String,
    /// That of its worst result with the new version.
    pub(super) tone: Tone,
    /// SVG paths: the line, and the dots of each tone.
    pub(super) line: String,
    pub(super) dots: BTreeMap<Tone, String>,
}

struct Point<'a> {
    trigger: CheckTrigger,
    /// Zero outside a soak.
    since_change: Duration,
    result: &'a CheckResult,
}

struct Axes {
    length: Duration,
    lowest: f64,
    highest: f64,
}

/// `clusters` has the name and the history of each. Returns `None` if the check has no result yet.
pub(super) fn of(check: &PlannedCheck, clusters: &[(&str, &ClusterHistory)]) -> Option<Plot> {
    let mut by_cluster: Vec<_> =
        clusters.iter().map(|(name, history)| (*name, points(check, history))).collect();
    by_cluster.retain(|(_, points)| !points.is_empty());
    let all = || by_cluster.iter().flat_map(|(_, points)| points);
    let length = all().map(|point| point.since_change).max()?;
    let bounds = || [check.min, check.max].into_iter().flatten();
    let finite = || {
        all()
            .filter_map(|point| point.result.value)
            .chain(bounds())
            .filter(|value| value.is_finite())
    };
    let axes =
        Axes { length, lowest: finite().reduce(f64::min)?, highest: finite().reduce(f64::max)? };

    let mut labels = Vec::<(f64, String)>::new();
    for value in bounds().chain([axes.lowest, axes.highest]) {
        if labels.iter().all(|(taken, _)| (taken - axes.y(value)).abs() >= LABEL_HEIGHT) {
            labels.push((axes.y(value), number(value)));
        }
    }
    let above = check.max.map(|max| TOP..axes.y(max));
    let below = check.min.map(|min| axes.y(min)..BOTTOM);
    let mut series: Vec<_> =
        by_cluster.iter().map(|(name, points)| series(name, points, &axes)).collect();
    series.sort_by_key(|series| std::cmp::Reverse(series.tone));
    Some(Plot {
        // The first tick is the change, which has its own mark.
        ticks: ticks(length).into_iter().skip(1).map(|(at, text)| (axes.x(at), text)).collect(),
        labels,
        out_of_bounds: above.into_iter().chain(below).collect(),
        series,
        has_rechecks: all().any(|point| point.trigger == CheckTrigger::Recheck),
        lacks_values: all().any(|point| point.result.value.is_none()),
    })
}

fn points<'a>(check: &PlannedCheck, history: &'a ClusterHistory) -> Vec<Point<'a>> {
    let point = |(trigger, result): &'a (CheckTrigger, CheckResult)| {
        let since_change = match trigger {
            CheckTrigger::Soak(deployment) => since_1970(result.time)
                .unwrap_or_default()
                .saturating_sub(history.phases[*deployment].began),
            CheckTrigger::DryRun | CheckTrigger::Recheck => Duration::ZERO,
        };
        Point { trigger: *trigger, since_change, result }
    };
    history.results.iter().filter(|(_, result)| result.name == check.name).map(point).collect()
}

fn series(name: &str, points: &[Point<'_>], axes: &Axes) -> Series {
    let mut line = String::new();
    let mut dots = BTreeMap::<Tone, String>::new();
    // The soak that the last point of the line belongs to. A gap in the data is a gap in the line.
    let mut drawn = None;
    for Point { trigger, since_change, result } in points {
        let x = match trigger {
            CheckTrigger::DryRun => DRY_RUNS,
            CheckTrigger::Soak(_) => axes.x(*since_change),
            CheckTrigger::Recheck => RECHECKS,
        };
        let y = result.value.map_or(NO_VALUE, |value| axes.y(value));
        *dots.entry(tone(result.state())).or_default() += &format!("M{x} {y}h0");
        if matches!(trigger, CheckTrigger::Soak(_)) && result.value.is_some() {
            let command = if drawn == Some(trigger) { 'L' } else { 'M' };
            line += &format!("{command}{x} {y}");
            drawn = Some(trigger);
        } else {
            drawn = None;
        }
    }
    let values: Vec<_> =
        points.iter().map(|point| point.result.value.map_or("no value".into(), number)).collect();
    let with_new_version = points.iter().filter(|point| point.trigger != CheckTrigger::DryRun);
    let tone = with_new_version.map(|point| tone(point.result.state())).min().unwrap_or(Tone::Idle);
    Series { title: format!("{name}: {}", values.join(", ")), tone, line, dots }
}

impl Axes {
    fn x(&self, since_change: Duration) -> f64 {
        let share =
            if self.length.is_zero() { 0.0 } else { since_change.div_duration_f64(self.length) };
        (CHANGE + share * (END_OF_SOAK - CHANGE)).round()
    }

    /// An infinite value lies on the edge.
    fn y(&self, value: f64) -> f64 {
        // The halves keep the difference of two large values finite.
        let share = (value / 2.0 - self.lowest / 2.0) / (self.highest / 2.0 - self.lowest / 2.0);
        // The share is 0/0 if all values equal the bound.
        let share = if share.is_nan() { 0.5 } else { share };
        (BOTTOM - PADDING - share * (BOTTOM - TOP - 2.0 * PADDING)).clamp(TOP, BOTTOM).round()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_proto::v1::RolloutClusterState as State;

    use super::*;
    use crate::model::phases::tests::Story;

    fn check() -> PlannedCheck {
        PlannedCheck { name: "errors".into(), max: Some(1.0), ..Default::default() }
    }

    /// Returns a cluster whose deployment begins at this second, and which has one value every ten
    /// seconds after it.
    fn soaked(change: u64, values: &[Option<f64>]) -> Story {
        let mut story = Story::default();
        story
            .enters(0, State::Checking)
            .measures(1, Some(0.0))
            .lists("dry")
            .enters(change, State::Deploying);
        story.lists("deploy").enters(change + 1, State::Soaking);
        for (value, number) in values.iter().zip(1..) {
            story.measures(change + 10 * number, *value);
        }
        story
    }

    #[test]
    fn clusters_are_aligned_at_their_change_and_missing_data_breaks_the_line() {
        let early = soaked(100, &[Some(0.0), Some(1.0), None, Some(2.0)]);
        let mut late = soaked(90_000, &[Some(0.0), Some(1.0)]);
        late.enters(90_021, State::Passed).measures(500_000, Some(1.0));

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

//! When each component was worked on, target by target.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range, time::Duration};

use crate::view::{
    run::Run,
    states::{StateLabel, Tone},
};

/// A target with more bars than this shows only the notable ones at first.
const MAX_OPEN: usize = 40;
/// Number of the slowest bars that are notable.
const SLOWEST: usize = 8;
/// Maximum number of lines in an overview, which has fewer rows of pixels than that.
const OVERVIEW_LINES: usize = 500;

pub(super) struct Timeline {
    /// The position of each label of the time axis, in percent, and its text.
    pub(super) ticks: Vec<(f64, String)>,
    pub(super) targets: Vec<TimelineTarget>,
    pub(super) critical_path: Vec<usize>,
}

pub(super) struct TimelineTarget {
    pub(super) name: String,
    pub(super) bars: Vec<Bar>,
    pub(super) folded: Vec<Bar>,
    /// The number of bars, with those that the page leaves out.
    pub(super) count: usize,
    /// SVG path with a line for each bar, or for evenly spread ones, 100 wide and high.
    pub(super) overview: String,
}

pub(super) struct Bar {
    pub(super) component: usize,
    pub(super) state: StateLabel,
    /// The start of the bar, in percent of the run's length, like `width`.
    pub(super) left: f64,
    pub(super) width: f64,
    pub(super) took: Duration,
}

impl Bar {
    pub(super) fn time(&self) -> String {
        time(self.took)
    }
}

/// Returns the timeline of the components that are `wanted`, by their positions. Each target has at
/// most `most` open bars, and as many folded ones.
pub(super) fn of(run: &Run, wanted: impl Fn(usize) -> bool, most: usize) -> Timeline {
    let length = run.length.max(Duration::from_millis(1));
    let mut bars = BTreeMap::<&str, Vec<Bar>>::new();
    for (ix, component) in run.components.iter().enumerate().filter(|(ix, _)| wanted(*ix)) {
        for (&target, unit) in &component.units {
            let took = unit.result.elapsed.and_then(|elapsed| Duration::try_from(elapsed).ok());
            let Some((ended, took)) = unit.ended.zip(took) else { continue };
            let width = to_percent(took.min(ended), length).max(0.3);
            let left = to_percent(ended.saturating_sub(took), length).min(100.0 - width);
            let state = StateLabel::of_target(unit.result);
            bars.entry(target).or_default().push(Bar { component: ix, state, left, width, took });
        }
    }

    let ticks = ticks(length).into_iter().map(|(at, text)| (to_percent(at, length), text));
    Timeline {
        ticks: ticks.filter(|(at, _)| *at < 95.0).collect(),
        targets: bars.into_iter().map(|(name, bars)| target(run, name, bars, most)).collect(),
        critical_path: run
            .summary
            .iter()
            .flat_map(|summary| &summary.critical_path)
            .filter_map(|id| run.position(id))
            .collect(),
    }
}

/// Returns a time as a percentage of `length`, with two decimals.
fn to_percent(time: Duration, length: Duration) -> f64 {
    (time.div_duration_f64(length) * 1e4).round() / 100.0
}

fn target(run: &Run, name: &str, mut bars: Vec<Bar>, most: usize) -> TimelineTarget {
    let count = bars.len();
    bars.sort_by(|a, b| a.left.total_cmp(&b.left));
    if bars.len() <= MAX_OPEN {
        return TimelineTarget {
            name: name.into(),
            bars,
            folded: Vec::new(),
            count,
            overview: String::new(),
        };
    }

    let lines = bars.iter().enumerate().step_by(count.div_ceil(OVERVIEW_LINES)).map(|(ix, bar)| {
        format!("M{:.2} {:.1}h{}", bar.left, 100.0 * ix as f64 / bars.len() as f64, bar.width)
    });
    let overview = lines.collect();

    let mut slowest: Vec<_> = bars.iter().map(|bar| (Reverse(bar.took), bar.component)).collect();
    slowest.sort_unstable();
    let (mut bars, mut folded): (Vec<_>, Vec<_>) = bars.into_iter().partition(|bar| {
        run.components[bar.component].is_critical
            || bar.state.tone == Tone::Bad
            || (Reverse(bar.took), bar.component) < slowest[SLOWEST]
    });
    bars.truncate(most);
    folded.truncate(most);
    TimelineTarget { name: name.into(), bars, folded, count, overview }
}

/// Returns at most eight round times from zero to below `length`, each with its text.
pub(super) fn ticks(length: Duration) -> Vec<(Duration, String)> {
    let steps = list_round_numbers(0..4).map(Duration::from_millis);
    let steps = steps.chain([10, 15, 30, 60, 120, 300, 600, 900, 1800].map(Duration::from_secs));
    let mut steps = steps.chain(list_round_numbers(0..8).map(Duration::from_hours));
    let step = steps.find(|step| *step * 8 >= length).unwrap_or(length);

    let times = (0..8).filter_map(|ix| step.checked_mul(ix)).filter(|at| *at < length);
    times.map(|at| (at, if at.is_zero() { "0".into() } else { time(at) })).collect()
}

/// Returns 1, 2 and 5 times each of these powers of ten.
fn list_round_numbers(powers: Range<u32>) -> impl Iterator<Item = u64> {
    powers.flat_map(|power| [1, 2, 5].map(|factor| factor * 10u64.pow(power)))
}

/// Formats a length of time.
pub(super) fn time(time: Duration) -> String {
    let seconds = time.as_secs();
    match time.as_millis() {
        0 => "<1 ms".into(),
        millis @ 1..1000 => format!("{millis} ms"),
        1000..60_000 => format!("{} s", (time.as_secs_f64() * 10.0).round() / 10.0),
        60_000..3_600_000 => append_unit(format!("{} min", seconds / 60), seconds % 60, "s"),
        _ => append_unit(format!("{} h", seconds / 3600), seconds / 60 % 60, "min"),
    }
}

/// Appends an amount of a smaller unit to a time, unless the amount is zero.
fn append_unit(large: String, small: u64, unit: &str) -> String {
    match small {
        0 => large,
        _ => format!("{large} {small} {unit}"),
    }
}

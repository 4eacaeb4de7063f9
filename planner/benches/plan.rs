//! Measures the time and memory of planning: a chain, a fan and a layered design.
//!
//! Goals (release build): 10,000 components in under 100 ms, 100,000 in under 1 s, linear growth,
//! and a peak memory under ten times the document. Run with `cargo bench -p switchyard-planner`.
//! Add `-- json/chain` to run only a part, or `-- --once 'json/chain/10000$'` to plan once and do
//! nothing else, for profiling.

use std::fmt::Write as _;
use std::fs;
use std::hint::black_box;
use std::time::{Duration, Instant};

use switchyard_planner::budget::Budget;
use switchyard_planner::convert::{Intake, Parts};
use switchyard_planner::document::Limits;
use switchyard_planner::registry::{Layers, Registry};
use switchyard_proto::v1;

/// The same allocator as in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Clone, Copy)]
enum Shape {
    Chain,
    Fan,
    Layered,
}

const SHAPES: [(&str, Shape); 3] =
    [("chain", Shape::Chain), ("fan", Shape::Fan), ("layered", Shape::Layered)];
const SIZES: [usize; 3] = [1_000, 10_000, 100_000];
/// Each design is planned at least this often, and for at least this long.
const LEAST_ROUNDS: usize = 10;
const LEAST_TIME: Duration = Duration::from_secs(2);

impl Shape {
    /// Returns the dependencies of component `number`. Layers have ten components, each of which
    /// depends on three in the layer before.
    fn depends_on(self, number: usize) -> Vec<usize> {
        match self {
            Self::Chain => number.checked_sub(1).into_iter().collect(),
            Self::Fan => (number > 0).then_some(0).into_iter().collect(),
            Self::Layered if number < 10 => Vec::new(),
            Self::Layered => {
                (0..3).map(|k| number / 10 * 10 - 10 + (number + k * 3) % 10).collect()
            }
        }
    }
}

/// Writes a design as Meshery does, on one line.
fn json(shape: Shape, size: usize) -> String {
    let mut text = String::from(
        r#"{"id":"7d0f2f4e-3f0e-4f3b-9a52-0b4a51f6d001","name":"Bench","schemaVersion":"designs.meshery.io/v1beta3","version":"0.0.1","components":["#,
    );
    for number in 0..size {
        let names: Vec<_> =
            shape.depends_on(number).iter().map(|other| format!("\"c-{other}\"")).collect();
        let comma = if number == 0 { "" } else { "," };
        let names = names.join(",");
        let _ = write!(
            text,
            r#"{comma}{{"id":"00000000-0000-4000-8000-{number:012}","schemaVersion":"components.meshery.io/v1beta2","version":"v1.0.0","displayName":"c-{number}","component":{{"kind":"ConfigMap","version":"v1","schema":""}},"model":null,"modelReference":{{"name":"kubernetes","model":{{"version":"v1.32.0"}}}},"metadata":{{"isAnnotation":false,"isNamespaced":true,"dependsOn":[{names}]}},"configuration":{{"metadata":{{"namespace":"shop","labels":{{"app":"bench"}}}},"data":{{"colour":"blue"}}}}}}"#
        );
    }
    text.push_str("]}");
    text
}

fn yaml(shape: Shape, size: usize) -> String {
    let mut text = String::from(
        "id: 7d0f2f4e-3f0e-4f3b-9a52-0b4a51f6d001\nname: Bench\n\
         schemaVersion: designs.meshery.io/v1beta3\nversion: 0.0.1\ncomponents:\n",
    );
    for number in 0..size {
        let _ = write!(
            text,
            "- id: 00000000-0000-4000-8000-{number:012}\n  displayName: c-{number}\n  \
             component:\n    kind: ConfigMap\n    version: v1\n  modelReference:\n    \
             name: kubernetes\n    model:\n      version: v1.32.0\n  metadata:\n    \
             isAnnotation: false\n    dependsOn:\n"
        );
        for other in shape.depends_on(number) {
            let _ = writeln!(text, "    - c-{other}");
        }
        text.push_str(
            "  configuration:\n    metadata:\n      namespace: shop\n      labels:\n        \
             app: bench\n    data:\n      colour: blue\n",
        );
    }
    text
}

fn request(text: &str) -> v1::PlanRequest {
    let source = v1::design::Source::Document(text.to_owned());
    v1::PlanRequest {
        design: Some(v1::Design { source: Some(source) }),
        clusters: vec!["east".into()],
        ..Default::default()
    }
}

/// Plans a decoded request and returns the parts of the response, digest included.
fn parts(request: v1::PlanRequest, registry: &Registry) -> Parts {
    let budget = Budget::of_document(256 << 20);
    let limits = Limits::for_bytes(256 << 20);
    let mut intake = Intake::new(request, limits, &budget).expect("a request");

    let planned = intake.plan(Layers { request: None, own: registry }, &budget).expect("a plan");
    Parts::new(intake.messages(planned), String::new())
}

/// Returns name and text of each design whose name contains `filter`, the smaller ones of a format
/// first.
fn designs(filter: &str) -> impl Iterator<Item = (String, String)> {
    let mut chosen = Vec::new();
    for (format, write) in [("json", json as fn(Shape, usize) -> String), ("yaml", yaml)] {
        for size in SIZES {
            for (shape_name, shape) in SHAPES {
                let name = format!("{format}/{shape_name}/{size}");
                // `$` marks the end: `json/chain/10000$` does not match 100,000.
                if format!("{name}$").contains(filter) {
                    chosen.push((name, write, shape, size));
                }
            }
        }
    }
    chosen.into_iter().map(|(name, write, shape, size)| (name, write(shape, size)))
}

/// Plans each design repeatedly, and prints the times.
fn repeatedly(filter: &str) {
    let registry = Registry::builtin();
    for (name, text) in designs(filter) {
        let measure = || {
            let request = request(&text);
            let start = Instant::now();
            let made = black_box(parts(request, &registry));
            let took = start.elapsed();
            drop(made);
            took
        };
        // The first round fills the allocator's and the processor's caches.
        measure();
        let mut times = Vec::new();
        while times.len() < LEAST_ROUNDS || times.iter().sum::<Duration>() < LEAST_TIME {
            times.push(measure());
        }
        times.sort();
        let rounds = times.len();
        let mean = times.iter().sum::<Duration>() / rounds as u32;
        println!(
            "{name}: mean {mean:.1?}, from {:.1?} to {:.1?} in {rounds} rounds",
            times[0],
            times[rounds - 1]
        );
    }
}

/// Returns the peak memory of the process in KiB since the last reset.
fn peak() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default();
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).unwrap_or_default()
}

/// Returns the CPU time of this thread. Unlike wall-clock time, it does not depend on how busy the
/// machine is.
fn processor() -> Duration {
    let stat = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(
        stat.split_whitespace().next().and_then(|nanos| nanos.parse().ok()).unwrap_or_default(),
    )
}

fn once(filter: &str) {
    let registry = Registry::builtin();
    // The allocator reuses freed memory for the next size, so the sizes have to be in ascending
    // order.
    for (name, text) in designs(filter) {
        let request = request(&text);
        let _ = fs::write("/proc/self/clear_refs", "5");
        let memory_before = peak();
        let start = processor();
        let made = parts(request, &registry);
        let used = peak().saturating_sub(memory_before);
        let took = processor().saturating_sub(start);
        let document = text.len() >> 10;
        println!(
            "once {name}: {took:?} of CPU time, {used} KiB beside a document of {document} KiB, \
             {:.1} times the document in total",
            1.0 + used as f64 / document as f64
        );
        drop(black_box(made));
    }
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let has_flag = |flag: &str| args.iter().any(|arg| arg == flag);
    let filter = args.iter().find(|arg| !arg.starts_with('-')).map_or("", String::as_str);
    once(filter);
    // `cargo test --benches` does not pass `--bench`, and its unoptimised build would take many
    // minutes.
    if has_flag("--bench") && !has_flag("--once") {
        repeatedly(filter);
    }
}

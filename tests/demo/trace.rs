//! The run as one trace.

use std::time::Duration;

use super::{
    screen::{Paint, Screen},
    tree,
    wait::wait,
    world::World,
};
use switchyard_tests::{
    client::PlanParts,
    sandbox::{Span, Trace},
};

/// Limit for the spans to arrive. API servers and etcd send theirs every five seconds.
const ARRIVAL: Duration = Duration::from_secs(90);

/// Prints the trace.
pub(crate) async fn show(
    world: &World,
    plan: &PlanParts,
    screen: &mut Screen,
) -> anyhow::Result<()> {
    screen.heading("The trace")?;
    let with_servers = !world.is_own();
    let with_etcd = world.ground.etcd_is_traced();
    let mut trace = world.receiver.trace.clone();
    let arriving =
        trace.wait_for(|trace| is_whole(trace, plan.steps.len(), with_servers, with_etcd));
    let text = "waiting for the spans; API servers send theirs every five seconds";
    if wait(screen, text, tokio::time::timeout(ARRIVAL, arriving)).await?.is_err() {
        screen.line(screen.paint(Paint::Wary, "  the trace is incomplete:"))?;
    }
    let trace = trace.borrow().clone();
    screen.block(&tree::draw(&trace, screen))?;
    let services: Vec<&str> = trace.services().into_iter().collect();
    screen.line(format!("  {} spans from {}", trace.spans.len(), services.join(", ")))?;
    if with_servers && !with_etcd {
        screen.line(screen.paint(
            Paint::Faint,
            "  etcd has no spans here: it supports tracing from version 3.5 on",
        ))?;
    }
    screen.line(match &world.receiver.jaeger {
        Some(jaeger) => {
            format!(
                "  full trace: {}/api/v3/traces/{}",
                jaeger.query_url(),
                world.receiver.parent.trace_id()
            )
        }
        None => screen.paint(
            Paint::Faint,
            "  with --jaeger, all traces are also stored in a Jaeger that you can query",
        ),
    })?;
    Ok(())
}

/// Reports whether the trace is complete: it has both calls, which end last, the API server's spans
/// below each write (down to etcd if the write created an object), and the adapter's spans below
/// each call to it. etcd's spans arrive last of all.
fn is_whole(trace: &Trace, steps: usize, with_servers: bool, with_etcd: bool) -> bool {
    let calls = ["Plan", "Execute"]
        .iter()
        .all(|call| trace.spans.iter().any(|span| span.name.ends_with(call)));
    let writes: Vec<&Span> = trace.spans.iter().filter(|span| tree::is_write(span)).collect();
    let served = |write: &&Span| {
        let stored = || !with_etcd || trace.of("etcd").any(|span| trace.is_below(span, write));
        trace.children(&write.id).next().is_some() && (!tree::created_object(write) || stored())
    };
    let has_response = |call: &Span| trace.children(&call.id).next().is_some();
    let adapters = trace.spans.iter().filter(|span| tree::is_adapter_call(span)).all(has_response);
    calls
        && adapters
        && (steps == 0 || !writes.is_empty())
        && (!with_servers || writes.iter().all(served))
}

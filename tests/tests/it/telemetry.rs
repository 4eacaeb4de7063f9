//! Traces, logs and metrics.

mod logs;
mod metrics;
mod programs;
mod traces;

//! Metrics of the process itself, collected whenever the metrics are read.

use std::{sync::LazyLock, time::Instant};

use metrics_process::collector::collect;
use opentelemetry::global;
use rustix::time::{ClockId, clock_gettime};

use super::METER;
use crate::tls;

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Registers the instruments.
pub(super) fn show() {
    LazyLock::force(&BEGAN);
    let meter = global::meter(METER);
    meter
        .f64_observable_counter("process.cpu.time")
        .with_description("Processor time used by the process")
        .with_unit("s")
        .with_callback(|seconds| {
            // More exact than `collect`, which counts whole ticks of 10 ms.
            let used = clock_gettime(ClockId::ProcessCPUTime);
            seconds.observe(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9, &[]);
        })
        .build();
    meter
        .u64_observable_gauge("process.memory.usage")
        .with_description("Resident memory of the process")
        .with_unit("By")
        .with_callback(|bytes| {
            if let Some(held) = collect().resident_memory_bytes {
                bytes.observe(held, &[]);
            }
        })
        .build();
    meter
        .u64_observable_gauge("process.unix.file_descriptor.count")
        .with_description("Number of open file descriptors of the process")
        .with_callback(|files| {
            if let Some(open) = collect().open_fds {
                files.observe(open, &[]);
            }
        })
        .build();
    meter
        .f64_observable_gauge("process.uptime")
        .with_description("Time since the process was started")
        .with_unit("s")
        .with_callback(|seconds| seconds.observe(BEGAN.elapsed().as_secs_f64(), &[]))
        .build();
    meter
        .i64_observable_gauge("switchyard.tls.certificate.expiry")
        .with_description("Expiry time of the certificate in --tls-cert, in seconds since 1970")
        .with_unit("s")
        .with_callback(|expiry| {
            if let Some(at) = tls::expiry() {
                expiry.observe(at, &[]);
            }
        })
        .build();
}

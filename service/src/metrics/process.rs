//! Metrics of the process itself, collected whenever the metrics are read.

use std::{fs, sync::LazyLock, time::Instant};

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
            let used = clock_gettime(ClockId::ProcessCPUTime);
            seconds.observe(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9, &[]);
        })
        .build();
    meter
        .u64_observable_gauge("process.memory.usage")
        .with_description("Resident memory of the process")
        .with_unit("By")
        .with_callback(|bytes| {
            if let Some(held) = resident_bytes() {
                bytes.observe(held, &[]);
            }
        })
        .build();
    meter
        .u64_observable_gauge("process.unix.file_descriptor.count")
        .with_description("Number of open file descriptors of the process")
        .with_callback(|files| {
            if let Some(open) = open_files() {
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

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}

fn open_files() -> Option<u64> {
    // Since Linux 6.2, the size of the folder is that number. This also works when no descriptor is left to open the folder.
    match fs::metadata("/proc/self/fd").ok()?.len() {
        0 => Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64),
        count => Some(count),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_and_files_that_the_process_holds_are_counted() {
        let memory = std::hint::black_box(vec![1_u8; 32 << 20]);
        let files: Vec<_> = (0..50).map(|_| fs::File::open("/dev/null").unwrap()).collect();
        assert!((memory.len() as u64..4 << 30).contains(&resident_bytes().unwrap()));
        assert!((files.len() as u64..1_000).contains(&open_files().unwrap()));
    }
}

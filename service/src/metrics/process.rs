//! Metrics of the process itself, collected whenever the metrics are read.

use std::{fs, sync::LazyLock, time::Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::{instruments, tls};

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Registers the instruments.
pub(super) fn show() {
    LazyLock::force(&BEGAN);
    instruments::CPU_TIME.observe(|| {
        let used = clock_gettime(ClockId::ProcessCPUTime);
        Some(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9)
    });
    instruments::MEMORY.observe(|| Some(resident_bytes()? as f64));
    instruments::OPEN_FILES.observe(|| Some(open_files()? as f64));
    instruments::UPTIME.observe(|| Some(BEGAN.elapsed().as_secs_f64()));
    instruments::CERTIFICATE_EXPIRY.observe(|| Some(tls::expiry()? as f64));
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}

fn open_files() -> Option<u64> {
    // Since Linux 6.2, the size of the folder is that number. This also works when no descriptor is
    // left to open the folder.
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

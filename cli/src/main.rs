//! The `switchyard` program.

use std::process::ExitCode;

/// As in the executor, which runs in this process.
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_env = "musl")))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    switchyard_service::helm::become_helm().unwrap_or_else(switchyard_cli::main)
}

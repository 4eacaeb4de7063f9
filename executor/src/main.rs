//! The `switchyard-executor` program.

use std::process::ExitCode;

use switchyard_service::program::{self, Program};

/// Each component takes about a hundred small allocations, which live until its response arrives
/// and move between threads. jemalloc needs a fifteenth less CPU time for them than the C library's
/// allocator, and no more memory. It is built for one page size, so it is used on x86-64, which has
/// only one, and in static programs, for which `.cargo/config.toml` sets it.
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_env = "musl")))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const PROGRAM: Program = Program {
    name: "switchyard-executor",
    version: env!("VERSION_AND_COMMIT"),
    listen: "127.0.0.1:7002",
};

fn main() -> ExitCode {
    if let Some(code) = switchyard_service::helm::become_helm() {
        return code;
    }
    program::main(&PROGRAM, switchyard_executor::run)
}

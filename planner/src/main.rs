//! The program `switchyard-planner`.

use std::process::ExitCode;

use mimalloc::MiMalloc;
use switchyard_service::program::{self, Program};

/// Planning makes millions of small allocations. With this allocator a design of 100,000 components
/// takes a fifth less time and no more memory (`cargo bench -p switchyard-planner`). To build, it
/// needs only the C compiler that ring needs too.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const PROGRAM: Program = Program {
    name: "switchyard-planner",
    version: env!("VERSION_AND_COMMIT"),
    listen: "127.0.0.1:7001",
};

fn main() -> ExitCode {
    if let Some(code) = switchyard_service::helm::become_helm() {
        return code;
    }
    program::main(&PROGRAM, switchyard_planner::run)
}

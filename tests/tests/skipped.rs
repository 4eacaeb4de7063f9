//! Lists what `cargo test` has left out. Cargo runs test binaries in the order of their names, so
//! this one comes last.

use switchyard_tests::{prerequisites::Prerequisite, sandbox::report};

#[test]
fn missing_prerequisites_are_listed_and_fail_in_ci() {
    let missing: Vec<_> =
        Prerequisite::ALL.into_iter().filter(|prerequisite| !prerequisite.is_met()).collect();
    if missing.is_empty() {
        report("\nNo test was skipped for lack of a program.\n");
    } else {
        let lines: String =
            missing.iter().map(|prerequisite| format!("  {}\n", prerequisite.advice())).collect();
        report(&format!("\nSKIPPED on this machine (the commands are for Debian 13):\n{lines}"));
    }
    let required: Vec<_> =
        missing.into_iter().filter(|prerequisite| prerequisite.is_required()).collect();
    assert_eq!(required, [], "with CI set, every program has to be installed");
}

//! How many cases the slowest property tests try.

/// Returns `exhaustive` if `SWITCHYARD_EXHAUSTIVE` is set, as in the gate, and else `usual`.
pub(crate) fn cases(usual: u32, exhaustive: u32) -> u32 {
    if std::env::var_os("SWITCHYARD_EXHAUSTIVE").is_some() { exhaustive } else { usual }
}

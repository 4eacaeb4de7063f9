//! The limits of the command.

/// Size of all input together. Without it, a wrong pipe or device would fill the memory.
pub(crate) const MAX_BYTES: usize = 256 * 1024 * 1024;

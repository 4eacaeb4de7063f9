//! The reasons and messages of errors.

mod options;
mod reasons;

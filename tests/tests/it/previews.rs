//! Dry runs and comparisons, which write nothing.

mod compare;
mod dry_run;

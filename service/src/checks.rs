//! The rules for the checks of a rollout. The planner applies them to a fleet, and the executor to
//! a strategy. This is not part of the API.

mod address;
mod query;
mod selectors;

pub use self::{
    address::{Address, AddressError},
    query::Query,
    selectors::{AGE_LABEL, Selectors},
};

/// Maximum number of checks of a stage.
pub const MAX_CHECKS: usize = 20;
/// Maximum length of a query, in bytes.
pub const MAX_QUERY: usize = 4096;

/// Says what is wrong with the bounds of a check.
pub fn check_bounds(min: Option<f64>, max: Option<f64>) -> Result<(), &'static str> {
    if min.is_none() && max.is_none() {
        return Err("a check needs `min`, `max` or both, such as `max: 0.01`");
    }
    if !min.into_iter().chain(max).all(f64::is_finite) {
        return Err("`min` and `max` must be finite numbers");
    }
    if min.zip(max).is_some_and(|(min, max)| min > max) {
        return Err("`min` is above `max`, so no value would pass; correct one of them");
    }
    Ok(())
}

/// Rounds a value to the four significant digits that people are shown.
pub fn rounded(value: f64) -> f64 {
    format!("{value:.3e}").parse().unwrap_or(value)
}

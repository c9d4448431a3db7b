//! How long the slow tests run.
//!
//! `cargo test` runs each test with few cases. The variable `LEVADA_FULL` selects the full counts and sizes, as before
//! a release. `LEVADA_SOAK` also multiplies the random cases, and `LEVADA_FIRST_SEED` selects other cases.

use std::ops::Range;

/// The factor for the number of cases: `LEVADA_SOAK`, or 1.
pub fn soak() -> u64 {
    number_in("LEVADA_SOAK").unwrap_or(1)
}

/// Whether `LEVADA_SOAK` is set. Tests that cannot grow by a factor then use their large input.
pub fn is_soak() -> bool {
    number_in("LEVADA_SOAK").is_some()
}

/// A count or a size: `quick` in `cargo test`, and `full` with `LEVADA_FULL` or `LEVADA_SOAK`.
///
/// If a test has planted faults, `quick` must still find each of them.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if is_soak() || number_in("LEVADA_FULL").is_some_and(|number| number > 0) { full } else { quick }
}

/// The seeds of a test that usually has `count` of them.
pub fn seeds(count: u64) -> Range<u64> {
    let first = number_in("LEVADA_FIRST_SEED").unwrap_or(0);
    first..first + count * soak()
}

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("invalid value {text:?} for {variable}: expected a number")))
}

//! How long the random tests run. The variable `LEVADA_SOAK` multiplies their cases, and `LEVADA_FIRST_SEED` selects other cases.

use std::ops::Range;

/// The factor for the number of cases: `LEVADA_SOAK`, or 1.
#[must_use]
pub fn soak() -> u64 {
    number_in("LEVADA_SOAK").unwrap_or(1)
}

/// Whether `LEVADA_SOAK` is set. Tests that cannot grow by a factor then use their large input.
#[must_use]
pub fn is_soak() -> bool {
    number_in("LEVADA_SOAK").is_some()
}

/// The seeds of a test that usually has `count` of them.
#[must_use]
pub fn seeds(count: u64) -> Range<u64> {
    let first = number_in("LEVADA_FIRST_SEED").unwrap_or(0);
    first..first + count * soak()
}

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("invalid value {text:?} for {variable}: expected a number")))
}

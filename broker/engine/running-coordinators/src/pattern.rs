//! Regular expressions with which Kafka clients select topics or transactional ids.

use std::time::Duration;

use levada_model::{Principal, cancellation_point_now, check_case_folding, limits, run_while};
use levada_threads::{CpuWork, run_for, work_clock};
use regex::RegexBuilder;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The maximum memory of a compiled expression. It also bounds the time for each character of a name.
const COMPILED_BYTES_MAX: usize = 2 << 20;

/// A regular expression is invalid or too large.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("invalid regular expression: {0}")]
pub struct PatternError(String);

/// The items whose whole names match, in order. The work is not done on a thread that handles requests.
///
/// # Errors
/// If `pattern` does not have the syntax of RE2, or is too large.
pub async fn select_by_pattern<T: Send + 'static>(
    who: &Principal,
    pattern: String,
    items: Vec<T>,
    name: fn(&T) -> &str,
) -> Result<Vec<T>, PatternError> {
    if pattern.len() > limits::PATTERN_BYTES_MAX {
        return Err(PatternError(format!("expected at most {} bytes", limits::PATTERN_BYTES_MAX)));
    }
    run_for(who, CpuWork::Unpack, usize::MAX, move || {
        let pattern = format!("^(?:{pattern})$");
        check_case_folding(&pattern).map_err(PatternError)?;
        let regex = RegexBuilder::new(&pattern).size_limit(COMPILED_BYTES_MAX).build();
        let regex = regex.map_err(|error| PatternError(error.to_string()))?;
        let deadline = work_clock() + Duration::from_millis(limits::PATTERN_MATCH_MS_MAX);
        let selected = run_while(
            move || work_clock() < deadline,
            || {
                items
                    .into_iter()
                    .inspect(|_| cancellation_point_now())
                    .filter(|item| regex.is_match(name(item)))
                    .collect()
            },
        );
        selected.ok_or_else(|| PatternError("it takes too long to match all names: repeat less".to_owned()))
    })
    .await
}

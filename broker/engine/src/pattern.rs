//! Regular expressions with which Kafka clients select topics or transactional ids.

use levada_model::limits;
use levada_threads::{CpuWork, run_cpu_work};
use regex::RegexBuilder;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Most memory of a compiled expression. It also bounds the time for each character of a name.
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
    pattern: String,
    mut items: Vec<T>,
    name: fn(&T) -> &str,
) -> Result<Vec<T>, PatternError> {
    if pattern.len() > limits::PATTERN_BYTES_MAX {
        return Err(PatternError(format!("expected at most {} bytes", limits::PATTERN_BYTES_MAX)));
    }
    run_cpu_work(CpuWork::Unpack, COMPILED_BYTES_MAX, move || {
        let regex = RegexBuilder::new(&format!("^(?:{pattern})$")).size_limit(COMPILED_BYTES_MAX).build();
        let regex = regex.map_err(|error| PatternError(error.to_string()))?;
        items.retain(|item| regex.is_match(name(item)));
        Ok(items)
    })
    .await
}

//! The warnings for members of a schema that look like rules, and have no effect in its draft.

use levada_model::json;

use super::draft::Draft;
use super::formats::{check_of, is_standard};

/// Returns the warning for a keyword that only `first` and later drafts have.
pub(super) fn of_later_draft(keyword: &str, first: Draft, draft: Draft) -> String {
    format!(
        "{keyword} is ignored, because the schema is read as {}: set $schema to {} or later",
        draft.name(),
        first.name()
    )
}

pub(super) fn beside_ref(keyword: &str) -> String {
    format!("{keyword} beside $ref is ignored up to draft 7: put the $ref into allOf")
}

/// Returns the warning for a format, or `None` if it is checked or no draft defines it. `value` is JSON.
pub(super) fn of_format(value: &str, draft: Draft) -> Option<String> {
    let format = json::string(value).filter(|format| is_standard(format))?;
    if check_of(&format).is_none() {
        return Some(format!("the broker does not check the format {format}: add a pattern"));
    }
    (draft > Draft::V7)
        .then(|| format!("the format {format} is not checked in {}: add a pattern, or use draft 7", draft.name()))
}

//! The drafts of JSON Schema, the URIs that name them, and the warnings for members of a schema that look like rules
//! and have no effect in its draft. Not here: their keywords (`parser`).

use levada_model::json;

use super::formats::{check_of, is_standard};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    /// The draft whose own schema has this URI.
    pub(super) fn named(uri: &str) -> Option<Self> {
        let address = uri.strip_prefix("https://").or_else(|| uri.strip_prefix("http://"))?;
        match address.strip_prefix("json-schema.org/")?.trim_end_matches('#') {
            "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" | "schema" => Some(Self::V2020),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::V4 => "draft 4",
            Self::V6 => "draft 6",
            Self::V7 => "draft 7",
            Self::V2019 => "draft 2019-09",
            Self::V2020 => "draft 2020-12",
        }
    }

    pub(super) fn id_keyword(self) -> &'static str {
        if self == Self::V4 { "id" } else { "$id" }
    }
}

/// Returns the warning for a keyword that only `first` and later drafts have.
pub(super) fn later_keyword_warning(keyword: &str, first: Draft, draft: Draft) -> String {
    format!(
        "{keyword} is ignored, because the schema is read as {}: set $schema to {} or later",
        draft.name(),
        first.name()
    )
}

pub(super) fn beside_ref_warning(keyword: &str) -> String {
    format!("{keyword} beside $ref is ignored up to draft 7: put the $ref into allOf")
}

/// Returns the warning for a format, or `None` if it is checked or no draft defines it. `value` is JSON.
pub(super) fn format_warning(value: &str, draft: Draft) -> Option<String> {
    let format = json::string(value).filter(|format| is_standard(format))?;
    if check_of(&format).is_none() {
        return Some(format!("the broker does not check the format {format}: add a pattern"));
    }
    (draft > Draft::V7)
        .then(|| format!("the format {format} is not checked in {}: add a pattern, or use draft 7", draft.name()))
}

//! The lines that a ticket's bearer receives from a named query, besides its rows and deletions.

use levada_model::{Warning, WarningCode};

use super::{SqlChunk, SqlColumns, SqlLine, SqlLineType, SqlVersion};

/// The only warning that a ticket's bearer receives.
pub const BEARER_WARNING: &str = "the result may lack records or values; to see why, run the query with a token";

/// A line for a ticket's bearer. It cannot carry a record count, an offset or free text, which could reveal something
/// about other rows.
#[derive(Clone, Copy, Debug)]
pub enum BearerLine<'a> {
    /// The first line of a result.
    Columns(&'a SqlColumns),
    /// A push query has sent the current rows of its table.
    CaughtUp,
    /// The end of a version of a live result. All of its warnings are replaced by [`BEARER_WARNING`].
    Version(&'a SqlVersion),
    /// A live query still runs.
    Age {
        /// As in [`SqlLine::Age`].
        age_ms: u64,
    },
    /// The query still runs.
    Progress {
        /// The encrypted position after all earlier lines, in Base64 for URLs; none if the query cannot be continued.
        cursor: Option<&'a str>,
    },
    /// The result may lack records or values.
    Incomplete,
    /// The result is complete.
    End {
        /// Number of `Row` lines.
        rows: u64,
    },
}

impl BearerLine<'_> {
    /// The warning that replaces all warnings about the rows.
    pub fn warning() -> Warning {
        Warning::new(WarningCode::Incomplete, BEARER_WARNING)
    }

    /// Adds this line to a chunk.
    pub fn write(self, chunk: &mut SqlChunk) {
        match self {
            Self::Columns(columns) => chunk.push(&SqlLine::Columns(columns.clone())),
            Self::CaughtUp => chunk.push(&SqlLine::CaughtUp),
            Self::Progress { cursor: Some(cursor) } => {
                chunk.push_parts(
                    SqlLineType::Progress,
                    &[br#"{"type":"progress","cursor":""#, cursor.as_bytes(), br#""}"#],
                );
            }
            Self::Progress { cursor: None } => {
                chunk.push_parts(SqlLineType::Progress, &[br#"{"type":"progress","cursor":null}"#]);
            }
            Self::Incomplete => chunk.push(&SqlLine::from(&Self::warning())),
            Self::Version(SqlVersion { as_of, warnings, order, .. }) => {
                let warnings = if warnings.is_empty() { Vec::new() } else { vec![Self::warning()] };
                chunk.push(&SqlLine::Version(SqlVersion::new(*as_of, &warnings, order.clone())));
            }
            Self::Age { age_ms } => chunk.push(&SqlLine::Age { age_ms }),
            Self::End { rows } => {
                chunk.push_parts(SqlLineType::End, &[br#"{"type":"end","rows":"#, rows.to_string().as_bytes(), b"}"]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlKind;

    #[test]
    fn a_client_can_parse_every_line() {
        let mut written = SqlChunk::default();
        let columns = SqlColumns { kind: SqlKind::Table, columns: Vec::new(), push: true, resumed: false, live: false };
        for line in [
            BearerLine::Columns(&columns),
            BearerLine::CaughtUp,
            BearerLine::Progress { cursor: Some("abc") },
            BearerLine::Progress { cursor: None },
            BearerLine::Incomplete,
            BearerLine::End { rows: 5 },
        ] {
            line.write(&mut written);
        }
        for (line_type, line) in written.iter() {
            assert_eq!(serde_json::from_slice::<SqlLine>(line).expect("a line").line_type(), line_type);
        }
    }
}

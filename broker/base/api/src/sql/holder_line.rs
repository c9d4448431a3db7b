//! The lines that the holder of a ticket gets from a named query.

use serde::Serialize;

use super::{SqlChunk, SqlColumns, SqlLineType};

/// The only warning that a holder gets.
const INCOMPLETE: &[u8] =
    br#"{"type":"warning","detail":"the result may lack records or values; to see why, run the query with a token"}"#;

/// A line for the holder of a ticket. It has no place for a count of records, an offset or a free text, which could describe other rows.
#[derive(Clone, Copy, Debug)]
pub enum HolderLine<'a> {
    /// The first line of a result.
    Columns(&'a SqlColumns),
    /// A row.
    Row {
        /// Its key, as it stands between the quotes of a JSON string.
        key: Option<&'a [u8]>,
        /// A JSON object in one line.
        row: &'a [u8],
    },
    /// A table has no row with this key any more.
    Delete {
        /// As in a row.
        key: &'a [u8],
    },
    /// A push query has sent the current rows of its table.
    CaughtUp,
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

#[derive(Serialize)]
#[serde(tag = "type", rename = "columns")]
struct ColumnsLine<'a> {
    #[serde(flatten)]
    columns: &'a SqlColumns,
}

impl<'a> HolderLine<'a> {
    /// The parts of a `row` or `delete` line that a [`SqlChunk`] has written; none for any other line.
    #[must_use]
    pub fn of_change(line: &'a [u8]) -> Option<Self> {
        let line = line.strip_suffix(b"}")?;
        if let Some(members) = line.strip_prefix(br#"{"type":"delete","#) {
            return Some(Self::Delete { key: split_key(members)?.0 });
        }
        let members = line.strip_prefix(br#"{"type":"row","#)?;
        Some(match split_key(members) {
            Some((key, rest)) => Self::Row { key: Some(key), row: rest.strip_prefix(br#","row":"#)? },
            None => Self::Row { key: None, row: members.strip_prefix(br#""row":"#)? },
        })
    }

    /// Adds this line to a chunk.
    pub fn write(self, chunk: &mut SqlChunk) {
        match self {
            Self::Columns(columns) => {
                let line = serde_json::to_vec(&ColumnsLine { columns }).expect("a line is plain data");
                chunk.push_parts(SqlLineType::Columns, &[&line]);
            }
            Self::Row { key: Some(key), row } => {
                chunk.push_parts(SqlLineType::Row, &[br#"{"type":"row","key":""#, key, br#"","row":"#, row, b"}"]);
            }
            Self::Row { key: None, row } => {
                chunk.push_parts(SqlLineType::Row, &[br#"{"type":"row","row":"#, row, b"}"])
            }
            Self::Delete { key } => {
                chunk.push_parts(SqlLineType::Delete, &[br#"{"type":"delete","key":""#, key, br#""}"#])
            }
            Self::CaughtUp => chunk.push_parts(SqlLineType::CaughtUp, &[br#"{"type":"caught_up"}"#]),
            Self::Progress { cursor: Some(cursor) } => {
                chunk.push_parts(
                    SqlLineType::Progress,
                    &[br#"{"type":"progress","cursor":""#, cursor.as_bytes(), br#""}"#],
                );
            }
            Self::Progress { cursor: None } => {
                chunk.push_parts(SqlLineType::Progress, &[br#"{"type":"progress","cursor":null}"#]);
            }
            Self::Incomplete => chunk.push_parts(SqlLineType::Warning, &[INCOMPLETE]),
            Self::End { rows } => {
                chunk.push_parts(SqlLineType::End, &[br#"{"type":"end","rows":"#, rows.to_string().as_bytes(), b"}"]);
            }
        }
    }
}

/// If the first member is `key`: the text between its quotes, and what follows them.
fn split_key(members: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = members.strip_prefix(br#""key":""#)?;
    let mut end = 0;
    loop {
        match text.get(end)? {
            b'"' => return Some((&text[..end], &text[end + 1..])),
            b'\\' => end += 2,
            _ => end += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SqlKind, SqlLine};

    #[test]
    fn changes_are_written_as_they_were_read_and_a_client_can_parse_every_line() {
        let mut all = SqlChunk::default();
        for key in ["a", "", r#"\","row":{}"#, "\\"] {
            all.push_row(Some(key), br#"{"key":"\"}"}"#);
            all.push_delete(key);
        }
        all.push_row(None, br#"{"key":1}"#);
        let mut written = SqlChunk::default();
        all.iter().for_each(|(_, line)| HolderLine::of_change(line).expect("a change").write(&mut written));
        assert!(written.iter().eq(all.iter()));

        let columns = SqlColumns { kind: SqlKind::Table, columns: Vec::new(), push: true, resumed: false };
        for line in [
            HolderLine::Columns(&columns),
            HolderLine::CaughtUp,
            HolderLine::Progress { cursor: Some("abc") },
            HolderLine::Progress { cursor: None },
            HolderLine::Incomplete,
            HolderLine::End { rows: 5 },
        ] {
            line.write(&mut written);
        }
        for (line_type, line) in written.iter() {
            assert_eq!(serde_json::from_slice::<SqlLine>(line).expect("a line").line_type(), line_type);
        }
    }
}

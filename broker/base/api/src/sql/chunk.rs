//! Lines as NDJSON in one buffer, so that a row is copied once and needs no allocation.

use levada_model::json::{self, in_one_line};

use super::{SqlLine, SqlLineType};

const KEYED_ROW_START: &[u8] = br#"{"type":"row","key":"#;
const DELETE_START: &[u8] = br#"{"type":"delete","key":"#;

/// Some lines of a response to SQL.
#[derive(Clone, Debug, Default)]
pub struct SqlChunk {
    text: Vec<u8>,
    /// The type of each line, and the position of its line break.
    ends: Vec<(SqlLineType, usize)>,
}

impl SqlChunk {
    /// Adds a line.
    pub fn push(&mut self, line: &SqlLine) {
        if let SqlLine::Row { key, row } = line {
            return self.push_row(key.as_deref(), row.get().as_bytes());
        }
        serde_json::to_writer(&mut self.text, line).expect("a line is plain data");
        self.end_line(line.line_type());
    }

    /// Adds a row, which is a valid JSON object. Its line breaks become spaces.
    pub fn push_row(&mut self, key: Option<&str>, row: &[u8]) {
        self.text.extend_from_slice(br#"{"type":"row","#);
        if let Some(key) = key {
            self.text.extend_from_slice(br#""key":"#);
            json::write_string(key, &mut self.text);
            self.text.push(b',');
        }
        self.text.extend_from_slice(br#""row":"#);
        self.text.extend(in_one_line(row));
        self.text.push(b'}');
        self.end_line(SqlLineType::Row);
    }

    /// Adds the deletion of a table's row.
    pub fn push_delete(&mut self, key: &str) {
        self.text.extend_from_slice(DELETE_START);
        json::write_string(key, &mut self.text);
        self.text.push(b'}');
        self.end_line(SqlLineType::Delete);
    }

    /// Adds a line of another chunk, as [`get`](Self::get) has returned it.
    pub fn push_copy(&mut self, line_type: SqlLineType, line: &[u8]) {
        self.text.extend_from_slice(line);
        self.end_line(line_type);
    }

    /// Adds a row or a deletion of another chunk, with `new_key` of its [key](Self::key_of). A row without a key stays
    /// as it is.
    pub fn push_with_key(&mut self, line_type: SqlLineType, line: &[u8], new_key: impl FnOnce(&[u8]) -> String) {
        let Some(key) = Self::key_of(line) else { return self.push_copy(line_type, line) };
        let start = if line_type == SqlLineType::Delete { DELETE_START } else { KEYED_ROW_START };
        self.text.extend_from_slice(start);
        json::write_string(&new_key(key), &mut self.text);
        self.push_copy(line_type, &line[start.len() + key.len()..]);
    }

    /// Adds the deletion of the row with this [key](Self::key_of).
    pub fn push_delete_of(&mut self, key_json: &[u8]) {
        self.push_parts(SqlLineType::Delete, &[DELETE_START, key_json, b"}"]);
    }

    /// The key of a table's row or deletion, as a JSON string with its quotes. The line must be from a chunk.
    pub fn key_of(line: &[u8]) -> Option<&[u8]> {
        let rest = line.strip_prefix(KEYED_ROW_START).or_else(|| line.strip_prefix(DELETE_START))?;
        let mut end = 1;
        while *rest.get(end)? != b'"' {
            end += if rest[end] == b'\\' { 2 } else { 1 };
        }
        Some(&rest[..=end])
    }

    /// Number of lines.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there is no line.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The type and the JSON of a line, without its line break.
    pub fn get(&self, index: usize) -> Option<(SqlLineType, &[u8])> {
        let (line_type, end) = *self.ends.get(index)?;
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before].1 + 1);
        Some((line_type, &self.text[start..end]))
    }

    /// All lines, as [`get`](Self::get) returns them.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (SqlLineType, &[u8])> {
        (0..self.len()).filter_map(|index| self.get(index))
    }

    /// All lines as NDJSON.
    pub fn as_bytes(&self) -> &[u8] {
        &self.text
    }

    /// All lines as NDJSON, without copying them.
    pub fn into_bytes(self) -> Vec<u8> {
        self.text
    }

    /// Adds a line whose JSON is the concatenation of these parts.
    pub(super) fn push_parts(&mut self, line_type: SqlLineType, parts: &[&[u8]]) {
        parts.iter().for_each(|part| self.text.extend_from_slice(part));
        self.end_line(line_type);
    }

    fn end_line(&mut self, line_type: SqlLineType) {
        self.ends.push((line_type, self.text.len()));
        self.text.push(b'\n');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_written_as_it_was_read_with_the_digits_of_its_row() {
        let texts = [
            r#"{"type":"done","statement":"CREATE TABLE","name":"t","topic":"t","processors":["t"]}"#,
            r#"{"type":"done","statement":"INSERT","name":"t","rows":2}"#,
            r#"{"type":"columns","kind":"table","columns":[{"name":"id","type":"STRING","key":true}],"push":true,"resumed":false}"#,
            r#"{"type":"row","key":"a\n","row":{"n":12345678901234567890.10}}"#,
            r#"{"type":"row","row":{}}"#,
            r#"{"type":"caught_up"}"#,
            r#"{"type":"caught_up","as_of":1000,"warnings":["x"],"order":["a"]}"#,
            r#"{"type":"progress","age_ms":2000}"#,
            r#"{"type":"delete","key":"\"a\""}"#,
            r#"{"type":"progress","read":9,"lag":0,"cursor":null}"#,
            r#"{"type":"warning","detail":"x","code":"late","result":"t","last_at":7,"acceptable":true}"#,
            r#"{"type":"end","rows":1,"read":9,"skipped":0}"#,
        ];
        let mut lines = SqlChunk::default();
        let mut types = Vec::new();
        for text in texts {
            let line: SqlLine = serde_json::from_str(text).expect(text);
            assert_eq!(serde_json::to_string(&line).expect("plain data"), text);
            match &line {
                SqlLine::Delete { key } => lines.push_delete(key),
                line => lines.push(line),
            }
            types.push(line.line_type());
        }
        assert!(lines.iter().eq(types.into_iter().zip(texts.map(str::as_bytes))));
        assert_eq!(lines.as_bytes(), format!("{}\n", texts.join("\n")).as_bytes());
        assert!(serde_json::from_str::<SqlLine>(r#"{"type":"row"}"#).is_err());
    }

    #[test]
    fn the_key_of_a_row_gives_the_line_of_its_deletion() {
        for key in ["", "a", r#"a","row":"#, "\\", "é\n"] {
            let mut lines = SqlChunk::default();
            lines.push_row(Some(key), br#"{"key":"b"}"#);
            lines.push_delete(key);
            for (_, line) in lines.iter() {
                let mut deletion = SqlChunk::default();
                deletion.push_delete_of(SqlChunk::key_of(line).expect("it has a key"));
                assert_eq!(deletion.get(0), lines.get(1));
            }
        }
        assert_eq!(SqlChunk::key_of(br#"{"type":"row","row":{"key":"b"}}"#), None);
    }

    #[test]
    fn a_new_key_replaces_all_of_the_old_one() {
        let [old, expected] = [r#"\","row":{}\"#, "new"].map(|key| {
            let mut lines = SqlChunk::default();
            lines.push_row(Some(key), br#"{"key":"a"}"#);
            lines.push_delete(key);
            lines.push_row(None, br#"{"key":"a"}"#);
            lines
        });
        let mut new = SqlChunk::default();
        old.iter().for_each(|(line_type, line)| new.push_with_key(line_type, line, |_| "new".to_owned()));
        assert!(new.iter().eq(expected.iter()));
    }

    #[test]
    fn a_row_with_line_breaks_stays_one_line() {
        let mut lines = SqlChunk::default();
        lines.push_row(None, b"{\"a\":[\r\n1]}");
        assert_eq!(lines.into_bytes(), b"{\"type\":\"row\",\"row\":{\"a\":[  1]}}\n");
    }
}

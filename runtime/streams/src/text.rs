//! The JSON text of group keys and of rows.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use levada_extension::GroupWindow;
use levada_model::{NULL_KEY, Record, json};
use serde::Serialize;

use crate::inline::GroupKey;
use crate::types::Row;

/// The key of the one group of an aggregate without `GROUP BY`.
pub const ONE_GROUP: &str = "[]";

/// The group key for the JSON values at one or more pointers. One string gives its text, another value its JSON text,
/// and several values, or none at all, a JSON array. A missing value counts as null, and null alone is [`NULL_KEY`].
pub fn group_key<'a>(found: &[Option<&'a str>]) -> Cow<'a, str> {
    if let [one] = found {
        return one.and_then(json::text).unwrap_or(Cow::Borrowed(NULL_KEY));
    }
    let mut key = String::from("[");
    for json in found {
        let json = json.unwrap_or("null");
        if key.len() > 1 {
            key.push(',');
        }
        // Producers escape different characters of the same string.
        match json::string(json) {
            Some(Cow::Owned(text)) => key.push_str(&serde_json::Value::from(text).to_string()),
            _ => key.push_str(json),
        }
    }
    (key + "]").into()
}

/// One record for each row. The value is `{"key","window_start","window_end","value"}`, or null for a tombstone. The
/// key is the same without `value`. With `plain_key`, and without a window, it is the group key.
pub fn sink_records<'a>(
    rows: impl IntoIterator<Item = &'a Row, IntoIter: ExactSizeIterator>,
    plain_key: bool,
) -> Vec<Record> {
    let rows = rows.into_iter();
    let mut text = Vec::with_capacity(rows.len() * 192);
    let mut ranges = Vec::with_capacity(rows.len());
    // The last window and its text. The rows of tumbling windows, and final rows, mostly have the same.
    let mut last_window = None::<(GroupWindow, Range<usize>)>;
    for row in rows {
        let start = text.len();
        put_key(&mut text, &row.key);
        match (row.window, &last_window) {
            (Some(window), Some((last, same))) if window == *last => text.extend_from_within(same.clone()),
            (Some(window), _) => {
                let bounds_start = text.len();
                put_member(&mut text, b",\"window_start\":", window.start);
                put_member(&mut text, b",\"window_end\":", window.end);
                last_window = Some((window, bounds_start..text.len()));
            }
            (None, _) => (),
        }
        let shared = start..text.len();
        let value = row.value.as_ref().map(|value| {
            text.extend_from_slice(b",\"value\":");
            text.extend_from_slice(value);
            text.push(b'}');
            start..text.len()
        });
        let key_start = text.len();
        if plain_key || row.window.is_none() {
            text.extend_from_slice(row.key.as_bytes());
        } else {
            text.extend_from_within(shared);
            text.push(b'}');
        }
        ranges.push((key_start..text.len(), value));
    }
    let text = Bytes::from(text);
    let records = ranges.into_iter().map(|(key, value)| Record {
        key: Some(text.slice(key)),
        value: value.map(|value| text.slice(value)),
        headers: Vec::new(),
    });
    records.collect()
}

fn put_key(text: &mut Vec<u8>, key: &GroupKey) {
    if key.as_bytes() == NULL_KEY.as_bytes() {
        return text.extend_from_slice(b"{\"key\":null");
    }
    if key.as_bytes().iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        return put_member(text, b"{\"key\":", &**key);
    }
    text.extend_from_slice(b"{\"key\":\"");
    text.extend_from_slice(key.as_bytes());
    text.push(b'"');
}

fn put_member(text: &mut Vec<u8>, name: &[u8], value: impl Serialize) {
    text.extend_from_slice(name);
    serde_json::to_writer(text, &value).expect("strings and numbers have a JSON form");
}

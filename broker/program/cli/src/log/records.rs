//! The records of a batch, as text.

use levada_log::{Batch, RecordRef};
use serde::Serialize;

/// A record as it is printed. Bytes that are not text are hexadecimal.
#[derive(Serialize)]
pub(super) struct RecordLine {
    pub(super) offset: u64,
    pub(super) timestamp: i64,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    pub(super) headers: Vec<(String, Option<String>)>,
}

/// The records before the first that cannot be read, and the error.
pub(super) fn records_of(batch: &Batch) -> (Option<Vec<RecordLine>>, Option<String>) {
    let mut lines = Vec::new();
    let records = match batch.records() {
        Ok(records) => records,
        Err(error) => return (Some(lines), Some(error.to_string())),
    };
    for record in records {
        match record {
            Ok(RecordRef { offset, timestamp, record, .. }) => lines.push(RecordLine {
                offset: offset.0,
                timestamp: timestamp.0,
                key: record.key.as_deref().map(readable),
                value: record.value.as_deref().map(readable),
                headers: record.headers.iter().map(|h| (h.name.clone(), h.value.as_deref().map(readable))).collect(),
            }),
            Err(error) => return (Some(lines), Some(error.to_string())),
        }
    }
    (Some(lines), None)
}

fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("0x{}", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}

//! The tombstones of `DELETE` and of a rebuild. They go to each partition that has a value of their key. So each one
//! deletes only within its partition, and never hides a row that is written to another one with an earlier timestamp.

use bytes::Bytes;
use levada_extension::CallRecord;
use levada_model::{Header, Record};

const HEADER: &str = "__partition_only";

/// Adds the header that says so.
pub fn make_local(tombstone: &mut Record) {
    tombstone.headers.push(Header { name: HEADER.to_owned(), value: Some(Bytes::from_static(b"true")) });
}

/// Whether a record is such a tombstone.
pub fn is_local_tombstone(record: &CallRecord<'_>) -> bool {
    record.value.is_none() && record.last_header(HEADER).is_some()
}

//! The mark that Debezium sends in place of a large value of PostgreSQL that an update has not changed.
//!
//! A query is warned only if it uses or returns such a value. The mark stays: only the database has the value.

use memchr::memmem;

use crate::faults::Faults;
use crate::value::Value;

const MARK: &str = "__debezium_unavailable_value";
const MARK_JSON: &str = r#""__debezium_unavailable_value""#;
/// For a column of bytes.
const MARK_BASE64_JSON: &str = r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#;

/// Counts the record if a column or a field that an expression reads is the mark.
#[inline]
pub(crate) fn check_for_mark(value: &Value<'_>, faults: &mut Faults) {
    let is_mark = match value {
        Value::String(text) => text == MARK,
        Value::Json(json) => json == MARK_JSON || json == MARK_BASE64_JSON,
        Value::Bytes(bytes) => **bytes == *MARK.as_bytes(),
        _ => false,
    };
    if is_mark {
        warn_of_mark(faults);
    }
}

/// Whether some records have the mark at any depth.
pub(crate) fn contains_mark(records: &[u8]) -> bool {
    memmem::find(records, MARK.as_bytes()).is_some()
}

pub(crate) fn warn_of_mark(faults: &mut Faults) {
    let reason = "in place of an unchanged value: set REPLICA IDENTITY FULL for the table of the database, and \
                  send its rows again";
    faults.doubt("Debezium's mark", reason, &Value::String(MARK.into()));
}

//! The placeholder that Debezium sends in place of a large value of PostgreSQL that an update has not changed.
//!
//! A query is warned only if it uses or returns such a value. The placeholder stays: only the database has the value.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::faults::Faults;
use crate::value::Value;

const PLACEHOLDER: &str = "__debezium_unavailable_value";
const PLACEHOLDER_JSON: &str = r#""__debezium_unavailable_value""#;
/// The placeholder in a column of bytes.
const PLACEHOLDER_BASE64_JSON: &str = r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#;

/// Counts the record if a column or a field that an expression reads is the placeholder.
#[inline]
pub(crate) fn check_for_placeholder(value: &Value<'_>, faults: &mut Faults) {
    let is_placeholder = match value {
        Value::String(text) => text == PLACEHOLDER,
        Value::Json(json) => json == PLACEHOLDER_JSON || json == PLACEHOLDER_BASE64_JSON,
        Value::Bytes(bytes) => **bytes == *PLACEHOLDER.as_bytes(),
        _ => false,
    };
    if is_placeholder {
        warn_of_placeholder(faults);
    }
}

/// Whether some records have the placeholder at any depth.
pub(crate) fn contains_placeholder(records: &[u8]) -> bool {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(PLACEHOLDER));
    FINDER.find(records).is_some()
}

pub(crate) fn warn_of_placeholder(faults: &mut Faults) {
    let reason = "in place of an unchanged value: set REPLICA IDENTITY FULL for the table of the database, and \
                  send its rows again";
    faults.doubt("Debezium's mark", reason, &Value::String(PLACEHOLDER.into()));
}

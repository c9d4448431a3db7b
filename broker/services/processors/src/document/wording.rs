//! Messages in the words of the user's interface. Tasks use those of a document, and findings are stored with them. A
//! user of SQL has written no document, so the messages of a query get the words of SQL when they are shown.

use levada_metadata::ProcessorSpec;
use levada_model::Warning;

/// Each phrase about a document or a processor, and the same about a query. A single word could be the name of a
/// column.
const SQL_PHRASES: [(&str, &str); 10] = [
    ("raise grace_ms", "raise GRACE PERIOD"),
    ("raise history_ms", "raise TABLE_HISTORY"),
    ("set shared_time or idle_ms", "set SHARED_TIME or IDLE"),
    ("skipped by on_error", "skipped by ON_ERROR"),
    ("a smaller difference_ms or hopping windows", "a smaller SIZE or a HOPPING window"),
    ("change of the document", "change of the query"),
    ("before the processor could", "before the query could"),
    ("state of the processor", "state of the query"),
    ("sources of the processor", "sources of the query"),
    ("reset the processor", "PAUSE the query and use `levada processor reset`"),
];

/// A message for the author of a processor.
pub(crate) fn in_words_of(spec: &ProcessorSpec, message: &str) -> String {
    if spec.sql.query.is_some() { in_sql_words(message) } else { message.to_owned() }
}

/// A warning for the author of a processor.
pub(crate) fn warning_in_words_of(spec: &ProcessorSpec, warning: Warning) -> Warning {
    if spec.sql.query.is_some() { warning_in_sql_words(warning) } else { warning }
}

/// A warning for a user of SQL.
pub(crate) fn warning_in_sql_words(warning: Warning) -> Warning {
    Warning { cause: in_sql_words(&warning.cause), example: warning.example.as_deref().map(in_sql_words), ..warning }
}

/// A message for a user of SQL.
fn in_sql_words(message: &str) -> String {
    SQL_PHRASES.iter().fold(message.to_owned(), |message, (of_document, of_sql)| message.replace(of_document, of_sql))
}

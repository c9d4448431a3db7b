//! The request that runs statements. Its fields are the same in a body, in a URL and in a `subscribe` frame.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::whole_if_there;

/// SQL statements to run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"sql": "SELECT status, COUNT(*) AS n FROM orders WHERE total > ? GROUP BY status", "params": [10]}))]
pub struct SqlRequest {
    /// The statements, separated by `;`. Only the last one may return rows.
    pub sql: String,
    /// A value for each `?`, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Value>)]
    pub params: Vec<Box<RawValue>>,
    /// Where a query starts reading streams: `earliest`, `latest`, `time:MS`, `time:DATE` or `tail:N`. Defaults to
    /// `latest` for a push query whose result is a stream, and to `earliest` for all other queries. A statement that
    /// changes rows always reads whole streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// After this long without records, a push query's stream time advances with the wall clock, so that windows close.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub idle_ms: Option<u64>,
    /// How long a query first waits for the processors that write its sources, so that it sees the effect of all
    /// earlier writes. After this time, it continues with a warning. The default is 5000, and the maximum is 60000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// Throttles the output. A push query whose result is a table sends at most one change per key in this interval,
    /// and a live query pauses this long between versions. Other queries send every row, and warn. Defaults to 0.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The `cursor` from a `progress` line, to resume a push query. The query may only filter, project and union
    /// streams, and look up rows in tables. Cannot be combined with `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Makes an `UPDATE` or a `DELETE` with any warning fail with `suspicious-change` before it changes a row. By
    /// default, the statement runs, and the warning follows its `done` line.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_changes: bool,
}

impl SqlRequest {
    /// A request with only this SQL.
    pub fn new(sql: impl Into<String>) -> Self {
        Self { sql: sql.into(), ..Self::default() }
    }
}

/// Parameters are equal if their JSON text is equal.
impl PartialEq for SqlRequest {
    fn eq(&self, other: &Self) -> bool {
        let Self { sql, params, from, idle_ms, wait_ms, interval_ms, cursor, strict_changes } = self;
        (sql, from, cursor) == (&other.sql, &other.from, &other.cursor)
            && (*idle_ms, *wait_ms, *interval_ms) == (other.idle_ms, other.wait_ms, other.interval_ms)
            && *strict_changes == other.strict_changes
            && params.iter().map(|value| value.get()).eq(other.params.iter().map(|value| value.get()))
    }
}

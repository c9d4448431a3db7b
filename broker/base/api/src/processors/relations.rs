//! The fields of a processor's document for queries that have inner queries: unions, ranks, `OVER`, and the steps for
//! results.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::document::ProcessorStep;
use super::rows::{ProcessorRow, RowKindWord, is_default};
use crate::strict::{object, whole};

/// Rows that steps make of a source. The JSON rows of all inputs together take the place of the sources' records, as
/// with `UNION ALL`. If they are read as a table, each gets a key of its own. If they are read as a stream, tombstones
/// are dropped.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorInput {
    /// One of the document's sources. Several inputs may read it.
    pub topic: String,
    /// How its records are read as rows.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub row: ProcessorRow,
    /// The steps for these rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
}

/// Steps for the results of a join, a table, a rank, `over`, or the aggregates of SQL.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AfterSteps {
    /// What the results are for the steps and the sink; `stream` if it is absent. A stream has no tombstones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: RowKindWord,
    /// The steps, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
}

/// Keeps the first rows of each partition, as a table. The key of a result is its partition, and its position if there
/// can be several.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "page STRING, views BIGINT", "call": "RANK() OVER (ORDER BY views DESC) AS place", "limit": 10}))]
pub struct ProcessorRank {
    /// The columns of the rows after the steps.
    pub input: String,
    /// `ROW_NUMBER`, `RANK` or `DENSE_RANK` over these columns, with `AS` and the name of the column that it adds.
    pub call: String,
    /// The largest rank that stays.
    #[serde(deserialize_with = "whole")]
    #[schema(minimum = 1)]
    pub limit: u32,
    /// Whether the source has the old and new rows of a `table`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subtract: bool,
}

/// Adds columns that are computed from the earlier rows of a partition, in the order of time. The key of a result is
/// its partition.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "id STRING, at TIMESTAMP, level DOUBLE", "calls": "LAG(level) OVER (PARTITION BY id ORDER BY at) AS before"}))]
pub struct ProcessorOver {
    /// The columns of the rows after the steps.
    pub input: String,
    /// Calls with `OVER` of these columns, each with `AS` and a name. All have the same `PARTITION BY` and `ORDER BY`.
    /// The first column of `ORDER BY` must have the time of the row.
    pub calls: String,
    /// How long a row waits for earlier ones, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole", skip_serializing_if = "is_default")]
    pub grace_ms: u64,
}

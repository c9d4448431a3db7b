//! The fields of a processor's definition for queries that have subqueries: unions, top-N, `OVER`, and the steps that
//! are applied to results.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::document::ProcessorStep;
use super::rows::{ProcessorRow, RowKindWord, is_default};
use crate::strict::{object, whole, whole_if_there};

/// One input of a union: the rows that steps produce from a source. The JSON rows of all inputs together replace the
/// source records, as with `UNION ALL`. If they are read as a table, each gets its own key. If they are read as a
/// stream, tombstones are dropped.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorInput {
    /// The topic of this input, which must be one of the processor's sources. Several inputs may read the same topic.
    pub topic: String,
    /// How the topic's records are read as rows.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub row: ProcessorRow,
    /// The steps that are applied to this input's rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
}

/// Steps that are applied to the results of `join`, `table`, `rank`, `over` or a SQL aggregate.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AfterSteps {
    /// Whether the steps and the sink treat the results as a stream or a table. Defaults to `stream`. A stream has no
    /// tombstones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: RowKindWord,
    /// The steps, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
}

/// A top-N: keeps the first rows of each `PARTITION BY` group, as a table. A result's key consists of its
/// `PARTITION BY` values, plus its position if a group can have several rows.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "page STRING, views BIGINT", "call": "RANK() OVER (ORDER BY views DESC) AS place", "limit": 10}))]
pub struct ProcessorRank {
    /// The columns of the rows after the steps.
    pub input: String,
    /// A `ROW_NUMBER`, `RANK` or `DENSE_RANK` call over the `input` columns, followed by `AS` and the name of the
    /// column to add.
    pub call: String,
    /// The highest rank to keep.
    #[serde(deserialize_with = "whole")]
    #[schema(minimum = 1)]
    pub limit: u32,
    /// Whether the source contains both the old and the new row of each change to a `table`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subtract: bool,
}

/// SQL window functions (`OVER`): adds columns that are computed from earlier rows of the same `PARTITION BY` group, in
/// time order. A result's key consists of its `PARTITION BY` values.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"input": "id STRING, at TIMESTAMP, level DOUBLE", "calls": "LAG(level) OVER (PARTITION BY id ORDER BY at) AS before", "grace_ms": 5000}))]
pub struct ProcessorOver {
    /// The columns of the rows after the steps.
    pub input: String,
    /// `OVER` calls on the `input` columns, each followed by `AS` and a name. All calls must have the same
    /// `PARTITION BY` and `ORDER BY`. The first `ORDER BY` column must hold the row's event time.
    pub calls: String,
    /// How long a row waits for earlier rows that arrive out of order, in stream time. It is required.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
}

//! The join in a processor's definition.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::document::ProcessorStep;
use super::relations::ProcessorInput;
use super::rows::{ProcessorRow, RowKindWord, is_default};
use crate::strict::{object, objects, whole_if_there};

/// A stream-stream, stream-table or table-table join. In a stream-table join, the stream is the left side. A joined row
/// has the columns of both sides, so their names must differ. The processor's steps run after the join.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorJoin {
    /// The join type, which determines the unmatched rows that are kept. Defaults to `inner`.
    #[serde(default)]
    pub kind: JoinKindWord,
    /// The left side.
    #[serde(deserialize_with = "object")]
    pub left: JoinSide,
    /// The right side.
    #[serde(deserialize_with = "object")]
    pub right: JoinSide,
    /// For a stream-stream join: how much earlier than the left row a matching right row may be.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub before_ms: Option<u64>,
    /// For a stream-stream join: how much later than the left row a matching right row may be.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// For a stream-stream join: how much longer a row waits for matches, in stream time. An outer join requires it,
    /// and an inner join has a default of 24 hours. For a stream-table join: how long reading the stream is delayed, in
    /// wall-clock time, with a default of 0.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// For a stream-table join: how long replaced table rows are kept, in stream time. Without it, they are kept
    /// for 24 hours of real time after stream time has passed their end.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub history_ms: Option<u64>,
    /// For a foreign-key join: whether a result takes the time of its left row. Otherwise it takes the later of the two
    /// rows' times.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_left_time: bool,
}

/// The join type, which determines the unmatched rows that are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JoinKindWord {
    /// No unmatched rows are kept.
    #[default]
    Inner,
    /// Unmatched rows of the left side are kept.
    Left,
    /// Unmatched rows of the right side are kept.
    Right,
    /// Unmatched rows of both sides are kept.
    Full,
}

/// One side of a join.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinSide {
    /// The topic of this side, which must be one of the processor's sources. With `inputs`, it is the topic of the
    /// first input.
    pub topic: String,
    /// Inputs whose combined rows `row` reads, as with `UNION ALL`. If absent, `row` reads the topic's records
    /// directly.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<ProcessorInput>,
    /// How this side's records are read as rows.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub row: ProcessorRow,
    /// The steps that are applied to this side before the join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
    /// The join key, as comma-separated expressions over the row after the steps. Omit it for a table, which joins on
    /// its own key. The exception is the left side of a table-table join, where it specifies a foreign key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// For a windowed table that joins on its own key: the window bounds that follow the key columns in the join key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub window_key: Vec<WindowBoundWord>,
}

/// A bound of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WindowBoundWord {
    /// `WINDOWSTART`.
    Start,
    /// `WINDOWEND`.
    End,
}

impl JoinSide {
    /// The topics that this side reads.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.topic).chain(self.inputs.iter().map(|input| &input.topic))
    }
}

impl ProcessorJoin {
    /// Whether this is a table-table join in which the left rows refer to the keys of the right rows.
    pub fn is_foreign_key(&self) -> bool {
        self.left.row.kind == RowKindWord::Table && self.left.on.is_some()
    }
}

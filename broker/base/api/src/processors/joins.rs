//! The join in a processor's document.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::document::ProcessorStep;
use super::relations::ProcessorInput;
use super::rows::{ProcessorRow, RowKindWord, is_default};
use crate::strict::{object, objects, whole_if_there};

/// Joins two streams, a stream (left) with a table, or two tables. A joined row has the columns of both sides, whose
/// names must differ. The steps of the document follow the join.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorJoin {
    /// Which rows without a partner stay; `inner` if it is absent.
    #[serde(default)]
    pub kind: JoinKindWord,
    /// The left side.
    #[serde(deserialize_with = "object")]
    pub left: JoinSide,
    /// The right side.
    #[serde(deserialize_with = "object")]
    pub right: JoinSide,
    /// For two streams: how much earlier than the left row the right one may be.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub before_ms: Option<u64>,
    /// For two streams: how much later than the left row the right one may be.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub after_ms: Option<u64>,
    /// For two streams: how much longer a row waits for partners, in stream time; 60000 if it is absent. For a stream
    /// and a table: how much later the stream is read, by the clock; 0 if it is absent.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub grace_ms: Option<u64>,
    /// For a stream and a table: how long replaced rows stay, in stream time; 60000 if it is absent.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub history_ms: Option<u64>,
    /// For a join on a foreign key: whether a result has the time of its left row. Otherwise it has the later time of
    /// both rows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_left_time: bool,
}

/// Which rows of a join stay without a partner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JoinKindWord {
    /// None.
    #[default]
    Inner,
    /// Those of the left side.
    Left,
    /// Those of the right side.
    Right,
    /// Those of both sides.
    Full,
}

/// One side of a join.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinSide {
    /// One of the document's sources. With `inputs`, that of the first one.
    pub topic: String,
    /// Makes the rows that `row` reads. If it is absent, `row` reads the records of the topic.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<ProcessorInput>,
    /// How its records are read as rows.
    #[serde(default, deserialize_with = "object", skip_serializing_if = "is_default")]
    pub row: ProcessorRow,
    /// The steps before the join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
    /// The join key: expressions of the row after the steps, with commas between them. A table joins on its own key,
    /// and has none. Only the left one of two tables may have it, as a foreign key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub on: Option<String>,
    /// For a windowed table that joins on its own key: the bounds that follow the key's columns in the join key.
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
    /// The topics that it reads.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.topic).chain(self.inputs.iter().map(|input| &input.topic))
    }
}

impl ProcessorJoin {
    /// Whether it joins two tables, and the left rows name the keys of the right ones.
    pub fn is_foreign_key(&self) -> bool {
        self.left.row.kind == RowKindWord::Table && self.left.on.is_some()
    }
}

//! The operator of a processor, as the metadata store it. Not here: how its kinds are checked and run
//! (`levada_processors`).

use levada_model::json::read_tree;
use levada_model::{ModuleRef, TopicName};
use serde::{Deserialize, Serialize};

use crate::ProcessorStep;

/// How a processor turns records into rows. A join and a table have neither `group_by` nor `window`. A stateful module
/// uses only `group_by`, `idle_ms` and `shared_time`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperatorSpec {
    /// The location of the group key. `None` means the record's key.
    pub group_by: Option<KeyPointers>,
    /// The window. `None` means a running aggregate.
    pub window: Option<WindowSpec>,
    #[serde(rename = "aggregate")]
    pub kind: OperatorKind,
    /// When the operator writes rows. `Final` needs a window.
    pub emit: EmitSpec,
    /// After this time without records, stream time follows the clock. Needs a window, a join or a stateful module.
    pub idle_ms: Option<u64>,
    /// Whether all its tasks have one stream time. Needs the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_time: bool,
    /// Whether the definition states no grace period for its windows or its join of streams. The stored grace period is
    /// then the default in stream time, after which some windows also wait for a day of real time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_default_grace: bool,
    /// The largest accumulator of an aggregator module, unless that is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bytes_max: Option<u64>,
    /// The topic for late records. Needs a window or a join.
    pub late: Option<TopicName>,
    /// The key of the operator's rows.
    pub sink_key: SinkKey,
}

/// JSON pointers to the parts of a record that make a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyPointers {
    /// The key is the text of a string, or the JSON text of another value.
    One(String),
    /// The key is a JSON array of the values. Without pointers, all records have the key `[]`.
    Several(Vec<String>),
    /// Pointers into the record's key instead of its value.
    OfKey(Box<KeyPointers>),
}

/// The windows of a processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WindowSpec {
    /// Kind and sizes. The state depends on them.
    pub shape: WindowShape,
    /// How long a window accepts records after its end, in stream time.
    pub grace_ms: u64,
    /// Tumbling and hopping windows begin this much after the multiples of their advance. It is less than the advance,
    /// and the state depends on it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub offset_ms: u64,
}

/// The kind of a window with its sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WindowShape {
    /// Windows that follow each other.
    Tumbling {
        /// The length of a window.
        size_ms: u64,
    },
    /// Windows that overlap.
    Hopping {
        /// The length of a window.
        size_ms: u64,
        /// The time between the starts of two windows.
        advance_ms: u64,
    },
    /// One window for each set of records that are close enough.
    Sliding {
        /// The largest difference between two times in a window.
        difference_ms: u64,
    },
    /// Windows that end with a pause.
    Session {
        /// The longest pause within a session.
        gap_ms: u64,
    },
}

/// The kind of an operator. The text of a built-in aggregate is a JSON pointer to a number in the value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperatorKind {
    /// The number of records.
    Count,
    Sum(String),
    Min(String),
    Max(String),
    /// The arithmetic mean.
    Avg(String),
    /// A module of the world `aggregator`.
    Module {
        module: ModuleRef,
        /// The module's config as JSON.
        config: String,
    },
    /// The aggregates of a query.
    Sql {
        /// The object `aggregate.sql` as JSON text.
        text: String,
        /// The module of one of them, with its config as JSON text.
        module: Option<(ModuleRef, String)>,
    },
    /// A join of the sources.
    Join {
        /// The object `join` as JSON text.
        text: String,
        /// The steps of its left and its right side.
        steps: [Vec<ProcessorStep>; 2],
    },
    /// The last row of each key. It has the object `table` as JSON text.
    Table(String),
    /// The first rows of each partition. It has the object `rank` as JSON text.
    Rank(String),
    /// Columns from the earlier rows of each partition. It has the object `over` as JSON text.
    Over(String),
    /// A module of the world `stateful`.
    Stateful(StatefulSpec),
}

/// A module with a state and a timer for each group key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StatefulSpec {
    pub module: ModuleRef,
    /// The module's config as JSON.
    pub config: String,
    /// The topic with its rules. The config then has the member `rules`, without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_topic: Option<TopicName>,
    /// The clock of its timers. The state depends on it.
    pub clock: Clock,
    /// How long a timer waits for earlier records, in stream time.
    pub grace_ms: u64,
    /// Whether records wait for the grace too, and reach the module in the order of their times.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sorted: bool,
    /// Whether all its tasks have one stream time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_time: bool,
    /// The largest state of one key, unless that is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bytes_max: Option<u64>,
    /// After this time, a key without a timer expires.
    pub ttl_ms: Option<u64>,
    /// The topics besides the sink, in the order of their names. A topic can have several names, or be the sink too.
    pub outputs: Vec<(String, TopicName)>,
}

/// What moves the stream time of a stateful module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Clock {
    /// The times of the records.
    #[default]
    Event,
    /// The times of the records up to the present, and the present when all stored records are read.
    Wall,
}

/// When a processor writes rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EmitSpec {
    /// Writes a row for each record and window.
    #[default]
    Changes,
    /// Writes a row once, when the window closes.
    Final,
}

/// The key of a row in the sink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SinkKey {
    /// JSON with the group key and the bounds of the window; without a window, the group key.
    #[default]
    Window,
    Group,
}

impl KeyPointers {
    /// All pointers, in order.
    pub fn as_slice(&self) -> &[String] {
        match self {
            Self::One(pointer) => std::slice::from_ref(pointer),
            Self::Several(pointers) => pointers,
            Self::OfKey(pointers) => pointers.as_slice(),
        }
    }

    /// Whether the pointers refer to the record's key.
    pub fn is_of_key(&self) -> bool {
        matches!(self, Self::OfKey(_))
    }
}

impl WindowShape {
    /// The name of the shape's field in a definition.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tumbling { .. } => "tumbling",
            Self::Hopping { .. } => "hopping",
            Self::Sliding { .. } => "sliding",
            Self::Session { .. } => "session",
        }
    }
}

impl OperatorSpec {
    /// Whether each of its results is a new row, and replaces no earlier one.
    pub(crate) fn appends_rows(&self) -> bool {
        use OperatorKind::{Avg, Count, Join, Max, Min, Module, Over, Rank, Sql, Stateful, Sum, Table};
        match &self.kind {
            Count | Sum(_) | Min(_) | Max(_) | Avg(_) | Module { .. } | Sql { .. } => self.emit == EmitSpec::Final,
            Join { text, .. } => read_tree(text).is_ok_and(|join| join["left"]["row"]["kind"] != "table"),
            Table(_) | Rank(_) => false,
            Over(_) | Stateful(_) => true,
        }
    }
}

impl OperatorKind {
    /// The name of the operator's field in a definition.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Sum(_) => "sum",
            Self::Min(_) => "min",
            Self::Max(_) => "max",
            Self::Avg(_) => "avg",
            Self::Module { .. } => "module",
            Self::Sql { .. } => "sql",
            Self::Join { .. } => "join",
            Self::Table(_) => "table",
            Self::Rank(_) => "rank",
            Self::Over(_) => "over",
            Self::Stateful(_) => "stateful",
        }
    }

    /// A JSON pointer to the field of a document that has it.
    pub fn field(&self) -> &'static str {
        match self {
            Self::Join { .. } => "/join",
            Self::Table(_) => "/table",
            Self::Rank(_) => "/rank",
            Self::Over(_) => "/over",
            Self::Stateful(_) => "/stateful",
            _ => "/aggregate",
        }
    }

    /// A JSON pointer to the object of a document that names its [module](Self::module).
    pub fn module_field(&self) -> &'static str {
        match self {
            Self::Sql { .. } => "/aggregate/sql/module",
            _ => self.field(),
        }
    }

    /// A JSON pointer to its field, if it is a kind of SQL.
    pub(crate) fn sql_field(&self) -> Option<&'static str> {
        match self {
            Self::Count | Self::Sum(_) | Self::Min(_) | Self::Max(_) | Self::Avg(_) => None,
            Self::Module { .. } | Self::Stateful(_) => None,
            Self::Sql { .. } => Some("/aggregate/sql"),
            Self::Join { .. } | Self::Table(_) | Self::Rank(_) | Self::Over(_) => Some(self.field()),
        }
    }

    /// Returns the operator's module of the world `aggregator` or `stateful`, with its config.
    pub fn module(&self) -> Option<(&ModuleRef, &str)> {
        match self {
            Self::Module { module, config }
            | Self::Stateful(StatefulSpec { module, config, .. })
            | Self::Sql { module: Some((module, config)), .. } => Some((module, config)),
            _ => None,
        }
    }

    /// The pointer to the number, if it is a built-in aggregate that reads one.
    pub fn pointer(&self) -> Option<&str> {
        match self {
            Self::Sum(pointer) | Self::Min(pointer) | Self::Max(pointer) | Self::Avg(pointer) => Some(pointer),
            _ => None,
        }
    }
}

fn is_zero(ms: &u64) -> bool {
    *ms == 0
}

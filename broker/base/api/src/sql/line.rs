//! The lines of a response to SQL.

use levada_model::{Warning, WarningCode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::word::words;
use crate::{Problem, RebuiltTable, WarningDetail};

/// A line of a response to SQL. A query's last line is `End` or `Problem`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", try_from = "SqlLineFields")]
pub enum SqlLine {
    /// A statement that returns no rows has run.
    Done(SqlDone),
    /// The first line of a result.
    Columns(SqlColumns),
    /// A row. In a table, it replaces the row with the same key.
    Row {
        /// The row's key, if the result is a table.
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        /// An object with one field per column.
        row: Box<RawValue>,
    },
    /// The row with this key was deleted from the table.
    Delete {
        /// The key.
        key: String,
    },
    /// A push query has sent the current rows of its table. Changes follow.
    CaughtUp,
    /// The rows and deletions before this line are one version of a live result.
    #[serde(rename = "caught_up")]
    Version(SqlVersion),
    /// A live query still runs.
    #[serde(rename = "progress")]
    Age {
        /// How long the next version has been overdue; 0 if the last version is up to date.
        age_ms: u64,
    },
    /// The progress of a query.
    Progress {
        /// Number of records that the query has read.
        read: u64,
        /// Number of offsets that the query has yet to read.
        lag: u64,
        /// The position after all earlier lines; none if the query cannot be continued.
        cursor: Option<String>,
    },
    /// Something needs attention, and the query continues.
    Warning(WarningDetail),
    /// The result is complete.
    End {
        /// Number of `Row` lines.
        rows: u64,
        /// Number of records that the query has read.
        read: u64,
        /// Number of records that the query skipped. A warning gives each cause.
        skipped: u64,
    },
    /// The query has failed.
    Problem {
        /// The error.
        problem: Box<Problem>,
    },
}

/// What a statement has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SqlDone {
    /// The statement's leading keywords, such as `CREATE TABLE`.
    pub statement: String,
    /// The stream, table, view, function or query that the statement affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The topic of this stream or table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The processors that the statement created, changed or deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub processors: Vec<String>,
    /// Number of records that the statement wrote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
    /// What `CREATE` or `INSERT … SELECT` has done with its definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<SqlChange>,
    /// What a completed `REBUILD` changed in each table.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rebuilt_tables: Vec<RebuiltTable>,
}

words! {
    /// What a statement has done with a definition.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum SqlChange {
        /// The definition is new.
        Created = "created",
        /// The stored definition was kept.
        Unchanged = "unchanged",
        /// The definition replaced an existing one.
        Replaced = "replaced",
    }
}

/// The shape of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SqlColumns {
    /// Whether the result is a stream, or a table whose rows have keys.
    pub kind: SqlKind,
    /// The columns, in order.
    pub columns: Vec<SqlColumn>,
    /// Whether the query continues after the stored records.
    pub push: bool,
    /// Whether the query resumed from a cursor. If not, the client must discard the rows of any earlier attempt.
    pub resumed: bool,
    /// Whether the rows come in versions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub live: bool,
}

/// The end of a version of a live result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SqlVersion {
    /// The value of `NOW()`, in milliseconds since 1970.
    pub as_of: i64,
    /// The warnings of this version, which replace those of the previous version.
    pub warnings: Vec<String>,
    /// The entries of `warnings`, each with its code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// The keys of all rows, if the query has `ORDER BY` and they differ from those of the earlier version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<Vec<String>>,
}

/// Whether a result is a stream of rows, or a table with one row for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SqlKind {
    /// Rows are only added.
    Stream,
    /// Rows have a `key`, and are replaced or deleted.
    Table,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlColumn {
    /// The column's name.
    pub name: String,
    /// The column's type, as in `CREATE`.
    #[serde(rename = "type")]
    pub sql_type: String,
    /// Whether the column is part of the key.
    pub key: bool,
}

/// The type of a line in a SQL response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SqlLineType {
    /// A statement that returns no rows has run.
    Done,
    /// The first line of a result.
    Columns,
    /// A row.
    Row,
    /// The row with this key was deleted from the table.
    Delete,
    /// A push query has sent the current rows of its table, or a live query has sent a complete version.
    CaughtUp,
    /// The progress of a query.
    Progress,
    /// Something needs attention, and the query continues.
    Warning,
    /// The result is complete.
    End,
    /// The query has failed.
    Problem,
}

/// A line of a SQL response. Each field's description starts with the line types that have the field. The last line of
/// a query is `end` or `problem`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = SqlLine)]
pub struct SqlLineFields {
    /// The type of the line.
    #[serde(rename = "type")]
    line_type: SqlLineType,
    /// `done`: the statement's leading keywords, such as `CREATE TABLE`.
    statement: Option<String>,
    /// `done`: the name of the stream, table, function or query.
    name: Option<String>,
    /// `done`: the topic of this stream or table.
    topic: Option<String>,
    /// `done`: the processors that were created, changed or deleted.
    processors: Option<Vec<String>>,
    /// `done`, after `CREATE` or `INSERT … SELECT`: what happened to the definition.
    change: Option<SqlChange>,
    /// `done`, after a completed `REBUILD`: what it changed in each table.
    rebuilt_tables: Option<Vec<RebuiltTable>>,
    /// `columns`: whether the result is a stream, or a table whose rows have keys.
    kind: Option<SqlKind>,
    /// `columns`: the columns, in order. With `*` on a topic without declared columns, rows can have additional fields.
    columns: Option<Vec<SqlColumn>>,
    /// `columns`: whether the query keeps running after it has read the stored records.
    push: Option<bool>,
    /// `columns`: whether the query resumed from a cursor. If not, discard the rows of any earlier attempt.
    resumed: Option<bool>,
    /// `columns`: true for a live query. Display its rows only at each `caught_up` line. Another `columns` line
    /// discards all rows.
    live: Option<bool>,
    /// `caught_up` of a live query: the value of `NOW()` in this version, in milliseconds since 1970.
    as_of: Option<i64>,
    /// `caught_up` of a live query: all warnings of this version.
    warnings: Option<Vec<String>>,
    /// `caught_up` of a live query: the same warnings with their codes; absent if there are none.
    warning_details: Option<Vec<WarningDetail>>,
    /// `caught_up` of a live query with `ORDER BY`: the keys of all rows, in order. Absent if the order has not
    /// changed.
    order: Option<Vec<String>>,
    /// `progress` of a live query: how long the next version has been overdue; 0 if the rows are up to date.
    age_ms: Option<u64>,
    /// `row`, `delete`: the key, if the result is a table. A row replaces the one with the same key.
    key: Option<String>,
    /// `row`: an object with one field per column.
    #[schema(value_type = Option<Value>)]
    row: Option<Box<RawValue>>,
    /// `progress`, `end`: number of records that were read. Queries that run with a ticket omit `read`, `lag` and
    /// `skipped`.
    read: Option<u64>,
    /// `progress`: number of offsets that are still to be read.
    lag: Option<u64>,
    /// `progress`: the position after all earlier lines; null if the query cannot be continued.
    cursor: Option<String>,
    /// `warning`: what needs attention, and why.
    detail: Option<String>,
    /// `warning`: the warning's stable code, as in `WarningDetail`.
    #[schema(value_type = Option<String>)]
    code: Option<WarningCode>,
    /// `warning`: the stream or table that the warning is about; absent if it is about the query itself.
    result: Option<String>,
    /// `warning`: when the warning last occurred, in milliseconds since 1970; absent if unknown.
    last_at: Option<i64>,
    /// `warning`: true if `ACCEPT WARNINGS` can clear the warning.
    acceptable: Option<bool>,
    /// `end`: number of `row` lines. `done`: number of records that were written.
    rows: Option<u64>,
    /// `end`: number of records that were skipped. A warning names each cause.
    skipped: Option<u64>,
    /// `problem`: the error.
    #[schema(value_type = Option<Problem>)]
    problem: Option<Box<Problem>>,
}

/// All lines of a SQL response in one JSON object.
#[derive(Debug, Deserialize, ToSchema)]
pub struct SqlResult {
    /// The lines, in order.
    #[schema(value_type = Vec<SqlLineFields>)]
    pub lines: Vec<SqlLine>,
}

/// serde cannot read a tagged enum and keep the digits of its rows.
impl TryFrom<SqlLineFields> for SqlLine {
    type Error = &'static str;

    fn try_from(line: SqlLineFields) -> Result<Self, Self::Error> {
        const MISSING: &str = "a field is missing in a line of this type";
        Ok(match line.line_type {
            SqlLineType::Done => Self::Done(SqlDone {
                statement: line.statement.ok_or(MISSING)?,
                name: line.name,
                topic: line.topic,
                processors: line.processors.unwrap_or_default(),
                rows: line.rows,
                change: line.change,
                rebuilt_tables: line.rebuilt_tables.unwrap_or_default(),
            }),
            SqlLineType::Columns => Self::Columns(SqlColumns {
                kind: line.kind.ok_or(MISSING)?,
                columns: line.columns.ok_or(MISSING)?,
                push: line.push.ok_or(MISSING)?,
                resumed: line.resumed.ok_or(MISSING)?,
                live: line.live.unwrap_or(false),
            }),
            SqlLineType::Row => Self::Row { key: line.key, row: line.row.ok_or(MISSING)? },
            SqlLineType::Delete => Self::Delete { key: line.key.ok_or(MISSING)? },
            SqlLineType::CaughtUp if let Some(as_of) = line.as_of => Self::Version(SqlVersion {
                as_of,
                warnings: line.warnings.ok_or(MISSING)?,
                warning_details: line.warning_details.unwrap_or_default(),
                order: line.order,
            }),
            SqlLineType::CaughtUp => Self::CaughtUp,
            SqlLineType::Progress if let Some(age_ms) = line.age_ms => Self::Age { age_ms },
            // A ticket's bearer gets no record counts.
            SqlLineType::Progress => {
                Self::Progress { read: line.read.unwrap_or(0), lag: line.lag.unwrap_or(0), cursor: line.cursor }
            }
            SqlLineType::Warning => Self::Warning(WarningDetail {
                detail: line.detail.ok_or(MISSING)?,
                // Brokers before 0.4.0 send no code.
                code: line.code.unwrap_or(WarningCode::Unknown),
                result: line.result,
                last_at: line.last_at,
                acceptable: line.acceptable.unwrap_or(false),
            }),
            SqlLineType::End => Self::End {
                rows: line.rows.ok_or(MISSING)?,
                read: line.read.unwrap_or(0),
                skipped: line.skipped.unwrap_or(0),
            },
            SqlLineType::Problem => Self::Problem { problem: line.problem.ok_or(MISSING)? },
        })
    }
}

impl From<&Warning> for SqlLine {
    fn from(warning: &Warning) -> Self {
        Self::Warning(warning.into())
    }
}

impl SqlVersion {
    /// The end of a version with these warnings.
    pub fn new(as_of: i64, warnings: &[Warning], order: Option<Vec<String>>) -> Self {
        let warning_details = warnings.iter().map(WarningDetail::from).collect();
        Self { as_of, warnings: warnings.iter().map(Warning::to_string).collect(), warning_details, order }
    }
}

impl SqlLine {
    /// Reads the JSON of a line. Its reader is large, so other crates share this copy.
    ///
    /// # Errors
    /// If the JSON is no such line.
    pub fn from_json(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(json)
    }

    /// The type of the line.
    pub fn line_type(&self) -> SqlLineType {
        match self {
            Self::Done(_) => SqlLineType::Done,
            Self::Columns(_) => SqlLineType::Columns,
            Self::Row { .. } => SqlLineType::Row,
            Self::Delete { .. } => SqlLineType::Delete,
            Self::CaughtUp | Self::Version(_) => SqlLineType::CaughtUp,
            Self::Progress { .. } | Self::Age { .. } => SqlLineType::Progress,
            Self::Warning(_) => SqlLineType::Warning,
            Self::End { .. } => SqlLineType::End,
            Self::Problem { .. } => SqlLineType::Problem,
        }
    }
}

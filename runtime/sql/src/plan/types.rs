//! What the planner gets, and what it returns.

use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorRow, RowKindWord, SinkSchema};
use levada_extension::CallSection;
use levada_model::{SchemaType, Timestamp};
use serde_json::value::RawValue;

use super::catalog::{Column, Declaration, FunctionDeclaration};
use super::reads::bounds::EarliestTime;
use super::reads::clock_uses::LivePlan;
use super::reads::look_ups::LookUp;
use super::reads::orders::ReadOrder;
use super::reads::ranges::TimeRange;
use super::statements::writes::ChangePlan;
use super::warnings::expectations::FieldPath;
use crate::error::Span;
use crate::formats::KeyColumns;
use crate::once::OnceOperation;
use crate::rows::RoutingTerm;
use crate::syntax::{ControlAction, IfExists, Name, ObjectKind, RebuildStatement, ShowKind};
use crate::types::Type;

/// What a request gives besides its text.
#[derive(Clone, Debug, Default)]
pub struct Settings<'a> {
    /// A value for each `?` of the whole text.
    pub params: &'a [Box<RawValue>],
    /// Set for the query of a ticket: the indexes of the `params` that its bearer fills. The planner then tests the
    /// ticket's own conditions first, and rejects a query that would reveal something of the rows that they exclude.
    pub page_params: Option<&'a [usize]>,
    /// Whether the ticket is being made, so that NULL stands for each value of the page.
    pub lacks_page_values: bool,
    /// The values of the plan's first [`memberships`](QueryPlan::memberships), each as a JSON array. The remaining
    /// memberships have no values.
    pub members: &'a [Box<RawValue>],
    /// Whether `IN (SELECT …)` stays a join beside the list of its membership. The list then only saves work, and a
    /// value in it that is no longer true admits no row. But the plan names its member, so no other one can share it.
    pub keeps_member_joins: bool,
    /// The column types of the membership lists, which are the last `params`. Only the planner sets this field.
    pub member_types: &'a [Type],
    /// Where streams begin, as `start` in a document.
    pub start: Option<String>,
    /// The idle time, as in a processor definition. It applies to windows, to `OVER`, and to joins of two streams.
    pub idle_ms: Option<u64>,
    /// The value of `NOW()` in a bounded query, in `INSERT … VALUES` and in `DELETE`.
    pub now_ms: i64,
    /// Whether a bounded query gets a [`LivePlan`].
    pub is_live: bool,
    /// Whether the statement is that of a stored query. If 0.4.0 has stored it without a grace period that it must now
    /// state, it keeps the one that it had.
    pub is_stored: bool,
    /// Each of the [`topics_to_sample`](super::topics_to_sample), with the fields of its last records.
    pub sampled_fields: &'a [(String, Vec<String>)],
}

/// What a statement asks for.
#[derive(Clone, Debug)]
pub enum Plan {
    Query(Box<QueryPlan>),
    /// `CREATE STREAM` or `CREATE TABLE`.
    Create(Box<CreatePlan>),
    CreateFunction {
        /// What to store.
        declaration: FunctionDeclaration,
        /// The place of its name.
        span: Span,
        /// What to do if the name is declared.
        if_exists: IfExists,
    },
    /// `CREATE VIEW`. What is stored is the text of the statement.
    CreateView(Box<ViewPlan>),
    /// `INSERT INTO … SELECT`.
    InsertQuery {
        name: String,
        topic: String,
        /// What to run.
        query: PersistentQuery,
        /// What its last stage writes with.
        schemas: Box<WrittenSchemas>,
    },
    /// `INSERT INTO … VALUES`, or `DELETE` by key.
    Write {
        /// Whether the statement is a `DELETE`.
        is_delete: bool,
        /// The stream or table.
        name: String,
        topic: String,
        /// What to write, in order.
        records: Vec<NewRecord>,
        /// What their JSON is encoded with.
        schemas: Box<WrittenSchemas>,
        /// The warnings about values that are probably not what was meant.
        warnings: Vec<String>,
    },
    /// `UPDATE`, `DELETE` with another condition, or `INSERT … ON CONFLICT`.
    Change(Box<ChangePlan>),
    Drop {
        /// What the name is.
        kind: ObjectKind,
        /// The name as it is declared.
        name: String,
        /// The place of the name.
        span: Span,
        /// False only after `IF EXISTS`.
        exists: bool,
        /// Whether to delete its topic too.
        delete_topic: bool,
    },
    Show(ShowKind),
    /// `SHOW CREATE`. Without a name, it shows all definitions.
    ShowCreate(Option<ObjectKind>, Option<Name>),
    /// `DESCRIBE`, with the declaration. For an undeclared topic, it says how queries read the topic.
    Describe(Declaration),
    /// `DESCRIBE` of a view, with the query that selects all its columns.
    DescribeView(Box<QueryPlan>),
    Explain(Vec<Stage>),
    /// `PAUSE`, `RESUME` or `TERMINATE`.
    Control {
        /// The statement's action.
        action: ControlAction,
        /// The processor, as it was written.
        name: Name,
    },
    Rebuild(RebuildStatement),
    /// `CANCEL REBUILD`, with the name as it was written.
    CancelRebuild(Name),
    /// `ACCEPT WARNINGS`, with the stream, table or topic that it names.
    AcceptWarnings(Declaration),
    /// `SET 'auto.offset.reset'`.
    Set {
        /// `earliest` or `latest`.
        start: String,
    },
}

impl Plan {
    /// What the planner has found doubtful in its query.
    pub fn warnings(&self) -> &[String] {
        match self {
            Self::Query(query) => &query.warnings,
            Self::Create(create) => create.query.as_ref().map_or(&[], |query| &query.warnings),
            Self::CreateView(view) => &view.query.warnings,
            Self::InsertQuery { query, .. } => &query.warnings,
            Self::Change(change) => &change.query.warnings,
            _ => &[],
        }
    }
}

#[derive(Clone, Debug)]
pub struct ViewPlan {
    pub name: String,
    /// The place of its name.
    pub span: Span,
    /// What to do if the name is declared.
    pub if_exists: IfExists,
    /// The bounded query that selects all its columns.
    pub query: QueryPlan,
}

/// A new stream or table.
#[derive(Clone, Debug)]
pub struct CreatePlan {
    /// What to store.
    pub declaration: Declaration,
    /// The place of its name.
    pub span: Span,
    /// What to do if the name is declared.
    pub if_exists: IfExists,
    /// How to create its topic, if that is missing.
    pub topic: NewTopic,
    /// The query that writes it.
    pub query: Option<PersistentQuery>,
    /// What the last stage of the query writes with. Without a query: the schemas for the subjects that are missing.
    pub schemas: WrittenSchemas,
}

/// The schemas of keys and of values, for the parts that are encoded.
pub type WrittenSchemas = [Option<WrittenSchema>; 2];

/// A schema with which a statement writes.
#[derive(Clone, Debug)]
pub struct WrittenSchema {
    /// The schema, as in a processor definition. The id is 0 for a new schema.
    pub sink: SinkSchema,
    /// What to register.
    pub new: Option<NewSchema>,
    /// The first column with a time whose field may have only milliseconds.
    pub(super) coarse_time: Option<String>,
}

/// A schema in which every field may be null.
#[derive(Clone, Debug)]
pub struct NewSchema {
    /// The schema's language.
    pub kind: SchemaType,
    /// The name of its type.
    pub full_name: String,
    /// Whether the schema has Kafka Connect's types for dates and times, as in a [`NamedSchema`](super::NamedSchema).
    pub has_connect_types: bool,
    /// The type of its values.
    pub sql_type: Type,
}

/// The topic of a new stream or table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Whether the statement reads as if the topic exists.
    pub is_expected: bool,
    pub partitions: u32,
    /// The replication factor; the broker's default if there is none.
    pub replicas: Option<u16>,
    /// Settings, with their values as text.
    pub config: Vec<(&'static str, String)>,
}

/// A query that runs as processors.
#[derive(Clone, Debug)]
pub struct PersistentQuery {
    /// Each after those whose sinks it reads.
    pub stages: Vec<Stage>,
    /// One for each name after `FROM` and `JOIN`.
    pub sources: Vec<QuerySource>,
    /// The views that it reads, also through other views.
    pub views: Vec<String>,
    /// The query's [warnings](Plan::warnings).
    pub warnings: Vec<String>,
    /// The plan of a materialized view. If it is set, `stages` are those of its live query, and are not processors.
    pub view: Option<Box<MaterializedPlan>>,
}

/// How a materialized view stores its rows.
#[derive(Clone, Debug)]
pub struct MaterializedPlan {
    /// The definition of the view's only processor, with the sources and the sink.
    pub document: ProcessorDocument,
    /// The columns, as in the view's declaration.
    pub columns: Option<String>,
    /// The names of the key columns; none if the key is the hash of the row. A single row needs no column.
    pub key: Option<Vec<String>>,
    /// `REFRESH`.
    pub refresh_ms: Option<u64>,
}

/// One processor of a query.
#[derive(Clone, Debug)]
pub struct Stage {
    /// The query's name for the last one, and `NAME.1`, `NAME.2` for those before it.
    pub name: String,
    /// The stage's definition. With `once`, it has only the sources, in the order of the inputs, and the sink. Live
    /// queries share equal definitions.
    pub document: Arc<ProcessorDocument>,
    /// What it does, if only a bounded query can do that.
    pub once: Option<OnceOperation>,
    /// The stage's sources that are not earlier stages.
    pub reads: Vec<TopicRead>,
    /// Whether it is an aggregate without `GROUP BY` and `WINDOW`. In a bounded query, its group `[]` exists also
    /// without records.
    pub has_one_row: bool,
    /// The stage's part of the query's tree, with one line for each relation.
    pub relations: String,
}

impl Stage {
    /// The topics of the tables that streams look up, and all from which earlier stages make these tables.
    pub fn history_topics(stages: &[Self]) -> Vec<&String> {
        let mut topics = Vec::new();
        for Self { document, .. } in stages.iter().rev() {
            if topics.contains(&&document.sink.topic) {
                topics.extend(document.sources.iter().map(|source| &source.topic));
            } else if let Some(join) = &document.join
                && (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Table)
            {
                topics.extend(join.right.topics());
            }
        }
        topics
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Option<Vec<u8>>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Vec<u8>>,
    /// The column `ROWTIME`, if it was given.
    pub timestamp: Option<i64>,
}

/// A bounded query or a push query.
#[derive(Clone, Debug)]
pub struct QueryPlan {
    /// The stages in order. The last one's rows are JSON objects with `columns`. A bounded query has no `table` and no
    /// `subtract`: it must read each current row of a table, or of a join of tables, once.
    pub stages: Vec<Stage>,
    /// One for each name after `FROM` and `JOIN`.
    pub sources: Vec<QuerySource>,
    /// The tables of which a join needs only some keys, in the order in which these keys can be collected.
    pub look_ups: Vec<LookUp>,
    /// The columns of the result that have a name.
    pub columns: Vec<Column>,
    /// Where the result has fields that are not known before the records are read.
    pub open_fields: Vec<OpenFields>,
    /// Whether a row replaces the row of its key.
    pub is_table: bool,
    /// Whether it has `EMIT`.
    pub is_push: bool,
    pub limit: Option<u64>,
    /// Whether it is a push query that only filters, projects and unites streams, and looks rows up in tables.
    pub allows_cursor: bool,
    /// The inner queries that select the customers of a ticket, each with one column. They run first, in this order.
    /// After each one, the statement needs a new plan, with its values in [`Settings::members`].
    pub memberships: Vec<QueryPlan>,
    /// The value of `NOW()`, if it is bounded.
    pub now: Timestamp,
    /// The live plan, which is empty unless the query [is live](Settings::is_live).
    pub live: LivePlan,
    /// Whether an `ORDER BY` may decide the order of its rows.
    pub is_sorted: bool,
    /// The views that the query reads, as in a [`PersistentQuery`].
    pub views: Vec<String>,
    /// The query's [warnings](Plan::warnings).
    pub warnings: Vec<String>,
}

impl QueryPlan {
    /// Lets a bounded query read these records for one of its sources. They have the form in which its topic stores
    /// records.
    pub fn replace_records(&mut self, source: usize, records: Vec<CallSection>) {
        let source = &mut self.sources[source];
        source.records = Some(records.into());
        self.look_ups.retain(|look_up| look_up.topic != source.topic);
    }
}

/// A `*` over undeclared fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenFields {
    /// The number of named columns before it.
    pub at: usize,
    /// The index of the source whose fields these are. None for `value->*`.
    pub source: Option<usize>,
    /// What stands before the name of each field, such as `a_`.
    pub prefix: String,
}

/// A stored topic that a stage reads.
#[derive(Clone, Debug, Default)]
pub struct TopicRead {
    /// The topic's name.
    pub topic: String,
    /// Whether it is read as a table.
    pub is_table: bool,
    /// The index of the query's source whose bounds apply. None if the stage reads the topic for several.
    pub source: Option<usize>,
    /// The times that the stage needs, if an index can find them.
    pub range: Option<TimeRange>,
    /// The terms, each on a different column, of which a bounded query's rows must meet one. Empty means all rows.
    pub union: Vec<RoutingTerm>,
    /// All its equalities together, if it has several conditions. An index uses this term in place of the first one.
    pub term: Option<RoutingTerm>,
    /// Set if a sort with a limit needs only its first rows, or if a table has a range after its equalities.
    pub order: Option<ReadOrder>,
    /// Set for a table whose keys have several spellings.
    pub key_columns: Option<KeyColumns>,
}

/// A stream or table that a query reads.
#[derive(Clone, Debug, Default)]
pub struct QuerySource {
    /// The declared name, or else the topic's name.
    pub name: String,
    pub topic: String,
    /// The place of the name.
    pub span: Span,
    /// Whether it is read as a table.
    pub is_table: bool,
    /// Whether the catalog has a declaration of it.
    pub is_declared: bool,
    /// No record with an earlier timestamp passes `WHERE`. Only the one stream of a bounded `SELECT` has it.
    pub time_from: Option<EarliestTime>,
    /// No record with another key passes `WHERE`. Only the one table of a bounded or push `SELECT` has them.
    pub keys: Option<Vec<Vec<u8>>>,
    /// The records that it has in place of those of its topic. See [`QueryPlan::replace_records`].
    pub records: Option<Arc<[CallSection]>>,
    /// The undeclared fields that the query names.
    pub fields: Vec<Name>,
    /// The undeclared nested fields that the query names.
    pub paths: Vec<FieldPath>,
    /// The source's columns and formats, if a condition compares its key.
    pub compared_key: Option<ProcessorRow>,
}

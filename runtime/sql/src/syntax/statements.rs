//! The trees of statements. Not here: the tree of a `SELECT` (`queries`), and how a statement is parsed (`grammar`).

mod changes;
mod grammar;

use std::fmt;

use super::functions::CreateFunction;
use super::name::Name;
use super::parser::Parser;
use super::queries::Query;
use super::sources::Source;
use super::tree::{ColumnDefinition, Expr};
use crate::error::{Span, SqlError};

#[derive(Clone, Debug)]
pub struct Statement {
    /// The statement's text, without `;` and the comments around it. A last comment that gives a warning is included.
    pub span: Span,
    /// How many `?` it has.
    pub parameters: usize,
    /// The warnings about words and comments that have another meaning in other dialects.
    pub warnings: Vec<String>,
    /// Whether it is a `SELECT` after `LIVE`. It has the plan of a bounded query.
    pub is_live: bool,
    pub(crate) kind: StatementKind,
    /// The list after `RETURNING`, as a query on the stream or table that the statement changes.
    pub(crate) returning: Option<Box<Query>>,
}

#[derive(Clone, Debug)]
pub(crate) enum StatementKind {
    Select(Box<Query>),
    Create(Box<Create>),
    CreateFunction(CreateFunction),
    CreateView(Box<CreateView>),
    InsertValues {
        name: Name,
        alias: Option<Name>,
        columns: Vec<Name>,
        rows: Vec<(Vec<Expr>, Span)>,
    },
    /// `INSERT … VALUES … ON CONFLICT`.
    Upsert {
        name: Name,
        columns: Vec<Name>,
        rows: Vec<(Vec<Expr>, Span)>,
        /// The columns after `ON CONFLICT`, if it names any.
        key: Vec<Name>,
        /// The columns after `SET`. `DO NOTHING` has none.
        assigned: Vec<Name>,
        /// A query like that of an `UPDATE`. The planner adds the source `excluded`.
        query: Box<Query>,
    },
    InsertQuery {
        name: Name,
        properties: Vec<Property>,
        query: Box<Query>,
    },
    /// The query selects the rows, with the new value of each of the columns.
    Update {
        name: Name,
        columns: Vec<Name>,
        query: Box<Query>,
    },
    /// The query selects the rows, and has no columns yet.
    Delete {
        name: Name,
        query: Box<Query>,
    },
    Drop {
        kind: ObjectKind,
        name: Name,
        may_be_missing: bool,
        delete_topic: bool,
    },
    Show(ShowKind),
    /// `SHOW CREATE`. Without a name, it is `SHOW CREATE ALL`.
    ShowCreate(Option<ObjectKind>, Option<Name>),
    Describe(Name),
    /// What the planner makes of `DESCRIBE`, if the name is a view: a query for all its columns.
    DescribeView(Box<Query>),
    Explain(Box<Statement>),
    Control {
        action: ControlAction,
        name: Name,
    },
    Rebuild(RebuildStatement),
    CancelRebuild(Name),
    AcceptWarnings(Name),
    Set {
        start: String,
    },
}

/// `CREATE STREAM`, `CREATE TABLE` or `CREATE MATERIALIZED VIEW`.
#[derive(Clone, Debug)]
pub(crate) struct Create {
    pub(crate) name: Name,
    pub(crate) is_table: bool,
    pub(crate) is_read_only: bool,
    pub(crate) if_exists: IfExists,
    pub(crate) columns: Vec<ColumnDefinition>,
    pub(crate) properties: Vec<Property>,
    pub(crate) query: Option<Query>,
    /// The key of a materialized view, which is empty without `PRIMARY KEY`. Other objects have `None`.
    pub(crate) view_key: Option<Vec<Name>>,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateView {
    pub(crate) name: Name,
    pub(crate) if_exists: IfExists,
    /// `SELECT *` of the view's query, whose columns have the names of the view.
    pub(crate) query: Query,
}

/// One item after `WITH`.
#[derive(Clone, Debug)]
pub(crate) struct Property {
    pub(crate) name: Name,
    /// The text of a string, a number or a word.
    pub(crate) value: String,
    /// The span of the value.
    pub(crate) span: Span,
}

/// What `CREATE` does if the name is declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    Fail,
    /// `OR REPLACE`.
    Replace,
    /// `IF NOT EXISTS`: nothing.
    Keep,
}

/// What a declaration is. It is printed as its keyword.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Stream,
    Table,
    View,
    MaterializedView,
    Function,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShowKind {
    Streams,
    Tables,
    Views,
    MaterializedViews,
    Topics,
    Queries,
    Functions,
}

#[derive(Clone, Debug)]
pub struct RebuildStatement {
    /// A query, or the stream or table that it writes.
    pub name: Name,
    /// Whether it has `ACCEPT REPEATS`.
    pub accepts_repeats: bool,
    /// The names after `ACCEPT LOSS OF`.
    pub accepted_losses: Vec<Name>,
    /// The names after `ACCEPT ERRORS OF`.
    pub accepted_errors: Vec<Name>,
}

/// What to do with a persistent query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlAction {
    Pause,
    Resume,
    Terminate,
}

impl Statement {
    /// Whether it is `SELECT`, `SHOW`, `DESCRIBE` or `EXPLAIN`, or has `RETURNING`.
    pub fn returns_rows(&self) -> bool {
        self.is_query()
            || self.has_returning()
            || matches!(
                self.kind,
                StatementKind::Show(_)
                    | StatementKind::ShowCreate(..)
                    | StatementKind::Describe(_)
                    | StatementKind::Explain(_)
            )
    }

    /// Whether it is `SELECT`.
    pub fn is_query(&self) -> bool {
        matches!(self.kind, StatementKind::Select(_))
    }

    /// Whether it is `SELECT` with `EMIT`.
    pub fn is_push_query(&self) -> bool {
        matches!(&self.kind, StatementKind::Select(query) if query.emit.is_some())
    }

    /// The text of its `RETURNING` clause.
    pub fn returning_span(&self) -> Option<Span> {
        self.returning.as_ref().map(|query| query.span)
    }

    /// The stream or table that loses data through `DELETE`, `DROP … DELETE TOPIC` or `REBUILD … ACCEPT LOSS OF`.
    pub fn deletes_from(&self) -> Option<&Name> {
        match &self.kind {
            StatementKind::Delete { name, .. } | StatementKind::Drop { name, delete_topic: true, .. } => Some(name),
            StatementKind::Rebuild(rebuild) => rebuild.accepted_losses.first(),
            _ => None,
        }
    }

    /// The stream, table or persistent query that the statement removes, with `DROP` or with `TERMINATE`.
    pub fn removes(&self) -> Option<&Name> {
        match &self.kind {
            StatementKind::Control { action: ControlAction::Terminate, name }
            | StatementKind::Drop {
                kind: ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView,
                name,
                ..
            } => Some(name),
            _ => None,
        }
    }

    /// The statement after `EXPLAIN`.
    pub fn explained(&self) -> Option<&Self> {
        if let StatementKind::Explain(inner) = &self.kind { Some(inner) } else { None }
    }

    pub fn has_returning(&self) -> bool {
        self.returning.is_some()
    }

    /// The `SELECT` that gives the result of `RETURNING` when it reads only the changed rows.
    pub fn returning_query(&self) -> Option<Self> {
        let kind = StatementKind::Select(self.returning.clone()?);
        Some(Self { kind, warnings: Vec::new(), returning: None, ..*self })
    }

    /// The `LIVE` query of a `CREATE MATERIALIZED VIEW`. Its places are those in the text of this statement.
    pub fn view_query(&self) -> Option<Self> {
        let StatementKind::Create(create) = &self.kind else { return None };
        create.view_key.as_ref()?;
        Some(Self { is_live: true, kind: StatementKind::Select(create.query.clone()?.into()), ..self.clone() })
    }

    /// Whether it is `INSERT … VALUES` without `ON CONFLICT`.
    pub fn is_insert_values(&self) -> bool {
        matches!(self.kind, StatementKind::InsertValues { .. })
    }

    pub fn is_delete(&self) -> bool {
        matches!(self.kind, StatementKind::Delete { .. })
    }

    pub fn is_update(&self) -> bool {
        matches!(self.kind, StatementKind::Update { .. })
    }

    /// Whether it is `INSERT … VALUES … ON CONFLICT`.
    pub fn is_upsert(&self) -> bool {
        matches!(self.kind, StatementKind::Upsert { .. })
    }

    pub fn is_set(&self) -> bool {
        matches!(self.kind, StatementKind::Set { .. })
    }

    /// The `SELECT` that it is or has.
    pub(crate) fn query(&self) -> Option<&Query> {
        match &self.kind {
            StatementKind::Select(query)
            | StatementKind::InsertQuery { query, .. }
            | StatementKind::Upsert { query, .. }
            | StatementKind::Update { query, .. }
            | StatementKind::Delete { query, .. }
            | StatementKind::DescribeView(query) => Some(query),
            StatementKind::Create(create) => create.query.as_ref(),
            StatementKind::CreateView(view) => Some(&view.query),
            StatementKind::Explain(inner) => inner.query(),
            _ => None,
        }
    }

    pub(crate) fn query_mut(&mut self) -> Option<&mut Query> {
        match &mut self.kind {
            StatementKind::Select(query)
            | StatementKind::InsertQuery { query, .. }
            | StatementKind::Upsert { query, .. }
            | StatementKind::Update { query, .. }
            | StatementKind::Delete { query, .. }
            | StatementKind::DescribeView(query) => Some(query),
            StatementKind::Create(create) => create.query.as_mut(),
            StatementKind::CreateView(view) => Some(&mut view.query),
            StatementKind::Explain(inner) => inner.query_mut(),
            _ => None,
        }
    }

    /// The `CREATE VIEW` that it is or has.
    pub(crate) fn created_view(&self) -> Option<&CreateView> {
        match &self.kind {
            StatementKind::CreateView(view) => Some(view),
            StatementKind::Explain(inner) => inner.created_view(),
            _ => None,
        }
    }

    /// This `DESCRIBE`, for a name that is a view.
    pub(crate) fn describing_view(&self, name: &Name) -> Self {
        Self { kind: StatementKind::DescribeView(Query::all_of(Source::stored(name.clone())).into()), ..self.clone() }
    }

    /// The [parts](Expr::parts) of all its expressions.
    pub(crate) fn parts(&self) -> Vec<&Expr> {
        let rows = match &self.kind {
            StatementKind::InsertValues { rows, .. } | StatementKind::Upsert { rows, .. } => &rows[..],
            _ => &[],
        };
        let of_query = self.query().into_iter().flat_map(Query::all_queries).flat_map(Query::expressions);
        rows.iter().flat_map(|row| &row.0).chain(of_query).flat_map(Expr::parts).collect()
    }
}

impl Property {
    /// Parses the value as a duration, such as `'5 MINUTES'`, and returns it in milliseconds.
    pub(crate) fn duration_ms(&self) -> Result<u64, SqlError> {
        Parser::whole(&self.value, Parser::duration).map_err(|_| {
            SqlError::invalid(self.span, format!("invalid {}: expected a duration, such as '5 MINUTES'", self.name))
        })
    }
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stream => "STREAM",
            Self::Table => "TABLE",
            Self::View => "VIEW",
            Self::MaterializedView => "MATERIALIZED VIEW",
            Self::Function => "FUNCTION",
        })
    }
}

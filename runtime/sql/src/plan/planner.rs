//! Plans each kind of query: builds its tree of relations and its stages. Not here: their sinks, and what `WITH` sets.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use levada_api::{EmitWord, KeyFormatWord, RowFormat};

use super::catalog::{Catalog, Column};
use super::clauses::temporal;
use super::expressions::meanings::ColumnMeanings;
use super::relations::relation::{Operation, Relation};
use super::relations::shape::Kind;
use super::relations::stages::Stages;
use super::tickets::selectors::{Selected, TicketValues};
use super::types::{OpenFields, QuerySource, Settings, Stage};
use super::warnings::notes::Notes;
use crate::error::{Span, SqlError};
use crate::syntax::Query;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Bounded,
    Push,
    Persistent,
}

/// What the reader of some rows would like them to be. A few queries have the same rows as a stream and as a table.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Wish {
    #[default]
    Any,
    /// The reader can read only a stream.
    Stream,
    /// The reader shows the rows as they come, and should not keep a stream in memory for that. In a bounded query, it
    /// depends on the order of the rows in time.
    Live,
    /// The reader can read only a table. In a bounded query, a stream may look up the table's rows of any time.
    Table,
}

/// What all `SELECT`s of one query share.
pub(super) struct Planner<'a> {
    pub(super) catalog: &'a dyn Catalog,
    pub(super) settings: &'a Settings<'a>,
    pub(super) mode: Mode,
    /// Whether the query ends with `EMIT FINAL`. That applies to all its windows that have no `EMIT` of their own.
    pub(super) emits_final: bool,
    /// What the reader of the whole query needs.
    pub(super) wish: Wish,
    /// Each stream, table and topic that is named, in the order of the text.
    pub(super) sources: RefCell<Vec<QuerySource>>,
    /// The places of the joins that have `FOR SYSTEM_TIME AS OF`.
    pub(super) temporal_joins: RefCell<Vec<Span>>,
    /// Whether the rows that are being built are inside an inner query with that clause.
    pub(super) is_in_as_of: Cell<bool>,
    pub(super) notes: Notes,
    /// Set for the query of a ticket.
    pub(super) ticket: Option<TicketValues>,
    /// Whether a source of a ticket may get its selector from an equality with the bearer's rows, or from outside of
    /// its groups.
    pub(super) derives_selectors: bool,
    warnings: RefCell<Vec<String>>,
}

/// The tree of a query, and its result.
pub(super) struct Tree {
    pub(super) relation: Relation,
    mode: Mode,
    span: Span,
    pub(super) sources: Vec<QuerySource>,
    pub(super) columns: Vec<Column>,
    pub(super) open_fields: Vec<OpenFields>,
    pub(super) meanings: ColumnMeanings,
    pub(super) is_table: bool,
    /// The names of the key columns, in the key's order. There are none unless all are selected.
    pub(super) key: Vec<String>,
    /// The format that the keys of its rows have.
    pub(super) key_format: KeyFormatWord,
    /// Whether the sink of a stream must make the keys from the key columns.
    pub(super) has_new_key: bool,
    pub(super) is_windowed: bool,
    /// The format of the first source. A key that the query makes is text, so that a lookup finds it.
    pub(super) format: RowFormat,
    /// The number of rows after which the query ends.
    pub(super) limit: Option<u64>,
    /// The trees of [`QueryPlan::memberships`](super::QueryPlan::memberships).
    pub(super) memberships: Vec<Tree>,
    pub(super) views: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(catalog: &'a dyn Catalog, settings: &'a Settings<'a>, mode: Mode) -> Self {
        Self {
            catalog,
            settings,
            mode,
            emits_final: false,
            wish: Wish::Any,
            sources: RefCell::default(),
            temporal_joins: RefCell::default(),
            notes: Notes::default(),
            ticket: None,
            derives_selectors: false,
            is_in_as_of: Cell::new(false),
            warnings: RefCell::default(),
        }
    }

    /// Whether the query can check its values as it runs, to give advice. The documents of a persistent query must stay
    /// as they are, and the bearer of a ticket gets no advice.
    pub(super) fn can_advise(&self) -> bool {
        self.mode != Mode::Persistent && self.ticket.is_none()
    }

    /// Adds a warning to the plan, unless it has the same one.
    pub(super) fn warn(&self, warning: String) {
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    /// `target` has the columns of the declared stream that gets the rows.
    pub(super) fn tree(self, query: &Query, wish: Wish, target: Option<&[Column]>) -> Result<Tree, SqlError> {
        self.build(query, wish, target).map_err(|error| error.or_at(query.span))
    }

    fn build(mut self, query: &Query, wish: Wish, target: Option<&[Column]>) -> Result<Tree, SqlError> {
        self.emits_final = query.emit.is_some_and(|emit| emit.0 == EmitWord::Final);
        self.wish = wish;
        self.ticket = self.settings.page_params.map(|page_params| TicketValues::new(query, page_params));
        let mut select = self.resolve(&Arc::new(query.clone()))?;
        select.add_partition_columns()?;
        target.map(|columns| select.fit_into(columns)).transpose()?;
        let meanings = self.meanings_of(&select);
        let open_fields = select.open_fields();
        let limit = select.ending_limit();
        let has_new_text_key = select.makes_key();
        let mut relation = match select.build(wish) {
            // A correction can change the text of a value that must equal one in `GROUP BY`.
            Err(_) if self.notes.is_corrected.get() => return self.without_corrections().build(query, wish, target),
            relation => relation?,
        };
        temporal::check_joins(&relation, &self)?;
        let mut memberships = Vec::new();
        if let Some(ticket) = &self.ticket {
            let Selected { rows, lists } = ticket.select_first(&relation, &self)?;
            relation = rows;
            memberships.extend(lists.into_iter().map(|list| self.membership(list, query.span)));
        }
        let shape = &relation.shape;
        let is_table = shape.kind == Kind::Table || (shape.kind == Kind::Growing && wish != Wish::Stream);
        self.warn_of_result(&relation, is_table);
        let key = shape.key_columns();
        let first_scan = relation.scans().find(|scan| scan.read.source == Some(0));
        let mut format = first_scan.map(|scan| scan.row.format).unwrap_or_default();
        if self.sources.borrow().first().is_some_and(|first| !first.is_declared) {
            format = RowFormat::default();
        }
        if has_new_text_key || !relation.is_stored() {
            format.key = KeyFormatWord::Text;
        }
        let columns = relation
            .columns
            .iter()
            .map(|column| Column { is_key: key.iter().flatten().any(|key| *key == column.name), ..column.clone() });
        Ok(Tree {
            columns: columns.collect(),
            is_windowed: is_table && shape.window.is_some() && (key.is_some() || !open_fields.is_empty()),
            key: key.unwrap_or_default(),
            key_format: shape.key_format,
            has_new_key: !is_table && (has_new_text_key || !relation.keeps_keys()),
            sources: self.sources.take(),
            views: query.views.clone(),
            warnings: self.warnings.take(),
            mode: self.mode,
            span: query.span,
            relation,
            open_fields,
            meanings,
            is_table,
            format,
            limit,
            memberships,
        })
    }

    /// A new planner that warns where this one has rewritten an expression to get PostgreSQL's result.
    fn without_corrections(&self) -> Self {
        let mut planner =
            Self { derives_selectors: self.derives_selectors, ..Self::new(self.catalog, self.settings, self.mode) };
        planner.notes.forbids_corrections = true;
        planner
    }

    /// The tree of a part of the query that runs first, and gives the values of a selector.
    fn membership(&self, relation: Relation, span: Span) -> Tree {
        Tree {
            mode: self.mode,
            span,
            sources: self.sources.borrow().clone(),
            columns: relation.columns.clone(),
            open_fields: Vec::new(),
            meanings: ColumnMeanings::default(),
            is_table: relation.shape.is_table(),
            key: Vec::new(),
            key_format: relation.shape.key_format,
            has_new_key: false,
            is_windowed: false,
            format: RowFormat::default(),
            limit: None,
            memberships: Vec::new(),
            views: Vec::new(),
            warnings: Vec::new(),
            relation,
        }
    }
}

impl Tree {
    /// Whether only operations that keep the order of the rows follow a sort.
    pub(super) fn is_sorted(&self) -> bool {
        let mut rows = &self.relation;
        loop {
            match &rows.operation {
                Operation::Sort(sort) if !sort.keys.is_empty() => return true,
                Operation::Sort(_) | Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) => {
                    rows = &rows.inputs[0];
                }
                _ => return false,
            }
        }
    }

    /// `starts` says where the streams begin, and where those of `IN (SELECT …)` begin.
    pub(super) fn stages(&self, name: &str, starts: [&str; 2]) -> Result<Vec<Stage>, SqlError> {
        let key = if self.is_table { Some(&self.key[..]) } else { None };
        Stages::new(name, self.mode, starts, self.span).cut(&self.relation, key, !self.open_fields.is_empty())
    }
}

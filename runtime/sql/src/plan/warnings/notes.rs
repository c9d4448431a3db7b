//! What the `SELECT`s of one query find out for the whole query while their names are resolved, and the warnings that
//! follow from it.
//! Not here: the meanings themselves (`meanings`), and the warnings about costs (`costs`).

mod costs;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use super::advice::OR_LIVE;
use crate::error::SqlError;
use crate::functions::reads_clock;
use crate::plan::clauses::select::{Heading, Select};
use crate::plan::expressions::meanings::{ColumnMeanings, DatabaseMeaning, Meaning, PostgresType};
use crate::plan::expressions::names::{NamedSource, Names};
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Planner};
use crate::plan::relations::relation::Relation;
use crate::plan::types::OpenFields;
use crate::slips::SLIPS_MAX;
use crate::syntax::{Expr, ExprKind, Name, Provenance, Query};

/// Follows the warning of a stored query that reads the clock.
pub(in crate::plan) const OR_MATERIALIZED: &str =
    ", such as a LIVE SELECT. Or store the query with CREATE MATERIALIZED VIEW";

#[derive(Default)]
pub(in crate::plan) struct Notes {
    /// Whether a value so far has a [`Meaning::Database`]. Other queries need not look for one.
    pub(in crate::plan) has_database_types: Cell<bool>,
    /// The types of the casts to `uuid` and to enums. The trees have only their indexes.
    casts: RefCell<Vec<DatabaseMeaning>>,
    /// The distinct types of [`Provenance::Checked`].
    checked_types: RefCell<Vec<Option<PostgresType>>>,
    /// Whether the query uses a JSON value of the database in a way that tells JSON's `null` from NULL.
    pub(in crate::plan) uses_whole_json: Cell<bool>,
    /// Whether it compares times of the database with each other, so that their microseconds count.
    pub(in crate::plan) compares_fine_times: Cell<bool>,
    /// Whether the planner has rewritten an expression to get PostgreSQL's result.
    pub(in crate::plan) is_corrected: Cell<bool>,
    /// Whether it must warn instead, because the rewritten query has no plan.
    pub(in crate::plan) forbids_corrections: bool,
    /// The column meanings of stored sources, by the index of the source.
    stored: RefCell<HashMap<usize, Rc<ColumnMeanings>>>,
    /// The texts of the subtractions of `JSON` whose results the query uses as intervals.
    subtractions: RefCell<BTreeSet<Arc<str>>>,
    /// The subtractions that were known when this pass began. Only these get casts, so that equal texts stay equal.
    known_subtractions: RefCell<BTreeSet<Arc<str>>>,
    pub(in crate::plan) slips: RefCell<Vec<String>>,
    /// The names of the columns of inner queries that read the clock.
    clock_columns: RefCell<BTreeSet<String>>,
    /// The first comparison with the clock.
    clock_condition: RefCell<Option<String>>,
    /// The sources of all queries in whose expressions the current one stands.
    enclosing: RefCell<Vec<NamedSource>>,
}

impl<'a> Planner<'a> {
    /// The first pass of the outermost query. Only an outer query shows that a subtraction in an inner one is that of
    /// two times. So if there is such a subtraction, the pass runs again.
    pub(in crate::plan) fn resolve(&'a self, query: &Arc<Query>) -> Result<Select<'a>, SqlError> {
        let select = Select::new(query.clone(), self, None)?;
        let subtractions = self.notes.subtractions.take();
        if subtractions.is_empty() {
            return Ok(select);
        }
        self.notes.known_subtractions.replace(subtractions);
        self.sources.take();
        Select::new(query.clone(), self, None)
    }

    /// What the columns of the stored source with this index mean.
    pub(in crate::plan) fn stored_meanings(&self, index: usize) -> Rc<ColumnMeanings> {
        let mut known = self.notes.stored.borrow_mut();
        let meanings = known.entry(index).or_insert_with(|| {
            let name = &self.sources.borrow()[index].name;
            let selected = self.catalog.declaration(name).and_then(|declaration| declaration.selected);
            Rc::new(selected.map(|selected| selected.meanings).unwrap_or_default())
        });
        meanings.clone()
    }

    /// Whether a column of a stored source so far has this type.
    pub(in crate::plan) fn has_source_with(&self, wanted: &DatabaseMeaning) -> bool {
        let wanted = Meaning::Database(wanted.clone());
        let count = self.sources.borrow().len();
        (0..count).any(|index| self.stored_meanings(index).0.values().any(|meaning| *meaning == wanted))
    }

    /// What the columns and the fields of a result mean, if it is stored. The second pass reports an error, in better
    /// words.
    pub(in crate::plan) fn meanings_of(&self, result: &Select<'_>) -> ColumnMeanings {
        let mut all = ColumnMeanings::default();
        let Some(Ok(Heading { columns, spreads })) = (self.mode == Mode::Persistent).then(|| result.heading()) else {
            return all;
        };
        for OpenFields { source, prefix, .. } in &spreads {
            let Some(stored) = source.map(|index| self.stored_meanings(index)) else { continue };
            all.0.extend(stored.0.iter().map(|(name, meaning)| (format!("{prefix}{name}"), meaning.clone())));
        }
        all.0.extend(columns.iter().filter_map(|column| Some((column.name.clone(), column.meaning.clone()?))));
        // A declaration has chosen its types.
        all.0.retain(|_, meaning| *meaning != Meaning::Fraction);
        all
    }

    /// Warns of what the notes and the finished tree show.
    pub(in crate::plan) fn warn_of_result(&self, result: &Relation, is_table: bool) {
        self.notes.slips.take().into_iter().for_each(|slip| self.warn(slip));
        let keeps_rows = self.mode == Mode::Persistent || (self.mode == Mode::Push && is_table);
        if keeps_rows && let Some(warning) = self.notes.clock_warning() {
            let remedy = if self.mode == Mode::Push { OR_LIVE } else { OR_MATERIALIZED };
            self.warn(warning + remedy);
        }
        if self.mode == Mode::Persistent {
            costs::warnings(result).into_iter().for_each(|warning| self.warn(warning));
        }
    }
}

impl Notes {
    pub(in crate::plan) fn add_slip(&self, warning: String) {
        let mut slips = self.slips.borrow_mut();
        if slips.len() < SLIPS_MAX && !slips.contains(&warning) {
            slips.push(warning);
        }
    }

    /// Returns the index for [`Provenance::DatabaseCast`].
    pub(in crate::plan) fn add_cast(&self, to: DatabaseMeaning) -> u32 {
        let mut casts = self.casts.borrow_mut();
        casts.push(to);
        casts.len() as u32 - 1
    }

    /// The type of an expression that was such a cast.
    pub(in crate::plan) fn cast_type(&self, expr: &Expr) -> Option<DatabaseMeaning> {
        let Provenance::DatabaseCast(index) = expr.provenance else { return None };
        self.casts.borrow().get(index as usize).cloned()
    }

    /// Returns the index for [`Provenance::Checked`].
    pub(in crate::plan) fn add_checked_type(&self, known: Option<&PostgresType>) -> u32 {
        let mut types = self.checked_types.borrow_mut();
        let index = types.iter().position(|other| other.as_ref() == known).unwrap_or_else(|| {
            types.push(known.cloned());
            types.len() - 1
        });
        index as u32
    }

    pub(in crate::plan) fn checked_type(&self, index: u32) -> Option<PostgresType> {
        self.checked_types.borrow().get(index as usize)?.clone()
    }

    pub(in crate::plan) fn add_subtractions_of_times(&self, texts: &[Arc<str>]) {
        self.subtractions.borrow_mut().extend(texts.iter().cloned());
    }

    pub(in crate::plan) fn subtracts_times(&self, text: &str) -> bool {
        self.known_subtractions.borrow().contains(text)
    }

    /// Gets each column of an inner query.
    pub(in crate::plan) fn add_column(&self, name: &str, value: &Expr, names: &Names<'_>) {
        if self.reads_clock(value, names) {
            self.clock_columns.borrow_mut().insert(name.to_owned());
        }
    }

    /// Gets each comparison. The rows of a window are meant to stay.
    pub(in crate::plan) fn add_comparison(&self, comparison: &Expr, names: &Names<'_>) {
        let is_wanted = names.planner.mode != Mode::Bounded && !names.has_window;
        if is_wanted && self.clock_condition.borrow().is_none() && self.reads_clock(comparison, names) {
            self.clock_condition.replace(Some(names.shown(comparison)));
        }
    }

    pub(in crate::plan) fn clock_warning(&self) -> Option<String> {
        let condition = self.clock_condition.borrow().clone()?;
        Some(format!(
            "{condition} reads the clock once for each record, so rows never leave the result as time passes: use a \
             window such as WINDOW HOPPING, or put the condition into the query that reads the result"
        ))
    }

    /// Resolves a query that stands in an expression of the query with these sources.
    pub(in crate::plan) fn within<R>(&self, sources: &[NamedSource], resolve: impl FnOnce() -> R) -> R {
        let count = self.enclosing.borrow().len();
        self.enclosing.borrow_mut().extend_from_slice(sources);
        let result = resolve();
        self.enclosing.borrow_mut().truncate(count);
        result
    }

    /// Rejects a column that belongs to a query further out than the one directly around its own.
    pub(in crate::plan) fn check_not_far(&self, source: Option<&Name>, name: &Name) -> Result<(), SqlError> {
        let is_far = self.enclosing.borrow().iter().any(|outer| match source {
            Some(alias) => alias.means(&outer.alias),
            None => outer.has_column(&name.text),
        });
        if !is_far {
            return Ok(());
        }
        let column = ExprKind::Column { source: source.cloned(), name: name.clone() };
        let column = Expr::new(column, source.unwrap_or(name).span.to(name.span));
        let detail = format!(
            "{column} is an outer column two levels up, but a query can use only the columns of the query directly \
             around it: join the two inner queries in one FROM, or move the condition to the query between them"
        );
        Err(SqlError::invalid(column.span, detail))
    }

    fn reads_clock(&self, expr: &Expr, names: &Names<'_>) -> bool {
        let has_call = expr.parts().iter().any(|part| match &part.kind {
            ExprKind::Call { name, arguments, .. } => {
                arguments.is_empty() && reads_clock(name, 0) && names.module(name).is_none()
            }
            _ => false,
        });
        let known = self.clock_columns.borrow();
        let mut origins = trees::columns(expr).into_iter().filter_map(|name| names.origin(name));
        has_call
            || (!known.is_empty()
                && origins.any(|origin| {
                    known.contains(&origin.name.text)
                        && origin.source.is_some_and(|index| names.sources[index].stored.is_none())
                }))
    }
}

//! What the names in a `SELECT` mean, and where each resolved column comes from. Not here: how an expression is
//! resolved (`resolution`), and its type (`typing`).
//!
//! In a *resolved* expression, parameters are literals, each function has its exact name, and each column has one name
//! without a source: its own, or in a join `alias_column`. So two resolved expressions are the same if their texts are.

mod functions;
mod resolution;
mod sources;
mod subqueries;

use std::collections::HashMap;

use levada_api::echo;

pub(in crate::plan) use self::sources::{NamedSource, spread_column, topics_to_sample, without_prefix};
use self::subqueries::Inner;
pub(in crate::plan) use self::subqueries::outer_index;
use super::meanings::{self, Meaning, PostgresType};
use super::ratios;
use super::trees::{self, rewrite};
use super::typing::Module;
use crate::error::{Span, SqlError};
use crate::plan::catalog::Column;
use crate::plan::planner::Planner;
use crate::syntax::{Expr, ExprKind, Name, OverWindow, Query};
use crate::types::Type;

pub(in crate::plan) struct Names<'a> {
    pub(in crate::plan) planner: &'a Planner<'a>,
    pub(in crate::plan) sources: Vec<NamedSource>,
    /// How many of them the next expression can use. The condition of a join does not see later ones.
    pub(in crate::plan) visible: usize,
    /// Whether the query has `WINDOW`.
    pub(in crate::plan) has_window: bool,
    /// What the time means that its window names.
    pub(in crate::plan) window_time: Option<Meaning>,
    /// The windows that `OVER` can name.
    windows: Vec<(Name, OverWindow)>,
    /// The columns of `USING`, each with its value.
    pub(in crate::plan) merged: Vec<(String, Expr)>,
    /// The aliases of the select list so far, each with its value.
    pub(in crate::plan) selected: Vec<(String, Expr)>,
    is_in_over: bool,
    /// The sources of the query in whose expression this one stands, and the columns of these that it uses.
    outer: Vec<NamedSource>,
    pub(in crate::plan) outer_columns: Vec<Expr>,
    outer_meanings: Vec<(Option<Meaning>, Option<PostgresType>)>,
    /// The queries in its expressions, by the start of their text.
    subqueries: HashMap<u32, Inner<'a>>,
    /// The resolved columns, by their text.
    origins: HashMap<String, Origin>,
    modules: Vec<Module>,
    /// The exact name for each way in which that of a function was written, so that the catalog is asked once.
    spellings: HashMap<String, String>,
    /// The length of all that has replaced an alias. Otherwise a short text could make a huge tree.
    expanded_bytes: usize,
    new_names: usize,
}

/// Where a resolved column comes from.
pub(in crate::plan) struct Origin {
    /// The source's index. It is `None` for window columns, a joined row's time and key, and what the planner has
    /// added.
    pub(in crate::plan) source: Option<usize>,
    /// The column's name in that source.
    pub(in crate::plan) name: Name,
    pub(in crate::plan) sql_type: Type,
}

impl<'a> Names<'a> {
    pub(in crate::plan) fn new(planner: &'a Planner<'a>) -> Self {
        Self {
            planner,
            sources: Vec::new(),
            visible: 0,
            has_window: false,
            window_time: None,
            windows: Vec::new(),
            merged: Vec::new(),
            selected: Vec::new(),
            is_in_over: false,
            outer: Vec::new(),
            outer_columns: Vec::new(),
            outer_meanings: Vec::new(),
            subqueries: HashMap::new(),
            origins: HashMap::new(),
            modules: Vec::new(),
            spellings: HashMap::new(),
            expanded_bytes: 0,
            new_names: 0,
        }
    }

    /// Creates the names of a query, without its sources yet. For a subquery, `outer` has the outer query's sources.
    pub(in crate::plan) fn of_query(query: &Query, planner: &'a Planner<'a>, outer: &[NamedSource]) -> Self {
        Self {
            has_window: query.window.is_some(),
            windows: query.named_windows.clone(),
            outer: outer.to_vec(),
            ..Self::new(planner)
        }
    }

    /// Creates the names for expressions that the planner writes over the columns of a relation.
    pub(in crate::plan) fn of_columns(columns: &[Column], planner: &'a Planner<'a>) -> Self {
        let mut names = Self::new(planner);
        names.define(columns);
        names
    }

    /// Lets resolved expressions name the columns of a new relation.
    pub(in crate::plan) fn define(&mut self, columns: &[Column]) {
        for Column { name, sql_type, .. } in columns {
            let name = Name::exact(name);
            let new = || Origin { source: None, name: name.clone(), sql_type: Type::Null };
            self.origins.entry(name.to_string()).or_insert_with(new).sql_type = sql_type.clone();
        }
    }

    /// A name that no column has, and with which none begins.
    pub(in crate::plan) fn new_name(&mut self, word: &str) -> String {
        self.new_names += 1;
        let name = format!("{word} {}", self.new_names);
        let is_used = self.origins.keys().any(|known| known.trim_start_matches('"').starts_with(&name));
        if is_used { self.new_name(word) } else { name }
    }

    pub(in crate::plan) fn is_join(&self) -> bool {
        self.sources.len() > 1
    }

    /// Resolves a column of one source.
    pub(in crate::plan) fn column_of(&mut self, index: usize, name: &Name, span: Span) -> Result<Expr, SqlError> {
        let (name, sql_type) = self.sources[index].column(name)?;
        Ok(self.register(Origin { source: Some(index), name, sql_type }, span))
    }

    /// Resolves the JSON object behind one `*` of an inner query.
    pub(in crate::plan) fn spread_of(&mut self, index: usize, spread: usize, span: Span) -> Expr {
        self.register(
            Origin { source: Some(index), name: Name::exact(&spread_column(spread)), sql_type: Type::Json },
            span,
        )
    }

    /// Lets a name without a source mean this value, as `USING` does.
    pub(in crate::plan) fn merge(&mut self, name: &Name, value: Expr) {
        self.merged.retain(|(known, _)| !name.means(known));
        self.merged.push((name.text.clone(), value));
    }

    /// Where a resolved column comes from.
    pub(in crate::plan) fn origin(&self, column: &Name) -> Option<&Origin> {
        self.origins.get(&column.to_string())
    }

    /// What a resolved column means.
    pub(in crate::plan) fn meaning_of(&self, column: &Name) -> Option<Meaning> {
        if let Some(index) = outer_index(column) {
            return self.outer_meanings.get(index)?.0.clone();
        }
        let origin = self.origin(column)?;
        if origin.sql_type == Type::BigInt
            && ["ROWTIME", "WINDOWSTART", "WINDOWEND"].iter().any(|pseudo| origin.name.is(pseudo))
        {
            return Some(Meaning::Moment);
        }
        self.sources[origin.source?].meaning_of(&origin.name, self.planner)
    }

    /// The type that a resolved column has in PostgreSQL.
    pub(in crate::plan) fn database_type_of(&self, column: &Name) -> Option<PostgresType> {
        if let Some(index) = outer_index(column) {
            return self.outer_meanings.get(index)?.1.clone();
        }
        let origin = self.origin(column)?;
        self.sources[origin.source?].database_type_of(&origin.name)
    }

    /// Whether its expressions can use values from a mirrored table.
    pub(in crate::plan) fn reads_database(&self) -> bool {
        let mut selected = self.subqueries.values().flat_map(|inner| &inner.columns);
        self.sources.iter().chain(&self.outer).any(NamedSource::has_database_types)
            || selected.any(|column| column.database_type.is_some())
    }

    /// A column of the query's result, as the query around it sees it.
    pub(in crate::plan) fn result_column(&self, name: &str, value: &Expr) -> Result<Column, SqlError> {
        self.planner.notes.add_column(name, value, self);
        let sql_type = self.result_type(value)?;
        let is_fraction = matches!(sql_type, Type::Decimal { .. })
            && !trees::has_subquery(value)
            && !ratios::has_chosen_decimal(value, self);
        let meaning = meanings::of(value, self).or(is_fraction.then_some(Meaning::Fraction));
        Ok(Column { meaning, database_type: meanings::database_type(value, self), ..Column::new(name, sql_type) })
    }

    pub(in crate::plan) fn is_row_key(&self, value: &Expr) -> bool {
        value.as_column().and_then(|name| self.origin(name)).is_some_and(|origin| origin.name.is("ROWKEY"))
    }

    /// Whether it is the `ROWKEY` of a source with several key columns.
    pub(in crate::plan) fn is_composite_key(&self, value: &Expr) -> bool {
        let source = value.as_column().and_then(|name| self.origin(name)?.source);
        let columns = source.iter().flat_map(|source| &self.sources[*source].columns);
        self.is_row_key(value) && columns.filter(|column| column.is_key).count() > 1
    }

    /// A resolved expression as the user could have written it, for an error.
    pub(in crate::plan) fn shown(&self, expr: &Expr) -> String {
        let mut shown = expr.clone();
        // A variable that hides a column ends the walk. The rest is then shown as it is.
        let _ = rewrite(&mut shown, &mut |expr, _| {
            // The planner adds such checks to queries over mirrored tables.
            while let ExprKind::Call { name, arguments, .. } = &mut expr.kind
                && name.is("WARN_IF")
                && arguments.len() == 3
            {
                *expr = arguments.swap_remove(0);
            }
            if self.is_join()
                && let Some(column) = expr.as_column()
                && let Some(Origin { source: Some(index), name, .. }) = self.origin(column)
            {
                let source = Some(Name::exact(&self.sources[*index].alias));
                expr.kind = ExprKind::Column { source, name: name.clone() };
            }
            Ok(false)
        });
        echo(&shown.to_string()).into_owned()
    }

    /// Whether a resolved column is a bound of the query's window.
    pub(in crate::plan) fn is_window_bound(&self, name: &Name) -> bool {
        self.has_window && (name.is("WINDOWSTART") || name.is("WINDOWEND"))
    }

    pub(in crate::plan) fn check_no_window(&self, expr: &Expr) -> Result<(), SqlError> {
        let Some(name) = trees::columns(expr).into_iter().find(|name| self.is_window_bound(name)) else {
            return Ok(());
        };
        let detail = format!("{name} is known only for a whole window: select it, or use it in HAVING");
        Err(SqlError::invalid(name.span, detail))
    }

    fn own_column(&mut self, name: &str, sql_type: Type, span: Span) -> Expr {
        self.register(Origin { source: None, name: Name::exact(name), sql_type }, span)
    }

    fn register(&mut self, origin: Origin, span: Span) -> Expr {
        let mut name = origin.name.clone();
        if let Some(index) = origin.source
            && self.is_join()
        {
            name = Name::exact(&format!("{}_{}", self.sources[index].alias, name.text));
            while self.origin(&name).is_some_and(|other| !other.is_same(&origin)) {
                name = Name::exact(&format!("{}_", name.text));
            }
        }
        self.origins.entry(name.to_string()).or_insert(origin);
        Expr::new(ExprKind::Column { source: None, name: Name { span, ..name } }, span)
    }
}

impl Origin {
    fn is_same(&self, other: &Self) -> bool {
        self.source == other.source && self.name.to_string() == other.name.to_string()
    }
}

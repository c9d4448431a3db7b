//! What the names in a `SELECT` mean. Not here: the types of its expressions (`typing`).
//!
//! In a *resolved* expression, parameters are literals, each function has its exact name, and each column has one name without a
//! source: its own, or in a join `alias_column`. So two resolved expressions are the same if their texts are.

mod sources;

use std::collections::HashMap;

use levada_api::echo;

pub(in crate::plan) use self::sources::{NamedSource, spread_column, topics_to_sample, without_prefix};
use super::meanings::{self, Meaning};
use super::trees::{self, rewrite};
use super::typing::{Module, Place, Typing};
use super::{clock, lists, postgres, ratios};
use crate::binder::bind_as;
use crate::error::{Span, SqlError};
use crate::functions::{is_aggregate, is_built_in, is_of_first_release, needs_of, unknown_function};
use crate::limits::{SQL_DEPTH_MAX, SQL_TEXT_BYTES_MAX};
use crate::plan::catalog::{self, Column};
use crate::plan::clauses::select::Select;
use crate::plan::planner::Planner;
use crate::plan::tickets::memberships;
use crate::rows::pseudo_column;
use crate::syntax::{Expr, ExprKind, Name, NamedType, OverWindow, Query, Subquery, SubqueryKind};
use crate::types::Type;

/// The start of the resolved name of a column of the outer query. Its number follows, and its text for errors.
const OUTER: &str = "outer column ";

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
    outer_meanings: Vec<Option<Meaning>>,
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
    /// None for the columns of a window, for the time and key of a joined row, and for those that the planner has added.
    pub(in crate::plan) source: Option<usize>,
    /// Its name there.
    pub(in crate::plan) name: Name,
    pub(in crate::plan) sql_type: Type,
}

/// A query in an expression.
struct Inner<'a> {
    /// None when it is joined.
    select: Option<Select<'a>>,
    outer_columns: Vec<Expr>,
    sql_type: Type,
    /// Empty for `EXISTS`.
    columns: Vec<Column>,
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

    /// Without its sources. `outer` has those of the query in whose expression it stands.
    pub(in crate::plan) fn of_query(query: &Query, planner: &'a Planner<'a>, outer: &[NamedSource]) -> Self {
        Self {
            has_window: query.window.is_some(),
            windows: query.named_windows.clone(),
            outer: outer.to_vec(),
            ..Self::new(planner)
        }
    }

    /// For expressions that the planner writes over the columns of a relation.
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

    pub(in crate::plan) fn resolve(&mut self, expr: &Expr) -> Result<Expr, SqlError> {
        self.resolve_with(expr, &[])
    }

    /// Outside aggregates, a name that is no column may also be one of these aliases.
    pub(in crate::plan) fn resolve_with(&mut self, expr: &Expr, aliases: &[(&str, &Expr)]) -> Result<Expr, SqlError> {
        let mut resolved = expr.clone();
        rewrite(&mut resolved, &mut |expr, is_in_lambda| {
            *expr = match &mut expr.kind {
                ExprKind::Parameter(index) => trees::parameter(*index, self.planner.settings.params, expr.span)?,
                ExprKind::In { value, list, .. }
                    if let Some(members) = memberships::Members::of(list, self.planner) =>
                {
                    **value = self.resolve_with(value, aliases)?;
                    *list = members.beside(&self.result_type(value)?)?;
                    return Ok(true);
                }
                ExprKind::Column { source: Some(source), name } => match self.source(source) {
                    Ok(index) => self.column_of(index, name, expr.span)?,
                    Err(error) => self.outer_column(Some(source), name)?.ok_or(error)?,
                },
                ExprKind::Column { source: None, name } => self.column_or_alias(name, aliases)?,
                ExprKind::Call { name, .. } if NamedType::of(name).is_some() => return Ok(false),
                ExprKind::Call { name, arguments, .. } => {
                    *name = self.function(name)?;
                    if !is_in_lambda {
                        postgres::write_out_rows(name, arguments, self);
                    }
                    if aliases.is_empty() || is_in_lambda || !self.is_aggregate(name) {
                        return Ok(false);
                    }
                    self.resolve(expr)?
                }
                ExprKind::Over(_) | ExprKind::Query(_) if is_in_lambda => {
                    return Err(SqlError::invalid(
                        expr.span,
                        "a lambda cannot have OVER or a query: compute it in an inner query",
                    ));
                }
                ExprKind::Over(call) => {
                    call.name = self.function(&call.name)?;
                    self.write_out(&mut call.window)?;
                    let was_in_over = std::mem::replace(&mut self.is_in_over, true);
                    for value in expr.children_mut() {
                        *value = self.resolve_with(value, aliases)?;
                    }
                    self.is_in_over = was_in_over;
                    return Ok(true);
                }
                ExprKind::Query(subquery) => return self.add_subquery(subquery).and(Ok(false)),
                _ => return Ok(false),
            };
            Ok(true)
        })?;
        if trees::depth(&resolved) > SQL_DEPTH_MAX {
            let detail = format!(
                "with its aliases and ? written out, the expression has more than {SQL_DEPTH_MAX} levels: simplify it"
            );
            return Err(SqlError::too_large(expr.span, detail));
        }
        postgres::write_out(&mut resolved, self)?;
        lists::write_out(&mut resolved, self)?;
        meanings::settle(&mut resolved, self);
        ratios::widen(&mut resolved, self)?;
        Ok(resolved)
    }

    /// A copy of a resolved expression, where an alias or a position names it.
    pub(in crate::plan) fn expand(&mut self, value: &Expr, span: Span) -> Result<Expr, SqlError> {
        self.count_copy(value.to_string().len(), span).map(|()| value.clone())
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
        self.merged.retain(|(known, _)| name.find([known.as_str()]) != Ok(Some(0)));
        self.merged.push((name.text.clone(), value));
    }

    /// Where a resolved column comes from.
    pub(in crate::plan) fn origin(&self, column: &Name) -> Option<&Origin> {
        self.origins.get(&column.to_string())
    }

    /// What a resolved column means.
    pub(in crate::plan) fn meaning_of(&self, column: &Name) -> Option<Meaning> {
        if let Some(index) = outer_index(column) {
            return self.outer_meanings.get(index)?.clone();
        }
        let origin = self.origin(column)?;
        if origin.sql_type == Type::BigInt
            && ["ROWTIME", "WINDOWSTART", "WINDOWEND"].iter().any(|pseudo| origin.name.is(pseudo))
        {
            return Some(Meaning::Moment);
        }
        self.sources[origin.source?].meaning_of(&origin.name, self.planner)
    }

    /// A column of the query's result, as the query around it sees it.
    pub(in crate::plan) fn result_column(&self, name: &str, value: &Expr) -> Result<Column, SqlError> {
        self.planner.notes.add_column(name, value, self);
        let sql_type = self.result_type(value)?;
        let is_fraction = matches!(sql_type, Type::Decimal { .. })
            && !self.planner.notes.continues_older
            && !trees::has_subquery(value)
            && !ratios::has_chosen_decimal(value, self);
        let meaning = meanings::of(value, self).or(is_fraction.then_some(Meaning::Fraction));
        Ok(Column { meaning, ..Column::new(name, sql_type) })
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

    pub(in crate::plan) fn module(&self, name: &Name) -> Option<&Module> {
        self.modules.iter().find(|module| module.declaration.name == name.text)
    }

    pub(in crate::plan) fn is_aggregate(&self, name: &Name) -> bool {
        self.module(name).map_or_else(|| is_aggregate(name), |module| module.declaration.is_aggregate)
    }

    pub(in crate::plan) fn is_aggregate_call(&self, expr: &Expr) -> bool {
        matches!(&expr.kind, ExprKind::Call { name, .. } if self.is_aggregate(name))
    }

    /// Whether it is `GROUPING`, which the planner computes.
    pub(in crate::plan) fn is_grouping(&self, name: &Name) -> bool {
        name.is("GROUPING") && self.module(name).is_none()
    }

    pub(in crate::plan) fn find_aggregate<'e>(&self, expr: &'e Expr) -> Option<&'e Expr> {
        trees::find_call(expr, &|name| self.is_aggregate(name))
    }

    pub(in crate::plan) fn find_module_call<'e>(&self, expr: &'e Expr) -> Option<&'e Expr> {
        trees::find_call(expr, &|name| self.module(name).is_some())
    }

    pub(in crate::plan) fn subquery_type(&self, subquery: &Subquery) -> Option<Type> {
        self.subqueries.get(&subquery.query.span.start).map(|inner| inner.sql_type.clone())
    }

    pub(in crate::plan) fn subquery_columns(&self, subquery: &Subquery) -> &[Column] {
        self.subqueries.get(&subquery.query.span.start).map_or(&[], |inner| &inner.columns)
    }

    /// None if it was taken before.
    pub(in crate::plan) fn take_subquery(&mut self, subquery: &Subquery) -> Option<Select<'a>> {
        self.subqueries.get_mut(&subquery.query.span.start)?.select.take()
    }

    /// Resolves and checks what follows `WHERE` or `ON`, and returns its conjuncts.
    pub(in crate::plan) fn condition(&mut self, condition: &Expr) -> Result<Vec<Expr>, SqlError> {
        let mut condition = self.resolve(condition)?;
        lists::simplify_filter(&mut condition);
        if let Some(call) = self.find_aggregate(&condition) {
            return Err(SqlError::invalid(call.span, "an aggregate cannot filter rows: move the condition to HAVING"));
        }
        self.check_no_window(&condition)?;
        bind_as(&condition, &Type::Boolean, &mut Typing { names: self, place: Place::Condition })?;
        Ok(trees::conjuncts(condition))
    }

    /// Whether a resolved column is a bound of the query's window.
    pub(in crate::plan) fn is_window_bound(&self, name: &Name) -> bool {
        self.has_window && (name.is("WINDOWSTART") || name.is("WINDOWEND"))
    }

    pub(in crate::plan) fn check_no_window(&self, expr: &Expr) -> Result<(), SqlError> {
        match trees::columns(expr).into_iter().find(|name| self.is_window_bound(name)) {
            Some(name) => {
                let detail = format!("{name} is known only for a whole window: select it, or use it in HAVING");
                Err(SqlError::invalid(name.span, detail))
            }
            None => Ok(()),
        }
    }

    fn count_copy(&mut self, bytes: usize, span: Span) -> Result<(), SqlError> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > SQL_TEXT_BYTES_MAX {
            return Err(SqlError::too_large(span, "with its aliases written out, the query is too long: divide it"));
        }
        Ok(())
    }

    /// Gives a window what it lacks of the named one that it continues. That can only continue an earlier one.
    fn write_out(&mut self, window: &mut OverWindow) -> Result<(), SqlError> {
        let mut known = self.windows.len();
        while let Some(name) = window.base.take() {
            let names = self.windows[..known].iter().map(|(name, _)| name.text.as_str());
            known = name.find(names.clone())?.ok_or_else(|| name.unknown("window", names))?;
            self.count_copy(self.windows[known].1.to_string().len(), name.span)?;
            window.continue_from(&self.windows[known].1);
        }
        Ok(())
    }

    /// Resolves the query, and gives the expression the outer columns that the query uses.
    fn add_subquery(&mut self, subquery: &mut Subquery) -> Result<(), SqlError> {
        let span = subquery.query.span;
        if !self.subqueries.contains_key(&span.start) {
            let outer = &self.sources[..self.visible];
            let select =
                self.planner.notes.within(outer, || Select::new(subquery.query.clone(), self.planner, Some(outer)))?;
            select.check_own_aggregates()?;
            let heading = select.heading()?;
            let expected = if subquery.kind == SubqueryKind::In { subquery.operands.len() } else { 1 };
            if subquery.kind != SubqueryKind::Exists
                && (heading.columns.len() != expected || !heading.spreads.is_empty())
            {
                let columns = if expected == 1 { "one column".to_owned() } else { format!("{expected} columns") };
                return Err(SqlError::invalid(
                    span,
                    format!("the query has a wrong number of columns for this place: select {columns}"),
                ));
            }
            let columns = if subquery.kind == SubqueryKind::Exists { Vec::new() } else { heading.columns };
            let sql_type =
                if subquery.kind == SubqueryKind::Value { columns[0].sql_type.clone() } else { Type::Boolean };
            let outer_columns = select.outer_columns().to_vec();
            self.subqueries.insert(span.start, Inner { select: Some(select), outer_columns, sql_type, columns });
        }
        subquery.operands.extend_from_slice(&self.subqueries[&span.start].outer_columns);
        Ok(())
    }

    /// None if no source of the outer query has it.
    fn outer_column(&mut self, source: Option<&Name>, name: &Name) -> Result<Option<Expr>, SqlError> {
        let mut found = None;
        for outer in
            self.outer.iter_mut().filter(|outer| source.is_none_or(|alias| alias.find([&*outer.alias]) == Ok(Some(0))))
        {
            let column =
                if source.is_some() || outer.is_open() { Some(outer.column(name)?) } else { outer.find(name)? };
            // A declared column wins over a field.
            if found.is_none() || outer.find(name)?.is_some() {
                found = column.map(|(exact, sql_type)| (sql_type, outer.meaning_of(&exact, self.planner)));
            }
        }
        let Some((sql_type, meaning)) = found else {
            return self.planner.notes.check_not_far(source, name).and(Ok(None));
        };
        let written = Expr { kind: ExprKind::Column { source: source.cloned(), name: name.clone() }, span: name.span };
        let known = self.outer_columns.iter().position(|known| known.to_string() == written.to_string());
        let index = known.unwrap_or(self.outer_columns.len());
        let resolved = format!("{OUTER}{index}: {written}");
        if known.is_none() {
            self.outer_columns.push(written);
            self.outer_meanings.push(meaning);
        }
        Ok(Some(self.own_column(&resolved, sql_type, name.span)))
    }

    fn column_or_alias(&mut self, name: &Name, aliases: &[(&str, &Expr)]) -> Result<Expr, SqlError> {
        if self.is_window_bound(name) {
            return Ok(self.own_column(&name.text.to_ascii_uppercase(), Type::BigInt, name.span));
        }
        if let Some(index) = name.find(self.merged.iter().map(|merged| merged.0.as_str()))? {
            return Ok(Expr { span: name.span, ..self.merged[index].1.clone() });
        }
        let mut owners = Vec::new();
        for (index, source) in self.sources[..self.visible].iter().enumerate() {
            owners.extend(source.find(name)?.map(|_| index));
        }
        if owners.len() > 1
            && let Some((pseudo @ ("ROWTIME" | "ROWKEY"), sql_type)) = pseudo_column(name, false)
            && owners.iter().any(|index| !self.sources[*index].has_column(pseudo))
        {
            return Ok(self.own_column(pseudo, sql_type, name.span));
        }
        if owners.is_empty() {
            let mut fields = self.sources.iter().flat_map(|source| &source.fields);
            if !fields.any(|field| field.text == name.text)
                && let Some(index) = name.find(aliases.iter().map(|alias| alias.0))?
            {
                return self.expand(aliases[index].1, name.span);
            }
            owners.extend((0..self.visible).filter(|index| self.sources[*index].is_open()));
            let mut sampled = self.planner.settings.sampled_fields.iter().flat_map(|(_, fields)| fields);
            let is_sampled = sampled.any(|field| field.eq_ignore_ascii_case(&name.text));
            if !is_sampled && let Some(clock) = clock::value(name) {
                owners.retain(|index| self.sources[*index].stored.is_some());
                let origins = owners.into_iter().map(|index| Origin {
                    source: Some(index),
                    name: name.clone(),
                    sql_type: Type::Json,
                });
                let fields = origins.map(|origin| self.register(origin, name.span)).collect();
                return Ok(clock::after_fields(fields, clock, name));
            }
            if let Some(value) = self.instead_of_field(name, &mut owners)? {
                return Ok(value);
            }
        }
        match owners[..] {
            [index] => self.column_of(index, name, name.span),
            [] => self.outer_column(None, name)?.ok_or_else(|| {
                let columns = self.sources[..self.visible].iter().flat_map(|source| &source.columns);
                let names = columns.map(|column| column.name.as_str());
                name.unknown_operand("column", &names.chain(aliases.iter().map(|alias| alias.0)).collect::<Vec<_>>())
            }),
            [a, b, ..] => {
                let [a, b] = [a, b].map(|index| Name::exact(&self.sources[index].alias));
                Err(SqlError::invalid(
                    name.span,
                    format!("{name} can be in two sources: write {a}.{name} or {b}.{name}"),
                ))
            }
        }
    }

    /// For a name that is no declared column. `owners` has the sources of which it can be a field. If their last records lack it,
    /// it can be an alias or a column of the outer query. If only one has it, the others are removed.
    fn instead_of_field(&mut self, name: &Name, owners: &mut Vec<usize>) -> Result<Option<Expr>, SqlError> {
        let has_field = |source: &NamedSource| source.has_sampled(name, self.planner);
        let possible: Vec<_> =
            owners.iter().copied().filter(|index| has_field(&self.sources[*index]) != Some(false)).collect();
        if !possible.is_empty() {
            if possible.iter().all(|index| has_field(&self.sources[*index]).is_some()) {
                *owners = possible;
            }
            return Ok(None);
        }
        // Outside `OVER`, released statements read a rare field by this name.
        if (owners.is_empty() || self.is_in_over)
            && let Some(index) = name.find(self.selected.iter().map(|(alias, _)| alias.as_str()))?
        {
            return self.expand(&self.selected[index].1.clone(), name.span).map(Some);
        }
        let is_outer = self.outer.iter().any(|outer| outer.has_column(&name.text) || has_field(outer) == Some(true));
        if is_outer { self.outer_column(None, name) } else { Ok(None) }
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
        Expr { kind: ExprKind::Column { source: None, name: Name { span, ..name } }, span }
    }

    /// A declared function wins over a built-in one that a later release has added.
    fn function(&mut self, name: &Name) -> Result<Name, SqlError> {
        let exact = match self.spellings.get(&name.to_string()) {
            Some(exact) => exact.clone(),
            None if is_of_first_release(&name.text) => name.text.to_ascii_uppercase(),
            None => self.newer_function(name)?,
        };
        self.spellings.insert(name.to_string(), exact.clone());
        Ok(Name { span: name.span, ..Name::exact(&exact) })
    }

    fn newer_function(&mut self, name: &Name) -> Result<String, SqlError> {
        let catalog = self.planner.catalog;
        let Some(declaration) = catalog::find_function(name, catalog)? else {
            self.planner.notes.needs.borrow_mut().merge(needs_of(name));
            let is_known = is_built_in(&name.text) || name.is("GROUPING") || postgres::is_quantifier(name);
            return is_known
                .then(|| name.text.to_ascii_uppercase())
                .ok_or_else(|| unknown_function(name, &catalog.function_names()));
        };
        let exact = declaration.name.clone();
        if self.modules.iter().all(|module| module.declaration.name != exact) {
            self.modules.push(Module::new(declaration).map_err(|error| error.at(name.span))?);
        }
        Ok(exact)
    }
}

impl Origin {
    fn is_same(&self, other: &Self) -> bool {
        self.source == other.source && self.name.to_string() == other.name.to_string()
    }
}

/// If a resolved column is one of the outer query: its place among those that the query uses.
pub(in crate::plan) fn outer_index(name: &Name) -> Option<usize> {
    name.text.strip_prefix(OUTER)?.split_once(':')?.0.parse().ok()
}

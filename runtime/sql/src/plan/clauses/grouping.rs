//! Groups, windows and aggregates.
//!
//! A step computes the group's key and the arguments of the aggregates. The document then lists the calls apart from
//! the expressions over them, in an order that does not depend on the select list. So two queries with equal calls fit
//! one state.

use std::collections::BTreeMap;

use levada_api::strict::pointer_token;
use levada_api::{
    CallStep, FurtherCall, GroupBy, HoppingWindow, JsonKey, Pointers, ProcessorWindow, SessionWindow, SlidingWindow,
    SqlAggregate, TumblingWindow,
};
use levada_model::limits::WINDOWS_PER_RECORD_MAX;
use levada_model::{CollectTree, ordered};

use super::outputs::Outputs;
use crate::aggregates::{AggregateModule, AggregatePlan, AggregateQuery};
use crate::error::SqlError;
use crate::plan::catalog::{Column, columns_text};
use crate::plan::expressions::clock;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::relations::relation::{Aggregate, Operation, Relation};
use crate::plan::relations::shape::Shape;
use crate::syntax::{Expr, ExprKind, Window, WindowKind};
use crate::types::Type;

/// The parts of a document that aggregate.
pub(in crate::plan) struct Grouping {
    /// What the steps must compute.
    input: Outputs,
    aggregate: Aggregate,
    /// The columns of the result.
    columns: Vec<Column>,
}

/// The resolved clauses of a query that aggregates.
pub(in crate::plan) struct Clauses {
    pub(in crate::plan) groups: Vec<Expr>,
    pub(in crate::plan) outputs: Outputs,
    pub(in crate::plan) having: Option<Expr>,
    /// Whether the key is one array, in which JSON values keep their types.
    pub(in crate::plan) has_array_key: bool,
    pub(in crate::plan) subtracts: bool,
}

/// Turns expressions over the sources into expressions over the input of the aggregates.
struct Lifter<'a> {
    names: &'a Names<'a>,
    input: Outputs,
    /// The text of each expression of `GROUP BY`, and its value in a group.
    keys: Vec<(String, Expr)>,
    /// The calls of aggregates, with repetitions.
    calls: Vec<Expr>,
}

impl Grouping {
    pub(in crate::plan) fn new(mut clauses: Clauses, names: &Names<'_>) -> Result<Self, SqlError> {
        clauses.outputs.check_no_spread()?;
        let items = clauses.outputs.items();
        let mut lifter = Lifter { names, input: Outputs::default(), keys: Vec::new(), calls: Vec::new() };
        lifter.add_keys(&clauses.groups, clauses.has_array_key)?;
        let key_count = lifter.input.named.len();
        clauses.values().try_for_each(|value| lifter.lift(value))?;
        let Lifter { mut input, calls, .. } = lifter;
        ordered::sort_by(&mut input.named[key_count..], |a, b| a.name.cmp(&b.name));
        input.values().into_iter().try_for_each(|value| names.check_no_window(value))?;
        let mut input_columns = input.columns(names)?;
        input_columns[..key_count].iter_mut().for_each(|column| column.is_key = true);

        let columns = clauses.check(&input_columns, &calls, names)?;
        let calls = SqlAggregate { input: columns_text(&input_columns, false), ..clauses.split(calls, &input, names)? };
        let mut pointers: Vec<_> =
            input.named[..key_count].iter().map(|key| format!("/{}", pointer_token(&key.name))).collect();
        let json = if key_count == 1 { Pointers::One(pointers.remove(0)) } else { Pointers::Several(pointers) };
        let group_by = GroupBy::Json(JsonKey { json, of: None });
        let aggregate = Aggregate { group_by, calls, window: None, emit: None, items, has_one_row: false };
        Ok(Self { input, aggregate, columns })
    }

    /// Lets the steps also compute a time, and returns the name of its column.
    pub(in crate::plan) fn add_time(&mut self, time: &Expr) -> Result<Option<String>, SqlError> {
        let column = self.input.carry(&trees::cast(time.clone(), &Type::Timestamp))?;
        Ok(column.as_column().map(|name| name.text.clone()))
    }

    /// The aggregate over the rows that meet the conditions, without a window. `shape` is that of its results.
    pub(in crate::plan) fn into_relation(
        self,
        rows: Relation,
        conditions: Vec<Expr>,
        shape: Shape,
        names: &Names<'_>,
    ) -> Result<Relation, SqlError> {
        let inputs = vec![rows.select(conditions, self.input, names)?];
        Ok(Relation { operation: Operation::Aggregate(Box::new(self.aggregate)), inputs, columns: self.columns, shape })
    }
}

impl Clauses {
    fn values(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.outputs.named.iter_mut().map(|output| &mut output.value).chain(&mut self.having)
    }

    /// Checks the types while the calls are still in their places, and returns the columns of the result.
    fn check(&self, input: &[Column], calls: &[Expr], names: &Names<'_>) -> Result<Vec<Column>, SqlError> {
        let modules = calls.iter().filter_map(|call| match &call.kind {
            ExprKind::Call { name, .. } => names.module(name),
            _ => None,
        });
        let modules: BTreeMap<_, _> = modules.map(|module| (module.declaration.name.clone(), module)).collect_tree();
        let plan = AggregatePlan::new(&AggregateQuery {
            input: input.iter().map(|column| (column.name.clone(), column.sql_type.clone())).collect(),
            keys: input.iter().filter(|column| column.is_key).map(|column| column.name.clone()).collect(),
            columns: self.outputs.items(),
            having: self.having.clone(),
            is_windowed: names.has_window,
            subtracts: self.subtracts,
            modules: modules
                .values()
                .map(|module| AggregateModule {
                    module: module.declaration.module.clone(),
                    name: module.declaration.name.clone(),
                    parameters: module.parameters.clone(),
                    returns: module.returns.clone(),
                })
                .collect(),
        })?;
        Ok(plan.columns().iter().map(|(name, sql_type)| Column::new(name, sql_type.clone())).collect())
    }

    /// Names the calls, and replaces them by their names.
    fn split(mut self, mut calls: Vec<Expr>, input: &Outputs, names: &Names<'_>) -> Result<SqlAggregate, SqlError> {
        calls.sort_by_cached_key(Expr::to_string);
        let mut named = Outputs::default();
        for call in calls {
            if named.position(&call).is_none() {
                named.push(input.unused_name(format!("agg_{}", named.named.len())), call)?;
            }
        }
        for value in self.values() {
            rewrite(value, &mut |expr, _| {
                let is_call = matches!(expr.kind, ExprKind::Call { .. });
                let Some(index) = is_call.then(|| named.position(expr)).flatten() else { return Ok(false) };
                *expr = Expr::column(&named.named[index].name, expr.span);
                Ok(true)
            })?;
        }
        let mut aggregate = SqlAggregate { subtract: self.subtracts, ..SqlAggregate::default() };
        for call in &named.named {
            if let ExprKind::Call { name, arguments, .. } = &call.value.kind
                && let Some(module) = names.module(name)
            {
                let step = module.step(arguments, &call.name, names);
                if aggregate.module.is_none() {
                    aggregate.module = Some(step);
                } else {
                    let CallStep { config, arguments, returns, column, .. } = step;
                    aggregate.further_calls.push(FurtherCall { config, arguments, returns, column });
                }
            }
        }
        named.named.retain(|call| names.find_module_call(&call.value).is_none());
        let having = self.having.as_ref().map(Expr::to_string);
        Ok(SqlAggregate { calls: named.text(), having, columns: Some(self.outputs.text()), ..aggregate })
    }
}

impl Lifter<'_> {
    fn add_keys(&mut self, groups: &[Expr], is_array: bool) -> Result<(), SqlError> {
        if !is_array {
            for group in groups {
                self.keys.push((group.to_string(), self.input.carry(group)?));
            }
            return Ok(());
        }
        let Some(first) = groups.first() else { return Ok(()) };
        let types = groups.iter().map(|group| self.names.type_of(group)).collect::<Result<Vec<_>, _>>()?;
        let is_mixed = types.iter().any(|other| *other != types[0]);
        let elements =
            groups.iter().map(|group| if is_mixed { trees::cast(group.clone(), &Type::Json) } else { group.clone() });
        let array = self.input.carry(&Expr::new(ExprKind::Array(elements.collect()), first.span))?;
        for ((group, sql_type), position) in groups.iter().zip(&types).zip(1_usize..) {
            let value = trees::element(array.clone(), position);
            self.keys.push((group.to_string(), if is_mixed { trees::cast(value, sql_type) } else { value }));
        }
        Ok(())
    }

    fn lift(&mut self, value: &mut Expr) -> Result<(), SqlError> {
        rewrite(value, &mut |expr, is_in_lambda| {
            // In a lambda, the same text could have a variable where the key has a column.
            let text = (!is_in_lambda || expr.as_column().is_some()).then(|| expr.to_string());
            if let Some((_, key)) = self.keys.iter().find(|key| Some(&key.0) == text.as_ref()) {
                *expr = expr.replaced_by(key.kind.clone());
                return Ok(true);
            }
            if let Some(clock) = clock::without_fields(expr) {
                *expr = clock;
                return Ok(true);
            }
            let detail = match &mut expr.kind {
                ExprKind::Column { name, .. } if self.names.is_window_bound(name) => return Ok(true),
                ExprKind::Column { .. } => {
                    format!("{} differs within a group: add it to GROUP BY, or aggregate it", self.names.shown(expr))
                }
                ExprKind::Call { name, clauses: Some(_), .. } if self.names.module(name).is_some() => {
                    format!("{name} is a module: instead of FILTER, DISTINCT or ORDER BY, use an inner query")
                }
                ExprKind::Call { name, clauses, .. } if self.names.is_aggregate(name) && !is_in_lambda => {
                    let filter = clauses.as_ref().and_then(|clauses| clauses.filter.clone());
                    expr.children_mut()
                        .into_iter()
                        .try_for_each(|value| self.carry_argument(value, filter.as_ref()))?;
                    self.calls.push(expr.clone());
                    return Ok(true);
                }
                ExprKind::Call { name, .. } if self.names.is_aggregate(name) => {
                    format!("{name} is an aggregate: call it outside the lambda")
                }
                ExprKind::Call { name, .. } if self.names.module(name).is_some() || name.is("EXPLODE") => {
                    format!(
                        "{name} cannot follow the aggregation: call it in an aggregate, in GROUP BY, or in a second query"
                    )
                }
                _ => return Ok(false),
            };
            Err(SqlError::invalid(expr.span, detail))
        })
    }

    /// A constant stays, because some aggregates need one. All else is computed once, however many windows the row has.
    /// It is not computed for a row that fails the filter, because a failure there would give a warning.
    fn carry_argument(&mut self, argument: &mut Expr, filter: Option<&Expr>) -> Result<(), SqlError> {
        let filter =
            filter.filter(|filter| argument.as_column().is_none() && filter.to_string() != argument.to_string());
        if !trees::is_constant(argument) {
            *argument = self.input.carry(
                &filter
                    .map_or_else(|| argument.clone(), |condition| trees::only_if(condition.clone(), argument.clone())),
            )?;
        }
        Ok(())
    }
}

/// The window of a document. If its rows wait until it closes, no default grace period suits all streams.
pub(in crate::plan) fn window(clause: &Window, rows_wait: bool) -> Result<ProcessorWindow, SqlError> {
    let Window { kind, size_ms, advance_ms, grace_ms, .. } = *clause;
    check_window(clause)?;
    let offset_ms = Some(clause.offset_ms).filter(|ms| *ms != 0);
    if rows_wait && grace_ms.is_none() {
        let detail = "this window gives its row when it closes, so it must state how long it waits for late records: add \
                      `, GRACE PERIOD 1 MINUTE` before its closing parenthesis";
        return Err(SqlError::invalid(clause.span, detail));
    }
    Ok(ProcessorWindow {
        tumbling: (kind == WindowKind::Tumbling).then_some(TumblingWindow { size_ms, grace_ms, offset_ms }),
        hopping: (kind == WindowKind::Hopping).then_some(HoppingWindow { size_ms, advance_ms, grace_ms, offset_ms }),
        sliding: (kind == WindowKind::Sliding).then_some(SlidingWindow { difference_ms: size_ms, grace_ms }),
        session: (kind == WindowKind::Session).then_some(SessionWindow { gap_ms: size_ms, grace_ms }),
    })
}

pub(in crate::plan) fn check_window(window: &Window) -> Result<(), SqlError> {
    let detail = if window.size_ms == 0 || window.advance_ms == 0 {
        "a window needs a duration above 0: write at least 1 MILLISECOND".to_owned()
    } else if window.advance_ms > window.size_ms {
        "these windows would have gaps: ADVANCE BY at most their SIZE".to_owned()
    } else if window.size_ms.div_ceil(window.advance_ms) > WINDOWS_PER_RECORD_MAX as u64 {
        format!("a record would be in more than {WINDOWS_PER_RECORD_MAX} windows: ADVANCE BY more")
    } else if window.retention_ms.is_some_and(|ms| ms < window.size_ms) {
        "rows would be deleted before their window ends: make RETENTION at least as long as the window".to_owned()
    } else {
        return Ok(());
    };
    Err(SqlError::invalid(window.span, detail))
}

//! Rewrites `TUMBLE`, `HOP` and `SESSION` into forms that the rest of the planner knows.
//!
//! A query that groups a stream by the bounds gets a `WINDOW`, so its windows close and leave the state. For any other
//! query, the bounds are computed columns of an inner query.

use std::sync::Arc;

use levada_api::JoinKindWord;

use super::grouping::check_window;
use crate::error::{Span, SqlError};
use crate::functions::is_aggregate;
use crate::plan::catalog::{self, Catalog, stored};
use crate::plan::expressions::trees::{self, binary, rewrite};
use crate::syntax::{
    Expr, ExprKind, Name, Operator, Provenance, Query, SelectItem, Source, SourceInput, SourceWindow, Window,
    WindowKind,
};
use crate::types::Type;

/// A time of a window.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bound {
    Start,
    End,
    /// The last millisecond.
    Time,
}

/// Each bound with its column, and with the end of the name of its function in Flink's older form.
const BOUNDS: [(Bound, &str, &str); 3] = [
    (Bound::Start, "window_start", "START"),
    (Bound::End, "window_end", "END"),
    (Bound::Time, "window_time", "ROWTIME"),
];

/// Rewrites one `SELECT`, whose inner queries are rewritten already.
pub(in crate::plan) fn write_out(query: &mut Query, catalog: &dyn Catalog) -> Result<(), SqlError> {
    group_by_call(query, catalog)?;
    if let Some(from) = &query.from
        && query.window.is_none()
        && has_stream_rows(query, catalog)
        && let Some(function) = &from.window
    {
        let columns = BoundColumns { source: from.name().cloned() };
        let time = time_of(from, function, catalog);
        if let Some(grouped) = columns.group(query, function, time)? {
            *query = grouped;
        }
    }
    query.sources_mut().try_for_each(|source| add_columns(source, catalog))
}

/// The values of `window_start` and `window_end` in a query with a `WINDOW`.
pub(in crate::plan) fn bound_values(window: &Window) -> [Expr; 2] {
    [Bound::Start, Bound::End].map(|bound| bound.of_group(window, window.span))
}

impl Bound {
    /// The engine ends a session at its last record, and Flink a gap later.
    fn of_group(self, window: &Window, span: Span) -> Expr {
        let gap_ms = if window.kind == WindowKind::Session { window.size_ms.cast_signed() } else { 0 };
        let ms = match self {
            Self::Start => Expr::column("WINDOWSTART", span),
            Self::End => plus(Expr::column("WINDOWEND", span), gap_ms),
            Self::Time => plus(Expr::column("WINDOWEND", span), gap_ms - 1),
        };
        Expr::call("FROM_UNIXTIME", vec![ms], span)
    }
}

/// The columns that a function adds to the source with this name.
struct BoundColumns {
    source: Option<Name>,
}

impl BoundColumns {
    fn find(&self, value: &Expr) -> Option<Bound> {
        let ExprKind::Column { source, name } = &value.kind else { return None };
        let is_own =
            source.as_ref().is_none_or(|written| self.source.as_ref().is_some_and(|own| written.means(&own.text)));
        BOUNDS.iter().find(|(_, column, _)| is_own && name.means(column)).map(|found| found.0)
    }

    fn are_in(&self, value: &Expr) -> bool {
        value.parts().into_iter().any(|part| self.find(part).is_some())
    }

    /// The query with a `WINDOW` in place of the function. None unless it groups by a bound, and needs none before
    /// that.
    fn group(&self, query: &Query, function: &SourceWindow, time: Expr) -> Result<Option<Query>, SqlError> {
        let mut query = query.clone();
        let keys: Vec<_> = query.group_by.values.iter().map(|value| selected(&query, value)).collect();
        let bounds: Vec<_> = (0..keys.len()).filter(|index| self.find(keys[*index]).is_some()).collect();
        let mut keys: Vec<_> = keys.into_iter().filter(|key| self.find(key).is_none()).cloned().collect();
        let selects_bound = selected_values(&query).any(|value| self.find(value).is_some());
        let is_all = query.group_by.has_only_all() && selects_bound;
        if is_all {
            keys = selected_values(&query).filter(|value| !self.are_in(value) && is_key(value)).cloned().collect();
        }
        if (bounds.is_empty() && !is_all) || !query.group_by.remove(&bounds) {
            return Ok(None);
        }
        let conditions = query.condition.take().map(trees::conjuncts).unwrap_or_default();
        let (of_windows, of_rows): (Vec<_>, _) = conditions.into_iter().partition(|condition| self.are_in(condition));
        let mut used =
            of_windows.iter().flat_map(Expr::parts).filter(|part| matches!(part.kind, ExprKind::Column { .. }));
        let parts = query.expressions().into_iter().flat_map(Expr::parts);
        let mut of_each_row = parts.filter(|part| is_aggregate_call(part)).chain(&keys).chain(query.join_conditions());
        if used.any(|column| self.find(column).is_none())
            || of_each_row.any(|value| self.are_in(value))
            || query.items.iter().any(|item| matches!(item, SelectItem::All { .. }))
        {
            return Ok(None);
        }
        drop(of_each_row);
        check_sessions(function, &keys)?;
        query.condition = trees::all(of_rows);
        query.having = trees::all(query.having.take().into_iter().chain(of_windows).collect());
        for item in &mut query.items {
            if let SelectItem::Value { value, alias: alias @ None } = item {
                *alias =
                    BOUNDS.iter().find(|bound| Some(bound.0) == self.find(value)).map(|bound| Name::exact(bound.1));
            }
        }
        query.from.iter_mut().for_each(|from| from.window = None);
        add_window(&mut query, function.window, time, &|value| Ok(self.find(value))).and(Ok(Some(query)))
    }
}

/// Flink's older form: `GROUP BY TUMBLE(time, size)`, whose start is `TUMBLE_START(time, size)`.
fn group_by_call(query: &mut Query, catalog: &dyn Catalog) -> Result<(), SqlError> {
    for (index, value) in query.group_by.values.iter().enumerate() {
        let ExprKind::Call { name, arguments, .. } = &value.kind else { continue };
        let Some((time, durations)) = arguments.split_first() else { continue };
        let Some(window) = Window::of_call(&name.text, durations, value.span) else { continue };
        if catalog::find_function(name, catalog)?.is_some() {
            continue;
        }
        let function = name.text.to_ascii_uppercase();
        let time = time.clone();
        let window = window?;
        if query.window.is_some() || !query.group_by.remove(&[index]) {
            let detail = "each group needs the same window: write it once, outside ROLLUP and its like";
            return Err(SqlError::invalid(window.span, detail));
        }
        return add_window(query, window, time.clone(), &|value| bound_of_call(value, &function, &time, &window));
    }
    Ok(())
}

fn bound_of_call(value: &Expr, function: &str, time: &Expr, window: &Window) -> Result<Option<Bound>, SqlError> {
    let ExprKind::Call { name, arguments, .. } = &value.kind else { return Ok(None) };
    let Some((bound, ..)) = BOUNDS.iter().find(|bound| name.is(&format!("{function}_{}", bound.2))) else {
        return Ok(None);
    };
    let is_same = arguments.split_first().is_some_and(|(own_time, durations)| {
        let own = Window::of_call(function, durations, window.span);
        own == Some(Ok(*window)) && without_source(own_time).eq_ignore_ascii_case(&without_source(time))
    });
    if !is_same {
        return Err(SqlError::invalid(
            value.span,
            format!("{name} needs the arguments of {function} in GROUP BY: copy them"),
        ));
    }
    Ok(Some(*bound))
}

fn add_window(
    query: &mut Query,
    window: Window,
    time: Expr,
    find_bound: &dyn Fn(&Expr) -> Result<Option<Bound>, SqlError>,
) -> Result<(), SqlError> {
    for value in query.expressions_mut() {
        rewrite(value, &mut |part, _| {
            let Some(bound) = find_bound(part)? else { return Ok(false) };
            *part = bound.of_group(&window, part.span);
            Ok(true)
        })?;
    }
    query.window = Some(window);
    query.window_time = Some(time);
    Ok(())
}

/// The engine has a session for each group, and Flink for each value of `PARTITION BY`. So these must be the same.
fn check_sessions(function: &SourceWindow, keys: &[Expr]) -> Result<(), SqlError> {
    let [mut partition, mut keys] = [
        function.partition_by.iter().map(|name| name.text.to_lowercase()).collect::<Vec<_>>(),
        keys.iter().map(|key| without_source(key).to_lowercase()).collect(),
    ];
    for names in [&mut partition, &mut keys] {
        names.sort_unstable();
        names.dedup();
    }
    let is_stated = function.has_window_time || !partition.is_empty();
    if function.window.kind == WindowKind::Session && is_stated && partition != keys {
        let detail = "each group has its own sessions: name the same columns in GROUP BY and in SESSION(TABLE source PARTITION BY (…), …)";
        return Err(SqlError::invalid(function.window.span, detail));
    }
    Ok(())
}

/// Turns a source with a function into an inner query that computes the bounds. A row of `HOP` becomes one for each of
/// its windows.
fn add_columns(source: &mut Source, catalog: &dyn Catalog) -> Result<(), SqlError> {
    let Some(function) = source.window.take() else { return Ok(()) };
    let window @ Window { span, size_ms, advance_ms, offset_ms, .. } = function.window;
    if window.kind == WindowKind::Session || window.grace_ms.or(window.retention_ms).is_some() {
        let what =
            if window.kind == WindowKind::Session { "SESSION" } else { "a window with GRACE PERIOD or RETENTION" };
        let detail = format!(
            "{what} only groups a stream: add GROUP BY window_start, window_end, and use these only outside aggregates and ON"
        );
        return Err(SqlError::invalid(span, detail));
    }
    check_window(&window)?;
    let [size, advance] = [size_ms, advance_ms].map(u64::cast_signed);
    let time = trees::cast(time_of(source, &function, catalog), &Type::Timestamp);
    let ms = Expr::call("UNIX_TIMESTAMP", vec![time.clone()], span).with(Provenance::WindowTime);
    // `%` is negative before 1970.
    let rest = binary(Operator::Remainder, plus(ms.clone(), -offset_ms), number(advance, span));
    let rest = binary(Operator::Remainder, plus(rest, advance), number(advance, span));
    let mut start = binary(Operator::Subtract, ms.clone(), rest);
    if size > advance {
        let starts = Expr::call("GENERATE_SERIES", vec![start, plus(ms, 1 - size), number(-advance, span)], span);
        start = Expr::call("EXPLODE", vec![starts], span);
    }
    let count = if function.has_window_time { 3 } else { 2 };
    let bounds = BOUNDS.iter().zip([0, size, size - 1]).take(count).map(|((_, name, _), distance)| SelectItem::Value {
        value: Expr::call("FROM_UNIXTIME", vec![plus(start.clone(), distance)], span),
        alias: Some(Name::exact(name)),
    });
    let query = Query {
        span,
        items: [SelectItem::All { source: None, span }].into_iter().chain(bounds).collect(),
        from: Some(source.clone()),
        condition: Some(Expr::new(ExprKind::IsNull { value: time.into(), is_negated: true }, span)),
        ..Query::default()
    };
    *source = Source {
        alias: source.name().cloned(),
        as_of: source.as_of.take(),
        current_rows: source.current_rows,
        ..Source::new(SourceInput::Query(Arc::new(query)), span)
    };
    Ok(())
}

/// The time of the rows of a function's source. Only the declaration knows the pattern of a time in text.
fn time_of(source: &Source, function: &SourceWindow, catalog: &dyn Catalog) -> Expr {
    let row = stored(source, catalog).map(|declaration| declaration.row).filter(|row| row.timestamp_format.is_some());
    let has_pattern = row.and_then(|row| row.timestamp).is_some_and(|column| function.time.means(&column));
    let span = function.time.span;
    let name = if has_pattern { Name { span, ..Name::exact("ROWTIME") } } else { function.time.clone() };
    Expr::new(ExprKind::Column { source: source.name().cloned(), name }, span)
}

/// Whether the joined rows of a query are a stream, or closed windows. Where the text does not show that, it says yes,
/// and a table gets the error of `WINDOW`.
fn has_stream_rows(query: &Query, catalog: &dyn Catalog) -> bool {
    let only_looks_up = query.joins.iter().all(|join| {
        let is_table = stored(&join.source, catalog).is_some_and(|declaration| declaration.is_table())
            && join.source.window.is_none();
        is_table && matches!(join.kind, JoinKindWord::Inner | JoinKindWord::Left)
    });
    only_looks_up && query.from.as_ref().is_some_and(|from| is_stream(from, catalog))
}

fn is_stream(source: &Source, catalog: &dyn Catalog) -> bool {
    stored(source, catalog).is_none_or(|declaration| !declaration.is_table())
        && source.queries().iter().all(|query| {
            let is_plain = query.group_by.values.is_empty()
                && query.from.as_ref().is_some_and(|source| is_stream(source, catalog));
            is_plain || query.window.is_some()
        })
}

/// The selected value for an alias or a position in `GROUP BY`, and otherwise the item itself.
fn selected<'a>(query: &'a Query, item: &'a Expr) -> &'a Expr {
    let mut items = query.items.iter().zip(1_usize..);
    let found = items.find_map(|(selected, position)| {
        let SelectItem::Value { value, alias } = selected else { return None };
        let has_position = matches!(&item.kind, ExprKind::Number(digits) if digits.parse() == Ok(position));
        let has_alias = item.as_column().zip(alias.as_ref()).is_some_and(|(name, alias)| name.means(&alias.text));
        (has_position || has_alias).then_some(value)
    });
    found.unwrap_or(item)
}

fn selected_values(query: &Query) -> impl Iterator<Item = &Expr> {
    query.items.iter().filter_map(|item| if let SelectItem::Value { value, .. } = item { Some(value) } else { None })
}

/// Whether `GROUP BY ALL` groups by a selected value.
fn is_key(value: &Expr) -> bool {
    !trees::is_constant(value) && !value.parts().into_iter().any(is_aggregate_call)
}

fn is_aggregate_call(value: &Expr) -> bool {
    matches!(&value.kind, ExprKind::Call { name, .. } if is_aggregate(name))
}

fn without_source(value: &Expr) -> String {
    if let ExprKind::Column { name, .. } = &value.kind { name.text.clone() } else { value.to_string() }
}

fn plus(value: Expr, amount: i64) -> Expr {
    let span = value.span;
    match amount {
        0 => value,
        1.. => binary(Operator::Add, value, number(amount, span)),
        _ => binary(Operator::Subtract, value, number(-amount, span)),
    }
}

fn number(value: i64, span: Span) -> Expr {
    Expr::new(ExprKind::Number(value.to_string()), span)
}

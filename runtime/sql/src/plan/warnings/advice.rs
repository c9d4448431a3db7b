//! What makes a query costly for many subscribers, and the statements that avoid it. Not here: routing terms (`rows`).

use levada_api::EmitWord;

use crate::functions::{self, is_aggregate};
use crate::plan::expressions::{clock, trees};
use crate::syntax::{Expr, ExprKind, List, Name, Query, SelectItem, SourceInput, parse_statements};

/// Follows a warning or an error of a push query that a live query does not have.
pub(in crate::plan) const OR_LIVE: &str =
    ". Or write LIVE before the query in place of EMIT, which keeps its whole result up to date";

/// Suggests, for an aggregate with `column = ?`, the `CREATE TABLE` that keeps the groups of all values and the query
/// that reads those of one. Returns `None` for other statements, and for parameters that such a table cannot take. A
/// push query that reads the clock gets its form with `LIVE`.
pub fn table_for_parameters(text: &str) -> Option<String> {
    let statement = parse_statements(text).ok()?.pop()?;
    let query = statement.query()?;
    // A stored table would read the clock once for each record.
    if statement.parts().into_iter().any(is_clock) {
        let (EmitWord::Changes, emit) = query.emit? else { return None };
        let before = text.get(statement.span.start as usize..last_word(text, "EMIT", emit.end)?)?;
        let advice =
            format!("LIVE {}{};", before.trim_end(), text.get(emit.end as usize..statement.span.end as usize)?);
        return parse_statements(&advice).is_ok().then_some(advice);
    }
    let SourceInput::Stored(source) = &query.from.as_ref()?.input else { return None };
    let condition = query.condition.as_ref()?;
    let (of_subscriber, fixed): (Vec<_>, _) =
        trees::conjuncts(condition.clone()).into_iter().partition(|term| parameter_count(term) > 0);
    if !is_plain_aggregate(query) || of_subscriber.iter().map(parameter_count).sum::<usize>() != statement.parameters {
        return None;
    }
    let first = column_name(of_subscriber.iter().find_map(equal_column)?)?;
    let mut groups = Vec::<Expr>::new();
    for column in of_subscriber.iter().filter_map(equal_column) {
        if !has_column(groups.iter().chain(&query.group_by.values), column) {
            groups.push(column.clone());
        }
    }
    groups.extend(query.group_by.values.iter().cloned());
    // Any other term with a parameter must select whole groups.
    let mut used = of_subscriber.iter().flat_map(Expr::parts).filter(|part| column_name(part).is_some());
    if !used.all(|column| has_column(&groups, column)) {
        return None;
    }
    let mut items = query.items.clone();
    for column in groups.iter().filter(|group| has_column(of_subscriber.iter().flat_map(Expr::parts), group)) {
        if !has_column(items.iter().filter_map(unnamed_value), column) {
            items.push(SelectItem::Value { value: column.clone(), alias: None });
        }
    }
    let table = Name::exact(&format!("{}_by_{}", source.text, first.text));
    let from =
        text.get(last_word(text, "FROM", source.span.start)?..last_word(text, "WHERE", condition.span.start)?)?;
    let clauses = [
        Some(format!("CREATE TABLE {table} AS SELECT {} {}", List(&items), from.trim_end())),
        trees::condition_text(fixed).map(|fixed| format!("WHERE {fixed}")),
        Some(format!("GROUP BY {}", List(&groups))),
        query.having.as_ref().map(|having| format!("HAVING {having}")),
        matches!(query.emit, Some((EmitWord::Final, _))).then(|| "EMIT FINAL".to_owned()),
    ];
    let mut advice = clauses.into_iter().flatten().collect::<Vec<_>>().join(" ") + ";";
    if query.order_by.is_empty() && query.limit.is_none() {
        let mut wanted = trees::all(of_subscriber)?;
        drop_sources(&mut wanted);
        let emit = if query.emit.is_some() { " EMIT CHANGES" } else { "" };
        let live = if statement.is_live { "LIVE " } else { "" };
        advice = format!("{advice}\n{live}SELECT * FROM {table} WHERE {wanted}{emit};");
    }
    parse_statements(&advice).is_ok().then_some(advice)
}

fn is_clock(part: &Expr) -> bool {
    match &part.kind {
        ExprKind::Call { name, arguments, .. } => functions::reads_clock(name, arguments.len()),
        _ => part.as_column().and_then(clock::value).is_some(),
    }
}

fn is_plain_aggregate(query: &Query) -> bool {
    let calls = query.expressions().into_iter().any(|value| trees::find_call(value, &is_aggregate).is_some());
    (calls || !query.group_by.values.is_empty())
        && query.group_by.sets.is_empty()
        && !query.group_by.has_only_all()
        && !query.is_distinct
        && query.distinct_on.is_empty()
        && query.qualify.is_none()
        && query.sources().all(|source| matches!(source.input, SourceInput::Stored(_)))
}

fn parameter_count(term: &Expr) -> usize {
    term.parts().into_iter().filter(|part| matches!(part.kind, ExprKind::Parameter(_))).count()
}

/// The column of `column = ?`.
fn equal_column(term: &Expr) -> Option<&Expr> {
    let [column, _] = term.equal_operands(|column, value| {
        column_name(column).is_some() && matches!(value.kind, ExprKind::Parameter(_))
    })?;
    Some(column)
}

fn column_name(value: &Expr) -> Option<&Name> {
    if let ExprKind::Column { name, .. } = &value.kind { Some(name) } else { None }
}

fn has_column<'a>(values: impl IntoIterator<Item = &'a Expr>, column: &Expr) -> bool {
    let Some(wanted) = column_name(column) else { return false };
    values.into_iter().filter_map(column_name).any(|name| name.text.eq_ignore_ascii_case(&wanted.text))
}

fn unnamed_value(item: &SelectItem) -> Option<&Expr> {
    if let SelectItem::Value { value, alias: None } = item { Some(value) } else { None }
}

/// Turns `o.shop` into `shop`, as the table names it.
fn drop_sources(expr: &mut Expr) {
    if let ExprKind::Column { source, .. } = &mut expr.kind {
        *source = None;
    }
    expr.children_mut().into_iter().for_each(drop_sources);
}

/// The start of the last such keyword before a place.
fn last_word(text: &str, keyword: &str, end: u32) -> Option<usize> {
    text.get(..end as usize)?.to_ascii_uppercase().rfind(keyword)
}

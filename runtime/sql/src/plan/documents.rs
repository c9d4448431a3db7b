//! What the SQL in a processor's document does. The answers come from its parsed expressions, so a string or a name
//! that looks like a call does not count.

use levada_api::{CallStep, ProcessorDocument, ProcessorStep, SqlAggregate};

use crate::aggregates::AggregatePlan;
use crate::error::SqlError;
use crate::syntax::{Expr, SelectItem, parse_select_list};

/// Whether an expression of the document reads the clock. SQL that does not parse may.
pub fn reads_clock(document: &ProcessorDocument) -> bool {
    expressions(document).map_or(true, |all| all.iter().any(Expr::reads_clock))
}

/// Whether the document has an aggregate whose result depends on the order of its records, such as `LATEST_BY_OFFSET`,
/// or `ARRAY_AGG` without `ORDER BY`. An aggregator module does not declare that, and so does not count.
pub fn depends_on_order(document: &ProcessorDocument) -> bool {
    let Some(sql) = document.aggregate.as_ref().and_then(|aggregate| aggregate.sql.as_ref()) else { return false };
    AggregatePlan::of_document(sql, document.window.is_some()).is_ok_and(|plan| !plan.ignores_order())
}

/// All expressions of a document.
pub(super) fn expressions(document: &ProcessorDocument) -> Result<Vec<Expr>, SqlError> {
    let mut all = Vec::new();
    for text in sql_texts(document) {
        all.extend(parse_select_list(text)?.iter().filter_map(SelectItem::value).cloned());
    }
    Ok(all)
}

/// The fields of an aggregate that have expressions.
pub(super) fn texts_of_aggregate(sql: &SqlAggregate) -> Vec<&String> {
    let SqlAggregate { input: _, calls, module, further_calls, subtract: _, having, columns } = sql;
    let of_module = module.iter().flat_map(texts_of_call).chain(further_calls.iter().map(|call| &call.arguments));
    of_module.chain([calls]).chain(having).chain(columns).collect()
}

/// The fields that have expressions. Each parses as a select list.
fn sql_texts(document: &ProcessorDocument) -> Vec<&String> {
    // Without `..`, so that a new field does not compile until it is sorted in here.
    let ProcessorDocument {
        inputs,
        join,
        steps,
        aggregate,
        rank,
        over,
        after,
        sources: _,
        timestamp: _,
        row: _,
        table: _,
        group_by: _,
        window: _,
        stateful: _,
        emit: _,
        idle_ms: _,
        shared_time: _,
        late: _,
        sink: _,
        on_error: _,
        guarantee: _,
        commit_interval_ms: _,
        from: _,
        max_records: _,
        compare_with: _,
        until: _,
        rules: _,
        script: _,
    } = document;
    let sides = join.iter().flat_map(|join| [&join.left, &join.right]);
    let inputs = inputs.iter().chain(sides.clone().flat_map(|side| &side.inputs));
    let steps = steps
        .iter()
        .chain(inputs.flat_map(|input| &input.steps))
        .chain(sides.clone().flat_map(|side| &side.steps))
        .chain(after.iter().flat_map(|after| &after.steps));
    let mut texts: Vec<_> = steps.flat_map(texts_of_step).collect();
    texts.extend(sides.flat_map(|side| &side.on));
    texts.extend(aggregate.iter().flat_map(|aggregate| &aggregate.sql).flat_map(texts_of_aggregate));
    texts.extend(rank.iter().map(|rank| &rank.call));
    texts.extend(over.iter().map(|over| &over.calls));
    texts
}

fn texts_of_step(step: &ProcessorStep) -> Vec<&String> {
    match step {
        ProcessorStep::Select(step) => step.condition.iter().chain(&step.columns).collect(),
        ProcessorStep::Call(call) => texts_of_call(call).collect(),
        ProcessorStep::Filter(_) | ProcessorStep::Map(_) | ProcessorStep::Rekey(_) | ProcessorStep::Transform(_) => {
            Vec::new()
        }
    }
}

fn texts_of_call(call: &CallStep) -> impl Iterator<Item = &String> {
    [&call.arguments].into_iter().chain(&call.when)
}

//! The lines in which `EXPLAIN` shows the relations of a stage.

use levada_api::JoinKindWord;

use super::relation::{Aggregate, ENDLESS_MS, Join, Operation, Relation};
use super::shape::Kind;
use crate::once::{JoinResult, OnceJoin, OnceSort, PairRules};
use crate::plan::expressions::trees::condition_text;
use crate::syntax::{Expr, List, Name, SortItem};

/// The maximum number of characters in the line of one relation.
const LINE_CHARS_MAX: usize = 200;

/// A relation, and below it the lines of its inputs.
pub(in crate::plan) fn lines(relation: &Relation, inputs: Vec<String>) -> Vec<String> {
    let text = describe(relation);
    let mut line: String =
        text.chars().take(LINE_CHARS_MAX).map(|char| if char.is_control() { ' ' } else { char }).collect();
    if text.chars().nth(LINE_CHARS_MAX).is_some() {
        line.push('…');
    }
    if !matches!(relation.operation, Operation::Filter(_) | Operation::Project(_) | Operation::Call(_)) {
        line += &format!(" [{}]", describe_shape(relation));
    }
    line.extend(describe_rule(relation).map(|rule| format!(": {rule}")));
    above(line, inputs)
}

pub(in crate::plan) fn above(line: String, inputs: Vec<String>) -> Vec<String> {
    std::iter::once(line).chain(inputs.into_iter().map(|input| format!("  {input}"))).collect()
}

fn describe(relation: &Relation) -> String {
    match &relation.operation {
        Operation::Scan(scan) => format!("Scan {}", Name::exact(&scan.name)),
        Operation::OneRow => "One row".to_owned(),
        Operation::Filter(conditions) => format!("Filter {}", condition_text(conditions.clone()).unwrap_or_default()),
        Operation::Project(items) => format!("Project {}", List(items)).trim_end().to_owned(),
        Operation::Call(call) => {
            let when = call.when.as_ref().map(|when| format!(" WHERE {when}")).unwrap_or_default();
            format!("Call {}({}) AS {}{when}", call.module, call.arguments, Name::exact(&call.column))
        }
        Operation::Aggregate(aggregate) => describe_aggregate(aggregate),
        Operation::Join(join) => describe_join(join),
        Operation::OnceJoin(join) => describe_once_join(join),
        Operation::Union { time: Some(time) } => format!("Union with the time {}", Name::exact(time)),
        Operation::Union { time: None } => "Union".to_owned(),
        Operation::Rank((_, call), top) => format!("Rank {call} <= {}", top.limit),
        Operation::Over { calls, .. } => {
            format!("Over {}", List(&calls.iter().map(|call| &call.1).collect::<Vec<_>>()))
        }
        Operation::Sort(sort) => describe_sort(sort),
    }
}

fn describe_shape(Relation { shape, .. }: &Relation) -> String {
    let parts = shape.key.iter().map(|part| part.values.first().map_or("hidden".to_owned(), Expr::to_string));
    let key: Vec<_> = parts.chain(shape.window.as_ref().map(|_| "window".to_owned())).collect();
    let kind = match shape.kind {
        Kind::Stream(_) => "stream",
        Kind::Rows => "rows",
        Kind::Growing => "table of final rows",
        Kind::Table => "table",
    };
    let key = key.join(", ").replace(char::is_control, " ");
    if key.is_empty() { kind.to_owned() } else { format!("{kind}, key {key}") }
}

/// Describes which rows a join sees.
fn describe_rule(relation: &Relation) -> Option<String> {
    let within_ms = match &relation.operation {
        Operation::Join(join) if join.reads_table == [false, true] => {
            return Some("each record gets the row of its own time".to_owned());
        }
        Operation::Join(join) => join.within_ms,
        Operation::OnceJoin(join) if let JoinResult::Pairs(PairRules { within_ms, .. }) = join.result => within_ms,
        Operation::OnceJoin(_) => None,
        _ => return None,
    };
    Some(match within_ms.map(<[u64; 2]>::from) {
        Some(limits) => {
            let [before, after] =
                limits.map(|ms| if ms == ENDLESS_MS { "any time".to_owned() } else { format!("{ms} ms") });
            format!("the right record is from {before} before the left one to {after} after it")
        }
        None if relation.inputs.iter().all(|input| input.shape.kind.is_stream()) => "records of any time".to_owned(),
        None => "the current rows".to_owned(),
    })
}

fn describe_aggregate(Aggregate { calls, .. }: &Aggregate) -> String {
    let module = calls.module.iter().flat_map(|first| {
        let further = calls.further_calls.iter().map(|call| (&call.arguments, &call.column));
        let all = [(&first.arguments, &first.column)].into_iter().chain(further);
        all.map(move |(arguments, column)| format!("{}({arguments}) AS {column}", first.module))
    });
    let all: Vec<_> = [calls.calls.clone()].into_iter().filter(|text| !text.is_empty()).chain(module).collect();
    let having = calls.having.as_ref().map(|having| format!(" HAVING {having}")).unwrap_or_default();
    format!("Aggregate {}{having}", all.join(", "))
}

fn describe_join(join: &Join) -> String {
    let [left, right] =
        join.on.each_ref().map(|on| on.as_ref().map_or("its key".to_owned(), |on| List(on).to_string()));
    format!("Join {} on {left} = {right}", kind_text(join.kind))
}

fn describe_once_join(join: &OnceJoin) -> String {
    let (result, values) = match &join.result {
        JoinResult::Pairs(rules) => (kind_text(rules.kind).to_owned(), &[][..]),
        JoinResult::Exists { column, values, .. } => (format!("for {}", Name::exact(column)), &values[..]),
        JoinResult::Aggregates { calls, .. } => {
            (format!("for {}", List(&calls.iter().map(|call| &call.1).collect::<Vec<_>>())), &[][..])
        }
    };
    let equalities = join.keys.iter().chain(values).map(|[left, right]| format!("{left} = {right}"));
    let conditions: Vec<_> = equalities.chain(condition_text(join.conditions.clone())).collect();
    if conditions.is_empty() {
        format!("Join {result}")
    } else {
        format!("Join {result} on {}", conditions.join(" AND "))
    }
}

fn describe_sort(sort: &OnceSort) -> String {
    let keys =
        sort.keys.iter().map(|key| SortItem { value: Expr::column(&key.column, Default::default()), order: key.order });
    let mut parts = vec!["Sort".to_owned(), List(&keys.collect::<Vec<_>>()).to_string()];
    parts.extend(sort.limit.map(|limit| format!("LIMIT {limit}")));
    if sort.offset > 0 {
        parts.push(format!("OFFSET {}", sort.offset));
    }
    parts.retain(|part| !part.is_empty());
    parts.join(" ")
}

fn kind_text(kind: JoinKindWord) -> &'static str {
    match kind {
        JoinKindWord::Inner => "inner",
        JoinKindWord::Left => "left",
        JoinKindWord::Right => "right",
        JoinKindWord::Full => "full",
    }
}

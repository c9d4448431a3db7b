//! The warnings about a persistent query in which one record writes many. Its result is right, and its key must stay as
//! it is.

use crate::plan::expressions::trees;
use crate::plan::relations::relation::{Operation, Relation};
use crate::syntax::{ExprKind, SelectItem};

pub(super) fn warnings(result: &Relation) -> Vec<String> {
    let top = hidden_positions(result, None).map(|limit| {
        format!(
            "the key of each row is its position, although the query selects no rank, so a new first row writes up to \
             {limit} records: select the rank if you want that, keep fewer rows, or sort in the query that reads the result"
        )
    });
    let join = result.inputs_first().into_iter().find_map(joined_with_own_aggregate).map(|stream| {
        format!(
            "the query joins {stream} with an aggregate of {stream}, so each record writes all earlier rows of its group \
             again: use an aggregate with OVER for the value so far, or store the aggregate as a table and join that"
        )
    });
    top.into_iter().chain(join).collect()
}

/// The limit of a top whose rows move, and whose rank is none of the `shown` columns. Without a list, all columns are
/// shown.
fn hidden_positions(relation: &Relation, shown: Option<&[&str]>) -> Option<u64> {
    match &relation.operation {
        Operation::Rank((column, call), top)
            if top.limit > 1
                && matches!(&call.kind, ExprKind::Over(call) if !call.window.order_by.is_empty())
                && shown.is_some_and(|shown| !shown.contains(&column.as_str())) =>
        {
            Some(top.limit)
        }
        Operation::Filter(_) | Operation::Rank(..) => hidden_positions(&relation.inputs[0], shown),
        Operation::Project(items) => {
            let named = items.iter().filter_map(SelectItem::named);
            let kept = named.filter(|(name, _)| shown.is_none_or(|shown| shown.contains(&name.text.as_str())));
            let used: Vec<_> =
                kept.flat_map(|(_, value)| trees::columns(value)).map(|name| name.text.as_str()).collect();
            hidden_positions(&relation.inputs[0], Some(&used))
        }
        _ => relation.inputs.iter().find_map(|input| hidden_positions(input, None)),
    }
}

/// Returns the stream's name if the relation is a join that keeps the records of a stream, and follows the changes of
/// an aggregate of that stream.
fn joined_with_own_aggregate(relation: &Relation) -> Option<&str> {
    let (Operation::Join(join), [left, right]) = (&relation.operation, &relation.inputs[..]) else { return None };
    if join.reads_table != [true, true] {
        return None;
    }
    [[left, right], [right, left]].into_iter().find_map(|[records, other]| {
        let mut aggregates = other.inputs_first().into_iter().filter(
            |relation| matches!(&relation.operation, Operation::Aggregate(aggregate) if aggregate.emit.is_none()),
        );
        let streams = ungrouped_streams(records);
        aggregates.find_map(|aggregate| {
            ungrouped_streams(&aggregate.inputs[0]).into_iter().find(|name| streams.contains(name))
        })
    })
}

/// The streams whose records are rows of the relation.
fn ungrouped_streams(relation: &Relation) -> Vec<&str> {
    match &relation.operation {
        Operation::Scan(scan) if !scan.read.is_table => vec![&scan.name],
        Operation::Aggregate(_) | Operation::Rank(..) => Vec::new(),
        _ => relation.inputs.iter().flat_map(ungrouped_streams).collect(),
    }
}

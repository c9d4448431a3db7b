//! The joins and inner queries of a bounded query that need only some keys of a stored table, because conditions leave
//! few rows on the other side. That side is the *driver*. The join itself stays as it is. A source with `a = 1 OR b =
//! 2` is the union of two look-ups, and one with `a = 1 AND b = 2` is one look-up of both values. Not here: how the
//! keys are collected and found (`levada_queries`).

use levada_api::{ProcessorDocument, ProcessorJoin, ProcessorRow, ProcessorStep, RowKindWord};

use super::equalities::{before_steps, source_conditions};
use crate::binder::bind;
use crate::coercion::comparison_type;
use crate::once::{JoinResult, OnceJoin, OnceOperation, Operation};
use crate::plan::catalog::Column;
use crate::plan::expressions::trees;
use crate::plan::relations::relation::keeps_unmatched;
use crate::plan::relations::stages::stage_row;
use crate::plan::types::{QueryPlan, Settings, Stage, TopicRead};
use crate::rows::{RoutingColumn, RoutingTerm, RowDecoder, RowJoin, source_rows};
use crate::syntax::{Expr, ExprKind, parse_expressions};
use crate::types::Type;

/// A table of which a join needs only the records whose route a record of the driver has too.
#[derive(Clone, Debug)]
pub struct LookUp {
    /// The index of the stage that reads the table.
    pub stage: usize,
    /// The table's topic.
    pub topic: String,
    /// The join key of the table's records.
    pub table_key: RoutingColumn,
    /// The other side of the join.
    pub driver: Driver,
    /// The join key of the driver's records.
    pub driver_key: RoutingColumn,
}

/// Where the keys of a look-up come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// The results of the stage with this index.
    Stage(usize),
    /// The stored stream that the table's own stage reads.
    Stream,
}

/// The look-ups within a driver come before the look-up that it drives.
pub(in crate::plan) fn find_look_ups(plan: &QueryPlan) -> Vec<LookUp> {
    let found = plan.stages.iter().enumerate().filter_map(|(index, stage)| match (&stage.once, &stage.document.join) {
        _ if plan.is_push => None,
        (Some(OnceOperation(Operation::Join(join))), _) => {
            let mut choices = [is_narrow, is_ordered].into_iter().flat_map(|test| [(test, 1), (test, 0)]);
            choices.find_map(|(can_drive, side)| of_current_rows(plan, stage, join, side, can_drive))
        }
        (_, Some(join)) => of_versions(plan, index, join),
        _ => None,
    });
    found.collect()
}

/// Gives each source of a stage its [union](TopicRead::union), unless it has a single term. In a ticket, that must be
/// the selector.
pub(in crate::plan) fn add_unions(Stage { document, reads, .. }: &mut Stage, settings: &Settings<'_>) {
    let steps_max = if settings.page_params.is_some() { 1 } else { usize::MAX };
    for read in reads {
        let [(row, steps)] = source_rows(document, &read.topic)[..] else { continue };
        let mut choices = source_conditions(&steps[..steps.len().min(steps_max)]);
        choices.retain(|term| matches!(term.kind, ExprKind::Or(_)));
        if let Some(union) = choices.iter().find_map(|choice| union_of(choice, row))
            && RoutingTerm::of(document, &read.topic).is_none()
        {
            read.union = union;
        }
    }
}

/// Gives each source all its equalities as one [term](TopicRead::term), so that an index finds only the rows that meet
/// them together. The conditions themselves still apply. New records are routed only by the first equality.
pub(in crate::plan) fn add_terms(plan: &mut QueryPlan) {
    for Stage { document, reads, .. } in &mut plan.stages {
        for read in reads {
            let has_keys = read.source.is_some_and(|source| plan.sources[source].keys.is_some());
            // A push query has no index of a stream.
            if !has_keys && (read.is_table || !plan.is_push) {
                read.term = combined_term(document, &read.topic);
            }
        }
    }
}

/// The equalities that a row of this side must meet with some row of the other one, to count for the result.
pub(in crate::plan) fn deciding_equalities(join: &OnceJoin, side: usize) -> Vec<&[Expr; 2]> {
    match &join.result {
        JoinResult::Pairs(rules) if !keeps_unmatched(rules.kind, side) => join.keys.iter().collect(),
        JoinResult::Exists { values, is_required: true, .. } => join.keys.iter().chain(values).collect(),
        // Any value of the inner query can decide between FALSE and NULL.
        JoinResult::Exists { .. } | JoinResult::Aggregates { .. } if side == 1 => join.keys.iter().collect(),
        JoinResult::Pairs(_) | JoinResult::Exists { .. } | JoinResult::Aggregates { .. } => Vec::new(),
    }
}

fn combined_term(document: &ProcessorDocument, topic: &str) -> Option<RoutingTerm> {
    let [(row, steps)] = source_rows(document, topic)[..] else { return None };
    let conditions = source_conditions(steps);
    if conditions.len() < 2 {
        return None;
    }
    let first = RoutingTerm::of(document, topic)?;
    Some(first.and_all(conditions.iter().filter_map(|condition| term_of(condition, row)).collect()))
}

/// Returns the term of an equality, an `OR` of equalities on one column, or a flag.
fn term_of(condition: &Expr, row: &ProcessorRow) -> Option<RoutingTerm> {
    match union_of(condition, row) {
        Some(mut union) if union.len() == 1 => union.pop(),
        Some(_) => None,
        None => RoutingTerm::of_flag(condition, row),
    }
}

/// A term for each column of an `OR`. None unless each branch has one.
fn union_of(condition: &Expr, row: &ProcessorRow) -> Option<Vec<RoutingTerm>> {
    let ExprKind::Or(branches) = &condition.kind else {
        return Some(vec![RoutingTerm::in_condition(condition, row)?]);
    };
    let mut union = Vec::<RoutingTerm>::new();
    for branch in branches {
        for term in union_of(branch, row)? {
            match union.iter_mut().find(|known| known.column == term.column) {
                Some(RoutingTerm { values, .. }) => {
                    values.extend(term.values);
                    values.sort_unstable();
                    values.dedup();
                }
                None => union.push(term),
            }
        }
    }
    Some(union)
}

/// Plans the lookup for a join side that has the current rows of a table, or the first records of an ordered stream.
fn of_current_rows(
    plan: &QueryPlan,
    joining: &Stage,
    join: &OnceJoin,
    side: usize,
    can_drive: fn(&QueryPlan, usize) -> bool,
) -> Option<LookUp> {
    let stage = writer_of(plan, &joining.document.sources[side].topic)?;
    let driver = writer_of(plan, &joining.document.sources[1 - side].topic)?;
    let Stage { document, reads, .. } = &plan.stages[stage];
    let [read] = &reads[..] else { return None };
    let takes_keys = if read.is_table {
        !is_narrow(plan, stage)
    } else {
        read.order.is_some() && read.union.is_empty() && RoutingTerm::of(document, &read.topic).is_none()
    };
    // A table with conditions of its own has their index. In a ticket, these conditions must come first.
    if !has_only_steps(document) || !takes_keys || !can_drive(plan, driver) {
        return None;
    }
    let mut pairs = deciding_equalities(join, side);
    pairs.retain(|pair| !trees::columns(&pair[side]).is_empty());
    let types = pairs.iter().map(|pair| {
        let [left, right] = [0, 1].map(|side| bind(&pair[side], &mut RowDecoder::new(&join.columns[side])).ok());
        comparison_type(left?.ty(), right?.ty())
    });
    let types: Vec<_> = types.collect::<Option<_>>()?;
    let [of_table, of_driver] = [side, 1 - side].map(|side| pairs.iter().map(|pair| pair[side].clone()).collect());
    let (row, steps) = source_rows(document, &read.topic).pop()?;
    let columns: Vec<_> = join.columns[1 - side].iter().map(|(name, ty)| Column::new(name, ty.clone())).collect();
    Some(LookUp {
        stage,
        topic: read.topic.clone(),
        table_key: join_key(row, steps, of_table, &types)?,
        driver: Driver::Stage(driver),
        driver_key: join_key(&stage_row(&columns, false), &[], of_driver, &types)?,
    })
}

/// Plans the lookup for a stream whose records each get the table's row of their time.
fn of_versions(plan: &QueryPlan, stage: usize, join: &ProcessorJoin) -> Option<LookUp> {
    let ProcessorJoin { left, right, .. } = join;
    let Stage { document, reads, .. } = &plan.stages[stage];
    let is_plain = (left.row.kind, right.row.kind) == (RowKindWord::Stream, RowKindWord::Table)
        && left.inputs.is_empty()
        && right.inputs.is_empty()
        && left.topic != right.topic
        && writer_of(plan, &right.topic).is_none()
        && right.steps.iter().all(|step| matches!(step, ProcessorStep::Select(_)));
    // The index knows the order of the records' own timestamps, and no other.
    if !is_plain || right.row.windowed || right.row.timestamp.is_some() {
        return None;
    }
    let mut streams = reads.iter().filter(|read| !read.is_table);
    let driver = match writer_of(plan, &left.topic) {
        Some(earlier) if is_narrow(plan, earlier) || is_ordered(plan, earlier) => Driver::Stage(earlier),
        None if streams.any(|read| read.order.is_some() || has_conditions(plan, document, read)) => Driver::Stream,
        _ => return None,
    };
    let compiled = RowJoin::new(join).ok()?;
    let on = parse_expressions(left.on.as_deref()?).ok()?;
    Some(LookUp {
        stage,
        topic: right.topic.clone(),
        table_key: RoutingColumn::of_table_key(&right.row, &compiled)?,
        driver,
        driver_key: join_key(&left.row, &left.steps, on, compiled.key_types())?,
    })
}

/// The key that has these parts after some steps, as a column of the records before them. A number can be another time
/// after a stage, which no longer knows its schema.
fn join_key(row: &ProcessorRow, steps: &[ProcessorStep], parts: Vec<Expr>, types: &[Type]) -> Option<RoutingColumn> {
    let has_time = types.iter().any(|ty| ty.contains(Type::is_time));
    if parts.is_empty() || has_time || parts.iter().any(Expr::reads_clock) {
        return None;
    }
    let parts: Vec<_> = parts.into_iter().map(|part| before_steps(part, steps)).collect::<Option<_>>()?;
    RoutingColumn::of_join_key(row, &parts, types)
}

/// The index of the stage whose results have this name.
fn writer_of(plan: &QueryPlan, topic: &str) -> Option<usize> {
    plan.stages.iter().position(|stage| stage.document.sink.topic == topic)
}

/// Whether a stage probably gives few rows.
fn is_narrow(plan: &QueryPlan, stage: usize) -> bool {
    let Stage { document, once, reads, .. } = &plan.stages[stage];
    let mut earlier = document.sources.iter().filter_map(|source| writer_of(plan, &source.topic));
    matches!(once, Some(OnceOperation(Operation::Sort(sort))) if sort.limit.is_some())
        || reads.iter().any(|read| has_conditions(plan, document, read))
        || earlier.any(|earlier| is_narrow(plan, earlier))
}

/// Whether the rows of a stage come from a source that is read only as far as a later sort needs.
fn is_ordered(plan: &QueryPlan, stage: usize) -> bool {
    let Stage { document, reads, .. } = &plan.stages[stage];
    let mut earlier = document.sources.iter().filter_map(|source| writer_of(plan, &source.topic));
    reads.iter().any(|read| read.order.is_some()) || earlier.any(|earlier| is_ordered(plan, earlier))
}

/// Whether conditions name values or times of a source.
fn has_conditions(plan: &QueryPlan, document: &ProcessorDocument, read: &TopicRead) -> bool {
    let source = read.source.map(|source| &plan.sources[source]);
    read.range.is_some()
        || !read.union.is_empty()
        || source.is_some_and(|source| source.keys.is_some() || source.time_from.is_some())
        || RoutingTerm::of(document, &read.topic).is_some()
}

fn has_only_steps(document: &ProcessorDocument) -> bool {
    document.inputs.is_empty() && document.join.is_none() && document.aggregate.is_none()
}

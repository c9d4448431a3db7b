//! The joins of a bounded query that need only some keys of a stored table, because conditions leave few rows on the other side.
//! That side is the *driver*. The join itself stays as it is. Not here: how the keys are collected and found (`levada_queries`).

use levada_api::{ProcessorDocument, ProcessorJoin, ProcessorRow, ProcessorStep, RowKindWord};
use levada_model::Needs;

use super::advice::reads_clock;
use super::catalog::Column;
use super::equalities::before_steps;
use super::selectors::keeps_unmatched;
use super::stages::stage_row;
use super::types::{QueryPlan, Stage, TopicRead};
use crate::binder::bind;
use crate::coercion::comparison_type;
use crate::once::{JoinResult, OnceJoin, OnceOperation, Operation};
use crate::rows::{RoutingColumn, RoutingTerm, RowDecoder, RowJoin, source_rows};
use crate::syntax::{Expr, PartParser};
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
pub(super) fn find_look_ups(plan: &QueryPlan) -> Vec<LookUp> {
    let found = plan.stages.iter().enumerate().filter_map(|(index, stage)| match (&stage.once, &stage.document.join) {
        _ if plan.is_push => None,
        (Some(OnceOperation(Operation::Join(join))), _) => {
            [1, 0].into_iter().find_map(|side| of_current_rows(plan, stage, join, side))
        }
        (_, Some(join)) => of_versions(plan, index, join),
        _ => None,
    });
    found.collect()
}

/// For a join that has the current rows of a table on this side.
fn of_current_rows(plan: &QueryPlan, joining: &Stage, join: &OnceJoin, side: usize) -> Option<LookUp> {
    let JoinResult::Pairs(rules) = &join.result else { return None };
    let stage = writer_of(plan, &joining.document.sources[side].topic)?;
    let driver = writer_of(plan, &joining.document.sources[1 - side].topic)?;
    let Stage { document, reads, .. } = &plan.stages[stage];
    let [read @ TopicRead { is_table: true, .. }] = &reads[..] else { return None };
    // A table with conditions of its own has their index. In a ticket, these conditions must come first.
    if keeps_unmatched(rules.kind, side)
        || !has_only_steps(document)
        || is_narrow(plan, stage)
        || !is_narrow(plan, driver)
    {
        return None;
    }
    let types = join.keys.iter().map(|pair| {
        let [left, right] = [0, 1].map(|side| bind(&pair[side], &mut RowDecoder::new(&join.columns[side])).ok());
        comparison_type(left?.ty(), right?.ty())
    });
    let types: Vec<_> = types.collect::<Option<_>>()?;
    let [of_table, of_driver] = [side, 1 - side].map(|side| join.keys.iter().map(|pair| pair[side].clone()).collect());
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

/// For a stream that gets the row of each record's time.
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
    let driver = match writer_of(plan, &left.topic) {
        Some(earlier) if is_narrow(plan, earlier) => Driver::Stage(earlier),
        None if reads.iter().any(|read| !read.is_table && has_conditions(plan, document, read)) => Driver::Stream,
        _ => return None,
    };
    let compiled = RowJoin::new(join).ok()?;
    let on = PartParser(&mut Needs::default()).expressions(left.on.as_deref()?).ok()?;
    Some(LookUp {
        stage,
        topic: right.topic.clone(),
        table_key: RoutingColumn::of_table_key(&right.row, &compiled)?,
        driver,
        driver_key: join_key(&left.row, &left.steps, on, compiled.key_types())?,
    })
}

/// The key that has these parts after some steps, as a column of the records before them. A number can be another time after a
/// stage, which no longer knows its schema.
fn join_key(row: &ProcessorRow, steps: &[ProcessorStep], parts: Vec<Expr>, types: &[Type]) -> Option<RoutingColumn> {
    let has_time = types.iter().any(|ty| ty.contains(Type::is_time));
    if parts.is_empty() || has_time || parts.iter().any(|part| reads_clock(&part.to_string())) {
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

/// Whether conditions name values or times of a source.
fn has_conditions(plan: &QueryPlan, document: &ProcessorDocument, read: &TopicRead) -> bool {
    let source = read.source.map(|source| &plan.sources[source]);
    read.range.is_some()
        || source.is_some_and(|source| source.keys.is_some() || source.time_from.is_some())
        || RoutingTerm::of(document, &read.topic).is_some()
}

fn has_only_steps(document: &ProcessorDocument) -> bool {
    document.inputs.is_empty() && document.join.is_none() && document.aggregate.is_none()
}

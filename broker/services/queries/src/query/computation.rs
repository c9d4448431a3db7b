//! One computation of a live query: the only round of its bounded plan. Not here: when it happens (`live`).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_model::{Timestamp, Warning};
use levada_processors::FlawedValues;
use levada_sql::plan::{ClockUse, GroupEffect, QueryPlan};
use levada_threads::{CpuWork, run_for};

use super::stages::{CompiledStages, Inputs, KeptAggregate, Stages};
use crate::error::QueryCause;
use crate::lines::Permissions;
use crate::live_run::{Rows, RowsWriter};
use crate::memory::Share;
use crate::mirrors::Commits;
use crate::prepared::PreparedQuery;
use crate::service::QueryService;
use crate::watcher::SourceRead;

/// What a query gives at one time, and what that depends on.
pub(crate) struct Computation {
    pub(crate) rows: Arc<Rows>,
    pub(crate) warnings: Vec<Warning>,
    /// The flawed values, which only a materialized view has.
    pub(crate) flawed_values: FlawedValues,
    pub(crate) sources: Vec<SourceRead>,
    /// The number of records that it has read.
    pub(crate) read: u64,
    pub(crate) clock: Vec<ClockReading>,
    /// The aggregate that is kept for the next computation of the same plan.
    pub(crate) kept: Option<Box<KeptAggregate>>,
    pub(crate) extent: Extent,
}

/// The part of the result that a computation has.
#[derive(Default)]
pub(crate) enum Extent {
    #[default]
    All,
    /// The rows of the groups that have new records, which replace these rows. Only a materialized view gets this.
    ChangedGroups(Vec<Bytes>),
}

/// What a computation takes over from the last one of its plan.
#[derive(Default)]
pub(crate) struct Earlier {
    pub(crate) compiled: Arc<CompiledStages>,
    pub(crate) groups: Option<Box<KeptAggregate>>,
}

/// One use of the clock in one computation.
#[derive(Clone)]
pub(crate) struct ClockReading {
    pub(crate) clock_use: ClockUse,
    pub(crate) as_of: Timestamp,
    /// No row enters or leaves before its value has grown to this time. None if each change of the value counts.
    pub(crate) next_ms: Option<i64>,
}

/// Runs a plan with this value of `NOW()`, at these commits. It does not wait for the writers of the sources.
pub(crate) async fn compute(
    service: &Arc<QueryService>,
    permissions: &Arc<Permissions>,
    prepared: &Arc<PreparedQuery>,
    (now, commits): (Timestamp, Commits),
    earlier: Earlier,
    mut rows: RowsWriter,
    mut share: Share,
) -> Result<Computation, QueryCause> {
    let inputs = Inputs {
        permissions: permissions.clone(),
        prepared: prepared.clone(),
        compiled: earlier.compiled,
        commits,
        now,
        wait: Duration::ZERO,
        memory_bytes: share.bytes_max(),
    };
    let mut stages = Stages::new(service, inputs).await?;
    stages.sources.open(None).await?;
    stages.begin_round().await?;
    let clock_uses = &prepared.plan.live.clock_uses;
    let is_continued = earlier.groups.is_some();
    let coverage = if is_continued || (prepared.keeps_groups && service.indexes.memory.is_half_free()) {
        stages.continue_groups(earlier.groups, clock_uses, now, share.bytes_max()).await
    } else {
        None
    };
    let traces_flaws = prepared.is_materialized && reads_in_one_stage(&prepared.plan);
    if traces_flaws {
        stages.aggregate().trace_flaws(&prepared.plan);
    }
    while !rows.is_complete()
        && let Some(records) = stages.next_rows().await?
    {
        records.iter().try_for_each(|(.., record)| rows.add(record))?;
        let bytes = stages.memory_bytes() + rows.memory_bytes();
        // Finding the remedy measures all stages again.
        let remedy = if bytes > share.bytes_max() { stages.memory_remedy() } else { "" };
        share.set(bytes, ("the query", remedy), &|| service.indexes.drop_oldest())?;
    }
    let mut keys = HashSet::new();
    let mut warnings = stages.warnings();
    warnings.retain(|warning| keys.insert(warning.key()));
    let flawed_values =
        if traces_flaws { stages.aggregate().flawed_values(&warnings) } else { FlawedValues::default() };
    let replaced = if is_continued { stages.aggregate().take_replaced_rows() } else { None };
    let extent = replaced.map_or(Extent::All, Extent::ChangedGroups);
    let mut kept = coverage.and_then(|coverage| stages.take_groups(coverage, now));
    // A warning may be about the row of any group.
    if let Some(kept) = &mut kept
        && prepared.is_materialized
        && warnings.is_empty()
        && has_rows_of_groups(&prepared.plan)
        // Each update in a table gives all rows, and after only some of them the view would have to read its topic.
        && prepared.plan.sources.iter().all(|source| !source.is_table)
    {
        kept.groups.give_only_changes();
    }
    let mut clock = Vec::new();
    for (index, clock_use) in clock_uses.iter().enumerate() {
        let next_ms = match (&kept, clock_use.effect) {
            (Some(kept), GroupEffect::Expires { .. }) => Some(kept.groups.first_end().unwrap_or(i64::MAX)),
            // The computation has seen only the new records.
            _ if is_continued => None,
            _ => stages.sources.next_time(index),
        };
        clock.push(ClockReading { clock_use: clock_use.clone(), as_of: now, next_ms });
    }
    let sources = stages.sources.take_reads();
    let read = stages.sources.really_read();
    // A large state takes long to free.
    run_for(&permissions.who, CpuWork::Parse, share.bytes(), move || drop(stages)).await;
    Ok(Computation { rows: Arc::new(rows.finish()), warnings, flawed_values, sources, read, clock, kept, extent })
}

fn reads_in_one_stage(plan: &QueryPlan) -> bool {
    plan.stages.len() == 1 && plan.sources.len() == 1 && plan.stages[0].once.is_none() && plan.limit.is_none()
}

/// Whether each row of the result is that of one group, and changes only with the records of that group.
fn has_rows_of_groups(plan: &QueryPlan) -> bool {
    let [only] = &plan.stages[..] else { return false };
    let is_unchanged = only.document.after.is_none() && only.document.sink.row.is_none() && plan.limit.is_none();
    is_unchanged && !only.has_one_row && plan.live.clock_uses.is_empty()
}

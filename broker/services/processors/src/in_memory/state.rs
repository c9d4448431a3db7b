//! The operator of a run in memory, with all that its jobs work on. Its methods are in `rounds`, `jobs` and `results`.

mod jobs;
mod results;
mod rounds;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_extension::CallBatch;
use levada_model::{PartitionIndex, Timestamp};
use levada_streams::{LostVersions, Operator, OperatorOptions, StageClock, Windows};
use tokio::time::Instant;

use super::groups::Groups;
use super::input_queues::{InputQueues, Merged};
use super::tally::Cause;
use super::types::RunMode;
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::operator::reordering::OrderCheck;
use crate::operator::time_bounds::TimeBounds;
use crate::steps::slices::{BRIEF_BYTES_MAX, SliceSize};

/// All that the jobs of an operator work on.
pub(super) struct State {
    pub(super) operator_plan: Arc<OperatorPlan>,
    aggregator: LoadedAggregator,
    mode: RunMode,
    merges: bool,
    /// One operator, or in a dry run one for each task that has had a record.
    /// Each is boxed, because the map has room for eleven values from the start.
    operators: BTreeMap<PartitionIndex, Box<Operator>>,
    /// The groups that replace the operator of a query's `GROUP BY`.
    pub(super) groups: Option<Box<Groups>>,
    pub(super) queues: InputQueues,
    merged: Merged,
    /// What the table of a stream-table join has lost.
    pub(super) lost_versions: Option<LostVersions>,
    /// The order check, if the aggregate depends on order and reads a mixed stream.
    pub(super) order_check: Option<OrderCheck>,
    size: SliceSize,
    pub(super) clock: StageClock<Instant>,
    /// The state size above which the history of a mixed source advances stream time at once. Late records are better
    /// than no result.
    pub(super) held_bytes_max: usize,
    /// The bounds for the records of this round. The first round is a replay.
    pub(super) times: TimeBounds,
    /// Up to when real time has counted, once the first round has ended.
    counted_until: Option<Instant>,
}

/// The results of a job, and the cause of each.
pub(super) type Results = (CallBatch, Vec<Cause>);

impl State {
    pub(super) fn new(
        operator_plan: Arc<OperatorPlan>,
        aggregator: LoadedAggregator,
        merges: bool,
        mode: RunMode,
    ) -> Self {
        let has_groups = has_groups(&operator_plan, mode);
        Self {
            lost_versions: None,
            order_check: None,
            operator_plan,
            aggregator,
            mode,
            merges,
            operators: BTreeMap::new(),
            groups: has_groups.then(Box::default),
            queues: InputQueues::new(has_groups),
            merged: Merged::default(),
            size: SliceSize::FIRST,
            clock: StageClock::new(Instant::now()),
            held_bytes_max: usize::MAX,
            times: TimeBounds::NONE,
            counted_until: None,
        }
    }

    /// Whether the next job is too little work for a slice. The state of a table computes nothing, so its work follows
    /// from the outputs.
    pub(super) fn has_brief_job(&self) -> bool {
        matches!(self.operator_plan.options, OperatorOptions::Table { .. })
            && self.waiting_bytes() <= 2 * BRIEF_BYTES_MAX
    }

    pub(super) fn state_bytes(&self) -> usize {
        self.operators
            .values()
            .map(|operator| operator.memory_bytes())
            .chain(self.groups.as_deref().map(Groups::memory_bytes))
            .sum()
    }

    /// The highest stream time of all tasks.
    pub(super) fn stream_time(&self) -> Option<Timestamp> {
        self.operators.values().filter_map(|operator| operator.stream_time()).max()
    }

    pub(super) fn part_count(&self) -> usize {
        self.operators.values().map(|operator| operator.part_count()).sum()
    }

    /// The memory of the outputs that the operator has not taken.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.queues.memory_bytes() + self.merged.bytes
    }
}

/// Whether groups replace the operator.
pub(super) fn has_groups(operator_plan: &OperatorPlan, mode: RunMode) -> bool {
    let is_plain = matches!(operator_plan.options, OperatorOptions::Query(options) if options.windows == Windows::None);
    !matches!(mode, RunMode::DryRun { .. }) && is_plain && operator_plan.module().is_none()
}

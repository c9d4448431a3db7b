//! A partition that a task reads: its position, and the counts since the last commit.

use std::mem;
use std::ops::Range;
use std::sync::Arc;

use levada_engine::{EngineHandle, PartitionHandle, RecordLocation, Topic};
use levada_model::{Offset, Timestamp, WarningCode};
use levada_streams::ReleasedTime;

use super::bisection::Bisection;
use super::migration_stop::MigrationStops;
use super::read_ahead::ReadAhead;
use crate::document::SourceUse;
use crate::operator::time_bounds::TimeBounds;
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::state::progress::{Progress, Report};
use crate::steps::counts::{Counts, within};
use crate::steps::findings::WarningRule;
use crate::steps::input::Input;
use crate::steps::outcome::{BatchOutcome, Output, TaskNotice};
use crate::steps::pipeline::{ModuleVersions, Pipeline};
use crate::task_error::Halt;

/// A partition that a task reads.
pub(crate) struct Source {
    pub(crate) topic: Arc<Topic>,
    pub(crate) partition: Arc<PartitionHandle>,
    pub(crate) pipeline: Arc<Pipeline>,
    pub(crate) source_use: SourceUse,
    pub(crate) progress: Arc<Progress>,
    pub(crate) position: Position,
    committed: Position,
    pub(crate) counts: Counts,
    /// Whether the committed position may lack findings that the report has.
    pub(crate) owes_findings: bool,
    /// Whether its counts are known to have [`Counts::removed_end`].
    pub(super) has_removed_end: bool,
    /// Whether the position may be committed: no record after it has had an effect.
    pub(crate) is_whole: bool,
    pub(super) bisection: Bisection,
    pub(super) ahead: Option<ReadAhead>,
    pub(super) migration_stops: Option<MigrationStops>,
}

/// Records of a source that have passed the steps.
pub(crate) struct Batch {
    /// The index of the source in its task.
    pub(crate) source: usize,
    pub(crate) input: Input,
    /// The outcome of the steps, without the outputs.
    pub(crate) judged: BatchOutcome,
    pub(crate) outputs: Arc<Vec<Output>>,
    pub(crate) versions: Arc<ModuleVersions>,
}

impl Source {
    pub(crate) fn new(
        topic: Arc<Topic>,
        partition: Arc<PartitionHandle>,
        pipeline: Arc<Pipeline>,
        source_use: SourceUse,
        progress: Arc<Progress>,
    ) -> Self {
        let position = Position::at(Offset(0));
        let counts = Counts::default();
        let bisection = Bisection::default();
        Self {
            topic,
            partition,
            pipeline,
            source_use,
            progress,
            position,
            committed: position,
            counts,
            owes_findings: false,
            has_removed_end: false,
            is_whole: true,
            bisection,
            ahead: None,
            migration_stops: None,
        }
    }

    /// Forgets the uncommitted work, and begins at the committed position.
    pub(crate) fn begin_at(&mut self, committed: Position) {
        (self.position, self.committed, self.counts, self.is_whole) = (committed, committed, Counts::default(), true);
        self.progress.lock().position = Some(committed);
    }

    /// Checks that topic and partition exist. A partition is dropped after all its records have expired.
    pub(crate) fn check(&self) -> Result<(), Halt> {
        if self.topic.is_deleted() {
            return Err(Halt::failed(format!("the source topic {} was deleted", self.topic.name())));
        }
        let state = self.topic.state();
        let exists =
            state.partition(self.partition.index()).is_some_and(|current| Arc::ptr_eq(current, &self.partition));
        if exists { Ok(()) } else { Err(Halt::Finished) }
    }

    /// Whether an unclean election may have lost records before the position.
    fn may_have_lost_records(&self) -> bool {
        self.position.leader_epoch.is_some_and(|epoch| self.partition.is_unclean_since(epoch))
    }

    /// Notes the partition's epoch after a read. After an unclean election the task must start again, and check its
    /// position.
    pub(super) fn follow_epoch(&mut self) -> Result<(), Halt> {
        let epoch = self.partition.leader_epoch();
        if self.may_have_lost_records() {
            let topic = self.topic.name();
            let partition = self.partition.index();
            return Err(Halt::Restart(format!("{topic} partition {partition} had an unclean election")));
        }
        self.position.leader_epoch = self.position.leader_epoch.max(Some(epoch));
        Ok(())
    }

    /// Whether a read would move the position.
    pub(crate) fn has_news(&self) -> bool {
        let partition = &self.partition;
        let next = self.position.next;
        partition.log_start() > next
            || next > partition.high_watermark()
            || partition.last_stable_offset() > next
            || self.may_have_lost_records()
    }

    /// Whether all records are read, and no open transaction hides any.
    pub(crate) fn is_at_end(&self) -> bool {
        self.position.next == self.partition.high_watermark()
    }

    /// Whether a producer could write to the partition now, as far as this node can tell.
    pub(crate) fn accepts_writes(&self, engine: &EngineHandle) -> bool {
        self.topic.name().is_internal()
            || (self.partition.check_available().is_ok()
                && engine.image().has_enough_replicas(self.topic.id(), self.partition.index())
                && engine.check_disks(&self.topic).is_ok()
                && engine.check_storage_quota(self.topic.name()).is_ok())
    }

    /// Whether the position has moved since the last commit.
    pub(crate) fn has_moved(&self) -> bool {
        self.position.next != self.committed.next
    }

    /// Whether the next commit has its position. A window can fail without a new record, and readers must learn of that
    /// too.
    pub(super) fn has_changed(&self) -> bool {
        self.has_moved() || self.owes_findings || !self.counts.findings.is_empty()
    }

    /// The counts after the next commit.
    pub(crate) fn total_counts(&self) -> Counts {
        let mut counts = self.progress.lock().counts.clone();
        counts.add(&self.counts);
        counts
    }

    /// Everything before `next` is done.
    pub(crate) fn move_to(&mut self, next: Offset) {
        (self.position.next, self.is_whole) = (next, true);
        self.bisection.passed(next);
    }

    /// Moves the position to `next`, and counts the records before it.
    pub(crate) fn pass(&mut self, Batch { input, judged, .. }: &Batch, next: Offset) {
        let done = self.position.next..next;
        let inputs = within(&judged.inputs, &done, |input| input.offset);
        self.counts.add_batch(judged, (self.topic.name(), self.partition.index()), &done);
        // A repartitioned record has its group as its key.
        if !self.topic.name().is_internal() {
            self.counts.note_keys(judged, &input.batch, &done);
        }
        for gap in &input.gaps {
            self.count_lost(gap.start.max(done.start)..gap.end.min(done.end), "it is damaged");
        }
        self.position.stream_time = inputs.iter().map(|input| input.time).fold(self.position.stream_time, Option::max);
        self.move_to(next);
    }

    /// Counts offsets that cannot be processed. The range may be empty.
    pub(super) fn count_lost(&mut self, offsets: Range<Offset>, detail: &str) {
        let count = offsets.end.0.saturating_sub(offsets.start.0);
        let first = self.location(offsets.start);
        self.counts.lost += count;
        let cause = "lost before the processor could read them";
        self.counts.findings.count(WarningCode::Lost, cause, WarningRule::Recent, count, || (first, detail.to_owned()));
    }

    /// Counts offsets that are in the result, and that an unclean election has taken from the source. The range may be
    /// empty.
    pub(super) fn count_taken_back(&mut self, offsets: Range<Offset>) {
        let count = offsets.end.0.saturating_sub(offsets.start.0);
        let first = self.location(offsets.start);
        let remedy = "to compute the result without them, REBUILD a query, or reset a processor";
        let cause = "processed, and then lost in an unclean election";
        self.counts
            .findings
            .count(WarningCode::UncleanElection, cause, WarningRule::Recent, count, || (first, remedy.to_owned()));
    }

    fn location(&self, offset: Offset) -> RecordLocation {
        (self.topic.name().clone(), self.partition.index(), offset)
    }

    /// Reports position and counts, which are committed now. `add_more` changes the same report.
    pub(crate) fn report_commit(&mut self, processors: &Processors, add_more: impl FnOnce(&mut Report)) {
        let new = mem::take(&mut self.counts);
        // An earlier task has counted the records of an internal topic.
        if !self.topic.name().is_internal() {
            processors.counters.records_in.add(new.records_in);
        }
        processors.counters.records_out.add(new.records_out);
        processors.counters.skipped.add(new.skipped);
        processors.counters.errors.add(new.errors);
        processors.counters.late.add(new.dropped_late);
        processors.counters.unsorted.add(new.unsorted);
        processors.engine.count_dead_letters(new.dead_letters);
        self.committed = self.position;
        let mut report = self.progress.lock();
        report.position = Some(self.position);
        report.counts.add(&new);
        self.owes_findings = false;
        add_more(&mut report);
    }
}

impl Batch {
    /// The index of the first output from this offset on.
    pub(crate) fn index_of(&self, offset: Offset) -> usize {
        self.outputs.partition_point(|output| output.offset < offset)
    }

    /// The position when the outputs before this index are done.
    pub(crate) fn offset_of(&self, index: usize) -> Offset {
        self.outputs.get(index).map_or(self.input.next, |output| output.offset)
    }

    /// The latest time to which a record in a range advances stream time.
    pub(crate) fn latest_time(&self, offsets: Range<Offset>, bounds: TimeBounds) -> Option<Timestamp> {
        let inputs = within(&self.judged.inputs, &offsets, |input| input.offset).iter();
        inputs.filter_map(|input| Some(bounds.limit(input.time?, input.offset, input.stored_at))).max()
    }

    /// The notices between a position and the next output.
    pub(crate) fn notices_from(&self, position: Offset) -> &[(Offset, TaskNotice)] {
        within(&self.judged.notices, &(position..self.offset_of(self.index_of(position))), |(offset, _)| *offset)
    }

    /// Returns the release records before an operator task's next outputs, merged into one, and the offset of the
    /// release record that ends these outputs.
    pub(crate) fn releases_around(&self, position: Offset) -> (Option<ReleasedTime>, Option<Offset>) {
        let releases = &self.judged.releases;
        let first = self.offset_of(self.index_of(position));
        let before = within(releases, &(position..first), |(offset, _)| *offset).iter().map(|(_, released)| *released);
        let before = before.reduce(|a, b| ReleasedTime {
            limit: a.limit.max(b.limit),
            is_last: a.is_last || b.is_last,
            shared: a.shared.max(b.shared),
        });
        (before, releases.iter().map(|(offset, _)| *offset).find(|offset| *offset > first))
    }
}

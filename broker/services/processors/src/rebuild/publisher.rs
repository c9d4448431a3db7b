//! Copies the rows of the hidden topics to the real ones, and moves the positions of the shadows with them. All tasks
//! are stopped.
//!
//! A *cut* is an offset of a hidden partition at which a shadow has stopped, or the end. The publisher notes the real
//! offset of each cut. It commits these notes with the rows, so the next publisher continues where this one has
//! stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use levada_engine::{Committed, PartitionHandle, Topic};
use levada_extension::{TopicPartition, partition_of_key};
use levada_metadata::{PublishedRows, Rebuild, RebuildChange, RebuiltResult, RebuiltStage, RowChanges, SourcePosition};
use levada_model::{CollectTree, GroupName, Offset, Record, Timestamp};
use levada_streams::FileError;
use levada_threads::run_blocking;
use serde::{Deserialize, Serialize};

use super::differences::{Comparison, Side};
use super::effects::ResultCheck;
use super::foreign_records::Scope;
use super::start::new_declaration;
use crate::catalog::stored_declaration;
use crate::changes::dependents::has_new_columns;
use crate::definition::{Definition, TaskId};
use crate::range_reads::{RangeReader, fresh_topic};
use crate::registry::processors::Processors;
use crate::state::positions::{Position, committed_counts};
use crate::task_error::Halt;
use crate::tasks::task::commit_session::CommitSession;
use crate::tasks::view::differences::WrittenRows;

/// The comparison of a table takes this part of the memory for state, in addition to it.
const COMPARISON_MEMORY_DIVISOR: u64 = 8;

type Positions = BTreeMap<TopicPartition, Committed>;

pub(super) struct Publisher<'a> {
    processors: &'a Processors,
    rebuild: &'a Rebuild,
    session: CommitSession,
    /// What earlier attempts have committed.
    saved: Positions,
    shadows: Vec<StoppedShadow>,
}

struct StoppedShadow {
    definition: Definition,
    /// The committed positions. Those in hidden topics are replaced one by one.
    committed: Positions,
    /// The shadow's positions in the real topics so far.
    moved: Vec<SourcePosition>,
}

/// A partition of a result that is being published.
struct Target<'a> {
    topic: &'a Topic,
    partition: &'a Arc<PartitionHandle>,
    hidden: &'a Topic,
    progress: Progress,
}

/// What one pass over a comparison writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Tombstones,
    Rows(WrittenRows),
    /// All rows of a partition that has them already.
    Repetition,
}

/// How far a partition is published. It is stored as JSON in the metadata of a position of the rebuild's group.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// The real offset after the old rows.
    old_end: Offset,
    /// Whether another writer has added to the old rows, or the hidden partition is damaged. After the publishing, no
    /// record shows that.
    lacks_records: bool,
    /// The next hidden offset to copy.
    next: Offset,
    /// The cuts that are reached, each with its real offset.
    cuts: Vec<(Offset, Offset)>,
    /// The real offset from which all rows of a table are written again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    row_start: Option<Offset>,
    /// Whether a deleted key may be in another partition now, as after the table has got more partitions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_moved_keys: bool,
    /// The differences of a table that are committed.
    #[serde(default)]
    changes: RowChanges,
}

impl<'a> Publisher<'a> {
    /// Fences the earlier publishers.
    pub(super) async fn open(processors: &'a Processors, rebuild: &'a Rebuild) -> Result<Self, Halt> {
        let engine = &processors.engine;
        let session = CommitSession::of_producer(processors.fence(&rebuild.id, TaskId::Repartition).await?);
        let saved = engine.positions(&GroupName::of_processor(&rebuild.id)).await?;
        let mut shadows = Vec::new();
        for name in rebuild.shadows() {
            let definition = Definition::find(&engine.image(), name).ok_or(Halt::Finished)?;
            let committed = engine.positions(&GroupName::of_processor(name)).await?;
            shadows.push(StoppedShadow { definition, committed, moved: Vec::new() });
        }
        // Another node may have finished, and deleted these positions.
        engine.catch_up().await?;
        if !engine.image().rebuilds.contains_key(&rebuild.id) {
            return Err(Halt::Finished);
        }
        Ok(Self { processors, rebuild, session, saved, shadows })
    }

    /// Returns the last step of the rebuild.
    pub(super) async fn publish(mut self) -> Result<RebuildChange, Halt> {
        let engine = &self.processors.engine;
        let mut published = BTreeMap::new();
        for result in &self.rebuild.results {
            // The queries of a deleted topic fail after the rebuild, as any others.
            let Some(topic) = fresh_topic(engine, &result.topic).await? else { continue };
            published.insert(result.topic.clone(), self.publish_result(result, &topic).await?);
        }
        let mut positions = BTreeMap::new();
        for (RebuiltStage { name, shadow }, stopped) in self.rebuild.stages.iter().zip(self.shadows) {
            if !stopped.committed.is_empty() {
                engine
                    .groups()
                    .commit_first_positions(&GroupName::of_processor(name), stopped.committed.into_iter().collect())
                    .await?;
            }
            positions.insert(shadow.clone(), stopped.moved);
        }
        Ok(RebuildChange::Finish { positions, published })
    }

    async fn publish_result(&mut self, result: &RebuiltResult, topic: &Topic) -> Result<PublishedRows, Halt> {
        let engine = &self.processors.engine;
        let hidden = fresh_topic(engine, &result.hidden).await?.ok_or(Halt::Finished)?;
        let state = topic.state_full();
        let count = hidden.state().active_count;
        if state.active_count < count {
            return Err(Halt::Backoff(format!("{} has lost partitions: give it {count} again", result.topic)));
        }
        let image = engine.image();
        let specs: Vec<_> = self.shadows.iter().map(|shadow| shadow.definition.image.spec.clone()).collect();
        let check = ResultCheck { engine, image: &image, rebuild: self.rebuild, specs: &specs, result };
        let old = stored_declaration(&image, &result.name);
        let is_incompatible =
            new_declaration(self.rebuild, &result.name).is_some_and(|new| has_new_columns(old.as_ref(), &new));
        let written = if is_incompatible { WrittenRows::All } else { WrittenRows::Changed };
        let mut targets = Vec::new();
        for partition in state.partitions() {
            let progress = self.progress_of(check, topic, partition).await?;
            let mut target = Target { topic, partition, hidden: &hidden, progress };
            self.publish_partition(result, &mut target, written).await?;
            self.move_positions(&target);
            targets.push(target);
        }
        // A consumer's copy has one row for each key. So a row that stays must come after the tombstone in its earlier
        // partition.
        if targets.iter().any(|target| target.progress.has_moved_keys) {
            for target in &mut targets {
                self.write_rows_again(target).await?;
            }
        }
        let changes = result.is_table.then(RowChanges::default);
        let mut published =
            PublishedRows { old_ends: Vec::new(), has_foreign_records: false, row_starts: Vec::new(), changes };
        let has_changed = !result.is_table
            || image.has_old_rows(&result.topic)
            || targets.iter().any(|target| target.progress.has_differences());
        for Target { partition, progress, .. } in &targets {
            let later = Scope::RecordsFrom(progress.old_end);
            published.has_foreign_records |=
                progress.lacks_records || check.has_foreign_records(topic, partition, later).await?;
            if let Some(changes) = &mut published.changes {
                *changes += progress.changes;
            }
            if has_changed {
                published.old_ends.push((partition.index(), progress.old_end));
            }
            published.row_starts.extend(progress.row_start.map(|start| (partition.index(), start)));
        }
        if !result.is_table {
            for Target { partition, progress, .. } in &targets {
                partition.truncate_front(progress.old_end).await?;
            }
        }
        Ok(published)
    }

    /// Returns the progress of a partition, which is that of an earlier attempt if there was one.
    async fn progress_of(
        &self,
        check: ResultCheck<'_>,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
    ) -> Result<Progress, Halt> {
        if let Some(saved) = self.saved.get(&TopicPartition { topic: topic.id(), partition: partition.index() }) {
            return serde_json::from_str(&saved.metadata).map_err(Halt::failed);
        }
        let old_end = partition.high_watermark();
        let lacks_records =
            !check.result.may_lose_rows && check.has_foreign_records(topic, partition, Scope::RowsAt(old_end)).await?;
        Ok(Progress { old_end, lacks_records, ..Progress::default() })
    }

    /// A table gets its differences up to the first cut. All later records are copied, because a shadow still needs
    /// them.
    async fn publish_partition(
        &mut self,
        result: &RebuiltResult,
        target: &mut Target<'_>,
        written: WrittenRows,
    ) -> Result<(), Halt> {
        let end = target.source().map_or(Offset(0), |source| source.high_watermark());
        let mut cuts: BTreeSet<_> = [end].into_iter().collect_tree();
        for position in self.shadows.iter().filter_map(|shadow| shadow.position_in(target)) {
            cuts.insert(position.next.min(end));
        }
        for cut in cuts {
            match target.progress.cuts.last() {
                Some((reached, _)) if *reached >= cut => continue,
                None if result.is_table => self.write_differences(target, cut..end, written).await?,
                _ => self.copy(target, cut).await?,
            }
            target.partition.refresh().await?;
            target.progress.next = cut;
            target.progress.cuts.push((cut, target.partition.high_watermark()));
            self.commit(target, Vec::new()).await?;
        }
        Ok(())
    }

    async fn copy(&mut self, target: &mut Target<'_>, until: Offset) -> Result<(), Halt> {
        let Some(source) = target.source() else { return Ok(()) };
        let offsets = target.progress.next..until;
        let mut reader =
            RangeReader { engine: &self.processors.engine, topic: target.hidden, partition: &source, offsets };
        while let Some((rows, has_gaps)) = reader.next_rows(&self.rebuild.owner).await? {
            target.progress.lacks_records |= has_gaps;
            target.progress.next = reader.offsets.start;
            self.commit(target, rows.into_iter().map(|row| (row.timestamp, row.record)).collect()).await?;
        }
        Ok(())
    }

    /// Writes the differences from the table's current rows, so a second attempt repeats no tombstone or changed row.
    async fn write_differences(
        &mut self,
        target: &mut Target<'_>,
        tail: Range<Offset>,
        written: WrittenRows,
    ) -> Result<(), Halt> {
        let comparison = self.compare(target, &[Side::Old, Side::New], tail.end).await?;
        // Tombstones come first, because a reader can decode an old and a new key to the same value.
        let comparison = self.write_pages(target, comparison, tail.start, Pass::Tombstones).await?;
        if written == WrittenRows::All && target.progress.row_start.is_none() {
            target.partition.refresh().await?;
            target.progress.row_start = Some(target.partition.high_watermark());
        }
        let comparison = self.write_pages(target, comparison, tail.start, Pass::Rows(written)).await?;
        run_blocking(move || drop(comparison)).await;
        Ok(())
    }

    /// Writes all rows of a published partition once more.
    async fn write_rows_again(&mut self, target: &mut Target<'_>) -> Result<(), Halt> {
        target.partition.refresh().await?;
        target.progress.row_start = Some(target.partition.high_watermark());
        let end = target.progress.next;
        let comparison = self.compare(target, &[Side::New], end).await?;
        let comparison = self.write_pages(target, comparison, end, Pass::Repetition).await?;
        run_blocking(move || drop(comparison)).await;
        Ok(())
    }

    /// Reads the real partition for the old side, and the hidden one up to `end` for the new side.
    async fn compare(&self, target: &mut Target<'_>, sides: &[Side], end: Offset) -> Result<Comparison, Halt> {
        let engine = &self.processors.engine;
        let memory_bytes = self.processors.memory.limit_bytes / COMPARISON_MEMORY_DIVISOR;
        let mut comparison = Comparison::new(engine.clone(), usize::try_from(memory_bytes).unwrap_or(usize::MAX));
        for &side in sides {
            let (topic, partition, end) = match (side, target.source()) {
                (Side::Old, _) => (target.topic, target.partition.clone(), target.partition.high_watermark()),
                (Side::New, Some(source)) => (target.hidden, source, end),
                (Side::New, None) => continue,
            };
            let mut reader = RangeReader { engine, topic, partition: &partition, offsets: Offset(0)..end };
            while let Some((rows, has_gaps)) = reader.next_rows(&self.rebuild.owner).await? {
                // The rebuild mends damage in the old rows.
                target.progress.lacks_records |= has_gaps && matches!(side, Side::New);
                (comparison, ()) = work_on(comparison, move |comparison| comparison.add(side, &rows)).await?;
            }
        }
        Ok(comparison)
    }

    /// Writes a part of a comparison, and counts it.
    async fn write_pages(
        &mut self,
        target: &mut Target<'_>,
        mut comparison: Comparison,
        tail: Offset,
        pass: Pass,
    ) -> Result<Comparison, Halt> {
        let written = match pass {
            Pass::Tombstones => WrittenRows::Changed,
            Pass::Rows(written) => written,
            Pass::Repetition => WrittenRows::All,
        };
        loop {
            let mut page;
            (comparison, page) = work_on(comparison, move |comparison| comparison.page(tail, written)).await?;
            page.records.retain(|(_, record)| record.value.is_none() == (pass == Pass::Tombstones));
            match pass {
                Pass::Tombstones => {
                    target.progress.has_moved_keys |=
                        page.records.iter().any(|(_, record)| target.is_misplaced(record));
                    target.progress.changes.removed += page.changes.removed;
                }
                Pass::Rows(_) => target.progress.changes += RowChanges { removed: 0, ..page.changes },
                Pass::Repetition => {}
            }
            if !page.records.is_empty() {
                self.commit(target, page.records).await?;
            }
            if page.is_last {
                return Ok(comparison);
            }
        }
    }

    /// Stores records together with the progress. The hidden topic has checked them, and counted them for the quotas.
    async fn commit(&mut self, target: &Target<'_>, records: Vec<(Timestamp, Record)>) -> Result<(), Halt> {
        let at = TopicPartition { topic: target.topic.id(), partition: target.partition.index() };
        if !records.is_empty() {
            self.processors.engine.check_disks(target.topic)?;
            self.session.add_partitions(self.processors, &[at]).await?;
            self.session.append(&self.rebuild.owner, target.partition, records).await?;
        }
        let progress = Committed {
            offset: target.progress.old_end,
            leader_epoch: target.partition.leader_epoch(),
            committed_at: self.processors.engine.latest_time(),
            metadata: serde_json::to_string(&target.progress).expect("plain data has a JSON form"),
        };
        self.session.prepare(self.processors, &GroupName::of_processor(&self.rebuild.id), vec![(at, progress)]).await?;
        self.session.commit(self.processors).await
    }

    fn move_positions(&mut self, target: &Target<'_>) {
        for shadow in &mut self.shadows {
            let Some(old) = shadow.position_in(target) else { continue };
            let StoppedShadow { definition, committed, moved } = shadow;
            let next = target.progress.real_offset(old.next);
            let leader_epoch = Some(target.partition.leader_epoch());
            let counts = committed_counts(committed, definition, target.hidden_partition());
            let tag = definition.repartition_topic();
            let position = Position { next, leader_epoch, ..old };
            let (at, new) =
                position.to_commit(&self.processors.engine, definition, target.partition, tag, counts.as_ref());
            committed.remove(&target.hidden_partition());
            committed.insert(at, new);
            moved.push(SourcePosition { topic: at.topic, partition: at.partition, next, leader_epoch });
        }
    }
}

impl StoppedShadow {
    /// Returns where the shadow has stopped in the hidden partition, or `None` if it does not read the result.
    fn position_in(&self, target: &Target<'_>) -> Option<Position> {
        self.definition.image.spec.source(target.topic.name())?;
        let at = target.hidden_partition();
        let position = match self.definition.reader_of((at.topic, at.partition)) {
            // It commits this offset together with the position in its change log.
            TaskId::Operator(_) => self.committed.get(&at).map(|committed| Position::at(committed.offset)),
            _ => Position::find(&self.committed, &self.definition, at.topic, at.partition),
        };
        Some(position.unwrap_or(Position::at(Offset(0))))
    }
}

impl Target<'_> {
    /// Returns the hidden partition, or `None` if the real one is retiring or is newer than the rebuild.
    fn source(&self) -> Option<Arc<PartitionHandle>> {
        self.hidden.state().partition(self.partition.index()).cloned()
    }

    /// Whether the built-in partitioner gives the key of a record another partition. With a module, that proves
    /// nothing.
    fn is_misplaced(&self, record: &Record) -> bool {
        let key = record.key.as_deref().unwrap_or_default();
        partition_of_key(key, self.hidden.state().active_count) != self.partition.index().0
    }

    fn hidden_partition(&self) -> TopicPartition {
        TopicPartition { topic: self.hidden.id(), partition: self.partition.index() }
    }
}

impl Progress {
    fn has_differences(&self) -> bool {
        self.cuts[0].1 > self.old_end
    }

    fn real_offset(&self, cut: Offset) -> Offset {
        self.cuts.iter().rfind(|(hidden, _)| *hidden <= cut).map_or(self.old_end, |(_, real)| *real)
    }
}

/// Runs one blocking call of a comparison.
async fn work_on<T: Send + 'static>(
    mut comparison: Comparison,
    work: impl FnOnce(&mut Comparison) -> Result<T, FileError> + Send + 'static,
) -> Result<(Comparison, T), FileError> {
    run_blocking(move || work(&mut comparison).map(|result| (comparison, result))).await
}

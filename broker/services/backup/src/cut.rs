//! The *cut* of a backup: the positions of all processors, and the ends of the topics that they write, from a moment at
//! which no task has uncommitted work. A restore ends these topics there. Design:
//! `broker/docs/internals/design/store.md`.
//!
//! Nothing here fails a backup: what cannot be confirmed is left out of the cut. Not here: what a restore makes of that
//! (`fit`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use levada_coordinator::SavedGroup;
use levada_engine::{ANSWER_WAIT_MAX, BackupStep, EngineHandle, HeldProcessors, UploadTarget};
use levada_metadata::{Image, StateLayout, TopicImage};
use levada_model::{CollectTree, GroupName, NodeId, ProcessorName};
use levada_threads::{boxed, join_all, random_id};
use tokio::time::timeout;
use uuid::Uuid;

use crate::coverage::set_internal_tiers;
use crate::format::{Cut, Positions, SavedRange};

/// How long the tasks wait for the positions, and then for the saved ranges.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a backup waits for the records after an open transaction.
const TAIL_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long the nodes keep what a backup needs, in addition to its wait for uploads.
const KEEP_MARGIN: Duration = Duration::from_secs(90);

/// A cut whose records the nodes keep, until [`end`](Self::end) or for a limited time.
pub(crate) struct OpenCut {
    id: Uuid,
    /// The image from before the hold.
    image: Arc<Image>,
    /// The image from the time of the hold, before the saved ranges.
    held_image: Arc<Image>,
    /// Processors, and states that were kept.
    held: BTreeSet<ProcessorName>,
    groups: Vec<SavedGroup>,
    saved_ranges: Vec<SavedRange>,
}

impl OpenCut {
    /// Holds the tasks of all nodes for a moment. `wait` is that of the backup for uploads.
    #[boxed]
    pub(crate) async fn take(engine: &EngineHandle, wait: Duration) -> Self {
        set_internal_tiers(engine).await;
        let id = random_id();
        let image = engine.image();
        let compacted = written_topics(&image).filter(|topic| topic.is_compacted()).map(|topic| topic.id).collect();
        let hold = BackupStep::Hold { id, keep: wait + KEEP_MARGIN, compacted };
        let holding = engine.take_backup_step(hold, BackupStep::HOLD_ANSWER_WAIT).await;

        // The positions come first, so that a processor that was not held repeats rows, and skips none.
        let names: BTreeSet<_> = image.processors.keys().chain(image.states.keys()).collect_tree();
        let groups = join_all(names.iter().map(|name| read_positions(engine, name)));
        let (groups, caught_up) = join(groups, timeout(READ_WAIT_MAX, engine.catch_up())).await;
        let held_image = engine.image();
        let reads = written_topics(&held_image).flat_map(|topic| topic.rows().map(|(index, _)| (topic.id, index)));
        let saved_ranges =
            join_all(reads.map(|(topic, index)| timeout(READ_WAIT_MAX, SavedRange::read(engine, topic, index)))).await;

        let mut answers = engine.take_backup_step(BackupStep::Release { id }, ANSWER_WAIT_MAX).await;
        answers.retain(|node, _| holding.contains_key(node) && matches!(caught_up, Ok(Ok(()))));
        let held = names.into_iter().zip(&groups).filter(|(name, group)| {
            group.is_some() && (!image.processors.contains_key(*name) || was_held(name, &answers))
        });
        let held = held.map(|(name, _)| name.clone()).collect_tree();
        let saved_ranges = saved_ranges.into_iter().flatten().filter(|range| range.is_confirmed).collect();
        Self { id, image, held_image, held, groups: groups.into_iter().flatten().collect(), saved_ranges }
    }

    /// Replaces the saved ranges of its partitions, and the earlier offsets of the groups of processors.
    pub(crate) fn replace_in(&self, positions: &mut Positions) {
        self.saved_ranges.iter().for_each(|range| positions.set_saved_range(*range));
        let names: BTreeSet<_> = self.groups.iter().map(|group| &group.name).collect_tree();
        positions.groups.retain(|group| !names.contains(&group.name));
        positions.groups.extend(self.groups.iter().filter(|group| !group.offsets.is_empty()).cloned());
    }

    /// Whether no processor of a later image was created, reset, repartitioned or given another document since.
    pub(crate) fn is_current(&self, image: &Image) -> bool {
        image.processors.keys().chain(image.states.keys()).all(|name| self.is_unchanged(name, image))
    }

    /// Lets the nodes compact and delete again. Returns those that have not done so since the hold.
    pub(crate) async fn end(&self, engine: &EngineHandle) -> BTreeSet<NodeId> {
        engine.take_backup_step(BackupStep::End { id: self.id }, ANSWER_WAIT_MAX).await.into_keys().collect_tree()
    }

    /// Ends the cut, and adds it to the positions of the backup with this image.
    #[boxed]
    pub(crate) async fn finish(self, engine: &EngineHandle, image: &mut Image, positions: &mut Positions) {
        let short = self.saved_ranges.iter().filter(|range| {
            image
                .tier(range.topic, range.partition)
                .is_some_and(|row| row.end.max(range.log_start) < range.high_watermark)
        });
        let tails = join_all(short.map(|&SavedRange { topic, partition, high_watermark: offset, .. }| async move {
            let tail = engine.uploader().upload_tail(UploadTarget { topic, partition, offset }, TAIL_WAIT_MAX).await?;
            Some((topic, partition, tail))
        }));
        let tails = tails.await.into_iter().flatten().collect();
        let keepers = self.end(engine).await;
        let exact: BTreeSet<_> = self.saved_ranges.iter().map(|range| (range.topic, range.partition)).collect_tree();
        let mut ends = BTreeSet::new();
        for topic in written_topics(image) {
            let earlier = self.held_image.topics.by_id(topic.id).map(|(_, earlier)| earlier);
            for (partition, row) in topic.rows() {
                let Some((_, before)) = earlier.and_then(|saved| saved.rows().find(|(index, _)| *index == partition))
                else {
                    // It is new, so all its records are from after the cut.
                    let topic = topic.id;
                    let start = row.start_at;
                    positions.set_saved_range(SavedRange {
                        topic,
                        partition,
                        log_start: start,
                        high_watermark: start,
                        is_confirmed: true,
                    });
                    ends.insert((topic, partition));
                    continue;
                };
                // Otherwise compaction may have replaced a record of the saved range with a later one.
                let is_kept = !topic.is_compacted()
                    || (row.leader_epoch == before.leader_epoch
                        && row.leader.is_some_and(|leader| keepers.contains(&leader))
                        && self.image.topics.by_id(topic.id).is_some());
                if is_kept && row.unclean == before.unclean && exact.contains(&(topic.id, partition)) {
                    ends.insert((topic.id, partition));
                }
            }
        }
        let held = self.held.iter().filter(|name| self.is_unchanged(name, image)).cloned().collect_tree();
        positions.cut = Some(Cut { held, ends, tails });
        self.keep_tables(image);
    }

    /// Gives the tables of written topics their rows from before the cut, so that none has rows that a processor writes
    /// again. Not if another backup has come between, because the sweep relies on later backups having later rows.
    fn keep_tables(&self, image: &mut Image) {
        let [before, now] = [&self.image, &*image].map(|image| image.store.as_ref().map_or(0, |own| own.last_number()));
        if before + 1 != now {
            return;
        }
        for topic in written_topics(&self.image) {
            if let Some(table) = self.image.table(topic.id)
                && image.topics.by_id(topic.id).is_some_and(|(_, later)| later.version == topic.version)
                && let Some(stored) = image.stored.get_mut(&topic.id)
            {
                Arc::make_mut(stored).table = table.clone();
            }
        }
    }

    fn is_unchanged(&self, name: &ProcessorName, image: &Image) -> bool {
        let [before, now] = [&self.image, image].map(|image| {
            let spec = image.processors.get(name).map(|processor| &processor.spec);
            (spec, image.states.get(name).map(|state| &state.layout), image.reset_epoch(name))
        });
        before == now
    }
}

/// The topics that processors write, with their internal ones, each once.
fn written_topics(image: &Image) -> impl Iterator<Item = &TopicImage> {
    let outputs = image.processors.iter().flat_map(|(name, processor)| {
        processor.spec.outputs().into_iter().chain(processor.spec.state_dead_letter_topic(name))
    });
    let names: BTreeSet<_> = outputs.chain(image.states.keys().flat_map(StateLayout::topic_names)).collect_tree();
    names.into_iter().filter_map(|name| image.topics.get(&name).map(|topic| &**topic))
}

/// Whether no node had a working task of a processor, and the nodes of all its tasks have answered.
fn was_held(name: &ProcessorName, answers: &BTreeMap<NodeId, HeldProcessors>) -> bool {
    let have_answered = |nodes: &BTreeSet<NodeId>| nodes.iter().all(|node| answers.contains_key(node));
    !answers.is_empty() && answers.values().all(|held| held.get(name).is_some_and(have_answered))
}

async fn read_positions(engine: &EngineHandle, name: &ProcessorName) -> Option<SavedGroup> {
    let mut group = SavedGroup::new(GroupName::of_processor(name));
    group.offsets.extend(timeout(READ_WAIT_MAX, engine.positions(&group.name)).await.ok()?.ok()?);
    Some(group)
}

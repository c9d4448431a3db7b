//! Tells the [`CompactedHistory`] of a stream-table join what the repartition task reads, and keeps its doubts across
//! restarts.

use levada_engine::refresh_marks;
use levada_metadata::{Image, StateLayout};
use levada_model::{ProcessorName, TopicName, ordered};

use super::RepartitionTask;
use crate::document::SourceUse;
use crate::operator::compacted_history::{CompactedHistory, HistoryRead};
use crate::registry::processors::Processors;
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::source::{Batch, Source};

impl RepartitionTask {
    /// Call it when the sources have their committed counts. A user who has accepted the losses of a rebuild knows that
    /// the history is gone.
    pub(super) async fn open_history(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        self.history = None;
        let Some(join) = self.operator_plan.stream_table() else { return Ok(()) };
        let definition = &task.plan.definition;
        if definition.has_accepted_loss() {
            return Ok(());
        }
        let mut history = CompactedHistory::new(Some(join));
        let image = processors.engine.image();
        let mut origins = Vec::new();
        for source in task.sources.iter().filter(|source| is_versions(source)) {
            if StateLayout::is_rows(source.topic.name()) {
                origins.extend(origins_of(&image, &definition.name, source.topic.name()));
            } else if let Some(until) = source.progress.lock().counts.doubtful_until {
                history.doubt_until(source.topic.name(), until);
            }
        }
        ordered::sort(&mut origins);
        origins.dedup();
        // This task cannot tell what the earlier stages had read before a compaction.
        for topic in origins.into_iter().filter_map(|name| definition.topic(&processors.engine, name)) {
            let state = topic.state_full();
            refresh_marks(state.partitions()).await.map_err(|error| Halt::Backoff(error.to_string()))?;
            for partition in state.partitions() {
                let at = (topic.name(), partition.index());
                history.note_read(HistoryRead::Derived, at, partition.log_start(), partition.removal());
            }
        }
        self.history = Some(history);
        Ok(())
    }

    pub(super) fn note_copies(&mut self, copy: &Source, batch: &Batch) {
        let Some(history) = &mut self.history else { return };
        let at = (copy.topic.name(), copy.partition.index());
        history.note_read(HistoryRead::Copy, at, copy.position.next, copy.partition.removal());
        history.note_copies(at, &batch.outputs);
    }

    /// Call it before each merge, when the copies are at their ends.
    pub(super) fn note_versions(&mut self, task: &mut Task) {
        let Some(history) = &mut self.history else { return };
        for source in task.sources.iter().filter(|source| is_versions(source)) {
            let at = (source.topic.name(), source.partition.index());
            history.note_read(HistoryRead::Versions, at, source.position.next, source.partition.removal());
        }
        let Some(until) = history.doubtful_until() else { return };
        for source in task.sources.iter_mut().filter(|source| is_versions(source)) {
            source.counts.doubtful_until = Some(until);
        }
    }
}

fn is_versions(source: &Source) -> bool {
    source.source_use == SourceUse::LookUp && !source.is_copy
}

/// The topics from which the earlier stages of a query compute the `rows` that a stage reads.
fn origins_of<'a>(image: &'a Image, reader: &ProcessorName, rows: &TopicName) -> Vec<&'a TopicName> {
    let mut origins = Vec::new();
    for writer in image.writers_for(reader).into_iter().filter(|writer| image.processors[*writer].spec.has_sink(rows)) {
        for source in &image.processors[writer].spec.sources {
            if StateLayout::is_rows(&source.topic) {
                origins.extend(origins_of(image, writer, &source.topic));
            } else {
                origins.push(&source.topic);
            }
        }
    }
    origins
}

//! What a restored topic has, and what it lacks.

use levada_api::{RestoredOffsets, RestoredTopic, SavedOffset};
use levada_engine::EngineHandle;
use levada_metadata::{Stage, TopicImage};
use levada_model::{Timestamp, TopicConfig};

use super::RestoreTopic;
use super::copy::CopiedPartition;
use super::source::Source;

/// The end of the warning about expired records. An interface can put the name of its option there.
pub const KEEP_EXPIRED_ADVICE: &str = "choose to keep expired records";

/// `topic` has the new settings, and `warnings` say how these differ from the backup's.
pub(super) fn describe(
    engine: &EngineHandle,
    request: &RestoreTopic,
    source: &Source,
    topic: &TopicImage,
    copied: &[CopiedPartition],
    mut warnings: Vec<String>,
) -> RestoredTopic {
    warnings.extend_from_slice(&source.warnings);
    for partition in copied {
        warn_of_losses(source, partition, &mut warnings);
    }
    let config = TopicConfig::new(&topic.config).expect("the settings were checked");
    let expired_before = config.retention_ms.map(|ms| Timestamp(engine.earliest_time().0.saturating_sub(ms)));
    if let Some(time) = expired_before
        && config.cleanup.delete
        && copied.iter().any(|partition| partition.oldest.is_some_and(|oldest| oldest < time))
    {
        warnings.push(format!(
            "retention.ms soon removes the restored records from before {}; if you need them, restore the topic again, and \
             {KEEP_EXPIRED_ADVICE}",
            time.to_iso()
        ));
    }
    if config.table.is_some() {
        warnings.push("the Iceberg table is built again, and gets only the records that the topic has".to_owned());
    }
    if request.name == request.source {
        warn_of_queues(source, &mut warnings);
    }
    let partitions =
        copied.iter().filter(|partition| partition.row.stage != Stage::Dropped).map(|partition| RestoredOffsets {
            partition: partition.index.0,
            start_offset: partition.offsets.start.0,
            end_offset: partition.offsets.end.0,
        });
    RestoredTopic {
        topic: request.name.to_string(),
        source: request.source.to_string(),
        backup: source.backup.id.to_string(),
        time: source.backup.time.0,
        partitions: partitions.collect(),
        group_offsets: group_offsets(source, copied),
        warnings,
    }
}

fn warn_of_losses(source: &Source, copied: &CopiedPartition, warnings: &mut Vec<String>) {
    let index = copied.index;
    if let Some((first, last)) = copied.lost.first().zip(copied.lost.last()) {
        let count: u64 = copied.lost.iter().map(|lost| lost.end.0 - lost.start.0).sum();
        warnings.push(format!(
            "partition {index} lacks {count} of the offsets from {} to {}, because objects are missing or damaged",
            first.start,
            last.end.0 - 1
        ));
    }
    if source.backup.positions.behind.contains(&(source.topic.id, index)) {
        let stored = source.offsets(index);
        let from = if stored.is_empty() { source.saved_offsets(index).start } else { stored.end };
        warnings.push(format!("partition {index} was behind: the backup lacks its records from offset {from} on"));
    }
}

/// A queue follows the name of its topic, and reads a new topic from its start.
fn warn_of_queues(source: &Source, warnings: &mut Vec<String>) {
    for group in &source.backup.positions.groups {
        if group.queue.iter().flat_map(|queue| &queue.oldest).any(|(at, _)| at.topic == source.topic.id) {
            let queue = &group.name;
            warnings.push(format!("the queue {queue} delivers all restored records again; to skip them, reset it"));
        }
    }
}

/// No offset is above the restored end, or its group would skip new records.
fn group_offsets(source: &Source, copied: &[CopiedPartition]) -> Vec<SavedOffset> {
    let mut saved = Vec::new();
    for group in source.backup.positions.groups.iter().filter(|group| !group.name.is_internal()) {
        for (at, committed) in group.offsets.iter().filter(|(at, _)| at.topic == source.topic.id) {
            let Some(partition) = copied.get(at.partition.0 as usize) else { continue };
            let offset = committed.offset.clamp(partition.offsets.start, partition.offsets.end);
            saved.push(SavedOffset { group: group.name.to_string(), partition: at.partition.0, offset: offset.0 });
        }
    }
    saved
}

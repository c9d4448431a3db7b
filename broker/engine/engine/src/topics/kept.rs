//! The records that retention must keep although they are old: those that a table or a queue still needs, and dead
//! letters for which nobody has chosen a retention.
//!
//! Not here: which records a queue holds (`levada_coordinator`).

use levada_extension::TopicPartition;
use levada_metadata::{Image, TopicImage};
use levada_model::{Offset, PartitionIndex, TopicConfig, TopicId, TopicName, dead_letter};
use levada_running_coordinators::Groups;

use super::TopicChanges;

impl TopicChanges {
    /// Asks the coordinators which records their queues hold. Call it before retention runs.
    pub(crate) async fn refresh_queue_holds(&self, groups: &Groups) {
        let replies = groups.ask_queue_holds().await;
        self.queue_holds.lock().update(replies);
    }

    /// Retention keeps the records of a partition from this offset on.
    pub(crate) fn kept_from(&self, image: &Image, topic: TopicId, partition: PartitionIndex) -> Offset {
        if self.context.table_holds.keeps(topic) {
            return Offset(0);
        }
        image.kept_from(topic, partition).min(self.queue_holds.lock().kept_from(TopicPartition { topic, partition }))
    }
}

/// Whether the default of `retention.ms` is -1 for a topic, and applies.
pub(super) fn keeps_dead_letters(name: &TopicName, topic: &TopicImage) -> bool {
    dead_letter::is_default_topic(name.as_str()) && !topic.config.contains_key(TopicConfig::RETENTION)
}

//! Why a queue cannot read a partition. Kafka's responses have no place for that, and a request that still waits has no
//! response.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine_errors::QueryError;
use levada_extension::TopicPartition;
use levada_model::GroupName;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an error is shown. While workers ask, the read is repeated sooner.
const SHOWN_FOR: Duration = Duration::from_mins(1);

/// The last failed read of an outline, for each queue that this node coordinates.
#[derive(Default)]
pub(crate) struct OutlineErrors(Mutex<BTreeMap<GroupName, (TopicPartition, String, Instant)>>);

impl OutlineErrors {
    pub(crate) fn add(&self, queue: &GroupName, at: TopicPartition, error: &QueryError) {
        let mut errors = self.0.lock();
        if errors.insert(queue.clone(), (at, error.to_string(), Instant::now())).is_none() {
            tracing::warn!(%queue, topic_id = %at.topic, partition = %at.partition, %error, "a queue cannot read a partition");
            errors.retain(|_, (.., time)| time.elapsed() < SHOWN_FOR);
        }
    }

    /// The partition was read.
    pub(crate) fn remove(&self, queue: &GroupName, at: TopicPartition) {
        let mut errors = self.0.lock();
        if errors.get(queue).is_some_and(|(failed, ..)| *failed == at) {
            errors.remove(queue);
        }
    }

    pub(crate) fn get(&self, queue: &GroupName) -> Option<(TopicPartition, String)> {
        let (at, error, time) = self.0.lock().get(queue)?.clone();
        (time.elapsed() < SHOWN_FOR).then_some((at, error))
    }
}

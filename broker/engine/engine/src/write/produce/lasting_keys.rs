//! Idempotency keys for the ids of inlets. Such a key lasts for days, belongs to no principal, and has no digest.
//!
//! All of them have the same numbers in the place of a digest, by which the log recognizes them.

use futures_util::future::try_join_all;
use levada_log::AppendNumbers;
use levada_model::{ClusterError, Principal};
use levada_topic_catalog::{SearchDepth, Topic};

use super::append::keyed_producer;
use super::types::LASTING_DIGEST;

/// Whether a partition of the topic has committed an append with this key.
pub(crate) async fn has_lasting_key(topic: &Topic, key: &str) -> Result<bool, ClusterError> {
    has_key(&Principal::broker(), topic, key, LASTING_DIGEST).await
}

/// The same for any idempotency key.
pub(crate) async fn has_key(who: &Principal, topic: &Topic, key: &str, digest: [u8; 32]) -> Result<bool, ClusterError> {
    let (producer_id, producer_epoch, base_sequence) = keyed_producer(who, topic, key.as_bytes(), digest);
    let numbers = AppendNumbers { producer_id, producer_epoch, base_sequence, record_count: 1 };
    let state = topic.state_full();
    let mut searches = Vec::new();
    for partition in state.partitions.iter().flatten() {
        searches.push(partition.find_repeats(vec![numbers], SearchDepth::Committed));
    }
    let repeats = try_join_all(searches).await?;
    Ok(repeats.iter().flatten().any(|repeat| matches!(repeat, Ok(Some(_)))))
}

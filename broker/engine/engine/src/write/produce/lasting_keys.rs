//! Idempotency keys for the ids of inlets. Such a key lasts for days, belongs to no principal, and has no digest.
//!
//! All of them have the same numbers in the place of a digest, by which the log recognizes them.

use std::sync::Arc;

use futures_util::future::try_join_all;
use levada_engine_errors::StoreError;
use levada_log::{AppendError, AppendNumbers};
use levada_model::{ClusterError, Offset, PartitionIndex, Principal};
use levada_partition::PartitionError;
use levada_topic_catalog::{SearchDepth, Topic};

use super::append::keyed_producer;
use super::types::LASTING_DIGEST;

/// Whether a partition of the topic has committed an append with this key.
pub(crate) async fn has_lasting_key(topic: &Topic, key: &str) -> Result<bool, ClusterError> {
    has_key(&Principal::broker(), topic, key, LASTING_DIGEST).await
}

/// Works like `has_lasting_key`, for any idempotency key.
pub(crate) async fn has_key(who: &Principal, topic: &Topic, key: &str, digest: [u8; 32]) -> Result<bool, ClusterError> {
    Ok(find_appends(who, topic, key, digest).await?.iter().any(Result::is_ok))
}

/// Where an append with this key begins. A key that was used with another digest is an error.
pub(crate) async fn find_replay(
    who: &Principal,
    topic: &Topic,
    key: &str,
    digest: [u8; 32],
) -> Result<Option<(PartitionIndex, Offset)>, Arc<StoreError>> {
    let appends = find_appends(who, topic, key, digest).await;
    let appends = appends.map_err(|error| Arc::new(StoreError::from(PartitionError::from(error))))?;
    appends.into_iter().min_by_key(Result::is_err).transpose().map_err(|reused| Arc::new(reused.into()))
}

/// The answer of each partition that knows the key.
async fn find_appends(
    who: &Principal,
    topic: &Topic,
    key: &str,
    digest: [u8; 32],
) -> Result<Vec<Result<(PartitionIndex, Offset), AppendError>>, ClusterError> {
    let (producer_id, producer_epoch, base_sequence) = keyed_producer(who, topic, key.as_bytes(), digest);
    let numbers = AppendNumbers { producer_id, producer_epoch, base_sequence, record_count: 1 };
    let state = topic.state_full();
    let mut searches = Vec::new();
    for partition in state.partitions.iter().flatten() {
        searches.push(partition.find_repeats(vec![numbers], SearchDepth::Committed));
    }
    let repeats = try_join_all(searches).await?;
    let answers = state.partitions().zip(repeats).filter_map(|(partition, answers)| {
        let answer = answers.into_iter().next()?.transpose()?;
        Some(answer.map(|append| (partition.index(), append.base_offset)))
    });
    Ok(answers.collect())
}

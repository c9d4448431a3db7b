//! Partitioners: they choose a partition for records without one.

use std::sync::atomic::{AtomicU32, Ordering};

use levada_model::PartitionIndex;
use thiserror::Error;

use crate::{Keys, ModuleCallError, WithExceptions};

/// Chooses partitions for the records of one request.
///
/// Rules for implementations: the result has a partition for each key, in order, each below `partition_count`. Equal
/// keys get equal partitions while the number of partitions is the same. The call returns promptly, because a producer
/// waits. The caller checks each result with [`check_partitions`] and replaces an invalid one by that of [`Murmur2`].
pub trait Partitioner: Send + Sync {
    /// The partition for each key (none: a record without a key). `partition_count` is at least 1.
    fn partition(&self, keys: &[Option<&[u8]>], partition_count: u32) -> Vec<PartitionIndex>;

    /// Like [`partition`](Self::partition), for partitioners that may read more than the keys, and may fail. The caller
    /// can use the other partitions when a script throws on some records.
    ///
    /// # Errors
    /// If there is no valid result.
    fn place_each(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        let only_keys: Vec<_> = keys.records.iter().map(|record| record.key).collect();
        Ok(WithExceptions::none(self.partition(&only_keys, partition_count)))
    }
}

/// An error in a partitioner's result.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PartitionerError {
    /// The number of partitions is not the number of keys.
    #[error("the partitioner returned {got} partitions for {expected} keys")]
    Length {
        /// The number of keys.
        expected: usize,
        /// The number of returned partitions.
        got: usize,
    },
    /// A partition does not exist.
    #[error(
        "the partitioner returned partition {partition} for key {index}; the topic has {partition_count} partitions"
    )]
    OutOfRange {
        /// The index of the key.
        index: usize,
        partition: PartitionIndex,
        partition_count: u32,
    },
}

/// Checks a partitioner's result.
///
/// # Errors
/// The first error.
pub fn check_partitions(answer: &[PartitionIndex], keys: usize, partition_count: u32) -> Result<(), PartitionerError> {
    if answer.len() != keys {
        return Err(PartitionerError::Length { expected: keys, got: answer.len() });
    }
    match answer.iter().position(|partition| partition.0 >= partition_count) {
        Some(index) => Err(PartitionerError::OutOfRange { index, partition: answer[index], partition_count }),
        None => Ok(()),
    }
}

/// Kafka's default: murmur2 of the key. Records without a key in one call go to one partition, those of the next call
/// to the next partition (the sticky partitioner of KIP-480, with a request as the batch).
#[derive(Debug, Default)]
pub struct Murmur2 {
    next_keyless: AtomicU32,
}

impl Partitioner for Murmur2 {
    fn partition(&self, keys: &[Option<&[u8]>], partition_count: u32) -> Vec<PartitionIndex> {
        let mut keyless = None;
        let mut partitions = Vec::with_capacity(keys.len());
        for key in keys {
            partitions.push(PartitionIndex(match key {
                Some(key) => partition_of_key(key, partition_count),
                None => {
                    *keyless.get_or_insert_with(|| self.next_keyless.fetch_add(1, Ordering::Relaxed) % partition_count)
                }
            }));
        }
        partitions
    }
}

/// The partition that Kafka selects for a key: it clears the highest bit of the hash before it computes the remainder.
pub fn partition_of_key(key: &[u8], partition_count: u32) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % partition_count
}

/// The 32-bit `MurmurHash2` (Austin Appleby, public domain) with Kafka's seed 0x9747b28c.
pub fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    #[expect(clippy::cast_possible_truncation, reason = "the algorithm takes the length modulo 2^32")]
    let mut hash = SEED ^ key.len() as u32;
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * i);
        }
        hash = hash.wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

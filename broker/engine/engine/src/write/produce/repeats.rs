//! Repeated requests. A part that is stored already gets its first result before anything else is checked, since the
//! topic's settings, partitions and modules may have changed.
//!
//! Partitions recognize a repeated append themselves. This module asks them only if the request could be refused,
//! validated or placed differently before it reaches them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use levada_engine_errors::{ClusterCause, ClusterError, ProduceError, StoreError};
use levada_log::{AppendError, AppendNumbers, Batch, SequenceCheck, is_derived};
use levada_model::{PartitionIndex, Principal, Record, Timestamp};
use levada_partition::{AppendResult, Isolation, PartitionError};
use levada_reads::unpacking_bytes;
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{PartitionHandle, SearchDepth, TopicState};

use super::append::Producer;
use super::checks::one_partition;
use super::schemas::may_move_keys;
use super::types::{ProduceRecord, ProduceRequest};

/// The parts of a request that are stored already.
#[derive(Default)]
pub(super) struct StoredParts {
    /// The partitions with a part of the request, and their first results.
    parts: BTreeMap<PartitionIndex, AppendResult>,
    /// Whether it is known which of the records they have.
    are_records_known: bool,
    /// The number of records in each of them, if that is the whole request but compaction has removed some since.
    record_counts: Option<BTreeMap<PartitionIndex, usize>>,
    /// Whether they have other bytes than the records of this attempt, which a new version of a schema has encoded.
    have_other_bytes: bool,
    /// Indexes of records that are not stored and have no possible partition: each active one has another part.
    without_partition: BTreeSet<usize>,
}

/// Why a request cannot continue after the search for its earlier attempts.
pub(super) enum SearchError {
    /// An earlier request with this key had another body.
    KeyReused,
    /// A leader is missing, and its partition may have the request.
    Cluster(ClusterError),
}

/// The numbers by which a partition recognizes a repeated append; `None` if the request is stored each time.
pub(super) fn numbers((producer, check): Producer, record_count: usize) -> Option<AppendNumbers> {
    let (producer_id, producer_epoch, base_sequence) = producer?;
    let is_numbered = match check {
        SequenceCheck::Key => true,
        // Only a request with the key gets the result for the key.
        SequenceCheck::Producer | SequenceCheck::Continued { .. } => !is_derived(producer_id),
        SequenceCheck::Assigned | SequenceCheck::Marker => false,
    };
    let record_count = u32::try_from(record_count).ok()?;
    is_numbered.then_some(AppendNumbers { producer_id, producer_epoch, base_sequence, record_count })
}

impl StoredParts {
    /// Asks the partitions that may have stored the request, including retiring ones, but only if their own check would
    /// be too late. `is_refused` is whether the request is about to be refused.
    pub(super) async fn find(
        state: &Arc<TopicState>,
        request: &ProduceRequest,
        producer: Producer,
        is_refused: bool,
    ) -> Result<Self, SearchError> {
        let records = &request.records;
        let Some(numbers) = numbers(producer, records.len()) else { return Ok(Self::default()) };
        let is_checked_before = is_refused || state.validator.is_some();
        let asked = match producer.1 {
            // Dropped partitions count too: the first attempt may have stored a part of the request there.
            SequenceCheck::Key if is_checked_before || state.partitions.len() > 1 => 0..state.partitions.len(),
            SequenceCheck::Producer if is_checked_before && one_partition(records, "").is_ok() => {
                let named = records[0].partition.map_or(usize::MAX, |partition| partition.0 as usize);
                named..named.saturating_add(1)
            }
            _ => return Ok(Self::default()),
        };
        let mut asked: Vec<_> = state.partitions.get(asked).unwrap_or_default().iter().flatten().cloned().collect();
        let may_have_moved = may_move_keys(&state.config, request);
        let is_fixed = has_fixed_partitions(state, records) && !may_have_moved;
        // Each partition then recognizes its own part. The search only finds a reused key, which is not worth an
        // outage.
        if is_fixed && !is_checked_before {
            let rules = state.image.rules();
            asked.retain(|partition| partition.can_commit(rules));
        }
        // Records that were placed before the topic changed may be in another partition than this attempt would choose.
        let may_be_elsewhere =
            producer.1 == SequenceCheck::Key && !is_fixed && !state.are_earlier_appends_decided.load(Ordering::Acquire);
        let depth = if is_refused || may_be_elsewhere {
            wait_for_queue(&asked).await;
            SearchDepth::Queued
        } else if (state.partitioner.is_some() || may_have_moved) && !is_fixed {
            // A module can choose differently at each attempt, without a change of the topic.
            SearchDepth::Stored
        } else {
            SearchDepth::Committed
        };
        let parts = search(&asked, numbers, depth).await?;
        if may_be_elsewhere {
            state.are_earlier_appends_decided.store(true, Ordering::Release);
        }
        Ok(Self { parts, ..Self::default() })
    }

    /// Whether no part of the request is known to be stored.
    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether a later search has found a part that this one has not.
    pub(super) fn lacks_part_of(&self, later: &Self) -> bool {
        later.parts.keys().any(|partition| !self.is_stored_in(*partition))
    }

    /// Names for each stored record the partition that has it.
    pub(super) async fn name_partitions(
        &mut self,
        who: &Principal,
        state: &TopicState,
        mut request: ProduceRequest,
    ) -> ProduceRequest {
        let Some(first) = self.parts.keys().next().copied() else { return request };
        if let [record] = &mut request.records[..] {
            record.partition.get_or_insert(first);
        }
        if request.records.iter().all(|record| record.partition.is_some()) {
            self.are_records_known = true;
            return request;
        }
        let Some(stored) = self.read_batches(state).await else {
            self.record_counts = self.count_records(state, request.records.len()).await;
            return request;
        };
        let bytes = stored.iter().map(|(_, batch)| unpacking_bytes(batch)).fold(0, usize::saturating_add);
        let mut records = request.records;
        (request.records, self.are_records_known) = run_for(who, CpuWork::Unpack, bytes, move || {
            let found = find_records(&records, &stored);
            let are_known = found.is_some();
            for (index, partition) in found.unwrap_or_default() {
                records[index].partition = Some(partition);
            }
            (records, are_known)
        })
        .await;
        if !self.are_records_known {
            self.have_other_bytes = true;
            self.record_counts = self.count_records(state, request.records.len()).await;
        }
        request
    }

    /// Whether only a part of the request is stored, and its bytes do not say which part.
    pub(super) fn has_unknown_rest(&self) -> bool {
        self.have_other_bytes && self.record_counts.is_none()
    }

    /// Moves records that are stored for the first time to partitions without a part of the request: the others would
    /// treat them as a repeat. If no partition is left, the record is not stored.
    pub(super) fn avoid_holders(
        &mut self,
        records: &[ProduceRecord],
        partitions: &mut [PartitionIndex],
        partition_count: u32,
    ) {
        if !self.are_records_known {
            self.keep_in_holders(records, partitions);
            return;
        }
        for (index, (record, partition)) in records.iter().zip(partitions).enumerate() {
            if record.partition.is_some() {
                continue;
            }
            let first = partition.0;
            let mut others = (0..partition_count).map(|step| PartitionIndex((first + step) % partition_count));
            if let Some(other) = others.find(|other| !self.is_stored_in(*other)) {
                *partition = other;
            } else {
                self.without_partition.insert(index);
            }
        }
    }

    /// Leaves a request that is stored as a whole in its partitions, though the topic has more or fewer now. If there
    /// are several, it is not known any more which record is in which.
    fn keep_in_holders(&self, records: &[ProduceRecord], partitions: &mut [PartitionIndex]) {
        let Some(record_counts) = &self.record_counts else { return };
        let mut chosen = BTreeMap::new();
        for partition in partitions.iter() {
            *chosen.entry(*partition).or_insert(0) += 1;
        }
        if chosen == *record_counts || records.iter().any(|record| record.partition.is_some()) {
            return;
        }
        let holders = record_counts.iter().flat_map(|(partition, count)| std::iter::repeat_n(*partition, *count));
        for (partition, holder) in partitions.iter_mut().zip(holders) {
            *partition = holder;
        }
    }

    /// Whether a record is not stored and has no possible partition.
    pub(super) fn is_without_partition(&self, index: usize) -> bool {
        self.without_partition.contains(&index)
    }

    /// Separates the records without a partition from those that their partition has.
    pub(super) fn separate(&self, parts: Vec<(PartitionIndex, Vec<usize>)>) -> Vec<(PartitionIndex, Vec<usize>)> {
        if self.without_partition.is_empty() {
            return parts;
        }
        let mut separated = Vec::with_capacity(parts.len() + 1);
        for (partition, indexes) in parts {
            let (without, stored): (Vec<_>, Vec<_>) =
                indexes.into_iter().partition(|index| self.is_without_partition(*index));
            let parts = [stored, without].into_iter().filter(|indexes| !indexes.is_empty());
            separated.extend(parts.map(|indexes| (partition, indexes)));
        }
        separated
    }

    /// Whether a partition has stored all records of the request that go there.
    pub(super) fn is_stored_in(&self, partition: PartitionIndex) -> bool {
        self.parts.contains_key(&partition)
    }

    /// The first result of a partition that has a part of the request.
    pub(super) fn result(&self, partition: PartitionIndex) -> Option<AppendResult> {
        self.parts.get(&partition).copied()
    }

    /// The error for the rest of the request, if a part of it is stored.
    pub(super) fn wrap_error(&self, error: ProduceError) -> ProduceError {
        if self.is_empty() { error } else { ProduceError::Incomplete(Box::new(error)) }
    }

    /// Whether the built-in partitioner may replace a module that fails. Not if only the module can tell where records
    /// were stored.
    pub(super) fn allows_fallback(&self) -> bool {
        self.parts.is_empty() || self.are_records_known
    }

    /// The number of records that each partition has stored, by the headers of their batches, which compaction does not
    /// change; `None` if that is not the whole request, or a batch was removed.
    async fn count_records(&self, state: &TopicState, record_count: usize) -> Option<BTreeMap<PartitionIndex, usize>> {
        let mut counts = BTreeMap::new();
        for (index, result) in &self.parts {
            let end = state.partition(*index)?.end_of_batch(result.base_offset).await.ok()??;
            counts.insert(*index, (end.0 - result.base_offset.0) as usize);
        }
        (counts.values().sum::<usize>() == record_count).then_some(counts)
    }

    /// The stored batches of all parts; `None` if one is not complete any more.
    async fn read_batches(&self, state: &TopicState) -> Option<Vec<(PartitionIndex, Batch)>> {
        let mut stored = Vec::with_capacity(self.parts.len());
        for (index, result) in &self.parts {
            stored.push((*index, stored_batch(state.partition(*index)?, *result).await?));
        }
        Some(stored)
    }
}

/// Whether every attempt has chosen the same partitions: the records name them, or murmur2 chooses in a topic that
/// never changed.
fn has_fixed_partitions(state: &TopicState, records: &[ProduceRecord]) -> bool {
    (state.image.version == 1 && state.partitioner.is_none()) || records.iter().all(|record| record.partition.is_some())
}

/// The first results of an append in those partitions that have it. The leaders on this node are asked one after
/// another.
async fn search(
    partitions: &[Arc<PartitionHandle>],
    numbers: AppendNumbers,
    depth: SearchDepth,
) -> Result<BTreeMap<PartitionIndex, AppendResult>, SearchError> {
    let mut here = Vec::new();
    let mut asked = Vec::new();
    for partition in partitions {
        let is_ready = partition.is_fresh() && (depth == SearchDepth::Committed || partition.row().replicas.len() == 1);
        match partition.leading() {
            Some(replica) if is_ready => {
                replica.check_searchable().map_err(SearchError::Cluster)?;
                here.push(replica);
            }
            _ => asked.push(async move { (partition.index(), partition.find_repeats(vec![numbers], depth).await) }),
        }
    }
    let here = async move {
        let mut found = Vec::with_capacity(here.len());
        for replica in here {
            found.push((replica.index(), replica.find_repeat(numbers).await));
        }
        found
    };
    let (mut found, asked) = tokio::join!(here, join_all(asked));
    for (index, repeats) in asked {
        found.extend(repeats.map_err(SearchError::Cluster)?.pop().map(|repeat| (index, repeat)));
    }
    let stored = found.into_iter().filter_map(|(index, repeat)| Some(repeat.transpose()?.map(|first| (index, first))));
    stored.collect::<Result<_, AppendError>>().map_err(|_| SearchError::KeyReused)
}

/// Waits until partitions have stored or rejected the appends in their queues. The first attempt may be there, and a
/// client whose retry is refused now would believe that its records are not stored.
async fn wait_for_queue(partitions: &[Arc<PartitionHandle>]) {
    let settled: Vec<_> = partitions.iter().filter_map(|partition| partition.append_barrier()).collect();
    for notified in settled {
        // After a panic of the owner, the appends are rejected.
        drop(notified.results().await);
    }
}

/// The first result of an append that its partition refused now, if it was stored earlier. Else the error for the
/// client.
pub(super) async fn first_result(
    partition: &Arc<PartitionHandle>,
    numbers: Option<AppendNumbers>,
    error: Arc<StoreError>,
) -> Result<AppendResult, Arc<StoreError>> {
    let Some(numbers) = numbers else { return Err(error) };
    let depth = match &*error {
        // A former leader may have the append, after other records that this one lacks.
        StoreError::Partition(PartitionError::Rejected(AppendError::OffsetMismatch { .. })) => SearchDepth::Stored,
        StoreError::Partition(PartitionError::Rejected(_)) | StoreError::Transaction(_) | StoreError::Occupied(_) => {
            return Err(error);
        }
        // The append has waited for a leader already.
        StoreError::Partition(PartitionError::Cluster(cluster_error))
            if cluster_error.cause != ClusterCause::NotEnoughReplicas =>
        {
            return Err(error);
        }
        _ => SearchDepth::Committed,
    };
    match partition.find_repeats(vec![numbers], depth).await {
        Err(failure) if depth == SearchDepth::Stored => Err(Arc::new(PartitionError::from(failure).into())),
        found => found.ok().and_then(|mut all| all.pop()?.ok()?).ok_or(error),
    }
}

/// The first results of those appends that are stored. `is_refused` is whether they are about to be refused.
pub(super) async fn first_results(
    partition: &Arc<PartitionHandle>,
    numbers: Vec<AppendNumbers>,
    is_refused: bool,
) -> Result<Vec<AppendResult>, ClusterError> {
    if numbers.is_empty() {
        return Ok(Vec::new());
    }
    let depth = if is_refused {
        wait_for_queue(std::slice::from_ref(partition)).await;
        SearchDepth::Queued
    } else {
        SearchDepth::Committed
    };
    Ok(partition.find_repeats(numbers, depth).await?.into_iter().flatten().flatten().collect())
}

/// Whether a partition treated an append as a repeat of another part of the same request: two attempts ran at the same
/// time, while the number of partitions changed.
pub(super) async fn is_other_part(
    partition: &Arc<PartitionHandle>,
    result: Option<AppendResult>,
    record_count: usize,
) -> bool {
    let Some(result) = result.filter(|result| result.duplicate) else { return false };
    let stored = stored_batch(partition, result).await;
    stored.is_some_and(|batch| batch.header().record_count as usize != record_count)
}

/// The timestamps in the first result of an append that was stored before; none if it was not, or cannot be read any
/// more.
pub(super) async fn first_times(
    who: &Principal,
    partition: &Arc<PartitionHandle>,
    result: &Result<Option<AppendResult>, Arc<StoreError>>,
    record_count: usize,
) -> Option<Vec<Timestamp>> {
    let result = result.as_ref().ok().copied().flatten().filter(|result| result.duplicate)?;
    if record_count == 1 {
        return Some(vec![result.appended_at]);
    }
    let batch = Box::pin(stored_batch(partition, result)).await?;
    let bytes = unpacking_bytes(&batch);
    let times = run_for(who, CpuWork::Unpack, bytes, move || {
        batch.records().ok()?.map(|record| Some(record.ok()?.timestamp)).collect::<Option<Vec<_>>>()
    });
    times.await.filter(|times| times.len() == record_count)
}

/// The batch of a first result; `None` if it was compacted or removed, or cannot be read.
async fn stored_batch(partition: &Arc<PartitionHandle>, result: AppendResult) -> Option<Batch> {
    let bound = partition.high_watermark();
    if result.base_offset >= bound {
        return None;
    }
    let read = partition.read(result.base_offset, 1, bound, Isolation::ReadUncommitted).await.ok()?;
    let batch = read.batches.into_iter().next()?;
    let header = batch.header();
    let is_whole = u64::from(header.record_count) == u64::from(header.last_offset_delta) + 1;
    (header.base_offset == result.base_offset && is_whole).then_some(batch)
}

/// The indexes in the request of the stored records, and their partitions; `None` if a stored record is not in the
/// request. Of equal records without a partition, any one may be the stored one.
fn find_records(records: &[ProduceRecord], stored: &[(PartitionIndex, Batch)]) -> Option<Vec<(usize, PartitionIndex)>> {
    let mut stored_records = Vec::new();
    for (partition, batch) in stored {
        for record in batch.records().ok()? {
            stored_records.push((*partition, record.ok()?.record));
        }
    }
    let mut left: HashMap<(Option<PartitionIndex>, &Record), Vec<usize>> = HashMap::with_capacity(records.len());
    for (index, ProduceRecord { record, partition, .. }) in records.iter().enumerate().rev() {
        left.entry((*partition, record)).or_default().push(index);
    }
    let mut found = Vec::with_capacity(stored_records.len());
    for (partition, record) in &stored_records {
        let keys = [(Some(*partition), record), (None, record)];
        let index = keys.iter().find_map(|key| left.get_mut(key).and_then(Vec::pop))?;
        found.push((index, *partition));
    }
    Some(found)
}

//! Dead letters: records that a group's member, a queue's worker or a processor cannot process, copied to the topic
//! `<topic>.dead-letter`.
//!
//! A dead letter has the record's key, value and headers, and after them headers with the origin and the reason: see
//! `levada_model::dead_letter`. If the record was a dead letter before, the last of these headers are replaced, so that
//! each is there once. All others stay, such as `redrive_count`, by which a redrive recognizes a cycle.
//!
//! The letters of a member have an idempotency key of group, topic id, partition and offset, so that a repeated request
//! returns the first offsets. All checks come before the first letter is stored. Letters are stored in portions, in the
//! order of the request.

mod queues;
mod redrive;
mod refused;
mod source;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::{Owner, Quota};
use levada_coordinator::TransactionHandle;
use levada_engine_errors::{GroupCommitted, GroupError, ProduceError, StoreError, TopicError, TransactionError};
use levada_extension::{Partitioner, TopicPartition};
use levada_log::{BatchBuilder, NewBatch, SequenceCheck};
use levada_model::{
    CollectTree, GroupName, MemberId, PartitionIndex, Principal, Record, Sequence, Timestamp, TopicName, dead_letter,
};
use levada_node_context::Context;
use levada_partition::{FenceError, NewAppend, PartitionError};
use levada_running_coordinators::{Groups, RejectRecords, Transactions};
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{PartitionHandle, Topic, TopicState};

use crate::topics::TopicChanges;
use crate::write::produce::{Acks, RecordWriter, check_replicas, keyed_producer};
use source::Letter;
use target::Target;

pub use redrive::{InletDoor, Passage, Redrive, RequestLetter};
pub(crate) use redrive::{Origins, original_record};
pub use source::{Origin, RecordLocation};

/// Bytes of letters that are built and stored at once, except a single larger one.
const PORTION_BYTES: usize = 4 << 20;
/// Bytes of a processor's letters that share a batch.
const BATCH_BYTES: usize = 64 << 10;

pub(crate) struct DeadLetters {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    groups: Arc<Groups>,
    transactions: Arc<Transactions>,
    writer: Arc<RecordWriter>,
}

/// The topic that gets dead letters of a processor.
#[derive(Clone, Debug)]
pub enum DeadLetterTopic {
    /// A topic that the processor's owner needs permission to write.
    Granted(TopicName),
    /// The processor's own topic for the dead letters with its state. Like its changelog, it needs no permission.
    OfState(TopicName),
}

impl DeadLetterTopic {
    pub fn name(&self) -> &TopicName {
        let (Self::Granted(name) | Self::OfState(name)) = self;
        name
    }
}

/// Why a dead letter was not stored.
#[derive(Debug, thiserror::Error)]
pub enum DeadLetterError {
    /// The topic could not be created.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// The topic does not accept it now.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    /// The topic is compacted, and the record has no key.
    #[error("{0} is compacted and accepts no dead letter without a key")]
    Keyless(TopicName),
    /// The size limit, the schemas or the validator of the topic refuse it.
    #[error("{topic} refuses a dead letter: {reason}; change that rule, or name another topic for the dead letters")]
    Refused { topic: TopicName, reason: String },
    /// The transaction does not accept it.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The partition did not store it.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl DeadLetters {
    pub(crate) fn new(
        topics: Arc<TopicChanges>,
        groups: Arc<Groups>,
        transactions: Arc<Transactions>,
        writer: Arc<RecordWriter>,
    ) -> Self {
        Self { context: topics.context().clone(), topics, groups, transactions, writer }
    }

    /// Copies records that a member cannot process to dead letters. Returns where they are, in order. The letters count
    /// as bytes that `who` sends.
    ///
    /// # Errors
    /// See [`GroupError`]; [`GroupError::InPart`] if some were stored before the error.
    pub(crate) async fn reject(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        reject: RejectRecords,
    ) -> Result<Vec<RecordLocation>, GroupError> {
        let meter = self.context.access.meter(who);
        meter.check(Quota::BytesIn)?;
        let owned_partitions = self.groups.owned_partitions(group, member).await?;
        let mut sources = BTreeMap::new();
        let mut refused = Vec::new();
        for (topic, partition, _) in &reject.records {
            let mut held = owned_partitions.iter();
            match held.find(|held| held.topic == *topic && held.partition.partition == *partition) {
                Some(held) => drop(sources.insert(topic.clone(), held.partition.topic)),
                None => {
                    refused.push((topic.clone(), *partition, "the member does not hold the partition".to_owned()));
                }
            }
        }
        if !refused.is_empty() {
            return Err(GroupError::IllegalGeneration(GroupCommitted { committed: Vec::new(), refused }));
        }
        let names = sources.keys().map(letters_topic).collect::<Result<Vec<_>, _>>()?;
        let letters = source::read_letters(&self.context, who, group, &reject, &sources).await?;
        let mut targets = BTreeMap::new();
        for (topic, name) in sources.into_keys().zip(names) {
            let owner = self.context.access.image().owner(who);
            let owner = owner.map_err(|absence| refusal(&topic, &format!("{who} {absence}")))?;
            let target = self.target(&owner, &topic, &name).await;
            let target = target.map_err(|error| target_error(&topic, error))?;
            targets.insert(topic, target);
        }
        meter.charge(Quota::BytesIn, letters.iter().map(|letter| letter.record.size_bytes()).sum());
        self.store_letters(&targets, letters).await
    }

    /// Stores a processor's dead letters of one source, in its transaction if it has one, with one append for each
    /// partition. Creates the topic if it does not exist.
    pub(crate) async fn store(
        &self,
        owner: &Owner,
        to: &DeadLetterTopic,
        letters: Vec<(Record, RecordLocation)>,
        transaction: Option<TransactionHandle>,
    ) -> Result<(), DeadLetterError> {
        let (letters, locations): (Vec<Record>, Vec<RecordLocation>) = letters.into_iter().unzip();
        let Some((source, ..)) = locations.first() else { return Ok(()) };
        let name = to.name();
        let target = match to {
            DeadLetterTopic::Granted(name) => self.target(owner, source, name).await?,
            DeadLetterTopic::OfState(name) => self.target_for_state(owner, name).await?,
        };
        let admitted: Result<Vec<Record>, String> = self.admit(&target, letters).await?.into_iter().collect();
        let letters = admitted.map_err(|reason| DeadLetterError::Refused { topic: name.clone(), reason })?;
        let topic = &target.topic;
        let state = topic.state_full();
        self.context.disks.check_topic(&state)?;
        check_replicas(&state, Acks::All)?;
        if state.config.cleanup.compact && letters.iter().any(|letter| letter.key.is_none()) {
            return Err(DeadLetterError::Keyless(name.clone()));
        }
        let mut by_partition: BTreeMap<PartitionIndex, Vec<Record>> = BTreeMap::new();
        for (letter, (source, index, offset)) in letters.into_iter().zip(&locations) {
            let partition = choose_partition(topic, &state, &letter, format!("{source} {index} {offset}").as_bytes());
            by_partition.entry(partition.index()).or_default().push(letter);
        }
        if let Some(transaction) = transaction {
            let partitions: Vec<_> =
                by_partition.keys().map(|index| TopicPartition { topic: topic.id(), partition: *index }).collect();
            self.transactions.add_partitions(transaction, &partitions).await?;
        }
        let producer = transaction.map(|handle| (handle.producer_id, handle.producer_epoch, Sequence(0)));
        let new = NewBatch { producer, transactional: transaction.is_some(), ..NewBatch::default() };
        let check = if transaction.is_some() { SequenceCheck::Assigned } else { SequenceCheck::Producer };
        let mut pending = Vec::with_capacity(by_partition.len());
        for (index, letters) in by_partition {
            let mut append = NewAppend::new(Vec::new(), check);
            for batch in batches_of(&letters, &state) {
                add_letters(&mut append, new, &state, batch, self.context.directory.now());
            }
            let partition = state.partition(index).expect("the partitioner has chosen it");
            let pushed = partition.push(append);
            if pushed.is_ok() {
                let bytes = letters.iter().map(Record::size_bytes).sum();
                self.context.access.write_meter(owner).charge(Quota::BytesIn, bytes);
            }
            pending.push(pushed);
        }
        // All appends end first, so that none reaches its partition after the caller has aborted the transaction.
        let mut error = None;
        for pushed in pending {
            let failure = match pushed {
                Ok(append) => append.results().await.into_iter().find_map(Result::err),
                Err(refusal) => Some(refusal),
            };
            error = error.or(failure);
        }
        match error {
            Some(error) => Err(StoreError::from(error).into()),
            None => Ok(()),
        }
    }

    /// Stores the letters of a member or a queue. `topics` has the target of each source. Returns where they are, in
    /// order.
    async fn store_letters(
        &self,
        topics: &BTreeMap<TopicName, Target>,
        letters: Vec<Letter>,
    ) -> Result<Vec<RecordLocation>, GroupError> {
        check(topics, &letters)?;
        let mut locations = Vec::with_capacity(letters.len());
        let mut has_stored = false;
        for portion in portions(letters) {
            match self.store_portion(topics, portion, &mut has_stored).await {
                Ok(stored) => locations.extend(stored),
                Err(error) if has_stored => return Err(GroupError::InPart(Box::new(error))),
                Err(error) => return Err(error),
            }
        }
        Ok(locations)
    }

    /// Stores some letters, with one append for each partition. Sets `has_stored` if one of them is new.
    async fn store_portion(
        &self,
        topics: &BTreeMap<TopicName, Target>,
        letters: Vec<Letter>,
        has_stored: &mut bool,
    ) -> Result<Vec<RecordLocation>, GroupError> {
        let count = letters.len();
        let bytes = letters.iter().map(|letter| letter.record.size_bytes()).sum();
        // All targets of one call have the same owner.
        let who = topics[&letters[0].source.0].owner.principal();
        let topics = topics.clone();
        let now = self.context.directory.now();
        let appends = run_for(who, CpuWork::Parse, bytes, move || appends(&topics, &letters, now)).await;
        let mut pending = Vec::with_capacity(appends.len());
        let mut error = None;
        for LettersAppend { source, topic, partition, indexes, append } in appends {
            match partition.push(append) {
                Ok(append) => pending.push((source, topic, partition.index(), indexes, append)),
                Err(refusal) => {
                    error = Some(store_error(&source, &refusal));
                    break;
                }
            }
        }
        let mut stored = vec![None; count];
        for (source, topic, partition, indexes, append) in pending {
            let results = append.results().await;
            for (result, index) in results.iter().zip(indexes) {
                match result {
                    Ok(result) => {
                        *has_stored |= !result.duplicate;
                        self.context.counters.dead_letters.add(u64::from(!result.duplicate));
                        stored[index] = Some((topic.clone(), partition, result.base_offset));
                    }
                    Err(refusal) => drop(error.get_or_insert_with(|| store_error(&source, refusal))),
                }
            }
        }
        if let Some(error) = error {
            return Err(error);
        }
        Ok(stored.into_iter().map(|location| location.expect("each letter is in one append")).collect())
    }
}

/// The letters for one partition.
struct LettersAppend {
    /// The topic of the rejected records.
    source: TopicName,
    /// The topic of the letters.
    topic: TopicName,
    partition: Arc<PartitionHandle>,
    /// The indexes of these dead letters among all of them.
    indexes: Vec<usize>,
    append: NewAppend,
}

fn letters_topic(source: &TopicName) -> Result<TopicName, GroupError> {
    if source.is_internal() {
        return Err(refusal(source, &"it is the broker's own topic"));
    }
    dead_letter::topic_of(source).map_err(|error| refusal(source, &error))
}

/// Checks whether the topics accept the letters, before any is stored.
fn check(topics: &BTreeMap<TopicName, Target>, letters: &[Letter]) -> Result<(), GroupError> {
    for (source, target) in topics {
        let topic = &target.topic;
        let state = topic.state_full();
        check_replicas(&state, Acks::All).map_err(|error| match error {
            ProduceError::NotEnoughReplicas { in_sync, needed } => {
                GroupError::NotEnoughReplicas { topic: topic.name().clone(), in_sync, needed }
            }
            error => refusal(source, &error),
        })?;
        let mut letters = letters.iter().filter(|letter| letter.source.0 == *source);
        if state.config.cleanup.compact && letters.any(|letter| letter.record.key.is_none()) {
            let reason = format!(
                "{} is compacted and accepts no records without a key; set its cleanup.policy to delete",
                topic.name()
            );
            return Err(GroupError::DeadLetters { topic: source.clone(), reason });
        }
    }
    Ok(())
}

/// The letters in order, in portions of limited size.
fn portions(letters: Vec<Letter>) -> Vec<Vec<Letter>> {
    let mut portions: Vec<Vec<Letter>> = Vec::new();
    let mut size_bytes = 0;
    for letter in letters {
        size_bytes += letter.record.size_bytes();
        match portions.last_mut() {
            Some(portion) if size_bytes <= PORTION_BYTES => portion.push(letter),
            _ => {
                size_bytes = letter.record.size_bytes();
                portions.push(vec![letter]);
            }
        }
    }
    portions
}

/// Builds the appends, one for each partition.
fn appends(topics: &BTreeMap<TopicName, Target>, letters: &[Letter], now: Timestamp) -> Vec<LettersAppend> {
    let mut appends: BTreeMap<(&TopicName, PartitionIndex), LettersAppend> = BTreeMap::new();
    let states: BTreeMap<_, _> =
        topics.iter().map(|(source, target)| (source, target.topic.state_full())).collect_tree();
    for (i, letter) in letters.iter().enumerate() {
        let source = &letter.source.0;
        let topic = &topics[source].topic;
        let state = &states[source];
        let partition = choose_partition(topic, state, &letter.record, &letter.key);
        let append = appends.entry((source, partition.index())).or_insert_with(|| LettersAppend {
            source: source.clone(),
            topic: topic.name().clone(),
            partition: partition.clone(),
            indexes: Vec::new(),
            append: NewAppend::new(Vec::new(), SequenceCheck::Key),
        });
        append.indexes.push(i);
        // Without a digest: a letter with another reason is the same letter. The keys are in the broker's name space,
        // so that they outlast a change of the owner, and no client can use one first.
        let producer = Some(keyed_producer(&Principal::broker(), topic, &letter.key, [0; 32]));
        let new = NewBatch { producer, ..NewBatch::default() };
        add_letters(&mut append.append, new, state, std::slice::from_ref(&letter.record), now);
    }
    appends.into_values().collect()
}

/// The partition of a letter: by the record's key, or by `replacement` if it has none, so that a retry goes to the same
/// one.
fn choose_partition<'a>(
    topic: &Topic,
    state: &'a TopicState,
    letter: &Record,
    replacement: &[u8],
) -> &'a Arc<PartitionHandle> {
    let key = letter.key.as_deref().unwrap_or(replacement);
    let index = topic.partitioner.partition(&[Some(key)], state.active_count)[0];
    state.partition(index).expect("the partitioner chooses an active partition")
}

/// Divides letters into batches. A batch of several letters stays well below `max.message.bytes`.
fn batches_of<'a>(letters: &'a [Record], state: &TopicState) -> Vec<&'a [Record]> {
    let bytes_max = BATCH_BYTES.min(state.config.max_message_bytes / 2);
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (index, letter) in letters.iter().enumerate() {
        bytes += letter.size_bytes();
        if bytes > bytes_max && index > start {
            batches.push(&letters[start..index]);
            start = index;
            bytes = letter.size_bytes();
        }
    }
    batches.push(&letters[start..]);
    batches
}

/// Adds letters to an append, as one batch. With its headers of origin, a single letter may be larger than
/// `max.message.bytes`: a record that was stored once always fits into the dead letters of its topic.
fn add_letters(append: &mut NewAppend, new: NewBatch, state: &TopicState, letters: &[Record], now: Timestamp) {
    let new = NewBatch { compression: state.config.compression, ..new };
    let mut builder = BatchBuilder::new(new, letters.iter().map(Record::size_bytes).sum());
    for letter in letters {
        builder.push(now, letter);
    }
    append.batches.push(builder.finish().expect("compressing into memory does not fail"));
    append.keyless |= letters.iter().any(|letter| letter.key.is_none());
}

/// The error if the topic of a member's letters cannot be used.
fn target_error(source: &TopicName, error: DeadLetterError) -> GroupError {
    let DeadLetterError::Topic(error) = error else { return refusal(source, &error) };
    match error {
        TopicError::Cluster(error) => error.into(),
        TopicError::Closing => GroupError::Closing,
        error @ TopicError::OutOfFiles => busy(source, &error),
        TopicError::Storage(error) => GroupError::Storage(error),
        TopicError::Fenced(error) => GroupError::Fenced(error),
        error => refusal(source, &error),
    }
}

fn store_error(source: &TopicName, error: &PartitionError) -> GroupError {
    match error {
        PartitionError::Cluster(error) => error.clone().into(),
        PartitionError::Closing => GroupError::Closing,
        PartitionError::Fenced(error) => GroupError::Fenced(error.clone()),
        PartitionError::Uncommitted(_) => GroupError::Fenced(FenceError::new(error).or_possible(true)),
        // A retry creates a deleted topic again, and chooses other partitions.
        PartitionError::Overloaded(_)
        | PartitionError::OutOfFiles(_)
        | PartitionError::Keyless(_)
        | PartitionError::TopicDeleted
        | PartitionError::Retiring(_)
        | PartitionError::PlacementChanged
        | PartitionError::Unavailable(_) => busy(source, error),
        PartitionError::Rejected(_) => refusal(source, error),
    }
}

/// An error that a retry does not solve.
fn refusal(source: &TopicName, error: &impl ToString) -> GroupError {
    GroupError::DeadLetters { topic: source.clone(), reason: error.to_string() }
}

/// A temporary error.
fn busy(source: &TopicName, error: &impl ToString) -> GroupError {
    GroupError::DeadLettersBusy { topic: source.clone(), reason: error.to_string() }
}

//! Partitions of any topics that are read together, in turn, with a position in each. Readers of whole topics and
//! fetches of group members use it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use futures_util::future::try_join_all;
use levada_engine_errors::{ClusterError, FetchError};
use levada_log::Damage;
use levada_metadata::StartPosition;
use levada_model::{ByteBudget, Offset, PartitionIndex, Principal, TopicId};
use levada_node_context::Context;
use levada_partition::{Isolation, PartitionKey, WaitingReader};
use levada_threads::boxed;
use levada_topic_catalog::{PartitionHandle, Topic, TopicState, refresh_marks};
use tokio::sync::Notify;

use super::Deadline;
use super::fetched::Fetched;
use super::filter::{RecordFilter, Room, filter_reads};
use super::partition_reader::PartitionReader;

/// Partitions whose start is found at once, so that their waits for other nodes and the store overlap.
const LOOKUPS_AT_ONCE: usize = 16;

/// Why a round failed, and in which partition.
pub(crate) type RoundError = (PartitionKey, FetchError);

type Reads = Vec<(PartitionKey, Fetched)>;

/// How the partitions of a round share its room.
#[derive(Clone, Copy)]
enum Sharing {
    /// A partition may take all that is left.
    FirstCome,
    Equal,
}

/// The reads of all partitions, before the positions have moved.
pub struct Round {
    reads: Reads,
    wanted: Room,
}

/// Partitions of any topics, with a position in each.
pub struct PartitionSet {
    context: Arc<Context>,
    /// The memory for the reads of its principal.
    pub(crate) memory: ByteBudget,
    isolation: Isolation,
    topics: BTreeMap<TopicId, SeenTopic>,
    positions: BTreeMap<PartitionKey, Offset>,
    /// The next round begins after this partition.
    last: Option<PartitionKey>,
    cuts_batches: bool,
    /// Only records that pass this filter are read.
    pub(crate) filter: Option<RecordFilter>,
    /// How much to read through the filter, after rounds in which no record passed.
    wanted: Option<Room>,
    /// The number of records that the filter has dropped.
    pub(crate) dropped: u64,
    /// How far they are counted. A reader that goes back does not count them again.
    counted: BTreeMap<PartitionKey, Offset>,
}

/// A topic as it was at the last [`refresh`](PartitionSet::refresh).
struct SeenTopic {
    topic: Arc<Topic>,
    state: Arc<TopicState>,
}

impl Round {
    /// Whether no position moves. A round whose records the filter has dropped is not empty.
    pub fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }
}

impl PartitionSet {
    /// A set without partitions, which reads within the memory of this principal.
    pub fn new(context: Arc<Context>, who: &Principal, isolation: Isolation) -> Self {
        Self {
            memory: context.directory.reads().of(who),
            context,
            isolation,
            topics: BTreeMap::new(),
            positions: BTreeMap::new(),
            last: None,
            cuts_batches: false,
            filter: None,
            wanted: None,
            dropped: 0,
            counted: BTreeMap::new(),
        }
    }

    /// Cuts a batch that is larger than a round may be to the records that fit, one at least. The batch is unpacked for
    /// each round. So this is for requests, and not for streams, which write a whole batch in parts.
    pub fn cutting_batches(mut self) -> Self {
        self.cuts_batches = true;
        self
    }

    /// The offsets of a start position in all available partitions, with one call to each leader.
    pub(super) async fn resolve_all(
        &self,
        topic: &Topic,
        from: StartPosition,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let state = topic.state_full();
        let mut offsets = Vec::new();
        if !matches!(from, StartPosition::Offset(_)) {
            refresh_marks(state.partitions()).await?;
        }
        let available: Vec<_> = state.partitions().filter(|partition| partition.is_available()).collect();
        for some in available.chunks(LOOKUPS_AT_ONCE) {
            let lookups: Vec<_> = some.iter().map(|partition| self.resolve(topic, partition, from)).collect();
            offsets.extend(try_join_all(lookups).await?);
        }
        Ok(offsets)
    }

    async fn resolve(
        &self,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        from: StartPosition,
    ) -> Result<(PartitionIndex, Offset), FetchError> {
        let reader = PartitionReader::new(&self.context, topic, partition, self.isolation).with_memory(&self.memory);
        Ok((partition.index(), reader.resolve_refreshed(self.memory.owner(), from).await?))
    }

    /// Adds a topic without partitions.
    pub fn add_topic(&mut self, topic: &Arc<Topic>) {
        if let Entry::Vacant(vacant) = self.topics.entry(topic.id()) {
            vacant.insert(SeenTopic { topic: topic.clone(), state: topic.state_full() });
        }
    }

    /// Adds a partition of a topic that was added, or changes its position.
    pub fn set_position(&mut self, partition: PartitionKey, next: Offset) {
        self.positions.insert(partition, next);
    }

    /// The next offset of a partition, if the set has it.
    pub fn position(&self, partition: PartitionKey) -> Option<Offset> {
        self.positions.get(&partition).copied()
    }

    /// The log start of a partition, if the set has it.
    pub fn log_start(&self, partition: PartitionKey) -> Option<Offset> {
        self.partition(partition).map(|partition| partition.log_start())
    }

    /// All partitions with their positions, in order.
    pub fn positions(&self) -> impl Iterator<Item = (PartitionKey, Offset)> {
        self.positions.iter().map(|(partition, next)| (*partition, *next))
    }

    /// Offsets between the positions and the ends for this isolation.
    pub fn lag(&self) -> u64 {
        self.partitions().map(|(partition, next)| partition.lag(next, self.isolation)).sum()
    }

    /// Whether no position is below its log start.
    pub(crate) fn is_whole(&self) -> bool {
        self.positions().all(|(partition, next)| self.log_start(partition).is_none_or(|start| start <= next))
    }

    /// Removes the other partitions, and topics without partitions.
    pub fn retain(&mut self, keep: impl Fn(PartitionKey) -> bool) {
        self.positions.retain(|partition, _| keep(*partition));
        let positions = &self.positions;
        self.topics.retain(|id, _| positions_of(positions, *id).next().is_some());
    }

    /// Begins the next round after this partition.
    pub fn set_last(&mut self, last: Option<PartitionKey>) {
        self.last = last;
    }

    /// Reads the state of the topics, and removes partitions that were dropped.
    pub fn refresh(&mut self) {
        for seen in self.topics.values_mut() {
            seen.state = seen.topic.state_full();
        }
        let topics = &self.topics;
        self.positions
            .retain(|(topic, index), _| topics.get(topic).is_some_and(|seen| seen.state.partition(*index).is_some()));
    }

    /// Reads all partitions once, in turn, until there is enough. No position moves before
    /// [`finish_round`](Self::finish_round), so a round that fails or is withheld skips nothing.
    #[boxed]
    pub async fn read_round(&self, max_records: usize, max_bytes: usize) -> Result<Round, RoundError> {
        self.yield_before_pass().await;
        // Also while other partitions always have records, so that the reader never waits.
        self.watch();
        let room = Room { records: max_records, bytes: max_bytes };
        let wanted = self.wanted.unwrap_or(if self.filter.is_some() { room.within_a_call() } else { room });
        let reads = match &self.filter {
            Some(filter) => self.read_filtered(filter, wanted, room).await?,
            None => self.read_each(self.in_turn(), wanted, Sharing::FirstCome).await?,
        };
        Ok(Round { reads, wanted })
    }

    /// Returns the reads with records or gaps. Positions also move over records that do not count.
    pub fn finish_round(&mut self, Round { reads, wanted }: Round) -> Vec<(PartitionKey, Fetched)> {
        self.count_dropped(&reads);
        let moved: Vec<_> = reads.iter().map(|(partition, fetched)| (*partition, fetched.next_offset)).collect();
        let parts: Vec<_> = reads.into_iter().filter(|(_, fetched)| !fetched.is_empty()).collect();
        // If few records pass, the next call gets more.
        self.wanted = (self.filter.is_some() && parts.is_empty() && !moved.is_empty()).then(|| wanted.doubled());
        // A filter may read a partition for long without a record that passes. Then it is the next partition's turn.
        let first = parts.first().map(|(partition, _)| *partition);
        let last = if self.filter.is_some() { moved.last().map(|(partition, _)| *partition) } else { first };
        self.last = last.or(self.last);
        self.positions.extend(moved);
        parts
    }

    /// Lets other requests go first, before a pass over very many partitions.
    pub(super) async fn yield_before_pass(&self) {
        self.context.catalog.passes.yield_before_pass(self.positions.len()).await;
    }

    fn count_dropped(&mut self, reads: &[(PartitionKey, Fetched)]) {
        for (partition, fetched) in reads {
            let Some(filtered) = &fetched.filtered else { continue };
            let counted = self.counted.entry(*partition).or_default();
            let new = *counted..fetched.next_offset;
            self.dropped += filtered.dropped.iter().filter(|offset| new.contains(offset)).count() as u64;
            *counted = new.start.max(new.end);
        }
    }

    /// The partitions in the order of the next round.
    fn in_turn(&self) -> Vec<PartitionKey> {
        let keys = self.positions.keys().copied();
        let (mut order, rest): (Vec<_>, Vec<_>) = keys.partition(|partition| Some(*partition) > self.last);
        order.extend(rest);
        order
    }

    /// Reads these partitions in order, until there is enough. A partition whose records the store does not return
    /// keeps its position. The reader gets that error when the others have no records.
    async fn read_each(&self, order: Vec<PartitionKey>, wanted: Room, sharing: Sharing) -> Result<Reads, RoundError> {
        let mut left = wanted;
        let mut reads = Vec::new();
        let mut store_error = None;
        let is_closing = self.context.is_closing();
        for (index, &partition) in order.iter().enumerate() {
            if left.is_used_up() {
                break;
            }
            let room = match sharing {
                Sharing::FirstCome if !is_closing && self.is_quiet(partition) => continue,
                Sharing::FirstCome => left,
                Sharing::Equal => left.share(order.len() - index),
            };
            let fetched = match self.read_one(partition, room).await {
                Err(error @ FetchError::Store(_)) => {
                    store_error.get_or_insert((partition, error));
                    continue;
                }
                // The reader gets the records of the others.
                Err(error) if error.is_busy() && !reads.is_empty() => break,
                fetched => fetched.map_err(|error| (partition, error))?,
            };
            let Some(fetched) = fetched else { continue };
            left.subtract(&fetched);
            reads.push((partition, fetched));
        }
        match store_error {
            Some(error) if reads.is_empty() => Err(error),
            _ => Ok(reads),
        }
    }

    /// Reads through the filter, as long as there is room. All partitions with records share one call, so that the
    /// filter does not work for one while the others wait.
    async fn read_filtered(&self, filter: &RecordFilter, wanted: Room, room: Room) -> Result<Reads, RoundError> {
        let mut order = self.in_turn();
        order.retain(|partition| self.has_something(*partition) || self.topics[&partition.0].topic.is_deleted());
        if order.is_empty() {
            // This finds errors without a permit. Records that have arrived meanwhile are read again, through the
            // filter.
            let reads = self.read_each(self.in_turn(), wanted, Sharing::FirstCome).await?;
            order.extend(reads.into_iter().map(|(partition, _)| partition));
        }
        let Some(first) = order.first().copied() else { return Ok(Vec::new()) };
        let permit = filter.permit().await.map_err(|error| (first, error))?;
        let reads = self.read_each(order, wanted, Sharing::Equal).await?;
        let partitions: Vec<_> = reads.iter().map(|(partition, _)| *partition).collect();
        let named = reads.into_iter().map(|((topic, _), fetched)| (self.topics[&topic].topic.name().clone(), fetched));
        let passed =
            filter_reads(&self.context, filter, named.collect(), room, permit).await.map_err(|error| (first, error))?;
        Ok(partitions.into_iter().zip(passed).collect())
    }

    /// Notifies `woken` of everything that may give the next round a record. The caller checks
    /// [`has_news`](Self::has_news) after it.
    pub fn register(&self, woken: &Arc<Notify>) -> Vec<WaitingReader> {
        let mut waiters = Vec::new();
        for (id, SeenTopic { topic, state }) in &self.topics {
            waiters.push(topic.watchers().register(Isolation::ReadUncommitted, Offset(0), woken));
            let positions = positions_of(&self.positions, *id);
            // A reader of all partitions registers once for all of them: there may be thousands.
            if positions.clone().count() == state.partitions().count() {
                waiters.push(topic.readers().register(self.isolation, Offset(0), woken));
                continue;
            }
            let partitions = positions.filter_map(|((_, index), next)| Some((state.partition(*index)?, *next)));
            waiters
                .extend(partitions.map(|(partition, next)| partition.waiters().register(self.isolation, next, woken)));
        }
        self.watch();
        waiters
    }

    /// Keeps the marks of partitions on other nodes moving.
    fn watch(&self) {
        if !self.context.metadata.image().was_always_alone() {
            self.partitions().for_each(|(partition, _)| partition.watch());
        }
    }

    /// Waits for a notification, after [`register`](Self::register). Returns whether to read again. It returns false at
    /// the deadline, when the leaders have confirmed that there is nothing to read.
    ///
    /// # Errors
    /// When a leader is missing, so that this is not known.
    pub(crate) async fn wait(&self, deadline: &mut Deadline, woken: &Notify) -> Result<bool, ClusterError> {
        if deadline.wait_for_news(woken, self.is_loading()).await {
            return Ok(true);
        }
        self.yield_before_pass().await;
        let stalled = self
            .partitions()
            .find(|(partition, next)| partition.is_stalled_at(*next, self.isolation) && !partition.is_fresh());
        match stalled {
            None if deadline.is_confirmed => return Ok(false),
            Some((partition, _)) if deadline.confirmations_left == 0 => {
                return Err(ClusterError::leader_settling(partition.index()));
            }
            _ => deadline.confirmations_left = deadline.confirmations_left.saturating_sub(1),
        }
        let refreshed = refresh_marks(self.partitions().map(|(partition, _)| partition));
        tokio::select! {
            biased;
            refreshed = refreshed => refreshed?,
            // The records of the other partitions do not wait for a missing leader.
            () = woken.notified(), if deadline.confirmations_left > 0 => return Ok(true),
        }
        deadline.is_confirmed = true;
        Ok(self.has_news())
    }

    fn partitions(&self) -> impl Iterator<Item = (&Arc<PartitionHandle>, Offset)> {
        self.positions().filter_map(|(key, next)| Some((self.partition(key)?, next)))
    }

    /// Whether records are on their way from the store. The end of each load notifies the reader.
    pub fn is_loading(&self) -> bool {
        self.topics.values().any(|seen| seen.state.config.tier.is_some())
            && self.partitions().any(|(partition, next)| partition.is_loading_at(next))
    }

    /// Whether the next round may return something.
    pub fn has_news(&self) -> bool {
        self.context.is_closing() || self.has_changed() || self.positions.keys().any(|key| self.has_something(*key))
    }

    /// Whether a topic was deleted, or has other partitions than at the last [`refresh`](Self::refresh).
    pub(crate) fn has_changed(&self) -> bool {
        let mut topics = self.topics.values();
        topics.any(|seen| seen.topic.is_deleted() || !Arc::ptr_eq(&seen.state, &*seen.topic.state()))
    }

    /// Whether a read of a partition would return neither a record nor an error. This saves most of the reads in a
    /// round over thousands of partitions.
    fn is_quiet(&self, partition: PartitionKey) -> bool {
        let next = self.positions[&partition];
        self.partition(partition)
            .is_some_and(|handle| next == handle.bound(self.isolation) && next >= handle.log_start())
            && !self.topics[&partition.0].topic.is_deleted()
    }

    /// Whether a partition has records after its position, or has removed some.
    fn has_something(&self, partition: PartitionKey) -> bool {
        let next = self.positions[&partition];
        self.partition(partition).is_some_and(|handle| {
            (handle.bound(self.isolation) > next || handle.log_start() > next)
                && !handle.is_stalled_at(next, self.isolation)
                && !handle.is_loading_at(next)
        })
    }

    /// The next records of one partition, if it has any. Offsets between the position and a higher log start are a gap.
    /// An unavailable, stalled or loading partition keeps its position, and the others are read.
    async fn read_one(&self, key: PartitionKey, room: Room) -> Result<Option<Fetched>, FetchError> {
        let Some(partition) = self.partition(key).filter(|partition| partition.is_available()) else {
            return Ok(None);
        };
        let topic = &self.topics[&key.0].topic;
        let reader = PartitionReader::new(&self.context, topic, partition, self.isolation).with_memory(&self.memory);
        let position = self.positions[&key];
        let mut from = position;
        loop {
            let is_at_end =
                from == partition.bound(self.isolation) && from == position && from >= partition.log_start();
            if is_at_end || !partition.try_load(from)? {
                return reader.gone().map_or(Ok(None), Err);
            }
            let read = partition.unless_stalled(from, self.isolation, reader.read(from, room.records, room.bytes));
            let Some(read) = read.await else { return Ok(None) };
            match read {
                Err(FetchError::BelowStart { log_start_offset, .. }) => from = log_start_offset,
                Err(error) => return Err(error),
                Ok(mut fetched) => {
                    if position < from {
                        fetched.gaps.insert(0, Damage { from: position, to: from });
                    }
                    if self.filter.is_some() {
                        return Ok(Some(fetched));
                    }
                    let fetched = if self.cuts_batches { fetched.keep_bytes(room.bytes).await } else { fetched };
                    return Ok(Some(fetched.unpack_to_start().await));
                }
            }
        }
    }

    fn partition(&self, key: PartitionKey) -> Option<&Arc<PartitionHandle>> {
        self.topics.get(&key.0)?.state.partition(key.1)
    }
}

/// The positions in the partitions of one topic.
fn positions_of(
    positions: &BTreeMap<PartitionKey, Offset>,
    topic: TopicId,
) -> impl Iterator<Item = (&PartitionKey, &Offset)> + Clone {
    positions.range((topic, PartitionIndex(0))..=(topic, PartitionIndex(u32::MAX)))
}

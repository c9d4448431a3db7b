//! The last reads of a feed. In each partition they have all offsets from a start to an end.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use levada_engine::{Fetched, Isolation, PartitionHandle, Sections, TopicState};
use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Principal, Record, Timestamp, TopicName};
use levada_sql::{Route, RoutedRecord, RoutingColumn};
use levada_threads::{CpuWork, run_for};
use tokio::time::Instant;

/// How long a read stays, if the memory suffices.
const AGE_MAX: Duration = Duration::from_secs(5);
/// The limit for the records of one read that go to all routed viewers. Such a record gives only a warning, and one
/// writer of many must not make all viewers leave the feed.
const FOR_ALL_MAX: usize = 16;
/// The memory of a read besides its records: its allocations, and its entries in the tail.
const READ_OVERHEAD_BYTES: usize = 1 << 10;

/// The next offset of a viewer in each partition, in the order of the partitions.
pub(super) type Positions = [(PartitionIndex, Offset)];

pub(super) type StoredRecord = (Offset, Timestamp, Record);

/// A read of one partition that the viewers of a topic share. It has whole batches, and no gap.
pub struct FedRead {
    fetched: Fetched,
    /// The unpacked records; none if they are too large, or malformed.
    sections: Option<Vec<CallSection>>,
    /// Each record alone, if the read has routes.
    records: Vec<StoredRecord>,
    routes: Vec<(RoutingColumn, Vec<RoutedRecord>)>,
    forms: Forms,
    /// The place of this read among all reads of the tail.
    number: u64,
    pub(super) read_at: Instant,
}

/// A list with one value of each type. It only grows, so viewers read it without a lock.
#[derive(Default)]
struct Forms(OnceLock<(Box<dyn Any + Send + Sync>, Box<Self>)>);

/// The reads that a feed keeps.
pub(super) struct Tail {
    /// The partitions, in index order.
    partitions: Vec<PartitionTail>,
    /// The reads of all partitions, the oldest first, each with its memory.
    reads: VecDeque<(Arc<FedRead>, usize)>,
    /// The number of the first one.
    first_number: u64,
    bytes: usize,
}

struct PartitionTail {
    partition: Arc<PartitionHandle>,
    /// The leader epoch when the tail began.
    epoch: LeaderEpoch,
    reads: VecDeque<Arc<FedRead>>,
    end: Offset,
}

impl FedRead {
    pub(super) async fn unpack(principal: &Principal, topic: &TopicName, fetched: Fetched) -> Self {
        // The tail has its own limit of memory.
        let fetched = Fetched { held: None, ..fetched };
        let topic = topic.clone();
        let bytes = fetched.unpacking_bytes();
        let (sections, fetched) =
            run_for(principal, CpuWork::Unpack, bytes, move || (sections_of(&topic, &fetched), fetched)).await;
        Self {
            fetched,
            sections,
            records: Vec::new(),
            routes: Vec::new(),
            forms: Forms::default(),
            number: 0,
            read_at: Instant::now(),
        }
    }

    /// The stored batches. They do not count as memory for reads.
    pub fn fetched(&self) -> &Fetched {
        &self.fetched
    }

    /// The size of these batches.
    pub fn stored_bytes(&self) -> usize {
        self.fetched.batches.iter().map(|batch| batch.bytes().len()).sum()
    }

    /// What a protocol has made of this read for all viewers, such as its text. Each type has one value, which begins
    /// as its default. The protocol [counts](super::FeedSubscription::count_form) that memory.
    pub fn forms<T: Any + Default + Send + Sync>(&self) -> &T {
        self.forms.get()
    }

    /// The records, in the form for the steps of a query.
    pub(super) fn batch(&self, moment: Moment) -> Option<CallBatch> {
        Some(CallBatch { moment, sections: self.sections.clone()? })
    }

    pub(super) fn add_routes(&mut self, column: &RoutingColumn, mut routes: Vec<RoutedRecord>) {
        let for_all = routes.iter_mut().filter(|record| record.route == Route::All);
        for_all.skip(FOR_ALL_MAX).for_each(|record| record.route = Route::Nobody);
        if self.routes.is_empty() {
            let stored = self.sections.iter().flatten().flat_map(CallSection::read).flatten();
            self.records =
                stored.filter_map(|record| Some((record.offset, record.timestamp, record.to_record().ok()?))).collect();
        }
        // Only a query's own read reports a malformed record.
        let count: usize = self.sections.iter().flatten().map(|section| section.record_count as usize).sum();
        if self.records.len() == count && routes.len() == count {
            self.routes.push((column.clone(), routes));
        }
    }

    /// The route of each record. None if the column is newer than the read, or the records could not be unpacked.
    pub(super) fn routes(&self, column: &RoutingColumn) -> Option<&[RoutedRecord]> {
        self.routes.iter().find(|(known, _)| known == column).map(|(_, routes)| &routes[..])
    }

    /// The record at an offset, with its route.
    pub(super) fn routed(&self, column: &RoutingColumn, offset: Offset) -> Option<(&StoredRecord, RoutedRecord)> {
        let routes = self.routes(column)?;
        let index = routes.binary_search_by_key(&offset, |record| record.offset).ok()?;
        Some((&self.records[index], routes[index]))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let unpacked: usize = self.sections.iter().flatten().map(|section| section.records.len()).sum();
        // The sections of a batch that is not compressed are a part of it.
        let is_packed = self.fetched.unpacking_bytes() == usize::MAX;
        let routes: usize = self.routes.iter().map(|(_, routes)| size_of_val(&routes[..])).sum();
        let records = self.stored_bytes() + if is_packed { unpacked } else { 0 };
        READ_OVERHEAD_BYTES + records + size_of_val(&self.records[..]) + routes
    }
}

impl Forms {
    fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        let (first, rest) = self.0.get_or_init(|| (Box::new(T::default()), Box::default()));
        first.downcast_ref().unwrap_or_else(|| rest.get())
    }
}

impl Tail {
    /// A tail without reads, at the ends that this node knows.
    pub(super) fn new(topic: &TopicState) -> Self {
        let partitions =
            topic.partitions().map(|partition| PartitionTail::new(partition, partition.last_stable_offset())).collect();
        Self { partitions, reads: VecDeque::new(), first_number: 0, bytes: 0 }
    }

    /// Whether all that was read is still true, and each partition can be continued.
    pub(super) fn is_intact(&self, topic: &TopicState) -> bool {
        self.partitions.iter().all(|tail| {
            let PartitionTail { partition, epoch, end, .. } = tail;
            tail.is_in(topic)
                && partition.is_available()
                && !partition.is_unclean_since(*epoch)
                && partition.log_start() <= *end
        })
    }

    /// Adds the new partitions of an [intact](Self::is_intact) tail, at their starts. Returns whether there are any.
    pub(super) fn add_partitions(&mut self, topic: &TopicState) -> bool {
        if topic.partitions().count() == self.partitions.len() {
            return false;
        }
        for partition in topic.partitions() {
            if let Err(at) = self.partitions.binary_search_by_key(&partition.index(), PartitionTail::index) {
                self.partitions.insert(at, PartitionTail::new(partition, partition.log_start()));
            }
        }
        true
    }

    pub(super) fn remove_dropped_partitions(&mut self, topic: &TopicState) {
        self.partitions.retain(|tail| tail.is_in(topic));
    }

    /// The partitions that have records after their ends, each with its end. The question also makes the leaders on
    /// other nodes report to this one.
    pub(super) fn ends_with_news(&self) -> Vec<(Arc<PartitionHandle>, Offset)> {
        let behind = self.partitions.iter().filter(|tail| tail.partition.lag(tail.end, Isolation::ReadCommitted) > 0);
        behind.map(|tail| (tail.partition.clone(), tail.end)).collect()
    }

    /// The number that the next read gets.
    pub(super) fn next_number(&self) -> u64 {
        self.first_number + self.reads.len() as u64
    }

    /// Adds a read that begins at the end of its partition.
    pub(super) fn push(&mut self, mut read: FedRead) {
        read.number = self.next_number();
        let bytes = read.memory_bytes();
        let read = Arc::new(read);
        let tail = self.partition_mut(read.fetched.partition);
        debug_assert_eq!(read.fetched.from, tail.end, "a read begins at the end of its partition");
        debug_assert!(read.fetched.gaps.is_empty(), "a shared read has no gap");
        tail.end = read.fetched.next_offset;
        tail.reads.push_back(read.clone());
        self.reads.push_back((read, bytes));
        self.bytes += bytes;
    }

    /// Adds to the memory of a read, if the tail still has it.
    pub(super) fn count_bytes(&mut self, read: &Arc<FedRead>, bytes: usize) {
        let entry = read.number.checked_sub(self.first_number).and_then(|index| self.reads.get_mut(index as usize));
        if let Some((_, counted)) = entry.filter(|(kept, _)| Arc::ptr_eq(kept, read)) {
            *counted += bytes;
            self.bytes += bytes;
        }
    }

    /// Drops the old reads, and the oldest ones until the others fit. The viewers can always take the newest one.
    pub(super) fn trim(&mut self, bytes_max: usize) {
        let now = Instant::now();
        while let Some((oldest, bytes)) = self.reads.front()
            && (now - oldest.read_at >= AGE_MAX || (self.bytes > bytes_max && self.reads.len() > 1))
        {
            let partition = oldest.fetched.partition;
            self.bytes -= bytes;
            self.reads.pop_front();
            self.first_number += 1;
            self.partition_mut(partition).reads.pop_front();
        }
    }

    /// The end of each partition.
    pub(super) fn ends(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        self.partitions.iter().map(|tail| (tail.index(), tail.end))
    }

    pub(super) fn end(&self, partition: PartitionIndex) -> Option<Offset> {
        self.partition(partition).map(|tail| tail.end)
    }

    /// Whether a viewer has the same partitions.
    pub(super) fn has_partitions_of(&self, positions: &Positions) -> bool {
        self.partitions.iter().map(PartitionTail::index).eq(positions.iter().map(|(partition, _)| *partition))
    }

    /// The reads that have offsets after these positions, the oldest first. None if the tail lacks some of these
    /// offsets.
    pub(super) fn reads_after<'a>(
        &'a self,
        positions: &'a Positions,
    ) -> Option<impl Iterator<Item = (&'a Arc<FedRead>, Offset)>> {
        if !self.has_partitions_of(positions) {
            return None;
        }
        let mut first = self.reads.len();
        for (tail, (_, next)) in self.partitions.iter().zip(positions).filter(|(tail, (_, next))| *next < tail.end) {
            first = first.min((tail.reads_from(*next)?.next()?.number - self.first_number) as usize);
        }
        Some(self.reads.range(first..).filter_map(|(read, _)| {
            let at = positions.binary_search_by_key(&read.fetched.partition, |(partition, _)| *partition).ok()?;
            let next = positions[at].1;
            (next < read.fetched.next_offset).then_some((read, next))
        }))
    }

    /// The read that has an offset, and the later ones of its partition. None if the tail no longer has that offset.
    pub(super) fn reads_from(
        &self,
        partition: PartitionIndex,
        from: Offset,
    ) -> Option<impl Iterator<Item = &Arc<FedRead>>> {
        self.partition(partition)?.reads_from(from)
    }

    fn partition(&self, index: PartitionIndex) -> Option<&PartitionTail> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, PartitionTail::index).ok()?)
    }

    fn partition_mut(&mut self, index: PartitionIndex) -> &mut PartitionTail {
        let at = self.partitions.binary_search_by_key(&index, PartitionTail::index);
        &mut self.partitions[at.expect("a partition of a read stays")]
    }
}

impl PartitionTail {
    fn new(partition: &Arc<PartitionHandle>, end: Offset) -> Self {
        Self { partition: partition.clone(), epoch: partition.leader_epoch(), reads: VecDeque::new(), end }
    }

    fn index(&self) -> PartitionIndex {
        self.partition.index()
    }

    fn is_in(&self, topic: &TopicState) -> bool {
        topic.partition(self.index()).is_some_and(|now| Arc::ptr_eq(now, &self.partition))
    }

    /// A record that was removed from the log is not given any more.
    fn reads_from(&self, from: Offset) -> Option<impl Iterator<Item = &Arc<FedRead>>> {
        let start = self.reads.front()?.fetched.from.max(self.partition.log_start());
        let first = self.reads.partition_point(|read| read.fetched.next_offset <= from);
        (start <= from).then(|| self.reads.range(first..))
    }
}

fn sections_of(topic: &TopicName, fetched: &Fetched) -> Option<Vec<CallSection>> {
    let mut unpacker = Sections::default();
    let mut sections = Vec::new();
    for batch in fetched.batches.iter().filter(|batch| !batch.header().is_control()) {
        let section = unpacker.next(topic, fetched.partition, batch, fetched.from..fetched.next_offset)?;
        if unpacker.rest.is_some() {
            return None;
        }
        if section.record_count > 0 {
            sections.push(section);
        }
    }
    Some(sections)
}

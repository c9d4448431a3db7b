//! The tail cache: recent batches in memory, so that readers at the end of a log read no file. All partitions share one
//! budget. When it is exceeded, the oldest group of any partition is dropped. Besides its newest groups, a partition
//! keeps only those from the start of a recent read on. So it leaves the budget to others, and its appends reuse memory
//! instead of mapping new pages. The newest groups go too, when they have been unread from one maintenance to the next.
//!
//! A group has the batches of one write. It is kept and dropped as a whole, because its batches may be slices of one
//! request body, and a single slice would keep the whole body in memory.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use levada_log::{AbortedTransaction, Batch, ReadChunk};
use levada_model::{ByteBudget, HeldBytes, Offset};
use parking_lot::Mutex;

/// The memory that a batch needs besides its bytes: its decoded header, the counter of its shared bytes, what the
/// allocator adds to both, and a little unused capacity.
const BATCH_OVERHEAD_BYTES: usize = size_of::<Batch>() + 96;
/// The memory overhead of a group: its entries in two lists, which may be half empty.
const GROUP_OVERHEAD_BYTES: usize = 2 * (size_of::<Group>() + size_of::<(Weak<TailCache>, u64)>());

/// What a partition keeps even without a recent read, besides its oldest group.
const NEWEST_BYTES: u64 = 256 << 10;
/// A period ends each time that a partition has appended this many bytes, and at each maintenance. A read is recent in
/// its own period and in the next one.
const PERIOD_BYTES: u64 = 2 << 20;

/// The number of entries at which the order is first pruned.
const ORDER_MIN: usize = 1 << 10;

/// The memory of all tail caches, and their groups by age.
#[derive(Debug)]
pub(crate) struct TailCacheBudget {
    bytes: ByteBudget,
    order: Mutex<Order>,
}

/// The groups of all caches, the oldest first. Some may be dropped already.
#[derive(Debug)]
struct Order {
    groups: VecDeque<(Weak<TailCache>, u64)>,
    /// The number of entries at which the entries of dropped groups are removed.
    prune_at: usize,
}

impl Order {
    fn prune(&mut self) {
        if self.groups.len() >= self.prune_at {
            self.groups.retain(|(tail, id)| tail.upgrade().is_some_and(|tail| tail.has(*id)));
            self.prune_at = ORDER_MIN.max(2 * self.groups.len());
        }
    }
}

impl TailCacheBudget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let order = Mutex::new(Order { groups: VecDeque::new(), prune_at: ORDER_MIN });
        Self { bytes: ByteBudget::new(bytes_max, 0), order }
    }

    /// The memory of all tail caches.
    pub(crate) fn used_bytes(&self) -> usize {
        self.bytes.used_bytes()
    }

    /// Notes a new group of `tail`, and drops the oldest groups until the budget is kept.
    fn add(&self, tail: &Arc<TailCache>, id: u64) {
        let mut order = self.order.lock();
        order.groups.push_back((Arc::downgrade(tail), id));
        while self.bytes.is_exceeded()
            && let Some((oldest, id)) = order.groups.pop_front()
        {
            if let Some(oldest) = oldest.upgrade() {
                oldest.drop_group(id);
            }
        }
        order.prune();
    }
}

/// The recent batches of one partition, without gaps, and the aborted transactions among them.
#[derive(Debug)]
pub(crate) struct TailCache {
    budget: Arc<TailCacheBudget>,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    groups: VecDeque<Group>,
    /// All aborted transactions that ended after the first batch, in the order of their markers.
    aborted: VecDeque<AbortedTransaction>,
    /// The memory of all groups that were ever added.
    added_bytes: u64,
    /// The value of `added_bytes` at the last maintenance.
    maintained_bytes: u64,
    /// The lowest offset at which a read has begun: in this period, and in the one before.
    lowest_reads: [Option<Offset>; 2],
}

impl Kept {
    /// Drops the groups that are followed by at least `newer_bytes`, and lie below the start of all recent reads.
    fn drop_passed(&mut self, newer_bytes: u64) {
        let lowest = self.lowest_reads.into_iter().flatten().min();
        while let Some(oldest) = self.groups.front()
            && self.added_bytes - oldest.id >= newer_bytes
            && lowest.is_none_or(|lowest| oldest.next_offset() <= lowest)
        {
            self.groups.pop_front();
        }
        self.shrink();
    }

    /// All aborted transactions with offsets from `from` on and below `to`, by their first offsets.
    fn aborted_within(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let first = self.aborted.partition_point(|aborted| aborted.last_offset < from);
        let mut within: Vec<_> =
            self.aborted.range(first..).filter(|aborted| aborted.first_offset < to).copied().collect();
        within.sort_unstable();
        within
    }

    /// After groups were dropped: forgets the transactions that ended before the first batch, and shrinks the lists.
    /// Otherwise each partition that once had the whole budget would keep lists for it.
    fn shrink(&mut self) {
        let Some(first) = self.groups.front() else { return self.clear() };
        let from = first.batches[0].header().base_offset;
        let ended = self.aborted.partition_point(|aborted| aborted.last_offset < from);
        self.aborted.drain(..ended);
        if self.groups.capacity() > 3 * self.groups.len() + 1 {
            self.groups.shrink_to(2 * self.groups.len());
            self.aborted.shrink_to_fit();
        }
    }

    fn clear(&mut self) {
        (self.groups, self.aborted) = Default::default();
    }
}

#[derive(Debug)]
struct Group {
    /// The bytes that were added to its cache up to its end.
    id: u64,
    batches: Box<[Batch]>,
    /// The group's share of the memory budget, held until the group is dropped.
    _memory: HeldBytes,
}

impl Group {
    fn next_offset(&self) -> Offset {
        self.batches.last().expect("a group has a batch").header().next_offset()
    }
}

impl TailCache {
    pub(crate) fn new(budget: Arc<TailCacheBudget>) -> Self {
        Self { budget, kept: Mutex::default() }
    }

    /// Adds a group of batches, without a gap after the last group, and the transactions that it aborts.
    pub(crate) fn push(self: &Arc<Self>, batches: Vec<Batch>, aborted: Vec<AbortedTransaction>) {
        if batches.is_empty() {
            return;
        }
        let size_bytes = memory_bytes(&batches);
        let batches = batches.into_boxed_slice();
        let mut kept = self.kept.lock();
        if size_bytes > self.budget.bytes.bytes_max() {
            // It is not kept, so there would be a gap after the earlier groups.
            return kept.clear();
        }
        let mut memory = self.budget.bytes.join();
        // If this exceeds the budget, older groups are dropped below.
        let _fits = memory.set(size_bytes);
        let id = kept.added_bytes + size_bytes as u64;
        if kept.added_bytes / PERIOD_BYTES < id / PERIOD_BYTES {
            kept.lowest_reads = [None, kept.lowest_reads[0]];
        }
        kept.added_bytes = id;
        kept.groups.push_back(Group { id, batches, _memory: memory });
        kept.aborted.extend(aborted);
        kept.drop_passed(NEWEST_BYTES + 1);
        drop(kept);
        self.budget.add(self, id);
    }

    /// The batches from the one that has `from`, up to `bound` and `max_bytes`, but at least one, with the aborted
    /// transactions among them. None if `from` is not in the cache.
    pub(crate) fn read(&self, from: Offset, max_bytes: usize, bound: Offset) -> Option<ReadChunk> {
        let mut kept = self.kept.lock();
        kept.lowest_reads[0] = Some(kept.lowest_reads[0].map_or(from, |lowest| lowest.min(from)));
        let groups = &kept.groups;
        if groups.front()?.batches[0].header().base_offset > from {
            return None;
        }
        let first = groups.partition_point(|group| group.next_offset() <= from);
        let mut chunk = ReadChunk::empty_at(from);
        let mut size_bytes = 0;
        let batches = groups.iter().skip(first).flat_map(|group| &group.batches);
        for batch in batches.skip_while(|batch| batch.header().next_offset() <= from) {
            size_bytes += batch.bytes().len();
            let fits = chunk.batches.is_empty() || size_bytes <= max_bytes;
            if batch.header().base_offset >= bound || !fits {
                break;
            }
            chunk.next_offset = batch.header().next_offset();
            chunk.batches.push(batch.clone());
        }
        if chunk.batches.iter().any(|batch| batch.header().is_transactional()) {
            chunk.aborted = kept.aborted_within(from, chunk.next_offset);
        }
        (!chunk.batches.is_empty()).then_some(chunk)
    }

    /// Drops all groups with batches below `end`, because the log has changed there.
    pub(crate) fn drop_below(&self, end: Offset) {
        let mut kept = self.kept.lock();
        let count = kept.groups.partition_point(|group| group.batches[0].header().base_offset < end);
        kept.groups.drain(..count);
        kept.shrink();
    }

    /// Drops the unread groups that the last call has seen. Otherwise partitions with few appends would fill the budget
    /// over days.
    pub(crate) fn maintain(&self) {
        let mut kept = self.kept.lock();
        let newer_bytes = kept.added_bytes - kept.maintained_bytes;
        kept.drop_passed(newer_bytes);
        kept.maintained_bytes = kept.added_bytes;
        kept.lowest_reads = [None, kept.lowest_reads[0]];
    }

    pub(crate) fn clear(&self) {
        self.kept.lock().clear();
    }

    /// Whether the group is kept. The oldest ones are dropped first.
    fn has(&self, id: u64) -> bool {
        self.kept.lock().groups.front().is_some_and(|oldest| oldest.id <= id)
    }

    /// Drops the group, which is the oldest one if it is kept.
    fn drop_group(&self, id: u64) {
        let mut kept = self.kept.lock();
        if kept.groups.pop_front_if(|oldest| oldest.id == id).is_some() {
            kept.shrink();
        }
    }
}

/// What a group of these batches costs.
fn memory_bytes(batches: &[Batch]) -> usize {
    GROUP_OVERHEAD_BYTES + batches.iter().map(|batch| batch.bytes().len() + BATCH_OVERHEAD_BYTES).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use levada_log::{BatchBuilder, NewBatch};
    use levada_model::{Compression, LeaderEpoch, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};

    use super::*;

    fn batch(base: u64, records: u32) -> Batch {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        for _ in 0..records {
            builder.push(Timestamp(1), &Record { value: Some("v".into()), ..Record::default() });
        }
        builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0))
    }

    fn transactional(base: u64) -> Batch {
        let producer = Some((ProducerId(7), ProducerEpoch(0), Sequence(0)));
        let mut builder = BatchBuilder::new(NewBatch { producer, transactional: true, ..NewBatch::default() }, 0);
        builder.push(Timestamp(1), &Record::default());
        builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0))
    }

    fn bases(chunk: Option<ReadChunk>) -> Vec<u64> {
        chunk.map_or(Vec::new(), |chunk| chunk.batches.iter().map(|batch| batch.header().base_offset.0).collect())
    }

    #[test]
    fn a_read_starts_in_the_batch_that_has_the_offset_and_stops_at_the_bound() {
        let tail = Arc::new(TailCache::new(Arc::new(TailCacheBudget::new(1 << 20))));
        tail.push(vec![batch(10, 5), batch(15, 2)], Vec::new());
        tail.push(vec![batch(17, 1)], Vec::new());
        assert_eq!(bases(tail.read(Offset(12), usize::MAX, Offset(100))), [10, 15, 17]);
        assert_eq!(bases(tail.read(Offset(15), usize::MAX, Offset(17))), [15]);
        assert_eq!(bases(tail.read(Offset(16), 1, Offset(100))), [15], "the first one, however large");
        assert_eq!(bases(tail.read(Offset(9), usize::MAX, Offset(100))), [0_u64; 0], "not in the cache");
        assert_eq!(bases(tail.read(Offset(18), usize::MAX, Offset(100))), [0_u64; 0]);
    }

    #[test]
    fn the_oldest_group_of_any_partition_is_dropped() {
        let size = memory_bytes(&[batch(0, 1)]);
        let budget = Arc::new(TailCacheBudget::new(2 * size));
        let idle = Arc::new(TailCache::new(budget.clone()));
        let busy = Arc::new(TailCache::new(budget.clone()));
        idle.push(vec![batch(0, 1)], Vec::new());
        busy.push(vec![batch(0, 1)], Vec::new());
        busy.push(vec![batch(1, 1)], Vec::new());
        assert_eq!(bases(idle.read(Offset(0), 1, Offset(9))), [0_u64; 0], "it was the oldest");
        assert_eq!(bases(busy.read(Offset(0), usize::MAX, Offset(9))), [0, 1]);
        assert_eq!(budget.used_bytes(), 2 * size);
        drop(busy);
        assert_eq!(budget.used_bytes(), 0, "a dropped partition gives its bytes back");
    }

    #[test]
    fn a_partition_keeps_its_newest_groups_and_all_from_the_start_of_a_recent_read() {
        let budget = Arc::new(TailCacheBudget::new(64 << 20));
        let tail = Arc::new(TailCache::new(budget.clone()));
        let size = memory_bytes(&[batch(0, 60)]) as u64;
        let newest = NEWEST_BYTES / size + 1;
        let period = PERIOD_BYTES / size;
        let mut offsets = (0..).step_by(60);
        // Each reader is so many groups behind the end.
        let mut kept_after = |count: u64, lags: &[u64]| {
            for offset in offsets.by_ref().take(count as usize) {
                tail.push(vec![batch(offset, 60)], Vec::new());
                for lag in lags {
                    tail.read(Offset(offset.saturating_sub(60 * lag)), 1, Offset(u64::MAX));
                }
            }
            budget.used_bytes() as u64 / size
        };
        assert_eq!(kept_after(period, &[]), newest);
        let kept = kept_after(5 * period, &[0]);
        assert!((period..=2 * period + 2).contains(&kept), "{kept} for a reader at the end");
        let kept = kept_after(6 * period, &[0, 3 * period]);
        assert!((4 * period..=5 * period + 2).contains(&kept), "{kept}, although its first reads found nothing");
        assert_eq!(kept_after(2 * period + 2, &[]), newest, "two periods have passed without a read");
    }

    #[test]
    fn the_caches_have_no_more_memory_than_they_count_when_the_load_moves() {
        for (value_bytes, compression) in [(10, Compression::None), (10_000, Compression::Lz4)] {
            let budget = Arc::new(TailCacheBudget::new(64 << 10));
            let tails = [(); 8].map(|()| Arc::new(TailCache::new(budget.clone())));
            let record = Record { value: Some(vec![0; value_bytes].into()), ..Record::default() };
            let allocated = allocation_counter::measure(|| {
                for offset in 0..1_600 {
                    let mut builder =
                        BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, value_bytes + 24);
                    builder.push(Timestamp(1), &record);
                    // As the owner's list, which grows.
                    let mut batches = Vec::with_capacity(4);
                    batches.push(
                        builder.finish().expect("it is compressed in memory").stamp(Offset(offset), LeaderEpoch(0)),
                    );
                    tails[offset as usize / 200].push(batches, Vec::new());
                }
            });
            let real = allocated.bytes_current as usize;
            let counted = budget.used_bytes();
            assert!((counted / 2..=counted).contains(&real), "{real} for {counted} with {compression:?}");
        }
    }

    #[test]
    fn a_group_with_compacted_batches_is_dropped() {
        let budget = Arc::new(TailCacheBudget::new(1 << 20));
        let tail = Arc::new(TailCache::new(budget.clone()));
        tail.push(vec![batch(0, 2)], Vec::new());
        tail.push(vec![batch(2, 2), batch(4, 2)], Vec::new());
        tail.push(vec![batch(6, 2)], Vec::new());
        tail.drop_below(Offset(4));
        assert_eq!(bases(tail.read(Offset(0), usize::MAX, Offset(9))), [0_u64; 0]);
        assert_eq!(bases(tail.read(Offset(4), usize::MAX, Offset(9))), [0_u64; 0], "its group began below");
        assert_eq!(bases(tail.read(Offset(6), usize::MAX, Offset(9))), [6]);
        tail.drop_below(Offset(9));
        assert_eq!(budget.used_bytes(), 0);
    }

    fn aborted(first: u64, last: u64) -> AbortedTransaction {
        AbortedTransaction { first_offset: Offset(first), last_offset: Offset(last), producer_id: ProducerId(7) }
    }

    /// The aborted transactions that a read returns; none if the cache lacks the offset.
    fn aborted_in(tail: &TailCache, from: u64, max_bytes: usize) -> Option<Vec<AbortedTransaction>> {
        tail.read(Offset(from), max_bytes, Offset(100)).map(|chunk| chunk.aborted)
    }

    #[test]
    fn an_aborted_transaction_is_known_while_one_of_its_batches_may_be_kept() {
        let one = memory_bytes(&[batch(0, 1)]);
        let tail = Arc::new(TailCache::new(Arc::new(TailCacheBudget::new(4 * one))));
        tail.push(vec![transactional(0)], vec![]);
        tail.push(vec![batch(1, 1)], vec![]);
        tail.push(vec![transactional(2), transactional(3)], vec![aborted(0, 1), aborted(2, 3)]);
        assert_eq!(aborted_in(&tail, 0, usize::MAX), Some(vec![aborted(0, 1), aborted(2, 3)]));
        assert_eq!(aborted_in(&tail, 0, 1), Some(vec![aborted(0, 1)]), "only those of the returned batches");
        assert_eq!(aborted_in(&tail, 1, 1), Some(vec![]), "the batch is not transactional");
        assert_eq!(aborted_in(&tail, 2, 1), Some(vec![aborted(2, 3)]));
        tail.push(vec![batch(4, 1), batch(5, 1)], vec![]);
        assert_eq!(aborted_in(&tail, 1, 1), None, "it was dropped");
        assert_eq!(tail.kept.lock().aborted, [aborted(2, 3)], "no batch of the other is left");
        tail.drop_below(Offset(4));
        assert_eq!(tail.kept.lock().aborted, []);
    }

    #[test]
    fn dropped_groups_leave_the_order() {
        let budget = Arc::new(TailCacheBudget::new(1 << 20));
        let lasting = Arc::new(TailCache::new(budget.clone()));
        lasting.push(vec![batch(0, 1)], Vec::new());
        for _ in 0..3 * ORDER_MIN {
            Arc::new(TailCache::new(budget.clone())).push(vec![batch(0, 1)], Vec::new());
        }
        assert!(budget.order.lock().groups.len() <= ORDER_MIN);
        assert_eq!(bases(lasting.read(Offset(0), 1, Offset(9))), [0]);
    }

    #[test]
    fn maintenance_drops_the_groups_that_are_neither_new_nor_read() {
        let size = memory_bytes(&[batch(0, 1)]);
        let budget = Arc::new(TailCacheBudget::new(usize::MAX));
        let tail = Arc::new(TailCache::new(budget.clone()));
        (0..3).for_each(|offset| tail.push(vec![batch(offset, 1)], Vec::new()));
        tail.maintain();
        assert_eq!(bases(tail.read(Offset(1), usize::MAX, Offset(9))), [1, 2]);
        for groups in [2, 2, 0] {
            tail.maintain();
            assert_eq!(budget.used_bytes(), groups * size);
        }
    }

    #[test]
    fn a_group_that_is_too_large_leaves_no_gap() {
        let size = memory_bytes(&[batch(0, 1)]);
        let budget = Arc::new(TailCacheBudget::new(2 * size));
        let tail = Arc::new(TailCache::new(budget.clone()));
        tail.push(vec![batch(0, 1)], Vec::new());
        tail.push(vec![batch(1, 1), batch(2, 1), batch(3, 1)], Vec::new());
        assert_eq!(budget.used_bytes(), 0);
        tail.push(vec![batch(4, 1)], Vec::new());
        assert_eq!(bases(tail.read(Offset(0), usize::MAX, Offset(9))), [0_u64; 0]);
        assert_eq!(bases(tail.read(Offset(4), usize::MAX, Offset(9))), [4]);
    }
}

//! The subscription of one viewer to a feed. It has no position: with each call, the viewer says where it is.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use levada_api::RowKindWord;
use levada_engine::Fetched;
use levada_extension::{CallBatch, CallSection};
use levada_model::{Backoff, Offset, PartitionIndex, Principal, TopicId};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::RoutingTerm;
use parking_lot::MutexGuard;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::router::{Router, SubscriptionId};
use super::tail::{FedRead, Positions, Tail};
use super::{Feed, SUBSCRIPTIONS_MIN, State};
use crate::reader::batch_bytes;

/// The number of keys that a viewer changes at once, before it lets the others use the feed.
const KEYS_AT_ONCE: usize = 1 << 10;
/// The waits until this node has the schemas of some records.
const SCHEMA_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// A viewer of a topic, until this is dropped.
pub struct FeedSubscription {
    feed: Arc<Feed>,
    id: SubscriptionId,
    kind: SubscriptionKind,
    taken_at: Instant,
}

/// What a feed has for a viewer that keeps up. With the first two, the viewer is woken for the next read.
pub enum FeedNews<T> {
    /// The viewer has all reads.
    Nothing,
    /// What the viewer has taken from the only read that it lacked.
    Taken(T),
    /// The viewer must use [`FeedSubscription::reads_after`].
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SubscriptionKind {
    Unrouted,
    RoutedStream,
    RoutedTable,
}

/// The methods for all viewers.
impl FeedSubscription {
    pub(super) fn new(feed: &Arc<Feed>, term: Option<&RoutingTerm>, who: &Principal, woken: &Arc<Notify>) -> Self {
        let mut state = feed.state.lock();
        state.subscription_count += 1;
        state.last_subscription += 1;
        let id = state.last_subscription;
        let kind = match term {
            Some(term) if let Some(router) = router_for(feed, &mut state, term, who) => {
                router.add(id, &term.values, who, woken);
                match term.column.row().kind {
                    RowKindWord::Stream => SubscriptionKind::RoutedStream,
                    RowKindWord::Table => SubscriptionKind::RoutedTable,
                }
            }
            _ => {
                state.unrouted.add(id, who, woken);
                SubscriptionKind::Unrouted
            }
        };
        Self { feed: feed.clone(), id, kind, taken_at: Instant::now() }
    }

    /// The topic of the subscription.
    pub fn topic_id(&self) -> TopicId {
        self.feed.topic.id()
    }

    /// Whether the topic has further subscriptions on this node.
    pub fn has_other_viewers(&self) -> bool {
        self.feed.state.lock().subscription_count > 1
    }

    /// The oldest reads after these positions, up to about `max_bytes`, each with its first offset that counts. If
    /// there are none, the viewer is woken for the next one. The positions must be in the order of their partitions.
    ///
    /// None if the viewer must read the log itself. A read that is older than the subscription is not given, because a
    /// schema may have changed.
    pub fn reads_after(
        &self,
        positions: &[(PartitionIndex, Offset)],
        max_bytes: usize,
    ) -> Option<Vec<(Arc<FedRead>, Offset)>> {
        let mut reads = Vec::new();
        let mut bytes = 0;
        let state = self.feed.state.lock();
        for (read, next) in state.tail.as_ref()?.reads_after(positions)? {
            let is_first_batch = reads.is_empty() && read.fetched().batches.len() == 1;
            if read.read_at < self.taken_at || (bytes + read.stored_bytes() > max_bytes && !is_first_batch) {
                if reads.is_empty() {
                    return None;
                }
                break;
            }
            bytes += read.stored_bytes();
            reads.push((read.clone(), next.max(read.fetched().from)));
        }
        Some(reads)
    }

    /// The common case of [`reads_after`](Self::reads_after), without an allocation: exactly one whole read follows the
    /// positions. `take` gets that read while the feed is locked. If it returns something, the read is
    /// [counted](Self::count_read).
    pub fn take_news<T>(
        &self,
        positions: &[(PartitionIndex, Offset)],
        take: impl FnOnce(&FedRead) -> Option<T>,
    ) -> FeedNews<T> {
        let state = self.feed.state.lock();
        let Some(mut reads) = state.tail.as_ref().and_then(|tail| tail.reads_after(positions)) else {
            return FeedNews::Other;
        };
        let Some((read, next)) = reads.next() else { return FeedNews::Nothing };
        if next != read.fetched().from || read.read_at < self.taken_at || reads.next().is_some() {
            return FeedNews::Other;
        }
        let Some(taken) = take(read) else { return FeedNews::Other };
        self.count_read(read.fetched());
        FeedNews::Taken(taken)
    }

    /// Counts the memory of something that the viewer has added to the [forms](FedRead::forms) of a read.
    pub fn count_form(&self, read: &Arc<FedRead>, bytes: usize) {
        if let Some(tail) = &mut self.feed.state.lock().tail {
            tail.count_bytes(read, bytes);
            tail.trim(self.feed.bytes_max());
        }
    }

    /// Counts records that the viewer has taken. The metrics count each viewer, as if it had read the log.
    pub fn count_read(&self, fetched: &Fetched) {
        let headers = fetched.batches.iter().map(|batch| batch.header()).filter(|header| !header.is_control());
        let records: u64 = headers.clone().map(|header| u64::from(header.record_count)).sum();
        self.count(records.min(fetched.next_offset.0 - fetched.from.0), headers.map(|header| header.size_bytes).sum());
    }

    fn count(&self, records: u64, bytes: usize) {
        if bytes > 0 {
            self.feed.topic.records_read().add(records);
            self.feed.topic.bytes_read().add(bytes as u64);
        }
    }
}

/// The methods for queries.
impl FeedSubscription {
    pub(crate) fn is_routed(&self) -> bool {
        self.kind != SubscriptionKind::Unrouted
    }

    /// Moves the positions past the offsets that cannot change the query's rows. Returns how far the feed has read each
    /// of these partitions; the viewer is then woken for the next record that it gets. None if the viewer must watch
    /// the log itself.
    pub(crate) fn skip(&self, positions: &mut Positions) -> Option<Vec<Offset>> {
        let State { tail, routers, .. } = &mut *self.feed.state.lock();
        let is_fed = match self.router(routers) {
            Some(router) => router.skip(self.id, tail.as_ref(), positions),
            None => tail.as_ref()?.reads_after(positions).is_some(),
        };
        let tail = tail.as_ref()?;
        (is_fed && tail.has_partitions_of(positions)).then(|| tail.ends().map(|(_, end)| end).collect())
    }

    /// The first records in some offsets that the query must see, with the offset after them. None if it must read the
    /// log itself.
    pub(crate) fn read(
        &self,
        partition: PartitionIndex,
        offsets: Range<Offset>,
        size: ReadSize,
    ) -> Option<(CallBatch, Offset)> {
        let mut batch = CallBatch { moment: self.feed.engine.moment(None), sections: Vec::new() };
        let mut state = self.feed.state.lock();
        let State { tail, routers, .. } = &mut *state;
        let tail = tail.as_ref()?;
        let next = match self.router(routers) {
            Some(router) => {
                let (records, next) = router.take(self.id, tail, partition, offsets, size)?;
                drop(state);
                if !records.is_empty() {
                    batch.sections.push(CallSection::at_offsets(self.feed.topic.name().clone(), partition, &records));
                }
                next
            }
            None => add_whole_reads(tail, partition, offsets, size, &mut batch)?,
        };
        self.count(batch.record_count() as u64, batch_bytes(&batch));
        Some((batch, next))
    }

    /// Notes records of one partition that the query has read itself, so that later changes of its rows reach it.
    pub(crate) async fn note_read(&self, who: &Principal, batch: &CallBatch) {
        let (SubscriptionKind::RoutedTable, Some(first)) = (self.kind, batch.sections.first()) else { return };
        let reader = self.router(&mut self.feed.state.lock().routers).map(|router| router.reader.clone());
        let Some(reader) = reader else { return };
        // The query has passed these records, so it cannot try again itself.
        let mut backoff = SCHEMA_BACKOFF;
        let routes = loop {
            match reader.read(who, batch).await {
                Ok(routes) => break routes,
                Err(_) => sleep_until(Instant::now() + backoff.next_wait()).await,
            }
        };
        for some in routes.chunks(KEYS_AT_ONCE) {
            if let Some(router) = self.router(&mut self.feed.state.lock().routers) {
                router.note_read(self.id, first.partition, some);
            }
        }
    }

    /// Estimates the memory that the feed needs for the query's rows.
    pub(crate) fn memory_bytes(&self) -> usize {
        if self.kind != SubscriptionKind::RoutedTable {
            return 0;
        }
        self.router(&mut self.feed.state.lock().routers).map_or(0, |router| router.memory_bytes(self.id))
    }

    fn router<'a>(&self, routers: &'a mut [Router]) -> Option<&'a mut Router> {
        if !self.is_routed() {
            return None;
        }
        match routers {
            [only] => Some(only),
            _ => routers.iter_mut().find(|router| router.has(self.id)),
        }
    }
}

impl Drop for FeedSubscription {
    fn drop(&mut self) {
        let mut state = self.feed.state.lock();
        while self.router(&mut state.routers).is_some_and(|router| !router.remove(self.id, KEYS_AT_ONCE)) {
            MutexGuard::bump(&mut state);
        }
        state.routers.retain(|router| !router.is_empty());
        state.unrouted.remove(self.id);
        state.subscription_count -= 1;
        if state.subscription_count < SUBSCRIPTIONS_MIN {
            self.feed.woken.notify_one();
        }
    }
}

/// The router for the column of a term. None if that would be a column too many, for the feed or for the principal.
fn router_for<'a>(feed: &Feed, state: &'a mut State, term: &RoutingTerm, who: &Principal) -> Option<&'a mut Router> {
    if let Some(known) = state.routers.iter().position(|router| *router.reader.column() == term.column) {
        return state.routers.get_mut(known);
    }
    let permit = feed.columns.try_take(who).ok()?;
    state.routers.push(Router::new(RouteReader::new(&feed.engine, feed.topic.name(), &term.column), permit));
    state.routers.last_mut()
}

/// Adds the first reads that are within the offsets and the size. Returns the offset after them; none if there is no
/// such read.
fn add_whole_reads(
    tail: &Tail,
    partition: PartitionIndex,
    offsets: Range<Offset>,
    size: ReadSize,
    batch: &mut CallBatch,
) -> Option<Offset> {
    let mut next = offsets.start;
    let mut records = 0;
    let mut bytes = 0;
    for read in tail.reads_from(partition, next)? {
        let is_within = read.fetched().from == next && read.fetched().next_offset <= offsets.end;
        let Some(mut more) = read.batch(batch.moment) else { break };
        bytes += batch_bytes(&more);
        if !is_within || records >= size.records || bytes > size.bytes {
            break;
        }
        records += more.record_count();
        batch.sections.append(&mut more.sections);
        next = read.fetched().next_offset;
    }
    (next > offsets.start).then_some(next)
}

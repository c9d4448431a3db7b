//! The feeds of a node. A *feed* is one task that reads the end of a topic for all its viewers: event streams,
//! WebSockets and push queries. It keeps its last reads (`tail`), and wakes the viewers that get them (`router`,
//! `unrouted`). Each viewer has a [`FeedSubscription`].
//!
//! A feed only saves work. A viewer keeps its own positions, and reads the log itself whenever its subscription has no
//! answer. So errors, gaps, permissions and quotas are not here. A feed that meets anything unusual forgets its reads,
//! and begins again at the end of the topic.

mod router;
mod subscription;
mod tail;
mod unrouted;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use levada_engine::{EngineHandle, Fetched, Isolation, PartitionHandle, PermitPool, Topic, refresh_marks};
use levada_model::limits::FEED_COLUMNS_MAX;
use levada_model::{MemoryBudget, Offset, Principal, TopicId};
use levada_sql::{RoutingColumn, RoutingTerm};
use levada_threads::{WeakMap, core_count, spawn_task};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use router::{Router, SubscriptionId};
use tail::Tail;
use unrouted::{UnroutedSubscriptions, WakeBudget};

pub use subscription::{FeedNews, FeedSubscription};
pub use tail::FedRead;

/// Stored bytes of one read. It has whole batches, and one at least.
const READ_BYTES: usize = 64 << 10;
/// How often a feed without records drops its old reads, and checks its partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after a missing leader, or after full memory for reads.
const RETRY_WAIT: Duration = Duration::from_millis(50);
/// A viewer that is alone reads the log itself, because it has nothing to share.
const SUBSCRIPTIONS_MIN: usize = 2;

/// The feeds of all topics that have viewers.
pub struct Feeds {
    engine: EngineHandle,
    feeds: WeakMap<TopicId, Feed>,
    /// The number of feeds that have a task. Each gets an equal part of the memory.
    running: Arc<AtomicUsize>,
    wakes: Arc<WakeBudget>,
}

/// The feed of one topic. Its subscriptions and its task keep it.
struct Feed {
    engine: EngineHandle,
    topic: Arc<Topic>,
    running: Arc<AtomicUsize>,
    wakes: Arc<WakeBudget>,
    /// One permit for each router, because each computes its column for all records.
    columns: PermitPool,
    /// Wakes the task.
    woken: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last reads, or `None` while the feed does not read.
    tail: Option<Tail>,
    unrouted: UnroutedSubscriptions,
    routers: Vec<Router>,
    subscription_count: usize,
    last_subscription: SubscriptionId,
    has_task: bool,
}

/// Why a pass over the partitions has not reached their ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Interruption {
    /// A retry can succeed.
    Busy,
    /// A partition has more records.
    HasMore,
    /// The tail cannot be continued.
    Broken,
}

impl Feeds {
    pub(crate) fn new(engine: EngineHandle) -> Self {
        Self {
            engine,
            feeds: WeakMap::default(),
            running: Arc::default(),
            wakes: Arc::new(WakeBudget::new(core_count())),
        }
    }

    /// A subscription that gets all committed records of a topic; none if the topic was deleted. `woken` is notified
    /// when the subscription has news.
    pub fn subscribe(&self, topic: TopicId, who: &Principal, woken: &Arc<Notify>) -> Option<FeedSubscription> {
        Some(self.subscribe_routed(&self.engine.topic_by_id(topic)?, None, who, woken))
    }

    /// Subscribes a query. With a term, the subscription skips the records that cannot change the query's rows.
    pub(crate) fn subscribe_routed(
        &self,
        topic: &Arc<Topic>,
        term: Option<&RoutingTerm>,
        who: &Principal,
        woken: &Arc<Notify>,
    ) -> FeedSubscription {
        let feed = self.feed_of(topic);
        let subscription = FeedSubscription::new(&feed, term, who, woken);
        let mut state = feed.state.lock();
        if state.subscription_count >= SUBSCRIPTIONS_MIN && !std::mem::replace(&mut state.has_task, true) {
            spawn_task(&Handle::current(), feed.clone().run());
        }
        subscription
    }

    /// Whether a new subscription of this principal would be routed by a column.
    pub(crate) fn has_room_for(&self, topic: TopicId, column: &RoutingColumn, who: &Principal) -> bool {
        let Some(feed) = self.feeds.find(&topic) else { return true };
        // A new subscription takes its permit under this lock too, so it never finds the permit that is tried here in
        // use.
        let state = feed.state.lock();
        state.routers.iter().any(|router| router.reader.column() == column) || feed.columns.try_take(who).is_ok()
    }

    fn feed_of(&self, topic: &Arc<Topic>) -> Arc<Feed> {
        self.feeds.get_or_insert_with(topic.id(), || Feed {
            engine: self.engine.clone(),
            topic: topic.clone(),
            running: self.running.clone(),
            wakes: self.wakes.clone(),
            columns: PermitPool::new(FEED_COLUMNS_MAX, "routing columns of the topic"),
            woken: Arc::default(),
            state: Mutex::default(),
        })
    }
}

impl Feed {
    async fn run(self: Arc<Self>) {
        self.running.fetch_add(1, Ordering::Relaxed);
        loop {
            let lists = [self.topic.watchers(), self.topic.readers()];
            let _waiters = lists.map(|list| list.register(Isolation::ReadCommitted, Offset(0), &self.woken));
            if !self.keeps_task() {
                break;
            }
            let wait = match self.read_partitions().await {
                Ok(()) => CHECK_INTERVAL,
                Err(Interruption::Busy) => RETRY_WAIT,
                Err(Interruption::HasMore) => {
                    // The viewers take the last reads first.
                    yield_now().await;
                    continue;
                }
                Err(Interruption::Broken) => {
                    self.state.lock().close(&self.topic);
                    RETRY_WAIT
                }
            };
            let until = self.wake_unrouted().into_iter().fold(Instant::now() + wait, Instant::min);
            let _ = timeout_at(until, self.woken.notified()).await;
        }
        self.running.fetch_sub(1, Ordering::Relaxed);
    }

    /// Wakes the viewers of all records if reads wait for them. During their pause, it returns the end of that pause.
    fn wake_unrouted(&self) -> Option<Instant> {
        let mut state = self.state.lock();
        let woken = state.unrouted.take_due(&self.wakes);
        let due_at = state.unrouted.due_at();
        drop(state);
        woken.iter().for_each(|viewer| viewer.notify_one());
        due_at
    }

    /// Returns whether the task continues. Otherwise the viewers read the log themselves from now on.
    fn keeps_task(&self) -> bool {
        let is_gone = self.engine.is_closing() || self.topic.is_deleted();
        let mut state = self.state.lock();
        state.has_task = state.subscription_count >= SUBSCRIPTIONS_MIN && !is_gone;
        if !state.has_task {
            state.close(&self.topic);
        }
        state.has_task
    }

    /// Reads each partition that has new records once.
    async fn read_partitions(&self) -> Result<(), Interruption> {
        if self.state.lock().tail.is_none() {
            self.open().await?;
        }
        let mut interruption: Option<Interruption> = None;
        for (partition, end) in self.ends_with_news()? {
            match self.read_partition(partition, end).await {
                Err(Interruption::Broken) => return Err(Interruption::Broken),
                read => interruption = interruption.max(read.err()),
            }
        }
        interruption.map_or(Ok(()), Err)
    }

    /// Begins a tail at the present ends.
    async fn open(&self) -> Result<(), Interruption> {
        let topic = self.topic.state_full();
        if !topic.partitions().all(|partition| partition.is_available()) {
            return Err(Interruption::Busy);
        }
        refresh_marks(topic.partitions()).await.map_err(|_| Interruption::Busy)?;
        self.state.lock().tail = Some(Tail::new(&topic));
        Ok(())
    }

    fn ends_with_news(&self) -> Result<Vec<(Arc<PartitionHandle>, Offset)>, Interruption> {
        let topic = self.topic.state();
        let mut state = self.state.lock();
        let Some(tail) = state.tail.as_mut().filter(|tail| tail.is_intact(&topic)) else {
            return Err(Interruption::Broken);
        };
        tail.trim(self.bytes_max());
        let has_new_partitions = tail.add_partitions(&topic);
        let ends = tail.ends_with_news();
        if has_new_partitions {
            state.wake_all();
        }
        Ok(ends)
    }

    async fn read_partition(&self, partition: Arc<PartitionHandle>, next: Offset) -> Result<(), Interruption> {
        // A missing leader must not delay the other partitions.
        let read = self.engine.read(&self.topic, &partition, next, usize::MAX, READ_BYTES);
        let fetched = match partition.unless_stalled(next, Isolation::ReadCommitted, read).await {
            // Compaction may have dropped a tombstone, and only each viewer knows whether it has the row.
            Some(Ok(fetched)) if fetched.gaps.is_empty() && partition.dropped_end() <= next => fetched,
            Some(Err(error)) if error.is_busy() => return Err(Interruption::Busy),
            Some(_) => return Err(Interruption::Broken),
            None => return Err(Interruption::Busy),
        };
        if fetched.next_offset <= next {
            return Err(Interruption::Busy);
        }
        let has_more = fetched.next_offset < fetched.last_stable_offset;
        let read = self.prepare(fetched).await?;
        let woken = self.state.lock().push(read, self.bytes_max(), &self.wakes);
        woken.iter().for_each(|viewer| viewer.notify_one());
        if has_more { Err(Interruption::HasMore) } else { Ok(()) }
    }

    /// Unpacks the records, and computes each routing column once.
    async fn prepare(&self, fetched: Fetched) -> Result<FedRead, Interruption> {
        let principal = self.state.lock().principal().cloned().ok_or(Interruption::Busy)?;
        let mut read = FedRead::unpack(&principal, self.topic.name(), fetched).await;
        let readers: Vec<_> = self
            .state
            .lock()
            .routers
            .iter()
            .map(|router| (router.reader.clone(), router.principal().clone()))
            .collect();
        let Some(batch) = read.batch(self.engine.moment(None)) else { return Ok(read) };
        for (reader, principal) in readers {
            let routes = reader.read(&principal, &batch).await.map_err(|_| Interruption::Busy)?;
            read.add_routes(reader.column(), routes);
        }
        Ok(read)
    }

    fn bytes_max(&self) -> usize {
        MemoryBudget::Feeds.bytes() / self.running.load(Ordering::Relaxed).max(1)
    }
}

impl State {
    /// The viewer for whom the feed unpacks its reads. None if the last one has just left.
    fn principal(&self) -> Option<&Principal> {
        self.unrouted.principal().or_else(|| self.routers.first().map(Router::principal))
    }

    /// Adds a read to the tail. Returns what wakes the viewers that get it; they should not find the state locked.
    fn push(&mut self, read: FedRead, bytes_max: usize, wakes: &WakeBudget) -> Vec<Arc<Notify>> {
        let tail = self.tail.as_mut().expect("only the task removes the tail");
        self.unrouted.note_read(read.memory_bytes(), bytes_max);
        let mut woken = self.unrouted.take_due(wakes);
        self.routers.iter_mut().for_each(|router| router.route(&read, tail, &mut woken));
        tail.push(read);
        tail.trim(bytes_max);
        woken
    }

    /// Drops the tail. Each viewer then reads the log itself, and so finds what has happened.
    fn close(&mut self, topic: &Topic) {
        let Some(mut tail) = self.tail.take() else { return };
        tail.remove_dropped_partitions(&topic.state());
        self.routers.iter_mut().for_each(|router| router.leave_all(&tail));
        self.wake_all();
    }

    fn wake_all(&self) {
        let routed = self.routers.iter().flat_map(Router::viewers);
        self.unrouted.viewers().chain(routed).for_each(|viewer| viewer.notify_one());
    }
}

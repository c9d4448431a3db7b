//! The reader of an event stream or a subscription. It takes its records from the [feeds](Feeds) of its topics while
//! these have them, and otherwise reads the logs itself. Its positions are the same either way, so it can change with
//! each read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::{Rendering, ValueForm};
use levada_engine::{Engine, FetchError, Fetched, Isolation, Positions, TopicPart, TopicsReader};
use levada_model::limits::READ_BYTES_FREE;
use levada_model::{Denied, HeldBytes, ModuleRef, Offset, Operation, PartitionIndex, Principal, Resource, TopicName};
use levada_queries::{FedRead, FeedNews, FeedSubscription, Feeds};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::record_texts::{Events, ReadTexts, RecordObjects, ReplayTexts, TextRead, run_writing};

/// How long a read that must not wait for new records waits for a feed that is behind.
const FEED_WAIT: Duration = Duration::from_millis(100);

/// Reads of so few stored bytes do not count as memory for reads.
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;

/// Reads whole topics.
pub(crate) struct FedReader {
    /// Has the positions.
    pub(crate) log: TopicsReader,
    pub(crate) permissions: ReadPermissions,
    /// One for each topic; none with a filter, or for uncommitted records.
    subscriptions: Vec<FeedSubscription>,
    woken: Arc<Notify>,
}

/// A read of one partition, with at least a record or a gap.
pub(crate) struct ReadPart {
    /// The index of the topic in the request.
    pub(crate) topic: usize,
    pub(crate) fetched: Fetched,
    /// The feed's read, of which it has all or the last records.
    shared: Option<Arc<FedRead>>,
}

/// A large text on its way to a connection.
struct HeldText {
    text: Bytes,
    _memory: HeldBytes,
}

impl AsRef<[u8]> for HeldText {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

/// The client of a stream, and what it reads.
///
/// The engine checks the same with each read. A stream also checks it while it does not read: while it has no credit,
/// is paused by a quota, or still has records of its last read.
#[derive(Clone)]
pub(crate) struct ReadPermissions {
    pub(crate) engine: Engine,
    pub(crate) who: Principal,
    pub(crate) topics: Vec<TopicName>,
    pub(crate) filter: Option<ModuleRef>,
}

impl ReadPermissions {
    /// Checks that the client may still read.
    ///
    /// # Errors
    /// When it has lost a permission, or its credential is no longer valid.
    pub(crate) fn check(&self) -> Result<(), Denied> {
        let filter = self.filter.iter().map(|filter| Resource::Module(&filter.name));
        let mut resources = self.topics.iter().map(Resource::Topic).chain(filter);
        resources.try_for_each(|resource| self.engine.authorize(&self.who, Operation::Read, resource))
    }

    /// Returns when the client may not read any more.
    pub(crate) async fn lost(self) -> Denied {
        self.engine.until_denied(&self.who, &|| self.check()).await
    }
}

impl FedReader {
    /// The reader and the permissions must have the same topics and filter.
    pub(crate) fn new(log: TopicsReader, permissions: ReadPermissions, isolation: Isolation, feeds: &Feeds) -> Self {
        debug_assert_eq!(log.positions().len(), permissions.topics.len(), "both have the same topics");
        let woken = Arc::default();
        let mut subscriptions = None;
        if isolation == Isolation::ReadCommitted && permissions.filter.is_none() {
            subscriptions = log
                .positions()
                .iter()
                .map(|positions| feeds.subscribe(positions.topic_id, &permissions.who, &woken))
                .collect();
        }
        Self { log, permissions, subscriptions: subscriptions.unwrap_or_default(), woken }
    }

    /// Reads like [`TopicsReader::next`], but a feed's read has any number of records. While the reader waits for a
    /// feed, it does not notice a lost permission.
    pub(crate) async fn next(
        &mut self,
        max_records: usize,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Vec<ReadPart>, FetchError> {
        let began = Instant::now();
        while let Some(parts) = self.take(max_bytes) {
            if !parts.is_empty() {
                self.permissions.check()?;
                return Ok(parts);
            }
            if wait.is_zero() && self.log.lag() == 0 {
                return Ok(parts);
            }
            let longest = if wait.is_zero() { FEED_WAIT } else { wait };
            match timeout(longest.saturating_sub(began.elapsed()), self.woken.notified()).await {
                Ok(()) => (),
                Err(_) if wait.is_zero() => break,
                Err(_) => return Ok(parts),
            }
        }
        let wait = if wait == Duration::MAX { wait } else { wait.saturating_sub(began.elapsed()) };
        let parts = self.log.next(max_records, max_bytes, wait).await?;
        Ok(parts.into_iter().map(|TopicPart { topic, fetched }| ReadPart { topic, fetched, shared: None }).collect())
    }

    /// The objects of a part's records, if other subscriptions share them and the memory for reads allows it.
    pub(crate) async fn objects(
        &self,
        part: &ReadPart,
        form: ValueForm,
        replays: &Arc<ReplayTexts>,
    ) -> Option<TextRead> {
        let ReadPart { topic, fetched, shared } = part;
        let objects = match shared {
            Some(read) => self.objects_of_feed(*topic, read, form).await?,
            None if fetched.gaps.is_empty()
                && self.subscriptions.get(*topic).is_some_and(FeedSubscription::has_other_viewers) =>
            {
                let topic = (self.subscriptions[*topic].topic_id(), &self.permissions.topics[*topic]);
                replays.objects(&self.permissions.who, topic, fetched, form).await?
            }
            None => return None,
        };
        let memory = self.hold(objects.memory_bytes())?;
        Some(TextRead::new(objects, fetched, memory))
    }

    /// The events of a part's records, if other streams share them. The first stream writes them for all, with its
    /// positions.
    pub(crate) async fn events(
        &self,
        part: &ReadPart,
        before: &Positions,
        rendering: Rendering,
        write: fn(Fetched, Positions, Rendering) -> Option<Events>,
    ) -> Option<Bytes> {
        let read = part.shared.as_ref().filter(|read| read.fetched().from == part.fetched.from)?;
        let events = read.forms::<ReadTexts>().events[rendering.form as usize].get_or_init(|| {
            Box::pin(async move {
                let before = before.clone();
                let events = run_writing(&self.permissions.who, read.fetched(), move |fetched| {
                    write(fetched, before, rendering)
                })
                .await?;
                self.subscriptions[part.topic].count_form(read, events.text.len());
                Some(events)
            })
        });
        let text = events.await.as_ref().filter(|events| events.before == *before)?.text.clone();
        if text.len() <= READ_BYTES_FREE {
            return Some(text);
        }
        Some(Bytes::from_owner(HeldText { _memory: self.hold(text.len())?, text }))
    }

    /// Returns the events that another stream has written, and the position after them, if this stream has one topic
    /// and is one small read behind. The positions of the reader do not move.
    pub(super) fn written_events(
        &self,
        before: &Positions,
        form: ValueForm,
        max_bytes: usize,
    ) -> FeedNews<(Bytes, PartitionIndex, Offset)> {
        let [subscription] = &self.subscriptions[..] else { return FeedNews::Other };
        subscription.take_news(&before.next, |read| {
            let events = read.forms::<ReadTexts>().events[form as usize].get()?.as_ref()?;
            let fits = events.before == *before && events.text.len() <= max_bytes.min(UNCOUNTED_BYTES_MAX);
            fits.then(|| (events.text.clone(), read.fetched().partition, read.fetched().next_offset))
        })
    }

    /// Returns when a feed may have news.
    pub(super) async fn woken(&self) {
        self.woken.notified().await;
    }

    /// The first subscription writes the objects of a feed's read for all.
    async fn objects_of_feed(&self, topic: usize, read: &Arc<FedRead>, form: ValueForm) -> Option<Arc<RecordObjects>> {
        let objects = read.forms::<ReadTexts>().objects[form as usize].get_or_init(|| {
            Box::pin(async move {
                let name = self.permissions.topics[topic].clone();
                let objects = run_writing(&self.permissions.who, read.fetched(), move |fetched| {
                    RecordObjects::write(fetched, &name, form)
                })
                .await?;
                self.subscriptions[topic].count_form(read, objects.memory_bytes());
                Some(Arc::new(objects))
            })
        });
        objects.await.clone()
    }

    /// Counts bytes as memory for the client's reads; none if that is full. A client that stalls keeps what the feed
    /// has dropped.
    fn hold(&self, bytes: usize) -> Option<HeldBytes> {
        let mut held = self.log.memory().join();
        held.set(bytes).then_some(held)
    }

    /// The reads of the feeds after the positions, which then follow these reads. None if it must read the logs itself.
    fn take(&mut self, max_bytes: usize) -> Option<Vec<ReadPart>> {
        if self.subscriptions.is_empty() {
            return None;
        }
        let ReadPermissions { engine, who, .. } = &self.permissions;
        let bytes_of_topic = engine.meter(who).limit_read(max_bytes) / self.subscriptions.len();
        let mut reads = Vec::new();
        for (topic, (subscription, positions)) in self.subscriptions.iter().zip(self.log.positions()).enumerate() {
            let of_topic = subscription.reads_after(&positions.next, bytes_of_topic)?;
            reads.extend(of_topic.into_iter().map(|(read, from)| (topic, read, from)));
        }
        if reads.is_empty() {
            return Some(Vec::new());
        }
        let bytes: usize = reads.iter().map(|(_, read, _)| read.stored_bytes()).sum();
        // All subscribers would count the same few bytes, in one counter.
        let held = if bytes > UNCOUNTED_BYTES_MAX { Some(Arc::new(self.hold(bytes)?)) } else { None };
        let mut parts = Vec::with_capacity(reads.len());
        for (topic, read, from) in reads {
            let mut fetched = Fetched { from, held: held.clone(), ..read.fetched().clone() };
            fetched.batches.retain(|batch| batch.header().next_offset() > from);
            self.log.pass(topic, fetched.partition, fetched.next_offset);
            if !fetched.is_empty() {
                self.subscriptions[topic].count_read(&fetched);
                parts.push(ReadPart { topic, fetched, shared: Some(read) });
            }
        }
        // Only markers or aborted records were passed, and more may follow without a notification.
        if parts.is_empty() {
            self.woken.notify_one();
        }
        Some(parts)
    }
}

//! Readers of whole topics, with a position in every partition. Cursors, event streams and subscriptions use them.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine_errors::FetchError;
use levada_metadata::StartPosition;
use levada_model::{
    ByteBudget, CollectTree, Denied, Offset, Operation, PartitionIndex, Principal, Resource, TopicId, TopicName,
};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_threads::boxed;
use levada_topic_catalog::{Topic, refresh_marks};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::fetched::Fetched;
use super::filter::RecordFilter;
use super::partition_set::PartitionSet;
use super::{BUSY_BACKOFF, Deadline};

/// The wait of a patient reader before it returns without records, because the filter is busy.
const PATIENT_WAIT: Duration = Duration::from_millis(500);

/// A position in every partition of a topic, as in a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Positions {
    pub topic_id: TopicId,
    /// Next offset to read, by partition.
    pub next: Vec<(PartitionIndex, Offset)>,
}

/// Where a reader of a whole topic begins.
#[derive(Clone, Debug)]
pub enum TopicStart {
    /// Starts at this position in every partition.
    From(StartPosition),
    /// Where an earlier reader stopped. Newer partitions begin at their start, and dropped ones are left out.
    Positions(Positions),
}

/// Where a reader of several topics begins.
#[derive(Clone, Debug)]
pub enum TopicsStart {
    /// Starts at this position in every partition.
    From(StartPosition),
    /// Where an earlier reader stopped. Topics without positions begin at their start; positions of other topics are
    /// refused.
    Positions(Vec<Positions>),
    /// The reader starts at these offsets. Partitions that are not named begin at their start.
    Places(Vec<(TopicName, PartitionIndex, Offset)>),
}

/// A read of one partition of several topics.
#[derive(Clone, Debug)]
pub struct TopicPart {
    /// The index of the topic in the request.
    pub topic: usize,
    /// The read, with at least a record or a gap.
    pub fetched: Fetched,
}

/// Reads a whole topic, partition by partition in turn; sees partitions that are added.
pub struct TopicReader(TopicsReader);

/// Reads several whole topics, as [`TopicReader`] reads one.
pub struct TopicsReader {
    context: Arc<Context>,
    who: Principal,
    /// The topics, in the order of the request.
    topics: Vec<Arc<Topic>>,
    set: PartitionSet,
    woken: Arc<Notify>,
    is_patient: bool,
}

impl TopicsStart {
    /// Removes and returns the start of one topic.
    fn take_start(&mut self, topic: &Topic) -> Result<TopicStart, FetchError> {
        Ok(match self {
            Self::From(from) => TopicStart::From(*from),
            Self::Positions(left) => match left.iter().position(|positions| positions.topic_id == topic.id()) {
                Some(at) => TopicStart::Positions(left.swap_remove(at)),
                None => TopicStart::From(StartPosition::Earliest),
            },
            Self::Places(offsets) => {
                let state = topic.state_full();
                let named = offsets.iter().filter(|(name, ..)| name == topic.name());
                let next: Vec<_> = named.map(|(_, partition, offset)| (*partition, *offset)).collect();
                if let Some((partition, _)) = next.iter().find(|(partition, _)| state.partition(*partition).is_none()) {
                    return Err(FetchError::NoPartition { topic: topic.name().clone(), partition: *partition });
                }
                TopicStart::Positions(Positions { topic_id: topic.id(), next })
            }
        })
    }
}

impl TopicReader {
    /// A reader of all partitions of a topic.
    #[boxed]
    pub async fn new(
        context: &Arc<Context>,
        who: &Principal,
        topic: Arc<Topic>,
        start: TopicStart,
        isolation: Isolation,
    ) -> Result<Self, FetchError> {
        let mut reader = TopicsReader::empty(context, who, isolation);
        reader.add(context, topic, start).await?;
        Ok(Self(reader))
    }

    /// Adds a filter to the reader. Positions move over records that do not pass.
    #[must_use]
    pub fn filtered(self, filter: RecordFilter) -> Self {
        Self(self.0.filtered(filter))
    }

    /// Adapts the reader to a request, whose `max_bytes` also [cuts a batch](PartitionSet::cutting_batches).
    #[must_use]
    pub fn cutting_batches(mut self) -> Self {
        self.0.set = self.0.set.cutting_batches();
        self
    }

    /// Adapts the reader to a stream. If the filter is busy, or a leader or object storage is missing, it returns
    /// without records after a while, instead of an error.
    #[must_use]
    pub fn patient(self) -> Self {
        Self(self.0.patient())
    }

    /// Reads the next records, and waits at most `wait` for the first. Returns one read for each partition with records
    /// or gaps, and moves the positions after them. Offsets between a position and a higher log start are a gap.
    ///
    /// # Errors
    /// See [`FetchError`]. As soon as the principal may not read a topic or use the filter, it is
    /// [`FetchError::Denied`].
    #[boxed]
    pub async fn next(
        &mut self,
        max_records: usize,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Vec<Fetched>, FetchError> {
        let parts = self.0.next(max_records, max_bytes, wait).await?;
        Ok(parts.into_iter().map(|part| part.fetched).collect())
    }

    /// See [`TopicsReader::pass_failed`].
    pub fn pass_failed(&mut self, error: &FetchError) -> bool {
        self.0.pass_failed(error)
    }

    /// The positions after everything that was returned.
    pub fn positions(&self) -> Positions {
        self.0.positions().pop().expect("it has one topic")
    }
}

impl From<TopicReader> for TopicsReader {
    fn from(reader: TopicReader) -> Self {
        reader.0
    }
}

impl TopicsReader {
    /// A reader of all partitions of several topics.
    #[boxed]
    pub async fn new(
        context: &Arc<Context>,
        who: &Principal,
        topics: Vec<Arc<Topic>>,
        mut start: TopicsStart,
        isolation: Isolation,
    ) -> Result<Self, FetchError> {
        let mut reader = Self::empty(context, who, isolation);
        for topic in topics {
            let partition_count = topic.state().partitions.len();
            context.catalog.passes.yield_before_pass(partition_count).await;
            if let TopicsStart::Places(offsets) = &start
                && let Some(last) = offsets.iter().filter(|named| named.0 == *topic.name()).map(|named| named.1).max()
            {
                context.learn_partition(&topic, last).await?;
            }
            let start = start.take_start(&topic)?;
            if matches!(start, TopicStart::Positions(_)) {
                // For the lag. A stream also resumes while a leader is missing.
                let state = topic.state_full();
                let refreshed: Vec<_> = state.partitions().map(|partition| partition.try_refresh()).collect();
                join_all(refreshed).await;
            }
            reader.add(context, topic, start).await?;
        }
        match (start, reader.topics.first()) {
            (TopicsStart::Positions(left), Some(topic)) if !left.is_empty() => {
                Err(FetchError::OtherTopic { topic: topic.name().clone() })
            }
            _ => Ok(reader),
        }
    }

    fn empty(context: &Arc<Context>, who: &Principal, isolation: Isolation) -> Self {
        let set = PartitionSet::new(context.clone(), who, isolation);
        Self {
            context: context.clone(),
            who: who.clone(),
            topics: Vec::new(),
            set,
            woken: Arc::default(),
            is_patient: false,
        }
    }

    /// Adds a filter, like [`TopicReader::filtered`].
    #[must_use]
    pub fn filtered(mut self, filter: RecordFilter) -> Self {
        self.set.filter = Some(filter);
        self
    }

    /// See [`TopicReader::patient`].
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.is_patient = true;
        self
    }

    async fn add(&mut self, context: &Context, topic: Arc<Topic>, start: TopicStart) -> Result<(), FetchError> {
        let partition_count = topic.state().partitions.len();
        context.catalog.passes.yield_before_pass(partition_count).await;
        let next = match start {
            TopicStart::From(from) => self.set.resolve_all(&topic, from).await?,
            TopicStart::Positions(positions) if positions.topic_id != topic.id() => {
                return Err(FetchError::OtherTopic { topic: topic.name().clone() });
            }
            TopicStart::Positions(positions) => positions.next,
        };
        let next: BTreeMap<_, _> = next.into_iter().collect_tree();
        // The positions may come from a node that knows more partitions and records than this one.
        if let Some((last, _)) = next.last_key_value() {
            context.learn_partition(&topic, *last).await?;
        }
        let state = topic.state_full();
        let unsure = state
            .partitions()
            .filter(|partition| next.get(&partition.index()).is_none_or(|next| *next > partition.high_watermark()));
        let refreshed = refresh_marks(unsure);
        refreshed.await?;
        self.set.add_topic(&topic);
        for (partition, requested) in next {
            let available = state.partition(partition).filter(|partition| partition.is_available());
            if let Some(available) = available {
                context.learn_offset(available, requested).await?;
            }
            let high_watermark = available.map(|partition| partition.high_watermark());
            if let Some(high_watermark) = high_watermark.filter(|end| requested > *end) {
                return Err(FetchError::BeyondEnd { partition, requested, high_watermark });
            }
            self.set.set_position((topic.id(), partition), requested);
        }
        self.topics.push(topic);
        self.set.yield_before_pass().await;
        self.follow_partitions();
        Ok(())
    }

    /// Reads the next records, like [`TopicReader::next`].
    #[boxed]
    pub async fn next(
        &mut self,
        max_records: usize,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Vec<TopicPart>, FetchError> {
        let mut deadline = Deadline::new(wait, self.set.filter.is_some());
        let mut backoff = BUSY_BACKOFF;
        let mut has_moved = false;
        let max_bytes = self.context.access.meter(&self.who).limit_read(max_bytes);
        loop {
            if self.set.has_changed() {
                self.follow_partitions();
            }
            if self.set.filter.is_some() {
                // Before the module sees a record.
                self.check_access()?;
            }
            let round = self.while_allowed(pin!(self.set.read_round(max_records.max(1), max_bytes.max(1)))).await?;
            let parts = match round {
                Ok(round) => {
                    has_moved |= !round.is_empty();
                    self.set.finish_round(round)
                }
                Err((_, error)) if error.is_busy() && deadline.wait_for_room(&mut backoff).await => continue,
                Err((_, error)) if error.is_busy() && self.is_patient => {
                    #[expect(
                        clippy::disallowed_methods,
                        reason = "the host sends no notification when a module has room"
                    )]
                    sleep(PATIENT_WAIT).await;
                    return Ok(Vec::new());
                }
                // A retry would do the same work again, and perhaps fail at the same place.
                Err((_, error)) if error.is_busy() && has_moved && self.set.filter.is_some() => return Ok(Vec::new()),
                Err((_, error)) => return Err(error),
            };
            if !parts.is_empty() {
                let parts = parts.into_iter().map(|((id, _), fetched)| {
                    let topic = self.topics.iter().position(|topic| topic.id() == id);
                    TopicPart { topic: topic.expect("the set has only these topics"), fetched }
                });
                return Ok(parts.collect());
            }
            let _waiters = self.set.register(&self.woken);
            let more = if self.set.has_news() {
                Ok(deadline.allows_another())
            } else {
                self.while_allowed(pin!(self.set.wait(&mut deadline, &self.woken))).await?
            };
            match more {
                Ok(true) => (),
                Err(error) if !self.is_patient => return Err(error.into()),
                Ok(false) | Err(_) => return Ok(Vec::new()),
            }
        }
    }

    /// The positions after everything that was returned, for each topic.
    pub fn positions(&self) -> Vec<Positions> {
        let topics = self.topics.iter().map(|topic| {
            let positions = self.set.positions().filter(|((id, _), _)| *id == topic.id());
            let next = positions.map(|((_, partition), next)| (partition, next)).collect();
            Positions { topic_id: topic.id(), next }
        });
        topics.collect()
    }

    /// Moves a position forward, for clients that got whole batches with records after the position.
    pub fn pass(&mut self, topic: usize, partition: PartitionIndex, next: Offset) {
        let key = (self.topics[topic].id(), partition);
        if self.set.position(key).is_some_and(|position| position < next) {
            self.set.set_position(key, next);
        }
    }

    /// Moves back to earlier positions.
    pub fn go_back(&mut self, to: &[Positions]) {
        for Positions { topic_id, next } in to {
            for (partition, next) in next {
                if self.set.position((*topic_id, *partition)).is_some() {
                    self.set.set_position((*topic_id, *partition), *next);
                }
            }
        }
    }

    /// Moves past the record on which the filter failed, if the error names one. Returns whether it does.
    pub fn pass_failed(&mut self, error: &FetchError) -> bool {
        let FetchError::Filter { at: Some(at), .. } = error else { return false };
        let Some(topic) = self.topics.iter().position(|topic| *topic.name() == at.topic) else { return false };
        self.pass(topic, at.partition, at.offset.advance(1));
        true
    }

    /// Offsets between the positions and the ends, of all partitions together.
    pub fn lag(&self) -> u64 {
        self.set.lag()
    }

    /// The memory for the reads of its principal, for records that the client gets in another way.
    pub fn memory(&self) -> &ByteBudget {
        &self.set.memory
    }

    /// The number of records that the filter has dropped, each counted once.
    pub fn dropped(&self) -> u64 {
        self.set.dropped
    }

    /// Whether no record after the positions was removed.
    pub fn is_whole(&self) -> bool {
        self.set.is_whole()
    }

    fn check_access(&self) -> Result<(), Denied> {
        self.context.authorize_topics(&self.who, Operation::Read, self.topics.iter().map(|topic| topic.name()))?;
        match &self.set.filter {
            Some(filter) => self.context.authorize(&self.who, Operation::Read, Resource::Module(&filter.module.name)),
            None if self.topics.is_empty() => self.context.access.check_login(&self.who),
            None => Ok(()),
        }
    }

    async fn while_allowed<T>(&self, work: Pin<&mut (dyn Future<Output = T> + Send + '_)>) -> Result<T, Denied> {
        self.context.access.while_allowed(&self.who, &|| self.check_access(), work).await
    }

    /// Adds new partitions at their start, and removes those that were dropped.
    fn follow_partitions(&mut self) {
        self.set.refresh();
        for topic in &self.topics {
            for partition in topic.state().partitions().filter(|partition| partition.is_available()) {
                let key = (topic.id(), partition.index());
                if self.set.position(key).is_none() {
                    self.set.set_position(key, partition.log_start());
                }
            }
        }
    }
}

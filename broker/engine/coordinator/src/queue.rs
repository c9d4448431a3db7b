//! One queue: a group whose workers acknowledge single records (Kafka's share group, KIP-932).
//!
//! Each partition has a `next` offset. Below it, a record is finished, or open and in a run. `head`, `positions`,
//! `runs`, `accepts` and `members` are stored. Outlines, rounds and deadlines start again when the queue is loaded.
//!
//! Here: its settings, its timers and its description. See `broker/docs/internals/design/queues.md` for the reasons.

mod acknowledge;
pub(crate) mod error;
pub(crate) mod host;
mod members;
mod outline;
mod paged;
mod receive;
mod retention;
mod runs;
mod store;
mod topics;
mod transactions;
pub(crate) mod types;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{
    GroupName, HeldBytes, MemberId, Offset, Principal, QueueConfig, QueueEpoch, Tick, TopicId, TopicName,
};

use crate::records::{HeadRecord, PositionRecord, ShareMemberRecord};
use crate::timers::Timers;
use crate::tracked::Tracked;
use crate::{NewQueue, Now, QueueOwner, QueuePartitionView, QueueRefusal, QueueStart, QueueView, TopicsView};
use host::{QueueHost, QueueResources};
use outline::Outlines;
use runs::{ReplayedRuns, Runs};
use transactions::Accept;

/// Any number of runs can become due or go missing at once. One step changes at most this many of them.
const STEP_RUNS_MAX: usize = 4_096;

/// A queue, or only the settings for a queue of this name.
#[derive(Clone, Debug)]
pub(crate) struct Queue {
    name: GroupName,
    head: HeadRecord,
    /// The head as it is stored.
    stored_head: Option<HeadRecord>,
    positions: Tracked<TopicPartition, PositionRecord>,
    /// The topics of `positions`.
    topics: BTreeMap<TopicName, TopicId>,
    runs: Runs,
    replayed_runs: ReplayedRuns,
    /// The accepts of transactions, by slot.
    accepts: BTreeMap<u32, Accept>,
    members: Tracked<MemberId, ShareMemberRecord>,
    sessions: Timers<MemberId>,
    outlines: Outlines,
    /// The number of the last round in which each partition delivered records.
    rounds: BTreeMap<TopicPartition, u64>,
    last_round: u64,
    /// Whether waiting workers must check again, although nothing needs to be stored.
    has_news: bool,
    memory: Memory,
    host: Arc<dyn QueueHost>,
}

/// What a queue uses of the node's budget.
#[derive(Debug)]
struct Memory(HeldBytes);

impl Clone for Memory {
    /// The copy counts from its first step on.
    fn clone(&self) -> Self {
        Self(self.0.join())
    }
}

impl Queue {
    pub(crate) fn new(name: GroupName, resources: &QueueResources) -> Self {
        Self {
            name,
            head: HeadRecord::default(),
            stored_head: None,
            positions: Tracked::default(),
            topics: BTreeMap::new(),
            runs: Runs::new(resources),
            replayed_runs: ReplayedRuns::new(resources),
            accepts: BTreeMap::new(),
            members: Tracked::default(),
            sessions: Timers::default(),
            outlines: Outlines::default(),
            rounds: BTreeMap::new(),
            last_round: 0,
            has_news: false,
            memory: Memory(resources.memory.join()),
            host: resources.host.clone(),
        }
    }

    /// Whether it is a queue, and not only settings.
    pub(crate) fn exists(&self) -> bool {
        self.head.epoch.is_some()
    }

    /// Whether it has no state.
    pub(crate) fn is_unused(&self) -> bool {
        self.head.is_empty()
    }

    pub(crate) fn creator(&self) -> &str {
        &self.head.creator
    }

    pub(crate) fn config(&self) -> &QueueConfig {
        &self.head.config
    }

    pub(crate) fn own_topic(&self) -> Result<&TopicName, QueueRefusal> {
        self.head.topic.as_ref().ok_or(QueueRefusal::NoTopic)
    }

    /// Returns when the queue next has pending work.
    pub(crate) fn next_due(&self) -> Option<Tick> {
        let [lock_end, delay_end] = [self.runs.first_locked(), self.runs.first_delayed()].map(|first| Some(first?.0));
        let has_work = self.has_committed_accepts() || self.first_to_discard().is_some();
        let at_once = has_work.then_some(Tick(0));
        [at_once, lock_end, delay_end, self.sessions.next(), self.outlines.expiry()].into_iter().flatten().min()
    }

    /// Does the pending work. Each plain step begins with this, so that no result depends on how late a tick comes.
    pub(crate) fn advance(&mut self, now: Now) {
        self.end_due_runs(now);
        self.discard_dead();
        while let Some(member) = self.sessions.pop(now.tick) {
            self.members.remove(&member);
        }
        if self.outlines.expiry().is_some_and(|expiry| expiry <= now.tick) {
            self.outlines = Outlines::default();
        }
    }

    /// Gives the queue its own topic and new settings. Returns whether this has created it.
    pub(crate) fn put(
        &mut self,
        topics: &dyn TopicsView,
        new: &NewQueue,
        config: QueueConfig,
        start: &QueueStart,
    ) -> Result<bool, QueueRefusal> {
        if let Some(own) = self.head.topic.as_ref().filter(|own| **own != start.topic) {
            return Err(QueueRefusal::OtherTopic(own.clone()));
        }
        self.check_config(&config)?;
        self.follow_topics(topics);
        self.check_topics(&config, [&start.topic])?;
        topics::check_start(topics, start)?;
        let is_new = !self.exists();
        self.configure(&new.creator, new.owner.clone(), config);
        self.create(new);
        self.head.topic = Some(start.topic.clone());
        if !self.topics.contains_key(&start.topic) {
            self.start_at(topics, start);
        }
        Ok(is_new)
    }

    pub(crate) fn check_config(&self, config: &QueueConfig) -> Result<(), QueueRefusal> {
        if self.exists() && config.is_ordered != self.config().is_ordered {
            return Err(QueueRefusal::OtherOrder);
        }
        self.check_topics(config, [])
    }

    /// Replaces the settings with checked ones. Without a new owner, the old one stays as long as the topic that it has
    /// named.
    pub(crate) fn configure(&mut self, principal: &Arc<str>, owner: Option<QueueOwner>, config: QueueConfig) {
        self.claim(principal);
        if owner.is_some() || config.dead_letter_topic != self.config().dead_letter_topic {
            self.head.owner = owner;
        }
        if outline::form_of(&config) != outline::form_of(self.config()) {
            self.outlines = Outlines::default();
        }
        self.head.config = config;
        self.discard_dead();
    }

    pub(crate) fn pause(&mut self, is_paused: bool) {
        self.head.is_paused = is_paused;
    }

    pub(crate) fn delete(&mut self) -> Result<(), QueueRefusal> {
        self.check_idle()?;
        self.clear();
        let HeadRecord { topic, creator, config, owner, .. } = std::mem::take(&mut self.head);
        if topic.is_none() {
            self.head = HeadRecord { creator, config, owner, ..HeadRecord::default() };
        }
        Ok(())
    }

    /// Describes the queue. Returns `None` if the name has only settings.
    pub(crate) fn view(&self) -> Option<QueueView> {
        self.exists().then(|| QueueView {
            name: self.name.clone(),
            topic: self.head.topic.clone(),
            config: self.head.config.clone(),
            owner: self.head.owner.clone(),
            creator: self.head.creator.clone(),
            is_paused: self.head.is_paused,
            generation: self.head.generation,
            members: self.members.len(),
            counts: self.head.counts,
            partitions: self.positions.keys().filter_map(|partition| self.partition_view(*partition)).collect(),
            first_delay_end: self.runs.first_delay_end(),
        })
    }

    fn partition_view(&self, partition: TopicPartition) -> Option<QueuePartitionView> {
        let position = self.position(partition)?;
        let counts = self.runs.counts(partition);
        Some(QueuePartitionView {
            topic: position.topic.clone(),
            partition,
            start: self.oldest(partition, position),
            next: position.next,
            open: counts.open,
            locked: counts.locked,
            delayed: counts.delayed,
            dead: counts.dead,
            limit: self.limit(partition),
        })
    }

    /// The first unfinished offset of a partition.
    fn oldest(&self, partition: TopicPartition, position: &PositionRecord) -> Offset {
        let first = self.runs.overlapping(partition, &(Offset(0)..position.next)).next().map(|run| run.location().1);
        first.unwrap_or(position.next)
    }

    /// Makes it a queue, unless it is one.
    fn create(&mut self, new: &NewQueue) {
        self.claim(&new.creator);
        self.head.epoch.get_or_insert(new.epoch);
    }

    /// Invalidates all receipts. Call it whenever an offset can be delivered again, or can belong to another record.
    fn invalidate_receipts(&mut self) {
        self.head.epoch = self.head.epoch.map(|epoch| QueueEpoch(epoch.0.wrapping_add(1)));
    }

    /// The first principal that gives the name a state is its creator.
    fn claim(&mut self, principal: &Arc<str>) {
        if self.is_unused() {
            self.head.creator = principal.clone();
            self.count_for_creator();
        }
    }

    fn count_for_creator(&mut self) {
        self.memory = Memory(self.memory.0.budget().of(&Principal::named(&self.head.creator)).join());
    }

    /// Checks that no client relies on the open records.
    fn check_idle(&self) -> Result<(), QueueRefusal> {
        if !self.members.is_empty() {
            return Err(QueueRefusal::Active(self.members.len()));
        }
        if self.has_open_accepts() { Err(QueueRefusal::TransactionOpen) } else { Ok(()) }
    }

    /// Removes all partitions and members.
    fn clear(&mut self) {
        self.remove_topics(|_| true);
        for member in self.members.keys().cloned().collect::<Vec<_>>() {
            self.remove_member(&member);
        }
    }
}

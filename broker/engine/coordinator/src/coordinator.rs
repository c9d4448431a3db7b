//! The coordinator of one partition of `__consumer_offsets`: passes each event to its group and collects the effects.
//!
//! Requests of Kafka clients are in `kafka`, those to queues in `queues`. The file is long because all events share the
//! groups, timers and producers.

mod index;
mod kafka;
mod queues;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_extension::{Assignment, AssignorError, TopicPartition};
use levada_model::{CollectTree, GroupName, MemberId, Tick, Timestamp, TopicId, limits};

use crate::group::{Context, Group};
use crate::producers::{MarkerStatus, Producers};
use crate::queue::Queue;
use crate::queue::host::QueueResources;
use crate::records::{
    ClassicMemberRecord, GroupRecord, Key, MemberRecord, OffsetRecord, QueueKey, SettingsRecord, StartRecord,
};
use crate::timers::{TICK_BYTES, Timers};
use crate::{
    AddOffsetsError, CommitResults, Committed, CoordinatorOptions, CoordinatorRecord, DeleteError, GroupSummary,
    GroupView, JoinError, LastFetch, MarkerError, MemberCommit, MemberError, MemberView, NewMember, Now, OffsetsMarker,
    OwnedPartition, Producer, Reading, SavedGroup, StandaloneError, Step, TopicsView, TransactionOutcome,
    TransactionalAppend,
};
use index::GroupIndex;

pub use settings::CONFIGURED_GROUPS_MAX;

/// The groups and queues of one partition of `__consumer_offsets`: members, assignments, offsets, timers.
#[derive(Clone, Debug)]
pub struct Coordinator {
    options: CoordinatorOptions,
    groups: BTreeMap<GroupName, Group>,
    index: GroupIndex,
    settings: BTreeMap<GroupName, SettingsRecord>,
    /// The producers of transactions with offsets of these groups.
    producers: Producers,
    producer_expiration_ms: Option<u64>,
    /// Offsets of all groups whose transactions are open.
    pending: usize,
    /// When each group has pending work.
    due: Timers<GroupName>,
    /// The version of the topics that the groups use; `None` after a restart.
    topics_version: Option<u64>,
    /// Groups that have not read this version yet, or the active version of their assignor.
    outdated_groups: BTreeSet<GroupName>,
    next_token: u64,
    /// The queues, and the names that have only the settings of a queue. Only these can also be in `groups`.
    queues: BTreeMap<GroupName, Queue>,
    queues_due: Timers<GroupName>,
    outdated_queues: BTreeSet<GroupName>,
    queue_resources: QueueResources,
}

impl Coordinator {
    /// A coordinator without any state.
    pub fn new(options: CoordinatorOptions) -> Self {
        Self {
            options,
            groups: BTreeMap::new(),
            index: GroupIndex::default(),
            settings: BTreeMap::new(),
            producers: Producers::default(),
            producer_expiration_ms: None,
            pending: 0,
            due: Timers::default(),
            topics_version: None,
            outdated_groups: BTreeSet::new(),
            next_token: 0,
            queues: BTreeMap::new(),
            queues_due: Timers::default(),
            outdated_queues: BTreeSet::new(),
            queue_resources: QueueResources::default(),
        }
    }

    /// Makes the coordinator forget a producer that has been idle for this long. Its log must have forgotten the
    /// producer by then.
    #[must_use]
    pub fn with_producer_expiration(self, expiration_ms: u64) -> Self {
        Self { producer_expiration_ms: Some(expiration_ms), ..self }
    }

    /// Applies one record of the partition. The caller passes them in order. An unreadable record changes nothing.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let (name, key) = Key::decode(key)?;
        match key {
            Key::Offset(partition) => {
                let offset = value.map(OffsetRecord::decode).transpose()?;
                self.load(name, |group| group.load_offset(partition, offset));
            }
            Key::Group => {
                let head = value.map(GroupRecord::decode).transpose()?;
                self.load(name, |group| group.load_head(head));
            }
            Key::Member(id) => {
                let member = value.map(MemberRecord::decode).transpose()?;
                self.load(name, |group| group.load_member(id, member));
            }
            Key::ClassicMember(id) => {
                let member = value.map(ClassicMemberRecord::decode).transpose()?;
                self.load(name, |group| group.load_classic(id, member));
            }
            Key::Start(topic) => {
                let start = value.map(StartRecord::decode).transpose()?;
                self.load(name, |group| group.load_start(topic, start));
            }
            Key::Settings => self.load_settings(name, value.map(SettingsRecord::decode).transpose()?),
            Key::Queue(key) => self.queue_entry(&name).replay(key, value, None)?,
        }
        Ok(())
    }

    /// Applies one record of a transactional batch of the partition, in order with all others. An unreadable record
    /// changes nothing.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub fn replay_transactional(&mut self, producer: Producer, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let (name, key) = Key::decode(key)?;
        let partition = match key {
            Key::Offset(partition) => partition,
            Key::Queue(key @ QueueKey::Accept(_)) => return self.replay_accept(producer, &name, key, value),
            _ => return Err("only offsets and accepts are in transactions".to_owned()),
        };
        let value = value.ok_or("an offset in a transaction has a value")?;
        let OffsetRecord::Committed(committed) = OffsetRecord::decode(value)? else {
            return Err("an offset in a transaction has not expired".to_owned());
        };
        let lost = self.producers.add(producer, &name);
        self.load_end(producer, TransactionOutcome::Abort, lost);
        self.load(name, |group| group.load_pending(producer.id, partition, committed));
        Ok(())
    }

    /// Applies a marker of the partition, in order with all others.
    pub fn replay_marker(&mut self, marker: OffsetsMarker) {
        let groups = self.producers.end(marker);
        self.load_end(marker.producer, marker.outcome, groups);
    }

    /// Ends the replay: all sessions start again, and unfinished rebalances continue. The step has records only if the
    /// log was damaged, or if a queue has accepts of transactions.
    pub fn loaded(&mut self, now: Now) -> Step<()> {
        let names: Vec<_> = self.groups.keys().cloned().collect();
        let mut all = Step::empty(());
        for name in names {
            all.absorb(self.at(now, &name, |group, ctx| group.loaded(ctx)));
        }
        for name in self.queues.keys().cloned().collect::<Vec<_>>() {
            all.absorb(self.at_entry(now, &name, |queue| queue.loaded(now)));
        }
        all
    }

    /// When [`tick`](Self::tick) has pending work; `None` without timers. A new [`TopicsView::version`] is pending
    /// work, too.
    pub fn next_due(&self) -> Option<Tick> {
        if !self.outdated_groups.is_empty() || !self.outdated_queues.is_empty() {
            return Some(Tick(0));
        }
        self.due.next().into_iter().chain(self.queues_due.next()).min()
    }

    /// Does the pending work: expired sessions, revocation deadlines, rebalances, expired offsets, offsets of deleted
    /// topics, changed topics, and the locks and delays of queues. A step is never much larger than what one group
    /// writes; the rest stays pending.
    pub fn tick(&mut self, now: Now, topics: &dyn TopicsView) -> Step<()> {
        let mut all = Step::empty(());
        let version = topics.version();
        let known = self.topics_version.replace(version);
        if known != Some(version) {
            let changed = known.and_then(|known| topics.changed_since(known));
            self.outdated_groups.extend(self.index.take_affected(changed.as_deref().unwrap_or_default()));
            if changed.is_none() {
                self.outdated_groups = self.groups.keys().cloned().collect_tree();
            }
            let queues =
                self.queues.iter().filter(|(_, queue)| changed.as_ref().is_none_or(|topics| queue.is_affected(topics)));
            self.outdated_queues.extend(queues.map(|(name, _)| name.clone()));
        }
        let mut size_bytes = 0;
        while size_bytes < TICK_BYTES {
            let step = if let Some(name) = self.outdated_groups.pop_first() {
                if !self.groups.contains_key(&name) {
                    continue;
                }
                self.at(now, &name, |group, ctx| group.topics_changed(ctx, topics))
            } else if let Some(name) = self.due.pop(now.tick) {
                self.at(now, &name, |group, ctx| group.tick(ctx, topics))
            } else if let Some(name) = self.outdated_queues.pop_first() {
                let mut is_done = true;
                let step = self.at_existing(now, &name, |queue| is_done = queue.try_follow_topics(topics));
                if !is_done {
                    self.outdated_queues.insert(name);
                }
                step
            } else if let Some(name) = self.queues_due.pop(now.tick) {
                self.at_existing(now, &name, |_| ())
            } else {
                break;
            };
            size_bytes += step.records.iter().map(CoordinatorRecord::size_bytes).sum::<usize>();
            all.absorb(step);
        }
        all
    }

    /// Finds the groups whose assignor is a module with another active version. The next [`tick`](Self::tick)
    /// rebalances them.
    pub fn follow_assignors(&mut self, topics: &dyn TopicsView) -> Step<()> {
        let outdated = self.groups.iter().filter(|(name, group)| {
            group.has_outdated_assignor(topics) || group.has_outdated_module(self.assignor(name).as_ref(), topics)
        });
        let outdated: Vec<_> = outdated.map(|(name, _)| name.clone()).collect();
        self.outdated_groups.extend(outdated);
        Step::empty(())
    }

    /// A member joins. The call never waits.
    ///
    /// The first join fixes where the group starts in topics that are new to it: it reads all records that are stored
    /// from now on.
    ///
    /// The first member of an empty group waits for `initial_rebalance_delay_ms` before partitions are assigned. A
    /// member with the instance id of another member takes over its partitions with their epochs. No rebalance follows
    /// if subscription and assignor are the same.
    pub fn join(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        group: &GroupName,
        member: NewMember,
    ) -> Step<Result<MemberView, JoinError>> {
        if self.is_queue(group) {
            return Step::empty(Err(JoinError::InconsistentProtocol));
        }
        let missing: Vec<_> =
            (0..member.topics.len()).filter(|index| topics.topic(&member.topics[*index]).is_none()).collect();
        if !missing.is_empty() {
            return Step::empty(Err(JoinError::UnknownTopics(missing)));
        }
        self.at_any(now, group, |group, ctx| group.join(ctx, topics, member))
    }

    /// A member fetches. This counts as a heartbeat, and releases the partitions whose revocation an earlier response
    /// reported. `again` marks a later check by the same waiting fetch, which releases nothing.
    ///
    /// Every response to a fetch or heartbeat reports revocations, even if the member never receives it. A lost
    /// response costs the member the offsets that it has not committed yet in the revoked partitions; their next owner
    /// reads these records again.
    pub fn poll(
        &mut self,
        now: Now,
        group: &GroupName,
        member: &MemberId,
        again: bool,
    ) -> Step<Result<MemberView, MemberError>> {
        self.at_member(now, group, member, |group, ctx| group.poll(ctx, member, again))
    }

    /// A member sends a heartbeat. The response reports its partitions.
    pub fn heartbeat(
        &mut self,
        now: Now,
        group: &GroupName,
        member: &MemberId,
    ) -> Step<Result<MemberView, MemberError>> {
        self.at_member(now, group, member, |group, ctx| group.heartbeat(ctx, member))
    }

    /// A member commits offsets. This counts as a heartbeat.
    pub fn commit(
        &mut self,
        now: Now,
        group: &GroupName,
        member: &MemberId,
        commits: Vec<MemberCommit>,
    ) -> Step<Result<CommitResults, MemberError>> {
        self.at_member(now, group, member, |group, ctx| group.commit(ctx, member, commits))
    }

    pub fn leave(&mut self, now: Now, group: &GroupName, member: &MemberId) -> Step<Result<(), MemberError>> {
        self.at_member(now, group, member, |group, ctx| group.remove_member(ctx, member))
    }

    /// The result of an [`AssignTask`](crate::AssignTask). It is checked here; the built-in assignor replaces an
    /// invalid one, or the leader of a classic group does. The result of an outdated task changes nothing.
    pub fn assigned(
        &mut self,
        now: Now,
        group: &GroupName,
        token: u64,
        result: Result<Assignment, AssignorError>,
    ) -> Step<()> {
        if !self.groups.contains_key(group) {
            return Step::empty(());
        }
        self.at(now, group, |group, ctx| group.assigned(ctx, token, result))
    }

    /// Commits offsets without being a member: an operator's reset, or a consumer that assigns its partitions itself.
    /// Offsets may go back.
    pub fn commit_standalone(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        group: &GroupName,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Step<Result<(), StandaloneError>> {
        if self.is_queue(group) {
            return Step::empty(Err(StandaloneError::Queue));
        }
        self.at_any(now, group, |group, ctx| group.commit_standalone(ctx, topics, commits))
    }

    /// Adds offsets to a transaction, all or none. They take effect when it commits, in the order in which they are
    /// written now. The checks are those of a commit by `member`, or (none) of a commit by a client that is not a
    /// member.
    pub fn add_transaction_offsets(
        &mut self,
        now: Now,
        group: &GroupName,
        member: Option<&MemberId>,
        producer: Producer,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Step<Result<(), AddOffsetsError>> {
        if let Some(member) = member
            && !self.groups.contains_key(group)
        {
            return Step::empty(Err(MemberError::UnknownMember(member.clone()).into()));
        }
        self.add_checked_offsets(now, group, producer, commits, |group, ctx, commits| {
            group.check_pending(ctx, member, commits)
        })
    }

    /// A number that changes whenever this transaction gets offsets; `None` before the first. A load may change it too.
    pub fn last_pending_write(&self, producer: Producer) -> Option<u64> {
        self.producers.last_write(producer)
    }

    /// Adds offsets to a transaction if `check` accepts their sender.
    fn add_checked_offsets(
        &mut self,
        now: Now,
        group: &GroupName,
        producer: Producer,
        commits: Vec<(TopicPartition, Committed)>,
        check: impl FnOnce(&mut Group, &Context<'_>, &[(TopicPartition, Committed)]) -> Result<(), AddOffsetsError>,
    ) -> Step<Result<(), AddOffsetsError>> {
        if self.is_queue(group) {
            return Step::empty(Err(StandaloneError::Queue.into()));
        }
        let is_full = self.pending + commits.len() > limits::GROUP_PENDING_OFFSETS_MAX;
        let room = if is_full {
            Err(AddOffsetsError::TooManyOffsets { limit: limits::GROUP_PENDING_OFFSETS_MAX })
        } else {
            Ok(())
        };
        let checked = self.producers.check_offsets(producer).and(room);
        self.groups.entry(group.clone()).or_insert_with(|| Group::new(group.clone()));
        let step = self.at(now, group, |group, ctx| {
            check(group, ctx, &commits)?;
            checked?;
            Ok(group.add_pending(ctx, producer.id, commits))
        });
        let records = step.result.as_ref().map_or_else(|_| Vec::new(), Vec::clone);
        let mut step = step.map(|result| result.map(drop));
        if !records.is_empty() {
            let lost = self.producers.add(producer, group);
            assert!(lost.is_empty(), "it was checked");
            step.transactional = Some(TransactionalAppend::Offsets { producer, records });
        }
        step
    }

    /// Ends a transaction in all groups and queues of this partition: commits or drops its offsets and accepts. Later
    /// offsets of the transaction are rejected, even if it had none before. The same end again changes nothing, nor
    /// does the late end of an earlier transaction.
    pub fn end_transaction(&mut self, now: Now, marker: OffsetsMarker) -> Step<Result<(), MarkerError>> {
        match self.producers.check_marker(&marker) {
            Ok(MarkerStatus::New) => {}
            Ok(MarkerStatus::Known) => return Step::empty(Ok(())),
            Err(error) => return Step::empty(Err(error)),
        }
        let mut all = Step::empty(Ok(()));
        for group in self.producers.end(marker) {
            if self.groups.contains_key(&group) {
                all.absorb(self.at(now, &group, |group, ctx| {
                    ctx.changed.extend(group.end_pending(marker.producer.id, marker.outcome));
                }));
            }
            if let Some(queue) = self.queues.get_mut(&group) {
                queue.end_transaction(marker.producer.id, marker.outcome);
                self.queues_due.set(&group, queue.next_due());
                all.queues.insert(group);
            }
        }
        assert!(all.records.is_empty(), "what the end of a transaction changes is in the log already");
        if let Some(expiration_ms) = self.producer_expiration_ms {
            self.producers.expire(now.time, expiration_ms);
        }
        all.transactional = Some(TransactionalAppend::Marker(marker));
        all
    }

    /// Deletes an empty group with its offsets, including those of open transactions.
    pub fn delete(&mut self, now: Now, group: &GroupName) -> Step<Result<(), DeleteError>> {
        if !self.groups.contains_key(group) {
            return Step::empty(Err(DeleteError::NotFound));
        }
        self.at(now, group, |group, _| group.delete())
    }

    /// All groups, by name.
    pub fn groups(&self) -> Vec<GroupSummary> {
        self.groups_after(None, usize::MAX)
    }

    /// One group; `None` if it does not exist.
    pub fn group(&self, group: &GroupName) -> Option<GroupView> {
        let setting = self.assignor(group);
        self.groups.get(group).filter(|group| group.is_listed()).map(|group| group.describe(setting.as_ref()))
    }

    /// When a member last fetched; `None` if it does not exist, or uses Kafka's classic protocol.
    pub fn last_fetch(&self, group: &GroupName, member: &MemberId) -> Option<LastFetch> {
        self.groups.get(group)?.last_fetch(member)
    }

    /// The assignors that members vote for, as they named them, and those that are set for groups.
    pub fn votes(&self) -> impl Iterator<Item = (&GroupName, &Arc<str>)> {
        let set = self.settings.iter().filter_map(|(name, settings)| Some((name, settings.assignor.as_ref()?)));
        self.groups.iter().flat_map(|(name, group)| group.votes().map(move |vote| (name, vote))).chain(set)
    }

    /// The committed offsets of a group by topic and partition, including the ends at which it started; `None` if the
    /// group does not exist.
    pub fn committed(&self, group: &GroupName) -> Option<Vec<(TopicPartition, Committed)>> {
        let group = self.groups.get(group).filter(|group| group.is_listed())?;
        Some(group.committed().into_iter().collect())
    }

    /// The offsets of [`committed`](Self::committed), with their rates; empty if the group does not exist.
    pub fn readings(&self, group: &GroupName, now: Timestamp) -> Vec<Reading> {
        self.groups.get(group).map(|group| group.readings(now)).unwrap_or_default()
    }

    /// The last commit of a group in one partition.
    pub fn last_commit(&self, group: &GroupName, at: TopicPartition) -> Option<&Committed> {
        self.groups.get(group)?.last_commit(at)
    }

    /// The partitions that a member owns, without a heartbeat; `None` if the member does not exist.
    pub fn owned_partitions(&self, group: &GroupName, member: &MemberId) -> Option<Vec<OwnedPartition>> {
        self.groups.get(group)?.owned_partitions_of(member)
    }

    /// What the next response to a member would be. Unlike a response, it reports no revocation and renews no session.
    pub fn member_view(&self, group: &GroupName, member: &MemberId) -> Option<MemberView> {
        self.groups.get(group)?.view_of(member)
    }

    /// Whether the group has stored the [ends](TopicsView::ends) of a topic, so that no event reads them again.
    pub fn has_start(&self, group: &GroupName, topic: TopicId) -> bool {
        self.groups.get(group).is_some_and(|group| group.has_start(topic))
    }

    /// Records with the whole state: what compaction leaves of the records of all steps.
    pub fn records(&self) -> Vec<CoordinatorRecord> {
        let settings = self.settings.keys().map(|group| self.settings_record(group));
        let queues = self.queues.values().flat_map(Queue::all_records);
        self.groups.values().flat_map(Group::all_records).chain(settings).chain(queues).collect()
    }

    /// What a backup has of all groups and queues, and of the names that have only settings.
    pub fn saved_groups(&self) -> Vec<SavedGroup> {
        let unused = self.settings.keys().chain(self.queues.keys()).filter(|name| !self.groups.contains_key(name));
        let unused = unused.cloned().collect::<BTreeSet<_>>().into_iter();
        let all = self.groups.values().map(Group::saved).chain(unused.map(SavedGroup::new));
        let all = all.map(|group| SavedGroup {
            session_timeout_ms: self.session_timeout(&group.name),
            assignor: self.assignor(&group.name),
            queue: self.queues.get(&group.name).map(Queue::saved),
            ..group
        });
        all.collect()
    }

    /// Applies a change from the log to a group.
    fn load(&mut self, name: GroupName, take: impl FnOnce(&mut Group)) {
        let group = self.groups.entry(name.clone()).or_insert_with(|| Group::new(name.clone()));
        self.pending -= group.pending();
        take(group);
        self.pending += group.pending();
        if group.is_unused() {
            self.groups.remove(&name);
        }
    }

    fn load_end(&mut self, producer: Producer, outcome: TransactionOutcome, groups: BTreeSet<GroupName>) {
        for group in groups {
            if let Some(queue) = self.queues.get_mut(&group) {
                queue.end_transaction(producer.id, outcome);
            }
            self.load(group, |group| drop(group.end_pending(producer.id, outcome)));
        }
    }

    /// Applies an event to a group if it has the member.
    fn at_member<T>(
        &mut self,
        now: Now,
        group: &GroupName,
        member: &MemberId,
        event: impl FnOnce(&mut Group, &mut Context<'_>) -> T,
    ) -> Step<Result<T, MemberError>> {
        if !self.groups.contains_key(group) {
            return Step::empty(Err(MemberError::UnknownMember(member.clone())));
        }
        self.at(now, group, |group, ctx| {
            group.check_member(member)?;
            Ok(event(group, ctx))
        })
    }

    /// Applies an event to a group that may be new. A new group stays only if the event gives it a state.
    fn at_any<T>(
        &mut self,
        now: Now,
        group: &GroupName,
        event: impl FnOnce(&mut Group, &mut Context<'_>) -> T,
    ) -> Step<T> {
        self.groups.entry(group.clone()).or_insert_with(|| Group::new(group.clone()));
        self.at(now, group, event)
    }

    /// Applies an event to an existing group and collects the effects.
    fn at<T>(&mut self, now: Now, name: &GroupName, event: impl FnOnce(&mut Group, &mut Context<'_>) -> T) -> Step<T> {
        let group = self.groups.get_mut(name).expect("the caller has checked");
        let mut ctx = Context {
            now,
            options: &self.options,
            assignor: self.settings.get(name).and_then(|settings| settings.assignor.as_ref()),
            next_token: &mut self.next_token,
            changed: BTreeSet::new(),
            assign: Vec::new(),
            responses: Vec::new(),
        };
        self.pending -= group.pending();
        let result = event(group, &mut ctx);
        let records = group.take_records(&mut ctx.changed);
        let changed = ctx.changed.into_iter().map(|member| (name.clone(), member)).collect();
        let step = Step { records, changed, assign: ctx.assign, responses: ctx.responses, ..Step::empty(result) };
        self.pending += group.pending();
        self.due.set(name, group.next_due());
        self.index.update(name, group);
        if group.is_unused() {
            self.due.set(name, None);
            self.groups.remove(name);
        }
        step
    }
}

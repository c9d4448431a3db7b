//! A member's fetch: reads the partitions that it holds from its positions, and waits for records or a new assignment.
//!
//! It runs at the node of the client, so records do not pass through the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_coordinator::{AssignmentEpoch, MemberCommit, MemberState, MemberView, Now, OwnedPartition};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::{Denied, GroupName, MemberId, Operation, Principal, Resource};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_reads::IDLE_READS_MIN;
use levada_threads::boxed;
use levada_topic_catalog::PartitionHandle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::kind::Watched;
use super::marks::{learn_cursor, surviving_soon};
use super::member_reader::MemberReader;
use super::members::membership;
use super::types::{GroupCursor, GroupFetch, GroupFetched};
use super::{GroupRoute, Groups};
use crate::shards::Watch;

/// A waiting fetch renews the member's session this many times within the session's timeout.
const RENEWALS_PER_SESSION: u64 = 3;
/// How long a fetch waits for records alone before it also asks another node for news. Under load it never asks.
const REMOTE_NEWS_DELAY: Duration = Duration::from_millis(100);

impl Groups {
    /// Reads the partitions of a member from its cursor on; waits at most `fetch.wait` for records or another
    /// assignment. The member releases the partitions that an earlier response listed as revoked.
    #[boxed]
    pub async fn fetch(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        fetch: GroupFetch,
    ) -> Result<GroupFetched, GroupError> {
        if fetch.cursor.as_ref().is_some_and(|cursor| cursor.group != *group) {
            return Err(GroupError::OtherGroup);
        }
        let coordinator = self.coordinator_of_member(group, member).await?;
        MemberFetch { context: &self.context, who, group, member, coordinator }.run(fetch).await
    }

    /// Whether a member continues exactly at a cursor: it holds partitions, and all that it keeps were delivered in the
    /// same holding and still have the records after the cursor.
    #[boxed]
    pub async fn resumes(
        &self,
        group: &GroupName,
        member: &MemberId,
        cursor: &GroupCursor,
    ) -> Result<bool, GroupError> {
        let coordinator = self.coordinator_of_member(group, member).await?;
        let view = coordinator.view(group.clone()).await?;
        let members = view.into_iter().flat_map(|(view, _)| view.members).map(|summary| summary.view);
        let view = members.into_iter().find(|view| view.member_id == *member);
        let view = view.ok_or_else(|| GroupError::UnknownMember(member.clone()))?;
        learn_cursor(&self.context, cursor).await?;
        let delivered: BTreeMap<_, _> =
            cursor.positions.iter().map(|at| ((at.topic, at.partition, at.epoch), at.next)).collect();
        let topics = self.context.catalog.topics();
        let mut kept = view.owned_partitions.iter().filter(|holding| !holding.revoked).peekable();
        Ok(kept.peek().is_some()
            && kept.all(|OwnedPartition { partition: at, epoch, .. }| {
                let topic = topics.by_id(at.topic);
                let partition = topic.and_then(|topic| topic.state().partition(at.partition).cloned());
                let next = delivered.get(&(at.topic, at.partition, *epoch));
                next.zip(partition).is_some_and(|(next, partition)| {
                    (partition.log_start()..=partition.high_watermark()).contains(next)
                })
            }))
    }

    /// Offsets between the positions of a cursor and the ends of the partitions.
    pub fn lag(&self, cursor: &GroupCursor) -> u64 {
        let topics = self.context.catalog.topics();
        let lags = cursor.positions.iter().filter_map(|position| {
            let state = topics.by_id(position.topic)?.state();
            Some(state.partition(position.partition)?.lag(position.next, Isolation::ReadCommitted))
        });
        lags.sum()
    }
}

/// A fetch that is in progress.
struct MemberFetch<'a> {
    context: &'a Arc<Context>,
    who: &'a Principal,
    group: &'a GroupName,
    member: &'a MemberId,
    coordinator: GroupRoute,
}

impl MemberFetch<'_> {
    async fn run(&self, fetch: GroupFetch) -> Result<GroupFetched, GroupError> {
        let GroupFetch { cursor, max_records, max_bytes, wait } = fetch;
        let deadline = Instant::now().checked_add(wait);
        let woken = Arc::new(Notify::new());
        let mut watch = self.watch(&woken);
        let (mut view, mut now) = self.poll(false).await?;
        let mut renew_at = Instant::now() + renewal_interval(&view);
        let known = KnownAssignment::new(&view, cursor.as_ref());
        let mut reader = MemberReader::new(self.context.clone(), self.who, cursor);
        let max_bytes = self.context.access.meter(self.who).limit_read(max_bytes);
        let mut unclean_count = self.follow(&mut reader, &mut view).await?;
        let mut rounds_left = IDLE_READS_MIN;
        let mut is_refreshed = false;
        loop {
            let access = &self.context.access;
            let check = &|| self.check_access(&view);
            let read =
                access.while_allowed(self.who, check, pin!(reader.read(max_records.max(1), max_bytes.max(1)))).await?;
            let parts = match read {
                // A rebalance does not wait for the store. The next fetch gets the error.
                Err(GroupError::Store(_)) if known.is_changed(&view) => Vec::new(),
                read => read?,
            };
            // Records that come from the store exist already, so the fetch waits for them after its deadline too.
            let deadline = if deadline.is_some() && reader.set.is_loading() { None } else { deadline };
            rounds_left = rounds_left.saturating_sub(1);
            // The fetch also ends if there is always news, but never a record that counts.
            let is_late = deadline.is_some_and(|deadline| deadline <= Instant::now())
                && (rounds_left == 0 || !reader.set.has_news());
            let has_result = !parts.is_empty() || known.is_changed(&view);
            let mut is_over = is_late || has_result;
            let mut has_news = false;
            if !is_over {
                let _waiters = reader.set.register(&woken);
                if !reader.set.has_news() && !watch.as_ref().is_some_and(Watch::has_news) {
                    tokio::select! {
                        biased;
                        is_in_time = wait_until(&woken, deadline, renew_at) => is_over = !is_in_time,
                        () = self.remote_news(&view), if watch.is_none() => has_news = true,
                        denied = access.until_denied(self.who, check) => return Err(denied.into()),
                    }
                }
            }
            if is_over && !has_result && !std::mem::replace(&mut is_refreshed, true) {
                reader.refresh().await;
                is_over = !reader.set.has_news();
            }
            if is_over {
                let (cursor, resets) = reader.finish(self.group);
                return Ok(GroupFetched { membership: membership(view, now), parts, cursor, resets });
            }
            has_news |= self.count_unclean(&view) > unclean_count;
            if has_news || watch.as_ref().is_some_and(Watch::has_news) || Instant::now() >= renew_at {
                watch = self.watch(&woken);
                (view, now) = self.poll(true).await?;
                renew_at = Instant::now() + renewal_interval(&view);
                unclean_count = self.follow(&mut reader, &mut view).await?;
            }
            if self.context.is_closing() {
                return Err(GroupError::Closing);
            }
        }
    }

    /// Gives the reader the member's partitions. Returns how many of their commits are from before an unclean election.
    async fn follow(&self, reader: &mut MemberReader, view: &mut MemberView) -> Result<usize, GroupError> {
        let mut unclean_count = self.count_unclean(view);
        if unclean_count > 0 {
            let checks: Vec<_> = view.owned_partitions.iter().map(|holding| self.correction(holding)).collect();
            let corrections = join_all(checks).await;
            for (holding, correction) in view.owned_partitions.iter_mut().zip(corrections) {
                match correction {
                    None => holding.undecided |= self.unclean_partition(holding).is_some(),
                    Some(commit) if Some(commit.offset) < holding.committed => {
                        (holding.committed, holding.committed_in) = (Some(commit.offset), Some(commit.leader_epoch));
                        reader.rewind(holding, commit.offset);
                        unclean_count = unclean_count.saturating_sub(1);
                        // It is stored now, because the commit of a cursor never moves an offset back.
                        Box::pin(self.coordinator.commit(self.group.clone(), self.member.clone(), vec![commit]))
                            .await?;
                    }
                    Some(_) => {}
                }
            }
        }
        reader.follow(view).await?;
        Ok(unclean_count)
    }

    /// The partition, if it had an unclean election after the group's commit.
    fn unclean_partition(&self, holding: &OwnedPartition) -> Option<Arc<PartitionHandle>> {
        if holding.revoked {
            return None;
        }
        let epoch = holding.committed_in?;
        self.context.partition_at(holding.partition).filter(|partition| partition.is_unclean_since(epoch))
    }

    fn count_unclean(&self, view: &MemberView) -> usize {
        view.owned_partitions.iter().filter_map(|holding| self.unclean_partition(holding)).count()
    }

    /// What remains of a commit from before an unclean election, if the leader answers.
    async fn correction(&self, holding: &OwnedPartition) -> Option<MemberCommit> {
        let partition = self.unclean_partition(holding)?;
        let leader_epoch = partition.leader_epoch();
        let offset = surviving_soon(&partition, holding.committed?, holding.committed_in?).await?;
        Some(MemberCommit { partition: holding.partition, offset, leader_epoch, epoch: None })
    }

    /// Registers for the member's news, if its coordinator is on this node. That it moves is news, too.
    fn watch(&self, woken: &Arc<Notify>) -> Option<Watch<Watched>> {
        Some(self.coordinator.here()?.watches().register(&Watched::Member(self.member.clone()), woken))
    }

    /// Returns when a coordinator on another node may have news for the member.
    #[expect(
        clippy::disallowed_methods,
        reason = "a call that is dropped closes its connection, so short waits make none"
    )]
    async fn remote_news(&self, view: &MemberView) {
        sleep(REMOTE_NEWS_DELAY).await;
        // The next poll reports an error that lasts.
        drop(self.coordinator.wait_for_news(self.group.clone(), view.clone()).await);
    }

    /// Reads the member's assignment, and renews its session.
    async fn poll(&self, again: bool) -> Result<(MemberView, Now), GroupError> {
        let (now, view) = self.coordinator.poll(self.group.clone(), self.member.clone(), again).await?;
        self.check_access(&view)?;
        Ok((view, now))
    }

    /// Authorizes the fetch by the view: only the coordinator knows the member's topics, and they can change meanwhile.
    fn check_access(&self, view: &MemberView) -> Result<(), Denied> {
        self.context.authorize(self.who, Operation::Read, Resource::Group(self.group))?;
        let topics = view.owned_partitions.iter().map(|holding| &holding.topic);
        self.context.authorize_topics(self.who, Operation::Read, topics)
    }
}

/// The assignment that the member knows: the one in its cursor, or without a cursor the one at the beginning of the
/// fetch.
///
/// (A client that never sends a cursor cannot be distinguished from one that fetches for the first time, and may wait
/// too. A partition whose offsets are undecided is in no cursor, and is no reason to respond again and again.)
struct KnownAssignment {
    owned_partitions: BTreeSet<(TopicPartition, AssignmentEpoch)>,
    is_idle: bool,
}

impl KnownAssignment {
    fn new(view: &MemberView, cursor: Option<&GroupCursor>) -> Self {
        let owned_partitions = match cursor {
            Some(cursor) => {
                let positions = cursor.positions.iter();
                let known = positions.map(|at| (TopicPartition { topic: at.topic, partition: at.partition }, at.epoch));
                known.chain(keys(view.owned_partitions.iter().filter(|holding| holding.undecided))).collect()
            }
            None => keys(&view.owned_partitions).collect(),
        };
        Self { owned_partitions, is_idle: view.state == MemberState::Idle }
    }

    /// Whether the member must learn of a change at once: it got or lost partitions, has to give some up, or has none
    /// to expect.
    fn is_changed(&self, view: &MemberView) -> bool {
        view.owned_partitions.iter().any(|holding| holding.revoked)
            || keys(&view.owned_partitions).collect::<BTreeSet<_>>() != self.owned_partitions
            || (view.state == MemberState::Idle && !self.is_idle)
    }
}

fn keys<'a>(
    owned_partitions: impl IntoIterator<Item = &'a OwnedPartition>,
) -> impl Iterator<Item = (TopicPartition, AssignmentEpoch)> {
    owned_partitions.into_iter().map(|holding| (holding.partition, holding.epoch))
}

fn renewal_interval(view: &MemberView) -> Duration {
    Duration::from_millis((view.heartbeat_within_ms / RENEWALS_PER_SESSION).max(1))
}

/// Waits for a notification, or until the session must be renewed. Returns false at the deadline of the fetch.
async fn wait_until(woken: &Notify, deadline: Option<Instant>, renew_at: Instant) -> bool {
    let until = deadline.map_or(renew_at, |deadline| deadline.min(renew_at));
    timeout_at(until, woken.notified()).await.is_ok() || deadline.is_none_or(|deadline| Instant::now() < deadline)
}

//! A subscription as a member of a group: a task that fetches for the client, sends heartbeats, commits, and gives up
//! revoked partitions when the client has finished them.
//!
//! The engine gives up revoked partitions with the member's next fetch. So while the client has not committed all
//! delivered records of such a partition, the task only sends heartbeats: until the commit comes, or the deadline
//! passes.

mod positions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_access::Quota;
use levada_api::{
    CommittedGroup, JoinGroup, OffsetReset, Problem, ResetCause, ServerFrame, SkipCause, StreamGap, StreamMember,
};
use levada_engine::{
    ColdReadError, CommitWhat, Engine, GroupCursor, GroupError, GroupFetch, GroupFetched, MemberState, Membership,
};
use levada_log::RecordsError;
use levada_model::limits::{READ_BYTES_DEFAULT, READ_RECORDS_MAX, READ_WAIT_MS_MAX, WS_SUBSCRIPTION_TOPICS_MAX};
use levada_model::{Denied, GroupName, MemberId, Offset, PartitionIndex, Principal, TopicName};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

use super::backlog::ClientPositions;
use super::channels::{Channels, Command, SubscriptionContext, no_queue, not_live};
use super::frame_queue::FrameQueue;
use super::socket::Outgoing;
use crate::problems::groups::member_problem;
use crate::problems::{blame_field, fetch, group_name, invalid_field};
use crate::routes::groups::{committed, join_request, read_cursor};
use crate::routes::read::ReadPermissions;
use positions::MemberPositions;

/// Heartbeats within a session time-out, while nothing is fetched.
const HEARTBEATS_A_SESSION: u64 = 3;
/// Longest time between two heartbeats, which also return revoked partitions.
const HEARTBEAT_MS_MAX: u64 = 1_000;
/// How many fetches in a row, one for each heartbeat, may fail with errors that pass. (Heartbeats have no such limit:
/// the group removes a member without heartbeats, which ends it.)
const FAILED_FETCHES_MAX: u32 = 60;

/// A running fetch, when it began, and whether it waits for records.
struct Fetching {
    result: BoxFuture<'static, Result<GroupFetched, GroupError>>,
    since: Instant,
    waits: bool,
}

/// A partition by the names that commits use.
type Partition = (TopicName, PartitionIndex);

/// A member that reads for a client.
pub(super) struct Member {
    calls: MemberCalls,
    /// Returns when the client may not read a topic any more. Heartbeats check only the group.
    denial: BoxFuture<'static, Denied>,
    out: FrameQueue,
    positions: MemberPositions,
    /// The last membership that the group has returned.
    membership: Membership,
    /// The offset after the last delivered record of each partition, until it is committed.
    uncommitted: BTreeMap<Partition, Offset>,
    fetching: Option<Fetching>,
    /// Whether the last fetch returned no records, so that the next one waits for them.
    was_empty: bool,
    /// Whether to fetch again only after the next heartbeat: a waiting fetch returned at once without news, a fetch
    /// failed, or the quota is used up.
    waits_for_heartbeat: bool,
    /// How many fetches in a row have failed.
    failed_fetches: u32,
    heartbeats: Interval,
}

/// The calls of one member to the engine.
#[derive(Clone)]
struct MemberCalls {
    engine: Engine,
    who: Principal,
    group: GroupName,
    member: MemberId,
    /// Whether it has an instance id: then it stays in the group until its session time-out.
    is_static: bool,
}

impl Member {
    /// Joins the group.
    ///
    /// # Errors
    /// When the join is invalid or rejected.
    pub(super) async fn join(
        context: &SubscriptionContext,
        group: &str,
        mut join: JoinGroup,
        cursor: Option<String>,
    ) -> Result<Self, Problem> {
        let group = GroupName::new(group).map_err(|error| group_name(&error).at("/group", error.to_string()))?;
        let cursor = cursor.map_or(Ok(None), |text| read_cursor(&text))?;
        if cursor.as_ref().is_some_and(|cursor| cursor.group != group) {
            return Err(problem(&group, GroupError::OtherGroup));
        }
        if join.topics.is_empty() {
            join.topics = topics_of(context, &group).await?;
        }
        let session_ms = join.session_timeout_ms;
        let is_static = join.instance_id.is_some();
        let join = join_request(join, &context.client)?;
        let topics = join.topics.clone();
        let joined = context.engine.join_group(&context.who, &group, join).await;
        let membership = joined.map_err(|error| problem(&group, error))?;
        let member = membership.member_id.clone();
        let resumed = match &cursor {
            // If this is unknown, the response is false.
            Some(cursor) => context.engine.member_resumes(&context.who, &group, &member, cursor).await.unwrap_or(false),
            None => false,
        };
        let positions =
            MemberPositions::new(cursor.unwrap_or_else(|| GroupCursor { group: group.clone(), positions: Vec::new() }));
        let subscribed = ServerFrame::Subscribed {
            id: context.id.clone(),
            positions: Vec::new(),
            resumed,
            cursor: positions.cursor(),
            waiting_for: "credit",
            member: Some(StreamMember { member_id: member.to_string(), membership: membership.describe() }),
        };
        let heartbeat_ms = (session_ms / HEARTBEATS_A_SESSION).clamp(1, HEARTBEAT_MS_MAX);
        let mut heartbeats = interval(Duration::from_millis(heartbeat_ms));
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let engine = context.engine.clone();
        let who = context.who.clone();
        let permissions = ReadPermissions { engine: engine.clone(), who: who.clone(), topics, filter: None };
        Ok(Self {
            denial: Box::pin(permissions.lost()),
            calls: MemberCalls { engine, who, group, member, is_static },
            out: FrameQueue::new(context.id.clone(), context.form, &subscribed),
            positions,
            membership,
            uncommitted: BTreeMap::new(),
            fetching: None,
            // The first fetch does not wait: it returns the member's partitions, even if they have no records yet.
            was_empty: false,
            waits_for_heartbeat: false,
            failed_fetches: 0,
            heartbeats,
        })
    }

    /// Serves until the end. Returns the last frames, if the session can still send them.
    pub(super) async fn serve(mut self, channels: &mut Channels) -> Option<Vec<Outgoing>> {
        let end = self.run(channels).await;
        if end.leaves(self.calls.is_static) {
            self.calls.leave().await;
        }
        match end {
            End::Gone => None,
            End::Unsubscribed => Some(self.out.unsubscribe()),
            End::Failed(problem) => Some(self.out.fail(*problem)),
        }
    }

    async fn run(&mut self, channels: &mut Channels) -> End {
        loop {
            let has_frame = self.out.has_frame();
            if self.fetching.is_none()
                && !self.waits_for_heartbeat
                && self.may_fetch()
                && (self.out.needs_records() || self.has_revoked())
            {
                // A quota does not keep revoked partitions from the other members.
                if self.has_revoked() || channels.throttle.check(Quota::BytesOut).is_ok() {
                    self.fetching = Some(self.fetch());
                } else {
                    self.waits_for_heartbeat = true;
                }
            }
            let fetching = self.fetching.is_some();
            tokio::select! {
                biased;
                denial = &mut self.denial => return self.failed(denial.into()),
                command = channels.commands.recv() => match command.map(|boxed| *boxed) {
                    Some(Command::Credit(credit)) => self.out.grant(credit),
                    Some(Command::Commit(cursor)) => {
                        if let Err(problem) = self.commit(&cursor).await {
                            return End::Failed(problem);
                        }
                    }
                    Some(Command::Acknowledge(_)) => self.out.push_error(no_queue()),
                    Some(Command::Sync(_)) => self.out.push_error(not_live()),
                    Some(Command::End) => return End::Unsubscribed,
                    None => return End::Gone,
                },
                permit = channels.outbox.reserve(), if has_frame => {
                    let Ok(permit) = permit else { return End::Gone };
                    if let Err(error) = self.add_next_frame() {
                        return End::Failed(Box::new(fetch::undecodable(&error)));
                    }
                    permit.send(channels.delivery(self.out.take()));
                }
                fetched = async { (&mut self.fetching.as_mut().expect("it was checked").result).await }, if fetching => {
                    match fetched {
                        Ok(fetched) => self.add_records(fetched),
                        Err(error) => {
                            self.fetching = None;
                            self.failed_fetches += 1;
                            if !may_pass(&error) || self.failed_fetches >= FAILED_FETCHES_MAX {
                                return self.failed(error);
                            }
                            tracing::debug!(%error, group = %self.calls.group, "a fetch failed: the member tries again later");
                            self.waits_for_heartbeat = true;
                        }
                    }
                }
                _ = self.heartbeats.tick(), if !fetching => {
                    self.waits_for_heartbeat = false;
                    if !has_frame {
                        // Credit may never come, so drop what was read. It is read again from the client's position.
                        self.out.backlog.clear();
                    }
                    match self.calls.heartbeat().await {
                        Ok(membership) => _ = self.set_membership(membership),
                        Err(error) if may_pass(&error) => {
                            tracing::debug!(%error, group = %self.calls.group, "a heartbeat failed: the member tries again later");
                            self.waits_for_heartbeat = true;
                        }
                        Err(error) => return self.failed(error),
                    }
                }
            }
        }
    }

    /// Whether the next fetch would only give up revoked partitions that the client has finished.
    fn may_fetch(&self) -> bool {
        self.membership.revoked.iter().all(|partition| !self.uncommitted.contains_key(partition))
    }

    fn has_revoked(&self) -> bool {
        !self.membership.revoked.is_empty()
    }

    fn fetch(&mut self) -> Fetching {
        // Records that wait for credit are read again from the client's position.
        self.out.backlog.clear();
        let waits = self.was_empty && !self.has_revoked();
        let wait = if waits { Duration::from_millis(READ_WAIT_MS_MAX) } else { Duration::ZERO };
        // A cursor without positions means that the client knows no partition yet, so the fetch returns the first ones
        // at once.
        let cursor = Some(self.positions.group_cursor().clone());
        // Many bytes at a time: a batch that has to be cut is decompressed again for each piece.
        let max_bytes = READ_BYTES_DEFAULT;
        let fetch = GroupFetch { cursor, max_records: READ_RECORDS_MAX, max_bytes, wait };
        let MemberCalls { engine, who, group, member, .. } = self.calls.clone();
        let result = Box::pin(async move { engine.fetch_group(&who, &group, &member, fetch).await });
        Fetching { result, since: Instant::now(), waits }
    }

    fn add_records(&mut self, fetched: GroupFetched) {
        let GroupFetched { membership, parts, cursor, resets } = fetched;
        let fetching = self.fetching.take().expect("it has just finished");
        self.failed_fetches = 0;
        self.was_empty = parts.is_empty();
        let reads = self.positions.begin_reads(cursor, parts);
        let has_changed = self.set_membership(membership);
        let was_quick = fetching.since.elapsed() < self.heartbeats.period();
        self.waits_for_heartbeat = self.was_empty && fetching.waits && was_quick && !has_changed;
        for reset in resets {
            self.report_reset(reset);
        }
        for topic in self.positions.topics_from(self.out.backlog.topic_count()) {
            self.out.backlog.add_topic(topic.clone());
        }
        self.out.push_reads(reads);
        self.check_end();
    }

    fn add_next_frame(&mut self) -> Result<(), RecordsError> {
        // The offsets that follow everything that was fetched.
        let lag = self.calls.engine.group_lag(self.positions.group_cursor()).saturating_sub(self.out.backlog.left());
        self.out.add_next(&mut self.positions, lag)?;
        self.uncommitted.extend(self.positions.take_changed());
        self.check_end();
        Ok(())
    }

    /// Notifies the client when it has all records.
    fn check_end(&mut self) {
        let owned = self.membership.assignment.len() + self.membership.revoked.len();
        let cursor = self.positions.group_cursor();
        // A partition that waits for the end of a transaction has no position yet, and may have records.
        let has_all_positions = owned > 0 && cursor.positions.len() >= owned;
        if self.out.is_empty() && has_all_positions && self.calls.engine.group_lag(cursor) == 0 {
            self.out.notify_caught_up(&self.positions);
        }
    }

    /// Sets the membership. If it has changed, notifies the client, and drops records of partitions that the member has
    /// lost. Returns whether it has changed.
    fn set_membership(&mut self, membership: Membership) -> bool {
        let before = std::mem::replace(&mut self.membership, membership);
        let was_idle = before.state == MemberState::Idle;
        let is_idle = self.membership.state == MemberState::Idle;
        let has_changed = self.membership.assignment != before.assignment
            || self.membership.revoked != before.revoked
            || is_idle != was_idle;
        if !has_changed {
            return false;
        }
        let Membership { assignment, revoked, .. } = &self.membership;
        let kept: BTreeSet<(&TopicName, PartitionIndex)> =
            assignment.iter().map(|assigned| (&assigned.0, assigned.1)).collect();
        let revoked: BTreeSet<&Partition> = revoked.iter().collect();
        self.out.backlog.retain(|topic, partition| kept.contains(&(topic, partition)));
        self.uncommitted
            .retain(|partition, _| kept.contains(&(&partition.0, partition.1)) || revoked.contains(partition));
        let membership = self.membership.describe();
        let cursor = self.positions.cursor();
        self.out.push_frame(&ServerFrame::Rebalance { id: self.out.id.clone(), membership, cursor });
        true
    }

    /// Notifies the client that the group continues at another position than its committed one.
    fn report_reset(&mut self, reset: OffsetReset) {
        let cause = match reset.cause {
            ResetCause::Expired => SkipCause::Expired,
            ResetCause::BeyondEnd => SkipCause::BeyondEnd,
            // The next read begins with the gap.
            ResetCause::BelowStart => return,
        };
        let id = self.out.id.clone();
        let gap = StreamGap { id, topic: reset.topic, partition: reset.partition, from: None, to: reset.offset, cause };
        self.out.push_frame(&ServerFrame::Gap(gap));
    }

    /// Commits everything that was delivered up to a cursor.
    ///
    /// # Errors
    /// When the group has removed the member.
    async fn commit(&mut self, cursor: &str) -> Result<(), Box<Problem>> {
        let cursor = match read_cursor(cursor) {
            Ok(cursor) => cursor,
            Err(problem) => {
                self.out.push_error(blame_field(problem, "/cursor"));
                return Ok(());
            }
        };
        let cursor = cursor.unwrap_or_else(|| GroupCursor { group: self.calls.group.clone(), positions: Vec::new() });
        let MemberCalls { engine, who, group, member, .. } = &self.calls;
        match engine.commit_member(who, group, member, CommitWhat::Cursor(cursor)).await {
            Ok(result) => {
                for (topic, partition, offset) in &result.committed {
                    let partition = (topic.clone(), *partition);
                    if self.uncommitted.get(&partition).is_some_and(|delivered| delivered <= offset) {
                        self.uncommitted.remove(&partition);
                    }
                }
                let id = self.out.id.clone();
                let CommittedGroup { committed, refused } = committed(result);
                self.out.push_frame(&ServerFrame::Committed { id, committed, refused });
                Ok(())
            }
            Err(error @ (GroupError::UnknownMember(_) | GroupError::FencedInstance { .. })) => {
                Err(Box::new(problem(group, error)))
            }
            Err(error) => {
                self.out.push_error(problem(group, error));
                Ok(())
            }
        }
    }

    fn failed(&self, error: GroupError) -> End {
        End::Failed(Box::new(problem(&self.calls.group, error)))
    }
}

fn problem(group: &GroupName, error: GroupError) -> Problem {
    member_problem(group, error, |_| "/cursor".to_owned())
}

/// Why a member's subscription ends.
enum End {
    /// The socket is closed.
    Gone,
    Unsubscribed,
    /// An error that does not pass.
    Failed(Box<Problem>),
}

impl End {
    /// Returns whether the member leaves its group. One with an instance id does so only if the client unsubscribes.
    fn leaves(&self, is_static: bool) -> bool {
        matches!(self, Self::Unsubscribed) || !is_static
    }
}

/// Whether the next try may succeed.
fn may_pass(error: &GroupError) -> bool {
    matches!(
        error,
        GroupError::Overloaded
            | GroupError::Loading
            | GroupError::Storage(_)
            | GroupError::Cluster(_)
            | GroupError::Store(ColdReadError::Unavailable { .. })
    )
}

impl MemberCalls {
    async fn heartbeat(&self) -> Result<Membership, GroupError> {
        self.engine.heartbeat(&self.who, &self.group, &self.member).await
    }

    /// Leaves the group. An error means that the group has removed the member before.
    ///
    /// The broker does this itself: the client may have lost its login or its permission, and the other members wait
    /// for its partitions.
    async fn leave(&self) {
        if let Err(error) = self.engine.leave_group(&Principal::broker(), &self.group, &self.member).await {
            tracing::debug!(%error, group = %self.group, member = %self.member, "a member did not leave");
        }
    }
}

/// The topics that the group reads already: those of its members, or else those with committed offsets.
async fn topics_of(context: &SubscriptionContext, group: &GroupName) -> Result<Vec<String>, Problem> {
    const NO_TOPICS: &str = "the group has no topics yet: expected topics";
    let topics = match context.engine.group_topics(&context.who, group).await {
        Ok(topics) => topics,
        Err(GroupError::NotFound(_)) => Vec::new(),
        Err(error) => return Err(problem(group, error)),
    };
    if topics.len() > WS_SUBSCRIPTION_TOPICS_MAX {
        let detail = format!("the group has more than {WS_SUBSCRIPTION_TOPICS_MAX} topics: expected topics");
        return Err(invalid_field("", detail));
    }
    if topics.is_empty() { Err(invalid_field("", NO_TOPICS)) } else { Ok(topics.into_iter().map(Into::into).collect()) }
}

#[cfg(test)]
mod tests {
    use levada_api::ErrorCode;

    use super::*;

    #[test]
    fn a_member_with_an_instance_id_leaves_only_if_its_client_unsubscribes() {
        let failed = End::Failed(Box::new(Problem::new(ErrorCode::StorageFailed, "it")));
        assert!(End::Unsubscribed.leaves(true) && !End::Gone.leaves(true) && !failed.leaves(true));
        assert!(End::Unsubscribed.leaves(false) && End::Gone.leaves(false) && failed.leaves(false));
    }

    #[test]
    fn errors_that_may_pass_end_no_member() {
        assert!(may_pass(&GroupError::Overloaded) && may_pass(&GroupError::Loading));
        assert!(!may_pass(&GroupError::Closing) && !may_pass(&GroupError::OtherGroup));
    }
}

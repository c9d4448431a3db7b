//! `levada consume --group`: reads as a member of a consumer group, and commits the records before or after it prints
//! them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use clap::{Args, ValueEnum};
use levada_api::{
    AssignorConfig, AssignorWord, CommittedGroup, ErrorCode, GroupPartition, JoinGroup, MemberState, RefusedCommit,
};
use levada_client::{Backoff, Client, ClientError, GroupConsumer, GroupFetched, GroupQuery, GroupRecord};
use levada_model::CollectTree;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::{RecordPrinter, WAIT_MS, Waiting};
use crate::failure::Usage;
use crate::group::partitions_text;
use crate::input::json_argument;
use crate::output::note;
use crate::signals::Shutdown;
use crate::units::milliseconds;

/// The maximum number of records in a request. After a kill, at most this many are printed again or are missing.
const PAGE_RECORDS: u64 = 500;
/// How long the broker waits for a record if the command stops at the end of the partitions.
const END_WAIT_MS: u64 = 500;
/// How long a commit is retried after a signal.
const LAST_COMMIT: Duration = Duration::from_secs(5);
/// Heartbeats within one session time-out.
const HEARTBEATS_PER_SESSION: u32 = 4;

/// How to read as a member of a group.
#[derive(Debug, Default, Args)]
pub(crate) struct GroupArgs {
    /// Read as a member of this consumer group.
    #[arg(long, short, short_alias = 'G')]
    group: Option<String>,
    /// When to commit offsets: `after` the records are printed (at least once: a crash can repeat records) or `before`
    /// (at most once: a crash can skip records).
    #[arg(long, value_enum, default_value_t, requires = "group")]
    commit: Commit,
    /// Join as a static member with this name. If the member restarts within the session timeout, it immediately gets
    /// the same partitions back. To remove a member that will not return, send `DELETE /v1/groups/GROUP/members/ID`;
    /// `levada group describe GROUP` shows the id.
    #[arg(long, value_name = "NAME", requires = "group")]
    instance_id: Option<String>,
    /// How the group assigns partitions to its members: `range`, `round-robin`, `sticky`, `cooperative-sticky` or
    /// `module:NAME`.
    #[arg(long, default_value_t, requires = "group")]
    assignor: AssignorWord,
    /// The config of an assignor module, as JSON or `@FILE`.
    #[arg(long, value_name = "JSON", requires = "group", value_parser = json_argument::<AssignorConfig>)]
    assignor_config: Option<AssignorConfig>,
    /// If this member sends no request for this long, the group removes the member and reassigns its partitions. Give
    /// milliseconds, or a unit such as `30s`. [default: 45000]
    #[arg(long, value_name = "MS", value_parser = milliseconds, requires = "group")]
    session_timeout_ms: Option<u64>,
}

/// When records are committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Commit {
    /// At least once: after the records are printed.
    #[default]
    After,
    /// At most once: before the records are printed.
    Before,
}

/// How to join a group.
pub(super) struct Membership {
    group: String,
    commit: Commit,
    join: JoinGroup,
}

impl GroupArgs {
    pub(crate) fn name(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// The membership, if there is a --group.
    pub(super) fn membership(&self, topics: &[String], from: &str) -> Result<Option<Membership>, Usage> {
        let Some(group) = self.group.clone() else { return Ok(None) };
        let mut join = JoinGroup::new(topics.to_vec());
        join.start = from.parse().map_err(|error| Usage(format!("invalid --from with --group: {error}")))?;
        join.assignor = self.assignor.clone();
        join.assignor_config = self.assignor_config.clone();
        join.instance_id = self.instance_id.clone();
        join.session_timeout_ms = self.session_timeout_ms.unwrap_or(join.session_timeout_ms);
        Ok(Some(Membership { group, commit: self.commit, join }))
    }
}

/// Reads as a member until the maximum, a signal, or (without `follow`) the end of its partitions.
pub(super) async fn read(
    client: &Client,
    membership: Membership,
    follow: bool,
    printer: &mut RecordPrinter,
) -> anyhow::Result<()> {
    let mut shutdown = Shutdown::listen()?;
    let interval = Duration::from_millis(membership.join.session_timeout_ms) / HEARTBEATS_PER_SESSION;
    let is_static = membership.join.instance_id.is_some();
    let mut member = Member {
        consumer: client.group_consumer(&membership.group, membership.join),
        commit: membership.commit,
        heartbeats: Heartbeats { client: client.clone(), group: membership.group, interval, running: None },
        shown: None,
    };
    let result = member.run(follow, &mut shutdown, printer).await;
    drop(member.heartbeats);
    // A static member keeps its partitions for its next start. An error of `run` is more important than one of `leave`.
    let left = if is_static { Ok(()) } else { member.consumer.leave().await };
    result?;
    Ok(left?)
}

struct Member {
    consumer: GroupConsumer,
    commit: Commit,
    heartbeats: Heartbeats,
    shown: Option<GroupStatus>,
}

/// What was last printed about the group, so that only changes are printed.
#[derive(PartialEq, Eq)]
struct GroupStatus {
    generation: u32,
    assignment: Vec<GroupPartition>,
    revoked: Vec<GroupPartition>,
    state: MemberState,
}

impl Member {
    async fn run(&mut self, follow: bool, shutdown: &mut Shutdown, printer: &mut RecordPrinter) -> anyhow::Result<()> {
        let mut cursor = None;
        while printer.left > 0 {
            let query = GroupQuery {
                max_records: Some(printer.left.min(PAGE_RECORDS)),
                wait_ms: Some(if follow { WAIT_MS } else { END_WAIT_MS }),
                ..GroupQuery::default()
            };
            let mut waiting = Waiting::default();
            let retries = &mut |error: &ClientError| {
                // As without a group, a read up to the end does not wait for the store.
                let waits = follow || error.problem().is_none_or(|problem| problem.code != ErrorCode::StoreUnavailable);
                if waits {
                    waiting.note(error);
                }
                waits
            };
            let fetched = tokio::select! {
                fetched = self.consumer.next_retrying_if(&query, retries) => fetched?,
                () = shutdown.requested() => return Ok(()),
            };
            self.heartbeats.follow(self.consumer.member_id());
            self.show_changes(&fetched);
            let is_settled = matches!(fetched.state, MemberState::Stable | MemberState::Idle);
            if !follow && is_settled && fetched.records.is_empty() && cursor.as_ref() == Some(&fetched.cursor) {
                return Ok(());
            }
            cursor = Some(fetched.cursor);
            if !fetched.records.is_empty() {
                self.print_and_commit(&fetched.records, shutdown, printer).await?;
            }
        }
        Ok(())
    }

    /// Prints and commits records, in the order of --commit. A signal does not interrupt it.
    async fn print_and_commit(
        &mut self,
        records: &[GroupRecord],
        shutdown: &mut Shutdown,
        printer: &mut RecordPrinter,
    ) -> anyhow::Result<()> {
        match self.commit {
            Commit::After => {
                printer.print_all(records.iter().map(|record| (record.topic.as_str(), &record.record)))?;
                self.commit(shutdown).await?;
            }
            Commit::Before => {
                let Some(lost) = self.commit(shutdown).await? else { return Ok(()) };
                // The new owners of the lost partitions get the same records.
                let own = records.iter().filter(|r| !lost.contains(&(r.topic.clone(), r.record.partition)));
                printer.print_all(own.map(|record| (record.topic.as_str(), &record.record)))?;
            }
        }
        Ok(())
    }

    /// Commits all fetched records. It retries until it has a response; after a signal it stops soon. Returns the
    /// partitions that were not committed, or `None` if the member has lost all.
    async fn commit(&mut self, shutdown: &mut Shutdown) -> anyhow::Result<Option<BTreeSet<(String, u32)>>> {
        let time_is_over = async {
            shutdown.requested().await;
            sleep_until(Instant::now() + LAST_COMMIT).await;
        };
        let consequence = match self.commit {
            Commit::After => "another member may print their records again",
            Commit::Before => "another member prints their records",
        };
        let result = tokio::select! {
            result = commit_with_retries(&mut self.consumer) => result,
            () = time_is_over => bail!("the last commit failed: no response from the broker"),
        };
        match result {
            Ok(CommittedGroup { refused, .. }) => {
                for RefusedCommit { topic, partition, reason } in &refused {
                    note(format!("not committed: {topic} {partition} ({reason}); {consequence}"));
                }
                Ok(Some(refused.into_iter().map(|r| (r.topic, r.partition)).collect_tree()))
            }
            Err(error) if has_lost_partitions(&error) => {
                note(format!("not committed: {error}; {consequence}"));
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Prints what has changed in the group.
    fn show_changes(&mut self, fetched: &GroupFetched) {
        fetched.resets.iter().for_each(|reset| note(json_line("reset", reset)));
        fetched.gaps.iter().for_each(|gap| note(json_line("gap", gap)));
        let status = GroupStatus {
            generation: fetched.generation,
            assignment: fetched.assignment.clone(),
            revoked: fetched.revoked.clone(),
            state: fetched.state,
        };
        if self.shown.as_ref() == Some(&status) {
            return;
        }
        let mut text = format!("generation {}, {}", status.generation, status.state.as_str());
        match (status.state, status.assignment.as_slice()) {
            (MemberState::Idle, _) => text.push_str(": the assignor has given this member no partitions"),
            (_, []) => {}
            (_, assignment) => text.push_str(&format!(": owns {}", partitions_text(assignment))),
        }
        if !status.revoked.is_empty() {
            text.push_str(&format!(", gives up {}", partitions_text(&status.revoked)));
        }
        note(text);
        self.shown = Some(status);
    }
}

async fn commit_with_retries(consumer: &mut GroupConsumer) -> Result<CommittedGroup, ClientError> {
    let mut backoff = Backoff::default();
    loop {
        match consumer.commit().await {
            Err(error) if error.is_retryable() => {
                sleep_until(Instant::now() + backoff.next_pause(error.retry_after())).await;
            }
            result => return result,
        }
    }
}

/// Whether other members own the partitions now. Then reading continues.
fn has_lost_partitions(error: &ClientError) -> bool {
    let codes = [ErrorCode::UnknownMember, ErrorCode::IllegalGeneration];
    error.problem().is_some_and(|problem| codes.contains(&problem.code))
}

/// Sends heartbeats while records are printed, because the reader of the output may be slow.
struct Heartbeats {
    client: Client,
    group: String,
    interval: Duration,
    /// The member, and its task, which ends when it is dropped.
    running: Option<(String, JoinSet<()>)>,
}

impl Heartbeats {
    /// Sends heartbeats for this member from now on.
    fn follow(&mut self, member: Option<&str>) {
        if self.running.as_ref().map(|(member, _)| member.as_str()) == member {
            return;
        }
        self.running = None;
        let Some(member) = member else { return };
        let client = self.client.clone();
        let group = self.group.clone();
        let id = member.to_owned();
        let mut ticks = interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut task = JoinSet::<()>::new();
        task.spawn(async move {
            loop {
                ticks.tick().await;
                // The next fetch reports any error.
                drop(client.heartbeat_group(&group, &id).await);
            }
        });
        self.running = Some((member.to_owned(), task));
    }
}

fn json_line(name: &str, value: &impl Serialize) -> String {
    format!("{name}: {}", serde_json::to_string(value).expect("it is JSON"))
}

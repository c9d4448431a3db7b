//! The decisions of a mirror's task that need no I/O: whether a slot continues, what earlier attempts have shown, when
//! a commit is due, and whether the sender has sent all that it can.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use levada_model::TopicName;
use levada_postgres::{Description, Lsn, Slot};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::halt::Halt;

/// If this many streams end before they catch up, the changes themselves count as the cause.
const BROKEN_STREAMS_MAX: u32 = 5;
/// A table whose copy has failed is tried again after this time, or when its shape changes.
const COPY_RETRY: Duration = Duration::from_secs(60);
/// A table that has overtaken this many copies in a row fails, so that the copy of the other tables can commit.
const OVERTAKEN_COPIES_MAX: u32 = 6;
/// The longest random delay after a copy that did not finish.
const SNAPSHOT_JITTER_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two commits with changes.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The longest between any two, so that the slot advances and readers know that the tables are current.
const IDLE_COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// With a backlog, the task works this many times as long as its last commit took, within this limit. Otherwise slow
/// commits would leave it no time to catch up.
const BACKLOG_FACTOR: u32 = 4;
const BACKLOG_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The smallest page of WAL that servers have in practice.
const WAL_PAGE_BYTES: u64 = 8 << 10;
/// This many consecutive answers with the same position show that the sender waits for WAL.
const IDLE_ANSWERS: u32 = 3;

/// Where in the database a commit is. It is a part of the commit record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    /// The tables have all transactions whose commit begins before it.
    pub(super) position: Lsn,
    pub(super) server_started_us: i64,
    /// The id of the publication.
    pub(super) publication: u32,
    /// The number of requested copies that are done.
    pub(super) copies: u64,
}

/// The results of earlier attempts. They need not be stored: a new task reads the same changes, and learns the same.
#[derive(Default)]
pub(super) struct AttemptHistory {
    /// The tables that need a copy, with the causes.
    copy_causes: BTreeMap<TopicName, String>,
    /// The tables that the last copy has not read, as its snapshot had them.
    unread: Vec<Description>,
    /// The number of copies that each table has *overtaken* (it was truncated before the copy read it), by table id.
    overtaken_copies: BTreeMap<u32, u32>,
    /// How long a copy waited for its snapshot. It is set from the snapshot until the commit.
    snapshot_wait: Option<Duration>,
    failed_copies: Vec<FailedCopy>,
    /// The number of requested copies when those have failed.
    copies: u64,
    new_slot: Option<String>,
    broken_streams: u32,
}

struct FailedCopy {
    description: Description,
    cause: String,
    retry_at: Instant,
}

/// When the next commit is due. After a quiet time, that is at once.
pub(super) struct CommitPace {
    changes_at: Instant,
    backlog_at: Instant,
    position_at: Instant,
}

/// Whether more changes have probably arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    None,
    Some,
}

/// Finds out that a position cannot be reached. The server flushes whole pages of an open transaction's WAL, so the
/// flushed position may be within a record. The sender then stops before that record, perhaps for 15 s.
#[derive(Default)]
pub(super) struct IdleProbe {
    /// The wanted position and that of the sender, when the answers began.
    positions: (Lsn, Lsn),
    answers: u32,
    awaits_answer: bool,
    /// The sender has sent all commits before this position.
    pub(super) idle_at: Lsn,
}

impl CommitPace {
    pub(super) fn new(now: Instant) -> Self {
        Self { changes_at: now, backlog_at: now, position_at: now }
    }

    pub(super) fn due_at(&self, has_changes: bool, backlog: Backlog) -> Instant {
        match (has_changes, backlog) {
            (false, _) => self.position_at,
            (true, Backlog::None) => self.changes_at,
            (true, Backlog::Some) => self.backlog_at,
        }
    }

    pub(super) fn note_commit(&mut self, time: Range<Instant>, has_changes: bool) {
        self.position_at = time.end + IDLE_COMMIT_INTERVAL;
        if has_changes {
            self.changes_at = time.start + COMMIT_INTERVAL;
            let work = (time.end - time.start) * BACKLOG_FACTOR;
            self.backlog_at = time.end + work.clamp(COMMIT_INTERVAL, BACKLOG_INTERVAL_MAX);
        }
    }

    /// Makes a commit without changes due.
    pub(super) fn want_position(&mut self, now: Instant) {
        self.position_at = now;
    }
}

impl IdleProbe {
    /// The sender is silent at `sent`, which is before `wanted`. Returns whether to ask it for its position.
    pub(super) fn after_silence(&mut self, wanted: Lsn, sent: Lsn) -> bool {
        if std::mem::replace(&mut self.awaits_answer, true) {
            return false;
        }
        self.answers = if self.positions == (wanted, sent) { self.answers + 1 } else { 0 };
        self.positions = (wanted, sent);
        if self.answers >= IDLE_ANSWERS && wanted.0.is_multiple_of(WAL_PAGE_BYTES) {
            self.idle_at = wanted;
        }
        true
    }

    pub(super) fn note_keepalive(&mut self) {
        self.awaits_answer = false;
    }
}

impl AttemptHistory {
    pub(super) fn learn(&mut self, halt: Halt) {
        let now = Instant::now();
        self.failed_copies.retain(|failed| failed.retry_at > now);
        self.snapshot_wait = None;
        if halt.is_failure() {
            self.unread.clear();
        }
        match halt {
            Halt::NeedsCopy(table, cause) => drop(self.copy_causes.insert(table, cause)),
            Halt::Uncopyable(description, cause) => {
                self.failed_copies.push(FailedCopy { description: *description, cause, retry_at: now + COPY_RETRY });
            }
            Halt::NewSlot(cause) => self.new_slot = Some(cause),
            Halt::Broken(cause) => {
                self.broken_streams += 1;
                if self.broken_streams >= BROKEN_STREAMS_MAX {
                    self.new_slot = Some(format!("the stream has ended {BROKEN_STREAMS_MAX} times: {cause}"));
                }
            }
            Halt::Again(_) | Halt::Refused(_) | Halt::Wait(_) => {}
        }
    }

    /// A new request for a copy also tries the failed ones again.
    pub(super) fn note_requests(&mut self, copies: u64) {
        if std::mem::replace(&mut self.copies, copies) != copies {
            self.failed_copies.clear();
        }
    }

    /// An attempt has caught up with the database.
    pub(super) fn note_progress(&mut self) {
        self.broken_streams = 0;
    }

    /// A copy of these tables has got its snapshot after this wait. Fails if one of them overtakes each copy.
    pub(super) fn note_snapshot(&mut self, wait: Duration, tables: Vec<Description>) -> Result<(), Halt> {
        self.snapshot_wait = Some(wait);
        for old in std::mem::take(&mut self.unread) {
            // A migration changes the shape, and ends by itself.
            let Some(new) = tables.iter().find(|new| **new != old && new.has_shape_of(&old)) else { continue };
            let count = self.overtaken_copies.entry(new.id).or_default();
            *count += 1;
            if *count >= OVERTAKEN_COPIES_MAX {
                let cause = "it is truncated or rewritten more often than the mirror can read it; empty it with DELETE";
                return Err(Halt::Uncopyable(Box::new(new.clone()), cause.to_owned()));
            }
        }
        self.unread = tables;
        Ok(())
    }

    /// The copy has read all rows of a table.
    pub(super) fn note_read(&mut self, id: u32) {
        self.unread.retain(|table| table.id != id);
        self.overtaken_copies.entry(id).and_modify(|count| *count = 1);
    }

    /// The delay after a copy that did not finish. A snapshot comes when a long transaction ends. If such transactions
    /// and the changes of a table are both periodic, each new snapshot could otherwise meet a change again.
    pub(super) fn snapshot_jitter(&self, random: u64) -> Duration {
        let range = self.snapshot_wait.unwrap_or_default().min(SNAPSHOT_JITTER_MAX);
        Duration::from_millis(random.checked_rem(range.as_millis() as u64).unwrap_or(0))
    }

    /// Whether this table has overtaken a copy since its own last copy.
    pub(super) fn has_overtaken(&self, id: u32) -> bool {
        self.overtaken_copies.contains_key(&id)
    }

    /// A copy has committed.
    pub(super) fn note_copy(&mut self) {
        self.snapshot_wait = None;
        // The next try of a failed table ends after one copy.
        self.overtaken_copies.retain(|_, count| *count >= OVERTAKEN_COPIES_MAX);
        self.copy_causes.clear();
        self.new_slot = None;
        self.broken_streams = 0;
    }

    pub(super) fn copy_cause_of(&self, table: &TopicName) -> Option<&str> {
        self.copy_causes.get(table).map(String::as_str)
    }

    /// Why a table cannot be copied, and when to try again.
    pub(super) fn failure_of(&self, description: &Description) -> Option<(&str, Instant)> {
        let failed = self.failed_copies.iter().find(|failed| failed.description.has_shape_of(description))?;
        Some((&failed.cause, failed.retry_at))
    }

    /// Why the slot cannot continue after the `last` commit, if so. `now` describes the server of this attempt.
    pub(super) fn new_slot_cause(&self, last: Option<&Source>, now: &Source, slot: Option<Slot>) -> Option<String> {
        let Some(last) = last else { return Some("the first load".to_owned()) };
        if self.new_slot.is_some() {
            return self.new_slot.clone();
        }
        let Some(slot) = slot else { return Some("the database does not have the slot".to_owned()) };
        let cause = match slot.confirmed {
            Some(_) if last.publication != now.publication => "the publication is another one",
            Some(confirmed) if slot.is_usable && confirmed == last.position => return None,
            // PostgreSQL would silently skip the changes in between.
            Some(confirmed) if slot.is_usable && confirmed > last.position => "the slot is ahead of the last commit",
            Some(_) if slot.is_usable && last.server_started_us == now.server_started_us => return None,
            // A restored server has other changes at the same positions.
            Some(_) if slot.is_usable => "the server has restarted, and the slot is behind the last commit",
            Some(_) | None => "the slot has lost its WAL",
        };
        Some(cause.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Source = Source { position: Lsn(100), server_started_us: 7, publication: 1, copies: 0 };
    const RESTARTED: Source = Source { server_started_us: 8, ..LAST };

    fn slot_at(position: u64) -> Slot {
        Slot { confirmed: Some(Lsn(position)), held_bytes: 0, is_usable: true, process_id: None }
    }

    #[test]
    fn a_slot_continues_only_at_the_stored_position_or_behind_it_without_a_restart() {
        for (now, slot, continues) in [
            (LAST, Some(slot_at(100)), true),
            (RESTARTED, Some(slot_at(100)), true),
            (LAST, Some(slot_at(99)), true),
            (RESTARTED, Some(slot_at(99)), false),
            (LAST, Some(slot_at(101)), false),
            (LAST, None, false),
            (LAST, Some(Slot { is_usable: false, ..slot_at(100) }), false),
            (LAST, Some(Slot { confirmed: None, ..slot_at(100) }), false),
            (Source { publication: 2, ..LAST }, Some(slot_at(100)), false),
        ] {
            let cause = AttemptHistory::default().new_slot_cause(Some(&LAST), &now, slot);
            assert_eq!(cause.is_none(), continues, "{now:?} {cause:?}");
        }
        assert!(AttemptHistory::default().new_slot_cause(None, &LAST, Some(slot_at(0))).is_some());
    }

    #[test]
    fn a_stream_that_always_ends_before_it_catches_up_gets_a_new_slot_until_a_copy_commits() {
        let mut attempts = AttemptHistory::default();
        for number in 1..=2 * BROKEN_STREAMS_MAX - 1 {
            assert_eq!(attempts.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))), None);
            if number == BROKEN_STREAMS_MAX {
                attempts.note_progress();
            }
            attempts.learn(Halt::Broken("out of memory".to_owned()));
        }
        assert!(attempts.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))).unwrap().contains("out of memory"));
        attempts.note_copy();
        assert_eq!(attempts.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))), None);
    }

    #[test]
    fn slow_commits_leave_time_for_a_backlog_and_a_commit_of_the_position_delays_no_change() {
        let start = Instant::now();
        let [slow, later] = [300, 10_000].map(|ms| start + Duration::from_millis(ms));
        let mut pace = CommitPace::new(start);
        pace.note_commit(start..slow, true);
        assert_eq!(pace.due_at(true, Backlog::None), start + COMMIT_INTERVAL);
        assert_eq!(pace.due_at(true, Backlog::Some), slow + Duration::from_millis(1_200));

        pace.note_commit(later..later, false);
        assert!(pace.due_at(true, Backlog::Some) < later);
        assert_eq!(pace.due_at(false, Backlog::None), later + IDLE_COMMIT_INTERVAL);
    }

    #[test]
    fn a_sender_is_idle_only_at_the_end_of_a_page_and_after_answers_without_progress() {
        // The wanted position, the sender's progress between two answers, and whether it answers.
        for (wanted, step, answers, is_idle) in
            [(16_384, 0, true, true), (16_000, 0, true, false), (16_384, 8, true, false), (16_384, 0, false, false)]
        {
            let mut probe = IdleProbe::default();
            for round in 0..=u64::from(IDLE_ANSWERS) {
                assert_eq!(probe.idle_at, Lsn(0));
                assert_eq!(probe.after_silence(Lsn(wanted), Lsn(100 + round * step)), answers || round == 0);
                if answers {
                    probe.note_keepalive();
                }
            }
            assert_eq!(probe.idle_at == Lsn(wanted), is_idle);
        }
    }

    #[test]
    fn a_table_that_changes_before_each_copy_has_read_it_gets_an_early_lock_and_finally_fails() {
        let table_with = |id: u32, version: u32| -> Description {
            let fields = serde_json::json!({
                "id": id, "schema": "public", "name": "t", "columns": [], "key": [], "left_out": [],
                "is_partitioned": false, "partitions": [], "version": version.to_string(), "warnings": [],
            });
            serde_json::from_value(fields).unwrap()
        };
        let mut attempts = AttemptHistory::default();
        for copy in 0..=OVERTAKEN_COPIES_MAX {
            // The copy reads the first table in time, and the third one does not change.
            let tables = vec![table_with(1, copy), table_with(2, copy), table_with(3, 0)];
            let noted = attempts.note_snapshot(Duration::from_secs(4), tables);
            assert_eq!(noted.is_err(), copy == OVERTAKEN_COPIES_MAX);
            assert_eq!([1, 2, 3].map(|id| attempts.has_overtaken(id)), [false, copy > 0, false]);
            assert_eq!(attempts.snapshot_jitter(4_700), Duration::from_millis(700));
            attempts.note_read(1);
            attempts.learn(noted.err().unwrap_or_else(Halt::gave_way));
        }
        assert_eq!([1, 2, 3].map(|id| attempts.failure_of(&table_with(id, 99)).is_some()), [false, true, false]);
    }
}

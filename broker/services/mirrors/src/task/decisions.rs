//! The decisions of a mirror's task that need no I/O: whether a slot continues, what earlier attempts have shown, when
//! a commit is due, and whether the sender has sent all that it can.

use std::ops::Range;
use std::time::Duration;

use levada_model::TopicName;
use levada_postgres::{Description, Lsn, Slot};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::halt::Halt;

/// After so many streams that have ended before they caught up, the changes themselves count as the cause.
const BROKEN_STREAMS_MAX: u32 = 5;
/// A table whose copy has failed is tried again after this time, or when its description changes.
const COPY_RETRY: Duration = Duration::from_secs(60);
/// The longest random delay after a copy that did not finish.
const SNAPSHOT_JITTER_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two commits with changes.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The longest between any two, so that the slot advances and readers know that the tables are current.
const IDLE_COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// With a backlog, the task works so many times as long as its last commit took, within this limit. Else slow commits
/// would leave it no time to catch up.
const BACKLOG_FACTOR: u32 = 4;
const BACKLOG_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The smallest page of WAL that servers have in practice.
const WAL_PAGE_BYTES: u64 = 8 << 10;
/// So many answers in a row with the same position show that the sender waits for WAL.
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

/// What earlier attempts have shown. It need not be stored: a new task reads the same changes, and learns the same.
#[derive(Default)]
pub(super) struct Lessons {
    /// The tables that need a copy, with the causes. The newest is last.
    copy_causes: Vec<(TopicName, String)>,
    /// The tables that have changed between the snapshot of a copy and their turn in it.
    overtaking: Vec<TopicName>,
    /// While a copy has its snapshot and no commit: how long it has waited for the snapshot.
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
    idle_at: Lsn,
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

    /// The sender has sent all commits before this position.
    pub(super) fn idle_at(&self) -> Lsn {
        self.idle_at
    }
}

impl Lessons {
    pub(super) fn learn(&mut self, halt: Halt) {
        let now = Instant::now();
        self.failed_copies.retain(|failed| failed.retry_at > now);
        if self.snapshot_wait.take().is_some() {
            match &halt {
                Halt::NeedsCopy(table, _) if !self.overtaking.contains(table) => self.overtaking.push(table.clone()),
                Halt::NeedsCopy(..) => {}
                // The copy may have given way because one of these tables is too large for an early lock.
                _ => self.overtaking.clear(),
            }
        }
        match halt {
            Halt::NeedsCopy(table, cause) => {
                self.copy_causes.retain(|(marked, _)| *marked != table);
                self.copy_causes.push((table, cause));
            }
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

    /// A copy has got its snapshot after this wait.
    pub(super) fn note_snapshot(&mut self, wait: Duration) {
        self.snapshot_wait = Some(wait);
    }

    /// The delay after a copy that did not finish. A snapshot comes when a long transaction ends. If such transactions
    /// and the changes of a table are both periodic, each new snapshot could otherwise meet a change again.
    pub(super) fn snapshot_jitter(&self, random: u64) -> Duration {
        let range = self.snapshot_wait.unwrap_or_default().min(SNAPSHOT_JITTER_MAX);
        Duration::from_millis(random.checked_rem(range.as_millis() as u64).unwrap_or(0))
    }

    /// Whether a change of this table has ended a copy since the last one that has committed.
    pub(super) fn has_overtaken(&self, table: &TopicName) -> bool {
        self.overtaking.contains(table)
    }

    /// A copy has committed.
    pub(super) fn note_copy(&mut self) {
        self.snapshot_wait = None;
        self.overtaking.clear();
        self.copy_causes.clear();
        self.new_slot = None;
        self.broken_streams = 0;
    }

    /// Why a table needs a copy, and a number that is higher for a newer cause.
    pub(super) fn copy_cause_of(&self, table: &TopicName) -> Option<(usize, &str)> {
        let index = self.copy_causes.iter().position(|(marked, _)| marked == table)?;
        Some((index, &self.copy_causes[index].1))
    }

    /// Why a table cannot be copied, and when to try again.
    pub(super) fn failure_of(&self, description: &Description) -> Option<(&str, Instant)> {
        let failed = self.failed_copies.iter().find(|failed| failed.description == *description)?;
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
            let cause = Lessons::default().new_slot_cause(Some(&LAST), &now, slot);
            assert_eq!(cause.is_none(), continues, "{now:?} {cause:?}");
        }
        assert!(Lessons::default().new_slot_cause(None, &LAST, Some(slot_at(0))).is_some());
    }

    #[test]
    fn a_stream_that_always_ends_before_it_catches_up_gets_a_new_slot_until_a_copy_commits() {
        let mut lessons = Lessons::default();
        for number in 1..=2 * BROKEN_STREAMS_MAX - 1 {
            assert_eq!(lessons.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))), None);
            if number == BROKEN_STREAMS_MAX {
                lessons.note_progress();
            }
            lessons.learn(Halt::Broken("out of memory".to_owned()));
        }
        assert!(lessons.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))).unwrap().contains("out of memory"));
        lessons.note_copy();
        assert_eq!(lessons.new_slot_cause(Some(&LAST), &LAST, Some(slot_at(100))), None);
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
                assert_eq!(probe.idle_at(), Lsn(0));
                assert_eq!(probe.after_silence(Lsn(wanted), Lsn(100 + round * step)), answers || round == 0);
                if answers {
                    probe.note_keepalive();
                }
            }
            assert_eq!(probe.idle_at() == Lsn(wanted), is_idle);
        }
    }

    #[test]
    fn only_a_change_that_ends_a_copy_gives_its_table_an_early_lock_and_delays_the_next_snapshot() {
        let table = TopicName::new("a").unwrap();
        let mut lessons = Lessons::default();
        lessons.learn(Halt::NeedsCopy(table.clone(), String::new()));
        assert_eq!((lessons.has_overtaken(&table), lessons.snapshot_jitter(4_700)), (false, Duration::ZERO));

        lessons.note_snapshot(Duration::from_secs(4));
        assert_eq!(lessons.snapshot_jitter(4_700), Duration::from_millis(700));
        lessons.learn(Halt::NeedsCopy(table.clone(), String::new()));
        assert!(lessons.has_overtaken(&table));

        lessons.note_snapshot(Duration::ZERO);
        lessons.learn(Halt::gave_way());
        assert!(!lessons.has_overtaken(&table));
    }

    #[test]
    fn causes_of_copies_stay_over_attempts_and_the_newest_has_the_highest_number() {
        let [first, second] = ["a", "b"].map(|name| TopicName::new(name).unwrap());
        let mut lessons = Lessons::default();
        for table in [&first, &second, &first] {
            lessons.learn(Halt::NeedsCopy(table.clone(), String::new()));
            lessons.learn(Halt::gave_way());
        }
        assert!(lessons.copy_cause_of(&first).unwrap().0 > lessons.copy_cause_of(&second).unwrap().0);
        lessons.note_copy();
        assert_eq!(lessons.copy_cause_of(&first), None);
    }
}

//! What a mirror's task shares with those who ask about it: its status, and the waits of queries.

use std::time::Duration;

use levada_api::{MirrorCopy, MirrorState, MirrorStatus, MirrorTable, MirrorTableState};
use levada_model::{Timestamp, TopicName, ordered};
use levada_postgres::{Finding, Lsn, Slot};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::halt::Halt;
use super::questions::{Question, Questions};
use crate::context::MirrorContext;
use crate::error::to_finding;

/// A mirror that follows reaches a question more often than this.
const CURRENT_MS: u64 = 5_000;

/// The handle of a task.
pub(crate) struct Progress {
    context: MirrorContext,
    pub(crate) questions: Questions,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The status, without the fields that [`Progress::status`] computes.
    status: MirrorStatus,
    /// The tables have all commits before this time.
    as_of: Option<Timestamp>,
    /// The requests for a copy that the status knows of.
    copies: Option<u64>,
    /// The time since which the storage or a quota has delayed the task.
    held_up_since: Option<Instant>,
    /// Whether an attempt has failed since the tables were last current.
    has_failed: bool,
}

impl Progress {
    pub(super) fn new(context: MirrorContext) -> Self {
        Self { context, questions: Questions::default(), state: Mutex::default() }
    }

    pub(crate) fn status(&self) -> MirrorStatus {
        let now = self.context.engine.now();
        let requested = self.context.copies();
        let oldest = self.questions.oldest();
        let state = self.state.lock();
        let mut status = state.status.clone();
        if state.copies.is_some_and(|copies| copies < requested) && status.state != MirrorState::Copying {
            status.state = MirrorState::Copying;
            status.reason = None;
        }
        status.node = Some(self.context.engine.node().0);
        status.lag_ms = state.as_of.map(|as_of| match age_ms(as_of, now) {
            // The time between two questions is no lag.
            age if age < CURRENT_MS && status.state == MirrorState::Following => {
                oldest.map_or(0, |question| age_ms(question.asked_at, now))
            }
            age => age,
        });
        status
    }

    pub(super) fn note_halt(&self, halt: &Halt, copies: u64) {
        let reason = halt.reason();
        let mut state = self.state.lock();
        state.held_up_since = None;
        if halt.is_failure() {
            state.copies = Some(copies);
        }
        if state.status.reason.as_ref() != Some(&reason) {
            // As `Debug`, because the names in it are the database's.
            if halt.is_failure() {
                tracing::warn!(mirror = %self.context.name, ?reason, "a mirror waits");
            } else {
                tracing::info!(mirror = %self.context.name, ?reason, "a mirror returns to its last commit");
            }
        }
        // After a single failure, the next attempt may well be in time for a query.
        let is_repeated = halt.is_failure() && std::mem::replace(&mut state.has_failed, true);
        let status = &mut state.status;
        status.state = if halt.is_failure() { MirrorState::Waiting } else { MirrorState::Copying };
        status.reason = Some(reason.clone());
        status.copy.take_if(|copy| copy.ended_at.is_none());
        for table in status.tables.iter_mut().filter(|table| table.state == MirrorTableState::Copying) {
            table.state = MirrorTableState::Pending;
        }
        if let Halt::Refused(finding) = halt {
            let finding = to_finding(finding.clone());
            status.findings.retain(|other| *other != finding);
            status.findings.insert(0, finding);
        }
        drop(state);
        if is_repeated { self.questions.refuse(reason) } else { self.questions.accept() }
    }

    pub(super) fn note_following(&self, copies: u64) {
        tracing::info!(mirror = %self.context.name, "a mirror follows the database");
        self.questions.accept();
        let mut state = self.state.lock();
        state.copies = Some(copies);
        state.status.state = MirrorState::Following;
        state.status.reason = None;
    }

    /// `position` is stored, and the tables have all commits before the time.
    pub(super) fn note_commit(&self, position: Lsn, as_of: Timestamp) {
        let mut state = self.state.lock();
        state.status.position = Some(position.to_string());
        state.as_of = Some(as_of);
    }

    /// The tables have all commits before the question.
    pub(super) fn note_reached(&self, question: Question) {
        let mut state = self.state.lock();
        state.as_of = Some(question.asked_at);
        state.has_failed = false;
        drop(state);
        self.questions.reach(question);
    }

    pub(super) fn note_slot(&self, slot: Option<&Slot>) {
        let status = &mut self.state.lock().status;
        status.slot = slot.map(|_| self.context.database.slot.clone());
        status.held_wal_bytes = slot.map(|slot| slot.held_bytes);
    }

    pub(super) fn set_findings(&self, findings: &[Finding]) {
        self.state.lock().status.findings = findings.iter().cloned().map(to_finding).collect();
    }

    /// Sets the reason why the task waits, although it has not failed.
    pub(super) fn set_reason(&self, reason: Option<String>) {
        self.state.lock().status.reason = reason;
    }

    /// The tables keep the counts of their last copies.
    pub(super) fn set_tables(&self, mut tables: Vec<MirrorTable>) {
        let status = &mut self.state.lock().status;
        ordered::sort_by(&mut tables, |first, second| first.name.cmp(&second.name));
        for table in tables.iter_mut().filter(|table| table.state == MirrorTableState::Ready) {
            if let Some(old) = find_table(&mut status.tables, &table.name) {
                table.copied_rows = old.copied_rows;
                table.differences = old.differences;
            }
        }
        status.tables = tables;
    }

    pub(super) fn has_tables(&self) -> bool {
        !self.state.lock().status.tables.is_empty()
    }

    pub(super) fn begin_copy(&self, cause: String, tables: usize) {
        tracing::info!(mirror = %self.context.name, ?cause, tables, "a mirror begins a copy");
        self.questions.accept();
        let status = &mut self.state.lock().status;
        status.state = MirrorState::Copying;
        status.reason = None;
        let started_at = self.context.engine.now().0;
        status.copy = Some(MirrorCopy { cause, started_at, tables: tables as u32, ..MirrorCopy::default() });
    }

    /// The copy has its snapshot, and so its final list of tables.
    pub(super) fn set_copy_size(&self, tables: usize, estimated_rows: Option<u64>) {
        if let Some(copy) = &mut self.state.lock().status.copy {
            copy.tables = tables as u32;
            copy.estimated_rows = estimated_rows;
        }
    }

    /// The copy has read more rows of a table, and has found more differences.
    pub(super) fn count_copied(&self, table: &TopicName, rows: u64, differences: u64) {
        let status = &mut self.state.lock().status;
        if let Some(copy) = &mut status.copy {
            copy.rows += rows;
            copy.differences += differences;
        }
        if let Some(table) = find_table(&mut status.tables, table.as_str()) {
            table.state = MirrorTableState::Copying;
            *table.copied_rows.get_or_insert(0) += rows;
            *table.differences.get_or_insert(0) += differences;
        }
    }

    pub(super) fn end_table(&self, table: &TopicName) {
        let status = &mut self.state.lock().status;
        if let Some(copy) = &mut status.copy {
            copy.tables_done += 1;
        }
        if let Some(table) = find_table(&mut status.tables, table.as_str()) {
            table.state = MirrorTableState::Pending;
        }
    }

    pub(super) fn end_copy(&self) {
        if let Some(copy) = &mut self.state.lock().status.copy {
            copy.ended_at = Some(self.context.engine.now().0);
            let MirrorCopy { rows, differences, .. } = *copy;
            tracing::info!(mirror = %self.context.name, rows, differences, "a mirror has committed a copy");
        }
    }

    pub(super) fn set_held_up(&self, is_held_up: bool) {
        let since = &mut self.state.lock().held_up_since;
        *since = is_held_up.then(|| since.unwrap_or_else(Instant::now));
    }

    pub(super) fn held_up_time(&self) -> Duration {
        self.state.lock().held_up_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

fn find_table<'a>(tables: &'a mut [MirrorTable], name: &str) -> Option<&'a mut MirrorTable> {
    let index = tables.binary_search_by(|table| table.name.as_str().cmp(name)).ok()?;
    Some(&mut tables[index])
}

fn age_ms(time: Timestamp, now: Timestamp) -> u64 {
    now.0.saturating_sub(time.0).try_into().unwrap_or(0)
}

//! The commits of an operator, its restore from them, and the size of its state. Not here: their bytes (`change_log`).

use super::Operator;
use crate::change_log::{Changes, CommitReader, RestoreError, StoredCommit};
use crate::file::FileError;
use crate::state::Progress;

impl Operator {
    /// Whether a commit has anything to do. A little idle time counts only if it has closed or removed a window.
    pub fn has_changes(&self) -> bool {
        let now = &self.progress;
        let then = &self.committed;
        self.store.changed().len() > 0
            || (now.last_record, now.state_version) != (then.last_record, then.state_version)
            || now.fan_out != then.fan_out
            || (&now.day, now.history) != (&then.day, then.history)
            || self.has_idle_progress
            || (now != then && then.next_end(now.open_from, &self.options, &self.store).is_some())
            || self.store.ending_from(0).next().is_some_and(|(bounds, _)| bounds.end < now.gone_before)
            || (now.gone_before > then.gone_before && self.store.has_saved_end_before(now.gone_before))
            || self.log.needs_sweep(&self.store)
    }

    /// Encodes the next commit. `note` has what the task needs after a restore, such as its positions.
    ///
    /// # Errors
    /// If the state file has failed.
    pub fn changes(&self, note: &[u8]) -> Result<Changes, FileError> {
        self.log.clone().write(&self.store, &self.progress, note)
    }

    /// Notes that the transaction with these changes has committed. The operator must be unchanged since it returned
    /// them.
    pub fn commit(&mut self, changes: &Changes) {
        self.log = changes.log_after.clone();
        self.commit_in_memory();
    }

    /// The commit of an operator without a changelog. It frees the old values, and the parts that have expired.
    pub fn commit_in_memory(&mut self) {
        self.store.commit(self.progress.gone_before);
        self.continue_from(self.progress.clone());
        self.find_saved_end();
    }

    /// Returns to the last commit.
    pub fn rollback(&mut self) {
        self.store.rollback();
        self.closing = None;
        self.continue_from(self.committed.clone());
    }

    /// Applies the next commit of the changelog to a new operator.
    ///
    /// # Errors
    /// If the log is damaged, or the state file fails. The operator is then unusable.
    pub fn restore(&mut self, commit: &StoredCommit) -> Result<(), RestoreError> {
        let progress = self.log.read(commit, &mut self.store)?;
        self.continue_from(progress);
        self.find_saved_end();
        Ok(self.store.check_file()?)
    }

    /// Ends a restore.
    ///
    /// # Errors
    /// If blocks are missing at the start or the end of the log.
    pub fn finish_restore(&self, reader: CommitReader) -> Result<(), RestoreError> {
        self.log.check_ends(&reader)
    }

    /// Sets by how much the changelog may exceed twice the state before a sweep begins. It must exceed a commit
    /// without changes. Tests use it to get sweeps with little data.
    pub fn set_log_slack(&mut self, bytes: usize) {
        self.log.slack_bytes = bytes;
    }

    /// An estimate of the memory of the state, with the old values.
    pub fn memory_bytes(&self) -> usize {
        self.store.memory_bytes()
    }

    /// An estimate of the old and new values since the last commit.
    pub fn uncommitted_bytes(&self) -> usize {
        self.store.uncommitted_bytes()
    }

    /// The number of stored windows, panes, rows, keys or waiting records.
    pub fn part_count(&self) -> usize {
        self.store.part_count()
    }

    pub(super) fn continue_from(&mut self, committed: Progress) {
        self.has_idle_progress = false;
        self.owed.begin_run();
        (self.progress, self.before_run, self.committed) = (committed.clone(), committed.clone(), committed);
    }
}

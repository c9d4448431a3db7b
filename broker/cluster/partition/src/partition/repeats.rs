//! Finds the earlier attempt of an append without appending. Not here: when a request needs that (the engine).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_log::{AppendError, AppendNumbers, PartitionLog};
use levada_model::{ClusterCause, ClusterError};
use levada_threads::run_blocking;
use tokio::time::timeout;

use super::role::{Role, SETTLE_WAIT};
use crate::{AppendResult, Partition};

/// The first result of an append, if a partition has it. The error is [`AppendError::KeyReused`].
pub type Repeat = Result<Option<AppendResult>, AppendError>;

impl Partition {
    /// Checks that a search can begin. It would wait for the log, which its owner holds while the disk hangs.
    ///
    /// # Errors
    /// While the disk hangs.
    pub fn check_searchable(&self) -> Result<(), ClusterError> {
        let Some(reason) = self.directory.hung() else { return Ok(()) };
        let message =
            format!("partition {} cannot search for an earlier attempt of this request: {reason}", self.index);
        Err(ClusterError::new(ClusterCause::LeaderMoved, message))
    }

    /// The result of the first append with these numbers, if it is committed, even if a new append would be rejected
    /// now.
    pub async fn find_repeat(self: &Arc<Self>, numbers: AppendNumbers) -> Repeat {
        let stored = self.find_stored(numbers).await?;
        // The log also remembers appends that are not committed, or that the disk failed to store.
        Ok(stored.filter(|first| first.base_offset < self.high_watermark()))
    }

    /// Like [`find_repeat`](Self::find_repeat), for each append. It also finds uncommitted appends, and waits for their
    /// commit. An append that it does not find cannot be committed from an earlier epoch. It waits for a second at
    /// most.
    ///
    /// # Errors
    /// When this replica does not lead, or needs replicas or a controller that do not answer in time.
    pub async fn find_final_repeats(self: &Arc<Self>, all: &[AppendNumbers]) -> Result<Vec<Repeat>, ClusterError> {
        let search = timeout(SETTLE_WAIT, async {
            self.wait_until_final().await?;
            let mut found = Vec::with_capacity(all.len());
            for numbers in all {
                found.push(match self.find_stored(*numbers).await {
                    Ok(Some(first)) if first.base_offset >= self.high_watermark() => {
                        self.wait_until_committed().await?;
                        self.find_repeat(*numbers).await
                    }
                    repeat => repeat,
                });
            }
            Ok(found)
        });
        let Ok(found) = search.await else {
            self.check_in_sync()?;
            return Err(ClusterError::not_final(self.index));
        };
        found
    }

    /// Waits until this replica is a [final](levada_replication::Leader::is_final) leader.
    async fn wait_until_final(&self) -> Result<(), ClusterError> {
        let ended = self.role_changes.wait_for(|()| {
            let Role::Leading(leader) = &mut self.replica.lock().role else {
                return Some(Err(ClusterError::leader_moved(self.index)));
            };
            if leader.is_final() {
                return Some(Ok(()));
            }
            leader.request_final();
            if leader.wants_change(self.directory.tick(), self.timing()) {
                self.directory.proposal_due().notify_one();
            }
            None
        });
        ended.await
    }

    async fn find_stored(self: &Arc<Self>, numbers: AppendNumbers) -> Repeat {
        // The search is in memory. It needs another thread only while the owner writes or syncs.
        if let Some(log) = self.log.try_lock() {
            return self.find_in(log.as_ref(), &numbers);
        }
        let partition = self.clone();
        run_blocking(move || partition.find_in(partition.log.lock().as_ref(), &numbers)).await
    }

    fn find_in(&self, log: Option<&PartitionLog>, numbers: &AppendNumbers) -> Repeat {
        let Some(log) = log else { return Ok(None) };
        let stored = log.find_repeat(numbers, self.directory.time_range().earliest)?;
        let append_time = self.append_time.load(Ordering::Acquire);
        Ok(stored.map(|(base_offset, appended_at)| AppendResult {
            base_offset,
            appended_at,
            append_time,
            duplicate: true,
        }))
    }
}

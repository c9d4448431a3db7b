//! The waits for open transactions. No query sees a record behind one, also if another producer has written it.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use levada_engine::{Fetched, Isolation, PartitionHandle, refresh_marks};
use levada_model::{Offset, RecordPart, Warning, WarningCode};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Change;
use crate::error::QueryCause;
use crate::key_index::KeyForm;
use crate::tombstones::read_uncommitted;

/// The search for the last record that has one of some keys.
struct LastRecord {
    form: KeyForm,
    keys: HashSet<Vec<u8>>,
    offset: Option<Offset>,
}

impl Change<'_> {
    /// Waits until the query can see the records that were stored before the statement, as far as they may concern it.
    pub(super) async fn wait_for_earlier_writes(&mut self) -> Result<(), QueryCause> {
        let state = self.topic.state_full();
        refresh_marks(state.partitions()).await?;
        let ends: Vec<_> =
            state.partitions().map(|partition| (partition.clone(), partition.high_watermark())).collect();
        let deadline = Instant::now() + self.context.wait();
        for (partition, end) in ends {
            let stable = partition.last_stable_offset();
            if stable >= end {
                continue;
            }
            if let Some(keys) = &self.plan.keys {
                self.wait_for_keys(&partition, stable..end, keys.iter().cloned().collect(), deadline).await?;
            } else if !wait_for_bound(&partition, Isolation::ReadCommitted, end, deadline).await {
                let cause = format!(
                    "the statement has not seen the records of {} behind an open transaction: end that \
                     transaction, or raise wait_ms",
                    self.plan.name
                );
                self.warn(Warning::new(WarningCode::WriterBehind, cause));
            }
        }
        Ok(())
    }

    /// Waits until each record of these keys in some offsets is decided. Returns whether there was one.
    pub(super) async fn wait_for_keys(
        &self,
        partition: &PartitionHandle,
        offsets: Range<Offset>,
        keys: HashSet<Vec<u8>>,
        deadline: Instant,
    ) -> Result<bool, QueryCause> {
        let search = LastRecord { form: self.form.clone(), keys, offset: None };
        let offsets = (partition.index(), offsets);
        let search = read_uncommitted(self.service, self.who, &self.topic, offsets, search, LastRecord::add).await?;
        let Some(last) = search.offset else { return Ok(false) };
        if wait_for_bound(partition, Isolation::ReadCommitted, last.advance(1), deadline).await {
            return Ok(true);
        }
        Err(QueryCause::Busy(format!(
            "a row of {} has a record in or behind an open transaction in partition {}: try again when that has \
             ended, or raise wait_ms",
            self.plan.name,
            partition.index()
        )))
    }
}

impl LastRecord {
    fn add(&mut self, fetched: &Fetched) {
        for stored in fetched.records().flatten() {
            levada_model::cancellation_point();
            let Some(key) = &stored.record.key else { continue };
            if self.keys.contains(&*self.form.key(key, stored.record.frame_header(RecordPart::Key))) {
                self.offset = Some(stored.offset);
            }
        }
    }
}

/// Returns whether readers with this isolation can read up to `end` before the deadline.
pub(super) async fn wait_for_bound(
    partition: &PartitionHandle,
    isolation: Isolation,
    end: Offset,
    deadline: Instant,
) -> bool {
    let woken = Arc::new(Notify::new());
    loop {
        let _waiter = partition.waiters().register(isolation, Offset(end.0.saturating_sub(1)), &woken);
        if partition.bound(isolation) >= end {
            return true;
        }
        if timeout_at(deadline, woken.notified()).await.is_err() {
            return false;
        }
    }
}

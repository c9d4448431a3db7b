//! The waits for open transactions. No query sees a record behind one, also if another producer has written it.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use levada_engine::{Isolation, PartitionHandle, refresh_marks};
use levada_model::{Offset, Warning, WarningCode};
use tokio::time::Instant;

use super::Change;
use crate::error::QueryCause;
use crate::hidden_records::{HiddenSearch, wait_for_bound};
use crate::key_index::KeyHash;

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
                let keys = keys.iter().map(|key| self.service.indexes.hasher.hash(key)).collect();
                self.wait_for_keys(&partition, stable..end, keys, deadline).await?;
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
        keys: HashSet<KeyHash>,
        deadline: Instant,
    ) -> Result<bool, QueryCause> {
        let Self { service, who, topic, form, .. } = self;
        let is_wanted = Arc::new(move |key: KeyHash| keys.contains(&key));
        let search = HiddenSearch { service, who, topic, form: form.clone(), is_wanted };
        let Some(last) = search.find(partition, offsets).await?.pop() else { return Ok(false) };
        if wait_for_bound(partition, Isolation::ReadCommitted, last.offset.advance(1), deadline).await {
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

//! An aggregator module with the limit of its use, and with errors that name a remedy.

use std::iter;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Groups, ModuleCallError};
use levada_model::limits::STATEFUL_STATE_BYTES_MAX;

use super::removal::NEEDS_REMOVE;
use crate::steps::findings::excerpt;

pub(crate) const NEEDS_MERGE: &str = "session windows need a module that implements merge";

pub(crate) struct LimitedAggregator {
    pub(crate) module: Arc<dyn Aggregator>,
    /// The largest accumulator.
    pub(crate) bytes_max: usize,
}

impl LimitedAggregator {
    fn check(
        &self,
        groups: &Groups,
        each_record: bool,
        accumulators: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        let bytes_max = self.bytes_max;
        let Some(index) = accumulators.iter().position(|accumulator| accumulator.len() > bytes_max) else {
            return Ok(accumulators);
        };
        let mut keys = groups
            .groups
            .iter()
            .flat_map(|group| iter::repeat_n(&*group.key, if each_record { group.records.len() } else { 1 }));
        let key = excerpt(keys.nth(index).unwrap_or_default());
        let bytes = accumulators[index].len();
        let mut reason = format!("the accumulator of key {key:?} has {bytes} bytes; at most {bytes_max} are allowed: ");
        if bytes <= STATEFUL_STATE_BYTES_MAX {
            reason += &format!("raise aggregate.state_bytes_max (up to {STATEFUL_STATE_BYTES_MAX}), or ");
        }
        Err(ModuleCallError::Failed {
            reason: reason + "use smaller groups or windows, or keep a summary of the values",
        })
    }
}

impl Aggregator for LimitedAggregator {
    fn state_version(&self) -> u32 {
        self.module.state_version()
    }

    fn thread_cpu(&self) -> Duration {
        self.module.thread_cpu()
    }

    fn reads_places(&self) -> bool {
        self.module.reads_places()
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        self.check(groups, each_record, self.module.fold(groups, batch, each_record)?)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        self.module.result(groups)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        match self.module.merge(groups) {
            Err(ModuleCallError::Unsupported) if !groups.groups.is_empty() => {
                Err(ModuleCallError::Failed { reason: NEEDS_MERGE.to_owned() })
            }
            merged => self.check(groups, false, merged?),
        }
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        match self.module.subtract(groups, batch) {
            Err(ModuleCallError::Unsupported) => Err(ModuleCallError::Failed { reason: NEEDS_REMOVE.to_owned() }),
            subtracted => self.check(groups, false, subtracted?),
        }
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        self.check(groups, false, self.module.migrate(from_version, groups)?)
    }
}

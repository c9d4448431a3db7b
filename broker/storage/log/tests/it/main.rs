//! The log from outside: one program, a folder for each kind of behaviour.

mod batch;
mod compaction;
mod identity;
mod journal;
mod partition;
mod recovery;
mod replication;
mod storage;
mod transactions;

use std::sync::Arc;

use levada_log::{LogIdentity, PartitionLog, Retained, StorageError};
use levada_model::{Offset, PartitionIndex, TimeRange, TopicId};
use uuid::Uuid;

/// Whose log the tests open.
const IDENTITY: LogIdentity = LogIdentity { topic: TopicId(Uuid::from_u128(7)), partition: PartitionIndex(0) };

/// All steps of a log's maintenance in one call.
trait Maintain {
    fn maintain(&mut self, now: impl Into<TimeRange>, removable_end: Offset) -> Result<Retained, Arc<StorageError>>;
}

impl Maintain for PartitionLog {
    fn maintain(&mut self, now: impl Into<TimeRange>, removable_end: Offset) -> Result<Retained, Arc<StorageError>> {
        let now = now.into();
        self.begin_maintenance(now)?;
        while let Some(syncs) = self.continue_settling(Offset(u64::MAX))? {
            // The next call returns every other error.
            if let Err(error) = syncs.run()
                && error.is_out_of_files()
            {
                return Err(error);
            }
        }
        let retained = self.retain(now, removable_end)?;
        self.close_quiet_files();
        Ok(retained)
    }
}

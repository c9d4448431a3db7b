//! What the journal gets from a log directory. Not here: which appends share it (`partition::round`).

use std::path::{Path, PathBuf};

use levada_log::{JournalHost, LogIdentity};
use levada_model::{PartitionIndex, TopicId};
use levada_threads::{random_id, run_in_parallel};

pub(crate) struct DirectoryHost {
    pub(crate) logs_dir: PathBuf,
    pub(crate) raise_format: Box<dyn Fn() -> bool + Send + Sync>,
}

impl JournalHost for DirectoryHost {
    fn raise_format(&self) -> bool {
        (self.raise_format)()
    }

    fn random(&self) -> u64 {
        // Each half has some fixed bits, in other places.
        let (high, low) = random_id().as_u64_pair();
        high ^ low
    }

    fn log_dir(&self, log: LogIdentity) -> PathBuf {
        partition_dir(&self.logs_dir, log.topic, log.partition)
    }

    fn run_each(&self, count: usize, work: &(dyn Fn(usize) + Sync)) {
        run_in_parallel((0..count).collect(), work);
    }
}

pub(crate) fn partition_dir(logs_dir: &Path, topic: TopicId, partition: PartitionIndex) -> PathBuf {
    logs_dir.join(topic.to_string()).join(partition.to_string())
}

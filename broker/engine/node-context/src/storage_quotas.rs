//! The quotas for the bytes of all topics with a prefix. One replica of each partition counts. Of the broker's own
//! topics, those of processors and rebuilds count, and with them the state files of this node.
//!
//! A produce passes while the topics are below the quota, whatever its size. Not here: the quotas of principals
//! (`levada_access_control`).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use levada_engine_errors::ProduceError;
use levada_membership::Metadata;
use levada_metadata::{Image, StateLayout};
use levada_model::{ProcessorName, TopicName};
use levada_partition::PartitionKey;
use levada_threads::join_all;
use levada_topic_catalog::{Catalog, PartitionHandle};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The sum of up to this many partitions is computed for each produce.
const FEW_PARTITIONS: usize = 32;
/// How long a larger sum is used for each of its partitions. So summing takes a small part of one core.
const REUSE_FOR_EACH_PARTITION: Duration = Duration::from_micros(50);
/// How often a node asks for the sizes of the partitions that other nodes lead.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the bytes of this node's state file for a partition of a changelog. Does not block.
type FileSizes = Box<dyn Fn(PartitionKey) -> u64 + Send + Sync>;

/// Compares the sizes of topics with their quotas.
pub struct StorageQuotas {
    metadata: Arc<dyn Metadata>,
    catalog: Arc<Catalog>,
    /// The cached bytes of each prefix with many partitions, and the time at which they expire.
    sums: Mutex<BTreeMap<String, (u64, Instant)>>,
    /// The sizes of state files, which count for their change logs. The service that has such files sets this.
    pub state_files: OnceLock<FileSizes>,
}

impl StorageQuotas {
    /// The quotas come from the metadata, and the sizes from the catalog.
    pub fn new(metadata: Arc<dyn Metadata>, catalog: Arc<Catalog>) -> Self {
        Self { metadata, catalog, sums: Mutex::default(), state_files: OnceLock::new() }
    }

    /// Checks that a topic may get more records.
    pub fn check(&self, topic: &TopicName) -> Result<(), ProduceError> {
        self.room(|_, prefix| topic.as_str().starts_with(prefix)).map(drop)
    }

    /// The bytes by which the state of a processor may grow; the largest number without a quota.
    pub fn room_for_state(&self, processor: &ProcessorName) -> Result<u64, ProduceError> {
        self.room(|image, prefix| counts_state(image, prefix, processor))
    }

    /// The fewest bytes that are left of the quotas whose prefixes apply.
    fn room(&self, applies: impl Fn(&Image, &str) -> bool) -> Result<u64, ProduceError> {
        let image = self.metadata.image();
        let mut least = u64::MAX;
        for (prefix, max_bytes) in
            image.access.settings.storage_quotas.iter().filter(|(prefix, _)| applies(&image, prefix))
        {
            least = least.min(max_bytes.saturating_sub(self.size_bytes(prefix)));
            if least == 0 {
                return Err(ProduceError::StorageQuota { prefix: prefix.clone(), max_bytes: *max_bytes });
            }
        }
        Ok(least)
    }

    /// Keeps the sizes of the partitions on other nodes current, until the metadata close. Without a quota it sets no
    /// timer.
    pub async fn follow_sizes(&self) {
        while self.metadata.changes().read(Option::is_some) {
            let is_needed = || {
                let image = self.metadata.image();
                !image.access.settings.storage_quotas.is_empty() && !image.was_always_alone()
            };
            self.metadata.wait_until(is_needed).await;
            let began = Instant::now();
            let settings = self.metadata.image().access.settings.clone();
            let partitions = settings.storage_quotas.keys().flat_map(|prefix| self.partitions(prefix));
            let remote: Vec<_> = partitions.filter(|partition| !partition.is_fresh()).collect();
            // A partition without a leader keeps its last size.
            join_all(remote.into_iter().map(|partition| async move { drop(partition.try_refresh().await) })).await;
            sleep_until(began + REFRESH_INTERVAL).await;
        }
    }

    fn size_bytes(&self, prefix: &str) -> u64 {
        let now = Instant::now();
        if let Some((bytes, _)) = self.sums.lock().get(prefix).filter(|(_, until)| now < *until) {
            return *bytes;
        }
        let partitions = self.partitions(prefix);
        let bytes = partitions.iter().map(|partition| partition.size_bytes() + self.file_bytes(partition)).sum();
        // To pass a processor takes about as long as to add a partition.
        let work = partitions.len() + self.metadata.image().states.len();
        if work > FEW_PARTITIONS {
            let mut sums = self.sums.lock();
            sums.retain(|_, (_, until)| now < *until);
            sums.insert(prefix.to_owned(), (bytes, now + REUSE_FOR_EACH_PARTITION.mul_f64(work as f64)));
        }
        bytes
    }

    fn file_bytes(&self, partition: &PartitionHandle) -> u64 {
        self.state_files.get().map_or(0, |bytes_of| bytes_of((partition.topic_id(), partition.index())))
    }

    fn partitions(&self, prefix: &str) -> Vec<Arc<PartitionHandle>> {
        // The empty prefix is no name.
        let all = self.catalog.topics();
        let first = TopicName::new(prefix).ok();
        let later = all.after(first.as_ref()).take_while(|topic| topic.name().as_str().starts_with(prefix));
        let mut partitions = Vec::new();
        for topic in first.iter().filter_map(|name| all.by_name(name)).chain(later) {
            if !topic.name().is_internal() {
                partitions.extend(topic.state().partitions().cloned());
            }
        }
        let image = self.metadata.image();
        for processor in image.states.keys().filter(|processor| counts_state(&image, prefix, processor)) {
            for topic in StateLayout::topic_names(processor).iter().filter_map(|name| all.by_name(name)) {
                partitions.extend(topic.state().partitions().cloned());
            }
        }
        let results = image.running_rebuilds().flat_map(|rebuild| &rebuild.results);
        for hidden in results
            .filter(|result| result.topic.as_str().starts_with(prefix))
            .filter_map(|result| all.by_name(&result.hidden))
        {
            partitions.extend(hidden.state().partitions().cloned());
        }
        partitions
    }
}

/// Whether the state of a processor counts for the quota of a prefix. It counts as a topic with the processor's name
/// would.
///
/// It also counts as the sink does, so that no name evades a quota. But if the name has a quota that the sink lacks,
/// the processor writes to another team, whose producers its state must not stop.
fn counts_state(image: &Image, prefix: &str, processor: &ProcessorName) -> bool {
    // A state that is kept after its processor has the last document.
    let Some(own) = image.states.get(processor) else { return false };
    let name = own.spec.sql.query.as_ref().map_or(processor, |query| query.name());
    let sink = image.processors.get(name).map_or(&own.spec, |last| &last.spec).sink.as_str();
    let mut prefixes = image.access.settings.storage_quotas.keys();
    name.as_str().starts_with(prefix)
        || (sink.starts_with(prefix)
            && !prefixes.any(|other| name.as_str().starts_with(other) && !sink.starts_with(other)))
}

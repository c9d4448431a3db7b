//! The quotas for the bytes of all topics with a prefix. One replica of each partition counts, and no topic of the broker's own.
//!
//! A produce passes while the topics are below the quota, whatever its size. Not here: the quotas of principals (`levada_access_control`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine_errors::ProduceError;
use levada_membership::Metadata;
use levada_model::TopicName;
use levada_topic_catalog::{Catalog, PartitionHandle};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The sum of up to this many partitions is computed for each produce.
const FEW_PARTITIONS: usize = 32;
/// How long a larger sum is used for each of its partitions. So summing takes a small part of one core.
const REUSE_FOR_EACH_PARTITION: Duration = Duration::from_micros(50);
/// How often a node asks for the sizes of the partitions that other nodes lead.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Compares the sizes of topics with their quotas.
pub(crate) struct StorageQuotas {
    metadata: Arc<dyn Metadata>,
    catalog: Arc<Catalog>,
    /// For the prefixes with many partitions: their bytes, and until when these are used.
    sums: Mutex<BTreeMap<String, (u64, Instant)>>,
}

impl StorageQuotas {
    pub(crate) fn new(metadata: Arc<dyn Metadata>, catalog: Arc<Catalog>) -> Self {
        Self { metadata, catalog, sums: Mutex::default() }
    }

    /// Checks that a topic may get more records.
    pub(crate) fn check(&self, topic: &TopicName) -> Result<(), ProduceError> {
        let image = self.metadata.image();
        let mut own =
            image.access.settings.storage_quotas.iter().filter(|(prefix, _)| topic.as_str().starts_with(*prefix));
        match own.find(|(prefix, max_bytes)| self.size_bytes(prefix) >= **max_bytes) {
            Some((prefix, max_bytes)) => {
                Err(ProduceError::StorageQuota { prefix: prefix.clone(), max_bytes: *max_bytes })
            }
            None => Ok(()),
        }
    }

    /// Keeps the sizes of the partitions on other nodes current, until the metadata close. Without a quota it sets no timer.
    pub(crate) async fn follow_sizes(&self) {
        while self.metadata.changes().read(Option::is_some) {
            let is_needed = || {
                let image = self.metadata.image();
                !image.access.settings.storage_quotas.is_empty() && !image.was_always_alone()
            };
            self.metadata.wait_until(is_needed).await;
            let (began, settings) = (Instant::now(), self.metadata.image().access.settings.clone());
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
        let bytes = partitions.iter().map(|partition| partition.size_bytes()).sum();
        if partitions.len() > FEW_PARTITIONS {
            let mut sums = self.sums.lock();
            sums.retain(|_, (_, until)| now < *until);
            sums.insert(prefix.to_owned(), (bytes, now + REUSE_FOR_EACH_PARTITION.mul_f64(partitions.len() as f64)));
        }
        bytes
    }

    fn partitions(&self, prefix: &str) -> Vec<Arc<PartitionHandle>> {
        // The empty prefix is no name.
        let (all, first) = (self.catalog.topics(), TopicName::new(prefix).ok());
        let later = all.after(first.as_ref()).take_while(|topic| topic.name().as_str().starts_with(prefix));
        let mut partitions = Vec::new();
        for topic in first.iter().filter_map(|name| all.by_name(name)).chain(later) {
            if !topic.name().is_internal() {
                partitions.extend(topic.state().partitions().cloned());
            }
        }
        partitions
    }
}

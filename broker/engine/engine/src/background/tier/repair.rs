//! Uploads records again whose objects are missing or damaged, from the disk of any node. Not here: finding those
//! objects (`levada_backup`, and local retention).

use std::time::Duration;

use levada_model::{MemoryBudget, NodeId, PartitionIndex, TopicId};
use levada_object_store::{Entry, STORE_BACKOFF};
use levada_partition::PartitionKey;
use levada_peers::PeerCall;
use levada_threads::{boxed, run_blocking};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::{Instant, sleep_until};

use super::Uploader;
use super::objects::Source;

/// How long a node waits for the repair of another one, which may upload a whole log.
const REPAIR_WAIT: Duration = Duration::from_hours(6);
/// How often a leader uploads its whole log, if the row changes meanwhile.
const REPLACE_TRIES: u32 = 3;

/// What to upload again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Repair {
    /// One object, under its own name. Any replica can do that.
    Object(Entry),
    /// The whole log of the leader, as new objects with a new manifest.
    All,
}

/// Why records were not uploaded again.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum RepairError {
    /// Local retention, compaction or damage has taken some of them.
    #[error("no disk has all these records")]
    NotOnDisk,
    /// A later try may succeed.
    #[error("{0}")]
    Failed(String),
}

/// Makes a node repair from its own disk.
#[derive(Serialize, Deserialize)]
pub(crate) struct RepairTier {
    topic: TopicId,
    partition: PartitionIndex,
    repair: Repair,
}

impl PeerCall for RepairTier {
    const NAME: &'static str = "repair-tier";
    type Response = Result<(), RepairError>;
}

impl Uploader {
    /// Asks the replicas of a partition in turn, until one has repaired it.
    #[boxed]
    pub async fn repair(&self, (topic, partition): PartitionKey, repair: Repair) -> Result<(), RepairError> {
        let image = self.context.metadata.image();
        let row = image.topics.by_id(topic).and_then(|(_, topic)| topic.partitions.get(partition.0 as usize));
        let row = row.ok_or(RepairError::NotOnDisk)?;
        let mut nodes: Vec<_> = row.leader.into_iter().collect();
        if matches!(repair, Repair::Object(_)) {
            nodes.extend(row.replicas.iter().filter(|node| Some(**node) != row.leader));
        }
        let call = RepairTier { topic, partition, repair };
        let mut failure = RepairError::NotOnDisk;
        for node in nodes {
            match self.repair_at(node, &call).await {
                Ok(()) => return Ok(()),
                Err(RepairError::NotOnDisk) => {}
                Err(error) => failure = RepairError::Failed(format!("node {node}: {error}")),
            }
        }
        Err(failure)
    }

    #[boxed]
    pub(crate) async fn serve_repair(&self, call: &RepairTier) -> Result<(), RepairError> {
        let key = (call.topic, call.partition);
        self.context.catch_up().await.map_err(failed)?;
        match &call.repair {
            Repair::Object(object) => self.upload_again(key, object).await?,
            Repair::All => self.replace_all(key).await?,
        }
        self.retry_now();
        Ok(())
    }

    async fn repair_at(&self, node: NodeId, call: &RepairTier) -> Result<(), RepairError> {
        if node == self.context.node() {
            return self.serve_repair(call).await;
        }
        self.context.ask(node, call, REPAIR_WAIT).await.map_err(failed)?
    }

    async fn upload_again(&self, (topic, partition): PartitionKey, object: &Entry) -> Result<(), RepairError> {
        let context = &self.context;
        let image = self.context.metadata.image();
        let (Some(store), Some(own)) = (&context.store, image.store.as_ref().filter(|own| !own.is_taken_over)) else {
            return Err(failed("it does not write to object storage"));
        };
        let replica =
            context.catalog.topics().by_id(topic).and_then(|topic| topic.state().partition(partition)?.replica());
        let source = replica.and_then(|replica| Source::of_object(replica, object)).ok_or(RepairError::NotOnDisk)?;
        let bytes = object.bytes.min(MemoryBudget::Uploads.bytes() as u64);
        let _held = self.memory.acquire_many(bytes as u32).await.expect("it is never closed");
        let base = object.base;
        let epoch = object.last_epoch;
        let now = object.last_append;
        let read = run_blocking(move || source.read_object(base, epoch, now)).await;
        let read = read.map_err(|_| RepairError::NotOnDisk)?;
        let tier = store.root.store(own.id).tier(topic, partition);
        let is_same = tier.put_object_again(object, read.batches, read.facts).await.map_err(failed)?;
        if is_same { Ok(()) } else { Err(RepairError::NotOnDisk) }
    }

    async fn replace_all(&self, key: PartitionKey) -> Result<(), RepairError> {
        let metadata = &self.context.metadata;
        for tries in 1..=REPLACE_TRIES {
            let Some((upload, _)) = self.upload_of(&metadata.image(), key) else {
                return Err(failed("it does not lead the partition; try again"));
            };
            if !upload.copies() {
                return Err(failed("the topic has remote.log.copy.disable"));
            }
            if !upload.topic.config.cleanup.compact && Some(upload.replica.local_start()) > upload.row.start {
                return Err(RepairError::NotOnDisk);
            }
            match self.upload(key, true).await {
                Err(error) if !error.is_race() => return Err(failed(error)),
                Ok(_) if metadata.image().tier(key.0, key.1).is_none_or(|row| row.manifest != upload.row.manifest) => {
                    return Ok(());
                }
                _ => sleep_until(Instant::now() + STORE_BACKOFF.wait_after(tries)).await,
            }
        }
        Err(failed("retention or compaction changed the partition during each upload; try again"))
    }
}

fn failed(cause: impl ToString) -> RepairError {
    RepairError::Failed(cause.to_string())
}

//! The bytes of modules in a cluster: chunks in the topic `__modules`, as
//! `broker/docs/internals/formats/modules-topic.md` describes them.
//!
//! A single node has only its files. It writes them to the topic when a second node joins.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_engine_errors::{FetchError, ModuleError};
use levada_log::{BatchBuilder, NewBatch, SequenceCheck};
use levada_metadata::{Command, Image, ModuleImage, ModuleVersionImage};
use levada_model::{CollectTree, ModuleDigest, ModuleName, Offset, PartitionIndex, Principal, Record, limits};
use levada_module_registry::ModuleSource;
use levada_node_context::Context;
use levada_partition::{Isolation, NewAppend, PartitionError};
use levada_reads::{Fetched, PartitionReader};
use levada_threads::{random_id, run_blocking};
use levada_topic_catalog::{PartitionHandle, Topic, leader_deadline};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use crate::topics::{CreateTopic, TopicChanges};

/// The size of a chunk, except the last one of a module.
const CHUNK_BYTES: usize = 1 << 20;
/// The maximum number of tombstones in one batch.
const TOMBSTONES_MAX: usize = 1_000;

/// Writes, reads and deletes the chunks of modules.
pub(crate) struct ModuleTopic {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
}

/// Committed chunks that the metadata do not name yet.
pub(crate) struct Upload {
    pub(crate) chunks: Vec<Offset>,
    /// The version of the topic before the first chunk was written.
    topic_version: u64,
}

/// The topic and its only partition.
struct ChunkLog<'a> {
    context: &'a Context,
    topic: Arc<Topic>,
    partition: Arc<PartitionHandle>,
}

impl Upload {
    /// Whether a command may name the chunks: no sweep has begun since the upload did.
    pub(crate) fn is_valid(&self, image: &Image) -> bool {
        image.topics.get(&ModuleImage::topic_name()).is_some_and(|topic| topic.version == self.topic_version)
    }
}

impl ModuleTopic {
    /// Creates the handle, and registers it as the source of the module files that this node does not have.
    pub(crate) fn new(topics: Arc<TopicChanges>) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| {
            topics.context().modules.set_source(this.clone());
            Self { context: topics.context().clone(), topics }
        })
    }

    /// Writes the chunks of a module, and waits until they are committed.
    pub(crate) async fn write(&self, digest: ModuleDigest, wasm: &Bytes) -> Result<Upload, ModuleError> {
        let log = self.open().await?;
        let mut upload = Upload { chunks: Vec::new(), topic_version: log.topic.state().image.version };
        let deadline = leader_deadline();
        while let Some(chunk) = wasm.chunks(CHUNK_BYTES).nth(upload.chunks.len()) {
            // Each attempt has its own key. Otherwise one that arrives late would replace the chunk that the metadata
            // name.
            let key = format!("{digest} {} {}", upload.chunks.len(), random_id());
            let record = Record { key: Some(key.into()), value: Some(wasm.slice_ref(chunk)), headers: Vec::new() };
            match log.append(&[record]).await {
                Err(PartitionError::Cluster(error)) if error.possible && Instant::now() < deadline => {}
                offset => upload.chunks.push(offset?),
            }
        }
        Ok(upload)
    }

    /// Deletes the chunks of deleted modules and of failed uploads. After an error, the next sweep deletes them.
    pub(crate) async fn sweep(&self) {
        if self.context.metadata.image().topics.contains_key(&ModuleImage::topic_name())
            && let Err(error) = self.delete_unnamed().await
        {
            tracing::warn!(%error, "unused bytes of modules stay until the next deletion of a module");
        }
    }

    /// Writes the modules that only this node's files have to the cluster. Returns false if that must be repeated.
    pub(crate) async fn follow_image(self: Arc<Self>) -> bool {
        let image = self.context.metadata.image();
        if image.was_always_alone() {
            return true;
        }
        for (name, module) in &image.modules {
            for version in module.versions.iter().filter(|version| version.chunks.is_empty()) {
                if let Err(error) = self.share(name, module, version).await {
                    tracing::warn!(module = %name, %error, "a module is not copied to the cluster yet");
                    return false;
                }
            }
        }
        true
    }

    async fn share(
        &self,
        name: &ModuleName,
        module: &ModuleImage,
        version: &ModuleVersionImage,
    ) -> Result<(), ModuleError> {
        let modules = self.context.modules.clone();
        let digest = version.digest;
        let Ok(wasm) = run_blocking(move || modules.read_file(digest)).await else { return Ok(()) };
        let upload = self.write(digest, &wasm).await?;
        let version = ModuleVersionImage { chunks: upload.chunks.clone(), ..version.clone() };
        let command = Command::PutModule { name: name.clone(), owner: module.owner.clone(), version, activate: false };
        // If the condition is false, the image has changed, and so it is followed again.
        let stored = self.topics.propose_if(command, |image| {
            upload.is_valid(image) && image.modules.get(name).is_some_and(|module| module.number_of(digest).is_some())
        });
        stored.await?;
        Ok(())
    }

    async fn delete_unnamed(&self) -> Result<(), ModuleError> {
        let log = self.open().await?;
        log.partition.refresh().await?;
        let mut next = log.partition.log_start();
        let end = log.partition.high_watermark();
        // No later command names a chunk before this end.
        self.topics.propose_if(Command::SweepModules, |_| true).await?;
        let image = self.context.metadata.image();
        let named: BTreeSet<&_> = image.module_versions().flat_map(|version| &version.chunks).collect_tree();
        let mut keys = BTreeSet::new();
        while let Some(from) = (next.0..end.0).map(Offset).find(|offset| !named.contains(offset)) {
            let fetched = log.read(from).await?;
            next = fetched.next_offset.max(from.advance(1));
            for found in
                fetched.records().flatten().filter(|record| record.offset < end && !named.contains(&record.offset))
            {
                // A copy, so that the key does not keep its chunk in memory.
                let key = found.record.key.as_deref().map(Bytes::copy_from_slice);
                _ = if found.record.value.is_some() { keys.insert(key) } else { keys.remove(&key) };
            }
        }
        let tombstones: Vec<_> = keys.into_iter().map(|key| Record { key, ..Record::default() }).collect();
        for tombstones in tombstones.chunks(TOMBSTONES_MAX) {
            log.append(tombstones).await?;
        }
        Ok(())
    }

    async fn read_chunks(&self, digest: ModuleDigest, chunks: &[Offset]) -> Result<Bytes, ModuleError> {
        let log = self.open().await?;
        let mut wasm = Vec::new();
        for offset in chunks {
            let chunk = log.read(*offset).await?.records().flatten().next().and_then(|found| found.record.value);
            wasm.extend_from_slice(&chunk.unwrap_or_default());
        }
        let wasm = run_blocking(move || (ModuleDigest::of(&wasm) == digest).then(|| wasm.into())).await;
        wasm.ok_or_else(|| {
            ModuleError::Busy(format!("the cluster has lost the bytes of {digest}: upload the module again"))
        })
    }

    /// Waits until the first node of the cluster has written its file of a module.
    async fn wait_for_chunks(&self, digest: ModuleDigest) -> Result<Vec<Offset>, ModuleError> {
        _ = timeout_at(leader_deadline(), self.context.wait_for_image(|image| chunks_of(image, digest).is_some()))
            .await;
        chunks_of(&self.context.metadata.image(), digest).ok_or_else(|| {
            ModuleError::Busy(format!(
                "only the first node of the cluster has {digest}: start it, or upload the module again"
            ))
        })
    }

    async fn open(&self) -> Result<ChunkLog<'_>, ModuleError> {
        let config = BTreeMap::from([
            ("cleanup.policy".to_owned(), json!("compact")),
            ("max.compaction.lag.ms".to_owned(), json!(60_000)),
            ("segment.bytes".to_owned(), json!(limits::MODULE_BYTES_MAX)),
        ]);
        let new = CreateTopic { name: ModuleImage::topic_name(), partitions: 1, config };
        let topic = self.topics.ensure_topic(&Principal::broker(), new).await?;
        let partition = topic.state().partition(PartitionIndex(0)).expect("every topic has partition 0").clone();
        Ok(ChunkLog { context: &self.context, topic, partition })
    }
}

impl ModuleSource for ModuleTopic {
    fn read<'a>(&'a self, version: &'a ModuleVersionImage) -> BoxFuture<'a, Result<Bytes, ModuleError>> {
        Box::pin(async move {
            let chunks = match version.chunks.is_empty() {
                true => self.wait_for_chunks(version.digest).await?,
                false => version.chunks.clone(),
            };
            self.read_chunks(version.digest, &chunks).await
        })
    }
}

impl ChunkLog<'_> {
    /// Returns the offset of the first record when all are committed.
    async fn append(&self, records: &[Record]) -> Result<Offset, PartitionError> {
        let mut batch = BatchBuilder::new(NewBatch::default(), records.iter().map(Record::size_bytes).sum());
        records.iter().for_each(|record| batch.push(self.context.directory.now(), record));
        let append = NewAppend::new(vec![batch.finish().expect("it is not compressed")], SequenceCheck::Producer);
        Ok(self.partition.push(append)?.result().await?.base_offset)
    }

    /// Reads the batch at a committed offset.
    async fn read(&self, from: Offset) -> Result<Fetched, ModuleError> {
        let Self { context, topic, partition } = self;
        partition.refresh_if_beyond(from.advance(1)).await?;
        let reader = PartitionReader::new(context, topic, partition, Isolation::ReadUncommitted);
        reader.read(from, TOMBSTONES_MAX, 1).await.map_err(|error| match error {
            FetchError::Cluster(error) => error.into(),
            error => ModuleError::Busy(format!("the topic {} cannot be read: {error}", topic.name())),
        })
    }
}

fn chunks_of(image: &Image, digest: ModuleDigest) -> Option<Vec<Offset>> {
    let stored = image.module_versions().find(|version| version.digest == digest && !version.chunks.is_empty());
    stored.map(|version| version.chunks.clone())
}

//! The rows that the metadata store keeps, each with encode and decode. Values are JSON with a format number, so that a
//! person can read them and a later version can distinguish them.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_metadata::{
    Image, ModuleImage, ModuleVersionImage, PartitionImage, ProcessorImage, ProcessorSpec, ReadPositions, TopicImage,
    TrialImage, VersionNumbers,
};
use levada_model::json::trees;
use levada_model::{ClusterId, ModuleName, NameError, PartitionIndex, Principal, ProducerId, TopicId, TopicName};
use levada_replication::Nodes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::identity::Identity;

// A row is written in its newest format. All formats up to that one are read: each has only added fields, except
// where a comment at the field says otherwise.

/// The format of most rows.
const FORMAT: u32 = 1;
const CLUSTER_FORMAT: u32 = 13;
/// The format of the cluster's row until the upgrade is final. Afterwards, the previous release stops at this row.
const PREVIOUS_CLUSTER_FORMAT: u32 = 12;
const TOPIC_FORMAT: u32 = 5;
/// The format of a topic without mixed keys and without readers, which the previous release reads.
const PREVIOUS_TOPIC_FORMAT: u32 = 4;
const PARTITION_FORMAT: u32 = 3;
const MODULE_FORMAT: u32 = 4;
/// The format of the identity while the directory has a journal.
const JOURNAL_IDENTITY_FORMAT: u32 = 2;

/// The key of the one row about the cluster as a whole.
pub(crate) const CLUSTER_KEY: &[u8] = b"cluster";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Row<T> {
    format: u32,
    row: T,
}

#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

/// The cluster as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterRow {
    pub(crate) cluster_id: ClusterId,
    /// The first producer id that belongs to no block yet.
    pub(crate) next_producer_id: ProducerId,
    /// The nodes of the cluster. Format 1 has none.
    #[serde(default)]
    pub(crate) nodes: Arc<Nodes>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) default_retentions_ms: BTreeSet<i64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct TopicRow {
    id: TopicId,
    version: u64,
    #[serde(deserialize_with = "trees")]
    config: std::collections::BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    follows_confluent: bool,
    /// Only rows of 0.4.0 have it.
    #[serde(default, skip_serializing)]
    has_page_writes: IgnoredAny,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    readers: Vec<ReadPositions>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_mixed_keys: bool,
    /// The partitions, which only format 1 stores in this row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    partitions: Vec<PartitionImage>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ModuleRow {
    owner: String,
    active_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    numbers: Option<VersionNumbers>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trial: Option<TrialImage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    start_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProcessorRow<S> {
    owner: String,
    version: u64,
    paused: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    paused_by_restore: bool,
    spec: S,
}

impl ClusterRow {
    /// The stored value for an image.
    pub(crate) fn encode(image: &Image) -> Vec<u8> {
        let cluster_id = image.cluster_id;
        let next_producer_id = image.next_producer_id;
        let default_retentions_ms = image.default_retentions_ms.clone();
        let format = if image.nodes.is_upgraded() { CLUSTER_FORMAT } else { PREVIOUS_CLUSTER_FORMAT };
        encode(format, Self { cluster_id, next_producer_id, nodes: image.nodes.clone(), default_retentions_ms })
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, String> {
        decode(CLUSTER_FORMAT, value)
    }
}

/// The identity of the data directory.
pub(crate) fn encode_identity(identity: &Identity, has_journal: bool) -> Vec<u8> {
    encode(if has_journal { JOURNAL_IDENTITY_FORMAT } else { FORMAT }, identity)
}

/// Reads the identity's row, and whether the directory has a journal.
pub(crate) fn decode_identity(value: &[u8]) -> Result<(Identity, bool), String> {
    Ok((decode(JOURNAL_IDENTITY_FORMAT, value)?, format_of(value)? == JOURNAL_IDENTITY_FORMAT))
}

/// A topic: name → identity, version, settings. Its partitions are not in this row.
pub(crate) fn encode_topic(topic: &TopicImage) -> Vec<u8> {
    let &TopicImage { id, version, follows_confluent, has_mixed_keys, .. } = topic;
    let config = topic.config.clone();
    let readers = topic.readers.clone();
    let format = if has_mixed_keys || !readers.is_empty() { TOPIC_FORMAT } else { PREVIOUS_TOPIC_FORMAT };
    let partitions = Vec::new();
    let row = TopicRow {
        id,
        version,
        config,
        follows_confluent,
        has_page_writes: IgnoredAny,
        readers,
        has_mixed_keys,
        partitions,
    };
    encode(format, row)
}

/// Reads a topic's row. The topic has partitions if the row is one of format 1.
pub(crate) fn decode_topic(key: &[u8], value: &[u8]) -> Result<(TopicName, TopicImage), String> {
    let TopicRow { id, version, config, follows_confluent, has_page_writes, readers, has_mixed_keys, partitions } =
        decode(TOPIC_FORMAT, value)?;
    let partitions = partitions.into_iter().map(Arc::new).collect();
    Ok((
        name(key, TopicName::new)?,
        TopicImage { id, version, config, follows_confluent, readers, has_page_writes, has_mixed_keys, partitions },
    ))
}

/// The key of a partition: its topic's id and its number (32 bits, big-endian), so that the partitions of a topic are
/// next to each other and in order.
pub(crate) fn partition_key(topic: TopicId, index: PartitionIndex) -> Vec<u8> {
    [topic.0.as_bytes().as_slice(), &index.0.to_be_bytes()].concat()
}

/// A partition: topic and number → stage, epoch, start, replicas.
pub(crate) fn encode_partition(partition: &PartitionImage) -> Vec<u8> {
    encode(PARTITION_FORMAT, partition)
}

pub(crate) fn decode_partition(key: &[u8], value: &[u8]) -> Result<(TopicId, PartitionIndex, PartitionImage), String> {
    let (topic, index) = decode_partition_key(key)?;
    Ok((topic, index, decode(PARTITION_FORMAT, value)?))
}

/// Reads a [`partition_key`].
pub(crate) fn decode_partition_key(key: &[u8]) -> Result<(TopicId, PartitionIndex), String> {
    let (topic, index) = key.split_last_chunk().ok_or("the key is short")?;
    Ok((decode_topic_id(topic)?, PartitionIndex(u32::from_be_bytes(*index))))
}

/// Reads a key that is the id of a topic.
pub(crate) fn decode_topic_id(key: &[u8]) -> Result<TopicId, String> {
    Uuid::from_slice(key).map(TopicId).map_err(|error| error.to_string())
}

/// Reads the row of a deleted topic whose directories may still exist: topic id → name.
pub(crate) fn decode_deletion(key: &[u8], value: &[u8]) -> Result<(TopicId, TopicName), String> {
    Ok((decode_topic_id(key)?, decode(FORMAT, value)?))
}

/// A module: name → owner, active version, trial, time limits. Its versions have rows of their own.
pub(crate) fn encode_module(module: &ModuleImage) -> Vec<u8> {
    let row = ModuleRow {
        owner: module.owner.as_str().to_owned(),
        active_version: module.active,
        numbers: module.numbers.clone(),
        trial: module.trial.clone(),
        record_ms: module.record_ms,
        start_ms: module.start_ms,
    };
    encode(MODULE_FORMAT, row)
}

/// Reads a module's row. The module has no versions yet.
pub(crate) fn decode_module(key: &[u8], value: &[u8]) -> Result<(ModuleName, ModuleImage), String> {
    let ModuleRow { owner, active_version: active, numbers, trial, record_ms, start_ms } =
        decode(MODULE_FORMAT, value)?;
    let owner = Principal::named(&owner);
    let module = ModuleImage { owner, active, versions: Vec::new(), numbers, trial, record_ms, start_ms };
    Ok((name(key, ModuleName::new)?, module))
}

/// The key of a module's version: the name, a zero byte and the number (32 bits, big-endian), so that the versions of a
/// module are next to each other and in order.
pub(crate) fn module_version_key(name: &ModuleName, number: u32) -> Vec<u8> {
    [name.as_str().as_bytes(), &[0], &number.to_be_bytes()].concat()
}

/// Reads the row of a module's version: name and number → digest, size, worlds, schema, time.
pub(crate) fn decode_module_version(key: &[u8], value: &[u8]) -> Result<(ModuleName, u32, ModuleVersionImage), String> {
    let (module, number) = key.split_last_chunk().ok_or("the key is short")?;
    let [module @ .., 0] = module else { return Err("the key has no zero byte".to_owned()) };
    Ok((name(module, ModuleName::new)?, u32::from_be_bytes(*number), decode(FORMAT, value)?))
}

/// A processor: owner, version, whether it is paused, what it does.
pub(crate) fn encode_processor(processor: &ProcessorImage) -> Vec<u8> {
    let &ProcessorImage { ref owner, version, paused, paused_by_restore, ref spec } = processor;
    encode(FORMAT, ProcessorRow { owner: owner.as_str().to_owned(), version, paused, paused_by_restore, spec: &**spec })
}

pub(crate) fn decode_processor(value: &[u8]) -> Result<ProcessorImage, String> {
    let ProcessorRow { owner, version, paused, paused_by_restore, spec } =
        decode::<ProcessorRow<ProcessorSpec>>(FORMAT, value)?;
    Ok(ProcessorImage { owner: Principal::named(&owner), version, paused, paused_by_restore, spec: Arc::new(spec) })
}

/// A row that has only ever had one format.
pub(crate) fn encode_plain<T: Serialize>(row: &T) -> Vec<u8> {
    encode(FORMAT, row)
}

/// Reads such a row.
pub(crate) fn decode_plain<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    decode(FORMAT, value)
}

fn name<T>(key: &[u8], new: impl FnOnce(&str) -> Result<T, NameError>) -> Result<T, String> {
    let name = str::from_utf8(key).map_err(|error| error.to_string())?;
    new(name).map_err(|error| error.to_string())
}

fn encode<T: Serialize>(format: u32, row: T) -> Vec<u8> {
    serde_json::to_vec(&Row { format, row }).expect("plain data has a JSON form")
}

/// Reads a row of any format up to `newest`.
fn decode<T: DeserializeOwned>(newest: u32, value: &[u8]) -> Result<T, String> {
    let row = serde_json::from_slice::<Row<T>>(value).map_err(|error| error.to_string());
    // A row of another format may not parse at all.
    let format = row.as_ref().map(|row| row.format).or_else(|_| format_of(value))?;
    if !(FORMAT..=newest).contains(&format) {
        return Err(format!(
            "this version does not read format {format}; start the newer version of the broker that wrote it"
        ));
    }
    Ok(row?.row)
}

fn format_of(value: &[u8]) -> Result<u32, String> {
    serde_json::from_slice(value).map(|FormatOnly { format }| format).map_err(|error| error.to_string())
}

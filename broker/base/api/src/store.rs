//! The object store: its state, its checks, its backups, and what a topic has in it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The bucket or directory with tiers, backups and tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Store {
    /// Its URL at the responding node.
    pub url: String,
    /// The folder of this cluster below the URL; null while the store is unused.
    #[schema(required = true)]
    pub id: Option<String>,
    /// Whether it works.
    pub state: StoreState,
    /// Why it does not work, and what to do; absent if it works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
    /// The newest backup; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub last_backup: Option<StoredBackup>,
    /// Missing or damaged objects that the cluster or its newest backup needs; at most 200. `POST /v1/store/verify`
    /// lists all.
    #[serde(default)]
    #[schema(required = true)]
    pub bad_objects: Vec<BadObject>,
    /// Partitions whose last upload has failed.
    #[serde(default)]
    #[schema(required = true)]
    pub failed_uploads: Vec<FailedUpload>,
    /// When the whole store was last compared with the manifests, in milliseconds since 1970; absent if it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub checked_at: Option<i64>,
    /// When a sweep last succeeded, in milliseconds since 1970; absent if none has. A sweep deletes what no backup
    /// needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub swept_at: Option<i64>,
    /// Why the last sweep failed; absent if it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sweep_error: Option<String>,
    /// Topics without `remote.storage.enable`. A backup has their settings, but none of their records.
    pub topics_without_tier: Vec<String>,
    /// Sums for the cluster.
    pub totals: StoreTotals,
}

/// Whether the store works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum StoreState {
    /// Nothing has needed it yet.
    Unused,
    /// It works.
    Ok,
    /// It answers, but uploads or the sweep fail: see `failed_uploads` and `sweep_error`.
    Failing,
    /// It answers, but objects are missing or damaged: see `bad_objects`.
    Damaged,
    /// Calls of the responding node fail. Uploads, cold reads, backups and tables wait.
    Unavailable,
    /// A restored cluster or a copy of a data directory uses it. This cluster writes nothing to it.
    TakenOver,
}

/// An object of the store that is missing or damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BadObject {
    /// Its name after the URL of the store.
    pub path: String,
    /// What it has.
    pub kind: ObjectKind,
    /// The topic of records, a manifest or a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
    /// The partition of records or a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// The first offset that cannot be read from the store without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub start_offset: Option<u64>,
    /// The offset after the last of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_offset: Option<u64>,
    /// What is wrong with it.
    pub cause: String,
    /// Why this request could not repair it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub repair_error: Option<String>,
}

/// What an object of the store has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ObjectKind {
    /// Records of a partition.
    Records,
    /// The list of a partition's objects, or a part of it.
    Manifest,
    /// Rows or metadata of a table.
    Table,
    /// A module.
    Module,
    /// The metadata and offsets of a backup.
    Backup,
}

/// A partition whose leader cannot upload. Its disk grows meanwhile.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct FailedUpload {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Its leader.
    pub node: u32,
    /// Why the last upload failed.
    pub error: String,
}

/// The result of a check of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreCheck {
    /// Number of checked objects.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The objects that are missing or damaged. The store is whole if there is none.
    pub bad_objects: Vec<BadObject>,
    /// The objects that were bad, and that this request has written again or replaced.
    pub repaired: Vec<BadObject>,
}

/// What is on the disks and what is in the store. Each partition counts once, as its leader has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreTotals {
    /// Number of topics with a tier.
    pub tiered_topics: u64,
    /// Number of topics with an Iceberg table.
    pub tables: u64,
    /// Bytes of log segments, without those of internal topics.
    pub local_bytes: u64,
    /// Bytes of records in the store.
    pub store_bytes: u64,
    /// Bytes of tiered topics that are not uploaded yet.
    pub pending_bytes: u64,
}

/// A backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// Its id, for `levada store restore --backup`.
    pub id: String,
    /// It has all records of tiered topics that were committed before this time, in milliseconds since 1970.
    pub time: i64,
    /// The exceptions: partitions whose upload did not finish in time.
    pub behind: Vec<BehindPartition>,
    /// The processors that a restore would not continue exactly, for example because the node of a task has not
    /// answered.
    #[serde(default)]
    #[schema(required = true)]
    pub behind_processors: Vec<String>,
    /// Missing or damaged objects that it needs. With one of these, it can be restored only in part.
    #[serde(default)]
    #[schema(required = true)]
    pub bad_objects: Vec<BadObject>,
}

/// A partition whose newest records a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BehindPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
}

/// The backups in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupList {
    /// The backups, the newest first.
    pub backups: Vec<StoredBackup>,
}

/// A backup, as the store lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoredBackup {
    /// Its id, for `levada store restore --backup`.
    pub id: String,
    /// When it was written, in milliseconds since 1970.
    pub time: i64,
    /// Its size, without the records that it refers to.
    pub bytes: u64,
}

/// A topic to restore from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "new_name": "orders-before"}))]
pub struct RestoreTopic {
    /// Its name in the backup.
    pub topic: String,
    /// The name of the new topic. Defaults to `topic`. No topic may have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_name: Option<String>,
    /// The id of a backup, or the number in the middle of the id. If absent, the newest backup with records of the
    /// topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// If true, the new topic gets `retention.ms` -1, and so keeps the records that have expired since the backup.
    #[serde(default)]
    pub keep_expired: bool,
    /// If true, the offsets of missing or damaged objects become gaps. Otherwise such an object fails the request.
    #[serde(default)]
    pub skip_damaged: bool,
}

/// A topic that was restored from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoredTopic {
    /// The name of the new topic.
    pub topic: String,
    /// Its name in the backup.
    pub source: String,
    /// The id of the backup.
    pub backup: String,
    /// The time of the backup, in milliseconds since 1970. The topic has the records that were committed before.
    pub time: i64,
    /// The restored offsets, by partition.
    pub partitions: Vec<RestoredOffsets>,
    /// Where the groups were at the backup. No group has offsets in the new topic.
    pub group_offsets: Vec<SavedOffset>,
    /// What the topic lacks, and how it differs from the topic in the backup.
    pub warnings: Vec<String>,
}

/// The restored offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoredOffsets {
    /// The partition.
    pub partition: u32,
    /// The first offset.
    pub start_offset: u64,
    /// The offset after the last one. The next new record gets it.
    pub end_offset: u64,
}

/// A committed offset of a group in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SavedOffset {
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: u32,
    /// The next offset to read, within the restored offsets.
    pub offset: u64,
}

/// The part of a partition that is in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tier {
    /// The first offset on the leader's disk. Earlier records are read from the store.
    pub local_start_offset: u64,
    /// The offset after the last record in the store.
    pub end_offset: u64,
    /// Bytes in the store.
    pub bytes: u64,
    /// Bytes that are not uploaded yet.
    pub pending_bytes: u64,
}

/// The Iceberg table of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IcebergTable {
    /// The URL of its current metadata file; null before the first commit.
    #[schema(required = true)]
    pub metadata_location: Option<String>,
    /// Number of rows.
    pub rows: u64,
    /// Rows with a `record_error`: their value is not JSON, cannot be decoded, or does not fit the schema.
    pub bad_rows: u64,
    /// Offsets that the table lacks: they were removed or damaged before it had them, or a restore gave up their file.
    pub skipped: u64,
    /// Offsets that are not in the table yet.
    pub lag: u64,
    /// Why the table does not advance; absent if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
    /// With `iceberg.columns=subject`: the fields that get no column, or do not fit theirs. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
}

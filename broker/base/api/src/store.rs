//! Object storage: its state, its checks, its backups, and what a topic keeps in it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster's object storage: the bucket or directory for tiered storage, backups and Iceberg tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Store {
    /// The URL of the object storage, as configured on the responding node.
    pub url: String,
    /// This cluster's folder under the URL; null until object storage is first used.
    #[schema(required = true)]
    pub id: Option<String>,
    /// The health of the object storage.
    pub state: StoreState,
    /// What is wrong with the object storage, and what to do; absent if it is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The newest backup; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    /// When all of object storage was last checked against the manifests, in milliseconds since 1970; absent if it
    /// never was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_at: Option<i64>,
    /// When a sweep last succeeded, in milliseconds since 1970; absent if none has. A sweep is the garbage collection
    /// that deletes objects which neither the cluster nor a retained backup needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swept_at: Option<i64>,
    /// Why the last sweep (garbage collection) failed; absent if it did not fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweep_error: Option<String>,
    /// Topics without `remote.storage.enable`. A backup contains their settings, but none of their records.
    pub topics_without_tier: Vec<String>,
    /// Totals for the cluster.
    pub totals: StoreTotals,
}

/// The health of the object storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum StoreState {
    /// Nothing has needed object storage yet.
    Unused,
    /// Object storage is healthy.
    Ok,
    /// Object storage responds, but uploads or the sweep fail: see `failed_uploads` and `sweep_error`.
    Failing,
    /// Object storage responds, but objects are missing or damaged: see `bad_objects`.
    Damaged,
    /// The responding node's requests to object storage fail. Uploads, cold reads, backups and Iceberg tables wait.
    Unavailable,
    /// A restored cluster or a copy of a data directory has taken over the object storage. This cluster does not write
    /// to it.
    TakenOver,
}

/// An object that is missing from object storage, or damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BadObject {
    /// The object's path, relative to the object storage URL.
    pub path: String,
    /// What the object contains.
    pub kind: ObjectKind,
    /// The topic that the object belongs to, for records, a manifest or an Iceberg table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The partition that the object belongs to, for records or a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The first offset that cannot be read from object storage without this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_offset: Option<u64>,
    /// The offset after the last one that cannot be read without this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_offset: Option<u64>,
    /// What is wrong with the object.
    pub cause: String,
    /// Why this request could not repair the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair_error: Option<String>,
}

/// What an object in object storage contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ObjectKind {
    /// Records of a partition.
    Records,
    /// The list of a partition's objects, or a part of it.
    Manifest,
    /// Rows or metadata of an Iceberg table.
    Table,
    /// A module.
    Module,
    /// The metadata and offsets of a backup.
    Backup,
}

/// A partition whose leader cannot upload to object storage. Its disk usage grows in the meantime.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct FailedUpload {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The partition's leader.
    pub node: u32,
    /// Why the last upload failed.
    pub error: String,
}

/// The result of verifying object storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreCheck {
    /// Number of checked objects.
    pub objects: u64,
    /// Total size of the checked objects.
    pub bytes: u64,
    /// The objects that are missing or damaged. Object storage is intact if there are none.
    pub bad_objects: Vec<BadObject>,
    /// The missing or damaged objects that this request rewrote or replaced.
    pub repaired: Vec<BadObject>,
}

/// Totals for local disks and object storage. Each partition counts once, with its size on the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreTotals {
    /// Number of topics that use tiered storage.
    pub tiered_topics: u64,
    /// Number of topics with an Iceberg table.
    pub tables: u64,
    /// Bytes of log segments on local disks, excluding internal topics.
    pub local_bytes: u64,
    /// Bytes of records in object storage.
    pub store_bytes: u64,
    /// Bytes of tiered topics that are not uploaded yet.
    pub pending_bytes: u64,
}

/// A backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// The backup's id, for `levada store restore --backup`.
    pub id: String,
    /// The backup contains all records of tiered topics that were committed before this time, in milliseconds since
    /// 1970.
    pub time: i64,
    /// The partitions whose upload did not finish in time, so that the backup lacks some records from before `time`.
    pub behind: Vec<BehindPartition>,
    /// The processors that would not resume exactly where they were after a restore, for example because a task's node
    /// did not respond.
    #[serde(default)]
    #[schema(required = true)]
    pub behind_processors: Vec<String>,
    /// Missing or damaged objects that the backup needs. If there are any, the backup can be restored only in part.
    #[serde(default)]
    #[schema(required = true)]
    pub bad_objects: Vec<BadObject>,
}

/// A partition whose newest records are missing from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BehindPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
}

/// The backups in object storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupList {
    /// The backups, the newest first.
    pub backups: Vec<StoredBackup>,
}

/// A summary of a backup in object storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoredBackup {
    /// The backup's id, for `levada store restore --backup`.
    pub id: String,
    /// When the backup was written, in milliseconds since 1970.
    pub time: i64,
    /// The backup's size, without the records that it refers to.
    pub bytes: u64,
}

/// A topic to restore from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "new_name": "orders-before"}))]
pub struct RestoreTopic {
    /// The topic's name in the backup.
    pub topic: String,
    /// The name of the new topic, which must not exist yet. Defaults to `topic`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_name: Option<String>,
    /// The id of a backup, or the number in the middle of the id. Defaults to the newest backup that contains records
    /// of the topic.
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
    /// The topic's name in the backup.
    pub source: String,
    /// The id of the backup.
    pub backup: String,
    /// The time of the backup, in milliseconds since 1970. The topic contains the records that were committed before
    /// this time.
    pub time: i64,
    /// The restored offsets, by partition.
    pub partitions: Vec<RestoredOffsets>,
    /// The groups' committed offsets at the time of the backup. No group has committed offsets in the new topic.
    pub group_offsets: Vec<SavedOffset>,
    /// Warnings about what is missing from the new topic, and how it differs from the topic in the backup.
    pub warnings: Vec<String>,
}

/// The restored offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoredOffsets {
    /// The partition.
    pub partition: u32,
    /// The first offset.
    pub start_offset: u64,
    /// The offset after the last restored one. The next new record gets this offset.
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

/// The part of a partition that is in tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tier {
    /// The first offset on the leader's disk. Earlier records are read from object storage.
    pub local_start_offset: u64,
    /// The offset after the last record in object storage.
    pub end_offset: u64,
    /// Bytes in object storage.
    pub bytes: u64,
    /// Bytes that are not uploaded yet.
    pub pending_bytes: u64,
}

/// The Iceberg table of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IcebergTable {
    /// The URL of the table's current metadata file; null before the first commit.
    #[schema(required = true)]
    pub metadata_location: Option<String>,
    /// Number of rows.
    pub rows: u64,
    /// Number of rows with a `record_error`, because their value is not JSON, cannot be decoded, or does not match the
    /// schema.
    pub bad_rows: u64,
    /// Number of offsets that are missing from the table, because they were deleted or damaged before they were written
    /// to it, or because a restore gave up their file.
    pub skipped: u64,
    /// Number of offsets that are not in the table yet.
    pub lag: u64,
    /// Why the table is not advancing; absent if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// With `iceberg.columns=subject`: a warning about fields that get no column, or do not match their column. Absent
    /// if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

//! The metadata file of a table: its schemas and its newest snapshots.

use std::collections::BTreeMap;

use levada_model::CollectTree;
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use crate::TableError;
use crate::paths::FileKind;
use crate::schema::{RECORD_COLUMNS, Schema};

/// The maximum number of snapshots that a table keeps.
pub const SNAPSHOTS_MAX: usize = 100;
/// The property of a table that never loses a column.
pub(crate) const KEEPS_COLUMNS: &str = "levada.keeps-columns";

/// The members that are not constant, and do not follow from others.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    table_uuid: Uuid,
    pub(crate) location: String,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    pub(crate) properties: BTreeMap<String, String>,
    /// The schemas. The last is the current one.
    pub(crate) schemas: Vec<Schema>,
    /// The snapshots. The last is the current one.
    pub(crate) snapshots: Vec<Snapshot>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    pub(crate) summary: BTreeMap<String, String>,
    pub(crate) schema_id: i32,
}

impl Metadata {
    pub(crate) fn new(location: &str, table_uuid: Uuid) -> Self {
        let location = location.to_owned();
        let schemas = vec![Schema::first()];
        Self {
            table_uuid,
            location,
            last_updated_ms: 0,
            last_column_id: RECORD_COLUMNS as i32,
            // The maintenance commands of engines must not delete files: a backup may need them.
            properties: [("gc.enabled".to_owned(), "false".to_owned())].into_iter().collect_tree(),
            schemas,
            snapshots: Vec::new(),
        }
    }

    pub(crate) fn read(path: &str, content: &[u8]) -> Result<Self, TableError> {
        FileKind::Metadata.check(path, content)?;
        let metadata: Self = serde_json::from_slice(content).map_err(|error| TableError::damaged(path, error))?;
        if metadata.schemas.last().is_some_and(|schema| schema.fields.starts_with(&Schema::first().fields)) {
            Ok(metadata)
        } else {
            Err(TableError::damaged(path, "it lacks the columns of a record"))
        }
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.schemas.last().expect("a table has a schema")
    }

    /// Forgets the oldest snapshots, and the schemas that only they use.
    pub(crate) fn expire(&mut self) {
        self.snapshots.drain(..self.snapshots.len().saturating_sub(SNAPSHOTS_MAX));
        let current = self.schema().schema_id;
        self.schemas.retain(|Schema { schema_id, .. }| {
            *schema_id == current || self.snapshots.iter().any(|snapshot| snapshot.schema_id == *schema_id)
        });
    }

    /// Serializes the metadata. There is no `metadata-log`, because the sweep keeps no earlier metadata file for it.
    pub(crate) fn write(&self) -> Vec<u8> {
        let log = self
            .snapshots
            .iter()
            .map(|kept| json!({"snapshot-id": kept.snapshot_id, "timestamp-ms": kept.timestamp_ms}));
        let mut file = json!({
            "format-version": 2,
            "last-sequence-number": self.snapshots.last().map_or(0, |current| current.sequence_number),
            "current-schema-id": self.schema().schema_id,
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": 999,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "snapshot-log": log.collect::<Vec<_>>(),
        });
        if let Some(current) = self.snapshots.last() {
            file["current-snapshot-id"] = current.snapshot_id.into();
            file["refs"] = json!({"main": {"snapshot-id": current.snapshot_id, "type": "branch"}});
        }
        for (name, value) in json!(self).as_object_mut().into_iter().flatten() {
            file[name] = value.take();
        }
        file.to_string().into_bytes()
    }
}

//! The form of a commit record: the last record of each transaction of a mirror, in its internal topic. It is stored,
//! so a later release may only add members.

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_model::{Offset, Record, Timestamp, TopicName};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The tables of a mirror at one commit of the database.
///
/// A transaction writes to the internal topic only in its last append, because readers wait for its end there. They
/// ignore the records with other keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommitRecord {
    /// The tables have all that the database had committed at this time of the broker's clock.
    pub as_of: Timestamp,
    /// All tables that have had their first copy, or have failed.
    pub tables: BTreeMap<TopicName, TableCommit>,
    /// What the mirror needs to continue. Readers do not interpret it.
    pub source: Box<RawValue>,
}

/// One table at a commit. Each reader of the table gets its texts, so they name no host, key or value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableCommit {
    /// The offset after its last record, or after the marker of that record.
    pub end: Offset,
    /// The declaration for these records. The mirror stores it after the commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declaration: Option<DeclarationHash>,
    /// Why the mirror cannot keep it, with the remedy. Its queries fail with this text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Warnings about the values that the table's rows lack.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The columns that the database does not publish.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out_columns: Vec<String>,
}

/// Tells the declarations of a table apart, alike on all nodes and in all releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DeclarationHash(u64);

impl CommitRecord {
    /// The key of each commit record.
    pub const KEY: &[u8] = b"commit";

    /// Reads the value of a stored record.
    ///
    /// # Errors
    /// If it has another form.
    pub fn parse(value: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(value)
    }

    pub fn to_record(&self) -> Record {
        let value = serde_json::to_vec(self).expect("plain data has a JSON form");
        Record { key: Some(Bytes::from_static(Self::KEY)), value: Some(value.into()), headers: Vec::new() }
    }
}

impl DeclarationHash {
    /// FNV-1a of the text that the metadata store.
    pub fn of(declaration: &str) -> Self {
        let bytes = declaration.bytes().map(u64::from);
        Self(bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ byte).wrapping_mul(0x100_0000_01b3)))
    }
}

//! Mirrors: stored documents that keep the tables of a PostgreSQL database as tables of the broker.
//!
//! Not here: their checks and their work (`levada_mirrors`).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::SecretText;

/// The document of a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"url": "postgresql://levada:secret@db.example.com/shop?sslmode=verify-full"}))]
pub struct PutMirror {
    /// The database, as `psql` takes it. No response shows the password. Without a password, an existing mirror keeps
    /// its password for the same server and user. A changed `ca` needs the password again.
    #[serde(deserialize_with = "crate::strict::secret")]
    #[schema(value_type = String)]
    pub url: SecretText,
    /// The publication that selects the tables, columns and rows. Defaults to `levada`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub publication: Option<String>,
    /// The text before the name of each table and its topic, such as `shop.`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub prefix: Option<String>,
    /// The authorities that may sign the server's certificate, as PEM. Defaults to those of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ca: Option<String>,
}

/// A mirror.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Mirror {
    /// Its name.
    pub name: String,
    /// The principal that has changed it last, and with whose permissions and quotas it writes.
    pub owner: String,
    /// Its document. The URL has no password.
    pub document: PutMirror,
    /// Whether it has a password.
    pub has_password: bool,
    /// Whether a restore has removed its password. It waits until it gets one.
    pub needs_password: bool,
    /// What it does.
    pub status: MirrorStatus,
    /// Only in the response to a PUT: whether the request has changed the mirror, or with `dry_run` would change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub changed: Option<bool>,
}

/// The mirrors that the client may describe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MirrorList {
    /// In the order of their names.
    pub mirrors: Vec<Mirror>,
}

/// What is left of a deleted mirror in the database.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DeletedMirror {
    /// A warning with its statement, if the broker could not drop the slot.
    pub findings: Vec<MirrorFinding>,
}

/// What a mirror does, and how far it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorStatus {
    /// Its state.
    pub state: MirrorState,
    /// Why it waits, or for what its copy waits.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// The node that runs it.
    #[schema(required = true)]
    pub node: Option<u32>,
    /// The database's position of the last commit, as PostgreSQL writes it, such as `0/16B3748`.
    #[schema(required = true)]
    pub position: Option<String>,
    /// How long ago the tables last had all commits of the database; null before the first commit.
    #[schema(required = true)]
    pub lag_ms: Option<u64>,
    /// The name of its slot in the database; null without a slot.
    #[schema(required = true)]
    pub slot: Option<String>,
    /// The WAL that the database keeps for the slot; null if that is not known.
    #[schema(required = true)]
    pub held_wal_bytes: Option<u64>,
    /// The running copy, or else the last one since the mirror's task has started.
    #[schema(required = true)]
    pub copy: Option<MirrorCopy>,
    /// The tables of the publication, in the order of their names.
    pub tables: Vec<MirrorTable>,
    /// What the last check of the database has found.
    pub findings: Vec<MirrorFinding>,
}

/// The state of a mirror.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    /// It connects to the database, or no node has taken it yet.
    #[default]
    Starting,
    /// It compares tables with the database's, or has been asked to. Readers keep the last commit.
    Copying,
    /// It writes the database's changes.
    Following,
    /// It cannot continue, and tries again. `reason` has the cause.
    Waiting,
    /// A user has paused it.
    Paused,
}

/// A comparison of tables with those of the database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorCopy {
    /// Why it has begun, such as `the first load`.
    pub cause: String,
    /// When it has begun, in milliseconds since 1970.
    pub started_at: i64,
    /// When it has committed; null while it runs.
    #[schema(required = true)]
    pub ended_at: Option<i64>,
    /// The tables that it compares.
    pub tables: u32,
    /// The tables that it has finished.
    pub tables_done: u32,
    /// The rows that it has read.
    pub rows: u64,
    /// The database's estimate of all its rows; null if the database has none.
    #[schema(required = true)]
    pub estimated_rows: Option<u64>,
    /// The rows that it has added, changed or deleted.
    pub differences: u64,
}

/// A table of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorTable {
    /// The name of the table and of its topic in the broker.
    pub name: String,
    /// Its name in the database, such as `public.orders`.
    pub source: String,
    /// Its state.
    pub state: MirrorTableState,
    /// Why it has failed, or why it needs a copy.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// The rows that its running or last copy has read; null without a copy since the mirror's task has started.
    #[schema(required = true)]
    pub copied_rows: Option<u64>,
    /// The rows that this copy has added, changed or deleted.
    #[schema(required = true)]
    pub differences: Option<u64>,
    /// What its readers should know, such as a column that is left out.
    pub warnings: Vec<String>,
    /// Only in the response to a PUT: its columns in their order, unless it has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<MirrorColumn>,
}

/// A column of a mirrored table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MirrorColumn {
    /// Its name.
    pub name: String,
    /// Its type in the broker's SQL, such as `DECIMAL(10, 2)`.
    #[serde(rename = "type")]
    pub sql_type: String,
    /// Whether it is a part of the key.
    pub is_key: bool,
    /// The name of its type in the database, such as `uuid`. For an array or a domain, that of the type below it.
    pub database_type: String,
    /// Whether that type is an enum.
    pub is_enum: bool,
}

/// The state of a table of a mirror.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MirrorTableState {
    /// It needs a copy, or its copy is not committed yet.
    #[default]
    Pending,
    /// The copy reads it.
    Copying,
    /// It equals the database's table at the mirror's last commit.
    Ready,
    /// Its queries fail. `reason` has the cause.
    Failed,
}

/// A problem that a check of the database has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorFinding {
    /// Whether the mirror can run nevertheless.
    pub severity: FindingSeverity,
    /// The problem, and its remedy if that is no statement.
    pub detail: String,
    /// The SQL that mends it, for an administrator of the database.
    #[schema(required = true)]
    pub statement: Option<String>,
}

/// What a finding means for a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FindingSeverity {
    /// The mirror cannot run.
    Error,
    /// The mirror runs, with a risk or without a table.
    Warning,
}

impl MirrorState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Starting, Self::Copying, Self::Following, Self::Waiting, Self::Paused];

    /// The word that JSON has.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Copying => "copying",
            Self::Following => "following",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
        }
    }
}

impl MirrorTableState {
    /// The word that JSON has.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Copying => "copying",
            Self::Ready => "ready",
            Self::Failed => "failed",
        }
    }
}

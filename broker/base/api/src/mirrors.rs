//! Mirrors: change data capture (CDC) from PostgreSQL into tables in the broker.
//!
//! Not here: their validation and replication (`levada_mirrors`).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::SecretText;
use crate::word::words;

/// The definition of a mirror: change data capture (CDC) from PostgreSQL into tables in the broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"url": "postgresql://levada:secret@db.example.com/shop?sslmode=verify-full"}))]
pub struct PutMirror {
    /// The database's connection URL, as `psql` accepts it. The password is never returned in a response. If you omit
    /// the password, an existing mirror keeps its password as long as the server and user are the same. Changing `ca`
    /// requires the password again.
    #[serde(deserialize_with = "crate::strict::secret")]
    #[schema(value_type = String)]
    pub url: SecretText,
    /// The publication that selects the tables, columns and rows. Defaults to `levada`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publication: Option<String>,
    /// A prefix for the name of each table and its topic, such as `shop.`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The certificate authorities that may sign the server's certificate, in PEM format. Defaults to the system's
    /// trusted authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
}

/// A mirror: change data capture (CDC) from PostgreSQL into tables in the broker.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Mirror {
    /// The mirror's name.
    pub name: String,
    /// The principal that last changed the mirror. The mirror writes with this principal's permissions and quotas.
    pub owner: String,
    /// The mirror's definition, without the password in the URL.
    pub document: PutMirror,
    /// Whether the mirror has a password.
    pub has_password: bool,
    /// Whether a restore removed the mirror's password. The mirror waits until it gets a password.
    pub needs_password: bool,
    /// The mirror's replication status.
    pub status: MirrorStatus,
    /// Only in the response to a PUT: whether the request changed the mirror or, with `dry_run`, would change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
}

/// The mirrors (change data capture from PostgreSQL) that the client may describe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MirrorList {
    /// The mirrors, ordered by name.
    pub mirrors: Vec<Mirror>,
}

/// What a deleted mirror has left behind in the database.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DeletedMirror {
    /// A warning with the SQL statement to run, if the broker could not drop the replication slot.
    pub findings: Vec<MirrorFinding>,
}

/// A mirror's replication state and progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorStatus {
    /// The mirror's state.
    pub state: MirrorState,
    /// Why the mirror is waiting, or what its copy (snapshot) is waiting for.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// The node that runs the mirror.
    #[schema(required = true)]
    pub node: Option<u32>,
    /// The log sequence number (LSN) of the last commit, in PostgreSQL's format, such as `0/16B3748`.
    #[schema(required = true)]
    pub position: Option<String>,
    /// How long ago the tables were last fully caught up with the database; null before the first commit.
    #[schema(required = true)]
    pub lag_ms: Option<u64>,
    /// The name of the mirror's replication slot in the database; null if it has none.
    #[schema(required = true)]
    pub slot: Option<String>,
    /// The amount of WAL that the database retains for the replication slot; null if unknown.
    #[schema(required = true)]
    pub held_wal_bytes: Option<u64>,
    /// The running copy (snapshot) or, if none is running, the last one since the mirror's task started.
    #[schema(required = true)]
    pub copy: Option<MirrorCopy>,
    /// The tables of the publication, ordered by name.
    pub tables: Vec<MirrorTable>,
    /// The findings of the last database check.
    pub findings: Vec<MirrorFinding>,
}

words! {
    /// The state of a mirror.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum MirrorState {
        /// The mirror is connecting to the database, or no node has picked it up yet.
        #[default]
        Starting = "starting",
        /// A copy (snapshot) is running or has been requested. Readers still see the last commit.
        Copying = "copying",
        /// The mirror is streaming the database's changes.
        Following = "following",
        /// The mirror cannot continue, and is retrying. `reason` gives the cause.
        Waiting = "waiting",
        /// A user has paused the mirror.
        Paused = "paused",
    }
}

/// A copy: a snapshot that reads every row of the database's tables, and writes the rows that differ from those in the
/// broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorCopy {
    /// Why the copy started, such as `the first load`.
    pub cause: String,
    /// When the copy started, in milliseconds since 1970.
    pub started_at: i64,
    /// When the copy committed; null while it is running.
    #[schema(required = true)]
    pub ended_at: Option<i64>,
    /// Number of tables that the copy covers.
    pub tables: u32,
    /// Number of tables that the copy has finished.
    pub tables_done: u32,
    /// Number of rows that the copy has read.
    pub rows: u64,
    /// The database's estimate of the total number of rows to read; null if it has none.
    #[schema(required = true)]
    pub estimated_rows: Option<u64>,
    /// Number of rows that the copy has added, changed or deleted.
    pub differences: u64,
}

/// A table of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorTable {
    /// The name of the table and of its topic in the broker.
    pub name: String,
    /// The table's name in the database, such as `public.orders`.
    pub source: String,
    /// The table's state.
    pub state: MirrorTableState,
    /// Why the table has failed, or why it needs a copy (snapshot).
    #[schema(required = true)]
    pub reason: Option<String>,
    /// Number of rows that the table's running or last copy (snapshot) has read; null if there has been no copy since
    /// the mirror's task started.
    #[schema(required = true)]
    pub copied_rows: Option<u64>,
    /// Number of rows that the table's running or last copy has added, changed or deleted.
    #[schema(required = true)]
    pub differences: Option<u64>,
    /// Warnings for readers of the table, such as that a column is left out.
    pub warnings: Vec<String>,
    /// Only in the response to a PUT: the table's columns in order, unless the table has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<MirrorColumn>,
}

/// A column of a mirrored table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MirrorColumn {
    /// The column's name.
    pub name: String,
    /// The column's type in the broker's SQL, such as `DECIMAL(10, 2)`.
    #[serde(rename = "type")]
    pub sql_type: String,
    /// Whether the column is part of the key.
    pub is_key: bool,
    /// The name of the column's type in the database, such as `uuid`. For an array or a domain, it is the name of the
    /// underlying type.
    pub database_type: String,
    /// Whether `database_type` is an enum.
    pub is_enum: bool,
}

words! {
    /// The state of a table of a mirror.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum MirrorTableState {
        /// The table needs a copy (snapshot), or its copy is not committed yet.
        #[default]
        Pending = "pending",
        /// The copy is reading the table.
        Copying = "copying",
        /// The table is consistent with the database as of the mirror's last commit.
        Ready = "ready",
        /// Queries on the table fail. `reason` gives the cause.
        Failed = "failed",
    }
}

/// A problem that a check of the database found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MirrorFinding {
    /// Whether the mirror can run despite the problem.
    pub severity: FindingSeverity,
    /// The problem, and its remedy if that is not a SQL statement.
    pub detail: String,
    /// The SQL statement that fixes the problem, for a database administrator to run.
    #[schema(required = true)]
    pub statement: Option<String>,
}

/// What a finding means for a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FindingSeverity {
    /// The mirror cannot run.
    Error,
    /// The mirror runs, but with a risk or without one of its tables.
    Warning,
}

impl MirrorState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Starting, Self::Copying, Self::Following, Self::Waiting, Self::Paused];
}

//! The nodes of a cluster as the metadata know them. Not here: the commands that change them.

use std::collections::BTreeMap;

use levada_model::{DirectoryId, Incarnation, NodeId, RegistrationId};
use serde::{Deserialize, Serialize};

/// The node that founds a cluster. It has all partitions of a data directory from before there were clusters.
pub const FIRST_NODE: NodeId = NodeId(1);

/// Says which commands and peer calls this version knows. The first change after a release raises it, and all changes until the next
/// release share that one level.
pub const FEATURE_LEVEL: u32 = 15;

/// From this feature level on, a node may ask a leader to become [final](crate::Leader::is_final).
pub const EPOCH_START_LEVEL: u32 = 2;

/// From this feature level on, processors hold stream time back, report the records that they do not use, and have the fields of
/// documents that came with these.
pub const STREAM_TIME_LEVEL: u32 = 3;

/// From this feature level on, nodes know that the leader of a classic group may skip the assignment (KIP-814).
pub const SKIP_ASSIGNMENT_LEVEL: u32 = 3;

/// From this feature level on, coordinators know the calls and the record for the settings of groups.
pub const GROUP_SETTINGS_LEVEL: u32 = 3;

/// From this feature level on, the metadata may have principals, credentials, quotas, audit entries and certificates of nodes.
pub const ACCESS_LEVEL: u32 = 4;

/// From this feature level on, nodes read the windows of all zstd levels.
pub const LARGE_WINDOWS_LEVEL: u32 = 3;

/// From this feature level on, nodes accept the marked ids of producers whose epoch never changes.
pub const FIXED_EPOCH_LEVEL: u32 = 3;

/// From this feature level on, coordinators know the participants that the transactional id of a processor has reserved.
pub const RESERVATION_LEVEL: u32 = 5;

/// From this feature level on, the row of a processor's sink may name a `timestamp`.
pub const SINK_TIME_LEVEL: u32 = 9;

/// From this feature level on, the accumulator of a built-in sum may have the rest of its rounding.
pub const EXACT_SUM_LEVEL: u32 = 9;

/// From this feature level on, stream time waits for the pending rows of writers, and a release record may be the last one.
pub const PENDING_ROWS_LEVEL: u32 = 9;

/// From this feature level on, the metadata may have declarations of SQL, and documents with rows, expressions, joins and tables.
pub const SQL_LEVEL: u32 = 6;

/// From this feature level on, the rows of a document may have `decodes_payload`.
pub const PAYLOAD_LEVEL: u32 = 9;

/// From this feature level on, topics may have a tier or a table, and the metadata may have the rows of an object store.
pub const STORE_LEVEL: u32 = 7;

/// From this feature level on, the metadata may have the health of the object store, and nodes repair its objects for each other.
pub const STORE_CHECK_LEVEL: u32 = 9;

/// From this feature level on, nodes know rebalances, and report their disks, their listeners and the rates of their topics.
pub const UPKEEP_LEVEL: u32 = 8;

/// From this feature level on, nodes read the manifests of tables that have `column_sizes`, and follow `$ref`, `enum` and the like in
/// `iceberg.schema`.
pub const TABLE_FORMS_LEVEL: u32 = 9;

/// From this feature level on, the positions of processors have their counts, which no node gives to a client.
pub const COMMITTED_COUNTS_LEVEL: u32 = 9;

/// From this feature level on, the change log of an SQL aggregate may have entries, and merges of sessions that are not complete.
pub const ENTRIES_LEVEL: u32 = 10;

/// From this feature level on, backups hold the tasks of processors and have their state, and internal topics may have a tier.
pub const STATE_BACKUP_LEVEL: u32 = 10;

/// From this feature level on, the metadata know the commands that restore one topic.
pub const RESTORE_TOPIC_LEVEL: u32 = 10;

/// From this feature level on, the metadata may have modules of the world `stateful`, documents with `stateful`, and sources with a
/// name, a group key or a time of their own.
pub const STATEFUL_LEVEL: u32 = 11;

/// From this feature level on, the version of a module may have a trial.
pub const TRIAL_LEVEL: u32 = 11;

/// From this level on, nodes know inner queries, ranks and `OVER` in documents, and the functions of SQL that came with them.
pub const RELATIONS_LEVEL: u32 = 12;

/// From this level on, the metadata may have schemas, and topics and documents may have the settings and formats that use them.
pub const SCHEMAS_LEVEL: u32 = 13;

/// From this level on, coordinators may have queues, and the metadata may have webhooks.
pub const QUEUES_LEVEL: u32 = 14;

/// From this level on, an unclean election notes from which epoch offsets are used again, a coordinator tells the new records of a
/// queue from its retries, and a webhook may set its `Content-Type`.
pub const WEBHOOK_LANES_LEVEL: u32 = 15;

/// From this level on, coordinators may store the owner of a queue.
pub const QUEUE_OWNERS_LEVEL: u32 = 15;

/// From this level on, the metadata may have views, and documents may have the SQL that came with them.
pub const VIEWS_LEVEL: u32 = 15;
/// From this level on, a module has time limits, and nodes ask for logs and statistics by the name of a module.
pub const MODULE_LIMITS_LEVEL: u32 = 15;

/// From this feature level on, the logical types of Kafka Connect give columns their types, and a table may have columns of dates.
pub const CONNECT_TYPES_LEVEL: u32 = 15;

/// From this level on, topics may have the setting `wire.format`, and its default for a new topic is `confluent`.
pub const WIRE_FORMAT_LEVEL: u32 = 15;

/// From this level on, a new schema is stored as revised, and may have all syntax that Confluent accepts. The registry's configs may
/// have `normalize` and `validates`.
pub const REVISED_SCHEMAS_LEVEL: u32 = 15;

/// All nodes that have ever joined. Removed ones stay, so that no id is given twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nodes(pub BTreeMap<NodeId, NodeImage>);

/// A node in the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeImage {
    /// The identity of its data directory.
    pub directory: DirectoryId,
    /// Its newest registration; 0 before the first.
    pub incarnation: Incarnation,
    /// Its last registrations, oldest first. They distinguish a late request from an old copy of the directory.
    pub registrations: Vec<(Incarnation, RegistrationId)>,
    /// False when the incarnation has ended.
    pub is_live: bool,
    /// What an operator has decided.
    pub membership: Membership,
    /// What it has reported about itself.
    pub details: NodeDetails,
    /// `HOST:PORT` for the Kafka clients of each listener that has a name. Empty below [`UPKEEP_LEVEL`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kafka_listeners: BTreeMap<String, String>,
}

/// What a node reports about itself when it registers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeDetails {
    /// `HOST:PORT` for peers and HTTP clients.
    pub address: String,
    /// `HOST:PORT` for the Kafka clients of the listener without a name.
    pub kafka_address: Option<String>,
    /// Nodes of one rack can fail together.
    pub rack: Option<String>,
    /// The [`FEATURE_LEVEL`] of its version.
    pub feature_level: u32,
}

/// Whether a node is meant to stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    /// It gets replicas and leaderships.
    Active,
    /// Its leaderships, replicas and vote move to other nodes.
    Draining,
    /// It can never register again.
    Removed,
}

impl Nodes {
    /// A node, also a removed one.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<&NodeImage> {
        self.0.get(&node)
    }

    /// The nodes that are not removed, in order of id.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &NodeImage)> {
        self.0.iter().filter(|(_, node)| node.membership != Membership::Removed).map(|(id, node)| (*id, node))
    }

    /// Whether the node exists and is not removed.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.membership != Membership::Removed)
    }

    /// Whether the node's newest incarnation has not ended.
    #[must_use]
    pub fn is_live(&self, node: NodeId) -> bool {
        self.live_incarnation(node).is_some()
    }

    /// The node's newest incarnation, if it has not ended.
    #[must_use]
    pub fn live_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.get(node).filter(|node| node.is_live).map(|node| node.incarnation)
    }

    /// Whether the node is draining.
    #[must_use]
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.membership == Membership::Draining)
    }

    /// Whether the node is live and not draining.
    #[must_use]
    pub fn accepts_work(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.is_live && node.membership == Membership::Active)
    }

    /// The nodes that accept work, in order of id.
    pub fn working(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied().filter(|node| self.accepts_work(*node))
    }

    /// The rack of a node.
    #[must_use]
    pub fn rack(&self, node: NodeId) -> Option<&str> {
        self.get(node)?.details.rack.as_deref()
    }

    /// The lowest feature level of all members. No command or peer call of a higher level may be used.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.members().map(|(_, node)| node.details.feature_level).min().unwrap_or_default()
    }

    /// The first member whose version does not have this feature level.
    #[must_use]
    pub fn first_below(&self, level: u32) -> Option<NodeId> {
        self.members().find(|(_, node)| node.details.feature_level < level).map(|(id, _)| id)
    }
}

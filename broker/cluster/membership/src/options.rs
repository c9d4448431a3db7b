//! How a node takes part in a cluster. Not here: the other options of an engine (`levada_engine`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_access::{FirstAdmins, Invitation};
use levada_metadata::Image;
use levada_model::{FEATURE_LEVEL, FeatureLevel};
use levada_peers::{PeerClient, PeerError, PeerFuture, PeerMessage, Peers};
use levada_raft::QuorumOptions;
use levada_replication::{ClusterTiming, NodeDetails};

/// How a node takes part in a cluster. The default is a single node that cannot call others.
#[derive(Clone)]
pub struct ClusterOptions {
    /// The transport to other nodes.
    pub peers: Option<Arc<dyn Peers>>,
    /// `HOST:PORT` at which other nodes call this one.
    pub advertise: String,
    /// `HOST:PORT` for the Kafka clients of the listener without a name.
    pub kafka_address: Option<String>,
    /// `HOST:PORT` for the Kafka clients of each named listener.
    pub kafka_listeners: BTreeMap<String, String>,
    /// Nodes of one rack can fail together.
    pub rack: Option<String>,
    /// Addresses of nodes of the cluster. With any, an empty directory founds a cluster only together with all of them.
    pub join: Vec<String>,
    /// Lets the cluster accept the key of this node. It is ignored once that has happened.
    pub invitation: Option<Invitation>,
    /// Whether the transport has a join secret. The node then founds a secured cluster, and joins one without an
    /// invitation.
    pub has_join_secret: bool,
    /// Stored if this node founds a cluster.
    pub first_admins: FirstAdmins,
    /// The number of voters that this node aims at while it is the controller. It does not lower a higher number.
    pub voters: usize,
    /// The times of heartbeats and replicas.
    pub timing: ClusterTiming,
    /// How long the controller must be silent before the voters elect another.
    pub election_timeout: Duration,
    /// The number of applied entries that the metadata log keeps. A node that needs older ones gets a snapshot.
    pub kept_entries: u64,
    /// Limits the copying by this node's replicas that are not in sync.
    pub catch_up_bytes_per_second: Option<u64>,
    /// Whether this node, as the controller, begins a rebalance when a node has joined.
    pub auto_rebalance: bool,
    /// Whether this node registers with the level of the cluster, so that only an operator raises that level.
    pub hold_upgrade: bool,
    /// The feature level of the binary. Tests lower it to stand for an older version.
    pub feature_level: u32,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        let QuorumOptions { election_timeout, kept_entries } = QuorumOptions::default();
        Self {
            peers: None,
            advertise: String::new(),
            kafka_address: None,
            kafka_listeners: BTreeMap::new(),
            rack: None,
            join: Vec::new(),
            invitation: None,
            has_join_secret: false,
            first_admins: FirstAdmins::default(),
            voters: 3,
            timing: ClusterTiming::default(),
            election_timeout,
            kept_entries,
            catch_up_bytes_per_second: None,
            auto_rebalance: false,
            hold_upgrade: false,
            feature_level: FEATURE_LEVEL,
        }
    }
}

impl ClusterOptions {
    /// The level of the previous release, which is the lowest at which the node runs.
    pub(crate) fn lowest_level(&self) -> FeatureLevel {
        FeatureLevel::new(self.feature_level - 1)
    }

    /// Whether the image has members, and one of them is below that level.
    pub(crate) fn needs_migration(&self, image: &Image) -> bool {
        image.nodes.members().any(|(_, member)| member.details.feature_level < self.lowest_level())
    }

    pub(crate) fn details(&self) -> NodeDetails {
        NodeDetails {
            address: self.advertise.clone(),
            kafka_address: self.kafka_address.clone(),
            rack: self.rack.clone(),
            feature_level: FeatureLevel::new(self.feature_level),
        }
    }

    pub(crate) fn peer_client(&self) -> PeerClient {
        PeerClient::new(self.peers.clone().unwrap_or_else(|| Arc::new(NoPeers)))
    }
}

struct NoPeers;

impl Peers for NoPeers {
    fn call(&self, _: &str, _: &'static str, _: PeerMessage) -> PeerFuture {
        Box::pin(async { Err(PeerError::NotSent("this engine has no transport to other nodes".to_owned())) })
    }
}

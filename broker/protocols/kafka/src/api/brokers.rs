//! The nodes that a Kafka client can reach: those that are live and have an endpoint with the name of the client's.
//!
//! Every node answers every request. So for a leader or coordinator without that endpoint, clients get another node.

use levada_engine::{ClusterDescription, Engine, NodeDescription, OutOfService, PartitionAddress};
use levada_model::NodeId;

use crate::call::Call;
use crate::failure::Failure;
use crate::messages::describe_cluster::Broker;
use crate::options::AdvertisedAddress;

/// The cluster at one moment, for one client.
pub(super) struct Brokers {
    pub(super) cluster: ClusterDescription,
    /// The live brokers by id. This node is included, since the client reached it, unless it may have been replaced.
    pub(super) live: Vec<Broker>,
    pub(super) dead: Vec<Broker>,
}

/// The key by which a coordinator is found.
#[derive(Clone, Copy)]
pub(super) enum CoordinatorKey<'a> {
    Group(&'a str),
    TransactionalId(&'a str),
}

impl Brokers {
    pub(super) fn new(call: &Call<'_>) -> Self {
        let cluster = call.engine.describe_cluster();
        let others = cluster.nodes.iter().filter(|node| node.id != cluster.node);
        let others = others.filter_map(|node| other_broker(node, call.session.endpoint.as_deref()));
        let (mut dead, mut live): (Vec<_>, Vec<_>) = others.partition(|broker| broker.is_fenced);
        let rack = cluster.nodes.iter().find(|node| node.id == cluster.node).and_then(|own| own.details.rack.clone());
        let AdvertisedAddress { host, port } = call.session.advertised.clone();
        // Its image may be old, and name this node as a leader. The other nodes tell the client the real leaders.
        let is_fenced = !live.is_empty() && has_replacement(call.engine, call.session.endpoint.as_deref());
        let own = Broker { broker_id: call.session.node_id, host, port: port.into(), rack, is_fenced };
        if is_fenced {
            dead.push(own);
        } else {
            live.push(own);
        }
        live.sort_by_key(|broker| broker.broker_id);
        Self { cluster, live, dead }
    }

    /// The broker that gets the requests for a node: the node itself, if clients can reach it. All nodes choose the
    /// same.
    pub(super) fn serving(&self, node: NodeId) -> &Broker {
        let found = self.live.binary_search_by_key(&node.0.cast_signed(), |broker| broker.broker_id);
        &self.live[found.unwrap_or(node.0 as usize % self.live.len())]
    }

    /// The in-sync replica in `rack` to which this broker sends a consumer (KIP-392). Only the broker that clients know
    /// as the leader does that, and only if it is in another rack.
    pub(super) fn read_replica(&self, address: &PartitionAddress, rack: &str) -> Option<i32> {
        let partition = self.cluster.partition(&address.topic, address.partition)?;
        let leader = self.serving(partition.leader?);
        if leader.broker_id != self.cluster.node.0.cast_signed() || leader.rack.as_deref() == Some(rack) {
            return None;
        }
        let mut in_sync = partition.row.isr.iter().map(|node| node.0.cast_signed());
        in_sync
            .find(|id| self.live.iter().any(|broker| broker.broker_id == *id && broker.rack.as_deref() == Some(rack)))
    }

    /// Returns the controller's id. Without a controller it names this node, whose errors then say what is missing.
    pub(super) fn controller_id(&self) -> i32 {
        self.serving(self.cluster.controller.unwrap_or(self.cluster.node)).broker_id
    }

    pub(super) async fn coordinator(&self, call: &Call<'_>, key: CoordinatorKey<'_>) -> Result<&Broker, Failure> {
        Ok(match key {
            _ if self.live.len() == 1 => &self.live[0],
            CoordinatorKey::Group(group) => self.serving(call.engine.group_coordinator(group).await?),
            CoordinatorKey::TransactionalId(id) => self.serving(call.engine.transaction_coordinator(id).await?),
        })
    }

    /// The items whose coordinator is this broker. Clients ask all brokers for their lists, and join them.
    pub(super) async fn coordinated_here<T>(
        call: &Call<'_>,
        items: Vec<T>,
        key: fn(&T) -> CoordinatorKey<'_>,
    ) -> Result<Vec<T>, Failure> {
        let brokers = Self::new(call);
        let mut own = Vec::new();
        for item in items {
            if brokers.coordinator(call, key(&item)).await?.broker_id == call.session.node_id {
                own.push(item);
            }
        }
        Ok(own)
    }

    pub(super) fn is_live(&self, node: NodeId) -> bool {
        self.cluster.nodes.iter().any(|known| known.id == node && known.is_live)
    }
}

/// Whether this node is out of service, and the clients of an endpoint have another broker.
pub(crate) fn has_replacement(engine: &Engine, endpoint: Option<&str>) -> bool {
    if !engine.out_of_service().is_some_and(OutOfService::may_be_replaced) {
        return false;
    }
    let cluster = engine.describe_cluster();
    let mut others = cluster.nodes.iter().filter(|node| node.id != cluster.node && node.is_live);
    others.any(|node| other_broker(node, endpoint).is_some())
}

pub(super) fn broker_ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0.cast_signed()).collect()
}

/// A negative id becomes one that no node has.
pub(super) fn node_ids(brokers: &[i32]) -> Vec<NodeId> {
    brokers.iter().map(|id| NodeId(id.cast_unsigned())).collect()
}

fn other_broker(node: &NodeDescription, endpoint: Option<&str>) -> Option<Broker> {
    let address = endpoint.map_or(node.details.kafka_address.as_ref(), |name| node.kafka_listeners.get(name));
    let AdvertisedAddress { host, port } = address?.parse().ok()?;
    let broker_id = node.id.0.cast_signed();
    let rack = node.details.rack.clone();
    Some(Broker { broker_id, host, port: port.into(), rack, is_fenced: !node.is_live })
}

//! Any node answers for records and topics: the leader, a follower, and a node without a replica.

mod producing;
mod reading;
mod topics;

use levada_engine::{Engine, Idempotence, ProduceRecord, ProduceRequest, Produced, TransactionHandle};
use levada_harness::{Cluster, all, create, me, name, request};
use levada_model::TransactionalId;

/// The peer call with appends, reads and lookups.
const PARTITIONS: &str = "partitions";

/// What the nodes are for partition 0 of topic `t`.
#[derive(Clone, Copy)]
struct Roles {
    leader: u32,
    follower: u32,
    /// A node without a replica.
    outsider: u32,
}

/// Four nodes, and the topic `t` with three replicas of each partition.
async fn start(partitions: u32) -> (Cluster, Roles) {
    let cluster = Cluster::start(4).await;
    create(&cluster.node(1), "t", partitions, &[]).await;
    let roles = roles(&cluster).await;
    (cluster, roles)
}

async fn roles(cluster: &Cluster) -> Roles {
    cluster.in_sync().await;
    let leader = cluster.leader("t", 0).await;
    let replicas: Vec<_> = cluster.replicas(leader, "t", 0).row.replicas.iter().map(|node| node.0).collect();
    let outsider = cluster.other_than(&replicas);
    Roles { leader, follower: cluster.other_than(&[leader, outsider]), outsider }
}

pub(super) fn keyed(key: &str, records: Vec<ProduceRecord>) -> ProduceRequest {
    ProduceRequest { once: Idempotence::Key { key: key.to_owned(), body_digest: [7; 32] }, ..request(records) }
}

pub(super) async fn send(engine: &Engine, request: ProduceRequest) -> Produced {
    engine.produce(&me(), &name("t"), request).await.expect("the request is accepted")
}

/// The values of these many partitions, partition by partition.
pub(super) async fn stored(engine: &Engine, partitions: u32) -> Vec<String> {
    let mut values = Vec::new();
    for partition in 0..partitions {
        values.extend(all(engine, "t", partition, 0).await.into_iter().map(|(_, value)| value));
    }
    values
}

async fn begin(engine: &Engine) -> TransactionHandle {
    let id = TransactionalId::new("writer").expect("a valid id");
    let producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("a producer");
    engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("a transaction")
}

//! How a call reaches its coordinator from any node, also over a failover. The coordinator is the leader of its
//! partition.
//!
//! Not here: what that node does with the call (`serving`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use levada_engine_errors::{ClusterCause, ClusterError};
use levada_model::{LeaderEpoch, NodeId, PartitionIndex, limits};
use levada_threads::boxed;
use levada_topic_catalog::{Leader, PartitionHandle, Topic, leader_deadline};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::calls::{CallResult, CoordinatorCall, Delivery};
use super::error::{CallError, ShardError};
use super::serving::{ShardCall, Target};
use super::{CoordinatorHandle, Kind, ShardSet, index_of};

/// The time after which a repeatable call counts as lost.
const ATTEMPT_WAIT: Duration = Duration::from_secs(5);
// Otherwise no attempt would wait long enough to abort the transaction of a dead node.
const _: () = assert!(ATTEMPT_WAIT.as_millis() > limits::EXECUTE_TAKEOVER_MS as u128);

/// The way to one coordinator, wherever it is.
pub struct Route<K: Kind> {
    set: Arc<ShardSet<K>>,
    partition: Arc<PartitionHandle>,
}

type NodeResults<K> = Vec<(Route<K>, CallResult<K>)>;

/// The results of a call to all coordinators, as they arrive.
pub struct Gathered<K: Kind, T> {
    nodes: FuturesUnordered<BoxFuture<'static, NodeResults<K>>>,
    arrived: NodeResults<K>,
    extract: fn(<K::Call as CoordinatorCall<K>>::Reply) -> T,
}

impl<K: Kind> ShardSet<K> {
    /// The coordinator for this name; `None` if the topic does not exist.
    #[boxed]
    pub async fn route(self: &Arc<Self>, key: &str) -> Result<Option<Route<K>>, ShardError> {
        self.route_to(index_of::<K>(key)).await
    }

    /// The coordinator in this partition, if the topic and the partition exist.
    pub(crate) async fn route_to(self: &Arc<Self>, index: PartitionIndex) -> Result<Option<Route<K>>, ShardError> {
        Ok(self.context.find_topic(&self.topic).await?.and_then(|topic| self.route_in(&topic, index)))
    }

    /// The coordinator for this name, in a topic that may have been created just now.
    #[boxed]
    pub async fn ensure_route(self: &Arc<Self>, key: &str) -> Result<Route<K>, ShardError> {
        let topic = self.ensure_topic().await?;
        self.route_in(&topic, index_of::<K>(key)).ok_or(ShardError::Loading)
    }

    /// The node that is the coordinator for this name now.
    #[boxed]
    pub async fn node_of(self: &Arc<Self>, key: &str) -> Result<NodeId, ShardError> {
        if self.context.is_alone() {
            return Ok(self.context.node());
        }
        let partition = self.ensure_route(key).await?.partition;
        Ok(partition.leader().ok_or_else(|| ClusterError::no_leader(partition.index()))?)
    }

    /// Sends a call to all coordinators, with one message for each node.
    pub(crate) async fn gather<T>(
        self: &Arc<Self>,
        call: K::Call,
        extract: fn(<K::Call as CoordinatorCall<K>>::Reply) -> T,
    ) -> Result<Gathered<K, T>, ShardError> {
        if self.context.is_closing() {
            return Err(ShardError::Closing);
        }
        let nodes =
            self.context.find_topic(&self.topic).await?.map(|topic| self.ask_nodes(&topic, &call)).unwrap_or_default();
        Ok(Gathered { nodes, arrived: Vec::new(), extract })
    }

    /// Runs a call of another node. If the call can be repeated, that node gives up after `ATTEMPT_WAIT`, so the call
    /// ends then too.
    ///
    /// This node may not notice a closed connection. Without the limit, an abandoned call could get its turn before the
    /// retry. The abandoned call could then begin a transaction that no node continues, and so block an idempotency
    /// key.
    #[boxed]
    pub async fn serve_peer(self: &Arc<Self>, call: ShardCall<K>) -> Vec<CallResult<K>> {
        if matches!(call.call.delivery(), Delivery::OncePerEpoch | Delivery::Once) {
            return self.serve(call).await;
        }
        let count = call.targets.len();
        let served = self.serve_until(call, Instant::now() + ATTEMPT_WAIT).await;
        served.unwrap_or_else(|error| (0..count).map(|_| Err(ShardError::Cluster(error.clone()).into())).collect())
    }

    fn ask_nodes(
        self: &Arc<Self>,
        topic: &Topic,
        call: &K::Call,
    ) -> FuturesUnordered<BoxFuture<'static, NodeResults<K>>> {
        let mut by_node: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for partition in topic.state().partitions() {
            let route = Route { set: self.clone(), partition: partition.clone() };
            if route.alone().is_none_or(|coordinator| coordinator.has_records()) {
                by_node.entry(partition.leader()).or_default().push(route);
            }
        }
        let nodes = FuturesUnordered::<BoxFuture<'static, _>>::new();
        for (node, routes) in by_node {
            nodes.push(Box::pin(self.clone().ask_node(node, routes, call.clone())));
        }
        nodes
    }

    /// Asks the coordinators of one node together. Those that have moved meanwhile are asked again, each by itself.
    async fn ask_node(self: Arc<Self>, node: Option<NodeId>, routes: Vec<Route<K>>, call: K::Call) -> NodeResults<K> {
        let targets = routes.iter().map(|route| (route.index(), route.partition.leader_epoch())).collect();
        let first = match node {
            Some(node) if !self.context.is_alone() => {
                self.send(node, targets, &call, Instant::now() + ATTEMPT_WAIT).await.unwrap_or_default()
            }
            _ => Vec::new(),
        };
        let mut first = first.into_iter();
        let mut results = Vec::new();
        for route in routes {
            let reply = first.next().and_then(Result::ok);
            let call = call.clone();
            results.push(async move {
                let result = match reply {
                    Some(reply) => Ok(reply),
                    None => route.call(call).await,
                };
                (route, result)
            });
        }
        join_all(results).await
    }

    /// Sends a call once. Returns a result for each target.
    async fn send(
        self: &Arc<Self>,
        node: NodeId,
        targets: Vec<Target>,
        call: &K::Call,
        deadline: Instant,
    ) -> Result<Vec<CallResult<K>>, ClusterError> {
        let call = ShardCall::<K> { targets, call: call.clone() };
        if node != self.context.node() {
            return self.context.peers.call(node, &call, deadline).await.map_err(|error| error.at(node));
        }
        self.serve_until(call, deadline).await
    }

    async fn serve_until(
        self: &Arc<Self>,
        call: ShardCall<K>,
        deadline: Instant,
    ) -> Result<Vec<CallResult<K>>, ClusterError> {
        timeout_at(deadline, self.serve(call)).await.map_err(|_| {
            let message = format!(
                "the coordinator of {} still waits for other nodes; `levada cluster describe` shows which are missing",
                K::NAME
            );
            ClusterError::new(ClusterCause::LeaderSettling, message).or_possible(true)
        })
    }

    fn route_in(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> Option<Route<K>> {
        Some(Route { set: self.clone(), partition: topic.state().partition(index)?.clone() })
    }
}

impl<K: Kind> Route<K> {
    pub(crate) fn index(&self) -> PartitionIndex {
        self.partition.index()
    }

    /// The coordinator, if it is on this node now.
    pub fn here(&self) -> Option<CoordinatorHandle<K>> {
        self.set.in_partition(&self.partition)
    }

    /// The coordinator, if there is no other node to which it could move.
    pub(crate) fn alone(&self) -> Option<CoordinatorHandle<K>> {
        self.set.context.is_alone().then(|| self.here())?
    }

    /// Sends a call until a coordinator answers it, as far as its [`Delivery`] allows.
    pub(crate) fn call(&self, call: K::Call) -> BoxFuture<'_, CallResult<K>> {
        if let Some(coordinator) = self.alone() {
            return Box::pin(async move { call.run(&coordinator).await });
        }
        Box::pin(async move {
            let delivery = call.delivery();
            let deadline = leader_deadline();
            let doubt = Mutex::new(None);
            let is_repeated = delivery != Delivery::Once;
            let sent =
                self.partition.at_leader(deadline, is_repeated, |leader| self.attempt(leader, &call, deadline, &doubt));
            let sent = sent.await;
            let has_effect = matches!(delivery, Delivery::Idempotent | Delivery::OncePerEpoch | Delivery::Once);
            match (sent, doubt.into_inner()) {
                // A refusal of this attempt must not deny what an earlier one may have stored.
                (Ok(Err(error)), Some((_, doubt))) if has_effect => Err(error.after(doubt)),
                (Ok(result), _) => result,
                (Err(error), _) => {
                    let message = format!("{}: {error}", self.set.topic);
                    let error = ClusterError::new(error.cause, message).or_possible(has_effect && error.possible);
                    Err(ShardError::Cluster(error).into())
                }
            }
        })
    }

    /// Sends a call once. `doubt` has the epoch and the error of the last attempt that may have run.
    async fn attempt(
        &self,
        leader: Leader,
        call: &K::Call,
        deadline: Instant,
        doubt: &Mutex<Option<(LeaderEpoch, ClusterError)>>,
    ) -> Result<CallResult<K>, ClusterError> {
        if self.set.context.is_closing() {
            return Ok(Err(ShardError::Closing.into()));
        }
        let earlier = doubt.lock().clone();
        let deadline = match (call.delivery(), &earlier) {
            (Delivery::OncePerEpoch, Some((epoch, error))) if *epoch == leader.epoch => return Err(error.clone()),
            (Delivery::OncePerEpoch, _) => deadline,
            (Delivery::Once, _) => deadline + Duration::from_millis(*limits::REBALANCE_TIMEOUT_MS.end()),
            _ => deadline.min(Instant::now() + ATTEMPT_WAIT),
        };
        // This stays if the attempt is dropped for a new leader.
        *doubt.lock() = Some((leader.epoch, ClusterError::leader_moved(self.index()).or_possible(true)));
        let sent = self.set.send(leader.node, vec![(self.index(), leader.epoch)], call, deadline).await;
        let result = sent.and_then(|mut results| {
            let result = results.pop().expect("each target has a result");
            let can_move = self.partition.row().replicas.len() > 1;
            let cause = result.as_ref().err().and_then(|error| error.failover_cause(self.index(), can_move));
            cause.map_or(Ok(result), Err)
        });
        *doubt.lock() = match &result {
            Err(error) if error.possible => Some((leader.epoch, error.clone())),
            _ => earlier,
        };
        result
    }
}

impl<K: Kind, T> Gathered<K, T> {
    /// The next coordinator that has answered or failed.
    pub(crate) async fn next(&mut self) -> Option<(Route<K>, Result<T, K::Error>)> {
        while self.arrived.is_empty() {
            self.arrived = self.nodes.next().await?;
        }
        self.arrived.pop().map(|(route, result)| (route, result.map(self.extract)))
    }
}

impl<K: Kind, T: Send + 'static> Gathered<K, Vec<T>> {
    /// The lists of all coordinators as one, in no order.
    #[boxed]
    pub async fn concat(mut self) -> Result<Vec<T>, K::Error> {
        let mut all = Vec::new();
        while let Some((_, list)) = self.next().await {
            all.extend(list?);
        }
        Ok(all)
    }
}

//! Whether this node is in service: it has a controller, and the controller counts it as live. A node that is out of
//! service still answers what it can, but its clients are better off at another node.

use std::sync::Arc;
use std::time::Duration;

use levada_node_context::Context;
use levada_peers::PeerError;
use levada_threads::{WatchedValue, join_all};
use thiserror::Error;
use tokio::time::{Instant, sleep_until, timeout};

use super::Ping;

/// Why a running node is out of service. Clients without a login see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum OutOfService {
    /// The node has a controller, which counts it as dead.
    #[error(
        "the controller counts this node as dead, for example because of a broken link; see `levada cluster describe`"
    )]
    Dead,
    /// The node has no controller, but the other nodes may have one.
    #[error("this node is cut off from the majority of the voters; repair the network")]
    CutOff,
    /// So many voters refuse connections that no node has a controller.
    #[error("too many voters are down for a quorum; start them")]
    QuorumDown,
}

impl OutOfService {
    /// Whether other nodes may have taken over this node's work.
    pub fn may_be_replaced(self) -> bool {
        match self {
            Self::Dead | Self::CutOff => true,
            Self::QuorumDown => false,
        }
    }
}

/// Keeps `state` current, until the metadata close.
pub(crate) async fn watch_service_state(context: Arc<Context>, state: Arc<WatchedValue<Option<OutOfService>>>) {
    let metadata = &context.metadata;
    // An election, or a new registration after a short silence, takes less time.
    let patience = Duration::from_millis(context.cluster.timing.session_ms / 2);
    while metadata.wait_until(|| !is_in_service(&context)).await {
        if timeout(patience, metadata.wait_until(|| is_in_service(&context))).await.is_ok() {
            continue;
        }
        tokio::select! {
            biased;
            _ = metadata.wait_until(|| is_in_service(&context)) => (),
            () = follow_reason(&context, &state) => (),
        }
        state.modify(|state| *state = None);
    }
}

fn is_in_service(context: &Context) -> bool {
    context.metadata.controller().is_some() && context.metadata.image().nodes.is_live(context.node())
}

/// Runs until the future is dropped.
async fn follow_reason(context: &Context, state: &WatchedValue<Option<OutOfService>>) {
    loop {
        let next = Instant::now() + Duration::from_millis(context.cluster.timing.heartbeat_ms);
        let reason = find_reason(context, next).await;
        if state.modify(|state| state.replace(reason)) != Some(reason) && !context.is_closing() {
            tracing::warn!(node = %context.node(), %reason, "the node is out of service");
        }
        sleep_until(next).await;
    }
}

async fn find_reason(context: &Context, deadline: Instant) -> OutOfService {
    if context.metadata.controller().is_some() {
        return OutOfService::Dead;
    }
    let voters = context.metadata.voters();
    let others = voters.iter().filter(|voter| **voter != context.node());
    let responses = join_all(others.map(|voter| context.peers.call(*voter, &Ping, deadline))).await;
    let down = responses.iter().filter(|response| matches!(response, Err(PeerError::Refused))).count();
    if down * 2 >= voters.len() { OutOfService::QuorumDown } else { OutOfService::CutOff }
}

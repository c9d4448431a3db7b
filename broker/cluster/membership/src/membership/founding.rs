//! How empty nodes with the same `--join` found exactly one cluster. Why it is safe:
//! `broker/docs/internals/design/cluster.md#founding`.
//!
//! Each empty node of the list asks all others, in rounds. When all are empty, the first one stores metadata that have
//! all of them as members. The others copy these metadata from any node that has them. Not here: how any other node
//! joins (`membership`).

use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_model::{ClusterId, DirectoryId, Incarnation, NodeId};
use levada_peers::{FOUNDING_CALL, PeerCall, PeerRejection, PeerRequest};
use levada_replication::{FIRST_NODE, PlantedFault};
use levada_threads::join_all;
use serde::{Deserialize, Serialize};

use super::calls::REACH_BACK_TIMEOUTS;
use super::{Membership, voters};
use crate::metadata::{FirstNode, Metadata};

/// Asks a listed node whether it has a cluster.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadFoundingState {
    directory: DirectoryId,
}

/// The response to [`ReadFoundingState`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FoundingState {
    /// The node cannot say yet, for this reason.
    Unknown(String),
    /// The node has no cluster.
    Empty {
        list: Vec<String>,
        node: FirstNode,
        /// The directory that it has last found empty at the first address.
        founder: Option<DirectoryId>,
    },
    /// The node's cluster was founded with the caller under this id. The raw parts are a snapshot of the metadata.
    FoundedWith(NodeId),
    /// The node has a cluster, which the caller can join.
    Member { is_founding: bool },
}

impl PeerCall for ReadFoundingState {
    const NAME: &'static str = FOUNDING_CALL;
    const BEFORE_JOINING: bool = true;
    type Response = FoundingState;
}

impl Membership {
    /// One round of an empty node that is in its own list. The caller must store the identity. The error has a reason
    /// for each address that the node waits for.
    pub(super) async fn found_or_join(&self) -> Result<(ClusterId, NodeId), Vec<String>> {
        let host = &self.metadata.host;
        let options = &host.options;
        let own = self.metadata.as_first_node().map_err(|reason| self.own_reason(&reason))?;
        let is_founder = options.join[0] == options.advertise;
        let others: Vec<_> = options.join.iter().filter(|address| **address != options.advertise).collect();
        if others.is_empty() {
            return Err(
                self.own_reason("--join names only this node; add the other nodes, or found a cluster without --join")
            );
        }
        let call = ReadFoundingState { directory: own.directory };
        let deadline = self.after(REACH_BACK_TIMEOUTS);
        let calls = others.iter().map(|address| host.peers.call_address(address, &call, deadline));
        let responses = join_all(calls).await;
        let mut nodes = vec![own];
        let mut reasons = Vec::new();
        let mut empty_founder = None;
        for (address, response) in others.into_iter().zip(responses) {
            // A failed call never means that the node is empty.
            let (state, parts) =
                response.unwrap_or_else(|error| (FoundingState::Unknown(error.to_string()), Vec::new()));
            let reason = match state {
                FoundingState::Unknown(_) if is_founder && PlantedFault::SilenceIsEmpty.is_planted() => continue,
                FoundingState::Unknown(reason) => reason,
                FoundingState::FoundedWith(node) => {
                    return self.begin_founding(node, self.metadata.quorum.begin_with_snapshot(&parts));
                }
                FoundingState::Member { is_founding } => match self.join_at(address).await {
                    Ok(member) => {
                        host.identity.lock().is_founding = is_founding;
                        return Ok(member);
                    }
                    Err(reason) => reason,
                },
                FoundingState::Empty { list, .. } if list != options.join => {
                    format!(
                        "it is empty and has --join {}; give all nodes the same list, in the same order",
                        list.join(",")
                    )
                }
                FoundingState::Empty { node, .. } if node.details.address != *address => {
                    format!(
                        "it is empty and calls itself {}; start it with --advertise {address}",
                        node.details.address
                    )
                }
                FoundingState::Empty { node, .. } if *address == options.join[0] => {
                    empty_founder = Some(node.directory);
                    "it is empty, and founds the cluster when all listed nodes respond".to_owned()
                }
                FoundingState::Empty { .. } if !is_founder => "it is empty too".to_owned(),
                FoundingState::Empty { node, founder, .. }
                    if founder == Some(call.directory) || PlantedFault::FounderNotSeen.is_planted() =>
                {
                    nodes.push(node);
                    continue;
                }
                FoundingState::Empty { .. } => "it is empty, and has not reached this node yet".to_owned(),
            };
            reasons.push(format!("{address}: {reason}"));
        }
        // Only now can no response of an earlier founder arrive any more.
        if empty_founder.is_some() {
            *self.empty_founder.lock() = empty_founder;
        }
        if !reasons.is_empty() {
            return Err(reasons);
        }
        let founded = self.metadata.found_with(&nodes, |members| voters::odd(options.voters.min(members)));
        self.begin_founding(FIRST_NODE, founded)
    }

    pub(super) async fn serve_founding(&self, request: PeerRequest<ReadFoundingState>) -> (FoundingState, Vec<Bytes>) {
        let metadata = &self.metadata;
        // Read first: a node that has started has stored its identity.
        let has_started = metadata.node() != NodeId(0);
        let identity = metadata.host.identity.lock().clone();
        let image = metadata.image();
        // A directory that has registered and is empty again has forgotten its votes.
        let awaited = (image.nodes.members())
            .find(|(_, node)| node.directory == request.call.directory && node.incarnation == Incarnation(0));
        let state = match (identity.member, awaited) {
            (None, _) => metadata.as_first_node().map_or_else(FoundingState::Unknown, |node| FoundingState::Empty {
                list: metadata.host.options.join.clone(),
                node,
                founder: *self.empty_founder.lock(),
            }),
            _ if !has_started => FoundingState::Unknown(PeerRejection::NotReady.to_string()),
            (_, Some((node, _))) if identity.is_founding => {
                return (FoundingState::FoundedWith(node), metadata.quorum.snapshot());
            }
            _ => FoundingState::Member { is_founding: identity.is_founding },
        };
        (state, Vec::new())
    }

    /// In a new cluster, waits until a node has registered at each listed address. A node stores the cluster's id
    /// before that.
    pub(super) async fn complete_founding(&self) {
        let identity = &self.metadata.host.identity;
        if !identity.lock().is_founding {
            return;
        }
        while let Some(address) = self.unregistered_address() {
            if PlantedFault::FoundingUnguarded.is_planted() {
                break;
            }
            let reason =
                format!("the new cluster waits until the listed node at {address} has stored its id; start that node");
            if self.set_waiting(reason.clone()) {
                tracing::info!(%reason, "the node waits");
            }
            self.pause().await;
        }
        identity.lock().is_founding = false;
        while !self.succeeds(self.metadata.store_identity().await).await {}
        tracing::info!(cluster = %self.metadata.image().cluster_id, "the listed nodes have founded a cluster");
    }

    /// Notes that the node at an address wants to join, and checks that this node can now add it. The error is a
    /// message for that node.
    pub(super) fn check_admission(&self, address: &str) -> Result<(), String> {
        self.has_joiner.store(true, Ordering::Release);
        let host = &self.metadata.host;
        let identity = host.identity.lock();
        // A listed node can lose its disk before it has registered.
        let is_awaited = identity.is_founding && host.options.join.iter().any(|listed| listed == address);
        if self.node.is_ready() || is_awaited {
            Ok(())
        } else if identity.is_founding || identity.member.is_none() {
            Err("it has no working cluster yet; empty nodes found one when all nodes of --join run, each with its entry as --advertise"
                .to_owned())
        } else {
            Err(PeerRejection::NotReady.to_string())
        }
    }

    fn begin_founding(&self, node: NodeId, begun: Result<(), String>) -> Result<(ClusterId, NodeId), Vec<String>> {
        begun.map_err(|reason| self.own_reason(&format!("the new cluster's metadata cannot be used: {reason}")))?;
        self.metadata.host.identity.lock().is_founding = true;
        Ok((self.metadata.image().cluster_id, node))
    }

    fn unregistered_address(&self) -> Option<&String> {
        let image = self.metadata.image();
        self.metadata.host.options.join.iter().find(|address| {
            let there = image.nodes.members().filter(|(_, node)| node.details.address == **address);
            there.map(|(_, node)| node.incarnation).max() == Some(Incarnation(0))
        })
    }

    fn own_reason(&self, reason: &str) -> Vec<String> {
        vec![format!("{}: {reason}", self.metadata.host.options.advertise)]
    }
}

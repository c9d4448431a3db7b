//! What one other node says about this one: it is a member, it was removed, or it belongs to another cluster.
//!
//! Not here: what follows from the replies of all nodes (`confirmation`).

use std::cmp::Ordering;

use levada_metadata::Image;
use levada_model::{ClusterId, DirectoryId, NodeId, StoreId};
use levada_peers::{PeerCall, PeerError, PeerRejection, STANDING_CALL};
use levada_threads::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout_at;

use super::Membership;
use crate::error::NodeFailure;
use crate::metadata::{Metadata, QuorumResponse};

/// Asks a node why it has rejected a greeting. With TLS anyone can make this call, so it changes nothing and names no
/// address.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadStanding {
    cluster: ClusterId,
    directory: DirectoryId,
    /// The object store of the caller's cluster, with its generation.
    store: Option<(StoreId, u64)>,
}

/// What a node knows about the caller.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Standing {
    /// Both nodes belong to the same cluster.
    Member { has_controller: bool },
    /// The caller has left the metadata and the quorum. The successor is the member that has its address.
    Removed { successor: Option<NodeId> },
    /// The responder belongs to this other cluster.
    Foreign(OtherCluster),
}

/// Another cluster, as one of its nodes describes it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct OtherCluster {
    pub(super) id: ClusterId,
    /// Whether that node is ready and has a controller.
    pub(super) is_working: bool,
    /// Whether the cluster has never had a second node, as after one start without `--join`.
    pub(super) is_single: bool,
    pub(super) lineage: Lineage,
}

/// How another cluster is related to that of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Lineage {
    /// The other cluster was recovered or restored from the caller's cluster.
    Later,
    /// The caller's cluster was restored from the other cluster.
    Earlier,
    Unrelated,
}

/// The result of asking one address.
#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// The reply of a node that has proved a known key or the join secret, or of any node if this cluster has no TLS.
    Proved(Standing),
    /// The reply of anyone else. It never stops this node.
    Unproved(Standing),
    /// The other end accepts no call of this node, for this reason.
    Forbidden(String),
    /// The address is another name of this node.
    Itself,
    /// No node of any cluster has responded, for this reason.
    Silent(String),
}

impl PeerCall for ReadStanding {
    const NAME: &'static str = STANDING_CALL;
    const BEFORE_JOINING: bool = true;
    const BETWEEN_CLUSTERS: bool = true;
    /// The response is `None` if the node has no cluster.
    type Response = Option<Standing>;
}

impl Membership {
    /// Gives this node's address to the node at another one. The second value is the address of that node's controller.
    pub(super) async fn greet(&self, address: &str) -> (Reply, Option<String>) {
        let host = &self.metadata.host;
        match host.peers.call_address(address, &host.call_for(None), self.after(1)).await {
            Ok((QuorumResponse::Greeted { node, .. }, _)) if node == self.metadata.node() => (Reply::Itself, None),
            Ok((QuorumResponse::Greeted { node, address, controller_address }, _)) => {
                host.peers.set_address(node, &address);
                (Reply::Proved(Standing::Member { has_controller: controller_address.is_some() }), controller_address)
            }
            Ok((response, _)) => {
                host.check_response(&response);
                (Reply::Proved(Standing::Member { has_controller: false }), None)
            }
            // With TLS, a key that either end does not know ends the greeting before any check of the membership.
            Err(
                error @ (PeerError::NotSent(_)
                | PeerError::Rejected(PeerRejection::Forbidden(_) | PeerRejection::OtherCluster { .. })),
            ) => (self.explain_rejection(address, error).await, None),
            Err(error) => (Reply::Silent(error.to_string()), None),
        }
    }

    /// Asks the members whether one of them has replaced this removed node. The quorum reports only the removal.
    pub(super) async fn find_successor(&self) -> Option<NodeId> {
        let addresses = self.other_addresses();
        let responses = join_all(addresses.iter().map(|address| self.read_standing(address)));
        responses.await.into_iter().find_map(|response| match response {
            Ok(Some(Standing::Removed { successor })) => successor,
            _ => None,
        })
    }

    pub(super) fn serve_standing(&self, call: &ReadStanding) -> Option<Standing> {
        let (cluster, _) = self.metadata.host.identity.lock().member?;
        let image = self.metadata.image();
        let has_controller = self.metadata.controller().is_some();
        let removed = removed_node(&image, call.directory);
        if call.cluster != cluster {
            return Some(Standing::Foreign(OtherCluster {
                id: cluster,
                is_working: has_controller && self.node.is_ready() && self.waiting_for().is_none(),
                is_single: image.nodes.0.len() == 1,
                // A recovery removes all other nodes, and gives the cluster a new id.
                lineage: if removed.is_some() { Lineage::Later } else { lineage_by_store(&image, call.store) },
            }));
        }
        // The others may need the vote of a removed node until it has left the quorum.
        Some(match removed.filter(|node| !self.metadata.quorum.members().nodes.contains(node)) {
            Some(node) => Standing::Removed { successor: image.nodes.successor(node) },
            None => Standing::Member { has_controller },
        })
    }

    async fn explain_rejection(&self, address: &str, rejection: PeerError) -> Reply {
        match self.read_standing(address).await {
            Ok(Some(standing)) => Reply::Proved(standing),
            Ok(None) => Reply::Silent("it has no cluster yet".to_owned()),
            Err(PeerError::Unproved(head)) => match serde_json::from_slice(&head) {
                Ok(Some(standing)) => Reply::Unproved(standing),
                Ok(None) | Err(_) => Reply::Silent(PeerError::Unproved(head).to_string()),
            },
            // An older node that this one could not greet, because neither knows the other's key.
            Err(PeerError::Rejected(PeerRejection::Forbidden(reason)))
                if matches!(rejection, PeerError::NotSent(_)) =>
            {
                Reply::Forbidden(reason)
            }
            Err(
                PeerError::NotSent(_)
                | PeerError::Rejected(PeerRejection::UnknownCall(_) | PeerRejection::Forbidden(_)),
            ) => self.judge_by_greeting(address, rejection).await,
            Err(error) => Reply::Silent(error.to_string()),
        }
    }

    /// Judges a node that cannot answer [`ReadStanding`]: it has an older version, or only one of the two has TLS.
    async fn judge_by_greeting(&self, address: &str, rejection: PeerError) -> Reply {
        let has_join_secret = self.metadata.host.options.has_join_secret;
        match rejection {
            PeerError::Rejected(PeerRejection::OtherCluster { receiver: id, .. }) => {
                let other = OtherCluster { id, is_working: true, is_single: true, lineage: Lineage::Unrelated };
                // In a secured cluster, a greeting goes only to a known key. In any other it proves no join secret.
                let is_secured = self.metadata.image().trust.nodes.is_required;
                if is_secured || !has_join_secret {
                    Reply::Proved(Standing::Foreign(other))
                } else {
                    Reply::Unproved(Standing::Foreign(other))
                }
            }
            PeerError::Rejected(PeerRejection::Forbidden(reason)) => {
                if has_join_secret {
                    // All versions stop a removed node that enrolls.
                    drop(timeout_at(self.after(1), self.enroll_at(address)).await);
                }
                Reply::Forbidden(reason)
            }
            other => Reply::Silent(other.to_string()),
        }
    }

    async fn read_standing(&self, address: &str) -> Result<Option<Standing>, PeerError> {
        let host = &self.metadata.host;
        let call = ReadStanding {
            cluster: self.own_cluster(),
            directory: host.identity.lock().directory,
            store: self.metadata.image().store.as_ref().map(|store| (store.id, store.generation)),
        };
        Ok(host.peers.call_address(address, &call, self.after(1)).await?.0)
    }

    /// The image of a node that has just joined has no id yet.
    pub(super) fn own_cluster(&self) -> ClusterId {
        let member = self.metadata.host.identity.lock().member;
        member.map_or(self.metadata.image().cluster_id, |(cluster, _)| cluster)
    }
}

/// Why the node with this directory must stop, if it was removed.
pub(super) fn removal_of(image: &Image, directory: DirectoryId) -> Option<NodeFailure> {
    removed_node(image, directory).map(|node| NodeFailure::of_removal(node, image.nodes.successor(node)))
}

fn removed_node(image: &Image, directory: DirectoryId) -> Option<NodeId> {
    let (node, _) = image.nodes.0.iter().find(|(_, node)| node.directory == directory)?;
    (!image.nodes.is_member(*node)).then_some(*node)
}

/// A restore keeps the store, and raises its generation.
fn lineage_by_store(image: &Image, of_caller: Option<(StoreId, u64)>) -> Lineage {
    match (&image.store, of_caller) {
        (Some(own), Some((id, generation))) if own.id == id => match own.generation.cmp(&generation) {
            Ordering::Greater => Lineage::Later,
            Ordering::Less => Lineage::Earlier,
            Ordering::Equal => Lineage::Unrelated,
        },
        _ => Lineage::Unrelated,
    }
}

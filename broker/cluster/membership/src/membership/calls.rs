//! The peer calls that a node answers before it is ready: those of the quorum, and those of joining.

use bytes::Bytes;
use levada_metadata::{Applied, Command};
use levada_model::{ClusterId, DirectoryId, NodeId};
use levada_peers::{PeerCall, PeerMessage, PeerRejection, PeerRequest};
use levada_replication::NodeDetails;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use super::Membership;
use super::copies::{ReadPresence, ReportOldCopy};
use super::founding::ReadFoundingState;
use super::migration::ReadRelease;
use super::standing::ReadStanding;
use crate::metadata::{Change, Metadata, MetadataError, QuorumCall, QuorumResponse};

/// A node waits for this number of election timeouts when it calls another one back.
pub(super) const REACH_BACK_TIMEOUTS: u32 = 3;

/// Asks any node of a cluster for a node id.
#[derive(Serialize, Deserialize)]
pub(super) struct Join {
    pub(super) directory: DirectoryId,
    pub(super) details: NodeDetails,
}

/// Why a node has not joined.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JoinError {
    /// The joining node should try again.
    Later(String),
    /// The joining node must stop.
    Rejected(String),
}

/// Asks which directory is at an address.
#[derive(Serialize, Deserialize)]
struct Identify;

/// Asks another node to call the sender at its new address.
#[derive(Serialize, Deserialize)]
pub(super) struct ReachBack {
    pub(super) directory: DirectoryId,
    pub(super) address: String,
}

impl PeerCall for Join {
    const NAME: &'static str = "quorum-join";
    const BEFORE_JOINING: bool = true;
    type Response = Result<(ClusterId, NodeId), JoinError>;
}

impl PeerCall for Identify {
    const NAME: &'static str = "quorum-identify";
    const BEFORE_JOINING: bool = true;
    type Response = DirectoryId;
}

impl PeerCall for ReachBack {
    const NAME: &'static str = "quorum-reach-back";
    /// The response is `None` if the sender has called itself.
    type Response = Option<Result<(), String>>;
}

impl Membership {
    /// Answers a call whose name begins with `quorum-`.
    #[boxed]
    pub async fn serve(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        let host = &self.metadata.host;
        match name {
            QuorumCall::NAME => host.peers.serve_with_parts(message, |request| self.serve_quorum(request)).await,
            Join::NAME => host.peers.serve(message, |join| self.admit(join)).await,
            ReadFoundingState::NAME => {
                host.peers.serve_with_parts(message, |request| self.serve_founding(request)).await
            }
            ReadStanding::NAME => host.peers.serve(message, |call| async move { self.serve_standing(&call) }).await,
            Identify::NAME => host.peers.serve(message, |Identify| async { host.identity.lock().directory }).await,
            ReadRelease::NAME => host.peers.serve(message, |ReadRelease| async { host.options.feature_level }).await,
            ReachBack::NAME => host.peers.serve(message, |call| self.serve_reach_back(call)).await,
            ReadPresence::NAME => host.peers.serve(message, |call| async move { self.serve_presence(&call) }).await,
            ReportOldCopy::NAME => host.peers.serve_with_parts(message, |request| self.expel(request)).await,
            _ => self.serve_keys(name, message).await,
        }
    }

    async fn serve_quorum(&self, request: PeerRequest<QuorumCall>) -> (QuorumResponse, Vec<Bytes>) {
        if let Err(response) = self.check_both_ends(&request).await {
            return (response, Vec::new());
        }
        if request.parts.is_empty() {
            let image = self.metadata.image();
            let address = self.metadata.host.options.advertise.clone();
            let controller = self.metadata.controller().and_then(|controller| image.nodes.get(controller));
            let controller_address = controller.map(|controller| controller.details.address.clone());
            return (QuorumResponse::Greeted { node: self.metadata.node(), address, controller_address }, Vec::new());
        }
        match self.metadata.quorum.serve(request.parts).await {
            Ok(response) => (QuorumResponse::Served, vec![self.metadata.host.encode_last_write(), response]),
            Err(error) => {
                tracing::warn!(sender = %request.call.address, %error, "a request of the quorum cannot be read");
                (QuorumResponse::Unavailable, Vec::new())
            }
        }
    }

    /// Checks that the sender and this node may take part in the quorum, and notes the sender's address.
    async fn check_both_ends(&self, request: &PeerRequest<QuorumCall>) -> Result<(), QuorumResponse> {
        let host = &self.metadata.host;
        let call = &request.call;
        let sender = request.sender.ok_or(QuorumResponse::Unavailable)?;
        // First, because what a copy knows about this node must not stop this node.
        self.check_sender(sender, call).await?;
        if let Some(registered) = host.registration_of(sender).filter(|registered| call.history.lacks(registered)) {
            return Err(QuorumResponse::Registered(registered));
        }
        let image = self.metadata.image();
        let is_removed = image.nodes.get(sender).is_some() && !image.nodes.is_member(sender);
        if is_removed && !self.metadata.quorum.members().nodes.contains(&sender) {
            return Err(QuorumResponse::Removed(sender));
        }
        if let Some(registered) = &call.receiver {
            host.check_own(registered);
        }
        host.check_writes(sender, call)?;
        if host.failure.read(Option::is_some) {
            return Err(QuorumResponse::Unavailable);
        }
        if self.takes_address_of(sender, call) {
            host.peers.set_address(sender, &call.address);
        }
        Ok(())
    }

    /// Adds a node to the metadata, if it answers at its address.
    async fn admit(&self, Join { directory, details }: Join) -> Result<(ClusterId, NodeId), JoinError> {
        self.check_admission(&details.address).map_err(JoinError::Later)?;
        self.node.check_join().map_err(JoinError::Rejected)?;
        self.reach_back(directory, &details.address).await.map_err(JoinError::Later)?;
        match self.metadata.propose(Command::AddNode { directory, details }).await {
            Ok(Change { applied: Applied::Node { id }, image }) => Ok((image.cluster_id, id)),
            Ok(_) => unreachable!("the result of this command has the id"),
            Err(MetadataError::Refused(refusal)) => Err(JoinError::Rejected(refusal.to_string())),
            Err(error) => Err(JoinError::Later(error.to_string())),
        }
    }

    async fn serve_reach_back(&self, ReachBack { directory, address }: ReachBack) -> Option<Result<(), String>> {
        if self.metadata.host.identity.lock().directory == directory {
            return None;
        }
        Some(self.reach_back(directory, &address).await)
    }

    /// Checks that the node with this directory answers at an address. The error is a message for that node.
    async fn reach_back(&self, directory: DirectoryId, address: &str) -> Result<(), String> {
        let deadline = self.after(REACH_BACK_TIMEOUTS);
        let problem = match self.metadata.host.peers.call_address(address, &Identify, deadline).await {
            Ok((found, _)) if found == directory => return Ok(()),
            Ok(_) => "another node answers there".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!(
            "this node cannot be reached back at {address} ({problem}); set --advertise to an address that all nodes reach"
        ))
    }
}

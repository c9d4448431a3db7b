//! Keeps a copy of a data directory out of the cluster while the original runs. A copy has the id and the key of its
//! node, so only the address tells them apart: the process at the node's registered address is the node. The reasons:
//! `broker/docs/internals/design/cluster.md#a-copy-beside-its-original`.
//!
//! Not here: how a directory that has forgotten writes is recognised (`metadata::identity`).

use bytes::Bytes;
use levada_metadata::{Command, Registration};
use levada_model::{DirectoryId, NodeId, RegistrationId};
use levada_peers::{PeerCall, PeerError, PeerRejection, PeerRequest};
use levada_threads::{join_all, random_id};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Membership, STOP_TIMEOUTS};
use crate::error::NodeFailure;
use crate::metadata::{IncarnationId, Metadata, QuorumCall, QuorumResponse};

/// Asks the process at an address whether it runs a data directory. It changes nothing.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadPresence {
    directory: DirectoryId,
    /// The newest incarnation of the process that claims to be this directory's node.
    claimant: Option<IncarnationId>,
}

/// Who runs a data directory at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Presence {
    /// No process does, or one that has failed.
    Absent,
    /// The claimant itself does.
    Claimant,
    /// Another process does, which has registered.
    Running,
    /// Another process does, which is starting or stopping.
    Changing,
    /// A process has found that its directory is a stale copy.
    Stale,
}

/// A passed check for copies. It holds until another process calls as that node, or registers.
pub(super) struct SenderCheck {
    claimant: IncarnationId,
    registered: IncarnationId,
    /// The registered address did not respond, so the check may have to be repeated.
    is_provisional: bool,
}

/// The last call of an old copy of a directory, which may not propose itself.
#[derive(Serialize, Deserialize)]
pub(super) struct ReportOldCopy;

impl PeerCall for ReadPresence {
    const NAME: &'static str = "quorum-presence";
    const BEFORE_JOINING: bool = true;
    type Response = Presence;
}

impl PeerCall for ReportOldCopy {
    const NAME: &'static str = "quorum-old-copy";
    type Response = ();
}

impl Membership {
    /// Before a node starts at a new address, checks that it does not still run at its former one. It never returns if
    /// it does.
    pub(super) async fn check_former_address(&self) {
        let Some((node, address)) = self.metadata.moved_from.clone() else { return };
        if self.is_only_member() {
            return;
        }
        let claimant = self.metadata.host.identity.lock().history.last();
        if self.read_presence(node, &address, claimant).await == Some(Presence::Running) {
            self.fail(NodeFailure::RunsElsewhere { node, address });
            std::future::pending().await
        }
    }

    /// Checks that no other process runs as the sender of a call of the quorum. That takes a call to the sender's
    /// registered address, once for each incarnation that has not registered yet.
    pub(super) async fn check_sender(&self, sender: NodeId, call: &QuorumCall) -> Result<(), QuorumResponse> {
        let claimant = call.history.last().ok_or(QuorumResponse::Unavailable)?;
        let Some(registered) = self.metadata.host.registration_of(sender) else { return Ok(()) };
        if self.has_passed(sender, claimant, registered) {
            return Ok(());
        }
        let mut is_provisional = false;
        if claimant != registered
            && let Some(address) = self.registered_address(sender)
        {
            let presence = if sender == self.metadata.node() {
                Some(self.own_presence(Some(claimant)))
            } else {
                self.read_presence(sender, &address, Some(claimant)).await
            };
            match presence {
                Some(Presence::Running) => {
                    tracing::warn!(node = %sender, %address, copy = %call.address, "a copy of a running node was rejected");
                    return Err(QuorumResponse::RunsElsewhere(address));
                }
                Some(Presence::Changing) => return Err(QuorumResponse::Unavailable),
                // One lost call proves nothing. If the node is dead, the controller soon ends its incarnation.
                None if self.is_known_as_live(sender) => return Err(QuorumResponse::Unavailable),
                None => is_provisional = true,
                Some(Presence::Absent | Presence::Claimant | Presence::Stale) => (),
            }
        }
        self.checked_senders.lock().insert(sender, SenderCheck { claimant, registered, is_provisional });
        Ok(())
    }

    /// Whether this node calls the sender at the address in its call from now on. A follower leaves the new address of
    /// a live node to the controller: it may only lack a link to the original, which would never correct the address.
    pub(super) fn takes_address_of(&self, sender: NodeId, call: &QuorumCall) -> bool {
        self.metadata.controller() == Some(self.metadata.node())
            || !self.is_known_as_live(sender)
            || call.history.last() == self.metadata.host.registration_of(sender)
    }

    /// Checks that no member runs this directory with its present key, which a new key would lock out.
    pub(super) async fn check_key_is_unused(&self, directory: DirectoryId) -> Result<(), NodeFailure> {
        let image = self.metadata.image();
        let member = image.nodes.members().find(|(_, member)| member.directory == directory);
        if let Some((node, _)) = member
            && let Some(address) = self.registered_address(node)
            && self.read_presence(node, &address, None).await == Some(Presence::Running)
        {
            return Err(NodeFailure::RunsElsewhere { node, address });
        }
        Ok(())
    }

    pub(super) fn serve_presence(&self, call: &ReadPresence) -> Presence {
        let directory = self.metadata.host.identity.lock().directory;
        if directory == call.directory { self.own_presence(call.claimant) } else { Presence::Absent }
    }

    /// Tells the other members that this directory is stale.
    pub(super) async fn report_old_copy(&self) {
        let image = self.metadata.image();
        let deadline = self.after(STOP_TIMEOUTS);
        let others = image.nodes.members().filter(|(node, _)| *node != self.metadata.node());
        join_all(others.map(|(node, _)| self.metadata.host.peers.call(node, &ReportOldCopy, deadline))).await;
    }

    /// Takes the sender's replicas out of all lists, if the stale copy has replaced the node's directory at the node's
    /// address. A copy at another address says nothing about that directory.
    pub(super) async fn expel(&self, request: PeerRequest<ReportOldCopy>) -> ((), Vec<Bytes>) {
        let image = self.metadata.image();
        if let Some(node) = request.sender
            && let Some(known) = image.nodes.get(node)
            && self.read_presence(node, &known.details.address, None).await == Some(Presence::Stale)
        {
            tracing::warn!(%node, "a node was started with a stale copy of its data directory");
            let incarnation = known.incarnation;
            let id = RegistrationId(random_id());
            // The last incarnation with another id, as the copy would have registered it.
            let registration = Registration { node, incarnation, id, details: known.details.clone(), kept: false };
            for command in [Command::EndNode { node, incarnation }, Command::RegisterNode(registration)] {
                // If this fails, the copy is still never elected: it cannot register.
                drop(self.metadata.propose(command).await);
            }
        }
        ((), Vec::new())
    }

    /// Whether an earlier check of this process still holds. A provisional one ends when another controller counts the
    /// sender as live. Until then it must hold: each call of an election would otherwise wait for a timeout, and a
    /// sender that has won could not replicate its own registration to this node.
    fn has_passed(&self, sender: NodeId, claimant: IncarnationId, registered: IncarnationId) -> bool {
        let needs_response = self.metadata.controller() != Some(sender) && self.is_known_as_live(sender);
        self.checked_senders.lock().get(&sender).is_some_and(|check| {
            check.claimant == claimant && check.registered == registered && !(check.is_provisional && needs_response)
        })
    }

    fn own_presence(&self, claimant: Option<IncarnationId>) -> Presence {
        let host = &self.metadata.host;
        // The history also has the incarnations of earlier processes.
        let is_claimant = claimant.is_some_and(|claimant @ (number, _)| {
            number >= self.first_incarnation && host.identity.lock().history.contains(&claimant)
        });
        let has_registered = self.metadata.incarnation() >= self.first_incarnation;
        match host.failure.read(Clone::clone) {
            Some(NodeFailure::OldCopy(_)) => Presence::Stale,
            Some(_) => Presence::Absent,
            None if is_claimant => Presence::Claimant,
            None if has_registered && !self.node.is_closing() => Presence::Running,
            None => Presence::Changing,
        }
    }

    /// Asks who runs the directory of a node at an address. None if that stays unknown.
    async fn read_presence(&self, node: NodeId, address: &str, claimant: Option<IncarnationId>) -> Option<Presence> {
        let host = &self.metadata.host;
        let call = ReadPresence { directory: self.metadata.image().nodes.get(node)?.directory, claimant };
        // A claimant waits for one election timeout for the response to its own call.
        let deadline = Instant::now() + host.options.election_timeout / 2;
        match host.peers.call_address(address, &call, deadline).await {
            Ok((presence, _)) => Some(presence),
            Err(PeerError::Refused | PeerError::Rejected(PeerRejection::OtherCluster { .. })) => Some(Presence::Absent),
            Err(_) => None,
        }
    }

    fn registered_address(&self, node: NodeId) -> Option<String> {
        Some(self.metadata.image().nodes.get(node)?.details.address.clone())
    }

    /// Whether the node is known to be live. Without a controller no incarnation ends, so the image proves nothing.
    fn is_known_as_live(&self, node: NodeId) -> bool {
        self.metadata.controller().is_some() && self.metadata.image().nodes.is_live(node)
    }
}

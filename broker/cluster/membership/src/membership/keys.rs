//! How nodes come to know each other's keys: all at once when a cluster is secured, and a new node through an
//! invitation or the join secret.
//!
//! A node that was down may not know the key of the controller, which then cannot send it the metadata. So a node
//! without a controller asks the nodes that it knows for their list. Not here: TLS itself (the transport).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_access::{AuditEntry, Fingerprint, Invitation, NodeKeys, TrustChange};
use levada_metadata::Command;
use levada_model::limits::INVITATION_LIFETIME_MS;
use levada_model::{ClusterCause, ClusterError, ClusterId, DirectoryId, NodeId, Principal};
use levada_peers::{ENROLL_CALL, PeerCall, PeerMessage, PeerRejection, PeerTls, REDEEM_CALL};
use levada_threads::{boxed, run_blocking};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::calls::{JoinError, REACH_BACK_TIMEOUTS};
use super::standing::removal_of;
use super::{JOIN_TIMEOUTS, Membership};
use crate::error::NodeFailure;
use crate::metadata::{Metadata, MetadataError};

/// Asks a node for its key. It creates one if it has none.
#[derive(Serialize, Deserialize)]
struct ReadOwnKey;

/// Asks a node to call all others over TLS.
#[derive(Serialize, Deserialize)]
struct CheckKeys;

/// Asks a node for its list of keys.
#[derive(Serialize, Deserialize)]
struct ReadKeys;

/// Uses an invitation, so that the cluster accepts the sender's key.
#[derive(Serialize, Deserialize)]
struct Redeem {
    secret: String,
    directory: DirectoryId,
    key: Fingerprint,
}

/// Asks the cluster to accept the key of a sender that has the join secret.
#[derive(Serialize, Deserialize)]
struct Enroll {
    /// The cluster of the sender's data directory.
    cluster: Option<ClusterId>,
    directory: DirectoryId,
    key: Fingerprint,
    address: String,
}

impl PeerCall for ReadOwnKey {
    const NAME: &'static str = "quorum-own-key";
    type Response = Result<(DirectoryId, Fingerprint), String>;
}

impl PeerCall for CheckKeys {
    const NAME: &'static str = "quorum-check-keys";
    type Response = Result<(), String>;
}

impl PeerCall for ReadKeys {
    const NAME: &'static str = "quorum-tls-keys";
    const BEFORE_JOINING: bool = true;
    type Response = Arc<NodeKeys>;
}

impl PeerCall for Redeem {
    const NAME: &'static str = REDEEM_CALL;
    const BEFORE_JOINING: bool = true;
    type Response = Result<Arc<NodeKeys>, JoinError>;
}

impl PeerCall for Enroll {
    const NAME: &'static str = ENROLL_CALL;
    const BEFORE_JOINING: bool = true;
    type Response = Result<Arc<NodeKeys>, JoinError>;
}

impl Membership {
    /// Whether the transport between the nodes has TLS. That of a simulation has none.
    pub fn has_tls(&self) -> bool {
        self.metadata.host.peers.tls().is_some()
    }

    /// Stores the keys of all nodes, and checks that each node reaches all others with them. Calls without TLS still
    /// work.
    ///
    /// # Errors
    /// When a node does not answer, or cannot be called over TLS.
    #[boxed]
    pub async fn exchange_keys(&self) -> Result<(), MetadataError> {
        let mut keys =
            BTreeMap::from([self.own_key().await.map_err(|reason| failed(self.metadata.node(), &reason))?]);
        for node in self.other_members() {
            keys.extend([self.ask(node, &ReadOwnKey).await?]);
        }
        self.metadata.propose(Command::ChangeTrust(TrustChange::AddKeys(keys))).await?;
        // A node accepts a key only after it has applied that command.
        self.node.catch_up_others(self.metadata.host.options.election_timeout * REACH_BACK_TIMEOUTS).await;
        self.check_keys().await.map_err(|reason| failed(self.metadata.node(), &reason))?;
        for node in self.other_members() {
            self.ask(node, &CheckKeys).await?;
        }
        Ok(())
    }

    /// Answers the calls of this file.
    pub(super) async fn serve_keys(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        let peers = &self.metadata.host.peers;
        match (name, peers.tls()) {
            (ReadOwnKey::NAME, Some(_)) => peers.serve(message, |ReadOwnKey| self.own_key()).await,
            (CheckKeys::NAME, Some(_)) => peers.serve(message, |CheckKeys| self.check_keys()).await,
            (ReadKeys::NAME, Some(tls)) => peers.serve(message, |ReadKeys| async move { tls.keys() }).await,
            (Redeem::NAME, Some(_)) => peers.serve(message, |call| self.serve_redeem(call)).await,
            (Enroll::NAME, Some(_)) => peers.serve(message, |call| self.serve_enroll(call)).await,
            _ => Err(PeerRejection::UnknownCall(name.to_owned())),
        }
    }

    /// Returns when the cluster has the key of this node, if it needs one. It never returns if it fails.
    pub(super) async fn ensure_key(&self) {
        let Some(tls) = self.metadata.host.peers.tls() else { return };
        let host = &self.metadata.host;
        let member = host.identity.lock().member;
        let lacks_metadata = member.is_some_and(|(_, node)| self.metadata.image().nodes.get(node).is_none());
        let ensured = match &host.options.invitation {
            Some(invitation) => self.redeem(invitation, &*tls).await,
            None if tls.keys().is_required && !self.other_members().is_empty() => self.restore_key(&*tls).await,
            None if host.options.has_join_secret && lacks_metadata => self.restore_key(&*tls).await,
            None => Ok(()),
        };
        if let Err(reason) = ensured {
            self.fail(NodeFailure::Rejected(reason));
            std::future::pending().await
        }
    }

    /// Takes the newest list of keys that the known nodes have.
    pub(super) async fn refresh_keys(&self) {
        let peers = &self.metadata.host.peers;
        let Some(tls) = peers.tls().filter(|tls| tls.keys().version > 0) else { return };
        for address in self.other_addresses() {
            if let Ok((keys, _)) = peers.call_address(&address, &ReadKeys, self.after(1)).await {
                tls.offer_keys(&keys);
            }
        }
    }

    /// As the controller, removes the keys that belong to no node.
    pub(super) async fn remove_keys(self: Arc<Self>) {
        while !self.node.is_closing() && self.wait_until(|| self.spare_key().is_some()).await {
            let Some(spare @ (wait, directory)) = self.spare_key() else { continue };
            if timeout(wait, self.wait_until(|| self.spare_key() != Some(spare))).await.is_err() {
                // A failure is tried again.
                drop(self.metadata.propose(Command::ChangeTrust(TrustChange::RemoveKey(directory))).await);
                self.pause().await;
            }
        }
    }

    /// The next key to remove, and the wait before that. An invited node gets some time to join. A removed node keeps
    /// its key until it has left the quorum, since it may have to hand over its vote.
    fn spare_key(&self) -> Option<(Duration, DirectoryId)> {
        let metadata = &self.metadata;
        let image = self.metadata.image();
        let spare = image.trust.nodes.keys.keys().filter_map(|directory| {
            match image.nodes.0.iter().find(|(_, node)| node.directory == *directory) {
                Some((id, _)) if image.nodes.is_member(*id) || metadata.quorum.members().nodes.contains(id) => None,
                Some(_) => Some((Duration::ZERO, *directory)),
                None => Some((Duration::from_millis(INVITATION_LIFETIME_MS), *directory)),
            }
        });
        let next = spare.min()?;
        if metadata.controller() == Some(metadata.node()) { Some(next) } else { None }
    }

    async fn redeem(&self, invitation: &Invitation, tls: &dyn PeerTls) -> Result<(), String> {
        let host = &self.metadata.host;
        let (directory, key) = self.own_key().await?;
        if tls.keys().contains(&key) {
            return Ok(());
        }
        if host.identity.lock().member.is_some_and(|(cluster, _)| cluster != invitation.cluster) {
            return Err("the invitation is for another cluster than this data directory; use an empty one".to_owned());
        }
        tls.offer_keys(&invitation.nodes);
        let call = Redeem { secret: invitation.secret.clone(), directory, key };
        let keys = self.try_addresses(|address| Box::pin(self.ask_to_join(address, &call))).await;
        tls.offer_keys(&keys);
        Ok(())
    }

    /// Lets the cluster accept this node's key because of the join secret.
    pub(super) async fn enroll_at(&self, address: &str) -> Result<(), String> {
        let host = &self.metadata.host;
        let (directory, key) = self.own_key().await?;
        let cluster = host.identity.lock().member.map(|(cluster, _)| cluster);
        let call = Enroll { cluster, directory, key, address: host.options.advertise.clone() };
        let keys = self.ask_to_join(address, &call).await?;
        host.peers.tls().inspect(|tls| tls.offer_keys(&keys));
        Ok(())
    }

    /// Restores the key of a member of a secured cluster, which may have lost it, or stopped before it got the
    /// metadata.
    async fn restore_key(&self, tls: &dyn PeerTls) -> Result<(), String> {
        let options = &self.metadata.host.options;
        let (_, key) = self.own_key().await?;
        if tls.keys().contains(&key) {
            return Ok(());
        }
        if !options.has_join_secret || options.join.is_empty() {
            let lost =
                "the cluster does not know the key in tls/node.key; start this node with a new `levada cluster invite`";
            return Err(lost.to_owned());
        }
        self.try_addresses(|address| Box::pin(self.enroll_at(address))).await;
        Ok(())
    }

    /// The transport has checked the join secret. A repeated call changes nothing.
    async fn serve_enroll(
        &self,
        Enroll { cluster, directory, key, address }: Enroll,
    ) -> Result<Arc<NodeKeys>, JoinError> {
        let image = self.metadata.image();
        if image.trust.nodes.keys.get(&directory) == Some(&key) {
            return Ok(image.trust.nodes.clone());
        }
        if cluster.is_some_and(|cluster| cluster != self.own_cluster()) {
            return Err(JoinError::Later("it does not belong to the cluster of this data directory".to_owned()));
        }
        self.check_admission(&address).map_err(JoinError::Later)?;
        if !image.trust.nodes.is_required {
            return Err(JoinError::Later(
                "a join secret needs a secured cluster; run `levada cluster secure`".to_owned(),
            ));
        }
        if let Some(removal) = removal_of(&image, directory) {
            return Err(JoinError::Rejected(removal.to_string()));
        }
        self.check_key_is_unused(directory).await.map_err(|failure| JoinError::Rejected(failure.to_string()))?;
        let change = TrustChange::AddKeys([(directory, key.clone())].into());
        self.accept_key("accept node with join secret", &key, change).await
    }

    /// Anyone can make this call. A wrong secret costs no call to another node, and a repeated call changes nothing.
    async fn serve_redeem(&self, Redeem { secret, directory, key }: Redeem) -> Result<Arc<NodeKeys>, JoinError> {
        let secret = Fingerprint::of(secret.as_bytes());
        let now = self.directory.clock().wall();
        let trust = self.metadata.image().trust.clone();
        if !self.node.is_ready() {
            self.has_joiner.fetch_or(trust.check_invitation(&secret, now).is_ok(), Ordering::AcqRel);
            return Err(JoinError::Later(PeerRejection::NotReady.to_string()));
        }
        if trust.nodes.keys.get(&directory) == Some(&key) {
            return Ok(trust.nodes.clone());
        }
        trust.check_invitation(&secret, now).map_err(|refusal| JoinError::Rejected(refusal.to_string()))?;
        self.check_key_is_unused(directory).await.map_err(|failure| JoinError::Rejected(failure.to_string()))?;
        let change = TrustChange::Redeem { secret, now, directory, key: key.clone() };
        self.accept_key("accept invited node", &key, change).await
    }

    /// Stores the key of a new node, and returns the keys of all.
    async fn accept_key(
        &self,
        action: &str,
        key: &Fingerprint,
        change: TrustChange,
    ) -> Result<Arc<NodeKeys>, JoinError> {
        let entry = AuditEntry::new(&Principal::broker(), action, format!("key {key}"), self.directory.clock().wall());
        let mut command = Command::ChangeTrust(change);
        if !self.metadata.image().audit.is_unused() {
            command = Command::Audited { entries: vec![Arc::new(entry)], command: Box::new(command) };
        }
        match self.metadata.propose(command).await {
            Ok(change) => {
                self.node.catch_up_others(self.metadata.host.options.election_timeout).await;
                Ok(change.image.trust.nodes.clone())
            }
            // After a refusal the next try finds that an earlier one has succeeded, or that the invitation is used up.
            Err(error) => Err(JoinError::Later(error.to_string())),
        }
    }

    async fn own_key(&self) -> Result<(DirectoryId, Fingerprint), String> {
        let tls = self.metadata.host.peers.tls().ok_or("this node has no TLS")?;
        let key = run_blocking(move || tls.own_key()).await?;
        Ok((self.metadata.host.identity.lock().directory, key))
    }

    async fn check_keys(&self) -> Result<(), String> {
        for node in self.other_members() {
            let called = self.metadata.host.peers.call(node, &ReadKeys, self.after(REACH_BACK_TIMEOUTS)).await;
            called.map_err(|error| {
                format!("it cannot call node {node} over TLS ({error}); a proxy between them must pass TCP")
            })?;
        }
        Ok(())
    }

    async fn ask<T, C: PeerCall<Response = Result<T, String>>>(
        &self,
        node: NodeId,
        call: &C,
    ) -> Result<T, ClusterError> {
        let response = self.metadata.host.peers.call(node, call, self.after(JOIN_TIMEOUTS)).await;
        response
            .unwrap_or_else(|error| Err(format!("{error}; start or remove it")))
            .map_err(|reason| failed(node, &reason))
    }

    fn other_members(&self) -> Vec<NodeId> {
        let own = self.metadata.host.identity.lock().directory;
        self.metadata.image().nodes.members().filter(|(_, node)| node.directory != own).map(|(id, _)| id).collect()
    }
}

fn failed(node: NodeId, reason: &str) -> ClusterError {
    let message = format!("all nodes must take part in turning on TLS between them, but node {node} cannot: {reason}");
    ClusterError::new(ClusterCause::NodeUnreachable, message)
}

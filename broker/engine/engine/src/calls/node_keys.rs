//! TLS between the nodes: turning it on, and inviting a new node. Not here: how nodes exchange their keys
//! (`levada_membership`).

use std::net::SocketAddr;

use levada_access::{Fingerprint, Invitation, SecretKind, TrustChange};
use levada_access_control::new_token;
use levada_engine_errors::AccessError;
use levada_metadata::Command;
use levada_model::Principal;
use levada_model::limits::INVITATION_LIFETIME_MS;
use levada_threads::boxed;

use super::Issued;
use crate::engine::Engine;

impl Engine {
    /// Whether the nodes call each other only over TLS.
    pub fn is_cluster_secured(&self) -> bool {
        self.parts.context.metadata.image().trust.nodes.is_required
    }

    /// Makes the nodes call each other only over TLS, so the shared secret is worthless. The cluster keeps running.
    ///
    /// # Errors
    /// When the principal may not alter the cluster, or a node is down, older, or not reachable over TLS.
    #[boxed]
    pub async fn secure_cluster(&self, who: &Principal) -> Result<(), AccessError> {
        self.authorize_management(who)?;
        self.parts.context.metadata.catch_up().await?;
        if !self.parts.membership.has_tls() {
            return Err(AccessError::invalid("the transport between these nodes has no TLS".to_owned()));
        }
        self.require_node_keys(who).await
    }

    /// Secures the cluster, and creates an invitation with which one node can join it.
    ///
    /// # Errors
    /// As [`secure_cluster`](Self::secure_cluster), and when no node has an address that another could call.
    #[boxed]
    pub async fn invite_node(&self, who: &Principal) -> Result<Issued, AccessError> {
        self.authorize_management(who)?;
        let context = &self.parts.context;
        if context.cluster.advertise.parse().is_ok_and(|address: SocketAddr| address.ip().is_unspecified()) {
            let reason = format!(
                "other nodes cannot connect to {}; restart this node with --advertise",
                context.cluster.advertise
            );
            return Err(AccessError::invalid(reason));
        }
        self.secure_cluster(who).await?;
        if context.is_alone() {
            // If it has lost its key, no other node can invite it.
            self.parts.membership.exchange_keys().await?;
        }
        let secret = new_token(SecretKind::LoginCode).secret.expose().to_owned();
        let now = context.access.now();
        let expires = context.access.after(INVITATION_LIFETIME_MS);
        let invite = TrustChange::Invite { secret: Fingerprint::of(secret.as_bytes()), now, expires };
        let image = self.propose_and_spread(who, Command::ChangeTrust(invite)).await?;
        let addresses = image.nodes.members().map(|(_, node)| node.details.address.clone()).collect();
        let invitation = Invitation { cluster: image.cluster_id, addresses, nodes: image.trust.nodes.clone(), secret };
        Ok(Issued { secret: invitation.to_text(), expires })
    }

    /// Whoever can make the calls of a node needs no login. So this comes before the first principal too.
    pub(super) async fn require_node_keys(&self, who: &Principal) -> Result<(), AccessError> {
        if self.parts.membership.has_tls() && !self.is_cluster_secured() {
            self.parts.membership.exchange_keys().await?;
            self.propose_and_spread(who, Command::ChangeTrust(TrustChange::RequireKeys)).await?;
        }
        Ok(())
    }
}

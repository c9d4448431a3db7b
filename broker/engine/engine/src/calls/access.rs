//! Principals, grants and quotas. Not here: tokens, sessions and tickets (`credentials`).
//!
//! These calls need a login also on a broker that needs none. Behind a proxy every client looks local, so otherwise a
//! stranger could store the first principal and lock the operator out.

use std::sync::Arc;
use std::time::Duration;

use levada_access::{AccessChange, AccessImage, Grant, Quotas, Subject};
use levada_access_control::LoginMode;
use levada_engine_errors::AccessError;
use levada_metadata::{Command, Image};
use levada_model::limits::ACCESS_CHANGES_MAX;
use levada_model::{DenialCause, Denied, Operation, Principal, Resource, Timestamp};
use levada_node_context::{ANSWER_WAIT_MAX, CatchUp};
use levada_peers::PeerCall;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use crate::engine::Engine;

/// How long a change waits for the other nodes to apply it. A node that takes longer applies it later.
const SPREAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a principal may do now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnAccess {
    /// The principal's stored groups, and those of its JWT.
    pub groups: Vec<Subject>,
    /// The principal's grants, each with the subject that has it.
    pub grants: Vec<(Subject, Grant)>,
    pub quotas: Quotas,
    /// When the login expires.
    pub expires: Option<Timestamp>,
    /// Whether it may change principals, grants and quotas.
    pub may_manage: bool,
    /// When the groups of the principal's last SSO login stop counting for the work that it owns.
    pub owner_groups_expiry: Option<Timestamp>,
}

/// Asks a node whether it runs with `--auth=off`.
#[derive(Serialize, Deserialize)]
pub(crate) struct IsLoginOff;

impl PeerCall for IsLoginOff {
    const NAME: &'static str = "is-login-off";
    type Response = bool;
}

impl Engine {
    /// All principals, groups, grants and quotas, and the verifiers of credentials, which no client may see.
    ///
    /// # Errors
    /// When the principal may not describe the cluster.
    pub fn describe_access(&self, who: &Principal) -> Result<Arc<AccessImage>, Denied> {
        self.authorize(who, Operation::Describe, Resource::Cluster)?;
        Ok(self.access_control().image())
    }

    /// What the caller may do.
    ///
    /// # Errors
    /// When it has no valid login and needs one, or has only a ticket.
    pub fn describe_own_access(&self, who: &Principal) -> Result<OwnAccess, Denied> {
        self.check_own_login(who, Operation::Describe)?;
        let image = self.access_control().image();
        let mut groups = image.subject(who.as_str()).map(|row| row.groups.clone()).unwrap_or_default();
        who.read_login(|login| groups.extend(login.groups.iter().filter_map(|group| Subject::new(group).ok())));
        Ok(OwnAccess {
            groups: groups.into_iter().collect(),
            grants: image.grants_of(who),
            quotas: image.quotas_of(who),
            expires: who.read_login(|login| image.expiry(login)),
            may_manage: self.may_manage(who),
            owner_groups_expiry: self.access_control().owner_groups_expiry(who),
        })
    }

    /// Applies all changes or none, and returns an image that has them. The first principal turns the login on at every
    /// node, and it stays on after the last one is deleted.
    ///
    /// # Errors
    /// When the principal may not alter the cluster, a change is not possible, or a node is not ready for logins.
    #[boxed]
    pub async fn change_access(
        &self,
        who: &Principal,
        changes: Vec<AccessChange>,
    ) -> Result<Arc<AccessImage>, AccessError> {
        self.authorize_management(who)?;
        if changes.len() > ACCESS_CHANGES_MAX {
            return Err(AccessError::invalid(format!("at most {ACCESS_CHANGES_MAX} changes in one request")));
        }
        self.propose_access(who, changes).await
    }

    pub(super) fn may_manage(&self, who: &Principal) -> bool {
        !who.is_anonymous() && self.parts.context.allows(who, Operation::Alter, Resource::Cluster)
    }

    pub(super) fn authorize_management(&self, who: &Principal) -> Result<(), Denied> {
        self.reject_anonymous(who, Operation::Alter)?;
        self.authorize(who, Operation::Alter, Resource::Cluster)
    }

    pub(super) fn reject_anonymous(&self, who: &Principal, operation: Operation) -> Result<(), Denied> {
        if who.is_anonymous() {
            return Err(self.access_control().reject(Denied::new(
                who,
                operation,
                Resource::Cluster,
                DenialCause::NoLogin,
            )));
        }
        Ok(())
    }

    /// Checks an operation that a principal may do on itself, and that a ticket may not.
    pub(super) fn check_own_login(&self, who: &Principal, operation: Operation) -> Result<(), Denied> {
        self.access_control().check_login(who)?;
        if who.read_login(|login| login.ticket_topics.is_some()) {
            return Err(self.access_control().reject(Denied::new(
                who,
                operation,
                Resource::Cluster,
                DenialCause::Ticket,
            )));
        }
        Ok(())
    }

    pub(super) async fn propose_access(
        &self,
        who: &Principal,
        mut changes: Vec<AccessChange>,
    ) -> Result<Arc<AccessImage>, AccessError> {
        self.parts.context.metadata.catch_up().await?;
        let image = self.access_control().image();
        let stores_subject = changes.iter().any(AccessChange::stores_subject);
        if !image.has_principals() && stores_subject {
            // Securing the cluster cannot be undone, so a change that would be refused must not do it.
            image.with_changes(&changes)?;
            self.check_no_node_is_open().await?;
            self.require_node_keys(who).await?;
        }
        if !image.settings.requires_login && (image.has_principals() || stores_subject) {
            let nodes = &self.parts.context.metadata.image().nodes;
            match nodes.require_upgrade("how to keep authentication enabled without a principal") {
                Ok(()) => changes.push(AccessChange::RequireLogin),
                Err(older) if !image.with_changes(&changes)?.has_principals() => return Err(older.into()),
                Err(_) => {}
            }
        }
        Ok(self.propose_and_spread(who, Command::ChangeAccess(changes)).await?.access.clone())
    }

    /// Returns when all nodes that answer in time have the change, so that a new token works at once at any node.
    pub(super) async fn propose_and_spread(
        &self,
        who: &Principal,
        command: Command,
    ) -> Result<Arc<Image>, AccessError> {
        let context = &self.parts.context;
        // Otherwise a request that is on its way could give a revoked client a new token.
        let is_logged_in =
            |image: &Image| who.is_anonymous() || image.access.check_login(who, context.access.now()).is_ok();
        let change = context.metadata.propose_if(context.audited(who, command), &is_logged_in).await?;
        let change =
            change.ok_or_else(|| Denied::new(who, Operation::Alter, Resource::Cluster, DenialCause::Revoked))?;
        context.access.follow_image();
        context.ask_others(&CatchUp, SPREAD_WAIT_MAX).await;
        Ok(change.image)
    }

    async fn check_no_node_is_open(&self) -> Result<(), AccessError> {
        let context = &self.parts.context;
        let own = (context.node(), Ok(context.access.mode == LoginMode::Off));
        for (node, is_off) in std::iter::once(own).chain(context.ask_others(&IsLoginOff, ANSWER_WAIT_MAX).await) {
            if is_off? {
                return Err(AccessError::OpenNode(node));
            }
        }
        Ok(())
    }
}

//! What every interface needs to know its client: the login, its end, and the client's quotas.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_access::{Credential, LoginError, ScramKeys, ScramMechanism, Secret, SecretKind};
use levada_access_control::{AccessCheck, Meter, Presented, RecentLogin};
use levada_model::{Denied, Feature, Operation, Principal, RequestSource, Resource};
use levada_node_context::ANSWER_WAIT_MAX;
use levada_peers::PeerCall;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use crate::engine::Engine;

/// Removes the code of a one-time link at the node that has it, and returns it.
#[derive(Serialize, Deserialize)]
pub(crate) struct TakeLoginCode(pub(crate) Secret);

impl PeerCall for TakeLoginCode {
    const NAME: &'static str = "take-login-code";
    type Response = Option<Arc<Credential>>;
}

impl Engine {
    /// Whether clients have to log in. It changes when the first principal is stored, and when the last one is deleted.
    pub fn needs_login(&self) -> bool {
        self.parts.context.access.needs_login()
    }

    /// Whether this node has an issuer of JWTs.
    pub fn accepts_jwts(&self) -> bool {
        self.parts.context.access.accepts_jwts()
    }

    /// Fetches what this node lacks to check a credential: the new key of a JWT, or the login code of another node.
    #[boxed]
    pub async fn prepare_login(&self, presented: Presented<'_>) {
        match presented {
            Presented::Bearer(text) => {
                if let Some(fetch) = self.parts.context.access.fetch_key_of(text) {
                    fetch.await;
                }
            }
            Presented::LoginCode(text) => Box::pin(self.fetch_login_code(text)).await,
            Presented::Ticket(_) | Presented::Session(_) | Presented::External(_) => {}
        }
    }

    /// Waits briefly until the groups of a new SSO login count for the work that its principal owns.
    #[boxed]
    pub async fn finish_login(&self, who: &Principal) {
        self.parts.context.access.until_remembered(who).await;
    }

    /// The principal of a credential.
    ///
    /// # Errors
    /// When the credential is not valid now.
    pub fn authenticate(&self, presented: Presented<'_>, source: RequestSource) -> Result<Principal, LoginError> {
        self.parts.context.access.authenticate(presented, source)
    }

    /// The same for one of many requests of a connection, with the principal's quotas. A token or JWT that the
    /// connection has just sent is not checked again.
    ///
    /// # Errors
    /// When the credential is not valid now.
    pub fn authenticate_again(
        &self,
        recent: &mut RecentLogin,
        presented: Presented<'_>,
        source: RequestSource,
    ) -> Result<(Principal, Meter), LoginError> {
        self.parts.context.access.authenticate_again(recent, presented, source)
    }

    /// The keys for the first response of SCRAM. The user is the id of a token, or the name of a principal with a
    /// password.
    pub fn scram_keys(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramKeys> {
        self.parts.context.access.scram_keys(user, mechanism)
    }

    /// Ends SCRAM. `proven` has the keys with which the client's proof was verified; none: the proof was wrong.
    ///
    /// # Errors
    /// When the proof was wrong, or the credential is not valid now.
    pub fn authenticate_scram(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        proven: Option<&ScramKeys>,
        source: RequestSource,
    ) -> Result<Principal, LoginError> {
        self.parts.context.access.authenticate_scram(user, mechanism, proven, source)
    }

    /// Lets `who` and all its clones continue with the login of `new`, so that a connection outlives its first
    /// credential.
    ///
    /// # Errors
    /// When they are different principals.
    pub fn renew_login(&self, who: &Principal, new: &Principal) -> Result<(), LoginError> {
        self.parts.context.access.renew(who, new)
    }

    /// Checks that the client has a valid login, if it needs one.
    ///
    /// # Errors
    /// When not.
    pub fn check_login(&self, who: &Principal) -> Result<(), Denied> {
        self.parts.context.access.check_login(who)
    }

    /// The time until a login ends by itself; `None` means it does not.
    pub fn login_time_left(&self, who: &Principal) -> Option<Duration> {
        self.parts.context.access.time_left(who)
    }

    /// Checks an operation for which the engine has no call, such as reading the metrics.
    ///
    /// # Errors
    /// When the principal may not do it.
    pub fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.parts.context.authorize(who, operation, resource)
    }

    /// Whether the principal may do an operation. Unlike [`authorize`](Self::authorize), this is no attempt to do it.
    pub fn allows(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        self.parts.context.allows(who, operation, resource)
    }

    /// Returns when `check` fails. It runs now, after each change of the permissions, and when the login of `who`
    /// expires.
    pub fn until_denied<'a>(&'a self, who: &'a Principal, check: AccessCheck<'a>) -> BoxFuture<'a, Denied> {
        Box::pin(self.parts.context.access.until_denied(who, check))
    }

    /// The quotas of a principal at this node.
    pub fn meter(&self, who: &Principal) -> Meter {
        self.parts.context.access.meter(who)
    }

    async fn fetch_login_code(&self, text: &str) {
        let context = &self.parts.context;
        let Some(id) = SecretKind::LoginCode.id_in(text) else { return };
        if context.access.has_login_code(id) || !context.metadata.image().nodes.has(Feature::SharedLoginCodes) {
            return;
        }
        let answers = context.ask_others(&TakeLoginCode(Secret::new(text.to_owned())), ANSWER_WAIT_MAX).await;
        if let Some(code) = answers.into_iter().find_map(|(_, answer)| answer.ok().flatten()) {
            context.access.add_login_code(id, code);
        }
    }
}

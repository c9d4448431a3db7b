//! What every interface needs to know its client: the login, its end, and the client's quotas.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use levada_access::{Credential, LoginError, Secret, SecretKind};
use levada_access_control::{Access, AccessCheck, Logins, Meter, Presented};
use levada_model::{Denied, Operation, Principal, RequestSource, Resource};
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
    /// The steps of a login at this node.
    pub fn access(&self) -> Logins<'_> {
        Logins::new(self.access_control())
    }

    /// Whether clients have to log in. It changes when the first principal is stored, and when the last one is deleted.
    pub fn needs_login(&self) -> bool {
        self.access_control().needs_login()
    }

    /// Fetches what this node lacks to check a credential: the new key of a JWT, or the login code of another node.
    #[boxed]
    pub async fn prepare_login(&self, presented: Presented<'_>) {
        match presented {
            Presented::Bearer(text) => {
                if let Some(fetch) = self.access_control().fetch_key_of(text) {
                    fetch.await;
                }
            }
            Presented::LoginCode(text) => Box::pin(self.fetch_login_code(text)).await,
            Presented::Ticket(_) | Presented::Session(_) | Presented::External(_) => {}
        }
    }

    /// The principal of a credential.
    ///
    /// # Errors
    /// When the credential is not valid now.
    pub fn authenticate(&self, presented: Presented<'_>, source: RequestSource) -> Result<Principal, LoginError> {
        self.access_control().authenticate(presented, source)
    }

    /// Checks that the client has a valid login, if it needs one.
    ///
    /// # Errors
    /// When not.
    pub fn check_login(&self, who: &Principal) -> Result<(), Denied> {
        self.access_control().check_login(who)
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
        Box::pin(self.access_control().until_denied(who, check))
    }

    /// The quotas of a principal at this node.
    pub fn meter(&self, who: &Principal) -> Meter {
        self.access_control().meter(who)
    }

    /// An interface does not get all of this: it reaches principals and credentials only through checked calls.
    pub(super) fn access_control(&self) -> &Access {
        &self.parts.context.access
    }

    async fn fetch_login_code(&self, text: &str) {
        let context = &self.parts.context;
        let Some(id) = SecretKind::LoginCode.id_in(text) else { return };
        if context.access.has_login_code(id) {
            return;
        }
        let answers = context.ask_others(&TakeLoginCode(Secret::new(text.to_owned())), ANSWER_WAIT_MAX).await;
        if let Some(code) = answers.into_iter().find_map(|(_, answer)| answer.ok().flatten()) {
            context.access.add_login_code(id, code);
        }
    }
}

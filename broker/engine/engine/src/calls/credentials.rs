//! Tokens, sessions and one-time links. A principal may manage its own tokens; those of others need the permission to
//! alter the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_access::{AccessChange, AccessRefusal, Credential, Secret, SecretKind, Subject, Verifier};
use levada_access_control::new_token;
use levada_engine_errors::AccessError;
use levada_model::limits::{JSON_INTEGER_MAX, SESSION_LIFETIME_MS, TOKEN_DESCRIPTION_CHARS_MAX, TOKENS_MAX};
use levada_model::{CredentialId, Denied, Login, Operation, Principal, Timestamp};
use levada_threads::{boxed, run_blocking};

use crate::engine::Engine;

/// A request for a token.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// The token's principal; created if it does not exist.
    pub principal: Subject,
    /// How long the token is valid. `None` means for ever.
    pub lifetime_ms: Option<u64>,
    /// What the token is for.
    pub description: String,
    /// If set, replaces all groups of the principal.
    pub groups: Option<BTreeSet<Subject>>,
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    pub id: CredentialId,
    /// The name of its principal.
    pub principal: String,
    /// What the token is for.
    pub description: String,
    pub created_at: Timestamp,
    /// When the token expires. `None` means never.
    pub expires: Option<Timestamp>,
}

/// A new session, login code or ticket.
#[derive(Clone, Debug)]
pub struct Issued {
    /// What the client sends.
    pub secret: Secret,
    /// The expiry time.
    pub expires: Timestamp,
}

impl Engine {
    /// Creates a token. Its secret is returned once, and not stored.
    ///
    /// # Errors
    /// When the caller may not, or a limit is reached.
    #[boxed]
    pub async fn create_token(&self, who: &Principal, new: NewToken) -> Result<(TokenInfo, Secret), AccessError> {
        self.authorize_tokens_of(who, new.groups.is_none().then_some(new.principal.as_str()))?;
        let NewToken { principal, lifetime_ms, description, groups } = new;
        if description.chars().count() > TOKEN_DESCRIPTION_CHARS_MAX || description.chars().any(char::is_control) {
            let rule = format!("at most {TOKEN_DESCRIPTION_CHARS_MAX} characters, none of them a control character");
            return Err(AccessError::invalid(format!("invalid description: expected {rule}")));
        }
        if principal.as_str() == who.as_str() && Subject::is_of_jwt(who.as_str()) && groups.is_none() {
            return self.create_company_token(who, lifetime_ms).await;
        }
        let join = groups.map(|groups| AccessChange::PutPrincipal {
            name: principal.clone(),
            groups: Some(groups),
            disabled: None,
        });
        self.store_token(who, principal.into(), lifetime_ms, description, join).await
    }

    /// Creates a token with the principal, description and lifetime of another one, which ends after `grace_ms`.
    ///
    /// # Errors
    /// When the caller may not, or there is no such token.
    #[boxed]
    pub async fn rotate_token(
        &self,
        who: &Principal,
        id: CredentialId,
        grace_ms: u64,
    ) -> Result<(TokenInfo, Secret), AccessError> {
        let TokenInfo { principal, description, .. } = self.find_token(who, id).await?;
        let image = self.access_control().image();
        let lifetime_ms = image.credentials.get(&id).ok_or(AccessRefusal::NoCredential(id))?.lifetime_ms();
        let end = AccessChange::ExpireCredential(id, self.end_after(grace_ms));
        self.store_token(who, principal, lifetime_ms, description, Some(end)).await
    }

    /// Revokes a token, with the sessions and tickets that were made with it. A manager can also end a session by its
    /// id, which the audit topic has.
    ///
    /// # Errors
    /// When the caller may not, or there is no such token.
    #[boxed]
    pub async fn revoke_token(&self, who: &Principal, id: CredentialId) -> Result<(), AccessError> {
        let image = self.access_control().image();
        if let Some(session) = image.credentials.get(&id).filter(|credential| credential.is_session()) {
            // The token of a company login is stored as a session.
            self.authorize_tokens_of(who, Some(session.principal.as_str()).filter(|name| Subject::is_of_jwt(name)))?;
        } else {
            self.find_token(who, id).await?;
        }
        self.propose_access(who, vec![AccessChange::RevokeCredential(id)]).await.map(drop)
    }

    /// The tokens that the caller may manage, by id: all of them, or those of one principal.
    ///
    /// # Errors
    /// When the caller has no valid login.
    pub fn tokens(
        &self,
        who: &Principal,
        principal: Option<&Subject>,
        after: Option<CredentialId>,
        limit: usize,
    ) -> Result<Vec<TokenInfo>, Denied> {
        self.check_own_login(who, Operation::Describe)?;
        let image = self.access_control().image();
        let sees_all = self.may_manage(who);
        let found = image.credentials.range(after.unwrap_or(CredentialId(0))..).filter(|(id, credential)| {
            Some(**id) != after
                && (sees_all || credential.principal == who.as_str())
                && principal.is_none_or(|name| credential.principal == name.as_str())
        });
        Ok(found.filter_map(|(id, credential)| token_info(*id, credential)).take(limit).collect())
    }

    /// Creates a session for the cookie of the dashboard. It ends with the caller's credential at the latest.
    ///
    /// # Errors
    /// When the caller has no valid login, or the metadata cannot be changed.
    #[boxed]
    pub async fn create_session(&self, who: &Principal) -> Result<Issued, AccessError> {
        self.check_logged_in(who)?;
        let access = self.access_control();
        let login = who.read_login(Login::clone);
        let session = new_token(SecretKind::Session);
        let expires = self.end_within_login(&login, SESSION_LIFETIME_MS);
        // The session of a session ends with the token of that one, since a revocation follows one step.
        let parent = self.token_of(&login);
        let verifier = session.session_verifier(parent, login.groups);
        let credential =
            Credential { principal: who.to_string(), created_at: access.now(), expires: Some(expires), verifier };
        self.propose_access(who, vec![AccessChange::PutCredential(session.id, Arc::new(credential))]).await?;
        Ok(Issued { secret: session.secret, expires })
    }

    /// Ends the session with which the caller has logged in. Does nothing for other credentials.
    ///
    /// # Errors
    /// When the caller has no valid login, or the metadata cannot be changed.
    #[boxed]
    pub async fn end_session(&self, who: &Principal) -> Result<(), AccessError> {
        self.check_own_login(who, Operation::Delete)?;
        let image = self.access_control().image();
        let id = who.read_login(|login| login.credential);
        match id.filter(|id| image.credentials.get(id).is_some_and(|credential| credential.is_session())) {
            Some(id) => self.propose_access(who, vec![AccessChange::RevokeCredential(id)]).await.map(drop),
            None => Ok(()),
        }
    }

    /// Creates the code of a one-time link, with which a browser logs in as the caller.
    ///
    /// # Errors
    /// When the caller has no valid login.
    pub fn create_login_code(&self, who: &Principal) -> Result<Issued, Denied> {
        self.check_logged_in(who)?;
        let (secret, expires) = self.access_control().create_login_code(who);
        Ok(Issued { secret, expires })
    }

    /// Works like `check_own_login`, but rejects anonymous callers even on a broker that needs no login.
    fn check_logged_in(&self, who: &Principal) -> Result<(), Denied> {
        self.reject_anonymous(who, Operation::Create)?;
        self.check_own_login(who, Operation::Create)
    }

    fn authorize_tokens_of(&self, who: &Principal, owner: Option<&str>) -> Result<(), Denied> {
        if owner == Some(who.as_str()) { self.check_logged_in(who) } else { self.authorize_management(who) }
    }

    /// The rejection does not say whether the token of another principal exists.
    async fn find_token(&self, who: &Principal, id: CredentialId) -> Result<TokenInfo, AccessError> {
        self.check_logged_in(who)?;
        self.parts.context.metadata.catch_up().await?;
        let image = self.access_control().image();
        let found = image.credentials.get(&id).and_then(|credential| token_info(id, credential));
        self.authorize_tokens_of(who, found.as_ref().map(|token| token.principal.as_str()))?;
        Ok(found.ok_or(AccessRefusal::NoCredential(id))?)
    }

    /// Creates a token for an SSO user. Only the provider knows whether the user is still in the company, so it is
    /// stored as a session: it has the groups of the caller's login, ends with that login, and cannot be rotated.
    async fn create_company_token(
        &self,
        who: &Principal,
        lifetime_ms: Option<u64>,
    ) -> Result<(TokenInfo, Secret), AccessError> {
        let login = who.read_login(Login::clone);
        let token = new_token(SecretKind::Token);
        let created_at = self.access_control().now();
        let expires = Some(self.end_within_login(&login, lifetime_ms.unwrap_or(u64::MAX).min(SESSION_LIFETIME_MS)));
        let verifier = token.session_verifier(self.token_of(&login).or(login.credential), login.groups);
        let credential = Credential { principal: who.to_string(), created_at, expires, verifier };
        self.propose_access(who, vec![AccessChange::PutCredential(token.id, Arc::new(credential))]).await?;
        let info =
            TokenInfo { id: token.id, principal: who.to_string(), description: String::new(), created_at, expires };
        Ok((info, token.secret))
    }

    async fn store_token(
        &self,
        who: &Principal,
        principal: String,
        lifetime_ms: Option<u64>,
        description: String,
        with: Option<AccessChange>,
    ) -> Result<(TokenInfo, Secret), AccessError> {
        let lifetime_ms = lifetime_ms.into_iter().chain(self.lifetime_ms_max(who)).min();
        let token = new_token(SecretKind::Token);
        let (token, verifier) = run_blocking(move || (token.clone(), token.verifier(description))).await;
        let created_at = self.access_control().now();
        let credential =
            Credential { principal, created_at, expires: lifetime_ms.map(|ms| self.end_after(ms)), verifier };
        let info = token_info(token.id, &credential).expect("it is a token");
        let rotated = if let Some(AccessChange::ExpireCredential(id, _)) = with { Some(id) } else { None };
        let removal = self.spare_token(&info.principal, rotated).map(AccessChange::RevokeCredential);
        let put = AccessChange::PutCredential(token.id, Arc::new(credential));
        self.propose_access(who, [removal, Some(put), with].into_iter().flatten().collect()).await?;
        Ok((info, token.secret))
    }

    /// The expired token that makes room for a new one, if the principal has as many as it may. Each rotation leaves
    /// one behind.
    fn spare_token(&self, principal: &str, except: Option<CredentialId>) -> Option<CredentialId> {
        let image = self.access_control().image();
        let now = self.access_control().now();
        let own = image.credentials.iter().filter(|(_, own)| own.is_token() && own.principal == principal);
        let own: Vec<_> = own.map(|(id, own)| (own.expires, *id)).collect();
        let expired = own.iter().filter(|(end, id)| end.is_some_and(|end| end <= now) && Some(*id) != except);
        if own.len() >= TOKENS_MAX { expired.min().map(|(_, id)| *id) } else { None }
    }

    /// A principal can renew its token, but not make one that lives longer than the operator has allowed.
    fn lifetime_ms_max(&self, who: &Principal) -> Option<u64> {
        let image = self.access_control().image();
        let id = self.token_of(&who.read_login(Login::clone))?;
        let credential = image.credentials.get(&id)?;
        if self.may_manage(who) { None } else { credential.lifetime_ms() }
    }

    /// The token of a login, or that with which its session was made.
    fn token_of(&self, login: &Login) -> Option<CredentialId> {
        match self.access_control().image().credentials.get(&login.credential?).map(|own| &own.verifier) {
            Some(Verifier::Session { parent, .. }) => *parent,
            _ => login.credential,
        }
    }

    fn end_after(&self, ms: u64) -> Timestamp {
        self.access_control().after(ms).min(Timestamp(JSON_INTEGER_MAX.cast_signed()))
    }

    pub(super) fn end_within_login(&self, login: &Login, lifetime_ms: u64) -> Timestamp {
        let end = self.end_after(lifetime_ms);
        self.access_control().image().expiry(login).map_or(end, |own| own.min(end))
    }
}

fn token_info(id: CredentialId, credential: &Credential) -> Option<TokenInfo> {
    let Credential { principal, created_at, expires, verifier } = credential;
    let Verifier::Token { description, .. } = verifier else { return None };
    let principal = principal.clone();
    let description = description.clone();
    Some(TokenInfo { id, principal, description, created_at: *created_at, expires: *expires })
}

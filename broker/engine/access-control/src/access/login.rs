//! Finds the principal of a credential. No path here waits, or costs more than one signature, so failed logins are
//! cheap.

use std::sync::Arc;

use levada_access::{
    Credential, ExternalIdentity, KeyFetch, LoginError, ScramKeys, ScramMechanism, Secret, SecretKind, Ticket, Verifier,
};
use levada_model::limits::{CREDENTIAL_BYTES_MAX, LOGIN_CODE_LIFETIME_MS, LOGIN_CODES_MAX};
use levada_model::{CredentialId, Login, Principal, RequestSource, TicketSubject, Timestamp};

use super::{Access, new_token};

/// What a client has sent to log in.
#[derive(Clone, Copy)]
pub enum Presented<'a> {
    /// A token, a JWT or a ticket, from a header, a frame or SASL.
    Bearer(&'a str),
    /// A ticket, from the query of a URL.
    Ticket(&'a str),
    /// The cookie of a session.
    Session(&'a str),
    /// The code of a one-time link.
    LoginCode(&'a str),
    /// An identity that the caller has checked, such as that of a client certificate.
    External(&'a ExternalIdentity),
}

/// The identity to which a credential belongs.
enum CredentialOwner {
    /// The name and the login of a credential that the broker has made.
    Own(String, Login),
    External(ExternalIdentity),
}

impl Access {
    /// The principal of a valid credential.
    pub fn authenticate(&self, presented: Presented<'_>, source: RequestSource) -> Result<Principal, LoginError> {
        self.log_in(self.find(presented), source)
    }

    /// The keys of a user of SCRAM: the id of a token, or the name of a principal that has a password.
    pub fn scram_keys(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramKeys> {
        self.scram_credential(user, mechanism)?.1.scram_keys(mechanism).cloned()
    }

    /// The principal of a user who has proved to know the password of `proven`, if these are still the user's keys.
    /// `proven` is `None` if the proof was wrong.
    pub fn authenticate_scram(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        proven: Option<&ScramKeys>,
        source: RequestSource,
    ) -> Result<Principal, LoginError> {
        let found = proven.and_then(|keys| {
            let (id, credential) = self.scram_credential(user, mechanism)?;
            let is_unchanged = credential.scram_keys(mechanism) == Some(keys);
            is_unchanged.then(|| CredentialOwner::Own(credential.principal.clone(), self.login_of(id, &credential)))
        });
        self.log_in(found.ok_or_else(|| self.wrong_password(user, mechanism)), source)
    }

    /// Lets `who` and all its clones continue with the login of `new`, so that a connection outlives its credential.
    pub fn renew(&self, who: &Principal, new: &Principal) -> Result<(), LoginError> {
        if who != new {
            return Err(LoginError::OtherPrincipal);
        }
        let old = who.read_login(Login::clone);
        // Each ticket without a subject has one of its own, and the connection keeps the first.
        if chosen_subject(who) != chosen_subject(new) {
            return Err(LoginError::OtherSubject);
        }
        let login = Login { ticket_subject: old.ticket_subject.clone(), ..new.read_login(Login::clone) };
        let has_same_permissions = (&old.groups, &old.ticket_topics) == (&login.groups, &login.ticket_topics);
        let [old_left, new_left] = [who, new].map(|who| self.time_left(who).unwrap_or(std::time::Duration::MAX));
        who.renew(login);
        // A notification repeats the checks of all connections, so the usual renewal sends none.
        if !has_same_permissions || new_left < old_left {
            self.notify();
        }
        Ok(())
    }

    /// A code that logs in once as `who`, and its end. Only the memory of this node has it.
    pub fn create_login_code(&self, who: &Principal) -> (Secret, Timestamp) {
        let code = new_token(SecretKind::LoginCode);
        let login = who.read_login(Login::clone);
        let now = self.now();
        let mut codes = self.login_codes.lock();
        codes.retain(|_, old| old.created_at.0.saturating_add_unsigned(LOGIN_CODE_LIFETIME_MS) > now.0);
        let mut own = codes.iter().filter(|(_, old)| old.principal == who.as_str());
        if let Some(oldest) = Credential::oldest_at_limit(&mut own, LOGIN_CODES_MAX) {
            codes.remove(&oldest);
        }
        let verifier = code.session_verifier(login.credential, login.groups);
        let credential = Credential { principal: who.to_string(), created_at: now, expires: login.expires, verifier };
        codes.insert(code.id, Arc::new(credential));
        (code.secret, self.after(LOGIN_CODE_LIFETIME_MS))
    }

    /// Whether this node has the login code with this id.
    pub fn has_login_code(&self, id: CredentialId) -> bool {
        self.login_codes.lock().contains_key(&id)
    }

    /// Removes a login code, for a login at this node or another one.
    pub fn remove_login_code(&self, text: &str) -> Option<Arc<Credential>> {
        let mut codes = self.login_codes.lock();
        let id = SecretKind::LoginCode.id_in(text).filter(|id| codes.get(id).is_some_and(|code| code.matches(text)));
        codes.remove(&id?)
    }

    /// Adds a login code that another node has removed.
    pub fn add_login_code(&self, id: CredentialId, code: Arc<Credential>) {
        self.login_codes.lock().insert(id, code);
    }

    /// Whether this node has an issuer of JWTs.
    pub fn accepts_jwts(&self) -> bool {
        self.jwt.is_some()
    }

    /// Asks the issuer for its keys, if the credential is a JWT with an unknown key.
    pub fn fetch_key_of(&self, bearer: &str) -> Option<KeyFetch<'_>> {
        let verifier = self.jwt.as_ref()?;
        if bearer.len() <= CREDENTIAL_BYTES_MAX && is_jwt(bearer) { verifier.fetch_key_of(bearer) } else { None }
    }

    /// The id of the operator token, if `who` has logged in with it.
    pub fn operator_token_of(&self, who: &Principal) -> Option<CredentialId> {
        let is_unstored = *who == Principal::operator() && who.read_login(|login| login.credential.is_none());
        if is_unstored { self.operator.as_ref().map(|(id, _)| *id) } else { None }
    }

    fn find(&self, presented: Presented<'_>) -> Result<CredentialOwner, LoginError> {
        match presented {
            Presented::Bearer(text) | Presented::Ticket(text) if text.len() > CREDENTIAL_BYTES_MAX => {
                Err(LoginError::TooLong)
            }
            Presented::Bearer(text) if Ticket::looks_like(text) => self.find_ticket(text),
            Presented::Bearer(text) => self.find_bearer(text),
            Presented::Ticket(text) => self.find_ticket(text),
            Presented::Session(text) => self.find_secret(SecretKind::Session, text),
            Presented::LoginCode(text) => self.take_login_code(text),
            Presented::External(identity) => Ok(CredentialOwner::External(identity.clone())),
        }
    }

    /// Checks that the login of a found credential has not ended, and notes the attempt for the audit topic.
    fn log_in(
        &self,
        found: Result<CredentialOwner, LoginError>,
        source: RequestSource,
    ) -> Result<Principal, LoginError> {
        let (who, identity) = match found {
            Ok(CredentialOwner::Own(name, login)) => (Principal::new(&name, login, source), None),
            Ok(CredentialOwner::External(identity)) => (external(&identity, source), Some(identity)),
            Err(error) => return Err(self.note_failed_login(source, error)),
        };
        let image = &self.metadata.image().access;
        let now = self.now();
        // Only a ticket is anonymous. A developer can try one on a broker without a login.
        let is_trial = who.is_anonymous() && !self.needs_login_in(image);
        match if is_trial { image.check_without_login(&who, now) } else { image.check_login(&who, now) } {
            Ok(()) => {
                if let Some(identity) = &identity {
                    self.remember_groups(identity);
                }
                Ok(self.note_login(who, &identity.and_then(|identity| identity.display_name).unwrap_or_default()))
            }
            Err(cause) => Err(self.note_failed_login(who.source().clone(), cause.into())),
        }
    }

    fn credential(&self, id: CredentialId) -> Option<Arc<Credential>> {
        match &self.operator {
            Some((own, credential)) if *own == id => Some(credential.clone()),
            _ => self.metadata.image().access.credentials.get(&id).cloned(),
        }
    }

    fn login_of(&self, id: CredentialId, credential: &Credential) -> Login {
        let groups =
            if let Verifier::Session { groups, .. } = &credential.verifier { groups.clone() } else { Vec::new() };
        Login { credential: (!self.is_operator_token(id)).then_some(id), groups, ..Login::default() }
    }

    fn is_operator_token(&self, id: CredentialId) -> bool {
        self.operator.as_ref().is_some_and(|(own, _)| *own == id)
    }

    fn find_bearer(&self, text: &str) -> Result<CredentialOwner, LoginError> {
        if text.starts_with("lvd_") {
            return self.find_secret(SecretKind::Token, text);
        }
        if is_jwt(text) { self.find_jwt(text) } else { Err(LoginError::NoToken) }
    }

    fn find_secret(&self, kind: SecretKind, text: &str) -> Result<CredentialOwner, LoginError> {
        let found = kind.id_in(text).and_then(|id| Some((id, self.credential(id)?)));
        let (id, credential) = found.filter(|(_, found)| found.matches(text)).ok_or_else(|| kind.error_for(text))?;
        Ok(CredentialOwner::Own(credential.principal.clone(), self.login_of(id, &credential)))
    }

    fn find_jwt(&self, text: &str) -> Result<CredentialOwner, LoginError> {
        let unset = || LoginError::InvalidJwt("this broker accepts none; its operator can set --jwt-keys".to_owned());
        Ok(CredentialOwner::External(self.jwt.as_ref().ok_or_else(unset)?.verify(text, self.now())?))
    }

    fn find_ticket(&self, text: &str) -> Result<CredentialOwner, LoginError> {
        let image = self.image();
        let ticket = image.settings.ticket_key.as_ref().and_then(|key| key.verify(text));
        match ticket.ok_or(LoginError::InvalidTicket)? {
            Ticket { operator_token: Some(id), .. } if !self.is_operator_token(id) => Err(LoginError::Revoked),
            Ticket { principal, login, .. } => Ok(CredentialOwner::Own(principal, login)),
        }
    }

    fn take_login_code(&self, text: &str) -> Result<CredentialOwner, LoginError> {
        let code = self.remove_login_code(text);
        let code = code.filter(|code| code.created_at.0.saturating_add_unsigned(LOGIN_CODE_LIFETIME_MS) > self.now().0);
        match code.as_deref() {
            Some(Credential { principal, expires, verifier: Verifier::Session { parent, groups, .. }, .. }) => {
                let login =
                    Login { credential: *parent, expires: *expires, groups: groups.clone(), ..Login::default() };
                Ok(CredentialOwner::Own(principal.clone(), login))
            }
            _ => Err(LoginError::UnknownCode),
        }
    }

    /// Builds the error for a wrong password. It names only an existing user: other text may be a misplaced secret.
    fn wrong_password(&self, user: &str, mechanism: ScramMechanism) -> LoginError {
        let mut all = [mechanism].into_iter().chain(ScramMechanism::ALL);
        let cause = match all.find(|other| self.scram_credential(user, *other).is_some()) {
            Some(own) if own == mechanism => format!("the user {user} has another password"),
            Some(other) => format!("the user {user} has a password only for {}", other.as_str()),
            None if self.image().subject(user).is_some() => format!("the principal {user} has no password"),
            None => "the user is unknown".to_owned(),
        };
        LoginError::WrongPassword { detail: format!("{}: {cause}", mechanism.as_str()) }
    }

    fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<(CredentialId, Arc<Credential>)> {
        let token = user.parse().ok().and_then(|id| Some((id, self.credential(id).filter(|found| found.is_token())?)));
        token.or_else(|| {
            let id = Credential::id_of_password(user, mechanism);
            Some((id, self.credential(id).filter(|found| found.principal == user)?))
        })
    }
}

/// The subject that the maker of a ticket has named; empty if the ticket is its own subject.
fn chosen_subject(who: &Principal) -> Option<&str> {
    who.subject().map(TicketSubject::name).map(|name| if TicketSubject::is_own_name(name) { "" } else { name })
}

/// A JWT has three parts, and nearly each begins with the Base64 of `{"`. A password may have a dot too.
fn is_jwt(text: &str) -> bool {
    text.starts_with("eyJ") || text.split('.').count() == 3
}

fn external(identity: &ExternalIdentity, source: RequestSource) -> Principal {
    let groups = identity.groups.iter().map(ToString::to_string).collect();
    Principal::new(identity.principal.as_str(), Login { expires: identity.expires, groups, ..Login::default() }, source)
}

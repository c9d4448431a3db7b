//! The identity of a client, and how it has logged in. Not here: credentials and grants (`levada_access`).

use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::{Arc, PoisonError, RwLock};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::encoding::string_form::string_form;
use crate::{TicketQuery, TicketRights, TicketSubject, TicketWrite, Timestamp, TopicName};

const ANONYMOUS: &str = "anonymous";
const BROKER: &str = "broker";
const OPERATOR: &str = "operator";

/// The identity of a client. Two principals are equal if their names are.
///
/// The clones of a principal share its [`Login`], so a connection can [renew](Self::renew) it for all its readers.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "SerializedPrincipal", into = "SerializedPrincipal")]
pub struct Principal(Arc<Identity>);

struct Identity {
    name: Box<str>,
    login: RwLock<Login>,
    source: RequestSource,
    /// The subject of the first login. A renewal keeps the subject.
    subject: Option<TicketSubject>,
    /// For the bearer of a ticket with a subject: the principal that runs the ticket's queries and writes.
    maker: Option<Principal>,
}

/// What a principal's credential adds to its name. The default is the name alone, as the owner of a processor has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The stored credential. The login ends when it is revoked.
    pub credential: Option<CredentialId>,
    /// When the login ends at the latest.
    pub expires: Option<Timestamp>,
    /// The groups that a JWT names, each as `group:NAME`.
    pub groups: Vec<String>,
    /// The topics of a ticket. It may read them, and every other check denies it. Each ticket has this list, even if it
    /// is empty.
    pub ticket_topics: Option<Vec<TopicName>>,
    /// The name of a ticket's subject. Each ticket with rights has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket_subject: Option<Arc<str>>,
    /// The queries and writes of a ticket. Calls between nodes do not carry them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket_rights: Option<Arc<TicketRights>>,
}

/// Where a request comes from, for the audit topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestSource {
    /// The other end of the connection.
    pub address: Option<IpAddr>,
    /// The id of the HTTP request.
    pub request_id: Option<Box<str>>,
}

/// The public part of a token or a session: 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct CredentialId(pub u64);

/// A text that is no [`CredentialId`]. The message omits the text, which may be a whole token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the id of a token has 16 characters of 0-9 a-f; it is the part after lvd_")]
pub struct CredentialIdError;

/// Earlier versions know only the name. They never get the other form, which needs a stored principal.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum SerializedPrincipal {
    Name(String),
    LoggedIn { name: String, login: Login },
}

impl Login {
    /// Whether it adds nothing to the name, as for the owner of stored work.
    pub fn is_name_alone(&self) -> bool {
        *self == Self::default()
    }

    /// The login of a ticket's maker: all permissions of its credential, until the ticket ends.
    fn of_maker(&self) -> Self {
        Self { ticket_topics: None, ticket_rights: None, ..self.clone() }
    }
}

impl Principal {
    /// The names that no stored principal can have.
    pub const RESERVED_NAMES: [&str; 3] = [ANONYMOUS, BROKER, OPERATOR];

    /// A principal that has logged in.
    pub fn new(name: &str, login: Login, source: RequestSource) -> Self {
        let subject = login.ticket_subject.as_deref().map(|subject| TicketSubject::new(name, subject));
        let is_holder = subject.is_some() && login.ticket_topics.is_some();
        let maker = is_holder.then(|| Self::new(name, login.of_maker(), source.clone()));
        Self(Arc::new(Identity { name: name.into(), login: RwLock::new(login), source, subject, maker }))
    }

    /// The principal with this stored name.
    pub fn named(name: &str) -> Self {
        Self::new(name, Login::default(), RequestSource::default())
    }

    /// A client that has not logged in.
    pub fn anonymous() -> Self {
        Self::named(ANONYMOUS)
    }

    pub fn broker() -> Self {
        Self::named(BROKER)
    }

    /// A user who can read the data directory of a node.
    pub fn operator() -> Self {
        Self::named(OPERATOR)
    }

    /// The name. Logs contain it.
    pub fn as_str(&self) -> &str {
        &self.0.name
    }

    /// The subject of its ticket.
    pub fn subject(&self) -> Option<&TicketSubject> {
        self.0.subject.as_ref()
    }

    /// A text that differs for each principal, and for each subject of its tickets. Idempotency keys belong to it.
    pub fn account(&self) -> &str {
        self.subject().map_or(self.as_str(), TicketSubject::account)
    }

    /// Whether it is a ticket's maker, from [`ticket_query`](Self::ticket_query) or
    /// [`ticket_write`](Self::ticket_write). What it reads is more than its client may see.
    pub fn acts_for_ticket(&self) -> bool {
        self.0.subject.is_some() && self.0.maker.is_none()
    }

    /// The query of this name in its ticket, and the principal that runs that query.
    pub fn ticket_query(&self, name: &str) -> Option<(&Self, Arc<TicketQuery>)> {
        let maker = self.0.maker.as_ref()?;
        self.read_login(|login| Some((maker, login.ticket_rights.as_ref()?.queries.get(name)?.clone())))
    }

    /// What its ticket may write to this topic, and the principal that writes it.
    pub fn ticket_write(&self, topic: &TopicName) -> Option<(&Self, Arc<TicketWrite>)> {
        let maker = self.0.maker.as_ref()?;
        self.read_login(|login| Some((maker, login.ticket_rights.as_ref()?.writes.get(topic)?.clone())))
    }

    /// Whether the client has not logged in.
    pub fn is_anonymous(&self) -> bool {
        self.as_str() == ANONYMOUS
    }

    /// Whether it is the operator or the broker, who need no grants.
    pub fn has_all_permissions(&self) -> bool {
        matches!(self.as_str(), OPERATOR | BROKER)
    }

    /// Reads the login. It is locked meanwhile.
    pub fn read_login<R>(&self, read: impl FnOnce(&Login) -> R) -> R {
        read(&self.0.login.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the login of this principal, of all its clones, and of its ticket's maker.
    pub fn renew(&self, login: Login) {
        if let Some(maker) = &self.0.maker {
            maker.renew(login.of_maker());
        }
        *self.0.login.write().unwrap_or_else(PoisonError::into_inner) = login;
    }

    /// Where its request comes from. Calls between nodes do not carry it.
    pub fn source(&self) -> &RequestSource {
        &self.0.source
    }

    /// The name alone, for what outlives the credential.
    #[must_use]
    pub fn without_login(&self) -> Self {
        Self::named(self.as_str())
    }
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Principal {}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Principal").field(&self.as_str()).finish()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl From<SerializedPrincipal> for Principal {
    fn from(serialized: SerializedPrincipal) -> Self {
        match serialized {
            SerializedPrincipal::Name(name) => Self::named(&name),
            SerializedPrincipal::LoggedIn { name, login } => Self::new(&name, login, RequestSource::default()),
        }
    }
}

impl From<Principal> for SerializedPrincipal {
    fn from(principal: Principal) -> Self {
        let name = principal.as_str().to_owned();
        let login = Login { ticket_rights: None, ..principal.read_login(Login::clone) };
        if login.is_name_alone() { Self::Name(name) } else { Self::LoggedIn { name, login } }
    }
}

impl fmt::Display for CredentialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for CredentialId {
    type Err = CredentialIdError;

    fn from_str(text: &str) -> Result<Self, CredentialIdError> {
        let is_valid = text.len() == 16 && text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'));
        match u64::from_str_radix(text, 16) {
            Ok(id) if is_valid => Ok(Self(id)),
            _ => Err(CredentialIdError),
        }
    }
}

string_form!(CredentialId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_without_a_login_is_serialized_as_its_name() {
        assert_eq!(serde_json::to_string(&Principal::anonymous()).expect("JSON"), r#""anonymous""#);
    }

    #[test]
    fn another_node_gets_the_renewed_login_of_a_clone() {
        let who = Principal::named("a");
        let login = Login { credential: Some(CredentialId(7)), ..Login::default() };
        let clone = who.clone();
        who.renew(login.clone());
        let sent: Principal = serde_json::from_str(&serde_json::to_string(&clone).expect("JSON")).expect("a principal");
        assert_eq!((sent.as_str(), sent.read_login(Login::clone)), ("a", login));
    }
}

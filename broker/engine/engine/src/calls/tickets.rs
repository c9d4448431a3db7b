//! Tickets: how they are made, and what their bearers may write. Not here: their queries (`levada_queries`).

use std::sync::Arc;

use bytes::Bytes;
use levada_access::{AccessChange, Ticket, TicketKey};
use levada_access_control::random;
use levada_api::echo;
use levada_engine_errors::AccessError;
use levada_model::limits::{
    TICKET_BYTES_MAX, TICKET_LIFETIME_MS_MAX, TICKET_QUERIES_MAX, TICKET_QUERY_NAME_BYTES_MAX, TICKET_RIGHTS_BYTES_MAX,
    TICKET_SUBJECT_BYTES_MAX, TICKET_TOPICS_MAX, TICKET_WRITES_MAX,
};
use levada_model::{
    DenialCause, Denied, Header, Login, Operation, Principal, Record, Resource, TicketRights, TicketSubject, TopicName,
};
use levada_threads::boxed;

use super::credentials::Issued;
use crate::engine::Engine;
use crate::write::produce::{Idempotence, ProduceRecord, ProduceRequest};

const SHORTER_TICKET: &str = "move long queries into views, or make several tickets";

/// What a new ticket allows, and for whom.
#[derive(Clone, Debug, Default)]
pub struct TicketScope {
    /// The topics of which the bearer reads all records.
    pub topics: Vec<TopicName>,
    /// The user of the page.
    pub subject: Option<String>,
    /// The queries and writes. Each run of a query checks its text and its permissions.
    pub rights: TicketRights,
}

impl Engine {
    /// Creates a ticket that works at any node, as long as the caller has the permissions. It ends with the caller's
    /// credential at the latest.
    ///
    /// # Errors
    /// When the caller may not read or write a topic, has a ticket itself, or exceeds a limit.
    #[boxed]
    pub async fn create_ticket(
        &self,
        who: &Principal,
        scope: TicketScope,
        lifetime_ms: u64,
    ) -> Result<Issued, AccessError> {
        let context = &self.parts.context;
        self.check_own_login(who, Operation::Create)?;
        scope.check()?;
        if !(1..=TICKET_LIFETIME_MS_MAX).contains(&lifetime_ms) {
            return Err(AccessError::invalid(format!("a ticket has a lifetime of 1 to {TICKET_LIFETIME_MS_MAX} ms")));
        }
        let TicketScope { topics, subject, rights } = scope;
        topics.iter().try_for_each(|topic| context.authorize(who, Operation::Read, Resource::Topic(topic)))?;
        rights.writes.keys().try_for_each(|topic| context.authorize(who, Operation::Write, Resource::Topic(topic)))?;
        let ticket_rights = (rights != TicketRights::default()).then(|| Arc::new(rights));
        let subject =
            subject.or_else(|| ticket_rights.is_some().then(|| TicketSubject::own_name(u64::from_be_bytes(random()))));
        let has_subject = subject.is_some();
        let mut image = context.access.image();
        if image.settings.ticket_key.is_none() {
            image = self.propose_access(who, vec![AccessChange::InitTicketKey(TicketKey::new(random()))]).await?;
        }
        let login = who.read_login(Login::clone);
        let expires = self.end_within_login(&login, lifetime_ms);
        let ticket_subject = subject.map(Arc::from);
        let ticket = Ticket {
            principal: who.to_string(),
            login: Login {
                expires: Some(expires),
                ticket_topics: Some(topics),
                ticket_subject,
                ticket_rights,
                ..login
            },
            operator_token: context.access.operator_token_of(who),
        };
        let key = image.settings.ticket_key.as_ref().expect("it is never removed");
        let mut secret = key.sign(&ticket);
        if has_subject && secret.expose().len() > TICKET_BYTES_MAX {
            secret = key.sign_compressed(ticket);
            if secret.expose().len() > TICKET_BYTES_MAX {
                return Err(too_long(secret.expose().len()));
            }
        }
        Ok(Issued { secret, expires })
    }

    /// The principal that stores a request of `who`. If a ticket of `who` writes this topic, that is the ticket's
    /// maker, and the records get the ticket's key and headers.
    pub(super) fn apply_ticket<'a>(
        &self,
        who: &'a Principal,
        topic: &TopicName,
        request: &mut ProduceRequest,
    ) -> Result<&'a Principal, Denied> {
        let Some((maker, write)) = who.ticket_write(topic) else { return Ok(who) };
        let key = write.key.clone().map(Bytes::from);
        let headers =
            write.headers.iter().map(|(name, value)| Header { name: name.clone(), value: Some(value.clone().into()) });
        let headers: Vec<_> = headers.collect();
        if !has_only_values(request, key.as_ref(), &headers) {
            let denied = Denied::new(who, Operation::Write, Resource::Topic(topic), DenialCause::TicketWrite);
            return Err(self.access_control().reject(denied));
        }
        for ProduceRecord { record, .. } in &mut request.records {
            record.key.clone_from(&key);
            record.headers.clone_from(&headers);
        }
        Ok(maker)
    }
}

impl TicketScope {
    fn check(&self) -> Result<(), AccessError> {
        let TicketRights { queries, writes } = &self.rights;
        let counts = [
            ("topics", self.topics.len(), TICKET_TOPICS_MAX),
            ("queries", queries.len(), TICKET_QUERIES_MAX),
            ("writes", writes.len(), TICKET_WRITES_MAX),
        ];
        if counts.iter().all(|(_, count, _)| *count == 0) {
            return Err(AccessError::invalid(format!(
                "a ticket needs 1 to {TICKET_TOPICS_MAX} topics, or queries, or writes"
            )));
        }
        if let Some((what, count, max)) = counts.iter().find(|(_, count, max)| count > max) {
            return Err(AccessError::invalid(format!("the ticket has {count} {what}: expected at most {max}")));
        }
        if let Some(name) = queries.keys().find(|name| !is_query_name(name)) {
            let rule = format!("1 to {TICKET_QUERY_NAME_BYTES_MAX} characters of A-Z a-z 0-9 . _ -");
            return Err(AccessError::invalid(format!("invalid name {:?} of a query: expected {rule}", echo(name))));
        }
        if self.subject.as_deref().is_some_and(|subject| !is_subject(subject)) {
            let rule =
                format!("1 to {TICKET_SUBJECT_BYTES_MAX} bytes without control characters, and no # at the start");
            return Err(AccessError::invalid(format!("invalid subject: expected {rule}")));
        }
        // Each request of a bearer decompresses them, and each of its connections keeps them.
        let bytes = serde_json::to_vec(&self.rights).expect("plain data has a JSON form").len();
        if bytes > TICKET_RIGHTS_BYTES_MAX {
            return Err(AccessError::invalid(format!(
                "the queries and writes have {bytes} bytes, and a ticket allows {TICKET_RIGHTS_BYTES_MAX}: {SHORTER_TICKET}"
            )));
        }
        Ok(())
    }
}

/// Whether the request chooses nothing that could affect other users' records. Each field is named, so a new one needs
/// a decision.
fn has_only_values(request: &ProduceRequest, own_key: Option<&Bytes>, own_headers: &[Header]) -> bool {
    let ProduceRequest {
        records,
        acks: _,
        once: Idempotence::No | Idempotence::Key { .. },
        expected_offset: None,
        conflicts: _,
        keyless_to: None,
        waits_for_next: _,
        checks_repeats: _,
        fails_in_doubt: _,
        encoding: None,
        is_erasure: false,
        accepted_until: None,
    } = request
    else {
        return false;
    };
    records.iter().all(|record| match record {
        // A timestamp could close the windows of others.
        ProduceRecord { record: Record { key, headers, value: _ }, timestamp: None, partition: None } => {
            (key.is_none() || key.as_ref() == own_key) && headers.iter().all(|header| own_headers.contains(header))
        }
        _ => false,
    })
}

fn is_query_name(name: &str) -> bool {
    (1..=TICKET_QUERY_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

fn is_subject(name: &str) -> bool {
    (1..=TICKET_SUBJECT_BYTES_MAX).contains(&name.len())
        && !name.contains(char::is_control)
        && !TicketSubject::is_own_name(name)
}

fn too_long(bytes: usize) -> AccessError {
    AccessError::invalid(format!(
        "the ticket would have {bytes} characters, and a URL allows {TICKET_BYTES_MAX}: {SHORTER_TICKET}"
    ))
}

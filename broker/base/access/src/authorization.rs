//! Whether a principal may do an operation. One check covers the expiry, the revocation and the grants.

use levada_model::{DenialCause, Denied, Login, Operation, Principal, Resource, Timestamp};

use crate::subject::EVERYONE;
use crate::{AccessImage, SubjectImage};

impl AccessImage {
    /// Checks an operation of a principal, on a broker that needs a login.
    ///
    /// # Errors
    /// When the login has ended, or nothing allows the operation.
    pub fn authorize(
        &self,
        who: &Principal,
        operation: Operation,
        resource: Resource<'_>,
        now: Timestamp,
    ) -> Result<(), Denied> {
        let checked = who.read_login(|login| {
            let own = self.check(who, login, now)?;
            check_ticket(login, operation, resource)?;
            match resource {
                _ if who.has_all_permissions() => Ok(()),
                Resource::Topic(topic) if topic.is_internal() => self
                    .check_grants(who, own, login, Operation::Alter, Resource::Cluster)
                    .or(Err(DenialCause::Reserved)),
                _ => self.check_grants(who, own, login, operation, resource),
            }
        });
        checked.map_err(|cause| Denied::new(who, operation, resource, cause))
    }

    /// Checks that a principal has logged in, and that its credential is still valid.
    ///
    /// # Errors
    /// When not.
    pub fn check_login(&self, who: &Principal, now: Timestamp) -> Result<(), DenialCause> {
        who.read_login(|login| self.check(who, login, now).map(drop))
    }

    /// Checks an operation on a broker that needs no login. It allows everything, except to a ticket: a page of any
    /// origin can use that, so it never reads more than its topics.
    ///
    /// # Errors
    /// When the credential has ended, or is a ticket for something else.
    pub fn authorize_without_login(
        &self,
        who: &Principal,
        operation: Operation,
        resource: Resource<'_>,
        now: Timestamp,
    ) -> Result<(), Denied> {
        let checked = self.check_without_login(who, now);
        let checked = checked.and_then(|()| who.read_login(|login| check_ticket(login, operation, resource)));
        checked.map_err(|cause| Denied::new(who, operation, resource, cause))
    }

    /// Checks the credential of a client that has one, on a broker that needs no login. The maker of a ticket may be
    /// anonymous.
    ///
    /// # Errors
    /// When not.
    pub fn check_without_login(&self, who: &Principal, now: Timestamp) -> Result<(), DenialCause> {
        who.read_login(|login| self.check_credential(login, now))
    }

    /// When a login ends by itself. A rotation can move that time.
    pub fn expiry(&self, login: &Login) -> Option<Timestamp> {
        let stored = login.credential.and_then(|id| self.credentials.get(&id)?.expires);
        stored.into_iter().chain(login.expires).min()
    }

    /// Returns the principal's row, if it has one.
    fn check(&self, who: &Principal, login: &Login, now: Timestamp) -> Result<Option<&SubjectImage>, DenialCause> {
        if who.is_anonymous() {
            return Err(DenialCause::NoLogin);
        }
        self.check_credential(login, now)?;
        let own = self.subject(who.as_str());
        if own.is_some_and(|row| row.disabled) { Err(DenialCause::Revoked) } else { Ok(own) }
    }

    fn check_credential(&self, login: &Login, now: Timestamp) -> Result<(), DenialCause> {
        let stored = login.credential.map(|id| self.credentials.get(&id).ok_or(DenialCause::Revoked)).transpose()?;
        let mut ends = [stored.and_then(|stored| stored.expires), login.expires].into_iter().flatten();
        if ends.any(|end| end <= now) { Err(DenialCause::Expired) } else { Ok(()) }
    }

    fn check_grants(
        &self,
        who: &Principal,
        own: Option<&SubjectImage>,
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), DenialCause> {
        let groups = self.groups(who, own, login).map(|(_, row)| &**row);
        let everyone = std::iter::once_with(|| self.subject(EVERYONE)).flatten();
        let mut grants = own.into_iter().chain(groups).chain(everyone).flat_map(|row| &row.grants);
        if grants.any(|grant| grant.allows(operation, resource)) { Ok(()) } else { Err(DenialCause::NoGrant) }
    }
}

fn check_ticket(login: &Login, operation: Operation, resource: Resource<'_>) -> Result<(), DenialCause> {
    match (&login.ticket_topics, resource) {
        (None, _) if login.ticket_subject.is_none() => Ok(()),
        // The maker of a ticket acts for the bearer, so its produce creates no topic.
        (None, _) if matches!(operation, Operation::Describe | Operation::Read | Operation::Write) => Ok(()),
        (Some(topics), Resource::Topic(topic)) if Operation::Read.includes(operation) && topics.contains(topic) => {
            Ok(())
        }
        _ => Err(DenialCause::Ticket),
    }
}

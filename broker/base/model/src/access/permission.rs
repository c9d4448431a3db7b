//! What a call needs: an operation on a resource. Not here: who has which permission (`levada_access`).

use std::fmt;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{GroupName, ModuleName, Principal, ProcessorName, TopicName, TransactionalId};

/// An operation that needs a permission (Kafka's ACL operations).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// See the resource and its state. Read, write, alter and delete include it.
    Describe,
    /// Read records, be a member of a group, or use a module.
    Read,
    /// Append records, or use a transactional id.
    Write,
    Create,
    Alter,
    /// Delete the resource, or records of a topic.
    Delete,
}

/// The object of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a TopicName),
    Group(&'a GroupName),
    TransactionalId(&'a TransactionalId),
    Module(&'a ModuleName),
    Processor(&'a ProcessorName),
    /// The cluster as a whole.
    Cluster,
}

/// A [`Resource`] without its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceKind {
    Topic,
    Group,
    TransactionalId,
    Module,
    Processor,
    /// The cluster as a whole.
    Cluster,
}

/// The principal may not do an operation.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
pub struct Denied {
    pub principal: Principal,
    pub operation: Operation,
    /// The kind of the resource.
    pub kind: ResourceKind,
    /// The name of the resource; empty for the cluster.
    pub resource: String,
    pub cause: DenialCause,
}

/// Why a principal may not do an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DenialCause {
    /// No grant allows it.
    NoGrant,
    /// No grant allows it to an owner that uses single sign-on, and the broker remembers no groups of owners.
    GroupOfJwt,
    /// Like `GroupOfJwt`, but the broker remembers groups, and has none for this owner.
    GroupsExpired,
    /// Like `GroupOfJwt`, but the broker has the groups of this owner's last login.
    GroupsOfLastLogin,
    /// No grant allows a processor to write the default topic of dead letters. Such a grant would also let its owner
    /// write to the source, through the next redrive, so the message does not recommend it. Only the node that checks a
    /// document has this cause.
    DeadLettersOfProcessor,
    /// Like `DeadLettersOfProcessor`, for a persistent query.
    DeadLettersOfQuery,
    /// Like `DeadLettersOfProcessor`, for a queue.
    DeadLettersOfQueue,
    /// The resource is the broker's own, and no grant matches those.
    Reserved,
    /// The client has a ticket for something else.
    Ticket,
    /// A ticket may write to the topic, but not this request. Only the node that receives the request has this cause.
    TicketWrite,
    /// Another principal has joined the group as this member.
    OtherMember,
    /// The client has not logged in.
    NoLogin,
    Expired,
    /// The credential was revoked, or the principal is disabled.
    Revoked,
}

impl Operation {
    pub const ALL: [Self; 6] = [Self::Describe, Self::Read, Self::Write, Self::Create, Self::Alter, Self::Delete];

    /// The name that users see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Describe => "describe",
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Alter => "alter",
            Self::Delete => "delete",
        }
    }

    /// Whether a permission for this operation allows the other one.
    pub fn includes(self, other: Self) -> bool {
        self == other || (other == Self::Describe && self != Self::Create)
    }
}

impl<'a> Resource<'a> {
    pub fn kind(self) -> ResourceKind {
        match self {
            Self::Topic(_) => ResourceKind::Topic,
            Self::Group(_) => ResourceKind::Group,
            Self::TransactionalId(_) => ResourceKind::TransactionalId,
            Self::Module(_) => ResourceKind::Module,
            Self::Processor(_) => ResourceKind::Processor,
            Self::Cluster => ResourceKind::Cluster,
        }
    }

    /// Returns the name of the resource; empty for the cluster.
    pub fn name(self) -> &'a str {
        match self {
            Self::Topic(name) => name.as_str(),
            Self::Group(name) => name.as_str(),
            Self::TransactionalId(name) => name.as_str(),
            Self::Module(name) => name.as_str(),
            Self::Processor(name) => name.as_str(),
            Self::Cluster => "",
        }
    }
}

impl ResourceKind {
    pub const ALL: [Self; 6] =
        [Self::Topic, Self::Group, Self::TransactionalId, Self::Module, Self::Processor, Self::Cluster];

    /// The name that users see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::TransactionalId => "transactional id",
            Self::Module => "module",
            Self::Processor => "processor",
            Self::Cluster => "cluster",
        }
    }

    /// A resource of this kind in a message, such as `topic orders`.
    pub fn with_name(self, name: &str) -> String {
        if self == Self::Cluster { "the cluster".to_owned() } else { format!("{} {name}", self.as_str()) }
    }
}

impl DenialCause {
    /// Whether the login is valid, and only a grant is missing.
    pub fn lacks_grant(self) -> bool {
        matches!(self, Self::NoGrant | Self::GroupOfJwt | Self::GroupsExpired | Self::GroupsOfLastLogin)
    }
}

impl Denied {
    /// The rejection of an operation.
    pub fn new(who: &Principal, operation: Operation, resource: Resource<'_>, cause: DenialCause) -> Self {
        Self { principal: who.clone(), operation, kind: resource.kind(), resource: resource.name().to_owned(), cause }
    }

    /// Whether the client has to log in (401), rather than get a permission (403).
    pub fn needs_login(&self) -> bool {
        matches!(self.cause, DenialCause::NoLogin | DenialCause::Expired | DenialCause::Revoked)
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, operation, kind, resource, cause } = self;
        let remedy = match cause {
            DenialCause::NoLogin => return f.write_str("this requires authentication; send a token"),
            DenialCause::Expired => return write!(f, "the credential of {principal} has expired; get a new one"),
            DenialCause::Revoked => {
                return write!(f, "the credential of {principal} was revoked, or the principal is disabled");
            }
            DenialCause::NoGrant => "an operator can allow it with `levada grant`",
            DenialCause::GroupOfJwt => {
                "the groups of a JWT do not count for an owner, so grant it to the principal, or start all nodes with \
                 --owner-groups-ms"
            }
            DenialCause::GroupsExpired => {
                "its remembered groups have expired, or it had none; it must log in again with a group that allows this"
            }
            DenialCause::GroupsOfLastLogin => {
                "no group of its last login allows this; it needs a grant, or must log in again with such a group"
            }
            DenialCause::DeadLettersOfProcessor => {
                r#"name a topic of your own in on_error.topic, or set on_error.then to "skip" or "pause""#
            }
            DenialCause::DeadLettersOfQueue => {
                r#"set errors.deadletterqueue.topic.name to a topic of your own, or to "" to discard dead records"#
            }
            DenialCause::DeadLettersOfQuery => {
                "name a topic of your own WITH (DEAD_LETTER_TOPIC='…'), or set ON_ERROR to 'skip' or 'pause'"
            }
            DenialCause::Reserved => "the broker's own topics need the permission to alter the cluster",
            DenialCause::Ticket => "a ticket only reads its own topics, and runs the queries and writes that it names",
            DenialCause::TicketWrite => {
                "a ticket writes only values: send no other key or header than the ticket has, and no partition, timestamp, \
                 schema, producer, transaction or expected offset"
            }
            DenialCause::OtherMember => "the member belongs to another principal",
        };
        write!(f, "{principal} may not {} {}; {remedy}", operation.as_str(), kind.with_name(resource))
    }
}

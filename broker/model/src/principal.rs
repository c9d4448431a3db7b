//! Principals, and the check of their permissions. Today every client is `anonymous` and may do everything. All engine calls
//! have a principal already, so that tokens and access lists will not change them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{GroupName, ModuleName, ProcessorName, TopicName};

/// The identity of a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Principal(Arc<str>);

impl Principal {
    /// A client that has not logged in.
    #[must_use]
    pub fn anonymous() -> Self {
        Self("anonymous".into())
    }

    /// The broker itself.
    #[must_use]
    pub fn broker() -> Self {
        Self("broker".into())
    }

    /// The principal with this stored name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(name.into())
    }

    /// The name. Logs contain it, and idempotency keys belong to it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An operation that needs a permission (Kafka's ACL operations).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// Create a topic.
    Create,
    /// Change partitions or configuration, or truncate.
    Alter,
    /// Delete.
    Delete,
    /// See the resource and its state.
    Describe,
    /// Read records or committed offsets.
    Read,
    /// Append records or commit offsets.
    Write,
}

/// The object of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// One topic.
    Topic(&'a TopicName),
    /// One consumer group.
    Group(&'a GroupName),
    /// One module.
    Module(&'a ModuleName),
    /// One processor.
    Processor(&'a ProcessorName),
    /// The cluster as a whole.
    Cluster,
}

/// The principal lacks the permission for an operation.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{principal} may not {operation:?} {resource}")]
pub struct Denied {
    /// The principal.
    pub principal: Principal,
    /// The operation.
    pub operation: Operation,
    /// The resource, as text.
    pub resource: String,
}

/// Decides whether a principal may do an operation. Every engine call uses it, so it must not block.
pub trait Authorizer: Send + Sync + 'static {
    /// # Errors
    /// [`Denied`] if the principal lacks the permission.
    fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied>;
}

/// Allows every operation.
#[derive(Debug, Default, Clone, Copy)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &Principal, _: Operation, _: Resource<'_>) -> Result<(), Denied> {
        Ok(())
    }
}

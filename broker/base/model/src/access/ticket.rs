//! What a ticket names besides topics: its subject, its queries and its writes. Not here: its signature
//! (`levada_access`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::TopicName;

/// Begins the subject that the broker gives to a ticket without one.
const OWN_PREFIX: char = '#';

/// The user of a web page, for whom a ticket was made. Subjects of different principals differ, even if their names are
/// equal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TicketSubject(Arc<str>);

/// What the bearer of a ticket may do with the permissions of the ticket's maker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TicketRights {
    /// The queries, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub queries: BTreeMap<String, Arc<TicketQuery>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub writes: BTreeMap<TopicName, Arc<TicketWrite>>,
}

/// A query that the bearer of a ticket may run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TicketQuery {
    /// One `SELECT`.
    pub sql: String,
    /// The JSON text for each `?`; `None` if the bearer supplies it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Option<String>>,
    /// Where the query begins to read streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The idle time without records after which stream time follows the wall clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_ms: Option<u64>,
}

/// The key and the headers of all records that the bearer of a ticket writes to one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TicketWrite {
    /// The key of the records; `None` means that they have no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

impl TicketSubject {
    pub(crate) fn new(principal: &str, name: &str) -> Self {
        // No name has a control character.
        Self(format!("{principal}\n{name}").into())
    }

    /// The name for a ticket that is its own subject.
    pub fn own_name(random: u64) -> String {
        format!("{OWN_PREFIX}{random:016x}")
    }

    /// Whether a name has the form of [`own_name`](Self::own_name), which no maker of a ticket may choose.
    pub fn is_own_name(name: &str) -> bool {
        name.starts_with(OWN_PREFIX)
    }

    /// The name in the ticket.
    pub fn name(&self) -> &str {
        self.0.split_once('\n').map_or("", |(_, name)| name)
    }

    pub(crate) fn account(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TicketSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

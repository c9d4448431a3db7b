//! Tickets, which are scoped, short-lived tokens for web pages: the request that creates one, and the request with
//! which a page runs one of its queries.

use std::collections::BTreeMap;

use levada_model::WarningCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::SecretText;
use crate::strict::{named_objects, whole_if_there};

/// A request for a ticket: a scoped, short-lived token for a web page. It needs at least one topic, query or write.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topics": ["orders"]}))]
pub struct CreateTicket {
    /// Up to 20 topics in which the bearer may read all records.
    #[serde(default)]
    pub topics: Vec<String>,
    /// Identifies the user of the page, in at most 128 bytes. Each subject has its own share of the caller's limits,
    /// and its own idempotency keys. If absent, a ticket with queries or writes counts as its own subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Up to 100 queries that the bearer may run, by name. A name has 1 to 64 characters from `A-Z a-z 0-9 . _ -`.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub queries: BTreeMap<String, CreateTicketQuery>,
    /// Up to 20 topics to which the bearer may write values, by topic name.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub writes: BTreeMap<String, CreateTicketWrite>,
    /// How long the ticket is valid, at most one day. Defaults to 10 minutes.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 86400000)]
    pub lifetime_ms: Option<u64>,
}

/// A query that a ticket allows. The ticket's bearer can read all of these fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicketQuery {
    /// One `SELECT` statement. It runs with the permissions of the ticket's creator.
    pub sql: String,
    /// A value for each `?`, in order. The values at the positions in `page_params` must be null, and no others may be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Value>)]
    pub params: Vec<Box<RawValue>>,
    /// The 1-based positions in `params` whose values the page supplies, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub page_params: Vec<u32>,
    /// Where the query begins to read streams, as in `POST /v1/sql`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// After this long without records, stream time advances with the wall clock, so that windows close.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub idle_ms: Option<u64>,
}

/// The key and headers that the broker adds to each value that a ticket's bearer writes to a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicketWrite {
    /// The key of each record. If it is absent, the records have no key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// All headers of each record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

/// A new ticket: a scoped, short-lived token for a web page.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedTicket {
    /// The value for `?ticket=`.
    #[schema(value_type = String)]
    pub ticket: SecretText,
    /// When the ticket expires.
    pub expires_at: i64,
    /// Warnings about probable mistakes in the ticket's queries. The bearer never receives these warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<TicketWarning>,
}

/// A warning about a query of a new ticket.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TicketWarning {
    /// The name of the query.
    pub query: String,
    /// What needs attention, and why.
    pub detail: String,
    /// The warning's stable code, as in `WarningDetail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub code: Option<WarningCode>,
}

/// A bearer's request to run one of a ticket's queries. Its fields are the same in a body, in a URL and in a
/// `subscribe` frame.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedQuery {
    /// The name of the query in the ticket.
    pub name: String,
    /// A value for each of the query's `page_params`, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Box<RawValue>>,
    /// As in a [`SqlRequest`](crate::SqlRequest), but rounded up to one of a few values, so that subscribers share
    /// runs.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The `cursor` of a `progress` line of the same query with the same values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Parameters are equal if their JSON text is equal.
impl PartialEq for NamedQuery {
    fn eq(&self, other: &Self) -> bool {
        let Self { name, params, interval_ms, cursor } = self;
        (name, cursor, *interval_ms) == (&other.name, &other.cursor, other.interval_ms)
            && params.iter().map(|value| value.get()).eq(other.params.iter().map(|value| value.get()))
    }
}

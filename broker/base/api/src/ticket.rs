//! Tickets for web pages: the request that makes one, and the request of a page that runs one of its queries.

use std::collections::BTreeMap;

use levada_model::WarningCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::SecretText;
use crate::strict::{named_objects, whole_if_there};

/// A ticket to create. It needs at least one topic, query or write.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topics": ["orders"]}))]
pub struct CreateTicket {
    /// At most 20 topics, of which it reads all records.
    #[serde(default)]
    pub topics: Vec<String>,
    /// The user of the page, in at most 128 bytes. Each subject has its own share of the caller's limits, and its own
    /// idempotency keys. If it is absent, a ticket with queries or writes is its own subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub subject: Option<String>,
    /// At most 100 queries that it runs, by their names. A name has 1 to 64 characters of `A-Z a-z 0-9 . _ -`.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub queries: BTreeMap<String, CreateTicketQuery>,
    /// At most 20 topics to which it writes values, by their names.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub writes: BTreeMap<String, CreateTicketWrite>,
    /// How long it is valid; 10 minutes if it is absent, at most a day.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 86400000)]
    pub lifetime_ms: Option<u64>,
}

/// A query of a ticket. The holder of the ticket can read all of this.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicketQuery {
    /// One `SELECT`. It runs with the permissions of the ticket's maker.
    pub sql: String,
    /// A value for each `?`, in order. It is null exactly at the positions of `page_params`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Value>)]
    pub params: Vec<Box<RawValue>>,
    /// The positions in `params` that the page fills, from 1, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub page_params: Vec<u32>,
    /// Where the query begins to read streams, as in `POST /v1/sql`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub from: Option<String>,
    /// After this time without records, stream time follows the clock, so that windows close.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub idle_ms: Option<u64>,
}

/// What the broker adds to each value that a ticket writes to a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTicketWrite {
    /// The key of each record. If it is absent, the records have no key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// All headers of each record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

/// A new ticket.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedTicket {
    /// The value for `?ticket=`.
    #[schema(value_type = String)]
    pub ticket: SecretText,
    /// When it ends.
    pub expires_at: i64,
    /// What is probably a mistake in its queries. The holder of the ticket never gets these warnings.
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
    /// Its stable code, as in `WarningDetail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub code: Option<WarningCode>,
}

/// The request of a ticket's holder for one of its queries. Its fields are the same in a body, in a URL and in a
/// `subscribe` frame.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedQuery {
    /// The name of the query in the ticket.
    pub name: String,
    /// A value for each of its `page_params`, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Box<RawValue>>,
    /// As in a [`SqlRequest`](crate::SqlRequest), but rounded up to one of a few values, so that viewers share runs.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The `cursor` of a `progress` line of the same query with the same values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// Parameters are equal if their texts are.
impl PartialEq for NamedQuery {
    fn eq(&self, other: &Self) -> bool {
        let Self { name, params, interval_ms, cursor } = self;
        (name, cursor, *interval_ms) == (&other.name, &other.cursor, other.interval_ms)
            && params.iter().map(|value| value.get()).eq(other.params.iter().map(|value| value.get()))
    }
}

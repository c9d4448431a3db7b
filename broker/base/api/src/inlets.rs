//! Inlets: ingest endpoints that receive senders' requests at `/in/NAME`. Not here: their validation (`levada_inlets`).

use std::collections::BTreeMap;

use levada_model::json::trees;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::strict::{self, object_if_there, secret_if_there, unique_names, whole_if_there};
use crate::{Problem, SecretText};

/// The definition of an inlet: an ingest endpoint that verifies one sender's requests and stores their events in a
/// topic. Several fields take a *location* in the request: `header:NAME`, `query:NAME`, `body:POINTER` or, for each
/// value in the body, `value:POINTER`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "payments", "preset": "stripe", "secret": "whsec_example"}))]
pub struct PutInlet {
    /// The topic in which the records are stored.
    pub topic: String,
    /// A preset that supplies defaults for a known sender: `github`, `segment`, `shopify`, `slack`,
    /// `standard-webhooks`, `stripe`, `svix` or `twilio`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset: Option<String>,
    /// The sender's secret, which is never returned in a response. If absent, an existing inlet keeps its secret, and a
    /// new inlet accepts tokens instead.
    #[serde(default, deserialize_with = "secret_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub secret: Option<SecretText>,
    /// How long the previous secret remains valid, counted from now. Defaults to one day. Without a new secret, this
    /// can only shorten the remaining time.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub old_secret_ms: Option<u64>,
    /// How the sender signs a request with the secret.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub signature: Option<InletSignature>,
    /// Where a request may present the plain secret: `authorization`, `path`, or a location such as `header:NAME`.
    /// Without a `signature`, the default is `authorization` and `path`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secret_in: Vec<String>,
    /// The location of the delivery id, by which repeats are discarded. Each partition remembers its most recent ids:
    /// at most `max.idempotency.keys` (100,000 by default), for at most 7 days. Defaults to `header:idempotency-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The location of the event type, such as `header:NAME` or `body:POINTER`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_type: Option<String>,
    /// How to answer the challenge with which the sender verifies the URL.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub challenge: Option<InletChallenge>,
    /// A JSON pointer to an array of events in the body. Unlike with the option `values_pointer`, a body without that
    /// array is stored as one value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_pointer: Option<String>,
    /// Query parameters of `POST /v1/topics/{topic}/values`, such as `{"key_pointer":"/id"}`.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// A module that converts a request into records.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub decoder: Option<InletDecoder>,
    /// A fixed plain-text body for successful responses. If absent, the response contains the counts as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
}

/// An HMAC signature in a request header. The header can have several entries, separated by spaces or commas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletSignature {
    /// The name of the header.
    pub header: String,
    /// The prefix in front of a signature, such as `sha256=`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// The hash function. Defaults to `sha256`.
    #[serde(default)]
    pub hash: SignatureHash,
    /// The encoding of a signature. Defaults to `hex`.
    #[serde(default)]
    pub encoding: SignatureEncoding,
    /// The encoding of the secret, after an optional `whsec_` prefix. If absent, the secret string itself is the HMAC
    /// key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_encoding: Option<SignatureEncoding>,
    /// A template for the signed content. It can contain `{body}`, `{time}`, `{header:NAME}`, `{url}`, and `{fields}`
    /// for a form's sorted fields. Defaults to `{body}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// Where to find `{time}`: `header:NAME`, or `entry:PREFIX` within the signature header. The time counts from 1970,
    /// and its unit, such as seconds or milliseconds, is inferred from its magnitude.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The maximum difference between the signed time and the broker's clock. Defaults to 300000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub max_age_ms: Option<u64>,
}

/// The hash function of an HMAC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignatureHash {
    /// SHA-1.
    Sha1,
    /// SHA-256.
    #[default]
    Sha256,
    /// SHA-512.
    Sha512,
}

/// How bytes are encoded as a string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignatureEncoding {
    /// Hexadecimal digits, in any case.
    #[default]
    Hex,
    /// Base64, with or without padding.
    Base64,
}

/// A verification challenge: a request that the inlet answers by echoing part of it. The request is not stored, and
/// needs no signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletChallenge {
    /// The location in the request that identifies a challenge.
    pub when: String,
    /// The string that a challenge has at the `when` location.
    pub expected: String,
    /// The location of the string to send back as the response.
    pub echo: String,
}

/// A `transform` module that converts a request into records, with its config.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletDecoder {
    /// The module, as `NAME` (follows the active version) or `NAME@2`.
    pub module: String,
    /// The module's config.
    #[serde(default, deserialize_with = "trees", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Value>,
}

/// An inlet: an ingest endpoint that verifies one sender's requests and stores their events in a topic.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Inlet {
    /// The inlet's name.
    pub name: String,
    /// The URL to give to the sender. It is based on `--public-url` if that is set, and otherwise on the host of this
    /// request.
    pub url: String,
    /// The principal that last changed the inlet. The inlet writes with this principal's permissions and quotas.
    pub owner: String,
    /// Why the owner is currently not allowed to write. The inlet responds with 503 in the meantime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
    /// The inlet's definition, without `secret` and `old_secret_ms`.
    pub document: PutInlet,
    /// Whether the inlet has a secret.
    pub has_secret: bool,
    /// Whether a restore removed the inlet's secret. The inlet responds with 503 until it gets a secret.
    pub needs_secret: bool,
    /// When the previous secret stops being valid, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_secret_until: Option<i64>,
    /// Only in the response to a PUT: whether the request changed the inlet or, with `dry_run`, would change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
    /// Only in a list: the outcome of the inlet's recent requests. Absent if no node has received a request for it
    /// since starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<InletHealth>,
}

/// The last request to an inlet, and the time of its last success. The inlet's list of deliveries gives the reasons for
/// failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InletHealth {
    /// When the last request arrived, in milliseconds since 1970.
    pub at: i64,
    /// The HTTP status of the response to the last request.
    pub status: u16,
    /// What happened to the values in the last request.
    pub counts: InletCounts,
    /// The arrival time of the last request that was answered with 200 and produced no dead letters.
    #[schema(required = true)]
    pub last_success_at: Option<i64>,
}

/// The inlets (ingest endpoints) whose topics the client may describe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InletList {
    /// The inlets, ordered by name.
    pub inlets: Vec<Inlet>,
    /// The nodes that did not respond. Their requests are missing from `health`.
    #[serde(default)]
    #[schema(required = true)]
    pub missing_nodes: Vec<u32>,
}

/// The most recent requests to an inlet on all nodes, since each node started.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InletDeliveries {
    /// The requests, newest first.
    pub deliveries: Vec<InletDelivery>,
    /// The nodes that did not respond.
    pub missing_nodes: Vec<u32>,
    /// Warnings that the topic has forgotten delivery ids early, with the reason. A duplicate of such a delivery is
    /// stored again.
    #[serde(default)]
    #[schema(required = true)]
    pub warnings: Vec<String>,
}

/// One request to an inlet.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct InletDelivery {
    /// When the request arrived, in milliseconds since 1970.
    pub at: i64,
    /// The node that received the request.
    pub node: u32,
    /// The HTTP status of the response, even if the sender did not wait for it.
    pub status: u16,
    /// The delivery id of the request, or of its first value.
    #[schema(required = true)]
    pub id: Option<String>,
    /// The event type of the request, or of its first value.
    #[schema(required = true)]
    pub event_type: Option<String>,
    /// What happened to the values in the request.
    pub counts: InletCounts,
    /// Why the request failed, the cause of its first dead letter, or a warning.
    #[schema(required = true)]
    pub reason: Option<String>,
}

/// What happened to the values in a request to an inlet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InletCounts {
    /// Number of values that this request stored.
    pub stored: u64,
    /// Number of values that were duplicates, because an earlier request had the same id.
    pub repeated: u64,
    /// Number of values that became dead letters.
    pub dead_letters: u64,
}

impl InletHealth {
    /// Combines two health reports. If their last requests have the same time, the one in `other` counts as the last.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let last = if self.at > other.at { self } else { other };
        Self { last_success_at: self.last_success_at.max(other.last_success_at), ..last }
    }
}

impl PutInlet {
    /// Reads a definition that a user has written.
    ///
    /// # Errors
    /// As [`strict::from_json`].
    pub fn from_body(body: &[u8]) -> Result<Self, Problem> {
        strict::from_json(body)
    }

    /// The definition as the broker stores and returns it.
    #[must_use]
    pub fn without_secret(&self) -> Self {
        Self { secret: None, old_secret_ms: None, ..self.clone() }
    }
}

//! Inlets: stored documents that receive the requests of senders at `/in/NAME`. Not here: their checks
//! (`levada_inlets`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::SecretText;
use crate::strict::{object_if_there, secret_if_there, unique_names, whole_if_there};

/// The document of an inlet. A *place* is `header:NAME`, `query:NAME`, `body:POINTER` or, for each value of the body,
/// `value:POINTER`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "payments", "preset": "stripe", "secret": "whsec_example"}))]
pub struct PutInlet {
    /// The topic that gets the records.
    pub topic: String,
    /// Gives the absent fields for one sender: `github`, `segment`, `shopify`, `slack`, `standard-webhooks`, `stripe`,
    /// `svix` or `twilio`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub preset: Option<String>,
    /// The sender's secret. No response shows it. If it is absent, an existing inlet keeps its secret, and a new inlet
    /// accepts tokens.
    #[serde(default, deserialize_with = "secret_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<String>)]
    pub secret: Option<SecretText>,
    /// How long the replaced secret stays valid from now on. Defaults to a day. Without a new secret, it only shortens
    /// that time.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub old_secret_ms: Option<u64>,
    /// How the sender signs a request with the secret.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub signature: Option<InletSignature>,
    /// Where a request may have the secret itself: `authorization`, `path`, or a place. Without a signature, the first
    /// two by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secret_in: Vec<String>,
    /// The place of the id by which a repeat is stored once. Defaults to `header:idempotency-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub id: Option<String>,
    /// The place of the event's type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub event_type: Option<String>,
    /// The request with which the sender tests the address.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub challenge: Option<InletChallenge>,
    /// As the option `values_pointer`, for a sender that also sends single values without an envelope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub batch_pointer: Option<String>,
    /// Query parameters of `POST /v1/topics/{topic}/values`, such as `{"key_pointer":"/id"}`.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// A module that makes the records of a request.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub decoder: Option<InletDecoder>,
    /// The plain text of each successful response. If it is absent, the response has the counts as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub response: Option<String>,
}

/// An HMAC in a header. The header can have several entries, separated by spaces or commas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletSignature {
    /// The name of the header.
    pub header: String,
    /// The text before a signature, such as `sha256=`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// The hash function. Defaults to `sha256`.
    #[serde(default)]
    pub hash: SignatureHash,
    /// The form of a signature. Defaults to `hex`.
    #[serde(default)]
    pub encoding: SignatureEncoding,
    /// The form of the secret, after an optional `whsec_`. If it is absent, the text of the secret is the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub secret_encoding: Option<SignatureEncoding>,
    /// What is signed: a text with `{body}`, `{time}`, `{header:NAME}`, `{url}` or a form's sorted `{fields}`. Defaults
    /// to `{body}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub template: Option<String>,
    /// Where `{time}` is: `header:NAME`, or `entry:PREFIX` in the signature's header. It counts from 1970, and its size
    /// shows its unit, such as seconds or milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub time: Option<String>,
    /// How far that time may be from the broker's. Defaults to 300000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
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

/// How bytes are written as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignatureEncoding {
    /// Hexadecimal digits, in any case.
    #[default]
    Hex,
    /// Base64, with or without padding.
    Base64,
}

/// A request that is not stored, and gets a part of itself as the response. It needs no signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletChallenge {
    /// The place by which such a request is recognized.
    pub when: String,
    /// The text at that place.
    pub expected: String,
    /// The place of the response's text.
    pub echo: String,
}

/// A module of the world `transform`, with its config.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InletDecoder {
    /// `NAME` (always the active version) or `NAME@2`.
    pub module: String,
    /// Its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Value>,
}

/// An inlet.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Inlet {
    /// Its name.
    pub name: String,
    /// The address for its sender: at `--public-url`, or else at the host of this request.
    pub url: String,
    /// The principal that has changed it last, and with whose permissions and quotas it writes.
    pub owner: String,
    /// Why the owner may not write now. The inlet responds with 503 meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting: Option<String>,
    /// Its document, without `secret` and `old_secret_ms`.
    pub document: PutInlet,
    /// Whether it has a secret.
    pub has_secret: bool,
    /// Whether a restore has removed its secret. It responds with 503 until it gets one.
    pub needs_secret: bool,
    /// Until when the replaced secret is valid too, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub old_secret_until: Option<i64>,
    /// Only in the response to a PUT: whether the request has changed the inlet, or with `dry_run` would change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub changed: Option<bool>,
    /// Only in the list: how its requests have ended. It is absent if no node has got one since its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub health: Option<InletHealth>,
}

/// The last request to an inlet, and the time of its last success. The list of its deliveries has the reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InletHealth {
    /// When the last request arrived, in milliseconds since 1970.
    pub at: i64,
    /// The status of its response.
    pub status: u16,
    /// What has happened to its values.
    pub counts: InletCounts,
    /// When the last request arrived that got 200 and had no dead letter.
    #[schema(required = true)]
    pub last_success_at: Option<i64>,
}

/// The inlets whose topics the client may describe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InletList {
    /// In the order of their names.
    pub inlets: Vec<Inlet>,
    /// The nodes that have not answered, so that `health` lacks their requests.
    #[serde(default)]
    #[schema(required = true)]
    pub missing_nodes: Vec<u32>,
}

/// The last requests to an inlet, at all nodes, since each node has started.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InletDeliveries {
    /// The newest first.
    pub deliveries: Vec<InletDelivery>,
    /// The nodes that have not answered.
    pub missing_nodes: Vec<u32>,
    /// That the topic has forgotten ids early, and why. A repeat of such a delivery is stored again.
    #[serde(default)]
    #[schema(required = true)]
    pub warnings: Vec<String>,
}

/// One request to an inlet.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct InletDelivery {
    /// When it arrived, in milliseconds since 1970.
    pub at: i64,
    /// The node that has received it.
    pub node: u32,
    /// The status of the response, also if the sender has not waited for it.
    pub status: u16,
    /// Its id, or that of its first value.
    #[schema(required = true)]
    pub id: Option<String>,
    /// Its type, or that of its first value.
    #[schema(required = true)]
    pub event_type: Option<String>,
    /// What has happened to its values.
    pub counts: InletCounts,
    /// Why it has failed, the cause of its first dead letter, or a warning.
    #[schema(required = true)]
    pub reason: Option<String>,
}

/// What has happened to the values of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InletCounts {
    /// This request has stored them.
    pub stored: u64,
    /// An earlier request had their id.
    pub repeated: u64,
    /// They are dead letters.
    pub dead_letters: u64,
}

impl InletHealth {
    /// The health after the requests of both. Of two requests with the same time, that of `other` is the last.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let last = if self.at > other.at { self } else { other };
        Self { last_success_at: self.last_success_at.max(other.last_success_at), ..last }
    }
}

impl PutInlet {
    /// The document as the broker stores and shows it.
    #[must_use]
    pub fn without_secret(&self) -> Self {
        Self { secret: None, old_secret_ms: None, ..self.clone() }
    }
}

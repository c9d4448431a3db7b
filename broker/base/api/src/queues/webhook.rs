//! The webhook of a queue. `Debug` and the errors of a body show neither its secret nor the values of its headers.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::strict::{secret_if_there, secret_text, unique_names, whole_if_there};
use crate::{ProcessorStep, SecretText};

/// A URL to which the broker posts the records of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"url": "https://example.com/orders", "concurrency": 8, "timeout_ms": 15000, "body": "value"}))]
pub struct PutWebhook {
    /// An `http` or `https` URL without credentials. `--webhook-allow` must allow it, or with a `reply_topic`
    /// `--webhook-reply-allow`.
    pub url: String,
    /// Most requests at a time; 8 if it is absent, and at most 256.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 256)]
    pub concurrency: Option<u32>,
    /// Longest time of a request; 15000 if it is absent, and at most 300000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 300_000)]
    pub timeout_ms: Option<u64>,
    /// The steps for each record, as in a processor. Each output is one request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
    /// The body of each request. Defaults to `value`.
    #[serde(default)]
    pub body: WebhookBodyWord,
    /// An existing topic that gets a reply for each successful request, in one transaction with the accept. A reply has
    /// the key of the record, and a value such as `{"status":200,"body":{"city":"Porto"}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reply_topic: Option<String>,
    /// Whether each reply also has the field `record`: the record before the steps, as reads return it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reply_with_record: bool,
    /// Statuses from 400 to 499 whose responses are replies too, and no failures, such as `[404]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reply_statuses: Vec<u16>,
    /// Further headers of each request, such as `{"Authorization":"Bearer …"}` or a `Content-Type`. No response shows
    /// their values. If this is absent, an existing webhook keeps its headers, and then its URL must keep its origin.
    /// `{}` removes them.
    // The schema is no map, because Java clients send `{}` for an absent map.
    #[serde(default, deserialize_with = "headers", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub headers: Option<BTreeMap<String, SecretText>>,
    /// The key of the signatures: `whsec_` and Base64. If it is absent, a new webhook gets a random one, and an
    /// existing webhook keeps its own.
    #[serde(default, deserialize_with = "secret_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<String>)]
    pub secret: Option<SecretText>,
}

/// The body of a webhook's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WebhookBodyWord {
    /// The bytes of the value, as `application/json` if they are JSON.
    #[default]
    Value,
    /// The record, as reads return it.
    Record,
}

/// A webhook.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// Its queue.
    pub queue: String,
    /// The principal that has chosen its URL, and with whose permissions it runs.
    pub owner: String,
    /// Its URL. A client without Alter on the queue sees only its origin.
    pub url: String,
    /// Most requests at a time.
    pub concurrency: u32,
    /// Longest time of a request.
    pub timeout_ms: u64,
    /// The steps for each record.
    pub steps: Vec<ProcessorStep>,
    /// The body of each request.
    pub body: WebhookBodyWord,
    /// The topic that gets its replies; absent if it stores none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reply_topic: Option<String>,
    /// Whether each reply also has the record; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reply_with_record: bool,
    /// Statuses from 400 to 499 whose responses are replies too, and no failures, such as `[404]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reply_statuses: Vec<u16>,
    /// Says that its replies come back to the topic of its queue; absent if they do not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// Whether it sends further headers.
    pub has_headers: bool,
    /// Their names; absent if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub header_names: Vec<String>,
    /// The key of the signatures. Only the response that generates the key has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<String>)]
    pub secret: Option<SecretText>,
    /// The last failure since its sender started; null if there was none.
    #[schema(required = true)]
    pub last_error: Option<WebhookFailure>,
}

/// A failure of a webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookFailure {
    /// When it happened, in milliseconds since 1970.
    pub at: i64,
    /// What failed. It has nothing of the body of the endpoint's response.
    pub reason: String,
    /// Number of failures since the last success; 0 if the webhook works again.
    pub failures_in_a_row: u64,
}

fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<BTreeMap<String, SecretText>>, D::Error> {
    let headers = unique_names(deserializer)?.into_iter().map(|(name, value)| Ok((name, secret_text(value)?)));
    let headers = headers.collect::<Result<_, &str>>();
    headers.map(Some).map_err(|rule| D::Error::custom(format_args!("{rule} as the value of each header")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn neither_errors_nor_debug_show_a_secret_or_a_header() {
        for (field, pointer) in [
            (r#""secret":31415926"#, "/secret"),
            (r#""secret":["31415926"]"#, "/secret"),
            (r#""headers":"Authorization: 31415926""#, "/headers"),
            (r#""headers":[["Authorization","31415926"]]"#, "/headers"),
            (r#""headers":{"Authorization":31415926}"#, "/headers"),
        ] {
            let problem = from_json::<PutWebhook>(format!(r#"{{"url":"u",{field}}}"#).as_bytes()).expect_err(field);
            assert_eq!(problem.errors[0].pointer, pointer, "{problem:?}");
            assert!(!format!("{problem:?}").contains("31415926"), "{problem:?}");
        }
        let body = br#"{"url":"u","secret":"31415926","headers":{"Authorization":"31415926"}}"#;
        let webhook: PutWebhook = from_json(body).expect("valid");
        assert!(!format!("{webhook:?}").contains("31415926"), "{webhook:?}");
    }
}

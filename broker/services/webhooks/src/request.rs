//! The headers and the body of a request, and what its result means. It has no I/O.

use std::time::Duration;

use aws_lc_rs::hmac;
use bytes::Bytes;
use jiff::civil::DateTime;
use jiff::fmt::rfc2822::DateTimeParser;
use jiff::tz::Offset;
use levada_api::{RecordOut, Rendering};
use levada_log::RecordRef;
use levada_metadata::{WebhookBody, WebhookImage};
use levada_model::limits::WEBHOOK_RESPONSE_BYTES_MAX;
use levada_model::{PartitionIndex, Timestamp, TopicName, json};
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};

use crate::client::PostResult;
use crate::document::to_header_map;
use crate::record_headers::{add_cloud_event, add_trace};
use crate::signature::{SECRET_RULE, key_of, sign};

/// The two obsolete forms of a date, in UTC, which a recipient must accept (RFC 9110, 5.6.7).
const OLD_DATE_FORMS: [&str; 2] = ["%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];

/// What all requests of a webhook share.
pub(crate) struct RequestForm {
    topic: TopicName,
    body: WebhookBody,
    headers: HeaderMap,
    key: hmac::Key,
    old_key: Option<(hmac::Key, Timestamp)>,
}

/// Why a record was not delivered, and must be delivered again.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) reason: String,
    pub(crate) kind: FailureKind,
    pub(crate) retry_after: Option<Duration>,
}

/// What a failure says about its record. Only the first three kinds count as a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The endpoint works, and says that the record is wrong.
    Refused,
    /// The endpoint is up, and declines the record or all requests of the webhook.
    Declined,
    /// The record may be the cause.
    Counted,
    /// No request was sent, so any record would have failed.
    Unsent,
    /// The endpoint takes no request now, or none for the subject of this record.
    Deferred,
    /// The endpoint wants no more records.
    Gone,
}

impl RequestForm {
    pub(crate) fn new(webhook: &WebhookImage) -> Result<Self, String> {
        Ok(Self {
            topic: webhook.topic.clone(),
            body: webhook.body,
            headers: to_header_map(&webhook.headers)?,
            key: key_of(&webhook.secret).ok_or(SECRET_RULE)?,
            old_key: webhook.old_secret.as_ref().and_then(|(secret, end)| Some((key_of(secret)?, *end))),
        })
    }

    /// The signed request for one output of the steps.
    pub(crate) fn fill(
        &self,
        id: &str,
        partition: PartitionIndex,
        output: &RecordRef,
        now: Timestamp,
    ) -> (HeaderMap, Bytes) {
        let RecordRef { offset, timestamp, timestamp_type, ref record } = *output;
        let body = match self.body {
            WebhookBody::Value => record.value.clone().unwrap_or_default(),
            WebhookBody::Record => {
                let mut body = Vec::new();
                let object =
                    RecordOut { topic: Some(&self.topic), partition, offset, timestamp, timestamp_type, record };
                object.write_json(Rendering::default(), &mut body);
                body.into()
            }
        };
        let time_s = now.0.div_euclid(1000);
        let old_key = self.old_key.as_ref().filter(|(_, end)| now < *end).map(|(key, _)| key);
        let signature = sign([&self.key].into_iter().chain(old_key), id, time_s, &body);
        let mut headers = self.headers.clone();
        add_trace(record, &mut headers);
        if self.body == WebhookBody::Value {
            add_cloud_event(record, &mut headers);
        }
        headers.entry(CONTENT_TYPE).or_insert_with(|| {
            let is_json = self.body == WebhookBody::Record || json::check(&body).is_ok();
            HeaderValue::from_static(if is_json { "application/json" } else { "application/octet-stream" })
        });
        headers.insert("webhook-id", HeaderValue::try_from(id).expect("it is Base64"));
        headers.insert("webhook-timestamp", time_s.into());
        headers.insert("webhook-signature", HeaderValue::try_from(signature).expect("it is Base64"));
        (headers, body)
    }
}

impl Failure {
    /// A failure before a request.
    pub(crate) fn unsent(reason: String) -> Self {
        Self { reason, kind: FailureKind::Unsent, retry_after: None }
    }

    /// A failure of only this record, which says that the endpoint works.
    pub(crate) fn refused(reason: String) -> Self {
        Self { reason, kind: FailureKind::Refused, retry_after: None }
    }

    /// Returns the failure that a result means, or `None` for a success.
    pub(crate) fn of_result(result: &PostResult, now: Timestamp) -> Option<Self> {
        let (status, retry_after) = match result {
            PostResult::Body(..) => return None,
            PostResult::BodyTooLarge => {
                let reason =
                    format!("the response has more than {WEBHOOK_RESPONSE_BYTES_MAX} bytes; ask the server for less");
                return Some(Self::refused(reason));
            }
            PostResult::Status { status, .. } if status.is_success() => return None,
            PostResult::Status { status, retry_after } => (*status, retry_after.as_ref()),
            PostResult::NotConnected(cause) => return Some(Self::unsent(format!("cannot connect: {cause}"))),
            PostResult::NoResponse(cause) => {
                let reason = format!("the endpoint sent no response: {cause}");
                return Some(Self { reason, kind: FailureKind::Counted, retry_after: None });
            }
        };
        let (kind, remark) = match status {
            StatusCode::GONE => (FailureKind::Gone, ", which pauses the queue; resume it to continue"),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => (FailureKind::Deferred, ""),
            StatusCode::BAD_REQUEST
            | StatusCode::CONFLICT
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNSUPPORTED_MEDIA_TYPE
            | StatusCode::UNPROCESSABLE_ENTITY => (FailureKind::Refused, ""),
            _ if status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT => (FailureKind::Declined, ""),
            _ if status.is_redirection() => {
                (FailureKind::Counted, "; a webhook follows no redirect, so change its URL")
            }
            _ => (FailureKind::Counted, ""),
        };
        let reason = format!("the endpoint returned status {}{remark}", status.as_u16());
        Some(Self { reason, kind, retry_after: retry_after.and_then(|value| read_retry_after(value, now)) })
    }
}

/// Seconds or a date (RFC 9110, 10.2.3). Some servers give the seconds a fraction.
fn read_retry_after(value: &HeaderValue, now: Timestamp) -> Option<Duration> {
    let text = value.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    if let Ok(seconds) = text.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let at = match DateTimeParser::new().parse_timestamp(text) {
        Ok(at) => Timestamp(at.as_millisecond()),
        Err(_) => {
            let time = OLD_DATE_FORMS.iter().find_map(|form| DateTime::strptime(form, text).ok())?;
            Timestamp::from_civil(time, Offset::UTC)
        }
    };
    u64::try_from(at.0 - now.0).ok().map(Duration::from_millis)
}

//! Checks a user's document, and converts it to the row of the metadata and back. Not here: permissions, and the checks
//! that depend on the cluster (`calls`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::RangeInclusive;

use levada_access::Secret;
use levada_api::{PutWebhook, SecretText, Webhook, WebhookBodyWord};
use levada_engine::EngineHandle;
use levada_metadata::{WebhookBody, WebhookImage, WebhookReplies};
use levada_model::limits::{
    WEBHOOK_CONCURRENCY_DEFAULT, WEBHOOK_CONCURRENCY_MAX, WEBHOOK_TEXT_BYTES_MAX, WEBHOOK_TIMEOUT_MS_DEFAULT,
    WEBHOOK_TIMEOUT_MS_MAX,
};
use levada_model::{CollectTree, GroupName, Principal, Timestamp, TopicName};
use levada_processors::to_steps;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use crate::error::WebhookError;
use crate::signature::{SECRET_RULE, key_of, new_secret};

/// How long a secret still signs after a change.
const OLD_SECRET_MS: i64 = 24 * 60 * 60 * 1000;
/// The sender sets these headers, or they would change how the request is read.
const OWN_HEADERS: [&str; 13] = [
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "te",
    "transfer-encoding",
    "upgrade",
    "via",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// Checks what needs no broker in the document for a queue of this topic. Returns its URL in the form that a
/// description has.
pub fn check_document(document: &PutWebhook, topic: TopicName) -> Result<String, WebhookError> {
    to_image(document, None, (Principal::operator(), topic), Timestamp(0)).map(|(_, url)| url.to_string())
}

/// The row for a document that replaces `old`, and its URL. `owner` is the caller, who becomes the owner by choosing a
/// URL. So the records stop going there when that principal is disabled.
pub(crate) fn to_image(
    document: &PutWebhook,
    old: Option<&WebhookImage>,
    (owner, topic): (Principal, TopicName),
    now: Timestamp,
) -> Result<(WebhookImage, Url), WebhookError> {
    let url = parse_url(&document.url);
    let concurrency = document.concurrency.unwrap_or(WEBHOOK_CONCURRENCY_DEFAULT);
    let timeout_ms = document.timeout_ms.unwrap_or(WEBHOOK_TIMEOUT_MS_DEFAULT);
    let headers = headers(document, old);
    let secret = match (&document.secret, old) {
        (Some(given), _) => Secret::new(given.0.clone()),
        (None, Some(old)) => old.secret.clone(),
        (None, None) => new_secret(),
    };
    let steps = to_steps(&document.steps);
    let replies = replies(document, &topic);
    let errors = [
        ("/url", url.as_ref().err().cloned()),
        ("/concurrency", range_error(concurrency, &(1..=WEBHOOK_CONCURRENCY_MAX))),
        ("/timeout_ms", range_error(timeout_ms, &(1..=WEBHOOK_TIMEOUT_MS_MAX))),
        ("/reply_topic", replies.as_ref().err().cloned()),
        ("/reply_statuses", statuses_error(document)),
        ("/headers", headers.as_ref().err().cloned()),
        ("/secret", key_of(&secret).is_none().then(|| SECRET_RULE.to_owned())),
    ];
    let mut wrong: Vec<_> = errors.into_iter().filter_map(|(at, error)| Some((at.to_owned(), error?))).collect();
    wrong.extend(steps.as_ref().err().into_iter().flatten().cloned());
    let ([], Ok(url), Ok(headers), Ok(steps), Ok(replies)) = (&wrong[..], url, headers, steps, replies) else {
        return Err(WebhookError::Document(wrong));
    };
    let old_secret = match old {
        Some(old) if old.secret != secret => Some((old.secret.clone(), Timestamp(now.0 + OLD_SECRET_MS))),
        _ => old.and_then(|old| old.old_secret.clone()),
    };
    let webhook = WebhookImage {
        owner: old.filter(|old| has_url(old, &url)).map_or(owner, |old| old.owner.clone()),
        topic,
        url: Secret::new(url.to_string()),
        concurrency,
        timeout_ms,
        steps,
        steps_text: serde_json::to_string(&document.steps).expect("plain data has a JSON form"),
        body: match document.body {
            WebhookBodyWord::Value => WebhookBody::Value,
            WebhookBodyWord::Record => WebhookBody::Record,
        },
        headers,
        secret,
        old_secret,
        replies,
    };
    Ok((webhook, url))
}

/// The row as responses show it, without a secret and a last error.
pub(crate) fn describe(engine: &EngineHandle, queue: &GroupName, webhook: &WebhookImage) -> Webhook {
    Webhook {
        queue: queue.to_string(),
        owner: engine.owner(&webhook.owner).to_string(),
        url: webhook.url.expose().to_owned(),
        concurrency: webhook.concurrency,
        timeout_ms: webhook.timeout_ms,
        steps: serde_json::from_str(&webhook.steps_text).unwrap_or_default(),
        body: match webhook.body {
            WebhookBody::Value => WebhookBodyWord::Value,
            WebhookBody::Record => WebhookBodyWord::Record,
        },
        reply_topic: webhook.replies.as_ref().map(|replies| replies.topic.to_string()),
        reply_with_record: webhook.replies.as_ref().is_some_and(|replies| replies.with_record),
        reply_statuses: webhook.replies.as_ref().map(|replies| replies.statuses.clone()).unwrap_or_default(),
        warning: webhook.replies.as_ref().and_then(|replies| {
            engine.image().reply_cycle_warning(&[&webhook.topic], [replies.topic.clone()].into_iter().collect_tree())
        }),
        header_names: webhook.headers.keys().cloned().collect(),
        secret: None,
        last_error: None,
    }
}

/// The error does not quote the text, which may have a token.
pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let url =
        Url::parse(text).map_err(|error| format!("expected a URL such as https://example.com/orders: {error}"))?;
    if !matches!(url.scheme(), "http" | "https") {
        Err("expected a URL that begins with https:// or http://".to_owned())
    } else if !url.username().is_empty() || url.password().is_some() {
        Err("a URL must have no credentials; put them into headers, as Authorization".to_owned())
    } else if url.as_str().len() > WEBHOOK_TEXT_BYTES_MAX {
        Err(format!("a URL has at most {WEBHOOK_TEXT_BYTES_MAX} bytes"))
    } else {
        Ok(url)
    }
}

/// Parses the stored URL again, because earlier releases percent-encoded fewer characters.
fn has_url(webhook: &WebhookImage, url: &Url) -> bool {
    Url::parse(webhook.url.expose()).is_ok_and(|stored| stored == *url)
}

/// The scheme, the host and the port of a URL, which messages may show.
pub(crate) fn origin_of(url: &str) -> String {
    Url::parse(url).map(|url| url.origin().ascii_serialization()).unwrap_or_default()
}

/// The error quotes no value, and no invalid name: that may be a whole header.
pub(crate) fn to_header_map(headers: &BTreeMap<String, Secret>) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        let name =
            HeaderName::try_from(name).map_err(|_| "expected names such as X-Api-Key, without a colon or a space")?;
        let Ok(mut value) = HeaderValue::from_bytes(value.expose().as_bytes()) else {
            return Err(format!("the value of {name} has a control character; remove it"));
        };
        value.set_sensitive(true);
        if OWN_HEADERS.contains(&name.as_str()) {
            return Err(format!("the header {name} belongs to the sender; remove it"));
        }
        if map.insert(&name, value).is_some() {
            return Err(format!("the header {name} occurs twice"));
        }
    }
    Ok(map)
}

/// `source` is the topic of the queue.
fn replies(document: &PutWebhook, source: &TopicName) -> Result<Option<WebhookReplies>, String> {
    let with_record = document.reply_with_record;
    let Some(name) = &document.reply_topic else {
        return if with_record { Err("reply_with_record needs a topic; name one".to_owned()) } else { Ok(None) };
    };
    let topic = TopicName::new(name).map_err(|error| error.to_string())?;
    if topic.is_internal() {
        Err(format!("{topic} is the broker's own topic; choose another one"))
    } else if topic == *source {
        Err(format!(
            "the queue reads {topic}, so the webhook would send its own replies again and again; choose another topic"
        ))
    } else {
        Ok(Some(WebhookReplies { topic, with_record, statuses: document.reply_statuses.clone() }))
    }
}

/// 408 and 429 ask for a retry, and are no answer about the record.
fn statuses_error(document: &PutWebhook) -> Option<String> {
    let statuses = &document.reply_statuses;
    if document.reply_topic.is_none() && !statuses.is_empty() {
        return Some("reply_statuses needs a reply_topic; name one".to_owned());
    }
    let mut seen = BTreeSet::new();
    let wrong = statuses
        .iter()
        .find(|&&status| !(400..500).contains(&status) || [408, 429].contains(&status) || !seen.insert(status))?;
    Some(format!("invalid status {wrong}: expected each of 400 to 499 at most once, except 408 and 429"))
}

/// No user can read the stored headers, so a document without any keeps them. They never go to another server, which
/// could show them. A response can show them too, or what they give access to. So only a user who knows them chooses
/// which responses are stored, and where.
fn headers(document: &PutWebhook, old: Option<&WebhookImage>) -> Result<BTreeMap<String, Secret>, String> {
    let Some(given) = &document.headers else {
        return match old.filter(|old| !old.headers.is_empty()) {
            None => Ok(BTreeMap::new()),
            Some(old) if origin_of(old.url.expose()) != origin_of(&document.url) => {
                Err("the stored headers are for another server; give them again, or {} to remove them".to_owned())
            }
            Some(old) if stores_other_responses(document, old) => {
                Err("the replies have a new URL, topic or status; give the headers again, or {} to remove them"
                    .to_owned())
            }
            Some(old) => Ok(old.headers.clone()),
        };
    };
    if given.iter().map(|(name, SecretText(value))| name.len() + value.len()).sum::<usize>() > WEBHOOK_TEXT_BYTES_MAX {
        return Err(format!("all headers together have at most {WEBHOOK_TEXT_BYTES_MAX} bytes"));
    }
    let headers =
        given.iter().map(|(name, SecretText(value))| (name.clone(), Secret::new(value.clone()))).collect_tree();
    to_header_map(&headers).map(|_| headers)
}

fn stores_other_responses(document: &PutWebhook, old: &WebhookImage) -> bool {
    let Some(topic) = &document.reply_topic else { return false };
    let is_same_url = parse_url(&document.url).is_ok_and(|url| has_url(old, &url));
    !is_same_url
        || old.replies.as_ref().is_none_or(|replies| {
            replies.topic.as_str() != topic
                || document.reply_statuses.iter().any(|status| !replies.statuses.contains(status))
        })
}

fn range_error<T: PartialOrd + Display>(value: T, allowed: &RangeInclusive<T>) -> Option<String> {
    let is_allowed = allowed.contains(&value);
    (!is_allowed).then(|| format!("invalid value {value}: expected {} to {}", allowed.start(), allowed.end()))
}

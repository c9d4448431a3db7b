//! The webhook of a queue as the metadata store it. Not here: how it is checked and run (`levada_webhooks`), and the
//! queue itself, which its coordinator stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::Secret;
use levada_model::{GroupName, ModuleRef, Principal, Timestamp, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, ProcessorStep, Refusal};

/// A webhook in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookImage {
    /// The user who has chosen its URL; it reads with this user's permissions.
    pub owner: Principal,
    /// The topic of its queue.
    pub topic: TopicName,
    /// The URL to which the records are posted. Many services have a token in their URLs.
    pub url: Secret,
    /// The maximum number of concurrent requests.
    pub concurrency: u32,
    /// How long a request may take, in milliseconds.
    pub timeout_ms: u64,
    /// The steps, in the order in which records pass them.
    pub steps: Vec<ProcessorStep>,
    /// The steps as the user wrote them, JSON text.
    pub steps_text: String,
    /// What a request contains.
    pub body: WebhookBody,
    /// Further headers of each request, by their names in lower case.
    pub headers: BTreeMap<String, Secret>,
    /// The secret that signs each request.
    pub secret: Secret,
    /// The secret before the last change, and the time until which it signs too.
    pub old_secret: Option<(Secret, Timestamp)>,
    /// Where the webhook stores the responses, from feature level 15 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replies: Option<WebhookReplies>,
}

/// How a webhook stores the responses of its server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookReplies {
    /// The topic that gets a reply for each response.
    pub topic: TopicName,
    /// Whether a reply also has the record.
    pub with_record: bool,
    /// The statuses besides 2xx that are replies, and no failures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statuses: Vec<u16>,
}

/// What the request of a webhook contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WebhookBody {
    /// The value of the record.
    Value,
    /// The whole record as JSON.
    Record,
}

impl WebhookImage {
    /// The modules of its steps, each with its config.
    pub fn modules(&self) -> impl Iterator<Item = (&ModuleRef, &str)> {
        self.steps.iter().filter_map(ProcessorStep::module)
    }
}

impl Image {
    pub(crate) fn put_webhook(&mut self, queue: &GroupName, webhook: &Arc<WebhookImage>) -> Result<Applied, Refusal> {
        if let Some((module, _)) = webhook.modules().find(|(module, _)| !self.has_module(module)) {
            return Err(Refusal::MissingStepModule(module.clone()));
        }
        self.webhooks.insert(queue.clone(), webhook.clone());
        Ok(Applied::Done)
    }
}

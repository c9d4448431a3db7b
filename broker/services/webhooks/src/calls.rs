//! The calls of clients: store, describe and delete the webhook of a queue. Each checks its permissions.

use std::sync::Arc;
use std::time::Duration;

use levada_api::{PutWebhook, SecretText, Webhook, WebhookFailure};
use levada_engine::QueueError;
use levada_metadata::{Command, Image, WebhookImage, WebhookReplies};
use levada_model::limits::WEBHOOKS_MAX;
use levada_model::{GroupName, Operation, Principal, Resource, ShareUse, TopicName, check_share};
use levada_processors::{ProcessorError, RecordSteps};
use levada_threads::boxed;

use crate::addresses::Responses;
use crate::client::check_url;
use crate::document::{describe, origin_of, to_image};
use crate::error::WebhookError;
use crate::permissions::{check_owner, check_permissions};
use crate::service::{ReadWebhookError, WebhookService};

/// How long a description waits for the node of the sender.
const ASK_WAIT: Duration = Duration::from_secs(5);

impl WebhookService {
    /// Creates the webhook of a queue, or replaces it. Returns it, and whether it is new. The result has the secret
    /// only if this call has generated it.
    ///
    /// # Errors
    /// Without Alter on the queue, or if the caller or the owner may not read the queue, its topic or a module, or
    /// write the replies. When the document is wrong, or its address is not allowed.
    #[boxed]
    pub async fn put_webhook(
        &self,
        who: &Principal,
        queue: &GroupName,
        document: PutWebhook,
    ) -> Result<(Webhook, bool), WebhookError> {
        let engine = &self.senders.engine;
        engine.access().authorize(who, Operation::Alter, Resource::Group(queue))?;
        engine.catch_up().await.map_err(ProcessorError::from)?;
        loop {
            let topic = self.topic_of(queue).await?;
            let image = engine.image();
            let old = image.webhooks.get(queue);
            let (webhook, url) =
                to_image(&document, old.map(|old| &**old), (who.without_login(), topic), engine.now())?;
            check_permissions(queue, &webhook, &|operation, resource| {
                engine.access().authorize(who, operation, resource)
            })?;
            check_owner(engine, queue, &webhook).map_err(|reason| WebhookError::field("", reason))?;
            let responses = Responses::of(&webhook);
            check_url(&self.senders.allowed.list(responses), responses, &url)
                .map_err(WebhookError::AddressNotAllowed)?;
            if let Some(WebhookReplies { topic, .. }) = &webhook.replies {
                if !image.topics.contains_key(topic) {
                    return Err(WebhookError::field(
                        "/reply_topic",
                        format!("there is no topic {topic}; create it first"),
                    ));
                }
                image.check_unmirrored(topic).map_err(|refusal| WebhookError::field("/reply_topic", refusal))?;
            }
            check_count(&image, who, queue)?;
            let modules = RecordSteps::check(engine, who, &webhook.topic, &webhook.steps, &webhook.steps_text).await?;
            let webhook = Arc::new(webhook);
            let command = Command::PutWebhook { queue: queue.clone(), webhook: webhook.clone() };
            let change = engine
                .propose_if(who, command, &|newest| {
                    newest.webhooks.get(queue) == old
                        && check_count(newest, who, queue).is_ok()
                        && engine.are_modules_active(&modules)
                })
                .await?;
            if change.is_some() {
                let is_generated = old.is_none() && document.secret.is_none();
                let secret = is_generated.then(|| SecretText(webhook.secret.expose().to_owned()));
                return Ok((Webhook { secret, ..describe(engine, queue, &webhook) }, old.is_none()));
            }
        }
    }

    /// The webhook of a queue, with the last error of its sender. The path of a URL may have a token, so only a
    /// principal with Alter on the queue sees it.
    ///
    /// # Errors
    /// Without Describe on the queue, or if it has no webhook.
    #[boxed]
    pub async fn webhook(&self, who: &Principal, queue: &GroupName) -> Result<Webhook, WebhookError> {
        let engine = &self.senders.engine;
        engine.access().authorize(who, Operation::Describe, Resource::Group(queue))?;
        // Without a quorum, it shows what this node knows.
        let _ = engine.catch_up().await;
        let stored = self.stored(who, queue).await?;
        let mut webhook = Webhook { last_error: self.last_error(queue).await, ..describe(engine, queue, &stored) };
        if engine.check_access(who, Operation::Alter, Resource::Group(queue)).is_err() {
            webhook.url = format!("{}/…", origin_of(&webhook.url));
        }
        // A reason may name the topic, which the description of the queue hides from this principal.
        if let Some(error) = &mut webhook.last_error
            && engine.check_access(who, Operation::Describe, Resource::Topic(&stored.topic)).is_err()
        {
            "to see the reason, you need describe on the topic of the queue".clone_into(&mut error.reason);
        }
        Ok(webhook)
    }

    /// Deletes the webhook of a queue. Its open requests continue.
    ///
    /// # Errors
    /// Without Alter on the queue, or if it has no webhook.
    #[boxed]
    pub async fn delete_webhook(&self, who: &Principal, queue: &GroupName) -> Result<(), WebhookError> {
        let engine = &self.senders.engine;
        engine.access().authorize(who, Operation::Alter, Resource::Group(queue))?;
        engine.catch_up().await.map_err(ProcessorError::from)?;
        self.stored(who, queue).await?;
        let command = Command::DeleteWebhook { queue: queue.clone() };
        let change = engine.propose_if(who, command, &|image| image.webhooks.contains_key(queue)).await?;
        change.map(drop).ok_or_else(|| WebhookError::NotFound(queue.clone()))
    }

    async fn stored(&self, who: &Principal, queue: &GroupName) -> Result<Arc<WebhookImage>, WebhookError> {
        let engine = &self.senders.engine;
        if let Some(webhook) = engine.image().webhooks.get(queue) {
            return Ok(webhook.clone());
        }
        // The queue itself may be missing.
        engine.queues().describe(who, queue).await?;
        Err(WebhookError::NotFound(queue.clone()))
    }

    /// Returns a queue's topic. It asks as the broker, because a description omits topics that its caller may not see.
    async fn topic_of(&self, queue: &GroupName) -> Result<TopicName, QueueError> {
        let topic = self.senders.engine.queues().describe(&Principal::broker(), queue).await?.topic;
        topic.and_then(|topic| TopicName::new(&topic).ok()).ok_or_else(|| {
            QueueError::Conflict(format!("only Kafka clients use queue {queue}; give it a topic with a PUT first"))
        })
    }

    /// Returns the sender's last error. If no sender answers, that is the error.
    async fn last_error(&self, queue: &GroupName) -> Option<WebhookFailure> {
        let engine = &self.senders.engine;
        let reason = match engine.queue_coordinator(queue) {
            Some(node) if node == engine.node() => return self.last_error_here(queue),
            Some(node) => match engine.ask(node, &ReadWebhookError(queue.clone()), ASK_WAIT).await {
                Ok(error) => return error,
                Err(error) => format!("node {node}, which runs its sender, does not answer: {error}"),
            },
            None => "no node runs its sender, because the queue has no coordinator".to_owned(),
        };
        Some(WebhookFailure { at: engine.now().0, reason, failures_in_a_row: 1 })
    }
}

/// Checks that the queue can have a webhook of this principal.
fn check_count(image: &Image, who: &Principal, queue: &GroupName) -> Result<(), WebhookError> {
    if image.webhooks.contains_key(queue) {
        return Ok(());
    }
    let all = image.webhooks.len();
    if all >= WEBHOOKS_MAX {
        return Err(WebhookError::TooMany(format!("there are {WEBHOOKS_MAX} webhooks already; delete one")));
    }
    let own = image.webhooks.values().filter(|webhook| webhook.owner == *who).count();
    check_share(who, "webhooks", WEBHOOKS_MAX, ShareUse { all, own, new: 1 })
        .map_err(|used| WebhookError::TooMany(format!("{used}: delete one of its own")))
}

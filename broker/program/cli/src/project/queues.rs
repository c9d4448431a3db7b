//! The queues of a project and their webhooks: `[queues.NAME]` and `[webhooks.QUEUE]`.

use std::collections::{BTreeMap, BTreeSet};

use levada_api::strict::pointer_token;
use levada_api::{ChangeAction, PlannedChange, PutQueue, PutWebhook, Queue, SqlPlan, Webhook};
use levada_client::Client;
use levada_model::json::to_tree;
use levada_model::limits::{WEBHOOK_CONCURRENCY_DEFAULT, WEBHOOK_TIMEOUT_MS_DEFAULT};
use levada_model::{CollectTree, DefinitionKind, GroupName, QueueConfig, TopicName, ordered};
use levada_webhooks::{WebhookError, check_document};
use serde_json::json;

use super::manifest::Entry;
use super::new_folder::{NewFolder, variable};
use super::plan::{Context, Plan};
use super::topics::setting_error;
use crate::output::{note, plain};

/// The placeholder that `--check` uses for a URL that it cannot read.
const UNKNOWN_URL: &str = "https://unknown.invalid/";

pub(super) async fn plan<'a>(context: &Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let Context { client, manifest, .. } = *context;
    let queues = client.queues().await?;
    for entry in manifest.entries("queues") {
        context.check_topic(sql, &entry, "/topic")?;
        let old = queues.iter().find(|queue| queue.name == entry.name);
        plan_queue(client, entry, old, plan)?;
    }
    for entry in manifest.entries("webhooks") {
        let queue = queues.iter().find(|queue| queue.name == entry.name);
        let planned = manifest.entries("queues").into_iter().find(|queue| queue.name == entry.name);
        let topic = planned.map(|queue| plain(&queue.members["topic"])).or_else(|| queue?.topic.clone());
        let topic = entry.at("", topic.ok_or(format!("there is no such queue: add [queues.{:?}]", entry.name)))?;
        let old =
            if queue.is_some_and(|queue| queue.has_webhook) { Some(client.webhook(entry.name).await?) } else { None };
        context.check_topic(sql, &entry, "/reply_topic")?;
        plan_webhook(context, entry, TopicName::new(&topic)?, old, plan)?;
    }
    for Queue { name, topic, has_webhook, .. } in queues {
        // Kafka's clients create the queues without a topic.
        if topic.is_none() || manifest.has("webhooks", &name) {
            continue;
        }
        let queue = name.clone();
        plan.add_surplus(context.fate_of(sql, "queues", &name), "queue", &name, async move {
            client.delete_queue(&queue).await
        });
        if has_webhook {
            let fate = context.fate_of(sql, "webhooks", &name);
            plan.add_surplus(fate, "webhook", &name.clone(), async move { client.delete_webhook(&name).await });
        }
    }
    Ok(())
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Queue { name, topic, mut config, has_webhook, .. } in client.queues().await? {
        let Some(topic) = topic else { continue };
        if folder.takes(DefinitionKind::Queue, &name) {
            let defaults = QueueConfig::for_topic(&TopicName::new(&topic)?, BTreeMap::new());
            let defaults = defaults.map(|config| config.effective()).unwrap_or_default();
            config.retain(|setting, value| defaults.get(setting) != Some(value));
            folder.add_entry("queues", Some(&name), &json!({ "topic": topic, "config": config }));
        }
        if has_webhook && folder.takes(DefinitionKind::Webhook, &name) {
            let webhook = client.webhook(&name).await?;
            let mut members = to_tree(&request_of(&webhook))?;
            members["url"] = variable(&format!("WEBHOOK_{name}_URL"));
            let mut variables = vec![plain(&members["url"]["env"])];
            for header in &webhook.header_names {
                members["headers"][header] = variable(&format!("WEBHOOK_{name}_HEADER_{header}"));
                variables.push(plain(&members["headers"][header]["env"]));
            }
            note(format!(
                "[webhooks.{name}] needs {}; for another broker, also give it a secret",
                variables.join(", ")
            ));
            folder.add_entry("webhooks", Some(&name), &members);
        }
    }
    Ok(())
}

fn plan_queue<'a>(
    client: &'a Client,
    entry: Entry<'a>,
    old: Option<&Queue>,
    plan: &mut Plan<'a>,
) -> anyhow::Result<()> {
    entry.at("", GroupName::new(entry.name))?;
    let put: PutQueue = entry.parse()?;
    if let Some(topic) = old.and_then(|old| old.topic.as_ref()).filter(|topic| **topic != put.topic) {
        return Err(entry.error("/topic", format_args!("the queue keeps its topic {topic}: give it another name")));
    }
    let config = QueueConfig::for_topic(&entry.at("/topic", TopicName::new(&put.topic))?, put.config.clone());
    let config = config.map_err(|error| setting_error(&entry, &error))?.effective();
    let stored = old.filter(|old| old.topic.is_some()).map(|old| json!(old.config));
    let mut change = PlannedChange::between("queue", entry.name, stored.as_ref(), &json!(config));
    // After a restore, a queue delivers finished records again. So only a user resumes it.
    if old.is_some_and(|old| old.paused) {
        change.notes.push(format!("it is paused, and stays so: use `levada queue resume {}`", entry.name));
    }
    plan.add(change, async move { entry.send(client.put_queue(entry.name, &put)).await.map(drop) });
    Ok(())
}

fn plan_webhook<'a>(
    context: &Context<'a>,
    mut entry: Entry<'a>,
    topic: TopicName,
    old: Option<Webhook>,
    plan: &mut Plan<'a>,
) -> anyhow::Result<()> {
    let mut put = read_webhook(context, &mut entry, old.as_ref())?;
    let url = check_document(&put, topic).map_err(|error| match &error {
        WebhookError::Document(fields) if !fields.is_empty() => entry.error(&fields[0].0, &fields[0].1),
        _ => entry.error("", &error),
    })?;
    // Without the member, the broker would keep the stored headers.
    let headers = put.headers.get_or_insert_default();
    let has_headers = !headers.is_empty();
    let mut names: Vec<_> = headers.keys().map(|name| name.to_lowercase()).collect();
    ordered::sort(&mut names);
    let mut new = to_tree(&PutWebhook {
        url,
        concurrency: put.concurrency.or(Some(WEBHOOK_CONCURRENCY_DEFAULT)),
        timeout_ms: put.timeout_ms.or(Some(WEBHOOK_TIMEOUT_MS_DEFAULT)),
        headers: None,
        secret: None,
        ..put.clone()
    })?;
    new["headers"] = json!(names);
    let mut stored = None;
    if let Some(old) = &old {
        let names: BTreeSet<_> = old.header_names.iter().map(|name| name.to_lowercase()).collect_tree();
        stored.insert(to_tree(&request_of(old))?)["headers"] = json!(names);
    }
    let mut change = PlannedChange::between("webhook", entry.name, stored.as_ref(), &new);
    if old.is_none() && put.secret.is_none() {
        change.notes.push("its secret is random, and is not printed: to check signatures, give it a secret".to_owned());
    }
    // No response shows secrets, so each run sends them.
    if change.action != ChangeAction::Keep || put.secret.is_some() || has_headers {
        let client = context.client;
        plan.add_work(async move { entry.send(client.put_webhook(entry.name, &put)).await.map(drop) });
    }
    plan.changes.push(change);
    Ok(())
}

fn read_webhook(context: &Context<'_>, entry: &mut Entry<'_>, old: Option<&Webhook>) -> anyhow::Result<PutWebhook> {
    entry.resolve_json("steps")?;
    entry.resolve_secret("/secret", context.needs_secrets)?;
    if entry.members["url"].is_object() {
        entry.resolve_secret("/url", context.needs_secrets)?;
        if entry.members["url"].is_null() {
            entry.members["url"] = old.map_or(UNKNOWN_URL, |old| &old.url).into();
        }
    }
    for (name, value) in entry.members["headers"].as_object().cloned().unwrap_or_default() {
        if value.is_object() || name.eq_ignore_ascii_case("authorization") {
            entry.resolve_secret(&format!("/headers/{}", pointer_token(&name)), context.needs_secrets)?;
        }
        if entry.members["headers"][&name].is_null() {
            entry.members["headers"][&name] = "".into();
        }
    }
    let put = entry.parse_with(PutWebhook::from_body)?;
    for index in 0..put.steps.len() {
        context.check_module(entry, &format!("/steps/{index}/transform/module"))?;
    }
    Ok(put)
}

/// The document that makes a webhook again, without its secret and its headers.
fn request_of(webhook: &Webhook) -> PutWebhook {
    PutWebhook {
        url: webhook.url.clone(),
        concurrency: Some(webhook.concurrency),
        timeout_ms: Some(webhook.timeout_ms),
        steps: webhook.steps.clone(),
        body: webhook.body,
        reply_topic: webhook.reply_topic.clone(),
        reply_with_record: webhook.reply_with_record,
        reply_statuses: webhook.reply_statuses.clone(),
        headers: None,
        secret: None,
    }
}

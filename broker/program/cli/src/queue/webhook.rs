//! `levada queue webhook`: sets, shows and deletes the webhook of a queue. No error repeats a secret or the value of a
//! header.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use levada_api::{ErrorCode, ProcessorStep, PutWebhook, SecretText, Webhook, WebhookBodyWord, WebhookFailure};
use levada_client::Client;
use serde_json::json;

use super::{Delete, QueueName};
use crate::connection::secret_argument;
use crate::failure::Usage;
use crate::input::json_argument;
use crate::output::{Printer, note, plain, table, time_text};
use crate::units::milliseconds;

#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Create or change a queue's webhook. The broker must allow the URL with --webhook-allow, or with
    /// --webhook-reply-allow if the webhook has a reply topic.
    Set(Set),
    /// Show a webhook and its last failure.
    Show(QueueName),
    /// Delete a webhook and its secret. The queue is kept.
    Delete(Delete),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada queue webhook set mailer https://mail.example/jobs
  levada queue webhook set mailer https://mail.example/jobs --secret @secret.txt --header Authorization=env:MAIL_LOGIN

Other users of this machine can see a command's arguments, so pass a secret as @FILE or env:VARIABLE.

An existing webhook keeps each setting that you omit. --steps [] removes its steps. If you change the URL to another \
server, pass the headers again, or --no-headers. If the webhook stores replies, the same applies to every change of \
the URL, the reply topic or the reply statuses.")]
pub(crate) struct Set {
    /// Name of the queue.
    name: String,
    /// The URL that receives a POST for each record.
    #[arg(value_name = "URL")]
    endpoint: String,
    /// Maximum number of concurrent requests. [default: 8]
    #[arg(long, value_name = "REQUESTS")]
    concurrency: Option<u32>,
    /// The timeout of a request, in milliseconds or with a unit such as `30s`. [default: 15000]
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    timeout_ms: Option<u64>,
    /// The body of each request. [default: value]
    #[arg(long, value_enum)]
    body: Option<Body>,
    /// Processor steps to run before each request, as a JSON array or `@FILE`.
    #[arg(long, value_name = "JSON", value_parser = json_argument::<Box<[ProcessorStep]>>)]
    steps: Option<Box<[ProcessorStep]>>,
    /// A topic that receives the status and body of each successful response, under the record's key.
    #[arg(long, value_name = "TOPIC")]
    reply_topic: Option<String>,
    /// Whether each reply also contains the record. [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    reply_with_record: Option<bool>,
    /// Statuses from 400 to 499 whose responses also count as replies, such as `404,422`. Without a value, the list is
    /// cleared.
    #[arg(long, value_name = "STATUSES", num_args = 0..=1, value_delimiter = ',')]
    reply_statuses: Option<Vec<u16>>,
    /// Stop storing replies.
    #[arg(long, conflicts_with_all = ["reply_topic", "reply_with_record", "reply_statuses"])]
    no_replies: bool,
    /// An additional header for each request. The value can be `@FILE` or `env:VARIABLE`. Can be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Remove the webhook's existing headers.
    #[arg(long, conflicts_with = "header")]
    no_headers: bool,
    /// The signing key, as `whsec_` followed by Base64, or as `@FILE` or `env:VARIABLE`. Without this flag, a new
    /// webhook gets a random key, which the command prints.
    #[arg(long)]
    secret: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Body {
    /// The bytes of the record's value.
    Value,
    /// The record as JSON, with its key and headers.
    Record,
}

pub(super) async fn run(command: WebhookCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    match command {
        WebhookCommand::Set(set) => {
            let before = match client.webhook(&set.name).await {
                Err(error) if error.has_code(ErrorCode::WebhookNotFound) => None,
                found => Some(found?),
            };
            let webhook = client.put_webhook(&set.name, &set.request(before.as_ref())?).await?;
            printer.result(&webhook, describe(&webhook))?;
            if webhook.secret.is_some() {
                note("store the secret now; the broker never shows it again");
            }
        }
        WebhookCommand::Show(QueueName { name }) => {
            let webhook = client.webhook(&name).await?;
            printer.result(&webhook, describe(&webhook))?;
        }
        WebhookCommand::Delete(Delete { name, confirmation }) => {
            let text = format!("Delete the webhook of queue {name}, with its secret and its headers?");
            confirmation.required()?.ask_text(text).await?;
            client.delete_webhook(&name).await?;
            printer.result(&json!({ "deleted": name }), format!("deleted the webhook of queue {name}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Set {
    /// The broker keeps only the secret and the headers, so the request repeats the other settings of `before`.
    fn request(&self, before: Option<&Webhook>) -> Result<PutWebhook, Usage> {
        let mut headers = BTreeMap::new();
        for header in &self.header {
            // Users of curl write a colon.
            let Some((name, value)) = header.split_once(['=', ':']) else {
                return Err(Usage("invalid value for --header: expected NAME=VALUE".to_owned()));
            };
            if headers.insert(name.to_owned(), secret_argument("--header", value.trim())?).is_some() {
                return Err(Usage(format!("--header names {name} twice; give each header once")));
            }
        }
        let kept = before.cloned().unwrap_or_default();
        let kept_replies = if self.no_replies { Webhook::default() } else { kept.clone() };
        Ok(PutWebhook {
            url: self.endpoint.clone(),
            concurrency: self.concurrency.or(before.map(|webhook| webhook.concurrency)),
            timeout_ms: self.timeout_ms.or(before.map(|webhook| webhook.timeout_ms)),
            steps: self.steps.clone().map_or(kept.steps, Vec::from),
            body: match self.body {
                Some(Body::Value) => WebhookBodyWord::Value,
                Some(Body::Record) => WebhookBodyWord::Record,
                None => kept.body,
            },
            reply_topic: self.reply_topic.clone().or(kept_replies.reply_topic),
            reply_with_record: self.reply_with_record.unwrap_or(kept_replies.reply_with_record),
            reply_statuses: self.reply_statuses.clone().unwrap_or(kept_replies.reply_statuses),
            headers: if headers.is_empty() && !self.no_headers { None } else { Some(headers) },
            secret: self.secret.as_deref().map(|secret| secret_argument("--secret", secret)).transpose()?,
        })
    }
}

fn describe(webhook: &Webhook) -> String {
    let mut rows = vec![
        ("url", webhook.url.clone()),
        ("owner", webhook.owner.clone()),
        ("concurrency", webhook.concurrency.to_string()),
        ("timeout", format!("{} ms", webhook.timeout_ms)),
        ("body", plain(&json!(webhook.body))),
        ("steps", webhook.steps.len().to_string()),
        ("headers", if webhook.header_names.is_empty() { "none" } else { "set" }.to_owned()),
    ];
    if let Some(topic) = &webhook.reply_topic {
        let content = if webhook.reply_with_record { ", with the record" } else { "" };
        rows.push(("reply topic", format!("{topic}{content}")));
    }
    if !webhook.reply_statuses.is_empty() {
        let statuses: Vec<_> = webhook.reply_statuses.iter().map(u16::to_string).collect();
        rows.push(("reply statuses", statuses.join(", ")));
    }
    rows.extend(webhook.warning.clone().map(|warning| ("warning", warning)));
    if let Some(WebhookFailure { at, reason, failures_in_a_row }) = &webhook.last_error {
        rows.push(("last error", format!("{}: {reason}", time_text(*at))));
        rows.push(("failures in a row", failures_in_a_row.to_string()));
    }
    if let Some(SecretText(secret)) = &webhook.secret {
        rows.push(("secret", secret.clone()));
    }
    table(["FIELD", "VALUE"], rows.into_iter().map(|(field, value)| [field.to_owned(), value]))
}

//! `levada queue`: creates, lists, describes, changes, pauses, resets and deletes queues. Not here: the commands of a
//! worker (`worker.rs`), and those for webhooks (`webhook.rs`).

mod webhook;
mod worker;

use std::process::ExitCode;

use anyhow::bail;
use clap::{ArgGroup, Args, Subcommand};
use levada_api::{ErrorCode, GroupStart, PutQueue, Queue};
use levada_client::Client;
use levada_model::json::read_tree;
use levada_model::{CollectTree, Principal, QueueConfig};
use serde_json::{Value, json};

use crate::confirmation::{Confirmation, Question};
use crate::failure::Usage;
use crate::input::start;
use crate::output::{Printer, counted, one_line, plain, table, time_text};
use crate::settings;

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Create a work queue on a topic.
    Create(Create),
    /// List all queues.
    List,
    /// Show a queue's counters, partitions and settings.
    Describe(QueueName),
    /// Change the settings of a queue.
    Alter(Alter),
    #[command(flatten)]
    Worker(worker::WorkerCommand),
    /// Pause a queue's deliveries. Workers can still acknowledge the records that they hold.
    Pause(QueueName),
    /// Resume a paused queue.
    Resume(QueueName),
    /// Move a queue to another position, and discard its locks, delays and delivery counts.
    Reset {
        /// Name of the queue.
        name: String,
        /// The new position: `earliest`, `latest`, a date, `time:MS` (milliseconds since 1970) or `time:-2h` (two hours
        /// ago).
        #[arg(long, value_parser = start)]
        to: GroupStart,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a queue. The queue's topic and dead letters are kept.
    Delete(Delete),
    /// Manage the webhook with which the broker posts a queue's records to a URL.
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
}

#[derive(Debug, Args)]
pub(crate) struct QueueName {
    /// Name of the queue.
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the new queue.
    name: String,
    /// The topic whose records the queue delivers.
    #[arg(long, short)]
    topic: String,
    /// Where to start: `earliest`, `latest`, a date, `time:MS` (milliseconds since 1970) or `time:-2h` (two hours ago).
    #[arg(long, default_value = "earliest", value_parser = start)]
    from: GroupStart,
    /// A setting, such as `order=key` or `retry.backoff.ms=5s`. Can be repeated. `levada queue describe` lists all
    /// settings.
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, Value)>,
    /// If the queue already exists, leave it unchanged and succeed.
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true).args(["topic", "config", "reset"])))]
pub(crate) struct Alter {
    /// Name of the queue.
    name: String,
    /// For a queue that Kafka clients created: the topic for its HTTP workers and its webhook. The topic cannot be
    /// changed later.
    #[arg(long, short)]
    topic: Option<String>,
    /// A setting to change. Durations and sizes can have a unit, such as `7d` or `64MiB`. Can be repeated.
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, Value)>,
    /// A setting to reset to its default. Can be repeated.
    #[arg(long, value_name = "NAME")]
    reset: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the queue.
    name: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(command: QueueCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        QueueCommand::Create(command) => create(command, client, &mut printer).await?,
        QueueCommand::List => list(&client.queues().await?, &mut printer)?,
        QueueCommand::Describe(QueueName { name }) => describe(&client.queue(&name).await?, &mut printer)?,
        QueueCommand::Alter(command) => alter(command, client, &mut printer).await?,
        QueueCommand::Worker(command) => return worker::run(command, client, &mut printer).await,
        QueueCommand::Pause(QueueName { name }) => {
            printer.result(&client.pause_queue(&name).await?, format!("paused queue {name}"))?;
        }
        QueueCommand::Resume(QueueName { name }) => {
            printer.result(&client.resume_queue(&name).await?, format!("resumed queue {name}"))?;
        }
        QueueCommand::Reset { name, to, confirmation } => {
            let text = format!("Reset queue {name}? The broker forgets its position, locks and delivery counts.");
            confirmation.ask(question(client, &name, text)).await?;
            let queue = client.reset_queue(&name, to).await?;
            printer.result(&queue, partitions(&queue))?;
        }
        QueueCommand::Delete(Delete { name, confirmation }) => {
            let text = format!("Delete queue {name}? The broker forgets which records are finished.");
            confirmation.required()?.ask(question(client, &name, text)).await?;
            client.delete_queue(&name).await?;
            printer.result(&json!({ "deleted": name }), format!("deleted queue {name}"))?;
        }
        QueueCommand::Webhook(command) => return webhook::run(command, client, &mut printer).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(
    Create { name, topic, from, config, if_not_exists }: Create,
    client: &Client,
    printer: &mut Printer,
) -> anyhow::Result<()> {
    // The request would replace the settings of an existing queue. A user who may not describe a queue may not change
    // it either.
    match client.queue(&name).await {
        Ok(queue) if if_not_exists => {
            if let Some(other) = queue.topic.as_ref().filter(|other| **other != topic) {
                bail!("queue {name} exists for the topic {other}; choose another name, or delete it first");
            }
            return Ok(printer.result(&queue, format!("queue {name} exists, and is unchanged"))?);
        }
        Ok(_) => bail!("queue {name} already exists; `levada queue alter` changes its settings"),
        Err(error) if error.has_code(ErrorCode::QueueNotFound) || error.has_code(ErrorCode::Denied) => {}
        Err(error) => return Err(error.into()),
    }
    let put = PutQueue { topic, config: config.into_iter().collect_tree(), start: from };
    let (queue, _) = client.put_queue(&name, &put).await?;
    Ok(printer.result(&queue, format!("created queue {name} for topic {}", put.topic))?)
}

/// The broker replaces all settings, so the request repeats those that stay.
async fn alter(command: Alter, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let Alter { name, topic, config: changed, reset } = command;
    let before = client.queue(&name).await?;
    let Some(topic) = topic.or_else(|| before.topic.clone()) else {
        bail!("only Kafka clients use queue {name}; change it with kafka-configs, or add --topic");
    };
    let mut config = before.config.clone();
    if let Some(unknown) = reset.iter().find(|setting| !config.contains_key(*setting)) {
        bail!(Usage(format!("there is no setting {unknown}; `levada queue describe {name}` lists all settings")));
    }
    config.retain(|setting, _| !reset.contains(setting));
    config.extend(changed);
    let (after, _) = client.put_queue(&name, &PutQueue { topic, config, ..PutQueue::default() }).await?;
    let mut changes = settings::changes(&before.config, &after.config);
    for (field, old, new) in [("topic", &before.topic, &after.topic), ("owner", &before.owner, &after.owner)] {
        if let Some(value) = new
            && old != new
        {
            changes.push(format!("{field}: {}", one_line(value.as_bytes())));
        }
    }
    Ok(printer.result(&after, settings::report(&format!("queue {name}"), &changes))?)
}

/// Adds the unfinished work and the workers of a queue to a question.
async fn question(client: &Client, name: &str, text: String) -> anyhow::Result<Option<Question>> {
    let queue = client.queue(name).await?;
    let mut details = Vec::new();
    if queue.lag > 0 {
        details.push(format!("the queue has up to {}", counted(queue.lag, "unfinished record")));
    }
    if queue.has_webhook {
        details.push("a webhook delivers the queue's records".to_owned());
    }
    if queue.members > 0 {
        details.push(format!("the queue has {}", counted(queue.members.into(), "Kafka member")));
    }
    Ok(Some(Question::new(text, details)))
}

fn list(queues: &[Queue], printer: &mut Printer) -> anyhow::Result<()> {
    if queues.is_empty() {
        return Ok(printer.list(queues, "no queues")?);
    }
    let rows = queues.iter().map(|queue| {
        let [lag, locked, delayed, dead] =
            [queue.lag, queue.locked, queue.delayed, queue.dead_letters].map(|n| n.to_string());
        [queue.name.clone(), queue.topics.join(","), state(queue).to_owned(), lag, locked, delayed, dead]
    });
    Ok(printer.list(queues, table(["QUEUE", "TOPICS", "STATE", "LAG", "LOCKED", "DELAYED", "DEAD LETTERS"], rows))?)
}

fn describe(queue: &Queue, printer: &mut Printer) -> anyhow::Result<()> {
    let Queue { name, lag, locked, delayed, dead_letters, discarded, lost, .. } = queue;
    let mut text = format!("queue {}, {}", one_line(name.as_bytes()), state(queue));
    if queue.members > 0 {
        text += &format!(", {}", counted(queue.members.into(), "Kafka member"));
    }
    if queue.has_webhook {
        text += ", with a webhook";
    }
    if let Some(reason) = &queue.waiting {
        text += &format!("\n{}", one_line(reason.as_bytes()));
    }
    let dead_letters = counted(*dead_letters, "dead letter");
    text += &format!(
        "\nlag {lag} ({locked} locked, {delayed} delayed); {dead_letters}, {discarded} discarded, {lost} lost"
    );
    if let Some(end) = queue.delayed_until {
        text += &format!("\nthe first delayed record waits until {}", time_text(end));
    }
    let setting = QueueConfig::DEAD_LETTER_TOPIC;
    if let Some(owner) = &queue.owner {
        // Without logins, all clients are this one principal.
        if !Principal::named(owner).is_anonymous() {
            text += &format!("\ndead letters are stored for the owner {}", one_line(owner.as_bytes()));
        }
    } else if queue.topic.is_some() && queue.config.get(setting).is_some_and(|topic| topic != "") {
        text += &format!("\nthe queue has no owner for its dead letters; to become the owner, set {setting} again");
    }
    let settings = table(["SETTING", "VALUE"], queue.config.iter().map(|(name, value)| [name.clone(), plain(value)]));
    Ok(printer.result(queue, format!("{text}\n\n{}\n\n{settings}", partitions(queue)))?)
}

fn state(queue: &Queue) -> &'static str {
    match queue {
        Queue { paused: true, .. } => "paused",
        Queue { waiting: Some(_), .. } => "waiting",
        _ => "active",
    }
}

fn partitions(queue: &Queue) -> String {
    let rows = queue.partitions.iter().map(|partition| {
        let [start, next, lag, locked, delayed] =
            [partition.start_offset, partition.next_offset, partition.lag, partition.locked, partition.delayed]
                .map(|number| number.to_string());
        [partition.topic.clone(), partition.partition.to_string(), start, next, lag, locked, delayed]
    });
    table(["TOPIC", "PARTITION", "START", "NEXT", "LAG", "LOCKED", "DELAYED"], rows)
}

/// Parses `NAME=VALUE`. The value is a string unless the setting takes a number or a boolean. A duration can have a
/// unit.
fn setting(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    settings::check_spelling(name, value)?;
    let takes_json = QueueConfig::keys().iter().any(|key| key.name == name && !key.default_value().is_string());
    let json = if takes_json { read_tree(value).ok() } else { None };
    Ok((name.to_owned(), settings::to_stored_form(name, json.unwrap_or_else(|| Value::from(value)))))
}

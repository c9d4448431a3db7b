//! `levada store`: shows the object store, makes and lists backups, and changes its owner. Not here: restores
//! (`restore.rs`, `restore_topic.rs`), and a check (`verify.rs`).

mod restore;
mod restore_topic;
mod verify;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use levada_api::{Backup, BadObject, Store, StoreTotals, StoredBackup};
use levada_client::Client;
use levada_model::StoreId;
use levada_object_store::{StoreOptions, StoreRoot};
use serde_json::json;

use crate::Connection;
use crate::confirmation::{Confirmation, Question};
use crate::failure::Usage;
use crate::output::{Printer, counted, plain, table, time_text};
use crate::units::milliseconds;

/// The maximum number of topics or partitions that a text names, so that the lines above them stay on the screen.
const NAMES_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    /// Show the state of object storage, bad objects, failed uploads, the last backup, and the bytes on local disks and
    /// in object storage.
    Describe,
    /// Check that object storage has every object that the cluster and its newest backup need, and optionally repair
    /// it.
    Verify(verify::VerifyCommand),
    /// Create a backup now. The exit code is 1 if objects that the backup needs are missing or damaged.
    Backup {
        /// How long to wait for uploads, in milliseconds or with a unit, and at most `10m`. The backup lacks the newest
        /// records of partitions that take longer. [default: 30000]
        #[arg(long, value_name = "MS", value_parser = milliseconds)]
        wait_ms: Option<u64>,
    },
    /// List the backups. With --store-url, the command needs no broker.
    Backups(StoreArgs),
    /// Create the first node of a new cluster from a backup. The command needs no broker.
    Restore(restore::RestoreCommand),
    /// Restore one topic from a backup into the running cluster, under its original name or a new name.
    RestoreTopic(restore_topic::RestoreTopicCommand),
    /// Make this cluster the owner of its object storage again, after a restored cluster or a copy of a data directory
    /// has taken it over.
    TakeOver,
    /// Abandon lost object storage, and continue with empty storage at the same URL.
    Forget {
        /// Accept the loss of all backups, the rows of all Iceberg tables, and the records that exist only in object
        /// storage.
        #[arg(long, required = true)]
        accept_loss: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// How a command reaches a store without a broker. The values are texts, because the errors of clap would repeat a key
/// in them.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// The URL of the object storage, as given to `levada serve`. If the broker ran without that option, the URL is
    /// `file://` followed by the path of `store` in its data directory.
    #[arg(long, env = "LEVADA_STORE_URL", hide_env_values = true, value_name = "URL")]
    store_url: Option<String>,
    /// The URL of the S3 server, if it is not AWS. Without this flag, the command uses `AWS_ENDPOINT_URL`.
    #[arg(long, env = "LEVADA_STORE_ENDPOINT", hide_env_values = true, value_name = "URL")]
    store_endpoint: Option<String>,
    /// The region of the bucket. Without this flag, the command uses `AWS_REGION`.
    #[arg(long, env = "LEVADA_STORE_REGION", hide_env_values = true, value_name = "NAME")]
    store_region: Option<String>,
    /// The source of the S3 credentials: `env` or `platform`, as for `levada serve`.
    #[arg(
        long,
        env = "LEVADA_STORE_CREDENTIALS",
        hide_env_values = true,
        value_name = "SOURCE",
        default_value = "env"
    )]
    store_credentials: String,
    /// The store id, if several clusters share the URL. `levada store describe` shows the id.
    #[arg(long, value_name = "ID", requires = "store_url", value_parser = store_id)]
    store_id: Option<StoreId>,
}

impl StoreArgs {
    /// The store; none without a URL.
    fn open(&self) -> Result<Option<StoreRoot>, Usage> {
        let Some(url) = &self.store_url else { return Ok(None) };
        let opened = url.parse().and_then(|url| {
            let endpoint = self.store_endpoint.clone();
            let region = self.store_region.clone();
            let credentials = self.store_credentials.parse()?;
            StoreRoot::open(&StoreOptions { endpoint, region, credentials, ..StoreOptions::new(url) })
        });
        opened.map(Some).map_err(|error| Usage(error.to_string()))
    }
}

pub(crate) async fn run(
    command: StoreCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let store = match command {
        StoreCommand::Describe => connection.client().await?.store().await?,
        StoreCommand::TakeOver => connection.client().await?.take_over_store().await?,
        StoreCommand::Forget { confirmation, .. } => {
            let client = connection.client().await?;
            confirmation.ask(forget_question(&client)).await?;
            client.forget_store().await?
        }
        StoreCommand::Backup { wait_ms } => {
            let client = connection.client().await?;
            let backup = client.create_backup(wait_ms).await?;
            // The backup is made, also if this call fails.
            let without_tier = client.store().await.map(|store| store.topics_without_tier).unwrap_or_default();
            printer.result(&backup, backup_text(&backup, &without_tier))?;
            let is_whole = backup.bad_objects.is_empty() && backup.behind.is_empty();
            return Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        StoreCommand::Verify(command) => return verify::run(command, &connection.client().await?, printer).await,
        StoreCommand::Backups(store) => return list_backups(&store, connection, printer).await,
        StoreCommand::Restore(command) => return restore::run(command, printer).await,
        StoreCommand::RestoreTopic(command) => {
            return restore_topic::run(command, &connection.client().await?, printer).await;
        }
    };
    printer.result(&store, store_text(&store))?;
    Ok(ExitCode::SUCCESS)
}

async fn forget_question(client: &Client) -> anyhow::Result<Option<Question>> {
    let totals = client.store().await?.totals;
    let details = vec![
        format!("tiered storage is on for {}", counted(totals.tiered_topics, "topic")),
        format!("object storage holds {}", counted(totals.tables, "Iceberg table")),
    ];
    let text = "Abandon the object storage, with all backups, all Iceberg rows and the records that only it has?";
    Ok(Some(Question::new(text, details)))
}

async fn list_backups(store: &StoreArgs, connection: &Connection, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let backups = match store.open()? {
        Some(root) => {
            let (_, backups) = levada_backup::list_backups(&root, store.store_id).await?;
            let backups = backups.iter();
            backups
                .map(|backup| StoredBackup { id: backup.id.to_string(), time: backup.time.0, bytes: backup.size_bytes })
                .collect()
        }
        None => connection.client().await?.backups().await?,
    };
    let rows = backups.iter().map(|backup| [backup.id.clone(), time_text(backup.time), backup.bytes.to_string()]);
    let text = if backups.is_empty() { "no backups".to_owned() } else { table(["BACKUP", "TIME", "BYTES"], rows) };
    printer.list(&backups, text)?;
    Ok(ExitCode::SUCCESS)
}

fn store_text(store: &Store) -> String {
    let StoreTotals { tiered_topics, tables, local_bytes, store_bytes, pending_bytes } = store.totals;
    let backup = store.last_backup.as_ref().map(|backup| format!("{} at {}", backup.id, time_text(backup.time)));
    let without_tier = (!store.topics_without_tier.is_empty())
        .then(|| format!("{}; backups lack their records", names(&store.topics_without_tier)));
    let rows = [
        ("id", store.id.clone()),
        ("state", Some(plain(&json!(store.state)).replace('-', " "))),
        ("error", store.error.clone()),
        ("last backup", backup.or_else(|| Some("none".to_owned()))),
        ("last check", store.checked_at.map(time_text)),
        ("last sweep", store.swept_at.map(time_text)),
        ("sweep error", store.sweep_error.clone()),
        ("on the disks", Some(HumanBytes(local_bytes).to_string())),
        ("in object storage", Some(HumanBytes(store_bytes).to_string())),
        ("not uploaded yet", Some(HumanBytes(pending_bytes).to_string())),
        ("tiered topics", Some(tiered_topics.to_string())),
        ("tables", Some(tables.to_string())),
        ("without tiered storage", without_tier),
    ];
    let mut text =
        table(["store", &store.url], rows.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?])));
    if !store.failed_uploads.is_empty() {
        let failed = store.failed_uploads.iter().take(NAMES_MAX);
        let rows = failed.map(|upload| {
            [upload.topic.clone(), upload.partition.to_string(), upload.node.to_string(), upload.error.clone()]
        });
        let failed = table(["TOPIC", "PARTITION", "NODE", "ERROR"], rows);
        text += &format!("\n\nfailed uploads:\n{failed}{}", more_text(store.failed_uploads.len()));
    }
    if !store.bad_objects.is_empty() {
        text += &format!("\n\nbad objects:\n{}", bad_text(&store.bad_objects));
    }
    text
}

fn backup_text(
    Backup { id, time, behind, behind_processors, bad_objects }: &Backup,
    without_tier: &[String],
) -> String {
    let mut text = format!("made backup {id}, with the records of tiered topics up to {}", time_text(*time));
    if !without_tier.is_empty() {
        text +=
            &format!("\nit has no records of these topics, which do not use tiered storage: {}", names(without_tier));
    }
    if !behind.is_empty() {
        let behind: Vec<_> =
            behind.iter().map(|partition| format!("{}:{}", partition.topic, partition.partition)).collect();
        text += &format!(
            "\nit lacks the newest records of these partitions, which were not uploaded in time: {}\n\
             `levada store describe` shows the uploads that fail",
            names(&behind)
        );
    }
    if !behind_processors.is_empty() {
        text += &format!(
            "\nafter a restore, these processors may lack rows or write them twice: {}\n\
             make another backup when all nodes answer and have the same version",
            names(behind_processors)
        );
    }
    if !bad_objects.is_empty() {
        text += &format!("\nit is incomplete, because it needs these bad objects:\n{}", bad_text(bad_objects));
    }
    text
}

fn bad_text(objects: &[BadObject]) -> String {
    let listed = verify::objects_table(&objects[..objects.len().min(NAMES_MAX)]);
    format!("{listed}{}\n{}", more_text(objects.len()), verify::remedy(objects))
}

/// The line after a table that shows only the first of this many rows.
fn more_text(rows: usize) -> String {
    if rows > NAMES_MAX { format!("\nand {} more (see --output json)", rows - NAMES_MAX) } else { String::new() }
}

fn names(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, more @ [_, ..])) => format!("{} and {} more (see --output json)", first.join(", "), more.len()),
        _ => names.join(", "),
    }
}

fn store_id(text: &str) -> Result<StoreId, &'static str> {
    text.trim().parse().map(StoreId).map_err(|_| "expected the id that `levada store describe` shows")
}

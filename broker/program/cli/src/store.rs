//! `levada store`: shows the object store, makes and lists backups, and changes its owner. Not here: restores
//! (`restore.rs`, `restore_topic.rs`), and a check (`verify.rs`).

mod restore;
mod restore_topic;
mod verify;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use levada_api::{Backup, BadObject, Store, StoreState, StoreTotals, StoredBackup};
use levada_model::StoreId;
use levada_object_store::{StoreOptions, StoreRoot};

use crate::Connection;
use crate::failure::Usage;
use crate::output::{Printer, table, time_text};

/// Most topics or partitions that a text names, so that the lines above them stay on the screen.
const NAMES_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    /// Show the state of the store, its bad objects and failed uploads, the last backup, and the bytes on the disks and
    /// in the store.
    Describe,
    /// Check that the store has all objects that the cluster and its newest backup need, and repair it.
    Verify(verify::VerifyCommand),
    /// Make a backup now. The exit code is 1 if objects that it needs are missing or damaged.
    Backup {
        /// How long to wait for uploads, at most 600000. The backup lacks the newest records of slower partitions.
        /// [default: 30000]
        #[arg(long, value_name = "MS")]
        wait_ms: Option<u64>,
    },
    /// List the backups. With --store-url this needs no broker.
    Backups(StoreArgs),
    /// Build the first node of a new cluster from a backup. This needs no broker.
    Restore(restore::RestoreCommand),
    /// Restore one topic from a backup into the running cluster, under its own or another name.
    RestoreTopic(restore_topic::RestoreTopicCommand),
    /// Make this cluster the owner of its store again, after a restore or a copy of a data directory has taken it over.
    TakeOver,
    /// Give up a lost store, and continue with an empty one at the same URL.
    Forget {
        /// Confirm that the records that only the store has, all backups and the rows of all tables are lost.
        #[arg(long, required = true)]
        accept_loss: bool,
    },
}

/// How a command reaches a store without a broker. The values are texts, because the errors of clap would repeat a key
/// in them.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// The store, as `levada serve` got it. Without that option it was `file://` and the folder `store` of the data
    /// directory.
    #[arg(long, env = "LEVADA_STORE_URL", hide_env_values = true, value_name = "URL")]
    store_url: Option<String>,
    /// The address of the S3 server, if it is not AWS. Without it, `AWS_ENDPOINT_URL` counts.
    #[arg(long, env = "LEVADA_STORE_ENDPOINT", hide_env_values = true, value_name = "URL")]
    store_endpoint: Option<String>,
    /// The region of the bucket. Without it, `AWS_REGION` counts.
    #[arg(long, env = "LEVADA_STORE_REGION", hide_env_values = true, value_name = "NAME")]
    store_region: Option<String>,
    /// The source of the keys for S3, `env` or `platform`, as for `levada serve`.
    #[arg(
        long,
        env = "LEVADA_STORE_CREDENTIALS",
        hide_env_values = true,
        value_name = "SOURCE",
        default_value = "env"
    )]
    store_credentials: String,
    /// The id of the store, if several clusters use the URL. `levada store describe` shows it.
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
        StoreCommand::Forget { .. } => connection.client().await?.forget_store().await?,
        StoreCommand::Backup { wait_ms } => {
            let client = connection.client().await?;
            let backup = client.create_backup(wait_ms).await?;
            // The backup is made, also if this call fails.
            let without_tier = client.store().await.map(|store| store.topics_without_tier).unwrap_or_default();
            printer.result(&backup, backup_text(&backup, &without_tier))?;
            return Ok(if backup.bad_objects.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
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
    let state = match store.state {
        StoreState::Unused => "unused",
        StoreState::Ok => "ok",
        StoreState::Failing => "failing",
        StoreState::Damaged => "damaged",
        StoreState::Unavailable => "unavailable",
        StoreState::TakenOver => "taken over",
    };
    let backup = store.last_backup.as_ref().map(|backup| format!("{} at {}", backup.id, time_text(backup.time)));
    let without_tier = (!store.topics_without_tier.is_empty())
        .then(|| format!("{}; backups lack their records", names(&store.topics_without_tier)));
    let rows = [
        ("id", store.id.clone()),
        ("state", Some(state.to_owned())),
        ("error", store.error.clone()),
        ("last backup", backup.or_else(|| Some("none".to_owned()))),
        ("last check", store.checked_at.map(time_text)),
        ("last sweep", store.swept_at.map(time_text)),
        ("sweep error", store.sweep_error.clone()),
        ("on the disks", Some(HumanBytes(local_bytes).to_string())),
        ("in the store", Some(HumanBytes(store_bytes).to_string())),
        ("not uploaded yet", Some(HumanBytes(pending_bytes).to_string())),
        ("tiered topics", Some(tiered_topics.to_string())),
        ("tables", Some(tables.to_string())),
        ("without a tier", without_tier),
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
        text += &format!("\nit has no records of these topics, which have no tier: {}", names(without_tier));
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
        text += &format!("\nit is not whole, because it needs these bad objects:\n{}", bad_text(bad_objects));
    }
    text
}

fn bad_text(objects: &[BadObject]) -> String {
    let listed = verify::objects_table(&objects[..objects.len().min(NAMES_MAX)]);
    format!("{listed}{}\n{}", more_text(objects.len()), verify::remedy(objects))
}

/// The line after a table that shows only the first of so many rows.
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

//! `levada quota`: the limits of principals, and those of the size of topics.

use clap::builder::PossibleValuesParser;
use clap::{ArgGroup, Args, Subcommand};
use levada_api::{AlterQuotas, Quotas, StorageQuota};
use levada_client::Client;
use serde_json::json;

use super::{explain_missing_token, subject};
use crate::output::{Printer, table};
use crate::units::{milliseconds, size_bytes};

/// The names of the flags, in the order of [`values`].
const LIMITS: [&str; 5] =
    ["bytes-in-per-second", "bytes-out-per-second", "requests-per-second", "module-ms-per-second", "connections"];

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// List all quotas.
    List,
    /// Set a principal's quotas. Each node enforces them separately, and a group's quotas apply to each member
    /// separately.
    Set(Set),
    /// Remove a principal's quotas.
    Remove {
        /// A principal, `group:NAME` or `everyone`.
        name: String,
        /// The quotas to remove. [default: all of them]
        #[arg(value_name = "LIMIT", value_parser = PossibleValuesParser::new(LIMITS))]
        limits: Vec<String>,
    },
    /// Limit the total size of all topics whose names have a prefix.
    SetStorage {
        /// The prefix of the topic names, or `''` for all topics.
        prefix: String,
        /// The maximum total size, such as `5000`, `10GB` or `1.5TiB`.
        #[arg(value_parser = size_bytes)]
        bytes: u64,
    },
    /// Remove a storage quota.
    RemoveStorage {
        /// The prefix of the storage quota.
        prefix: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub(crate) struct Set {
    /// A principal, `group:NAME` or `everyone`.
    name: String,
    /// Maximum bytes per second that the principal sends, such as `5000`, `100kB` or `1MiB`.
    #[arg(long, group = "limit", value_name = "BYTES", value_parser = size_bytes)]
    bytes_in_per_second: Option<u64>,
    /// Maximum bytes per second that the principal receives.
    #[arg(long, group = "limit", value_name = "BYTES", value_parser = size_bytes)]
    bytes_out_per_second: Option<u64>,
    /// Maximum requests per second.
    #[arg(long, group = "limit", value_name = "COUNT")]
    requests_per_second: Option<u64>,
    /// Maximum time per second that modules run for the principal, such as `200ms`.
    #[arg(long, group = "limit", value_name = "MS", value_parser = milliseconds)]
    module_ms_per_second: Option<u64>,
    /// Maximum number of open connections.
    #[arg(long, group = "limit", value_name = "COUNT")]
    connections: Option<u64>,
}

pub(super) async fn run(command: QuotaCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    match command {
        QuotaCommand::List => list(client, printer).await,
        QuotaCommand::Set(set) => {
            let change = AlterQuotas {
                bytes_in_per_second: set.bytes_in_per_second.map(Some),
                bytes_out_per_second: set.bytes_out_per_second.map(Some),
                requests_per_second: set.requests_per_second.map(Some),
                module_ms_per_second: set.module_ms_per_second.map(Some),
                connections: set.connections.map(Some),
                remove: Vec::new(),
            };
            alter(&set.name, &change, client, printer).await?;
            explain_missing_token(&set.name, client, printer).await;
            Ok(())
        }
        QuotaCommand::Remove { name, limits } => {
            let named = LIMITS.into_iter().filter(|limit| limits.is_empty() || limits.iter().any(|own| own == limit));
            let remove = named.map(|limit| limit.replace('-', "_")).collect();
            alter(&name, &AlterQuotas { remove, ..AlterQuotas::default() }, client, printer).await
        }
        QuotaCommand::SetStorage { prefix, bytes } => {
            alter_storage(StorageQuota { prefix, max_bytes: Some(bytes) }, client, printer).await
        }
        QuotaCommand::RemoveStorage { prefix } => {
            alter_storage(StorageQuota { prefix, max_bytes: None }, client, printer).await
        }
    }
}

/// The limits that are set, in one line.
pub(super) fn limits_text(quotas: &Quotas) -> Option<String> {
    let set = LIMITS.into_iter().zip(values(quotas)).filter_map(|(name, value)| Some(format!("{} {name}", value?)));
    Some(set.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

async fn list(client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let quotas = client.quotas().await?;
    let storage = client.storage_quotas().await?.quotas;
    let of_subjects = quotas.iter().map(|own| [own.subject.clone(), limits_text(own).unwrap_or_default()]);
    let of_topics =
        storage.iter().map(|own| [topics_text(own), format!("{} bytes", own.max_bytes.unwrap_or_default())]);
    let is_empty = quotas.is_empty() && storage.is_empty();
    let text = if is_empty { "no quotas".to_owned() } else { table(["OF", "AT MOST"], of_subjects.chain(of_topics)) };
    Ok(printer.result(&json!({ "quotas": quotas, "storage_quotas": storage }), text)?)
}

async fn alter(name: &str, change: &AlterQuotas, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let quotas = client.alter_quotas(subject(name)?, change).await?;
    let limits =
        limits_text(&quotas).map_or_else(|| "no quota of its own".to_owned(), |text| format!("at most {text}"));
    Ok(printer.result(&quotas, format!("{name} has {limits}"))?)
}

async fn alter_storage(quota: StorageQuota, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    client.alter_storage_quota(quota.clone()).await?;
    let limit =
        quota.max_bytes.map_or_else(|| "no storage quota".to_owned(), |max| format!("at most {max} bytes together"));
    Ok(printer.result(&quota, format!("{} have {limit}", topics_text(&quota)))?)
}

fn topics_text(quota: &StorageQuota) -> String {
    if quota.prefix.is_empty() { "all topics".to_owned() } else { format!("topics that begin with {}", quota.prefix) }
}

fn values(quotas: &Quotas) -> [Option<u64>; LIMITS.len()] {
    [
        quotas.bytes_in_per_second,
        quotas.bytes_out_per_second,
        quotas.requests_per_second,
        quotas.module_ms_per_second,
        quotas.connections,
    ]
}

//! `levada quota`: the limits of principals, and those of the size of topics.

use clap::builder::PossibleValuesParser;
use clap::{ArgGroup, Args, Subcommand};
use levada_api::{AlterQuotas, Quotas, StorageQuota};
use levada_client::Client;
use serde_json::json;

use super::{explain_missing_token, subject};
use crate::output::{Printer, table};

/// The names of the flags, in the order of [`values`].
const LIMITS: [&str; 5] =
    ["bytes-in-per-second", "bytes-out-per-second", "requests-per-second", "module-ms-per-second", "connections"];
const UNITS: [(&str, u64); 10] = [
    ("", 1),
    ("B", 1),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// List all quotas.
    List,
    /// Set limits of a principal. They count at each node alone; those of a group count for each member alone.
    Set(Set),
    /// Remove limits of a principal.
    Remove {
        /// A principal, `group:NAME` or `everyone`.
        name: String,
        /// The limits to remove. [default: all of them]
        #[arg(value_name = "LIMIT", value_parser = PossibleValuesParser::new(LIMITS))]
        limits: Vec<String>,
    },
    /// Limit the size of all topics with a prefix together.
    SetStorage {
        /// The start of the topics' names; `''` for all topics.
        prefix: String,
        /// Most bytes, such as `5000`, `10GB` or `1.5TiB`.
        #[arg(value_parser = size_bytes)]
        bytes: u64,
    },
    /// Remove a limit of the size of topics.
    RemoveStorage {
        /// Its prefix.
        prefix: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub(crate) struct Set {
    /// A principal, `group:NAME` or `everyone`.
    name: String,
    /// Most bytes that it sends, such as `5000`, `100kB` or `1MiB`.
    #[arg(long, group = "limit", value_name = "BYTES", value_parser = size_bytes)]
    bytes_in_per_second: Option<u64>,
    /// Most bytes that it receives.
    #[arg(long, group = "limit", value_name = "BYTES", value_parser = size_bytes)]
    bytes_out_per_second: Option<u64>,
    /// Most requests.
    #[arg(long, group = "limit", value_name = "COUNT")]
    requests_per_second: Option<u64>,
    /// Most milliseconds in which modules run for it.
    #[arg(long, group = "limit", value_name = "MS")]
    module_ms_per_second: Option<u64>,
    /// Most open connections.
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

/// A number with a unit may have a fraction, and is rounded to whole bytes. The server checks the range.
fn size_bytes(text: &str) -> Result<u64, &'static str> {
    let (number, unit) = text.split_at(text.find(|char: char| char.is_alphabetic()).unwrap_or(text.len()));
    let number = number.trim_end();
    let factor = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit));
    let bytes = factor.and_then(|(_, factor)| match number.parse::<u64>() {
        Ok(whole) => whole.checked_mul(*factor),
        Err(_) if *factor == 1 || number.starts_with('-') => None,
        Err(_) => number.parse::<f64>().ok().map(|number| (number * *factor as f64).round() as u64),
    });
    bytes.ok_or("expected a whole number of bytes, or a number with kB, MB, GB, TB, KiB, MiB, GiB or TiB, such as 10GB")
}

#[cfg(test)]
mod tests {
    use super::size_bytes;

    #[test]
    fn a_size_has_a_decimal_or_a_binary_unit_or_none() {
        for (text, bytes) in [("7", 7), ("7B", 7), ("10GB", 10_000_000_000), ("2 kb", 2_000), ("1.5MiB", 3 << 19)] {
            assert_eq!(size_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "GB", "1.5", "1,5GB", "10G", "-1kB", "1e3", "NaN", "99999999999TB"] {
            assert!(size_bytes(text).is_err(), "{text}");
        }
    }
}

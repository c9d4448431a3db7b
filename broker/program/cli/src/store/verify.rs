//! `levada store verify`, and the table of bad objects that other commands show too. Not here: the check itself
//! (`levada_backup`).

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use indicatif::HumanBytes;
use levada_api::{BadObject, ObjectKind, StoreCheck};
use levada_client::Client;
use levada_model::CollectTree;
use serde_json::json;

use crate::output::{Printer, counted, plain, table};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 1 if an object is missing or damaged at the end.")]
pub(crate) struct VerifyCommand {
    /// Check all bytes instead of only names and sizes. The node then downloads every object.
    #[arg(long)]
    read: bool,
    /// Upload bad objects again from the disks of any node, and then create a backup.
    #[arg(long)]
    repair: bool,
}

pub(super) async fn run(command: VerifyCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let check = client.verify_store(command.read, command.repair).await?;
    printer.result(&check, check_text(&check, &command))?;
    Ok(if check.bad_objects.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(super) fn objects_table(objects: &[BadObject]) -> String {
    let rows = objects.iter().map(|object| {
        let offsets = object.start_offset.zip(object.end_offset);
        let repair = object.repair_error.as_ref().map(|error| format!("; not repaired: {error}"));
        [
            plain(&json!(object.kind)),
            object.topic.clone().unwrap_or_default(),
            object.partition.map(|partition| partition.to_string()).unwrap_or_default(),
            offsets.map(|(start, end)| format!("{start} to {}", end.saturating_sub(1))).unwrap_or_default(),
            object.path.clone(),
            format!("{}{}", object.cause, repair.unwrap_or_default()),
        ]
    });
    table(["KIND", "TOPIC", "PARTITION", "OFFSETS", "OBJECT", "CAUSE"], rows)
}

/// What to do next about bad objects.
pub(super) fn remedy(objects: &[BadObject]) -> String {
    let remedies = objects.iter().map(|object| match object.kind {
        ObjectKind::Table => {
            "put the files of a table back from a copy of the object storage, or turn iceberg.enable off and on, which keeps only what the \
             topic still has; then make a backup"
        }
        _ if object.repair_error.is_some() => {
            "put the objects back from a copy of the object storage, or truncate their partitions after their offsets; then repair again"
        }
        _ => "`levada store verify --repair` uploads again what the disks still have",
    });
    let distinct: BTreeSet<_> = remedies.collect_tree();
    distinct.into_iter().collect::<Vec<_>>().join("\n")
}

fn check_text(check: &StoreCheck, command: &VerifyCommand) -> String {
    let what = if command.read { "all bytes" } else { "the names and sizes" };
    let mut parts =
        vec![format!("checked {what} of {} ({})", counted(check.objects, "object"), HumanBytes(check.bytes))];
    if !check.repaired.is_empty() {
        parts.push(format!("written again, or replaced by what the disks have:\n{}", objects_table(&check.repaired)));
    }
    if check.bad_objects.is_empty() {
        parts.push(format!(
            "object storage is intact{}",
            if command.read { "" } else { "; --read also finds changed bytes" }
        ));
        return parts.join("\n");
    }
    parts.push(format!("object storage is incomplete:\n{}", objects_table(&check.bad_objects)));
    parts.push(remedy(&check.bad_objects));
    parts.join("\n")
}

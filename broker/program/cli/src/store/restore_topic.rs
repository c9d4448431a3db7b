//! `levada store restore-topic`: its flags and its report. Not here: the restore itself, which the broker does.

use std::process::ExitCode;

use clap::Args;
use levada_api::{ErrorCode, RestoreTopic, RestoredTopic};
use levada_backup::KEEP_EXPIRED_ADVICE;
use levada_client::Client;

use super::{NAMES_MAX, more_text};
use crate::failure;
use crate::output::{Printer, note, table, time_text};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada store restore-topic orders
  levada store restore-topic orders --as orders-before --backup 42

The new topic gets its own copy of the records, with the same offsets and times. It exists only when the copy is complete, so you \
can repeat a command that was interrupted. Groups have no offsets in the new topic.")]
pub(crate) struct RestoreTopicCommand {
    /// Name of the topic in the backup.
    name: String,
    /// Name of the new topic. Without this flag, the topic keeps its original name.
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// The backup's id as `levada store backups` lists it, or the number in the middle of that id. Without this flag,
    /// the command uses the newest backup that has records of the topic.
    #[arg(long, value_name = "N")]
    backup: Option<String>,
    /// Keep expired records: the new topic gets `retention.ms=-1`.
    #[arg(long)]
    keep_expired: bool,
    /// If objects are missing or damaged, restore everything else. Consumers see a gap at the lost offsets.
    #[arg(long)]
    skip_damaged: bool,
}

pub(super) async fn run(
    command: RestoreTopicCommand,
    client: &Client,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let RestoreTopicCommand { name, new_name, backup, keep_expired, skip_damaged } = command;
    let request = RestoreTopic { topic: name, new_name, backup, keep_expired, skip_damaged };
    let restored = match client.restore_topic(&request).await {
        Ok(restored) => restored,
        Err(error) => {
            let hint = error.problem().and_then(|problem| hint(problem.code));
            let exit_code = failure::report(&error.into());
            if let Some(hint) = hint {
                note(format!("hint: {hint}"));
            }
            return Ok(exit_code);
        }
    };
    printer.result(&restored, report_text(&restored))?;
    for warning in &restored.warnings {
        note(format!("warning: {}", warning.replace(KEEP_EXPIRED_ADVICE, "add --keep-expired")));
    }
    Ok(ExitCode::SUCCESS)
}

/// Names the flag for a remedy that the broker's message describes.
fn hint(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::TopicExists => Some("--as NEW gives the restored topic another name"),
        ErrorCode::BackupNotFound => Some("`levada store backups` lists all backups"),
        ErrorCode::StoreDamaged => Some("--skip-damaged restores the rest, and --backup selects another backup"),
        _ => None,
    }
}

fn report_text(restored: &RestoredTopic) -> String {
    let RestoredTopic { topic, source, backup, time, partitions, group_offsets, .. } = restored;
    let renamed = if topic == source { String::new() } else { format!(" as {topic}") };
    let rows = partitions.iter().take(NAMES_MAX);
    let rows = rows.map(|partition| {
        [partition.partition.to_string(), partition.start_offset.to_string(), partition.end_offset.to_string()]
    });
    let mut text = format!(
        "restored topic {source}{renamed} from backup {backup}, with its records up to {}\n{}{}",
        time_text(*time),
        table(["PARTITION", "START", "END"], rows),
        more_text(partitions.len())
    );
    if !group_offsets.is_empty() {
        let rows = group_offsets.iter().take(NAMES_MAX);
        let rows = rows
            .map(|committed| [committed.group.clone(), committed.partition.to_string(), committed.offset.to_string()]);
        text += &format!(
            "\n\ngroups have no offsets in {topic}; `levada group reset` can set these offsets of the backup:\n{}{}",
            table(["GROUP", "PARTITION", "OFFSET"], rows),
            more_text(group_offsets.len())
        );
    }
    text
}

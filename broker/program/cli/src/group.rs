//! `levada group`: lists, describes and deletes consumer groups. Not here: changing committed offsets (`reset.rs`), and
//! reading as a member (`levada consume --group`).

mod describe;
mod reset;

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::{GroupPartition, GroupSummary};
use levada_client::Client;
use serde_json::json;

use crate::input::confirm;
use crate::output::{Printer, note, table};

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// List all consumer groups.
    List,
    /// Show the members, their partitions, the committed offsets and the lag of a group.
    Describe(Describe),
    /// Change a group's committed offsets.
    Reset(reset::Reset),
    /// Delete a group and its committed offsets.
    Delete(Delete),
}

#[derive(Debug, Args)]
pub(crate) struct Describe {
    /// Name of the group.
    group: String,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the group.
    group: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(command: GroupCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        GroupCommand::List => list(&client.groups().await?, &mut printer)?,
        GroupCommand::Describe(Describe { group }) => {
            let group = client.group(&group).await?;
            printer.result(&group, describe::text(&group))?;
        }
        GroupCommand::Reset(reset) => reset::run(reset, client, &mut printer).await?,
        GroupCommand::Delete(Delete { group, yes }) => {
            let question =
                format!("Delete group {group} and its committed offsets? New members will start at their --from.");
            if !yes && !confirm(&question)? {
                note("not deleted");
                return Ok(ExitCode::FAILURE);
            }
            client.delete_group(&group).await?;
            printer.result(&json!({ "deleted": group }), format!("deleted group {group}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Partitions as text, topic by topic: `orders 0 1, payments 0`.
pub(crate) fn partitions_text(partitions: &[GroupPartition]) -> String {
    let mut topics: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for GroupPartition { topic, partition } in partitions {
        topics.entry(topic).or_default().push(partition.to_string());
    }
    let topics = topics.into_iter().map(|(topic, partitions)| format!("{topic} {}", partitions.join(" ")));
    topics.collect::<Vec<_>>().join(", ")
}

fn list(groups: &[GroupSummary], printer: &mut Printer) -> anyhow::Result<()> {
    if groups.is_empty() {
        return Ok(printer.list(groups, "no consumer groups")?);
    }
    let rows =
        groups.iter().map(|group| [group.group.clone(), group.state.as_str().to_owned(), group.members.to_string()]);
    Ok(printer.list(groups, table(["GROUP", "STATE", "MEMBERS"], rows))?)
}

#[cfg(test)]
mod tests {
    use super::partitions_text;
    use levada_api::GroupPartition;

    #[test]
    fn partitions_are_listed_by_topic() {
        let all =
            [("b", 0), ("a", 2), ("b", 1)].map(|(topic, partition)| GroupPartition { topic: topic.into(), partition });
        assert_eq!(partitions_text(&all), "a 2, b 0 1");
    }
}

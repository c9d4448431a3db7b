//! `levada group`: lists, describes and deletes consumer groups. Not here: changing committed offsets (`reset.rs`), and
//! reading as a member (`levada consume --group`).

mod describe;
mod reset;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::Subcommand;
use levada_api::{GroupPartition, GroupSummary};
use levada_client::Client;
use levada_model::{CollectTree, GroupName};
use serde_json::json;

use crate::confirmation::{Confirmation, Question};
use crate::output::{Printer, table};

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// List the consumer groups. Only JSON output includes the internal groups of processors.
    List,
    /// Show a group's members, assigned partitions, committed offsets and lag.
    Describe {
        /// Name of the group.
        group: String,
    },
    /// Change a group's committed offsets.
    Reset(reset::Reset),
    /// Delete a group and its committed offsets.
    Delete {
        /// Name of the group.
        group: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(command: GroupCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        GroupCommand::List => list(&client.groups().await?, &mut printer)?,
        GroupCommand::Describe { group } => {
            let group = client.group(&group).await?;
            printer.result(&group, describe::text(&group))?;
        }
        GroupCommand::Reset(reset) => reset::run(reset, client, &mut printer).await?,
        GroupCommand::Delete { group, confirmation } => {
            confirmation.required()?.ask(deletion_question(client, &group)).await?;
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

/// Whether the group holds the positions of a processor.
pub(crate) fn is_internal(summary: &GroupSummary) -> bool {
    GroupName::new(&summary.group).is_ok_and(|name| name.is_internal())
}

async fn deletion_question(client: &Client, name: &str) -> anyhow::Result<Option<Question>> {
    let group = client.group(name).await?;
    // The broker rejects the request.
    if !group.members.is_empty() {
        return Ok(None);
    }
    let topics: BTreeSet<_> = group.offsets.iter().map(|offset| &offset.topic).collect_tree();
    let details = topics.iter().map(|topic| format!("the group has committed offsets in topic {topic}")).collect();
    let text = format!("Delete group {name} and its committed offsets? Its consumers lose their progress.");
    Ok(Some(Question::new(text, details)))
}

/// Prints the groups. Only JSON output includes the groups of processors.
fn list(groups: &[GroupSummary], printer: &mut Printer) -> anyhow::Result<()> {
    let shown = groups.iter().filter(|group| !is_internal(group));
    let rows: Vec<_> =
        shown.map(|group| [group.group.clone(), group.state.as_str().to_owned(), group.members.to_string()]).collect();
    let text =
        if rows.is_empty() { "no consumer groups".to_owned() } else { table(["GROUP", "STATE", "MEMBERS"], rows) };
    Ok(printer.list(groups, text)?)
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

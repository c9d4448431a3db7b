//! `levada cluster recover`: founds a new cluster from a stopped node, and says what that loses.

use std::path::Path;

use levada_model::{PartitionIndex, TopicName};
use levada_node::{DirectoryLock, Engine, RecoveryLosses, StartError};
use serde_json::{Value, json};

use crate::output::{Printer, table};

pub(super) fn run(data_dir: &Path, is_dry_run: bool, mut printer: Printer) -> anyhow::Result<()> {
    // The lock would create a directory whose name is mistyped.
    data_dir.metadata().map_err(|source| StartError::DataDir { path: data_dir.display().to_string(), source })?;
    let lock = DirectoryLock::acquire(data_dir)?;
    let storage = lock.storage(data_dir)?;
    let (id, losses) = if is_dry_run {
        (None, Engine::dry_run_recovery(&storage, data_dir)?)
    } else {
        Engine::recover(&storage, data_dir).map(|recovered| (Some(recovered.id.to_string()), recovered.losses))?
    };
    let outcome = match &id {
        Some(id) => format!("founded cluster {id}; start this node, and join others with empty data directories"),
        None => "nothing has changed; to found a new cluster from this node, give --accept-loss in place of --dry-run"
            .to_owned(),
    };
    let incomplete = to_json(&losses.incomplete);
    let uncertain = to_json(&losses.uncertain);
    let result = json!({ "cluster_id": id, "dry_run": is_dry_run, "incomplete": incomplete, "uncertain": uncertain });
    Ok(printer.result(&result, format!("{outcome}\n\n{}", losses_text(&losses)))?)
}

fn losses_text(RecoveryLosses { incomplete, uncertain }: &RecoveryLosses) -> String {
    let mut text = if incomplete.is_empty() {
        "the committed metadata of this node show no loss; it cannot know of changes that never reached it".to_owned()
    } else {
        let rows = incomplete.iter().map(|(topic, partition)| [topic.to_string(), partition.to_string()]);
        let count = incomplete.len();
        let table = table(["TOPIC", "PARTITION"], rows);
        format!(
            "this node was no in-sync replica of these partitions ({count}), so they can lack some or all records:\n{table}"
        )
    };
    if !uncertain.is_empty() {
        text += &format!(
            "\n\nthe node does not know whether its last changes of the metadata were committed; only if they were, and \
             other nodes continued, can further partitions lack records ({}); --output json lists them as `uncertain`",
            uncertain.len()
        );
    }
    text
}

fn to_json(partitions: &[(TopicName, PartitionIndex)]) -> Vec<Value> {
    partitions.iter().map(|(topic, partition)| json!({ "topic": topic, "partition": partition })).collect()
}

//! Says in numbers what a topic loses. Not here: which changes of settings lose data (`levada_model::LossRule`).
//!
//! The numbers of records come from offsets. So they are too high if compaction has removed records, or if the topic
//! has the markers of transactions.

use levada_api::{AlterTopic, Partition, Topic};
use levada_client::Client;
use levada_model::{Clock as _, SettingLoss, SystemClock, TopicConfig};

use super::topics::default_retention;
use crate::output::{counted, plain};

/// What a topic loses through a change. Empty if the topic has no data, and if the settings are invalid, which the
/// broker reports.
pub(crate) async fn of_alteration(client: &Client, topic: &Topic, change: &AlterTopic) -> anyhow::Result<Vec<String>> {
    let mut settings = topic.config.clone();
    settings.retain(|name, _| !change.reset.contains(name) && !change.config.contains_key(name));
    settings.extend(change.config.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
    let Ok(mut old) = TopicConfig::new(&topic.config) else { return Ok(Vec::new()) };
    let Ok(mut new) = TopicConfig::new(&settings) else { return Ok(Vec::new()) };
    if of_deletion(topic).is_empty() {
        return Ok(Vec::new());
    }
    // The default of the broker may not be the built-in one.
    let default_ms = if levada_model::dead_letter::is_default_topic(&topic.name) {
        None
    } else {
        default_retention(client).await?.as_i64().filter(|ms| *ms >= 0)
    };
    if !topic.config.contains_key(TopicConfig::RETENTION) {
        old.retention_ms = default_ms;
    }
    if !settings.contains_key(TopicConfig::RETENTION) {
        new.retention_ms = default_ms;
    }
    let mut losses = Vec::new();
    if let Some(count) = change.partitions.filter(|count| *count != topic.partition_count) {
        let loss = of_partitions(topic, count, new.cleanup.compact);
        losses.extend(loss.map(|loss| format!("partitions: {} -> {count}: {loss}", topic.partition_count)));
    }
    for name in change.config.keys().chain(&change.reset) {
        if let Some(loss) = old.loss_by(name, &new) {
            let [before, after] = [&topic.effective_config, &settings]
                .map(|values| values.get(name).map_or_else(|| "(default)".to_owned(), plain));
            losses.push(format!("{name}: {before} -> {after}: {}", of_setting(client, topic, loss).await));
        }
    }
    Ok(losses)
}

pub(super) async fn of_setting(client: &Client, topic: &Topic, loss: SettingLoss) -> String {
    let records = records_text(&topic.partitions);
    let rows = counted(table_rows(topic), "row");
    match loss {
        SettingLoss::OldRecords { retention_ms, retention_bytes } => {
            let mut excess = Vec::new();
            if let Some(retention_ms) = retention_ms
                && let older @ 1.. = count_older(client, topic, retention_ms).await
            {
                excess.push(format!("up to {}", counted(older, "record")));
            }
            if let Some(limit) = retention_bytes {
                let sizes = topic.partitions.iter().map(size_bytes);
                let beyond: u64 = sizes.clone().map(|size| size.saturating_sub(limit)).sum();
                if beyond > 0 {
                    excess.push(format!("about {beyond} of its {}", counted(sizes.sum(), "byte")));
                }
            }
            if excess.is_empty() {
                "retention deletes nothing yet, but will delete records sooner".to_owned()
            } else {
                format!("retention deletes {} now, and more later", excess.join(" and "))
            }
        }
        SettingLoss::ReplacedRecords => {
            format!("it has {records}, and compaction keeps only the newest one of each key")
        }
        SettingLoss::Tombstones => {
            format!(
                "it has {records}, and its tombstones expire sooner, so a reader that is behind can miss a deletion"
            )
        }
        SettingLoss::ColdRecords => {
            let cold: u64 = topic.partitions.iter().map(cold_count).sum();
            format!("it loses up to {} that only object storage has", counted(cold, "record"))
        }
        SettingLoss::Table => format!("its Iceberg table with {rows} is dropped, and the topic has {records}"),
        SettingLoss::OldTableRows => format!("its Iceberg table has {rows}, and loses the older ones"),
        SettingLoss::TableColumns(columns) => {
            format!("the {rows} of its Iceberg table lose their values of {}", columns.join(", "))
        }
    }
}

/// Describes what a new number of partitions loses. Returns `None` if it loses nothing.
pub(super) fn of_partitions(topic: &Topic, count: u32, is_compacted: bool) -> Option<String> {
    if is_compacted && has_records(topic) {
        let records = records_text(&topic.partitions);
        return Some(format!(
            "the keys of {records} move to other partitions, so a consumer's copy can keep an old row or lose one"
        ));
    }
    (count < topic.partition_count).then(|| {
        let surplus = topic.partitions.get(count as usize..).unwrap_or_default();
        format!("the surplus partitions have {}, and are deleted when they are empty", records_text(surplus))
    })
}

/// An Iceberg table can have rows long after retention has emptied its topic.
pub(crate) fn of_deletion(topic: &Topic) -> Vec<String> {
    let mut losses = Vec::new();
    if has_records(topic) {
        losses.push(format!("it is deleted with {}", records_text(&topic.partitions)));
    }
    if let rows @ 1.. = table_rows(topic) {
        losses.push(format!("its Iceberg table with {} is dropped", counted(rows, "row")));
    }
    losses
}

/// The number of records as an upper bound, such as `up to 3 records`.
pub(crate) fn records_text(partitions: &[Partition]) -> String {
    match record_count(partitions) {
        0 => "0 records".to_owned(),
        count => format!("up to {}", counted(count, "record")),
    }
}

/// All records count if the broker cannot search the topic.
async fn count_older(client: &Client, topic: &Topic, age_ms: i64) -> u64 {
    let since = SystemClock.now().0.saturating_sub(age_ms).max(0);
    let firsts = client.offsets_at(&topic.name, since).await.unwrap_or_default();
    let older = topic.partitions.iter().map(|partition| {
        let first = firsts.iter().find(|first| first.partition == partition.partition);
        let end = first.map_or(partition.high_watermark, |first| first.offset.min(partition.high_watermark));
        end.saturating_sub(partition.log_start_offset)
    });
    older.sum()
}

fn has_records(topic: &Topic) -> bool {
    record_count(&topic.partitions) > 0 || topic.partitions.iter().any(|partition| partition.unavailable.is_some())
}

fn record_count(partitions: &[Partition]) -> u64 {
    partitions.iter().map(|partition| partition.high_watermark.saturating_sub(partition.log_start_offset)).sum()
}

fn cold_count(partition: &Partition) -> u64 {
    partition.tier.as_ref().map_or(0, |tier| tier.local_start_offset.saturating_sub(partition.log_start_offset))
}

fn size_bytes(partition: &Partition) -> u64 {
    partition.tier.as_ref().map_or(partition.size_bytes, |tier| tier.bytes + tier.pending_bytes)
}

fn table_rows(topic: &Topic) -> u64 {
    topic.table.as_ref().map_or(0, |table| table.rows)
}

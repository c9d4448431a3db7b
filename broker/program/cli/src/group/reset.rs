//! `levada group reset`: changes the committed offsets of a group without members.

use std::collections::BTreeMap;
use std::str::FromStr;

use anyhow::{Context as _, bail};
use clap::Args;
use levada_api::{ErrorCode, GroupOffset, OffsetPlace, SetGroupOffset};
use levada_client::Client;
use levada_model::CollectTree;
use serde::Serialize;
use serde_json::Value;

use crate::confirmation::{Confirmation, Question};
use crate::input::position;
use crate::output::{Printer, table};
use crate::typos::{Kind, note_created};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada group reset billing --topic orders --to earliest --dry-run
  levada group reset billing --topic orders:0 --topic orders:2 --to -100
  levada group reset billing --topic orders --to 2026-01-31T12:00:00Z

Stop all members of the group first. The result of +N and -N always lies between the start and the end of the partition.")]
pub(crate) struct Reset {
    /// Name of the group.
    group: String,
    /// A topic, or one partition of a topic. Can be repeated.
    #[arg(long, short, required = true, value_name = "TOPIC[:PARTITION]")]
    topic: Vec<Target>,
    /// The next offset to read: a number, `earliest`, `latest`, a date, `time:MS` (milliseconds since 1970), `time:-2h`
    /// (two hours ago), or `+N` or `-N` to move the committed offset.
    #[arg(long, allow_hyphen_values = true, value_name = "OFFSET")]
    to: NewOffset,
    /// Only show the new offsets.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Clone, Debug)]
struct Target {
    topic: String,
    partition: Option<u32>,
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.rsplit_once(':') {
            None => Ok(Self { topic: text.to_owned(), partition: None }),
            Some((topic, partition)) => {
                let partition = partition.parse().map_err(|_| "expected TOPIC or TOPIC:PARTITION")?;
                Ok(Self { topic: topic.to_owned(), partition: Some(partition) })
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NewOffset {
    /// A position that the broker knows.
    Position(OffsetPlace),
    /// The committed offset plus this number.
    Relative(i64),
}

impl FromStr for NewOffset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.starts_with(['+', '-']) {
            let number = text.parse().map_err(|_| "expected a whole number after the sign, like +10 or -10")?;
            return Ok(Self::Relative(number));
        }
        // The type of the HTTP interface parses all others.
        let text = position(text)?;
        let json = text.parse::<u64>().map_or_else(|_| Value::from(text.as_str()), Value::from);
        serde_json::from_value(json).map(Self::Position).map_err(|error| format!("{error}, or +N or -N"))
    }
}

/// The result of the command.
#[derive(Serialize)]
struct ResetResult {
    group: String,
    dry_run: bool,
    offsets: Vec<ChangedOffset>,
}

#[derive(Serialize)]
struct ChangedOffset {
    #[serde(flatten)]
    offset: GroupOffset,
    /// The committed offset before the reset.
    before: Option<u64>,
}

/// Committed offsets by topic and partition.
type Committed = BTreeMap<(String, u32), u64>;

pub(super) async fn run(reset: Reset, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let committed = client.committed_offsets(&reset.group).await?;
    let offsets = new_offsets(&reset, client, &committed).await?;
    if !reset.dry_run {
        reset.confirmation.ask(question(client, &reset.group, &offsets, &committed)).await?;
    }
    let is_new = !reset.dry_run && committed.is_empty() && is_missing(client, &reset.group).await;
    let offsets = client.set_group_offsets(&reset.group, offsets, reset.dry_run).await?;
    if is_new {
        note_created(client, Kind::Group, &reset.group).await;
    }
    let offsets = offsets.into_iter().map(|offset| {
        let before = committed.get(&(offset.topic.clone(), offset.partition)).copied();
        ChangedOffset { offset, before }
    });
    let result = ResetResult { group: reset.group, dry_run: reset.dry_run, offsets: offsets.collect() };
    let text = text(&result);
    Ok(printer.result(&result, text)?)
}

async fn is_missing(client: &Client, group: &str) -> bool {
    let described = client.group(group).await;
    described.is_err_and(|error| error.has_code(ErrorCode::GroupNotFound))
}

/// Returns the confirmation prompt, or `None` if the reset overwrites no committed offset.
async fn question(
    client: &Client,
    group: &str,
    offsets: &[SetGroupOffset],
    committed: &Committed,
) -> anyhow::Result<Option<Question>> {
    let planned = client.set_group_offsets(group, offsets.to_vec(), true).await?;
    let moves = planned.iter().filter_map(|GroupOffset { topic, partition, committed: after, .. }| {
        let before = committed.get(&(topic.clone(), *partition)).filter(|before| *before != after)?;
        Some(format!("partition {partition} of topic {topic} moves from offset {before} to {after}"))
    });
    let details: Vec<_> = moves.collect();
    if details.is_empty() {
        return Ok(None);
    }
    Ok(Some(Question::new(format!("Overwrite the committed offsets of group {group}?"), details)))
}

async fn new_offsets(reset: &Reset, client: &Client, committed: &Committed) -> anyhow::Result<Vec<SetGroupOffset>> {
    // A map, because the command line may name a topic and also one of its partitions.
    let mut offsets: BTreeMap<(String, u32), OffsetPlace> = BTreeMap::new();
    for Target { topic, partition } in &reset.topic {
        let bounds: BTreeMap<u32, (u64, u64)> = match (partition, reset.to) {
            // The broker checks whether this partition exists.
            (Some(partition), NewOffset::Position(_)) => BTreeMap::from([(*partition, (0, 0))]),
            _ => {
                let all = client.topic(topic).await?.partitions;
                let all = all.iter().map(|p| (p.partition, (p.log_start_offset, p.high_watermark)));
                all.filter(|(number, _)| partition.is_none_or(|only| only == *number)).collect_tree()
            }
        };
        if bounds.is_empty() {
            bail!("topic {topic} has no partition {}", partition.unwrap_or_default());
        }
        for (partition, (start, end)) in bounds {
            let key = (topic.clone(), partition);
            let offset = match reset.to {
                NewOffset::Position(position) => position,
                NewOffset::Relative(number) => {
                    let before = committed
                        .get(&key)
                        .with_context(|| format!("no committed offset for {topic} {partition}; +N and -N need one"))?;
                    OffsetPlace::At(before.saturating_add_signed(number).clamp(start, end.max(start)))
                }
            };
            offsets.insert(key, offset);
        }
    }
    Ok(offsets.into_iter().map(|((topic, partition), offset)| SetGroupOffset { topic, partition, offset }).collect())
}

fn text(result: &ResetResult) -> String {
    let after = if result.dry_run { "WOULD BE" } else { "AFTER" };
    let rows = result.offsets.iter().map(|ChangedOffset { offset, before }| {
        let before = before.map_or_else(|| "-".to_owned(), |before| before.to_string());
        let [after, end, lag] = [offset.committed, offset.high_watermark, offset.lag].map(|number| number.to_string());
        [offset.topic.clone(), offset.partition.to_string(), before, after, end, lag]
    });
    table(["TOPIC", "PARTITION", "BEFORE", after, "END", "LAG"], rows)
}

#[cfg(test)]
mod tests {
    use super::{NewOffset, Target};
    use levada_api::OffsetPlace;

    #[test]
    fn a_new_offset_is_a_position_or_relative() {
        for (text, expected) in [
            ("7", NewOffset::Position(OffsetPlace::At(7))),
            ("latest", NewOffset::Position(OffsetPlace::Latest)),
            ("time:5", NewOffset::Position(OffsetPlace::Time(5))),
            ("+3", NewOffset::Relative(3)),
            ("-3", NewOffset::Relative(-3)),
        ] {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        for wrong in ["soon", "", "-", "+x", "1.5"] {
            assert!(wrong.parse::<NewOffset>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_target_is_a_topic_or_one_partition_of_it() {
        for (text, topic, partition) in [("a.b", "a.b", None), ("a.b:2", "a.b", Some(2))] {
            let target: Target = text.parse().expect("a valid target");
            assert_eq!((target.topic.as_str(), target.partition), (topic, partition));
        }
        assert!("a:".parse::<Target>().is_err() && "a:b".parse::<Target>().is_err());
    }
}

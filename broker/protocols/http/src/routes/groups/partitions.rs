//! Lists of partitions in a request, each with a value such as an offset.

use std::collections::HashSet;

use levada_api::{ErrorCode, GroupPlace, Problem, echo};
use levada_model::limits::GROUP_OFFSETS_MAX;
use levada_model::{Offset, PartitionIndex, TopicName};

use crate::problems::invalid_field;

/// A partition of a request with its value, as the engine expects it.
pub(crate) type WithPartition<O> = (TopicName, PartitionIndex, O);

/// Reads the partitions of the field `list`, each of which may be there once.
///
/// # Errors
/// When there are more than [`GROUP_OFFSETS_MAX`]; or all invalid names of topics, and else all repeated partitions.
pub(crate) fn read_partitions<'a, O>(
    list: &str,
    entries: impl ExactSizeIterator<Item = (&'a str, u32, O)>,
) -> Result<Vec<WithPartition<O>>, Problem> {
    if entries.len() > GROUP_OFFSETS_MAX {
        let detail = format!("{} partitions are too many: expected at most {GROUP_OFFSETS_MAX}", entries.len());
        return Err(invalid_field(format!("/{list}"), detail));
    }
    let mut seen = HashSet::new();
    read(list, entries, |index, topic, partition, _| {
        let is_repeated = !seen.insert((topic, partition));
        is_repeated.then(|| {
            let detail = format!("partition {partition} of {} is there twice", echo(topic));
            (format!("/{list}/{index}/partition"), detail)
        })
    })
}

/// Reads records, each of which may be there once.
///
/// # Errors
/// As [`read_partitions`].
pub(super) fn read_records(list: &str, records: &[GroupPlace]) -> Result<Vec<WithPartition<Offset>>, Problem> {
    let mut seen = HashSet::new();
    read(list, group_places(records), |index, topic, partition, offset: &Offset| {
        let is_repeated = !seen.insert((topic, partition, *offset));
        is_repeated.then(|| (format!("/{list}/{index}"), format!("offset {offset} is there twice")))
    })
}

/// Offsets of a request, for [`read_partitions`].
pub(crate) fn group_places(offsets: &[GroupPlace]) -> impl ExactSizeIterator<Item = (&str, u32, Offset)> {
    offsets.iter().map(|entry| (entry.topic.as_str(), entry.partition, Offset(entry.offset)))
}

fn read<'a, O>(
    list: &str,
    entries: impl Iterator<Item = (&'a str, u32, O)>,
    mut repeated_at: impl FnMut(usize, &'a str, u32, &O) -> Option<(String, String)>,
) -> Result<Vec<WithPartition<O>>, Problem> {
    let mut partitions = Vec::new();
    let mut invalid = Vec::new();
    let mut repeated = Vec::new();
    for (index, (topic, partition, value)) in entries.enumerate() {
        repeated.extend(repeated_at(index, topic, partition, &value));
        match TopicName::new(topic) {
            Ok(topic) => partitions.push((topic, PartitionIndex(partition), value)),
            Err(error) => invalid.push((format!("/{list}/{index}/topic"), error.to_string())),
        }
    }
    if !invalid.is_empty() {
        let problem = Problem::new(ErrorCode::InvalidOffset, "some of the topic names are invalid");
        return Err(problem.at_each(invalid.into_iter()));
    }
    if let Some((_, first)) = repeated.first() {
        return Err(Problem::new(ErrorCode::InvalidField, first.clone()).at_each(repeated.into_iter()));
    }
    Ok(partitions)
}

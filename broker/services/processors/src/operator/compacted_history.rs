//! Finds the records of a stream whose row compaction may have removed from the table of a stream-table join.
//!
//! Compaction keeps the last versions of each key. So a record gets its row if the join has missed no removed record,
//! or if the record is not older than the first remaining version of its key. The join reads a *copy* of the table
//! ahead of the stream, and that copy shows these versions. Not here: expired tombstones that leave deleted rows in a
//! state (`tasks::task::source`).

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use levada_api::ProcessorJoin;
use levada_log::Removal;
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName, WarningCode};

use crate::steps::findings::{Findings, WarningRule};
use crate::steps::outcome::{Locate, Output, RowRole};

/// The limit for the keys whose first versions a join remembers. Each old record of a further key counts as doubtful.
const KEYS_MAX: usize = 200_000;
/// The approximate memory for one remembered key.
const KEY_BYTES: usize = 24;

/// How a join gets the records of a partition that it needs the history of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryRead {
    /// The join reads the partition as the copy of its table.
    Copy,
    /// The join reads the partition as its table, in time order.
    Versions,
    /// Through earlier stages, which compute its table.
    Derived,
}

/// What one join has missed of its table's history.
#[derive(Default)]
pub(crate) struct CompactedHistory {
    /// The topic that has lost records; none while the join has missed nothing.
    table: Option<TopicName>,
    /// Whether the table's times are in a column. They cannot be compared with the timestamps of a log.
    has_own_times: bool,
    gaps: BTreeMap<(TopicName, PartitionIndex), Gap>,
    key_count: usize,
    /// A record before this time is doubtful if no gap has its key.
    blind_until: Option<Timestamp>,
}

/// The part of a partition in which the copy has missed records.
struct Gap {
    from: Offset,
    removal: Removal,
    /// The time of each key's first remaining version, by the hash of the key.
    first_times: HashMap<u64, Timestamp>,
}

impl CompactedHistory {
    pub(crate) fn new(join: Option<&ProcessorJoin>) -> Self {
        Self { has_own_times: join.is_some_and(|join| join.right.row.timestamp.is_some()), ..Self::default() }
    }

    /// Notes a read from an offset on. `removal` must be from after that read.
    pub(crate) fn note_read(
        &mut self,
        read: HistoryRead,
        (topic, partition): (&TopicName, PartitionIndex),
        from: Offset,
        removal: Removal,
    ) {
        if removal.end <= from {
            return;
        }
        self.table.get_or_insert_with(|| topic.clone());
        let key = (topic.clone(), partition);
        let is_known = self.gaps.get(&key).is_some_and(|gap| gap.from <= from && gap.removal.end == removal.end);
        if !is_known && read == HistoryRead::Copy {
            let replaced = self.gaps.insert(key, Gap { from, removal, first_times: HashMap::new() });
            if let Some(replaced) = replaced {
                self.key_count -= replaced.first_times.len();
                self.doubt_until(topic, replaced.removal.replaced_until);
            }
        } else if !is_known {
            self.doubt_until(topic, removal.replaced_until);
        }
        // A key whose tombstone has expired has no version left.
        if removal.tombstones_end > from {
            self.doubt_until(topic, removal.replaced_until);
        }
    }

    /// Notes the outputs of a read for the copy, after [`note_read`](Self::note_read).
    pub(crate) fn note_copies(&mut self, (topic, partition): (&TopicName, PartitionIndex), outputs: &[Output]) {
        let Some(gap) = self.gaps.get_mut(&(topic.clone(), partition)) else { return };
        let until = gap.removal.replaced_until;
        let rows = outputs.iter().filter(|output| matches!(output.role, RowRole::Right | RowRole::Copy));
        // A later row has replaced no removed one.
        for row in rows.filter(|row| row.stored_at <= until) {
            if self.key_count == KEYS_MAX {
                self.blind_until = self.blind_until.max(Some(until));
                return;
            }
            gap.first_times.entry(hash_of(row)).or_insert_with(|| {
                self.key_count += 1;
                row.timestamp
            });
        }
    }

    /// Makes all records before a time doubtful, unless the copy shows their rows.
    pub(crate) fn doubt_until(&mut self, table: &TopicName, until: Timestamp) {
        self.table.get_or_insert_with(|| table.clone());
        self.blind_until = self.blind_until.max(Some(until));
    }

    /// What a join that continues without this memory must [doubt](Self::doubt_until).
    pub(crate) fn doubtful_until(&self) -> Option<Timestamp> {
        self.gaps.values().map(|gap| gap.removal.replaced_until).chain(self.blind_until).max()
    }

    /// Counts the doubtful records among the outputs that the join gets.
    pub(crate) fn count_doubtful(&self, outputs: &[Output], locate: Locate<'_>, findings: &mut Findings) {
        let Some(table) = &self.table else { return };
        let mut doubtful = outputs.iter().filter(|output| output.role == RowRole::Left && self.is_doubtful(output));
        let Some(first) = doubtful.next() else { return };
        let cause = format!(
            "with a time for which compaction may have removed the row of {table}: to keep the history, set \
             min.compaction.lag.ms for {table}, or store the join as a stream before compaction"
        );
        let count = 1 + doubtful.count() as u64;
        findings.count(WarningCode::HistoryCompacted, &cause, WarningRule::Recent, count, || {
            (locate(first), format!("its time is {}", first.timestamp.to_iso()))
        });
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.key_count * KEY_BYTES
    }

    fn is_doubtful(&self, record: &Output) -> bool {
        let key = hash_of(record);
        match self.gaps.values().filter_map(|gap| gap.first_times.get(&key)).max() {
            Some(first_time) => record.timestamp < *first_time,
            None => {
                let time = if self.has_own_times { record.stored_at } else { record.timestamp };
                self.blind_until.is_some_and(|until| time < until)
            }
        }
    }
}

fn hash_of(output: &Output) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(&output.group)
}

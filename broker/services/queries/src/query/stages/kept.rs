//! Lets the aggregate of a live query continue with the groups of its last computation, so that it reads only the new
//! records. Not here: which plans can do that (`levada_sql::plan::LivePlan`), and the groups themselves
//! (`levada_processors::KeptGroups`).

use levada_model::{Offset, Timestamp};
use levada_processors::{KeptGroups, MemoryRun};
use levada_sql::plan::{ClockUse, GroupEffect};

use super::{Run, Stages};
use crate::key_index::KeyLocation;
use crate::query::sources::SECOND_MS;
use crate::reader::Reader;

/// The partial states take at most this part (1/N) of a query's memory.
const PARTIALS_PART: usize = 4;

/// The groups of a computation, and what they depend on.
pub(crate) struct KeptAggregate {
    pub(in crate::query) groups: KeptGroups,
    as_of: Timestamp,
    coverage: Coverage,
}

/// The records that the groups of a computation cover.
pub(in crate::query) struct Coverage {
    /// One reader for each partition, to notice an unclean election. In a stream, it is after the groups' records.
    readers: Vec<Reader>,
    /// The log starts, if the source is a stream.
    log_starts: Vec<Offset>,
    /// The rows, ordered by partition and offset, if the source is a table.
    rows: Vec<KeyLocation>,
}

impl Stages {
    /// Gives the aggregate the earlier groups if they are still right, and else new ones. Call it when the round has
    /// begun. None if the groups of this computation cannot be kept.
    pub(in crate::query) async fn continue_groups(
        &mut self,
        earlier: Option<Box<KeptAggregate>>,
        clock_uses: &[ClockUse],
        now: Timestamp,
        memory_bytes: usize,
    ) -> Option<Coverage> {
        let coverage = self.coverage()?;
        let range = clock_uses.iter().find(|clock_use| matches!(clock_use.effect, GroupEffect::Expires { .. }));
        let mut groups = match earlier {
            Some(earlier) if coverage.includes(&earlier.coverage) && earlier.follows_clock(clock_uses, now) => {
                let Coverage { readers, rows, .. } = &earlier.coverage;
                self.sources.readers_mut().zip(readers).for_each(|(reader, kept)| reader.skip_to(kept.next));
                self.sources.skip_rows(rows);
                earlier.groups
            }
            _ if range.is_some() => KeptGroups::expiring(memory_bytes / PARTIALS_PART),
            _ => KeptGroups::lasting(),
        };
        if let Some(start) = range.and_then(|range| range.time_ms(now))
            && groups.first_end().is_some_and(|end| end <= start)
        {
            let expire = move || {
                groups.expire(start);
                groups
            };
            groups = self.service.processors.slices(self.sources.principal()).run(expire).await;
        }
        self.aggregate().continue_groups(groups);
        Some(coverage)
    }

    /// Returns `None` if the next computation must read all records, as after lost records, which it must count again.
    pub(in crate::query) fn take_groups(
        &mut self,
        mut coverage: Coverage,
        now: Timestamp,
    ) -> Option<Box<KeptAggregate>> {
        if self.sources.warnings().next().is_some() {
            return None;
        }
        coverage.readers.extend(self.sources.readers_mut().map(|reader| reader.clone()));
        Some(Box::new(KeptAggregate { groups: self.aggregate().take_groups()?, as_of: now, coverage }))
    }

    /// The stage that reads the only source.
    pub(in crate::query) fn aggregate(&mut self) -> &mut MemoryRun {
        match &mut self.stages[self.sources.source_of(0).stage].run {
            Run::Document(run) => run,
            Run::Once(_) => unreachable!("only a document reads a topic"),
        }
    }

    /// The coverage of a computation that has read nothing yet. A stream adds its readers at the end.
    fn coverage(&mut self) -> Option<Coverage> {
        let rows = self.sources.skippable_rows()?;
        let log_starts = self.sources.readers_mut().map(|reader| reader.partition.log_start()).collect();
        let topic = &self.sources.source_of(0).topic;
        let mut readers = Vec::new();
        if !rows.is_empty() {
            readers.extend(topic.state_full().partitions().map(|partition| Reader::new(topic, partition, Offset(0))));
        }
        Some(Coverage { readers, log_starts, rows })
    }
}

impl Coverage {
    /// Whether it still has all records of an earlier coverage. An update of a row replaces its record.
    fn includes(&self, earlier: &Self) -> bool {
        let mut rows = self.rows.iter();
        self.log_starts == earlier.log_starts
            && earlier.readers.iter().all(|reader| reader.is_in(&reader.topic.state()) && !reader.is_unclean())
            && earlier.rows.iter().all(|known| rows.any(|row| row == known))
    }
}

impl KeptAggregate {
    pub(crate) fn memory_bytes(&self) -> usize {
        let Coverage { readers, rows, .. } = &self.coverage;
        self.groups.memory_bytes() + size_of_val(&readers[..]) + size_of_val(&rows[..])
    }

    /// Whether the clock has done nothing to the groups but end whole seconds of their rows.
    fn follows_clock(&self, clock_uses: &[ClockUse], now: Timestamp) -> bool {
        clock_uses.iter().all(|clock_use| match clock_use.effect {
            GroupEffect::None => true,
            GroupEffect::Discards => !clock_use.differs(self.as_of, now),
            GroupEffect::Expires { .. } => {
                let starts = clock_use.time_ms(self.as_of).zip(clock_use.time_ms(now));
                starts.is_some_and(|(old, new)| {
                    new.checked_sub(old).is_some_and(|ms| ms >= 0 && ms % SECOND_MS == 0)
                        && self.groups.warning_end().is_none_or(|end| new < end)
                })
            }
        })
    }
}

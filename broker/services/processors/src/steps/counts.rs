//! How many records a task has read, written and left out, with the findings that say why.

use std::ops::Range;

use levada_engine::RecordLocation;
use levada_extension::CallBatch;
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName, Warning, WarningCode};
use serde::{Deserialize, Serialize};

use super::findings::{Findings, Totals, WarningRule};
use super::outcome::{BatchOutcome, RecordFlaw};
use super::sink_format::WrittenFormats;
use crate::views::FlawedValues;

/// The counts of [`ProcessorTask`](levada_api::ProcessorTask). The names are part of the change log's format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) skipped: u64,
    pub(crate) lost: u64,
    pub(crate) errors: u64,
    pub(crate) records_in: u64,
    pub(crate) records_out: u64,
    pub(crate) dead_letters: u64,
    pub(crate) dropped_late: u64,
    pub(crate) not_numbers: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) failed_expressions: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unsorted: u64,
    pub(crate) steps_out: Vec<u64>,
    #[serde(default, skip_serializing_if = "Findings::is_empty")]
    pub(crate) findings: Findings,
    #[serde(default, skip_serializing_if = "WrittenFormats::is_empty")]
    pub(crate) formats: WrittenFormats,
    /// The end of the source's expired tombstones, as the task has last seen it ahead of its position. Stored from
    /// feature level 18 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tombstones_end: Option<Offset>,
    /// The end of the records that compaction had removed from a table when a join began to read its versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) removed_end: Option<Offset>,
    /// The values of the findings' records, and how many records they cover. Only a materialized view's run has them.
    #[serde(skip)]
    pub(crate) flawed_values: Option<Box<(FlawedValues, u64)>>,
}

impl Counts {
    pub(crate) fn add(&mut self, new: &Self) {
        self.skipped += new.skipped;
        self.lost += new.lost;
        self.errors += new.errors;
        self.records_in += new.records_in;
        self.records_out += new.records_out;
        self.dead_letters += new.dead_letters;
        self.dropped_late += new.dropped_late;
        self.not_numbers += new.not_numbers;
        self.failed_expressions += new.failed_expressions;
        self.unsorted += new.unsorted;
        self.tombstones_end = self.tombstones_end.max(new.tombstones_end);
        self.removed_end = self.removed_end.max(new.removed_end);
        self.add_steps(new.steps_out.iter().copied());
        self.formats.add(&new.formats);
        self.findings.add(&new.findings);
        self.findings.limit_keys();
    }

    /// Counts the records of a partition's batch that are in a range.
    pub(crate) fn add_batch(
        &mut self,
        judged: &BatchOutcome,
        (topic, partition): (&TopicName, PartitionIndex),
        done: &Range<Offset>,
    ) {
        self.records_in += within(&judged.inputs, done, |input| input.offset).len() as u64;
        self.add_located(judged, done, &|offset| (topic.clone(), partition, offset));
    }

    /// Counts the outcomes of records that were not read. `locate` returns the place that a warning names for a record.
    pub(crate) fn add_located(
        &mut self,
        judged: &BatchOutcome,
        done: &Range<Offset>,
        locate: &dyn Fn(Offset) -> RecordLocation,
    ) {
        self.skipped += count_within(&judged.skipped, done);
        self.add_steps(judged.passed.iter().map(|passed| count_within(passed, done)));
        self.failed_expressions += count_within(&judged.failed_expressions, done);
        for RecordFlaw { code, cause, rule, detail, offsets } in judged.flaws.values().chain(&judged.faults) {
            let count = count_within(offsets, done);
            self.findings.count(*code, cause, *rule, count, || (locate(offsets[0]), detail.clone()));
        }
    }

    /// Notes the keys of the records that [`add_batch`](Self::add_batch) has counted with a flaw. `batch` has them as
    /// they are stored.
    pub(crate) fn note_keys(&mut self, judged: &BatchOutcome, batch: &CallBatch, done: &Range<Offset>) {
        for RecordFlaw { code, offsets, .. } in judged.flaws.values().chain(&judged.faults) {
            let mut records = batch.records().flatten().peekable();
            for offset in within(offsets, done, |offset| *offset) {
                while records.next_if(|record| record.offset < *offset).is_some() {}
                let record = records.peek().filter(|record| record.offset == *offset);
                self.findings.note_key(*code, record.and_then(|record| record.key));
            }
        }
        self.findings.limit_keys();
    }

    /// A finding for the dead letters that have none, because an earlier release has counted them. `errors` cannot
    /// tell: it also counts each further failure of a window.
    pub(crate) fn missing_findings(&self, change_log: &TopicName) -> Findings {
        let count = self.dead_letters.saturating_sub(self.findings.known_dead_letters());
        let cause = "failed, and went to the dead letters before an upgrade: remove the cause, and redrive them";
        let location = (change_log.clone(), PartitionIndex(0), Offset(0));
        let mut missing = Findings::default();
        missing.count(WarningCode::DeadLettered, cause, WarningRule::Recent, count, || {
            (location, "each dead letter has its reason".to_owned())
        });
        missing
    }

    /// The warnings for the author of the processor.
    pub(crate) fn warnings(&self, now: Timestamp) -> impl Iterator<Item = Warning> {
        self.warnings_with_rules(now).map(|(warning, _)| warning).chain(self.formats.warnings())
    }

    /// The warnings about findings, each with the rule that makes it a warning.
    pub(crate) fn warnings_with_rules(&self, now: Timestamp) -> impl Iterator<Item = (Warning, WarningRule)> {
        self.findings.warnings(Totals { records_in: self.records_in, steps_out: &self.steps_out, now })
    }

    fn add_steps(&mut self, new: impl ExactSizeIterator<Item = u64>) {
        self.steps_out.resize(self.steps_out.len().max(new.len()), 0);
        self.steps_out.iter_mut().zip(new).for_each(|(count, new)| *count += new);
    }
}

/// The items in a range, of a list in the order of the offsets.
pub(crate) fn within<'a, T>(items: &'a [T], range: &Range<Offset>, offset: impl Fn(&T) -> Offset) -> &'a [T] {
    let items = &items[..items.partition_point(|item| offset(item) < range.end)];
    &items[items.partition_point(|item| offset(item) < range.start)..]
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn count_within(offsets: &[Offset], range: &Range<Offset>) -> u64 {
    within(offsets, range, |offset| *offset).len() as u64
}

#[cfg(test)]
mod tests {
    use levada_metadata::StateLayout;
    use levada_model::ProcessorName;

    use super::*;

    #[test]
    fn dead_letters_without_a_finding_get_one_once() {
        let log = StateLayout::change_log_name(&ProcessorName::new("p").expect("a name"));
        let mut counts = Counts { errors: 20, dead_letters: 7, ..Counts::default() };
        for (code, count) in [(WarningCode::Failed, 3), (WarningCode::DeadLettered, 1)] {
            let first = || ((log.clone(), PartitionIndex(0), Offset(0)), String::new());
            counts.findings.count(code, code.as_str(), WarningRule::Recent, count, first);
        }
        let missing = counts.missing_findings(&log);
        assert_eq!(
            missing.of_result().map(|warning| (warning.code, warning.number())).collect::<Vec<_>>(),
            [(WarningCode::DeadLettered, 6)]
        );
        counts.findings.add(&missing);
        for version in [0, 1] {
            counts.findings.move_to(version);
            assert!(counts.missing_findings(&log).is_empty());
        }
    }
}

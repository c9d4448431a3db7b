//! Collects the result of a processor's dry run within its limit, and compares two results.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::DryRunFailure;
use levada_extension::GroupWindow;
use levada_model::{Offset, PartitionIndex, limits};

use super::types::{DryRunRow, ProcessorDryRun};
use crate::in_memory::{Cause, SinkRecord, Tally};

/// The memory of a row or a failure without its bytes. Its other fields in a response are smaller.
const ENTRY_BYTES: usize = size_of::<DryRunRow>() + size_of::<RowId>();

/// The result of one document so far.
#[derive(Default)]
pub(super) struct Report {
    pub(super) result: ProcessorDryRun,
    /// One for each row.
    ids: Vec<RowId>,
    bytes: usize,
}

/// What makes the rows of two documents a pair.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RowId {
    /// The index of the history, the offset of the input, and the index among its outputs.
    Output(usize, Offset, usize),
    Window(Arc<str>, Option<GroupWindow>),
}

impl Report {
    /// Adds what a run has given last. `source_of` returns the index of an input's history, and its partition.
    pub(super) fn add(
        &mut self,
        records: Vec<SinkRecord>,
        tally: &mut Tally,
        source_of: &dyn Fn(usize) -> (usize, PartitionIndex),
    ) {
        let trace = tally.trace.as_mut().expect("a dry run has a trace");
        for (place, reason) in trace.failures.drain(..) {
            if self.fits(reason.len()) {
                let (_, partition) = source_of(place.input);
                self.result.failed.push(DryRunFailure { partition: partition.0, offset: place.offset.0, reason });
            }
        }
        for ((_, timestamp, record), Cause { place, window }) in records.into_iter().zip(trace.causes.drain(..)) {
            let (history, partition) = source_of(place.input);
            let id = match (window, self.ids.last()) {
                (Some((key, window)), _) => RowId::Window(key, window),
                (None, Some(RowId::Output(last, offset, number))) if (*last, *offset) == (history, place.offset) => {
                    RowId::Output(history, place.offset, number + 1)
                }
                (None, _) => RowId::Output(history, place.offset, 0),
            };
            if self.fits(record.size_bytes()) {
                self.ids.push(id);
                self.result.rows.push((partition, place.offset, timestamp, record));
            }
        }
        self.result.records_in = trace.records_in;
        self.result.truncated |= trace.output_bytes > limits::DRY_RUN_OUTPUT_BYTES_MAX;
    }

    /// The result with only the rows whose timestamp or record differs in `other`.
    pub(super) fn compare(mut self, mut other: Self) -> ProcessorDryRun {
        let mut pairs: BTreeMap<RowId, [Option<DryRunRow>; 2]> = BTreeMap::new();
        for (side, report) in [&mut self, &mut other].into_iter().enumerate() {
            for (id, row) in report.ids.drain(..).zip(report.result.rows.drain(..)) {
                // The last row of a window counts. After a tombstone, the window does not exist.
                let exists = row.3.value.is_some() || matches!(id, RowId::Output(..));
                pairs.entry(id).or_default()[side] = exists.then_some(row);
            }
        }
        pairs.retain(|_, pair| {
            let [own, other] =
                pair.each_ref().map(|row| row.as_ref().map(|(_, _, timestamp, record)| (timestamp, record)));
            own != other
        });
        let rows = pairs.values().filter_map(|[own, _]| own.clone()).collect();
        ProcessorDryRun { rows, differences: Some(pairs.into_values().map(Into::into).collect()), ..self.result }
    }

    fn fits(&mut self, bytes: usize) -> bool {
        self.bytes += ENTRY_BYTES + bytes;
        self.result.truncated |= self.bytes > limits::DRY_RUN_OUTPUT_BYTES_MAX;
        !self.result.truncated
    }
}

//! Collects the result of a processor's dry run within its limit, and compares two results.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_extension::GroupWindow;
use levada_model::{Offset, PartitionIndex, limits};

use super::types::{DryRunRow, ProcessorDryRun};
use crate::processors::Counts;

/// The memory of a row or a failure without its bytes. Its other fields in a response are smaller.
const ENTRY_BYTES: usize = size_of::<DryRunRow>() + size_of::<RowId>();

/// The result of one document so far.
#[derive(Default)]
pub(super) struct Report {
    pub(super) result: ProcessorDryRun,
    /// What a task would count.
    pub(super) counts: Counts,
    /// One for each row.
    ids: Vec<RowId>,
    bytes: usize,
}

/// What makes the rows of two documents a pair.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowId {
    /// The index of the history, the offset of the input, and the index among its outputs.
    Output(usize, Offset, usize),
    Window(Arc<str>, Option<GroupWindow>),
}

impl Report {
    pub(super) fn add_row(&mut self, id: RowId, row: DryRunRow) {
        if self.fits(row.3.size_bytes()) {
            self.ids.push(id);
            self.result.rows.push(row);
        }
    }

    pub(super) fn add_failure(&mut self, partition: PartitionIndex, offset: Offset, reason: String) {
        if self.fits(reason.len()) {
            self.result.failed.push((partition, offset, reason));
        }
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

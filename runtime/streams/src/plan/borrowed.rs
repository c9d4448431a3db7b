//! The folds and rows of a plan, for an aggregator that borrows its input. Not here: the search for a row that fails
//! (`calls`).

use levada_extension::{BorrowedCalls, BorrowedGroup, FoldStep, ModuleCallError, Moment};

use super::{Chain, Handle, Plan};
use crate::calls::CALL_GROUPS_MAX;
use crate::types::{KeyedRecord, Row};

impl Plan {
    pub(super) fn fold_borrowed(
        &mut self,
        aggregator: &dyn BorrowedCalls,
        moment: Moment,
        chains: &[Chain],
        records: &[KeyedRecord<'_>],
    ) -> Result<(), ModuleCallError> {
        for chains in chains.chunks(CALL_GROUPS_MAX) {
            // Room for two records in each chain.
            let mut steps = Vec::with_capacity(5 * chains.len());
            let mut answered = Vec::with_capacity(2 * chains.len());
            for chain in chains {
                steps.push(FoldStep::Begin(&chain.key, chain.from.map(|from| &*self.node(from).value)));
                let mut next = Some(chain.first);
                while let Some(handle) = next {
                    let node = self.node(handle);
                    let record = &records[node.record as usize];
                    let offset = record.origin.map_or(record.offset, |origin| origin.offset);
                    steps.push(FoldStep::Add(offset, record.value));
                    next = node.next;
                    if node.is_needed || next.is_none() {
                        steps.push(FoldStep::Answer);
                        answered.push(handle);
                    }
                }
            }
            let values = aggregator.fold_steps(moment, &steps)?;
            for (handle, value) in answered.into_iter().zip(values) {
                self.node_mut(handle).value = value;
            }
        }
        Ok(())
    }

    pub(super) fn compute_borrowed(
        &self,
        aggregator: &dyn BorrowedCalls,
        moment: Moment,
        sources: &[(u32, Handle)],
        rows: &mut [Row],
    ) -> Result<(), ModuleCallError> {
        for sources in sources.chunks(CALL_GROUPS_MAX) {
            let groups = sources.iter().map(|(row, source)| {
                let row = &rows[*row as usize];
                BorrowedGroup { key: &row.key, window: row.window, accumulator: &self.node(*source).value }
            });
            let values = aggregator.results(moment, &groups.collect::<Vec<_>>())?;
            for ((row, source), value) in sources.iter().zip(values) {
                let row = &mut rows[*row as usize];
                (row.value, row.accumulator) = (value, self.node(*source).value.clone());
            }
        }
        Ok(())
    }
}

//! The calls of [`EntryAggregator`] for a query. Not here: how one list uses its entries (`tail`).

use std::mem;

use bytes::Bytes;
use levada_extension::{CallBatch, Entries, EntryAggregator, EntrySet, Groups, ModuleCallError};

use super::aggregator::{SqlAggregator, of_group};
use super::call::Change;
use super::encoding::StateError;
use super::list::ListRule;
use super::state::{GroupState, module_part, read_start};
use super::sum::ExactSum;
use super::tail::{Tails, list_of};

impl EntryAggregator for SqlAggregator {
    fn set_of(&self, accumulator: &[u8]) -> Option<EntrySet> {
        read_start(accumulator).ok()?.0
    }

    fn fold_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        each_record: bool,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        self.change(Change::Add, groups, batch, each_record, Tails::Entries(entries))
    }

    fn subtract_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        self.change(Change::Subtract, groups, batch, false, Tails::Entries(entries))
    }

    fn merge_with(&self, groups: &Groups, entries: &mut dyn Entries) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut answers = self.merge_answers(groups)?;
        let mut tails = Tails::Entries(entries);
        for group in &groups.groups {
            let state = self.merge_group(&group.accumulators, &mut tails);
            answers.push(&state.map_err(|error| of_group(error, &group.key))?, &group.key)?;
        }
        Ok(answers.finish())
    }

    fn add_entries(
        &self,
        accumulator: &[u8],
        added: &[(Vec<u8>, Vec<u8>)],
        entries: &mut dyn Entries,
    ) -> Result<Bytes, ModuleCallError> {
        self.add_to_merged(accumulator, added, &mut Tails::Entries(entries)).map_err(|error| error.of("a session"))
    }
}

impl SqlAggregator {
    fn merge_group(&self, accumulators: &[Bytes], tails: &mut Tails<'_>) -> Result<GroupState, StateError> {
        let layout = self.layout();
        let mut parts = vec![self.new_state(); accumulators.len()];
        parts.iter_mut().zip(accumulators).try_for_each(|(part, accumulator)| part.read(accumulator, layout))?;

        // The lists with tails in the largest set take no part in the merge. They get the merged heads of the others.
        let mut merged = self.new_state();
        let mut with_tails = Vec::new();
        let mut totals: Box<[ExactSum]> = Box::default();
        let with_sets = parts.iter_mut().filter(|part| part.tails.set.is_some());
        if let Some(largest) = with_sets.max_by_key(|part| part.lists.iter().map(|list| list.tail).sum::<u64>()) {
            merged.tails.set = largest.tails.set;
            let lists = largest.lists.iter_mut().enumerate().filter(|(_, list)| list.tail > 0);
            with_tails.extend(lists.map(|(index, list)| (index, mem::take(list))));
            totals.clone_from(&largest.sums);
        }
        parts.iter().try_for_each(|part| merged.merge(part, layout))?;
        for (index, list) in with_tails {
            let others = mem::replace(&mut merged.lists[index], list);
            if let Some(total) = layout.lists[index].total {
                merged.sums[total.index()] = mem::take(&mut totals[total.index()]);
            }
            for item in 0..others.len() {
                levada_model::cancellation_point();
                let (count, value) = others.get(item, &layout.lists[index])?;
                merged.whole_list(index, layout, tails).add(&value, count)?;
            }
        }
        merged.settle(layout, tails)?;
        Ok(merged)
    }

    fn add_to_merged(
        &self,
        accumulator: &[u8],
        added: &[(Vec<u8>, Vec<u8>)],
        tails: &mut Tails<'_>,
    ) -> Result<Bytes, StateError> {
        let layout = self.layout();
        let mut state = self.new_state();
        state.read(accumulator, layout)?;
        for (key, entry) in added {
            levada_model::cancellation_point();
            let index = list_of(key)?;
            if !layout.lists.get(index).is_some_and(ListRule::keeps_all) {
                return Err(StateError::Damaged);
            }
            state.whole_list(index, layout, tails).add_entry(key, entry)?;
            state.settle(layout, tails)?;
        }
        let module = layout.has_module.then(|| module_part(accumulator)).transpose()?;
        let mut out = Vec::with_capacity(accumulator.len());
        state.write(layout, module, &mut out)?;
        Ok(out.into())
    }
}

//! Executes a plan: the calls of the aggregator level by level, and then those for the rows.

use std::collections::BTreeMap;
use std::{iter, mem};

use bytes::Bytes;
use levada_extension::{CallBatch, CallSection, Group, ModuleCallError, SectionWriter};
use levada_model::TopicName;

use super::{Chain, Merge, Node, Plan, PlanRows, RangeFolds};
use crate::calls::{CALL_GROUPS_MAX, Caller, EntryCalls};
use crate::types::{Calls, KeyedRecord, RecordPlace};

impl Plan {
    /// Makes the calls. Up to `failures_max` rows may fail without a failure of the plan.
    pub(crate) fn execute(
        &mut self,
        calls: Calls<'_>,
        mut entries: Option<EntryCalls<'_>>,
        records: &[KeyedRecord<'_>],
        failures_max: usize,
    ) -> Result<PlanRows, ModuleCallError> {
        let short_values = Bytes::from(mem::take(&mut self.short_values));
        let mut start = 0;
        for handle in mem::take(&mut self.short_nodes) {
            let node = self.node_mut(handle);
            node.value = short_values.slice(start..start + node.size);
            start += node.size;
        }
        let mut caller = Caller::new(calls.moment);
        for level in mem::take(&mut self.levels) {
            self.execute_folds(&mut caller, calls, entries.as_mut(), &level.chains, records)?;
            self.execute_merges(&mut caller, calls, entries.as_mut(), &level.merges, 0)?;
            self.execute_subtractions(&mut caller, calls, entries.as_mut(), &level.subtractions, records)?;
        }
        self.execute_range_folds(calls, records)?;
        let pane_merges = mem::take(&mut self.pane_merges);
        self.execute_merges(&mut caller, calls, None, &pane_merges, failures_max)?;
        self.compute_rows(&mut caller, calls, failures_max)
    }

    fn execute_folds(
        &mut self,
        caller: &mut Caller,
        calls: Calls<'_>,
        mut entries: Option<&mut EntryCalls<'_>>,
        chains: &[Chain],
        records: &[KeyedRecord<'_>],
    ) -> Result<(), ModuleCallError> {
        if let (Some(aggregator), None) = (calls.aggregator.as_borrowed_calls(), &entries) {
            return self.fold_borrowed(aggregator, calls.moment, chains, records);
        }
        let (stepwise, at_once): (Vec<&Chain>, _) =
            chains.iter().partition(|chain| self.folds(chain).any(|node| node.is_needed && node.next.is_some()));
        // One call at a time, so that the answers need no large buffer.
        let stepwise = stepwise.chunks(CALL_GROUPS_MAX).map(|chains| (chains, true));
        for (all, each_record) in stepwise.chain(at_once.chunks(CALL_GROUPS_MAX).map(|chains| (chains, false))) {
            let answers = caller.call(
                all,
                0,
                |chain, group| self.fill_group(chain, group),
                |groups| {
                    let (batch, selected) = select_records(calls, &mut groups.groups, records);
                    let mut result = match &mut entries {
                        Some(with) => with.aggregator.fold_with(groups, &batch, each_record, with.entries),
                        None => calls.aggregator.fold(groups, &batch, each_record),
                    };
                    if let Err(ModuleCallError::Exceptions(exceptions)) = &mut result {
                        exceptions.iter_mut().for_each(|exception| exception.index = selected[exception.index]);
                    }
                    result
                },
            )?;
            let mut values = answers.items.into_iter();
            for chain in all {
                let mut next = Some(chain.first);
                while let Some(node) = next.map(|handle| &mut self.nodes[handle.index()]) {
                    next = node.next;
                    if each_record || next.is_none() {
                        node.value = values.next().unwrap_or_default();
                    }
                }
            }
        }
        Ok(())
    }

    fn execute_subtractions(
        &mut self,
        caller: &mut Caller,
        calls: Calls<'_>,
        mut entries: Option<&mut EntryCalls<'_>>,
        chains: &[Chain],
        records: &[KeyedRecord<'_>],
    ) -> Result<(), ModuleCallError> {
        let answers = caller.call(
            chains,
            0,
            |chain, group| self.fill_group(chain, group),
            |groups| {
                let (batch, _) = select_records(calls, &mut groups.groups, records);
                match &mut entries {
                    Some(with) => with.aggregator.subtract_with(groups, &batch, with.entries),
                    None => calls.aggregator.subtract(groups, &batch),
                }
            },
        )?;
        chains.iter().zip(answers.items).for_each(|(chain, value)| self.node_mut(chain.first).value = value);
        Ok(())
    }

    fn fill_group(&self, chain: &Chain, group: &mut Group) {
        group.key.push_str(&chain.key);
        group.accumulators.extend(chain.from.map(|from| self.node(from).value.clone()));
        group.records.extend(self.folds(chain).map(|node| node.record));
    }

    /// The results of a chain's folds, in order.
    fn folds(&self, chain: &Chain) -> impl Iterator<Item = &Node> {
        iter::successors(Some(self.node(chain.first)), |node| node.next.map(|next| self.node(next)))
    }

    fn execute_range_folds(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> Result<(), ModuleCallError> {
        let RangeFolds { accumulators, records: indexes, ranges } = mem::take(&mut self.range_folds);
        let Some(aggregator) = calls.aggregator.as_range_fold() else { return Ok(()) };
        if ranges.is_empty() {
            return Ok(());
        }
        let (batch, _) = select_records(calls, &mut [Group { records: indexes, ..Group::default() }], records);
        let before: Vec<_> = accumulators.iter().map(|(from, _)| from.map(|from| &*self.node(from).value)).collect();
        let after = aggregator.fold_ranges(&before, &batch, &ranges)?;
        accumulators.iter().zip(after).for_each(|((_, into), value)| self.node_mut(*into).value = value);
        Ok(())
    }

    fn execute_merges(
        &mut self,
        caller: &mut Caller,
        calls: Calls<'_>,
        mut entries: Option<&mut EntryCalls<'_>>,
        merges: &[Merge],
        failures_max: usize,
    ) -> Result<(), ModuleCallError> {
        let answers = caller.call(
            merges,
            failures_max,
            |merge, group| {
                group.key.push_str(&merge.key);
                group.accumulators.extend(merge.from.iter().map(|from| self.node(*from).value.clone()));
            },
            |groups| match &mut entries {
                Some(with) => with.aggregator.merge_with(groups, with.entries),
                None => calls.aggregator.merge(groups),
            },
        )?;
        for (merge, mut value) in merges.iter().zip(answers.items) {
            if let Some(with) = &mut entries
                && !merge.in_steps
            {
                value =
                    merge.from.iter().try_fold(value, |value, from| with.add_all(value, &self.node(*from).value))?;
            }
            self.node_mut(merge.into).value = value;
        }
        self.failed_merges.extend(answers.failures.into_iter().map(|(index, error)| (merges[index].into, error)));
        Ok(())
    }

    fn compute_rows(
        &mut self,
        caller: &mut Caller,
        calls: Calls<'_>,
        mut failures_max: usize,
    ) -> Result<PlanRows, ModuleCallError> {
        let mut rows = mem::take(&mut self.rows);
        let mut sources = mem::take(&mut self.row_sources);
        let mut errors = BTreeMap::new();
        sources.retain(|(row, source)| {
            let Some(error) = self.failed_merges.get(source) else { return true };
            errors.insert(*row as usize, error.clone());
            false
        });
        if let (Some(aggregator), 0) = (calls.aggregator.as_borrowed_calls(), failures_max) {
            self.compute_borrowed(aggregator, calls.moment, &sources, &mut rows)?;
            return Ok(PlanRows { rows, errors });
        }
        // One call at a time, so that its rows are still in the CPU's cache when they get their values.
        for sources in sources.chunks(CALL_GROUPS_MAX) {
            let answers = caller.call(
                sources,
                failures_max,
                |(row, source), group| {
                    let row = &rows[*row as usize];
                    group.key.push_str(&row.key);
                    group.window = row.window;
                    group.accumulators.push(self.node(*source).value.clone());
                },
                |groups| calls.aggregator.result(groups),
            )?;
            for ((row, source), value) in sources.iter().zip(answers.items) {
                let row = &mut rows[*row as usize];
                (row.value, row.accumulator) = (value, self.node(*source).value.clone());
            }
            failures_max -= answers.failures.len();
            errors.extend(answers.failures.into_iter().map(|(index, error)| (sources[index].0 as usize, error)));
        }
        Ok(PlanRows { rows, errors })
    }
}

/// Encodes the records that the groups contain, and changes the groups' indexes to those in the new batch. Also returns
/// the old index of each record of that batch.
fn select_records(calls: Calls<'_>, groups: &mut [Group], records: &[KeyedRecord<'_>]) -> (CallBatch, Vec<usize>) {
    // With subtractions, a batch can need a call for each record. Such a call must not visit all of them.
    let first = groups.iter().filter_map(|group| group.records.first()).min().map_or(0, |index| *index as usize);
    let end = groups.iter().filter_map(|group| group.records.last()).max().map_or(0, |index| *index as usize + 1);
    let records = &records[first..end];
    let mut new_indexes = vec![None; end - first];
    groups.iter().flat_map(|group| &group.records).for_each(|index| new_indexes[*index as usize - first] = Some(0));
    let mut sections = Vec::new();
    let mut writer = SectionWriter::default();
    let mut last = None;
    let reads_places = calls.aggregator.reads_places();
    let selected = new_indexes.iter_mut().zip(records).filter(|(new_index, _)| new_index.is_some());
    for (index, (new_index, record)) in (0..).zip(selected) {
        let origin = if reads_places { record.origin } else { None };
        if index > 0 && !shares_section(last, origin) {
            sections.push(finish_section(mem::take(&mut writer), last, calls));
        }
        let offset = origin.map_or(record.offset, |origin| origin.offset);
        writer.push(offset, record.time, record.key, record.value, record.headers);
        (*new_index, last) = (Some(index), origin);
    }
    sections.push(finish_section(writer, last, calls));
    for index in groups.iter_mut().flat_map(|group| &mut group.records) {
        *index = new_indexes[*index as usize - first].expect("the record was selected");
    }
    let selected = (first..).zip(new_indexes).filter_map(|(index, new_index)| new_index.and(Some(index)));
    (CallBatch { moment: calls.moment, sections }, selected.collect())
}

/// Whether a record can follow another in one section, which has the records of one partition in the order of their
/// offsets.
fn shares_section(last: Option<RecordPlace<'_>>, next: Option<RecordPlace<'_>>) -> bool {
    match (last, next) {
        (Some(last), Some(next)) => {
            (last.topic, last.partition) == (next.topic, next.partition) && last.offset <= next.offset
        }
        (last, next) => last.is_none() && next.is_none(),
    }
}

fn finish_section(writer: SectionWriter, origin: Option<RecordPlace<'_>>, calls: Calls<'_>) -> CallSection {
    let origin = origin.and_then(|origin| Some((TopicName::new(origin.topic).ok()?, origin.partition)));
    let (topic, partition) = origin.unwrap_or_else(|| (calls.topic.clone(), calls.partition));
    writer.finish(topic, partition)
}

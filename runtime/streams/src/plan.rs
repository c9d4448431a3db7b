//! A plan: the calls and rows of a batch, with handles for accumulators that do not exist yet, and its execution.
//!
//! Consecutive folds into one accumulator are a *chain*: one group of a `fold` call. A merge, a subtraction, or a second fold
//! that starts from the same accumulator, begins the next *level*. So the number of calls depends on the levels, not on the
//! records. Not here: what a window is (`planner`).

mod borrowed;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::ops::Range;
use std::{iter, mem};

use bytes::Bytes;
use levada_extension::{CallBatch, CallSection, Group, GroupWindow, ModuleCallError, SectionWriter};
use levada_model::limits::WINDOW_PLAN_BYTES_MAX;
use levada_model::{Timestamp, TopicName};

use crate::calls::{CALL_GROUPS_MAX, Caller, EntryCalls};
use crate::inline::{GroupKey, InlineBytes};
use crate::types::{Calls, KeyedRecord, RecordPlace, Row};

/// An accumulator of a plan. It has a value after the execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Handle(NonZeroU32);

#[derive(Default)]
pub(crate) struct Plan {
    nodes: Vec<Node>,
    /// The short accumulators that were loaded, one after the other. They share this buffer in the calls.
    short_values: Vec<u8>,
    /// Their nodes, in the same order.
    short_nodes: Vec<Handle>,
    levels: Vec<Level>,
    /// They start from stored accumulators, and only rows use them.
    range_folds: RangeFolds,
    /// They come after all levels, because only rows use them.
    pane_merges: Vec<Merge>,
    failed_merges: BTreeMap<Handle, ModuleCallError>,
    rows: Vec<Row>,
    /// The index of each row that is not a tombstone, and its accumulator.
    row_sources: Vec<(u32, Handle)>,
    /// Whether the execution may not compute an accumulator in the middle of a chain.
    pub(crate) skips_values: bool,
    /// An estimate of the bytes that the calls move.
    pub(crate) bytes: usize,
}

/// The rows of a plan.
pub(crate) struct PlanRows {
    pub(crate) rows: Vec<Row>,
    /// The errors of the rows that have no value because a call failed, by index.
    pub(crate) errors: BTreeMap<usize, ModuleCallError>,
}

#[derive(Default)]
struct Node {
    value: Bytes,
    /// The size of the stored accumulator from which it is computed.
    size: usize,
    /// The first level that can use the value.
    ready_at: u32,
    /// If it is the result of a fold or a subtraction: the index of its record.
    record: u32,
    /// The result of the next fold of its chain.
    next: Option<Handle>,
    /// Whether a chain of the previous level ends with this node.
    ends_chain: bool,
    /// Whether more than the next fold of its chain uses the value.
    is_needed: bool,
}

#[derive(Default)]
struct Level {
    chains: Vec<Chain>,
    merges: Vec<Merge>,
    /// Chains of one record.
    subtractions: Vec<Chain>,
}

struct Chain {
    key: GroupKey,
    from: Option<Handle>,
    /// The accumulator after its first record. Each one names the next.
    first: Handle,
}

struct Merge {
    key: GroupKey,
    from: Vec<Handle>,
    into: Handle,
    /// Whether later plans add the entries.
    in_steps: bool,
}

/// One call of a [`RangeFold`](levada_extension::RangeFold).
#[derive(Default)]
struct RangeFolds {
    /// Each accumulator before and after the call.
    accumulators: Vec<(Option<Handle>, Handle)>,
    /// The index of each record, ascending.
    records: Vec<u32>,
    /// The accumulators of each record.
    ranges: Vec<Range<usize>>,
}

impl Handle {
    fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

impl Plan {
    /// An empty plan with room for one fold and one row of each record.
    pub(crate) fn with_capacity(records: usize) -> Self {
        Self {
            nodes: Vec::with_capacity(2 * records),
            rows: Vec::with_capacity(records),
            row_sources: Vec::with_capacity(records),
            ..Self::default()
        }
    }

    /// Whether it has so many rows or accumulators, or enough bytes.
    pub(crate) fn is_full(&self, rows_max: usize) -> bool {
        self.nodes.len().max(self.rows.len()) >= rows_max || self.bytes >= WINDOW_PLAN_BYTES_MAX
    }

    /// A handle for a stored accumulator.
    pub(crate) fn load(&mut self, accumulator: &InlineBytes) -> Handle {
        self.bytes += accumulator.len();
        let handle = self.push(Node { size: accumulator.len(), ..Node::default() });
        match accumulator {
            InlineBytes::Short(..) => {
                self.short_values.extend_from_slice(accumulator);
                self.short_nodes.push(handle);
            }
            InlineBytes::Shared(bytes) => self.node_mut(handle).value = Bytes::from_owner(bytes.clone()),
        }
        handle
    }

    /// The accumulator `from` with one more record.
    pub(crate) fn fold(&mut self, key: &GroupKey, from: Option<Handle>, record: usize) -> Handle {
        let into = self.push(Node { record: index_u32(record), ends_chain: true, ..Node::default() });
        let (mut ready_at, size, continues) = from.map_or((0, 0, false), |from| {
            let node = self.node_mut(from);
            let continues = mem::take(&mut node.ends_chain);
            match continues {
                true => node.next = Some(into),
                false => node.is_needed = true,
            }
            let is_needed = node.is_needed;
            let found = (node.ready_at, node.size, continues);
            self.skips_values |= !is_needed;
            found
        });
        if !continues {
            self.level(ready_at).chains.push(Chain { key: key.clone(), from, first: into });
            ready_at += 1;
        }
        let node = self.node_mut(into);
        (node.ready_at, node.size) = (ready_at, size);
        into
    }

    /// The accumulator `from` without a record.
    pub(crate) fn subtract(&mut self, key: &GroupKey, from: Handle, record: usize) -> Handle {
        self.keep(from);
        let Node { ready_at, size, .. } = *self.node(from);
        let into = self.push(Node { record: index_u32(record), ready_at: ready_at + 1, size, ..Node::default() });
        self.level(ready_at).subtractions.push(Chain { key: key.clone(), from: Some(from), first: into });
        self.bytes += size;
        into
    }

    /// The stored accumulator `from` with the records of [`fold_range`](Self::fold_range). Such accumulators are numbered from 0.
    pub(crate) fn join_ranges(&mut self, from: Option<Handle>) -> Handle {
        let into = self.push(Node::default());
        self.range_folds.accumulators.push((from, into));
        into
    }

    /// Adds a record to the accumulators with these numbers. The aggregator must support this.
    pub(crate) fn fold_range(&mut self, record: usize, accumulators: Range<usize>) {
        self.range_folds.records.push(index_u32(record));
        self.range_folds.ranges.push(accumulators);
    }

    /// One accumulator for any number of them, in order of time. If the merge fails, the plan fails.
    pub(crate) fn merge_sessions(&mut self, key: &GroupKey, from: Vec<Handle>, in_steps: bool) -> Option<Handle> {
        if from.len() < 2 {
            return from.first().copied();
        }
        let (level, into) = self.push_merge(&from);
        self.level(level).merges.push(Merge { key: key.clone(), from, into, in_steps });
        Some(into)
    }

    /// The same for an accumulator that only a row uses. If the merge fails, this row fails.
    pub(crate) fn merge_panes(&mut self, key: &GroupKey, from: Vec<Handle>) -> Option<Handle> {
        if from.len() < 2 {
            return from.first().copied();
        }
        let (_, into) = self.push_merge(&from);
        // Thousands of windows may share the panes of this plan, which `load` has not counted.
        self.bytes += size_of_val(&from[..]);
        self.pane_merges.push(Merge { key: key.clone(), from, into, in_steps: false });
        Some(into)
    }

    /// Adds a row. Without an accumulator, it is a tombstone.
    pub(crate) fn add_row(&mut self, key: &GroupKey, window: Option<GroupWindow>, time: i64, source: Option<Handle>) {
        if let Some(source) = source {
            self.keep(source);
            self.bytes += key.len() + self.node(source).size;
            self.row_sources.push((index_u32(self.rows.len()), source));
        }
        self.rows.push(Row {
            key: key.clone(),
            window,
            timestamp: Timestamp(time),
            value: None,
            accumulator: Bytes::new(),
        });
    }

    /// Makes the execution compute this accumulator, also in the middle of a chain.
    pub(crate) fn keep(&mut self, handle: Handle) {
        self.node_mut(handle).is_needed = true;
    }

    /// A kept accumulator after the execution; none if its merge failed.
    pub(crate) fn value(&self, handle: Handle) -> Option<&[u8]> {
        (!self.failed_merges.contains_key(&handle)).then(|| &*self.node(handle).value)
    }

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
                    let batch = select_records(calls, &mut groups.groups, records);
                    match &mut entries {
                        Some(with) => with.aggregator.fold_with(groups, &batch, each_record, with.entries),
                        None => calls.aggregator.fold(groups, &batch, each_record),
                    }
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
                let batch = select_records(calls, &mut groups.groups, records);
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
        let batch = select_records(calls, &mut [Group { records: indexes, ..Group::default() }], records);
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

    /// Returns the level and the result of a merge.
    fn push_merge(&mut self, from: &[Handle]) -> (u32, Handle) {
        from.iter().for_each(|from| self.keep(*from));
        let level = from.iter().map(|from| self.node(*from).ready_at).max().unwrap_or(0);
        (level, self.push(Node { ready_at: level + 1, ..Node::default() }))
    }

    fn push(&mut self, node: Node) -> Handle {
        self.nodes.push(node);
        Handle(index_u32(self.nodes.len()).try_into().expect("there is a node"))
    }

    fn level(&mut self, level: u32) -> &mut Level {
        let level = level as usize;
        if level == self.levels.len() {
            // Most plans have one level, with about one chain for each row.
            let chains = Vec::with_capacity(if level == 0 { self.rows.capacity() } else { 0 });
            self.levels.push(Level { chains, ..Level::default() });
        }
        &mut self.levels[level]
    }

    fn node(&self, handle: Handle) -> &Node {
        &self.nodes[handle.index()]
    }

    fn node_mut(&mut self, handle: Handle) -> &mut Node {
        &mut self.nodes[handle.index()]
    }
}

/// Encodes the records that the groups contain, and changes the groups' indexes to those in the new batch.
fn select_records(calls: Calls<'_>, groups: &mut [Group], records: &[KeyedRecord<'_>]) -> CallBatch {
    // With subtractions, a batch can need a call for each record. Such a call must not visit all of them.
    let first = groups.iter().filter_map(|group| group.records.first()).min().map_or(0, |index| *index as usize);
    let end = groups.iter().filter_map(|group| group.records.last()).max().map_or(0, |index| *index as usize + 1);
    let records = &records[first..end];
    let mut places = vec![None; end - first];
    groups.iter().flat_map(|group| &group.records).for_each(|index| places[*index as usize - first] = Some(0));
    let mut sections = Vec::new();
    let mut writer = SectionWriter::default();
    let mut last = None;
    let reads_places = calls.aggregator.reads_places();
    let selected = places.iter_mut().zip(records).filter(|(place, _)| place.is_some());
    for (index, (place, record)) in (0..).zip(selected) {
        let origin = if reads_places { record.origin } else { None };
        if index > 0 && !shares_section(last, origin) {
            sections.push(finish_section(mem::take(&mut writer), last, calls));
        }
        let offset = origin.map_or(record.offset, |origin| origin.offset);
        writer.push(offset, record.time, record.key, record.value, record.headers);
        (*place, last) = (Some(index), origin);
    }
    sections.push(finish_section(writer, last, calls));
    for index in groups.iter_mut().flat_map(|group| &mut group.records) {
        *index = places[*index as usize - first].expect("the record was selected");
    }
    CallBatch { moment: calls.moment, sections }
}

/// Whether a record can follow another in one section, which has the records of one partition in the order of their offsets.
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

fn index_u32(index: usize) -> u32 {
    u32::try_from(index).expect("the size of a plan is limited")
}

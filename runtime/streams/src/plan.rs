//! A plan: the calls and rows of a batch, with handles for accumulators that do not exist yet.
//!
//! Consecutive folds into one accumulator are a *chain*: one group of a `fold` call. A merge, a subtraction, or a
//! second fold that starts from the same accumulator, begins the next *level*. So the number of calls depends on the
//! levels, not on the records. Not here: what a window is (`planner`), and how the calls are made (`execution`).

mod borrowed;
mod execution;

use std::collections::BTreeMap;
use std::mem;
use std::num::NonZeroU32;
use std::ops::Range;

use bytes::Bytes;
use levada_extension::{GroupWindow, ModuleCallError};
use levada_model::Timestamp;
use levada_model::limits::WINDOW_PLAN_BYTES_MAX;

use crate::inline::{GroupKey, InlineBytes};
use crate::types::Row;

/// An accumulator of a plan. It has a value after the execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Handle(NonZeroU32);

#[derive(Default)]
pub(crate) struct Plan {
    nodes: Vec<Node>,
    /// The short accumulators that were loaded, one after the other. They share this buffer in the calls.
    short_values: Vec<u8>,
    /// The nodes of the short accumulators, in the same order.
    short_nodes: Vec<Handle>,
    levels: Vec<Level>,
    /// The range folds. They start from stored accumulators, and only rows use them.
    range_folds: RangeFolds,
    /// The merges of panes. They come after all levels, because only rows use them.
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
    /// The index of the record, if the node is the result of a fold or a subtraction.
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

    /// Whether the plan has `rows_max` rows or accumulators, or enough bytes.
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

    /// The stored accumulator `from` with the records of [`fold_range`](Self::fold_range). Such accumulators are
    /// numbered from 0.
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

    /// Merges accumulators into one that only a row uses. If the merge fails, this row fails.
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

fn index_u32(index: usize) -> u32 {
    u32::try_from(index).expect("the size of a plan is limited")
}

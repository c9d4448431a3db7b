//! Ranks and `OVER` in a bounded query: it collects the rows of each partition, and sorts them at the end. Of a rank it
//! keeps at most about twice the rows of each top. Not here: the values of the calls (`over`).

use std::collections::{HashMap, VecDeque};

use levada_extension::{Entries, ModuleCallError};

use super::{OnceRow, Operator, Step, beyond_limit};
use crate::error::SqlError;
use crate::over::{Cursors, OverPlan, Partition, PlacedRow};

pub(super) struct Partitions {
    plan: OverPlan,
    indexes: HashMap<Box<[u8]>, usize>,
    /// The waiting partitions, in the order of their first rows.
    waiting: VecDeque<Rows>,
    /// The one that gives its results, and how many it has given.
    current: Option<(Rows, Cursors, usize)>,
    bytes: usize,
}

/// The rows of one partition.
#[derive(Default)]
struct Rows {
    rows: Vec<OrderedRow>,
    /// How many were left after the last sort.
    kept: usize,
}

struct OrderedRow {
    order: Box<[u8]>,
    position: f64,
    /// Known after a sort.
    peers: u64,
    row: OnceRow,
}

impl Partitions {
    pub(super) fn new(plan: OverPlan) -> Self {
        Self { plan, indexes: HashMap::new(), waiting: VecDeque::new(), current: None, bytes: 0 }
    }
}

impl Operator for Partitions {
    fn add(&mut self, _: usize, rows: &mut VecDeque<OnceRow>, step: &mut Step<'_>) -> Result<(), SqlError> {
        let Some(row) = rows.pop_front() else { return Ok(()) };
        let plan = &self.plan;
        step.begin();
        let values = plan.decode(&row.value, step.faults);
        let mut group = Vec::new();
        plan.write_group(&values, &mut group, step.faults);
        let index = self.indexes.get(&group[..]).copied().unwrap_or_else(|| {
            // Both tables may be half empty.
            self.bytes += 2 * (size_of::<Rows>() + size_of::<(Box<[u8]>, usize)>()) + group.len();
            self.indexes.insert(group.into(), self.waiting.len());
            self.waiting.push_back(Rows { rows: Vec::with_capacity(1), kept: 0 });
            self.waiting.len() - 1
        });
        let partition = &mut self.waiting[index];
        let limit = plan.top().map_or(usize::MAX, |top| top.limit as usize);
        if plan.keeps_first_rows() && partition.rows.len() >= limit {
            return Ok(());
        }
        let order = plan.order_key(&values, step.faults).into();
        let position = plan.position(&values, step.faults);
        let new = OrderedRow { order, position, peers: 0, row: row.copy() };
        self.bytes += new.memory_bytes();
        partition.rows.push(new);
        if partition.rows.len() / 2 >= partition.kept.max(limit) {
            self.bytes -= partition.sort(plan);
        }
        Ok(())
    }

    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError> {
        while step.has_room() {
            let Some((partition, cursors, given)) =
                self.current.as_mut().filter(|(partition, _, given)| *given < partition.rows.len())
            else {
                let Some(mut next) = self.waiting.pop_front() else { return Ok(true) };
                self.bytes -= next.sort(&self.plan);
                let done = self.current.replace((next, Cursors::new(&self.plan), 0));
                self.bytes -= done
                    .iter()
                    .flat_map(|(partition, ..)| &partition.rows)
                    .map(OrderedRow::memory_bytes)
                    .sum::<usize>();
                continue;
            };
            let offset = step.begin();
            let value =
                cursors.next_row(&self.plan, partition, offset, step.faults).map_err(|error| beyond_limit(&error))?;
            let row = &partition.rows[*given].row;
            *given += 1;
            let group = self.plan.top().map(|_| self.plan.group_of(&row.value));
            let top_key = group.map(|group| self.plan.top_key(&String::from_utf8_lossy(&group), *given as u64).into());
            step.give(OnceRow { time: row.time, key: top_key.or_else(|| row.key.clone()), value: value.into() });
        }
        Ok(false)
    }

    fn memory_bytes(&self) -> usize {
        self.bytes + self.current.as_ref().map_or(0, |(_, cursors, _)| cursors.memory_bytes())
    }

    fn remedy(&self) -> &'static str {
        "OVER and DISTINCT keep their rows, so let fewer rows pass WHERE, select fewer columns, make it a persistent query"
    }
}

impl Rows {
    /// Sorts the rows, and drops those beyond the top of a rank. Returns their memory.
    fn sort(&mut self, plan: &OverPlan) -> usize {
        let compares_contents = plan.top().is_some() && !plan.keeps_first_rows();
        self.rows.sort_by(|one, other| {
            levada_model::cancellation_point();
            let order = one.order.cmp(&other.order);
            if compares_contents { order.then_with(|| one.row.value.cmp(&other.row.value)) } else { order }
        });
        let mut before_peers = 0;
        self.kept = 0;
        for (peers, equal) in (0..).zip(self.rows.chunk_by_mut(|one, other| one.order == other.order)) {
            for (index, row) in (before_peers..).zip(&mut *equal) {
                row.peers = peers;
                let is_kept = plan.top().is_none_or(|top| top.ranking.number(index, before_peers, peers) <= top.limit);
                self.kept += usize::from(is_kept);
            }
            before_peers += equal.len() as u64;
        }
        self.rows.drain(self.kept..).map(|row| row.memory_bytes()).sum()
    }
}

impl Partition for Rows {
    fn len(&self) -> u64 {
        self.rows.len() as u64
    }

    fn row(&self, index: u64) -> Result<PlacedRow<'_>, ModuleCallError> {
        let OrderedRow { position, peers, row, .. } = &self.rows[index as usize];
        Ok(PlacedRow { row: row.value[..].into(), peers: *peers, position: *position })
    }

    fn entries(&mut self, _: usize) -> Option<&mut dyn Entries> {
        None
    }
}

impl OrderedRow {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() - size_of::<OnceRow>() + self.order.len() + self.row.memory_bytes()
    }
}

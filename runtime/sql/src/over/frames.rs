//! The values of the calls, row by row. The bounds of a frame only move forward, so each row enters an aggregate once,
//! and leaves it once.

use std::borrow::Cow;
use std::cmp::Ordering;

use levada_extension::{Entries, ModuleCallError};
use levada_model::Offset;

use super::calls::{Function, OverColumn};
use super::{OverPlan, open_row};
use crate::aggregates::{GroupState, check_size};
use crate::faults::Faults;
use crate::syntax::{Frame, FrameUnit};
use crate::types::Type;
use crate::value::Value;

/// The magnitude from which a position, as a double, can have lost digits that decide a frame.
const ROUNDED_POSITION_MIN: f64 = (1_u64 << 50) as f64;
/// Two doubles that differ by less than this part of their size can be in the wrong order.
const ROUNDING_MAX: f64 = 4.0 * f64::EPSILON;

/// The sorted rows of a partition, as far as they are known.
pub(crate) trait Partition {
    fn len(&self) -> u64;

    /// A row that a call can still need.
    fn row(&self, index: u64) -> Result<PlacedRow<'_>, ModuleCallError>;

    /// Where the aggregate of a call keeps many values; none for its own memory.
    fn entries(&mut self, call: usize) -> Option<&mut dyn Entries>;
}

/// A row with its place in the order.
pub(crate) struct PlacedRow<'a> {
    pub(crate) row: Cow<'a, [u8]>,
    /// The number of the sets of peers before its own.
    pub(crate) peers: u64,
    /// The row's [position](OverPlan::position).
    pub(crate) position: f64,
}

/// How far the calls are in one partition.
pub(crate) struct Cursors {
    /// The number of rows that have their values.
    pub(super) next: u64,
    /// The set of peers of the last one, and the index of its first row.
    peers: (u64, u64),
    pub(super) frames: Vec<FrameCursor>,
}

/// The frame of the last row, for one call.
pub(super) struct FrameCursor {
    pub(super) start: u64,
    pub(super) end: u64,
    /// The state, if the call is an aggregate.
    pub(super) state: Option<GroupState>,
}

/// The row whose values are computed.
#[derive(Clone, Copy)]
struct Current<'a> {
    plan: &'a OverPlan,
    index: u64,
    peers: u64,
    position: f64,
    offset: Offset,
}

impl Cursors {
    pub(crate) fn new(plan: &OverPlan) -> Self {
        let states = plan.added.iter().map(|column| match &column.function {
            Function::Aggregate { aggregator, .. } => Some(aggregator.new_state()),
            _ => None,
        });
        Self { next: 0, peers: (0, 0), frames: states.map(|state| FrameCursor { start: 0, end: 0, state }).collect() }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.frames.iter().filter_map(|frame| frame.state.as_ref()).map(GroupState::memory_bytes).sum()
    }

    /// The next row, with its new columns. `offset` names it in the faults.
    pub(crate) fn next_row(
        &mut self,
        plan: &OverPlan,
        partition: &mut dyn Partition,
        offset: Offset,
        faults: &mut Faults,
    ) -> Result<Vec<u8>, ModuleCallError> {
        levada_model::cancellation_point();
        faults.begin(offset);
        let PlacedRow { row, peers, position } = partition.row(self.next)?;
        let current = Current { plan, index: self.next, peers, position, offset };
        let mut out = open_row(&row);
        if peers != self.peers.0 {
            self.peers = (peers, self.next);
        }
        for (call, (column, cursor)) in plan.added.iter().zip(&mut self.frames).enumerate() {
            if let Some(frame) = column.frame {
                cursor.advance((call, column), frame, current, partition, faults)?;
            }
            match (&column.function, &cursor.state) {
                (Function::Aggregate { aggregator, .. }, Some(state)) => {
                    let object = aggregator.finish(state, "[]", None, faults)?.unwrap_or_default();
                    if out.last() != Some(&b'{') {
                        out.push(b',');
                    }
                    out.extend_from_slice(object.get(1..object.len().saturating_sub(1)).unwrap_or_default());
                }
                (function, _) => {
                    let value = value_of(plan, function, (current, self.peers.1), cursor, partition, faults)?;
                    column.write(&value, &mut out);
                }
            }
            check_size(faults, false)?;
        }
        self.next += 1;
        out.push(b'}');
        Ok(out)
    }
}

impl FrameCursor {
    fn advance(
        &mut self,
        (call, column): (usize, &OverColumn),
        frame: Frame,
        current: Current<'_>,
        partition: &mut dyn Partition,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        let old_start = self.start;
        let old_end = self.end;
        while self.end < partition.len() && current.compare(self.end, frame, frame.end, partition)?.is_le() {
            self.end += 1;
        }
        while self.start < self.end && current.compare(self.start, frame, frame.start, partition)?.is_lt() {
            self.start += 1;
        }
        let (Function::Aggregate { aggregator, subtracts }, Some(state)) = (&column.function, &mut self.state) else {
            return Ok(());
        };
        let mut first_new = old_end.max(self.start);
        if *subtracts {
            // The faults of a row were counted when it entered.
            let mut known = Faults::new(faults.now());
            for index in old_start..self.start.min(old_end) {
                let row = partition.row(index)?.row.into_owned();
                aggregator.subtract_oldest(state, &row, partition.entries(call), &mut known)?;
            }
        } else if self.start > old_start {
            (*state, first_new) = (aggregator.new_state(), self.start);
        }
        for index in first_new..self.end {
            let row = partition.row(index)?.row.into_owned();
            aggregator.add_newest(state, (current.offset, &row), partition.entries(call), faults)?;
        }
        Ok(())
    }
}

impl Current<'_> {
    /// Where a row stands in relation to the bound of a frame that has this distance.
    fn compare(
        self,
        index: u64,
        frame: Frame,
        distance: f64,
        partition: &dyn Partition,
    ) -> Result<Ordering, ModuleCallError> {
        let (other, own) = match frame.unit {
            _ if distance.is_infinite() => (0.0, 0.0),
            FrameUnit::Rows => (index as f64, self.index as f64),
            FrameUnit::Range | FrameUnit::Time if distance != 0.0 => self.positions(index, distance, partition)?,
            _ => (partition.row(index)?.peers as f64, self.peers as f64),
        };
        Ok(other.partial_cmp(&(own + distance)).unwrap_or(Ordering::Equal))
    }

    /// The position of a row, and the own one. Where their rounding could decide, both count from the own row instead.
    /// So nanoseconds since 1970 are exact, and the state keeps its doubles.
    fn positions(self, index: u64, distance: f64, partition: &dyn Partition) -> Result<(f64, f64), ModuleCallError> {
        let other = partition.row(index)?;
        let size = other.position.abs().max(self.position.abs());
        let is_rounded = size >= ROUNDED_POSITION_MIN || self.position.fract() != 0.0 || other.position.fract() != 0.0;
        if is_rounded
            && (other.position - self.position - distance).abs() <= size * ROUNDING_MAX
            && let Some(exact) = self.plan.exact_distance(&partition.row(self.index)?.row, &other.row)
        {
            return Ok((exact, 0.0));
        }
        Ok((other.position, self.position))
    }
}

/// A number of a `DECIMAL` type as a whole number of its last digit. Sums of such numbers are exact, where 0.1 + 0.2 is
/// not 0.3.
pub(super) fn in_steps(number: f64, ty: &Type) -> f64 {
    let Type::Decimal { scale, .. } = ty else { return number };
    let steps = number * 10_f64.powi((*scale).into());
    if (steps - steps.round()).abs() < 1e-3 { steps.round() } else { steps }
}

/// The value of a function that is no aggregate. `first_peer` is the index of the first peer of the current row.
fn value_of(
    plan: &OverPlan,
    function: &Function,
    (current, first_peer): (Current<'_>, u64),
    cursor: &FrameCursor,
    partition: &dyn Partition,
    faults: &mut Faults,
) -> Result<Value<'static>, ModuleCallError> {
    let index = current.index;
    let count = partition.len();
    let (source, value) = match function {
        Function::Rank(ranking) => {
            return Ok(Value::Int(ranking.number(index, first_peer, current.peers).cast_signed()));
        }
        Function::PercentRank => return Ok(Value::Double(first_peer as f64 / (count - 1).max(1) as f64)),
        Function::CumeDist => return Ok(Value::Double(cursor.end as f64 / count as f64)),
        Function::Ntile(tiles) => return Ok(Value::Int(tile(index, count, *tiles).cast_signed())),
        Function::Neighbour { distance, value, default } => index
            .checked_add_signed(*distance)
            .filter(|other| *other < count)
            .map_or((index, default), |other| (other, value)),
        Function::InFrame { position, value } => {
            let source = position.map_or(cursor.end.checked_sub(1), |position| Some(cursor.start + position));
            let Some(source) = source.filter(|at| (cursor.start..cursor.end).contains(at)) else {
                return Ok(Value::Null);
            };
            (source, value)
        }
        Function::Aggregate { .. } => return Ok(Value::Null),
    };
    let row = partition.row(source)?.row;
    Ok(value.evaluate(&plan.decode(&row, faults), faults).into_owned())
}

/// The first tiles have one row more than the others.
fn tile(index: u64, count: u64, tiles: u64) -> u64 {
    let size = count / tiles;
    let larger = count % tiles;
    match index.checked_sub(larger * (size + 1)) {
        None => index / (size + 1) + 1,
        Some(rest) => larger + rest / size + 1,
    }
}

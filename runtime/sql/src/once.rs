//! What only a bounded query can do, because it needs all rows before it gives one: a sort, `OVER` in any order, a join
//! on any condition, and a query in an expression. Each is a stage of its own, between the documents of the other
//! stages.
//!
//! Not here: the limit of their memory. The caller asks for it after each step (`levada_queries`).

mod join;
mod partitions;
mod sort;

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use levada_extension::ModuleCallError;
use levada_model::{CountUnit, Offset, Timestamp, Warning};

pub(crate) use self::join::{JoinKey, JoinResult, JoinTime, OnceJoin, PairRules};
pub(crate) use self::sort::{OnceSort, SortKey};
use crate::error::{Span, SqlError};
use crate::faults::Faults;
use crate::over::{OverPlan, Top};
use crate::rows::{Rank, RowJoin};
use crate::syntax::Expr;
use crate::types::Type;

/// The number of results, and their size, at which a step ends.
const STEP_ROWS_MAX: usize = 4_096;
const STEP_BYTES_MAX: usize = 1 << 20;
/// The joined rows of a step share buffers of this size.
const BUFFER_BYTES: usize = 16 << 10;

/// What such a stage does.
#[derive(Clone, Debug)]
pub struct OnceOperation(pub(crate) Operation);

#[derive(Clone, Debug)]
pub(crate) enum Operation {
    /// The one row of a `SELECT` without `FROM`.
    OneRow,
    Sort(OnceSort),
    Over {
        input: Vec<(String, Type)>,
        calls: Vec<(String, Expr)>,
        top: Option<Top>,
    },
    Join(Box<OnceJoin>),
}

/// A row between two stages.
#[derive(Clone, Debug)]
pub struct OnceRow {
    /// The row's event time.
    pub time: Timestamp,
    /// The key of its record.
    pub key: Option<Bytes>,
    /// A JSON object.
    pub value: Bytes,
}

/// What a call of [`OnceRun::advance`] has done.
#[derive(Debug)]
pub enum OnceStep {
    /// Nothing, because it needs a [`push`](OnceRun::push) for the input with this index.
    Needs(usize),
    /// Some work, with these results. There may be none.
    Gave(Vec<OnceRow>),
    /// Nothing, because it has given all its rows.
    Ended,
}

/// An operation that runs.
pub struct OnceRun {
    operator: Box<dyn Operator>,
    /// For each input, the rows that the operator has not taken.
    rows: [VecDeque<OnceRow>; 2],
    /// An input that it does not have has ended.
    has_ended: [bool; 2],
    is_done: bool,
    faults: Faults,
    /// One for each cause of failed expressions.
    failed: Vec<Warning>,
}

/// The state of an operation.
trait Operator: Send {
    /// The input whose next row it needs. None if it can [`proceed`](Self::proceed).
    fn next_input(&self, has_ended: [bool; 2]) -> Option<usize> {
        has_ended.iter().position(|has_ended| !has_ended)
    }

    /// Takes the first rows of that input: at least one, unless it has given a result.
    fn add(&mut self, input: usize, rows: &mut VecDeque<OnceRow>, step: &mut Step<'_>) -> Result<(), SqlError>;

    /// Does the next work that needs no further row. Returns whether it has given its last result.
    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError>;

    fn memory_bytes(&self) -> usize;

    /// How a user can make it need less memory.
    fn remedy(&self) -> &'static str;

    fn warning(&self) -> Option<Warning> {
        None
    }

    fn last_rank(&self) -> Option<Rank> {
        None
    }
}

/// The results of one step.
struct Step<'a> {
    rows: Vec<OnceRow>,
    bytes: usize,
    faults: &'a mut Faults,
    /// Counts the rows that were begun. Faults count each number once.
    begun: u64,
    has_ended: [bool; 2],
    buffer: BytesMut,
    /// The JSON of the last joined row.
    joined: Vec<u8>,
}

struct OneRow;

impl OnceOperation {
    /// Compiles it. `now` is the value of `NOW()`.
    ///
    /// # Errors
    /// If an expression does not fit the columns.
    pub fn start(&self, now: Timestamp) -> Result<OnceRun, SqlError> {
        let (operator, inputs): (Box<dyn Operator>, _) = match &self.0 {
            Operation::OneRow => (Box::new(OneRow), 0),
            Operation::Sort(plan) => (Box::new(sort::Sort::new(plan)), 1),
            Operation::Over { input, calls, top } => {
                (Box::new(partitions::Partitions::new(OverPlan::new(input, calls, *top)?)), 1)
            }
            Operation::Join(plan) => (join::start(plan)?, 2),
        };
        let faults = Faults::new(now);
        let has_ended = [inputs < 1, inputs < 2];
        Ok(OnceRun { operator, rows: Default::default(), has_ended, is_done: false, faults, failed: Vec::new() })
    }
}

impl OnceRun {
    /// The next step, if that needs no work.
    pub fn idle_step(&self) -> Option<OnceStep> {
        if self.is_done {
            return Some(OnceStep::Ended);
        }
        self.operator.next_input(self.has_ended).filter(|input| self.rows[*input].is_empty()).map(OnceStep::Needs)
    }

    /// Gives the input that is [needed](OnceStep::Needs) its next rows. None ends it.
    pub fn push(&mut self, input: usize, rows: Option<Vec<OnceRow>>) {
        match rows {
            Some(rows) => self.rows[input].extend(rows),
            None => self.has_ended[input] = true,
        }
    }

    /// Does the next step.
    ///
    /// # Errors
    /// Beyond a limit, or if a query as a value has several rows.
    pub fn advance(&mut self) -> Result<OnceStep, SqlError> {
        if let Some(step) = self.idle_step() {
            return Ok(step);
        }
        let mut step = Step {
            rows: Vec::new(),
            bytes: 0,
            faults: &mut self.faults,
            begun: 0,
            has_ended: self.has_ended,
            buffer: BytesMut::new(),
            joined: Vec::new(),
        };
        if self.operator.next_input(self.has_ended).is_none() {
            self.is_done = self.operator.proceed(&mut step)?;
        }
        while let Some(input) = self.operator.next_input(self.has_ended)
            && !self.rows[input].is_empty()
            && step.has_room()
        {
            self.operator.add(input, &mut self.rows[input], &mut step)?;
            step.check_size()?;
        }
        let rows = step.rows;
        for fault in self.faults.take() {
            let rows = fault.offsets.len() as u64;
            match self.failed.iter_mut().find(|known| known.cause == fault.cause) {
                Some(known) => known.count = Some((known.number() + rows, CountUnit::Row)),
                None => {
                    let warning = Warning { example: Some(fault.detail), ..Warning::new(fault.code, fault.cause) };
                    self.failed.push(warning.counting(rows, CountUnit::Row));
                }
            }
        }
        Ok(OnceStep::Gave(rows))
    }

    /// Returns, for a sort with a limit, the rank above which no further row would change the result. It is `None`
    /// until all rows are sorted. The step that sorts them gives none.
    pub fn last_rank(&self) -> Option<Rank> {
        self.operator.last_rank()
    }

    /// Estimates the memory of the rows that the operator keeps.
    pub fn memory_bytes(&self) -> usize {
        self.operator.memory_bytes()
    }

    /// How a user can make it need less memory.
    pub fn remedy(&self) -> &'static str {
        self.operator.remedy()
    }

    pub fn warnings(&self) -> Vec<Warning> {
        self.failed.iter().cloned().chain(self.operator.warning()).collect()
    }
}

impl OnceRow {
    /// A copy to keep. The row itself shares its memory with all others of its batch.
    fn copy(&self) -> Self {
        Self {
            time: self.time,
            key: self.key.as_deref().map(Bytes::copy_from_slice),
            value: Bytes::copy_from_slice(&self.value),
        }
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.key.as_ref().map_or(0, Bytes::len) + self.value.len()
    }
}

impl Step<'_> {
    fn has_room(&self) -> bool {
        self.rows.len() < STEP_ROWS_MAX && self.bytes < STEP_BYTES_MAX
    }

    /// Begins the work for a row or a pair, and returns its number.
    fn begin(&mut self) -> Offset {
        levada_model::cancellation_point();
        self.begun += 1;
        self.faults.begin(Offset(self.begun));
        Offset(self.begun)
    }

    fn give(&mut self, row: OnceRow) {
        self.bytes += row.value.len();
        self.rows.push(row);
    }

    /// Gives a row with the members of two JSON objects.
    fn give_joined(&mut self, time: Timestamp, key: Option<&[u8]>, one: &[u8], other: &[u8]) {
        let mut joined = std::mem::take(&mut self.joined);
        joined.clear();
        RowJoin::write(Some(one), Some(other), &mut joined);
        let row = OnceRow { time, key: key.map(|key| self.copy(key)), value: self.copy(&joined) };
        self.give(row);
        self.joined = joined;
    }

    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if self.buffer.capacity() < bytes.len() {
            self.buffer = BytesMut::with_capacity(bytes.len().max(BUFFER_BYTES));
        }
        self.buffer.extend_from_slice(bytes);
        self.buffer.split().freeze()
    }

    fn check_size(&self) -> Result<(), SqlError> {
        self.faults.too_large().map_or(Ok(()), |detail| Err(SqlError::too_large(Span::default(), detail)))
    }
}

impl Operator for OneRow {
    fn add(&mut self, _: usize, _: &mut VecDeque<OnceRow>, _: &mut Step<'_>) -> Result<(), SqlError> {
        unreachable!("it has no input")
    }

    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError> {
        step.give(OnceRow { time: step.faults.now(), key: None, value: Bytes::from_static(b"{}") });
        Ok(true)
    }

    fn memory_bytes(&self) -> usize {
        0
    }

    fn remedy(&self) -> &'static str {
        "select less"
    }
}

/// Converts the error of an aggregate. Without stored states, an aggregate fails only when it exceeds a limit.
fn beyond_limit(error: &ModuleCallError) -> SqlError {
    SqlError::too_large(Span::default(), error.to_string())
}

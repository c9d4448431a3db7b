//! `ORDER BY`, `OFFSET` and `LIMIT`. With a limit, it keeps at most about twice the rows that can be in the result.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bytes::Bytes;
use levada_model::{Warning, WarningCode, json};

use super::{OnceRow, Operator, Step};
use crate::error::SqlError;
use crate::faults::Faults;
use crate::mixed_kinds::ValueUse;
use crate::rows::Rank;
use crate::syntax::SortOrder;
use crate::time_order::TEXT_ORDER;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::Value;

/// Fewer rows are not worth a sort before the end.
const ROWS_BEFORE_SORT_MIN: usize = 64;

/// The plan of a sort. Without keys, it only skips and counts rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct OnceSort {
    pub(crate) keys: Vec<SortKey>,
    /// The last members of each row, which only the order needs. The results do not have them.
    pub(crate) hidden: Vec<String>,
    pub(crate) offset: u64,
    pub(crate) limit: Option<u64>,
}

/// One item of `ORDER BY`.
#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) column: String,
    pub(crate) sql_type: Type,
    pub(crate) order: SortOrder,
}

/// The rows that may be in the result.
#[derive(Default)]
pub(super) struct Sort {
    plan: OnceSort,
    /// The position after the last row of the result.
    end: usize,
    rows: Vec<SortedRow>,
    /// The rows that were given or skipped.
    done: usize,
    /// Whether the first `end` rows are sorted, so that a row that is not before their last one is not needed.
    is_cut: bool,
    /// Whether the order of texts has put two times into the wrong order.
    has_misordered_times: bool,
    /// The value for [`Operator::last_rank`], or `None` until all rows are sorted.
    last_rank: Option<Rank>,
    bytes: usize,
}

struct SortedRow {
    values: Vec<Value<'static>>,
    row: OnceRow,
}

impl Sort {
    pub(super) fn new(plan: &OnceSort) -> Self {
        let end = plan.limit.unwrap_or(u64::MAX).saturating_add(plan.offset).try_into().unwrap_or(usize::MAX);
        Self { plan: plan.clone(), end, ..Self::default() }
    }

    fn keep(&mut self, row: &OnceRow, faults: &mut Faults) {
        let Ok(text) = str::from_utf8(&row.value) else { return };
        let (shown, values) = self.read(text);
        for (index, value) in values.iter().enumerate().filter(|(_, value)| matches!(value, Value::Json(_))) {
            faults.note_kind(index, "ORDER BY", value, ValueUse::Order);
        }
        if self.is_cut && compare(&self.plan.keys, &values, &self.rows[self.end - 1].values).is_ge() {
            self.has_misordered_times |= are_misordered(&values, &self.rows[self.end - 1].values);
            return;
        }
        let key = row.key.as_deref().map(Bytes::copy_from_slice);
        let value = [shown, "}"].concat().into();
        let values = values.into_iter().map(Value::into_owned).collect();
        let row = SortedRow { values, row: OnceRow { time: row.time, key, value } };
        self.bytes += row.memory_bytes();
        self.rows.push(row);
        if self.rows.len() >= self.end.saturating_mul(2).max(ROWS_BEFORE_SORT_MIN) {
            self.cut();
        }
    }

    /// Equal rows stay in the order of their arrival.
    fn cut(&mut self) {
        self.rows.sort_by(|one, other| {
            levada_model::cancellation_point();
            compare(&self.plan.keys, &one.values, &other.values)
        });
        self.has_misordered_times |= self.rows.windows(2).any(|pair| {
            levada_model::cancellation_point();
            are_misordered(&pair[0].values, &pair[1].values)
        });
        self.rows.truncate(self.end);
        (self.is_cut, self.bytes) = (true, self.rows.iter().map(SortedRow::memory_bytes).sum());
    }

    /// The rank of the last of the sorted rows. None if any further row could be in the result.
    fn rank_at_end(&self) -> Option<Rank> {
        let value = self.rows.get(self.end.checked_sub(1)?)?.values.first()?;
        let order = self.plan.keys[0].order;
        if value.is_null() && order.has_nulls_first {
            Some(Rank::ALWAYS_READ)
        } else {
            Rank::of(value, order.is_descending)
        }
    }

    /// The row without its hidden members and its closing brace, and the values of the keys.
    fn read<'a>(&self, row: &'a str) -> (&'a str, Vec<Value<'a>>) {
        let mut shown = "{";
        let mut values = vec![Value::Null; self.plan.keys.len()];
        for (name, json) in json::members(row) {
            for (key, value) in self.plan.keys.iter().zip(&mut values).filter(|(key, _)| key.column == name) {
                *value =
                    Value::read_json(json, &key.sql_type, &mut Doubts::Settled).unwrap_or_default().into_sort_key();
            }
            if self.plan.hidden.iter().all(|hidden| *hidden != name) {
                shown = &row[..json.as_ptr().addr() - row.as_ptr().addr() + json.len()];
            }
        }
        (shown, values)
    }

    /// Gives the row at the next position, if the result has that position.
    fn pass(&mut self, row: OnceRow, step: &mut Step<'_>) {
        if self.done as u64 >= self.plan.offset && self.done < self.end {
            step.give(row);
        }
        self.done += 1;
    }
}

impl Operator for Sort {
    /// Stops reading after the `LIMIT`, because no further row would change the result.
    fn next_input(&self, has_ended: [bool; 2]) -> Option<usize> {
        (!has_ended[0] && self.done < self.end).then_some(0)
    }

    fn add(&mut self, _: usize, rows: &mut VecDeque<OnceRow>, step: &mut Step<'_>) -> Result<(), SqlError> {
        levada_model::cancellation_point();
        match rows.pop_front() {
            Some(row) if self.plan.keys.is_empty() || self.end == 0 => self.pass(row, step),
            Some(row) => self.keep(&row, step.faults),
            None => (),
        }
        Ok(())
    }

    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError> {
        if self.last_rank.is_none() {
            self.cut();
            self.last_rank = Some(self.rank_at_end().unwrap_or(Rank::LAST));
            self.rows.reverse();
            if self.plan.limit.is_some() {
                return Ok(self.rows.is_empty());
            }
        }
        while step.has_room()
            && let Some(next) = self.rows.pop()
        {
            self.bytes -= next.memory_bytes();
            self.pass(next.row, step);
        }
        Ok(self.rows.is_empty())
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }

    fn remedy(&self) -> &'static str {
        "add LIMIT to ORDER BY, select fewer columns, let fewer rows pass WHERE"
    }

    fn warning(&self) -> Option<Warning> {
        self.has_misordered_times
            .then(|| Warning::new(WarningCode::Misread, format!("ORDER BY has a time {TEXT_ORDER}")))
    }

    fn last_rank(&self) -> Option<Rank> {
        self.last_rank
    }
}

impl SortedRow {
    fn memory_bytes(&self) -> usize {
        size_of_val(&self.values) + self.row.memory_bytes() + self.values.iter().map(Value::size_bytes).sum::<usize>()
    }
}

/// Whether the key that decides between two rows has times, and orders them wrongly as texts.
fn are_misordered(one: &[Value<'_>], other: &[Value<'_>]) -> bool {
    let deciding = one.iter().zip(other).find(|(one, other)| one != other);
    deciding.is_some_and(|(one, other)| one.is_misordered_as_text(other))
}

fn compare(keys: &[SortKey], one: &[Value<'_>], other: &[Value<'_>]) -> Ordering {
    let mut orders = keys.iter().zip(one.iter().zip(other)).map(|(key, (one, other))| {
        let is_reversed =
            if one.is_null() || other.is_null() { key.order.has_nulls_first } else { key.order.is_descending };
        if is_reversed { other.sort_order(one) } else { one.sort_order(other) }
    });
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

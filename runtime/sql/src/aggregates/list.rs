//! The values that an aggregate keeps: the smallest one, the distinct ones, the last three, or all.
//!
//! A list stays in its stored form. A change decodes only the values that it compares, and writing it is one copy. Not
//! here: the values of a large group that are outside its accumulator (`tail`).

use std::cmp::Ordering;
use std::ops::Range;

use levada_model::json;

use super::encoding::{Reader, StateError, put, put_bytes};
use super::sum::ExactSum;
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::Value;

/// The only item of a list that has overflowed. No value has an empty text.
const OVERFLOWED: &[u8] = b"\0\n";

/// The rule for which values a list keeps, and in which order.
#[derive(Debug)]
pub(super) struct ListRule {
    pub(super) ty: Type,
    pub(super) order: Order,
    pub(super) keep: Keep,
    pub(super) total: Option<Total>,
}

/// A sum over the head and the tail of a list that keeps all values. The number is its index among the sums of the
/// state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Total {
    /// How often values were added.
    Count(usize),
    /// The sum of the different values.
    Sum(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Each value once. Its number says how often it was added if `is_counted`, and is 1 otherwise.
    Sorted { is_descending: bool, is_counted: bool },
    /// The order in which the values were added. The numbers are non-decreasing offsets; a merge orders by them.
    Arrival,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keep {
    /// Keeps all values of a sorted list. The result shows at most the given number of first values.
    All {
        shown: usize,
    },
    First(usize),
    Last(usize),
    /// Keeps all values while they fit into the accumulator. Beyond that, the list [overflows](ValueList::overflow).
    Fitting,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ValueList {
    /// Each item is a number, the value as JSON on one line, and a line feed.
    bytes: Vec<u8>,
    /// Where each item ends.
    ends: Vec<u32>,
    /// The number of further values, which are outside the accumulator.
    pub(super) tail: u64,
}

impl ValueList {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The number of the values of a sorted list, with those of its tail.
    pub(super) fn different(&self) -> u64 {
        self.len() as u64 + self.tail
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.bytes == OVERFLOWED
    }

    /// Gives up all values. The list takes no further ones, and its result is NULL.
    pub(super) fn overflow(&mut self) {
        *self = Self::default();
        self.push(0, &[]);
    }

    /// The number and the value of the first item.
    pub(super) fn first(&self, rule: &ListRule) -> Result<Option<(u64, Value<'_>)>, StateError> {
        (self.len() > 0).then(|| self.get(0, rule)).transpose()
    }

    /// The total of the items, without the tail.
    pub(super) fn total(&self, total: Total, rule: &ListRule) -> Result<ExactSum, StateError> {
        let mut sum = ExactSum::default();
        for index in 0..self.len() {
            sum.add(&match total {
                Total::Count(_) => ExactSum::integer(self.item(index)?.0.into()),
                Total::Sum(_) => ExactSum::of(&self.get(index, rule)?.1).map_err(|_| StateError::Damaged)?,
            });
        }
        Ok(sum)
    }

    /// The number and the value of an item.
    pub(super) fn get(&self, index: usize, rule: &ListRule) -> Result<(u64, Value<'_>), StateError> {
        let (number, text) = self.item(index)?;
        Ok((number, rule.read(text)?))
    }

    pub(super) fn add(&mut self, value: &Value<'_>, offset: u64, rule: &ListRule) -> Result<(), StateError> {
        let (position, number) = match rule.order {
            Order::Arrival if self.len() == 0 => (Err(0), offset),
            Order::Arrival => (Err(self.len()), offset.max(self.item(self.len() - 1)?.0)),
            Order::Sorted { .. } => (self.search(value, rule)?, 1),
        };
        self.add_at(position, value, number, rule)
    }

    /// `position` is as from [`search`](Self::search).
    pub(super) fn add_at(
        &mut self,
        position: Result<usize, usize>,
        value: &Value<'_>,
        number: u64,
        rule: &ListRule,
    ) -> Result<(), StateError> {
        let index = match position {
            Ok(index) if rule.is_counted() => return self.change_count(index, number.cast_signed()),
            Ok(_) => return Ok(()),
            Err(index) => index,
        };
        if matches!(rule.keep, Keep::First(count) if index >= count) {
            return Ok(());
        }
        let start = self.start(index);
        let end = self.bytes.len();
        put(&mut self.bytes, number);
        value.write_json(&mut self.bytes);
        self.bytes.push(b'\n');
        let length = self.bytes.len() - end;
        self.bytes[start..].rotate_right(length);
        self.ends.insert(index, start as u32);
        self.move_ends(index, length as i32);
        self.trim(rule)
    }

    /// Whether a sorted list would put a time in text on the wrong side of a neighbour.
    pub(super) fn misplaces_time(&self, value: &Value<'_>, rule: &ListRule) -> Result<bool, StateError> {
        let Err(index) = self.search(value, rule)? else { return Ok(false) };
        for neighbour in index.saturating_sub(1)..self.len().min(index + 1) {
            if self.get(neighbour, rule)?.1.is_misordered_as_text(value) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A time in text among the last `count` values that is on the wrong side of the value before it.
    pub(super) fn misplaced_time(&self, count: usize, rule: &ListRule) -> Result<Option<Value<'_>>, StateError> {
        for index in (self.len() - count).max(1)..self.len() {
            let value = self.get(index, rule)?.1;
            if value.may_be_time_in_text() && self.get(index - 1, rule)?.1.is_misordered_as_text(&value) {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Removes the last occurrence of a value from a list in arrival order.
    pub(super) fn remove_last(&mut self, value: &Value<'_>) -> Result<(), StateError> {
        let text = value.to_json();
        let index = (0..self.len()).rfind(|index| self.item(*index).is_ok_and(|item| item.1 == text.as_bytes()));
        let index = index.ok_or(StateError::NotAdded)?;
        self.remove(index..index + 1);
        Ok(())
    }

    pub(super) fn remove_first(&mut self) -> Result<(), StateError> {
        if self.len() == 0 {
            return Err(StateError::NotAdded);
        }
        self.remove(0..1);
        Ok(())
    }

    /// The result has no tail.
    pub(super) fn merge(&mut self, later: &Self, rule: &ListRule) -> Result<(), StateError> {
        if self.has_overflowed() || later.has_overflowed() {
            self.overflow();
            return Ok(());
        }
        let earlier = std::mem::take(self);
        let mut a = 0;
        let mut b = 0;
        while a < earlier.len() || b < later.len() {
            let order = match rule.order {
                _ if b == later.len() => Ordering::Less,
                _ if a == earlier.len() => Ordering::Greater,
                Order::Arrival => earlier.item(a)?.0.cmp(&later.item(b)?.0).then(Ordering::Less),
                Order::Sorted { .. } => rule.compare(&earlier.get(a, rule)?.1, &later.get(b, rule)?.1),
            };
            let (mut number, text) = if order.is_le() { earlier.item(a)? } else { later.item(b)? };
            if order.is_eq() && rule.is_counted() {
                number = number.checked_add(later.item(b)?.0).ok_or(StateError::Damaged)?;
            }
            self.push(number, text);
            (a, b) = (a + usize::from(order.is_le()), b + usize::from(order.is_ge()));
        }
        self.trim(rule)
    }

    /// Appends a value that is JSON on one line.
    pub(super) fn push(&mut self, number: u64, text: &[u8]) {
        put(&mut self.bytes, number);
        self.bytes.extend_from_slice(text);
        self.bytes.push(b'\n');
        self.ends.push(self.bytes.len() as u32);
    }

    /// Keeps the first items. Without any, it frees its memory.
    pub(super) fn truncate(&mut self, length: usize) {
        match length {
            0 => *self = Self { tail: self.tail, ..Self::default() },
            _ => self.remove(length..self.len()),
        }
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.tail = 0;
    }

    pub(super) fn stored_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<u32>()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.bytes);
    }

    /// Replaces the items. Values are checked when they are used.
    pub(super) fn read(&mut self, reader: &mut Reader<'_>) -> Result<(), StateError> {
        self.clear();
        self.bytes.extend_from_slice(reader.bytes()?);
        let mut items = Reader(&self.bytes);
        while !items.0.is_empty() {
            items.number()?;
            let length = memchr::memchr(b'\n', items.0).ok_or(StateError::Damaged)?;
            items.0 = &items.0[length + 1..];
            self.ends.push((self.bytes.len() - items.0.len()) as u32);
        }
        Ok(())
    }

    /// The bytes of the items before this one.
    pub(super) fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |previous| self.ends[previous] as usize)
    }

    /// The number and the JSON of an item.
    pub(super) fn item(&self, index: usize) -> Result<(u64, &[u8]), StateError> {
        let mut reader = Reader(&self.bytes[self.start(index)..self.start(index + 1) - 1]);
        Ok((reader.number()?, reader.0))
    }

    /// The index of the value in a sorted list, or else the index at which it belongs.
    pub(super) fn search(&self, value: &Value<'_>, rule: &ListRule) -> Result<Result<usize, usize>, StateError> {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            match rule.compare(&self.get(middle, rule)?.1, value) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(Ok(middle)),
                Ordering::Greater => high = middle,
            }
        }
        Ok(Err(low))
    }

    /// An item whose count becomes 0 is removed.
    pub(super) fn change_count(&mut self, index: usize, change: i64) -> Result<(), StateError> {
        let (count, text) = self.item(index)?;
        let old = self.start(index)..self.start(index + 1) - 1 - text.len();
        match count.checked_add_signed(change).ok_or(StateError::Damaged)? {
            0 => self.remove(index..index + 1),
            count @ ..0x80 if old.len() == 1 => self.bytes[old.start] = count as u8,
            count => {
                let mut new = Vec::new();
                put(&mut new, count);
                self.move_ends(index, new.len() as i32 - old.len() as i32);
                self.bytes.splice(old, new);
            }
        }
        Ok(())
    }

    fn remove(&mut self, items: Range<usize>) {
        let length = self.bytes.drain(self.start(items.start)..self.start(items.end)).len();
        self.ends.drain(items.clone());
        self.move_ends(items.start, -(length as i32));
    }

    fn move_ends(&mut self, first: usize, distance: i32) {
        if distance != 0 {
            self.ends[first..].iter_mut().for_each(|end| *end = end.wrapping_add_signed(distance));
        }
    }

    fn trim(&mut self, rule: &ListRule) -> Result<(), StateError> {
        match rule.keep {
            Keep::First(count) if self.len() > count => self.remove(count..self.len()),
            Keep::Last(count) if self.len() > count => self.remove(0..self.len() - count),
            // Its values can still move to a tail, or it can overflow. The state checks the size after that.
            Keep::All { .. } | Keep::Fitting => return Ok(()),
            _ => (),
        }
        if self.bytes.len() > SQL_VALUE_BYTES_MAX { Err(StateError::TooManyBytes) } else { Ok(()) }
    }
}

impl Total {
    pub(super) fn index(self) -> usize {
        let (Self::Count(index) | Self::Sum(index)) = self;
        index
    }
}

impl ListRule {
    pub(super) fn keeps_all(&self) -> bool {
        matches!(self.keep, Keep::All { .. })
    }

    pub(super) fn is_counted(&self) -> bool {
        matches!(self.order, Order::Sorted { is_counted: true, .. })
    }

    pub(super) fn is_descending(&self) -> bool {
        matches!(self.order, Order::Sorted { is_descending: true, .. })
    }

    /// The value of stored JSON.
    pub(super) fn read<'a>(&self, text: &'a [u8]) -> Result<Value<'a>, StateError> {
        json::check(text)
            .ok()
            .and_then(|text| Value::read_json(text, &self.ty, &mut Doubts::Settled).ok())
            .ok_or(StateError::Damaged)
    }

    /// Compares two values in the order of a sorted list.
    pub(super) fn compare(&self, a: &Value<'_>, b: &Value<'_>) -> Ordering {
        if self.is_descending() { b.sort_order(a) } else { a.sort_order(b) }
    }
}

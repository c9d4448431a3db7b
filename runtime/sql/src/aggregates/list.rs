//! The values that an aggregate keeps: the smallest one, the distinct ones, the last three, or all.
//!
//! A list stays in its stored form. A change decodes only the values that it compares, and writing it is one copy.

use std::cmp::Ordering;
use std::ops::Range;

use levada_model::json;

use super::encoding::{Reader, StateError, put, put_bytes};
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::types::Type;
use crate::value::Value;

/// Which values a list has, and in which order.
#[derive(Debug)]
pub(super) struct ListRule {
    pub(super) ty: Type,
    pub(super) order: Order,
    pub(super) keep: Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Each value once. Its number says how often it was added if `is_counted`, and is 1 otherwise.
    Sorted { is_descending: bool, is_counted: bool },
    /// As the values were added. The numbers are offsets that do not decrease; a merge orders by them.
    Arrival,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keep {
    All,
    First(usize),
    Last(usize),
    /// One more value is an error.
    AtMost(usize),
}

#[derive(Clone, Debug, Default)]
pub(super) struct ValueList {
    /// Each entry is a number, the value as JSON on one line, and a line feed.
    bytes: Vec<u8>,
    /// Where each entry ends.
    ends: Vec<u32>,
}

impl ValueList {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The number and the value of an entry.
    pub(super) fn get(&self, index: usize, rule: &ListRule) -> Result<(u64, Value<'_>), StateError> {
        let (number, text) = self.entry(index)?;
        let value = json::check(text).ok().and_then(|text| Value::from_json(text, &rule.ty).ok());
        Ok((number, value.ok_or(StateError::Damaged)?))
    }

    pub(super) fn add(&mut self, value: &Value<'_>, offset: u64, rule: &ListRule) -> Result<(), StateError> {
        let (index, number) = match rule.order {
            Order::Arrival if self.len() == 0 => (0, offset),
            Order::Arrival => (self.len(), offset.max(self.entry(self.len() - 1)?.0)),
            Order::Sorted { is_counted, .. } => match self.search(value, rule)? {
                Ok(index) if is_counted => return self.change_count(index, 1),
                Ok(_) => return Ok(()),
                Err(index) => (index, 1),
            },
        };
        if matches!(rule.keep, Keep::First(count) if index >= count) {
            return Ok(());
        }
        let (start, end) = (self.start(index), self.bytes.len());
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

    /// The list must have all values, with their counts. Of equal values in the order of arrival, the last one goes.
    pub(super) fn subtract(&mut self, value: &Value<'_>, rule: &ListRule) -> Result<(), StateError> {
        if rule.order != Order::Arrival {
            let index = self.search(value, rule)?.map_err(|_| StateError::NotAdded)?;
            return self.change_count(index, -1);
        }
        let text = value.to_json();
        let index = (0..self.len()).rfind(|index| self.entry(*index).is_ok_and(|entry| entry.1 == text.as_bytes()));
        let index = index.ok_or(StateError::NotAdded)?;
        self.remove(index..index + 1);
        Ok(())
    }

    pub(super) fn merge(&mut self, later: &Self, rule: &ListRule) -> Result<(), StateError> {
        let earlier = std::mem::take(self);
        let (mut a, mut b) = (0, 0);
        while a < earlier.len() || b < later.len() {
            let order = match rule.order {
                _ if b == later.len() => Ordering::Less,
                _ if a == earlier.len() => Ordering::Greater,
                Order::Arrival => earlier.entry(a)?.0.cmp(&later.entry(b)?.0).then(Ordering::Less),
                Order::Sorted { .. } => rule.compare(&earlier.get(a, rule)?.1, &later.get(b, rule)?.1),
            };
            let (mut number, text) = if order.is_le() { earlier.entry(a)? } else { later.entry(b)? };
            if order.is_eq() && matches!(rule.order, Order::Sorted { is_counted: true, .. }) {
                number = number.checked_add(later.entry(b)?.0).ok_or(StateError::Damaged)?;
            }
            put(&mut self.bytes, number);
            self.bytes.extend_from_slice(text);
            self.bytes.push(b'\n');
            self.ends.push(self.bytes.len() as u32);
            (a, b) = (a + usize::from(order.is_le()), b + usize::from(order.is_ge()));
        }
        self.trim(rule)
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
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

    /// Replaces the entries. Values are checked when they are used.
    pub(super) fn read(&mut self, reader: &mut Reader<'_>) -> Result<(), StateError> {
        self.clear();
        self.bytes.extend_from_slice(reader.bytes()?);
        let mut entries = Reader(&self.bytes);
        while !entries.0.is_empty() {
            entries.number()?;
            let length = memchr::memchr(b'\n', entries.0).ok_or(StateError::Damaged)?;
            entries.0 = &entries.0[length + 1..];
            self.ends.push((self.bytes.len() - entries.0.len()) as u32);
        }
        Ok(())
    }

    fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |previous| self.ends[previous] as usize)
    }

    /// The number and the JSON of an entry.
    fn entry(&self, index: usize) -> Result<(u64, &[u8]), StateError> {
        let mut reader = Reader(&self.bytes[self.start(index)..self.start(index + 1) - 1]);
        Ok((reader.number()?, reader.0))
    }

    /// The index of the value in a sorted list, or else the index at which it belongs.
    fn search(&self, value: &Value<'_>, rule: &ListRule) -> Result<Result<usize, usize>, StateError> {
        let (mut low, mut high) = (0, self.len());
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

    fn change_count(&mut self, index: usize, change: i64) -> Result<(), StateError> {
        let (count, text) = self.entry(index)?;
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

    fn remove(&mut self, entries: Range<usize>) {
        let length = self.bytes.drain(self.start(entries.start)..self.start(entries.end)).len();
        self.ends.drain(entries.clone());
        self.move_ends(entries.start, -(length as i32));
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
            Keep::AtMost(count) if self.len() > count => return Err(StateError::TooManyValues),
            _ => (),
        }
        if self.bytes.len() > SQL_VALUE_BYTES_MAX { Err(StateError::TooManyBytes) } else { Ok(()) }
    }
}

impl ListRule {
    fn compare(&self, a: &Value<'_>, b: &Value<'_>) -> Ordering {
        if matches!(self.order, Order::Sorted { is_descending: true, .. }) { b.sort_order(a) } else { a.sort_order(b) }
    }
}

//! Lists that keep all values of a large group. The accumulator has the *head* of such a list, and entries have its
//! *tail*.
//!
//! All values of the head come before those of the tail, and the head has at least the values that the result shows.
//! The head of `COUNT_DISTINCT` is empty while there is a tail. Not here: the bytes of a key (`key`).

use std::ops::ControlFlow;

use levada_extension::{Entries, EntrySet};

use super::encoding::{Reader, StateError, put};
use super::key::write_key;
use super::list::{Keep, ListRule, Total, ValueList};
use super::memory::MemorySet;
use super::sum::ExactSum;
use crate::value::Value;

/// The limits on the values in a head besides those that the result shows. Each record copies the head.
const SPARE_VALUES_MAX: usize = 32;
const SPARE_BYTES_MAX: usize = 1 << 10;

/// Where a call keeps tails.
pub(super) enum Tails<'a> {
    /// Nowhere: all values must fit the accumulator.
    None,
    /// The tails are in the entries of an operator.
    Entries(&'a mut dyn Entries),
    /// The tails are in the state itself, which is never stored or merged.
    Memory,
}

/// What has the tails of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupTails {
    pub(super) set: Option<EntrySet>,
    memory: Option<Box<MemorySet>>,
}

/// A sorted list with its tail.
pub(super) struct WholeList<'a, 'e> {
    /// The list's index in the accumulator, which is the prefix of its keys.
    pub(super) index: usize,
    pub(super) rule: &'a ListRule,
    pub(super) head: &'a mut ValueList,
    /// The sums of the state, including the list's total.
    pub(super) sums: &'a mut [ExactSum],
    pub(super) group: &'a mut GroupTails,
    pub(super) tails: &'a mut Tails<'e>,
}

impl GroupTails {
    pub(super) fn heap_bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, |set| set.memory_bytes())
    }
}

impl WholeList<'_, '_> {
    /// Adds a value `count` times.
    pub(super) fn add(&mut self, value: &Value<'_>, count: u64) -> Result<(), StateError> {
        let position = self.head.search(value, self.rule)?;
        let different = self.head.different();
        if self.is_in_tail(position) {
            let text = if self.shown() > 0 { value.to_json() } else { String::new() };
            self.add_to_tail(self.key(value), count, text.as_bytes())?;
        } else {
            self.head.add_at(position, value, count, self.rule)?;
        }
        self.change_total(value, count.into(), different)
    }

    /// Adds an entry of the same list in another set.
    pub(super) fn add_entry(&mut self, key: &[u8], entry: &[u8]) -> Result<(), StateError> {
        let (count, text) = self.read_entry(entry)?;
        if self.shown() > 0 {
            return self.add(&self.rule.read(text)?, count);
        }
        // The entry has no value that the head could be searched for.
        self.move_to_tail(0)?;
        self.add_to_tail(key.to_vec(), count, text)
    }

    /// Subtracts a value `count` times, and returns how many values have moved to the head.
    pub(super) fn subtract(&mut self, value: &Value<'_>, count: u64) -> Result<usize, StateError> {
        let position = self.head.search(value, self.rule)?;
        let different = self.head.different();
        if self.is_in_tail(position) {
            self.subtract_from_tail(value, count)?;
            return self.change_total(value, -i128::from(count), different).map(|()| 0);
        }
        let index = position.map_err(|_| StateError::NotAdded)?;
        self.head.change_count(index, -i64::try_from(count).map_err(|_| StateError::Damaged)?)?;
        self.change_total(value, -i128::from(count), different)?;
        if self.head.tail == 0 || self.head.len() >= self.shown() {
            return Ok(0);
        }
        // The keys up to the last value of the head may have been deleted lately, so the scan must not begin before it.
        let last = match index == self.head.len() {
            true => self.key(value),
            false => self.key(&self.head.get(self.head.len() - 1, self.rule)?.1),
        };
        self.refill(&last)
    }

    /// Moves the end of a head that is too long to the tail, if the call has tails.
    pub(super) fn shorten_head(&mut self) -> Result<(), StateError> {
        if matches!(self.tails, Tails::None) {
            return Ok(());
        }
        let mut length = self.head.len();
        while is_too_long(self.head, length, self.rule) {
            length = if self.shown() == 0 { 0 } else { length - 1 };
        }
        self.move_to_tail(length)
    }

    /// Updates the total after a value's count has changed by `change`, in a list that had `different` distinct values.
    fn change_total(&mut self, value: &Value<'_>, change: i128, different: u64) -> Result<(), StateError> {
        match self.rule.total {
            Some(Total::Count(index)) => self.sums[index].add(&ExactSum::integer(change)),
            Some(Total::Sum(index)) if self.head.different() != different => {
                let term = ExactSum::of(value).map_err(|_| StateError::Damaged)?;
                self.sums[index].add(&term.times(&ExactSum::integer(change.signum())));
            }
            _ => (),
        }
        Ok(())
    }

    /// Whether its tail is in memory, and only the number of its keys matters.
    fn only_counts_keys(&self) -> bool {
        matches!(self.tails, Tails::Memory) && self.shown() == 0 && !self.rule.is_counted()
    }

    fn shown(&self) -> usize {
        match self.rule.keep {
            Keep::All { shown } => shown,
            _ => usize::MAX,
        }
    }

    /// `position` is the result of a search in the head.
    fn is_in_tail(&self, position: Result<usize, usize>) -> bool {
        self.head.tail > 0 && position == Err(self.head.len())
    }

    fn key(&self, value: &Value<'_>) -> Vec<u8> {
        let mut key = Vec::with_capacity(48);
        put(&mut key, self.index as u64);
        write_key(value, self.rule.is_descending(), &mut key);
        key
    }

    /// Moves the values of the head from this index on.
    fn move_to_tail(&mut self, first: usize) -> Result<(), StateError> {
        for index in first..self.head.len() {
            levada_model::cancellation_point();
            let (count, text) = self.head.item(index)?;
            let key = self.key(&self.rule.read(text)?);
            let entry = self.write_entry(count, text);
            self.put_new(key, &entry)?;
        }
        self.head.truncate(first);
        Ok(())
    }

    fn add_to_tail(&mut self, key: Vec<u8>, count: u64, text: &[u8]) -> Result<(), StateError> {
        let known = match self.only_counts_keys() {
            true => None,
            false => self.entries().map(|(entries, set)| entries.get(set, &key))?,
        };
        match known {
            None => self.put_new(key, &self.write_entry(count, text)),
            Some(_) if !self.rule.is_counted() => Ok(()),
            Some(entry) => {
                // Of equal values such as 1 and 1.0, the first one stays.
                let (known, text) = self.read_entry(&entry)?;
                let entry = self.write_entry(known.checked_add(count).ok_or(StateError::Damaged)?, text);
                self.entries().map(|(entries, set)| entries.put(set, &key, &entry))
            }
        }
    }

    /// A set of entries must not have the key yet.
    fn put_new(&mut self, key: Vec<u8>, entry: &[u8]) -> Result<(), StateError> {
        if self.only_counts_keys() {
            if !self.group.memory.get_or_insert_default().count_key(&key) {
                return Ok(());
            }
        } else {
            let (entries, set) = self.entries()?;
            entries.put(set, &key, entry);
        }
        self.head.tail += 1;
        Ok(())
    }

    fn subtract_from_tail(&mut self, value: &Value<'_>, count: u64) -> Result<(), StateError> {
        let key = self.key(value);
        let (entries, set) = self.entries()?;
        let entry = entries.get(set, &key).ok_or(StateError::NotAdded)?;
        let (known, text) = self.read_entry(&entry)?;
        if known > count {
            let entry = self.write_entry(known - count, text);
            return self.entries().map(|(entries, set)| entries.put(set, &key, &entry));
        }
        self.head.tail -= 1;
        self.entries().map(|(entries, set)| entries.delete(set, &key))
    }

    /// Moves the first values of the tail to the head, and returns their number. The head gets half of its spare room,
    /// so that the next additions need not move them back.
    fn refill(&mut self, from: &[u8]) -> Result<usize, StateError> {
        let missing = self.shown() - self.head.len();
        // A scan beyond the last entry would pass deleted keys, and reach the next list.
        let wanted = self.head.tail.min((missing + SPARE_VALUES_MAX / 2) as u64) as usize;
        let (entries, set) = self.entries()?;
        let mut found = Vec::with_capacity(wanted);
        let mut spare_bytes = 0;
        entries.scan(set, from, &mut |key, entry| {
            if found.len() >= missing {
                spare_bytes += entry.len();
            }
            if spare_bytes > SPARE_BYTES_MAX / 2 {
                return ControlFlow::Break(());
            }
            found.push((key.to_vec(), entry.to_vec()));
            if found.len() < wanted { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        found.iter().for_each(|(key, _)| entries.delete(set, key));
        if found.len() < missing.min(wanted) {
            return Err(StateError::Damaged);
        }
        for (key, entry) in &found {
            if list_of(key)? != self.index {
                return Err(StateError::Damaged);
            }
            let (count, text) = self.read_entry(entry)?;
            self.head.push(count, text);
        }
        self.head.tail -= found.len() as u64;
        Ok(found.len())
    }

    /// The set is created when it is first needed.
    fn entries(&mut self) -> Result<(&mut dyn Entries, EntrySet), StateError> {
        match self.tails {
            Tails::None => Err(StateError::NeedsEntries),
            Tails::Entries(entries) => {
                let set = *self.group.set.get_or_insert_with(|| entries.create());
                Ok((&mut **entries, set))
            }
            Tails::Memory => {
                let memory = &mut **self.group.memory.get_or_insert_default();
                let set = memory.create();
                Ok((memory, set))
            }
        }
    }

    /// An entry has the count only if it can change, and the value only if the result can show it.
    fn write_entry(&self, count: u64, text: &[u8]) -> Vec<u8> {
        let mut entry = Vec::new();
        if self.rule.is_counted() {
            put(&mut entry, count);
        }
        if self.shown() > 0 {
            entry.extend_from_slice(text);
        }
        entry
    }

    fn read_entry<'b>(&self, entry: &'b [u8]) -> Result<(u64, &'b [u8]), StateError> {
        let mut reader = Reader(entry);
        let count = if self.rule.is_counted() { reader.number()? } else { 1 };
        Ok((count, reader.0))
    }
}

/// Whether the first `length` values of a list are too many for a head.
#[inline]
pub(super) fn is_too_long(list: &ValueList, length: usize, rule: &ListRule) -> bool {
    let Keep::All { shown } = rule.keep else { return false };
    length > shown && (length - shown > SPARE_VALUES_MAX || list.start(length) - list.start(shown) > SPARE_BYTES_MAX)
}

/// The index of the list that has this key.
pub(super) fn list_of(key: &[u8]) -> Result<usize, StateError> {
    Reader(key).number()?.try_into().map_err(|_| StateError::Damaged)
}

//! The state of one group: the counts, sums and lists of all its aggregates, and their stored form.

use std::num::NonZeroU64;

use levada_extension::EntrySet;

use super::encoding::{Reader, StateError, put, put_bytes};
use super::list::{Keep, ListRule, ValueList};
use super::split::Split;
use super::sum::ExactSum;
use super::tail::{GroupTails, Tails, WholeList, is_too_long};
use crate::limits::{SQL_LIST_BYTES_MAX, SQL_VALUE_BYTES_MAX};

/// The first byte of an accumulator has the version in its high bits, and flags in its low bits.
const VERSION: u8 = 0x10;
const HAS_STRING_KEY: u8 = 1;
const HAS_SET: u8 = 2;
/// No disk has room for more values. So sums of tails cannot overflow.
const TAIL_MAX: u64 = 1 << 48;

/// The parts that the aggregates of a query need.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) counts: usize,
    pub(super) sums: usize,
    pub(super) lists: Vec<ListRule>,
    /// The pairs among the lists.
    pub(super) splits: Vec<Split>,
    pub(super) has_module: bool,
    /// Whether the lists keep everything that a subtraction needs.
    pub(super) subtracts: bool,
}

/// What the aggregates of a query know of one group.
#[derive(Clone, Debug)]
pub struct GroupState {
    /// The only key has the type `JSON`, and was a string in a row. The key's text is the same for `7` and `"7"`.
    pub(super) has_string_key: bool,
    pub(super) counts: Box<[u64]>,
    pub(super) sums: Box<[ExactSum]>,
    pub(super) lists: Box<[ValueList]>,
    pub(super) tails: GroupTails,
}

impl Layout {
    /// Allocates `count` counts, and returns the index of the first one.
    pub(super) fn take_counts(&mut self, count: usize) -> usize {
        self.counts += count;
        self.counts - count
    }

    /// Allocates `count` sums, and returns the index of the first one.
    pub(super) fn take_sums(&mut self, count: usize) -> usize {
        self.sums += count;
        self.sums - count
    }

    /// Allocates a list, and returns its index.
    pub(super) fn take_list(&mut self, rule: ListRule) -> usize {
        self.lists.push(rule);
        self.lists.len() - 1
    }
}

impl GroupState {
    /// Estimates the memory that the state uses.
    pub fn memory_bytes(&self) -> usize {
        let sums = self.sums.iter().map(|sum| size_of_val(sum) + sum.heap_bytes());
        let lists = self.lists.iter().map(|list| size_of_val(list) + list.heap_bytes());
        size_of::<Self>() + size_of_val(&*self.counts) + self.tails.heap_bytes() + sums.chain(lists).sum::<usize>()
    }

    pub(super) fn new(layout: &Layout) -> Self {
        Self {
            has_string_key: false,
            counts: vec![0; layout.counts].into(),
            sums: vec![ExactSum::default(); layout.sums].into(),
            lists: vec![ValueList::default(); layout.lists.len()].into(),
            tails: GroupTails::default(),
        }
    }

    pub(super) fn clear(&mut self) {
        self.has_string_key = false;
        self.counts.fill(0);
        self.sums.fill(ExactSum::default());
        self.lists.iter_mut().for_each(ValueList::clear);
        self.tails = GroupTails::default();
    }

    /// A sorted list.
    pub(super) fn whole_list<'a, 'e>(
        &'a mut self,
        index: usize,
        layout: &'a Layout,
        tails: &'a mut Tails<'e>,
    ) -> WholeList<'a, 'e> {
        let Self { lists, sums, tails: group, .. } = self;
        WholeList { index, rule: &layout.lists[index], head: &mut lists[index], sums, group, tails }
    }

    /// Merges a later state into this one. Ignores tails, and leaves the cuts of splits to [`settle`](Self::settle).
    pub(super) fn merge(&mut self, later: &Self, layout: &Layout) -> Result<(), StateError> {
        self.has_string_key |= later.has_string_key;
        for (count, later) in self.counts.iter_mut().zip(&later.counts) {
            *count = count.checked_add(*later).ok_or(StateError::Damaged)?;
        }
        self.sums.iter_mut().zip(&later.sums).for_each(|(sum, later)| sum.add(later));
        for ((list, later), rule) in self.lists.iter_mut().zip(&later.lists).zip(&layout.lists) {
            list.merge(later, rule)?;
            if let Some(total) = rule.total {
                self.sums[total.index()] = list.total(total, rule)?;
            }
        }
        Ok(())
    }

    /// Ends a change: it moves the cuts of splits to their ranks, and values to tails, where that is possible. The
    /// limit is for all lists together, so that many aggregates cannot multiply it. Beyond it, the longest lists
    /// overflow, and if none can, the change fails.
    #[inline]
    pub(super) fn settle(&mut self, layout: &Layout, tails: &mut Tails<'_>) -> Result<(), StateError> {
        layout.splits.iter().try_for_each(|split| split.balance(self, layout, tails))?;
        let mut bytes = 0;
        for (index, rule) in layout.lists.iter().enumerate() {
            if is_too_long(&self.lists[index], self.lists[index].len(), rule) {
                self.whole_list(index, layout, tails).shorten_head()?;
            }
            bytes += self.lists[index].stored_bytes();
        }
        while bytes > SQL_LIST_BYTES_MAX
            && let Some(longest) = self.longest_fitting_list(layout)
        {
            bytes -= longest.stored_bytes();
            longest.overflow();
        }
        if bytes > SQL_VALUE_BYTES_MAX { Err(self.too_large(layout)) } else { Ok(()) }
    }

    /// `module` is the accumulator of the query's module.
    pub(super) fn write(&self, layout: &Layout, module: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), StateError> {
        let start = out.len();
        out.push(VERSION | if self.has_string_key { HAS_STRING_KEY } else { 0 });
        if let Some(set) = self.tails.set {
            out[start] |= HAS_SET;
            put(out, set.0.get());
        }
        module.into_iter().for_each(|module| put_bytes(out, module));
        self.counts.iter().for_each(|count| put(out, *count));
        self.sums.iter().for_each(|sum| sum.write(out));
        self.lists.iter().for_each(|list| list.write(out));
        if self.tails.set.is_some() {
            self.lists.iter().for_each(|list| put(out, list.tail));
        }
        if out.len() - start > SQL_VALUE_BYTES_MAX { Err(self.too_large(layout)) } else { Ok(()) }
    }

    /// Replaces all parts, and keeps their memory.
    pub(super) fn read(&mut self, accumulator: &[u8], layout: &Layout) -> Result<(), StateError> {
        let (set, mut reader) = read_start(accumulator)?;
        self.tails.set = set;
        self.has_string_key = accumulator[0] & HAS_STRING_KEY != 0;
        if layout.has_module {
            reader.bytes()?;
        }
        for count in &mut self.counts {
            *count = reader.number()?;
        }
        for sum in &mut self.sums {
            *sum = ExactSum::read(&mut reader)?;
        }
        self.lists.iter_mut().try_for_each(|list| list.read(&mut reader))?;
        if set.is_some() {
            for (list, rule) in self.lists.iter_mut().zip(&layout.lists) {
                list.tail = reader.number()?;
                if list.tail > if rule.keeps_all() { TAIL_MAX } else { 0 } {
                    return Err(StateError::Damaged);
                }
            }
        }
        if reader.0.is_empty() { Ok(()) } else { Err(StateError::Damaged) }
    }

    #[cold]
    fn longest_fitting_list(&mut self, layout: &Layout) -> Option<&mut ValueList> {
        let lists = self.lists.iter_mut().zip(&layout.lists);
        let fitting = lists.filter(|(list, rule)| rule.keep == Keep::Fitting && !list.has_overflowed());
        fitting.map(|(list, _)| list).max_by_key(|list| list.stored_bytes())
    }

    #[cold]
    fn too_large(&self, layout: &Layout) -> StateError {
        let largest = self.lists.iter().zip(&layout.lists).max_by_key(|(list, _)| list.stored_bytes());
        match largest.is_some_and(|(list, rule)| is_too_long(list, list.len(), rule)) {
            true => StateError::TooManyBytesWithoutEntries,
            false => StateError::TooManyBytes,
        }
    }
}

/// The module's accumulator in that of a query with a module.
pub(super) fn module_part(accumulator: &[u8]) -> Result<&[u8], StateError> {
    read_start(accumulator)?.1.bytes()
}

/// The set of an accumulator, and all that follows it.
#[inline]
pub(super) fn read_start(accumulator: &[u8]) -> Result<(Option<EntrySet>, Reader<'_>), StateError> {
    let (first, rest) = accumulator.split_first().ok_or(StateError::Damaged)?;
    if first & !(HAS_STRING_KEY | HAS_SET) != VERSION || rest.len() >= SQL_VALUE_BYTES_MAX {
        return Err(StateError::Damaged);
    }
    let mut reader = Reader(rest);
    if first & HAS_SET == 0 {
        return Ok((None, reader));
    }
    let number = NonZeroU64::new(reader.number()?).ok_or(StateError::Damaged)?;
    Ok((Some(EntrySet(number)), reader))
}

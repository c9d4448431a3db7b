//! The groups that a live query keeps from one bounded run to the next, so that the next run needs only the new
//! records.
//!
//! Rows can leave with the clock. Then each row has an *end*, and a group also has one partial state for each end, to
//! subtract later.
//!
//! The groups also keep the counts of their records, so that a warning about one record does not make each run read all
//! of them.

use std::collections::{BTreeMap, VecDeque};

use levada_extension::ModuleCallError;
use levada_model::{Offset, Timestamp};
use levada_sql::{Faults, GroupState, SqlAggregator};

use super::{Group, Groups, KeyedRow};
use crate::in_memory::MemoryRun;
use crate::in_memory::tally::{InputOffset, Tally};
use crate::steps::findings::WarningRule;

/// The most kept groups whose spare capacity is trimmed. Copying more of them for each run would take too long.
const TRIMMED_GROUPS_MAX: usize = 256;

/// The groups of a bounded run, for the next run of the same document.
pub struct KeptGroups(pub(in crate::in_memory) Box<Groups>);

/// Whether the rows of some groups leave.
#[derive(Default)]
pub(super) enum Expiry {
    #[default]
    Never,
    Tracked(Box<Partials>),
    /// Rows expire, but one had no end, or memory was short. The groups are correct for this run only.
    Unknown,
}

/// What leaves when.
pub(super) struct Partials {
    /// The partial aggregates of each group, ordered by their ends.
    of_groups: Vec<VecDeque<Partial>>,
    /// The ends of the last records of each input.
    ends: BTreeMap<usize, Vec<(Offset, i64)>>,
    bytes: usize,
    bytes_max: usize,
    /// The least end of a record that has a warning. A record without a time has no end.
    warning_end: Option<i64>,
}

/// The rows of one group with one end.
struct Partial {
    end: i64,
    state: GroupState,
    time: Timestamp,
}

/// The groups of a bounded aggregate without a window, from one run to the next.
impl MemoryRun {
    /// Lets the run begin with these groups. Call it before the first record.
    ///
    /// # Panics
    /// If the document has no such aggregate.
    pub fn continue_groups(&mut self, KeptGroups(mut groups): KeptGroups) {
        let mut tally = self.tally.lock();
        tally.counts = groups.counts.take().map(|counts| *counts).unwrap_or_default();
        tally.flawed = groups.is_expiring().then(Vec::new);
        drop(tally);
        let replaced = self.state().and_then(|mut state| state.groups.replace(groups));
        assert!(replaced.is_some(), "the document has groups");
    }

    /// Says when the next records of an input leave [expiring](KeptGroups::expiring) groups, in the order of their
    /// offsets.
    pub fn note_ends(&mut self, input: usize, ends: Vec<(Offset, i64)>) {
        if !ends.is_empty()
            && let Some(mut state) = self.state()
            && let Some(groups) = &mut state.groups
            && let Expiry::Tracked(partials) = &mut groups.expiry
        {
            partials.note_flawed(&mut self.tally.lock());
            // The earlier records of the input are in their groups by now.
            partials.ends.insert(input, ends);
        }
    }

    /// Ends the run. None unless its groups have all records, and can be continued.
    pub fn take_groups(&mut self) -> Option<KeptGroups> {
        let mut state = self.state()?;
        if state.clock.is_history() { None } else { state.groups.take()?.into_kept(&mut self.tally.lock()) }
    }
}

impl KeptGroups {
    /// Creates an empty set of groups whose rows never expire.
    pub fn lasting() -> Self {
        Self(Box::default())
    }

    /// Creates an empty set of groups. Each row needs [an end](crate::MemoryRun::note_ends), and the partial states may
    /// use `bytes_max`.
    pub fn expiring(bytes_max: usize) -> Self {
        let partials =
            Partials { of_groups: Vec::new(), ends: BTreeMap::new(), bytes: 0, bytes_max, warning_end: None };
        Self(Box::new(Groups { expiry: Expiry::Tracked(Box::new(partials)), ..Groups::default() }))
    }

    /// The least end of a row, or of a record with a warning.
    pub fn first_end(&self) -> Option<i64> {
        let Expiry::Tracked(partials) = &self.0.expiry else { return None };
        partials.of_groups.iter().filter_map(|of_group| Some(of_group.front()?.end)).chain(partials.warning_end).min()
    }

    /// The least end of a record with a warning. From then on the groups are useless, because a warning cannot be
    /// subtracted.
    pub fn warning_end(&self) -> Option<i64> {
        let Expiry::Tracked(partials) = &self.0.expiry else { return None };
        partials.warning_end
    }

    /// Subtracts the rows with ends up to this one, and removes the groups without rows.
    pub fn expire(&mut self, end: i64) {
        let groups = &mut *self.0;
        let Expiry::Tracked(partials) = &mut groups.expiry else { return };
        for (group, of_group) in groups.groups.iter_mut().zip(&mut partials.of_groups) {
            levada_model::cancellation_point();
            while let Some(old) = of_group.pop_front_if(|partial| partial.end <= end) {
                partials.bytes = partials.bytes.saturating_sub(old.memory_bytes());
                group.subtract(&old, of_group);
            }
        }
        if partials.of_groups.iter().any(VecDeque::is_empty) {
            let mut of_groups = partials.of_groups.iter();
            groups.groups.retain(|_| of_groups.next().is_some_and(|of_group| !of_group.is_empty()));
            partials.of_groups.retain(|of_group| !of_group.is_empty());
            groups.index_again();
        }
    }

    /// Estimates the memory of the groups.
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }
}

impl Groups {
    pub(in crate::in_memory) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(in crate::in_memory) fn is_expiring(&self) -> bool {
        matches!(self.expiry, Expiry::Tracked(_))
    }

    /// Call it when the groups have all records, and before they give rows. Each run counts the faults of its results
    /// again.
    pub(in crate::in_memory) fn keep_counts(&mut self, tally: &mut Tally) {
        if self.counts.is_some() {
            return;
        }
        self.counts = Some(Box::new(tally.counts.clone()));
        if let Expiry::Tracked(partials) = &mut self.expiry {
            partials.note_flawed(tally);
        }
    }

    /// Adds rows that expire, as [`add`](Self::add) does. Each row comes with the position of its record.
    pub(in crate::in_memory) fn add_expiring<'a>(
        &mut self,
        sql: &SqlAggregator,
        rows: impl Iterator<Item = (KeyedRow<'a>, InputOffset)>,
        first: Offset,
        faults: &mut Faults,
    ) -> Vec<(Offset, ModuleCallError)> {
        let mut scratch = Vec::new();
        let mut failed = Vec::new();
        for ((row, record), offset) in rows.zip((first.0..).map(Offset)) {
            let index = self.find_or_insert(sql, row.key);
            if let Err(error) = self.add_to(index, sql, &row, offset, &mut scratch, faults) {
                failed.push((offset, error));
            }
            let Expiry::Tracked(partials) = &mut self.expiry else { continue };
            let is_added = partials.find_or_insert(sql, index, record).is_some_and(|partial| {
                partial.time = partial.time.max(row.time);
                row.add_to(&mut partial.state, sql, offset, &mut scratch, faults).is_ok()
            });
            if !is_added {
                self.expiry = Expiry::Unknown;
            }
        }
        failed
    }

    /// Returns `None` if the groups are correct for this run only.
    fn into_kept(mut self: Box<Self>, tally: &mut Tally) -> Option<KeptGroups> {
        self.keep_counts(tally);
        match &mut self.expiry {
            Expiry::Never => (),
            Expiry::Tracked(partials) => {
                partials.ends.clear();
                trim(&mut partials.of_groups);
                let rules: Vec<_> =
                    self.counts.as_ref()?.warnings_with_rules(Timestamp(0)).map(|(_, rule)| rule).collect();
                // The other rules need the number of all records, which falls when some leave.
                if rules.iter().any(|rule| *rule != WarningRule::Recent) {
                    return None;
                }
                if rules.is_empty() {
                    self.counts = None;
                    partials.warning_end = None;
                }
            }
            Expiry::Unknown => return None,
        }
        trim(&mut self.groups);
        self.finished = 0;
        self.groups.iter_mut().for_each(|group| group.has_row = false);
        Some(KeptGroups(self))
    }

    fn index_again(&mut self) {
        self.indexes.clear();
        self.bytes = 0;
        for (index, group) in self.groups.iter().enumerate() {
            let key = group.key.as_bytes();
            let hash = self.hash(key);
            self.indexes.insert_unique(hash, (hash, index), |(hash, _)| *hash);
            self.bytes += key.len() + group.state_bytes;
        }
    }
}

impl Group {
    fn subtract(&mut self, old: &Partial, rest: &VecDeque<Partial>) {
        self.state.subtract(&old.state, rest.iter().map(|partial| &partial.state));
        if old.time == self.time {
            self.time = rest.iter().map(|partial| partial.time).max().unwrap_or(Timestamp(0));
        }
    }
}

impl Expiry {
    pub(super) fn memory_bytes(&self) -> usize {
        let Self::Tracked(partials) = self else { return 0 };
        partials.bytes + size_of_val(&partials.of_groups[..])
    }
}

impl Partials {
    fn end_of(&self, record: InputOffset) -> Option<i64> {
        let ends = self.ends.get(&record.input)?;
        Some(ends[ends.binary_search_by_key(&record.offset, |(offset, _)| *offset).ok()?].1)
    }

    /// Takes the flawed records out of the tally, while their ends are known.
    fn note_flawed(&mut self, tally: &mut Tally) {
        let flawed = tally.flawed.iter_mut().flat_map(|records| records.drain(..));
        self.warning_end = flawed.filter_map(|record| self.end_of(record)).chain(self.warning_end).min();
    }

    /// Returns the partial for a row of the group at `index`, or `None` if its record has no end or memory is short.
    fn find_or_insert(&mut self, sql: &SqlAggregator, index: usize, record: InputOffset) -> Option<&mut Partial> {
        let end = self.end_of(record)?;
        if index == self.of_groups.len() {
            self.of_groups.push(VecDeque::new());
        }
        let of_group = &mut self.of_groups[index];
        let position = of_group.binary_search_by_key(&end, |partial| partial.end).unwrap_or_else(|position| {
            let partial = Partial { end, state: sql.new_state(), time: Timestamp(0) };
            self.bytes += partial.memory_bytes();
            // Most groups have one or two ends, and a list would grow to four at once.
            if of_group.len() == of_group.capacity() {
                of_group.reserve_exact(of_group.len() / 2 + 1);
            }
            of_group.insert(position, partial);
            position
        });
        if self.bytes <= self.bytes_max { of_group.get_mut(position) } else { None }
    }
}

impl Partial {
    /// Returns the memory of the partial, including the spare capacity of its list.
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.state.memory_bytes()
    }
}

fn trim<T>(of_groups: &mut Vec<T>) {
    if of_groups.len() <= TRIMMED_GROUPS_MAX {
        of_groups.shrink_to_fit();
    }
}

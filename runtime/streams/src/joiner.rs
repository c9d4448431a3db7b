//! What the records of a batch do to a join or a table: the loop, the backlog, and the groups. The modules have the
//! rules.
//!
//! A part's accumulator is a row. No aggregator is called, so the joiner changes the store and writes pairs in one
//! pass. A join whose keys can have many rows has a group for each side and key, so a record never visits the rows of
//! its own side.

mod foreign_key;
mod stream_table;
mod streams;
mod tables;

use std::ops::Range;

use levada_model::Timestamp;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, WINDOW_PLAN_BYTES_MAX};

use crate::inline::GroupKey;
use crate::options::{JoinKind, JoinOptions, JoinShape, OperatorOptions};
use crate::pairs::Pair;
use crate::state::{FanOut, Phase, Progress};
use crate::store::{Bounds, GroupPart, KEYS_AHEAD, Origin, Slot, Store};
use crate::types::{KeyedRecord, Outcome, Role};

/// The group with the row of a [`FanOut`]. All other groups of such a join begin with the tag of a side.
const BACKLOG_GROUP: &str = "B";

pub(crate) struct Joiner<'a> {
    options: OperatorOptions,
    /// A table counts as an inner join.
    kind: JoinKind,
    store: &'a mut Store,
    progress: &'a mut Progress,
    records: &'a [KeyedRecord<'a>],
    outcome: Outcome,
    /// The pairs and visited parts at which the run ends.
    rows_max: usize,
    /// The parts and groups of the backlog that it has visited.
    visited: usize,
    /// The groups of the outer records that close before these bounds are in memory.
    loaded_before: Bounds,
    /// Whether the next record has the offset of the one before it. The run must not end between them.
    is_inside_offset: bool,
    /// A buffer for the key of a group.
    name: String,
    /// A buffer for the key of a group that is loaded ahead.
    next_name: String,
    /// A buffer for an accumulator.
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Left,
    Right,
}

/// A row that looks for its partners.
#[derive(Clone, Copy)]
struct Probe<'a> {
    /// The row, or `None` if it is deleted.
    row: Option<&'a [u8]>,
    time: i64,
    /// The record's index in the batch, or `None` in a backlog.
    record: Option<usize>,
}

impl<'a> Joiner<'a> {
    pub(crate) fn new(
        options: OperatorOptions,
        store: &'a mut Store,
        progress: &'a mut Progress,
        records: &'a [KeyedRecord<'a>],
        rows_max: usize,
    ) -> Self {
        Self {
            options,
            kind: if let OperatorOptions::Join(join) = options { join.kind } else { JoinKind::Inner },
            store,
            progress,
            records,
            outcome: Outcome::default(),
            rows_max,
            visited: 0,
            loaded_before: Bounds::MIN,
            is_inside_offset: false,
            name: String::new(),
            next_name: String::new(),
            bytes: Vec::new(),
        }
    }

    /// Processes the backlog and the first records. The backlog of each record comes before the next record.
    pub(crate) fn run(mut self, now: Timestamp) -> Outcome {
        let windows = self.options.windows();
        let records = self.records;
        let has_two_groups = matches!(self.shape(), Some(JoinShape::Streams { .. } | JoinShape::ForeignKey { .. }));
        let records_ahead = if has_two_groups { KEYS_AHEAD / 2 } else { KEYS_AHEAD };
        while self.is_inside_offset || self.has_room() {
            levada_model::cancellation_point();
            if self.progress.has_backlog() {
                self.continue_backlog();
                continue;
            }
            let Some(record) = records.get(self.outcome.used) else { break };
            if self.outcome.used.is_multiple_of(records_ahead) {
                self.read_ahead();
            }
            if self.options.skip_cause(record).is_some() {
                self.outcome.skipped += 1;
            } else {
                self.add_record(record);
                if record.role != Role::Copy {
                    self.progress.note_record(record, now, &windows, self.store);
                }
            }
            self.outcome.used += 1;
            self.is_inside_offset = records.get(self.outcome.used).is_some_and(|next| next.offset == record.offset);
        }
        self.outcome
    }

    fn has_room(&self) -> bool {
        self.has_room_for_pair()
            && self.store.loaded_bytes() < WINDOW_PLAN_BYTES_MAX
            && self.outcome.used < MODULE_CALL_RECORDS_MAX
    }

    /// Loaded groups do not count: a large one that is evicted after each run would give one pair for each read.
    fn has_room_for_pair(&self) -> bool {
        let pairs = &self.outcome.pairs;
        self.is_inside_offset
            || (pairs.len().max(self.visited) < self.rows_max && pairs.content_bytes() < WINDOW_PLAN_BYTES_MAX)
    }

    fn add_record(&mut self, record: &KeyedRecord<'_>) {
        let probe = Probe { row: record.value, time: record.time.0, record: Some(self.outcome.used) };
        let is_right = matches!(record.role, Role::Right | Role::RightWithoutKey | Role::Copy);
        let side = if is_right { Side::Right } else { Side::Left };
        let Some(shape) = self.shape() else { return self.add_to_table(record.group, probe) };
        match (shape, record.role, side) {
            (JoinShape::ForeignKey { .. }, Role::Referrer(key), _) => self.add_referrer(record.group, Some(key), probe),
            (JoinShape::ForeignKey { .. }, _, Side::Left) => self.add_referrer(record.group, None, probe),
            (_, Role::LeftWithoutKey | Role::RightWithoutKey, _) => {
                if side.is_outer(self.kind) && probe.row.is_some() {
                    self.outcome.pairs.push(probe.pair(record.group, side, None));
                }
            }
            (JoinShape::ForeignKey { .. }, _, Side::Right) => self.add_referenced(record.group, probe),
            (JoinShape::StreamTable { .. }, _, Side::Left) => self.look_up(record.group, probe),
            (JoinShape::StreamTable { .. }, _, Side::Right) => self.add_version(record, probe),
            (JoinShape::Streams { before_ms, after_ms, .. }, ..) => {
                let reach = if is_right { (after_ms, before_ms) } else { (before_ms, after_ms) };
                self.add_to_streams(record.group, side, probe, reach)
            }
            (JoinShape::Tables, ..) => self.add_to_tables(record.group, side, probe),
        }
    }

    /// Returns the shape of the join, or `None` for a table.
    fn shape(&self) -> Option<JoinShape> {
        if let OperatorOptions::Join(JoinOptions { shape, .. }) = self.options { Some(shape) } else { None }
    }

    /// Whether a change of a table gives a pair.
    fn gives_changes(&self) -> bool {
        self.progress.phase != Phase::Collecting
    }
}

/// Methods that work off the backlog.
impl Joiner<'_> {
    fn continue_backlog(&mut self) {
        if let Some(fan_out) = self.progress.fan_out.take() {
            return self.continue_fan_out(&fan_out);
        }
        self.visited += 1;
        if !matches!(self.progress.phase, Phase::Listing(_)) {
            return self.close_next_record();
        }
        let Some(slot) = self.progress.next_listed(self.store) else { return };
        match self.shape() {
            Some(JoinShape::ForeignKey { .. }) => self.list_referrers(slot),
            _ => self.list_tables(slot),
        }
    }

    /// Gives a pair for each part in a range of a group. Those that do not fit into this run become the backlog.
    fn fan_out(&mut self, slot: Slot, partners: Range<Bounds>, probe: Probe<'_>) {
        if self.give_pairs(slot, partners, probe) {
            let backlog = self.open("", BACKLOG_GROUP);
            self.store.insert(backlog, probe.part(Bounds::ENDLESS));
        }
    }

    fn continue_fan_out(&mut self, fan_out: &FanOut) {
        let backlog = self.open("", BACKLOG_GROUP);
        let slot = self.open("", &fan_out.group);
        let row = self.store.load_part(backlog, Bounds::ENDLESS).and_then(|part| part.accumulator.clone());
        let probe = Probe { row: row.as_deref(), time: fan_out.time, record: None };
        if !self.give_pairs(slot, fan_out.from..fan_out.before, probe) {
            self.store.remove(backlog, Bounds::ENDLESS);
        }
    }

    /// Returns whether partners are left, and notes them in the progress.
    fn give_pairs(&mut self, slot: Slot, partners: Range<Bounds>, probe: Probe<'_>) -> bool {
        let mut unread = partners.clone();
        let mut rest = None;
        while rest.is_none() && !unread.is_empty() {
            let page = self.store.load_page(slot, unread.clone());
            unread.start = page.end;
            rest = match self.shape() {
                Some(JoinShape::ForeignKey { .. }) => self.pair_with_referrers(slot, page, probe),
                _ => self.pair_with_records(slot, page, probe),
            };
        }
        self.progress.fan_out = rest.map(|from| {
            let group = String::from(&**self.store.key(slot));
            Box::new(FanOut { group, from, before: partners.end, time: probe.time })
        });
        rest.is_some()
    }
}

/// Groups. Their key is a tag and a key of the records.
impl<'a> Joiner<'a> {
    /// A group in memory. None only if it has no parts.
    fn find(&mut self, tag: &str, key: &str) -> Option<Slot> {
        if self.store.has_file() {
            Some(self.open(tag, key))
        } else {
            self.store.find(tagged(&mut self.name, tag, key))
        }
    }

    /// A group in memory. A missing one is created. If the file must be read, the groups of the next records are loaded
    /// too.
    fn open(&mut self, tag: &str, key: &str) -> Slot {
        let next = self.next_groups().map(|(tag, key)| GroupKey::from(tagged(&mut self.next_name, tag, key)));
        self.store.open(tagged(&mut self.name, tag, key), next)
    }

    /// Brings the groups of the next records and their newest rows into the CPU's cache, all at the same time.
    fn read_ahead(&mut self) {
        let mut ranges = [(0, 0); KEYS_AHEAD];
        let mut count = 0;
        self.name.clear();
        for (range, (tag, key)) in ranges.iter_mut().zip(self.next_groups()) {
            let start = self.name.len();
            self.name.extend([tag, key]);
            (*range, count) = ((start, self.name.len()), count + 1);
        }
        let slots = self.store.find_ahead(ranges[..count].iter().map(|(start, end)| &self.name[*start..*end]));
        slots.into_iter().flatten().for_each(|slot| self.store.prefetch_accumulator(slot));
    }

    /// The tags and keys of the groups that the next records name.
    fn next_groups(&self) -> impl Iterator<Item = (&'static str, &'a str)> + use<'a> {
        let shape = self.shape();
        self.records[self.outcome.used..].iter().flat_map(move |record| {
            let [left, right] = [Side::Left, Side::Right].map(|side| Some((side.tag(), record.group)));
            let groups = match (shape, record.role) {
                (Some(JoinShape::Streams { .. }), _) => [left, right],
                (Some(JoinShape::ForeignKey { .. }), Role::Referrer(key)) => [left, Some((Side::Right.tag(), key))],
                (Some(JoinShape::ForeignKey { .. }), Role::Right) => [right, None],
                (Some(JoinShape::ForeignKey { .. }), _) => [left, None],
                _ => [Some(("", record.group)), None],
            };
            groups.into_iter().flatten()
        })
    }
}

impl Side {
    fn other(self) -> Self {
        if self == Self::Left { Self::Right } else { Self::Left }
    }

    fn is_outer(self, kind: JoinKind) -> bool {
        matches!((self, kind), (_, JoinKind::Full) | (Self::Left, JoinKind::Left) | (Self::Right, JoinKind::Right))
    }

    fn tag(self) -> &'static str {
        if self == Self::Left { "L" } else { "R" }
    }

    /// The side and the key of a group with a tag.
    fn of_group(name: &str) -> (Self, &str) {
        let (tag, key) = name.split_at_checked(1).unwrap_or_default();
        (if tag == Self::Left.tag() { Self::Left } else { Self::Right }, key)
    }
}

impl<'a> Probe<'a> {
    fn stored(part: &'a GroupPart) -> Self {
        Self { row: part.accumulator.as_deref(), time: part.origin.newest, record: None }
    }

    /// The part that stores it.
    fn part(self, bounds: Bounds) -> GroupPart {
        let origin = Origin { newest: self.time, ..Origin::NONE };
        GroupPart { is_window: false, origin, accumulator: self.row.map(Into::into), ..GroupPart::empty(bounds) }
    }

    /// Pairs the probe with a row of the other side, at the later of their times.
    fn pair(self, key: &'a str, side: Side, partner: Option<&'a GroupPart>) -> Pair<'a> {
        let time = Timestamp(self.time.max(partner.map_or(0, |part| part.origin.newest)));
        let other = partner.and_then(|part| part.accumulator.as_deref());
        let (left, right) = if side == Side::Left { (self.row, other) } else { (other, self.row) };
        Pair { key, time, left, right, record: self.record }
    }
}

fn tombstone(pair: Pair<'_>) -> Pair<'_> {
    Pair { left: None, right: None, ..pair }
}

fn tagged<'a>(buffer: &'a mut String, tag: &str, key: &'a str) -> &'a str {
    if tag.is_empty() {
        return key;
    }
    buffer.clear();
    buffer.extend([tag, key]);
    buffer
}

//! Finds the viewers of a record by the value of one column, so that the work follows the deliveries and not the
//! viewers.
//!
//! A viewer *wants* a record if the record has one of the viewer's values, replaces a row that the viewer may have, or
//! has no route. The router notes the wanted offsets of each viewer that has *joined*. The viewer skips all other
//! offsets.
//!
//! A viewer *holds* the key of a table's row from when a record with one of its values is routed or read. It releases
//! the key when it has read a later record without such a value in the same partition. The feed and the viewer are at
//! different offsets, and see the partitions in different orders. With this rule, the viewer holds at least the keys of
//! its rows in each of these orders.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use levada_engine::Permit;
use levada_model::{Offset, PartitionIndex, Principal};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::{Route, RouteValue, RoutedRecord};
use tokio::sync::Notify;

use super::tail::{FedRead, Positions, StoredRecord, Tail};

/// The number of wanted records that a viewer may leave untaken before it leaves the feed.
const WANTED_MAX: usize = 1 << 10;
/// The approximate memory for one key that a viewer holds.
const KEY_BYTES: usize = 80;

/// The number of a subscription in its feed.
pub(super) type SubscriptionId = u64;

type WantedOffsets = BTreeSet<(PartitionIndex, Offset)>;

/// The viewers of a topic whose terms have one column.
pub(super) struct Router {
    pub(super) reader: RouteReader,
    viewers: BTreeMap<SubscriptionId, RoutedSubscription>,
    by_value: BTreeSet<(RouteValue, SubscriptionId)>,
    by_key: BTreeSet<(u64, SubscriptionId)>,
    _column: Permit,
}

struct RoutedSubscription {
    who: Principal,
    woken: Arc<Notify>,
    /// The number of the last read for which the viewer was woken.
    woken_for: Option<u64>,
    /// The values of the term, sorted.
    values: Box<[RouteValue]>,
    /// The keys that the viewer holds, each with the offset of the key's last record that has one of the values.
    keys: BTreeMap<(u64, PartitionIndex), Offset>,
    membership: Membership,
}

enum Membership {
    /// The offsets that the viewer wants, from its positions to the ends of the tail.
    Joined(WantedOffsets),
    /// The viewer wants no offset between its positions and these.
    Left(Vec<(PartitionIndex, Offset)>),
}

/// The methods that manage subscriptions.
impl Router {
    pub(super) fn new(reader: RouteReader, column: Permit) -> Self {
        Self { reader, viewers: BTreeMap::new(), by_value: BTreeSet::new(), by_key: BTreeSet::new(), _column: column }
    }

    /// The principal for whom the feed computes the column: that of the oldest subscription.
    pub(super) fn principal(&self) -> &Principal {
        &self.viewers.values().next().expect("a router ends with its last subscription").who
    }

    /// What wakes each viewer.
    pub(super) fn viewers(&self) -> impl Iterator<Item = &Arc<Notify>> {
        self.viewers.values().map(|viewer| &viewer.woken)
    }

    pub(super) fn has(&self, id: SubscriptionId) -> bool {
        self.viewers.contains_key(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.viewers.is_empty()
    }

    /// Adds a viewer that has not joined. Its values must be sorted.
    pub(super) fn add(&mut self, id: SubscriptionId, values: &[RouteValue], who: &Principal, woken: &Arc<Notify>) {
        debug_assert!(values.is_sorted(), "the values of a viewer are sorted");
        self.by_value.extend(values.iter().map(|value| (*value, id)));
        let membership = Membership::Left(Vec::new());
        let viewer = RoutedSubscription {
            who: who.clone(),
            woken: woken.clone(),
            woken_for: None,
            values: values.into(),
            keys: BTreeMap::new(),
            membership,
        };
        self.viewers.insert(id, viewer);
    }

    /// Removes at most `keys_max` keys of a viewer, and the viewer after its last key. Returns whether it is gone.
    pub(super) fn remove(&mut self, id: SubscriptionId, keys_max: usize) -> bool {
        let viewer = viewer_mut(&mut self.viewers, id);
        viewer.membership = Membership::Left(Vec::new());
        for ((key, _), _) in std::iter::from_fn(|| viewer.keys.pop_first()).take(keys_max) {
            self.by_key.remove(&(key, id));
        }
        if !viewer.keys.is_empty() {
            return false;
        }
        viewer.values.iter().for_each(|value| _ = self.by_value.remove(&(*value, id)));
        self.viewers.remove(&id);
        true
    }

    pub(super) fn memory_bytes(&self, id: SubscriptionId) -> usize {
        self.viewers[&id].keys.len() * KEY_BYTES
    }
}

/// What the feed does.
impl Router {
    /// Notes who wants the records of a read, before the tail gets it. Adds these viewers to `woken`.
    pub(super) fn route(&mut self, read: &FedRead, tail: &Tail, woken: &mut Vec<Arc<Notify>>) {
        let Some(routes) = read.routes(self.reader.column()) else {
            self.leave_all(tail);
            return woken.extend(self.viewers().cloned());
        };
        let partition = read.fetched().partition;
        let mut ids = Vec::new();
        for record in routes {
            if let Route::Value(value) = record.route {
                ids.extend(self.by_value.range((value, 0)..=(value, SubscriptionId::MAX)).map(|(_, id)| *id));
            }
            if let Some(key) = record.key {
                ids.extend(self.by_key.range((key, 0)..=(key, SubscriptionId::MAX)).map(|(_, id)| *id));
            }
            for id in ids.drain(..) {
                let viewer = viewer_mut(&mut self.viewers, id);
                // Another viewer holds the key when it reads the record itself.
                if matches!(viewer.membership, Membership::Joined(_)) {
                    viewer.hold(partition, record, id, &mut self.by_key);
                    viewer.want(partition, &[record.offset], tail, woken);
                }
            }
        }
        let for_all: Vec<_> =
            routes.iter().filter(|record| record.route == Route::All).map(|record| record.offset).collect();
        if !for_all.is_empty() {
            self.viewers.values_mut().for_each(|viewer| viewer.want(partition, &for_all, tail, woken));
        }
    }

    pub(super) fn leave_all(&mut self, tail: &Tail) {
        self.viewers.values_mut().for_each(|viewer| viewer.leave(tail));
    }
}

/// What a viewer does.
impl Router {
    /// Moves the positions of a viewer past the offsets that it does not want. Joins it if the tail has all offsets
    /// after them. Returns whether it has joined.
    pub(super) fn skip(&mut self, id: SubscriptionId, tail: Option<&Tail>, positions: &mut Positions) -> bool {
        if let Membership::Left(unwanted_until) = &self.viewers[&id].membership {
            for (partition, next) in positions.iter_mut() {
                if let Ok(at) = unwanted_until.binary_search_by_key(partition, |(partition, _)| *partition) {
                    *next = unwanted_until[at].1.max(*next);
                }
            }
            if let Some(wanted) = tail.and_then(|tail| self.wanted_in(tail, id, positions)) {
                let viewer = viewer_mut(&mut self.viewers, id);
                viewer.membership = Membership::Joined(wanted);
                // A new tail numbers its reads from the start.
                viewer.woken_for = None;
            }
        }
        let (Some(tail), Membership::Joined(wanted)) = (tail, &mut viewer_mut(&mut self.viewers, id).membership) else {
            return false;
        };
        for (partition, next) in positions {
            let Some(end) = tail.end(*partition) else { continue };
            // The viewer has read these itself.
            while let Some(passed) = first_wanted(wanted, *partition).filter(|first| *first < *next) {
                wanted.remove(&(*partition, passed));
            }
            *next = first_wanted(wanted, *partition).unwrap_or(end).max(*next);
        }
        true
    }

    /// Removes and returns the first wanted records in some offsets, with the offset after them. None if the viewer has
    /// not joined, or the tail lacks the first of these records.
    pub(super) fn take(
        &mut self,
        id: SubscriptionId,
        tail: &Tail,
        partition: PartitionIndex,
        offsets: Range<Offset>,
        size: ReadSize,
    ) -> Option<(Vec<StoredRecord>, Offset)> {
        let viewer = viewer_mut(&mut self.viewers, id);
        let Membership::Joined(wanted) = &mut viewer.membership else { return None };
        let mut next = tail.end(partition).filter(|end| offsets.start < *end)?.min(offsets.end);
        let mut records = Vec::new();
        let mut routes = Vec::new();
        let mut bytes = 0;
        for (_, offset) in wanted.range((partition, offsets.start)..(partition, next)) {
            let read = tail.reads_from(partition, *offset).and_then(|mut reads| reads.next());
            match read.and_then(|read| read.routed(self.reader.column(), *offset)) {
                Some((record, route)) if records.len() < size.records && bytes < size.bytes => {
                    bytes += record.2.size_bytes();
                    records.push(record.clone());
                    routes.push(route);
                }
                _ => {
                    next = *offset;
                    break;
                }
            }
        }
        routes.iter().for_each(|route| _ = wanted.remove(&(partition, route.offset)));
        if wanted.is_empty() {
            // A set that has become empty keeps its last node.
            *wanted = WantedOffsets::new();
        }
        routes.iter().for_each(|route| viewer.release(partition, route, id, &mut self.by_key));
        (next > offsets.start).then_some((records, next))
    }

    /// Holds and releases the keys of records that a viewer has read itself.
    pub(super) fn note_read(&mut self, id: SubscriptionId, partition: PartitionIndex, routes: &[RoutedRecord]) {
        let viewer = viewer_mut(&mut self.viewers, id);
        for record in routes {
            viewer.hold(partition, record, id, &mut self.by_key);
            viewer.release(partition, record, id, &mut self.by_key);
        }
    }

    /// Routes the records of the tail after the positions for one viewer. None if that is not possible.
    fn wanted_in(&mut self, tail: &Tail, id: SubscriptionId, positions: &Positions) -> Option<WantedOffsets> {
        let viewer = viewer_mut(&mut self.viewers, id);
        let mut wanted = BTreeSet::new();
        for (read, next) in tail.reads_after(positions)? {
            let partition = read.fetched().partition;
            for record in read.routes(self.reader.column())?.iter().filter(|record| record.offset >= next) {
                viewer.hold(partition, record, id, &mut self.by_key);
                if record.route == Route::All || viewer.has_value_of(record) || viewer.has_key_of(record) {
                    wanted.insert((partition, record.offset));
                }
            }
            if wanted.len() > WANTED_MAX {
                return None;
            }
        }
        Some(wanted)
    }
}

impl RoutedSubscription {
    /// Notes offsets of the read that the tail gets next, if the viewer has joined.
    fn want(&mut self, partition: PartitionIndex, offsets: &[Offset], tail: &Tail, woken: &mut Vec<Arc<Notify>>) {
        let Membership::Joined(wanted) = &mut self.membership else { return };
        if wanted.len() + offsets.len() > WANTED_MAX {
            self.leave(tail);
        } else {
            wanted.extend(offsets.iter().map(|offset| (partition, *offset)));
        }
        if self.woken_for.replace(tail.next_number()) != Some(tail.next_number()) {
            woken.push(self.woken.clone());
        }
    }

    /// Keeps how far the viewer may skip, because its positions may be seconds behind those of the feed.
    fn leave(&mut self, tail: &Tail) {
        let Membership::Joined(wanted) = &self.membership else { return };
        let until = tail
            .ends()
            .map(|(partition, end)| (partition, first_wanted(wanted, partition).map_or(end, |first| first.min(end))));
        self.membership = Membership::Left(until.collect());
    }

    fn has_value_of(&self, record: &RoutedRecord) -> bool {
        matches!(record.route, Route::Value(value) if self.values.binary_search(&value).is_ok())
    }

    fn has_key_of(&self, record: &RoutedRecord) -> bool {
        let Some(key) = record.key else { return false };
        self.keys.range((key, PartitionIndex(0))..=(key, PartitionIndex(u32::MAX))).next().is_some()
    }

    fn hold(
        &mut self,
        at: PartitionIndex,
        record: &RoutedRecord,
        id: SubscriptionId,
        by_key: &mut BTreeSet<(u64, SubscriptionId)>,
    ) {
        if let Some(key) = record.key
            && self.has_value_of(record)
        {
            let last = self.keys.entry((key, at)).or_default();
            *last = record.offset.max(*last);
            by_key.insert((key, id));
        }
    }

    /// Releases the key of a record that the viewer has read, unless this record or a later one has the viewer's value.
    fn release(
        &mut self,
        at: PartitionIndex,
        record: &RoutedRecord,
        id: SubscriptionId,
        by_key: &mut BTreeSet<(u64, SubscriptionId)>,
    ) {
        if let Some(key) = record.key
            && self.keys.get(&(key, at)).is_some_and(|last| *last < record.offset)
        {
            self.keys.remove(&(key, at));
            if !self.has_key_of(record) {
                by_key.remove(&(key, id));
            }
        }
    }
}

fn viewer_mut(
    viewers: &mut BTreeMap<SubscriptionId, RoutedSubscription>,
    id: SubscriptionId,
) -> &mut RoutedSubscription {
    viewers.get_mut(&id).expect("a viewer stays until its subscription is dropped")
}

fn first_wanted(wanted: &WantedOffsets, partition: PartitionIndex) -> Option<Offset> {
    wanted.range((partition, Offset(0))..=(partition, Offset(u64::MAX))).next().map(|(_, offset)| *offset)
}

//! Gives the one-time or live query of a ticket only rows that have existed together. Otherwise it could read a card
//! while the card belongs to one team, and then a note that the card has got after its move to another team.
//!
//! Before any source is open, the query notes the [`Ends`] of all its partitions. A row that lies before these ends,
//! and that an index names as current afterwards, was current in between. If an index names a later row, the query
//! begins another attempt at new ends. That one finds its rows from what the indexes have [named](Named) in all
//! attempts, and from the log since the first ends. A row is *doubtful* if these do not tell its version. The query
//! then begins again, and the last attempt leaves the row out with a warning.
//!
//! Not here: how the stages begin again (`stages`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use levada_engine::{Topic, refresh_marks};
use levada_extension::CallBatch;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_model::{Offset, PartitionIndex, Principal, TopicId};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::{Route, RouteValue};

use super::{Begin, QueryKind, Source, Sources};
use crate::error::QueryCause;
use crate::key_index::{KeyForm, KeyHash, Place};
use crate::query::table_scan::{RowSelection, TableScan};
use crate::reader::{Reader, retain_records};

const READ_SIZE: ReadSize = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };
/// How often a query begins again. Each attempt knows more versions than the one before.
const RETRIES_MAX: u32 = 7;
/// The same for rows that move within the window. They are safe to leave out, but their partners would miss them.
const MOVE_RETRIES_MAX: u32 = 3;

/// Which records one attempt of a query may read.
#[derive(Default)]
pub(super) struct Consistency {
    /// The number of earlier attempts.
    retries: u32,
    /// The ends of the first attempt.
    start: Ends,
    /// None until the round begins.
    window: Option<Window>,
    /// By source, in all attempts so far.
    named: BTreeMap<usize, Named>,
    /// By source, after the first attempt: the rows of its scan, in the order of their partitions and offsets.
    rows: BTreeMap<usize, Vec<Place>>,
    /// Where the sources that are open have changed within the window.
    changed_halves: HashSet<Half>,
    /// Whether this attempt gives no result. It still looks up the partners of its rows, so that the next knows them.
    has_failed: bool,
}

/// The ends of some partitions. Their leaders answer one by one, so these ends need not be from one instant.
#[derive(Clone, Default)]
struct Ends(BTreeMap<(TopicId, PartitionIndex), Offset>);

/// Three readings of the ends, one after the other. The query reads its sources at the middle one, so it cannot tell
/// the order of the records between the other two.
struct Window {
    before: Ends,
    at: Ends,
    after: Ends,
}

/// The records of a window that the query reads, or those that it does not read. A record of the first half may have
/// been written after one of the second half in another source.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Half {
    First,
    Second,
}

/// What the index of a table has answered.
#[derive(Clone, Default)]
struct Named {
    rows: Vec<Place>,
    /// The values that were looked up.
    values: BTreeSet<RouteValue>,
    /// Whether it has named all rows that any attempt can select.
    is_complete: bool,
}

/// Whether a source selects a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Selected {
    No,
    /// An earlier attempt has asked the index for such rows.
    Again,
    /// None has, so the version that the record replaces may be unknown.
    Newly,
}

/// A table at the middle of a window.
#[derive(Default)]
struct Versions {
    rows: HashMap<KeyHash, Place>,
    /// The keys that have entered or left the source's own condition within the window.
    moved: HashSet<KeyHash>,
    /// All changes of rows within the window.
    changes: Vec<(KeyHash, Half)>,
    /// The keys whose version was replaced before an index could name it.
    unknown: HashSet<KeyHash>,
}

impl Consistency {
    /// None if the query needs none: it has no holder, one source, or only sources that their mirrors cut.
    pub(super) fn of(who: &Principal, kind: QueryKind, sources: &[Source]) -> Option<Box<Self>> {
        let is_needed = who.acts_for_ticket()
            && kind == QueryKind::Bounded
            && sources.len() > 1
            && sources.iter().any(|source| matches!(source.begin, Begin::CurrentRows | Begin::LookedUpRows))
            && sources.iter().any(|source| source.cut.is_none());
        is_needed.then(Box::default)
    }

    /// Where the reading of a stream, or of a table's history, ends.
    pub(super) fn end_of(&self, reader: &Reader) -> Offset {
        self.window().at.of(&reader.topic, reader.partition.index())
    }

    /// Drops the later rows that a scan has found after it was opened: in the file of a large index, or in the place of
    /// compacted records. Returns their number.
    pub(super) fn drop_later_rows(&self, index: usize, topic: &Topic, batch: &mut CallBatch) -> u64 {
        let Some(partition) = batch.sections.first().map(|section| section.partition) else { return 0 };
        let end = self.window().before.of(topic, partition);
        if self.has_failed || batch.records().flatten().all(|record| record.offset < end) {
            return 0;
        }
        let known = self.rows.get(&index).map_or(&[][..], Vec::as_slice);
        let count = batch.record_count();
        retain_records(batch, &mut |offset| {
            offset < end || known.binary_search_by_key(&(partition, offset), Place::at).is_ok()
        });
        (count - batch.record_count()) as u64
    }

    fn has_later_rows(&self, source: &Source, scan: &mut TableScan) -> bool {
        // A commit adds a record and a marker.
        source.cut.is_some_and(|cut| self.start.of(&source.topic, PartitionIndex(0)) > cut.end.advance(1))
            || !scan.places_mut().iter().all(|place| self.start.cover(&source.topic, place))
    }

    /// Lets a scan give the versions that are certain. Returns the number of doubtful rows.
    fn choose(&mut self, index: usize, source: &Source, scan: &mut TableScan, versions: Versions) -> usize {
        let Versions { mut rows, moved, mut changes, unknown: mut doubtful } = versions;
        changes.retain(|(key, _)| !moved.contains(key));
        if matches!(source.begin, Begin::LookedUpRows) {
            // The row that has looked it up may still be in the result.
            doubtful.extend(moved.iter().filter(|key| rows.contains_key(*key)));
        }
        let conflicts = changes.iter().filter(|(_, half)| self.changed_halves.iter().any(|other| other != half));
        doubtful.extend(conflicts.map(|(key, _)| key));
        self.changed_halves.extend(changes.iter().map(|(_, half)| half));
        self.has_failed |= !doubtful.is_empty() && self.retries < RETRIES_MAX;
        self.has_failed |= !moved.is_empty() && source.cut.is_none() && self.retries < MOVE_RETRIES_MAX;
        rows.retain(|key, _| !moved.contains(key) && !doubtful.contains(key));
        let mut rows: Vec<_> = rows.into_values().collect();
        rows.sort_unstable_by_key(Place::at);
        *scan.places_mut() = rows.clone().into();
        self.rows.insert(index, rows);
        doubtful.len()
    }

    fn window(&self) -> &Window {
        self.window.as_ref().expect("the round has begun")
    }
}

impl Ends {
    /// A later partition has no record before them.
    fn of(&self, topic: &Topic, partition: PartitionIndex) -> Offset {
        self.0.get(&(topic.id(), partition)).copied().unwrap_or(Offset(0))
    }

    fn cover(&self, topic: &Topic, place: &Place) -> bool {
        place.offset < self.of(topic, place.partition)
    }

    /// Whether this node knows of later records.
    fn are_passed_in(&self, topic: &Topic) -> bool {
        let state = topic.state_full();
        state.partitions().any(|partition| partition.last_stable_offset() > self.of(topic, partition.index()))
    }

    fn count_changes(&self, earlier: &Self) -> usize {
        self.0.iter().filter(|(partition, end)| earlier.0.get(*partition) != Some(*end)).count()
    }
}

impl Window {
    fn instant(at: Ends) -> Self {
        Self { before: at.clone(), after: at.clone(), at }
    }
}

impl Sources {
    /// Notes the ends for the first attempt. Call it before a table is open.
    pub(super) async fn fix_window(&mut self) -> Result<(), QueryCause> {
        if self.consistency.as_ref().is_some_and(|consistency| consistency.window.is_none()) {
            let start = self.read_ends().await?;
            let window = Some(Window::instant(start.clone()));
            self.consistency = Some(Box::new(Consistency { start, window, ..Consistency::default() }));
        }
        Ok(())
    }

    /// Notes the rows of a new scan. After the first attempt, it lets the scan give the rows of the window instead.
    pub(super) async fn restrict(&mut self, index: usize, scan: &mut TableScan) -> Result<(), QueryCause> {
        let Some(consistency) = self.consistency.as_deref() else { return Ok(()) };
        let source = &self.sources[index];
        let mut named = consistency.named.get(&index).cloned().unwrap_or_default();
        named.rows.extend(scan.places_mut().iter());
        let is_first = consistency.retries == 0;
        let mut versions = Versions::default();
        if !is_first || consistency.start.are_passed_in(&source.topic) {
            versions = Box::pin(self.find_versions_at(consistency, source, &named, scan.key_form().clone())).await?;
        }
        match (&source.begin, source.selection.term()) {
            _ if scan.has_pages() => (),
            (Begin::LookedUpRows, Some(term)) => named.values.extend(&term.values),
            _ => named.is_complete = true,
        }
        let consistency = self.consistency.as_deref_mut().expect("it has one");
        consistency.named.insert(index, named);
        if is_first {
            // An index does not name a row that was deleted before it answered.
            consistency.has_failed |= !versions.unknown.is_empty() || consistency.has_later_rows(source, scan);
        } else if scan.has_pages() {
            // A later page could have the rows of the log again. Its reading drops and counts the later rows.
            scan.places_mut().retain(|place| source.cut.is_none() || !versions.moved.contains(&place.key));
        } else {
            self.doubtful += consistency.choose(index, source, scan, versions) as u64;
        }
        Ok(())
    }

    /// Whether the query must begin again before it gives a row. Call it when all tables are open.
    pub(in crate::query) fn needs_another_attempt(&mut self) -> bool {
        let Some(consistency) = &mut self.consistency else { return false };
        if !consistency.has_failed {
            consistency.named.clear();
        }
        consistency.has_failed
    }

    /// Lets these sources, which are not open, be the attempt after the `failed` one.
    pub(in crate::query) async fn follow_attempt(&mut self, failed: &Self) -> Result<(), QueryCause> {
        let before = self.read_ends().await?;
        let at = self.read_ends().await?;
        let after = self.read_ends().await?;
        // The records of one partition have an order.
        let window = if after.count_changes(&before) <= 1 { Window::instant(at) } else { Window { before, at, after } };
        let mut changed_halves = HashSet::new();
        for Source { topic, begin, cut, .. } in &self.sources {
            if matches!(begin, Begin::Stream(..) | Begin::History) && cut.is_none() {
                for partition in topic.state_full().partitions() {
                    let [before, at, after] =
                        [&window.before, &window.at, &window.after].map(|ends| ends.of(topic, partition.index()));
                    changed_halves.extend((before < at).then_some(Half::First));
                    changed_halves.extend((at < after).then_some(Half::Second));
                }
            }
        }
        self.keep_bounds_of(failed);
        let Consistency { retries, start, named, .. } = failed.consistency.as_deref().expect("it has failed");
        self.consistency = Some(Box::new(Consistency {
            retries: retries + 1,
            start: start.clone(),
            window: Some(window),
            named: named.clone(),
            changed_halves,
            ..Consistency::default()
        }));
        Ok(())
    }

    /// Each end has all records that were committed before the call.
    async fn read_ends(&self) -> Result<Ends, QueryCause> {
        let mut partitions = BTreeMap::new();
        for Source { topic, .. } in &self.sources {
            for partition in topic.state_full().partitions() {
                partitions.insert((topic.id(), partition.index()), partition.clone());
            }
        }
        refresh_marks(partitions.values()).await?;
        Ok(Ends(partitions.into_iter().map(|(id, partition)| (id, partition.last_stable_offset())).collect()))
    }

    /// Applies the records since the first attempt to the rows that were named. The table of a mirror stays at its
    /// commit, and only loses the rows that have moved since.
    async fn find_versions_at(
        &self,
        consistency: &Consistency,
        source: &Source,
        named: &Named,
        mut keys: KeyForm,
    ) -> Result<Versions, QueryCause> {
        let Source { topic, begin, cut, selection, .. } = source;
        let hasher = &self.service.indexes.hasher;
        let window = consistency.window();
        let can_move = !selection.terms().is_empty() && (cut.is_some() || matches!(begin, Begin::CurrentRows));
        let wanted_keys: Option<HashSet<_>> = match selection {
            RowSelection::Keys(wanted) => {
                Some(wanted.iter().map(|key| hasher.hash(key)).chain(named.rows.iter().map(|row| row.key)).collect())
            }
            RowSelection::All | RowSelection::Term(_) | RowSelection::Union(_) => None,
        };
        let old_rows = named.rows.iter().filter(|place| cut.is_some() || consistency.start.cover(topic, place));
        let mut versions =
            Versions { rows: old_rows.map(|place| (place.key, *place)).collect(), ..Versions::default() };
        // For each key in the log so far: a hash of its value, if it is a row.
        let mut contents = HashMap::new();
        for partition in topic.state_full().partitions() {
            let index = partition.index();
            let [start, before, at] = match cut {
                Some(cut) if can_move => [cut.end; 3],
                Some(_) => break,
                None => [&consistency.start, &window.before, &window.at].map(|ends| ends.of(topic, index)),
            };
            let after = window.after.of(topic, index);
            // Otherwise it must see each record that has replaced a row before the index answered.
            let has_old_rows = named.is_complete || cut.is_some();
            let end = if has_old_rows { after } else { partition.last_stable_offset() };
            let mut reader = Reader::new(topic, partition, start.max(partition.log_start()));
            while reader.next < end {
                let batch = reader.read(&self.service.processors, self.principal(), end, READ_SIZE).await?.batch;
                let are_selected = self.are_selected(source, named, &batch).await?;
                for (record, selected) in batch.records().flatten().zip(are_selected) {
                    let Some(key) = keys.key_of(&record).map(|key| hasher.hash(&key)) else { continue };
                    if wanted_keys.as_ref().is_some_and(|wanted| !wanted.contains(&key)) {
                        continue;
                    }
                    let offset = record.offset;
                    let content =
                        if selected == Selected::No { None } else { record.value.map(|value| hasher.hash(value)) };
                    let previous = contents.insert(key, content);
                    let was_row = previous.map_or(versions.rows.contains_key(&key), |previous| previous.is_some());
                    let replaces_unknown =
                        previous.is_none() && !was_row && !has_old_rows && selected == Selected::Newly;
                    if replaces_unknown && offset >= at {
                        versions.unknown.insert(key);
                    } else if (before..after).contains(&offset) && (was_row || replaces_unknown || content.is_some()) {
                        if can_move && was_row != content.is_some() {
                            versions.moved.insert(key);
                        } else if cut.is_none() && previous != Some(content) {
                            versions.changes.push((key, if offset < at { Half::First } else { Half::Second }));
                        }
                    }
                    if offset < at && content.is_some() {
                        versions.rows.insert(key, Place { key, partition: index, offset });
                    } else if offset < at {
                        versions.rows.remove(&key);
                    }
                }
            }
        }
        Ok(versions)
    }

    /// For each record, whether the index of the source would name it. A tombstone counts as the row that it may have
    /// deleted.
    async fn are_selected(
        &self,
        source: &Source,
        named: &Named,
        batch: &CallBatch,
    ) -> Result<Vec<Selected>, QueryCause> {
        let terms = source.selection.terms();
        let novelty = |is_known: bool| if is_known { Selected::Again } else { Selected::Newly };
        let mut are_selected =
            vec![if terms.is_empty() { Selected::Newly } else { Selected::No }; batch.record_count()];
        for term in terms {
            let of_any_value = novelty(term.values.iter().all(|value| named.values.contains(value)));
            let column = RouteReader::new(&self.service.engine, source.topic.name(), &term.column);
            let routes = column.read(self.principal(), batch).await?;
            for ((selected, routed), record) in are_selected.iter_mut().zip(routes).zip(batch.records().flatten()) {
                *selected = (*selected).max(match routed.route {
                    Route::Value(value) if term.values.binary_search(&value).is_ok() => {
                        novelty(named.values.contains(&value))
                    }
                    Route::All => of_any_value,
                    Route::Nobody if record.value.is_none() => of_any_value,
                    Route::Value(_) | Route::Nobody => Selected::No,
                });
            }
        }
        Ok(are_selected)
    }
}

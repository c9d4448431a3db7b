//! Gives the one-time or live query of a ticket only rows that have existed together. Otherwise it could read a card
//! while the card belongs to one team, and then a note that the card has got after its move to another team.
//!
//! Before any source is open, the query notes the [`Ends`] of all its partitions. If none of its rows changes until all
//! tables are open, these rows have existed together. Otherwise the query begins another attempt at new ends. That one
//! finds its rows from what the indexes have [named](Named) in all attempts, and from the log since the first ends. A
//! row is *doubtful* if these do not tell its version. The query then begins again, and the last attempt leaves the row
//! out with a warning.
//!
//! Not here: how the stages begin again (`stages`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use levada_engine::{Topic, refresh_marks};
use levada_extension::CallBatch;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_model::{Offset, PartitionIndex, Principal, TopicId};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::{Route, RouteValue};
use levada_threads::boxed;

use super::{Begin, QueryKind, Source, Sources};
use crate::error::QueryCause;
use crate::hidden_records::HiddenSearch;
use crate::key_index::{KeyForm, KeyHash, KeyLocation};
use crate::query::table_scan::{RowSelection, TableScan};
use crate::reader::Reader;

const READ_SIZE: ReadSize = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };
/// How often a query begins again. Each attempt knows more versions than the one before.
const RETRIES_MAX: u32 = 7;

/// Decides which records one attempt of a query may read.
#[derive(Default)]
pub(super) struct Consistency {
    /// The number of earlier attempts.
    retries: u32,
    /// The ends of the first attempt.
    start: Ends,
    /// The window, or `None` until the round begins.
    window: Option<Window>,
    /// The rows that the indexes have named in all attempts so far, by source.
    named: BTreeMap<usize, Named>,
    /// The rows of each source's scan after the first attempt, ordered by partition and offset.
    rows: BTreeMap<usize, Vec<KeyLocation>>,
    /// Where the sources that are open have changed within the window.
    changed_halves: HashSet<Half>,
    /// Whether this attempt gives no result. It still looks up the partners of its rows, so that the next knows them.
    has_failed: bool,
}

/// The offsets that an open transaction hides in some partitions. A query reads up to the first of them. The leaders
/// answer one by one, so these ends need not be from one instant.
#[derive(Clone, Default)]
struct Ends(BTreeMap<(TopicId, PartitionIndex), Range<Offset>>);

/// Three readings of the ends, one after the other. The query reads its sources at the middle one, so it cannot tell
/// the order of the records between the other two.
struct Window {
    before: Ends,
    at: Ends,
    after: Ends,
    /// Whether the middle reading is as good as one instant, so that only the hidden records of the others matter.
    is_instant: bool,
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
    rows: Vec<KeyLocation>,
    keys: KeyForm,
    /// The values that were looked up.
    values: BTreeSet<RouteValue>,
    /// Whether it has named all rows that any attempt can select.
    is_complete: bool,
}

/// A table at the middle of a window.
#[derive(Default)]
struct Versions {
    rows: HashMap<KeyHash, KeyLocation>,
    /// The keys that have entered or left the source's own condition within the window.
    moved: HashSet<KeyHash>,
    /// All changes of rows within the window.
    changes: Vec<(KeyHash, Half)>,
    /// The keys whose version may have been replaced before an index could name it, or by a hidden record.
    doubtful: HashSet<KeyHash>,
}

impl Consistency {
    /// Returns `None` if the query needs no check: it has no ticket, one source, or only sources that mirrors cut.
    pub(super) fn of(who: &Principal, kind: QueryKind, sources: &[Source]) -> Option<Box<Self>> {
        let is_needed = who.acts_for_ticket()
            && kind == QueryKind::Bounded
            && sources.len() > 1
            && sources.iter().any(Source::is_scanned)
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
        let [end, ..] = self.window().offsets(topic, partition);
        if self.has_failed || batch.records().flatten().all(|record| record.offset < end) {
            return 0;
        }
        let known = self.rows.get(&index).map_or(&[][..], Vec::as_slice);
        let count = batch.record_count();
        batch.retain(&mut |offset| {
            offset < end || known.binary_search_by_key(&(partition, offset), KeyLocation::at).is_ok()
        });
        (count - batch.record_count()) as u64
    }

    fn has_later_rows(&self, source: &Source, scan: &TableScan) -> bool {
        // A commit adds a record and a marker.
        source.cut.is_some_and(|cut| self.start.of(&source.topic, PartitionIndex(0)) > cut.end.advance(1))
            || !scan.locations.iter().all(|location| self.start.cover(&source.topic, location))
    }

    /// Lets a scan give the versions that are certain. Returns the keys of the doubtful rows.
    fn choose(&mut self, index: usize, source: &Source, scan: &mut TableScan, versions: Versions) -> HashSet<KeyHash> {
        let Versions { mut rows, mut moved, mut changes, mut doubtful } = versions;
        // A row that is left out cannot make the rows of other sources doubtful.
        changes.retain(|(key, _)| !moved.contains(key));
        let conflicts = changes.iter().filter(|(_, half)| self.changed_halves.iter().any(|other| other != half));
        doubtful.extend(conflicts.map(|(key, _)| key));
        self.changed_halves.extend(changes.iter().map(|(_, half)| half));
        if source.cut.is_some() {
            // Each attempt reads the same commit, so none would do better.
            moved.retain(|key| rows.contains_key(key));
        } else {
            self.has_failed |= self.retries < RETRIES_MAX && !(doubtful.is_empty() && moved.is_empty());
        }
        doubtful.extend(moved);
        rows.retain(|key, _| !doubtful.contains(key));
        let mut rows: Vec<_> = rows.into_values().collect();
        rows.sort_unstable_by_key(KeyLocation::at);
        scan.locations = rows.clone().into();
        self.rows.insert(index, rows);
        doubtful
    }

    fn window(&self) -> &Window {
        self.window.as_ref().expect("the round has begun")
    }
}

impl Ends {
    /// A later partition has no record before them.
    fn of(&self, topic: &Topic, partition: PartitionIndex) -> Offset {
        self.0.get(&(topic.id(), partition)).map_or(Offset(0), |hidden| hidden.start)
    }

    fn cover(&self, topic: &Topic, location: &KeyLocation) -> bool {
        location.offset < self.of(topic, location.partition)
    }

    /// Whether this node knows of later records, hidden or not.
    fn are_passed_in(&self, topic: &Topic) -> bool {
        let state = topic.state_full();
        state.partitions().any(|partition| partition.high_watermark() > self.of(topic, partition.index()))
    }

    /// The topic of each partition that has grown.
    fn grown_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = TopicId> {
        let grown = self.0.iter().filter(|(id, now)| earlier.0.get(*id).is_none_or(|old| old.start != now.start));
        grown.map(|((topic, _), _)| *topic)
    }
}

impl Window {
    /// The start, the middle and the end in one partition.
    fn offsets(&self, topic: &Topic, partition: PartitionIndex) -> [Offset; 3] {
        let readings = if self.is_instant { [&self.at; 3] } else { [&self.before, &self.at, &self.after] };
        readings.map(|ends| ends.of(topic, partition))
    }

    /// The offsets that the query does not read, although they may be older than what it reads in other partitions.
    fn hidden(&self, topic: &Topic, partition: PartitionIndex) -> Option<Range<Offset>> {
        let readings = [&self.after, &self.at].into_iter().filter_map(|ends| ends.0.get(&(topic.id(), partition)));
        let end = readings.filter(|hidden| !hidden.is_empty()).map(|hidden| hidden.end).max()?;
        Some(self.at.of(topic, partition)..end)
    }
}

impl Named {
    /// Whether the index has already named all rows that the source selects now.
    fn covers(&self, source: &Source) -> bool {
        self.is_complete
            || source.selection.term().is_some_and(|term| term.values.iter().all(|value| self.values.contains(value)))
    }
}

impl Source {
    fn is_scanned(&self) -> bool {
        matches!(self.begin, Begin::CurrentRows | Begin::LookedUpRows)
    }
}

impl Sources {
    /// Notes the ends for the first attempt. Call it before a table is open.
    pub(super) async fn fix_window(&mut self) -> Result<(), QueryCause> {
        if self.consistency.as_ref().is_some_and(|consistency| consistency.window.is_none()) {
            let start = self.read_ends().await?;
            let window =
                Some(Window { before: start.clone(), at: start.clone(), after: start.clone(), is_instant: true });
            self.consistency = Some(Box::new(Consistency { start, window, ..Consistency::default() }));
        }
        Ok(())
    }

    /// Notes the rows of a new scan. After the first attempt, it lets the scan give the rows of the window instead.
    pub(super) async fn restrict(&mut self, index: usize, scan: &mut TableScan) -> Result<(), QueryCause> {
        let Some(consistency) = self.consistency.as_deref() else { return Ok(()) };
        let source = &self.sources[index];
        let mut named = consistency.named.get(&index).cloned().unwrap_or_default();
        named.rows.extend(scan.locations.iter());
        named.keys = scan.form.keys.clone();
        let mut versions = None;
        if consistency.retries > 0 {
            let is_covered = source.cut.is_some() || named.covers(source);
            versions = Some(self.find_versions_in(consistency.window(), source, &named, is_covered).await?);
        }
        match (&source.begin, source.selection.term()) {
            _ if scan.has_pages() => (),
            (Begin::LookedUpRows, Some(term)) => named.values.extend(&term.values),
            _ => named.is_complete = true,
        }
        let consistency = self.consistency.as_deref_mut().expect("it has one");
        consistency.named.insert(index, named);
        match versions {
            None => {
                consistency.has_failed |= consistency.has_later_rows(source, scan);
                let is_last = consistency.named.len() == self.sources.iter().filter(|table| table.is_scanned()).count();
                if is_last && !consistency.has_failed && self.have_rows_changed().await? {
                    self.consistency.as_deref_mut().expect("it has one").has_failed = true;
                }
            }
            // A later page could have the rows of the log again. Its reading drops and counts the later rows.
            Some(versions) if scan.has_pages() => {
                let locations = &mut scan.locations;
                let count = locations.len();
                locations.retain(|location| source.cut.is_none() || !versions.moved.contains(&location.key));
                self.doubtful += (count - locations.len()) as u64;
            }
            Some(versions) => {
                let doubtful = consistency.choose(index, source, scan, versions);
                self.doubtful += doubtful.len() as u64;
                // A live query computes again when a hidden record of these keys appears.
                if let Some(notes) = &mut self.sources[index].notes {
                    notes.keys.extend(doubtful);
                }
            }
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
        let is_instant = after.grown_since(&before).count() <= 1;
        let window = Window { before, at, after, is_instant };
        let mut changed_halves = HashSet::new();
        for Source { topic, begin, cut, .. } in &self.sources {
            if matches!(begin, Begin::Stream(..) | Begin::History) && cut.is_none() {
                for partition in topic.state_full().partitions() {
                    let [before, at, after] = window.offsets(topic, partition.index());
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
        let hidden = partitions
            .into_iter()
            .map(|(id, partition)| (id, partition.last_stable_offset()..partition.high_watermark()));
        Ok(Ends(hidden.collect()))
    }

    /// Checks the first attempt, once all tables are open. An index does not name a row that has left before it
    /// answered, and the log does not show what a record replaces. But if no other row has changed either, all rows are
    /// those of the present.
    #[boxed]
    async fn have_rows_changed(&self) -> Result<bool, QueryCause> {
        let Consistency { start, named, .. } = self.consistency.as_deref().expect("it has one");
        let tables = named.iter().map(|(index, named)| (&self.sources[*index], named));
        let tables: Vec<_> = tables.filter(|(table, _)| table.cut.is_none()).collect();
        if !tables.iter().any(|(table, _)| start.are_passed_in(&table.topic)) {
            return Ok(false);
        }
        let after = self.read_ends().await?;
        let grown: BTreeSet<_> = after.grown_since(start).collect();
        let has_grown = |source: &Source| source.cut.is_none() && grown.contains(&source.topic.id());
        // Streams stop at the first ends, so they are older than the present.
        if self.sources.iter().any(|source| !source.is_scanned() && has_grown(source))
            && tables.iter().any(|(table, _)| has_grown(table))
        {
            return Ok(true);
        }
        let window = Window { before: start.clone(), at: start.clone(), after, is_instant: false };
        for (table, named) in tables {
            let Versions { moved, changes, doubtful, .. } = self.find_versions_in(&window, table, named, true).await?;
            if !(moved.is_empty() && changes.is_empty() && doubtful.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Applies the records since the first attempt to the rows that were named. The table of a mirror stays at its
    /// commit, and only loses the rows that have moved since. Unless `is_covered`, the index was asked for some rows
    /// only after the window, so any record since its middle may have replaced one of them.
    #[boxed]
    async fn find_versions_in(
        &self,
        window: &Window,
        source: &Source,
        named: &Named,
        is_covered: bool,
    ) -> Result<Versions, QueryCause> {
        let Source { topic, begin, cut, selection, .. } = source;
        let start = &self.consistency.as_deref().expect("it has one").start;
        let mut keys = named.keys.clone();
        let hasher = &self.service.indexes.hasher;
        let can_move = !selection.terms().is_empty() && (cut.is_some() || matches!(begin, Begin::CurrentRows));
        let wanted_keys: Option<HashSet<_>> = match selection {
            RowSelection::Keys(wanted) => {
                Some(wanted.iter().map(|key| hasher.hash(key)).chain(named.rows.iter().map(|row| row.key)).collect())
            }
            RowSelection::All | RowSelection::Term(_) | RowSelection::Union(_) => None,
        };
        let old_rows = named.rows.iter().filter(|location| cut.is_some() || start.cover(topic, location));
        let mut versions =
            Versions { rows: old_rows.map(|location| (location.key, *location)).collect(), ..Versions::default() };
        // For each key in the log so far: a hash of its value, if it is a row.
        let mut contents = HashMap::new();
        for partition in topic.state_full().partitions() {
            let index = partition.index();
            let [before, at, after] = window.offsets(topic, index);
            let [first, before, at, after] = match cut {
                Some(cut) if can_move => [cut.end, cut.end, cut.end, after],
                Some(_) => break,
                None => [start.of(topic, index), before, at, after],
            };
            let end = if is_covered { after } else { partition.last_stable_offset() };
            let mut reader = Reader::new(topic, partition, first.max(partition.log_start()));
            while reader.next < end {
                let batch = reader.read(&self.service.processors, self.principal(), end, READ_SIZE).await?.batch;
                let are_selected = self.are_selected(source, &batch).await?;
                for (record, is_selected) in batch.records().flatten().zip(are_selected) {
                    let Some(key) = keys.key_of(&record).map(|key| hasher.hash(&key)) else { continue };
                    if wanted_keys.as_ref().is_some_and(|wanted| !wanted.contains(&key)) {
                        continue;
                    }
                    let offset = record.offset;
                    let content = if is_selected { record.value.map(|value| hasher.hash(value)) } else { None };
                    let previous = contents.insert(key, content);
                    let was_row = previous.map_or(versions.rows.contains_key(&key), |previous| previous.is_some());
                    let replaces_unknown = previous.is_none() && !was_row && !is_covered;
                    if replaces_unknown && offset >= at {
                        versions.doubtful.insert(key);
                    } else if (before..after).contains(&offset) && (was_row || replaces_unknown || content.is_some()) {
                        if can_move && was_row != content.is_some() {
                            versions.moved.insert(key);
                        } else if cut.is_none() && previous != Some(content) {
                            versions.changes.push((key, if offset < at { Half::First } else { Half::Second }));
                        }
                    }
                    if offset < at && content.is_some() {
                        versions.rows.insert(key, KeyLocation { key, partition: index, offset });
                    } else if offset < at {
                        versions.rows.remove(&key);
                    }
                }
            }
        }
        if cut.is_none() {
            versions.doubtful.extend(self.find_hidden_changes(window, topic, keys, &versions.rows).await?);
        }
        Ok(versions)
    }

    /// The keys of those rows that an open transaction keeps at a version which is no longer current.
    async fn find_hidden_changes(
        &self,
        window: &Window,
        topic: &Topic,
        form: KeyForm,
        rows: &HashMap<KeyHash, KeyLocation>,
    ) -> Result<Vec<KeyHash>, QueryCause> {
        let mut changed = Vec::new();
        for partition in topic.state_full().partitions() {
            let Some(offsets) = window.hidden(topic, partition.index()) else { continue };
            let keys: HashSet<_> = rows.keys().copied().collect();
            let is_wanted = Arc::new(move |key: KeyHash| keys.contains(&key));
            let search =
                HiddenSearch { service: &self.service, who: self.principal(), topic, form: form.clone(), is_wanted };
            changed.extend(search.find_effective(partition, offsets).await?.iter().map(|record| record.key));
        }
        Ok(changed)
    }

    /// Returns for each record whether the index of the source would name it.
    async fn are_selected(&self, source: &Source, batch: &CallBatch) -> Result<Vec<bool>, QueryCause> {
        let terms = source.selection.terms();
        let mut are_selected = vec![terms.is_empty(); batch.record_count()];
        for term in terms {
            let column = RouteReader::new(&self.service.engine, source.topic.name(), &term.column);
            for (is_selected, routed) in are_selected.iter_mut().zip(column.read(self.principal(), batch).await?) {
                *is_selected |= match routed.route {
                    Route::Value(value) => term.values.binary_search(&value).is_ok(),
                    Route::All => true,
                    Route::Nobody => false,
                };
            }
        }
        Ok(are_selected)
    }
}

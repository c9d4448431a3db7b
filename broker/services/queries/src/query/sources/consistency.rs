//! Gives the one-time or live query of a ticket only rows that have existed together. Otherwise it could read a card
//! while the card belongs to one team, and then a note that the card has got after its move to another team.
//!
//! Before any source is open, the query notes the [`Ends`] of all its partitions. A row that lies before these ends,
//! and that an index names as current afterwards, was current in between. If an index names a later row, the query
//! begins a second attempt, which [knows](KnownRows) the rows at new ends from the first attempt and the log. So no
//! write can make the second attempt fail.
//!
//! Not here: how the stages begin again (`stages`).

use std::collections::{BTreeMap, HashMap, HashSet};

use levada_engine::{Topic, refresh_marks};
use levada_extension::CallBatch;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_model::{Offset, PartitionIndex, Principal, TopicId};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::Route;

use super::{Begin, QueryKind, Source, Sources};
use crate::error::QueryCause;
use crate::key_index::{KeyForm, KeyHash, Place};
use crate::query::table_scan::TableScan;
use crate::reader::{Reader, retain_records};

const READ_SIZE: ReadSize = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };

/// Which records one attempt of a query may read.
#[derive(Default)]
pub(super) struct Consistency {
    /// None until the round begins.
    window: Option<Window>,
    /// In the first attempt, by source: what the index has named.
    scans: BTreeMap<usize, FirstScan>,
    /// Whether the first attempt has found a row that was written during the query. It then gives no result, but still
    /// looks up that row's partners, so that the second attempt knows them.
    has_later_rows: bool,
    /// In the second attempt, by source.
    known: Option<BTreeMap<usize, KnownRows>>,
}

/// The ends of some partitions. Their leaders answer one by one, so these ends need not be from one instant.
#[derive(Clone)]
struct Ends(BTreeMap<(TopicId, PartitionIndex), Offset>);

/// Three readings of the ends, one after the other. The query reads its sources at the middle one, so it cannot tell
/// the order of the records between the other two.
struct Window {
    before: Ends,
    at: Ends,
    after: Ends,
}

struct FirstScan {
    keys: KeyForm,
    rows: Vec<Place>,
}

/// The rows of a table for the second attempt, besides those that have not changed since its window began.
struct KnownRows {
    /// The versions at the middle of the window, in the order of their partitions and offsets.
    rows: Vec<Place>,
    /// The keys that have entered or left the source's selection within the window, or have entered it too late for a
    /// look-up. No version of them counts.
    moved: HashSet<KeyHash>,
    /// How many of these may only have changed, because no term tells which rows the source selects.
    doubtful: u64,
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

    /// Notes the rows of a new scan. In the second attempt, it lets the scan give only the rows that count.
    pub(super) fn restrict(&mut self, index: usize, source: &Source, scan: &mut TableScan) {
        let before = &self.window.as_ref().expect("the round has begun").before;
        let Some(known) = &self.known else {
            let rows: Vec<_> = scan.places_mut().iter().copied().collect();
            // A commit adds a record and a marker.
            let has_later_commit =
                source.cut.is_some_and(|cut| before.of(&source.topic, PartitionIndex(0)) > cut.end.advance(1));
            self.has_later_rows |= has_later_commit || !rows.iter().all(|place| before.cover(&source.topic, place));
            self.scans.insert(index, FirstScan { keys: scan.key_form().clone(), rows });
            return;
        };
        let known = &known[&index];
        let mut rows = Vec::from(std::mem::take(scan.places_mut()));
        rows.retain(|place| before.cover(&source.topic, place) && !known.moved.contains(&place.key));
        // A later page could have the same rows again.
        if !scan.has_pages() {
            rows.extend(&known.rows);
            rows.sort_unstable_by_key(Place::at);
            rows.dedup();
        }
        *scan.places_mut() = rows.into();
    }

    /// Drops the later rows that a scan has found after it was opened: in the file of a large index, or in the place of
    /// compacted records. Returns their number.
    pub(super) fn drop_later_rows(&self, index: usize, topic: &Topic, batch: &mut CallBatch) -> u64 {
        let Some(partition) = batch.sections.first().map(|section| section.partition) else { return 0 };
        let end = self.window().before.of(topic, partition);
        if self.has_later_rows || batch.records().flatten().all(|record| record.offset < end) {
            return 0;
        }
        let known = self.known.as_ref().map_or(&[][..], |known| &known[&index].rows);
        let count = batch.record_count();
        retain_records(batch, &mut |offset| {
            offset < end || known.binary_search_by_key(&(partition, offset), Place::at).is_ok()
        });
        (count - batch.record_count()) as u64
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
            let window = Some(Window::instant(self.read_ends().await?));
            self.consistency = Some(Box::new(Consistency { window, ..Consistency::default() }));
        }
        Ok(())
    }

    /// Whether the query must begin again before it gives a row. Call it when all tables are open.
    pub(in crate::query) fn needs_second_attempt(&mut self) -> bool {
        let Some(consistency) = &mut self.consistency else { return false };
        if !consistency.has_later_rows {
            consistency.scans.clear();
        }
        consistency.has_later_rows
    }

    /// Lets these sources, which are not open, be the second attempt after the `first` one.
    pub(in crate::query) async fn follow_first_attempt(&mut self, first: &Self) -> Result<(), QueryCause> {
        let before = self.read_ends().await?;
        let at = self.read_ends().await?;
        let after = self.read_ends().await?;
        // The records of one partition have an order.
        let window = if after.count_changes(&before) <= 1 { Window::instant(at) } else { Window { before, at, after } };
        let earlier = first.consistency.as_deref().expect("it needs a second attempt");
        let mut known = BTreeMap::new();
        for (index, scan) in &earlier.scans {
            let rows = first.roll_forward(*index, scan, &earlier.window().at, &window).await?;
            self.lost += rows.doubtful;
            known.insert(*index, rows);
        }
        self.consistency =
            Some(Box::new(Consistency { window: Some(window), known: Some(known), ..Consistency::default() }));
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

    /// Applies the records from `start` on to the rows of a scan. The table of a mirror stays at its commit, and only
    /// loses the rows that have moved since.
    async fn roll_forward(
        &self,
        index: usize,
        scan: &FirstScan,
        start: &Ends,
        window: &Window,
    ) -> Result<KnownRows, QueryCause> {
        let source = &self.sources[index];
        let Source { topic, cut, selection, .. } = source;
        // The first attempt has not looked up the partners of a new row, so their versions may be unknown.
        let mut others = self.sources.iter().enumerate().filter(|(other, _)| *other != index);
        let takes_new_rows = !others.any(|(_, other)| matches!(other.begin, Begin::LookedUpRows));
        let has_terms = !selection.terms().is_empty();
        let mut keys = scan.keys.clone();
        let mut rows: HashMap<_, _> = scan.rows.iter().map(|place| (place.key, *place)).collect();
        let first_keys: HashSet<_> = rows.keys().copied().collect();
        let mut moved = HashSet::new();
        let mut doubtful = HashSet::new();
        for partition in topic.state_full().partitions() {
            let index = partition.index();
            let [start, before, at] = match cut {
                Some(cut) if has_terms => [cut.end; 3],
                Some(_) => break,
                None => [start, &window.before, &window.at].map(|ends| ends.of(topic, index)),
            };
            let after = window.after.of(topic, index);
            let mut reader = Reader::new(topic, partition, start.max(partition.log_start()));
            while reader.next < after {
                let batch = reader.read(&self.service.processors, self.principal(), after, READ_SIZE).await?.batch;
                let are_selected = self.are_selected(source, &batch).await?;
                for (record, is_selected) in batch.records().flatten().zip(are_selected) {
                    let Some(key) = keys.key_of(&record) else { continue };
                    let key = self.service.indexes.hasher.hash(&key);
                    let offset = record.offset;
                    let is_row = is_selected && record.value.is_some();
                    let enters = is_row && !rows.contains_key(&key);
                    let is_too_new = enters && !takes_new_rows && !first_keys.contains(&key);
                    if is_too_new || (offset >= before && (enters || !is_row)) {
                        moved.insert(key);
                    } else if offset >= before && !has_terms {
                        doubtful.insert(key);
                    }
                    if offset < at && is_row {
                        rows.insert(key, Place { key, partition: index, offset });
                    } else if offset < at {
                        rows.remove(&key);
                    }
                }
            }
        }
        moved.extend(&doubtful);
        let mut rows: Vec<_> = rows.into_values().filter(|place| !moved.contains(&place.key)).collect();
        rows.sort_unstable_by_key(Place::at);
        Ok(KnownRows { rows, moved, doubtful: doubtful.len() as u64 })
    }

    /// For each record, whether the index of the source would name it.
    async fn are_selected(&self, source: &Source, batch: &CallBatch) -> Result<Vec<bool>, QueryCause> {
        let terms = source.selection.terms();
        let mut are_selected = vec![terms.is_empty(); batch.record_count()];
        for term in terms {
            let column = RouteReader::new(&self.service.engine, source.topic.name(), &term.column);
            for (is_selected, record) in are_selected.iter_mut().zip(column.read(self.principal(), batch).await?) {
                *is_selected |= match record.route {
                    Route::Value(value) => term.values.binary_search(&value).is_ok(),
                    Route::All => true,
                    Route::Nobody => false,
                };
            }
        }
        Ok(are_selected)
    }
}

//! The key index of one topic: its entries in memory, those in its file, and how far it has read. Not here: the reading
//! (`key_index`).

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_engine::{EngineHandle, FetchError, PartitionHandle, Topic};
use levada_extension::CallRecord;
use levada_model::{Offset, PartitionIndex};
use levada_processors::StoredRecords;
use levada_sql::{Rank, Route, RouteValue, RoutedRecord};
use levada_streams::FileError;

use super::column::{Candidate, Candidates, UNKNOWN};
use super::entries::{Entries, FoundLocations, KeyHash, KeyHasher, KeyLocation};
use super::file::IndexFile;
use super::form::{KeyForm, Spelling};
use super::key_versions::{Pass, Span, View};
use super::minutes::Minutes;
use super::order::{OrderSelection, WantedRanks};
use super::replaced::ReplacedLocations;
use crate::memory::Share;
use crate::reader::Reader;

/// The minutes take at most this part (1/N) of an index's memory, and so do the replaced locations. They never move to
/// the file.
const UNMOVED_PART: usize = 16;

/// The locations of some rows, and their [bound](WantedRanks::bound).
type FoundRows = (FoundLocations, Option<Rank>);

pub(super) struct KeyIndex {
    /// The entries in memory. If there is a file, these are only the ones that are later than the file's.
    pub(super) entries: Entries,
    /// The entries in memory for the indexed column. An index without a column lists the keys in other spellings here,
    /// each under the key as SQL writes it.
    pub(super) candidates: Candidates,
    pub(super) minutes: Minutes,
    /// The replaced locations, which only the table of a mirror has.
    pub(super) replaced: Option<Box<ReplacedLocations>>,
    pub(super) file: Option<IndexFile>,
    pub(super) partitions: Vec<IndexedPartition>,
    pub(super) share: Share,
    /// The records that it has read since the last snapshot.
    pub(super) read: u64,
    last_pass: Pass,
}

#[derive(Clone)]
pub(crate) struct IndexedPartition {
    /// A reader that is positioned after the last indexed record.
    pub(crate) reader: Reader,
    /// Records without a key.
    pub(crate) keyless: u64,
    /// Offsets that are damaged.
    pub(crate) lost: u64,
    /// The spelling of all keys read so far, or `None` before the first.
    pub(crate) spelling: Option<Spelling>,
    pass: Pass,
}

impl KeyIndex {
    pub(super) fn new(share: Share) -> Self {
        Self {
            entries: Entries::default(),
            candidates: Candidates::default(),
            minutes: Minutes::new(share.bytes_max() / UNMOVED_PART),
            replaced: None,
            file: None,
            partitions: Vec::new(),
            share,
            read: 0,
            last_pass: Pass::default(),
        }
    }

    pub(super) fn of_mirror(share: Share) -> Self {
        Self { replaced: Some(Box::new(ReplacedLocations::new(share.bytes_max() / UNMOVED_PART))), ..Self::new(share) }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.unwritten_bytes()
            + self.minutes.memory_bytes()
            + self.replaced.as_deref().map_or(0, ReplacedLocations::memory_bytes)
            + self.file.as_ref().map_or(0, IndexFile::memory_bytes)
    }

    /// The memory that a move to the file would free.
    pub(super) fn unwritten_bytes(&self) -> usize {
        self.entries.memory_bytes() + self.candidates.memory_bytes()
    }

    /// Makes the list of partitions match the topic, and forgets what an unclean election may have taken back.
    pub(super) fn follow_partitions(&mut self, topic: &Arc<Topic>) -> Result<(), FetchError> {
        let state = topic.state_full();
        let gone: Vec<_> = self
            .partitions
            .extract_if(.., |partition| !partition.reader.is_in(&state) || partition.reader.is_unclean())
            .collect();
        for gone in gone {
            self.remove_partition(gone.reader.partition.index());
        }
        for (at, partition) in state.partitions().enumerate() {
            partition.check_available()?;
            if self.partitions.get(at).is_none_or(|known| !Arc::ptr_eq(&known.reader.partition, partition)) {
                let new = self.begin_pass(topic, partition);
                self.partitions.insert(at, new);
            }
        }
        Ok(())
    }

    pub(super) fn start_again(&mut self, at: usize) {
        let Reader { topic, partition, .. } = self.partitions[at].reader.clone();
        self.remove_partition(partition.index());
        self.partitions[at] = self.begin_pass(&topic, &partition);
    }

    /// Whether the next [`add`](Self::add) visits all entries or all candidates, or blocks.
    pub(super) fn adds_slowly(&self) -> bool {
        self.must_sweep_entries() || self.candidates.has_doubled() || (self.file.is_some() && self.replaced.is_some())
    }

    /// `routes` are those of the column, the time column and the order, if the index has them. `visit` gets each record
    /// with a key.
    pub(super) fn add(
        &mut self,
        at: usize,
        records: &StoredRecords,
        routes: &[Option<Vec<RoutedRecord>>; 3],
        form: &mut KeyForm,
        hasher: &KeyHasher,
        visit: &dyn Fn(KeyHash, &CallRecord<'_>),
    ) -> Result<(), FileError> {
        if self.must_sweep_entries() {
            self.entries.remove_gone(
                &self.offsets_by(PartitionHandle::log_start),
                &self.offsets_by(PartitionHandle::dropped_end),
            );
        }
        if self.candidates.has_doubled() {
            self.sweep_candidates();
        }
        self.read += records.batch.record_count() as u64;
        self.partitions[at].lost += records.damaged;
        for (index, record) in records.batch.records().flatten().enumerate() {
            levada_model::cancellation_point();
            let partition = &mut self.partitions[at];
            let Some((stored, key)) = record.key.zip(form.key_of(&record)) else {
                partition.keyless += 1;
                continue;
            };
            if partition.spelling != Some(Spelling::Other) {
                let spelling = form.spelling(stored, form.header_of(&record), &key);
                let is_same = partition.spelling.is_none_or(|known| known == spelling);
                partition.spelling = Some(if is_same { spelling } else { Spelling::Other });
            }
            let lists_spellings = partition.spelling == Some(Spelling::Other) && routes.iter().all(Option::is_none);
            let respelled = if lists_spellings { form.respelled(&key) } else { None };
            let key = hasher.hash(&key);
            if let Some(respelled) = respelled {
                self.list_spelling(hasher.hash(&respelled), key, &record);
            }
            if self.replaced.as_mut().is_some_and(|replaced| replaced.note(record.offset, record.timestamp)) {
                self.keep_replaced(key, &record)?;
            }
            self.entries.insert(key, &record);
            visit(key, &record);
            let [value, time, order] = routes.each_ref().map(|routes| routes.as_ref()?.get(index));
            let value = value.map(|value| value.route);
            let value = match time.map(|time| self.minutes.add(value, time)).or(value) {
                Some(Route::Value(value)) => value,
                Some(Route::All) if record.value.is_some() => UNKNOWN,
                None if order.is_some() && record.value.is_some() => UNKNOWN,
                Some(Route::All | Route::Nobody) | None => continue,
            };
            let rank = order.map_or(Rank::ALWAYS_READ, Rank::of_record);
            let location = KeyLocation { key, partition: record.partition, offset: record.offset };
            self.candidates.insert(Candidate { value, rank, location });
        }
        Ok(())
    }

    /// Moves all entries to a file, which is the index's file from then on. Blocks.
    pub(super) fn move_entries(&mut self, engine: &EngineHandle, mut file: IndexFile) -> Result<(), FileError> {
        file.check_room(engine, self.entries.len())?;
        self.sweep_candidates();
        let view = self.view();
        file.add(&self.entries, &view, &self.offsets_by(PartitionHandle::dropped_end))?;
        file.add_candidates(&self.candidates, &view)?;
        self.entries = Entries::default();
        self.candidates = Candidates::default();
        self.file = Some(file);
        Ok(())
    }

    /// The number of candidates in memory for these values, or else one more than `count_max`.
    pub(super) fn candidate_count(&self, values: &[RouteValue], count_max: usize) -> usize {
        let ranks = Rank::ALWAYS_READ..=Rank::LAST;
        values.iter().flat_map(|value| self.candidates.of(*value, &ranks)).take(count_max + 1).count()
    }

    /// The rows with these values, or the first of them, in the order of partitions and offsets. None if there are more
    /// than `count_max` candidates. Blocks if the index has a file.
    pub(super) fn rows_with(
        &mut self,
        values: &[RouteValue],
        order: Option<&OrderSelection>,
        count_max: usize,
    ) -> Result<Option<FoundRows>, FileError> {
        let wanted = order.map(|order| self.first_ranks(values, order)).transpose()?.unwrap_or_default();
        let view = self.view();
        let mut candidates = Vec::new();
        for (value, ranks) in values.iter().flat_map(|value| wanted.iter().map(|ranks| (*value, ranks))) {
            self.visit_candidates(value, &ranks, &view, &mut |candidate| {
                candidates.push(candidate.location);
                candidates.len() <= count_max
            })?;
        }
        if candidates.len() > count_max {
            return Ok(None);
        }
        candidates.sort_unstable_by_key(KeyLocation::at);
        // In this order of the keys, their rows are sorted already. A file has its keys in the order of their hashes.
        let mut keys: Vec<_> = candidates.iter().map(|location| location.key).collect();
        if self.file.is_some() {
            keys.sort_unstable();
            keys.dedup();
        }
        let mut locations = self.locations_of(&keys)?;
        locations.rows.dedup();
        locations.rows.retain(|location| candidates.binary_search_by_key(&location.at(), KeyLocation::at).is_ok());
        Ok(Some((locations, wanted.bound)))
    }

    /// Blocks if the index has a file.
    pub(super) fn locations_of(&self, keys: &[KeyHash]) -> Result<FoundLocations, FileError> {
        match &self.file {
            Some(file) => file.locations(keys, &self.entries, &self.view()),
            None => Ok(self.entries.locations(Some(keys), &self.offsets_by(PartitionHandle::log_start))),
        }
    }

    /// Returns the locations of these keys, including their other spellings, and the key of each other spelling.
    pub(super) fn places_in_any_spelling(
        &mut self,
        keys: &[KeyHash],
    ) -> Result<(FoundLocations, HashMap<KeyHash, KeyHash>), FileError> {
        let mut respelled = HashMap::new();
        if self.candidates.iter().len() == 0 && !self.file.as_ref().is_some_and(IndexFile::has_candidates) {
            return Ok((self.locations_of(keys)?, respelled));
        }
        let view = self.view();
        let ranks = Rank::ALWAYS_READ..=Rank::ALWAYS_READ;
        for key in keys {
            self.visit_candidates(key.to_value(), &ranks, &view, &mut |candidate| {
                respelled.insert(candidate.location.key, *key);
                true
            })?;
        }
        let mut spellings: Vec<_> = keys.iter().chain(respelled.keys()).copied().collect();
        spellings.sort_unstable();
        spellings.dedup();
        Ok((self.locations_of(&spellings)?, respelled))
    }

    /// Any value whose key SQL writes in another way. The index must have no column. Blocks if it has a file.
    pub(super) fn find_other_spelling(&mut self) -> Result<Option<KeyLocation>, FileError> {
        let view = self.view();
        let mut locations = self.candidates.iter().map(|candidate| candidate.location);
        let found = locations.find(|location| {
            view.0[location.partition.0 as usize].offsets.start <= location.offset && self.entries.has(location)
        });
        match &mut self.file {
            Some(file) if found.is_none() => file.find_listed_value(&self.entries, &view),
            Some(_) | None => Ok(found),
        }
    }

    /// All rows of an index without a file.
    pub(super) fn all_places(&self) -> FoundLocations {
        self.entries.locations(None, &self.offsets_by(PartitionHandle::log_start))
    }

    pub(super) fn view(&self) -> View {
        let mut spans = Vec::new();
        for IndexedPartition { reader, pass, .. } in &self.partitions {
            let missing = Span { pass: Pass::default(), offsets: Offset(0)..Offset(0) };
            spans.resize(reader.partition.index().0 as usize, missing);
            spans.push(Span { pass: *pass, offsets: reader.partition.log_start()..reader.next });
        }
        View(spans)
    }

    /// First those in memory, and then those in the file. `visit` ends each of the two by returning false.
    fn visit_candidates(
        &mut self,
        value: RouteValue,
        ranks: &RangeInclusive<Rank>,
        view: &View,
        visit: &mut dyn FnMut(Candidate) -> bool,
    ) -> Result<(), FileError> {
        let is_row = |location: &KeyLocation| {
            view.0[location.partition.0 as usize].offsets.start <= location.offset && self.entries.has(location)
        };
        self.candidates.visit_rows(value, ranks, &is_row, visit);
        self.file.as_ref().map_or(Ok(()), |file| file.read_candidates(value, ranks, view, visit))
    }

    /// A candidate in the file counts without a check. If it is no row, the query widens the bound.
    fn first_ranks(&mut self, values: &[RouteValue], order: &OrderSelection) -> Result<WantedRanks, FileError> {
        let view = self.view();
        let mut searches = order.searches();
        for search in &mut searches {
            for value in values {
                if let Some(missing) = search.missing() {
                    self.visit_candidates(*value, &missing, &view, &mut |candidate| search.add(candidate.rank))?;
                }
            }
        }
        Ok(WantedRanks::new(&searches))
    }

    /// Call it before the record has its entry. It removes the replaced record from the list at once, so that the list
    /// is empty when the last such key is deleted.
    fn list_spelling(&mut self, respelled: KeyHash, key: KeyHash, record: &CallRecord<'_>) {
        let location = KeyLocation { key, partition: record.partition, offset: record.offset };
        let new = Candidate { value: respelled.to_value(), rank: Rank::ALWAYS_READ, location };
        if let Some(old) = self.entries.of_key(key).find(|entry| entry.partition == record.partition) {
            self.candidates.remove(Candidate { location: KeyLocation { offset: old.offset, ..location }, ..new });
        }
        if record.value.is_some() {
            self.candidates.insert(new);
        }
    }

    fn keep_replaced(&mut self, key: KeyHash, record: &CallRecord<'_>) -> Result<(), FileError> {
        let old = match self.entries.of_key(key).next() {
            Some(entry) => entry.location(),
            None if self.file.is_some() => self.locations_of(&[key])?.rows.pop(),
            None => None,
        };
        if let Some((replaced, old)) = self.replaced.as_mut().zip(old) {
            replaced.push(record.offset, record.timestamp, old);
        }
        Ok(())
    }

    /// Whether a sweep is due. An index with a file never sweeps, as an entry in the file would become the last again.
    fn must_sweep_entries(&self) -> bool {
        self.file.is_none() && self.entries.has_doubled()
    }

    fn sweep_candidates(&mut self) {
        self.candidates.retain(&|location| self.entries.has(location));
    }

    fn remove_partition(&mut self, partition: PartitionIndex) {
        if let Some(replaced) = &mut self.replaced {
            replaced.reset();
        }
        self.entries.remove_partition(partition);
        self.candidates.retain(&|location| location.partition != partition);
    }

    fn begin_pass(&mut self, topic: &Arc<Topic>, partition: &Arc<PartitionHandle>) -> IndexedPartition {
        self.last_pass.0 += 1;
        let reader = Reader::new(topic, partition, partition.log_start());
        IndexedPartition { reader, keyless: 0, lost: 0, spelling: None, pass: self.last_pass }
    }

    /// An offset of each partition, at the partition's index.
    fn offsets_by(&self, offset_of: fn(&PartitionHandle) -> Offset) -> Vec<Offset> {
        let mut offsets = Vec::new();
        for IndexedPartition { reader, .. } in &self.partitions {
            offsets.resize(reader.partition.index().0 as usize, Offset(0));
            offsets.push(offset_of(&reader.partition));
        }
        offsets
    }
}

//! The part of a key index that does not fit in memory. It has three tables: the versions of each key, the key at each
//! offset, and the candidates for each value of its column.
//!
//! Every function that returns a [`FileError`] blocks. Not here: when entries go to the file (`key_index`).

use std::ops::ControlFlow::{Break, Continue};
use std::ops::{Deref, RangeInclusive};
use std::sync::{Arc, Weak};

use levada_engine::EngineHandle;
use levada_model::{Offset, PartitionIndex, cancellation_point};
use levada_sql::{Rank, RouteValue};
use levada_state_file::{PagedFile, file_error};
use levada_streams::{FileError, FileWriter, StateFile};
use levada_threads::random_id;
use tokio::sync::oneshot;

use super::column::{Candidate, Candidates};
use super::entries::{Entries, Entry, FoundLocations, KeyHash, KeyLocation};
use super::key_versions::{KeyVersion, Pass, View, field};

/// The first byte of a key in the file is its table.
const VERSIONS: u8 = 0;
const PLACES: u8 = 1;
const CANDIDATES: u8 = 2;

/// The approximate bytes that a new key adds to the file, and the size of a page, which a write copies to change it.
const KEY_BYTES: u64 = 128;
const PAGE_BYTES: u64 = 4096;
/// A sweep removes locations in sorted runs of this length.
const SWEPT_PLACES_MAX: usize = 16 << 10;

/// The file of one index.
pub(super) struct IndexFile {
    file: Arc<SharedFile>,
    /// The views of the running scans.
    scans: Vec<Weak<View>>,
    counts: Counts,
    /// The number of versions after the last sweep.
    swept_versions: usize,
    /// The candidates before this position belong to deleted keys.
    deleted_end: Vec<u8>,
}

/// A scan of all rows. It reads the locations in pages, and keeps those that were the last of their key at its start.
#[derive(Clone)]
pub(super) struct FileScan {
    file: Arc<SharedFile>,
    view: Arc<View>,
    next: (PartitionIndex, Offset),
    /// The approximate number of locations that are left.
    pub(super) left: usize,
}

/// Removing a file blocks, so the last user passes it to the task that does that.
struct SharedFile(Option<(PagedFile, oneshot::Sender<PagedFile>)>);

#[derive(Clone, Copy, Default)]
struct Counts {
    versions: usize,
    locations: usize,
    candidates: usize,
}

/// One write of the file.
struct Update<'a> {
    writer: &'a mut dyn FileWriter,
    now: &'a View,
    scans: &'a [Arc<View>],
    dropped_ends: &'a [Offset],
    counts: &'a mut Counts,
    /// The locations of the removed versions. They are removed together, in order.
    gone: Vec<(Pass, Offset)>,
}

impl IndexFile {
    /// `unused` gets the file when the index and its scans have ended.
    pub(super) fn create(
        engine: &EngineHandle,
        cache_bytes: usize,
        unused: oneshot::Sender<PagedFile>,
    ) -> Result<Self, FileError> {
        let (storage, folder) = engine.scratch_dir();
        for folder in folder.parent().into_iter().chain([&*folder]) {
            storage.create_dir(folder).map_err(file_error)?;
        }
        let file = PagedFile::temporary(storage, &folder.join(format!("keys-{}", random_id())), cache_bytes)?;
        let file = Arc::new(SharedFile(Some((file, unused))));
        Ok(Self {
            file,
            scans: Vec::new(),
            counts: Counts::default(),
            swept_versions: 0,
            deleted_end: vec![CANDIDATES],
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.file.memory_bytes()
    }

    /// Some of them may have lost their location.
    pub(super) fn has_candidates(&self) -> bool {
        self.counts.candidates > 0
    }

    /// Checks that the disk has room for this number of entries. A write that fills the disk would stop the logs too.
    pub(super) fn check_room(&self, engine: &EngineHandle, entries: usize) -> Result<(), FileError> {
        let (storage, folder) = engine.scratch_dir();
        let space = storage.space(&folder).map_err(file_error)?;
        let bytes = entries as u64 * KEY_BYTES + self.file.disk_bytes().min(entries as u64 * PAGE_BYTES);
        if space.total_bytes > 0 && space.free_bytes < bytes { Err(FileError::Full) } else { Ok(()) }
    }

    /// Stores entries that are later than those of the file. Each time the file has doubled, also removes what no view
    /// sees.
    pub(super) fn add(&mut self, entries: &Entries, now: &View, dropped_ends: &[Offset]) -> Result<(), FileError> {
        self.scans.retain(|scan| scan.strong_count() > 0);
        let scans: Vec<_> = self.scans.iter().filter_map(Weak::upgrade).collect();
        let file = &**self.file;
        let counts = &mut self.counts;
        let must_sweep = counts.versions > 2 * self.swept_versions;
        if must_sweep {
            file.write(&mut |writer| {
                Update { writer, now, scans: &scans, dropped_ends, counts, gone: Vec::new() }.sweep(file)
            })?;
            self.swept_versions = counts.versions;
        }
        file.write(&mut |writer| {
            Update { writer, now, scans: &scans, dropped_ends, counts, gone: Vec::new() }.add(file, entries)
        })
    }

    /// Stores the candidates of the entries that were just [added](Self::add). When half of all have lost their
    /// location, removes these.
    pub(super) fn add_candidates(&mut self, candidates: &Candidates, now: &View) -> Result<(), FileError> {
        let new = candidates.iter().len();
        if new == 0 {
            return Ok(());
        }
        self.deleted_end = vec![CANDIDATES];
        let must_sweep = self.counts.candidates + new > 2 * self.counts.locations;
        let file = &**self.file;
        let count = &mut self.counts.candidates;
        file.write(&mut |writer| {
            if must_sweep {
                *count -= sweep_candidates(file, writer)?;
            }
            for Candidate { value, rank, location } in candidates.iter() {
                cancellation_point();
                let at = (now.0[location.partition.0 as usize].pass, location.offset);
                writer.set(&candidate_key(value, rank, at), Some(&location.key.to_bytes()))?;
            }
            *count += new;
            Ok(())
        })
    }

    /// Visits the candidates for a value in the order of their ranks, while `visit` returns true.
    pub(super) fn read_candidates(
        &self,
        value: RouteValue,
        ranks: &RangeInclusive<Rank>,
        now: &View,
        visit: &mut dyn FnMut(Candidate) -> bool,
    ) -> Result<(), FileError> {
        let first = candidate_key(value, *ranks.start(), (Pass(0), Offset(0)));
        let last = candidate_key(value, *ranks.end(), (Pass(u32::MAX), Offset(u64::MAX)));
        self.file.scan(&first, &mut |at, key| {
            cancellation_point();
            if at > &last[..] {
                return Break(());
            }
            let (pass, offset) = place_in_candidate(at);
            let partition = now.0.iter().position(|span| span.pass == pass && span.offsets.start <= offset);
            let Some(partition) = partition.map(|index| PartitionIndex(index as u32)) else { return Continue(()) };
            let location = KeyLocation { key: KeyHash::from_bytes(field(key, 0)), partition, offset };
            let rank = Rank(u64::from_be_bytes(field(at, 9)));
            if visit(Candidate { value, rank, location }) { Continue(()) } else { Break(()) }
        })
    }

    /// A value of any key that has a candidate. `later` has the entries that the file lacks.
    pub(super) fn find_listed_value(&mut self, later: &Entries, now: &View) -> Result<Option<KeyLocation>, FileError> {
        if !self.has_candidates() {
            return Ok(None);
        }
        let mut last = self.deleted_end.clone();
        let mut found = Ok(None);
        self.file.scan(&self.deleted_end, &mut |at, key| {
            at.clone_into(&mut last);
            let locations = self.locations(&[KeyHash::from_bytes(field(key, 0))], later, now);
            found = locations.map(|locations| locations.rows.first().or(locations.hidden.first()).copied());
            if matches!(found, Ok(None)) { Continue(()) } else { Break(()) }
        })?;
        self.deleted_end = last;
        found
    }

    /// Returns the locations of some keys. `later` has the entries that the file lacks.
    pub(super) fn locations(&self, keys: &[KeyHash], later: &Entries, now: &View) -> Result<FoundLocations, FileError> {
        let mut found = FoundLocations::default();
        for &key in keys {
            cancellation_point();
            let mut versions = read_versions(&self.file, key)?;
            versions.extend(later.of_key(key).map(|entry| version_of(entry, now)));
            versions.sort_unstable_by_key(KeyVersion::at);
            for (KeyVersion { partition, offset, .. }, is_row) in now.values_of(&versions) {
                found.add(KeyLocation { key, partition, offset }, is_row);
            }
        }
        found.rows.sort_unstable_by_key(KeyLocation::at);
        Ok(found)
    }

    pub(super) fn is_read_by(&self, scan: &FileScan) -> bool {
        Arc::ptr_eq(&self.file, &scan.file)
    }

    /// The file must have all entries of the view.
    pub(super) fn scan(&mut self, view: View) -> FileScan {
        let view = Arc::new(view);
        self.scans.retain(|scan| scan.strong_count() > 0);
        self.scans.push(Arc::downgrade(&view));
        FileScan { file: self.file.clone(), view, next: (PartitionIndex(0), Offset(0)), left: self.counts.locations }
    }
}

impl FileScan {
    pub(super) fn has_ended(&self) -> bool {
        self.next.0.0 as usize >= self.view.0.len()
    }

    /// Finds the rows among the next `count` locations of one partition.
    pub(super) fn read(&mut self, count: usize) -> Result<FoundLocations, FileError> {
        let (partition, next) = self.next;
        let Some(span) = self.view.0.get(partition.0 as usize) else { return Ok(FoundLocations::default()) };
        let end = place_key((span.pass, span.offsets.end));
        let mut locations = Vec::new();
        self.file.scan(&place_key((span.pass, span.offsets.start.max(next))), &mut |at, key| {
            if at >= &end[..] || locations.len() == count {
                return Break(());
            }
            let offset = Offset(u64::from_be_bytes(field(at, 5)));
            locations.push(KeyLocation { key: KeyHash::from_bytes(field(key, 0)), partition, offset });
            Continue(())
        })?;
        self.left = self.left.saturating_sub(locations.len());
        self.next = match locations.last() {
            Some(last) if locations.len() == count => (partition, last.offset.advance(1)),
            _ => (PartitionIndex(partition.0 + 1), Offset(0)),
        };
        let mut found = FoundLocations { rows: Vec::with_capacity(locations.len()), hidden: Vec::new() };
        for location in locations {
            cancellation_point();
            let versions = read_versions(&self.file, location.key)?;
            let own =
                self.view.values_of(&versions).find(|(value, _)| (value.partition, value.offset) == location.at());
            if let Some((_, is_row)) = own {
                found.add(location, is_row);
            }
        }
        Ok(found)
    }
}

impl Deref for SharedFile {
    type Target = PagedFile;

    fn deref(&self) -> &PagedFile {
        &self.0.as_ref().expect("only drop takes it").0
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        if let Some((file, unused)) = self.0.take() {
            // Without the task, the runtime has ended, and this thread may block.
            drop(unused.send(file));
        }
    }
}

impl Update<'_> {
    fn add(mut self, file: &PagedFile, entries: &Entries) -> Result<(), FileError> {
        let mut entries: Vec<_> = entries.iter().collect();
        // The locations come first, because a version that is not kept removes its location again.
        entries.sort_unstable_by_key(|entry| (entry.partition, entry.offset));
        for entry in entries.iter().filter(|entry| !entry.is_tombstone) {
            cancellation_point();
            self.writer.set(&place_key(version_of(entry, self.now).at()), Some(&entry.key.to_bytes()))?;
            self.counts.locations += 1;
        }
        self.counts.versions += entries.len();
        entries.sort_unstable_by_key(|entry| entry.key);
        for of_key in entries.chunk_by(|one, other| one.key == other.key) {
            cancellation_point();
            let key = of_key[0].key;
            let mut versions = read_versions(file, key)?;
            versions.extend(of_key.iter().map(|entry| version_of(entry, self.now)));
            versions.sort_unstable_by_key(KeyVersion::at);
            let kept = self.keep_needed(&versions);
            self.set(&versions_key(key), &kept)?;
        }
        self.remove_places()
    }

    fn sweep(mut self, file: &PagedFile) -> Result<(), FileError> {
        let mut swept = Ok(());
        file.scan(&[VERSIONS], &mut |key, value| {
            if key[0] != VERSIONS {
                return Break(());
            }
            swept = self.sweep_key(key, value);
            if swept.is_ok() { Continue(()) } else { Break(()) }
        })?;
        swept?;
        self.remove_places()
    }

    fn sweep_key(&mut self, key: &[u8], value: &[u8]) -> Result<(), FileError> {
        cancellation_point();
        let versions: Vec<_> = KeyVersion::decode_all(value).collect();
        let kept = self.keep_needed(&versions);
        if kept.len() < versions.len() {
            self.set(key, &kept)?;
        }
        if self.gone.len() >= SWEPT_PLACES_MAX { self.remove_places() } else { Ok(()) }
    }

    /// Returns the versions that some view sees, and notes the others as gone.
    fn keep_needed(&mut self, versions: &[KeyVersion]) -> Vec<KeyVersion> {
        let mut kept = Vec::new();
        for (index, version) in versions.iter().enumerate() {
            if self.now.sees(&versions[index..]) || self.scans.iter().any(|scan| scan.sees(&versions[index..])) {
                kept.push(*version);
            } else if !version.is_tombstone {
                self.gone.push(version.at());
            }
        }
        // A tombstone that compaction has dropped may still hide a version that a scan keeps, or one that a scan must
        // not see.
        if self.scans.is_empty() || kept.len() == 1 {
            kept.retain(|version| !version.is_tombstone || !self.is_dropped(version));
        }
        self.counts.versions -= versions.len() - kept.len();
        kept
    }

    fn is_dropped(&self, tombstone: &KeyVersion) -> bool {
        self.dropped_ends.get(tombstone.partition.0 as usize).is_some_and(|end| tombstone.offset < *end)
    }

    fn set(&mut self, key: &[u8], versions: &[KeyVersion]) -> Result<(), FileError> {
        let mut value = Vec::new();
        for version in versions {
            version.encode(&mut value);
        }
        self.writer.set(key, if value.is_empty() { None } else { Some(&value) }).map(drop)
    }

    fn remove_places(&mut self) -> Result<(), FileError> {
        self.counts.locations -= self.gone.len();
        self.gone.sort_unstable();
        for at in self.gone.drain(..) {
            cancellation_point();
            self.writer.set(&place_key(at), None)?;
        }
        Ok(())
    }
}

/// Removes the candidates whose locations are gone, and returns their number.
fn sweep_candidates(file: &PagedFile, writer: &mut dyn FileWriter) -> Result<usize, FileError> {
    let mut removed = 0;
    let mut swept = Ok(());
    file.scan(&[CANDIDATES], &mut |at, _| {
        cancellation_point();
        let mut has_place = false;
        swept = file.get(&place_key(place_in_candidate(at)), &mut |_| has_place = true);
        if swept.is_ok() && !has_place {
            removed += 1;
            swept = writer.set(at, None).map(drop);
        }
        if swept.is_ok() { Continue(()) } else { Break(()) }
    })?;
    swept.map(|()| removed)
}

fn read_versions(file: &PagedFile, key: KeyHash) -> Result<Vec<KeyVersion>, FileError> {
    let mut versions = Vec::new();
    file.get(&versions_key(key), &mut |value| versions.extend(KeyVersion::decode_all(value)))?;
    Ok(versions)
}

/// The entries in memory are all of the current passes.
fn version_of(entry: &Entry, now: &View) -> KeyVersion {
    let Entry { partition, offset, timestamp, is_tombstone, .. } = *entry;
    KeyVersion { partition, pass: now.0[partition.0 as usize].pass, offset, timestamp, is_tombstone }
}

fn versions_key(key: KeyHash) -> Vec<u8> {
    [&[VERSIONS][..], &key.to_bytes()].concat()
}

fn place_key((pass, offset): (Pass, Offset)) -> Vec<u8> {
    [&[PLACES][..], &pass.0.to_be_bytes(), &offset.0.to_be_bytes()].concat()
}

fn candidate_key(value: RouteValue, rank: Rank, (pass, offset): (Pass, Offset)) -> Vec<u8> {
    [&[CANDIDATES][..], &value.0.to_be_bytes(), &rank.0.to_be_bytes(), &pass.0.to_be_bytes(), &offset.0.to_be_bytes()]
        .concat()
}

fn place_in_candidate(key: &[u8]) -> (Pass, Offset) {
    (Pass(u32::from_be_bytes(field(key, 17))), Offset(u64::from_be_bytes(field(key, 21))))
}

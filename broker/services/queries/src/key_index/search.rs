//! Finds the locations of the wanted rows in one key index. Not here: which index serves a request (`key_index`).

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_engine::Topic;
use levada_model::Principal;
use levada_sql::{Rank, RouteValue};
use levada_streams::FileError;
use levada_threads::{run_blocking, run_to_completion};

use super::entries::{FoundLocations, KeyHash, KeyLocation};
use super::file::FileScan;
use super::index::{IndexedPartition, KeyIndex};
use super::replaced::{Cut, Rewind};
use super::{IN_PLACE_MAX, IndexForm, KeyIndexes, LockedIndex, OrderSelection, SharedIndex, column};
use crate::error::QueryCause;

/// The most locations that a scan takes from a file at a time.
const PAGE_PLACES_MAX: usize = 8_192;

/// The rows that a query needs. It may get more.
#[derive(Clone, Copy)]
pub(crate) enum WantedRows<'a> {
    All,
    Keys(&'a [KeyHash]),
    /// The rows with these keys, and with other spellings of the keys that SQL writes in this way. The index must have
    /// no column.
    Spellings(&'a [KeyHash]),
    /// The rows with one of these values in the column of the index.
    Values(&'a [RouteValue]),
    /// The rows within a range of the time column. If the index has a column too, only those with one of these values.
    Times(&'a RangeInclusive<i64>, Option<&'a [RouteValue]>),
    /// The first ones in its order. If it has a column too, the first ones with one of these values.
    First(&'a OrderSelection, &'a [RouteValue]),
}

/// What an index had at one moment.
pub(crate) struct Snapshot {
    pub(crate) locations: FoundLocations,
    /// The locations after those, for all keys of an index with a file.
    pub(crate) pages: Option<LocationPages>,
    /// Set if the snapshot has only the [first](WantedRows::First) rows. All other rows have a greater rank.
    pub(crate) bound: Option<Rank>,
    pub(crate) partitions: Vec<IndexedPartition>,
    /// Any value whose key SQL writes in another way, if [spellings](WantedRows::Spellings) were wanted.
    pub(crate) other_spelling: Option<KeyLocation>,
    /// The wanted key for each of its other spellings.
    pub(crate) respelled: HashMap<KeyHash, KeyHash>,
    /// The records that the index has read from the log for it.
    pub(crate) read: u64,
}

/// The places of a snapshot that are still in the file.
pub(crate) struct LocationPages {
    scan: FileScan,
    /// The index counts the memory of the file, so it stays in use.
    index: SharedIndex,
    rewind: Option<Rewind>,
}

impl KeyIndexes {
    /// The next places of a snapshot, perhaps none of them. An error empties the index.
    pub(crate) async fn next_page(
        &self,
        who: &Principal,
        topic: &Topic,
        pages: &mut LocationPages,
    ) -> Result<FoundLocations, QueryCause> {
        let count = (self.list_places_max() / 4).clamp(1, PAGE_PLACES_MAX);
        let mut scan = pages.scan.clone();
        let (locations, scan) = self.processors.slices(who).run(move || (scan.read(count), scan)).await;
        let error = match locations {
            Ok(mut locations) => {
                if let Some(rewind) = &mut pages.rewind {
                    rewind.apply(&mut locations.rows, scan.has_ended());
                }
                pages.scan = scan;
                return Ok(locations);
            }
            Err(error) => QueryCause::of_index(topic.name(), error),
        };
        let mut index = pages.index.lock().await;
        let has_failed_file = index.file.as_ref().is_some_and(|file| file.is_read_by(&scan));
        Err(if has_failed_file { self.empty(&mut index, error) } else { error })
    }

    /// `index` is that of `form`.
    pub(super) async fn find_in(
        self: &Arc<Self>,
        mut index: LockedIndex,
        who: &Principal,
        topic: &Arc<Topic>,
        form: &IndexForm,
        wanted: WantedRows<'_>,
        cut: Option<Cut>,
    ) -> Result<Snapshot, QueryCause> {
        let is_new = index.partitions.is_empty();
        let is_mirrored =
            cut.is_some() || (is_new && self.processors.engine().image().mirror_of(topic.name()).is_some());
        if is_mirrored && index.replaced.is_none() {
            *index = KeyIndex::of_mirror(self.memory.for_index());
        }
        index.follow_partitions(topic)?;
        let readers = index.partitions.iter().map(|partition| &partition.reader);
        let lag: u64 =
            readers.map(|reader| reader.partition.last_stable_offset().0.saturating_sub(reader.next.0)).sum();
        if lag > 0 {
            let reading = Box::pin(self.clone().catch_up(who.clone(), topic.clone(), form.clone(), index));
            // A long build outlives its query. For a few records, the switch to another task costs more than they do.
            index = if lag > IN_PLACE_MAX as u64 { run_to_completion(reading).await? } else { reading.await? };
        }
        let read = std::mem::take(&mut index.read);
        let rewind =
            cut.map(|cut| rewind_to(&index, cut, wanted).ok_or_else(|| QueryCause::CommitGone(topic.name().clone())));
        let rewind = rewind.transpose()?;
        let mut snapshot = match wanted {
            WantedRows::All => self.find_all(who, topic, index).await?,
            WantedRows::Keys(keys) => {
                let keys = keys.to_vec();
                let (locations, index) =
                    self.read(who, topic, index, keys.len(), move |index| index.locations_of(&keys)).await?;
                Snapshot::new(locations, index.partitions.clone())
            }
            WantedRows::Spellings(keys) => {
                let keys = keys.to_vec();
                let found = self.read(who, topic, index, keys.len(), move |index| {
                    Ok((index.places_in_any_spelling(&keys)?, index.find_other_spelling()?))
                });
                let (((locations, respelled), other_spelling), index) = found.await?;
                Snapshot { other_spelling, respelled, ..Snapshot::new(locations, index.partitions.clone()) }
            }
            WantedRows::Values(values) => self.find_values(who, topic, index, values, None).await?,
            WantedRows::Times(times, values) => match index.minutes.values(values, times, self.list_places_max()) {
                Some(values) => self.find_values(who, topic, index, &values, None).await?,
                None => self.find_all(who, topic, index).await?,
            },
            WantedRows::First(order, values) => {
                self.find_values(who, topic, index, values, Some(order.clone())).await?
            }
        };
        if let Some(mut rewind) = rewind {
            rewind.apply(&mut snapshot.locations.rows, snapshot.pages.as_ref().is_none_or(LocationPages::has_ended));
            if let Some(pages) = &mut snapshot.pages {
                pages.rewind = Some(rewind);
            }
        }
        Ok(Snapshot { read, ..snapshot })
    }

    async fn find_values(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        index: LockedIndex,
        values: &[RouteValue],
        order: Option<OrderSelection>,
    ) -> Result<Snapshot, QueryCause> {
        let values = [values, &[column::UNKNOWN]].concat();
        // A file can have any number of candidates.
        let is_large = index.file.is_some() || values.len() > IN_PLACE_MAX;
        let count = if is_large { usize::MAX } else { index.candidate_count(&values, IN_PLACE_MAX) };
        let count_max = self.list_places_max();
        match self
            .read(who, topic, index, count, move |index| index.rows_with(&values, order.as_ref(), count_max))
            .await?
        {
            (Some((locations, bound)), index) => {
                Ok(Snapshot { bound, ..Snapshot::new(locations, index.partitions.clone()) })
            }
            (None, index) => self.find_all(who, topic, index).await,
        }
    }

    /// Reads a number of keys from an index, on a thread that suits that number. An error empties the index.
    async fn read<T: Send + 'static>(
        &self,
        who: &Principal,
        topic: &Topic,
        mut index: LockedIndex,
        keys: usize,
        read: impl FnOnce(&mut KeyIndex) -> Result<T, FileError> + Send + 'static,
    ) -> Result<(T, LockedIndex), QueryCause> {
        let has_file = index.file.is_some();
        let job = move || (read(&mut index), index);
        let (found, mut index) = match (keys <= IN_PLACE_MAX, has_file) {
            (true, false) => job(),
            (true, true) => run_blocking(job).await,
            (false, _) => self.processors.slices(who).run(job).await,
        };
        let found = found.map_err(|error| self.empty(&mut index, QueryCause::of_index(topic.name(), error)))?;
        Ok((found, index))
    }

    async fn find_all(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        mut index: LockedIndex,
    ) -> Result<Snapshot, QueryCause> {
        let in_memory_max = if index.file.is_some() { 0 } else { self.list_places_max() };
        if index.entries.len() > in_memory_max {
            self.check_disk(topic)?;
            index = self.move_to_file(who, topic, index).await?;
        }
        let partitions = index.partitions.clone();
        let view = index.view();
        if let Some(file) = &mut index.file {
            let mut pages =
                LocationPages { scan: file.scan(view), index: LockedIndex::mutex(&index).clone(), rewind: None };
            drop(index);
            // If this page fails, the query has no rows yet, and can use a new index.
            let locations = self.next_page(who, topic, &mut pages).await?;
            return Ok(Snapshot { pages: Some(pages), ..Snapshot::new(locations, partitions) });
        }
        let locations = if index.entries.len() <= IN_PLACE_MAX {
            index.all_places()
        } else {
            self.processors.slices(who).run(move || index.all_places()).await
        };
        Ok(Snapshot::new(locations, partitions))
    }

    /// A copied list of locations leaves half of its query's memory.
    fn list_places_max(&self) -> usize {
        self.memory.query_bytes_max() / 2 / size_of::<KeyLocation>()
    }
}

impl Snapshot {
    fn new(locations: FoundLocations, partitions: Vec<IndexedPartition>) -> Self {
        Self {
            locations,
            pages: None,
            bound: None,
            partitions,
            other_spelling: None,
            respelled: HashMap::new(),
            read: 0,
        }
    }
}

impl LocationPages {
    /// Estimates how many locations are left.
    pub(crate) fn left(&self) -> usize {
        self.scan.left
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.scan.has_ended()
    }
}

/// Returns `None` if the index cannot tell the rows at the cut. The rewind does not test the column of a replaced row,
/// so it may give more rows than are wanted.
fn rewind_to(index: &KeyIndex, cut: Cut, wanted: WantedRows<'_>) -> Option<Rewind> {
    let reader = &index.partitions.first()?.reader;
    if reader.next < cut.end || reader.partition.is_unclean_since(cut.epoch) {
        return None;
    }
    let keys = if let WantedRows::Keys(keys) | WantedRows::Spellings(keys) = wanted { Some(keys) } else { None };
    index.replaced.as_ref()?.rewind(cut.end, keys)
}

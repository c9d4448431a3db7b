//! Reads the current rows of a table, each once: the records that its key index names, in the order of their offsets.

mod union;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use levada_engine::Topic;
use levada_extension::{CallBatch, CallRecord, SectionWriter};
use levada_model::Principal;
use levada_model::limits::MODULE_CALL_RECORDS_MAX;
use levada_processors::ReadSize;
use levada_sql::{Rank, RoutingTerm};

use crate::error::QueryCause;
use crate::key_index::{
    Cut, FoundLocations, IndexForm, IndexedPartition, KeyForm, KeyHash, KeyHasher, KeyIndexes, KeyLocation,
    LocationPages, OrderSelection, Origin, Snapshot, Spelling, TimeSelection, WantedRows,
};
use crate::service::QueryService;

/// Two records that are further apart get a read each.
pub(crate) const GAP_OFFSETS_MAX: u64 = 256;
/// The keys of a [`DuplicateSearch`] take about this part (1/N) of a query's memory. Further rows are only
/// compared with these keys.
const KEYS_PART: usize = 8;

/// The rows of a source that can pass the `WHERE` of a query, or that its join looks up.
pub(super) enum RowSelection {
    All,
    Keys(Vec<Vec<u8>>),
    /// An index of the term's column finds them.
    Term(RoutingTerm),
    /// The rows that meet one of these terms. Only a bounded query uses this.
    Union(Vec<RoutingTerm>),
}

/// The records of a table that are still to be read.
pub(super) struct TableScan {
    who: Principal,
    topic: Arc<Topic>,
    pub(super) form: IndexForm,
    /// The locations that it reads next, in the order of their partitions and offsets.
    pub(super) locations: VecDeque<KeyLocation>,
    /// The locations after those, if the index has a file.
    pages: Option<LocationPages>,
    /// The locations whose records compaction or retention has removed since the index has read them.
    removed: Vec<KeyLocation>,
    /// Only a bounded query looks for the later records of removed keys. A push query reads them after the scan.
    is_bounded: bool,
    /// Whether the scan reads a mirror's table at a commit, so that no later record can replace a removed one.
    is_at_commit: bool,
    /// Whether the scan of a push query has left out rows, because their records were removed.
    pub(super) has_missed_rows: bool,
    /// The first [hidden](FoundLocations::hidden) value of the keys so far.
    pub(super) hidden: Option<KeyLocation>,
    /// The first row whose key an earlier row has in another spelling.
    pub(super) duplicate: Option<KeyLocation>,
    /// The search for such a row, or `None` if there can be none or if one was found.
    duplicate_search: Option<Box<DuplicateSearch>>,
    /// Set if the scan has only the first rows in an order. All other rows have a greater rank.
    pub(super) bound: Option<Rank>,
    /// The records that were read from the log for the index, or that lie between its rows. The caller takes them.
    pub(super) passed: u64,
}

/// What narrows the rows of a source besides their values. A table has no times together with an order.
#[derive(Clone, Copy)]
pub(super) struct Ranges<'a> {
    pub(super) times: Option<&'a TimeSelection>,
    pub(super) order: Option<&'a OrderSelection>,
    pub(super) cut: Option<Cut>,
}

/// Finds *duplicates* among the rows of a scan: two rows whose keys are equal values in different spellings, such as
/// `["a","u"]` and `["a", "u"]`.
struct DuplicateSearch {
    form: KeyForm,
    /// The keys of the rows so far, as SQL writes them.
    keys: HashSet<KeyHash>,
}

impl RowSelection {
    pub(super) fn term(&self) -> Option<&RoutingTerm> {
        if let Self::Term(term) = self { Some(term) } else { None }
    }

    /// Returns the terms, of which each row meets one, unless there are none.
    pub(super) fn terms(&self) -> &[RoutingTerm] {
        match self {
            Self::All | Self::Keys(_) => &[],
            Self::Term(term) => std::slice::from_ref(term),
            Self::Union(terms) => terms,
        }
    }
}

impl TableScan {
    /// Opens a scan, and also returns the positions after its records.
    pub(super) async fn new(
        service: &QueryService,
        who: &Principal,
        topic: &Arc<Topic>,
        form: KeyForm,
        selection: &RowSelection,
        Ranges { times, order, cut }: Ranges<'_>,
        is_bounded: bool,
    ) -> Result<(Self, Vec<IndexedPartition>), QueryCause> {
        let hashes: Vec<_>;
        let (form, wanted) = match selection {
            RowSelection::Union(terms) => {
                return Box::pin(Self::of_union(service, who, topic, form, terms, Ranges { times, order, cut })).await;
            }
            _ if let Some(TimeSelection { column: time, range }) = times => {
                let (column, values) = selection.term().map(|term| (&term.column, &term.values[..])).unzip();
                (
                    IndexForm::with_columns(&service.engine, topic, form, column, Some(time)),
                    WantedRows::Times(range, values),
                )
            }
            RowSelection::All | RowSelection::Term(_) if let Some(order) = order => {
                let (column, values) = selection.term().map(|term| (&term.column, &term.values[..])).unzip();
                let form = IndexForm::with_columns(&service.engine, topic, form, column, None);
                (
                    form.in_order_of(&service.engine, topic, &order.column),
                    WantedRows::First(order, values.unwrap_or_default()),
                )
            }
            RowSelection::All => (IndexForm::of_keys(form), WantedRows::All),
            RowSelection::Keys(keys) => {
                hashes = keys.iter().map(|key| service.indexes.hasher.hash(key)).collect();
                (IndexForm::of_keys(form), WantedRows::Spellings(&hashes))
            }
            RowSelection::Term(RoutingTerm { column, values }) => {
                (IndexForm::with_columns(&service.engine, topic, form, Some(column), None), WantedRows::Values(values))
            }
        };
        let Snapshot { locations, pages, bound, partitions, read, .. } =
            service.indexes.find_at(who, topic, &form, wanted, cut).await?;
        let topic = topic.clone();
        let hidden = locations.hidden.first().copied();
        let locations = locations.rows.into();
        let duplicate_search = DuplicateSearch::new(&form.keys, &partitions);
        Ok((
            Self {
                who: who.clone(),
                topic,
                form,
                locations,
                pages,
                removed: Vec::new(),
                is_bounded,
                is_at_commit: cut.is_some(),
                has_missed_rows: false,
                hidden,
                duplicate: None,
                duplicate_search,
                bound,
                passed: read,
            },
            partitions,
        ))
    }

    /// Whether its [locations](Self::locations) are all selected rows, and no row must be compared with the others.
    pub(super) fn can_skip_rows(&self) -> bool {
        self.pages.is_none() && self.bound.is_none() && self.duplicate_search.is_none()
    }

    /// Whether the file of its index has further locations.
    pub(super) fn has_pages(&self) -> bool {
        self.pages.as_ref().is_some_and(|pages| !pages.has_ended())
    }

    /// Estimates how many rows are left.
    pub(super) fn left(&self) -> usize {
        self.locations.len() + self.pages.as_ref().map_or(0, LocationPages::left)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.locations.capacity() + self.removed.capacity()) * size_of::<KeyLocation>()
            + self.duplicate_search.as_deref().map_or(0, DuplicateSearch::memory_bytes)
    }

    /// The next records, of one partition; none at the end.
    pub(super) async fn read(
        &mut self,
        service: &QueryService,
        size: ReadSize,
    ) -> Result<Option<CallBatch>, QueryCause> {
        let Some(batch) = self.read_rows(service, size).await? else { return Ok(None) };
        let Some(mut search) = self.duplicate_search.take() else { return Ok(Some(batch)) };
        let indexes = service.indexes.clone();
        let add = move || (search.add(&batch, &indexes), search, batch);
        let (duplicate, search, batch) = service.processors.slices(&self.who).run(add).await;
        self.duplicate = duplicate;
        self.duplicate_search = duplicate.is_none().then_some(search);
        Ok(Some(batch))
    }

    async fn read_rows(&mut self, service: &QueryService, size: ReadSize) -> Result<Option<CallBatch>, QueryCause> {
        if self.locations.is_empty() && !self.removed.is_empty() {
            self.find_again(service).await?;
        }
        while self.locations.is_empty()
            && let Some(pages) = self.pages.as_mut().filter(|pages| !pages.has_ended())
        {
            let FoundLocations { rows, hidden } = service.indexes.next_page(&self.who, &self.topic, pages).await?;
            self.locations = rows.into();
            self.hidden = self.hidden.or(hidden.first().copied());
        }
        let Some(first) = self.locations.front().copied() else { return Ok(None) };
        let Some(partition) = self.topic.state().partition(first.partition).cloned() else {
            self.locations.retain(|location| location.partition != first.partition);
            return Ok(Some(CallBatch { moment: service.engine.moment(None), sections: Vec::new() }));
        };
        let origin = Origin::new(&self.topic, &partition);
        // A scan of a whole file would only push the copies of other queries out.
        let has_copies = self.form.has_column() && self.pages.is_none();
        if has_copies && let Some(batch) = self.read_copies(service, &origin, size) {
            return Ok(Some(batch));
        }
        let mut last = first.offset;
        for location in self.locations.iter().take(size.records) {
            if location.partition != first.partition || location.offset.0 - last.0 > GAP_OFFSETS_MAX {
                break;
            }
            last = location.offset;
        }
        // The records between the locations do not count for the size, because each read takes whole batches anyway.
        let size = ReadSize { records: MODULE_CALL_RECORDS_MAX.min((last.0 - first.offset.0 + 1) as usize), ..size };
        let stored = service
            .processors
            .read_stored(&self.who, &self.topic, &partition, first.offset..last.advance(1), size)
            .await?;
        let count = self.locations.partition_point(|location| location.at() < (first.partition, stored.next));
        let locations: Vec<_> = self.locations.drain(..count).collect();
        let moment = stored.batch.moment;
        let mut form = self.form.keys.clone();
        let indexes = service.indexes.clone();
        let stored_count = stored.batch.record_count() as u64;
        let select = move || {
            select(&stored.batch, locations, &mut form, &indexes.hasher, &|key, record| {
                if has_copies {
                    indexes.keep_copy(&origin, key, record);
                }
            })
        };
        let (wanted, removed) =
            if self.form.keys.decodes() { service.processors.slices(&self.who).run(select).await } else { select() };
        match self.is_bounded {
            true => self.removed.extend(removed),
            false => self.has_missed_rows |= !removed.is_empty(),
        }
        let section = wanted.finish(self.topic.name().clone(), first.partition);
        self.passed += stored_count - u64::from(section.record_count);
        let sections = if section.record_count > 0 { vec![section] } else { Vec::new() };
        Ok(Some(CallBatch { moment, sections }))
    }

    /// The next records, if the first of them has a copy.
    fn read_copies(&mut self, service: &QueryService, origin: &Origin, size: ReadSize) -> Option<CallBatch> {
        let partition = self.locations.front()?.partition;
        let locations = self.locations.iter().take(size.records).take_while(|location| location.partition == partition);
        let mut section = SectionWriter::default();
        let count = service.indexes.read_copies(origin, locations, size.bytes, &mut section);
        if count == 0 {
            return None;
        }
        self.locations.drain(..count);
        let sections = vec![section.finish(self.topic.name().clone(), partition)];
        Some(CallBatch { moment: service.engine.moment(None), sections })
    }

    /// Continues with the later records of the keys whose records were removed. A key that has none is left out.
    async fn find_again(&mut self, service: &QueryService) -> Result<(), QueryCause> {
        let keys: Vec<_> = self.removed.iter().map(|location| location.key).collect();
        let found = service.indexes.find(&self.who, &self.topic, &self.form, WantedRows::Keys(&keys)).await?;
        if self.is_at_commit && found.locations.rows != self.removed {
            return Err(QueryCause::CommitGone(self.topic.name().clone()));
        }
        let removed = std::mem::take(&mut self.removed);
        let is_new = |location: &KeyLocation| removed.binary_search_by_key(&location.at(), KeyLocation::at).is_err();
        self.locations = found.locations.rows.into_iter().filter(is_new).collect();
        Ok(())
    }
}

impl DuplicateSearch {
    /// Returns `None` if these partitions cannot have duplicate keys.
    fn new(form: &KeyForm, partitions: &[IndexedPartition]) -> Option<Box<Self>> {
        let has_others = partitions.iter().any(|partition| partition.spelling == Some(Spelling::Other));
        (has_others && form.can_have_duplicates()).then(|| Box::new(Self { form: form.clone(), keys: HashSet::new() }))
    }

    fn memory_bytes(&self) -> usize {
        self.keys.capacity() * size_of::<KeyHash>()
    }

    /// Adds some rows. Returns the first one that is the duplicate of an earlier row.
    fn add(&mut self, rows: &CallBatch, indexes: &KeyIndexes) -> Option<KeyLocation> {
        let bytes_max = indexes.memory.query_bytes_max() / KEYS_PART;
        for record in rows.records().flatten() {
            levada_model::cancellation_point();
            let Some(key) = self.form.key_of(&record) else { continue };
            let key = indexes.hasher.hash(self.form.respelled(&key).as_deref().unwrap_or(&key));
            if self.keys.contains(&key) {
                return Some(KeyLocation { key, partition: record.partition, offset: record.offset });
            }
            if self.memory_bytes() < bytes_max {
                self.keys.insert(key);
            }
        }
        None
    }
}

/// The records at these locations, and the locations that no longer have the record of their key. `visit` gets each
/// such record.
fn select(
    batch: &CallBatch,
    locations: Vec<KeyLocation>,
    form: &mut KeyForm,
    hasher: &KeyHasher,
    visit: &dyn Fn(KeyHash, &CallRecord<'_>),
) -> (SectionWriter, Vec<KeyLocation>) {
    let mut records = batch.records().flatten().peekable();
    let mut wanted = SectionWriter::default();
    let mut removed = Vec::new();
    for location in locations {
        while records.next_if(|record| record.offset < location.offset).is_some() {}
        let record = records.next_if(|record| record.offset == location.offset);
        let record = record.filter(|record| form.key_of(record).is_some_and(|key| hasher.hash(&key) == location.key));
        match record.and_then(|record| Some((record, record.to_record().ok()?.headers))) {
            Some((record, headers)) => {
                wanted.push(record.offset, record.timestamp, record.key, record.value, &headers);
                visit(location.key, &record);
            }
            None => removed.push(location),
        }
    }
    (wanted, removed)
}

//! Reads the current rows of a table, each once: the records that its key index names, in the order of their offsets.

use std::collections::VecDeque;
use std::sync::Arc;

use levada_engine::Topic;
use levada_extension::{CallBatch, CallSection, SectionWriter};
use levada_model::Principal;
use levada_model::limits::MODULE_CALL_RECORDS_MAX;
use levada_processors::ReadSize;
use levada_sql::RoutingTerm;

use crate::error::QueryCause;
use crate::key_index::{
    FoundPlaces, IndexForm, IndexedPartition, KeyForm, KeyHasher, Place, PlacePages, Snapshot, TimeSelection,
    WantedRows,
};
use crate::service::QueryService;

/// Two records that are further apart get a read each.
const GAP_OFFSETS_MAX: u64 = 256;

/// The rows of a source that can pass the `WHERE` of a query, or that its join looks up.
pub(super) enum RowSelection {
    All,
    Keys(Vec<Vec<u8>>),
    /// An index of the term's column finds them.
    Term(RoutingTerm),
}

/// The records of a table that are still to be read.
pub(super) struct TableScan {
    who: Principal,
    topic: Arc<Topic>,
    form: IndexForm,
    /// The records that the index has given itself.
    copies: VecDeque<CallSection>,
    places: VecDeque<Place>,
    /// The places after those, if the index has a file.
    pages: Option<PlacePages>,
    /// The places whose records compaction or retention has removed since the index has read them.
    removed: Vec<Place>,
    /// Only a bounded query looks for the later records of these keys. A push query reads them after the scan.
    is_bounded: bool,
    has_missed_rows: bool,
    /// The first [hidden](FoundPlaces::hidden) value of the keys so far.
    pub(super) hidden: Option<Place>,
}

impl RowSelection {
    pub(super) fn term(&self) -> Option<&RoutingTerm> {
        if let Self::Term(term) = self { Some(term) } else { None }
    }
}

impl TableScan {
    /// Also returns the positions after its records.
    pub(super) async fn new(
        service: &QueryService,
        who: &Principal,
        topic: &Arc<Topic>,
        form: KeyForm,
        selection: &RowSelection,
        times: Option<&TimeSelection>,
        is_bounded: bool,
    ) -> Result<(Self, Vec<IndexedPartition>), QueryCause> {
        let hashes: Vec<_>;
        let (form, wanted) = match selection {
            _ if let Some(TimeSelection { column: time, range }) = times => {
                let (column, values) = selection.term().map(|term| (&term.column, &term.values[..])).unzip();
                (
                    IndexForm::with_columns(&service.engine, topic, form, column, Some(time)),
                    WantedRows::Times(range, values),
                )
            }
            RowSelection::All => (IndexForm::of_keys(form), WantedRows::All),
            RowSelection::Keys(keys) => {
                hashes = keys.iter().map(|key| service.indexes.hasher.hash(key)).collect();
                (IndexForm::of_keys(form), WantedRows::Keys(&hashes))
            }
            RowSelection::Term(RoutingTerm { column, values }) => {
                (IndexForm::with_columns(&service.engine, topic, form, Some(column), None), WantedRows::Values(values))
            }
        };
        let Snapshot { places, pages, copies, partitions } = service.indexes.find(who, topic, &form, wanted).await?;
        let topic = topic.clone();
        let hidden = places.hidden.first().copied();
        let places = places.rows.into();
        Ok((
            Self {
                who: who.clone(),
                topic,
                form,
                copies: copies.into(),
                places,
                pages,
                removed: Vec::new(),
                is_bounded,
                has_missed_rows: false,
                hidden,
            },
            partitions,
        ))
    }

    /// About how many rows are left.
    pub(super) fn left(&self) -> usize {
        let copies: usize = self.copies.iter().map(|section| section.record_count as usize).sum();
        copies + self.places.len() + self.pages.as_ref().map_or(0, PlacePages::left)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let copies: usize = self.copies.iter().map(|section| section.records.len()).sum();
        copies + (self.places.capacity() + self.removed.capacity()) * size_of::<Place>()
    }

    /// Whether the scan of a push query has left out rows, because their records were removed.
    pub(super) fn has_missed_rows(&self) -> bool {
        self.has_missed_rows
    }

    /// The next records, of one partition; none at the end.
    pub(super) async fn read(
        &mut self,
        service: &QueryService,
        size: ReadSize,
    ) -> Result<Option<CallBatch>, QueryCause> {
        if let Some(section) = self.copies.pop_front() {
            return Ok(Some(CallBatch { moment: service.engine.moment(None), sections: vec![section] }));
        }
        if self.places.is_empty() && !self.removed.is_empty() {
            self.find_again(service).await?;
        }
        while self.places.is_empty()
            && let Some(pages) = self.pages.as_mut().filter(|pages| !pages.has_ended())
        {
            let FoundPlaces { rows, hidden } = service.indexes.next_page(&self.who, &self.topic, pages).await?;
            self.places = rows.into();
            self.hidden = self.hidden.or(hidden.first().copied());
        }
        let Some(first) = self.places.front().copied() else { return Ok(None) };
        let Some(partition) = self.topic.state().partition(first.partition).cloned() else {
            self.places.retain(|place| place.partition != first.partition);
            return Ok(Some(CallBatch { moment: service.engine.moment(None), sections: Vec::new() }));
        };
        let mut last = first.offset;
        for place in self.places.iter().take(size.records) {
            if place.partition != first.partition || place.offset.0 - last.0 > GAP_OFFSETS_MAX {
                break;
            }
            last = place.offset;
        }
        // The records between the places do not count for the size, because each read takes whole batches anyway.
        let size = ReadSize { records: MODULE_CALL_RECORDS_MAX.min((last.0 - first.offset.0 + 1) as usize), ..size };
        let stored = service
            .processors
            .read_stored(&self.who, &self.topic, &partition, first.offset..last.advance(1), size)
            .await?;
        let count = self.places.partition_point(|place| place.at() < (first.partition, stored.next));
        let places: Vec<_> = self.places.drain(..count).collect();
        let moment = stored.batch.moment;
        let mut form = self.form.keys.clone();
        let indexes = service.indexes.clone();
        let select = move || select(&stored.batch, places, &mut form, &indexes.hasher);
        let (wanted, removed) =
            if self.form.keys.decodes() { service.processors.slices(&self.who).run(select).await } else { select() };
        match self.is_bounded {
            true => self.removed.extend(removed),
            false => self.has_missed_rows |= !removed.is_empty(),
        }
        let section = wanted.finish(self.topic.name().clone(), first.partition);
        let sections = Vec::from_iter((section.record_count > 0).then_some(section));
        Ok(Some(CallBatch { moment, sections }))
    }

    /// Continues with the later records of the keys whose records were removed. A key that has none is left out.
    async fn find_again(&mut self, service: &QueryService) -> Result<(), QueryCause> {
        let keys: Vec<_> = self.removed.iter().map(|place| place.key).collect();
        let found = service.indexes.find(&self.who, &self.topic, &self.form, WantedRows::Keys(&keys)).await?;
        let removed = std::mem::take(&mut self.removed);
        let is_new = |place: &Place| removed.binary_search_by_key(&place.at(), Place::at).is_err();
        self.places = found.places.rows.into_iter().filter(is_new).collect();
        Ok(())
    }
}

/// The records at these places, and the places that no longer have the record of their key.
fn select(
    batch: &CallBatch,
    places: Vec<Place>,
    form: &mut KeyForm,
    hasher: &KeyHasher,
) -> (SectionWriter, Vec<Place>) {
    let mut records = batch.records().flatten().peekable();
    let mut wanted = SectionWriter::default();
    let mut removed = Vec::new();
    for place in places {
        while records.next_if(|record| record.offset < place.offset).is_some() {}
        let record = records.next_if(|record| record.offset == place.offset);
        let record = record.filter(|it| form.key_of(it).is_some_and(|key| hasher.hash(&key) == place.key));
        match record.and_then(|record| Some((record, record.to_record().ok()?.headers))) {
            Some((it, headers)) => drop(wanted.push(it.offset, it.timestamp, it.key, it.value, &headers)),
            None => removed.push(place),
        }
    }
    (wanted, removed)
}

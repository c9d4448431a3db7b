//! The part of an index that finds rows by the value of a column, in memory. Not here: its table in the file (`file`).
//!
//! It only lists *candidates*. A replaced record stays in its list until a sweep, so each use asks the key index whether a candidate
//! is still the last record of its key.

use std::collections::HashMap;

use bytes::Bytes;
use levada_extension::{CallRecord, CallSection, SectionWriter};
use levada_model::{Header, Record, Timestamp, TopicName};
use levada_sql::{Route, RouteValue};

use super::entries::Place;

/// The list of the records whose column cannot be computed. Each query gets them, and warns as it does after a scan.
pub(super) const UNKNOWN: RouteValue = RouteValue(u64::MAX);
/// A query with more rows reads them from the log.
const COPIED_ROWS_BYTES_MAX: usize = 1 << 20;

/// The candidates of each value.
pub(super) struct Candidates {
    lists: HashMap<RouteValue, Vec<Candidate>>,
    count: usize,
    /// The count after the last sweep.
    kept: usize,
    copies_bytes: usize,
    /// Zero once the copies have not fitted.
    copies_bytes_max: usize,
}

pub(super) struct Candidate {
    pub(super) place: Place,
    /// The rows of one value are spread over the log, and each read of the log takes a whole batch.
    copy: Option<Box<(Timestamp, Record)>>,
}

impl Candidates {
    pub(super) fn new(copies_bytes_max: usize) -> Self {
        Self { lists: HashMap::new(), count: 0, kept: 0, copies_bytes: 0, copies_bytes_max }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // A list may be half empty.
        let lists = self.lists.capacity() * size_of::<(RouteValue, Vec<Candidate>)>();
        lists + 2 * self.count * size_of::<Candidate>() + self.copies_bytes
    }

    pub(super) fn has_doubled(&self) -> bool {
        self.count > 2 * self.kept
    }

    pub(super) fn of(&self, value: RouteValue) -> &[Candidate] {
        self.lists.get(&value).map_or(&[], Vec::as_slice)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (RouteValue, Place)> {
        self.lists.iter().flat_map(|(value, list)| list.iter().map(|candidate| (*value, candidate.place)))
    }

    pub(super) fn insert(&mut self, route: Route, place: Place, record: &CallRecord<'_>) {
        let value = match route {
            Route::Value(value) => value,
            Route::All if record.value.is_some() => UNKNOWN,
            Route::All | Route::Nobody => return,
        };
        let copy = if self.copies_bytes_max > 0 { copy_of(record) } else { None };
        let candidate = Candidate { place, copy };
        self.count += 1;
        self.copies_bytes += candidate.copy_bytes();
        self.lists.entry(value).or_insert_with(|| Vec::with_capacity(1)).push(candidate);
        if self.copies_bytes > self.copies_bytes_max {
            self.drop_copies();
        }
    }

    pub(super) fn retain(&mut self, is_kept: &dyn Fn(&Place) -> bool) {
        self.lists.retain(|_, list| {
            levada_model::cancellation_point();
            for gone in list.extract_if(.., |candidate| !is_kept(&candidate.place)) {
                self.count -= 1;
                self.copies_bytes -= gone.copy_bytes();
            }
            list.shrink_to(2 * list.len());
            !list.is_empty()
        });
        self.kept = self.count;
    }

    /// Keeps only places from now on. Returns whether that has freed memory.
    pub(super) fn drop_copies(&mut self) -> bool {
        self.lists.values_mut().flatten().for_each(|candidate| candidate.copy = None);
        self.copies_bytes_max = 0;
        std::mem::take(&mut self.copies_bytes) > 0
    }

    /// The records at these places, which are in order and candidates of these values: a section for each partition. None if the log
    /// must be read.
    pub(super) fn copies(
        &self,
        topic: &TopicName,
        values: &[RouteValue],
        places: &[Place],
    ) -> Option<Vec<CallSection>> {
        let all = values.iter().flat_map(|value| self.of(*value));
        let mut rows: Vec<_> =
            all.filter(|it| places.binary_search_by_key(&it.place.at(), Place::at).is_ok()).collect();
        if rows.len() != places.len() || rows.iter().map(|it| it.copy_bytes()).sum::<usize>() > COPIED_ROWS_BYTES_MAX {
            return None;
        }
        rows.sort_unstable_by_key(|row| row.place.at());
        let sections = rows.chunk_by(|one, other| one.place.partition == other.place.partition).map(|rows| {
            let mut section = SectionWriter::default();
            for row in rows {
                let (time, record) = &**row.copy.as_ref()?;
                section.push(row.place.offset, *time, record.key.as_deref(), record.value.as_deref(), &record.headers);
            }
            Some(section.finish(topic.clone(), rows[0].place.partition))
        });
        sections.collect()
    }
}

impl Candidate {
    fn copy_bytes(&self) -> usize {
        self.copy.as_ref().map_or(0, |copy| size_of_val(&**copy) + copy.1.size_bytes())
    }
}

/// A record as it is read shares its memory with all others of its batch.
fn copy_of(record: &CallRecord<'_>) -> Option<Box<(Timestamp, Record)>> {
    let headers = record.headers().ok()?.into_iter();
    let headers =
        headers.map(|(name, value)| Header { name: name.to_owned(), value: value.map(Bytes::copy_from_slice) });
    let key = record.key.map(Bytes::copy_from_slice);
    let value = record.value.map(Bytes::copy_from_slice);
    Some(Box::new((record.timestamp, Record { key, value, headers: headers.collect() })))
}

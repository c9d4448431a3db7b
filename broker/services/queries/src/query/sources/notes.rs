//! What the computation of a live query notes about each source, so that only a change of what it has read starts the
//! next one.

use levada_api::RowKindWord;
use levada_engine::{EngineHandle, StartPosition, Topic};
use levada_extension::CallBatch;
use levada_model::{Offset, Principal, Timestamp};
use levada_processors::RouteReader;
use levada_sql::plan::{GroupEffect, LivePlan};
use levada_sql::{Route, RoutingTerm};
use levada_threads::run_schema_work;

use super::{Begin, PartKind, Source, SourcePart, Sources};
use crate::key_index::{KeyForm, KeyHash, KeyHasher, KeyLocation};
use crate::query::table_scan::RowSelection;
use crate::reader::{Reader, batch_bytes};
use crate::service::QueryService;
use crate::watcher::{Selection, SourceRead};

/// The step of `NOW()` in a live query.
pub(crate) const SECOND_MS: i64 = 1_000;
/// The number of a table's rows above which each record of the topic counts as a change.
const KEYS_MAX: usize = 100_000;

/// The notes about one source.
pub(in crate::query) struct SourceNotes {
    selector: Option<RoutingTerm>,
    /// The keys of a table's rows, because the record that removes a row has none of the selected values.
    pub(super) keys: Vec<KeyHash>,
    form: KeyForm,
    times: Vec<TimeNotes>,
}

/// The notes about a column that is compared with a value of the clock.
struct TimeNotes {
    /// The index of that use of the clock.
    clock_use: usize,
    reader: RouteReader,
    is_exact: bool,
    effect: GroupEffect,
    value_ms: i64,
    /// The least time of a record that is not before the value. It is the value itself if a time is unknown.
    next_ms: i64,
}

impl SourceNotes {
    /// `selector` is the first term of the source's `WHERE`.
    pub(in crate::query) fn new(
        engine: &EngineHandle,
        topic: &Topic,
        selector: Option<&RoutingTerm>,
        plan: &LivePlan,
        now: Timestamp,
    ) -> Box<Self> {
        let times = plan.clock_uses.iter().enumerate().filter_map(|(index, clock_use)| {
            let compared = clock_use.compared.as_ref().filter(|compared| compared.topic == topic.name().as_str())?;
            // A value that seldom changes is not worth a second parse of each record.
            if !clock_use.changes_each_second(now) {
                return None;
            }
            Some(TimeNotes {
                clock_use: index,
                reader: RouteReader::new(engine, topic.name(), &compared.column),
                is_exact: compared.is_exact,
                effect: clock_use.effect,
                value_ms: clock_use.time_ms(now)?,
                next_ms: i64::MAX,
            })
        });
        let form = KeyForm::decoded(engine, topic);
        Box::new(Self { selector: selector.cloned(), keys: Vec::new(), form, times: times.collect() })
    }

    async fn add_keys(&mut self, service: &QueryService, who: &Principal, batch: &CallBatch) {
        let keys = if self.form.decodes() {
            let bytes = batch_bytes(batch);
            let batch = batch.clone();
            let mut form = self.form.clone();
            let indexes = service.indexes.clone();
            run_schema_work(who, bytes, move || keys_of(&batch, &mut form, &indexes.hasher)).await
        } else {
            keys_of(batch, &mut self.form, &service.indexes.hasher)
        };
        self.keys.extend(keys);
    }
}

impl TimeNotes {
    /// Adds the ends of the records to `ends`, if they leave kept groups.
    async fn add(&mut self, who: &Principal, batch: &CallBatch, ends: &mut Vec<(Offset, i64)>) {
        let Ok(records) = self.reader.read(who, batch).await else { return self.next_ms = self.value_ms };
        for record in records {
            match record.route {
                Route::Value(time) if time.time_ms() >= self.value_ms => {
                    self.next_ms = self.next_ms.min(time.time_ms());
                    ends.extend(self.end_of(time.time_ms()).map(|end| (record.offset, end)));
                }
                Route::All if !self.is_exact => self.next_ms = self.value_ms,
                Route::Value(_) | Route::Nobody | Route::All => (),
            }
        }
    }

    /// The first start of the range at which a row with this time is outside. The start moves in whole seconds.
    fn end_of(&self, time_ms: i64) -> Option<i64> {
        let GroupEffect::Expires { is_strict } = self.effect else { return None };
        let last_start = time_ms.checked_sub(i64::from(is_strict))?;
        last_start.checked_add(SECOND_MS - last_start.checked_sub(self.value_ms)?.rem_euclid(SECOND_MS))
    }
}

impl Sources {
    /// Notes records that a part has given, if the query is live. Returns their
    /// [ends](levada_processors::MemoryRun::note_ends).
    pub(in crate::query) async fn note_records(
        &mut self,
        part: usize,
        batch: Option<&CallBatch>,
    ) -> Vec<(Offset, i64)> {
        let mut ends = Vec::new();
        let Source { notes, selection, .. } = &mut self.sources[self.parts[part].source];
        let Some((notes, batch)) = notes.as_mut().zip(batch) else { return ends };
        let is_table = selection.terms().iter().any(|term| term.column.row().kind == RowKindWord::Table);
        if is_table && notes.keys.len() <= KEYS_MAX {
            notes.add_keys(&self.service, &self.permissions.who, batch).await;
        }
        for times in &mut notes.times {
            times.add(&self.permissions.who, batch, &mut ends).await;
        }
        ends
    }

    /// The next time of a record that the use of the clock with this index will reach. None if no time was noted.
    pub(in crate::query) fn next_time(&self, clock_use: usize) -> Option<i64> {
        let times = self.sources.iter().flat_map(|source| &source.notes).flat_map(|notes| &notes.times);
        times.filter(|times| times.clock_use == clock_use).map(|times| times.next_ms).min()
    }

    /// What the round has read of each source.
    pub(in crate::query) fn take_reads(&mut self) -> Vec<SourceRead> {
        self.sources.iter_mut().filter_map(|source| source.take_read(&self.service.indexes.hasher)).collect()
    }

    /// The rows that the first source is about to read, which are none in a stream. None if it cannot
    /// [skip](Self::skip_rows) any.
    pub(in crate::query) fn skippable_rows(&mut self) -> Option<Vec<KeyLocation>> {
        let PartKind::Scan(Some(scan)) = &self.parts[0].kind else { return Some(Vec::new()) };
        (scan.can_skip_rows() && scan.left() <= KEYS_MAX).then(|| scan.locations.iter().copied().collect())
    }

    /// Leaves some of these rows unread, and still notes their keys. They must be in the same order.
    pub(in crate::query) fn skip_rows(&mut self, rows: &[KeyLocation]) {
        if let SourcePart { source, kind: PartKind::Scan(Some(scan)) } = &mut self.parts[0]
            && let Some(notes) = &mut self.sources[*source].notes
        {
            let mut skipped = rows.iter().peekable();
            scan.locations.retain(|location| skipped.next_if_eq(&location).is_none());
            notes.keys.extend(rows.iter().map(|row| row.key));
        }
    }

    /// Returns the reader of each partition of each source.
    pub(in crate::query) fn readers_mut(&mut self) -> impl Iterator<Item = &mut Reader> {
        self.parts.iter_mut().filter_map(|part| match &mut part.kind {
            PartKind::Partition(part) => Some(&mut part.reader),
            _ => None,
        })
    }
}

impl Source {
    fn take_read(&mut self, hasher: &KeyHasher) -> Option<SourceRead> {
        let SourceNotes { selector, keys, .. } = *self.notes.take()?;
        // Any record can move the start of a tail.
        let is_tail = matches!(self.begin, Begin::Stream(StartPosition::Tail(_), ..));
        let (selection, keys) = match &self.selection {
            RowSelection::Keys(wanted) => (Selection::OnlyKeys, wanted.iter().map(|key| hasher.hash(key)).collect()),
            // A topic has few watched columns, so the queries with one first term share its column.
            RowSelection::Term(term) if term.column.is_combination() && !is_tail && keys.len() <= KEYS_MAX => {
                (Selection::Terms(selector.iter().cloned().collect()), keys)
            }
            RowSelection::Term(_) | RowSelection::Union(_) if !is_tail && keys.len() <= KEYS_MAX => {
                (Selection::Terms(self.selection.terms().to_vec()), keys)
            }
            RowSelection::Term(_) | RowSelection::Union(_) | RowSelection::All => (Selection::All, Vec::new()),
        };
        let is_current_rows = matches!(self.begin, Begin::CurrentRows | Begin::LookedUpRows);
        Some(SourceRead { topic: self.topic.id(), selection, keys, is_current_rows })
    }
}

fn keys_of(batch: &CallBatch, form: &mut KeyForm, hasher: &KeyHasher) -> Vec<KeyHash> {
    batch.records().flatten().filter_map(|record| Some(hasher.hash(&form.key_of(&record)?))).collect()
}

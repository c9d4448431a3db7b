//! Turns the records of the last stage into `row` and `delete` lines. Handles `LIMIT`, `caught_up` and `interval_ms`.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use levada_api::{SqlChunk, SqlLine};
use levada_model::Record;
use levada_processors::SinkRecord;
use levada_sql::plan::QueryPlan;
use tokio::time::Instant;

use crate::lines::LineSender;

/// The rows of a query that are not sent yet.
pub(super) struct Results {
    is_table: bool,
    phase: Phase,
    ready: Vec<Record>,
    waiting: LastRecords,
    interval: Duration,
    /// No change is sent before this.
    sends_at: Instant,
    pub(super) row_count: u64,
    limit: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Each row comes once, so tombstones mean nothing: a bounded query, or a stream.
    Rows,
    /// A table, before `caught_up`.
    CurrentRows,
    /// Windows and ranks before `caught_up`. They give older rows too, and only the last one of each key is current.
    History,
    Changes,
}

/// The last record of each key, in the order in which the rows came and went. So the new positions of a top-N query
/// stay in their order.
#[derive(Default)]
struct LastRecords {
    numbers: HashMap<Bytes, u64>,
    records: BTreeMap<u64, Record>,
    bytes: usize,
}

impl Results {
    pub(super) fn new(plan: &QueryPlan, interval_ms: Option<u64>) -> Self {
        let has_history =
            plan.stages.iter().any(|stage| stage.document.window.is_some() || stage.document.rank.is_some());
        Self {
            is_table: plan.is_table,
            phase: match plan.is_push && plan.is_table {
                false => Phase::Rows,
                true if has_history => Phase::History,
                true => Phase::CurrentRows,
            },
            ready: Vec::new(),
            waiting: LastRecords::default(),
            interval: Duration::from_millis(interval_ms.unwrap_or(0)),
            sends_at: Instant::now(),
            row_count: 0,
            limit: plan.limit.unwrap_or(u64::MAX),
        }
    }

    /// Whether `LIMIT` is reached.
    pub(super) fn is_complete(&self) -> bool {
        self.row_count >= self.limit
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.waiting.bytes
    }

    /// When the changes that wait for the interval must be sent.
    pub(super) fn due_at(&self) -> Option<Instant> {
        (self.phase == Phase::Changes && !self.waiting.records.is_empty()).then_some(self.sends_at)
    }

    pub(super) fn add(&mut self, rows: Vec<SinkRecord>) {
        let records = rows.into_iter().map(|(_, _, record)| record);
        if self.phase == Phase::History || (self.phase == Phase::Changes && !self.interval.is_zero()) {
            records.for_each(|record| self.waiting.add(&record));
        } else {
            self.ready.extend(records);
        }
    }

    /// Notes that a push query has read all that is stored. The first time, it completes the current rows of a table.
    pub(super) fn catch_up(&mut self, lines: &mut LineSender) {
        if matches!(self.phase, Phase::CurrentRows | Phase::History) {
            self.ready
                .extend(mem::take(&mut self.waiting).records.into_values().filter(|record| record.value.is_some()));
            self.write(lines);
            self.phase = Phase::Changes;
            if !self.is_complete() {
                lines.chunk_with_room().push(&SqlLine::CaughtUp);
            }
        }
    }

    /// The lines of the changes that wait for the interval.
    pub(super) fn waiting_lines(&self) -> SqlChunk {
        let mut chunk = SqlChunk::default();
        for record in self.waiting.records.values() {
            self.push_line(record, &mut chunk);
        }
        chunk
    }

    /// Adds the lines that are due.
    pub(super) fn write(&mut self, lines: &mut LineSender) {
        let is_due = self.due_at().is_some_and(|due_at| due_at <= Instant::now());
        if is_due {
            self.ready = mem::take(&mut self.waiting).records.into_values().collect();
        }
        for record in mem::take(&mut self.ready) {
            if self.is_complete() {
                break;
            }
            self.push_line(&record, lines.chunk_with_room());
            self.row_count += u64::from(record.value.is_some());
        }
        if is_due {
            self.sends_at = Instant::now() + self.interval;
        }
    }

    fn push_line(&self, record: &Record, chunk: &mut SqlChunk) {
        let key = self.is_table.then(|| key_text(record.key.as_deref().unwrap_or_default()));
        match (&record.value, key) {
            (Some(row), key) => chunk.push_row(key.as_deref(), row),
            (None, Some(key)) if self.phase != Phase::Rows => chunk.push_delete(&key),
            (None, _) => (),
        }
    }
}

impl LastRecords {
    /// Adds a copy of a record, because the original shares its memory with its whole batch.
    fn add(&mut self, record: &Record) {
        let key = record.key.as_deref().unwrap_or_default();
        let next = self.records.last_key_value().map_or(0, |(last, _)| last + 1);
        let value = record.value.as_deref().map(Bytes::copy_from_slice);
        let old = if let Some(number) = self.numbers.get_mut(key) {
            let kept = self.records.remove(number).expect("each key has a record");
            if kept.value.is_some() != value.is_some() {
                *number = next;
            }
            self.records.insert(*number, Record { value, ..kept });
            kept.value
        } else {
            let key = Bytes::copy_from_slice(key);
            self.bytes += size_of::<(Bytes, u64, u64, Record)>() + key.len();
            self.numbers.insert(key.clone(), next);
            self.records.insert(next, Record { key: Some(key), value, headers: Vec::new() });
            None
        };
        self.bytes = self.bytes + record.value.as_ref().map_or(0, Bytes::len) - old.map_or(0, |old| old.len());
    }
}

/// Bytes that are no UTF-8 are escaped, so that different keys stay different.
fn key_text(key: &[u8]) -> Cow<'_, str> {
    str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string().into(), Cow::Borrowed)
}

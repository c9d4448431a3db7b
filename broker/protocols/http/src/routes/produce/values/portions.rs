//! Collects the values of a body as records, within the limits of a request and of the memory.
//!
//! With `on_error=dead-letter`, these limits only end a portion, which is stored before the next one is read.

use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use levada_api::{ErrorCode, Problem};
use levada_engine::{Encoding, Idempotence, ProduceRecord, ProduceRequest};
use levada_input_formats::{Door, Entry, ErrorKind, InputError, Reader, Value};
use levada_model::limits::{GROWTH_FACTOR_MAX, JSON_DEPTH_MAX, PROBLEM_ERRORS_MAX, REQUEST_RECORDS_MAX};
use levada_model::{Header, HeldBytes, Principal, Record, json};
use levada_threads::{CpuWork, run_for};
use parking_lot::Mutex;

use super::reading;
use crate::parse_memory::ParseShare;
use crate::request::memory_full;
use crate::routes::produce::digest;
use crate::routes::produce::options::Trace;
use crate::routes::produce::skipping::{OnError, Unreadable, memory_of};
use crate::routes::produce::stored::StoreReport;

/// The records of a body, or of its present portion.
pub(crate) struct Values {
    pub(crate) request: ProduceRequest,
    pub(crate) unreadable: Unreadable,
    pub(crate) notes: Vec<String>,
    /// Whether its one unreadable value is the whole body.
    pub(super) is_whole_body: bool,
    /// The line of each record of the request.
    pub(super) lines: Vec<u64>,
    /// How many values the earlier portions had.
    pub(crate) before: usize,
    pub(super) rest: Option<Box<LaterPortions>>,
    /// The bytes of the records.
    record_bytes: usize,
    /// The memory of the records, and of the reasons for the unreadable ones.
    pub(crate) held: HeldBytes,
    /// The memory for storing them.
    pub(super) share: ParseShare,
}

/// The portions after the present one.
pub(super) struct LaterPortions {
    pub(super) collector: Collector,
    /// The lock only makes it `Sync`.
    pub(super) reader: Mutex<Reader<'static>>,
    /// The values of the whole body.
    pub(super) total: usize,
    /// The values that are not read yet.
    pub(super) left: usize,
    /// The memory of the body.
    pub(super) _body: HeldBytes,
}

/// Makes records of values.
pub(super) struct Collector {
    pub(super) door: Door,
    pub(super) common: ProduceRecord,
    pub(super) encoding: Option<Arc<Encoding>>,
    pub(super) trace: Trace,
    pub(super) on_error: OnError,
    pub(super) once: Idempotence,
    /// The limit of the body.
    pub(super) bytes_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PortionEnd {
    Body,
    Full,
}

impl Values {
    /// No values. Their memory will count for the budget of `held`.
    pub(crate) fn new(held: &HeldBytes) -> Self {
        Self {
            request: ProduceRequest::default(),
            unreadable: Unreadable::default(),
            notes: Vec::new(),
            is_whole_body: false,
            lines: Vec::new(),
            before: 0,
            rest: None,
            record_bytes: 0,
            held: held.join(),
            share: ParseShare::default(),
        }
    }

    /// A body that cannot be read, as the value of `letter`. `held` is the memory of the body.
    pub(crate) fn of_whole_body(letter: Record, problem: Problem, held: HeldBytes) -> Self {
        let mut values = Self::new(&held);
        values.unreadable.push(0, letter, problem);
        Self { is_whole_body: true, held, ..values }
    }

    /// The values of this portion, until they are taken.
    pub(crate) fn count(&self) -> usize {
        self.request.records.len() + self.unreadable.records.len()
    }

    /// The values of the later portions.
    pub(crate) fn left(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.left)
    }

    /// Reads the next portion, after this one is stored. Returns false at the end, and after a failure, which `stored`
    /// then has.
    pub(crate) async fn advance(&mut self, who: &Principal, stored: &mut StoreReport) -> bool {
        let Some(mut rest) = self.rest.take() else { return false };
        let left = rest.left;
        if stored.has_failed() {
            stored.fail_rest(left, None);
            return false;
        }
        self.held.give_back(self.held.bytes());
        let mut next = Self { before: rest.total - left, ..Self::new(&self.held) };
        let read = run_for(who, CpuWork::Unpack, rest.collector.bytes_max, move || {
            rest.collector.fill(rest.reader.get_mut(), &mut next)?;
            rest.collector.finish(&mut next);
            rest.left -= next.count();
            next.rest = (rest.left > 0).then_some(rest);
            Ok(next)
        });
        match read.await {
            Ok(next) => *self = Self { notes: take(&mut self.notes), share: take(&mut self.share), ..next },
            Err(problem) => stored.fail_rest(left, Some(problem)),
        }
        !stored.has_failed()
    }
}

impl Collector {
    /// Adds the values of one portion.
    pub(super) fn fill(&self, reader: &mut Reader<'_>, values: &mut Values) -> Result<PortionEnd, Problem> {
        let mut errors = Vec::new();
        while let Some(entry) = reader.next() {
            match entry {
                Ok(entry) => self.push(entry, reader, values)?,
                Err(error) if self.on_error != OnError::Fail && error.kind == ErrorKind::Value => {
                    let problem = self.problem(&error);
                    let record = self.record(error.key, Some(error.text), reader);
                    self.count(&record, error.line.unwrap_or(1), values)?;
                    self.reject(record, problem, values)?;
                }
                Err(error) => errors.push(self.problem(&error)),
            }
            if errors.len() == PROBLEM_ERRORS_MAX {
                break;
            }
            if self.on_error == OnError::DeadLetter && self.exceeded(values.count() + 1, values.record_bytes).is_some()
            {
                return Ok(PortionEnd::Full);
            }
        }
        match errors.first().cloned() {
            Some(first) => Err(first.at_each(errors.into_iter().map(|error| (String::new(), error.detail)))),
            None => Ok(PortionEnd::Body),
        }
    }

    /// Gives a portion its encoding, its idempotency key and its trace.
    pub(super) fn finish(&self, values: &mut Values) {
        let Values { request, unreadable, before, .. } = values;
        request.encoding.clone_from(&self.encoding);
        request.once = self.once.clone();
        // A retry may belong to another trace, so the digest does not include the trace.
        if let Idempotence::Key { key, body_digest } = &mut request.once {
            *body_digest = digest(&request.records, &unreadable.records);
            if *before > 0 {
                *key = format!("{key} after {before}");
            }
        }
        request.records.iter_mut().for_each(|sent| self.trace.add_to(&mut sent.record));
        unreadable.records.iter_mut().for_each(|invalid| self.trace.add_to(&mut invalid.record));
    }

    pub(super) fn problem(&self, error: &InputError) -> Problem {
        let detail = error.message(self.door);
        let problem = match error.kind {
            ErrorKind::TooLarge => {
                Problem::new(ErrorCode::BodyTooLarge, detail).limited("--max-body-bytes", self.bytes_max as u64)
            }
            ErrorKind::Unsupported => reading::unsupported(detail),
            ErrorKind::Value | ErrorKind::Input | ErrorKind::Io => Problem::new(ErrorCode::InvalidRecord, detail),
        };
        error.line.into_iter().fold(problem, Problem::in_line)
    }

    fn push(&self, entry: Entry, reader: &Reader<'_>, values: &mut Values) -> Result<(), Problem> {
        let Entry { line, key, value, timestamp } = entry;
        let is_invalid = matches!(&value, Value::Json(text) if is_too_deep(text.get().as_bytes()));
        let record = self.record(key, value.into_bytes(), reader);
        self.count(&record, line, values)?;
        if is_invalid {
            let detail = format!("the value is nested deeper than {JSON_DEPTH_MAX}; format=text stores it as text");
            return self.reject(record, Problem::new(ErrorCode::InvalidRecord, detail).in_line(line), values);
        }
        values.request.records.push(ProduceRecord { record, timestamp, partition: self.common.partition });
        values.lines.push(line);
        Ok(())
    }

    /// Sets the next value aside, or returns its problem.
    fn reject(&self, record: Record, problem: Problem, values: &mut Values) -> Result<(), Problem> {
        if self.on_error == OnError::Fail {
            return Err(problem);
        }
        values.unreadable.push(values.count(), record, problem);
        let added_bytes = values.unreadable.records.last().map_or(0, memory_of);
        if values.held.set(values.held.bytes() + added_bytes) { Ok(()) } else { Err(memory_full()) }
    }

    /// The members of the envelope come first, so that none replaces a header of the request or of an inlet.
    fn record(&self, key: Option<Vec<u8>>, value: Option<Vec<u8>>, reader: &Reader<'_>) -> Record {
        let key = key.map(Bytes::from).or_else(|| self.common.record.key.clone());
        let headers = reader.members().chain(&self.common.record.headers).cloned().collect();
        Record { key, value: value.map(Bytes::from), headers }
    }

    /// Counts the next record, if the limits of the request and the memory allow it.
    fn count(&self, record: &Record, line: u64, values: &mut Values) -> Result<(), Problem> {
        let added_bytes = record.size_bytes() + record.headers.len() * size_of::<Header>() + self.trace.size_bytes();
        // A retry may have another trace, and must have the same portions.
        let uncounted_bytes = if self.on_error == OnError::DeadLetter { self.trace.size_bytes() } else { 0 };
        values.record_bytes += added_bytes - uncounted_bytes;
        if self.on_error != OnError::DeadLetter
            && let Some((limit, value)) = self.exceeded(values.count() + 1, values.record_bytes)
        {
            let detail = format!("the body has more than {value} {limit}; send it in parts, or use `levada produce`");
            return Err(Problem::new(ErrorCode::BodyTooLarge, detail).limited(limit, value as u64).in_line(line));
        }
        if values.held.set(values.held.bytes() + added_bytes) { Ok(()) } else { Err(memory_full()) }
    }

    /// The name and the value of a limit that these records exceed.
    fn exceeded(&self, count: usize, record_bytes: usize) -> Option<(&'static str, usize)> {
        let record_bytes_max = self.bytes_max.saturating_mul(GROWTH_FACTOR_MAX);
        if count > REQUEST_RECORDS_MAX {
            Some(("records per request", REQUEST_RECORDS_MAX))
        } else {
            (record_bytes > record_bytes_max).then_some(("bytes of records per request", record_bytes_max))
        }
    }
}

/// Whether valid JSON nests too deeply. Most texts have too few brackets for that.
fn is_too_deep(text: &[u8]) -> bool {
    memchr::memchr2_iter(b'[', b'{', text).nth(JSON_DEPTH_MAX).is_some() && json::check(text).is_err()
}

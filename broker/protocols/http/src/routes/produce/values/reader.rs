//! The records of a body of plain values. Not here: storing them.

use bytes::Bytes;
use http::HeaderMap;
use levada_api::{ErrorCode, Problem};
use levada_engine::{Encoding, Idempotence, ProduceRecord, ProduceRequest};
use levada_input_formats::{Door, Entry, ErrorKind, InputError, Value};
use levada_model::limits::{GROWTH_FACTOR_MAX, JSON_DEPTH_MAX, PROBLEM_ERRORS_MAX, REQUEST_RECORDS_MAX};
use levada_model::{Header, HeldBytes, Record, RecordPart, json};
use levada_threads::{CpuWork, run_for};

use super::reading::{self, Reading};
use crate::parse_memory::{ParseMemory, ParseShare};
use crate::problems::produce;
use crate::request::{BodyBytes, Params, compression_of, memory_full};
use crate::routes::produce::digest::digest;
use crate::routes::produce::headers::{kept_headers, record_headers};
use crate::routes::produce::options::{self, OnceHeaders, Trace};
use crate::routes::produce::skipping::{OnError, Unreadable};
use crate::routes::produce::{Target, encoding};

/// What a request says about the records of its body.
pub(crate) struct ValuesReader {
    /// What all records have.
    pub(crate) common: ProduceRecord,
    reading: Reading,
    pub(crate) encoding: Encoding,
    trace: Trace,
    door: Door,
    /// The limit of the body.
    bytes_max: usize,
}

/// The records of a body.
pub(crate) struct Values {
    pub(crate) request: ProduceRequest,
    pub(crate) unreadable: Vec<Unreadable>,
    pub(crate) notes: Vec<String>,
    /// The line of each record of the request.
    pub(super) lines: Vec<u64>,
    /// The memory of the records.
    pub(crate) held: HeldBytes,
    /// The memory for storing them.
    pub(crate) share: ParseShare,
}

/// Adds the values of a body one by one.
struct Collector {
    door: Door,
    values: Values,
    common: ProduceRecord,
    on_error: OnError,
    bytes_max: usize,
    /// Each record will get so many more bytes.
    added_bytes: usize,
}

impl ValuesReader {
    /// Reads the parameters that decide the records. The body may have `bytes_max` when it is decompressed.
    pub(crate) fn new(params: &mut Params, headers: &HeaderMap, bytes_max: usize) -> Result<Self, Problem> {
        let reading = Reading::read(params, headers, bytes_max)?;
        let mut common = ProduceRecord { partition: options::partition(params)?, ..ProduceRecord::default() };
        common.record.headers = [record_headers(headers), kept_headers(params, headers)?].concat();
        common.record.key = params.text("key").map(Bytes::from);
        if common.record.key.is_some() && reading.has_key_pointer() {
            return Err(Problem::new(ErrorCode::InvalidParameter, "key and key_pointer both give the key: remove one"));
        }
        Ok(Self {
            common,
            reading,
            encoding: encoding::read(params)?,
            trace: Trace::of(headers),
            door: Door::Query,
            bytes_max,
        })
    }

    /// An inlet reads a form as one object also without `format=form`. JSON with the type of a form stays JSON.
    pub(crate) fn for_inlet(mut self) -> Self {
        self.reading.opens_forms = true;
        self.door = Door::Inlet;
        self
    }

    /// Reads the body. If `once` is a key, it gets the digest of the records.
    pub(crate) async fn read(
        self,
        Target { engine, who, topic }: &Target,
        BodyBytes(body, held): BodyBytes,
        memory: &ParseMemory,
        on_error: OnError,
        once: Idempotence,
    ) -> Result<Values, Problem> {
        let Self { mut common, mut reading, encoding, trace, door, bytes_max } = self;
        reading.keep_event_whole(&body, &mut common.record.headers);
        let choice = encoding.all[RecordPart::Value as usize].clone();
        let mut schema = None;
        if reading.is_table() {
            let found = engine.value_schema(who, topic, choice.as_ref()).await;
            schema = found.map_err(|error| produce::problem(error, produce::no_pointer))?;
        }
        let schema_bytes = schema.as_ref().map_or(0, |(schema, _)| schema.size_bytes());
        let (work_bytes, share) = match compression_of(&body) {
            Some(_) => (bytes_max, memory.reserve(bytes_max, REQUEST_RECORDS_MAX).await?),
            None => (body.len() + schema_bytes, memory.reserve_for(&body, b"{,\n").await?),
        };
        let read = run_for(who, CpuWork::Unpack, work_bytes, move || {
            if let Some((schema, wire)) = schema
                && let Ok(message) = schema.message(choice.and_then(|choice| choice.message).as_deref())
            {
                reading.set_schema(schema.csv_schema(message, wire));
            }
            let request = ProduceRequest { encoding: encoding.shared(), ..ProduceRequest::default() };
            let values = Values {
                request,
                unreadable: Vec::new(),
                notes: Vec::new(),
                lines: Vec::new(),
                held: held.join(),
                share,
            };
            let collector = Collector { values, door, common, on_error, bytes_max, added_bytes: trace.size_bytes() };
            let hint = reading.hint(&body);
            let mut values =
                collector.collect(reading, &body).map_err(|problem| hint.into_iter().fold(problem, Problem::hint))?;
            // A retry may belong to another trace, so the digest does not include the trace.
            values.request.once = OnceHeaders(once).of_body(|| digest(&values.request.records, &values.unreadable));
            values.request.records.iter_mut().for_each(|sent| trace.add_to(&mut sent.record));
            values.unreadable.iter_mut().for_each(|sent| trace.add_to(&mut sent.record));
            Ok::<_, Problem>(values)
        });
        read.await
    }
}

impl Collector {
    fn collect(mut self, reading: Reading, body: &[u8]) -> Result<Values, Problem> {
        let body = reading.payload(body);
        let mut errors = Vec::new();
        let is_table = reading.is_table();
        let may_be_empty = reading.has_values_pointer() && !body.trim_ascii().is_empty();
        let mut reader = reading.open(&body).map_err(|error| self.unreadable(&error))?;
        for entry in &mut reader {
            match entry {
                Ok(entry) => self.push(entry)?,
                Err(error) if self.on_error != OnError::Fail && error.kind == ErrorKind::Value => {
                    let problem = self.unreadable(&error);
                    let record = self.record(None, Some(error.text), error.line.unwrap_or(1))?;
                    self.reject(record, problem)?;
                }
                Err(error) => errors.push(self.unreadable(&error)),
            }
            self.on_error.check_count(self.count())?;
            if errors.len() == PROBLEM_ERRORS_MAX {
                break;
            }
        }
        if let Some(first) = errors.first().cloned() {
            return Err(first.at_each(errors.into_iter().map(|error| (String::new(), error.detail))));
        }
        if self.count() == 0 && !may_be_empty {
            return Err(Problem::new(ErrorCode::InvalidRecord, "the body has no values"));
        }
        // The other notes on JSON only confirm its form, which is no news to a program.
        let notes = if is_table { reader.take_notes() } else { Vec::from_iter(reader.key_note().map(str::to_owned)) };
        Ok(Values { notes, ..self.values })
    }

    fn count(&self) -> usize {
        self.values.request.records.len() + self.values.unreadable.len()
    }

    /// Sets the next value aside, or returns its problem.
    fn reject(&mut self, record: Record, problem: Problem) -> Result<(), Problem> {
        if self.on_error == OnError::Fail {
            return Err(problem);
        }
        let position = self.count();
        self.values.unreadable.push(Unreadable { position, problem, record });
        Ok(())
    }

    fn push(&mut self, Entry { line, key, value, timestamp }: Entry) -> Result<(), Problem> {
        let is_invalid = matches!(&value, Value::Json(text) if is_too_deep(text.get().as_bytes()));
        let record = self.record(key, value.into_bytes(), line)?;
        if is_invalid {
            let detail = format!("the value is nested deeper than {JSON_DEPTH_MAX}; format=text stores it as text");
            return self.reject(record, Problem::new(ErrorCode::InvalidRecord, detail).in_line(line));
        }
        self.values.request.records.push(ProduceRecord { record, timestamp, partition: self.common.partition });
        self.values.lines.push(line);
        Ok(())
    }

    /// The next record, if the limits of the request and the memory allow it.
    fn record(&mut self, key: Option<Vec<u8>>, value: Option<Vec<u8>>, line: u64) -> Result<Record, Problem> {
        let key = key.map(Bytes::from).or_else(|| self.common.record.key.clone());
        let record = Record { key, value: value.map(Bytes::from), headers: self.common.record.headers.clone() };
        let record_bytes = record.size_bytes() + record.headers.len() * size_of::<Header>() + self.added_bytes;
        let size_bytes = self.values.held.bytes() + record_bytes;
        let records_bytes_max = self.bytes_max.saturating_mul(GROWTH_FACTOR_MAX);
        let exceeded = if self.count() == REQUEST_RECORDS_MAX {
            Some(("records per request", REQUEST_RECORDS_MAX))
        } else {
            (size_bytes > records_bytes_max).then_some(("bytes of records per request", records_bytes_max))
        };
        if let Some((limit, value)) = exceeded {
            let detail = format!("the body has more than {value} {limit}; send it in parts, or use `levada produce`");
            return Err(Problem::new(ErrorCode::BodyTooLarge, detail).limited(limit, value as u64).in_line(line));
        }
        if self.values.held.set(size_bytes) { Ok(record) } else { Err(memory_full()) }
    }

    fn unreadable(&self, error: &InputError) -> Problem {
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
}

/// Whether valid JSON nests too deeply. Most texts have too few brackets for that.
fn is_too_deep(text: &[u8]) -> bool {
    memchr::memchr2_iter(b'[', b'{', text).nth(JSON_DEPTH_MAX).is_some() && json::check(text).is_err()
}

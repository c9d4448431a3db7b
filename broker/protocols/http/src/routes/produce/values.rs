//! `POST …/values`: values without records around them, as webhooks, log shippers and files have them.
//!
//! The whole body is read before anything is stored, so it is one produce, like a JSON body of `…/records`. Not here: how values
//! are read (`levada_input_formats`), which is the same for the command line.

mod reading;

use axum::extract::{FromRequest, Request, State};
use axum::response::Response;
use bytes::Bytes;
use levada_api::media::JSON;
use levada_api::{AcksWord, ErrorCode, Problem, ProduceAnswer};
use levada_engine::{Idempotence, ProduceError, ProduceRecord, ProduceRequest};
use levada_input_formats::{Door, Entry, ErrorKind, InputError};
use levada_model::limits::{GROWTH_FACTOR_MAX, JSON_DEPTH_MAX, PROBLEM_ERRORS_MAX, REQUEST_RECORDS_MAX};
use levada_model::{Header, HeldBytes, Record, RecordPart, json};
use levada_threads::{CpuWork, run_for};

use super::Target;
use super::digest::digest;
use super::encoding::{self, EncodingParams};
use super::headers::{kept_headers, record_headers};
use super::options::{self, Trace};
use super::response::{self, RequestInfo};
use super::skipping::{self, OnError, OnErrorParams, Unreadable};
use crate::problems::produce;
use crate::request::{BodyBytes, Params, TopicPath, accepts, compression_of, memory_full};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, Caller, OpenEngine};
use reading::{Reading, ReadingParams};

/// Store plain values
///
/// For webhooks, log shippers and files: each value of the body is stored as one record. If one is invalid, none is stored, and the
/// problem names its line. A body has at most 100,000 values. Without `format` its Content-Type decides:
///
/// - `application/json`, any `+json`, `application/octet-stream`, a form (as curl sends it) or none: one JSON value or several in a
///   row; an array gives its elements. A form with the one field `payload` has them in this field.
/// - `application/x-ndjson`, `application/jsonl`: the same, but an array is one value.
/// - `text/csv`, `text/tab-separated-values`: a JSON object for each row.
/// - `text/plain`: a text for each line, unless the body begins with a JSON object or an array of them.
///
/// With `format=whole` the body is one value, byte for byte. If a schema encodes the rows of a table, its fields give the types of the cells.
///
/// A byte order mark, UTF-16, gzip and zstd are recognized. Headers `Record-Header-NAME` and `ce-NAME` are stored with each record,
/// as for a raw body.
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}/values",
    operation_id = "produce_values",
    tag = "Produce",
    params(
        ("topic" = String, Path, description = "The topic's name"),
        ReadingParams,
        ("keep_headers" = Option<String>, Query, description = "Headers of the request to store with each record, separated by commas, like `x-github-event`"),
        ("key" = Option<String>, Query, description = "The key of all records. Not with `key_pointer`"),
        ("partition" = Option<u32>, Query, description = "The partition of all records. If it is absent, the partitioner chooses"),
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or `none`"),
        OnErrorParams,
        EncodingParams,
        ("Idempotency-Key" = Option<String>, Header, description = "Store the records once, also if the request is sent again", min_length = 1, max_length = 255),
        ("Producer-Id" = Option<u64>, Header, description = "Store the records once, by the producer's sequence. It needs `Producer-Epoch`, `Producer-Sequence` and `partition`"),
        ("Producer-Epoch" = Option<u64>, Header, description = "The epoch that came with the producer id"),
        ("Producer-Sequence" = Option<u64>, Header, description = "The sequence of the first record"),
        ("Transaction" = Option<String>, Header, description = "Store the records in this transaction. Not with `Idempotency-Key`; `Producer-Sequence` makes a retry safe"),
        ("Expected-Offset" = Option<u64>, Header, description = "Store the records only if this is the partition's next offset"),
    ),
    request_body(content((Value = "application/json"), (Value = "application/x-ndjson"), (String = "text/csv"))),
    responses(
        (status = 200, description = "The records are stored, or were before (see `duplicate` and `Idempotent-Replayed`)", body = ProduceAnswer),
        (status = 202, description = "The records are accepted, with `acks=none`", body = ProduceAnswer),
        (status = 207, description = "Some partitions stored their records, others failed, or `on_error=skip` has skipped some records. Only without an `Idempotency-Key`", body = ProduceAnswer),
        (status = 400, description = "A parameter or header is malformed"),
        (status = 403, description = "The topic is one of the broker's own, or a newer epoch of the producer has written"),
        (status = 404, description = "The topic or the transaction does not exist"),
        (status = 409, description = "The sequence is out of order, a partition is retiring, or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 413, description = "A value or the body is larger than its limit"),
        (status = 415, description = "The body has a media type or an encoding that has no values"),
        (status = 422, description = "A value cannot be read or breaks a rule (see `line`), or there is none; nothing was stored"),
        (status = 503, description = "The broker cannot write now. With an `Idempotency-Key` also if only some partitions cannot: then `effect` is `partial`, `records` has the result of each record, and a retry stores the rest"),
    )
)]
pub(super) async fn produce_values(
    State(state): State<AppState>,
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    TopicPath(topic): TopicPath,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let headers = request.headers();
    accepts(headers, &[JSON])?;
    let bytes_max = state.limits().bytes_max;
    let mut reading = Reading::read(&mut params, headers, bytes_max)?;
    let mut common = ProduceRecord { partition: options::partition(&mut params)?, ..ProduceRecord::default() };
    common.record.headers = [record_headers(headers), kept_headers(&mut params, headers)?].concat();
    common.record.key = params.text("key").map(Bytes::from);
    if common.record.key.is_some() && reading.has_key_pointer() {
        return Err(
            Problem::new(ErrorCode::InvalidParameter, "key and key_pointer both give the key: remove one").into()
        );
    }
    let acks = options::acks(&mut params)?;
    let encoding = encoding::read(&mut params)?;
    let choice = encoding.all[RecordPart::Value as usize].clone();
    let encoding = encoding.shared();
    let on_error = OnError::read(&mut params, headers)?;
    params.finish()?;
    let once = options::once(headers, acks)?;
    let expected_offset = options::expected_offset(headers)?;
    let trace = Trace::of(headers);

    let request = Throttle::admit_body(&engine, &who, request)?;
    let BodyBytes(body, held) = BodyBytes::from_request(request, &state).await?;
    let mut schema = None;
    if reading.is_table() {
        schema = engine.value_schema(&who, &topic, choice.as_ref()).await.map_err(|error| rejected(error, &[]))?;
    }
    let schema_bytes = schema.as_ref().map_or(0, |(schema, _)| schema.size_bytes());
    let work_bytes = if compression_of(&body).is_some() { bytes_max } else { body.len() + schema_bytes };
    let read = run_for(&who, CpuWork::Unpack, work_bytes, move || {
        let mut values = Values {
            common,
            records: Vec::new(),
            lines: Vec::new(),
            on_error,
            unreadable: Vec::new(),
            bytes_max,
            held: held.join(),
        };
        if let Some((schema, wire)) = schema
            && let Ok(message) = schema.message(choice.and_then(|choice| choice.message).as_deref())
        {
            reading.set_schema(schema.csv_schema(message, wire));
        }
        let hint = reading.line_breaks_hint(&body);
        let notes = values.read(reading, &body, trace.size_bytes());
        let notes = notes.map_err(|problem| hint.into_iter().fold(problem, Problem::hint))?;
        // A retry may belong to another trace, so the digest does not include the trace.
        let once = once.of_body(|| digest(&values.records));
        values.records.iter_mut().for_each(|sent| trace.add_to(&mut sent.record));
        Ok::<_, Problem>((values, notes, once))
    });
    let (Values { records, lines, unreadable, held: _held, .. }, notes, once) = read.await?;
    let request_info = RequestInfo { acks, has_key: matches!(once, Idempotence::Key { .. }) };
    let request = ProduceRequest { records, acks, once, expected_offset, encoding, ..Default::default() };
    if on_error == OnError::Skip {
        let results = Box::pin(skipping::store_valid(&Target { engine, who, topic }, request, unreadable)).await;
        return Ok(response::with_skipped(results, acks, notes)?);
    }
    let produced = engine.produce(&who, &topic, request).await.map_err(|error| rejected(error, &lines))?;
    Ok(response::records(&produced, request_info, notes)?)
}

/// The records of a body.
struct Values {
    /// What all records have.
    common: ProduceRecord,
    records: Vec<ProduceRecord>,
    /// The line of each record.
    lines: Vec<u64>,
    on_error: OnError,
    unreadable: Unreadable,
    /// The limit of the body.
    bytes_max: usize,
    /// The memory of the records.
    held: HeldBytes,
}

impl Values {
    /// Reads all values, and returns the notes on a table. Each record will get `added_bytes` more.
    fn read(&mut self, reading: Reading, body: &[u8], added_bytes: usize) -> Result<Vec<String>, Problem> {
        let body = reading.payload(body);
        let mut errors = Vec::new();
        // The notes on JSON only confirm its form, which is no news to a program.
        let is_table = reading.is_table();
        let mut reader = reading.open(&body).map_err(|error| self.unreadable(&error))?;
        for entry in &mut reader {
            match entry {
                Ok(entry) => self.push(entry, added_bytes)?,
                Err(error) if self.on_error == OnError::Skip && error.kind == ErrorKind::Value => {
                    self.reject(self.unreadable(&error))?
                }
                Err(error) => errors.push(error),
            }
            self.on_error.check_count(self.count())?;
            if errors.len() == PROBLEM_ERRORS_MAX {
                break;
            }
        }
        match errors.first() {
            Some(first) => Err(self
                .unreadable(first)
                .at_each(errors.iter().map(|error| (String::new(), self.unreadable(error).detail)))),
            None if self.count() == 0 => Err(Problem::new(ErrorCode::InvalidRecord, "the body has no values")),
            None if is_table => Ok(reader.take_notes()),
            None => Ok(Vec::new()),
        }
    }

    fn count(&self) -> usize {
        self.records.len() + self.unreadable.len()
    }

    /// Skips the next value, or returns its problem.
    fn reject(&mut self, problem: Problem) -> Result<(), Problem> {
        if self.on_error == OnError::Fail {
            return Err(problem);
        }
        self.unreadable.push((self.count(), problem));
        Ok(())
    }

    fn push(&mut self, entry: Entry, added_bytes: usize) -> Result<(), Problem> {
        if matches!(&entry.value, levada_input_formats::Value::Json(text) if is_too_deep(text.get().as_bytes())) {
            let detail = format!("the value is nested deeper than {JSON_DEPTH_MAX}; format=text stores it as text");
            return self.reject(Problem::new(ErrorCode::InvalidRecord, detail).in_line(entry.line));
        }
        let key = entry.key.map(Bytes::from).or_else(|| self.common.record.key.clone());
        let value = entry.value.into_bytes().map(Bytes::from);
        let record = Record { key, value, headers: self.common.record.headers.clone() };
        let size_bytes =
            self.held.bytes() + record.size_bytes() + record.headers.len() * size_of::<Header>() + added_bytes;
        let records_bytes_max = self.bytes_max.saturating_mul(GROWTH_FACTOR_MAX);
        let exceeded = if self.records.len() == REQUEST_RECORDS_MAX {
            Some(("records per request", REQUEST_RECORDS_MAX))
        } else {
            (size_bytes > records_bytes_max).then_some(("bytes of records per request", records_bytes_max))
        };
        if let Some((limit, value)) = exceeded {
            let detail = format!("the body has more than {value} {limit}; send it in parts, or use `levada produce`");
            return Err(Problem::new(ErrorCode::BodyTooLarge, detail).limited(limit, value as u64).in_line(entry.line));
        }
        if !self.held.set(size_bytes) {
            return Err(memory_full());
        }
        self.records.push(ProduceRecord { record, timestamp: entry.timestamp, partition: self.common.partition });
        self.lines.push(entry.line);
        Ok(())
    }

    fn unreadable(&self, error: &InputError) -> Problem {
        let detail = error.message(Door::Query);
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

/// The problem of a produce that was rejected as a whole, with the lines of the records that it is about.
fn rejected(error: ProduceError, lines: &[u64]) -> Problem {
    let (first, errors) = match &error {
        ProduceError::Records(faults) => {
            let errors = faults
                .iter()
                .map(|(index, fault)| (produce::in_value(fault), format!("line {}: {fault}", lines[*index])));
            (faults.first().map(|(index, _)| *index), errors.collect())
        }
        ProduceError::Validator { record, .. } => (*record, Vec::new()),
        _ => (None, Vec::new()),
    };
    let mut problem = produce::problem(error, produce::no_pointer);
    problem.errors.clear();
    if problem.code == ErrorCode::KeyRequired {
        problem = problem.hint("name its field with key_pointer, like key_pointer=/id");
    }
    first.map(|index| lines[index]).into_iter().fold(problem, Problem::in_line).at_each(errors.into_iter())
}

/// Whether valid JSON nests too deeply. Most texts have too few brackets for that.
fn is_too_deep(text: &[u8]) -> bool {
    memchr::memchr2_iter(b'[', b'{', text).nth(JSON_DEPTH_MAX).is_some() && json::check(text).is_err()
}

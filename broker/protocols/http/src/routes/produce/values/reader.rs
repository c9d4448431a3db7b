//! The records of a body of plain values. With `on_error=dead-letter`, a body that cannot be read is one unreadable
//! value.
//!
//! Not here: single values (`portions`), and storing them.

use bytes::Bytes;
use http::HeaderMap;
use levada_api::{ErrorCode, Problem, parse_records};
use levada_engine::{Encoding, Idempotence, ProduceRecord};
use levada_input_formats::{Door, Reader};
use levada_model::limits::{PORTIONS_GROWTH_FACTOR_MAX, REQUEST_RECORDS_MAX};
use levada_model::{HeldBytes, Record, RecordPart, TopicName};
use levada_threads::{CpuWork, run_for};

use super::portions::{Collector, LaterPortions, PortionEnd, Values};
use super::reading::Reading;
use crate::parse_memory::ParseMemory;
use crate::problems::produce;
use crate::request::{BodyBytes, Params, compression_of};
use crate::routes::produce::headers::{kept_headers, record_headers};
use crate::routes::produce::options::{self, Trace};
use crate::routes::produce::skipping::OnError;
use crate::routes::produce::{Target, encoding};

const NO_VALUES: &str = "the body has no values";

/// What a request says about the records of its body.
pub(crate) struct ValuesReader {
    pub(crate) common: ProduceRecord,
    reading: Reading,
    pub(crate) encoding: Encoding,
    trace: Trace,
    door: Door,
    /// The limit of the body.
    bytes_max: usize,
}

/// A body, with all that decides its records.
struct ValuesBody {
    topic: TopicName,
    bytes: Bytes,
    held: HeldBytes,
    reading: Reading,
    collector: Collector,
}

/// The first portion of a body. If others follow: their reader, and the number of all values.
type FirstPortion = (Values, Option<(Reader<'static>, usize)>);

impl ValuesReader {
    /// Reads the parameters that decide the records. The body may have `bytes_max` when it is decompressed.
    pub(crate) fn new(params: &mut Params, headers: &HeaderMap, bytes_max: usize) -> Result<Self, Problem> {
        let reading = Reading::read(params, headers, bytes_max)?;
        let mut common = ProduceRecord { partition: options::partition(params)?, ..ProduceRecord::default() };
        common.record.headers = [record_headers(headers), kept_headers(params, headers)?].concat();
        common.record.key = params.text("key").map(Bytes::from);
        if common.record.key.is_some() && reading.options.key_pointer.is_some() {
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

    /// Checks that the Content-Type allows to read a body. Otherwise [`read`](Self::read) finds that.
    pub(crate) fn check_type(&self) -> Result<(), Problem> {
        self.reading.fault.clone().map_or(Ok(()), Err)
    }

    /// Whether any body is one value, also an empty one.
    pub(crate) fn takes_whole_body(&self) -> bool {
        self.reading.takes_whole_body()
    }

    /// Notes why the body cannot be read, if there is such a reason.
    pub(super) fn set_fault(&mut self, fault: Option<Problem>) {
        self.reading.fault = fault.or(self.reading.fault.take());
    }

    /// Reads the body, or its first portion. If `once` is a key, it gets the digest of the records.
    pub(crate) async fn read(
        self,
        Target { engine, who, topic }: &Target,
        BodyBytes(body, held): BodyBytes,
        memory: &ParseMemory,
        on_error: OnError,
        once: Idempotence,
    ) -> Result<Values, Problem> {
        let Self { mut common, mut reading, encoding, trace, door, bytes_max } = self;
        // Only a request with dead letters continues after a syntax error in an array; others fail.
        reading.options.stops_at_array_faults = on_error != OnError::DeadLetter;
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
        let topic = topic.clone();
        let read = run_for(who, CpuWork::Unpack, work_bytes, move || {
            if let Some((schema, wire)) = schema
                && let Ok(message) = schema.message(choice.and_then(|choice| choice.message).as_deref())
            {
                reading.options.csv.schema = schema.csv_schema(message, wire);
            }
            let collector = Collector { door, common, encoding: encoding.shared(), trace, on_error, once, bytes_max };
            let mut values = ValuesBody { topic, bytes: body, held, reading, collector }.read()?;
            values.share = share;
            Ok(values)
        });
        read.await
    }
}

impl ValuesBody {
    fn read(mut self) -> Result<Values, Problem> {
        let hint = self.reading.hint(&self.bytes);
        let first = match self.reading.fault.take() {
            Some(fault) => Err(fault),
            None => self.first_portion().map_err(|problem| hint.into_iter().fold(problem, Problem::hint)),
        };
        let (mut values, others) = match first {
            Ok(first) => first,
            Err(problem) => return self.into_letter(problem),
        };
        self.collector.finish(&mut values);
        if let Some((reader, total)) = others {
            let left = total - values.count();
            let reader = reader.into();
            values.rest =
                Some(Box::new(LaterPortions { collector: self.collector, reader, total, left, _body: self.held }));
        }
        Ok(values)
    }

    /// The whole body as one unreadable value, unless its problem fails the request.
    fn into_letter(self, problem: Problem) -> Result<Values, Problem> {
        let is_above_limit = problem.code == ErrorCode::BodyTooLarge && compression_of(&self.bytes).is_some();
        if self.collector.on_error != OnError::DeadLetter || problem.retryable || is_above_limit {
            return Err(problem);
        }
        if self.bytes.trim_ascii().is_empty() {
            let mut values = Values::new(&self.held);
            values.notes.push(NO_VALUES.to_owned());
            return Ok(values);
        }
        let letter = Record { value: Some(self.bytes), ..self.collector.common.record.clone() };
        let mut values = Values::of_whole_body(letter, problem, self.held);
        self.collector.finish(&mut values);
        Ok(values)
    }

    fn first_portion(&mut self) -> Result<FirstPortion, Problem> {
        let payload = self.reading.payload(&self.bytes);
        self.reading.guess_format(&payload);
        let mut opened = self.open(&payload);
        if self.collector.on_error == OnError::DeadLetter
            && !opened.as_ref().is_ok_and(|(values, ..)| values.unreadable.records.is_empty())
            && self.reading.guess_again(&payload)
        {
            drop(opened);
            opened = self.open(&payload);
        }
        let (mut values, mut reader, end) = opened?;
        let mut total = values.count();
        let mut others = None;
        if end == PortionEnd::Full {
            total = self.count_all(values, &mut reader)?;
            let (again, rest, _) = self.open(&payload)?;
            others = (again.count() < total).then_some((rest, total));
            values = again;
        }
        if total == 0 && !self.may_be_empty(&payload) {
            return Err(Problem::new(ErrorCode::InvalidRecord, NO_VALUES));
        }
        // The other notes on JSON only confirm its form, which is no news to a program.
        values.notes = if self.reading.is_table() {
            reader.take_notes()
        } else {
            reader.key_note().map(str::to_owned).into_iter().collect()
        };
        values.notes.extend(self.record_list_note(&values));
        Ok((values, others))
    }

    /// The remedy if the body was meant for `…/records`. The sender of an inlet cannot choose another route.
    fn record_list_note(&self, values: &Values) -> Option<String> {
        if self.collector.door == Door::Inlet || !self.reading.takes_top_level_json() {
            return None;
        }
        let first = values.request.records.first()?.record.value.as_ref()?;
        is_record_list(first).then(|| {
            format!(
                "this route takes {{\"records\":[…]}} as a single value; POST /v1/topics/{}/records stores each of its \
                records, with its own key",
                self.topic
            )
        })
    }

    fn open(&self, payload: &Bytes) -> Result<(Values, Reader<'static>, PortionEnd), Problem> {
        let mut reader = self.reading.open(payload.clone()).map_err(|error| self.collector.problem(&error))?;
        let mut values = Values::new(&self.held);
        let end = self.collector.fill(&mut reader, &mut values)?;
        Ok((values, reader, end))
    }

    /// Reads all portions, and keeps none. A body that becomes one dead letter must have stored no value before.
    fn count_all(&self, mut portion: Values, reader: &mut Reader<'_>) -> Result<usize, Problem> {
        let size_bytes_max = self.collector.bytes_max.saturating_mul(PORTIONS_GROWTH_FACTOR_MAX);
        let mut count = 0;
        let mut size_bytes = 0;
        while portion.count() > 0 {
            count += portion.count();
            size_bytes += portion.held.bytes();
            if size_bytes > size_bytes_max {
                let detail = format!("the records of the body would have more than {size_bytes_max} bytes");
                return Err(Problem::new(ErrorCode::InvalidRecord, detail));
            }
            portion = Values::new(&self.held);
            self.collector.fill(reader, &mut portion)?;
        }
        Ok(count)
    }

    /// Whether a body without values is an empty batch. After `curl -d`, a whole table looks like a header.
    fn may_be_empty(&self, payload: &Bytes) -> bool {
        let has_lost_rows = self.reading.is_table() && self.reading.hint(payload).is_some();
        let accepts_batches =
            self.reading.options.values_pointer.is_some() || self.collector.on_error == OnError::DeadLetter;
        accepts_batches && !has_lost_rows && !payload.trim_ascii().is_empty()
    }
}

/// Whether a value is a valid body for `…/records`. Other values are recognized by their first bytes, without parsing.
fn is_record_list(value: &Bytes) -> bool {
    let fields = value.trim_ascii_start().strip_prefix(b"{").unwrap_or_default();
    fields.trim_ascii_start().starts_with(br#""records""#) && parse_records(value).is_ok()
}

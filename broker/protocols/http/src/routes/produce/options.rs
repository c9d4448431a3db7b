//! The options of a write besides its records: `acks`, the headers that store it once, at one offset, or in a
//! transaction, and the trace that it belongs to.
//!
//! An endpoint honours an option or rejects it by name. It reads its options as an [`Endpoint`], which lists the
//! headers that it honours. So a new header is rejected wherever it is not listed.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use levada_api::{AcksWord, ErrorCode, Problem};
use levada_engine::{Acks, Encoding, Idempotence, ProduceRecord, ProduceRequest, TransactionHandle};
use levada_model::limits::{IDEMPOTENCY_KEY_BYTES_MAX, JSON_INTEGER_MAX};
use levada_model::{Header, Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence};

use super::headers::header;
use crate::request::{NoParams, Params, digits, invalid_value, transaction_handle};
use crate::response::ProblemResponse;

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
const PRODUCER_SEQUENCE: HeaderName = HeaderName::from_static("producer-sequence");
const EXPECTED_OFFSET: HeaderName = HeaderName::from_static("expected-offset");
pub(super) const TRANSACTION: HeaderName = HeaderName::from_static("transaction");
const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";
/// The longest `tracestate` that is stored. W3C Trace Context §3.3.1.5 asks for at least so much.
const TRACESTATE_BYTES_MAX: usize = 512;

/// The headers of all options.
static OPTION_HEADERS: [HeaderName; 6] =
    [IDEMPOTENCY_KEY, TRANSACTION, PRODUCER_ID, PRODUCER_EPOCH, PRODUCER_SEQUENCE, EXPECTED_OFFSET];
/// Headers that count on all records of a request being stored.
pub(super) const OF_ALL_RECORDS: [HeaderName; 4] = [PRODUCER_ID, PRODUCER_EPOCH, PRODUCER_SEQUENCE, EXPECTED_OFFSET];

/// The kinds of endpoints that write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Endpoint {
    /// The body is one produce: JSON at `/records`, `/values`, `/raw` and REST Proxy v2.
    WholeBody,
    Ndjson,
    /// REST Proxy v3.
    ProxyStream,
    Batches,
    Execute,
    Sql,
    Inlet,
    /// The handshake of a WebSocket.
    Socket,
    /// A retry changes nothing, even without a key: a redrive, a reject, an acknowledgement or a commit.
    Repeatable,
}

/// The options of a request, as far as its endpoint honours them.
#[derive(Clone, Debug, Default)]
#[must_use]
pub(crate) struct WriteOptions {
    pub(crate) acks: Acks,
    /// A key has no digest before [`with_digest`](Self::with_digest).
    pub(crate) once: Idempotence,
    pub(crate) expected_offset: Option<Offset>,
    pub(crate) trace: Trace,
}

/// Like [`NoParams`], for an [`Endpoint::Repeatable`]: it also rejects the headers that such an endpoint cannot honour.
pub(crate) struct NoWriteOptions;

impl Endpoint {
    /// Rejects the options that this endpoint does not honour.
    pub(crate) fn check(self, headers: &HeaderMap) -> Result<(), Problem> {
        self.check_except(headers, |_| false)
    }

    /// Like [`check`](Self::check), but skips the headers that are data in this request, and not options.
    pub(crate) fn check_except(
        self,
        headers: &HeaderMap,
        is_data: impl Fn(&HeaderName) -> bool,
    ) -> Result<(), Problem> {
        let (honoured, rule): (&[HeaderName], _) = match self {
            Self::WholeBody => return Ok(()),
            Self::Ndjson => (&[TRANSACTION], "with NDJSON, since a stream is stored in many appends"),
            Self::ProxyStream => (&[IDEMPOTENCY_KEY, TRANSACTION], "here, since a stream is stored in many appends"),
            Self::Batches => {
                (&[TRANSACTION, EXPECTED_OFFSET], "with record batches, which contain producer id, epoch and sequence")
            }
            Self::Execute => (&[IDEMPOTENCY_KEY], "here, since this request is the whole transaction"),
            Self::Sql => (&[IDEMPOTENCY_KEY, TRANSACTION, EXPECTED_OFFSET], "with SQL, which names no partition"),
            Self::Inlet => (&[IDEMPOTENCY_KEY], "at an inlet; if it is data, name it in the inlet's keep_headers"),
            Self::Socket => {
                (&[], "in a handshake; a produce frame has idempotency_key, expected_offset and transaction")
            }
            Self::Repeatable => (&[IDEMPOTENCY_KEY], "here, since this request takes effect by itself and at once"),
        };
        let others = OPTION_HEADERS.iter().filter(|name| !honoured.contains(name) && !is_data(name));
        reject(headers, others, rule)
    }
}

impl WriteOptions {
    /// Reads the headers, and rejects those that the endpoint does not honour.
    pub(crate) fn read(endpoint: Endpoint, headers: &HeaderMap, acks: Acks) -> Result<Self, Problem> {
        // One pass over the names is faster than a search for each option, and most requests have no option.
        if !headers.keys().any(|name| OPTION_HEADERS.contains(name) || name.as_str() == TRACEPARENT) {
            return Ok(Self { acks, ..Self::default() });
        }
        endpoint.check(headers)?;
        let once = once(headers, acks)?;
        Ok(Self { acks, once, expected_offset: expected_offset(headers)?, trace: Trace::of(headers) })
    }

    /// Gives an idempotency key the digest by which it tells a retry from another request.
    pub(crate) fn with_digest(mut self, digest: impl FnOnce() -> [u8; 32]) -> Self {
        if let Idempotence::Key { body_digest, .. } = &mut self.once {
            *body_digest = digest();
        }
        self
    }

    pub(crate) fn transaction(&self) -> Option<TransactionHandle> {
        if let Idempotence::Transaction { transaction, .. } = self.once { Some(transaction) } else { None }
    }

    /// The request that stores these records with all options.
    pub(crate) fn into_request(
        self,
        mut records: Vec<ProduceRecord>,
        encoding: Option<Arc<Encoding>>,
    ) -> ProduceRequest {
        let Self { acks, once, expected_offset, trace } = self;
        records.iter_mut().for_each(|sent| trace.add_to(&mut sent.record));
        ProduceRequest { records, acks, once, expected_offset, encoding, ..ProduceRequest::default() }
    }
}

impl<S: Sync> FromRequestParts<S> for NoWriteOptions {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ProblemResponse> {
        NoParams::from_request_parts(parts, state).await?;
        Endpoint::Repeatable.check(&parts.headers)?;
        Ok(Self)
    }
}

/// Rejects the other parameters of a produce whose records name their partitions.
pub(super) fn finish_without_partition(params: Params) -> Result<(), Problem> {
    if params.has("partition") {
        return params.finish().map_err(|problem| problem.hint("each record has its own field partition"));
    }
    params.finish()
}

pub(super) fn partition(params: &mut Params) -> Result<Option<PartitionIndex>, Problem> {
    params.value("partition", |text| {
        digits(text).map(PartitionIndex).ok_or_else(|| format!("an integer from 0 to {}", u32::MAX))
    })
}

pub(super) fn acks(params: &mut Params) -> Result<Acks, Problem> {
    Ok(engine_acks(params.value("acks", AcksWord::read)?.unwrap_or_default()))
}

/// Reads `acks` from a query that is not the broker's, and may have any form. An unknown value is the sender's data.
pub(crate) fn acks_in_foreign_query(query: &str) -> Acks {
    let word = query.split('&').find_map(|pair| AcksWord::read(pair.strip_prefix("acks=")?).ok());
    engine_acks(word.unwrap_or_default())
}

/// Reads `acks` from a query of REST Proxy, which also accepts Kafka's numbers. Kafka's `-1` is the default, `all`.
pub(crate) fn acks_in_proxy_query(query: &str) -> Acks {
    match query.split('&').find_map(|pair| pair.strip_prefix("acks=")) {
        Some("1") => Acks::Leader,
        Some("0") => Acks::None,
        _ => acks_in_foreign_query(query),
    }
}

/// The engine's value for `acks`.
pub(crate) fn engine_acks(acks: AcksWord) -> Acks {
    match acks {
        AcksWord::All => Acks::All,
        AcksWord::Leader => Acks::Leader,
        AcksWord::None => Acks::None,
    }
}

/// Rejects those of `names` that the request has; `rule` says why.
pub(super) fn reject<'n>(
    headers: &HeaderMap,
    names: impl IntoIterator<Item = &'n HeaderName>,
    rule: &str,
) -> Result<(), Problem> {
    match names.into_iter().find(|name| headers.contains_key(*name)) {
        Some(name) => Err(invalid(format!("the header {name} is not accepted {rule}"))),
        None => Ok(()),
    }
}

/// Reads `Idempotency-Key`, `Transaction` and the three `Producer-` headers.
fn once(headers: &HeaderMap, acks: Acks) -> Result<Idempotence, Problem> {
    let transaction = transaction(headers, acks)?;
    let key = key(headers)?;
    let id = number(headers, &PRODUCER_ID, JSON_INTEGER_MAX.cast_signed())?;
    let epoch = number(headers, &PRODUCER_EPOCH, i16::MAX)?;
    let sequence = number(headers, &PRODUCER_SEQUENCE, i32::MAX)?;
    if let Some(transaction) = transaction {
        if key.is_some() {
            return Err(invalid(
                "Transaction and Idempotency-Key exclude each other: send no key, and if the write fails, abort the \
                 transaction and repeat it",
            ));
        }
        check_producer(transaction, id, epoch)?;
        return Ok(Idempotence::Transaction { transaction, sequence: sequence.map(Sequence) });
    }
    match (key, id, epoch, sequence) {
        (None, None, None, None) => Ok(Idempotence::No),
        (Some(key), None, None, None) => Ok(Idempotence::Key { key: key.to_owned(), body_digest: [0; 32] }),
        (None, Some(id), Some(epoch), Some(sequence)) => {
            let id = ProducerId(id);
            let epoch = ProducerEpoch(epoch);
            let sequence = Sequence(sequence);
            Ok(Idempotence::Producer { id, epoch, sequence })
        }
        (None, ..) => Err(invalid("Producer-Id, Producer-Epoch and Producer-Sequence need each other")),
        (Some(_), ..) => Err(invalid("Idempotency-Key and the Producer- headers exclude each other")),
    }
}

/// Reads `Idempotency-Key`.
fn key(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let key = text(headers, &IDEMPOTENCY_KEY)?;
    match key {
        Some(key) if key.is_empty() || key.len() > IDEMPOTENCY_KEY_BYTES_MAX => Err(invalid(format!(
            "invalid Idempotency-Key of {} bytes: expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes of visible ASCII",
            key.len()
        ))),
        key => Ok(key),
    }
}

fn transaction(headers: &HeaderMap, acks: Acks) -> Result<Option<TransactionHandle>, Problem> {
    let transaction = text(headers, &TRANSACTION)?.map(transaction_handle).transpose()?;
    if transaction.is_some() && acks != Acks::All {
        // Otherwise the transaction could be committed without records that were lost unnoticed.
        return Err(invalid("a produce with the header Transaction needs acks=all, which is the default"));
    }
    Ok(transaction)
}

/// Checks that the producer headers, as far as they are present, name the producer of the transaction.
fn check_producer(transaction: TransactionHandle, id: Option<i64>, epoch: Option<i16>) -> Result<(), Problem> {
    let is_other = id.is_some_and(|id| id != transaction.producer_id.0)
        || epoch.is_some_and(|epoch| epoch != transaction.producer_epoch.0);
    if is_other {
        return Err(invalid(format!(
            "Producer-Id and Producer-Epoch do not match Transaction {transaction}: expected {} and {}, or neither header",
            transaction.producer_id, transaction.producer_epoch
        )));
    }
    Ok(())
}

fn expected_offset(headers: &HeaderMap) -> Result<Option<Offset>, Problem> {
    Ok(number(headers, &EXPECTED_OFFSET, JSON_INTEGER_MAX)?.map(Offset))
}

/// The only value of a header, as visible ASCII text.
fn text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Result<Option<&'h str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(invalid(format!("the header {name} is there twice")));
    }
    let text = value.to_str().map_err(|_| invalid(format!("the header {name} is not visible ASCII text")))?;
    Ok(Some(text.trim()))
}

/// A header of plain digits from 0 to `max`.
fn number<T>(headers: &HeaderMap, name: &HeaderName, max: T) -> Result<Option<T>, Problem>
where
    T: Copy + PartialOrd + std::str::FromStr + std::fmt::Display,
{
    let Some(text) = text(headers, name)? else { return Ok(None) };
    let number = digits(text).filter(|n| *n <= max);
    number.map(Some).ok_or_else(|| invalid_value(name.as_str(), format_args!("an integer from 0 to {max}"), text))
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::InvalidParameter, detail)
}

/// The trace of a request (`traceparent` and `tracestate`, W3C Trace Context), if it has one. It is stored as headers
/// of its records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trace(Vec<Header>);

impl Trace {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let Some(parent) = headers.get(TRACEPARENT) else { return Self::default() };
        let mut trace = vec![header(TRACEPARENT.to_owned(), parent.as_bytes())];
        let lines: Vec<&[u8]> = headers.get_all(TRACESTATE).iter().map(HeaderValue::as_bytes).collect();
        let mut state = lines.join(&b',');
        if let Some(start) = state.get(..=TRACESTATE_BYTES_MAX) {
            // Only whole entries are removed.
            state.truncate(memchr::memrchr(b',', start).unwrap_or(0));
        }
        if !state.is_empty() {
            trace.push(header(TRACESTATE.to_owned(), &state));
        }
        Self(trace)
    }

    /// The most bytes that it adds to a record.
    pub(super) fn size_bytes(&self) -> usize {
        self.0.iter().map(|header| header.name.len() + header.value.as_ref().map_or(0, Bytes::len)).sum()
    }

    /// Adds the headers that the record lacks, unless the record belongs to another trace.
    pub(crate) fn add_to(&self, record: &mut Record) {
        for header in &self.0 {
            match record.headers.iter().find(|own| own.name == header.name) {
                Some(own) if own != header => return,
                Some(_) => {}
                None => record.headers.push(header.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(list: &[(HeaderName, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in list {
            headers.append(name, HeaderValue::from_str(value).expect("a header"));
        }
        headers
    }

    fn once_of(list: &[(HeaderName, &str)]) -> Idempotence {
        once(&headers(list), Acks::All).expect("well-formed")
    }

    #[test]
    fn the_producer_headers_need_each_other() {
        let all = [(PRODUCER_ID, "7"), (PRODUCER_EPOCH, "0"), (PRODUCER_SEQUENCE, "2147483647")];
        let expected =
            Idempotence::Producer { id: ProducerId(7), epoch: ProducerEpoch(0), sequence: Sequence(i32::MAX) };
        assert_eq!(once_of(&all), expected);
        for missing in 0..3 {
            let some: Vec<_> = (0..3).filter(|at| *at != missing).map(|at| all[at].clone()).collect();
            assert_eq!(once(&headers(&some), Acks::All).expect_err("one is missing").status, 400);
        }
    }

    #[test]
    fn invalid_headers_are_rejected_by_name() {
        for (name, bad) in [
            (PRODUCER_ID, "-1"),
            (PRODUCER_EPOCH, "32768"),
            (PRODUCER_SEQUENCE, "2147483648"),
            (PRODUCER_SEQUENCE, "+1"),
            (PRODUCER_ID, ""),
            (IDEMPOTENCY_KEY, ""),
            (IDEMPOTENCY_KEY, &"k".repeat(256)),
        ] {
            let problem = once(&headers(&[(name.clone(), bad)]), Acks::All).expect_err(name.as_str());
            assert_eq!(problem.status, 400, "{name}: {bad}");
            assert!(problem.detail.to_lowercase().contains(name.as_str()), "{}", problem.detail);
        }
        assert!(expected_offset(&headers(&[(EXPECTED_OFFSET, "9007199254740992")])).is_err());
        assert!(once(&headers(&[(IDEMPOTENCY_KEY, "a"), (IDEMPOTENCY_KEY, "b")]), Acks::All).is_err());
        assert!(once(&headers(&[(IDEMPOTENCY_KEY, "a"), (PRODUCER_ID, "1")]), Acks::All).is_err());
    }

    #[test]
    fn a_transaction_needs_no_other_header_and_accepts_those_that_match() {
        let transaction: TransactionHandle = "3-7-2".parse().expect("a transaction");
        for (more, sequence) in [
            (&[][..], None),
            (&[(PRODUCER_SEQUENCE, "5")], Some(Sequence(5))),
            (&[(PRODUCER_ID, "7")], None),
            (&[(PRODUCER_ID, "7"), (PRODUCER_EPOCH, "2"), (PRODUCER_SEQUENCE, "0")], Some(Sequence(0))),
        ] {
            let all = [&[(TRANSACTION, "3-7-2")], more].concat();
            assert_eq!(once_of(&all), Idempotence::Transaction { transaction, sequence }, "{more:?}");
        }
    }

    #[test]
    fn a_transaction_with_headers_that_do_not_match_is_rejected() {
        for more in [(PRODUCER_ID, "8"), (PRODUCER_EPOCH, "1"), (IDEMPOTENCY_KEY, "a"), (TRANSACTION, "3-7-2")] {
            let problem =
                once(&headers(&[(TRANSACTION, "3-7-2"), more.clone()]), Acks::All).expect_err("one of the two");
            assert_eq!(problem.code, ErrorCode::InvalidParameter, "{more:?}");
        }
        for acks in [Acks::Leader, Acks::None] {
            assert!(once(&headers(&[(TRANSACTION, "3-7-2")]), acks).is_err());
        }
        for other in ["", "x", "3-7", "3-7-2-1", "03-7-2", &"9".repeat(5_000)] {
            let problem = once(&headers(&[(TRANSACTION, other)]), Acks::All).expect_err("it does not exist");
            assert_eq!(problem.code, ErrorCode::TransactionNotFound, "{other}");
            assert!(problem.detail.len() < 300, "{}", problem.detail);
        }
    }
}

//! Requests that store records: as JSON, as a stream of lines, as a raw body, and as record batches. The
//! [`Producer`](crate::Producer) batches and retries; here a call is one request.

use std::borrow::Borrow;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use levada_api::{AcksWord, LineAnswer, Placed, Placement, ProduceAnswer, RawAnswer, media};
use levada_model::{RecordPart, SchemaChoice};
use reqwest::header::{CONTENT_TYPE, HeaderName};
use reqwest::{Body, Method, RequestBuilder};
use serde::Serialize;
use tokio::time::Instant;

use crate::lines::Lines;
use crate::retry::Backoff;
use crate::{Client, ClientError, NewRecord};

/// Options of [`Client::produce_raw`].
#[derive(Clone, Debug, Default)]
pub struct RawOptions {
    /// The record's key.
    pub key: Option<String>,
    /// The partition; without one the partitioner chooses.
    pub partition: Option<u32>,
    /// The record's timestamp in milliseconds since 1970.
    pub timestamp: Option<i64>,
    /// The body's media type, stored as the record header `content-type`.
    pub content_type: Option<String>,
    /// Headers of the record, each sent as `Record-Header-NAME`.
    pub headers: Vec<(String, String)>,
    /// A repeated request with the same key is stored once.
    pub idempotency_key: Option<String>,
}

/// The header of a response that repeats the response to an earlier request with the same idempotency key.
pub(crate) const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

#[derive(Serialize)]
struct ProduceRequest<'a, R> {
    records: &'a [R],
}

impl Client {
    /// A client whose produces of JSON have this part of each record encoded by the server.
    #[must_use]
    pub fn with_schema(&self, part: RecordPart, choice: &SchemaChoice) -> Self {
        let schema = choice.id.map_or_else(|| "latest".to_owned(), |id| id.to_string());
        let mut parameters = self.encoding.to_vec();
        parameters.push((format!("{part}_schema"), schema));
        parameters.extend(choice.message.clone().map(|message| (format!("{part}_message"), message)));
        let mut client = self.clone();
        client.encoding = parameters.into();
        client
    }

    /// Stores records with one JSON request.
    ///
    /// # Errors
    /// See [`ClientError`]. If one record is wrong, none is stored. If only some partitions store their records, the
    /// error has the effect `partial` and the result of each record.
    pub async fn produce(
        &self,
        topic: &str,
        records: &[NewRecord],
        acks: AcksWord,
    ) -> Result<ProduceAnswer, ClientError> {
        self.produce_with_key(topic, records, acks, None).await
    }

    /// Stores records with an `Idempotency-Key`. A repeated request is stored once, and its response is a `duplicate`.
    ///
    /// # Errors
    /// As [`produce`](Self::produce).
    pub async fn produce_with_key<R: Borrow<NewRecord> + Serialize>(
        &self,
        topic: &str,
        records: &[R],
        acks: AcksWord,
        idempotency_key: Option<&str>,
    ) -> Result<ProduceAnswer, ClientError> {
        let request = with_key(self.json_request(topic, records, acks)?, idempotency_key);
        self.send_records(request, records.len()).await
    }

    /// Stores records in a transaction. With a `sequence`, a repeated request is stored once. The sequence is the
    /// number of the first record, counted from 0 in each partition. All records must name the same partition.
    ///
    /// # Errors
    /// As [`produce`](Self::produce); `transaction-ended` if the transaction was committed or aborted.
    pub async fn produce_in(
        &self,
        topic: &str,
        records: &[NewRecord],
        transaction: &str,
        sequence: Option<i32>,
    ) -> Result<ProduceAnswer, ClientError> {
        let request = self.json_request(topic, records, AcksWord::All)?.header("Transaction", transaction);
        let request = match sequence {
            Some(sequence) => request.header("Producer-Sequence", sequence),
            None => request,
        };
        self.send_records(request, records.len()).await
    }

    fn json_request<R: Serialize>(
        &self,
        topic: &str,
        records: &[R],
        acks: AcksWord,
    ) -> Result<RequestBuilder, ClientError> {
        let body = serde_json::to_vec(&ProduceRequest { records })?;
        Ok(self.records_request(topic, acks)?.query(&*self.encoding).header(CONTENT_TYPE, media::JSON).body(body))
    }

    /// Sends a request that stores `count` records.
    async fn send_records(&self, request: RequestBuilder, count: usize) -> Result<ProduceAnswer, ClientError> {
        let reply = self.send_for_reply(request).await?;
        let produced: ProduceAnswer = self.parse(&reply)?;
        let duplicate = produced.duplicate || reply.headers.contains_key(IDEMPOTENT_REPLAYED);
        self.with_count(ProduceAnswer { duplicate, ..produced }, count)
    }

    /// Checks that a response has the results of `count` records.
    fn with_count(&self, produced: ProduceAnswer, count: usize) -> Result<ProduceAnswer, ClientError> {
        if produced.records.len() != count {
            let detail = format!("{} results for {count} records", produced.records.len());
            return Err(self.unexpected(200, detail));
        }
        Ok(produced)
    }

    /// Stores records, and retries with the same key for at most `retry_for`. Only the response to the first attempt
    /// can be a `duplicate`: a retry may repeat the response to an earlier attempt, which was lost.
    ///
    /// # Errors
    /// The error of the last attempt, if no record is stored. Otherwise the response has the result of each record,
    /// **including those that have failed**.
    pub async fn produce_with_retries<R: Borrow<NewRecord> + Serialize>(
        &self,
        topic: &str,
        records: &[R],
        acks: AcksWord,
        idempotency_key: &str,
        retry_for: Duration,
    ) -> Result<ProduceAnswer, ClientError> {
        let deadline = Instant::now() + retry_for;
        let mut backoff = Backoff::default();
        let mut is_first = true;
        loop {
            let mut result = match self.produce_with_key(topic, records, acks, Some(idempotency_key)).await {
                Err(ClientError::Refused { problem, .. }) if !problem.members.records.is_empty() => {
                    let results =
                        ProduceAnswer { records: problem.members.records, duplicate: false, notes: Vec::new() };
                    self.with_count(results, records.len())
                }
                result => result,
            };
            if let Ok(produced) = &mut result {
                produced.duplicate &= is_first;
            }
            is_first = false;
            let (is_retryable, retry_after) = match &result {
                Ok(produced) => (produced.records.iter().any(is_retryable), None),
                Err(error) => (error.is_retryable(), error.retry_after()),
            };
            let pause = backoff.next_pause(retry_after);
            if !is_retryable || Instant::now() + pause > deadline {
                return result;
            }
            tokio::time::sleep_until(Instant::now() + pause).await;
        }
    }

    /// Stores record batches (v2) in one partition. The server does not change their records.
    pub async fn produce_batches(
        &self,
        topic: &str,
        partition: u32,
        batches: Bytes,
        acks: AcksWord,
    ) -> Result<ProduceAnswer, ClientError> {
        let request = self.records_request(topic, acks)?.query(&[("partition", partition)]);
        self.send_for_json(request.header(CONTENT_TYPE, media::RECORD_BATCH).body(batches)).await
    }

    /// Stores one record whose value is `body`.
    pub async fn produce_raw(
        &self,
        topic: &str,
        body: impl Into<Body>,
        options: &RawOptions,
    ) -> Result<Placed, ClientError> {
        let mut request = self
            .request(Method::POST, &["v1", "topics", topic, "raw"])?
            .query(&[("key", &options.key)])
            .query(&[("partition", options.partition)])
            .query(&[("timestamp", options.timestamp)])
            .body(body);
        // As bytes, because a header value made from a string must be ASCII.
        if let Some(content_type) = &options.content_type {
            request = request.header(CONTENT_TYPE, content_type.as_bytes());
        }
        for (name, value) in &options.headers {
            request = request.header(format!("Record-Header-{name}"), value.as_bytes());
        }
        let request = with_key(request, options.idempotency_key.as_deref());
        Ok(self.send_for_json::<RawAnswer>(request).await?.into())
    }

    /// Sends a stream of records, of any length, in one request. Returns a stream with the result of each record; one
    /// wrong record does not affect the others. The server has read all records only if the last result is
    /// [`LineAnswer::Done`] with `done`.
    ///
    /// # Errors
    /// If the server rejects the request. Later errors are in the returned stream.
    pub async fn produce_stream<S: Stream<Item = NewRecord> + Send + 'static>(
        &self,
        topic: &str,
        records: S,
        acks: AcksWord,
    ) -> Result<impl Stream<Item = Result<LineAnswer, ClientError>> + Unpin + use<S>, ClientError> {
        let lines = records.map(|record| record.to_line());
        let request = self.records_request(topic, acks)?.query(&*self.encoding).header(CONTENT_TYPE, media::NDJSON);
        let response = self.send(request.body(Body::wrap_stream(lines))).await?;
        Ok(Lines::new(response).into_values(self.clone(), |line| serde_json::from_slice(line)))
    }

    fn records_request(&self, topic: &str, acks: AcksWord) -> Result<RequestBuilder, ClientError> {
        let request = self.request(Method::POST, &["v1", "topics", topic, "records"])?;
        Ok(if acks == AcksWord::All { request } else { request.query(&[("acks", acks)]) })
    }
}

fn is_retryable(placement: &Placement) -> bool {
    matches!(placement, Placement::Failed { problem } if problem.retryable)
}

pub(crate) fn with_key(request: RequestBuilder, key: Option<&str>) -> RequestBuilder {
    const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
    match key {
        Some(key) => request.header(IDEMPOTENCY_KEY, key.as_bytes()),
        None => request,
    }
}

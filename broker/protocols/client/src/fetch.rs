//! Requests that read records: of one partition, of a whole topic with a cursor, or a single one by its offset or key.
//! And offsets by time.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures_util::Stream;
use levada_api::{Offsets, PartitionOffset, media};
use levada_boxed::boxed;
use levada_model::json::trees;
use reqwest::header::ACCEPT;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;

use crate::lines::Lines;
use crate::{Client, ClientError, Record};

/// Which records of a partition to read. The server has a default for each field.
#[derive(Clone, Debug, Default)]
pub struct FetchQuery {
    /// A number, `earliest`, `latest`, `time:MS` or `tail:N`.
    pub offset: Option<String>,
    /// The maximum number of records to return.
    pub max_records: Option<u64>,
    /// The maximum number of bytes to return. The first record is returned even if it is larger.
    pub max_bytes: Option<u64>,
    /// How long the server waits for a record, in milliseconds.
    pub wait_ms: Option<u64>,
    /// Whether to return records of open and aborted transactions too.
    pub read_uncommitted: bool,
}

impl FetchQuery {
    /// The records from this offset on.
    #[must_use]
    pub fn from_offset(offset: impl ToString) -> Self {
        Self { offset: Some(offset.to_string()), ..Self::default() }
    }

    fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        let limits = [("max_records", self.max_records), ("max_bytes", self.max_bytes), ("wait_ms", self.wait_ms)];
        let isolation = self.read_uncommitted.then_some("read_uncommitted");
        request.query(&[("offset", &self.offset)]).query(&limits).query(&[("isolation", isolation)])
    }
}

/// Records of one partition.
#[derive(Clone, Debug, Deserialize)]
pub struct FetchedPartition {
    /// The records in the order of their offsets.
    pub records: Vec<Record>,
    /// Offsets whose records were lost, as the server's JSON.
    #[serde(default, deserialize_with = "trees")]
    pub gaps: Vec<serde_json::Value>,
    /// The offset to read next.
    pub next_offset: u64,
    /// The high watermark: the end for readers of `read_uncommitted`.
    pub high_watermark: u64,
    /// The last stable offset: the end for readers of `read_committed`.
    pub last_stable_offset: u64,
    /// The first offset of the partition.
    pub log_start_offset: u64,
}

/// Records of a whole topic.
#[derive(Clone, Debug, Deserialize)]
pub struct FetchedTopic {
    /// The records. Those of one partition are in order.
    pub records: Vec<Record>,
    /// Offsets whose records were lost, as the server's JSON.
    #[serde(default, deserialize_with = "trees")]
    pub gaps: Vec<serde_json::Value>,
    /// The cursor to read on from, for all partitions.
    pub cursor: String,
}

impl Client {
    /// A client whose reads of topics and partitions return only what this module passes. The module is `NAME` or
    /// `NAME@VERSION`, and its config is JSON. Single records and the reads of groups are not filtered.
    #[must_use]
    pub fn with_filter(&self, module: &str, config: &str) -> Self {
        let mut client = self.clone();
        client.filter = [("filter", format!("module:{module}")), ("filter_config", config.to_owned())].into();
        client
    }

    /// Reads one partition.
    #[boxed]
    pub async fn fetch(
        &self,
        topic: &str,
        partition: u32,
        query: &FetchQuery,
    ) -> Result<FetchedPartition, ClientError> {
        self.send_for_json(query.add_to(self.partition_request(topic, partition)?)).await
    }

    /// Reads the stored batches of one partition, beginning with the batch that has the offset.
    pub async fn fetch_batches(&self, topic: &str, partition: u32, query: &FetchQuery) -> Result<Bytes, ClientError> {
        let request = query.add_to(self.partition_request(topic, partition)?).header(ACCEPT, media::RECORD_BATCH);
        Ok(self.send_for_reply(request).await?.body)
    }

    /// Reads one partition as a stream of records.
    ///
    /// # Errors
    /// If the server rejects the request. Later errors are in the returned stream.
    pub async fn fetch_stream(
        &self,
        topic: &str,
        partition: u32,
        query: &FetchQuery,
    ) -> Result<impl Stream<Item = Result<Record, ClientError>> + Unpin + use<>, ClientError> {
        let request = query.add_to(self.partition_request(topic, partition)?).header(ACCEPT, media::NDJSON);
        let response = self.send(request).await?;
        Ok(Lines::new(response).into_values(self.clone(), |line| serde_json::from_slice(line)))
    }

    /// Reads all partitions of a topic; `from` is `earliest`, `latest`, `time:MS`, `tail:N` or a cursor.
    #[boxed]
    pub async fn fetch_topic(
        &self,
        topic: &str,
        from: &str,
        max_records: Option<u64>,
        wait_ms: u64,
    ) -> Result<FetchedTopic, ClientError> {
        let limits = [("max_records", max_records), ("wait_ms", (wait_ms > 0).then_some(wait_ms))];
        self.send_for_json(self.topic_request(topic)?.query(&[("from", from)]).query(&limits)).await
    }

    /// Reads one record.
    ///
    /// # Errors
    /// See [`ClientError`]; `no-record` if the offset has no record.
    pub async fn record(&self, topic: &str, partition: u32, offset: u64) -> Result<Record, ClientError> {
        self.send_for_json(self.record_request(topic, partition, offset)?).await
    }

    /// Reads the bytes of one record's value.
    ///
    /// # Errors
    /// As [`record`](Self::record).
    pub async fn record_value(&self, topic: &str, partition: u32, offset: u64) -> Result<Bytes, ClientError> {
        let request = self.record_request(topic, partition, offset)?.query(&[("raw", "")]);
        Ok(self.send_for_reply(request).await?.body)
    }

    /// Reads the last committed record with this key. The server first waits for the processors that write the topic,
    /// at most `wait_ms`.
    ///
    /// # Errors
    /// See [`ClientError`]; `no-record` if the key is missing or deleted.
    pub async fn lookup(&self, topic: &str, key: &[u8], wait_ms: u64) -> Result<Record, ClientError> {
        Ok(self.lookup_with_omissions(topic, key, wait_ms).await?.0)
    }

    /// Like [`lookup`](Self::lookup), but also returns a description of the missing records if the topic is a result
    /// that lacks some.
    ///
    /// # Errors
    /// As for [`lookup`](Self::lookup).
    pub async fn lookup_with_omissions(
        &self,
        topic: &str,
        key: &[u8],
        wait_ms: u64,
    ) -> Result<(Record, Option<String>), ClientError> {
        let query = [("key_base64", BASE64.encode(key)), ("wait_ms", wait_ms.to_string())];
        let request = self.request(Method::GET, &["v1", "topics", topic, "lookup"])?.query(&query);
        let reply = self.send_for_reply(request).await?;
        let omissions = reply.headers.get("levada-omissions").and_then(|header| header.to_str().ok());
        Ok((self.parse(&reply)?, omissions.map(str::to_owned)))
    }

    /// The first offset of each partition with a timestamp of at least `time` (milliseconds since 1970).
    pub async fn offsets_at(&self, topic: &str, time: i64) -> Result<Vec<PartitionOffset>, ClientError> {
        let request = self.request(Method::GET, &["v1", "topics", topic, "offsets"])?.query(&[("time", time)]);
        Ok(self.send_for_json::<Offsets>(request).await?.offsets)
    }

    pub(crate) fn topic_request(&self, topic: &str) -> Result<RequestBuilder, ClientError> {
        Ok(self.request(Method::GET, &["v1", "topics", topic, "records"])?.query(&*self.filter))
    }

    fn partition_request(&self, topic: &str, partition: u32) -> Result<RequestBuilder, ClientError> {
        let partition = partition.to_string();
        Ok(self
            .request(Method::GET, &["v1", "topics", topic, "partitions", &partition, "records"])?
            .query(&*self.filter))
    }

    fn record_request(&self, topic: &str, partition: u32, offset: u64) -> Result<RequestBuilder, ClientError> {
        let partition = partition.to_string();
        let offset = offset.to_string();
        self.request(Method::GET, &["v1", "topics", topic, "partitions", &partition, "records", &offset])
    }
}

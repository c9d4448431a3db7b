//! Requests about topics: create, list, describe, alter, delete, truncate, compact, redrive.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::{
    AlterTopic, CompactedTopic, CreateTopic, Redrive, RedriveReport, Topic, TopicList, TopicSettingList,
    TruncateBefore, TruncateTopic, TruncatedTopic,
};
use reqwest::header::{ETAG, IF_MATCH};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::retry::retry;
use crate::{Client, ClientError};

impl Client {
    /// Creates a topic.
    ///
    /// # Errors
    /// See [`ClientError`]; `topic-exists` if the name is in use.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        config: BTreeMap<String, Value>,
    ) -> Result<Topic, ClientError> {
        let body = CreateTopic { name: name.to_owned(), partitions, config };
        self.send_for_json(self.request(Method::POST, &["v1", "topics"])?.json(&body)).await
    }

    /// All topics in the order of their names.
    pub async fn topics(&self) -> Result<Vec<Topic>, ClientError> {
        self.pages(&["v1", "topics"], |page: TopicList| (page.topics, page.next_cursor)).await
    }

    /// The settings that topics have, with the broker's defaults.
    pub async fn topic_settings(&self) -> Result<TopicSettingList, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "topic-settings"])?).await
    }

    /// Describes a topic.
    pub async fn topic(&self, name: &str) -> Result<Topic, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "topics", name])?).await
    }

    /// One topic with its ETag, for [`alter_topic`](Self::alter_topic).
    pub async fn topic_with_etag(&self, name: &str) -> Result<(Topic, String), ClientError> {
        let reply = self.send_for_reply(self.request(Method::GET, &["v1", "topics", name])?).await?;
        let etag = reply.headers.get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default().to_owned();
        Ok((self.parse(&reply)?, etag))
    }

    /// Changes a topic. With an ETag it fails if the topic has changed since that ETag.
    pub async fn alter_topic(
        &self,
        name: &str,
        change: &AlterTopic,
        if_match: Option<&str>,
    ) -> Result<Topic, ClientError> {
        let mut request = self.request(Method::PATCH, &["v1", "topics", name])?.json(change);
        if let Some(etag) = if_match {
            request = request.header(IF_MATCH, etag);
        }
        self.send_for_json(request).await
    }

    /// Deletes a topic with all its records.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", "topics", name])?).await.map(drop)
    }

    /// Compacts a topic now, and waits for it at most 30 s. Returns the compacted partitions, and whether these are
    /// all; if not, the server continues. With `accept_loss` damaged records are removed; without it they make the
    /// compaction fail.
    ///
    /// # Errors
    /// See [`ClientError`]; `not-compacted` if the topic's `cleanup.policy` is not `compact`, `damaged-records` if
    /// records are damaged.
    pub async fn compact_topic(&self, name: &str, accept_loss: bool) -> Result<(CompactedTopic, bool), ClientError> {
        let request = self.request(Method::POST, &["v1", "topics", name, "compact"])?;
        let request = if accept_loss { request.query(&[("accept_loss", "true")]) } else { request };
        let reply = self.send_for_reply(request).await?;
        let is_done = reply.status != StatusCode::ACCEPTED;
        Ok((self.parse(&reply)?, is_done))
    }

    /// Sends dead letters of a topic back. The request is safe to repeat, and is retried for at most `retry_for`.
    pub async fn redrive(
        &self,
        name: &str,
        redrive: &Redrive,
        retry_for: Duration,
    ) -> Result<RedriveReport, ClientError> {
        retry(retry_for, || async {
            let request = self.request(Method::POST, &["v1", "topics", name, "redrive"])?;
            self.send_for_json(request.json(redrive)).await
        })
        .await
    }

    /// Accepts that the result in a topic counts redriven records twice.
    pub async fn accept_repeats(&self, name: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::POST, &["v1", "topics", name, "accept-repeats"])?).await.map(drop)
    }

    /// Removes the records before the given offsets.
    pub async fn truncate_topic(
        &self,
        name: &str,
        offsets: Vec<TruncateBefore>,
    ) -> Result<TruncatedTopic, ClientError> {
        let request = self.request(Method::POST, &["v1", "topics", name, "truncate"])?;
        self.send_for_json(request.json(&TruncateTopic { offsets })).await
    }
}

//! Follows a topic live (server-sent events). After a lost connection it connects again and continues at the same
//! position.

use std::collections::VecDeque;

use levada_api::{Problem, media};
use levada_boxed::boxed;
use reqwest::Response;
use reqwest::header::{ACCEPT, HeaderName};
use tokio::time::Instant;

use crate::retry::Backoff;
use crate::sse::{SseEvent, SseParser};
use crate::{Client, ClientError, Record};

/// An event of a followed topic.
#[derive(Clone, Debug)]
pub enum FollowEvent {
    /// A record.
    Record(Box<Record>),
    /// There is no new record, and the server is alive.
    Heartbeat,
    /// Offsets whose records were lost, as the server's JSON.
    Gap(String),
}

/// Reads a topic live.
#[derive(Debug)]
pub struct Follow {
    client: Client,
    topic: String,
    from: String,
    cursor: Option<String>,
    events: VecDeque<SseEvent>,
    connection: Option<(Response, SseParser)>,
    backoff: Backoff,
    /// Whether the server has accepted the request once. Then lost connections are retried.
    was_connected: bool,
}

impl Client {
    /// Follows a topic from `earliest`, `latest`, `time:MS`, `tail:N` or a cursor. The first [`next`](Follow::next)
    /// connects.
    #[must_use]
    pub fn follow(&self, topic: &str, from: &str) -> Follow {
        Follow {
            client: self.clone(),
            topic: topic.to_owned(),
            from: from.to_owned(),
            cursor: None,
            events: VecDeque::new(),
            connection: None,
            backoff: Backoff::default(),
            was_connected: false,
        }
    }
}

impl Follow {
    /// The position after the last returned event, at first the one where the server began. To continue there, pass it
    /// to [`Client::follow`]. None before the first response.
    #[must_use]
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// Waits for the next event. A lost connection is retried without limit; no record is repeated or left out.
    ///
    /// # Errors
    /// If the first connection fails, or the server reports an error that is not retryable (e.g. the topic was
    /// deleted).
    #[boxed]
    pub async fn next(&mut self) -> Result<FollowEvent, ClientError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                match self.convert(event) {
                    Ok(Some(event)) => return Ok(event),
                    Ok(None) => {}
                    Err(error) if error.is_retryable() => self.disconnect(&error).await,
                    Err(error) => return Err(error),
                }
            } else if let Some((response, parser)) = &mut self.connection {
                match response.chunk().await {
                    Ok(Some(bytes)) => self.events.extend(parser.push(&bytes)),
                    Ok(None) => self.disconnect(&self.client.broken("the stream ended")).await,
                    Err(error) => self.disconnect(&self.client.failure(error)).await,
                }
            } else {
                match self.connect().await {
                    Ok(connection) => self.connection = Some(connection),
                    Err(error) if self.was_connected && error.is_retryable() => self.disconnect(&error).await,
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// Closes the connection, and waits before the next attempt.
    async fn disconnect(&mut self, error: &ClientError) {
        self.connection = None;
        self.events.clear();
        let pause = self.backoff.next_pause(error.retry_after());
        tokio::time::sleep_until(Instant::now() + pause).await;
    }

    async fn connect(&mut self) -> Result<(Response, SseParser), ClientError> {
        const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
        let request = self.client.topic_request(&self.topic)?;
        let request = request.header(ACCEPT, media::EVENT_STREAM);
        let request = match &self.cursor {
            Some(cursor) => request.header(LAST_EVENT_ID, cursor),
            None => request.query(&[("from", &self.from)]),
        };
        let response = self.client.send(request).await?;
        self.was_connected = true;
        Ok((response, SseParser::default()))
    }

    /// Converts an event of the stream. None if it only has a cursor.
    fn convert(&mut self, event: SseEvent) -> Result<Option<FollowEvent>, ClientError> {
        // The first event has only the cursor at which the server began. After a lost connection, `latest`, `tail:N`
        // and `time:MS` would be other positions.
        let Some(data) = event.data else {
            self.set_cursor(event.id);
            return Ok(None);
        };
        let converted = match event.name.as_str() {
            // Records are events without a name.
            "message" => Some(FollowEvent::Record(self.check(&event.name, serde_json::from_str(&data))?)),
            "heartbeat" => Some(FollowEvent::Heartbeat),
            "gap" => Some(FollowEvent::Gap(data)),
            "problem" => {
                let problem = Box::new(self.check(&event.name, Problem::from_json(data.as_bytes()))?);
                return Err(ClientError::Refused { problem, retry_after: None });
            }
            _ => None,
        };
        self.backoff = Backoff::default();
        self.set_cursor(event.id);
        Ok(converted)
    }

    fn check<T>(&self, event: &str, parsed: serde_json::Result<T>) -> Result<T, ClientError> {
        parsed.map_err(|error| self.client.unexpected(200, format!("event {event}: {error}")))
    }

    fn set_cursor(&mut self, id: String) {
        if !id.is_empty() {
            self.cursor = Some(id);
        }
    }
}

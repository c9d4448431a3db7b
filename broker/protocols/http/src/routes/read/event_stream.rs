//! A topic as an event stream without an end (`text/event-stream`, WHATWG HTML §9.2), which a client can resume.
//!
//! The next chunk is read when the connection has accepted the last one. So a reader that stalls costs the buffers of
//! its connection and one chunk, and is never closed for being slow. The stream ends when the client disconnects, reads
//! nothing for `--write-timeout-ms`, or may not read any more. While a quota is used up, it sends only heartbeats.

use std::collections::VecDeque;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use levada_access::Quota;
use levada_api::media::EVENT_STREAM;
use levada_api::{Problem, Rendering};
use levada_engine::{FetchError, Fetched, Positions};
use levada_log::RecordsError;
use levada_model::{Offset, PartitionIndex};
use levada_queries::FeedNews;
use tokio::time::{Instant, timeout_at};

use super::fed_reader::{FedReader, ReadPart};
use super::partition_read::{NextItem, PartitionRead};
use super::response::{PIECE_BYTES, finished, new_piece};
use crate::cursor::encode_topic;
use crate::problems::fetch;
use crate::readers::Registration;
use crate::record_texts::{Events, READ_TEXT_BYTES_MAX};
use crate::response::{RETRY_MS, streamed, write_problem_event};
use crate::routes::throttle::{Throttle, pause};

/// The maximum number of records of one chunk that the stream reads itself.
const CHUNK_RECORDS_MAX: usize = 500;
/// The maximum number of stored bytes of one chunk; the first batch is read whatever its size.
const CHUNK_BYTES: usize = 64 << 10;

/// The stream as a response.
pub(super) fn response(
    reader: FedReader,
    throttle: Throttle,
    registration: Registration,
    rendering: Rendering,
    heartbeat: Duration,
) -> Response {
    let stream = Box::new(EventStream {
        cursor: positions_of(&reader),
        alarm: FuturesUnordered::new(),
        reader,
        throttle,
        rendering,
        heartbeat,
        next_heartbeat: Instant::now() + heartbeat,
        begun: None,
        parts: VecDeque::new(),
        state: State::New,
        _registration: registration,
    });
    let events = stream::unfold(stream, |mut stream| async move {
        let events = stream.next_events().await?;
        Some((Ok::<_, !>(events), stream))
    });
    streamed(Body::from_stream(events), EVENT_STREAM)
}

#[derive(PartialEq, Eq)]
enum State {
    /// Nothing was written yet.
    New,
    /// Records are being sent.
    Running,
    /// The stream has all reads of the feed. The cursor may be ahead of the reader.
    AtEnd,
    /// The last event, an error, was written.
    Ended,
}

struct EventStream {
    reader: FedReader,
    /// Ends a wait for the feed, at a heartbeat or a lost permission. The set polls its one future only after that was
    /// woken. Otherwise each delivery would take locks that all streams share.
    alarm: FuturesUnordered<BoxFuture<'static, ()>>,
    throttle: Throttle,
    /// The position after everything that was written.
    cursor: Positions,
    rendering: Rendering,
    heartbeat: Duration,
    next_heartbeat: Instant,
    /// What was read and is not written yet: the rest of one part, and whole parts.
    begun: Option<Box<PartitionRead>>,
    parts: VecDeque<ReadPart>,
    state: State,
    _registration: Registration,
}

impl EventStream {
    /// The next events, which count for the quota; none after an error.
    async fn next_events(&mut self) -> Option<Bytes> {
        if matches!(self.state, State::Running | State::AtEnd) && !self.has_unwritten() {
            if let Some(events) = self.follow_feed().await {
                return Some(events);
            }
            self.state = State::Running;
            for (partition, next) in &self.cursor.next {
                self.reader.log.pass(0, *partition, *next);
            }
        }
        // A stream that waits for the feed keeps no room for this future.
        let events = Box::pin(self.step()).await?;
        self.follow_reader();
        self.throttle.charge(Quota::BytesOut, events.len());
        Some(events)
    }

    /// Waits for the feed's next read, and returns the events that another stream has written for it. Nearly all
    /// deliveries to many subscribers are like this. None if anything else has happened, which [`step`](Self::step)
    /// then finds.
    async fn follow_feed(&mut self) -> Option<Bytes> {
        loop {
            if self.state == State::AtEnd {
                self.wait_for_feed().await;
            }
            let meter = self.throttle.meter();
            let may_send = meter.check(Quota::BytesOut).is_ok() && self.reader.permissions.check().is_ok();
            if !may_send || Instant::now() >= self.next_heartbeat {
                return None;
            }
            match self.reader.written_events(&self.cursor, self.rendering.form, meter.limit_read(CHUNK_BYTES)) {
                FeedNews::Nothing => self.state = State::AtEnd,
                FeedNews::Taken((events, partition, next)) => {
                    self.state = State::AtEnd;
                    set_position(&mut self.cursor, partition, next);
                    meter.charge(Quota::BytesOut, events.len());
                    return Some(events);
                }
                FeedNews::Other => return None,
            }
        }
    }

    async fn wait_for_feed(&mut self) {
        if self.alarm.is_empty() {
            let alarm = timeout_at(self.next_heartbeat, self.reader.permissions.clone().lost());
            self.alarm.push(Box::pin(alarm.map(drop)));
        }
        tokio::select! {
            biased;
            () = self.reader.woken() => {}
            _ = self.alarm.next() => {}
        }
    }

    /// The next events of any kind; none after an error.
    async fn step(&mut self) -> Option<Bytes> {
        let mut out = Vec::new();
        match self.state {
            State::Ended => return None,
            // Browsers keep an id without data and call no listener for it (§9.2.6). So a client that loses its
            // connection before the first record still resumes from here.
            State::New => {
                self.state = State::Running;
                out.extend_from_slice(format!("retry: {RETRY_MS}\n").as_bytes());
                end_event(&self.cursor, &mut out);
                return Some(finished(out));
            }
            State::Running | State::AtEnd => {}
        }
        if let Err(error) = self.fill().await {
            let problem = fetch::problem(&error);
            if self.reader.log.pass_failed(&error) {
                self.cursor = positions_of(&self.reader);
                write_problem_event(&mut out, &problem);
                end_event(&self.cursor, &mut out);
            } else {
                self.fail(&mut out, &problem);
            }
            return Some(finished(out));
        }
        if Instant::now() >= self.next_heartbeat {
            self.next_heartbeat = Instant::now() + self.heartbeat;
            self.follow_reader();
            out.extend_from_slice(b"event: heartbeat\ndata: {}\n");
            end_event(&self.cursor, &mut out);
        }
        match self.write(&mut out).await {
            Ok(Some(shared)) => return Some(shared),
            Ok(None) => (),
            Err(error) => self.fail(&mut out, &fetch::undecodable(&error)),
        }
        Some(finished(out))
    }

    /// Reads the next chunk, unless a part of the last one is left. Returns without records only when a heartbeat is
    /// due.
    async fn fill(&mut self) -> Result<(), FetchError> {
        if self.has_unwritten() {
            return Ok(self.reader.permissions.check()?);
        }
        loop {
            self.follow_reader();
            match self.read_chunk().await {
                Ok(parts) => self.parts = parts.into(),
                Err(FetchError::Quota(exceeded)) => pause(exceeded).await,
                Err(error) => return Err(error),
            }
            if self.has_unwritten() || Instant::now() >= self.next_heartbeat {
                return Ok(());
            }
        }
    }

    async fn read_chunk(&mut self) -> Result<Vec<ReadPart>, FetchError> {
        let wait = self.next_heartbeat.saturating_duration_since(Instant::now());
        let Self { reader, throttle, .. } = self;
        let denial = reader.permissions.clone().lost();
        let read = async {
            throttle.check(Quota::BytesOut).map_err(FetchError::Quota)?;
            reader.next(CHUNK_RECORDS_MAX, CHUNK_BYTES, wait).await
        };
        tokio::select! {
            biased;
            denied = denial => Err(denied.into()),
            parts = read => parts,
        }
    }

    fn has_unwritten(&self) -> bool {
        self.begun.is_some() || !self.parts.is_empty()
    }

    /// The reader also knows of partitions that gave nothing yet, and has passed offsets without records.
    fn follow_reader(&mut self) {
        if !self.has_unwritten() {
            self.cursor = positions_of(&self.reader);
            // A stream that waits keeps no room for parts.
            self.parts = VecDeque::new();
        }
    }

    /// Writes what was read until the piece is full. In its place, it may return a text that other streams share.
    async fn write(&mut self, out: &mut Vec<u8>) -> Result<Option<Bytes>, RecordsError> {
        while out.len() < PIECE_BYTES {
            if let Some(mut begun) = self.begun.take() {
                if out.is_empty() {
                    *out = new_piece();
                }
                if !write_events(&mut begun, &mut self.cursor, self.rendering, PIECE_BYTES, out)? {
                    self.begun = Some(begun);
                }
                continue;
            }
            let Some(part) = self.parts.pop_front() else { break };
            let Some(text) = self.reader.events(&part, &self.cursor, self.rendering, shared_events).await else {
                self.begun = Some(Box::new(PartitionRead::new(part.fetched)));
                continue;
            };
            let is_large = text.len() >= PIECE_BYTES;
            if is_large && !out.is_empty() {
                self.parts.push_front(part);
                break;
            }
            set_position(&mut self.cursor, part.fetched.partition, part.fetched.next_offset);
            if out.is_empty() && (is_large || self.parts.is_empty()) {
                return Ok(Some(text));
            }
            out.extend_from_slice(&text);
        }
        Ok(None)
    }

    /// Writes the last event.
    fn fail(&mut self, out: &mut Vec<u8>, problem: &Problem) {
        self.state = State::Ended;
        write_problem_event(out, problem);
        out.push(b'\n');
    }
}

fn positions_of(reader: &FedReader) -> Positions {
    reader.log.positions().pop().expect("it has one topic")
}

/// The events of a whole read, for all streams that have these positions. None if a batch is broken, or the text is too
/// large.
fn shared_events(fetched: Fetched, before: Positions, rendering: Rendering) -> Option<Events> {
    let mut text = Vec::new();
    let mut part = PartitionRead::new(fetched);
    let is_whole = write_events(&mut part, &mut before.clone(), rendering, READ_TEXT_BYTES_MAX, &mut text).ok()?;
    is_whole.then(|| Events { before, text: finished(text) })
}

/// Writes the events of one partition until the text has `enough_bytes`. Returns whether all are written.
fn write_events(
    part: &mut PartitionRead,
    cursor: &mut Positions,
    rendering: Rendering,
    enough_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<bool, RecordsError> {
    while out.len() < enough_bytes {
        match part.peek()? {
            NextItem::End => {
                let end = part.pass();
                set_position(cursor, part.partition, end);
                return Ok(true);
            }
            NextItem::Gap(gap) => {
                out.extend_from_slice(b"event: gap\ndata: ");
                serde_json::to_writer(&mut *out, gap).expect("a gap is plain data");
            }
            NextItem::Record => {
                // An event without a name reaches `EventSource.onmessage`.
                out.extend_from_slice(b"data: ");
                part.write_record(out, None, rendering);
            }
        }
        out.push(b'\n');
        let next = part.pass();
        set_position(cursor, part.partition, next);
        end_event(cursor, out);
    }
    Ok(false)
}

fn end_event(cursor: &Positions, out: &mut Vec<u8>) {
    out.extend_from_slice(b"id: ");
    out.extend_from_slice(encode_topic(cursor).as_bytes());
    out.extend_from_slice(b"\n\n");
}

/// Sets the position of one partition.
pub(crate) fn set_position(positions: &mut Positions, partition: PartitionIndex, next: Offset) {
    match positions.next.binary_search_by_key(&partition, |(partition, _)| *partition) {
        Ok(at) => positions.next[at].1 = next,
        Err(at) => positions.next.insert(at, (partition, next)),
    }
}

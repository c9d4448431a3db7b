//! A subscription of topics: where it begins, and a task that reads them and sends frames to the session while there is
//! credit.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_access::Quota;
use levada_api::{
    ErrorCode, GroupPlace, IsolationWord, Problem, ReaderKind, ServerFrame, StreamFilter, StreamForm, StreamStart, echo,
};
use levada_engine::{FetchError, Isolation, Positions, RecordFilter, StartPosition, TopicsStart};
use levada_log::RecordsError;
use levada_model::limits::{READ_BYTES_DEFAULT, READ_RECORDS_MAX};
use levada_model::{Denied, ModuleRef, Offset, PartitionIndex, TopicName};
use levada_processors::named_start;
use tokio::time::{Instant, sleep_until};

use super::backlog::{ClientPositions, Read, value_form};
use super::channels::{Channels, Command, SubscriptionContext, no_queue, not_live};
use super::frame_queue::FrameQueue;
use super::socket::Outgoing;
use crate::cursor::{decode_topics, encode_topics};
use crate::problems::{blame_field, denied, fetch, invalid_field, topic_at};
use crate::readers::{LiveReader, Registration};
use crate::record_texts::ReplayTexts;
use crate::routes::read::params::{FILTER_RULE, open_filter};
use crate::routes::read::{FedReader, ReadPart, ReadPermissions, set_position};
use crate::routes::throttle::{Throttle, pause};

/// Stored bytes of one read of records; the first record is read whatever its size. Reads of older records run on
/// another thread, and the switch costs more than reading 64 KiB. Batches larger than this are read once for each piece
/// of them.
const CHUNK_BYTES: usize = 256 << 10;

/// How long records are kept for a client that gives no credit.
const KEEP: Duration = Duration::from_secs(1);

/// How often a subscription at the end of its topics reports dropped records, if the client wants that.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Stored bytes of one read. Batches are returned whole, so reading them in small pieces would read them several times.
pub(super) fn chunk_bytes(form: StreamForm) -> usize {
    match form {
        StreamForm::Json | StreamForm::Text | StreamForm::Base64 => CHUNK_BYTES,
        StreamForm::Batches => READ_BYTES_DEFAULT,
    }
}

/// A read that is running: the reader, and its records.
type Reading = BoxFuture<'static, (Box<FedReader>, Result<Vec<Read>, FetchError>)>;

/// A subscription of topics.
pub(super) struct Subscription {
    reader: Reader,
    /// Returns when the client may not read any more.
    denial: BoxFuture<'static, Denied>,
    /// The client's positions.
    positions: Vec<Positions>,
    /// The positions after everything that was read, and how many offsets follow them.
    read_positions: Vec<Positions>,
    lag: u64,
    out: FrameQueue,
    form: StreamForm,
    replays: Arc<ReplayTexts>,
    /// The next read begins when only this many offsets are left to send: while one half of a read is sent, the next
    /// read runs.
    refill_at: u64,
    /// Whether to read once without credit, because the first frame may be a gap.
    reads_without_credit: bool,
    /// The error of the filter. It is sent after the records that were read before.
    failed: Option<Problem>,
    has_filter: bool,
    /// Whether the client wants `progress` frames.
    reports_progress: bool,
    /// The number of dropped records, if no frame has it yet. Only the newest number waits for a client that does not
    /// read.
    unreported: Option<u64>,
    _registration: Registration,
}

/// A reader that is idle or reading.
enum Reader {
    /// Idle. It is none only while the next read begins.
    Idle(Option<Box<FedReader>>),
    Reading(Reading),
}

impl Subscription {
    /// Opens a reader where the subscription begins.
    ///
    /// # Errors
    /// When the topics or the start are invalid.
    pub(super) async fn open(
        context: &SubscriptionContext,
        names: &[String],
        begin: &StreamStart,
    ) -> Result<Self, Problem> {
        let isolation = match context.isolation {
            IsolationWord::ReadCommitted => Isolation::ReadCommitted,
            IsolationWord::ReadUncommitted => Isolation::ReadUncommitted,
        };
        let topics = topic_names(names)?;
        let begins = topics_start(begin, &topics)?;
        let reader = context.engine.topics_reader(&context.who, &topics, begins, isolation).await;
        let reader = reader.map_err(|error| reader_problem(&error, &topics))?;
        let reader = match &context.filter {
            Some(filter) => reader.filtered(filter_of(context, filter).await?),
            None => reader,
        }
        .patient();
        let positions = reader.positions();
        let is_whole = reader.is_whole();
        let lag = reader.lag();
        let subscribed = ServerFrame::Subscribed {
            id: context.id.clone(),
            positions: group_places(&topics, &positions),
            resumed: is_whole && has_exact_positions(begin),
            cursor: positions.cursor(),
            waiting_for: "credit",
            member: None,
        };
        let filter = context.filter.as_ref().and_then(|filter| ModuleRef::in_setting(&filter.module));
        let registration = context.state.readers().register(LiveReader {
            topics: topics.clone(),
            kind: ReaderKind::Websocket,
            who: context.who.clone(),
            is_query: false,
            client: context.client.to_string(),
            since: context.engine.now(),
            filter: filter.clone(),
        });
        let mut out = FrameQueue::new(context.id.clone(), context.form, &subscribed);
        topics.iter().for_each(|topic| out.backlog.add_topic(topic.clone()));
        let permissions = ReadPermissions { engine: context.engine.clone(), who: context.who.clone(), topics, filter };
        let reader = FedReader::new(reader, permissions.clone(), isolation, context.state.backend()?.queries.feeds());
        let mut this = Self {
            reader: Reader::Idle(Some(Box::new(reader))),
            denial: Box::pin(permissions.lost()),
            read_positions: positions.clone(),
            positions,
            lag,
            out,
            form: context.form,
            replays: context.state.replay_texts(),
            refill_at: 0,
            reads_without_credit: !is_whole,
            failed: None,
            has_filter: context.filter.is_some(),
            reports_progress: context.progress && context.filter.is_some(),
            unreported: None,
            _registration: registration,
        };
        this.check_end();
        Ok(this)
    }

    /// Serves until the end. Returns the last frames, if the session can still send them.
    pub(super) async fn serve(mut self, channels: &mut Channels) -> Option<Vec<Outgoing>> {
        loop {
            if let Some(problem) = self.failed.take_if(|_| self.out.is_empty()) {
                return Some(self.out.fail(problem));
            }
            self.read_more(&channels.throttle);
            let has_frame = self.out.has_frame() || (self.unreported.is_some() && self.out.is_empty());
            tokio::select! {
                biased;
                denial = &mut self.denial => return Some(self.out.fail(denied(&denial))),
                command = channels.commands.recv() => match *command? {
                    Command::Credit(credit) => self.out.grant(credit),
                    Command::Commit(_) => {
                        let detail = "the subscription has no group, so it cannot commit";
                        self.out.push_error(invalid_field("/id", detail));
                    }
                    Command::Acknowledge(_) => self.out.push_error(no_queue()),
                    Command::Sync(_) => self.out.push_error(not_live()),
                    Command::End => return Some(self.out.unsubscribe()),
                },
                permit = channels.outbox.reserve(), if has_frame => {
                    let permit = permit.ok()?;
                    if let Err(error) = self.add_next_frame() {
                        return Some(self.out.fail(fetch::undecodable(&error)));
                    }
                    permit.send(channels.delivery(self.out.take()));
                }
                () = sleep_until(Instant::now() + KEEP), if !has_frame && !self.out.is_empty() => self.drop_backlog(),
                (mut reader, read) = self.reader.read() => match read {
                    Ok(parts) => self.add_records(reader, parts),
                    Err(error @ FetchError::Filter { .. }) => {
                        let is_passed = reader.log.pass_failed(&error);
                        let cursor = is_passed.then(|| encode_topics(&reader.log.positions()));
                        self.failed = Some(fetch::problem(&error).with(|m| m.cursor = cursor));
                        self.reader = Reader::Idle(Some(reader));
                    }
                    Err(error) => return Some(self.out.fail(fetch::problem(&error))),
                },
            }
        }
    }

    /// Begins a read if more records are needed and none is running. While a quota is used up, a read pauses and finds
    /// nothing.
    fn read_more(&mut self, throttle: &Throttle) {
        // Before all is sent, only if more records are there.
        let is_ahead = self.lag > 0 && self.out.backlog.left() <= self.refill_at;
        let is_needed = self.failed.is_none()
            && (self.reads_without_credit || self.out.needs_records() || (self.out.has_credit() && is_ahead));
        if let Reader::Idle(reader) = &mut self.reader
            && is_needed
        {
            self.reads_without_credit = false;
            let mut reader = reader.take().expect("it is put back after the read");
            // Before the client has everything, a read does not wait: it may find only offsets without records.
            let longest = if self.reports_progress { PROGRESS_INTERVAL } else { Duration::MAX };
            let wait = if self.out.is_caught_up() { longest } else { Duration::ZERO };
            let bytes = chunk_bytes(self.form);
            let form = self.form;
            let replays = Arc::clone(&self.replays);
            let allowed = throttle.check(Quota::BytesOut);
            self.reader = Reader::Reading(Box::pin(async move {
                let read = match allowed {
                    Ok(()) => reader.next(READ_RECORDS_MAX, bytes, wait).await,
                    Err(exceeded) => Err(FetchError::Quota(exceeded)),
                };
                let read = match read {
                    Ok(parts) => Ok(with_texts(&reader, parts, form, &replays).await),
                    Err(FetchError::Quota(exceeded)) => {
                        pause(exceeded).await;
                        Ok(Vec::new())
                    }
                    Err(error) => Err(error),
                };
                (reader, read)
            }));
        }
    }

    fn add_records(&mut self, mut fed_reader: Box<FedReader>, parts: Vec<Read>) {
        let reader = &mut fed_reader.log;
        if self.form == StreamForm::Batches {
            for Read { topic, fetched, .. } in &parts {
                if let Some(last) = fetched.batches.last() {
                    reader.pass(*topic, fetched.partition, last.header().next_offset());
                }
            }
        }
        // The reader also knows partitions without records, and has passed offsets without records.
        (self.read_positions, self.lag) = (reader.positions(), reader.lag());
        // Records that were removed since do not count as lag: the client gets a gap.
        self.reads_without_credit = !reader.is_whole();
        if self.has_filter && self.out.backlog.set_dropped(reader.dropped()) && self.reports_progress {
            self.unreported = parts.is_empty().then(|| reader.dropped());
        }
        self.reader = Reader::Idle(Some(fed_reader));
        self.out.push_reads(parts);
        self.refill_at = self.out.backlog.left() / 2;
        self.check_end();
    }

    /// Drops the records that were read and wait for credit, which may never come. They are read again from the
    /// client's position.
    fn drop_backlog(&mut self) {
        if let Reader::Idle(Some(reader)) = &mut self.reader {
            reader.log.go_back(&self.positions);
            self.lag = reader.log.lag();
            self.read_positions.clone_from(&self.positions);
            self.out.backlog.clear();
            tracing::debug!(id = %self.out.id, "records that wait for credit are dropped");
        }
    }

    fn add_next_frame(&mut self) -> Result<(), RecordsError> {
        self.report_progress();
        self.out.add_next(&mut self.positions, self.lag)?;
        self.check_end();
        Ok(())
    }

    /// Adds a `progress` frame if one is pending and no records wait before it.
    fn report_progress(&mut self) {
        if let Some(dropped) = self.unreported.take_if(|_| self.out.is_empty()) {
            let id = self.out.id.clone();
            let cursor = self.positions.cursor();
            self.out.push_frame(&ServerFrame::Progress { id, cursor, lag: self.lag, dropped });
        }
    }

    /// Notifies the client when it has all records.
    fn check_end(&mut self) {
        if self.out.is_empty() {
            self.positions.clone_from(&self.read_positions);
            if self.lag == 0 && !self.reads_without_credit && !self.out.is_caught_up() {
                self.report_progress();
                self.out.notify_caught_up(&self.positions);
            }
        }
    }
}

impl Reader {
    /// The result of the running read; never returns if none is running. The future may be dropped, and the function
    /// called again.
    async fn read(&mut self) -> (Box<FedReader>, Result<Vec<Read>, FetchError>) {
        match self {
            Self::Reading(reading) => reading.await,
            Self::Idle(_) => pending().await,
        }
    }
}

impl ClientPositions for Vec<Positions> {
    fn set(&mut self, topic: usize, partition: PartitionIndex, next: Offset) {
        set_position(&mut self[topic], partition, next);
    }

    fn cursor(&self) -> String {
        encode_topics(self)
    }
}

/// Adds the text that other subscriptions share, where that is possible.
async fn with_texts(
    reader: &FedReader,
    parts: Vec<ReadPart>,
    form: StreamForm,
    replays: &Arc<ReplayTexts>,
) -> Vec<Read> {
    let mut reads = Vec::with_capacity(parts.len());
    for part in parts {
        let text =
            if form == StreamForm::Batches { None } else { reader.objects(&part, value_form(form), replays).await };
        reads.push(Read { topic: part.topic, fetched: part.fetched, text });
    }
    reads
}

async fn filter_of(context: &SubscriptionContext, filter: &StreamFilter) -> Result<RecordFilter, Problem> {
    let module = ModuleRef::in_setting(&filter.module)
        .ok_or_else(|| invalid_field("/filter", format!("expected {FILTER_RULE}")))?;
    let opened = open_filter(&context.engine, &context.who, &module, filter.config.as_deref()).await;
    opened.map_err(|problem| {
        let pointer = if problem.code == ErrorCode::InvalidModuleConfig { "/filter_config" } else { "/filter" };
        blame_field(problem, pointer)
    })
}

fn group_places(topics: &[TopicName], positions: &[Positions]) -> Vec<GroupPlace> {
    let mut all = Vec::new();
    for (topic, Positions { next, .. }) in topics.iter().zip(positions) {
        all.extend(next.iter().map(|(partition, offset)| GroupPlace {
            topic: topic.to_string(),
            partition: partition.0,
            offset: offset.0,
        }));
    }
    all
}

/// The error of a reader, with the index of the topic that it is about.
fn reader_problem(error: &FetchError, topics: &[TopicName]) -> Problem {
    let problem = fetch::problem(error);
    match error {
        FetchError::NotFound(name) => {
            let at = topics.iter().position(|topic| topic == name).unwrap_or_default();
            problem.at(format!("/topics/{at}"), error.to_string())
        }
        _ => problem,
    }
}

/// The topics of a subscription.
///
/// # Errors
/// The first invalid name.
fn topic_names(names: &[String]) -> Result<Vec<TopicName>, Problem> {
    names.iter().enumerate().map(|(index, name)| topic_at(name, &format!("/topics/{index}"))).collect()
}

/// Converts the start for the engine.
///
/// # Errors
/// When the start is invalid.
fn topics_start(start: &StreamStart, topics: &[TopicName]) -> Result<TopicsStart, Problem> {
    Ok(match start {
        StreamStart::Default => TopicsStart::From(StartPosition::Latest),
        StreamStart::At(offset) => TopicsStart::From(StartPosition::Offset(Offset(*offset))),
        StreamStart::From(text) => match named_start(text) {
            Some(start) => TopicsStart::From(start),
            None => TopicsStart::Positions(decode_topics(text).ok_or_else(|| invalid_start("from", text))?),
        },
        StreamStart::Cursor(text) => {
            TopicsStart::Positions(decode_topics(text).ok_or_else(|| invalid_start("cursor", text))?)
        }
        StreamStart::Positions(given) => TopicsStart::Places(start_positions(given, topics)?),
    })
}

/// Whether the client has requested exact positions.
fn has_exact_positions(start: &StreamStart) -> bool {
    match start {
        StreamStart::Default => false,
        StreamStart::At(_) | StreamStart::Cursor(_) | StreamStart::Positions(_) => true,
        StreamStart::From(text) => named_start(text).is_none(),
    }
}

fn start_positions(
    given: &[GroupPlace],
    topics: &[TopicName],
) -> Result<Vec<(TopicName, PartitionIndex, Offset)>, Problem> {
    let mut positions: Vec<(TopicName, PartitionIndex, Offset)> = Vec::with_capacity(given.len());
    for (index, entry) in given.iter().enumerate() {
        let topic = topics.iter().find(|topic| topic.as_str() == entry.topic).ok_or_else(|| {
            invalid_field(format!("/positions/{index}/topic"), "the subscription does not contain this topic")
        })?;
        let partition = PartitionIndex(entry.partition);
        if positions.iter().any(|(other, index, _)| other == topic && *index == partition) {
            return Err(invalid_field(format!("/positions/{index}/partition"), "the partition is there twice"));
        }
        positions.push((topic.clone(), partition, Offset(entry.offset)));
    }
    Ok(positions)
}

fn invalid_start(name: &str, text: &str) -> Problem {
    let rule = if name == "from" {
        "an offset, earliest, latest, time:MS, time:DATE (like 2026-01-31T12:00:00Z), tail:N or an unchanged cursor of this broker"
    } else {
        "an unchanged cursor of this broker"
    };
    let detail = format!("invalid value {:?} for {name}: expected {rule}", echo(text));
    Problem::new(ErrorCode::InvalidCursor, &*detail).at(format!("/{name}"), detail)
}

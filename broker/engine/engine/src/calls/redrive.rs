//! Redrive: sends dead letters back to the queues or topics that they come from. It reads and produces as the caller.
//!
//! The committed offsets of a group keep the progress. If they were not committed, idempotency keys prevent that a dead
//! letter is stored twice. No grant on the topic's prefix matches that group, so changing the progress needs the
//! permission to write to the topic of the dead letters.
//!
//! Here: the run, and the letters that become plain records. In files of their own: who gets such a record twice,
//! and which rows it replaces (`repeats`), the return to a queue alone (`queues`), and the letters of inlets
//! (`inlets`).

mod inlets;
mod queues;
mod repeats;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use levada_access_control::TallyKind;
use levada_api::{RedriveOutcome, RedriveRange, RedriveReport, RedriveResult};
use levada_engine_errors::{FetchError, GroupError, RedriveError, RedriveFailure};
use levada_log::RecordRef;
use levada_metadata::StartPosition;
use levada_model::dead_letter::{DeadLetter, InletOrigin, is_whole_request, redrive_group};
use levada_model::{
    CollectTree, Denied, GroupName, Offset, Operation, PartitionIndex, Principal, Record, Resource, Timestamp,
    TopicName, limits,
};
use levada_partition::Isolation;
use levada_reads::{FetchRequest, ReadForm};
use levada_running_coordinators::OffsetCommit;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use self::repeats::Repeats;
use crate::engine::Engine;
use crate::topics::{KnownReader, TopicDescription, known_readers};
use crate::write::dead_letters::{InletDoor, Origins, Redrive, original_record};
use crate::write::produce::{Idempotence, ProduceRequest};

/// The maximum number of dead letters of one read.
const READ_RECORDS: usize = 100;
/// The key of a dead letter needs no digest, because the record at an offset never changes.
const NO_DIGEST: [u8; 32] = [0; 32];

impl Engine {
    /// Sends dead letters of `topic` back, at most `REDRIVE_RESULTS_MAX`. Within a day, no dead letter is stored twice.
    /// Without `inlets`, it skips the letters that are whole requests.
    ///
    /// # Errors
    /// See [`RedriveError`]. An error after the first result only ends the request early, unless the progress is not
    /// committed.
    pub async fn redrive<E: RedriveFailure>(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: Redrive,
        inlets: Option<&dyn InletDoor<E>>,
    ) -> Result<RedriveReport, E> {
        self.authorize(who, Operation::Read, Resource::Topic(topic)).map_err(denied)?;
        if !request.dry_run {
            self.authorize(who, Operation::Write, Resource::Topic(topic)).map_err(denied)?;
        }
        let run = Run::new(self, who, topic, request).await?;
        let ranges = if run.request.remaining.is_empty() { run.first_ranges().await? } else { run.checked_ranges()? };
        run.send_ranges(ranges, inlets).await
    }
}

/// The part of a run that one request does.
struct Run<'a> {
    engine: &'a Engine,
    who: &'a Principal,
    request: Redrive,
    topic: TopicDescription,
    origins: Origins,
    group: GroupName,
    deadline: Instant,
    ticks: Option<Interval>,
    /// How many more to send.
    left: u64,
    report: RedriveReport,
    /// The progress when the request began.
    committed: BTreeMap<PartitionIndex, Offset>,
    /// The readers of the original topics, as far as the request has needed them.
    readers: BTreeMap<TopicName, BTreeSet<KnownReader>>,
    repeats: Repeats,
}

/// A dead letter that may be sent back.
struct Letter {
    partition: PartitionIndex,
    offset: Offset,
    record: Record,
    headers: DeadLetter,
}

/// What a topic has at the place of a letter's record.
enum Original {
    Found(RecordRef),
    /// Retention or compaction has removed the record.
    Removed,
    /// The topic has no such place, so it was created again.
    Absent,
}

impl<'a> Run<'a> {
    async fn new(
        engine: &'a Engine,
        who: &'a Principal,
        topic: &TopicName,
        request: Redrive,
    ) -> Result<Self, RedriveError> {
        if request.to.as_ref() == Some(topic) {
            return Err(RedriveError::SameTopic);
        }
        let group = GroupName::new(&redrive_group(topic.as_str()))?;
        let described = engine.inspect_topic(who, topic).await?;
        let origins = Origins::of(topic, &engine.parts.context.metadata.image(), &engine.parts.context.access);
        let committed = match engine.parts.groups.offsets(&group).await {
            Err(GroupError::NotFound(_)) => Vec::new(),
            offsets => offsets?,
        };
        let committed = committed.iter().filter(|offset| offset.topic == *topic);
        Ok(Self {
            committed: committed.map(|offset| (offset.partition, offset.committed)).collect_tree(),
            readers: BTreeMap::new(),
            repeats: Repeats::default(),
            group,
            topic: described,
            origins,
            deadline: Instant::now() + request.wait,
            ticks: request.rate.map(ticks),
            left: request.max,
            report: RedriveReport::default(),
            engine,
            who,
            request,
        })
    }

    /// The offsets of a new run. They end at the present ends, because later dead letters may be records that this run
    /// sends back.
    async fn first_ranges(&self) -> Result<Vec<RedriveRange>, RedriveError> {
        let start = match self.request.from {
            None => self.check_unknown_progress().await.map(|()| StartPosition::Earliest)?,
            Some(start) => start,
        };
        let starts = self.topic.partitions.iter().map(|described| OffsetCommit {
            topic: self.topic.name.clone(),
            partition: described.partition,
            offset: self.committed.get(&described.partition).copied().map_or(start, StartPosition::Offset),
        });
        // A dry run of a commit finds the offsets, and fails if the progress could not be committed later.
        let starts = self.engine.parts.groups.commit_offsets(self.who, &self.group, starts.collect(), true).await?;
        let ranges = starts.iter().zip(&self.topic.partitions).map(|(start, described)| RedriveRange {
            partition: start.partition.0,
            from: start.committed.0,
            to: described.last_stable_offset.max(start.committed).0,
        });
        Ok(ranges.collect())
    }

    /// Fails if a partition without committed offsets has dead letters that are older than idempotency keys. They may
    /// have been sent back, and would be stored again.
    async fn check_unknown_progress(&self) -> Result<(), RedriveError> {
        let since = Timestamp(self.engine.now().0.saturating_sub(limits::PRODUCER_EXPIRATION_MS));
        let firsts = self.engine.offsets_for_time(self.who, &self.topic.name, Timestamp(0)).await?;
        let unknown = firsts.into_iter().filter(|first| !self.committed.contains_key(&first.partition));
        let old = unknown.filter(|first| first.timestamp.is_some_and(|time| time < since));
        let old: Vec<_> = old.map(|first| first.partition).collect();
        if old.is_empty() { Ok(()) } else { Err(RedriveError::UnknownProgress(old)) }
    }

    fn checked_ranges(&self) -> Result<Vec<RedriveRange>, RedriveError> {
        let partitions = self.topic.partitions.iter();
        let mut ends: BTreeMap<_, _> =
            partitions.map(|partition| (partition.partition.0, partition.high_watermark.0)).collect_tree();
        for (index, range) in self.request.remaining.iter().enumerate() {
            if range.from > range.to || ends.remove(&range.partition).is_none_or(|end| range.to > end) {
                return Err(RedriveError::Range(index));
            }
        }
        Ok(self.request.remaining.clone())
    }

    async fn send_ranges<E: RedriveFailure>(
        mut self,
        mut ranges: Vec<RedriveRange>,
        inlets: Option<&dyn InletDoor<E>>,
    ) -> Result<RedriveReport, E> {
        for range in &mut ranges {
            match self.send_range(range, inlets).await {
                Ok(()) => {}
                Err(error) if self.report.results.is_empty() => return Err(error),
                // The client gets the results so far. If the error stays, its next request returns it.
                Err(_) => break,
            }
        }
        if !self.request.dry_run {
            self.engine.parts.context.access.audit(TallyKind::Change, self.who, "redrive", self.topic.name.as_str());
            let progress = ranges.iter().map(|range| (PartitionIndex(range.partition), Offset(range.from)));
            let committed = self.commit(progress.collect()).await;
            let has_sent = self.report.results.iter().any(|result| result.outcome == RedriveOutcome::Sent);
            committed.map_err(if has_sent { RedriveError::Uncommitted } else { RedriveError::Group })?;
        }
        ranges.retain(|range| range.from < range.to && self.left > 0);
        let (readers, warnings) = self.describe_repeats();
        Ok(RedriveReport { remaining: ranges, readers, warnings, ..self.report })
    }

    async fn commit(&self, progress: Vec<(PartitionIndex, Offset)>) -> Result<(), GroupError> {
        let commits = progress.into_iter().map(|(partition, next)| OffsetCommit {
            topic: self.topic.name.clone(),
            partition,
            offset: StartPosition::Offset(next),
        });
        self.engine.parts.groups.commit_offsets(self.who, &self.group, commits.collect(), false).await.map(drop)
    }

    /// Whether the request has done enough. It handles at least one dead letter, however short its time is.
    fn is_done(&self) -> bool {
        let handled = self.report.results.len();
        self.left == 0 || handled >= limits::REDRIVE_RESULTS_MAX || (handled > 0 && Instant::now() >= self.deadline)
    }

    /// Sends the dead letters of a range, and leaves the rest in it. If a dead letter is refused, the range ends before
    /// it.
    async fn send_range<E: RedriveFailure>(
        &mut self,
        range: &mut RedriveRange,
        inlets: Option<&dyn InletDoor<E>>,
    ) -> Result<(), E> {
        let partition = PartitionIndex(range.partition);
        while range.from < range.to && !self.is_done() {
            let read = self.engine.fetch(self.who, &self.topic.name, partition, read_from(Offset(range.from))).await;
            let mut fetched = match read {
                Err(FetchError::BelowStart { log_start_offset, .. }) => {
                    self.report.lost.push(RedriveRange { to: log_start_offset.0, ..*range });
                    range.from = log_start_offset.0;
                    continue;
                }
                read => read.map_err(RedriveError::from)?,
            };
            let gaps = fetched.gaps.iter().map(|gap| RedriveRange { from: gap.from.0, to: gap.to.0, ..*range });
            self.report.lost.extend(gaps);
            // An open transaction hides what follows. Only an empty read proves this: the marks of a follower can be
            // old.
            if fetched.next_offset.0 <= range.from {
                range.to = range.from;
            }
            for record in fetched.take_records() {
                let record = record.map_err(RedriveError::from)?;
                range.from = record.offset.0.min(range.to);
                if range.from == range.to || self.is_done() {
                    return Ok(());
                }
                let result = self.redrive_record(partition, record, inlets).await?;
                match result.outcome {
                    RedriveOutcome::Refused => range.to = range.from,
                    _ => range.from += 1,
                }
                self.left -= u64::from(matches!(result.outcome, RedriveOutcome::Sent | RedriveOutcome::WouldBeSent));
                self.report.results.push(result);
            }
            range.from = fetched.next_offset.0.min(range.to);
        }
        Ok(())
    }

    /// Sends one dead letter back, or skips it. Only errors that may pass are returned as errors.
    async fn redrive_record<E: RedriveFailure>(
        &mut self,
        partition: PartitionIndex,
        RecordRef { offset, record, .. }: RecordRef,
        inlets: Option<&dyn InletDoor<E>>,
    ) -> Result<RedriveResult, E> {
        let mut result = RedriveResult {
            partition: partition.0,
            offset: offset.0,
            outcome: RedriveOutcome::Skipped,
            to: None,
            queue: None,
            inlet: None,
            to_partition: None,
            to_offset: None,
            redrive_count: None,
            reason: None,
        };
        let queue = self.queue_of(&record).await?;
        // The run would skip all dead letters, and commit its progress after them.
        if queue.is_none() && !self.knows_target() {
            return Err(RedriveError::UnknownOrigin.into());
        }
        let letter = match self.request.check_letter(&record) {
            Ok(headers) => Letter { partition, offset, record, headers },
            Err(reason) => return Ok(RedriveResult { reason: Some(reason), ..result }),
        };
        result.outcome = match self.send_letter(&letter, queue, inlets, &mut result).await {
            Ok(outcome) => outcome,
            Err(error) => {
                result.reason = Some(error.refusal().ok_or(error)?);
                RedriveOutcome::Refused
            }
        };
        if result.outcome == RedriveOutcome::Skipped {
            result.to = None;
        }
        Ok(result)
    }

    /// Chooses the way of a dead letter. Each way notes its details in `result`.
    async fn send_letter<E: RedriveFailure>(
        &mut self,
        letter: &Letter,
        queue: Option<(GroupName, TopicName)>,
        inlets: Option<&dyn InletDoor<E>>,
        result: &mut RedriveResult,
    ) -> Result<RedriveOutcome, E> {
        if let Some((queue, source)) = queue
            && let Some(outcome) = self.return_to_queue(letter, &queue, &source, result).await?
        {
            return Ok(outcome);
        }
        if !self.knows_target() {
            return Err(RedriveError::UnknownOrigin.into());
        }
        let to = match self.request.target(&self.topic.name, &self.origins, &letter.headers) {
            Ok(to) => to,
            Err(reason) => return Ok(skip(result, reason)),
        };
        result.to = Some(to.to_string());
        match InletOrigin::parse(&letter.record.headers) {
            Some(origin) => self.return_to_inlet(letter, origin, to, inlets, result).await,
            None if is_whole_request(&letter.record.headers) => {
                let reason = format!(
                    "it is the whole body of a request, not a record: fix it, and send it to /v1/topics/{to}/values"
                );
                Ok(skip(result, reason))
            }
            None => Ok(self.append(letter, &to, None, result).await?),
        }
    }

    /// Stores the record of a dead letter in a topic, with the key of an inlet's id or else with a key of the letter.
    async fn append(
        &mut self,
        letter: &Letter,
        to: &TopicName,
        id_key: Option<String>,
        result: &mut RedriveResult,
    ) -> Result<RedriveOutcome, RedriveError> {
        result.redrive_count = Some(letter.headers.redrive_count + 1);
        let repeat = self.find_repeat(letter, to).await?;
        if let Some(reason) = self.refusal(letter, to, repeat.as_ref()) {
            result.reason = Some(reason);
            return Ok(RedriveOutcome::Refused);
        }
        if self.request.dry_run {
            self.note_stored(letter, to, repeat);
            return Ok(RedriveOutcome::WouldBeSent);
        }
        self.throttle().await?;
        // Producing to a deleted topic would create it again, without its consumers.
        self.engine.describe_topic(self.who, to)?;
        let target = self.engine.parts.context.catalog.get(to);
        let bytes_max = target.map_or(usize::MAX, |topic| topic.state().config.max_message_bytes);
        let record = original_record(letter.record.clone(), &letter.headers, bytes_max);
        let of_letter = Idempotence::Key { key: self.key_of(letter), body_digest: NO_DIGEST };
        let once = id_key.map_or(of_letter, Idempotence::lasting_key);
        let request = ProduceRequest { records: vec![record], once, ..ProduceRequest::default() };
        if let Some(repeat) = &repeat {
            self.mark_results(letter, repeat, &request).await?;
        }
        let produced = self.engine.produce(self.who, to, request).await?;
        let placed = produced.records[0].clone()?;
        // A repeated request reports its repeats again, because the client has not got the first response.
        if !produced.duplicate || self.was_handled(letter) {
            self.note_stored(letter, to, repeat);
        }
        result.to_partition = Some(placed.partition.0);
        result.to_offset = placed.offset.map(|offset| offset.0);
        Ok(if produced.duplicate { RedriveOutcome::SentAlready } else { RedriveOutcome::Sent })
    }

    /// Keeps the rate, and then checks that the caller may still read the dead letter.
    async fn throttle(&mut self) -> Result<(), RedriveError> {
        if let Some(ticks) = &mut self.ticks {
            ticks.tick().await;
        }
        self.engine.authorize(self.who, Operation::Read, Resource::Topic(&self.topic.name)).map_err(denied)
    }

    /// Whether the request or the metadata name a topic that may get records.
    fn knows_target(&self) -> bool {
        self.request.to.is_some() || !self.origins.is_empty()
    }

    /// Whether the progress was after this dead letter when the request began.
    fn was_handled(&self, letter: &Letter) -> bool {
        self.committed.get(&letter.partition).is_some_and(|next| letter.offset < *next)
    }

    fn key_of(&self, letter: &Letter) -> String {
        format!("redrive-{}-{}-{}", self.topic.id, letter.partition.0, letter.offset.0)
    }

    async fn readers_of(&mut self, topic: &TopicName) -> Result<&BTreeSet<KnownReader>, GroupError> {
        if !self.readers.contains_key(topic) {
            let parts = &self.engine.parts;
            let readers = known_readers(&parts.groups, &parts.context.metadata.image(), topic).await?;
            self.readers.insert(topic.clone(), readers);
        }
        Ok(&self.readers[topic])
    }

    /// Reads as the caller, because a result would otherwise confirm a guessed value.
    async fn read_original(
        &self,
        topic: &TopicName,
        (partition, offset): (PartitionIndex, Offset),
    ) -> Result<Original, RedriveError> {
        let request = FetchRequest { max_records: 1, isolation: Isolation::ReadUncommitted, ..read_from(offset) };
        let mut fetched = match self.engine.fetch(self.who, topic, partition, request).await {
            Err(FetchError::BelowStart { .. }) => return Ok(Original::Removed),
            Err(FetchError::BeyondEnd { .. }) => return Ok(Original::Absent),
            fetched => fetched?,
        };
        let is_at_end = fetched.next_offset <= offset;
        Ok(match fetched.take_records().next().transpose()? {
            Some(found) if found.offset == offset => Original::Found(found),
            None if is_at_end => Original::Absent,
            Some(_) | None => Original::Removed,
        })
    }
}

impl Letter {
    /// The place of its record, if the headers have it.
    fn original_place(&self) -> Option<(PartitionIndex, Offset)> {
        Some((PartitionIndex(self.headers.original_partition?), Offset(self.headers.original_offset?)))
    }
}

fn skip(result: &mut RedriveResult, reason: String) -> RedriveOutcome {
    result.reason = Some(reason);
    RedriveOutcome::Skipped
}

fn denied(denied: Denied) -> RedriveError {
    FetchError::Denied(denied).into()
}

fn read_from(offset: Offset) -> FetchRequest {
    FetchRequest {
        from: StartPosition::Offset(offset),
        max_records: READ_RECORDS,
        max_bytes: limits::READ_BYTES_DEFAULT,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        filter: None,
        form: ReadForm::Records,
    }
}

/// Returns evenly spaced ticks. A pause also precedes the first record, so that the rate holds across requests.
fn ticks(rate: NonZeroU32) -> Interval {
    let pause = (Duration::from_secs(1) / rate.get()).max(Duration::from_nanos(1));
    let mut ticks = interval_at(Instant::now() + pause, pause);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

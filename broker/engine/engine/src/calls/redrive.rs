//! Redrive: sends dead letters back to the topics that they come from. It reads and produces as the caller.
//!
//! The committed offsets of a group keep the progress. If they were not committed, idempotency keys prevent that a dead letter is
//! stored twice. No grant on the topic's prefix matches that group, so changing the progress needs the permission to write to the
//! topic of the dead letters.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use levada_access_control::TallyKind;
use levada_api::{RedriveOutcome, RedriveRange, RedriveReport, RedriveResult};
use levada_engine_errors::{FetchError, GroupError, RedriveError, RedriveFailure};
use levada_log::RecordRef;
use levada_metadata::StartPosition;
use levada_model::dead_letter::redrive_group;
use levada_model::{
    Denied, GroupName, Offset, Operation, PartitionIndex, Principal, Resource, Timestamp, TopicName, limits,
};
use levada_partition::Isolation;
use levada_reads::{FetchRequest, ReadForm};
use levada_running_coordinators::OffsetCommit;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::engine::Engine;
use crate::topics::TopicDescription;
use crate::write::dead_letters::{Origins, Redrive, original_record};
use crate::write::produce::{Idempotence, Placed, ProduceRecord, ProduceRequest};

/// Most dead letters of one read.
const READ_RECORDS: usize = 100;

impl Engine {
    /// Sends dead letters of `topic` back, at most `REDRIVE_RESULTS_MAX`. Within a day, no dead letter is stored twice.
    ///
    /// # Errors
    /// See [`RedriveError`]. An error after the first result only ends the request early, unless the progress is not committed.
    pub async fn redrive<E: RedriveFailure>(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: Redrive,
    ) -> Result<RedriveReport, E> {
        self.authorize(who, Operation::Read, Resource::Topic(topic)).map_err(denied)?;
        if !request.dry_run {
            self.authorize(who, Operation::Write, Resource::Topic(topic)).map_err(denied)?;
        }
        let run = Run::new(self, who, topic, request).await?;
        let ranges = if run.request.remaining.is_empty() { run.first_ranges().await? } else { run.checked_ranges()? };
        run.send_ranges(ranges).await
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
        // The run would skip all dead letters, and commit its progress after them.
        if origins.is_empty() && request.to.is_none() {
            return Err(RedriveError::UnknownOrigin);
        }
        Ok(Self {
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

    /// The offsets of a new run. They end at the present ends, because later dead letters may be records that this run sends back.
    async fn first_ranges(&self) -> Result<Vec<RedriveRange>, RedriveError> {
        let committed = match self.engine.parts.groups.offsets(&self.group).await {
            Err(GroupError::NotFound(_)) => Vec::new(),
            offsets => offsets?,
        };
        let committed = committed.iter().filter(|offset| offset.topic == self.topic.name);
        let committed: BTreeMap<_, _> = committed.map(|offset| (offset.partition, offset.committed)).collect();
        let start = match self.request.from {
            None => self.check_unknown_progress(&committed).await.map(|()| StartPosition::Earliest)?,
            Some(start) => start,
        };
        let starts = self.topic.partitions.iter().map(|described| OffsetCommit {
            topic: self.topic.name.clone(),
            partition: described.partition,
            offset: committed.get(&described.partition).copied().map_or(start, StartPosition::Offset),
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

    /// Fails if a partition without committed offsets has dead letters that are older than idempotency keys. They may have been sent
    /// back, and would be stored again.
    async fn check_unknown_progress(&self, committed: &BTreeMap<PartitionIndex, Offset>) -> Result<(), RedriveError> {
        let since = Timestamp(self.engine.now().0.saturating_sub(limits::PRODUCER_EXPIRATION_MS));
        let firsts = self.engine.offsets_for_time(self.who, &self.topic.name, Timestamp(0)).await?;
        let unknown = firsts.into_iter().filter(|first| !committed.contains_key(&first.partition));
        let old = unknown.filter(|first| first.timestamp.is_some_and(|time| time < since));
        let old: Vec<_> = old.map(|first| first.partition).collect();
        if old.is_empty() { Ok(()) } else { Err(RedriveError::UnknownProgress(old)) }
    }

    fn checked_ranges(&self) -> Result<Vec<RedriveRange>, RedriveError> {
        let partitions = self.topic.partitions.iter();
        let mut ends: BTreeMap<_, _> = partitions.map(|it| (it.partition.0, it.high_watermark.0)).collect();
        for (index, range) in self.request.remaining.iter().enumerate() {
            if range.from > range.to || ends.remove(&range.partition).is_none_or(|end| range.to > end) {
                return Err(RedriveError::Range(index));
            }
        }
        Ok(self.request.remaining.clone())
    }

    async fn send_ranges<E: RedriveFailure>(mut self, mut ranges: Vec<RedriveRange>) -> Result<RedriveReport, E> {
        for range in &mut ranges {
            match self.send_range(range).await {
                Ok(()) => {}
                Err(error) if self.report.results.is_empty() => return Err(error),
                // The client gets the results so far. If the error stays, its next request returns it.
                Err(_) => break,
            }
        }
        if !self.request.dry_run {
            self.engine.parts.context.access.audit(TallyKind::Change, self.who, "redrive", self.topic.name.as_str());
            let progress = ranges.iter().map(|range| OffsetCommit {
                topic: self.topic.name.clone(),
                partition: PartitionIndex(range.partition),
                offset: StartPosition::Offset(Offset(range.from)),
            });
            let committed =
                self.engine.parts.groups.commit_offsets(self.who, &self.group, progress.collect(), false).await;
            let has_sent = self.report.results.iter().any(|result| result.outcome == RedriveOutcome::Sent);
            committed.map_err(if has_sent { RedriveError::Uncommitted } else { RedriveError::Group })?;
        }
        ranges.retain(|range| range.from < range.to && self.left > 0);
        Ok(RedriveReport { remaining: ranges, ..self.report })
    }

    /// Whether the request has done enough. It handles at least one dead letter, however short its time is.
    fn is_done(&self) -> bool {
        let handled = self.report.results.len();
        self.left == 0 || handled >= limits::REDRIVE_RESULTS_MAX || (handled > 0 && Instant::now() >= self.deadline)
    }

    /// Sends the dead letters of a range, and leaves the rest in it. If a dead letter is refused, the range ends before it.
    async fn send_range<E: RedriveFailure>(&mut self, range: &mut RedriveRange) -> Result<(), E> {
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
            // An open transaction hides what follows. Only an empty read proves this: the marks of a follower can be old.
            if fetched.next_offset.0 <= range.from {
                range.to = range.from;
            }
            for record in fetched.take_records() {
                let record = record.map_err(RedriveError::from)?;
                range.from = record.offset.0.min(range.to);
                if range.from == range.to || self.is_done() {
                    return Ok(());
                }
                let result = self.redrive_record::<E>(partition, record).await?;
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
        found: RecordRef,
    ) -> Result<RedriveResult, E> {
        let offset = found.offset;
        let skipped = RedriveResult {
            partition: partition.0,
            offset: offset.0,
            outcome: RedriveOutcome::Skipped,
            to: None,
            to_partition: None,
            to_offset: None,
            redrive_count: None,
            reason: None,
        };
        let (letter, to) = match self.request.check_letter(&self.topic.name, &self.origins, &found.record) {
            Ok(checked) => checked,
            Err(reason) => return Ok(RedriveResult { reason: Some(reason), ..skipped }),
        };
        let result =
            RedriveResult { to: Some(to.to_string()), redrive_count: Some(letter.redrive_count + 1), ..skipped };
        if self.request.dry_run {
            return Ok(RedriveResult { outcome: RedriveOutcome::WouldBeSent, ..result });
        }
        if let Some(ticks) = &mut self.ticks {
            ticks.tick().await;
        }
        let target = self.engine.parts.context.catalog.get(&to);
        let bytes_max = target.map_or(usize::MAX, |topic| topic.state().config.max_message_bytes);
        match self
            .store(&to, original_record(found.record, &letter, bytes_max), partition, offset)
            .await
            .map_err(E::from)
        {
            Ok((outcome, placed)) => Ok(RedriveResult {
                outcome,
                to_partition: Some(placed.partition.0),
                to_offset: placed.offset.map(|offset| offset.0),
                ..result
            }),
            Err(error) => {
                let reason = error.refusal().ok_or(error)?;
                Ok(RedriveResult { outcome: RedriveOutcome::Refused, reason: Some(reason), ..result })
            }
        }
    }

    /// Stores the record of the dead letter at this offset.
    async fn store(
        &self,
        to: &TopicName,
        record: ProduceRecord,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<(RedriveOutcome, Placed), RedriveError> {
        // With a rate, the dead letter was read long ago.
        self.engine.authorize(self.who, Operation::Read, Resource::Topic(&self.topic.name)).map_err(denied)?;
        // Producing to a deleted topic would create it again, without its consumers.
        self.engine.describe_topic(self.who, to)?;
        // The key needs no digest, because the record at an offset never changes.
        let key = format!("redrive-{}-{}-{}", self.topic.id, partition.0, offset.0);
        let once = Idempotence::Key { key, body_digest: [0; 32] };
        let request = ProduceRequest { records: vec![record], once, ..ProduceRequest::default() };
        let produced = self.engine.produce(self.who, to, request).await?;
        let placed = produced.records[0].clone()?;
        Ok((if produced.duplicate { RedriveOutcome::SentAlready } else { RedriveOutcome::Sent }, placed))
    }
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

/// Even pauses. The first comes before the first record, so that the rate also holds across requests.
fn ticks(rate: NonZeroU32) -> Interval {
    let pause = (Duration::from_secs(1) / rate.get()).max(Duration::from_nanos(1));
    let mut ticks = interval_at(Instant::now() + pause, pause);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

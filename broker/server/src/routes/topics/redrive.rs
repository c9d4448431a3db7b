//! `POST …/redrive`: sends dead letters back to the topics that they come from. It reads, produces and commits as the caller, like
//! any consumer. The committed offsets of a group keep the progress. If they were not committed, idempotency keys prevent that a
//! dead letter is stored twice.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use levada_api::{Effect, GroupStart, Problem, Redrive, RedriveOutcome, RedriveRange, RedriveReport, RedriveResult};
use levada_engine::{
    Engine, FetchError, FetchRequest, GroupError, Idempotence, Isolation, OffsetCommit, ProduceRecord, ProduceRequest,
    StartPosition, TopicDescription,
};
use levada_log::RecordRef;
use levada_model::dead_letter::{DeadLetter, redrive_group, redriven_headers};
use levada_model::{GroupName, Offset, PartitionIndex, Principal, Record, Timestamp, TopicName, limits};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::problems::{fetch, group_name, invalid_field, produce};
use crate::request::{JsonBody, NoParams, TopicPath};
use crate::response::{Json, ProblemResponse};
use crate::state::{Caller, OpenEngine};

/// Most dead letters of one read.
const READ_RECORDS: usize = 100;

/// Send dead letters back
///
/// Each dead letter of this topic becomes a new record of its original topic, with the original key, value, headers and timestamp.
/// Its header `redrive_count` counts how often it was sent back. Dead letters that arrive during a run wait for the next run.
///
/// A request handles at most 1,000 dead letters, for about `wait_ms`. While `remaining` of the response is not empty, send it with
/// the next request. A request is safe to repeat: within a day, no dead letter is stored twice.
///
/// The committed offsets of the group `redrive.TOPIC` keep the progress: the dead letters below them were sent or skipped, and the
/// next run begins there.
#[utoipa::path(post, path = "/v1/topics/{topic}/redrive", operation_id = "redrive_dead_letters", tag = "Topics",
    request_body = Redrive,
    params(("topic" = String, Path, description = "The topic of the dead letters")),
    responses(
        (status = 200, description = "What happened to each dead letter, and what remains", body = RedriveReport),
        (status = 404, description = "`topic-not-found`"),
        (status = 409, description = "`group-not-empty`: the group `redrive.TOPIC` has members"),
        (status = 422, description = "`invalid-field`, also if `from` is required and absent"),
    ))]
pub(super) async fn redrive(
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    TopicPath(topic): TopicPath,
    _: NoParams,
    JsonBody(request): JsonBody<Redrive>,
) -> Result<Json<RedriveReport>, ProblemResponse> {
    if let Some(to) = &request.to
        && TopicName::new(to).map_err(|error| invalid_field("/to", error.to_string()))? == topic
    {
        return Err(invalid_field("/to", "expected another topic than that of the dead letters").into());
    }
    let wait_ms = request.wait_ms.unwrap_or(limits::REDRIVE_WAIT_MS_DEFAULT).min(limits::READ_WAIT_MS_MAX);
    let run = Run {
        group: GroupName::new(&redrive_group(topic.as_str())).map_err(|error| group_name(&error))?,
        topic: engine.inspect_topic(&who, &topic).await?,
        deadline: Instant::now() + Duration::from_millis(wait_ms),
        ticks: request.rate.map(ticks),
        left: request.max.unwrap_or(u64::MAX),
        report: RedriveReport { results: Vec::new(), lost: Vec::new(), remaining: Vec::new() },
        engine,
        who,
        request,
    };
    let ranges = match run.request.remaining.as_deref() {
        None | Some([]) => run.first_ranges().await?,
        Some(remaining) => run.checked_ranges(remaining)?,
    };
    run.send_ranges(ranges).await.map(Json)
}

/// The part of a run that one request does.
struct Run {
    engine: Engine,
    who: Principal,
    request: Redrive,
    topic: TopicDescription,
    group: GroupName,
    deadline: Instant,
    ticks: Option<Interval>,
    /// How many more to send.
    left: u64,
    report: RedriveReport,
}

impl Run {
    /// The offsets of a new run. They end at the present ends, because later dead letters may be records that this run sends back.
    async fn first_ranges(&self) -> Result<Vec<RedriveRange>, ProblemResponse> {
        let committed = match self.engine.group_offsets(&self.who, &self.group).await {
            Err(GroupError::NotFound(_)) => Vec::new(),
            offsets => offsets?,
        };
        let committed = committed.iter().filter(|offset| offset.topic == self.topic.name);
        let committed: BTreeMap<_, _> = committed.map(|offset| (offset.partition, offset.committed)).collect();
        let start = match self.request.from {
            None => self.check_unknown_progress(&committed).await.map(|()| StartPosition::Earliest)?,
            Some(GroupStart::Earliest) => StartPosition::Earliest,
            Some(GroupStart::Latest) => StartPosition::Latest,
            Some(GroupStart::Time(time)) => StartPosition::Time(Timestamp(time)),
        };
        let starts = self.topic.partitions.iter().map(|described| OffsetCommit {
            topic: self.topic.name.clone(),
            partition: described.partition,
            offset: committed.get(&described.partition).copied().map_or(start, StartPosition::Offset),
        });
        // A dry run of a commit finds the offsets, and fails if the progress could not be committed later.
        let starts = self.engine.commit_group_offsets(&self.who, &self.group, starts.collect(), true).await?;
        let ranges = starts.iter().zip(&self.topic.partitions).map(|(start, described)| RedriveRange {
            partition: start.partition.0,
            from: start.committed.0,
            to: described.last_stable_offset.max(start.committed).0,
        });
        Ok(ranges.collect())
    }

    /// Fails if a partition without committed offsets has dead letters that are older than idempotency keys. They may have been sent
    /// back, and would be stored again.
    async fn check_unknown_progress(&self, committed: &BTreeMap<PartitionIndex, Offset>) -> Result<(), Problem> {
        let since = Timestamp(self.engine.now().0.saturating_sub(limits::PRODUCER_EXPIRATION_MS));
        let firsts = self.engine.offsets_for_time(&self.who, &self.topic.name, Timestamp(0)).await;
        let firsts = firsts.map_err(|error| fetch::problem(&error))?.into_iter();
        let unknown = firsts.filter(|first| !committed.contains_key(&first.partition));
        let old = unknown.filter(|first| first.timestamp.is_some_and(|time| time < since));
        let old: Vec<_> = old.map(|first| first.partition.to_string()).collect();
        if old.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "no committed offsets for partition {}, and its dead letters are older than a day: they may have been sent back \
             before. Choose earliest to send them all, or time:MS or latest",
            old.join(", ")
        );
        Err(invalid_field("/from", detail))
    }

    fn checked_ranges(&self, ranges: &[RedriveRange]) -> Result<Vec<RedriveRange>, Problem> {
        let partitions = self.topic.partitions.iter();
        let mut ends: BTreeMap<_, _> = partitions.map(|it| (it.partition.0, it.high_watermark.0)).collect();
        for (index, range) in ranges.iter().enumerate() {
            if range.from > range.to || ends.remove(&range.partition).is_none_or(|end| range.to > end) {
                let detail = "expected offsets of the topic, once for each partition, as in the last response";
                return Err(invalid_field(format!("/remaining/{index}"), detail));
            }
        }
        Ok(ranges.to_vec())
    }

    async fn send_ranges(mut self, mut ranges: Vec<RedriveRange>) -> Result<RedriveReport, ProblemResponse> {
        for range in &mut ranges {
            match self.send_range(range).await {
                Ok(()) => {}
                Err(problem) if self.report.results.is_empty() => return Err(problem.into()),
                // The client gets the results so far. If the error stays, its next request returns it.
                Err(_) => break,
            }
        }
        if !self.request.dry_run {
            let progress = ranges.iter().map(|range| OffsetCommit {
                topic: self.topic.name.clone(),
                partition: PartitionIndex(range.partition),
                offset: StartPosition::Offset(Offset(range.from)),
            });
            let committed = self.engine.commit_group_offsets(&self.who, &self.group, progress.collect(), false).await;
            let has_sent = self.report.results.iter().any(|result| result.outcome == RedriveOutcome::Sent);
            let committed = committed.map_err(|error| ProblemResponse::from(error).0);
            committed.map_err(|problem| if has_sent { problem.effect(Effect::Partial) } else { problem })?;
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
    async fn send_range(&mut self, range: &mut RedriveRange) -> Result<(), Problem> {
        let partition = PartitionIndex(range.partition);
        while range.from < range.to && !self.is_done() {
            let read = self.engine.fetch(&self.who, &self.topic.name, partition, read_from(range.from)).await;
            let mut fetched = match read {
                Err(FetchError::BelowStart { log_start_offset, .. }) => {
                    self.report.lost.push(RedriveRange { to: log_start_offset.0, ..*range });
                    range.from = log_start_offset.0;
                    continue;
                }
                read => read.map_err(|error| fetch::problem(&error))?,
            };
            let gaps = fetched.gaps.iter().map(|gap| RedriveRange { from: gap.from.0, to: gap.to.0, ..*range });
            self.report.lost.extend(gaps);
            // An open transaction hides what follows. Only an empty read proves this: the marks of a follower can be old.
            if fetched.next_offset.0 <= range.from {
                range.to = range.from;
            }
            for record in fetched.take_records() {
                let record = record.map_err(|error| fetch::undecodable(&error))?;
                range.from = record.offset.0.min(range.to);
                if range.from == range.to || self.is_done() {
                    return Ok(());
                }
                let result = self.redrive_record(range.partition, record).await?;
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
    async fn redrive_record(&mut self, partition: u32, found: RecordRef) -> Result<RedriveResult, Problem> {
        let mut result = RedriveResult {
            partition,
            offset: found.offset.0,
            outcome: RedriveOutcome::Skipped,
            to: None,
            to_partition: None,
            to_offset: None,
            redrive_count: None,
            reason: None,
        };
        let (letter, to) = match self.check_letter(&found.record) {
            Ok(checked) => checked,
            Err(reason) => return Ok(RedriveResult { reason: Some(reason), ..result }),
        };
        (result.to, result.redrive_count) = (Some(to.to_string()), Some(letter.redrive_count + 1));
        if self.request.dry_run {
            return Ok(RedriveResult { outcome: RedriveOutcome::WouldBeSent, ..result });
        }
        if let Some(ticks) = &mut self.ticks {
            ticks.tick().await;
        }
        match self.store(&to, original_record(found.record, &letter), &mut result).await {
            Ok(()) => Ok(result),
            Err(ProblemResponse(problem)) if problem.retryable => Err(problem),
            Err(ProblemResponse(problem)) => {
                let reason = Some(format!("{} ({})", problem.detail, problem.code));
                Ok(RedriveResult { outcome: RedriveOutcome::Refused, reason, ..result })
            }
        }
    }

    /// The headers and the target of a dead letter, or why to skip it.
    fn check_letter(&self, record: &Record) -> Result<(DeadLetter, TopicName), String> {
        let letter = DeadLetter::parse(&record.headers).ok_or("it has no original_topic")?;
        if letter.redrive_count >= self.request.max_redrives.unwrap_or(limits::REDRIVES_DEFAULT) {
            return Err(format!("it was already sent back {} times", letter.redrive_count));
        }
        match TopicName::new(self.request.to.as_ref().unwrap_or(&letter.original_topic)) {
            Err(_) => Err("its original_topic is no valid name".to_owned()),
            Ok(to) if to == self.topic.name => Err("it comes from this topic itself".to_owned()),
            Ok(to) if to.is_internal() && self.request.to.is_none() => {
                Err("it comes from the state of a processor, not from a source".to_owned())
            }
            Ok(to) => Ok((letter, to)),
        }
    }

    /// Stores the record, and writes its position into the result.
    async fn store(
        &self,
        to: &TopicName,
        record: ProduceRecord,
        result: &mut RedriveResult,
    ) -> Result<(), ProblemResponse> {
        // Producing to a deleted topic would create it again, without its consumers.
        self.engine.describe_topic(&self.who, to)?;
        // The key needs no digest, because the record at an offset never changes.
        let key = format!("redrive-{}-{}-{}", self.topic.id, result.partition, result.offset);
        let once = Idempotence::Key { key, body_digest: [0; 32] };
        let request = ProduceRequest { records: vec![record], once, ..ProduceRequest::default() };
        let produced = self.engine.produce(&self.who, to, request).await;
        let produced = produced.map_err(|error| produce::problem(error, produce::no_pointer))?;
        let placed = produced.records[0].as_ref().map_err(|error| produce::append(error))?;
        result.outcome = if produced.duplicate { RedriveOutcome::SentAlready } else { RedriveOutcome::Sent };
        (result.to_partition, result.to_offset) = (Some(placed.partition.0), placed.offset.map(|offset| offset.0));
        Ok(())
    }
}

fn read_from(offset: u64) -> FetchRequest {
    FetchRequest {
        from: StartPosition::Offset(Offset(offset)),
        max_records: READ_RECORDS,
        max_bytes: limits::READ_BYTES_DEFAULT,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        filter: None,
        as_stored: false,
    }
}

fn original_record(record: Record, letter: &DeadLetter) -> ProduceRecord {
    let headers = redriven_headers(record.headers, letter.redrive_count + 1);
    // A negative timestamp means none.
    let timestamp = letter.original_timestamp.filter(|time| *time >= 0).map(Timestamp);
    ProduceRecord { record: Record { headers, ..record }, timestamp, partition: None }
}

/// Even pauses. The first comes before the first record, so that the rate also holds across requests.
fn ticks(rate: NonZeroU32) -> Interval {
    let pause = (Duration::from_secs(1) / rate.get()).max(Duration::from_nanos(1));
    let mut ticks = interval_at(Instant::now() + pause, pause);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

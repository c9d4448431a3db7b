//! The dead letters of queues. The coordinator's node stores a letter, and then finishes its record. A crash in between
//! stores no second letter, because each has an idempotency key.
//!
//! The letters are stored for the queue's owner. While a letter cannot be stored, its record stays dead, and the
//! description of the queue has the reason. The other letters pass it.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use levada_access::{Owner, Quota};
use levada_coordinator::{DeadRecords, DeadRun};
use levada_engine_errors::{ProduceError, TopicError};
use levada_extension::TopicPartition;
use levada_model::{
    Backoff, GroupName, Login, Offset, Principal, QueueConfig, RequestSource, TopicName, dead_letter, limits,
};
use levada_partition::Isolation;
use levada_reads::{Content, PartitionReader, RangeForm, Span};
use levada_running_coordinators::{CoordinatorHandle, GroupKind, Queues, missing_records};
use tokio::time::{Instant, sleep_until};

use super::source::{Letter, Origin};
use super::target::is_topic_of;
use super::{DeadLetterError, DeadLetters, PORTION_BYTES};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// The time after which a wait for a quota begins again, because the quota may have changed.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(1);

/// An error of any kind. Only its text is used, because each failure gets the same retry.
type Failure = Box<dyn Error + Send + Sync>;

/// One walk over the dead records of a queue.
struct Pass<'a> {
    queues: &'a Queues,
    coordinator: CoordinatorHandle<GroupKind>,
    queue: &'a GroupName,
    /// Where the pass continues in the partitions in which it has left dead records.
    from: BTreeMap<TopicPartition, Offset>,
}

impl DeadLetters {
    /// Stores the letters of the queues that this node coordinates. One queue does not delay the others.
    pub(crate) async fn serve_queues(self: Arc<Self>, queues: Arc<Queues>) {
        let with_dead = &self.groups.shards().kind().queues_with_dead;
        let mut served = BTreeSet::new();
        let mut tasks = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(queue) = tasks.next() => drop(served.remove(&queue)),
                queue = with_dead.wait_for(|all| all.difference(&served).next().cloned()) => {
                    with_dead.modify(|all| all.remove(&queue));
                    served.insert(queue.clone());
                    tasks.push(self.serve_queue(&queues, queue));
                }
            }
        }
    }

    /// Returns the name when the queue has no dead records, or its coordinator has moved.
    async fn serve_queue(&self, queues: &Queues, queue: GroupName) -> GroupName {
        let shards = self.groups.shards();
        let mut backoff = RETRY_BACKOFF;
        let errors = &shards.kind().letters_errors;
        while let Some(coordinator) = shards.by_key(queue.as_str()) {
            let mut pass = Pass { queues, coordinator, queue: &queue, from: BTreeMap::new() };
            match self.walk(&mut pass).await {
                Ok(()) if pass.from.is_empty() => break,
                Ok(()) => {}
                Err(error) => self.report(&queue, &error),
            }
            sleep_until(Instant::now() + backoff.next_wait()).await;
        }
        errors.lock().remove(&queue);
        queue
    }

    /// Tries each dead record once.
    async fn walk(&self, pass: &mut Pass<'_>) -> Result<(), Failure> {
        let queue = pass.queue;
        loop {
            let most = limits::REJECT_RECORDS_MAX as u64;
            let dead = pass.coordinator.read_durable(|machine| machine.dead_records_from(queue, &pass.from, most));
            let Some(dead) = dead.await? else { return Ok(()) };
            for runs in dead.runs.chunk_by(|a, b| a.partition == b.partition) {
                // A partition whose letters cannot be stored does not stop the others.
                if let Err(error) = self.store_runs(pass, &dead, runs).await {
                    self.report(queue, &error);
                    pass.from.insert(runs[0].partition, Offset(u64::MAX));
                }
            }
        }
    }

    fn report(&self, queue: &GroupName, error: &Failure) {
        if self.groups.shards().kind().letters_errors.lock().insert(queue.clone(), error.to_string()).is_none() {
            tracing::warn!(%queue, %error, "the dead letters of a queue wait");
        }
    }

    /// Stores the letters of the first records of runs of one partition, and finishes these records.
    async fn store_runs(&self, pass: &mut Pass<'_>, dead: &DeadRecords, runs: &[DeadRun]) -> Result<(), Failure> {
        let queue = pass.queue;
        let at = runs[0].partition;
        let epoch = dead.epoch;
        let (topic, partition) = pass.queues.locate(at).await?;
        let name = match &dead.topic {
            Some(name) => name.clone(),
            None => dead_letter::topic_of(topic.name())
                .map_err(|error| format!("{error}; name a topic in {}", QueueConfig::DEAD_LETTER_TOPIC))?,
        };
        let owner = self.owner_of(dead, topic.name())?;
        let meter = self.context.access.write_meter(&owner);
        if let Err(exceeded) = meter.check(Quota::BytesIn) {
            self.report(queue, &exceeded.into());
            sleep_until(Instant::now() + exceeded.wait.min(QUOTA_WAIT_MAX)).await;
            return Ok(());
        }
        let target = self.target(&owner, topic.name(), &name).await.map_err(|error| explain(dead, error))?;
        self.context.disks.check_topic(&target.topic.state())?;
        if target.topic.state().has_modules() {
            self.context.access.meter(owner.principal()).check(Quota::ModuleMs)?;
        }
        let ranges: Vec<_> = runs.iter().map(|run| run.offsets.clone()).collect();
        let memory = self.context.directory.reads().of(owner.principal());
        let reader =
            PartitionReader::new(&self.context, &topic, &partition, Isolation::ReadUncommitted).with_memory(&memory);
        let read =
            reader.read_ranges(&pass.queues.recent, &ranges, RangeForm::Records, PORTION_BYTES, PORTION_BYTES).await?;
        let missing = missing_records(&partition, &read);
        let mut offsets = Vec::new();
        let mut records = Vec::new();
        for Span { range, content, .. } in read.spans {
            let Content::Records(found) = content else { continue };
            let redrives = runs[range].redrives;
            for mut record in found {
                if redrives > 0 {
                    record.record.headers.retain(|header| header.name != dead_letter::REDRIVE_COUNT);
                    record.record.headers.push(dead_letter::count_header(redrives));
                }
                let origin = Origin {
                    location: &(topic.name().clone(), at.partition, record.offset),
                    timestamp: record.timestamp,
                    group: queue,
                    error: &runs[range].reason,
                    module: None,
                    attempts: Some(runs[range].delivery_count.into()),
                    step: None,
                };
                offsets.push((record.offset, redrives));
                records.push(origin.add_to(record.record));
            }
        }
        let mut letters = Vec::new();
        let mut stored = Vec::<(_, Range<Offset>)>::new();
        for ((offset, redrives), admitted) in offsets.into_iter().zip(self.admit(&target, records).await?) {
            match admitted {
                Ok(record) => {
                    // With the epoch, a record that is dead again after a reset gets a new letter. So does one that has
                    // returned.
                    let returned = if redrives > 0 { format!(" {redrives}") } else { String::new() };
                    let key =
                        format!("reject {queue} {} {} {offset} {epoch}{returned}", at.topic, at.partition).into_bytes();
                    letters.push(Letter { record, source: (topic.name().clone(), at.partition, offset), key });
                    match stored.last_mut() {
                        Some((_, last)) if last.end == offset => last.end = offset.advance(1),
                        _ => stored.push((at, offset..offset.advance(1))),
                    }
                }
                Err(reason) => {
                    let reason = format!("partition {}, offset {offset}: {reason}", at.partition);
                    self.report(queue, &DeadLetterError::Refused { topic: name.clone(), reason }.into());
                    pass.from.insert(at, offset.advance(1));
                }
            }
        }
        let bytes = letters.iter().map(|letter| letter.record.size_bytes()).sum();
        self.store_letters(&BTreeMap::from([(topic.name().clone(), target)]), letters).await?;
        meter.charge(Quota::BytesIn, bytes);
        if pass.from.is_empty() {
            self.groups.shards().kind().letters_errors.lock().remove(queue);
        }
        let finished = pass.coordinator.step_without_waiting(|machine, now, _| {
            machine.finish_dead(now, queue, epoch, &stored).and(machine.finish_missing(now, queue, None, &missing))
        });
        Ok(finished.await.map(drop)?)
    }

    /// A queue of an earlier version has not stored who named the topic. Then the letters for a topic's own topic of
    /// dead letters belong to the operator, and all others to the queue's creator. So do the letters of a queue that
    /// names no topic.
    fn owner_of(&self, dead: &DeadRecords, source: &TopicName) -> Result<Owner, Failure> {
        let stored = match &dead.owner {
            Some(owner) if self.context.access.remembers_groups() => Principal::named(&owner.name),
            Some(owner) => {
                let login = Login { groups: owner.groups.clone(), ..Login::default() };
                Principal::new(&owner.name, login, RequestSource::default())
            }
            None if dead.topic.as_ref().is_some_and(|name| is_topic_of(source, name)) => Principal::operator(),
            None => Principal::named(&dead.creator),
        };
        let who = self.context.access.owner(&stored);
        self.context.access.image().owner(&who).map_err(|absence| without_owner(dead, &format!("{who} {absence}")))
    }
}

fn explain(dead: &DeadRecords, error: DeadLetterError) -> Failure {
    match error {
        DeadLetterError::Produce(ProduceError::Denied(denied)) | DeadLetterError::Topic(TopicError::Denied(denied)) => {
            without_owner(dead, &denied.to_string())
        }
        error => error.into(),
    }
}

/// `reason` begins with the name of the principal.
fn without_owner(dead: &DeadRecords, reason: &str) -> Failure {
    let role = if dead.owner.is_some() { "the queue's owner" } else { "the queue has no owner, and its creator" };
    let again = if dead.topic.is_some() { " again" } else { "" };
    format!("{role} {reason}; to become the owner, set {}{again}", QueueConfig::DEAD_LETTER_TOPIC).into()
}

//! The task of a materialized view. It commits each version of the view's query in one transaction, with the ends that
//! the sources had before that version as its positions. It has no state: its first version is compared with its topic.
//!
//! Not here: the query (`views`), and the warnings of readers (`status::result_warnings`).

pub(crate) mod differences;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use levada_engine::{Committed, PartitionHandle, ProduceRecord, Topic};
use levada_extension::{LogLevel, TopicPartition};
use levada_metadata::{Command, Image, ResultImage, ResultUpdate};
use levada_model::{Backoff, CollectTree, Offset, PartitionIndex, Principal, Timestamp, limits};
use levada_partition::{Isolation, PartitionKey};
use levada_threads::{TaskUsage, is_simulated};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use self::differences::{RowWriter, WrittenRows};
use super::task::Plan;
use super::task::commit_session::{CommitSession, Stored, portion_len};
use crate::definition::TaskId;
use crate::document::permissions::present_owner;
use crate::registry::deferred_positions::DeferredPosition;
use crate::registry::processors::Processors;
use crate::state::positions::{Position, committed_counts};
use crate::state::progress::ViewProgress;
use crate::state::version_note::VersionNote;
use crate::status::writers::with_earlier;
use crate::steps::counts::Counts;
use crate::task_error::{Halt, TaskEnd};
use crate::types::ProcessorWaiting;
use crate::views::{RowHasher, ViewError, ViewVersion, ViewVersions};

/// The waits before the task starts again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
/// The rest after a version, as a multiple of its CPU time, as for a live query. A request that waits for the view
/// shortens the rest to a single such time.
const REST_FACTOR: u32 = 4;
/// How long the task waits for a request before it commits positions alone, or retries a failed version.
const DEFERRAL: Duration = Duration::from_millis(limits::PROCESSOR_POSITION_INTERVAL_MS);

/// The partitions of the sources, each with an end that it has had.
type Ends = Vec<(Arc<PartitionHandle>, Offset)>;

/// The only task of a view.
pub(crate) struct ViewTask {
    plan: Arc<Plan>,
    processors: Arc<Processors>,
    usage: Arc<TaskUsage>,
    session: CommitSession,
    /// The committed note, except that its time may be later.
    note: VersionNote,
    /// The positions that this session has committed.
    positions: BTreeMap<TopicPartition, Offset>,
    /// The counts, which are committed with the first partition of the sources.
    counts: Counts,
    /// The offsets of each partition of the view's topic, if only the view has changed them since the topic got all
    /// rows. None until then.
    sink_offsets: Option<Vec<Range<Offset>>>,
}

impl ViewTask {
    pub(crate) fn new(plan: Arc<Plan>, processors: Arc<Processors>) -> Self {
        Self {
            usage: TaskUsage::new(&plan.owner(&processors)),
            plan,
            processors,
            session: CommitSession::default(),
            note: VersionNote::default(),
            positions: BTreeMap::new(),
            counts: Counts::default(),
            sink_offsets: None,
        }
    }

    /// Runs until it is stopped. A failed version does not end the task, because the next write can fix the cause.
    pub(crate) async fn run(mut self) -> TaskEnd {
        let mut backoff = BACKOFF;
        let mut waiting = None;
        let end = loop {
            self.positions.clear();
            let Err(halt) = self.write_versions().await;
            self.report(None);
            std::mem::take(&mut self.session).abort(&self.processors).await;
            if !self.positions.is_empty() {
                backoff.reset();
            }
            let reason = match halt {
                Halt::Shutdown | Halt::Finished | Halt::Repartition => break TaskEnd::Stopped,
                _ if self.plan.is_outdated() || self.processors.engine.is_closing() => break TaskEnd::Stopped,
                Halt::Failed(failure) => break TaskEnd::Failed(failure),
                Halt::Restart(reason) | Halt::Backoff(reason) => reason,
            };
            if waiting.replace(reason.clone()).as_ref() != Some(&reason) {
                tracing::warn!(processor = %self.plan.definition.name, %reason, "a task of a processor restarts");
                self.plan.log(LogLevel::Warn, &format!("a task waits: {reason}"));
            }
            self.set_waiting(Some(reason));
            if timeout(backoff.next_wait(), self.plan.stopped()).await.is_ok() {
                break TaskEnd::Stopped;
            }
        };
        self.set_waiting(None);
        self.plan.control.rules_faults.lock().clear();
        end
    }

    async fn write_versions(&mut self) -> Result<!, Halt> {
        let plan = self.plan.clone();
        let engine = self.processors.engine.clone();
        let mut versions = self.open().await?;
        let mut deferred = None;
        loop {
            if plan.sink.is_deleted() {
                return Err(Halt::failed(format!("the sink topic {} was deleted", plan.sink.name())));
            }
            engine.check_disks(&plan.sink)?;
            let image = engine.image();
            let rewrite = if self.must_rewrite(&image) { image.results.get(plan.sink.name()).cloned() } else { None };
            drop(image);
            if self.has_sink_changed() || (rewrite.is_some() && self.sink_offsets.is_some()) {
                self.report(None);
                versions = self.open().await?;
            }
            let ends = self.source_ends();
            let time_before = self.usage.time();
            let usage = self.usage.clone();
            let failure = usage.count(pin!(self.write_version(&mut versions, &ends, rewrite))).await?;
            self.set_waiting(None);
            self.set_failure(failure).await?;
            drop(deferred);
            // A simulation must repeat, so its work takes no time.
            let work = if is_simulated() { Duration::ZERO } else { usage.time().saturating_sub(time_before) };
            deferred = Some(plan.until_stopped(self.wait(&mut *versions, &ends, work)).await.ok_or(Halt::Finished)?);
        }
    }

    /// Fences the earlier tasks, and begins with a query whose first version has all rows.
    async fn open(&mut self) -> Result<Box<dyn ViewVersions>, Halt> {
        let Self { plan, processors, .. } = self;
        let queries = processors.queries.wait_for(|queries| queries.as_ref().and_then(Weak::upgrade));
        let queries = plan.until_stopped(queries).await.ok_or(Halt::Finished)?;
        std::mem::take(&mut self.session).abort(processors).await;
        self.session = CommitSession::open(processors, &plan.definition, TaskId::View).await?;
        let committed = processors.engine.positions(&plan.group).await?;
        self.note = VersionNote::find(&committed, &plan.definition, plan.sink.id());
        self.sink_offsets = None;
        let first = self.source_ends().first().map(|(partition, _)| place_of(partition));
        self.counts = first.and_then(|at| committed_counts(&committed, &self.plan.definition, at)).unwrap_or_default();
        let owner = self.plan.owner(&self.processors);
        Ok(queries.open(owner, self.plan.spec.clone(), RowHasher(self.plan.sink.id())))
    }

    /// Returns why the version has failed, if it has. `rewrite` is the state of the result that wants all rows again.
    async fn write_version(
        &mut self,
        versions: &mut Box<dyn ViewVersions>,
        ends: &Ends,
        rewrite: Option<Arc<ResultImage>>,
    ) -> Result<Option<String>, Halt> {
        let written_rows = if rewrite.is_some() { WrittenRows::All } else { WrittenRows::Changed };
        let ViewVersion { as_of, changes, is_whole, mut warnings, flawed_values, reads_clock, read } =
            match self.plan.until_stopped(versions.next()).await.ok_or(Halt::Finished)? {
                Ok(version) => version,
                Err(ViewError::Unavailable(reason)) => return Err(Halt::Restart(reason)),
                Err(ViewError::Failed(reason)) => return Ok(Some(reason)),
            };
        let writer = RowWriter::new(&self.plan);
        let records = if is_whole {
            let owner = self.plan.owner(&self.processors);
            let differences =
                writer.differences(&self.processors.engine, &owner, &self.plan.sink, changes, written_rows);
            let (differences, compared) = self.plan.until_stopped(differences).await.ok_or(Halt::Finished)??;
            self.sink_offsets = Some(compared);
            differences
        } else {
            writer.records(changes)
        };
        let written = records.len() as u64;
        let row_starts = (is_whole && written_rows == WrittenRows::All).then(|| self.row_starts(&records));
        self.expect_in_sink(&records);
        if let Some(refusal) = self.store(records).await? {
            *versions = self.open().await?;
            return Ok(Some(format!("its topic refuses a row: {refusal}")));
        }
        self.counts.records_in += read;
        self.counts.records_out += written;
        let document = self.plan.definition.image.version;
        self.note.date_warnings(&mut warnings, self.processors.engine.now());
        let note = VersionNote {
            document,
            as_of: Some(as_of),
            reads_clock,
            warnings,
            flawed_values,
            ..VersionNote::default()
        };
        let has_new_note = note != VersionNote { as_of: note.as_of, ..self.note.clone() };
        self.note = note;
        let has_moved = ends.iter().any(|(partition, end)| self.positions.get(&place_of(partition)) != Some(end));
        if written > 0 || has_new_note || has_moved {
            self.commit(ends).await?;
        }
        if let Some((rewrite, row_starts)) = rewrite.zip(row_starts) {
            self.end_rewrite(&rewrite, row_starts).await?;
        }
        self.processors.counters.records_in.add(read);
        self.processors.counters.records_out.add(written);
        let now = self.processors.engine.now();
        let rests_until = self.refresh_ms().map(|ms| Timestamp(now.0.saturating_add_unsigned(ms)));
        self.report(Some(ViewProgress { document, rests_until }));
        Ok(None)
    }

    /// Whether a change of definitions wants all rows again. The views before this one must have their new rows first.
    fn must_rewrite(&self, image: &Image) -> bool {
        image.awaits_rewrite(self.plan.sink.name())
            && with_earlier(image, image.writers_for(&self.plan.definition.name).into_iter())
                .iter()
                .all(|earlier| !image.awaits_rewrite(&image.processors[earlier].spec.sink))
    }

    /// Where the rows of a whole version will begin: after the compared records and the tombstones. A record of another
    /// writer can only make such an offset too low.
    fn row_starts(&self, records: &[ProduceRecord]) -> Vec<(PartitionIndex, Offset)> {
        let compared = self.sink_offsets.iter().flatten();
        let mut starts: Vec<_> = (0..).map(PartitionIndex).zip(compared.map(|offsets| offsets.end)).collect();
        for partition in records.iter().filter(|new| new.record.value.is_none()).filter_map(|new| new.partition) {
            if let Some((_, start)) = starts.get_mut(partition.0 as usize) {
                *start = start.advance(1);
            }
        }
        starts
    }

    /// Ends a rewrite. If a definition has changed again since, the mark stays, and the next version has all rows too.
    async fn end_rewrite(
        &self,
        rewrite: &Arc<ResultImage>,
        row_starts: Vec<(PartitionIndex, Offset)>,
    ) -> Result<(), Halt> {
        let definition = &self.plan.definition;
        let command =
            Command::MarkResult { topic: self.plan.sink.name().clone(), update: ResultUpdate::RowsFrom(row_starts) };
        let is_current = &|image: &Image| {
            image.processors.get(&definition.name).is_some_and(|view| view.version == definition.image.version)
                && image.results.get(self.plan.sink.name()).is_some_and(|now| Arc::ptr_eq(now, rewrite))
        };
        let proposed = self.processors.engine.propose_if(&Principal::broker(), command, is_current).await;
        proposed.map(drop).map_err(|error| Halt::Restart(format!("the start of its rows cannot be stored: {error}")))
    }

    /// Each record takes an offset, and so does the transaction's marker in each of their partitions.
    fn expect_in_sink(&mut self, records: &[ProduceRecord]) {
        let partitions = records.iter().filter_map(|new| new.partition);
        let marked: BTreeSet<_> = partitions.clone().collect_tree();
        for partition in partitions.chain(marked) {
            if let Some(offsets) = self.sink_offsets.as_mut().and_then(|all| all.get_mut(partition.0 as usize)) {
                offsets.end = offsets.end.advance(1);
            }
        }
    }

    /// Adds records to the transaction. Returns why the topic refuses one, if it does.
    async fn store(&mut self, records: Vec<ProduceRecord>) -> Result<Option<String>, Halt> {
        let Self { plan, processors, session, .. } = self;
        let owner = present_owner(&processors.engine, &plan.owner(processors)).map_err(Halt::Backoff)?;
        let mut rest = records.into_iter();
        while rest.len() > 0 {
            let count = portion_len(rest.as_slice().iter().map(|new| new.record.size_bytes()));
            let portion = rest.by_ref().take(count).collect();
            match session.produce(processors, &owner, &plan.sink, portion, plan.encoding.clone()).await? {
                Stored::All => (),
                Stored::Refused(mut refused) => return Ok(Some(refused.swap_remove(0).1)),
                Stored::Failed(rejection) => return Ok(Some(rejection.reason)),
            }
        }
        Ok(None)
    }

    /// Commits the stored records with the note, and with these ends as positions.
    async fn commit(&mut self, ends: &[(Arc<PartitionHandle>, Offset)]) -> Result<(), Halt> {
        let Self { plan, processors, session, .. } = self;
        let engine = &processors.engine;
        let first = plan.sink.state().partition(PartitionIndex(0)).cloned().ok_or(Halt::Finished)?;
        let mut commits: Vec<(TopicPartition, Committed)> = vec![self.note.to_commit(engine, &plan.definition, &first)];
        for (index, (partition, end)) in ends.iter().enumerate() {
            let counts = (index == 0).then_some(&self.counts);
            if counts.is_some() || self.positions.get(&place_of(partition)) != Some(end) {
                commits.push(Position::at(*end).to_commit(engine, &plan.definition, partition, None, counts));
            }
        }
        let began = Instant::now();
        let _permit = processors.commits.acquire().await.expect("it is never closed");
        session.prepare(processors, &plan.group, commits).await?;
        session.commit(processors).await?;
        processors.counters.commits.lock().add(began.elapsed());
        processors.recent_findings.forget(&plan.definition.name);
        self.positions.extend(ends.iter().map(|(partition, end)| (place_of(partition), *end)));
        Ok(())
    }

    /// The readers get a failure with the note, and the state of the processor shows it.
    async fn set_failure(&mut self, failure: Option<String>) -> Result<(), Halt> {
        let Some(reason) = failure else {
            self.plan.control.rules_faults.lock().clear();
            return Ok(());
        };
        if self.note.failure.replace(reason.clone()).as_ref() != Some(&reason) {
            tracing::warn!(processor = %self.plan.definition.name, %reason, "a version of a materialized view failed");
            self.plan.log(LogLevel::Error, &format!("a version has failed: {reason}"));
            self.commit(&[]).await?;
        }
        self.plan.control.rules_faults.lock().insert(self.own_partition(), reason);
        Ok(())
    }

    /// Waits until the next version is due. `work` is the CPU time of the last one, which had these ends.
    async fn wait(&mut self, versions: &mut dyn ViewVersions, ends: &Ends, work: Duration) -> DeferredPosition {
        let now = Instant::now();
        let rest_end = now + (work * REST_FACTOR).max(Duration::from_millis(self.plan.spec.commit_interval_ms));
        let is_due = if self.note.failure.is_some() {
            sleep_until(rest_end).await;
            false
        } else {
            sleep_until(now + work.max(Duration::from_millis(self.refresh_ms().unwrap_or(0)))).await;
            versions.until_due().now_or_never().is_some() || self.stay_present(versions, ends).await
        };
        let deferred = self.plan.control.deferred_positions.defer();
        let without_request = async {
            if !is_due {
                let _ = timeout(DEFERRAL, versions.until_due()).await;
            }
            sleep_until(rest_end).await;
        };
        tokio::select! {
            biased;
            () = deferred.wanted() => {}
            () = without_request => {}
        }
        deferred
    }

    /// Waits while the version is the present one, and notes until when that was. So the age of a failed view does not
    /// count the quiet time before the failure. Returns whether the next version is due.
    async fn stay_present(&mut self, versions: &mut dyn ViewVersions, ends: &Ends) -> bool {
        let is_due = tokio::select! {
            biased;
            () = versions.until_due() => true,
            () = self.until_news(ends) => self.has_sink_changed(),
            () = self.processors.engine.wait_for_image(|image| self.must_rewrite(image)) => true,
        };
        self.note.as_of = Some(self.processors.engine.now());
        is_due
    }

    /// Returns when a source has records after these ends, which need not concern the query, or a topic has changed.
    async fn until_news(&self, ends: &Ends) {
        let woken = Arc::new(Notify::new());
        let mut waiters = Vec::new();
        for topic in self.sources().chain([self.plan.sink.clone()]) {
            waiters.push(topic.watchers().register(Isolation::ReadUncommitted, Offset(0), &woken));
        }
        for (partition, end) in ends {
            waiters.push(partition.waiters().register(Isolation::ReadCommitted, *end, &woken));
        }
        for (partition, offsets) in self.plan.sink.state().partitions().zip(self.sink_offsets.iter().flatten()) {
            waiters.push(partition.waiters().register(Isolation::ReadUncommitted, offsets.end, &woken));
        }
        let present = self.source_ends();
        if present.iter().map(|(_, end)| end).eq(ends.iter().map(|(_, end)| end)) && !self.has_sink_changed() {
            woken.notified().await;
        }
    }

    /// The query reports a source that is missing.
    fn sources(&self) -> impl Iterator<Item = Arc<Topic>> {
        self.plan.spec.sources.iter().filter_map(|source| self.processors.engine.topic(&source.topic))
    }

    /// Returns the sources' ends as this node knows them. A version that begins later has all records before them.
    fn source_ends(&self) -> Ends {
        let mut ends = Ends::new();
        for topic in self.sources() {
            ends.extend(
                topic.state().partitions().map(|partition| (partition.clone(), partition.last_stable_offset())),
            );
        }
        ends
    }

    /// Whether the view's topic has lost records, has those of another writer, or has other partitions.
    fn has_sink_changed(&self) -> bool {
        let Some(expected) = &self.sink_offsets else { return false };
        let state = self.plan.sink.state();
        state.active_count as usize != expected.len()
            || state.partitions().zip(expected).any(|(partition, offsets)| {
                partition.log_start() != offsets.start || partition.high_watermark() > offsets.end
            })
    }

    fn refresh_ms(&self) -> Option<u64> {
        self.plan.spec.view()?.refresh_ms
    }

    fn report(&self, progress: Option<ViewProgress>) {
        self.plan.control.progress(self.own_partition()).lock().view = progress;
    }

    fn set_waiting(&self, reason: Option<String>) {
        if let Some(first) = self.sources().next() {
            let progress = self.plan.control.progress((first.id(), PartitionIndex(0)));
            progress.lock().waiting = reason.map(ProcessorWaiting::because);
        }
    }

    fn own_partition(&self) -> PartitionKey {
        (self.plan.sink.id(), PartitionIndex(0))
    }
}

fn place_of(partition: &PartitionHandle) -> TopicPartition {
    TopicPartition { topic: partition.topic_id(), partition: partition.index() }
}

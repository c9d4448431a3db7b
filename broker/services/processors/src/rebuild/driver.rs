//! Takes the steps of a rebuild. Each node has a driver for it, which works while its node is the controller. Each step
//! can be repeated from its start, so a driver needs nothing from the one before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use levada_metadata::{Command, Image, Rebuild, RebuildChange, RebuildPhase};
use levada_model::{Backoff, GroupName, NodeId, Operation, ProcessorName, Resource, TopicName};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout};

use super::effects::{ID_PREFIX, ResultCheck, describe_losses};
use super::failures::Failures;
use super::publisher::Publisher;
use super::stream_times::OldTimes;
use crate::changes::commands::finish_deletion;
use crate::definition::Definition;
use crate::error::ProcessorError;
use crate::range_reads::fresh_topic;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::followed;
use crate::status::writers::WriterWait;
use crate::task_error::Halt;
use crate::types::ProcessorState;

/// The waits between two checks of the shadows.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));
/// The waits before a step is repeated.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
/// The least time between two reports of the progress, each of which is a command of the metadata.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Readers wait while the shadows pass the old queries. After this time, the new queries do the rest.
const OVERTAKING_MAX: Duration = Duration::from_secs(30);

struct Driver {
    processors: Arc<Processors>,
    id: ProcessorName,
}

impl Processors {
    /// Starts a driver for each rebuild that has none.
    pub(crate) fn follow_rebuilds(self: &Arc<Self>) {
        let mut registry = self.registry.lock();
        let Ok(runtime) = Handle::try_current() else { return };
        if registry.closing {
            return;
        }
        registry.rebuilds.retain(|_, driver| !driver.is_finished());
        let image = self.engine.image();
        for rebuild in image.running_rebuilds() {
            registry.rebuilds.entry(rebuild.id.clone()).or_insert_with(|| {
                let driver = Driver { processors: self.clone(), id: rebuild.id.clone() };
                runtime.spawn(Box::pin(driver.run(image.clone())))
            });
        }
        if !self.engine.is_controller() {
            if let Some(sweep) = registry.rebuild_sweep.take() {
                sweep.abort();
            }
        } else if registry.rebuild_sweep.is_none()
            && (!image.rebuilds.is_empty() || image.results.keys().any(|topic| image.rebuilds_of(topic) > 0))
        {
            registry.rebuild_sweep = Some(runtime.spawn(Box::pin(self.clone().sweep())));
        }
    }

    /// An earlier controller may have died between the end of a rebuild and its clean-up.
    async fn sweep(self: Arc<Self>) {
        let mut backoff = RETRY_BACKOFF;
        while self.delete_ended_groups().await.is_err_and(|halt| !matches!(halt, Halt::Shutdown)) {
            sleep_until(Instant::now() + backoff.next_wait()).await;
        }
    }

    async fn delete_ended_groups(&self) -> Result<(), Halt> {
        let prefix = GroupName::of_processor(&ProcessorName::new(ID_PREFIX).expect("it is a valid name"));
        let groups = self.engine.saved_groups().await?;
        // The image is newer than the list, so it has each running rebuild that has a group there.
        self.engine.catch_up().await?;
        let image = self.engine.image();
        let used: Vec<GroupName> =
            image.processors.keys().chain(image.rebuilds.keys()).map(GroupName::of_processor).collect();
        for group in groups {
            if group.name.as_str().starts_with(prefix.as_str()) && !used.contains(&group.name) {
                self.engine.groups().delete_positions(&group.name, u64::MAX).await?;
            }
        }
        Ok(())
    }
}

impl Driver {
    /// `first` is an image that has the rebuild.
    async fn run(self, first: Arc<Image>) {
        let engine = &self.processors.engine;
        let mut backoff = RETRY_BACKOFF;
        loop {
            engine.wait_for_image(|image| engine.is_controller() || self.find(image).is_none()).await;
            let Some(rebuild) = self.find(&engine.image()) else { break };
            let is_over = engine.wait_for_image(|image| {
                !engine.is_controller() || self.find(image).is_none_or(|now| now.phase != rebuild.phase)
            });
            let taken = tokio::select! {
                biased;
                () = is_over => Ok(()),
                taken = self.take_step(&rebuild) => taken,
            };
            match taken {
                Err(Halt::Shutdown) => return,
                Ok(()) | Err(Halt::Finished) => backoff = RETRY_BACKOFF,
                Err(halt) => self.report(0, Some(halt.into_reason())).await,
            }
            if self.find(&engine.image()).is_some_and(|now| now.phase == rebuild.phase) {
                sleep_until(Instant::now() + backoff.next_wait()).await;
            }
        }
        if engine.is_controller() {
            self.clean_up(&first).await;
        }
    }

    /// Returns the rebuild, or `None` if it has ended.
    fn find(&self, image: &Image) -> Option<Arc<Rebuild>> {
        image.running_rebuilds().find(|rebuild| rebuild.id == self.id).cloned()
    }

    async fn take_step(&self, rebuild: &Rebuild) -> Result<(), Halt> {
        let change = match rebuild.phase {
            RebuildPhase::Building => match self.build(rebuild).await {
                Err(Halt::Failed(failure)) => RebuildChange::Fail(failure.reason),
                losing => RebuildChange::Publish(losing?),
            },
            RebuildPhase::Overtaking => {
                self.stop_tasks(rebuild.processors().cloned().collect()).await?;
                // The shadows process all that the old queries have processed, so that no total goes back.
                _ = wait_for_shadows(rebuild).finish(&self.processors, OVERTAKING_MAX).await;
                _ = timeout(OVERTAKING_MAX, self.reach_old_times(rebuild)).await;
                RebuildChange::Freeze
            }
            RebuildPhase::Copying => {
                self.stop_tasks(rebuild.shadows().cloned().collect()).await?;
                Publisher::open(&self.processors, rebuild).await?.publish().await?
            }
            RebuildPhase::Failed => return Ok(()),
        };
        self.propose(change).await
    }

    /// Waits for the shadows, judges their rows, and returns the topics that lack records.
    async fn build(&self, rebuild: &Rebuild) -> Result<Vec<TopicName>, Halt> {
        self.follow_shadows(rebuild).await?;
        // The second round has the records that arrived during the first. So little is left for the time in which
        // readers wait.
        self.follow_shadows(rebuild).await?;
        self.reach_old_times(rebuild).await?;
        self.check_shadows(rebuild).await?;
        let lacking = self.check_results(rebuild).await?;
        self.check_disks(rebuild).await?;
        Ok(lacking)
    }

    /// Waits until the shadows have processed all that is stored now.
    async fn follow_shadows(&self, rebuild: &Rebuild) -> Result<(), Halt> {
        let mut report_at = Instant::now() + REPORT_INTERVAL;
        let mut wait = wait_for_shadows(rebuild);
        let mut backoff = CHECK_BACKOFF;
        while let Some(lag) = wait.check(&self.processors).await {
            if rebuild.phase == RebuildPhase::Building && (lag.is_stopped || Instant::now() >= report_at) {
                self.check_shadows(rebuild).await?;
                report_at = Instant::now() + REPORT_INTERVAL;
            }
            sleep_until(Instant::now() + backoff.next_wait()).await;
        }
        Ok(())
    }

    /// Advances each shadow to the stream time of its old processor, and waits for the rows that this gives.
    async fn reach_old_times(&self, rebuild: &Rebuild) -> Result<(), Halt> {
        let processors = &self.processors;
        let image = processors.engine.image();
        if !image.nodes.is_upgraded() {
            return Ok(());
        }
        for stage in &rebuild.stages {
            let old = OldTimes::read(processors, &image, [&stage.name, &stage.shadow]).await.map_err(retry)?;
            let Some(old) = old else { continue };
            let mut backoff = CHECK_BACKOFF;
            loop {
                self.follow_shadows(rebuild).await?;
                let missing = old.missing(processors).await.map_err(retry)?;
                if missing.is_empty() {
                    break;
                }
                old.send(processors, missing).await.map_err(retry)?;
                sleep_until(Instant::now() + backoff.next_wait()).await;
                if rebuild.phase == RebuildPhase::Building {
                    self.check_shadows(rebuild).await?;
                }
            }
            self.follow_shadows(rebuild).await?;
        }
        Ok(())
    }

    /// Fails if a shadow has failed, and reports the progress otherwise.
    async fn check_shadows(&self, rebuild: &Rebuild) -> Result<(), Halt> {
        let engine = &self.processors.engine;
        // A rebuild that waited for a full quota would keep it full, and so stop the old queries and the producers.
        rebuild
            .results
            .iter()
            .try_for_each(|result| engine.check_storage_quota(&result.topic))
            .map_err(Halt::failed)?;
        let mut percent = 99;
        let mut message = None;
        for stage in &rebuild.stages {
            engine.room_for_state(&stage.shadow).map_err(Halt::failed)?;
            let info = self.processors.get(&stage.shadow).await.map_err(retry)?;
            if let ProcessorState::Failed { reason, .. } = info.state {
                return Err(Halt::failed(format!("the new {} has stopped: {reason}", stage.name)));
            }
            let done: u64 = info.tasks.iter().map(|task| task.records_in).sum();
            let lag: u64 = info.tasks.iter().map(|task| task.lag).sum();
            let without_records = if info.tasks.is_empty() { 0 } else { percent };
            percent = percent.min((100 * done).checked_div(done + lag).unwrap_or(without_records));
            message = message.or_else(|| info.tasks.into_iter().find_map(|task| Some(task.waiting?.reason)));
        }
        self.report(u8::try_from(percent).expect("at most 99"), message.map(|text| with_final_names(rebuild, text)))
            .await;
        Ok(())
    }

    /// Repeats the checks of the start, and returns the topics that lack records which the user has not given up.
    async fn check_results(&self, rebuild: &Rebuild) -> Result<Vec<TopicName>, Halt> {
        let engine = &self.processors.engine;
        let image = engine.image();
        self.find(&image).ok_or(Halt::Finished)?;
        let specs: Vec<_> = rebuild.shadows().map(|shadow| image.processors[shadow].spec.clone()).collect();
        let mut lacking = Vec::new();
        for result in &rebuild.results {
            let [real, hidden] =
                [&result.topic, &result.hidden].map(|topic| Some(image.topics.get(topic)?.active_count()));
            if real != hidden {
                return Err(Halt::failed(format!("the topic {} was deleted, or has other partitions", result.topic)));
            }
            let check = ResultCheck { engine, image: &image, rebuild, specs: &specs, result };
            if !result.is_table && check.used_topic().await?.is_some() {
                let owner = engine.owner(&rebuild.owner);
                engine.check_access(&owner, Operation::Delete, Resource::Topic(&result.topic)).map_err(Halt::failed)?;
            }
            if !result.may_have_errors {
                self.check_failures(check).await?;
            }
            if result.may_lose_rows {
                continue;
            }
            let losses = check.losses(&BTreeSet::new()).await?;
            if !losses.is_empty() {
                let reason = describe_losses(&result.name, &losses);
                return Err(Halt::failed(format!("{reason}: start it again, and accept that loss")));
            }
            if check.keeps_lacking().await? {
                lacking.push(result.topic.clone());
            }
        }
        Ok(lacking)
    }

    /// Fails if the new queries of a result have failed on more records than the old ones.
    async fn check_failures(&self, check: ResultCheck<'_>) -> Result<(), Halt> {
        let ResultCheck { image, rebuild, result, .. } = check;
        if check.used_topic().await?.is_none() {
            return Ok(());
        }
        let own = check.own_stages().await?;
        let shadows = rebuild.shadows().filter(|shadow| own.contains(&&*image.processors[*shadow].spec));
        let shadows: Vec<_> = shadows.cloned().collect();
        let new = Failures::of(&self.processors, image, &shadows).await?;
        if new.worse_than(&Failures::default()).is_none() {
            return Ok(());
        }
        let old_stages: Vec<_> = image.writers_of(&result.topic).flat_map(|writer| image.stages(writer)).collect();
        // The old queries may not have got to the bad records yet.
        _ = WriterWait::of(old_stages.iter().rev().cloned().collect()).finish(&self.processors, OVERTAKING_MAX).await;
        let old = Failures::of(&self.processors, image, &old_stages).await?;
        let Some(first) = new.worse_than(&old) else { return Ok(()) };
        let name = &result.name;
        let reason = format!(
            "{name} keeps its old rows, because its new query has errors that the old one has not: {first}; remove the cause, or \
             add ACCEPT ERRORS OF {name} (for levada apply: --accept-errors {name})"
        );
        Err(Halt::failed(with_final_names(rebuild, reason)))
    }

    /// Fails if a disk lacks the room for a copy of the hidden topics. While they are published, a low disk would also
    /// stop the readers.
    async fn check_disks(&self, rebuild: &Rebuild) -> Result<(), Halt> {
        let engine = &self.processors.engine;
        let image = engine.image();
        let mut needed = BTreeMap::<NodeId, u64>::new();
        for result in &rebuild.results {
            let hidden = fresh_topic(engine, &result.hidden).await?.ok_or(Halt::Finished)?;
            for (index, row) in image.topics.get(&result.topic).into_iter().flat_map(|real| real.rows()) {
                let bytes = hidden.state().partition(index).map_or(0, |partition| partition.size_bytes());
                row.replicas.iter().for_each(|node| *needed.entry(*node).or_default() += bytes);
            }
        }
        for (node, bytes) in needed {
            if let Some(room) = engine.disk_room(node).filter(|room| *room < bytes) {
                return Err(Halt::failed(format!(
                    "publishing its rows needs {bytes} bytes at node {node}, whose disk has {room} bytes above \
                     --disk-min-free-bytes: free some space, and start it again"
                )));
            }
        }
        Ok(())
    }

    /// Returns when these paused processors can commit nothing more, also on a node that is cut off.
    async fn stop_tasks(&self, names: Vec<ProcessorName>) -> Result<(), Halt> {
        for name in names {
            followed(self.processors.clone(), name.clone(), false).await.map_err(retry)?;
            let Some(definition) = Definition::find(&self.processors.engine.image(), &name) else { continue };
            for task in definition.transactional_tasks() {
                self.processors.fence(&name, task).await?;
            }
        }
        Ok(())
    }

    /// Stores the progress, if it is new. A failure does not hold up the rebuild.
    async fn report(&self, percent: u8, message: Option<String>) {
        let stored = self.find(&self.processors.engine.image());
        if stored.is_some_and(|stored| percent > stored.percent || message != stored.message)
            && let Err(error) = self.propose(RebuildChange::Report { percent, message }).await
        {
            tracing::debug!(rebuild = %self.id, ?error, "the progress of a rebuild was not stored");
        }
    }

    async fn propose(&self, change: RebuildChange) -> Result<(), Halt> {
        self.processors.propose(Command::Rebuild { id: self.id.clone(), change }).await.map_err(retry)
    }

    /// Deletes the groups that nothing needs any more.
    async fn clean_up(&self, first: &Image) {
        let rebuild = &first.rebuilds[&self.id];
        let now = self.processors.engine.image();
        let names = rebuild.shadows().chain(&rebuild.deleted).chain([&self.id]);
        let unused: Vec<_> = names.filter(|name| !now.processors.contains_key(*name)).cloned().collect();
        if let Err(error) = finish_deletion(self.processors.clone(), first, &unused, false).await {
            tracing::warn!(rebuild = %self.id, %error, "the positions of a rebuild were not deleted");
        }
    }
}

fn wait_for_shadows(rebuild: &Rebuild) -> WriterWait {
    WriterWait::of(rebuild.stages.iter().rev().map(|stage| stage.shadow.clone()).collect())
}

/// Users know no shadows. The last one comes first, because the name of an earlier one can be the start of its name.
fn with_final_names(rebuild: &Rebuild, text: String) -> String {
    rebuild.stages.iter().rfold(text, |text, stage| text.replace(stage.shadow.as_str(), stage.name.as_str()))
}

fn retry(error: ProcessorError) -> Halt {
    match error {
        ProcessorError::Closing => Halt::Shutdown,
        error => Halt::Restart(error.to_string()),
    }
}

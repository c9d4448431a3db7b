//! Changes of processors.
//!
//! A change is one command to the metadata; then its caller waits until the runners of all live nodes have followed it.
//! Each change continues if the future of the caller is dropped. What it does after the command may come late, or
//! never.
//!
//! The stages of a query are paused, resumed, reset, deleted and given to another owner together. Their documents are
//! changed in `statements`.
//!
//! The changes are in one file because they share the way in which a command is proposed and followed.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{CommandError, FenceError, GroupError};
use levada_membership::Change;
use levada_metadata::{Command, Image, ProcessorImage, ProcessorSpec, QuerySpec, Refusal, ResetImage};
use levada_model::{Backoff, GroupName, Principal, ProcessorName, ShareUse, ShareUsed, check_share, limits};
use levada_threads::run_to_completion;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{sleep, timeout};

use super::check::check;
use super::defaults::spec_to_store;
use super::flaws::{end_update, flaw_warnings, processor_updates, reset_updates, update_commands};
use super::generations::state_conflict;
use super::rebuild_guard::check_rebuilds;
use crate::definition::Definition;
use crate::document::permissions::{authorize_put, describe_cycle};
use crate::error::ProcessorError;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::followed;
use crate::types::{ProcessorInfo, ProcessorReset, ResetOutcome};

/// How long a caller waits until the tasks have followed a change.
const FOLLOW_WAIT_MAX: Duration = Duration::from_secs(30);
/// The waits before the positions of a deleted processor are deleted again, while the coordinator of its group is
/// loading.
const DELETE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

impl Processors {
    /// Creates a processor, or changes its document at the next batch boundary. Returns when the tasks run with the new
    /// document, and whether the processor is new. The same document again restarts a processor that stopped because of
    /// a record.
    pub(crate) async fn put(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        spec: ProcessorSpec,
    ) -> Result<(ProcessorInfo, bool), ProcessorError> {
        refuse_stage(&self.engine.image(), name)?;
        let spec = spec_to_store(&self.engine, name, spec);
        let mut checked = check(&self.engine, who, &spec, &[]).await?;
        let this = self.clone();
        let who = who.clone();
        let name = name.clone();
        complete(async move {
            let changes = this.lock_changes(&name).await;
            let spec = Arc::new(spec);
            this.follow_image();
            let (before, Change { image, .. }) = loop {
                let known = this.engine.image();
                // Again, because the processor may have been created or got another owner since.
                authorize_put(&this.engine, &who, (&name, known.processors.get(&name).map(|old| &**old)), &spec)?;
                refuse_stage(&known, &name)?;
                check_processor_share(&known, &who, &[&name], &[], this.processors_max)?;
                let updates = update_commands(&processor_updates(&this.engine, &known, &name, &spec).await);
                let command =
                    this.put_command(&known, &who.without_login(), &name, &spec).await?.with_result_updates(updates);
                let fits = &|image: &Image| {
                    is_unchanged(&known, image, &name)
                        && check_processor_share(image, &who, &[&name], &[], this.processors_max).is_ok()
                        && this.engine.are_modules_active(&checked)
                };
                if let Some(change) = this.propose_if(&who, command, Some(&spec), fits).await? {
                    break (Definition::find(&known, &name), change);
                }
                // Another version of a module may be active since the check.
                checked = check(&this.engine, &who, &spec, &[]).await?;
            };
            let definition = Definition::get(&image, &name)?;
            let is_new = before.is_none();
            let retries = before.as_ref().is_some_and(|before| Arc::ptr_eq(&before.image, &definition.image));
            this.notify(&name, retries);
            drop(changes);
            let this = followed(this, name, retries).await?;
            this.fence_removed(before, Some(&definition)).await?;
            Ok((this.info(&definition).await?, is_new))
        })
        .await
    }

    /// Applies a command to each stage, and describes the processor when the tasks have followed. For `retries`, see
    /// [`notify_stages`](Self::notify_stages).
    pub(crate) async fn change_and_follow(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        command: Box<dyn Fn(ProcessorName) -> Command + Send + Sync>,
        retries: bool,
    ) -> Result<ProcessorInfo, ProcessorError> {
        let this = self.clone();
        let who = who.clone();
        let name = name.clone();
        complete(async move {
            let changes = this.lock_stages(&name).await;
            let (known, stages) = this.change_stages(&who, &name, &|_, name| command(name)).await?;
            let definition = this.definition(&name)?;
            let stages = this.notify_stages(&known, stages, retries);
            drop(changes);
            all_followed(this, stages).await?.info(&definition).await
        })
        .await
    }

    /// Sets the positions of a processor that does not run, and discards its state.
    pub(crate) async fn reset(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<ResetOutcome, ProcessorError> {
        self.image(name)?;
        let this = self.clone();
        let who = who.clone();
        let name = name.clone();
        complete(async move {
            let _changes = this.lock_stages(&name).await;
            this.follow_image();
            let (outcome, stages, after) = loop {
                let known = this.engine.image();
                let stages = known.stages(&name);
                let mut outcome = ResetOutcome::default();
                let mut commands = Vec::new();
                for stage in &stages {
                    let (part, command) = this.reset_command(&known, stage, reset).await?;
                    outcome.tasks.extend(part.tasks);
                    outcome.discarded_entries += part.discarded_entries;
                    commands.extend(command);
                }
                let updates = reset_updates(&this.engine, &known, &stages, &outcome.tasks).await?;
                if let Some(last) = stages.last().and_then(|last| known.processors.get(last)) {
                    outcome.warnings = flaw_warnings(&known, &last.spec, &updates);
                }
                if commands.is_empty() {
                    return Ok(outcome);
                }
                commands.extend(update_commands(&updates));
                if let Some(change) = this.propose_for_stages(&who, &known, &stages, commands).await? {
                    break (outcome, stages, change.image);
                }
            };
            for stage in &stages {
                this.show_first_positions(&Definition::get(&after, stage)?).await.map_err(ProcessorError::possible)?;
            }
            all_followed(this, stages.into_iter().map(|stage| (stage, false)).collect()).await.map(|_| outcome)
        })
        .await
    }

    /// Deletes a processor, and its positions and state unless `keep_state` is set. Also deletes a state that was kept.
    pub(crate) async fn delete(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        keep_state: bool,
    ) -> Result<(), ProcessorError> {
        if !self.engine.image().states.contains_key(name) {
            self.image(name)?;
        }
        let this = self.clone();
        let who = who.clone();
        let name = name.clone();
        complete(async move {
            let _changes = this.lock_stages(&name).await;
            let (known, stages) =
                this.change_stages(&who, &name, &|known, name| delete_command(known, name, keep_state)).await?;
            finish_deletion(this, &known, &stages, keep_state).await
        })
        .await
    }

    /// Waits until no other request changes a processor, or its query.
    async fn lock_stages(&self, name: &ProcessorName) -> OwnedMutexGuard<()> {
        let image = self.engine.image();
        self.lock_changes(image.query_of(name).map_or(name, QuerySpec::name)).await
    }

    /// Applies a command to a processor, or to each stage of its query. Returns the image before that, and the stages.
    async fn change_stages(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        command: &(dyn Fn(&Image, ProcessorName) -> Command + Sync),
    ) -> Result<(Arc<Image>, Vec<ProcessorName>), ProcessorError> {
        loop {
            let known = self.engine.image();
            let stages = known.stages(name);
            let commands = stages.iter().map(|stage| command(&known, stage.clone())).collect();
            if self.propose_for_stages(who, &known, &stages, commands).await?.is_some() {
                return Ok((known, stages));
            }
        }
    }

    /// Applies the commands as one, if the stages are as in `known`.
    async fn propose_for_stages(
        self: &Arc<Self>,
        who: &Principal,
        known: &Image,
        stages: &[ProcessorName],
        mut commands: Vec<Command>,
    ) -> Result<Option<Change>, ProcessorError> {
        let command = if commands.len() == 1 { commands.remove(0) } else { Command::All(commands) };
        self.propose_if(who, command, None, &|image| stages.iter().all(|stage| is_unchanged(known, image, stage))).await
    }

    /// Notifies the runners of this node. With `retries`, a stage that is as in `known` starts again if it has failed.
    /// Returns the stages, each with whether that applies to it.
    pub(super) fn notify_stages(
        self: &Arc<Self>,
        known: &Image,
        stages: Vec<ProcessorName>,
        retries: bool,
    ) -> Vec<(ProcessorName, bool)> {
        let now = self.engine.image();
        let notified = stages.into_iter().map(|stage| {
            let [before, after] = [known, &now].map(|image| image.processors.get(&stage).map(Arc::as_ptr));
            let retries = retries && before == after;
            self.notify(&stage, retries);
            (stage, retries)
        });
        notified.collect()
    }

    pub(crate) fn image(&self, name: &ProcessorName) -> Result<Arc<ProcessorImage>, ProcessorError> {
        self.engine.image().processors.get(name).cloned().ok_or_else(|| ProcessorError::NotFound(name.clone()))
    }

    pub(crate) fn definition(&self, name: &ProcessorName) -> Result<Definition, ProcessorError> {
        Definition::get(&self.engine.image(), name)
    }

    /// Changes the metadata for no client. Returns when the internal topics match them.
    pub(crate) async fn propose(self: &Arc<Self>, command: Command) -> Result<(), ProcessorError> {
        self.propose_if(&Principal::broker(), command, None, &|_| true).await.map(drop)
    }

    /// Proposes a command for `who`, if the newest image meets a condition. `spec` is the definition in the command.
    pub(crate) async fn propose_if(
        self: &Arc<Self>,
        who: &Principal,
        command: Command,
        spec: Option<&ProcessorSpec>,
        condition: &(dyn Fn(&Image) -> bool + Sync),
    ) -> Result<Option<Change>, ProcessorError> {
        let guarded = &|image: &Image| check_rebuilds(image, &command).is_ok() && condition(image);
        let change = self.engine.propose_if(who, command.clone(), guarded).await.map_err(|error| match error {
            CommandError::Refused(refusal) => self.refused(who, refusal, spec),
            CommandError::Cluster(error) => ProcessorError::Cluster(error),
            CommandError::Fenced(error) => ProcessorError::Fenced(error),
            CommandError::Closing => ProcessorError::Closing,
        })?;
        if change.is_none() {
            check_rebuilds(&self.engine.image(), &command)?;
        }
        Ok(change)
    }

    /// Returns the limit for a command, which omits the default.
    pub(crate) fn limit_in_command(&self) -> Option<usize> {
        Some(self.processors_max).filter(|limit| *limit != limits::PROCESSORS_MAX)
    }

    /// A refusal of the metadata as an error for `who`. `spec` is the document in the command.
    pub(crate) fn refused(&self, who: &Principal, refusal: Refusal, spec: Option<&ProcessorSpec>) -> ProcessorError {
        let Refusal::ProcessorCycle(cycle) = refusal else {
            return refusal_error(refusal, self.processors_max);
        };
        let field = spec.map(|spec| cycle.pointer(spec)).unwrap_or_default();
        ProcessorError::Cycle { field, reason: describe_cycle(&self.engine, who, &cycle) }
    }

    /// Fences the tasks that a change has removed. If their node is dead, no later task aborts their transactions.
    pub(super) async fn fence_removed(
        &self,
        before: Option<Definition>,
        after: Option<&Definition>,
    ) -> Result<(), ProcessorError> {
        let Some(before) = before else { return Ok(()) };
        if self.engine.image().was_always_alone() {
            return Ok(());
        }
        for task in &before.transactional_tasks() - &after.map(Definition::transactional_tasks).unwrap_or_default() {
            self.fence(&before.name, task).await.map_err(|error| ProcessorError::from(error).possible())?;
        }
        Ok(())
    }

    /// Deletes the positions of a deleted processor, unless a new one has positions of this reset epoch.
    #[expect(clippy::disallowed_methods, reason = "a coordinator sends no notification when it is loaded")]
    async fn delete_positions(&self, name: &ProcessorName, epoch: u64) -> Result<(), ProcessorError> {
        let mut backoff = DELETE_BACKOFF;
        loop {
            match self.engine.groups().delete_positions(&GroupName::of_processor(name), epoch).await {
                Ok(()) | Err(GroupError::NotFound(_)) => return Ok(()),
                Err(GroupError::Closing) => return Err(ProcessorError::Closing),
                Err(GroupError::Storage(error)) => return Err(ProcessorError::Storage(error)),
                Err(GroupError::Fenced(error)) => return Err(ProcessorError::Fenced(error.or_possible(true))),
                Err(error) => {
                    tracing::debug!(processor = %name, %error, "the positions of a processor are deleted later");
                    sleep(backoff.next_wait()).await;
                }
            }
        }
    }
}

/// Completes a change, even if the caller's future is dropped.
///
/// # Errors
/// Those of the change, and [`ProcessorError::Busy`] after [`FOLLOW_WAIT_MAX`].
pub(crate) async fn complete<T: Send + 'static>(
    change: impl Future<Output = Result<T, ProcessorError>> + Send + 'static,
) -> Result<T, ProcessorError> {
    match timeout(FOLLOW_WAIT_MAX, run_to_completion(change)).await {
        Ok(result) => result,
        Err(_) => {
            let reason = format!("its tasks have not followed within {} s; they will", FOLLOW_WAIT_MAX.as_secs());
            Err(ProcessorError::Busy { reason, possible: true })
        }
    }
}

/// Waits until the tasks of each stage have followed, see [`followed`].
pub(super) async fn all_followed(
    mut processors: Arc<Processors>,
    stages: Vec<(ProcessorName, bool)>,
) -> Result<Arc<Processors>, ProcessorError> {
    for (stage, retries) in stages {
        processors = followed(processors, stage, retries).await?;
    }
    Ok(processors)
}

/// The command that deletes a processor. It fits only while the processor is as in `known`.
pub(crate) fn delete_command(known: &Image, name: ProcessorName, keep_state: bool) -> Command {
    let delete = Command::DeleteProcessor { name: name.clone(), keep_state };
    if keep_state {
        return delete;
    }
    let reset = Arc::new(ResetImage { epoch: known.reset_epoch(&name) + 1, positions: Vec::new() });
    let updates = update_commands(end_update(known, &name).as_slice());
    Command::ResetPositions { name, reset, with: Some(Box::new(delete)) }.with_result_updates(updates)
}

/// Ends the tasks of processors that were deleted since `known`, and deletes their positions unless `keep_state` is
/// set.
pub(crate) async fn finish_deletion(
    mut processors: Arc<Processors>,
    known: &Image,
    names: &[ProcessorName],
    keep_state: bool,
) -> Result<(), ProcessorError> {
    for name in names {
        // A node that does not answer must not keep the positions alive: its tasks are fenced instead.
        let weak = Arc::downgrade(&processors);
        processors = match followed(processors, name.clone(), false).await {
            Err(ProcessorError::Cluster(_)) => weak.upgrade().ok_or(ProcessorError::Closing)?,
            followed => followed?,
        };
        processors.fence_removed(Definition::find(known, name), processors.definition(name).ok().as_ref()).await?;
        if !keep_state {
            processors.delete_positions(name, known.reset_epoch(name) + 1).await?;
        }
    }
    Ok(())
}

/// Checks that a change leaves the reserve of processors to other principals.
pub(crate) fn check_processor_share(
    image: &Image,
    who: &Principal,
    put: &[&ProcessorName],
    deleted: &[ProcessorName],
    limit: usize,
) -> Result<(), ShareUsed> {
    let kept: Vec<_> = image.processors.iter().filter(|(name, _)| !deleted.contains(name)).collect();
    let own = kept.iter().filter(|(_, processor)| processor.owner == *who).count();
    let new = put.iter().filter(|name| !image.processors.contains_key(**name)).count();
    check_share(who, "processors", limit, ShareUse { all: kept.len(), own, new })
}

fn refuse_stage(image: &Image, name: &ProcessorName) -> Result<(), ProcessorError> {
    match image.query_of(name) {
        Some(query) if image.processors.contains_key(name) => {
            Err(ProcessorError::PartOfQuery { name: name.clone(), query: query.name().clone() })
        }
        _ => Ok(()),
    }
}

/// Whether no command has changed a processor between two images. Equal values are not enough: it may have run
/// meanwhile.
pub(super) fn is_unchanged(known: &Image, now: &Image, name: &ProcessorName) -> bool {
    let [known, now] = [known, now].map(|image| {
        (image.processors.get(name).map(Arc::as_ptr), image.states.get(name).map(Arc::as_ptr), image.reset_epoch(name))
    });
    known == now
}

fn refusal_error(refusal: Refusal, limit: usize) -> ProcessorError {
    match refusal {
        Refusal::NoProcessor(name) => ProcessorError::NotFound(name),
        Refusal::TooManyProcessors => ProcessorError::TooMany { limit },
        // The module was deleted after the check.
        refusal @ Refusal::MissingStepModule(_) => ProcessorError::field("/steps", refusal),
        Refusal::StateConflict { field } => state_conflict(field, true),
        refusal @ Refusal::StateChanged(_) => ProcessorError::busy(refusal),
        Refusal::Mirrored(table) => ProcessorError::Mirrored(table),
        // Refusals of changes of topics and modules.
        refusal => ProcessorError::Fenced(FenceError::new(refusal)),
    }
}

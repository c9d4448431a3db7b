//! Changes of processors.
//!
//! A change is a command to the metadata; then its caller waits until the runners of all live nodes have followed it. Each change
//! continues if the future of the caller is dropped.

use std::sync::Arc;
use std::time::Duration;

use levada_extension::ModuleDigest;
use levada_model::{Backoff, GroupName, ModuleRef, Principal, ProcessorName, limits};
use levada_partition::run_to_completion;
use tokio::time::{sleep, timeout};

use super::Processors;
use super::check::check;
use super::control::Control;
use super::definition::Definition;
use super::generations::state_conflict;
use super::notices::{Notice, NotifyRunner};
use super::types::{ProcessorInfo, ProcessorReset, ResetOutcome};
use crate::error::{GroupError, ProcessorError, TopicError};
use crate::metadata::{Applied, Change, Command, ProcessorImage, ProcessorSpec, Refusal};
use crate::topics::ProposeError;

/// How long a caller waits until the tasks have followed a change.
const FOLLOW_WAIT_MAX: Duration = Duration::from_secs(30);
/// The waits before the positions of a deleted processor are deleted again, while the coordinator of its group is
/// loading.
const DELETE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

impl Processors {
    /// Checks a document. See [`check`].
    pub(crate) async fn check(
        &self,
        who: &Principal,
        spec: &ProcessorSpec,
    ) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
        check(&self.context, who, spec).await
    }

    /// Creates a processor, or changes its document at the next batch boundary. Returns when the tasks run with the new
    /// document, and whether the processor is new. The same document again restarts a processor that stopped because of
    /// a record.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn put(
        self: &Arc<Self>,
        who: &Principal,
        name: &ProcessorName,
        spec: ProcessorSpec,
    ) -> Result<(ProcessorInfo, bool), ProcessorError> {
        let mut checked = self.check(who, &spec).await?;
        let (this, who, name) = (self.clone(), who.clone(), name.clone());
        complete(async move {
            let changes = this.lock_changes(&name).await;
            let before = this.definition(&name).ok();
            let spec = Arc::new(spec);
            this.follow_image();
            let (definition, is_new) = loop {
                let layout = this.layout_for(&name, &spec).await?;
                let command =
                    Command::PutProcessor { name: name.clone(), owner: who.clone(), spec: spec.clone(), layout };
                match this.propose(command, checked).await? {
                    Some(Change { applied, image }) => {
                        let definition =
                            Definition::find(&image, &name).ok_or_else(|| ProcessorError::NotFound(name.clone()))?;
                        break (definition, applied == Applied::Processor { is_new: true });
                    }
                    // Another version of a module is active since the check.
                    None => checked = this.check(&who, &spec).await?,
                }
            };
            let retries = before.as_ref().is_some_and(|before| Arc::ptr_eq(&before.image, &definition.image));
            this.notify(&name, retries);
            drop(changes);
            let this = followed(this, name, retries).await?;
            this.fence_removed(before, Some(&definition)).await?;
            Ok((this.info(&definition).await?, is_new))
        })
        .await
    }

    /// Pauses a processor at the next batch boundary, or resumes it. Returns when the tasks have followed.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn pause(
        self: &Arc<Self>,
        name: &ProcessorName,
        paused: bool,
    ) -> Result<ProcessorInfo, ProcessorError> {
        self.image(name)?;
        let (this, name) = (self.clone(), name.clone());
        complete(async move {
            let changes = this.lock_changes(&name).await;
            let before = this.image(&name)?;
            let command = Command::PauseProcessor { name: name.clone(), paused };
            this.propose(command, Vec::new()).await?;
            let definition = this.definition(&name)?;
            let retries = !paused && Arc::ptr_eq(&before, &definition.image);
            this.notify(&name, retries);
            drop(changes);
            followed(this, name, retries).await?.info(&definition).await
        })
        .await
    }

    /// Sets the positions of a processor that does not run, and discards its state.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn reset(
        self: &Arc<Self>,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<ResetOutcome, ProcessorError> {
        self.image(name)?;
        let (this, name) = (self.clone(), name.clone());
        complete(async move {
            let _changes = this.lock_changes(&name).await;
            this.follow_image();
            let outcome = this.begin_again(&name, reset).await?;
            if !reset.dry_run {
                followed(this, name, false).await?;
            }
            Ok(outcome)
        })
        .await
    }

    /// Deletes a processor, and its positions and state unless `keep_state` is set. Also deletes a state that was kept.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn delete(self: &Arc<Self>, name: &ProcessorName, keep_state: bool) -> Result<(), ProcessorError> {
        if !self.context.metadata.image().states.contains_key(name) {
            self.image(name)?;
        }
        let (this, name) = (self.clone(), name.clone());
        complete(async move {
            let _changes = this.lock_changes(&name).await;
            let before = this.definition(&name).ok();
            this.propose(Command::DeleteProcessor { name: name.clone(), keep_state }, Vec::new()).await?;
            // A node that does not answer must not keep the positions alive: its tasks are fenced instead.
            let weak = Arc::downgrade(&this);
            let this = match followed(this, name.clone(), false).await {
                Err(ProcessorError::Cluster(_)) => weak.upgrade().ok_or(ProcessorError::Closing)?,
                followed => followed?,
            };
            this.fence_removed(before, None).await?;
            if keep_state { Ok(()) } else { this.delete_positions(&name).await }
        })
        .await
    }

    /// Makes the runners match the metadata. Returns the change that the runner of this processor has to follow; none if it has
    /// ended. With `retries`, a processor that has failed starts again, although it was not changed.
    pub(super) fn notify(self: &Arc<Self>, name: &ProcessorName, retries: bool) -> Option<(Arc<Control>, u64)> {
        self.follow_image();
        let control = self.control(name)?;
        let change = control.notify(retries);
        Some((control, change))
    }

    pub(crate) fn image(&self, name: &ProcessorName) -> Result<Arc<ProcessorImage>, ProcessorError> {
        self.context
            .metadata
            .image()
            .processors
            .get(name)
            .cloned()
            .ok_or_else(|| ProcessorError::NotFound(name.clone()))
    }

    pub(super) fn definition(&self, name: &ProcessorName) -> Result<Definition, ProcessorError> {
        Definition::find(&self.context.metadata.image(), name).ok_or_else(|| ProcessorError::NotFound(name.clone()))
    }

    /// Changes the metadata, unless another version of a module is active since the check. Returns when the internal topics
    /// match them.
    pub(super) async fn propose(
        self: &Arc<Self>,
        command: Command,
        checked: Vec<(ModuleRef, ModuleDigest)>,
    ) -> Result<Option<Change>, ProcessorError> {
        let changes = self.topics.begin_change().await.map_err(|error| match error {
            TopicError::Fenced { reason, possible } => ProcessorError::Fenced { reason, possible },
            _ => ProcessorError::Closing,
        })?;
        let spec = if let Command::PutProcessor { spec, .. } = &command { Some(spec.clone()) } else { None };
        let before = self.context.metadata.image();
        let change = self.topics.propose_if(command, |_| self.context.modules.are_active(&checked)).await;
        let change = change.map_err(|error| match error {
            ProposeError::Refused(refusal) => refusal_error(refusal, spec.as_deref()),
            ProposeError::Cluster(error) => ProcessorError::Cluster(error),
            ProposeError::Fenced { reason, possible } => ProcessorError::Fenced { reason, possible },
        })?;
        drop(changes);
        if change.as_ref().is_some_and(|change| change.image.states != before.states) {
            self.topics.follow_image().await;
        }
        Ok(change)
    }

    /// Fences the tasks that a change has removed. If their node is dead, no later task aborts their transactions.
    async fn fence_removed(
        &self,
        before: Option<Definition>,
        after: Option<&Definition>,
    ) -> Result<(), ProcessorError> {
        let Some(before) = before.filter(|_| !self.context.metadata.image().was_always_alone()) else { return Ok(()) };
        for task in &before.transactional_tasks() - &after.map(Definition::transactional_tasks).unwrap_or_default() {
            self.fence(&before.name, task).await.map_err(|error| ProcessorError::from(error).possible())?;
        }
        Ok(())
    }

    /// Deletes the positions of a deleted processor.
    #[expect(clippy::disallowed_methods, reason = "a coordinator sends no notification when it is loaded")]
    async fn delete_positions(&self, name: &ProcessorName) -> Result<(), ProcessorError> {
        let mut backoff = DELETE_BACKOFF;
        loop {
            match self.groups.delete(&GroupName::of_processor(name)).await {
                Ok(()) | Err(GroupError::NotFound(_)) => return Ok(()),
                Err(GroupError::Closing) => return Err(ProcessorError::Closing),
                Err(GroupError::Storage(error)) => return Err(ProcessorError::Storage(error)),
                Err(GroupError::Fenced { reason, .. }) => {
                    return Err(ProcessorError::Fenced { reason, possible: true });
                }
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
pub(super) async fn complete<T: Send + 'static>(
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

/// Notifies the runners of all live nodes, and waits until their tasks have followed. With `retries`, failed tasks of the other nodes
/// start again. Keeps no engine alive while it waits for this node's tasks.
pub(super) async fn followed(
    mut processors: Arc<Processors>,
    name: ProcessorName,
    mut retries: bool,
) -> Result<Arc<Processors>, ProcessorError> {
    loop {
        let (nodes, change) = (processors.context.other_nodes(), processors.notify(&name, false));
        let call =
            NotifyRunner { name: name.clone(), notice: Notice::Follow { retries: std::mem::take(&mut retries) } };
        call.deliver(&processors.context).await.map_err(|error| error.or_possible(true))?;
        let weak = Arc::downgrade(&processors);
        drop(processors);
        if let Some((control, change)) = change {
            control.followed(change).await;
        }
        processors = weak.upgrade().ok_or(ProcessorError::Closing)?;
        // Otherwise the tasks of a node that died meanwhile have moved to nodes that had answered already.
        if processors.context.other_nodes() == nodes {
            return Ok(processors);
        }
    }
}

fn refusal_error(refusal: Refusal, spec: Option<&ProcessorSpec>) -> ProcessorError {
    match refusal {
        Refusal::NoProcessor(name) => ProcessorError::NotFound(name),
        Refusal::TooManyProcessors => ProcessorError::TooMany { limit: limits::PROCESSORS_MAX },
        // The module was deleted after the check.
        refusal @ Refusal::MissingStepModule(_) => {
            ProcessorError::Document(vec![("/steps".to_owned(), refusal.to_string())])
        }
        Refusal::ProcessorCycle(cycle) => {
            let at = spec.map_or("", |spec| cycle.pointer(spec));
            ProcessorError::Document(vec![(at.to_owned(), cycle.to_string())])
        }
        Refusal::StateConflict { field } => state_conflict(field, true),
        refusal @ Refusal::StateChanged(_) => ProcessorError::busy(refusal),
        // Refusals of changes of topics and modules.
        refusal => ProcessorError::Fenced { reason: refusal.to_string(), possible: false },
    }
}

//! Processors: the calls of operators.

use levada_extension::LogPage;
use levada_metadata::{ProcessorSpec, StartPosition};
use levada_model::{Operation, Principal, ProcessorName, Resource, Timestamp};
use levada_streams::{StateEntry, StateQuery};
use levada_threads::boxed;

use crate::dry_runs::{CompareWith, Explanation, ProcessorDryRun, dry_run_processor, explain_window};
use crate::error::ProcessorError;
use crate::node_reports::LogName;
use crate::processors::{ProcessorInfo, ProcessorReset, ResetOutcome};
use crate::service::ProcessorService;

impl ProcessorService {
    /// Creates a processor, or changes its document at the next batch boundary. Returns when the tasks run with the new
    /// document, and whether the processor is new. The same document again restarts a processor that stopped because of
    /// a record.
    ///
    /// All changes of processors continue if the future is dropped.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn put_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        spec: ProcessorSpec,
    ) -> Result<(ProcessorInfo, bool), ProcessorError> {
        self.engine.catch_up().await?;
        let is_new = !self.engine.image().processors.contains_key(name);
        let operation = if is_new { Operation::Create } else { Operation::Alter };
        self.authorize_processor(who, operation, name).await?;
        self.processors.put(who, name, spec).await
    }

    /// A page of the processors after a name, and whether there are more, without those that `who` may not see.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn processors(
        &self,
        who: &Principal,
        after: Option<&ProcessorName>,
        limit: usize,
    ) -> Result<(Vec<ProcessorInfo>, bool), ProcessorError> {
        let engine = &self.engine;
        if engine.is_closing() {
            return Err(ProcessorError::Closing);
        }
        let page = self
            .processors
            .list(after, limit, |name| engine.authorize(who, Operation::Describe, Resource::Processor(name)).is_ok());
        page.await
    }

    /// Describes a processor.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn processor(&self, who: &Principal, name: &ProcessorName) -> Result<ProcessorInfo, ProcessorError> {
        self.authorize_processor(who, Operation::Describe, name).await?;
        self.processors.get(name).await
    }

    /// Pauses a processor at the next batch boundary, or resumes it, also after an error. Returns when the tasks have
    /// followed.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn pause_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        paused: bool,
    ) -> Result<ProcessorInfo, ProcessorError> {
        self.authorize_processor(who, Operation::Alter, name).await?;
        self.processors.pause(name, paused).await
    }

    /// Sets the positions of a processor that does not run. One with state loses it, and is paused afterwards.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn reset_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<ResetOutcome, ProcessorError> {
        self.authorize_processor(who, Operation::Alter, name).await?;
        self.processors.reset(name, reset).await
    }

    /// Deletes a processor, and its positions and state unless `keep_state` is set.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn delete_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        keep_state: bool,
    ) -> Result<(), ProcessorError> {
        self.authorize_processor(who, Operation::Delete, name).await?;
        self.processors.delete(name, keep_state).await
    }

    /// Committed values of a processor's windows, and whether more follow. `who` must be allowed to read the sink.
    ///
    /// # Errors
    /// See [`ProcessorError`]; [`ProcessorError::Busy`] while the state is being restored.
    #[boxed]
    pub async fn processor_state(
        &self,
        who: &Principal,
        name: &ProcessorName,
        query: StateQuery,
    ) -> Result<(Vec<StateEntry>, bool), ProcessorError> {
        self.authorize_processor(who, Operation::Read, name).await?;
        self.processors.query(who, name, query).await
    }

    /// Lines of a processor's log, starting with number `from`: errors, rejected and late records, and what its modules log.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn processor_logs(
        &self,
        who: &Principal,
        name: &ProcessorName,
        from: u64,
        lines_max: usize,
    ) -> Result<LogPage, ProcessorError> {
        self.authorize_processor(who, Operation::Read, name).await?;
        for module in self.processors.image(name)?.spec.modules() {
            self.engine.authorize(who, Operation::Read, Resource::Module(&module.name))?;
        }
        Ok(self.reports.log(LogName::Processor(name.clone()), from, lines_max).await?)
    }

    /// Runs a document on stored records, and stores nothing.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn dry_run_processor(
        &self,
        who: &Principal,
        spec: ProcessorSpec,
        from: StartPosition,
        max_records: usize,
        compare_with: Option<CompareWith>,
    ) -> Result<ProcessorDryRun, ProcessorError> {
        if self.engine.is_closing() {
            return Err(ProcessorError::Closing);
        }
        self.processors.check(who, &spec).await?;
        let compared = match compare_with {
            None => None,
            Some(CompareWith::Document(other)) => Some(*other),
            Some(CompareWith::Active(name)) => {
                self.authorize_processor(who, Operation::Read, &name).await?;
                Some(ProcessorSpec::clone(&self.processors.image(&name)?.spec))
            }
        };
        if let Some(other) = &compared {
            self.processors.check(who, other).await.map_err(|mut error| {
                if let ProcessorError::Document(fields) = &mut error {
                    fields.iter_mut().for_each(|(pointer, _)| pointer.insert_str(0, "/compare_with"));
                }
                error
            })?;
        }
        let _slot = self.dry_runs.acquire().await.map_err(ProcessorError::busy)?;
        dry_run_processor(&self.engine, who, &spec, from, max_records, compared.as_ref()).await
    }

    /// The records and modules that made the committed value of a window. A running aggregate has no `window_start`.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    #[boxed]
    pub async fn explain_window(
        &self,
        who: &Principal,
        name: &ProcessorName,
        key: String,
        window_start: Option<Timestamp>,
    ) -> Result<Explanation, ProcessorError> {
        self.authorize_processor(who, Operation::Read, name).await?;
        explain_window(&self.engine, &self.processors, &self.dry_runs, who, name, key, window_start).await
    }

    /// Also gets the newest metadata for a change, and for a name that this node does not know.
    async fn authorize_processor(
        &self,
        who: &Principal,
        operation: Operation,
        name: &ProcessorName,
    ) -> Result<(), ProcessorError> {
        self.engine.authorize(who, operation, Resource::Processor(name))?;
        if self.engine.is_closing() {
            return Err(ProcessorError::Closing);
        }
        if matches!(operation, Operation::Alter | Operation::Delete) || self.processors.image(name).is_err() {
            self.engine.catch_up().await?;
        }
        Ok(())
    }
}

//! Processors: the calls of operators. They are in one file because they share their permission checks.

use std::sync::Arc;
use std::time::Duration;

use levada_access::{Subject, SubjectKind};
use levada_api::RulesByTopic;
use levada_engine::ModuleError;
use levada_extension::LogPage;
use levada_metadata::{Command, Image, ProcessorSpec, StartPosition, StateLayout};
use levada_model::{Denied, Operation, Principal, ProcessorName, Resource, Timestamp, TopicName, Warning, WarningCode};
use levada_streams::{StateEntry, StateQuery};
use levada_threads::{boxed, join_all};

use crate::changes::check::check;
use crate::changes::defaults::with_one_format;
use crate::changes::statements::StatementChange;
use crate::document::permissions::{authorize_put, check_inputs, check_sources, describe_read_topics, why_denied};
use crate::document::wording::in_words_of;
use crate::dry_runs::{CompareWith, Explanation, ProcessorDryRun, Span, dry_run_processor, explain_window};
use crate::error::ProcessorError;
use crate::node_reports::LogName;
use crate::service::ProcessorService;
use crate::status::double_counts::updates_warning;
use crate::status::result_warnings::Freshness;
use crate::status::stalls::StallWatch;
use crate::status::writers::{WriterLag, WriterWait};
use crate::types::{ProcessorInfo, ProcessorReset, ProcessorState, ResetOutcome};

impl ProcessorService {
    /// Creates a processor, or changes its document at the next batch boundary. Returns when the tasks run with the new
    /// document, and whether the processor is new. The same document again restarts a processor that stopped because of
    /// a record.
    ///
    /// The caller and the owner both need to read the sources and modules, and to write to the sink, the topic for late
    /// records and that for dead letters. All changes of processors continue if the future is dropped.
    #[boxed]
    pub async fn put_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        spec: ProcessorSpec,
    ) -> Result<(ProcessorInfo, bool), ProcessorError> {
        self.engine.access().check_login(who)?;
        self.engine.catch_up().await?;
        authorize_put(&self.engine, who, (name, self.processors.image(name).ok().as_deref()), &spec)?;
        self.check_open()?;
        let (info, is_new) = self.processors.put(who, name, spec).await?;
        Ok((self.for_reader(who, info, Freshness::Latest).await, is_new))
    }

    /// Checks the permissions for a document, and the document itself. It stores nothing. `new_topics` count as
    /// existing.
    #[boxed]
    pub async fn check_put(
        &self,
        who: &Principal,
        name: &ProcessorName,
        spec: &ProcessorSpec,
        new_topics: &[TopicName],
    ) -> Result<(), ProcessorError> {
        authorize_put(&self.engine, who, (name, self.processors.image(name).ok().as_deref()), spec)?;
        check(&self.engine, who, spec, new_topics).await.map(drop)
    }

    /// Makes the change of a statement that was planned with the image `known`, and returns when the tasks have
    /// followed. Returns false, and changes nothing, if the statement must be planned again with a newer image. The
    /// processors need the permissions that they need elsewhere.
    #[boxed]
    pub async fn apply_statement(
        &self,
        who: &Principal,
        known: Arc<Image>,
        change: StatementChange,
    ) -> Result<bool, ProcessorError> {
        self.check_open()?;
        self.processors.apply_statement(who, known, change).await
    }

    /// Waits until the processors that write these topics have committed the effect of all earlier records, also
    /// through other processors. It checks no permission.
    ///
    /// # Errors
    /// The processor that is behind: after `wait`, or at once if it is paused or has failed.
    #[boxed]
    pub async fn wait_for_writers(
        &self,
        topics: &[TopicName],
        wait: Duration,
    ) -> Result<crate::PendingRows, WriterLag> {
        let writers = WriterWait::new(&self.engine.image(), topics);
        writers.finish(&self.processors, wait).await
    }

    /// A processor whose results reach these topics, and that has records to process, but is stopped or has not moved
    /// for some seconds. Call it regularly with the same `watch`. It waits for no processor, and checks no permission.
    #[boxed]
    pub async fn find_stalled_writer(&self, topics: &[TopicName], watch: &mut StallWatch) -> Option<WriterLag> {
        self.processors.find_stalled_writer(topics, watch).await
    }

    /// The warning for a document that takes each update of an earlier aggregate for a new record.
    pub fn updates_warning(&self, spec: &ProcessorSpec) -> Option<Warning> {
        updates_warning(&self.engine.image(), spec)
    }

    /// A page of the processors after a name, and whether there are more, without those that `who` may not see.
    #[boxed]
    pub async fn processors(
        &self,
        who: &Principal,
        after: Option<&ProcessorName>,
        limit: usize,
    ) -> Result<(Vec<ProcessorInfo>, bool), ProcessorError> {
        self.page(who, after, limit, &|_| true).await
    }

    /// Lists the processors that may read a topic, as [`processors`](Self::processors) does.
    #[boxed]
    pub async fn processors_of_topic(
        &self,
        who: &Principal,
        topic: &TopicName,
    ) -> Result<Vec<ProcessorInfo>, ProcessorError> {
        let image = self.engine.image();
        let is_reader = &|name: &ProcessorName| {
            let mut sources = image.processors.get(name).into_iter().flat_map(|processor| &processor.spec.sources);
            sources.any(|source| source.topic == *topic) || *topic == StateLayout::groups_name(name)
        };
        Ok(self.page(who, None, usize::MAX, is_reader).await?.0)
    }

    async fn page(
        &self,
        who: &Principal,
        after: Option<&ProcessorName>,
        limit: usize,
        is_wanted: &(dyn Fn(&ProcessorName) -> bool + Sync),
    ) -> Result<(Vec<ProcessorInfo>, bool), ProcessorError> {
        let engine = &self.engine;
        engine.access().check_login(who)?;
        self.check_open()?;
        let page = self.processors.list(after, limit, |name| {
            is_wanted(name) && engine.check_access(who, Operation::Describe, Resource::Processor(name)).is_ok()
        });
        let (page, has_more) = page.await?;
        // Each processor is asked once, although the later ones of a chain need its answer too.
        join_all(page.iter().map(|info| self.processors.refresh_findings(&info.name))).await;
        Ok((join_all(page.into_iter().map(|info| self.for_reader(who, info, Freshness::Recent))).await, has_more))
    }

    /// Describes a processor. What may contain records needs the permission to read its sources.
    #[boxed]
    pub async fn processor(&self, who: &Principal, name: &ProcessorName) -> Result<ProcessorInfo, ProcessorError> {
        self.authorize_processor(who, Operation::Describe, name).await?;
        let info = match self.processors.get(name).await {
            Err(ProcessorError::NotFound(_)) => self.describe_new_stage(who, name).await?,
            found => found?,
        };
        Ok(self.for_reader(who, info, Freshness::Latest).await)
    }

    /// Pauses a processor at the next batch boundary, or resumes it, also after an error. Returns when the tasks have
    /// followed.
    #[boxed]
    pub async fn pause_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        paused: bool,
    ) -> Result<ProcessorInfo, ProcessorError> {
        self.authorize_processor(who, Operation::Alter, name).await?;
        self.processors.image(name)?;
        let command = Box::new(move |name| Command::PauseProcessor { name, paused });
        let info = self.processors.change_and_follow(who, name, command, !paused).await?;
        Ok(self.for_reader(who, info, Freshness::Latest).await)
    }

    /// Lets a processor run with the permissions of another principal, or of `operator`. Returns when the tasks have
    /// followed. If the new owner lacks a permission, the processor stops and reports that.
    ///
    /// # Errors
    /// See [`ProcessorError`]; [`ProcessorError::Document`] at `/owner` if there is no such principal.
    #[boxed]
    pub async fn set_owner(
        &self,
        who: &Principal,
        name: &ProcessorName,
        owner: &str,
    ) -> Result<ProcessorInfo, ProcessorError> {
        self.engine.access().authorize(who, Operation::Alter, Resource::Cluster)?;
        self.engine.catch_up().await?;
        self.processors.image(name)?;
        let owner = find_owner(&self.engine.image(), owner);
        let owner = owner.map_err(|detail| ProcessorError::field("/owner", detail))?;
        let command = Box::new(move |name| Command::SetProcessorOwner { name, owner: owner.clone() });
        let info = self.processors.change_and_follow(who, name, command, false).await?;
        Ok(self.for_reader(who, info, Freshness::Latest).await)
    }

    /// Sets the positions of a processor that does not run. One with state loses it, and is paused afterwards.
    #[boxed]
    pub async fn reset_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<ResetOutcome, ProcessorError> {
        self.authorize_processor(who, Operation::Alter, name).await?;
        self.processors.reset(who, name, reset).await
    }

    /// Deletes a processor, and its positions and state unless `keep_state` is set.
    #[boxed]
    pub async fn delete_processor(
        &self,
        who: &Principal,
        name: &ProcessorName,
        keep_state: bool,
    ) -> Result<(), ProcessorError> {
        self.authorize_processor(who, Operation::Delete, name).await?;
        self.processors.delete(who, name, keep_state).await
    }

    /// Committed values of a processor's windows, and whether more follow. `who` must be allowed to read the sources.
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
        self.authorize_state(who, name).await?;
        self.processors.query(name, query).await
    }

    /// Lines of a processor's log, starting with number `from`: errors, rejected and late records, and what its modules
    /// log. A line is missing if `who` may not read the topics whose records it may contain.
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
            self.engine.access().authorize(who, Operation::Read, Resource::Module(&module.name))?;
        }
        Ok(self.reports.log(who, LogName::Processor(name.clone()), from, lines_max).await?)
    }

    /// Runs a document on stored records, and stores nothing. So `who` needs only to read its sources and modules.
    /// After the last record, stream time moves to `until`.
    #[boxed]
    pub async fn dry_run_processor(
        &self,
        who: &Principal,
        spec: ProcessorSpec,
        from: StartPosition,
        max_records: usize,
        until: Option<Timestamp>,
        compare_with: Option<CompareWith>,
    ) -> Result<ProcessorDryRun, ProcessorError> {
        self.engine.access().check_login(who)?;
        self.authorize_inputs(who, &spec)?;
        self.check_open()?;
        let spec = with_one_format(&self.engine, spec);
        check(&self.engine, who, &spec, &[]).await?;
        let mut changed_rules = RulesByTopic::new();
        let compared = match compare_with {
            None => None,
            Some(CompareWith::RulesBefore(changes)) => {
                changed_rules = changes;
                Some(spec.clone())
            }
            Some(CompareWith::Document(other)) => Some(with_one_format(&self.engine, *other)),
            Some(CompareWith::Active(name)) => {
                self.authorize_processor(who, Operation::Read, &name).await?;
                Some(ProcessorSpec::clone(&self.processors.image(&name)?.spec))
            }
        };
        if let Some(other) = &compared {
            self.authorize_inputs(who, other)?;
            check(&self.engine, who, other, &[]).await.map_err(|mut error| {
                if let ProcessorError::Document(fields) = &mut error {
                    fields.iter_mut().for_each(|(pointer, _)| pointer.insert_str(0, "/compare_with"));
                }
                error
            })?;
        }
        let _slot = self.dry_runs.acquire(who).await.map_err(ProcessorError::busy)?;
        let span = Span { from, max_records, until };
        let run =
            dry_run_processor(&self.engine, &self.slices(who), &spec, span, compared.as_ref(), changed_rules).await?;
        let warnings: Vec<_> =
            self.updates_warning(&spec).into_iter().chain(run.warning.map(Warning::advice)).collect();
        Ok(ProcessorDryRun { warning: Warning::join(&warnings), ..run })
    }

    /// Dry-runs a processor with a script that is not stored in place of the aggregator or the stateful module. `who`
    /// must be allowed to upload it.
    #[boxed]
    pub async fn dry_run_processor_script(
        &self,
        who: &Principal,
        spec: ProcessorSpec,
        text: String,
        from: StartPosition,
        max_records: usize,
        until: Option<Timestamp>,
    ) -> Result<ProcessorDryRun, ProcessorError> {
        self.authorize_inputs(who, &spec)?;
        let name = match spec.aggregator() {
            Some((module, _)) if module.version.is_none() => &module.name,
            _ => {
                let detail =
                    "a script stands for the module of aggregate or stateful: name that module, without a version";
                return Err(ProcessorError::field("/script", detail));
            }
        };
        let engine = self.engine.with_draft(who, name, text).await.map_err(|error| match error {
            ModuleError::Denied(denied) => ProcessorError::Denied(denied),
            ModuleError::Busy(reason) => ProcessorError::busy(reason),
            error => ProcessorError::field("/script", error),
        })?;
        // The author of a script has no sink and no outputs yet.
        let new_topics: Vec<_> = spec.named_outputs().map(|(_, topic)| topic).chain([&spec.sink]).cloned().collect();
        check(&engine, who, &spec, &new_topics).await?;
        let _slot = self.dry_runs.acquire(who).await.map_err(ProcessorError::busy)?;
        let span = Span { from, max_records, until };
        dry_run_processor(&engine, &self.slices(who), &spec, span, None, RulesByTopic::new()).await
    }

    /// The records and modules that made the committed value of a window. A running aggregate has no `window_start`.
    #[boxed]
    pub async fn explain_window(
        &self,
        who: &Principal,
        name: &ProcessorName,
        key: String,
        window_start: Option<Timestamp>,
    ) -> Result<Explanation, ProcessorError> {
        self.authorize_state(who, name).await?;
        explain_window(&self.engine, &self.processors, &self.dry_runs, who, name, key, window_start).await
    }

    fn check_open(&self) -> Result<(), ProcessorError> {
        if self.engine.is_closing() { Err(ProcessorError::Closing) } else { Ok(()) }
    }

    fn authorize_inputs(&self, who: &Principal, spec: &ProcessorSpec) -> Result<(), Denied> {
        check_inputs(spec, &|operation, resource| self.engine.access().authorize(who, operation, resource))
    }

    /// The state is made of the records of the sources.
    async fn authorize_state(&self, who: &Principal, name: &ProcessorName) -> Result<(), ProcessorError> {
        self.authorize_processor(who, Operation::Read, name).await?;
        let image = self.processors.image(name)?;
        Ok(check_sources(&image.spec, &|operation, resource| self.engine.access().authorize(who, operation, resource))?)
    }

    /// Adds the warnings of the result to a description, and removes what `who` may not know: reasons and warnings may
    /// quote records.
    async fn for_reader(&self, who: &Principal, mut info: ProcessorInfo, freshness: Freshness) -> ProcessorInfo {
        info.rebuild = self.rebuild_status(who, &info.name);
        info.last_rebuild = self.rebuilt_table(who, &info.name);
        info.result_warnings = self.processor_warnings(who, &info.name, freshness).await;
        let is_restore_accepted = info.result_warnings.iter().all(|warning| warning.code != WarningCode::Restored)
            && !self.engine.image().mismatches_of(&info.name).is_empty();
        if is_restore_accepted {
            info.warnings.retain(|warning| warning.code != WarningCode::Restored);
        }
        let image = self.processors.image(&info.name).ok();
        let reads_sources = match image.as_ref().filter(|image| image.version == info.version) {
            Some(image) => {
                check_sources(&image.spec, &|operation, resource| self.engine.check_access(who, operation, resource))
            }
            // The sources of this description are not known any more.
            None => self.engine.check_access(who, Operation::Alter, Resource::Cluster),
        };
        if reads_sources.is_ok() {
            return info;
        }
        let hidden = hidden_details(image.as_ref().map(|image| &*image.spec));
        if let ProcessorState::Failed { reason, at } = &mut info.state {
            *reason = image.and_then(|image| why_denied(&self.engine, &image)).unwrap_or_else(|| hidden.clone());
            at.iter_mut().for_each(|at| at.record = None);
        }
        let retries =
            info.tasks.iter_mut().flat_map(|task| &mut task.waiting).filter(|waiting| waiting.attempts.is_some());
        retries.for_each(|waiting| waiting.reason.clone_from(&hidden));
        info.warnings = info.warnings.into_iter().map(|warning| warning.without_details(&hidden)).collect();
        info
    }

    /// Checks a permission, and fetches the newest metadata for a change or for a name that this node does not know. A
    /// change applies to all stages of a query, so it needs the permission for each.
    async fn authorize_processor(
        &self,
        who: &Principal,
        operation: Operation,
        name: &ProcessorName,
    ) -> Result<(), ProcessorError> {
        self.engine.access().authorize(who, operation, Resource::Processor(name))?;
        self.check_open()?;
        let is_change = matches!(operation, Operation::Alter | Operation::Delete);
        if is_change || self.processors.image(name).is_err() {
            self.engine.catch_up().await?;
        }
        if is_change {
            for stage in self.engine.image().stages(name) {
                self.engine.access().authorize(who, operation, Resource::Processor(&stage))?;
            }
        }
        Ok(())
    }
}

/// Replaces a message that may quote records. A processor that was just deleted has no definition.
fn hidden_details(spec: Option<&ProcessorSpec>) -> String {
    let topics = spec.map_or("sources", describe_read_topics);
    let text = format!("the details need the permission to read the {topics} of the processor");
    match spec {
        Some(spec) => in_words_of(spec, &text),
        None => text,
    }
}

/// The principal of this name, or why it cannot own a processor.
fn find_owner(image: &Image, name: &str) -> Result<Principal, String> {
    if name == Principal::operator().as_str() {
        return Ok(Principal::operator());
    }
    match Subject::new(name).map_err(|error| error.to_string())?.kind() {
        SubjectKind::Local if image.access.subject(name).is_none() => Err(format!("there is no principal {name}")),
        SubjectKind::Local | SubjectKind::External => Ok(Principal::named(name)),
        SubjectKind::Group | SubjectKind::Everyone => Err("expected one principal, not a group".to_owned()),
    }
}

//! Makes the stored definitions equal to those of some files. Not here: how a rebuild runs (`levada_processors`).
//!
//! All statements are first planned against a copy of the metadata, which gets the effect of each one. A change that
//! needs no rebuild then runs as an ordinary statement. The others become one rebuild, and what only follows that waits
//! for the next request.

mod assumed;
mod comparison;
mod definitions;
mod dependants;
mod edited_queries;
mod imagined;
mod members;
mod new_topics;
mod phases;
mod processors;
mod pruning;
mod report;
mod step;

use std::collections::BTreeSet;

use levada_api::{ApplySql, SqlDone, SqlPlan};
use levada_metadata::{Flaw, Image, ProcessorImage, ProcessorSpec, QuerySpec, ResultUpdate};
use levada_model::{CollectTree, Operation, Principal, ProcessorName, Resource, TopicName, Warning, ordered};
use levada_processors::{Confirmations, Dependents, ProcessorError, ReaderEffects, SourceChange, StatementChange};
use levada_sql::{Span, SqlError};
use levada_threads::boxed;

use self::comparison::Comparison;
use self::definitions::Definition;
use self::imagined::imagine_change;
use self::phases::Phase;
use self::step::{Outcome, Step};
use super::declarations::user_topic;
use super::texts::{StoredText, statement_of};
use super::{Attempt, SqlWriteOptions};
use crate::error::{ApplyError, QueryCause};
use crate::service::QueryService;

/// Returns the plan, after it has made or begun its changes.
#[boxed]
pub(crate) async fn apply_files(
    service: &QueryService,
    who: &Principal,
    request: ApplySql,
) -> Result<SqlPlan, ApplyError> {
    if !request.dry_run && !request.announce && !request.assume.has_only_processors() {
        let reason = "it needs dry_run or announce: make these changes first, and leave it out".to_owned();
        return Err(QueryCause::Field { field: "assume", reason }.into());
    }
    let real = Attempt::at_present(service, who).await?;
    let stored = real.stored_texts().await;
    let definitions = real.read_files(&request.files, &stored).await?;
    let mut plan = SqlPlan::default();
    let mut comparison = Comparison::new(&real, &request, &stored);
    comparison.projects = real.visible_projects();
    comparison.select_pruned(&definitions)?;
    comparison.base = real.assume(&request.assume, &definitions, &mut plan).await?;
    comparison.take_processors();
    let (steps, imagined) = comparison.steps(definitions).await?;
    real.compare_processors(&request.assume, &imagined, &mut plan).await?;
    let processor_updates = comparison.report_processors(&mut plan).await;
    comparison.report(&steps, &mut plan).await?;
    comparison.check_edited_queries(&steps, &mut plan)?;
    let project = comparison.project(&steps, &mut plan).await?;
    if request.dry_run || !plan.rebuilding.is_empty() {
        return Ok(plan);
    }
    if request.announce {
        real.update_results(
            steps.iter().filter_map(|step| comparison.announcement(step)).chain(processor_updates).collect(),
        )
        .await?;
        return Ok(plan);
    }
    check_confirmed(&plan, &request)?;
    plan.rebuilding = comparison.carry_out(steps).await.map_err(ApplyError::partial)?;
    if let Some(project) = &project {
        real.store_members(project).await.map_err(|cause| ApplyError::from(cause).partial())?;
    }
    Ok(plan)
}

impl<'a> Attempt<'a> {
    /// The changes that compute a query or another processor again from its stored text, with all queries that write
    /// its topic and all that depend on it.
    #[boxed]
    pub(super) async fn replan(&self, name: &ProcessorName) -> Result<Vec<StatementChange>, QueryCause> {
        let stored = self.stored_texts().await;
        let request = ApplySql::default();
        let mut comparison = Comparison { needs_all_readers: true, ..Comparison::new(self, &request, &stored) };
        if let Some(ProcessorImage { spec, .. }) = self.image.processors.get(name).map(|processor| &**processor) {
            comparison.rebuilt.extend(spec.sinks().cloned());
            if spec.sql.query.is_none() {
                comparison.processors.push((name.clone(), spec.clone()));
            }
        }
        comparison.take_project_of(name);
        // As a mere dependant, it would be left out while its owner lacks a permission.
        let own = stored.iter().filter(|text| text.query.as_ref().is_some_and(|query| query.name() == name));
        let own = own.map(Definition::of_stored).collect::<Result<_, _>>().map_err(|error| error.at(self.span))?;
        let (steps, _) = comparison.steps(own).await.map_err(|failure| match failure.error.cause {
            QueryCause::Sql(error) => error.at(self.span).into(),
            cause => cause,
        })?;
        Ok(comparison.rebuild_changes(&steps))
    }

    /// Plans the stored text of a materialized view again, which then computes its rows. It also writes them all again
    /// if its history has rows of an earlier definition. Returns the warnings about its dependents.
    #[boxed]
    pub(super) async fn replace_with_itself(
        &self,
        view: &QuerySpec,
        accepts_repeats: bool,
    ) -> Result<Vec<Warning>, QueryCause> {
        let definition = Definition::of_text(view.name().as_str(), &statement_of(&self.image, view))?;
        let change = self.draft(&self.image, &definition).await?.change;
        let topic = &self.image.processors[view.name()].spec.sink;
        let source_change = match (self.image.has_old_rows(topic), self.replaced_view(&change)) {
            (true, _) => SourceChange::Rewritten,
            (false, Some(_)) => SourceChange::Redefined,
            (false, None) => SourceChange::Declared,
        };
        self.authorize(Operation::Alter, Resource::Processor(view.name()))?;
        let mut after = Image::clone(&self.image);
        imagine_change(&mut after, &change)?;
        let dependents = Dependents::find(&self.image, &after, topic, source_change, BTreeSet::new());
        let mut readers = ReaderEffects::default();
        dependents.add_repeats(&self.service.engine, self.who, &mut readers).await?;
        if readers.repeats_jobs && !accepts_repeats {
            let reason = format!("{}: to confirm that, add ACCEPT REPEATS", readers.consequences.join("; "));
            return Err(ProcessorError::Rebuild(reason).into());
        }
        self.run_definition(&definition).await?;
        if source_change == SourceChange::Rewritten {
            self.update_results(dependents.updates()).await?;
        }
        Ok(self.damage_warnings(&dependents))
    }

    /// Creates an attempt without a statement, which sees all that any node has changed before the call.
    async fn at_present(service: &'a QueryService, who: &'a Principal) -> Result<Self, QueryCause> {
        service.engine.catch_up().await?;
        Ok(Self::new(service, who, service.engine.image(), "", Span::default()))
    }

    /// Runs an ordinary statement.
    async fn run_definition(&self, definition: &Definition) -> Result<(), QueryCause> {
        loop {
            let planned = self.plan_in(&self.service.engine.image(), definition).await?;
            let attempt = Attempt { used_names: planned.used_names, ..self.of_definition(planned.image, definition) };
            if attempt.run(planned.plan, &SqlWriteOptions::default()).await?.is_some() {
                return Ok(());
            }
        }
    }

    /// Stores a view or a declaration in the place of one of another kind, which no statement does. Its readers are no
    /// obstacle, because with any reader the change is a part of a rebuild.
    async fn convert(&self, definition: &Definition) -> Result<(), QueryCause> {
        loop {
            let now = Self::at_present(self.service, self.who).await?;
            let mut change = now.draft(&now.image, definition).await?.change;
            change.deleted = now.writers(&user_topic(definition.name(), self.span)?);
            if now.apply(change, SqlDone::default()).await?.is_some() {
                return Ok(());
            }
        }
    }

    async fn update_results(&self, updates: Vec<(TopicName, ResultUpdate)>) -> Result<(), QueryCause> {
        let image = self.service.engine.image();
        if !updates.is_empty() {
            let change = StatementChange { result_updates: updates, ..StatementChange::default() };
            self.service.processors.apply_statement(self.who, image, change).await?;
        }
        Ok(())
    }
}

impl Comparison<'_> {
    /// The update for a running query that changes. A new version of its module takes over at once, so the rows will be
    /// mixed.
    fn announcement(&self, step: &Step) -> Option<(TopicName, ResultUpdate)> {
        let query = step.query()?;
        let update = match self.changed_module(step) {
            _ if step.outcome == Outcome::Kept || step.is_materialized() => return None,
            Some(_) => ResultUpdate::Add(Flaw::MixedDefinitions),
            None => ResultUpdate::Outdated(query.name().clone()),
        };
        Some((self.sink_of(query)?.clone(), update))
    }

    /// The updates that end the warnings of results which lack records, if the request accepts that. A rebuild does so
    /// by itself.
    fn accepted_losses(&self, steps: &[Step]) -> Vec<(TopicName, ResultUpdate)> {
        let updates = steps.iter().filter(|step| !step.is_rebuilt()).filter_map(|step| {
            let query = step.query()?;
            let is_accepted = self.request.accept_loss.iter().any(|name| name == query.writes.as_str())
                && (step.outcome == Outcome::Created
                    || self.real.authorize(Operation::Alter, Resource::Processor(query.name())).is_ok());
            is_accepted.then_some((step.sink()?.clone(), ResultUpdate::Remove(Flaw::LacksRecords)))
        });
        updates.collect()
    }

    /// Returns the queries whose rebuild has begun.
    #[boxed]
    async fn carry_out(&self, steps: Vec<Step>) -> Result<Vec<String>, ApplyError> {
        let has_rebuild = self.has_rebuild(&steps);
        let phases = self.phases(&steps);
        let accepted = self.accepted_losses(&steps);
        let mut remaining = Vec::new();
        let mut deferred = BTreeSet::new();
        for (step, phase) in steps.into_iter().zip(phases) {
            match phase {
                Phase::AtOnce => {
                    self.run_step(&step).await.map_err(|cause| step.definition.failure(cause))?;
                    if step.keeps_state() {
                        let update = step.sink().map(|sink| (sink.clone(), ResultUpdate::AcceptMixed));
                        self.real.update_results(update.into_iter().collect()).await?;
                    }
                }
                Phase::InRebuild => remaining.push(step.definition),
                Phase::AfterRebuild if step.is_rebuilt() => deferred.extend(step.sink().cloned()),
                Phase::Never | Phase::AfterRebuild => {}
            }
        }
        self.real.update_results(accepted).await?;
        if has_rebuild {
            return self.start_rebuild(remaining, &deferred).await;
        }
        let dropped: Vec<_> = self.pruned.iter().copied().filter(|text| !self.is_converted(text)).collect();
        self.real.drop_all(&dropped).await?;
        Ok(Vec::new())
    }

    async fn run_step(&self, step: &Step) -> Result<(), QueryCause> {
        self.real.create_inheriting_topic(step).await?;
        if !step.definition.is_function() && self.converted.contains(step.definition.name()) {
            self.real.convert(&step.definition).await
        } else {
            let real = Attempt { has_planned_dependents: true, ..self.real.clone() };
            real.run_definition(&step.definition).await
        }
    }

    /// Plans the definitions again, because new schemas and the code of functions get their numbers only now. The
    /// `deferred` results get a flaw, which warns their readers, and for which the next request rebuilds them.
    async fn start_rebuild(
        &self,
        definitions: Vec<Definition>,
        deferred: &BTreeSet<TopicName>,
    ) -> Result<Vec<String>, ApplyError> {
        let Attempt { service, who, .. } = *self.real;
        let confirmed = Confirmations {
            repeats: self.request.accept_repeats,
            losses: self.request.accept_loss.iter().cloned().collect_tree(),
            errors: self.request.accept_errors.iter().cloned().collect_tree(),
        };
        // A definition outside the rebuild has taken the place of such a text, and so its name stays in use.
        let is_taken =
            |text: &StoredText| self.is_converted(text) && definitions.iter().all(|own| own.name() != text.name);
        let pruned: Vec<_> = self.pruned.iter().copied().filter(|text| !is_taken(text)).collect();
        loop {
            let real = Attempt::at_present(service, who).await?;
            let stored = real.stored_texts().await;
            let mut comparison = Comparison {
                pruned: pruned.clone(),
                projects: self.projects.clone(),
                rebuilt: &self.rebuilt - deferred,
                deferred: deferred.clone(),
                processors: self.processors.clone(),
                stores_code: true,
                ..Comparison::new(&real, self.request, &stored)
            };
            let (steps, _) = comparison.steps(definitions.clone()).await?;
            // The rebuild needs metadata that have the stored code.
            if !has_same_modules(&steps, &real.image, &service.engine.image()) {
                continue;
            }
            let mut changes = comparison.rebuild_changes(&steps);
            let existing = deferred.iter().filter(|sink| real.image.writers_of(sink).next().is_some());
            let flaws = existing.map(|sink| (sink.clone(), ResultUpdate::Add(Flaw::ReplacedSource)));
            changes.push(StatementChange { result_updates: flaws.collect(), ..StatementChange::default() });
            let started = service.processors.start_rebuild(who, real.image.clone(), changes, &confirmed);
            if started.await.map_err(QueryCause::from)?.is_some() {
                let queries =
                    steps.iter().filter(|step| step.is_rebuilt()).filter_map(Step::query).map(QuerySpec::name);
                let mut names: Vec<_> = queries.chain(self.rebuilt_processors().map(|(name, _)| name)).collect();
                ordered::sort_by_key(&mut names, |name| !real.image.processors.contains_key(*name));
                return Ok(names.iter().map(ToString::to_string).collect());
            }
        }
    }
}

fn has_same_modules(steps: &[Step], before: &Image, after: &Image) -> bool {
    let mut modules = steps.iter().flat_map(Step::specs).flat_map(ProcessorSpec::modules);
    modules.all(|module| before.modules.get(&module.name) == after.modules.get(&module.name))
}

fn check_confirmed(plan: &SqlPlan, request: &ApplySql) -> Result<(), QueryCause> {
    // The client resets a processor itself.
    for change in plan.changes.iter().filter(|change| change.kind != "processor") {
        let name = &change.name;
        let detail = match (change.repeats.first(), change.losses.first()) {
            (Some(repeat), _) if !request.accept_repeats => format!("{repeat}: confirm that with accept_repeats"),
            (_, Some(loss)) if !request.accept_loss.contains(name) => format!("{loss}: add {name} to accept_loss"),
            _ => continue,
        };
        return Err(ProcessorError::Rebuild(format!("in the rebuild of {name}, {detail}")).into());
    }
    Ok(())
}

/// A conflict that no place in a file has caused.
fn conflict(detail: String) -> ApplyError {
    QueryCause::from(SqlError::name_conflict(Span::default(), detail)).into()
}

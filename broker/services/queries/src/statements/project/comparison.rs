//! Decides what happens to each definition. The stored text and the new one are planned by the same planner, each with
//! its own catalog. So an upgrade is no difference, and a changed view is one for each query that reads the view.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_api::{ApplySql, Fate, ProcessorDocument, Projects, SqlChange};
use levada_metadata::{Command, Image, OutdatedAggregate, ProcessorSpec, QuerySpec};
use levada_model::{DefinitionKind, ModuleName, ModuleRef, Operation, Resource, TopicName};
use levada_processors::{
    StatementChange, declared_by, gives_same_rows, is_same_definition, is_same_plan, migrated_source,
    stored_declaration,
};
use levada_sql::plan::{Declaration, FunctionDeclaration, ObjectKind, normalize_columns};
use levada_sql::{Span, SqlError};
use levada_threads::boxed;

use super::definitions::Definition;
use super::dependants::ViewCause;
use super::imagined::{Draft, imagine_change};
use super::members::member_of;
use super::processors::NamedSpec;
use super::step::{Outcome, Step};
use crate::error::{ApplyError, QueryCause};
use crate::sample::sample_if_readable;
use crate::statements::persistent::in_clauses;
use crate::statements::texts::{StoredText, kind_word};
use crate::statements::{Attempt, checked_name};

/// The stored definitions, and what a request does to them.
pub(super) struct Comparison<'a> {
    pub(super) real: &'a Attempt<'a>,
    pub(super) request: &'a ApplySql,
    pub(super) stored: &'a [StoredText],
    pub(super) pruned: Vec<&'a StoredText>,
    /// The projects that the caller may see.
    pub(super) projects: Projects,
    /// The names of the views that become streams or tables, or the other way round.
    pub(super) converted: BTreeSet<String>,
    /// The value for [`SqlPlan::stored_streams`](levada_api::SqlPlan::stored_streams).
    pub(super) stored_streams: BTreeMap<String, i64>,
    /// The metadata before the first statement.
    pub(super) base: Arc<Image>,
    /// The topics whose rows are computed again.
    pub(super) rebuilt: BTreeSet<TopicName>,
    /// The results that are rebuilt because a materialized view gets other rows.
    pub(super) after_views: BTreeMap<TopicName, ViewCause>,
    /// The results that this rebuild leaves to a later request.
    pub(super) deferred: BTreeSet<TopicName>,
    /// The processors without a query that are computed again if their sinks are.
    pub(super) processors: Vec<NamedSpec>,
    /// Whether a reader that the caller may not alter stops a rebuild. Otherwise it continues if its plan stays, and
    /// the rebuild marks its result. Only a plan can name that beforehand, so `REBUILD` needs all readers.
    pub(super) needs_all_readers: bool,
    /// Whether the code of functions in JavaScript is stored, so that the plans have its version.
    pub(super) stores_code: bool,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(real: &'a Attempt<'a>, request: &'a ApplySql, stored: &'a [StoredText]) -> Self {
        let base = real.image.clone();
        Self {
            real,
            request,
            stored,
            pruned: Vec::new(),
            projects: Projects::new(),
            converted: BTreeSet::new(),
            stored_streams: BTreeMap::new(),
            base,
            rebuilt: BTreeSet::new(),
            after_views: BTreeMap::new(),
            deferred: BTreeSet::new(),
            processors: Vec::new(),
            needs_all_readers: false,
            stores_code: false,
        }
    }

    /// The steps for these definitions and for the stored ones that they affect, and the metadata after them.
    #[boxed]
    pub(super) async fn steps(&mut self, mut definitions: Vec<Definition>) -> Result<(Vec<Step>, Image), ApplyError> {
        loop {
            let known = (self.rebuilt.len(), definitions.len());
            let mut image = Image::clone(&self.base);
            let mut steps = Vec::new();
            for (definition, needs) in self.real.in_order(&definitions)? {
                definition.check_values()?;
                self.imagine_new_topics(&mut image, &mut steps, &definition)
                    .await
                    .map_err(|cause| definition.failure(cause))?;
                let step = self.step(&mut image, definition.clone(), needs).await;
                let mut step = step.map_err(|cause| definition.failure(cause))?;
                self.follow_views(&mut step, &definitions, &image);
                steps.push(step);
            }
            self.follow_used_definitions(&mut steps, &image);
            self.follow_streams(&image);
            definitions.extend(self.affected(&steps, &image).await?);
            if known == (self.rebuilt.len(), definitions.len()) {
                self.check_pruned(&steps)?;
                self.check_equivalents(&steps)?;
                self.stored_streams = self.inherit_retentions(&mut steps);
                return Ok((steps, image));
            }
        }
    }

    pub(super) fn is_pruned(&self, query: &QuerySpec) -> bool {
        self.pruned.iter().any(|text| text.query.as_ref() == Some(query))
    }

    /// Decides what happens to a stored definition that no file has.
    pub(super) fn fate_of(&self, text: &StoredText) -> Fate {
        let member = member_of(text.kind, &text.name);
        // No file declares the table of a mirror.
        let is_mirrored = member.kind == DefinitionKind::Declaration
            && TopicName::new(&text.name).is_ok_and(|name| self.real.image.mirror_of(&name).is_some());
        if is_mirrored { Fate::Stays } else { self.request.fate_of(&self.projects, &member) }
    }

    pub(super) fn sink_of(&self, query: &QuerySpec) -> Option<&TopicName> {
        Some(&self.real.image.processors.get(query.name())?.spec.sink)
    }

    /// A module of its query that the client gives another version.
    pub(super) fn changed_module<'s>(&self, step: &'s Step) -> Option<&'s ModuleRef> {
        let mut modules = step.specs().flat_map(ProcessorSpec::modules).filter(|module| module.version.is_none());
        modules.find(|module| self.request.assume.modules.contains(&module.name.to_string()))
    }

    /// Whether the query of a step could replace the running one, and continue with its state.
    pub(super) fn can_keep_state(&self, step: &Step) -> bool {
        let image = &self.real.image;
        let (Some(query), Some(sink)) = (step.query(), step.sink()) else { return false };
        let stages = &step.draft.change.stages;
        image.query_of(query.name()).is_some_and(|old| old.stages == query.stages && self.sink_of(old) == Some(sink))
            && self.exists(sink)
            && !step.is_materialized()
            && !step.renames_column
            && !self.needs_other_aggregator(step)
            && !query.reads.iter().any(|name| self.converted.contains(name.as_str()))
            && image.flaws_of(sink).all(|flaw| flaw.is_mixture() || flaw.is_of_sources())
            && stages.iter().all(|(name, spec)| {
                image.states.get(name).map_or(!spec.has_state(), |state| state.conflict(spec).is_none())
            })
    }

    #[boxed]
    async fn step(&mut self, image: &mut Image, definition: Definition, needs: Vec<usize>) -> Result<Step, QueryCause> {
        let draft = self.real.draft(image, &definition).await?;
        let old = self.stored.iter().find(|stored| definition.replaces(stored));
        let renames_column = self
            .declarations(image, &draft.change)
            .is_some_and(|(old, new)| old.column_missing_in(&new).is_some() && new.column_missing_in(&old).is_some());
        let mut step = Step {
            definition,
            needs,
            draft,
            outcome: Outcome::Created,
            cause: None,
            renames_column,
            dependents: Vec::new(),
        };
        if let Some(old) = old.filter(|old| old.query.is_some() || step.query().is_none()) {
            if let (Some(query), None) = (&old.query, step.query()) {
                let span = step.definition.outline.name.span;
                return Err(self.real.in_the_way(query, &format!("writes {}", old.name), span).into());
            }
            step.outcome = if self.is_same(old, &step).await? { Outcome::Kept } else { Outcome::Replaced };
        }
        let other_kind = self.converted_by(&step.definition);
        if other_kind.is_some() {
            self.converted.insert(step.definition.name().to_owned());
            step.outcome = Outcome::Replaced;
        }
        self.decide_query(&mut step).await;
        if let Some(other) = other_kind {
            step.cause = Some(format!("it takes the place of the {} with its name", kind_word(other.kind)));
        } else if old.is_some_and(|old| self.has_stale_text(old, &step)) {
            step.outcome = Outcome::Replaced;
            step.cause = Some("only its stored text changes".to_owned());
        }
        if step.outcome != Outcome::Kept {
            self.check(image, &mut step).await?;
        }
        Ok(step)
    }

    /// The aggregate of a step that an earlier change of its module has left behind.
    fn outdated_aggregate(&self, step: &Step) -> Option<OutdatedAggregate> {
        let image = &self.real.image;
        step.draft.change.stages.iter().find_map(|(name, _)| image.outdated_aggregate(name))
    }

    /// Whether the stored rows of a step were added by another version than the one that the step needs.
    /// A query that subtracts the old rows of a table is tied to one version of its module, and only a rebuild gives it
    /// another one.
    fn needs_other_aggregator(&self, step: &Step) -> bool {
        let is_changed = step.draft.change.stages.iter().any(|(name, spec)| {
            let Some(module) = spec.subtracting_module() else { return false };
            let stored = self.real.image.states.get(name).and_then(|state| state.spec.subtracting_module());
            stored != Some(module)
                || (module.version.is_none() && self.request.assume.modules.contains(&module.name.to_string()))
        });
        is_changed || self.outdated_aggregate(step).is_some()
    }

    /// The stored view that a stream or table replaces, or the pruned stream or table that a view replaces.
    fn converted_by(&self, definition: &Definition) -> Option<&'a StoredText> {
        let mut same_name = self.stored.iter().filter(|text| text.name == definition.name());
        same_name.find(|text| match (text.kind, definition.outline.kind) {
            (Some(ObjectKind::View), Some(ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView)) => {
                true
            }
            (Some(ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView), Some(ObjectKind::View)) => {
                self.fate_of(text) == Fate::Deleted
            }
            _ => false,
        })
    }

    /// Whether a query keeps its plan, but its stored text has a `?` or another `RETENTION`.
    fn has_stale_text(&self, stored: &StoredText, step: &Step) -> bool {
        step.outcome == Outcome::Kept
            && self.can_keep_state(step)
            && Definition::of_stored(stored).is_ok_and(|old| {
                old.statement.parameters > 0 || old.outline.retention_ms != step.definition.outline.retention_ms
            })
    }

    /// The stored and the new declaration of what a query writes.
    fn declarations(&self, imagined: &Image, change: &StatementChange) -> Option<(Declaration, Declaration)> {
        let name = &change.stages.last()?.1.sql.query.as_ref()?.writes;
        let new = change.declaration.as_ref().and_then(declared_by).or_else(|| stored_declaration(imagined, name));
        stored_declaration(&self.real.image, name).zip(new)
    }

    async fn is_same(&self, stored: &StoredText, step: &Step) -> Result<bool, QueryCause> {
        let image = &self.real.image;
        let new = &step.draft.change;
        let Ok(old) = Definition::of_stored(stored) else { return Ok(false) };
        if let (Some(ObjectKind::View), Some(Command::Declare { name, declaration: Some(text) })) =
            (stored.kind, &new.declaration)
        {
            return Ok(is_same_definition(&image.declarations[name], text));
        }
        if step.is_materialized() {
            return Ok(new.topic.is_none() && self.real.kind_of(new) == Some(SqlChange::Unchanged));
        }
        let runs_plan = step.query().is_some_and(|query| is_same_plan(image, query.name(), &new.stages));
        // The stored text would now be planned with other definitions than those that the query runs with.
        let is_outdated = step
            .query()
            .is_some_and(|query| image.is_outdated(query.name()) && !gives_same_rows(image, query.name(), &new.stages));
        if new.topic.is_some() || is_outdated {
            return Ok(false);
        }
        if old.statement.parameters > 0 {
            return Ok(step.query().is_some_and(|query| gives_same_rows(image, query.name(), &new.stages)));
        }
        match self.real.draft(image, &old).await {
            Ok(Draft { change: old, .. }) => {
                Ok(old.declaration == new.declaration && (runs_plan || documents(&old).eq(documents(new))))
            }
            Err(cause) if cause.is_temporary() => Err(cause),
            Err(_) => Ok(runs_plan),
        }
    }

    /// Decides whether the query of a step is rebuilt, and why.
    async fn decide_query(&mut self, step: &mut Step) {
        let (Some(query), Some(sink)) = (step.query().cloned(), step.sink().cloned()) else { return };
        if step.is_materialized() {
            return;
        }
        let is_new = step.outcome == Outcome::Created;
        step.cause = if is_new { self.earlier_rows(step, &sink).await } else { self.difference(step, &sink) };
        if let Some(table) = migrated_source(&self.real.service.engine, &self.real.image, query.name()).await {
            step.cause = Some(format!("a migration has changed its source {table}"));
        }
        let source = query.topics.iter().find(|topic| self.rebuilt.contains(*topic));
        if !self.needs_rebuild(step, source, &sink) {
            if step.cause.is_some() {
                step.outcome = Outcome::Replaced;
            }
            return;
        }
        if is_new && step.cause.is_none() {
            step.outcome = Outcome::CreatedInRebuild;
        } else {
            step.outcome = Outcome::Rebuilt;
            step.cause = source.map(|source| format!("its source {source} is rebuilt")).or(step.cause.take());
            step.cause.get_or_insert_with(|| format!("all queries that write {sink} are rebuilt together"));
        }
        self.rebuilt.insert(sink);
    }

    /// A query is rebuilt for its own cause, with its source, or with the other writers of its sink.
    fn needs_rebuild(&self, step: &Step, rebuilt_source: Option<&TopicName>, sink: &TopicName) -> bool {
        let keeps_state = self.request.keep_state && self.can_keep_state(step);
        // A new `INSERT` can begin after the rebuild of its source, which leaves the other records of its stream alone.
        let can_wait = step.outcome == Outcome::Created && self.adds_to_stream(step);
        (step.cause.is_some() && !keeps_state) || (rebuilt_source.is_some() && !can_wait) || self.rebuilt.contains(sink)
    }

    /// Why the rows of a running query are not those of its step.
    fn difference(&self, step: &Step, sink: &TopicName) -> Option<String> {
        if !self.exists(sink) && self.real.image.writers_of(sink).next().is_some() {
            return Some(format!("its topic {sink} was deleted"));
        }
        if step.outcome == Outcome::Replaced {
            return Some("its plan has changed".to_owned());
        }
        if let Some(module) = self.changed_module(step) {
            return Some(format!("its module {module} gets another version"));
        }
        let mut ended = self.pruned.iter().filter_map(|text| text.query.as_ref());
        if !self.request.keep_state
            && let Some(query) = ended.find(|query| self.sink_of(query) == Some(sink))
        {
            return Some(format!("{sink} has the records of the deleted query {}", query.name()));
        }
        if let Some(cause) = self.after_views.get(sink) {
            return Some(cause.to_string());
        }
        step.definition.file?;
        if let Some(outdated) = self.outdated_aggregate(step) {
            return Some(format!("it still has version {} of its module {}", outdated.version, outdated.module));
        }
        self.real.image.flaws_of(sink).find(|flaw| !flaw.is_of_sources()).map(ToString::to_string)
    }

    /// Why a new query cannot just add its rows to its topic.
    async fn earlier_rows(&self, step: &Step, sink: &TopicName) -> Option<String> {
        let Attempt { service, who, image, .. } = self.real;
        let mut ended = self.pruned.iter().filter_map(|text| text.query.as_ref());
        let had_query = ended.any(|query| self.sink_of(query) == Some(sink))
            || image.results.get(sink).is_some_and(|result| !result.ended_sources.is_empty());
        let is_result = !step.is_insert() && self.exists(sink) && image.writers_of(sink).next().is_none();
        let has_rows = is_result
            && sample_if_readable(service, who, sink.as_str()).await.is_some_and(|sample| !sample.names.is_empty());
        (had_query || has_rows).then(|| format!("the topic {sink} has earlier records"))
    }

    /// Checks what the statement would check, and imagines its change.
    async fn check(
        &self,
        image: &mut Image,
        Step { definition, draft, outcome, .. }: &mut Step,
    ) -> Result<(), QueryCause> {
        let attempt = self.real.of_definition(Arc::new(image.clone()), definition);
        let span = definition.outline.name.span;
        if let (Some(Command::Declare { name, .. }), Some(kind)) = (&draft.change.declaration, definition.outline.kind)
        {
            if self.converted.contains(name.as_str()) {
                attempt.authorize(Operation::Alter, Resource::Topic(name))?;
            } else {
                attempt.check_name(name, kind, draft.topic.as_ref().map_or(name, |topic| &topic.name), span)?;
            }
        }
        if let Some(function) = &draft.function {
            draft.change.declaration = Some(self.check_function(&attempt, function.clone()).await?);
        }
        // These compare the statement with stored records and schemas, which a rebuild may replace.
        if *outcome != Outcome::Rebuilt
            && let Some(plan) = &draft.plan
        {
            draft.warnings.extend(attempt.warnings(plan).await);
        }
        imagine_change(image, &draft.change)?;
        for (name, spec) in &draft.change.stages {
            let checked = self.real.check_processor(&self.request.assume, image, name, spec).await;
            checked.map_err(|error| in_clauses(error, name, span))?;
        }
        Ok(())
    }

    async fn check_function(
        &self,
        attempt: &Attempt<'_>,
        mut function: FunctionDeclaration,
    ) -> Result<Command, QueryCause> {
        let name = checked_name(ModuleName::new(&function.name), attempt.span)?;
        let module = checked_name(ModuleRef::new(&function.module), attempt.span)?;
        attempt.service.engine.authorize_put(
            attempt.who,
            Resource::Module(&name),
            attempt.image.functions.contains_key(&name),
        )?;
        attempt.authorize(Operation::Read, Resource::Module(&module.name))?;
        match function.module_text() {
            Some(code) if self.stores_code => {
                function.module = attempt.store_script(&name, code, attempt.span).await?.to_string()
            }
            Some(code) => drop(attempt.service.engine.with_draft(attempt.who, &name, code).await?),
            None if self.request.assume.modules.contains(&module.name.to_string()) => {}
            None => attempt.check_module_of(&function, module).await?,
        }
        Ok(attempt.function_command(&function, attempt.span)?)
    }

    /// The statement of such an `INSERT` would start no query, so the difference would stay.
    fn check_equivalents(&self, steps: &[Step]) -> Result<(), ApplyError> {
        for step in steps.iter().filter(|step| step.outcome == Outcome::Created) {
            if let (None, Some(equivalent)) =
                (step.definition.outline.kind, self.real.equivalent_query(&step.draft.change))
            {
                let detail =
                    format!("{} makes the same rows: use its name, or prune it", self.real.describe_query(equivalent));
                return Err(step.definition.failure(SqlError::name_conflict(Span::default(), detail).into()));
            }
        }
        Ok(())
    }

    /// Whether a step is an `INSERT` into a topic that exists.
    pub(super) fn adds_to_stream(&self, step: &Step) -> bool {
        step.is_insert() && step.sink().is_some_and(|sink| self.exists(sink))
    }

    fn exists(&self, topic: &TopicName) -> bool {
        self.real.image.topics.contains_key(topic)
    }
}

/// A new column of a source changes no query that does not use it.
pub(super) fn documents(change: &StatementChange) -> impl Iterator<Item = String> {
    change.stages.iter().map(|(_, spec)| {
        let mut document: ProcessorDocument = spec.document.parse().expect("the planner has written it");
        normalize_columns(&mut document);
        serde_json::to_string(&document).expect("plain data has a JSON form")
    })
}

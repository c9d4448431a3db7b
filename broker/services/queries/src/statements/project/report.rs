//! The plan as its client gets it: causes, warnings, and what needs a confirmation.

use levada_api::{ChangeAction, CreateTopic, Fate, PlannedChange, ProcessorDocument, RowKindWord, SqlPlan};
use levada_metadata::{Flaw, Image, ProcessorSpec};
use levada_model::{ProcessorName, Resource};
use levada_processors::{
    Dependents, ReaderEffects, RebuildEffect, is_table_topic, may_reorder_groups, older_plan_warning,
    shortened_warnings,
};
use levada_sql::plan::{ObjectKind, depends_on_order, reads_clock};

use super::comparison::Comparison;
use super::members::member_of;
use super::step::{Outcome, Step};
use crate::error::QueryCause;
use crate::statements::Attempt;
use crate::statements::texts::kind_word;

impl Comparison<'_> {
    pub(super) async fn report(&self, steps: &[Step], plan: &mut SqlPlan) -> Result<(), QueryCause> {
        let real = self.real;
        for (step, is_deferred) in steps.iter().zip(self.deferred_steps(steps)) {
            if step.definition.file.is_some() || step.outcome != Outcome::Kept {
                let mut change = self.describe(step);
                change.notes.extend(self.shortened_notes(step).await);
                if is_deferred && step.outcome == Outcome::Rebuilt {
                    change.notes.push(self.describe_wait(step));
                }
                for dependents in &step.dependents {
                    let mut readers = ReaderEffects::default();
                    dependents.add_repeats(&real.service.engine, real.who, &mut readers).await?;
                    change.repeats.extend(readers.consequences);
                    change.notes.extend(self.outdated_notes(dependents.affected.keys()));
                }
                plan.changes.push(change);
            }
            let topic = step.draft.topic.clone();
            let outline = &step.definition.outline;
            if step.definition.file.is_some() && outline.kind == Some(ObjectKind::Table) && outline.has_window {
                plan.windowed_tables.extend(outline.topic.clone());
            }
            plan.topics.extend(topic.map(|topic| CreateTopic {
                name: topic.name.to_string(),
                partitions: topic.partitions,
                config: topic.config,
            }));
            let running = step.query().filter(|query| real.image.rebuild_of(query.name()).is_some());
            plan.rebuilding.extend(running.map(|query| query.name().to_string()));
        }
        plan.stored_streams.clone_from(&self.stored_streams);
        plan.projects.clone_from(&self.projects);
        self.add_surplus(steps, plan);
        let running = self.rebuilt_processors().filter(|(name, _)| real.image.rebuild_of(name).is_some());
        plan.rebuilding.extend(running.map(|(name, _)| name.to_string()));
        self.add_used(steps, plan);
        let changes = self.rebuild_changes(steps);
        if !changes.is_empty() && plan.rebuilding.is_empty() {
            let updates: Vec<_> =
                steps.iter().flat_map(|step| &step.dependents).flat_map(Dependents::updates).collect();
            for effect in real.service.processors.assess_rebuild(real.who, &real.image, &changes, &updates).await? {
                self.add_effect(effect, steps, plan);
            }
        }
        Ok(())
    }

    fn describe_wait(&self, step: &Step) -> String {
        let mut sources = step.query().into_iter().flat_map(|query| &query.topics);
        let wait = "it is rebuilt in a later step, when its materialized view has the new rows";
        match sources.find(|topic| self.rebuilt.contains(*topic) && !is_table_topic(&self.real.image, topic)) {
            Some(stream) => {
                format!("{wait}; its old query may get the records of {stream} again until then, and pass them on")
            }
            None => wait.to_owned(),
        }
    }

    /// The stored streams whose first records a new query cannot read.
    async fn shortened_notes(&self, step: &Step) -> Vec<String> {
        let Some(name) = step.query().map(|query| &query.writes) else { return Vec::new() };
        if step.outcome.action() != ChangeAction::Create || self.request.accept_loss.contains(&name.to_string()) {
            return Vec::new();
        }
        let Attempt { service, who, image, .. } = self.real;
        let mut warnings = shortened_warnings(&service.engine, who, image, &step.draft.change.stages).await;
        warnings.retain(|(topic, _)| !self.rebuilt.contains(topic));
        let notes = warnings.into_iter().map(|(_, warning)| {
            format!("warning: {warning}, and its readers are warned, unless you add --accept-loss {name}")
        });
        notes.collect()
    }

    fn add_effect(&self, effect: RebuildEffect, steps: &[Step], plan: &mut SqlPlan) {
        let RebuildEffect { name, topic, is_table, repeats, readers, outdated, losses, .. } = effect;
        let change = change_of(plan, if is_table { "table" } else { "stream" }, name.as_str());
        // A result that only `INSERT` queries or processors write.
        if change.action == ChangeAction::Keep {
            change.action = ChangeAction::Rebuild;
        }
        if repeats {
            change.repeats.push(format!("its readers get records again{}", readers.list()));
        }
        change.repeats.extend(readers.consequences);
        change.notes.extend(self.outdated_notes(outdated.iter()));
        let mut edited = steps.iter().filter(|step| step.outcome == Outcome::Rebuilt && !self.follows_source(step));
        if readers.repeats_jobs && edited.clone().next().is_some() && edited.all(|step| self.can_keep_state(step)) {
            change.notes.push("with --keep-state, no queue or webhook gets a record again".to_owned());
        }
        let mut writers = steps.iter().filter(|step| step.sink() == Some(&topic) && !self.follows_source(step));
        if is_table && !losses.is_empty() && writers.any(|step| !self.can_keep_state(step)) {
            change.notes.push(format!(
                "--keep-state cannot keep its rows: to keep them, leave the query of {name} as it is, and give the new one another name"
            ));
        }
        change.losses = losses;
    }

    /// The warnings about the affected dependents of a change that no rebuild of the plan corrects.
    fn outdated_notes<'n>(&self, affected: impl Iterator<Item = &'n ProcessorName>) -> Vec<String> {
        let left = affected.filter(|name| {
            self.real.image.processors.get(*name).is_some_and(|last| !self.after_views.contains_key(&last.spec.sink))
        });
        let left = left.filter(|name| self.real.image.query_of(name).is_none_or(|query| !self.is_pruned(query)));
        left.map(|name| format!("warning: {}", self.real.dependent_warning(name, &Flaw::ReplacedSource))).collect()
    }

    fn follows_source(&self, step: &Step) -> bool {
        step.query().is_some_and(|query| query.topics.iter().any(|topic| self.rebuilt.contains(topic)))
    }

    fn describe(&self, step: &Step) -> PlannedChange {
        let mut change =
            PlannedChange::new(step.outcome.action(), &kind_word(step.definition.outline.kind), step.definition.name());
        if step.outcome == Outcome::Kept {
            // An upgrade starts no rebuild, so the plan only says what one would correct.
            let correction = step.query().and_then(|query| older_plan_warning(&self.real.image, query));
            change.notes.extend(correction.map(|warning| format!("warning: {warning}")));
            return change;
        }
        change.notes.extend(step.cause.clone());
        let offer = match (step.outcome, self.request.keep_state, self.can_keep_state(step)) {
            _ if self.follows_source(step) => None,
            (Outcome::Replaced, true, true) => Some("it keeps its state, and its earlier rows stay"),
            (Outcome::Rebuilt, false, true) => Some("--keep-state would apply the change only to new records"),
            (Outcome::Rebuilt, true, false) => Some("it cannot keep its state"),
            _ => None,
        };
        change.notes.extend(offer.map(str::to_owned));
        let mut causes: Vec<_> = step.specs().flat_map(|spec| time_dependencies(&self.real.image, spec)).collect();
        causes.sort_unstable();
        causes.dedup();
        if !causes.is_empty() {
            change.notes.push(format!("its rows depend on when it runs: {}", causes.join(", ")));
        }
        change.notes.extend(step.draft.warnings.iter().map(|warning| format!("warning: {warning}")));
        change
    }

    /// The definitions that are pruned or have left the files, and other `INSERT` queries that write a stream of the
    /// files.
    fn add_surplus(&self, steps: &[Step], plan: &mut SqlPlan) {
        let own = steps.iter().map(|step| &step.definition).filter(|definition| definition.file.is_some());
        for text in self.stored.iter().filter(|text| self.fate_of(text) == Fate::Unresolved && !self.is_converted(text))
        {
            if !own.clone().any(|definition| definition.replaces(text)) {
                let removed = PlannedChange::removed(&kind_word(text.kind), &text.name);
                change_of(plan, &removed.kind, &removed.name).unresolved = removed.unresolved;
            }
        }
        for (text, query) in self.surplus_queries(steps) {
            if text.kind.is_none()
                && self.fate_of(text) == Fate::Stays
                && own
                    .clone()
                    .any(|definition| definition.outline.name.text.eq_ignore_ascii_case(query.writes.as_str()))
            {
                let note =
                    format!("no file has it, and it still writes {}: --prune {} ends it", query.writes, query.name());
                change_of(plan, "query", query.name().as_str()).notes.push(note);
            }
        }
        for text in self.pruned.iter().filter(|text| text.kind != Some(ObjectKind::View) || !self.is_converted(text)) {
            let mut change = PlannedChange::new(ChangeAction::Delete, &kind_word(text.kind), &text.name);
            if let Some(query) = &text.query
                && self.sink_of(query).is_some_and(|sink| !self.rebuilt.contains(sink))
                && self.pruned.iter().all(|pruned| pruned.name != query.writes.as_str())
            {
                change.notes.push(format!("its records stay in {}", query.writes));
            }
            plan.changes.push(change);
        }
    }

    fn add_used(&self, steps: &[Step], plan: &mut SqlPlan) {
        let catalog = self.real.catalog();
        let gone: Vec<_> = self
            .pruned
            .iter()
            .map(|text| text.name.as_str())
            .chain(steps.iter().map(|step| step.definition.name()))
            .collect();
        let others = self.real.image.processors.iter().filter(|(name, processor)| {
            let stays = match &processor.spec.sql.query {
                Some(query) => !gone.contains(&query.name().as_str()),
                None => self.leaves_alone(name),
            };
            stays && catalog.sees(Resource::Processor(name))
        });
        plan.used.extend(
            steps.iter().flat_map(Step::specs).chain(others.map(|(_, processor)| &*processor.spec)).flat_map(names_in),
        );
        let views = steps
            .iter()
            .map(|step| &step.definition)
            .filter(|definition| definition.outline.kind == Some(ObjectKind::View));
        let reads = steps.iter().flat_map(|step| &step.definition.outline.reads).map(|name| name.text.clone());
        let reads = reads.filter(|name| !views.clone().any(|view| view.name() == name));
        plan.used.extend(reads.chain(plan.topics.iter().map(|topic| topic.name.clone())));
        plan.used.extend(
            catalog
                .declarations()
                .filter(|declaration| !gone.contains(&declaration.name.as_str()))
                .map(|declaration| declaration.topic),
        );
        let functions = catalog.functions().filter(|function| !gone.contains(&function.name.as_str()));
        let functions = functions.chain(steps.iter().filter_map(|step| step.draft.function.clone()));
        plan.used.extend(functions.filter_map(|function| function.module.split('@').next().map(str::to_owned)));
        plan.used.sort_unstable();
        plan.used.dedup();
    }

    /// Whether the client neither replaces nor prunes a processor.
    fn leaves_alone(&self, name: &ProcessorName) -> bool {
        !self.request.assume.processors.contains_key(name.as_str())
            && self.request.fate_of(&self.projects, &member_of(None, name.as_str())) != Fate::Deleted
    }
}

/// The topics and modules of a document.
pub(super) fn names_in(spec: &ProcessorSpec) -> Vec<String> {
    let outputs = spec.outputs();
    let topics = spec.sources.iter().map(|source| &source.topic).chain(&outputs).chain(spec.rules_topics());
    topics.map(ToString::to_string).chain(spec.modules().map(|module| module.name.to_string())).collect()
}

/// The change of a definition. One that keeps it is added if there is none.
pub(super) fn change_of<'a>(plan: &'a mut SqlPlan, kind: &str, name: &str) -> &'a mut PlannedChange {
    let index = plan.changes.iter().position(|change| change.kind == kind && change.name == name);
    match index {
        Some(index) => &mut plan.changes[index],
        None => plan.changes.push_mut(PlannedChange::new(ChangeAction::Keep, kind, name)),
    }
}

fn time_dependencies(image: &Image, spec: &ProcessorSpec) -> Vec<&'static str> {
    let document: ProcessorDocument = spec.document.parse().unwrap_or_default();
    let sides = document.join.as_ref().map(|join| [join.left.row.kind, join.right.row.kind]);
    let mut starts = document.sources.iter().map(|source| source.start.as_str());
    let causes = [
        (reads_clock(&document), "NOW()"),
        (document.idle_ms.is_some(), "IDLE"),
        (starts.any(|start| start == "latest" || start.starts_with("tail:")), "a start at the latest records"),
        (
            document.window.is_some() || document.over.is_some() || sides == Some([RowKindWord::Stream; 2]),
            "late records",
        ),
        (sides.is_some_and(|[left, right]| left != right), "a look-up in a compacted table"),
        (
            depends_on_order(&document) && may_reorder_groups(image, spec),
            "the order of a stream that several tasks write",
        ),
    ];
    causes.into_iter().filter(|(applies, _)| *applies).map(|(_, cause)| cause).collect()
}

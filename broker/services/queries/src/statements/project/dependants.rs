//! The stored queries and views that no file has, and that a change of the files reaches.

use std::collections::BTreeSet;

use levada_metadata::{Image, QuerySpec};
use levada_model::{CollectTree, Operation, Resource, TopicName};
use levada_processors::{Dependency, Dependents, SourceChange, dependants};
use levada_sql::plan::ObjectKind;
use levada_threads::boxed;
use thiserror::Error;

use super::comparison::{Comparison, documents};
use super::conflict;
use super::definitions::Definition;
use super::step::{Outcome, Step};
use crate::error::{ApplyError, QueryCause};
use crate::statements::Attempt;
use crate::statements::texts::statement_of;

/// Why a query is rebuilt that reads a materialized view.
#[derive(Clone, Debug, Error)]
pub(super) enum ViewCause {
    #[error("the materialized view {0} is replaced")]
    Replaced(String),
    #[error("the materialized view {view} uses {definition}, which is replaced")]
    UsedDefinition { view: String, definition: String },
    #[error("it reads a materialized view over {0}, which is rebuilt")]
    RebuiltSource(String),
}

impl Comparison<'_> {
    /// Returns the definitions without a step that use what the steps change. `after` has the effects of the steps.
    #[boxed]
    pub(super) async fn affected(&self, steps: &[Step], after: &Image) -> Result<Vec<Definition>, ApplyError> {
        let changed = steps.iter().filter(|step| step.outcome != Outcome::Kept).map(|step| &step.definition);
        let (functions, sources): (Vec<_>, Vec<_>) = changed.partition(|definition| definition.is_function());
        let names: BTreeSet<_> = sources.into_iter().map(Definition::name).collect_tree();
        let mut dependencies: Vec<_> = functions.into_iter().map(Definition::name).map(Dependency::Calls).collect();
        dependencies.extend(names.iter().flat_map(|name| [Dependency::Reads(name), Dependency::Writes(name)]));
        let users = dependants(&self.real.image, &dependencies);
        let mut affected = Vec::new();
        let queries: Vec<_> = self.real.image.queries().filter(|query| !self.is_pruned(query)).collect();
        for query in queries {
            // A view follows a rebuild by itself. The plan has checked its text, and its new one comes after the
            // rebuild.
            let is_materialized = self.real.is_materialized(query);
            if (is_materialized && self.stores_code)
                || self.sink_of(query).is_some_and(|sink| self.deferred.contains(sink))
            {
                continue;
            }
            let text = self.stored.iter().find(|text| text.query.as_ref() == Some(query));
            let writes_rebuilt = self.sink_of(query).is_some_and(|sink| self.rebuilt.contains(sink));
            let reads_rebuilt = !is_materialized && query.topics.iter().any(|topic| self.rebuilt.contains(topic));
            let must_follow = writes_rebuilt || (reads_rebuilt && (self.needs_all_readers || self.may_alter(query)));
            if !(writes_rebuilt || reads_rebuilt || users.iter().any(|user| user.name() == query.name()))
                || text.is_some_and(|text| steps.iter().any(|step| step.definition.replaces(text)))
                || !query.topics.iter().all(|topic| self.real.may_still(query, Operation::Read, topic))
                || (!must_follow && self.keeps_plan(query, after).await?)
            {
                continue;
            }
            affected.push(text.ok_or_else(|| {
                conflict("a query that you may not see depends on this change: ask an operator to make it".to_owned())
            })?);
        }
        let catalog = self.real.catalog();
        for (name, _) in catalog.views().filter(|(_, view)| view.reads.iter().any(|name| names.contains(name.as_str())))
        {
            let is_settled = self.pruned.iter().any(|text| text.name == name.as_str())
                || steps.iter().any(|step| !step.definition.is_function() && step.definition.name() == name.as_str());
            if !is_settled {
                affected.extend(
                    self.stored.iter().find(|text| text.kind == Some(ObjectKind::View) && text.name == name.as_str()),
                );
            }
        }
        affected
            .into_iter()
            .map(|text| Definition::of_stored(text).map_err(|error| QueryCause::from(error).into()))
            .collect()
    }

    /// Lets a rebuild compute the queries that get the rows of a step through a materialized view, and that ordinary
    /// updates do not correct. `after` has the effect of the step.
    pub(super) fn follow_views(&mut self, step: &mut Step, definitions: &[Definition], after: &Image) {
        let real = self.real;
        let Some(sink) = step.sink().cloned() else { return };
        let name = step.definition.name().to_owned();
        if step.outcome == Outcome::Replaced && real.replaced_view(&step.draft.change).is_some() {
            step.dependents.push(self.follow_view(&sink, &ViewCause::Replaced(name), after));
        } else if step.outcome == Outcome::Rebuilt {
            // The rebuild has all readers of its own results.
            let readers = real.image.processors.keys().cloned().collect_tree();
            let dependents = Dependents::find(&real.image, after, &sink, SourceChange::Redefined, readers);
            for query in dependents.affected.keys().filter_map(|name| real.image.query_of(name)) {
                // The next request looks for flaws only in the results of the files.
                let text = self.stored.iter().find(|text| text.query.as_ref() == Some(query));
                let mut in_files = definitions.iter().filter(|definition| definition.file.is_some());
                if text.is_some_and(|text| in_files.any(|definition| definition.replaces(text))) {
                    self.rebuild_dependent(query, ViewCause::RebuiltSource(name.clone()));
                }
            }
        }
    }

    /// Like [`follow_views`](Self::follow_views), for the materialized views that keep their texts, and get other rows
    /// from a replaced function or plain view. `after` has the effects of all steps.
    pub(super) fn follow_used_definitions(&mut self, steps: &mut [Step], after: &Image) {
        let real = self.real;
        let mut followed: BTreeSet<_> =
            steps.iter().filter(|step| step.changes_view()).filter_map(Step::sink).cloned().collect_tree();
        for step in steps.iter_mut().filter(|step| step.outcome == Outcome::Replaced) {
            let name = step.definition.name();
            let is_view = step.definition.outline.kind == Some(ObjectKind::View) && !self.converted.contains(name);
            if !is_view && !step.definition.is_function() {
                continue;
            }
            for view in step.draft.change.declaration.iter().flat_map(|declaration| real.readers_of(declaration)) {
                let sink = &real.image.processors[view.name()].spec.sink;
                if real.is_materialized(view) && !self.is_pruned(view) && followed.insert(sink.clone()) {
                    let cause =
                        ViewCause::UsedDefinition { view: view.name().to_string(), definition: name.to_owned() };
                    step.dependents.push(self.follow_view(sink, &cause, after));
                }
            }
        }
    }

    /// Rebuilds the affected dependents of the materialized view in this topic.
    fn follow_view(&mut self, view: &TopicName, cause: &ViewCause, after: &Image) -> Dependents {
        let image = &self.real.image;
        let dependents = Dependents::find(image, after, view, SourceChange::Redefined, BTreeSet::new());
        for query in dependents.affected.keys().filter_map(|name| image.query_of(name)) {
            self.rebuild_dependent(query, cause.clone());
        }
        dependents
    }

    fn rebuild_dependent(&mut self, query: &QuerySpec, cause: ViewCause) {
        if self.may_alter(query)
            && !self.is_pruned(query)
            && let Some(sink) = self.sink_of(query).cloned()
        {
            self.rebuilt.insert(sink.clone());
            // That cause makes the query wait for the next request.
            if !matches!(self.after_views.get(&sink), Some(ViewCause::RebuiltSource(_))) {
                self.after_views.insert(sink, cause);
            }
        }
    }

    fn may_alter(&self, query: &QuerySpec) -> bool {
        self.real.has_access(Operation::Alter, Resource::Processor(query.name()))
    }

    /// Whether a query keeps its plan. It is planned as its owner, because the caller may not see what the query uses.
    /// The caller learns nothing of that plan.
    async fn keeps_plan(&self, query: &QuerySpec, after: &Image) -> Result<bool, QueryCause> {
        let before = &self.real.image;
        let owner = self.real.service.engine.owner(&before.processors[query.name()].owner);
        let attempt = Attempt { who: &owner, image: before.clone(), used_names: BTreeSet::new(), ..*self.real };
        let Ok(definition) = Definition::of_text(query.name().as_str(), &statement_of(before, query)) else {
            return Ok(false);
        };
        let mut plans = Vec::new();
        for image in [&**before, after] {
            match attempt.draft(image, &definition).await {
                Ok(draft) => plans.push((documents(&draft.change).collect::<Vec<_>>(), draft.change.declaration)),
                Err(cause) if cause.is_temporary() => {
                    return Err(QueryCause::Busy(
                        "a query that depends on this change cannot be planned now; retry".to_owned(),
                    ));
                }
                Err(_) => return Ok(false),
            }
        }
        Ok(plans[0] == plans[1])
    }
}

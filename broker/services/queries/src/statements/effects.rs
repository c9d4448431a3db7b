//! What a statement does to the definitions and the results that exist: whether it changes anything, and what it leaves
//! wrong. Not here: the flaws of a query's own result (`levada_processors`).

use levada_api::SqlChange;
use levada_metadata::{Command, Flaw, Image, QuerySpec, ResultUpdate};
use levada_model::{Operation, Resource, TopicName, Warning, WarningCode};
use levada_processors::{
    Dependency, SourceChange, StatementChange, declared_by, dependants, flaw_warnings, gives_same_rows,
    is_same_definition, is_same_plan, shortened_warnings, statement_updates, stored_declaration,
};
use levada_sql::plan::{Declaration, IfExists, Plan};
use levada_sql::syntax::split_statements;
use levada_threads::boxed;

use super::Attempt;
use super::declarations::user_topic;
use super::persistent::in_clauses;
use crate::error::QueryCause;

impl Attempt<'_> {
    /// Returns the kind of a change, or `None` if the change defines nothing.
    pub(super) fn kind_of(&self, change: &StatementChange) -> Option<SqlChange> {
        let of_query = change.stages.last().map(|(name, _)| match self.image.processors.contains_key(name) {
            false => SqlChange::Created,
            true if is_same_plan(&self.image, name, &change.stages) => SqlChange::Unchanged,
            true => SqlChange::Replaced,
        });
        match (self.kind_of_declaration(change), of_query) {
            (Some(one), Some(other)) if one != other => Some(SqlChange::Replaced),
            (one, other) => one.or(other),
        }
    }

    /// Gives a change its updates of results, and returns the warnings about the results.
    #[boxed]
    pub(super) async fn add_result_updates(&self, change: &mut StatementChange) -> Vec<Warning> {
        let declared = change.declaration.as_ref().and_then(declared_by);
        let updates = statement_updates(&self.service.engine, &self.image, &change.stages, declared.as_ref()).await;
        change.result_updates.splice(..0, updates);
        let mut warnings = change
            .stages
            .last()
            .map(|(_, last)| flaw_warnings(&self.image, last, &change.result_updates))
            .unwrap_or_default();
        if change.stages.last().is_some_and(|(name, _)| self.image.query_of(name).is_none()) {
            let shortened = shortened_warnings(&self.service.engine, self.who, &self.image, &change.stages).await;
            warnings.extend(shortened.into_iter().map(|(_, text)| Warning::new(WarningCode::IncompleteSource, text)));
        }
        if let Some((name, last)) = change.stages.last()
            && let Some(query) = &last.sql.query
            && let Some(cycle) =
                self.image.reply_cycle_warning(&query.topics.iter().collect::<Vec<_>>(), last.outputs())
        {
            warnings.push(Warning::advice(format!("{name}: {cycle}")));
        }
        let mut changed_views: Vec<_> = self.replaced_view(change).into_iter().collect();
        let is_replaced = self.kind_of_declaration(change) == Some(SqlChange::Replaced);
        if (is_replaced || !changed_views.is_empty())
            && let Some(declaration) = &change.declaration.clone()
            && let mut after = Image::clone(&self.image)
            // A table of a mirror refuses it, and the statement then fails with that refusal.
            && after.apply(declaration).is_ok()
        {
            let readers = if is_replaced { self.readers_of(declaration) } else { Vec::new() };
            let (views, readers): (Vec<_>, Vec<_>) = readers.into_iter().partition(|query| self.is_materialized(query));
            // A new plain view or function changes the rows of its materialized views. A declared source does not.
            if declared.is_none() {
                changed_views.extend(views);
            }
            let mut changed: Vec<_> = changed_views
                .into_iter()
                .map(|view| (self.image.processors[view.name()].spec.sink.clone(), SourceChange::Redefined))
                .collect();
            if changed.is_empty()
                && let Some(topic) = declared.as_ref().and_then(|declared| TopicName::new(&declared.topic).ok())
            {
                changed.push((topic, SourceChange::Declared));
            }
            for (topic, source_change) in changed {
                warnings.extend(self.treat_dependents(&topic, source_change, &after, change).await);
            }
            for reader in readers {
                let sink = self.image.processors[reader.name()].spec.sink.clone();
                change.result_updates.push((sink, ResultUpdate::Outdated(reader.name().clone())));
            }
            if let Some((writer, flaw)) = declared.and_then(|declared| self.renamed_for_inserts(&declared)) {
                let name = &writer.writes;
                let cause = format!(
                    "{} still writes the earlier columns of {name}, so correct it: {}",
                    self.describe_query(writer),
                    flaw.advice(name)
                );
                warnings.push(Warning::new(flaw.code(), cause));
                change
                    .result_updates
                    .push((self.image.processors[writer.name()].spec.sink.clone(), ResultUpdate::Add(flaw)));
            }
        }
        warnings
    }

    /// The running query that makes the same rows as a new `INSERT`, or has its text, whatever was declared since.
    pub(super) fn equivalent_query(&self, change: &StatementChange) -> Option<&QuerySpec> {
        let has_no_parameter = split_statements(self.text).iter().all(|statement| statement.parameters == 0);
        self.siblings_of(change).into_iter().find(|query| {
            (has_no_parameter && query.statement == self.text)
                || gives_same_rows(&self.image, query.name(), &change.stages)
        })
    }

    /// The warning for a new `INSERT` that may be meant to replace another one.
    pub(super) fn sibling_warning(&self, change: &StatementChange) -> Option<Warning> {
        let sibling = *self.siblings_of(change).first()?;
        Some(Warning::advice(format!(
            "{} also writes the same sources to {target}, so a record that both select is doubled: if the new query replaces it, \
             TERMINATE it and REBUILD {target}. An INSERT with WITH (QUERY_ID='name') replaces the query of that name",
            self.describe_query(sibling),
            target = sibling.writes
        )))
    }

    /// Returns for `EXPLAIN` the warnings of a `CREATE` or an `INSERT` about what exists. It changes nothing.
    pub(super) async fn preview(&self, plan: Plan) -> Result<Vec<Warning>, QueryCause> {
        let (name, topic, query, mut schemas, declared) = match plan {
            Plan::Create(plan) if plan.if_exists == IfExists::Replace => {
                let text = serde_json::to_string(&plan.declaration).expect("plain data has a JSON form");
                (plan.declaration.name, plan.declaration.topic, plan.query, plan.schemas, Some(text))
            }
            Plan::InsertQuery { name, topic, query, schemas } => (name, topic, Some(query), *schemas, None),
            _ => return Ok(Vec::new()),
        };
        let name = user_topic(&name, self.span)?;
        let topic = user_topic(&topic, self.span)?;
        if !self.has_access(Operation::Write, Resource::Topic(&topic)) {
            return Ok(Vec::new());
        }
        let Some(mut query) = query else { return Ok(Vec::new()) };
        self.prepare_schemas(&topic, &mut schemas, Some(&mut query)).await?;
        let mut change = self.query_change(&name, query, self.span)?;
        if let (Err(conflict), Some((query, _))) = (change.check_states(&self.image), change.stages.last()) {
            return Err(in_clauses(conflict, query, self.span));
        }
        let mut warnings = Vec::new();
        if let Some(text) = declared {
            change.declaration = Some(Command::Declare { name, declaration: Some(text.into()) });
        } else if let Some(equivalent) = self.equivalent_query(&change) {
            return Ok(vec![Warning::advice(format!(
                "the statement would start nothing: it runs already as {}",
                self.describe_query(equivalent)
            ))]);
        } else {
            warnings.extend(self.sibling_warning(&change));
        }
        warnings.extend(self.add_result_updates(&mut change).await);
        Ok(warnings
            .into_iter()
            .map(|warning| Warning::new(warning.code, format!("after the statement, {warning}")))
            .collect())
    }

    fn kind_of_declaration(&self, change: &StatementChange) -> Option<SqlChange> {
        let (old, new) = match change.declaration.as_ref()? {
            Command::Declare { name, declaration: Some(new) } => (self.image.declarations.get(name), new),
            Command::DeclareFunction { name, declaration: Some(new) } => (self.image.functions.get(name), new),
            _ => return None,
        };
        Some(match old {
            None => SqlChange::Created,
            Some(old) if is_same_definition(old, new) => SqlChange::Unchanged,
            Some(_) => SqlChange::Replaced,
        })
    }

    /// The queries that use what a command replaces.
    pub(super) fn readers_of(&self, replacement: &Command) -> Vec<&QuerySpec> {
        match replacement {
            Command::Declare { name, .. } => {
                dependants(&self.image, &[Dependency::Reads(name.as_str()), Dependency::Inserts(name.as_str())])
            }
            Command::DeclareFunction { name, .. } => dependants(&self.image, &[Dependency::Calls(name.as_str())]),
            _ => Vec::new(),
        }
    }

    /// An `INSERT` into a stream in which a new column takes the place of another one, and the flaw of its rows.
    fn renamed_for_inserts(&self, new: &Declaration) -> Option<(&QuerySpec, Flaw)> {
        let name = TopicName::new(&new.name).ok()?;
        let writer = *dependants(&self.image, &[Dependency::Inserts(&new.name)]).first()?;
        let old = stored_declaration(&self.image, &name)?;
        old.column_missing_in(new)?;
        Some((writer, Flaw::MissingColumn(new.column_missing_in(&old)?)))
    }

    /// The queries with the sources and the target of a new one, except those whose owners may no longer write there.
    fn siblings_of(&self, change: &StatementChange) -> Vec<&QuerySpec> {
        let last = change.stages.last().filter(|(name, _)| !self.image.processors.contains_key(name));
        let Some((sink, Some(new))) = last.map(|(_, last)| (&last.sink, &last.sql.query)) else { return Vec::new() };
        let siblings = self.image.queries().filter(|query| {
            self.image.processors[query.name()].spec.sink == *sink
                && is_same_set(&query.topics, &new.topics)
                && self.may_still(query, Operation::Write, sink)
        });
        siblings.collect()
    }
}

fn is_same_set(one: &[TopicName], other: &[TopicName]) -> bool {
    one.len() == other.len() && one.iter().all(|topic| other.contains(topic))
}

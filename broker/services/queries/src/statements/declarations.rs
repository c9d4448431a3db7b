//! `CREATE` and `DROP` of streams and tables. The name N needs the permission for the topic N, and for each topic that
//! differs from N only by case, so that it cannot hide the topic of another principal.

use std::collections::BTreeMap;

use levada_api::SqlDone;
use levada_engine::{CreateTopic, TopicError};
use levada_metadata::{Command, QuerySpec};
use levada_model::{CollectTree, Operation, Resource, TopicName};
use levada_processors::{Dependency, StatementChange, dependants, gives_same_rows, stored_declaration};
use levada_sql::plan::{CreatePlan, Declaration, IfExists, NewTopic, ObjectKind, PersistentQuery};
use levada_sql::syntax::differs_only_by_case;
use levada_sql::{Span, SqlError};
use serde::Serialize;
use serde_json::Value;

use super::texts::kind_word;
use super::{Answer, Attempt, Attempted, checked_name, done, kept};
use crate::catalog::stored_kind;
use crate::error::QueryCause;

/// What a `DROP` of a stream or a table deletes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DropScope {
    /// The topic stays.
    Declaration,
    WithTopic,
}

/// A declaration, with what is no part of its meaning.
#[derive(Serialize)]
struct StoredDeclaration<'a> {
    #[serde(flatten)]
    declaration: &'a Declaration,
    /// Whether its author may not write the topic of this table. Its key then restricts no producer.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_by_reader: bool,
}

impl Attempt<'_> {
    pub(super) async fn create(&self, plan: CreatePlan) -> Attempted {
        let CreatePlan { ref declaration, ref query, span, if_exists, .. } = plan;
        let name = user_topic(&declaration.name, span)?;
        let topic = user_topic(&declaration.topic, span)?;
        let old = stored_declaration(&self.image, &name);
        let replaces = old.is_some() && matches!(if_exists, IfExists::Replace);
        self.service.engine.authorize_put(self.who, Resource::Topic(&name), replaces)?;
        let kind = match declaration.is_table() {
            true if query.as_ref().is_some_and(|query| query.view.is_some()) => ObjectKind::MaterializedView,
            true => ObjectKind::Table,
            false => ObjectKind::Stream,
        };
        let mut done = done(&format!("CREATE {kind}"), &declaration.name);
        if let Some(old_kind) = stored_kind(&self.image, &name, span)? {
            check_existing(&name, [old_kind, kind], if_exists, span)?;
        }
        if let Some(old) = &old {
            if !replaces {
                let is_same = (&old.topic, &old.row) == (&declaration.topic, &declaration.row)
                    && self.runs_already(&name, plan.query, span);
                return Ok(Some(kept(done, is_same)));
            }
            self.check_replacement(&name, [old, declaration], query.is_some(), span)?;
        } else {
            self.check_case(&name, span)?;
            self.check_hidden_topics(&name, &topic, span)?;
        }
        let is_table = declaration.is_table();
        let retention_ms = self.inherited_retention(query.iter(), &BTreeMap::new());
        done.topic = Some(declaration.topic.clone());
        let mut change = match self.declaration_change(plan).await {
            Err(QueryCause::Topic(TopicError::Exists(_))) => return Ok(None),
            change => change?,
        };
        if !is_table && let Some(topic) = &mut change.topic {
            self.set_retention(topic, retention_ms);
        }
        done.processors = change.stages.iter().map(|(name, _)| name.to_string()).collect();
        self.apply(change, done).await
    }

    /// The change that stores a stream or table with its query, its schemas and its topic. The caller checks its name.
    pub(super) async fn declaration_change(&self, plan: CreatePlan) -> Result<StatementChange, QueryCause> {
        let CreatePlan { declaration, span, topic: new_topic, mut query, mut schemas, .. } = plan;
        let name = user_topic(&declaration.name, span)?;
        let topic = user_topic(&declaration.topic, span)?;
        if query.as_ref().is_some_and(|query| query.view.is_some()) {
            self.check_view_topic(&name, &topic, span).await?;
        }
        let replaces = self.image.declarations.contains_key(&name);
        let may_write =
            [Operation::Write, Operation::Alter].map(|right| self.has_access(right, Resource::Topic(&topic)));
        let is_by_reader =
            declaration.is_table() && self.image.topics.contains_key(&topic) && !may_write.contains(&true);
        let text = serde_json::to_string(&StoredDeclaration { declaration: &declaration, is_by_reader });
        let stored = self.to_stored_source(text, replaces, span)?;
        let prepared = self.prepare_schemas(&topic, &mut schemas, query.as_mut()).await?;
        let mut change = query.map(|query| self.query_change(&name, query, span)).transpose()?.unwrap_or_default();
        change.declaration = Some(Command::Declare { name, declaration: Some(stored) });
        change.schemas = Some(prepared);
        change.topic = self.missing_topic(&topic, new_topic).await?;
        Ok(change)
    }

    pub(super) async fn drop_declaration(
        &self,
        kind: ObjectKind,
        name: &str,
        span: Span,
        exists: bool,
        scope: DropScope,
    ) -> Attempted {
        let done = done(&format!("DROP {kind}"), name);
        let name = checked_name(TopicName::new(name), span)?;
        self.authorize(Operation::Delete, Resource::Topic(&name))?;
        let old = if exists { stored_declaration(&self.image, &name) } else { None };
        let Some(old) = old else {
            return Ok(Some(Answer::Done(done)));
        };
        let old_topic = user_topic(&old.topic, span)?;
        let topic = (scope == DropScope::WithTopic).then(|| old_topic.clone());
        if let Some(topic) = &topic {
            self.authorize(Operation::Delete, Resource::Topic(topic))?;
            if old.is_read_only {
                return Err(SqlError::invalid(
                    span,
                    format!("{name} is a SOURCE, so its topic stays: leave out DELETE TOPIC"),
                )
                .into());
            }
        }
        let mut dependencies = vec![Dependency::Reads(name.as_str())];
        if scope == DropScope::WithTopic {
            dependencies.push(Dependency::ReadsTopic(&old.topic));
        }
        let readers = dependants(&self.image, &dependencies);
        let reader = readers
            .into_iter()
            .find(|query| query.writes != name && self.may_still(query, Operation::Read, &old_topic));
        if let Some(reader) = reader {
            return Err(self.in_the_way(reader, &format!("reads {name}"), span).into());
        }
        let deleted = self.writers(&name);
        let done =
            SqlDone { topic: Some(old.topic), processors: deleted.iter().map(ToString::to_string).collect(), ..done };
        let declaration = Some(Command::Declare { name, declaration: None });
        let change =
            StatementChange { declaration, deleted, deleted_topic: topic.clone(), ..StatementChange::default() };
        let answer = self.apply(change, done).await?;
        // After the tasks have ended, so that none of them fails.
        if answer.is_some()
            && let Some(topic) = topic
        {
            match self.service.engine.topics().delete_for(self.who, &topic, None).await {
                Ok(()) | Err(TopicError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(answer)
    }

    /// Everywhere else, a name without quotes would mean the declaration that differs by case. So it must not make a
    /// second one.
    pub(super) fn check_case(&self, name: &TopicName, span: Span) -> Result<(), SqlError> {
        let is_quoted = (span.end - span.start) as usize > name.as_str().len();
        let catalog = self.catalog();
        let names = self.image.declarations.keys();
        let mut similar = names.filter(|other| !is_quoted && differs_only_by_case(other.as_str(), name.as_str()));
        let Some(other) = similar.find(|other| catalog.is_declared(other)) else { return Ok(()) };
        let detail =
            format!("{other} exists: write its name in the same case, or write \"{name}\" in quotes for another one");
        Err(SqlError::name_conflict(span, detail))
    }

    /// A declaration wins over a topic whose name differs by case. The error does not name a topic of another
    /// principal.
    pub(super) fn check_hidden_topics(&self, name: &TopicName, own: &TopicName, span: Span) -> Result<(), SqlError> {
        let others = self.image.topics.keys().filter(|other| *other != name && *other != own);
        let mut hidden = others.filter(|other| differs_only_by_case(other.as_str(), name.as_str()));
        if hidden.any(|other| !self.has_access(Operation::Create, Resource::Topic(other))) {
            return Err(SqlError::name_conflict(span, format!("{name} is taken in another case: use another name")));
        }
        Ok(())
    }

    /// Whether the stored query of a name gives the rows of this one, if there is one.
    fn runs_already(&self, name: &TopicName, query: Option<PersistentQuery>, span: Span) -> bool {
        let Some(query) = query else { return true };
        let Ok(StatementChange { stages, .. }) = self.query_change(name, query, span) else { return false };
        stages.last().is_some_and(|(last, _)| gives_same_rows(&self.image, last, &stages))
    }

    /// Checks that a replacement leaves no query behind. Queries keep the topic and the formats with which they were
    /// created.
    fn check_replacement(
        &self,
        name: &TopicName,
        [old, new]: [&Declaration; 2],
        has_query: bool,
        span: Span,
    ) -> Result<(), SqlError> {
        let has_moved =
            old.topic != new.topic || old.row.format != new.row.format || old.row.windowed != new.row.windowed;
        let strands_queries = has_moved && !self.has_planned_dependents;
        let topic = user_topic(&old.topic, span)?;
        for query in dependants(&self.image, &[Dependency::Reads(name.as_str()), Dependency::Writes(name.as_str())]) {
            let operation = if query.writes == *name { Operation::Write } else { Operation::Read };
            let relation = match is_own(query, name) {
                true if !has_query => "writes",
                false if strands_queries && self.may_still(query, operation, &topic) => {
                    "uses the topic and the formats of"
                }
                _ => continue,
            };
            return Err(self.in_the_way(query, &format!("{relation} {name}"), span));
        }
        Ok(())
    }

    /// The topic to create; none if it exists.
    async fn missing_topic(&self, name: &TopicName, new: NewTopic) -> Result<Option<CreateTopic>, QueryCause> {
        let exists = self.image.topics.contains_key(name);
        // Without either permission, the error is the same whether the topic exists or not.
        if exists || !self.has_access(Operation::Create, Resource::Topic(name)) {
            self.authorize(Operation::Describe, Resource::Topic(name))?;
        }
        if exists {
            return Ok(None);
        }
        self.authorize(Operation::Create, Resource::Topic(name))?;
        let topic = to_create(name, new);
        self.service.engine.topics().check_new_topic(self.who, topic.clone()).await?;
        Ok(Some(topic))
    }
}

pub(super) fn to_create(name: &TopicName, new: NewTopic) -> CreateTopic {
    let settings = new.config.into_iter().map(|(setting, text)| (setting, setting_value(text)));
    let settings = settings.chain(new.replicas.map(|count| ("replication.factor", count.into())));
    let config = settings.map(|(setting, value)| (setting.to_owned(), value)).collect_tree();
    CreateTopic { name: name.clone(), partitions: new.partitions, config }
}

/// The name of a topic that is not the broker's own.
pub(super) fn user_topic(name: &str, span: Span) -> Result<TopicName, SqlError> {
    let name = checked_name(TopicName::new(name), span)?;
    if name.is_internal() {
        return Err(SqlError::invalid(
            span,
            format!("{name} is reserved for the broker's own topic: use another name"),
        ));
    }
    Ok(name)
}

/// Whether a statement may keep or replace what has its name.
pub(super) fn check_existing(
    name: &TopicName,
    [old, new]: [ObjectKind; 2],
    if_exists: IfExists,
    span: Span,
) -> Result<(), SqlError> {
    let remedy = match if_exists {
        _ if old != new => "use another name, or DROP it first",
        IfExists::Fail => "use another name, OR REPLACE, or IF NOT EXISTS",
        IfExists::Replace | IfExists::Keep => return Ok(()),
    };
    Err(SqlError::name_conflict(span, format!("the {} {name} exists: {remedy}", kind_word(Some(old)))))
}

/// Whether a query is the one after `AS` in the declaration, and not an `INSERT`.
pub(super) fn is_own(query: &QuerySpec, name: &TopicName) -> bool {
    query.writes == *name && query.name().as_str() == name.as_str()
}

fn setting_value(text: String) -> Value {
    text.parse::<i64>().map_or(Value::String(text), Value::from)
}

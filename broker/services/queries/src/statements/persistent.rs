//! Persistent queries: their stages as processors, `INSERT` with a query, and `PAUSE`, `RESUME` and `TERMINATE`.

use std::collections::HashMap;
use std::sync::Arc;

use levada_api::{
    OnError, ProcessorDocument, ProcessorJoin, ProcessorRow, ProcessorStep, SqlChange, SqlDone, ThenWord,
};
use levada_metadata::{OperatorKind, ProcessorSpec, QuerySpec};
use levada_model::json::to_tree;
use levada_model::{Operation, ProcessorName, Resource, TopicName, Warning, dead_letter};
use levada_processors::{ProcessorError, StatementChange, decodes_connect_types, is_same_plan, to_spec};
use levada_sql::plan::{ControlAction, PersistentQuery, Stage, WrittenSchemas};
use levada_sql::syntax::Name;
use levada_sql::syntax::has_name;
use levada_sql::{Span, SqlError};
use serde::Serialize;
use serde_json::json;

use super::declarations::user_topic;
use super::{Answer, Attempt, Attempted, checked_name, done};
use crate::error::QueryCause;

/// The clause that each field of a document comes from. The first matching prefix counts.
const CLAUSES: [(&str, &str); 30] = [
    ("/sources/steps", "columns and conditions before a JOIN"),
    ("/sources", "FROM"),
    ("/row/timestamp", "TIMESTAMP"),
    ("/row", "FROM"),
    ("/steps", "columns"),
    ("/group_by", "GROUP BY"),
    ("/window", "WINDOW"),
    ("/emit", "EMIT"),
    ("/aggregate/sql/input", "GROUP BY and the types of the aggregates' arguments"),
    ("/aggregate", "aggregate functions"),
    ("/join/before_ms", "WITHIN"),
    ("/join/after_ms", "WITHIN"),
    ("/join/grace_ms", "GRACE PERIOD"),
    ("/join/history_ms", "TABLE_HISTORY"),
    ("/join/left/on", "ON"),
    ("/join/right/on", "ON"),
    ("/join/left/steps", "columns and conditions before a JOIN"),
    ("/join/right/steps", "columns and conditions before a JOIN"),
    ("/join", "JOIN"),
    ("/inputs", "UNION ALL"),
    ("/rank", "rank, DISTINCT or ORDER BY, and the columns that pass them"),
    ("/over", "OVER, and the columns that pass it"),
    ("/after", "columns"),
    ("/table", "FROM and GROUP BY"),
    ("/idle_ms", "IDLE"),
    ("/late", "LATE_TOPIC"),
    ("/on_error/topic", "DEAD_LETTER_TOPIC"),
    ("/on_error", "ON_ERROR"),
    ("/sink/row", "KEY_FORMAT and VALUE_FORMAT"),
    ("/sink", "KAFKA_TOPIC"),
];

impl Attempt<'_> {
    pub(super) async fn insert_query(
        &self,
        name: &str,
        topic: &str,
        mut query: PersistentQuery,
        mut schemas: WrittenSchemas,
    ) -> Attempted {
        let prepared = self.prepare_schemas(&user_topic(topic, self.span)?, &mut schemas, Some(&mut query)).await?;
        let mut change = self.query_change(&user_topic(name, self.span)?, query, self.span)?;
        change.schemas = Some(prepared);
        let done = SqlDone { topic: Some(topic.to_owned()), ..done("INSERT", name) };
        if let Some(equivalent) = self.equivalent_query(&change) {
            return self.keep_equivalent(equivalent, &change, done).map(Some);
        }
        let sibling = self.sibling_warning(&change);
        let processors = change.stages.iter().map(|(name, _)| name.to_string()).collect();
        let mut answer = self.apply(change, SqlDone { processors, ..done }).await?;
        if let Some(Answer::Warned(_, warnings)) = &mut answer {
            warnings.extend(sibling);
        }
        Ok(answer)
    }

    /// The answer of an `INSERT` whose rows another query makes already.
    fn keep_equivalent(
        &self,
        equivalent: &QuerySpec,
        change: &StatementChange,
        mut done: SqlDone,
    ) -> Result<Answer, QueryCause> {
        let last = &self.image.processors[equivalent.name()];
        self.authorize(Operation::Write, Resource::Topic(&last.spec.sink))?;
        equivalent.topics.iter().try_for_each(|source| self.authorize(Operation::Read, Resource::Topic(source)))?;
        done.change = Some(SqlChange::Unchanged);
        if self.catalog().sees(Resource::Processor(equivalent.name())) {
            done.processors = equivalent.stages.iter().map(ToString::to_string).collect();
        }
        let remark = if last.paused {
            "is paused: RESUME it"
        } else if is_same_plan(&self.image, equivalent.name(), &change.stages) {
            return Ok(Answer::Done(done));
        } else {
            "keeps its earlier columns and properties: to replace it, give its name as QUERY_ID"
        };
        Ok(Answer::Warned(
            done,
            vec![Warning::advice(format!(
                "the statement runs already as {}, which {remark}",
                self.describe_query(equivalent)
            ))],
        ))
    }

    pub(super) async fn control(&self, action: ControlAction, name: &Name) -> Result<Answer, QueryCause> {
        let (statement, operation) = match action {
            ControlAction::Pause => ("PAUSE", Operation::Alter),
            ControlAction::Resume => ("RESUME", Operation::Alter),
            ControlAction::Terminate => ("TERMINATE", Operation::Delete),
        };
        let query = self.find_query(name, Some(operation))?;
        let processors = &self.service.processors;
        match action {
            ControlAction::Pause => drop(processors.pause_processor(self.who, query.name(), true).await?),
            ControlAction::Resume => drop(processors.pause_processor(self.who, query.name(), false).await?),
            ControlAction::Terminate => processors.delete_processor(self.who, query.name(), false).await?,
        }
        let processors = query.stages.iter().map(ToString::to_string).collect();
        Ok(Answer::Done(SqlDone { processors, ..done(statement, query.name().as_str()) }))
    }

    /// The change that creates or replaces a query, which writes this stream or table.
    pub(super) fn query_change(
        &self,
        writes: &TopicName,
        PersistentQuery { mut stages, sources, views, view, .. }: PersistentQuery,
        span: Span,
    ) -> Result<StatementChange, QueryCause> {
        let writes = writes.clone();
        let statement = self.text.to_owned();
        let mut query = QuerySpec { stages: Vec::new(), topics: Vec::new(), reads: Vec::new(), writes, statement };
        let names = match view {
            Some(_) => vec![query.writes.as_str()],
            None => stages.iter().map(|stage| stage.name.as_str()).collect(),
        };
        query.stages = checked_name(names.into_iter().map(ProcessorName::new).collect::<Result<_, _>>(), span)?;
        for source in &sources {
            add_once(&mut query.topics, user_topic(&source.topic, source.span)?);
            if source.is_declared {
                add_once(&mut query.reads, user_topic(&source.name, source.span)?);
            }
        }
        for view in &views {
            add_once(&mut query.reads, user_topic(view, span)?);
        }
        self.check_stage_names(&query, span)?;
        if let Some(view) = view {
            let stages = vec![(query.name().clone(), self.view_spec(*view, &stages, query)?)];
            return Ok(StatementChange { stages, ..StatementChange::default() });
        }
        name_dead_letter_topics(&mut stages);
        let mut old_specs = Vec::new();
        for (stage, name) in stages.iter_mut().zip(&query.stages) {
            let running = self.image.processors.get(name).map(|processor| &processor.spec);
            if let Some(old) = running.or_else(|| self.image.states.get(name).map(|state| &state.spec)) {
                keep_form_of_payload(stage, old);
                old_specs.push(&**old);
            }
        }
        keep_form_of_connect_types(&mut stages, &old_specs);
        let specs = stage_specs(&stages, &query).map_err(|error| in_clauses(error, query.name(), self.span))?;
        let old = self.image.query_of(query.name()).map(|_| self.image.stages(query.name())).unwrap_or_default();
        let deleted = old.into_iter().filter(|stage| !query.stages.contains(stage)).collect();
        Ok(StatementChange {
            stages: query.stages.into_iter().zip(specs).collect(),
            deleted,
            ..StatementChange::default()
        })
    }

    /// The stages of all queries that write a stream or table, also those of which only the state was kept.
    pub(super) fn writers(&self, name: &TopicName) -> Vec<ProcessorName> {
        let processors = &self.image.processors;
        let states = &self.image.states;
        let all = processors.keys().chain(states.keys().filter(|stage| !processors.contains_key(stage)));
        let all = all.filter(|stage| !self.image.is_shadow(stage));
        all.filter(|stage| self.image.query_of(stage).is_some_and(|query| query.writes == *name)).cloned().collect()
    }

    /// How a message names a query.
    pub(super) fn describe_query(&self, query: &QuerySpec) -> String {
        match self.catalog().sees(Resource::Processor(query.name())) {
            true => format!("the query {}", query.name()),
            false => "a query that you may not see".to_owned(),
        }
    }

    /// Whether the owner of a query may still read or write a topic. Otherwise the query has stopped, and must not keep
    /// the topic's team from changing its streams.
    pub(super) fn may_still(&self, query: &QuerySpec, operation: Operation, topic: &TopicName) -> bool {
        let engine = &self.service.engine;
        let processor = self.image.processors.get(query.name());
        processor.is_some_and(|processor| {
            engine.check_access(&engine.owner(&processor.owner), operation, Resource::Topic(topic)).is_ok()
        })
    }

    /// The error for a query that prevents a statement; `relation` is such as "reads orders". It asks only for what the
    /// caller can do.
    pub(super) fn in_the_way(&self, query: &QuerySpec, relation: &str, span: Span) -> SqlError {
        let allowed = self.has_access(Operation::Delete, Resource::Processor(query.name()));
        let remedy = if allowed { "TERMINATE it first" } else { "ask an operator to end it" };
        SqlError::name_conflict(span, format!("{} {relation}: {remedy}", self.describe_query(query)))
    }

    pub(super) fn find_query(&self, name: &Name, operation: Option<Operation>) -> Result<&QuerySpec, QueryCause> {
        let catalog = self.catalog();
        let visible: Vec<_> =
            self.image.queries().filter(|query| catalog.sees(Resource::Processor(query.name()))).collect();
        let names = visible.iter().map(|query| query.name().as_str());
        if let Some(index) = name.find(names.clone())? {
            return Ok(visible[index]);
        }
        if let (Ok(exact), Some(operation)) = (ProcessorName::new(&name.text), operation) {
            self.authorize(operation, Resource::Processor(&exact))?;
        }
        Err(name.unknown("query", names).into())
    }

    /// Checks that no stage has the name of a processor, or of a kept state, that belongs to something else.
    fn check_stage_names(&self, query: &QuerySpec, span: Span) -> Result<(), QueryCause> {
        for stage in &query.stages {
            let is_used = self.image.processors.contains_key(stage) || self.image.states.contains_key(stage);
            let is_own = self
                .image
                .query_of(stage)
                .is_some_and(|its| (its.name(), &its.writes) == (query.name(), &query.writes));
            if is_used && !is_own {
                self.authorize(Operation::Create, Resource::Processor(stage))?;
                let detail = format!(
                    "the query needs the name of the processor {stage}: use another name, or delete that processor"
                );
                return Err(SqlError::name_conflict(span, detail).into());
            }
        }
        Ok(())
    }
}

/// The topics between stages have no dead letters of their own. A later stage uses those of the stored topic from which
/// its first source comes.
pub(super) fn name_dead_letter_topics(stages: &mut [Stage]) {
    let mut origins = HashMap::new();
    for (index, document) in stages.iter_mut().map(|stage| Arc::make_mut(&mut stage.document)).enumerate() {
        let first = document.sources.first().map(|source| &source.topic);
        let origin = first.and_then(|first| origins.get(first)).or(first).cloned().unwrap_or_default();
        // If the name is too long for that, the check of the stage that reads it says so.
        let topic = TopicName::new(&origin).ok().and_then(|origin| dead_letter::topic_of(&origin).ok());
        origins.insert(document.sink.topic.clone(), origin);
        if index == 0 {
            continue;
        }
        let Some(topic) = topic else { continue };
        let on_error =
            document.on_error.get_or_insert(OnError { attempts: None, then: ThenWord::DeadLetter, topic: None });
        if on_error.then == ThenWord::DeadLetter {
            on_error.topic.get_or_insert_with(|| topic.to_string());
        }
    }
}

/// An error about the fields of a query's documents, with the clauses of its statement in their place.
pub(super) fn in_clauses(error: ProcessorError, query: &ProcessorName, span: Span) -> QueryCause {
    match error {
        ProcessorError::Document(fields) => {
            let details = fields.into_iter().map(|(field, detail)| match clause_of(&field) {
                Some(clause) => format!("{clause}: {detail}"),
                None => detail,
            });
            SqlError::invalid(span, details.collect::<Vec<_>>().join("; ")).into()
        }
        // No single clause closes a cycle.
        ProcessorError::Cycle { reason, .. } => SqlError::invalid(span, reason).into(),
        ProcessorError::StateConflict { field, .. } => {
            let clause = clause_of(&field).unwrap_or("text");
            let reason = format!(
                "the state of the query {query} depends on its {clause}: change it with levada apply, which rebuilds it. \
                 Or TERMINATE it, create it again, and REBUILD its result; a reset alone leaves the old rows"
            );
            ProcessorError::StateConflict { field: "/sql".to_owned(), reason }.into()
        }
        error => error.into(),
    }
}

fn clause_of(field: &str) -> Option<&'static str> {
    CLAUSES.iter().find(|(prefix, _)| field.starts_with(prefix)).map(|(_, clause)| *clause)
}

fn stage_specs(stages: &[Stage], query: &QuerySpec) -> Result<Vec<Arc<ProcessorSpec>>, ProcessorError> {
    let mut specs = Vec::new();
    let unguarded: Vec<_> = stages.iter().map(|stage| without_guards((*stage.document).clone())).collect();
    for (index, Stage { document, .. }) in stages.iter().enumerate() {
        let text = serde_json::to_string(document).expect("plain data has a JSON form");
        let mut spec = to_spec(document, text).map_err(ProcessorError::Document)?;
        let document = &unguarded[index];
        spec.sql.fixed = to_spec(document, String::new()).map_err(ProcessorError::Document)?.sql.fixed;
        // The state of a join has the rows that the stages before it have made.
        let earlier = unguarded[..index]
            .iter()
            .filter(|earlier| document.sources.iter().any(|source| source.topic == earlier.sink.topic));
        if let Some(join) = &document.join {
            for (side, document) in earlier.enumerate() {
                spec.sql.fixed.extend(rows_before_join(document, side));
            }
            let inputs = join.left.inputs.iter().chain(&join.right.inputs).collect::<Vec<_>>();
            if !inputs.is_empty() {
                spec.sql.fixed.push(("/sources/steps/inputs".to_owned(), fixed_text(&inputs)));
            }
        }
        // Another sink would lack the rows that the state has already written.
        if spec.has_state() && index + 1 == stages.len() {
            let format = json!(document.sink.row.as_ref().map(|row| row.format).unwrap_or_default());
            spec.sql.fixed.push(("/sink/topic".to_owned(), document.sink.topic.clone()));
            spec.sql.fixed.push(("/sink/row/format".to_owned(), format.to_string()));
        }
        spec.sql.query = Some(query.clone());
        specs.push(Arc::new(spec));
    }
    Ok(specs)
}

/// A state does not depend on the guards of calls: they follow from the later steps, and a query of an older release
/// has none.
fn without_guards(mut document: ProcessorDocument) -> ProcessorDocument {
    let mut lists = vec![&mut document.steps];
    lists.extend(document.after.as_mut().map(|after| &mut after.steps));
    for side in document.join.iter_mut().flat_map(|join| [&mut join.left, &mut join.right]) {
        lists.push(&mut side.steps);
        lists.extend(side.inputs.iter_mut().map(|input| &mut input.steps));
    }
    for step in lists.into_iter().flatten() {
        if let ProcessorStep::Call(call) = step {
            call.when = None;
        }
    }
    document
}

/// What decides the rows that a stage gives to a join, each with a name that has the index of the stage among those of
/// the join.
fn rows_before_join(document: &ProcessorDocument, index: usize) -> Vec<(String, String)> {
    if document.join.is_some() && document.after.is_none() && index == 0 {
        return vec![("/sources/steps".to_owned(), fixed_text(&document.steps))];
    }
    let columns = document.aggregate.as_ref().and_then(|aggregate| aggregate.sql.as_ref()).map(|sql| &sql.columns);
    let steps = document.join.as_ref().map(|_| &document.steps);
    vec![(format!("/sources/steps/{index}"), fixed_text(&(steps, columns, &document.after)))]
}

/// The text is stored, and compared with that of the next definition. It has the members of objects in the order of a
/// tree.
fn fixed_text(part: &impl Serialize) -> String {
    to_tree(part).expect("a planned document has few levels").to_string()
}

fn add_once(names: &mut Vec<TopicName>, name: TopicName) {
    if !names.contains(&name) {
        names.push(name);
    }
}

/// A state that was built without `decodes_payload` can have keys in base64. With numbers, the new records would miss
/// them.
fn keep_form_of_payload(stage: &mut Stage, old: &ProcessorSpec) {
    let document = Arc::make_mut(&mut stage.document);
    match (old.operator.as_ref().map(|operator| &operator.kind), &mut document.join, &mut document.row) {
        (Some(OperatorKind::Join { text, .. }), Some(join), _) => {
            if let Ok(old) = text.parse::<ProcessorJoin>() {
                join.left.row.decodes_payload &= old.left.row.decodes_payload;
                join.right.row.decodes_payload &= old.right.row.decodes_payload;
            }
        }
        (Some(_), _, Some(row))
            if old.sql.query.as_ref().is_some_and(|query| has_name(&query.statement, "payload")) =>
        {
            let old = old.sql.row.as_deref().and_then(|text| text.parse::<ProcessorRow>().ok());
            row.decodes_payload &= old.is_some_and(|old| old.decodes_payload);
        }
        _ => (),
    }
}

/// Keeps `decodes_connect_types` off for a state that was built without it. New records would miss the keys of such a
/// state, and it can have windows in the year 56000.
fn keep_form_of_connect_types(stages: &mut [Stage], old: &[&ProcessorSpec]) {
    if old.iter().any(|spec| spec.has_state()) && !old.iter().any(|spec| decodes_connect_types(spec)) {
        for row in stages.iter_mut().flat_map(|stage| Arc::make_mut(&mut stage.document).source_rows_mut()) {
            row.decodes_connect_types = false;
        }
    }
}

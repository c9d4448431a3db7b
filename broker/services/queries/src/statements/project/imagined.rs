//! Plans one definition against imagined metadata, as a broker would that has never run its query.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{CreateTopic, PreparedSchemas};
use levada_metadata::{Command, Image};
use levada_model::{ProcessorName, Resource, TopicName};
use levada_processors::{StatementChange, create_command};
use levada_sql::plan::{FunctionDeclaration, ObjectKind, Plan, Settings};
use levada_sql::syntax::have_same_query;
use levada_sql::{Span, SqlError};
use levada_threads::boxed;
use serde_json::value::RawValue;

use super::definitions::Definition;
use crate::catalog::{self, Planned, stored_kind};
use crate::error::QueryCause;
use crate::statements::Attempt;
use crate::statements::declarations::{to_create, user_topic};
use crate::statements::texts::kind_word;

/// What a definition would store.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) change: StatementChange,
    /// The topic of its stream or table, also if that exists.
    pub(super) topic: Option<CreateTopic>,
    pub(super) function: Option<FunctionDeclaration>,
    pub(super) plan: Option<Plan>,
    pub(super) warnings: Vec<String>,
}

impl Attempt<'_> {
    #[boxed]
    pub(super) async fn plan_in(&self, image: &Arc<Image>, definition: &Definition) -> Result<Planned, QueryCause> {
        let statement = definition.statement.clone();
        let fields = self.service.sampled_fields(self.who, image.clone(), statement.clone()).await;
        let engine = self.service.engine.clone();
        let who = self.who.clone();
        let image = image.clone();
        let slices = self.service.processors.slices(self.who);
        let is_stored = is_stored(&engine.image(), definition);
        let planned = slices.run(move || {
            // A stored text with `?` is only compared with itself, so any value does.
            let params = vec![RawValue::NULL.to_owned(); statement.parameters];
            let settings = Settings {
                params: &params,
                now_ms: engine.now().0,
                sampled_fields: &fields,
                is_stored,
                ..Settings::default()
            };
            catalog::plan(&engine, &who, &image, &statement, &settings)
        });
        planned.await
    }

    #[boxed]
    pub(super) async fn draft(&self, image: &Image, definition: &Definition) -> Result<Draft, QueryCause> {
        let Planned { image, plan, used_names, .. } =
            self.plan_in(&without_query(image, definition), definition).await?;
        let attempt = self.of_definition(image, definition);
        let statement = &definition.statement;
        let warnings = [&statement.warnings, &statement.slips(), plan.warnings()].concat();
        let mut draft = Draft { warnings, plan: Some(plan.clone()), ..Draft::default() };
        match plan {
            Plan::Create(plan) => {
                draft.topic = Some(to_create(&user_topic(&plan.declaration.topic, plan.span)?, plan.topic.clone()));
                draft.change = attempt.declaration_change(*plan).await?;
            }
            Plan::InsertQuery { name, topic, mut query, mut schemas, .. } => {
                let span = attempt.span;
                let prepared =
                    attempt.prepare_schemas(&user_topic(&topic, span)?, &mut schemas, Some(&mut query)).await?;
                draft.change = attempt.query_change(&user_topic(&name, span)?, query, span)?;
                draft.change.schemas = Some(prepared);
            }
            Plan::CreateView(view) => {
                draft.change.declaration =
                    Some(attempt.view_command(user_topic(&view.name, view.span)?, view.query, view.span)?);
            }
            Plan::CreateFunction { declaration, .. } => {
                draft.change.declaration = Some(attempt.function_command(&declaration, attempt.span)?);
                draft.function = Some(declaration);
            }
            _ => unreachable!("a definition has one of these plans"),
        }
        draft.change.used_names = used_names;
        Ok(draft)
    }

    pub(super) fn of_definition<'b>(&'b self, image: Arc<Image>, definition: &'b Definition) -> Attempt<'b> {
        let span = definition.statement.span;
        Attempt { image, used_names: BTreeSet::new(), text: definition.own_text(), span, ..*self }
    }

    /// Checks that a stream, a table or a view may get this name.
    pub(super) fn check_name(
        &self,
        name: &TopicName,
        kind: ObjectKind,
        topic: &TopicName,
        span: Span,
    ) -> Result<(), QueryCause> {
        let exists = self.image.declarations.contains_key(name);
        self.service.engine.authorize_put(self.who, Resource::Topic(name), exists)?;
        match stored_kind(&self.image, name, span)? {
            Some(old @ (ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView)) if old != kind => {
                let remedy = match kind {
                    ObjectKind::View => format!("prune it in the same apply, as with --prune {name}"),
                    ObjectKind::MaterializedView if old == ObjectKind::Table => {
                        format!("run DROP TABLE {name} first; the view then writes only the differences to its topic")
                    }
                    _ => "use another name, and prune the old one".to_owned(),
                };
                let detail =
                    format!("the {} {name} exists, and its topic has its rows: {remedy}", kind_word(Some(old)));
                return Err(SqlError::name_conflict(span, detail).into());
            }
            Some(_) => {}
            None if kind == ObjectKind::View => self.check_new_view(name, span)?,
            None => self.check_case(name, span).and_then(|()| self.check_hidden_topics(name, topic, span))?,
        }
        Ok(())
    }
}

/// Gives the metadata what later plans see of a change.
pub(super) fn imagine_change(image: &mut Image, change: &StatementChange) -> Result<(), QueryCause> {
    if let Some(topic) = &change.topic {
        imagine_topic(image, topic.clone())?;
    }
    let schemas = change.schemas.iter().flat_map(PreparedSchemas::commands);
    change.declaration.iter().chain(schemas).try_for_each(|command| imagine(image, command))
}

pub(super) fn imagine_topic(image: &mut Image, topic: CreateTopic) -> Result<(), QueryCause> {
    let command = create_command(topic);
    imagine(image, &command)
}

pub(super) fn imagine(image: &mut Image, command: &Command) -> Result<(), QueryCause> {
    image.apply(command).map(drop).map_err(|refusal| SqlError::invalid(Span::default(), refusal.to_string()).into())
}

/// The planner would otherwise keep the forms that the state of the running query needs.
fn without_query(image: &Image, definition: &Definition) -> Arc<Image> {
    let mut image = image.clone();
    let query = ProcessorName::new(definition.name()).ok().and_then(|name| image.query_of(&name)).filter(|query| {
        query.name().as_str() == definition.name()
            && query.writes.as_str().eq_ignore_ascii_case(&definition.outline.name.text)
    });
    for stage in query.map(|query| query.stages.clone()).unwrap_or_default() {
        image.processors.remove(&stage);
        image.states.remove(&stage);
    }
    Arc::new(image)
}

/// Whether a stored query of the definition's name has its `SELECT`.
fn is_stored(image: &Image, definition: &Definition) -> bool {
    let query = ProcessorName::new(definition.name()).ok().and_then(|name| image.query_of(&name));
    definition.file.is_none() || query.is_some_and(|query| have_same_query(&query.statement, definition.own_text()))
}

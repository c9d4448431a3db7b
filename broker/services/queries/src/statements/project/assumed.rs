//! What the client of a dry run will change itself. The statements need its topics and schemas, and its processors need
//! the topics of the statements. So only this request can check all of them before the first change.

use std::sync::Arc;

use levada_api::strict::pointer_token;
use levada_api::{
    Assumed, AssumedSchema, AssumedTopic, ChangeAction, MirrorColumn, PlannedChange, ProcessorDocument, SqlPlan,
};
use levada_engine::{CreateTopic, NewSchema, PreparedSchemas, TopicError};
use levada_metadata::{Command, Image, MirrorImage, ProcessorSpec, RegistryChange, RegistrySettings};
use levada_model::json::{read_tree, to_tree};
use levada_model::{CollectTree, ModuleRef, Operation, ProcessorName, Resource, Subject, TopicConfig};
use levada_processors::{ProcessorError, to_spec};
use levada_sql::SqlError;
use levada_sql::plan::{DatabaseType, Declaration, MirroredColumn};
use levada_sql::syntax::parse_type;
use levada_threads::boxed;

use super::definitions::Definition;
use super::imagined::{imagine, imagine_topic};
use super::report::{change_of, names_in};
use crate::error::{ApplyError, QueryCause};
use crate::statements::declarations::user_topic;
use crate::statements::{Attempt, checked_name};

impl Attempt<'_> {
    /// The metadata with the assumed tables, topics and schemas.
    #[boxed]
    pub(super) async fn assume(
        &self,
        assumed: &Assumed,
        definitions: &[Definition],
        plan: &mut SqlPlan,
    ) -> Result<Arc<Image>, ApplyError> {
        let mut image = Image::clone(&self.image);
        for (name, columns) in &assumed.mirrored_tables {
            self.assume_mirrored(&mut image, name, columns).map_err(|cause| at("mirrored_tables", name, cause))?;
        }
        for (name, topic) in &assumed.topics {
            let has_statement = definitions.iter().any(|definition| definition.outline.topic.as_ref() == Some(name));
            let checked = self.assume_topic(&mut image, name, without_new_modules(topic, assumed), has_statement).await;
            checked.map_err(|cause| at("topics", name, cause))?;
        }
        for (index, schema) in assumed.schemas.iter().enumerate() {
            self.assume_schema(&mut image, schema, plan)
                .await
                .map_err(|cause| at("schemas", &index.to_string(), cause))?;
        }
        Ok(Arc::new(image))
    }

    #[boxed]
    pub(super) async fn compare_processors(
        &self,
        assumed: &Assumed,
        imagined: &Image,
        plan: &mut SqlPlan,
    ) -> Result<(), ApplyError> {
        for name in assumed.processors.keys() {
            let (change, spec) =
                self.compare_processor(assumed, imagined, name).await.map_err(|error| at("processors", name, error))?;
            plan.changes.push(change);
            plan.used.extend(names_in(&spec));
        }
        Ok(())
    }

    /// Checks a document, except for its fields about topics, modules and schemas that are only imagined.
    pub(super) async fn check_processor(
        &self,
        assumed: &Assumed,
        imagined: &Image,
        name: &ProcessorName,
        spec: &ProcessorSpec,
    ) -> Result<(), ProcessorError> {
        let new_topics = imagined.topics.iter().map(|(name, _)| name);
        let new_topics: Vec<_> = new_topics.filter(|name| !self.image.topics.contains_key(name)).cloned().collect();
        let mut fields = match self.service.processors.check_put(self.who, name, spec, &new_topics).await {
            Err(ProcessorError::Document(fields)) => fields,
            other => return other,
        };
        let document = read_tree(&spec.document).unwrap_or_default();
        fields.retain(|(pointer, _)| {
            let (parent, member) = pointer.rsplit_once('/').unwrap_or_default();
            let module =
                document.pointer(&format!("{parent}/module")).and_then(|module| ModuleRef::new(module.as_str()?).ok());
            let is_imagined = match (member, module) {
                ("module" | "config", Some(ModuleRef { name, .. })) => {
                    assumed.modules.contains(&name.to_string())
                        || imagined.functions.get(&name) != self.image.functions.get(&name)
                }
                _ => pointer.contains("_schema") && !Arc::ptr_eq(&imagined.registry, &self.image.registry),
            };
            !is_imagined
        });
        if fields.is_empty() { Ok(()) } else { Err(ProcessorError::Document(fields)) }
    }

    fn assume_mirrored(&self, image: &mut Image, name: &str, columns: &[MirrorColumn]) -> Result<(), QueryCause> {
        let name = user_topic(name, self.span)?;
        self.authorize(Operation::Create, Resource::Topic(&name))?;
        let mut typed = Vec::new();
        for MirrorColumn { name, sql_type, is_key, database_type, is_enum } in columns {
            let sql_type = parse_type(sql_type).map_err(|error| error.at(self.span))?;
            // The modifier cannot make a statement invalid.
            let database_type = DatabaseType { name: database_type.clone(), is_enum: *is_enum, modifier: -1 };
            typed.push(MirroredColumn { name: name.clone(), sql_type, is_key: *is_key, database_type });
        }
        let declaration = Declaration::of_mirror(name.as_str(), &typed)?;
        let stored = self.to_stored_source(serde_json::to_string(&declaration), false, self.span)?;
        imagine_topic(image, CreateTopic { name: name.clone(), partitions: 1, config: MirrorImage::table_config() })?;
        imagine(image, &Command::Declare { name, declaration: Some(stored) })
    }

    async fn assume_topic(
        &self,
        image: &mut Image,
        name: &str,
        topic: AssumedTopic,
        has_statement: bool,
    ) -> Result<(), QueryCause> {
        let name = user_topic(name, self.span)?;
        let AssumedTopic { partitions, config } = topic;
        TopicConfig::new(&config).map_err(TopicError::from)?;
        if image.topics.contains_key(&name) && self.catalog().sees(Resource::Topic(&name)) {
            let config = config.into_iter().map(|(setting, value)| (setting, Some(value))).collect_tree();
            return imagine(
                image,
                &Command::AlterTopic { name, if_version: None, partitions, config, assignments: Vec::new() },
            );
        }
        self.authorize(Operation::Create, Resource::Topic(&name))?;
        let new = CreateTopic { name, partitions: partitions.unwrap_or(1), config };
        self.service.engine.topics().check_new_topic(self.who, new.clone()).await?;
        if partitions.is_none() && has_statement { Ok(()) } else { imagine_topic(image, new) }
    }

    async fn assume_schema(
        &self,
        image: &mut Image,
        schema: &AssumedSchema,
        plan: &mut SqlPlan,
    ) -> Result<(), QueryCause> {
        let subject = checked_name(Subject::new(&schema.subject), self.span)?;
        self.authorize(Operation::Describe, Resource::Topic(&subject.topic()))?;
        let RegistrySettings { compatibility: old, policy, normalize, validates, .. } =
            image.registry.own_settings(Some(&subject));
        let compatibility = schema.compatibility.or(old);
        if compatibility != old {
            let change = RegistryChange::Configure {
                subject: Some(subject.clone()),
                compatibility,
                policy,
                normalize,
                validates,
            };
            imagine(image, &Command::ChangeRegistry(change))?;
        }
        let mut prepared = PreparedSchemas::new(image);
        let new = NewSchema {
            kind: schema.schema_type,
            text: schema.schema.as_str().into(),
            references: schema.references.clone(),
        };
        self.service.engine.prepare_schema(self.who, &mut prepared, &subject, new).await?;
        if compatibility != old || !prepared.commands().is_empty() {
            let exists = self.image.registry.latest(&subject).is_some();
            change_of(plan, "schema", &schema.subject).action =
                if exists { ChangeAction::Replace } else { ChangeAction::Create };
        }
        prepared.commands().iter().try_for_each(|command| imagine(image, command))
    }

    async fn compare_processor(
        &self,
        assumed: &Assumed,
        imagined: &Image,
        name: &str,
    ) -> Result<(PlannedChange, ProcessorSpec), QueryCause> {
        let mut change = PlannedChange::new(ChangeAction::Create, "processor", name);
        let text = assumed.processors[name].get();
        let name = checked_name(ProcessorName::new(name), self.span)?;
        self.authorize(Operation::Describe, Resource::Processor(&name))?;
        let document = ProcessorDocument::from_body(text.as_bytes())
            .map_err(|error| SqlError::invalid(self.span, error.detail))?;
        let spec = to_spec(&document, text.to_owned()).map_err(ProcessorError::Document)?;
        if let Some(old) = self.image.processors.get(&name).map(|old| &old.spec) {
            if old.sql.query.is_some() {
                return Err(
                    SqlError::name_conflict(self.span, format!("{name} belongs to a query: use another name")).into()
                );
            }
            let tree = |document| to_tree(&document).map_err(|error| SqlError::invalid(self.span, error.to_string()));
            let stored = old.document.parse::<ProcessorDocument>().ok();
            let before = tree(stored.as_ref())?;
            let after = tree(Some(&document))?;
            change = PlannedChange::between("processor", name.as_str(), Some(&before), &after);
            let conflict = match self.image.states.get(&name) {
                Some(state) if !state.is_empty => state.conflict(&spec),
                Some(_) => None,
                None => spec.operator.as_ref().map(|operator| operator.kind.field().to_owned()),
            };
            if let Some(field) = conflict {
                self.authorize(Operation::Delete, Resource::Processor(&name))?;
                change.losses.push(format!("its state is reset, because {field} changes"));
                change.repeats.push(format!("it begins again, and adds its results to those in {}", spec.sink));
            }
        }
        if change.action != ChangeAction::Keep {
            self.check_processor(assumed, imagined, &name, &spec).await?;
        }
        Ok((change, spec))
    }
}

/// The topic without the settings for modules that the broker does not have yet.
fn without_new_modules(topic: &AssumedTopic, assumed: &Assumed) -> AssumedTopic {
    let mut topic = topic.clone();
    let Ok(config) = TopicConfig::new(&topic.config) else { return topic };
    for (setting, used) in [("partitioner", config.partitioner), ("validator", config.validator)] {
        if used.is_some_and(|used| assumed.modules.contains(&used.module.name.to_string())) {
            topic.config.retain(|name, _| !name.starts_with(setting));
        }
    }
    topic
}

fn at(list: &str, name: &str, cause: QueryCause) -> ApplyError {
    let field = match &cause {
        QueryCause::Processor(ProcessorError::Document(fields)) => fields.first().map_or("", |(pointer, _)| pointer),
        QueryCause::Processor(ProcessorError::Cycle { field, .. }) => field,
        _ => "",
    };
    ApplyError { pointer: Some(format!("/assume/{list}/{}{field}", pointer_token(name))), ..cause.into() }
}

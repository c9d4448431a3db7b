//! Finds or registers the schema that a request of REST Proxy selects for a key or a value.

use std::sync::Arc;

use levada_api::{ErrorCode, Problem};
use levada_engine::{FoundVersion, Message, NewSchema, Schema, Strictness};
use levada_model::{RecordPart, SchemaChoice, SchemaId, SchemaType, Subject, json};
use levada_threads::{CpuWork, run_for};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::problems::registry;
use crate::routes::produce::Target;

/// The schema that a request selects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    pub(super) subject: SubjectChoice,
    pub(super) version: VersionChoice,
    /// The language that the request names.
    pub(super) kind: Option<SchemaType>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SubjectChoice {
    Named(Subject),
    By(SubjectNameStrategy),
}

/// How the name of the subject is derived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(clippy::enum_variant_names, reason = "these are Confluent's names")]
pub(super) enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    TopicName,
    /// The full name of the record or message, or the title of a JSON Schema.
    RecordName,
    /// The topic name, a hyphen, and the name that `RECORD_NAME` would use.
    TopicRecordName,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum VersionChoice {
    /// A version number; `None` means the latest version.
    Number(Option<u32>),
    Id(SchemaId),
    /// A schema to register, unless the subject already has it.
    Text(SchemaType, Arc<str>),
}

impl Selection {
    /// # Errors
    /// If the schema does not exist, cannot be registered, or has another language than the request names.
    pub(super) async fn resolve(&self, target: &Target, part: RecordPart) -> Result<FoundVersion, Problem> {
        let Target { engine, who, .. } = target;
        let subject = self.subject(target, part).await?;
        let found = match &self.version {
            VersionChoice::Number(version) => engine.schema_version(who, &subject, *version, false).await,
            VersionChoice::Id(id) => engine.version_with_schema(who, &subject, *id).await,
            VersionChoice::Text(kind, text) => {
                let schema = NewSchema { kind: *kind, text: text.clone(), references: Vec::new() };
                engine.register_schema(who, &subject, schema).await
            }
        };
        let found = found.map_err(|error| about(part, registry::problem(&error)))?;
        match self.kind {
            Some(kind) if kind != found.schema.kind => {
                let detail =
                    format!("schema {} has the type {}, but the request names {kind}", found.id, found.schema.kind);
                Err(about(part, Problem::new(ErrorCode::InvalidSchema, detail)))
            }
            _ => Ok(found),
        }
    }

    async fn subject(&self, target: &Target, part: RecordPart) -> Result<Subject, Problem> {
        let prefix = match &self.subject {
            SubjectChoice::Named(subject) => return Ok(subject.clone()),
            SubjectChoice::By(SubjectNameStrategy::TopicName) => return Ok(Subject::of(&target.topic, part)),
            SubjectChoice::By(SubjectNameStrategy::RecordName) => String::new(),
            SubjectChoice::By(SubjectNameStrategy::TopicRecordName) => format!("{}-", target.topic),
        };
        let schema = match self.version.clone() {
            VersionChoice::Id(id) => {
                target.engine.compiled_schema(&target.who, id).await.map_err(|error| registry::problem(&error))
            }
            VersionChoice::Text(kind, text) => {
                let parsed = run_for(&target.who, CpuWork::Parse, usize::MAX, move || {
                    Schema::parse(kind, text, &[], Strictness::Stored)
                });
                parsed.await.map(Arc::new).map_err(|error| Problem::new(ErrorCode::InvalidSchema, error.to_string()))
            }
            VersionChoice::Number(_) => return Err(no_subject(part, "it needs schema or schema_id")),
        };
        let schema = schema.map_err(|problem| about(part, problem))?;
        let name = record_name(&schema).ok_or_else(|| no_subject(part, "the schema has no name or title"))?;
        Subject::new(&format!("{prefix}{name}")).map_err(|error| no_subject(part, &error.to_string()))
    }
}

/// What makes the engine encode with this version.
pub(super) fn choice(found: &FoundVersion) -> SchemaChoice {
    SchemaChoice { id: Some(found.id), message: None }
}

fn record_name(schema: &Schema) -> Option<String> {
    let text = schema.text().trim();
    match schema.kind() {
        SchemaType::Protobuf => schema.message_name(Message::default()).map(str::to_owned),
        SchemaType::Json => text_member(text, "title"),
        SchemaType::Avro => {
            let name = text_member(text, "name")?;
            Some(match text_member(text, "namespace") {
                Some(space) if !space.is_empty() && !name.contains('.') => format!("{space}.{name}"),
                _ => name,
            })
        }
    }
}

fn text_member(object: &str, wanted: &str) -> Option<String> {
    let (_, value) = json::members(object).find(|(name, _)| name == wanted)?;
    json::string(value).map(Into::into)
}

fn no_subject(part: RecordPart, reason: &str) -> Problem {
    let detail = format!("subject_name_strategy gives no subject: {reason}; name the subject instead");
    about(part, Problem::new(ErrorCode::InvalidField, detail))
}

/// A schema that is missing is a mistake in the body. To a producer, 404 would mean the topic.
fn about(part: RecordPart, problem: Problem) -> Problem {
    let detail = format!("the schema of the {part}: {}", problem.detail);
    if problem.code == ErrorCode::SchemaNotFound {
        return Problem::new(ErrorCode::InvalidField, detail);
    }
    Problem { detail, ..problem }
}

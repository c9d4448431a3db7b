//! The fields of the schema with which the broker will encode the rows of a table. They give the types of the cells.

use std::collections::{BTreeMap, HashSet};

use levada_api::ErrorCode;
use levada_api::registry::{SchemaContent, SubjectSchema};
use levada_client::{Client, ClientError};
use levada_converter::{Reference, Schema, Strictness};
use levada_model::csv::CsvSchema;
use levada_model::{RecordPart, RequiredSchemas, SchemaChoice, WireFormat};
use serde_json::Value;

/// Returns the value schema: empty if values are not encoded, or it is missing or invalid (the produce reports that).
pub(super) async fn of_values(client: &Client, topic: &str, choice: Option<SchemaChoice>) -> anyhow::Result<CsvSchema> {
    let settings = settings_of(client, topic).await?;
    let required = settings.get("schema.required").and_then(|value| RequiredSchemas::named(value.as_str()?));
    if choice.is_none() && !required.is_some_and(|required| required.has(RecordPart::Value)) {
        return Ok(CsvSchema::default());
    }
    let SchemaChoice { id, message } = choice.unwrap_or_default();
    let content = match id {
        Some(id) => client.schema(id.0).await,
        None => client
            .subject_version::<SubjectSchema>(&format!("{topic}-value"), None)
            .await
            .map(|version| version.content),
    };
    let content = match content {
        Ok(content) => content,
        Err(ClientError::Registry { status: 404, .. }) => return Ok(CsvSchema::default()),
        Err(error) => return Err(error.into()),
    };
    let mut references = Vec::new();
    add_references(client, &content, &mut HashSet::new(), &mut references).await?;
    let schema =
        Schema::parse(content.schema_type.unwrap_or_default(), content.schema.into(), &references, Strictness::Stored);
    let Ok(schema) = schema else { return Ok(CsvSchema::default()) };
    let wire = settings.get(WireFormat::SETTING).and_then(|value| WireFormat::named(value.as_str()?));
    let wire = wire.unwrap_or(WireFormat::Confluent);
    Ok(schema.message(message.as_deref()).map(|message| schema.csv_schema(message, wire)).unwrap_or_default())
}

/// A topic that does not exist has none.
async fn settings_of(client: &Client, topic: &str) -> Result<BTreeMap<String, Value>, ClientError> {
    match client.topic(topic).await {
        Err(error) if error.has_code(ErrorCode::TopicNotFound) => Ok(BTreeMap::new()),
        topic => Ok(topic?.effective_config),
    }
}

/// Adds each schema after those that it uses.
async fn add_references(
    client: &Client,
    content: &SchemaContent,
    names: &mut HashSet<String>,
    all: &mut Vec<Reference>,
) -> Result<(), ClientError> {
    for link in &content.references {
        if names.insert(link.name.clone()) {
            let used: SubjectSchema = client.subject_version(&link.subject, link.version.try_into().ok()).await?;
            Box::pin(add_references(client, &used.content, names, all)).await?;
            all.push(Reference { name: link.name.clone(), text: used.content.schema.into() });
        }
    }
    Ok(())
}

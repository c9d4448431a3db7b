//! The fields of the schema with which the broker will encode the rows of a table. They give the types of the cells.

use std::collections::HashSet;

use levada_api::ErrorCode;
use levada_api::registry::{SchemaContent, SubjectSchema};
use levada_client::{Client, ClientError};
use levada_converter::{Reference, Schema, Strictness};
use levada_model::csv::CsvField;
use levada_model::{RecordPart, RequiredSchemas, SchemaChoice};

/// None if the values are not encoded, or their schema is missing or invalid: the produce reports that.
pub(super) async fn of_values(
    client: &Client,
    topic: &str,
    choice: Option<SchemaChoice>,
) -> anyhow::Result<Vec<CsvField>> {
    if choice.is_none() && !is_required(client, topic).await? {
        return Ok(Vec::new());
    }
    let SchemaChoice { id, message } = choice.unwrap_or_default();
    let content = match id {
        Some(id) => client.schema(id.0).await,
        None => client.subject_version::<SubjectSchema>(&format!("{topic}-value"), None).await.map(|it| it.content),
    };
    let content = match content {
        Ok(content) => content,
        Err(ClientError::Registry { status: 404, .. }) => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let mut references = Vec::new();
    add_references(client, &content, &mut HashSet::new(), &mut references).await?;
    let schema =
        Schema::parse(content.schema_type.unwrap_or_default(), content.schema.into(), &references, Strictness::Stored);
    let fields = schema.ok().and_then(|schema| Some(schema.csv_fields(schema.message(message.as_deref()).ok()?)));
    Ok(fields.unwrap_or_default())
}

async fn is_required(client: &Client, topic: &str) -> Result<bool, ClientError> {
    let topic = match client.topic(topic).await {
        Err(error) if error.problem().is_some_and(|problem| problem.code == ErrorCode::TopicNotFound) => {
            return Ok(false);
        }
        topic => topic?,
    };
    let required =
        topic.effective_config.get("schema.required").and_then(|value| RequiredSchemas::named(value.as_str()?));
    Ok(required.is_some_and(|required| required.has(RecordPart::Value)))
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

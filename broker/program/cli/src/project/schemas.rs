//! The schemas of a project: `[schemas.SUBJECT]`. The broker's dry run says which ones are new.

use levada_api::registry::{AlterRegistryConfig, RegistryConfig, SubjectSchema};
use levada_api::{AssumedSchema, ChangeAction, Fate, PlannedChange, SqlPlan};
use levada_client::{Client, ClientError, SchemaQuery};
use levada_model::{Compatibility, DefinitionKind, SchemaReference, SchemaType, Subject};
use serde::Deserialize;
use serde_json::{Value, json};

use super::folder::TextFile;
use super::manifest::{Entry, Manifest};
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use crate::output::note;
use crate::schema::{guess_type, schema_body};

const ALL_VERSIONS: SchemaQuery<'static> = SchemaQuery { prefix: "", with_deleted: false, latest_only: false };

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SchemaEntry {
    file: String,
    #[serde(alias = "schemaType")]
    schema_type: Option<SchemaType>,
    #[serde(default)]
    references: Vec<SchemaReference>,
    compatibility: Option<Compatibility>,
    /// The versions before it, for old records and for references.
    #[serde(default)]
    earlier: Vec<SchemaEntry>,
}

/// All versions. A subject comes after those to which it refers.
pub(super) fn read(manifest: &Manifest) -> anyhow::Result<Vec<AssumedSchema>> {
    let mut waiting = Vec::new();
    for entry in manifest.entries("schemas") {
        add_versions(&entry, entry.parse()?, None, &mut waiting)?;
    }
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let next = waiting.chunk_by(|a, b| a.subject == b.subject).find(|versions| {
            let mut used =
                versions.iter().flat_map(|version| &version.references).map(|reference| reference.subject.as_str());
            used.all(|used| used == versions[0].subject || waiting.iter().all(|other| other.subject != used))
        });
        let subject = next.unwrap_or(&waiting)[0].subject.clone();
        ordered.extend(waiting.extract_if(.., |version| version.subject == subject));
    }
    Ok(ordered)
}

/// The versions for the dry run. A subject that loses its own level is checked with that of the registry.
pub(super) async fn with_default_levels(
    client: &Client,
    schemas: &[AssumedSchema],
) -> anyhow::Result<Vec<AssumedSchema>> {
    let mut schemas = schemas.to_vec();
    for version in &mut schemas {
        if version.compatibility.is_none() && own_level(client, &version.subject).await?.is_some() {
            let config: Option<RegistryConfig> = client.registry_config(None).await?;
            version.compatibility = config.and_then(|config| config.compatibility_level);
        }
    }
    Ok(schemas)
}

pub(super) async fn plan<'a>(
    context: &Context<'a>,
    schemas: Vec<AssumedSchema>,
    sql: &SqlPlan,
    plan: &mut Plan<'a>,
) -> anyhow::Result<()> {
    let client = context.client;
    for versions in schemas.chunk_by(|a, b| a.subject == b.subject) {
        let subject = &versions[0].subject;
        let change = sql.changes.iter().find(|change| change.kind == "schema" && change.name == *subject).cloned();
        let mut change = change.unwrap_or_else(|| PlannedChange::new(ChangeAction::Keep, "schema", subject));
        let is_registered = change.action == ChangeAction::Keep;
        let level = versions.last().and_then(|latest| latest.compatibility);
        let old = json!({ "compatibility": own_level(client, subject).await? });
        let of_level = PlannedChange::between("schema", subject, Some(&old), &json!({ "compatibility": level }));
        if change.action != ChangeAction::Create && of_level.action != ChangeAction::Keep {
            change = of_level;
        }
        if is_registered && let Some(file) = versions.last() {
            change.unresolved.extend(find_later_versions(client, file).await?);
        }
        plan.add(change, register(client, versions.to_vec()));
    }
    if context.options.prune.is_empty() && context.options.project.is_none() {
        return Ok(());
    }
    for SubjectSchema { subject, .. } in client.schemas(SchemaQuery { latest_only: true, ..ALL_VERSIONS }).await? {
        // Producers and statements register schemas too, and the records of a topic need them.
        let topic = Subject::new(&subject)?.topic().to_string();
        let exists = context.manifest.has("topics", &topic) || context.topics.iter().any(|known| known.name == topic);
        let is_needed =
            (exists && context.fate_of(sql, "topics", &topic) == Fate::Stays) || context.is_used(sql, &topic);
        if !is_needed && !context.manifest.mentions(&subject) {
            let fate = context.fate_of(sql, "schemas", &subject);
            let name = subject.clone();
            plan.add_surplus(fate, "schema", &name, async move {
                client.delete_versions(&subject, None, false).await.map(drop)
            });
        }
    }
    Ok(())
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    let mut all = client.schemas(ALL_VERSIONS).await?;
    all.retain(|version| folder.takes(DefinitionKind::Schema, &version.subject));
    for versions in all.chunk_by(|a, b| a.subject == b.subject) {
        let subject = &versions[0].subject;
        if versions.iter().zip(1..).any(|(stored, number)| stored.version != number) {
            note(format!("warning: the subject {subject} has deleted versions, so another broker gives other numbers"));
        }
        let mut earlier: Vec<_> = versions.iter().map(|version| export_version(version, folder)).collect();
        let mut latest = earlier.pop().unwrap_or_default();
        latest["compatibility"] = json!(own_level(client, subject).await?);
        if !earlier.is_empty() {
            latest["earlier"] = earlier.into();
        }
        folder.add_entry("schemas", Some(subject), &latest);
    }
    Ok(())
}

fn add_versions(
    entry: &Entry<'_>,
    version: SchemaEntry,
    level: Option<Compatibility>,
    all: &mut Vec<AssumedSchema>,
) -> anyhow::Result<()> {
    let SchemaEntry { file, schema_type, references, compatibility, earlier } = version;
    let compatibility = compatibility.or(level);
    earlier.into_iter().try_for_each(|version| add_versions(entry, version, compatibility, all))?;
    let TextFile { path, text } = entry.at("/file", TextFile::read(entry.path(&file)))?;
    let schema_type = schema_type.or_else(|| guess_type(&path, &text).ok());
    let schema_type =
        entry.at("/file", schema_type.ok_or("its type is not clear: add schema_type with AVRO, PROTOBUF or JSON"))?;
    all.push(AssumedSchema { subject: entry.name.to_owned(), schema: text, schema_type, references, compatibility });
    Ok(())
}

/// Registering a schema that its subject has changes nothing, so the file of an earlier version does not become the
/// latest one. A producer may have registered the later versions, so only a user deletes them.
async fn find_later_versions(client: &Client, file: &AssumedSchema) -> Result<Option<String>, ClientError> {
    let subject = &file.subject;
    let body = schema_body(file.schema.clone(), file.schema_type, file.references.clone());
    let Some(SubjectSchema { version, .. }) = client.find_schema(subject, &body).await? else { return Ok(None) };
    let later = client.subject_versions(subject, false).await?.split_off(&(version + 1));
    let Some(latest) = later.last() else { return Ok(None) };
    let deletions: Vec<_> =
        later.iter().map(|number| format!("`levada schema delete {subject} --version {number}`")).collect();
    Ok(Some(format!(
        "its file is version {version}, but version {latest} stays the latest: put that version into the file, or go back with \
         {}, after which their records still decode",
        deletions.join(" and ")
    )))
}

async fn register(client: &Client, versions: Vec<AssumedSchema>) -> anyhow::Result<()> {
    for AssumedSchema { subject, schema, schema_type, references, compatibility } in versions {
        set_level(client, &subject, compatibility).await?;
        client.register_schema(&subject, &schema_body(schema, schema_type, references)).await?;
    }
    Ok(())
}

async fn own_level(client: &Client, subject: &str) -> Result<Option<Compatibility>, ClientError> {
    let config: Option<RegistryConfig> = client.registry_config(Some(subject)).await?;
    Ok(config.and_then(|config| config.compatibility_level))
}

/// Sets a subject's compatibility level. With `None`, the subject follows the registry again.
async fn set_level(client: &Client, subject: &str, level: Option<Compatibility>) -> Result<(), ClientError> {
    let mut change =
        AlterRegistryConfig { compatibility: level.map(|level| level.to_string()), ..AlterRegistryConfig::default() };
    if level.is_none() {
        let old: Option<RegistryConfig> = client.registry_config(Some(subject)).await?;
        let Some(old) = old.filter(|old| old.compatibility_level.is_some()) else { return Ok(()) };
        // Only the whole config can be removed, so its other settings are set again.
        client.set_registry_config(Some(subject), None).await?;
        change.compatibility_policy = old.compatibility_policy.map(|policy| policy.to_string());
        change.normalize = old.normalize;
        change.validate_new_schemas = old.validate_new_schemas;
    }
    if change == AlterRegistryConfig::default() {
        return Ok(());
    }
    client.set_registry_config(Some(subject), Some(&change)).await
}

fn export_version(SubjectSchema { subject, content, .. }: &SubjectSchema, folder: &mut NewFolder) -> Value {
    let kind = content.schema_type.unwrap_or_default();
    let extension = match kind {
        SchemaType::Avro => "avsc",
        SchemaType::Protobuf => "proto",
        SchemaType::Json => "json",
    };
    let file = folder.add_file("schemas", subject, extension, content.schema.clone().into());
    let mut members = json!({ "file": file, "schema_type": kind });
    if !content.references.is_empty() {
        members["references"] = json!(content.references);
    }
    members
}

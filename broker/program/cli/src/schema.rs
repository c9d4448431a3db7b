//! `levada schema`: lists, shows, registers, tries and deletes schemas, and changes the rules of their subjects. Not
//! here: moving a registry (`import`).

mod config;
mod import;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use levada_api::registry::{SchemaBody, SchemaContent, SchemaLink, SubjectSchema};
use levada_api::{DryRunSchema, SchemaDryRun};
use levada_client::{Client, SchemaQuery};
use levada_model::json::read_tree;
use levada_model::{SchemaReference, SchemaType, Subject};
use serde_json::{Value, json};

use crate::confirmation::{Confirmation, Question};
use crate::dependents;
use crate::failure::Usage;
use crate::input::{position, read_text};
use crate::output::{Format, Printer, counted, note, one_line, plain, table};

#[derive(Debug, Subcommand)]
pub(crate) enum SchemaCommand {
    /// List all subjects with their latest versions, or all versions of one subject.
    List(List),
    /// Print a schema.
    Show(Show),
    /// Register a schema as the next version of a subject, unless the subject already has that schema.
    Register(SchemaFile),
    /// Show which stored records, queries and tables a schema would break. The exit code is 1 if the schema breaks any
    /// of them or is incompatible.
    DryRun(DryRun),
    /// Show or change the compatibility level and the mode of a subject or of the registry.
    Config(config::Config),
    /// Delete a subject or one of its versions. Its records can still be decoded, unless the deletion is permanent.
    Delete(Delete),
    /// Copy all schemas from another registry, with their ids, versions and configs. You can safely run the import
    /// again.
    Import(import::Import),
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// The subject, such as `orders-value`.
    subject: Option<String>,
    /// Also list soft-deleted subjects and versions.
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Args)]
#[command(disable_version_flag = true, group(ArgGroup::new("schema").required(true).args(["subject", "id"])))]
pub(crate) struct Show {
    /// The subject, such as `orders-value`.
    subject: Option<String>,
    /// The version of the subject. [default: the latest]
    #[arg(long, value_name = "N", conflicts_with = "id")]
    version: Option<u32>,
    /// Select the schema by its id instead of by subject.
    #[arg(long)]
    id: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct SchemaFile {
    /// The subject: `TOPIC-value` for the values of a topic, and `TOPIC-key` for its keys.
    subject: String,
    /// The file that contains the schema. `-` is standard input.
    file: PathBuf,
    /// The schema's type. [default: by the extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", ignore_case = true, value_parser = named(SchemaType::NAMES, SchemaType::named))]
    kind: Option<SchemaType>,
    /// A referenced schema, as `NAME=SUBJECT` for the latest version or as `NAME=SUBJECT@VERSION`. NAME is a type name
    /// in Avro, the imported file in Protobuf, and the `$ref` in JSON Schema. Can be repeated.
    #[arg(long, value_name = "NAME=SUBJECT", value_parser = reference)]
    reference: Vec<(String, Subject, Option<u32>)>,
}

#[derive(Debug, Args)]
pub(crate) struct DryRun {
    #[command(flatten)]
    schema: SchemaFile,
    /// The topic whose records are checked. [default: the subject's topic]
    #[arg(long, short)]
    topic: Option<String>,
    /// Where to start in each partition: `earliest`, a date, `time:MS` (milliseconds since 1970) or `tail:N` (the last
    /// N records). [default: tail:1000]
    #[arg(long, value_parser = position)]
    from: Option<String>,
}

#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
pub(crate) struct Delete {
    /// The subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_name = "N")]
    version: Option<u32>,
    /// Permanently delete what is already soft-deleted. Records with these schemas can then not be decoded.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(command: SchemaCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        SchemaCommand::List(command) => list(command, client, &mut printer).await?,
        SchemaCommand::Show(command) => show(command, client, &mut printer).await?,
        SchemaCommand::Register(file) => register(&file, client, &mut printer).await?,
        SchemaCommand::DryRun(command) => return dry_run(command, client, &mut printer).await,
        SchemaCommand::Config(command) => config::run(command, client, &mut printer).await?,
        SchemaCommand::Delete(Delete { subject, version, permanent, confirmation }) => {
            confirmation.ask(deletion_question(client, &subject, version, permanent)).await?;
            let versions = client.delete_versions(&subject, version, permanent).await?;
            let how = if permanent { "permanently" } else { "softly" };
            let what = version
                .map_or_else(|| counted(versions.len() as u64, "version"), |version| format!("version {version}"));
            let text = format!("deleted {what} of {} {how}", one_line(subject.as_bytes()));
            printer.result(&json!({ "deleted": subject, "versions": versions, "permanent": permanent }), text)?;
        }
        SchemaCommand::Import(command) => return import::run(command, client, &mut printer).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn deletion_question(
    client: &Client,
    subject: &str,
    version: Option<u32>,
    is_permanent: bool,
) -> anyhow::Result<Option<Question>> {
    let mut details = Vec::new();
    if let Some(topic) = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))
        && client.topic(topic).await.is_ok()
    {
        details.push(format!("topic {topic} uses this subject"));
        details.extend(dependents::of_topic(client, topic).await);
    }
    let versions = version.map_or_else(|| "all versions".to_owned(), |version| format!("version {version}"));
    let text = if is_permanent {
        format!("Permanently delete {versions} of subject {subject}? Its records may become impossible to decode.")
    } else {
        format!("Soft-delete {versions} of subject {subject}? Its records can still be decoded.")
    };
    Ok(Some(Question::new(text, details)))
}

async fn list(List { subject, deleted }: List, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let prefix = subject.as_deref().unwrap_or_default();
    let query = SchemaQuery { prefix, with_deleted: deleted, latest_only: subject.is_none() };
    let mut versions = client.schemas(query).await?;
    if let Some(subject) = &subject {
        versions.retain(|version| version.subject == *subject);
        anyhow::ensure!(
            !versions.is_empty(),
            "subject {subject:?} has no versions; `levada schema list` lists all subjects"
        );
    }
    let rows = versions.iter().map(|version| {
        let state = if version.deleted == Some(true) { "deleted" } else { "active" };
        let kind = version.content.schema_type.unwrap_or_default();
        [
            version.subject.clone(),
            version.version.to_string(),
            version.id.to_string(),
            kind.to_string(),
            state.to_owned(),
        ]
    });
    let text = table(["SUBJECT", "VERSION", "ID", "TYPE", "STATE"], rows);
    Ok(printer.list(&versions, if versions.is_empty() { "no subjects" } else { &text })?)
}

/// Prints a schema. In text mode, standard output gets only the schema, so that it can go into a file.
async fn show(Show { subject, version, id }: Show, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let (whole, name, content): (Value, String, SchemaContent) = if let Some(id) = id {
        let content = client.schema(id).await?;
        (json!(content), format!("id {id}"), content)
    } else {
        let found: SubjectSchema = client.subject_version(&subject.expect("clap requires one"), version).await?;
        let state = if found.deleted == Some(true) { " (deleted)" } else { "" };
        (json!(found), format!("version {}{state} of {}, id {}", found.version, found.subject, found.id), found.content)
    };
    if printer.format() == Format::Text {
        note(format!("{name}, {}", content.schema_type.unwrap_or_default()));
        for SchemaLink { name, subject, version } in &content.references {
            note(format!("reference {name}={subject}@{version}"));
        }
    }
    Ok(printer.result(&whole, content.schema.lines().collect::<Vec<_>>().join("\n"))?)
}

async fn register(file: &SchemaFile, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let DryRunSchema { schema, schema_type, references, .. } = file.read(client).await?;
    let kind = schema_type.unwrap_or_default();
    let body = schema_body(schema, kind, references);
    let registered = client.register_schema(&file.subject, &body).await?;
    let version = registered.version.map(|version| format!("version {version} of ")).unwrap_or_default();
    let text =
        format!("the {kind} schema is {version}{}, with id {}", one_line(file.subject.as_bytes()), registered.id);
    warn(&registered.warnings);
    Ok(printer.result(&registered, text)?)
}

pub(crate) fn schema_body(schema: String, kind: SchemaType, references: Vec<SchemaReference>) -> SchemaBody {
    let references = references.into_iter().map(|SchemaReference { name, subject, version }| SchemaLink {
        name,
        subject: subject.to_string(),
        version: version.cast_signed(),
    });
    let schema_type = Some(kind.to_string());
    SchemaBody { schema, schema_type, references: references.collect(), ..SchemaBody::default() }
}

async fn dry_run(command: DryRun, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let request = DryRunSchema { topic: command.topic, from: command.from, ..command.schema.read(client).await? };
    let report = client.dry_run_schema(&command.schema.subject, &request).await?;
    printer.result(&report, dry_run_text(&report))?;
    warn(&report.warnings);
    if report.truncated {
        note("warning: the dry run has ended at a limit, so further records may fail; --from selects other records");
    }
    let is_safe = report.compatible && report.failed.is_empty() && report.breaks.is_empty();
    Ok(if is_safe { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        note(format!("warning: {}", one_line(warning.as_bytes())));
    }
}

fn dry_run_text(report: &SchemaDryRun) -> String {
    let mut lines = vec![if report.compatible { "compatible" } else { "not compatible" }.to_owned()];
    lines.extend(report.messages.iter().map(|message| format!("  {message}")));
    lines.push(format!("{} read, {} failed", counted(report.read, "record"), report.failed.len()));
    lines.extend(
        report
            .failed
            .iter()
            .map(|failure| format!("  {} {}:{}: {}", failure.topic, failure.partition, failure.offset, failure.reason)),
    );
    lines.push(format!("{} would break", counted(report.breaks.len() as u64, "column")));
    lines.extend(report.breaks.iter().map(|broken| {
        let kind = plain(&json!(broken.kind));
        format!("  {kind} {}, column {}: {}", broken.name, broken.column, broken.detail)
    }));
    lines.iter().map(|line| one_line(line.as_bytes())).collect::<Vec<_>>().join("\n")
}

impl SchemaFile {
    /// The schema with its type, and with a version in each reference.
    async fn read(&self, client: &Client) -> anyhow::Result<DryRunSchema> {
        // To Protobuf a lone CR is no line end, so a comment would swallow the rest of the file.
        let schema = read_text(&self.file)?.replace("\r\n", "\n").replace('\r', "\n");
        let kind = match self.kind {
            Some(kind) => kind,
            None => guess_type(&self.file, &schema).map_err(|cause| Usage(cause.to_owned()))?,
        };
        let mut references = Vec::new();
        for (name, subject, version) in self.reference.iter().cloned() {
            let version = match version {
                Some(version) => version,
                None => client.subject_version::<SubjectSchema>(subject.as_str(), None).await?.version,
            };
            references.push(SchemaReference { name, subject, version });
        }
        Ok(DryRunSchema { schema, schema_type: Some(kind), references, ..DryRunSchema::default() })
    }
}

pub(crate) fn guess_type(file: &Path, text: &str) -> Result<SchemaType, &'static str> {
    match file.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase().as_str() {
        "avsc" => Ok(SchemaType::Avro),
        "proto" => Ok(SchemaType::Protobuf),
        "json" => guess_json_type(&read_tree(text).unwrap_or_default()),
        _ => Err("the file does not end in .avsc, .proto or .json; add --type with AVRO, PROTOBUF or JSON"),
    }
}

/// Avro is often saved as `.json`. JSON Schema ignores unknown words, so it would take a wrong file for a schema that
/// allows everything.
fn guess_json_type(schema: &Value) -> Result<SchemaType, &'static str> {
    match schema["type"].as_str() {
        Some("record" | "enum" | "fixed") => Ok(SchemaType::Avro),
        _ if schema["fields"].is_array() => Err(
            r#"the file has "fields", as Avro has: add "type": "record" to it, or for a JSON Schema add --type JSON"#,
        ),
        None if !schema["schema"].is_null() => Err(
            "the file looks like a version that a registry has exported: save only its schema, as `jq -r .schema` prints it; \
             for a JSON Schema add --type JSON",
        ),
        _ => Ok(SchemaType::Json),
    }
}

/// Parses one of the registry's names. Its flag needs `ignore_case`.
fn named<T: Clone + Send + Sync + 'static>(
    names: &'static [&'static str],
    find: fn(&str) -> Option<T>,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(names).map(move |name| find(&name).expect("clap has checked the name"))
}

fn reference(text: &str) -> Result<(String, Subject, Option<u32>), String> {
    let (name, target) = text.split_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let numbered = target.rsplit_once('@').and_then(|(subject, version)| Some((subject, Some(version.parse().ok()?))));
    let (subject, version) = numbered.unwrap_or((target, None));
    Ok((name.to_owned(), Subject::new(subject).map_err(|error| error.to_string())?, version))
}

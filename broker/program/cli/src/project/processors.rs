//! The processors of a project: `[processors.NAME]` has a document, or the `file` with one. The broker's dry run
//! compares them.

use std::collections::BTreeMap;

use levada_api::{ChangeAction, PlannedChange, Processor, ProcessorDocument, ProcessorState, SqlPlan};
use levada_client::Client;
use levada_model::DefinitionKind;
use levada_sql::Position;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::folder::TextFile;
use super::manifest::{Entry, Manifest};
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};

pub(super) type Documents = BTreeMap<String, Box<RawValue>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileEntry {
    file: String,
}

pub(super) fn read(manifest: &Manifest) -> anyhow::Result<Documents> {
    manifest.entries("processors").iter().map(|entry| Ok((entry.name.to_owned(), document(entry)?))).collect()
}

/// `stored` has the processors of the broker.
pub(super) fn plan<'a>(
    context: &Context<'a>,
    documents: Documents,
    stored: &[Processor],
    sql: &SqlPlan,
    plan: &mut Plan<'a>,
) {
    let client = context.client;
    for entry in context.manifest.entries("processors") {
        let Some(change) = sql.changes.iter().find(|change| change.kind == "processor" && change.name == entry.name)
        else {
            continue;
        };
        let document = documents[entry.name].get().to_owned();
        let loses_state = !change.losses.is_empty();
        plan.add(change.clone(), async move {
            // After an interrupted pause and reset, the next run could not tell that pause from a user's.
            if loses_state {
                client.delete_processor(entry.name, false).await?;
            }
            entry.send(client.put_processor(entry.name, document)).await.map(drop)
        });
    }
    for processor in stored {
        report_failure(processor, plan);
        if processor.query.is_none() {
            let name = processor.name.clone();
            let fate = context.fate_of(sql, "processors", &name);
            plan.add_surplus(
                fate,
                "processor",
                &processor.name,
                async move { client.delete_processor(&name, false).await },
            );
        }
    }
}

/// Resumes the queries and processors of the files that a restore has paused, unless the restore has a warning for
/// them. That comes first, so that the other changes find them running. The pause of a user stays.
pub(super) fn plan_resumption<'a>(client: &'a Client, stored: &[Processor], plan: &mut Plan<'a>) {
    let paused = stored.iter().filter(|processor| processor.state == ProcessorState::Paused);
    for processor in paused.filter(|processor| *query_name(processor) == processor.name) {
        let Some(change) = change_of(processor, plan) else { continue };
        // A rebuild ends each pause.
        if !matches!(change.action, ChangeAction::Keep | ChangeAction::Replace) || !change.unresolved.is_empty() {
            continue;
        }
        let name = processor.name.clone();
        let remedy = format!("use `levada processor resume {name}`");
        if !processor.paused_by_restore {
            change.notes.push(format!("it is paused, and stays so: {remedy}"));
        } else if let Some(warning) = &processor.restore_warning {
            change.unresolved.push(format!("it stays paused, because {warning}; to continue anyway, {remedy}"));
        } else {
            if change.action == ChangeAction::Keep {
                change.action = ChangeAction::Resume;
            }
            change.notes.push("a restore has paused it, and it continues where it was".to_owned());
            plan.add_first(async move { Ok(client.resume_processor(&name).await.map(drop)?) });
        }
    }
}

/// A document stays JSON, which keeps its digits and its nulls.
pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Processor { name, query, document, .. } in client.processors().await? {
        if query.is_none() && folder.takes(DefinitionKind::Processor, &name) {
            let file = folder.add_file("processors", &name, "json", format!("{}\n", document.get()).into());
            folder.add_entry("processors", Some(&name), &json!({ "file": file }));
        }
    }
    Ok(())
}

/// A query or a processor of the files that has failed no longer gives their rows.
fn report_failure(processor: &Processor, plan: &mut Plan<'_>) {
    if !matches!(processor.state, ProcessorState::Failed) {
        return;
    }
    let name = query_name(processor);
    let change = change_of(processor, plan);
    if let Some(change) = change.filter(|change| change.action == ChangeAction::Keep && change.unresolved.is_empty()) {
        let reason = processor.failure.as_ref().map(|failure| format!(": {}", failure.reason)).unwrap_or_default();
        let remedy = if change.kind == "materialized view" {
            "it tries again by itself, so only fix the cause".to_owned()
        } else {
            format!("fix the cause, and use `levada processor resume {name}`")
        };
        change.unresolved.push(format!("it has failed{reason}; {remedy}"));
    }
}

/// The name of its query, or else its own.
fn query_name(processor: &Processor) -> &String {
    processor.query.as_ref().and_then(|query| query.stages.last()).unwrap_or(&processor.name)
}

/// What the plan has about a processor, or about its query.
fn change_of<'p>(processor: &Processor, plan: &'p mut Plan<'_>) -> Option<&'p mut PlannedChange> {
    plan.changes.iter_mut().find(|change| {
        change.name == *query_name(processor)
            && ["stream", "table", "materialized view", "query", "processor"].contains(&change.kind.as_str())
    })
}

fn document(entry: &Entry<'_>) -> anyhow::Result<Box<RawValue>> {
    if entry.members.get("file").is_none() {
        entry.parse_with(ProcessorDocument::from_body)?;
        return Ok(to_raw_value(&entry.members)?);
    }
    let file = entry.at("/file", TextFile::read(entry.path(&entry.parse::<FileEntry>()?.file)))?;
    if let Err(error) = file.text.parse::<ProcessorDocument>() {
        return Err(file.error(Position { line: error.line() as u32, column: error.column() as u32, length: 0 }, error));
    }
    Ok(RawValue::from_string(file.text)?)
}

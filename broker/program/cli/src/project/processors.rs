//! The processors of a project: `[processors.NAME]` has a document, or the `file` with one. The broker's dry run
//! compares them.

use std::collections::BTreeMap;

use levada_api::{ChangeAction, Processor, ProcessorDocument, ProcessorState, SqlPlan};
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

pub(super) async fn plan<'a>(
    context: &Context<'a>,
    documents: Documents,
    sql: &SqlPlan,
    plan: &mut Plan<'a>,
) -> anyhow::Result<()> {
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
            client.put_processor(entry.name, document).await.map(drop).map_err(|error| entry.rejection(error))
        });
    }
    for processor in client.processors().await? {
        report_failure(&processor, plan);
        let Processor { name, query: None, .. } = processor else { continue };
        let fate = context.fate_of(sql, "processors", &name);
        plan.add_surplus(fate, "processor", &name.clone(), async move { client.delete_processor(&name, false).await });
    }
    Ok(())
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
    let name = processor.query.as_ref().and_then(|query| query.stages.last()).unwrap_or(&processor.name);
    let change = plan.changes.iter_mut().find(|change| {
        change.name == *name
            && ["stream", "table", "materialized view", "query", "processor"].contains(&change.kind.as_str())
    });
    if let Some(change) = change.filter(|change| change.action == ChangeAction::Keep && change.unresolved.is_empty()) {
        let reason = processor.failure.as_ref().map(|failure| format!(": {}", failure.reason)).unwrap_or_default();
        let remedy = if change.kind == "materialized view" {
            "it tries again by itself, so only mend the cause".to_owned()
        } else {
            format!("mend the cause, and use `levada processor resume {name}`")
        };
        change.unresolved.push(format!("it has failed{reason}; {remedy}"));
    }
}

fn document(entry: &Entry<'_>) -> anyhow::Result<Box<RawValue>> {
    if entry.members.get("file").is_none() {
        entry.parse::<ProcessorDocument>()?;
        return Ok(to_raw_value(&entry.members)?);
    }
    let file = entry.at("/file", TextFile::read(entry.path(&entry.parse::<FileEntry>()?.file)))?;
    if let Err(error) = serde_json::from_str::<ProcessorDocument>(&file.text) {
        return Err(file.error(Position { line: error.line() as u32, column: error.column() as u32, length: 0 }, error));
    }
    Ok(RawValue::from_string(file.text)?)
}

//! The mirrors of a project: `[mirrors.NAME]`. Their tables belong to no project, but its other definitions may read
//! them.

use std::collections::BTreeMap;

use levada_api::{ChangeAction, Mirror, MirrorColumn, MirrorTable, PlannedChange, PutMirror, SqlPlan, Topic};
use levada_client::Client;
use levada_model::{CollectTree, DefinitionKind, MirrorName};
use levada_postgres::DatabaseUrl;
use serde_json::json;

use super::manifest::{Entry, Manifest};
use super::new_folder::{NewFolder, variable};
use super::plan::{Context, Plan};
use crate::mirror::{progress, report, url};

const URL_RULE: &str = r#"a password does not belong into this file: write { env = "VARIABLE" } or { file = "PATH" }"#;

/// An entry, compared with the broker and checked against its database.
pub(super) struct CheckedMirror<'a> {
    entry: Entry<'a>,
    change: PlannedChange,
    /// The mirror's definition; `None` for `--check` of a new mirror without its URL.
    document: Option<PutMirror>,
    /// The tables of its publication that have no topic yet.
    pub(super) new_tables: Vec<MirrorTable>,
}

pub(super) async fn check<'a>(
    client: &Client,
    manifest: &'a Manifest,
    topics: &[Topic],
    needs_secrets: bool,
) -> anyhow::Result<Vec<CheckedMirror<'a>>> {
    let mut checked = Vec::new();
    let entries = manifest.entries("mirrors");
    let stored = if entries.is_empty() { Vec::new() } else { client.mirrors().await? };
    for mut entry in entries {
        entry.at("", MirrorName::new(entry.name))?;
        let old = stored.iter().find(|mirror| mirror.name == entry.name).map(|mirror| &mirror.document);
        let document = read(&mut entry, old, needs_secrets)?;
        let mut change = PlannedChange::new(ChangeAction::Create, "mirror", entry.name);
        let mut new_tables = Vec::new();
        if let Some(document) = &document {
            let new = entry.send(client.check_mirror(entry.name, document)).await?;
            change = compare(old, &new);
            if change.action != ChangeAction::Keep || report::has_error(&new.status) {
                report::note_findings(&report::all_findings(&new.status));
            }
            new_tables = new.status.tables;
            new_tables.retain(|table| !table.columns.is_empty() && topics.iter().all(|topic| topic.name != table.name));
        }
        checked.push(CheckedMirror { entry, change, document, new_tables });
    }
    Ok(checked)
}

/// The columns of the tables that the plan adds, by the names of the tables.
pub(super) fn new_tables(mirrors: &[CheckedMirror<'_>]) -> BTreeMap<String, Vec<MirrorColumn>> {
    let tables = mirrors.iter().flat_map(|mirror| &mirror.new_tables);
    tables.map(|table| (table.name.clone(), table.columns.clone())).collect_tree()
}

pub(super) async fn plan<'a>(context: &'a Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let client = context.client;
    for CheckedMirror { entry, change, document, new_tables } in &context.mirrors {
        plan.add(change.clone(), async move {
            let document = document.as_ref().expect("only --check lacks it, and that does no work");
            entry.send(client.put_mirror(entry.name, document)).await.map(drop)
        });
        // The later steps may read these tables.
        if !new_tables.is_empty() {
            plan.add_work(async move { progress::follow(client, entry.name).await.map(drop) });
        }
    }
    for Mirror { name, .. } in client.mirrors().await? {
        let fate = context.fate_of(sql, "mirrors", &name);
        let deleted = plan.add_surplus(fate, "mirror", &name.clone(), async move {
            report::note_findings(&client.delete_mirror(&name).await?.findings);
            Ok(())
        });
        if let Some(change) = deleted {
            change.notes.push("its tables stay, and no longer follow the database".to_owned());
        }
    }
    Ok(())
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Mirror { name, document, has_password, needs_password, .. } in client.mirrors().await? {
        if !folder.takes(DefinitionKind::Mirror, &name) {
            continue;
        }
        let mut members = json!(document);
        if has_password || needs_password {
            members["url"] = variable(&format!("MIRROR_{name}_URL"));
        }
        if let Some(ca) = document.ca {
            members["ca"] = json!({ "file": folder.add_file("mirrors", &name, "pem", ca.into()) });
        }
        folder.add_entry("mirrors", Some(&name), &members);
        if has_password || needs_password {
            folder.add_comment(&format!("The URL without its password: {}", document.url.0));
        }
    }
    Ok(())
}

/// Reads a mirror's definition. Unless secrets are needed, an unreadable URL is replaced by the URL of `old`.
fn read(entry: &mut Entry<'_>, old: Option<&PutMirror>, needs_secrets: bool) -> anyhow::Result<Option<PutMirror>> {
    if entry.members["ca"].is_object() {
        entry.resolve_secret("/ca", true)?;
    }
    if let Some(text) = entry.members["url"].as_str() {
        if entry.at("/url", text.parse::<DatabaseUrl>())?.password().is_some() {
            return Err(entry.error("/url", URL_RULE));
        }
    } else if entry.members.get("url").is_some() {
        entry.resolve_secret("/url", needs_secrets)?;
        entry.members["url"] = match (entry.members["url"].as_str(), old) {
            (Some(text), _) => json!(entry.at("/url", url::find(text))?),
            (None, Some(old)) => json!(old.url),
            (None, None) => return Ok(None),
        };
    }
    let mut document: PutMirror = entry.parse()?;
    // The line ends of a file are no difference.
    if let (Some(ca), Some(old)) = (&mut document.ca, old.and_then(|old| old.ca.as_ref()))
        && ca.split_whitespace().eq(old.split_whitespace())
    {
        ca.clone_from(old);
    }
    Ok(Some(document))
}

fn compare(old: Option<&PutMirror>, new: &Mirror) -> PlannedChange {
    let before = old.map(|old| json!(old));
    let mut change = PlannedChange::between("mirror", &new.name, before.as_ref(), &json!(new.document));
    match (change.action, new.changed) {
        (ChangeAction::Keep, Some(true)) => {
            change.action = ChangeAction::Replace;
            change.notes.push("changes its password or its owner".to_owned());
        }
        // Such as a default that the entry now names.
        (ChangeAction::Replace, Some(false)) => change = PlannedChange::new(ChangeAction::Keep, "mirror", &new.name),
        _ => {}
    }
    change
}

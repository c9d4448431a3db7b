//! The modules of a project: `[modules.NAME]` names a built module or a script.

use levada_api::{
    AlterModule, ChangeAction, ErrorCode, Module, ModuleUseKind, ModuleVersion, PlannedChange, SqlPlan, TrialState,
};
use levada_client::Client;
use levada_model::limits::{MODULE_RECORD_MS, MODULE_START_MS};
use levada_model::{DefinitionKind, ModuleDigest, ModuleName};
use levada_sql::Position;
use levada_sql::plan::FunctionScript;
use serde::Deserialize;
use serde_json::json;

use super::folder::TextFile;
use super::manifest::Entry;
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use crate::module::file::ModuleFile;
use crate::output::note;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModuleEntry {
    /// The active version.
    file: String,
    /// What a new module gets first, so that `NAME@2` keeps its meaning.
    #[serde(default)]
    versions: Vec<String>,
    trial_ms: Option<u64>,
    record_ms: Option<u64>,
    start_ms: Option<u64>,
}

/// Returns the modules that are new, or get another active version.
pub(super) async fn plan<'a>(context: &Context<'a>, plan: &mut Plan<'a>) -> anyhow::Result<Vec<String>> {
    let client = context.client;
    let mut changed = Vec::new();
    for entry in context.manifest.entries("modules") {
        let name = entry.name;
        entry.at("", ModuleName::new(name))?;
        let wanted: ModuleEntry = entry.parse()?;
        let old = context.modules.iter().find(|module| module.name == name);
        let mut change = PlannedChange::new(ChangeAction::Keep, "module", name);
        let version = find_version(client, old, &read(&entry, &wanted.file)?).await?;
        let rollback = old.and_then(|old| old.trial.as_ref()).filter(|trial| trial.state == TrialState::RolledBack);
        if let Some(trial) = rollback.filter(|trial| Some(trial.version) == version) {
            change
                .notes
                .push(format!("the file is version {}, which its trial has rolled back: fix the file", trial.version));
        } else if old.is_none_or(|old| Some(old.active_version) != version) {
            let mut files = Vec::new();
            for path in wanted.versions.iter().chain([&wanted.file]) {
                files.push(read_checked(client, &entry, path).await?);
            }
            change.action = if old.is_some() { ChangeAction::Replace } else { ChangeAction::Create };
            changed.push(name.to_owned());
            plan.add_work(activate(client, entry.clone(), files, old.and(wanted.trial_ms)));
        }
        plan_limits(client, entry.clone(), &wanted, old, &mut change, plan);
        plan.changes.push(change);
    }
    Ok(changed)
}

/// `DROP FUNCTION` deletes the code of its function, so a module may be gone before its turn.
pub(super) fn prune<'a>(context: &'a Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) {
    for Module { name, used_by, .. } in &context.modules {
        let has_group = used_by.iter().any(|user| user.kind == ModuleUseKind::Assignor);
        if !context.is_used(sql, name) && !has_group {
            plan.add_surplus(context.fate_of(sql, "modules", name), "module", name, async {
                match context.client.delete_module(name).await {
                    Err(error) if error.has_code(ErrorCode::ModuleNotFound) => Ok(()),
                    other => other,
                }
            });
        }
    }
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Module { name, active_version, versions, time_limits, .. } in client.modules().await? {
        if !folder.takes(DefinitionKind::Module, &name) {
            continue;
        }
        let mut members =
            json!(time_limits.map(|limits| json!({ "record_ms": limits.record_ms, "start_ms": limits.start_ms })));
        let mut paths = Vec::new();
        for ModuleVersion { version, interpreter, .. } in &versions {
            let content = client.module_wasm(&name, *version).await?;
            // Its `CREATE FUNCTION` has this code.
            if content.starts_with(FunctionScript::BEGINNING.as_bytes()) {
                continue;
            }
            let path =
                folder.add_file("modules", &name, if interpreter.is_some() { "js" } else { "wasm" }, content.into());
            if *version == active_version {
                members["file"] = json!(path);
            }
            paths.push(path);
        }
        if members["file"].is_null() {
            continue;
        }
        if versions.iter().zip(1..).any(|(stored, number)| stored.version != number) {
            note(format!("warning: the module {name} has deleted versions, so another broker gives other numbers"));
        }
        if paths.len() > 1 {
            members["versions"] = paths.into();
        }
        folder.add_entry("modules", Some(&name), &members);
    }
    Ok(())
}

/// A limit that the entry lacks has its default, unless the operator allows less.
fn plan_limits<'a>(
    client: &'a Client,
    entry: Entry<'a>,
    wanted: &ModuleEntry,
    old: Option<&Module>,
    change: &mut PlannedChange,
    plan: &mut Plan<'a>,
) {
    let mut alter = AlterModule { record_ms: wanted.record_ms, start_ms: wanted.start_ms };
    if let Some(old) = old.and_then(|old| old.time_limits) {
        alter.record_ms.get_or_insert(MODULE_RECORD_MS.min(old.record_ms_max));
        alter.start_ms.get_or_insert(MODULE_START_MS.min(old.start_ms_max));
        let stored = json!(AlterModule { record_ms: Some(old.record_ms), start_ms: Some(old.start_ms) });
        let limits = PlannedChange::between("module", entry.name, Some(&stored), &json!(alter));
        if limits.action == ChangeAction::Keep {
            return;
        }
        change.action = limits.action;
        change.notes.extend(limits.notes);
    }
    if alter.record_ms.or(alter.start_ms).is_some() {
        plan.add_work(async move { entry.send(client.alter_module(entry.name, &alter)).await.map(drop) });
    }
}

fn read(entry: &Entry<'_>, path: &str) -> anyhow::Result<ModuleFile> {
    entry.at("/file", ModuleFile::read(&entry.path(path)))
}

/// A dry run evaluates a script. Only its upload compiles a built module.
async fn read_checked(client: &Client, entry: &Entry<'_>, path: &str) -> anyhow::Result<ModuleFile> {
    let file = read(entry, path)?;
    let text = match &file {
        ModuleFile::Wasm(bytes) if bytes.starts_with(levada_api::media::WASM_MAGIC) => return Ok(file),
        ModuleFile::Wasm(_) => {
            return Err(entry.error("/file", format_args!("{path} is no WebAssembly: build it again")));
        }
        ModuleFile::Script(text) => text.clone(),
    };
    // Few scripts are of this kind, so the broker seldom has to compile the interpreter for a call.
    let request = json!({ "world": "partitioner", "script": text, "records": [{ "value": null }] });
    let Err(error) = client.dry_run_module(entry.name, &serde_json::from_str(&request.to_string())?).await else {
        return Ok(file);
    };
    match error.problem() {
        // The script is of another kind, or needs a config.
        Some(problem) if problem.code == ErrorCode::InvalidModuleConfig => Ok(file),
        Some(problem) if problem.code == ErrorCode::InvalidModule => {
            // The interpreter names only the line.
            let located = problem.detail.rsplit_once("(script.js:");
            let located =
                located.and_then(|(detail, line)| Some((detail.trim_end(), line.strip_suffix(')')?.parse().ok()?)));
            let (detail, line) = located.unwrap_or((&problem.detail, 1));
            Err(TextFile { path: entry.path(path), text }.error(Position { line, column: 1, length: 0 }, detail))
        }
        _ => Err(entry.rejection(error)),
    }
}

/// The active version or that of the last trial, if it has this file. The digest of a script also covers its
/// interpreter.
async fn find_version(client: &Client, module: Option<&Module>, file: &ModuleFile) -> anyhow::Result<Option<u32>> {
    let Some(module) = module else { return Ok(None) };
    for number in [module.active_version].into_iter().chain(module.trial.as_ref().map(|trial| trial.version)) {
        let Some(version) = module.versions.iter().find(|version| version.version == number) else { continue };
        let is_same = match file {
            ModuleFile::Wasm(bytes) => version.digest == ModuleDigest::of(bytes).to_string(),
            ModuleFile::Script(_) if version.interpreter.is_none() => false,
            ModuleFile::Script(text) => {
                String::from_utf8_lossy(&client.module_wasm(&module.name, number).await?).lines().eq(text.lines())
            }
        };
        if is_same {
            return Ok(Some(number));
        }
    }
    Ok(None)
}

/// Uploads the files, and activates the last one.
async fn activate(
    client: &Client,
    entry: Entry<'_>,
    files: Vec<ModuleFile>,
    trial_ms: Option<u64>,
) -> anyhow::Result<()> {
    let mut last = None;
    for file in files {
        last = Some(entry.at("/file", file.upload(client, entry.name, false).await)?.0);
    }
    let Some(put) = last.filter(|put| put.version != put.active_version) else { return Ok(()) };
    let activated = match trial_ms {
        Some(trial_ms) => client.try_module(entry.name, put.version, trial_ms).await,
        None => client.activate_module(entry.name, put.version).await,
    };
    entry.at("/file", activated.map(drop))
}

//! `levada export`: writes the definitions of a broker as a folder for `levada apply`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use levada_api::ApplySql;
use serde_json::json;

use super::folder::sql_paths;
use super::manifest::MANIFEST;
use super::new_folder::NewFolder;
use super::{grants, inlets, mirrors, modules, processors, queues, schemas, statements, topics};
use crate::connection::Connection;
use crate::failure::Usage;
use crate::output::{Printer, counted, note};

/// Write the definitions of a broker to a folder, without records and secrets.
#[derive(Debug, Args)]
pub(crate) struct ExportCommand {
    /// A directory that contains no project. The command creates the directory if necessary.
    folder: PathBuf,
    /// Export only the definitions whose names have this prefix.
    #[arg(long)]
    prefix: Option<String>,
    /// Export only the definitions of this project. The exported project has the same name.
    #[arg(long, value_name = "NAME", conflicts_with = "prefix")]
    project: Option<String>,
}

pub(crate) async fn export(
    command: ExportCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let path = command.folder;
    if path.exists() && (path.join(MANIFEST).exists() || !sql_paths(&path)?.is_empty()) {
        let detail = format!("{} has {MANIFEST} or *.sql files: name another folder, or remove them", path.display());
        return Err(Usage(detail).into());
    }
    let client = &connection.client().await?;
    let mut projects = client.apply_sql(&ApplySql { dry_run: true, ..ApplySql::default() }).await?.projects;
    let names = projects.keys().cloned().collect::<Vec<_>>().join(", ");
    let mut folder = if let Some(name) = &command.project {
        let known = if names.is_empty() { "none" } else { &names };
        let members =
            projects.remove(name).with_context(|| format!("there is no project {name}: you may see {known}"))?;
        NewFolder::of_project(name, members)
    } else {
        if !names.is_empty() {
            note(format!("the folder has no name; --project exports one of these with its name: {names}"));
        }
        NewFolder::new(command.prefix.unwrap_or_default())
    };
    let topics = client.topics().await?;
    mirrors::export(client, &mut folder).await?;
    topics::export(client, &topics, &mut folder).await?;
    schemas::export(client, &mut folder).await?;
    modules::export(client, &mut folder).await?;
    statements::export(client, &topics, &mut folder).await?;
    processors::export(client, &mut folder).await?;
    queues::export(client, &mut folder).await?;
    inlets::export(client, &mut folder).await?;
    grants::export(client, &mut folder).await?;
    let files = folder.write(&path)?;
    let text = format!("wrote {} to {}", counted(files.len() as u64, "file"), path.display());
    printer.result(&json!({ "files": files }), text)?;
    Ok(ExitCode::SUCCESS)
}

//! `levada mirror`: sets, lists, shows, copies, pauses and deletes mirrors. No message repeats a password.

pub(crate) mod progress;
pub(crate) mod report;
pub(crate) mod url;

use std::path::Path;
use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Subcommand};
use levada_api::{ErrorCode, Mirror, PutMirror};
use levada_client::Client;
use levada_model::MirrorName;
use serde_json::json;

use crate::confirmation::{Confirmation, Question};
use crate::dependents;
use crate::failure::Usage;
use crate::input::read_text;
use crate::output::{Printer, note};

#[derive(Debug, Subcommand)]
pub(crate) enum MirrorCommand {
    /// Check a PostgreSQL database, create or change its mirror, and wait for the initial copy.
    Set(Box<Set>),
    /// List the mirrors with their states.
    List,
    /// Show a mirror's lag, the WAL that its replication slot retains, and its tables.
    Show(Target),
    /// Compare all tables with the database, and write and count the differences.
    Copy(AwaitedTarget),
    /// Pause a mirror, and drop its replication slot. The mirror's tables are kept.
    Pause(Target),
    /// Resume a mirror, starting with a new copy.
    Resume(AwaitedTarget),
    /// Delete a mirror and its password, and drop its replication slot. The tables are kept, but never follow the
    /// database again.
    Delete {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Name of the mirror.
    #[arg(value_parser = parse_name)]
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct AwaitedTarget {
    /// Name of the mirror.
    #[arg(value_parser = parse_name)]
    name: String,
    /// Do not wait for the copy.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada mirror set shop env:DATABASE_URL
  levada mirror set shop @database.env --publication live --prefix shop. --ca ca.pem

An existing mirror keeps each setting that you omit. An empty value removes a setting.")]
pub(crate) struct Set {
    #[command(flatten)]
    target: AwaitedTarget,
    /// The database's URL, preferably as `env:VARIABLE` or `@FILE`.
    database: Option<String>,
    /// The publication that selects the tables, columns and rows. [default: levada]
    #[arg(long, value_name = "NAME", value_parser = url::other_argument)]
    publication: Option<String>,
    /// A prefix for the name of each table.
    #[arg(long, value_parser = url::other_argument)]
    prefix: Option<String>,
    /// A PEM file with the certificate authorities that may sign the database's certificate.
    #[arg(long, value_name = "FILE", value_parser = url::other_argument)]
    ca: Option<String>,
    /// Only check the database, and print its tables.
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(command: MirrorCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        MirrorCommand::Set(set) => set.run(client, &mut printer).await?,
        MirrorCommand::List => {
            let mirrors = client.mirrors().await?;
            printer.list(&mirrors, report::list(&mirrors))?;
        }
        MirrorCommand::Show(Target { name }) => {
            let mirror = client.mirror(&name).await?;
            printer.result(&mirror, report::description(&mirror))?;
            report::note_findings(&report::all_findings(&mirror.status));
        }
        MirrorCommand::Copy(target) => {
            let mirror = client.copy_mirror(&target.name).await?;
            target.finish(mirror, client, &mut printer).await?;
        }
        MirrorCommand::Pause(Target { name }) => {
            let mirror = client.pause_mirror(&name).await?;
            printer.result(&mirror, format!("paused mirror {name}; its tables stay as they are"))?;
            report::note_findings(&mirror.status.findings);
        }
        MirrorCommand::Resume(target) => {
            let mirror = client.resume_mirror(&target.name).await?;
            target.finish(mirror, client, &mut printer).await?;
        }
        MirrorCommand::Delete { target: Target { name }, confirmation } => {
            confirmation.required()?.ask(deletion_question(client, &name)).await?;
            let findings = client.delete_mirror(&name).await?.findings;
            let result = json!({ "deleted": name, "findings": findings });
            printer.result(&result, format!("deleted mirror {name}; its tables stay as they are"))?;
            note("to mirror them again, first drop each with DROP TABLE NAME DELETE TOPIC");
            report::note_findings(&findings);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn deletion_question(client: &Client, name: &str) -> anyhow::Result<Option<Question>> {
    let tables = client.mirror(name).await?.status.tables;
    let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
    let mut details = dependents::of_declarations(client, &names).await;
    details.extend(names.iter().map(|table| format!("the mirror writes table {table}")));
    let text = format!("Delete mirror {name}? Its tables then never follow the database again.");
    Ok(Some(Question::new(text, details)))
}

impl Set {
    async fn run(&self, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
        let name = &self.target.name;
        let before = match client.mirror(name).await {
            Err(error) if error.has_code(ErrorCode::MirrorNotFound) => None,
            found => Some(found?.document),
        };
        let document = self.document(before)?;
        if !self.dry_run {
            let mirror = client.put_mirror(name, &document).await?;
            report::note_findings(&report::all_findings(&mirror.status));
            return self.target.finish(mirror, client, printer).await;
        }
        let mirror = client.check_mirror(name, &document).await?;
        report::note_findings(&report::all_findings(&mirror.status));
        if report::has_error(&mirror.status) {
            bail!("the check of the database has failed");
        }
        Ok(printer.result(&mirror, report::tables(&mirror.status.tables))?)
    }

    fn document(&self, before: Option<PutMirror>) -> Result<PutMirror, Usage> {
        let url = self.database.as_deref().map(url::from_argument).transpose()?;
        let mut document = match (before, url) {
            (Some(before), Some(url)) => PutMirror { url, ..before },
            (Some(before), None) => before,
            (None, Some(url)) => PutMirror { url, publication: None, prefix: None, ca: None },
            (None, None) => {
                let name = &self.target.name;
                return Err(Usage(format!(
                    "a new mirror needs a URL, as in `levada mirror set {name} env:DATABASE_URL`"
                )));
            }
        };
        let ca = self.ca.as_deref().map(read_ca).transpose()?;
        for (setting, given) in [
            (&mut document.publication, &self.publication),
            (&mut document.prefix, &self.prefix),
            (&mut document.ca, &ca),
        ] {
            if given.is_some() {
                *setting = given.clone().filter(|text| !text.is_empty());
            }
        }
        Ok(document)
    }
}

impl AwaitedTarget {
    /// Waits for the copy, and prints the tables, with the findings that `mirror` does not have yet.
    async fn finish(&self, mut mirror: Mirror, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
        if !self.no_wait {
            let known = report::all_findings(&mirror.status);
            mirror = Mirror { changed: mirror.changed, ..progress::follow(client, &self.name).await? };
            let mut later = report::all_findings(&mirror.status);
            later.retain(|finding| !known.contains(finding));
            report::note_findings(&later);
        }
        note(format!("the mirror {} is {}", self.name, mirror.status.state.as_str()));
        Ok(printer.result(&mirror, report::tables(&mirror.status.tables))?)
    }
}

/// An empty path gives an empty text.
fn read_ca(path: &str) -> Result<String, Usage> {
    if path.is_empty() {
        return Ok(String::new());
    }
    match read_text(Path::new(path)) {
        Ok(text) if text.trim().is_empty() => Err(Usage(format!("cannot use {path} for --ca: it is empty"))),
        Ok(text) => Ok(text.trim().replace("\r\n", "\n")),
        Err(error) => Err(Usage(format!("invalid value for --ca: {error:#}"))),
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    if text.contains([':', '@', '=']) {
        return Err("expected the name of the mirror first, as in `levada mirror set shop env:DATABASE_URL`".to_owned());
    }
    MirrorName::new(text).map(|name| name.to_string()).map_err(|error| error.to_string())
}

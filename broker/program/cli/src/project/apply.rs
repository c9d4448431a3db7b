//! `levada apply`: checks all files, prints the plan, asks for confirmations, and then makes the changes. It keeps no
//! state of its own: each step follows from a difference, so the next run finishes an interrupted one.

use std::future::ready;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use clap::Args;
use levada_api::{ApplySql, Assumed, ChangeAction, PlannedChange};
use serde_json::json;

use super::folder::{TextFile, sql_paths};
use super::manifest::{MANIFEST, Manifest};
use super::plan::{Context, Plan};
use super::statements::Statements;
use super::{grants, inlets, members, mirrors, modules, processors, queues, schemas, topics};
use crate::confirmation::{CANCELLED, Confirmation, Question};
use crate::connection::Connection;
use crate::failure::Usage;
use crate::output::{Printer, counted, note, one_line, plain};

/// Deploy a directory of topics, queries, modules and other definitions.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada apply shop/ --dry-run
  levada apply shop/ --yes --accept-loss sums
  levada apply shop/ --prune-removed
  levada apply shop/ --check

A changed query and all queries downstream of it are recomputed. Until then, consumers see the old rows.")]
pub(crate) struct ApplyCommand {
    /// A directory with *.sql files, a project.toml, or both.
    folder: PathBuf,
    /// Only print the plan.
    #[arg(long)]
    dry_run: bool,
    /// Only print the plan, and exit with code 1 if anything differs.
    #[arg(long)]
    check: bool,
    /// Do not ask before a change that deletes definitions, or that makes consumers receive records a second time. A
    /// change that loses rows still requires --accept-loss.
    #[arg(long, short)]
    yes: bool,
    /// Accept that this result, topic or processor loses rows. Can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept_loss: Vec<String>,
    /// Accept that this result's new query fails on more records than its old query. Can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept_errors: Vec<String>,
    /// Where possible, replace changed queries as CREATE OR REPLACE does, which keeps their earlier rows.
    #[arg(long)]
    keep_state: bool,
    /// Delete the definitions with this prefix that are not in the directory. Can be repeated.
    #[arg(long, value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prune: Vec<String>,
    /// Delete the definitions that were removed from the files of a named project.
    #[arg(long)]
    prune_removed: bool,
    /// Keep this definition, which was removed from the files, but stop managing it in the project. Can be repeated.
    #[arg(long, value_name = "NAME")]
    forget: Vec<String>,
}

pub(crate) async fn apply(
    command: ApplyCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let files = sql_paths(&command.folder)?.into_iter().map(TextFile::read).collect::<anyhow::Result<Vec<_>>>()?;
    let manifest = Manifest::read(&command.folder)?;
    if files.is_empty() && manifest.is_none() {
        return Err(Usage(format!("{} has no *.sql file and no {MANIFEST}", command.folder.display())).into());
    }
    let manifest = manifest.unwrap_or_default();
    if manifest.name().is_none() && (command.prune_removed || !command.forget.is_empty()) {
        return Err(Usage(format!(
            "--prune-removed and --forget need a project: begin {MANIFEST} with name = \"NAME\""
        ))
        .into());
    }
    let client = &connection.client().await?;
    let topics = client.topics().await?;
    let context = Context {
        client,
        logged_in: &connection.logged_in_client()?,
        manifest: &manifest,
        mirrors: mirrors::check(client, &manifest, &topics, !command.check).await?,
        topics,
        modules: client.modules().await?,
        default_retention: topics::default_retention(client).await?,
        options: command.options(&manifest)?,
        needs_secrets: !command.check,
    };
    let plan = command.plan(&context, &files).await?;
    let count = plan.changes.iter().filter(|change| change.action != ChangeAction::Keep).count();
    printer.list(&plan.changes, plan_text(&plan.changes, count))?;
    if command.only_plans() {
        let differs = count > 0 || plan.changes.iter().any(|change| !change.unresolved.is_empty());
        return Ok(if command.check && differs { ExitCode::FAILURE } else { ExitCode::SUCCESS });
    }
    command.confirm(&plan.changes).await?;
    let confirmation = Confirmation { yes: command.yes };
    confirmation.ask(ready(Ok(deletion_question(&plan.changes)))).await?;
    for work in plan.into_work() {
        work.await.inspect_err(|_| note("the plan has stopped; the next `levada apply` finishes it"))?;
    }
    if count > 0 {
        note(format!("applied {}", counted(count as u64, "change")));
    }
    Ok(ExitCode::SUCCESS)
}

impl ApplyCommand {
    fn only_plans(&self) -> bool {
        self.dry_run || self.check
    }

    fn options(&self, manifest: &Manifest) -> anyhow::Result<ApplySql> {
        Ok(ApplySql {
            accept_loss: self.accept_loss.clone(),
            accept_errors: self.accept_errors.clone(),
            keep_state: self.keep_state,
            prune: self.prune.clone(),
            project: manifest.name().map(str::to_owned),
            members: members::read(manifest)?,
            prune_removed: self.prune_removed,
            forget: self.forget.clone(),
            ..ApplySql::default()
        })
    }

    /// Each kind comes after those that it can use.
    async fn plan<'a>(&self, context: &'a Context<'a>, files: &'a [TextFile]) -> anyhow::Result<Plan<'a>> {
        let mut plan = Plan::default();
        let schemas = schemas::read(context.manifest)?;
        let assume = Assumed {
            modules: modules::plan(context, &mut plan).await?,
            schemas: schemas::with_default_levels(context.client, &schemas).await?,
            topics: topics::read(context.manifest)?,
            mirrored_tables: mirrors::new_tables(&context.mirrors),
            processors: processors::read(context.manifest)?,
        };
        let statements = Statements::new(context, files);
        let sql = statements.dry_run(&assume, !self.only_plans()).await?;
        statements.announce(&assume, &sql, &mut plan);
        modules::prune(context, &sql, &mut plan);
        mirrors::plan(context, &sql, &mut plan).await?;
        schemas::plan(context, schemas, &sql, &mut plan).await?;
        topics::plan(context, &sql, &mut plan).await?;
        statements.plan(&assume.processors, &sql, &mut plan);
        let stored = context.client.processors().await?;
        processors::plan(context, assume.processors, &stored, &sql, &mut plan);
        queues::plan(context, &sql, &mut plan).await?;
        inlets::plan(context, &sql, &mut plan).await?;
        grants::plan(context, &sql, &mut plan).await?;
        members::check_owners(context, &sql, &mut plan)?;
        processors::plan_resumption(context.client, &stored, &mut plan);
        Statements::new(context, files).store_members(&mut plan);
        Ok(plan)
    }

    async fn confirm(&self, changes: &[PlannedChange]) -> anyhow::Result<()> {
        let mut open = Vec::new();
        if !self.yes && changes.iter().any(|change| !change.repeats.is_empty()) {
            open.push(("--yes".to_owned(), "Readers get records again. Continue?".to_owned()));
        }
        for PlannedChange { kind, name, losses, .. } in changes {
            if !losses.is_empty() && !self.accept_loss.contains(name) {
                open.push((format!("--accept-loss {name}"), format!("The {kind} {name} loses rows. Continue?")));
            }
        }
        if !open.is_empty() && !io::stdin().is_terminal() {
            let flags: Vec<_> = open.into_iter().map(|(flag, _)| flag).collect();
            bail!("nothing has changed, because the plan needs a confirmation: add {}", flags.join(" "));
        }
        for (_, question) in open {
            ensure!(Question::new(question, Vec::new()).ask().await?, CANCELLED);
        }
        Ok(())
    }
}

/// A deletion that loses rows has its own question, which only `--accept-loss` answers.
fn deletion_question(changes: &[PlannedChange]) -> Option<Question> {
    let deleted = changes.iter().filter(|change| change.action == ChangeAction::Delete && change.losses.is_empty());
    let details: Vec<_> = deleted.map(|change| format!("{} {}", change.kind, change.name)).collect();
    if details.is_empty() {
        return None;
    }
    Some(Question::new(format!("Delete {}?", counted(details.len() as u64, "definition")), details))
}

/// Formats the plan: the definitions that change, and those with a note.
fn plan_text(changes: &[PlannedChange], count: usize) -> String {
    let mut lines = Vec::new();
    for PlannedChange { action, kind, name, notes, repeats, unresolved, losses } in changes {
        if *action != ChangeAction::Keep || !notes.is_empty() || !unresolved.is_empty() {
            lines.push(format!("{} {kind} {name}", plain(&json!(action))));
        }
        lines.extend(notes.iter().map(|note| format!("  {note}")));
        lines.extend(unresolved.iter().map(|difference| format!("  unresolved: {difference}")));
        lines.extend(repeats.iter().map(|repeat| format!("  needs --yes: {repeat}")));
        lines.extend(losses.iter().map(|loss| format!("  needs --accept-loss {name}: {loss}")));
    }
    let open =
        changes.iter().filter(|change| change.action == ChangeAction::Keep && !change.unresolved.is_empty()).count();
    let rest = if open > 0 { format!(", {open} unresolved") } else { String::new() };
    lines.push(format!("{}, {} unchanged{rest}", counted(count as u64, "change"), changes.len() - count - open));
    lines.iter().map(|line| one_line(line.as_bytes())).collect::<Vec<_>>().join("\n")
}

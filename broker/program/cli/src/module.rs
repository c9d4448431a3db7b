//! `levada module`: uploads, lists, describes, activates and deletes modules, prints their logs, and creates a project
//! for a new one. Not here: tests and dry runs (`dry_run.rs`).

mod dry_run;
pub(crate) mod file;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use levada_api::{AlterModule, Module, ModuleLogLine, ModuleStats, ModuleTrial, PutModule, TrialState, WorldWord};
use levada_client::Client;
use levada_model::{ModuleName, NameError, limits};
use levada_templates::{Language, World, write_project};
use serde_json::json;
use tokio::time::interval;

use crate::Connection;
use crate::confirmation::{Confirmation, Question};
use crate::output::{Format, Printer, counted, note, one_line, table, time_text};
use crate::units::{duration_ms, milliseconds};
use file::ModuleFile;

/// The pause between two requests of `logs --follow`.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug, Subcommand)]
pub(crate) enum ModuleCommand {
    /// Upload a version of a module. The first version becomes active immediately.
    Push(Push),
    /// List all modules.
    List,
    /// Show a module's versions and statistics, and what uses the module.
    Describe(ModuleArg),
    /// Activate a version, which can be older than the active version.
    Activate(Activate),
    /// Change a module's CPU time limits.
    Alter(Alter),
    /// Print the log of a module.
    Logs(Logs),
    /// Test a local module file with local records, without a broker.
    Test(dry_run::Test),
    /// Show what an uploaded version does with the records of a topic or a file, without storing anything.
    DryRun(dry_run::DryRun),
    /// Delete a module with all its versions, or a single version. You cannot delete what is in use.
    Delete(Delete),
    /// Create a ready-to-build project for a new module.
    New(New),
}

#[derive(Debug, Args)]
pub(crate) struct ModuleArg {
    /// Name of the module.
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Push {
    /// Name of the module.
    name: String,
    /// A JavaScript file, or a `.wasm` file that is a component or a core module.
    file: PathBuf,
    /// Activate this version immediately.
    #[arg(long)]
    activate: bool,
    /// Activate this version as a canary, as `activate --trial` does. A version that is already active gets no trial.
    #[arg(long, value_name = "DURATION", value_parser = trial_ms)]
    trial: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the module.
    name: String,
    /// Delete only this version, which must not be active.
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Activate {
    /// Name of the module.
    name: String,
    /// Number of the version.
    #[arg(value_name = "VERSION")]
    number: u32,
    /// Run the version as a canary for this long, such as `10m`, and at most `1d`. The broker retries each failed call
    /// with the previous version, and rolls back if the retry succeeds.
    #[arg(long, value_name = "DURATION", value_parser = trial_ms)]
    trial: Option<u64>,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(["record_ms", "start_ms"]))]
pub(crate) struct Alter {
    /// Name of the module.
    name: String,
    #[command(flatten)]
    limits: TimeLimitArgs,
}

#[derive(Clone, Copy, Debug, Args)]
struct TimeLimitArgs {
    /// The CPU time limit for each record, in milliseconds or with a unit. A new module has 100 ms.
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    record_ms: Option<u64>,
    /// The CPU time limit for starting an instance and for its one-time work, in milliseconds or with a unit. A new
    /// module has 1000 ms.
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    start_ms: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// Name of the module.
    name: String,
    /// Print the log of this version instead of the active version.
    #[arg(long = "of-version", value_name = "VERSION")]
    number: Option<u32>,
    /// Keep printing new lines until you press Ctrl-C.
    #[arg(long, short)]
    follow: bool,
}

#[derive(Debug, Args)]
pub(crate) struct New {
    /// Name of the module.
    #[arg(value_parser = module_name)]
    name: ModuleName,
    /// The kind of module: `transform` (filters or changes records), `partitioner`, `assignor` (for a consumer group),
    /// `aggregator` or `stateful` (keeps state and a timer for each key).
    #[arg(long)]
    world: World,
    /// Programming language: rust, js, ts, python or go.
    #[arg(long, default_value = "rust")]
    lang: Language,
    /// Directory for the project. If the directory exists, it must be empty. [default: the module's name]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl TimeLimitArgs {
    async fn apply(self, client: &Client, name: &str) -> anyhow::Result<Module> {
        Ok(client.alter_module(name, &AlterModule { record_ms: self.record_ms, start_ms: self.start_ms }).await?)
    }
}

pub(crate) async fn run(
    command: ModuleCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    match command {
        ModuleCommand::Push(push) => run_push(push, &connection.client().await?, &mut printer).await?,
        ModuleCommand::List => list(&connection.client().await?.modules().await?, &mut printer)?,
        ModuleCommand::Describe(ModuleArg { name }) => {
            describe(&name, &connection.client().await?, &mut printer).await?
        }
        ModuleCommand::Activate(Activate { name, number, trial }) => {
            let client = connection.client().await?;
            note_users(&name, &client, &printer).await;
            let module = match trial {
                Some(trial_ms) => client.try_module(&name, number, trial_ms).await?,
                None => client.activate_module(&name, number).await?,
            };
            note_warnings(&module.warnings);
            printer.result(&module, format!("version {number} of {name} is active{}", trial_line(&module)))?;
        }
        ModuleCommand::Alter(Alter { name, limits }) => {
            let module = limits.apply(&connection.client().await?, &name).await?;
            printer.result(&module, format!("changed module {name}{}", limits_line(&module)))?;
        }
        ModuleCommand::Logs(command) => logs(command, &connection.client().await?, &mut printer).await?,
        ModuleCommand::Test(command) => return dry_run::test(command, &mut printer).await,
        ModuleCommand::DryRun(command) => {
            return dry_run::run(command, &connection.client().await?, &mut printer).await;
        }
        ModuleCommand::Delete(command) => delete(command, &connection.client().await?, &mut printer).await?,
        ModuleCommand::New(new) => run_new(new, &mut printer)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn delete(command: Delete, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let Delete { name, number, confirmation } = command;
    confirmation.ask(deletion_question(client, &name, number)).await?;
    if let Some(number) = number {
        client.delete_module_version(&name, number).await?;
        let text = format!("deleted version {number} of module {name}");
        return Ok(printer.result(&json!({ "deleted": name, "version": number }), text)?);
    }
    client.delete_module(&name).await?;
    Ok(printer.result(&json!({ "deleted": name }), format!("deleted module {name}"))?)
}

async fn deletion_question(client: &Client, name: &str, number: Option<u32>) -> anyhow::Result<Option<Question>> {
    let module = client.module(name).await?;
    let text = match number {
        Some(number) => format!("Delete version {number} of module {name}?"),
        // The broker rejects the request.
        None if !module.used_by.is_empty() => return Ok(None),
        None => format!("Delete module {name} with {}?", counted(module.versions.len() as u64, "version")),
    };
    let users =
        module.used_by.iter().map(|used| format!("the module is in use by {} ({})", used.name, used.kind.as_str()));
    Ok(Some(Question::new(text, users.collect())))
}

async fn run_push(push: Push, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let file = ModuleFile::read(&push.file)?;
    if push.activate || push.trial.is_some() {
        note_users(&push.name, client, printer).await;
    }
    let (mut put, is_new) = file.upload(client, &push.name, push.activate && push.trial.is_none()).await?;
    let mut trial = String::new();
    if let Some(trial_ms) = push.trial
        && put.active_version != put.version
    {
        let tried = client.try_module(&push.name, put.version, trial_ms).await;
        let module = tried.with_context(|| format!("version {} is uploaded, but not active", put.version))?;
        put.active_version = module.active_version;
        trial = trial_line(&module);
        put.warnings = module.warnings;
    } else if push.trial.is_some() {
        note(format!(
            "no trial begins: version {} of {} is its first one, or was active before",
            put.version, put.name
        ));
    }
    let PutModule { name, version, active_version, warnings, .. } = &put;
    note_warnings(warnings);
    let uploaded = if is_new { "uploaded" } else { "already uploaded:" };
    let active = if active_version == version { " (active)".to_owned() } else { String::new() };
    printer.result(&put, format!("{uploaded} version {version} of {name}{active}{trial}"))?;
    if active_version != version && printer.format() == Format::Text {
        note(format!(
            "version {active_version} is still active; `levada module activate {name} {version}` activates this one"
        ));
    }
    Ok(())
}

/// Shows what an activation changes. If the module cannot be described, the activation reports why.
async fn note_users(name: &str, client: &Client, printer: &Printer) {
    if let (Format::Text, Ok(module)) = (printer.format(), client.module(name).await)
        && !module.used_by.is_empty()
    {
        note(format!(
            "{name} is used by: {}; each gets the new version, unless it pins one or aggregates a table",
            users_text(&module)
        ));
    }
}

fn note_warnings(warnings: &[String]) {
    for warning in warnings {
        note(format!("warning: {warning}"));
    }
}

fn users_text(module: &Module) -> String {
    let used: Vec<_> = module.used_by.iter().map(|used| format!("{} of {}", used.kind.as_str(), used.name)).collect();
    if used.is_empty() { "nothing".to_owned() } else { used.join(", ") }
}

/// A further line about the trial of a module, if it has one.
fn trial_line(module: &Module) -> String {
    let Some(ModuleTrial { version, previous, state, ends_at, reason }) = &module.trial else { return String::new() };
    let end = time_text(*ends_at);
    let reason = one_line(reason.as_deref().unwrap_or_default().as_bytes());
    let state = match state {
        TrialState::Running => format!("running until {end}; version {previous} repeats the calls that fail"),
        TrialState::Passed => format!("passed at {end}"),
        TrialState::RolledBack => format!("rolled back to version {previous} at {end}: {reason}"),
    };
    format!("\ntrial of version {version}: {state}")
}

/// A further line about the time limits of a module.
fn limits_line(module: &Module) -> String {
    let Some(limits) = module.time_limits else { return String::new() };
    format!("\nCPU time: {} ms for a record, {} ms for a start", limits.record_ms, limits.start_ms)
}

fn trial_ms(text: &str) -> Result<u64, String> {
    let ms = duration_ms(text).ok().filter(|ms| (1..=limits::MODULE_TRIAL_MS_MAX).contains(ms));
    ms.ok_or_else(|| "expected a duration of at most a day, such as 30s, 10m or 1d".to_owned())
}

fn list(modules: &[Module], printer: &mut Printer) -> anyhow::Result<()> {
    if modules.is_empty() {
        return Ok(printer.list(modules, "no modules")?);
    }
    let rows = modules.iter().map(|module| {
        let active = module.versions.iter().find(|version| version.version == module.active_version);
        let worlds = active.map(|version| worlds_text(&version.worlds)).unwrap_or_default();
        let trial = match module.trial.as_ref().map(|trial| trial.state) {
            Some(TrialState::Running) => " (on trial)",
            Some(TrialState::RolledBack) => " (rolled back)",
            Some(TrialState::Passed) | None => "",
        };
        let version = format!("{}{trial}", module.active_version);
        let versions = module.versions.len().to_string();
        [module.name.clone(), worlds, version, versions, module.used_by.len().to_string()]
    });
    Ok(printer.list(modules, table(["MODULE", "WORLDS", "ACTIVE", "VERSIONS", "USERS"], rows))?)
}

fn worlds_text(worlds: &[WorldWord]) -> String {
    worlds.iter().map(|world| world.as_str()).collect::<Vec<_>>().join(", ")
}

async fn describe(name: &str, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let module = client.module(name).await?;
    // A version that cannot be loaded has no statistics.
    let stats = client.module_stats(name, None).await.ok();
    Ok(printer.result(&json!({ "module": module, "stats": stats }), text(&module, stats.as_ref()))?)
}

fn text(module: &Module, stats: Option<&ModuleStats>) -> String {
    let rows = module.versions.iter().map(|version| {
        let active = if version.version == module.active_version { " (active)" } else { "" };
        [
            format!("{}{active}", version.version),
            worlds_text(&version.worlds),
            version.size_bytes.to_string(),
            time_text(version.created_at),
            version.digest.clone(),
        ]
    });
    let table = table(["VERSION", "WORLDS", "BYTES", "UPLOADED", "DIGEST"], rows);
    let mut text = format!("{table}\n\nused by: {}{}{}", users_text(module), trial_line(module), limits_line(module));
    let active = module.versions.iter().find(|version| version.version == module.active_version);
    if let Some(interpreter) = active.and_then(|version| version.interpreter.as_ref()) {
        text.push_str(&format!("\nthe active version is a script, with the interpreter {interpreter}"));
    }
    text.extend(module.warnings.iter().map(|warning| format!("\nwarning: {warning}")));
    if let Some(stats) = stats {
        text.push_str(&format!(
            "\nversion {}: {}, {}, {} ms CPU time, 99% of calls within {} us, at most {} bytes of memory, {}, {}, {}, \
             {}, {} to built-in code",
            stats.version,
            counted(stats.calls, "call"),
            counted(stats.records, "record"),
            stats.cpu_us / 1_000,
            stats.call_p99_us,
            stats.memory_peak_bytes,
            counted(stats.traps, "trap"),
            counted(stats.deadlines, "time-out"),
            counted(stats.refused_answers, "invalid result"),
            counted(stats.errors, "error"),
            counted(stats.fallbacks, "fallback")
        ));
        for (name, count) in &stats.counters {
            text.push_str(&format!("\n  {}: {count}", one_line(name.as_bytes())));
        }
    }
    text
}

async fn logs(command: Logs, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    // The version whose log is printed, its next line, and how many of its lines the broker has deleted.
    let mut version = 0;
    let mut next = 0;
    let mut dropped = 0;
    let mut ticks = interval(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let mut page = client.module_logs(&command.name, command.number, next).await?;
        let mut lines = Vec::new();
        // Another version is active, or the broker has restarted.
        if page.version != version || page.next < next {
            if page.version != version && version != 0 {
                // The last lines of the previous version. The broker may have deleted them.
                lines.extend(client.module_logs(&command.name, Some(version), next).await.ok().map(|rest| rest.lines));
            }
            (version, dropped) = (page.version, 0);
            page = client.module_logs(&command.name, Some(version), 0).await?;
        }
        if page.dropped > dropped {
            let missing = counted(page.dropped - dropped, "line");
            note(format!("the log lacks {missing}, because the broker keeps only the newest"));
        }
        (next, dropped) = (page.next, page.dropped);
        lines.push(page.lines);
        for line in lines.iter().flatten() {
            match printer.format() {
                Format::Text => printer.line(log_line(line))?,
                Format::Json | Format::Ndjson => printer.serialized_item(line)?,
            }
        }
        if !command.follow {
            let is_text = printer.format() == Format::Text;
            if is_text && lines.iter().all(Vec::is_empty) {
                note(format!("the log of version {version} of {} is empty", command.name));
            }
            return Ok(if is_text { printer.flush() } else { printer.end_items() }?);
        }
        printer.flush()?;
    }
}

fn log_line(line: &ModuleLogLine) -> String {
    let message = one_line(line.message.as_bytes());
    format!("{} {} v{} {message}", time_text(line.timestamp), line.level.as_str().to_uppercase(), line.version)
}

fn run_new(new: New, printer: &mut Printer) -> anyhow::Result<()> {
    let New { name, world, lang, dir } = new;
    let dir = dir.unwrap_or_else(|| PathBuf::from(name.as_str()));
    let files = write_project(&dir, name.as_str(), world, lang)?;
    let commands = [vec![format!("cd {}", quoted(&dir))], lang.commands(name.as_str(), world)].concat();
    let next = match world {
        World::Stateful => "To build, test, upload and run the module",
        _ => "To build, test and upload the module",
    };
    let text = format!("created {} files in {}\n\n{next}:\n\n{}", files.len(), dir.display(), commands.join("\n"));
    let result = json!({
        "dir": dir,
        "files": files,
        "install": lang.install_command(),
        "build": lang.build_command(world),
        "test": lang.test_command(world),
        "wasm": dir.join(lang.wasm()),
        "commands": commands,
    });
    Ok(printer.result(&result, text)?)
}

/// A path for a shell, in quotes if it needs them.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char)) && !text.starts_with('-');
    if is_plain { text } else { format!("-- '{}'", text.replace('\'', r"'\''")) }
}

fn module_name(text: &str) -> Result<ModuleName, NameError> {
    ModuleName::new(text)
}

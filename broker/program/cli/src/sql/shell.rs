//! The shell: reads statements from a terminal, with a history. An error or Ctrl-C ends only the text that runs.

use std::env;
use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use levada_sql::syntax::is_complete;
use rustyline::completion::Completer;
use rustyline::config::{Behavior, Config};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Editor, Helper};
use tokio::signal::unix::{SignalKind, signal};

use super::runner::Runner;
use crate::confirmation::CANCELLED;
use crate::failure;
use crate::output::note;

const PROMPT: &str = "levada> ";
const HISTORY_ENTRIES_MAX: usize = 1_000;
const HELP: &str =
    "A statement can have several lines, and ends with `;`. Ctrl-C ends a query, and Ctrl-D or `exit` the shell.
The arrow keys and Ctrl-R find earlier statements. One that begins with a space is not kept.
  SHOW TOPICS;                                also STREAMS, TABLES, QUERIES and FUNCTIONS
  DESCRIBE name;                              the columns of a topic, a stream or a table
  SELECT * FROM name LIMIT 5;                 reads what is stored
  SELECT * FROM name EMIT CHANGES;            continues with new records
  SET 'auto.offset.reset' = 'earliest';       later push queries of this shell begin at the first record";

/// What the shell understands itself, without a `;`.
#[derive(Clone, Copy)]
enum Word {
    Help,
    Exit,
    /// A command of another shell, such as `\dt`.
    Backslash,
}

/// Lets Enter begin a new line until the statement has its end.
struct Statements;

pub(super) async fn run(mut runner: Runner) -> anyhow::Result<ExitCode> {
    runner.client().login_info().await?;
    note(format!("SQL at {}. End a statement with `;`. `help` says more.", runner.client().url()));
    // Results may go to a file, and the prompt must not.
    let behavior = if io::stdout().is_terminal() { Behavior::Stdio } else { Behavior::PreferTerm };
    let config =
        Config::builder().behavior(behavior).history_ignore_space(true).max_history_size(HISTORY_ENTRIES_MAX)?;
    let mut editor = Editor::with_config(config.build())?;
    editor.set_helper(Some(Statements));
    let mut history = history_file();
    use_history(&mut history, |path| if path.exists() { editor.load_history(path) } else { Ok(()) });
    loop {
        // This blocks only the main thread, which has nothing else to do.
        let text = match editor.readline(PROMPT) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(ExitCode::SUCCESS),
            Err(error) => return Err(error.into()),
        };
        match Word::parse(&text) {
            Some(Word::Exit) => return Ok(ExitCode::SUCCESS),
            Some(Word::Help) => HELP.lines().for_each(note),
            Some(Word::Backslash) => {
                note("no such command: write `SHOW TOPICS;` or `DESCRIBE name;`. `help` says more")
            }
            None => {
                // A new listener, so that no earlier Ctrl-C ends this text.
                let mut interrupt = signal(SignalKind::interrupt())?;
                editor.add_history_entry(text.as_str())?;
                use_history(&mut history, |path| save(&mut editor, path));
                let confirmed = tokio::select! {
                    confirmed = runner.confirm(&text) => confirmed,
                    _ = interrupt.recv() => Err(anyhow!(CANCELLED)),
                };
                if let Err(error) = confirmed {
                    _ = failure::report(&error);
                    continue;
                }
                if let Err(error) = runner.run(&text, async { _ = interrupt.recv().await }).await {
                    _ = failure::report(&error);
                }
            }
        }
    }
}

/// The place that the XDG Base Directory Specification has for a history.
fn history_file() -> Option<PathBuf> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(state.or_else(|| Some(env::home_dir()?.join(".local/state")))?.join("levada/sql-history"))
}

/// Runs `work` on the history file. After an error, the shell continues without the file.
fn use_history(file: &mut Option<PathBuf>, work: impl FnOnce(&Path) -> rustyline::Result<()>) {
    if let Some(path) = file
        && let Err(error) = work(path)
    {
        note(format!("warning: the history is not kept in {}: {error}", path.display()));
        *file = None;
    }
}

/// Saves the history in a file that only the user can read.
fn save(editor: &mut Editor<Statements, FileHistory>, path: &Path) -> rustyline::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    editor.append_history(path)
}

impl Word {
    fn parse(text: &str) -> Option<Self> {
        match text.trim().trim_end_matches(';').to_ascii_lowercase().as_str() {
            "help" | "?" | "\\?" => Some(Self::Help),
            "exit" | "quit" | "\\q" => Some(Self::Exit),
            other => other.starts_with('\\').then_some(Self::Backslash),
        }
    }
}

impl Validator for Statements {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let has_end = is_complete(context.input()) || Word::parse(context.input()).is_some();
        Ok(if has_end { ValidationResult::Valid(None) } else { ValidationResult::Incomplete })
    }
}

impl Completer for Statements {
    type Candidate = String;
}

impl Hinter for Statements {
    type Hint = String;
}

impl Highlighter for Statements {}

impl Helper for Statements {}

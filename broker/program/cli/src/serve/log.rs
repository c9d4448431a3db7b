//! The broker's log: one line on standard error for each event, also for a panic. Not here: the queue of the lines
//! (`output`).

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal as _};
use std::panic::{self, PanicHookInfo};
use std::{fmt, process, thread};

use levada_model::Vital;
use levada_node::OptionError;
use levada_sql::syntax::closest;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::config::LogFormat;
use crate::failure::Usage;
use crate::output::{note, one_line, safe_json, stderr};

/// The target of panics, which are logged at every level.
const PANIC: &str = "levada::panic";

const LEVELS: &str =
    "expected error, warn, info, debug, trace or off, or levels per module such as warn,levada_http=debug";
/// The lock file, which names all crates of the binary. A log target is such a crate, or a module in one.
const LOCK_FILE: &str = include_str!("../../../../../Cargo.lock");
/// The Raft library. It logs an error for each missed heartbeat, so it is off unless the filter names it.
const RAFT: &str = "openraft";
/// The targets below `levada`: the log of requests, and the modules of the program.
const OWN_TARGETS: [&str; 5] = ["levada::access", "levada::demo", "levada::output", PANIC, "levada::serve"];

/// A checked value of `--log-level`.
pub(super) struct LogFilter(EnvFilter);

/// The running log. Dropping it waits a short time for the last lines.
pub(super) struct Log;

/// The fields of an event as text. A field may quote a record, so no field can begin a line.
struct OneLineFields;

/// Takes each event as a whole, and never fails or waits.
struct EventWriter(LogFormat);

impl LogFilter {
    /// The library reads each unknown word as the name of a module, and then logs nothing else.
    pub(super) fn new(text: &str) -> Result<Self, Usage> {
        let invalid = |rule: String| Usage(OptionError::new("--log-level", text, rule).to_string());
        let directives = text.trim_end_matches(',').split(',').map(|directive| read_directive(directive.trim()));
        let directives = directives.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
        let directives: Vec<_> = directives
            .into_iter()
            .map(|(target, level)| if target.is_empty() { level.to_owned() } else { format!("{target}={level}") })
            .collect();
        // A later directive replaces an earlier one.
        let filter = EnvFilter::try_new(format!("{RAFT}=off,{},{PANIC}=error", directives.join(",")));
        filter.map(Self).map_err(|_| invalid(LEVELS.to_owned()))
    }
}

impl Log {
    /// Starts the log. From then on, a panic of a [`Vital`] task ends the process.
    pub(super) fn start(LogFilter(filter): LogFilter, format: LogFormat) -> anyhow::Result<Self> {
        stderr::start_queue()?;
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(move || EventWriter(format));
        match format {
            LogFormat::Text => log.with_ansi(io::stderr().is_terminal()).fmt_fields(OneLineFields).init(),
            LogFormat::Json => log.json().init(),
        }
        panic::set_hook(Box::new(log_panic));
        Vital::on_panic(stop_after_panic);
        Ok(Self)
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        stderr::flush();
    }
}

impl<'writer> FormatFields<'writer> for OneLineFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&one_line(text.as_bytes()))
    }
}

impl io::Write for EventWriter {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        stderr::write(match self.0 {
            LogFormat::Text => event.to_vec(),
            LogFormat::Json => safe_json(&String::from_utf8_lossy(event)).into_bytes(),
        });
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the target and the level of `TARGET=LEVEL`. A level alone has an empty target. One of the broker's own
/// targets alone logs everything.
fn read_directive(directive: &str) -> Result<(&str, &str), String> {
    match directive.split_once('=') {
        None if is_level(directive) => Ok(("", directive)),
        None if directive.starts_with("levada") && check_target(directive).is_ok() => Ok((directive, "trace")),
        Some((target, level)) if is_level(level) => check_target(target).map(|()| (target, level)),
        _ => Err(LEVELS.to_owned()),
    }
}

fn is_level(text: &str) -> bool {
    !text.is_empty() && text.parse::<LevelFilter>().is_ok()
}

fn check_target(target: &str) -> Result<(), String> {
    let crates = LOCK_FILE.lines().filter_map(|line| line.strip_circumfix("name = \"", '"'));
    let crates: Vec<_> =
        crates.map(|name| if name == "levada-cli" { "levada" } else { name }.replace('-', "_")).collect();
    let known =
        if target.starts_with("levada::") { OWN_TARGETS.to_vec() } else { crates.iter().map(String::as_str).collect() };
    if known.iter().any(|name| is_within(target, name)) {
        return Ok(());
    }
    let similar = closest(target, &known).unwrap_or("levada_http");
    Err(format!("there is no module {target}; expected one such as {similar}"))
}

/// Whether the path is that of the module, or of a module in it.
fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Some(Backtrace::capture()).filter(|backtrace| backtrace.status() == BacktraceStatus::Captured);
    tracing::error!(
        target: PANIC,
        thread = thread::current().name(),
        location = panic.location().map(tracing::field::display),
        reason = panic.payload_as_str(),
        backtrace = backtrace.map(tracing::field::display),
        "a thread panicked; this is a bug of the broker"
    );
}

/// A shutdown could need the task that has ended. An end without one loses no acknowledged record.
fn stop_after_panic() {
    note("error: the broker stops, because a task that it needs has panicked; start it again, and report this bug");
    process::exit(1);
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::process::Command;

    use super::*;

    /// The test starts itself with this variable, because it ends its process.
    const IS_CHILD: &str = "LEVADA_TEST_CHILD";

    #[test]
    fn a_filter_has_only_known_levels_and_targets() {
        for text in [
            "WARN",
            "off",
            "warn, levada_kafka::login=debug,",
            "levada::access=off,info",
            "info,hyper=warn,openraft=info",
            "levada_kafka",
            "levada=5",
        ] {
            assert!(LogFilter::new(text).is_ok(), "{text}");
        }
        for (texts, words) in [
            (
                &["", ",", "warning", "verbose", "tracing", "warn.", "warn debug", "levada=", "levada=loud"][..],
                "error, warn, info",
            ),
            (&["warn,levada_htp=debug", "levada-http=info", "nothing_here=info", "=info"], "such as levada_http"),
            (&["info,levada::acess=off"], "no module levada::acess; expected one such as levada::access"),
        ] {
            for text in texts {
                let error = LogFilter::new(text).err().expect(text).0;
                assert!(error.contains(words) && error.contains("--log-level"), "{error}");
            }
        }
    }

    #[tokio::test]
    async fn each_panic_is_logged_and_only_that_of_a_vital_task_ends_the_process() {
        if env::var_os(IS_CHILD).is_some() {
            let _log = Log::start(LogFilter::new("off").expect("a level"), LogFormat::Text).expect("it starts");
            drop(tokio::spawn(async { panic!("first\nbug") }).await);
            let vital = tokio::spawn(async {
                let _vital = Vital;
                panic!("second bug");
            });
            return drop(vital.await);
        }
        let name = thread::current().name().expect("a test's thread has its name").to_owned();
        let mut child = Command::new(env::current_exe().expect("the test's file"));
        let output = child.args(["--exact", &name]).env(IS_CHILD, "1").output().expect("it runs");
        let log = String::from_utf8(output.stderr).expect("it is text");
        assert_eq!(output.status.code(), Some(1), "{log}");
        let [first, second, last] = log.lines().collect::<Vec<_>>()[..] else { panic!("{log}") };
        assert!(first.contains("ERROR") && first.contains("first\\nbug") && first.contains(file!()), "{log}");
        assert!(second.contains("second bug") && last.starts_with("error: the broker stops"), "{log}");
    }
}

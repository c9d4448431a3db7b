//! The broker's log: one line on standard error for each event, also for a panic. Not here: the queue of the lines (`output`).

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal as _};
use std::panic::{self, PanicHookInfo};
use std::{fmt, process, thread};

use levada_model::Vital;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::config::LogFormat;
use crate::failure::Usage;
use crate::output::{note, one_line, safe_json, stderr};

/// The target of panics, which are logged at every level.
const PANIC: &str = "levada::panic";

/// The running log. Dropping it waits a short time for the last lines.
pub(super) struct Log;

/// The fields of an event as text. A field may quote a record, so no field can begin a line.
struct OneLineFields;

/// Takes each event as a whole, and never fails or waits.
struct EventWriter(LogFormat);

impl Log {
    /// Starts the log. From then on, a panic of a [`Vital`] task ends the process.
    pub(super) fn start(level: &str, format: LogFormat) -> anyhow::Result<Self> {
        // The Raft library logs an error for each missed heartbeat. A later directive replaces this one.
        let filter = EnvFilter::try_new(format!("openraft=off,{level},{PANIC}=error"))
            .map_err(|error| Usage(format!("invalid value {level:?} for --log-level: {error}")))?;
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

    #[tokio::test]
    async fn each_panic_is_logged_and_only_that_of_a_vital_task_ends_the_process() {
        if env::var_os(IS_CHILD).is_some() {
            let _log = Log::start("off", LogFormat::Text).expect("it starts");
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

//! The broker in the surroundings that systems give it: logs that fail or block, limits, upgrades, closed terminals.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use levada_client::NewRecord;
use levada_examples::example;
use levada_harness::{Wait, patiently};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::program::{PATIENCE, ReservedPort, Running, Server, http_client, program, run, terminal, write_file};

/// The program, started by a shell after a command.
fn after(prelude: &str, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{prelude} && exec \"$0\" \"$@\"")]).arg(program);
    command
}

/// The program, started by a launcher that resets SIGHUP, which the tests themselves may ignore. No POSIX tool can do
/// that, so the launcher is compiled into `dir`.
fn with_default_sighup(dir: &Path) -> Command {
    const SOURCE: &str = "#include <signal.h>
        #include <unistd.h>
        int main(int count, char **words) {
            signal(SIGHUP, SIG_DFL);
            return execv(words[1], words + 1);
        }";
    let launcher = dir.join("default-sighup");
    run(Command::new("cc").args(["-xc", "-", "-o"]).arg(&launcher), SOURCE.as_bytes()).ok();
    let mut command = Command::new(launcher);
    command.arg(program().get_program());
    command
}

fn logging_to(log: impl Into<Stdio>, dir: &Path, flags: &[&str]) -> Server {
    let mut command = program();
    command.args(["serve", "--output=json", "--listen=127.0.0.1:0", "--data-dir"]).arg(dir).args(flags).stderr(log);
    Server::when_ready(Running::start(&mut command), dir)
}

/// Nothing reads it.
fn closed_pipe() -> io::PipeWriter {
    io::pipe().expect("a pipe").1
}

fn stops_cleanly(server: Server, signal: Signal) {
    let marker = server.dir.join("clean-shutdown");
    server.running.signal(signal);
    let (status, _dir) = server.ended();
    assert!(status.success() && marker.exists(), "{status}");
}

/// Uploads a module, and runs it as a validator.
fn runs_a_module(server: &Server) {
    let wasm = server.dir.join("upload.wasm");
    write_file(&wasm, example("strong-quakes").expect("an example").wasm);
    server.levada(&["module", "push", "strong", wasm.to_str().expect("text")]).ok();
    let config = ["--config", "validator=module:strong", "--config", "validator.config={\"at_least\":5}"];
    server.levada(&[&["topic", "create", "t"][..], &config].concat()).ok();
    server.pipe(&["produce", "t"], "{\"magnitude\":6}\n").ok();
}

#[test]
fn a_broker_whose_log_cannot_be_written_starts_works_and_stops() {
    let dir = TempDir::new().expect("a temporary directory");
    let server = logging_to(closed_pipe(), dir.path(), &[]);
    server.levada(&["topic", "create", "t"]).ok();
    server.store("t", &[NewRecord::text("a")]);
    stops_cleanly(server, Signal::TERM);
}

#[tokio::test]
async fn a_log_that_is_not_read_delays_neither_requests_nor_the_shutdown() {
    let dir = TempDir::new().expect("a temporary directory");
    let (_reader, writer) = io::pipe().expect("a pipe");
    let server = logging_to(writer, dir.path(), &["--log-level=debug"]);
    // Each request is logged with its path. Together they are much more than a pipe holds.
    let client = http_client();
    let url = format!("{}/v1/{}", server.url, "x".repeat(4_000));
    for _ in 0..100 {
        let response = client.get(&url).timeout(PATIENCE).send().await;
        assert_eq!(response.expect("a response").status(), 404);
    }
    drop(client);
    stops_cleanly(server, Signal::TERM);
}

#[tokio::test]
async fn a_broker_that_cannot_print_its_address_says_so_and_continues() {
    let dir = TempDir::new().expect("a temporary directory");
    let port = ReservedPort::new();
    let log = dir.path().join("log.txt");
    let mut command = program();
    command.args(["serve", &format!("--listen={}", port.address()), "--data-dir"]).arg(dir.path());
    command.stdout(closed_pipe()).stderr(File::create_new(&log).expect("a log"));
    let mut child = command.spawn().expect("it starts");
    let wait = Wait::patient();
    while !fs::read_to_string(&log).expect("the log").contains("was not printed") {
        assert_eq!(child.try_wait().expect("its status"), None);
        wait.pause("the log has the warning").await;
    }
    let ready = http_client().get(format!("http://{}/readyz", port.address())).send().await;
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert!(ready.expect("a response").status().is_success());
}

#[test]
fn a_command_that_cannot_print_its_error_keeps_its_exit_code() {
    let status = program().args(["topic", "list", "--ca-file", "missing"]).stderr(closed_pipe()).status();
    assert_eq!(status.expect("it runs").code(), Some(1));
}

#[tokio::test]
async fn a_reason_that_quotes_a_record_stays_in_its_line_of_the_log_and_of_the_terminal() {
    let dir = TempDir::new().expect("a temporary directory");
    let [log, wasm, processor] = ["log.txt", "upload.wasm", "p.json"].map(|name| dir.path().join(name));
    let server = logging_to(File::create_new(&log).expect("a log"), dir.path(), &[]);
    write_file(&wasm, example("schema-validator").expect("an example").wasm);
    server.levada(&["module", "push", "schema", wasm.to_str().expect("text")]).ok();
    let schema = r#"validator.config={"schema":{"type":"object","additionalProperties":false}}"#;
    server.levada(&["topic", "create", "out", "--config", "validator=module:schema", "--config", schema]).ok();
    server.levada(&["topic", "create", "in"]).ok();
    write_file(&processor, r#"{"sources":[{"topic":"in"}],"sink":{"topic":"out"},"on_error":{"then":"pause"}}"#);
    server.levada(&["processor", "put", "p", processor.to_str().expect("text")]).ok();
    let record = r#"{"a\u001b[2J\nFORGED":1}"#;
    server.pipe(&["produce", "in"], record).ok();
    let noted = server.pipe(&["produce", "out"], record).failed(1);
    patiently("the processor has stopped", async || fs::read_to_string(&log).expect("the log").contains("FORGED"))
        .await;
    for text in [noted, fs::read_to_string(log).expect("the log")] {
        assert!(text.contains("\\nFORGED") && !text.contains("\nFORGED") && !text.contains('\x1b'), "{text}");
    }
}

#[test]
fn json_on_a_terminal_has_no_control_characters() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t"]).ok();
    server.pipe(&["produce", "t"], "\"a\u{9b}b\"\n").ok();
    let consume = ["consume", "t", "--output", "ndjson"];
    assert!(server.levada(&consume).ok().contains("a\u{9b}b"));
    let (mut screen, terminal) = terminal();
    let mut shown = Vec::new();
    let mut child = server.command(&consume).stdout(terminal).spawn().expect("it starts");
    // A closed terminal returns an error (EIO).
    drop(screen.read_to_end(&mut shown));
    assert!(child.wait().expect("it ends").success());
    assert!(String::from_utf8_lossy(&shown).contains("a\\u009bb"), "{shown:?}");
}

#[test]
fn sighup_shuts_the_broker_down_unless_it_was_started_to_ignore_it() {
    let dir = TempDir::new().expect("a temporary directory");
    let tools = TempDir::new().expect("a temporary directory");
    stops_cleanly(Server::by(&mut with_default_sighup(tools.path()), dir.path(), 0, &[]), Signal::HUP);

    let server = Server::by(&mut after("trap '' HUP", program().get_program()), dir.path(), 0, &[]);
    server.running.signal(Signal::HUP);
    server.levada(&["topic", "create", "t"]).ok();
    stops_cleanly(server, Signal::TERM);
}

#[test]
fn modules_run_under_a_limit_of_addresses() {
    let dir = TempDir::new().expect("a temporary directory");
    // 64 GiB in KiB.
    runs_a_module(&Server::by(&mut after("ulimit -v 67108864", program().get_program()), dir.path(), 0, &[]));
}

#[test]
fn modules_are_compiled_after_the_file_of_the_program_was_replaced() {
    // A link needs the program's file system.
    let dir = TempDir::new_in(Path::new(program().get_program()).parent().expect("its folder")).expect("a directory");
    let installed = dir.path().join("levada");
    fs::hard_link(program().get_program(), &installed).expect("a link");
    let server = Server::by(&mut Command::new(&installed), &dir.path().join("data"), 0, &[]);
    fs::remove_file(&installed).expect("removed");
    write_file(&installed, "another program");
    runs_a_module(&server);
}

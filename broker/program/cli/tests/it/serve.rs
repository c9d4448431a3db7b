//! `levada serve`: its output, errors and log. Not here: its options (`config.rs`), and their effects (tests of the
//! server).

mod surroundings;

use std::process::{Command, Stdio};

use levada_client::NewRecord;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::program::{Running, Server, program, run};

#[test]
fn the_ready_line_names_the_real_port() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut command = program();
    command.args(["serve", "--listen", "127.0.0.1:0", "--data-dir"]).arg(dir.path()).stderr(Stdio::null());
    let mut server = Running::start(&mut command);
    let line = server.line();
    let url = line.split(" at ").nth(1).expect("it prints the address").to_owned();
    assert!(
        line.starts_with("levada serves ") && url.starts_with("http://127.0.0.1:") && !url.ends_with(":0"),
        "{line}"
    );
    assert_eq!(run(program().args(["topic", "list", "--url", &url]), b"").ok(), "no topics\n");
    server.signal(Signal::TERM);
    assert!(server.wait().success());
    assert_eq!(server.rest(), Vec::<String>::new());
}

#[test]
fn a_directory_or_port_in_use_is_an_error() {
    let server = Server::new(&[]);
    let error = failed_start("127.0.0.1:0", &server.dir);
    assert!(error.contains("in use by another broker"), "{error}");
    let other = TempDir::new().expect("a temporary directory");
    let error = failed_start(&format!("127.0.0.1:{}", server.port()), other.path());
    let port = server.port();
    let next = server.port() + 1;
    let expected = format!("port {port} is already in use; choose another one, e.g. --listen 127.0.0.1:{next}");
    assert_eq!(error, format!("error: {expected}\n"));
    // No computer has this address, which is reserved for documentation.
    let serve = ["serve", "--auth=off", "--listen", "192.0.2.1:0", "--data-dir"];
    let error = run(program().args(serve).arg(other.path()), b"").failed(1);
    assert!(error.starts_with("error: cannot listen on 192.0.2.1:0: ") && error.contains("--listen"), "{error}");
    assert_eq!(error.matches("os error").count(), 1, "{error}");
}

fn failed_start(listen: &str, dir: &std::path::Path) -> String {
    run(program().args(["serve", "--listen", listen, "--data-dir"]).arg(dir), b"").failed(1)
}

#[test]
fn a_second_broker_is_rejected_even_without_the_lock_file() {
    let server = Server::new(&[]);
    std::fs::remove_file(server.dir.join("levada.lock")).expect("it is there");
    let error = run(program().args(["serve", "--listen", "127.0.0.1:0", "--data-dir"]).arg(&server.dir), b"").failed(1);
    assert!(error.contains("in use by another broker"), "{error}");
}

#[test]
fn a_file_size_limit_makes_segments_smaller() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut command = Command::new("sh");
    // Blocks of 512 or 1024 bytes.
    command.args(["-c", "ulimit -f 16384 && exec \"$0\" \"$@\""]).arg(program().get_program());
    let server = Server::by(&mut command, dir.path(), 0, &[]);
    server.levada(&["topic", "create", "t"]).ok();
    let record = NewRecord::text("x".repeat(900_000));
    (0..20).for_each(|_| server.store("t", std::slice::from_ref(&record)));
    let (status, _) = server.terminate();
    assert!(status.success());
    let verified = run(program().args(["log", "verify"]).arg(dir.path()), b"").ok();
    assert!(verified.contains(" 20 records"), "{verified}");
}

#[test]
fn auth_off_on_a_network_address_prints_a_warning() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut serve = program();
    serve.args(["serve", "--log-level", "off", "--listen", "0.0.0.0:0", "--data-dir"]).arg(dir.path());
    let mut child = serve.arg("--auth=off").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut warning = String::new();
    let err = child.stderr.take().expect("it is piped");
    std::io::BufRead::read_line(&mut std::io::BufReader::new(err), &mut warning).expect("it warns");
    rustix::process::kill_process(rustix::process::Pid::from_child(&child), Signal::TERM).expect("it is our child");
    assert!(child.wait().expect("it ends").success());
    assert!(warning.contains("may read, write and delete all data"), "{warning}");
}

#[test]
fn log_lines_have_the_configured_format_and_level() {
    let log = |flags: &[&str]| {
        let dir = TempDir::new().expect("a temporary directory");
        let mut command = program();
        command.args(["serve", "--listen", "127.0.0.1:0", "--data-dir"]).arg(dir.path()).args(flags);
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut ready = String::new();
        let out = child.stdout.as_mut().expect("it is piped");
        std::io::BufRead::read_line(&mut std::io::BufReader::new(out), &mut ready).expect("it is ready");
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, Signal::INT).expect("it is our child");
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success());
        String::from_utf8(output.stderr).expect("it is text")
    };
    let text = log(&[]);
    assert!(text.contains(" INFO ") && text.contains("shut down"), "{text}");
    let json = log(&["--log-format", "json"]);
    assert!(!json.is_empty());
    for line in json.lines() {
        let line: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
        assert_eq!(line["level"], "INFO");
    }
    assert_eq!(log(&["--log-level", "error"]), "");
    assert!(log(&["--log-level", "error,levada=info"]).contains("shut down"));
}

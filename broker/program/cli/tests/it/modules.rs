//! `levada module` and `levada processor` with the examples in Rust.

mod rules;
mod script_instances;
mod scripts;
mod with_processor;

use std::collections::BTreeSet;
use std::path::PathBuf;

use levada_examples::example;
use levada_fixtures::CASES;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::compiled::share_module;
use crate::confirmations::answer;
use crate::program::{Printed, Server, http_client, levada, program, run, slowly, write_file};

const QUAKES: &str =
    "{\"id\":\"a\",\"magnitude\":5.5}\n{\"id\":\"b\",\"magnitude\":1.0}\n{\"id\":\"c\",\"magnitude\":6}\n";

/// A directory with the `.wasm` file of an example.
fn file_of(name: &str) -> (TempDir, PathBuf) {
    let dir = TempDir::new().expect("a temporary directory");
    let path = dir.path().join("module.wasm");
    write_file(&path, example(name).expect("an example").wasm);
    (dir, path)
}

/// Runs `levada module push` with a file that several tests upload. They share its compilation.
fn push_shared(server: &Server, name: &str, wasm: &std::path::Path, flags: &[&str]) -> Printed {
    share_module(&server.dir, &std::fs::read(wasm).expect("it is there"));
    server.levada(&[&["module", "push", name, text(wasm)], flags].concat())
}

fn text(path: &std::path::Path) -> &str {
    path.to_str().expect("text")
}

#[test]
fn a_module_is_uploaded_used_and_deleted() {
    let server = Server::new(&[]);
    assert_eq!(server.levada(&["module", "list"]).ok(), "no modules\n");
    let (_dir, wasm) = file_of("strong-quakes");
    let pushed = push_shared(&server, "strong", &wasm, &[]).ok();
    assert_eq!(pushed, "uploaded version 1 of strong (active)\n");
    let again = server.levada(&["module", "push", "strong", text(&wasm), "--activate"]).ok();
    assert_eq!(again, "already uploaded: version 1 of strong (active)\n");
    assert!(server.levada(&["module", "list"]).ok().contains("strong  transform  1       1         0"));

    server.levada(&["topic", "create", "quakes"]).ok();
    server.pipe(&["produce", "quakes", "--key-pointer", "/id"], QUAKES).ok();
    let path = "v1/topics/quakes/records?filter=module:strong&filter_config=%7B%22at_least%22:5%7D";
    let read: Value = get(&server, path);
    let ids: Vec<_> = read["records"].as_array().expect("records").iter().map(|record| record["key"].clone()).collect();
    assert_eq!(ids, ["a", "c"]);

    server.levada(&["topic", "alter", "quakes", "--config", "validator=module:strong"]).failed(1);
    let config = ["topic", "alter", "quakes", "--config", "validator=module:strong", "--config"];
    server.levada(&[&config[..], &["validator.config={\"at_least\":5}"]].concat()).ok();
    let described = server.levada(&["module", "describe", "strong"]).ok();
    assert!(described.contains("used by: validator of quakes") && described.contains("calls"), "{described}");
    let activated = server.levada(&["module", "activate", "strong", "1"]);
    assert!(activated.err.starts_with("strong is used by: validator of quakes;"), "{activated:?}");
    let refused = server.levada(&["module", "delete", "strong"]).failed(1);
    assert!(refused.contains("validator of quakes"), "{refused}");
    server.levada(&["topic", "alter", "quakes", "--reset", "validator", "--reset", "validator.config"]).ok();
    server.levada(&["module", "logs", "strong"]).ok();
    let (_other, redact) = file_of("redact-fields");
    let pushed = server.levada(&["module", "push", "strong", text(&redact)]).ok();
    assert_eq!(pushed, "uploaded version 2 of strong\n");
    server.levada(&["module", "activate", "strong", "2"]).ok();
    assert_eq!(server.levada(&["module", "activate", "strong", "1"]).ok(), "version 1 of strong is active\n");
    assert!(answer(&server, &["module", "delete", "strong"], "n\n").failed(1).contains("Delete module strong with"));
    assert_eq!(server.levada(&["module", "delete", "strong"]).ok(), "deleted module strong\n");
}

#[test]
fn a_version_that_never_returns_fails_its_trial_and_no_record_is_refused() {
    let server = Server::new(&[]);
    let dir = TempDir::new().expect("a temporary directory");
    let first = dir.path().join("first.wasm");
    let second = dir.path().join("second.wasm");
    write_file(&first, CASES);
    write_file(&second, levada_fixtures::ENDLESS);
    let pushed = push_shared(&server, "m", &first, &["--trial", "10m"]);
    assert!(pushed.err.contains("no trial begins: version 1 of m is its first one"), "{pushed:?}");
    assert_eq!(pushed.ok(), "uploaded version 1 of m (active)\n");
    server.levada(&["topic", "create", "t", "--config", "validator=module:m"]).ok();
    let pushed = server.levada(&["module", "push", "m", text(&second), "--activate", "--trial", "10m"]).ok();
    assert!(pushed.starts_with("uploaded version 2 of m (active)\ntrial of version 2: running until "), "{pushed}");
    assert!(server.levada(&["module", "activate", "m", "2", "--trial", "25h"]).failed(2).contains("at most a day"));
    let longer = server.levada(&["module", "activate", "m", "2", "--trial", "1d"]).ok();
    assert!(longer.ends_with("version 1 repeats the calls that fail\n"), "{longer}");

    server.pipe(&["produce", "t"], QUAKES).ok();
    levada_harness::Wait::patient()
        .block_until("it is rolled back", || server.levada(&["module", "list"]).ok().contains("1 (rolled back)"));
    let described = server.levada(&["module", "describe", "m"]).ok();
    assert!(described.contains("trial of version 2: rolled back to version 1 at "), "{described}");
    assert!(described.contains(": a call of the validator of t failed: "), "{described}");
}

/// The JSON of a GET request.
fn get(server: &Server, path: &str) -> Value {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let url = format!("{}/{path}", server.url);
    let body = runtime.block_on(async {
        let response = http_client().get(url).send().await.expect("a response");
        response.text().await.expect("a body")
    });
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{error}: {body}"))
}

#[test]
fn a_file_that_is_no_module_is_rejected_with_the_reason() {
    let server = Server::new(&[]);
    let dir = TempDir::new().expect("a temporary directory");
    let path = dir.path().join("module.wasm");
    write_file(&path, b"no wasm");
    let refused = server.levada(&["module", "push", "bad", text(&path)]).failed(1);
    assert!(refused.contains("invalid module") && refused.contains("invalid-module"), "{refused}");
    write_file(&path, b"\0asm\x01\0\0\0");
    let empty = server.levada(&["module", "push", "bad", text(&path)]).failed(1);
    assert!(empty.contains("invalid-module"), "{empty}");
    assert_eq!(server.levada(&["module", "list"]).ok(), "no modules\n");
    let missing = server.levada(&["module", "push", "bad", "/no/such/file"]).failed(1);
    assert!(missing.contains("cannot read /no/such/file"), "{missing}");
}

#[test]
fn a_local_file_is_tested_without_a_broker() {
    let (_dir, wasm) = file_of("strong-quakes");
    let args = ["module", "test", text(&wasm), "--config", "{\"at_least\":5}", "--key-pointer", "/id"];
    let printed = run(program().args(args), QUAKES.as_bytes());
    assert!(printed.err.contains("3 records in, 2 out"), "{printed:?}");
    let out = printed.ok();
    let lines: Vec<_> = out.lines().collect();
    assert_eq!(lines.len(), 2, "{out}");
    assert!(lines[0].starts_with("1: {") && lines[0].contains("\"value\":{\"id\":\"a\",\"magnitude\":5.5}"), "{out}");
    assert!(lines[1].starts_with("3: {"), "{out}");

    let printed = run(program().args(args).args(["--output", "json"]), QUAKES.as_bytes()).json();
    assert_eq!((&printed["inputs"], &printed["verdicts"][1]["verdict"]), (&json!(3), &json!("drop")));
    assert!(printed["instructions"].as_u64().is_some_and(|count| count > 0));

    let same = run(program().args(args).args(["--compare", text(&wasm)]), QUAKES.as_bytes());
    assert!(same.err.contains("the outputs are the same"), "{same:?}");
    let (_other, flatten) = file_of("redact-fields");
    let failed = run(program().args(["module", "test", text(&flatten), "--config", "7"]), QUAKES.as_bytes());
    assert!(failed.err.contains("invalid-module-config"), "{failed:?}");
    let nothing = run(program().args(args), b"").failed(2);
    assert!(nothing.contains("no records"), "{nothing}");
}

#[test]
fn a_dry_run_names_failed_records_and_shows_all_others() {
    let dir = TempDir::new().expect("a temporary directory");
    let wasm = dir.path().join("cases.wasm");
    write_file(&wasm, CASES);
    let args = ["module", "test", text(&wasm), "--format", "text"];
    let out = lines_after_one_failure(run(program().args(args), b"a\nbad\nb\n"));
    assert!(out[0].starts_with("1: {") && out[1].starts_with("3: {"), "{out:?}");
    assert!(out[2].starts_with("2: failed: a bad record (") && out[2].contains("cases.rs:"), "{out:?}");

    let server = Server::new(&[]);
    push_shared(&server, "Cases_1.0", &wasm, &[]).ok();
    server.levada(&["topic", "create", "t"]).ok();
    server.pipe(&["produce", "t", "--format", "text"], "before\na\nbad\nb\n").ok();
    let stored =
        lines_after_one_failure(server.levada(&["module", "dry-run", "Cases_1.0", "--topic", "t", "--from", "tail:3"]));
    assert!(stored[2].starts_with("2: failed (partition 0 offset 2): a bad record ("), "{stored:?}");
    let compare = ["--format", "text", "--compare", "1"];
    let uploaded = server.pipe(&[&["module", "dry-run", "Cases_1.0"], &compare[..]].concat(), "a\nbad\nb\n");
    assert!(uploaded.err.contains("the outputs are the same"), "{uploaded:?}");
    assert_eq!(lines_after_one_failure(uploaded), out);
}

fn lines_after_one_failure(printed: Printed) -> Vec<String> {
    assert!(printed.err.contains("the module failed on 1 of 3 records"), "{printed:?}");
    assert_eq!(printed.code, Some(1), "{printed:?}");
    printed.out.lines().map(str::to_owned).collect::<Vec<_>>()
}

#[test]
fn a_failed_read_is_in_the_log_and_statistics_of_its_filter() {
    let server = Server::new(&[]);
    let dir = TempDir::new().expect("a temporary directory");
    let wasm = dir.path().join("cases.wasm");
    write_file(&wasm, CASES);
    push_shared(&server, "cases", &wasm, &[]).ok();
    server.levada(&["topic", "create", "t"]).ok();
    server.pipe(&["produce", "t", "--format", "text"], "a\nbad\nb\n").ok();
    let problem: Value = get(&server, "v1/topics/t/partitions/0/records?offset=1&filter=module:cases");
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("a bad record")), "{problem}");
    let logged = server.levada(&["module", "logs", "cases"]).ok();
    let lines: Vec<_> = logged.lines().collect();
    assert!(lines.len() == 1 && lines[0].contains("ERROR v1 failed on record t:0:1: a bad record ("), "{logged}");
    let described = server.levada(&["module", "describe", "cases"]).ok();
    assert!(!described.contains(" 0 traps"), "{described}");
}

#[test]
fn an_assignor_is_tested_with_members_and_topics() {
    let (_dir, wasm) = file_of("weighted-assignor");
    let group = "{\"members\":[{\"member_id\":\"m1\",\"instance_id\":\"big\"},{\"member_id\":\"m2\"}],
        \"topics\":[{\"topic\":\"orders\",\"partitions\":4}]}";
    let config = "{\"weights\":{\"big\":3}}";
    let args = ["module", "test", text(&wasm), "--config", config];
    let printed = run(program().args(args), group.as_bytes());
    assert!(printed.err.contains("2 members in, 2 out"), "{printed:?}");
    let out = printed.ok();
    let shares: Vec<_> = out.lines().map(|line| line.matches("orders").count()).collect();
    assert_eq!(shares, [3, 1], "{out}");
    let refused = run(program().args(args), b"{\"n\":1}").failed(2);
    assert!(refused.contains("members") && refused.contains("topics"), "{refused}");
}

#[test]
fn members_join_with_the_config_of_an_assignor() {
    let server = Server::new(&[]);
    let (_dir, wasm) = file_of("weighted-assignor");
    server.levada(&["module", "push", "weighted", text(&wasm)]).ok();
    server.levada(&["topic", "create", "orders", "--partitions", "2"]).ok();
    server.pipe(&["produce", "orders"], "1\n2\n").ok();
    let consume = ["consume", "orders", "--from", "earliest", "--group", "g", "--assignor", "module:weighted"];
    let configured = |config: &'static str| [&consume[..], &["--assignor-config", config]].concat();
    let refused = server.levada(&configured("{\"default_weight\":0}")).failed(1);
    assert!(refused.contains("invalid-module-config"), "{refused}");
    assert_eq!(server.levada(&configured("{\"default_weight\":2}")).ok().lines().count(), 2);
    let described = server.levada(&["group", "describe", "g"]).ok();
    assert!(described.contains("assignor module:weighted with {\"default_weight\":2}"), "{described}");
    server.levada(&["module", "delete", "weighted"]).ok();
}

#[test]
fn a_new_project_prints_its_next_commands() {
    let dir = TempDir::new().expect("a temporary directory");
    let folder = dir.path().join("shout");
    let args = ["module", "new", "shout", "--world", "transform", "--lang", "js", "--dir", text(&folder)];
    let printed = levada(&args).ok();
    let commands: Vec<_> = printed.lines().skip_while(|line| !line.starts_with("cd ")).collect();
    let cd = format!("cd {}", text(&folder));
    assert_eq!(commands, [&*cd, "sh build.sh", "levada module push shout module.wasm --activate"], "{printed}");
    assert!(folder.join("module.js").exists());
    let occupied = levada(&args).failed(1);
    assert!(occupied.contains("not an empty folder"), "{occupied}");
    levada(&["module", "new", "No Name", "--world", "transform"]).failed(2);
    let other = dir.path().join("a folder");
    let named = levada(&["module", "new", "Quake_Alarm.2", "--world", "transform", "--dir", text(&other)]).ok();
    assert!(named.contains("/a folder'\n") && named.contains("push Quake_Alarm.2 "), "as `push` takes it: {named}");
    levada(&["module", "new", "name", "--world", "filter"]).failed(2);
}

#[test]
fn the_demo_uploads_modules_and_a_broker_can_run_without() {
    let server = Server::new(&["--demo", "--demo-pace-ms=1000"]);
    let examples: BTreeSet<_> = levada_examples::examples().iter().map(|example| example.name.to_owned()).collect();
    // The broker compiles each example.
    let count = quick_or_full(2, examples.len());
    slowly().block_until("the broker has the modules", || module_names(&server).len() >= count);
    let uploaded = module_names(&server);
    let (status, dir) = server.terminate();
    assert!(status.success());
    let dir = dir.expect("it is its own");
    let server = Server::on(dir.path(), &["--modules=false"]);
    let kept = module_names(&server);
    assert!(uploaded.is_subset(&kept) && kept.is_subset(&examples), "{uploaded:?} are kept: {kept:?}");
    let (_file, wasm) = file_of("strong-quakes");
    assert!(server.levada(&["module", "push", "x", text(&wasm)]).failed(1).contains("modules-off"));
}

fn module_names(server: &Server) -> BTreeSet<String> {
    let listed = server.levada(&["module", "list", "--output", "json"]).json();
    let names =
        listed.as_array().expect("a list").iter().map(|module| module["name"].as_str().expect("a name").to_owned());
    names.collect()
}

#[test]
fn a_processor_uses_an_example_between_two_topics() {
    let server = Server::new(&[]);
    let (dir, wasm) = file_of("strong-quakes");
    push_shared(&server, "strong-quakes", &wasm, &[]).ok();
    for topic in ["quakes", "strong"] {
        server.levada(&["topic", "create", topic]).ok();
    }
    server.pipe(&["produce", "quakes", "--key-pointer", "/id"], QUAKES).ok();
    let document = dir.path().join("strong.json");
    let steps = json!([
        { "filter": { "json": "/magnitude", "greater": 2 } },
        { "transform": { "module": "strong-quakes", "config": { "at_least": 6 } } }
    ]);
    let wanted = json!({ "sources": [{ "topic": "quakes" }], "steps": steps, "sink": { "topic": "strong" } });
    write_file(&document, wanted.to_string());
    let trial = server.levada(&["processor", "dry-run", text(&document)]);
    assert!(trial.err.contains("3 records in, 1 out, 0 failed"), "{trial:?}");
    let put = server.levada(&["processor", "put", "strong", text(&document)]).ok();
    assert_eq!(put, "created processor strong (version 1)\n");
    let args = ["consume", "strong", "--from", "earliest", "--follow", "--max", "1", "--output", "ndjson"];
    let record: Value = serde_json::from_str(server.levada(&args).ok().trim()).expect("a record");
    assert_eq!(record["key"], "c");
    assert!(server.levada(&["processor", "list"]).ok().contains("strong     running"));
    assert!(server.levada(&["processor", "reset", "strong", "--to", "earliest"]).failed(1).contains("pause"));
    assert!(server.levada(&["processor", "pause", "strong"]).ok().starts_with("strong is paused"));
    assert!(server.levada(&["processor", "reset", "strong", "--to", "earliest", "--dry-run"]).ok().contains("quakes"));
    server.levada(&["processor", "resume", "strong"]).ok();
    assert!(server.levada(&["processor", "describe", "strong"]).ok().starts_with("strong is running"));
    assert_eq!(server.levada(&["processor", "delete", "strong"]).ok(), "deleted processor strong\n");
}

#[test]
fn consume_prints_only_what_its_filter_passes() {
    let server = Server::new(&[]);
    let (_dir, wasm) = file_of("strong-quakes");
    push_shared(&server, "strong", &wasm, &[]).ok();
    server.pipe(&["produce", "quakes", "--key-pointer", "/id"], QUAKES).ok();
    let consume = ["consume", "quakes", "--from", "earliest", "--template", "%k", "--filter", "strong"];
    for more in [&[][..], &["--partition", "0"], &["--follow", "--max", "1"]] {
        let args = [&consume, &["--filter-config", r#"{"at_least":6}"#][..], more].concat();
        assert_eq!(server.levada(&args).ok(), "c\n", "{more:?}");
    }
}

#[test]
fn the_upload_of_a_large_module_says_why_it_takes_long() {
    let server = Server::new(&[]);
    let (dir, wasm) = file_of("strong-quakes");
    assert_eq!(push_shared(&server, "small", &wasm, &[]).err, "");
    // A custom section of 2^21 bytes with an empty name.
    let section = [&[0, 0x80, 0x80, 0x80, 0x01][..], &vec![0; 1 << 21]].concat();
    let large = dir.path().join("large.wasm");
    write_file(&large, [std::fs::read(&wasm).expect("it is there"), section].concat());
    let args = ["module", "test", text(&large), "--config", r#"{"at_least":5}"#];
    for ran in [server.levada(&["module", "push", "large", text(&large)]), run(program().args(args), QUAKES.as_bytes())]
    {
        assert!(ran.code == Some(0) && ran.err.starts_with("compiling the module (2.3 MB)"), "{ran:?}");
    }
}

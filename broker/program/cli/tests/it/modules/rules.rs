//! Rules from a topic, with a real module: `module test --rules`, `processor put --create-topics` and
//! `processor dry-run --rules`.

use levada_fixtures::THRESHOLDS;

use super::*;

const DOCUMENT: &str = r#"{"sources": [{"topic": "orders"}], "sink": {"topic": "large"},
    "steps": [{"transform": {"module": "thresholds", "rules_topic": "limits"}}]}"#;
const ORDERS: &str = "{\"customer\":\"ana\",\"amount\":20}\n{\"customer\":\"ben\",\"amount\":30}\n";

/// A directory with the module and the document.
fn files() -> (TempDir, PathBuf, PathBuf) {
    let dir = TempDir::new().expect("a temporary directory");
    let wasm = dir.path().join("module.wasm");
    let document = dir.path().join("p.json");
    write_file(&wasm, THRESHOLDS);
    write_file(&document, DOCUMENT);
    (dir, wasm, document)
}

#[test]
fn a_module_is_tested_with_rules_that_exceed_a_config() {
    let (dir, wasm, document) = files();
    let path = dir.path().join("rules.json");
    let file = format!("@{}", text(&path));
    let arguments = ["module", "test", text(&wasm), "--processor", text(&document), "--rules", &file];

    write_file(&path, json!({"limits": {"ben": {"above": 10, "note": "n".repeat(100_000)}}}).to_string());
    let out = run(program().args(arguments), ORDERS.as_bytes()).ok();
    assert!(out.contains("ben") && !out.contains("ana"), "{out}");

    write_file(&path, r#"{"limits": {"ben": {}}}"#);
    let err = run(program().args(arguments), ORDERS.as_bytes()).failed(1);
    assert!(err.contains("the rules in limits cannot be used") && err.contains("at /rules/ben"), "{err}");

    write_file(&path, r#"{"limit": {}}"#);
    let err = run(program().args(arguments), ORDERS.as_bytes()).failed(2);
    assert!(err.contains("--rules names the topic limit,"), "{err}");
}

#[test]
fn a_dry_run_shows_the_rows_that_other_rules_would_change() {
    let server = Server::new(&[]);
    let (_dir, wasm, document) = files();
    server.levada(&["module", "push", "thresholds", text(&wasm)]).ok();
    server.levada(&["processor", "put", "large", text(&document), "--create-topics"]).ok();
    server.pipe(&["produce", "limits", "--key", "ana"], r#"{"above":10}"#).ok();
    server.pipe(&["produce", "orders"], ORDERS).ok();
    let first = server.levada(&["consume", "large", "--from", "earliest", "--follow", "--max", "1"]).ok();
    assert!(first.contains("ana"), "{first}");

    let changes = r#"{"limits": {"ana": null, "ben": {"above": 10}}}"#;
    let out = server.levada(&["processor", "dry-run", text(&document), "--rules", changes]).ok();
    let lines: Vec<_> = out.lines().map(|line| (&line[..1], line.contains("ana"))).collect();
    assert_eq!(lines, [("-", true), ("+", false)], "{out}");
}

//! Dependencies of crates and modules, module docs and the pages, compared with the repository.

mod bindings;
mod layers;
mod markdown;
mod module_order;
mod pages;
mod plain_code;
mod targets;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Libraries that only some crates may name.
const RESERVED: &[(&str, &[&str])] = &[
    ("axum", &["levada-http", "levada-test-features"]),
    (
        "tokio",
        &[
            "levada-threads",
            "levada-sendfile",
            "levada-tls",
            "levada-postgres",
            "levada-partition",
            "levada-raft",
            "levada-peers",
            "levada-membership",
            "levada-replicas",
            "levada-object-store",
            "levada-access-control",
            "levada-module-registry",
            "levada-schema-registry",
            "levada-topic-catalog",
            "levada-node-context",
            "levada-reads",
            "levada-running-coordinators",
            "levada-engine",
            "levada-backup",
            "levada-tables",
            "levada-processors",
            "levada-queries",
            "levada-webhooks",
            "levada-mirrors",
            "levada-http",
            "levada-kafka",
            "levada-node",
            "levada-client",
            "levada-cli",
            "levada-harness",
            "levada-test-features",
        ],
    ),
    ("openraft", &["levada-raft"]),
    ("object_store", &["levada-object-store"]),
    ("parquet", &["levada-iceberg"]),
    ("wasmtime", &["levada-host"]),
    ("anyhow", &["levada-cli"]),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the crate lies in the workspace")
}

/// The crates of the workspace, as `cargo metadata` describes them.
fn packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo writes JSON");
    list_of(&metadata["packages"])
}

/// The names that each crate depends on outside of its tests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let of = |package: &Value| {
        list_of(&package["dependencies"])
            .iter()
            .filter(|dependency| dependency["kind"].is_null())
            .map(|dependency| text_of(&dependency["name"]))
            .collect()
    };
    packages().iter().map(|package| (text_of(&package["name"]), of(package))).collect()
}

fn text_of(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

fn list_of(value: &Value) -> Vec<Value> {
    value.as_array().expect("a list").clone()
}

fn rust_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a folder of the repository") {
        let path = entry.expect("an entry").path();
        if path.is_dir() && !path.ends_with("target") {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn reserved_libraries_stay_where_they_belong() {
    let found = dependencies();
    for (library, allowed) in RESERVED {
        let wrong: Vec<_> = found.iter().filter(|(_, all)| all.contains(*library)).map(|(name, _)| name).collect();
        assert!(wrong.iter().all(|name| allowed.contains(&name.as_str())), "{wrong:?} must not name {library}");
    }
}

/// The crates that the program is built from, each with the features that it is built with.
fn released() -> Vec<(String, Vec<String>)> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--offline", "--package", "levada-cli", "--edges", "normal,build"])
        .args(["--prefix", "none", "--format", "{p}|{f}"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).expect("cargo writes text");
    lines
        .lines()
        .map(|line: &str| {
            let (package, features) = line.split_once('|').expect("as it was asked for");
            let name = package.split(' ').next().unwrap_or_default().to_owned();
            (name, features.trim_end_matches(" (*)").split(',').map(str::to_owned).collect())
        })
        .collect()
}

#[test]
fn nothing_that_is_only_for_tests_is_released() {
    let released = released();
    for name in [
        "levada-api",
        "levada-tls",
        "levada-metadata",
        "levada-log",
        "levada-partition",
        "levada-membership",
        "levada-object-store",
        "levada-engine",
        "levada-http",
        "levada-kafka",
        "levada-replication",
        "levada-running-coordinators",
        "tokio",
    ] {
        let crates: Vec<_> = released.iter().filter(|(found, _)| found == name).collect();
        assert!(!crates.is_empty(), "the program is built from {name}");
        let planted = crates.iter().any(|(_, features)| {
            features.iter().any(|feature| ["sim", "testing", "openapi", "test-util"].contains(&feature.as_str()))
        });
        assert!(!planted, "a release has what is only for the tests of {name}");
    }
    for name in ["levada-history", "levada-fake-host", "levada-harness", "utoipa"] {
        assert!(!released.iter().any(|(found, _)| found == name), "a release has what is for tests: {name}");
    }
}

#[test]
fn every_file_opens_with_its_duty() {
    let mut files = Vec::new();
    rust_files(&root().join("broker"), &mut files);
    rust_files(&root().join("plugins"), &mut files);
    rust_files(&root().join("runtime"), &mut files);
    assert!(files.len() > 50, "the search looks in the right place");
    let silent: Vec<_> = files
        .iter()
        .filter(|file| {
            !fs::read_to_string(file).expect("readable").trim_start_matches("#![no_main]\n").starts_with("//!")
        })
        .collect();
    assert!(silent.is_empty(), "without a first line that says what they are for: {silent:?}");
}

/// Without `levada_threads::boxed`, each crate that awaits a function compiles it again, with all that it awaits.
#[test]
fn public_async_functions_of_the_large_crates_are_boxed() {
    let mut files = Vec::new();
    for name in [
        "cluster/membership",
        "cluster/replicas",
        "engine/access-control",
        "engine/engine",
        "engine/module-registry",
        "engine/reads",
        "engine/running-coordinators",
        "engine/topic-catalog",
        "services/processors",
        "services/backup",
        "services/tables",
        "protocols/http",
        "program/node",
    ] {
        rust_files(&root().join("broker").join(name).join("src"), &mut files);
    }
    let mut plain = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("readable");
        for (at, _) in text.match_indices("pub async fn ") {
            let signature = text[at..].split('{').next().unwrap_or_default();
            let name = signature.split('(').next().unwrap_or_default();
            let is_generic = signature.contains("impl ") || (name.contains('<') && !name.contains("<'"));
            if !is_generic && !text[..at].trim_end().ends_with("boxed]") {
                plain.push(format!("{}: {name}", file.display()));
            }
        }
    }
    assert!(plain.is_empty(), "these need #[boxed]: {plain:#?}");
}

#[test]
fn no_test_is_switched_off() {
    let mut files = Vec::new();
    rust_files(&root().join("broker"), &mut files);
    rust_files(&root().join("plugins"), &mut files);
    rust_files(&root().join("runtime"), &mut files);
    let switched_off = concat!("#[", "ignore");
    let found: Vec<_> =
        files.iter().filter(|file| fs::read_to_string(file).expect("readable").contains(switched_off)).collect();
    assert!(found.is_empty(), "tests are switched off in {found:?}");
}

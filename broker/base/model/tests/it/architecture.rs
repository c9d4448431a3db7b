//! Dependencies of crates and modules, module docs and the pages, compared with the repository.

mod layers;
mod markdown;
mod module_order;
mod pages;
mod targets;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// What each crate may depend on within the workspace (dependencies point one way).
const ARROWS: &[(&str, &[&str])] = &[
    ("levada-model", &[]),
    ("levada-converter", &["levada-model"]),
    ("levada-replication", &["levada-model"]),
    ("levada-access", &["levada-model"]),
    ("levada-tls", &["levada-access", "levada-model", "levada-sendfile"]),
    ("levada-metadata", &["levada-access", "levada-replication", "levada-model"]),
    ("levada-boxed", &[]),
    ("levada-no-openapi", &[]),
    ("levada-threads", &["levada-boxed", "levada-model"]),
    ("levada-sendfile", &["levada-threads"]),
    ("levada-raft", &["levada-replication", "levada-model", "levada-threads"]),
    ("levada-log", &["levada-model"]),
    ("levada-object-store", &["levada-log", "levada-model", "levada-threads", "levada-tls"]),
    ("levada-iceberg", &["levada-model"]),
    ("levada-partition", &["levada-replication", "levada-log", "levada-model", "levada-sendfile", "levada-threads"]),
    ("levada-peers", &["levada-access", "levada-model"]),
    (
        "levada-membership",
        &[
            "levada-access",
            "levada-replication",
            "levada-log",
            "levada-metadata",
            "levada-model",
            "levada-partition",
            "levada-peers",
            "levada-raft",
            "levada-threads",
        ],
    ),
    (
        "levada-replicas",
        &[
            "levada-replication",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-partition",
            "levada-peers",
            "levada-threads",
        ],
    ),
    ("levada-extension", &["levada-model"]),
    ("levada-coordinator", &["levada-extension", "levada-model"]),
    ("levada-history", &["levada-coordinator", "levada-model"]),
    ("levada-streams", &["levada-extension", "levada-model"]),
    ("levada-state-file", &["levada-extension", "levada-log", "levada-streams"]),
    ("levada-fake-host", &["levada-extension", "levada-model"]),
    ("levada-api", &["levada-model", "levada-no-openapi"]),
    ("levada-sql", &["levada-api", "levada-extension", "levada-model"]),
    ("levada-input-formats", &["levada-api", "levada-model"]),
    (
        "levada-schema-registry",
        &[
            "levada-converter",
            "levada-extension",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-threads",
        ],
    ),
    (
        "levada-engine-errors",
        &[
            "levada-schema-registry",
            "levada-access",
            "levada-coordinator",
            "levada-extension",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-partition",
        ],
    ),
    ("levada-access-control", &["levada-access", "levada-membership", "levada-model", "levada-threads"]),
    (
        "levada-module-registry",
        &[
            "levada-access",
            "levada-access-control",
            "levada-engine-errors",
            "levada-extension",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-partition",
            "levada-threads",
        ],
    ),
    (
        "levada-topic-catalog",
        &[
            "levada-coordinator",
            "levada-engine-errors",
            "levada-extension",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-module-registry",
            "levada-object-store",
            "levada-partition",
            "levada-peers",
            "levada-replication",
            "levada-threads",
        ],
    ),
    (
        "levada-engine",
        &[
            "levada-converter",
            "levada-schema-registry",
            "levada-access",
            "levada-api",
            "levada-engine-errors",
            "levada-access-control",
            "levada-module-registry",
            "levada-topic-catalog",
            "levada-replication",
            "levada-coordinator",
            "levada-extension",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-partition",
            "levada-peers",
            "levada-replicas",
            "levada-object-store",
            "levada-threads",
        ],
    ),
    (
        "levada-processors",
        &[
            "levada-access",
            "levada-api",
            "levada-replication",
            "levada-engine",
            "levada-extension",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-partition",
            "levada-peers",
            "levada-sql",
            "levada-state-file",
            "levada-streams",
            "levada-threads",
        ],
    ),
    (
        "levada-queries",
        &[
            "levada-api",
            "levada-replication",
            "levada-engine",
            "levada-extension",
            "levada-metadata",
            "levada-model",
            "levada-processors",
            "levada-sql",
            "levada-state-file",
            "levada-streams",
            "levada-threads",
        ],
    ),
    (
        "levada-tables",
        &[
            "levada-api",
            "levada-engine",
            "levada-iceberg",
            "levada-log",
            "levada-metadata",
            "levada-model",
            "levada-object-store",
            "levada-peers",
            "levada-replication",
            "levada-threads",
        ],
    ),
    (
        "levada-backup",
        &[
            "levada-access",
            "levada-api",
            "levada-replication",
            "levada-coordinator",
            "levada-engine",
            "levada-log",
            "levada-membership",
            "levada-metadata",
            "levada-model",
            "levada-object-store",
            "levada-iceberg",
            "levada-threads",
            "levada-tables",
        ],
    ),
    (
        "levada-webhooks",
        &[
            "levada-access",
            "levada-api",
            "levada-engine",
            "levada-log",
            "levada-metadata",
            "levada-model",
            "levada-peers",
            "levada-processors",
            "levada-replication",
            "levada-threads",
            "levada-tls",
        ],
    ),
    ("levada-client", &["levada-api", "levada-boxed", "levada-model", "levada-tls"]),
    (
        "levada-http",
        &[
            "levada-access",
            "levada-tls",
            "levada-api",
            "levada-backup",
            "levada-engine",
            "levada-extension",
            "levada-input-formats",
            "levada-log",
            "levada-model",
            "levada-no-openapi",
            "levada-processors",
            "levada-queries",
            "levada-sql",
            "levada-object-store",
            "levada-templates",
            "levada-threads",
            "levada-tables",
            "levada-webhooks",
        ],
    ),
    (
        "levada-kafka",
        &[
            "levada-access",
            "levada-tls",
            "levada-engine",
            "levada-extension",
            "levada-log",
            "levada-model",
            "levada-threads",
        ],
    ),
    (
        "levada-node",
        &[
            "levada-access",
            "levada-tls",
            "levada-backup",
            "levada-engine",
            "levada-extension",
            "levada-input-formats",
            "levada-kafka",
            "levada-log",
            "levada-model",
            "levada-processors",
            "levada-queries",
            "levada-http",
            "levada-object-store",
            "levada-threads",
            "levada-tables",
            "levada-webhooks",
        ],
    ),
    (
        "levada-cli",
        &[
            "levada-access",
            "levada-tls",
            "levada-api",
            "levada-backup",
            "levada-client",
            "levada-converter",
            "levada-dashboard",
            "levada-examples",
            "levada-host",
            "levada-input-formats",
            "levada-log",
            "levada-model",
            "levada-node",
            "levada-sql",
            "levada-object-store",
            "levada-iceberg",
            "levada-templates",
        ],
    ),
    (
        "levada-harness",
        &[
            "levada-api",
            "levada-engine",
            "levada-fake-host",
            "levada-history",
            "levada-log",
            "levada-model",
            "levada-processors",
            "levada-threads",
        ],
    ),
    ("levada-access-fuzz", &["levada-access", "levada-model"]),
    ("levada-converter-fuzz", &["levada-converter", "levada-model"]),
    ("levada-extension-fuzz", &["levada-extension", "levada-model"]),
    ("levada-kafka-fuzz", &["levada-kafka"]),
    ("levada-log-fuzz", &["levada-log", "levada-model"]),
    ("levada-sql-fuzz", &["levada-model", "levada-sql"]),
    ("levada-oracles", &[]),
    ("levada-fixtures", &[]),
    ("guests", &["levada-plugin"]),
    ("levada-host", &["levada-converter", "levada-extension", "levada-model"]),
    // What plug-in authors use knows the contract and nothing of the broker.
    ("levada-plugin", &[]),
    ("dedupe", &["levada-plugin"]),
    ("flatten-array", &["levada-plugin"]),
    ("json-filter", &["levada-plugin"]),
    ("order-saga", &["levada-plugin"]),
    ("partition-by-field", &["levada-plugin"]),
    ("quake-energy", &["levada-plugin"]),
    ("quake-region", &["levada-plugin"]),
    ("record-count", &["levada-plugin"]),
    ("redact-fields", &["levada-plugin"]),
    ("schema-validator", &["levada-plugin"]),
    ("silence-alert", &["levada-plugin"]),
    ("sticky-tenant", &["levada-plugin"]),
    ("strong-quakes", &["levada-plugin"]),
    ("strongest-quake", &["levada-plugin"]),
    ("weighted-assignor", &["levada-plugin"]),
    // They carry pages, modules and projects as bytes, and link none of them.
    ("levada-dashboard", &[]),
    ("levada-examples", &[]),
    ("levada-templates", &[]),
    // For build scripts.
    ("levada-npm-build", &[]),
    ("levada-wasm-build", &[]),
];

/// Libraries that only some crates may name.
const RESERVED: &[(&str, &[&str])] = &[
    ("axum", &["levada-http"]),
    (
        "tokio",
        &[
            "levada-threads",
            "levada-sendfile",
            "levada-tls",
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
            "levada-engine",
            "levada-backup",
            "levada-tables",
            "levada-processors",
            "levada-queries",
            "levada-webhooks",
            "levada-http",
            "levada-kafka",
            "levada-node",
            "levada-client",
            "levada-cli",
            "levada-harness",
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
fn dependencies_point_one_way() {
    let found = dependencies();
    let known: BTreeSet<_> = ARROWS.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(found.keys().cloned().collect::<BTreeSet<_>>(), known, "every crate has its row in ARROWS");
    for (name, allowed) in ARROWS {
        let ours = found[*name].iter().filter(|dependency| dependency.starts_with("levada-"));
        let wrong: Vec<_> = ours.filter(|dependency| !allowed.contains(&dependency.as_str())).collect();
        assert!(wrong.is_empty(), "{name} must not depend on {wrong:?}");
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
    ] {
        let crates: Vec<_> = released.iter().filter(|(found, _)| found == name).collect();
        assert!(!crates.is_empty(), "the program is built from {name}");
        let planted = crates.iter().any(|(_, features)| {
            features.iter().any(|feature| ["sim", "arbitrary", "testing", "openapi"].contains(&feature.as_str()))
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
            if !is_generic && !text[..at].trim_end().ends_with("#[boxed]") {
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

//! The folders are the layers: no crate uses a layer above its own.

use std::path::Path;

use serde_json::{Value, json};

use super::{list_of, packages, root, text_of};

/// The folders, from the bottom up. The program does not contain the last one.
pub(super) const LAYERS: [&str; 10] = [
    "plugins",
    "broker/base",
    "broker/storage",
    "broker/cluster",
    "broker/engine",
    "runtime",
    "broker/services",
    "broker/protocols",
    "broker/program",
    "broker/testing",
];

#[test]
fn no_crate_uses_a_layer_above_its_own() {
    let wrong: Vec<_> = packages().iter().flat_map(upward_arrows).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn an_arrow_to_a_higher_layer_is_found_unless_only_tests_use_it() {
    let package = json!({
        "name": "log",
        "manifest_path": root().join("broker/storage/log/Cargo.toml"),
        "dependencies": [
            { "name": "bytes", "kind": null },
            { "name": "model", "kind": null, "path": root().join("broker/base/model") },
            { "name": "iceberg", "kind": null, "path": root().join("broker/storage/iceberg") },
            { "name": "raft", "kind": null, "path": root().join("broker/cluster/raft") },
            { "name": "history", "kind": "dev", "path": root().join("broker/testing/history") },
        ],
    });
    assert_eq!(upward_arrows(&package), ["log in broker/storage must not use raft in broker/cluster"]);
}

/// What a package of `cargo metadata` uses of higher layers, outside of its tests.
fn upward_arrows(package: &Value) -> Vec<String> {
    let own = layer_of(&package["manifest_path"]);
    let mut wrong = Vec::new();
    for dependency in list_of(&package["dependencies"]) {
        if dependency["path"].is_null() || dependency["kind"] == "dev" {
            continue;
        }
        let used = layer_of(&dependency["path"]);
        if used > own {
            let user = text_of(&package["name"]);
            let name = text_of(&dependency["name"]);
            wrong.push(format!("{user} in {} must not use {name} in {}", LAYERS[own], LAYERS[used]));
        }
    }
    wrong
}

fn layer_of(path: &Value) -> usize {
    let path = text_of(path);
    let layer = LAYERS.iter().position(|layer| Path::new(&path).starts_with(root().join(layer)));
    layer.unwrap_or_else(|| panic!("{path} is in none of the layers {LAYERS:?}"))
}

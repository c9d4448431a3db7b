//! What bad records and sketches cost a script. The scripts are in the folder beside this file. Bundling them needs
//! Node.js and its registry.

use std::fs;
use std::path::Path;
use std::process::Command;

use reqwest::Method;
use serde_json::json;

use super::cases::{Loaded, Setting, Workload, print_ratio};
use super::edits::run;
use crate::measuring::orders;

/// The amounts of the orders are 100 to 899, so a tenth of them are below this one.
const LEAST_AMOUNT: u64 = 180;
/// A window has 10,000 orders, so the length of a call decides how many records a group gets at once.
const WINDOW_MS: u64 = 5_000;

/// Scripts that throw on a tenth of their records, with the default `on_error`, against the same without bad records.
pub(super) fn bad_records(setting: &Setting<'_>) {
    let loaded = start(setting, &["one-line", "validation", "sum"]);
    for name in ["one-line", "validation", "sum"] {
        let titles = [format!("{name} without bad records"), format!("{name} with a tenth of bad records")];
        let [good, bad] = loaded.measure([(&titles[0], 0), (&titles[1], LEAST_AMOUNT)].map(|(title, least)| {
            let module = json!({ "module": name, "config": { "least": least } });
            match name {
                "sum" => Workload::new(title, in_windows(&module), closed_windows),
                _ => Workload::new(title, json!({ "steps": [{ "transform": module }] }), orders::filter),
            }
        }));
        print_ratio(&format!("CPU time of {name} with bad records to that without"), &good, &bad);
    }
}

/// Aggregators with `load` and `save`, against the same `add` without serialization.
pub(super) fn sketches(setting: &Setting<'_>) {
    let loaded = start(setting, &["hyperloglog", "digest"]);
    for name in ["hyperloglog", "digest"] {
        let title = format!("{name} without serialization");
        let [unsaved, saved] = loaded.measure([(title.as_str(), true), (name, false)].map(|(title, is_unsaved)| {
            let module = json!({ "module": name, "config": { "unsaved": is_unsaved } });
            Workload::new(title, in_windows(&module), closed_windows)
        }));
        print_ratio(&format!("CPU time of {name} to that without serialization"), &unsaved, &saved);
    }
}

/// Starts a broker with orders, and uploads the bundles of these scripts.
fn start(setting: &Setting<'_>, names: &[&str]) -> Loaded {
    let loaded = Loaded::new(&Setting { dir: &setting.dir.join("data"), records: setting.records / 10, ..*setting });
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/levada/streams/scripts");
    let project = setting.dir.join("scripts");
    run(Command::new("cp").arg("-R").arg(sources).arg(&project));
    run(Command::new("npm").arg("install").current_dir(&project));
    for name in names {
        let options = ["--bundle", "--minify", "--format=esm", "--external:levada", "--outfile=bundle.js"];
        run(Command::new("npx").arg("esbuild").arg(format!("{name}.js")).args(options).current_dir(&project));
        let bundle = fs::read(project.join("bundle.js")).expect("esbuild has written it");
        loaded.broker.text(Method::PUT, &format!("/v1/modules/{name}"), "text/javascript", bundle);
    }
    loaded
}

/// A processor that aggregates all orders as one group.
fn in_windows(module: &serde_json::Value) -> serde_json::Value {
    json!({
        "timestamp": { "json": "/time" },
        "group_by": { "json": [] },
        "window": { "tumbling": { "size_ms": WINDOW_MS, "grace_ms": 0 } },
        "aggregate": module,
        "emit": "final",
    })
}

/// The number of rows of such a processor. Two orders come in each millisecond.
fn closed_windows(values: &[String]) -> u64 {
    (values.len() as u64 - 1) / 2 / WINDOW_MS
}

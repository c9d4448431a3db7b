//! Stateful modules and aggregators in a processor. `scripts` builds the projects of `levada module new`, so it needs Node.js,
//! Python and their registries.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::cases::{Loaded, Setting, TUMBLING, counting, ratio};
use crate::measuring::orders;
use crate::measuring::process::program;

/// About one gap in 400 between the orders of a customer is this long.
const SILENCE_MS: u64 = 30_000;

/// `silence-alert`, whose timer moves with each record, against a count with an aggregator module.
pub(super) fn stateful(setting: &Setting<'_>) {
    let loaded = Loaded::new(setting);
    for name in ["record-count", "silence-alert"] {
        loaded.broker.module(name, levada_examples::example(name).expect("an example").wasm);
    }
    let mut count = counting(TUMBLING);
    count["aggregate"] = json!({ "module": "record-count" });
    let count = loaded.rate("tumbling count with a Wasm aggregator", &count, |values| TUMBLING.fold(values));
    let mut alert = json!({
        "timestamp": { "json": "/time" },
        "group_by": { "json": "/customer" },
        "stateful": { "module": "silence-alert", "config": { "after_ms": SILENCE_MS } },
    });
    let many = loaded.rate("silence-alert, 10,000 keys", &alert, |values| {
        let silences = orders::silences(values, SILENCE_MS);
        2 * silences.ended + silences.lasting
    });
    ratio("rate of silence-alert to the count", many / count);
    alert["group_by"] = json!({ "json": [] });
    let one = loaded.rate("silence-alert, one key", &alert, |values| orders::silences(values, u64::MAX).ended);
    ratio("rate with one key to that with 10,000", one / many);
}

/// The templates of each language that has an interpreter, against its template of a transform.
pub(super) fn scripts(setting: &Setting<'_>) {
    let loaded = Loaded::new(&Setting { dir: &setting.dir.join("data"), records: setting.records / 4, ..*setting });
    for language in ["js", "python"] {
        let [transform, aggregator, stateful] = ["transform", "aggregator", "stateful"].map(|world| {
            let name = format!("{language}-{world}");
            loaded.broker.module(&name, &build_template(&setting.dir.join(&name), world, language));
            name
        });
        let steps = json!({ "steps": [{ "transform": { "module": transform, "config": { "at_least": 500 } } }] });
        let baseline = loaded.rate(&transform, &steps, orders::filter);
        let sum = json!({ "aggregate": { "module": aggregator } });
        let rate = loaded.rate(&aggregator, &sum, |values| orders::totals(values).values().map(|it| it.0).sum());
        ratio("rate of that aggregator to the transform", rate / baseline);
        let quiet = json!({ "stateful": { "module": stateful, "config": { "quiet_ms": SILENCE_MS } } });
        let rate = loaded.rate(&stateful, &quiet, |values| {
            let silences = orders::silences(values, SILENCE_MS);
            silences.ended + silences.lasting
        });
        ratio("rate of that stateful module to the transform", rate / baseline);
    }
}

/// The module of a new project.
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn build_template(dir: &Path, world: &str, language: &str) -> Vec<u8> {
    let mut new = program();
    new.args(["module", "new", "m", "--world", world, "--lang", language, "--output", "json", "--dir"]).arg(dir);
    let project: Value = serde_json::from_slice(&new.output().expect("it runs").stdout).expect("a project");
    let [install, build, wasm] = ["install", "build", "wasm"].map(|field| project[field].as_str().expect("a text"));
    let built = Command::new("sh").arg("-ec").arg(format!("{install}\n{build}")).current_dir(dir).output();
    let built = built.expect("a shell");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    fs::read(dir.join(wasm)).expect("the build has written it")
}

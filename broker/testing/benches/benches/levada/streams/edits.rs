//! The template of a transform in JavaScript, as a script and as a built module: the CPU time of an edit, and the rate.

use std::fs;
use std::path::Path;
use std::process::Command;

use reqwest::Method;
use serde_json::json;

use super::cases::{Loaded, Setting, Workload, print_ratio};
use super::modules::JAVASCRIPT;
use crate::measuring::broker::Broker;
use crate::measuring::process::program;
use crate::measuring::{orders, table};

/// One edit of a script takes only a few ticks of the system's clock.
const SCRIPT_EDITS: u32 = 20;

pub(super) fn script_against_build(setting: &Setting<'_>) {
    let loaded = Loaded::new(&Setting { dir: &setting.dir.join("data"), records: setting.records / 4, ..*setting });
    let broker = &loaded.broker;
    let project = setting.dir.join("project");
    JAVASCRIPT.language.build(&project, "transform", None);
    broker.json(Method::POST, "/v1/topics", &json!({ "name": "sample" }));
    broker.json(Method::POST, "/v1/topics/sample/values", &json!({ "amount": 500 }));

    let built = edit(broker, &project, "built", "module.wasm");
    let first = edit(broker, &project, "script", "module.js");
    let script =
        (0..SCRIPT_EDITS).map(|_| edit(broker, &project, "script", "module.js")).sum::<f64>() / f64::from(SCRIPT_EDITS);
    table::figure("CPU time from an edit of a built module to its result", &format!("{built:.1} s"));
    table::figure("the same for the first script of a broker", &format!("{first:.1} s"));
    table::figure(
        "the same for a later script",
        &format!("{script:.3} s, or 1/{:.0} of the built module", built / script),
    );

    let [built, script] = loaded.measure(["built", "script"].map(|module| {
        let steps = json!({ "steps": [{ "transform": { "module": module, "config": { "at_least": 500 } } }] });
        Workload::new(module, steps, orders::filter)
    }));
    print_ratio("rate of the script to that of the built module", &script, &built);
}

/// Changes the code, uploads `file`, and reads a record through the module. Returns the CPU seconds of all processes.
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn edit(broker: &Broker, project: &Path, name: &str, file: &str) -> f64 {
    let source = project.join("module.js");
    fs::write(&source, fs::read_to_string(&source).expect("it is there") + "\n").expect("the disk takes it");
    let before = broker.server.cpu_seconds_with_tools();
    if project.join(file) != source {
        run(Command::new("npm").args(["run", "build"]).current_dir(project));
    }
    let url = format!("http://127.0.0.1:{}", broker.server.port);
    run(program().args(["module", "push", name, file, "--activate"]).env("LEVADA_URL", url).current_dir(project));
    let read =
        broker.get(&format!(r#"/v1/topics/sample/records?filter=module:{name}&filter_config=%7B"at_least":1%7D"#));
    assert_eq!(read["records"][0]["value"]["amount"], 500);
    broker.server.cpu_seconds_with_tools() - before
}

pub(super) fn run(command: &mut Command) {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

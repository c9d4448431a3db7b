//! Modules in Go against the same modules in Rust. The case builds projects of `levada module new`, so it needs Go.

use serde_json::{Value, json};

use super::cases::{Loaded, Setting, Workload, print_ratio};
use super::modules::{Language, SILENCE_MS, alerts, upload};
use crate::measuring::orders;

const GO: Language = Language { name: "go", file: "main.go" };

/// The filter of the template, with `encoding/json` instead of `Value.Get`.
const DECODING: &str = r#"package main
import "levada"
func init() { levada.ExportTransform(transform, levada.FieldValue, levada.Config{}) }
func transform(record levada.Record) levada.Verdict {
	var order struct{ Amount float64 `json:"amount"` }
	if record.Value.Decode(&order) != nil || order.Amount < 500 { return levada.Drop() }
	return levada.Pass()
}
func main() {}"#;

const SILENCE_ALERT: &str = r#"package main
import "levada"
var config struct{ AfterMs int64 `json:"after_ms"` }
type Activity struct { Last int64 `json:"last"`; Silent bool `json:"silent"` }
type Alert struct { Status string `json:"status"`; Last int64 `json:"last,omitempty"` }
func init() { levada.ExportStateful(handle, 0, levada.Config{Target: &config}) }
func handle(event levada.Event[Activity]) (reaction levada.Reaction[Activity], _ error) {
	last := event.State.Last
	if event.Record == nil {
		return reaction.WithState(Activity{last, true}).WithRecord(levada.Emitted{}.WithJSON(Alert{"silent", last})), nil
	}
	if event.State.Silent {
		reaction = reaction.WithRecord(levada.Emitted{}.WithKey([]byte(event.Key)).WithJSON(Alert{Status: "back"}))
	}
	last = max(last, event.TimeMs)
	return reaction.WithState(Activity{last, false}).WithTimerMs(last + config.AfterMs), nil
}
func main() {}"#;

/// A transform that passes half of the records by one member of their value, and `silence-alert`.
pub(super) fn against_rust(setting: &Setting<'_>) {
    let loaded = Loaded::new(&Setting { dir: &setting.dir.join("data"), ..*setting });
    for name in ["json-filter", "silence-alert"] {
        loaded.broker.module(name, levada_examples::example(name).expect("an example").wasm);
    }
    for (name, world, source) in [
        ("go-template", "transform", None),
        ("go-decoding", "transform", Some(DECODING)),
        ("go-silence-alert", "stateful", Some(SILENCE_ALERT)),
    ] {
        upload(&loaded.broker, name, &GO.build(&setting.dir.join(name), world, source));
    }
    let [rust, template, decoding, rust_alert, alert] = loaded.measure([
        Workload::new("json-filter in Rust", step("json-filter"), orders::filter),
        Workload::new("the template of a transform in Go", step("go-template"), orders::filter),
        Workload::new("a transform in Go with Value.Decode", step("go-decoding"), orders::filter),
        Workload::new("silence-alert in Rust", stateful("silence-alert"), alerts),
        Workload::new("silence-alert in Go", stateful("go-silence-alert"), alerts),
    ]);
    print_ratio("rate of a Go transform to the same in Rust", &template, &rust);
    print_ratio("rate of a Go transform with Value.Decode to that in Rust", &decoding, &rust);
    print_ratio("rate of silence-alert in Go to that in Rust", &alert, &rust_alert);
}

fn step(module: &str) -> Value {
    json!({ "steps": [{ "transform": { "module": module, "config": { "field": "/amount", "at_least": 500 } } }] })
}

fn stateful(module: &str) -> Value {
    json!({ "stateful": { "module": module, "config": { "after_ms": SILENCE_MS } } })
}

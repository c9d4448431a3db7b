//! Stateful modules and aggregators in a processor. `scripts` builds the projects of `levada module new`, so it needs
//! Node.js, Python and their registries.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::{Value, json};

use super::cases::{
    Loaded, REQUEST_RECORDS, Setting, TUMBLING, Workload, counting, create, print_ratio, put, start_with_memory,
    store_batches, wait_for,
};
use crate::measuring::broker::Broker;
use crate::measuring::process::program;
use crate::measuring::samples::measure_interleaved;
use crate::measuring::{orders, table, temporary_dir};

/// About one gap in 400 between the orders of a customer is this long.
pub(super) const SILENCE_MS: u64 = 30_000;
/// The orders of the short grace wait for less than a commit, and those of the long one go through the change log.
const SHORT_GRACE_MS: u64 = 1_000;
const LONG_GRACE_MS: u64 = 30_000;

pub(crate) const JAVASCRIPT: LanguageSamples = LanguageSamples {
    language: Language { name: "js", file: "module.js" },
    sum: "import { aggregator as made } from './levada/levada.js';
export const { module, aggregator } = made({
  fields: ['value'],
  zero: () => 0,
  add: (sum, { value }) => sum + value.amount,
  value: (sum) => sum,
});",
    silence_alert: "import { stateful as made } from './levada/levada.js';
export const { module, stateful } = made({
  fields: [],
  handle({ key, time, state, record }, config) {
    if (!record) return { state: { ...state, silent: true }, emit: [{ value: { status: 'silent', last: state.last } }] };
    const last = state && state.last > time ? state.last : time;
    const result = { state: { last, silent: false }, timer: last + config.after_ms };
    if (state?.silent) result.emit = [{ key, value: { status: 'back' } }];
    return result;
  },
});",
};

const PYTHON: LanguageSamples = LanguageSamples {
    language: Language { name: "python", file: "app.py" },
    sum: "from levada import aggregator
def add(total, record, group, config):
    return total + record.value['amount']
Module, Aggregator = aggregator(lambda config: 0, add, lambda total, group, config: total, fields=['value'])",
    silence_alert: "from levada import stateful
def handle(event, config, call):
    state, time = event.get('state'), event['time']
    if 'record' not in event:
        return {'state': {**state, 'silent': True}, 'emit': [{'value': {'status': 'silent', 'last': state['last']}}]}
    last = state['last'] if state and state['last'] > time else time
    result = {'state': {'last': last, 'silent': False}, 'timer': last + config['after_ms']}
    if state and state['silent']:
        result['emit'] = [{'key': event['key'], 'value': {'status': 'back'}}]
    return result
Module, Stateful = stateful(handle, fields=[])",
};

/// A language of `levada module new`.
pub(crate) struct Language {
    pub(super) name: &'static str,
    /// The file of a project that has the code.
    pub(super) file: &'static str,
}

/// The code of two modules in a language that has an interpreter.
pub(crate) struct LanguageSamples {
    pub(crate) language: Language,
    sum: &'static str,
    silence_alert: &'static str,
}

/// `silence-alert`, whose timer moves with each record, against a count with an aggregator module.
pub(super) fn stateful(setting: &Setting<'_>) {
    let loaded = Loaded::new(setting);
    for name in ["record-count", "silence-alert"] {
        loaded.broker.module(name, levada_examples::example(name).expect("an example").wasm);
    }
    let mut count = counting(TUMBLING);
    count["aggregate"] = json!({ "module": "record-count" });
    let many = json!({
        "timestamp": { "json": "/time" },
        "group_by": { "json": "/customer" },
        "stateful": { "module": "silence-alert", "config": { "after_ms": SILENCE_MS } },
    });
    let mut one = many.clone();
    one["group_by"] = json!({ "json": [] });
    let [count, many, one] = loaded.measure([
        Workload::new("tumbling count with a Wasm aggregator", count, |values| TUMBLING.fold(values)),
        Workload::new("silence-alert, 10,000 keys", many, alerts),
        Workload::new("silence-alert, one key", one, |values| orders::silences(values, u64::MAX).ended),
    ]);
    print_ratio("rate of silence-alert to the count", &many, &count);
    print_ratio("rate with one key to that with 10,000", &one, &many);
}

/// `silence-alert` with a state far beyond memory: records that move the timer of every third key, against the first
/// records of the keys.
pub(super) fn timers(setting: &Setting<'_>) {
    let [first, moved] = measure_interleaved(&[setting.records * 3 / 10], setting.rounds, |keys| move_timers(*keys));
    let [first, moved] = [&first[0], &moved[0]];
    table::row(
        "moved timers beyond memory",
        &format!("{moved:.0}/s"),
        &format!("new keys {first:.0}/s"),
        moved.ratio_to(first),
    );
}

/// The rates of the first records, and of those that move a timer.
fn move_timers(keys: u64) -> [f64; 2] {
    let dir = temporary_dir();
    let broker = start_with_memory(dir.path(), 16 << 20);
    broker.module("silence-alert", levada_examples::example("silence-alert").expect("an example").wasm);
    ["in", "out"].iter().for_each(|topic| create(&broker, topic, 1));
    put(&broker, json!({ "stateful": { "module": "silence-alert", "config": { "after_ms": 60_000 } } }));
    let mut stored = 0;
    [1, 3].map(|step| {
        let records: Vec<_> = (stored..).zip((0..keys).step_by(step)).collect();
        let cpu_before = broker.server.cpu_seconds();
        for records in records.chunks(REQUEST_RECORDS) {
            let body = orders::to_batches(records, |&(offset, key): &(u64, u64)| {
                (orders::FIRST_TIME_MS + offset / 100, [format!("device-{key}"), "1".to_owned()])
            });
            store_batches(&broker, "in", body);
        }
        stored += records.len() as u64;
        wait_for(&broker, "records_in", stored);
        records.len() as f64 / (broker.server.cpu_seconds() - cpu_before)
    })
}

/// `silence-alert` with sorted records, against the same without sorting. Each record waits in the state, also if the
/// input is in order.
pub(super) fn sorted(setting: &Setting<'_>) {
    let loaded = Loaded::new(setting);
    loaded.broker.module("silence-alert", levada_examples::example("silence-alert").expect("an example").wasm);
    let unsorted = json!({
        "timestamp": { "json": "/time" },
        "group_by": { "json": "/customer" },
        "stateful": { "module": "silence-alert", "config": { "after_ms": SILENCE_MS } },
    });
    let [short, long] = [SHORT_GRACE_MS, LONG_GRACE_MS].map(|grace_ms| {
        let mut document = unsorted.clone();
        document["stateful"]["sorted"] = json!(true);
        document["stateful"]["grace_ms"] = json!(grace_ms);
        document
    });
    let [unsorted, short, long] = loaded.measure([
        Workload::new("silence-alert", unsorted, alerts),
        Workload::new("sorted, 2,000 records wait", short, |values| {
            alerts(orders::before_last(values, SHORT_GRACE_MS))
        }),
        Workload::new("sorted, 60,000 records wait", long, |values| alerts(orders::before_last(values, LONG_GRACE_MS))),
    ]);
    print_ratio("sorted to unsorted", &short, &unsorted);
    print_ratio("sorted to unsorted, with a long grace", &long, &unsorted);
}

/// Modules in the languages that have an interpreter, against the template of a transform in the same language.
pub(super) fn scripts(setting: &Setting<'_>) {
    let loaded = Loaded::new(&Setting { dir: &setting.dir.join("data"), records: setting.records / 4, ..*setting });
    for LanguageSamples { language, sum, silence_alert } in [JAVASCRIPT, PYTHON] {
        let modules = [
            ("transform", "transform", None),
            ("sum", "aggregator", Some(sum)),
            ("template-aggregator", "aggregator", None),
            ("silence-alert", "stateful", Some(silence_alert)),
        ];
        let [transform, sum, template, alert] = modules.map(|(name, world, source)| {
            let name = format!("{}-{name}", language.name);
            upload(&loaded.broker, &name, &language.build(&setting.dir.join(&name), world, source));
            name
        });
        let steps = json!({ "steps": [{ "transform": { "module": transform, "config": { "at_least": 500 } } }] });
        let stateful = json!({ "stateful": { "module": alert, "config": { "after_ms": SILENCE_MS } } });
        let [baseline, others @ ..] = loaded.measure([
            Workload::new(&transform, steps, orders::filter),
            Workload::new(&sum, json!({ "aggregate": { "module": sum } }), changes),
            Workload::new(&template, json!({ "aggregate": { "module": template } }), changes),
            Workload::new(&alert, stateful, alerts),
        ]);
        for (name, rates) in [sum, template, alert].iter().zip(&others) {
            print_ratio(&format!("rate of {name} to that of the transform"), rates, &baseline);
        }
    }
}

/// Uploads a module, and prints how long that takes. Most of that time is the compiler's.
pub(super) fn upload(broker: &Broker, name: &str, wasm: &[u8]) {
    let begun = Instant::now();
    broker.module(name, wasm);
    let what = format!("upload of {name}, with {} KiB", wasm.len() >> 10);
    table::figure(&what, &format!("{:.1} s", begun.elapsed().as_secs_f64()));
}

/// The number of rows that an aggregator emits.
fn changes(values: &[String]) -> u64 {
    orders::totals(values, 0).values().map(|(count, _)| count).sum()
}

/// The number of records that `silence-alert` emits.
pub(super) fn alerts(values: &[String]) -> u64 {
    let silences = orders::silences(values, SILENCE_MS);
    2 * silences.ended + silences.lasting
}

impl Language {
    /// The module of a new project, whose code `source` replaces.
    #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
    pub(crate) fn build(&self, dir: &Path, world: &str, source: Option<&str>) -> Vec<u8> {
        let mut new = program();
        new.args(["module", "new", "m", "--world", world, "--lang", self.name, "--output", "json", "--dir"]).arg(dir);
        let project: Value = serde_json::from_slice(&new.output().expect("it runs").stdout).expect("a project");
        let [install, build, wasm] = ["install", "build", "wasm"].map(|field| project[field].as_str().expect("a text"));
        if let Some(source) = source {
            fs::write(dir.join(self.file), source).expect("the disk takes it");
        }
        let built = Command::new("sh").arg("-ec").arg(format!("{install}\n{build}")).current_dir(dir).output();
        let built = built.expect("a shell");
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        fs::read(dir.join(wasm)).expect("the build has written it")
    }
}

//! Records on which a script throws, and parts of records that it cannot read. The test in `scripts` runs these cases
//! with its broker.

use levada_client::NewRecord;
use serde_json::{Value, json};

use super::{push, sql};
use crate::modules::get;
use crate::program::{Server, slowly};

const RECORDS: u64 = 40;
/// The sum of 0 to 39 without the multiples of 10.
const GOOD_SUM: &str = "720";

pub(super) fn run(server: &Server) {
    server.levada(&["topic", "create", "mixed"]).ok();
    let values =
        (0..RECORDS).map(|n| if n.is_multiple_of(10) { "{}".to_owned() } else { json!({ "n": n }).to_string() });
    server.pipe(&["produce", "mixed"], values.collect::<Vec<_>>().join("\n")).ok();
    a_processor_gives_an_exception_one_attempt(server);
    functions_and_aggregates_leave_out_only_the_failed_rows(server);
    a_partitioner_places_the_other_records(server);
    a_dry_run_warns_of_a_save_that_loses_state(server);
    a_dry_run_blames_no_record_for_a_key_that_needs_several_calls(server);
    a_script_passes_on_what_it_cannot_read(server);
    a_state_keeps_its_lack_of_a_prototype(server);
    a_failed_stateful_call_leaves_nothing_in_the_variables(server);
}

/// Changes its accumulator before it throws.
fn summing(save: &str) -> String {
    format!(
        "class Total {{ constructor(sum) {{ this.sum = sum }} }}
        aggregator({{
          zero: () => new Total(0),
          add(total, {{ value }}) {{ total.sum += 1000; total.sum += value.n.valueOf() - 1000; return total }},
          value: (total) => total.sum,
          load: (sum) => new Total(sum),
          save: (total) => {save},
        }})"
    )
}

/// Runs a processor from `source` to a new topic with its own name, until that has this value.
fn process(server: &Server, name: &str, source: &str, mut definition: Value, expected: &str) {
    definition["sources"] = json!([{ "topic": source }]);
    definition["sink"] = json!({ "topic": name });
    definition["on_error"] = json!({ "topic": format!("{name}-failed") });
    server.levada(&["topic", "create", name]).ok();
    server.pipe(&["processor", "put", name, "-"], definition.to_string()).ok();
    slowly().block_until("the last record is processed", || server.levada(&["consume", name]).ok().contains(expected));
}

fn a_processor_gives_an_exception_one_attempt(server: &Server) {
    push(server, "doubled", "transform({ transform: ({ value }) => ({ emit: [{ value: value.n * 2 }] }) })").ok();
    push(server, "summed", summing("total.sum")).ok();
    process(server, "doubled", "mixed", json!({ "steps": [{ "transform": { "module": "doubled" } }] }), "78");
    let aggregate = json!({ "group_by": { "json": [] }, "aggregate": { "module": "summed" } });
    process(server, "summed", "mixed", aggregate, GOOD_SUM);
    for name in ["doubled", "summed"] {
        let mut letters = Value::Null;
        slowly().block_until("the dead letters are committed", || {
            letters = get(server, &format!("v1/topics/{name}-failed/records"))["records"].clone();
            letters.as_array().is_some_and(|letters| letters.len() == 4)
        });
        for letter in letters.as_array().expect("records") {
            let has_one_attempt = letter["headers"].to_string().contains(r#"attempts","1""#);
            assert!(letter["value"] == json!({}) && has_one_attempt, "{name}: {letter}");
        }
        let stats = get(server, &format!("v1/modules/{name}/stats"));
        assert!(stats["errors"] == 4 && stats["instances"].as_u64() < Some(4), "{name}: {stats}");
    }
}

fn functions_and_aggregates_leave_out_only_the_failed_rows(server: &Server) {
    let statements = "CREATE AGGREGATE FUNCTION summed(JSON) RETURNS INT AS MODULE 'summed';
        CREATE FUNCTION number_of(v JSON) RETURNS INT LANGUAGE js AS $$
          if (typeof leaked !== 'undefined') return 1000; leaked = 1; return v.n.valueOf() $$";
    sql(server, statements).ok();
    for sum in ["summed(ROWVALUE)", "SUM(number_of(ROWVALUE))"] {
        let printed = server.pipe(&["sql", "--output=csv"], format!("SELECT {sum}, COUNT(*) FROM mixed"));
        assert!(
            printed.err.contains("valueOf") && printed.out.contains(&format!("{GOOD_SUM},36")),
            "{sum}: {}",
            printed.out
        );
    }
}

fn a_partitioner_places_the_other_records(server: &Server) {
    push(server, "by-number", "partitioner({ partition: ({ value }) => value.n })").ok();
    server.levada(&["topic", "create", "placed", "--partitions=3", "--config=partitioner=module:by-number"]).ok();
    server.pipe(&["produce", "placed"], "{\"n\":2}\n{}\n{\"n\":1}\n{}\n{}\n{}\n").ok();
    let read = server.levada(&["consume", "placed", "--template=%p %v"]).ok();
    assert!(read.lines().count() == 6 && read.contains(r#"2 {"n":2}"#) && read.contains(r#"1 {"n":1}"#), "{read}");
    let stats = get(server, "v1/modules/by-number/stats");
    assert!(stats["errors"] == 4 && stats["traps"] == 0, "{stats}");
}

fn a_dry_run_warns_of_a_save_that_loses_state(server: &Server) {
    push(server, "lossy", summing("Math.round(total.sum / 1000)")).ok();
    for (name, warns) in [("summed", false), ("lossy", true)] {
        let report = server.levada(&["module", "dry-run", name, "--topic=mixed", "--output=json"]);
        let printed = format!("{}{}", report.out, report.err);
        assert_eq!(printed.contains("does not behave like x"), warns, "{printed}");
    }
}

fn a_dry_run_blames_no_record_for_a_key_that_needs_several_calls(server: &Server) {
    let script = "aggregator({ zero: () => 0, add(count) { for (let i = 0; i < 1e5; i++); return count + 1 }, value: (count) => count })";
    push(server, "slow-count", script).ok();
    let printed = server.levada(&["module", "dry-run", "slow-count", "--topic=mixed"]).ok();
    assert!(printed.contains(&format!(r#""value":{RECORDS}"#)), "{printed}");
}

fn a_script_passes_on_what_it_cannot_read(server: &Server) {
    server.levada(&["topic", "create", "binary"]).ok();
    let headers = vec![("tenant".to_owned(), Some("acme".into())), ("trace".to_owned(), Some(vec![0xff].into()))];
    server.store("binary", &[NewRecord { key: Some(vec![0xff].into()), headers, ..NewRecord::text("no JSON") }]);
    let script =
        "const copy = (record) => ({ headers: [...record.headers], text: new Map(record.textHeaders).get('tenant') });
        transform({ transform: (record) => ({ emit: [copy(record)] }) })";
    push(server, "tenant", script).ok();
    let stored = get(server, "v1/topics/binary/records");
    let copied = get(server, "v1/topics/binary/records?filter=module:tenant");
    assert_eq!(copied["records"][0]["headers"], stored["records"][0]["headers"]);
    assert_eq!(server.levada(&["consume", "binary", "--filter=module:tenant", "--template=%v"]).ok(), "acme\n");
}

fn a_state_keeps_its_lack_of_a_prototype(server: &Server) {
    server.levada(&["topic", "create", "names"]).ok();
    server.pipe(&["produce", "names"], "\"Zoe\"\n\"constructor\"\n\"ana\"\n").ok();
    let script = "stateful({ handle({ state = Object.create(null), record: { value } }) {
          state[value] = (state[value] ?? 0) + 1;
          return { state, emit: [{ value: Object.entries(state).sort(([a], [b]) => a.localeCompare(b)).join(' ') }] };
        } })";
    push(server, "counted", script).ok();
    let definition = json!({ "group_by": { "json": [] }, "stateful": { "module": "counted" } });
    process(server, "counted", "names", definition, "ana,1 constructor,1 Zoe,1");
}

fn a_failed_stateful_call_leaves_nothing_in_the_variables(server: &Server) {
    server.levada(&["topic", "create", "ids"]).ok();
    server.pipe(&["produce", "ids"], "{\"id\":\"a\"}\n{\"id\":\"bad\"}\n").ok();
    let script = "const seen = new Set();
        stateful({ handle({ record: { value: { id } } }) {
          if (id === 'bad') throw new Error('bad');
          const text = `${seen.has(id) ? 'again' : 'first'} ${id}`;
          seen.add(id);
          return { emit: [{ value: text }] };
        } })";
    push(server, "first-ids", script).ok();
    let definition = json!({ "group_by": { "json": "/id" }, "stateful": { "module": "first-ids" } });
    process(server, "first-ids", "ids", definition, "first a");
}

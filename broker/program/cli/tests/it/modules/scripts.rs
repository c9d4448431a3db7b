//! Scripts in the real interpreter. The cases share one broker, and later ones use the topics of earlier ones. The
//! tests of the dashboard have the dry runs.

mod bad_records;
mod cuts;

use std::path::Path;

use serde_json::json;

use super::{get, text};
use crate::compiled::{interpreter_or_assert_rejection, share_interpreter};
use crate::program::{Printed, Server, slowly, write_file};

const KEEP_ALL: &str = "filter({ keep: () => true })";

#[test]
fn scripts_of_all_worlds_and_functions_run_and_survive_a_restart() {
    if interpreter_or_assert_rejection().is_none() {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    share_interpreter(dir.path());
    let server = Server::on(dir.path(), &[]);
    files_of_projects_run_unchanged(&server);
    imports_and_exports_have_their_usual_forms(&server);
    an_error_names_its_line(&server);
    scripts_share_no_instance(&server);
    a_clone_keeps_the_digits(&server);
    the_log_shows_what_json_would_lose(&server);
    a_comparison_names_the_records_that_differ(&server);
    unsigned_integers_cross_the_bindings(&server);
    functions_have_a_body(&server);
    a_function_without_parameters_makes_ids_and_keeps_its_module(&server);
    functions_return_exact_values_or_fail(&server);
    a_script_gets_the_parts_that_it_reads(&server);
    a_persistent_query_keeps_the_code_of_its_function(&server);
    super::script_instances::run(&server);
    bad_records::run(&server);
    server.terminate();
    let server = Server::on(dir.path(), &[]);
    assert_eq!(server.select("shout(s) FROM words"), ["ÄB"]);
    crate::projects::manifests::new_code_rebuilds_its_queries_and_a_rolled_back_version_stays_inactive(server);
}

fn files_of_projects_run_unchanged(server: &Server) {
    let templates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../plugins/templates/js");
    for world in ["transform", "partitioner", "assignor", "aggregator", "stateful"] {
        let pushed =
            server.levada(&["module", "push", world, text(&templates.join(format!("{world}.js"))), "--output=json"]);
        assert_eq!(pushed.json()["worlds"], json!([world]));
    }
    let create = r#"topic create amounts --partitions=8 --config=partitioner=module:partitioner
        --config=validator=module:transform --config=validator.config={"at_least":1}"#;
    server.levada(&create.split_whitespace().collect::<Vec<_>>()).ok();
    assert!(server.pipe(&["produce", "amounts"], "{}").failed(1).contains("amount is not a number"));
    let records = [1, 2, 3].map(|n| json!({ "k": format!("a:{n}"), "amount": n }).to_string());
    server.pipe(&["produce", "amounts", "--key-pointer=/k"], records.join("\n")).ok();
    let consume = ["consume", "amounts", "--group=g", "--assignor=module:assignor", "--max=3", "--template=%p"];
    assert_eq!(server.levada(&consume).ok(), "4\n4\n4\n", "the partition of the key a");
    let stats = get(server, "v1/modules/assignor/stats");
    assert!(stats["calls"].as_u64() > Some(0) && stats["fallbacks"] == 0, "{stats}");

    sql(server, "CREATE AGGREGATE FUNCTION totals(JSON) RETURNS STRUCT<mean INT> AS MODULE 'aggregator'").ok();
    assert_eq!(server.select("totals(ROWVALUE) FROM amounts"), [r#""{""mean"":2}""#]);

    let stateful = json!({ "module": "stateful", "config": { "quiet_ms": 1 }, "clock": "wall" });
    let document = json!({ "sources": [{ "topic": "amounts" }], "stateful": stateful, "sink": { "topic": "sums" } });
    server.levada(&["topic", "create", "sums"]).ok();
    server.pipe(&["processor", "put", "p", "-"], document.to_string()).ok();
    slowly()
        .block_until("a timer fires", || server.levada(&["consume", "sums"]).ok().contains(r#"{"count":1,"sum":3}"#));
}

fn imports_and_exports_have_their_usual_forms(server: &Server) {
    for script in [
        "import * as levada from 'levada'\nexport default levada.filter({ keep: () => true })",
        "import{filter as f}from\"levada\";const m=f({keep(){}});export{m as default}",
        "#!/usr/bin/env node\rimport {\r  filter, // it's used\r} from './levada.js';\rexport function keep() {}\rfilter({ keep }) // end",
        "// import a from 'a'\n/* import 'b' */ const t = `\nexport default 1`, r = /import 'c'/, o = { export: 1 };
         if (!t.includes('export default') || o.export !== 1) throw t; filter({ keep() {} })",
    ] {
        push(server, "forms", script).ok();
    }
    push(server, "forms", KEEP_ALL).ok();
    let utf16: Vec<u8> = format!("\u{feff}{KEEP_ALL}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(push(server, "forms", utf16).ok().starts_with("already uploaded"));
}

fn an_error_names_its_line(server: &Server) {
    for (script, reason) in [
        ("\nimport _ from 'lodash';", "`levada module new NAME --world WORLD --lang js` (script.js:2)"),
        ("\n\nconst fs = require('fs');", "--lang js` (script.js:3)"),
        ("const z = await import('zod');", "not 'zod'"),
        (
            "\nconst x = await Promise.resolve(1);",
            "a script cannot use await; compute the value without a promise (script.js:2)",
        ),
        ("import { log as class } from 'levada';", "missing formal parameter (script.js:1)"),
        ("import { fliter } from 'levada';", "has no export fliter (script.js:1)"),
        ("import {\r\n  filter\r\n} from 'levada';\r\nlet a = ;\r\nlet b;", "';' (script.js:4)"),
        ("filter({\n  keep() {\n", "(script.js:2)"),
        ("\nnull.x;\n0", "cannot read property 'x' of null (script.js:2)"),
        ("export default (record) => true", "it must call one of filter"),
        ("transform((record) => 'pass')", "needs an object with the function transform"),
        ("filter({ keep() {} });\nfilter({ keep() {} });", "its own file (script.js:2)"),
        ("filter({ keep() {}, fields: ['vlaue'] })", "expected a list of key, value"),
        ("for (;;);", "it took too long"),
    ] {
        let refused = push(server, "wrong", script).failed(1);
        assert!(refused.contains(reason), "{script}: {refused}");
    }
    server.levada(&["module", "describe", "wrong"]).failed(1);
}

fn scripts_share_no_instance(server: &Server) {
    let script =
        "transform({ transform: () => ({ emit: [{ value: globalThis.calls = (globalThis.calls ?? 0) + 1 }] }) })";
    for name in ["one", "other"] {
        push(server, name, script).ok();
        let read = get(server, &format!("v1/topics/amounts/records?filter=module:{name}"));
        assert_eq!(read["records"][0]["value"], 1);
    }
}

fn a_clone_keeps_the_digits(server: &Server) {
    let value = r#"{"n":[820000000000000123,1.50,1e400]}"#;
    push(server, "clone", "transform({ transform: (record) => ({ emit: [structuredClone(record)] }) })").ok();
    server.levada(&["topic", "create", "digits"]).ok();
    server.pipe(&["produce", "digits"], value).ok();
    assert_eq!(server.levada(&["consume", "digits", "--filter=module:clone", "--template=%v"]).ok().trim(), value);
    for (value, warns) in [(value, false), ("[1.000000000000000001,1.000000000000000002]", true)] {
        let printed = server.pipe(&["module", "dry-run", "clone", "--format=json"], value);
        assert_eq!(printed.err.contains("may have the last digits of another number"), warns, "{printed:?}");
    }
}

fn the_log_shows_what_json_would_lose(server: &Server) {
    let values = "new Map([['a', 1]]), new Set([2]), { n: NaN, large: 2n ** 60n }, (s => s.add(s))(new Set())";
    push(server, "logs", format!("filter({{ keep() {{ console.log({values}); return true }} }})")).ok();
    let printed = server.pipe(&["module", "dry-run", "logs"], "{}");
    let expected = r#"[["a",1]] [2] {"n":"NaN","large":1152921504606846976} [object Set]"#;
    assert!(printed.err.contains(expected), "{printed:?}");
}

fn a_comparison_names_the_records_that_differ(server: &Server) {
    push(server, "compared", KEEP_ALL).ok();
    push(server, "compared", "filter({ keep: ({ value }) => value > 0 })").ok();
    for (records, differing) in [("1\n0\n", "1 record: 2"), ("0\n1\n0\n", "2 records: 1, 3")] {
        let printed = server.pipe(&["module", "dry-run", "compared", "--compare=2"], records).failed(1);
        assert!(printed.contains(&format!("the outputs differ for {differing}")), "{printed}");
    }
}

/// Each record has its own seed, so some of them have the top bit.
fn unsigned_integers_cross_the_bindings(server: &Server) {
    push(server, "seeds", "filter({ keep: (record, config, call) => (counter('seen'), call.seed >= 0n) })").ok();
    server.levada(&["topic", "create", "seeded"]).ok();
    server.pipe(&["produce", "seeded"], "1\n".repeat(64)).ok();
    assert_eq!(server.levada(&["consume", "seeded", "--filter=module:seeds"]).ok().lines().count(), 64);
}

fn functions_have_a_body(server: &Server) {
    let statements = "CREATE STREAM words (s STRING, id BIGINT, n INT); INSERT INTO words VALUES ('äb', 9007199254740993, NULL);
        CREATE FUNCTION shout(s STRING) RETURNS STRING LANGUAGE JAVASCRIPT AS $$ return s.toUpperCase() $$;
        CREATE FUNCTION tag(myId BIGINT, n INT) RETURNS STRING AS $js$ const t = `$${myId}`; return t + n; // it's ? $js$ LANGUAGE js;
        CREATE FUNCTION one_more(n INT) RETURNS INT STRICT LANGUAGE JAVASCRIPT AS 'return n + 1'";
    sql(server, statements).ok();
    assert_eq!(
        server.select("shout(s), tag(id, n), one_more(n), one_more(1) FROM words"),
        ["ÄB,$9007199254740993null,,2"]
    );
    let wrong =
        sql(server, "CREATE FUNCTION f(n INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$\nreturn n +* 1\n$$").failed(1);
    assert!(wrong.contains("(script.js:2)"), "{wrong}");
    let taken = sql(server, "CREATE FUNCTION forms(n INT) RETURNS INT LANGUAGE JAVASCRIPT AS ''").failed(1);
    assert!(taken.contains("would replace the module forms"), "{taken}");
    sql(server, "CREATE FUNCTION forms(INT) RETURNS INT AS MODULE 'forms'; DROP FUNCTION forms; DROP FUNCTION tag")
        .ok();
    server.levada(&["module", "describe", "forms"]).ok();
    server.levada(&["module", "describe", "tag"]).failed(1);
}

fn a_function_without_parameters_makes_ids_and_keeps_its_module(server: &Server) {
    let create = "CREATE FUNCTION IF NOT EXISTS new_id() RETURNS STRING LANGUAGE js AS 'return crypto.randomUUID()'";
    sql(server, create).ok();
    assert!(!sql(server, create).err.contains("differs"));
    assert!(sql(server, &create.replace("STRING", "JSON")).err.contains("differs"));
    assert!(server.levada(&["module", "delete", "new_id"]).failed(1).contains("use DROP FUNCTION"));
    assert_eq!(server.select("COUNT(DISTINCT new_id()), MIN(LEN(new_id())) FROM amounts"), ["3,36"]);

    let items = "SELECT EXPLODE(a) AS item, new_id() AS id FROM carts";
    let statements = format!(
        "CREATE STREAM carts (a ARRAY<INT>); INSERT INTO carts VALUES (ARRAY[1, 1, 2]); CREATE STREAM cart_items AS {items}"
    );
    sql(server, &statements).ok();
    let with_earlier_calls =
        "(SELECT EXPLODE(ARRAY[1, 1, one_more(1)]) AS item, new_id() AS id FROM carts WHERE one_more(a[1]) = 2)";
    for source in ["cart_items", &format!("({items})"), with_earlier_calls] {
        assert_eq!(server.select(&format!("COUNT(DISTINCT id), SUM(item) FROM {source}")), ["3,4"], "{source}");
    }
    let of_module = "CREATE FUNCTION built(INT) RETURNS STRING AS MODULE 'new_id';
        CREATE STREAM shared_ids AS SELECT EXPLODE(a) AS item, built(1) AS id FROM carts";
    assert!(sql(server, of_module).err.contains("use CROSS JOIN UNNEST"));
}

fn functions_return_exact_values_or_fail(server: &Server) {
    let create = |returns: &str, body: &str| {
        sql(server, &format!("CREATE OR REPLACE FUNCTION f(a BIGINT) RETURNS {returns} LANGUAGE js AS $$\n{body} $$"))
    };
    for (returns, body, expected) in [
        ("STRING", "export function f(id) { return typeof id + id % 10n }", "bigint0"),
        ("INT", "export default () => 7", "7"),
        ("STRING", "return String(JSON.parse(JSON.stringify([a + 1n]))[0])", "1541815603606036501"),
        ("INT", "for (i = sum = 0; i < 4; i++) sum += i; return sum", "6"),
        ("INT", "const down = (n) => n && 1 + down(n - 1); return down(1000)", "1000"),
        ("DATE", "return new Date('2026-01-31T23:00Z')", "2026-01-31"),
        ("TIME", "return new Date('2026-01-31T23:00Z')", "23:00:00"),
        ("STRUCT<b ARRAY<BYTES>>", "return { b: [Uint8Array.of(255)] }", "/w=="),
        ("STRING", "return new URL('/?q=%C3%A4+b', 'http://a').searchParams.get('q')", "ä b"),
        ("STRING", "return sha256('abc')", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
    ] {
        create(returns, body).ok();
        let rows = server.select("CAST(f(1541815603606036500) AS STRING) FROM words");
        assert!(rows[0].contains(expected), "{body}: {rows:?}");
    }
    for (digits, is_rounded) in [("15, 2", false), ("18, 0", false), ("18, 2", true)] {
        let head = format!("CREATE OR REPLACE FUNCTION g(p DECIMAL({digits})) RETURNS DOUBLE");
        let printed = sql(server, &format!("{head} LANGUAGE js AS $$ return p $$")).err;
        assert_eq!(printed.contains("rounds after 15 digits"), is_rounded, "{digits}: {printed}");
    }
    assert!(!create("BIGINT", "return BigInt(a) * 1000003n").err.contains("rounds above"));
    assert!(create("BIGINT", "return a * 1000003").err.contains("write BigInt(a) * 1000n"));
    server.select("f(1767225600123) FROM words");
    assert!(get(server, "v1/modules/f/logs").to_string().contains("its last digits may be wrong"));
    assert!(create("INT", "a + 1").failed(1).contains("the body returns nothing"));
    for (body, reason) in [
        ("if (a < 0) return 1", "f returned undefined: for NULL, return null"),
        ("return [1, NaN]", "f returned NaN as result[1]"),
        ("return { seen: new Set() }", "an instance of Set as result.seen"),
        ("return { kind: Symbol() }", "a symbol as result.kind"),
        ("const up = () => [1].map(up); return up()", "Maximum call stack size exceeded (script.js:2)"),
        ("return new Date(0).toLocaleDateString('en-CA')", "FORMAT_TIMESTAMP in SQL (script.js:2)"),
        ("return 'a'.localeCompare('b', undefined, { numeric: true })", "would ignore its locale"),
    ] {
        create("JSON", body).ok();
        let printed = sql(server, "SELECT f(1) FROM words").err;
        assert!(printed.contains(reason) && printed.contains("(script.js:"), "{body}: {printed}");
    }
}

fn a_script_gets_the_parts_that_it_reads(server: &Server) {
    let script = "const place = (all) => `${all.key} ${all.topic} ${all.offset}`;
        transform({ transform: (record) => ({ emit: [{ text: place(record) }] }) })";
    push(server, "places", script).ok();
    let read = server.levada(&["consume", "amounts", "--filter=module:places", "--template=%v"]).ok();
    assert_eq!(read, "a:1 amounts 0\na:2 amounts 1\na:3 amounts 2\n");
}

fn a_persistent_query_keeps_the_code_of_its_function(server: &Server) {
    let statements = "CREATE STREAM numbers (n INT); CREATE STREAM larger AS SELECT one_more(n) AS n FROM numbers;
        CREATE OR REPLACE FUNCTION one_more(n INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$ return n + 100 $$;
        INSERT INTO numbers VALUES (1)";
    sql(server, statements).ok();
    assert_eq!(server.select("one_more(n) FROM numbers"), ["101"]);
    assert_eq!(
        server.levada(&["consume", "larger", "--follow", "--max=1", "--from=earliest", "--template=%v"]).ok(),
        "{\"n\":2}\n"
    );
}

pub(super) fn push(server: &Server, name: &str, script: impl AsRef<[u8]>) -> Printed {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("script.js");
    write_file(&file, script);
    server.levada(&["module", "push", name, text(&file)])
}

pub(super) fn sql(server: &Server, statements: &str) -> Printed {
    server.pipe(&["sql"], statements)
}

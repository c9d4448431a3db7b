//! What the broker does around a script in the real interpreter. The test in `scripts` runs these cases with its
//! broker.

use serde_json::json;

use super::get;
use super::scripts::{push, sql};
use crate::program::Server;

pub(super) fn run(server: &Server) {
    a_failed_call_leaves_nothing_in_the_variables(server);
    endless_allocation_names_the_memory(server);
    a_declaration_warns_of_dates_and_of_queries_with_earlier_code(server);
}

fn a_failed_call_leaves_nothing_in_the_variables(server: &Server) {
    let script = "const seen = new Set();
        filter({ keep({ value }) { if (value === 3) throw new Error('bad'); return !seen.has(value) && !!seen.add(value); } })";
    push(server, "unseen", script).ok();
    server.levada(&["topic", "create", "four"]).ok();
    server.pipe(&["produce", "four"], "1\n2\n3\n4\n").ok();
    let read = get(server, "v1/topics/four/records?filter=module:unseen");
    let values: Vec<_> = read["records"].as_array().expect("records").iter().map(|record| &record["value"]).collect();
    assert_eq!(values, [&json!(1), &json!(2)], "the records before the failed one");
}

fn endless_allocation_names_the_memory(server: &Server) {
    push(server, "greedy", "filter({ keep() { for (const all = []; ; ) all.push(new Uint8Array(1 << 24)); } })").ok();
    let error = server.levada(&["consume", "four", "--filter=module:greedy", "--max=1"]).failed(1);
    assert!(error.contains("bytes of memory"), "{error}");
}

fn a_declaration_warns_of_dates_and_of_queries_with_earlier_code(server: &Server) {
    let create =
        "CREATE OR REPLACE FUNCTION later(d DATE, x FLOAT64) RETURNS INT64 IMMUTABLE LANGUAGE js AS 'return d + 1'";
    assert!(sql(server, create).err.contains("write new Date(d * 86400000)"));
    sql(server, "CREATE STREAM days (d DATE); CREATE STREAM later_days AS SELECT later(d, 0) AS n FROM days").ok();
    for (step, is_behind) in [("+ 1", false), ("+ 2", true), ("+ 3", true), ("+ 1", false)] {
        let warnings = sql(server, &create.replace("+ 1", step)).err;
        assert_eq!(warnings.contains("the query later_days keeps the earlier code"), is_behind, "{step}: {warnings}");
    }
}

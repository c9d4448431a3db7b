//! The broker's instructions for each record, counted by callgrind: `.ci/instructions`. It fails if a count is more
//! than a tenth above the one in `instructions/counts.json`.
//!
//! Further arguments select among the loads in `run`. The committed counts are those of the profile `dist` on x86-64.
//! `LEVADA_BLESS=1` writes the new counts into the file.

mod callgrind;
mod loads;

use std::collections::BTreeMap;
use std::fs;

use callgrind::CountedBroker;

use crate::measuring::samples::Samples;
use crate::measuring::{is_wanted, table, temporary_dir};

const COUNTS_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/levada/instructions/counts.json");
const RATIO_MAX: f64 = 1.1;

/// Prepares a load on an empty broker, and returns its instructions for each record.
type Load = fn(&CountedBroker) -> u64;

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
pub(crate) fn run() {
    let all: [(&str, Load); 14] = [
        ("http-produce-one", loads::http_produce_one),
        ("http-produce-hundred", loads::http_produce_hundred),
        ("http-read", loads::http_read),
        ("kafka-produce", loads::kafka_produce),
        ("kafka-fetch", loads::kafka_fetch),
        ("push", loads::push),
        ("queue", loads::queue),
        ("sql-aggregate", loads::sql_aggregate),
        ("sql-join", loads::sql_join),
        ("module-rust", loads::rust_module),
        ("module-javascript", loads::javascript_module),
        ("script", loads::script),
        ("live-query", loads::live_query),
        ("inlet", loads::inlet),
    ];
    let text = fs::read_to_string(COUNTS_FILE).expect("the repository has the counts");
    let mut counts: BTreeMap<String, u64> = serde_json::from_str(&text).expect("a count for each name");
    let mut risen = Vec::new();
    table::head();
    for (name, load) in all.into_iter().filter(|(name, _)| is_wanted(name)) {
        let dir = temporary_dir();
        let count = load(&CountedBroker::start(dir.path()));
        let Some(committed) = counts.insert(name.to_owned(), count) else {
            table::figure(name, &count.to_string());
            risen.push(name);
            continue;
        };
        let ratio = count as f64 / committed as f64;
        table::row(name, &count.to_string(), &format!("committed {committed}"), Samples::single(ratio));
        if ratio > RATIO_MAX {
            risen.push(name);
        }
    }
    if std::env::var_os("LEVADA_BLESS").is_some() {
        let text = serde_json::to_string_pretty(&counts).expect("plain numbers");
        return fs::write(COUNTS_FILE, text + "\n").expect("the disk takes it");
    }
    assert!(
        risen.is_empty(),
        "the instructions of {} rose by more than a tenth, or have no committed count: fix the cause, or accept them \
         with LEVADA_BLESS=1",
        risen.join(", ")
    );
}

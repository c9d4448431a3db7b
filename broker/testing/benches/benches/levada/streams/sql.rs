//! SQL over stored records: persistent queries, a bounded query and look-ups. Rates are for each second of the broker's
//! CPU time.

use std::collections::HashMap;
use std::time::Instant;

use reqwest::Method;
use serde_json::{Value, json};

use super::cases::{self, Loaded, REQUEST_RECORDS, Setting};
use crate::measuring::broker::Broker;
use crate::measuring::latency::Percentiles;
use crate::measuring::orders::{self, CUSTOMERS};
use crate::measuring::process::program;
use crate::measuring::samples::Samples;
use crate::measuring::{median, table, thread_cpu_ns};

const FIELDS: &str = "customer STRING, shop STRING, time BIGINT, amount BIGINT";
const PAID: &str = "SELECT i.id AS id, i.customer AS customer, p.amount AS amount";

/// The statements for a persistent query, with the names that the processors of all measurements have.
pub(crate) struct Persistent {
    pub(crate) create: String,
    drop: String,
}

/// `WHERE` passes half of the records, as the filter step does.
pub(crate) fn select(setting: &Setting<'_>) {
    let loaded = with_orders(setting);
    let filter = json!({ "steps": [{ "filter": { "json": "/amount", "greater": 499 } }] });
    let query = Persistent::new("STREAM", "SELECT id, customer, amount FROM orders WHERE amount > 499");
    let rows = orders::filter(&loaded.values);
    compare(&loaded, "SQL: WHERE and three columns", &query, ("filter step", &filter), rows);
}

/// Two aggregates with a row for each record.
pub(crate) fn aggregate(setting: &Setting<'_>) {
    let loaded = with_orders(&Setting { records: setting.records / 2, ..*setting });
    let count = json!({ "group_by": { "json": "/customer" }, "aggregate": { "count": {} } });
    compare(
        &loaded,
        "SQL: COUNT and SUM, 10,000 keys",
        &totals(),
        ("built-in count", &count),
        loaded.values.len() as u64,
    );
}

/// Each order has one customer, and each invoice one payment. The rates count the records of both sides.
pub(crate) fn joins(setting: &Setting<'_>) {
    let Loaded { broker, values, rounds, .. } = with_orders(&Setting { records: setting.records / 4, ..*setting });
    run(&broker, "CREATE TABLE customers (id STRING PRIMARY KEY, name STRING)");
    broker.ask(Method::POST, "/v1/topics/customers/records", "application/json", orders::customers());
    declare_pairs(&broker);
    let all = values.len() as u64;
    let pairs = values.len() as u64 / 2;
    store_pairs(&broker, &values[..values.len() / 2]);
    for name in ["invoice_table", "payment_table"] {
        run(&broker, &format!("CREATE TABLE {name} (id STRING PRIMARY KEY, {FIELDS})"));
        store_by_id(&broker, name, &values[..values.len() / 2]);
    }

    let named = "SELECT o.id AS id, c.name, o.amount FROM orders o JOIN customers c ON o.customer = c.id";
    let tables = format!("{PAID} FROM invoice_table i JOIN payment_table p ON i.id = p.id");
    for (what, query, records, rows) in [
        ("SQL: join of a stream and a table of 10,000 rows", Persistent::new("STREAM", named), all + CUSTOMERS, all),
        ("SQL: join of two streams", stream_join(), 2 * pairs, pairs),
        ("SQL: join of two tables", Persistent::new("TABLE", &tables), 2 * pairs, pairs),
    ] {
        let seconds = (0..rounds).map(|_| query.cpu_seconds(&broker, rows)).collect();
        table::figure(what, &format!("{:.0}/s", records as f64 / median(seconds)));
    }
}

/// A rebuild against the first computation of the same query. It ends when the new query has its state.
pub(crate) fn rebuild(setting: &Setting<'_>) {
    let Loaded { broker, values, rounds, .. } = with_orders(&Setting { records: setting.records / 2, ..*setting });
    let rows = values.len() as u64;
    let url = format!("http://127.0.0.1:{}", broker.server.port);
    for (what, query) in [
        ("a stream", Persistent::new("STREAM", "SELECT id, customer, amount FROM orders")),
        ("a table of 10,000 keys", totals()),
        (
            "a table with a key for each record",
            Persistent::new("TABLE", "SELECT id, SUM(amount) AS total FROM orders GROUP BY id"),
        ),
    ] {
        let mut first = Vec::new();
        let mut again = Vec::new();
        for _ in 0..rounds {
            first.push(cpu_seconds(&broker, rows, &|| run(&broker, &query.create)));
            let before = broker.server.cpu_seconds();
            let output =
                program().args(["sql", "REBUILD p ACCEPT REPEATS"]).env("LEVADA_URL", &url).output().expect("it runs");
            assert!(output.status.success(), "{output:?}");
            wait_for_rows(&broker, rows);
            again.push(broker.server.cpu_seconds() - before);
            run(&broker, &query.drop);
        }
        print_rates(&format!("SQL: rebuild of {what}"), values.len(), again, ("first computation", first));
    }
}

/// A query that ends, against a loop with a hash map. `WHERE` passes half of the records.
pub(crate) fn bounded(setting: &Setting<'_>) {
    let Loaded { broker, values, rounds, .. } = with_orders(setting);
    for (what, condition, amount_min) in [("GROUP BY", "", 0), ("WHERE and GROUP BY", "WHERE amount >= 500", 500)] {
        let query =
            format!("SELECT customer, COUNT(*) AS n, SUM(amount) AS total FROM orders {condition} GROUP BY customer");
        let mut ours = Vec::new();
        let mut looped = Vec::new();
        for _ in 0..rounds {
            let begun_ns = thread_cpu_ns();
            let expected = orders::totals(&values, amount_min);
            looped.push((thread_cpu_ns() - begun_ns) / 1e9);

            let before = broker.server.cpu_seconds();
            let rows = rows(&broker, &query);
            ours.push(broker.server.cpu_seconds() - before);
            let found: HashMap<_, _> = rows.iter().filter_map(to_total).collect();
            assert!(rows.len() == expected.len() && found == expected, "the loop and the query agree");
        }
        print_rates(&format!("SQL: bounded {what}, 10,000 keys"), values.len(), ours, ("plain loop", looped));
    }
}

/// One request at a time, for keys all over a topic with one key for each record.
pub(crate) fn lookup(setting: &Setting<'_>) {
    let broker = cases::start(setting.dir);
    let values = orders::values(0..setting.records);
    cases::create(&broker, "invoices", 1);
    store_by_id(&broker, "invoices", &values);
    let mut times_ms = (0..=setting.records / 500).map(|round| {
        let offset = round * 2_654_435_761 % setting.records;
        let begun = Instant::now();
        let found = broker.get(&format!("/v1/topics/invoices/lookup?key=order-{offset:08}"));
        assert_eq!(found["offset"], offset, "{found}");
        begun.elapsed().as_secs_f64() * 1e3
    });
    let first_ms = times_ms.next().expect("the request that builds the index");
    let figure = format!("{}; the first {first_ms:.0} ms", Percentiles::of(times_ms.collect()));
    table::figure(&format!("look-up among {} keys", setting.records), &figure);
}

/// A stream join whose keys never return, on a broker with the default limits. Its input arrives in ten parts.
pub(crate) fn join_memory(setting: &Setting<'_>) {
    let broker = Broker::start(setting.dir, &[]);
    declare_pairs(&broker);
    cases::create(&broker, "out", 1);
    run(&broker, &stream_join().create);
    let mut resident_mib = Vec::new();
    for part in 0..10 {
        let end = (part + 1) * setting.records;
        // Small steps: an invoice must not be late when its payment arrives.
        for first in (part * setting.records..end).step_by(REQUEST_RECORDS) {
            store_pairs(&broker, &orders::values(first..end.min(first + REQUEST_RECORDS as u64)));
        }
        wait_for_rows(&broker, end);
        resident_mib.push((broker.server.resident_kib() / 1024).to_string());
    }
    let what = format!("SQL: resident memory after each tenth of a stream join of {} keys", 10 * setting.records);
    table::figure(&what, &format!("{} MiB", resident_mib.join(", ")));
}

impl Persistent {
    fn new(kind: &str, query: &str) -> Self {
        let create = format!("CREATE {kind} p WITH (KAFKA_TOPIC='out') AS {query}");
        Self { create, drop: format!("DROP {kind} p DELETE TOPIC") }
    }

    fn cpu_seconds(&self, broker: &Broker, rows: u64) -> f64 {
        let seconds = cpu_seconds(broker, rows, &|| run(broker, &self.create));
        run(broker, &self.drop);
        seconds
    }
}

/// A broker with the stream `orders`.
pub(crate) fn with_orders(setting: &Setting<'_>) -> Loaded {
    let loaded = Loaded::new(setting);
    declare_orders(&loaded.broker);
    loaded
}

pub(crate) fn declare_orders(broker: &Broker) {
    run(broker, &format!("CREATE STREAM orders (id STRING, {FIELDS}) WITH (KAFKA_TOPIC='in')"));
}

/// Runs statements that return no rows.
pub(crate) fn run(broker: &Broker, statements: &str) {
    assert!(rows(broker, statements).is_empty());
}

fn rows(broker: &Broker, statements: &str) -> Vec<Value> {
    let text = broker.text(Method::POST, "/v1/sql", "application/sql", statements.into());
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let lines = lines.inspect(|line| assert!(line["type"] != "problem" && line["type"] != "warning", "{line}"));
    lines.filter_map(|mut line| line.get_mut("row").map(Value::take)).collect()
}

fn to_total(row: &Value) -> Option<(&str, (u64, u64))> {
    Some((row["customer"].as_str()?, (row["n"].as_u64()?, row["total"].as_u64()?)))
}

pub(crate) fn totals() -> Persistent {
    Persistent::new("TABLE", "SELECT customer, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY customer")
}

pub(crate) fn stream_join() -> Persistent {
    Persistent::new("STREAM", &format!("{PAID} FROM invoices i JOIN payments p WITHIN 10 SECONDS ON i.id = p.id"))
}

pub(crate) fn declare_pairs(broker: &Broker) {
    for name in ["invoices", "payments"] {
        run(broker, &format!("CREATE STREAM {name} (id STRING KEY, {FIELDS})"));
    }
}

pub(crate) fn store_pairs(broker: &Broker, values: &[String]) {
    store_by_id(broker, "invoices", values);
    store_by_id(broker, "payments", values);
}

fn store_by_id(broker: &Broker, topic: &str, values: &[String]) {
    cases::store_in(broker, topic, values, |order| order.id);
}

/// Runs a persistent query and a document alternately. Both must write `rows`.
fn compare(loaded: &Loaded, what: &str, query: &Persistent, (other, document): (&str, &Value), rows: u64) {
    let Loaded { broker, values, rounds, .. } = loaded;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..*rounds {
        theirs.push(cpu_seconds(broker, rows, &|| cases::put(broker, document.clone())));
        cases::delete_processor_and_sink(broker);
        ours.push(query.cpu_seconds(broker, rows));
    }
    print_rates(what, values.len(), ours, (other, theirs));
}

/// The broker's CPU time from the creation of the processor until it has committed `rows`.
fn cpu_seconds(broker: &Broker, rows: u64, create: &dyn Fn()) -> f64 {
    cases::create(broker, "out", 1);
    let before = broker.server.cpu_seconds();
    create();
    wait_for_rows(broker, rows);
    broker.server.cpu_seconds() - before
}

pub(crate) fn wait_for_rows(broker: &Broker, rows: u64) {
    assert_eq!(cases::total(&cases::wait_for(broker, "records_out", rows), "records_out"), rows);
}

fn print_rates(what: &str, records: usize, our_seconds: Vec<f64>, (other, their_seconds): (&str, Vec<f64>)) {
    let [ours, theirs] =
        [our_seconds, their_seconds].map(|seconds| Samples::of(&seconds, |seconds| records as f64 / seconds));
    table::row(what, &format!("{ours:.0}/s"), &format!("{other} {theirs:.0}/s"), ours.ratio_to(&theirs));
}

//! The measurements of mirrors. Each round has a new database and a new broker.

use std::time::Instant;

use reqwest::Method;
use serde_json::{Value, json};

use super::set_up::{Receiver, SetUp};
use crate::live::Size;
use crate::live::pages::Pages;
use crate::live::shops::ticks;
use crate::measuring::broker::Broker;
use crate::measuring::latency::{Percentiles, print_comparison, to_ms};
use crate::measuring::process::cpu_seconds_of;
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::table;

/// The mirrored tables of pgbench. Its fourth table has no key.
const PGBENCH_TABLES: &str = "pgbench_accounts, pgbench_tellers, pgbench_branches";
/// A transaction of `pgbench` updates one row in each of these tables.
const CHANGES_OF_TRANSACTION: f64 = 3.0;
const ACCOUNTS: &str = "CREATE TABLE accounts (id int PRIMARY KEY, branch int, balance int, filler char(84))";
/// PostgreSQL stores each `body` outside of its row, and omits it from the stream while it stays the same.
const NOTES: &str = "CREATE TABLE notes (id int PRIMARY KEY, n int, body text); \
    ALTER TABLE notes ALTER body SET STORAGE EXTERNAL";
/// Slow enough that the mirror commits each of them at once.
const QUIET_COMMITS_A_SECOND: u64 = 8;
const SHOPS: u64 = 50;
const ORDERS_OF_SHOP: u64 = 100;
const SHOP_TABLES: &str = "CREATE TABLE orders (id INT PRIMARY KEY, shop INT, total INT); \
    CREATE TABLE items (id INT PRIMARY KEY, shop INT, order_id INT, amount INT)";
const JOIN: &str =
    "SELECT o.id, o.total, i.amount FROM items i JOIN orders o ON o.id = i.order_id WHERE i.shop = ? ORDER BY o.id";

/// Where the tables of a live join get their rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    Mirror,
    Http,
}

pub(super) fn changes(size: Size) {
    let [ours, theirs] = measure_interleaved(&[()], size.rounds, |()| {
        let mut set_up = SetUp::start();
        set_up.pgbench(&["--initialize", "--quiet"]);
        set_up.mirror(PGBENCH_TABLES);
        let sender = set_up.number("SELECT active_pid FROM pg_replication_slots WHERE NOT temporary");
        let before = cpu_seconds_of(sender);
        let ours = set_up.cpu_seconds_of(|set_up| {
            set_up.pgbench(&["--no-vacuum", "--protocol=prepared", "--client=2", &format!("--time={}", size.seconds)]);
            set_up.catch_up();
        });
        let changes = f64::from(set_up.number("SELECT COUNT(*) FROM pgbench_history")) * CHANGES_OF_TRANSACTION;
        [ours, cpu_seconds_of(sender) - before].map(|seconds| seconds * 1e6 / changes)
    });
    print("a mirror of pgbench: CPU time for a change", &ours[0], "PostgreSQL's sender", &theirs[0], "µs");
}

/// The first update includes the build of the key index.
pub(super) fn large_values(size: Size) {
    let rows = size.of(30_000);
    let [in_order, shuffled, changed] = measure_interleaved(&[()], size.rounds, |()| {
        let mut set_up = SetUp::start();
        let body = "repeat(md5(id::text), 96)";
        set_up
            .application
            .run(&format!("{NOTES}; INSERT INTO notes SELECT id, 0, {body} FROM generate_series(1, {rows}) id"));
        set_up.mirror("notes");
        let updates = [
            "UPDATE notes SET n = 1",
            "DO $$ DECLARE wanted int; BEGIN FOR wanted IN SELECT id FROM notes ORDER BY md5(id::text) LOOP \
             UPDATE notes SET n = 2 WHERE id = wanted; END LOOP; END $$",
            "UPDATE notes SET body = reverse(body)",
        ];
        updates.map(|update| {
            let seconds = set_up.cpu_seconds_of(|set_up| {
                set_up.application.run(update);
                set_up.catch_up();
            });
            seconds * 1e3
        })
    });
    for (order, kept) in [("the topic's", in_order), ("random", shuffled)] {
        let what = format!("a mirror's update of {rows} rows that keeps values of 3 kB, in {order} order: CPU time");
        print(&what, &kept[0], "an update that changes them", &changed[0], "ms");
    }
}

pub(super) fn copies(size: Size) {
    let rows = size.of(1_000_000);
    let [first, again, theirs] = measure_interleaved(&[()], size.rounds, |()| {
        let mut set_up = SetUp::start();
        set_up.application.run(&format!("{ACCOUNTS}; {}; VACUUM ANALYZE", insert_accounts(rows)));
        let backend = set_up.number("SELECT pg_backend_pid()");
        let before = cpu_seconds_of(backend);
        set_up.application.run(r"COPY accounts TO STDOUT \g /dev/null \\ SELECT");
        let theirs = cpu_seconds_of(backend) - before;
        let first = set_up.cpu_seconds_of(|set_up| set_up.mirror("accounts"));
        let again = set_up.cpu_seconds_of(|set_up| assert_eq!(set_up.copy_again(), 0, "the rows are the same"));
        [first, again, theirs].map(|seconds| seconds * 1e3)
    });
    print(&format!("a mirror's first copy of {rows} rows: CPU time"), &first[0], "PostgreSQL's COPY", &theirs[0], "ms");
    let what = format!("a mirror's copy of {rows} rows without differences: CPU time");
    print(&what, &again[0], "the first copy", &first[0], "ms");
}

/// Both times begin with the application's statement.
pub(super) fn latency(size: Size) {
    let rounds = (0..size.rounds).map(|_| {
        let mut set_up = SetUp::start();
        set_up.application.run(&format!("{ACCOUNTS}; {}", insert_accounts(1)));
        set_up.broker.json(Method::POST, "/v1/topics", &json!({ "name": "balances", "partitions": 1 }));
        let mut receiver = Receiver::start(&mut set_up);
        let theirs = time_commits(&mut set_up, size, &mut |broker| {
            receiver.wait_for_commit();
            execute(broker, vec![json!({ "topic": "balances", "key": "1", "value": { "id": 1, "balance": 1 } })]);
        });
        drop(receiver);

        set_up.mirror("accounts");
        let page = Pages::open_live(&set_up.broker, 1, &["SELECT id, balance FROM accounts"]);
        page.seen.take_versions();
        let ours = time_commits(&mut set_up, size, &mut |_| {
            page.seen.wait_for_versions(1);
            page.seen.take_versions();
        });
        (ours, theirs)
    });
    let (ours, theirs): (Vec<_>, Vec<_>) = rounds.unzip();
    let baseline = "pg_recvlogical and a transaction over HTTP";
    print_comparison("from a commit in PostgreSQL to a quiet page", &ours, baseline, &theirs);
}

pub(super) fn memory(size: Size) {
    let rows = size.of(2_000_000);
    let [followed, copied] = measure_interleaved(&[rows, rows / 10], size.rounds, |rows| {
        let mut following = SetUp::start();
        following.application.run(ACCOUNTS);
        following.mirror("accounts");
        following.application.run(&insert_accounts(*rows));
        following.catch_up();
        let followed = following.broker.server.memory_kib("VmHWM:");
        drop(following);

        let mut copying = SetUp::start();
        copying.application.run(&format!("{ACCOUNTS}; {}", insert_accounts(*rows)));
        copying.mirror("accounts");
        copying.copy_again();
        [followed, copying.broker.server.memory_kib("VmHWM:")].map(|kib| kib as f64 / 1024.0)
    });
    for (what, mib) in [("a mirror's transaction", followed), ("a mirror's first and second copy", copied)] {
        print(&format!("{what} of {rows} rows: most memory"), &mib[0], "a tenth of the rows", &mib[1], "MiB");
    }
}

/// Each transaction changes an order and its item in each shop.
pub(super) fn live_join(size: Size) {
    let [cpu_us] = measure_interleaved(&[Writer::Mirror, Writer::Http], size.rounds, |writer| {
        let mut set_up = SetUp::start();
        if *writer == Writer::Mirror {
            set_up.application.run(SHOP_TABLES);
            set_up.mirror("orders, items");
        } else {
            set_up.broker.json(Method::POST, "/v1/sql", &json!({ "sql": SHOP_TABLES }));
        }
        for order in 0..ORDERS_OF_SHOP {
            writer.set_amounts(&mut set_up, order, 0);
        }
        let pages = Pages::open_live(&set_up.broker, SHOPS, &[JOIN]);
        let commits = size.seconds * QUIET_COMMITS_A_SECOND;
        let seconds = set_up.cpu_seconds_of(|set_up| {
            for (amount, _) in (1..=commits).zip(ticks(Instant::now(), QUIET_COMMITS_A_SECOND)) {
                pages.seen.take_versions();
                writer.set_amounts(set_up, amount % ORDERS_OF_SHOP, amount);
                pages.seen.wait_for_versions(SHOPS);
            }
        });
        [seconds * 1e6 / (commits * SHOPS) as f64]
    });
    let what = format!("a live join of {ORDERS_OF_SHOP} rows of a mirror: CPU time for a version, with the writes");
    print(&what, &cpu_us[0], "tables that share no commit", &cpu_us[1], "µs");
}

impl Writer {
    fn set_amounts(self, set_up: &mut SetUp, order: u64, amount: u64) {
        let first = order * SHOPS;
        match self {
            Self::Mirror => {
                let shops = format!("FROM generate_series(0, {SHOPS} - 1) shop ON CONFLICT (id) DO UPDATE SET");
                set_up.application.run(&format!(
                    r"INSERT INTO orders SELECT {first} + shop, shop, {amount} {shops} total = {amount} \;
                    INSERT INTO items SELECT {first} + shop, shop, {first} + shop, {amount} {shops} amount = {amount}"
                ));
            }
            Self::Http => {
                let records = (0..SHOPS).flat_map(|shop| {
                    let id = first + shop;
                    let order = json!({ "id": id, "shop": shop, "total": amount });
                    let item = json!({ "id": id, "shop": shop, "order_id": id, "amount": amount });
                    [("orders", order), ("items", item)]
                        .map(|(topic, value)| json!({ "topic": topic, "key": id.to_string(), "value": value }))
                });
                execute(&set_up.broker, records.collect());
            }
        }
    }
}

fn insert_accounts(rows: u64) -> String {
    format!("INSERT INTO accounts SELECT id, id / 100000, 0, '' FROM generate_series(1, {rows}) id")
}

fn execute(broker: &Broker, records: Vec<Value>) {
    broker.json(Method::POST, "/v1/transactions/execute", &json!({ "records": Value::Array(records) }));
}

/// The time from the start of each statement until `deliver` returns. The first one warms up, and does not count.
fn time_commits(set_up: &mut SetUp, size: Size, deliver: &mut dyn FnMut(&Broker)) -> Percentiles {
    let commits = (0..=size.seconds * QUIET_COMMITS_A_SECOND).zip(ticks(Instant::now(), QUIET_COMMITS_A_SECOND));
    let times_ms = commits.map(|_| {
        let begun = Instant::now();
        set_up.application.run("UPDATE accounts SET balance = balance + 1");
        deliver(&set_up.broker);
        to_ms(begun.elapsed())
    });
    Percentiles::of(times_ms.skip(1).collect())
}

fn print(what: &str, ours: &Samples, baseline: &str, theirs: &Samples, unit: &str) {
    table::row(what, &format!("{ours:.1} {unit}"), &format!("{baseline} {theirs:.1} {unit}"), ours.ratio_to(theirs));
}

//! The baseline: PostgreSQL with covering indexes and prepared statements. A pool of connections polls each dashboard
//! once a second, with one round trip for its five tiles. Like Levada's topics here, it does not wait for the disk. No
//! web server stands before it.

use std::time::{Duration, Instant};

use super::shops::{Delays, Shops, TILES, now_ms, ticks};
use crate::measuring::latency::Percentiles;
use crate::measuring::postgres::{Connection, Postgres};

const CONNECTIONS: u64 = 5;
const TABLES: &str = "
    CREATE TABLE products (id int PRIMARY KEY, name text);
    CREATE TABLE orders (id int PRIMARY KEY, shop int, product int, amount int);
    CREATE TABLE hits (shop int, page text, visitor int, ts timestamptz)";
const INDEXES: &str = "
    CREATE INDEX ON orders (shop, id) INCLUDE (product, amount);
    CREATE INDEX ON hits (shop, ts) INCLUDE (page, visitor);
    CREATE INDEX ON hits (shop);
    VACUUM ANALYZE;
    CHECKPOINT";

/// The cores that the server uses, and the delays of the writes.
pub(super) fn measure(shops: Shops, seconds: u64) -> (f64, Percentiles) {
    let server = Postgres::start();
    let mut writer = server.connect();
    writer.load(shops);
    let mut pool: Vec<_> = (0..CONNECTIONS).map(|_| server.connect()).collect();
    for connection in &mut pool {
        connection.prepare(&TILES.map(str::to_owned));
    }
    let delays = &Delays::default();
    let before = server.cpu_seconds();
    let began = Instant::now();
    let percentiles = std::thread::scope(|scope| {
        for (first, connection) in (0..).zip(&mut pool) {
            // The order of the polls must not follow that of the writes.
            let own: Vec<_> =
                (first..shops.count).step_by(CONNECTIONS as usize).map(|n| n * 7_919 % shops.count).collect();
            let start = began + Duration::from_secs(first) / shops.count as u32;
            scope.spawn(move || {
                // Two further rounds show the last writes.
                let polls = own.repeat(seconds as usize + 2).into_iter().zip(ticks(start, own.len() as u64));
                polls.for_each(|(shop, _)| connection.poll(shop, delays));
            });
        }
        shops.write(seconds, delays, &mut |source, n| writer.insert(source.name(), &shops.row(source, n, now_ms())))
    });
    ((server.cpu_seconds() - before) / began.elapsed().as_secs_f64(), percentiles)
}

impl Connection {
    fn load(&mut self, shops: Shops) {
        self.run(TABLES);
        let now_ms = now_ms();
        for (source, count) in shops.history() {
            self.fill(source.name(), count, &|n| shops.row(source, n, now_ms));
        }
        self.run(INDEXES);
    }

    /// Gives a new table its first rows, which are JSON objects.
    pub(super) fn fill(&mut self, table: &str, count: u64, row: &dyn Fn(u64) -> String) {
        self.run(&format!(
            "PREPARE add_{table}(json) AS INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, $1)"
        ));
        for first in (0..count).step_by(1_000) {
            let rows: Vec<_> = (first..count.min(first + 1_000)).map(row).collect();
            self.insert(table, &rows.join(","));
        }
    }

    /// Inserts rows into a table that is already filled. `rows` are JSON objects with commas between them.
    pub(super) fn insert(&mut self, table: &str, rows: &str) {
        self.run(&format!("EXECUTE add_{table}('[{rows}]')"));
    }

    pub(super) fn prepare(&mut self, queries: &[String]) {
        for (tile, sql) in queries.iter().enumerate() {
            self.run(&format!("PREPARE tile{tile}(int) AS {}", sql.replace('?', "$1")));
        }
    }

    /// Runs so many prepared queries in one round trip, with this value for each `?`.
    pub(super) fn execute(&mut self, count: usize, value: u64) -> String {
        let tiles: Vec<_> = (0..count).map(|tile| format!("EXECUTE tile{tile}({value})")).collect();
        self.run(&tiles.join(r"\;"))
    }

    fn poll(&mut self, shop: u64, delays: &Delays) {
        for (column, value) in self.execute(TILES.len(), shop).lines().filter_map(|line| line.split_once('|')) {
            delays.note(shop, column, value.parse().unwrap_or(0));
        }
    }
}

//! What one write costs an application until all its viewers have the new result, in Levada and in PostgreSQL.
//!
//! The writes go to the customers in turn, and each waits for its results, so no version serves two writes. PostgreSQL
//! runs each of the customer's queries once for each viewer, as if a notification had told it which ones to run.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::json;

use super::Size;
use super::pages::{Pages, create_topic};
use super::shops::{WRITES_A_SECOND, ticks};
use crate::measuring::broker::Broker;
use crate::measuring::postgres::Postgres;
use crate::measuring::samples::measure_interleaved;
use crate::measuring::{table, temporary_dir};
use crate::viewers::queries::fill;

/// Some tables, and the pages that show them.
pub(super) struct Load {
    /// The last one gets the writes.
    pub(super) tables: Vec<Table>,
    /// The statement of a write, whose `?` is the number of the customer. Without one, a write adds a row.
    pub(super) update: Option<&'static str>,
    /// PostgreSQL's.
    pub(super) indexes: String,
    /// The customers with an open page. Each write changes all queries of its customer's viewers.
    pub(super) customers: u64,
    /// The viewers of each customer. The viewer with the number `n` belongs to the customer `n % customers`.
    pub(super) viewers: u64,
    /// Each `?` is the number of the viewer.
    pub(super) queries: Vec<String>,
}

pub(super) struct Table {
    pub(super) name: &'static str,
    /// Besides `id`.
    pub(super) columns: String,
    pub(super) rows: u64,
    /// The stored rows belong to so many customers in turn.
    pub(super) customers: u64,
    /// The members of the JSON for an `id` and a customer.
    pub(super) row: Box<dyn Fn(u64, u64) -> String>,
}

/// Prints the ratio of two loads, and of the first one to PostgreSQL. `baseline` names the second one.
pub(super) fn compare(what: &str, baseline: &str, loads: &[Load; 2], size: Size) {
    let [ours, theirs] = measure_interleaved(loads, size.rounds, |load| [load.in_levada(size), load.in_postgres(size)]);
    let what = format!("{what}: CPU time for a write and its results");
    let figure = format!("{:.0} µs", ours[0]);
    table::row(&what, &figure, &format!("{baseline} {:.0} µs", ours[1]), ours[0].ratio_to(&ours[1]));
    let postgres = format!("PostgreSQL {:.0} µs ({baseline} {:.0} µs)", theirs[0], theirs[1]);
    table::row(&what, &figure, &postgres, ours[0].ratio_to(&theirs[0]));
}

impl Load {
    fn in_levada(&self, size: Size) -> f64 {
        let dir = temporary_dir();
        let broker = Broker::start(dir.path(), &[]);
        for table in &self.tables {
            create_topic(&broker, "TABLE", table.name, &table.all_columns());
            fill(&broker, table.name, table.rows, |id| table.record(id, id % table.customers));
        }
        let tickets: Vec<_> = (0..self.customers * self.viewers).map(|viewer| self.ticket(&broker, viewer)).collect();
        let pages = Pages::open_tickets(&broker, &tickets, self.queries.len());
        self.measure(size, &|| broker.server.cpu_seconds(), &mut |table, id, customer| {
            pages.seen.take_versions();
            match self.update {
                Some(sql) => {
                    let request = json!({ "sql": sql, "params": [customer] }).to_string().into_bytes();
                    let done = broker.text(Method::POST, "/v1/sql", "application/json", request);
                    assert!(done.contains(r#""rows":1"#), "{done}");
                }
                None => fill(&broker, table.name, 1, |_| table.record(id, customer)),
            }
            pages.seen.wait_for_versions(self.viewers * self.queries.len() as u64);
        })
    }

    fn in_postgres(&self, size: Size) -> f64 {
        let server = Postgres::start();
        let mut connection = server.connect();
        for table in &self.tables {
            connection.run(&format!("CREATE TABLE {} ({})", table.name, table.all_columns().replace("STRING", "TEXT")));
            connection.fill(table.name, table.rows, &|id| table.json(id, id % table.customers));
        }
        connection.run(&format!("{}; VACUUM ANALYZE; CHECKPOINT", self.indexes));
        connection.prepare(&self.queries);
        if let Some(sql) = self.update {
            connection.run(&format!("PREPARE change(int) AS {}", sql.replace('?', "$1")));
        }
        self.measure(size, &|| server.cpu_seconds(), &mut |table, id, customer| {
            if self.update.is_some() {
                connection.run(&format!("EXECUTE change({customer})"));
            } else {
                connection.insert(table.name, &table.json(id, customer));
            }
            for viewer in 0..self.viewers {
                connection.execute(self.queries.len(), viewer * self.customers + customer);
            }
        })
    }

    /// The microseconds for one write. The first write of each customer does not count.
    fn measure(&self, size: Size, cpu_seconds: &dyn Fn() -> f64, write: &mut dyn FnMut(&Table, u64, u64)) -> f64 {
        let table = self.tables.last().expect("a load has a table");
        for customer in 0..self.customers {
            write(table, table.rows + customer, customer);
        }
        let end = Instant::now() + Duration::from_secs(size.seconds);
        let before = cpu_seconds();
        let mut count = 0;
        for _ in ticks(Instant::now(), WRITES_A_SECOND).take_while(|_| Instant::now() < end) {
            write(table, table.rows + self.customers + count, count % self.customers);
            count += 1;
        }
        (cpu_seconds() - before) * 1e6 / count as f64
    }

    fn ticket(&self, broker: &Broker, viewer: u64) -> String {
        let queries = self.queries.iter().enumerate().map(|(index, sql)| {
            let params = vec![viewer; sql.matches('?').count()];
            (index.to_string(), json!({ "sql": format!("LIVE {sql}"), "params": params }))
        });
        let queries: serde_json::Map<_, _> = queries.collect();
        let request = json!({ "subject": viewer.to_string(), "queries": queries, "lifetime_ms": 3_600_000 });
        broker.json(Method::POST, "/v1/tickets", &request)["ticket"].as_str().expect("it has a ticket").to_owned()
    }
}

impl Table {
    fn all_columns(&self) -> String {
        format!("id INT PRIMARY KEY, {}", self.columns)
    }

    fn json(&self, id: u64, customer: u64) -> String {
        format!(r#"{{"id":{id},{}}}"#, (self.row)(id, customer))
    }

    fn record(&self, id: u64, customer: u64) -> String {
        format!(r#"{{"key":"{id}","value":{}}}"#, self.json(id, customer))
    }
}

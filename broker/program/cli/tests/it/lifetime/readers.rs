//! The list of readers, and those readers that keep no state. Not here: the consumers, which remember what they have
//! got.

use serde_json::{Value, json};

use super::consumers::{self, TableCopy};
use super::database;
use super::model::{Model, NEWEST_COUNT, Rows, sum_up};
use super::project::{
    ADS_SUMS, CUSTOMERS, LARGE, LARGE_SUMS, LAST_VISITS, LEVELS, ORDERS, PAID, PAID_REPORT, PAID_VIEW, PRICED, PRICES,
    RETURN_SUMS, RETURNS, SEEN, SEEN_REPORT, SUMS, VISITS, VISITS_VIEW,
};
use super::shop::Shop;
use super::site::{Login, list, text};
use crate::tables::table_rows;

const READERS: &[Reader] = &[
    sales("a query of a stream in the tier", ORDERS),
    sales("a query of a compacted stream", RETURNS),
    sales("a query of a stream with retention", VISITS),
    table("a query of a table", PRICES, ["item", "price"], |model, _| model.prices()),
    table("a query of a table with two partitioners", CUSTOMERS, ["name", "level"], |model, _| model.customers()),
    table("a query of a table with retention", LAST_VISITS, ["item", "n"], |model, _| model.last_visits()),
    sales("a stored stream", PAID),
    sales("a stored stream with retention", SEEN),
    sums("a stored aggregate with a function", SUMS),
    sums("a stored aggregate of a compacted stream", RETURN_SUMS),
    table("a stored aggregate of a table", LEVELS, ["level", "n"], |model, _| model.levels()),
    sums("a later aggregate of a stored stream", PAID_REPORT),
    sums("a later aggregate of a stored stream with retention", SEEN_REPORT),
    Reader { read: query_as_other_team, ..sums("the other team's stored aggregate", ADS_SUMS) },
    Reader { due: Model::revenues, ..sales("a stored join", PRICED) },
    Reader { due: Model::kept_sums, ..sums("a materialized view of a stored stream", PAID_VIEW) },
    Reader { due: Model::kept_sums, ..sums("a materialized view of a stream with retention", VISITS_VIEW) },
    Reader { read: query_newest, due: Model::newest_sales, ..sales("the newest rows of a stream in the tier", ORDERS) },
    sales("a processor with a script", LARGE),
    sums("a stored aggregate after a processor", LARGE_SUMS),
    Reader { read: consumers::watch_live, ..sums("LIVE with a ticket", SUMS) },
    Reader { read: consumers::follow_table, ..sums("a consumer's copy of a table", SUMS) },
    Reader {
        read: copy_table,
        ..table("a new consumer's copy of a table", CUSTOMERS, ["name", "level"], |model, _| model.customers())
    },
    consumer("a webhook", consumers::take_webhook_requests),
    consumer("an Iceberg table", read_iceberg_table),
    Reader { is_behind: true, ..consumer("a group over HTTP", consumers::read_as_http_group) },
    Reader { is_behind: true, ..consumer("a group over Kafka's protocol", consumers::read_as_kafka_group) },
    Reader { is_behind: true, ..consumer("a queue", consumers::work_off_queue) },
];

/// How plans and redrives name the Iceberg table.
pub(super) const ICEBERG: &str = "Iceberg";

#[derive(Clone, Copy)]
pub(super) struct Reader {
    pub(super) name: &'static str,
    /// The stream or table that it reads.
    pub(super) of: &'static str,
    /// The columns with the key and the number of a row.
    pub(super) columns: [&'static str; 2],
    /// Whether it has unread records at each event.
    pub(super) is_behind: bool,
    /// What it has now. It is called again while that is wrong.
    pub(super) read: Read,
    /// What it must have.
    pub(super) due: fn(&Model, &str) -> Rows,
}

type Read = fn(&mut Shop, &Reader) -> Result<Seen, String>;

/// What a user sees at a reader.
#[derive(Clone, Default)]
pub(super) struct Seen {
    pub(super) rows: Rows,
    pub(super) warnings: Vec<String>,
}

impl Reader {
    /// The key and the number of a row. A missing number counts as -1, so that its row shows.
    pub(super) fn entry(&self, row: &Value) -> (String, i64) {
        let [key, number] = self.columns;
        (text(&row[key]), row[number].as_i64().unwrap_or(-1))
    }
}

pub(super) fn all() -> Vec<&'static Reader> {
    database::with_entries(READERS, database::READERS)
}

/// A query that runs once.
pub(super) const fn table(
    name: &'static str,
    of: &'static str,
    columns: [&'static str; 2],
    due: fn(&Model, &str) -> Rows,
) -> Reader {
    Reader { name, of, columns, is_behind: false, read: |shop, reader| query(shop, reader, Login::Shop), due }
}

const fn sales(name: &'static str, of: &'static str) -> Reader {
    table(name, of, ["id", "n"], Model::kept_sales)
}

const fn sums(name: &'static str, of: &'static str) -> Reader {
    table(name, of, ["item", "n"], Model::sums)
}

/// A reader that must get each record of [`PAID`] once.
const fn consumer(name: &'static str, read: Read) -> Reader {
    Reader { read, due: Model::all_sales, ..sales(name, PAID) }
}

fn query_as_other_team(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    query(shop, reader, Login::Ads)
}

fn query_newest(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    query_with(shop, reader, Login::Shop, &format!("ORDER BY id DESC LIMIT {NEWEST_COUNT}"))
}

fn query(shop: &Shop, reader: &Reader, login: Login) -> Result<Seen, String> {
    query_with(shop, reader, login, "")
}

fn query_with(shop: &Shop, reader: &Reader, login: Login, clauses: &str) -> Result<Seen, String> {
    let sql = format!("SELECT {} FROM {} {clauses}", reader.columns.join(", "), reader.of);
    let result = shop.site.try_call(login, "POST /v1/sql", json!({ "sql": sql, "wait_ms": 10_000 }))?;
    let mut rows = Vec::new();
    let mut warnings = Vec::new();
    for line in list(&result["lines"]) {
        match line["type"].as_str() {
            Some("row") => rows.push(reader.entry(&line["row"])),
            Some("warning") => warnings.push(text(&line["detail"])),
            Some("problem") => return Err(text(&line["problem"]["detail"])),
            _ => {}
        }
    }
    Ok(Seen { rows: sum_up(rows), warnings })
}

/// A consumer that begins now. Reads by offset have no warnings, so the user has those of a query.
fn copy_table(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    let rows = TableCopy::default().catch_up(&shop.site, reader)?;
    Ok(Seen { rows, ..query(shop, reader, Login::Shop)? })
}

fn read_iceberg_table(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    let topic = shop.site.get(&format!("/v1/topics/{}", reader.of))?;
    let table = &topic["table"];
    if table["lag"] != 0 || table["metadata_location"].is_null() {
        return Err(format!("the table is behind: {table}"));
    }
    let count = table["rows"].as_u64().expect("a number") as usize;
    let stored = table_rows(|| topic.clone(), count, &reader.columns);
    let rows = list(&stored).iter().map(|row| reader.entry(&json!({ "id": row[0], "n": row[1] })));
    let warnings = ["warning", "error"].iter().filter_map(|member| table[member].as_str()).map(str::to_owned).collect();
    Ok(Seen { rows: sum_up(rows.chain(shop.consumers.got(ICEBERG).clone())), warnings })
}

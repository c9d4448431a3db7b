//! The shop's database, its mirror, and their entries in the lists of writers and readers.
//!
//! `cargo test` must pass without PostgreSQL. So the shop has a database only with `LEVADA_POSTGRES=1`, as in
//! `.ci/release`. Then the variables `PGHOST`, `PGPORT`, `PGUSER` and `PGPASSWORD` name a server for tests, and its
//! database `shop` is replaced.

use std::env;
use std::process::Command;

use super::model::Model;
use super::readers::{Reader, table};
use super::shop::Shop;
use super::writers::{ITEMS, Writer, draw_number};
use crate::program::run;

pub(super) const WRITERS: &[Writer] = &[Writer { name: "a mirror of PostgreSQL", write: restock }];

pub(super) const READERS: &[Reader] = &[
    stock("a query of a mirror's table", "shop_db_shelves"),
    stock("a materialized view of a mirror's join", "shop_stock"),
    stock("a stored aggregate of a mirror's table", "shop_stock_sums"),
];

/// The start of the names of the mirror's tables.
pub(super) const PREFIX: &str = "shop_db_";
/// The mirror's entry in project.toml.
pub(super) const MIRROR: &str = "[mirrors.shop_db]\nurl = { env = 'DB' }\nprefix = 'shop_db_'";
pub(super) const RESULTS: &str = "
    CREATE MATERIALIZED VIEW shop_stock AS
        SELECT s.item, SUM(b.n) AS n FROM shop_db_shelves s JOIN shop_db_boxes b ON b.item = s.item GROUP BY s.item;
    CREATE TABLE shop_stock_sums AS SELECT item, SUM(n) AS n FROM shop_db_boxes GROUP BY item;";

/// A shelf has the sum of its item's boxes.
const SCHEMA: &str = "
    CREATE TABLE shelves (item text PRIMARY KEY, n int);
    CREATE TABLE boxes (id serial PRIMARY KEY, item text, n int);
    CREATE PUBLICATION levada FOR ALL TABLES";

pub(super) fn exists() -> bool {
    env::var_os("LEVADA_POSTGRES").is_some()
}

/// The entries of a list, with those of the database if it exists.
pub(super) fn with_entries<T>(common: &'static [T], own: &'static [T]) -> Vec<&'static T> {
    common.iter().chain(if exists() { own } else { &[] }).collect()
}

/// The value of `--mirror-allow`.
pub(super) fn address() -> String {
    format!("{}:{}", variable("PGHOST"), variable("PGPORT"))
}

pub(super) fn url() -> String {
    format!("postgresql://{}:{}@{}/shop", variable("PGUSER"), variable("PGPASSWORD"), address())
}

pub(super) fn create() {
    psql("postgres", "DROP DATABASE IF EXISTS shop WITH (FORCE); CREATE DATABASE shop");
    psql("shop", SCHEMA);
}

/// Empties the shelf of one item, and puts a box on another shelf.
fn restock(shop: &mut Shop) -> Result<(), String> {
    let sold = *shop.dice.pick(&ITEMS);
    let item = *shop.dice.pick(&ITEMS);
    let n = draw_number(shop, 9);
    let statements = format!(
        "BEGIN; DELETE FROM boxes WHERE item = '{sold}'; DELETE FROM shelves WHERE item = '{sold}';
         INSERT INTO boxes (item, n) VALUES ('{item}', {n});
         INSERT INTO shelves VALUES ('{item}', {n}) ON CONFLICT (item) DO UPDATE SET n = shelves.n + {n}; COMMIT"
    );
    psql("shop", &statements);
    shop.model.restock(sold, item, n);
    Ok(())
}

const fn stock(name: &'static str, of: &'static str) -> Reader {
    table(name, of, ["item", "n"], Model::stock)
}

fn psql(database: &str, statements: &str) {
    let mut command = Command::new("psql");
    run(command.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", database]), statements.as_bytes()).ok();
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("LEVADA_POSTGRES needs the variable {name}"))
}

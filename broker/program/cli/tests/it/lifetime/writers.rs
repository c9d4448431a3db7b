//! The list of writers. Each one writes, and gives the model what the broker has acknowledged.

use serde_json::{Value, json};

use super::database;
use super::kafka::{self, Kafka};
use super::model::Sale;
use super::project::{CUSTOMERS, ORDERS, PRICES, RETURNS, VISITS, has_scripts};
use super::shop::Shop;
use super::site::{INLET_SECRET, Login, Request};

pub(super) const WRITERS: &[Writer] = &[
    Writer { name: "/values with an idempotency key", write: post_values },
    Writer { name: "a shipper's batch with a line that is cut off", write: ship_lines },
    Writer { name: "an inlet with ids and a decoder", write: check_out },
    Writer { name: "an inlet with an id in each value", write: |shop| track(shop, 2) },
    Writer { name: "a Kafka producer with another partitioner", write: produce_customers },
    Writer { name: "a transaction", write: commit_transaction },
    Writer { name: "INSERT", write: insert },
    Writer { name: "DELETE", write: delete },
    Writer { name: "UPDATE, and DELETE with a condition", write: update },
];

pub(super) const ITEMS: [&str; 6] = ["apple", "bread", "cheese", "dates", "eggs", "figs"];
/// Most customers have one writer, so that their keys are in one partition.
const KAFKA_CUSTOMERS: [&str; 6] = ["ana", "ben", "cai", "dan", "eva", "flo"];
const SQL_CUSTOMERS: [&str; 3] = ["flo", "gil", "hal"];

pub(super) struct Writer {
    pub(super) name: &'static str,
    pub(super) write: fn(&mut Shop) -> Result<(), String>,
}

pub(super) fn all() -> Vec<&'static Writer> {
    database::with_entries(WRITERS, database::WRITERS)
}

/// Writes the data with which the shop opens.
pub(super) fn load(shop: &mut Shop) {
    for item in ITEMS {
        set_price(shop, item).expect("it is stored");
    }
}

/// Sends an order to the inlet with the decoder. The model gets it, also if the inlet stores it as a dead letter.
pub(super) fn check_out(shop: &mut Shop) -> Result<(), String> {
    let sale = draw_sale(shop);
    let line = format!("POST /in/shop_checkout/{INLET_SECRET}");
    let value = value_of(&sale);
    let body = if has_scripts() { json!({ "sale": value, "card": "4111111111111111" }) } else { value };
    let request = Request { login: Login::Outsider, line, header: Some(("x-id", sale.id.to_string())), body };
    send(shop, request, &[(ORDERS, sale)])
}

fn post_values(shop: &mut Shop) -> Result<(), String> {
    // Each filter takes one of them, and an edit of a filter changes the fate of another.
    let sales = [Sale { is_test: false, ..draw_sale(shop) }, Sale { is_test: true, ..draw_sale(shop) }];
    let line = format!("POST /v1/topics/{ORDERS}/values?key_pointer=/item");
    let body = sales.iter().map(value_of).collect();
    let request = Request { login: Login::Shop, line, header: idempotency_key(&sales[0]), body };
    send(shop, request, &sales.map(|sale| (ORDERS, sale)))
}

/// The line in the middle becomes a dead letter, and costs no other line.
fn ship_lines(shop: &mut Shop) -> Result<(), String> {
    let sales = [draw_sale(shop), draw_sale(shop)];
    let line = format!("POST /v1/topics/{ORDERS}/values?key_pointer=/item&on_error=dead-letter");
    let body = format!("{}\n{{\"item\":\"app\n{}\n", value_of(&sales[0]), value_of(&sales[1])).into();
    let request = Request { login: Login::Shop, line, header: idempotency_key(&sales[0]), body };
    send(shop, request, &sales.map(|sale| (ORDERS, sale)))
}

/// Sends visits of one item, so one partition gets their ids.
pub(super) fn track(shop: &mut Shop, count: usize) -> Result<(), String> {
    let item = *shop.dice.pick(&ITEMS);
    let sales: Vec<_> =
        (0..count).map(|index| (VISITS, Sale { is_test: index == 1, ..draw_sale_of(shop, item) })).collect();
    let line = format!("POST /in/shop_tracking/{INLET_SECRET}");
    let body = sales.iter().map(|(_, sale)| value_of(sale)).collect();
    send(shop, Request { login: Login::Outsider, line, header: None, body }, &sales)
}

fn commit_transaction(shop: &mut Shop) -> Result<(), String> {
    let sales = [RETURNS, RETURNS, ORDERS].map(|stream| (stream, draw_sale(shop)));
    let records = sales.map(|(topic, sale)| json!({ "topic": topic, "key": sale.item, "value": value_of(&sale) }));
    let line = "POST /v1/transactions/execute".to_owned();
    let body = json!({ "records": records });
    send(shop, Request { login: Login::Shop, line, header: idempotency_key(&sales[0].1), body }, &sales)
}

fn produce_customers(shop: &mut Shop) -> Result<(), String> {
    for _ in 0..2 {
        let name = *shop.dice.pick(&KAFKA_CUSTOMERS);
        let level = draw_number(shop, 3);
        let partition = name.bytes().map(u32::from).sum::<u32>() % shop.model.project.customer_partitions();
        kafka::produce(
            Kafka { site: &shop.site, login: Login::Shop },
            CUSTOMERS,
            partition,
            name,
            &json!({ "level": level }),
        );
        shop.model.set_customer(name, level, "the sum of the bytes");
    }
    Ok(())
}

fn insert(shop: &mut Shop) -> Result<(), String> {
    let name = *shop.dice.pick(&SQL_CUSTOMERS);
    let level = draw_number(shop, 3);
    execute(shop, format!("INSERT INTO {CUSTOMERS} VALUES ('{name}', {level})"))?;
    shop.model.set_customer(name, level, "murmur2");
    let item = *shop.dice.pick(&ITEMS);
    set_price(shop, item)
}

fn delete(shop: &mut Shop) -> Result<(), String> {
    for name in [*shop.dice.pick(&KAFKA_CUSTOMERS), *shop.dice.pick(&SQL_CUSTOMERS)] {
        execute(shop, format!("DELETE FROM {CUSTOMERS} WHERE name = '{name}'"))?;
        shop.model.delete_customer(name);
    }
    let item = *shop.dice.pick(&ITEMS[..2]);
    execute(shop, format!("DELETE FROM {PRICES} WHERE item = '{item}'"))?;
    shop.model.set_price(item, None);
    Ok(())
}

fn update(shop: &mut Shop) -> Result<(), String> {
    execute(shop, format!("UPDATE {CUSTOMERS} SET level = level + 1 WHERE level < 3"))?;
    execute(shop, format!("DELETE FROM {CUSTOMERS} WHERE level = 3 AND name LIKE 'e%'"))?;
    for (name, level) in shop.model.customers() {
        if level >= 2 && name.starts_with('e') {
            shop.model.delete_customer(&name);
        } else if level < 3 {
            shop.model.raise_level(&name);
        }
    }
    Ok(())
}

fn set_price(shop: &mut Shop, item: &'static str) -> Result<(), String> {
    let price = 1 + draw_number(shop, 99);
    execute(shop, format!("INSERT INTO {PRICES} VALUES ('{item}', {price})"))?;
    shop.model.set_price(item, Some(price));
    Ok(())
}

fn execute(shop: &Shop, sql: String) -> Result<(), String> {
    shop.site.try_call(Login::Shop, "POST /v1/sql", json!({ "sql": sql })).map(drop)
}

/// Sends a request that is safe to repeat.
fn send(shop: &mut Shop, request: Request, sales: &[(&'static str, Sale)]) -> Result<(), String> {
    shop.site.send(&request)?;
    for (stream, sale) in sales {
        shop.model.append(stream, *sale);
    }
    shop.repeatable.push((sales[0].0, request));
    Ok(())
}

fn draw_sale(shop: &mut Shop) -> Sale {
    let item = *shop.dice.pick(&ITEMS);
    draw_sale_of(shop, item)
}

fn draw_sale_of(shop: &mut Shop, item: &'static str) -> Sale {
    let n = draw_number(shop, 9);
    shop.model.new_sale(item, n, shop.dice.falls(25))
}

/// Draws a number from 1 to `max`.
pub(super) fn draw_number(shop: &mut Shop, max: usize) -> i64 {
    1 + shop.dice.below(max) as i64
}

fn value_of(sale: &Sale) -> Value {
    json!({ "item": sale.item, "id": sale.id, "n": sale.n, "status": if sale.is_test { "test" } else { "paid" } })
}

fn idempotency_key(sale: &Sale) -> Option<(&'static str, String)> {
    Some(("idempotency-key", format!("sale-{}", sale.id)))
}

//! A database with orders, their items and the members of shops, and the results of queries at each of its commits.

use std::collections::BTreeMap;

use levada_history::Dice;
use serde_json::{Value, json};

use super::fake::RowChange;

pub(super) const TABLES: [(&str, &[&str]); 3] =
    [("orders", &["shop", "total", "stamp"]), ("items", &["shop", "parent", "amount"]), ("members", &["shop"])];
pub(super) const SUMS: &str = "SELECT (SELECT SUM(total) FROM orders) AS a, (SELECT SUM(amount) FROM items) AS b, \
    (SELECT MAX(stamp) FROM orders) AS c";
/// A query for a ticket: the orders of the shop of member 0.
pub(super) const OF_MEMBER: &str =
    "SELECT id AS a, total AS b, stamp AS c FROM orders WHERE shop IN (SELECT shop FROM members WHERE id = 0)";
const SHOPS: usize = 3;

/// The columns `a`, `b` and `c` of each row, sorted.
pub(super) type Rows = Vec<[i64; 3]>;
/// A query, and its result.
pub(super) type Case = (&'static str, fn(&Shop) -> Rows);

/// The queries read all rows, and the rows with keys, with a value, with one of two values, and with the first ranks. A
/// join looks keys up, and the last one reads a table as a stream.
pub(super) const CASES: [Case; 7] = [
    (SUMS, Shop::sums),
    (
        "SELECT o.id AS a, o.total AS b, SUM(i.amount) AS c FROM orders o JOIN items i ON i.parent = o.id \
         WHERE o.shop = 1 GROUP BY o.id, o.total",
        |shop| shop.select(&|_, order| order.shop == 1, |id, order| [id, order.total(), order.total()]),
    ),
    (
        "SELECT i.id AS a, i.amount AS b, o.stamp AS c FROM items i JOIN orders o ON o.id = i.parent WHERE i.shop = 0",
        |shop| {
            shop.items()
                .filter(|(_, order)| order.shop == 0)
                .map(|([id, amount], order)| [id, amount, order.stamp])
                .collect()
        },
    ),
    ("SELECT id AS a, total AS b, stamp AS c FROM orders WHERE id IN (1, 2, 3)", |shop| {
        shop.select(&|id, _| (1..=3).contains(&id), Order::row)
    }),
    ("SELECT id AS a, total AS b, stamp AS c FROM orders WHERE shop = 2 OR total = 5", |shop| {
        shop.select(&|_, order| order.shop == 2 || order.total() == 5, Order::row)
    }),
    ("SELECT id AS a, total AS b, stamp AS c FROM orders ORDER BY stamp DESC, id LIMIT 2", |shop| {
        let mut rows = shop.select(&|_, _| true, Order::row);
        rows.sort_by_key(|[id, _, stamp]| (-stamp, *id));
        rows.truncate(2);
        rows.sort_unstable();
        rows
    }),
    ("SELECT 0 AS a, (SELECT MAX(stamp) FROM history) AS b, (SELECT MAX(stamp) FROM orders) AS c", |shop| {
        vec![[0, shop.stamp, shop.stamp]]
    }),
];
pub(super) const HISTORY: &str = "CREATE STREAM history (stamp BIGINT) WITH (KAFKA_TOPIC='orders')";

#[derive(Clone, Default)]
pub(super) struct Shop {
    orders: BTreeMap<i64, Order>,
    /// The shop of the only member.
    member_of: i64,
    /// Counts the transactions.
    stamp: i64,
}

#[derive(Clone)]
struct Order {
    shop: i64,
    stamp: i64,
    /// The amounts of the order's two items.
    amounts: [i64; 2],
}

impl Shop {
    /// One transaction, which deletes an order, writes these, and moves the member.
    pub(super) fn change(&mut self, dice: &mut Dice, ids: impl Iterator<Item = usize>) -> Vec<RowChange> {
        self.stamp += 1;
        let gone = dice.below(8) as i64;
        self.orders.remove(&gone);
        let mut changes =
            vec![("orders", gone, Value::Null), ("items", 2 * gone, Value::Null), ("items", 2 * gone + 1, Value::Null)];
        for id in ids.map(|id| id as i64) {
            let shop = dice.below(SHOPS) as i64;
            let order = Order { shop, stamp: self.stamp, amounts: [0; 2].map(|_| dice.below(6) as i64) };
            changes.push(("orders", id, json!({"shop": shop, "total": order.total(), "stamp": self.stamp})));
            for (item, amount) in (2 * id..).zip(order.amounts) {
                changes.push(("items", item, json!({"shop": shop, "parent": id, "amount": amount})));
            }
            self.orders.insert(id, order);
        }
        self.member_of = dice.below(2) as i64;
        changes.push(("members", 0, json!({"shop": self.member_of})));
        changes
    }

    pub(super) fn sums(&self) -> Rows {
        let total = self.orders.values().map(Order::total).sum();
        vec![[total, total, self.stamp]]
    }

    pub(super) fn of_member(&self) -> Rows {
        self.select(&|_, order| order.shop == self.member_of, Order::row)
    }

    fn select(&self, is_wanted: &dyn Fn(i64, &Order) -> bool, row: fn(i64, &Order) -> [i64; 3]) -> Rows {
        self.orders.iter().filter(|(id, order)| is_wanted(**id, order)).map(|(id, order)| row(*id, order)).collect()
    }

    /// The id and the amount of each, with its order.
    fn items(&self) -> impl Iterator<Item = ([i64; 2], &Order)> {
        self.orders.iter().flat_map(|(id, order)| (2 * id..).zip(order.amounts).map(move |item| (item.into(), order)))
    }
}

impl Order {
    fn total(&self) -> i64 {
        self.amounts.iter().sum()
    }

    fn row(id: i64, order: &Self) -> [i64; 3] {
        [id, order.total(), order.stamp]
    }
}

pub(super) fn to_rows<'a>(rows: impl IntoIterator<Item = &'a Value>) -> Rows {
    let numbers = rows.into_iter().map(|row| ["a", "b", "c"].map(|column| row[column].as_i64().unwrap_or(-1)));
    let mut rows: Rows = numbers.collect();
    rows.sort_unstable();
    rows
}

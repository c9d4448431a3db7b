//! The input, and the plain loops that processors are compared with. Orders are 100 bytes of JSON and come two a
//! millisecond, from 10,000 customers in 100 shops.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::hint::black_box;
use std::ops::Range;

use bytes::Bytes;
use levada_log::{BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, Record, Timestamp};
use serde::Deserialize;
use serde_json::json;

pub(crate) const CUSTOMERS: u64 = 10_000;
/// The time of the first order.
pub(crate) const FIRST_TIME_MS: u64 = 1_700_000_000_000;
const BATCH_RECORDS: usize = 1_000;

/// Selects the key of an order's record.
pub(crate) type KeyField = for<'a> fn(&Order<'a>) -> &'a str;

#[derive(Deserialize)]
pub(crate) struct Order<'a> {
    pub(crate) id: &'a str,
    pub(crate) customer: &'a str,
    shop: &'a str,
    time: u64,
    amount: u64,
}

/// A count in hopping windows.
#[derive(Clone, Copy)]
pub(crate) struct Count {
    /// `customer` or `shop`.
    pub(crate) key_field: &'static str,
    pub(crate) size_ms: u64,
    pub(crate) advance_ms: u64,
    pub(crate) is_final: bool,
}

/// The times in which a customer has no order.
pub(crate) struct Silences {
    /// The silences that a later order has ended.
    pub(crate) ended: u64,
    /// The silences that last until the last order of all.
    pub(crate) lasting: u64,
}

/// The orders with these numbers.
pub(crate) fn values(ids: Range<u64>) -> Vec<String> {
    ids.map(|id| {
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(id);
        let customer = random % CUSTOMERS;
        let shop = (random >> 20) % 100;
        let amount = (random >> 40) % 800 + 100;
        let time = FIRST_TIME_MS + id / 2;
        let value = format!(
            r#"{{"id":"order-{id:08}","customer":"client-{customer:05}","shop":"shop-{shop:02}","time":{time},"amount":{amount}}}"#
        );
        assert_eq!(value.len(), 100);
        value
    })
    .collect()
}

/// A request body with stored batches.
pub(crate) fn batches(values: &[String], key: KeyField) -> Vec<u8> {
    to_batches(values, |value| {
        let order = parse(value);
        (order.time, [key(&order).to_owned(), value.clone()])
    })
}

/// Like [`batches`], for any items. `record` returns the time, the key and the value.
pub(crate) fn to_batches<T>(items: &[T], record: impl Fn(&T) -> (u64, [String; 2])) -> Vec<u8> {
    let mut body = Vec::new();
    for items in items.chunks(BATCH_RECORDS) {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        for (time, [key, value]) in items.iter().map(&record) {
            let key = Some(Bytes::from(key));
            let value = Some(Bytes::from(value));
            builder.push(Timestamp(time.cast_signed()), &Record { key, value, headers: Vec::new() });
        }
        body.extend_from_slice(
            builder.finish().expect("nothing is compressed").stamp(Offset(0), LeaderEpoch(0)).bytes(),
        );
    }
    body
}

/// A request body in JSON, so that the broker selects the partition of each customer.
pub(crate) fn keyed(values: &[String]) -> Vec<u8> {
    let records = values.iter().map(|value| format!(r#"{{"key":"{}","value":{value}}}"#, parse(value).customer));
    format!(r#"{{"records":[{}]}}"#, records.collect::<Vec<_>>().join(",")).into_bytes()
}

/// A request body in JSON with the table of all customers, which is older than the orders.
pub(crate) fn customers() -> Vec<u8> {
    let records = (0..CUSTOMERS).map(|number| {
        let id = format!("client-{number:05}");
        json!({ "key": id, "value": { "id": id, "name": format!("Customer {number}") }, "timestamp": FIRST_TIME_MS - 1 })
    });
    json!({ "records": records.collect::<Vec<_>>() }).to_string().into_bytes()
}

/// The number of orders and the sum of their amounts, for each customer. Smaller orders do not count.
pub(crate) fn totals(values: &[String], amount_min: u64) -> HashMap<&str, (u64, u64)> {
    let mut totals = HashMap::new();
    for order in values.iter().map(|value| parse(value)).filter(|order| order.amount >= amount_min) {
        let (count, sum) = totals.entry(order.customer).or_default();
        *count += 1;
        *sum += order.amount;
    }
    totals
}

/// The number of orders with an amount above 499: about half of them.
pub(crate) fn filter(values: &[String]) -> u64 {
    values.iter().filter(|value| parse(value).amount > 499).count() as u64
}

/// Counts the silences that have at least this length.
pub(crate) fn silences(values: &[String], length_ms: u64) -> Silences {
    let mut last_times = HashMap::new();
    let mut ended = 0;
    let mut now = 0;
    for order in values.iter().map(|value| parse(value)) {
        now = order.time;
        ended += u64::from(last_times.insert(order.customer, now).is_some_and(|last| now - last >= length_ms));
    }
    Silences { ended, lasting: last_times.values().filter(|last| now - **last >= length_ms).count() as u64 }
}

/// The orders that are more than `length_ms` before the last one.
pub(crate) fn before_last(values: &[String], length_ms: u64) -> &[String] {
    let last = values.last().map_or(0, |value| parse(value).time);
    &values[..values.partition_point(|value| parse(value).time + length_ms < last)]
}

impl Count {
    /// Counts in a hash map, and writes nothing. Returns the number of rows that a processor must write.
    pub(crate) fn fold(self, values: &[String]) -> u64 {
        let mut counts = HashMap::<_, u64>::new();
        let mut stream_time = 0;
        for order in values.iter().map(|value| parse(value)) {
            let key = if self.key_field == "shop" { order.shop } else { order.customer };
            stream_time = order.time;
            for back in 0..self.size_ms / self.advance_ms {
                *counts.entry((key, (order.time / self.advance_ms - back) * self.advance_ms)).or_default() += 1;
            }
        }
        match self.is_final {
            true => black_box(counts).keys().filter(|(_, start)| start + self.size_ms <= stream_time).count() as u64,
            false => counts.values().sum(),
        }
    }
}

fn parse(value: &str) -> Order<'_> {
    serde_json::from_str(value).expect("an order")
}

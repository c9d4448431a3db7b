//! Times, numbers and changes of databases, as other programs write them.

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_client::{NewRecord, NewValue};
use serde_json::{Value, json};

use super::HOUR_MS;
use crate::module_proofs::broker::Broker;

/// 2026-01-01T00:00:00Z
const NEW_YEAR: i64 = 1_767_225_600_000;

fn records(values: impl IntoIterator<Item = Value>) -> Vec<NewRecord> {
    values.into_iter().map(|value| NewRecord::json(value.to_string()).expect("JSON")).collect()
}

#[tokio::test]
async fn each_spelling_of_a_time_gives_the_same_windows() {
    let broker = Broker::new(&[]);
    let spellings = [
        (Some("s"), json!([1_767_225_605, 1_767_225_630, 1_767_225_670])),
        (Some("s"), json!([1_767_225_605.25, "1767225630.25", 1_767_225_670.25])),
        (Some("us"), json!([5, 30, 70].map(|second| (NEW_YEAR + second * 1_000) * 1_000))),
        (Some("ns"), json!([5, 30, 70].map(|second| (NEW_YEAR + second * 1_000) * 1_000_000))),
        (None, json!(["1767225605000", 1_767_225_630_000.0, "1767225670000"])),
        (None, json!(["2026-01-01T00:00:05", "2026-01-01 01:00:30+01:00", "Thu, 01 Jan 2026 00:01:10 GMT"])),
    ];
    broker.topic("in", 1, json!({})).await;
    let values =
        (0..3).map(|event| json!({ "t": spellings.iter().map(|(_, times)| &times[event]).collect::<Vec<_>>() }));
    broker.store("in", &records(values)).await;
    for (index, (unit, _)) in spellings.iter().enumerate() {
        let name = format!("p{index}");
        let mut timestamp = json!({ "json": format!("/t/{index}") });
        timestamp.as_object_mut().expect("an object").extend(unit.map(|unit| ("unit".to_owned(), json!(unit))));
        let window = json!({ "tumbling": { "size_ms": 60_000 } });
        broker
            .aggregate(&name, 1, json!({ "timestamp": timestamp, "group_by": { "json": [] }, "window": window }))
            .await;
        assert_eq!(broker.wait_for_no_lag(&name).await.warning, None, "{name}");
        let expected = [(NEW_YEAR, 2), (NEW_YEAR + 60_000, 1)];
        let expected = expected.map(|(start, count)| (("[]".to_owned(), start, start + 60_000), json!(count)));
        assert_eq!(broker.last_values(&name).await, expected.into(), "{name}");
    }

    broker.aggregate("no-unit", 1, json!({ "timestamp": { "json": "/t/3" }, "group_by": { "json": [] } })).await;
    broker.wait_for_no_lag("no-unit").await;
    let described = broker.server.levada(&["processor", "describe", "no-unit"]).ok();
    for part in ["3 records failed", "the time at /t/3", r#"set "unit":"ns""#, "offset 0 of in partition 0"] {
        assert!(described.contains(part), "{part:?} is not in: {described}");
    }
    let document = broker.client.processor("no-unit").await.expect("it exists").document;
    let tried = broker.client.dry_run_processor("no-unit", document.get().to_owned()).await.expect("a result");
    assert!(tried.failed.len() == 3 && described.contains(&tried.failed[0].reason), "{tried:?}");
}

#[tokio::test]
async fn an_offset_gives_the_days_of_a_time_zone_and_numbers_in_quotes_are_added() {
    let broker = Broker::new(&[]);
    broker.topic("in", 1, json!({})).await;
    let sales = [("2026-01-01T00:30+01:00", json!("19.5")), ("2026-01-01T23:30+01:00", json!(15))];
    broker.store("in", &records(sales.map(|(time, amount)| json!({ "k": "a", "t": time, "n": amount })))).await;
    let document = json!({
        "timestamp": { "json": "/t" },
        "steps": [{ "filter": { "json": "/n", "greater": 10 } }],
        "group_by": { "json": "/k" },
        "window": { "tumbling": { "size_ms": 24 * HOUR_MS, "offset_ms": -3_600_000 } },
        "aggregate": { "sum": { "json": "/n" } },
    });
    broker.aggregate("p", 1, document).await;
    broker.wait_for_no_lag("p").await;
    let day = ("a".to_owned(), NEW_YEAR - 3_600_000, NEW_YEAR + 23 * 3_600_000);
    assert_eq!(broker.last_values("p").await, [(day, json!(34.5))].into());
    let explain = ["processor", "explain", "p", "--key", "a", "--window-start", "2026-01-01T00:00+01:00"];
    assert!(broker.server.levada(&explain).ok().contains("34.5"));
}

/// The definition is the one in the manual.
#[tokio::test]
async fn the_changes_of_a_table_give_its_rows_and_its_deletes() {
    let broker = Broker::new(&[]);
    broker.topic("shop.customers", 1, json!({})).await;
    broker.topic("customers", 1, json!({ "cleanup.policy": "compact" })).await;
    let changes = [(1, "c", "Ada"), (2, "c", "Bob"), (1, "u", "Ada L."), (2, "d", ""), (2, "tombstone", "")];
    let changes = changes.map(|(id, op, name)| {
        let after = (op != "d").then(|| json!({ "id": id, "name": name }));
        let value = json!({ "payload": { "op": op, "after": after, "ts_ms": NEW_YEAR - 86_400_000 } });
        let record = records([value]).remove(0).with_key(json!({ "payload": { "id": id } }).to_string());
        if op == "tombstone" { NewRecord { value: NewValue::Tombstone, ..record } } else { record }
    });
    broker.store("shop.customers", &changes).await;
    let manual = include_str!("../../../../../docs/use/streams.md")
        .split("### Example: a table from Debezium change events")
        .nth(1)
        .expect("a section");
    let document = manual.split("```").nth(1).and_then(|block| block.strip_prefix("json")).expect("a document");
    broker.processor("p", &serde_json::from_str(document).expect("JSON")).await;
    assert_eq!(broker.wait_for_no_lag("p").await.warning, None);
    let table: BTreeMap<_, _> =
        broker.all("customers").await.into_iter().map(|record| (record.key, record.value)).collect();
    let ada = Bytes::from(r#"{"id":1,"name":"Ada L."}"#);
    assert_eq!(table, [(Some("1".into()), Some(ada)), (Some("2".into()), None)].into());
}

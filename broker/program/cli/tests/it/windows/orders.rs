//! Orders per customer in windows of five minutes.

use levada_client::NewRecord;
use serde_json::{Value, json};

use super::dropped_late;
use crate::compiled::share_module;
use crate::module_proofs::broker::{Broker, refused, says, texts};

const SINK: &str = "orders-count";

async fn count_orders(broker: &Broker, partitions: u32, aggregate: Value) {
    broker.topic("orders", partitions, json!({})).await;
    let document = json!({
        "sources": [{ "topic": "orders" }],
        "group_by": { "json": "/customer_id" },
        "window": { "tumbling": { "size_ms": 300_000, "grace_ms": 60_000 } },
        "aggregate": aggregate,
    });
    broker.aggregate(SINK, 1, document).await;
    let orders = [
        ("A", 10, "A [0,300000)=1"),
        ("B", 20, "B [0,300000)=1"),
        ("A", 30, "A [0,300000)=2"),
        ("B", 40, "B [0,300000)=2"),
        ("A", 299, "A [0,300000)=3"),
        // After five minutes a new window starts from zero.
        ("A", 300, "A [300000,600000)=1"),
        // An order with an old timestamp counts in the window that it belongs to.
        ("A", 50, "A [0,300000)=4"),
    ];
    for (index, (customer, second, expected)) in orders.into_iter().enumerate() {
        let order = NewRecord::json(json!({ "customer_id": customer }).to_string()).expect("JSON");
        broker.store("orders", &[NewRecord { timestamp: Some(second * 1000), ..order }]).await;
        assert_eq!(broker.rows(SINK, index + 1).await[index..], [expected], "each order gives one row");
    }
    assert_eq!(dropped_late(&broker.wait_for_no_lag(SINK).await), 0);
    let rows = broker.all(SINK).await;
    assert_eq!(texts(&rows[6..]), [Some(r#"{"key":"A","window_start":0,"window_end":300000,"value":4}"#.to_owned())]);
    assert_eq!(rows[6].timestamp, 299_000, "the time of the window's latest record");

    let explained = broker.client.explain_window(SINK, "A", Some(0)).await.expect("it is open");
    let orders: Vec<_> = explained.offsets.iter().map(|offset| (offset.topic.as_str(), offset.time / 1000)).collect();
    assert_eq!((orders, explained.matches), ([10, 30, 299, 50].map(|time| ("orders", time)).to_vec(), Some(true)));
}

#[tokio::test]
async fn the_built_in_count_is_updated_by_each_order() {
    for partitions in [1, 3] {
        count_orders(&Broker::new(&[]), partitions, json!({ "count": {} })).await;
    }
}

#[tokio::test]
async fn an_uploaded_module_counts_orders_and_its_digest_explains_the_value() {
    let broker = Broker::new(&[]);
    let wasm = levada_examples::example("record-count").expect("an example").wasm;
    share_module(&broker.server.dir, wasm);
    let (module, _) = broker.client.put_module("mine", wasm.into(), true).await.expect("a module");
    count_orders(&broker, 3, json!({ "module": "mine" })).await;
    let explained = broker.client.explain_window(SINK, "B", Some(0)).await.expect("it is open");
    let modules: Vec<_> = explained.modules.iter().map(|used| (used.module.as_str(), &used.digest)).collect();
    assert_eq!(modules, [("mine", &module.digest)]);
    says(&refused(broker.client.delete_module("mine").await.expect_err("it is in use")), "module-in-use", SINK);
}

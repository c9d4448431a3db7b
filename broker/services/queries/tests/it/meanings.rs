//! Values whose meaning does not show in their JSON. Not here: the cases that need only SQL, which are in
//! `tests/cases`.

mod moves;
mod quantifiers;
mod results;

use levada_api::SqlRequest;
use levada_harness::{eventually, me, simulate};
use serde_json::{Value, json};

use crate::cases::check;
use crate::support::{Cluster, Node, on_one_node, rows_of};

async fn topic(node: &Node, name: &str, values: &[Value]) {
    node.create_stream(name, 1).await;
    let values: Vec<_> = values.iter().map(Value::to_string).collect();
    node.write(name, &values.iter().map(|value| ("", &**value, 1_000)).collect::<Vec<_>>()).await;
}

#[test]
fn the_date_of_the_clock_is_a_column_with_its_name() {
    on_one_node(async |node| {
        topic(&node, "x", &[json!({})]).await;
        let lines = node.sql("SELECT CURRENT_DATE FROM x").await;
        assert_eq!(lines[0]["columns"], json!([{"name": "CURRENT_DATE", "type": "DATE", "key": false}]));
    });
}

#[test]
fn a_push_query_makes_rows_of_the_elements_of_an_array() {
    on_one_node(async |node| {
        topic(&node, "carts", &[json!({"tags": ["red", "big"]}), json!({})]).await;
        let push = SqlRequest::new("SELECT t FROM carts, UNNEST(tags) t WHERE t <> 'red' EMIT CHANGES LIMIT 1");
        let lines = node.try_sql(&me(), SqlRequest { from: Some("earliest".to_owned()), ..push }).await.unwrap();
        assert_eq!(rows_of(&lines), [json!({"t": "big"})]);
    });
}

#[test]
fn a_persistent_query_of_an_older_release_keeps_the_stored_payload() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(2);
        let decimal = "org.apache.kafka.connect.data.Decimal";
        let price = json!({"type": "bytes", "name": decimal, "parameters": {"scale": "2"}, "field": "price"});
        let schema = json!({"type": "struct", "fields": [{"type": "struct", "fields": [price], "field": "after"}]});
        let message = json!({"schema": schema, "payload": {"after": {"price": "B88="}, "op": "c"}});
        node.create_stream("x", 1).await;
        let count = "CREATE OR REPLACE TABLE n AS SELECT payload->after->price AS v, COUNT(*) AS n FROM x GROUP BY v";
        node.sql(&format!("CREATE STREAM old AS SELECT payload->after->price AS v FROM x; {count}")).await;
        for query in ["old", "n"] {
            node.store_without_option(query, "decodes_payload").await;
        }
        node.write("x", &[("", &message.to_string(), 1_000)]).await;
        check(&node, "SELECT payload->after->price AS v FROM x; -- rows: [19.99]").await;
        cluster.node(1).sql("CREATE STREAM new AS SELECT payload->after->price AS v FROM x").await;
        cluster.node(1).sql(count).await;
        node.write("x", &[("", &message.to_string(), 2_000)]).await;
        for (stream, price) in [("old", json!("B88=")), ("new", json!(19.99))] {
            let sql = format!("SELECT v FROM {stream}");
            eventually("it has both rows", async || node.rows(&sql).await.len() == 2).await;
            assert_eq!(node.rows(&sql).await, [json!({"v": price}), json!({"v": price})]);
        }
        let counted = [json!({"v": "B88=", "n": 2})];
        eventually("the replaced query has one group", async || node.rows("SELECT v, n FROM n").await == counted).await;
    });
}

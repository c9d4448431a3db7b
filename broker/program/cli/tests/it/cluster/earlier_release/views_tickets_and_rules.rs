//! The cluster of release b1eb6096 keeps its views, tickets, rules, sorted records and replies, and the verdicts of its
//! JSON Schemas.

use serde_json::json;

use super::{command, repeat_exchanges, unpack, wait_for_rows};
use crate::program::{Server, http_client};
use crate::queues::Endpoint;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_continues() {
    let mut endpoint = Endpoint::start().await;
    let mut nodes = unpack("cluster-b1eb6096");
    nodes.flags = (1..=3).map(|node| (node, format!("--webhook-reply-allow={}", endpoint.address))).collect();
    nodes.start_together(&[1, 2, 3]);
    nodes.wait_until_in_sync();
    repeat_exchanges(&nodes, "b1eb6096").await;

    let server = &nodes.at(2).server;
    let ticket = std::fs::read_to_string(nodes.path("customer-7.ticket")).expect("it is in the fixture");
    write_with_the_ticket(server, &ticket).await;
    continue_the_cut_log(server).await;
    continue_the_processors(server).await;
    continue_the_replies(server, &mut endpoint).await;
    check_new_values(server);
}

async fn write_with_the_ticket(server: &Server, ticket: &str) {
    for (topic, status) in [("clicks", 200), ("sales", 403)] {
        let request = http_client().post(format!("{}/v1/topics/{topic}/values", server.url)).bearer_auth(ticket);
        let response = request.json(&json!([{"page": "/b"}])).send().await.expect("a response");
        assert_eq!(response.status(), status, "{topic}");
    }
    wait_for_rows(server, "ROWKEY, page FROM clicks", "customer-7,/a customer-7,/b").await;
}

/// The record at offset 7 is torn, so the whole segment after it does not count.
async fn continue_the_cut_log(server: &Server) {
    server.pipe(&["produce", "samples"], r#"{"n":9}"#).ok();
    wait_for_rows(server, "ROWOFFSET, n FROM samples WHERE n > 5", "6,6 7,9").await;
}

async fn continue_the_processors(server: &Server) {
    server.pipe(&["sql"], "INSERT INTO sales VALUES (5, 7, 'north', 9), (6, 7, 'north', 10)").ok();
    wait_for_rows(server, "total FROM totals ORDER BY shop, region", "22.50 20.00 40.00").await;

    server.pipe(&["produce", "limits", "--key=cy"], r#"{"above":1}"#).ok();
    let purchases = ["ben", "ana", "cy"].map(|customer| json!({"customer": customer, "amount": 11}).to_string());
    server.pipe(&["produce", "purchases"], purchases.join("\n")).ok();
    wait_for_rows(server, "customer, amount FROM large", "ana,20 ana,11 cy,11").await;

    // The payment of B is earlier than those of C and D, which wait in the state. The second record ends the grace.
    let payments = [("B", "09:03"), ("E", "09:20")]
        .map(|(order, time)| json!({"order": order, "at": format!("2024-03-31 {time}")}).to_string());
    server.pipe(&["produce", "bank"], payments.join("\n")).ok();
    wait_for_rows(server, "ROWKEY FROM paid", "A B C D").await;
}

async fn continue_the_replies(server: &Server, endpoint: &mut Endpoint) {
    command(server, &format!("queue webhook set geocoding http://{}/", endpoint.address)).ok();
    command(server, "queue resume geocoding").ok();
    assert_eq!(endpoint.next().await.1, r#"{"zip":8000}"#);
    wait_for_rows(server, "ROWKEY, status FROM places", "p-1,200 p-2,200").await;
}

fn check_new_values(server: &Server) {
    for (topic, good, bad, cause) in [
        ("accounts", r#"{"name":"bo"}"#, r#"{"name":"admin"}"#, "does not match"),
        // That release ignored `unevaluatedProperties`.
        ("accounts", r#"{"name":"bo"}"#, r#"{"name":"bo","age":40}"#, "no such property"),
        ("contacts", r#"{"email":"bo@shop.test","host":"a b"}"#, r#"{"email":"bo"}"#, "is not a"),
        ("contacts", r#"{"note":"Zoë"}"#, r#"{"note":"R2"}"#, "does not match"),
        ("screened", r#"{"customer":"ana","amount":11}"#, r#"{"customer":"ana","amount":9}"#, "thresholds rejects"),
    ] {
        server.pipe(&["produce", topic], good).ok();
        let error = server.pipe(&["produce", topic], bad).failed(1);
        assert!(error.contains(cause), "{error}");
    }
    let error = command(server, r#"topic alter screened --config validator.config={"rules":{"ana":{}}}"#).failed(1);
    assert!(error.contains("at /rules/ana"), "{error}");
}

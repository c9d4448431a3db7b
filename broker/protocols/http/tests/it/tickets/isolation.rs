//! The holder of a ticket gets every route and every frame, and never sees a marker that only another customer's
//! records have.

use std::assert_matches;

use http::Method;
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::{Shop, from_page, get, open_socket, result, subscribe};
use crate::raw::PATIENCE;
use crate::sql::{lines, produce, run};

/// A string that occurs in the keys, the values, the field names and the headers of shop 8.
const MARKER: &str = "MARKER";
/// A string that occurs only in the key of a row of shop 7, which no query selects.
const OWN_KEY: &str = "unselected";
const TOPICS: [&str; 4] = ["sales", "orders", "loose", "clicks"];

/// The name and the text of each query. The last ones have a warning or an error because the other shop's records
/// fail in the first term. With `shop + 0`, no index excludes these records before the query sees them.
const QUERIES: [(&str, &str); 10] = [
    ("stream", "SELECT * FROM sales WHERE shop = ?"),
    ("loose", "SELECT * FROM loose WHERE shop = ?"),
    ("late", "SELECT n FROM sales WHERE n > 0 AND shop + 0 = ?"),
    ("table", "SELECT n FROM orders WHERE shop = ?"),
    ("keyed", "SELECT shop, SUM(n) AS n FROM orders WHERE shop = ? GROUP BY shop"),
    ("joined", "SELECT a.n FROM orders a JOIN orders b ON a.id = b.id WHERE a.shop = ? AND b.shop = ?"),
    ("misspelled", "SELECT markr FROM loose WHERE shop = ?"),
    ("computed", "SELECT shop FROM loose WHERE LEN(REPEAT(CAST(n AS STRING), CAST(size AS INT))) > 0 AND shop + 0 = ?"),
    ("warned", "SELECT n FROM sales WHERE n + 6 = ? AND shop + 0 = 7"),
    ("failing", "SELECT shop FROM loose WHERE LEN(REPEAT('x', CAST(size AS INT))) = ?"),
];

/// The spellings of a membership, which no push query has. The orders are the holder's own rows.
const MEMBERSHIPS: [(&str, &str); 15] = [
    (
        "in-count",
        "SELECT n FROM sales s WHERE (SELECT COUNT(*) FROM orders o WHERE o.shop = s.shop AND o.shop = ?) > 0",
    ),
    (
        "in-role",
        "SELECT n FROM sales s WHERE (SELECT MAX(n) FROM orders o WHERE o.shop = s.shop AND o.shop = ?) IS NOT NULL",
    ),
    (
        "in-or",
        "SELECT n FROM sales s WHERE shop = ? OR EXISTS (SELECT 1 FROM orders o WHERE o.shop = s.shop AND o.shop = ?)",
    ),
    ("in-tested", "SELECT n FROM sales s WHERE ? IN (SELECT o.shop FROM orders o WHERE o.shop = s.shop)"),
    (
        "in-padded",
        "SELECT s.n FROM sales s LEFT JOIN orders o ON o.shop = s.shop AND o.shop = ? WHERE o.shop IS NOT NULL",
    ),
    ("listed", "SELECT n FROM sales WHERE shop IN (SELECT shop FROM orders WHERE shop = ?)"),
    ("in-pair", "SELECT n FROM sales WHERE (shop, shop) IN (SELECT shop, shop + 0 FROM orders WHERE shop = ?)"),
    ("in-join", "SELECT s.n FROM sales s JOIN orders o ON o.shop = s.shop WHERE o.shop = ?"),
    ("in-exists", "SELECT n FROM sales s WHERE EXISTS (SELECT 1 FROM orders o WHERE o.shop = s.shop AND o.shop = ?)"),
    ("in-value", "SELECT n FROM sales WHERE shop = (SELECT shop FROM orders WHERE shop = ?)"),
    ("in-self", "SELECT a.n FROM orders a JOIN orders b ON a.shop = b.shop WHERE b.shop = ?"),
    ("in-hops", "SELECT s.n FROM sales s JOIN orders a USING (shop) JOIN orders b ON a.id = b.id WHERE b.shop = ?"),
    ("in-outer", "SELECT SUM(s.n) AS n FROM orders o LEFT JOIN sales s ON s.shop = o.shop WHERE o.shop = ?"),
    ("in-inner", "SELECT (SELECT SUM(s.n) FROM sales s WHERE s.shop = o.shop) AS n FROM orders o WHERE o.shop = ?"),
    (
        "in-groups",
        "SELECT g.n FROM orders o JOIN (SELECT shop, SUM(n) AS n FROM sales GROUP BY shop) g USING (shop) WHERE o.shop = ?",
    ),
];

fn memberships() -> impl Iterator<Item = (&'static str, &'static str)> {
    MEMBERSHIPS.into_iter().step_by(quick_or_full(5, 1))
}

/// The first customer's shop for each `?`.
fn params_of(sql: &str) -> Value {
    sql.matches('?').map(|_| 7).collect()
}

/// A shop with the records of two customers, and the ticket of the first. It has each query also with `EMIT CHANGES`,
/// as `live-NAME`.
async fn prepare() -> (Shop, String) {
    let shop = Shop::start().await;
    let table =
        "CREATE TABLE orders (id STRING PRIMARY KEY, shop INT, n INT) WITH (KAFKA_TOPIC='orders', PARTITIONS=1)";
    lines(run(&shop.broker, table).await);
    write_of_other(&shop).await;
    write_own(&shop, 1).await;
    let mut queries = serde_json::Map::new();
    for (name, sql) in QUERIES {
        queries.insert(name.to_owned(), json!({ "sql": sql, "params": params_of(sql) }));
        queries.insert(
            format!("live-{name}"),
            json!({ "sql": format!("{sql} EMIT CHANGES"), "params": params_of(sql), "from": "earliest" }),
        );
    }
    for (name, sql) in memberships() {
        queries.insert(name.to_owned(), json!({ "sql": sql, "params": params_of(sql) }));
    }
    let ticket =
        shop.ticket(json!({ "subject": "ana", "queries": queries, "writes": { "clicks": { "key": "ana" } } })).await;
    (shop, ticket)
}

async fn write_own(shop: &Shop, n: u32) {
    for topic in TOPICS {
        produce(&shop.broker, topic, json!([{ "key": OWN_KEY, "value": { "shop": 7, "n": n, "size": 1 } }])).await;
    }
}

/// A row, a row with values that no query can use, and a row that is deleted.
async fn write_of_other(shop: &Shop) {
    let records = json!([
        { "key": "0", "value": { "shop": 8, "n": 1, MARKER: MARKER } },
        { "key": MARKER, "value": { "shop": 8, "n": MARKER, "size": 1_000_000_000 } },
        { "key": format!("{MARKER}-deleted"), "value": { "shop": 8, "n": 1 } },
    ]);
    for topic in TOPICS {
        produce(&shop.broker, topic, records.clone()).await;
        let request = shop.broker.request(Method::POST, &format!("/v1/topics/{topic}/values?key=1"));
        shop.broker.send(request.header("record-header-note", MARKER).json(&json!({ "shop": 8 }))).await.expect(200);
    }
    lines(run(&shop.broker, &format!("DELETE FROM orders WHERE id = '{MARKER}-deleted'")).await);
}

#[track_caller]
fn assert_reveals_nothing(what: &str, text: &str) {
    let lower = text.to_lowercase();
    for secret in [&MARKER.to_lowercase()[..], OWN_KEY, "\"read\":", "\"lag\":", "\"skipped\":", "\"offset\":"] {
        assert!(!lower.contains(secret), "{what} reveals {secret}: {text}");
    }
}

#[tokio::test]
async fn no_route_shows_the_records_of_another_customer() {
    let (shop, ticket) = prepare().await;
    let broker = &shop.broker;
    let mut tried = 0;
    for (template, method, operation) in
        broker.contract.operations().filter(|(_, _, operation)| operation["security"].is_null())
    {
        let method: Method = method.to_uppercase().parse().expect("a method");
        for topic in TOPICS {
            let parts = template.split('/').map(|part| match part {
                "{subject}" => format!("{topic}-value"),
                "{namespace}" => "topics".to_owned(),
                "{topic}" | "{table}" | "{name}" | "{group}" | "{queue}" => topic.to_owned(),
                _ if part.starts_with('{') => "0".to_owned(),
                _ => part.to_owned(),
            });
            let path = parts.collect::<Vec<_>>().join("/");
            let mut request = from_page(broker, method.clone(), &path, &ticket).timeout(PATIENCE);
            if !method.is_safe() {
                request = request.json(&json!({ "sql": format!("SELECT * FROM {topic}"), "topics": [topic] }));
            }
            let response = request.send().await.expect("a response");
            let status = response.status();
            let text = format!("{:?} {}", response.headers().clone(), response.text().await.expect("a body"));
            let what = format!("{method} {path} ({})", operation["operationId"]);
            assert_reveals_nothing(&what, &text);
            let is_allowed = method.is_safe() || path == "/v1/topics/clicks/values";
            assert!(status.is_client_error() || is_allowed, "{what}: {status} {text}");
            assert!(!status.is_success() || !text.contains("loose"), "{what} lists a topic: {text}");
            tried += 1;
        }
    }
    assert!(tried > 400, "only {tried} requests");
    for topic in TOPICS {
        let path = format!("/v1/topics/{topic}/records?from=earliest");
        assert!(broker.get_as(&shop.token, &path).await.json().to_string().contains(MARKER));
        for path in [path, format!("/v1/sql?sql=SELECT%20*%20FROM%20{topic}")] {
            get(broker, &path, &ticket).await.expect(403);
        }
    }
}

#[tokio::test]
async fn no_line_of_a_named_query_describes_an_excluded_row() {
    let (shop, ticket) = prepare().await;
    let broker = &shop.broker;
    for (name, sql) in QUERIES.into_iter().chain(memberships()) {
        let path = format!("/v1/sql?name={name}");
        for media in ["application/json", "text/event-stream"] {
            let answer = broker.send(from_page(broker, Method::GET, &path, &ticket).header("accept", media)).await;
            assert_reveals_nothing(name, &String::from_utf8_lossy(&answer.body));
        }
        let lines = result(get(broker, &path, &ticket).await);
        let types: Vec<_> =
            lines.as_array().expect("lines").iter().map(|line| line["type"].as_str().expect("a type")).collect();
        let of_token = broker
            .json_as(&shop.token, Method::POST, "/v1/sql", &json!({ "sql": sql, "params": params_of(sql) }))
            .await;
        let of_token = String::from_utf8_lossy(&of_token.body).into_owned();
        match name {
            "warned" => assert_eq!(types, ["row", "warning", "end"], "{lines}"),
            "failing" => assert!(lines.to_string().contains("run the query with a token"), "{lines}"),
            _ => assert_eq!(types, ["row", "end"], "{name}: {lines}"),
        }
        if matches!(name, "loose" | "late" | "warned") {
            assert!(of_token.contains(MARKER), "{name} would reveal nothing anyway: {of_token}");
        }
        if name == "keyed" {
            assert_eq!(lines[0]["key"], "[7]");
        }
    }
}

#[tokio::test]
async fn a_page_chooses_only_among_its_own_rows() {
    let (shop, _) = prepare().await;
    for sql in [
        "SELECT n FROM sales WHERE shop IN (SELECT shop FROM orders WHERE shop + 0 = ? AND shop = ?)",
        "SELECT n FROM sales WHERE shop IN (SELECT shop FROM orders WHERE shop = ?) AND shop = ?",
        "SELECT s.n FROM sales s JOIN orders o ON o.shop = s.shop WHERE o.shop = ? AND s.shop = ?",
    ] {
        let query = json!({ "sql": sql, "params": [7, null], "page_params": [2] });
        let ticket = shop.ticket(json!({ "queries": { "q": query } })).await;
        for (value, expected) in [(7, &["row", "end"][..]), (8, &["end"])] {
            let lines = result(get(&shop.broker, &format!("/v1/sql?name=q&params=[{value}]"), &ticket).await);
            assert_reveals_nothing(sql, &lines.to_string());
            assert!(lines.as_array().expect("lines").iter().map(|line| &line["type"]).eq(expected), "{sql}: {lines}");
        }
    }
}

#[tokio::test]
async fn no_frame_shows_the_records_of_another_customer() {
    let (shop, ticket) = prepare().await;
    let mut socket = open_socket(&shop.broker, &ticket).await;
    for topic in TOPICS {
        for mut frame in [
            json!({ "type": "subscribe", "topics": [topic], "from": "earliest" }),
            json!({ "type": "subscribe", "topics": [topic], "group": "g" }),
            json!({ "type": "subscribe", "queue": topic }),
            json!({ "type": "subscribe", "sql": format!("SELECT * FROM {topic}") }),
            json!({ "type": "subscribe", "name": "live-stream", "sql": format!("SELECT * FROM {topic}") }),
            json!({ "type": "subscribe", "name": "live-stream", "params": [8] }),
            json!({ "type": "subscribe", "name": "live-stream", "cursor": "0.0-0" }),
            json!({ "type": "commit", "cursor": "0" }),
            json!({ "type": "acknowledge", "accept": ["0-0-1-0"] }),
            json!({ "type": "credit", "records": 1 }),
            json!({ "type": "unsubscribe" }),
            json!({ "type": "produce", "topic": topic, "records": [{ "key": "0", "value": 1 }] }),
            json!({ "type": "authenticate", "token": shop.token }),
        ] {
            frame["id"] = json!("tried");
            socket.send(frame.clone()).await;
            assert_reveals_nothing(&frame.to_string(), &socket.expect("error").await.to_string());
        }
    }

    let followed = ["live-stream", "live-loose", "live-late", "live-table", "live-keyed", "live-joined"];
    for name in followed {
        subscribe(&mut socket, name).await;
    }
    let mut table = Vec::new();
    for n in [1, 2] {
        let mut waiting = Vec::from(followed);
        while !waiting.is_empty() {
            let frame = socket.expect("sql").await;
            assert_reveals_nothing("a frame", &frame.to_string());
            for line in frame["lines"].as_array().expect("lines") {
                assert!(line["type"] != "warning" && line["type"] != "delete", "{frame}");
                if line["row"]["n"] == n {
                    waiting.retain(|name| frame["id"] != *name);
                }
                if frame["id"] == "live-table" && line["type"] == "row" {
                    table.push(line["key"].clone());
                }
            }
        }
        if n == 1 {
            write_of_other(&shop).await;
            write_own(&shop, 2).await;
        }
    }
    assert_matches!(&table[..], [first @ Value::String(_), second] if first == second,
        "a row keeps its key: {table:?}");
}

/// Each order belongs to shop 8 for as long as its parcel has the marker. All marked parcels are identical.
async fn move_orders(shop: &Shop, rounds: usize) {
    for round in 0..rounds {
        for (topic, value) in [
            ("orders", json!({ "shop": 8 })),
            ("parcels", json!({ "label": MARKER })),
            ("parcels", json!({ "label": "own" })),
            ("orders", json!({ "shop": 7 })),
        ] {
            produce(&shop.broker, topic, json!([{ "key": (round % 3).to_string(), "value": value }])).await;
        }
    }
}

#[tokio::test]
async fn no_query_shows_the_marker_of_an_order_that_moves_while_it_runs() {
    let shop = Shop::start().await;
    let tables = "CREATE TABLE orders (id STRING PRIMARY KEY, shop INT);
        CREATE TABLE parcels (id STRING PRIMARY KEY, label STRING)";
    lines(run(&shop.broker, tables).await);
    for sql in [
        "SELECT p.label FROM parcels p JOIN orders o ON o.id = p.id WHERE o.shop = ?",
        "SELECT label FROM parcels WHERE id IN (SELECT id FROM orders WHERE shop = ?)",
    ] {
        move_orders(&shop, 3).await;
        let queries =
            json!({ "once": { "sql": sql, "params": [7] }, "live": { "sql": format!("LIVE {sql}"), "params": [7] } });
        let ticket = shop.ticket(json!({ "queries": queries })).await;
        let mut socket = open_socket(&shop.broker, &ticket).await;
        socket.send(json!({ "type": "subscribe", "id": "s", "name": "live", "versions": true })).await;
        socket.credit(100_000).await;
        let one_time_queries = async {
            loop {
                let lines = result(get(&shop.broker, "/v1/sql?name=once", &ticket).await).to_string();
                assert_reveals_nothing(sql, &lines);
                assert!(lines.contains(r#""type":"end""#), "{sql}: {lines}");
            }
        };
        tokio::select! {
            () = one_time_queries => (),
            () = move_orders(&shop, quick_or_full(15, 500)) => (),
        }
        lines(run(&shop.broker, "INSERT INTO parcels VALUES ('0', 'last')").await);
        let mut frames = String::new();
        while !frames.contains(r#""label":"last""#) {
            frames.push_str(&socket.expect("sql").await.to_string());
        }
        assert_reveals_nothing(sql, &frames);
    }
}

#[tokio::test]
async fn no_version_of_a_live_query_shows_the_records_of_another_customer() {
    let (shop, _) = prepare().await;
    for (name, sql) in QUERIES.into_iter().chain(memberships()) {
        let query = json!({ "sql": format!("LIVE {sql}"), "params": params_of(sql) });
        let ticket = shop.ticket(json!({ "subject": "ana", "queries": { name: query } })).await;
        let mut socket = open_socket(&shop.broker, &ticket).await;
        socket.send(json!({ "type": "subscribe", "id": "s", "name": name, "versions": true })).await;
        socket.credit(1_000).await;
        if name == "failing" {
            assert_reveals_nothing(name, &format!("{:?}", socket.until("error").await));
            continue;
        }
        for n in [2, 1] {
            let mut lines = Vec::<Value>::new();
            while lines.last().is_none_or(|line| line["type"] != "caught_up") {
                lines.extend(socket.expect("sql").await["lines"].as_array().expect("lines").clone());
            }
            assert_reveals_nothing(name, &json!(lines).to_string());
            assert!(lines.iter().any(|line| line["type"] == "row"), "{name}: {lines:?}");
            assert_eq!(lines[lines.len() - 1]["warnings"] != json!([]), name == "warned", "{name}: {lines:?}");
            write_of_other(&shop).await;
            write_own(&shop, if name == "warned" { 1 } else { n }).await;
        }
    }
}

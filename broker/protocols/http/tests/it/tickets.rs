//! Tickets with a subject, queries and writes: how they are made, and their named queries over HTTP and the WebSocket.

mod isolation;
mod writes;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::login::request_with;
use crate::read::users::Lines;
use crate::secured::Secured;
use crate::sql::{lines, produce, run};
use crate::ws::client::Client;

const PAGE: (&str, &str) = ("origin", "https://shop.example.test");
const SALES: &str = "SELECT n FROM sales WHERE shop = ? AND n >= ?";
const LIVE: &str = "SELECT n FROM sales WHERE shop = ? EMIT CHANGES";

/// A broker with a login, and the token of a shop's server, which may do everything with topics.
struct Shop {
    broker: Secured,
    token: String,
}

impl Shop {
    async fn start() -> Self {
        let broker = Secured::start(|_| {}).await;
        let token = broker.token("shop").await.secret;
        broker.grant("shop", "develop", "").await;
        broker.topic("clicks").await;
        lines(run(&broker, "CREATE STREAM sales (shop INT, n INT) WITH (KAFKA_TOPIC='sales', PARTITIONS=1)").await);
        Self { broker, token }
    }

    async fn try_ticket(&self, request: &Value) -> Answer {
        self.broker.json_as(&self.token, Method::POST, "/v1/tickets", request).await
    }

    async fn ticket(&self, request: Value) -> String {
        self.try_ticket(&request).await.expect(201).json()["ticket"].as_str().expect("text").to_owned()
    }

    /// A ticket with the query `live` over the sales of one shop.
    async fn live_ticket(&self, subject: &str, shop: u32) -> String {
        self.ticket(
            json!({ "subject": subject, "queries": { "live": { "sql": LIVE, "params": [shop], "from": "earliest" } } }),
        )
        .await
    }

    async fn sell(&self, shop: u32, n: u32) {
        produce(&self.broker, "sales", json!([{ "value": { "shop": shop, "n": n } }])).await;
    }
}

/// A request of a page of another origin, with the ticket in its URL.
fn from_page(broker: &Harness, method: Method, path: &str, ticket: &str) -> reqwest::RequestBuilder {
    let separator = if path.contains('?') { '&' } else { '?' };
    request_with(broker, method, &format!("{path}{separator}ticket={ticket}"), &[PAGE])
}

async fn get(broker: &Harness, path: &str, ticket: &str) -> Answer {
    broker.send(from_page(broker, Method::GET, path, ticket)).await
}

async fn post(broker: &Harness, path: &str, ticket: &str, body: &Value) -> Answer {
    broker.send(from_page(broker, Method::POST, path, ticket).json(body)).await
}

async fn open_socket(broker: &Harness, ticket: &str) -> Client {
    let protocols = format!("levada.v1, levada.token.{ticket}");
    let mut socket =
        Client::open_with(broker, &[PAGE, ("sec-websocket-protocol", &protocols)]).await.expect("a socket");
    socket.expect("welcome").await;
    socket
}

/// Subscribes to a named query, whose name is also the id.
async fn subscribe(socket: &mut Client, name: &str) {
    socket.send(json!({ "type": "subscribe", "id": name, "name": name })).await;
    socket.send(json!({ "type": "credit", "id": name, "records": 100 })).await;
}

/// The next line of this type, and the id of its subscription. It drops the other lines of its frame.
async fn next_line(socket: &mut Client, line_type: &str) -> (Value, Value) {
    loop {
        let frame = socket.expect("sql").await;
        if let Some(line) = frame["lines"].as_array().expect("lines").iter().find(|line| line["type"] == line_type) {
            return (line.clone(), frame["id"].clone());
        }
    }
}

/// The data and the id of the next event with this type of line.
async fn next_event(events: &mut Lines, line_type: &str) -> (Value, String) {
    loop {
        let (line, id) = events.expect("message").await;
        if line["type"] == line_type {
            return (line, id);
        }
    }
}

/// The lines of a response, without `columns` and `progress`.
fn result(answer: Answer) -> Value {
    lines(answer).into_iter().filter(|line| line["type"] != "columns" && line["type"] != "progress").collect()
}

#[tokio::test]
async fn a_mistake_in_a_ticket_is_reported_with_its_query_and_its_place() {
    let shop = Shop::start().await;
    for (query, code, pointer, column) in [
        (json!({ "sql": "SELECT n FROM sales WHERE WHERE" }), "sql-syntax", "sql", json!(27)),
        (json!({ "sql": "SELECT m FROM sales" }), "invalid-sql", "sql", json!(8)),
        (json!({ "sql": "DROP STREAM sales" }), "invalid-sql", "sql", json!(1)),
        (json!({ "sql": "SELECT 1; SELECT n FROM sales" }), "invalid-sql", "sql", json!(11)),
        (json!({ "sql": SALES, "params": [7] }), "invalid-field", "params", Value::Null),
        (json!({ "sql": SALES, "params": [7, null] }), "invalid-field", "params/1", Value::Null),
        (json!({ "sql": SALES, "params": [7, null], "page_params": [1, 2] }), "invalid-field", "params/0", Value::Null),
        (json!({ "sql": SALES, "params": [7, null], "page_params": [0] }), "invalid-field", "page_params", Value::Null),
        (
            json!({ "sql": SALES, "params": [7, null], "page_params": [2, 2] }),
            "invalid-field",
            "page_params",
            Value::Null,
        ),
        (json!({ "sql": LIVE, "params": [7], "from": "now" }), "invalid-field", "from", Value::Null),
    ] {
        let problem = shop
            .try_ticket(&json!({ "queries": { "good": { "sql": "SELECT n FROM sales" }, "mine": query } }))
            .await
            .json();
        let found = json!([problem["code"], problem["errors"][0]["pointer"], problem["column"]]);
        assert_eq!(found, json!([code, format!("/queries/mine/{pointer}"), column]), "{problem}");
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.starts_with("query mine: ")), "{problem}");
    }

    // No text is valid, so these are rejected before any query is planned.
    let many: serde_json::Map<_, _> = (0..101).map(|index| (format!("q{index}"), json!({ "sql": "?" }))).collect();
    let incompressible: String = (0..2_000_u32).map(|n| format!("{:08x}", n.wrapping_mul(0x9e37_79b9))).collect();
    for (request, status, words) in [
        (json!({ "subject": "a" }), 422, "needs 1 to 20 topics"),
        (json!({ "queries": many }), 422, "101 queries"),
        (json!({ "queries": { "a b": { "sql": "?" } } }), 422, "invalid name"),
        (json!({ "queries": { "a": { "sql": incompressible } } }), 422, "a URL allows 8000"),
        (json!({ "queries": { "a": { "sql": "?".repeat(500_000) } } }), 422, "a ticket allows 49152"),
        (json!({ "subject": "#1", "topics": ["sales"] }), 422, "invalid subject"),
        (json!({ "writes": { "missing": {} } }), 404, "missing"),
        (json!({ "writes": { "__audit": {} } }), 422, "the broker's own"),
    ] {
        let problem = shop.try_ticket(&request).await.expect(status).json();
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{problem}");
    }

    let monitor = shop.broker.token("monitor").await.secret;
    shop.broker.grant("monitor", "monitor", "").await;
    for request in
        [json!({ "queries": { "a": { "sql": "SELECT n FROM sales" } } }), json!({ "writes": { "clicks": {} } })]
    {
        shop.broker.json_as(&monitor, Method::POST, "/v1/tickets", &request).await.expect(403);
    }
}

#[tokio::test]
async fn the_hundred_queries_of_an_application_fit_one_ticket_whose_end_a_client_can_read() {
    let shop = Shop::start().await;
    shop.sell(7, 1).await;
    let queries = (0..100).map(|n| {
        let sql = format!(
            "SELECT n + {n} AS total_{n}, CASE WHEN n > {} THEN 'many' ELSE 'few' END AS size, COALESCE(n * {}, 0) AS share \
             FROM sales WHERE shop = ? AND n BETWEEN 0 AND {} ORDER BY ROWTIME DESC, ROWOFFSET DESC LIMIT 50",
            n * 7,
            n * 13,
            n * 31 + 1
        );
        (format!("tile-{n}"), json!({ "sql": sql, "params": [7] }))
    });
    let ticket = shop.ticket(json!({ "queries": queries.collect::<serde_json::Map<_, _>>() })).await;
    assert_eq!(result(get(&shop.broker, "/v1/sql?name=tile-99", &ticket).await)[0]["row"]["total_99"], 100);

    let [claims, rights, signature] = ticket.split('.').collect::<Vec<_>>()[..] else { panic!("{ticket}") };
    let json = BASE64_URL_SAFE_NO_PAD.decode(&claims["lvt_".len()..]).expect("Base64");
    assert!(serde_json::from_slice::<Value>(&json).expect("JSON")["login"]["expires"].is_i64());
    for changed in [format!("{claims}.{signature}"), format!("{claims}.{}.{signature}", &rights[4..])] {
        get(&shop.broker, "/v1/sql?name=tile-99", &changed).await.expect(401);
    }
}

#[tokio::test]
async fn a_page_runs_a_named_query_with_its_own_values_while_the_token_is_valid() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    for (of, n) in [(7, 1), (8, 2), (7, 3)] {
        shop.sell(of, n).await;
    }
    let ticket =
        shop.ticket(json!({ "queries": { "sales": { "sql": SALES, "params": [7, null], "page_params": [2] } } })).await;
    let expected = json!([{ "type": "row", "row": { "n": 3 } }, { "type": "end", "rows": 1 }]);
    let with_body = post(broker, "/v1/sql", &ticket, &json!({ "name": "sales", "params": [2] })).await;
    for answer in [get(broker, "/v1/sql?name=sales&params=[2]", &ticket).await, with_body] {
        assert_eq!(answer.header("access-control-allow-origin"), PAGE.1);
        assert_eq!(result(answer), expected);
    }
    for (query, code, words) in [
        ("name=sales", "invalid-parameter", "leaves 1 to the page"),
        ("name=sales&params=[8,0]", "invalid-parameter", "leaves 1 to the page"),
        ("name=sales&params=[%22x%22]", "invalid-sql", "is INT"),
        ("name=sales&params=[0]&from=earliest", "invalid-parameter", "leave them out"),
        ("name=sales&params=[0]&sql=SELECT%201", "invalid-parameter", "leave them out"),
        ("name=sales&params=[0]&wait_ms=1", "invalid-parameter", "leave them out"),
        ("name=other", "denied", "the query other"),
        ("sql=SELECT%201", "denied", "a ticket only"),
    ] {
        let problem = get(broker, &format!("/v1/sql?{query}"), &ticket).await.json();
        assert!(
            problem["code"] == code && problem["detail"].as_str().is_some_and(|detail| detail.contains(words)),
            "{query}: {problem}"
        );
    }
    post(broker, "/v1/sql", &ticket, &json!({ "sql": "DROP STREAM sales" })).await.expect(422);
    broker.get_as(&shop.token, "/v1/sql?name=sales&params=[2]").await.expect(403);

    let live = shop.live_ticket("ana", 7).await;
    let mut socket = open_socket(broker, &live).await;
    subscribe(&mut socket, "live").await;
    next_line(&mut socket, "row").await;
    broker.delete("/v1/principals/shop").await.expect(204);
    assert_eq!(socket.until("error").await["problem"]["code"], "unauthenticated");
    get(broker, "/v1/sql?name=sales&params=[2]", &ticket).await.expect(401);
}

#[tokio::test]
async fn without_a_login_a_ticket_has_the_same_limits() {
    let broker = Harness::start(|_| {}).await;
    produce(&broker, "sales", json!([{ "value": { "shop": 7, "n": 1 } }, { "value": { "shop": 8, "n": 2 } }])).await;
    let request =
        json!({ "queries": { "sales": { "sql": SALES, "params": [7, 0] } }, "writes": { "sales": { "key": "a" } } });
    let ticket = broker.json(Method::POST, "/v1/tickets", &request).await.expect(201).json();
    let ticket = ticket["ticket"].as_str().expect("text");
    assert_eq!(result(get(&broker, "/v1/sql?name=sales", ticket).await)[1], json!({ "type": "end", "rows": 1 }));
    get(&broker, "/v1/topics/sales/records", ticket).await.expect(403);
    post(&broker, "/v1/topics/sales/values", ticket, &json!(1)).await.expect(200);
    post(&broker, "/v1/topics/sales/values?key=b", ticket, &json!(1)).await.expect(403);
    broker.delete("/v1/topics/sales").await.expect(204);
    post(&broker, "/v1/topics/sales/values", ticket, &json!(1)).await.expect(403);
    broker.get("/v1/topics/sales").await.expect(404);
}

#[tokio::test]
async fn an_event_stream_continues_with_a_later_ticket_but_only_for_the_same_query_and_values() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    shop.sell(7, 1).await;
    let first = shop.live_ticket("ana", 7).await;
    let mut events = broker.events(from_page(broker, Method::GET, "/v1/sql?name=live", &first)).await;
    next_event(&mut events, "row").await;
    let (progress, cursor) = next_event(&mut events, "progress").await;
    assert_eq!(progress, json!({ "type": "progress", "cursor": cursor }));
    drop(events);

    produce(broker, "sales", (0..1_000).map(|n| json!({ "value": { "shop": 8, "n": n } })).collect()).await;
    shop.sell(7, 2).await;
    broker.advance(600_000).await;
    get(broker, "/v1/sql?name=live", &first).await.expect(401);
    let second = shop.live_ticket("ana", 7).await;
    let mut events = broker
        .events(from_page(broker, Method::GET, "/v1/sql?name=live", &second).header("last-event-id", &cursor))
        .await;
    assert_eq!(next_event(&mut events, "columns").await.0["resumed"], true);
    assert_eq!(next_event(&mut events, "row").await.0["row"], json!({ "n": 2 }));
    assert_eq!(next_event(&mut events, "progress").await.1.len(), cursor.len(), "the length shows the offset");

    let plain = broker.get("/v1/topics/sales").await.json()["id"].as_str().expect("an id").replace('-', "") + ".0-0";
    for (ticket, cursor) in
        [(&shop.live_ticket("ana", 8).await, &cursor[..]), (&second, &cursor[1..]), (&second, &plain[..])]
    {
        assert_eq!(get(broker, &format!("/v1/sql?name=live&cursor={cursor}"), ticket).await.code(), "invalid-cursor");
    }
}

#[tokio::test]
async fn a_renewal_needs_the_same_subject_and_ends_only_the_queries_that_the_new_ticket_lacks() {
    let shop = Shop::start().await;
    let queries =
        json!({ "live": { "sql": LIVE, "params": [7], "from": "earliest" }, "other": { "sql": LIVE, "params": [8] } });
    let mut socket =
        open_socket(&shop.broker, &shop.ticket(json!({ "subject": "ana", "queries": queries })).await).await;
    for name in ["live", "other"] {
        subscribe(&mut socket, name).await;
        next_line(&mut socket, "columns").await;
    }
    let without_subject = shop.ticket(json!({ "queries": queries })).await;
    for token in [&shop.live_ticket("ben", 7).await, &without_subject, &shop.token] {
        socket.send(json!({ "type": "authenticate", "token": token })).await;
        assert_eq!(socket.refusal().await.1, "unauthenticated");
    }

    shop.broker.advance(300_000).await;
    socket.send(json!({ "type": "authenticate", "token": shop.live_ticket("ana", 7).await })).await;
    socket.expect("authenticated").await;
    assert_eq!(socket.refusal().await, (json!("other"), "denied".to_owned()));
    // The first ticket expires.
    shop.broker.advance(400_000).await;
    shop.sell(8, 1).await;
    shop.sell(7, 2).await;
    assert_eq!(next_line(&mut socket, "row").await, (json!({ "type": "row", "row": { "n": 2 } }), json!("live")));

    let mut socket = open_socket(&shop.broker, &shop.ticket(json!({ "queries": queries })).await).await;
    socket.send(json!({ "type": "authenticate", "token": shop.ticket(json!({ "queries": queries })).await })).await;
    socket.expect("authenticated").await;
}

#[tokio::test]
async fn a_subject_leaves_connections_to_the_other_subjects() {
    let shop = Shop::start().await;
    let greedy = shop.live_ticket("greedy", 7).await;
    let modest = shop.live_ticket("modest", 7).await;
    shop.broker.json(Method::PATCH, "/v1/quotas/shop", &json!({ "connections": 4 })).await.expect(200);
    let mut sockets = Vec::new();
    for _ in 0..3 {
        sockets.push(open_socket(&shop.broker, &greedy).await);
    }
    let refused = get(&shop.broker, "/v1/sql?name=live", &greedy).await.expect(429).json();
    assert!(refused["detail"].as_str().is_some_and(|detail| detail.starts_with("the subject")), "{refused}");
    open_socket(&shop.broker, &modest).await;
}

#[tokio::test]
async fn the_maker_of_a_ticket_gets_the_warnings_about_its_queries() {
    let shop = Shop::start().await;
    produce(&shop.broker, "clicks", json!([{ "key": "k", "value": { "action": "hit" } }])).await;
    for (sql, words) in [
        ("SELECT n FROM sales WHERE shop = 7 AND n = NULL", "IS NULL"),
        ("SELECT COUNT(*) FROM sales WHERE shop = 7 AND ROWTIME > NOW() - INTERVAL '5' SECOND EMIT CHANGES", "NOW()"),
        ("SELECT COUNT(*) FROM clicks WHERE acton = 'hit'", "acton"),
        (
            "SELECT LAG(n) OVER (ORDER BY ROWTIME GRACE PERIOD 1 SECOND) FROM sales WHERE shop = 7 EMIT CHANGES",
            "no cursor",
        ),
    ] {
        let created = shop.try_ticket(&json!({ "queries": { "mine": { "sql": sql } } })).await.expect(201).json();
        let mut warnings = created["warnings"].as_array().expect(sql).iter();
        assert!(
            warnings.any(|warning| warning["query"] == "mine" && warning["detail"].to_string().contains(words)),
            "{created}"
        );
    }
    // The broker plans with NULL for the values of the page, which is no mistake.
    for source in [
        "sales WHERE shop = 7 AND n = ?",
        "sales WHERE shop = 7 AND n NOT IN (1, ?)",
        "sales WHERE shop = 7 AND ROWTIME > ?",
        "clicks WHERE action = ?",
        "clicks WHERE ROWKEY = ?",
    ] {
        let query = json!({ "sql": format!("SELECT COUNT(*) FROM {source}"), "params": [null], "page_params": [1] });
        let created = shop.try_ticket(&json!({ "queries": { "mine": query } })).await.expect(201).json();
        assert_eq!(created.get("warnings"), None, "{source}");
    }
}

#[tokio::test]
async fn an_event_stream_keeps_its_last_cursor_when_its_ticket_expires() {
    let shop = Shop::start().await;
    let broker = &shop.broker;
    let ticket = shop.live_ticket("ana", 7).await;
    let mut events = broker.events(from_page(broker, Method::GET, "/v1/sql?name=live", &ticket)).await;
    next_event(&mut events, "progress").await;
    broker.pass_time_of_day(600_000).await;
    let mut last = None;
    while let Some(event) = events.event().await {
        last = Some(event);
    }
    let (name, problem, id) = last.expect("an event");
    assert_eq!((&*name, &problem["status"], &*id), ("problem", &json!(401), ""));
}

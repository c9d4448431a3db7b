//! The border between two teams, `a` and `b`, each of which may do everything with the names of its own prefix.

use http::Method;
use levada_harness::patiently;
use serde_json::{Value, json};

use crate::harness::Answer;
use crate::processors::document;
use crate::produce::count;
use crate::redrive::redrive;
use crate::secured::Secured;
use crate::sql::{lines, produce};

struct Teams {
    broker: Secured,
    a: String,
    b: String,
}

impl Teams {
    /// Each team has the topics `X_in` and `X_out`, and `a` may read `b_in`.
    async fn start() -> Self {
        let broker = Secured::start(|_| {}).await;
        let a = broker.token("a").await.secret;
        let b = broker.token("b").await.secret;
        broker.grant("a", "develop", "a_").await;
        broker.grant("b", "develop", "b_").await;
        broker.grant("a", "consume", "b_in").await;
        for topic in ["a_in", "a_out", "b_in", "b_out"] {
            broker.topic(topic).await;
        }
        Self { broker, a, b }
    }

    async fn sql(&self, token: &str, sql: &str) -> Answer {
        self.broker.json_as(token, Method::POST, "/v1/sql", &json!({ "sql": sql })).await
    }

    async fn put(&self, token: &str, name: &str, document: &Value) -> Answer {
        self.broker.json_as(token, Method::PUT, &format!("/v1/processors/{name}"), document).await
    }

    /// Writes a dead letter as `a`.
    async fn forge(&self, topic: &str, origin: &str) {
        let headers = [
            ["error", "x"],
            ["original_topic", origin],
            ["original_partition", "0"],
            ["original_offset", "0"],
            ["original_timestamp", "7"],
        ];
        let records = json!({ "records": [{ "value": { "n": 1 }, "headers": headers }] });
        self.broker.json_as(&self.a, Method::POST, &format!("/v1/topics/{topic}/records"), &records).await.expect(200);
    }

    /// The outcomes of the operator's redrive.
    async fn redrive(&self, topic: &str, mut body: Value) -> Vec<Value> {
        body["force"] = true.into();
        let report = redrive(&self.broker, topic, body).await.expect(200).json();
        report["results"].as_array().expect("a list").iter().map(|result| result["outcome"].clone()).collect()
    }
}

fn detail(answer: Answer, status: u16) -> String {
    answer.expect(status).json()["detail"].as_str().expect("a problem").to_owned()
}

#[tokio::test]
async fn the_headers_of_a_dead_letter_never_choose_another_teams_topic() {
    let teams = Teams::start().await;
    let broker = &teams.broker;
    for topic in ["a_in.dead-letter", "a_own", "a_shared", "a_plain"] {
        broker.topic(topic).await;
    }
    produce(broker, "b_in", json!([{ "value": { "n": 1 }, "timestamp": 7 }])).await;
    for (name, source, letters) in [("a_p", "a_in", "a_own"), ("a_q", "b_in", "a_own"), ("a_r", "b_in", "a_shared")] {
        let mut document = document(source, "a_out", json!([]));
        document["on_error"] = json!({ "then": "dead_letter", "topic": letters });
        teams.put(&teams.a, name, &document).await.expect(201);
    }
    for (topic, origin, goes_back) in [
        ("a_in.dead-letter", "b_out", false),
        ("a_in.dead-letter", "b_in", false),
        ("a_in.dead-letter", "a_in", true),
        ("a_own", "b_out", false),
        // The source of one of its processors, but `a` may only read it.
        ("a_own", "b_in", false),
        ("a_own", "a_in", true),
    ] {
        teams.forge(topic, origin).await;
        let [dry, real] = if goes_back { ["would-be-sent", "sent"] } else { ["skipped"; 2] };
        assert_eq!(teams.redrive(topic, json!({ "dry_run": true })).await, [dry], "{origin} in {topic}");
        assert_eq!(teams.redrive(topic, json!({})).await, [real], "{origin} in {topic}");
    }
    for (topic, origin) in [("a_plain", "b_out"), ("a_shared", "b_in")] {
        teams.forge(topic, origin).await;
        assert_eq!(redrive(broker, topic, json!({})).await.expect(422).json()["errors"][0]["pointer"], "/to");
    }
    assert_eq!((count(broker, "b_in").await, count(broker, "b_out").await), (1, 0));

    assert_eq!(teams.redrive("a_plain", json!({ "to": "b_out" })).await, ["sent"], "the caller chooses");
}

#[tokio::test]
async fn a_query_over_another_teams_topic_names_its_own_topic_for_dead_letters() {
    let teams = Teams::start().await;
    let refused = detail(teams.sql(&teams.a, "CREATE STREAM a_copy AS SELECT n FROM b_in").await, 403);
    assert!(refused.contains("DEAD_LETTER_TOPIC") && refused.contains("ON_ERROR") && !refused.contains("grant"));
    let refused = detail(teams.put(&teams.a, "a_p", &document("b_in", "a_out", json!([]))).await, 403);
    assert!(refused.contains("on_error.topic") && !refused.contains("grant"), "{refused}");
    for (properties, words) in [
        ("DEAD_LETTER_TOPIC='b_out'", "a may not write topic b_out"),
        ("DEAD_LETTER_TOPIC='a_copy'", "name another topic"),
        ("DEAD_LETTER_TOPIC='a_dead', ON_ERROR='skip'", "it needs ON_ERROR='dead_letter'"),
    ] {
        let answer =
            teams.sql(&teams.a, &format!("CREATE STREAM a_copy WITH ({properties}) AS SELECT n FROM b_in")).await;
        assert!(answer.json()["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{answer:?}");
    }

    let query = "CREATE STREAM a_copy WITH (DEAD_LETTER_TOPIC='a_dead') AS SELECT n FROM b_in";
    lines(teams.sql(&teams.a, query).await);
    produce(&teams.broker, "b_in", json!([{ "key": "k", "value_base64": "/w==", "headers": [["trace", "1"]] }])).await;
    patiently("the dead letter is stored", async || {
        teams.broker.get("/v1/topics/a_dead/records?from=earliest").await.json()["records"].get(0).is_some()
    })
    .await;
    teams.broker.get("/v1/topics/b_in.dead-letter").await.expect(404);
    assert_eq!(teams.redrive("a_dead", json!({ "to": "b_in" })).await, ["sent"]);
}

#[tokio::test]
async fn another_teams_query_keeps_a_stream_only_while_it_may_read_it() {
    let teams = Teams::start().await;
    lines(teams.sql(&teams.b, "CREATE STREAM b_stream (n INT) WITH (KAFKA_TOPIC='b_in')").await);
    lines(teams.sql(&teams.a, "CREATE STREAM a_copy WITH (ON_ERROR='skip') AS SELECT n FROM b_stream").await);
    let changes = [
        "CREATE OR REPLACE STREAM b_stream (n INT) WITH (KAFKA_TOPIC='b_in', VALUE_FORMAT='DELIMITED')",
        "DROP STREAM b_stream DELETE TOPIC",
    ];
    for sql in changes {
        let refused = detail(teams.sql(&teams.b, sql).await, 409);
        assert!(refused.contains("ask an operator") && !refused.contains("a_copy"), "{refused}");
    }
    let grant = json!({ "presets": [{ "to": "a", "preset": "consume", "prefix": "b_in" }] });
    teams.broker.json(Method::POST, "/v1/grants/revoke", &grant).await.expect(200);
    for sql in changes {
        lines(teams.sql(&teams.b, sql).await);
    }
}

#[tokio::test]
async fn an_error_is_the_same_whether_a_name_of_another_team_exists_or_not() {
    let teams = Teams::start().await;
    let statements = [
        "CREATE STREAM a_view WITH (KAFKA_TOPIC='b_x')",
        "CREATE STREAM a_view WITH (KAFKA_TOPIC='b_x', PARTITIONS=3)",
        "CREATE TABLE a_view (id STRING PRIMARY KEY) WITH (KAFKA_TOPIC='b_x')",
        "CREATE STREAM a_copy WITH (KAFKA_TOPIC='b_x') AS SELECT * FROM a_in",
        "CREATE STREAM a_copy WITH (DEAD_LETTER_TOPIC='b_x') AS SELECT * FROM a_in",
        "CREATE TABLE a_n WITH (LATE_TOPIC='b_x') AS SELECT k, COUNT(*) FROM a_in WINDOW SESSION (1 DAY) GROUP BY k",
        "CREATE STREAM b_x WITH (KAFKA_TOPIC='a_in')",
        "CREATE OR REPLACE STREAM b_x WITH (KAFKA_TOPIC='a_in')",
        "CREATE STREAM IF NOT EXISTS b_x WITH (KAFKA_TOPIC='a_in')",
        "CREATE FUNCTION a_f(INT) RETURNS INT AS MODULE 'b_x'",
        "INSERT INTO b_x SELECT * FROM a_in",
        "INSERT INTO b_x (n) VALUES (1)",
        "SELECT * FROM a_in JOIN b_x WITHIN 1 DAY ON a_in.n = b_x.n",
        "SELECT * FROM B_X",
        "DESCRIBE b_x",
        "DROP STREAM b_x",
        "DROP TABLE IF EXISTS b_x",
        "TERMINATE b_x",
    ];
    let documents = [
        ("a_p", document("b_x", "a_out", json!([]))),
        ("a_p", document("a_in", "b_x", json!([]))),
        ("b_x", document("a_in", "a_out", json!([]))),
    ];
    let errors = async || {
        let mut answers = Vec::new();
        for sql in statements {
            answers.push(teams.sql(&teams.a, sql).await);
        }
        for (name, document) in &documents {
            answers.push(teams.put(&teams.a, name, document).await);
        }
        answers.iter().map(|answer| (answer.code(), answer.json()["detail"].clone())).collect::<Vec<_>>()
    };
    let before = errors().await;
    lines(teams.sql(&teams.b, "CREATE STREAM b_x AS SELECT n FROM b_out").await);
    assert_eq!(errors().await, before);
}

#[tokio::test]
async fn a_cycle_names_only_the_processors_that_the_caller_may_describe() {
    let teams = Teams::start().await;
    teams.broker.grant("a", "produce", "b_out").await;
    teams.broker.topic("b_secret").await;
    for (name, from, to) in [("b_hidden", "b_out", "b_secret"), ("b_other", "b_secret", "b_in")] {
        teams.put(&teams.b, name, &document(from, to, json!([]))).await.expect(201);
    }
    let mut closing = document("b_in", "b_out", json!([]));
    closing["on_error"] = json!({ "then": "skip" });
    let hidden = "from b_in to b_out by processor a_p, then through processors that you may not see";
    assert!(detail(teams.put(&teams.a, "a_p", &closing).await, 422).ends_with(hidden));
    assert!(detail(teams.put(&teams.b, "b_p", &closing).await, 422).contains("to b_secret by processor b_hidden"));
}

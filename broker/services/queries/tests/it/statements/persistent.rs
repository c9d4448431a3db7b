//! Persistent queries as processors: their names, their replacement, and their stages as one.

use std::assert_matches;

use levada_engine::StartPosition;
use levada_harness::{create, me, name, simulate};
use levada_processors::{ProcessorError, ProcessorReset, ProcessorState, to_spec};
use levada_sql::SqlErrorKind::{Invalid, NameConflict};

use super::*;

const JOINED: &str =
    "CREATE STREAM joined AS SELECT o.total, c.city FROM orders o JOIN customers c ON o.customer = c.id";
const EARLIEST: ProcessorReset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };

async fn put(node: &Node, processor: &str, document: &Value) -> Result<(), ProcessorError> {
    let text = document.to_string();
    let spec = to_spec(&serde_json::from_str(&text).expect("a document"), text).map_err(ProcessorError::Document)?;
    node.processors.put_processor(&me(), &called(processor), spec).await.map(drop)
}

pub(crate) async fn wrong_fields(node: &Node, document: &Value) -> Vec<(String, String)> {
    match put(node, "p", document).await {
        Err(ProcessorError::Document(fields)) => fields,
        other => panic!("{document}: {other:?}"),
    }
}

fn copy(source: &str, sink: &str) -> Value {
    json!({"sources": [{"topic": source}], "sink": {"topic": sink}})
}

fn replaced(sql: &str) -> String {
    sql.replace("CREATE", "CREATE OR REPLACE")
}

/// For each processor: its name, whether it is paused, and the generation of its state.
fn stages(node: &Node) -> Value {
    let image = image(node);
    let all = image.processors.iter();
    all.map(|(name, processor)| json!([name, processor.paused, image.states.get(name).map(|state| state.generation)]))
        .collect()
}

fn internal_topics(node: &Node) -> Vec<String> {
    image(node).topics.keys().map(ToString::to_string).filter(|topic| topic.starts_with("__processor")).collect()
}

#[test]
fn a_replacement_keeps_the_state_if_the_aggregates_stay() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        let done = node.sql(&format!("{TOTALS}; INSERT INTO orders VALUES ('1', 'ann', 5)")).await;
        assert_eq!(done[0]["processors"], json!(["totals"]));
        assert_eq!(column(&node, "SELECT spent FROM totals", "spent").await, [5]);

        node.sql(
            "CREATE OR REPLACE TABLE totals AS SELECT customer, SUM(total) * 10 AS spent FROM orders WHERE total < 5 \
             GROUP BY customer HAVING SUM(total) > 0; INSERT INTO orders VALUES ('2', 'ann', 7), ('3', 'ann', 1)",
        )
        .await;
        assert_eq!(column(&node, "SELECT spent FROM totals", "spent").await, [60]);
        assert_eq!(stages(&node), json!([["totals", false, 1]]));
    });
}

#[test]
fn another_replacement_names_its_clause_until_a_reset() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql(&format!("{TOTALS}; {JOINED}; {CITIES}; INSERT INTO orders VALUES ('1', 'ann', 5), ('2', 'ann', 3)"))
            .await;
        let before = catalog(&node);
        for (sql, clause) in [
            (TOTALS.replace("SUM", "MIN"), "aggregate functions"),
            (TOTALS.replace("customer", "id"), "GROUP BY"),
            (TOTALS.replace("GROUP", "WINDOW TUMBLING (SIZE 1 MINUTE) GROUP"), "WINDOW"),
            (TOTALS.replace("totals AS", "totals WITH (KAFKA_TOPIC='other') AS"), "KAFKA_TOPIC"),
            (TOTALS.replace("totals AS", "totals WITH (KEY_FORMAT='JSON') AS"), "KEY_FORMAT"),
            (JOINED.replace("o.customer", "o.id"), "ON"),
            (JOINED.replace(" JOIN", " LEFT JOIN"), "JOIN"),
            (JOINED.replace("o.total", "o.id"), "columns and conditions before a JOIN"),
            (CITIES.replace("FROM customers", "FROM orders").replace("city", "customer"), "FROM"),
        ] {
            let error = node.error(&replaced(&sql)).await;
            let is_conflict = matches!(error.cause, QueryCause::Processor(ProcessorError::StateConflict { .. }));
            assert!(is_conflict && error.to_string().contains(&format!("on its {clause}")), "{sql}: {error:?}");
        }
        assert_eq!(catalog(&node), before);

        assert_eq!(column(&node, "SELECT spent FROM totals", "spent").await, [8]);
        node.sql("PAUSE totals").await;
        node.processors.reset_processor(&me(), &called("totals"), EARLIEST).await.expect("it is paused");
        node.sql(&format!("{}; RESUME totals", replaced(&TOTALS.replace("SUM", "MIN")))).await;
        assert_eq!(column(&node, "SELECT spent FROM totals", "spent").await, [3]);
    });
}

#[test]
fn a_replacement_adds_and_removes_stages_only_after_a_reset() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql("INSERT INTO customers VALUES ('ann', 'Faro'); INSERT INTO orders VALUES ('1', 'ann', 5)").await;
        let once = replaced(JOINED);
        let twice = once.replace("c.city", "d.city") + " JOIN customers d ON o.customer = d.id";
        node.sql(&once).await;
        for (sql, conflicting, processors) in [
            (&twice, twice.replace("o.total", "o.total, o.id"), json!(["joined.1", "joined"])),
            (&once, twice.clone(), json!(["joined"])),
        ] {
            assert_eq!(column(&node, "SELECT total FROM joined LIMIT 1", "total").await, [5]);
            assert_matches!(node.error(sql).await.cause, QueryCause::Processor(ProcessorError::StateConflict { .. }));
            node.sql("PAUSE joined").await;
            node.processors.reset_processor(&me(), &called("joined"), EARLIEST).await.expect("it is paused");
            assert_eq!(node.sql(sql).await[0]["processors"], processors);
            assert!(image(&node).processors.values().all(|stage| stage.paused));
            node.sql("RESUME joined").await;
            let error = node.error(&conflicting).await;
            assert_matches!(error.cause, QueryCause::Processor(ProcessorError::StateConflict { .. }), "{error:?}");
        }
        assert_eq!(node.rows("SELECT * FROM joined").await, vec![json!({"total": 5, "city": "Faro"}); 3]);
        assert_eq!(internal_topics(&node), ["__processor.joined.groups", "__processor.joined.state"]);
    });
}

#[test]
fn the_stages_of_a_query_are_paused_reset_resumed_and_deleted_together() {
    simulate(1, async {
        let (cluster, node) = start(3).await;
        let done = node.sql(&format!("{CITIES}; INSERT INTO customers VALUES ('a', 'Faro'), ('b', 'Faro')")).await;
        assert_eq!(done[0]["processors"], json!(["cities.1", "cities"]));
        assert_eq!(column(&node, "SELECT n FROM cities", "n").await, [2]);
        let first = called("cities.1");
        let processors = cluster.node(2).processors;
        let rows_id = image(&node).topics[&name("__processor.cities.1.rows")].id;
        assert_matches!(processors.reset_processor(&me(), &first, EARLIEST).await, Err(ProcessorError::Running));
        for stage in ["cities.1", "cities"] {
            let refused = put(&node, stage, &copy("customers", "orders")).await;
            assert_matches!(refused, Err(ProcessorError::PartOfQuery { query, .. }) if query.as_str() == "cities");
        }

        let info = processors.pause_processor(&me(), &first, true).await.expect("it exists");
        assert_eq!(
            (info.state, info.query.map(|query| query.statement)),
            (ProcessorState::Paused, Some(CITIES.to_owned()))
        );
        node.sql("INSERT INTO customers VALUES ('c', 'Faro')").await;
        let listed = &node.rows("SHOW QUERIES").await[0];
        assert_eq!(
            (&listed["name"], &listed["state"], &listed["lag"]),
            (&json!("cities"), &json!("PAUSED"), &json!(1))
        );

        // A table is read from its start, whatever the reset says.
        let latest = ProcessorReset { start: StartPosition::Latest, dry_run: false };
        let outcome = processors.reset_processor(&me(), &first, latest).await.expect("it is paused");
        assert_eq!((outcome.discarded_entries, outcome.tasks.len(), outcome.tasks[0].lag), (3, 1, 3));
        assert_eq!(stages(&node), json!([["cities", true, 2], ["cities.1", true, 2]]));
        assert_ne!(image(&node).topics[&name("__processor.cities.1.rows")].id, rows_id);
        cluster.node(3).sql("RESUME CITIES").await;
        assert_eq!(column(&node, "SELECT n FROM cities", "n").await, [3]);

        processors.delete_processor(&me(), &first, true).await.expect("it exists");
        assert_eq!((stages(&node), image(&node).states.len()), (json!([]), 2));
        node.sql(&format!("{}; INSERT INTO customers VALUES ('a', 'Beja')", replaced(CITIES))).await;
        assert_eq!(column(&node, "SELECT n FROM cities ORDER BY city", "n").await, [1, 2]);
        assert_eq!(stages(&node), json!([["cities", false, 2], ["cities.1", false, 2]]));

        node.sql("TERMINATE cities").await;
        assert_eq!((stages(&node), internal_topics(&node)), (json!([]), Vec::new()));
        assert_eq!(column(&node, "SHOW TABLES", "name").await, ["cities", "customers"]);
    });
}

#[test]
fn a_query_with_stages_continues_after_a_kill() {
    simulate(1, async {
        let (cluster, node) = start(1).await;
        node.sql(&format!("{CITIES}; INSERT INTO customers VALUES ('a', 'Faro'), ('b', 'Faro')")).await;
        drop(node);
        cluster.kill(1);
        cluster.restart(1).await;
        let node = cluster.node(1);
        node.sql("DELETE FROM customers WHERE id = 'a'").await;
        assert_eq!(column(&node, "SELECT n FROM cities", "n").await, [1]);
        assert_eq!(column(&node, "SHOW QUERIES", "statement").await, [CITIES]);
    });
}

#[test]
fn a_drop_ends_the_writers_and_waits_for_the_readers() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        create(&node, "more", 1, &[]).await;
        node.sql(&format!("{CITIES}; CREATE STREAM large AS SELECT id, total FROM orders WHERE total > 9")).await;
        let insert = "INSERT INTO large SELECT id, total FROM orders WHERE total < 0";
        let done = node.sql(&format!("{insert}; {insert} - 1; CREATE STREAM next AS SELECT * FROM large")).await;
        let started: Vec<_> = done.iter().filter_map(|line| line["processors"][0].as_str()).collect();
        assert_eq!(started, ["large.insert-1", "large.insert-2", "next"]);
        node.sql("CREATE STREAM direct AS SELECT a FROM more; CREATE STREAM over (a INT) WITH (KAFKA_TOPIC='more')")
            .await;
        for (sql, words) in [
            ("DROP STREAM large", "the query next reads large: TERMINATE it first"),
            ("DROP TABLE customers", "the query cities reads customers"),
            ("DROP STREAM over DELETE TOPIC", "the query direct reads over"),
            ("CREATE OR REPLACE STREAM large (total INT)", "the query large writes large"),
            (
                "CREATE OR REPLACE STREAM orders (a INT) WITH (KAFKA_TOPIC='more')",
                "uses the topic and the formats of orders",
            ),
        ] {
            assert_refused(&node, sql, NameConflict, words).await;
        }
        assert_refused(&node, "PAUSE citis", Invalid, "did you mean cities?").await;

        let done = node.sql("TERMINATE next; DROP STREAM large DELETE TOPIC; DROP STREAM direct").await;
        assert_eq!(done[1]["processors"], json!(["large", "large.insert-1", "large.insert-2"]));
        node.processors.delete_processor(&me(), &called("cities"), true).await.expect("it exists");
        node.sql("DROP TABLE cities").await;
        assert_eq!((stages(&node), internal_topics(&node)), (json!([]), Vec::new()));
        assert_eq!(catalog(&node)[0], json!(["cities", "customers", "direct", "more", "next", "orders"]));
    });
}

#[test]
fn a_query_is_refused_whole_for_a_used_name_or_a_cycle() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        create(&node, "copies", 1, &[]).await;
        for processor in ["cities.1", "totals"] {
            put(&node, processor, &copy("customers", "copies")).await.expect("it is valid");
        }
        node.sql("CREATE STREAM a AS SELECT * FROM orders").await;
        for (sql, kind, words) in [
            (CITIES, NameConflict, "the name of the processor cities.1"),
            (&replaced(TOTALS), NameConflict, "the name of the processor totals"),
            ("INSERT INTO orders SELECT * FROM a", Invalid, "the processors form a cycle"),
            (
                "CREATE TABLE w WITH (LATE_TOPIC='none') AS SELECT id, COUNT(*) FROM orders WINDOW SESSION (1 MINUTE) GROUP BY id",
                Invalid,
                "LATE_TOPIC: there is no topic none",
            ),
        ] {
            assert_refused(&node, sql, kind, words).await;
        }
    });
}

#[test]
fn a_document_with_sql_is_checked_before_it_is_stored() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql(CITIES).await;
        create(&node, "out", 1, &[]).await;
        let stream = json!({"topic": "orders", "steps": [{"select": {"columns": "customer"}}], "on": "customer"});
        let table = json!({"topic": "customers", "row": {"kind": "table"}, "steps": [{"select": {"columns": "city"}}]});
        let mut valid = json!({"sources": [{"topic": "orders"}, {"topic": "customers"}], "sink": {"topic": "out"}});
        valid["join"] = json!({"left": stream, "right": table});
        let call =
            json!([{"call": {"module": "none", "arguments": "1", "returns": "INT", "as": "a"}}, stream["steps"][0]]);
        for (object, field, value, pointer) in [
            ("/join", "kind", json!("full"), "/join/kind"),
            ("/join", "grace_ms", json!(60_001), "/join/grace_ms"),
            ("/join", "before_ms", json!(1), "/join/before_ms"),
            ("/join/right", "on", json!("city"), "/join/right/on"),
            ("/join/right", "row", json!({}), "/join/right/on"),
            ("/join/left", "steps", call, "/join/left/steps/0/call/module"),
            ("/join/left", "on", json!("customer +"), "/join"),
            ("", "idle_ms", json!(1), "/idle_ms"),
            ("", "steps", json!([{"select": {"where": "none > 1"}}]), "/steps/0"),
            ("/sink", "topic", json!("__processor.cities.1.rows"), "/sink/topic"),
        ] {
            let mut document = valid.clone();
            document.pointer_mut(object).expect("an object")[field] = value;
            let fields = wrong_fields(&node, &document).await;
            assert!(fields[0].0.starts_with(pointer), "{document}: {fields:?}");
        }
        assert_eq!(wrong_fields(&node, &copy("__processor.cities.1.rows", "out")).await[0].0, "/sources/0/topic");
        put(&node, "p", &valid).await.expect("it is valid");
    });
}

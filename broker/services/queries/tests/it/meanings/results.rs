//! What a stored result keeps of its query, and what a query of an earlier release says about itself.

use std::assert_matches;
use std::sync::Arc;

use levada_harness::processors::called;
use levada_harness::{me, name, simulate};
use levada_metadata::Command;
use levada_model::{FEATURE_LEVEL, Feature};
use levada_processors::{ProcessorError, StatementChange};
use levada_queries::QueryCause;
use serde_json::{Value, json};

use crate::cases::check;
use crate::support::{Cluster, Node, on_one_node, warnings_of};

const SALES: &str = "CREATE STREAM sales (shop INT, item INT, n INT); INSERT INTO sales VALUES (1, 20, 3)";
const BY_ITEM: &str = "TABLE b AS SELECT shop, item, SUM(n) AS n FROM sales GROUP BY item, shop";

async fn column_names(node: &Node, source: &str) -> String {
    let described = node.rows(&format!("DESCRIBE {source}")).await;
    let names: Vec<_> = described.iter().filter_map(|column| column["name"].as_str()).collect();
    let lines = node.sql(&format!("SELECT * FROM {source}")).await;
    let selected = lines[0]["columns"].as_array().expect("columns").iter().filter_map(|column| column["name"].as_str());
    assert_eq!(selected.take(names.len()).collect::<Vec<_>>(), names);
    names.join(" ")
}

/// Lets a query look as if an earlier release had made its documents and its declaration from this statement.
async fn make_older(node: &Node, query: &str, statement: &str) {
    let image = node.processors.engine().image();
    let stages = image.stages(&called(query)).into_iter().map(|stage| {
        let mut spec = Arc::unwrap_or_clone(image.processors[&stage].spec.clone());
        statement.clone_into(&mut spec.sql.query.as_mut().expect("a query").statement);
        (stage, Arc::new(spec))
    });
    let mut declared: Value = serde_json::from_str(&image.declarations[&name(query)]).expect("JSON");
    declared.as_object_mut().expect("an object").remove("selected").expect("a query has made it");
    let declaration = Some(Command::Declare { name: name(query), declaration: Some(declared.to_string().into()) });
    let change = StatementChange { stages: stages.collect(), declaration, ..StatementChange::default() };
    assert!(node.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
}

#[test]
fn key_columns_keep_their_selected_places_and_the_key_keeps_its_order() {
    on_one_node(async |node| {
        node.sql(&format!("{SALES}; CREATE {BY_ITEM}")).await;
        node.sql(
            "CREATE TABLE a AS SELECT shop, item, SUM(n) AS n FROM sales GROUP BY shop, item;
            CREATE TABLE copy AS SELECT * FROM b WHERE n > 0;
            CREATE TABLE turned AS SELECT item, n, shop FROM a;
            CREATE TABLE top AS SELECT ROW_NUMBER() OVER (PARTITION BY shop ORDER BY n) AS place, shop, n FROM sales QUALIFY place <= 2;
            CREATE TABLE hourly AS SELECT shop, item, COUNT(*) AS n FROM sales WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY item, shop;
            CREATE STREAM keyed WITH (FORMAT='DELIMITED') AS SELECT shop, n, item FROM sales PARTITION BY item, shop",
        )
        .await;
        let orders = [
            ("b", "shop item n"),
            ("copy", "shop item n"),
            ("turned", "item n shop"),
            ("top", "place shop n"),
            ("hourly", "shop item n"),
            ("keyed", "shop n item"),
        ];
        for (source, order) in orders {
            assert_eq!(column_names(&node, source).await, order, "{source}");
        }
        check(
            &node,
            r#"SELECT shop AS v FROM (SELECT * FROM a UNION SELECT * FROM b UNION SELECT * FROM copy); -- rows: [1]
            SELECT ROWKEY AS v FROM b WHERE shop = 1 AND item = 20; -- rows: ["[20,1]"]
            SELECT a.n + b.n AS v FROM a JOIN b ON a.shop = b.shop AND a.item = b.item; -- rows: [6]
            INSERT INTO keyed VALUES (2, 4, 30); SELECT ARRAY[shop, n, item] AS v FROM keyed ORDER BY shop; -- rows: [[1,3,20],[2,4,30]]
            INSERT INTO b VALUES (2, 30, 4); -- warning: overwrites this
            SELECT n AS v FROM b WHERE shop = 2 AND item = 30; -- rows: [4]"#,
        )
        .await;
    });
}

#[test]
fn an_older_table_keeps_the_order_of_its_columns_and_says_so_until_its_text_has_that_order() {
    on_one_node(async |node| {
        node.sql(&format!("{SALES}; CREATE {BY_ITEM}")).await;
        make_older(&node, "b", &format!("CREATE {BY_ITEM}")).await;
        for _ in 0..3 {
            assert_eq!(column_names(&node, "b").await, "item shop n");
            check(
                &node,
                "SELECT n AS v FROM b; -- rows: [3] -- warning: have the order item, shop, and not the selected order shop, item",
            )
            .await;
            node.sql(&format!("CREATE OR REPLACE {BY_ITEM}")).await;
        }
        node.sql("CREATE OR REPLACE TABLE b AS SELECT item, shop, SUM(n) AS n FROM sales GROUP BY item, shop").await;
        check(&node, "SELECT n AS v FROM b; -- rows: [3]").await;
        node.sql(&format!("DROP TABLE b DELETE TOPIC; CREATE {BY_ITEM}")).await;
        assert_eq!(column_names(&node, "b").await, "shop item n");
    });
}

#[test]
fn an_older_query_with_a_wrong_result_says_so_to_each_reader() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (d DATE, at TIMESTAMP, a ARRAY<INT>, t STRING)").await;
        node.sql("INSERT INTO s VALUES ('2026-01-04', '2026-07-01T03:00:00Z', ARRAY[1], '15/03/2026')").await;
        let ages = "(SELECT d - DATE '2026-01-01' AS age FROM s)";
        let local = "(SELECT at AT TIME ZONE 'Asia/Tokyo' AS l FROM s)";
        // The first text of each gives what the earlier release has computed for the second one.
        let queries = [
            ("SELECT LEN(t) AS v FROM s", format!("SELECT age > INTERVAL '2' DAY AS v FROM {ages}"), "age counts days"),
            ("SELECT at AS v FROM s", format!("SELECT l AT TIME ZONE 'Asia/Tokyo' AS v FROM {local}"), "local time l"),
            ("SELECT CAST(a AS STRING) AS v FROM s", "SELECT a || a AS v FROM s".to_owned(), "arrays as strings"),
            ("SELECT at AS v FROM s", "SELECT PARSE_TIMESTAMP(t, 'dd/mm/yyyy') AS v FROM s".to_owned(), "write MM"),
            ("SELECT at AS v FROM s", "SELECT ROWTIME + (d - DATE '2026-01-01') AS v FROM s".to_owned(), "counts days"),
            (
                "SELECT t AS v FROM s",
                "SELECT t AS v FROM s ANTI JOIN r USING (t)".to_owned(),
                "create it again. For ANTI JOIN, write LEFT JOIN",
            ),
        ];
        for (computed, text, cause) in queries {
            node.sql(&format!("CREATE STREAM q AS {computed}; CREATE STREAM later AS SELECT v FROM q")).await;
            make_older(&node, "q", &format!("CREATE STREAM q AS {text}")).await;
            for sql in ["DESCRIBE q", "SELECT * FROM q", "SELECT * FROM later"] {
                let lines = node.sql(sql).await;
                assert_matches!(warnings_of(&lines)[..], [only] if only.contains(cause), "{text}: {lines:?}");
            }
            assert!(json!(node.rows("SHOW QUERIES").await).to_string().contains(cause), "{text}");
            node.sql("DROP STREAM later DELETE TOPIC; DROP STREAM q DELETE TOPIC").await;
        }

        node.sql("CREATE STREAM q AS SELECT CAST(a AS STRING) AS v FROM s WHERE t = ''").await;
        make_older(&node, "q", "CREATE STREAM q AS SELECT a || a AS v FROM s WHERE t = ''").await;
        for _ in 0..2 {
            node.sql("CREATE OR REPLACE STREAM q AS SELECT a || a AS v FROM s WHERE t = ''").await;
            check(
                &node,
                "SELECT v FROM q; -- rows: [] -- warning: it still has the rows of a query that an earlier release",
            )
            .await;
        }

        let right = format!("CREATE STREAM ages AS SELECT * FROM {ages}");
        node.sql(&format!("{right}; CREATE STREAM copy AS SELECT age FROM ages")).await;
        make_older(&node, "ages", &right).await;
        make_older(&node, "copy", "CREATE STREAM copy AS SELECT age FROM ages").await;
        check(&node, "SELECT age > INTERVAL '2' DAY AS v FROM copy; -- rows: [true]").await;
    });
}

#[test]
fn a_column_that_nothing_reads_makes_no_query_wrong() {
    on_one_node(async |node| {
        check(
            &node,
            "CREATE STREAM s (id INT, a ARRAY<INT>); CREATE STREAM t (id INT); INSERT INTO s VALUES (1, ARRAY[1]);
            INSERT INTO t SELECT id FROM (SELECT id, a || a AS c FROM s);
            SELECT id AS v FROM t; -- rows: [1]",
        )
        .await;
        let older = "CREATE TABLE n AS SELECT COUNT(*) AS v FROM (SELECT id, a || a AS c FROM s)";
        node.sql(older).await;
        make_older(&node, "n", older).await;
        check(&node, "SELECT v FROM n; -- rows: [1]").await;
    });
}

#[test]
fn an_older_query_with_a_right_result_keeps_its_state_when_it_is_replaced() {
    on_one_node(async |node| {
        super::topic(&node, "x", &[json!({"a": 1_767_225_600_000_i64, "b": 1_767_225_605_000_i64})]).await;
        node.sql("CREATE TABLE t AS SELECT MAX(b - a) / 1000 AS v FROM x").await;
        let text = "TABLE t AS SELECT EXTRACT(EPOCH FROM MAX(b - a)) AS v FROM x";
        make_older(&node, "t", &format!("CREATE {text}")).await;
        for _ in 0..2 {
            check(&node, &format!("CREATE OR REPLACE {text}; SELECT v FROM t; -- rows: [5.0]")).await;
        }
    });
}

#[test]
fn beside_an_older_node_no_query_stores_what_that_node_would_read_otherwise() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, |node, options| {
            options.cluster.feature_level =
                if node == 1 { Feature::SqlDialectFunctions.level() - 1 } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        let node = cluster.node(2);
        node.sql(&format!("{SALES}; CREATE {BY_ITEM}")).await;
        assert_eq!(column_names(&node, "b").await, "item shop n");
        for value in
            ["DATE_FORMAT(ROWTIME, 'yyyy')", "TO_CHAR(ROWTIME, 'YYYY')", "SPLIT_INDEX('a', ',', n)", "PROCTIME()"]
        {
            let error = node.error(&format!("CREATE STREAM q AS SELECT {value} AS v FROM sales")).await;
            assert_matches!(error.cause, QueryCause::Processor(ProcessorError::OlderNode(_)), "{value}: {error:?}");
            node.sql(&format!("SELECT {value} AS v FROM sales")).await;
        }
        node.sql("CREATE TABLE sums AS SELECT SUM(ALL n) AS n FROM sales").await;
        for (field, part) in [
            ("aggregate", json!({"sql": {"input": "n INT", "calls": "SUM(ALL n) AS v"}})),
            ("over", json!({"input": "n INT, t BIGINT", "calls": "LAG(n) RESPECT NULLS OVER (ORDER BY t) AS v"})),
        ] {
            let document = json!({"sources": [{"topic": "sales"}], field: part, "sink": {"topic": "sums"}});
            let spec =
                levada_processors::to_spec(&serde_json::from_value(document).expect("a document"), String::new());
            let processor = called("p");
            let put = node.processors.put_processor(&me(), &processor, spec.expect("it is valid")).await;
            assert_matches!(put, Err(ProcessorError::OlderNode(_)), "{field}: {put:?}");
        }
        check(
            &node,
            "CREATE STREAM ages AS SELECT FROM_DAYS(n) - DATE '1970-01-01' AS age FROM sales;
            CREATE STREAM old AS SELECT age > INTERVAL '2' DAY AS v FROM ages; SELECT v FROM old; -- rows: [true]",
        )
        .await;
    });
}

#[test]
fn beside_an_older_node_the_forms_of_postgres_run_but_are_not_stored() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, |node, options| {
            options.cluster.feature_level = if node == 1 { Feature::SqlPostgres.level() - 1 } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        let node = cluster.node(2);
        node.sql("CREATE TABLE t (id INT PRIMARY KEY, s STRING)").await;
        for query in [
            "SELECT id FROM public.t",
            "SELECT id FROM t WHERE s ~ 'a'",
            "SELECT id FROM t WHERE id = ANY(ARRAY[1])",
            "SELECT id, s::uuid AS u FROM t",
            "SELECT id, '{a}'::text[] AS a FROM t",
            "SELECT id, s FROM t GROUP BY id",
            "SELECT id, JSONB_AGG(s) AS a FROM t GROUP BY id",
        ] {
            node.sql(query).await;
            for kind in ["TABLE", "VIEW", "MATERIALIZED VIEW"] {
                let error = node.error(&format!("CREATE {kind} q AS {query}")).await;
                assert_matches!(error.cause, QueryCause::Processor(ProcessorError::OlderNode(_)), "{query}: {error:?}");
            }
        }
    });
}

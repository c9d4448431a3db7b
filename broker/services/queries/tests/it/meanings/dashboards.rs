//! The SQL of dashboards: series, arrays as rows, `DISTINCT ON`, and the values that pages send. Not here: the same in a ticket.

use levada_api::SqlRequest;
use levada_harness::me;
use serde_json::json;

use super::{check, check_errors};
use crate::support::{Node, on_one_node, rows_of, sql_request};

/// The order `a` has an earlier row, and `x` is deleted.
async fn write_orders(node: &Node) {
    node.sql(
        "CREATE TABLE orders (id STRING PRIMARY KEY, status STRING, n INT, tags ARRAY<STRING>, at TIMESTAMP) WITH (PARTITIONS=1);
        INSERT INTO orders (id, tags) VALUES ('a', ARRAY['old']), ('x', ARRAY['gone']);
        INSERT INTO orders VALUES ('a', 'open', 1, ARRAY['red', 'big'], '2026-01-01 00:00:30'),
            ('b', 'paid', 2, ARRAY['red'], '2026-01-01 00:02:30'), ('c', 'open', 3, ARRAY[], '2026-01-01 00:02:40'),
            ('d', NULL, 4, NULL, NULL);
        DELETE FROM orders WHERE id = 'x';
        CREATE TABLE labels (tag STRING PRIMARY KEY, label STRING) WITH (PARTITIONS=1);
        INSERT INTO labels VALUES ('red', 'Red')",
    )
    .await;
    let cart =
        json!({"who": "ana", "items": [{"n": 2, "sizes": [1, 2]}, {"n": 5, "sizes": [3]}], "tags": ["red", "big"]});
    super::topic(node, "carts", &[cart, json!({"who": "bo"})]).await;
}

#[test]
fn a_series_has_its_numbers_or_times_up_to_its_limit() {
    on_one_node(async |node| {
        write_orders(&node).await;
        check(
            &node,
            r#"SELECT * FROM GENERATE_SERIES(1, 3) v ⇒ [1,2,3]
            SELECT generate_series AS v FROM GENERATE_SERIES(5, 0, -2) ⇒ [5,3,1]
            SELECT s.v FROM GENERATE_SERIES(0, 1, 0.5) AS s (v) ⇒ [0.0,0.5,1.0]
            SELECT v FROM GENERATE_SERIES(1, 0) v ⇒ []
            SELECT v FROM GENERATE_SERIES(1, NULL) v ⇒ []
            SELECT v FROM GENERATE_SERIES(1, 2, 0) v ⇒ [] ! the step is 0
            SELECT v FROM GENERATE_SERIES(?, ?) v ⇐ [1,"2"] ⇒ [1,2]
            SELECT COUNT(*) AS v FROM GENERATE_SERIES(9223372036854775806, 9223372036854775807) ⇒ [2]
            SELECT v / 1000000000000000000 AS v FROM GENERATE_SERIES(-9000000000000000000, 9000000000000000000, 6000000000000000000) v ⇒ [-9,-3,3,9]
            SELECT COUNT(*) AS v FROM GENERATE_SERIES(1e308, -1e308, -1e308) ⇒ [3]
            SELECT COUNT(*) AS v FROM GENERATE_SERIES(1, 100000) ⇒ [100000]
            SELECT v FROM GENERATE_SERIES(3, (SELECT MAX(n) FROM orders)) v ⇒ [3,4]
            SELECT DAY(t) AS v FROM GENERATE_SERIES('2026-01-31', '2026-03-31', '1 month') t ⇒ [31,28,31]
            SELECT COUNT(*) AS v FROM labels, GENERATE_SERIES(CURRENT_DATE - 6, CURRENT_DATE, INTERVAL '1' DAY) ⇒ [7]
            SELECT COUNT(id) AS v FROM GENERATE_SERIES('2026-01-01', '2026-01-01 00:03', INTERVAL '1' MINUTE) m LEFT JOIN orders ON DATE_TRUNC('minute', at) = m GROUP BY m ORDER BY m ⇒ [1,0,2,0]
            SELECT COUNT(id) AS v FROM GENERATE_SERIES(DATE '2025-12-31', DATE '2026-01-01', '1 day') d LEFT JOIN orders ON DATE(at) = d GROUP BY d ORDER BY d ⇒ [0,3]
            SELECT v FROM orders o, GENERATE_SERIES(3, o.n) v ORDER BY v ⇒ [3,3,4]"#,
        )
        .await;
        check_errors(
            &node,
            "SELECT * FROM GENERATE_SERIES(0, 100000) ⇒ use a larger step
            SELECT * FROM GENERATE_SERIES(NOW(), NOW()) ⇒ needs a step
            SELECT * FROM GENERATE_SERIES(NOW(), NOW(), '1 dya') ⇒ invalid step
            SELECT * FROM GENERATE_SERIES(NOW(), NOW(), 5) ⇒ an interval is expected
            SELECT * FROM GENERATE_SERIES(1, 2) EMIT CHANGES ⇒ run the query once",
        )
        .await;
    });
}

#[test]
fn the_elements_of_arrays_become_rows_of_tables_and_streams() {
    on_one_node(async |node| {
        write_orders(&node).await;
        check(
            &node,
            r#"SELECT EXPLODE(tags) AS v FROM orders ORDER BY v ⇒ ["big","red","red"]
            SELECT EXPLODE(tags) AS v FROM orders WHERE n > 1 ⇒ ["red"]
            SELECT COUNT(*) AS v FROM orders GROUP BY EXPLODE(tags) ORDER BY v ⇒ [1,2]
            CREATE TABLE plain WITH (KAFKA_TOPIC='orders'); SELECT *, EXPLODE(tags) AS v FROM plain WHERE ROWKEY = 'a' ⇒ ["red","big"]
            SELECT COUNT(*) AS v FROM HOP(orders, at, INTERVAL '1' MINUTE, INTERVAL '3' MINUTE) GROUP BY window_start ORDER BY window_start ⇒ [1,1,3,2,2]
            SELECT id || tag AS v FROM orders CROSS JOIN UNNEST(tags) AS t (tag) ORDER BY v ⇒ ["abig","ared","bred"]
            SELECT id AS v FROM orders, UNNEST(tags) tag WHERE tag = 'red' AND n > 1 ⇒ ["b"]
            SELECT COUNT(*) AS v FROM (SELECT * FROM orders) o, LATERAL UNNEST(o.tags) ⇒ [3]
            SELECT v FROM orders LEFT JOIN UNNEST(tags) WITH ORDINALITY t (tag, v) ON TRUE ORDER BY id, v ⇒ [1,2,1,null,null]
            SELECT id AS v FROM orders LEFT JOIN UNNEST(tags) t ON TRUE WHERE t IS NULL ORDER BY v ⇒ ["c","d"]
            SELECT label AS v FROM orders, UNNEST(tags) t LEFT JOIN labels l ON l.tag = t ORDER BY id, t ⇒ [null,"Red","Red"]
            SELECT v FROM labels l JOIN orders o ON l.tag = o.tags[1] JOIN UNNEST(o.tags) v ON v <> l.tag ⇒ ["big"]
            SELECT item->n * size AS v FROM carts, UNNEST(items) item, UNNEST(item->sizes) size ⇒ [2,4,15]
            SELECT label AS v FROM carts, UNNEST(tags) t JOIN labels l ON l.tag = t ⇒ ["Red"]
            SELECT v FROM UNNEST(ARRAY[1, 2], ARRAY['a']) t (n, v) ⇒ ["a",null]
            SELECT v FROM UNNEST(?) v ⇐ [["a",1]] ⇒ ["a",1]
            CREATE STREAM items AS SELECT item->n AS v FROM carts, UNNEST(items) item; SELECT v FROM items ⇒ [2,5]"#,
        )
        .await;
        check_errors(
            &node,
            "SELECT t FROM orders, UNNEST(tags) t EMIT CHANGES ⇒ run the query once
            SELECT n FROM orders o WHERE EXISTS (SELECT 1 FROM UNNEST(o.tags)) ⇒ ARRAY_CONTAINS
            SELECT t FROM orders, UNNEST(n) t ⇒ needs an array
            SELECT t FROM orders, UNNEST(COLLECT_LIST(n)) t ⇒ is an aggregate
            SELECT t FROM orders, UNNEST(ARRAY[n, (SELECT 1)]) t ⇒ in an inner query
            SELECT t FROM labels, UNNEST(tags) t, orders ⇒ no column tags
            SELECT t FROM orders LEFT JOIN UNNEST(tags) t ON t = 'red' ⇒ ON TRUE",
        )
        .await;
        let push = sql_request("SELECT t FROM carts, UNNEST(tags) t WHERE t <> 'red' EMIT CHANGES LIMIT 1");
        let lines = node.try_sql(&me(), SqlRequest { from: Some("earliest".to_owned()), ..push }).await.unwrap();
        assert_eq!(rows_of(&lines), [json!({"t": "big"})]);
    });
}

#[test]
fn distinct_on_keeps_the_first_row_of_each_value_after_all_other_clauses() {
    on_one_node(async |node| {
        write_orders(&node).await;
        check(
            &node,
            r#"SELECT DISTINCT ON (status) id AS v FROM orders ORDER BY status, n DESC ⇒ ["c","b","d"]
            SELECT DISTINCT ON (1) status, id AS v FROM orders ORDER BY n DESC LIMIT 2 OFFSET 1 ⇒ ["c","b"]
            SELECT COUNT(*) AS v FROM (SELECT DISTINCT ON (status) id FROM orders) ⇒ [3]
            SELECT DISTINCT ON (COUNT(*)) SUM(n) AS v FROM orders GROUP BY status ORDER BY COUNT(*), v ⇒ [2,4]
            SELECT DISTINCT ON (status) id AS v FROM orders QUALIFY RANK() OVER (ORDER BY n) > 1 ORDER BY status, n ⇒ ["c","b","d"]
            SELECT v FROM (SELECT DISTINCT ON (status) RANK() OVER (ORDER BY n) AS v FROM orders ORDER BY n DESC) WHERE v <= 2 ⇒ [2]
            SELECT DISTINCT ON (id) EXPLODE(tags) AS v FROM orders ORDER BY id, v ⇒ ["big","red"]
            SELECT DISTINCT ON (ROWTIME) *, who AS v FROM carts ORDER BY ROWTIME DESC ⇒ ["bo"]"#,
        )
        .await;
        check_errors(&node, "SELECT DISTINCT ON (status) id FROM orders EMIT CHANGES ⇒ QUALIFY ROW_NUMBER()").await;
    });
}

#[test]
fn a_list_as_a_parameter_stands_for_its_elements() {
    on_one_node(async |node| {
        write_orders(&node).await;
        check(
            &node,
            r#"SELECT n AS v FROM orders WHERE status IN (?) ORDER BY v ⇐ [["open","paid"]] ⇒ [1,2,3]
            SELECT n AS v FROM orders WHERE id = ANY(?) ORDER BY v ⇐ [["a","d"]] ⇒ [1,4]
            SELECT n AS v FROM orders WHERE n <> ALL (?) ⇐ [[1,"2",4]] ⇒ [3]
            SELECT n AS v FROM orders WHERE ROWKEY IN (?) ORDER BY v ⇐ [["a","d"]] ⇒ [1,4]
            SELECT who AS v FROM carts WHERE tags IN (?, ?) ⇐ [["red","big"],["red"]] ⇒ ["ana"]
            SELECT who AS v FROM carts WHERE tags IN (CAST(? AS JSON)) ⇐ [["red","big"]] ⇒ ["ana"]
            SELECT n AS v FROM orders WHERE id IN (?) ⇐ [[]] ⇒ []
            SELECT n AS v FROM orders WHERE status IN (?) ⇐ [[]] ⇒ []
            SELECT COUNT(*) AS v FROM orders WHERE status NOT IN (?) AND NOT status IN (?) ⇐ [[],[]] ⇒ [4]
            SELECT ARRAY[NULL IN (?), 1 IN (?)] AS v ⇐ [[],[2,null]] ⇒ [[false,null]]
            SELECT who AS v FROM carts WHERE who IN (?) ⇐ [["bo","cy"]] ⇒ ["bo"]
            SELECT n AS v FROM orders WHERE tags IN (?) ⇐ [["red"]] ⇒ [2]
            SELECT n AS v FROM orders WHERE status = ? ⇐ [["open"]] ⇒ [] ! write IN (?)
            SELECT n AS v FROM orders WHERE status IN (?) ⇐ [[["open"]]] ⇒ [] ! plain values
            SELECT who AS v FROM carts WHERE who IN (LOWER(?)) ⇐ [["bo"]] ⇒ [] ! write IN (?)
            SELECT who AS v FROM carts WHERE who = ? ⇐ [["bo"]] ⇒ [] ! write IN (?)
            SELECT who AS v FROM carts WHERE tags = CAST(? AS JSON) ⇐ [["red","big"]] ⇒ ["ana"]
            DELETE FROM orders WHERE id = ANY(?); SELECT COUNT(*) AS v FROM orders ⇐ [[]] ⇒ [4]
            DELETE FROM orders WHERE id IN (?); SELECT id AS v FROM orders ORDER BY v ⇐ [["a","b"]] ⇒ ["c","d"]"#,
        )
        .await;
        check_errors(&node, r#"DELETE FROM orders WHERE id = ? ⇐ [["c"]] ⇒ write IN (?)"#).await;
    });
}

#[test]
fn a_flat_list_is_one_key_of_several_columns() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE pairs (a INT PRIMARY KEY, b INT PRIMARY KEY, v INT) WITH (PARTITIONS=1);
            INSERT INTO pairs VALUES (1, 2, 5), (3, 4, 6)",
        )
        .await;
        check(
            &node,
            "SELECT v FROM pairs WHERE ROWKEY IN (?, ?) ORDER BY v ⇐ [[1,2],[3,4]] ⇒ [5,6]
            SELECT v FROM pairs WHERE ROWKEY IN (?) ⇐ [[1,2]] ⇒ [5]
            SELECT v FROM pairs WHERE ROWKEY IN (?) ORDER BY v ⇐ [[[1,2],[3,4]]] ⇒ [5,6]",
        )
        .await;
    });
}

#[test]
fn a_parameter_can_choose_a_page_but_warns_as_the_name_of_a_column() {
    on_one_node(async |node| {
        write_orders(&node).await;
        check(
            &node,
            r#"SELECT n AS v FROM orders ORDER BY n LIMIT LEAST(?, 1) OFFSET ? * 2 ⇐ [50,1] ⇒ [3]
            SELECT n AS v FROM orders ORDER BY n LIMIT ? ⇐ ["2"] ⇒ [1,2]
            SELECT tag AS v FROM labels ORDER BY ? DESC ⇐ ["tag"] ⇒ ["red"] ! ORDER BY ? does not sort
            SELECT RANK() OVER (ORDER BY 'tag') AS v FROM labels ⇒ [1] ! ORDER BY 'tag' does not sort
            SELECT COUNT(*) AS v FROM orders GROUP BY ? ⇐ ["status"] ⇒ [4] ! does not divide
            SELECT n AS v FROM orders ORDER BY CASE ? WHEN 'n' THEN n END DESC LIMIT 1 ⇐ ["n"] ⇒ [4]"#,
        )
        .await;
        check_errors(
            &node,
            "SELECT n FROM orders LIMIT ? ⇐ [null] ⇒ invalid LIMIT
            SELECT n FROM orders LIMIT ? ⇐ [1.5] ⇒ invalid LIMIT
            SELECT n FROM orders LIMIT MINUTE(NOW()) ⇒ invalid LIMIT
            SELECT n FROM orders OFFSET ? - 1 ⇐ [0] ⇒ invalid OFFSET",
        )
        .await;
    });
}

#[test]
fn a_local_time_gives_the_same_moment_in_each_spelling_or_a_warning() {
    on_one_node(async |node| {
        let cases = r#"SELECT HOUR(? ZONE) AS v ⇐ ["2026-07-01 00:00"] ⇒ [4]
            SELECT HOUR((?::DATE + INTERVAL '1' DAY) ZONE) AS v ⇐ ["2026-07-01"] ⇒ [4]
            SELECT HOUR(d ZONE) AS v FROM (SELECT MAKE_DATE(2026, 7, 1) AS d) ⇒ [4]
            SELECT HOUR(PARSE_DATE('1.7.2026', 'd.M.yyyy') ZONE) AS v ⇒ [4]
            SELECT HOUR(PARSE_TIMESTAMP(?, 'd.M.yyyy HH') ZONE) AS v ⇐ ["1.7.2026 00"] ⇒ [4]
            SELECT HOUR(d ZONE) AS v FROM GENERATE_SERIES('2026-07-01', '2026-07-01', '1 day') d ⇒ [4]
            SELECT HOUR(? ZONE) AS v ⇐ ["2026-07-01T00:00Z"] ⇒ [20]
            SELECT HOUR(? ZONE) AS v ⇐ ["Wed, 01 Jul 2026 00:00:00 GMT"] ⇒ [20]
            SELECT HOUR((? || ' 00:00')::TIMESTAMP ZONE) AS v ⇐ ["2026-07-01"] ⇒ [20] ! has no zone
            SELECT HOUR((FROM_DAYS(20635) + INTERVAL '1' HOUR) ZONE) AS v ⇒ [21] ! has no zone"#;
        check(&node, &cases.replace("ZONE", "AT TIME ZONE 'America/New_York'")).await;
    });
}

#[test]
fn bytes_beside_a_text_lead_to_their_own_text_and_not_to_base64() {
    on_one_node(async |node| {
        node.sql("CREATE VIEW events AS SELECT TO_BYTES('push', 'utf8') AS ev").await;
        check(
            &node,
            "SELECT FROM_BYTES(ev, 'utf8') = 'push' AS v FROM events ⇒ [true]
            SELECT CAST(ev AS STRING) = 'push' AS v FROM events ⇒ [false] ! gives base64: write FROM_BYTES
            SELECT ev = 'push'::BYTES AS v FROM events ⇒ [false] ! reads base64: write TO_BYTES",
        )
        .await;
        for test in ["ev = 'push'", "'push' <> ev", "ev IN ('push')", "ev LIKE 'p%'", "UCASE(ev)", "COALESCE(ev, '')"] {
            check_errors(&node, &format!("SELECT {test} FROM events ⇒ FROM_BYTES(…, 'utf8')")).await;
        }
    });
}

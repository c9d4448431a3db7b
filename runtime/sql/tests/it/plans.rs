//! The plan of each kind of statement. `statements` has the catalog.

use std::assert_matches;

use levada_api::{ProcessorRow, ProcessorStep};
use levada_model::Offset;
use levada_sql::limits::SQL_DEPTH_MAX;
use levada_sql::plan::{CreatePlan, NewTopic, OpenFields, Plan, QueryPlan, Settings, Stage};
use levada_sql::{RowChain, SqlErrorKind};
use levada_sql_fuzz::plans;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::records::batch;

fn plan_with(text: &str, settings: &Settings<'_>) -> Plan {
    plans(text, settings).unwrap_or_else(|error| panic!("{text}: {error}")).pop().expect("a statement")
}

fn plan(text: &str) -> Plan {
    plan_with(text, &Settings::default())
}

fn query(text: &str) -> QueryPlan {
    let Plan::Query(query) = plan(text) else { panic!("{text}") };
    *query
}

fn create(text: &str) -> CreatePlan {
    let Plan::Create(create) = plan(text) else { panic!("{text}") };
    *create
}

fn documents(stages: &[Stage]) -> Value {
    stages.iter().map(|stage| json!(stage.document)).collect()
}

fn explain(text: &str) -> Value {
    let Plan::Explain(stages) = plan(&format!("EXPLAIN {text}")) else { panic!("{text}") };
    documents(&stages)
}

/// Checks the values at some JSON pointers into the list of documents. Null stands for an absent one.
fn assert_documents(text: &str, expected: &Value) {
    let documents = explain(text);
    for (pointer, value) in expected.as_object().expect("an object") {
        assert_eq!(documents.pointer(pointer).unwrap_or(&Value::Null), value, "{pointer} of {text}: {documents}");
    }
}

fn columns(query: &QueryPlan) -> String {
    let key = |is_key| if is_key { " KEY" } else { "" };
    let columns =
        query.columns.iter().map(|column| format!("{} {}{}", column.name, column.sql_type, key(column.is_key)));
    columns.collect::<Vec<_>>().join(", ")
}

#[test]
fn a_stream_a_summary_and_a_push_query_on_it_are_planned_with_their_comments() {
    let text = include_str!("../../fuzz/corpus/statement_plan/valid-declare-aggregate-and-push");
    let plans = plans(text, &Settings::default()).expect("valid");
    let [Plan::Create(stream), Plan::Create(table), Plan::Query(push)] = &plans[..] else { panic!("{plans:?}") };
    let row = json!({"timestamp": "created_at",
        "columns": "order_id STRING, customer_id STRING, total DOUBLE, status STRING, created_at TIMESTAMP"});
    assert_eq!(
        json!(stream.declaration),
        json!({"name": "orders_stream", "topic": "orders", "row": row, "is_read_only": false})
    );
    assert_eq!(
        documents(&table.query.as_ref().expect("a query").stages),
        json!([{"sources": [{"topic": "orders", "start": "earliest"}], "row": row,
            "steps": [{"select": {"where": "status = 'APPROVED'", "columns": "customer_id, total"}}],
            "group_by": {"json": "/customer_id"},
            "aggregate": {"sql": {"input": "customer_id STRING KEY, total DOUBLE",
                "calls": "COUNT(*) AS agg_0, SUM(total) AS agg_1",
                "columns": "customer_id, agg_0 AS order_count, agg_1 AS total_spent"}},
            "sink": {"topic": "orders_summary"}, "guarantee": "exactly-once"}])
    );
    let config = vec![("cleanup.policy", "compact".to_owned()), ("segment.bytes", "67108864".to_owned())];
    assert_eq!(table.topic, NewTopic { is_expected: false, partitions: 3, replicas: None, config });
    assert_eq!(columns(push), "customer_id STRING KEY, order_count BIGINT, total_spent DOUBLE");
    assert_eq!(push.sources[0].keys, Some(vec![b"cust-123".to_vec()]));
    assert!(push.is_push && push.is_table && !push.allows_cursor && push.stages[0].document.table.is_some());
}

#[test]
fn any_of_a_written_array_and_a_cast_to_uuid_look_up_their_keys() {
    const UUID: &str = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    let params = [RawValue::from_string(json!([UUID.to_uppercase()]).to_string()).expect("JSON")];
    for condition in [
        format!("id = '{}'::uuid", UUID.replace('-', "")),
        format!("id = ANY(ARRAY['{UUID}'])"),
        format!("id = ANY('{{{UUID}}}'::text[])"),
        "id = ANY(?::uuid[])".to_owned(),
    ] {
        let text =
            format!("CREATE TABLE things (id STRING PRIMARY KEY, n INT); SELECT n FROM things WHERE {condition}");
        let Plan::Query(query) = plan_with(&text, &Settings { params: &params, ..Settings::default() }) else {
            panic!("{text}")
        };
        assert_eq!(query.sources[0].keys, Some(vec![UUID.into()]), "{condition}");
    }
}

#[test]
fn results_have_their_names_types_and_keys() {
    for (text, expected) in [
        (
            "SELECT ID, o.Total, total * 2, 1, place->city FROM ORDERS o",
            "id INT KEY, total DOUBLE, col_0 DOUBLE, col_1 INT, city STRING",
        ),
        (
            "SELECT 1, 2 AS col_0, place->*, rowtime FROM orders",
            "col_1 INT, col_0 INT, city STRING, zip INT, ROWTIME BIGINT",
        ),
        ("SELECT EXPLODE(tags) AS tag, energy(total) FROM orders", "tag STRING, col_0 DOUBLE"),
        ("SELECT Net, COUNT(*) FROM logs GROUP BY net", "Net JSON KEY, col_0 BIGINT"),
        ("SELECT UCASE(net) u, id, MAX(mag) FROM quakes GROUP BY 2, u", "u STRING KEY, id JSON KEY, col_0 JSON"),
        ("SELECT ROWKEY, a FROM settings", "ROWKEY STRING KEY, a JSON"),
        ("SELECT shop, count FROM stock", "shop STRING, count INT"),
        ("SELECT * FROM hourly", "customer STRING KEY, n BIGINT, WINDOWSTART BIGINT, WINDOWEND BIGINT"),
        (
            "SELECT o.id, c.id, name, ROWTIME FROM orders o JOIN customers c ON customer = c.id EMIT CHANGES",
            "o_id INT, c_id STRING KEY, name STRING, ROWTIME BIGINT",
        ),
        (
            "SELECT c.id, o.customer FROM orders o LEFT JOIN customers c ON customer = c.id EMIT CHANGES",
            "id STRING, customer STRING KEY",
        ),
        (
            "SELECT * FROM customers c JOIN cities ON city = cities.name",
            "c_id STRING KEY, c_name STRING, c_city STRING, cities_name STRING, cities_country STRING",
        ),
    ] {
        assert_eq!(columns(&query(text)), expected, "{text}");
    }
    let open = query("SELECT o.id, q.*, q.a->*, mag FROM orders o JOIN quakes q ON o.id = q.\"Id\"");
    let fields =
        [(Some(1), "q_"), (None, "")].map(|(source, prefix)| OpenFields { at: 1, source, prefix: prefix.to_owned() });
    assert_eq!(open.open_fields, fields);
    assert_eq!(open.sources[1].fields.iter().map(ToString::to_string).collect::<Vec<_>>(), ["\"Id\"", "a", "mag"]);
}

#[test]
fn a_bounded_query_sorts_limits_and_keeps_null_as_a_group() {
    let sorted =
        query("SELECT customer, COUNT(*) AS n FROM orders GROUP BY customer ORDER BY n DESC, SUM(total), 1 LIMIT 5");
    let sort = sorted.stages[1].relations.lines().next();
    assert_eq!(sort, Some(r#"Sort n DESC, "ORDER BY 2", customer LIMIT 5 [table, key customer]"#));
    assert!(sorted.limit == Some(5) && !sorted.stages[0].has_one_row);
    assert_eq!(columns(&sorted), "customer STRING KEY, n BIGINT");
    assert_eq!(
        documents(&sorted.stages)[0]["steps"][0]["select"]["columns"],
        "ARRAY[customer] AS \"ARRAY[customer]\", total"
    );

    let counted = query("SELECT COUNT(*) FROM customers");
    assert!(counted.stages[0].has_one_row && counted.stages.len() == 1 && counted.stages[0].document.table.is_none());
}

#[test]
fn a_result_has_the_key_format_of_the_first_source_in_the_text_also_if_the_join_swaps_its_sides() {
    assert_documents(
        "CREATE TABLE t AS SELECT c.id, country FROM cities y JOIN customers c ON y.name = c.city",
        &json!({"/0/join/left/topic": "customers", "/0/sink/row/format/key": "json"}),
    );
}

#[test]
fn a_star_gets_a_column_for_an_expression_in_partition_by() {
    let plan = create("CREATE STREAM s AS SELECT * FROM orders PARTITION BY UCASE(customer)");
    let columns = plan.declaration.row.columns.expect("declared");
    assert!(columns.starts_with("id INT, ") && columns.ends_with(", col_0 STRING KEY"), "{columns}");
}

#[test]
fn conditions_narrow_what_is_read_only_where_that_loses_no_row() {
    for (source, time_from) in [
        ("orders WHERE ROWTIME > 5 AND total > 1 AND 9 <= rowtime", Some(9)),
        ("orders WHERE ROWTIME > NOW() + INTERVAL '2' SECOND", Some(2_000)),
        ("quakes WHERE ROWTIME BETWEEN '1970-01-02' AND 7", Some(86_400_000)),
        ("orders WHERE ROWTIME > 5 OR total > 1", None),
        ("orders WHERE ROWTIME < 5", None),
        ("orders WHERE ROWTIME NOT BETWEEN 5 AND 6", None),
        ("quakes WHERE \"ROWTIME\" > 5", None),
        ("payments WHERE ROWTIME > 5", None),
        ("customers WHERE ROWTIME > 5", None),
    ] {
        let plan = query(&format!("SELECT * FROM {source}"));
        let found = plan.sources[0].time_from.as_ref().and_then(|time| time.at(plan.now));
        assert_eq!(found.map(|time| time.0), time_from, "{source}");
    }
    for (source, keys) in [
        ("customers WHERE id IN ('b', 'a', 'b', NULL) AND name = 'x'", Some("a b")),
        ("customers WHERE 'a' = id OR id = 'b'", Some("a b")),
        ("stock WHERE item IN (1, 2) AND shop = 's'", Some(r#"["s",1] ["s",2]"#)),
        ("settings WHERE rowkey = 'k'", Some("k")),
        ("stock WHERE shop = 's'", None),
        ("stock WHERE shop = 's' AND item = 1.5", None),
        ("customers WHERE id = name", None),
        ("customers WHERE id = 'a' OR name = 'b'", None),
        ("customers WHERE id NOT IN ('a')", None),
        ("cities WHERE name = 'a'", None),
        ("hourly WHERE customer = 'a'", None),
        ("orders WHERE id = 1", None),
    ] {
        let found = query(&format!("SELECT * FROM {source}")).sources.remove(0).keys;
        assert_eq!(found.map(|keys| keys.join(&b' ')).as_deref(), keys.map(str::as_bytes), "{source}");
    }
}

#[test]
fn a_push_query_begins_at_the_end_only_if_its_result_is_a_stream() {
    let joined = "SELECT name FROM orders JOIN customers c ON customer = c.id EMIT CHANGES";
    for (text, start, starts, allows_cursor) in [
        ("SELECT * FROM quakes EMIT CHANGES", None, "latest", true),
        ("SELECT * FROM quakes EMIT CHANGES", Some("tail:5"), "tail:5", true),
        ("SELECT * FROM quakes", None, "earliest", false),
        ("SELECT COUNT(*) FROM quakes EMIT CHANGES", None, "earliest", false),
        ("SELECT * FROM customers EMIT CHANGES", Some("latest"), "earliest", false),
        (joined, None, "latest earliest", true),
    ] {
        let settings = Settings { start: start.map(str::to_owned), ..Settings::default() };
        let Plan::Query(query) = plan_with(text, &settings) else { panic!("{text}") };
        let found: Vec<_> = query.stages[0].document.sources.iter().map(|source| source.start.as_str()).collect();
        assert_eq!((found.join(" ").as_str(), query.allows_cursor), (starts, allows_cursor), "{text}");
    }
}

#[test]
fn windows_and_properties_reach_the_stage_that_uses_them() {
    for (window, expected) in [
        ("TUMBLING (SIZE 1 HOUR)", json!({"tumbling": {"size_ms": 3_600_000}})),
        (
            "TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) EMIT FINAL",
            json!({"tumbling": {"size_ms": 1000, "grace_ms": 0}}),
        ),
        ("SESSION (2 DAYS)", json!({"session": {"gap_ms": 172_800_000}})),
        (
            "SLIDING (SIZE 5 MILLISECONDS, GRACE PERIOD 1 MINUTE)",
            json!({"sliding": {"difference_ms": 5, "grace_ms": 60_000}}),
        ),
        (
            "HOPPING (SIZE 2 DAYS, ADVANCE BY 1 DAY)",
            json!({"hopping": {"size_ms": 172_800_000, "advance_ms": 86_400_000}}),
        ),
    ] {
        let text = format!("SELECT WINDOWEND, COUNT(*) FROM orders WINDOW {window}");
        assert_documents(&text, &json!({"/0/window": expected, "/0/group_by/json": []}));
    }
    let text = "CREATE TABLE t WITH (START='latest', IDLE='2 SECONDS', LATE_TOPIC='late', ON_ERROR='skip', TABLE_HISTORY='1 SECOND')
        AS SELECT city, SUM(total * 2) AS s FROM orders o JOIN customers c ON customer = c.id
        WINDOW TUMBLING (SIZE 1 DAY, RETENTION 2 DAYS, GRACE PERIOD 0 SECONDS) GROUP BY city EMIT FINAL";
    assert_documents(
        text,
        &json!({"/0/sources/0/start": "latest", "/0/join/history_ms": 1000, "/0/idle_ms": null, "/0/on_error/then": "skip",
            "/0/steps/0/select/columns": "c_city, o_total * 2 AS \"o_total * 2\"", "/0/sink/topic": "__processor.t.1.rows",
            "/1/sources": [{"topic": "__processor.t.1.rows", "start": "earliest"}], "/1/idle_ms": 2000, "/1/late/topic": "late",
            "/1/emit": "final", "/1/aggregate/sql/calls": "SUM(\"o_total * 2\") AS agg_0", "/1/sink/topic": "t"}),
    );
    let created = create(text);
    assert!(created.declaration.row.windowed && created.topic.partitions == 6);
    assert_eq!(created.topic.config[0].1, "compact,delete");
    assert_eq!(created.topic.config[2], ("retention.ms", "172800000".to_owned()));
}

#[test]
fn the_fields_that_decide_the_state_change_only_with_the_groups_and_the_calls() {
    let [first, same, other @ ..] = [
        "SUM(total) s, MAX(id + 1) m FROM orders GROUP BY customer",
        "max(ID+1) * 2 AS x, 1 / sum(o.total) FROM orders o WHERE place->zip > 1 GROUP BY 1 HAVING SUM(total) > 5",
        "SUM(total) s, MAX(id + 2) m FROM orders GROUP BY customer",
        "SUM(total) s, MAX(id + 1) m FROM orders GROUP BY customer HAVING COUNT(*) > 1",
    ]
    .map(|rest| {
        let document = &explain(&format!("CREATE TABLE t AS SELECT customer, {rest}"))[0];
        ["/group_by", "/aggregate/sql/input", "/aggregate/sql/calls"].map(|pointer| document.pointer(pointer).cloned())
    });
    assert_eq!(first, same);
    assert!(other.iter().all(|other| *other != first));
}

#[test]
fn an_aggregate_over_a_table_subtracts_in_a_second_stage() {
    assert_documents(
        "CREATE TABLE t AS SELECT city, COUNT(*) AS n FROM customers WHERE name <> '' GROUP BY city HAVING n > 1",
        &json!({"/0/table": {"old_rows": true}, "/0/steps": [{"select": {"where": "name <> ''", "columns": "city"}}],
            "/1/steps": [], "/1/row": null, "/1/aggregate/sql": {"input": "city STRING KEY", "calls": "COUNT(*) AS agg_0",
                "subtract": true, "having": "agg_0 > 1", "columns": "city, agg_0 AS n"}}),
    );
}

#[test]
fn each_call_of_a_module_is_one_step_after_the_conditions_that_need_none() {
    assert_documents(
        "SELECT *, scale(energy(ROWVALUE), 2) AS e FROM quakes WHERE energy(rowvalue) > 1 AND mag > 2",
        &json!({"/0/steps": [
            {"select": {"where": "mag > 2", "columns": "ROWVALUE"}},
            {"call": {"module": "quake-energy", "arguments": "ROWVALUE", "returns": "DOUBLE", "as": "energy(ROWVALUE)"}},
            {"call": {"module": "scale@2", "config": {"a": 1}, "returns": "DOUBLE", "as": "scale(\"energy(ROWVALUE)\", 2)",
                "arguments": "CAST(\"energy(ROWVALUE)\" AS DOUBLE), 2",
                "when": "CASE WHEN \"energy(ROWVALUE)\" > 1 THEN TRUE ELSE FALSE END"}},
            {"select": {"where": "\"energy(ROWVALUE)\" > 1",
                "columns": "ROWVALUE->*, \"scale(\"\"energy(ROWVALUE)\"\", 2)\" AS e"}}]}),
    );
    assert_documents(
        "SELECT MEDIAN(total) - AVG(total) FROM orders HAVING median(total) > 1",
        &json!({"/0/aggregate/sql": {"input": "total DOUBLE", "calls": "AVG(total) AS agg_0", "having": "agg_1 > 1",
            "module": {"module": "median", "arguments": "total", "returns": "DOUBLE", "as": "agg_1"},
            "columns": "agg_1 - agg_0 AS col_0"}}),
    );
}

#[test]
fn a_join_has_its_stream_or_foreign_key_on_the_left_and_only_the_columns_that_are_used() {
    assert_documents(
        "SELECT paid FROM orders o JOIN payments p WITHIN (1 SECOND, 2 SECONDS) ON order_id = id AND paid < total EMIT CHANGES",
        &json!({"/0/join/left/on": "o_id", "/0/join/left/steps/0/select/columns": "id AS o_id, total AS o_total",
            "/0/join/right/on": "p_order_id", "/0/join/before_ms": 1000, "/0/join/after_ms": 2000, "/0/row": null,
            "/0/steps": [{"select": {"where": "p_paid < o_total", "columns": "p_paid AS paid"}}]}),
    );
    assert_documents(
        "SELECT count FROM stock s RIGHT JOIN orders o ON s.item = o.id AND s.shop = o.customer EMIT CHANGES",
        &json!({"/0/join/kind": "left", "/0/join/left/topic": "orders", "/0/join/left/on": "o_customer, o_id",
            "/0/join/right/on": null, "/0/join/right/steps/0/select/columns": "count AS s_count"}),
    );
    assert_documents(
        "SELECT LATEST_BY_OFFSET(a.id) FROM orders a FULL JOIN orders b ON a.customer = b.customer",
        &json!({"/0/sources": [{"topic": "orders", "start": "earliest"}], "/0/join/kind": "full", "/0/join/before_ms": null}),
    );
    assert_documents(
        "CREATE TABLE t AS SELECT COALESCE(c.id, s.ROWKEY) AS id, s.a FROM customers c FULL JOIN settings s ON c.id = s.ROWKEY",
        &json!({"/0/join/left/on": null, "/0/join/right/on": null, "/0/sink": {"topic": "t"}, "/1": null}),
    );
    assert_documents(
        "CREATE TABLE t AS SELECT c.id, country FROM cities y JOIN customers c ON y.name = c.city WHERE country <> ''",
        &json!({"/0/join/left/topic": "customers", "/0/join/left/on": "c_city", "/1/table": {},
            "/1/row": {"kind": "table", "columns": "id STRING PRIMARY KEY, country STRING"}}),
    );
}

#[test]
fn joins_run_from_left_to_right_and_a_joined_table_keeps_its_key() {
    let text = "CREATE TABLE t AS SELECT s.a, COUNT(*) FROM customers c JOIN cities y ON c.city = y.name AND y.country <> c.name
        LEFT JOIN settings s ON s.ROWKEY = c.id GROUP BY s.a";
    assert_documents(
        text,
        &json!({"/0/steps": [{"select": {"where": "y_country <> c_name", "columns": ""}}],
            "/1/join/left": {"topic": "__processor.t.1.rows", "row": {"kind": "table", "columns": "key0 STRING PRIMARY KEY"}},
            "/1/steps/0/select/columns": "s_a", "/2/table/old_rows": true, "/2/row/kind": "table", "/3/aggregate/sql/subtract": true}),
    );
    let stages = create(text).query.expect("a query").stages;
    assert_eq!(stages.iter().map(|stage| stage.name.as_str()).collect::<Vec<_>>(), ["t.1", "t.2", "t.3", "t"]);
}

#[test]
fn a_result_is_declared_with_its_key_and_the_formats_of_its_first_source() {
    for (text, row, sink) in [
        ("STREAM s AS SELECT total, id FROM orders", json!({"columns": "total DOUBLE, id INT KEY"}), json!(null)),
        (
            "STREAM s AS SELECT id, total t FROM orders PARTITION BY t",
            json!({"columns": "id INT, t DOUBLE KEY"}),
            json!({"key": ["t"]}),
        ),
        ("STREAM s AS SELECT * FROM quakes PARTITION BY net", json!({}), json!({"key": ["net"]})),
        (
            "STREAM s AS SELECT id FROM orders PARTITION BY id, 1",
            json!({"columns": "id INT KEY"}),
            json!({"key": ["id"]}),
        ),
        ("TABLE t AS SELECT * FROM settings", json!({"kind": "table"}), json!(null)),
        (
            "STREAM s WITH (VALUE_DELIMITER='TAB') AS SELECT id, b FROM lines",
            json!({"columns": "id INT KEY, b INT", "format": {"key": "kafka", "value": "delimited", "delimiter": "\t"}}),
            json!({"key": ["id"], "format": {"key": "kafka", "value": "delimited", "delimiter": "\t"}}),
        ),
        (
            "TABLE t WITH (VALUE_FORMAT='json') AS SELECT b, COUNT(*) n, a FROM lines GROUP BY a, b",
            json!({"kind": "table", "columns": "a STRING PRIMARY KEY, n BIGINT, b INT PRIMARY KEY"}),
            json!(null),
        ),
        (
            "TABLE t WITH (KEY_FORMAT='KAFKA') AS SELECT * FROM cities",
            json!({"kind": "table", "columns": "name STRING PRIMARY KEY, country STRING", "format": {"key": "kafka"}}),
            json!({"key": ["name"], "format": {"key": "kafka"}}),
        ),
    ] {
        let created = create(&format!("CREATE {text}"));
        let stages = created.query.expect(text).stages;
        assert_eq!((json!(created.declaration.row), json!(stages[0].document.sink.row)), (row, sink), "{text}");
    }
}

#[test]
fn an_inserted_query_gets_the_columns_of_its_stream_and_the_next_free_name() {
    let Plan::InsertQuery { query, .. } = plan("INSERT INTO orders SELECT b AS Total, id FROM lines") else { panic!() };
    let document = &documents(&query.stages)[0];
    assert_eq!(
        (query.stages[0].name.as_str(), &document["sink"]),
        ("orders.insert-2", &json!({"topic": "orders", "row": {"key": ["id"]}}))
    );
    let columns = document["steps"][0]["select"]["columns"].as_str().expect("a text");
    assert!(columns.starts_with("id, CAST(NULL AS STRING) AS customer, CAST(b AS DOUBLE) AS total, "), "{columns}");
}

#[test]
fn a_fraction_that_is_inserted_into_an_integer_column_is_counted_and_not_cut() {
    let Plan::InsertQuery { query, .. } = plan("CREATE STREAM s (n INT); INSERT INTO s SELECT n FROM quakes") else {
        panic!()
    };
    let ProcessorStep::Select(step) = &query.stages[0].document.steps[0] else { panic!() };
    let mut chain = RowChain::of_source(&ProcessorRow::default()).expect("valid");
    chain.select(0, step).expect("valid");
    let outcome = chain.into_rows().run(&batch(&[r#"{"n":2}"#, r#"{"n":2.5}"#, "{}"])).expect("a valid batch");
    let written: Vec<_> = outcome.outputs.iter().filter_map(|output| output.record.value.as_deref()).collect();
    assert_eq!(written, [&br#"{"n":2}"#[..], br#"{"n":null}"#, br#"{"n":null}"#]);
    assert_eq!(outcome.faults.iter().map(|fault| &fault.offsets[..]).collect::<Vec<_>>(), [[Offset(1)]]);
}

#[test]
fn values_and_parameters_become_records() {
    let params = [r#""a'; DROP TABLE stock --""#, r#"{"a": [1, "b", null]}"#];
    let params = params.map(|json| RawValue::from_string(json.to_owned()).expect("JSON"));
    let settings = Settings { params: &params, now_ms: 7, ..Settings::default() };
    for (text, expected) in [
        ("INSERT INTO stock VALUES ('s', 1, 2 + 3)", r#"["s",1] {"shop":"s","item":1,"count":5} None"#),
        ("INSERT INTO customers (ID, ROWTIME) VALUES ('a', NOW())", r#"a {"id":"a","name":null,"city":null} Some(7)"#),
        ("INSERT INTO quakes (ROWKEY, x) VALUES (?, ?)", r#"a'; DROP TABLE stock -- {"x":{"a":[1,"b",null]}} None"#),
        ("INSERT INTO quakes (ROWVALUE) VALUES (1.50), ('a')", r#"- 1.50 None; - "a" None"#),
        ("DELETE FROM stock WHERE item IN (2, 1) AND shop = 's'", r#"["s",1] - None; ["s",2] - None"#),
        ("DELETE FROM cities WHERE name = 'a'", r#""a" - None"#),
    ] {
        let Plan::Write { records, .. } = plan_with(text, &settings) else { panic!("{text}") };
        let records = records.into_iter().map(|record| {
            let [key, value] =
                [record.key, record.value].map(|bytes| String::from_utf8(bytes.unwrap_or(vec![b'-'])).expect("text"));
            format!("{key} {value} {:?}", record.timestamp)
        });
        assert_eq!(records.collect::<Vec<_>>().join("; "), expected);
    }
    let Plan::Query(query) = plan_with("SELECT name FROM customers WHERE id = ?", &settings) else { panic!() };
    assert_eq!(documents(&query.stages)[0]["steps"][0]["select"]["where"], "id = 'a''; DROP TABLE stock --'");
}

#[test]
fn drop_and_describe_find_the_name_as_queries_do() {
    assert_matches!(plan("DROP TABLE Stock"), Plan::Drop { name, exists: true, delete_topic: false, .. } if name == "stock");
    assert_matches!(plan("DROP FUNCTION Energy"), Plan::Drop { name, exists: true, .. } if name == "energy");
    assert_matches!(plan("DROP STREAM IF EXISTS quakes DELETE TOPIC"), Plan::Drop { exists: false, .. });
    assert_matches!(plan("DESCRIBE SETTINGS"), Plan::Describe(declaration) if declaration.is_table());
}

#[test]
fn aliases_cannot_make_a_query_deeper_or_longer_than_the_limits() {
    let deep = " + 1".repeat(SQL_DEPTH_MAX - 2);
    let long = "1, ".repeat(2000);
    for text in [
        format!("SELECT total{deep} AS x FROM orders ORDER BY x{deep}"),
        format!("SELECT id IN ({long} 1) AS x FROM orders ORDER BY x{}", " AND x".repeat(100)),
    ] {
        assert_eq!(plans(&text, &Settings::default()).expect_err("too large").kind, SqlErrorKind::TooLarge);
    }
}

#[test]
fn the_rows_of_an_insert_share_one_limit_of_work() {
    let row = format!(
        "(TRANSFORM(ARRAY['{}'], big => TRANSFORM(ARRAY[{}1], x => big IS NULL)))",
        "a".repeat(50_000),
        "1,".repeat(700)
    );
    plan(&format!("INSERT INTO quakes (a) VALUES {row}"));
    let error =
        plans(&format!("INSERT INTO quakes (a) VALUES {row}, {row}"), &Settings::default()).expect_err("too large");
    assert_eq!(error.kind, SqlErrorKind::TooLarge);
}

#[test]
fn the_deepest_expressions_are_planned_within_half_of_a_threads_stack() {
    let test = std::thread::Builder::new().stack_size(1 << 20).spawn(|| {
        for (before, after) in [("", " + 1"), ("ABS(", ")"), ("CASE WHEN TRUE THEN ", " END")] {
            let value = before.repeat(SQL_DEPTH_MAX - 2) + "total" + &after.repeat(SQL_DEPTH_MAX - 2);
            assert_eq!(columns(&query(&format!("SELECT SUM({value}) AS s FROM orders"))), "s DOUBLE");
        }
    });
    test.expect("a thread").join().expect("no failure");
}

#[test]
fn a_new_key_is_text_unless_a_format_is_set() {
    for (text, expected) in [
        ("TABLE t AS SELECT country, COUNT(*) FROM cities GROUP BY country", "text"),
        ("STREAM s AS SELECT a, b FROM lines PARTITION BY b", "text"),
        ("STREAM s WITH (KEY_FORMAT='KAFKA') AS SELECT a, b FROM lines PARTITION BY b", "kafka"),
    ] {
        assert_eq!(json!(create(&format!("CREATE {text}")).declaration.row.format.key), expected, "{text}");
    }
}

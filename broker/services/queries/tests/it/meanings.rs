//! Values whose meaning does not show in their JSON: times in other units or in text, ratios, and the messages of Debezium. Each
//! gives the right result, or a warning with the remedy.

mod dashboards;
mod dialects;
mod moves;
mod quantifiers;
mod results;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use levada_api::SqlRequest;
use levada_harness::{eventually, me, simulate};
use levada_model::{FEATURE_LEVEL, Feature};
use serde_json::{Value, json};

use crate::statements::persistent::wrong_fields;
use crate::support::{Cluster, Node, on_one_node, rows_of, warnings_of};

async fn topic(node: &Node, name: &str, values: &[Value]) {
    node.create_stream(name, 1).await;
    let values: Vec<_> = values.iter().map(Value::to_string).collect();
    node.write(name, &values.iter().map(|value| ("", &**value, 1_000)).collect::<Vec<_>>()).await;
}

/// The values of its `?` can follow a text after `⇐`.
fn request_of(text: &str) -> SqlRequest {
    let (sql, params) = text.split_once(" ⇐ ").unwrap_or((text, "[]"));
    SqlRequest { params: serde_json::from_str(params).expect(text), ..SqlRequest::new(sql) }
}

/// Each line is `statements ⇒ the values of the column v`. A part of the only warning can follow after `!`.
async fn check(node: &Node, table: &str) {
    let mut wrong = Vec::new();
    for line in table.lines().map(str::trim) {
        let (sql, expected) = line.split_once(" ⇒ ").expect(line);
        let (expected, warning) = expected.split_once(" ! ").map_or((expected, None), |(rows, it)| (rows, Some(it)));
        let lines = match node.try_sql(&me(), request_of(sql)).await {
            Ok(lines) => lines,
            Err(error) => {
                wrong.push(format!("{line}, but it fails with {error:?}"));
                continue;
            }
        };
        let values: Value = rows_of(&lines).iter().map(|row| row["v"].clone()).collect();
        let warnings = warnings_of(&lines);
        let has_warning = match warning {
            Some(part) => matches!(warnings[..], [only] if only.contains(part)),
            None => warnings.is_empty(),
        };
        if values != serde_json::from_str::<Value>(expected).expect(line) || !has_warning {
            wrong.push(format!("{line}, but it is {values} with {warnings:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Each line is `statement ⇒ a part of its error`.
async fn check_errors(node: &Node, table: &str) {
    for line in table.lines().map(str::trim) {
        let (sql, part) = line.split_once(" ⇒ ").expect(line);
        let error = format!("{:?}", node.try_sql(&me(), request_of(sql)).await.expect_err(line)).replace("\\'", "'");
        assert!(error.contains(part), "{line}, but it is {error}");
    }
}

/// A change of a row as Debezium writes it with its default settings.
fn change(after: Value) -> Value {
    let named = [
        ("ratio", "io.debezium.data.VariableScaleDecimal"),
        ("born", "io.debezium.time.Date"),
        ("opens", "io.debezium.time.MicroTime"),
        ("micros", "io.debezium.time.MicroTimestamp"),
        ("nanos", "io.debezium.time.NanoTimestamp"),
        ("zoned", "io.debezium.time.ZonedTimestamp"),
    ];
    let mut fields = named.map(|(field, name)| json!({"name": name, "field": field})).to_vec();
    fields.extend([decimal_field("price"), json!({"type": "array", "items": decimal_field(""), "field": "fees"})]);
    let schema = json!({"type": "struct", "fields": [{"type": "struct", "fields": fields, "field": "after"}]});
    json!({"schema": schema, "payload": {"after": after, "op": "c"}})
}

fn decimal_field(field: &str) -> Value {
    json!({"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}, "field": field})
}

#[test]
fn a_number_in_another_unit_gets_a_warning_wherever_it_becomes_a_time() {
    on_one_node(async |node| {
        let times = json!({"s": 1_767_225_605, "us": 1_767_225_605_000_000_i64, "born": 157_766_400_000_i64});
        topic(
            &node,
            "x",
            &[json!({"s": times["s"], "us": times["us"], "born": times["born"], "o": times, "day": 20_260_131})],
        )
        .await;
        check(
            &node,
            "SELECT s > '2026-01-01 00:00' AS v FROM x ⇒ [false] ! a time in s that is read as milliseconds, but looks like seconds
            SELECT s >= '2026-01-01' AS v FROM x ⇒ [false] ! looks like seconds
            SELECT o->s < CURRENT_DATE AS v FROM x ⇒ [true] ! a time in o->s
            SELECT ROWTIME > 1767225605 AS v FROM x ⇒ [false] ! looks like seconds
            SELECT ROWTIME BETWEEN 0 AND 1767225605000 AS v FROM x ⇒ [true]
            SELECT CAST(s AS DATE) AS v FROM x ⇒ [20] ! looks like seconds
            SELECT FROM_UNIXTIME(s) AS v FROM x ⇒ [1767225605] ! FROM_UNIXTIME(CAST(n * 1000 AS BIGINT))
            SELECT FROM_UNIXTIME(CAST(s * 1000 AS BIGINT)) AS v FROM x ⇒ [1767225605000]
            SELECT UNIX_TIMESTAMP(us) AS v FROM x ⇒ [1767225605000000] ! FROM_UNIXTIME(CAST(n AS BIGINT) / 1000)
            SELECT FROM_UNIXTIME(CAST(us AS BIGINT) / 1000) AS v FROM x ⇒ [1767225605000]
            SELECT FORMAT_TIMESTAMP(MAX(s), 'y') = '1970' AS v FROM x ⇒ [true] ! looks like seconds
            SELECT CAST(day AS TIMESTAMP) AS v FROM x ⇒ [20260131] ! looks like a date
            SELECT CAST(o AS STRUCT<us TIMESTAMP>) IS NULL AS v FROM x ⇒ [false] ! looks like microseconds
            SELECT born < '1980-01-01' AND born < NOW() AND CAST(born AS DATE) = '1975-01-01' AS v FROM x ⇒ [true]
            SELECT CAST(CAST('1970-01-21T10:53:45Z' AS JSON) AS TIMESTAMP) AS v FROM x ⇒ [1767225000]
            CREATE STREAM a (s TIMESTAMP, born TIMESTAMP) WITH (KAFKA_TOPIC='x'); SELECT born AS v FROM a ⇒ [157766400000]
            SELECT MAX(s) AS v FROM a ⇒ [1767225605] ! looks like seconds
            CREATE STREAM b (s BIGINT, o STRUCT<us TIMESTAMP>) WITH (KAFKA_TOPIC='x'); SELECT s AS v FROM b ⇒ [1767225605]
            SELECT s > '2026-01-01' AS v FROM b ⇒ [false] ! looks like seconds
            SELECT o->us IS NULL AS v FROM b ⇒ [false] ! a time in o->us
            CREATE STREAM c (s TIMESTAMP) WITH (KAFKA_TOPIC='x', TIMESTAMP='s'); SELECT s AS v FROM c ⇒ [1767225605] ! seconds
            INSERT INTO a (s) VALUES (FROM_UNIXTIME(1767225606)); SELECT COUNT(*) AS v FROM a ⇒ [2] ! looks like seconds",
        )
        .await;
    });
}

#[test]
fn a_function_compares_an_element_of_json_as_the_equal_sign_does() {
    on_one_node(async |node| {
        let lists = json!({"s": [1_769_860_800], "ms": [1_769_860_800_000_i64], "iso": [null, "2026-01-31T13:00:00+01:00"], "n": ["7"]});
        topic(&node, "x", &[lists]).await;
        let table = "SELECT ARRAY_CONTAINS(s, NOON) AS v FROM x ⇒ [false] ! looks like seconds
            SELECT ARRAY_LENGTH(ARRAY_REMOVE(s, NOON)) AS v FROM x ⇒ [1] ! looks like seconds
            SELECT JSON_ARRAY_CONTAINS(s, NOON) AS v FROM x ⇒ [false] ! looks like seconds
            SELECT ARRAY_LENGTH(ARRAY_INTERSECT(s, ARRAY[NOON])) AS v FROM x ⇒ [0] ! looks like seconds
            SELECT ARRAY_CONTAINS(ms, NOON) AND ARRAY_CONTAINS(iso, NOON) AS v FROM x ⇒ [true]
            SELECT JSON_ARRAY_CONTAINS(iso, NOON) AS v FROM x ⇒ [true]
            SELECT ARRAY_CONTAINS(iso, '2026-01-31 12:00') AND ARRAY_CONTAINS(iso, ms[1]) AS v FROM x ⇒ [true]
            SELECT ARRAY_REMOVE(iso, NOON) AS v FROM x ⇒ [[null]]
            SELECT ARRAY_CONTAINS(iso, NULL) AND NOT ARRAY_CONTAINS(ms, NULL) AS v FROM x ⇒ [true]
            SELECT ARRAY_CONTAINS(n, 7) AND n[1] = 7 AS v FROM x ⇒ [true]";
        check(&node, &table.replace("NOON", "TIMESTAMP '2026-01-31 12:00:00'")).await;
    });
}

#[test]
fn times_in_text_have_the_order_of_times_or_a_warning_that_names_the_cast() {
    on_one_node(async |node| {
        let [earlier, later] = ["2026-10-25T02:30:00+02:00", "2026-10-25T02:10:00+01:00"];
        let utc = ["2026-10-25T00:30:00Z", "2026-10-25T01:10:00Z"];
        topic(&node, "x", &[json!({"n": 1, "t": earlier, "utc": utc[0]}), json!({"n": 2, "t": later, "utc": utc[1]})])
            .await;
        topic(&node, "us", &[json!({"n": 1, "t": "1/31/2026", "u": "2/3/2026"}), json!({"n": 2, "t": "2/3/2026"})])
            .await;
        check(
            &node,
            "SELECT n AS v FROM x ORDER BY t DESC ⇒ [2,1]
            SELECT n AS v FROM us WHERE t > '2026-01-01' ⇒ [1] ! the order of day and month is not known
            SELECT n AS v FROM us WHERE t < u ⇒ [1] ! a time in u that is ordered as text
            SELECT n AS v FROM us ORDER BY t ⇒ [2,1] ! ORDER BY has a time that is ordered as text
            SELECT MAX(t) = '2026-10-25 01:10' AS v FROM x ⇒ [false] ! a time in MAX(t) that is ordered as text
            SELECT ARRAY_LENGTH(TOPK(t, n, 1)) AS v FROM x ⇒ [1] ! CAST(… AS TIMESTAMP)
            SELECT MAX(CAST(t AS TIMESTAMP)) = '2026-10-25 01:10' AS v FROM x ⇒ [true]
            SELECT MAX(utc) = '2026-10-25 01:10' AND COUNT(DISTINCT t) = 2 AS v FROM x ⇒ [true]
            CREATE STREAM s (n INT, t STRING, utc STRING) WITH (KAFKA_TOPIC='x'); SELECT n AS v FROM s ORDER BY utc ⇒ [1,2]
            SELECT n AS v FROM s ORDER BY t LIMIT 1 ⇒ [2] ! ORDER BY has a time that is ordered as text
            SELECT n AS v FROM s WHERE t > '2026-10-25T02:20:00+01:00' ⇒ [1] ! CAST(… AS TIMESTAMP)",
        )
        .await;
    });
}

#[test]
fn the_names_of_the_clock_read_it_unless_a_field_has_them() {
    on_one_node(async |node| {
        topic(&node, "x", &[json!({"t": 86_400_000_000_i64})]).await;
        topic(&node, "named", &[json!({"current_date": "today", "CURRENT_TIMESTAMP": 7}), json!({})]).await;
        topic(&node, "empty", &[json!({})]).await;
        check(
            &node,
            r#"SELECT t < CURRENT_DATE AND t < current_timestamp AND ROWTIME < CURRENT_DATE AS v FROM x ⇒ [true]
            SELECT CURRENT_DATE = CAST(NOW() AS DATE) AND CURRENT_TIMESTAMP = NOW() AS v FROM x ⇒ [true]
            SELECT MAX(t) < CURRENT_DATE AS v FROM x HAVING CURRENT_TIMESTAMP > '1980-01-01' ⇒ [true]
            SELECT a.t < CURRENT_DATE AS v FROM x a JOIN x b ON a.t = b.t ⇒ [true]
            SELECT "CURRENT_DATE" AS v FROM x ⇒ [null] ! no field
            SELECT CURRENT_DATE AS v FROM named ⇒ ["today",null]
            SELECT current_timestamp + 1 AS v FROM named ⇒ [8,null]
            CREATE STREAM d (current_date STRING) WITH (KAFKA_TOPIC='named'); SELECT CURRENT_DATE AS v FROM d ⇒ ["today",null]
            SELECT CURRENT_TIMESTAMP = NOW() AS v FROM d ⇒ [true,true]
            CREATE STREAM w (d DATE); INSERT INTO w VALUES (CURRENT_DATE); SELECT d > '1980-01-01' AS v FROM w ⇒ [true]
            CREATE STREAM p AS SELECT CURRENT_DATE AS v FROM empty WHERE ROWOFFSET > 0; SELECT v FROM p ⇒ []
            INSERT INTO empty (current_date) VALUES ('1970-01-03'); SELECT v FROM p ⇒ [2]"#,
        )
        .await;
        let lines = node.sql("SELECT CURRENT_DATE FROM x").await;
        assert_eq!(lines[0]["columns"], json!([{"name": "CURRENT_DATE", "type": "DATE", "key": false}]));
    });
}

#[test]
fn a_ratio_keeps_its_digits_unless_the_query_has_chosen_a_decimal() {
    on_one_node(async |node| {
        topic(&node, "x", &[json!({"n": 1})]).await;
        check(
            &node,
            "SELECT 100.0 * COUNT(*) / (COUNT(*) * 4000000000) AS v FROM x ⇒ [2.5e-8]
            SELECT 1.0 * COUNT(*) / 8000000 AS v FROM x ⇒ [1.25e-7]
            SELECT SUM(CASE WHEN n = 1 THEN 1.0 ELSE 0 END) / (8000000 * COUNT(*)) AS v FROM x ⇒ [1.25e-7]
            SELECT COUNT(*) AS v FROM x HAVING 1.0 * v / 4000000000 > 0 ⇒ [1]
            WITH q AS (SELECT 1.0 * COUNT(*) AS n FROM x) SELECT n / 8000000 AS v FROM (SELECT * FROM q) ⇒ [1.25e-7]
            WITH q AS (SELECT CAST(COUNT(*) AS DECIMAL(20,1)) AS n FROM x) SELECT n / 3 AS v FROM q ⇒ [0.333333333]
            CREATE TABLE r AS SELECT 1.0 * COUNT(*) / 8000000 AS v FROM x; SELECT v FROM r ⇒ [1.25e-7]
            CREATE STREAM d (v DECIMAL(4,2)); INSERT INTO d SELECT 1.0 * (ROWOFFSET + 1) / 3 AS v FROM x; SELECT v FROM d ⇒ [0.33]
            SELECT SUM(v) / 3 AS v FROM d ⇒ [0.11]
            SELECT SUM(v) / 3000000 AS v FROM d ⇒ [0.0] ! too small for the decimals of its type: write CAST(… AS DOUBLE)",
        )
        .await;
    });
}

#[test]
fn a_slip_from_another_dialect_gets_a_warning_with_its_remedy() {
    on_one_node(async |node| {
        topic(&node, "x", &[json!({"s": "ab 66"})]).await;
        check(
            &node,
            r#"SELECT REGEXP_EXTRACT(s, '[0-9]+') AS v FROM x ⇒ [null] ! REGEXP_EXTRACT(s, '[0-9]+') takes the pattern first
            SELECT REGEXP_EXTRACT_ALL('order 66', '[0-9]+') AS v FROM x ⇒ [[]] ! takes the pattern first
            SELECT REGEXP_EXTRACT('[0-9]+', s) AS v FROM x ⇒ ["66"]
            SELECT REGEXP_REPLACE('[0-9]+', s, '') AS v FROM x ⇒ ["[0-9]+"] ! takes the text first
            SELECT REGEXP_REPLACE(s, '(a)', '\1x') AS v FROM x ⇒ ["1xb 66"] ! write $1
            SELECT REGEXP_REPLACE(s, '(a)', '\\1$1') AS v FROM x ⇒ ["\\1ab 66"]
            SELECT s AS v FROM x WHERE s = NULL ⇒ [] ! s = NULL is never true, because nothing equals NULL: write IS NULL
            SELECT s AS v FROM x WHERE s NOT IN ('a', NULL) ⇒ [] ! remove NULL
            SELECT CASE s WHEN NULL THEN 1 END AS v FROM x ⇒ [null] ! IS NULL
            CREATE STREAM y AS SELECT s FROM x WHERE NULL <> s ⇒ [] ! write IS NOT NULL
            SELECT s ISNULL AS v FROM x WHERE s NOTNULL AND s IS DISTINCT FROM NULL ⇒ [false]"#,
        )
        .await;
    });
}

#[test]
fn the_default_encodings_of_debezium_have_their_values() {
    on_one_node(async |node| {
        let first = json!({
            "price": "B88=", "fees": ["/w==", null], "ratio": {"scale": 3, "value": "BOI="}, "born": 1_826,
            "opens": 45_000_000_000_i64, "micros": 1_767_225_605_000_000_i64, "nanos": 157_766_400_000_000_000_i64,
            "zoned": "2026-01-01T00:00:05.000001Z",
        });
        topic(&node, "x", &[change(first), change(json!({"price": "AfU="})), change(Value::Null)]).await;
        topic(&node, "bare", &[json!({"payload": {"price": "B88=", "ratio": {"scale": 3, "value": "BOI="}}})]).await;
        check(
            &node,
            r#"SELECT SUM(payload->after->price) AS v FROM x ⇒ [25]
            CREATE TABLE total AS SELECT SUM(payload->after->price) AS v FROM x; SELECT v FROM total ⇒ [25]
            SELECT payload->after->price AS v FROM x WHERE payload->after->price > 10 ⇒ [19.99]
            SELECT b.payload->after->price AS v FROM x a JOIN x b ON a.ROWOFFSET = b.ROWOFFSET + 1 ORDER BY v ⇒ [5.01,19.99]
            SELECT ARRAY[payload->after->fees, payload->after->ratio] AS v FROM x LIMIT 1 ⇒ [[[-0.01,null],1.25]]
            SELECT ROWVALUE->payload->after->price AS v FROM x LIMIT 1 ⇒ ["B88="]
            SELECT payload->after->micros = '2026-01-01 00:00:05' AND payload->after->nanos = '1975-01-01' AS v FROM x LIMIT 1 ⇒ [true]
            SELECT payload->after->born = TIMESTAMP '1975-01-01' AND payload->after->opens = TIME '12:30' AS v FROM x LIMIT 1 ⇒ [true]
            SELECT payload->after->zoned >= payload->after->micros AS v FROM x LIMIT 1 ⇒ [true]
            SELECT FROM_UNIXTIME(CAST(payload->after->micros AS BIGINT) / 1000) AS v FROM x LIMIT 1 ⇒ [1767225605000]
            SELECT CAST(MAX(payload->after->born) + 18628 AS TIMESTAMP) AS v FROM x ⇒ [20454] ! looks like days
            SELECT CAST(MAX(payload->after->micros) AS TIMESTAMP) IS NULL AS v FROM x ⇒ [false] ! looks like microseconds
            CREATE STREAM d (payload STRUCT<after STRUCT<price DECIMAL(9,2), born TIMESTAMP, opens TIME, micros TIMESTAMP>>) WITH (KAFKA_TOPIC='x') ⇒ []
            SELECT payload->after AS v FROM d LIMIT 1 ⇒ [{"price":19.99,"born":157766400000,"opens":45000000,"micros":1767225605000}]
            CREATE STREAM raw (payload STRUCT<after STRUCT<price BYTES>>) WITH (KAFKA_TOPIC='x') ⇒ []
            SELECT payload->after->price AS v FROM raw LIMIT 1 ⇒ ["B88="]
            SELECT SUM(payload->price) AS v FROM bare ⇒ [null] ! decimal.handling.mode
            SELECT CAST(payload->ratio AS DOUBLE) AS v FROM bare ⇒ [null] ! decimal.handling.mode"#,
        )
        .await;

        let error = node.error("CREATE STREAM t WITH (KAFKA_TOPIC='x', TIMESTAMP='payload->after->micros')").await;
        assert!(format!("{error:?}").contains("select the field as a TIMESTAMP"), "{error:?}");

        node.create_table("keyed", 1).await;
        let key = format!(r#"{{"schema":{},"payload":{{"id":"B88="}}}}"#, json!({"fields": [decimal_field("id")]}));
        node.write("keyed", &[(&key, r#"{"n":1}"#, 1)]).await;
        let declare = "CREATE TABLE keyed (id DECIMAL(9,2) PRIMARY KEY, n INT) WITH (KEY_FORMAT='JSON')";
        check(&node, &format!("{declare}; SELECT n AS v FROM x JOIN keyed ON payload->after->price = id ⇒ [1]")).await;
    });
}

#[test]
fn a_persistent_query_that_an_older_node_must_run_keeps_the_stored_payload() {
    simulate(1, async {
        let level = Arc::new(AtomicU32::new(Feature::RowOptions.level() - 1));
        let own = level.clone();
        let cluster = Cluster::start_with(3, move |node, options| {
            options.cluster.feature_level = if node == 1 { own.load(Ordering::Relaxed) } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        let node = cluster.node(2);
        let message = change(json!({"price": "B88="}));
        topic(&node, "x", std::slice::from_ref(&message)).await;
        check(
            &node,
            r#"SELECT payload->after->price AS v FROM x ⇒ [19.99]
            CREATE STREAM old AS SELECT payload->after->price AS v FROM x; SELECT v FROM old ⇒ ["B88="]"#,
        )
        .await;
        let count = "CREATE OR REPLACE TABLE n AS SELECT payload->after->price AS v, COUNT(*) AS n FROM x GROUP BY v";
        node.sql(count).await;
        let document = json!({"sources": [{"topic": "x"}], "row": {"decodes_payload": true}, "sink": {"topic": "old"}});
        let errors = wrong_fields(&node, &document).await;
        assert!(matches!(&errors[..], [(at, _)] if at == "/row/decodes_payload"), "{errors:?}");

        level.store(FEATURE_LEVEL, Ordering::Relaxed);
        cluster.stop(1).await;
        cluster.restart(1).await;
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

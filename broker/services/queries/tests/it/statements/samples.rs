//! The warnings from the last records of a topic: nested fields that they lack, and keys that are not as declared.

use crate::support::{Node, on_one_node, warnings_of};

/// Checks that a request has one warning with these words; none for no words.
async fn assert_warns(node: &Node, sql: &str, words: &str) {
    let lines = node.sql(sql).await;
    let warnings = warnings_of(&lines);
    let is_as_wanted =
        if words.is_empty() { warnings.is_empty() } else { warnings.len() == 1 && warnings[0].contains(words) };
    assert!(is_as_wanted, "{sql}: {warnings:?}");
}

#[test]
fn a_mistyped_field_has_a_warning_at_any_depth() {
    const CITY: &str = "have no field ctiy: did you mean city?";
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        let value = r#"{"before":null,"after":{"city":"Porto","home":{"city":"Faro"}},"stops":[{"city":"Braga"}],"text":"{\"a\":1}"}"#;
        node.write("t", &[("k", value, 1), ("k", r#"{"after":{"zip":1}}"#, 2)]).await;
        for (sql, words) in [
            ("SELECT after->ctiy FROM t", "in after, the last 100 records of t have no field ctiy: did you mean city?"),
            ("SELECT 1 FROM t WHERE UCASE(after->home->ctiy) = 'FARO'", "in after->home, the last"),
            ("SELECT COUNT(*) FROM t GROUP BY after['ctiy']", CITY),
            ("SELECT after->hom->city FROM t", "no field hom: did you mean home?"),
            ("SELECT stops[1]->ctiy FROM t", CITY),
            ("SELECT EXPLODE(stops)->ctiy FROM t", CITY),
            ("SELECT TRANSFORM(stops, stop => stop->ctiy) FROM t", CITY),
            ("SELECT EXTRACTJSONFIELD(after, '$.home.ctiy') FROM t", CITY),
            ("SELECT CAST(after AS STRUCT<ctiy STRING>) FROM t", CITY),
            ("SELECT ROWVALUE->after->ctiy FROM t", CITY),
            ("SELECT 1 FROM t a JOIN t b ON a.after->city = b.after->ctiy", CITY),
            ("CREATE STREAM copy AS SELECT after->ctiy FROM t", CITY),
            ("CREATE STREAM a (after STRUCT<home STRUCT<ctiy STRING>>) WITH (KAFKA_TOPIC='t')", CITY),
            ("CREATE STREAM b (stops ARRAY<STRUCT<ctiy STRING>>) WITH (KAFKA_TOPIC='t')", CITY),
            ("CREATE STREAM c (after JSON) WITH (KAFKA_TOPIC='t'); SELECT after->ctiy FROM c", CITY),
            ("SELECT EXTRACTJSONFIELD(text, '$.b') FROM t", "in text, the last 100 records of t have no field b"),
            ("SELECT city FROM t", "(there is after->city)"),
            ("CREATE STREAM timed WITH (KAFKA_TOPIC='t', TIMESTAMP='tt')", "no field tt"),
            ("SELECT afte->ctiy FROM t", "no field afte"),
            ("SELECT ARRAY[AFTER->CITY, after->zip, after->home->city, before->city, stops[-1]->city] FROM t", ""),
            ("SELECT EXTRACTJSONFIELD(text, '$.a'), TRANSFORM(stops, after => after->city) FROM t", ""),
            ("CREATE STREAM d (AFTER STRUCT<CITY STRING, ZIP INT>, before STRUCT<x INT>) WITH (KAFKA_TOPIC='t')", ""),
            ("CREATE STREAM e (after MAP<STRING, JSON>) WITH (KAFKA_TOPIC='t'); SELECT after['rare'] FROM e", ""),
        ] {
            assert_warns(&node, sql, words).await;
        }
    });
}

#[test]
fn keys_in_another_format_have_a_warning_at_the_declaration_and_where_they_are_compared() {
    let cases = [
        (r#""7""#, "STRING", "TEXT", "KEY_FORMAT='JSON'"),
        (r#"{"id":"7"}"#, "STRING", "TEXT", "KEY_FORMAT='JSON'"),
        (r#"{"schema":{},"payload":{"id":7}}"#, "INT", "TEXT", "KEY_FORMAT='JSON'"),
        (r#""7""#, "STRING", "KAFKA", "KEY_FORMAT='JSON'"),
        ("\0\0\0\x07", "STRING", "TEXT", "KEY_FORMAT='KAFKA'"),
        ("\0\0\0\x07", "INT", "TEXT", "KEY_FORMAT='KAFKA'"),
        ("0007", "INT", "KAFKA", "KEY_FORMAT='TEXT'"),
        ("c7", "STRING", "JSON", "KEY_FORMAT='TEXT'"),
        ("customer-7", "STRING", "TEXT", "the values have another id"),
        ("7", "STRING", "TEXT", ""),
        ("7", "INT", "JSON", ""),
        (r#"{"id":"7"}"#, "STRING", "JSON", ""),
        ("\0\0\0\x07", "INT", "KAFKA", ""),
    ];
    on_one_node(async |node| {
        node.sql("CREATE STREAM o (customer JSON); INSERT INTO o VALUES ('7')").await;
        for (number, (key, sql_type, format, words)) in cases.into_iter().enumerate() {
            let table = format!(
                "(id {sql_type} PRIMARY KEY) WITH (KAFKA_TOPIC='c{number}', KEY_FORMAT='{format}', PARTITIONS=1)"
            );
            assert_warns(&node, &format!("CREATE TABLE c{number} {table}"), "").await;
            node.write(&format!("c{number}"), &[(key, r#"{"id":"7"}"#, 1)]).await;
            assert_warns(&node, &format!("CREATE TABLE later{number} {table}"), words).await;
            let join = format!("SELECT customer FROM o JOIN c{number} ON customer = id");
            assert_warns(&node, &format!("CREATE STREAM out{number} AS {join}"), words).await;
            let value = if sql_type == "INT" { "7" } else { "'7'" };
            for query in [
                join.replace(" ON ", " FOR SYSTEM_TIME AS OF o.ROWTIME ON "),
                format!("SELECT id FROM c{number} WHERE id = {value}"),
            ] {
                let lines = node.sql(&query).await;
                let warnings = warnings_of(&lines);
                assert_eq!(warnings.is_empty(), words.is_empty(), "{key}: {query}: {warnings:?}");
                assert!(warnings.iter().all(|warning| warning.contains(words)), "{key}: {query}: {warnings:?}");
            }
        }
    });
}

#[test]
fn json_keys_of_an_undeclared_table_have_a_warning_only_beside_a_plain_value() {
    on_one_node(async |node| {
        node.create_table("c", 1).await;
        node.write("c", &[(r#""c1""#, r#"{"boss":"c1"}"#, 1)]).await;
        for (sql, words) in [
            ("SELECT * FROM c WHERE ROWKEY = 'c1'", "KEY_FORMAT='JSON'"),
            ("SELECT 1 FROM c a JOIN c b ON a.boss = b.ROWKEY", "KEY_FORMAT='JSON'"),
            (r#"SELECT * FROM c WHERE ROWKEY = '"c1"'"#, ""),
            ("SELECT 1 FROM c a JOIN c b ON a.ROWKEY = b.ROWKEY", ""),
            ("CREATE TABLE c; SELECT ROWKEY, COUNT(*) FROM c GROUP BY ROWKEY", ""),
        ] {
            assert_warns(&node, sql, words).await;
        }
    });
}

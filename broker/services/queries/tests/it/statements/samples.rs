//! The warnings about keys that are not as declared. `tests/cases/samples.sql` has the other warnings from the last
//! records of a topic.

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

//! The warnings of a statement about the partitions that its rows go to.

use levada_harness::{all, create, me, name, produce, record};

use super::*;
use crate::support::{on_one_node, warnings_of};

/// The warnings of a statement about partitions.
async fn warnings(node: &Node, statement: &str) -> String {
    let lines = node.sql(statement).await;
    warnings_of(&lines).into_iter().filter(|warning| warning.contains("partition")).collect()
}

#[test]
fn a_stream_whose_rows_have_no_keys_warns_if_it_has_more_partitions_than_its_source() {
    on_one_node(async |node| {
        for topic in ["narrow", "keyed"] {
            node.create_stream(topic, 1).await;
        }
        produce(&node, "narrow", vec![record("", r#"{"n":1}"#)]).await;
        node.write("keyed", &[("k", r#"{"n":1}"#, 1)]).await;
        for (statement, warns) in [
            ("CREATE STREAM wide WITH (PARTITIONS=6) AS SELECT n FROM narrow", true),
            ("INSERT INTO wide SELECT n FROM narrow", true),
            ("CREATE STREAM same AS SELECT n FROM narrow", false),
            ("CREATE STREAM spread WITH (PARTITIONS=6) AS SELECT n FROM narrow PARTITION BY n", false),
            ("CREATE STREAM of_keys WITH (PARTITIONS=6) AS SELECT n FROM keyed", false),
            ("CREATE TABLE counts WITH (PARTITIONS=6) AS SELECT n, COUNT(*) AS c FROM narrow GROUP BY n", false),
        ] {
            let text = warnings(&node, statement).await;
            let expected = "fill only 1 of the 6 partitions of wide: to spread them, give them a key with PARTITION BY";
            assert!(if warns { text.ends_with(expected) } else { text.is_empty() }, "{statement}: {text}");
        }
    });
}

#[test]
fn a_query_warns_exactly_if_it_ignores_the_partitioner_of_its_topic() {
    on_one_node(async |node| {
        let placer = module(&["partitioner"], json!({ "to": 5 }));
        node.put_module(&me(), &ModuleName::new("p").expect("a name"), placer, true).await.expect("a module");
        node.sql(
            "CREATE STREAM s (k STRING KEY, v STRING); CREATE TABLE t (k STRING PRIMARY KEY, v STRING);
             INSERT INTO s VALUES ('a', 'x'), ('b', 'x'), ('c', 'y'); INSERT INTO t VALUES ('a', 'x'), ('b', 'x'), ('c', 'y')",
        )
        .await;
        let queries = [
            ("STREAM", "k, v FROM s"),
            ("STREAM", "k, v FROM s PARTITION BY v"),
            ("STREAM", "s.k AS k, t.v FROM s JOIN t ON s.k = t.k"),
            ("TABLE", "* FROM t"),
            ("TABLE", "k FROM t WHERE v <> 'z'"),
            ("TABLE", "k, COUNT(*) AS n FROM s GROUP BY k"),
            ("TABLE", "v, COUNT(*) AS n FROM t GROUP BY v"),
            ("MATERIALIZED VIEW", "k, COUNT(*) AS n FROM s GROUP BY k"),
        ];
        for (number, (kind, query)) in queries.into_iter().enumerate() {
            let topic = format!("out{number}");
            let policy = if kind == "STREAM" { "delete" } else { "compact" };
            create(&node, &topic, 6, &[("cleanup.policy", json!(policy)), ("partitioner", json!("module:p"))]).await;
            let text = warnings(&node, &format!("CREATE {kind} {topic} AS SELECT {query}")).await;
            let row_count = node.rows(&format!("SELECT * FROM {topic}")).await.len();
            let is_ignored = all(&node, &topic, 5, 0).await.len() < row_count;
            assert!(row_count > 0 && text.contains("ignores the partitioner") == is_ignored, "{kind} {query}: {text}");
            let of_topic = node.partitioner_warnings(&name(&topic)).await.concat();
            assert_eq!(of_topic.contains("without the partitioner module"), is_ignored, "{kind} {query}");
        }
    });
}

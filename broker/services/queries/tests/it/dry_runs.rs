//! Dry runs of the documents that SQL makes. Those of other documents are in the engine's tests.

use levada_api::ProcessorDocument;
use levada_engine::StartPosition;
use levada_harness::me;
use levada_processors::{ProcessorDryRun, to_spec};

use crate::support::{Node, on_one_node};

/// Runs the first document of a persistent query.
async fn dry_run(node: &Node, query: &str) -> ProcessorDryRun {
    let text = node.rows(&format!("EXPLAIN {query}")).await[0]["document"].to_string();
    let document: ProcessorDocument = serde_json::from_str(&text).expect("a document");
    let spec = to_spec(&document, text).expect("it is valid");
    node.processors.dry_run_processor(&me(), spec, StartPosition::Earliest, 100, None, None).await.expect("it runs")
}

#[test]
fn each_row_names_the_record_that_caused_it() {
    let cases: [(&str, &[(u64, &str)]); 5] = [
        ("STREAM out AS SELECT 6 / CAST(n AS INT) AS q FROM s WHERE n < 3", &[(0, r#"{"q":6}"#), (1, r#"{"q":null}"#)]),
        (
            "TABLE out AS SELECT ROWKEY AS k, SUM(n) AS n FROM s GROUP BY ROWKEY HAVING SUM(n) < 2",
            &[(0, r#"{"k":"a","n":1}"#), (1, r#"{"k":"a","n":1}"#), (2, "")],
        ),
        (
            "STREAM out AS SELECT t.v AS v FROM s JOIN t ON s.ROWKEY = t.ROWKEY",
            &[(0, r#"{"v":1}"#), (1, r#"{"v":1}"#), (2, r#"{"v":2}"#)],
        ),
        (
            "STREAM out AS SELECT a.n AS a, b.n AS b FROM s a JOIN s b WITHIN 1 SECOND ON a.n = b.n + 1",
            &[(1, r#"{"a":1,"b":0}"#)],
        ),
        ("TABLE out AS SELECT ROWKEY AS k, v FROM t WHERE v = 1", &[(0, r#"{"k":"a","v":1}"#), (1, "")]),
    ];
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.create_table("t", 1).await;
        node.create_table("out", 1).await;
        node.write("s", &[("a", r#"{"n":1}"#, 10), ("a", r#"{"n":0}"#, 30), ("a", r#"{"n":5}"#, 50)]).await;
        node.write("t", &[("a", r#"{"v":1}"#, 20), ("a", r#"{"v":2}"#, 40), ("b", r#"{"v":3}"#, 40)]).await;
        for (query, wanted) in cases {
            let tried = dry_run(&node, &format!("CREATE {query}")).await;
            let rows = tried
                .rows
                .iter()
                .map(|row| (row.offset.0, str::from_utf8(row.record.value.as_deref().unwrap_or_default()).unwrap()));
            assert_eq!(rows.collect::<Vec<_>>(), wanted, "{query}");
            assert_eq!(tried.records_in, if query.contains("JOIN t") { 6 } else { 3 }, "{query}");
            assert_eq!(
                tried.warning.is_some_and(|warning| warning.contains("division by zero")),
                query.contains('/'),
                "{query}"
            );
        }
    });
}

//! A materialized view after a restore.

use super::mismatches::remove_cut;
use super::*;

#[test]
fn a_restored_view_has_the_rows_of_its_query_when_it_is_resumed() {
    for has_cut in [true, false] {
        on_site(1, async |site| {
            let node = site.node(1);
            // The views of a node run in its first queries, for as long as these exist.
            let _queries = QueryService::new(node.processors.clone(), 1 << 30);
            sql(&node, &format!("{ORDERS} CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM orders")).await;
            write_orders(&node, 0..10).await;
            site.back_up().await;
            if !has_cut {
                remove_cut(&site).await;
            }
            write_orders(&node, 10..15).await;

            let (restored, report) = site.restore().await;
            let node = restored.node(1);
            let _queries = QueryService::new(node.processors.clone(), 1 << 30);
            let text = report.to_string();
            assert!(text.contains("views compute their rows again") && !text.contains("These continue"), "{text}");
            if has_cut {
                assert_all_fit(&report);
            }
            assert_eq!(number(&node, "SELECT n FROM v").await, 10);
            resume_all(&node).await;
            write_orders(&node, 20..22).await;
            assert_eq!(number(&node, "SELECT n FROM v").await, 12);
            assert_eq!(warning(&node, "v").await, None);
        });
    }
}

//! Continuous joins of a stream with a mirror's table.

use std::time::Duration;

use levada_harness::{me, pass, simulate};
use levada_metadata::MirrorChange;
use serde_json::json;

use super::{TOTALS, start, warnings};
use crate::support::{rows_of, sql_request, warnings_of};

const JOIN: &str = "SELECT s.id, t.n FROM s JOIN t ON s.id = t.id";
const CURRENT: &str = "SELECT s.id, t.n FROM s JOIN t FOR CURRENT ROWS ON s.id = t.id";

#[test]
fn a_stored_join_waits_for_its_mirror_and_only_a_push_query_warns() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql(&format!("CREATE STREAM s (id BIGINT); {TOTALS}")).await;
        let inner = "SELECT s.id, g.n FROM s JOIN (SELECT id, n FROM t WHERE n > 0) g ON s.id = g.id";
        for sql in [
            format!("CREATE STREAM joined AS {JOIN}"),
            format!("CREATE STREAM filtered AS {inner}"),
            "CREATE STREAM made AS SELECT s.id, x.n FROM s JOIN totals x ON s.id = x.k".to_owned(),
            format!("CREATE TABLE updated AS {CURRENT}"),
            format!("CREATE MATERIALIZED VIEW computed AS {JOIN}"),
        ] {
            let found = warnings(&node, &me(), &sql).await;
            assert!(!found.contains("mirror"), "{sql}: {found}");
        }
        let mut push = node.subscribe(&me(), sql_request(&format!("{JOIN} EMIT CHANGES"))).await;
        assert!(warnings_of(&push.lines_within(1).await).join("; ").contains("the rows of t come from a mirror"));

        mirror.change(MirrorChange::Pause(true)).await;
        node.sql("INSERT INTO s VALUES (8)").await;
        pass(Duration::from_secs(10)).await;
        let queries = node.rows("SHOW QUERIES").await;
        let joined = queries.iter().find(|query| query["name"] == "joined").expect("it exists");
        assert!(joined["message"].to_string().contains("mirror shop is paused"), "{joined}");

        mirror.commit(&[("t", 8, json!({"n": 8}))]).await;
        mirror.change(MirrorChange::Pause(false)).await;
        pass(Duration::from_secs(60)).await;
        mirror.commit(&[]).await;
        for result in ["joined", "filtered", "updated", "computed"] {
            let lines = node.sql(&format!("SELECT n FROM {result}")).await;
            assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 8})], vec![]), "{result}");
        }
    });
}

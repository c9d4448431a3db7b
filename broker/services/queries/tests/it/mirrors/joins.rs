//! Continuous joins of a stream with a mirror's table.

use std::time::Duration;

use levada_api::{ApplySql, SqlFile};
use levada_harness::{me, name, pass, simulate};
use levada_metadata::MirrorChange;
use serde_json::json;

use super::{TOTALS, start, warnings};
use crate::support::{Node, sql_request, warnings_of};

const JOIN: &str = "SELECT s.id, t.n FROM s JOIN t ON s.id = t.id";
const CURRENT: &str = "SELECT s.id, t.n FROM s JOIN t FOR CURRENT ROWS ON s.id = t.id";

#[test]
fn a_join_that_can_miss_rows_of_a_mirror_warns_and_its_remedies_have_them() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql("CREATE STREAM s (id BIGINT); CREATE TABLE own (id BIGINT PRIMARY KEY, n BIGINT)").await;
        node.sql(TOTALS).await;
        let inner = "SELECT s.id, g.n FROM s JOIN (SELECT id, n FROM t WHERE n > 0) g ON s.id = g.id";
        for (sql, table) in [
            (format!("CREATE STREAM joined AS {JOIN}"), Some("t")),
            (format!("INSERT INTO joined {JOIN}"), Some("t")),
            (format!("CREATE STREAM filtered AS {inner}"), Some("t")),
            ("CREATE STREAM made AS SELECT s.id, x.n FROM s JOIN totals x ON s.id = x.k".to_owned(), Some("totals")),
            ("CREATE STREAM plain AS SELECT s.id, o.n FROM s JOIN own o ON s.id = o.id".to_owned(), None),
            (format!("CREATE TABLE updated AS {CURRENT}"), None),
            (format!("CREATE MATERIALIZED VIEW computed AS {JOIN}"), None),
        ] {
            let found = warnings(&node, &me(), &sql).await;
            let expected = table.map(|table| format!("the rows of {table} come from a mirror"));
            assert!(expected.map_or(!found.contains("mirror"), |text| found.contains(&text)), "{sql}: {found}");
        }
        let mut push = node.subscribe(&me(), sql_request(&format!("{JOIN} EMIT CHANGES"))).await;
        assert!(warnings_of(&push.lines_within(1).await).join("; ").contains("the rows of t come from a mirror"));

        node.sql("INSERT INTO s VALUES (1), (8)").await;
        assert_eq!(node.rows("SELECT n FROM updated").await, [json!({"n": 1})]);
        pass(Duration::from_secs(1)).await;
        mirror.commit(&[("t", 1, json!({"n": 2})), ("t", 8, json!({"n": 8}))]).await;
        for result in ["updated", "computed"] {
            let rows = node.rows(&format!("SELECT n FROM {result} ORDER BY n")).await;
            assert_eq!(rows, [json!({"n": 2}), json!({"n": 8})], "{result}");
        }
        for result in ["joined", "filtered", "made", "plain", "updated", "computed"] {
            let found = warnings(&node, &me(), &format!("SELECT n FROM {result}")).await;
            let can_miss_rows = ["joined", "filtered", "made"].contains(&result);
            assert_eq!(found.contains("may be wrong: a stream looks up rows of a mirror"), can_miss_rows, "{found}");
        }
    });
}

#[test]
fn the_warning_about_a_join_outlasts_its_mirror_until_another_query_has_computed_the_result() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql(&format!("CREATE STREAM s (id BIGINT); {TOTALS}; CREATE STREAM joined AS {JOIN}")).await;
        node.sql("CREATE STREAM made AS SELECT s.id, x.n FROM s JOIN totals x ON s.id = x.k").await;
        node.sql(&format!("CREATE TABLE updated AS {CURRENT}; INSERT INTO s VALUES (1), (8)")).await;
        assert_eq!(node.rows("SELECT n FROM joined").await, [json!({"n": 1})]);
        mirror.change(MirrorChange::Delete).await;
        assert!(is_warned(&node, "joined").await);
        assert!(is_warned(&node, "made").await);
        assert!(!is_warned(&node, "updated").await);

        node.sql("REBUILD joined ACCEPT REPEATS").await;
        assert_eq!(node.processors.engine().image().rebuilds_of(&name("joined")), 1);
        assert!(is_warned(&node, "joined").await);

        node.sql("DROP STREAM joined; CREATE STREAM joined AS SELECT id, id AS n FROM s").await;
        assert!(is_warned(&node, "joined").await);
        node.sql("REBUILD joined ACCEPT REPEATS ACCEPT LOSS OF joined").await;
        assert!(!is_warned(&node, "joined").await);
    });
}

#[test]
fn the_warning_about_a_join_outlasts_each_query_between_the_mirror_and_the_result() {
    simulate(1, async {
        let (_cluster, node, _mirror) = start(1).await;
        node.sql(&format!("CREATE STREAM s (id BIGINT); {TOTALS}")).await;
        node.sql(&format!("CREATE STREAM ended AS {JOIN}; CREATE STREAM replaced AS {JOIN}")).await;
        node.sql("CREATE STREAM made AS SELECT s.id, x.n FROM s JOIN totals x ON s.id = x.k").await;
        node.sql("INSERT INTO s VALUES (1), (8)").await;
        assert_eq!(node.rows("SELECT n FROM ended").await, [json!({"n": 1})]);
        node.sql("TERMINATE ended; TERMINATE totals; DROP STREAM replaced").await;
        node.sql("CREATE STREAM replaced AS SELECT id, id AS n FROM s").await;
        for result in ["ended", "made", "replaced"] {
            assert!(is_warned(&node, result).await, "{result}");
        }
        assert!(!is_warned(&node, "totals").await);
    });
}

#[test]
fn a_rebuild_ends_the_warning_only_if_the_table_of_its_join_has_no_rows_of_a_mirror() {
    simulate(1, async {
        let (_cluster, node, _mirror) = start(1).await;
        node.sql("CREATE STREAM s (id BIGINT); CREATE TABLE own (id BIGINT PRIMARY KEY, n BIGINT)").await;
        node.sql(&format!("INSERT INTO own VALUES (1, 1); {TOTALS}; SELECT * FROM totals")).await;
        node.sql("CREATE STREAM made AS SELECT s.id, x.n FROM s JOIN totals x ON s.id = x.k").await;
        node.sql("INSERT INTO s VALUES (1), (8); SELECT * FROM made").await;
        node.sql("TERMINATE totals").await;
        node.sql("REBUILD made ACCEPT REPEATS ACCEPT LOSS OF made").await;
        assert_eq!(node.processors.engine().image().rebuilds_of(&name("made")), 1);
        assert!(is_warned(&node, "made").await);

        node.sql("DROP STREAM made; CREATE STREAM made AS SELECT s.id, o.n FROM s JOIN own o ON s.id = o.id").await;
        assert!(is_warned(&node, "made").await);
        node.sql("REBUILD made ACCEPT REPEATS ACCEPT LOSS OF made").await;
        assert!(!is_warned(&node, "made").await);
    });
}

#[test]
fn the_warning_about_a_join_outlasts_a_query_that_ends_in_the_rebuild_of_another() {
    simulate(1, async {
        let (_cluster, node, _mirror) = start(1).await;
        let copy = "CREATE STREAM copied AS SELECT id, id AS n FROM s";
        node.sql(&format!("CREATE STREAM s (id BIGINT); {copy}; CREATE STREAM joined AS {JOIN}")).await;
        node.sql("INSERT INTO s VALUES (1), (8); SELECT * FROM copied").await;
        node.sql("SELECT * FROM joined").await;
        let files = vec![SqlFile { name: "copied.sql".to_owned(), sql: format!("{copy} WHERE id > 1") }];
        let request = ApplySql { files, prune: vec!["joined".to_owned()], accept_repeats: true, ..ApplySql::default() };
        node.queries.apply(&me(), request).await.expect("it begins");
        let engine = node.processors.engine();
        let ended = engine.wait_for_image(|image| image.rebuilds_of(&name("copied")) == 1);
        assert!(tokio::time::timeout(Duration::from_secs(120), ended).await.is_ok());
        assert_eq!(engine.image().writers_of(&name("joined")).count(), 0);
        assert!(is_warned(&node, "joined").await);
        assert!(!is_warned(&node, "copied").await);
    });
}

async fn is_warned(node: &Node, result: &str) -> bool {
    let found = warnings(node, &me(), &format!("SELECT n FROM {result}")).await;
    found.contains(&format!("{result} may be wrong: a stream looks up rows of a mirror"))
}

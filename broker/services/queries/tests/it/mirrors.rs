//! The readers of a mirror's tables: their commit, their waits and their warnings. Not here: a real database (the tests
//! of `levada-mirrors`).

mod fake;
mod joins;
mod migrations;
mod seeded;
mod shop;

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_api::{BEARER_WARNING, NamedQuery, SqlRequest};
use levada_engine::{Idempotence, ProduceRequest, TransactionHandle, TransactionOutcome};
use levada_harness::{LONG, me, name, pass, record, request, simulate};
use levada_history::Dice;
use levada_metadata::MirrorChange;
use levada_model::{Offset, Operation, Principal, ResourceKind, TicketQuery, TransactionalId};
use levada_queries::{CommitRecord, QueryCause};
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use self::fake::{CAUSE, FakeMirror};
use self::shop::{CASES, HISTORY, Shop, TABLES, to_rows};
use crate::live::Page;
use crate::support::{Cluster, Node, Subscription, rows_of, sql_request, warnings_of};
use crate::tickets::{follow, lines_of, lines_until_quiet, run_as};

const TOTALS: &str = "CREATE TABLE totals AS SELECT 1 AS k, SUM(n) AS n FROM t GROUP BY 1";

/// The table `t` has the row 1.
async fn start(nodes: u32) -> (Cluster, Node, Arc<FakeMirror>) {
    let cluster = Cluster::start(nodes).await;
    let mirror = FakeMirror::start(&cluster, &[("t", &["n"]), ("u", &["n"])]).await;
    mirror.commit(&[("t", 1, json!({"n": 1}))]).await;
    let node = cluster.node(nodes);
    (cluster, node, mirror)
}

async fn warnings(node: &Node, who: &Principal, sql: &str) -> String {
    warnings_of(&node.try_sql(who, sql_request(sql)).await.expect(sql)).join("; ")
}

/// A query that also reads the table `gate` has its commit, and then waits until this transaction ends.
async fn close_gate(node: &Node) -> TransactionHandle {
    let source = "CREATE STREAM IF NOT EXISTS passes (k STRING); INSERT INTO passes VALUES ('a')";
    node.sql(&format!("{source}; CREATE TABLE IF NOT EXISTS gate AS SELECT k, COUNT(*) AS n FROM passes GROUP BY k"))
        .await;
    node.sql("SELECT * FROM gate").await;
    let producer = node.init_transactional_producer(&me(), &TransactionalId::new("x").unwrap(), 600_000).await.unwrap();
    let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
    let once = Idempotence::Transaction { transaction, sequence: None };
    node.produce(&me(), &name("gate"), ProduceRequest { once, ..request(vec![record("b", "{}")]) }).await.unwrap();
    transaction
}

async fn ask_at_gate(node: &Node, sql: &str) -> Subscription {
    let sql = format!("SELECT q.a AS a, q.b AS b, q.c AS c FROM ({sql}) q CROSS JOIN gate");
    node.subscribe(&me(), SqlRequest { wait_ms: Some(60_000), ..SqlRequest::new(sql) }).await
}

#[test]
fn an_index_that_is_further_gives_the_rows_of_the_commit_or_the_query_takes_a_newer_one() {
    // With the small memory, the index has a file. After a minute, compaction removes the rows of the first commit.
    let runs = [(20, 1 << 30, false), (20, 1 << 30, true), (2_000, 256 << 10, false)];
    for (orders, memory_bytes, is_late) in runs.into_iter().take(quick_or_full(2, 3)) {
        simulate(1, async {
            let cluster = Cluster::start(1).await;
            let mirror = FakeMirror::start(&cluster, &TABLES).await;
            let node = cluster.node(1).with_sql_memory(memory_bytes);
            mirror.serve(&node);
            node.sql(HISTORY).await;
            let mut dice = Dice::new(1);
            let mut shop = Shop::default();
            mirror.commit(&shop.change(&mut dice, 0..orders)).await;
            let cases = if orders > 20 { &[CASES[0], CASES[3]] } else { &CASES[..] };
            for (sql, result) in cases {
                let gate = close_gate(&node).await;
                let mut query = ask_at_gate(&node, sql).await;
                let first = result(&shop);
                for _ in 0..2 {
                    mirror.commit(&shop.change(&mut dice, (1..orders).step_by(orders / 10))).await;
                }
                if is_late {
                    cluster.pass_on_all_clocks(61_000).await;
                    node.compact("orders").await;
                }
                assert_eq!(to_rows(&node.rows(sql).await), result(&shop), "{sql}");
                assert_ne!(first, result(&shop), "{sql}");
                node.end_transaction(&me(), gate, TransactionOutcome::Abort).await.unwrap();
                let rows = to_rows(&rows_of(&query.until("end").await));
                assert_eq!(rows, if is_late { result(&shop) } else { first }, "{sql}");
            }
            assert_eq!(cluster.disk(1).paths().iter().any(|path| path.contains("/scratch/keys")), orders > 20);
        });
    }
}

#[test]
fn a_query_that_has_sent_rows_fails_when_compaction_removes_a_row_of_its_commit() {
    simulate(1, async {
        let (cluster, node, mirror) = start(1).await;
        let wide = "x".repeat(1_000);
        let rows: Vec<_> = (0..3_000).map(|id| ("t", id, json!({"n": 1, "wide": wide}))).collect();
        mirror.commit(&rows).await;
        let mut scan = node.subscribe(&me(), sql_request("SELECT id, REPEAT('x', 1000) AS wide FROM t")).await;
        pass(Duration::from_millis(100)).await;
        mirror.commit(&[("t", 2_999, json!({"n": 2}))]).await;
        cluster.pass_on_all_clocks(61_000).await;
        node.compact("t").await;
        let error = scan.error().await;
        assert_matches!(error.cause, QueryCause::CommitGone(_), "{error:?}");
    });
}

#[test]
fn each_reader_sees_the_earlier_commits_of_the_database_also_through_a_processor() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(3).await;
        node.sql(&format!("{TOTALS}; CREATE MATERIALIZED VIEW v AS SELECT MAX(n) AS n FROM t")).await;
        let mut page = Page::open(&node, "LIVE SELECT n FROM t").await;
        for (n, reader) in (2..).zip(["t", "totals", "v", "page", "look-up"]) {
            *mirror.unread.lock() = Some(vec![("t", 1, json!({"n": n}))]);
            let row: Value = match reader {
                "page" => {
                    page.sync().await;
                    page.rows[0].1.clone()
                }
                "look-up" => {
                    let found = node.queries.lookup(&me(), &name("t"), b"1", LONG).await.unwrap();
                    serde_json::from_str(&levada_harness::values(&found.record.unwrap())[0].1).unwrap()
                }
                _ => node.rows(&format!("SELECT n FROM {reader}")).await[0].clone(),
            };
            assert_eq!(row, json!({"n": n}), "{reader}");
        }
        *mirror.unread.lock() = None;
        let lag = format!("the result may lack the latest commits of the database: the mirror shop is behind: {CAUSE}");
        assert_eq!(warnings(&node, &me(), "SELECT n FROM t").await, lag);
        page.sync().await;
        assert_eq!(page.warnings, json!([lag]));
        *mirror.unread.lock() = Some(Vec::new());
        page.take_version().await;
        assert_eq!(page.warnings, json!([]));
    });
}

#[test]
fn a_query_has_the_columns_of_its_commit() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        let mut page = Page::open(&node, "LIVE SELECT * FROM t").await;
        let declare = mirror.set_columns("t", &["m"]);
        mirror.commit(&[("t", 1, json!({"m": 2}))]).await;
        let (all, named, ()) = tokio::join!(node.rows("SELECT * FROM t"), node.rows("SELECT id, m FROM t"), async {
            pass(Duration::from_millis(500)).await;
            mirror.change(declare).await;
        });
        page.take_version().await;
        for row in [&all[0], &named[0], &page.rows[0].1] {
            assert_eq!(*row, json!({"id": 1, "m": 2}));
        }
    });
}

#[test]
fn a_table_without_a_copy_or_with_a_failure_has_no_rows_and_the_others_continue() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        let mirror = FakeMirror::start(&cluster, &[("t", &["n"]), ("u", &["n"])]).await;
        node.sql(&format!("{TOTALS}; CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM t")).await;
        for sql in ["SELECT * FROM t", "LIVE SELECT * FROM t", "SELECT * FROM t EMIT CHANGES"] {
            let error = node.queries.run(&me(), sql_request(sql)).await.err().expect(sql);
            assert_matches!(&error.cause, QueryCause::MirrorNotReady(text) if text.ends_with(CAUSE), "{error:?}");
        }
        let error = node.queries.lookup(&me(), &name("t"), b"1", Duration::ZERO).await.unwrap_err();
        assert_matches!(error.cause, QueryCause::MirrorNotReady(_), "{error:?}");
        assert!(warnings(&node, &me(), "SELECT * FROM totals").await.contains("totals may lack the first copy"));

        mirror.commit(&[("t", 1, json!({"n": 1}))]).await;
        assert_eq!(node.rows("SELECT n FROM v").await, [json!({"n": 1})]);
        let mut page = Page::open(&node, "LIVE SELECT * FROM t").await;
        mirror.tables.lock().get_mut(&name("t")).unwrap().failure = Some("grant SELECT".to_owned());
        mirror.commit(&[]).await;
        for (error, may_retry) in [
            (node.error("SELECT * FROM t").await, false),
            (page.lines.error().await, true),
            (node.error("LIVE SELECT * FROM t").await, true),
            (node.error("SELECT * FROM t EMIT CHANGES").await, true),
        ] {
            assert_matches!(error.cause, QueryCause::MirrorTableFailed { is_retryable, .. } if is_retryable == may_retry);
            assert_eq!(error.to_string(), "t gets no changes from its database: grant SELECT");
        }
        assert_eq!(
            warnings(&node, &me(), "SELECT * FROM totals").await,
            "totals is made from t, which gets no changes from its database: grant SELECT"
        );
        assert_eq!(warnings(&node, &me(), "SELECT * FROM u").await, "");
        assert!(warnings(&node, &me(), "SELECT * FROM v").await.contains("grant SELECT"));
        pass(Duration::from_secs(3)).await;
        mirror.tables.lock().get_mut(&name("t")).unwrap().failure = None;
        mirror.commit(&[]).await;
        pass(Duration::from_secs(10)).await;
        assert_eq!(warnings(&node, &me(), "SELECT * FROM v").await, "");
        mirror.change(MirrorChange::Depart(name("u"))).await;
        assert!(node.error("SELECT * FROM u").await.to_string().contains("has left the publication"));
    });
}

#[test]
fn an_old_commit_is_a_warning_for_each_reader_until_the_next_one() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql(TOTALS).await;
        let mut page = Page::open(&node, "LIVE SELECT n FROM totals").await;
        let mut push = node.subscribe(&me(), sql_request("SELECT n FROM t EMIT CHANGES")).await;
        push.until("caught_up").await;
        assert_eq!(page.follow(10_000).await, "");
        *mirror.unread.lock() = None;
        page.follow(115_000).await;
        let cause = format!("ago: the mirror shop is behind: {CAUSE}");
        let looked_up = node.queries.lookup(&me(), &name("t"), b"1", Duration::ZERO).await.unwrap();
        for (warning, start, age) in [
            (warnings(&node, &me(), "SELECT n FROM t").await, "the rows of t are as of 20", ", 2 min"),
            (warnings(&node, &me(), "DESCRIBE totals").await, "the rows of totals are as of", ", 2 min"),
            (page.warnings[0].as_str().unwrap().to_owned(), "the rows of totals are as of", ", 2 min"),
            (looked_up.warnings.iter().map(ToString::to_string).collect(), "the rows of t are as of", ", 2 min"),
            (warnings_of(&push.lines_within(1).await).join("; "), "the rows of t are as of", " s ago"),
        ] {
            assert!(warning.starts_with(start) && warning.contains(age) && warning.ends_with(&cause), "{warning}");
            assert!(!warning.contains(';'), "{warning}");
        }
        let of_bearer = lines_until_quiet(follow(&node, "LIVE SELECT n FROM t", None).await).await;
        assert_eq!(of_bearer.last().unwrap()["warnings"], json!([BEARER_WARNING]));

        *mirror.unread.lock() = Some(Vec::new());
        mirror.commit(&[]).await;
        page.follow(2_000).await;
        assert_eq!(page.warnings, json!([]));
        mirror.change(MirrorChange::Pause(true)).await;
        page.sync().await;
        for warning in [&page.warnings[0], &push.line().await["detail"]] {
            assert!(warning.as_str().unwrap().ends_with("ago: the mirror shop is paused"), "{warning}");
        }

        mirror.change(MirrorChange::Pause(false)).await;
        *mirror.unread.lock() = None;
        let grant = Grant::new(ResourceKind::Topic, Pattern::Literal, "t", &[Operation::Read]);
        let grant = AccessChange::Grant(Subject::new("ann").unwrap(), grant);
        node.change_access(&Principal::operator(), vec![grant]).await.unwrap();
        let of_ann = warnings(&node, &Principal::named("ann"), "SELECT n FROM t").await;
        assert!(of_ann.ends_with("database: the mirror is behind"), "{of_ann}");
    });
}

#[test]
fn the_first_query_of_a_node_warns_while_the_mirror_fails_over() {
    simulate(1, async {
        let (cluster, _, mirror) = start(3).await;
        cluster.in_sync().await;
        let leader = cluster.leader("__mirror.shop", 0).await;
        let survivor = cluster.node(cluster.other_than(&[leader]));
        *mirror.unread.lock() = None;
        cluster.kill(leader);
        let warning = warnings(&survivor, &me(), "SELECT n FROM t").await;
        assert!(warning.ends_with(CAUSE), "{warning}");
    });
}

#[test]
fn an_insert_into_a_mirrored_table_is_refused_also_if_its_conflict_would_change_nothing() {
    simulate(1, async {
        let (_cluster, node, _mirror) = start(1).await;
        let error = node.error("INSERT INTO t VALUES (1, 2) ON CONFLICT DO NOTHING").await.to_string();
        assert!(error.contains("change them in PostgreSQL"), "{error}");
    });
}

#[test]
fn lost_records_and_left_out_values_are_warnings() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        mirror.change(MirrorChange::NoteLoss).await;
        let warning = warnings(&node, &me(), "SELECT n FROM t").await;
        assert!(warning.contains("half a transaction until the next copy, because damaged records"), "{warning}");
        let image = node.processors.engine().image();
        let (_, stored) = image.mirror_of(&name("t")).unwrap();
        mirror.change(MirrorChange::Copied(image.mirror_history(stored))).await;

        mirror.tables.lock().get_mut(&name("t")).unwrap().warnings = vec!["1 row is too large".to_owned()];
        mirror.tables.lock().get_mut(&name("u")).unwrap().left_out_columns = vec!["twice".to_owned()];
        mirror.commit(&[]).await;
        for (table, warning, bearer_is_warned) in [
            ("t", "t lacks values: 1 row is too large", true),
            ("u", "u lacks columns: the database does not publish twice", false),
        ] {
            let sql = format!("SELECT * FROM {table}");
            assert_eq!(warnings(&node, &me(), &sql).await, warning);
            let of_bearer = lines_until_quiet(follow(&node, &sql, None).await).await;
            assert_eq!(warnings_of(&of_bearer), if bearer_is_warned { &[BEARER_WARNING][..] } else { &[] });
        }
        assert_eq!(Page::open(&node, "LIVE SELECT * FROM u").await.warnings.as_array().unwrap().len(), 1);
        for sql in ["SELECT COUNT(*) FROM u", "SELECT id, n FROM u"] {
            assert_eq!(warnings(&node, &me(), sql).await, "");
        }
    });
}

#[test]
fn a_stream_joins_the_current_rows_without_a_warning() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql("CREATE STREAM s (id BIGINT); INSERT INTO s VALUES (1)").await;
        pass(Duration::from_secs(1)).await;
        mirror.commit(&[("t", 1, json!({"n": 2}))]).await;
        let lines = node.sql("SELECT t.n FROM s JOIN t ON s.id = t.id").await;
        assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 2})], Vec::new()));
    });
}

#[test]
fn the_task_of_a_mirror_reads_its_last_committed_records() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(3).await;
        mirror.commit(&[("t", 1, json!({"n": 2})), ("t", 2, Value::Null)]).await;
        for _ in 0..3 {
            mirror.write(&[("t", 1, json!({"n": 3}))], TransactionOutcome::Abort).await;
        }
        let engine = node.processors.engine();
        let stored = engine.image().mirror_of(&name("t")).unwrap().1.clone();
        let last = node.queries.last_mirror_record(&stored, CommitRecord::KEY).await.unwrap().unwrap();
        let tables = CommitRecord::parse(&last).unwrap().tables;
        assert_eq!(tables, *mirror.tables.lock());
        assert_eq!(node.queries.last_mirror_record(&stored, b"missing").await.unwrap(), None);
        let topic = engine.topic(&name("t")).unwrap();
        let keys = [b"2".to_vec(), b"1".to_vec()];
        let found = node.queries.stored_offsets(&me(), &topic, tables[&name("t")].end, &keys).await.unwrap();
        assert_eq!(found, [Offset(2)]);
    });
}

#[test]
fn a_ticket_gets_no_rows_of_another_topic_through_the_memberships_of_a_paused_mirror() {
    const SQL: &str = "SELECT n FROM posts WHERE room IN (SELECT n FROM t WHERE id = 1 AND n >= ?)";
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql("CREATE STREAM posts (room INT, n INT); INSERT INTO posts VALUES (1, 10)").await;
        let run = async |sql: &str| {
            let query =
                TicketQuery { sql: sql.to_owned(), params: vec![Some("0".to_owned())], ..TicketQuery::default() };
            run_as(&node, "ana", query, NamedQuery::default()).await
        };
        let mut live = run(&format!("LIVE {SQL}")).await.expect("the query starts");
        assert_eq!(rows_of(&lines_of(&mut live, SQL).await), [json!({"n": 10})]);

        mirror.change(MirrorChange::Pause(true)).await;
        node.sql("INSERT INTO posts VALUES (1, 20)").await;
        assert!(run(SQL).await.is_err());
        assert_eq!(rows_of(&lines_of(&mut live, SQL).await), [Value::Null; 0]);
        run(&SQL.replace("posts WHERE room", "u WHERE n")).await.expect("one mirror is consistent");

        mirror.change(MirrorChange::Pause(false)).await;
        mirror.commit(&[]).await;
        assert_eq!(rows_of(&lines_of(&mut live, SQL).await), [json!({"n": 20})]);
    });
}

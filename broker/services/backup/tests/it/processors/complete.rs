//! Backups that have all that their processors need.

use levada_backup::BackupOptions;
use levada_engine::ProduceRecord;
use levada_model::Timestamp;
use levada_object_store::Call;
use levada_processors::{EmitSpec, OperatorKind, OperatorSpec, SinkKey, WindowShape, WindowSpec};

use super::*;

#[test]
fn a_join_and_the_aggregate_after_it_write_no_row_again() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, ACCOUNTS, NAMED, CITIES].concat()).await;
        write_orders(&node, 0..1_000).await;
        assert!(site.back_up().await.behind_processors.is_empty());

        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        assert!(report.is_complete && report.to_string().contains("All fit the restored topics"), "{report}");
        let node = new.node(1);
        resume_all(&node).await;
        assert_eq!(number(&node, "SELECT COUNT(*) AS n FROM named").await, 1_000);
        write_orders(&node, 1_000..1_010).await;
        assert_eq!(number(&node, "SELECT COUNT(*) AS n FROM named").await, 1_010);
        assert_eq!(number(&node, "SELECT SUM(total) AS n FROM cities").await, 4_545);
        assert_eq!((warning(&node, "named").await, warning(&node, "cities").await), (None, None));
    });
}

#[test]
fn totals_keep_the_records_that_their_source_has_lost_also_while_paused_and_over_two_restores() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, TOTALS].concat()).await;
        write_orders(&node, 0..1_000).await;
        node.truncate_topic(&me(), &name("orders"), vec![(p(0), Offset(900))]).await.expect("it is truncated");
        sql(&node, "PAUSE totals;").await;
        write_orders(&node, 1_000..1_004).await;
        site.back_up().await;

        let (second, _) = site.restore().await;
        second.back_up().await;
        let (third, report) = second.restore().await;
        assert_all_fit(&report);
        resume_all(&third.node(1)).await;
        assert_eq!(number(&third.node(1), "SELECT SUM(n) AS n FROM totals").await, 1_004);
    });
}

#[test]
fn rows_after_an_open_transaction_of_another_producer_are_restored_without_it_also_after_a_sweep() {
    for policy in ["delete", "compact"] {
        set_backup_options(BackupOptions { backup_interval: NEVER, backup_keep: 40 * SECOND });
        on_site(1, async |site| {
            let node = site.node(1);
            sql(&node, ORDERS).await;
            create(&node, "out", 1, &[("cleanup.policy", json!(policy))]).await;
            put(&node, copy("orders", "out")).await;
            write_orders(&node, 0..10).await;
            let open = begin_with(&node, "out", "other", vec![record("open", "open")]).await;
            write_orders(&node, 10..110).await;
            let made = site.back_up().await;
            assert_eq!((made.behind, made.behind_processors, made.bad), (vec![], vec![], vec![]));
            node.end_transaction(&me(), open, TransactionOutcome::Commit).await.expect("it ends");
            pass(60 * SECOND).await;
            assert_eq!(paths(&site, ".floor").len(), 1);

            let (new, report) = site.restore().await;
            assert_all_fit(&report);
            let node = new.node(1);
            resume_all(&node).await;
            write_orders(&node, 110..111).await;
            let [orders, out] = [all(&node, "orders", 0, 0).await, all(&node, "out", 0, 0).await];
            assert_eq!(out.len(), 111);
            assert!(orders.iter().map(|(_, value)| value).eq(out.iter().map(|(_, value)| value)));
        });
    }
}

#[test]
fn until_a_backup_is_stored_its_sinks_are_not_compacted_and_its_change_logs_not_deleted() {
    on_site(1, async |site| {
        let node = site.node(1);
        let statements = "CREATE STREAM pages (id STRING, text STRING) WITH (PARTITIONS=1);
            CREATE TABLE latest AS SELECT id, COUNT(*) AS n, LATEST_BY_OFFSET(text) AS text FROM pages GROUP BY id
            HAVING COUNT(*) > 0;";
        sql(&node, statements).await;
        alter(&node, "latest", &[("segment.bytes", json!(1 << 20))]).await;
        let write_pages = async |times| {
            for _ in 0..times {
                let pages = (0..10).map(|id| json!({"id": id.to_string(), "text": "x".repeat(50_000)}).to_string());
                offsets(&produce(&node, "pages", pages.map(|page| record("", &page)).collect()).await);
                pass(SECOND / 2).await;
            }
        };
        let log_start = || {
            let log = node.handle().topic(&name("__processor.latest.state")).expect("it is open");
            log.state().partition(p(0)).expect("it has one").log_start()
        };
        write_pages(2).await;
        // The backup waits for this partition, and the query continues meanwhile.
        create(&node, "stuck", 1, &[]).await;
        begin_with(&node, "stuck", "other", vec![record("open", "open")]).await;
        let (made, ()) = tokio::join!(site.back_up(), async {
            pass(SECOND).await;
            write_pages(24).await;
            node.compact_topic(&me(), &name("latest"), LONG, false).await.expect("it is compacted");
            write_pages(3).await;
            assert_eq!(log_start(), Offset(0));
        });
        assert!(made.behind_processors.is_empty());
        pass(SECOND).await;
        assert!(log_start() > Offset(0), "the deletion has only waited");

        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        let node = new.node(1);
        assert_eq!(number(&node, "SELECT SUM(n) AS n FROM latest").await, 20);
        resume_all(&node).await;
        let pages = number(&node, "SELECT COUNT(*) AS n FROM pages").await;
        assert_eq!(number(&node, "SELECT SUM(n) AS n FROM latest").await, pages);
    });
}

#[test]
fn a_backup_uploads_only_the_new_part_of_a_change_log_and_a_repair_mends_it() {
    on_site(1, async |site| {
        let node = site.node(1);
        let statements = "CREATE STREAM pages (id STRING, text STRING) WITH (PARTITIONS=1);
            CREATE TABLE sizes AS SELECT id, LEN(LATEST_BY_OFFSET(text)) AS n FROM pages GROUP BY id;";
        sql(&node, statements).await;
        let page = |id: u32| record("", &json!({"id": id.to_string(), "text": "x".repeat(50_000)}).to_string());
        let objects = || {
            let directory = node.topic_id("__processor.sizes.state").to_string();
            paths(&site, &directory).into_iter().filter(|path| path.ends_with(".batches")).collect::<Vec<_>>()
        };
        for id in 0..30 {
            offsets(&produce(&node, "pages", vec![page(id)]).await);
        }
        pass(5 * SECOND).await;
        site.back_up().await;
        let first = objects();
        offsets(&produce(&node, "pages", vec![page(30)]).await);
        pass(5 * SECOND).await;
        site.back_up().await;
        let added = objects().into_iter().filter(|path| !first.contains(path));
        let added_bytes: usize = added.map(|path| site.bucket.object(&path).expect("it is listed").len()).sum();
        assert!((50_000..200_000).contains(&added_bytes), "{added_bytes}");

        site.bucket.damage(&first[0], 100);
        let puts = site.bucket.calls(Call::Put);
        let options = site.restore_options();
        let dry_run = levada_backup::RestoreOptions { dry_run: true, skips_damaged: true, ..options };
        let report = levada_backup::restore(dry_run, &|_| ()).await.expect("it is checked");
        assert_eq!((report.reset_processors, site.bucket.calls(Call::Put)), (vec![called("sizes")], puts));
        let options = levada_backup::VerifyOptions { reads: true, repairs: true };
        let verified = node.backup_service.verify_store(&me(), options).await.expect("it is checked");
        assert_eq!((verified.repaired.len(), verified.bad.len()), (1, 0));
        assert_all_fit(&site.restore().await.1);
    });
}

#[test]
fn a_query_that_is_created_during_a_backup_is_in_it_with_its_state() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, ACCOUNTS].concat()).await;
        write_orders(&node, 0..100).await;
        let open = begin_with(&node, "orders", "other", vec![order(100)]).await;
        let (made, ()) = tokio::join!(site.back_up(), async {
            pass(SECOND).await;
            sql(&node, &[NAMED, CITIES].concat()).await;
            pass(5 * SECOND).await;
            node.end_transaction(&me(), open, TransactionOutcome::Commit).await.expect("it ends");
        });
        assert!(made.behind_processors.is_empty());
        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        resume_all(&new.node(1)).await;
        assert_eq!(number(&new.node(1), "SELECT SUM(total) AS n FROM cities").await, 450);
    });
}

#[test]
fn late_records_and_the_rows_of_an_iceberg_table_that_come_during_a_backup_are_not_there_twice() {
    on_site(1, async |site| {
        let node = site.node(1);
        let kept = ("retention.ms", json!(-1));
        let small = [kept.clone(), ("segment.bytes", json!(1_024))];
        create(&node, "in", 1, &small).await;
        create(&node, "late", 1, &small).await;
        create(&node, "out", 1, &[kept, ("iceberg.enable", json!(true)), ("iceberg.commit.ms", json!(1_000))]).await;
        let count = OperatorSpec {
            group_by: None,
            window: Some(WindowSpec { shape: WindowShape::Tumbling { size_ms: 10 }, grace_ms: 0, offset_ms: 0 }),
            kind: OperatorKind::Count,
            emit: EmitSpec::Final,
            idle_ms: None,
            shared_time: false,
            has_default_grace: false,
            state_bytes_max: None,
            late: Some(name("late")),
            sink_key: SinkKey::Window,
        };
        put(&node, ProcessorSpec { operator: Some(count), ..copy("in", "out") }).await;
        // Each step but the first closes a window, and has a late record.
        let write_step = async |step: i64| {
            let records = [10 * step, 0]
                .map(|time| ProduceRecord { timestamp: Some(Timestamp(time)), ..record("k", &"x".repeat(1_100)) });
            offsets(&produce(&node, "in", records.into()).await);
            pass(3 * SECOND).await;
        };
        for step in 0..3 {
            write_step(step).await;
        }
        create(&node, "stuck", 1, &[]).await;
        begin_with(&node, "stuck", "other", vec![record("open", "open")]).await;
        tokio::join!(site.back_up(), async {
            pass(SECOND).await;
            for step in 3..6 {
                write_step(step).await;
            }
        });

        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        let node = new.node(1);
        assert_eq!((all(&node, "in", 0, 0).await.len(), all(&node, "late", 0, 0).await.len()), (12, 2));
        resume_all(&node).await;
        assert_eq!((all(&node, "out", 0, 0).await.len(), all(&node, "late", 0, 0).await.len()), (5, 5));
        assert_eq!(node.table_status("out").await.expect("it has a table").rows, 5);
    });
}

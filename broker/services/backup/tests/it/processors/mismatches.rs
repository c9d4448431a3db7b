//! Backups that lack something, and what the report and the processors then say.

use levada_backup::RestoreTopic;
use levada_engine::StartPosition;
use levada_processors::ProcessorReset;
use tokio::time::Instant;

use super::*;

pub(super) fn unfit<'a>(report: &'a RestoreReport, processor: &str) -> &'a str {
    report.unfit_processors.iter().find(|unfit| unfit.name.as_str() == processor).map_or("", |unfit| &unfit.warning)
}

/// Gives the newest backup the form that versions without the cut wrote.
pub(super) async fn remove_cut(site: &Site) {
    let path = paths(site, ".json.zst").into_iter().max().expect("a backup");
    let text = zstd::decode_all(&site.bucket.object(&path).expect("it is listed")[..]).expect("frames");
    let lines: Vec<_> = str::from_utf8(&text).expect("text").lines().collect();
    let mut positions: Value = serde_json::from_str(lines[1]).expect("JSON");
    positions.as_object_mut().expect("an object").remove("cut").expect("it has one");
    let frames = [format!("{}\n", lines[0]), format!("{positions}\n{}", lines[2])];
    let bytes = frames.map(|frame| zstd::encode_all(frame.as_bytes(), 0).expect("a frame")).concat();
    let store = site.bucket.root().store(site.node(1).image().store.as_ref().expect("a store").id);
    store.put(path.split_once('/').expect("an id").1, bytes.into()).await.expect("the store works");
}

#[test]
fn a_backup_without_states_is_restored_and_the_report_and_resume_say_what_will_be_wrong() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, ACCOUNTS, NAMED, CITIES].concat()).await;
        sql(&node, "CREATE TABLE right_sums AS SELECT id, SUM(total) AS total FROM orders GROUP BY id;").await;
        sql(&node, &[ORDERS, TOTALS].concat().replace("orders", "old")).await;
        create(&node, "out", 1, &[]).await;
        put(&node, copy("orders", "out")).await;
        offsets(&produce(&node, "old", (0..10).map(order).collect()).await);
        write_orders(&node, 0..10).await;
        node.truncate_topic(&me(), &name("old"), vec![(p(0), Offset(9))]).await.expect("it is truncated");
        site.back_up().await;
        remove_cut(&site).await;

        let (new, report) = site.restore().await;
        let node = new.node(1);
        assert_eq!((&report.paused_processors, unfit(&report, "out")), (&vec![called("out")], ""));
        assert!(report.to_string().contains("no complete one was found"), "{report}");
        assert!(unfit(&report, "right_sums").contains("these replace the earlier ones"), "{report}");
        for (query, effect) in [
            ("named", "writes all its rows to named a second time"),
            ("cities", "its source named may lack rows or have them twice"),
            ("totals", "had lost their first records"),
        ] {
            let said = unfit(&report, query);
            assert!(said.contains(effect) && said.contains(&format!("run REBUILD {query}")), "{said}");
            let lines = sql(&node, &format!("RESUME {query};")).await;
            assert!(lines.iter().any(|line| line["detail"] == format!("{query}: {said}")), "{lines:?}");
        }
        resume_all(&node).await;
        assert_eq!(warning(&node, "named").await.as_deref(), Some(unfit(&report, "named")));
        assert_eq!(warning(&node, "right_sums").await, None);
        let lines = sql(&node, "SELECT * FROM cities;").await;
        assert!(
            lines.iter().any(|line| line["detail"].as_str().is_some_and(|detail| detail.contains("since a restore")))
        );
        new.back_up().await;
        let options = levada_backup::RestoreOptions { dry_run: true, ..new.restore_options() };
        let later = levada_backup::restore(options, &|_| ()).await.expect("it is whole").to_string();
        assert!(later.contains("named does not fit since an earlier restore"), "{later}");
        assert!(!report.to_string().contains("an earlier restore"), "{report}");

        sql(&node, "REBUILD named ACCEPT REPEATS;").await;
        pass(5 * SECOND).await;
        assert_eq!(number(&node, "SELECT SUM(total) AS n FROM cities").await, 45);
        assert_eq!((warning(&node, "named").await, warning(&node, "cities").await), (None, None));
    });
}

/// Deletes a topic, and restores it under its name. Returns the warnings.
pub(super) async fn replace_topic(node: &Node, topic: &str) -> Vec<String> {
    node.delete_topic(&me(), &name(topic)).await.expect("it is deleted");
    pass(SECOND).await;
    let request = RestoreTopic {
        source: name(topic),
        name: name(topic),
        backup: None,
        skips_damaged: false,
        keeps_expired: false,
    };
    node.backup_service.restore_topic(&me(), request).await.expect("it is restored").warnings
}

#[test]
fn a_query_whose_sink_or_source_is_restored_alone_says_what_is_wrong_until_a_reset() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, ACCOUNTS, TOTALS].concat()).await;
        sql(&node, "CREATE TABLE sizes AS SELECT city, COUNT(*) AS n FROM accounts GROUP BY city;").await;
        create(&node, "out", 1, &[]).await;
        put(&node, copy("sizes", "out")).await;
        write_orders(&node, 0..10).await;
        site.back_up().await;
        assert_eq!(replace_topic(&node, "totals").await, [""; 0], "it has written nothing since");
        resume_all(&node).await;
        write_orders(&node, 10..20).await;

        for (topic, query, effect) in
            [("totals", "totals", "lacks the rows"), ("accounts", "sizes", "totals count twice")]
        {
            let warnings = replace_topic(&node, topic).await;
            let said = node.image().restore_warning(&called(query)).expect("it is stored");
            assert!(said.contains(effect) && said.contains(&format!("run REBUILD {query}")), "{said}");
            assert_eq!(warnings, [format!("{query} does not fit: {said}")]);
            for (statement, text) in [
                (format!("RESUME {query};"), &*format!("{query}: {said}")),
                ("SHOW QUERIES;".to_owned(), effect),
                (format!("SELECT * FROM {query};"), "since a restore"),
            ] {
                let lines = sql(&node, &statement).await;
                assert!(lines.iter().any(|line| line.to_string().contains(text)), "{statement}: {lines:?}");
                pass(5 * SECOND).await;
            }
        }
        assert!(warning(&node, "out").await.is_some_and(|warning| warning.contains("its source sizes may lack rows")));
        sql(&node, "ACCEPT WARNINGS OF sizes;").await;
        assert_eq!((warning(&node, "sizes").await, warning(&node, "out").await), (None, None));
        assert!(warning(&node, "totals").await.is_some());

        sql(&node, "PAUSE sizes;").await;
        let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
        node.processors.reset_processor(&me(), &called("sizes"), reset).await.expect("it is reset");
        assert_eq!(replace_topic(&node, "accounts").await, [""; 0], "it has read nothing since its reset");
        assert_eq!(node.image().restore_warning(&called("sizes")), None);
    });
}

#[test]
fn a_silent_node_makes_only_its_processors_behind_and_holds_nobody_for_long() {
    on_site(3, async |site| {
        let node = site.node(1);
        sql(&node, &[ORDERS, TOTALS].concat()).await;
        write_orders(&node, 0..10).await;
        let silent = site.leader("orders", 0).await;
        // Leaders are spread, so one of these is on another node.
        for topic in ["a", "b"] {
            create(&node, topic, 1, &[]).await;
        }
        let source = if site.leader("a", 0).await == silent { "b" } else { "a" };
        let node = site.node(site.leader(source, 0).await);
        create(&node, "out", 1, &[]).await;
        put(&node, copy(source, "out")).await;
        let complete = site.back_up().await;

        site.block(Calls::all().to(silent).named("backup-step"), Effect::Lose);
        let who = me();
        let (made, ()) = tokio::join!(node.backup_service.back_up(&who, None), async {
            pass(SECOND).await;
            let began = Instant::now();
            offsets(&produce(&node, source, vec![order(0)]).await);
            assert!(began.elapsed() < SECOND && all(&node, "out", 0, 0).await.is_empty());
            pass(5 * SECOND).await;
            assert_eq!(all(&node, "out", 0, 0).await.len(), 1);
        });
        assert_eq!(made.expect("a backup is made").behind_processors, [called("totals")]);

        let (new, report) = site.restore().await;
        assert_eq!((&report.reset_processors, unfit(&report, "out")), (&vec![called("totals")], ""));
        assert!(unfit(&report, "totals").contains("a restore has discarded its state"), "{report}");
        assert!(report.to_string().contains(&format!("--backup {}", complete.id)), "{report}");
        resume_all(&new.node(1)).await;
        assert_eq!(all(&new.node(1), "out", 0, 0).await.len(), 1);
    });
}

#[test]
fn tasks_continue_by_themselves_if_the_node_of_the_backup_does_not_release_them() {
    on_site(3, async |site| {
        sql(&site.node(1), &[ORDERS, TOTALS].concat()).await;
        let held = site.leader("orders", 0).await;
        let maker = site.node(site.other_than(&[held]));
        let node = site.node(held);
        site.block(Calls::all().to(held).named("backup-step"), Effect::LoseResponse);
        tokio::time::timeout(SECOND, maker.backup_service.back_up(&me(), None))
            .await
            .expect_err("it waits for the answer");
        write_orders(&node, 0..4).await;
        assert!(all(&node, "totals", 0, 0).await.is_empty());
        pass(5 * SECOND).await;
        assert_eq!(all(&node, "totals", 0, 0).await.len(), 4);
    });
}

#[test]
fn a_sink_without_a_tier_or_without_uploads_is_named_until_the_reset_that_fills_it() {
    on_site(1, async |site| {
        let node = site.node(1);
        sql(&node, ORDERS).await;
        let cases = [
            ("plain", ("remote.storage.enable", json!(false)), "plain had no tier"),
            ("stuck", ("remote.log.copy.disable", json!(true)), "stuck was behind in the backup"),
        ];
        for (sink, setting, _) in cases.clone() {
            create(&node, sink, 1, &[setting]).await;
            put(&node, copy("orders", sink)).await;
        }
        write_orders(&node, 0..10).await;
        assert_eq!(site.back_up().await.behind_processors, [called("stuck")]);

        let (new, report) = site.restore().await;
        new.kill(1);
        new.restart(1).await;
        let node = new.node(1);
        for (sink, _, effect) in cases {
            let said = unfit(&report, sink);
            assert!(said.contains(effect) && said.contains(&format!("levada processor reset {sink} --to earliest")));
            assert_eq!(warning(&node, sink).await.as_deref(), Some(said));
            let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
            node.processors.reset_processor(&me(), &called(sink), reset).await.expect("it is reset");
            assert_eq!(warning(&node, sink).await, None);
        }
        resume_all(&node).await;
        assert_eq!(number(&node, "SELECT COUNT(*) AS n FROM plain").await, 10);
    });
}

#[test]
fn a_query_whose_source_ends_before_its_position_keeps_its_state_and_skips_no_new_record() {
    for partitions in ["=1", "=2"] {
        on_site(1, async |site| {
            let node = site.node(1);
            sql(&node, &[&ORDERS.replace("=1", partitions), TOTALS].concat()).await;
            write_orders(&node, 0..10).await;
            site.back_up().await;
            alter(&node, "orders", &[("remote.log.copy.disable", json!(true))]).await;
            write_orders(&node, 10..30).await;
            assert_eq!(site.back_up().await.behind_processors, [called("totals")]);

            let (new, report) = site.restore().await;
            assert!(
                unfit(&report, "totals").contains("it had read records of orders that the backup lacks"),
                "{report}"
            );
            write_orders(&new.node(1), 30..35).await;
            resume_all(&new.node(1)).await;
            assert_eq!(number(&new.node(1), "SELECT SUM(n) AS n FROM totals").await, 35);
        });
    }
}

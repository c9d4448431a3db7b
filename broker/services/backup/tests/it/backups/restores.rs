//! What a restored cluster has, and why a restore fails.

use levada_backup::{BehindPartition, RestoreStep};
use levada_engine::{GroupStart, ProduceRecord, TransactionHandle, TransactionOutcome};
use levada_fake_host::module;
use levada_harness::schemas::register;
use levada_log::Storage;
use levada_metadata::Command;
use levada_model::limits::SCHEMA_IDS_SKIPPED;
use levada_model::{ModuleName, ProcessorName, SchemaType, StoreId, Timestamp};
use levada_processors::{
    EmitSpec, Guarantee, OnError, OperatorKind, OperatorSpec, ProcessorSpec, ProcessorState, SinkKey, SourceSpec,
    SqlSpec, Then, WindowShape, WindowSpec,
};
use parking_lot::Mutex;

use super::*;

fn compacted() -> [(&'static str, Value); 2] {
    [("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1_000))]
}

fn texts(records: Vec<(u64, String)>) -> Vec<String> {
    records.into_iter().map(|(_, text)| text).collect()
}

async fn committed(engine: &Engine, of: &str) -> Vec<u64> {
    engine
        .group_offsets(&me(), &group(of))
        .await
        .expect("a group")
        .iter()
        .map(|position| position.committed.0)
        .collect()
}

async fn begin(engine: &Engine, topic: &str, text: &str) -> TransactionHandle {
    begin_with(engine, topic, text, vec![record(text, text)]).await
}

/// A processor from the topic `in` to a topic with the processor's name.
fn processor(sink: &str, operator: Option<OperatorSpec>) -> ProcessorSpec {
    ProcessorSpec {
        sources: vec![SourceSpec::new(name("in"), StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps: Vec::new(),
        operator,
        sink: name(sink),
        keeps_null_keys: true,
        sink_format: None,
        on_error: OnError { attempts: 1, then: Then::DeadLetter(None) },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 10,
        sql: SqlSpec::default(),
        document: "{}".to_owned(),
    }
}

#[test]
fn a_cluster_comes_back_from_the_bucket_alone_and_grows_again() {
    on_site(3, async |site| {
        let node = site.node(2);
        let wasm = module(&["transform"], json!({}));
        let module_name = ModuleName::new("m").expect("a name");
        create(&node, "t", 2, &[("retention.ms", json!(-1))]).await;
        create(&node, "c", 1, &compacted()).await;
        create(&node, "plain", 1, &[("remote.storage.enable", json!(false))]).await;
        for topic in ["t", "c", "plain"] {
            write(&node, topic, 0..5).await;
        }
        commit(&node, "g", "t", 3).await;
        node.set_group_session_timeout(&me(), &group("g"), Some(50_000), false).await.expect("it is valid");
        node.put_module(&me(), &module_name, wasm.clone(), true).await.expect("it is taken");
        let declare = Command::Declare { name: name("t"), declaration: Some("{}".to_owned().into()) };
        node.handle().propose_if(&me(), declare, &|_| true).await.expect("it is declared");
        let made = site.back_up().await;
        write(&node, "t", 5..9).await;
        let old = node.image();
        (1..=3).for_each(|node| site.lose_disk(node));

        let (new, report) = site.restore().await;
        let node = new.node(1);
        assert_eq!((report.backup, report.time, report.cluster_id), (made.id, made.time, Some(node.cluster_id())));
        let lists = [&report.tiered_topics, &report.compacted_topics, &report.empty_topics];
        assert_eq!(lists, [&vec![name("t")], &vec![name("c")], &vec![name("plain")]]);
        assert_eq!([report.groups, report.modules, report.declarations], [1; 3]);
        assert!(
            report.to_string().contains("had no tier, and are empty: plain.")
                && report.to_string().contains("2023-11-14T")
        );
        let image = node.image();
        assert!(image.cluster_id != old.cluster_id && image.next_producer_id > old.next_producer_id);
        assert_eq!(
            (&image.declarations, &image.topics[&name("t")].config),
            (&old.declarations, &old.topics[&name("t")].config)
        );
        assert_eq!(committed(&node, "g").await, [3]);
        assert_eq!(node.group_session_timeout(&me(), &group("g")).await.expect("it is set"), Some(50_000));

        // The nodes that join get the local records and the module.
        for _ in 0..2 {
            new.add_node().await;
        }
        new.in_sync().await;
        for (topic, start) in [("t", 0), ("c", 0), ("plain", 5)] {
            write(&new.node(3), topic, 5..7).await;
            assert_eq!(all(&new.node(3), topic, 0, start).await, numbered(start..7), "{topic}");
        }
        eventually("node 3 has the module", async || {
            new.node(3).module_wasm(&me(), &module_name, 1).await.ok() == Some(wasm.clone())
        })
        .await;
        assert_eq!(new.back_up().await.id.generation, 2);
        assert_eq!(all(&new.restore().await.0.node(1), "t", 0, 0).await, numbered(0..7));
    });
}

#[test]
fn a_restored_registry_has_its_schemas_and_gives_no_lost_id_again() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        register(&node, "t-value", SchemaType::Avro, r#""int""#).await;
        let kept = node.list_schemas(&me(), "", true).expect("a list");
        site.back_up().await;
        register(&node, "t-value", SchemaType::Avro, r#""long""#).await;
        site.lose_disk(1);

        let (new, _) = site.restore().await;
        assert_eq!(new.node(1).list_schemas(&me(), "", true).expect("a list"), kept);
        let next = register(&new.node(1), "t-value", SchemaType::Avro, r#""double""#).await;
        assert_eq!(next.0, kept[0].id.0 + SCHEMA_IDS_SKIPPED + 1);
    });
}

#[test]
fn a_script_runs_after_a_restore() {
    on_site(1, async |site| {
        let node = site.node(1);
        node.put_script(&me(), &ModuleName::new("m").expect("a name"), "{}", true).await.expect("it is taken");
        create(&node, "t", 1, &[("validator", json!("module:m"))]).await;
        site.back_up().await;
        site.lose_disk(1);
        let (new, _) = site.restore().await;
        write(&new.node(1), "t", 0..1).await;
    });
}

#[test]
fn the_trial_and_the_time_limits_of_a_module_continue_after_a_restore() {
    on_site(1, async |site| {
        let node = site.node(1);
        let m = ModuleName::new("m").expect("a name");
        for more in [json!({}), json!({ "traps_on": "0" })] {
            node.put_module(&me(), &m, module(&["transform"], more), false).await.expect("it is taken");
        }
        create(&node, "t", 1, &[("validator", json!("module:m"))]).await;
        node.try_module(&me(), &m, 2, 3_600_000).await.expect("it begins");
        node.limit_module(&me(), &m, Some(300), None).await.expect("it is allowed");
        site.back_up().await;
        site.lose_disk(1);
        site.jump_clock(1, 2 * 3_600_000);

        let (new, report) = site.restore().await;
        let text = report.to_string();
        assert!(text.contains("- Version 2 of m stays on trial") && text.contains("activate m 1`"), "{text}");
        let node = new.node(1);
        let restored = node.module(&me(), &m).await.expect("it is there");
        let left_ms = restored.trial.expect("it has a trial").ends_at.0 - node.now().0;
        assert!((3_000_000..=3_600_000).contains(&left_ms), "{left_ms} ms are left");
        assert_eq!(restored.time_limits.record_ms, 300);
        write(&node, "t", 0..1).await;
        eventually("it is rolled back", async || node.image().modules[&m].active == 1).await;
    });
}

#[test]
fn a_group_skips_no_new_record_where_a_partition_was_behind() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..3).await;
        site.back_up().await;
        alter(&node, "t", &[("remote.log.copy.disable", json!(true))]).await;
        write(&node, "t", 3..8).await;
        commit(&node, "g", "t", 7).await;
        let join = levada_engine::JoinGroup {
            topics: vec![name("t")],
            assignor: levada_engine::AssignorName::CooperativeSticky,
            session_timeout_ms: 300_000,
            rebalance_timeout_ms: 300_000,
            max_poll_interval_ms: 300_000,
            start: GroupStart::Latest,
            instance_id: None,
            client: "test".to_owned(),
        };
        node.join_group(&me(), &group("started"), join).await.expect("it joins");
        assert_eq!(site.back_up().await.behind, [(name("t"), p(0))]);

        // The old commit times would let the offsets expire at once.
        site.jump_clock(1, 30 * 24 * 3_600_000);
        let (new, report) = site.restore().await;
        let behind = BehindPartition { topic: name("t"), partition: p(0), end: Offset(3), high_watermark: Offset(8) };
        assert!(
            report.behind == [behind] && report.to_string().contains("from offset 3 on are lost (at least 5"),
            "{report}"
        );
        write(&new.node(1), "t", 3..9).await;
        for of in ["g", "started"] {
            assert_eq!(committed(&new.node(1), of).await, [3]);
            new.node(1).run_maintenance().await;
            assert_eq!(committed(&new.node(1), of).await, [3]);
        }
    });
}

#[test]
fn a_transaction_whose_marker_is_not_in_the_store_keeps_its_outcome() {
    on_site(1, async |site| {
        let node = site.node(1);
        for (topic, config) in [("t", &[][..]), ("c", &compacted())] {
            create(&node, topic, 1, config).await;
            let [aborted, kept] = [begin(&node, topic, "aborted").await, begin(&node, topic, "kept").await];
            // It holds the last stable offset, and so the upload, below both markers.
            begin(&node, topic, &format!("open-{topic}")).await;
            node.end_transaction(&me(), aborted, TransactionOutcome::Abort).await.expect("it ends");
            node.end_transaction(&me(), kept, TransactionOutcome::Commit).await.expect("it ends");
        }
        assert_eq!(site.back_up().await.behind.len(), 2);
        let (new, _) = site.restore().await;
        for topic in ["t", "c"] {
            write(&new.node(1), topic, 7..8).await;
            assert_eq!(texts(all(&new.node(1), topic, 0, 0).await), ["kept", "7"], "{topic}");
        }
    });
}

#[test]
fn a_key_whose_tombstone_expired_during_an_outage_is_absent_after_a_restore() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "c", 1, &compacted()).await;
        produce(&node, "c", vec![record("gone", "old"), record("stays", "a")]).await;
        site.back_up().await;
        site.bucket.set_faults(Faults { is_down: true, ..Faults::default() });
        let mut tombstone = record("gone", "");
        tombstone.record.value = None;
        produce(&node, "c", vec![tombstone]).await;
        for round in ["b", "c"] {
            produce(&node, "c", vec![record("last", round)]).await;
            node.compact_topic(&me(), &name("c"), LONG, false).await.expect("it is compacted");
            pass(2 * SECOND).await;
        }
        assert_eq!(texts(all(&node, "c", 0, 0).await), ["a", "c"]);
        site.bucket.set_faults(Faults::default());
        assert_eq!(site.back_up().await.behind, []);
        assert_eq!(all(&site.restore().await.0.node(1), "c", 0, 0).await, all(&node, "c", 0, 0).await);
    });
}

#[test]
fn a_restored_topic_knows_what_compaction_had_removed() {
    on_site(1, async |site| {
        let node = site.node(1);
        for (topic, second_key) in [("whole", "b"), ("compacted", "a")] {
            create(&node, topic, 1, &compacted()).await;
            produce(&node, topic, vec![record("a", "1"), record(second_key, "2")]).await;
            node.compact_topic(&me(), &name(topic), LONG, false).await.expect("it is compacted");
        }
        site.back_up().await;
        let removal_of = |node: &Node, topic: &str| {
            let topic = node.handle().topic(&name(topic)).expect("it exists");
            topic.state().partitions().next().expect("it has one").removal()
        };
        let before = removal_of(&node, "compacted");
        assert_eq!(before.end, Offset(1));
        super::topics::restore_as(&node, "compacted", "copy").await;
        assert_eq!(removal_of(&node, "copy"), before);

        let (restored, _) = site.restore().await;
        let node = restored.node(1);
        assert_eq!(removal_of(&node, "compacted"), before);
        let whole = node.handle().topic(&name("whole")).expect("it exists");
        assert!(!node.handle().may_be_compacted(&whole).await.expect("it is known"));
    });
}

#[test]
fn truncated_records_do_not_come_back() {
    on_site(1, async |site| {
        let node = site.node(1);
        for (topic, policy, before) in [("t", "delete", 2), ("c", "compact,delete", 2), ("none", "compact,delete", 5)] {
            create(&node, topic, 1, &[("cleanup.policy", json!(policy))]).await;
            write(&node, topic, 0..5).await;
            site.back_up().await;
            node.truncate_topic(&me(), &name(topic), vec![(p(0), Offset(before))]).await.expect("it is truncated");
        }
        site.back_up().await;
        let (new, _) = site.restore().await;
        for (topic, start) in [("t", 2), ("c", 2), ("none", 5)] {
            write(&new.node(1), topic, 5..6).await;
            let fetched = fetch(&new.node(1), topic, 0, StartPosition::Earliest).await.expect("a read");
            assert_eq!(values(&fetched).first(), numbered(start..6).first(), "{topic}");
        }
    });
}

#[test]
fn processors_are_paused_and_continue_from_their_offsets_with_their_open_windows() {
    on_site(1, async |site| {
        let node = site.node(1);
        let count = OperatorSpec {
            group_by: None,
            window: Some(WindowSpec { shape: WindowShape::Tumbling { size_ms: 10 }, grace_ms: 0, offset_ms: 0 }),
            kind: OperatorKind::Count,
            emit: EmitSpec::Final,
            idle_ms: None,
            shared_time: false,
            has_default_grace: false,
            state_bytes_max: None,
            late: None,
            sink_key: SinkKey::Window,
        };
        let [copy, counts] = ["copy", "counts"].map(|text| ProcessorName::new(text).expect("a name"));
        for topic in ["in", "copy", "counts"] {
            create(&node, topic, 1, &[("retention.ms", json!(-1))]).await;
        }
        node.processors.put_processor(&me(), &copy, processor("copy", None)).await.expect("it is taken");
        node.processors.put_processor(&me(), &counts, processor("counts", Some(count))).await.expect("it is taken");
        let [first, second, third] =
            [1, 2, 15].map(|time| ProduceRecord { timestamp: Some(Timestamp(time)), ..record("k", &time.to_string()) });
        produce(&node, "in", vec![first, second]).await;
        pass(5 * SECOND).await;
        site.back_up().await;

        let (new, report) = site.restore().await;
        let node = new.node(1);
        assert_eq!(
            (&report.paused_processors[..], &report.reset_processors[..]),
            (&[copy.clone(), counts.clone()][..], &[][..])
        );
        produce(&node, "in", vec![third]).await;
        for name in [&copy, &counts] {
            assert_eq!(
                node.processors.processor(&me(), name).await.expect("it is there").state,
                ProcessorState::Paused
            );
            node.processors.pause_processor(&me(), name, false).await.expect("it resumes");
        }
        pass(5 * SECOND).await;
        assert_eq!(texts(all(&node, "copy", 0, 0).await), ["1", "2", "15"]);
        let rows = texts(all(&node, "counts", 0, 0).await);
        assert!(rows.len() == 1 && rows[0].contains(r#""value":2"#), "{rows:?}");
    });
}

#[test]
fn a_restore_shows_its_progress_and_a_dry_run_writes_nothing() {
    on_site(1, async |site| {
        create(&site.node(1), "c", 2, &compacted()).await;
        write(&site.node(1), "c", 0..50).await;
        site.back_up().await;
        let new = site.empty_site().await;
        let before = site.bucket.paths();
        let shown = Mutex::new(Vec::new());
        let dry =
            restore(RestoreOptions { dry_run: true, ..new.restore_options() }, &|_| ()).await.expect("it is whole");
        assert!(site.bucket.paths() == before && new.disk(1).list("data".as_ref()).is_err());

        let report =
            restore(new.restore_options(), &|progress| shown.lock().push(progress)).await.expect("it is restored");
        assert!(report.download_bytes > 0 && dry == RestoreReport { cluster_id: None, ..report.clone() });
        let shown: Vec<_> =
            shown.lock().iter().map(|progress| (progress.step, progress.done, progress.total)).collect();
        let check = RestoreStep::Check;
        let download = RestoreStep::Download;
        let bytes = report.download_bytes;
        assert_eq!(shown, [(check, 2, 2), (download, 0, bytes), (download, bytes, bytes)]);
        assert_fails(restore(new.restore_options(), &|_| ()).await, "a restore needs an empty directory");
    });
}

#[test]
fn a_missing_or_damaged_object_fails_a_restore_which_leaves_no_claim_and_an_empty_directory() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        create(&node, "c", 1, &compacted()).await;
        write(&node, "t", 0..5).await;
        write(&node, "c", 0..5).await;
        node.put_module(&me(), &ModuleName::new("m").expect("a name"), module(&["transform"], json!({})), true)
            .await
            .expect("taken");
        site.back_up().await;
        let new = site.empty_site().await;
        let tier = node.topic_id("t").to_string();
        for path in site.bucket.paths().iter().filter(|path| !path.ends_with("store.json")) {
            let missing = site.bucket.copy();
            let damaged = site.bucket.copy();
            missing.remove(path);
            damaged.damage(path, 20);
            // The batches of a tier are not downloaded.
            let is_read = !(path.contains(&tier) && path.ends_with(".batches"));
            let buckets = if is_read { vec![missing, damaged] } else { vec![missing] };
            for bucket in buckets {
                let error = restore(RestoreOptions { store: bucket.root(), ..new.restore_options() }, &|_| ())
                    .await
                    .expect_err(path);
                let is_named = matches!(error, RestoreError::Incomplete { .. }) && error.to_string().contains(path);
                assert!(is_named || matches!(error, RestoreError::NoBackups(_)), "{path}: {error}");
                assert!(!bucket.paths().iter().any(|path| path.ends_with(".claim")));
            }
        }
        restore(new.restore_options(), &|_| ()).await.expect("the directory is still empty");
    });
}

#[test]
fn a_restore_names_the_stores_and_backups_that_there_are() {
    on_site(1, async |site| {
        assert_fails(dry_run(&site, None).await, "there is no object store at s3://sim");
        let id = site.node(1).handle().use_store().await.expect("a store").id;
        assert_fails(dry_run(&site, None).await, "there is no backup at s3://sim");
        let made = site.back_up().await;
        assert_fails(dry_run(&site, Some(BackupId { number: 9, ..made.id })).await, "`levada store backups` lists");

        let other = site.node(1).backup_service.forget_store(&me()).await.expect("a new store").id.expect("its id");
        assert_fails(dry_run(&site, None).await, &format!("--store-id: {}, {}", id.min(other), id.max(other)));
        for (store_id, exists) in [(id, true), (StoreId(Default::default()), false)] {
            let options = RestoreOptions { store_id: Some(store_id), dry_run: true, ..site.restore_options() };
            assert_eq!(restore(options, &|_| ()).await.is_ok(), exists);
        }
    });
}

//! The restore of one topic into the running cluster.

use std::assert_matches;

use futures_util::future::join;
use levada_access::{AccessChange, AuditEntry, Grant, Pattern, Subject};
use levada_api::{RestoredTopic, SavedOffset};
use levada_backup::{RestoreTopic, RestoreTopicError, VerifyOptions};
use levada_engine::{AlterTopic, Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_fake_host::module;
use levada_harness::processors::{called, spec};
use levada_model::{ModuleName, Operation, ResourceKind, Sequence, Timestamp};
use levada_processors::{ProcessorSpec, SourceSpec};
use levada_soak::quick_or_full;

use super::*;

/// A tiered topic is copied within the store, and a compacted topic is downloaded.
const POLICIES: [&str; 2] = ["delete", "compact"];

pub(super) fn wanted(source: &str, new_name: &str) -> RestoreTopic {
    RestoreTopic {
        source: name(source),
        name: name(new_name),
        backup: None,
        skips_damaged: false,
        keeps_expired: false,
    }
}

async fn try_restore(node: &Node, request: RestoreTopic) -> Result<RestoredTopic, RestoreTopicError> {
    node.backup_service.restore_topic(&operator(), request).await
}

pub(super) async fn restore_as(node: &Node, source: &str, new_name: &str) -> RestoredTopic {
    try_restore(node, wanted(source, new_name)).await.expect("it is restored")
}

/// Stores each number in a partition, with its own key and time.
async fn fill(engine: &Engine, topic: &str, partition: u32, numbers: Range<u64>) {
    let records = numbers.map(|number| ProduceRecord {
        partition: Some(p(partition)),
        timestamp: Some(Timestamp(1_000 + number.cast_signed())),
        ..record(&number.to_string(), &number.to_string())
    });
    offsets(&produce(engine, topic, records.collect()).await);
}

/// A backup of the topic `t`, whose records 0 to 29 are in three objects.
async fn back_up_three_objects(site: &Site, policy: &str) -> BackupId {
    let node = site.node(1);
    create(&node, "t", 1, &[("cleanup.policy", json!(policy)), ("segment.bytes", json!(1_024))]).await;
    for first in [0, 10, 20] {
        let records = (first..first + 10).map(|number| record(&format!("{number:060}"), &number.to_string()));
        offsets(&produce(&node, "t", records.collect()).await);
    }
    let id = site.back_up().await.id;
    assert_eq!(paths(site, ".batches").len(), 3);
    id
}

async fn delete(engine: &Engine, topic: &str) {
    engine.delete_topic(&operator(), &name(topic)).await.expect("it is deleted");
}

fn ranges(restored: &RestoredTopic) -> Vec<Range<u64>> {
    restored.partitions.iter().map(|partition| partition.start_offset..partition.end_offset).collect()
}

#[track_caller]
fn assert_warns(restored: &RestoredTopic, texts: &[&str]) {
    let fits = restored.warnings.iter().zip(texts).all(|(warning, text)| warning.contains(text));
    assert!(fits && restored.warnings.len() == texts.len(), "{:#?}", restored.warnings);
}

/// The files of restores that are not complete.
fn unfinished_files(site: &Site, node: u32) -> Vec<String> {
    site.disk(node).paths().into_iter().filter(|path| path.contains("restoring/")).collect()
}

#[test]
fn a_deleted_topic_comes_back_at_any_node_with_its_offsets_and_survives_that_node() {
    for (policy, factor) in [("delete", 3), ("compact,delete", 3), ("compact,delete", 2)] {
        on_site(4, async |site| {
            let config = [("cleanup.policy", json!(policy)), ("replication.factor", json!(factor))];
            create(&site.node(1), "t", 4, &config).await;
            for partition in 0..3 {
                fill(&site.node(1), "t", partition, 0..5).await;
            }
            commit(&site.node(1), "g", "t", 3).await;
            site.back_up().await;
            let starts = vec![(p(1), Offset(2)), (p(2), Offset(5))];
            site.node(1).truncate_topic(&me(), &name("t"), starts).await.expect("it is truncated");
            let with_topic = site.back_up().await;
            let old = site.node(1).image().topics[&name("t")].clone();
            delete(&site.node(1), "t").await;
            site.back_up().await;

            let restored = restore_as(&site.node(4), "t", "t").await;
            assert_eq!((&restored.backup, restored.time), (&with_topic.id.to_string(), with_topic.time.0));
            assert_eq!(ranges(&restored), [0..5, 2..5, 5..5, 0..0]);
            assert_eq!(restored.group_offsets, [SavedOffset { group: "g".to_owned(), partition: 0, offset: 3 }]);
            assert_warns(&restored, &[]);
            let new = site.node(2).image().topics[&name("t")].clone();
            assert!(new.id != old.id && new.config == old.config, "{new:?}");
            assert_eq!(site.node(2).group_offsets(&me(), &group("g")).await.unwrap_or_default(), []);
            for (partition, Range { start, end }) in (0..).zip(ranges(&restored)) {
                fill(&site.node(2), "t", partition, end..7).await;
                assert_eq!(all(&site.node(2), "t", partition, start).await, numbered(start..7), "{policy} {partition}");
            }

            site.in_sync().await;
            assert!((0..4).all(|partition| site.replicas(1, "t", partition).row.replicas.len() == factor));
            site.lose_disk(4);
            site.in_sync().await;
            for (partition, start) in (0..).zip([0, 2, 5, 0]) {
                let first = fetch(&site.node(3), "t", partition, StartPosition::Earliest).await.expect("a read");
                let first = first.records().next().expect("a record").expect("it is sound");
                assert_eq!((first.offset, first.timestamp), (Offset(start), Timestamp(1_000 + start.cast_signed())));
                assert_eq!(all(&site.node(3), "t", partition, start).await, numbered(start..7), "{policy} {partition}");
            }
        });
    }
}

#[test]
fn a_copy_and_its_original_outlive_each_other_and_the_backup_also_in_a_restored_cluster() {
    sweep_regularly();
    for policy in POLICIES {
        on_site(1, async |site| {
            let node = site.node(1);
            back_up_three_objects(&site, policy).await;
            for copy in ["kept", "dropped"] {
                restore_as(&node, "t", copy).await;
            }
            let [original, dropped] = ["t", "dropped"].map(|topic| node.topic_id(topic).to_string());
            delete(&node, "dropped").await;
            site.back_up().await;
            pass_sweep().await;
            assert_eq!(paths(&site, &dropped), [""; 0]);
            dry_run(&site, None).await.expect("the original is whole");

            delete(&node, "t").await;
            fill(&node, "kept", 0, 30..32).await;
            site.back_up().await;
            pass_sweep().await;
            assert_eq!(paths(&site, &original), [""; 0]);
            let verified =
                node.backup_service.verify_store(&operator(), VerifyOptions { reads: true, repairs: false }).await;
            assert!(verified.expect("a check").bad.is_empty());
            site.power_cut(1);
            site.restart(1).await;
            assert_eq!(all(&site.node(1), "kept", 0, 0).await, numbered(0..32));

            // The new cluster has only the backups of the old one.
            site.kill(1);
            let (new, _) = site.restore().await;
            assert_eq!(all(&new.node(1), "kept", 0, 0).await, numbered(0..32));
            restore_as(&new.node(1), "kept", "again").await;
            fill(&new.node(1), "again", 0, 32..33).await;
            assert_eq!(all(&new.node(1), "again", 0, 0).await, numbered(0..33));
        });
    }
}

#[test]
fn transactions_keep_their_outcome_and_running_producers_begin_again() {
    for policy in POLICIES {
        on_site(1, async |site| {
            let node = site.node(1);
            create(&node, "t", 1, &[("cleanup.policy", json!(policy))]).await;
            let (id, epoch) = node.init_producer(&me()).await.expect("a producer");
            let once = Idempotence::Producer { id, epoch, sequence: Sequence(0) };
            let first = ProduceRecord { partition: Some(p(0)), ..record("a", "idempotent") };
            let first = ProduceRequest { once, ..request(vec![first]) };
            node.produce(&me(), &name("t"), first.clone()).await.expect("it is stored");
            let early = begin_with(&node, "t", "early", vec![record("b", "aborted early")]).await;
            node.end_transaction(&me(), early, TransactionOutcome::Abort).await.expect("it ends");
            let aborted = begin_with(&node, "t", "aborted", vec![record("c", "aborted")]).await;
            let kept = begin_with(&node, "t", "kept", vec![record("d", "kept")]).await;
            // It holds the upload below the next two markers.
            begin_with(&node, "t", "open", vec![record("e", "open")]).await;
            node.end_transaction(&me(), aborted, TransactionOutcome::Abort).await.expect("it ends");
            node.end_transaction(&me(), kept, TransactionOutcome::Commit).await.expect("it ends");
            site.back_up().await;

            assert_warns(
                &restore_as(&node, "t", "copy").await,
                &["behind: the backup lacks its records from offset 5 on"],
            );
            assert_eq!(offsets(&node.produce(&me(), &name("copy"), first).await.expect("it is stored")), [5]);
            let again = begin_with(&node, "copy", "aborted", vec![record("f", "committed")]).await;
            node.end_transaction(&me(), again, TransactionOutcome::Commit).await.expect("it ends");
            let expected = [(0, "idempotent"), (4, "kept"), (5, "idempotent"), (6, "committed")];
            assert_eq!(
                all(&node, "copy", 0, 0).await,
                expected.map(|(offset, text)| (offset, text.to_owned())),
                "{policy}"
            );
        });
    }
}

#[test]
fn a_sink_comes_back_without_the_open_transaction_before_its_rows_and_a_source_names_its_processor() {
    for policy in POLICIES {
        on_site(1, async |site| {
            let node = site.node(1);
            create(&node, "in", 1, &[]).await;
            create(&node, "out", 1, &[("cleanup.policy", json!(policy))]).await;
            begin_with(&node, "out", "other", vec![record("k", "open")]).await;
            let sources = vec![SourceSpec::new(name("in"), StartPosition::Earliest)];
            let copy = ProcessorSpec { sources, sink: name("out"), commit_interval_ms: 100, ..spec(Vec::new()) };
            node.processors.put_processor(&me(), &called("p"), copy).await.expect("it is taken");
            fill(&node, "in", 0, 0..2).await;
            pass(5 * SECOND).await;
            site.back_up().await;

            restore_as(&node, "out", "old-out").await;
            fill(&node, "old-out", 0, 2..3).await;
            let texts = all(&node, "old-out", 0, 0).await.into_iter().map(|(_, text)| text);
            assert_eq!(texts.collect::<Vec<_>>(), ["0", "1", "2"], "{policy}");
            delete(&node, "in").await;
            let source = restore_as(&node, "in", "in").await;
            assert_warns(&source, &["p does not fit: a restore has replaced one of its topics: it reads in from"]);
            assert_eq!(source.group_offsets, []);
            delete(&node, "out").await;
            assert_warns(&restore_as(&node, "out", "out").await, &["out lacks the rows that were written after"]);
        });
    }
}

#[test]
fn a_request_that_cannot_be_met_says_what_exists_and_creates_nothing() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "plain", 1, &[("remote.storage.enable", json!(false))]).await;
        let first = site.back_up().await.id;
        create(&node, "t", 1, &[]).await;
        let second = site.back_up().await.id;
        for (source, new_name, backup, text) in [
            ("t", "t", None, "topic t exists; restore the topic under another name".to_owned()),
            ("typo", "new", None, "no backup has the topic typo; the topics there: plain, t".to_owned()),
            ("t", "new", Some("1"), "the backup 1 does not have the topic t; the topics there: plain".to_owned()),
            ("t", "new", Some("7"), format!("no such backup; the backups in the object store: {second}, {first}")),
            (
                "plain",
                "new",
                None,
                "no backup has records of the topic plain, because the topic had no tier".to_owned(),
            ),
            ("__consumer_offsets", "new", None, "is the broker's own topic".to_owned()),
            ("t", "__audit", None, "is reserved".to_owned()),
        ] {
            let request = RestoreTopic { backup: backup.map(str::to_owned), ..wanted(source, new_name) };
            assert_fails(try_restore(&node, request).await, &text);
        }
        assert!(!node.image().topics.contains_key(&name("new")));

        site.kill(1);
        let (new, _) = site.restore().await;
        let ids = format!("select one by its id: {first}, {}", new.back_up().await.id);
        let request = RestoreTopic { backup: Some("1".to_owned()), ..wanted("t", "new") };
        assert_fails(try_restore(&new.node(1), request).await, &ids);
        let numbered =
            |text: &str| RestoreOptions { backup: Some(text.to_owned()), dry_run: true, ..new.restore_options() };
        assert_fails(restore(numbered("1"), &|_| ()).await, &ids);
        assert_eq!(restore(numbered("2"), &|_| ()).await.expect("it is whole").backup, second);
        assert_warns(&restore_as(&new.node(1), "t", "new").await, &["the restored topic is empty"]);
    });
}

#[test]
fn a_truncated_topic_comes_back_whole_and_one_that_was_created_again_names_the_backup_of_the_earlier_one() {
    on_site(1, async |site| {
        let node = site.node(1);
        let earlier = back_up_three_objects(&site, "delete").await;
        node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(30))]).await.expect("it is truncated");
        let empty = site.back_up().await.id;
        let restored = restore_as(&node, "t", "whole").await;
        assert_warns(&restored, &[&format!("t is empty in newer backups, such as {empty}")]);
        assert_eq!(all(&node, "whole", 0, 0).await, numbered(0..30));

        delete(&node, "t").await;
        create(&node, "t", 1, &[]).await;
        fill(&node, "t", 0, 0..1).await;
        site.back_up().await;
        assert_warns(&restore_as(&node, "t", "later").await, &[&format!("the backup {empty} has the earlier topic")]);
        for (new_name, backup) in [("by-id", earlier.to_string()), ("by-number", earlier.number.to_string())] {
            let request = RestoreTopic { backup: Some(backup), ..wanted("t", new_name) };
            assert_warns(&try_restore(&node, request).await.expect("it is restored"), &[]);
            assert_eq!(all(&node, new_name, 0, 0).await, numbered(0..30));
        }

        alter(&node, "t", &[("remote.log.delete.on.disable", json!(true)), ("remote.storage.enable", json!(false))])
            .await;
        site.back_up().await;
        assert_warns(&restore_as(&node, "t", "tiered").await, &["it had no tier then", "has the earlier topic"]);
    });
}

#[test]
fn settings_that_no_longer_fit_are_changed_and_named() {
    on_site(3, async |site| {
        let node = site.node(1);
        let validator = ModuleName::new("m").expect("a name");
        node.put_module(&me(), &validator, module(&["transform"], json!({})), true).await.expect("it is taken");
        let config = [
            ("replication.factor", json!(3)),
            ("validator", json!("module:m")),
            ("iceberg.enable", json!(true)),
            ("iceberg.commit.ms", json!(1_000)),
        ];
        create(&node, "t", 3, &config).await;
        for partition in 0..2 {
            fill(&node, "t", partition, 0..3).await;
        }
        let fewer = AlterTopic { partitions: Some(1), ..AlterTopic::default() };
        node.alter_topic(&me(), &name("t"), fewer).await.expect("two partitions retire");
        eventually("the empty one is dropped", async || node.image().topics[&name("t")].rows().count() == 2).await;
        site.back_up().await;
        (1..=3).for_each(|node| site.lose_disk(node));
        let (new, _) = site.restore().await;
        let node = new.node(1);
        delete(&node, "t").await;
        node.delete_module(&me(), &validator).await.expect("it is not in use");

        let restored = restore_as(&node, "t", "t").await;
        assert_warns(&restored, &["replication.factor is 1", "has no validator", "table is built again"]);
        assert_eq!((ranges(&restored), node.image().topics[&name("t")].active_count()), (vec![0..3, 0..3], 1));
        assert_eq!(all(&node, "t", 1, 0).await, numbered(0..3));
        eventually("the table has all rows", async || {
            node.table_status("t").await.is_some_and(|status| status.rows == 6)
        })
        .await;
    });
}

#[test]
fn expired_records_are_announced_and_stay_on_request() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[("retention.ms", json!(10_000))]).await;
        fill(&node, "t", 0, 0..3).await;
        site.back_up().await;
        pass(20 * SECOND).await;
        assert_warns(&restore_as(&node, "t", "expires").await, &["retention.ms soon removes the restored records"]);
        let kept = try_restore(&node, RestoreTopic { keeps_expired: true, ..wanted("t", "stays") }).await;
        assert_warns(&kept.expect("it is restored"), &[]);
        node.run_maintenance().await;
        for (topic, count) in [("expires", 0), ("stays", 3)] {
            assert_eq!(values(&fetch(&node, topic, 0, StartPosition::Earliest).await.expect("a read")).len(), count);
        }
    });
}

#[test]
fn a_lost_manifest_costs_no_record_and_a_damaged_backup_is_passed_over() {
    on_site(1, async |site| {
        let node = site.node(1);
        back_up_three_objects(&site, "delete").await;
        let newer = site.back_up().await.id;
        site.bucket.cut(&paths(&site, &newer.to_string())[0]);
        paths(&site, ".manifest").iter().for_each(|path| site.bucket.remove(path));
        assert_fails(try_restore(&node, wanted("t", "copy")).await, ".manifest");
        let rest = try_restore(&node, RestoreTopic { skips_damaged: true, ..wanted("t", "copy") }).await;
        assert_warns(&rest.expect("it is restored"), &[&format!("the newer backup {newer} cannot be read")]);
        assert_eq!(all(&node, "copy", 0, 0).await, numbered(0..30));
    });
}

#[test]
fn a_bad_object_stops_the_restore_or_becomes_a_gap() {
    for (policy, is_missing) in [("delete", true), ("delete", false), ("compact", true), ("compact", false)] {
        on_site(1, async |site| {
            let node = site.node(1);
            back_up_three_objects(&site, policy).await;
            delete(&node, "t").await;
            // A batch begins with its first offset.
            let mut objects = paths(&site, ".batches").into_iter();
            let last =
                objects.find(|path| site.bucket.object(path).expect("it is listed")[7] == 20).expect("an object");
            if is_missing {
                site.bucket.remove(&last);
            } else {
                site.bucket.damage(&last, 100);
            }
            assert_fails(try_restore(&node, wanted("t", "t")).await, last.rsplit('/').next().expect("a name"));
            assert!(!node.image().topics.contains_key(&name("t")));
            eventually("nothing is left on the disk", async || unfinished_files(&site, 1).is_empty()).await;

            let rest = try_restore(&node, RestoreTopic { skips_damaged: true, ..wanted("t", "t") }).await;
            assert_warns(&rest.expect("it is restored"), &["partition 0 lacks 10 of the offsets from 20 to 29"]);
            fill(&node, "t", 0, 30..31).await;
            assert_eq!(all(&node, "t", 0, 0).await, [numbered(0..20), numbered(30..31)].concat());
            let gaps = fetch(&node, "t", 0, StartPosition::Offset(Offset(20))).await.expect("a read").gaps;
            assert_eq!(gaps.iter().map(|gap| (gap.from.0, gap.to.0)).collect::<Vec<_>>(), [(20, 30)]);
            assert_eq!(site.back_up().await.bad, []);
        });
    }
}

#[test]
fn a_sweep_during_the_copy_deletes_none_of_it_unless_the_backup_expires() {
    sweep_regularly();
    for (call, expires) in [(Call::Put, false), (Call::Put, true), (Call::Get, true)] {
        on_site(1, async |site| {
            let node = site.node(1);
            back_up_three_objects(&site, "delete").await;
            delete(&node, "t").await;
            let pause = site.bucket.pause_before(call, if call == Call::Put { ".manifest" } else { ".batches" });
            let sweep = async {
                pause.reached().await;
                if expires {
                    site.back_up().await;
                }
                pass_sweep().await;
                assert_eq!(paths(&site, ".floor").len(), 1);
                drop(pause);
            };
            let (restored, ()) =
                join(try_restore(&node, RestoreTopic { skips_damaged: true, ..wanted("t", "t") }), sweep).await;
            if expires {
                assert_fails(restored, "has expired");
                pass_sweep().await;
                assert_eq!(paths(&site, "/tier/"), [""; 0]);
            } else {
                assert_warns(&restored.expect("it is restored"), &[]);
                assert_eq!(all(&node, "t", 0, 0).await, numbered(0..30));
            }
        });
    }
}

#[test]
fn after_a_power_cut_at_any_moment_the_topic_is_whole_or_absent_and_can_be_restored_again() {
    for (policy, nodes) in [("delete", 3), ("compact", 1), ("compact", 3)].into_iter().take(quick_or_full(2, 3)) {
        on_site(nodes, async |site| {
            back_up_three_objects(&site, policy).await;
            let mut absent_count = 0;
            // Each round lets the disk take more changes, until the restore ends first.
            for changes in (0..).map(|round| round * quick_or_full(11, 3)) {
                let victim = site.controller().await;
                let topic = format!("copy-{changes}");
                let node = site.node(victim);
                let request = wanted("t", &topic);
                site.disk(victim).fail_after(changes);
                let restored = tokio::time::timeout(10 * SECOND, try_restore(&node, request)).await;
                let has_failed = site.disk(victim).has_failed();
                site.power_cut(victim);
                site.restart(victim).await;
                site.in_sync().await;
                assert_eq!(unfinished_files(&site, victim), [""; 0]);

                let other = site.node(victim % nodes + 1);
                match try_restore(&other, wanted("t", &topic)).await {
                    Err(RestoreTopicError::NameTaken(_)) => {}
                    Ok(_) if !matches!(restored, Ok(Ok(_))) => absent_count += 1,
                    again => panic!("{again:?} after {restored:?}"),
                }
                site.in_sync().await;
                assert_eq!(all(&other, &topic, 0, 0).await, numbered(0..30), "{policy}, {changes} changes");
                delete(&other, &topic).await;
                if !has_failed {
                    break;
                }
            }
            assert!(absent_count > 0);
        });
    }
}

#[test]
fn of_two_requests_for_one_name_one_succeeds_although_calls_of_the_store_fail() {
    for policy in POLICIES {
        on_site(3, async |site| {
            back_up_three_objects(&site, policy).await;
            site.bucket.fail_next(Call::Get, ".batches");
            site.bucket.lose_next(Call::Put, ".batches");
            let nodes = [site.node(2), site.node(3)];
            let both =
                join(try_restore(&nodes[0], wanted("t", "new")), try_restore(&nodes[1], wanted("t", "new"))).await;
            let is_taken = RestoreTopicError::NameTaken(name("new")).to_string();
            assert_matches!(&both, (Ok(_), Err(error)) | (Err(error), Ok(_)) if error.to_string() == is_taken);
            assert_eq!(all(&site.node(1), "new", 0, 0).await, numbered(0..30));
        });
    }
}

#[test]
fn a_restore_needs_its_permissions_and_space_and_is_audited() {
    on_site(1, async |site| {
        let node = site.node(1);
        let admin = Principal::named("admin");
        let backup = back_up_three_objects(&site, "compact").await;
        let other = AccessChange::Grant(Subject::new("other").expect("a name"), Grant::on_cluster(&[Operation::Alter]));
        node.change_access(&operator(), vec![other]).await.expect("the login is on");
        for grant in [
            Grant::on_cluster(&[Operation::Alter]),
            Grant::new(ResourceKind::Topic, Pattern::Literal, "t", &[Operation::Read]),
            Grant::new(ResourceKind::Topic, Pattern::Literal, "t2", &[Operation::Create]),
        ] {
            let denied = node.backup_service.restore_topic(&admin, wanted("t", "t2")).await;
            assert_matches!(denied, Err(RestoreTopicError::Backup(BackupError::Denied(_))));
            let grant = AccessChange::Grant(Subject::new("admin").expect("a name"), grant);
            node.change_access(&operator(), vec![grant]).await.expect("granted");
        }
        node.backup_service.restore_topic(&admin, wanted("t", "t2")).await.expect("it is restored");
        node.run_maintenance().await;
        let audit = node.fetch(&operator(), &name("__audit"), p(0), read_from(StartPosition::Earliest)).await;
        let entries = values(&audit.expect("a read")).into_iter();
        let mut entries = entries.map(|(_, text)| serde_json::from_str::<AuditEntry>(&text).expect("an entry"));
        let entry = entries.find(|entry| entry.action == "restore topic").expect("it is audited");
        assert_eq!((entry.principal.as_deref(), entry.resource), (Some("admin"), format!("t2: t of backup {backup}")));

        let quota = AccessChange::SetStorageQuota("t".to_owned(), Some(1));
        node.change_access(&operator(), vec![quota]).await.expect("it is set");
        assert_fails(try_restore(&node, wanted("t", "t3")).await, "storage quota");
        site.disk(1).set_free_bytes(1_000);
        pass(10 * SECOND).await;
        assert_fails(try_restore(&node, wanted("t", "other")).await, "is almost full");
    });
}

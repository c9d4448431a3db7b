//! A table has each committed record once, whatever fails.

use std::assert_matches;

use levada_engine::{Election, Service, TransactionOutcome};
use levada_harness::simulate;
use levada_history::Dice;
use levada_metadata::Command;
use levada_model::Offset;
use levada_object_store::{Call, Faults, SimStore};
use levada_soak::is_soak;
use levada_tables::{CatalogError, TableService};

use super::*;

const DOWN: Faults = Faults {
    fail_percent: 0,
    lose_percent: 0,
    latency: Duration::ZERO,
    jitter: Duration::ZERO,
    time_per_kib: Duration::ZERO,
    is_down: true,
    is_full: false,
};

/// iceberg#16282, #17340: an old task commits after its successor.
#[test]
fn of_two_tasks_that_have_read_the_same_records_one_commits() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        caught_up(&node).await;
        let paused = site.bucket.pause_after(Call::Put, ".metadata.json");
        write(&node, 0, [1, 2]).await;
        paused.reached().await;
        let second = TableService::new(node.handle().clone());
        second.follow_image();
        write(&node, 0, [3]).await;
        let first = caught_up(&node).await;
        drop(paused);
        pass(SECOND / 10).await;
        assert_eq!(status(&node).await, first, "the older commit is refused");
        site.bucket.set_faults(Faults { latency: SECOND / 5, jitter: SECOND / 2, ..Faults::default() });
        for n in 4..10 {
            write(&node, 0, [n]).await;
            pass(SECOND).await;
        }
        assert_eq!(numbers(&site, &node).await, (1..10).collect::<Vec<_>>());
        second.stop().await;
    });
}

#[test]
fn a_node_that_is_killed_after_any_step_of_a_commit_adds_each_record_once() {
    on_site(1, async |site| {
        create_table(&site.node(1), 1, &[]).await;
        let steps = [(".parquet", false), (".metadata.json", false), (".metadata.json", true), ("hint", false)];
        for (n, (part, is_after)) in (0..).zip(steps) {
            caught_up(&site.node(1)).await;
            pass(SECOND).await;
            let pause = if is_after { SimStore::pause_after } else { SimStore::pause_before };
            let paused = pause(&site.bucket, Call::Put, part);
            write(&site.node(1), 0, [n]).await;
            paused.reached().await;
            site.power_cut(1);
            site.restart(1).await;
            let node = site.node(1);
            assert_eq!(numbers(&site, &node).await, (0..=n).collect::<Vec<_>>(), "{part}");
            pass(SECOND).await;
            let folder = open(&site, &node).await.1;
            let hint = site.bucket.object(&format!("{folder}/metadata/version-hint.text")).expect("a hint");
            let named = format!("s3://sim/{folder}/metadata/{}.metadata.json", String::from_utf8_lossy(&hint));
            assert_eq!(status(&node).await.metadata_location, Some(named), "{part}");
        }
    });
}

#[test]
fn during_an_outage_retention_waits_for_the_table_and_truncation_counts_as_skipped() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 2, &[("retention.ms", json!(1_000)), ("segment.ms", json!(1_000))]).await;
        caught_up(&node).await;
        site.bucket.set_faults(DOWN);
        write(&node, 0, 0..3).await;
        write(&node, 1, 3..6).await;
        fails_with(&node, "s3://sim").await;
        assert_matches!(node.tables.load_table(&me(), &name("t")).await, Err(CatalogError::Store(_)));
        site.jump_clock(1, 60_000);
        node.run_maintenance().await;
        node.truncate_topic(&me(), &name("t"), vec![(p(1), Offset(2))]).await.expect("it exists");
        pass(20 * SECOND).await;
        site.bucket.set_faults(Faults::default());
        assert_eq!(numbers(&site, &node).await, [0, 1, 2, 5]);
        assert_eq!(status(&node).await.skipped, 2);
        eventually("retention continues", async || {
            node.run_maintenance().await;
            node.describe_topic(&me(), &name("t")).expect("it exists").partitions[0].log_start_offset == Offset(3)
        })
        .await;
    });
}

#[test]
fn a_tombstone_stays_until_the_table_has_it() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1))]).await;
        produce(&node, "t", vec![record("gone", r#"{"n":1}"#)]).await;
        caught_up(&node).await;
        site.bucket.set_faults(DOWN);
        let mut tombstone = record("gone", "");
        tombstone.record.value = None;
        produce(&node, "t", vec![tombstone]).await;
        for _ in 0..3 {
            node.compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
            pass(SECOND).await;
        }
        // The first failed commit has read it, and is given up.
        fails_with(&node, "s3://sim").await;
        site.bucket.set_faults(Faults::default());
        caught_up(&node).await;
        let rows = whole_rows(&site, &node).await;
        assert_eq!(rows.iter().map(|row| row["n"].as_u64()).collect::<Vec<_>>(), [Some(1), None]);
        node.compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
        assert_eq!(all(&node, "t", 0, 0).await, []);
    });
}

#[test]
fn files_in_a_directory_that_is_not_mounted_are_never_committed() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        caught_up(&node).await;
        let paused = site.bucket.pause_before(Call::Put, ".parquet");
        write(&node, 0, [0]).await;
        paused.reached().await;
        let mounted = site.unmount();
        drop(paused);
        // Before a second try of the check.
        pass(SECOND / 2).await;
        site.mount(&mounted).await;
        assert_eq!(numbers(&site, &node).await, [0]);

        pass(SECOND).await;
        site.unmount();
        write(&node, 0, [1]).await;
        fails_with(&node, "that a directory is mounted").await;
        assert_eq!(site.bucket.paths(), [""; 0]);
    });
}

#[test]
fn damaged_files_are_named_and_only_metadata_stop_the_table() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        for n in 0..10 {
            write(&node, 0, [n]).await;
            caught_up(&node).await;
        }
        let (table, folder) = open(&site, &node).await;
        let small = format!("{folder}/{}", table.data_files()[0]);
        site.bucket.damage(&small, 10);
        write(&node, 0, [10]).await;
        fails_with(&node, "cannot be merged").await;
        site.bucket.damage(&small, 10);
        write(&node, 0, [11]).await;
        let url = caught_up(&node).await.metadata_location.expect("a commit");
        let metadata = url.strip_prefix("s3://sim/").expect("the bucket");

        site.bucket.damage(metadata, 100);
        assert_matches!(node.tables.load_table(&me(), &name("t")).await, Err(CatalogError::Store(error)) if error.is_damage());
        site.kill(1);
        site.restart(1).await;
        let node = site.node(1);
        write(&node, 0, [12]).await;
        fails_with(&node, ".metadata.json").await;
        site.bucket.damage(metadata, 100);
        assert_eq!(numbers(&site, &node).await, (0..13).collect::<Vec<_>>());
    });
}

#[test]
fn a_partition_without_a_leader_stops_no_other_and_after_an_unclean_election_its_position_goes_back() {
    on_site(3, async |site| {
        let controller = site.controller().await;
        let node = site.node(controller);
        create_table(&node, 2, &[("replication.factor", json!(1))]).await;
        let writer = site.leader("t", 0).await;
        let lost = site.leader("t", 1).await;
        assert!(writer != lost && controller != lost);
        write(&node, 1, [1, 2]).await;
        caught_up(&node).await;
        site.kill(lost);
        write(&node, 0, [0]).await;
        eventually("partition 0 advances", async || status(&node).await.rows == 3).await;
        fails_with(&site.node(site.other_than(&[writer])), "partition 1 cannot be read").await;
        node.reassign_partition(&me(), &name("t"), p(1), Some(&[site.id(controller)])).await.expect("it exists");
        node.elect_leaders(&me(), Election::Unclean, Some((&name("t"), Some(p(1))))).await.expect("a quorum");
        write(&node, 1, [3, 4, 5]).await;
        assert_eq!(rows(&site, &node).await, [(0, 0, 0), (1, 0, 1), (1, 0, 3), (1, 1, 2), (1, 1, 4), (1, 2, 5)]);
        let rows = whole_rows(&site, &node).await;
        let [old, new] = [1, 3].map(|n| rows.iter().find(|row| row["n"] == n).expect("a row")["record_epoch"].as_u64());
        assert!(old < new, "{rows:?}");
    });
}

#[test]
fn after_a_restore_a_table_continues_with_the_records_that_get_the_offsets_of_lost_ones() {
    for is_tiered in [false, true] {
        on_site(1, async |site| {
            let node = site.node(1);
            create_table(&node, 1, &[("remote.storage.enable", json!(is_tiered))]).await;
            write(&node, 0, [0, 1]).await;
            caught_up(&node).await;
            // The table passes the saved ranges of the backup before the backup takes its image.
            let paused = site.bucket.pause_before(Call::Put, if is_tiered { ".batches" } else { "never" });
            let backup = futures_util::future::join(site.back_up(), async {
                if is_tiered {
                    paused.reached().await;
                    write(&node, 0, [2]).await;
                    caught_up(&node).await;
                }
                drop(paused);
            });
            backup.await;
            site.kill(1);
            let (site, _) = site.restore().await;
            let node = site.node(1);
            write(&node, 0, [3, 4]).await;
            let expected = [(0, 0, 0), (0, 1, 1), (0, 2, 2), (0, 2, 3), (0, 3, 4)];
            assert_eq!(
                rows(&site, &node).await,
                expected.into_iter().filter(|row| is_tiered || row.2 != 2).collect::<Vec<_>>()
            );
        });
    }
}

#[test]
fn a_cluster_whose_store_was_taken_over_writes_nothing() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        caught_up(&node).await;
        site.back_up().await;
        site.restore().await.0.kill(1);
        node.backup_service.back_up(&me(), None).await.expect_err("the store is taken over");
        let objects = site.bucket.paths();
        write(&node, 0, [1]).await;
        fails_with(&node, "another cluster").await;
        pass(3 * SECOND).await;
        assert_eq!(site.bucket.paths(), objects);
    });
}

#[test]
fn a_table_equals_its_topic_after_failovers_while_half_of_the_calls_of_the_store_fail() {
    for seed in seeds() {
        let [found, expected] = simulate(seed, run_with_faults(seed, false));
        assert_eq!(found, expected, "seed {seed}");
    }
}

#[test]
fn such_a_run_finds_positions_that_do_not_change_with_the_metadata() {
    let [mut found, expected] = simulate(0, run_with_faults(0, true));
    assert!(found.len() > expected.len());
    found.dedup();
    assert_eq!(found, expected);
}

/// Takes the positions of the last commit back, as if they had a command of their own that was lost.
async fn lose_positions(node: &Node) {
    let topic = node.topic_id("t");
    let row = node.image().table(topic).expect("it has a table").clone();
    let Some(mut commit) = row.commit.clone() else { return };
    commit.positions.iter_mut().for_each(|position| position.next = Offset(0));
    node.handle().propose(&me(), Command::CommitTable { topic, version: row.version, commit }).await.expect("a quorum");
}

/// Returns the rows of the table, and the committed records of the topic.
async fn run_with_faults(seed: u64, loses_positions: bool) -> [Vec<Row>; 2] {
    let site = Site::start(3).await;
    let mut dice = Dice::new(seed);
    create_table(&site.node(1), 3, &[]).await;
    site.bucket.set_faults(Faults { fail_percent: 30, lose_percent: 30, jitter: SECOND / 2, ..Faults::default() });
    for step in 0..if is_soak() { 6 } else { 2 } {
        let writer = site.leader("t", 0).await;
        let first = 10 * step;
        let node = site.node(writer);
        let partition = dice.below(3) as u32;
        let transaction = begin_with(&node, "t", "writer", numbered(partition, first..first + 3)).await;
        write(&node, dice.below(3) as u32, first + 3..first + 6).await;
        let outcome = [TransactionOutcome::Commit, TransactionOutcome::Abort][dice.below(2)];
        node.end_transaction(&me(), transaction, outcome).await.expect("it ends");
        drop(node);
        pass(Duration::from_millis(dice.below(8_000) as u64)).await;
        if dice.below(2) == 0 {
            site.power_cut(writer);
            pass(8 * SECOND).await;
            site.restart(writer).await;
        } else {
            site.pause(writer);
            pass(8 * SECOND).await;
            site.resume(writer);
        }
        site.in_sync().await;
        if loses_positions {
            break;
        }
    }
    site.bucket.set_faults(Faults::default());
    if loses_positions {
        caught_up(&site.node(1)).await;
        lose_positions(&site.node(1)).await;
    }
    let node = site.node(1);
    let mut expected = Vec::new();
    for partition in 0..3 {
        for (offset, value) in all(&node, "t", partition, 0).await {
            let n = serde_json::from_str::<Value>(&value).expect("JSON")["n"].as_u64().expect("a number");
            expected.push((u64::from(partition), offset, n));
        }
    }
    assert_eq!(caught_up(&node).await.skipped, 0, "seed {seed}");
    [rows(&site, &node).await, expected]
}

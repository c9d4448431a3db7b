//! A table without failures: when it commits, and how it follows its topic.

use std::assert_matches;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_engine::TransactionOutcome;
use levada_model::limits::TABLES_MEMORY_BYTES;
use levada_model::{Offset, Operation, Principal, ResourceKind, Timestamp};
use levada_object_store::Call;
use levada_tables::CatalogError;

use super::*;

const NO_COMMIT_MS: u64 = 3_600_000;

#[test]
fn a_table_has_committed_records_only_and_keeps_those_that_do_not_fit() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 2, &[]).await;
        assert_eq!(rows(&site, &node).await, []);
        for (n, outcome) in [(1, TransactionOutcome::Abort), (2, TransactionOutcome::Commit)] {
            let transaction = begin_with(&node, "t", "writer", numbered(0, [n])).await;
            write(&node, 0, [10 * n]).await;
            pass(3 * SECOND).await;
            assert_eq!(caught_up(&node).await.rows, n - 1);
            node.end_transaction(&me(), transaction, outcome).await.expect("it ends");
            caught_up(&node).await;
        }
        write(&node, 1, [3]).await;
        assert_eq!(rows(&site, &node).await, [(0, 1, 10), (0, 3, 2), (0, 4, 20), (1, 0, 3)]);

        produce(&node, "t", vec![to(1, "{")]).await;
        let status = caught_up(&node).await;
        assert_eq!((status.rows, status.bad_rows, status.skipped), (5, 1, 0));
        assert!(whole_rows(&site, &node).await.iter().any(|row| row["record_value"] == "{"));
        assert_eq!(node.tables.local_tables(), [(name("t"), status)]);
    });
}

#[test]
fn records_wait_in_the_log_until_a_commit_is_due_and_an_idle_table_calls_no_store() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[("iceberg.commit.ms", json!(30_000))]).await;
        write(&node, 0, [1]).await;
        caught_up(&node).await;
        write(&node, 0, [2, 3]).await;
        pass(25 * SECOND).await;
        assert_eq!((status(&node).await.lag, node.tables.table_memory_bytes()), (2, 0));
        pass(7 * SECOND).await;
        assert_eq!(status(&node).await.rows, 3);
        let calls = [Call::Put, Call::Get].map(|call| site.bucket.calls(call));
        pass(65 * SECOND).await;
        assert_eq!([Call::Put, Call::Get].map(|call| site.bucket.calls(call)), calls);
    });
}

#[test]
fn a_backlog_that_may_fill_a_file_does_not_wait() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[("iceberg.commit.ms", json!(NO_COMMIT_MS))]).await;
        produce(&node, "t", vec![to(0, &noise(0, 200_000))]).await;
        caught_up(&node).await;
        write(&node, 0, 0..100).await;
        pass(3 * SECOND).await;
        assert_eq!(status(&node).await.rows, 1);
        write(&node, 0, 0..700).await;
        pass(3 * SECOND).await;
        assert_eq!(status(&node).await.rows, 801);
    });
}

/// Text that compression makes little smaller.
fn noise(seed: u64, bytes: usize) -> String {
    let mut dice = levada_history::Dice::new(seed);
    (0..bytes).map(|_| char::from(b'#' + dice.below(90) as u8)).collect()
}

#[test]
fn tables_wait_for_memory_and_one_that_gets_no_more_commits_early() {
    on_site(1, async |site| {
        let node = site.node(1);
        let config = [("iceberg.enable", json!(true)), ("remote.storage.enable", json!(false))];
        create_table(&node, 2, &[]).await;
        // A commit keeps its memory, a little over 4 MiB, while it waits for the store.
        let mut paused = Vec::new();
        for number in 0..63 {
            if number == 62 {
                let padding = noise(0, 100_000);
                let large = (0..60).map(|n| to(0, &json!({ "n": n, "more": padding }).to_string()));
                offsets(&produce(&node, "t", large.chain(numbered(1, [60])).collect()).await);
                assert_eq!(numbers(&site, &node).await, (0..=60).collect::<Vec<_>>());
                assert!(open(&site, &node).await.0.data_files().len() > 1);
            }
            create(&node, &format!("u{number}"), 1, &config).await;
            paused.push(site.bucket.pause_before(Call::Put, ".parquet"));
            produce(&node, &format!("u{number}"), vec![to(0, "1")]).await;
            paused[number].reached().await;
        }
        write(&node, 1, [61]).await;
        pass(5 * SECOND).await;
        assert_eq!((status(&node).await.lag, node.tables.table_memory_bytes()), (1, TABLES_MEMORY_BYTES as u64));
        paused.pop();
        assert_eq!(caught_up(&node).await.rows, 62);
    });
}

#[test]
fn a_table_follows_its_schema_and_partitions_and_begins_again_when_it_is_turned_off_and_on() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        write(&node, 0, [1, 2]).await;
        caught_up(&node).await;
        let schema = json!({ "properties": { "n": { "type": "integer" }, "added": { "type": "string" } } });
        alter(&node, Some(2), &[("iceberg.schema", schema)]).await;
        pass(2 * SECOND).await;
        let metadata = node.tables.load_table(&me(), &name("t")).await.expect("it has a table").metadata;
        assert!(String::from_utf8_lossy(&metadata).contains("\"added\""), "without a new record");
        write(&node, 1, [3]).await;
        assert_eq!(numbers(&site, &node).await, [1, 2, 3]);

        alter(&node, None, &[("iceberg.enable", json!(false))]).await;
        assert_matches!(node.tables.load_table(&me(), &name("t")).await, Err(CatalogError::NotFound(_)));
        assert_eq!((node.table_status("t").await, node.tables.table_names(&me())), (None, vec![]));
        node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(1))]).await.expect("it exists");
        alter(&node, None, &[("iceberg.enable", json!(true))]).await;
        assert_eq!(numbers(&site, &node).await, [2, 3]);
        assert_eq!(status(&node).await.skipped, 0);
    });
}

#[test]
fn small_files_are_merged_and_old_ones_expire() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[]).await;
        for n in 0..12 {
            let timestamp = Some(Timestamp(START.0 - if n < 10 { 100_000 } else { 0 }));
            produce(&node, "t", vec![ProduceRecord { timestamp, ..numbered(0, [n]).remove(0) }]).await;
            caught_up(&node).await;
        }
        assert_eq!(numbers(&site, &node).await, (0..12).collect::<Vec<_>>());
        assert_eq!(open(&site, &node).await.0.data_files().len(), 3);
        alter(&node, None, &[("iceberg.retention.ms", json!(90_000))]).await;
        pass(3 * SECOND).await;
        assert_eq!(numbers(&site, &node).await, [10, 11]);
    });
}

#[test]
fn a_table_begins_with_cold_records() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[("local.retention.ms", json!(1)), ("segment.bytes", json!(1_024))]).await;
        for first in [0, 100, 200] {
            write(&node, 0, first..first + 100).await;
        }
        site.back_up().await;
        site.jump_clock(1, 60_000);
        eventually("records have left the disk", async || {
            node.run_maintenance().await;
            let topic = node.describe_topic(&me(), &name("t")).expect("it exists");
            topic.partitions[0].tier.as_ref().is_some_and(|tier| tier.local_start_offset > 0)
        })
        .await;
        let schema = json!({ "properties": { "n": { "type": "integer" } } });
        alter(&node, None, &[("iceberg.enable", json!(true)), ("iceberg.schema", schema)]).await;
        assert_eq!(numbers(&site, &node).await, (0..300).collect::<Vec<_>>());
    });
}

#[test]
fn the_principal_that_turns_a_table_on_owns_its_work_also_after_a_restore() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_table(&node, 1, &[("iceberg.enable", json!(false))]).await;
        let grant = Grant::new(ResourceKind::Topic, Pattern::Literal, "t", &[Operation::Alter]);
        let grant = AccessChange::Grant(Subject::new("a").expect("a name"), grant);
        node.change_access(&Principal::operator(), vec![grant]).await.expect("the login is on");
        for (who, setting, value) in
            [("a", "iceberg.enable", json!(true)), ("operator", "iceberg.commit.ms", json!(2_000))]
        {
            let change = AlterTopic { config: [(setting.to_owned(), Some(value))].into(), ..AlterTopic::default() };
            node.alter_topic(&Principal::named(who), &name("t"), change).await.expect("the change is valid");
        }
        site.back_up().await;
        let before = node.handle().image();
        site.lose_disk(1);
        let (new, _) = site.restore().await;
        for image in [before, new.node(1).handle().image()] {
            let topic = image.topics.get(&name("t")).expect("it exists");
            assert_eq!(image.table_owner(topic.id), Some(&Principal::named("a")));
        }
    });
}

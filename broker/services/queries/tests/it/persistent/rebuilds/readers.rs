//! What a rebuild does to each kind of reader. Not here: Iceberg tables, and the processors of a project (tests of
//! `levada apply`).

use std::assert_matches;

use levada_engine::{AlterTopic, Isolation, KafkaFetch, KafkaFetchPartition, KafkaReadError, PartitionAddress};
use levada_harness::queues::Worker;
use levada_processors::to_spec;

use super::*;

async fn put_processor(node: &Node, processor: &str, document: Value) {
    let spec = to_spec(&serde_json::from_str(&document.to_string()).expect("a document"), document.to_string());
    node.processors.put_processor(&me(), &called(processor), spec.expect("it is valid")).await.expect("it is put");
}

/// The number of records that a Kafka consumer gets from this offset of `paid` on.
async fn kafka_records(node: &Node, from: Offset) -> Result<u32, KafkaReadError> {
    let address = PartitionAddress { topic: name("paid"), partition: p(0), leader_epoch: None };
    let request = KafkaFetch {
        partitions: vec![KafkaFetchPartition { address, from, max_bytes: 1 << 20 }],
        min_bytes: 1,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        may_map: false,
    };
    let fetched = node.kafka_fetch(&me(), request).await.0.remove(0)?;
    let headers = fetched.batches.iter().map(|batch| batch.header());
    Ok(headers.filter(|header| !header.is_control()).map(|header| header.record_count).sum())
}

#[test]
fn a_kafka_consumer_that_is_behind_continues_at_the_new_start_but_not_after_a_truncation() {
    on_one_node(async |node| {
        start_shop(&node).await;
        node.sql(&format!("{PAID} WHERE status = 'paid'; REBUILD paid ACCEPT REPEATS")).await;
        assert_eq!(kafka_records(&node, Offset(4)).await.expect("it gets the new records"), 3);

        let image = node.processors.engine().image();
        let start = image.first_offset(image.topics[&name("paid")].id, p(0));
        node.truncate_topic(&me(), &name("paid"), vec![(p(0), start.advance(1))]).await.expect("it is truncated");
        let refused = kafka_records(&node, Offset(4)).await;
        assert_matches!(refused, Err(KafkaReadError::Fetch(FetchError::BelowStart { .. })));
    });
}

#[test]
fn the_plan_counts_the_jobs_of_a_queue_and_names_keep_state() {
    on_one_node(async |node| {
        start_shop(&node).await;
        Worker::create(&node, "mail", "paid", &[]).await;
        let request = ApplySql { dry_run: true, ..apply_request(&format!("{PAID} WHERE total > 1")) };
        let change = node.queries.apply(&me(), request).await.expect("a plan").changes.remove(0);
        assert_says(change.repeats.concat(), "a new job for queue mail, with a new id; paid has 5 records now");
        assert_says(change.notes.concat(), "with --keep-state, no queue or webhook gets a record again");
    });
}

#[test]
fn a_new_column_of_a_table_or_a_view_needs_consent_to_the_jobs_of_its_queue() {
    on_one_node(async |node| {
        node.sql(ORDERS).await;
        for (kind, table) in [("TABLE", "stored"), ("MATERIALIZED VIEW", "viewed")] {
            let sql = format!("CREATE {kind} {table} AS SELECT shop, SUM(total) AS total FROM orders GROUP BY shop");
            node.sql(&sql).await;
            results(&node, table).await;
            Worker::create(&node, &format!("mail-{table}"), table, &[]).await;
            let request =
                ApplySql { accept_repeats: false, ..apply_request(&sql.replace(" FROM", ", COUNT(*) AS n FROM")) };
            let refusal = node.queries.apply(&me(), request).await.expect_err("it needs consent");
            assert_says(
                refusal.error,
                &format!("{table} gets all its rows again, and each record is a new job for queue mail-"),
            );
        }
    });
}

#[test]
fn the_sink_of_a_processor_is_marked_until_its_own_rebuild() {
    on_one_node(async |node| {
        node.sql(&format!("{ORDERS}; {PAID}; CREATE STREAM copies (shop STRING, total INT)")).await;
        put_processor(&node, "copy", json!({"sources": [{"topic": "paid"}], "sink": {"topic": "copies"}})).await;
        node.sql(&SUMS.replace("paid", "copies")).await;
        results(&node, "sums").await;
        assert_says(node.error("REBUILD paid").await, "processor copy is not computed again");
        node.sql("REBUILD paid ACCEPT REPEATS").await;
        let (totals, warning) = sums(&node).await;
        assert_eq!(totals, json!([20, 60, 14]));
        assert_says(warning, "sums is made from copies, which has doubled rows");

        node.sql("REBUILD copies ACCEPT REPEATS; INSERT INTO orders VALUES ('a', 100, 'paid')").await;
        assert_eq!(sums(&node).await, (json!([110, 30, 7]), String::new()));
        node.sql("REBUILD copy ACCEPT REPEATS").await;
        assert_eq!(sums(&node).await, (json!([110, 30, 7]), String::new()));
    });
}

#[test]
fn a_row_comes_after_the_tombstone_in_its_earlier_partition() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let more = AlterTopic { partitions: Some(5), may_move_keys: true, ..AlterTopic::default() };
        node.alter_topic(&me(), &name("sums"), more).await.expect("it has more partitions");
        node.sql("INSERT INTO orders VALUES ('a', 1, 'paid'), ('b', 1, 'paid'), ('c', 1, 'paid')").await;
        let before = results(&node, "sums").await;
        node.sql("REBUILD sums").await;
        let after = stored(&node, "sums").await;
        let moved: Vec<_> = after.iter().filter(|record| record.value.is_none()).map(Written::key_text).collect();
        assert!(!moved.is_empty(), "{after:?}");
        for key in moved {
            let count =
                |records: &[Written]| records.iter().filter(|row| row.key_text() == key && row.value.is_some()).count();
            assert!(count(&after) > count(&before), "the row of {key} is not written again: {after:?}");
        }
        node.sql("CREATE TABLE later AS SELECT shop, total FROM sums").await;
        for table in ["sums", "later"] {
            let lines = node.sql(&format!("SELECT total FROM {table} ORDER BY shop")).await;
            assert_eq!(rows_of(&lines), [11, 31, 8].map(|total| json!({"total": total})), "{lines:?}");
        }
    });
}

#[test]
fn a_later_query_does_not_read_the_rows_that_had_other_columns() {
    on_one_node(async |node| {
        start_shop(&node).await;
        apply(&node, "CREATE TABLE sums AS SELECT total, COUNT(*) AS n FROM paid GROUP BY total").await;
        until_ended(&node).await;
        node.sql(
            "CREATE TABLE copied WITH (ON_ERROR='pause') AS SELECT total, n FROM sums;
             CREATE TABLE largest AS SELECT n, MAX(total) AS total FROM sums GROUP BY n",
        )
        .await;
        for _ in 0..2 {
            for (table, count) in [("sums", 5), ("copied", 5), ("largest", 1)] {
                let lines = node.sql(&format!("SELECT total, n FROM {table}")).await;
                assert_eq!((rows_of(&lines).len(), warnings_of(&lines).concat()), (count, String::new()), "{table}");
            }
            node.sql("REBUILD copied; REBUILD largest").await;
        }
    });
}

//! How operators list and abort transactions.

use std::assert_matches;
use std::collections::BTreeMap;

use levada_engine::TransactionState;
use levada_harness::{START, create, produce, until};
use levada_model::{Timestamp, limits};

use super::*;

#[tokio::test]
async fn an_operator_lists_open_transactions_and_may_abort_them() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let mut open = BTreeMap::new();
    for number in 0..7 {
        let of = format!("p{number}");
        let transaction = begin(&engine, start(&engine, &of).await).await;
        bench.clock.advance(1);
        if number > 0 {
            send(&engine, transaction, "t", &[&of]).await;
        }
        open.insert(of, transaction);
    }
    assert_eq!(engine.stats().transactions_open, 7);
    let mut listed = Vec::new();
    let mut after = None;
    loop {
        let page = engine.transactions(&me(), after.as_ref(), 3).await.expect("a page");
        assert_eq!(page.unread, 0);
        listed.extend(page.transactions);
        after = page.next_after;
        if after.is_none() {
            break;
        }
        assert_eq!(listed.len() % 3, 0, "a page that is not the last is full");
    }
    assert_eq!(
        listed.iter().map(|view| view.transactional_id.to_string()).collect::<Vec<_>>(),
        open.keys().cloned().collect::<Vec<_>>()
    );
    let view = &listed[2];
    assert_eq!((view.transaction, view.state), (open["p2"], TransactionState::Ongoing));
    assert_eq!((view.started_at, view.timeout_ms), (Timestamp(START.0 + 2), TIMEOUT_MS.cast_unsigned()));
    assert_eq!((view.participants.partitions.len(), view.partition_count, view.markers_missing), (1, 1, None));

    for _ in 0..2 {
        end(&engine, open["p2"], ABORT).await.expect("aborted");
    }
    end(&engine, open["p0"], ABORT).await.expect("aborted, though nothing is in it");
    assert_eq!(open_ids(&engine).await, ["p1", "p3", "p4", "p5", "p6"]);
    // Its producer is not fenced, and may continue.
    let refused = end(&engine, open["p2"], COMMIT).await;
    assert_matches!(refused, Err(TransactionError::Ended { outcome: ABORT }));
    let next = abort(&engine, open["p2"]).await;
    commit(&engine, begin(&engine, next).await).await;
    for of in ["p1", "p3", "p4", "p5", "p6"] {
        commit(&engine, open[of]).await;
    }
    assert_eq!(read(&engine, "t").await, ["p1", "p3", "p4", "p5", "p6"]);
    let refused = end(&engine, open["p1"], ABORT).await;
    assert_matches!(refused, Err(TransactionError::Ended { outcome: COMMIT }));
}

#[tokio::test]
async fn a_transaction_with_many_partitions_lists_the_first_ones_and_their_count() {
    const MANY: u32 = 130;
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", MANY, &[]).await;
    let transaction = begin(&engine, start(&engine, "a").await).await;
    let once = Idempotence::Transaction { transaction, sequence: None };
    let records = (0..MANY).map(|partition| to(partition, "x")).collect();
    let request = ProduceRequest { once, ..request(records) };
    engine.produce(&me(), &name("t"), request).await.expect("stored");
    let view = engine.transactions(&me(), None, 10).await.expect("a list").transactions.remove(0);
    let reported = view.participants.partitions.iter().map(|place| place.partition.0);
    assert!(reported.eq(0..u32::try_from(limits::TRANSACTION_PARTITIONS_LISTED_MAX).expect("a few")));
    assert_eq!(view.partition_count, MANY as usize);
    commit(&engine, transaction).await;
}

/// A producer adds offsets of a group to its transaction and dies. A new producer with another transactional id does
/// not abort that transaction, so its time-out must.
#[tokio::test]
async fn a_group_gets_its_last_stable_offset_soon_after_a_producer_died_with_its_offsets() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", (0..9).map(|n| to(0, &n.to_string())).collect()).await;
    let first = begin(&engine, start(&engine, "one").await).await;
    engine.add_transaction_offsets(&me(), first, offsets_of("g", "t", 4)).await.expect("added");
    commit(&engine, first).await;
    let dies = begin(&engine, start(&engine, "dies").await).await;
    engine.add_transaction_offsets(&me(), dies, offsets_of("g", "t", 9)).await.expect("added");
    let other = start(&engine, "other").await;
    assert_ne!(other.id, dies.producer_id);
    assert_eq!(committed(&engine, "g").await, Some(4), "it does not wait");
    pass(&bench, &engine, TIMEOUT_MS).await;
    until("it is over", async || open_ids(&engine).await.is_empty()).await;
    assert_eq!(committed(&engine, "g").await, Some(4));
    // The next producer commits for the group, and the offsets of the dead one never apply.
    let transaction = begin(&engine, other).await;
    engine.add_transaction_offsets(&me(), transaction, offsets_of("g", "t", 6)).await.expect("added");
    commit(&engine, transaction).await;
    assert_eq!(committed(&engine, "g").await, Some(6));
    let late = engine.add_transaction_offsets(&me(), dies, offsets_of("g", "t", 9)).await;
    assert_matches!(late, Err(TransactionError::Ended { outcome: ABORT }));
}

//! With a store that works, no reader notices where its records are.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine::{
    AlterTopic, Engine, EngineStore, FetchError, FetchRequest, Idempotence, Isolation, OffsetQuery, ProduceRecord,
    ProduceRequest, StartPosition, TransactionOutcome, VolumeRequest,
};
use levada_harness::{
    START, all, create, fetch, me, name, offsets, p, produce, read_from, request, simulate, to, values,
};
use levada_history::Dice;
use levada_model::{Offset, Timestamp, TransactionalId};
use levada_object_store::{Faults, SimStore};
use serde_json::json;
use tokio::time::Instant;

use super::{
    LATENCY, Member, address, cool, create_on, end_of, find, kafka_fetch, records, set_latency, settings, topic_reader,
    value, write,
};
use crate::support::{Site, on_site};

/// Later than the clock during the whole test.
const FUTURE: Timestamp = Timestamp(START.0 + 1_800_000);

/// Stores the same batch in `t` and `local`, with random times before the start.
async fn write_twice(engine: &Engine, dice: &mut Dice, once: Idempotence) {
    let times: Vec<_> = (0..=dice.below(3)).map(|_| START.0 - dice.below(100) as i64).collect();
    for topic in ["t", "local"] {
        let records = times.iter().map(|time| ProduceRecord { timestamp: Some(Timestamp(*time)), ..to(0, &value(0)) });
        let request = ProduceRequest { once: once.clone(), ..request(records.collect()) };
        offsets(&engine.produce(&me(), &name(topic), request).await.expect("the request is taken"));
    }
}

/// Transactions among other records. The last one is aborted, and has more than the disk keeps.
async fn write_transactions(engine: &Engine, dice: &mut Dice) {
    let id = TransactionalId::new("id").expect("an id");
    let mut producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("a producer");
    for (batches, outcome) in
        [(4, TransactionOutcome::Abort), (4, TransactionOutcome::Commit), (12, TransactionOutcome::Abort)]
    {
        let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
        for _ in 0..batches {
            write_twice(engine, dice, Idempotence::Transaction { transaction, sequence: None }).await;
            if dice.below(3) == 0 {
                write_twice(engine, dice, Idempotence::default()).await;
            }
        }
        producer = engine.end_transaction(&me(), transaction, outcome).await.expect("it ends");
    }
}

/// The offsets of all records from a start position on.
async fn replay(engine: &Engine, topic: &str, mut from: StartPosition, isolation: Isolation) -> Vec<u64> {
    let mut found = Vec::new();
    loop {
        let request = FetchRequest { isolation, ..read_from(from) };
        let fetched = engine.fetch(&me(), &name(topic), p(0), request).await.expect("a read");
        assert_eq!(fetched.gaps, []);
        found.extend(values(&fetched).into_iter().map(|(offset, _)| offset));
        if fetched.next_offset == fetched.high_watermark {
            return found;
        }
        from = StartPosition::Offset(fetched.next_offset);
    }
}

/// The offsets of the records that a Kafka consumer gets.
async fn kafka_replay(engine: &Engine, topic: &str) -> Vec<u64> {
    let mut found = Vec::new();
    let mut from = 0;
    loop {
        let fetched =
            kafka_fetch(engine, topic, &BTreeMap::from([(0, from)]), 1 << 20).await.remove(0).expect("a read");
        let headers = fetched.batches.iter().map(|batch| batch.header()).filter(|header| !header.is_control());
        found.extend(headers.flat_map(|header| header.base_offset.0..header.next_offset().0));
        let Some(end) = end_of(&fetched) else { return found };
        from = end;
    }
}

#[test]
fn reads_and_lookups_equal_those_of_a_topic_without_a_tier() {
    on_site(1, async |site| {
        let node = site.node(1);
        let mut dice = Dice::new(1);
        create(&node, "t", 1, &[("segment.bytes", json!(1_024)), ("local.retention.bytes", json!(1_500))]).await;
        create(&node, "local", 1, &[("remote.storage.enable", json!(false))]).await;
        write_twice(&node, &mut dice, Idempotence::default()).await;
        for topic in ["t", "local"] {
            produce(&node, topic, vec![ProduceRecord { timestamp: Some(FUTURE), ..to(0, "future") }]).await;
        }
        write_transactions(&node, &mut dice).await;
        let end = find(&node, OffsetQuery::Latest).await.expect("an end").0;
        cool(&site, 0..1, end - 20).await;
        let local_start = find(&node, OffsetQuery::EarliestLocal).await.expect("a start").0;
        assert!(local_start < end - 2, "the last transaction is in objects and in the log");
        set_latency(&site, LATENCY);

        assert_eq!(kafka_replay(&node, "t").await, kafka_replay(&node, "local").await);
        let times = (START.0 - 100..START.0 + 2).step_by(7).map(Timestamp).chain([FUTURE, Timestamp(FUTURE.0 + 1)]);
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let starts =
                (0..end).step_by(5).flat_map(|at| [StartPosition::Offset(Offset(at)), StartPosition::Tail(at)]);
            for from in starts.chain([StartPosition::Earliest]) {
                let expected = replay(&node, "local", from, isolation).await;
                assert_eq!(replay(&node, "t", from, isolation).await, expected, "{from:?} {isolation:?}");
            }
            for query in
                times.clone().map(OffsetQuery::Time).chain([OffsetQuery::LargestTimestamp, OffsetQuery::Earliest])
            {
                let expected = node.find_offset(&me(), &address("local", 0), query, isolation).await.expect("a lookup");
                let found = node.find_offset(&me(), &address("t", 0), query, isolation).await.expect("a lookup");
                assert_eq!(found, expected, "{query:?} {isolation:?}");
            }
        }
        let request = VolumeRequest { from: Some(Timestamp(START.0 - 100)), to: Some(FUTURE), buckets: 50 };
        let expected = node.volume(&me(), &name("local"), request).await.expect("a volume");
        assert_eq!(node.volume(&me(), &name("t"), request).await.expect("a volume"), expected);
    });
}

#[test]
fn a_record_of_the_future_leaves_the_disk_and_is_found() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &settings()).await;
        write(&node, 0, 0..3).await;
        produce(&node, "t", vec![ProduceRecord { timestamp: Some(FUTURE), ..to(0, "future") }]).await;
        write(&node, 0, 4..9).await;
        assert_eq!(find(&node, OffsetQuery::LatestStored).await, None);
        cool(&site, 0..1, 9).await;
        write(&node, 0, 9..11).await;
        for (query, offset) in [
            (OffsetQuery::LargestTimestamp, 3),
            (OffsetQuery::Earliest, 0),
            (OffsetQuery::EarliestLocal, 9),
            (OffsetQuery::LatestStored, 8),
            (OffsetQuery::EarliestNotStored, 9),
            (OffsetQuery::Latest, 11),
        ] {
            assert_eq!(find(&node, query).await, Some((offset, Some(0))), "{query:?}");
        }
    });
}

#[test]
fn readers_that_do_not_wait_get_all_records_of_a_slow_store_whatever_the_cache_keeps() {
    for cache_bytes in [0, 1 << 20] {
        simulate(1, async {
            let bucket = SimStore::new(1);
            let store = EngineStore { root: bucket.root_with_cache(cache_bytes), has_url: true };
            let site = Site::start_with(1, move |_, options| options.store = Some(store.clone())).await;
            create_on(&site, &[&[1], &[1]]).await;
            write(&site.node(1), 0, 0..12).await;
            write(&site.node(1), 1, 0..12).await;
            cool(&site, 0..2, 12).await;
            bucket.set_faults(Faults { latency: LATENCY, ..Faults::default() });
            let node = site.node(1);
            let mut reader = topic_reader(&node).await;
            let mut member = Member::join(&node).await;
            let mut got = [vec![], vec![], vec![], vec![]];
            while got[..2].concat().len() < 24 {
                let parts = reader.next(100, 1 << 20, Duration::ZERO).await.expect("a read");
                assert!(!parts.is_empty());
                parts.iter().for_each(|part| got[part.partition.0 as usize].extend(values(part)));
            }
            while got[2..].concat().len() < 24 {
                let parts = member.fetch(&node, 100).await.expect("a fetch").parts;
                assert!(!parts.is_empty());
                parts.iter().for_each(|part| got[2 + part.fetched.partition.0 as usize].extend(values(&part.fetched)));
            }
            assert_eq!(got, [(); 4].map(|()| records(0..12)));
        });
    }
}

#[test]
fn a_fetch_of_500_cold_partitions_and_a_hot_one_advances_all_within_its_bytes() {
    const COLD: u32 = 500;
    const BYTES_MAX: usize = 10_000;
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", COLD + 1, &settings()).await;
        produce(&node, "t", (0..COLD).map(|partition| to(partition, &value(0))).collect()).await;
        cool(&site, 0..COLD, 1).await;
        write(&node, COLD, 0..1).await;
        set_latency(&site, LATENCY);
        let mut positions = (0..=COLD).map(|partition| (partition, 0)).collect::<BTreeMap<_, _>>();
        let began = Instant::now();
        while !positions.is_empty() {
            let results = kafka_fetch(&node, "t", &positions, BYTES_MAX).await;
            let fetched: Vec<_> = results.into_iter().map(|result| result.expect("a read")).collect();
            let bytes: usize = fetched.iter().flat_map(|part| &part.batches).map(|batch| batch.bytes().len()).sum();
            assert!((1..=BYTES_MAX).contains(&bytes), "{bytes}");
            let mut ends = fetched.iter().map(end_of);
            positions.retain(|_, _| ends.next().flatten().is_none());
            assert!(!positions.contains_key(&COLD), "the hot partition is in the first response");
        }
        // One after the other, manifest, footer and block would take 1,500 times the latency.
        assert!(began.elapsed() < 100 * LATENCY, "{:?}", began.elapsed());
    });
}

#[test]
fn only_offsets_below_the_log_start_are_out_of_range() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_on(&site, &[&[1]]).await;
        write(&node, 0, 0..12).await;
        cool(&site, 0..1, 12).await;
        write(&node, 0, 12..14).await;
        let config = [("remote.storage.enable", false), ("remote.log.delete.on.disable", true)];
        let config = config.map(|(name, value)| (name.to_owned(), Some(json!(value))));
        let config = config.into_iter().chain([("local.retention.ms".to_owned(), None)]).collect();
        let mut turn_off = Some(AlterTopic { config, ..AlterTopic::default() });
        for start in [7, 12] {
            match turn_off.take_if(|_| start == 12) {
                Some(change) => drop(node.alter_topic(&me(), &name("t"), change).await.expect("turned off")),
                None => drop(node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(7))]).await.expect("truncated")),
            }
            let error =
                fetch(&node, "t", 0, StartPosition::Offset(Offset(start - 1))).await.expect_err("it is removed");
            assert_matches!(error, FetchError::BelowStart { log_start_offset, .. } if log_start_offset.0 == start,
                "{error}");
            assert_eq!(all(&node, "t", 0, start).await, records(start..14));
            assert_eq!(find(&node, OffsetQuery::Time(Timestamp(0))).await, Some((start, Some(0))));
        }
    });
}

//! Modules that need long for each record: every job is short, and the results are the same.

use std::time::Duration;

use levada_engine::{FetchRequest, Isolation, StartPosition, TopicStart};
use levada_extension::ModuleWork;
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{engine, of, put};
use levada_harness::{all, create, me, name, p, produce, read_from, record, to, values};
use levada_model::Offset;
use levada_model::limits::MODULE_SLICE_RECORDS_FIRST;
use serde_json::json;

/// A module that reports half a millisecond for each record.
fn slow() -> bytes::Bytes {
    module(&["transform"], json!({"us_a_record": 500}))
}

/// The number of jobs for this work since the last call. Asserts that none had more than this number of records.
fn jobs(host: &HostHandle, work: ModuleWork) -> usize {
    let calls = std::mem::take(&mut *host.0.calls.lock());
    assert!(calls.iter().all(|records| *records <= MODULE_SLICE_RECORDS_FIRST), "{calls:?}");
    std::mem::take(&mut *host.0.jobs.lock()).into_iter().filter(|job| *job == work).count()
}

#[tokio::test]
async fn a_read_through_a_slow_filter_returns_after_one_short_job() {
    let (engine, host) = engine();
    put(&engine, "slow", slow()).await;
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", (0..1_000).map(|i| record("k", &i.to_string())).collect()).await;
    let by = engine.record_filter(&me(), &of("slow"), "{}").await.expect("a filter");
    let mut found = Vec::new();
    let mut next = Offset(0);
    jobs(&host, ModuleWork::Read);
    while next < Offset(1_000) {
        let request =
            FetchRequest { filter: Some(by.clone()), max_records: 10_000, ..read_from(StartPosition::Offset(next)) };
        let fetched = engine.fetch(&me(), &name("t"), p(0), request).await.expect("read");
        assert_eq!(jobs(&host, ModuleWork::Read), 1, "at {next}");
        assert!(fetched.next_offset > next);
        next = fetched.next_offset;
        found.extend(values(&fetched));
    }
    assert_eq!(found, all(&engine, "t", 0, 0).await, "each record once, in order");
}

#[tokio::test]
async fn a_slow_filter_skips_no_partition() {
    let (engine, host) = engine();
    put(&engine, "slow", slow()).await;
    create(&engine, "t", 5, &[]).await;
    for partition in 0..5 {
        produce(&engine, "t", (0..300).map(|i| to(partition, &i.to_string())).collect()).await;
    }
    let by = engine.record_filter(&me(), &of("slow"), "{}").await.expect("a filter");
    let start = TopicStart::From(StartPosition::Earliest);
    let reader = engine.topic_reader(&me(), &name("t"), start, Isolation::ReadCommitted).await.expect("a reader");
    let mut reader = reader.filtered(by);
    let mut found = vec![Vec::new(); 5];
    let mut rounds = 0;
    while found.iter().map(Vec::len).sum::<usize>() < 5 * 300 {
        jobs(&host, ModuleWork::Read);
        for fetched in reader.next(10_000, 1 << 20, Duration::ZERO).await.expect("read") {
            found[fetched.partition.0 as usize].extend(values(&fetched));
        }
        assert_eq!(jobs(&host, ModuleWork::Read), 1);
        rounds += 1;
        if rounds == 5 {
            assert!(found.iter().all(|found| !found.is_empty()), "each has had its turn");
        }
    }
    for (partition, found) in (0..).zip(found) {
        assert_eq!(found, all(&engine, "t", partition, 0).await, "partition {partition}");
    }
}

#[tokio::test]
async fn a_slow_validator_checks_a_large_request_in_many_short_jobs() {
    let (engine, host) = engine();
    put(&engine, "slow", slow()).await;
    create(&engine, "t", 1, &[("validator", json!("module:slow"))]).await;
    jobs(&host, ModuleWork::Produce);
    let records: Vec<_> = (0..1_000).map(|i| record("k", &i.to_string())).collect();
    produce(&engine, "t", records).await;
    assert_eq!(jobs(&host, ModuleWork::Produce), 1_000_usize.div_ceil(MODULE_SLICE_RECORDS_FIRST));
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 1_000);
    // The indexes of rejected records refer to the whole request.
    let mut records: Vec<_> = (0..200).map(|i| record("k", &i.to_string())).collect();
    records[150] = record("k", "reject");
    let refused = engine.produce(&me(), &name("t"), levada_harness::request(records)).await;
    match refused {
        Err(levada_engine::ProduceError::Records(faults)) => assert_eq!((faults.len(), faults[0].0), (1, 150)),
        other => panic!("{other:?}"),
    }
}

//! Work that waits for records ends when its permission does, and returns no record after that.

use futures_util::future::{BoxFuture, FutureExt as _};
use levada_engine::{Isolation, KafkaFetch, KafkaFetchPartition, PartitionAddress, TopicStart, TopicsStart};
use levada_harness::modules::of;
use levada_harness::simulate;
use levada_model::Offset;
use tokio::task::JoinHandle;

use super::*;
use crate::groups::quiet;

const ALL: &str = "read topic t, read topic u, read group g, read module m";
const COMMITTED: Isolation = Isolation::ReadCommitted;

/// Starts each kind of read. Each returns its error.
async fn start_reads(engine: &Engine, who: &Principal) -> Vec<(&'static str, JoinHandle<String>)> {
    let member = join(engine, who, quiet(&["t"])).await;
    let filter = engine.record_filter(who, &of("m"), "{}").await.expect("a filter");
    let start = TopicsStart::From(StartPosition::Earliest);
    let mut both =
        engine.topics_reader(who, &[name("u"), name("t")], start, COMMITTED).await.expect("a reader").patient();
    let start = TopicStart::From(StartPosition::Earliest);
    let mut filtered =
        engine.topic_reader(who, &name("t"), start, COMMITTED).await.expect("a reader").filtered(filter.clone());
    let address = PartitionAddress { topic: name("t"), partition: p(0), leader_epoch: None };
    let partitions = vec![KafkaFetchPartition { address, from: Offset(0), max_bytes: 1 << 20 }];
    let kafka =
        KafkaFetch { may_map: false, partitions, min_bytes: 1, max_bytes: 1 << 20, wait: HOUR, isolation: COMMITTED };
    let poll = FetchRequest { wait: HOUR, filter: Some(filter), ..from_start() };
    let [(e1, w1), (e2, w2), (e3, w3)] = [(); 3].map(|()| (engine.clone(), who.clone()));
    let reads: [(_, BoxFuture<'static, _>); 5] = [
        ("poll", async move { error_of(e1.fetch(&w1, &name("t"), p(0), poll).await) }.boxed()),
        ("filtered", async move { error_of(filtered.next(10, 1 << 20, HOUR).await) }.boxed()),
        ("both", async move { error_of(both.next(10, 1 << 20, HOUR).await) }.boxed()),
        ("member", async move { error_of(e2.fetch_group(&w2, &group("g"), &member, group_fetch(HOUR)).await) }.boxed()),
        ("kafka", async move { error_of(e3.kafka_fetch(&w3, kafka).await.0.remove(0)) }.boxed()),
    ];
    let reads = reads.into_iter().map(|(kind, read)| (kind, tokio::spawn(read))).collect();
    pass(MOMENT).await;
    reads
}

fn error_of<T, E: ToString>(result: Result<T, E>) -> String {
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

/// The kinds of reads that end within a second. Each must have this error.
async fn ended(reads: Vec<(&'static str, JoinHandle<String>)>, error: &str) -> String {
    pass(MOMENT).await;
    let mut kinds = Vec::new();
    for (kind, read) in reads.into_iter().filter(|(_, read)| read.is_finished()) {
        let found = read.await.expect("no panic");
        assert!(found.contains(error), "{kind}: {found}");
        kinds.push(kind);
    }
    kinds.join(" ")
}

#[test]
fn exactly_the_reads_that_need_a_lost_permission_end_within_a_second() {
    for (lost, expected) in [
        ("read topic t", "poll filtered both member kafka"),
        ("read topic u", "both"),
        ("read group g", "member"),
        ("read module m", "poll filtered"),
    ] {
        simulate(1, async {
            let (node, _) = open(&["t", "u"]).await;
            let reads = start_reads(&node, &grant(&node, "a", ALL).await).await;
            revoke(&node, "a", lost).await;
            assert_eq!(ended(reads, &format!("a may not {lost}")).await, expected);
        });
    }
}

#[test]
fn all_reads_end_when_the_token_is_revoked_or_expires_or_a_login_becomes_necessary() {
    for error in ["was revoked", "has expired", "requires authentication"] {
        simulate(1, async {
            let (node, bench) = open(&["t", "u"]).await;
            let mut who = Principal::anonymous();
            if error != "requires authentication" {
                grant(&node, "a", ALL).await;
                who = log_in(&node, &token(&node, "a", Some(500)).await.1).expect("a login");
            }
            let reads = start_reads(&node, &who).await;
            match (error, who.read_login(|login| login.credential)) {
                ("was revoked", Some(id)) => node.revoke_token(&who, id).await.expect("it is revoked"),
                // Only the timers of the reads notice this.
                ("has expired", _) => bench.clock.advance(500),
                _ => drop(token(&node, "first", None).await),
            }
            assert_eq!(ended(reads, error).await, "poll filtered both member kafka");
        });
    }
}

#[test]
fn a_reader_skips_no_record_that_it_has_withheld() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let who = grant(&node, "a", "read topic t").await;
        let start = TopicStart::From(StartPosition::Earliest);
        let mut reader = node.topic_reader(&who, &name("t"), start, COMMITTED).await.expect("a reader");
        revoke(&node, "a", "read topic t").await;
        send(&node, &operator(), "t", "later").await.expect("it is stored");
        assert_denied(reader.next(10, 1 << 20, HOUR).await, "a may not read topic t");
        grant(&node, "a", "read topic t").await;
        assert_eq!(values(&reader.next(10, 1 << 20, HOUR).await.expect("a read")[0]), [(0, "later".to_owned())]);
    });
}

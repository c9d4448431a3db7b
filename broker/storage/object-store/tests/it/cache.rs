//! The cache: shared GETs, prefetching and its limits. The clock is paused, so a time counts only the store's round
//! trips.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use levada_model::Offset;
use levada_object_store::{Call, Faults, SimStore, StoreRoot};
use levada_threads::Simulation;
use tokio::time::{Instant, timeout};

use crate::partition::{MIB, NO_BOUND, Partition, replay, tier_of};

const LATENCY: Duration = Duration::from_millis(30);
/// Four batches with such values are a block.
const QUARTER: usize = MIB / 4;

/// A slow store with so many objects of so many blocks, and their manifest.
async fn slow_store(objects: usize, blocks: usize) -> (SimStore, Partition, String) {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    for _ in 0..objects {
        partition.add_object(4 * blocks, QUARTER).await;
    }
    let manifest = partition.publish().await;
    double.set_faults(Faults { latency: LATENCY, ..Faults::default() });
    (double, partition, manifest)
}

#[tokio::test(start_paused = true)]
async fn a_reader_in_order_waits_for_one_round_trip_in_five_blocks_at_most_and_gets_each_once() {
    let _simulation = Simulation::begin(0);
    for (objects, blocks) in [(2, 32), (64, 1)] {
        let (double, partition, manifest) = slow_store(objects, blocks).await;
        let root = double.root_with_cache(24 * MIB);
        let began = Instant::now();
        let mut from = Offset(0);
        while from < partition.end() {
            let chunk = tier_of(&root).load(&manifest, from).await.expect("it works").read(3 * MIB, NO_BOUND);
            assert!(chunk.batches == partition.batches[from.0 as usize..chunk.next_offset.0 as usize]);
            assert!(cached_bytes(&root) <= 24 * MIB);
            from = chunk.next_offset;
        }
        assert!(began.elapsed() <= LATENCY * 64 / 5, "{objects} objects: {:?}", began.elapsed());
        assert_eq!(double.calls(Call::Get) as usize, 1 + objects + 64);
    }
}

#[tokio::test(start_paused = true)]
async fn readers_share_gets_and_a_single_look_up_prefetches_nothing() {
    let _simulation = Simulation::begin(0);
    let (double, partition, manifest) = slow_store(1, 4).await;
    let reads = join_all((0..20).map(|_| partition.tier.load(&manifest, Offset(5)))).await;
    assert!(reads.iter().all(Result::is_ok));
    assert!(partition.tier.load(&manifest, Offset(6)).now_or_never().is_some_and(|read| read.is_ok()));
    idle(LATENCY * 2).await;
    assert_eq!(double.calls(Call::Get), 3);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_only_polls_gets_its_block_or_the_failure() {
    let _simulation = Simulation::begin(0);
    let (double, partition, manifest) = slow_store(1, 1).await;
    double.fail_next(Call::Get, ".batches");
    let mut polls = Vec::new();
    for wait in [LATENCY * 2, LATENCY * 2, LATENCY * 2, Duration::from_secs(1), LATENCY * 2, LATENCY * 2, LATENCY] {
        polls.push(partition.tier.load(&manifest, Offset(1)).now_or_never().map(|read| read.is_ok()));
        idle(wait).await;
    }
    assert_eq!(polls, [None, None, Some(false), Some(false), None, None, Some(true)]);
}

#[tokio::test(start_paused = true)]
async fn prefetching_takes_half_of_the_cache_until_its_readers_have_left() {
    let _simulation = Simulation::begin(0);
    let (double, _, manifest) = slow_store(2, 12).await;
    let tier = tier_of(&double.root_with_cache(9 * MIB));
    let mut gets = Vec::new();
    for (from, wait) in [(0, LATENCY), (48, Duration::from_secs(10)), (48, LATENCY)] {
        let before = double.calls(Call::Get);
        tier.load(&manifest, Offset(from)).await.expect("it works");
        idle(wait).await;
        gets.push(double.calls(Call::Get) - before);
    }
    assert_eq!(gets, [3 + 4, 2, 4]);
}

#[tokio::test(start_paused = true)]
async fn many_readers_finish_with_a_small_cache_and_stay_within_it() {
    let _simulation = Simulation::begin(0);
    let (double, partition, manifest) = slow_store(12, 2).await;
    let root = double.root_with_cache(4 * MIB);
    let tier = tier_of(&root);
    let mut all = join_all(partition.objects.iter().map(|object| replay(&tier, &manifest, object.base, object.end)));
    let reads = loop {
        assert!(cached_bytes(&root) <= 4 * MIB, "{}", cached_bytes(&root));
        if let Ok(reads) = timeout(LATENCY / 3, &mut all).await {
            break reads;
        }
    };
    assert!(reads.into_iter().flat_map(|read| read.expect("it works")).eq(partition.batches));
}

#[tokio::test(start_paused = true)]
async fn a_node_runs_32_gets_and_starts_none_for_a_reader_that_left_long_ago() {
    let _simulation = Simulation::begin(0);
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    for _ in 0..40 {
        partition.add_object(2, 1).await;
    }
    let manifest = partition.publish().await;
    let tier = &partition.tier;
    tier.last_object(&manifest).await.expect("it works");
    double.set_faults(Faults { latency: Duration::from_secs(20), ..Faults::default() });
    for object in &partition.objects {
        assert!(tier.load(&manifest, object.base).now_or_never().is_none());
    }
    let mut waiting = tier.load(&manifest, Offset(79));
    assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err());
    assert_eq!(double.calls(Call::Get), 1 + 32);
    assert!(waiting.await.is_ok());
    assert_eq!(double.calls(Call::Get), 1 + 32 + 2);
    assert!(tier.load(&manifest, Offset(77)).await.is_ok(), "a GET that was given up starts again");
}

fn cached_bytes(root: &StoreRoot) -> usize {
    root.stats().cached_bytes as usize
}

/// Lets the GETs run for a time.
async fn idle(time: Duration) {
    assert!(timeout(time, std::future::pending::<()>()).await.is_err());
}

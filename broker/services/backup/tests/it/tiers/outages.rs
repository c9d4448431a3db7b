//! A store that is down, slow, full, misnamed or damaged stops uploads and local retention, and nothing else.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_api::StoreState;
use levada_engine::{ColdReadError, FetchError};
use levada_harness::{eventually, pass, simulate};
use levada_model::Offset;
use levada_object_store::{Call, Faults, SimStore};
use tokio::time::Instant;

use super::invariants::Invariants;
use super::{assert_records, create_on, maintain, move_to_store, row, starts, truncate, value, write};
use crate::support::*;

#[test]
fn writes_hot_reads_starts_and_elections_continue_and_uploads_catch_up_afterwards() {
    let none = Faults::default();
    on_site(3, async |site| {
        create_on(&site, &[&[2, 3]], &[]).await;
        write(&site, 0..4).await;
        let mut end = 4;
        for (faults, message) in [
            (Faults { is_down: true, ..none }, "the simulated store is down"),
            (Faults { is_full: true, ..none }, "the simulated store is full"),
            (Faults { latency: 100 * SECOND, ..none }, "has not answered within 3 s"),
        ] {
            move_to_store(&site).await;
            site.bucket.set_faults(faults);
            let began = Instant::now();
            let local_start = starts(&site, 2).1;
            write(&site, end..end + 6).await;
            assert!(began.elapsed() < SECOND, "{faults:?}");
            let former = site.leader("t", 0).await;
            site.stop(former).await;
            write(&site, end + 6..end + 9).await;
            site.restart(former).await;
            site.in_sync().await;
            pass(5 * SECOND).await;
            maintain(&site).await;
            assert_eq!((row(&site).end.0, starts(&site, 2).1, starts(&site, 3).1), (end, local_start, local_start));
            end += 9;
            assert_eq!(all(&site.node(1), "t", 0, local_start).await.len() as u64, end - local_start);

            let leader = site.node(site.leader("t", 0).await);
            let described = leader.backup_service.describe_store(&me()).await.expect("a description");
            assert_eq!(described.state, StoreState::Unavailable, "{faults:?}");
            assert!(described.error.as_ref().is_some_and(|error| error.contains(message)), "{described:?}");
            assert!(leader.stats().store_pending_bytes > 0);
            site.bucket.set_faults(none);
            eventually("uploads continue by themselves", async || row(&site).end.0 + 3 >= end).await;
        }
        move_to_store(&site).await;
        assert_records(&site, 0..end).await;
    });
}

#[test]
fn the_calls_during_an_outage_become_rare_and_read_no_log() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        site.back_up().await;
        site.bucket.set_faults(Faults { is_down: true, ..Faults::default() });
        write(&site, 0..4).await;
        pass(120 * SECOND).await;
        let [gets, puts] = [Call::Get, Call::Put].map(|call| site.bucket.calls(call));
        pass(120 * SECOND).await;
        assert!((3..=9).contains(&(site.bucket.calls(Call::Get) - gets)), "{}", site.bucket.calls(Call::Get) - gets);
        assert_eq!(site.bucket.calls(Call::Put), puts);
        site.bucket.set_faults(Faults::default());
        let made = site.node(1).backup_service.back_up(&me(), Some(5 * SECOND)).await.expect("a backup");
        assert_eq!(made.behind, [], "a backup does not wait for the backoff");
    });
}

#[test]
fn a_node_with_a_wrong_url_writes_nothing_there_and_calls_no_record_lost() {
    simulate(1, async {
        let wrong = SimStore::new(1);
        let is_wrong = Arc::new(AtomicBool::new(false));
        let other = wrong.clone();
        let uses_other = is_wrong.clone();
        let site = Site::start_with(1, move |_, options| {
            if uses_other.load(Ordering::Relaxed) {
                options.store.as_mut().expect("a store").root = other.root();
            }
        });
        let site = site.await;
        create_on(&site, &[&[1], &[1]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        site.stop(1).await;
        is_wrong.store(true, Ordering::Relaxed);
        site.restart(1).await;
        write(&site, 4..10).await;
        produce(&site.node(1), "t", (0..4).map(|offset| to(1, &value(offset))).collect()).await;
        pass(20 * SECOND).await;
        maintain(&site).await;
        assert_eq!((wrong.paths(), starts(&site, 1)), (vec![], (0, 3)));
        let error = try_all(&site.node(1), "t", 0, 0).await.expect_err("it is cold");
        assert_matches!(error, FetchError::Store(ColdReadError::Unavailable { .. }), "{error}");
        assert!(error.to_string().contains("check that --store-url is the same on all nodes"), "{error}");
        site.stop(1).await;
        is_wrong.store(false, Ordering::Relaxed);
        site.restart(1).await;
        move_to_store(&site).await;
        assert_records(&site, 0..10).await;
    });
}

#[test]
fn objects_in_a_directory_that_is_not_mounted_are_never_published() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        site.back_up().await;
        let paused = site.bucket.pause_before(Call::Put, ".batches");
        write(&site, 0..4).await;
        paused.reached().await;
        let mounted = site.unmount();
        drop(paused);
        // Before a second try of the check.
        pass(SECOND / 2).await;
        site.mount(&mounted).await;
        move_to_store(&site).await;
        assert_eq!(Invariants::default().check(&site).await, Ok(()));
        assert_records(&site, 0..4).await;
    });
}

#[test]
fn a_damaged_manifest_stops_only_its_partition_until_it_is_repaired_or_its_records_are_truncated() {
    for is_repaired in [true, false] {
        on_site(1, async |site| {
            create_on(&site, &[&[1], &[1]], &[]).await;
            write(&site, 0..4).await;
            move_to_store(&site).await;
            let manifest = paths(&site, &row(&site).manifest.expect("it has objects")).remove(0);
            site.bucket.damage(&manifest, 10);
            // So that no cache has it.
            site.stop(1).await;
            site.restart(1).await;
            write(&site, 4..10).await;
            produce(&site.node(1), "t", vec![to(1, "a")]).await;
            assert_eq!(site.back_up().await.behind, [(name("t"), p(0))]);
            maintain(&site).await;
            assert_eq!((row(&site).end, starts(&site, 1)), (Offset(4), (0, 3)));
            let error = try_all(&site.node(1), "t", 0, 0).await.expect_err("it is cold");
            assert_matches!(error, FetchError::Store(ColdReadError::Damaged { .. }), "{error}");
            assert!(error.to_string().contains(&manifest), "{error}");
            if is_repaired {
                site.bucket.damage(&manifest, 10);
                // The cache keeps a failure for a moment.
                pass(2 * SECOND).await;
            } else {
                truncate(&site, 4).await;
            }
            move_to_store(&site).await;
            assert_records(&site, if is_repaired { 0..10 } else { 4..10 }).await;
        });
    }
}

#[test]
fn a_backlog_is_uploaded_over_a_link_on_which_an_object_needs_longer_than_a_put_gets() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        site.back_up().await;
        site.bucket.set_faults(Faults { time_per_kib: 8 * 60 * SECOND, ..Faults::default() });
        write(&site, 0..4).await;
        pass(6 * 60 * SECOND).await;
        let described = site.node(1).backup_service.describe_store(&me()).await.expect("a description");
        assert!(described.error.is_some_and(|error| error.contains("were not stored within 5 minutes")));
        pass(8 * 60 * SECOND).await;
        assert_eq!(row(&site).end, Offset(3));
    });
}

//! The faults of the double, and what the client makes of them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use levada_object_store::{Call, Faults, SimStore};
use tokio::time::Instant;

use crate::partition::STORE;
use crate::suite::cause_of;

#[tokio::test]
async fn a_planned_fault_meets_the_next_such_call_once() {
    let double = SimStore::new(0);
    let store = double.root().store(STORE);
    double.fail_next(Call::Put, "failed");
    double.lose_next(Call::Put, "lost");
    for (key, is_ok) in [("other", true), ("failed", false), ("lost", false)] {
        assert_eq!(store.put(key, Bytes::new()).await.is_ok(), is_ok);
    }
    assert_eq!(double.paths(), ["lost", "other"].map(|key| format!("{STORE}/{key}")));
    assert_eq!(store.put("failed", Bytes::new()).await, Ok(()));

    for (pause, objects) in [(double.pause_before(Call::Put, "a.x"), 3), (double.pause_after(Call::Put, "b.x"), 5)] {
        let put = store.put(if objects == 3 { "a.x" } else { "b.x" }, Bytes::new());
        let (result, found) = join(put, async {
            pause.reached().await;
            let found = double.paths().len();
            drop(pause);
            found
        })
        .await;
        assert_eq!((result, found), (Ok(()), objects));
    }
}

#[tokio::test]
async fn a_full_store_stays_unavailable_although_it_answers_reads() {
    let double = SimStore::new(0);
    let store = double.root().store(STORE);
    store.create().await.expect("it works");
    double.set_faults(Faults { is_full: true, ..Faults::default() });
    assert!(cause_of(store.put("one", Bytes::new()).await).contains("full"));
    assert!(store.check().await.is_ok() && store.root().failure().is_some());
    double.set_faults(Faults::default());
    assert_eq!((store.put("one", Bytes::new()).await, store.root().failure()), (Ok(()), None));
}

#[tokio::test(start_paused = true)]
async fn random_faults_follow_from_the_seed() {
    let first = run_with_faults(1).await;
    assert_eq!(first, run_with_faults(1).await);
    assert_ne!(first, run_with_faults(2).await);
    let (successes, objects, time) = first;
    assert!((70..130).contains(&successes) && (170..230).contains(&objects), "{first:?}");
    assert!(time > 400 * Duration::from_millis(30), "{time:?}");
}

async fn run_with_faults(seed: u64) -> (usize, usize, Duration) {
    let double = SimStore::new(seed);
    let began = Instant::now();
    let latency = Duration::from_millis(30);
    let jitter = Duration::from_millis(20);
    double.set_faults(Faults { fail_percent: 50, lose_percent: 50, latency, jitter, ..Faults::default() });
    let store = double.root().store(STORE);
    let mut successes = 0;
    for number in 0..400 {
        successes += usize::from(store.put(&number.to_string(), Bytes::new()).await.is_ok());
    }
    (successes, double.paths().len(), began.elapsed())
}

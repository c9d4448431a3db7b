//! A queue whose records only the store has.

use levada_harness::queues::{Job, Worker, receiving};
use levada_harness::{all, eventually, pass};
use levada_object_store::Faults;

use super::{SECOND, cool, create_on, records, write};
use crate::support::on_site;

fn offsets_and_counts(jobs: &[Job]) -> Vec<(u64, u32)> {
    jobs.iter().map(|job| (job.offset, job.delivery_count)).collect()
}

#[test]
fn a_failing_store_costs_a_queue_no_record_no_delivery_and_no_dead_letter() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_on(&site, &[&[1], &[1]]).await;
        write(&node, 0, 0..3).await;
        // The first queue has its outline when the store fails, and the second has none.
        let begun = Worker::create(&node, "begun", "t", &[]).await;
        let new = Worker::create(&node, "new", "t", &[]).await;
        let first = begun.receive(1).await;
        cool(&site, 0..1, 3).await;
        site.bucket.set_faults(Faults { is_down: true, ..Faults::default() });
        begun.reject(&first).await;
        write(&node, 1, 0..1).await;
        for worker in [&begun, &new] {
            let hot = worker.wait_for(10, SECOND).await;
            assert_eq!(hot.iter().map(|job| job.partition).collect::<Vec<_>>(), [1]);
            worker.accept(&hot).await;
            for _ in 0..3 {
                let error = worker.try_receive(receiving(10, SECOND)).await.expect_err("the store is down");
                assert!(error.to_string().contains("partition 0"), "{error}");
            }
            assert_eq!(worker.describe().await.lag, 3);
        }

        site.bucket.set_faults(Faults::default());
        pass(10 * SECOND).await;
        assert_eq!(offsets_and_counts(&begun.wait_for(10, SECOND).await), [(1, 1), (2, 1)]);
        assert_eq!(offsets_and_counts(&new.wait_for(10, SECOND).await), [(0, 1), (1, 1), (2, 1)]);
        eventually("the letter is stored", async || begun.describe().await.dead_letters == 1).await;
        assert_eq!(all(&node, "t.dead-letter", 0, 0).await, records(0..1));
    });
}

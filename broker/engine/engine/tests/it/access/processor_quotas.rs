//! The state and the outputs of a processor count for the quotas of its team.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::Quota;
use levada_harness::processors::{called, parsed};
use levada_harness::simulate;

use super::processors::{NEEDS, put};
use super::quotas::limit_storage;
use super::*;

async fn waiting(node: &Node, processor: &str) -> Option<String> {
    pass(3 * MOMENT).await;
    let mut info = node.processors.processor(&operator(), &called(processor)).await.expect("it is there");
    info.tasks.remove(0).waiting.map(|waiting| waiting.reason)
}

#[test]
fn state_fills_the_storage_quota_of_its_name_or_else_that_of_its_sink() {
    for (processor, sink, full, free) in
        [("a_p", "a_out", "a_", "b_"), ("p", "b_out", "b_", "a_"), ("a_p", "b_out", "a_", "b_")]
    {
        simulate(1, async {
            let (node, _) = open(&["in", "a_out", "b_out"]).await;
            limit_storage(&node, "a_", Some(5_000)).await;
            limit_storage(&node, "b_", Some(5_000)).await;
            let spec = parsed(&json!({
                "sink": {"topic": sink},
                "window": {"tumbling": {"size_ms": 86_400_000, "grace_ms": 0}},
                "aggregate": {"count": {}},
                "emit": "final",
            }));
            node.processors.put_processor(&operator(), &called(processor), spec).await.expect("it is taken");
            let records = (0..1_000).map(|key| record(&format!("key {key}"), "v")).collect();
            node.produce(&operator(), &name("in"), request(records)).await.expect("they are stored");
            pass(MOMENT).await;
            send(&node, &operator(), "in", "v").await.expect("it is stored");

            let reason = waiting(&node, processor).await.expect("it waits");
            assert!(reason.contains(&format!("{full:?} have reached their storage quota")), "{reason}");
            let refused = send(&node, &operator(), &format!("{full}out"), "v").await;
            assert_matches!(refused, Err(ProduceError::StorageQuota { .. }));
            send(&node, &operator(), &format!("{free}out"), "v").await.expect("the other team has room");
            limit_storage(&node, full, Some(1 << 30)).await;
            assert_eq!(waiting(&node, processor).await, None);

            node.processors.delete_processor(&operator(), &called(processor), true).await.expect("its state is kept");
            limit_storage(&node, full, Some(5_000)).await;
            let refused = send(&node, &operator(), &format!("{full}out"), "v").await;
            assert_matches!(refused, Err(ProduceError::StorageQuota { .. }));
        });
    }
}

#[test]
fn outputs_wait_for_the_byte_rate_of_the_owner() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        let owner = grant(&node, "a", &format!("{NEEDS}, create processor p")).await;
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, NonZeroU64::new(100))]).await;
        put(&node, &owner).await.expect("the processor is taken");
        for value in ["v".repeat(1_000), "later".to_owned()] {
            send(&node, &operator(), "in", &value).await.expect("it is stored");
            pass(MOMENT).await;
        }
        let reason = waiting(&node, "p").await.expect("it waits");
        assert!(reason.contains("its owner has reached the quota of 100"), "{reason}");
        assert_eq!(stored(&node, "out").await.len(), 1);
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, None)]).await;
        assert_eq!(waiting(&node, "p").await, None);
        assert_eq!(stored(&node, "out").await.len(), 2);
    });
}

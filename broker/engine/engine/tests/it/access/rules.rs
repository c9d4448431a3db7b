//! The rules of a module are records of a topic, so they need the permission to read it.

use std::assert_matches;

use levada_harness::processors::{called, parsed};
use levada_harness::simulate;
use levada_processors::{ProcessorSpec, ProcessorState};

use super::processors::{NEEDS, info};
use super::*;

/// Longer than two checks of the rules.
const CHECKS: Duration = Duration::from_secs(3);

async fn open_with_rules() -> (Node, ProcessorSpec) {
    let (node, _) = open(&["in", "out"]).await;
    create(&node, "rules", &[("cleanup.policy", json!("compact"))]).await;
    (node, parsed(&json!({"steps": [{"transform": {"module": "m", "rules_topic": "rules"}}]})))
}

#[test]
fn a_processor_needs_to_read_its_rules_and_stops_while_its_owner_may_not() {
    simulate(1, async {
        let (node, spec) = open_with_rules().await;
        let who = grant(&node, "a", &format!("{NEEDS}, create processor p")).await;
        let text = "a may not read topic rules";
        assert_denied(node.processors.put_processor(&who, &called("p"), spec.clone()).await, text);
        let tried = node.processors.dry_run_processor(&who, spec.clone(), StartPosition::Earliest, 1, None, None).await;
        assert_denied(tried, text);

        grant(&node, "a", "read topic rules").await;
        node.processors.put_processor(&who, &called("p"), spec).await.expect("the processor is taken");
        revoke(&node, "a", "read topic rules").await;
        pass(MOMENT).await;
        send(&node, &operator(), "in", "v").await.expect("it is stored");
        pass(CHECKS).await;
        let state = info(&node, &operator()).await.state;
        assert_matches!(&state, ProcessorState::Failed { reason, .. } if reason.contains(text));
        assert_eq!(stored(&node, "out").await, [""; 0]);
        grant(&node, "a", "read topic rules").await;
        pass(MOMENT).await;
        assert_eq!(stored(&node, "out").await, ["v"]);
    });
}

#[test]
fn only_a_reader_of_the_rules_sees_a_reason_that_quotes_them() {
    simulate(1, async {
        let (node, spec) = open_with_rules().await;
        node.produce(&operator(), &name("rules"), request(vec![record("secret", "{")])).await.expect("it is stored");
        send(&node, &operator(), "in", "v").await.expect("it is stored");
        node.processors.put_processor(&operator(), &called("p"), spec).await.expect("the processor is taken");
        pass(CHECKS).await;
        for (reader, more, sees) in [("a", "", false), ("b", "read topic rules", true)] {
            let who = grant(
                &node,
                reader,
                &format!("describe processor p, read processor p, read topic in, read module m, {more}"),
            )
            .await;
            let described = format!("{:?}", info(&node, &who).await);
            let log = format!("{:?}", node.processors.processor_logs(&who, &called("p"), 0, 100).await.expect("lines"));
            assert_eq!([described.contains("secret"), log.contains("secret")], [sees; 2], "{described} {log}");
        }
    });
}

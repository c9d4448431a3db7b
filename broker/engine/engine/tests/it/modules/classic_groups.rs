//! Assignor modules for groups of Kafka's classic protocol. The coordinator's own tests have the rules.

use std::sync::Arc;

use bytes::Bytes;
use levada_engine::{ClassicJoin, ClassicProtocol, Engine, GroupState, KafkaCaller};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{put, start_cluster};
use levada_harness::{Cluster, create, eventually, me, simulate};
use levada_model::{MemberId, Principal};
use serde_json::json;

use super::assigning::group;
use crate::cluster::groups::classic_join;

/// Version 0 of a subscription to `t`.
const SUBSCRIPTION: &[u8] = b"\0\0\0\0\0\x01\0\x01t\0\0\0\0";
/// An assignment without partitions, and with the user data `u`.
pub(crate) const OF_LEADER: &[u8] = b"\0\x01\0\0\0\0\0\0\0\x01u";
/// An assignment with partition 0 of `t`, and with the user data `u`.
pub(crate) const OF_MODULE: &[u8] = b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\x01u";

/// The only member of the group `g` joins and syncs. Returns its id and its assignment.
pub(crate) async fn rebalance(
    engine: &Engine,
    who: &Principal,
    member_id: Option<MemberId>,
    protocol: &str,
) -> (MemberId, Bytes) {
    let protocols = vec![ClassicProtocol { name: protocol.to_owned(), metadata: Bytes::from_static(SUBSCRIPTION) }];
    let join = ClassicJoin { member_id, protocols, session_timeout_ms: 600_000, ..classic_join(&Bytes::new()) };
    let joined = engine.join_classic_group(who, &group(), join).await.expect("it joins");
    let caller = KafkaCaller { member_id: joined.member_id, instance_id: None, generation: joined.generation };
    let assignments = vec![(caller.member_id.clone(), Bytes::from_static(OF_LEADER))];
    let assignment = engine.sync_classic_group(who, &group(), &caller, assignments).await.expect("it syncs");
    (caller.member_id, assignment)
}

/// Returns the warning of the group's description.
async fn set_assignor(engine: &Engine, assignor: &str) -> Option<String> {
    engine.set_group_assignor(&me(), &group(), Some(assignor), false).await.expect("it is set");
    engine.describe_group(&me(), &group()).await.ok()?.assignor_warning
}

async fn state(engine: &Engine) -> GroupState {
    engine.describe_group(&me(), &group()).await.expect("it exists").state
}

#[test]
fn a_module_assigns_at_any_node_and_its_new_version_starts_a_rebalance() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, |_, options| {
            options.modules = Some(Arc::new(HostHandle::simulated()));
        });
        let cluster = cluster.await;
        let engine = cluster.node(2);
        put(&engine, "m", module(&["assignor"], json!({}))).await;
        create(&engine, "t", 1, &[]).await;
        assert_eq!(set_assignor(&engine, "module:m").await, None, "the group has no members yet");
        let (member, assignment) = rebalance(&engine, &me(), None, "range").await;
        assert_eq!(assignment, OF_MODULE);
        let mut member = Some(member);
        for (document, expected) in [(json!({ "rev": 2 }), OF_MODULE), (json!({ "traps": true }), OF_LEADER)] {
            put(&engine, "m", module(&["assignor"], document)).await;
            eventually("a rebalance begins", async || state(&engine).await == GroupState::Assigning).await;
            let (id, assignment) = rebalance(&engine, &me(), member, "range").await;
            assert_eq!(assignment, expected);
            member = Some(id);
        }
    });
}

#[test]
fn setting_an_assignor_without_effect_warns() {
    simulate(1, async {
        let cluster = start_cluster(1).await;
        let engine = cluster.node(1);
        put(&engine, "m", module(&["assignor"], json!({}))).await;
        create(&engine, "t", 1, &[]).await;
        let (member, _) = rebalance(&engine, &me(), None, "stream").await;
        let warning = set_assignor(&engine, "module:m").await.expect("a warning");
        assert!(warning.contains(r#"not used: the members use the classic protocol "stream""#), "{warning}");
        assert_eq!(state(&engine).await, GroupState::Stable);

        assert_eq!(rebalance(&engine, &me(), Some(member), "sticky").await.1, OF_MODULE);
        assert_eq!(set_assignor(&engine, "module:m").await, None);
        assert!(set_assignor(&engine, "range").await.is_some_and(|warning| warning.contains("built-in")));
    });
}

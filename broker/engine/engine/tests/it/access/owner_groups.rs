//! The groups of a company login count for the work of its principal, until another login replaces them or they expire.

use levada_access::ExternalIdentity;
use levada_harness::queues::Worker;
use levada_harness::{Cluster, simulate};
use levada_model::{Resource, Timestamp};

use super::owners::{QUEUE, assert_letters, put_queue, reject};
use super::processors::{NEEDS, assert_running, assert_stopped, put};
use super::*;

const LIFETIME_MS: i64 = 3_600_000;
const DEV: &[&str] = &["group:dev"];
const EXPIRED: &str = "its remembered groups have expired";

/// Logs `jwt:u` in with a JWT that was issued at this time.
async fn log_in_with(engine: &Engine, issued_at: i64, groups: &[&str]) -> Principal {
    let identity = ExternalIdentity {
        groups: groups.iter().copied().map(subject).collect(),
        issued_at: Some(Timestamp(issued_at)),
        ..ExternalIdentity::new(subject("jwt:u"), Some(Timestamp(engine.now().0 + 10 * LIFETIME_MS)))
    };
    let who = engine.authenticate(Presented::External(&identity), RequestSource::default()).expect("a login");
    engine.access().until_remembered(&who).await;
    who
}

async fn reopen(node: Node, bench: &Bench, lifetime_ms: Option<i64>) -> Node {
    node.close().await.expect("it closes");
    drop(node);
    let mut options = options(bench);
    options.access.owner_groups_ms = lifetime_ms.map(i64::cast_unsigned);
    Node::open(options).expect("the engine opens")
}

/// A node with a processor that runs only by the grants of its owner's group.
async fn open_with_processor() -> (Node, Bench) {
    let (node, bench) = open(&["in", "out"]).await;
    let node = reopen(node, &bench, Some(LIFETIME_MS)).await;
    grant(&node, "group:dev", &format!("{NEEDS}, create processor p")).await;
    put(&node, &log_in_with(&node, 1, DEV).await).await.expect("the processor is taken");
    (node, bench)
}

async fn advance(bench: &Bench, ms: i64) {
    bench.clock.advance(ms);
    pass(2 * MOMENT).await;
}

fn may_read(engine: &Engine, who: &Principal) -> bool {
    engine.allows(who, Operation::Read, Resource::Topic(&name("in")))
}

#[test]
fn each_login_replaces_the_groups_and_an_older_jwt_brings_none_back() {
    simulate(1, async {
        let (node, _) = open_with_processor().await;
        let without_groups = log_in_with(&node, 2, &[]).await;
        assert_stopped(&node, "no group of its last login allows this").await;
        log_in_with(&node, 1, DEV).await;
        assert_stopped(&node, "no group of its last login allows this").await;
        log_in_with(&node, 3, DEV).await;
        assert_running(&node).await;
        assert!(!may_read(&node, &without_groups), "a client has only the groups of its own credential");
    });
}

#[test]
fn the_groups_expire_after_the_last_login_and_a_session_does_not_renew_them() {
    simulate(1, async {
        let (node, bench) = open_with_processor().await;
        advance(&bench, LIFETIME_MS / 2).await;
        let session = node.create_session(&log_in_with(&node, 2, DEV).await).await.expect("a session").secret;
        advance(&bench, LIFETIME_MS * 3 / 4).await;
        let who = node.authenticate(Presented::Session(session.expose()), RequestSource::default()).expect("a login");
        assert_running(&node).await;
        advance(&bench, LIFETIME_MS / 4).await;
        assert_stopped(&node, EXPIRED).await;
        assert!(may_read(&node, &who));
        log_in_with(&node, 3, DEV).await;
        assert_running(&node).await;
    });
}

#[test]
fn the_groups_survive_a_restart_unless_the_option_is_shorter_or_gone() {
    for (lifetime_ms, reason) in [(Some(LIFETIME_MS / 4), EXPIRED), (None, "--owner-groups-ms")] {
        simulate(1, async {
            let (node, bench) = open_with_processor().await;
            advance(&bench, LIFETIME_MS / 2).await;
            let node = reopen(node, &bench, Some(LIFETIME_MS)).await;
            assert_running(&node).await;
            assert_stopped(&reopen(node, &bench, lifetime_ms).await, reason).await;
        });
    }
}

#[test]
fn with_the_option_the_groups_that_a_queue_has_stored_no_longer_count() {
    simulate(1, async {
        let (node, bench) = open(&["t", "out"]).await;
        grant(&node, "group:dev", &format!("{QUEUE}, write topic out")).await;
        put_queue(&node, log_in_with(&node, 1, DEV).await, "out").await;
        let node = reopen(node, &bench, Some(LIFETIME_MS)).await;
        let worker = Worker { who: operator(), ..Worker::new(&node, "q") };
        for stored in 0..2 {
            reject(&worker, &["v"]).await;
            assert_letters(&worker, stored, Some(EXPIRED)).await;
            log_in_with(&node, 2, DEV).await;
            assert_letters(&worker, stored + 1, None).await;
            advance(&bench, LIFETIME_MS).await;
        }
    });
}

#[test]
fn a_login_at_one_node_counts_at_all_and_expires_under_the_next_controller() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, |_, options| options.access.owner_groups_ms = Some(20_000)).await;
        grant(&cluster.node(1), "group:dev", NEEDS).await;
        let controller = cluster.controller().await;
        let owner = log_in_with(&cluster.node(cluster.other_than(&[controller])), 1, DEV).await.without_login();
        pass(MOMENT).await;
        assert!(cluster.running().into_iter().all(|node| may_read(&cluster.node(node), &owner)));
        cluster.kill(controller);
        pass(Duration::from_secs(22)).await;
        assert!(!cluster.running().into_iter().any(|node| may_read(&cluster.node(node), &owner)));
    });
}

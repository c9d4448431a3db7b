//! The ids of records whose offsets are used again.

use levada_engine::{AlterTopic, CreateTopic, Election};
use levada_harness::{simulate, to};
use levada_model::NodeId;

use super::*;

/// Checks that each value has one id, and that no two have the same.
fn assert_one_id_each(receiver: &Receiver, values: usize) {
    let posts = receiver.posts();
    let pairs: BTreeSet<_> = posts.iter().map(|post| (&post.body, post.header("webhook-id"))).collect();
    assert_eq!((pairs.len(), receiver.ids().len()), (values, values), "{pairs:?}");
}

async fn deliver(node: &Node, receiver: &Receiver, value: &str) {
    produce(node, "in", vec![to(0, value)]).await;
    until("it has come", async || receiver.count(value) > 0).await;
    node.until_finished().await;
}

async fn deliver_in_two_partitions(node: &Node, receiver: &Receiver, value: &str) {
    let change = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
    node.alter_topic(&me(), &name("in"), change).await.expect("it is altered");
    let other = format!("{value} in the new partition");
    produce(node, "in", vec![to(1, &other)]).await;
    until("it has come", async || receiver.count(&other) > 0).await;
    deliver(node, receiver, value).await;
}

async fn deliver_all_again(node: &Node) {
    node.reset_queue(&me(), &jobs(), GroupStart::Earliest).await.expect("it is idle");
    node.until_finished().await;
}

#[test]
fn after_each_unclean_election_new_records_get_new_ids_and_the_others_keep_theirs() {
    simulate(1, async {
        let receiver = Receiver::default();
        RECEIVER.set(receiver.clone());
        let cluster = ClusterOf::<Node>::start(5).await;
        let node = cluster.node(1);
        let new = CreateTopic { name: name("in"), partitions: 1, config: set(&[("min.insync.replicas", json!(1))]) };
        node.create_topic_on(&me(), new, vec![vec![NodeId(3), NodeId(2)]]).await.expect("a topic");
        node.add_queue(&jobs(), &[]).await;
        node.put(json!({})).await;
        for (leader, follower) in [(3, 2), (2, 3)] {
            deliver(&node, &receiver, &format!("kept by {leader}")).await;
            cluster.in_sync().await;
            cluster.stop(follower).await;
            deliver(&node, &receiver, &format!("lost with {leader}")).await;
            cluster.stop(leader).await;
            cluster.restart(follower).await;
            node.elect_leaders(&me(), Election::Unclean, Some((&name("in"), None))).await.expect("an election");
            cluster.restart(leader).await;
            cluster.in_sync().await;
        }
        deliver(&node, &receiver, "last").await;
        deliver_all_again(&node).await;
        assert_eq!(
            (receiver.count("kept by 3"), receiver.count("kept by 2"), receiver.count("lost with 2")),
            (2, 2, 1)
        );
        assert_one_id_each(&receiver, 5);
    });
}

#[test]
fn two_recoveries_of_one_copy_give_no_id_twice_also_in_a_partition_that_is_added_again() {
    simulate(1, async {
        let (cluster, node, receiver) = start(1, &[]).await;
        node.put(json!({})).await;
        deliver(&node, &receiver, "kept").await;
        drop(node);
        cluster.stop(1).await;
        let copies = [(); 2].map(|()| cluster.disk(1).restart());
        cluster.restart(1).await;
        deliver_in_two_partitions(&cluster.node(1), &receiver, "lost").await;
        for (copy, value) in copies.into_iter().zip(["lost again", "last"]) {
            cluster.kill(1);
            Engine::recover(&copy, "data".as_ref()).expect("recovered");
            cluster.set_disk(1, copy);
            cluster.restart(1).await;
            deliver_in_two_partitions(&cluster.node(1), &receiver, value).await;
        }
        deliver_all_again(&cluster.node(1)).await;
        assert_eq!((receiver.count("kept"), receiver.count("lost")), (2, 1));
        assert_one_id_each(&receiver, 7);
    });
}

//! What a recovery after a lost quorum lists as lost, and that its dry run changes nothing.

use levada_engine::{CreateTopic, Engine, RecoveryLosses};
use levada_harness::{Cluster, all, me, name, p, set, simulate, to};
use levada_model::NodeId;

use super::availability::{create_on, write};

fn dry_run(cluster: &Cluster, node: u32) -> RecoveryLosses {
    Engine::dry_run_recovery(&cluster.disk(node), "data".as_ref()).expect("a node of a cluster")
}

#[test]
fn a_change_that_found_no_quorum_is_not_listed_as_a_loss() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1, 2, 3]], &[]).await;
        write(&cluster, 1, to(0, "a")).await;
        cluster.kill(2);
        cluster.kill(3);
        // The controller still writes that it leaves the in-sync set.
        cluster.stop(1).await;
        let losses = Engine::recover(&cluster.disk(1), "data".as_ref()).expect("recovered").losses;
        assert_eq!(losses.incomplete, []);
        assert!(losses.uncertain.contains(&(name("t"), p(0))), "{losses:?}");
        cluster.restart(1).await;
        assert_eq!(all(&cluster.node(1), "t", 0, 0).await, [(0, "a".to_owned())]);
    });
}

#[test]
fn a_dry_run_lists_the_real_losses_of_the_recovery_and_the_node_can_return_to_its_cluster() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1, 2, 3]], &[]).await;
        // Its last entry takes it out of the in-sync set, and is committed.
        cluster.stop(3).await;
        write(&cluster, 1, to(0, "a")).await;
        assert!(dry_run(&cluster, 3).incomplete.contains(&(name("t"), p(0))));

        // Its last entry adds it again, and its stored image does not have that yet.
        cluster.restart(3).await;
        cluster.in_sync().await;
        cluster.power_cut(3);
        assert_eq!(dry_run(&cluster, 3), RecoveryLosses::default());

        cluster.restart(3).await;
        let other = CreateTopic { name: name("other"), partitions: 1, config: set(&[]) };
        cluster.node(1).create_topic_on(&me(), other, vec![vec![NodeId(1)]]).await.expect("a topic");
        cluster.in_sync().await;
        cluster.kill(1);
        cluster.kill(2);
        cluster.stop(3).await;
        let expected = dry_run(&cluster, 3);
        assert_eq!(expected.incomplete, [(name("other"), p(0))]);
        assert_eq!(Engine::recover(&cluster.disk(3), "data".as_ref()).expect("recovered").losses, expected);
    });
}

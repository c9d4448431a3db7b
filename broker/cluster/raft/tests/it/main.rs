//! Three members in simulated time. `LEVADA_SOAK=20` runs 20 times as many random histories.

mod support;

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::NodeId;
use levada_raft::QuorumError;
use levada_soak::soak;
use support::{KEPT_ENTRIES, NODES, World, below, pass, simulate};

type Outcome = Result<Option<Arc<str>>, QuorumError>;

#[test]
fn a_command_costs_each_node_one_write() {
    simulate(0, async |world| {
        let before = NODES.map(|node| world.machine(node).writes);
        assert_eq!(world.node(2).propose("a".into(), None).await, Ok(Some("0".into())));
        assert_eq!(world.agreed().await, ["a"]);
        assert_eq!(NODES.map(|node| world.machine(node).writes - 1), before);
    });
}

#[test]
fn a_command_for_an_old_revision_is_not_applied() {
    simulate(0, async |world| {
        let revision = Some(world.node(3).revision());
        world.node(1).propose("without".into(), None).await.expect("a quorum");
        world.node(2).propose("first".into(), revision).await.expect("a quorum");
        assert_eq!(world.node(3).propose("second".into(), revision).await, Ok(None));
        assert_eq!(world.agreed().await, ["without", "first"]);
    });
}

#[test]
fn a_node_that_does_not_hear_the_leader_begins_no_election() {
    simulate(0, async |world| {
        let before = NODES.map(|node| world.machine(node).writes);
        world.machine(1).cut_to.insert(3);
        pass(20_000).await;
        assert_eq!(world.node(3).leader(), None);
        world.heal();
        pass(3_000).await;
        assert_eq!(NODES.map(|node| world.node(node).leader()), [Some(NodeId(1)); 3]);
        assert_eq!(NODES.map(|node| world.machine(node).writes), before, "no node has voted");
    });
}

#[test]
fn a_leader_that_is_cut_off_confirms_no_read_and_steps_down() {
    simulate(0, async |world| {
        world.isolate(1);
        let lost = tokio::spawn(world.node(1).propose("lost".into(), None));
        world.node(2).propose("kept".into(), None).await.expect("two of three");
        assert_eq!(world.node(1).catch_up().await, Err(QuorumError::NoQuorum { possible: false }));
        assert_eq!(lost.await.expect("no panic"), Err(QuorumError::NoQuorum { possible: true }));
        assert_eq!(world.node(1).leader(), None);
        world.heal();
        assert_eq!(world.agreed().await, ["kept"]);
    });
}

#[test]
fn the_log_stays_short_while_a_disk_is_full_and_that_node_gets_a_snapshot() {
    simulate(0, async |world| {
        world.machine(1).writes_max = Some(0);
        for number in 0..40 {
            world.node(2).propose(number.to_string().into(), None).await.expect("two of three");
            pass(100).await;
        }
        assert!(world.machine(2).entries.len() as u64 <= 3 * KEPT_ENTRIES);
        world.heal();
        pass(2_000).await;
        assert_eq!(world.agreed().await.len(), 40);
        assert_eq!(world.machine(1).snapshots, 1);
    });
}

#[test]
fn an_unknown_command_stops_the_node_and_is_not_skipped() {
    simulate(0, async |world| {
        for command in ["unknown", "next"] {
            assert_matches!(world.node(1).propose(command.into(), None).await, Err(QuorumError::Unavailable { .. }));
        }
        assert!(world.machine(1).failure.as_ref().is_some_and(|failure| failure.contains("upgrade")));
        assert!(world.machine(1).commands.is_empty());
    });
}

#[test]
fn the_quorum_returns_with_its_links_if_they_fail_while_the_leader_gives_its_vote_away() {
    for delay_ms in 0..20 {
        simulate(0, async |world| {
            world.node(1).set_voters(&[NodeId(1)].into()).await.expect("it votes alone");
            world.node(1).propose("before".into(), None).await.expect("a quorum");
            tokio::spawn(world.node(1).set_voters(&[NodeId(2)].into()));
            pass(delay_ms).await;
            world.isolate(2);
            pass(10_000).await;
            world.heal();
            assert_eq!(world.agreed().await, ["before"], "after {delay_ms} ms");
        });
    }
}

#[test]
fn a_learner_with_the_newest_log_gives_the_vote_that_an_unfinished_change_needs() {
    simulate(0, async |world| {
        world.restart(4);
        world.node(1).set_nodes(&[1, 2, 3, 4].map(NodeId).into()).await.expect("added");
        pass(500).await;
        world.isolate(1);
        world.machine(1).cut_to.insert(4);
        tokio::spawn(world.node(1).set_voters(&[1, 4].map(NodeId).into()));
        let before = [2, 3].map(|node| world.machine(node).writes);
        while [2, 3].map(|node| world.machine(node).writes) == before {
            pass(1).await;
        }
        let (candidate, voter) = if world.machine(2).writes > before[0] { (2, 3) } else { (3, 2) };
        // The voter can only store its vote. So the first entry of the next leader reaches only node 4.
        let writes = before[voter as usize - 2];
        let entries = world.machine(4).entries.clone();
        world.machine(voter).writes_max = Some(writes + 1);
        pass(100).await;
        assert_ne!(world.machine(4).entries, entries);
        world.node(candidate).stop();
        world.heal();
        pass(3_000).await;
        world.node(voter).propose("a".into(), None).await.expect("a majority of the old and of the new voters runs");
    });
}

#[test]
fn over_random_faults_each_answered_command_is_applied_once_at_its_place() {
    for seed in 0..10 * soak() {
        let (outcomes, commands) = simulate(seed, random_history);
        assert_eq!(commands.iter().collect::<BTreeSet<_>>().len(), commands.len(), "seed {seed}: {commands:?}");
        for (number, outcome) in outcomes.iter().enumerate() {
            let place = commands.iter().position(|command| *command == number.to_string());
            match outcome {
                Ok(answer) => assert_eq!(*answer, place.map(|place| place.to_string().into()), "seed {seed}"),
                Err(QuorumError::NoQuorum { possible } | QuorumError::Unavailable { possible, .. }) => {
                    assert!(*possible || place.is_none(), "seed {seed}: command {number} had an effect");
                }
            }
        }
        assert!(outcomes.iter().any(Result::is_ok), "seed {seed}");
    }
}

#[test]
fn a_seed_replays_its_history() {
    assert_eq!(simulate(1, random_history), simulate(1, random_history));
}

async fn random_history(world: &Arc<World>) -> (Vec<Outcome>, Vec<String>) {
    let mut proposals = Vec::new();
    for number in 0..100 {
        proposals.push(tokio::spawn(propose_and_read(world.clone(), number.to_string())));
        pass(below(20)).await;
        let node = 1 + below(3);
        match below(24) {
            0 | 1 => world.restart(node),
            2 => world.isolate(node),
            3 => world.machine(node).cut_to.extend([1 + below(3)]),
            4 | 5 => world.machine(node).is_lossy = true,
            6 => {
                let mut machine = world.machine(node);
                machine.writes_max = Some(machine.writes + u64::from(below(4)));
            }
            7..=9 => world.heal(),
            10..=12 => interrupt_change_of_voters(world).await,
            _ => pass(below(1_000)).await,
        }
    }
    world.heal();
    pass(12_000).await;
    let mut outcomes = Vec::new();
    for proposal in proposals {
        outcomes.push(proposal.await.expect("no panic"));
    }
    assert_eq!(NODES.map(|node| world.machine(node).failure.clone()), [None, None, None]);
    (outcomes, world.agreed().await)
}

/// The leader, if there is one, gives the vote to some nodes. Meanwhile one node restarts or is cut off.
async fn interrupt_change_of_voters(world: &Arc<World>) {
    let voters = [(); 3].map(|()| NodeId(1 + below(3)));
    let voters = voters[..=below(3) as usize].iter().copied().collect();
    for node in NODES {
        tokio::spawn(world.node(node).set_voters(&voters));
    }
    pass(below(20)).await;
    match below(2) {
        0 => world.restart(1 + below(3)),
        _ => world.isolate(1 + below(3)),
    }
}

/// Proposes at one node, and checks that any node has the command after a barrier.
async fn propose_and_read(world: Arc<World>, command: String) -> Outcome {
    let answer = world.node(1 + below(3)).propose(command.as_str().into(), None).await?;
    let reader = 1 + below(3);
    let quorum = world.node(reader);
    if quorum.catch_up().await.is_ok() && Arc::ptr_eq(&quorum, &world.node(reader)) {
        assert!(world.machine(reader).commands.contains(&command), "a stale read");
    }
    Ok(answer)
}

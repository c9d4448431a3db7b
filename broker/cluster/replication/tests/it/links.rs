//! The nodes that stay in service with broken links, compared with a search of all groups.

use levada_model::{NodeId, Tick};
use levada_replication::{LinkReport, Links};

const ROUND_MS: u64 = 1_000;
const SETTLE_MS: u64 = 3_000;
/// Enough for a link to settle, and for the others to learn the majorities that follow.
const SETTLE_ROUNDS: usize = 12;

/// Whether a caller reaches a receiver.
type Works = fn(u32, u32) -> bool;

/// Nodes that ping each other in rounds. They all vote.
struct Network {
    ids: Vec<NodeId>,
    observers: Vec<Links>,
    now: Tick,
}

impl Network {
    fn new(nodes: u32) -> Self {
        let ids: Vec<_> = (1..=nodes).map(NodeId).collect();
        Self { observers: ids.iter().map(|id| Links::new(*id, SETTLE_MS)).collect(), ids, now: Tick(0) }
    }

    fn ping(&mut self, rounds: usize, works: impl Fn(u32, u32) -> bool) {
        for _ in 0..rounds {
            self.now.0 += ROUND_MS;
            let reports: Vec<LinkReport> = self.observers.iter().map(|links| links.report(&self.ids)).collect();
            for (caller, links) in self.ids.iter().zip(&mut self.observers) {
                for (receiver, report) in self.ids.iter().zip(&reports).filter(|(receiver, _)| *receiver != caller) {
                    links.note_ping(*receiver, works(caller.0, receiver.0).then(|| report.clone()), self.now);
                }
            }
        }
    }

    /// The nodes that node 1 would end as the controller.
    fn ended(&self) -> Vec<NodeId> {
        let links = &self.observers[0];
        if links.is_settled() { links.excluded(&self.ids) } else { Vec::new() }
    }
}

#[test]
fn each_possible_controller_keeps_a_largest_connected_group_and_a_majority_if_there_is_one() {
    // One bit for each pair of five nodes. Only one direction of a pair is broken, which is harder to see than both.
    let pairs: Vec<(u32, u32)> = (1..=5).flat_map(|from| (from + 1..=5).map(move |to| (from, to))).collect();
    for bits in 0..1_u32 << pairs.len() {
        let broken = pairs.iter().zip(0..).filter(|(_, bit)| bits >> bit & 1 == 1);
        let broken: Vec<_> =
            broken.map(|(&(low, high), bit)| if bit % 2 == 0 { (low, high) } else { (high, low) }).collect();
        let is_connected = |group: &[u32]| !broken.iter().any(|(from, to)| group.contains(from) && group.contains(to));
        let groups = (1..32).map(|members| (1..=5).filter(|node| members >> (node - 1) & 1 == 1).collect::<Vec<u32>>());
        let groups: Vec<_> = groups.filter(|group| is_connected(group)).collect();
        let has_majority = groups.iter().any(|group| group.len() >= 3);

        let mut network = Network::new(5);
        network.ping(SETTLE_ROUNDS, |from, to| !broken.contains(&(from, to)));
        for (node, links) in (1..).zip(&network.observers) {
            let linked: Vec<_> = (1..=5).filter(|other| is_connected(&[node, *other])).collect();
            let excluded = links.excluded(&network.ids);
            let kept: Vec<_> = linked.iter().copied().filter(|other| !excluded.contains(&NodeId(*other))).collect();
            let largest = groups.iter().filter(|group| group.contains(&node)).map(Vec::len).max();
            assert!(is_connected(&kept) && Some(kept.len()) == largest, "node {node} keeps {kept:?} with {broken:?}");
            // A node without links to a majority cannot be elected anyway.
            if linked.len() >= 3 {
                let should_abstain = has_majority && kept.len() < 3;
                assert_eq!(links.should_abstain(&network.ids), should_abstain, "node {node} with {broken:?}");
            }
        }
    }
}

#[test]
fn a_crash_or_the_end_of_a_blackout_ends_no_healthy_node() {
    let mut network = Network::new(3);
    // Node 2 goes silent, and node 3 notices that first. Then all links fail, and those of node 1 return first.
    let phases: [(usize, Works); 5] = [
        (2, |from, to| (from, to) != (3, 2)),
        (SETTLE_ROUNDS, |_, to| to != 2),
        (SETTLE_ROUNDS, |_, _| false),
        (2, |from, to| from == 1 || to == 1),
        (SETTLE_ROUNDS, |_, _| true),
    ];
    for (phase, (rounds, works)) in phases.into_iter().enumerate() {
        for _ in 0..rounds {
            network.ping(1, works);
            assert_eq!((network.ended(), network.observers[0].broken()), (vec![], vec![]), "phase {phase}");
        }
    }
}

#[test]
fn a_link_that_works_only_now_and_then_stays_broken() {
    let mut network = Network::new(3);
    let without_link = |from, to| (from, to) != (2, 3);
    network.ping(SETTLE_ROUNDS, without_link);
    assert_eq!(network.ended(), [NodeId(3)]);
    assert_eq!(network.observers[0].broken(), [(NodeId(2), NodeId(3))]);
    for round in 0..20 {
        network.ping(1, |from, to| round % 8 != 0 || without_link(from, to));
        assert_eq!(network.observers[0].excluded(&network.ids), [NodeId(3)], "round {round}");
    }
    network.ping(SETTLE_ROUNDS, |_, _| true);
    assert_eq!(network.observers[0].excluded(&network.ids), []);
}

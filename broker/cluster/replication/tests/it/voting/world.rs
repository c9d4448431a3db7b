//! Raft with changes of the voters, as `openraft` and `levada_raft` run it, and with the real rule for a vote.
//!
//! - There is one leader at a time. A node ignores all terms before its own, so each run has the same result as one in
//!   which the terms follow each other. Lost messages, crashes and lost elections are steps that do not happen.
//! - An entry is committed as soon as its leader could know that. A node may have applied any part of what it has of
//!   these.
//! - A snapshot is a copy of several entries.
//!
//! Entries have numbers in the order in which leaders wrote them. That is also Raft's order, so a log is a set of
//! numbers.

use levada_replication::{EntryKind, PlantedFault, VoterLog};

/// A set of entries, with one bit for each number.
type Entries = u32;
/// A set of nodes, with one bit for each place.
pub(super) type NodeSet = u8;
/// The sets in each of which a leader needs a majority: the old and the new one, or twice the same.
type Voters = [NodeSet; 2];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    /// Sorted, so that worlds which differ only in the names of their nodes are equal.
    nodes: Vec<Node>,
    /// The number of entries that were ever written. Entry 0 is committed, and has the first voters.
    pub(super) written: u32,
    term_starts: Entries,
    member_changes: Entries,
    committed: Entries,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    leads: bool,
    log: Entries,
    /// For each of the two sets of [`Voters`]: the entries after which this node is in it.
    votes_after: [Entries; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A follower gets the first entry that it lacks.
    Copy(usize),
    /// A follower gets all entries that it lacks.
    CatchUp(usize),
    /// A follower removes its last entry, which the leader does not have.
    Cut(usize),
    Elect(usize),
    WriteCommand,
    /// The leader takes the next step towards these voters. With the present ones, it changes only the learners.
    ChangeVoters(NodeSet),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// A node that lacks a committed entry can win an election.
    CommittedEntryLost,
    /// Enough voters run, and none of them is sure to win an election.
    NoLeader,
}

/// The votes that a candidate gets, depending on how much each node has applied.
#[derive(Clone, Copy, Default)]
struct Votes {
    possible: NodeSet,
    certain: NodeSet,
}

impl World {
    /// The first voter leads.
    pub(super) fn new(nodes: usize, voters: usize) -> Self {
        let nodes =
            (0..nodes).map(|place| Node { leads: place == 0, log: 1, votes_after: [(place < voters).into(); 2] });
        Self { nodes: nodes.collect(), written: 1, term_starts: 1, member_changes: 1, committed: 1 }
    }

    /// The steps that can happen, those of one kind together.
    pub(super) fn steps(&self, may_write: bool, steps: &mut Vec<Step>) {
        let leader = self.leader().log;
        let places = 0..self.nodes.len();
        let behind = places.clone().filter(|place| leader & !self.nodes[*place].log != 0);
        steps.extend(behind.clone().map(Step::Copy).chain(behind.map(Step::CatchUp)));
        steps.extend(places.clone().filter(|place| self.nodes[*place].log & !leader != 0).map(Step::Cut));
        if !may_write {
            return;
        }
        steps.extend(places.filter(|place| self.can_win(*place)).map(Step::Elect));
        steps.push(Step::WriteCommand);
        let own_term = if PlantedFault::EarlyChangeOfVoters.is_planted() { 0 } else { self.term_starts };
        if leader & (self.member_changes | own_term) & !self.committed == 0 {
            steps
                .extend((0..=self.all()).filter(|goal| matches!(goal.count_ones(), 1 | 3 | 5)).map(Step::ChangeVoters));
        }
    }

    pub(super) fn after(&self, step: Step) -> Self {
        let mut next = self.clone();
        let leader = self.leader().log;
        let new: Entries = 1 << self.written;
        match step {
            Step::Copy(place) => {
                next.nodes[place].log = leader & through((leader & !self.nodes[place].log).trailing_zeros())
            }
            Step::CatchUp(place) => next.nodes[place].log = leader,
            Step::Cut(place) => next.nodes[place].log ^= 1 << self.nodes[place].log.ilog2(),
            Step::Elect(winner) => {
                next.nodes.iter_mut().enumerate().for_each(|(place, node)| node.leads = place == winner);
                next.term_starts |= new;
                next.write(self.voters_in(self.nodes[winner].log));
            }
            Step::WriteCommand => next.write(self.voters_in(leader)),
            Step::ChangeVoters(goal) => {
                let voters = self.voters_in(leader);
                next.member_changes |= new;
                next.write([if voters.contains(&goal) { goal } else { voters[1] }, goal]);
            }
        }
        next.commit();
        next.nodes.sort_unstable();
        next
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        let places = 0..self.nodes.len();
        if places.clone().any(|place| !self.is_complete(place) && self.can_win(place)) {
            return Some(Violation::CommittedEntryLost);
        }
        let complete = places.filter(|place| self.is_complete(*place));
        let candidates: Vec<_> = complete
            .map(|place| (1 << place, self.voters_in(self.nodes[place].log), self.votes(place).certain))
            .collect();
        // Enough are a majority of the committed voters, and of all later ones that a running node knows.
        let committed = self.voters_in(self.committed);
        let is_stuck = (0..=self.all()).filter(|running| is_majority(committed, *running)).any(|running| {
            candidates.iter().all(|&(own, voters, votes)| {
                own & running == 0 || is_majority(voters, running) && !wins(own, voters, votes & running)
            })
        });
        is_stuck.then_some(Violation::NoLeader)
    }

    fn write(&mut self, voters: Voters) {
        let new = 1 << self.written;
        self.written += 1;
        for (place, node) in self.nodes.iter_mut().enumerate() {
            node.log |= if node.leads { new } else { 0 };
            for (entries, set) in node.votes_after.iter_mut().zip(voters) {
                *entries |= if set & 1 << place == 0 { 0 } else { new };
            }
        }
    }

    /// A leader counts only the entries of its own term, and by the newest voters of its log.
    fn commit(&mut self) {
        let leader = self.leader().log;
        let voters = self.voters_in(leader);
        let mut own = (leader & self.term_starts).ilog2()..self.written;
        if let Some(last) = own.rfind(|entry| is_majority(voters, self.nodes_with(|node| node.log, *entry))) {
            self.committed |= leader & through(last);
        }
    }

    fn can_win(&self, candidate: usize) -> bool {
        wins(1 << candidate, self.voters_in(self.nodes[candidate].log), self.votes(candidate).possible)
    }

    fn votes(&self, candidate: usize) -> Votes {
        let last = self.nodes[candidate].log.ilog2();
        let mut votes = Votes::default();
        for (place, node) in self.nodes.iter().enumerate() {
            // The rule never lowers the candidate's log.
            let (possible, certain) = if last >= node.log.ilog2() { (true, true) } else { self.ask(node, last) };
            votes.possible |= NodeSet::from(possible) << place;
            votes.certain |= NodeSet::from(certain) << place;
        }
        votes
    }

    /// Whether a node votes for a log that ends before its own: with some applied entry, and with each.
    fn ask(&self, node: &Node, candidate: u32) -> (bool, bool) {
        let numbers = (0..self.written).filter(|entry| node.log & 1 << entry != 0);
        let entries: Vec<_> = numbers.map(|entry| (entry, self.kind(node, entry))).collect();
        let mut possible = false;
        let mut certain = true;
        for (place, (applied, _)) in entries.iter().enumerate().take((node.log & self.committed).count_ones() as usize)
        {
            let is_applied_voter = node.is_voter_after(*applied);
            let unapplied = &entries[place + 1..];
            let credited =
                VoterLog { applied: Some(*applied), is_applied_voter, unapplied }.credited_last(Some(candidate));
            let is_granted = credited >= Some(node.log.ilog2());
            (possible, certain) = (possible || is_granted, certain && is_granted);
        }
        (possible, certain)
    }

    fn kind(&self, node: &Node, entry: u32) -> EntryKind {
        if self.member_changes & 1 << entry != 0 {
            EntryKind::Members { is_voter: node.is_voter_after(entry) }
        } else if self.term_starts & 1 << entry != 0 {
            EntryKind::TermStart
        } else {
            EntryKind::Command
        }
    }

    fn is_complete(&self, place: usize) -> bool {
        self.committed & !self.nodes[place].log == 0
    }

    fn voters_in(&self, log: Entries) -> Voters {
        [
            self.nodes_with(|node| node.votes_after[0], log.ilog2()),
            self.nodes_with(|node| node.votes_after[1], log.ilog2()),
        ]
    }

    /// The nodes that have an entry in one of their sets.
    fn nodes_with(&self, set: fn(&Node) -> Entries, entry: u32) -> NodeSet {
        let mut found = 0;
        for node in self.nodes.iter().rev() {
            found = found << 1 | NodeSet::from(set(node) & 1 << entry != 0);
        }
        found
    }

    fn leader(&self) -> &Node {
        self.nodes.iter().rfind(|node| node.leads).expect("one node leads")
    }

    fn all(&self) -> NodeSet {
        NodeSet::MAX >> (NodeSet::BITS as usize - self.nodes.len())
    }
}

impl Node {
    fn is_voter_after(&self, entry: u32) -> bool {
        (self.votes_after[0] | self.votes_after[1]) & 1 << entry != 0
    }
}

/// Whether a candidate wins with these votes. Only a node that is a voter in its own log begins an election.
fn wins(candidate: NodeSet, voters: Voters, votes: NodeSet) -> bool {
    (voters[0] | voters[1]) & candidate != 0 && is_majority(voters, votes)
}

fn is_majority([old, new]: Voters, nodes: NodeSet) -> bool {
    (old & nodes).count_ones() * 2 > old.count_ones() && (new & nodes).count_ones() * 2 > new.count_ones()
}

/// All entries up to this one.
fn through(entry: u32) -> Entries {
    Entries::MAX >> (Entries::BITS - 1 - entry)
}

//! Distributes partitions if the members have different subscriptions.
//!
//! Members and topics form a graph: a member can hand over a partition to any other subscriber of its topic. The
//! distribution is even when no chain of such steps leads to a member with at least two partitions less (Harvey,
//! Ladner, Lovász, Tamir: Semi-matchings for bipartite graphs and load balancing, 2006). The search visits topics, not
//! partitions, so its graph stays small.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use levada_model::{CollectTree, ordered};

use crate::assignor::board::{Board, Member, PartitionSlot, Topic};

/// The owner of each partition; none for topics without subscribers.
pub(super) fn share(board: &Board, claims: &[Option<Member>]) -> Vec<Option<Member>> {
    let no_claims = vec![None; claims.len()];
    let mut fresh = Shares::new(board, &no_claims);
    fresh.assign_free();

    let mut shares = Shares::new(board, claims);
    shares.release_above(fresh.loads.iter().copied().max().unwrap_or(0));
    shares.assign_free();
    shares.even_out();
    while shares.send_home() {}
    shares.owners
}

/// An assignment that is being computed.
struct Shares<'a> {
    board: &'a Board,
    claims: &'a [Option<Member>],
    owners: Vec<Option<Member>>,
    loads: Vec<usize>,
    held: Vec<BTreeMap<Topic, Held>>,
}

/// The partitions of one topic that a member has.
#[derive(Default)]
struct Held {
    /// Partitions that it owned before.
    kept: Vec<PartitionSlot>,
    /// Other partitions, which can move without a loss.
    loose: Vec<PartitionSlot>,
}

/// Moves one partition of `topic` between two members.
#[derive(Clone, Copy)]
struct Step {
    from: Member,
    topic: Topic,
    to: Member,
}

impl<'a> Shares<'a> {
    /// All members start with their former partitions.
    fn new(board: &'a Board, claims: &'a [Option<Member>]) -> Self {
        let mut shares = Self {
            board,
            claims,
            owners: vec![None; board.partitions()],
            loads: vec![0; board.members],
            held: (0..board.members).map(|_| BTreeMap::new()).collect(),
        };
        for (slot, claim) in claims.iter().enumerate() {
            if let Some(member) = claim {
                shares.give(slot, *member);
            }
        }
        shares
    }

    /// Takes partitions from members with more than `load`, first those of topics with many subscribers. `load` is the
    /// highest load of the final assignment, so this many must move anyway. Moving them together is much faster than
    /// step by step.
    fn release_above(&mut self, load: usize) {
        for member in 0..self.board.members {
            let mut topics: Vec<Topic> = self.held[member].keys().copied().collect();
            ordered::sort_by_key(&mut topics, |topic| Reverse(self.board.subscribers[*topic].len()));
            let mut topics = topics.into_iter().peekable();
            while let Some(topic) = topics.peek()
                && self.loads[member] > load
            {
                match self.held[member].get(topic).and_then(|held| held.kept.last()) {
                    Some(slot) => self.take(*slot, member),
                    None => drop(topics.next()),
                }
            }
        }
    }

    /// Gives the free partitions to the subscribers with the fewest, first those of topics with few subscribers.
    fn assign_free(&mut self) {
        let board = self.board;
        let mut topics: Vec<Topic> =
            (0..board.topics()).filter(|topic| !board.subscribers[*topic].is_empty()).collect();
        ordered::sort_by_key(&mut topics, |topic| board.subscribers[*topic].len());
        for topic in topics {
            let ranked = board.subscribers[topic].iter().map(|member| Reverse((self.loads[*member], *member)));
            let mut ranked: BinaryHeap<_> = ranked.collect();
            for slot in board.slots_of[topic].iter().copied() {
                if self.owners[slot].is_none() {
                    let Reverse((load, member)) = ranked.pop().expect("the topic has subscribers");
                    self.give(slot, member);
                    ranked.push(Reverse((load + 1, member)));
                }
            }
        }
    }

    /// Takes partitions from the members with the most, until no chain leads to a member with at least two less.
    fn even_out(&mut self) {
        let mut search = Search::new(self.board);
        let mut ranked: BTreeSet<(usize, Member)> = self.loads.iter().copied().zip(0..).collect_tree();
        while let Some((load, member)) = ranked.last().copied() {
            match search.chain(self, member, Steps::Any, |loads, other| loads[other] + 2 <= load) {
                Some(chain) => {
                    let end = chain.last().map_or(member, |step| step.to);
                    ranked.remove(&(self.loads[member], member));
                    ranked.remove(&(self.loads[end], end));
                    self.walk(&chain);
                    ranked.insert((self.loads[member], member));
                    ranked.insert((self.loads[end], end));
                }
                // No chain leaves the visited members, and all of them have at most one partition less than the highest
                // load. So no later chain from a member with the same or a lower load can improve anything there.
                None => search.settle(|settled| {
                    ranked.remove(&(self.loads[settled], settled));
                }),
            }
        }
    }

    /// Returns partitions to their former owners if no other member loses a former partition and the distribution stays
    /// equally even. Returns whether it moved any: this may allow further returns.
    fn send_home(&mut self) -> bool {
        let mut lost: Vec<PartitionSlot> = (0..self.board.partitions()).collect();
        lost.retain(|slot| self.claims[*slot].is_some() && self.owners[*slot] != self.claims[*slot]);
        ordered::sort_by_key(&mut lost, |slot| self.claims[*slot]);

        let mut search = Search::new(self.board);
        let mut sent = false;
        // The last search without a result: its start and its load limit.
        let mut failed = None;
        for slot in lost {
            let (Some(owner), Some(home)) = (self.owners[slot], self.claims[slot]) else { continue };
            let load = self.loads[owner];
            let is_known =
                failed.is_some_and(|(from, than)| from == home && load <= than) && !search.has_reached(owner);
            if owner == home || is_known {
                continue;
            }
            match search.chain(self, home, Steps::Loose, |loads, other| other == owner || loads[other] < load) {
                Some(chain) => {
                    self.take(slot, owner);
                    self.give(slot, home);
                    self.walk(&chain);
                    (sent, failed) = (true, None);
                }
                None => failed = Some((home, load)),
            }
        }
        sent
    }

    fn walk(&mut self, chain: &[Step]) {
        for step in chain {
            let slot = self.held[step.from][&step.topic].best_for(step.to, self.claims);
            self.take(slot, step.from);
            self.give(slot, step.to);
        }
    }

    fn give(&mut self, slot: PartitionSlot, member: Member) {
        let held = self.held[member].entry(self.board.topic_of[slot]).or_default();
        if self.claims[slot] == Some(member) {
            held.kept.push(slot)
        } else {
            held.loose.push(slot)
        }
        self.owners[slot] = Some(member);
        self.loads[member] += 1;
    }

    fn take(&mut self, slot: PartitionSlot, member: Member) {
        let topic = self.board.topic_of[slot];
        let held = self.held[member].get_mut(&topic).expect("the member has the partition");
        let list = if self.claims[slot] == Some(member) { &mut held.kept } else { &mut held.loose };
        // Searches from the end, where `best_for` usually takes it from.
        let at = list.iter().rposition(|other| *other == slot).expect("the member has the partition");
        list.remove(at);
        if held.kept.is_empty() && held.loose.is_empty() {
            self.held[member].remove(&topic);
        }
        self.owners[slot] = None;
        self.loads[member] -= 1;
    }
}

impl Held {
    /// The partition to hand over to `to`: one that it owned before, else one that can move without a loss.
    fn best_for(&self, to: Member, claims: &[Option<Member>]) -> PartitionSlot {
        let own = self.loose.iter().rfind(|slot| claims[**slot] == Some(to));
        *own.or(self.loose.last()).or(self.kept.last()).expect("the list is never empty")
    }
}

/// The steps that a chain may contain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Steps {
    /// All steps. Those that take a former partition are used only if there is no other way.
    Any,
    /// Steps that take no former partition.
    Loose,
}

/// The search for chains: breadth first, with steps without a loss before the others.
struct Search<'a> {
    board: &'a Board,
    /// Members that no search needs to visit again.
    settled: Vec<bool>,
    /// For each member, the step that reached it.
    via: Vec<Option<Step>>,
    seen: Vec<bool>,
    reached: Vec<Member>,
    looked_at: Vec<Topic>,
}

impl<'a> Search<'a> {
    fn new(board: &'a Board) -> Self {
        Self {
            board,
            settled: vec![false; board.members],
            via: vec![None; board.members],
            seen: vec![false; board.topics()],
            reached: Vec::new(),
            looked_at: Vec::new(),
        }
    }

    /// The chain of steps from a member to one that meets `goal`; empty if it meets it itself.
    fn chain(
        &mut self,
        shares: &Shares,
        from: Member,
        steps: Steps,
        goal: impl Fn(&[usize], Member) -> bool,
    ) -> Option<Vec<Step>> {
        self.forget();
        self.reached.push(from);
        if goal(&shares.loads, from) {
            return Some(Vec::new());
        }
        let mut open = VecDeque::new();
        self.open(shares, from, steps, &mut open);
        while let Some((owner, topic)) = open.pop_front() {
            if self.seen[topic] {
                continue;
            }
            self.seen[topic] = true;
            self.looked_at.push(topic);
            let new = self.board.subscribers[topic].iter().copied().filter(|to| self.is_new(*to, from));
            let goals = new.filter(|member| goal(&shares.loads, *member));
            if let Some(end) = goals.min_by_key(|member| shares.loads[*member]) {
                let mut chain = self.trace(from, owner);
                chain.push(Step { from: owner, topic, to: end });
                return Some(chain);
            }
            for to in self.board.subscribers[topic].iter().copied() {
                if self.is_new(to, from) {
                    self.via[to] = Some(Step { from: owner, topic, to });
                    self.reached.push(to);
                    self.open(shares, to, steps, &mut open);
                }
            }
        }
        None
    }

    /// Whether the last search visited a member, other than its start and its end.
    fn has_reached(&self, member: Member) -> bool {
        self.via[member].is_some()
    }

    /// Excludes the members that the last search visited from all later searches.
    fn settle(&mut self, mut each: impl FnMut(Member)) {
        for member in &self.reached {
            self.settled[*member] = true;
            each(*member);
        }
    }

    fn is_new(&self, member: Member, from: Member) -> bool {
        member != from && self.via[member].is_none() && !self.settled[member]
    }

    fn open(&self, shares: &Shares, owner: Member, steps: Steps, open: &mut VecDeque<(Member, Topic)>) {
        for (topic, held) in shares.held[owner].iter().filter(|(topic, _)| !self.seen[**topic]) {
            match (held.loose.is_empty(), steps) {
                (false, _) => open.push_front((owner, *topic)),
                (true, Steps::Any) => open.push_back((owner, *topic)),
                (true, Steps::Loose) => {}
            }
        }
    }

    fn trace(&self, from: Member, end: Member) -> Vec<Step> {
        let mut chain = Vec::new();
        let mut at = end;
        while at != from {
            let step = self.via[at].expect("reached by a step");
            chain.push(step);
            at = step.from;
        }
        chain.reverse();
        chain
    }

    fn forget(&mut self) {
        self.reached.drain(..).for_each(|member| self.via[member] = None);
        self.looked_at.drain(..).for_each(|topic| self.seen[topic] = false);
    }
}

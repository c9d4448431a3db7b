//! Where the replicas of existing partitions should be. The goals, by rank:
//!
//! 1. The replicas of a partition are in different racks.
//! 2. The nodes have equally many replicas of each topic.
//! 3. They have about equally many bytes.
//! 4. They have equally many replicas in all.
//!
//! Each step serves one goal and harms none of a higher rank. So the search ends, and finds nothing in its own result.
//! Not here: new partitions (`placement`), and how the replicas get to their nodes (`levada_metadata`).

mod leaders;

use std::cell::Cell;
use std::collections::BTreeSet;

use levada_model::{NodeId, limits, ordered};

use crate::nodes::Nodes;

/// A partition as a rebalance sees it.
#[derive(Clone, Debug)]
pub struct PartitionLoad {
    /// The index of the partition's topic in the caller's list.
    pub topic: usize,
    /// The partition's replicas. The first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The size of one replica.
    pub bytes: u64,
    /// Whether the partition counts as load but must not move.
    pub is_fixed: bool,
}

/// Nodes and partitions are indexes into its lists.
struct Search {
    /// For each node, the first node of its rack.
    racks: Vec<usize>,
    takes_copies: Vec<bool>,
    /// The partitions, smallest first, as in all lists of them.
    parts: Vec<PlannedPartition>,
    /// The partitions of each topic.
    topics: Vec<Vec<usize>>,
    /// The partitions of each node.
    held: Vec<BTreeSet<usize>>,
    /// The number of replicas, by topic and node.
    counts: Vec<Vec<usize>>,
    bytes: Vec<i64>,
    mean_bytes: i64,
    checks: Checks,
}

struct PlannedPartition {
    /// The partition's index in the caller's list.
    input_index: usize,
    topic: usize,
    bytes: i64,
    is_fixed: bool,
    from: Vec<usize>,
    to: Vec<usize>,
}

/// One replica goes to another node, and maybe one of the same topic comes back.
#[derive(Clone, Copy)]
struct Step {
    source: usize,
    target: usize,
    part: usize,
    back: Option<usize>,
}

/// How many candidates a search may still check. Its result is valid after each step.
struct Checks(Cell<u64>);

/// The best replicas for each of these partitions. Only nodes that accept work take part, and those in `full` get no
/// copy.
pub fn balance(nodes: &Nodes, full: &[NodeId], partitions: &[PartitionLoad]) -> Vec<Vec<NodeId>> {
    let ids: Vec<_> = nodes.working().collect();
    let mut search = Search::new(nodes, &ids, full, partitions);
    search.run();
    let Search { mut parts, topics, .. } = search;
    leaders::spread(&mut parts, &topics, ids.len());
    let mut best: Vec<_> = partitions.iter().map(|partition| partition.replicas.clone()).collect();
    for part in parts {
        if part.to[0] != part.from[0] || part.to.iter().any(|node| !part.from.contains(node)) {
            best[part.input_index] = part.to.iter().map(|node| ids[*node]).collect();
        }
    }
    best
}

impl Search {
    fn new(nodes: &Nodes, ids: &[NodeId], full: &[NodeId], partitions: &[PartitionLoad]) -> Self {
        let mut parts: Vec<_> = partitions
            .iter()
            .enumerate()
            .filter_map(|(at, partition)| PlannedPartition::new(at, partition, ids))
            .collect();
        ordered::sort_by_key(&mut parts, |part| part.bytes);
        let topic_count = parts.iter().map(|part| part.topic + 1).max().unwrap_or(0);
        let racks = ids.iter().enumerate().map(|(node, id)| {
            let rack = nodes.rack(*id);
            ids.iter().position(|other| rack.is_some() && nodes.rack(*other) == rack).unwrap_or(node)
        });
        let mut topics = vec![Vec::new(); topic_count];
        let mut counts = vec![vec![0; ids.len()]; topic_count];
        let mut held = vec![BTreeSet::new(); ids.len()];
        let mut bytes = vec![0; ids.len()];
        for (index, part) in parts.iter().enumerate() {
            topics[part.topic].push(index);
            for &node in &part.to {
                held[node].insert(index);
                counts[part.topic][node] += 1;
                bytes[node] += part.bytes;
            }
        }
        let mean_bytes = bytes.iter().sum::<i64>() / ids.len().max(1) as i64;
        let takes_copies = ids.iter().map(|id| !full.contains(id)).collect();
        let racks = racks.collect();
        let checks = Checks::new();
        Self { racks, takes_copies, parts, topics, held, counts, bytes, mean_bytes, checks }
    }

    fn run(&mut self) {
        for part in 0..self.parts.len() {
            self.repeat(&|search| search.rack_step(part));
        }
        let mut has_changed = true;
        while has_changed {
            for topic in 0..self.topics.len() {
                self.repeat(&|search| search.topic_step(topic));
            }
            has_changed = self.repeat(&Self::bytes_step) | self.repeat(&Self::total_step);
        }
    }

    /// Takes steps while there are any. Returns whether there was one.
    fn repeat(&mut self, find: &dyn Fn(&Self) -> Option<Step>) -> bool {
        let mut has_changed = false;
        while let Some(Step { source, target, part, back }) = find(self) {
            self.move_replica(part, source, target);
            if let Some(back) = back {
                self.move_replica(back, target, source);
            }
            has_changed = true;
        }
        has_changed
    }

    fn rack_step(&self, part: usize) -> Option<Step> {
        let PlannedPartition { topic, to, .. } = &self.parts[part];
        let source =
            to.iter().copied().max_by_key(|node| (self.mates(part, *node, *node), self.load(*topic, *node)))?;
        let mates = Some(self.mates(part, source, source)).filter(|mates| *mates > 0)?;
        let targets = (0..self.racks.len()).filter(|node| self.can_move(part, source, *node));
        let target = targets.min_by_key(|node| (self.mates(part, *node, source), self.load(*topic, *node)))?;
        (self.mates(part, target, source) < mates).then_some(Step { source, target, part, back: None })
    }

    /// Finds a step that evens out a topic, with the smallest partition. If a node then lacks bytes, a later step
    /// exchanges that partition.
    fn topic_step(&self, topic: usize) -> Option<Step> {
        let counts = &self.counts[topic];
        if counts.iter().max()? - counts.iter().min()? < 2 {
            return None;
        }
        self.find_step(&|node| self.load(topic, node), &|source, target| {
            let parts = if counts[source] >= counts[target] + 2 { &self.topics[topic][..] } else { &[] };
            let part = self.movable(parts.iter(), source, target).next()?;
            Some(Step { source, target, part, back: None })
        })
    }

    /// Finds a step that evens out the bytes, with the largest partition that is worth copying.
    fn bytes_step(&self) -> Option<Step> {
        self.find_step(&|node| (0, self.bytes[node], self.held[node].len()), &|source, target| {
            if self.gain(source, target, 1) <= 0 {
                return None;
            }
            self.movable(self.held[source].iter().rev(), source, target).find_map(|part| {
                let alone = Step { source, target, part, back: None };
                if self.keeps_topic_even(part, source, target) && self.is_worth(alone) {
                    return Some(alone);
                }
                let back = self.movable(self.topics[self.parts[part].topic].iter(), target, source).next()?;
                Some(Step { back: Some(back), ..alone }).filter(|exchange| self.is_worth(*exchange))
            })
        })
    }

    fn total_step(&self) -> Option<Step> {
        self.find_step(&|node| (self.held[node].len(), self.bytes[node], 0), &|source, target| {
            if self.held[source].len() < self.held[target].len() + 2 {
                return None;
            }
            let part = self.movable(self.held[source].iter(), source, target).find(|part| {
                self.keeps_topic_even(*part, source, target) && self.gain(source, target, self.parts[*part].bytes) >= 0
            })?;
            Some(Step { source, target, part, back: None })
        })
    }

    /// Offers pairs of nodes to `find`: first the one with the highest load and the one with the lowest.
    fn find_step(
        &self,
        load: &dyn Fn(usize) -> (usize, i64, usize),
        find: &dyn Fn(usize, usize) -> Option<Step>,
    ) -> Option<Step> {
        let mut order: Vec<_> = (0..self.racks.len()).collect();
        ordered::sort_by_key(&mut order, |node| load(*node));
        let pairs = (0..order.len()).rev().flat_map(|high| (0..high).map(move |low| (high, low)));
        pairs.take_while(|_| self.checks.take()).find_map(|(high, low)| find(order[high], order[low]))
    }

    fn movable<'a>(
        &'a self,
        parts: impl Iterator<Item = &'a usize>,
        source: usize,
        target: usize,
    ) -> impl Iterator<Item = usize> {
        parts.copied().take_while(|_| self.checks.take()).filter(move |part| self.can_move(*part, source, target))
    }

    fn can_move(&self, part: usize, source: usize, target: usize) -> bool {
        let PlannedPartition { is_fixed, to, .. } = &self.parts[part];
        let is_possible = !is_fixed && self.takes_copies[target] && to.contains(&source) && !to.contains(&target);
        is_possible && self.mates(part, target, source) <= self.mates(part, source, source)
    }

    /// How many replicas of a partition are in the rack of a node, without the one that would leave.
    fn mates(&self, part: usize, node: usize, leaving: usize) -> usize {
        self.parts[part].to.iter().filter(|other| **other != leaving && self.racks[**other] == self.racks[node]).count()
    }

    fn keeps_topic_even(&self, part: usize, source: usize, target: usize) -> bool {
        let counts = &self.counts[self.parts[part].topic];
        counts[source] > counts[target]
    }

    /// Whether each byte that the step adds to the copying removes a byte of imbalance.
    fn is_worth(&self, Step { source, target, part, back }: Step) -> bool {
        let part = &self.parts[part];
        let back = back.map(|back| &self.parts[back]);
        let gain = self.gain(source, target, part.bytes - back.map_or(0, |back| back.bytes));
        gain > 0 && gain >= part.cost(source, target) + back.map_or(0, |back| back.cost(target, source))
    }

    /// How much less imbalance the two nodes have after these bytes have moved.
    fn gain(&self, source: usize, target: usize, bytes: i64) -> i64 {
        let source = self.bytes[source];
        let target = self.bytes[target];
        self.imbalance(source) + self.imbalance(target)
            - self.imbalance(source - bytes)
            - self.imbalance(target + bytes)
    }

    /// How far the bytes of a node are beyond the tolerance around the mean.
    fn imbalance(&self, bytes: i64) -> i64 {
        let share = self.mean_bytes / 100 * limits::REBALANCE_TOLERANCE_PERCENT.cast_signed();
        ((bytes - self.mean_bytes).abs() - share.max(limits::REBALANCE_TOLERANCE_BYTES.cast_signed())).max(0)
    }

    /// A difference of bytes within the tolerance does not count, so that the numbers of replicas decide then.
    fn load(&self, topic: usize, node: usize) -> (usize, i64, usize) {
        let bytes = self.imbalance(self.bytes[node]) * (self.bytes[node] - self.mean_bytes).signum();
        (self.counts[topic][node], bytes, self.held[node].len())
    }

    fn move_replica(&mut self, index: usize, source: usize, target: usize) {
        let part = &mut self.parts[index];
        part.to.iter_mut().filter(|node| **node == source).for_each(|node| *node = target);
        self.held[source].remove(&index);
        self.held[target].insert(index);
        self.counts[part.topic][source] -= 1;
        self.counts[part.topic][target] += 1;
        self.bytes[source] -= part.bytes;
        self.bytes[target] += part.bytes;
    }
}

impl PlannedPartition {
    /// Returns `None` if a replica is on a node that does not take part.
    fn new(input_index: usize, partition: &PartitionLoad, ids: &[NodeId]) -> Option<Self> {
        let PartitionLoad { topic, ref replicas, bytes, is_fixed } = *partition;
        let from: Vec<_> = replicas.iter().map(|id| ids.binary_search(id).ok()).collect::<Option<_>>()?;
        (!from.is_empty()).then(|| Self {
            input_index,
            topic,
            bytes: bytes.cast_signed(),
            is_fixed,
            to: from.clone(),
            from,
        })
    }

    /// How many more bytes must be copied after this move. A replica that returns to its node saves its copy.
    fn cost(&self, source: usize, target: usize) -> i64 {
        self.bytes * (i64::from(self.from.contains(&source)) - i64::from(self.from.contains(&target)))
    }
}

impl Checks {
    fn new() -> Self {
        Self(Cell::new(limits::REBALANCE_CHECKS_MAX))
    }

    /// Returns whether one was left.
    fn take(&self) -> bool {
        self.0.replace(self.0.get().saturating_sub(1)) > 0
    }
}

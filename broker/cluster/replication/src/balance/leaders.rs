//! Which replicas should lead: equally many of each topic on each node, and then equally many in all. That copies
//! nothing.
//!
//! A node may share no partition with the one that has too few. Then leaderships pass along a chain of nodes.

use std::collections::VecDeque;

use levada_model::ordered;

use super::{Checks, PlannedPartition};

struct Leaders<'a> {
    parts: &'a mut [PlannedPartition],
    /// The number of leaderships, by topic and node.
    counts: Vec<Vec<usize>>,
    totals: Vec<usize>,
    checks: Checks,
}

/// The leadership of a partition goes from one node to another.
#[derive(Clone, Copy)]
struct Link {
    source: usize,
    target: usize,
    /// The position of the partition in the list of `source`.
    position: usize,
}

/// Reorders the replicas. `topics` has the partitions of each topic.
pub(super) fn spread(parts: &mut [PlannedPartition], topics: &[Vec<usize>], node_count: usize) {
    let mut counts = vec![vec![0; node_count]; topics.len()];
    let mut totals = vec![0; node_count];
    for part in &mut *parts {
        put_first(&mut part.to, part.from[0]);
        counts[part.topic][part.to[0]] += 1;
        totals[part.to[0]] += 1;
    }
    let all: Vec<_> = (0..parts.len()).collect();
    let mut leaders = Leaders { parts, counts, totals, checks: Checks::new() };
    for topic in topics.iter().filter(|topic| topic.len() > 1) {
        leaders.even_out(topic, false);
    }
    leaders.even_out(&all, true);
}

impl Leaders<'_> {
    /// Spreads the leaders of these partitions. With `keeps_topics`, no topic becomes less even.
    fn even_out(&mut self, parts: &[usize], keeps_topics: bool) {
        let mut led = vec![Vec::new(); self.totals.len()];
        parts.iter().for_each(|part| led[self.parts[*part].to[0]].push(*part));
        while let Some(chain) = self.find_chain(&led, keeps_topics) {
            for Link { source, target, position } in chain {
                let index = led[source].swap_remove(position);
                led[target].push(index);
                let part = &mut self.parts[index];
                put_first(&mut part.to, target);
                self.counts[part.topic][source] -= 1;
                self.counts[part.topic][target] += 1;
                self.totals[source] -= 1;
                self.totals[target] += 1;
            }
        }
    }

    /// A chain from a node to one that leads at least two partitions fewer, its last link first.
    fn find_chain(&self, led: &[Vec<usize>], keeps_topics: bool) -> Option<Vec<Link>> {
        let mut order: Vec<_> = (0..led.len()).collect();
        ordered::sort_by_key(&mut order, |node| (led[*node].len(), self.totals[*node]));
        // A node that a failed search has reached leads to no success from a later start either.
        let mut is_reached = vec![false; led.len()];
        let mut links = vec![None; led.len()];
        for &start in order.iter().rev().take_while(|node| led[**node].len() >= led[order[0]].len() + 2) {
            let mut queue = VecDeque::new();
            if !is_reached[start] {
                queue.push_back(start);
            }
            is_reached[start] = true;
            while let Some(source) = queue.pop_front() {
                for link in self.links_from(source, &led[source], keeps_topics) {
                    if !std::mem::replace(&mut is_reached[link.target], true) {
                        links[link.target] = Some(link);
                        queue.push_back(link.target);
                    }
                    if is_reached[order[0]] {
                        break;
                    }
                }
            }
            let end = *order.iter().find(|node| is_reached[**node])?;
            if led[start].len() >= led[end].len() + 2 {
                return Some(std::iter::successors(links[end], |link| links[link.source]).collect());
            }
        }
        None
    }

    fn links_from(&self, source: usize, led: &[usize], keeps_topics: bool) -> impl Iterator<Item = Link> {
        let parts = led.iter().map(|part| &self.parts[*part]).enumerate().take_while(|_| self.checks.take());
        parts.filter(|(_, part)| !part.is_fixed).flat_map(move |(position, part)| {
            let counts = &self.counts[part.topic];
            let targets = part.to[1..].iter().filter(move |target| !keeps_topics || counts[source] > counts[**target]);
            targets.map(move |&target| Link { source, target, position })
        })
    }
}

fn put_first(replicas: &mut [usize], node: usize) {
    if let Some(position) = replicas.iter().position(|replica| *replica == node) {
        replicas[..=position].rotate_right(1);
    }
}

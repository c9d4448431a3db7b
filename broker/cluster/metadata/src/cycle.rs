//! Cycles: processors that pass records back to their own sources. One record may become many on each pass, until the
//! disk is full.
//!
//! The steps are not considered here: a filter that stops a record today may let the next one pass.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::{fmt, iter};

use levada_model::{ProcessorName, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Image, ProcessorSpec};

/// A path from a source of a processor back to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cycle {
    /// Whether the processor writes to it as dead letters.
    pub by_dead_letters: bool,
    hops: Vec<Hop>,
}

/// One step of a path: a processor, with a source and a topic to which it writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Hop {
    processor: ProcessorName,
    from: TopicName,
    to: TopicName,
}

/// Whether a path may lead through the dead letters with a processor's state.
#[derive(Clone, Copy)]
enum StateLetters {
    Counted,
    Ignored,
}

impl Cycle {
    /// The field of the processor's document with which the cycle begins, as a JSON pointer.
    pub fn pointer(&self, spec: &ProcessorSpec) -> String {
        let to = self.hops.first().map_or(&spec.sink, |first| &first.to);
        match spec.output_fields().into_iter().find(|(_, topic)| *topic == to) {
            _ if self.by_dead_letters => "/on_error/topic".to_owned(),
            _ if *to == spec.sink => "/sink/topic".to_owned(),
            Some((pointer, _)) => pointer,
            None => "/late/topic".to_owned(),
        }
    }

    /// The cycle in words, without the names and the topics of the other processors for which `is_visible` is false.
    pub fn describe(&self, is_visible: impl Fn(&ProcessorName) -> bool) -> String {
        let mut steps = Vec::new();
        for (index, Hop { processor, from, to }) in self.hops.iter().enumerate() {
            if index == 0 || is_visible(processor) {
                steps.push(format!("from {from} to {to} by processor {processor}"));
            } else {
                steps.push("then through processors that you may not see".to_owned());
            }
        }
        steps.dedup();
        format!("the processors form a cycle: {}", steps.join(", "))
    }
}

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(|_| true))
    }
}

impl Image {
    /// The warning for a webhook or a processor whose outputs come back to its sources through replies. Such a cycle is
    /// allowed, because a server can end it, as with the last page of a list. The text has no name, because it goes to
    /// every reader.
    pub fn reply_cycle_warning(&self, sources: &[&TopicName], outputs: BTreeSet<TopicName>) -> Option<String> {
        let replies: Vec<_> = self
            .webhooks
            .values()
            .filter_map(|webhook| Some((&webhook.topic, &webhook.replies.as_ref()?.topic)))
            .collect();
        if replies.is_empty() {
            return None;
        }
        let mut open: Vec<_> = outputs.iter().cloned().collect();
        let mut reached = outputs;
        while let Some(topic) = open.pop() {
            if sources.contains(&&topic) {
                let warning = "its records come back to it in a cycle through the reply_topic of a webhook, so the calls never end \
                               unless a filter stops them; add one, or use another topic";
                return Some(warning.to_owned());
            }
            let readers = self.processors.values().filter(|processor| processor.spec.source(&topic).is_some());
            let of_webhooks = replies.iter().filter(|(from, _)| **from == topic).map(|(_, to)| TopicName::clone(to));
            let next = readers.flat_map(|reader| reader.spec.outputs()).chain(of_webhooks);
            open.extend(next.filter(|next| reached.insert(next.clone())));
        }
        None
    }
}

/// The shortest cycle that a processor forms with these others.
pub fn find_cycle<'a>(
    name: &ProcessorName,
    spec: &ProcessorSpec,
    others: impl Iterator<Item = (&'a ProcessorName, &'a ProcessorSpec)>,
) -> Option<Cycle> {
    shortest_cycle(name, spec, others, StateLetters::Counted)
}

/// Like [`find_cycle`], for the refusal of a command. That must be the same in every release, so it ignores the dead
/// letters with state. A processor that closes a cycle through them is stored, but does not start.
pub(crate) fn find_refused_cycle<'a>(
    name: &ProcessorName,
    spec: &ProcessorSpec,
    others: impl Iterator<Item = (&'a ProcessorName, &'a ProcessorSpec)>,
) -> Option<Cycle> {
    shortest_cycle(name, spec, others, StateLetters::Ignored)
}

fn shortest_cycle<'a>(
    name: &ProcessorName,
    spec: &ProcessorSpec,
    others: impl Iterator<Item = (&'a ProcessorName, &'a ProcessorSpec)>,
    state_letters: StateLetters,
) -> Option<Cycle> {
    let own = hops(name, spec, state_letters);
    let mut from: BTreeMap<TopicName, Vec<Hop>> = BTreeMap::new();
    let others = others.filter(|(other, _)| *other != name).flat_map(|(other, spec)| hops(other, spec, state_letters));
    for (hop, _) in others.chain(own.iter().cloned()) {
        from.entry(hop.from.clone()).or_default().push(hop);
    }
    let cycles = own.into_iter().filter_map(|(first, by_dead_letters)| {
        let back = shortest_path(&from, &first.to, &first.from)?;
        Some(Cycle { by_dead_letters, hops: iter::once(first).chain(back).collect() })
    });
    cycles.min_by_key(|cycle| cycle.hops.len())
}

/// The topics to which a processor writes, and whether as dead letters.
fn hops(name: &ProcessorName, spec: &ProcessorSpec, state_letters: StateLetters) -> Vec<(Hop, bool)> {
    let of_state = match state_letters {
        StateLetters::Counted => spec.state_dead_letter_topic(name),
        StateLetters::Ignored => None,
    };
    let mut hops = Vec::new();
    for source in &spec.sources {
        let letters = spec.dead_letter_topic(&source.topic);
        let outputs = spec.sinks().chain(spec.late_topic()).map(|topic| (topic.clone(), false));
        let letters = letters.into_iter().chain(of_state.clone());
        let targets = outputs.chain(letters.map(|letters| (letters, true)));
        hops.extend(targets.map(|(to, by_dead_letters)| {
            (Hop { processor: name.clone(), from: source.topic.clone(), to }, by_dead_letters)
        }));
    }
    hops
}

/// The shortest path from one topic to another; empty if they are the same.
fn shortest_path(from: &BTreeMap<TopicName, Vec<Hop>>, begin: &TopicName, end: &TopicName) -> Option<Vec<Hop>> {
    // The hop by which each topic is reached.
    let mut reached: BTreeMap<&TopicName, Option<&Hop>> = BTreeMap::from([(begin, None)]);
    let mut next = VecDeque::from([begin]);
    while let Some(topic) = next.pop_front().filter(|topic| *topic != end) {
        for hop in from.get(topic).into_iter().flatten() {
            if !reached.contains_key(&hop.to) {
                reached.insert(&hop.to, Some(hop));
                next.push_back(&hop.to);
            }
        }
    }
    let mut path = Vec::new();
    let mut last = *reached.get(end)?;
    while let Some(hop) = last {
        path.push(hop.clone());
        last = reached[&hop.from];
    }
    path.reverse();
    Some(path)
}

//! Whether a reader's schema accepts all values of a writer's, by the rules that Confluent documents for JSON Schema.
//!
//! The rules compare keyword with keyword, so they can reject a pair that is compatible for another reason. They accept
//! three changes that a validator can notice: a new required property with a default, another `format`, and a new
//! branch of `oneOf` that overlaps an old one, unless `overlaps` finds a value.
//!
//! This file finds the branches and the parts that must fit each other. Not here: the rule for each keyword
//! (`keywords`).

mod keywords;

use std::collections::HashMap;

use levada_model::limits::SCHEMA_STEPS_MAX;
use levada_model::{CompatibilityPolicy, cancellation_point};

use super::JsonSchema;
use super::graph::{ANY, ARRAY, BOOLEAN, Graph, NULL, NUMBER, Node, NodeId, OBJECT, ROOT, STRING, Types, type_names};
use super::overlaps::Overlaps;
use super::pattern::Pattern;
use super::rules::PATH_NODES_MAX;
use crate::error::{Mismatch, shorten};

/// The maximum number of conflicts that one comparison reports.
const CONFLICTS_MAX: usize = 20;

/// A list of conflicts. Their pointers name properties, and have `*` for any property or item.
type Conflicts = Vec<Mismatch>;

/// The values that a writer can write at one place: those that fit all parts and have one of the types.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Written {
    parts: Vec<NodeId>,
    types: Types,
}

/// A node of the reader, what is written, and `is_reversed`.
type Pair = (NodeId, Written, bool);

struct TooComplex;

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    /// Whether reader and writer have swapped roles, as they do below `not`.
    is_reversed: bool,
    policy: CompatibilityPolicy,
    names: [&'a str; 2],
    /// The result for each pair. A pair counts as compatible while it is compared, so that cycles end.
    known: HashMap<Pair, Conflicts>,
    /// The pairs that count as compatible, oldest first. Each may rely on those before it.
    assumed: Vec<Pair>,
    /// The branch of each choice that fitted last. Versions keep the order of their branches, so the next search begins
    /// there.
    last_branches: HashMap<NodeId, usize>,
    matchers: HashMap<&'a str, Option<Pattern>>,
    overlaps: Overlaps<'a>,
    steps: usize,
    depth: usize,
}

pub(super) fn conflicts(
    [reader, writer]: [&JsonSchema; 2],
    policy: CompatibilityPolicy,
    names: [&str; 2],
) -> Vec<String> {
    let mut comparison = Comparison {
        reader: &reader.graph,
        writer: &writer.graph,
        is_reversed: false,
        policy,
        names,
        known: HashMap::new(),
        assumed: Vec::new(),
        last_branches: HashMap::new(),
        matchers: HashMap::new(),
        overlaps: Overlaps::new(reader, writer),
        steps: 0,
        depth: 0,
    };
    match comparison.compare_all(&[ROOT], vec![ROOT]) {
        Ok(conflicts) => conflicts.iter().map(Mismatch::to_string).collect(),
        Err(TooComplex) => {
            let [reader, writer] = names;
            vec![format!(
                "{reader} and {writer} are too complex to compare: simplify them, or set compatibility to NONE"
            )]
        }
    }
}

impl<'a> Comparison<'a> {
    /// Compares the values that fit all `writers` with each of `readers`.
    fn compare_all(&mut self, readers: &[NodeId], writers: Vec<NodeId>) -> Result<Conflicts, TooComplex> {
        let written = self.written(writers, ANY);
        let mut conflicts = Vec::new();
        for id in self.reader.with_parts(readers.to_vec(), &mut self.steps) {
            let mut found = self.compare(id, &written)?;
            if found.is_empty()
                && !self.is_reversed
                && let Some(value) = self.overlaps.find(id, &written.parts)
            {
                let own = format!("has two branches of oneOf for the value {}, which", shorten(&value.to_string()));
                found = vec![self.conflict(&own, "allows: use anyOf, or let only one branch take it")];
            }
            add(&mut conflicts, found);
        }
        self.spend(1)?;
        Ok(conflicts)
    }

    /// Compares with one node, without its parts.
    fn compare(&mut self, id: NodeId, written: &Written) -> Result<Conflicts, TooComplex> {
        self.spend(1 + written.parts.len())?;
        let pair = (id, written.clone(), self.is_reversed);
        if let Some(conflicts) = self.known.get(&pair) {
            self.steps += steps_to_copy(conflicts);
            return Ok(conflicts.clone());
        }
        if written.types == 0 {
            return Ok(Vec::new());
        }
        let assumptions = self.assumed.len();
        self.known.insert(pair.clone(), Vec::new());
        self.assumed.push(pair.clone());
        self.depth += 1;
        let conflicts = self.compare_cases(id, written)?;
        self.depth -= 1;
        if !conflicts.is_empty() {
            for doubtful in self.assumed.drain(assumptions..) {
                self.known.remove(&doubtful);
            }
            self.steps += steps_to_copy(&conflicts);
            self.known.insert(pair, conflicts.clone());
        }
        Ok(conflicts)
    }

    /// Compares each branch or type of the writer separately: these may fit even if the values as a whole do not.
    fn compare_cases(&mut self, id: NodeId, written: &Written) -> Result<Conflicts, TooComplex> {
        let node = &self.reader.nodes[id];
        if self.makes_exclusive(node, written) {
            return Ok(vec![self.conflict("has oneOf, where", "has anyOf: keep anyOf")]);
        }
        let choice = written.parts.iter().find(|part| !self.writer.nodes[**part].choices().is_empty());
        let mut cases = Vec::new();
        if node.choices().is_empty() {
            let whole = self.compare_keywords(node, written)?;
            if whole.is_empty() || choice.is_none() {
                return Ok(whole);
            }
        } else if choice.is_none() {
            let whole = self.choose(id, written)?;
            let types = [NULL, BOOLEAN, NUMBER, STRING, ARRAY, OBJECT].map(|types| types & written.types);
            if whole.is_empty() || types.contains(&written.types) {
                return Ok(whole);
            }
            cases.extend(types.map(|types| Written { types, ..written.clone() }));
        }
        for branch in choice.map_or(&[][..], |choice| self.writer.nodes[*choice].choices()) {
            let mut case = self.written(vec![branch.id], written.types);
            case.parts.extend(&written.parts);
            case.parts.retain(|part| Some(part) != choice);
            case.parts.sort_unstable();
            case.parts.dedup();
            self.spend(case.parts.len())?;
            cases.push(case);
        }
        let mut conflicts = Vec::new();
        for case in cases {
            add(&mut conflicts, self.compare(id, &case)?);
        }
        Ok(conflicts)
    }

    /// Whether `anyOf` becomes a `oneOf` whose branches share a type.
    fn makes_exclusive(&mut self, node: &Node, written: &Written) -> bool {
        let [has_any_of, has_one_of] =
            ["anyOf", "oneOf"].map(|keyword| self.parts(written).any(|part| part.children(keyword).len() > 1));
        let mut seen = 0;
        has_any_of
            && !has_one_of
            && node.children("oneOf").iter().any(|branch| {
                let types = self.reader.types_of(&self.reader.with_parts(vec![branch.id], &mut self.steps));
                let shared = seen & types & written.types;
                seen |= types;
                shared != 0 || self.steps > SCHEMA_STEPS_MAX
            })
    }

    /// Finds a branch that takes all written values. Otherwise returns the conflicts of the nearest branch.
    fn choose(&mut self, id: NodeId, written: &Written) -> Result<Conflicts, TooComplex> {
        let mut nearest: Option<Conflicts> = None;
        let mut allowed = 0;
        let branches = self.reader.nodes[id].choices();
        let start = self.last_branches.get(&id).copied().unwrap_or(0);
        for index in (start..start + branches.len()).map(|index| index % branches.len()) {
            self.spend(1)?;
            let parts = self.reader.with_parts(vec![branches[index].id], &mut self.steps);
            let types = self.reader.types_of(&parts);
            allowed |= types;
            if written.types & !types != 0 {
                continue;
            }
            let mut conflicts = Vec::new();
            for part in parts {
                add(&mut conflicts, self.compare(part, written)?);
            }
            if conflicts.is_empty() {
                self.last_branches.insert(id, index);
                return Ok(conflicts);
            }
            if nearest.as_ref().is_none_or(|nearest| conflicts.len() < nearest.len()) {
                nearest = Some(conflicts);
            }
        }
        Ok(nearest.unwrap_or_else(|| vec![self.type_conflict(allowed, written.types)]))
    }

    fn written(&mut self, ids: Vec<NodeId>, types: Types) -> Written {
        let parts = self.writer.with_parts(ids, &mut self.steps);
        Written { types: types & self.writer.types_of(&parts), parts }
    }

    fn parts<'w>(&self, written: &'w Written) -> impl Iterator<Item = &'a Node> + use<'a, 'w> {
        let nodes = &self.writer.nodes;
        written.parts.iter().map(move |id| &nodes[*id])
    }

    fn reverse(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
        self.is_reversed = !self.is_reversed;
    }

    fn spend(&mut self, steps: usize) -> Result<(), TooComplex> {
        cancellation_point();
        self.steps += steps;
        if self.steps > SCHEMA_STEPS_MAX || self.depth > PATH_NODES_MAX { Err(TooComplex) } else { Ok(()) }
    }

    fn type_conflict(&self, allowed: Types, written: Types) -> Mismatch {
        let [allowed, written] = [allowed, written].map(|types| match types {
            0 => "no value".to_owned(),
            ANY => "any value".to_owned(),
            _ => type_names(types).join(" or "),
        });
        self.conflict(&format!("allows {allowed}, and"), &format!("allows {written}: use the same type in both"))
    }

    /// A line with the reader's name, `own`, the writer's name, and `other`.
    fn conflict(&self, own: &str, other: &str) -> Mismatch {
        Mismatch::new(format!("{} {own} {} {other}", self.names[0], self.names[1]))
    }
}

fn add(conflicts: &mut Conflicts, more: Conflicts) {
    for conflict in more {
        if conflicts.len() < CONFLICTS_MAX && !conflicts.contains(&conflict) {
            conflicts.push(conflict);
        }
    }
}

fn steps_to_copy(conflicts: &[Mismatch]) -> usize {
    conflicts.iter().map(|conflict| 1 + conflict.pointer().len() / 64).sum()
}

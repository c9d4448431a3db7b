//! Whether a reader's schema accepts all values of a writer's, by the rules that Confluent documents for JSON Schema.
//!
//! The rules compare keyword with keyword, so they can reject a pair that is compatible for another reason. They accept three
//! changes that a validator can notice: a new required property with a default, another `format`, and a new branch of `oneOf`
//! that overlaps an old one, unless `overlaps` finds a value.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap, HashSet};

use levada_model::limits::SCHEMA_STEPS_MAX;
use levada_model::{CompatibilityPolicy, give_way};
use serde_json::Value;

use super::JsonSchema;
use super::graph::{
    ANY, ARRAY, BOOLEAN, Child, Graph, INTEGER, NULL, NUMBER, Node, NodeId, OBJECT, ROOT, STRING, Types, type_names,
    type_of,
};
use super::overlaps::Overlaps;
use super::pattern::{PROGRAMS_BYTES_MAX, Pattern};
use super::rules::PATH_NODES_MAX;
use super::steps::Steps;
use super::value::{names_in, order, weight_of};
use crate::error::{Mismatch, shorten};

/// Most conflicts that one comparison reports.
const CONFLICTS_MAX: usize = 20;
/// What compiling a pattern counts.
const PATTERN_STEPS: usize = 10_000;
/// Most memory for one compiled pattern.
const PROGRAM_BYTES: usize = PROGRAMS_BYTES_MAX / (SCHEMA_STEPS_MAX / PATTERN_STEPS);

/// Each limit, the types that it restricts, how a stricter limit compares with it, and its other keyword.
const LIMITS: [(&str, Types, Ordering, Option<&str>); 12] = [
    ("minimum", NUMBER, Ordering::Greater, Some("exclusiveMinimum")),
    ("maximum", NUMBER, Ordering::Less, Some("exclusiveMaximum")),
    ("exclusiveMinimum", NUMBER, Ordering::Greater, Some("minimum")),
    ("exclusiveMaximum", NUMBER, Ordering::Less, Some("maximum")),
    ("minLength", STRING, Ordering::Greater, None),
    ("maxLength", STRING, Ordering::Less, None),
    ("minItems", ARRAY, Ordering::Greater, None),
    ("maxItems", ARRAY, Ordering::Less, None),
    ("minContains", ARRAY, Ordering::Greater, None),
    ("maxContains", ARRAY, Ordering::Less, None),
    ("minProperties", OBJECT, Ordering::Greater, None),
    ("maxProperties", OBJECT, Ordering::Less, None),
];

/// The pointers name properties, and have `*` for any property or item.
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
    /// Below `not`, the graphs have changed their roles.
    is_reversed: bool,
    policy: CompatibilityPolicy,
    names: [&'a str; 2],
    /// A pair counts as compatible while it is compared, so that cycles end.
    known: HashMap<Pair, Conflicts>,
    /// The pairs that count as compatible, oldest first. Each may rely on those before it.
    assumed: Vec<Pair>,
    /// The branch of each choice that fitted last. Versions keep the order of their branches, so the next search begins there.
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

    /// If the written values do not fit as a whole, each branch of the writer, or each type, may fit in its own way.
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

    fn compare_keywords(&mut self, node: &'a Node, written: &Written) -> Result<Conflicts, TooComplex> {
        if written.types & !node.types != 0 {
            return Ok(vec![self.type_conflict(node.types, written.types)]);
        }
        self.spend(node.children.iter().map(|child| 1 + child.name.len() / 64).sum())?;
        let mut conflicts = Vec::from_iter(self.compare_values(node, written));
        for (keyword, rule) in &node.rules {
            if !self.is_implied(keyword, rule, written)? {
                let rule = rule.to_string();
                self.spend(rule.len() / 64)?;
                let own = format!("has {keyword} {}, and", shorten(&rule));
                conflicts.push(self.conflict(&own, "allows more: use the same rule in both"));
            }
        }
        if written.types & OBJECT != 0 {
            add(&mut conflicts, self.compare_required(node, written)?);
            add(&mut conflicts, self.compare_properties(node, written)?);
            add(&mut conflicts, self.compare_other_properties(node, written)?);
        }
        if written.types & ARRAY != 0 {
            add(&mut conflicts, self.compare_items(node, written)?);
        }
        for child in &node.children {
            if !self.has_counterpart(child, written)? {
                let own = format!("has a rule in {} that", child.keyword);
                add(&mut conflicts, vec![self.conflict(&own, "lacks: use the same rule in both")]);
            }
        }
        Ok(conflicts)
    }

    fn compare_values(&mut self, node: &Node, written: &Written) -> Option<Mismatch> {
        let allowed: HashSet<&Value> = node.values()?.iter().collect();
        let few = [Value::Null, true.into(), false.into()];
        let listed = self.parts(written).filter_map(Node::values).min_by_key(|values| values.len());
        self.steps += allowed.iter().copied().chain(listed.unwrap_or_default()).map(weight_of).sum::<usize>();
        if listed.is_none() && written.types & !(NULL | BOOLEAN) != 0 {
            return Some(self.conflict("allows only some values, and", "allows all: use the same enum in both"));
        }
        let lost = listed
            .unwrap_or(&few)
            .iter()
            .find(|value| type_of(value) & written.types != 0 && !allowed.contains(value))?;
        let own = format!("lacks the value {}, which", shorten(&lost.to_string()));
        Some(self.conflict(&own, "allows: use the same enum in both"))
    }

    /// Whether the written values follow a rule that has no schema.
    fn is_implied(&mut self, keyword: &str, rule: &Value, written: &Written) -> Result<bool, TooComplex> {
        self.spend(weight_of(rule) * written.parts.len().max(1))?;
        let mut given = self.parts(written).filter_map(|part| part.rule(keyword));
        if let Some(&(_, types, stricter, other)) = LIMITS.iter().find(|limit| limit.0 == keyword) {
            let mut others = self.parts(written).filter_map(|part| part.rule(other?));
            let is_exclusive = keyword.starts_with("exclusive");
            return Ok(written.types & types == 0
                || types != NUMBER && stricter == Ordering::Greater && *rule == 0
                || given.any(|limit| order(limit, rule) != stricter.reverse())
                || others.any(|limit| order(limit, rule) == stricter || !is_exclusive && limit == rule));
        }
        Ok(match keyword {
            "pattern" => written.types & STRING == 0 || given.any(|pattern| pattern == rule),
            "uniqueItems" => written.types & ARRAY == 0 || *rule == false || given.any(|is_unique| *is_unique == true),
            "multipleOf" => {
                written.types & NUMBER == 0
                    || given.any(|factor| is_multiple(factor, rule))
                    || written.types & NUMBER == INTEGER && is_multiple(&1.into(), rule)
            }
            "dependentRequired" if written.types & OBJECT != 0 => {
                rule.as_object().into_iter().flatten().all(|(name, names)| {
                    names_in(Some(names)).all(|needed| {
                        self.parts(written).any(|part| {
                            has_name(part.rule("required"), needed)
                                || has_name(part.rule(keyword).map(|all| &all[name]), needed)
                        })
                    })
                })
            }
            _ => true,
        })
    }

    fn compare_required(&mut self, node: &Node, written: &Written) -> Result<Conflicts, TooComplex> {
        let mut conflicts = Vec::new();
        for name in names_in(node.rule("required")) {
            self.spend(1)?;
            let property =
                self.reader.with_parts(node.child("properties", name).into_iter().collect(), &mut self.steps);
            let has_default = property.iter().any(|id| self.reader.nodes[*id].note("default").is_some());
            if !has_default && !self.parts(written).any(|part| has_name(part.rule("required"), name)) {
                let conflict = self.conflict(
                    "requires this property, and",
                    "does not: give it a default, or use the same required in both",
                );
                add(&mut conflicts, vec![conflict.within(name)]);
            }
        }
        Ok(conflicts)
    }

    fn compare_properties(&mut self, node: &'a Node, written: &Written) -> Result<Conflicts, TooComplex> {
        let mut declared: Vec<_> = node.children("properties").iter().collect();
        if other_properties(node).is_some() || !node.children("patternProperties").is_empty() {
            declared.extend(self.parts(written).flat_map(|part| part.children("properties")));
        }
        self.spend(declared.iter().map(|child| (1 + child.name.len() / 64) * written.parts.len().max(1)).sum())?;
        let mut conflicts = Vec::new();
        for name in declared.iter().map(|child| child.name.as_str()).collect::<BTreeSet<_>>() {
            let readers = self.schemas_of(node, name)?;
            let mut writers = Vec::new();
            for part in self.parts(written) {
                writers.extend(self.schemas_of(part, name)?);
            }
            let is_new = self.parts(written).all(|part| part.child("properties", name).is_none());
            let is_open = is_new && writers.iter().all(|id| allows_all(&self.writer.nodes[*id]));
            // A branch of the writer may declare it. `compare_cases` then tries the branches.
            let has_branches = self.parts(written).any(|part| !part.choices().is_empty());
            if is_open && !has_branches && self.policy == CompatibilityPolicy::Lenient {
                continue;
            }
            let mut found = self.compare_all(&readers, writers)?;
            if !found.is_empty() && is_open {
                let rest = "allows any value for it, because its object is open: set compatibilityPolicy: LENIENT for the \
                            subject, or write additionalProperties: false from the first version on";
                found = vec![self.conflict("has this property, and", rest)];
            } else if !found.is_empty()
                && node.child("properties", name).is_none()
                && self.reader.types_of(&readers) == 0
            {
                let rest = "has it: keep the property in both, or remove additionalProperties: false";
                found = vec![self.conflict("lacks this property and allows no others, but", rest)];
            }
            add(&mut conflicts, within(found, name));
        }
        Ok(conflicts)
    }

    /// The properties that no side declares. Patterns with different texts count as different sets of names.
    fn compare_other_properties(&mut self, node: &Node, written: &Written) -> Result<Conflicts, TooComplex> {
        let patterns: Vec<_> = self.parts(written).flat_map(|part| part.children("patternProperties")).collect();
        let known: HashSet<_> = patterns.iter().map(|pattern| &pattern.name).collect();
        self.spend(patterns.iter().map(|pattern| 1 + pattern.name.len() / 64).sum())?;
        let new = node.children("patternProperties").iter().filter(|pattern| !known.contains(&pattern.name));
        let readers: Vec<_> = new.map(|pattern| pattern.id).chain(other_properties(node)).collect();
        let mut conflicts = self.compare_all(&readers, self.parts(written).filter_map(other_properties).collect())?;
        if !conflicts.is_empty() && self.reader.types_of(&readers) == 0 {
            conflicts = vec![
                self.conflict("allows no other properties, and", "does: use the same additionalProperties in both"),
            ];
        }
        for pattern in patterns {
            let same = node.child("patternProperties", &pattern.name).map(|id| vec![id]);
            add(&mut conflicts, self.compare_all(same.as_ref().unwrap_or(&readers), vec![pattern.id])?);
        }
        Ok(within(conflicts, "*"))
    }

    fn compare_items(&mut self, node: &Node, written: &Written) -> Result<Conflicts, TooComplex> {
        let positions =
            self.parts(written).chain([node]).map(|part| part.children("prefixItems").len()).max().unwrap_or(0);
        let limit = self.parts(written).filter_map(|part| part.rule("maxItems")?.as_u64()).min().unwrap_or(u64::MAX);
        let mut conflicts = Vec::new();
        for index in (0..=positions).take_while(|index| (*index as u64) < limit) {
            self.spend(written.parts.len())?;
            let writers = self.parts(written).filter_map(|part| item(part, index)).collect();
            let found = self.compare_all(item(node, index).as_slice(), writers)?;
            add(&mut conflicts, within(found, &if index < positions { index.to_string() } else { "*".to_owned() }));
        }
        Ok(conflicts)
    }

    /// For the remaining keywords with a schema, the writer needs the same keyword with a schema that is as strict.
    fn has_counterpart(&mut self, Child { keyword, name, id }: &Child, written: &Written) -> Result<bool, TooComplex> {
        let types = match *keyword {
            "not" | "if" | "then" | "else" => ANY,
            "contains" => ARRAY,
            "propertyNames" | "dependentSchemas" | "unevaluatedProperties" => OBJECT,
            _ => 0,
        };
        if written.types & types == 0 {
            return Ok(true);
        }
        self.spend(written.parts.len())?;
        for other in self.parts(written).filter_map(|part| part.child(keyword, name)) {
            let mut fits = *keyword == "not" || self.compare_all(&[*id], vec![other])?.is_empty();
            if fits && matches!(*keyword, "not" | "if") {
                self.reverse();
                fits = self.compare_all(&[other], vec![*id])?.is_empty();
                self.reverse();
            }
            if fits {
                return Ok(true);
            }
        }
        Ok(*keyword != "not" && *keyword != "if" && *keyword != "contains" && allows_all(&self.reader.nodes[*id]))
    }

    /// The schemas that a node has for the property of this name.
    fn schemas_of(&mut self, node: &'a Node, name: &str) -> Result<Vec<NodeId>, TooComplex> {
        let mut ids = Vec::from_iter(node.child("properties", name));
        for Child { name: pattern, id, .. } in node.children("patternProperties") {
            self.spend(if self.matchers.contains_key(pattern.as_str()) { 1 + name.len() } else { PATTERN_STEPS })?;
            let matcher = self.matchers.entry(pattern).or_insert_with(|| Pattern::compile(pattern, PROGRAM_BYTES).ok());
            let Some(matcher) = matcher else { continue };
            let mut steps = Steps::new(SCHEMA_STEPS_MAX);
            let is_match = matcher.is_match(&name.into(), &mut steps).map_err(|_| TooComplex)?;
            self.steps += steps.used;
            if is_match {
                ids.push(*id);
            }
        }
        if ids.is_empty() {
            ids.extend(other_properties(node));
        }
        Ok(ids)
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
        give_way();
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

fn within(conflicts: Conflicts, name: &str) -> Conflicts {
    conflicts.into_iter().map(|conflict| conflict.within(name)).collect()
}

fn allows_all(node: &Node) -> bool {
    node.types == ANY && node.rules.is_empty() && node.children.is_empty()
}

/// The schema of the properties that a node does not name. Without parts, `unevaluatedProperties` means the same.
fn other_properties(node: &Node) -> Option<NodeId> {
    let has_parts = node.parts().next().is_some();
    node.child("additionalProperties", "").or(if has_parts { None } else { node.child("unevaluatedProperties", "") })
}

fn item(node: &Node, index: usize) -> Option<NodeId> {
    let own = node.children("prefixItems").get(index).map(|child| child.id);
    own.or(node.child("items", "")).or(node.child("unevaluatedItems", ""))
}

/// The parser has sorted the names.
fn has_name(names: Option<&Value>, name: &str) -> bool {
    names
        .and_then(Value::as_array)
        .is_some_and(|names| names.binary_search_by(|own| own.as_str().cmp(&Some(name))).is_ok())
}

/// Allows for the rounding of decimal fractions, so that 0.3 is a multiple of 0.1.
fn is_multiple(value: &Value, factor: &Value) -> bool {
    if let (Some(value), Some(factor)) = (value.as_u64(), factor.as_u64()) {
        return value.is_multiple_of(factor);
    }
    let quotient = value.as_f64().unwrap_or_default() / factor.as_f64().unwrap_or_default();
    (quotient - quotient.round()).abs() <= 4.0 * f64::EPSILON * quotient
}

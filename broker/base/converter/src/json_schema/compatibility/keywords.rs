//! Compares each keyword of one node of the reader with what the writer allows there. Not here: choices and parts (the
//! parent).

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashSet};

use levada_model::limits::SCHEMA_STEPS_MAX;
use levada_model::{CollectTree, CompatibilityPolicy};
use serde_json::Value;

use super::{Comparison, Conflicts, TooComplex, Written, add};
use crate::error::{Mismatch, shorten};
use crate::json_schema::graph::{
    ANY, ARRAY, BOOLEAN, Child, INTEGER, NULL, NUMBER, Node, NodeId, OBJECT, STRING, Types, type_of,
};
use crate::json_schema::pattern::{PROGRAMS_BYTES_MAX, Pattern};
use crate::json_schema::steps::Steps;
use crate::json_schema::value::{names_in, order, weight_of};

/// The cost of compiling a pattern, in steps.
const PATTERN_STEPS: usize = 10_000;
/// The maximum memory of one compiled pattern.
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

impl<'a> Comparison<'a> {
    pub(super) fn compare_keywords(&mut self, node: &'a Node, written: &Written) -> Result<Conflicts, TooComplex> {
        if written.types & !node.types != 0 {
            return Ok(vec![self.type_conflict(node.types, written.types)]);
        }
        self.spend(node.children.iter().map(|child| 1 + child.name.len() / 64).sum())?;
        let mut conflicts: Vec<_> = self.compare_values(node, written).into_iter().collect();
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
        for name in declared.iter().map(|child| child.name.as_str()).collect_tree::<BTreeSet<_>>() {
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

    /// Whether the writer has the same keyword with a schema at least as strict, as the remaining keywords require.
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
        let mut ids: Vec<_> = node.child("properties", name).into_iter().collect();
        for Child { name: pattern, id, .. } in node.children("patternProperties") {
            self.spend(if self.matchers.contains_key(pattern.as_str()) { 1 + name.len() } else { PATTERN_STEPS })?;
            let matcher = self.matchers.entry(pattern).or_insert_with(|| Pattern::compile(pattern, PROGRAM_BYTES).ok());
            let Some(matcher) = matcher else { continue };
            let mut steps = Steps::new(SCHEMA_STEPS_MAX);
            let is_match = matcher.is_match(name, &mut steps).map_err(|_| TooComplex)?;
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

/// Whether a list contains a name. The parser has sorted the list.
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

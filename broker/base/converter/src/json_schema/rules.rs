//! What the check of a value needs beside the graph: compiled patterns, and indexes for long lists. Not here: the check
//! (`validation`).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use levada_model::limits::SCHEMA_DEPTH_MAX;
use levada_model::{CollectTree, cancellation_point_now};
use serde_json::Value;

use super::graph::{Graph, Node, NodeId};
use super::pattern::{ALL_LINEAR_BYTES_MAX, PROGRAMS_BYTES_MAX, Pattern, Uncheckable};
use super::value::weight_of;
use crate::error::shorten;

/// The maximum length of a path through the graph. A nullable level takes four nodes: a property, its choice, a `$ref`
/// and its target.
pub(super) const PATH_NODES_MAX: usize = 4 * SCHEMA_DEPTH_MAX;
/// A list of more values than this gets an index.
const SEARCHED_MAX: usize = 8;
const UNEVALUATED_REMEDY: &str =
    "; to turn this rule on, register a changed version with the $schema of draft 2019-09 or 2020-12";

/// Compiles a pattern within a memory limit in bytes.
type Compiler = fn(&str, usize) -> Result<Pattern, Uncheckable>;

pub(super) struct SchemaRules {
    pub(super) nodes: Vec<Prepared>,
    /// A sentence for each rule that is not checked.
    pub(super) gaps: Vec<String>,
    /// The approximate memory of the rules.
    pub(super) size_bytes: usize,
}

/// The precomputed rules of a node. A pattern is `None` if it cannot be checked.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) pattern: Option<Arc<Pattern>>,
    /// The pattern under which `patternProperties` has this node.
    pub(super) names: Option<Arc<Pattern>>,
    /// The values of a long `enum`.
    pub(super) values: Option<HashSet<Value>>,
    pub(super) branches: Option<Box<Branches>>,
}

/// The branches of a long choice, as generators write it for a list of codes with their titles.
#[derive(Default)]
pub(super) struct Branches {
    /// The branches that allow only certain values, indexed by these values.
    pub(super) by_value: HashMap<Value, Vec<NodeId>>,
    pub(super) others: Vec<NodeId>,
}

impl SchemaRules {
    /// The patterns share a limit of memory. Each one that cannot be checked is a gap.
    pub(super) fn compile(graph: &Graph, compiler: Compiler) -> Self {
        let texts = graph.patterns(&graph.used());
        let bytes_max = PROGRAMS_BYTES_MAX / texts.len().max(1);
        let is_short = texts.iter().map(|text| text.len()).sum::<usize>() <= ALL_LINEAR_BYTES_MAX;
        let mut patterns = HashMap::new();
        let mut gaps = Vec::new();
        for text in texts {
            cancellation_point_now();
            match if is_short { compiler(text, bytes_max) } else { Pattern::backtracking(text, bytes_max) } {
                Ok(pattern) => _ = patterns.insert(text, Arc::new(pattern)),
                Err(cause) => gaps.push(format!(
                    "the pattern {:?} {cause}, so the broker does not check it, but it checks all other rules",
                    shorten(text)
                )),
            }
        }
        let rules = Self::new(graph, &patterns);
        Self { gaps: [gaps, rules.gaps].concat(), ..rules }
    }

    pub(super) fn new(graph: &Graph, patterns: &HashMap<&str, Arc<Pattern>>) -> Self {
        let nodes = graph.nodes.iter().map(|_| Prepared::default()).collect();
        let mut rules = Self { nodes, gaps: Vec::new(), size_bytes: graph.nodes.len() * size_of::<Prepared>() };
        rules.size_bytes += patterns.values().map(|pattern| pattern.size_bytes()).sum::<usize>();
        let used = graph.used();
        for &id in &used {
            let node = &graph.nodes[id];
            rules.nodes[id].pattern = node.rule("pattern").and_then(|text| patterns.get(text.as_str()?).cloned());
            for child in node.children("patternProperties") {
                rules.nodes[child.id].names = patterns.get(child.name.as_str()).cloned();
            }
            if let Some(Value::Array(values)) = node.rule("enum")
                && values.len() > SEARCHED_MAX
            {
                rules.count(values);
                rules.nodes[id].values = Some(values.iter().cloned().collect());
            }
            if node.choices().len() > SEARCHED_MAX {
                rules.nodes[id].branches = Some(rules.index_branches(graph, node).into());
            }
        }
        for keyword in used.iter().filter_map(|id| graph.nodes[*id].unchecked).collect_tree::<BTreeSet<_>>() {
            let remedy = if keyword.starts_with("unevaluated") { UNEVALUATED_REMEDY } else { "" };
            rules.gaps.push(format!("the broker does not check {keyword}, but it checks all other rules{remedy}"));
        }
        rules
    }

    fn index_branches(&mut self, graph: &Graph, node: &Node) -> Branches {
        let mut branches = Branches::default();
        for child in node.choices() {
            let Some(values) = graph.nodes[child.id].values() else {
                branches.others.push(child.id);
                continue;
            };
            self.count(values);
            for value in values.iter().collect::<HashSet<_>>() {
                branches.by_value.entry(value.clone()).or_default().push(child.id);
            }
        }
        branches
    }

    /// Counts the memory of a copy of these values.
    fn count(&mut self, values: &[Value]) {
        self.size_bytes += 2 * size_of::<Value>() * values.iter().map(weight_of).sum::<usize>();
    }
}

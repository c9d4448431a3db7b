//! The schemas whose rules nodes below feature level 15 do not apply at all. A version that was registered with such
//! nodes keeps that behaviour, because its producers may rely on it. So the result must never change.
//!
//! One part of the result is whether the automaton of a pattern fits a size, which only its libraries can say. So
//! `Cargo.toml` names their exact versions, and a test in `tests/it/patterns.rs` has the largest patterns that the
//! releases accept. `jsonschema-regex` must also stay at 0.61, because later versions translate more patterns, such as
//! `[^]` and `\0`.

use std::collections::HashMap;

use levada_model::limits::JSON_SCHEMA_NODES_MAX;

use super::graph::{Graph, NodeId, ROOT};
use super::pattern::{ALL_LINEAR_BYTES_MAX, PROGRAMS_BYTES_MAX, Pattern};
use super::rules::PATH_NODES_MAX;
use crate::error::shorten;

/// The size of a schema in which each `$ref` is replaced by its target.
#[derive(Clone, Copy)]
struct Expansion {
    nodes: usize,
    depth: usize,
}

/// The error says why these nodes apply no rule.
pub(super) fn check(graph: &Graph) -> Result<(), String> {
    expand(graph, ROOT, 1, &mut HashMap::new())?;
    let patterns = graph.patterns(&graph.used());
    if patterns.iter().map(|text| text.len()).sum::<usize>() > ALL_LINEAR_BYTES_MAX {
        return Err(format!("it has above {ALL_LINEAR_BYTES_MAX} bytes of patterns"));
    }
    match patterns.iter().find(|text| Pattern::linear(text, PROGRAMS_BYTES_MAX / patterns.len()).is_none()) {
        Some(text) => Err(format!("its pattern {:?} needs backtracking, or is too large", shorten(text))),
        None => Ok(()),
    }
}

/// `known` has none for the nodes on the path to this one.
fn expand(
    graph: &Graph,
    id: NodeId,
    depth: usize,
    known: &mut HashMap<NodeId, Option<Expansion>>,
) -> Result<Expansion, String> {
    let below = known.get(&id).copied().flatten().map_or(0, |expansion| expansion.depth);
    if depth + below > PATH_NODES_MAX {
        return Err("its references nest too deeply".to_owned());
    }
    if let Some(expansion) = known.get(&id) {
        return expansion.ok_or_else(|| "its references have a cycle".to_owned());
    }
    let node = &graph.nodes[id];
    if let Some(keyword) = node.unchecked {
        return Err(format!("it uses {keyword}"));
    }
    known.insert(id, None);
    // A choice is no node of the text. Strings of an enum are found by their hash, other values by a search.
    let searched = node.values().filter(|values| !values.iter().all(|value| value.is_string() || value.is_null()));
    let mut total = Expansion { nodes: searched.map_or(usize::from(node.choices().is_empty()), <[_]>::len), depth: 0 };
    for child in &node.children {
        let part = expand(graph, child.id, depth + 1, known)?;
        total = Expansion { nodes: total.nodes + part.nodes, depth: total.depth.max(part.depth + 1) };
    }
    if total.nodes > JSON_SCHEMA_NODES_MAX {
        return Err(format!("it has more than {JSON_SCHEMA_NODES_MAX} nodes when its references are expanded"));
    }
    known.insert(id, Some(total));
    Ok(total)
}

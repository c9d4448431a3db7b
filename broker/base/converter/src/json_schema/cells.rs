//! What the cells of a table need to know of the outermost object, beyond its shape.

use std::collections::{HashMap, HashSet};

use levada_model::csv::{Absence, CellKind};
use levada_model::limits::SCHEMA_STEPS_MAX;
use serde_json::Value;

use super::JsonSchema;
use super::graph::{BOOLEAN, INTEGER, NULL, NUMBER, Node, NodeId, ROOT, STRING};
use super::steps::Steps;
use super::validation::Validation;
use super::value::names_in;

impl JsonSchema {
    /// Returns each property's absence rule, and its kind if its shape is any JSON.
    pub(crate) fn cells(&self) -> HashMap<&str, (Absence, CellKind)> {
        let roots = self.roots();
        let required: HashSet<_> = roots.iter().flat_map(|node| names_in(node.rule("required"))).collect();
        let mut steps = Steps::new(SCHEMA_STEPS_MAX);
        let mut cells = HashMap::new();
        for child in roots.iter().flat_map(|node| node.children("properties")) {
            let name = child.name.as_str();
            let absence = match Validation::new(&self.graph, &self.rules, &mut steps).fits(child.id, &Value::Null) {
                Ok(true) => Absence::Null,
                Ok(false) if required.contains(name) => Absence::Forbidden,
                Ok(false) => Absence::Omitted,
                Err(_) => break,
            };
            cells.insert(name, (absence, self.kind_of(child.id, &mut steps.used)));
        }
        cells
    }

    /// The kind of the properties that it does not name.
    pub(crate) fn other_cells(&self) -> CellKind {
        let mut roots = self.roots().into_iter().filter(|node| node.children("patternProperties").is_empty());
        roots
            .find_map(|node| node.child("additionalProperties", ""))
            .map_or(CellKind::Guessed, |id| self.kind_of(id, &mut 0))
    }

    /// Whether it rejects the properties that it does not name.
    pub(crate) fn is_closed(&self) -> bool {
        let mut others = self.roots().into_iter().filter_map(|node| node.child("additionalProperties", ""));
        others.any(|id| self.graph.nodes[id].types == 0)
    }

    fn roots(&self) -> Vec<&Node> {
        self.graph.with_parts(vec![ROOT], &mut 0).into_iter().map(|id| &self.graph.nodes[id]).collect()
    }

    fn kind_of(&self, id: NodeId, steps: &mut usize) -> CellKind {
        let parts = self.graph.with_parts(vec![id], steps);
        let mut types = self.graph.types_of(&parts);
        for choices in parts.iter().map(|id| self.graph.nodes[*id].choices()).filter(|choices| !choices.is_empty()) {
            let mut chosen = 0;
            for branch in choices {
                if *steps > SCHEMA_STEPS_MAX {
                    return CellKind::Guessed;
                }
                chosen |= self.graph.types_of(&self.graph.with_parts(vec![branch.id], steps));
            }
            types &= chosen;
        }
        match types & !NULL {
            STRING => CellKind::Text,
            INTEGER => CellKind::Integer,
            NUMBER => CellKind::Number,
            BOOLEAN => CellKind::Boolean,
            types if types & STRING == 0 || types & (NUMBER | BOOLEAN) == NUMBER | BOOLEAN => CellKind::Guessed,
            types => CellKind::TextOr {
                integers: types & INTEGER != 0,
                fractions: types & NUMBER == NUMBER,
                booleans: types & BOOLEAN != 0,
            },
        }
    }
}

//! How the properties of the outermost object can be without a value.

use std::collections::{HashMap, HashSet};

use levada_model::csv::Absence;
use levada_model::limits::SCHEMA_STEPS_MAX;
use serde_json::Value;

use super::JsonSchema;
use super::graph::ROOT;
use super::steps::Steps;
use super::validation::Validation;
use super::value::names_in;

impl JsonSchema {
    /// For each property that cannot be null, by its name.
    pub(crate) fn absences(&self) -> HashMap<&str, Absence> {
        let parts = self.graph.with_parts(vec![ROOT], &mut 0);
        let nodes = parts.iter().map(|id| &self.graph.nodes[*id]);
        let required: HashSet<_> = nodes.clone().flat_map(|node| names_in(node.rule("required"))).collect();
        let mut steps = Steps::new(SCHEMA_STEPS_MAX);
        let mut validation = Validation::new(&self.graph, &self.rules, &mut steps);
        let mut absences = HashMap::new();
        for child in nodes.flat_map(|node| node.children("properties")) {
            if matches!(validation.fits(child.id, &Value::Null), Ok(false)) {
                let name = child.name.as_str();
                absences.insert(name, if required.contains(name) { Absence::Forbidden } else { Absence::Omitted });
            }
        }
        absences
    }
}

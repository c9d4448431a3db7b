//! The schema of a module's config. It differs from the schema of a record only where the contract of modules needs
//! that.

use serde_json::Value;

use super::graph::Graph;
use super::parser::{self, Purpose};
use super::pattern::Pattern;
use super::rules::SchemaRules;
use super::validation::{self, Surplus};
use super::value;
use crate::error::{InvalidSchema, Mismatch, shorten};

/// The step limit. The compiler's process reaches its limit of CPU time first.
const STEPS_MAX: usize = 1_000_000_000;

/// A compiled JSON Schema of draft 2020-12, whatever its `$schema` says. A check can take minutes.
pub struct ConfigSchema {
    graph: Graph,
    rules: SchemaRules,
}

impl ConfigSchema {
    /// Compiles a schema. It fetches no other document.
    ///
    /// # Errors
    /// If the schema is invalid, or has a pattern that cannot be checked.
    pub fn parse(text: &str) -> Result<Self, InvalidSchema> {
        let graph = parser::parse(text, &[], Purpose::Config)?;
        let patterns = graph.patterns(&graph.used()).into_iter().map(|text| match Pattern::for_config(text) {
            Ok(pattern) => Ok((text, pattern.into())),
            Err(cause) => Err(InvalidSchema(format!("the pattern {:?} {cause}", shorten(text)))),
        });
        let rules = SchemaRules::new(&graph, &patterns.collect::<Result<_, _>>()?);
        Ok(Self { graph, rules })
    }

    /// Checks a config.
    ///
    /// # Errors
    /// The first rule that the config breaks.
    pub fn check(&self, config: Value) -> Result<(), Mismatch> {
        // The rules expect equal numbers to be equal values.
        let config = value::read(&config.to_string());
        validation::apply(&self.graph, &self.rules, &config, Surplus::Checked, STEPS_MAX)
    }
}

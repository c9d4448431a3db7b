//! JSON Schema, drafts 4 to 2020-12. A payload is JSON text, so decoding needs only its syntax.
//!
//! `parser` resolves the references and the differences of the drafts, and gives a `graph`. All other parts read only
//! that graph.

mod assertions;
mod cells;
mod compatibility;
mod config;
mod draft;
mod formats;
mod graph;
mod overlaps;
mod parser;
mod pattern;
mod rules;
mod shapes;
mod steps;
mod validation;
mod value;

use levada_model::limits::DECODED_BYTES_MAX;
use levada_model::{CompatibilityPolicy, json};

pub use self::config::ConfigSchema;
use self::graph::Graph;
use self::parser::Purpose;
use self::pattern::Pattern;
use self::rules::SchemaRules;
pub(crate) use self::shapes::text_for;
use self::validation::Surplus;
use crate::error::{InvalidSchema, Mismatch};
use crate::shape::Shape;
use crate::types::{Input, Reference, Strictness};

/// The steps that the check of each value may use, and those for each of its bytes.
const STEPS_PER_VALUE: usize = 10_000_000;
const STEPS_PER_BYTE: usize = 16;

pub(crate) struct JsonSchema {
    pub(crate) normal_form: Vec<u8>,
    graph: Graph,
    rules: SchemaRules,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, references: &[Reference], strictness: Strictness) -> Result<Self, InvalidSchema> {
        let graph = parser::parse(text, references, Purpose::Record(strictness))?;
        let mut normal_form = Vec::new();
        value::write_normal_form(text.trim(), false, &mut normal_form);
        let rules = SchemaRules::compile(&graph, Pattern::compile);
        Ok(Self { normal_form, graph, rules })
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.normal_form.len() + self.graph.size_bytes + self.rules.size_bytes
    }

    /// A sentence for each rule that is not checked.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.rules.gaps.iter().chain(&self.graph.ignored).cloned().collect()
    }

    pub(crate) fn check(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        let json = json_of(payload)?;
        self.apply_rules(json, Input::Plain)?;
        json::write_compact(json, out);
        Ok(())
    }

    pub(crate) fn encode(&self, json: &str, input: Input, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        if json.len() > DECODED_BYTES_MAX {
            return Err(Mismatch::too_large());
        }
        self.apply_rules(json, input)?;
        out.extend_from_slice(json.as_bytes());
        Ok(())
    }

    pub(crate) fn shape(&self) -> Shape {
        shapes::shape_of(&self.graph)
    }

    pub(crate) fn conflicts(&self, writer: &Self, policy: CompatibilityPolicy, names: [&str; 2]) -> Vec<String> {
        if self.graph.nodes == writer.graph.nodes {
            return Vec::new();
        }
        compatibility::conflicts([self, writer], policy, names)
    }

    fn apply_rules(&self, json: &str, input: Input) -> Result<(), Mismatch> {
        let surplus = if input == Input::WithSurplus { Surplus::Ignored } else { Surplus::Checked };
        let steps_max = STEPS_PER_VALUE + STEPS_PER_BYTE * json.len();
        validation::apply(&self.graph, &self.rules, &value::read(json), surplus, steps_max)
    }
}

pub(crate) fn decode(payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    json_of(payload).map(|json| json::write_compact(json, out))
}

fn json_of(payload: &[u8]) -> Result<&str, Mismatch> {
    if payload.len() > DECODED_BYTES_MAX {
        return Err(Mismatch::too_large());
    }
    json::check(payload).map_err(Mismatch::not_json)
}

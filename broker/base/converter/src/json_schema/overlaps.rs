//! Finds a value that a writer allows and that fits two branches of a reader's `oneOf`, so that the reader rejects it.
//!
//! It tries only a few scalars, and the constants of the branches. Open objects nearly always overlap, and Confluent
//! accepts a new one.

use levada_model::limits::SCHEMA_STEPS_MAX;
use serde_json::Value;

use super::JsonSchema;
use super::graph::NodeId;
use super::steps::{Exhausted, Steps};
use super::validation::Validation;

pub(super) struct Overlaps<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    /// The step budget of the whole comparison. Once it is used up, the search finds no more values.
    steps: Steps,
}

impl<'a> Overlaps<'a> {
    pub(super) fn new(reader: &'a JsonSchema, writer: &'a JsonSchema) -> Self {
        Self { reader, writer, steps: Steps::new(SCHEMA_STEPS_MAX) }
    }

    /// A value that fits all these nodes of the writer, and two branches of the reader's node.
    pub(super) fn find(&mut self, id: NodeId, writers: &[NodeId]) -> Option<Value> {
        let graph = &self.reader.graph;
        let branches = graph.nodes[id].children("oneOf");
        if branches.len() < 2 {
            return None;
        }
        let scalars = [Value::Null, true.into(), false.into(), 0.into(), 1.into(), 0.5.into(), "".into(), "a".into()];
        let constants = branches.iter().filter_map(|branch| graph.nodes[branch.id].values()).flatten();
        for value in scalars.iter().chain(constants) {
            if self.is_lost(id, writers, value).ok()? {
                return Some(value.clone());
            }
        }
        None
    }

    fn is_lost(&mut self, id: NodeId, writers: &[NodeId], value: &Value) -> Result<bool, Exhausted> {
        let mut written = Validation::new(&self.writer.graph, &self.writer.rules, &mut self.steps);
        for writer in writers {
            if !written.fits(*writer, value)? {
                return Ok(false);
            }
        }
        Validation::new(&self.reader.graph, &self.reader.rules, &mut self.steps).fits_twice(id, value)
    }
}

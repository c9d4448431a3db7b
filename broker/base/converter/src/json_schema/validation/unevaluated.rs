//! `unevaluatedProperties` and `unevaluatedItems`: the schema for the members and items to which no other keyword has
//! applied a schema.
//!
//! The other keywords mark these parts while they check the value. A second walk would double the work at each level of
//! a recursive schema. A rule that cannot be checked marks all parts that it might evaluate, so it rejects no valid
//! value.

use std::mem;

use serde_json::Value;

use super::{Checked, Mode, Validation};
use crate::json_schema::graph::NodeId;
use crate::json_schema::steps::Exhausted;

impl Validation<'_> {
    /// Checks all children of a node that has one of the two keywords.
    pub(super) fn check_with_unevaluated(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        let node = &self.graph.nodes[id];
        let (rest, count) = match value {
            Value::Object(members) => (node.child("unevaluatedProperties", ""), members.len()),
            Value::Array(items) => (node.child("unevaluatedItems", ""), items.len()),
            _ => (None, 0),
        };
        let Some(rest) = rest else { return self.check_children(id, value, mode) };
        self.steps.spend(count)?;
        let outer = mem::replace(&mut self.evaluated, vec![node.unchecked.is_some(); count]);
        let checked = self.check_children(id, value, Mode { marks: true, ..mode });
        let evaluated = mem::replace(&mut self.evaluated, outer);
        let mut verdict = checked?;
        for ((name, member), is_evaluated) in value.as_object().into_iter().flatten().zip(&evaluated) {
            if !is_evaluated {
                verdict =
                    verdict.max(self.check_surplus(rest, member, mode.inner()).map_err(|stop| stop.within(name))?);
            }
        }
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            if !evaluated[index] {
                verdict = verdict.max(self.check(rest, item, mode.inner()).map_err(|stop| stop.within(index))?);
            }
        }
        self.mark_all(mode)?;
        Ok(verdict)
    }

    /// Notes that the member or the item at this position is evaluated.
    pub(super) fn mark(&mut self, position: usize, mode: Mode) {
        if mode.marks {
            self.evaluated[position] = true;
        }
    }

    pub(super) fn mark_all(&mut self, mode: Mode) -> Result<(), Exhausted> {
        if mode.marks {
            self.steps.spend(self.evaluated.len())?;
            self.evaluated.fill(true);
        }
        Ok(())
    }
}

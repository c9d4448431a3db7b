//! When each step takes effect: at once, with the rebuild, or after the rebuild.

use std::collections::BTreeSet;

use levada_processors::StatementChange;

use super::comparison::Comparison;
use super::step::{Outcome, Step};

pub(super) enum Phase {
    /// The definition stays as it is.
    Never,
    /// It runs as an ordinary statement, before any rebuild begins.
    AtOnce,
    InRebuild,
    /// A later request makes the change, when the rebuild has ended.
    AfterRebuild,
}

impl Comparison<'_> {
    pub(super) fn has_rebuild(&self, steps: &[Step]) -> bool {
        steps.iter().any(Step::is_rebuilt) || self.rebuilt_processors().next().is_some()
    }

    /// The phase of each step, in the order of the steps.
    pub(super) fn phases(&self, steps: &[Step]) -> Vec<Phase> {
        let has_rebuild = self.has_rebuild(steps);
        let in_rebuild = self.in_rebuild(steps);
        let waiting = views_after_rebuild(steps);
        let is_early = with_dependencies(steps, &|step| {
            !has_rebuild || step.keeps_state() || (step.is_materialized() && !waiting.contains(step.definition.name()))
        });
        let phases = steps.iter().enumerate().map(|(index, step)| match step.outcome {
            Outcome::Kept => Phase::Never,
            _ if is_early[index] => Phase::AtOnce,
            _ if in_rebuild[index] => Phase::InRebuild,
            _ => Phase::AfterRebuild,
        });
        phases.collect()
    }

    /// Empty if nothing is rebuilt.
    pub(super) fn rebuild_changes(&self, steps: &[Step]) -> Vec<StatementChange> {
        let own = steps.iter().zip(self.in_rebuild(steps)).filter(|(_, is_part)| *is_part);
        let mut changes = self.with_processors(own.map(|(step, _)| step.draft.change.clone()).collect());
        if !changes.is_empty() {
            let ended = self.pruned.iter().filter_map(|text| text.query.as_ref());
            changes.extend(
                ended.map(|query| StatementChange { deleted: query.stages.clone(), ..StatementChange::default() }),
            );
        }
        changes
    }

    /// Which steps belong to the rebuild. Replaced views, functions and declarations take effect together with its
    /// rows.
    fn in_rebuild(&self, steps: &[Step]) -> Vec<bool> {
        let has_rebuild = self.has_rebuild(steps);
        let needed =
            with_dependencies(steps, &|step| step.is_rebuilt() || (has_rebuild && step.outcome == Outcome::Replaced));
        let flags = steps.iter().zip(needed).map(|(step, is_needed)| match step.outcome {
            Outcome::Kept => false,
            Outcome::Created | Outcome::Replaced => is_needed && !self.runs_alone(step),
            Outcome::CreatedInRebuild | Outcome::Rebuilt => true,
        });
        flags.collect()
    }

    /// Whether a step stays outside the rebuild, even if the rebuild needs it.
    fn runs_alone(&self, step: &Step) -> bool {
        step.keeps_state() || step.is_materialized() || self.adds_to_stream(step)
    }
}

/// The materialized views that need what takes effect only at the end of a rebuild. The next request makes them.
fn views_after_rebuild(steps: &[Step]) -> BTreeSet<String> {
    let mut is_late = Vec::new();
    for step in steps {
        let is_replaced = step.outcome == Outcome::Replaced && step.query().is_none();
        let needs_late = !step.precedes_rebuild && step.needs.iter().any(|needed| is_late[*needed]);
        is_late.push(step.is_rebuilt() || is_replaced || needs_late);
    }
    let late = steps.iter().zip(is_late).filter(|(step, is_late)| *is_late && step.is_materialized());
    late.map(|(step, _)| step.definition.name().to_owned()).collect()
}

/// For each step, whether it is selected, or a selected one needs it.
fn with_dependencies(steps: &[Step], is_selected: &dyn Fn(&Step) -> bool) -> Vec<bool> {
    let mut flags: Vec<_> = steps.iter().map(is_selected).collect();
    for (index, step) in steps.iter().enumerate().rev() {
        if flags[index] {
            step.needs.iter().for_each(|needed| flags[*needed] = true);
        }
    }
    flags
}

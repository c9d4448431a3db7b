//! When each step takes effect: at once, with the rebuild, or after the rebuild.

use std::collections::BTreeSet;

use levada_model::CollectTree;
use levada_processors::StatementChange;

use super::comparison::Comparison;
use super::dependants::ViewCause;
use super::step::{Outcome, Step};

pub(super) enum Phase {
    /// The definition stays as it is.
    Never,
    /// The step runs as an ordinary statement, before any rebuild begins.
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
        let is_deferred = self.deferred_steps(steps);
        let needs_rebuild = with_dependents(steps, &Step::is_rebuilt);
        let is_early = with_dependencies(steps, &|index, step| {
            // The rebuild of a materialized view's dependents needs the view's new rows.
            let feeds_view = !step.dependents.is_empty() && !needs_rebuild[index];
            !has_rebuild || (!is_deferred[index] && (step.keeps_state() || step.changes_view() || feeds_view))
        });
        let phases = steps.iter().enumerate().map(|(index, step)| match step.outcome {
            Outcome::Kept => Phase::Never,
            _ if is_early[index] => Phase::AtOnce,
            _ if in_rebuild[index] && !is_deferred[index] => Phase::InRebuild,
            _ => Phase::AfterRebuild,
        });
        phases.collect()
    }

    /// Returns the changes of all rebuilds that the steps need, also in later requests, or none if nothing is rebuilt.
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

    /// Returns which steps belong to the rebuild. Replaced views, functions and declarations take effect together with
    /// its rows, unless [`phases`](Self::phases) runs them earlier for a materialized view.
    fn in_rebuild(&self, steps: &[Step]) -> Vec<bool> {
        let has_rebuild = self.has_rebuild(steps);
        let needed = with_dependencies(steps, &|_, step| {
            step.is_rebuilt() || (has_rebuild && step.outcome == Outcome::Replaced)
        });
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

    /// Returns which steps wait for the end of the rebuild. A materialized view is not part of a rebuild, so it gets
    /// its new rows only afterwards, and all that needs these rows waits too.
    pub(super) fn deferred_steps(&self, steps: &[Step]) -> Vec<bool> {
        let is_late = late_steps(steps);
        let mut sinks: BTreeSet<_> = self
            .after_views
            .iter()
            .filter(|(_, cause)| matches!(cause, ViewCause::RebuiltSource(_)))
            .map(|(sink, _)| sink)
            .collect_tree();
        // All writers of a sink wait if one does, also those that come earlier.
        loop {
            let known = sinks.len();
            let mut is_deferred = Vec::new();
            for (step, is_late) in steps.iter().zip(&is_late) {
                let sink = if step.is_rebuilt() { step.sink() } else { None };
                // A later request would not find a query that no file has, unless it rebuilds a source or replaces a
                // view.
                let is_found_later = step.definition.file.is_some()
                    || sink.is_none_or(|sink| self.after_views.contains_key(sink))
                    || step.query().is_some_and(|query| query.topics.iter().any(|topic| sinks.contains(topic)));
                let waits = *is_late
                    || sink.is_some_and(|sink| sinks.contains(sink))
                    || (is_found_later && step.needs.iter().any(|needed| is_deferred[*needed]));
                if waits {
                    sinks.extend(sink);
                }
                is_deferred.push(waits);
            }
            if sinks.len() == known {
                return is_deferred;
            }
        }
    }
}

/// Returns which steps run outside the rebuild, but need what takes effect only at the end of a rebuild. A replaced
/// definition without a query can take effect earlier, and does so if the rebuild needs the view.
fn late_steps(steps: &[Step]) -> Vec<bool> {
    let needs_rebuild = with_dependents(steps, &Step::is_rebuilt);
    let needs_replacement = with_dependents(steps, &|step| step.outcome == Outcome::Replaced && step.query().is_none());
    let precedes_rebuild = with_dependencies(steps, &|_, step| step.is_rebuilt());
    let flags = steps.iter().enumerate().map(|(index, step)| {
        let awaits_replacement = needs_replacement[index] && !precedes_rebuild[index];
        (step.changes_view() && (needs_rebuild[index] || awaits_replacement))
            || (step.keeps_state() && needs_rebuild[index])
    });
    flags.collect()
}

/// Returns for each step whether it is selected, or needs a selected step.
fn with_dependents(steps: &[Step], is_selected: &dyn Fn(&Step) -> bool) -> Vec<bool> {
    let mut flags = Vec::new();
    for step in steps {
        flags.push(is_selected(step) || step.needs.iter().any(|needed| flags[*needed]));
    }
    flags
}

/// Returns for each step whether it is selected, or a selected step needs it.
fn with_dependencies(steps: &[Step], is_selected: &dyn Fn(usize, &Step) -> bool) -> Vec<bool> {
    let mut flags: Vec<_> = steps.iter().enumerate().map(|(index, step)| is_selected(index, step)).collect();
    for (index, step) in steps.iter().enumerate().rev() {
        if flags[index] {
            step.needs.iter().for_each(|needed| flags[*needed] = true);
        }
    }
    flags
}

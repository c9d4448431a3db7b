//! The queries whose state is tied to one version of a module, because they subtract the old rows of a table. Only a
//! rebuild gives such a query another version.

use levada_metadata::OutdatedAggregate;

use super::comparison::Comparison;
use super::step::Step;

impl Comparison<'_> {
    /// The aggregate of a step that an earlier change of its module has left behind.
    pub(super) fn outdated_aggregate(&self, step: &Step) -> Option<OutdatedAggregate> {
        let image = &self.real.image;
        step.draft.change.stages.iter().find_map(|(name, _)| image.outdated_aggregate(name, image))
    }

    /// Whether the stored rows of a step were added by another version than the one that the step needs.
    pub(super) fn needs_other_aggregator(&self, step: &Step) -> bool {
        let is_changed = step.draft.change.stages.iter().any(|(name, spec)| {
            let Some(module) = spec.subtracting_module() else { return false };
            let stored = self.real.image.states.get(name).and_then(|state| state.spec.subtracting_module());
            stored != Some(module)
                || (module.version.is_none() && self.request.assume.modules.contains(&module.name.to_string()))
        });
        is_changed || self.outdated_aggregate(step).is_some()
    }
}

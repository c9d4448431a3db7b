//! The module version of an aggregate over a table. Such an aggregate subtracts the old row of each change, and only
//! the code that added a row can subtract it. So its state is *pinned* to that version before the module gets another
//! one. A new generation of the state, after a rebuild or a reset, follows the module again.

use std::fmt;
use std::sync::Arc;

use levada_model::json::read_tree;
use levada_model::{ModuleName, ModuleRef, ProcessorName};

use crate::{Command, Image, OperatorKind, ProcessorSpec, StateImage};

/// An aggregate whose rows were added by another version of its module than the one that its document selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutdatedAggregate {
    /// The name of its query, or of its processor if it has no query.
    pub name: ProcessorName,
    pub module: ModuleName,
    /// The version that added its rows.
    pub version: u32,
}

impl fmt::Display for OutdatedAggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, module, version } = self;
        write!(
            f,
            "{name} keeps version {version} of {module}, because only that version can subtract its old rows: run REBUILD \
             {name} to compute all its rows with the new version"
        )
    }
}

impl ProcessorSpec {
    /// The module of its aggregate, if that aggregate subtracts the old rows of a table.
    pub fn subtracting_module(&self) -> Option<&ModuleRef> {
        let OperatorKind::Sql { text, module: Some((module, _)) } = &self.operator.as_ref()?.kind else { return None };
        let aggregate = read_tree(text).ok()?;
        (aggregate["subtract"] == true).then_some(module)
    }
}

impl StateImage {
    fn subtracts_with(&self, module: &ModuleName) -> bool {
        self.spec.subtracting_module().is_some_and(|used| used.name == *module)
    }
}

impl Image {
    /// The number of the version that a reference selects now.
    pub fn selected_version(&self, module: &ModuleRef) -> Option<u32> {
        Some(module.version.unwrap_or(self.modules.get(&module.name)?.active))
    }

    /// The version of each pinned state, with the name of its processor.
    pub fn pinned_versions(&self) -> impl Iterator<Item = (&ProcessorName, ModuleRef)> {
        self.states.iter().filter_map(|(name, state)| {
            let version = Some(state.pinned_version?);
            Some((name, ModuleRef { name: state.spec.aggregator()?.0.name.clone(), version }))
        })
    }

    /// Makes a command that can select another version of a module pin the states of its aggregates first.
    pub fn with_pinned_states(&self, module: &ModuleName, command: Command) -> Command {
        if self.states.values().any(|state| state.subtracts_with(module)) {
            Command::All(vec![Command::PinStates { module: module.clone() }, command])
        } else {
            command
        }
    }

    /// Describes a processor that has rows of another version than its document selects.
    pub fn outdated_aggregate(&self, processor: &ProcessorName) -> Option<OutdatedAggregate> {
        let state = self.states.get(processor).filter(|state| !state.is_empty)?;
        let module = state.spec.subtracting_module()?;
        let version = state.pinned_version?;
        (self.selected_version(module)? != version).then(|| OutdatedAggregate {
            name: state.spec.sql.query.as_ref().map_or(processor, |query| query.name()).clone(),
            module: module.name.clone(),
            version,
        })
    }

    pub(crate) fn pin_states(&mut self, module: &ModuleName) {
        for (name, state) in &self.states.clone() {
            if !state.is_empty && state.pinned_version.is_none() && state.subtracts_with(module) {
                let pinned_version = state.spec.subtracting_module().and_then(|used| self.selected_version(used));
                self.states.insert(name.clone(), Arc::new(StateImage { pinned_version, ..StateImage::clone(state) }));
            }
        }
    }
}

//! States of a model checker that are compared by a hash of their printed form.

use std::fmt::Debug;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::ops::Deref;

use levada_soak::quick_or_full;
use stateright::{Checker, DiscoveryClassification, Model};

/// The quick form of a search stops after so many steps.
const QUICK_STEPS_MAX: usize = 20_000;

/// A state. Two states with the same hash are equal.
#[derive(Clone, Debug)]
pub(crate) struct Printed<S> {
    state: S,
    print: u64,
}

impl<S> Printed<S> {
    /// A state; `counts` prints everything that matters in it.
    pub(crate) fn new(state: S, counts: impl FnOnce(&S) -> String) -> Self {
        let print = BuildHasherDefault::<DefaultHasher>::default().hash_one(counts(&state));
        Self { state, print }
    }
}

impl<S> Deref for Printed<S> {
    type Target = S;
    fn deref(&self) -> &S {
        &self.state
    }
}

impl<S> PartialEq for Printed<S> {
    fn eq(&self, other: &Self) -> bool {
        self.print == other.print
    }
}

impl<S> Hash for Printed<S> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.print);
    }
}

/// Visits all states and checks the properties. There must be more than `least` states.
///
/// The quick form visits only the first states of a large model, and fails only if one of them breaks a property.
pub(crate) fn explore<M>(model: M, least: usize)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq + Send + Sync,
{
    let steps_max = quick_or_full(QUICK_STEPS_MAX, usize::MAX);
    let checked = model.checker().threads(2).target_state_count(steps_max).spawn_bfs().join();
    for (name, path) in checked.discoveries() {
        assert!(matches!(checked.discovery_classification(name), DiscoveryClassification::Example), "{name}: {path}");
    }
    if checked.state_count() >= steps_max {
        return;
    }
    checked.assert_properties();
    let states = checked.unique_state_count();
    assert!(states > least, "{states} states are too few");
}

//! Modules, and processors with their states.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::{Command, Image, ProcessorSpec, StateLayout, TrialImage};
use serde_json::Value;

use super::topics::NaiveTopic;
use super::{Naive, is_of_processor};

/// A processor with one step, from topic `a` to topic `b` or back.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NaiveProcessor {
    owner: String,
    version: u64,
    paused: bool,
    spec: Arc<ProcessorSpec>,
}

/// The state of a processor that counts, subtracts with a module, or has a stateful module.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NaiveState {
    generation: u64,
    basis: String,
    has_run: bool,
    is_regrouping: bool,
    pinned_version: Option<u32>,
    layout: StateLayout,
}

impl Naive {
    /// Whether the command is taken.
    pub(super) fn change_modules(&mut self, command: &Command) -> bool {
        let is_taken = self.change_versions(command);
        // A trial lasts as long as the version that it left active.
        self.trials.retain(|name, trial| {
            let active = if trial.rollback.is_some() { trial.previous } else { trial.version };
            self.modules.get(name).is_some_and(|module| module.0 == active)
        });
        is_taken
    }

    fn change_versions(&mut self, command: &Command) -> bool {
        match command {
            &Command::TryModule { ref name, version, previous, ends_at } => {
                let Some((active, versions)) = self.modules.get_mut(name.as_str()) else { return false };
                let exist = [version, previous].iter().all(|number| has_version(versions, *number));
                if exist {
                    *active = version;
                    self.trials.insert(name.to_string(), TrialImage { version, previous, ends_at, rollback: None });
                }
                exist
            }
            Command::RollBackModule { name, trial, at, cause } => {
                if let Some(own) =
                    self.trials.get_mut(name.as_str()).filter(|own| *own == trial && own.rollback.is_none())
                {
                    (own.ends_at, own.rollback) = (*at, Some(cause.clone()));
                    self.modules.get_mut(name.as_str()).expect("it has a trial").0 = own.previous;
                }
                true
            }
            Command::PutModule { name, version, activate, .. } => {
                let (active, versions) = self.modules.entry(name.to_string()).or_insert((1, Vec::new()));
                let byte = Some(version.digest.0[0]);
                if !versions.contains(&byte) {
                    versions.push(byte);
                }
                if *activate {
                    let place = versions.iter().position(|version| *version == byte).expect("it is there");
                    *active = u32::try_from(place).expect("small") + 1;
                }
                true
            }
            Command::ActivateModule { name, version } => match self.modules.get_mut(name.as_str()) {
                Some((active, versions)) if has_version(versions, *version) => {
                    *active = *version;
                    true
                }
                _ => false,
            },
            &Command::DeleteModuleVersion { ref name, version, at } => {
                let is_pinned = self.pinned_versions(name.as_str()).contains(&version);
                let Some((active, versions)) = self.modules.get_mut(name.as_str()) else { return false };
                let setting = Value::from(format!("module:{name}@{version}"));
                let trial = self.trials.get(name.as_str());
                if *active == version
                    || is_pinned
                    || !has_version(versions, version)
                    || self.topics.values().any(|topic| topic.config.get("partitioner") == Some(&setting))
                    || trial.is_some_and(|trial| {
                        trial.previous == version && trial.rollback.is_none() && at < trial.ends_at
                    })
                {
                    return false;
                }
                versions[version as usize - 1] = None;
                if trial.is_some_and(|trial| trial.previous == version || trial.version == version) {
                    self.trials.remove(name.as_str());
                }
                true
            }
            Command::PinStates { module } => {
                let active = self.modules.get(module.as_str()).map(|(active, _)| *active);
                for state in self.states.values_mut() {
                    if state.has_run && state.basis.ends_with(&format!("less {module}")) {
                        state.pinned_version = state.pinned_version.or(active);
                    }
                }
                true
            }
            Command::LimitModule { name, .. } => self.modules.contains_key(name.as_str()),
            Command::DeleteModule { name } => {
                let is_used = self.topics.values().any(|topic: &NaiveTopic| {
                    let named = topic.config.get("partitioner").and_then(Value::as_str);
                    named.is_some_and(|text| text.contains(&format!(":{name}")))
                }) || self
                    .processors
                    .values()
                    .any(|processor: &NaiveProcessor| module_of(&processor.spec) == name.as_str());
                let mut of_webhooks = self.webhooks.values().flat_map(|webhook| webhook.modules());
                let is_used = is_used || of_webhooks.any(|(module, _)| module.name == *name);
                let mut decoders = self.inlets.values().flat_map(|inlet| &inlet.decoder);
                let is_used = is_used || decoders.any(|(module, _)| module.name == *name);
                let is_used = is_used || !self.pinned_versions(name.as_str()).is_empty();
                !is_used && self.modules.remove(name.as_str()).is_some()
            }
            other => unreachable!("{other:?} is not about modules"),
        }
    }

    /// Whether the command is taken.
    pub(super) fn change_processors(&mut self, command: &Command) -> bool {
        match command {
            Command::PutProcessor { name, owner, spec, layout, processors_max } => {
                let is_full = processors_max.is_some_and(|max| self.processors.len() >= max);
                if is_full && !self.processors.contains_key(name.as_str()) {
                    return false;
                }
                let others = self.processors.iter().filter(|(other, _)| **other != name.to_string());
                // A processor in the other direction closes a cycle with any existing one.
                let goes_round =
                    others.into_iter().any(|(_, other)| other.spec.sources[0].topic != spec.sources[0].topic);
                if !self.modules.contains_key(module_of(spec)) || goes_round {
                    return false;
                }
                if !self.put_state(name.as_str(), basis_of(spec), layout.as_ref()) {
                    return false;
                }
                let new =
                    NaiveProcessor { owner: owner.as_str().to_owned(), version: 1, paused: false, spec: spec.clone() };
                let processor = self.processors.entry(name.to_string()).or_insert(new);
                processor.version += u64::from(processor.spec != *spec);
                processor.spec = spec.clone();
                let paused = processor.paused;
                self.pause(name.as_str(), paused)
            }
            Command::PauseProcessor { name, paused } => self.pause(name.as_str(), *paused),
            Command::DeleteProcessor { name, keep_state } => {
                let had_state = !keep_state && self.remove_state(name.as_str()).is_some();
                self.processors.remove(name.as_str()).is_some() || had_state
            }
            Command::ResetProcessor { name, layout } => {
                let Some(basis) = self.processors.get(name.as_str()).and_then(|processor| basis_of(&processor.spec))
                else {
                    return false;
                };
                self.begin_state(name.as_str(), basis, layout);
                self.pause(name.as_str(), true)
            }
            Command::ResetPositions { name, reset, with } => {
                let is_later = reset.epoch > self.reset_epochs.get(name.as_str()).copied().unwrap_or(0);
                let applies = is_later && with.as_ref().is_none_or(|command| self.change_processors(command));
                self.reset_epochs.extend(applies.then(|| (name.to_string(), reset.epoch)));
                applies
            }
            Command::BeginRegroup { name, change_log } => {
                let Some(state) = self.states.get_mut(name.as_str()) else { return false };
                let fits = state.layout.groups.is_none() && state.layout.change_log == *change_log;
                state.is_regrouping |= fits;
                fits
            }
            Command::RegroupProcessor { name, layout } => {
                let Some(state) = self.states.get_mut(name.as_str()) else { return false };
                if state.layout.groups.is_some()
                    || layout.groups.is_none()
                    || state.layout.change_log != layout.change_log
                {
                    return false;
                }
                state.layout = layout.clone();
                state.is_regrouping = false;
                true
            }
            Command::SetProcessorOwner { name, owner } => {
                let Some(processor) = self.processors.get_mut(name.as_str()) else { return false };
                processor.owner = owner.as_str().to_owned();
                true
            }
            other => unreachable!("{other:?} is not about processors"),
        }
    }

    pub(super) fn check_processors(&self, image: &Image) {
        let modules = image.modules.iter().map(|(name, module)| {
            let versions = (1..module.next_number()).map(|number| Some(module.version(number)?.digest.0[0])).collect();
            (name.to_string(), (module.active, versions))
        });
        assert_eq!(modules.collect::<BTreeMap<_, _>>(), self.modules);
        let trials = image.modules.iter().filter_map(|(name, module)| Some((name.to_string(), module.trial.clone()?)));
        assert_eq!(trials.collect::<BTreeMap<_, _>>(), self.trials);
        let processors = image.processors.iter().map(|(name, processor)| {
            let owner = processor.owner.as_str().to_owned();
            let naive = NaiveProcessor {
                owner,
                version: processor.version,
                paused: processor.paused,
                spec: processor.spec.clone(),
            };
            (name.to_string(), naive)
        });
        assert_eq!(processors.collect::<BTreeMap<_, _>>(), self.processors);
        self.check_states(image);
        let epochs = image.resets.iter().map(|(name, reset)| (name.to_string(), reset.epoch));
        assert_eq!(epochs.collect::<BTreeMap<_, _>>(), self.reset_epochs);
    }

    fn pinned_versions(&self, module: &str) -> Vec<u32> {
        let states = self.states.values().filter(|state| state.basis.ends_with(&format!("less {module}")));
        states.filter_map(|state| state.pinned_version).collect()
    }

    fn pause(&mut self, name: &str, paused: bool) -> bool {
        let Some(processor) = self.processors.get_mut(name) else { return false };
        processor.paused = paused;
        if let Some(state) = self.states.get_mut(name) {
            state.has_run |= !paused;
        }
        true
    }

    /// Whether a document is accepted whose state has this basis, or that has no state.
    fn put_state(&mut self, name: &str, basis: Option<String>, layout: Option<&StateLayout>) -> bool {
        match (self.states.get(name), basis, layout) {
            (Some(state), Some(basis), _) if state.basis == basis => {}
            (Some(NaiveState { has_run: true, .. }), ..) | (_, Some(_), None) => return false,
            (_, Some(basis), Some(layout)) => self.begin_state(name, basis, layout),
            (_, None, _) => drop(self.remove_state(name)),
        }
        true
    }

    fn begin_state(&mut self, name: &str, basis: String, layout: &StateLayout) {
        let generation = self.remove_state(name).map_or(0, |old| old.generation) + 1;
        let state = NaiveState {
            generation,
            basis,
            has_run: false,
            is_regrouping: false,
            pinned_version: None,
            layout: layout.clone(),
        };
        self.states.insert(name.to_owned(), state);
    }

    fn remove_state(&mut self, name: &str) -> Option<NaiveState> {
        let state = self.states.remove(name)?;
        self.deleted.extend(state.layout.groups.iter().chain([&state.layout.change_log]).map(|id| id.0.as_u128()));
        Some(state)
    }

    /// Checks the states, and that exactly their internal topics exist.
    fn check_states(&self, image: &Image) {
        let states = image.states.iter().map(|(name, state)| {
            let basis = basis_of(&state.spec).expect("it has a state");
            let layout = state.layout.clone();
            let naive = NaiveState {
                generation: state.generation,
                basis,
                has_run: !state.is_empty,
                is_regrouping: state.is_regrouping,
                pinned_version: state.pinned_version,
                layout,
            };
            (name.to_string(), naive)
        });
        assert_eq!(states.collect::<BTreeMap<_, _>>(), self.states);
        let mut expected = Vec::new();
        for (name, NaiveState { layout, .. }) in &self.states {
            expected.extend(layout.groups.map(|id| (format!("__processor.{name}.groups"), id, layout.task_count)));
            expected.push((format!("__processor.{name}.state"), layout.change_log, layout.task_count));
        }
        let internal = image.topics.iter().filter(|(name, _)| is_of_processor(name.as_str()));
        let internal: Vec<_> =
            internal.map(|(name, topic)| (name.to_string(), topic.id, topic.active_count())).collect();
        assert_eq!(internal, expected);
    }
}

/// The module of the step, which is also the stateful module if there is one.
fn module_of(spec: &ProcessorSpec) -> &str {
    spec.modules().next().expect("one step").name.as_str()
}

/// What the state of a document depends on; none if it has no state.
fn basis_of(spec: &ProcessorSpec) -> Option<String> {
    let source = &spec.sources[0];
    match spec.stateful() {
        Some(_) => Some(format!("{} as {} for {}", source.topic, source.name(), module_of(spec))),
        None if spec.aggregator().is_some() => Some(format!("{} less {}", source.topic, module_of(spec))),
        None => spec.has_state().then(|| source.topic.to_string()),
    }
}

pub(super) fn has_version(versions: &[Option<u8>], number: u32) -> bool {
    (1..).zip(versions).any(|(own, digest)| own == number && digest.is_some())
}

//! Stateful modules, whose behaviour a test writes in Rust. The host counts their calls and checks their results.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_extension::{
    EmittedPart, EmittedRecord, Event, Events, Fields, ModuleCallError, Moment, Reaction, Stateful, StopCause, Update,
    check_reactions, decode_states, encode_events, encode_states,
};
use levada_model::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{CPU, Configured, module, state_version, stopped};

/// Creates a module's behaviour from a config.
type Create = Arc<dyn Fn(&Value) -> Arc<dyn Stateful> + Send + Sync>;

/// The native modules of all hosts in the process, so that any node can load one. A document's `native` is an index.
static NATIVE: Mutex<Vec<Create>> = Mutex::new(Vec::new());

/// A module with a config.
struct Checked {
    configured: Configured,
    native: Arc<dyn Stateful>,
}

struct EachEvent<F> {
    config: Value,
    handle: Arc<F>,
}

/// The bytes of a stateful module that `create` makes from its config. The members of `more` are added to its document,
/// as in [`module`]. The document sets the state version (`state_version`, 1 by default), and may have `migrate_fails`.
/// Each call returns other bytes.
pub fn stateful_module(mut more: Value, create: impl Fn(&Value) -> Arc<dyn Stateful> + Send + Sync + 'static) -> Bytes {
    let mut native = NATIVE.lock();
    more["native"] = json!(native.len());
    native.push(Arc::new(create));
    module(&["stateful"], more)
}

/// Like [`stateful_module`], for a function of the config and one event. A migration keeps the states.
pub fn stateful_fn(
    more: Value,
    handle: impl Fn(&Value, &Event<'_>) -> Result<Reaction, ModuleCallError> + Send + Sync + 'static,
) -> Bytes {
    let handle = Arc::new(handle);
    stateful_module(more, move |config| Arc::new(EachEvent { config: config.clone(), handle: handle.clone() }))
}

/// A stateful module that counts the records of each key, and writes `KEY=COUNT` for each. 10 ms after the key's last
/// record, a timer writes the same to the first output. A record adds the `step` of the config or of the rules, or 1.
/// It fails if its value is the config's `fails_on`.
pub fn stateful_counter(more: Value) -> Bytes {
    stateful_fn(more, |config, event| {
        let mut count: u64 = event.state.map_or(0, |state| serde_json::from_slice(state).expect("a number"));
        let mut reaction = Reaction::default();
        let mut output = Some(0);
        if let Some(record) = event.record {
            if config["fails_on"].as_str().is_some_and(|text| record.value == Some(text.as_bytes())) {
                return Err(stopped(StopCause::Trap, "it trapped"));
            }
            count += config["step"].as_u64().or(config["rules"]["step"].as_u64()).unwrap_or(1);
            reaction.state = Update::Set(count.to_string().into());
            reaction.timer = Update::Set(Timestamp(event.time.0 + 10));
            output = None;
        }
        let value = EmittedPart::Given(Some(format!("{}={count}", event.key).into()));
        let emitted = EmittedRecord { value, ..EmittedRecord::default() };
        reaction.emit.push((output, emitted));
        Ok(reaction)
    })
}

pub(super) fn checked(configured: Configured) -> Arc<dyn Stateful> {
    let index: usize =
        serde_json::from_value(configured.document["native"].clone()).expect("`stateful_module` made it");
    let create = NATIVE.lock()[index].clone();
    Arc::new(Checked { native: create(&configured.config), configured })
}

impl Stateful for Checked {
    fn state_version(&self) -> u32 {
        state_version(&self.configured.document)
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        encode_events(events, Fields::KEY | Fields::VALUE)
            .map_err(|error| ModuleCallError::Failed { reason: error.to_string() })?;
        self.configured.called(events.events.len());
        self.configured.check_deadline(events.events.len())?;
        let reactions = self.native.handle(events)?;
        check_reactions(events, &reactions)?;
        Ok(reactions)
    }

    fn migrate(&self, moment: Moment, from_version: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.configured.document["migrate_fails"] == json!(true) {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        let migrated = self.native.migrate(moment, from_version, states)?;
        let migrated: Vec<&[u8]> = migrated.iter().map(|state| &state[..]).collect();
        Ok(decode_states(encode_states(&migrated), states.len())?)
    }

    fn thread_cpu(&self) -> Duration {
        CPU.get()
    }
}

impl<F: Fn(&Value, &Event<'_>) -> Result<Reaction, ModuleCallError> + Send + Sync> Stateful for EachEvent<F> {
    fn state_version(&self) -> u32 {
        unreachable!("the module's document has it")
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        events.events.iter().map(|event| (self.handle)(&self.config, event)).collect()
    }

    fn migrate(&self, _: Moment, _: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        Ok(states.iter().map(|state| Bytes::copy_from_slice(state)).collect())
    }
}

//! A stateful module.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_extension::{
    Events, JsonFormError, ModuleCallError, ModuleVersion, Moment, Reaction, Stateful, decode_reactions, decode_states,
    encode_events, encode_states,
};

use super::extension::{Extension, check_size};
use crate::contract::{Exports, StatefulExports};
use crate::records::CallRecords;
use crate::time_limits::Call;

impl Stateful for Extension {
    fn state_version(&self) -> u32 {
        self.version.description.state_version
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        let text = encode_events(events, self.version.json_fields()).map_err(form_error)?;
        check_size(text.len())?;
        let asked = if self.version.imports_records { events.events.len() } else { 1 };
        let seeds: Vec<_> = events.events.iter().take(asked).map(|event| event.seed(events.moment.seed)).collect();
        // A module that cannot ask for seeds needs another one in each call.
        let moment = Moment { seed: seeds.first().map_or(0, |first| first.0), ..events.moment };
        let records = CallRecords::of_seeds(seeds);
        let lent = Arc::clone(&records);
        self.call(
            Call { is_divisible: events.events.len() > 1, ..Call::new(moment, events.events.len(), text.len()) },
            || only_event(events),
            move |store, exports| {
                lent.lend(store.data_mut());
                stateful_exports(exports).handle.call(store, (&*text, moment.time.0, moment.seed))
            },
            |result| {
                let mut reactions = decode_reactions(result?, events)?;
                if let Some(types) = records.number_types() {
                    self.version.warn_if_guessed(types.restore_reactions(events, &mut reactions)?);
                }
                Ok(reactions)
            },
        )
    }

    fn migrate(&self, moment: Moment, from_version: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        let text = encode_states(states);
        check_size(text.len())?;
        self.call(
            Call::new(moment, states.len(), text.len()),
            || (states.len() == 1).then(|| format!("a state of version {from_version}")),
            move |store, exports| stateful_exports(exports).migrate.call(store, (from_version, &*text)),
            |result| Ok(decode_states(result?, states.len())?),
        )
    }

    fn thread_cpu(&self) -> Duration {
        self.version.thread_cpu()
    }
}

/// The operator finds the record and names its key, so its index in the call says nothing.
fn form_error(error: JsonFormError) -> ModuleCallError {
    match error {
        JsonFormError::Record { part, wanted, .. } => {
            ModuleCallError::Failed { reason: format!("the {part} of the record is not valid {wanted}") }
        }
        JsonFormError::Malformed(malformed) => malformed.into(),
    }
}

/// The event of a call with one event. With more, the caller finds the one that fails by repeating the call with fewer.
fn only_event(events: &Events<'_>) -> Option<String> {
    let [event] = events.events else { return None };
    // A line of the log is cut, and the cause comes after the key.
    let key = &event.key[..event.key.floor_char_boundary(200)];
    Some(match event.record {
        Some(record) => format!("key {key:?}, record {}:{}:{}", record.topic, record.partition, record.offset),
        None => format!("key {key:?}, timer {}", event.time.0),
    })
}

fn stateful_exports(exports: &Exports) -> &StatefulExports {
    exports.stateful.as_ref().expect("every instance has the same exports")
}

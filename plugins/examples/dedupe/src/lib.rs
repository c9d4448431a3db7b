//! Passes only the first record of each key: the shortest stateful module. The processor's `ttl_ms` ends the state of a
//! key.

use levada_plugin::{Emitted, Event, Fault, Fields, Module, Reaction, Stateful};
use serde::de::IgnoredAny;
use serde_json::Value;

/// The module.
pub struct Dedupe;

impl Module for Dedupe {
    type Config = IgnoredAny;
    const FIELDS: Fields = Fields::empty();

    fn new(_: IgnoredAny) -> Result<Self, String> {
        Ok(Self)
    }
}

impl Stateful for Dedupe {
    /// Only the presence of the state matters.
    type State = Value;

    fn handle(&self, event: Event<'_, Value>) -> Result<Reaction<Value>, Fault> {
        if event.record.is_some() && event.state.is_none() {
            return Ok(Reaction::new().state(Value::Bool(true)).emit(Emitted::new()));
        }
        // A duplicate does not store the state again, so the span counts from the first record.
        Ok(Reaction::new())
    }
}

levada_plugin::export!(Dedupe: stateful);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestKey, TestOutput, TestRecord, module};

    use super::Dedupe;

    #[test]
    fn the_first_record_passes_unchanged_and_later_ones_do_not() {
        let module: Dedupe = module(r#"{"any":"config"}"#).expect("a config");
        let mut key = TestKey::new(&module, "id-7");
        let first = TestRecord::new("own key", r#"{"n": 1.50}"#).at(5);
        assert_eq!(key.record(&first), [TestOutput { to: None, record: first.clone() }]);
        assert_eq!(key.record(&first), []);
        assert_eq!(key.record(&TestRecord::default()), []);
        assert_eq!((key.state, key.timer_ms), (Some(true.into()), None));
    }
}

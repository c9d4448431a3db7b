//! Adds up the amounts of each key, and emits the total when the key has been quiet.

use levada_plugin::{Emitted, Event, Fault, Fields, Module, Reaction, Stateful};
use serde::{Deserialize, Serialize};

/// The module, and its config: `{"quiet_ms":60000}`.
#[derive(Deserialize)]
pub struct MyStateful {
    quiet_ms: i64,
}

/// The part of a record's value that the module reads.
#[derive(Deserialize)]
struct Order {
    amount: f64,
}

/// The state of a key.
#[derive(Default, Deserialize, Serialize)]
pub struct Total {
    count: u64,
    sum: f64,
}

impl Module for MyStateful {
    type Config = Self;
    const FIELDS: Fields = Fields::VALUE;
    const CONFIG_SCHEMA: Option<&'static str> =
        Some(r#"{"type":"object","properties":{"quiet_ms":{"type":"integer","minimum":1}},"required":["quiet_ms"]}"#);

    fn new(config: Self) -> Result<Self, String> {
        Ok(config)
    }
}

impl Stateful for MyStateful {
    type State = Total;

    fn handle(&self, event: Event<'_, Total>) -> Result<Reaction<Total>, Fault> {
        let total = event.state.unwrap_or_default();
        let Some(record) = event.record else {
            // The timer has fired.
            return Ok(Reaction::new().emit(Emitted::new().json(&total)).remove_state());
        };
        let Ok(Order { amount }) = record.json() else { return Ok(Reaction::new()) };
        // A new timer replaces the old one. Records can arrive out of order, so the later timer counts.
        let timer_ms = (event.time_ms + self.quiet_ms).max(event.timer_ms.unwrap_or(0));
        Ok(Reaction::new().state(Total { count: total.count + 1, sum: total.sum + amount }).timer_ms(timer_ms))
    }
}

levada_plugin::export!(MyStateful: stateful);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestKey, TestRecord, module};
    use serde_json::json;

    use super::MyStateful;

    #[test]
    fn the_timer_emits_the_total() {
        let module: MyStateful = module(r#"{"quiet_ms":60000}"#).expect("a config");
        let mut key = TestKey::new(&module, "acme");
        key.record(&TestRecord::value(r#"{"amount":12}"#).at(2_000));
        key.record(&TestRecord::value(r#"{"amount":30}"#).at(1_000));
        key.record(&TestRecord::value(r#"{"note":"no amount"}"#).at(3_000));
        assert_eq!(key.timer_ms, Some(62_000));
        assert_eq!(key.fire_timer()[0].json(), json!({ "count": 2, "sum": 42.0 }));
        assert_eq!(key.state, None);
    }
}

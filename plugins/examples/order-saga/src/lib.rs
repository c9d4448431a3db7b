//! Matches each order with its payment, in any order, and reports those that stay alone: a state machine over two
//! topics.

use levada_plugin::{Emitted, Event, Fault, Fields, Module, Reaction, Stateful};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The module, and its config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderSaga {
    timeout_ms: i64,
}

/// A source of the processor.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// The source `orders`.
    Orders,
    /// The source `payments`.
    Payments,
}

impl Module for OrderSaga {
    type Config = Self;
    const FIELDS: Fields = Fields::empty();
    const CONFIG_SCHEMA: Option<&'static str> = Some(include_str!("../config.schema.json"));

    fn new(config: Self) -> Result<Self, String> {
        Ok(config)
    }
}

impl Stateful for OrderSaga {
    /// The source of the key's first record.
    type State = Source;

    fn handle(&self, event: Event<'_, Source>) -> Result<Reaction<Source>, Fault> {
        let source = event.record.map(|record| source_named(&record.source)).transpose()?;
        let ended = Reaction::new().remove_state().remove_timer();
        Ok(match (event.state, source) {
            (None, Some(source)) => Reaction::new().state(source).timer_ms(event.time_ms + self.timeout_ms),
            (Some(first), Some(source)) if source != first => ended.emit(status(event.key, "paid")),
            (Some(Source::Orders), None) => ended.emit_to("problems", status(event.key, "unpaid")),
            (Some(Source::Payments), None) => ended.emit_to("problems", status(event.key, "no-order")),
            // A repetition.
            _ => Reaction::new(),
        })
    }
}

fn source_named(name: &str) -> Result<Source, Fault> {
    match name {
        "orders" => Ok(Source::Orders),
        "payments" => Ok(Source::Payments),
        _ => Err(Fault::Failed(format!("unknown source {name:?}: give each source the name orders or payments"))),
    }
}

fn status(key: &str, status: &str) -> Emitted {
    Emitted::new().key(key).json(&json!({ "status": status }))
}

levada_plugin::export!(OrderSaga: stateful);

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use levada_plugin::Fault;
    use levada_plugin::testing::{TestKey, TestOutput, TestRecord};

    use super::OrderSaga;

    const MODULE: OrderSaga = OrderSaga { timeout_ms: 100 };

    fn at(time_ms: i64) -> TestRecord {
        TestRecord::new("own key", "{}").at(time_ms)
    }

    fn status(to: Option<&str>, status: &str, time_ms: i64) -> TestOutput {
        let record = TestRecord::new("a17", format!(r#"{{"status":"{status}"}}"#)).at(time_ms);
        TestOutput { to: to.map(str::to_owned), record }
    }

    #[test]
    fn an_order_and_its_payment_match_in_any_order_and_a_repetition_changes_nothing() {
        for (first, second) in [("orders", "payments"), ("payments", "orders")] {
            let mut key = TestKey::new(&MODULE, "a17");
            assert_eq!(key.try_record(first, &at(10)), Ok(vec![]));
            assert_eq!(key.try_record(first, &at(20)), Ok(vec![]));
            assert_eq!((&key.state, key.timer_ms), (&Some(first.into()), Some(110)));
            assert_eq!(key.try_record(second, &at(30)), Ok(vec![status(None, "paid", 30)]));
            assert_eq!((key.state, key.timer_ms), (None, None));
        }
    }

    #[test]
    fn a_record_that_stays_alone_is_a_problem() {
        for (source, problem) in [("orders", "unpaid"), ("payments", "no-order")] {
            let mut key = TestKey::new(&MODULE, "a17");
            assert_eq!(key.try_record(source, &at(10)), Ok(vec![]));
            assert_eq!(key.fire_timer(), [status(Some("problems"), problem, 110)]);
            assert_eq!((key.state, key.timer_ms), (None, None));
        }
    }

    #[test]
    fn another_source_fails() {
        let failed = TestKey::new(&MODULE, "a17").try_record("refunds", &at(10));
        assert_matches!(failed, Err(Fault::Failed(reason)) if reason.contains("refunds"));
    }
}

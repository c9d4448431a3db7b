//! Reports when a key has sent no record for some time, and when it is back.

use levada_plugin::{Emitted, Event, Fault, Fields, Module, Reaction, Stateful};
use serde::{Deserialize, Serialize};

/// The module, and its config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SilenceAlert {
    after_ms: i64,
}

/// The state of a key.
#[derive(Deserialize, Serialize)]
pub struct Activity {
    /// The latest time of its records.
    last: i64,
    silent: bool,
}

#[derive(Serialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum Alert {
    Silent { last: i64 },
    Back,
}

impl Module for SilenceAlert {
    type Config = Self;
    const FIELDS: Fields = Fields::empty();
    const CONFIG_SCHEMA: Option<&'static str> = Some(include_str!("../config.schema.json"));

    fn new(config: Self) -> Result<Self, String> {
        Ok(config)
    }
}

impl Stateful for SilenceAlert {
    type State = Activity;

    fn handle(&self, event: Event<'_, Activity>) -> Result<Reaction<Activity>, Fault> {
        let Activity { last, silent } = event.state.unwrap_or(Activity { last: event.time_ms, silent: false });
        if event.record.is_none() {
            let alert = Emitted::new().json(&Alert::Silent { last });
            return Ok(Reaction::new().state(Activity { last, silent: true }).emit(alert));
        }
        // Records can arrive out of order.
        let last = last.max(event.time_ms);
        let reaction = Reaction::new().state(Activity { last, silent: false }).timer_ms(last + self.after_ms);
        Ok(if silent { reaction.emit(Emitted::new().key(event.key).json(&Alert::Back)) } else { reaction })
    }
}

levada_plugin::export!(SilenceAlert: stateful);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestKey, TestOutput, TestRecord};
    use serde_json::json;

    use super::SilenceAlert;

    const MODULE: SilenceAlert = SilenceAlert { after_ms: 100 };

    fn reading(time_ms: i64) -> TestRecord {
        TestRecord::new("own key", "21.5").at(time_ms)
    }

    fn alert(value: &str, time_ms: i64) -> TestOutput {
        TestOutput { to: None, record: TestRecord::new("pump", value).at(time_ms) }
    }

    #[test]
    fn the_timer_follows_the_latest_record() {
        let mut key = TestKey::new(&MODULE, "pump");
        for time_ms in [10, 50, 30] {
            assert_eq!(key.record(&reading(time_ms)), []);
        }
        assert_eq!((key.state, key.timer_ms), (Some(json!({ "last": 50, "silent": false })), Some(150)));
    }

    #[test]
    fn a_silence_and_its_end_are_each_reported_once() {
        let mut key = TestKey::new(&MODULE, "pump");
        key.record(&reading(50));
        assert_eq!(key.fire_timer(), [alert(r#"{"status":"silent","last":50}"#, 150)]);
        assert_eq!((&key.state, key.timer_ms), (&Some(json!({ "last": 50, "silent": true })), None));
        assert_eq!(key.record(&reading(400)), [alert(r#"{"status":"back"}"#, 400)]);
        assert_eq!(key.record(&reading(410)), []);
        assert_eq!(key.timer_ms, Some(510));
    }
}

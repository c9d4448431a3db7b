//! A second version of `strong-quakes`, to compare with the first on the records of a topic. It rounds magnitudes to
//! one decimal, drops explosions and other events that are no earthquakes, and rejects records without a magnitude.
//!
//! `cargo build --profile module --target wasm32-unknown-unknown -p strong-quakes --example rounded`

use levada_plugin::{Emitted, Fields, Level, Module, Record, Transform, Verdict, log};
use serde::Deserialize;
use serde_json::Value;

/// The transform, and its config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoundedQuakes {
    at_least: f64,
    /// Whether a magnitude may be a text, such as `"4.5"`.
    #[serde(default)]
    accept_text: bool,
}

impl Module for RoundedQuakes {
    type Config = Self;
    const FIELDS: Fields = Fields::VALUE;
    const CONFIG_SCHEMA: Option<&'static str> = Some(
        r#"{"type":"object","properties":{"at_least":{"type":"number"},"accept_text":{"type":"boolean"}},
            "required":["at_least"],"additionalProperties":false}"#,
    );

    fn new(config: Self) -> Result<Self, String> {
        Ok(config)
    }
}

impl Transform for RoundedQuakes {
    fn transform(&self, record: &Record<'_>) -> Verdict {
        let mut quake: Value = record.json().unwrap_or_default();
        let magnitude = match &quake["magnitude"] {
            Value::String(text) if self.accept_text => text.parse().ok(),
            other => other.as_f64(),
        };
        let Some(magnitude) = magnitude else {
            log(Level::Warn, &format!("cannot read the magnitude {}", quake["magnitude"]));
            return Verdict::Reject("the magnitude is not a number".to_owned());
        };
        let rounded = (magnitude * 10.0).round() / 10.0;
        if quake["kind"] != "earthquake" || rounded < self.at_least {
            Verdict::Drop
        } else if quake["magnitude"] == rounded {
            Verdict::Pass
        } else {
            quake["magnitude"] = rounded.into();
            Verdict::Replace(Emitted::new().json(&quake))
        }
    }
}

levada_plugin::export!(RoundedQuakes: transform);

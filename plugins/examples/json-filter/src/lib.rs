//! Keeps records by one field of their JSON value: by its existence, its value, its range, or a text that it contains.
//! Values that are not JSON are dropped.

use levada_plugin::{Fields, Filter, Module, Pointer, Record};
use serde::Deserialize;
use serde_json::Value;

/// The filter, and its config. All conditions that are set must be true.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JsonFilter {
    /// The pointer to the field to test.
    field: Pointer,
    /// Whether the field exists. A null exists.
    #[serde(default)]
    exists: Option<bool>,
    /// The field has one of these values. 1 and 1.0 are different.
    #[serde(default)]
    one_of: Option<Vec<Value>>,
    /// The field is a number not below this.
    #[serde(default)]
    at_least: Option<f64>,
    /// The field is a number not above this.
    #[serde(default)]
    at_most: Option<f64>,
    /// The field is a text that contains this.
    #[serde(default)]
    contains: Option<String>,
}

impl Module for JsonFilter {
    type Config = Self;
    const FIELDS: Fields = Fields::VALUE;
    const CONFIG_SCHEMA: Option<&'static str> = Some(include_str!("../config.schema.json"));

    fn new(config: Self) -> Result<Self, String> {
        let Self { exists, one_of, at_least, at_most, contains, .. } = &config;
        if exists.is_none() && one_of.is_none() && at_least.or(*at_most).is_none() && contains.is_none() {
            return Err("the config needs one or more of exists, one_of, at_least, at_most, contains".to_owned());
        }
        Ok(config)
    }
}

impl Filter for JsonFilter {
    fn keep(&self, record: &Record<'_>) -> bool {
        match record.json_at::<Value>(&self.field) {
            Ok(Some(value)) => self.matches(&value),
            Ok(None) => self.exists == Some(false),
            Err(_) => false,
        }
    }
}

impl JsonFilter {
    fn matches(&self, value: &Value) -> bool {
        self.exists != Some(false)
            && self.one_of.as_ref().is_none_or(|values| values.contains(value))
            && self.at_least.is_none_or(|least| value.as_f64().is_some_and(|number| number >= least))
            && self.at_most.is_none_or(|most| value.as_f64().is_some_and(|number| number <= most))
            && self.contains.as_ref().is_none_or(|part| value.as_str().is_some_and(|text| text.contains(part)))
    }
}

levada_plugin::export!(JsonFilter: filter);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestRecord, filter, module};

    use super::JsonFilter;

    fn kept(config: &str, values: &[&str]) -> Vec<bool> {
        let records: Vec<_> = values.iter().map(|value| TestRecord::value(*value)).collect();
        filter(&module::<JsonFilter>(config).expect("a config"), &records)
    }

    #[test]
    fn numbers_within_the_range_are_kept() {
        let values = [r#"{"m":4.9}"#, r#"{"m":5}"#, r#"{"m":7.0}"#, r#"{"m":7.1}"#, r#"{"m":"6"}"#, "{}", "words"];
        let expected = [false, true, true, false, false, false, false];
        assert_eq!(kept(r#"{"field":"/m","at_least":5,"at_most":7}"#, &values), expected);
    }

    #[test]
    fn listed_values_are_kept() {
        let values = [r#"{"a":{"b":"x"}}"#, r#"{"a":{"b":null}}"#, r#"{"a":{"b":"y"}}"#, r#"{"a":"x"}"#];
        assert_eq!(kept(r#"{"field":"/a/b","one_of":["x",null]}"#, &values), [true, true, false, false]);
    }

    #[test]
    fn records_with_or_without_the_field_are_kept() {
        let values = [r#"{"a":null}"#, r#"{"b":1}"#, "words"];
        assert_eq!(kept(r#"{"field":"/a","exists":true}"#, &values), [true, false, false]);
        assert_eq!(kept(r#"{"field":"/a","exists":false}"#, &values), [false, true, false]);
    }

    #[test]
    fn texts_that_contain_the_part_are_kept() {
        let values = [r#"{"place":"near Kobuk, Alaska"}"#, r#"{"place":"Chile"}"#, r#"{"place":1}"#];
        assert_eq!(kept(r#"{"field":"/place","contains":"Alaska"}"#, &values), [true, false, false]);
    }

    #[test]
    fn a_config_without_a_condition_is_rejected() {
        for config in ["{}", r#"{"field":"/a"}"#, r#"{"field":"a","exists":true}"#, r#"{"field":"/a","equals":1}"#] {
            assert!(module::<JsonFilter>(config).is_err(), "{config}");
        }
    }
}

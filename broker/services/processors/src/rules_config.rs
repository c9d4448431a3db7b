//! The config of a module that has rules from a topic: its last member is `rules`, an object with the keys and values
//! of the topic.
//!
//! The metadata store the config with empty rules. So the checks of a document and of a new version need not read the
//! topic.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// The end of a stored config: the empty rules, and the brace that closes the config.
const EMPTY_END: &str = "{}}";

/// Adds empty rules to the config of a document.
///
/// # Errors
/// Why the config cannot have rules.
pub(crate) fn with_empty_rules(config: &str) -> Result<String, &'static str> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(config)
        .map_err(|_| "expected an object, because rules_topic adds the field `rules` to it")?;
    if members.contains_key("rules") {
        return Err("the field `rules` comes from rules_topic: remove it here, or remove rules_topic");
    }
    let front = config.trim_end().strip_suffix('}').expect("it is an object");
    let comma = if members.is_empty() { "" } else { "," };
    Ok(format!(r#"{front}{comma}"rules":{EMPTY_END}"#))
}

/// Replaces the empty rules of a stored config by a JSON object.
pub(crate) fn with_rules(config: &str, rules: &str) -> String {
    let front = config.strip_suffix(EMPTY_END).expect("a config with a rules topic is stored with empty rules");
    format!("{front}{rules}}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_become_the_last_member_and_the_others_keep_their_text() {
        for (config, expected) in [
            ("{}", r#"{"rules":{"k":1}}"#),
            ("{ }", r#"{ "rules":{"k":1}}"#),
            (r#"{"z": 1.50,"a":{"rules":{}}}"#, r#"{"z": 1.50,"a":{"rules":{}},"rules":{"k":1}}"#),
        ] {
            assert_eq!(with_rules(&with_empty_rules(config).expect(config), r#"{"k":1}"#), expected);
        }
    }

    #[test]
    fn a_config_with_own_rules_or_without_members_is_rejected() {
        for config in [r#"{"rules":1}"#, r#"{"rule\u0073":1}"#, "[]", "5"] {
            assert!(with_empty_rules(config).is_err(), "{config}");
        }
    }
}

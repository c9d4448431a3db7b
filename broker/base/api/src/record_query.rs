//! The values of query parameters of produce and read requests.

use serde::de::{DeserializeOwned, value};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::word::words;

/// An unknown value. Its text lists the allowed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnknownWord(&'static str);

words! {
    /// When the broker acknowledges a produce request (`acks`).
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum AcksWord {
        /// After all in-sync replicas have stored the records.
        #[default]
        All = "all",
        /// After the leader has stored the records.
        Leader = "leader",
        /// Immediately.
        None = "none",
    }
}

impl AcksWord {
    /// # Errors
    /// When the value is unknown.
    pub fn read(text: &str) -> Result<Self, UnknownWord> {
        read_word(text, "all, leader or none")
    }
}

/// Which lines of an NDJSON produce request get a result (`results`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResultsWord {
    /// Every line.
    #[default]
    All,
    /// Only rejected lines.
    Refused,
    /// No lines. The last line, with the totals, is always sent.
    None,
}

impl ResultsWord {
    /// # Errors
    /// When the value is unknown.
    pub fn read(text: &str) -> Result<Self, UnknownWord> {
        read_word(text, "all, refused or none")
    }
}

/// The isolation level (`isolation`), which determines whether a read returns records from open and aborted
/// transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IsolationWord {
    /// Only records of committed transactions, and records outside of transactions.
    #[default]
    ReadCommitted,
    /// All records.
    ReadUncommitted,
}

impl IsolationWord {
    /// # Errors
    /// When the value is unknown.
    pub fn read(text: &str) -> Result<Self, UnknownWord> {
        read_word(text, "read_committed or read_uncommitted")
    }
}

/// How values are returned (`format`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FormatWord {
    /// UTF-8 as `value_text`, the rest as `value_base64`.
    Text,
    /// All values as `value_base64`.
    Base64,
}

impl FormatWord {
    /// # Errors
    /// When the value is unknown.
    pub fn read(text: &str) -> Result<Self, UnknownWord> {
        read_word(text, "text or base64")
    }
}

/// Reads the value that JSON has as this string.
fn read_word<T: DeserializeOwned>(text: &str, allowed: &'static str) -> Result<T, UnknownWord> {
    T::deserialize(value::StrDeserializer::<value::Error>::new(text)).map_err(|_| UnknownWord(allowed))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn same<T: Serialize>(words: &[&str], read: fn(&str) -> Result<T, UnknownWord>) {
        for word in words {
            let value = serde_json::to_value(read(word).expect(word)).expect("a word");
            assert_eq!(value, Value::from(*word));
        }
        for other in ["", "ALL", "read-committed", "json"] {
            let Err(known) = read(other) else { panic!("{other} is not a value") };
            assert!(words.iter().all(|word| known.to_string().contains(word)), "{known}");
        }
    }

    #[test]
    fn words_are_read_as_the_document_spells_them() {
        same(&["all", "leader", "none"], AcksWord::read);
        same(&["all", "refused", "none"], ResultsWord::read);
        same(&["read_committed", "read_uncommitted"], IsolationWord::read);
        same(&["text", "base64"], FormatWord::read);
        assert_eq!(json!(AcksWord::default()), "all");
        for word in [AcksWord::All, AcksWord::Leader, AcksWord::None] {
            assert_eq!(AcksWord::read(word.as_str()), Ok(word));
        }
    }
}

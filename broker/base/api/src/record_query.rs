//! The values of query parameters of produce and read requests.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::word::words;

/// An unknown value. Its text lists the allowed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownWord(&'static str);

impl fmt::Display for UnknownWord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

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
        match text {
            "all" => Ok(Self::All),
            "leader" => Ok(Self::Leader),
            "none" => Ok(Self::None),
            _ => Err(UnknownWord("all, leader or none")),
        }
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
        match text {
            "all" => Ok(Self::All),
            "refused" => Ok(Self::Refused),
            "none" => Ok(Self::None),
            _ => Err(UnknownWord("all, refused or none")),
        }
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
        match text {
            "read_committed" => Ok(Self::ReadCommitted),
            "read_uncommitted" => Ok(Self::ReadUncommitted),
            _ => Err(UnknownWord("read_committed or read_uncommitted")),
        }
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
        match text {
            "text" => Ok(Self::Text),
            "base64" => Ok(Self::Base64),
            _ => Err(UnknownWord("text or base64")),
        }
    }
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

//! The declared key of a table, for the statements that must find each spelling of a key. Not here: the formats
//! (`keys`).

use levada_api::{KeyFormatWord, ProcessorRow, RowKindWord};

use super::{KeyLayout, Layout};
use crate::time_units::Doubts;
use crate::types::Type;

/// The key columns of a table, with their format.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyColumns(KeyLayout);

impl KeyColumns {
    /// Returns the key columns of a row, or `None` if the key is not declared.
    pub fn of(row: &ProcessorRow) -> Option<Self> {
        let layout = Layout::new(row).ok()?.key;
        layout.is_declared.then_some(Self(layout))
    }

    /// Returns the key columns only for a table whose keys [have spellings](Self::has_spellings).
    pub fn with_spellings(row: &ProcessorRow) -> Option<Self> {
        if row.kind == RowKindWord::Table { Self::of(row).filter(Self::has_spellings) } else { None }
    }

    /// Whether producers can write one key in several ways, such as `7`, `7.0` and `{"id": 7}`. One version of a schema
    /// has only one way, and only queries write the keys of windows.
    pub fn has_spellings(&self) -> bool {
        let is_plain = matches!(
            (self.0.format, &self.0.columns[..]),
            (KeyFormatWord::Text, [(_, Type::String)])
                | (KeyFormatWord::Kafka, [(_, Type::String | Type::Int | Type::BigInt)])
        );
        !is_plain && !self.0.has_schema() && !self.0.is_windowed
    }

    /// Whether the type of a key is only a guess, because a text has no quotes. The strings `1.1` and `1.10` are then
    /// read as one number.
    pub fn is_guessed(&self) -> bool {
        matches!((self.0.format, &self.0.columns[..]), (KeyFormatWord::Text, [(_, Type::Json)]))
    }

    /// A stored or decoded key as SQL writes it. None if it does not fit the columns.
    pub fn respell(&self, key: &[u8]) -> Option<Vec<u8>> {
        let mut values = Vec::new();
        self.0.read(key, &mut values, &mut Doubts::Settled).ok()?;
        let mut respelled = Vec::new();
        self.0.write(&values, &mut respelled).then_some(respelled)
    }
}

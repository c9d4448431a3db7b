//! The declared key of a table, for `DELETE`, which must find each spelling of a key. Not here: the formats (`keys`).

use levada_api::{KeyFormatWord, ProcessorRow};

use super::{KeyLayout, Layout};
use crate::time_units::Doubts;
use crate::types::Type;

/// The key columns of a table, with their format.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyColumns(KeyLayout);

impl KeyColumns {
    /// None if the key is not declared.
    pub fn of(row: &ProcessorRow) -> Option<Self> {
        let layout = Layout::new(row).ok()?.key;
        layout.is_declared.then_some(Self(layout))
    }

    /// Whether producers write one key in several ways, such as `7` and `{"id": 7}`. One version of a schema has only
    /// one way.
    pub fn has_spellings(&self) -> bool {
        let is_plain = matches!(self.0.columns[..], [(_, Type::String | Type::Int | Type::BigInt)]);
        !self.0.has_schema() && (self.0.format == KeyFormatWord::Json || !is_plain)
    }

    /// A stored or decoded key as SQL writes it. None if it does not fit the columns.
    pub fn respell(&self, key: &[u8]) -> Option<Vec<u8>> {
        let mut values = Vec::new();
        self.0.read(key, &mut values, &mut Doubts::Settled).ok()?;
        let mut respelled = Vec::new();
        self.0.write(&values, &mut respelled).then_some(respelled)
    }
}

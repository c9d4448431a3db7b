//! The record of a group's settings.

use bytes::{BufMut, Bytes};
use levada_model::GroupName;

use super::wire::{Reader, put_text};

pub(super) const KEY_VERSION: u8 = 6;
const VERSION: u8 = 1;

/// What an operator has set for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SettingsRecord {
    /// For members with the protocol of KIP-848.
    pub(crate) session_timeout_ms: u64,
}

pub(super) fn decode_key(bytes: &[u8]) -> Result<GroupName, String> {
    let mut reader = Reader::open(bytes, KEY_VERSION)?;
    let group = reader.name(GroupName::new)?;
    reader.end()?;
    Ok(group)
}

impl SettingsRecord {
    /// The stored form of the key.
    pub(crate) fn key(group: &GroupName) -> Bytes {
        let mut bytes = vec![KEY_VERSION];
        put_text(&mut bytes, group.as_str());
        bytes.into()
    }

    /// The stored form.
    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u64(self.session_timeout_ms);
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let session_timeout_ms = reader.u64()?;
        reader.end()?;
        Ok(Self { session_timeout_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_match_the_format_document() {
        let group = GroupName::new("g").expect("within the rule");
        assert_eq!(&SettingsRecord::key(&group)[..], [6, 0, 1, b'g']);
        assert_eq!(&SettingsRecord { session_timeout_ms: 258 }.encode()[..], [1, 0, 0, 0, 0, 0, 0, 1, 2]);
    }
}

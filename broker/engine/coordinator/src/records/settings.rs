//! The record of a group's settings.

use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::wire::{Reader, put_text};

const VERSION: u8 = 1;
/// The version of the record that has an assignor. A timeout of 0 means that none is set.
const ASSIGNOR_VERSION: u8 = 2;

/// What an operator has set for a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SettingsRecord {
    /// The session timeout for members with the protocol of KIP-848.
    pub(crate) session_timeout_ms: Option<u64>,
    /// The assignor, which overrides the votes of the members and has the same form.
    pub(crate) assignor: Option<Arc<str>>,
}

impl SettingsRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![if self.assignor.is_some() { ASSIGNOR_VERSION } else { VERSION }];
        bytes.put_u64(self.session_timeout_ms.unwrap_or(0));
        if let Some(assignor) = &self.assignor {
            put_text(&mut bytes, assignor);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (mut reader, version) = Reader::open_up_to(bytes, ASSIGNOR_VERSION)?;
        let session_timeout_ms = Some(reader.u64()?).filter(|ms| *ms > 0);
        let assignor = if version == ASSIGNOR_VERSION { Some(reader.text()?.into()) } else { None };
        reader.end()?;
        Ok(Self { session_timeout_ms, assignor })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_match_the_format_document() {
        for (session_timeout_ms, assignor, bytes) in [
            (Some(258), None, &[1, 0, 0, 0, 0, 0, 0, 1, 2][..]),
            (None, Some("a".into()), &[2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, b'a']),
        ] {
            let record = SettingsRecord { session_timeout_ms, assignor };
            assert_eq!(&record.encode()[..], bytes);
            assert_eq!(SettingsRecord::decode(bytes), Ok(record));
        }
    }
}

//! A member of Kafka's classic group protocol.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use levada_model::InstanceId;

use super::wire::{Reader, put_text};
use crate::ClassicProtocol;

/// The version with the client's address.
const WITH_HOST: u8 = 2;
/// The version with the address and the name of a principal.
const WITH_PRINCIPAL: u8 = 3;

/// A classic member: its last join, and its assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClassicMemberRecord {
    pub(crate) instance_id: Option<InstanceId>,
    pub(crate) client: String,
    pub(crate) host: String,
    /// The only principal that may use it, if there is one.
    pub(crate) principal: Option<Arc<str>>,
    pub(crate) session_timeout_ms: u64,
    pub(crate) rebalance_timeout_ms: u64,
    /// The preferred one first.
    pub(crate) protocols: Vec<ClassicProtocol>,
    pub(crate) assignment: Bytes,
}

impl ClassicMemberRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![if self.principal.is_some() { WITH_PRINCIPAL } else { WITH_HOST }];
        put_text(&mut bytes, self.instance_id.as_ref().map_or("", InstanceId::as_str));
        put_text(&mut bytes, &self.client);
        bytes.put_u64(self.session_timeout_ms);
        bytes.put_u64(self.rebalance_timeout_ms);
        bytes.put_u16(u16::try_from(self.protocols.len()).expect("the caller limits them"));
        for protocol in &self.protocols {
            put_text(&mut bytes, &protocol.name);
            put_blob(&mut bytes, &protocol.metadata);
        }
        put_blob(&mut bytes, &self.assignment);
        put_text(&mut bytes, &self.host);
        if let Some(principal) = &self.principal {
            put_text(&mut bytes, principal);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (mut reader, version) = Reader::open_up_to(bytes, WITH_PRINCIPAL)?;
        let instance_id = reader.optional_name(InstanceId::new)?;
        let client = reader.text()?.to_owned();
        let session_timeout_ms = reader.u64()?;
        let rebalance_timeout_ms = reader.u64()?;
        let mut protocols = Vec::new();
        for _ in 0..reader.u16()? {
            protocols.push(ClassicProtocol { name: reader.text()?.to_owned(), metadata: blob(&mut reader)? });
        }
        let assignment = blob(&mut reader)?;
        let host = if version >= WITH_HOST { reader.text()?.to_owned() } else { String::new() };
        let principal = (version == WITH_PRINCIPAL).then(|| reader.text()).transpose()?.map(Arc::from);
        reader.end()?;
        Ok(Self {
            instance_id,
            client,
            host,
            principal,
            session_timeout_ms,
            rebalance_timeout_ms,
            protocols,
            assignment,
        })
    }

    /// The metadata for a protocol; `None` if the member does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|known| known.name == protocol).map(|known| &known.metadata)
    }
}

fn put_blob(bytes: &mut Vec<u8>, blob: &[u8]) {
    bytes.put_u32(u32::try_from(blob.len()).expect("the caller limits it"));
    bytes.put_slice(blob);
}

fn blob(reader: &mut Reader<'_>) -> Result<Bytes, String> {
    let len = reader.u32()? as usize;
    Ok(Bytes::copy_from_slice(reader.bytes(len)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(
            instance in "[a-z/]{0,9}", client in ".{0,40}",
            names in proptest::collection::vec("[a-z]{1,9}", 0..4), times: [u64; 2],
            blob in proptest::collection::vec(any::<u8>(), 0..40),
        ) {
            let blob = Bytes::from(blob);
            let protocols = names.iter().map(|name| ClassicProtocol { name: name.clone(), metadata: blob.clone() });
            let record = ClassicMemberRecord {
                instance_id: InstanceId::new(&instance).ok(),
                principal: (!instance.is_empty()).then(|| instance.as_str().into()),
                host: instance,
                client,
                session_timeout_ms: times[0],
                rebalance_timeout_ms: times[1],
                protocols: protocols.collect(),
                assignment: blob.clone(),
            };
            assert_eq!(ClassicMemberRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn any_bytes_are_read_or_rejected(version in 0u8..5, bytes in proptest::collection::vec(0u8..9, 0..100)) {
            let bytes = [&[version], &bytes[..]].concat();
            drop(ClassicMemberRecord::decode(&bytes));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let record = ClassicMemberRecord {
            instance_id: Some(InstanceId::new("i").expect("within the rule")),
            client: "c".to_owned(),
            host: "h".to_owned(),
            principal: None,
            session_timeout_ms: 1,
            rebalance_timeout_ms: 2,
            protocols: vec![ClassicProtocol { name: "p".to_owned(), metadata: Bytes::from_static(&[7]) }],
            assignment: Bytes::from_static(&[8, 9]),
        };
        let texts = [1, 0, 1, b'i', 0, 1, b'c'];
        let times = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2];
        let rest = [0, 1, 0, 1, b'p', 0, 0, 0, 1, 7, 0, 0, 0, 2, 8, 9];
        assert_eq!(record.encode(), [&[2], &texts[1..], &times, &rest, &[0, 1, b'h']].concat());
        let with_principal = ClassicMemberRecord { principal: Some("a".into()), ..record.clone() };
        assert_eq!(with_principal.encode(), [&[3], &record.encode()[1..], &[0, 1, b'a']].concat());
        let first_version = ClassicMemberRecord::decode(&[&texts[..], &times, &rest].concat());
        assert_eq!(first_version, Ok(ClassicMemberRecord { host: String::new(), ..record }));
    }
}

//! Every version of every message of Kafka's protocol, compared with two other implementations.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use levada_kafka::codec::{Api, ApiRequest, Encoder, Sample, Wire};
use levada_kafka::{ApiVisitor, visit_apis};

/// What kafka-clients made of the messages that the crate `kafka-protocol` lacks. See
/// `broker/protocols/kafka/generate/Vectors.java`.
const KAFKA_CLIENTS: &str = include_str!("../../../../protocols/kafka/tests/kafka-clients.txt");

/// The messages that no other implementation confirms.
struct Comparison(Vec<String>);

impl ApiVisitor for Comparison {
    fn visit<R: ApiRequest>(&mut self) {
        let key = ApiKey::try_from(R::API.key).expect("a known key");
        for version in R::API.versions.clone() {
            assert_eq!(R::API.is_flexible(version), key.request_header_version(version) == 2, "{key:?} {version}");
            self.compare_both::<R>(R::API, "request", version);
            self.compare_both::<R::Response>(R::API, "response", version);
        }
    }
}

impl Comparison {
    /// A message with all values, and one with defaults, nulls and no tagged fields.
    fn compare_both<T: Wire + Default + Debug>(&mut self, api: &Api, direction: &str, version: i16) {
        let full: T = Sample::message(version);
        self.compare(api, direction, version, &full, &format!("{full:?}"));
        self.compare(api, direction, version, &T::default(), "");
    }

    /// The other implementation must write the same bytes, and must have each number of `fields` under the same name.
    fn compare(&mut self, api: &Api, direction: &str, version: i16, message: &dyn Wire, fields: &str) {
        let mut output = Encoder::new(version, api.is_flexible(version));
        message.encode(&mut output);
        let bytes = output.into_pieces().concat();
        let line = format!(
            "{} {direction} {version} {} ",
            api.key,
            bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        );
        let recorded = KAFKA_CLIENTS.lines().find_map(|known| known.strip_prefix(&line)).map(str::to_owned);
        match recorded.or_else(|| oracle(api, direction, version, &bytes)).map(|theirs| numbers(&theirs)) {
            Some(theirs) => {
                assert!(numbers(fields).iter().all(|ours| theirs.contains(ours)), "{line}{fields} {theirs:?}")
            }
            None => self.0.push(line),
        }
    }
}

/// The fields that `kafka-protocol` finds in a message; none if it cannot read this version.
fn oracle(api: &Api, direction: &str, version: i16, bytes: &[u8]) -> Option<String> {
    let key = api.key.try_into().ok()?;
    let mut input = Bytes::copy_from_slice(bytes);
    let mut output = BytesMut::new();
    let (written, fields) = if direction == "request" {
        RequestKind::decode(key, &mut input, version)
            .map(|request| (request.encode(&mut output, version), format!("{request:?}")))
            .ok()?
    } else {
        ResponseKind::decode(key, &mut input, version)
            .map(|response| (response.encode(&mut output, version), format!("{response:?}")))
            .ok()?
    };
    assert!(written.is_ok() && output == bytes, "{} {direction} {version}: {written:?} {fields}", api.name);
    // Kafka 4.4 has renamed this field of TxnOffsetCommit.
    let is_renamed = key == ApiKey::TxnOffsetCommit;
    Some(if is_renamed { fields.replace("generation_id_or_member_epoch", "generation_id") } else { fields })
}

/// The small positive numbers of a message that Rust or Java has printed, each with the name of its field.
fn numbers(fields: &str) -> Vec<(String, u8)> {
    let plain = fields.replace("ErrorCode(", "").replace(": ", "=").replace('_', "").to_lowercase();
    let pairs = plain.split([' ', ',', '(', ')']).filter_map(|part| part.split_once('='));
    pairs
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok().filter(|number| *number > 0)?)))
        .collect()
}

#[test]
fn other_implementations_read_and_write_every_message_alike() {
    let mut unconfirmed = Comparison(Vec::new());
    visit_apis(&mut unconfirmed);
    assert!(unconfirmed.0.is_empty(), "the input for generate/Vectors.java:\n{}", unconfirmed.0.join("\n"));
}

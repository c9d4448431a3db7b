//! Every version of every message, compared with two other implementations; and the decoder on hostile bytes.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use levada_kafka::codec::{Api, ApiRequest, Decoder, Encoder, Sample, Wire};
use levada_kafka::messages::{api_versions, delete_groups};
use levada_kafka::{APIS, ApiVisitor, TestClient, visit_apis};
use levada_model::limits::KAFKA_ELEMENTS_MAX;

/// What kafka-clients made of the messages that the crate `kafka-protocol` lacks. See `generate/Vectors.java`.
const KAFKA_CLIENTS: &str = include_str!("../kafka-clients.txt");
/// The lengths -1, 0 and 2^31 - 1 (or the largest one) with 16 bits, 32 bits and a variable number of bits.
const LENGTHS: [&[u8]; 10] = [
    &[0xff; 2],
    &[0; 2],
    &[0x7f, 0xff],
    &[0xff; 4],
    &[0; 4],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0],
    &[1],
    &[0x80, 0x80, 0x80, 0x80, 8],
    &[0xff; 6],
];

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
    fn compare_both<T: Wire + Default + Debug + PartialEq>(&mut self, api: &Api, direction: &str, version: i16) {
        let full: T = Sample::message(version);
        let bytes = self.compare(api, direction, version, &full, &format!("{full:?}"));
        assert_eq!(Decoder::new(bytes[..].into(), version, api.is_flexible(version)).read(), Ok(full));
        self.compare(api, direction, version, &T::default(), "");
    }

    /// The other implementation must write the same bytes, and must have each number of `fields` under the same name.
    fn compare(&mut self, api: &Api, direction: &str, version: i16, message: &dyn Wire, fields: &str) -> Vec<u8> {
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
        bytes
    }
}

/// The fields that `kafka-protocol` finds in a message; none if it cannot read this version.
fn oracle(api: &Api, direction: &str, version: i16, bytes: &[u8]) -> Option<String> {
    let (key, mut input, mut output) = (api.key.try_into().ok()?, Bytes::copy_from_slice(bytes), BytesMut::new());
    let (written, fields) = if direction == "request" {
        RequestKind::decode(key, &mut input, version)
            .map(|it| (it.encode(&mut output, version), format!("{it:?}")))
            .ok()?
    } else {
        ResponseKind::decode(key, &mut input, version)
            .map(|it| (it.encode(&mut output, version), format!("{it:?}")))
            .ok()?
    };
    assert!(written.is_ok() && output == bytes, "{} {direction} {version}: {written:?} {fields}", api.name);
    Some(fields)
}

/// The small positive numbers of a message that Rust or Java has printed, each with the name of its field.
fn numbers(fields: &str) -> Vec<(String, u8)> {
    let plain = fields.replace("ErrorCode(", "").replace(": ", "=").replace('_', "").to_lowercase();
    let pairs = plain.split([' ', ',', '(', ')']).filter_map(|part| part.split_once('='));
    pairs
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok().filter(|number| *number > 0)?)))
        .collect()
}

struct HostileLengths;

impl ApiVisitor for HostileLengths {
    fn visit<R: ApiRequest>(&mut self) {
        for version in R::API.versions.clone() {
            let frame = &TestClient::frame(version, 1, &Sample::message::<R>(version))[4..];
            assert!(levada_kafka_fuzz::decode(frame));
            // At every position, and so at the length of every array and text.
            for at in 0..frame.len() {
                assert!(!levada_kafka_fuzz::decode(&frame[..at]), "{} {version} ends after {at} bytes", R::API.name);
                for length in if R::API.is_flexible(version) { &LENGTHS[6..] } else { &LENGTHS[..6] } {
                    levada_kafka_fuzz::decode(
                        &[&frame[..at], length, frame.get(at + length.len()..).unwrap_or_default()].concat(),
                    );
                }
            }
        }
    }
}

#[test]
fn other_implementations_read_and_write_every_message_alike() {
    let mut unconfirmed = Comparison(Vec::new());
    visit_apis(&mut unconfirmed);
    assert!(unconfirmed.0.is_empty(), "the input for generate/Vectors.java:\n{}", unconfirmed.0.join("\n"));
}

#[test]
fn no_length_at_any_position_makes_the_decoder_panic_or_reserve_memory() {
    let allocated = allocation_counter::measure(|| visit_apis(&mut HostileLengths));
    assert!(allocated.bytes_max < 30_000, "{allocated:?}");
}

#[test]
fn a_request_with_too_many_elements_is_rejected() {
    for (count, is_accepted) in [(KAFKA_ELEMENTS_MAX, true), (KAFKA_ELEMENTS_MAX + 1, false)] {
        let request = delete_groups::Request { groups_names: vec![String::new(); count] };
        assert_eq!(levada_kafka_fuzz::decode(&TestClient::frame(2, 1, &request)[4..]), is_accepted);
    }
}

#[test]
fn unknown_tagged_fields_are_skipped() {
    let mut input = Decoder::new(b"\x02a\x02b\x01\x63\x03xyz"[..].into(), 3, true);
    let expected = api_versions::Request { client_software_name: "a".into(), client_software_version: "b".into() };
    assert_eq!((input.read(), input.into_rest().len()), (Ok(expected), 0));
}

#[test]
fn the_corpus_of_the_fuzz_target_has_the_results_that_its_names_say() {
    let corpus =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/request_decode")).expect("a folder");
    let files: Vec<_> = corpus.map(|entry| entry.expect("a file")).collect();
    assert!(files.len() > APIS.len());
    for file in files {
        let is_valid = !file.file_name().to_string_lossy().starts_with("invalid-");
        assert_eq!(levada_kafka_fuzz::decode(&std::fs::read(file.path()).expect("readable")), is_valid, "{file:?}");
    }
}

//! Every version of every message is read as it was written; and the decoder on hostile bytes. Not here: the comparison
//! with other implementations (`broker/testing/oracles`).

use std::fmt::Debug;

use levada_kafka::codec::{Api, ApiRequest, Decoder, Encoder, Sample, Wire};
use levada_kafka::messages::{api_versions, delete_groups};
use levada_kafka::{APIS, ApiVisitor, TestClient, visit_apis};
use levada_model::limits::KAFKA_ELEMENTS_MAX;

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

struct RoundTrips;

impl ApiVisitor for RoundTrips {
    fn visit<R: ApiRequest>(&mut self) {
        for version in R::API.versions.clone() {
            write_and_read::<R>(R::API, version);
            write_and_read::<R::Response>(R::API, version);
        }
    }
}

fn write_and_read<T: Wire + Default + Debug + PartialEq>(api: &Api, version: i16) {
    let full: T = Sample::message(version);
    let mut output = Encoder::new(version, api.is_flexible(version));
    full.encode(&mut output);
    assert_eq!(
        Decoder::new(output.into_pieces().concat()[..].into(), version, api.is_flexible(version)).read(),
        Ok(full)
    );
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
fn every_message_is_read_as_it_was_written() {
    visit_apis(&mut RoundTrips);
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

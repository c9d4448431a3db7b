//! Frames contain all records that were read, in order, with any credit.

use bytes::Bytes;
use levada_api::Credit;
use levada_log::{BatchBuilder, Damage, NewBatch};
use levada_model::{ByteBudget, LeaderEpoch, Record, Timestamp};
use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::record_texts::tests::{objects_of, read_of};

/// The client's position in the only partition.
struct Position(u64);

impl ClientPositions for Position {
    fn set(&mut self, topic: usize, partition: PartitionIndex, next: Offset) {
        assert_eq!((topic, partition), (0, PartitionIndex(0)));
        assert!(next.0 >= self.0, "positions never go back");
        self.0 = next.0;
    }

    fn cursor(&self) -> String {
        self.0.to_string()
    }
}

/// A part of a log: lost offsets, then records of these sizes in one batch.
#[derive(Clone, Debug)]
struct Section {
    lost: u64,
    sizes: Vec<usize>,
}

fn any_log() -> impl Strategy<Value = Vec<Section>> {
    let sizes = prop::collection::vec(prop_oneof![9 => 0..200_usize, 1 => 30_000..50_000_usize], 1..8);
    let lost = prop_oneof![4 => Just(0_u64), 1 => 1..5_u64];
    prop::collection::vec((lost, sizes).prop_map(|(lost, sizes)| Section { lost, sizes }), 0..6)
}

fn any_credits() -> impl Strategy<Value = Vec<Credit>> {
    let grant = prop_oneof![
        (0..6_u64).prop_map(|n| Credit { records: Some(n), bytes: None }),
        (0..60_000_u64).prop_map(|n| Credit { records: None, bytes: Some(n) }),
        ((0..6_u64), (0..60_000_u64)).prop_map(|(n, b)| Credit { records: Some(n), bytes: Some(b) }),
    ];
    prop::collection::vec(grant, 0..12)
}

fn fetched(log: &[Section]) -> Fetched {
    let mut at = 0;
    let mut batches = Vec::new();
    let mut gaps = Vec::new();
    for Section { lost, sizes } in log {
        if *lost > 0 {
            gaps.push(Damage { from: Offset(at), to: Offset(at + lost) });
            at += lost;
        }
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        for size in sizes {
            let value = Some(Bytes::from(format!("\"{}\"", "x".repeat(*size))));
            builder.push(Timestamp(1), &Record { key: None, value, headers: Vec::new() });
        }
        let built = builder.finish().expect("nothing is compressed");
        batches.push(built.stamp(Offset(at), LeaderEpoch(0)));
        at += sizes.len() as u64;
    }
    Fetched { gaps, ..read_of(batches) }
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

/// The offsets in a frame, each with whether its record exists; and the frame's size.
fn offsets_in(frame: &Outgoing) -> (Vec<(u64, bool)>, usize) {
    match frame {
        Outgoing::Text(text) => {
            let frame: Value = serde_json::from_slice(&text.to_vec()).expect("JSON");
            match frame["records"].as_array() {
                Some(records) => (records.iter().map(|record| (number(&record["offset"]), true)).collect(), text.len()),
                None => ((number(&frame["from"])..number(&frame["to"])).map(|offset| (offset, false)).collect(), 0),
            }
        }
        Outgoing::Binary(bytes) => {
            let mut rest = Bytes::from(bytes.to_vec());
            let header = rest.split_to(4);
            let header = u32::from_be_bytes(header[..].try_into().expect("four bytes"));
            let _: Value = serde_json::from_slice(&rest.split_to(header as usize)).expect("JSON");
            let mut offsets = Vec::new();
            while !rest.is_empty() {
                let head = *Batch::parse(&mut rest).expect("a batch").header();
                offsets.extend((head.base_offset.0..head.next_offset().0).map(|offset| (offset, true)));
            }
            (offsets, bytes.len())
        }
    }
}

#[test]
fn a_batch_that_cannot_be_decoded_is_an_error_without_credit_and_is_never_passed() {
    let mut fetched = fetched(&[Section { lost: 0, sizes: vec![1] }, Section { lost: 0, sizes: vec![1] }]);
    let mut broken = fetched.batches[1].bytes().to_vec();
    // The batch says that its records are compressed with gzip, which is false; the checksum is right. A faulty
    // producer library may store such a batch.
    broken[22] |= 1;
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &broken[21..]);
    broken[17..21].copy_from_slice(&u32::try_from(crc).expect("32 bits").to_be_bytes());
    fetched.batches[1] = Batch::parse(&mut Bytes::from(broken)).expect("the checksum is right");
    let mut backlog = Backlog::new(FrameId::Number(1), StreamForm::Json);
    backlog.add_topic(TopicName::new("t").expect("a name"));
    backlog.push(vec![Read { topic: 0, fetched, text: None }]);
    let mut credit = CreditBalance::default();
    let mut position = Position(0);
    credit.add(Credit { records: Some(1), bytes: None });
    let frame = backlog.next(&mut credit, &mut position, 0).expect("sound").expect("a frame");
    assert_eq!((offsets_in(&frame).0, position.0), (vec![(0, true)], 1));
    assert!(!credit.has_credit() && backlog.begins_with_gap_or_error() && backlog.begins_with_gap_or_error());
    assert!(backlog.next(&mut credit, &mut position, 0).is_err());
    assert_eq!(position.0, 1);
}

#[test]
fn a_small_frame_has_no_unused_memory() {
    let mut backlog = Backlog::new(FrameId::Number(1), StreamForm::Json);
    backlog.add_topic(TopicName::new("t").expect("a name"));
    backlog.push(vec![Read { topic: 0, fetched: fetched(&[Section { lost: 0, sizes: vec![1] }]), text: None }]);
    let mut credit = CreditBalance::default();
    credit.add(Credit { records: Some(1), bytes: None });
    let Ok(Some(Outgoing::Text(mut frame))) = backlog.next(&mut credit, &mut Position(0), 0) else {
        panic!("a text frame was expected");
    };
    assert_eq!(frame.last_mut().capacity(), frame.len());
}

/// The text of all frames of a read, with the last credit unlimited.
fn frames_of(read: Read, form: StreamForm, credits: &[Credit]) -> Vec<Vec<u8>> {
    let mut credit = CreditBalance::default();
    let mut position = Position(0);
    let mut frames = Vec::new();
    let mut backlog = Backlog::new(FrameId::Number(1), form);
    backlog.add_topic(TopicName::new("t").expect("a name"));
    backlog.push(vec![read]);
    for grant in credits.iter().chain([&Credit { records: Some(u64::MAX), bytes: Some(u64::MAX) }]) {
        credit.add(*grant);
        while let Some(Outgoing::Text(frame)) = backlog.next(&mut credit, &mut position, 0).expect("sound") {
            frames.push(frame.to_vec());
        }
    }
    assert!(backlog.is_empty());
    frames
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn shared_text_gives_the_same_frames_as_the_subscription_writes_itself(
        mut log in any_log(),
        credits in any_credits(),
        form in prop_oneof![Just(StreamForm::Json), Just(StreamForm::Text), Just(StreamForm::Base64)],
        (from, max_records) in (0..8_u64, 1..30_usize),
    ) {
        log.iter_mut().for_each(|section| section.lost = 0);
        let whole = fetched(&log);
        let from = Offset(from).min(whole.next_offset);
        let next_offset = from.advance(max_records as u64).min(whole.next_offset);
        let objects = objects_of(&whole, value_form(form)).expect("it is shared");
        let fetched = Fetched { from, max_records, next_offset, ..whole };
        let text = Some(TextRead::new(objects, &fetched, ByteBudget::new(0, 0).join()));
        let expected = frames_of(Read { topic: 0, fetched: fetched.clone(), text: None }, form, &credits);
        let frames = frames_of(Read { topic: 0, fetched, text }, form, &credits);
        prop_assert!(frames == expected);
    }
}

proptest! {
    #[test]
    fn with_any_credit_every_offset_is_sent_once_and_in_order(
        log in any_log(),
        credits in any_credits(),
        form in prop_oneof![Just(StreamForm::Json), Just(StreamForm::Batches)],
    ) {
        let fetched = fetched(&log);
        let end = fetched.next_offset.0;
        let largest = log.iter().flat_map(|batch| &batch.sizes).max().map_or(0, |size| size + 1_000);
        let whole_batch = log.iter().map(|batch| batch.sizes.iter().sum::<usize>() + 1_000).max().unwrap_or(0);
        let mut backlog = Backlog::new(FrameId::Number(1), form);
        backlog.add_topic(TopicName::new("t").expect("a name"));
        if end > 0 {
            backlog.push(vec![Read { topic: 0, fetched, text: None }]);
        }
        let mut credit = CreditBalance::default();
        let mut position = Position(0);
        let mut sent_offsets = Vec::new();
        let mut granted = 0_u64;
        let all = Credit { records: Some(u64::MAX / 2), bytes: Some(u64::MAX / 2) };
        for (step, grant) in credits.iter().chain([&all]).enumerate() {
            credit.add(*grant);
            granted += grant.records.unwrap_or(0);
            let named = credits[..credits.len().min(step + 1)].iter().all(|credit| credit.records.is_some());
            while let Some(frame) = backlog.next(&mut credit, &mut position, 0).expect("sound") {
                let (offsets, bytes) = offsets_in(&frame);
                prop_assert!(bytes <= PIECE_BYTES + largest.max(whole_batch), "{bytes}");
                prop_assert_eq!(backlog.left(), end - position.0);
                sent_offsets.extend(offsets);
            }
            let sent = sent_offsets.iter().filter(|(_, exists)| *exists).count() as u64;
            // Batches are sent whole.
            let slack = if form == StreamForm::Batches { 7 } else { 0 };
            prop_assert!(!named || credits.is_empty() || sent <= granted.saturating_add(slack * granted.min(20)));
        }
        prop_assert!(backlog.is_empty() && position.0 == end);
        let offsets: Vec<u64> = sent_offsets.iter().map(|(offset, _)| *offset).collect();
        prop_assert_eq!(offsets, (0..end).collect::<Vec<_>>());
        let mut expected = Vec::new();
        for Section { lost, sizes } in &log {
            expected.extend((0..*lost).map(|_| false));
            expected.extend(sizes.iter().map(|_| true));
        }
        prop_assert_eq!(sent_offsets.into_iter().map(|(_, exists)| exists).collect::<Vec<_>>(), expected);
    }
}

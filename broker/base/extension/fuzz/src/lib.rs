//! Decodes any bytes as each kind of module result, and checks what was accepted. The fuzz target uses it, and an
//! ordinary test that runs every file of the corpus.

use bytes::Bytes;
use levada_extension::{
    AssignorInput, AssignorMember, AssignorPartition, AssignorTopic, CallBatch, CallSection, EmittedPart, Event,
    EventRecord, Events, Fields, ModuleResultLimits, Moment, TopicAliases, Update, Verdict, Verdicts, check_assignment,
    check_partitions, check_verdicts, decode_accumulators, decode_json_verdicts, decode_reactions, decode_states,
    decode_values, decode_verdicts, encode_states, read_assignment,
};
use levada_model::{MemberId, Offset, PartitionIndex, Record, Timestamp, TimestampType, TopicId, TopicName};
use uuid::Uuid;

/// Small limits, so that many inputs reach them.
const LIMITS: ModuleResultLimits = ModuleResultLimits {
    result_bytes_max: 4096,
    emitted_records_max: 4,
    emitted_in_all_max: 6,
    record_bytes_max: 64,
    reason_bytes_max: 32,
    accumulator_bytes_max: 64,
};

/// Decodes the bytes as each kind of result. The first byte is the expected number of items. Returns whether they were
/// accepted as verdicts, as JSON verdicts, as the indexes of kept records, as accumulators, as values, and as
/// the reactions and the states of a stateful module.
pub fn answer(bytes: &[u8]) -> [bool; 7] {
    let Some((expected, rest)) = bytes.split_first() else { return [false; 7] };
    let expected = usize::from(*expected);
    let shared = Bytes::copy_from_slice(rest);
    let verdicts = decode_verdicts(shared.clone(), expected, &LIMITS);
    if let Ok(verdicts) = &verdicts {
        judged(verdicts, expected);
    }
    let json = std::str::from_utf8(rest).ok().and_then(|text| decode_json_verdicts(text, expected, &LIMITS).ok());
    if let Some(verdicts) = &json {
        judged(verdicts, expected);
    }
    let indexes: Vec<u32> = rest.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
    let kept = check_verdicts(&Verdicts::Keep(indexes.clone()), expected, &LIMITS).is_ok();
    assert_eq!(kept, indexes.is_sorted_by(|a, b| a < b) && indexes.iter().all(|index| (*index as usize) < expected));
    let partitions: Vec<_> = indexes.iter().copied().map(PartitionIndex).collect();
    let placed = check_partitions(&partitions, expected, 7).is_ok();
    assert_eq!(placed, indexes.len() == expected && indexes.iter().all(|partition| *partition < 7));
    let accumulators = decode_accumulators(shared.clone(), expected, &LIMITS);
    if let Ok(accumulators) = &accumulators {
        assert_eq!(accumulators.len(), expected);
        assert!(accumulators.iter().all(|bytes| bytes.len() <= LIMITS.accumulator_bytes_max));
    }
    let values = decode_values(shared, expected, &LIMITS);
    if let Ok(values) = &values {
        assert_eq!(values.len(), expected);
    }
    assignment(&indexes);
    section(rest, *bytes.first().expect("there is one"));
    let text = String::from_utf8_lossy(rest);
    let reacted = reactions(&text, expected);
    let migrated = states(&text, expected);
    [verdicts.is_ok(), json.is_some(), kept, accumulators.is_ok(), values.is_ok(), reacted, migrated]
}

/// Uses the text as the reactions to events, of which every second one is a timer.
fn reactions(text: &str, expected: usize) -> bool {
    let partition = PartitionIndex(0);
    let offset = Offset(0);
    let time = Timestamp(10);
    let record = EventRecord { topic: "fuzz", partition, offset, key: None, value: None, headers: &[] };
    let timer =
        Event { key: "k", time, state: None, timer: None, record: None, place: 0, must_reach: Some(Timestamp(1000)) };
    let events: Vec<_> = [Event { record: Some(record), ..timer }, timer].into_iter().cycle().take(expected).collect();
    let names = TopicAliases { sources: Vec::new(), outputs: vec!["out".to_owned()] };
    let call = Events {
        moment: Moment { time, seed: 0 },
        names: &names,
        state_bytes_max: LIMITS.accumulator_bytes_max,
        events: &events,
    };
    let Ok(reactions) = decode_reactions(text.to_owned(), &call) else { return false };
    assert_eq!(reactions.len(), expected);
    for (event, reaction) in events.iter().zip(reactions) {
        assert!(reaction.emit.iter().all(|(output, _)| output.is_none_or(|index| index == 0)));
        if let Update::Set(state) = &reaction.state {
            assert!(states(&encode_states(&[state]), 1), "a state can be sent again");
        }
        if event.record.is_none() {
            assert!(!matches!(reaction.timer, Update::Set(next) if next <= time));
            assert!(reaction.emit.iter().all(|(_, record)| record.value != EmittedPart::Input));
        }
    }
    true
}

fn states(text: &str, expected: usize) -> bool {
    let Ok(states) = decode_states(text.to_owned(), expected) else { return false };
    assert_eq!(states.len(), expected);
    assert!(states.iter().all(|state| !state.is_empty() && state != "null"));
    true
}

fn judged(verdicts: &[Verdict], expected: usize) {
    assert_eq!(check_verdicts(&Verdicts::Each(verdicts.to_vec()), expected, &LIMITS), Ok(()));
    let mut emitted = 0;
    for verdict in verdicts {
        if let Verdict::Emit(records) = verdict {
            emitted += records.len();
            assert!(records.len() <= LIMITS.emitted_records_max);
            for record in records {
                assert!(record.given_bytes() <= LIMITS.record_bytes_max);
                let (_, whole) = record.clone().in_place_of(Timestamp(0), &Record::default());
                assert_eq!(whole.size_bytes(), record.given_bytes());
            }
        }
    }
    assert!(emitted <= LIMITS.emitted_in_all_max);
}

fn member(name: &str, subscribed: &[TopicId]) -> AssignorMember {
    AssignorMember {
        member_id: MemberId::new(name).expect("a name"),
        instance_id: None,
        subscribed: subscribed.to_vec(),
        owned: Vec::new(),
    }
}

fn topic(topic: TopicId, name: &str) -> AssignorTopic {
    AssignorTopic {
        topic,
        name: TopicName::new(name).expect("a name"),
        partitions: (0..2).map(|number| AssignorPartition { partition: PartitionIndex(number), lag: None }).collect(),
    }
}

/// Uses the numbers as the result of an assignor, with a list of partitions for each member of a small group.
fn assignment(numbers: &[u32]) {
    let a = TopicId(Uuid::from_u128(1));
    let b = TopicId(Uuid::from_u128(2));
    let input = AssignorInput::new(vec![member("m", &[a, b]), member("n", &[b])], vec![topic(a, "a"), topic(b, "b")]);
    let lists = numbers.split(|number| *number == u32::MAX);
    let lists: Vec<Vec<_>> =
        lists.map(|list| list.iter().map(|number| (number >> 8, number & 0xff)).collect()).collect();
    if let Ok(assignment) = read_assignment(&input, lists.into_iter().map(Vec::into_iter)) {
        assert_eq!(check_assignment(&input, &assignment), Ok(()));
        assert_eq!(assignment.iter().map(Vec::len).sum::<usize>(), 4);
    }
}

/// Uses the bytes as stored records, which native implementations read: reading must end for any bytes.
fn section(bytes: &[u8], record_count: u8) {
    let section = CallSection {
        topic: TopicName::new("fuzz").expect("a name"),
        partition: PartitionIndex(0),
        base_offset: Offset(0),
        is_stored: true,
        base_timestamp: Timestamp(0),
        timestamp_type: TimestampType::CreateTime,
        record_count: record_count.into(),
        records: Bytes::copy_from_slice(bytes),
    };
    let batch = CallBatch { moment: Moment { time: Timestamp(0), seed: 0 }, sections: vec![section] };
    let records: Result<Vec<_>, _> = batch.records().collect();
    let keys = batch.encode(Fields::KEY);
    assert_eq!(records.is_ok(), keys.is_ok());
    if let Ok(records) = records {
        assert_eq!(records.len(), batch.record_count());
        records.iter().for_each(|record| drop(record.headers()));
    }
}

//! The native aggregators: the conformance suite, and the exact form of their numbers.

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, CallSection, Group, Groups, ModuleCallError, Moment, NativeAggregator};
use levada_fake_host::conformance;
use levada_model::{PartitionIndex, Record, Timestamp, TopicName};
use proptest::prelude::*;

const MOMENT: Moment = Moment { time: Timestamp(0), seed: 0 };

fn at(pointer: &str) -> [NativeAggregator; 4] {
    let pointer = || pointer.parse().expect("a pointer");
    [
        NativeAggregator::Sum(pointer()),
        NativeAggregator::Min(pointer()),
        NativeAggregator::Max(pointer()),
        NativeAggregator::Avg(pointer()),
    ]
}

fn batch(values: &[&str]) -> CallBatch {
    let records: Vec<_> = values
        .iter()
        .map(|value: &&str| (Timestamp(0), Record { value: Some((*value).to_owned().into()), ..Record::default() }))
        .collect();
    let topic = TopicName::new("t").expect("a name");
    CallBatch { moment: MOMENT, sections: vec![CallSection::unstored(topic, PartitionIndex(0), &records)] }
}

fn group(accumulators: Vec<Bytes>, records: Vec<u32>) -> Groups {
    Groups { moment: MOMENT, groups: vec![Group { key: "k".to_owned(), window: None, accumulators, records }] }
}

fn fold(aggregator: &dyn Aggregator, values: &[&str]) -> Bytes {
    let places = (0..).take(values.len()).collect();
    aggregator.fold(&group(vec![], places), &batch(values), false).expect("a result").remove(0)
}

fn worth(aggregator: &dyn Aggregator, accumulator: Bytes) -> String {
    let value = aggregator.result(&group(vec![accumulator], vec![])).expect("a result").remove(0).expect("a row");
    String::from_utf8(value.to_vec()).expect("JSON")
}

fn worths(values: &[&str]) -> [String; 4] {
    at("").map(|native| {
        let aggregator = native.build();
        worth(&*aggregator, fold(&*aggregator, values))
    })
}

#[test]
fn the_native_aggregators_pass_the_conformance_suite() {
    conformance::aggregator(&*NativeAggregator::Count.build());
    for pointer in ["/n", "/list/0", "/nothing", ""] {
        at(pointer).into_iter().for_each(|native| conformance::aggregator(&*native.build()));
    }
}

#[test]
fn sums_of_integers_are_exact() {
    let long = ["9007199254740993", "9223372036854775807", "18446744073709551615", "-1"];
    assert_eq!(worths(&long)[..3], ["27679123309819068414", "-1", "18446744073709551615"]);
}

#[test]
fn minimum_and_maximum_keep_the_form_of_a_number() {
    assert_eq!(worths(&["1.50", "2e0", "7"]), ["10.5", "1.50", "7", "3.5"]);
    assert_eq!(worths(&["-0.0", "0"]), ["0.0", "-0.0", "-0.0", "0.0"]);
    assert_eq!(
        worths(&["1e400", "3"]),
        ["3", "3", "1e400", "3.0"],
        "a number outside the range of a double is compared but not added"
    );
    assert_eq!(worths(&["1e308", "1e308"])[0], "null", "the sum is outside the range of a double");
}

#[test]
fn numbers_in_quotes_count_and_the_value_is_valid_json() {
    assert_eq!(worths(&[r#""19.50""#, r#""5""#, "10"]), ["34.5", "5", "19.50", "11.5"]);
    assert_eq!(worths(&[r#""-007""#, r#""+9.""#]), ["2.0", "-7", "9.0", "1.0"]);
}

#[test]
fn values_that_are_not_numbers_are_ignored() {
    assert_eq!(worths(&["\"5 EUR\"", "null", "words", "[1]", "true"]), ["null"; 4]);
}

#[test]
fn a_sum_is_an_integer_again_after_its_last_double_is_subtracted() {
    let [sum, min, ..] = at("").map(NativeAggregator::build);
    let values = ["3", "0.1", "0.2"];
    let subtract = |aggregator: &dyn Aggregator| {
        aggregator.subtract(&group(vec![fold(aggregator, &values)], vec![1, 2]), &batch(&values))
    };
    let rest = subtract(&*sum).expect("a result").remove(0);
    assert_eq!(worth(&*sum, rest.clone()), "3");
    assert_eq!(rest, fold(&*sum, &["3"]), "no rounding error remains");
    assert_eq!(subtract(&*min), Err(ModuleCallError::Unsupported));
}

#[test]
fn count_counts_tombstones_too() {
    let count = NativeAggregator::Count.build();
    let mut batch = batch(&["1"]);
    let topic = TopicName::new("t").expect("a name");
    let tombstone = [(Timestamp(0), Record::default())];
    batch.sections.push(CallSection::unstored(topic, PartitionIndex(0), &tombstone));
    let folded = count.fold(&group(vec![], vec![0, 1]), &batch, true).expect("a result");
    assert_eq!(folded.into_iter().map(|each| worth(&*count, each)).collect::<Vec<_>>(), ["1", "2"]);
}

#[test]
fn malformed_accumulators_and_unknown_records_are_rejected() {
    for native in at("").into_iter().chain([NativeAggregator::Count]) {
        let aggregator = native.build();
        for bytes in [&b"x"[..], b"\0\0\0", b"\"text\"", b"1 2"] {
            let accumulator = vec![Bytes::from_static(bytes)];
            assert!(aggregator.result(&group(accumulator, vec![])).is_err(), "{bytes:?}");
        }
        assert!(aggregator.result(&group(vec![], vec![])).is_err(), "a group without an accumulator has no value");
        assert!(aggregator.fold(&group(vec![], vec![1]), &batch(&["1"]), false).is_err(), "the record does not exist");
        assert_eq!(aggregator.migrate(0, &group(vec![], vec![])), Err(ModuleCallError::Unsupported));
    }
}

proptest! {
    #[test]
    fn sums_agree_with_simple_ones(integers in proptest::collection::vec(any::<i64>(), 0..30)) {
        let texts: Vec<String> = integers.iter().map(i64::to_string).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        let [sum, min, max, _] = worths(&texts);
        prop_assert_eq!(sum, or_null(integers.iter().copied().map(i128::from).reduce(|sum, next| sum + next)));
        prop_assert_eq!(min, or_null(integers.iter().min()));
        prop_assert_eq!(max, or_null(integers.iter().max()));
    }
}

fn or_null(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "null".to_owned(), |number| number.to_string())
}

//! Runs the broker's conformance suites with modules, and compares modules with native implementations.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    EmittedPart, EmittedRecord, Fields, KeyRecord, Keys, ModuleCallError, ModuleConfigError, ModuleVersion,
    ModuleWorld, Moment, Murmur2, Partitioner, Verdict, Verdicts, WithExceptions,
};
use levada_fake_host::conformance;
use levada_fixtures::{BARE, EVERYTHING, KEYS, REWRITE};
use levada_model::{Timestamp, TopicName};

use crate::support::{Bench, batch};

const CONFIG: &str = r#"{"at_least":2}"#;

#[test]
fn modules_pass_the_conformance_suites_of_the_broker() {
    let bench = Bench::new();
    let everything = bench.module(EVERYTHING);
    passes_transform_suite(&everything, CONFIG);
    conformance::partitioner(&*everything.partitioner(CONFIG).expect("a partitioner"));
    let assignor = everything.assignor("module:everything", CONFIG).expect("an assignor");
    assert_eq!(assignor.name(), "module:everything");
    conformance::assignor(&*assignor);
    conformance::aggregator(&*everything.aggregator(CONFIG).expect("an aggregator"));
    passes_transform_suite(&bench.module(REWRITE), "{}");
    let bare = bench.module(BARE);
    passes_transform_suite(&bare, "{}");
    conformance::aggregator(&*bare.aggregator("{}").expect("an aggregator"));
}

#[test]
fn dry_runs_pass_the_suites_too_and_count_the_same_instructions_each_time() {
    let bench = Bench::new();
    let everything = bench.module(EVERYTHING);
    let [first, second] = [(); 2].map(|()| {
        let dry_run = everything.dry_run().expect("a dry run");
        passes_transform_suite(&dry_run, CONFIG);
        conformance::aggregator(&*dry_run.aggregator(CONFIG).expect("an aggregator"));
        dry_run.stats()
    });
    assert!(first.instructions.is_some_and(|count| count > 100_000), "{first:?}");
    assert_eq!(first.instructions, second.instructions);
    assert_eq!(first.memory_peak_bytes, second.memory_peak_bytes);
    assert_eq!(everything.stats().calls, 0, "the calls of a dry run are counted separately");
    assert_eq!(everything.stats().instructions, None);
}

fn passes_transform_suite(module: &Arc<dyn ModuleVersion>, config: &str) {
    conformance::transform(&*module.transform(config).expect("a transform"));
}

#[test]
fn a_module_is_described_after_its_compilation() {
    let bench = Bench::new();
    let everything = bench.module(EVERYTHING);
    let description = everything.describe();
    let worlds = [ModuleWorld::Partitioner, ModuleWorld::Assignor, ModuleWorld::Transform, ModuleWorld::Aggregator];
    assert_eq!(description.worlds, worlds);
    assert_eq!(description.fields, Fields::KEY | Fields::VALUE | Fields::HEADERS);
    assert_eq!(description.state_version, 3);
    assert_eq!(description.size_bytes, EVERYTHING.len() as u64);
    assert!(description.config_schema.as_deref().is_some_and(|schema| schema.contains("at_least")));
    assert_eq!(bench.module(KEYS).describe().worlds, [ModuleWorld::Partitioner]);
}

#[test]
fn verdicts_of_the_module_are_decoded() {
    let bench = Bench::new();
    let rewrite = bench.module(REWRITE).transform("{}").expect("a transform");
    let answer = rewrite.transform(&batch(&[r#"{"n":1}"#, r#"{"n":-1}"#, r#"{"n":5,"s":"x"}"#, "words"]));
    let Ok(Verdicts::Each(each)) = answer else { panic!("{answer:?}") };
    let [key, value] = [&b"k"[..], b"1.0"].map(|bytes| EmittedPart::Given(Some(Bytes::from_static(bytes))));
    let changed = EmittedRecord { key, value, ..EmittedRecord::default() };
    assert_eq!(each[0], Verdict::Emit(vec![changed]));
    assert_eq!(each[1], Verdict::Drop);
    assert_matches!(&each[2], Verdict::Emit(records) if records.len() == 2);
    assert_matches!(&each[3], Verdict::Reject(reason) if reason.starts_with("not what was agreed"));
}

#[test]
fn a_partitioner_module_returns_the_same_partitions_as_native_code() {
    let bench = Bench::new();
    let keys = bench.module(KEYS).partitioner("{}").expect("a partitioner");
    let texts: Vec<String> = (0..1_000).map(|i| format!("ключ-{i}")).collect();
    let given: Vec<Option<&[u8]>> = texts.iter().map(|text| Some(text.as_bytes())).collect();
    assert_eq!(keys.partition(&given, 37), Murmur2::default().partition(&given, 37));
    let topic = TopicName::new("t").expect("a name");
    let records =
        given.iter().map(|key| KeyRecord { timestamp: Timestamp(1), key: *key, value: Some(b"v"), headers: &[] });
    let records: Vec<_> = records.collect();
    let call = Keys { topic: &topic, moment: Moment { time: Timestamp(2), seed: 3 }, records: &records };
    assert_eq!(
        keys.place_each(&call, 37).and_then(WithExceptions::into_result),
        Ok(Murmur2::default().partition(&given, 37))
    );
    // The caller repeats a call that is too large with fewer records, so this is not a fallback.
    let module = bench.module(KEYS);
    let long = vec![b'k'; 1 << 20];
    let many = vec![KeyRecord { timestamp: Timestamp(1), key: Some(&long), value: None, headers: &[] }; 17];
    let answer = keys.place_each(&Keys { records: &many, ..call }, 37).and_then(WithExceptions::into_result);
    assert_matches!(answer, Err(ModuleCallError::TooLarge { .. }));
    assert_eq!(module.stats().fallbacks, 0);
}

#[test]
fn a_config_is_checked_against_the_schema_and_then_by_the_module() {
    let bench = Bench::new();
    let module = bench.module(EVERYTHING);
    let [not_json, by_schema, by_module] =
        ["words", r#"{"at_least":"five"}"#, "{}"].map(|config| module.transform(config).err().expect("rejected"));
    assert_matches!(&not_json, ModuleConfigError::Schema { detail } if detail.contains("not JSON"), "{not_json}");
    assert_matches!(&by_schema, ModuleConfigError::Schema { detail } if detail.contains("/at_least"), "{by_schema}");
    assert_matches!(&by_module, ModuleConfigError::Refused { reason } if reason.contains("at_least"), "{by_module}");
    let world = bench.module(KEYS).transform("{}").err();
    assert_eq!(world, Some(ModuleConfigError::World { world: ModuleWorld::Transform }));
}

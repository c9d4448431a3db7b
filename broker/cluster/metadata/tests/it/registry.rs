//! The limits of the schema registry, its ids after a recovery, and the bytes of its commands. The naive model has its
//! other rules.

use std::sync::Arc;

use levada_metadata::{Applied, Command, Image, Refusal, RegistryChange, RegistryRefusal, SchemaImage};
use levada_model::limits::{
    PEER_BODY_BYTES_MAX, REGISTRY_BYTES_MAX, SCHEMA_BYTES_MAX, SCHEMA_REFERENCES_MAX, SUBJECT_BYTES_MAX,
    SUBJECT_VERSIONS_MAX,
};
use levada_model::{ModuleDigest, RegistryMode, SchemaGuid, SchemaId, SchemaReference, SchemaType, Subject};
use uuid::Uuid;

use crate::naive::nothing;

fn subject(name: impl ToString) -> Subject {
    Subject::new(&name.to_string()).expect("a subject")
}

/// Schemas with other numbers have other digests.
fn schema(number: usize, text: &Arc<str>, references: Vec<SchemaReference>) -> Arc<SchemaImage> {
    let digest = ModuleDigest::of(&number.to_be_bytes());
    let guid = SchemaGuid(Uuid::nil());
    Arc::new(SchemaImage {
        kind: SchemaType::Avro,
        text: text.clone(),
        references,
        digest,
        guid,
        is_revised: false,
        checks_unevaluated: false,
    })
}

fn change(image: &mut Image, change: RegistryChange) -> Result<Applied, RegistryRefusal> {
    image.apply(&Command::ChangeRegistry(change)).map_err(|refusal| match refusal {
        Refusal::Registry(refusal) => refusal,
        other => panic!("{other}"),
    })
}

fn register(image: &mut Image, name: impl ToString, schema: Arc<SchemaImage>) -> Result<Applied, RegistryRefusal> {
    change(image, RegistryChange::Register { subject: subject(name), schema })
}

fn delete(image: &mut Image, name: impl ToString, version: Option<u32>, is_permanent: bool) {
    change(image, RegistryChange::Delete { subject: subject(name), version, is_permanent }).expect("it is deleted");
}

#[test]
fn a_subject_is_full_by_its_versions_or_its_bytes_until_one_is_deleted_permanently() {
    for (size, count) in [(1, SUBJECT_VERSIONS_MAX), (SCHEMA_BYTES_MAX, SUBJECT_BYTES_MAX / SCHEMA_BYTES_MAX)] {
        let mut image = nothing();
        let text = "x".repeat(size).into();
        for number in 0..count {
            register(&mut image, "s", schema(number, &text, Vec::new())).expect("it fits");
        }
        for is_permanent in [false, true] {
            let refused = register(&mut image, "s", schema(count, &text, Vec::new()));
            assert_eq!(refused, Err(RegistryRefusal::SubjectFull(subject("s"))));
            delete(&mut image, "s", Some(1), is_permanent);
        }
        let next = u32::try_from(count + 1).expect("small");
        let stored = register(&mut image, "s", schema(count, &text, Vec::new()));
        assert_eq!(stored, Ok(Applied::Schema { id: SchemaId(next), version: next }));
    }
}

#[test]
fn a_full_registry_refuses_schemas_and_still_deletes() {
    let mut image = nothing();
    let text = "x".repeat(SCHEMA_BYTES_MAX).into();
    // Names and versions count too.
    let count = REGISTRY_BYTES_MAX / SCHEMA_BYTES_MAX - 1;
    for number in 0..count {
        register(&mut image, number, schema(number, &text, Vec::new())).expect("it fits");
    }
    assert_eq!(register(&mut image, "more", schema(count, &text, Vec::new())), Err(RegistryRefusal::Full));
    register(&mut image, "same", schema(1, &text, Vec::new())).expect("a schema counts once");
    delete(&mut image, 0, None, false);
    delete(&mut image, 0, None, true);
    register(&mut image, "more", schema(count, &text, Vec::new())).expect("it fits again");
    // In JSON, a byte of a text becomes at most six.
    const { assert!(6 * REGISTRY_BYTES_MAX < PEER_BODY_BYTES_MAX / 2, "a snapshot needs room for the registry") };
}

#[test]
fn indirect_references_count_towards_the_limit() {
    let mut image = nothing();
    let text = "x".into();
    let mut references = Vec::new();
    for number in 0..=SCHEMA_REFERENCES_MAX {
        register(&mut image, number, schema(number, &text, references)).expect("it has few enough");
        references = vec![SchemaReference { name: number.to_string(), subject: subject(number), version: 1 }];
    }
    let refused = register(&mut image, "last", schema(usize::MAX, &text, references));
    assert_eq!(refused, Err(RegistryRefusal::TooManyReferences));
}

#[test]
fn no_id_is_beyond_what_clients_read() {
    let mut image = nothing();
    let text = "x".into();
    change(&mut image, RegistryChange::SetMode { subject: Some(subject("s")), mode: Some(RegistryMode::Import) })
        .expect("set");
    for (id, is_taken) in [(1 << 31, false), ((1 << 31) - 1, true)] {
        let schema = schema(0, &text, Vec::new());
        let id = SchemaId(id);
        assert_eq!(
            change(&mut image, RegistryChange::Import { subject: subject("s"), schema, id, version: None }).is_ok(),
            is_taken
        );
    }
    assert_eq!(register(&mut image, "t", schema(1, &text, Vec::new())), Err(RegistryRefusal::OutOfNumbers));
}

#[test]
fn the_changes_of_the_registry_have_these_bytes() {
    let schema = format!(
        r#"{{"kind":"JSON","text":"{{}}","references":[{{"name":"n","subject":"t","version":1}}],"digest":"sha256:{}","guid":"{}"}}"#,
        "0".repeat(64),
        Uuid::nil()
    );
    for change in [
        &format!(r#"{{"register":{{"subject":"s","schema":{schema}}}}}"#),
        &format!(r#"{{"import":{{"subject":"s","schema":{schema},"id":7,"version":null}}}}"#),
        r#"{"delete":{"subject":"s","version":2,"is_permanent":false}}"#,
        r#"{"configure":{"subject":null,"compatibility":"FULL","policy":"LENIENT"}}"#,
        r#"{"set_mode":{"subject":"s","mode":"READONLY"}}"#,
    ] {
        let bytes = format!(r#"{{"format":19,"command":{{"all":[{{"change_registry":{change}}}]}}}}"#);
        assert_eq!(Command::from_bytes(bytes.as_bytes()).expect("a command").to_bytes(), bytes.as_bytes());
    }
}

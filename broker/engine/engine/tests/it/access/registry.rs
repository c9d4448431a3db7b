//! What the permissions of subjects hide, what a reference opens, and what the audit topic says about the registry.

use levada_engine::{NewSchema, RegistryError, RegistrySettings, SchemaKey, SettingsChange, Versions};
use levada_harness::simulate;
use levada_model::{Compatibility, RegistryMode, SchemaId, SchemaReference, SchemaType};

use super::*;

pub(super) fn named_subject(name: &str) -> levada_model::Subject {
    levada_model::Subject::new(name).expect("a subject")
}

/// A record without fields.
pub(super) fn empty_record(doc: &str) -> NewSchema {
    let text = format!(r#"{{"type":"record","name":"Part","doc":"{doc}","fields":[]}}"#);
    NewSchema { kind: SchemaType::Avro, text: text.into(), references: Vec::new() }
}

/// A list of the records in this version of the subject `parts`.
fn list_of_parts(version: u32) -> NewSchema {
    let references = vec![SchemaReference { name: "Part".to_owned(), subject: named_subject("parts"), version }];
    NewSchema { kind: SchemaType::Avro, text: r#"{"type":"array","items":"Part"}"#.into(), references }
}

fn is_denied<T>(result: Result<T, RegistryError>) -> bool {
    matches!(result, Err(RegistryError::Denied(_)))
}

#[test]
fn a_reference_opens_one_version_to_the_readers_of_its_schema() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let parts = &named_subject("parts");
        let t = &named_subject("t-value");
        for doc in ["first", "second"] {
            node.register_schema(&operator(), parts, empty_record(doc)).await.expect("it is stored");
        }
        let who = &grant(&node, "a", "write topic t").await;
        let hidden = node.schema(who, SchemaKey::Id(SchemaId(1))).await.expect_err("it is hidden").to_string();
        assert!(hidden.contains("of schema 1") && !hidden.contains("parts"), "{hidden}");
        for version in [0, 1, 9] {
            assert!(is_denied(node.register_schema(who, t, list_of_parts(version)).await), "{version}");
            assert!(is_denied(node.schema_conflicts(who, t, list_of_parts(version), Versions::All).await), "{version}");
        }

        node.register_schema(&operator(), &named_subject("other"), list_of_parts(1)).await.expect("it is stored");
        assert!(is_denied(node.schema_version(who, parts, Some(1), false).await), "it may not read `other`");
        assert!(is_denied(node.schema(who, SchemaKey::Id(SchemaId(1))).await));
        node.register_schema(&operator(), t, list_of_parts(1)).await.expect("it is stored");
        assert_eq!(node.schema_version(who, parts, Some(1), false).await.expect("it is open").id, SchemaId(1));
        assert_eq!(node.schema(who, SchemaKey::Id(SchemaId(1))).await.expect("it is open").versions, []);
        let own = node.register_schema(who, t, list_of_parts(1)).await.expect("the reference is open");
        assert_eq!(
            node.schema(who, SchemaKey::Id(own.id)).await.expect("it has it").versions,
            [own],
            "without `other`"
        );
        assert!(is_denied(node.schema_version(&Principal::anonymous(), parts, Some(1), false).await));
        assert!(is_denied(node.schema(who, SchemaKey::Id(SchemaId(2))).await));
        assert!(is_denied(node.register_schema(who, t, list_of_parts(2)).await));
        for version in [None, Some(2), Some(9)] {
            assert!(is_denied(node.schema_version(who, parts, version, false).await), "{version:?}");
        }
    });
}

#[test]
fn an_owner_whose_version_another_team_refers_to_is_told_to_ask_an_operator() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        let parts = &named_subject("parts");
        node.register_schema(&operator(), parts, empty_record("")).await.expect("it is stored");
        node.register_schema(&operator(), &named_subject("other"), list_of_parts(1)).await.expect("it is stored");
        let owner = grant(&node, "b", "delete topic parts").await;
        for (who, remedy) in [(owner, "ask an operator"), (operator(), "first delete that schema")] {
            let error = node.delete_schemas(&who, parts, Versions::All, false).await.expect_err("it is used");
            assert!(error.to_string().contains(remedy), "{error}");
        }
    });
}

#[test]
fn each_change_of_the_registry_has_one_entry_and_a_repetition_has_none() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        grant(&node, "a", "alter cluster").await;
        let who = &operator();
        let s = &named_subject("s");
        let before = audit(&node).await.len();
        let guid = node.register_schema(who, s, empty_record("")).await.expect("it is stored").schema.guid;
        node.register_schema(who, s, empty_record("")).await.expect("it is known");
        let config = SettingsChange::Config(RegistrySettings {
            compatibility: Some(Compatibility::Full),
            ..RegistrySettings::default()
        });
        let import = SettingsChange::Mode { mode: RegistryMode::Import, force: true };
        for (subject, change) in [(None, config), (None, config), (Some(s), import)] {
            node.change_registry_settings(who, subject, change).await.expect("it is set");
        }
        node.import_schema(who, s, empty_record("old"), SchemaId(7), Some(5), None).await.expect("it is imported");
        for (versions, is_permanent) in
            [(Versions::One(None), false), (Versions::One(None), true), (Versions::All, false)]
        {
            node.delete_schemas(who, s, versions, is_permanent).await.expect("it is deleted");
        }
        let entries = audit(&node).await.split_off(before);
        let lines: Vec<_> = entries.iter().map(|entry| format!("{}: {}", entry.action, entry.resource)).collect();
        let expected = format!(
            "register schema: s: {guid}, set schema config: FULL, set schema mode: s: IMPORT, import schema: s: id 7, \
             delete schema: s: version 5, delete schema permanently: s: version 5, delete schema: s: all versions"
        );
        assert_eq!(lines.join(", "), expected);
    });
}

#[test]
fn a_dry_run_uses_the_schema_of_the_sink_only_for_those_who_may_describe_the_sink() {
    simulate(1, async {
        let (node, _) = open(&["in"]).await;
        create(&node, "out", &[("schema.required", json!("value"))]).await;
        node.register_schema(&operator(), &named_subject("out-value"), empty_record("")).await.expect("it is stored");
        send(&node, &operator(), "in", r#"{"extra":1}"#).await.expect("it is stored");
        for (permission, rows_and_failures) in [("read topic in", (1, 0)), ("describe topic out", (0, 1))] {
            let who = grant(&node, "a", permission).await;
            let spec = levada_harness::processors::spec(Vec::new());
            let tried = node.processors.dry_run_processor(&who, spec, StartPosition::Earliest, 1, None, None).await;
            let tried = tried.expect("it runs");
            assert_eq!((tried.rows.len(), tried.failed.len()), rows_and_failures, "{permission}");
        }
    });
}

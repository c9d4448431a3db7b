//! An export that is applied to a new broker gives an equal one.

use serde_json::Value;

use super::manifests::{ALLOW, MANIFEST};
use super::{PIPELINE, Project, SECRET, assert_has};
use crate::program::{Server, slowly};

const STATEMENTS: &str = r#"
CREATE SOURCE STREAM "odd-name" (id INT KEY, "at" STRING, "from" STRING) WITH (KAFKA_TOPIC='odd', KEY_FORMAT='KAFKA',
  VALUE_FORMAT='DELIMITED', VALUE_DELIMITER='TAB', TIMESTAMP='at', TIMESTAMP_FORMAT='yyyy-MM-dd''T''HH');
CREATE STREAM copy WITH (PARTITIONS=1) AS SELECT * FROM "odd-name";
CREATE TABLE plain (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t_jobs');
CREATE TABLE typed (id INT PRIMARY KEY, tags ARRAY<STRING>) WITH (FORMAT='PROTOBUF');
CREATE TABLE sizes WITH (VALUE_FORMAT='JSON_SR') AS SELECT id, ARRAY_LENGTH(tags) AS n FROM typed;
CREATE VIEW large AS SELECT * FROM sums WHERE total > 10;
INSERT INTO paid SELECT shop, 1 AS total FROM sales;
SET 'auto.offset.reset' = 'latest';
INSERT INTO paid SELECT shop, 2 AS total FROM sales"#;

#[test]
fn each_kind_of_definition_is_exported() {
    let project = Project::new(&[ALLOW]);
    project.write("a.sql", PIPELINE);
    project.write("project.toml", MANIFEST);
    project.apply("");
    project.sql(STATEMENTS);
    project.levada("topic alter copy --partitions 2").ok();
    assert_has(&project.levada("export .").failed(2), "name another folder");
    project.levada("export .secrets").ok();
    let exported = std::fs::read_to_string(project.folder.path().join(".secrets/project.toml")).expect("it is written");
    assert_has(&exported, r#"url = { env = "WEBHOOK_T_MAIL_URL" }"#);
    assert!(!exported.contains("/mail") && !exported.contains(SECRET), "{exported}");
    assert_export_is_equal(project);
}

#[test]
fn the_demo_is_exported() {
    // Each broker compiles all example modules.
    let (flag, modules) =
        levada_soak::quick_or_full(("--modules=false", 0), ("--modules=true", levada_examples::examples().len()));
    let project = Project::new(&["--demo", "--demo-pace-ms=3600000", flag]);
    slowly().block_until("the demo has all its definitions", || {
        project.levada("processor list").ok().contains("quakes_per_kind")
            && project.levada("queue list").ok().contains("reports")
            && project.levada("module list --output ndjson").ok().lines().count() == modules
    });
    assert_export_is_equal(project);
}

fn assert_export_is_equal(project: Project) {
    project.levada("export out").ok();
    project.levada("apply out --check").ok();
    let expected = definitions(&project);
    let project = Project { server: Server::new(&[ALLOW]), ..project };
    project.levada("apply out").ok();
    project.levada("apply out --check").ok();
    assert_eq!(definitions(&project), expected);
}

/// The definitions as other commands show them, so that anything an export omits appears as a difference.
fn definitions(project: &Project) -> Vec<String> {
    let mut lines = vec![project.sql("SHOW CREATE ALL")];
    for (kind, members) in [
        ("topic", "name partition_count effective_config"),
        ("schema", "subject version schema"),
        ("module", "name active_version time_limits"),
        ("processor", "name document"),
        ("queue", "name topic config has_webhook"),
        ("inlet", "name document has_secret"),
        ("grant", "to resource pattern name operations"),
    ] {
        for line in project.levada(&format!("{kind} list --output ndjson")).ok().lines() {
            let mut item: Value = serde_json::from_str(line).expect("a line of JSON");
            // Each registry gives its own ids.
            for part in ["key", "value"] {
                item.pointer_mut(&format!("/document/sink/row/{part}_schema/id")).map(Value::take);
            }
            if item["internal"] != true {
                lines.extend(members.split(' ').map(|member| item.get(member).expect(member).to_string()));
            }
        }
    }
    lines
}

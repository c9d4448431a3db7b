//! How findings are stored, added up and accepted.

use levada_model::{PartitionIndex, TopicName};

use super::*;

const NO_TOTAL: &str = "gave NULL for total: not a number";

fn at(position: u64, time: i64) -> Occurrence {
    Occurrence { position: Offset(position), time: Timestamp(time) }
}

/// The findings of one commit, with one record just before its position.
fn committed(code: WarningCode, cause: &str, occurrence: Occurrence, accepted: Option<Occurrence>) -> Findings {
    let location = (TopicName::new("t").expect("a name"), PartitionIndex(0), Offset(occurrence.position.0 - 1));
    let mut findings = Findings::default();
    findings.count(code, cause, WarningRule::Recent, 1, || (location, "bad".to_owned()));
    findings.stamp(1, occurrence, accepted);
    findings
}

fn texts(findings: &Findings, accepted: Occurrence) -> Vec<String> {
    let mut findings: Findings =
        serde_json::from_str(&serde_json::to_string(findings).expect("JSON")).expect("findings");
    findings.drop_accepted(accepted);
    findings.of_result().map(|warning| warning.to_string()).collect()
}

#[test]
fn the_code_decides_whatever_the_words_of_the_cause_are() {
    let findings = committed(WarningCode::NullValue, "gave NULL for old tombstones", at(1, 5), None);
    assert_eq!(findings.of_result().map(|warning| warning.code).collect::<Vec<_>>(), [WarningCode::NullValue]);
    assert_eq!(committed(WarningCode::FieldMissing, "late", at(1, 5), None).of_result().count(), 0);
}

#[test]
fn the_code_of_a_finding_from_before_level_18_is_read_from_its_words() {
    let finding = r#"{"count":1,"rule":"recent","example":"offset 0 of t partition 0: bad","last_at":5}"#;
    let json = format!(r#"{{"version":1,"causes":{{"{NO_TOTAL}":{finding}}}}}"#);
    let mut findings: Findings = serde_json::from_str(&json).expect("findings");
    assert_eq!(findings.of_result().next().expect("a warning").code, WarningCode::NullValue);
    findings.move_to(2);
    assert_eq!(serde_json::to_string(&findings).expect("JSON"), r#"{"version":2,"causes":{},"earlier":{"misread":1}}"#);
}

#[test]
fn an_occurrence_after_the_acceptance_warns_if_its_position_or_its_time_is_later() {
    let accepted = at(10, 100);
    for next in [at(11, 100), at(10, 101), at(11, 50), at(3, 101)] {
        let mut totals = committed(WarningCode::NullValue, NO_TOTAL, accepted, None);
        assert_eq!(totals.last_occurrence(), Some(accepted));
        assert!(texts(&totals, accepted).is_empty());
        totals.add(&committed(WarningCode::NullValue, NO_TOTAL, next, Some(accepted)));
        let offset = next.position.0 - 1;
        assert_eq!(texts(&totals, accepted), [format!("1 record {NO_TOTAL} (offset {offset} of t partition 0: bad)")]);
    }
}

#[test]
fn an_acceptance_outlasts_a_new_version_of_the_document() {
    let mut totals = committed(WarningCode::DeadLettered, "failed", at(10, 100), None);
    totals.move_to(2);
    assert_eq!(texts(&totals, at(9, 100)), ["1 record failed before the last change of the document"]);
    assert!(texts(&totals, at(10, 100)).is_empty());
    totals.drop_accepted(at(10, 100));
    assert_eq!(totals.known_dead_letters(), 1);
}

#[test]
fn an_accepted_row_that_leaves_the_null_group_does_not_hide_a_new_one() {
    let accepted = at(1, 1);
    let mut totals = committed(WarningCode::NullGroup, NULL_GROUP, accepted, None);
    assert!(texts(&totals, accepted).is_empty());
    totals.add(&committed(WarningCode::Advice, LEFT_NULL_GROUP, at(2, 2), Some(accepted)));
    totals.add(&committed(WarningCode::NullGroup, NULL_GROUP, at(3, 3), Some(accepted)));
    assert_eq!(texts(&totals, accepted).len(), 1);
}

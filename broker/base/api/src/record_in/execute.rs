//! Parses single-request transactions: records with their topic names, group offsets, and queue receipts.

use bytes::Bytes;
use levada_model::json::Cursor;
use serde::de::DeserializeOwned;

use super::fields::read_record;
use super::{InvalidRecords, Path, RECORDS, REPEATED, ReadError, RecordIn, parse, read_list, read_object};
use crate::strict::{self, Object};
use crate::transactions::ExecuteIn;

const GROUP_OFFSETS: &str = "group_offsets";
const ACCEPT: &str = "accept";

/// Reads a whole transaction, `{"records":[{"topic":…, …}],"group_offsets":{…},"accept":{…}}`. All fields may be
/// absent.
///
/// # Errors
/// The first error; syntax errors come before all others.
pub fn parse_execute(body: &Bytes) -> Result<ExecuteIn, InvalidRecords> {
    let fields = parse(body, |path, cursor| read_body(cursor, path, body))?;
    Ok(ExecuteIn {
        records: fields.records.unwrap_or_default(),
        group_offsets: read_member(GROUP_OFFSETS, fields.group_offsets)?,
        accept: read_member(ACCEPT, fields.accept)?,
    })
}

/// The records, and the text of the other fields.
#[derive(Default)]
struct Fields<'b> {
    records: Option<Vec<(String, RecordIn)>>,
    group_offsets: Option<&'b str>,
    accept: Option<&'b str>,
}

fn read_body<'b>(cursor: &mut Cursor<'b>, path: &mut Path, body: &Bytes) -> Result<Fields<'b>, ReadError> {
    let mut fields = Fields::default();
    read_object(cursor, "an object with the fields records, group_offsets and accept", |cursor, name| {
        let (name, is_repeated) = match name {
            RECORDS => (RECORDS, fields.records.is_some()),
            GROUP_OFFSETS => (GROUP_OFFSETS, fields.group_offsets.is_some()),
            ACCEPT => (ACCEPT, fields.accept.is_some()),
            other => return Err(ReadError::Field(path.unknown(other, "records, group_offsets, accept"))),
        };
        path.member(name);
        if is_repeated {
            return Err(ReadError::rule(REPEATED));
        }
        match name {
            RECORDS => fields.records = Some(read_list(cursor, path, |cursor, path| read_named(cursor, path, body))?),
            GROUP_OFFSETS => fields.group_offsets = Some(cursor.take_value()?),
            _ => fields.accept = Some(cursor.take_value()?),
        }
        path.leave();
        Ok(())
    })?;
    Ok(fields)
}

/// Reads a field that is an object, null or absent.
fn read_member<T: DeserializeOwned>(name: &str, text: Option<&str>) -> Result<Option<T>, InvalidRecords> {
    let read = strict::member::<Option<Object<T>>>(name, text.unwrap_or("null")).map_err(|problem| {
        let error = problem.errors.into_iter().next().expect("the error has a pointer");
        InvalidRecords::Field { pointer: error.pointer, detail: error.detail }
    })?;
    Ok(read.map(|Object(read)| read))
}

fn read_named(cursor: &mut Cursor<'_>, path: &mut Path, body: &Bytes) -> Result<(String, RecordIn), ReadError> {
    let mut topic = None;
    let record = read_record(cursor, path, body, Some(&mut topic))?;
    Ok((topic.ok_or_else(|| ReadError::rule("the field topic is missing"))?, record))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use levada_model::limits::REQUEST_RECORDS_MAX;

    use super::*;

    fn read(body: &str) -> Result<ExecuteIn, InvalidRecords> {
        parse_execute(&Bytes::copy_from_slice(body.as_bytes()))
    }

    #[test]
    fn records_name_their_topics_and_offsets_stand_beside_them() {
        let body = r#"{"group_offsets":{"group":"g","offsets":[{"topic":"in","partition":1,"offset":7}]},
            "records":[{"topic":"a","key":"k","value":{"n": 1}},{"value_text":"x","topic":"b","partition":2}]}"#;
        let read = read(body).expect("valid");
        let topics: Vec<_> = read.records.iter().map(|(topic, _)| topic.as_str()).collect();
        assert_eq!(topics, ["a", "b"]);
        assert_eq!(read.records[0].1.record.value.as_deref(), Some(&b"{\"n\": 1}"[..]));
        let offsets = read.group_offsets.expect("they are there");
        assert_eq!((offsets.group.as_str(), offsets.member_id, offsets.offsets[0].offset), ("g", None, 7));
    }

    #[test]
    fn either_part_may_be_absent_and_offsets_null() {
        assert_eq!(read("{}").expect("nothing is judged here"), ExecuteIn::default());
        let records = read(r#"{"records":[{"topic":"a","value":1}],"group_offsets":null}"#).expect("valid");
        assert_eq!((records.records.len(), records.group_offsets), (1, None));
        let offsets = read(r#"{"group_offsets":{"group":"g","offsets":[]}}"#).expect("valid");
        assert!(offsets.records.is_empty() && offsets.group_offsets.is_some());
    }

    #[test]
    fn invalid_fields_are_named_with_a_pointer() {
        for (body, pointer) in [
            ("[]", ""),
            (r#"{"records":{}}"#, "/records"),
            (r#"{"records":[{"value":1}]}"#, "/records/0"),
            (r#"{"records":[{"topic":"a"}]}"#, "/records/0"),
            (r#"{"records":[{"topic":null,"value":1}]}"#, "/records/0/topic"),
            (r#"{"records":[{"topic":"a","topic":"b","value":1}]}"#, "/records/0/topic"),
            (r#"{"records":[{"topic":"a","value":1},{"topic":"a","value":1,"offset":0}]}"#, "/records/1/offset"),
            (r#"{"records":[],"records":[]}"#, "/records"),
            (r#"{"group_offsets":null,"group_offsets":null}"#, "/group_offsets"),
            (r#"{"acks":"all"}"#, "/acks"),
            (r#"{"accept":["r"]}"#, "/accept"),
            (r#"{"accept":{"queue":"q","receipts":[7]}}"#, "/accept/receipts/0"),
            (r#"{"accept":null,"accept":null}"#, "/accept"),
            (r#"{"group_offsets":[]}"#, "/group_offsets"),
            (r#"{"group_offsets":{"group":"g"}}"#, "/group_offsets"),
            (r#"{"group_offsets":{"group":1,"offsets":[]}}"#, "/group_offsets/group"),
            (
                r#"{"group_offsets":{"group":"g","offsets":[{"topic":"t","partition":"0","offset":0}]}}"#,
                "/group_offsets/offsets/0/partition",
            ),
            (r#"{"group_offsets":{"group":"g","offsets":[],"offsets":[]}}"#, "/group_offsets"),
        ] {
            match read(body).expect_err(body) {
                InvalidRecords::Field { pointer: found, .. } => assert_eq!(found, pointer, "{body}"),
                other => panic!("{body}: {other}"),
            }
        }
        assert_matches!(read("{\"records\":[").expect_err("cut"), InvalidRecords::Malformed { .. });
        let many = vec![r#"{"topic":"t","value":1}"#; REQUEST_RECORDS_MAX + 1].join(",");
        assert_eq!(read(&format!("{{\"records\":[{many}]}}")), Err(InvalidRecords::TooMany));
    }

    #[test]
    fn a_topic_is_no_field_of_a_record_that_is_sent_to_one() {
        let fault = crate::parse_record(&Bytes::from_static(br#"{"topic":"a","value":1}"#)).expect_err("unknown");
        assert!(!fault.to_string().contains("are topic"), "{fault}");
        let fault = read(r#"{"records":[{"tpoic":"a","value":1}]}"#).expect_err("unknown");
        assert!(fault.to_string().contains("topic, key"), "{fault}");
    }
}

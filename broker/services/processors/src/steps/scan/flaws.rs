//! The messages for a record in which a built-in step cannot use a field.

use std::collections::BTreeMap;

use levada_extension::{CallRecord, JsonPointer};
use levada_model::{TimeDoubt, TimeError, Timestamp, WarningCode, json};
use serde::de::IgnoredAny;

use super::{KeyFields, Scan};
use crate::steps::findings::{WarningRule, excerpt};
use crate::steps::keys::is_null;
use crate::steps::outcome::{BatchOutcome, RecordFlaw, RecordFlawKind, Rejection};

impl Scan {
    /// Rejects a record in which a field of the document finds nothing because its value is not JSON, if the scan needs
    /// JSON. Returns whether it has.
    pub(super) fn reject_non_json(&self, record: &CallRecord<'_>, field: &str, judged: &mut BatchOutcome) -> bool {
        if !self.needs_json {
            return false;
        }
        let Some(Err(error)) = record.value.map(json::check) else { return false };
        let reason = format!("{field} cannot read the value, which is not JSON: {error}");
        judged.rejected.entry(record.offset).or_insert(Rejection::new(reason));
        true
    }

    /// Skips a record without a time.
    pub(super) fn skip_time(
        &self,
        record: &CallRecord<'_>,
        at: usize,
        error: Option<TimeError>,
        judged: &mut BatchOutcome,
    ) {
        let pointer = self.pointers.get(at);
        judged.skip(RecordFlawKind::NoTime, record.offset, || {
            let detail = error.map_or_else(|| describe_field(pointer, record.value), |error| error.to_string());
            RecordFlaw::skipped(format!("skipped, because timestamp finds no time at {pointer}"), detail)
        });
    }

    /// Judges a time whose number is probably in another unit, and returns whether it is used. It is if the document
    /// states the unit, because small times can be meant. Otherwise the record fails.
    pub(super) fn judge_unit(
        &self,
        record: &CallRecord<'_>,
        at: usize,
        doubt: TimeDoubt,
        judged: &mut BatchOutcome,
    ) -> bool {
        if let (None, TimeDoubt::Unit(unit)) = (self.time_unit, doubt) {
            let reason = format!(
                r#"the time at {} looks like {}, and not like milliseconds: set "unit":"{unit}" in timestamp"#,
                self.pointers.get(at),
                doubt.name()
            );
            judged.rejected.entry(record.offset).or_insert(Rejection::new(reason));
            return false;
        }
        let kind =
            if doubt == TimeDoubt::CompactDate { RecordFlawKind::CompactDate } else { RecordFlawKind::OtherUnit };
        judged.note(kind, record.offset, || {
            let remedy = match doubt {
                TimeDoubt::Unit(unit) => format!(r#"set "unit":"{unit}" in timestamp"#),
                TimeDoubt::CompactDate | TimeDoubt::SpreadsheetDay | TimeDoubt::Days => {
                    "write it like 2026-01-31".to_owned()
                }
            };
            let pointer = self.pointers.get(at);
            let unit = self.time_unit.unwrap_or_default().name();
            let cause =
                format!("with a time at {pointer} that is read as {unit}, but looks like {}: {remedy}", doubt.name());
            RecordFlaw::new(WarningCode::Misread, cause, describe_field(pointer, record.value))
        });
        true
    }

    /// Notes a record that a filter drops because of the kind of its field, and not because of its value.
    pub(super) fn note_filtered(&self, record: &CallRecord<'_>, step: usize, at: usize, judged: &mut BatchOutcome) {
        judged.note(RecordFlawKind::Filter(step), record.offset, || {
            let pointer = self.pointers.get(at);
            let cause = format!(
                "dropped by the filter of step {step}, which has passed none, and finds no value of the tested type at {pointer}"
            );
            missing_field(record, pointer, cause, WarningRule::NonePassed(step))
        });
    }

    /// Notes a record that passes a filter only because it lacks the field.
    pub(super) fn note_untested(&self, record: &CallRecord<'_>, step: usize, at: usize, judged: &mut BatchOutcome) {
        judged.note(RecordFlawKind::Untested(step), record.offset, || {
            let pointer = self.pointers.get(at);
            let cause = format!("passed by the filter of step {step}, which finds a value at {pointer} in none");
            missing_field(record, pointer, cause, WarningRule::AllRead(step))
        });
    }
}

impl KeyFields {
    /// Notes a record whose new key has null. If that is so for all records, a pointer is probably misspelled.
    pub(super) fn note_null(
        &self,
        step: Option<usize>,
        record: &CallRecord<'_>,
        key: Option<&[u8]>,
        judged: &mut BatchOutcome,
    ) {
        judged.note(RecordFlawKind::NullKey(step), record.offset, || {
            let document = if self.is_of_key { key } else { record.value };
            let pointer = self.first_null(document).unwrap_or(&self.pointers[0]);
            let cause =
                format!("with null in their key, because {} finds a value at {pointer} in none", reader_of(step));
            let flaw = RecordFlaw::new(WarningCode::FieldMissing, cause, describe_field(pointer, document));
            RecordFlaw { rule: WarningRule::AllRead(step.unwrap_or(0)), ..flaw }
        });
    }

    fn first_null(&self, document: Option<&[u8]>) -> Option<&JsonPointer> {
        self.pointers.iter().find(|pointer| is_null(document.and_then(|document| pointer.find(document))))
    }

    /// Skips a record for which a rekey with this index, or else the group, finds no key. `key` is its key so far.
    pub(super) fn skip(
        &self,
        step: Option<usize>,
        record: &CallRecord<'_>,
        key: Option<&[u8]>,
        judged: &mut BatchOutcome,
    ) {
        let document = if self.is_of_key { key } else { record.value };
        let is_tombstone = document.is_none() && !self.is_of_key;
        judged.skip(RecordFlawKind::NoKey { step, is_tombstone }, record.offset, || {
            let reader = reader_of(step);
            let pointers: Vec<_> = self.pointers.iter().map(ToString::to_string).collect();
            let pointers = pointers.join(" and ");
            let part = if self.is_of_key { "key" } else { "value" };
            let cause = format!("skipped, because {reader} finds no key at {pointers} of the {part}");
            if is_tombstone {
                let remedy = r#"to keep deletes, take the key from their JSON key, with "of":"key""#;
                return RecordFlaw::skipped(format!("{cause} of a tombstone: {remedy}"), "it has no value");
            }
            let missing = self.first_null(document);
            let detail = missing.zip(document).map(|(pointer, document)| describe_field(pointer, Some(document)));
            RecordFlaw::skipped(cause, detail.unwrap_or_else(|| "it has no key".to_owned()))
        });
    }
}

/// Notes a record that lacks a field which a map picks or copies.
pub(super) fn note_unmapped(
    record: &CallRecord<'_>,
    (step, field): (usize, usize),
    pointer: &JsonPointer,
    judged: &mut BatchOutcome,
) {
    judged.note(RecordFlawKind::Unmapped(step, field), record.offset, || {
        let cause = format!("changed by the map of step {step}, which finds a value at {pointer} in none");
        missing_field(record, pointer, cause, WarningRule::AllPassed(step))
    });
}

/// Notes a record that is in the group NULL, because it has no key.
pub(super) fn note_no_key(record: &CallRecord<'_>, judged: &mut BatchOutcome) {
    judged.note(RecordFlawKind::NullKey(None), record.offset, || {
        let cause = r#"in the group null, because no record has a key: produce with a key, or add "group_by""#;
        RecordFlaw {
            rule: WarningRule::AllRead(0),
            ..RecordFlaw::new(WarningCode::FieldMissing, cause, "it has no key")
        }
    });
}

/// Skips a record whose own key is no group key.
pub(super) fn skip_group(record: &CallRecord<'_>, has_key: bool, judged: &mut BatchOutcome) {
    judged.skip(RecordFlawKind::NoGroup, record.offset, || {
        let cause = r#"skipped, because the group is the record's key, which must be text: produce with a key, or add "group_by""#;
        RecordFlaw::skipped(cause, if has_key { "its key is not UTF-8" } else { "it has no key" })
    });
}

/// Skips a record whose time no window can have.
pub(super) fn skip_range(record: &CallRecord<'_>, time: Timestamp, judged: &mut BatchOutcome) {
    judged.skip(RecordFlawKind::TimeRange, record.offset, || {
        RecordFlaw::skipped("skipped, because the time is before 1970 or too large", format!("it is {time} ms"))
    });
}

/// Names the rekey with this index, or else the group.
fn reader_of(step: Option<usize>) -> String {
    step.map_or("group_by".to_owned(), |step| format!("the rekey of step {step}"))
}

fn missing_field(record: &CallRecord<'_>, pointer: &JsonPointer, cause: String, rule: WarningRule) -> RecordFlaw {
    RecordFlaw { rule, ..RecordFlaw::new(WarningCode::FieldMissing, cause, describe_field(pointer, record.value)) }
}

/// What a document has at a pointer. If it has nothing, the fields that it has on the way there.
pub(crate) fn describe_field(pointer: &JsonPointer, document: Option<&[u8]>) -> String {
    let Some(document) = document else { return "it is a tombstone".to_owned() };
    if let Some(json) = pointer.find(document) {
        return format!("it has {} there", excerpt(json));
    }
    let path = pointer.to_string();
    let mut parents = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
    let found = parents.find_map(|parent| Some((parent, parent.parse::<JsonPointer>().ok()?.find(document)?)));
    let Some((parent, json)) = found else { return "it is not JSON".to_owned() };
    match serde_json::from_str::<BTreeMap<String, IgnoredAny>>(json) {
        Ok(fields) if !fields.is_empty() => {
            let pointers: Vec<_> = fields.keys().map(|name| format!("{parent}/{name}")).collect();
            format!("it has only {}", excerpt(&pointers.join(", ")))
        }
        _ if parent.is_empty() => format!("it is {}", excerpt(json)),
        _ => format!("it has {} at {parent}", excerpt(json)),
    }
}

//! What the outputs of the steps are to an operator: their group and their role. Also the changes that a `table` writes
//! for an aggregate that subtracts.
//!
//! A group is text, but the key of a table can be any bytes. Such a key is in hexadecimal, after a prefix that no usual
//! key has.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{CallBatch, JsonPointerError, JsonPointers, MalformedRecord};
use levada_model::{Offset, Record, Timestamp, WarningCode};
use levada_sql::OverPlan;
use levada_streams::{TIME_MS_MAX, group_key};

use super::findings::{LEFT_NULL_GROUP, NULL_GROUP, WarningRule};
use super::outcome::{BatchOutcome, InputRecord, Output, RecordFlaw, RecordFlawKind, RowRole};
use crate::kinds::properties::TimeUse;

/// The header of a change with the row that it replaces.
pub(crate) const OLD_ROW: &str = "old_row";
/// The group of rows without a key. It is no character.
const NO_KEY: &str = "\u{FFFF}";
/// The start of the group of a key that is not text, or that begins with [`NO_KEY`].
const BINARY_KEY: &str = "\u{FFFF}x";

/// How outputs get their group and their role.
#[derive(Clone, Copy)]
pub(super) enum Keying {
    /// The key from the steps is the group of an aggregate.
    Group(TimeUse),
    /// The group is the record's key.
    Table,
    /// The group is the join key.
    Side { is_right: bool, time: TimeUse },
    /// The left table of a join on a foreign key: the group is the record's key, and the key is the join key.
    Referrer,
}

/// The first step of an aggregate or a rank that subtracts. A change becomes its old row, then its new one, each with
/// its group.
pub(crate) enum Changes {
    /// `indexes` are those of the group's columns among the pointers.
    OfGroups {
        pointers: JsonPointers,
        indexes: Vec<usize>,
        keeps_null: bool,
    },
    OfPartitions(Arc<OverPlan>),
}

impl Keying {
    /// Completes an output for which the steps have found this key. Returns false if the record is skipped.
    pub(crate) fn apply(self, output: &mut Output, join_key: Option<Bytes>, judged: &mut BatchOutcome) -> bool {
        let time = match self {
            Self::Group(time) | Self::Side { time, .. } => time,
            Self::Table | Self::Referrer => TimeUse::None,
        };
        if !time.accept(&mut output.timestamp) {
            let cause = "skipped, because the time is before 1970 or too late";
            let detail = output.timestamp.0;
            judged.skip(RecordFlawKind::TimeRange, output.offset, || {
                RecordFlaw::skipped(cause, format!("it is {detail}"))
            });
            return false;
        }
        if let Self::Group(_) = self {
            let Some(group) = join_key else {
                // A row of a table that has failed a condition is a tombstone, and is not missing.
                if output.record.value.is_some() {
                    skip_null_group(output.offset, judged);
                }
                return false;
            };
            output.group = group;
            return true;
        }
        // A join does not use the key of a row.
        let key = output.record.key.take();
        let join_key = join_key.map(group_of);
        let has_join_key = join_key.is_some();
        let (role, group) = match self {
            Self::Group(_) | Self::Table => (RowRole::Row, key.map(group_of)),
            Self::Referrer if has_join_key && output.record.value.is_some() => {
                output.record.key = join_key;
                (RowRole::Referrer, key.map(group_of))
            }
            Self::Referrer => (RowRole::LeftWithoutKey, key.map(group_of)),
            Self::Side { is_right: false, .. } if has_join_key => (RowRole::Left, join_key),
            Self::Side { is_right: true, .. } if has_join_key => (RowRole::Right, join_key),
            Self::Side { is_right: false, .. } => (RowRole::LeftWithoutKey, Some(NO_KEY.into())),
            Self::Side { is_right: true, .. } => (RowRole::RightWithoutKey, Some(NO_KEY.into())),
        };
        let Some(group) = group else {
            let cause = "skipped, because a row of a table needs a key";
            judged.skip(RecordFlawKind::NoGroup, output.offset, || RecordFlaw::skipped(cause, "it has none"));
            return false;
        };
        (output.role, output.group) = (role, group);
        true
    }
}

impl TimeUse {
    /// Makes the time of a row fit the operator. Returns false if the row is skipped.
    pub(super) fn accept(self, time: &mut Timestamp) -> bool {
        match self {
            Self::Windows => (0..=TIME_MS_MAX).contains(&time.0),
            Self::LookUp => time.0 <= TIME_MS_MAX,
            Self::None => {
                time.0 = time.0.clamp(0, TIME_MS_MAX);
                true
            }
        }
    }
}

impl Changes {
    pub(crate) fn new(group_by: &[String], keeps_null: bool) -> Result<Self, JsonPointerError> {
        let mut pointers = JsonPointers::default();
        let indexes = group_by.iter().map(|pointer| Ok(pointers.add(&pointer.parse()?)));
        let indexes = indexes.collect::<Result<_, JsonPointerError>>()?;
        Ok(Self::OfGroups { pointers, indexes, keeps_null })
    }

    pub(crate) fn run(&self, batch: &CallBatch, judged: &mut BatchOutcome) -> Result<Vec<Output>, MalformedRecord> {
        let mut outputs = Vec::with_capacity(2 * batch.record_count());
        for stored in batch.records() {
            let stored = stored?;
            let offset = stored.offset;
            let time = stored.timestamp;
            let Record { value, mut headers, .. } = stored.to_record()?;
            judged.inputs.push(InputRecord { offset, stored_at: time, time: Some(time) });
            let old = headers.pop().filter(|header| header.name == OLD_ROW).and_then(|header| header.value);
            let had_old = old.is_some();
            let has_new = value.is_some();
            let [old, new] = [old, value].map(|row| row.and_then(|row| Some((self.group(&row)?, row))));
            if has_new && new.is_none() {
                skip_null_group(offset, judged);
            }
            if had_old && old.is_none() {
                // It is never true of all records, so no node shows it as a warning.
                let rule = WarningRule::AllRead(0);
                judged.note(RecordFlawKind::LeftNullGroup, offset, || RecordFlaw {
                    rule,
                    ..RecordFlaw::new(WarningCode::Advice, LEFT_NULL_GROUP, "")
                });
            }
            let stays = old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.0 == new.0);
            for (role, row) in [(if stays { RowRole::Replaced } else { RowRole::Removed }, old), (RowRole::Row, new)] {
                outputs.extend(row.map(|(group, row)| Output {
                    group,
                    role,
                    ..Output::new(offset, time, Record { value: Some(row), ..Record::default() })
                }));
            }
        }
        Ok(outputs)
    }

    fn group(&self, row: &[u8]) -> Option<Bytes> {
        let (pointers, indexes, keeps_null) = match self {
            Self::OfGroups { pointers, indexes, keeps_null } => (pointers, indexes, *keeps_null),
            Self::OfPartitions(plan) => return Some(plan.group_of(row)),
        };
        let mut found = Vec::new();
        pointers.find(row, &mut found);
        let values: Vec<_> = indexes.iter().map(|index| found[*index]).collect();
        (keeps_null || !values.iter().copied().any(is_null)).then(|| group_key(&values).into_owned().into())
    }
}

/// The key that a group stands for. `buffer` takes the bytes of one that is not text.
pub(crate) fn key_of<'a>(group: &'a str, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    let Some(digits) = group.strip_prefix(BINARY_KEY) else { return (group != NO_KEY).then_some(group.as_bytes()) };
    let bytes =
        (0..digits.len() / 2).filter_map(|index| u8::from_str_radix(digits.get(2 * index..2 * index + 2)?, 16).ok());
    buffer.clear();
    buffer.extend(bytes);
    Some(buffer)
}

/// Whether the JSON at a pointer is null or missing.
pub(super) fn is_null(found: Option<&str>) -> bool {
    found.is_none_or(|json| json == "null")
}

fn skip_null_group(offset: Offset, judged: &mut BatchOutcome) {
    judged.skip(RecordFlawKind::NoGroup, offset, || {
        RecordFlaw::new(WarningCode::NullGroup, NULL_GROUP, "REBUILD the query to keep such rows")
    });
}

fn group_of(key: Bytes) -> Bytes {
    if str::from_utf8(&key).is_ok_and(|text| !text.starts_with(NO_KEY)) {
        return key;
    }
    let mut group = BINARY_KEY.to_owned();
    key.iter().for_each(|byte| write!(group, "{byte:02x}").expect("a string takes any text"));
    group.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_is_a_group_of_its_own_and_comes_back() {
        for key in [&b""[..], b"a", b"\0\0\0\x07", b"\0\0\0\xff", NO_KEY.as_bytes(), "\u{FFFF}x00".as_bytes()] {
            let group = group_of(Bytes::copy_from_slice(key));
            assert_eq!(key_of(str::from_utf8(&group).unwrap(), &mut Vec::new()), Some(key));
        }
        assert_eq!(key_of(NO_KEY, &mut Vec::new()), None);
    }
}

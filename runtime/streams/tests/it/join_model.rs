//! Joins and tables as nested loops over all earlier records. Nothing is ever removed from memory.

use levada_streams::{JoinKind, KeyedRecord, Role};

use crate::support::show_pair;

type Record<'a> = &'a KeyedRecord<'a>;

/// The pairs, and the indexes of the late records.
pub(crate) fn streams(
    kind: JoinKind,
    [before, after, grace]: [i64; 3],
    records: &[KeyedRecord<'_>],
) -> (Vec<String>, Vec<usize>) {
    let mut pairs = Vec::new();
    let mut late = Vec::new();
    let mut stream_time = 0;
    // Each record with the time of its last partner, and whether it had one.
    let mut open = Vec::<(Record<'_>, i64, bool)>::new();
    for (index, record) in records.iter().enumerate().filter(|(_, record)| record.value.is_some()) {
        if matches!(record.role, Role::Left | Role::Right) {
            if record.time.0 < stream_time - grace {
                late.push(index);
            }
            let count = pairs.len();
            for (other, _, is_matched) in &mut open {
                let (left, right) = if is_left(record) { (record, *other) } else { (*other, record) };
                let is_near = (left.time.0 - before..=left.time.0 + after).contains(&right.time.0);
                if other.role != record.role && other.group == record.group && is_near {
                    pairs.push(pair(record.group, Some(left), Some(right), 0));
                    *is_matched = true;
                }
            }
            open.push((record, record.time.0 + if is_left(record) { after } else { before }, pairs.len() > count));
        } else {
            pairs.extend(alone(kind, record));
        }
        stream_time = stream_time.max(record.time.0);
        open.sort_by_key(|(_, last, _)| *last);
        for (closed, _, is_matched) in open.extract_if(.., |(_, last, _)| stream_time > *last + grace) {
            if !is_matched {
                pairs.extend(alone(kind, closed));
            }
        }
    }
    (pairs, late)
}

/// The expected pairs of a stream-table join with an endless history.
pub(crate) fn stream_table(kind: JoinKind, records: &[KeyedRecord<'_>]) -> Vec<String> {
    let mut pairs = Vec::new();
    for (index, record) in records.iter().enumerate().filter(|(_, record)| is_left(record) && record.value.is_some()) {
        let mut versions = Vec::<(i64, Option<&[u8]>)>::new();
        for row in records[..index].iter().filter(|row| record.role == Role::Left && row.group == record.group) {
            let (time, old) = versions.last().copied().unwrap_or_default();
            match row.role {
                Role::Copy if versions.is_empty() && row.value.is_some() => versions.push((0, row.value)),
                Role::Right if old.or(row.value).is_some() => versions.push((row.time.0.max(time), row.value)),
                _ => (),
            }
        }
        let valid = versions.iter().rfind(|(time, _)| *time <= record.time.0).or(versions.first());
        let right = valid.and_then(|(_, row)| *row);
        if right.is_some() || kind == JoinKind::Left {
            pairs.push(show_pair(record.group, record.value, right, record.time.0));
        }
    }
    pairs
}

/// The expected pairs of both joins of tables. It computes the result of a key before and after each record.
pub(crate) fn tables(kind: JoinKind, is_foreign: bool, records: &[KeyedRecord<'_>]) -> Vec<String> {
    // A left row keeps its place while its foreign key is the same.
    let mut pairs = Vec::new();
    let mut rows = Vec::<Record<'_>>::new();
    for record in records {
        let before = rows.clone();
        let old = rows.iter().position(|row| row.group == record.group && is_left(row) == is_left(record));
        match old {
            None if record.value.is_none() => continue,
            Some(old) if rows[old].role == record.role && record.value.is_some() => rows[old] = record,
            _ => {
                old.map(|old| rows.remove(old));
                rows.extend(record.value.map(|_| record));
            }
        }
        let keys = match is_foreign && !is_left(record) {
            true => rows.iter().filter(|row| row.role == Role::Referrer(record.group)).map(|row| row.group).collect(),
            false => vec![record.group],
        };
        for key in keys {
            match [&before, &rows].map(|rows| joined(kind, is_foreign, rows, key)) {
                [_, Some((left, right))] => pairs.push(pair(key, left, right, record.time.0)),
                [Some((left, right)), None] => {
                    let other = if is_left(record) { right } else { left };
                    pairs.push(pair(key, None, None, record.time.0.max(other.map_or(0, |other| other.time.0))));
                }
                [None, None] => (),
            }
        }
    }
    pairs
}

pub(crate) fn table(gives_old_rows: bool, records: &[KeyedRecord<'_>]) -> Vec<String> {
    let changes = records.iter().enumerate().filter_map(|(index, record)| {
        let old = records[..index].iter().rfind(|old| old.group == record.group).and_then(|old| old.value);
        let given_old = if gives_old_rows { old } else { None };
        let change = show_pair(record.group, given_old, record.value, record.time.0);
        old.or(record.value).map(|_| change)
    });
    changes.collect()
}

fn joined<'a>(
    kind: JoinKind,
    is_foreign: bool,
    rows: &[Record<'a>],
    key: &str,
) -> Option<(Option<Record<'a>>, Option<Record<'a>>)> {
    let left = rows.iter().copied().find(|row| is_left(row) && row.group == key);
    let right = rows.iter().copied().filter(|row| !is_left(row)).find(|row| match is_foreign {
        true => left.is_some_and(|left| left.role == Role::Referrer(row.group)),
        false => row.group == key,
    });
    match (left, right) {
        (Some(_), Some(_)) => Some((left, right)),
        _ => alone(kind, left.or(right)?).map(|_| (left, right)),
    }
}

fn is_left(record: Record<'_>) -> bool {
    matches!(record.role, Role::Left | Role::LeftWithoutKey | Role::Referrer(_))
}

/// The pair of a record without a partner.
fn alone(kind: JoinKind, record: Record<'_>) -> Option<String> {
    match (kind, is_left(record)) {
        (JoinKind::Left | JoinKind::Full, true) => Some(pair(record.group, Some(record), None, 0)),
        (JoinKind::Right | JoinKind::Full, false) => Some(pair(record.group, None, Some(record), 0)),
        _ => None,
    }
}

fn pair(key: &str, left: Option<Record<'_>>, right: Option<Record<'_>>, time_min: i64) -> String {
    let time = left.iter().chain(&right).map(|record| record.time.0).fold(time_min, i64::max);
    show_pair(key, left.and_then(|left| left.value), right.and_then(|right| right.value), time)
}

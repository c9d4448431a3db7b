//! The results of an operator as records: the rows of an aggregate, joined rows, and the changes of a table. Not here:
//! the steps that follow (`pipeline`), and how they are stored (`tasks::operator`).

use bytes::Bytes;
use levada_extension::{CallBatch, SectionWriter};
use levada_model::{Header, Offset, Record};
use levada_sql::RowJoin;
use levada_streams::{Calls, Outcome, Pairs, Row, sink_records};

use crate::kinds::plan::ResultForm;
use crate::steps::keys::{OLD_ROW, key_of};

impl ResultForm {
    /// The records for the steps after the operator. The offset of each is the index of its row or pair. The batch may
    /// have no section.
    pub(crate) fn records(&self, outcome: &Outcome, calls: Calls<'_>) -> CallBatch {
        let mut writer = SectionWriter::default();
        match self {
            Self::Window { has_plain_key } => {
                let records = sink_records(&outcome.rows, *has_plain_key);
                for (index, (row, record)) in (0..).zip(outcome.rows.iter().zip(records)) {
                    writer.push(Offset(index), row.timestamp, record.key.as_deref(), record.value.as_deref(), &[]);
                }
            }
            Self::Row { has_plain_key } => write_rows(&outcome.rows, *has_plain_key, &mut writer),
            Self::Join => write_joined(&outcome.pairs, &mut writer),
            Self::Table => write_changes(&outcome.pairs, &mut writer),
        }
        let section = writer.finish(calls.topic.clone(), calls.partition);
        let sections = if section.record_count > 0 { vec![section] } else { Vec::new() };
        CallBatch { moment: calls.moment, sections }
    }

    /// Like [`records`](Self::records), for some of the rows and a sink that gets them without steps.
    pub(crate) fn row_records<'a>(&self, rows: impl ExactSizeIterator<Item = &'a Row> + Clone) -> Vec<Record> {
        match *self {
            Self::Window { has_plain_key } => sink_records(rows, has_plain_key),
            Self::Row { has_plain_key: false } if rows.clone().next().is_some_and(|row| row.window.is_some()) => {
                let with_window = sink_records(rows.clone(), false).into_iter().zip(rows);
                with_window.map(|(record, row)| Record { value: row.value.clone(), ..record }).collect()
            }
            Self::Row { .. } => {
                let mut keys = Vec::with_capacity(rows.clone().map(|row| row.key.len()).sum());
                rows.clone().for_each(|row| keys.extend_from_slice(row.key.as_bytes()));
                let mut keys = Bytes::from(keys);
                let records = rows.map(|row| Record {
                    key: Some(keys.split_to(row.key.len())),
                    value: row.value.clone(),
                    headers: Vec::new(),
                });
                records.collect()
            }
            Self::Join | Self::Table => unreachable!("their results are pairs"),
        }
    }
}

fn write_rows(rows: &[Row], has_plain_key: bool, writer: &mut SectionWriter) {
    let has_windows = !has_plain_key && rows.first().is_some_and(|row| row.window.is_some());
    let with_window = if has_windows { sink_records(rows, false) } else { Vec::new() };
    for (index, row) in rows.iter().enumerate() {
        let key = with_window.get(index).map_or(Some(row.key.as_bytes()), |record| record.key.as_deref());
        writer.push(Offset(index as u64), row.timestamp, key, row.value.as_deref(), &[]);
    }
}

fn write_joined(pairs: &Pairs, writer: &mut SectionWriter) {
    let mut key = Vec::new();
    let mut row = Vec::new();
    for (index, pair) in (0..).zip(pairs.iter()) {
        row.clear();
        let has_row = pair.left.is_some() || pair.right.is_some();
        if has_row {
            RowJoin::write(pair.left, pair.right, &mut row);
        }
        writer.push(Offset(index), pair.time, key_of(pair.key, &mut key), has_row.then_some(&row), &[]);
    }
}

fn write_changes(pairs: &Pairs, writer: &mut SectionWriter) {
    let mut key = Vec::new();
    let mut old = [Header { name: OLD_ROW.to_owned(), value: None }];
    for (index, pair) in (0..).zip(pairs.iter()) {
        old[0].value = pair.left.map(Bytes::copy_from_slice);
        let headers = &old[..usize::from(pair.left.is_some())];
        writer.push(Offset(index), pair.time, key_of(pair.key, &mut key), pair.right, headers);
    }
}

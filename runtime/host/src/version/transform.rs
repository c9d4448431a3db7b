//! A module as transform. Batches that can be written as JSON go to `transform-json` if the module exports it, others
//! to `transform`.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_extension::{
    CallBatch, CallSection, JsonFormError, ModuleCallError, ModuleResultLimits, Transform, Verdicts, WithExceptions,
    check_verdicts, decode_json_verdicts, decode_verdicts, encode_json,
};
use levada_model::Offset;

use super::extension::{Extension, check_size};
use crate::contract;
use crate::records::CallRecords;
use crate::time_limits::Call;

/// A record as the module's log names it.
struct Subject<'a> {
    section: &'a CallSection,
    offset: Offset,
}

impl Transform for Extension {
    fn first_call_records(&self) -> usize {
        self.version.first_records.load(Ordering::Relaxed)
    }

    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        self.transform_each(batch)?.into_result()
    }

    fn transform_each(&self, batch: &CallBatch) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        let records = CallRecords::of_batch(batch);
        let mut verdicts = self.call_transform(batch, Arc::clone(&records))?;
        verdicts.exceptions.dedup_by_key(|exception| exception.index);
        let mut subjects = subjects(batch).enumerate();
        self.report(&verdicts.exceptions, |failed| {
            subjects.find(|(index, _)| *index == failed).map_or_else(String::new, |(_, subject)| subject.to_string())
        });
        if let (Some(types), Verdicts::Each(each)) = (records.number_types(), &mut verdicts.results) {
            self.version.warn_if_guessed(types.restore_verdicts(batch, each)?);
        }
        Ok(verdicts)
    }
}

impl Extension {
    fn call_transform(
        &self,
        batch: &CallBatch,
        lent: Arc<CallRecords>,
    ) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        if self.version.has_json_transform {
            check_size(batch.sections.iter().map(|section| section.records.len()).sum())?;
            match encode_json(batch, self.version.json_fields()) {
                Ok(records) => return self.transform_json(batch, records, lent),
                Err(_) if self.version.has_flat_transform => (),
                Err(error @ JsonFormError::Record { part: "value", .. }) => {
                    let reason = format!("{error}; to read such values, add 'text' or 'bytes' to the module's fields");
                    return Err(ModuleCallError::Failed { reason });
                }
                Err(error) => return Err(ModuleCallError::Failed { reason: error.to_string() }),
            }
        }
        let (bytes, call) = self.encode(batch)?;
        let count = batch.record_count();
        let verdicts = self.call(
            call,
            || only_record(batch),
            move |store, exports| {
                lent.lend(store.data_mut());
                exports.transform.as_ref().expect("every instance has the same exports").call(store, (&bytes[..],))
            },
            |verdicts| match verdicts? {
                contract::Verdicts::Keep(indexes) => check_kept(indexes, count),
                contract::Verdicts::Each(bytes) => {
                    Ok(Verdicts::Each(decode_verdicts(Bytes::from(bytes), count, &ModuleResultLimits::of_any_use())?))
                }
            },
        );
        verdicts.map(WithExceptions::none)
    }

    fn transform_json(
        &self,
        batch: &CallBatch,
        records: String,
        lent: Arc<CallRecords>,
    ) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        check_size(records.len())?;
        let count = batch.record_count();
        // The module may ask for the parts that the text lacks.
        let stored_bytes: usize = batch.sections.iter().map(|section| section.records.len()).sum();
        let call = Call::of_batch(batch, stored_bytes.max(records.len()));
        let moment = batch.moment;
        self.call_each(
            call,
            || only_record(batch),
            move |store, exports| {
                lent.lend(store.data_mut());
                let transform = exports.transform_json.as_ref().expect("every instance has the same exports");
                transform.call(store, (&*records, moment.time.0, moment.seed))
            },
            |verdicts, exceptions| {
                let results = match verdicts? {
                    contract::Verdicts::Keep(indexes) => check_kept(indexes, count)?,
                    contract::Verdicts::Each(text) => {
                        Verdicts::Each(decode_json_verdicts(&text, count, &ModuleResultLimits::of_any_use())?)
                    }
                };
                Ok(WithExceptions { results, exceptions })
            },
        )
    }
}

fn check_kept(indexes: Vec<u32>, count: usize) -> Result<Verdicts, ModuleCallError> {
    let verdicts = Verdicts::Keep(indexes);
    check_verdicts(&verdicts, count, &ModuleResultLimits::of_any_use())?;
    Ok(verdicts)
}

/// The record of a batch with one record. With more, the caller finds the one that fails by smaller batches.
fn only_record(batch: &CallBatch) -> Option<String> {
    if batch.record_count() == 1 { subjects(batch).next().map(|subject| subject.to_string()) } else { None }
}

fn subjects(batch: &CallBatch) -> impl Iterator<Item = Subject<'_>> {
    let sections = batch.sections.iter();
    sections.flat_map(|section| section.read().flatten().map(move |record| Subject { section, offset: record.offset }))
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallSection { topic, partition, is_stored, .. } = self.section;
        match is_stored {
            true => write!(f, "record {topic}:{partition}:{}", self.offset),
            false => write!(f, "a new record for {topic}:{partition}"),
        }
    }
}

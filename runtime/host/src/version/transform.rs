//! A module as transform. Batches that can be written as JSON go to `transform-json` if the module exports it, others to
//! `transform`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_extension::{
    CallBatch, CallSection, ModuleCallError, ModuleResultLimits, Transform, Verdicts, check_verdicts,
    decode_json_verdicts, decode_verdicts, encode_json,
};

use super::{Call, Extension, check_size};
use crate::contract;

struct ModuleTransform {
    extension: Extension,
}

pub(super) fn transform(extension: Extension) -> Arc<dyn Transform> {
    Arc::new(ModuleTransform { extension })
}

impl Transform for ModuleTransform {
    fn first_call_records(&self) -> usize {
        self.extension.version.first_records.load(Ordering::Relaxed)
    }

    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        let exports = self.extension.version.transforms;
        if exports.json {
            check_size(batch.sections.iter().map(|section| section.records.len()).sum())?;
            match encode_json(batch, self.extension.version.description.fields) {
                Ok(records) => return self.transform_json(batch, records),
                Err(_) if exports.flat => (),
                Err(error) => return Err(ModuleCallError::Failed { reason: error.to_string() }),
            }
        }
        let (bytes, call) = self.extension.encode(batch)?;
        let count = batch.record_count();
        self.extension.call(
            call,
            || only_record(batch),
            move |store, exports| {
                exports.transform.as_ref().expect("every instance has the same exports").call(store, (&bytes[..],))
            },
            |verdicts| match verdicts? {
                contract::Verdicts::Keep(indexes) => check_kept(indexes, count),
                contract::Verdicts::Each(bytes) => {
                    Ok(Verdicts::Each(decode_verdicts(Bytes::from(bytes), count, &ModuleResultLimits::default())?))
                }
            },
        )
    }
}

impl ModuleTransform {
    fn transform_json(&self, batch: &CallBatch, records: String) -> Result<Verdicts, ModuleCallError> {
        check_size(records.len())?;
        let count = batch.record_count();
        let moment = batch.moment;
        self.extension.call(
            Call::of_batch(batch, records.len()),
            || only_record(batch),
            move |store, exports| {
                let transform = exports.transform_json.as_ref().expect("every instance has the same exports");
                transform.call(store, (&*records, moment.time.0, moment.seed))
            },
            |verdicts| match verdicts? {
                contract::JsonVerdicts::Keep(indexes) => check_kept(indexes, count),
                contract::JsonVerdicts::Each(text) => {
                    Ok(Verdicts::Each(decode_json_verdicts(&text, count, &ModuleResultLimits::default())?))
                }
            },
        )
    }
}

fn check_kept(indexes: Vec<u32>, count: usize) -> Result<Verdicts, ModuleCallError> {
    let verdicts = Verdicts::Keep(indexes);
    check_verdicts(&verdicts, count, &ModuleResultLimits::default())?;
    Ok(verdicts)
}

/// The record of a batch with one record. With more, the caller finds the one that fails by smaller batches.
fn only_record(batch: &CallBatch) -> Option<String> {
    let [CallSection { topic, partition, is_stored, record_count: 1, .. }] = &batch.sections[..] else { return None };
    let offset = batch.records().next()?.ok()?.offset;
    Some(match is_stored {
        true => format!("record {topic}:{partition}:{offset}"),
        false => format!("a new record for {topic}:{partition}"),
    })
}

//! A module as aggregator.

mod json;

use std::time::Duration;

use bytes::Bytes;
use levada_extension::{
    Aggregator, CallBatch, Exception, Fields, Group, Groups, ModuleCallError, ModuleResultLimits, ModuleVersion,
    Moment, Seed, decode_accumulators, decode_values,
};
use levada_model::limits::MODULE_CALL_BYTES_MAX;
use wasmtime::Store;

use super::extension::{Extension, check_size};
use crate::contract::{AggregatorExports, AggregatorJsonExports, Exports, GuestResult};
use crate::state::State;
use crate::time_limits::Call;

/// The head of a groups layout, which has the time.
const GROUPS_HEAD_BYTES: usize = 24;

/// The result of every function of an aggregator.
type CallResult = wasmtime::Result<(GuestResult<Vec<u8>>,)>;

impl Aggregator for Extension {
    fn state_version(&self) -> u32 {
        self.version.description.state_version
    }

    fn reads_places(&self) -> bool {
        self.version.description.fields.contains(Fields::PLACE)
    }

    fn thread_cpu(&self) -> Duration {
        self.version.thread_cpu()
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        let (groups_bytes, _) = encode(groups)?;
        let (bytes, call) = self.encode(batch)?;
        // A record takes time in each of its windows.
        let call = Call {
            units: call.units.max(groups.fold_answers(true)),
            input_bytes: bytes.len() + groups_bytes.len(),
            ..call
        };
        let expected = groups.fold_answers(each_record);
        if let Some(accumulators) = self.json_accumulators(groups, groups_bytes.len() + bytes.len())
            && let Some(values) = json::values(batch, self.version.description.fields)
        {
            return self.call_each(
                call,
                || subject(groups),
                move |store, exports| {
                    json_exports(exports)
                        .fold
                        .call(store, (&groups_bytes[..], &bytes[..], each_record, &*accumulators, &*values))
                },
                |lines, exceptions| {
                    let lines = lines?;
                    self.check_exceptions(groups, &exceptions)?;
                    Ok(decode_accumulators(json::answers(&lines, expected)?, expected, &ModuleResultLimits::default())?)
                },
            );
        }
        self.accumulators(call, groups, expected, move |store, exports| {
            exports.fold.call(store, (&groups_bytes[..], &bytes[..], each_record))
        })
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let (bytes, call) = encode(groups)?;
        let expected = groups.groups.len();
        let decode = |answers| Ok(decode_values(answers, expected, &ModuleResultLimits::default())?);
        let are_alike = groups.groups.windows(2).all(|pair| pair[0].window.is_some() == pair[1].window.is_some());
        match self.json_accumulators(groups, bytes.len()) {
            Some(accumulators) if are_alike => self.call(
                call,
                || subject(groups),
                move |store, exports| json_exports(exports).result.call(store, (&bytes[..], &*accumulators)),
                |lines| decode(json::answers(&lines?, expected)?),
            ),
            _ => self.call(
                call,
                || subject(groups),
                move |store, exports| aggregator_exports(exports).result.call(store, (&bytes[..],)),
                |result| decode(result?.into()),
            ),
        }
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let (bytes, call) = encode(groups)?;
        let accumulators = groups.groups.iter().map(|group| group.accumulators.len()).sum();
        let call = Call { units: accumulators, ..call };
        self.accumulators(call, groups, groups.groups.len(), move |store, exports| {
            exports.merge.call(store, (&bytes[..],))
        })
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        let (groups_bytes, _) = encode(groups)?;
        let (bytes, call) = self.encode(batch)?;
        self.accumulators(call, groups, groups.groups.len(), move |store, exports| {
            exports.subtract.call(store, (&groups_bytes[..], &bytes[..]))
        })
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let (bytes, call) = encode(groups)?;
        self.accumulators(call, groups, groups.groups.len(), move |store, exports| {
            exports.migrate.call(store, (from_version, &bytes[..]))
        })
    }
}

impl Extension {
    /// The accumulators for a function of `aggregator-json`, or none if the call must use `aggregator`. The texts of
    /// that interface are about as large as the layouts, which have `layout_bytes`.
    fn json_accumulators(&self, groups: &Groups, layout_bytes: usize) -> Option<String> {
        (self.version.has_json_aggregator && 2 * layout_bytes <= MODULE_CALL_BYTES_MAX)
            .then(|| json::accumulators(groups))?
    }

    fn accumulators(
        &self,
        call: Call,
        groups: &Groups,
        expected: usize,
        function: impl Fn(&mut Store<State>, &AggregatorExports) -> CallResult + Send + 'static,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        self.call_each(
            call,
            || subject(groups),
            move |store, exports| function(store, aggregator_exports(exports)),
            |result, exceptions| {
                let result = result?;
                self.check_exceptions(groups, &exceptions)?;
                Ok(decode_accumulators(result.into(), expected, &ModuleResultLimits::default())?)
            },
        )
    }

    /// Fails a call with exceptions. Its caller has counted all records, so it must repeat the call without these.
    fn check_exceptions(&self, groups: &Groups, exceptions: &[Exception]) -> Result<(), ModuleCallError> {
        if exceptions.is_empty() {
            return Ok(());
        }
        let mut certain = Vec::new();
        for of_record in exceptions.chunk_by(|one, next| one.index == next.index) {
            certain.push(of_record[0].clone());
            // Another window has added this record, which may be why a later record has failed there.
            if of_record.len() < groups_of(groups, of_record[0].index).count() {
                break;
            }
        }
        self.report(&certain, |index| {
            format!("group {:?}", groups_of(groups, index).next().map_or("", |group| group.key.as_str()))
        });
        Err(ModuleCallError::Exceptions(certain))
    }
}

/// The groups that have the record with this index.
fn groups_of(groups: &Groups, index: usize) -> impl Iterator<Item = &Group> {
    let all = groups.groups.iter();
    all.filter(move |group| group.records.binary_search_by_key(&index, |record| *record as usize).is_ok())
}

/// The group of a call with one group. With more, the caller finds the one that fails by repeating the call with fewer.
fn subject(groups: &Groups) -> Option<String> {
    match &groups.groups[..] {
        [group] => Some(format!("group {:?}", group.key)),
        _ => None,
    }
}

/// Encodes groups for the module, and returns the call for them.
fn encode(groups: &Groups) -> Result<(Vec<u8>, Call), ModuleCallError> {
    let bytes = groups.encode();
    check_size(bytes.len())?;
    // Several calls have one moment, so their first groups tell them apart.
    let Seed(seed) = Seed(groups.moment.seed).with_bytes(&bytes[GROUPS_HEAD_BYTES..bytes.len().min(1024)]);
    let call = Call::new(Moment { seed, ..groups.moment }, groups.groups.len(), bytes.len());
    Ok((bytes, call))
}

fn aggregator_exports(exports: &Exports) -> &AggregatorExports {
    exports.aggregator.as_ref().expect("every instance has the same exports")
}

fn json_exports(exports: &Exports) -> &AggregatorJsonExports {
    aggregator_exports(exports).json.as_ref().expect("every instance has the exports of its component")
}

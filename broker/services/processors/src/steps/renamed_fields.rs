//! Finds the records whose schema has another name for a field that the steps of SQL read. The column is NULL in these
//! records, so a total would stop growing without an error. Not here: how versions are compared (`schemas::versions`).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_api::{ProcessorRow, ProcessorStep};
use levada_engine::{EngineHandle, SchemaRun};
use levada_metadata::RegistryImage;
use levada_model::{RecordPart, SchemaId, Subject, TopicName, WarningCode};
use levada_sql::read_columns;
use parking_lot::Mutex;

use super::counts::within;
use super::outcome::{BatchOutcome, RecordFlaw};
use crate::schemas::versions::SchemaVersions;

/// The check for one source of a document.
pub(super) struct RenamedFields {
    reads: Vec<(ProcessorRow, Vec<ProcessorStep>)>,
    compared: Mutex<ComparedSchemas>,
}

/// The results for one state of the registry.
#[derive(Default)]
struct ComparedSchemas {
    registry: Weak<RegistryImage>,
    /// The renamed field of each schema and Protobuf message.
    renames: BTreeMap<(SchemaId, Option<String>), Option<Rename>>,
}

/// The cause and the detail of a finding.
#[derive(Clone)]
struct Rename {
    cause: String,
    detail: String,
}

impl RenamedFields {
    /// Returns `None` if no column of the source is a field of its values.
    pub(super) fn new(mut reads: Vec<(ProcessorRow, Vec<ProcessorStep>)>) -> Option<Self> {
        // A value with a schema is decoded whatever format the row has.
        reads.retain(|(row, _)| !row.format.unwrapped);
        // Each live query keeps these lists.
        reads.shrink_to_fit();
        reads.iter_mut().for_each(|(_, steps)| steps.shrink_to_fit());
        (!reads.is_empty()).then(|| Self { reads, compared: Mutex::default() })
    }

    /// Adds the findings for the inputs of a batch. It may compile schemas.
    pub(super) fn check(
        &self,
        engine: &EngineHandle,
        topic: &TopicName,
        runs: &[SchemaRun],
        judged: &mut BatchOutcome,
    ) {
        let registry = engine.image().registry.clone();
        let subject = registry.subjects.get(&Subject::of(topic, RecordPart::Value));
        if subject.is_none_or(|subject| subject.versions.len() < 2) {
            return;
        }
        for run in runs {
            let Some(Rename { cause, detail }) = self.rename_in(engine, &registry, topic, run) else { continue };
            let inputs = within(&judged.inputs, &run.offsets, |input| input.offset);
            let offsets = inputs.iter().map(|input| input.offset).collect();
            judged.faults.push(RecordFlaw { offsets, ..RecordFlaw::new(WarningCode::RenamedField, cause, detail) });
        }
    }

    fn rename_in(
        &self,
        engine: &EngineHandle,
        registry: &Arc<RegistryImage>,
        topic: &TopicName,
        run: &SchemaRun,
    ) -> Option<Rename> {
        let key = (run.id, run.message.clone());
        let compared = self.compared.lock();
        if compared.registry.as_ptr() == Arc::as_ptr(registry)
            && let Some(known) = compared.renames.get(&key)
        {
            return known.clone();
        }
        drop(compared);
        let rename = self.compare(engine, registry, topic, run);
        let mut compared = self.compared.lock();
        if compared.registry.as_ptr() != Arc::as_ptr(registry) {
            *compared = ComparedSchemas { registry: Arc::downgrade(registry), renames: BTreeMap::new() };
        }
        compared.renames.insert(key, rename.clone());
        rename
    }

    fn compare(
        &self,
        engine: &EngineHandle,
        registry: &RegistryImage,
        topic: &TopicName,
        run: &SchemaRun,
    ) -> Option<Rename> {
        let columns: Vec<_> =
            self.reads.iter().flat_map(|(row, steps)| read_columns(row, steps).unwrap_or_default()).collect();
        let versions = SchemaVersions::compare(engine, registry, topic, run.message.as_deref(), &columns);
        let version = versions.all.iter().find(|version| version.id == run.id)?;
        let mut missing =
            version.mismatches.iter().filter(|mismatch| mismatch.types.is_none()).map(|mismatch| &mismatch.path);
        let (path, other) = missing.find_map(|path| Some((path, versions.other_name(version, path)?)))?;
        Some(Rename {
            cause: format!(
                "with a schema that has no field {path}, so that column is NULL: if the field was renamed, declare both \
                 names, and use COALESCE"
            ),
            detail: format!("version {} of {} has {other}", version.number, versions.subject),
        })
    }
}

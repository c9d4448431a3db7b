//! The steps of a document with the versions of their modules, outside of a task.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, ModuleUser};
use levada_extension::{CallBatch, ModuleVersion};
use levada_model::ModuleRef;
use levada_threads::run_blocking;

use crate::error::ProcessorError;
use crate::steps::outcome::BatchOutcome;
use crate::steps::pipeline::{ModuleVersions, Pipeline};
use crate::steps::slices::{BRIEF_BYTES_MAX, BRIEF_TIME_MAX, SliceSize, Slices, work_clock};

/// A pipeline that can run.
pub(crate) struct Steps {
    pipeline: Arc<Pipeline>,
    versions: Arc<ModuleVersions>,
    size: SliceSize,
    /// Whether the last slice was short enough for the calling thread.
    was_brief: bool,
    /// Whose quota its modules wait for. None without modules, and in a dry run, which would keep its place meanwhile.
    quota_user: Option<Box<ModuleUser>>,
}

impl Steps {
    /// The modules of a dry run get their own instances.
    pub(crate) async fn new(
        engine: &EngineHandle,
        user: &ModuleUser,
        pipeline: Arc<Pipeline>,
        is_dry_run: bool,
    ) -> Result<Self, ProcessorError> {
        let mut versions = pipeline.versions(engine, user).await.map_err(ProcessorError::busy)?;
        if is_dry_run {
            let engine = engine.clone();
            versions = run_blocking(move || versions.for_dry_run(&engine)).await.map_err(ProcessorError::busy)?;
        }
        // The host ends the slices of modules.
        let has_modules = pipeline.digests(&versions).next().is_some();
        let size = if has_modules { SliceSize::MAX } else { SliceSize::FIRST };
        let quota_user = (has_modules && !is_dry_run).then(|| Box::new(user.clone()));
        Ok(Self { pipeline, versions, size, was_brief: true, quota_user })
    }

    pub(super) fn modules(&self) -> impl Iterator<Item = (&ModuleRef, &Arc<dyn ModuleVersion>)> {
        self.pipeline.loaded(&self.versions)
    }

    pub(super) fn slice_records(&self) -> usize {
        self.size.0
    }

    /// Takes the first records of the batches, perhaps none, and runs the steps. After an error, the batches are
    /// unchanged.
    pub(crate) async fn run_next(
        &mut self,
        slices: &Slices,
        batches: &mut VecDeque<CallBatch>,
    ) -> Result<BatchOutcome, ProcessorError> {
        if self.modules().next().is_none()
            && let Some(first) = batches.front()
            && let Ok((front, back)) = first.split_at(self.size.0)
        {
            let pipeline = self.pipeline.clone();
            let records = front.record_count();
            let versions = pipeline.with_schemas(&self.versions, &front).await.map_err(ProcessorError::busy)?;
            let bytes: usize = first.sections.iter().map(|section| section.records.len()).sum();
            let is_brief = self.was_brief && bytes <= BRIEF_BYTES_MAX;
            let (judged, time) = if is_brief {
                slices.run_brief(move || timed(|| pipeline.judge(&versions, front))).await
            } else {
                slices.run(move || timed(|| pipeline.judge(&versions, front))).await
            };
            self.was_brief = time < BRIEF_TIME_MAX;
            self.size.note(records, time);
            match judged {
                Ok(judged) => {
                    batches[0] = back;
                    batches.pop_front_if(|rest| rest.sections.is_empty());
                    return Ok(judged);
                }
                // The records may take too long together, or their outputs may be too large.
                Err(_) if records > 1 => {
                    self.size = SliceSize(self.size.0.min(records / 2));
                    return Ok(BatchOutcome::default());
                }
                Err(_) => (),
            }
        }
        if let Some(quota_user) = &self.quota_user {
            quota_user.wait_for_quota().await;
        }
        // This also finds the record that makes a batch fail.
        let mut rest = batches.clone();
        let judged = self.pipeline.run_next(&self.versions, &mut rest, 1).await.map_err(ProcessorError::busy)?;
        *batches = rest;
        Ok(judged.unwrap_or_default())
    }
}

/// The result of some work, and how long the work took by the [`work_clock`].
fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let began = work_clock();
    let result = work();
    (result, work_clock() - began)
}

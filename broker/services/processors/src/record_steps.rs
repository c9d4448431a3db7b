//! The steps of a processor without the processor, for a service that has its own source and sink, such as a webhook.

use std::sync::Arc;

use levada_engine::{EngineHandle, ModuleUser};
use levada_extension::{CallBatch, CallSection, ModuleDigest};
use levada_log::RecordRef;
use levada_metadata::{Guarantee, OnError, ProcessorSpec, ProcessorStep, SourceSpec, SqlSpec, StartPosition, Then};
use levada_model::limits::{MODULE_OUTPUT_BYTES_MAX, PROCESSOR_ATTEMPTS_DEFAULT, PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT};
use levada_model::{ModuleRef, PartitionIndex, Principal, TopicName};
use levada_threads::{CpuWork, boxed, run_for};

use crate::changes::check::check_steps;
use crate::error::ProcessorError;
use crate::steps::pipeline::Pipeline;

/// Steps for single records of one topic. They get keys and values with a schema as JSON.
pub struct RecordSteps {
    engine: EngineHandle,
    user: ModuleUser,
    topic: TopicName,
    pipeline: Arc<Pipeline>,
    has_modules: bool,
}

/// Why the steps have no outputs for a record.
#[derive(Debug)]
pub enum StepsFailure {
    /// A step or a schema rejects the record.
    Rejected(String),
    /// The record is not the cause. A retry may succeed.
    Busy(String),
}

impl RecordSteps {
    /// Checks steps, of which `text` is stored, and returns the versions of their modules. It checks no permission.
    ///
    /// # Errors
    /// As for a processor's document.
    #[boxed]
    pub async fn check(
        engine: &EngineHandle,
        who: &Principal,
        topic: &TopicName,
        steps: &[ProcessorStep],
        text: &str,
    ) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
        check_steps(engine, who, &ProcessorSpec { document: text.to_owned(), ..spec_of(topic, steps.to_vec()) }).await
    }

    /// Prepares steps that were checked.
    ///
    /// # Errors
    /// When a newer version of the broker has stored them.
    #[boxed]
    pub async fn new(
        engine: EngineHandle,
        user: ModuleUser,
        topic: TopicName,
        steps: Vec<ProcessorStep>,
    ) -> Result<Self, String> {
        let spec = spec_of(&topic, steps);
        let has_modules = spec.modules().next().is_some();
        let pipeline =
            run_for(user.who(), CpuWork::Parse, usize::MAX, move || Pipeline::new(&spec, &spec.sources[0].topic)).await;
        let pipeline = Arc::new(pipeline.map_err(|error| format!("{}: {error}", error.pointer))?);
        Ok(Self { engine, user, topic, pipeline, has_modules })
    }

    /// The outputs for a record, with its offset; none if a step drops it. The same `seed` gives modules the same
    /// random numbers.
    ///
    /// # Errors
    /// When the record is rejected, or a module cannot be called now.
    #[boxed]
    pub async fn run(
        &self,
        partition: PartitionIndex,
        input: &RecordRef,
        seed: &[u8],
    ) -> Result<Vec<RecordRef>, StepsFailure> {
        if self.has_modules {
            self.user.wait_for_quota().await;
        }
        let versions = self.pipeline.versions(&self.engine, &self.user).await.map_err(StepsFailure::Busy)?;
        let records = [(input.offset, input.timestamp, input.record.clone())];
        let sections = vec![CallSection::at_offsets(self.topic.clone(), partition, &records)];
        let batch = CallBatch { moment: self.engine.moment(Some(seed)), sections };
        let run = self.pipeline.run_all(&versions, batch, PROCESSOR_ATTEMPTS_DEFAULT, MODULE_OUTPUT_BYTES_MAX);
        let Some(mut outcome) = run.await.map_err(StepsFailure::Busy)? else {
            return Err(StepsFailure::Rejected(format!("its outputs have more than {MODULE_OUTPUT_BYTES_MAX} bytes")));
        };
        if let Some((_, rejection)) = outcome.rejected.pop_first() {
            let step = rejection.step.map(|index| format!("step {index}: ")).unwrap_or_default();
            return Err(StepsFailure::Rejected(step + &rejection.reason));
        }
        let outputs = outcome.outputs.into_iter();
        Ok(outputs.map(|output| RecordRef { timestamp: output.timestamp, record: output.record, ..*input }).collect())
    }
}

/// A document that has only these steps. Its sink and its rules for commits are never used.
fn spec_of(topic: &TopicName, steps: Vec<ProcessorStep>) -> ProcessorSpec {
    ProcessorSpec {
        sources: vec![SourceSpec::new(topic.clone(), StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps,
        operator: None,
        keeps_null_keys: true,
        sink: topic.clone(),
        sink_format: None,
        on_error: OnError { attempts: PROCESSOR_ATTEMPTS_DEFAULT, then: Then::Skip },
        guarantee: Guarantee::AtLeastOnce,
        commit_interval_ms: PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT,
        sql: SqlSpec::default(),
        document: String::new(),
    }
}

//! Finds out whether an aggregator module can remove rows, as an aggregate over a table must.

use std::sync::Arc;

use bytes::Bytes;
use levada_engine::EngineHandle;
use levada_extension::{
    Aggregator, CallBatch, CallSection, Group, Groups, ModuleCallError, ModuleVersion, ModuleWork, Moment,
};
use levada_metadata::ProcessorSpec;
use levada_model::{PartitionIndex, Principal, Record, TopicName};
use levada_threads::run_blocking;

use crate::error::ProcessorError;
use crate::kinds::aggregate::sql_aggregate_of;

pub(crate) const NEEDS_REMOVE: &str =
    "an aggregate over a table must take old rows out again: add the function remove to the module";

/// Whether a document subtracts rows, and this version of its module cannot do that.
pub(crate) async fn lacks_remove(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    version: &Arc<dyn ModuleVersion>,
) -> Result<bool, ProcessorError> {
    let subtracts = spec.operator.as_ref().and_then(sql_aggregate_of).is_some_and(|sql| sql.subtract);
    if !subtracts {
        return Ok(false);
    }
    let Some((_, config)) = spec.aggregator() else { return Ok(false) };
    // The module may fail on the invented row. That belongs neither in its log nor in its statistics.
    let own_engine = engine.clone();
    let version = version.clone();
    let version = run_blocking(move || own_engine.dry_run_version(&*version)).await.map_err(ProcessorError::busy)?;
    let config = config.to_owned();
    let topic = spec.sink.clone();
    let moment = engine.moment(None);
    let versions = [version.clone()];
    let user = engine.module_user(who, Arc::default());
    let removed =
        user.run(&versions, ModuleWork::Process, move || remove_null(&*version.aggregator(&config)?, topic, moment));
    match removed.await {
        Err(busy) | Ok(Err(ModuleCallError::Busy(busy))) => Err(ProcessorError::busy(busy.reason)),
        Ok(removed) => Ok(removed == Err(ModuleCallError::Unsupported)),
    }
}

/// Removes a row from a new accumulator. A call without rows shows nothing, because the SDKs look for `remove` only
/// when they have one.
fn remove_null(aggregator: &dyn Aggregator, topic: TopicName, moment: Moment) -> Result<(), ModuleCallError> {
    let record = Record { value: Some(Bytes::from_static(b"null")), ..Record::default() };
    let section = CallSection::unstored(topic, PartitionIndex(0), &[(moment.time, record)]);
    let batch = CallBatch { moment, sections: vec![section] };
    let accumulators = aggregator.fold(&Groups { moment, groups: vec![Group::default()] }, &batch, false)?;
    let group = Group { accumulators, records: vec![0], ..Group::default() };
    aggregator.subtract(&Groups { moment, groups: vec![group] }, &batch).map(drop)
}

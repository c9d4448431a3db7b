//! Converts the engine's types of processors for responses.

use levada_api::{Processor, ProcessorFailure, ProcessorQuery, ProcessorState, RecordOut, Rendering};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TimestampType, TopicName};
use levada_processors::{ProcessorInfo, ProcessorService};
use serde_json::value::RawValue;

use crate::response::raw_json;
use crate::routes::forecast::forecast_fields;

/// A description, with the forecast of its lag.
pub(super) async fn processor(service: &ProcessorService, info: ProcessorInfo) -> Processor {
    let (catch_up_ms, loss_in_ms, forecast) = forecast_fields(&service.processor_forecast(&info).await);
    let (state, failure) = match info.state {
        levada_processors::ProcessorState::Running => (ProcessorState::Running, None),
        levada_processors::ProcessorState::Paused => (ProcessorState::Paused, None),
        levada_processors::ProcessorState::Failed { reason, at } => {
            let failure = ProcessorFailure {
                reason,
                topic: at.as_ref().map(|at| at.topic.to_string()),
                partition: at.as_ref().map(|at| at.partition.0),
                offset: at.as_ref().map(|at| at.offset.0),
                record: at.as_ref().and_then(|at| {
                    let (timestamp, record) = at.record.as_ref()?;
                    Some(record_out(None, at.partition, at.offset, *timestamp, record))
                }),
            };
            (ProcessorState::Failed, Some(failure))
        }
    };
    let warning = info.warning.as_deref().unwrap_or_default();
    let omissions = info
        .omissions
        .into_iter()
        .filter(|omission| !omission.is_named_in(warning))
        .map(|omission| omission.text)
        .collect();
    let restore_warning = service.restore_warning(&info.name).filter(|text| warning.contains(text));
    Processor {
        name: info.name.into(),
        owner: info.owner.as_str().to_owned(),
        version: info.version,
        document: raw_json(info.document.into_bytes()),
        query: info.query.map(|query| ProcessorQuery {
            statement: query.statement,
            stages: query.stages.into_iter().map(String::from).collect(),
            reads: query.reads.into_iter().map(String::from).collect(),
            writes: query.writes.into(),
            materialized: info.is_view,
        }),
        state,
        failure,
        warning: info.warning,
        restore_warning,
        rebuild: info.rebuild,
        omissions,
        tasks: info.tasks,
        catch_up_ms,
        loss_in_ms,
        forecast,
    }
}

/// A record in the form of a read.
pub(super) fn record_out(
    topic: Option<&TopicName>,
    partition: PartitionIndex,
    offset: Offset,
    timestamp: Timestamp,
    record: &Record,
) -> Box<RawValue> {
    let timestamp_type = TimestampType::CreateTime;
    let mut json = Vec::new();
    let out = RecordOut { topic, partition, offset, timestamp, timestamp_type, record };
    out.write_json(Rendering::default(), &mut json);
    raw_json(json)
}

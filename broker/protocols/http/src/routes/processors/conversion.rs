//! Converts the engine's types of processors for responses.

use levada_api::{
    DecodedPart, Processor, ProcessorFailure, ProcessorQuery, ProcessorState, RecordOut, Rendering, WarningDetail,
};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TimestampType, TopicName, Warning, WarningCode};
use levada_processors::{ProcessorInfo, ProcessorService};
use serde_json::value::RawValue;

use crate::response::raw_json;
use crate::routes::forecast::forecast_fields;

/// A description, with the forecast of its lag.
pub(super) async fn processor(service: &ProcessorService, info: ProcessorInfo) -> Processor {
    let (catch_up_ms, loss_in_ms, forecast) = forecast_fields(&service.processor_forecast(&info).await);
    let warning = info.warning();
    let omissions = info.further_warnings(&info.warnings).map(Warning::to_string).collect();
    let restore_warning = info.warnings.iter().find(|own| own.code == WarningCode::Restored).map(Warning::to_string);
    let warning_details = warning_details(&info);
    let (state, failure) = match info.state {
        levada_processors::ProcessorState::Running => (ProcessorState::Running, None),
        levada_processors::ProcessorState::Paused => (ProcessorState::Paused, None),
        levada_processors::ProcessorState::Failed { reason, at } => {
            let failure = ProcessorFailure {
                reason,
                waits_for: info.waits_for,
                topic: at.as_ref().map(|at| at.topic.to_string()),
                partition: at.as_ref().map(|at| at.partition.0),
                offset: at.as_ref().map(|at| at.offset.0),
                record: at.as_ref().and_then(|at| {
                    let (timestamp, record) = at.record.as_ref()?;
                    Some(record_out(None, at.partition, at.offset, *timestamp, record, [DecodedPart::Plain; 2]))
                }),
            };
            (ProcessorState::Failed, Some(failure))
        }
    };
    let image = service.engine().image();
    let paused_by_restore = image.processors.get(&info.name).is_some_and(|processor| processor.paused_by_restore);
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
        warning,
        restore_warning,
        paused_by_restore,
        rebuild: info.rebuild,
        last_rebuild: info.last_rebuild,
        omissions,
        warning_details,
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
    decoded: [DecodedPart<'_>; 2],
) -> Box<RawValue> {
    let timestamp_type = TimestampType::CreateTime;
    let mut json = Vec::new();
    let out = RecordOut { topic, partition, offset, timestamp, timestamp_type, record };
    out.write_decoded(Rendering::default(), decoded, &mut json);
    raw_json(json)
}

/// `ACCEPT WARNINGS` of its result also ends the processor's own warnings about records.
fn warning_details(info: &ProcessorInfo) -> Vec<WarningDetail> {
    let own = info.warnings.iter().map(|own| WarningDetail { acceptable: own.code.can_be_accepted(), ..own.into() });
    own.chain(info.further_warnings(&info.warnings).map(WarningDetail::from)).collect()
}

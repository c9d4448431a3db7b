//! Ends the warning about late records when retention has removed their windows from the result.

use levada_engine::EngineHandle;
use levada_model::Timestamp;

use crate::definition::Definition;
use crate::range_reads::{first_time, fresh_topic};
use crate::steps::findings::Findings;

/// `all` are the processors that lead to a result, and `writer` is one of them.
pub(super) async fn drop_expired_windows(
    engine: &EngineHandle,
    writer: &Definition,
    all: &[Definition],
    findings: &mut Findings,
) {
    let Some(closed_at) = findings.last_late_window() else { return };
    let sink = &writer.image.spec.sink;
    let mut readers = all.iter().map(|reader| &reader.image.spec).filter(|reader| reader.source(sink).is_some());
    // Any other reader keeps what it has computed from these windows.
    if readers.all(|reader| reader.view().is_some()) && has_expired(engine, writer, closed_at).await {
        findings.drop_late_windows();
    }
}

/// Whether the sink has lost all rows that it got before a stream time. No row has a later time than the stream time at
/// which it was written.
async fn has_expired(engine: &EngineHandle, writer: &Definition, stream_time: Timestamp) -> bool {
    let sink = &writer.image.spec.sink;
    let Some(state) = engine.topic(sink).map(|topic| topic.state_full()) else { return false };
    let is_due = state.config.retention_ms.is_some_and(|ms| stream_time.0.saturating_add(ms) < engine.now().0);
    if !is_due || !state.config.cleanup.delete {
        return false;
    }
    let Ok(Some(topic)) = fresh_topic(engine, sink).await else { return false };
    for partition in topic.state_full().partitions() {
        match first_time(engine, &writer.image.owner, &topic, partition).await {
            Ok(first) if first.is_none_or(|first| first > stream_time) => {}
            Ok(_) | Err(_) => return false,
        }
    }
    true
}

//! What the readers of a materialized view learn if its version is not the present one.

use levada_engine::EngineHandle;
use levada_model::span_text;

use crate::definition::Definition;
use crate::document::permissions::why_denied;
use crate::state::version_note::VersionNote;

/// The age of a stale version and the reason, as the words after the name of the view. `no_details` replaces each text
/// that may quote records, for a reader who may not read the sources.
pub(super) fn describe_staleness(
    engine: &EngineHandle,
    view: &Definition,
    note: &VersionNote,
    no_details: Option<&str>,
) -> Option<String> {
    let reason = why_stale(engine, view, note, no_details)?;
    let Some(as_of) = note.as_of else { return Some(format!("has no version yet: {reason}")) };
    let age_ms = u64::try_from(engine.now().0 - as_of.0).unwrap_or(0);
    Some(format!("is as of {}, {} ago: {reason}", as_of.to_iso(), span_text(age_ms)))
}

/// The wait for writers reports a paused view that has records to process.
fn why_stale(engine: &EngineHandle, view: &Definition, note: &VersionNote, no_details: Option<&str>) -> Option<String> {
    if let Some(failure) = &note.failure {
        let which = if note.as_of.is_some() { "next" } else { "first" };
        return Some(format!("its {which} version has failed: {}", no_details.unwrap_or(failure)));
    }
    if let Some(denial) = why_denied(engine, &view.image) {
        return Some(format!("it has stopped: {}", no_details.unwrap_or(&denial)));
    }
    let may_differ = note.reads_clock || note.document != view.image.version;
    (view.image.paused && may_differ).then(|| "it is paused".to_owned())
}

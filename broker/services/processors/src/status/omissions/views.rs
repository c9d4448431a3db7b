//! What the readers of a materialized view learn of its version: its warnings, and its age if it is not the present
//! one.

use levada_engine::EngineHandle;
use levada_model::span_text;

use crate::definition::Definition;
use crate::document::permissions::why_denied;
use crate::state::version_note::VersionNote;

/// One sentence about a version.
pub(super) struct VersionDoubt {
    /// The words after the name of the view.
    pub(super) effect: String,
    pub(super) cause: String,
    /// It stays the same while the age or a count grows.
    pub(super) key: String,
}

/// `no_details` takes the place of each text that may quote records, for a reader who may not read the sources.
pub(super) fn version_doubts(
    engine: &EngineHandle,
    view: &Definition,
    note: &VersionNote,
    no_details: Option<&str>,
) -> Vec<VersionDoubt> {
    let mut doubts = Vec::new();
    if let Some(cause) = why_old(engine, view, note, no_details) {
        let effect = match note.as_of {
            Some(as_of) => {
                let age_ms = u64::try_from(engine.now().0 - as_of.0).unwrap_or(0);
                format!("is as of {}, {} ago", as_of.to_iso(), span_text(age_ms))
            }
            None => "has no version yet".to_owned(),
        };
        doubts.push(VersionDoubt { effect, key: without_digits(&cause), cause });
    }
    for warning in &note.warnings {
        let cause = no_details.unwrap_or(warning).to_owned();
        if doubts.iter().all(|doubt| doubt.cause != cause) {
            doubts.push(VersionDoubt { effect: "may be wrong".to_owned(), key: without_digits(&cause), cause });
        }
    }
    doubts
}

/// The wait for writers reports a paused view that has records to process.
fn why_old(engine: &EngineHandle, view: &Definition, note: &VersionNote, no_details: Option<&str>) -> Option<String> {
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

fn without_digits(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_digit(), "")
}

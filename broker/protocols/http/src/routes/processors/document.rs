//! Reads the definition of a processor from a request. Not here: its conversion and its checks (`levada_processors`).

use axum::extract::{FromRequest, Request};
use levada_api::media::JSON;
use levada_api::{ErrorCode, Problem, ProcessorDocument, RulesByTopic};
use levada_model::Timestamp;
use levada_processors::{ProcessorSpec, to_spec};
use serde_json::value::RawValue;

use crate::problems;
use crate::request::{content_type, read_json, unsupported_media_type};
use crate::response::ProblemResponse;
use crate::state::AppState;

/// A body that is the definition of a processor, with the options of a dry run.
pub(super) struct Document {
    pub(super) spec: ProcessorSpec,
    pub(super) from: Option<String>,
    pub(super) max_records: Option<u64>,
    pub(super) compare_with: Option<Box<RawValue>>,
    pub(super) until: Option<Timestamp>,
    pub(super) rules: Option<RulesByTopic>,
    pub(super) script: Option<String>,
}

impl Document {
    /// The definition, which must have no options of a dry run.
    pub(super) fn without_options(self) -> Result<ProcessorSpec, Problem> {
        let options = [
            ("/from", self.from.is_some()),
            ("/max_records", self.max_records.is_some()),
            ("/compare_with", self.compare_with.is_some()),
            ("/until", self.until.is_some()),
            ("/rules", self.rules.is_some()),
            ("/script", self.script.is_some()),
        ];
        match options.into_iter().find(|(_, is_present)| *is_present) {
            Some((pointer, _)) => {
                let instead = match pointer {
                    "/rules" => "a module has a rules_topic",
                    "/script" => "upload a script as a module",
                    _ => "a source has a start",
                };
                Err(problems::invalid_field(pointer, format!("only a dry run has this field; {instead}")))
            }
            None => Ok(self.spec),
        }
    }
}

impl FromRequest<AppState> for Document {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        if content_type(request.headers()).as_deref() != Some(JSON) {
            return Err(unsupported_media_type(request.headers(), &[JSON]).into());
        }
        let (document, _held) = read_json(request, state, |body| read(body)).await?;
        Ok(document)
    }
}

/// Removes the options of a dry run from the expected fields in the error for an unknown field.
pub(super) fn without_option_names(mut problem: Problem) -> Problem {
    for detail in problem.errors.iter_mut().map(|error| &mut error.detail).chain([&mut problem.detail]) {
        *detail = detail.replace(", `from`, `max_records`, `compare_with`, `until`, `rules`, `script`", "");
    }
    problem
}

/// Reads a definition.
///
/// # Errors
/// 400 if it is not JSON, 422 with all errors if it is invalid.
pub(super) fn read(body: &[u8]) -> Result<Document, Problem> {
    let read = ProcessorDocument::from_body(body)?;
    let document = serde_json::from_slice::<&RawValue>(body);
    let document = document.map_err(|error| Problem::new(ErrorCode::InvalidJson, error.to_string()))?;
    let spec = to_spec(&read, document.get().to_owned()).map_err(problems::processors::document)?;
    let ProcessorDocument { from, max_records, compare_with, until, rules, script, .. } = read;
    Ok(Document { spec, from, max_records, compare_with, until: until.map(Timestamp), rules, script })
}

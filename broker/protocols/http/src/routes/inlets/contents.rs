//! What a verified request contains: a challenge, the outputs of the decoder, or values as `/values` reads them. A
//! request that cannot be read is one unreadable value.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use levada_api::{ErrorCode, InletDelivery, Problem, echo};
use levada_engine::Idempotence;
use levada_inlets::{Decoded, InletRequest, InletResponse, InletSettings, OpenInlet, RequestField};
use levada_model::{Header, HeldBytes, Record, Unmarked};
use levada_threads::{CpuWork, run_for};

use crate::problems::inlets::not_decoded;
use crate::request::{BodyBytes, Params, memory_full};
use crate::routes::produce::options::{IDEMPOTENCY_KEY, Trace};
use crate::routes::produce::{OnError, Target, Values, ValuesReader};
use crate::state::AppState;

/// The headers of a record with its id and its type.
pub(super) const EVENT_ID: &str = "event_id";
const EVENT_TYPE: &str = "event_type";

/// A header in the head of a dead letter that lacks the body of its request.
pub(super) const BODY_OMITTED: HeaderName = HeaderName::from_static("levada-body-omitted");

/// The contents of a request.
pub(super) struct Contents {
    /// The id of the whole request. If the inlet's settings find none, it comes from the `Idempotency-Key`.
    pub(super) id: Option<String>,
    /// The records to store, and the values that will be dead letters.
    pub(super) values: Values,
    /// Whether an invalid value fails the request instead.
    pub(super) is_strict: bool,
    /// The request without its credentials, for a dead letter that has all of it.
    pub(super) whole: InletRequest,
    /// The response, if it depends on the request.
    pub(super) response: Option<InletResponse>,
}

/// A request without its credentials, and what the inlet's settings find in it before its values are read.
struct Envelope {
    request: InletRequest,
    id: Option<String>,
    event_type: Option<String>,
    challenge: Option<String>,
    options: Vec<(String, String)>,
}

/// The values of a request, and the response if it depends on the request.
type ValuesAndResponse = (Values, Option<InletResponse>);

impl Contents {
    /// `held` is the memory of the body, which is decompressed unless there is a `fault`. The delivery gets its id and
    /// its type also if this fails.
    pub(super) async fn read(
        state: &AppState,
        target: &Target,
        inlet: &Arc<OpenInlet>,
        (request, held): (InletRequest, HeldBytes),
        fault: Option<Problem>,
        delivery: &mut InletDelivery,
    ) -> Result<Self, Problem> {
        let shared = inlet.clone();
        let mut envelope =
            run_for(&target.who, CpuWork::Parse, request.body.len(), move || Envelope::open(&shared.settings, request))
                .await;
        if let Some(text) = envelope.challenge.take() {
            delivery.event_type = Some("challenge".to_owned());
            return Ok(envelope.into_contents((Values::new(&held), Some(InletResponse::text(text))), OnError::Fail));
        }
        delivery.id = envelope.id.as_deref().map(shortened);
        delivery.event_type = envelope.event_type.as_deref().map(shortened);
        let (reader, on_error) = envelope.reader(state)?;
        let decoded = match fault {
            Some(fault) => Err(fault),
            None => envelope.decode(target, inlet, &reader, &held).await,
        };
        let found = match decoded {
            Ok(Some(found)) => found,
            // These failures are the broker's, not the sender's.
            Err(problem) if problem.retryable || problem.code == ErrorCode::ModulesOff => return Err(problem),
            // A decoder may find data in the path.
            _ if envelope.request.is_address_test() && (decoded.is_ok() || envelope.request.path.is_empty()) => {
                delivery.event_type = Some("test".to_owned());
                (Values::new(&held), None)
            }
            Ok(None) => match reader.check_type() {
                // The inlet has removed its secret only from JSON.
                Err(problem) if inlet.settings.has_secret_in_body() && !begins_like_json(&envelope.request.body) => {
                    let problem = omit_body(&mut envelope.request, problem);
                    (envelope.as_letter((reader, on_error), problem, held)?, None)
                }
                _ => (envelope.read_values(state, target, (reader, on_error), held).await?, None),
            },
            Err(problem) => (envelope.as_letter((reader, on_error), problem, held)?, None),
        };
        let mut contents = envelope.into_contents(found, on_error);
        let notes = &contents.values.notes;
        delivery.reason = (!notes.is_empty()).then(|| notes.join("; "));
        if places_in_values(&inlet.settings).next().is_some() {
            contents.add_own_labels(target, inlet).await;
            if let Some(first) = contents.values.request.records.first() {
                delivery.id = label(&first.record, EVENT_ID).as_deref().map(shortened);
                delivery.event_type = label(&first.record, EVENT_TYPE).as_deref().map(shortened);
            }
        }
        Ok(contents)
    }

    /// Gives each record of the present portion the id and the type that its value has.
    pub(super) async fn add_own_labels(&mut self, target: &Target, inlet: &Arc<OpenInlet>) {
        let mut records = take(&mut self.values.request.records);
        let inlet = inlet.clone();
        let labeled = run_for(&target.who, CpuWork::Parse, self.values.held.bytes(), move || {
            for (name, location) in places_in_values(&inlet.settings) {
                for sent in &mut records {
                    let text = sent.record.value.as_deref().and_then(|value| location.in_value(value));
                    set_label(&mut sent.record.headers, name, text.as_deref());
                }
            }
            records
        });
        self.values.request.records = labeled.await;
    }
}

impl Envelope {
    fn open(settings: &InletSettings, mut request: InletRequest) -> Self {
        settings.remove_credentials(&mut request);
        Self {
            id: settings.id.in_request(&request).map(String::from),
            event_type: settings
                .event_type
                .as_ref()
                .and_then(|location| location.in_request(&request))
                .map(String::from),
            challenge: settings.answer_challenge(&request),
            options: settings.options_for(&request),
            request,
        }
    }

    fn into_contents(self, (values, response): ValuesAndResponse, on_error: OnError) -> Contents {
        // That header is not signed. The prefix keeps it from taking the id of another delivery.
        let id = self.id.or_else(|| {
            let key = RequestField::Header(IDEMPOTENCY_KEY).in_request(&self.request)?;
            Some(format!("{IDEMPOTENCY_KEY}: {key}"))
        });
        Contents { id, values, is_strict: on_error == OnError::Fail, whole: self.request, response }
    }

    /// Runs the decoder. Returns `None` if the inlet has none, or the decoder passes the request through.
    async fn decode(
        &self,
        target: &Target,
        inlet: &OpenInlet,
        reader: &ValuesReader,
        held: &HeldBytes,
    ) -> Result<Option<ValuesAndResponse>, Problem> {
        let Some(decoder) = &inlet.decoder else { return Ok(None) };
        let mut common = reader.common.clone();
        Trace::of(&self.request.headers).add_to(&mut common.record);
        let decoded = decoder.decode(&target.who, &self.request, self.id.as_deref(), &common).await;
        let Some(Decoded { records, response }) = decoded.map_err(|error| not_decoded(&error))? else {
            return Ok(None);
        };
        let mut values = Values::new(held);
        if !values.held.set(records.iter().map(|sent| sent.record.size_bytes()).sum()) {
            return Err(memory_full());
        }
        values.request.records = records;
        values.request.encoding = reader.encoding.clone().shared();
        Ok(Some((values, response)))
    }

    async fn read_values(
        &self,
        state: &AppState,
        target: &Target,
        (reader, on_error): (ValuesReader, OnError),
        held: HeldBytes,
    ) -> Result<Values, Problem> {
        let InletRequest { method, query, body, .. } = &self.request;
        match *method {
            // Some senders have their data in the query.
            Method::POST | Method::PUT | Method::PATCH
                if body.trim_ascii().is_empty() && !query.is_empty() && !reader.takes_whole_body() =>
            {
                let detail = "the body has no values, and an inlet reads the query only with a decoder";
                self.as_letter((reader, on_error), Problem::new(ErrorCode::InvalidRecord, detail), held)
            }
            Method::POST | Method::PUT | Method::PATCH => {
                reader.read(target, BodyBytes(body.clone(), held), state.parsing(), on_error, Idempotence::No).await
            }
            Method::GET => {
                let detail = "an inlet reads the query of a GET only with a decoder; send values with POST";
                self.as_letter((reader, on_error), Problem::new(ErrorCode::MethodNotAllowed, detail), held)
            }
            _ => {
                let detail =
                    format!("an inlet accepts {method} only with a challenge or a decoder; send values with POST");
                Err(Problem::new(ErrorCode::MethodNotAllowed, detail))
            }
        }
    }

    /// The whole request as one unreadable value, unless such a value fails the request.
    fn as_letter(
        &self,
        (reader, on_error): (ValuesReader, OnError),
        problem: Problem,
        held: HeldBytes,
    ) -> Result<Values, Problem> {
        if on_error == OnError::Fail {
            return Err(problem);
        }
        let mut letter = Record { value: Some(self.request.body.clone()), ..reader.common.record };
        Trace::of(&self.request.headers).add_to(&mut letter);
        Ok(Values::of_whole_body(letter, problem, held))
    }

    fn reader(&self, state: &AppState) -> Result<(ValuesReader, OnError), Problem> {
        let (mut reader, on_error) = read_options(self.options.clone(), &self.request.headers, state)?;
        set_label(&mut reader.common.record.headers, EVENT_ID, self.id.as_deref());
        set_label(&mut reader.common.record.headers, EVENT_TYPE, self.event_type.as_deref());
        Ok((reader, on_error))
    }
}

/// Checks the `options` of a definition.
pub(super) fn check_options(options: &BTreeMap<String, String>, state: &AppState) -> Result<(), Problem> {
    let (reader, _) = read_options(options.clone().into_iter().collect(), &HeaderMap::new(), state)?;
    reader.check_type()
}

/// Removes a body that cannot be read and may have the secret. Returns the problem for the dead letter.
pub(super) fn omit_body(request: &mut InletRequest, cause: Problem) -> Problem {
    request.body = Bytes::new();
    request.headers.insert(BODY_OMITTED, HeaderValue::from_static("true"));
    cause.hint("the inlet cannot remove its secret from this body, and so does not keep the body")
}

/// The id or the type of a record.
pub(super) fn label<'r>(record: &'r Record, name: &str) -> Option<Cow<'r, str>> {
    record.headers.iter().rfind(|header| header.name == name)?.value.as_deref().map(String::from_utf8_lossy)
}

/// A header that came as `Record-Header-NAME` is not signed, so it never stays.
fn set_label(headers: &mut Vec<Header>, name: &str, text: Option<&str>) {
    headers.retain(|header| header.name != name);
    if let Some(text) = text {
        headers.push(Header { name: name.to_owned(), value: Some(Bytes::copy_from_slice(text.as_bytes())) });
    }
}

fn places_in_values(settings: &InletSettings) -> impl Iterator<Item = (&'static str, &RequestField)> {
    let event_type = settings.event_type.iter().map(|location| (EVENT_TYPE, location));
    [(EVENT_ID, &settings.id)]
        .into_iter()
        .chain(event_type)
        .filter(|(_, location)| matches!(location, RequestField::Value(_)))
}

fn read_options(
    options: Vec<(String, String)>,
    headers: &HeaderMap,
    state: &AppState,
) -> Result<(ValuesReader, OnError), Problem> {
    let mut params = Params::from_pairs(options);
    let reader = ValuesReader::new(&mut params, headers, state.limits().bytes_max)?.for_inlet();
    let on_error = params.value("on_error", |text| match OnError::parse(text) {
        Ok(OnError::Skip) | Err(_) => Err("dead-letter or fail"),
        Ok(on_error) => Ok(on_error),
    })?;
    params.finish()?;
    Ok((reader, on_error.unwrap_or(OnError::DeadLetter)))
}

fn begins_like_json(body: &[u8]) -> bool {
    matches!(body.unmarked().trim_ascii_start(), [b'{' | b'[', ..])
}

fn shortened(text: &str) -> String {
    echo(text).into_owned()
}

//! What a verified request contains: a challenge, the outputs of the decoder, or values as `/values` reads them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, header};
use levada_api::{ErrorCode, InletDelivery, Problem, echo};
use levada_engine::{Idempotence, ProduceRequest};
use levada_inlets::{DecodeError, Decoded, InletRequest, InletResponse, OpenInlet, Place, Rules};
use levada_model::{Header, HeldBytes, Record};
use levada_threads::{CpuWork, run_for};

use crate::parse_memory::ParseShare;
use crate::problems::inlets::not_decoded;
use crate::request::{BodyBytes, Params, memory_full};
use crate::routes::produce::options::Trace;
use crate::routes::produce::{OnError, Target, ValuesReader};
use crate::state::AppState;

/// The headers of a record with its id and its type.
pub(super) const EVENT_ID: &str = "event_id";
const EVENT_TYPE: &str = "event_type";

/// The contents of a request.
#[derive(Default)]
pub(super) struct Contents {
    /// The id of the whole request.
    pub(super) id: Option<String>,
    /// The records to store, if any.
    pub(super) request: ProduceRequest,
    /// The values that will be dead letters.
    pub(super) invalid: Vec<(Record, Problem)>,
    /// Whether an invalid value fails the request instead.
    pub(super) is_strict: bool,
    /// The request without its credentials, for a dead letter that has all of it.
    pub(super) whole: Option<InletRequest>,
    /// Whether the inlet has read no value of the request, so that only the whole request can be sent again.
    pub(super) is_unread: bool,
    /// The response, if it depends on the request.
    pub(super) response: Option<InletResponse>,
    /// What the reader has guessed or doubts, such as a number that stays text.
    notes: Vec<String>,
    /// The memory of the records.
    held: Option<HeldBytes>,
    _share: ParseShare,
}

/// A request without its credentials, and what the rules find in it before its values are read.
struct Envelope {
    request: InletRequest,
    id: Option<String>,
    event_type: Option<String>,
    challenge: Option<String>,
    options: Vec<(String, String)>,
}

impl Contents {
    /// `held` is the memory of the decompressed body. The delivery gets its id and its type also if this fails.
    pub(super) async fn read(
        state: &AppState,
        target: &Target,
        inlet: &Arc<OpenInlet>,
        request: InletRequest,
        held: HeldBytes,
        delivery: &mut InletDelivery,
    ) -> Result<Self, Problem> {
        let shared = inlet.clone();
        let envelope =
            run_for(&target.who, CpuWork::Parse, request.body.len(), move || Envelope::open(&shared.rules, request))
                .await;
        if let Some(text) = envelope.challenge {
            delivery.event_type = Some("challenge".to_owned());
            return Ok(Self { response: Some(InletResponse::text(text)), ..Self::default() });
        }
        delivery.id = envelope.id.as_deref().map(shortened);
        delivery.event_type = envelope.event_type.as_deref().map(shortened);
        let mut contents = match envelope.decode(state, target, inlet, &held).await? {
            Some(decoded) => decoded,
            None => envelope.read_values(state, target, held).await?,
        };
        contents.id = envelope.id;
        contents.whole = Some(envelope.request);
        contents.is_unread = contents.request.records.is_empty();
        delivery.reason = (!contents.notes.is_empty()).then(|| contents.notes.join("; "));
        if places_in_values(&inlet.rules).next().is_some() {
            let shared = inlet.clone();
            let bytes = contents.held.as_ref().map_or(0, HeldBytes::bytes);
            contents =
                run_for(&target.who, CpuWork::Parse, bytes, move || contents.with_own_labels(&shared.rules)).await;
            if let Some(first) = contents.request.records.first() {
                delivery.id = label(&first.record, EVENT_ID).as_deref().map(shortened);
                delivery.event_type = label(&first.record, EVENT_TYPE).as_deref().map(shortened);
            }
        }
        Ok(contents)
    }

    /// Gives each record the id and the type that its value has.
    fn with_own_labels(mut self, rules: &Rules) -> Self {
        for (name, place) in places_in_values(rules) {
            for sent in &mut self.request.records {
                let text = sent.record.value.as_deref().and_then(|value| place.in_value(value));
                set_label(&mut sent.record.headers, name, text.as_deref());
            }
        }
        self
    }
}

impl Envelope {
    fn open(rules: &Rules, mut request: InletRequest) -> Self {
        rules.remove_credentials(&mut request);
        Self {
            id: rules.id.in_request(&request).map(String::from),
            event_type: rules.event_type.as_ref().and_then(|place| place.in_request(&request)).map(String::from),
            challenge: rules.answer_challenge(&request),
            options: rules.options_for(&request),
            request,
        }
    }

    /// None if the inlet has no decoder, or the decoder lets the request pass.
    async fn decode(
        &self,
        state: &AppState,
        target: &Target,
        inlet: &OpenInlet,
        held: &HeldBytes,
    ) -> Result<Option<Contents>, Problem> {
        let Some(decoder) = &inlet.decoder else { return Ok(None) };
        // A decoder reads bodies of any type.
        let mut headers = self.request.headers.clone();
        headers.remove(header::CONTENT_TYPE);
        let (mut reader, on_error) = self.reader(&headers, state)?;
        Trace::of(&headers).add_to(&mut reader.common.record);
        let mut contents = Contents { is_strict: on_error == OnError::Fail, ..Contents::default() };
        match decoder.decode(&target.who, &self.request, self.id.as_deref(), &reader.common).await {
            Ok(None) => return Ok(None),
            Ok(Some(Decoded { records, response })) => {
                let bytes = records.iter().map(|sent| sent.record.size_bytes()).sum();
                if !contents.held.insert(held.join()).set(bytes) {
                    return Err(memory_full());
                }
                contents.request =
                    ProduceRequest { records, encoding: reader.encoding.shared(), ..ProduceRequest::default() };
                contents.response = response;
            }
            Err(error @ DecodeError::Rejected(_)) if !contents.is_strict => {
                let letter = Record { value: Some(self.request.body.clone()), ..reader.common.record };
                contents.invalid.push((letter, not_decoded(&error)));
            }
            Err(error) => return Err(not_decoded(&error)),
        }
        Ok(Some(contents))
    }

    async fn read_values(&self, state: &AppState, target: &Target, held: HeldBytes) -> Result<Contents, Problem> {
        let InletRequest { method, headers, body, .. } = &self.request;
        if !matches!(*method, Method::POST | Method::PUT | Method::PATCH) {
            let detail = format!("an inlet accepts {method} only with a challenge or a decoder; send values with POST");
            return Err(Problem::new(ErrorCode::MethodNotAllowed, detail));
        }
        let (reader, on_error) = self.reader(headers, state)?;
        let values =
            reader.read(target, BodyBytes(body.clone(), held), state.parsing(), on_error, Idempotence::No).await?;
        Ok(Contents {
            request: values.request,
            invalid: values.unreadable.into_iter().map(|value| (value.record, value.problem)).collect(),
            is_strict: on_error == OnError::Fail,
            held: Some(values.held),
            _share: values.share,
            notes: values.notes,
            ..Contents::default()
        })
    }

    fn reader(&self, headers: &HeaderMap, state: &AppState) -> Result<(ValuesReader, OnError), Problem> {
        let (mut reader, on_error) = read_options(self.options.clone(), headers, state)?;
        set_label(&mut reader.common.record.headers, EVENT_ID, self.id.as_deref());
        set_label(&mut reader.common.record.headers, EVENT_TYPE, self.event_type.as_deref());
        Ok((reader, on_error))
    }
}

/// Checks the `options` of a document.
pub(super) fn check_options(options: &BTreeMap<String, String>, state: &AppState) -> Result<(), Problem> {
    read_options(Vec::from_iter(options.clone()), &HeaderMap::new(), state).map(drop)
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

fn places_in_values(rules: &Rules) -> impl Iterator<Item = (&'static str, &Place)> {
    let event_type = rules.event_type.iter().map(|place| (EVENT_TYPE, place));
    [(EVENT_ID, &rules.id)].into_iter().chain(event_type).filter(|(_, place)| matches!(place, Place::Value(_)))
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

fn shortened(text: &str) -> String {
    echo(text).into_owned()
}

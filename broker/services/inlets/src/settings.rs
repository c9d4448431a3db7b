//! A checked document with its preset, in the form that requests use. Not here: permissions, and the check of the
//! decoder (`calls`).

use std::collections::BTreeMap;

use http::HeaderName;
use levada_api::{InletChallenge, PutInlet};
use levada_metadata::InletLogin;
use levada_model::Timestamp;
use levada_model::json::JsonPointer;
use levada_model::limits::INCOMING_BYTES_FREE;

use crate::credentials::Credentials;
use crate::error::{InletError, VerifyError};
use crate::presets::{KEEP_MEMBERS, SenderSettings, with_preset};
use crate::request::{InletRequest, RequestField};

const VALUES_POINTER: &str = "values_pointer";
const KEEP_HEADERS: &str = "keep_headers";

/// The settings that say what an inlet does with a request.
pub struct InletSettings {
    /// The location of the delivery's id.
    pub id: RequestField,
    /// Whether the document or its preset names that place.
    pub expects_id: bool,
    /// The location of the event type.
    pub event_type: Option<RequestField>,
    /// The text of each successful response.
    pub response: Option<String>,
    credentials: Credentials,
    of_sender: SenderSettings,
    challenge: Option<Challenge>,
    batch_pointer: Option<JsonPointer>,
    options: Vec<(String, String)>,
}

struct Challenge {
    when: RequestField,
    expected: String,
    echo: RequestField,
}

impl InletSettings {
    pub(crate) fn new(document: &PutInlet, login: &InletLogin) -> Result<Self, InletError> {
        let (document, of_sender) = with_preset(document)?;
        let batch_pointer = document.batch_pointer.as_deref().map(str::parse::<JsonPointer>).transpose();
        if document.batch_pointer.is_some() && document.options.contains_key(VALUES_POINTER) {
            return Err(InletError::field(
                "/options",
                "batch_pointer or the preset finds the values; remove values_pointer",
            ));
        }
        let settings = Self {
            id: RequestField::parse_joined("/id", document.id.as_deref().unwrap_or("header:idempotency-key"))?,
            expects_id: document.id.is_some(),
            event_type: document
                .event_type
                .as_deref()
                .map(|text| RequestField::parse_joined("/event_type", text))
                .transpose()?,
            credentials: Credentials::new(&document, login)?,
            of_sender,
            challenge: document.challenge.map(Challenge::new).transpose()?,
            batch_pointer: batch_pointer.map_err(|error| InletError::field("/batch_pointer", error))?,
            response: document.response,
            options: document.options.into_iter().collect(),
        };
        for (field, location) in [("/id", Some(&settings.id)), ("/event_type", settings.event_type.as_ref())] {
            if let Some(RequestField::Header(name)) = location
                && settings.credentials.is_credential(name)
            {
                return Err(InletError::field(
                    field,
                    format!("{name} is a credential, which no record gets; name another place"),
                ));
            }
        }
        Ok(settings)
    }

    /// Checks the signature or the secret of a request whose body is as it was sent.
    pub fn verify(&self, request: &InletRequest, now: Timestamp) -> Result<(), VerifyError> {
        self.credentials.verify(request, now)
    }

    /// Removes the secret, signatures, tokens and cookies from a request whose body is decompressed.
    pub fn remove_credentials(&self, request: &mut InletRequest) {
        self.credentials.remove_from(request);
        for field in &self.of_sender.credential_fields {
            field.empty_in(request);
        }
    }

    /// Whether a body can have the secret.
    pub fn has_secret_in_body(&self) -> bool {
        self.credentials.are_in_body()
    }

    /// The text of the response, if the request is a challenge.
    pub fn answer_challenge(&self, request: &InletRequest) -> Option<String> {
        if let Some(expected) = &self.of_sender.challenge_pair
            && request.form_pairs().is_some_and(|mut pairs| pairs.any(|pair| pair == expected.as_bytes()))
        {
            return Some(String::new());
        }
        let Challenge { when, expected, echo } = self.challenge.as_ref()?;
        if when.in_request(request)? != *expected {
            return None;
        }
        echo.in_request(request).map(String::from)
    }

    /// Answers a challenge that is not verified. A challenge stores nothing, so it needs no signature. But a wrong
    /// signature fails, so that the user learns of a wrong secret at once.
    pub fn answer_unsigned_challenge(&self, mut request: InletRequest) -> Option<String> {
        // A stranger gets no large response.
        if !self.credentials.lacks_signature(&request) || request.body.len() > INCOMING_BYTES_FREE {
            return None;
        }
        self.remove_credentials(&mut request);
        self.answer_challenge(&request)
    }

    /// Whether the definition makes a header a part of the data: as the id, as the type, or with `keep_headers`.
    pub fn stores_header(&self, name: &HeaderName) -> bool {
        let lists = self.options.iter().filter(|(option, _)| option == KEEP_HEADERS);
        lists.flat_map(|(_, list)| list.split(',')).any(|kept| kept.trim().eq_ignore_ascii_case(name.as_str()))
            || self.id.has_header(name)
            || self.event_type.as_ref().is_some_and(|location| location.has_header(name))
    }

    /// The query parameters with which `/values` would read this request.
    pub fn options_for(&self, request: &InletRequest) -> Vec<(String, String)> {
        let mut options = self.options.clone();
        let Some(pointer) = &self.batch_pointer else { return options };
        // The body may have another encoding.
        let json = String::from_utf8_lossy(request.json());
        if pointer.find(json.as_bytes()).is_some_and(|batch| batch.starts_with('[')) {
            options.push((VALUES_POINTER.to_owned(), pointer.to_string()));
        } else {
            options.retain(|(name, _)| name != KEEP_MEMBERS);
        }
        options
    }
}

/// The query parameters of `/values` that must be valid for a document. Its kept members are those around a batch.
///
/// # Errors
/// If its preset is unknown.
pub fn options_to_check(document: &PutInlet) -> Result<BTreeMap<String, String>, InletError> {
    if !document.options.contains_key(KEEP_MEMBERS) {
        return Ok(document.options.clone());
    }
    let (PutInlet { mut options, batch_pointer, .. }, _) = with_preset(document)?;
    options.extend(batch_pointer.map(|pointer| (VALUES_POINTER.to_owned(), pointer)));
    Ok(options)
}

impl Challenge {
    fn new(document: InletChallenge) -> Result<Self, InletError> {
        Ok(Self {
            when: RequestField::parse_for_request("/challenge/when", &document.when)?,
            echo: RequestField::parse_for_request("/challenge/echo", &document.echo)?,
            expected: document.expected,
        })
    }
}

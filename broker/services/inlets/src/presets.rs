//! The presets. Each is a part of a document, in `presets.json`, so no code knows a sender.

use std::collections::BTreeMap;

use levada_api::{PutInlet, echo};
use levada_model::json::{JsonPointer, read_tree};
use serde_json::Value;

use crate::error::InletError;
use crate::request::InletRequest;

/// The option of `/values` that keeps the members around the values of a batch.
pub(crate) const KEEP_MEMBERS: &str = "keep_members";
/// The options that are lists, in which a definition adds to the entries of its preset.
const LIST_OPTIONS: [&str; 2] = ["keep_headers", KEEP_MEMBERS];

/// What only a preset can say about its sender.
#[derive(Default)]
pub(crate) struct SenderSettings {
    /// The fields of a body in which the sender has other credentials.
    pub(crate) credential_fields: Vec<CredentialField>,
    /// A form with this `NAME=VALUE` is a challenge, and gets an empty response.
    pub(crate) challenge_pair: Option<String>,
}

/// A field in which a sender has a credential that the inlet does not know, and so cannot find by its text. It is in a
/// JSON body, in a form, or in the JSON of a form's `payload`.
pub(crate) struct CredentialField(JsonPointer);

impl CredentialField {
    pub(crate) fn empty_in(&self, request: &mut InletRequest) {
        let emptied = match request.form_pairs() {
            Some(pairs) => {
                let pairs = pairs.map(|pair| self.emptied_pair(pair).map_or_else(|| pair.to_vec(), String::into_bytes));
                Some(pairs.collect::<Vec<_>>().join(&b'&'))
            }
            None => self.emptied_json(request.json()),
        };
        if let Some(body) = emptied {
            request.body = body.into();
        }
    }

    fn emptied_pair(&self, pair: &[u8]) -> Option<String> {
        let (name, value) = form_urlencoded::parse(pair).next()?;
        if name != "payload" {
            return self.0.names().eq([&*name]).then(|| format!("{name}="));
        }
        let json = self.emptied_json(value.as_bytes())?;
        Some(format!("{name}={}", form_urlencoded::byte_serialize(&json).collect::<String>()))
    }

    fn emptied_json(&self, json: &[u8]) -> Option<Vec<u8>> {
        let value: &str = self.0.find(json)?;
        let start = value.as_ptr().addr() - json.as_ptr().addr();
        Some([&json[..start], b"\"\"".as_slice(), &json[start + value.len()..]].concat())
    }
}

/// The document with those fields and options of its preset that it lacks.
pub(crate) fn with_preset(document: &PutInlet) -> Result<(PutInlet, SenderSettings), InletError> {
    let Some(name) = &document.preset else { return Ok((document.clone(), SenderSettings::default())) };
    let Ok(Value::Object(mut presets)) = read_tree(include_str!("presets.json")) else {
        unreachable!("the file has an object")
    };
    let Some(Value::Object(mut fields)) = presets.remove(name) else {
        let names = presets.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        return Err(InletError::field("/preset", format!("unknown preset {:?}: expected one of {names}", echo(name))));
    };
    let pointers = fields.remove("credential_fields").unwrap_or_default();
    let pointers = pointers.as_array().into_iter().flatten().filter_map(Value::as_str);
    let pointers = pointers.map(|pointer| pointer.parse().expect("a preset has valid pointers"));
    let of_sender = SenderSettings {
        credential_fields: pointers.map(CredentialField).collect(),
        challenge_pair: fields.remove("challenge_pair").as_ref().and_then(Value::as_str).map(str::to_owned),
    };
    let without_options = PutInlet { options: BTreeMap::new(), ..document.clone() };
    let Ok(Value::Object(own)) = serde_json::to_value(without_options) else { unreachable!("a document is an object") };
    fields.extend(own);
    // As text, so that the reader of stored documents is the only one that is compiled.
    let text = Value::from(fields).to_string();
    let mut merged: PutInlet = serde_json::from_str(&text).expect("a preset has the fields of a document");
    if document.batch_pointer.is_some() {
        // The preset knows only the members around its own batch.
        merged.options.remove(KEEP_MEMBERS);
    }
    for (name, own) in &document.options {
        let value = match merged.options.get(name) {
            Some(of_preset) if LIST_OPTIONS.contains(&name.as_str()) => format!("{of_preset},{own}"),
            _ => own.clone(),
        };
        merged.options.insert(name.clone(), value);
    }
    Ok((merged, of_sender))
}

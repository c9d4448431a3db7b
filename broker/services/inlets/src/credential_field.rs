//! Empties a field in which a sender has a credential that the inlet does not know, and so cannot find by its text.

use levada_model::json::JsonPointer;

use crate::request::InletRequest;

/// A field of a JSON body, of a form, or of the JSON in a form's `payload`.
pub(crate) struct CredentialField {
    pointer: JsonPointer,
}

impl CredentialField {
    pub(crate) fn new(pointer: &str) -> Self {
        Self { pointer: pointer.parse().expect("a preset has valid pointers") }
    }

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
            return self.pointer.names().eq([&*name]).then(|| format!("{name}="));
        }
        let json = self.emptied_json(value.as_bytes())?;
        Some(format!("{name}={}", form_urlencoded::byte_serialize(&json).collect::<String>()))
    }

    fn emptied_json(&self, json: &[u8]) -> Option<Vec<u8>> {
        let value: &str = self.pointer.find(json)?;
        let start = value.as_ptr().addr() - json.as_ptr().addr();
        Some([&json[..start], b"\"\"".as_slice(), &json[start + value.len()..]].concat())
    }
}

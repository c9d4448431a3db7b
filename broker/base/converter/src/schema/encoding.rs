//! Encodes JSON as a frame and a payload, for any schema language.

use levada_model::json::{self, JsonPointer};
use levada_model::{SchemaId, varint};

use super::{Compiled, Schema};
use crate::avro::{self, Source};
use crate::connect::Storing;
use crate::error::Mismatch;
use crate::frame::{self, SchemaKey};
use crate::scalars::read_zigzag;
use crate::types::{Input, Message, Origin};

/// The result of an encoding that has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encoded {
    /// Why a part is probably not what was meant. Only REST Proxy's input gets this, because its producers cannot be
    /// expected to change. For other input, it is an error.
    pub doubt: Option<Mismatch>,
}

impl Schema {
    /// Appends the frame with this id, and the payload for JSON text.
    ///
    /// # Errors
    /// If the text is not JSON, does not fit the schema, or has a number for a time that is probably in another unit.
    pub fn encode(
        &self,
        id: SchemaId,
        message: Message,
        text: &[u8],
        input: Input,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        self.encode_from(Origin::Producer, id, message, text, input, out).map(drop)
    }

    /// Like [`encode`](Self::encode), for JSON with this origin.
    ///
    /// # Errors
    /// If [`encode`](Self::encode) would fail, or a value has lost the branch of its union.
    pub fn encode_from(
        &self,
        origin: Origin<'_>,
        id: SchemaId,
        message: Message,
        text: &[u8],
        input: Input,
        out: &mut Vec<u8>,
    ) -> Result<Encoded, Mismatch> {
        let mut text = json::check(text).map_err(Mismatch::not_json)?;
        let mut storing = Storing { input, has_changed: false, doubt: None };
        let mut stored_form = Vec::new();
        if let Some(logical_types) = self.logical_types(message) {
            storing.write(logical_types, text, &mut stored_form)?;
            // The JSON of a JSON Schema is stored with its spaces.
            if storing.has_changed {
                text = json::check(&stored_form).map_err(Mismatch::not_json)?;
            }
        }
        let start = out.len();
        frame::write(id, out);
        let mut doubt = storing.doubt.filter(|doubt| !is_unchanged(origin, text, doubt.pointer()));
        match &self.compiled {
            Compiled::Avro(avro) => doubt = doubt.or(avro::encode(avro, text, input, source_of(origin), out)?),
            Compiled::Json(json) => json.encode(text, input, out)?,
            Compiled::Protobuf(protobuf) => {
                protobuf.encode(message, text, input, out)?;
                if let Some((writer, written, stored)) = origin.payload()
                    && std::ptr::eq(writer, self)
                    && written == message
                {
                    let (_, mut new) = SchemaKey::read(&out[start..]).expect("the frame was written");
                    protobuf.read_message(&mut new)?;
                    if let Some(merged) = protobuf.keep_unchanged(message, input, stored, new) {
                        let payload_start = out.len() - new.len();
                        out.splice(payload_start.., merged);
                    }
                }
            }
        }
        match doubt {
            Some(doubt) if input != Input::RestProxy => Err(doubt),
            doubt => Ok(Encoded { doubt }),
        }
    }

    /// Like [`encode_from`](Self::encode_from), for a key, which may also be the bare text of a string.
    ///
    /// # Errors
    /// If it fits in neither form.
    pub fn encode_key_from(
        &self,
        origin: Origin<'_>,
        id: SchemaId,
        message: Message,
        text: &[u8],
        input: Input,
        out: &mut Vec<u8>,
    ) -> Result<Encoded, Mismatch> {
        let start = out.len();
        let as_json = self.encode_from(origin, id, message, text, input, out);
        let (Err(_), Ok(bare)) = (&as_json, str::from_utf8(text)) else { return as_json };
        let mut quoted = Vec::new();
        json::write_string(bare, &mut quoted);
        out.truncate(start);
        let as_string = self.encode_from(origin, id, message, &quoted, input, out);
        if json::check(text).is_ok() { as_string.or(as_json) } else { as_string }
    }

    /// The payload in Avro's own form, if it is of the schema `bytes`. Confluent's serializers write such a payload
    /// without its length. None for all other schemas.
    pub fn with_length(&self, bare: &[u8]) -> Option<Vec<u8>> {
        self.is_avro_bytes().then(|| {
            let mut payload = Vec::new();
            varint::put_signed(&mut payload, bare.len() as i64);
            payload.extend_from_slice(bare);
            payload
        })
    }

    /// Reverses [`with_length`](Self::with_length).
    pub fn without_length<'a>(&self, mut payload: &'a [u8]) -> Option<&'a [u8]> {
        (self.is_avro_bytes() && read_zigzag(&mut payload) == Ok(payload.len() as i64)).then_some(payload)
    }

    /// Like `without_length`, but changes a whole encoding, with its frame, in place.
    pub fn remove_length(&self, encoded: &mut Vec<u8>) {
        if let Some((_, payload)) = SchemaKey::read(encoded)
            && let Some(bare) = self.without_length(payload)
        {
            let prefix = encoded.len() - payload.len()..encoded.len() - bare.len();
            encoded.drain(prefix);
        }
    }

    fn is_avro_bytes(&self) -> bool {
        matches!(&self.compiled, Compiled::Avro(avro) if avro::is_bytes(avro))
    }
}

/// Whether the origin has the same JSON at this pointer, with the same meaning.
#[cold]
fn is_unchanged(origin: Origin<'_>, text: &str, pointer: &str) -> bool {
    let Some((writer, message, payload)) = origin.payload() else { return false };
    let mut decoded = Vec::new();
    writer.logical_types(message).is_some()
        && writer.decode(message, payload, &mut decoded).is_ok()
        && pointer.parse::<JsonPointer>().is_ok_and(|pointer| pointer.find(&decoded) == pointer.find(text.as_bytes()))
}

fn source_of(origin: Origin<'_>) -> Source<'_> {
    match (origin, origin.payload()) {
        (Origin::Unknown, _) => Source::Unknown,
        (_, Some((Schema { compiled: Compiled::Avro(writer), .. }, _, payload))) => match origin {
            Origin::Rearranged(..) => Source::Rearranged(writer, payload),
            _ => Source::Payload(writer, payload),
        },
        _ => Source::Producer,
    }
}

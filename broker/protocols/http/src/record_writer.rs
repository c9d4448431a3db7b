//! Writes the records of one read as JSON objects, decoded if their topic has schemas. Not here: the responses around
//! them.

use levada_api::{DecodedPart, RecordOut, Rendering, ValueForm};
use levada_engine::{Decoder, Fetched};
use levada_log::RecordRef;
use levada_model::limits::DECODED_BYTES_MAX;
use levada_model::{HeldBytes, PartitionIndex, Record, RecordPart, TopicName};

/// Decoded text above this size counts as memory for reads, and as waste if its part then fails.
const LARGE_TEXT_BYTES: usize = 64 << 10;
/// A part that fails adds little to a response, so nothing else would limit the work for such parts.
const WASTED_BYTES_MAX: usize = 4 * DECODED_BYTES_MAX;
const TOO_MUCH_WASTE: &str = "it was not decoded, because too many large records before it failed: read it alone";

/// Writes the records of one read.
pub(crate) struct RecordWriter {
    partition: PartitionIndex,
    decoding: Option<Box<Decoding>>,
}

struct Decoding {
    decoder: Decoder,
    /// The decoded text, or the error, of key and value.
    texts: [Vec<u8>; 2],
    messages: [String; 2],
    /// The text of the last record may wait long for the client.
    held: Option<HeldBytes>,
    wasted_bytes: usize,
}

impl RecordWriter {
    pub(crate) fn new(fetched: &Fetched) -> Self {
        let held = fetched.decoder.as_ref().and(fetched.held.as_ref()).map(|held| held.join());
        let decoding = fetched.decoder.as_deref().cloned().map(|decoder| {
            let (texts, messages) = Default::default();
            Box::new(Decoding { decoder, texts, messages, held, wasted_bytes: 0 })
        });
        Self { partition: fetched.partition, decoding }
    }

    /// Writes one record, with its topic if the response has records of several topics.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, topic: Option<&TopicName>, stored: &RecordRef, how: Rendering) {
        let RecordRef { offset, timestamp, timestamp_type, ref record } = *stored;
        let object = RecordOut { topic, partition: self.partition, offset, timestamp, timestamp_type, record };
        match &mut self.decoding {
            Some(decoding) if how.form != ValueForm::Base64 => {
                let start = out.len();
                object.write_decoded(how, decoding.decode(record), out);
                decoding.count(out.len() - start);
            }
            _ => object.write_json(how, out),
        }
    }
}

impl Decoding {
    fn decode(&mut self, record: &Record) -> [DecodedPart<'_>; 2] {
        let mut parts = [DecodedPart::Plain; 2];
        for ((part, text), message) in RecordPart::BOTH.into_iter().zip(&mut self.texts).zip(&mut self.messages) {
            let Some(bytes) = record.part(part) else { continue };
            if !self.decoder.decodes(part) {
                continue;
            }
            if self.wasted_bytes > WASTED_BYTES_MAX {
                parts[part as usize] = DecodedPart::Failed(TOO_MUCH_WASTE);
                continue;
            }
            let work_bytes = self.decoder.work_bytes();
            text.clear();
            message.clear();
            parts[part as usize] = match self.decoder.decode(part, bytes, record.frame_header(part), text) {
                Ok(None) => DecodedPart::Plain,
                Ok(Some(decoded)) => {
                    let has_message = decoded.message.inspect(|name| message.push_str(name)).is_some();
                    DecodedPart::Text { text, id: decoded.id, message: has_message.then_some(message) }
                }
                Err(fault) => {
                    self.wasted_bytes += (self.decoder.work_bytes() - work_bytes).saturating_sub(LARGE_TEXT_BYTES);
                    *message = fault.to_string();
                    DecodedPart::Failed(message)
                }
            };
        }
        parts
    }

    /// Notes the size of the last record's object.
    fn count(&mut self, bytes: usize) {
        let bytes = if bytes > LARGE_TEXT_BYTES { bytes } else { 0 };
        if let Some(held) = self.held.as_mut().filter(|held| held.bytes() != bytes) {
            // It counts even if there is no room: then the next read is refused, and this one is not interrupted.
            let _ = held.set(bytes);
        }
        self.texts.iter_mut().filter(|text| text.capacity() > LARGE_TEXT_BYTES).for_each(|text| *text = Vec::new());
    }
}

//! Turns the framed keys and values of one topic into JSON text. Not here: whole sections (`sections`), and encoding
//! (`encoding`).

use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;
use std::sync::Arc;

use bytes::Bytes;
use levada_converter::{Input, Message, Origin, Schema, SchemaKey, Wanted};
use levada_metadata::{RegistryImage, SubjectImage};
use levada_model::{
    DecodedSchemas, Record, RecordPart, SchemaId, Subject, TopicName, WireFormat, cancellation_point, json,
};

use crate::fault::{SchemaCause, SchemaFault};
use crate::schemas::Schemas;

/// The maximum number of schemas of one part that a decoder keeps at hand.
const FOUND_MAX: usize = 8;
/// The size up to which the text of schemas compiles quickly.
const CHEAP_TEXT_BYTES: usize = 4 << 10;
/// The maximum number of schemas that a decoder looks up to find out whether they are compiled.
const LOOKED_UP_MAX: usize = 64;

/// Decodes the records of one topic, with the registry of one moment. Its work needs `run_schema_work`.
#[derive(Clone)]
pub struct Decoder {
    schemas: Arc<Schemas>,
    pub(crate) registry: Arc<RegistryImage>,
    pub(crate) topic: TopicName,
    scopes: [Scope; 2],
    found: [Vec<ResolvedSchema>; 2],
    pub(crate) wire_format: WireFormat,
    /// The form of Connect's logical types in values; `None` for the stored one.
    wanted: Option<Arc<Wanted>>,
    /// The bytes of text that it has written, also for parts that then failed.
    pub(crate) work_bytes: usize,
}

/// The schemas that a part may have.
#[derive(Clone)]
enum Scope {
    /// The part is not decoded.
    Off,
    /// The part may have the schemas of these subjects. If the list is empty, the part is not decoded.
    Subjects(Vec<Arc<SubjectImage>>),
    Any,
}

#[derive(Clone)]
pub(crate) struct ResolvedSchema {
    key: SchemaKey,
    pub(crate) id: SchemaId,
    pub(crate) schema: Arc<Schema>,
}

/// The schema with which a part was decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decoded<'a> {
    pub id: SchemaId,
    /// The full name of the Protobuf message.
    pub message: Option<&'a str>,
}

/// A key or a value with a frame.
#[derive(Clone, Copy)]
pub(crate) struct Framed<'a> {
    pub(crate) key: SchemaKey,
    /// The bytes after the id or the GUID.
    rest: &'a [u8],
    /// The payload, if the frame is in a header.
    payload: Option<&'a [u8]>,
}

/// How carefully a payload is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SchemaRules {
    Ignored,
    Applied,
}

impl Schemas {
    /// The decoder of a topic with this `schema.decode`; `None` if the topic has no schemas. It knows what this node
    /// knows now.
    pub fn decoder(self: &Arc<Self>, topic: &TopicName, setting: DecodedSchemas) -> Option<Decoder> {
        let registry = self.registry();
        if registry.schemas.is_empty() {
            return None;
        }
        Decoder::new(self, registry, topic, setting).only([true; 2])
    }
}

impl Decoder {
    pub(crate) fn new(
        schemas: &Arc<Schemas>,
        registry: Arc<RegistryImage>,
        topic: &TopicName,
        setting: DecodedSchemas,
    ) -> Self {
        let scopes = RecordPart::BOTH.map(|part| match setting {
            DecodedSchemas::None => Scope::Off,
            DecodedSchemas::Any => Scope::Any,
            DecodedSchemas::Subject => {
                let subjects =
                    Subject::all_of(topic, part).filter_map(|subject| registry.subjects.get(&subject).cloned());
                Scope::Subjects(subjects.filter(|subject| !subject.versions.is_empty()).collect())
            }
        });
        let wire_format = schemas.wire_format(topic);
        let schemas = schemas.clone();
        let topic = topic.clone();
        Self { schemas, registry, topic, scopes, found: Default::default(), wire_format, wanted: None, work_bytes: 0 }
    }

    /// Sets the form in which a reader wants the logical types of Kafka Connect. Keys keep their form, because states
    /// and indexes have their text.
    #[must_use]
    pub fn with_wanted(self, wanted: Option<Arc<Wanted>>) -> Self {
        Self { wanted, ..self }
    }

    /// Restricts the decoder to these parts: the key and the value. Returns `None` if it then decodes nothing.
    pub fn only(mut self, parts: [bool; 2]) -> Option<Self> {
        for (scope, is_wanted) in self.scopes.iter_mut().zip(parts) {
            if !is_wanted {
                *scope = Scope::Off;
            }
        }
        RecordPart::BOTH.into_iter().any(|part| self.decodes(part)).then_some(self)
    }

    /// Whether it decodes the frames of this part.
    #[inline]
    pub fn decodes(&self, part: RecordPart) -> bool {
        match &self.scopes[part as usize] {
            Scope::Off => false,
            Scope::Subjects(subjects) => !subjects.is_empty(),
            Scope::Any => true,
        }
    }

    /// Whether the part may have this schema.
    pub fn allows(&self, part: RecordPart, id: SchemaId) -> bool {
        self.allowed_id(part, SchemaKey::Id(id)).is_ok()
    }

    /// Whether this part of a record has the frame of a schema that the decoder decodes.
    pub fn has_frame(&self, part: RecordPart, record: &Record) -> bool {
        let framed = record.part(part).and_then(|bytes| Framed::of(bytes, record.frame_header(part)));
        framed.is_some_and(|framed| self.allowed_id(part, framed.key).is_ok())
    }

    /// Whether the part may have the same schemas in the other decoder. Changes of other subjects do not count.
    pub fn has_schemas_of(&self, other: &Self, part: RecordPart) -> bool {
        if self.wire_format != other.wire_format {
            return false;
        }
        match (&self.scopes[part as usize], &other.scopes[part as usize]) {
            (Scope::Subjects(own), Scope::Subjects(its)) => {
                own.iter().map(|subject| &subject.versions).eq(its.iter().map(|subject| &subject.versions))
            }
            (Scope::Any, Scope::Any) => {
                Arc::ptr_eq(&self.registry, &other.registry)
                    || self.registry.schemas.keys().eq(other.registry.schemas.keys())
            }
            (own, its) => discriminant(own) == discriminant(its),
        }
    }

    /// Whether the other decoder gives the same results for the same topic.
    pub fn is_same(&self, other: &Self) -> bool {
        let mut scopes = self.scopes.iter().zip(&other.scopes);
        Arc::ptr_eq(&self.registry, &other.registry)
            && self.wire_format == other.wire_format
            && scopes.all(|(a, b)| discriminant(a) == discriminant(b))
    }

    /// The bytes of text that it has written, also for parts that then failed. A few stored bytes can mean megabytes,
    /// so a caller limits its work by this number.
    pub fn work_bytes(&self) -> usize {
        self.work_bytes
    }

    /// Whether a record may name a schema that takes long to compile.
    pub fn may_compile(&self) -> bool {
        let mut ids = Vec::new();
        for scope in &self.scopes {
            match scope {
                Scope::Off => {}
                Scope::Subjects(all) => {
                    let versions = all.iter().flat_map(|subject| subject.versions.values());
                    ids.extend(versions.map(|version| version.id).take(LOOKED_UP_MAX));
                }
                Scope::Any => ids.extend(self.registry.schemas.keys().take(LOOKED_UP_MAX)),
            }
        }
        if ids.len() >= LOOKED_UP_MAX {
            return true;
        }
        ids.retain(|id| self.schemas.cached(&self.registry, *id).is_none());
        let sources: Vec<_> = ids.iter().filter_map(|id| self.registry.schemas.get(id)).collect();
        sources.iter().any(|source| !source.references.is_empty())
            || sources.iter().map(|source| source.text.len()).sum::<usize>() > CHEAP_TEXT_BYTES
    }

    /// Compiles the schemas that a record names, so that the node's cache has them. `sizes` gets the memory of each.
    pub fn compile_for(&mut self, record: &Record, sizes: &mut BTreeMap<SchemaId, usize>) {
        cancellation_point();
        for part in RecordPart::BOTH {
            if let Some(framed) = record.part(part).and_then(|bytes| Framed::of(bytes, record.frame_header(part)))
                && let Ok(ResolvedSchema { id, schema, .. }) = self.schema(part, framed.key)
            {
                sizes.entry(*id).or_insert_with(|| schema.size_bytes());
            }
        }
    }

    /// Appends the JSON text of a part, and returns its schema. A key that is a string has no quotes and escapes.
    /// `header` is the value of the record's last [header for this part](RecordPart::frame_header). None if the part is
    /// not decoded or has no frame.
    ///
    /// # Errors
    /// If it has a frame, and does not decode. `out` is unchanged then.
    pub fn decode(
        &mut self,
        part: RecordPart,
        bytes: &[u8],
        header: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Decoded<'_>>, SchemaFault> {
        let Some(framed) = Framed::of(bytes, header) else { return Ok(None) };
        if !self.decodes(part) {
            return Ok(None);
        }
        match self.read(part, framed, SchemaRules::Ignored, out) {
            Ok((index, message)) => {
                let ResolvedSchema { id, schema, .. } = &self.found[part as usize][index];
                Ok(Some(Decoded { id: *id, message: schema.message_name(message) }))
            }
            // Copies of topics often have Java's numbers as keys, and these look like frames.
            Err(SchemaCause::Unknown(_)) if part == RecordPart::Key && framed.payload.is_none() => Ok(None),
            Err(cause) => Err(SchemaFault { part, cause }),
        }
    }

    /// The record with its framed parts as text, and without their frame headers; none if it has no such part.
    ///
    /// # Errors
    /// If a part has a frame, and does not decode.
    pub fn decode_record(&mut self, stored: &Record) -> Result<Option<Record>, SchemaFault> {
        let mut decoded = None;
        for part in RecordPart::BOTH {
            let Some(bytes) = stored.part(part) else { continue };
            let mut text = Vec::new();
            if self.decode(part, bytes, stored.frame_header(part), &mut text)?.is_some() {
                let decoded = decoded.get_or_insert_with(|| stored.clone());
                *decoded.part_mut(part) = Some(Bytes::from(text));
                decoded.remove_frame_header(part);
            }
        }
        Ok(decoded)
    }

    /// Encodes JSON with the schema that the same part of `stored` has. The JSON was made from that record. None if the
    /// part of `stored` is not decoded.
    ///
    /// # Errors
    /// If the JSON does not fit the schema.
    pub fn encode_like(
        &mut self,
        part: RecordPart,
        stored: &Record,
        text: &[u8],
    ) -> Result<Option<Bytes>, SchemaFault> {
        cancellation_point();
        let Some((ResolvedSchema { id, schema, .. }, message, payload)) = self.open(part, stored) else {
            return Ok(None);
        };
        let origin = Origin::Rearranged(&schema, message, payload);
        let mut out = Vec::new();
        let encoded = match part {
            RecordPart::Key => schema.encode_key_from(origin, id, message, text, Input::Plain, &mut out),
            RecordPart::Value => schema.encode_from(origin, id, message, text, Input::Plain, &mut out),
        };
        encoded.map_err(|mismatch| SchemaFault { part, cause: SchemaCause::Mismatch { id, mismatch } })?;
        if self.wire_format == WireFormat::Confluent {
            schema.remove_length(&mut out);
        }
        Ok(Some(out.into()))
    }

    /// Appends the text of a framed part. Returns the place of its schema in `found`.
    pub(crate) fn read(
        &mut self,
        part: RecordPart,
        framed: Framed<'_>,
        rules: SchemaRules,
        out: &mut Vec<u8>,
    ) -> Result<(usize, Message), SchemaCause> {
        cancellation_point();
        let index = self.find(part, framed.key)?;
        let ResolvedSchema { id, schema, .. } = &self.found[part as usize][index];
        let start = out.len();
        let mut rest = framed.rest;
        let read = schema.read_message(&mut rest).and_then(|message| {
            let payload = framed.payload.unwrap_or(rest);
            let with_length =
                if self.wire_format == WireFormat::Confluent { schema.with_length(payload) } else { None };
            let payload = with_length.as_deref().unwrap_or(payload);
            match rules {
                SchemaRules::Ignored => schema.decode(message, payload, out)?,
                SchemaRules::Applied => schema.check(message, payload, out)?,
            }
            if let (Some(wanted), RecordPart::Value) = (&self.wanted, part) {
                schema.convert(message, wanted, start, out);
            }
            Ok(message)
        });
        self.work_bytes += out.len() - start;
        match read {
            Ok(message) => {
                if part == RecordPart::Key {
                    unquote(out, start);
                }
                Ok((index, message))
            }
            Err(mismatch) => {
                out.truncate(start);
                Err(SchemaCause::Mismatch { id: *id, mismatch })
            }
        }
    }

    /// Gives stored records of its topic the `wire.format` of another topic, so that they have the same values there.
    pub fn reframe<'a>(&mut self, records: impl Iterator<Item = &'a mut Record>, to: &TopicName) {
        let to = self.schemas.wire_format(to);
        if to == self.wire_format {
            return;
        }
        for record in records {
            for part in RecordPart::BOTH {
                if let Some(bytes) = self.reframed(part, record, to) {
                    *record.part_mut(part) = Some(bytes.into());
                }
            }
        }
    }

    fn reframed(&mut self, part: RecordPart, record: &Record, to: WireFormat) -> Option<Vec<u8>> {
        let (ResolvedSchema { schema, .. }, _, payload) = self.open(part, record)?;
        let new = match to {
            WireFormat::Confluent => schema.without_length(payload)?.to_vec(),
            WireFormat::Legacy => schema.with_length(payload)?,
        };
        let stored = record.part(part)?;
        Some([&stored[..stored.len() - payload.len()], &new[..]].concat())
    }

    /// The schema, the message and the payload of a part that has a frame.
    pub(crate) fn open<'a>(
        &mut self,
        part: RecordPart,
        record: &'a Record,
    ) -> Option<(ResolvedSchema, Message, &'a [u8])> {
        let Framed { key, mut rest, payload } = Framed::of(record.part(part)?, record.frame_header(part))?;
        let found = self.schema(part, key).ok()?.clone();
        let message = found.schema.read_message(&mut rest).ok()?;
        Some((found, message, payload.unwrap_or(rest)))
    }

    /// The compiled schema, if the part may have it.
    pub(crate) fn schema(&mut self, part: RecordPart, key: SchemaKey) -> Result<&ResolvedSchema, SchemaCause> {
        let index = self.find(part, key)?;
        Ok(&self.found[part as usize][index])
    }

    #[inline]
    fn find(&mut self, part: RecordPart, key: SchemaKey) -> Result<usize, SchemaCause> {
        match self.found[part as usize].iter().position(|found| found.key == key) {
            Some(index) => Ok(index),
            None => self.compile(part, key),
        }
    }

    fn compile(&mut self, part: RecordPart, key: SchemaKey) -> Result<usize, SchemaCause> {
        let id = self.allowed_id(part, key)?;
        let schema = self.schemas.compiled(&self.registry, id).map_err(|error| SchemaCause::Invalid { id, error })?;
        let found = &mut self.found[part as usize];
        if found.len() == FOUND_MAX {
            found.remove(0);
        }
        found.push(ResolvedSchema { key, id, schema });
        Ok(found.len() - 1)
    }

    /// The subject in which a schema for this part belongs. For dead letters it is that of their source.
    pub(crate) fn subject(&self, part: RecordPart) -> Subject {
        Subject::all_of(&self.topic, part).last().expect("a topic has its own subject")
    }

    /// The id of the schema, if the part may have it.
    pub(crate) fn allowed_id(&self, part: RecordPart, key: SchemaKey) -> Result<SchemaId, SchemaCause> {
        let mut ids = self.schemas.ids_of(&self.registry, key).into_iter();
        match &self.scopes[part as usize] {
            Scope::Off => Err(SchemaCause::NotDecoded),
            Scope::Any => ids.find(|id| self.registry.schemas.contains_key(id)).ok_or(SchemaCause::Unknown(key)),
            Scope::Subjects(subjects) => ids
                .find(|id| subjects.iter().any(|subject| subject.has(*id)))
                .ok_or_else(|| SchemaCause::NotInSubject { key, subject: self.subject(part) }),
        }
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl<'a> Framed<'a> {
    /// The frame in the header, or else the one before the payload. No schema has the id 0, while all small numbers
    /// begin so.
    #[inline]
    pub(crate) fn of(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        if let Some((key, rest)) = header.and_then(SchemaKey::read) {
            return Some(Self { key, rest, payload: Some(bytes) });
        }
        let (key, rest) = SchemaKey::read(bytes)?;
        (key != SchemaKey::Id(SchemaId(0))).then_some(Self { key, rest, payload: None })
    }

    pub(crate) fn is_in_header(&self) -> bool {
        self.payload.is_some()
    }
}

/// Gives the output for a decoded record its stored bytes and its frame header back, in each part that is unchanged. A
/// changed part stays JSON.
pub fn keep_stored(stored: &Record, decoded: &Record, output: &mut Record) {
    if output == decoded {
        return output.clone_from(stored);
    }
    for part in RecordPart::BOTH {
        if output.part(part) != decoded.part(part) {
            continue;
        }
        *output.part_mut(part) = stored.part(part).cloned();
        if stored.frame_header(part) != decoded.frame_header(part) {
            output.remove_frame_header(part);
            output.headers.extend(stored.headers.iter().filter(|header| header.name == part.frame_header()).cloned());
        }
    }
}

/// Replaces the JSON from `start` on by its text, if it is a string.
fn unquote(out: &mut Vec<u8>, start: usize) {
    if out.get(start) == Some(&b'"')
        && let Some(text) = str::from_utf8(&out[start..]).ok().and_then(json::string).map(|text| text.into_owned())
    {
        out.truncate(start);
        out.extend_from_slice(text.as_bytes());
    }
}

//! What a produce does with schemas: it encodes JSON, and checks the parts that have a frame already.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_converter::{Input, Mismatch, Origin, Schema, SchemaKey};
use levada_extension::CallSection;
use levada_model::limits::CONVERTED_BYTES_MAX;
use levada_model::{
    ClusterError, DecodedSchemas, Principal, Record, RecordPart, RequiredSchemas, SchemaChoice, Subject, TopicConfig,
    TopicName, WireFormat, cancellation_point, json,
};
use levada_threads::run_schema_work;

use crate::decoder::{Decoder, Framed, ResolvedSchema, SchemaRules};
use crate::fault::{SchemaCause, SchemaFault};
use crate::schemas::Schemas;

/// The schemas that a producer asks for. Without one, a topic with `schema.required` takes the latest version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encoding {
    /// The schema choices for the keys and for the values of all records.
    pub all: [Option<SchemaChoice>; 2],
    /// The encodings of the key and the value of single records, by their index. They take precedence over `all`.
    pub records: BTreeMap<usize, [Option<PartEncoding>; 2]>,
    /// The kind of JSON.
    pub input: Input,
    /// What that JSON was made from.
    pub origins: Origins,
}

/// What the JSON of a request's records was made from. Decoded JSON lacks some of what its bytes had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origins {
    /// A producer has written it.
    #[default]
    Producer,
    /// The stored record from which a processor has made each record.
    Records {
        /// The origin of each record, in the order of the request.
        all: Vec<Option<Arc<Record>>>,
        /// Whether its steps can put a value in the place of another one.
        may_move: bool,
    },
    /// The data comes from a processor's state, or from an earlier stage.
    Unknown,
}

/// What a record says about its key or its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartEncoding {
    /// The part is JSON for this schema.
    Schema(SchemaChoice),
    /// The part has the stored bytes of a record that was read, and they must decode to this text.
    Stored(Bytes),
}

/// The records of a request that are wrong, by their index.
type Faults = Vec<(usize, SchemaFault)>;

/// Converts the parts of one request.
#[derive(Clone)]
struct Encoder {
    decoder: Decoder,
    /// The decoder for records that were read in any topic.
    any: Decoder,
    required: RequiredSchemas,
    buffer: Vec<u8>,
    /// The mismatch of the first part that was encoded in spite of a doubt.
    doubt: Option<Mismatch>,
}

impl Schemas {
    /// Encodes and checks records, and returns those that are wrong. Records that it has encoded are only checked if
    /// they come again.
    ///
    /// # Errors
    /// If a schema is missing, and the node cannot catch up.
    pub async fn encode(
        self: &Arc<Self>,
        who: &Principal,
        topic: &TopicName,
        config: &TopicConfig,
        encoding: &Arc<Encoding>,
        mut records: Vec<Record>,
    ) -> Result<(Vec<Record>, Faults), ClusterError> {
        let bytes = records.iter().map(Record::size_bytes).sum();
        let mut has_learned = false;
        loop {
            let seen = self.registry();
            let encoding = encoding.clone();
            let converted = self.convert(who, topic, config, bytes, records, move |encoder, records| {
                encoder.encode_all(&encoding, records)
            });
            let faults;
            (records, faults) = converted.await?;
            // The record may fit a version that is the latest one at other nodes.
            let has_mismatch = faults.iter().any(|(_, fault)| matches!(fault.cause, SchemaCause::Mismatch { .. }));
            if !has_mismatch || has_learned || !self.has_newer(&seen).await {
                return Ok((records, faults));
            }
            has_learned = true;
        }
    }

    /// Checks that the parts which `schema.required` names have a frame, and decode. Returns the index of the first
    /// batch with wrong records, and these.
    ///
    /// # Errors
    /// If a schema is missing, and the node cannot catch up.
    pub async fn check(
        self: &Arc<Self>,
        who: &Principal,
        topic: &TopicName,
        config: &TopicConfig,
        batches: Vec<CallSection>,
    ) -> Result<Option<(usize, Faults)>, ClusterError> {
        let bytes = batches.iter().map(|batch| batch.records.len()).sum();
        let checked = self.convert(who, topic, config, bytes, (batches, 0), |encoder, (batches, wrong)| {
            let mut all = batches.iter().map(|batch| encoder.check_all(batch)).enumerate();
            let faults;
            (*wrong, faults) = all.find(|(_, faults)| !faults.is_empty()).unwrap_or_default();
            faults
        });
        let ((_, wrong), faults) = checked.await?;
        Ok((!faults.is_empty()).then_some((wrong, faults)))
    }

    /// Runs the work on `bytes` of records. If it misses a schema, it runs again after a catch-up.
    async fn convert<T: Clone + Send + 'static>(
        self: &Arc<Self>,
        who: &Principal,
        topic: &TopicName,
        config: &TopicConfig,
        bytes: usize,
        mut records: T,
        work: impl Fn(&mut Encoder, &mut T) -> Faults + Clone + Send + 'static,
    ) -> Result<(T, Faults), ClusterError> {
        let mut has_learned = false;
        loop {
            let mut encoder = Encoder::new(self, topic, config);
            let work = work.clone();
            let faults;
            (faults, records) = run_schema_work(who, bytes, move || (work(&mut encoder, &mut records), records)).await;
            let missing: BTreeSet<_> = faults.iter().filter_map(|(_, fault)| fault.cause.missing()).collect();
            if missing.is_empty() || has_learned || !self.can_lag() {
                return Ok((records, faults));
            }
            self.learn(&missing).await?;
            has_learned = true;
        }
    }
}

impl Encoding {
    /// Whether it asks for a schema for this part of any record.
    pub fn names_schema(&self, part: RecordPart) -> bool {
        self.all[part as usize].is_some() || self.records.values().any(|own| own[part as usize].is_some())
    }

    /// The encoding for a request; `None` if it asks for no schema.
    pub fn shared(self) -> Option<Arc<Self>> {
        (self != Self::default()).then(|| Arc::new(self))
    }
}

impl Encoder {
    fn new(schemas: &Arc<Schemas>, topic: &TopicName, config: &TopicConfig) -> Self {
        let registry = schemas.registry();
        Self {
            any: Decoder::new(schemas, registry.clone(), topic, DecodedSchemas::Any),
            decoder: Decoder::new(schemas, registry, topic, config.schema_decode),
            required: config.schema_required,
            buffer: Vec::new(),
            doubt: None,
        }
    }

    fn encode_all(&mut self, encoding: &Encoding, records: &mut [Record]) -> Faults {
        let latest = RecordPart::BOTH.map(|part| {
            Subject::all_of(&self.decoder.topic, part).find_map(|subject| self.decoder.registry.latest(&subject))
        });
        let mut faults = Vec::new();
        let count = records.len();
        for (index, record) in records.iter_mut().enumerate() {
            let own = encoding.records.get(&index);
            let encoded = RecordPart::BOTH.into_iter().try_for_each(|part| {
                let choice = match own.and_then(|own| own[part as usize].as_ref()) {
                    Some(PartEncoding::Stored(text)) => {
                        return self.check_stored(part, record, text).map_err(|cause| SchemaFault { part, cause });
                    }
                    Some(PartEncoding::Schema(choice)) => Some(choice),
                    None => encoding.all[part as usize].as_ref(),
                };
                if choice.is_none() && !self.required.has(part) {
                    return Ok(());
                }
                let id = choice.into_iter().chain(&encoding.all[part as usize]).find_map(|choice| choice.id);
                let key = id.or(latest[part as usize]).map(SchemaKey::Id);
                let encoded = self.encode(part, record, (choice, key), encoding, index);
                encoded.map_err(|cause| SchemaFault { part, cause })
            });
            if !self.note(index..count, encoded, &mut faults) {
                break;
            }
        }
        if let Some(doubt) = self.doubt.take() {
            tracing::warn!(topic = %self.decoder.topic, %doubt, "a record of REST Proxy probably has another meaning than intended");
        }
        faults
    }

    fn check_all(&mut self, section: &CallSection) -> Faults {
        let mut faults = Vec::new();
        for (index, record) in section.read().flatten().enumerate() {
            let checked = RecordPart::BOTH.into_iter().zip([record.key, record.value]).try_for_each(|(part, bytes)| {
                let Some(bytes) = bytes else { return Ok(()) };
                if !self.required.has(part) {
                    return Ok(());
                }
                let framed = Framed::of(bytes, record.last_header(part.frame_header())).ok_or(SchemaCause::NoFrame);
                framed.and_then(|framed| self.check(part, framed)).map_err(|cause| SchemaFault { part, cause })
            });
            if !self.note(index..section.record_count as usize, checked, &mut faults) {
                break;
            }
        }
        faults
    }

    /// Notes the result for the first of these records, and returns whether the work may continue. If not, all of them
    /// are wrong, so that a caller which sends the others again does not reach the limit once for each record.
    fn note(&self, left: Range<usize>, result: Result<(), SchemaFault>, faults: &mut Faults) -> bool {
        cancellation_point();
        if self.decoder.work_bytes + self.any.work_bytes > CONVERTED_BYTES_MAX {
            let fault = SchemaFault { part: RecordPart::Value, cause: SchemaCause::TooLarge };
            faults.extend(left.map(|index| (index, fault.clone())));
            return false;
        }
        faults.extend(result.err().map(|fault| (left.start, fault)));
        true
    }

    fn check(&mut self, part: RecordPart, framed: Framed<'_>) -> Result<(), SchemaCause> {
        self.buffer.clear();
        self.decoder.read(part, framed, SchemaRules::Applied, &mut self.buffer).map(drop)
    }

    fn check_stored(&mut self, part: RecordPart, record: &Record, text: &[u8]) -> Result<(), SchemaCause> {
        let framed = record.part(part).and_then(|bytes| Framed::of(bytes, record.frame_header(part)));
        let framed = framed.ok_or(SchemaCause::FormsDiffer)?;
        self.buffer.clear();
        // The producer may not be allowed to see this schema, so the error says nothing about it.
        self.any.read(part, framed, SchemaRules::Ignored, &mut self.buffer).map_err(|cause| match cause {
            SchemaCause::Unknown(_) => cause,
            _ => SchemaCause::FormsDiffer,
        })?;
        if self.buffer != text && !json::is_same_json(text, &self.buffer) {
            return Err(SchemaCause::FormsDiffer);
        }
        if self.required.has(part) { self.check(part, framed) } else { Ok(()) }
    }

    /// Replaces JSON by its frame and payload. A part that has a frame is only checked, and a tombstone passes.
    fn encode(
        &mut self,
        part: RecordPart,
        record: &mut Record,
        (choice, key): (Option<&SchemaChoice>, Option<SchemaKey>),
        Encoding { input, origins, .. }: &Encoding,
        index: usize,
    ) -> Result<(), SchemaCause> {
        let Some(text) = record.part(part) else { return Ok(()) };
        if let Some(framed) = Framed::of(text, record.frame_header(part)) {
            // A record that was read and changed still has the header of its stored bytes.
            let is_changed = framed.is_in_header() && choice.is_some() && json::check(text).is_ok();
            if !is_changed {
                return self.check(part, framed);
            }
        }
        let key = key.ok_or_else(|| SchemaCause::NoVersion(self.decoder.subject(part)))?;
        let is_bare = self.decoder.wire_format == WireFormat::Confluent;
        let ResolvedSchema { id, schema, .. } = self.decoder.schema(part, key)?;
        let id = *id;
        let stored = match origins {
            // A key can be made of the old value, which then knows its branches.
            Origins::Records { all, .. } => all
                .get(index)
                .and_then(Option::as_deref)
                .and_then(|stored| self.any.open(part, stored).or_else(|| self.any.open(RecordPart::Value, stored))),
            Origins::Producer | Origins::Unknown => None,
        };
        let origin = match &stored {
            Some((writer, message, payload)) => {
                let writer: &Schema = if writer.id == id { schema } else { &writer.schema };
                match origins {
                    Origins::Records { may_move: true, .. } => Origin::Rearranged(writer, *message, payload),
                    _ => Origin::Payload(writer, *message, payload),
                }
            }
            None if *origins == Origins::Unknown => Origin::Unknown,
            None => Origin::Producer,
        };
        let out = &mut self.buffer;
        out.clear();
        let message = schema.message(choice.and_then(|choice| choice.message.as_deref()));
        let encoded = message.and_then(|message| match part {
            RecordPart::Key if *input != Input::RestProxy => {
                schema.encode_key_from(origin, id, message, text, *input, out)
            }
            _ => schema.encode_from(origin, id, message, text, *input, out),
        });
        if is_bare && encoded.is_ok() {
            schema.remove_length(out);
        }
        self.decoder.work_bytes += out.len();
        let encoded = encoded.map_err(|mismatch| SchemaCause::Mismatch { id, mismatch })?;
        self.doubt = self.doubt.take().or(encoded.doubt);
        *record.part_mut(part) = Some(Bytes::copy_from_slice(out));
        record.remove_frame_header(part);
        Ok(())
    }
}

//! A compiled schema of any language, and the rules that are the same for all languages.

mod csv_fields;
mod encoding;
mod language;
mod spelling;

use std::fmt;
use std::sync::{Arc, OnceLock};

use levada_model::limits::SCHEMA_BYTES_MAX;
use levada_model::{CompatibilityPolicy, ConnectPlaces, SchemaType, Unmarked as _};

pub use self::encoding::Encoded;
pub use self::spelling::{Difference, MovedMessages, SoughtSchema};
use crate::avro::{self, Avro};
use crate::connect::{Wanted, places_of};
use crate::error::{InvalidSchema, Mismatch, printable};
use crate::json_schema::{self, JsonSchema};
use crate::protobuf::{self, Protobuf};
use crate::shape::Shape;
use crate::types::{Message, Reference, Strictness};

/// The maximum number of warnings for one schema.
pub(crate) const WARNINGS_MAX: usize = 20;

/// A compiled schema. Its functions that take `out` append to it, and after an error they may have appended a part.
///
/// No call panics, overflows the stack, or works for longer than its input and the limits allow. Decoding gives compact
/// JSON of at most `JSON_DEPTH_MAX` levels and `DECODED_BYTES_MAX` bytes. That JSON encodes to bytes that decode to the
/// same JSON, unless the value breaks a rule that decoding does not need. The fuzz crate checks this.
pub struct Schema {
    kind: SchemaType,
    text: Arc<str>,
    was_descriptor: bool,
    compiled: Compiled,
    /// Where the first message has logical types of Kafka Connect.
    logical_types: OnceLock<Option<ConnectPlaces>>,
}

enum Compiled {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(Box<JsonSchema>),
}

impl Schema {
    /// Compiles a schema. `references` are all that it needs, also indirectly, each after those that it uses itself.
    /// Protobuf may also be a file descriptor in base64.
    ///
    /// # Errors
    /// If it is invalid, or exceeds a limit.
    pub fn parse(
        kind: SchemaType,
        text: Arc<str>,
        references: &[Reference],
        strictness: Strictness,
    ) -> Result<Self, InvalidSchema> {
        check_size(&text)?;
        let mut text = if text.unmarked().len() < text.len() { text.unmarked().into() } else { text };
        if text.trim().is_empty() {
            return Err(InvalidSchema("the schema is empty".to_owned()));
        }
        let given = text.clone();
        let compiled = compile(kind, &mut text, references, strictness).map_err(|InvalidSchema(cause)| {
            let doubt = language::doubt(kind, &text).map(|doubt| format!("{doubt}; as {kind} it is invalid: "));
            InvalidSchema(printable(doubt.unwrap_or_default() + &cause))
        })?;
        Ok(Self { kind, was_descriptor: text != given, text, compiled, logical_types: OnceLock::new() })
    }

    /// The text of a schema for values of this shape, in which every field may be null. `name` is the full name of its
    /// type. The schema encodes all JSON that the shape describes, but JSON Schema has no NaN and no infinities.
    /// It keeps the form of `previous`, the text of the version before it.
    ///
    /// # Errors
    /// If the language cannot express a name or a type.
    pub fn text_after(
        previous: Option<&str>,
        kind: SchemaType,
        name: &str,
        shape: &Shape,
    ) -> Result<String, InvalidSchema> {
        match kind {
            SchemaType::Avro => avro::text_for(name, shape),
            SchemaType::Protobuf => protobuf::text_for(name, shape),
            SchemaType::Json => Ok(json_schema::text_for(name, shape, previous)),
        }
    }

    pub fn kind(&self) -> SchemaType {
        self.kind
    }

    /// The text to store: the given one without a byte order mark, or the text of a descriptor.
    pub fn text(&self) -> &Arc<str> {
        &self.text
    }

    /// The file descriptor of a Protobuf schema, in base64, unless no record can have that schema.
    pub fn serialized(&self) -> Option<String> {
        self.protobuf()?.serialized()
    }

    /// Bytes that are equal for all spellings of a schema. Docs, defaults and the order of fields count, and references
    /// do not.
    pub fn normal_form(&self) -> Vec<u8> {
        match &self.compiled {
            Compiled::Avro(avro) => avro.normal_form.clone(),
            Compiled::Protobuf(protobuf) => protobuf.normal_form.clone(),
            Compiled::Json(json) => json.normal_form.clone(),
        }
    }

    /// Returns the approximate memory of the schema.
    pub fn size_bytes(&self) -> usize {
        let compiled_bytes = match &self.compiled {
            Compiled::Avro(avro) => avro.size_bytes,
            Compiled::Protobuf(protobuf) => protobuf.size_bytes(),
            Compiled::Json(json) => json.size_bytes(),
        };
        self.text.len() + compiled_bytes
    }

    /// Returns warnings for the schema's author about what the broker ignores or cannot check.
    pub fn warnings(&self) -> Vec<String> {
        let own = match &self.compiled {
            Compiled::Avro(avro) => avro.warnings.clone(),
            Compiled::Protobuf(protobuf) => protobuf.flaw.iter().cloned().collect(),
            Compiled::Json(json) => json.warnings(),
        };
        let all = language::doubt(self.kind, &self.text).into_iter().chain(own);
        all.take(WARNINGS_MAX).map(printable).collect()
    }

    /// Whether [`serialized`](Self::serialized) loses nothing. Options without a definition have no place in a
    /// descriptor.
    pub fn has_exact_descriptor(&self) -> bool {
        matches!(&self.compiled, Compiled::Protobuf(protobuf) if protobuf.is_linked())
    }

    /// Why a reader with this schema cannot read all records of `writer`; nothing if it can. Each reason names the
    /// field and the remedy. `names` are what the reasons call this schema and the writer's, such as "the new schema"
    /// and "version 2".
    pub fn conflicts(&self, writer: &Self, policy: CompatibilityPolicy, names: [&str; 2]) -> Vec<String> {
        let [own, other] = names;
        let lines = match (&self.compiled, &writer.compiled) {
            (Compiled::Avro(reader), Compiled::Avro(writer)) => avro::conflicts(reader, writer, names),
            (Compiled::Protobuf(reader), Compiled::Protobuf(writer)) => reader.conflicts(writer, names),
            (Compiled::Json(reader), Compiled::Json(writer)) => reader.conflicts(writer, policy, names),
            _ => {
                vec![format!("{own} has the type {}, and {other} has {}: use another subject", self.kind, writer.kind)]
            }
        };
        lines.into_iter().map(printable).collect()
    }

    /// The type of the JSON that decoding gives.
    pub fn shape(&self, message: Message) -> Shape {
        self.whole_shape(message).into_stored()
    }

    /// Like [`shape`](Self::shape), but with [`Shape::Connect`] for each logical type.
    pub fn connect_shape(&self, message: Message) -> Shape {
        if message == Message::default() { self.whole_shape(message) } else { self.shape(message) }
    }

    /// Gives the logical types in decoded JSON the wanted form. That JSON is the end of `out`, from `start` on.
    pub fn convert(&self, message: Message, wanted: &Wanted, start: usize, out: &mut Vec<u8>) {
        if let Some(logical_types) = self.logical_types(message) {
            let decoded = String::from_utf8(out.split_off(start)).expect("JSON is UTF-8");
            wanted.write(logical_types, &decoded, out);
        }
    }

    /// Connect writes only the first message of Protobuf, so only that has its logical types.
    fn logical_types(&self, message: Message) -> Option<&ConnectPlaces> {
        if message != Message::default() {
            return None;
        }
        self.logical_types.get_or_init(|| places_of(&self.whole_shape(message))).as_ref()
    }

    fn whole_shape(&self, message: Message) -> Shape {
        match &self.compiled {
            Compiled::Avro(avro) => avro::shape(avro),
            Compiled::Protobuf(protobuf) => protobuf.shape(message),
            Compiled::Json(json) => json.shape(),
        }
    }

    /// The Protobuf message of this full name; the first one without a name.
    ///
    /// # Errors
    /// If there is no such message.
    pub fn message(&self, name: Option<&str>) -> Result<Message, Mismatch> {
        match (name, self.protobuf()) {
            (None, _) => Ok(Message::default()),
            (Some(name), Some(protobuf)) => protobuf.find_message(name),
            (Some(_), None) => {
                Err(Mismatch::new("only Protobuf schemas have messages: remove the name of the message"))
            }
        }
    }

    /// The full name of a Protobuf message.
    pub fn message_name(&self, message: Message) -> Option<&str> {
        self.protobuf()?.message_name(message)
    }

    /// Takes the rest of a frame, after its id or GUID, from the start of `bytes`.
    ///
    /// # Errors
    /// If it names no message of this Protobuf schema.
    #[inline]
    pub fn read_message(&self, bytes: &mut &[u8]) -> Result<Message, Mismatch> {
        self.protobuf().map_or(Ok(Message::default()), |protobuf| protobuf.read_message(bytes))
    }

    /// Appends the JSON of a payload. It uses no other schema than this one, the writer's.
    ///
    /// # Errors
    /// If the payload is not exactly one value of the schema, or its JSON exceeds a limit.
    #[inline]
    pub fn decode(&self, message: Message, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        match &self.compiled {
            Compiled::Avro(avro) => avro::decode(avro, payload, out),
            Compiled::Protobuf(protobuf) => protobuf.decode(message, payload, out),
            Compiled::Json(_) => json_schema::decode(payload, out),
        }
    }

    /// Like [`decode`](Self::decode), but also applies the rules of a JSON Schema.
    ///
    /// # Errors
    /// If decoding fails, or the value breaks a rule.
    #[inline]
    pub fn check(&self, message: Message, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        match &self.compiled {
            Compiled::Json(json) => json.check(payload, out),
            _ => self.decode(message, payload, out),
        }
    }

    #[inline]
    fn protobuf(&self) -> Option<&Protobuf> {
        if let Compiled::Protobuf(protobuf) = &self.compiled { Some(protobuf) } else { None }
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Schema").field("kind", &self.kind).field("text", &self.text).finish_non_exhaustive()
    }
}

/// Compiles a schema. If `text` is a Protobuf descriptor, it is replaced by the source text of that descriptor.
fn compile(
    kind: SchemaType,
    text: &mut Arc<str>,
    references: &[Reference],
    strictness: Strictness,
) -> Result<Compiled, InvalidSchema> {
    Ok(match kind {
        SchemaType::Avro => Compiled::Avro(avro::parse(text, references, strictness)?),
        SchemaType::Json => Compiled::Json(Box::new(JsonSchema::parse(text, references, strictness)?)),
        SchemaType::Protobuf => {
            if let Some(printed) = protobuf::print_serialized(text, references)? {
                check_size(&printed)?;
                *text = printed.into();
            }
            Compiled::Protobuf(Protobuf::parse(text, references)?)
        }
    })
}

fn check_size(text: &str) -> Result<(), InvalidSchema> {
    if text.len() <= SCHEMA_BYTES_MAX {
        return Ok(());
    }
    let detail = format!("the schema has {} bytes: shorten it to {SCHEMA_BYTES_MAX}, or use references", text.len());
    Err(InvalidSchema(detail))
}

//! Protobuf. A library parses a schema; then it becomes tables, with which records are converted directly between their
//! bytes and JSON text.

mod built_in;
mod compatibility;
mod decoder;
mod edits;
mod encoder;
mod files;
mod limits;
mod linker;
mod options;
mod outline;
mod printer;
mod repairs;
mod shapes;
mod source;
mod types;

use std::collections::HashSet;
use std::panic::{UnwindSafe, catch_unwind};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_model::limits::SCHEMA_BYTES_MAX;
use levada_model::{parse_base64, varint};
use prost_reflect::DescriptorPool;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;

pub use self::edits::Numbering;
pub(crate) use self::outline::Outline;
use self::types::{MessageType, Types};
use crate::error::{InvalidSchema, Mismatch, shorten};
use crate::scalars::read_zigzag;
use crate::shape::Shape;
use crate::types::{Input, Message, Reference};

pub(crate) struct Protobuf {
    types: Types,
    /// The encoded `FileDescriptorProto` with full names, and with its options as they are written.
    resolved: Vec<u8>,
    /// The descriptor with the values of its options. `None` if the schema breaks a rule of the linker.
    linked: Option<Vec<u8>>,
    /// The text of the linked descriptor. Unlike its bytes, the text has one order for the entries of maps in options.
    /// Without such a descriptor, it is the tokens of the schema.
    pub(crate) normal_form: Vec<u8>,
    /// Why no record can have the schema. The other fields are then those of a [repaired](repairs) text.
    pub(crate) flaw: Option<String>,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<Self, InvalidSchema> {
        let (files, flaw) = match read(text, references) {
            Ok(files) => (files, None),
            Err(error) => {
                let Some(files) = read_repaired(text, references) else { return Err(error) };
                (files, Some(format!("no record can be read or written with this schema: {error}")))
            }
        };
        let own = files.last().expect("the text is a file");
        printer::check_size(own.encoded_len())?;
        let linked = guard(|| {
            let (_, descriptor) = linker::link(text, references).ok()?;
            Some((descriptor.encode_to_vec(), printer::print(&descriptor).ok()?))
        });
        let (linked, printed) = linked.flatten().unzip();
        let normal_form = printed.unwrap_or_else(|| limits::tokens(text).flat_map(|(_, token)| [" ", token]).collect());
        let types = Types::new(&files, file_of_records(&files, own));
        Ok(Self { types, resolved: own.encode_to_vec(), linked, normal_form: normal_form.into_bytes(), flaw })
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.linked.is_some()
    }

    pub(crate) fn serialized(&self) -> Option<String> {
        match &self.linked {
            _ if self.flaw.is_some() => None,
            Some(descriptor) => Some(STANDARD.encode(descriptor)),
            None => Some(STANDARD.encode(options::without_unread(self.resolved()).encode_to_vec())),
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.types.size_bytes()
            + self.resolved.len()
            + self.linked.as_ref().map_or(0, Vec::len)
            + self.normal_form.len()
    }

    pub(crate) fn outline(&self, outline: Outline) -> String {
        // Different texts can have the same repair.
        if self.flaw.is_some() {
            String::from_utf8_lossy(&self.normal_form).into()
        } else {
            outline.of(&self.resolved())
        }
    }

    /// For each message whose indexes differ in `other` (same outline), returns whether it is the type of a field.
    pub(crate) fn moved_messages(&self, other: &Self) -> Vec<bool> {
        let fields = self.types.own().iter().flat_map(|message| &message.fields);
        let used: HashSet<_> = fields.filter(|field| field.has_message()).map(|field| field.target).collect();
        let moved = self.records().zip(other.records()).filter(|((_, own), (_, other))| own.indexes != other.indexes);
        moved.map(|((id, _), _)| used.contains(&id)).collect()
    }

    /// Whether no map changes the indexes of a message.
    pub(crate) fn has_maps_last(&self) -> bool {
        let is_entry: Vec<_> = self.types.own().iter().map(|message| message.is_map_entry).collect();
        self.types.own().iter().all(|message| message.nested.is_sorted_by_key(|id| is_entry[*id]))
    }

    pub(crate) fn decode(&self, message: Message, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        decoder::decode(&self.types, self.message(message)?, payload, out)
    }

    /// Appends the message indexes and the payload.
    pub(crate) fn encode(&self, message: Message, json: &str, input: Input, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        let found = self.message(message)?;
        let indexes = if message == Message::default() { &[] } else { &found.indexes[..] };
        varint::put_signed(out, indexes.len() as i64);
        indexes.iter().for_each(|index| varint::put_signed(out, (*index).into()));
        encoder::encode(&self.types, found, json, input, out)
    }

    /// The JSON names of a message's fields that differ from their names, each with the name.
    pub(crate) fn json_names(&self, message: Message) -> Vec<(&str, &str)> {
        let Some(found) = self.types.messages.get(message.0 as usize) else { return Vec::new() };
        let names = found.names.iter().map(|(name, index)| (name.as_str(), found.fields[*index].name.as_str()));
        names.filter(|(json_name, name)| json_name != name).collect()
    }

    pub(crate) fn shape(&self, message: Message) -> Shape {
        self.message(message).map_or(Shape::Json, |_| shapes::shape(&self.types, message.0 as usize))
    }

    pub(crate) fn conflicts(&self, writer: &Self, names: [&str; 2]) -> Vec<String> {
        compatibility::conflicts(&self.types, &writer.types, names)
    }

    /// Most serializers count the nested types of the descriptor, which has one for the entries of each map. Java's
    /// serializer may count the messages of the text instead. No record is an entry, so indexes that lead to one are
    /// read in Java's way.
    pub(crate) fn read_message(&self, bytes: &mut &[u8]) -> Result<Message, Mismatch> {
        self.message(Message::default())?;
        let all = *bytes;
        let found = self.follow(bytes, true).or_else(|| {
            *bytes = all;
            self.follow(bytes, false)
        });
        found.ok_or_else(|| {
            Mismatch::new(
                "the message indexes after the schema's id name no message of the schema: check that the producer \
                 writes message indexes, and used this schema",
            )
        })
    }

    pub(crate) fn message_name(&self, message: Message) -> Option<&str> {
        self.message(message).ok().map(|message| &*message.name)
    }

    pub(crate) fn find_message(&self, name: &str) -> Result<Message, Mismatch> {
        let own = self.types.own();
        let id = self.types.ids.get(name.trim_prefix('.'));
        if let Some(id) = id.filter(|id| own.get(**id).is_some_and(|message| !message.is_map_entry)) {
            return Ok(Message(*id as u32));
        }
        let first = &self.message(Message::default())?.name;
        let name = shorten(name);
        Err(Mismatch::new(format!("the schema has no message {name:?}: give a full name, such as {first}")))
    }

    fn resolved(&self) -> FileDescriptorProto {
        FileDescriptorProto::decode(&self.resolved[..]).expect("it was encoded, and has few levels")
    }

    /// The messages that a record can have, with their indexes in the table.
    fn records(&self) -> impl Iterator<Item = (usize, &MessageType)> {
        self.types.own().iter().enumerate().filter(|(_, message)| !message.is_map_entry)
    }

    fn message(&self, message: Message) -> Result<&MessageType, Mismatch> {
        if let Some(flaw) = &self.flaw {
            return Err(Mismatch::new(flaw));
        }
        let own = self.types.own().get(message.0 as usize);
        own.ok_or_else(|| Mismatch::new("the schema defines no message: use a schema that does"))
    }

    /// Takes message indexes, and returns their message.
    fn follow(&self, bytes: &mut &[u8], counts_maps: bool) -> Option<Message> {
        let count = usize::try_from(read_zigzag(bytes).ok()?).ok()?;
        if count == 0 {
            return Some(Message::default());
        }
        let mut level = &self.types.top;
        let mut found = None;
        // A wrong count ends at a message without nested ones.
        for _ in 0..count {
            let index = usize::try_from(read_zigzag(bytes).ok()?).ok()?;
            let id = if counts_maps {
                *level.get(index)?
            } else {
                *level.iter().filter(|id| !self.types.messages[**id].is_map_entry).nth(index)?
            };
            level = &self.types.messages[id].nested;
            found = Some(id);
        }
        found.filter(|id| !self.types.messages[*id].is_map_entry).map(|id| Message(id as u32))
    }
}

/// The text of a file descriptor in base64; none if `text` is something else.
///
/// The libraries get only texts, so that one set of checks protects them. The first text lacks the custom options: to
/// read them, the printer needs their definitions, which that text has or imports.
pub(crate) fn print_serialized(text: &str, references: &[Reference]) -> Result<Option<String>, InvalidSchema> {
    let Some(bytes) = parse_base64(&text.replace(['\r', '\n'], "")) else { return Ok(None) };
    let draft = printer::print(&linker::read_descriptor(&bytes, &DescriptorPool::global())?)?;
    if draft.len() > SCHEMA_BYTES_MAX {
        return Ok(Some(draft));
    }
    let complete = guard(|| {
        let imports: String = draft.lines().filter(|line| line.starts_with("import ")).collect();
        let (pool, _) = linker::link(&draft, references).or_else(|_| linker::link(&imports, references)).ok()?;
        Some(linker::read_descriptor(&bytes, &pool).and_then(|descriptor| printer::print(&descriptor)))
    });
    complete.flatten().unwrap_or(Ok(draft)).map(Some)
}

pub(crate) fn text_for(name: &str, shape: &Shape) -> Result<String, InvalidSchema> {
    let text = shapes::text_for(name, shape)?;
    // Its readers may generate classes. So it keeps all rules: for example, two fields must not differ only in case.
    let linked = guard(|| linker::link(&text, &[]).map(drop)).ok_or_else(compiler_failed).flatten();
    linked.map_err(|error| InvalidSchema(format!("in the generated Protobuf schema, {error}")))?;
    Ok(text)
}

fn read(text: &str, references: &[Reference]) -> Result<Vec<FileDescriptorProto>, InvalidSchema> {
    guard(|| files::read(text, references)).ok_or_else(compiler_failed)?
}

/// Repairs the texts and parses them. Returns `None` if they need no repair, or have other errors too.
fn read_repaired(text: &str, references: &[Reference]) -> Option<Vec<FileDescriptorProto>> {
    let own = repairs::repair(text);
    let others = references
        .iter()
        .map(|reference| Reference { name: reference.name.clone(), text: repairs::repair(&reference.text).into() });
    let others: Vec<_> = others.collect();
    let is_unchanged = own == text && others.iter().zip(references).all(|(new, old)| new.text == old.text);
    if is_unchanged { None } else { read(&own, &others).ok() }
}

/// Returns the file that defines the records. As in Java, a file with only one public import stands for that import.
fn file_of_records<'a>(files: &'a [FileDescriptorProto], own: &'a FileDescriptorProto) -> &'a FileDescriptorProto {
    let has_types = !own.message_type.is_empty() || !own.enum_type.is_empty();
    match (&own.dependency[..], &own.public_dependency[..]) {
        ([name], [_]) if !has_types && own.service.is_empty() && own.extension.is_empty() => {
            files.iter().find(|file| file.name() == name).unwrap_or(own)
        }
        _ => own,
    }
}

/// Runs the libraries. They panic on a few schemas, such as one that defines `google.protobuf.FileOptions` with other
/// types.
fn guard<T>(work: impl FnOnce() -> T + UnwindSafe) -> Option<T> {
    catch_unwind(work).ok()
}

fn compiler_failed() -> InvalidSchema {
    InvalidSchema("the Protobuf compiler failed on the schema: check it with protoc".to_owned())
}

//! The messages and enums of a schema, as tables. Types name each other by index, so nothing here follows a chain of
//! types.

use std::collections::{HashMap, HashSet};

use levada_model::ordered;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::files::scope_of;
use super::options::Options;
use super::printer::camel_case;

pub(super) const VARINT: u8 = 0;
pub(super) const FIXED_64: u8 = 1;
pub(super) const DELIMITED: u8 = 2;
pub(super) const GROUP_START: u8 = 3;
pub(super) const GROUP_END: u8 = 4;
pub(super) const FIXED_32: u8 = 5;

pub(super) const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The years 1 to 9999.
pub(super) const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
pub(super) const DURATION_SECONDS: std::ops::RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

pub(super) struct Types {
    pub(super) package: String,
    /// The messages of the schema's own file, in its order, followed by the imported ones.
    pub(super) messages: Vec<MessageType>,
    own_count: usize,
    /// The own messages that are not nested.
    pub(super) top: Vec<usize>,
    /// The index of each message, by its full name.
    pub(super) ids: HashMap<String, usize>,
    pub(super) enums: Vec<EnumType>,
}

pub(super) struct MessageType {
    pub(super) name: String,
    pub(super) form: Form,
    pub(super) is_map_entry: bool,
    pub(super) indexes: Vec<i32>,
    pub(super) nested: Vec<usize>,
    /// The fields in the order of the text, followed by the extensions.
    pub(super) fields: Vec<Field>,
    /// The numbers of the fields in ascending order, each with the index of its field.
    numbers: Vec<(u32, usize)>,
    /// The index of each field, by its name and by its JSON name.
    pub(super) names: HashMap<String, usize>,
    /// The fields that matter when a record lacks them: JSON has their default, or they are required.
    pub(super) expected: Vec<usize>,
    pub(super) required: Vec<usize>,
    pub(super) oneofs: Vec<String>,
    /// The names that its JSON can have even if the input lacks them: those of its fields, and the defaults of their
    /// enums.
    pub(super) name_bytes: usize,
}

/// The JSON of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Object,
    /// The JSON of the message's only field, as for the wrappers, `Struct` and `ListValue`.
    Wrapper,
    Value,
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Decimal,
}

pub(super) struct Field {
    /// The name of the field. An extension has its full name in square brackets.
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Type,
    /// The index of its message or enum, if it has one.
    pub(super) target: usize,
    pub(super) count: Count,
    /// Whether the field is packed. This matters only for a list of numbers.
    pub(super) is_packed: bool,
    /// The field's oneof, unless the compiler generated that oneof for an `optional` field.
    pub(super) oneof: Option<usize>,
    /// The precision and the scale in Confluent's `field_meta`.
    pub(super) digits: Option<(u32, i32)>,
}

/// How many values a field has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Count {
    /// One value, which the encoding omits if it is the default.
    Implicit,
    Optional,
    Required,
    Repeated,
    Map,
}

pub(super) struct EnumType {
    pub(super) name: String,
    /// The numbers in ascending order, each with its first name.
    symbols: Vec<(i32, String)>,
    pub(super) numbers: HashMap<String, i32>,
    /// Whether it is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

/// What the files declare, while the tables are made. Full names have a leading dot.
#[derive(Default)]
struct Declarations<'a> {
    messages: Vec<Declared<'a>>,
    enums: Vec<(String, &'a EnumDescriptorProto)>,
    /// The extensions by the name of the message that they extend, each with its own name and its file.
    extensions: HashMap<&'a str, Vec<(String, &'a FieldDescriptorProto, &'a FileDescriptorProto)>>,
    /// The index of each message and of each enum.
    targets: HashMap<String, usize>,
}

struct Declared<'a> {
    name: String,
    indexes: Vec<i32>,
    message: &'a DescriptorProto,
    file: &'a FileDescriptorProto,
}

impl Types {
    /// The tables for the result of [`files::read`](super::files::read). Records have the messages of `own`, which is
    /// one of `files`.
    pub(super) fn new(files: &[FileDescriptorProto], own: &FileDescriptorProto) -> Self {
        let mut all = Declarations::default();
        for file in files {
            let scope = scope_of(file);
            all.add_messages(file, &scope, &[], &file.message_type);
            all.add_others(file, &scope, &file.enum_type, &file.extension);
        }
        ordered::sort_by_key(&mut all.messages, |declared| !std::ptr::eq(declared.file, own));
        all.targets = all.messages.iter().map(|declared| declared.name.clone()).zip(0..).collect();
        all.targets.extend(all.enums.iter().map(|(name, _)| name.clone()).zip(0..));
        let own_count = all.messages.partition_point(|declared| std::ptr::eq(declared.file, own));
        let messages: Vec<_> = all.messages.iter().map(|declared| MessageType::new(declared, &all)).collect();
        Self {
            package: own.package().to_owned(),
            own_count,
            top: (0..own_count).filter(|id| messages[*id].indexes.len() == 1).collect(),
            ids: messages.iter().map(|message| message.name.clone()).zip(0..).collect(),
            messages,
            enums: all.enums.iter().map(|(name, symbols)| EnumType::new(&name[1..], symbols)).collect(),
        }
    }

    /// The messages of the schema's own file.
    pub(super) fn own(&self) -> &[MessageType] {
        &self.messages[..self.own_count]
    }

    /// The message that the `type_url` of an `Any` names.
    pub(super) fn find_packed(&self, url: &str) -> Option<&MessageType> {
        self.ids.get(url.rsplit_once('/')?.1).map(|id| &self.messages[*id])
    }

    /// What the text calls the type of one value of this field.
    pub(super) fn type_name(&self, field: &Field) -> String {
        match field.kind {
            Type::Message => self.messages[field.target].name.clone(),
            Type::Group => format!("group {}", self.messages[field.target].name),
            Type::Enum => self.enums[field.target].name.clone(),
            scalar => type_keyword(scalar),
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        /// A row, and its entries in hash maps.
        const ROW_BYTES: usize = 200;
        let messages = self.messages.iter().flat_map(|message| {
            [&message.name, &message.name].into_iter().chain(message.names.keys()).chain(&message.oneofs)
        });
        let enums = self.enums.iter().flat_map(|symbols| symbols.numbers.keys().chain([&symbols.name]));
        messages.chain(enums).map(|name| ROW_BYTES + 2 * name.len()).sum()
    }
}

impl<'a> Declarations<'a> {
    fn add_messages(&mut self, file: &'a FileDescriptorProto, scope: &str, outer: &[i32], list: &'a [DescriptorProto]) {
        for (index, message) in (0..).zip(list) {
            let name = format!("{scope}.{}", message.name());
            let indexes = [outer, &[index]].concat();
            self.messages.push(Declared { name: name.clone(), indexes: indexes.clone(), message, file });
            self.add_messages(file, &name, &indexes, &message.nested_type);
            self.add_others(file, &name, &message.enum_type, &message.extension);
        }
    }

    fn add_others(
        &mut self,
        file: &'a FileDescriptorProto,
        scope: &str,
        enums: &'a [EnumDescriptorProto],
        extensions: &'a [FieldDescriptorProto],
    ) {
        self.enums.extend(enums.iter().map(|symbols| (format!("{scope}.{}", symbols.name()), symbols)));
        for field in extensions {
            let name = format!("{scope}.{}", field.name());
            self.extensions.entry(field.extendee()).or_default().push((format!("[{}]", &name[1..]), field, file));
        }
    }
}

impl MessageType {
    fn new(Declared { name, indexes, message, file }: &Declared<'_>, all: &Declarations<'_>) -> Self {
        let mut fields = Vec::new();
        let mut names = HashMap::new();
        let mut name_bytes = 0;
        for declared in &message.field {
            let mut row = Field::new(declared.name(), declared, file, all);
            let has_presence = file.syntax() != "proto3" || declared.oneof_index.is_some() || row.has_message();
            if row.count == Count::Optional && !has_presence {
                row.count = Count::Implicit;
            }
            row.digits =
                declared.options.as_ref().and_then(|options| digits(&Options::read(&options.uninterpreted_option)));
            name_bytes += row.name.len();
            if row.kind == Type::Enum {
                name_bytes += all.enums[row.target].1.value.first().map_or(0, |default| default.name().len());
            }
            names.insert(declared.json_name.clone().unwrap_or_else(|| camel_case(declared.name())), fields.len());
            fields.push(row);
        }
        let expected = (0..fields.len()).filter(|index| fields[*index].count != Count::Optional).collect();
        // An extension counts if the message allows its number, and no earlier field has that number.
        let mut taken: HashSet<_> = message.field.iter().map(FieldDescriptorProto::number).collect();
        for (name, field, file) in all.extensions.get(name.as_str()).into_iter().flatten() {
            let mut allowed = message.extension_range.iter().map(|range| range.start()..range.end());
            if allowed.any(|range| range.contains(&field.number())) && taken.insert(field.number()) {
                fields.push(Field::new(name, field, file, all));
            }
        }
        // A declared name wins over the JSON name of another field.
        names.extend(fields.iter().map(|field| field.name.clone()).zip(0..));
        let mut numbers: Vec<_> = fields.iter().map(|field| field.number).zip(0..).collect();
        ordered::sort(&mut numbers);
        Self {
            name: name[1..].to_owned(),
            form: Form::of(file.name(), message.name()),
            is_map_entry: is_map_entry(message),
            indexes: indexes.clone(),
            nested: message
                .nested_type
                .iter()
                .map(|nested| all.targets[&format!("{name}.{}", nested.name())])
                .collect(),
            required: (0..fields.len()).filter(|index| fields[*index].count == Count::Required).collect(),
            oneofs: message.oneof_decl.iter().map(|oneof| oneof.name().to_owned()).collect(),
            fields,
            numbers,
            names,
            expected,
            name_bytes,
        }
    }

    /// The index of the field with this number.
    #[inline]
    pub(super) fn find(&self, number: u32) -> Option<usize> {
        // Most messages count their fields from 1.
        match self.numbers.get((number as usize).wrapping_sub(1)) {
            Some((found, index)) if *found == number => Some(*index),
            _ => self.numbers.binary_search_by_key(&number, |(number, _)| *number).ok().map(|at| self.numbers[at].1),
        }
    }

    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.find(number).map(|index| &self.fields[index])
    }
}

impl Form {
    /// Returns the JSON form of a message. Only a built-in file is sure to have the fields that a special form needs.
    fn of(file: &str, message: &str) -> Self {
        match (file, message) {
            ("google/protobuf/wrappers.proto", _) | ("google/protobuf/struct.proto", "Struct" | "ListValue") => {
                Self::Wrapper
            }
            ("google/protobuf/struct.proto", "Value") => Self::Value,
            ("google/protobuf/any.proto", _) => Self::Any,
            ("google/protobuf/timestamp.proto", _) => Self::Timestamp,
            ("google/protobuf/duration.proto", _) => Self::Duration,
            ("google/protobuf/field_mask.proto", _) => Self::FieldMask,
            ("confluent/type/decimal.proto", _) => Self::Decimal,
            _ => Self::Object,
        }
    }
}

impl Field {
    fn new(name: &str, declared: &FieldDescriptorProto, file: &FileDescriptorProto, all: &Declarations<'_>) -> Self {
        let target = declared.type_name.as_ref().map_or(0, |name| all.targets[name]);
        let is_entry = declared.r#type() == Type::Message && is_map_entry(all.messages[target].message);
        let is_packed =
            declared.options.as_ref().and_then(|options| options.packed).unwrap_or(file.syntax() == "proto3");
        Self {
            name: name.to_owned(),
            number: declared.number() as u32,
            kind: declared.r#type(),
            target,
            count: match declared.label() {
                Label::Optional => Count::Optional,
                Label::Required => Count::Required,
                Label::Repeated if is_entry => Count::Map,
                Label::Repeated => Count::Repeated,
            },
            is_packed,
            oneof: if declared.proto3_optional() { None } else { declared.oneof_index.map(|index| index as usize) },
            digits: None,
        }
    }

    /// The wire type of one value.
    #[inline]
    pub(super) fn wire_type(&self) -> u8 {
        match self.kind {
            Type::Double | Type::Fixed64 | Type::Sfixed64 => FIXED_64,
            Type::Float | Type::Fixed32 | Type::Sfixed32 => FIXED_32,
            Type::String | Type::Bytes | Type::Message => DELIMITED,
            Type::Group => GROUP_START,
            _ => VARINT,
        }
    }

    #[inline]
    pub(super) fn has_message(&self) -> bool {
        matches!(self.kind, Type::Message | Type::Group)
    }

    /// Whether its values are numbers on the wire, which a list can pack.
    #[inline]
    pub(super) fn is_numeric(&self) -> bool {
        !matches!(self.wire_type(), DELIMITED | GROUP_START)
    }
}

impl EnumType {
    fn new(name: &str, declared: &EnumDescriptorProto) -> Self {
        let mut symbols: Vec<_> =
            declared.value.iter().map(|value| (value.number(), value.name().to_owned())).collect();
        let numbers = symbols.iter().map(|(number, name)| (name.clone(), *number)).collect();
        ordered::sort_by_key(&mut symbols, |(number, _)| *number);
        symbols.dedup_by_key(|(number, _)| *number);
        Self { is_null: name == "google.protobuf.NullValue", name: name.to_owned(), symbols, numbers }
    }

    #[inline]
    pub(super) fn symbol(&self, number: i32) -> Option<&str> {
        self.symbols.binary_search_by_key(&number, |(number, _)| *number).ok().map(|at| &*self.symbols[at].1)
    }
}

/// The word for a scalar type, such as `int32`.
pub(super) fn type_keyword(scalar: Type) -> String {
    scalar.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn digits(options: &Options) -> Option<(u32, i32)> {
    let precision = options.parameter("precision")?.parse().ok().filter(|precision| *precision > 0)?;
    Some((precision, options.parameter("scale")?.parse().ok()?))
}

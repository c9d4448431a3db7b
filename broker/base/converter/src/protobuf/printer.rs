//! Writes the text of a `FileDescriptorProto`, without its file name, comments and default JSON names. Parsing the text
//! returns the descriptor, with the same order of nested types: message indexes depend on that order.
//!
//! The descriptor may be invalid. The printer only ensures that no name can become other syntax; the text is checked
//! like any other.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{Display, Write as _};

use levada_model::limits::SCHEMA_BYTES_MAX;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{DynamicMessage, Kind, Value};

use super::limits::{NO_EDITIONS, full_name, string_length};
use super::types::type_keyword;
use crate::error::{InvalidSchema, shorten};
use crate::names::{is_identifier, split_name};

/// The maximum length of the output. Full names and indentation make it longer than the original text.
const TEXT_BYTES_MAX: usize = 8 * SCHEMA_BYTES_MAX;
/// The end of a message's range that the text writes as `max`.
const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;

/// A part of the descriptor. Only dynamic messages keep custom options.
#[derive(Clone, Copy)]
struct Node<'a>(&'a DynamicMessage);

struct Printer<'a> {
    text: String,
    depth: usize,
    package: &'a str,
    is_proto3: bool,
}

/// The messages that a file or a message defines. Maps and groups define theirs where their field is.
struct Scope<'a> {
    name: String,
    messages: Vec<Node<'a>>,
    indexes: HashMap<&'a str, usize>,
    printed: usize,
}

pub(super) fn print(descriptor: &DynamicMessage) -> Result<String, InvalidSchema> {
    let file = Node(descriptor);
    let is_proto3 = match file.text("syntax") {
        "proto3" => true,
        "proto2" | "" => false,
        "editions" => return Err(InvalidSchema(NO_EDITIONS.to_owned())),
        other => return Err(wrong("syntax", other)),
    };
    let mut printer = Printer { text: String::new(), depth: 0, package: file.text("package"), is_proto3 };
    printer.file(file)?;
    Ok(printer.text)
}

/// How an option in this package names an extension. In `io.confluent.x`, `confluent.field_meta` would be searched in
/// `io`.
pub(super) fn option_name(extension: &str, package: &str) -> String {
    let is_shadowed = package.split('.').skip(1).any(|part| extension.split('.').next() == Some(part));
    format!("({}{extension})", if is_shadowed { "." } else { "" })
}

/// The name without underscores, and with a capital after each.
pub(super) fn camel_case(name: &str) -> String {
    let letters = name.chars().zip(std::iter::once(' ').chain(name.chars())).filter(|(letter, _)| *letter != '_');
    letters.map(|(letter, before)| if before == '_' { letter.to_ascii_uppercase() } else { letter }).collect()
}

impl<'a> Printer<'a> {
    fn file(&mut self, file: Node<'a>) -> Result<(), InvalidSchema> {
        self.line(format_args!("syntax = \"proto{}\";", if self.is_proto3 { 3 } else { 2 }))?;
        let mut scope = Scope::new("", self.package, file.list("message_type"))?;
        if !self.package.is_empty() {
            self.line(format_args!("package {};", file.path("package")?))?;
        }
        self.separate();
        let mut kinds = HashMap::new();
        for (list, kind) in [("public_dependency", "public "), ("weak_dependency", "weak ")] {
            kinds.extend(file.values(list).iter().filter_map(Value::as_i32).map(|index| (index, kind)));
        }
        for (index, import) in (0..).zip(file.texts("dependency")) {
            self.line(format_args!("import {}{};", kinds.get(&index).unwrap_or(&""), quote(import)))?;
        }
        self.separate();
        self.option_lines(file)?;
        self.definitions(file, &mut scope)?;
        for service in file.list("service") {
            self.open(format_args!("service {}", service.name()?), service)?;
            service.list("method").try_for_each(|method| self.method(method))?;
            self.close()?;
        }
        self.text.truncate(self.text.trim_end().len() + 1);
        Ok(())
    }

    /// The extensions, the remaining messages and the enums of a file or a message.
    fn definitions(&mut self, parent: Node<'a>, scope: &mut Scope<'a>) -> Result<(), InvalidSchema> {
        for field in parent.list("extension") {
            self.messages_before(field, scope)?;
            self.separate();
            self.line(format_args!("extend {} {{", field.path("extendee")?))?;
            self.depth += 1;
            self.field(field, scope)?;
            self.close()?;
        }
        self.messages_until(scope.messages.len(), scope)?;
        for symbols in parent.list("enum_type") {
            self.open(format_args!("enum {}", symbols.name()?), symbols)?;
            for value in symbols.list("value") {
                let options = bracket(self.options(value)?);
                self.line(format_args!("{} = {}{options};", value.name()?, value.number("number")))?;
            }
            self.reserved(symbols, 0, i32::MAX.into())?;
            self.close()?;
        }
        Ok(())
    }

    fn messages_until(&mut self, end: usize, scope: &mut Scope<'a>) -> Result<(), InvalidSchema> {
        while scope.printed < end {
            let message = scope.messages[scope.printed];
            scope.printed += 1;
            self.open(format_args!("message {}", message.name()?), message)?;
            self.body(message, &scope.name)?;
        }
        Ok(())
    }

    /// Prints the messages before the one that this field defines, if it defines one.
    fn messages_before(&mut self, field: Node<'a>, scope: &mut Scope<'a>) -> Result<(), InvalidSchema> {
        self.messages_until(scope.defined_by(field).unwrap_or(0), scope)
    }

    /// The rest of a message or a group, after its options.
    fn body(&mut self, message: Node<'a>, outer: &str) -> Result<(), InvalidSchema> {
        let mut scope = Scope::new(outer, message.name()?, message.list("nested_type"))?;
        let fields: Vec<_> = message.list("field").collect();
        for run in fields.chunk_by(|a, b| a.oneof().is_some() && a.oneof() == b.oneof()) {
            if let Some(first) = run.iter().find(|field| scope.defined_by(**field).is_some()) {
                self.messages_before(*first, &mut scope)?;
            }
            let Some(index) = run[0].oneof() else {
                self.field(run[0], &mut scope)?;
                continue;
            };
            let oneof = message.values("oneof_decl").get(index as usize).and_then(Value::as_message).map(Node);
            let oneof = oneof.ok_or_else(|| wrong("oneof_index", &index.to_string()))?;
            self.open(format_args!("oneof {}", oneof.name()?), oneof)?;
            run.iter().try_for_each(|field| self.field(*field, &mut scope))?;
            self.close()?;
        }
        self.reserved(message, 1, FIELD_NUMBER_MAX)?;
        for numbers in message.list("extension_range") {
            let options = bracket(self.options(numbers)?);
            let (start, end) = numbers.range(1, FIELD_NUMBER_MAX);
            self.line(format_args!("extensions {start} to {end}{options};"))?;
        }
        self.definitions(message, &mut scope)?;
        self.close()
    }

    fn field(&mut self, field: Node<'a>, scope: &mut Scope<'a>) -> Result<(), InvalidSchema> {
        let name = field.name()?;
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.oneof().is_some() || self.is_proto3 && !field.flag("proto3_optional") => "",
            Label::Optional => "optional ",
        };
        let mut options = Vec::new();
        if field.get("default_value").is_some() {
            options.push(format!("default = {}", field.default_value()?));
        }
        if field.get("json_name").is_some() && field.text("json_name") != camel_case(name) {
            options.push(format!("json_name = {}", quote(field.text("json_name"))));
        }
        options.extend(self.options(field)?);
        let rest = format!("= {}{}", field.number("number"), bracket(options));
        if scope.defined_by(field) != Some(scope.printed) {
            if field.kind() == Some(Type::Group) {
                let rule = "the order of nested types has no text: declare this group after the other fields";
                return Err(InvalidSchema(format!("at the group {}, {rule}", shorten(name))));
            }
            return self.line(format_args!("{label}{} {name} {rest};", field.type_name()?));
        }
        let defined = scope.messages[scope.printed];
        scope.printed += 1;
        if field.kind() == Some(Type::Group) {
            self.open(format_args!("{label}group {} {rest}", defined.name()?), defined)?;
            return self.body(defined, &scope.name);
        }
        let types: Result<Vec<_>, _> = defined.list("field").map(Node::type_name).collect();
        self.line(format_args!("map<{}> {name} {rest};", types?.join(", ")))
    }

    fn reserved(&mut self, parent: Node<'a>, past_end: i64, max: i64) -> Result<(), InvalidSchema> {
        for numbers in parent.list("reserved_range") {
            match numbers.range(past_end, max) {
                (start, end) if start == end => self.line(format_args!("reserved {start};"))?,
                (start, end) => self.line(format_args!("reserved {start} to {end};"))?,
            }
        }
        parent.texts("reserved_name").try_for_each(|name| self.line(format_args!("reserved {};", quote(name))))
    }

    fn method(&mut self, method: Node<'a>) -> Result<(), InvalidSchema> {
        let [input, output] =
            ["client_streaming", "server_streaming"].map(|side| if method.flag(side) { "stream " } else { "" });
        let request = format!("({input}{})", method.path("input_type")?);
        let response = format!("({output}{})", method.path("output_type")?);
        let head = format!("rpc {}{request} returns {response}", method.name()?);
        if self.options(method)?.is_empty() {
            return self.line(format_args!("{head};"));
        }
        self.open(head, method)?;
        self.close()
    }

    /// Each as `name = value`. Options whose definitions the schema does not import are left out.
    fn options(&self, node: Node<'a>) -> Result<Vec<String>, InvalidSchema> {
        let Some(options) = node.get("options").and_then(Value::as_message) else { return Ok(Vec::new()) };
        let fields = options.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
        let custom = options
            .extensions()
            .map(|(field, value)| (option_name(field.full_name(), self.package), field.kind(), value));
        assignments(fields.filter(|(name, ..)| name != "uninterpreted_option").chain(custom), " =")
    }

    fn option_lines(&mut self, node: Node<'a>) -> Result<(), InvalidSchema> {
        self.options(node)?.iter().try_for_each(|option| self.line(format_args!("option {option};")))
    }

    /// Begins a block, with the options of its node.
    fn open(&mut self, head: impl Display, node: Node<'a>) -> Result<(), InvalidSchema> {
        self.separate();
        self.line(format_args!("{head} {{"))?;
        self.depth += 1;
        self.option_lines(node)
    }

    fn close(&mut self) -> Result<(), InvalidSchema> {
        self.depth -= 1;
        self.line("}")
    }

    /// Adds an empty line, unless there is one or a block has just begun.
    fn separate(&mut self) {
        if !self.text.ends_with("\n\n") && !self.text.ends_with("{\n") {
            self.text.push('\n');
        }
    }

    fn line(&mut self, line: impl Display) -> Result<(), InvalidSchema> {
        writeln!(self.text, "{:1$}{line}", "", 2 * self.depth).expect("a string accepts all text");
        check_size(self.text.len())
    }
}

impl<'a> Scope<'a> {
    fn new(outer: &str, name: &str, messages: impl Iterator<Item = Node<'a>>) -> Result<Self, InvalidSchema> {
        let name = full_name(outer, name).map_err(InvalidSchema)?;
        let messages: Vec<_> = messages.collect();
        let indexes = messages.iter().map(|message| message.text("name")).zip(0..).collect();
        Ok(Self { name, messages, indexes, printed: 0 })
    }

    /// The index of the message that this field defines, if it is a group or a map.
    fn defined_by(&self, field: Node<'a>) -> Option<usize> {
        let path = field.text("type_name");
        let (outer, name) = split_name(path);
        let index = *self.indexes.get(name)?;
        let is_map = self.messages[index].get("options").and_then(Value::as_message).is_some_and(|options| {
            Node(options).flag("map_entry")
                && field.label() == Label::Repeated
                && name == camel_case(&format!("_{}Entry", field.text("name")))
        });
        let is_here =
            if path.starts_with('.') { self.name == outer.trim_start_matches('.') } else { self.name.ends_with(outer) };
        (is_here && (is_map || field.kind() == Some(Type::Group))).then_some(index)
    }
}

impl<'a> Node<'a> {
    /// The value of a field that is set.
    fn get(self, field: &str) -> Option<&'a Value> {
        match self.0.get_field_by_name(field)? {
            Cow::Borrowed(value) => Some(value),
            Cow::Owned(_) => None,
        }
    }

    fn text(self, field: &str) -> &'a str {
        self.get(field).and_then(Value::as_str).unwrap_or("")
    }

    fn flag(self, field: &str) -> bool {
        self.get(field).and_then(Value::as_bool).unwrap_or(false)
    }

    fn number(self, field: &str) -> i32 {
        self.get(field).and_then(|value| value.as_i32().or(value.as_enum_number())).unwrap_or(0)
    }

    fn values(self, field: &str) -> &'a [Value] {
        self.get(field).and_then(Value::as_list).unwrap_or(&[])
    }

    fn texts(self, field: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.values(field).iter().filter_map(Value::as_str)
    }

    fn list(self, field: &str) -> impl Iterator<Item = Self> + use<'a> {
        self.values(field).iter().filter_map(Value::as_message).map(Node)
    }

    fn name(self) -> Result<&'a str, InvalidSchema> {
        let name = self.text("name");
        if is_identifier(name) { Ok(name) } else { Err(wrong("name", name)) }
    }

    /// A name with dots.
    fn path(self, field: &str) -> Result<&'a str, InvalidSchema> {
        let path = self.text(field);
        let is_valid = path.trim_prefix('.').split('.').all(is_identifier);
        if is_valid { Ok(path) } else { Err(wrong(field, path)) }
    }

    /// The first and the last number of a range whose end is `past_end` after its last number.
    fn range(self, past_end: i64, max: i64) -> (String, String) {
        let last = i64::from(self.number("end")) - past_end;
        (self.number("start").to_string(), if last >= max { "max".to_owned() } else { last.to_string() })
    }

    fn kind(self) -> Option<Type> {
        Type::try_from(self.number("type")).ok()
    }

    fn label(self) -> Label {
        Label::try_from(self.number("label")).unwrap_or(Label::Optional)
    }

    /// The index of a field's oneof, unless the compiler made that oneof for an `optional` field.
    fn oneof(self) -> Option<i32> {
        if self.flag("proto3_optional") { None } else { self.get("oneof_index")?.as_i32() }
    }

    fn type_name(self) -> Result<String, InvalidSchema> {
        match self.kind() {
            None | Some(Type::Message | Type::Enum | Type::Group) => self.path("type_name").map(str::to_owned),
            Some(scalar) => Ok(type_keyword(scalar)),
        }
    }

    fn default_value(self) -> Result<String, InvalidSchema> {
        let value = self.text("default_value");
        // The descriptor has bytes with their escapes.
        let escaped = format!("\"{value}\"");
        match self.kind() {
            Some(Type::String) => Ok(quote(value)),
            Some(Type::Bytes) if string_length(escaped.as_bytes()) == Some(escaped.len()) => Ok(escaped),
            _ if value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.+-".contains(&byte)) => {
                Ok(value.to_owned())
            }
            _ => Err(wrong("default_value", value)),
        }
    }
}

/// One text for each value of these fields, and for each element of their lists and maps.
fn assignments<'a>(
    fields: impl Iterator<Item = (String, Kind, &'a Value)>,
    sign: &str,
) -> Result<Vec<String>, InvalidSchema> {
    let mut all = Vec::new();
    let mut size = 0;
    for (name, kind, value) in fields {
        let start = all.len();
        let elements = match (value, &kind) {
            (Value::List(list), _) => Cow::Borrowed(&list[..]),
            (Value::Map(map), Kind::Message(entry)) => map
                .iter()
                .map(|(key, value)| {
                    let mut entry = DynamicMessage::new(entry.clone());
                    entry.set_field_by_number(1, key.clone().into());
                    entry.set_field_by_number(2, value.clone());
                    Value::Message(entry)
                })
                .collect(),
            _ => Cow::Borrowed(std::slice::from_ref(value)),
        };
        for element in elements.iter() {
            let assignment = format!("{name}{sign} {}", constant(element, &kind)?);
            size += assignment.len();
            check_size(size)?;
            all.push(assignment);
        }
        if let Value::Map(_) = value {
            all[start..].sort_unstable();
        }
    }
    Ok(all)
}

/// A value in Protobuf's text format. The library's own writer has no fixed order for maps.
fn constant(value: &Value, kind: &Kind) -> Result<String, InvalidSchema> {
    Ok(match value {
        Value::String(text) => quote(text),
        Value::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::F32(number) => format!("{number:?}").to_lowercase(),
        Value::F64(number) => format!("{number:?}").to_lowercase(),
        Value::EnumNumber(number) => {
            let symbol = kind.as_enum().and_then(|symbols| symbols.get_value(*number));
            symbol.map_or(number.to_string(), |symbol| symbol.name().to_owned())
        }
        Value::Message(message) => {
            let fields = message.fields().map(|(field, value)| match field.kind() {
                Kind::Message(group) if field.is_group() => (group.name().to_owned(), field.kind(), value),
                kind => (field.name().to_owned(), kind, value),
            });
            let custom = message.extensions().map(|(field, value)| (field.json_name().to_owned(), field.kind(), value));
            format!("{{ {} }}", assignments(fields.chain(custom), ":")?.join(", "))
        }
        other => other.to_string(),
    })
}

fn bracket(options: Vec<String>) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(letter.escape_default()),
            _ if letter.is_control() => quoted.extend(letter.to_string().bytes().map(|byte| format!("\\{byte:03o}"))),
            _ => quoted.push(letter),
        }
    }
    quoted + "\""
}

pub(super) fn check_size(bytes: usize) -> Result<(), InvalidSchema> {
    if bytes <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(InvalidSchema(format!("with full names, the schema has more than {TEXT_BYTES_MAX} bytes: shorten it")))
}

fn wrong(field: &str, value: &str) -> InvalidSchema {
    InvalidSchema(format!("the descriptor has the invalid {field} {:?}: generate it with protoc", shorten(value)))
}

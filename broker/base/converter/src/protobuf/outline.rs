//! A text that is equal for the spellings which Confluent's code gives one schema. Java prints a `oneof` after the
//! other fields, and nested messages last. It writes a map as a message, and the names of types in full or in short.
//!
//! Unlike the normal form, an outline is never stored, so it may change. Not here: where the types of maps stand among
//! the nested messages, which only message indexes show.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use levada_model::ordered;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    UninterpretedOption,
};

use super::files::scope_of;
use super::options::Options;
use super::printer::camel_case;
use super::types::{is_map_entry, type_keyword};

/// What an outline leaves out.
#[derive(Clone, Copy)]
pub(crate) struct Outline {
    /// The order of fields and of the values of enums, as with Confluent's `normalize`.
    pub(crate) ignores_order: bool,
    /// The options that Confluent's registry drops from a descriptor.
    pub(crate) ignores_custom_options: bool,
}

/// The text of the options of any part of a descriptor. Their types have no common trait.
macro_rules! options {
    ($outline:expr, $part:expr) => {
        $outline.options($part.options.as_ref().map_or(&[], |options| &options.uninterpreted_option))
    };
}

impl Outline {
    pub(super) fn of(self, file: &FileDescriptorProto) -> String {
        let weak: HashSet<_> = file.weak_dependency.iter().copied().collect();
        let public: HashSet<_> = file.public_dependency.iter().copied().collect();
        // Confluent's registry drops weak imports.
        let imports = (0..).zip(&file.dependency).filter(|(index, _)| !weak.contains(index));
        let imports = distinct(imports.map(|(index, name)| (name, public.contains(&index))));
        let scope = scope_of(file);
        let mut text = format!("{} {scope} {imports:?}{}\n", file.syntax() == "proto3", options!(self, file));
        self.definitions(&scope, file.message_type.iter(), &file.enum_type, &file.extension, &mut text);
        text.extend(file.service.iter().map(|service| self.service(service)));
        text
    }

    fn definitions<'a>(
        self,
        scope: &str,
        messages: impl Iterator<Item = &'a DescriptorProto>,
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
        text: &mut String,
    ) {
        for message in messages {
            self.message(&format!("{scope}.{}", message.name()), message, text);
        }
        text.extend(enums.iter().map(|symbols| self.symbols(symbols)));
        let extensions =
            extensions.iter().map(|field| field.extendee().to_owned() + &self.field(field, &type_of(field)));
        text.extend(distinct(extensions));
    }

    fn message(self, name: &str, message: &DescriptorProto, text: &mut String) {
        let ranges = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let reserved = reserved(ranges, &message.reserved_name);
        let extended = message.extension_range.iter().map(|range| (range.start(), range.end(), options!(self, range)));
        let extended = distinct(extended);
        writeln!(text, "message {name} {reserved} {extended:?}{} {{", options!(self, message)).expect("it is a string");
        let mut fields: Vec<_> = message.field.iter().collect();
        if self.ignores_order {
            ordered::sort_by_key(&mut fields, |field| field.number());
        } else {
            ordered::sort_by_key(&mut fields, |field| oneof_of(field));
        }
        let entries = message.nested_type.iter().filter(|nested| is_map_entry(nested));
        let entries: HashMap<_, _> = entries.map(|entry| (format!("{name}.{}", entry.name()), entry)).collect();
        for field in fields {
            if let Some(oneof) = oneof_of(field).and_then(|index| message.oneof_decl.get(index as usize)) {
                text.push_str(oneof.name());
            }
            let kind = match entries.get(field.type_name()) {
                Some(entry) if field.label() == Label::Repeated => {
                    format!("map{:?}", entry.field.iter().map(type_of).collect::<Vec<_>>())
                }
                _ => type_of(field),
            };
            text.push_str(&self.field(field, &kind));
        }
        let nested = message.nested_type.iter().filter(|nested| !is_map_entry(nested));
        self.definitions(name, nested, &message.enum_type, &message.extension, text);
        text.push_str("}\n");
    }

    fn field(self, field: &FieldDescriptorProto, kind: &str) -> String {
        let json_name = field.json_name.clone().unwrap_or_else(|| camel_case(field.name()));
        let label = (field.label(), field.proto3_optional());
        format!(" {label:?} {kind} {} {} {json_name:?}{}\n", field.name(), field.number(), options!(self, field))
    }

    fn symbols(self, symbols: &EnumDescriptorProto) -> String {
        let mut values: Vec<_> =
            symbols.value.iter().map(|value| (value.number(), value.name(), options!(self, value))).collect();
        if self.ignores_order {
            ordered::sort(&mut values);
        }
        let ranges = symbols.reserved_range.iter().map(|range| (range.start(), range.end()));
        let reserved = reserved(ranges, &symbols.reserved_name);
        format!("enum {} {reserved} {values:?}{}\n", symbols.name(), options!(self, symbols))
    }

    fn service(self, service: &ServiceDescriptorProto) -> String {
        let methods = service.method.iter().map(|method| {
            let streams = [method.client_streaming(), method.server_streaming()];
            (method.name(), method.input_type(), method.output_type(), streams, options!(self, method))
        });
        format!("service {} {:?}{}\n", service.name(), methods.collect::<Vec<_>>(), options!(self, service))
    }

    fn options(self, list: &[UninterpretedOption]) -> String {
        let mut options = Options::read(list);
        if self.ignores_custom_options {
            options.remove_custom();
        }
        options.to_string()
    }
}

/// Java writes each end from the highest number of a field on as `max`, which an enum reads as a higher number.
fn reserved(ranges: impl Iterator<Item = (i32, i32)>, names: &[String]) -> String {
    let ranges = distinct(ranges.map(|(start, end)| (start, end.min((1 << 29) - 1))));
    format!("{ranges:?} {:?}", distinct(names.iter()))
}

/// Returns the items in ascending order, without duplicates.
fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<_> = items.collect();
    ordered::sort(&mut items);
    items.dedup();
    items
}

fn oneof_of(field: &FieldDescriptorProto) -> Option<i32> {
    if field.proto3_optional() { None } else { field.oneof_index }
}

fn type_of(field: &FieldDescriptorProto) -> String {
    match field.r#type() {
        Type::Message | Type::Enum => field.type_name().to_owned(),
        other => type_keyword(other) + field.type_name(),
    }
}

//! Whether a reader can read the records of a writer, by the rules that Confluent documents. Fields match by their
//! numbers, and messages by their full names. Names of fields and values of enums do not matter, because the bytes lack
//! them.

use std::collections::{BTreeMap, HashSet, VecDeque};

use levada_model::cancellation_point;
use levada_model::limits::{PROBLEM_ERRORS_MAX, SCHEMA_STEPS_MAX};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::limits::ITEMS_MAX;
use super::types::{Count, Field, MessageType, Types};

// A step is one visit of a message or a field. Each of those in the two schemas gets at most four.
const _: () = assert!(2 * 4 * ITEMS_MAX <= SCHEMA_STEPS_MAX);

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    names: [&'a str; 2],
    /// The writer's messages that are still to compare: its own, and the imported ones that their fields use.
    pending: VecDeque<usize>,
    seen: HashSet<usize>,
    lines: Vec<String>,
}

pub(super) fn conflicts(reader: &Types, writer: &Types, names: [&str; 2]) -> Vec<String> {
    let [own, other] = names;
    if reader.package != writer.package {
        let found = format!("the package is {:?} in {own}, and {:?} in {other}", reader.package, writer.package);
        return vec![format!("{found}: keep the package, or use another subject")];
    }
    let pending: VecDeque<_> = (0..writer.own().len()).filter(|id| !writer.messages[*id].is_map_entry).collect();
    let seen = pending.iter().copied().collect();
    let mut comparison = Comparison { reader, writer, names, pending, seen, lines: Vec::new() };
    while let Some(id) = comparison.pending.pop_front() {
        cancellation_point();
        let written = &writer.messages[id];
        match reader.ids.get(&written.name) {
            Some(id) => comparison.compare(&reader.messages[*id], written),
            None => comparison.report(format!(
                "the message {} is in {other}, but not in {own}: keep the same messages in both",
                written.name
            )),
        }
    }
    comparison.lines
}

impl Comparison<'_> {
    fn compare(&mut self, read: &MessageType, written: &MessageType) {
        let [own, other] = self.names;
        for field in &read.fields {
            let old = written.field(field.number);
            if field.count == Count::Required && old.is_none_or(|old| old.count != Count::Required) {
                self.report_field(read, field, format!("is required in {own}, but not in {other}: make it optional"));
            }
            if let Some(old) = old
                && !self.fits(field, old)
            {
                let [new, old] = [describe(self.reader, field), describe(self.writer, old)];
                let remedy = "keep its type, or add a field with a new number";
                self.report_field(read, field, format!("is {new} in {own}, and {old} in {other}: {remedy}"));
            }
        }
        let oneofs: HashSet<_> = read.oneofs.iter().collect();
        // A oneof with another name is known by a field that it has kept.
        let kept =
            written.fields.iter().filter(|old| read.field(old.number).is_some_and(|field| field.oneof.is_some()));
        let kept: HashSet<_> = kept.filter_map(|old| old.oneof).collect();
        for old in &written.fields {
            let field = read.field(old.number);
            if old.count == Count::Required && field.is_none() {
                self.report_field(
                    written,
                    old,
                    format!("is required in {other}, and missing in {own}: keep it in both"),
                );
            }
            if let Some((index, oneof)) = old.oneof.map(|index| (index, &written.oneofs[index]))
                && (oneofs.contains(oneof) || field.is_none() && kept.contains(&index))
                && field.and_then(|field| field.oneof).is_none_or(|index| read.oneofs[index] != *oneof)
            {
                let found = format!("is in the oneof {oneof} in {other}, but not in {own}");
                self.report_field(written, old, format!("{found}: keep it in that oneof in both"));
            }
        }
        self.compare_oneofs(read, written);
    }

    /// The reader keeps one field of a oneof, so the writer must not be able to set two of them.
    fn compare_oneofs(&mut self, read: &MessageType, written: &MessageType) {
        let [own, other] = self.names;
        let mut firsts = BTreeMap::new();
        for field in &read.fields {
            let (Some(oneof), Some(old)) = (field.oneof, written.field(field.number)) else { continue };
            let (first, first_old) = *firsts.entry(oneof).or_insert((field, old));
            if first.number != field.number && (old.oneof.is_none() || old.oneof != first_old.oneof) {
                let shared = format!("shares the oneof {} with {}", read.oneofs[oneof], first.name);
                let remedy = "move at most one existing field into a oneof, and only into a new one";
                self.report_field(read, field, format!("{shared} in {own}, but {other} can set both: {remedy}"));
            }
        }
    }

    /// Whether the reader's field can read the writer's. Their messages are compared later.
    fn fits(&mut self, field: &Field, old: &Field) -> bool {
        match (field.count == Count::Map, old.count == Count::Map) {
            (true, true) => {
                let mut pairs =
                    self.reader.messages[field.target].fields.iter().zip(&self.writer.messages[old.target].fields);
                pairs.all(|(field, old)| self.fits(field, old))
            }
            (false, false) if family(field.kind) != family(old.kind) => false,
            (false, false) if field.has_message() => {
                let is_same = self.reader.messages[field.target].name == self.writer.messages[old.target].name;
                if is_same && self.seen.insert(old.target) {
                    self.pending.push_back(old.target);
                }
                is_same
            }
            // A list of numbers may be packed.
            (false, false) => !field.is_numeric() || (field.count == Count::Repeated) == (old.count == Count::Repeated),
            _ => false,
        }
    }

    fn report_field(&mut self, message: &MessageType, field: &Field, detail: String) {
        self.report(format!("the field {}.{} (number {}) {detail}", message.name, field.name, field.number));
    }

    fn report(&mut self, line: String) {
        if self.lines.len() < PROBLEM_ERRORS_MAX {
            self.lines.push(line);
        }
    }
}

/// One type for all that can read each other's bytes.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}

fn describe(types: &Types, field: &Field) -> String {
    match field.count {
        Count::Map => {
            let parts: Vec<_> = types.messages[field.target].fields.iter().map(|part| types.type_name(part)).collect();
            format!("map<{}>", parts.join(", "))
        }
        Count::Repeated => format!("repeated {}", types.type_name(field)),
        _ => types.type_name(field),
    }
}

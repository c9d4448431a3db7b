//! Whether a reader's schema resolves all values of a writer's schema, by the rules of the specification.
//!
//! The names alone choose the branch of a reader's union, so no choice is ever undone. The pairs of types wait in a
//! queue, and each pair of named types is compared once. So recursive types end, and long chains of types need no
//! stack.

use std::collections::HashSet;
use std::mem::discriminant;

use levada_model::limits::{PROBLEM_ERRORS_MAX, SCHEMA_STEPS_MAX};

use super::Avro;
use super::types::{Enum, Record, Type, TypeId, Union, list};
use crate::error::shorten;
use crate::names::split_name;

/// The maximum number of names in the path of a field.
const PATH_NAMES_MAX: usize = 16;

struct Comparison<'a> {
    reader_types: &'a [Type],
    writer_types: &'a [Type],
    /// What the messages call the two schemas.
    reader: &'a str,
    writer: &'a str,
    pairs: Vec<Pair<'a>>,
    /// The index of the pair that is being compared.
    current: usize,
    compared: HashSet<(TypeId, TypeId)>,
    steps: usize,
    conflicts: Vec<String>,
}

#[derive(Clone, Copy)]
struct Pair<'a> {
    reader: TypeId,
    writer: TypeId,
    /// The index of the pair that has this one as a part.
    parent: usize,
    /// The reader's field, if the parent is a record.
    field: Option<&'a str>,
}

pub(crate) fn conflicts(reader: &Avro, writer: &Avro, names: [&str; 2]) -> Vec<String> {
    let mut comparison = Comparison {
        reader_types: &reader.types,
        writer_types: &writer.types,
        reader: names[0],
        writer: names[1],
        pairs: vec![Pair { reader: reader.root, writer: writer.root, parent: 0, field: None }],
        current: 0,
        compared: HashSet::new(),
        steps: 0,
        conflicts: Vec::new(),
    };
    while let Some(pair) = comparison.pairs.get(comparison.current).copied() {
        comparison.compare(pair.reader, pair.writer);
        comparison.current += 1;
        if comparison.steps > SCHEMA_STEPS_MAX {
            let [reader, writer] = names;
            let remedy = "use fewer types, or set the compatibility to NONE";
            let line = format!("comparing {reader} with {writer} needs more than {SCHEMA_STEPS_MAX} steps: {remedy}");
            comparison.conflicts.push(line);
            break;
        }
    }
    comparison.conflicts
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) {
        let reader = &self.reader_types[reader_id];
        let writer = &self.writer_types[writer_id];
        self.count(writer.label());
        match (reader, writer) {
            (_, Type::Union(union)) => union.branches.iter().for_each(|branch| self.add(reader_id, *branch, None)),
            (Type::Union(union), _) => match self.find_branch(union, writer) {
                Some(branch) => self.add(branch, writer_id, None),
                None => {
                    let branches = list(union.branches.iter().map(|id| self.reader_types[*id].label()));
                    self.report_types(&branches, writer, format!("add {writer} to the union"));
                }
            },
            _ if !self.matches(reader, writer) => {
                let remedy = match writer.name() {
                    Some(name) if discriminant(reader) == discriminant(writer) => {
                        format!("keep the name, or add {:?} to the aliases of the type", shorten(&name.full))
                    }
                    _ => "keep the type, or use a union that has both".to_owned(),
                };
                self.report_types(&reader.to_string(), writer, remedy);
            }
            _ if reader.name().is_some() && !self.compared.insert((reader_id, writer_id)) => (),
            (Type::Array(reader), Type::Array(writer)) | (Type::Map(reader), Type::Map(writer)) => {
                self.add(*reader, *writer, None);
            }
            (Type::Record(reader), Type::Record(writer)) => self.compare_records(reader, writer),
            (Type::Enum(reader), Type::Enum(writer)) => self.compare_enums(reader, writer),
            (Type::Fixed(reader), Type::Fixed(writer)) if reader.size != writer.size => {
                let sizes = format!("{} bytes in {}, and {} in {}", reader.size, self.reader, writer.size, self.writer);
                self.report(None, format!("has {sizes}: keep the size"));
            }
            _ => self.compare_decimals(reader, writer),
        }
    }

    /// Whether the reader's type can stand for the writer's, without a look at their parts.
    fn matches(&mut self, reader: &Type, writer: &Type) -> bool {
        self.count(reader.label());
        self.count(writer.label());
        match (reader, writer) {
            (Type::Long(_), Type::Int(_))
            | (Type::Float, Type::Int(_) | Type::Long(_))
            | (Type::Double, Type::Int(_) | Type::Long(_) | Type::Float)
            | (Type::Bytes(_), Type::String)
            | (Type::String, Type::Bytes(_)) => true,
            _ if discriminant(reader) != discriminant(writer) => false,
            _ => reader.name().zip(writer.name()).is_none_or(|(reader, writer)| {
                split_name(&reader.full).1 == split_name(&writer.full).1 || reader.aliases.contains(&writer.full)
            }),
        }
    }

    /// The branch with the same full name, or else the first one that matches.
    fn find_branch(&mut self, union: &Union, writer: &Type) -> Option<TypeId> {
        let same = union.indexes.get(writer.label()).map(|index| &union.branches[*index]);
        let types = self.reader_types;
        same.into_iter().chain(&union.branches).copied().find(|id| self.matches(&types[*id], writer))
    }

    fn compare_records(&mut self, reader: &'a Record, writer: &Record) {
        for field in &reader.fields {
            let mut is_written = false;
            for name in std::iter::once(&field.name).chain(&field.aliases) {
                self.count(name);
                if let Some(index) = writer.indexes.get(name) {
                    self.add(field.type_id, writer.fields[*index].type_id, Some(&field.name));
                    is_written = true;
                }
            }
            if !is_written && field.default.is_none() {
                let Self { reader, writer, .. } = self;
                let remedy = format!("give it a default in {reader}, or keep it in both");
                let detail = format!("has no default in {reader}, and {writer} lacks it: {remedy}");
                self.report(Some(&field.name), detail);
            }
        }
    }

    fn compare_enums(&mut self, reader: &Enum, writer: &Enum) {
        writer.symbols.iter().for_each(|symbol| self.count(symbol));
        let mut missing = writer.symbols.iter().filter(|symbol| !reader.indexes.contains_key(*symbol)).peekable();
        if !reader.has_default && missing.peek().is_some() {
            let symbols = list(missing.map(String::as_str));
            let Self { reader, writer, .. } = self;
            let remedy = format!("keep the same symbols, or give the enum a default in {reader}");
            let detail = format!("has the symbols {symbols} in {writer}, and {reader} lacks them: {remedy}");
            self.report(None, detail);
        }
    }

    /// Reports a different scale, which changes the numbers, or a lower precision. A higher precision does no harm.
    fn compare_decimals(&mut self, reader: &Type, writer: &Type) {
        if let (Some(reader), Some(writer)) = (reader.decimal(), writer.decimal())
            && (reader.scale != writer.scale || reader.precision < writer.precision)
        {
            let [own, other] =
                [reader, writer].map(|decimal| format!("decimal({}, {})", decimal.precision, decimal.scale));
            let types = format!("{own} in {}, which cannot read {other} of {}", self.reader, self.writer);
            self.report(None, format!("has the type {types}: keep the precision and the scale"));
        }
    }

    fn add(&mut self, reader: TypeId, writer: TypeId, field: Option<&'a str>) {
        self.steps += 1;
        self.pairs.push(Pair { reader, writer, parent: self.current, field });
    }

    /// Counts the work for a name.
    fn count(&mut self, name: &str) {
        self.steps += 1 + name.len() / 256;
    }

    fn report_types(&mut self, own: &str, other: &Type, remedy: String) {
        let Self { reader, writer, .. } = self;
        let detail = format!("has the type {own} in {reader}, which cannot read {other} of {writer}: {remedy}");
        self.report(None, detail);
    }

    /// Adds a line about the current pair, or about one of its fields.
    fn report(&mut self, field: Option<&str>, detail: String) {
        if self.conflicts.len() == PROBLEM_ERRORS_MAX {
            return;
        }
        let mut path: Vec<_> = field.into_iter().collect();
        let mut at = self.current;
        while at > 0 && path.len() < PATH_NAMES_MAX {
            path.extend(self.pairs[at].field);
            at = self.pairs[at].parent;
        }
        if at > 0 {
            path.push("…");
        }
        let path: Vec<_> = path.into_iter().rev().map(shorten).collect();
        let target = if path.is_empty() { "the value".to_owned() } else { format!("the field {}", path.join(".")) };
        self.conflicts.push(format!("{target} {detail}"));
    }
}

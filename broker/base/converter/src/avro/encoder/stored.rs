//! The payload from which JSON was made. It has what that JSON lacks: the branches of unions, the bits of a NaN, the
//! padding of a decimal, and the blocks of an array. Not here: how a branch is chosen (`unions`).

use std::borrow::Cow;
use std::collections::HashMap;

use levada_model::json;

use crate::avro::Avro;
use crate::avro::decoder::{decode, take_value};
use crate::avro::types::{JsonKind, Type, TypeId};
use crate::scalars::{read_zigzag, take};

const DECODED: &str = "the payload was decoded";

/// A value of the payload.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    types: &'a [Type],
    id: TypeId,
    bytes: &'a [u8],
    pub(super) json: &'a str,
}

/// What is known of the branches that the values had before they were JSON.
#[derive(Default)]
pub(super) struct History<'a> {
    root: Option<Stored<'a>>,
    /// Whether the JSON may be made from other payloads.
    has_gaps: bool,
    /// The [label](Type::label) for the JSON of each value; none if values of several types have that JSON. Made at its
    /// first use.
    labels: Option<HashMap<&'a str, Option<&'a str>>>,
}

/// The branch that a value had.
#[derive(Clone, Copy)]
pub(super) enum Past<'a> {
    /// A value without a past, or a number, whose branch changes no meaning.
    New,
    /// The label of its type, and its bytes if they are known.
    Branch(&'a str, Option<Stored<'a>>),
    Lost,
}

impl<'a> Stored<'a> {
    /// A whole payload, if it decodes.
    pub(super) fn decode(writer: &'a Avro, bytes: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<Self> {
        decode(writer, bytes, buffer).ok()?;
        Some(Self { types: &writer.types, id: writer.root, bytes, json: str::from_utf8(buffer).ok()? })
    }

    /// Returns the stored bytes, if they are an encoding of this JSON for this type.
    pub(super) fn bytes_for(self, expected: &Type, json: &str) -> Option<&'a [u8]> {
        let own = if matches!(expected, Type::Union(_)) { self } else { self.branch() };
        let has_encoding = match (&own.types[own.id], expected) {
            (Type::Float, Type::Float) | (Type::Double, Type::Double) => true,
            (Type::Bytes(own), Type::Bytes(other)) => own == other,
            (own, other) => std::ptr::eq(own, other),
        };
        (has_encoding && own.json == json).then_some(own.bytes)
    }

    /// The value in a union, and any other value itself.
    pub(super) fn branch(mut self) -> Self {
        if let Type::Union(union) = &self.types[self.id] {
            self.id = union.branches[read_zigzag(&mut self.bytes).expect(DECODED) as usize];
        }
        self
    }

    /// The fields of a record, the entries of a map, or the elements of an array, which have empty names.
    pub(super) fn parts(self) -> Vec<(Cow<'a, str>, Self)> {
        let outer = &self.types[self.id];
        let parts = json::members(self.json).chain(json::elements(self.json).map(|json| ("".into(), json)));
        let mut rest = self.bytes;
        let mut buffer = Vec::new();
        let mut left_in_block = 0;
        let parts = parts.enumerate().map(|(index, (name, json))| {
            let id = match outer {
                Type::Record(record) => record.fields[index].type_id,
                Type::Array(id) | Type::Map(id) => {
                    skip_to_item(&mut rest, &mut left_in_block, matches!(outer, Type::Map(_))).expect(DECODED);
                    *id
                }
                _ => unreachable!("only these types have parts"),
            };
            let bytes = take_value(self.types, id, &mut rest, &mut buffer).expect(DECODED);
            (name, Self { id, bytes, json, ..self })
        });
        parts.collect()
    }

    fn label(self) -> &'a str {
        self.types[self.id].label()
    }

    fn add_labels(self, labels: &mut HashMap<&'a str, Option<&'a str>>) {
        let value = self.branch();
        if value.id != self.id || self.types[self.id].name().is_some() {
            let label = Some(value.label());
            labels
                .entry(value.json)
                .and_modify(|known| *known = known.filter(|earlier| Some(*earlier) == label))
                .or_insert(label);
        }
        value.parts().into_iter().for_each(|(_, part)| part.add_labels(labels));
    }
}

impl<'a> History<'a> {
    pub(super) fn new(root: Option<Stored<'a>>, has_gaps: bool) -> Self {
        Self { root, has_gaps, labels: None }
    }

    /// Whether the payload has values of different types with the same JSON, so that one could stand for the other
    /// unnoticed.
    pub(super) fn has_ambiguous_values(&mut self) -> bool {
        let has_choices = self
            .root
            .iter()
            .flat_map(|root| root.types)
            .any(|kind| matches!(kind, Type::Union(union) if union.candidates.iter().any(|all| all.len() > 1)));
        has_choices
            && self.labels().iter().any(|(json, label)| label.is_none() && JsonKind::of(json) != JsonKind::Number)
    }

    fn labels(&mut self) -> &HashMap<&'a str, Option<&'a str>> {
        let root = self.root;
        self.labels.get_or_insert_with(|| {
            let mut labels = HashMap::new();
            if let Some(root) = root {
                root.add_labels(&mut labels);
            }
            labels
        })
    }

    /// The past of a value. `stored` is at its place in the payload, and is no union. A value that is unchanged there
    /// is the same one. Otherwise it has moved, or it is a change of the stored one.
    pub(super) fn past_of(&mut self, json: &str, stored: Option<Stored<'a>>) -> Past<'a> {
        let kind = JsonKind::of(json);
        let stored = stored.filter(|stored| JsonKind::of(stored.json) == kind);
        if let Some(same) = stored.filter(|stored| {
            stored.json == json || (kind == JsonKind::String && json::text(stored.json) == json::text(json))
        }) {
            return Past::Branch(same.label(), stored);
        }
        let moved = self.labels().get(json).copied();
        match (moved, stored, kind) {
            (Some(Some(label)), ..) => Past::Branch(label, None),
            (_, Some(changed), JsonKind::Number) | (None, Some(changed), JsonKind::Object) => {
                Past::Branch(changed.label(), stored)
            }
            (_, _, JsonKind::Number) => Past::New,
            (Some(None), ..) => Past::Lost,
            (None, _, JsonKind::Object) if self.root.is_some() => Past::Lost,
            _ if self.has_gaps => Past::Lost,
            _ => Past::New,
        }
    }
}

/// Takes what stands before the next value of an array or a map.
fn skip_to_item(bytes: &mut &[u8], left_in_block: &mut u64, has_key: bool) -> Option<()> {
    if *left_in_block == 0 {
        let count = read_zigzag(bytes).ok()?;
        if count < 0 {
            read_zigzag(bytes).ok()?;
        }
        *left_in_block = count.unsigned_abs();
    }
    *left_in_block -= 1;
    if has_key {
        let length = read_zigzag(bytes).ok()?;
        take(bytes, length as usize).ok()?;
    }
    Some(())
}

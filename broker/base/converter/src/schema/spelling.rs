//! Finds a schema in the spellings that Confluent's code gives it, which have different normal forms.
//!
//! Nothing here is stored, so these rules may change. Not here: references, and which difference a request accepts
//! (`levada_schema_registry`).

use levada_model::json::read_tree;
use serde_json::Value;

use super::{Compiled, Schema};
use crate::avro;
use crate::protobuf::{Numbering, Outline, Protobuf};

/// A schema that is compared with stored ones.
pub struct SoughtSchema<'a>(Forms<'a>);

/// How two spellings of one schema differ. The smaller difference is the better match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// The Protobuf messages whose indexes differ.
    pub moved: MovedMessages,
    /// Whether the fields or the values of an enum in Protobuf, or the properties of a JSON Schema, have another order.
    pub is_reordered: bool,
}

/// The nested messages that have other indexes, because their maps stand elsewhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MovedMessages {
    /// A reader of one spelling finds each message of the other.
    #[default]
    None,
    /// Only messages that are the types of fields have moved. These are rarely whole records.
    FieldTypes,
    /// A message has moved that no field uses, so it can only be meant as a whole record.
    Records,
}

enum Forms<'a> {
    Avro(Option<String>),
    /// The sorted and the ordered outline; for a descriptor also both without its custom options.
    Protobuf(&'a Protobuf, Vec<[String; 2]>),
    Json(&'a [u8], Option<Value>),
}

impl<'a> SoughtSchema<'a> {
    pub fn new(schema: &'a Schema) -> Self {
        Self(match &schema.compiled {
            Compiled::Avro(_) => Forms::Avro(schema.resolved()),
            Compiled::Json(json) => Forms::Json(&json.normal_form, read_tree(&*schema.text).ok()),
            Compiled::Protobuf(protobuf) => {
                let variants = if schema.was_descriptor { &[false, true][..] } else { &[false] };
                let outlines = variants.iter().map(|&ignores_custom_options| {
                    [true, false]
                        .map(|ignores_order| protobuf.outline(Outline { ignores_order, ignores_custom_options }))
                });
                Forms::Protobuf(protobuf, outlines.collect())
            }
        })
    }

    /// Returns how the spelling of `stored` differs, or `None` if it is another schema.
    pub fn difference(&self, stored: &Schema) -> Option<Difference> {
        match (&self.0, &stored.compiled) {
            (Forms::Avro(resolved @ Some(_)), _) => (*resolved == stored.resolved()).then(Difference::default),
            (Forms::Json(normal_form, Some(tree)), Compiled::Json(json)) => {
                let is_same = read_tree(&*stored.text).is_ok_and(|other| other == *tree);
                is_same.then(|| Difference { is_reordered: *normal_form != json.normal_form, ..Difference::default() })
            }
            (Forms::Protobuf(own, outlines), Compiled::Protobuf(other)) => {
                let outline = Outline { ignores_order: true, ignores_custom_options: false };
                let sorted = other.outline(outline);
                let [_, ordered] = outlines.iter().find(|[own, _]| *own == sorted)?;
                let moved = own.moved_messages(other).into_iter();
                let moved =
                    moved.map(|is_used| if is_used { MovedMessages::FieldTypes } else { MovedMessages::Records });
                let is_reordered = *ordered != other.outline(Outline { ignores_order: false, ..outline });
                Some(Difference { moved: moved.max().unwrap_or_default(), is_reordered })
            }
            _ => None,
        }
    }
}

impl Schema {
    /// Whether it was given as a file descriptor of Protobuf.
    pub fn was_descriptor(&self) -> bool {
        self.was_descriptor
    }

    /// Whether its message indexes are those of [`Numbering::Normalized`].
    pub fn has_maps_last(&self) -> bool {
        self.protobuf().is_none_or(Protobuf::has_maps_last)
    }

    /// A better text for clients, if the stored text was printed from a descriptor, and hides a map that the indexes
    /// count. Releases below feature level 15 stored such texts.
    pub fn corrected_text(&self) -> Option<String> {
        let is_printed = self.protobuf()?.normal_form == self.text.as_bytes();
        let spelled = Numbering::Descriptor.spell(&self.text);
        (is_printed && *spelled != *self.text).then(|| spelled.into_owned())
    }

    /// The text of an Avro schema with the types of its references written out. None if that has too many levels.
    pub fn resolved(&self) -> Option<String> {
        if let Compiled::Avro(avro) = &self.compiled { avro::resolved(avro) } else { None }
    }
}

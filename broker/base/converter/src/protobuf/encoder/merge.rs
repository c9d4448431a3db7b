//! Gives the unchanged fields of a message their stored bytes back. These can have what JSON lacks: the bits of a NaN,
//! the precision of a decimal, the order of fields, and fields that the schema does not know.
//!
//! It is a merge of three versions: the stored bytes, the *base*, which is their JSON encoded again, and the new bytes.
//! A field is unchanged if the base and the new bytes agree on it.

use std::collections::BTreeMap;

use levada_model::{CollectTree, varint};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::encode;
use crate::error::Mismatch;
use crate::protobuf::Protobuf;
use crate::protobuf::decoder::{Occurrence, decode, occurrences};
use crate::protobuf::types::{DELIMITED, Form, MessageType, Types};
use crate::types::{Input, Message};

type Fields<'a> = BTreeMap<u32, Vec<Occurrence<'a>>>;

impl Protobuf {
    /// The payload with the JSON of `new`, and with the bytes of `stored` wherever both have the same JSON. None if
    /// that is `new`.
    pub(crate) fn keep_unchanged(&self, message: Message, input: Input, stored: &[u8], new: &[u8]) -> Option<Vec<u8>> {
        let message = self.message(message).ok()?;
        let base = self.encoded_again(message, input, stored)?;
        if base == stored {
            return None;
        }
        let mut merged = Vec::new();
        merge(&self.types, message, [stored, &base, new], &mut merged).ok()?;
        // A stored field of a oneof that a later one had replaced could come back.
        (self.encoded_again(message, input, &merged)? == new).then_some(merged)
    }

    fn encoded_again(&self, message: &MessageType, input: Input, payload: &[u8]) -> Option<Vec<u8>> {
        let mut json = Vec::new();
        decode(&self.types, message, payload, &mut json).ok()?;
        let mut again = Vec::new();
        encode(&self.types, message, str::from_utf8(&json).ok()?, input, &mut again).ok()?;
        Some(again)
    }
}

/// Keeps the order of the stored fields. New ones stand before the first field with a higher number.
fn merge(types: &Types, message: &MessageType, versions: [&[u8]; 3], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    levada_model::cancellation_point();
    let [stored, base, new] = versions;
    if base == new || message.form != Form::Object {
        out.extend_from_slice(if base == new { stored } else { new });
        return Ok(());
    }
    let in_order = occurrences(stored)?;
    let stored = by_number(&in_order);
    let base = by_number(&occurrences(base)?);
    let new = by_number(&occurrences(new)?);
    // A step that removes fields may be meant to pass only those that it names.
    let keeps_unknown = base.keys().all(|number| new.contains_key(number));
    // For each changed field, whether it is written.
    let mut changed: BTreeMap<_, _> = base.keys().chain(new.keys()).map(|number| (*number, false)).collect_tree();
    changed.retain(|number, _| base.get(number) != new.get(number));
    let mut added =
        new.iter().filter(|(number, _)| !stored.contains_key(*number) && !base.contains_key(*number)).peekable();
    for occurrence in &in_order {
        let number = occurrence.number;
        while let Some((_, field)) = added.next_if(|(added, _)| **added < number) {
            write_all(field, out);
        }
        match changed.get_mut(&number) {
            None if keeps_unknown || message.find(number).is_some() => out.extend_from_slice(occurrence.whole),
            Some(is_written) if !*is_written => {
                *is_written = true;
                let field = [&stored, &base, &new].map(|fields| fields.get(&number).map_or(&[][..], Vec::as_slice));
                merge_field(types, message, number, field, out)?;
            }
            _ => (),
        }
    }
    added.for_each(|(_, field)| write_all(field, out));
    Ok(())
}

/// Messages are merged in pairs, if the field has as many as before.
fn merge_field(
    types: &Types,
    message: &MessageType,
    number: u32,
    [stored, base, new]: [&[Occurrence<'_>]; 3],
    out: &mut Vec<u8>,
) -> Result<(), Mismatch> {
    let field = match message.field(number) {
        Some(field) if field.kind == Type::Message && stored.len() == base.len() && base.len() == new.len() => field,
        _ => {
            write_all(new, out);
            return Ok(());
        }
    };
    for ((stored, base), new) in stored.iter().zip(base).zip(new) {
        let mut inner = Vec::new();
        merge(types, &types.messages[field.target], [stored.content, base.content, new.content], &mut inner)?;
        varint::put(out, u64::from(number) << 3 | u64::from(DELIMITED));
        varint::put(out, inner.len() as u64);
        out.append(&mut inner);
    }
    Ok(())
}

fn by_number<'a>(all: &[Occurrence<'a>]) -> Fields<'a> {
    let mut fields = Fields::new();
    all.iter().for_each(|occurrence| fields.entry(occurrence.number).or_default().push(*occurrence));
    fields
}

fn write_all(field: &[Occurrence<'_>], out: &mut Vec<u8>) {
    field.iter().for_each(|occurrence| out.extend_from_slice(occurrence.whole));
}

//! Decodes the bytes of a message to JSON, following Protobuf's JSON mapping.
//!
//! Fields may come in any order, and more than once. So the decoder first lists the fields of one message, and then
//! writes them in the order of the schema. A time, a duration or a field mask that has no text in the mapping stays an
//! object with its fields.

use std::collections::HashMap;
use std::ops::Range;

use levada_model::limits::{DECODED_BYTES_MAX, JSON_DEPTH_MAX};
use levada_model::{cancellation_point, json};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::printer::camel_case;
use super::types::{
    Count, DELIMITED, DURATION_SECONDS, FIXED_32, FIXED_64, Field, Form, GROUP_END, GROUP_START, MessageType,
    NANOS_PER_SECOND, TIMESTAMP_SECONDS, Types, VARINT,
};
use crate::error::Mismatch;
use crate::scalars::{
    close_list, read_varint, take, take_array, write_base64, write_date_time, write_decimal, write_float,
    write_fraction, write_number, write_utf8,
};

/// One occurrence of a field. The default is the default value of each type.
#[derive(Clone, Copy, Default)]
struct Entry<'a> {
    /// The index of the field in its message.
    field: u32,
    wire_type: u8,
    number: u64,
    bytes: &'a [u8],
}

/// One occurrence of a field, as it is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Occurrence<'a> {
    pub(super) number: u32,
    /// The bytes of the field, including its tag.
    pub(super) whole: &'a [u8],
    /// The bytes after its length, if it has one.
    pub(super) content: &'a [u8],
}

/// Some of the decoder's entries.
type Entries = Range<usize>;

struct Decoder<'a> {
    types: &'a Types,
    /// The entries of the current message, after those of the enclosing messages.
    entries: Vec<Entry<'a>>,
    depth: usize,
    out: &'a mut Vec<u8>,
    out_max: usize,
}

pub(super) fn decode(types: &Types, message: &MessageType, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let mut entries = Vec::with_capacity(32);
    entries.push(Entry { bytes: payload, ..Entry::default() });
    let mut decoder = Decoder { types, entries, depth: 0, out_max: out.len() + DECODED_BYTES_MAX, out };
    decoder.message(message, 0..1)?;
    decoder.check_size()
}

/// All fields of a message in their stored order, also the unknown ones.
pub(super) fn occurrences(mut bytes: &[u8]) -> Result<Vec<Occurrence<'_>>, Mismatch> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let start = bytes;
        let (number, wire_type) = read_tag(&mut bytes)?;
        let content = read_value(number, wire_type, &mut bytes, 0)?.bytes;
        all.push(Occurrence { number, whole: &start[..start.len() - bytes.len()], content });
    }
    Ok(all)
}

impl<'a> Decoder<'a> {
    /// Writes the message that these parts make together.
    fn message(&mut self, message: &MessageType, parts: Entries) -> Result<(), Mismatch> {
        cancellation_point();
        let entries = self.list_fields(message, parts)?;
        let start = entries.start;
        match message.form {
            Form::Wrapper => self.field(&message.fields[0], entries)?,
            Form::Value if entries.is_empty() => self.out.extend_from_slice(b"null"),
            Form::Value => self.field(&message.fields[self.entries[start].field as usize], entries)?,
            Form::Any => self.any(&entries)?,
            Form::Decimal => {
                write_decimal(self.last(&entries, 0).bytes, self.last(&entries, 2).number as i32, self.out)?
            }
            Form::Timestamp | Form::Duration if self.try_time(message.form, &entries) => (),
            Form::FieldMask if self.try_field_mask(&entries) => (),
            _ => {
                self.open(b'{')?;
                self.members(message, entries)?;
                self.close(b'}');
            }
        }
        self.entries.truncate(start);
        Ok(())
    }

    /// Adds the known fields in these parts to the entries, in the order of the schema.
    fn list_fields(&mut self, message: &MessageType, parts: Entries) -> Result<Entries, Mismatch> {
        let start = self.entries.len();
        // A bit for each oneof that was seen. Several oneofs may share one.
        let mut oneofs = 0_u64;
        let mut may_have_rivals = false;
        for part in parts {
            let mut bytes = self.entries[part].bytes;
            while !bytes.is_empty() {
                let (number, wire_type) = read_tag(&mut bytes)?;
                let Some(index) = message.find(number) else {
                    read_value(number, wire_type, &mut bytes, 0)?;
                    continue;
                };
                let field = &message.fields[index];
                let is_packed = wire_type == DELIMITED && field.count == Count::Repeated && field.is_numeric();
                if wire_type != field.wire_type() && !is_packed {
                    let found = format!("the wire type {wire_type} does not fit {}", self.types.type_name(field));
                    return Err(Mismatch::corrupt(found).within(&field.name));
                }
                if let Some(oneof) = field.oneof {
                    may_have_rivals |= oneofs >> (oneof % 64) & 1 == 1;
                    oneofs |= 1 << (oneof % 64);
                }
                let entry = read_value(number, wire_type, &mut bytes, 0).map_err(|error| error.within(&field.name))?;
                self.entries.push(Entry { field: index as u32, ..entry });
            }
        }
        if may_have_rivals {
            self.drop_replaced(message, start);
        }
        if !self.entries[start..].is_sorted_by_key(|entry| entry.field) {
            self.entries[start..].sort_by_key(|entry| entry.field);
        }
        Ok(start..self.entries.len())
    }

    /// Removes each entry after which another field of its oneof comes.
    #[cold]
    fn drop_replaced(&mut self, message: &MessageType, start: usize) {
        let mut winners = HashMap::new();
        for entry in self.entries.split_off(start).into_iter().rev() {
            if let Some(oneof) = message.fields[entry.field as usize].oneof {
                let winner = winners.entry(oneof).or_insert(Some(entry.field));
                if *winner != Some(entry.field) {
                    *winner = None;
                    continue;
                }
            }
            self.entries.push(entry);
        }
        self.entries[start..].reverse();
    }

    /// Writes the fields that have entries or defaults, each with a comma after it. It does not visit the other ones.
    fn members(&mut self, message: &MessageType, mut entries: Entries) -> Result<(), Mismatch> {
        let mut expected = message.expected.iter().copied().peekable();
        loop {
            let present = self.entries[entries.clone()].first().map(|entry| entry.field as usize);
            let Some(index) = present.into_iter().chain(expected.peek().copied()).min() else { return Ok(()) };
            expected.next_if_eq(&index);
            let own = self.take_field(&mut entries, index);
            let field = &message.fields[index];
            if own.is_empty() && field.count == Count::Required {
                return Err(
                    Mismatch::new("the required field is missing: the producer must set it").within(&field.name)
                );
            }
            self.out.push(b'"');
            self.out.extend_from_slice(field.name.as_bytes());
            self.out.extend_from_slice(b"\":");
            self.field(field, own).map_err(|error| error.within(&field.name))?;
            self.end_item()?;
        }
    }

    #[inline]
    fn field(&mut self, field: &Field, entries: Entries) -> Result<(), Mismatch> {
        match field.count {
            Count::Repeated => self.list(field, entries),
            Count::Map => self.map(&self.types.messages[field.target], entries),
            _ if field.has_message() => self.message(&self.types.messages[field.target], entries),
            _ => self.scalar(field, self.entries[entries].last().copied().unwrap_or_default()),
        }
    }

    fn list(&mut self, field: &Field, entries: Entries) -> Result<(), Mismatch> {
        self.open(b'[')?;
        for at in entries.clone() {
            let mut entry = self.entries[at];
            if entry.wire_type == field.wire_type() {
                let written = if field.has_message() {
                    self.message(&self.types.messages[field.target], at..at + 1)
                } else {
                    self.scalar(field, entry)
                };
                written.map_err(|error| error.within(at - entries.start))?;
                self.end_item()?;
                continue;
            }
            while !entry.bytes.is_empty() {
                self.scalar(field, read_value(field.number, field.wire_type(), &mut entry.bytes, 0)?)?;
                self.end_item()?;
            }
        }
        self.close(b']');
        Ok(())
    }

    /// Keeps the order of the entries. Of those with one key, the last one counts.
    fn map(&mut self, pair: &MessageType, entries: Entries) -> Result<(), Mismatch> {
        let [key_field, value_field] = &pair.fields[..] else { unreachable!("the linker checks entries") };
        let start = self.entries.len();
        let mut pairs = Vec::with_capacity(entries.len());
        for at in entries.rev() {
            let mut fields = self.list_fields(pair, at..at + 1)?;
            let keys = self.take_field(&mut fields, 0);
            let mut key = self.last(&keys, 0);
            key.number = match key_field.kind {
                Type::Bool => u64::from(key.number != 0),
                Type::Int32 | Type::Uint32 | Type::Sint32 => u64::from(key.number as u32),
                _ => key.number,
            };
            pairs.push((at, key, fields));
        }
        pairs.sort_by_key(|(_, key, _)| (key.number, key.bytes));
        pairs.dedup_by_key(|(_, key, _)| (key.number, key.bytes));
        pairs.sort_unstable_by_key(|(at, ..)| *at);
        self.open(b'{')?;
        for (_, key, value) in pairs {
            let quote: &[u8] = if key_field.kind == Type::String { b"" } else { b"\"" };
            self.out.extend_from_slice(quote);
            let name_start = self.out.len();
            self.scalar(key_field, key)?;
            let name = name_start..self.out.len();
            self.out.extend_from_slice(quote);
            self.out.push(b':');
            self.field(value_field, value).map_err(|error| {
                let name = String::from_utf8_lossy(&self.out[name]);
                error.within(json::text(&name).unwrap_or_default())
            })?;
            self.end_item()?;
        }
        self.close(b'}');
        self.entries.truncate(start);
        Ok(())
    }

    #[inline]
    fn scalar(&mut self, field: &Field, Entry { number, bytes, .. }: Entry) -> Result<(), Mismatch> {
        let out = &mut *self.out;
        match field.kind {
            Type::String => write_utf8(bytes, out)?,
            Type::Bytes => write_base64(bytes, out),
            Type::Bool => out.extend_from_slice(if number == 0 { b"false" } else { b"true" }),
            Type::Double => write_float(f64::from_bits(number), out),
            Type::Float => write_float(f32::from_bits(number as u32), out),
            Type::Int32 | Type::Sfixed32 => write_number(number as i32, out),
            Type::Int64 | Type::Sfixed64 => write_number(number as i64, out),
            Type::Uint32 | Type::Fixed32 => write_number(number as u32, out),
            Type::Uint64 | Type::Fixed64 => write_number(number, out),
            Type::Sint32 => write_number((number as u32 >> 1) as i32 ^ -((number & 1) as i32), out),
            Type::Sint64 => write_number((number >> 1) as i64 ^ -((number & 1) as i64), out),
            Type::Enum => {
                let symbols = &self.types.enums[field.target];
                match symbols.symbol(number as i32) {
                    _ if symbols.is_null => out.extend_from_slice(b"null"),
                    Some(symbol) => json::write_string(symbol, out),
                    None => write_number(number as i32, out),
                }
            }
            Type::Message | Type::Group => unreachable!("they are no scalars"),
        }
        Ok(())
    }

    fn any(&mut self, entries: &Entries) -> Result<(), Mismatch> {
        let url = self.last(entries, 0).bytes;
        let value = self.last(entries, 1);
        self.open(b'{')?;
        if !url.is_empty() || !value.bytes.is_empty() {
            self.out.extend_from_slice(br#""@type":"#);
            write_utf8(url, self.out)?;
            self.out.push(b',');
            let part = self.entries.len()..self.entries.len() + 1;
            self.entries.push(value);
            match str::from_utf8(url).ok().and_then(|url| self.types.find_packed(url)) {
                Some(message) if message.form == Form::Object => {
                    let fields = self.list_fields(message, part)?;
                    self.members(message, fields)?;
                }
                Some(message) => {
                    self.out.extend_from_slice(br#""value":"#);
                    self.message(message, part).map_err(|error| error.within("value"))?;
                }
                None => {
                    self.out.extend_from_slice(br#""value":"#);
                    write_base64(value.bytes, self.out);
                }
            }
        }
        self.close(b'}');
        Ok(())
    }

    /// Writes a timestamp or a duration, if it is in the range of its type.
    fn try_time(&mut self, form: Form, entries: &Entries) -> bool {
        let seconds = self.last(entries, 0).number as i64;
        let nanos = i64::from(self.last(entries, 1).number as i32);
        let is_valid = match form {
            Form::Timestamp => TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0,
            _ => DURATION_SECONDS.contains(&seconds) && seconds.signum() * nanos.signum() >= 0,
        };
        if !is_valid || nanos.abs() >= NANOS_PER_SECOND {
            return false;
        }
        let mut fraction = nanos.unsigned_abs() as u32;
        let mut digits = 9;
        while digits > 0 && fraction.is_multiple_of(1_000) {
            fraction /= 1_000;
            digits -= 3;
        }
        self.out.push(b'"');
        if form == Form::Timestamp {
            write_date_time(seconds, fraction, digits, self.out);
            self.out.extend_from_slice(b"Z\"");
        } else {
            if seconds < 0 || nanos < 0 {
                self.out.push(b'-');
            }
            write_number(seconds.abs(), self.out);
            write_fraction(fraction, digits, self.out);
            self.out.extend_from_slice(b"s\"");
        }
        true
    }

    /// Writes the paths of a field mask as one text in camel case, if that loses nothing.
    fn try_field_mask(&mut self, entries: &Entries) -> bool {
        let paths = self.entries[entries.clone()].iter().map(|entry| {
            let path = str::from_utf8(entry.bytes).ok()?;
            let is_plain = !path.is_empty()
                && !path.contains(|c: char| c == ',' || c.is_ascii_uppercase())
                && path.split('_').skip(1).all(|word| word.starts_with(|c: char| c.is_ascii_lowercase()));
            is_plain.then(|| camel_case(path))
        });
        let Some(paths) = paths.collect::<Option<Vec<_>>>() else { return false };
        json::write_string(&paths.join(","), self.out);
        true
    }

    /// Takes the entries of this field from the start.
    #[inline]
    fn take_field(&self, entries: &mut Entries, index: usize) -> Entries {
        let start = entries.start;
        entries.start += self.entries[entries.clone()].iter().take_while(|entry| entry.field as usize == index).count();
        start..entries.start
    }

    /// The value of the scalar field with this index.
    fn last(&self, entries: &Entries, index: u32) -> Entry<'a> {
        self.entries[entries.clone()].iter().rfind(|entry| entry.field == index).copied().unwrap_or_default()
    }

    #[inline]
    fn open(&mut self, bracket: u8) -> Result<(), Mismatch> {
        self.depth += 1;
        self.out.push(bracket);
        if self.depth > JSON_DEPTH_MAX { Err(Mismatch::too_deep()) } else { Ok(()) }
    }

    #[inline]
    fn end_item(&mut self) -> Result<(), Mismatch> {
        cancellation_point();
        self.out.push(b',');
        self.check_size()
    }

    #[inline]
    fn close(&mut self, bracket: u8) {
        self.depth -= 1;
        close_list(bracket, self.out);
    }

    #[inline]
    fn check_size(&self) -> Result<(), Mismatch> {
        if self.out.len() <= self.out_max { Ok(()) } else { Err(Mismatch::too_large()) }
    }
}

/// The number and the wire type of a field.
#[inline]
fn read_tag(bytes: &mut &[u8]) -> Result<(u32, u8), Mismatch> {
    match u32::try_from(read_varint(bytes)?) {
        Ok(tag @ 8..) => Ok((tag >> 3, tag as u8 & 7)),
        _ => Err(Mismatch::corrupt("a field has an invalid number")),
    }
}

/// Takes the value after a tag. `groups` counts those that are open in this search for the end of a group.
#[inline]
fn read_value<'a>(number: u32, wire_type: u8, bytes: &mut &'a [u8], groups: usize) -> Result<Entry<'a>, Mismatch> {
    let mut entry = Entry { wire_type, ..Entry::default() };
    match wire_type {
        VARINT => entry.number = read_varint(bytes)?,
        FIXED_64 => entry.number = u64::from_le_bytes(take_array(bytes)?),
        FIXED_32 => entry.number = u32::from_le_bytes(take_array(bytes)?).into(),
        DELIMITED => {
            let length = usize::try_from(read_varint(bytes)?).unwrap_or(usize::MAX);
            entry.bytes = take(bytes, length)?;
        }
        GROUP_START => entry.bytes = read_group(number, bytes, groups + 1)?,
        _ => return Err(Mismatch::corrupt(format_args!("field {number} has the invalid wire type {wire_type}"))),
    }
    Ok(entry)
}

/// Takes the fields of a group and its end, and returns the fields.
#[inline(never)]
fn read_group<'a>(number: u32, bytes: &mut &'a [u8], groups: usize) -> Result<&'a [u8], Mismatch> {
    if groups > JSON_DEPTH_MAX {
        return Err(Mismatch::too_deep());
    }
    let all = *bytes;
    loop {
        let length = all.len() - bytes.len();
        let (inner, wire_type) = read_tag(bytes)?;
        if (inner, wire_type) == (number, GROUP_END) {
            return Ok(&all[..length]);
        }
        read_value(inner, wire_type, bytes, groups)?;
    }
}

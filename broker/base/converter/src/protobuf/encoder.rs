//! Encodes JSON as a Protobuf message. The bytes are those that Java writes, so that equal keys get the same partition:
//! fields in the order of their numbers, no defaults, and both parts of a map's entry.
//!
//! The depth of the JSON, which the caller has checked, bounds the recursion.

mod merge;

use std::borrow::Cow;
use std::str::FromStr;

use levada_model::limits::JSON_DEPTH_MAX;
use levada_model::{
    Counting, ExactTime, TimeReading, TimeUnit, cancellation_point, decimal, json, parse_base64, parse_integer, varint,
};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::decoder::decode;
use super::types::{
    Count, DELIMITED, DURATION_SECONDS, Field, Form, GROUP_END, MessageType, NANOS_PER_SECOND, TIMESTAMP_SECONDS,
    Types, VARINT,
};
use crate::error::{Mismatch, shorten};
use crate::scalars::{SURELY_READABLE_BYTES, fill_varint, parse_decimal, parse_float, scale_of};
use crate::time::Time;
use crate::types::Input;

struct Encoder<'a> {
    types: &'a Types,
    input: Input,
    /// The fields of the current object with their JSON, after those of the objects around it.
    members: Vec<(&'a Field, &'a str)>,
    out: &'a mut Vec<u8>,
    /// The JSON that readers get even if the input lacks it: names, and the digits after the point of a decimal.
    added_bytes: usize,
    /// The current and the maximum nesting depth of messages.
    depth: usize,
    deepest: usize,
}

pub(super) fn encode(
    types: &Types,
    message: &MessageType,
    json: &str,
    input: Input,
    out: &mut Vec<u8>,
) -> Result<(), Mismatch> {
    let start = out.len();
    let members = Vec::with_capacity(32);
    let mut encoder = Encoder { types, input, members, out, added_bytes: 0, depth: 0, deepest: 0 };
    encoder.message(message, json, None)?;
    // A message adds at most two levels: its object, and an array or a map, which readers get even if the input lacks
    // it.
    if json.len() + encoder.added_bytes > SURELY_READABLE_BYTES || 2 * encoder.deepest > JSON_DEPTH_MAX {
        decode(types, message, &out[start..], &mut Vec::new())?;
    }
    Ok(())
}

impl<'a> Encoder<'a> {
    /// Writes the fields of a message. `digits` are those of the field that has it.
    fn message(&mut self, message: &'a MessageType, json: &'a str, digits: Option<(u32, i32)>) -> Result<(), Mismatch> {
        cancellation_point();
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        let is_object = json.starts_with('{');
        let written = match message.form {
            Form::Wrapper => self.field(&message.fields[0], json),
            Form::Value => {
                let number = match json.as_bytes()[0] {
                    b'n' => 1,
                    b'"' => 3,
                    b't' | b'f' => 4,
                    b'{' => 5,
                    b'[' => 6,
                    _ => 2,
                };
                self.field(&message.fields[number - 1], json)
            }
            Form::Any if is_object => self.any(json),
            _ if is_object => self.object(message, json::members(json)),
            Form::Object | Form::Any => {
                Err(Mismatch::expected(&format!("an object with the fields of {}", message.name), json))
            }
            // A value without a text is decoded as an object, and a `STRING` column has the JSON of that object.
            Form::Duration | Form::FieldMask if self.input == Input::Row && json.starts_with("\"{") => {
                let text = json::string(json).unwrap_or_default();
                let object = json::check(text.as_bytes()).map_err(Mismatch::not_json);
                object.and_then(|object| encode(self.types, message, object, self.input, self.out))
            }
            Form::Timestamp | Form::Duration => self.time(message.form, json),
            Form::FieldMask => self.field_mask(json),
            Form::Decimal => self.decimal(json, digits),
        };
        self.depth -= 1;
        written
    }

    fn object(
        &mut self,
        message: &'a MessageType,
        members: impl Iterator<Item = (Cow<'a, str>, &'a str)>,
    ) -> Result<(), Mismatch> {
        self.added_bytes += message.name_bytes;
        let start = self.members.len();
        let mut next = 0;
        for (name, value) in members {
            // Most objects have the order of the schema.
            let is_next = message.fields.get(next).is_some_and(|field| field.name == name);
            let Some(index) = (if is_next { Some(next) } else { message.names.get(&*name).copied() }) else {
                if self.input == Input::WithSurplus {
                    continue;
                }
                let detail = format!("{} has no such field: remove it, or register a schema with it", message.name);
                return Err(Mismatch::new(detail).within(name));
            };
            next = index + 1;
            let field = &message.fields[index];
            if value != "null" || self.has_null(field) {
                self.members.push((field, value));
            }
        }
        self.members[start..].sort_unstable_by_key(|(field, _)| field.number);
        check_members(message, &self.members[start..])?;
        for at in start..self.members.len() {
            let (field, value) = self.members[at];
            self.field(field, value).map_err(|error| error.within(&field.name))?;
        }
        self.members.truncate(start);
        Ok(())
    }

    /// Whether null is a value of this field, and not its absence.
    fn has_null(&self, field: &Field) -> bool {
        match field.kind {
            _ if matches!(field.count, Count::Repeated | Count::Map) || self.input == Input::Row => false,
            Type::Message => self.types.messages[field.target].form == Form::Value,
            Type::Enum => self.types.enums[field.target].is_null,
            _ => false,
        }
    }

    fn field(&mut self, field: &'a Field, json: &'a str) -> Result<(), Mismatch> {
        match field.count {
            Count::Repeated => self.list(field, json),
            Count::Map => self.map(field, json),
            Count::Optional | Count::Required => self.tagged(field, json),
            Count::Implicit => {
                let start = self.out.len();
                self.tag(field.number, field.wire_type());
                let value_start = self.out.len();
                self.value(field, json)?;
                // The default of each type has only zeros on the wire.
                if self.out[value_start..].iter().all(|byte| *byte == 0) {
                    self.out.truncate(start);
                }
                Ok(())
            }
        }
    }

    fn list(&mut self, field: &'a Field, json: &'a str) -> Result<(), Mismatch> {
        if !json.starts_with('[') {
            return Err(Mismatch::expected("an array", json));
        }
        let mut elements = json::elements(json).enumerate().peekable();
        if !field.is_packed || !field.is_numeric() || elements.peek().is_none() {
            return elements
                .try_for_each(|(index, json)| self.tagged(field, json).map_err(|error| error.within(index)));
        }
        self.tag(field.number, DELIMITED);
        self.delimited(|encoder| {
            elements.try_for_each(|(index, json)| encoder.value(field, json).map_err(|error| error.within(index)))
        })
    }

    fn map(&mut self, field: &'a Field, json: &'a str) -> Result<(), Mismatch> {
        if !json.starts_with('{') {
            return Err(Mismatch::expected("an object", json));
        }
        let pair = &self.types.messages[field.target].fields;
        for (key, value) in json::members(json) {
            self.tag(field.number, DELIMITED);
            let written = self.delimited(|encoder| {
                encoder.tag(1, pair[0].wire_type());
                match pair[0].kind {
                    Type::String => encoder.bytes(key.as_bytes()),
                    _ => encoder.scalar(&pair[0], &key)?,
                }
                encoder.tagged(&pair[1], value)
            });
            written.map_err(|error| error.within(key))?;
        }
        Ok(())
    }

    fn tagged(&mut self, field: &'a Field, json: &'a str) -> Result<(), Mismatch> {
        self.tag(field.number, field.wire_type());
        self.value(field, json)
    }

    /// Writes one value, after its tag.
    fn value(&mut self, field: &'a Field, json: &'a str) -> Result<(), Mismatch> {
        cancellation_point();
        let messages = &self.types.messages;
        match field.kind {
            Type::Message => self.delimited(|encoder| encoder.message(&messages[field.target], json, field.digits)),
            Type::Group => {
                self.message(&messages[field.target], json, None)?;
                self.tag(field.number, GROUP_END);
                Ok(())
            }
            _ => self.scalar(field, json),
        }
    }

    fn scalar(&mut self, field: &Field, json: &str) -> Result<(), Mismatch> {
        self.try_scalar(field, json).ok_or_else(|| {
            let name = self.types.type_name(field);
            let wanted = match field.kind {
                Type::String => "a string".to_owned(),
                Type::Bytes => "a string in base64".to_owned(),
                Type::Bool => "true or false".to_owned(),
                Type::Enum => format!("a value of the enum {name}"),
                Type::Double | Type::Float => format!("a number in the range of {name}"),
                _ => format!("an integer in the range of {name}"),
            };
            Mismatch::expected(&wanted, json)
        })
    }

    fn try_scalar(&mut self, field: &Field, json: &str) -> Option<()> {
        let is_lenient = self.input == Input::RestProxy;
        let out = &mut *self.out;
        match field.kind {
            // Protobuf's parser for Java takes both.
            Type::String if is_lenient && !json.starts_with(['{', '[']) => self.bytes(json::text(json)?.as_bytes()),
            Type::Bool if is_lenient => out.push(unquoted(json).parse::<bool>().ok()?.into()),
            Type::String => self.bytes(json::string(json)?.as_bytes()),
            Type::Bytes => self.bytes(&parse_base64(&json::string(json)?)?),
            Type::Bool => out.push(json.parse::<bool>().ok()?.into()),
            Type::Double => out.extend(float::<f64>(json)?.to_le_bytes()),
            Type::Float => out.extend(float::<f32>(json)?.to_le_bytes()),
            Type::Int32 => varint::put(out, integer::<i32>(json)? as u64),
            Type::Int64 => varint::put(out, integer::<i64>(json)? as u64),
            Type::Uint32 => varint::put(out, integer::<u32>(json)?.into()),
            Type::Uint64 => varint::put(out, integer(json)?),
            Type::Sint32 => varint::put_signed(out, integer::<i32>(json)?.into()),
            Type::Sint64 => varint::put_signed(out, integer(json)?),
            Type::Fixed32 => out.extend(integer::<u32>(json)?.to_le_bytes()),
            Type::Fixed64 => out.extend(integer::<u64>(json)?.to_le_bytes()),
            Type::Sfixed32 => out.extend(integer::<i32>(json)?.to_le_bytes()),
            Type::Sfixed64 => out.extend(integer::<i64>(json)?.to_le_bytes()),
            Type::Enum => {
                let symbols = &self.types.enums[field.target];
                let number = match json::string(json).and_then(|symbol| symbols.numbers.get(&*symbol)) {
                    Some(number) => *number,
                    None if symbols.is_null && json == "null" => 0,
                    None => integer(json)?,
                };
                self.added_bytes += symbols.symbol(number).map_or(0, str::len);
                varint::put(out, number as u64);
            }
            Type::Message | Type::Group => unreachable!("they are no scalars"),
        }
        Some(())
    }

    fn any(&mut self, json: &'a str) -> Result<(), Mismatch> {
        if json::members(json).next().is_none() {
            return Ok(());
        }
        let url = json::members(json).find(|(name, _)| name == "@type").and_then(|(_, url)| json::string(url));
        let url = url.ok_or_else(|| Mismatch::expected("an object with the URL of a type in \"@type\"", json))?;
        self.filled(1, |encoder| {
            encoder.out.extend_from_slice(url.as_bytes());
            Ok(())
        })?;
        let mut members = json::members(json).filter(|(name, _)| name != "@type");
        let packed = self.types.find_packed(&url);
        if let Some(message) = packed.filter(|message| message.form == Form::Object) {
            return self.filled(2, |encoder| encoder.object(message, members));
        }
        let value = match (members.next(), members.next()) {
            (Some((name, value)), None) if name == "value" => value,
            _ if packed.is_some() => {
                return Err(Mismatch::expected("only \"@type\" and \"value\" for a well-known type", json));
            }
            _ => {
                let remedy = "import its file, or give only its bytes, in base64 as \"value\"";
                return Err(Mismatch::new(format!("the schema lacks the type {:?}: {remedy}", shorten(&url))));
            }
        };
        let written = self.filled(2, |encoder| match packed {
            Some(message) => encoder.message(message, value, None),
            None => {
                let bytes = json::string(value).and_then(|text| parse_base64(&text));
                encoder.out.extend(bytes.ok_or_else(|| Mismatch::expected("a string in base64", value))?);
                Ok(())
            }
        });
        written.map_err(|error| error.within("value"))
    }

    /// A timestamp or a duration. A number counts seconds.
    fn time(&mut self, form: Form, json: &str) -> Result<(), Mismatch> {
        let text = json::text(json).unwrap_or_default();
        let second = i128::from(NANOS_PER_SECOND);
        let (parts, range, wanted) = if form == Form::Timestamp {
            let time = TimeReading::of(&text, Counting::Field(TimeUnit::Seconds)).ok().map(TimeReading::certain);
            let time = time.transpose().map_err(|doubt| Time::Instant(TimeUnit::Seconds).doubted(json, doubt))?;
            let nanos = time.map(ExactTime::nanoseconds);
            let parts = nanos.map(|nanos| (nanos.div_euclid(second), nanos.rem_euclid(second)));
            (parts, TIMESTAMP_SECONDS, "a time such as \"2026-01-31T12:00:00Z\" or in seconds, in the years 1 to 9999")
        } else {
            let number = Some(text.trim_suffix('s')).filter(|text| parse_float::<f64>(text).is_some());
            let length = number.and_then(|number| TimeReading::of(number, Counting::Written(TimeUnit::Seconds)).ok());
            let nanos = length.and_then(|length| length.certain().ok()).map(ExactTime::nanoseconds);
            let parts = nanos.map(|nanos| (nanos / second, nanos % second));
            (parts, DURATION_SECONDS, "a duration such as \"1.5s\", of at most 10,000 years")
        };
        let parts = parts.filter(|(seconds, _)| i64::try_from(*seconds).is_ok_and(|seconds| range.contains(&seconds)));
        let (seconds, nanos) = parts.ok_or_else(|| Mismatch::expected(wanted, json))?;
        self.implicit_integer(1, seconds as i64);
        self.implicit_integer(2, nanos as i64);
        Ok(())
    }

    fn field_mask(&mut self, json: &str) -> Result<(), Mismatch> {
        let paths =
            json::string(json).ok_or_else(|| Mismatch::expected("paths such as \"user.firstName,id\"", json))?;
        for path in paths.split(',').filter(|path| !path.is_empty()) {
            let mut declared = Vec::new();
            for byte in path.bytes() {
                if byte.is_ascii_uppercase() {
                    declared.push(b'_');
                }
                declared.push(byte.to_ascii_lowercase());
            }
            self.tag(1, DELIMITED);
            self.bytes(&declared);
        }
        Ok(())
    }

    /// Encodes a decimal. Without `digits`, it keeps its own precision and scale, as in Java's `BigDecimal`.
    fn decimal(&mut self, json: &str, digits: Option<(u32, i32)>) -> Result<(), Mismatch> {
        let text = json::text(json).unwrap_or_default();
        let number = json::check(text.as_bytes()).unwrap_or("");
        let own_scale = scale_of(number).ok_or_else(|| Mismatch::expected("a decimal number", json))?;
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        let (precision_max, scale) = digits.unwrap_or((u32::MAX, own_scale));
        let unscaled = parse_decimal(number, precision_max, scale)?;
        self.added_bytes += decimal::DIGITS_MAX.min(scale.unsigned_abs() as usize);
        let own_precision = mantissa.trim_start_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count();
        self.tag(1, DELIMITED);
        self.bytes(&unscaled);
        self.implicit_integer(2, digits.map_or(own_precision.max(1) as i64, |(precision, _)| precision.into()));
        self.implicit_integer(3, scale.into());
        Ok(())
    }

    fn implicit_integer(&mut self, number: u32, value: i64) {
        if value != 0 {
            self.tag(number, VARINT);
            varint::put(self.out, value as u64);
        }
    }

    /// Writes a field with the bytes that `write` adds, unless it adds none.
    fn filled(&mut self, number: u32, write: impl FnOnce(&mut Self) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        let start = self.out.len();
        self.tag(number, DELIMITED);
        let length_at = self.out.len();
        self.delimited(write)?;
        if self.out[length_at] == 0 {
            self.out.truncate(start);
        }
        Ok(())
    }

    /// Writes the length of what `write` adds, and then that.
    fn delimited(&mut self, write: impl FnOnce(&mut Self) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        let start = self.out.len();
        self.out.push(0);
        write(self)?;
        fill_varint((self.out.len() - start - 1) as u64, start, self.out);
        Ok(())
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        varint::put(self.out, bytes.len() as u64);
        self.out.extend_from_slice(bytes);
    }

    #[inline]
    fn tag(&mut self, number: u32, wire_type: u8) {
        varint::put(self.out, u64::from(number) << 3 | u64::from(wire_type));
    }
}

/// Checks the fields of one object, which are in the order of their numbers.
fn check_members(message: &MessageType, members: &[(&Field, &str)]) -> Result<(), Mismatch> {
    if let Some(pair) = members.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
        return Err(Mismatch::repeated(&pair[1].0.name));
    }
    for field in message.required.iter().map(|index| &message.fields[*index]) {
        if members.binary_search_by_key(&field.number, |(field, _)| field.number).is_err() {
            return Err(Mismatch::new("the required field is missing: add it").within(&field.name));
        }
    }
    let choices = members.iter().filter_map(|(field, _)| Some((field.oneof?, &field.name)));
    if choices.clone().nth(1).is_some() {
        let mut choices: Vec<_> = choices.collect();
        choices.sort_by_key(|(oneof, _)| *oneof);
        if let Some(pair) = choices.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            let (oneof, first) = pair[0];
            let detail = format!("the oneof {} already has {first}: remove one of the two", message.oneofs[oneof]);
            return Err(Mismatch::new(detail).within(pair[1].1));
        }
    }
    Ok(())
}

/// Protobuf's own JSON writes large numbers as strings.
#[inline]
fn unquoted(json: &str) -> &str {
    json.strip_circumfix('"', '"').unwrap_or(json)
}

#[inline]
fn integer<T: FromStr + TryFrom<i64>>(json: &str) -> Option<T> {
    let text = unquoted(json);
    text.parse().ok().or_else(|| parse_integer(text).ok()?.try_into().ok())
}

#[inline]
fn float<T: FromStr + Into<f64> + Copy>(json: &str) -> Option<T> {
    parse_float(json).or_else(|| parse_float(unquoted(json)))
}

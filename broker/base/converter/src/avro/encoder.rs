//! Turns JSON text into Avro's binary encoding. The defaults of fields take the same way, so this also checks them.
//!
//! The file is long because each type of Avro has its own rules, and their encoders call each other.

mod stored;
mod unions;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::repeat_n;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_model::limits::{DECODED_BYTES_MAX, SCHEMA_STEPS_MAX};
use levada_model::{CollectTree, Number, TimeDoubt, cancellation_point, decimal, json, parse_integer, varint};
use uuid::Uuid;

use self::stored::{History, Stored};
use super::Avro;
use super::decoder::{decode, deeper};
use super::types::{Decimal, Field, Fixed, JsonKind, Record, Type, TypeId, list};
use crate::error::{Mismatch, shorten};
use crate::scalars::{SURELY_READABLE_BYTES, fill_varint, parse_decimal, parse_float, write_decimal, write_float};
use crate::time::Time;
use crate::types::Input;

/// The steps that each value may use, and those for each of its bytes. So the work for a request is linear in its size.
const STEPS_PER_VALUE: usize = 2_000;
const STEPS_PER_BYTE: usize = 32;

/// The JSON that is encoded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Input(Input),
    /// The default of a field. It has bytes as in Avro's own JSON, times only as numbers, and no wrapped unions.
    Default,
}

/// The [`Origin`](crate::Origin) of the JSON, as far as it concerns Avro.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Producer,
    Payload(&'a Avro, &'a [u8]),
    Rearranged(&'a Avro, &'a [u8]),
    Unknown,
}

pub(super) struct Encoder<'a> {
    types: &'a [Type],
    form: Form,
    out: &'a mut Vec<u8>,
    /// The length that `out` may reach.
    end: usize,
    /// The work for branches that were not taken.
    steps: usize,
    steps_max: usize,
    /// Whether another branch could take the value. Only then is rounding noted, which is slow.
    has_choice: bool,
    /// Whether members that a record lacks are ignored.
    ignores_surplus: bool,
    /// The value that the origin has at the position of the next value.
    stored: Option<Stored<'a>>,
    history: History<'a>,
    tally: Tally,
}

/// What the encoding has cost so far, without the branches that were not taken.
#[derive(Clone, Copy, Default)]
struct Tally {
    /// The bytes of JSON that were read. Each level reads its text again.
    read_bytes: usize,
    /// The JSON that readers get even if the input lacks it: defaults, and the digits after the point of a decimal.
    added_bytes: usize,
    /// The number of missing fields.
    defaults: usize,
    rounding: Rounding,
    /// The first doubt, with the address of its JSON.
    doubt: Option<(usize, Doubt)>,
}

/// The worst loss of digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Rounding {
    #[default]
    Exact,
    ToDouble,
    ToFloat,
}

/// Why a value that fits may be wrong. It does not choose a branch, so it is reported only for the branch that is
/// taken.
#[derive(Clone, Copy)]
enum Doubt {
    Unit(Time, TimeDoubt),
    /// Several branches of a union fit, and the value may have lost its own.
    Branch,
}

/// Returns the first doubt about a part of the value.
pub(crate) fn encode(
    schema: &Avro,
    json: &str,
    input: Input,
    source: Source<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Mismatch>, Mismatch> {
    let start = out.len();
    let mut decoded = Vec::new();
    let root = match source {
        Source::Payload(writer, payload) | Source::Rearranged(writer, payload) => {
            Stored::decode(writer, payload, &mut decoded)
        }
        Source::Producer | Source::Unknown => None,
    };
    let mut encoder = Encoder::new(&schema.types, Form::Input(input), out);
    encoder.steps_max =
        SCHEMA_STEPS_MAX.min(STEPS_PER_VALUE + STEPS_PER_BYTE * (json.len() + root.map_or(0, |root| root.json.len())));
    encoder.history = History::new(root, matches!(source, Source::Unknown));
    let are_places_unsure = matches!(source, Source::Rearranged(..)) && encoder.history.has_ambiguous_values();
    encoder.stored = if are_places_unsure { None } else { root };
    encoder.value(schema.root, json, 0)?;
    let Tally { added_bytes, doubt, .. } = encoder.tally;
    if json.len() + added_bytes > SURELY_READABLE_BYTES {
        decode(schema, &out[start..], &mut Vec::new())?;
    }
    Ok(doubt.map(|(address, doubt)| doubt.at(json, address)))
}

impl Doubt {
    /// The message for the part of `json` that begins at this address.
    #[cold]
    fn at(self, json: &str, address: usize) -> Mismatch {
        let parts = json::members(json).map(|(name, part)| (name.into_owned(), part));
        let mut parts = parts.chain(json::elements(json).enumerate().map(|(index, part)| (index.to_string(), part)));
        match (
            parts.find(|(_, part)| (part.as_ptr().addr()..part.as_ptr().addr() + part.len()).contains(&address)),
            self,
        ) {
            (Some((name, part)), _) => self.at(part, address).within(name),
            (None, Self::Unit(time, doubt)) => time.doubted(json, doubt),
            (None, Self::Branch) => Mismatch::new(
                "the value fits several branches of the union, and its own is not known here: name the branch, as in \
                 {\"shop.Order\": {…}}, or give the branches a field that tells them apart",
            ),
        }
    }
}

impl<'a> Encoder<'a> {
    pub(super) fn new(types: &'a [Type], form: Form, out: &'a mut Vec<u8>) -> Self {
        // A double has twice the bytes of its shortest JSON.
        let end = out.len() + 2 * DECODED_BYTES_MAX;
        Self {
            types,
            form,
            out,
            end,
            steps: 0,
            steps_max: SCHEMA_STEPS_MAX,
            has_choice: false,
            ignores_surplus: form == Form::Input(Input::RestProxy),
            stored: None,
            history: History::default(),
            tally: Tally::default(),
        }
    }

    /// Appends the encoding of valid JSON without space around it.
    pub(super) fn value(&mut self, id: TypeId, json: &str, depth: usize) -> Result<(), Mismatch> {
        self.tally.read_bytes += json.len();
        let expected = &self.types[id];
        let stored = self.stored.take();
        if let Some(bytes) = stored.and_then(|stored| stored.bytes_for(expected, json)) {
            self.out.extend_from_slice(bytes);
            return Ok(());
        }
        let stored = stored.map(Stored::branch);
        match (expected, JsonKind::of(json)) {
            (Type::Null, JsonKind::Null) => (),
            (Type::Boolean, JsonKind::Boolean) => self.out.push((json == "true").into()),
            (Type::Int(time) | Type::Long(time), _) => {
                let number = self.integer(expected, *time, json)?;
                varint::put_signed(self.out, number);
            }
            (Type::Float, _) => {
                let number: f32 = parse_float(json).ok_or_else(|| self.unexpected(expected, json))?;
                self.note_rounding(Rounding::ToFloat, number, json);
                self.out.extend_from_slice(&number.to_le_bytes());
            }
            (Type::Double, _) => {
                let number: f64 = parse_float(json).ok_or_else(|| self.unexpected(expected, json))?;
                self.note_rounding(Rounding::ToDouble, number, json);
                self.out.extend_from_slice(&number.to_le_bytes());
            }
            (Type::Bytes(_), _) => write_sized(&self.bytes(expected, json)?, self.out),
            (Type::String, JsonKind::String) => {
                write_sized(json::string(json).unwrap_or_default().as_bytes(), self.out)
            }
            (Type::Fixed(fixed), _) => self.fixed(expected, fixed, json)?,
            (Type::Enum(symbols), _) => {
                let index = json::string(json).and_then(|symbol| symbols.indexes.get(&*symbol));
                let index = *index.ok_or_else(|| self.unexpected(expected, json))?;
                varint::put_signed(self.out, index as i64);
            }
            (Type::Record(record), JsonKind::Object) => self.record(record, json, stored, deeper(depth)?)?,
            (Type::Array(items), JsonKind::Array) => self.array(*items, json, stored, deeper(depth)?)?,
            (Type::Map(values), JsonKind::Object) => self.map(*values, json, stored, deeper(depth)?)?,
            (Type::Union(union), kind) => match union.candidates[kind as usize][..] {
                [index] if kind != JsonKind::Object => self.branch(union, index, json, stored, depth)?,
                _ => self.choose_branch(expected, union, json, stored, depth)?,
            },
            _ => return Err(self.unexpected(expected, json)),
        }
        if self.out.len() <= self.end { Ok(()) } else { Err(Mismatch::too_large()) }
    }

    fn integer(&mut self, expected: &Type, time: Option<Time>, json: &str) -> Result<i64, Mismatch> {
        if let Some(time) = time
            && let Form::Input(input) = self.form
        {
            if let Some(text) = json::string(json) {
                return time.parse(&text, input);
            }
            if let Some(doubt) = time.doubt(json) {
                self.note_doubt(json, Doubt::Unit(time, doubt));
            }
        }
        match parse_integer(json) {
            Ok(number) if matches!(expected, Type::Long(_)) || i32::try_from(number).is_ok() => Ok(number),
            _ => Err(self.unexpected(expected, json)),
        }
    }

    fn note_rounding(&mut self, rounding: Rounding, number: impl Into<f64> + Copy + serde::Serialize, json: &str) {
        if self.has_choice {
            // The end of `out` serves as a buffer.
            let end = self.out.len();
            write_float(number, self.out);
            if !has_same_digits(&self.out[end..], json.as_bytes()) {
                self.tally.rounding = self.tally.rounding.max(rounding);
            }
            self.out.truncate(end);
        }
    }

    /// The content of a value of the type `bytes`, or of a fixed type.
    fn bytes(&mut self, expected: &Type, json: &str) -> Result<Vec<u8>, Mismatch> {
        let bytes = match (json::string(json), expected.decimal()) {
            (None, Some(decimal)) if JsonKind::of(json) == JsonKind::Number && self.form != Form::Default => {
                self.tally.added_bytes += decimal::DIGITS_MAX.min(decimal.scale as usize);
                return parse_decimal(json, decimal.precision, decimal.scale as i32);
            }
            (Some(text), decimal) if self.has_latin_1() => {
                let bytes: Option<Vec<u8>> = text.chars().map(|char| char.try_into().ok()).collect();
                if let (Some(bytes), Some(decimal)) = (&bytes, decimal) {
                    // Readers get an error for too many digits.
                    let mut unscaled = Vec::new();
                    write_decimal(bytes, 0, &mut unscaled)?;
                    if self.form != Form::Default {
                        check_quoted_decimal(json, &unscaled, decimal)?;
                    }
                }
                bytes
            }
            (Some(text), None) => STANDARD.decode(&*text).ok(),
            _ => None,
        };
        bytes.ok_or_else(|| self.unexpected(expected, json))
    }

    fn fixed(&mut self, expected: &Type, fixed: &Fixed, json: &str) -> Result<(), Mismatch> {
        if fixed.is_uuid
            && self.form != Form::Default
            && let Some(uuid) = json::string(json).and_then(|text| Uuid::try_parse(&text).ok())
        {
            self.out.extend_from_slice(uuid.as_bytes());
            return Ok(());
        }
        let bytes = self.bytes(expected, json)?;
        if JsonKind::of(json) == JsonKind::Number {
            if fixed.size > DECODED_BYTES_MAX {
                return Err(Mismatch::too_large());
            }
            // The precision of the decimal fits the size.
            self.out.extend(repeat_n(if bytes[0] < 0x80 { 0 } else { 0xff }, fixed.size.saturating_sub(bytes.len())));
        } else if bytes.len() != fixed.size {
            return Err(Mismatch::new(format!("expected {} bytes for {expected}, found {}", fixed.size, bytes.len())));
        }
        self.out.extend_from_slice(&bytes);
        Ok(())
    }

    fn record(
        &mut self,
        record: &Record,
        json: &str,
        stored: Option<Stored<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        cancellation_point();
        let stored: BTreeMap<_, _> = self.parts_of(stored).into_iter().collect_tree();
        // Members in the order of the fields are written at once. From the first other one on, they wait in `later`.
        let mut written = 0;
        let mut later = Vec::new();
        let mut next = 0;
        let mut by_alias = BTreeMap::new();
        for (name, value) in json::members(json) {
            let is_next = record.fields.get(next).is_some_and(|field| field.name == name);
            let index = if is_next { Some(next) } else { record.indexes.get(&*name).copied() };
            let Some(index) = index else {
                match self.form {
                    Form::Input(Input::WithSurplus) => {
                        by_alias.extend(record.alias_indexes.get(&*name).map(|index| (*index, value)))
                    }
                    Form::Input(_) if !self.ignores_surplus => return Err(unknown_field(record, &name)),
                    _ => (),
                }
                continue;
            };
            next = index + 1;
            if index == written && later.is_empty() {
                self.field(&record.fields[index], Some(value), &stored, depth)?;
                written += 1;
                continue;
            }
            if later.is_empty() {
                self.tally.read_bytes += record.fields.len();
                later.resize(record.fields.len(), None);
            }
            if index < written || later[index].replace(value).is_some() {
                return Err(Mismatch::repeated(&name));
            }
        }
        for (index, field) in record.fields.iter().enumerate().skip(written) {
            let value = later.get(index).copied().flatten().or_else(|| by_alias.get(&index).copied());
            self.field(field, value, &stored, depth)?;
        }
        Ok(())
    }

    #[inline]
    fn field(
        &mut self,
        field: &Field,
        json: Option<&str>,
        stored: &BTreeMap<Cow<'a, str>, Stored<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        let result = match json {
            Some(json) => {
                self.stored = stored.get(field.name.as_str()).copied();
                self.value(field.type_id, json, depth)
            }
            None => self.default(field, depth),
        };
        result.map_err(|mismatch| mismatch.within(&field.name))
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result<(), Mismatch> {
        self.tally.read_bytes += field.prefix.len();
        self.tally.defaults += 1;
        let Some(default) = &field.default else {
            return Err(Mismatch::new("the field is missing, and has no default: add it"));
        };
        self.tally.added_bytes += field.prefix.len() + default.len();
        if self.tally.added_bytes > DECODED_BYTES_MAX {
            return Err(Mismatch::too_large());
        }
        // The producer's digits choose a branch, and those of a default do not.
        let form = std::mem::replace(&mut self.form, Form::Default);
        let rounding = self.tally.rounding;
        let result = self.value(field.type_id, default, depth);
        (self.form, self.tally.rounding) = (form, rounding);
        result.map_err(|mismatch| match form {
            Form::Default => mismatch,
            Form::Input(_) => {
                Mismatch::new(format!("the field is missing, and its default fails ({}): add it", mismatch.detail()))
            }
        })
    }

    fn array(&mut self, items: TypeId, json: &str, stored: Option<Stored<'a>>, depth: usize) -> Result<(), Mismatch> {
        let mut stored = self.parts_of(stored);
        // With another length, the elements have other positions.
        if !stored.is_empty() && stored.len() != json::elements(json).count() {
            stored.clear();
        }
        let start = self.begin_block();
        let mut count = 0_usize;
        for element in json::elements(json) {
            cancellation_point();
            self.stored = stored.get(count).map(|element| element.1);
            self.value(items, element, depth).map_err(|mismatch| mismatch.within(count))?;
            count += 1;
        }
        self.end_block(start, count);
        Ok(())
    }

    fn map(&mut self, values: TypeId, json: &str, stored: Option<Stored<'a>>, depth: usize) -> Result<(), Mismatch> {
        let stored: BTreeMap<_, _> = self.parts_of(stored).into_iter().collect_tree();
        let start = self.begin_block();
        let mut keys = Vec::new();
        for (key, value) in json::members(json) {
            cancellation_point();
            write_sized(key.as_bytes(), self.out);
            self.stored = stored.get(&*key).copied();
            self.value(values, value, depth).map_err(|mismatch| mismatch.within(&key))?;
            keys.push(key);
        }
        keys.sort_unstable();
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(Mismatch::repeated(&pair[0]));
        }
        self.end_block(start, keys.len());
        Ok(())
    }

    /// Leaves a byte for the number of items, which is not known yet, and returns its position.
    fn begin_block(&mut self) -> usize {
        self.out.push(0);
        self.out.len() - 1
    }

    fn end_block(&mut self, start: usize, count: usize) {
        if count > 0 {
            // The zigzag form of a positive number is its double.
            fill_varint(2 * count as u64, start, self.out);
            self.out.push(0);
        }
    }

    fn note_doubt(&mut self, json: &str, doubt: Doubt) {
        if self.form != Form::Default {
            self.tally.doubt.get_or_insert((json.as_ptr().addr(), doubt));
        }
    }

    /// The parts of the stored value at the place of the current one.
    fn parts_of(&mut self, stored: Option<Stored<'a>>) -> Vec<(Cow<'a, str>, Stored<'a>)> {
        self.tally.read_bytes += stored.map_or(0, |stored| stored.json.len());
        stored.map(Stored::parts).unwrap_or_default()
    }

    /// Whether bytes are a string with one character for each byte.
    fn has_latin_1(&self) -> bool {
        matches!(self.form, Form::Input(Input::RestProxy) | Form::Default)
    }

    #[cold]
    fn unexpected(&self, expected: &Type, json: &str) -> Mismatch {
        let expected: Cow<'_, str> = match expected {
            Type::Null => "null".into(),
            Type::Boolean => "true or false".into(),
            Type::Int(Some(time)) | Type::Long(Some(time)) if self.form != Form::Default => time.expected().into(),
            Type::Int(_) => "an int, a whole number with 32 bits".into(),
            Type::Long(_) => "a long, a whole number with 64 bits".into(),
            Type::Float | Type::Double => format!("a number in the range of a {expected}").into(),
            Type::Bytes(_) | Type::Fixed(_) if self.has_latin_1() => {
                r"a string with one character from \u0000 to \u00ff for each byte".into()
            }
            _ if expected.decimal().is_some() => "a decimal number, without quotes".into(),
            Type::Bytes(_) | Type::Fixed(_) => "a string in base64".into(),
            Type::String => "a string".into(),
            Type::Enum(symbols) => format!("one of {}", list(symbols.symbols.iter().map(String::as_str))).into(),
            Type::Record(_) | Type::Map(_) => "an object".into(),
            Type::Array(_) => "an array".into(),
            Type::Union(union) => {
                format!("one of the types {}", list(union.branches.iter().map(|id| self.types[*id].label()))).into()
            }
        };
        Mismatch::expected(&expected, json)
    }
}

#[cold]
fn unknown_field(record: &Record, name: &str) -> Mismatch {
    let known = list(record.fields.iter().map(|field| &*field.name));
    Mismatch::new(format!("the schema has no such field: remove it, or use one of {known}")).within(name)
}

fn write_sized(bytes: &[u8], out: &mut Vec<u8>) {
    varint::put_signed(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

/// Whether two JSON numbers have the same digits, without their exponents and without the zeros at both ends.
fn has_same_digits(one: &[u8], other: &[u8]) -> bool {
    let [mut one, mut other] = [one, other].map(|number| {
        let mantissa = number.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
        mantissa.filter(|byte| byte.is_ascii_digit()).skip_while(|digit| **digit == b'0').fuse()
    });
    loop {
        match (one.next(), other.next()) {
            (None, None) => return true,
            (one, other) if one.unwrap_or(&b'0') != other.unwrap_or(&b'0') => return false,
            _ => (),
        }
    }
}

/// Checks a decimal that is a string with one character for each byte. `unscaled` has the digits of these bytes.
fn check_quoted_decimal(json: &str, unscaled: &[u8], decimal: Decimal) -> Result<(), Mismatch> {
    // With an escape, such as `"\u0035"`, the sender surely means bytes.
    let text = json.trim_matches('"').trim();
    let is_formatted = text.len() > 2 && text.bytes().all(|byte| byte.is_ascii_digit() || b"+-., ".contains(&byte));
    let rule = if json == r#""""# || is_formatted || Number::parse(text).is_some() {
        "would be read as the bytes of a decimal, as in Avro's own JSON".to_owned()
    } else if unscaled.iter().filter(|byte| byte.is_ascii_digit()).count() > decimal.precision as usize {
        format!("has the bytes of a decimal with more than {} digits", decimal.precision)
    } else {
        return Ok(());
    };
    Err(Mismatch::new(format!("the string {} {rule}: send the number without quotes", shorten(json))))
}

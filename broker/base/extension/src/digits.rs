//! Restores the digits of numbers that a module has read as doubles and written again: `1.50` stays `1.50`.
//!
//! The broker does this for all languages, because their JSON writers have no fast way to keep a number's text.
//! `plugins/wit/0.2.0/results.md` has the rules. Not here: large integers, which each SDK keeps exact.

use std::collections::{HashMap, HashSet, VecDeque};
use std::iter;
use std::ops::Range;

use bytes::Bytes;
use levada_model::json;
use levada_model::limits::MODULE_ANSWER_BYTES_MAX;

use crate::{
    CallBatch, EmittedPart, EmittedRecord, Events, ModuleResultError, Reaction, Seed, Update, Verdict, check_reactions,
};

/// The number of digits that a double always preserves.
const EXACT_DIGITS: usize = 15;

/// The numbers that a module's language reads from JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberTypes {
    /// The language has one type for `1` and `1.0`.
    Doubles,
    /// The language distinguishes `1` from `1.0`.
    IntegersAndDoubles,
}

/// Whether restored digits can be trusted. The broker sees only doubles, so it cannot follow a number through a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restoration {
    /// Each number has kept its value, or has got that of the only input number that it can stem from.
    Clear,
    /// A number may have got the exact value of another one. Either the input has different numbers that are the same
    /// double, or a number so short that the module may have made it has got more digits from another path.
    Guessed,
}

/// Restores the digits in the result of one call.
struct Restorer {
    types: NumberTypes,
    restoration: Restoration,
    /// How much the result may still grow. A module can repeat a short form of a very long number.
    bytes_left: usize,
}

/// The numbers of one input.
#[derive(Default)]
struct Originals<'a> {
    /// The original spellings, by location and by the bits of their double.
    texts: HashMap<(NumberLocation, u64), VecDeque<&'a str>>,
    /// The doubles that stand for several exact values.
    ambiguous: HashSet<u64>,
}

/// Where a number is. Paths and names are hashes.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum NumberLocation {
    Path(u64),
    Member(u64),
    Anywhere,
}

/// A number in a JSON text.
struct Number<'a> {
    text: &'a str,
    start: usize,
    bits: u64,
    /// The locations of the number, the most specific first.
    locations: [NumberLocation; 3],
}

/// An open object or array.
#[derive(Clone, Copy, Default)]
struct Level {
    path: u64,
    /// The name of the nearest member.
    member: u64,
    /// The index of the current element of an array; `None` in an object.
    index: Option<u64>,
}

/// Whether a JSON text has an integer that a double may round, or a number beyond the range of a double.
pub fn has_large_number(json: &[u8]) -> bool {
    number_texts(json).any(|text| match is_integer(text) {
        true => text.trim_start_matches('-').len() > EXACT_DIGITS,
        false => may_change(text) && text.parse().is_ok_and(f64::is_infinite),
    })
}

impl NumberTypes {
    /// Restores the digits in the records that a transform emits.
    ///
    /// # Errors
    /// If the result becomes too large.
    pub fn restore_verdicts(
        self,
        batch: &CallBatch,
        verdicts: &mut [Verdict],
    ) -> Result<Restoration, ModuleResultError> {
        let emitting = verdicts.iter().rposition(|verdict| matches!(verdict, Verdict::Emit(_)));
        let Some(last) = emitting else { return Ok(Restoration::Clear) };
        let mut restorer = Restorer::new(self);
        for (verdict, record) in verdicts[..=last].iter_mut().zip(batch.records().flatten()) {
            if let Verdict::Emit(emitted) = verdict {
                restorer.restore(&[record.value], emitted.iter_mut().filter_map(given_value))?;
            }
        }
        Ok(restorer.restoration)
    }

    /// Restores the digits in the states and the records that a stateful module returns.
    ///
    /// # Errors
    /// If the result or a state becomes too large.
    pub fn restore_reactions(
        self,
        events: &Events<'_>,
        reactions: &mut [Reaction],
    ) -> Result<Restoration, ModuleResultError> {
        let mut restorer = Restorer::new(self);
        for (event, Reaction { state, emit, .. }) in events.events.iter().zip(&mut *reactions) {
            let state = if let Update::Set(state) = state { Some(state) } else { None };
            let values = emit.iter_mut().filter_map(|(_, record)| given_value(record));
            restorer.restore(&[event.record.and_then(|record| record.value), event.state], values.chain(state))?;
        }
        check_reactions(events, reactions)?;
        Ok(restorer.restoration)
    }

    /// Whether a module writes `written` for an `original` that it has not touched. Both are the same double.
    fn may_write(self, original: &str, written: &str) -> bool {
        match (is_integer(original), is_integer(written)) {
            (true, true) => original == "-0",
            (true, false) => may_change(original),
            (false, true) => self == Self::Doubles,
            (false, false) => true,
        }
    }
}

impl Restorer {
    fn new(types: NumberTypes) -> Self {
        Self { types, restoration: Restoration::Clear, bytes_left: MODULE_ANSWER_BYTES_MAX }
    }

    fn restore<'a>(
        &mut self,
        inputs: &[Option<&[u8]>],
        outputs: impl Iterator<Item = &'a mut Bytes>,
    ) -> Result<(), ModuleResultError> {
        let inputs = inputs.iter().flatten().copied();
        let changing = inputs.clone().flat_map(number_texts).filter(|text| may_change(text));
        let changing: HashMap<_, _> = changing.filter_map(|text| Some((double_bits(text)?, text))).collect();
        if changing.is_empty() {
            return Ok(());
        }
        let mut originals = Originals::default();
        for number in inputs.flat_map(numbers) {
            let Some(other) = changing.get(&number.bits) else { continue };
            // Each SDK keeps integers apart by itself.
            if has_other_value(number.text, other) && !(is_integer(number.text) && is_integer(other)) {
                originals.ambiguous.insert(number.bits);
            }
            let is_rare = number.text.len() > EXACT_DIGITS;
            for location in
                number.locations.into_iter().filter(|location| is_rare || *location != NumberLocation::Anywhere)
            {
                originals.texts.entry((location, number.bits)).or_default().push_back(number.text);
            }
        }
        for output in outputs {
            *output = self.rewrite(output, &mut originals)?.into();
        }
        Ok(())
    }

    fn rewrite(&mut self, output: &[u8], originals: &mut Originals<'_>) -> Result<Vec<u8>, ModuleResultError> {
        let mut restored = Vec::with_capacity(output.len());
        let mut copied = 0;
        for number in numbers(output) {
            let original = number.locations.iter().find_map(|location| {
                let texts = originals.texts.get_mut(&(*location, number.bits))?;
                texts.rotate_left(1);
                Some((*location, *texts.back()?))
            });
            let Some((location, original)) = original else { continue };
            if originals.ambiguous.contains(&number.bits) {
                if number.is_longer_than_its_double() {
                    continue;
                }
                self.restoration = Restoration::Guessed;
            }
            if !self.types.may_write(original, number.text) {
                continue;
            }
            let has_moved = !matches!(location, NumberLocation::Path(_));
            if has_moved && number.text.len() <= EXACT_DIGITS && has_other_value(number.text, original) {
                self.restoration = Restoration::Guessed;
            }
            let growth = original.len().saturating_sub(number.text.len());
            self.bytes_left = self.bytes_left.checked_sub(growth).ok_or(ModuleResultError::TooLarge {
                bytes: MODULE_ANSWER_BYTES_MAX - self.bytes_left + growth,
                bytes_max: MODULE_ANSWER_BYTES_MAX,
            })?;
            restored.extend_from_slice(&output[copied..number.start]);
            restored.extend_from_slice(original.as_bytes());
            copied = number.start + number.text.len();
        }
        restored.extend_from_slice(&output[copied..]);
        Ok(restored)
    }
}

impl Number<'_> {
    /// Whether it has more digits than a language writes for a double. The module has then kept them by itself.
    fn is_longer_than_its_double(&self) -> bool {
        let shortest = format!("{:e}", f64::from_bits(self.bits));
        significant_digits(self.text).count() > significant_digits(&shortest).count()
    }
}

impl Level {
    fn item_path(self) -> u64 {
        Seed(self.path).with(self.index.unwrap_or(self.member)).0
    }
}

fn given_value(record: &mut EmittedRecord) -> Option<&mut Bytes> {
    if let EmittedPart::Given(value) = &mut record.value { value.as_mut() } else { None }
}

fn is_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
}

/// Whether some language writes the double of this number with other characters.
fn may_change(number: &str) -> bool {
    number.len() > EXACT_DIGITS
        || number == "-0"
        || !is_integer(number) && (number.ends_with('0') || number.contains(['e', 'E']) || number.contains(".0000"))
}

/// Whether two numbers that are the same double have different exact values. `1.50` and `15e-1` do not.
fn has_other_value(number: &str, other: &str) -> bool {
    number != other && significant_digits(number).ne(significant_digits(other))
}

fn significant_digits(number: &str) -> impl Iterator<Item = u8> {
    let mantissa = number.split_once(['e', 'E']).map_or(number, |(mantissa, _)| mantissa);
    mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit)
}

/// Returns the bits of a number's double. Both zeros get the same bits, because JavaScript writes both as 0.
fn double_bits(number: &str) -> Option<u64> {
    number.parse::<f64>().ok().map(|double| (double + 0.0).to_bits())
}

/// The numbers of a text with their locations; none if it is not JSON.
fn numbers(text: &[u8]) -> impl Iterator<Item = Number<'_>> {
    let text = if json::check(text).is_ok() { text } else { &[] };
    let mut outer = Vec::new();
    let mut level = Level::default();
    let mut last_string = &text[..0];
    tokens(text).filter_map(move |token| {
        match text[token.start] {
            b'"' => last_string = &text[token],
            b':' => level.member = name_hash(last_string),
            b',' => level.index = level.index.map(|index| index + 1),
            bracket @ (b'{' | b'[') => {
                outer.push(level);
                level = Level { path: level.item_path(), index: (bracket == b'[').then_some(0), ..level };
            }
            b'}' | b']' => level = outer.pop()?,
            _ => {
                let number = as_number(&text[token.clone()])?;
                let locations = [
                    NumberLocation::Path(level.item_path()),
                    NumberLocation::Member(level.member),
                    NumberLocation::Anywhere,
                ];
                return Some(Number { text: number, start: token.start, bits: double_bits(number)?, locations });
            }
        }
        None
    })
}

/// Hashes a name without its escapes, because languages differ in the characters that they escape.
fn name_hash(quoted: &[u8]) -> u64 {
    if quoted.contains(&b'\\')
        && let Ok(name) = serde_json::from_slice::<String>(quoted)
    {
        return Seed(0).with_bytes(name.as_bytes()).0;
    }
    Seed(0).with_bytes(&quoted[1..quoted.len() - 1]).0
}

fn number_texts(text: &[u8]) -> impl Iterator<Item = &str> {
    tokens(text).filter_map(|token| as_number(&text[token]))
}

fn as_number(token: &[u8]) -> Option<&str> {
    if matches!(token, [b'-' | b'0'..=b'9', ..]) { str::from_utf8(token).ok() } else { None }
}

/// Divides any bytes into strings, numbers and single other bytes.
fn tokens(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    iter::from_fn(move || {
        let start = at;
        at += 1;
        match text.get(start)? {
            b'"' => {
                while *text.get(at)? != b'"' {
                    at += if text[at] == b'\\' { 2 } else { 1 };
                }
                at += 1;
            }
            b'-' | b'0'..=b'9' => {
                while matches!(text.get(at), Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')) {
                    at += 1;
                }
            }
            _ => (),
        }
        Some(start..at)
    })
}

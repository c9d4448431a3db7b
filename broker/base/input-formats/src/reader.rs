//! Reads input as a sequence of values, each with its line, key and time.

use std::borrow::Cow;
use std::io::Read;

use levada_model::json::JsonPointer;
use levada_model::limits::CSV_SAMPLE_BYTES;
use levada_model::{Header, Timestamp};
use serde_json::value::RawValue;

use crate::dates::{Dates, has_numeric_day_and_month};
use crate::envelope::Envelopes;
use crate::json::{self, JsonValues};
use crate::pointer::{key_note, text_at, time_at};
use crate::source::Source;
use crate::table::Table;
use crate::{Encoding, ErrorKind, Format, InputError, Options, encoding, form, packing};

/// An iterator over the values of input. It blocks, and returns a line as soon as the line is complete. After an error
/// of another kind than [`ErrorKind::Value`] it ends.
///
/// The first values decide the form of a table, and the order of day and month. Live input can report a pause with
/// `io::ErrorKind::Interrupted`: then the values before the pause decide.
///
/// ```
/// use levada_input_formats::{Format, Options, Reader};
///
/// let options = Options { format: Format::Csv, ..Options::default() };
/// let entry = Reader::new("id;amount\n007;19,5\n".as_bytes(), options)?.next().expect("a row")?;
/// assert_eq!(entry.value.into_bytes().expect("no tombstone"), br#"{"id":"007","amount":19.5}"#);
/// # Ok::<(), levada_input_formats::InputError>(())
/// ```
pub struct Reader<'a> {
    /// The source of the values; `None` after the end of the input.
    values: Option<Values<'a>>,
    options: Options,
    envelopes: Option<Envelopes>,
    /// The dates at the time pointer.
    times: Dates,
    notes: Vec<String>,
    key_note: Option<String>,
}

/// A value of the input.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The line in which it begins, counted from 1.
    pub line: u64,
    /// The key, from the key separator or the key pointer.
    pub key: Option<Vec<u8>>,
    /// The value itself.
    pub value: Value,
    /// The timestamp, from the time pointer.
    pub timestamp: Option<Timestamp>,
}

/// The value of an [`Entry`].
#[derive(Clone, Debug)]
pub enum Value {
    /// JSON as it was written. A value that spanned several lines loses the white space between its tokens.
    Json(Box<RawValue>),
    /// A line that is UTF-8.
    Text(String),
    /// A line that is not UTF-8.
    Bytes(Vec<u8>),
    /// An empty value after a key, with [`Options::has_tombstones`].
    Tombstone,
}

enum Values<'a> {
    Lines(Source<'a>),
    Json(JsonValues<'a>),
    Table(Box<Table<'a>>),
    /// The whole input as one value; `None` once it has been returned.
    Whole(Option<Result<Value, InputError>>),
}

impl<'a> Reader<'a> {
    /// Reads the start of the input, to learn its form.
    ///
    /// # Errors
    /// If that fails, or the form is ambiguous.
    pub fn new(input: impl Read + Send + 'a, mut options: Options) -> Result<Self, InputError> {
        if options.format == Format::Whole {
            let bytes = read_whole(input, &options)?;
            let value =
                if options.has_tombstones && bytes.is_empty() { Value::Tombstone } else { Value::from_bytes(bytes) };
            return Ok(Self::of(Values::Whole(Some(Ok(value))), options, Vec::new()));
        }
        let source = packing::unpack(Source::new(input), options.unpacked_bytes_max)?;
        if options.format == Format::Form {
            let bytes = read_whole(source, &options)?;
            let object = form::object(&bytes, options.encoding).map(Value::Json).map_err(|error| error.about(&bytes));
            let value = if bytes.trim_ascii().is_empty() { None } else { Some(object) };
            return Ok(Self::of(Values::Whole(value), options, Vec::new()));
        }
        let mut source = encoding::decode(source, &options)?;
        let mut times = dates_at_time_pointer(&options);
        if options.format != Format::Csv {
            decide_times(&mut source, &options, &mut times)?;
        }
        let mut notes = Vec::new();
        let values = match options.format {
            Format::Csv => {
                let table = Table::new(source, &options, &mut times, &mut notes)?;
                [&mut options.key_pointer, &mut options.time_pointer]
                    .into_iter()
                    .flatten()
                    .for_each(|pointer| table.rename(pointer));
                Values::Table(Box::new(table))
            }
            Format::Json if options.key_separator.is_some() || options.terminator.is_some() => Values::Lines(source),
            Format::Json | Format::Array => Values::Json(JsonValues::new(source, &options)),
            Format::Text | Format::Form | Format::Whole => Values::Lines(source),
        };
        Ok(Self { times, ..Self::of(values, options, notes) })
    }

    /// What the reader has decided so far and a user should know, such as that it skips a title. Each note is returned
    /// once.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// The one of the notes that is about the spelling of a key.
    pub fn key_note(&self) -> Option<&str> {
        self.key_note.as_deref()
    }

    /// The kept members around the last value or error, as headers.
    pub fn members(&self) -> impl Iterator<Item = &Header> {
        self.envelopes.iter().flat_map(Envelopes::members)
    }

    fn of(values: Values<'a>, options: Options, notes: Vec<String>) -> Self {
        let envelopes =
            options.values_pointer.as_ref().map(|pointer| Envelopes::new(pointer, options.kept_members.clone()));
        let times = dates_at_time_pointer(&options);
        Self { values: Some(values), options, envelopes, times, notes, key_note: None }
    }

    fn read_entry(&mut self) -> Result<Option<Entry>, InputError> {
        let Some(mut entry) = self.read_inner()? else { return Ok(None) };
        if let Err(error) = entry.follow_pointers(&self.options, &mut self.times) {
            let mut error = error.at(entry.line);
            error.text = entry.value.into_bytes().unwrap_or_default();
            error.key = entry.key;
            return Err(error);
        }
        if self.key_note.is_none() {
            self.key_note = entry.key_note(&self.options);
            self.notes.extend(self.key_note.clone());
        }
        Ok(Some(entry))
    }

    /// The next value at the `values_pointer`, if there is such a pointer.
    fn read_inner(&mut self) -> Result<Option<Entry>, InputError> {
        loop {
            if let Some(envelopes) = &mut self.envelopes
                && let Some(json) = envelopes.take_value()?
            {
                return Ok(Some(Entry::of_json((envelopes.line, json))));
            }
            match (self.read_outer()?, &mut self.envelopes) {
                (Some(Entry { line, value: Value::Json(json), .. }), Some(envelopes)) => envelopes.open(line, &json),
                (entry, _) => return Ok(entry),
            }
        }
    }

    fn read_outer(&mut self) -> Result<Option<Entry>, InputError> {
        Ok(match &mut self.values {
            None => None,
            Some(Values::Lines(source)) => read_line(source, &self.options)?,
            Some(Values::Json(values)) => values.read(&mut self.notes)?.map(Entry::of_json),
            Some(Values::Table(table)) => table.read(&mut self.notes)?.map(Entry::of_json),
            Some(Values::Whole(value)) => {
                value.take().transpose()?.map(|value| Entry { line: 1, key: None, value, timestamp: None })
            }
        })
    }
}

impl Iterator for Reader<'_> {
    type Item = Result<Entry, InputError>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.read_entry();
        if entry.as_ref().map_or_else(|error| error.kind != ErrorKind::Value, Option::is_none) {
            self.values = None;
        }
        entry.transpose()
    }
}

impl Entry {
    fn of_json((line, json): (u64, Box<RawValue>)) -> Self {
        Self { line, key: None, value: Value::Json(json), timestamp: None }
    }

    fn key_note(&self, options: &Options) -> Option<String> {
        let json = match &self.value {
            Value::Json(json) => json.get(),
            Value::Text(text) => text,
            Value::Bytes(_) | Value::Tombstone => return None,
        };
        key_note(options.key_pointer.as_ref()?, json, str::from_utf8(self.key.as_deref()?).ok()?)
    }

    fn follow_pointers(&mut self, options: &Options, times: &mut Dates) -> Result<(), InputError> {
        let Some(pointer) = options.key_pointer.as_ref().or(options.time_pointer.as_ref()) else { return Ok(()) };
        let json = match &self.value {
            Value::Json(json) => json.get(),
            Value::Text(text) => text,
            Value::Bytes(_) => return Err(InputError::value(format!("the value is not JSON, so it has no {pointer}"))),
            Value::Tombstone => return Ok(()),
        };
        if let Some(pointer) = &options.key_pointer {
            self.key = text_at(pointer, json)?.map(Cow::into_owned).map(String::into_bytes);
        }
        if let Some(pointer) = &options.time_pointer {
            self.timestamp = Some(time_at(pointer, json, options.time_unit, times)?);
        }
        Ok(())
    }
}

impl Value {
    /// Text if the bytes are UTF-8.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes).map_or_else(|error| Self::Bytes(error.into_bytes()), Self::Text)
    }

    /// Returns the bytes of the value, or `None` for a tombstone.
    pub fn into_bytes(self) -> Option<Vec<u8>> {
        match self {
            Self::Json(json) => Some(Box::<str>::from(json).into_boxed_bytes().into_vec()),
            Self::Text(text) => Some(text.into_bytes()),
            Self::Bytes(bytes) => Some(bytes),
            Self::Tombstone => None,
        }
    }
}

fn dates_at_time_pointer(options: &Options) -> Dates {
    Dates::new(options.time_pointer.as_ref().map(JsonPointer::to_string).unwrap_or_default(), options.date_order)
}

/// Reads ahead to decide the order of day and month at the time pointer, but only if the first time depends on it.
fn decide_times(source: &mut Source<'_>, options: &Options, times: &mut Dates) -> Result<(), InputError> {
    let Some(pointer) = &options.time_pointer else { return Ok(()) };
    let first = texts_in_sample(&source.head()?, pointer, options).next();
    if first.is_some_and(|(_, text)| has_numeric_day_and_month(&text)) {
        let sample = source.peek(|bytes| bytes.len() >= CSV_SAMPLE_BYTES)?;
        times.decide(&texts_in_sample(&sample, pointer, options).collect::<Vec<_>>())?;
    }
    Ok(())
}

/// The texts at a pointer, each with its line. It skips errors, because the sample can end inside of a value, and the
/// reader of the whole input reports the others.
fn texts_in_sample<'a>(
    sample: &'a [u8],
    pointer: &'a JsonPointer,
    options: &Options,
) -> impl Iterator<Item = (u64, String)> + use<'a> {
    // Only this format returns the elements of an array that the sample cuts off.
    let is_list = options.format == Format::Json && json::begins_list_of_objects(sample);
    let options = Options {
        format: if is_list { Format::Array } else { options.format },
        is_format_assumed: false,
        encoding: Some(Encoding::UTF_8),
        key_pointer: None,
        time_pointer: None,
        ..options.clone()
    };
    Reader::new(sample, options).into_iter().flatten().flatten().filter_map(|entry| {
        let value = entry.value.into_bytes()?;
        Some((entry.line, pointer.find(&value).and_then(levada_model::json::text)?.into_owned()))
    })
}

fn read_whole(input: impl Read, options: &Options) -> Result<Vec<u8>, InputError> {
    let mut bytes = Vec::new();
    input.take(options.value_bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > options.value_bytes_max {
        return Err(InputError::too_large("the input", options.value_bytes_max));
    }
    Ok(bytes)
}

/// Reads input in which each line is one value.
fn read_line(source: &mut Source<'_>, options: &Options) -> Result<Option<Entry>, InputError> {
    let terminator = options.terminator.as_deref().unwrap_or(b"\n");
    loop {
        let line = source.line;
        let Some(mut bytes) = source.read_line(terminator, options.value_bytes_max)? else { return Ok(None) };
        if bytes.ends_with(terminator) {
            bytes.truncate(bytes.len() - terminator.len());
        }
        if terminator == b"\n" && !options.keeps_cr {
            bytes.pop_if(|last| *last == b'\r');
        }
        if options.format == Format::Text || !bytes.trim_ascii().is_empty() {
            let (key, value) = split_line(bytes, options).map_err(|error| error.at(line))?;
            return Ok(Some(Entry { line, key, value, timestamp: None }));
        }
    }
}

fn split_line(mut line: Vec<u8>, options: &Options) -> Result<(Option<Vec<u8>>, Value), InputError> {
    let mut key = None;
    if let Some(separator) = &options.key_separator {
        let at = (0..line.len()).find(|&at| !separator.is_empty() && line[at..].starts_with(separator));
        let at = at.ok_or_else(|| {
            InputError::value(format!("no separator {:?} in this line", String::from_utf8_lossy(separator)))
        })?;
        key = Some(line[..at].to_vec());
        line.drain(..at + separator.len());
    }
    let value = match options.format {
        _ if options.has_tombstones && line.is_empty() => Value::Tombstone,
        Format::Text => Value::from_bytes(line),
        _ => Value::Json(json::parse_line(&line)?),
    };
    Ok((key, value))
}

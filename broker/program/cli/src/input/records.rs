//! The flags that say how a file becomes records, and the records. `produce`, `module test` and `module dry-run` have
//! them.

mod with_topics;

use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use levada_api::{RecordIn, parse_record, timestamp_note};
use levada_client::{NewRecord, NewValue, Record};
use levada_input_formats::{
    CsvOptions, DecimalMark, Delimiter, Door, Encoding, Entry, ErrorKind, Format, InputError, Options, Quoting, Reader,
    Value,
};
use levada_model::csv::CsvSchema;
use levada_model::json::JsonPointer;
use levada_model::{DateOrder, TimeUnit, Timestamp};

use super::{STDIN, cannot_read, name_of, open, separator};
use crate::failure::Usage;
pub(crate) use with_topics::LineRecord;

const HEADING: &str = "Input";
const CSV_HEADING: &str = "CSV (overrides for what is detected)";

/// The pause in the input after which the values that have arrived are the sample that decides its form.
const PAUSE: Duration = Duration::from_secs(1);

/// A record with the number of its line.
pub(crate) type NumberedRecord = (u64, NewRecord);

/// Where the records are, and how to read them.
#[derive(Clone, Debug, Args)]
pub(crate) struct RecordArgs {
    /// Read this file instead of standard input. The file can be compressed with gzip or zstd.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    file: Option<PathBuf>,
    /// The format of the input. [default: json, or array if the input is one array of objects]
    #[arg(long, value_enum, help_heading = HEADING)]
    format: Option<InputFormat>,
    /// The character encoding, if it is not UTF-8 and the input has no byte order mark, such as `windows-1252`.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    encoding: Option<Encoding>,
    /// Store each element of the array at this JSON pointer, instead of the enclosing value. In the pointer, `*` stands
    /// for every element of an array.
    #[arg(long, value_name = "POINTER", conflicts_with = "key_separator", help_heading = HEADING)]
    values_pointer: Option<JsonPointer>,
    /// Give all records this key.
    #[arg(long, short, value_name = "TEXT", conflicts_with_all = ["key_separator", "key_pointer"], help_heading = HEADING)]
    key: Option<String>,
    /// Split each line into a key and a value at the first occurrence of this separator. `\t` is a tab.
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key_pointer", value_parser = separator, help_heading = HEADING)]
    key_separator: Option<Bytes>,
    /// Take the key from this JSON pointer into the value, such as `/user/id`, or `/id` for a CSV column. If the field
    /// is null, the record has no key.
    #[arg(long, value_name = "POINTER", help_heading = HEADING)]
    key_pointer: Option<JsonPointer>,
    /// Take the timestamp from this JSON pointer into the value. The field holds a date or a Unix time.
    #[arg(long, value_name = "POINTER", help_heading = HEADING)]
    time_pointer: Option<JsonPointer>,
    /// The unit of a Unix time: s, ms, us or ns. [default: the unit that gives a time from 1990 to 2099]
    #[arg(long, value_name = "UNIT", requires = "time_pointer", help_heading = HEADING)]
    time_unit: Option<TimeUnit>,
    /// The order of day and month in a date like 01/02/2026, in CSV or at --time-pointer: `day-first` or `month-first`.
    /// [default: the order that the first dates show]
    #[arg(long, value_name = "ORDER", help_heading = HEADING)]
    date_order: Option<DateOrder>,
    /// Store an empty value as a tombstone, which deletes its key in a compacted topic.
    #[arg(long, help_heading = HEADING)]
    tombstones: bool,
    /// End each record at this string instead of a line break. The escapes `\0`, `\t`, `\r` and `\n` are supported.
    #[arg(long, value_name = "TEXT", value_parser = terminator, help_heading = HEADING)]
    terminator: Option<Bytes>,
    /// With --format text: keep a CR before the line break as part of the value.
    #[arg(long, conflicts_with = "terminator", help_heading = HEADING)]
    keep_cr: bool,
    /// The field delimiter: `comma`, `semicolon`, `tab` or a character.
    #[arg(long, value_name = "CHARACTER", help_heading = CSV_HEADING)]
    delimiter: Option<Delimiter>,
    /// The decimal mark: `point` (1,234.5) or `comma` (1.234,5).
    #[arg(long, value_name = "MARK", help_heading = CSV_HEADING)]
    decimal: Option<DecimalMark>,
    /// `double`, or `none` if double quotes are ordinary characters, as in many tab-separated files. [default: double]
    #[arg(long, value_name = "KIND", help_heading = CSV_HEADING)]
    quoting: Option<Quoting>,
    /// The number of the line that has the column names. Earlier lines are skipped.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), help_heading = CSV_HEADING)]
    header_line: Option<u64>,
    /// The column names of a file without a header. With --header-line, these names replace the header.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = CSV_HEADING)]
    columns: Vec<String>,
    /// Columns whose values stay strings, even if they look like numbers or null.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = CSV_HEADING)]
    text_columns: Vec<String>,
    /// The schema that will encode the rows of a table.
    #[arg(skip)]
    pub(crate) schema: CsvSchema,
}

/// What the input contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum InputFormat {
    /// JSON values, either one per line or indented.
    #[default]
    Json,
    /// Lines of arbitrary text or bytes.
    Text,
    /// A JSON array: each element is a record.
    Array,
    /// CSV with a header: each row becomes a JSON object.
    Csv,
    /// Records with their keys, timestamps and headers, as `levada consume --output ndjson` prints them.
    Records,
    /// A single record that contains the input unchanged.
    Whole,
}

pub(crate) enum Item {
    /// The number of a line and its record, or why it has none.
    Line(u64, Result<NewRecord, String>),
    /// Something that the user should know.
    Note(String),
}

impl RecordArgs {
    /// The file, or `-` for standard input.
    pub(crate) fn path(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new(STDIN))
    }

    /// The input in a message.
    pub(crate) fn name(&self) -> String {
        name_of(self.path())
    }

    pub(crate) fn is_stdin(&self) -> bool {
        self.path() == Path::new(STDIN)
    }

    pub(crate) fn is_table(&self) -> bool {
        self.format() == InputFormat::Csv
    }

    /// Checks the flags, and opens the input.
    pub(crate) fn open(&self) -> anyhow::Result<Box<dyn Read + Send>> {
        self.check()?;
        let input = open(self.path())?;
        let takes_sample = self.is_table() || self.time_pointer.is_some();
        let can_pause = takes_sample && (self.is_stdin() || !self.path().is_file());
        Ok(if can_pause { Box::new(LiveInput::start(input)) } else { input })
    }

    /// Gives each item to `take`, until that returns false. It blocks.
    ///
    /// # Errors
    /// If the rest of the input cannot be read.
    pub(crate) fn read(&self, input: impl Read + Send, mut take: impl FnMut(Item) -> bool) -> anyhow::Result<()> {
        let mut reader = Reader::new(input, self.options()).map_err(|error| self.failure(&error))?;
        let mut is_first = true;
        let mut has_records = false;
        let mut doubt = None;
        while let Some(entry) = reader.next() {
            let item = match entry {
                Ok(entry) => {
                    has_records |= is_first && self.is_whole_record(&entry.value);
                    is_first = false;
                    Item::Line(entry.line, self.record(entry))
                }
                Err(error) if error.kind == ErrorKind::Value => {
                    Item::Line(error.line.unwrap_or_default(), Err(error.message(Door::Flags)))
                }
                Err(error) => return Err(self.failure(&error)),
            };
            if doubt.is_none()
                && self.format() == InputFormat::Records
                && let Item::Line(line, Ok(record)) = &item
            {
                let note = record.timestamp.map(Timestamp).and_then(timestamp_note);
                doubt = note.map(|note| format!("line {line}: {note}"));
            }
            let mut notes = reader.take_notes();
            if self.format() == InputFormat::Records {
                // The notes are about values, not about records.
                notes.clear();
            }
            if !notes.into_iter().map(Item::Note).chain([item]).all(&mut take) {
                return Ok(());
            }
        }
        if let Some(doubt) = doubt {
            take(Item::Note(doubt));
        }
        if has_records {
            take(Item::Note(format!("hint: {RECORDS_HINT}")));
        }
        Ok(())
    }

    /// All records for a module, with the numbers of their lines, and the notes. An invalid line is an error.
    pub(crate) fn read_all(&self, input: impl Read + Send) -> anyhow::Result<(Vec<NumberedRecord>, Vec<String>)> {
        let mut records = Vec::new();
        let mut notes = Vec::new();
        let mut invalid = None;
        self.read(input, |item| {
            match item {
                Item::Line(line, Ok(record)) => records.push((line, decoded_record(record))),
                Item::Line(line, Err(reason)) => invalid = Some(anyhow!("line {line}: {reason}")),
                Item::Note(text) => notes.push(text),
            }
            invalid.is_none()
        })?;
        invalid.map_or(Ok((records, notes)), |error| Err(error.context(cannot_read(self.path()))))
    }

    fn format(&self) -> InputFormat {
        self.format.unwrap_or_default()
    }

    /// Rejects a flag that would have no effect.
    fn check(&self) -> Result<(), Usage> {
        use InputFormat::{Array, Csv, Json, Records, Text, Whole};
        let flags: [(&str, bool, &[InputFormat]); 15] = [
            ("values-pointer", self.values_pointer.is_some(), &[Json, Array]),
            ("encoding", self.encoding.is_some(), &[Json, Text, Array, Csv, Records]),
            ("key", self.key.is_some(), &[Json, Text, Array, Csv, Whole]),
            ("key-separator", self.key_separator.is_some(), &[Json, Text]),
            ("key-pointer", self.key_pointer.is_some(), &[Json, Text, Array, Csv, Whole]),
            ("time-pointer", self.time_pointer.is_some(), &[Json, Text, Array, Csv, Whole]),
            ("tombstones", self.tombstones, &[Json, Text, Whole]),
            ("terminator", self.terminator.is_some(), &[Json, Text]),
            ("keep-cr", self.keep_cr, &[Text]),
            ("delimiter", self.delimiter.is_some(), &[Csv]),
            ("decimal", self.decimal.is_some(), &[Csv]),
            ("quoting", self.quoting.is_some(), &[Csv]),
            ("header-line", self.header_line.is_some(), &[Csv]),
            ("columns", !self.columns.is_empty(), &[Csv]),
            ("text-columns", !self.text_columns.is_empty(), &[Csv]),
        ];
        if let Some((flag, _, formats)) = flags.iter().find(|(_, is_set, of)| *is_set && !of.contains(&self.format())) {
            let formats: Vec<_> = formats.iter().map(|format| format!("{format:?}").to_lowercase()).collect();
            return Err(Usage(format!("--{flag} needs --format {}", formats.join(" or "))));
        }
        if self.date_order.is_some() && self.time_pointer.is_none() && !self.is_table() {
            return Err(Usage("--date-order needs --format csv or --time-pointer".to_owned()));
        }
        if self.tombstones && self.key_separator.is_none() && (self.key.is_none() || self.format() == Json) {
            return Err(Usage("--tombstones needs --key-separator, or --key with --format text or whole".to_owned()));
        }
        Ok(())
    }

    fn options(&self) -> Options {
        Options {
            format: match self.format() {
                InputFormat::Json => Format::Json,
                InputFormat::Array | InputFormat::Records => Format::Array,
                InputFormat::Csv => Format::Csv,
                InputFormat::Text => Format::Text,
                InputFormat::Whole => Format::Whole,
            },
            is_format_assumed: self.format.is_none() && self.values_pointer.is_none(),
            encoding: self.encoding,
            csv: CsvOptions {
                delimiter: self.delimiter,
                decimal: self.decimal,
                quoting: self.quoting.unwrap_or_default(),
                header_line: self.header_line,
                columns: self.columns.clone(),
                text_columns: self.text_columns.clone(),
                schema: self.schema.clone(),
            },
            values_pointer: self.values_pointer.clone(),
            key_pointer: self.key_pointer.clone(),
            time_pointer: self.time_pointer.clone(),
            time_unit: self.time_unit,
            date_order: self.date_order,
            key_separator: self.key_separator.as_deref().map(<[u8]>::to_vec),
            terminator: self.terminator.as_deref().map(<[u8]>::to_vec),
            keeps_cr: self.keep_cr,
            has_tombstones: self.tombstones,
            ..Options::default()
        }
    }

    fn record(&self, entry: Entry) -> Result<NewRecord, String> {
        if self.format() == InputFormat::Records {
            return copied_record(entry.value);
        }
        Ok(NewRecord {
            key: entry.key.or_else(|| self.key.clone().map(String::into_bytes)).map(Bytes::from),
            value: new_value(entry.value),
            timestamp: entry.timestamp.map(|time| time.0),
            ..NewRecord::default()
        })
    }

    /// Whether a value suggests `--format records`.
    fn is_whole_record(&self, value: &Value) -> bool {
        self.format() != InputFormat::Records
            && matches!(value, Value::Json(json) if Record::from_wire(json.get()).is_ok())
    }

    fn failure(&self, error: &InputError) -> anyhow::Error {
        let line = error.line.map(|line| format!("line {line}: ")).unwrap_or_default();
        anyhow!("{line}{}", error.message(Door::Flags)).context(cannot_read(self.path()))
    }
}

const RECORDS_HINT: &str = "the input has whole records, and each is taken as a value; --format records copies their keys, \
                            times, headers and tombstones";

fn new_value(value: Value) -> NewValue {
    match value {
        Value::Json(json) => NewValue::Json(json),
        Value::Text(text) => NewValue::Text(text),
        Value::Bytes(bytes) => NewValue::Bytes(bytes.into()),
        Value::Tombstone => NewValue::Tombstone,
    }
}

/// The record that a JSON object describes, as in a produce request.
fn copied_record(object: Value) -> Result<NewRecord, String> {
    let parsed = parse_record(&object.into_bytes().unwrap_or_default().into());
    let RecordIn { record, timestamp, partition, schemas } =
        parsed.map_err(|error| format!("not a record ({error}); --format json accepts any value"))?;
    Ok(NewRecord {
        key: record.key,
        value: new_value(record.value.map_or(Value::Tombstone, |bytes| Value::from_bytes(bytes.into()))),
        headers: record.headers.into_iter().map(|header| (header.name, header.value)).collect(),
        timestamp: timestamp.map(|time| time.0),
        partition: partition.map(|partition| partition.0),
        schemas,
    })
}

/// A record as a module gets it: with the decoded text instead of the stored bytes.
fn decoded_record(mut record: NewRecord) -> NewRecord {
    let [key, value] = *record.schemas.take().unwrap_or_default();
    record.key = key.decoded.or(record.key);
    record.value = value.decoded.map_or(record.value, |text| new_value(Value::from_bytes(text.into())));
    record
}

fn terminator(text: &str) -> Result<Bytes, &'static str> {
    let text = text.replace("\\0", "\0").replace("\\t", "\t").replace("\\r", "\r").replace("\\n", "\n");
    if text.is_empty() { Err("expected at least one character") } else { Ok(text.into()) }
}

/// A pipe that reports each [`PAUSE`] as an interrupted read.
struct LiveInput {
    chunks: Receiver<io::Result<Vec<u8>>>,
    chunk: Cursor<Vec<u8>>,
}

impl LiveInput {
    fn start(mut input: Box<dyn Read + Send>) -> Self {
        let (to, chunks) = mpsc::sync_channel(1);
        thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            loop {
                let chunk = input.read(&mut buffer).map(|length| buffer[..length].to_vec());
                if chunk.as_ref().is_ok_and(Vec::is_empty) || to.send(chunk).is_err() {
                    return;
                }
            }
        });
        Self { chunks, chunk: Cursor::default() }
    }
}

impl Read for LiveInput {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 {
            self.chunk = match self.chunks.recv_timeout(PAUSE) {
                Ok(chunk) => Cursor::new(chunk?),
                Err(RecvTimeoutError::Timeout) => return Err(io::ErrorKind::Interrupted.into()),
                Err(RecvTimeoutError::Disconnected) => return Ok(0),
            };
        }
        self.chunk.read(to)
    }
}

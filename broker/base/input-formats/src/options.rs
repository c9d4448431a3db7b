//! What the user says about the input.

use std::str::FromStr;

use levada_model::csv::CsvSchema;
use levada_model::json::JsonPointer;
use levada_model::limits::MESSAGE_BYTES_CEILING;
use levada_model::{DateOrder, TimeUnit};

use crate::{Encoding, KeptMembers};

#[derive(Clone, Debug)]
pub struct Options {
    pub format: Format,
    /// Whether [`Format::Json`] or [`Format::Array`] is only the default. Input whose arrays could be values as well as
    /// lists of values is then an error.
    pub is_format_assumed: bool,
    /// The encoding of input without a byte order mark. By default it is UTF-8.
    pub encoding: Option<Encoding>,
    /// The options for [`Format::Csv`].
    pub csv: CsvOptions,
    /// Where the values are in each JSON value: the elements of an array, or one other value. `*` is each element of an
    /// array on the way.
    pub values_pointer: Option<JsonPointer>,
    /// The members around those values that [`Reader::members`](crate::Reader::members) returns.
    pub kept_members: KeptMembers,
    /// Where the key is in each value. JSON's null is no key.
    pub key_pointer: Option<JsonPointer>,
    /// Where the timestamp is in each value: a date or a number.
    pub time_pointer: Option<JsonPointer>,
    /// The unit of such a number. Without one, it is the unit in which the number is a time from 1990 to 2099.
    pub time_unit: Option<TimeUnit>,
    /// The order of day and month in the dates of a table, and at `time_pointer`. Without one, the first values decide.
    pub date_order: Option<DateOrder>,
    /// Splits each line into a key and a value. For JSON and text; a JSON value then has one line.
    pub key_separator: Option<Vec<u8>>,
    /// What ends a line instead of a line break; not empty. For JSON and text.
    pub terminator: Option<Vec<u8>>,
    /// Whether a syntax error in an array ends the input, also where the next element could be found.
    pub stops_at_array_faults: bool,
    /// Whether a CR before a line break belongs to the text.
    pub keeps_cr: bool,
    /// Whether an empty value after a key is a tombstone.
    pub has_tombstones: bool,
    /// The maximum size of one line, row or value. It bounds the memory.
    pub value_bytes_max: usize,
    /// The maximum size of compressed input after decompression.
    pub unpacked_bytes_max: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// JSON values: one in each line, indented, or several in a row. An array of objects that spans lines gives its
    /// elements.
    #[default]
    Json,
    /// Like `Json`, but each array gives its elements, and can have any length.
    Array,
    /// A table with a header. Each row becomes a JSON object.
    Csv,
    /// Lines of any bytes.
    Text,
    /// An HTML form, `application/x-www-form-urlencoded`. It becomes one JSON object.
    Form,
    /// One value with all bytes of the input, neither decompressed nor decoded.
    Whole,
}

/// The properties of a table that cannot always be detected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvOptions {
    /// The delimiter between cells.
    pub delimiter: Option<Delimiter>,
    /// The decimal mark of numbers.
    pub decimal: Option<DecimalMark>,
    /// What a double quote at the start of a cell means.
    pub quoting: Quoting,
    /// The line with the names of the columns. Lines before it are skipped.
    pub header_line: Option<u64>,
    /// The names of the columns. The table then has no header, unless `header_line` names one.
    pub columns: Vec<String>,
    /// Columns whose cells stay text, also if they look like numbers or like null.
    pub text_columns: Vec<String>,
    /// The schema that will encode the rows. A column gets the name and the type of its field.
    pub schema: CsvSchema,
}

/// The delimiter between the cells of a row: one ASCII character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delimiter(pub(crate) u8);

/// The mark before the fraction of a number. The other mark separates thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    /// `1,234.5`
    Point,
    /// `1.234,5`
    Comma,
}

/// What a double quote at the start of a cell means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quoting {
    /// The cell ends at the next quote that is not doubled (RFC 4180).
    #[default]
    Double,
    /// The quote is ordinary text, as in many tab-separated files.
    None,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            format: Format::default(),
            is_format_assumed: false,
            encoding: None,
            csv: CsvOptions::default(),
            values_pointer: None,
            kept_members: KeptMembers::default(),
            key_pointer: None,
            time_pointer: None,
            time_unit: None,
            date_order: None,
            key_separator: None,
            terminator: None,
            stops_at_array_faults: false,
            keeps_cr: false,
            has_tombstones: false,
            value_bytes_max: MESSAGE_BYTES_CEILING,
            unpacked_bytes_max: u64::MAX,
        }
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "json" => Ok(Self::Json),
            "array" => Ok(Self::Array),
            "csv" => Ok(Self::Csv),
            "text" => Ok(Self::Text),
            "form" => Ok(Self::Form),
            "whole" => Ok(Self::Whole),
            _ => Err("expected json, array, csv, text, form or whole".to_owned()),
        }
    }
}

impl FromStr for Delimiter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.as_bytes() {
            b"tab" | b"\\t" => Ok(Self(b'\t')),
            b"comma" => Ok(Self(b',')),
            b"semicolon" => Ok(Self(b';')),
            &[byte] if !b"\"\r\n".contains(&byte) => Ok(Self(byte)),
            _ => Err("expected comma, semicolon, tab, or one ASCII character".to_owned()),
        }
    }
}

impl FromStr for DecimalMark {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "point" | "." => Ok(Self::Point),
            "comma" | "," => Ok(Self::Comma),
            _ => Err("expected point or comma".to_owned()),
        }
    }
}

impl FromStr for Quoting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "double" => Ok(Self::Double),
            "none" => Ok(Self::None),
            _ => Err("expected double or none".to_owned()),
        }
    }
}

//! How the values of a body are read: the query parameters, and what the Content-Type says where they say nothing.

use std::borrow::Cow;
use std::io::Cursor;

use bytes::Bytes;
use http::{HeaderMap, header};
use levada_api::media::{CSV, JSON, NDJSON, OCTET_STREAM, TEXT};
use levada_api::{ErrorCode, Problem, echo};
use levada_input_formats::{CsvOptions, Encoding, Format, InputError, KeptMembers, Options, Reader};
use levada_model::csv::CsvSchema;
use levada_model::json::JsonPointer;
use levada_model::{Header, Unmarked as _};
use percent_encoding::percent_decode;
use utoipa::IntoParams;

use crate::request::{Params, content_type, json_integer};

/// What curl and PowerShell send if they are told no type, whatever the body is.
const FORM: &str = "application/x-www-form-urlencoded";

/// How values are read.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
pub(super) struct ReadingParams {
    /// `json` (an array is one value), `array` (each element of an array is a value), `csv`, `text`, `form` (an HTML
    /// form as one object) or `whole` (the body is one value); by default the Content-Type decides
    format: Option<String>,
    /// A JSON pointer to the array that contains the values, like `/batch`. A `*` in the pointer matches every element
    /// of an array
    values_pointer: Option<String>,
    /// Comma-separated JSON pointers to fields outside the values that `values_pointer` selects, like `/context`. Each
    /// record gets these fields as headers
    keep_members: Option<String>,
    /// A JSON pointer to the key in each value, like `/id`. If it is absent, the records have no keys
    key_pointer: Option<String>,
    /// A JSON pointer to the timestamp in each value, which is a date or a number. If it is absent, the records get the
    /// current time
    time_pointer: Option<String>,
    /// The unit of a numeric timestamp: `s`, `ms`, `us` or `ns`
    time_unit: Option<String>,
    /// The order of day and month in a date like `01/02/2026`, in CSV or at `time_pointer`: `day-first` or
    /// `month-first`; by default the first dates decide
    date_order: Option<String>,
    /// The encoding of text without a byte order mark, like `windows-1252`; by default the `charset` of the
    /// Content-Type, or else UTF-8
    encoding: Option<String>,
    /// CSV: the character between the fields, or `tab`; by default it is detected
    delimiter: Option<String>,
    /// CSV: the decimal mark of numbers, `point` or `comma`
    decimal: Option<String>,
    /// CSV: `double` (the default), or `none` if double quotes are ordinary characters, as in many tab-separated files
    quoting: Option<String>,
    /// CSV: the number of the line with the column names, starting at 1; by default it is detected
    #[param(minimum = 1)]
    header_line: Option<u64>,
    /// CSV without a header: the names of the columns, separated by commas
    columns: Option<String>,
    /// CSV: the columns whose cells are always kept as strings, separated by commas
    text_columns: Option<String>,
}

/// How to read one body.
pub(super) struct Reading {
    pub(super) options: Options,
    /// The type of the body, if it decides the format.
    media: Option<String>,
    /// The Content-Type, which may be empty, if the body is the data of one binary CloudEvent.
    event_type: Option<Bytes>,
    /// Whether a form needs no `format=form`.
    pub(super) opens_forms: bool,
    /// Why the body cannot be read, if the headers of the request show that.
    pub(super) fault: Option<Problem>,
}

impl Reading {
    /// Reads the parameters of [`ReadingParams`]. The body may have `bytes_max` when it is decompressed.
    pub(super) fn read(params: &mut Params, headers: &HeaderMap, bytes_max: usize) -> Result<Self, Problem> {
        let format = params.parsed::<Format>("format")?;
        let is_stated = format.is_some();
        let media = content_type(headers).unwrap_or(Cow::Borrowed(OCTET_STREAM)).into_owned();
        let values_pointer: Option<JsonPointer> = params.parsed("values_pointer")?;
        let is_event = format.is_none() && values_pointer.is_none() && headers.contains_key("ce-specversion");
        let stated_type = headers.get(header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
        let event_type = is_event.then(|| Bytes::copy_from_slice(stated_type));
        let format = match format {
            None if is_event && format_of(&media).is_err() => Some(Format::Whole),
            None if values_pointer.is_some() && media == TEXT => Some(Format::Array),
            stated => stated,
        };
        let is_whole = format == Some(Format::Whole);
        // With another format, the boundaries of an HTML form would be stored as values.
        let chosen = match format {
            Some(format) if is_whole || !media.starts_with("multipart/") => Ok(format),
            _ => format_of(&media),
        };
        let mut fault = chosen.as_ref().err().cloned();
        let chosen_format = chosen.unwrap_or(format.unwrap_or_default());
        let options = Options {
            format: chosen_format,
            is_format_assumed: !is_stated && values_pointer.is_none() && chosen_format != Format::Json,
            kept_members: params
                .value("keep_members", |list| KeptMembers::parse(list, values_pointer.as_ref()))?
                .unwrap_or_default(),
            values_pointer,
            key_pointer: params.parsed("key_pointer")?,
            time_pointer: params.parsed("time_pointer")?,
            time_unit: params.parsed("time_unit")?,
            date_order: params.parsed("date_order")?,
            encoding: match params.parsed::<Encoding>("encoding")? {
                Some(_) if is_whole => {
                    return Err(Problem::new(
                        ErrorCode::InvalidParameter,
                        "format=whole keeps all bytes: remove encoding",
                    ));
                }
                None if !is_whole => charset(headers).unwrap_or_else(|problem| {
                    fault.get_or_insert(problem);
                    None
                }),
                stated => stated,
            },
            csv: CsvOptions {
                delimiter: params.parsed("delimiter")?,
                decimal: params.parsed("decimal")?,
                quoting: params.parsed("quoting")?.unwrap_or_default(),
                header_line: params
                    .value("header_line", |text| json_integer(text).filter(|line| *line > 0).ok_or("a line, from 1"))?,
                columns: names(params.text("columns")),
                text_columns: names(params.text("text_columns")),
                schema: CsvSchema::default(),
            },
            value_bytes_max: bytes_max,
            unpacked_bytes_max: bytes_max as u64,
            ..Options::default()
        };
        if options.time_unit.is_some() && options.time_pointer.is_none() {
            return Err(Problem::new(ErrorCode::InvalidParameter, "time_unit needs a time_pointer"));
        }
        match check_format(&options) {
            Err(problem) if is_stated => return Err(problem),
            checked => fault = fault.or(checked.err()),
        }
        let has_no_header = media_parameter(headers, "header").is_some_and(|header| header.trim() == "absent");
        if has_no_header && options.csv.columns.is_empty() {
            let detail = "the Content-Type says that the table has no header; name its columns, like columns=id,name";
            fault.get_or_insert(Problem::new(ErrorCode::InvalidParameter, detail));
        }
        Ok(Self { options, media: format.is_none().then_some(media), event_type, opens_forms: false, fault })
    }

    /// Reads the data of a binary CloudEvent as `/raw` does, and adds their type to `headers`. A JSON object is one
    /// value anyway.
    pub(super) fn keep_event_whole(&mut self, body: &[u8], headers: &mut Vec<Header>) {
        let Some(media) = self.event_type.take() else { return };
        if self.options.format == Format::Array && body.unmarked().trim_ascii_start().starts_with(b"{") {
            return;
        }
        self.options.format = Format::Whole;
        self.media = None;
        if !media.is_empty() && headers.iter().all(|own| own.name != header::CONTENT_TYPE.as_str()) {
            headers.insert(0, Header { name: header::CONTENT_TYPE.to_string(), value: Some(media) });
        }
    }

    pub(super) fn takes_whole_body(&self) -> bool {
        self.options.format == Format::Whole || self.event_type.is_some()
    }

    /// Whether the body is JSON, and its values are not inside an envelope.
    pub(super) fn takes_top_level_json(&self) -> bool {
        matches!(self.options.format, Format::Json | Format::Array) && self.options.values_pointer.is_none()
    }

    pub(super) fn is_table(&self) -> bool {
        self.options.format == Format::Csv
    }

    /// The remedy if this body cannot be read, and may be a form, or a file that has lost its line breaks. JSON needs
    /// none.
    pub(super) fn hint(&self, body: &Bytes) -> Option<&'static str> {
        if body.is_empty() || memchr::memchr2(b'\r', b'\n', body).is_some() {
            None
        } else if self.is_table() {
            Some("the body has no line break: curl -d removes them, so send a file with --data-binary @FILE")
        } else if self.is_form(&self.payload(body)) {
            (!self.opens_forms).then_some("the body looks like a form: format=form stores it as one JSON object")
        } else if self.media.as_deref() == Some(FORM) && !matches!(self.payload(body).trim_ascii(), [b'{' | b'[', ..]) {
            Some(
                "for a table, add format=csv and send the file with --data-binary @FILE, because curl -d removes its line breaks",
            )
        } else {
            None
        }
    }

    /// The part of a body that has the values. GitHub and Slack send JSON as a form with the one field `payload`.
    pub(super) fn payload(&self, body: &Bytes) -> Bytes {
        match body.strip_prefix(b"payload=") {
            Some(field) if self.media.as_deref() == Some(FORM) && !field.contains(&b'&') => {
                let spaced: Vec<u8> = field.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
                percent_decode(&spaced).collect()
            }
            _ => body.clone(),
        }
    }

    /// Decides the format where the type of the body allows several.
    pub(super) fn guess_format(&mut self, body: &[u8]) {
        // Browsers send each string as plain text. The lines of indented JSON would be stored as fragments.
        if self.media.as_deref() == Some(TEXT) && self.lines(body).next().is_some_and(|line| begins_like_json(&line)) {
            self.options.format = Format::Array;
        }
        if self.opens_forms && self.is_form(body) {
            self.options.format = Format::Form;
        }
    }

    /// Reconsiders plain text that failed to parse as JSON, and switches to lines if it is a log that only begins with
    /// JSON. Returns whether the format has changed.
    pub(super) fn guess_again(&mut self, body: &[u8]) -> bool {
        if self.media.as_deref() != Some(TEXT) || self.options.format != Format::Array {
            return false;
        }
        let mut lines = self.lines(body);
        let is_spread = lines.next().is_some_and(|first| matches!(first.trim_ascii(), [.., b'{' | b'[' | b',']));
        let is_log = !is_spread && lines.any(|line| !may_be_in_json(&line));
        if is_log {
            self.options.format = Format::Text;
        }
        is_log
    }

    /// The reader of the values.
    pub(super) fn open(&self, body: Bytes) -> Result<Reader<'static>, InputError> {
        Reader::new(Cursor::new(body), self.options.clone())
    }

    /// Whether the body has the type of a form, and begins with the name of a field.
    fn is_form(&self, body: &[u8]) -> bool {
        let mut rest = body.iter().skip_while(|byte| byte.is_ascii_alphanumeric() || b"%+-._*~$:[]".contains(byte));
        self.media.as_deref() == Some(FORM) && matches!(rest.next(), Some(b'=' | b'&'))
    }

    /// The lines of plain text that are not blank.
    fn lines<'b>(&self, body: &'b [u8]) -> impl Iterator<Item = Vec<u8>> + use<'b> {
        let without_pointers =
            Options { key_pointer: None, time_pointer: None, time_unit: None, ..self.options.clone() };
        let reader = Reader::new(body, Options { format: Format::Text, ..without_pointers });
        let lines = reader.into_iter().flatten().map_while(|line| line.ok()?.value.into_bytes());
        lines.filter(|line| !line.trim_ascii().is_empty())
    }
}

/// Whether a line begins an object, or an array of objects or of several lines. Logs often begin with `[` too.
fn begins_like_json(line: &[u8]) -> bool {
    let mut start = line.iter().filter(|byte| !byte.is_ascii_whitespace());
    matches!((start.next(), start.next()), (Some(b'{'), _) | (Some(b'['), None | Some(b'{')))
}

/// Whether a line begins or continues such JSON.
fn may_be_in_json(line: &[u8]) -> bool {
    begins_like_json(line) || line.first().is_some_and(|byte| b"}],\" \t".contains(byte))
}

/// Checks that the other options fit the format.
fn check_format(options: &Options) -> Result<(), Problem> {
    let detail = if options.format != Format::Csv && options.csv != CsvOptions::default() {
        "delimiter, decimal, quoting, header_line, columns and text_columns are for CSV; add format=csv"
    } else if options.date_order.is_some() && options.format != Format::Csv && options.time_pointer.is_none() {
        "date_order is for CSV, or for a time_pointer"
    } else if options.values_pointer.is_some() && !matches!(options.format, Format::Json | Format::Array) {
        "values_pointer is for JSON; use format=json"
    } else {
        return Ok(());
    };
    Err(Problem::new(ErrorCode::InvalidParameter, detail))
}

/// The problem of a body of a kind that has no values.
pub(super) fn unsupported(detail: String) -> Problem {
    Problem::new(ErrorCode::UnsupportedMediaType, detail)
        .with(|m| m.accepted = [JSON, NDJSON, CSV, TEXT].map(str::to_owned).into())
}

fn format_of(media: &str) -> Result<Format, Problem> {
    match media {
        NDJSON | "application/json-seq" => Ok(Format::Json),
        JSON | FORM | OCTET_STREAM | "text/json" | "application/gzip" | "application/x-gzip" | "application/zstd" => {
            Ok(Format::Array)
        }
        _ if media.ends_with("+json") => Ok(Format::Array),
        // Browsers on Windows give CSV files the type of Excel.
        CSV | "application/csv" | "text/tab-separated-values" | "application/vnd.ms-excel" => Ok(Format::Csv),
        TEXT => Ok(Format::Text),
        _ if media.starts_with("multipart/") => Err(unsupported(
            "a multipart form has no values: send the file as the body, like curl --data-binary; format=whole stores \
            the form as one record"
                .into(),
        )),
        _ => Err(unsupported(format!(
            "unsupported Content-Type {:?}: expected {JSON}, {NDJSON}, {CSV} or {TEXT}, or the parameter format; \
            format=whole or /raw stores any body as one record",
            echo(media)
        ))),
    }
}

fn media_parameter<'h>(headers: &'h HeaderMap, wanted: &str) -> Option<&'h str> {
    let media = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    let mut parameters = media.split(';').filter_map(|parameter| parameter.split_once('='));
    parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
}

/// The encoding that the Content-Type names.
fn charset(headers: &HeaderMap) -> Result<Option<Encoding>, Problem> {
    let Some(label) = media_parameter(headers, "charset") else { return Ok(None) };
    let label = label.trim().trim_matches('"');
    label.parse().map(Some).map_err(|rule| unsupported(format!("unsupported charset {:?}: {rule}", echo(label))))
}

fn names(list: Option<String>) -> Vec<String> {
    list.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned()).collect()
}

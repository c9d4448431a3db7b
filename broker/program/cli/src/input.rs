//! Reads what a user gives to a command: documents, JSON arguments and times. Not here: files of records
//! (`records.rs`), and the rules for encodings and formats (`levada_input_formats`).

mod records;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use jiff::{Span, SpanRelativeTo};
use levada_api::GroupStart;
use levada_input_formats::{explain_json, read_document};
use levada_model::{Clock as _, Counting, SystemClock, TimeCause, TimeReading, Unmarked as _, parse_date};
use serde::de::DeserializeOwned;

pub(crate) use records::{Item, LineRecord, RecordArgs};

use crate::output::note;

/// The pairs of quotes that a pasted text may have around it.
pub(crate) const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];

/// The name of standard input where a file is expected.
pub(crate) const STDIN: &str = "-";

/// The text of a file in UTF-8 or UTF-16, which may be compressed. `-` is standard input.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    read_document(open(path)?).with_context(|| cannot_read(path))
}

/// Parses a JSON document. The error names a well-known mistake.
pub(crate) fn parse_json<T: DeserializeOwned>(text: &str) -> anyhow::Result<T> {
    serde_json::from_slice(text.as_bytes()).map_err(|error| match explain_json(text.as_bytes(), &error) {
        Some(mistake) => anyhow!("{error}: {mistake}"),
        None => error.into(),
    })
}

/// Parses an argument that is JSON, or `@FILE` for a file with JSON. Some shells remove the quotes of JSON in an
/// argument.
pub(crate) fn json_argument<T: DeserializeOwned>(argument: &str) -> Result<T, String> {
    match argument.strip_prefix('@') {
        Some(path) => {
            read_text(Path::new(path)).and_then(|text| parse_json(&text)).map_err(|error| format!("{error:#}"))
        }
        None => parse_json(argument.unmarked()).map_err(|error| format!("{error}; @FILE reads the JSON from a file")),
    }
}

/// Parses a position in a topic. A date, `time:DATE` and `time:-DURATION` become `time:MS`, and the words of `kcat`
/// and `rpk` become `earliest` and `latest`. The broker checks all others.
pub(crate) fn position(text: &str) -> Result<String, String> {
    let ms = match text.strip_prefix("time:") {
        Some(time) => signed_time(time)?,
        None if matches!(text, "beginning" | "start" | "oldest") => return Ok("earliest".to_owned()),
        None if matches!(text, "end" | "newest") => return Ok("latest".to_owned()),
        None if text.parse::<i64>().is_ok() => return Ok(text.to_owned()),
        None => match parse_date(text) {
            Ok(time) => time.0,
            Err(error) if error.cause == TimeCause::DayOrMonth => return Err(error.to_string()),
            Err(_) => return Ok(text.to_owned()),
        },
    };
    Ok(format!("time:{ms}"))
}

/// Parses a [`position`] that is not an offset.
pub(crate) fn start(text: &str) -> Result<GroupStart, String> {
    position(text)?.parse::<GroupStart>().map_err(|error| error.to_string())
}

/// Parses a date, milliseconds since 1970, or a duration before now such as `-2h`.
pub(crate) fn time(text: &str) -> Result<u64, String> {
    u64::try_from(signed_time(text)?).map_err(|_| "expected a time from 1970 on".to_owned())
}

/// Parses a separator. `\t` is a tab.
pub(crate) fn separator(text: &str) -> Result<Bytes, !> {
    Ok(Bytes::from(text.replace("\\t", "\t")))
}

fn signed_time(text: &str) -> Result<i64, String> {
    match text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours())) {
        Ok(ago) if ago.is_negative() => {
            Ok(SystemClock.now().0.saturating_add(i64::try_from(ago.as_millis()).unwrap_or(i64::MIN)).max(0))
        }
        _ => {
            let reading = TimeReading::of(text, Counting::Assumed).map_err(|error| error.to_string())?;
            let time = reading.or_warn(|doubt| {
                note(format!("warning: the time {text} is read as milliseconds, but looks like {}", doubt.name()));
            });
            Ok(time.ms.0)
        }
    }
}

fn open(path: &Path) -> anyhow::Result<Box<dyn Read + Send>> {
    if path == Path::new(STDIN) {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).with_context(|| cannot_read(path))?))
}

fn cannot_read(path: &Path) -> String {
    format!("cannot read {}", name_of(path))
}

fn name_of(path: &Path) -> String {
    if path == Path::new(STDIN) { "standard input".to_owned() } else { path.display().to_string() }
}

//! Reads input as people and programs write it.

mod bytes;
mod dates;
mod fields;
mod json;
mod lines;
mod tables;

use std::io::{self, Read};

use levada_input_formats::{Door, ErrorKind, Format, InputError, Options, Reader};

fn options(format: Format) -> Options {
    Options { format, ..Options::default() }
}

/// Each value as text. An error begins with `!`, or with `!!` if it ends the input. The result must not depend on how
/// the input is cut into reads.
fn read_with(input: impl AsRef<[u8]>, options: &Options) -> Vec<String> {
    let whole = read_from(input.as_ref(), options);
    assert_eq!(read_from(ByteByByte(input.as_ref()), options), whole);
    whole
}

fn read(input: impl AsRef<[u8]>, format: Format) -> Vec<String> {
    read_with(input, &options(format))
}

fn read_from(input: impl Read + Send, options: &Options) -> Vec<String> {
    match Reader::new(input, options.clone()) {
        Err(error) => vec![describe(&error)],
        Ok(reader) => reader
            .map(|entry| match entry {
                Ok(entry) => entry.value.into_bytes().map_or("tombstone".to_owned(), |bytes| lossy(&bytes)),
                Err(error) => describe(&error),
            })
            .collect(),
    }
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn describe(error: &InputError) -> String {
    let mark = if error.kind == ErrorKind::Value { "!" } else { "!!" };
    format!("{mark}{}: {}", error.line.unwrap_or(0), error.message(Door::Flags))
}

/// Values must be equal. An error must have the start up to the colon, and contain the rest.
#[track_caller]
fn assert_results(found: Vec<String>, expected: &[&str]) {
    let is_same = found.len() == expected.len()
        && found.iter().zip(expected).all(|(found, expected)| match expected.split_once(':') {
            Some((start, part)) if start.starts_with('!') => {
                found.starts_with(&format!("{start}:")) && found.contains(part.trim())
            }
            _ => found == expected,
        });
    assert!(is_same, "found {found:#?}, expected {expected:#?}");
}

struct ByteByByte<'a>(&'a [u8]);

impl Read for ByteByByte<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(1).read(to)
    }
}

/// A pipe whose writer is silent: it reports one pause, and a further read would block.
struct Silence(bool);

impl Read for Silence {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        assert!(!std::mem::replace(&mut self.0, true), "the reader waits for more input");
        Err(io::ErrorKind::Interrupted.into())
    }
}

/// The first results of live input that has not ended.
fn read_live(input: &str, format: Format, count: usize) -> Vec<String> {
    let reader = Reader::new(input.as_bytes().chain(Silence(false)), options(format)).expect("the start is valid");
    reader
        .take(count)
        .map(|entry| entry.map_or_else(|error| describe(&error), |entry| lossy(&entry.value.into_bytes().unwrap())))
        .collect()
}

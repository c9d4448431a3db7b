//! Decodes and checks what modules return: verdicts of transforms, accumulators and values of aggregators.

use bytes::Bytes;
use levada_model::{Header, Timestamp, limits::RECORD_HEADERS_MAX};

use super::{LAYOUT_VERSION, ModuleResultError, ModuleResultLimits};
use crate::{EmittedPart, EmittedRecord, Verdict, Verdicts};

const DROP: u8 = 0;
const PASS: u8 = 1;
const EMIT: u8 = 2;
const REJECT: u8 = 3;
const EMIT_TO: u8 = 5;

/// Reads and checks a verdict for each of `records` records. New parts of records share the result's memory.
///
/// # Errors
/// The first error in the result.
pub fn decode_verdicts(
    answer: Bytes,
    records: usize,
    limits: &ModuleResultLimits,
) -> Result<Vec<Verdict>, ModuleResultError> {
    let mut reader = Reader::open(answer, records, limits)?;
    let mut verdicts = Vec::with_capacity(records);
    let mut emitted = 0;
    for item in 0..records {
        reader.item = item;
        let verdict = match reader.byte("verdict")? {
            DROP => Verdict::Drop,
            PASS => Verdict::Pass,
            kind @ (EMIT | EMIT_TO) => Verdict::Emit(emitted_records(&mut reader, kind, &mut emitted, limits)?),
            REJECT => Verdict::Reject(reader.text("reason")?),
            code => return Err(ModuleResultError::Unknown { item, part: "verdict", code }),
        };
        check_verdict(item, &verdict, limits)?;
        verdicts.push(verdict);
    }
    reader.close()?;
    Ok(verdicts)
}

/// Checks verdicts that were not decoded from bytes.
///
/// # Errors
/// The first error in the result.
pub fn check_verdicts(
    verdicts: &Verdicts,
    records: usize,
    limits: &ModuleResultLimits,
) -> Result<(), ModuleResultError> {
    match verdicts {
        Verdicts::Keep(indexes) => check_kept_indexes(indexes, records),
        Verdicts::Each(each) if each.len() != records => {
            Err(ModuleResultError::Count { expected: records, got: each.len() })
        }
        Verdicts::Each(each) => {
            let mut emitted = 0;
            each.iter().enumerate().try_for_each(|(item, verdict)| {
                if let Verdict::Emit(records) = verdict {
                    emitted += records.len();
                    at_most_in_all(item, "records", emitted, limits.emitted_in_all_max)?;
                }
                check_verdict(item, verdict, limits)
            })
        }
    }
}

fn check_kept_indexes(indexes: &[u32], records: usize) -> Result<(), ModuleResultError> {
    let mut before = None;
    for (item, index) in indexes.iter().copied().enumerate() {
        if let Some(before) = before.filter(|before| *before >= index) {
            return Err(ModuleResultError::Order { item, place: index, before });
        }
        if index as usize >= records {
            return Err(ModuleResultError::OutOfRange { item, place: index, records });
        }
        before = Some(index);
    }
    Ok(())
}

fn check_verdict(item: usize, verdict: &Verdict, limits: &ModuleResultLimits) -> Result<(), ModuleResultError> {
    match verdict {
        Verdict::Pass | Verdict::Drop => Ok(()),
        Verdict::Reject(reason) => at_most(item, "bytes of reason", reason.len(), limits.reason_bytes_max),
        Verdict::Emit(records) => {
            at_most(item, "records", records.len(), limits.emitted_records_max)?;
            records.iter().try_for_each(|record| {
                if let EmittedPart::Given(headers) = &record.headers {
                    at_most(item, "headers", headers.len(), RECORD_HEADERS_MAX)?;
                }
                at_most(item, "bytes of a record", record.given_bytes(), limits.record_bytes_max)
            })
        }
    }
}

/// Checks a limit that applies to all items together.
pub(crate) fn at_most_in_all(item: usize, part: &'static str, got: usize, max: usize) -> Result<(), ModuleResultError> {
    if got > max { Err(ModuleResultError::TooManyInAll { item, part, got, max }) } else { Ok(()) }
}

pub(crate) fn at_most(item: usize, part: &'static str, got: usize, max: usize) -> Result<(), ModuleResultError> {
    if got > max { Err(ModuleResultError::TooMany { item, part, got, max }) } else { Ok(()) }
}

/// Reads at most the allowed number of records: each one needs one byte here, but about a hundred in memory.
fn emitted_records(
    reader: &mut Reader,
    kind: u8,
    in_all: &mut usize,
    limits: &ModuleResultLimits,
) -> Result<Vec<EmittedRecord>, ModuleResultError> {
    let got = reader.count("record count")?;
    at_most(reader.item, "records", got, limits.emitted_records_max)?;
    *in_all += got;
    at_most_in_all(reader.item, "records", *in_all, limits.emitted_in_all_max)?;
    // `collect` would allocate room for four records, and most verdicts have one.
    let mut records = Vec::with_capacity(got);
    for _ in 0..got {
        records.push(emitted_record(reader, kind)?);
    }
    Ok(records)
}

fn emitted_record(reader: &mut Reader, kind: u8) -> Result<EmittedRecord, ModuleResultError> {
    let to = if kind == EMIT_TO { Some(reader.text("output")?).filter(|name| !name.is_empty()) } else { None };
    let sources = reader.byte("sources")?;
    let [key, value, headers, timestamp] = [0, 2, 4, 6].map(|shift| (sources >> shift) & 3);
    if [key, value, headers, timestamp].contains(&3) || timestamp == 0 {
        return Err(ModuleResultError::Unknown { item: reader.item, part: "source of parts", code: sources });
    }
    let timestamp = match timestamp {
        1 => EmittedPart::Given(Timestamp(reader.i64("timestamp")?)),
        _ => EmittedPart::Input,
    };
    let key = nullable_part(reader, key, "key")?;
    let value = nullable_part(reader, value, "value")?;
    let headers = match headers {
        0 => EmittedPart::Given(Vec::new()),
        1 => EmittedPart::Given(given_headers(reader)?),
        _ => EmittedPart::Input,
    };
    Ok(EmittedRecord { to, key, value, headers, timestamp })
}

fn nullable_part(
    reader: &mut Reader,
    source: u8,
    part: &'static str,
) -> Result<EmittedPart<Option<Bytes>>, ModuleResultError> {
    Ok(match source {
        0 => EmittedPart::Given(None),
        1 => EmittedPart::Given(Some(reader.bytes(part)?)),
        _ => EmittedPart::Input,
    })
}

fn given_headers(reader: &mut Reader) -> Result<Vec<Header>, ModuleResultError> {
    let got = reader.count("header count")?;
    at_most(reader.item, "headers", got, RECORD_HEADERS_MAX)?;
    let mut headers = Vec::new();
    for _ in 0..got {
        headers.push(Header { name: reader.text("header name")?, value: reader.nullable("header value")? });
    }
    Ok(headers)
}

/// Reads `expected` accumulators.
///
/// # Errors
/// The first error in the result.
pub fn decode_accumulators(
    answer: Bytes,
    expected: usize,
    limits: &ModuleResultLimits,
) -> Result<Vec<Bytes>, ModuleResultError> {
    let items = decode(answer, expected, limits, "accumulator", limits.accumulator_bytes_max)?;
    items.into_iter().enumerate().map(|(item, bytes)| bytes.ok_or(ModuleResultError::Null { item })).collect()
}

/// Reads `expected` values and checks that each is JSON. None means that the group has no row.
///
/// # Errors
/// The first error in the result.
pub fn decode_values(
    answer: Bytes,
    expected: usize,
    limits: &ModuleResultLimits,
) -> Result<Vec<Option<Bytes>>, ModuleResultError> {
    let items = decode(answer, expected, limits, "value", limits.record_bytes_max)?;
    for (item, bytes) in items.iter().enumerate() {
        if let Some(bytes) = bytes
            && let Err(error) = serde_json::from_slice::<&serde_json::value::RawValue>(bytes)
        {
            return Err(ModuleResultError::json(format!("value {item}: {error}")));
        }
    }
    Ok(items)
}

fn decode(
    answer: Bytes,
    expected: usize,
    limits: &ModuleResultLimits,
    part: &'static str,
    bytes_max: usize,
) -> Result<Vec<Option<Bytes>>, ModuleResultError> {
    let mut reader = Reader::open(answer, expected, limits)?;
    let mut items = Vec::with_capacity(expected);
    for item in 0..expected {
        reader.item = item;
        let bytes = reader.nullable(part)?;
        at_most(item, "bytes", bytes.as_ref().map_or(0, Bytes::len), bytes_max)?;
        items.push(bytes);
    }
    reader.close()?;
    Ok(items)
}

const HEAD_BYTES: usize = 8;

/// The remaining bytes of a result. The parts share its memory.
pub(super) struct Reader {
    answer: Bytes,
    at: usize,
    /// The index of the current item, for errors.
    pub(super) item: usize,
}

impl Reader {
    /// Reads the header, whose count must be `expected`.
    pub(super) fn open(answer: Bytes, expected: usize, limits: &ModuleResultLimits) -> Result<Self, ModuleResultError> {
        if answer.len() > limits.result_bytes_max {
            return Err(ModuleResultError::TooLarge { bytes: answer.len(), bytes_max: limits.result_bytes_max });
        }
        let Some((head, _)) = answer.split_first_chunk::<HEAD_BYTES>() else {
            return Err(ModuleResultError::CutOff { item: 0, part: "head" });
        };
        let [version, reserved @ .., a, b, c, d] = *head;
        if version != LAYOUT_VERSION {
            return Err(ModuleResultError::Version { got: version });
        }
        if reserved != [0; 3] {
            return Err(ModuleResultError::Reserved);
        }
        let got = u32::from_le_bytes([a, b, c, d]) as usize;
        if got != expected {
            return Err(ModuleResultError::Count { expected, got });
        }
        Ok(Self { answer, at: HEAD_BYTES, item: 0 })
    }

    /// Checks that nothing is left.
    pub(super) fn close(self) -> Result<(), ModuleResultError> {
        match self.answer.len() - self.at {
            0 => Ok(()),
            bytes => Err(ModuleResultError::Trailing { bytes }),
        }
    }

    pub(super) fn byte(&mut self, part: &'static str) -> Result<u8, ModuleResultError> {
        self.array(part).map(|[byte]| byte)
    }

    pub(super) fn count(&mut self, part: &'static str) -> Result<usize, ModuleResultError> {
        self.array(part).map(|bytes| u32::from_le_bytes(bytes) as usize)
    }

    pub(super) fn i64(&mut self, part: &'static str) -> Result<i64, ModuleResultError> {
        self.array(part).map(i64::from_le_bytes)
    }

    /// Bytes, after a length of type u32.
    pub(super) fn bytes(&mut self, part: &'static str) -> Result<Bytes, ModuleResultError> {
        let length = self.count(part)?;
        self.take(length, part)
    }

    /// Bytes, after a length of type i32; -1 is null.
    pub(super) fn nullable(&mut self, part: &'static str) -> Result<Option<Bytes>, ModuleResultError> {
        match self.array(part).map(i32::from_le_bytes)? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) => self.take(length, part).map(Some),
                Err(_) => Err(ModuleResultError::Length { item: self.item, part, length }),
            },
        }
    }

    /// Text, after a length of type u32.
    pub(super) fn text(&mut self, part: &'static str) -> Result<String, ModuleResultError> {
        let bytes = self.bytes(part)?;
        match std::str::from_utf8(&bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(_) => Err(ModuleResultError::Utf8 { item: self.item, part }),
        }
    }

    fn take(&mut self, length: usize, part: &'static str) -> Result<Bytes, ModuleResultError> {
        if length > self.answer.len() - self.at {
            return Err(ModuleResultError::CutOff { item: self.item, part });
        }
        let taken = self.answer.slice(self.at..self.at + length);
        self.at += length;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self, part: &'static str) -> Result<[u8; N], ModuleResultError> {
        let Some(array) = self.answer[self.at..].first_chunk::<N>() else {
            return Err(ModuleResultError::CutOff { item: self.item, part });
        };
        self.at += N;
        Ok(*array)
    }
}

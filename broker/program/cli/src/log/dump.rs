//! `levada log dump`: prints the batches of segments, and the bytes that are no batch.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use levada_log::{Batch, RecordRef, SegmentFile, Stretch};
use levada_model::{Compression, TimestampType};
use serde::Serialize;

use super::open_scan;
use crate::output::{Format, Printer, counted};

/// Longest part of a key or value in text output, in characters.
const SHOWN_CHARS_MAX: usize = 120;

/// A batch as it is printed.
#[derive(Serialize)]
struct BatchLine<'a> {
    file: &'a Path,
    position: u64,
    size_bytes: usize,
    base_offset: u64,
    last_offset: u64,
    record_count: u32,
    compression: &'static str,
    timestamp_type: &'static str,
    /// The base timestamp; `None` if compaction has replaced it with the delete horizon.
    base_timestamp: Option<i64>,
    max_timestamp: i64,
    /// When compaction may delete the tombstones of the batch.
    delete_horizon: Option<i64>,
    leader_epoch: i32,
    producer_id: Option<i64>,
    producer_epoch: Option<i16>,
    base_sequence: Option<i32>,
    transactional: bool,
    control: bool,
    /// Whether it replaces damaged records that were removed with --accept-loss.
    lost: bool,
    crc: String,
    crc_ok: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<RecordLine>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    records_error: Option<String>,
}

/// A record as it is printed. Bytes that are not text are hexadecimal.
#[derive(Serialize)]
pub(super) struct RecordLine {
    offset: u64,
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, Option<String>)>,
}

/// Bytes that are no batch.
#[derive(Serialize)]
struct OtherLine<'a> {
    file: &'a Path,
    position: u64,
    size_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    damage: Option<&'a str>,
    zeros: bool,
}

pub(super) fn run(segments: &[SegmentFile], records: bool, mut printer: Printer) -> anyhow::Result<ExitCode> {
    for segment in segments {
        let path = &segment.path;
        if printer.format() == Format::Text {
            printer.line(path.display())?;
        }
        let Some(mut scan) = open_scan(segment).with_context(|| path.display().to_string())? else { continue };
        while let Some(stretch) = scan.next().with_context(|| path.display().to_string())? {
            match stretch {
                Stretch::Batch { position, batch } => dump_batch(path, position, &batch, records, &mut printer)?,
                Stretch::Damage { position, size_bytes, detail, .. } => {
                    dump_other(path, position, size_bytes, Some(&detail), &mut printer)?;
                }
                Stretch::Zeros { position, size_bytes } => dump_other(path, position, size_bytes, None, &mut printer)?,
            }
        }
    }
    if printer.format() == Format::Json {
        printer.end_items()?;
    }
    printer.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn dump_batch(path: &Path, position: u64, batch: &Batch, records: bool, printer: &mut Printer) -> anyhow::Result<()> {
    let line = batch_line(path, position, batch, records);
    if printer.format() != Format::Text {
        return Ok(printer.serialized_item(&line)?);
    }
    let producer = match (line.producer_id, line.producer_epoch, line.base_sequence) {
        (Some(id), Some(epoch), Some(sequence)) => format!("  producer {id} epoch {epoch} sequence {sequence}"),
        _ => String::new(),
    };
    let contents = contents_text(&line);
    let transactional = if line.transactional { "  transactional" } else { "" };
    let control = if line.control { "  control" } else { "" };
    printer.line(format!(
        "position {position}  offsets {}..{}  {contents}  leader epoch {}{producer}{transactional}{control}  crc {} ok",
        line.base_offset, line.last_offset, line.leader_epoch, line.crc
    ))?;
    for record in line.records.iter().flatten() {
        let headers: String =
            record.headers.iter().map(|(n, v)| format!("  header {n}={}", shown(v.as_ref()))).collect();
        printer.line(format!(
            "  offset {}  timestamp {}  key {}  value {}{headers}",
            record.offset,
            record.timestamp,
            shown(record.key.as_ref()),
            shown(record.value.as_ref())
        ))?;
    }
    if let Some(error) = line.records_error {
        printer.line(format!("  DAMAGED records: {error}"))?;
    }
    Ok(())
}

/// The records of a batch as text. A compacted segment has batches without records, which keep its offsets dense.
fn contents_text(line: &BatchLine<'_>) -> String {
    let size_bytes = line.size_bytes;
    if line.lost {
        return format!("no records (damaged, and removed with --accept-loss)  {size_bytes} bytes");
    }
    if line.record_count == 0 {
        return format!("no records (all were compacted)  {size_bytes} bytes");
    }
    let offsets = line.last_offset - line.base_offset + 1;
    let count = u64::from(line.record_count);
    let records = if count < offsets { format!("{count} of {offsets} records") } else { counted(count, "record") };
    let base = line.base_timestamp.map_or_else(|| "up to ".to_owned(), |base| format!("{base}.."));
    let horizon = line.delete_horizon.map_or_else(String::new, |at| format!("  tombstones are deleted after {at}"));
    format!(
        "{records}  {size_bytes} bytes  {}  {} time {base}{}{horizon}",
        line.compression, line.timestamp_type, line.max_timestamp
    )
}

fn dump_other(
    file: &Path,
    position: u64,
    size_bytes: u64,
    damage: Option<&str>,
    printer: &mut Printer,
) -> anyhow::Result<()> {
    if printer.format() != Format::Text {
        let line = OtherLine { file, position, size_bytes, damage, zeros: damage.is_none() };
        return Ok(printer.serialized_item(&line)?);
    }
    let what = damage.map_or_else(|| "zeros".to_owned(), |detail| format!("DAMAGED  {detail}"));
    Ok(printer.line(format!("position {position}  {size_bytes} bytes  {what}"))?)
}

fn batch_line<'a>(file: &'a Path, position: u64, batch: &Batch, with_records: bool) -> BatchLine<'a> {
    let header = batch.header();
    let producer = header.producer_id;
    let (records, records_error) = with_records.then(|| records_of(batch)).unzip();
    BatchLine {
        file,
        position,
        size_bytes: header.size_bytes,
        base_offset: header.base_offset.0,
        last_offset: header.last_offset().0,
        record_count: header.record_count,
        compression: match header.compression() {
            Compression::None => "uncompressed",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        },
        timestamp_type: match header.timestamp_type() {
            TimestampType::CreateTime => "create",
            TimestampType::LogAppendTime => "append",
        },
        base_timestamp: header.delete_horizon().is_none().then_some(header.base_timestamp.0),
        max_timestamp: header.max_timestamp.0,
        delete_horizon: header.delete_horizon().map(|horizon| horizon.0),
        leader_epoch: header.leader_epoch.0,
        producer_id: producer.map(|id| id.0),
        producer_epoch: producer.map(|_| header.producer_epoch.0),
        base_sequence: producer.map(|_| header.base_sequence.0),
        transactional: header.is_transactional(),
        control: header.is_control(),
        lost: header.is_lost(),
        crc: format!("{:08x}", header.crc),
        crc_ok: true,
        records,
        records_error: records_error.flatten(),
    }
}

/// The records before the first that cannot be read, and the error.
pub(super) fn records_of(batch: &Batch) -> (Vec<RecordLine>, Option<String>) {
    let mut lines = Vec::new();
    let records = match batch.records() {
        Ok(records) => records,
        Err(error) => return (lines, Some(error.to_string())),
    };
    for record in records {
        match record {
            Ok(RecordRef { offset, timestamp, record, .. }) => lines.push(RecordLine {
                offset: offset.0,
                timestamp: timestamp.0,
                key: record.key.as_deref().map(readable),
                value: record.value.as_deref().map(readable),
                headers: record.headers.iter().map(|h| (h.name.clone(), h.value.as_deref().map(readable))).collect(),
            }),
            Err(error) => return (lines, Some(error.to_string())),
        }
    }
    (lines, None)
}

fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("0x{}", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}

fn shown(text: Option<&String>) -> String {
    let Some(text) = text else { return "null".to_owned() };
    let start: String = text.chars().take(SHOWN_CHARS_MAX).collect();
    let more = if start.len() < text.len() { format!(" … ({} bytes)", text.len()) } else { String::new() };
    format!("{start:?}{more}")
}

//! `levada log`: prints segment files, or checks them for damage. It needs no broker and changes nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use levada_log::{Batch, JOURNAL_FILE, JournalContents, RecordRef, SegmentFile, SegmentScan, Stretch, segment_files};
use levada_model::{Compression, Offset, TimestampType};
use serde::Serialize;

use crate::output::{Format, Printer, note};

/// Longest part of a key or value in text output, in characters.
const SHOWN_CHARS_MAX: usize = 120;

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Print each batch: position, offsets, size, compression, producer, CRC.
    Dump(Dump),
    /// Check a segment, a partition or a whole data directory for damage. The exit code is 1 if there is any.
    #[command(
        after_help = "These are damage: a batch that is incomplete or has a wrong CRC, records that cannot be read, and offsets \
                            that are missing or occur twice. These are not: offsets whose records were compacted, and zeros at \
                            the end of the newest segment. After a crash, the newest segment may end with an incomplete batch. \
                            It is reported too, and the broker removes it at its next start."
    )]
    Verify(Verify),
}

#[derive(Debug, Args)]
pub(crate) struct Dump {
    /// A segment file (.log), or a directory with segments in it or its subdirectories.
    path: PathBuf,
    /// Also print the records of each batch.
    #[arg(long)]
    records: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// A segment file (.log), or a directory with segments in it or its subdirectories.
    path: PathBuf,
}

pub(crate) fn run(command: LogCommand, printer: Printer) -> anyhow::Result<ExitCode> {
    let (LogCommand::Dump(Dump { path, .. }) | LogCommand::Verify(Verify { path })) = &command;
    let segments = segments_at(path).with_context(|| path.display().to_string())?;
    if segments.is_empty() {
        anyhow::bail!("no segments in {}: expected files named with 20 digits and .log", path.display());
    }
    let journal = journal_of(path)?;
    if let Some((path, contents)) = journal.as_ref().filter(|(_, contents)| !contents.entries.is_empty()) {
        let path = path.display();
        let count = contents.entries.len();
        note(format!(
            "{path} has {count} appends that the segments may lack after a power failure; they are not listed here: \
             start the broker and stop it, which writes them to the segments"
        ));
    }
    match command {
        LogCommand::Dump(Dump { records, .. }) => dump(&segments, records, printer),
        LogCommand::Verify(_) => verify(&segments, journal.as_ref(), printer),
    }
}

/// The journal of the data directory that a path is in, if it has one.
fn journal_of(path: &Path) -> anyhow::Result<Option<(PathBuf, JournalContents)>> {
    let path = fs::canonicalize(path).with_context(|| path.display().to_string())?;
    let data_dir = path.ancestors().find(|dir| dir.join("metadata.redb").is_file());
    let Some(path) = data_dir.map(|dir| dir.join(JOURNAL_FILE)).filter(|path| path.is_file()) else { return Ok(None) };
    let mut contents = JournalContents::read(&path)?;
    if !contents.damage.is_empty() {
        // What a running broker wrote during the read looks damaged, but not twice.
        let again = JournalContents::read(&path)?;
        contents.damage.retain(|damage| again.damage.contains(damage));
    }
    Ok(Some((path, contents)))
}

/// The segment at a path, or all segments below a directory in the order of directory and offset.
fn segments_at(path: &Path) -> io::Result<Vec<SegmentFile>> {
    if fs::metadata(path)?.is_dir() {
        let mut found = Vec::new();
        find_segments(path, &mut found)?;
        return Ok(found);
    }
    let dir = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let named = segment_files(dir)?.into_iter().find(|segment| segment.path.file_name() == path.file_name());
    let (base_offset, end) = named.map_or((None, None), |segment| (segment.base_offset, segment.end));
    Ok(vec![SegmentFile { path: path.to_owned(), base_offset, end }])
}

fn find_segments(dir: &Path, found: &mut Vec<SegmentFile>) -> io::Result<()> {
    found.extend(segment_files(dir)?);
    let mut dirs = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            dirs.push(entry.path());
        }
    }
    dirs.sort();
    dirs.iter().try_for_each(|dir| find_segments(dir, found))
}

/// None if a running broker has removed the segment since it was listed.
fn open_scan(segment: &SegmentFile) -> io::Result<Option<SegmentScan>> {
    match SegmentScan::open(segment) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !segment.path.is_symlink() => Ok(None),
        opened => opened.map(Some),
    }
}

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
    /// None if compaction has replaced it with the delete horizon.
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
struct RecordLine {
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

fn dump(segments: &[SegmentFile], records: bool, mut printer: Printer) -> anyhow::Result<ExitCode> {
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
        return Ok(printer.item(&serde_json::to_string(&line)?)?);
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
    let of = if u64::from(line.record_count) < offsets { format!(" of {offsets}") } else { String::new() };
    let base = line.base_timestamp.map_or_else(|| "up to ".to_owned(), |base| format!("{base}.."));
    let horizon = line.delete_horizon.map_or_else(String::new, |at| format!("  tombstones are deleted after {at}"));
    format!(
        "{}{of} records  {size_bytes} bytes  {}  {} time {base}{}{horizon}",
        line.record_count, line.compression, line.timestamp_type, line.max_timestamp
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
        return Ok(printer.item(&serde_json::to_string(&line)?)?);
    }
    let what = damage.map_or_else(|| "zeros".to_owned(), |detail| format!("DAMAGED  {detail}"));
    Ok(printer.line(format!("position {position}  {size_bytes} bytes  {what}"))?)
}

fn batch_line<'a>(file: &'a Path, position: u64, batch: &Batch, with_records: bool) -> BatchLine<'a> {
    let header = batch.header();
    let producer = header.producer_id;
    let (records, records_error) = if with_records { records_of(batch) } else { (None, None) };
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
        records_error,
    }
}

/// The records before the first that cannot be read, and the error.
fn records_of(batch: &Batch) -> (Option<Vec<RecordLine>>, Option<String>) {
    let mut lines = Vec::new();
    let records = match batch.records() {
        Ok(records) => records,
        Err(error) => return (Some(lines), Some(error.to_string())),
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
            Err(error) => return (Some(lines), Some(error.to_string())),
        }
    }
    (Some(lines), None)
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

/// The result of `levada log verify`.
#[derive(Default, Serialize)]
struct Report<'a> {
    segments: usize,
    batches: u64,
    records: u64,
    bytes: u64,
    zero_bytes: u64,
    damage: Vec<DamageLine<'a>>,
    /// Offsets whose damaged records were removed with --accept-loss. This is no damage any more.
    accepted_losses: Vec<DamageLine<'a>>,
}

#[derive(Serialize)]
struct DamageLine<'a> {
    file: &'a Path,
    position: u64,
    size_bytes: u64,
    /// The first lost offset. None if no batch before it shows it.
    from_offset: Option<u64>,
    /// The offset after the last lost one. None if no batch after it shows it.
    to_offset: Option<u64>,
    detail: String,
}

fn verify(
    segments: &[SegmentFile],
    journal: Option<&(PathBuf, JournalContents)>,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    let mut report = Report::default();
    if let Some((path, contents)) = journal {
        for range in &contents.damage {
            let detail = "the journal is damaged, so the broker does not start".to_owned();
            report.damage.push(damage(path, range.start, range.end - range.start, None, None, detail));
        }
    }
    for segment in segments {
        verify_segment(segment, &mut report).with_context(|| segment.path.display().to_string())?;
    }
    let mut text: String = report.damage.iter().chain(&report.accepted_losses).map(describe).collect();
    let verdict = if report.damage.is_empty() { "no damage" } else { "DAMAGED" };
    text.push_str(&format!(
        "{verdict}: {} segments, {} batches, {} records, {} bytes, {} unused bytes, {} damaged ranges",
        report.segments,
        report.batches,
        report.records,
        report.bytes,
        report.zero_bytes,
        report.damage.len()
    ));
    printer.result(&report, text)?;
    if !report.damage.is_empty() {
        note(
            "the broker skips damaged records and reports a gap to readers; if you have a copy of the file, restore it",
        );
    }
    Ok(if report.damage.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn describe(damage: &DamageLine<'_>) -> String {
    let [from, to] = [damage.from_offset, damage.to_offset]
        .map(|offset| offset.map_or_else(|| "?".to_owned(), |offset| offset.to_string()));
    format!(
        "{}: position {}, {} bytes: {}; lost offsets: from {from} to before {to}\n",
        damage.file.display(),
        damage.position,
        damage.size_bytes,
        damage.detail
    )
}

fn verify_segment<'a>(segment: &'a SegmentFile, report: &mut Report<'a>) -> anyhow::Result<()> {
    let SegmentFile { path, end, .. } = segment;
    let Some(mut scan) = open_scan(segment)? else { return Ok(()) };
    report.segments += 1;
    while let Some(stretch) = scan.next()? {
        match stretch {
            Stretch::Batch { position, batch } => {
                report.batches += 1;
                report.bytes += batch.bytes().len() as u64;
                verify_records(path, position, &batch, report);
                let next = batch.header().next_offset();
                if let Some(end) = end.filter(|end| *end < next) {
                    let detail = format!("offsets from {end} to before {next} are also in the next segment");
                    report.damage.push(damage(path, position, 0, Some(end), Some(end), detail));
                }
            }
            Stretch::Damage { position, size_bytes, from, to, detail } => {
                report.damage.push(damage(path, position, size_bytes, from, to, detail));
            }
            Stretch::Zeros { size_bytes, .. } if end.is_none() => report.zero_bytes += size_bytes,
            Stretch::Zeros { position, size_bytes } => {
                let detail = "zeros at the end of a closed segment".to_owned();
                report.damage.push(damage(path, position, size_bytes, *end, *end, detail));
            }
        }
    }
    Ok(())
}

fn damage(
    file: &Path,
    position: u64,
    size_bytes: u64,
    from: Option<Offset>,
    to: Option<Offset>,
    detail: String,
) -> DamageLine<'_> {
    let from_offset = from.map(|from| from.0);
    let to_offset = to.map(|to| to.0);
    DamageLine { file, position, size_bytes, from_offset, to_offset, detail }
}

/// Checks the records of a batch with a right CRC. A producer may have sent records that cannot be read.
fn verify_records<'a>(path: &'a Path, position: u64, batch: &Batch, report: &mut Report<'a>) {
    let from = Some(batch.header().base_offset);
    let to = Some(batch.header().next_offset());
    if batch.header().is_lost() {
        let detail = "damaged records were removed with --accept-loss".to_owned();
        report.accepted_losses.push(damage(path, position, batch.bytes().len() as u64, from, to, detail));
    }
    let (records, error) = records_of(batch);
    report.records += records.map_or(0, |records| records.len() as u64);
    if let Some(detail) = error {
        let size_bytes = batch.bytes().len() as u64;
        report.damage.push(damage(path, position, size_bytes, from, to, detail));
    }
}

//! `levada log verify`: checks segments and the journal, and reports each damaged range.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use levada_log::{Batch, JournalContents, SegmentFile, Stretch};
use levada_model::Offset;
use serde::Serialize;

use super::dump::records_of;
use super::open_scan;
use crate::output::{Printer, counted, note};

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

pub(super) fn run(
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
        "{verdict}: {}, {}, {}, {}, {}, {}",
        counted(report.segments as u64, "segment"),
        counted(report.batches, "batch"),
        counted(report.records, "record"),
        counted(report.bytes, "byte"),
        counted(report.zero_bytes, "unused byte"),
        counted(report.damage.len() as u64, "damaged range")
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
    report.records += records.len() as u64;
    if let Some(detail) = error {
        let size_bytes = batch.bytes().len() as u64;
        report.damage.push(damage(path, position, size_bytes, from, to, detail));
    }
}

//! `levada log`: finds the segment files at a path. It needs no broker and changes nothing. Not here: printing them
//! (`dump.rs`), and checking them for damage (`verify.rs`).

mod dump;
mod verify;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use levada_log::{JOURNAL_FILE, JournalContents, SegmentFile, SegmentScan, segment_files};
use levada_model::ordered;

use crate::output::{Printer, note};

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Print the position, offsets, size, compression, producer and CRC of each batch.
    Dump {
        /// A segment file (.log), or a directory that is searched recursively for segments.
        path: PathBuf,
        /// Also print the records of each batch.
        #[arg(long)]
        records: bool,
    },
    /// Check a segment, a partition or a whole data directory for damage. The exit code is 1 if there is any.
    #[command(
        after_help = "These are damage: a batch that is incomplete or has a wrong CRC, records that cannot be read, and offsets \
                            that are missing or occur twice. These are not: offsets whose records were compacted, and zeros at \
                            the end of the newest segment. After a crash, the newest segment may end with an incomplete batch. \
                            It is reported too, and the broker removes it at its next start."
    )]
    Verify {
        /// A segment file (.log), or a directory that is searched recursively for segments.
        path: PathBuf,
    },
}

pub(crate) fn run(command: LogCommand, printer: Printer) -> anyhow::Result<ExitCode> {
    let (LogCommand::Dump { path, .. } | LogCommand::Verify { path }) = &command;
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
        LogCommand::Dump { records, .. } => dump::run(&segments, records, printer),
        LogCommand::Verify { .. } => verify::run(&segments, journal.as_ref(), printer),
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
    let dir = path.parent().filter(|parent| !parent.is_empty()).unwrap_or(Path::new("."));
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
    ordered::sort(&mut dirs);
    dirs.iter().try_for_each(|dir| find_segments(dir, found))
}

/// Opens a segment. Returns `None` if a running broker has removed it since it was listed.
fn open_scan(segment: &SegmentFile) -> io::Result<Option<SegmentScan>> {
    match SegmentScan::open(segment) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !segment.path.is_symlink() => Ok(None),
        opened => opened.map(Some),
    }
}

//! The text files of a project, and errors with their places.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use levada_model::ordered;
use levada_sql::{Position, Span};

use crate::input::read_text;

/// A file with line feeds as its line ends, so that a checkout on Windows is no difference.
#[derive(Default)]
pub(super) struct TextFile {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl TextFile {
    pub(super) fn read(path: PathBuf) -> anyhow::Result<Self> {
        let text = read_text(&path)?.replace("\r\n", "\n").replace('\r', "\n");
        Ok(Self { path, text })
    }

    /// An error that begins as those of compilers, so that editors find its place.
    pub(super) fn error(&self, at: Position, detail: impl Display) -> anyhow::Error {
        anyhow!("{}:{}:{}: {detail}", self.path.display(), at.line, at.column)
    }

    pub(super) fn position(&self, byte: usize) -> Position {
        let span = Span { start: byte as u32, end: byte as u32 };
        span.position(&self.text).unwrap_or(Position { line: 1, column: 1, length: 0 })
    }
}

/// The `*.sql` files in a folder and in its folders, by name. Hidden entries, packages of npm and links to folders do
/// not count.
pub(super) fn sql_paths(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read the folder {}", folder.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if name.starts_with('.') || name == "node_modules" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            paths.extend(sql_paths(&entry.path())?);
        } else if name.ends_with(".sql") {
            paths.push(entry.path());
        }
    }
    ordered::sort(&mut paths);
    Ok(paths)
}

//! The projects that `levada module new` writes: a module in one of several languages. Each project contains the SDK,
//! and what its build needs of the contract, in its directory `levada`. So it can be built anywhere. Not here: the
//! command itself, and the toolchains of the languages.

mod contents;
mod language;

use std::path::{Path, PathBuf};
use std::{fs, io};

use thiserror::Error;

pub use language::{Language, World};

/// Why a project could not be written.
#[derive(Debug, Error)]
pub enum WriteProjectError {
    /// The directory contains files, or is a file itself. Nothing was written.
    #[error("{} exists and is not an empty folder", .0.display())]
    Occupied(PathBuf),
    /// A file could not be written.
    #[error("{} cannot be written: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// Writes a project for a module into the directory `dir`, which must be empty or not exist. `name` is any name that
/// the broker accepts. Returns the paths of the files in the project, sorted.
///
/// # Errors
/// When the directory is not empty, or a file cannot be written. Files that were written before the error
/// stay.
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
pub fn write_project(
    dir: &Path,
    name: &str,
    world: World,
    language: Language,
) -> Result<Vec<PathBuf>, WriteProjectError> {
    let files = contents::files(world, language);
    fs::create_dir_all(dir).map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => WriteProjectError::Occupied(dir.to_owned()),
        _ => io_error(dir, source),
    })?;
    if fs::read_dir(dir).map_err(|source| io_error(dir, source))?.next().is_some() {
        return Err(WriteProjectError::Occupied(dir.to_owned()));
    }
    let mut written = Vec::new();
    for (relative, text) in files {
        let path = dir.join(&relative);
        let parent = path.parent().expect("at least the project's directory");
        fs::create_dir_all(parent).map_err(|source| io_error(parent, source))?;
        fs::write(&path, fill(text, name, world, language)).map_err(|source| io_error(&path, source))?;
        written.push(relative.into());
    }
    written.sort();
    Ok(written)
}

/// The path and the text of the file of a project that has the module's own code.
#[must_use]
pub fn source_file(name: &str, world: World, language: Language) -> (&'static str, String) {
    let text = contents::source(world, language);
    (language.source_path(), fill(text, name, world, language))
}

fn io_error(path: &Path, source: io::Error) -> WriteProjectError {
    WriteProjectError::Io { path: path.to_owned(), source }
}

/// Converts a module's name to a package name for cargo and Go. Packages that share a target directory need different
/// names.
fn package_name(name: &str) -> String {
    let package: String = name.replace('.', "-").chars().take(64).collect();
    if package.starts_with(|first: char| first.is_ascii_alphabetic()) { package } else { format!("module-{package}") }
}

/// Replaces the placeholders of a template.
fn fill(text: &str, name: &str, world: World, language: Language) -> String {
    let install = match language {
        Language::Rust => format!("if command -v rustup >/dev/null; then {}; fi", language.install_command()),
        // A script with `set -e` would go on after a failure before `&&`.
        _ => language.install_command().replace(" && ", "\n"),
    };
    let values = [
        // First, because this text has placeholders too.
        ("{{start}}", contents::start(world).trim_end()),
        ("{{commands}}", &language.commands(name, world).join("\n")),
        ("{{name}}", name),
        ("{{package}}", &package_name(name)),
        ("{{kind}}", world.in_words()),
        ("{{source}}", language.source_path()),
        ("{{wit_world}}", language.wit_world(world)),
        ("{{install}}", &install),
        ("{{unit_test}}", language.unit_test_command()),
        ("{{build}}", &language.build_command(world)),
        ("{{test}}", &language.test_command(world)),
        ("{{wasm}}", language.wasm()),
    ];
    values.iter().fold(text.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value))
}

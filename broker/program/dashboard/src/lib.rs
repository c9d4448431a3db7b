//! The dashboard and the interpreter of scripts as bytes. The build script builds both with npm. Only the program
//! depends on this crate, so a change of either builds nothing else again.
//!
//! Not here: how the files are served, and the plain page that replaces them (`levada_http`).

/// The path of each file, such as `/index.html`, and its content. Empty if the dashboard could not be built; a warning
/// of the build says why.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// The component that runs scripts, from `plugins/interpreter`. None if it could not be built.
pub static INTERPRETER: Option<&[u8]> = include!(concat!(env!("OUT_DIR"), "/interpreter.rs"));

//! The dashboard as bytes. The build script builds it from `web/` with npm. Only the program depends on this crate, so a change of
//! the dashboard builds nothing else again.
//!
//! Not here: how the files are served, and the plain page that replaces them (`levada_http`).

/// The path of each file, such as `/index.html`, and its content. Empty if the dashboard could not be built; a warning of the
/// build says why.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

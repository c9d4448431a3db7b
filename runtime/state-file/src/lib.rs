//! The file for state that is larger than memory: redb on the broker's storage, with a checksum for each page.
//!
//! Not here: what the file contains, and when it is written (`levada_streams`, the processors, SQL's key index).

mod file;
mod filter;
mod pages;

pub use file::{PagedFile, file_error, remove_file};

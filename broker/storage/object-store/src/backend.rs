//! The few calls that a store must offer.
//!
//! Not here: the implementations (`library`, `sim`). `broker/storage/object-store/tests/it/suite.rs` checks each of
//! them.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub key: String,
    pub bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Failure {
    /// Whether the object, its directory or its bucket does not exist.
    pub(crate) is_not_found: bool,
    /// One line for an operator.
    pub(crate) cause: String,
}

pub(crate) type Answer<'a, T> = BoxFuture<'a, Result<T, Failure>>;

/// A store, with names relative to its URL. After a PUT has succeeded, the object is durable, and GET and LIST show it.
/// They never show a part of an object. A failed call may have had its effect.
pub(crate) trait Backend: Send + Sync {
    /// Writes or replaces an object.
    fn put<'a>(&'a self, path: &'a str, pieces: Vec<Bytes>) -> Answer<'a, ()>;
    /// Reads an object, or what it has of a range, which may be nothing.
    fn get<'a>(&'a self, path: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes>;
    /// All objects below a directory, at any depth and in any order, with names relative to that directory.
    fn list<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<Listed>>;
    /// The directories directly in a directory, in any order. Some may be empty.
    fn list_directories<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<String>>;
    /// Deletes those of the objects that exist.
    fn delete(&self, paths: Vec<String>) -> Answer<'_, ()>;
}

impl Failure {
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Self { is_not_found: false, cause: cause.into() }
    }
}

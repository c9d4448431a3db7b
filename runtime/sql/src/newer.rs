//! Finds out whether a document has SQL that older nodes cannot compile. *Newer* SQL needs feature level 14, and the *newest* SQL
//! needs level 15.
//!
//! Such SQL shows in many places: in the parser, in the choice of a function, and in the conversion of an operand. Each of them
//! makes a note for its thread, so that no type between these places and the caller must carry the answer.

use std::cell::Cell;
use std::thread::LocalKey;

thread_local! {
    static HAS_NEWER: Cell<bool> = const { Cell::new(false) };
    static HAS_NEWEST: Cell<bool> = const { Cell::new(false) };
}

/// Runs `compile`, and says whether it has met SQL of level 14.
pub fn with_newer_sql<R>(compile: impl FnOnce() -> R) -> (R, bool) {
    with_note(&HAS_NEWER, compile)
}

/// The same for level 15.
pub fn with_newest_sql<R>(compile: impl FnOnce() -> R) -> (R, bool) {
    with_note(&HAS_NEWEST, compile)
}

pub(crate) fn note() {
    HAS_NEWER.set(true);
}

/// Notes SQL that nodes below level 15 reject, or compute in another way.
pub(crate) fn note_newest() {
    HAS_NEWEST.set(true);
}

fn with_note<R>(note: &'static LocalKey<Cell<bool>>, compile: impl FnOnce() -> R) -> (R, bool) {
    note.set(false);
    let result = compile();
    (result, note.get())
}

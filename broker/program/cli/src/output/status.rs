//! The last line of a terminal, for a text that changes while a command runs. A note erases it.

use std::env;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{is_interactive, one_line, stderr};

/// Moves to the start of the line, and clears the line.
const ERASE: &str = "\r\x1b[K";
/// The escape sequence that makes a narrow terminal cut the text, because a second line could not be erased.
const STOP_WRAPPING: &str = "\x1b[?7l";
const START_WRAPPING: &str = "\x1b[?7h";

static IS_SHOWN: AtomicBool = AtomicBool::new(false);

/// Whether standard error is a terminal that can erase a line.
pub(crate) fn is_available() -> bool {
    is_interactive() && env::var_os("TERM").is_none_or(|name| name != "dumb")
}

pub(crate) fn is_shown() -> bool {
    IS_SHOWN.load(Ordering::Relaxed)
}

/// Replaces the line. Call it only if the line [is available](is_available).
pub(crate) fn show(text: &str) {
    IS_SHOWN.store(true, Ordering::Relaxed);
    stderr::write([ERASE, STOP_WRAPPING, &one_line(text.as_bytes()), START_WRAPPING].concat().into_bytes());
}

/// Erases the line, if it is shown.
pub(crate) fn erase() {
    if IS_SHOWN.swap(false, Ordering::Relaxed) {
        stderr::write(ERASE.into());
    }
}

//! Tests of harmful modules. They are written as WebAssembly text, and implement the canonical ABI by hand, so that
//! they can violate it.
//!
//! Not here: compiled files that an attacker replaced together with their checksums. The host cannot detect these, but
//! only the broker's user may write to the directory.

mod answers;
mod artifacts;
mod memory;
mod time;
mod uploads;
mod writing;

pub(crate) use guest::{Guest, with_schema};

/// The template of these modules, which the tests of the whole broker use too.
mod guest {
    pub(crate) use levada_fixtures::{Guest, embed, with_schema};
}
